/* [{targets: [...], labels: {...}}]: the form of file_sd's files and of http_sd's answers. Strict, as upstream: unknown keys,
 * null items and bad label names refuse the whole list. Pure; texts live in the arena or the text. */
#ifndef TOCSIN_DISCOVERY_TARGET_LIST_H
#define TOCSIN_DISCOVERY_TARGET_LIST_H

#include "discovery/discovery_config.h"
#include "discovery/group_builder.h"

struct target_list {
    struct static_config *v;
    size_t n;
};
MUST_CHECK bool target_list_read_json(struct arena *a, struct str text, struct target_list *out,
                                      struct err *err);
MUST_CHECK bool target_list_read_yaml(struct arena *a, struct str text, struct target_list *out,
                                      struct err *err);
/* The i-th item as a group of source "<origin>:<i>", the origin also as a label. NULL with ERR_LIMIT. */
const struct target_group *target_list_group(struct arena *a, const struct target_list *l, size_t i,
                                             const char *label, struct str origin, struct err *err);
struct str target_list_source(struct arena *a, struct str origin, size_t i);

#endif
