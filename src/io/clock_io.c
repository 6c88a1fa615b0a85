/* The only place that reads a clock. */
#include "io/clock_io.h"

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

struct wire_time clock_machine(void)
{
    struct timespec t;
    int rc = clock_gettime(CLOCK_REALTIME, &t);
    ASSERT(rc == 0);
    return (struct wire_time){ .s = t.tv_sec, .ns = (int32_t)t.tv_nsec };
}

/* Both as of clock_mono() 0: most replicas' time, and this machine's when it last was theirs, for as long as that is theirs. */
static _Atomic int64_t agreed_at_zero_ms = CLOCK_UNKNOWN, kept_at_zero_ms = CLOCK_UNKNOWN;

static bool is_near(int64_t a_ms, int64_t b_ms)
{
    return a_ms != CLOCK_UNKNOWN && b_ms != CLOCK_UNKNOWN && llabs(a_ms - b_ms) < CLOCK_DIFFERS_MS;
}

struct wire_time clock_wall(void)
{
    struct wire_time machine = clock_machine();
    int64_t kept = atomic_load_explicit(&kept_at_zero_ms, memory_order_relaxed);
    if (kept == CLOCK_UNKNOWN)
        return machine;
    struct wire_time steady = wire_time_add_ns(wire_time_from_ms(kept), clock_mono_ns());
    return is_near(wire_time_to_ms(steady), wire_time_to_ms(machine)) ? machine : steady;
}

wall_ms clock_wall_ms(void)
{
    return wire_time_to_ms(clock_wall());
}

void clock_agree(int64_t wall_at_zero_ms)
{
    int64_t own = wire_time_to_ms(clock_machine()) - clock_mono().ms;
    if (is_near(wall_at_zero_ms, own))
        kept_at_zero_ms = own;
    else if (!is_near(wall_at_zero_ms, kept_at_zero_ms))
        kept_at_zero_ms = CLOCK_UNKNOWN;
    agreed_at_zero_ms = wall_at_zero_ms;
}

int64_t clock_off_ms(void)
{
    int64_t agreed = atomic_load_explicit(&agreed_at_zero_ms, memory_order_relaxed);
    if (agreed == CLOCK_UNKNOWN)
        return 0;
    int64_t off = agreed + clock_mono().ms - clock_wall_ms();
    return is_near(off, 0) ? 0 : off;
}

struct wire_time clock_agreed(void)
{
    return wire_time_add_ms(clock_wall(), clock_off_ms());
}

wall_ms clock_agreed_ms(void)
{
    return wire_time_to_ms(clock_agreed());
}

void clock_install_log(void)
{
    log_set_clock(clock_machine);
}
