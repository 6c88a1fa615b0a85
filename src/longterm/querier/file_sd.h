/* Reads addresses from target files in the file_sd_configs format (--store.sd-files,
 * --query.sd-files) and from the endpoint configuration (--endpoint.sd-config).
 *
 * Names are not resolved here. Results are allocated from the arena and appended to the given
 * lists. The functions may be called on any thread. Upstream: thanos cmd/thanos/endpointset.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_FILE_SD_H
#define TOCSIN_LONGTERM_QUERIER_FILE_SD_H

#include "base/arena.h"
#include "base/fs.h"

/* Appends the targets of all files that match a pattern. If a file cannot be read, fails with an
 * error that names it, but still appends the targets of the other files. */
MUST_CHECK bool sd_files_read_targets(struct fs *fs, struct arena *a,
                                      const struct str_list *patterns, struct str_list *addresses,
                                      struct err *err);

/* Appends one endpoint from a flag or a file. A group stands for all addresses that its name
 * resolves to. Fails with ERR_INVALID if the address is empty, or is strict and has a DNS lookup
 * prefix. */
MUST_CHECK bool sd_files_add_endpoint(struct arena *a, struct str address, bool is_strict,
                                      bool is_group, struct str_list *to, struct err *err);

struct sd_files {
    struct fs *fs;

    /* The endpoint configuration as text or as a path. At most one may be set. */
    struct str config, config_file;
    struct str_list patterns; /* Glob patterns of target files. */
};

/* Appends the addresses of the endpoint configuration. Per-endpoint TLS settings are unsupported
 * and fail with ERR_INVALID, so that they are never silently ignored. */
MUST_CHECK bool sd_files_read_endpoints(const struct sd_files *f, struct arena *a,
                                        struct str_list *addresses, struct str_list *strict,
                                        struct err *err);

#endif
