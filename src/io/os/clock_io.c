/* Reads the system clocks and applies the corrections derived from cluster time. */
#include "io/os/clock_io.h"

#include "base/compiler.h"
#include "base/log.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

int64_t clock_mono_ns(void)
{
    struct timespec t;
    int rc = clock_gettime(CLOCK_MONOTONIC, &t);
    ASSERT(rc == 0);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

mono_ms clock_mono(void)
{
    return (mono_ms){ clock_mono_ns() / 1000000 };
}

struct wire_time clock_system(void)
{
    struct timespec t;
    int rc = clock_gettime(CLOCK_REALTIME, &t);
    ASSERT(rc == 0);
    return (struct wire_time){ .s = t.tv_sec, .ns = (int32_t)t.tv_nsec };
}

/* Both values are times at monotonic time 0. The first is cluster time. The second is the system
 * time when it last matched cluster time, and is kept for as long as it still matches. */
static _Atomic int64_t cluster_at_zero_ms = CLOCK_UNKNOWN, kept_at_zero_ms = CLOCK_UNKNOWN;

static bool is_near(int64_t a_ms, int64_t b_ms)
{
    return a_ms != CLOCK_UNKNOWN && b_ms != CLOCK_UNKNOWN && llabs(a_ms - b_ms) < CLOCK_DIFFERS_MS;
}

/* Returns the time of the clock based on at_zero_ms if it differs from own and is not too far ahead
 * of the system time. Otherwise returns own. */
static struct wire_time corrected_time(struct wire_time own, struct wire_time machine,
                                       int64_t at_zero_ms)
{
    if (at_zero_ms == CLOCK_UNKNOWN)
        return own;
    struct wire_time t = wire_time_add_ns(wire_time_from_ms(at_zero_ms), clock_mono_ns());
    wall_ms ms = wire_time_to_ms(t);
    return is_near(ms, wire_time_to_ms(own)) || ms - wire_time_to_ms(machine) > CLOCK_AHEAD_MS_MAX
               ? own
               : t;
}

struct wire_time clock_wall(void)
{
    struct wire_time machine = clock_system();
    return corrected_time(machine, machine, kept_at_zero_ms);
}

wall_ms clock_wall_ms(void)
{
    return wire_time_to_ms(clock_wall());
}

void clock_cluster_set(int64_t wall_at_zero_ms)
{
    int64_t own = wire_time_to_ms(clock_system()) - clock_mono().ms;
    if (is_near(wall_at_zero_ms, own))
        kept_at_zero_ms = own;
    else if (!is_near(wall_at_zero_ms, kept_at_zero_ms))
        kept_at_zero_ms = CLOCK_UNKNOWN;
    cluster_at_zero_ms = wall_at_zero_ms;
}

int64_t clock_cluster_offset_ms(void)
{
    struct wire_time machine = clock_system(),
                     wall = corrected_time(machine, machine, kept_at_zero_ms);
    return wire_time_to_ms(corrected_time(wall, machine, cluster_at_zero_ms)) -
           wire_time_to_ms(wall);
}

struct wire_time clock_cluster(void)
{
    struct wire_time machine = clock_system();
    return corrected_time(corrected_time(machine, machine, kept_at_zero_ms), machine,
                          cluster_at_zero_ms);
}

wall_ms clock_cluster_ms(void)
{
    return wire_time_to_ms(clock_cluster());
}

void clock_install_log(void)
{
    log_set_clock(clock_system);
}
