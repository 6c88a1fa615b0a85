/* The per-source state of one alert: which sources report it as firing, and until when. NULL is an
 * empty set, and times are in Unix milliseconds.
 *
 * An alert has at most ALERT_SOURCES_MAX sources. A further one replaces a source that has
 * resolved, or is not tracked. */
#ifndef TOCSIN_ALERT_SOURCES_INT_H
#define TOCSIN_ALERT_SOURCES_INT_H

#include "base/clock.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ALERT_SOURCES_MAX 64

struct alert_sources;
struct alert_source_report {
    uint64_t source;
    wall_ms ends_at; /* The source has resolved the alert if this is not after now. */
    bool direct;     /* The report was received directly rather than through a peer. */
};

/* Records the end time that one source reports. It allocates or grows *sources, which the caller
 * frees. Returns true if the update must be broadcast: it was received directly, and either the
 * source's state changed or the end time known to peers needs renewal. */
bool alert_sources_update(struct alert_sources **sources, wall_ms now,
                          const struct alert_source_report *report);

/* Returns the latest end among the firing sources, or 0 if there are none. Unless direct_since is
 * ALERT_SOURCES_ALL, only reports that were received directly after that time count. */
#define ALERT_SOURCES_ALL (-1)
wall_ms alert_sources_latest_end(const struct alert_sources *sources, wall_ms now,
                                 wall_ms direct_since);

/* Marks every source as resolved. */
void alert_sources_resolve_all(struct alert_sources *sources, wall_ms now);

/* Returns true if no source is firing and this node received a resolution directly after
 * direct_since, which means that only other sources kept the alert firing. A source that merely
 * expired does not count as a resolution. */
bool alert_sources_all_resolved(const struct alert_sources *sources, wall_ms now,
                                wall_ms direct_since);

/* Returns true if the source resolved the alert directly on this node while another source is still
 * firing. */
bool alert_sources_kept_firing(const struct alert_sources *sources, wall_ms now, uint64_t source);

/* Returns the end time of a source, or 0 if it is not firing. */
wall_ms alert_sources_end_of(const struct alert_sources *sources, wall_ms now, uint64_t source);

/* Removes a source. Returns true if it was firing. */
bool alert_sources_remove(struct alert_sources *sources, wall_ms now, uint64_t source);

#endif
