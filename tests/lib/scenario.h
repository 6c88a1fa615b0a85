/* Tests as text: a file of steps, each with what it must say. A test program names the verbs and is one call of scenario_main().
 *
 *     verb word --option=value 'two words'     a step. Those before the first claim are taken before each
 *       | more                                 lines that belong to it: a configuration, a body
 *       > what it says                         all of it, log lines last; long lines are folded behind a comma
 *     == a claim                               one test, in a new world
 *     # a comment
 *
 * The expected lines are snapshots of tocsin's own output. They detect a change in behaviour; they do not show that the behaviour
 * matches another program. With TOCSIN_SCENARIO_WRITE=1 the files are rewritten from the current output. Review the diff.
 *
 * Thread: one. Programs run in the repository's root. Whatever is handed out here lives as long as the claim's world. */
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

struct scenario_verb {
    const char *name;
    void (*run)(void);
};

struct scenario_world {
    void (*begin)(void), (*end)(void);
    const struct scenario_verb *verbs; /* until one without a name */
};

/* `paths` ends with NULL. main()'s result. */
int scenario_main(const struct scenario_world *world, const char *const *paths);

/* ---- the step that is being taken ---- */

struct str scenario_word(size_t i); /* 0: the verb. Options are no words. Empty: there are fewer */
struct str scenario_more(void);
bool scenario_has(const char *option);
struct str scenario_option(const char *option); /* empty: not given */
int64_t scenario_number(const char *option, int64_t fallback);
int64_t scenario_span(const char *option, int64_t fallback_ms);
struct arena *scenario_arena(void);

int64_t scenario_ms(struct str text);           /* "-1m30s" */
double scenario_f64(struct str text);           /* also "stale" */
struct labels scenario_labels(struct str text); /* "up,job=a": a name alone is the metric's */
enum err_code scenario_code(struct str text);   /* "limit" */
const char *scenario_code_text(enum err_code code);

/* ---- what it says ---- */

void scenario_say(const char *fmt, ...) PRINTF_LIKE(1, 2); /* a line */
void scenario_say_err(const struct err *err);
/* Those whose names contain `part` and that are not 0. Of times that were measured only that they were. */
void scenario_say_metrics(struct metric_registry *r, struct str part);
const char *scenario_show(struct labels ls); /* up{job="a"} */
/* From now on `name` stands for `value`, in steps and in what they say: for ids that are drawn or hashed. */
void scenario_alias(struct str name, struct str value);

#endif
