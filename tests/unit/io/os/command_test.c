/* Tests running programs, with shell commands whose behaviour POSIX specifies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/os/command.h"
#include "io/os/loop.h"

#include <stdio.h>
#include <stdlib.h>

struct result {
    bool done;
    char output[64];
    struct err err;
};

static void store_result(void *arg, struct str output, const struct err *err)
{
    struct result *r = arg;
    r->done = true;
    r->err = *err;
    snprintf(r->output, sizeof r->output, "%.*s", STR_ARG(str_sub(output, 0, 63)));
}

/* Runs `program -c script` with A=first and A=last added to its environment, and waits for it. */
static struct result run(const char *program, const char *script, int64_t timeout_ms)
{
    const struct str arguments[] = { str_c(program), STR("-c"), str_c(script) };
    const struct str environment[] = { STR("A=first"), STR("A=last") };
    struct result r = { 0 };
    struct loop *l = loop_new("test");

    command_start(l, &(struct command_options){ .arguments = { arguments, 3 },
                                                .environment = { environment, 2 },
                                                .timeout_ms = timeout_ms,
                                                .done = store_result,
                                                .arg = &r });
    while (!r.done)
        loop_run_once(l, 100);
    loop_free(l);
    return r;
}

/* run() passes A=first and A=last. The last value replaces the inherited A and leaves AB alone.
 * `cat` returns at once because stdin is empty, and stderr is not part of the output. */
static void command_gets_environment_and_returns_output(void **state)
{
    (void)state;
    setenv("A", "inherited", 1);
    setenv("AB", "inherited", 1);
    struct result r = run("sh", "cat; echo $A $AB; echo noise >&2", /*timeout_ms=*/60000);
    assert_int_equal(r.err.code, ERR_NONE);
    assert_string_equal(r.output, "last inherited\n");
}

static void command_failure_reports_status_and_stderr(void **state)
{
    (void)state;
    struct result r = run("sh", "echo denied >&2; exit 3", /*timeout_ms=*/60000);
    assert_string_equal(r.err.text, "sh exited with status 3: denied");
    assert_int_equal(run("/no/such/program", "", /*timeout_ms=*/60000).err.code, ERR_NOT_FOUND);
}

/* Endless output on stdout exceeds the size limit. On stderr, it continues until the timeout. */
static void command_beyond_a_limit_is_killed(void **state)
{
    (void)state;
    assert_int_equal(run("sh", "sleep 100", /*timeout_ms=*/50).err.code, ERR_TIMEOUT);
    assert_int_equal(run("sh", "yes", /*timeout_ms=*/60000).err.code, ERR_LIMIT);
    assert_int_equal(run("sh", "yes >&2", /*timeout_ms=*/50).err.code, ERR_TIMEOUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(command_gets_environment_and_returns_output),
        cmocka_unit_test(command_failure_reports_status_and_stderr),
        cmocka_unit_test(command_beyond_a_limit_is_killed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
