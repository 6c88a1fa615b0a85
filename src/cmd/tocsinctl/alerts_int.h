/* Alerts as the API shows them, for the verbs that print or follow them. Everything lives in the arena of the command. */
#ifndef TOCSIN_CMD_TOCSINCTL_ALERTS_INT_H
#define TOCSIN_CMD_TOCSINCTL_ALERTS_INT_H

#include "cmd/tocsinctl/ctl.h"

struct shown_alert {
    struct labels labels, annotations; /* in the order of the API */
    struct go_time starts_at, ends_at;
    struct str generator_url, state, fingerprint;
    struct str raw;
    size_t position; /* in the answer: among alerts of one start it decides */
};

MUST_CHECK bool alerts_read(struct ctl *c, struct str body, struct shown_alert **out,
                            size_t *count);
/* The same list as a query prints it, by --output; `body` is what json prints. */
MUST_CHECK bool alerts_print(struct ctl *c, struct str body);
void alerts_sort(struct shown_alert *v, size_t n); /* the newest last */
/* Asks the server about the last of those that are "active". If nobody hears of one, its state becomes the reason: "muted" (by a time
 * interval), "to nobody", "failing". An Alertmanager cannot say, and nothing changes. */
void alerts_explain(struct ctl *c, struct shown_alert *v, size_t n);
/* As simple and extended print it. */
void alerts_print_table(struct ctl *c, const struct shown_alert *v, size_t n);
/* a="b" c="d", sorted as text. */
struct str alerts_map_text(struct arena *a, struct labels ls);
/* Of labels or annotations in any order; empty if absent. */
struct str alerts_map_value(struct labels ls, struct str name);
/* &filter=… for each matcher; a first one that is none is the alert's name. */
void alerts_filter_query(struct ctl *c, struct buf *query);
void alerts_matchers_query(const struct matchers *ms, struct buf *query);
/* Its labels, each as a matcher by equality. */
struct matchers alerts_matchers(struct ctl *c, const struct shown_alert *a);

#endif
