/* Addresses that files list: groups of targets as file_sd_configs has them (--store.sd-files, --query.sd-files), and a querier's endpoints
 * (--endpoint.sd-config). Names are not looked up here. What is read is appended, in the arena.
 *
 * Thread: any. Upstream: thanos cmd/thanos/endpointset.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_FILE_SD_H
#define TOCSIN_LONGTERM_QUERIER_FILE_SD_H

#include "base/arena.h"
#include "base/fs.h"

/* Of all files that match a pattern. False: err names one that cannot be read; the others count all the same. */
MUST_CHECK bool listed_targets(struct fs *fs, struct arena *a, const struct str_list *patterns,
                               struct str_list *addresses, struct err *err);

/* One endpoint, of a flag or a file; a group stands for all that its name leads to. ERR_INVALID: empty, or strict and to be looked up. */
MUST_CHECK bool listed_add(struct arena *a, struct str address, bool is_strict, bool is_group,
                           struct str_list *to, struct err *err);

struct listed_files {
    struct fs *fs;
    struct str config, config_file; /* of endpoints: the text, or where it is, or neither */
    struct str_list patterns;       /* of targets */
};
/* Of the endpoints. ERR_INVALID also for TLS of single ones, which nobody may believe to be in force. */
MUST_CHECK bool listed_endpoints(const struct listed_files *f, struct arena *a,
                                 struct str_list *addresses, struct str_list *strict,
                                 struct err *err);

#endif
