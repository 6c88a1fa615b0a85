/* Tests which patterns regex_compile() rejects, and how it translates the others for RE2. In the
 * scenario steps, "%ff" stands for a byte. */
#include "lib/scenario.h"

#include "base/mem.h"
#include "base/regex/regex.h"
#include "base/regex/syntax_int.h"

/* Returns the text in an allocation of exactly its size, so that the sanitizer detects overreads.
 */
static struct str with_bytes(struct str text)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < text.n; i++) {
        bool escaped = text.p[i] == '%';
        buf_byte(&b, (char)(escaped ? ascii_xdigit_value(text.p[i + 1]) << 4 |
                                          ascii_xdigit_value(text.p[i + 2])
                                    : text.p[i]));
        i += escaped ? 2 : 0;
    }
    struct str exact = { mem_dup(b.p, b.n), b.n };
    buf_deinit(&b);
    return exact;
}

/* Translates and compiles the pattern `text`. Prints `shown` followed by the error, the
 * translation if it differs, or the compile effort if it is not zero. */
static void print_outcome(struct str shown, struct str text)
{
    struct str pattern = with_bytes(text);
    struct buf out = { 0 };
    struct err err = { 0 };
    size_t effort = SIZE_MAX;
    bool ok = regex_translate(pattern, &out, &effort, &err);
    if (ok && !scenario_has("translate-only")) {
        struct regex *re = regex_compile(pattern, /*flags=*/0, &err);
        ok = re != NULL;
        regex_release(re);
    }
    struct str why = str_sub(str_from(err_text(&err), strlen("error parsing regexp: ")), 0, 72);
    assert_int_equal(ok, err.code == ERR_NONE);
    if (!ok)
        scenario_print("%s  %.*s", shown.p, STR_ARG(why));
    else if (!str_eq(buf_view(&out), pattern))
        scenario_print("%s  becomes %s, effort %zu", shown.p, buf_view(&out).p, effort);
    else if (effort)
        scenario_print("%s  effort %zu", shown.p, effort);
    buf_deinit(&out);
    mem_free(discard_const(pattern.p));
}

/* check PATTERN...: prints nothing for a pattern that is unchanged and has no compile effort. */
static void check(void)
{
    for (size_t i = 1; scenario_word(i).n; i++)
        print_outcome(scenario_word(i), scenario_word(i));
}

/* repeated PIECE... --times=N [--translate-only]: repeats each piece N times. The option skips a
 * slow compilation. */
static void repeated(void)
{
    struct buf text = { 0 };
    for (size_t i = 1; scenario_word(i).n; i++)
        for (int64_t k = scenario_number("times", /*fallback=*/0); k > 0; k--)
            buf_str(&text, scenario_word(i));
    print_outcome(STR("it"), arena_str_take(scenario_arena(), &text));
}

static void nothing(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = { { "check", check },
                                                        { "repeated", repeated },
                                                        { 0 } };
    static const char *const paths[] = { "tests/unit/base/regex/syntax.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ nothing, nothing, commands }, paths);
}
