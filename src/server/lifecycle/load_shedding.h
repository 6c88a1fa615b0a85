/* What a server does without in order to stay alive: when memory runs short, and after it has died again and again. Pure decisions;
 * crash_loop.h measures and acts. Alerts, silences and notifications are never held back.
 *
 * Thread: the owner's. */
#ifndef TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H
#define TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H

#include "base/clock.h"

#include <stdbool.h>
#include <stdint.h>

/* ---- memory ---- */

enum shed_level { SHED_NOTHING, SHED_QUERIES, SHED_SERIES }; /* each includes those before it */
#define SHED_CALM_MS 5000

struct shedding {
    uint64_t limit_bytes;
    enum shed_level level;
    mono_ms needed_at; /* the last time that the level was called for */
};
/* One look at the memory in use. Queries go at 80 % of the limit, new series at 90 %; one step a look, so that the milder one is tried
 * first. A step is taken back after SHED_CALM_MS at 5 % below where it was taken. Of `used_bytes`, `vacant_bytes` are kept
 * for series to come and do not count, up to a fifth of the limit: else a flood that is over would never be. True: the level has changed. */
bool shedding_step(struct shedding *s, mono_ms now, uint64_t used_bytes, uint64_t vacant_bytes);

/* ---- deaths ---- */

#define PROTECT_DEATHS     3
#define PROTECT_RULES_MS   60000
#define PROTECT_QUERIES_MS 300000
#define PROTECT_FORGET_MS  600000 /* who has run so long begins to count anew */

enum life_stage {
    LIFE_STARTING = 's',
    LIFE_RUNNING = 'r',
    LIFE_CRASHED = 'c'
}; /* on disk; any other value: an orderly end */
struct life {
    enum life_stage stage;
    uint32_t deaths;    /* in a row, before this life */
    uint64_t oom_kills; /* of the machine, when it began */
};
struct rebirth {
    uint32_t deaths;
    const char *cause;            /* of the last one; NULL: there is none */
    int64_t rules_ms, queries_ms; /* how long they wait once the log is read */
};
/* How to start after the life `last`. A death is a crash, an end while the kernel has killed for memory, or any end during the start.
 * Whoever kills a server that runs had his own reasons: that ends the row. Rules wait at every other start only, so that they run even
 * in a server that never gets a minute old. */
struct rebirth rebirth_after(const struct life *last, uint64_t oom_kills);

#endif
