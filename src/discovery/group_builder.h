/* A target group in the making: labels are put one by one, in any order, and become a target_group in the end. Names and
 * values are borrowed until then, or made in the arena. An empty value is no label; of equal names the last one counts.
 *
 * Bounded by DRAFT_BYTES_MAX and DRAFT_TARGETS_MAX: what is put past them is dropped and group_draft_finish() refuses. */
#ifndef TOCSIN_DISCOVERY_GROUP_BUILDER_H
#define TOCSIN_DISCOVERY_GROUP_BUILDER_H

#include "base/arena.h"
#include "base/err.h"
#include "model/target_group.h"

#define DRAFT_BYTES_MAX   (256u << 20) /* of names and values */
#define DRAFT_TARGETS_MAX 200000u

struct group_draft;
struct label_draft { /* the labels of a target, or of all of a group */
    struct group_draft *group;
    struct label *v;
    size_t n, capacity;
};
struct group_draft {
    struct arena *arena;
    struct str source;
    struct label_draft labels;
    struct label_draft *targets;
    size_t targets_count, targets_capacity, bytes;
    bool overflow;
};

void group_draft_init(struct group_draft *g, struct arena *a,
                      struct str source); /* the source is borrowed */
struct label_draft *group_draft_target(
    struct group_draft *g); /* the next one; valid until the next call */
/* One reference; NULL with ERR_LIMIT. */
const struct target_group *group_draft_finish(struct group_draft *g, struct err *err);

void label_put(struct label_draft *l, const char *name, struct str value); /* the name is static */
void label_putf(struct label_draft *l, const char *name, const char *fmt, ...) PRINTF_LIKE(3, 4);
void label_put_i64(struct label_draft *l, const char *name, int64_t value);
void label_put_bool(struct label_draft *l, const char *name, bool value); /* "true", "false" */
/* "__address__" = host:port, brackets around IPv6. */
void label_put_address(struct label_draft *l, struct str host, int64_t port);
/* "__meta_x_label_" and the key, in which everything but letters, digits and _ becomes _. */
void label_put_key(struct label_draft *l, const char *prefix, struct str key, struct str value);
void label_put_list(struct label_draft *l, const struct labels *all); /* as they are */

#endif
