/* Service discovery: who is there to be scraped or notified. One engine runs every mechanism of every consumer (a job, a list
 * of Alertmanagers) and tells each consumer its whole target set when it changed: at once if it was quiet, and the more
 * rarely the more often it changes, down to once in settle_ms. Equal configurations of several consumers run once.
 *
 *     d = discovery_new(&options)                                  on its loop
 *     discovery_apply(d, consumers, n)                             first configuration and each reload
 *       ... options.updated(arg, name, set) ...                    from the loop; the set is the receiver's to release
 *
 * Each consumer is told after each discovery_apply(), an empty set if nothing is known of it.
 * Thread: its loop's. Upstream: prometheus discovery/manager.go. */
#ifndef TOCSIN_DISCOVERY_DISCOVERY_H
#define TOCSIN_DISCOVERY_DISCOVERY_H

#include "discovery/discovery_config.h"
#include "discovery/stats.h"
#include "model/target_group.h"

struct fs;
struct loop;
struct discovery;

struct discovery_options {
    struct loop *loop;
    struct fs *fs;                 /* file_sd and files of credentials */
    struct str user_agent;         /* "Prometheus/3.14.0" */
    struct discovery_stats *stats; /* prometheus_sd_*: one for all engines (stats.h); may be NULL */
    const char *purpose;           /* label `name` of the metrics: "scrape", "notify" */
    int64_t settle_ms;             /* 0: 5 s, --scrape.discovery-reload-interval */
    void (*updated)(void *arg, struct str consumer, const struct target_set *set);
    void *arg;
};
struct discovery_consumer {
    struct str name;                         /* a job's name; unique */
    const struct discovery_configs *configs; /* lives as long as `owner` is retained */
    void (*retain)(void *owner);             /* of the configuration snapshot; may be NULL */
    void (*release)(void *owner);
    void *owner;
};
struct discovery *discovery_new(const struct discovery_options *options);
/* Mechanisms whose configuration did not change go on; the others end or begin. Consumers that are gone are not told. */
void discovery_apply(struct discovery *d, const struct discovery_consumer *consumers, size_t n);
void discovery_free(
    struct discovery *d); /* on the loop's thread or after it has ended; NULL is fine */

#endif
