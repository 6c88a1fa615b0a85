/* Reads addresses from target files in the file_sd_configs format (--store.sd-files,
 * --query.sd-files) and from the endpoint configuration (--endpoint.sd-config).
 *
 * Names are not resolved here. Results are allocated from the arena and appended to the given
 * lists. The functions may be called on any thread. Upstream: thanos cmd/thanos/endpointset.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_FILE_SD_H
#define TOCSIN_LONGTERM_QUERIER_FILE_SD_H

#include "base/arena.h"
#include "base/fs.h"
#include "base/yaml/notice.h"
#include "io/http/client_config.h"

/* Appends the targets of all files that match a pattern. If a file cannot be read, fails with an
 * error that names it, but still appends the targets of the other files. */
MUST_CHECK bool sd_files_read_targets(struct fs *fs, struct arena *arena,
                                      const struct str_list *patterns, struct str_list *addresses,
                                      struct err *err);

struct endpoint_tls {
    bool enabled;
    struct http_tls_config config;
};

/* An endpoint as it is configured, before its name is resolved. */
struct endpoint_spec {
    struct str address; /* An address in one of the forms of resolver_io.h. */
    bool strict;        /* The endpoint is queried even while its health check fails. */

    /* If not empty, all results of the lookup serve the same data and form one endpoint with this
     * name. Otherwise each result is an endpoint. */
    struct str group;
    struct endpoint_tls tls;
};
struct endpoint_specs {
    struct endpoint_spec *v;
    size_t n, capacity;
};

/* Appends one endpoint without TLS. The gRPC target "dns:///host:port" is a group even if
 * is_group is false. Fails with ERR_INVALID if the address is empty or has another URI scheme,
 * or if a strict endpoint that is not a group has a DNS lookup prefix. */
MUST_CHECK bool sd_files_add_endpoint(struct arena *arena, struct str address, bool is_strict,
                                      bool is_group, struct endpoint_specs *to, struct err *err);

struct sd_files {
    struct fs *fs;

    /* The endpoint configuration as text or as a path. At most one may be set. */
    struct str config, config_file;
    struct str_list patterns; /* Glob patterns of target files. */
};

/* Appends the endpoints of the endpoint configuration, and sets the TLS settings of all
 * endpoints in the list. Each setting comes from the endpoint's client_config, or else from
 * default_client_config, or else from `flags`. `notices` may be NULL, and receives the keys that
 * have no effect. Fails if the file cannot be read or is invalid. */
MUST_CHECK bool sd_files_read_endpoints(const struct sd_files *files,
                                        const struct endpoint_tls *flags, struct arena *arena,
                                        struct endpoint_specs *list, struct notices *notices,
                                        struct err *err);

#endif
