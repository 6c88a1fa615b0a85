/* Runs tests that are written as text files of steps and expected output. A test program defines
 * the commands and calls scenario_main().
 *
 *      command word --option=x 'two words'    a step
 *        | text                               the step's body, such as a configuration
 *        > text                               the step's complete output, with log lines last
 *      == test name                           starts a test, which gets a new fixture
 *      # a comment
 *
 * Steps before the first test run before every test. Long output lines are wrapped after a comma.
 *
 * The expected lines are snapshots of tocsin's own output. They detect a change in behaviour; they
 * do not show that the behaviour matches another program. With TOCSIN_SCENARIO_WRITE=1 the files
 * are rewritten from the current output. Review the diff.
 *
 * All functions must be called on one thread. Programs run in the root of the repository. Returned
 * memory is valid until the current test ends. */
#ifndef TOCSIN_TESTS_LIB_SCENARIO_H
#define TOCSIN_TESTS_LIB_SCENARIO_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/metric.h"
#include "model/labels.h"

/* A command that steps can use. `run` reads its arguments with the functions below. */
struct scenario_command {
    const char *name;
    void (*run)(void);
};

/* The fixture of a test program. `begin` runs before each test and `end` after it. */
struct scenario_fixture {
    void (*begin)(void), (*end)(void);
    const struct scenario_command *commands; /* Ends with an entry that has no name. */
};

/* Runs the files in the NULL-terminated list `paths`. Returns the exit status for main(). */
int scenario_main(const struct scenario_fixture *fixture, const char *const *paths);

/* ---- Arguments of the current step ---- */

/* Returns word i of the step, or an empty string if there are fewer words. Word 0 is the command.
 * Options do not count as words. */
struct str scenario_word(size_t i);

/* Returns the body of the step. */
struct str scenario_more(void);

/* Returns true if the step has the option, whose name is given without the dashes. */
bool scenario_has(const char *option);

/* Returns the value of the option, or an empty string if it is absent. */
struct str scenario_option(const char *option);

/* These functions return an option as an integer or as a duration in milliseconds, or the fallback
 * if it is absent. An invalid value fails the test. */
int64_t scenario_number(const char *option, int64_t fallback);
int64_t scenario_span(const char *option, int64_t fallback_ms);

/* Returns the arena of the current test. */
struct arena *scenario_arena(void);

/* Parses a signed duration such as "-1m30s" into milliseconds, or fails the test. */
int64_t scenario_ms(struct str text);

/* Parses a number, or "stale" for the staleness marker, or fails the test. */
double scenario_f64(struct str text);

/* Decodes hexadecimal bytes such as "length=01 message=0a", or fails the test. The names only
 * describe the bytes to the reader. */
struct str scenario_named_hex(struct str text);

/* Parses labels such as "up,job=a". An item without "=" is the metric name. */
struct labels scenario_labels(struct str text);

/* These functions convert between an error code and its name, such as "limit". */
enum err_code scenario_code(struct str text);
const char *scenario_code_text(enum err_code code);

/* ---- Output of the current step ---- */

/* Appends one line to the output. */
void scenario_print(const char *fmt, ...) PRINTF_LIKE(1, 2);

/* Appends the line "code: message". */
void scenario_print_err(const struct err *err);

/* Prints the non-zero metrics whose names contain `part`. Measured durations vary between runs, so
 * their values are omitted. */
void scenario_print_metrics(struct metric_registry *r, struct str part);

/* Formats labels as in up{job="a"}. */
const char *scenario_show(struct labels ls);

/* Defines an alias for a random or hashed ID. From now on, `name` is replaced by `value` in steps,
 * and `value` by `name` in the output. */
void scenario_alias(struct str name, struct str value);

#endif
