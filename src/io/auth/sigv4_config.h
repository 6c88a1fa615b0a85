/* The `sigv4` configuration section, compatible with prometheus/sigv4. Receivers, remote write and
 * Alertmanager targets use it. See io/auth/auth.h for signing. */
#ifndef TOCSIN_IO_AUTH_SIGV4_CONFIG_H
#define TOCSIN_IO_AUTH_SIGV4_CONFIG_H

#include "base/str.h"
#include "base/yaml/bind.h"

#include <stdbool.h>

struct sigv4_config {
    struct str region, access_key, secret_key, profile, role_arn, external_id;
    struct str session_name; /* If this is empty, the name is derived from the time. */
    struct str_map tags;     /* The session tags of the assumed role. */
    bool use_fips_sts_endpoint;
    struct str service_name; /* If this is empty, the caller's default service is used. */
};
extern const struct bind_type sigv4_config_bind;

#endif
