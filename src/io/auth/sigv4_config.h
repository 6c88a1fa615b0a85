/* `sigv4`: how requests are signed for AWS. Used by receivers, remote_write and Alertmanagers; signing itself is in io/auth/auth.h.
 * Upstream: prometheus/sigv4. */
#ifndef TOCSIN_IO_AUTH_SIGV4_CONFIG_H
#define TOCSIN_IO_AUTH_SIGV4_CONFIG_H

#include "base/str.h"
#include "base/yaml/bind.h"

#include <stdbool.h>

struct sigv4_config {
    struct str region, access_key, secret_key, profile, role_arn, external_id;
    bool use_fips_sts_endpoint;
    struct str service_name; /* empty: the caller's */
};
extern const struct bind_type sigv4_config_bind;

#endif
