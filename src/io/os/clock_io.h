/* The clocks. Only this folder reads them; everything else is given `now`.
 *
 * Thread: any. */
#ifndef TOCSIN_IO_OS_CLOCK_IO_H
#define TOCSIN_IO_OS_CLOCK_IO_H

#include "base/clock.h"

#include <stdint.h>

mono_ms clock_mono(void); /* CLOCK_MONOTONIC */
int64_t clock_mono_ns(void);
struct wire_time clock_machine(
    void); /* CLOCK_REALTIME, whole nanoseconds: for the log, and to compare with other replicas */
/* What samples and rules go by: clock_machine(), unless that has jumped by CLOCK_DIFFERS_MS or more from a time that most replicas
 * still have. Then it runs on as if it had not. So they can undo a jump, but never set a time that this machine did not have. */
struct wire_time clock_wall(void);
wall_ms clock_wall_ms(void);

/* Where replicas compare their clocks, the wall time that most of them agree on: what alerts, silences and the notification log go
 * by. It is clock_wall() unless that differs by CLOCK_DIFFERS_MS or more. */
#define CLOCK_DIFFERS_MS 5000
/* Most may be wrong, too, and who is ahead by minutes takes all alerts for ended: a replica that is behind says too much, one that is
 * ahead says nothing. So neither time is taken while it is further ahead of the machine's, whichever of them has jumped. */
#define CLOCK_AHEAD_MS_MAX 150000 /* a Prometheus's alerts have three minutes left at least */
struct wire_time clock_agreed(void);
wall_ms clock_agreed_ms(void);
int64_t clock_off_ms(void); /* clock_agreed() - clock_wall() */
/* The wall time that they agree on when clock_mono() is 0; CLOCK_UNKNOWN: none. Thread: one. */
#define CLOCK_UNKNOWN INT64_MIN
void clock_agree(int64_t wall_at_zero_ms);
void clock_install_log(void); /* from now on log lines carry the time */

#endif
