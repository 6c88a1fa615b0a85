/* Who says of one alert that it fires, and until when. Bounds: VOICES_MAX sources; a further one takes the place of one that has
 * ended, or is nobody in particular. */
#ifndef TOCSIN_ALERT_SOURCES_INT_H
#define TOCSIN_ALERT_SOURCES_INT_H

#include "base/clock.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define VOICES_MAX 64

struct alert_voices;
struct voice_said {
    uint64_t source;
    wall_ms ends_at; /* not after now: ended */
    bool here;       /* heard by this node itself, not by a peer */
};
/* True: peers have not heard that. */
bool voices_hear(struct alert_voices **vs, wall_ms now, const struct voice_said *said);
/* The latest end of those that still speak; 0: nobody does. here_since: only what this node heard itself, after that. */
#define VOICES_ALL (-1)
wall_ms voices_until(const struct alert_voices *vs, wall_ms now, wall_ms here_since);
void voices_end_all(struct alert_voices *vs, wall_ms now);
/* Nobody speaks any more, and this node itself has heard one end, after here_since: it was kept from ending the alert by the others.
 * A voice that has run out has not said so. */
bool voices_are_over(const struct alert_voices *vs, wall_ms now, wall_ms here_since);
/* This node itself has heard the source end, and another still speaks. */
bool voices_overrule(const struct alert_voices *vs, wall_ms now, uint64_t source);
/* Until when the source speaks; 0: it does not. */
wall_ms voices_of_until(const struct alert_voices *vs, wall_ms now, uint64_t source);
/* The source has no say any more; true if it had. */
bool voices_silence(struct alert_voices *vs, wall_ms now, uint64_t source);

#endif
