/* Rules over the API (--ruler.path): groups that clients of Cortex's and Mimir's ruler send, kept on the disk and told to the other
 * replicas (rules/api_groups.h). Each namespace is a rule file in the folder, to be read; `groups` beside them has the times, and is what a
 * start reads.
 *
 * Thread: start, join, stop and free on main; the rest on any that may wait for the disk, but for api_rules_heard(). */
#ifndef TOCSIN_SERVER_RULER_API_RULES_H
#define TOCSIN_SERVER_RULER_API_RULES_H

#include "rules/api_groups.h"
#include "server/api/v1.h"
#include "server/lifecycle/process.h"

#define API_RULES_MESH_KEY "tocsin.rules"

struct api_rules;
/* Reads the folder, which is made if it is not there. `features`: enum promql_features. */
MUST_CHECK bool api_rules_start(const struct process *p, unsigned features, struct api_rules **out,
                                struct err *err);
/* From now on peers are spoken to, and changed() is called when groups have changed. */
MUST_CHECK bool api_rules_join(struct api_rules *r, void (*changed)(void *arg), void *arg,
                               struct err *err);
void api_rules_stop(struct api_rules *r); /* changed() is called no more; NULL is fine */
void api_rules_free(struct api_rules *r); /* NULL is fine */

void api_rules_heard(struct api_rules *r, struct str bytes); /* from a peer; does not wait */
void api_rules_each(struct api_rules *r, void (*visit)(void *arg, const struct api_group *g),
                    void *arg);
bool api_rules_ask(void *api_rules, const struct api_v1_ruler_ask *q, struct buf *out,
                   struct err *err); /* api_v1.client_rules */

#endif
