/* Builds a target group from labels that are added in any order. Names and values are borrowed, or
 * allocated in the arena, until group_builder_finish() copies them. A label with an empty value is
 * ignored. If a name is added twice, the last value is used.
 *
 * When GROUP_BUILDER_BYTES_MAX or GROUP_BUILDER_TARGETS_MAX is exceeded, further input is dropped
 * and group_builder_finish() fails. A builder belongs to one thread. */
#ifndef TOCSIN_DISCOVERY_GROUP_BUILDER_H
#define TOCSIN_DISCOVERY_GROUP_BUILDER_H

#include "base/arena.h"
#include "base/err.h"
#include "model/target_group.h"

/* Limit on the memory for label names and values in one group. */
#define GROUP_BUILDER_BYTES_MAX   (256u << 20)
#define GROUP_BUILDER_TARGETS_MAX 200000u

struct group_builder;
struct target_labels { /* The labels of one target, or the labels common to a group. */
    struct group_builder *group;
    struct label *v;
    size_t n, capacity;
};

struct group_builder {
    struct arena *arena;
    struct str source;
    struct target_labels labels;
    struct target_labels *targets;
    size_t targets_count, targets_capacity, bytes;
    bool overflow;
};

/* Initializes an empty builder that allocates from the arena. The source, which identifies the
 * group, is borrowed. */
void group_builder_init(struct group_builder *builder, struct arena *arena, struct str source);

/* Adds a target and returns its label list. The pointer is valid until the next call. */
struct target_labels *group_builder_add_target(struct group_builder *builder);

/* Returns the finished group with one reference, which the caller owns. Returns NULL with ERR_LIMIT
 * if a limit was exceeded. */
const struct target_group *group_builder_finish(struct group_builder *builder, struct err *err);

/* These functions add one label. The name is not copied. */
void sd_label_put(struct target_labels *labels, const char *name, struct str value);
void sd_label_putf(struct target_labels *labels, const char *name, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
void sd_label_put_i64(struct target_labels *labels, const char *name, int64_t value);

/* Adds a label with the value "true" or "false". */
void sd_label_put_bool(struct target_labels *labels, const char *name, bool value);

/* Sets __address__ to host:port, with brackets around an IPv6 address. */
void sd_label_put_address(struct target_labels *labels, struct str host, int64_t port);

/* Adds a label whose name is prefix followed by key. Each character of key that is not an ASCII
 * letter or digit becomes an underscore. */
void sd_label_put_key(struct target_labels *labels, const char *prefix, struct str key,
                      struct str value);

/* Adds all the given labels unchanged. */
void sd_label_put_list(struct target_labels *labels, const struct labels *all);

#endif
