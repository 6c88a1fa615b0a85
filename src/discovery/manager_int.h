/* The discovery manager tracks providers, the consumers that share them, and when each consumer is
 * due for an update. It performs no I/O. The I/O driver in discovery_io.c runs the providers and
 * calls the manager on the loop's thread.
 *
 * Invariants:
 * - M1: Equal configurations share one provider, even across consumers. A provider keeps the
 *   configuration with which it started.
 * - M2: An update contains the groups of all the consumer's providers and its static targets. An
 *   unchanged group keeps the same pointer.
 * - M3: A consumer does not lose targets just because a reload replaced a provider. The update
 *   waits up to settle_ms for the new provider's first result. Prometheus instead drops the targets
 *   and restarts scraping when they return. */
#ifndef TOCSIN_DISCOVERY_MANAGER_INT_H
#define TOCSIN_DISCOVERY_MANAGER_INT_H

#include "discovery/discovery.h"
#include "discovery/mechanism.h"

struct consumer;
struct provider {
    struct mechanism *mechanism;

    /* The retained consumer whose configuration the provider uses. */
    struct discovery_consumer owner;
    bool wanted;      /* At least one consumer uses the provider. */
    bool started;     /* Set by the I/O driver. */
    bool has_result;  /* The provider has reported a complete result, possibly an empty one. */
    bool is_complete; /* One such result had all its sources. */
    struct provider *next;
    void *driver; /* Private to the I/O driver. */
};

struct manager {
    struct mechanism_env env;
    struct str purpose;
    int64_t settle_ms;
    struct provider *providers;
    struct consumer **consumers;
    size_t consumers_count;
};

/* Initializes a manager. It copies *env and borrows purpose, the value of the metric label `name`.
 */
void manager_init(struct manager *manager, const struct mechanism_env *env, struct str purpose,
                  int64_t settle_ms);

/* Replaces the consumers and creates missing providers. The caller must then start the new
 * providers, and stop and free those that are no longer wanted. */
void manager_apply(struct manager *manager, mono_ms now, const struct discovery_consumer *consumers,
                   size_t n);

/* Unlinks and frees a provider. It must be stopped and have no requests in flight. */
void manager_free_provider(struct manager *manager, struct provider *provider);

/* Records that the provider received data or changed its groups, and schedules updates for its
 * consumers. */
void manager_provider_updated(struct manager *manager, struct provider *provider, mono_ms now);

/* Returns the time at which the next update is due, or MONO_NEVER. */
mono_ms manager_deadline(const struct manager *manager);

/* Calls updated() for each consumer whose update is due. The callback must release the set. wall_s
 * is Unix time in seconds, for the metrics. */
void manager_send_updates(struct manager *manager, mono_ms now, double wall_s,
                          void (*updated)(void *arg, struct str consumer,
                                          const struct target_set *set),
                          void *arg);

/* Frees the consumers. All providers must have been freed. */
void manager_deinit(struct manager *manager);

#endif
