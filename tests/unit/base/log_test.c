/* Tests log formatting and output. The expected lines follow the formats of Go's slog package. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "lib/alloc_count.h"

#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static int pipe_fds[2];
static char line[65536];

/* Returns 2026-01-02T03:04:05.678901234Z. */
static struct wire_time fixed_clock(void)
{
    return (struct wire_time){ 1767323045, 678901234 };
}

static int setup(void **state)
{
    (void)state;
    if (pipe(pipe_fds) != 0)
        return -1;
    log_set_fd(pipe_fds[1]);
    log_set_clock(fixed_clock);
    return 0;
}

/* Returns what was logged since the last call. The text is stored in `line`. */
static const char *read_log_output(void)
{
    ssize_t n = read(pipe_fds[0], line, sizeof line - 1);
    assert_true(n > 0);
    line[n] = 0;
    return line;
}

static void logfmt_output_matches_slog(void **state)
{
    (void)state;
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    log_write(LOG_INFO, "src/app/main.c", 12, "Listening on",
              (const struct log_field[]){ LOG_CSTR("address", ":9093") }, 1);
    assert_string_equal(
        read_log_output(),
        "time=2026-01-02T03:04:05.678Z level=INFO source=main.c:12 msg=\"Listening on\" "
        "address=:9093\n");
    const struct log_field fields[] = {
        LOG_CSTR("empty", ""),
        LOG_CSTR("eq", "a=b"),
        LOG_CSTR("quote", "a\"b"),
        LOG_CSTR("slash", "a\\b"),
        LOG_CSTR("nl", "a\nb"),
        LOG_CSTR("uni", "é"),
        LOG_CSTR("nbsp", "\xc2\xa0"),
        LOG_CSTR("bad", "\xff"),
        LOG_INT("i", -5),
        LOG_F64("f", 1.5),
        LOG_F64("inf", HUGE_VAL),
        LOG_BOOL("b", true),
        LOG_DUR("d", 90061001),
        LOG_DUR("ms", 250),
        LOG_DUR("z", 0),
        LOG_DUR("n", -1500),
        LOG_TIME("t", ((struct wire_time){ 0, 5000000 })),
        LOG_DUR("h", 3600000),
        LOG_CSTR("del", "\x7f"),
    };
    log_write(LOG_WARN, "x.c", 1, "m", fields, ARRAY_LEN(fields));
    assert_string_equal(
        read_log_output(),
        "time=2026-01-02T03:04:05.678Z level=WARN source=x.c:1 msg=m empty=\"\" eq=\"a=b\" "
        "quote=\"a\\\"b\" slash=a\\b nl=\"a\\nb\" uni=é nbsp=\"\\u00a0\" bad=\"\\xff\" i=-5 f=1.5 "
        "inf=+Inf "
        "b=true d=25h1m1.001s ms=250ms z=0s n=-1.5s t=1970-01-01T00:00:00.005Z h=1h0m0s "
        "del=\x7f\n");
}

static void json_log_output_matches_slog(void **state)
{
    (void)state;
    log_configure(LOG_DEBUG, LOG_JSON);
    const struct log_field fields[] = {
        LOG_CSTR("s", "a\"\\\n\x01<é\xe2\x80\xa8\xff"),
        LOG_INT("i", 7),
        LOG_F64("f", 1e-7),
        LOG_F64("nan", (double)NAN),
        LOG_BOOL("b", false),
        LOG_DUR("d", 1500),
        LOG_TIME("t", ((struct wire_time){ 0, 5 })),
    };
    log_write(LOG_ERROR, "x.c", 1, "m n", fields, ARRAY_LEN(fields));
    assert_string_equal(read_log_output(),
                        "{\"time\":\"2026-01-02T03:04:05.678901234Z\",\"level\":"
                        "\"ERROR\",\"source\":\"x.c:1\",\"msg\":\"m "
                        "n\",\"s\":\"a\\\"\\\\\\n\\u0001<é\\u2028\\ufffd\",\"i\":7,"
                        "\"f\":1e-7,\"nan\":\"NaN\",\"b\":false,"
                        "\"d\":\"1.5s\",\"t\":\"1970-01-01T00:00:00.000000005Z\"}\n");
}

static void disabled_log_levels_do_not_evaluate_fields(void **state)
{
    (void)state;
    log_configure(LOG_WARN, LOG_LOGFMT);
    int evaluated = 0;
    log_info("no", LOG_INT("x", ++evaluated));
    assert_int_equal(evaluated, 0);
    log_error("yes", LOG_INT("x", ++evaluated));
    assert_int_equal(evaluated, 1);
    const char *text = read_log_output();
    assert_non_null(strstr(text, "source=log_test.c:"));
    assert_non_null(strstr(text, " msg=yes x=1\n"));
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    log_debug("bare");
    assert_non_null(strstr(read_log_output(), "msg=bare\n"));
}

/* Seven long fields exceed the line limit of 16 KiB. In both formats, the line must still end
 * with the short field that follows them. */
static void long_log_line_is_bounded_and_well_formed(void **state)
{
    (void)state;
    enum { LONG = 10000 };
    char *text = mem_alloc(LONG + 1);
    memset(text, '"', LONG); /* Quoting doubles the length. */
    struct log_field fields[8];
    for (size_t i = 0; i < 7; i++)
        fields[i] = LOG_STR("f", str_of(text, LONG));
    fields[7] = LOG_INT("last", 1);
    for (int format = LOG_LOGFMT; format <= LOG_JSON; format++) {
        log_configure(LOG_DEBUG, (enum log_format)format);
        log_write(LOG_INFO, "x.c", 1, "m", fields, 8);
        const char *got = read_log_output();
        size_t n = strlen(got);
        assert_true(n < 16384);
        assert_string_equal(got + n - (format == LOG_JSON ? 11 : 8),
                            format == LOG_JSON ? ",\"last\":1}\n" : " last=1\n");
    }
    mem_free(text);
}

static void logging_allocates_nothing(void **state)
{
    (void)state;
    log_configure(LOG_DEBUG, LOG_JSON);
    uint64_t before = alloc_count();
    log_info("hello", LOG_CSTR("a", "b c"), LOG_F64("f", 0.1), LOG_DUR("d", 12345));
    assert_int_equal(alloc_count() - before, 0);
    read_log_output();
}

static void log_level_and_format_flags_parse(void **state)
{
    (void)state;
    enum log_level level;
    enum log_format format;
    assert_true(log_level_parse(STR("warn"), &level));
    assert_int_equal(level, LOG_WARN);
    assert_true(log_level_parse(STR("DEBUG"), &level));
    assert_false(log_level_parse(STR("loud"), &level));
    assert_true(log_format_parse(STR("json"), &format));
    assert_int_equal(format, LOG_JSON);
    assert_false(log_format_parse(STR("xml"), &format));
}

/* systemd sets JOURNAL_STREAM to the device and inode of the journal's stream. If the log goes
 * to that stream, a line starts with its syslog priority, which is 4 for a warning. */
static void systemd_journal_log_lines_have_priority_prefix(void **state)
{
    (void)state;
    struct stat st;
    char stream[64];
    assert_int_equal(fstat(pipe_fds[1], &st), 0);
    snprintf(stream, sizeof stream, "%llu:%llu", (unsigned long long)st.st_dev,
             (unsigned long long)st.st_ino);
    setenv("JOURNAL_STREAM", stream, 1);
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    log_write(LOG_WARN, "x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
    assert_string_equal(read_log_output(),
                        "<4>time=2026-01-02T03:04:05.678Z level=WARN source=x.c:1 msg=m\n");

    /* The variable names another stream, as after a redirection. */
    setenv("JOURNAL_STREAM", "1:2", 1);
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    log_write(LOG_WARN, "x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
    assert_string_equal(read_log_output(),
                        "time=2026-01-02T03:04:05.678Z level=WARN source=x.c:1 msg=m\n");
    unsetenv("JOURNAL_STREAM");
}

/* Fills the log pipe, then logs a line while a child process drains the filler. The "." that is
 * written afterwards keeps the final read from blocking if the line was lost. */
static void full_nonblocking_pipe_loses_no_log_lines(void **state)
{
    (void)state;
    size_t full = 0;
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    fcntl(pipe_fds[1], F_SETFL, O_NONBLOCK);
    while (write(pipe_fds[1], line, 4096) > 0)
        full += 4096;
    pid_t reader = fork();
    if (reader == 0) {
        while (full && read(pipe_fds[0], line, 4096) > 0)
            full -= 4096;
        _exit(0);
    }
    log_write(LOG_WARN, "x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
    assert_int_equal(waitpid(reader, NULL, 0), reader);
    assert_int_equal(write(pipe_fds[1], ".", 1), 1);
    assert_non_null(strstr(read_log_output(), "msg=m\n."));
}

/* Returns the text that a log line contains for the field. */
static const char *value_of(enum log_format format, struct log_field field)
{
    log_configure(LOG_DEBUG, format);
    log_write(LOG_INFO, "x.c", 1, "m", &field, 1);
    size_t n = strlen(read_log_output());
    line[n - (format == LOG_JSON ? 2 : 1)] = 0;
    return format == LOG_JSON ? strstr(line, "\"k\":") + 4 : strstr(line, " k=") + 3;
}

static void edge_case_log_values_match_slog(void **state)
{
    (void)state;
    const struct {
        struct log_field field;
        const char *text, *json;
    } cases[] = {
        { LOG_CSTR("k", "\r\t\b\f\x1f"), "\"\\r\\t\\b\\f\\x1f\"", "\"\\r\\t\\b\\f\\u001f\"" },
        { LOG_CSTR("k", "é\u2029"), "\"é\\u2029\"", "\"é\\u2029\"" },
        { LOG_CSTR("k", "\uFFFD"), "\"\uFFFD\"", "\"\uFFFD\"" },
        { LOG_CSTR("k", "\u00ad"), "\"\\u00ad\"", "\"\u00ad\"" },
        { LOG_CSTR("k", "\x80"), "\"\\x80\"", "\"\\ufffd\"" },
        { LOG_STR("k", str_of("ab c", 2)), "ab", "\"ab\"" },
        { LOG_F64("k", HUGE_VAL), "+Inf", "\"+Inf\"" },
        { LOG_F64("k", -HUGE_VAL), "-Inf", "\"-Inf\"" },
        { LOG_F64("k", 1234567.125), "1.234567125e+06", "1234567.125" },
        /* Durations are in milliseconds. They are clamped to the range of int64_t nanoseconds. */
        { LOG_DUR("k", 9223372036854), "2562047h47m16.854s", "\"2562047h47m16.854s\"" },
        { LOG_DUR("k", -9223372036854), "-2562047h47m16.854s", "\"-2562047h47m16.854s\"" },
        { LOG_DUR("k", 9223372036855), "2562047h47m16.854775807s", "\"2562047h47m16.854775807s\"" },
        { LOG_DUR("k", INT64_MIN), "-2562047h47m16.854775808s", "\"-2562047h47m16.854775808s\"" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_string_equal(value_of(LOG_LOGFMT, cases[i].field), cases[i].text);
        assert_string_equal(value_of(LOG_JSON, cases[i].field), cases[i].json);
    }
}

static void log_value_is_truncated_to_4096_bytes_at_rune_boundary(void **state)
{
    (void)state;
    char text[4200];

    /* A four-byte character starts at offset `before`. It is kept only if all of it fits. */
    for (size_t before = 4091; before <= 4096; before++) {
        memset(text, 'x', sizeof text);
        memcpy(text + before, "\U0001F600", 4);
        assert_int_equal(strlen(value_of(LOG_LOGFMT, LOG_STR("k", str_of(text, sizeof text)))),
                         before <= 4092 ? 4096 : before);
    }
    memset(text, 0x80, sizeof text); /* A rune has at most four bytes. */
    memset(text, 'x', 4090);
    assert_int_equal(strlen(value_of(LOG_LOGFMT, LOG_STR("k", str_of(text, 4097)))),
                     4090 + strlen("\"\\x80\\x80\""));
}

/* Logs three 4096-byte fields and a fourth that grows until it no longer fits. Every line must
 * end with a complete field. The longest line leaves room in 16 KiB for a journal priority
 * prefix and one more byte. */
static void log_field_is_omitted_if_line_would_exceed_16_kib(void **state)
{
    (void)state;
    char text[4096];
    size_t longest = 0;
    memset(text, 'x', sizeof text);
    log_configure(LOG_DEBUG, LOG_JSON);
    for (size_t n = 3900; n <= sizeof text; n++) {
        const struct log_field full = LOG_STR("k", str_of(text, sizeof text));
        log_write(LOG_INFO, "x.c", 1, "m",
                  (struct log_field[]){ full, full, full, LOG_STR("k", str_of(text, n)) }, 4);
        assert_true(str_ends(str_c(read_log_output()), STR("x\"}\n")));
        longest = strlen(line) > longest ? strlen(line) : longest;
    }
    assert_int_equal(longest + strlen("<6>"), 16383);
}

static void log_write_failure_has_no_side_effects(void **state)
{
    (void)state;
    enum log_format format = LOG_JSON;
    enum log_level level;

    /* Logging to an invalid descriptor does not change errno. */
    setenv("JOURNAL_STREAM", "1:2", 1);
    log_set_fd(-1);
    log_configure(LOG_WARN, LOG_LOGFMT);
    errno = EDOM;
    log_warn("lost");
    assert_int_equal(errno, EDOM);
    unsetenv("JOURNAL_STREAM");

    /* Logging works again with a valid descriptor. Without a clock, the time is omitted. */
    log_set_fd(pipe_fds[1]);
    log_set_clock(/*now=*/NULL);
    log_write(LOG_WARN, "x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
    assert_string_equal(read_log_output(), "level=WARN source=x.c:1 msg=m\n");
    log_set_clock(fixed_clock);
    assert_true(log_format_parse(STR("logfmt"), &format) && format == LOG_LOGFMT);
    assert_true(log_level_parse(STR("error"), &level) && level == LOG_ERROR);
}

/* Scripts the replacement for write() below. A digit accepts that many bytes, and 'i' simulates an
 * interruption by a signal. */
static const char *mishaps = "";

ssize_t write(int fd, const void *p, size_t n)
{
    const char mishap = fd == pipe_fds[1] && *mishaps ? *mishaps++ : 0;
    errno = mishap == 'i' ? EINTR : errno;
    return mishap == 'i' ? -1 : syscall(SYS_write, fd, p, mishap ? (size_t)(mishap - '0') : n);
}

static void short_log_write_is_resumed_unless_it_wrote_nothing(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        /* write() is interrupted, accepts 1 byte, is interrupted again and accepts 9 bytes. */
        { "i1i9", "time=2026-01-02T03:04:05.678Z level=WARN source=x.c:1 msg=m\n" },
        /* write() accepts 4 bytes and then none, so the rest of the line is dropped. */
        { "40", "time" }
    };
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        mishaps = cases[i][0];
        log_write(LOG_WARN, "x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
        assert_string_equal(read_log_output(), cases[i][1]);
    }
}

/* This test must run last, because the mode cannot be switched off. */
static void go_kit_log_format_uses_thanos_line_prefix(void **state)
{
    (void)state;
    log_as_go_kit();
    log_configure(LOG_DEBUG, LOG_LOGFMT);
    log_write(LOG_WARN, "a/x.c", 1, "m", /*fields=*/NULL, /*fields_count=*/0);
    assert_string_equal(read_log_output(),
                        "ts=2026-01-02T03:04:05.678901234Z caller=x.c:1 level=warn msg=m\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(logfmt_output_matches_slog),
        cmocka_unit_test(systemd_journal_log_lines_have_priority_prefix),
        cmocka_unit_test(json_log_output_matches_slog),
        cmocka_unit_test(disabled_log_levels_do_not_evaluate_fields),
        cmocka_unit_test(long_log_line_is_bounded_and_well_formed),
        cmocka_unit_test(logging_allocates_nothing),
        cmocka_unit_test(log_level_and_format_flags_parse),
        cmocka_unit_test(full_nonblocking_pipe_loses_no_log_lines),
        cmocka_unit_test(edge_case_log_values_match_slog),
        cmocka_unit_test(log_value_is_truncated_to_4096_bytes_at_rune_boundary),
        cmocka_unit_test(log_field_is_omitted_if_line_would_exceed_16_kib),
        cmocka_unit_test(log_write_failure_has_no_side_effects),
        cmocka_unit_test(short_log_write_is_resumed_unless_it_wrote_nothing),
        cmocka_unit_test(go_kit_log_format_uses_thanos_line_prefix),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
