/* Monotonic, system, wall and cluster time. Only I/O code reads clocks; other code receives the
 * time as an argument.
 *
 * These functions may be called on any thread unless stated otherwise. */
#ifndef TOCSIN_IO_OS_CLOCK_IO_H
#define TOCSIN_IO_OS_CLOCK_IO_H

#include "base/clock.h"

#include <stdint.h>

/* Returns CLOCK_MONOTONIC in milliseconds. */
mono_ms clock_mono(void);
int64_t clock_mono_ns(void);

/* Returns CLOCK_REALTIME with nanosecond resolution. It is used for log output and for comparison
 * with other replicas. */
struct wire_time clock_system(void);

/* Returns the time used for samples and rules. This is the system time, unless that has jumped by
 * at least CLOCK_DIFFERS_MS away from the time that most replicas still have. In that case the
 * clock continues as if there had been no jump. Peers can therefore undo a jump, but cannot impose
 * a time that this machine never had. */
struct wire_time clock_wall(void);
wall_ms clock_wall_ms(void);

/* Clocks that differ by less than this are considered to agree. */
#define CLOCK_DIFFERS_MS 5000

/* A corrected time is ignored while it is more than this far ahead of the system time. The majority
 * can be wrong, and a clock that is minutes ahead treats all alerts as resolved, whereas one that
 * is behind only causes extra notifications. Alerts from Prometheus are valid for at least three
 * more minutes. */
#define CLOCK_AHEAD_MS_MAX 150000

/* Returns cluster time, the time on which most replicas agree. It is used for alerts, silences and
 * the notification log. It equals clock_wall() unless the two differ by at least CLOCK_DIFFERS_MS.
 */
struct wire_time clock_cluster(void);
wall_ms clock_cluster_ms(void);

/* Returns cluster time minus wall time. */
int64_t clock_cluster_offset_ms(void);

/* Indicates that there is no cluster time. */
#define CLOCK_UNKNOWN INT64_MIN

/* Sets cluster time, expressed as its value at monotonic time 0, or CLOCK_UNKNOWN. Only one thread
 * may call this. */
void clock_cluster_set(int64_t wall_at_zero_ms);

/* Enables timestamps in log output. */
void clock_install_log(void);

#endif
