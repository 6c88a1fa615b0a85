/* Scenario helpers for requests and responses that are too long to write out. */
#ifndef TOCSIN_TESTS_UNIT_SERVER_API_LONG_STEPS_H
#define TOCSIN_TESTS_UNIT_SERVER_API_LONG_STEPS_H

#include "io/http/message.h"
#include "lib/scenario.h"

/* The step `repeat <NAME> N TEXT` defines NAME as N repetitions of TEXT. */
static inline void repeat(void)
{
    struct buf b = { 0 };
    for (size_t n = (size_t)scenario_f64(scenario_word(2)); n > 0; n--)
        buf_str(&b, scenario_word(3));
    scenario_alias(scenario_word(1), buf_view(&b));
    buf_deinit(&b);
}

/* With --pieces[=N], prints how many KiB each pull adds to a chunk that already holds N bytes. Call
 * it before visit_end(). */
static inline void print_chunk_sizes(struct http_response *res)
{
    const size_t filled = scenario_option("pieces").n ? (size_t)scenario_number("pieces", 0) : 0;
    struct buf sizes = { 0 };
    if (!scenario_has("pieces"))
        return;
    for (bool done = false; !done;) {
        struct buf piece = { 0 };
        buf_printf(&piece, "%*s", (int)filled, "");
        assert_true(res->pull(res->pull_arg, &piece, &done));
        buf_printf(&sizes, " %zu", (piece.n - filled) / 1024);
        buf_str(&res->body, str_from(buf_view(&piece), filled));
        buf_deinit(&piece);
    }
    res->pull = NULL;
    scenario_print("pieces of%s KiB", sizes.p);
    buf_deinit(&sizes);
}

#endif
