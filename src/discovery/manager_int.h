/* Who listens to what, without doing anything: mechanisms, the consumers that share them, and when each consumer is to be told.
 * discovery_io.c runs the mechanisms and tells the consumers.
 *
 * M1  Equal configurations are one provider, whatever consumers they belong to. It keeps the configuration it began with.
 * M2  A consumer is told what all of its providers and its static targets say, as groups that are the same pointers as long
 *     as they say the same.
 * M3  A consumer that was told something is not told less just because a reload replaced a provider: the new one gets
 *     settle_ms to answer. (Upstream drops the targets, and scrapes them anew when they are back.) */
#ifndef TOCSIN_DISCOVERY_MANAGER_INT_H
#define TOCSIN_DISCOVERY_MANAGER_INT_H

#include "discovery/discovery.h"
#include "discovery/mechanism.h"

struct consumer;
struct provider {
    struct mechanism *m;
    struct discovery_consumer owner; /* whose configuration it runs on; retained */
    bool wanted;                     /* by somebody */
    bool started;                    /* the edge's note */
    bool answered;                   /* it has said something, if only that there is nothing */
    struct provider *next;
    void *edge; /* the edge's own */
};
struct manager {
    struct mechanism_world world;
    struct str purpose;
    int64_t settle_ms;
    struct provider *providers;
    struct consumer **consumers;
    size_t consumers_count;
};

void manager_init(struct manager *m, const struct mechanism_world *world, struct str purpose,
                  int64_t settle_ms);
/* Afterwards providers that are not wanted are the edge's to stop and to free. */
void manager_apply(struct manager *m, mono_ms now, const struct discovery_consumer *consumers,
                   size_t n);
void manager_free_provider(struct manager *m, struct provider *p); /* stopped, its asks ended */
void manager_heard(struct manager *m, struct provider *p,
                   mono_ms now); /* its mechanism has received or changed something */
mono_ms manager_deadline(const struct manager *m); /* when manager_tell() has something to do */
void manager_tell(struct manager *m, mono_ms now, double wall_s,
                  void (*updated)(void *arg, struct str consumer, const struct target_set *set),
                  void *arg);
void manager_deinit(struct manager *m); /* no providers are left */

#endif
