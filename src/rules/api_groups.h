/* Groups of rules that came by the API, on their way between replicas: each has the time of its last change, and the newest wins, group by
 * group, so that two replicas may be given groups of one namespace at once. What was deleted is remembered for a week: a replica that was
 * away does not bring it back.
 *
 * Peers say now and then what they have, as a hash (api_groups_summary). Who has something else answers with a listing, and who hears a
 * listing tells what is missing there. Nothing is told twice to those who agree.
 *
 * Bounds: API_GROUPS_MAX groups, API_GROUP_BYTES_MAX each. Pure; one owner at a time. */
#ifndef TOCSIN_RULES_API_GROUPS_H
#define TOCSIN_RULES_API_GROUPS_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"

#define API_GROUPS_MAX       10000
#define API_GROUP_BYTES_MAX  (1u << 20)
#define API_GROUPS_BYTES_MAX (64u << 20) /* of all */

struct api_group {
    struct str space, name; /* namespace and group */
    struct str text;        /* the group as YAML; empty: deleted */
    wall_ms at;             /* changed */
    uint64_t hash;          /* of the text */
    bool unsaved;           /* changed since api_groups_unsaved() named its namespace */
    bool known;             /* of the listing at hand */
};
struct api_groups {
    struct api_group **v; /* by namespace, then name */
    size_t n, capacity, bytes;
};
void api_groups_deinit(struct api_groups *g);

/* NULL: there is none, or it was deleted. */
const struct api_group *api_groups_get(const struct api_groups *g, struct str space,
                                       struct str name);
/* Empty text deletes. What peers should be told is appended to `news`. Errors: ERR_LIMIT, ERR_INVALID for a name that is too long or empty. */
MUST_CHECK bool api_groups_set(struct api_groups *g, struct str space, struct str name,
                               struct str text, wall_ms now, struct buf *news, struct err *err);

/* Everything, for a file that api_groups_hear() reads. */
void api_groups_write(const struct api_groups *g, struct buf *out);
/* Forgets what was deleted long ago, then says in a few bytes what there is. */
void api_groups_summary(struct api_groups *g, wall_ms now, struct buf *out);
/* From a peer or a file; what all peers should hear of it is appended to `answer`. ERR_CORRUPT: what came before the damage counts. */
MUST_CHECK bool api_groups_hear(struct api_groups *g, struct str bytes, wall_ms now,
                                struct buf *answer, struct err *err);

/* One namespace of which something has changed, marked as saved; false: none. */
bool api_groups_unsaved(struct api_groups *g, struct str *space);
/* "KEY:" and the groups of the namespace, as a list; false: it has none, and nothing was written. */
bool api_groups_write_yaml(const struct api_groups *g, struct str space, struct str key,
                           struct buf *out);
/* A file for the namespace: letters, digits, - and _ stay, all else is %XX. */
void api_groups_file_name(struct str space, struct buf *out);

#endif
