/* Implements the scenario runner. It splits a file into tests and runs each one to produce a
 * transcript. A test passes if the transcript equals its text in the file. */
#include "lib/scenario.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "model/duration.h"
#include "model/sample.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define COLUMNS   116
#define WORDS_MAX 64

struct test_case {
    const char *path;
    struct str prelude, text;
    size_t line;
    struct buf played;
};

static struct {
    const struct scenario_fixture *fixture;
    bool writes;
    FILE *log;
    struct arena arena;
    struct label *aliases;
    size_t aliases_count, aliases_capacity;
    struct str words[WORDS_MAX], options[WORDS_MAX], more;
    size_t words_count, options_count;
    struct buf output;
} s;

/* ---- Arguments of the current step ---- */

struct arena *scenario_arena(void)
{
    return &s.arena;
}

struct str scenario_word(size_t i)
{
    return i < s.words_count ? s.words[i] : STR_EMPTY;
}

struct str scenario_more(void)
{
    return s.more;
}

static const struct str *find_option(const char *option)
{
    for (size_t i = 0; i < s.options_count; i++)
        if (str_eq(str_sub(s.options[i], 0, str_find_byte(s.options[i], '=')), str_c(option)))
            return &s.options[i];
    return NULL;
}

bool scenario_has(const char *option)
{
    return find_option(option) != NULL;
}

struct str scenario_option(const char *option)
{
    return scenario_has(option) ? str_from(*find_option(option), strlen(option) + 1) : STR_EMPTY;
}

int64_t scenario_number(const char *option, int64_t fallback)
{
    assert_true(!scenario_has(option) || num_parse_i64(scenario_option(option), 10, &fallback));
    return fallback;
}

int64_t scenario_span(const char *option, int64_t fallback_ms)
{
    return scenario_has(option) ? scenario_ms(scenario_option(option)) : fallback_ms;
}

int64_t scenario_ms(struct str text)
{
    struct err err = { 0 };
    int64_t ms = 0;
    if (!duration_parse_signed(text, &ms, &err))
        fail_msg("%s", err.text);
    return ms;
}

double scenario_f64(struct str text)
{
    double v = stale_nan();
    if (!str_eq(text, STR("stale")) && !num_parse_f64(text, &v, NULL))
        fail_msg("no number: %.*s", STR_ARG(text));
    return v;
}

struct labels scenario_labels(struct str text)
{
    struct label *v = arena_alloc_array(&s.arena, text.n, sizeof *v);
    size_t n = 0;
    for (struct str one; text.n && str_split(&text, ',', &one);) {
        size_t at = str_find_byte(one, '=');
        v[n++] = at == STR_NPOS ? (struct label){ STR("__name__"), one }
                                : (struct label){ str_sub(one, 0, at), str_from(one, at + 1) };
    }
    return labels_normalize(v, n);
}

static const char *const codes[] = {
    [ERR_NONE] = "none",           [ERR_INVALID] = "invalid", [ERR_NOT_FOUND] = "not-found",
    [ERR_CONFLICT] = "conflict",   [ERR_LIMIT] = "limit",     [ERR_IO] = "io",
    [ERR_CORRUPT] = "corrupt",     [ERR_TIMEOUT] = "timeout", [ERR_UNAVAILABLE] = "unavailable",
    [ERR_CANCELLED] = "cancelled",
};

enum err_code scenario_code(struct str text)
{
    size_t i = 0;
    while (i < ARRAY_LEN(codes) && !str_eq(text, str_c(codes[i])))
        i++;
    assert_true(i < ARRAY_LEN(codes));
    return (enum err_code)i;
}

const char *scenario_code_text(enum err_code code)
{
    return codes[code];
}

/* ---- Output ---- */

void scenario_print(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&s.output, fmt, ap);
    va_end(ap);
    buf_byte(&s.output, '\n');
}

void scenario_print_err(const struct err *err)
{
    scenario_print("%s: %s", codes[err->code], err->text);
}

const char *scenario_show(struct labels ls)
{
    struct buf b = { 0 };
    struct label *rest = arena_alloc_array(&s.arena, ls.n, sizeof *rest);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (str_eq(ls.v[i].name, STR("__name__")))
            buf_str(&b, ls.v[i].value);
        else
            rest[n++] = ls.v[i];
    if (n || b.n == 0)
        labels_write(&b, (struct labels){ rest, n });
    return arena_str_take(&s.arena, &b).p;
}

static void print_metric(void *arg, const struct metric_sample *m)
{
    struct label v[METRIC_LABELS_MAX];
    const char *name = m->desc->name;
    bool measured = strstr(name, "duration") || strstr(name, "length");
    uint64_t count = 0;
    if (!str_contains(str_c(name), *(const struct str *)arg))
        return;
    for (size_t i = 0; i < m->labels_count; i++)
        v[i] = (struct label){ m->label_names[i], m->label_values[i] };
    const char *labels =
        m->labels_count ? scenario_show((struct labels){ v, m->labels_count }) : "";
    for (size_t i = 0; m->histogram && i < ARRAY_LEN(m->histogram->buckets); i++)
        count += m->histogram->buckets[i];
    if (count && measured)
        scenario_print("%s%s %llu times", name, labels, (unsigned long long)count);
    else if (count)
        scenario_print("%s%s %llu times, %g in all", name, labels, (unsigned long long)count,
                       f64_from_bits(m->histogram->sum_bits));
    else if (!m->histogram && m->value != 0 && measured)
        scenario_print("%s%s ~", name, labels);
    else if (!m->histogram && m->value != 0)
        scenario_print("%s%s %.15g", name, labels, m->value);
}

void scenario_print_metrics(struct metric_registry *r, struct str part)
{
    metric_registry_walk(r, print_metric, &part);
}

void scenario_alias(struct str name, struct str value)
{
    size_t i = 0;
    while (i < s.aliases_count && !str_eq(s.aliases[i].name, name))
        i++;
    ARENA_RESERVE(&s.arena, s.aliases, s.aliases_capacity, i + 1);
    s.aliases_count += i == s.aliases_count;
    s.aliases[i] = (struct label){ arena_str(&s.arena, name), arena_str(&s.arena, value) };
}

static struct str replaced(struct str text, struct str old, struct str by)
{
    struct buf b = { 0 };
    for (size_t at; (at = str_find(text, old)) != STR_NPOS; text = str_from(text, at + old.n)) {
        buf_str(&b, str_sub(text, 0, at));
        buf_str(&b, by);
    }
    buf_str(&b, text);
    return arena_str_take(&s.arena, &b);
}

static struct str with_values(struct str text)
{
    for (size_t i = 0; i < s.aliases_count; i++)
        text = replaced(text, s.aliases[i].name, s.aliases[i].value);
    return text;
}

static struct str with_names(struct str text)
{
    for (size_t i = 0; i < s.aliases_count; i++)
        text = replaced(text, s.aliases[i].value, s.aliases[i].name);
    return text;
}

/* Moves the captured log lines to the output, without their source locations. */
static void print_log(void)
{
    char line[4096];
    rewind(s.log);
    while (fgets(line, sizeof line, s.log))
        if (strstr(line, " source=") && strstr(line, " msg="))
            buf_printf(&s.output, "%.*s%s", (int)(strstr(line, " source=") - line), line,
                       strstr(line, " msg="));
    assert_int_equal(ftruncate(fileno(s.log), 0), 0);
    rewind(s.log);
}

static void write_folded(struct buf *out, struct str line)
{
    for (const char *begin = line.n ? "  > " : "  >";; begin = "  >     ") {
        size_t room = COLUMNS - strlen(begin), comma = str_rfind_byte(str_sub(line, 0, room), ',');
        struct str piece = line.n <= room || comma == STR_NPOS || comma < room / 2
                               ? line
                               : str_sub(line, 0, comma + 1);
        buf_c(out, begin);
        for (size_t i = 0; i < piece.n; i++)
            buf_printf(out, piece.p[i] >= ' ' && piece.p[i] <= '~' ? "%c" : "\\x%02x",
                       (unsigned char)piece.p[i]);
        buf_c(out, str_ends(piece, STR(" ")) ? "$\n" : "\n");
        line = str_from(line, piece.n);
        if (line.n == 0)
            return;
    }
}

/* ---- Running a test ---- */

static void cut_words(struct str line)
{
    s.words_count = s.options_count = 0;
    for (size_t at = 0; at < line.n; at++) {
        struct buf b = { 0 };
        for (bool quoted = false; at < line.n && (quoted || line.p[at] != ' '); at++)
            if (line.p[at] == '\'')
                quoted = !quoted;
            else
                buf_byte(&b, line.p[at]);
        struct str word = arena_str_take(&s.arena, &b);
        assert_true(s.words_count < WORDS_MAX && s.options_count < WORDS_MAX);
        if (str_starts(word, STR("--")))
            s.options[s.options_count++] = str_from(word, 2);
        else
            s.words[s.words_count++] = word;
    }
}

static struct str next_line(struct str *text)
{
    struct str line = str_sub(*text, 0, str_find_byte(*text, '\n'));
    *text = str_from(*text, line.n + 1);
    return line;
}

static void take_step(struct str line, struct str *rest, struct buf *out)
{
    struct buf more = { 0 };
    const struct scenario_command *verb = s.fixture->commands;
    while (str_starts(*rest, STR("  |"))) {
        struct str one = next_line(rest);
        buf_printf(out, "%.*s\n", STR_ARG(one));
        buf_printf(&more, "%.*s\n", STR_ARG(str_from(one, strlen("  | "))));
    }
    s.more = with_values(arena_str_take(&s.arena, &more));
    cut_words(with_values(line));
    while (verb->name && !str_eq(str_c(verb->name), scenario_word(0)))
        verb++;
    if (!verb->name)
        fail_msg("no such verb: %.*s", STR_ARG(line));
    buf_reset(&s.output);
    verb->run();
    print_log();
    for (struct str output = with_names(buf_view(&s.output)); output.n;)
        write_folded(out, next_line(&output));
}

static void play(struct str text, struct buf *out)
{
    while (text.n) {
        struct str line = next_line(&text);
        if (str_starts(line, STR("  >")))
            continue;
        buf_printf(out, "%.*s\n", STR_ARG(line));
        if (line.n && line.p[0] != '#' && line.p[0] != '=')
            take_step(line, &text, out);
    }
}

static void run_case(void **state)
{
    struct test_case *c = *state;
    arena_init(&s.arena, ARENA_NO_LIMIT);
    s.aliases = NULL;
    s.aliases_count = s.aliases_capacity = 0;
    s.fixture->begin();
    play(c->prelude, &c->played);
    buf_reset(&c->played);
    play(c->text, &c->played);
    s.fixture->end();
    arena_deinit(&s.arena);
    struct str wanted = c->text, got = buf_view(&c->played);
    for (size_t line = c->line; !s.writes && (wanted.n || got.n); line++) {
        struct str a = next_line(&wanted), b = next_line(&got);
        if (!str_eq(a, b))
            fail_msg("%s:%zu:\nwanted: %.*s\n   got: %.*s", c->path, line, STR_ARG(a), STR_ARG(b));
    }
}

/* ---- files ---- */

static struct str read_file(struct arena *a, const char *path)
{
    struct buf b = { 0 };
    char piece[4096];
    FILE *f = fopen(path, "r");
    ASSERT(f);
    for (size_t n; (n = fread(piece, 1, sizeof piece, f)) > 0;)
        buf_append(&b, piece, n);
    (void)fclose(f);
    return arena_str_take(a, &b);
}

static void write_file(const struct test_case *cases, size_t n)
{
    FILE *f = fopen(cases->path, "w");
    ASSERT(f);
    (void)fwrite(cases->prelude.p, 1, cases->prelude.n, f);
    for (size_t i = 0; i < n; i++)
        (void)fwrite(cases[i].played.p, 1, cases[i].played.n, f);
    (void)fclose(f);
}

static int run_file(struct arena *a, const char *path)
{
    const struct str text = read_file(a, path);
    struct test_case *cases = NULL;
    struct str prelude = str_of(text.p, 0), *growing = &prelude;
    size_t n = 0, capacity = 0, number = 1;
    for (struct str rest = text; rest.n; number++) {
        struct str line = next_line(&rest);
        if (str_starts(line, STR("== "))) {
            ARENA_RESERVE(a, cases, capacity, n + 1);
            cases[n] = (struct test_case){
                .path = path, .prelude = prelude, .text = { line.p, 0 }, .line = number
            };
            growing = &cases[n++].text;
        }
        growing->n += line.n + 1;
    }
    ASSERT(n > 0 && str_ends(text, STR("\n")));
    struct CMUnitTest *tests = arena_alloc_array(a, n, sizeof *tests);
    for (size_t i = 0; i < n; i++) {
        struct str title = str_from(cases[i].text, strlen("== "));
        tests[i] = (struct CMUnitTest){ .name = arena_cstr(a, next_line(&title)),
                                        .test_func = run_case,
                                        .initial_state = &cases[i] };
    }
    /* The group name becomes part of the name of a report file, so it must not contain a slash. */
    int failed = _cmocka_run_group_tests(strrchr(path, '/') + 1, tests, n, NULL, NULL);
    if (s.writes && !failed)
        write_file(cases, n);
    for (size_t i = 0; i < n; i++)
        buf_deinit(&cases[i].played);
    return failed;
}

int scenario_main(const struct scenario_fixture *fixture, const char *const *paths)
{
    struct arena a;
    int failed = 0;
    s.fixture = fixture;
    s.writes = getenv("TOCSIN_SCENARIO_WRITE") != NULL;
    s.log = tmpfile();
    ASSERT(s.log);
    (void)setvbuf(s.log, NULL, _IONBF, 0); /* The logger writes directly to the descriptor. */
    log_set_fd(fileno(s.log));
    arena_init(&a, ARENA_NO_LIMIT);
    for (; *paths; paths++)
        failed += run_file(&a, *paths);
    arena_deinit(&a);
    buf_deinit(&s.output);
    return failed != 0;
}
