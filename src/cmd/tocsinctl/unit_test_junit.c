/* Writes the results of `test rules` as JUnit XML with the same structure as promtool's. */
#include "cmd/tocsinctl/unit_test_int.h"

#include "base/utf8.h"
#include "model/gotime.h"

/* Escapes text for XML content or attributes. Control characters that XML forbids become U+FFFD. */
static void write_escaped(struct buf *out, struct str s)
{
    while (s.n) {
        size_t size;
        rune c = utf8_decode(s, &size);
        if (c == '"' || c == '\'' || c == '&' || c == '<' || c == '>')
            buf_printf(out, c == '&'   ? "&amp;"
                            : c == '<' ? "&lt;"
                            : c == '>' ? "&gt;"
                            : c == '"' ? "&#34;"
                                       : "&#39;");
        else if (c == '\t' || c == '\n' || c == '\r')
            buf_printf(out, "&#x%X;", (unsigned)c);
        else
            utf8_append(out, c < 0x20 ? RUNE_ERROR : c);
        s = str_from(s, size);
    }
}

static void write_element(struct buf *out, const char *name, struct str text)
{
    buf_printf(out, "<%s>", name);
    write_escaped(out, text);
    buf_printf(out, "</%s>", name);
}

void junit_case(struct junit *j, struct str name, struct str_list failures)
{
    buf_c(&j->cases, "<testcase name=\"");
    write_escaped(&j->cases, name);
    buf_c(&j->cases, "\">");
    for (size_t i = 0; i < failures.n; i++)
        write_element(&j->cases, "failure", failures.v[i]);
    buf_c(&j->cases, "</testcase>");
    j->tests++;
    j->failures += failures.n;
}

void junit_abort(struct junit *j, struct str reason)
{
    buf_c(&j->cases, "<testcase name=\"unknown\">");
    write_element(&j->cases, "error", reason);
    buf_c(&j->cases, "</testcase>");
    j->tests++;
    j->errors++;
}

void junit_end_suite(struct junit *j, struct str name, struct wire_time started)
{
    buf_c(&j->suites, "<testsuite name=\"");
    write_escaped(&j->suites, name);
    buf_printf(&j->suites,
               "\" tests=\"%zu\" failures=\"%zu\" errors=\"%zu\" skipped=\"0\" timestamp=\"",
               j->tests, j->failures, j->errors);
    go_time_format(&j->suites, STR("2006-01-02T15:04:05"), &(struct go_time){ .t = started });
    buf_c(&j->suites, "\">");
    buf_str(&j->suites, buf_view(&j->cases));
    buf_c(&j->suites, "</testsuite>");
    buf_deinit(&j->cases);
    *j = (struct junit){ .suites = j->suites };
}

struct str junit_finish(struct junit *j, struct arena *a)
{
    return arena_concat(
        a,
        (struct str[]){ STR("<testsuites>"), arena_str_take(a, &j->suites), STR("</testsuites>") },
        3);
}
