/* Measures elapsed time for metrics and statistics. Program logic must not depend on the result,
 * because tests cannot control this clock. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_STOPWATCH_H
#define TOCSIN_BASE_STOPWATCH_H

#include <stdint.h>

struct stopwatch {
    int64_t start_ns;
};

struct stopwatch stopwatch_start(void);

/* Returns the seconds that have elapsed since s was started. */
double stopwatch_seconds(struct stopwatch s);

#endif
