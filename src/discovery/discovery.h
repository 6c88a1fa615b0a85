/* Service discovery finds the targets to scrape and the Alertmanagers to notify. One engine runs
 * the providers of all its consumers. A consumer is a scrape job or a list of Alertmanagers.
 * Consumers with equal provider configurations share one running provider.
 *
 * When the targets of a consumer change, the engine passes the complete target set to a callback.
 * The first change after a quiet period is delivered immediately. If changes continue, the delay
 * between updates grows up to settle_ms.
 *
 * Each consumer receives an update after every discovery_apply(). The set is empty if no targets
 * are known.
 *
 * All functions and callbacks run on the thread of the engine's event loop. The upstream
 * counterpart is discovery/manager.go in Prometheus. */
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
    struct fs *fs;                 /* File system for file_sd files and credential files. */
    struct str user_agent;         /* "Prometheus/3.16.0" */
    struct discovery_stats *stats; /* Metrics shared by all engines. May be NULL. */
    const char *purpose;           /* Value of the metric label `name`: "scrape" or "notify". */

    /* Longest delay between updates (--scrape.discovery-reload-interval). Zero means 5 seconds. */
    int64_t settle_ms;

    /* Receives the complete target set of a consumer. The callback must release the set. */
    void (*updated)(void *arg, struct str consumer, const struct target_set *set);
    void *arg;
};

struct discovery_consumer {
    struct str name;                         /* Unique name, such as the job name. */
    const struct discovery_configs *configs; /* Stays valid while `owner` is retained. */

    /* Reference counting for `owner`, the configuration snapshot. Both callbacks may be NULL. */
    void (*retain)(void *owner);
    void (*release)(void *owner);
    void *owner;
};

/* Creates an engine without consumers. The options are copied, but what they point to must outlive
 * the engine. */
struct discovery *discovery_new(const struct discovery_options *options);

/* Replaces the list of consumers, at startup and on each reload. Providers with an unchanged
 * configuration keep running; the others are stopped or started. Removed consumers receive no final
 * update. */
void discovery_apply(struct discovery *discovery, const struct discovery_consumer *consumers,
                     size_t n);

/* Stops all providers and frees the engine. May also be called from another thread after the loop
 * has ended. Accepts NULL. */
void discovery_free(struct discovery *discovery);

#endif
