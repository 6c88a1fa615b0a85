/* Implements the scenario runner. It splits a file into tests and runs each one to produce a
 * transcript. A test passes if the transcript equals its text in the file. */
#include "lib/scenario.h"

#include "base/base64.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "lib/cut.h"
#include "model/duration.h"
#include "model/sample.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define OUTPUT_COLUMNS 116
#define WORDS_MAX      64

#define TITLE_PREFIX  "== "
#define BODY_PREFIX   "  |"
#define OUTPUT_PREFIX "  >"

struct test_case {
    const char *path;
    struct str prelude; /* The steps before the first test of the file. */
    struct str text;    /* The title, the steps and their expected output. */
    size_t first_line;
    struct buf transcript; /* The title, the steps and their actual output. */
};

static struct {
    const struct scenario_fixture *fixture;
    bool rewrites_files; /* TOCSIN_SCENARIO_WRITE is set. */
    FILE *log;

    /* The current test. */
    struct arena arena;
    struct label *aliases;
    size_t aliases_count, aliases_capacity;

    /* The current step. */
    struct str words[WORDS_MAX], options[WORDS_MAX], body;
    size_t words_count, options_count;
    struct buf output;
} runner;

/* ---- Arguments of the current step ---- */

struct arena *scenario_arena(void)
{
    return &runner.arena;
}

struct str scenario_word(size_t i)
{
    return i < runner.words_count ? runner.words[i] : STR_EMPTY;
}

struct str scenario_more(void)
{
    return runner.body;
}

/* Returns the step's "name" or "name=value" for an option, or NULL. */
static const struct str *find_option(const char *name)
{
    for (size_t i = 0; i < runner.options_count; i++) {
        struct str option = runner.options[i];
        if (str_eq(cut_before(&option, "="), str_c(name)))
            return &runner.options[i];
    }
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
    int64_t number = fallback;
    if (scenario_has(option))
        assert_true(num_parse_i64(scenario_option(option), 10, &number));
    return number;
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
    double value = stale_nan();
    if (!str_eq(text, STR("stale")) && !num_parse_f64(text, &value, NULL))
        fail_msg("no number: %.*s", STR_ARG(text));
    return value;
}

/* Decodes bytes such as "length=01 message=0a". The names are only for the reader. */
struct str scenario_named_hex(struct str text)
{
    struct buf bytes = { 0 };
    while (text.n > 0) {
        assert_true(str_contains(text, STR("=")));
        cut_before(&text, "=");
        assert_true(hex_decode(str_trim(cut_before(&text, " ")), &bytes));
    }
    return arena_str_take(&runner.arena, &bytes);
}

/* Parses labels such as "up,job=a". An item without "=" is the metric name. */
struct labels scenario_labels(struct str text)
{
    struct label *pairs = arena_alloc_array(&runner.arena, text.n, sizeof *pairs);
    size_t count = 0;
    while (text.n > 0) {
        struct str item = cut_before(&text, ",");
        const struct str name =
            str_contains(item, STR("=")) ? cut_before(&item, "=") : STR("__name__");
        pairs[count++] = (struct label){ .name = name, .value = item };
    }
    return labels_normalize(pairs, count);
}

static const char *const error_names[] = {
    [ERR_NONE] = "none",           [ERR_INVALID] = "invalid", [ERR_NOT_FOUND] = "not-found",
    [ERR_CONFLICT] = "conflict",   [ERR_LIMIT] = "limit",     [ERR_IO] = "io",
    [ERR_CORRUPT] = "corrupt",     [ERR_TIMEOUT] = "timeout", [ERR_UNAVAILABLE] = "unavailable",
    [ERR_CANCELLED] = "cancelled",
};

enum err_code scenario_code(struct str text)
{
    size_t i = 0;
    while (i < ARRAY_LEN(error_names) && !str_eq(text, str_c(error_names[i])))
        i++;
    assert_true(i < ARRAY_LEN(error_names));
    return (enum err_code)i;
}

const char *scenario_code_text(enum err_code code)
{
    return error_names[code];
}

/* ---- Output ---- */

void scenario_print(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&runner.output, fmt, ap);
    va_end(ap);
    buf_byte(&runner.output, '\n');
}

void scenario_print_err(const struct err *err)
{
    scenario_print("%s: %s", error_names[err->code], err->text);
}

/* Formats labels as in up{job="a"}. */
const char *scenario_show(struct labels labels)
{
    struct buf text = { 0 };
    struct label *others = arena_alloc_array(&runner.arena, labels.n, sizeof *others);
    size_t others_count = 0;
    for (size_t i = 0; i < labels.n; i++)
        if (str_eq(labels.v[i].name, STR("__name__")))
            buf_str(&text, labels.v[i].value);
        else
            others[others_count++] = labels.v[i];

    if (others_count || text.n == 0)
        labels_write(&text, (struct labels){ others, others_count });
    return arena_str_take(&runner.arena, &text).p;
}

static const char *format_metric_labels(const struct metric_sample *metric)
{
    if (metric->labels_count == 0)
        return "";
    struct label pairs[METRIC_LABELS_MAX];
    for (size_t i = 0; i < metric->labels_count; i++)
        pairs[i] = (struct label){ metric->label_names[i], metric->label_values[i] };
    return scenario_show((struct labels){ pairs, metric->labels_count });
}

/* Prints a series unless it is zero, if its name contains the string that arg points to. Measured
 * times vary between runs, so they appear as a tilde or only as a count. */
static void print_metric(void *arg, const struct metric_sample *metric)
{
    const struct str *name_part = arg;
    const char *name = metric->desc->name;
    if (!str_contains(str_c(name), *name_part))
        return;

    const char *labels = format_metric_labels(metric);
    const bool varies_between_runs = strstr(name, "duration") || strstr(name, "length");
    if (!metric->histogram) {
        if (metric->value != 0 && varies_between_runs)
            scenario_print("%s%s ~", name, labels);
        else if (metric->value != 0)
            scenario_print("%s%s %.15g", name, labels, metric->value);
        return;
    }

    unsigned long long observations = 0;
    for (size_t i = 0; i < ARRAY_LEN(metric->histogram->buckets); i++)
        observations += metric->histogram->buckets[i];
    if (observations > 0 && varies_between_runs)
        scenario_print("%s%s %llu times", name, labels, observations);
    else if (observations > 0)
        scenario_print("%s%s %llu times, %g in all", name, labels, observations,
                       f64_from_bits(metric->histogram->sum_bits));
}

void scenario_print_metrics(struct metric_registry *registry, struct str part)
{
    metric_registry_walk(registry, print_metric, &part);
}

/* Defines or redefines a name, such as <id>, that stands for `value` in steps and their output. */
void scenario_alias(struct str name, struct str value)
{
    size_t i = 0;
    while (i < runner.aliases_count && !str_eq(runner.aliases[i].name, name))
        i++;
    ARENA_RESERVE(&runner.arena, runner.aliases, runner.aliases_capacity, i + 1);
    if (i == runner.aliases_count)
        runner.aliases_count++;
    runner.aliases[i] =
        (struct label){ arena_str(&runner.arena, name), arena_str(&runner.arena, value) };
}

static struct str replace_all(struct str text, struct str old, struct str replacement)
{
    struct buf result = { 0 };
    for (size_t at = str_find(text, old); at != STR_NPOS; at = str_find(text, old)) {
        buf_str(&result, str_sub(text, 0, at));
        buf_str(&result, replacement);
        text = str_from(text, at + old.n);
    }
    buf_str(&result, text);
    return arena_str_take(&runner.arena, &result);
}

/* An alias such as <id> stands for a value that varies between runs. Commands receive the value,
 * and their output shows the alias. */
static struct str expand_aliases(struct str text)
{
    for (size_t i = 0; i < runner.aliases_count; i++)
        text = replace_all(text, runner.aliases[i].name, runner.aliases[i].value);
    return text;
}

static struct str abbreviate_with_aliases(struct str text)
{
    for (size_t i = 0; i < runner.aliases_count; i++)
        text = replace_all(text, runner.aliases[i].value, runner.aliases[i].name);
    return text;
}

/* Moves the captured log lines to the output, without their source locations. */
static void print_log(void)
{
    char line[4096];
    rewind(runner.log);
    while (fgets(line, sizeof line, runner.log)) {
        const char *source = strstr(line, " source=");
        const char *message = strstr(line, " msg=");
        if (source && message)
            buf_printf(&runner.output, "%.*s%s", (int)(source - line), line, message);
    }

    assert_int_equal(ftruncate(fileno(runner.log), 0), 0);
    rewind(runner.log);
}

/* Returns the part of a line that goes into one row. A long line is wrapped after its last comma
 * that fits, unless that would leave the row less than half full. */
static struct str first_row_of(struct str line, size_t columns)
{
    const size_t comma = str_rfind_byte(str_sub(line, 0, columns), ',');
    if (line.n <= columns || comma == STR_NPOS || comma < columns / 2)
        return line;
    return str_sub(line, 0, comma + 1);
}

/* Appends a row with its unprintable bytes escaped. A dollar sign marks a trailing space. */
static void write_row(struct buf *out, struct str row)
{
    for (size_t i = 0; i < row.n; i++) {
        if (row.p[i] >= ' ' && row.p[i] <= '~')
            buf_byte(out, row.p[i]);
        else
            buf_printf(out, "\\x%02x", (unsigned char)row.p[i]);
    }
    buf_c(out, str_ends(row, STR(" ")) ? "$\n" : "\n");
}

/* Appends a line of a step's output to the transcript. A long line continues in indented rows. */
static void write_output_line(struct buf *transcript, struct str line)
{
    const char *prefix = line.n > 0 ? OUTPUT_PREFIX " " : OUTPUT_PREFIX;
    do {
        const struct str row = first_row_of(line, OUTPUT_COLUMNS - strlen(prefix));
        buf_c(transcript, prefix);
        write_row(transcript, row);
        line = str_from(line, row.n);
        prefix = OUTPUT_PREFIX "     ";
    } while (line.n > 0);
}

/* ---- Running a test ---- */

/* Consumes the text up to the next space outside single quotes, and returns it without the
 * quotes. */
static struct str next_word(struct str *line)
{
    struct buf word = { 0 };
    bool quoted = false;
    size_t end = 0;
    for (; end < line->n && (quoted || line->p[end] != ' '); end++) {
        if (line->p[end] == '\'')
            quoted = !quoted;
        else
            buf_byte(&word, line->p[end]);
    }

    *line = str_from(*line, end + 1);
    return arena_str_take(&runner.arena, &word);
}

static void parse_arguments(struct str line)
{
    runner.words_count = 0;
    runner.options_count = 0;
    while (line.n > 0) {
        assert_true(runner.words_count < WORDS_MAX && runner.options_count < WORDS_MAX);
        struct str word = next_word(&line);
        if (cut_prefix(&word, "--"))
            runner.options[runner.options_count++] = word;
        else
            runner.words[runner.words_count++] = word;
    }
}

static struct str next_line(struct str *text)
{
    return cut_before(text, "\n");
}

/* Consumes the body lines at the start of *rest, copies them to the transcript, and returns their
 * text. */
static struct str read_body(struct str *rest, struct buf *transcript)
{
    struct buf body = { 0 };
    while (str_starts(*rest, STR(BODY_PREFIX))) {
        const struct str line = next_line(rest);
        buf_printf(transcript, "%.*s\n", STR_ARG(line));
        buf_printf(&body, "%.*s\n", STR_ARG(str_from(line, strlen(BODY_PREFIX " "))));
    }
    return arena_str_take(&runner.arena, &body);
}

/* Runs the command of a step, and appends its output to the transcript. */
static void run_step(struct str line, struct str body, struct buf *transcript)
{
    runner.body = expand_aliases(body);
    parse_arguments(expand_aliases(line));
    const struct scenario_command *command = runner.fixture->commands;
    while (command->name && !str_eq(str_c(command->name), scenario_word(0)))
        command++;
    if (!command->name)
        fail_msg("unknown command: %.*s", STR_ARG(line));

    buf_reset(&runner.output);
    command->run();
    print_log();

    struct str output = abbreviate_with_aliases(buf_view(&runner.output));
    while (output.n > 0)
        write_output_line(transcript, next_line(&output));
}

/* Copies text to the transcript, with the actual output of each step in place of the expected
 * one. */
static void run_steps(struct str text, struct buf *transcript)
{
    while (text.n > 0) {
        const struct str line = next_line(&text);
        if (str_starts(line, STR(OUTPUT_PREFIX)))
            continue;

        buf_printf(transcript, "%.*s\n", STR_ARG(line));
        const bool is_step = line.n > 0 && line.p[0] != '#' && line.p[0] != '=';
        if (is_step)
            run_step(line, read_body(&text, transcript), transcript);
    }
}

/* Fails at the first line in which the transcript differs from the file. */
static void compare_transcript(const struct test_case *test)
{
    struct str expected = test->text;
    struct str actual = buf_view(&test->transcript);
    for (size_t number = test->first_line; expected.n > 0 || actual.n > 0; number++) {
        const struct str expected_line = next_line(&expected);
        const struct str actual_line = next_line(&actual);
        if (!str_eq(expected_line, actual_line))
            fail_msg("%s:%zu:\nwanted: %.*s\n   got: %.*s", test->path, number,
                     STR_ARG(expected_line), STR_ARG(actual_line));
    }
}

/* Runs one test on a new fixture, after the prelude: the steps before the file's first test. */
static void run_case(void **state)
{
    struct test_case *test = *state;
    arena_init(&runner.arena, ARENA_NO_LIMIT);
    runner.aliases = NULL;
    runner.aliases_count = runner.aliases_capacity = 0;

    runner.fixture->begin();
    run_steps(test->prelude, &test->transcript);
    buf_reset(&test->transcript); /* The output of the prelude is not compared. */
    run_steps(test->text, &test->transcript);
    runner.fixture->end();
    arena_deinit(&runner.arena);

    if (!runner.rewrites_files)
        compare_transcript(test);
}

/* ---- Files ---- */

static struct str read_file(struct arena *arena, const char *path)
{
    struct buf text = { 0 };
    char block[4096];
    FILE *file = fopen(path, "r");
    ASSERT(file);
    for (size_t count; (count = fread(block, 1, sizeof block, file)) > 0;)
        buf_append(&text, block, count);
    (void)fclose(file);
    return arena_str_take(arena, &text);
}

/* Replaces the file of these tests with their transcripts. */
static void write_file(const struct test_case *cases, size_t count)
{
    FILE *file = fopen(cases->path, "w");
    ASSERT(file);
    (void)fwrite(cases->prelude.p, 1, cases->prelude.n, file);
    for (size_t i = 0; i < count; i++)
        (void)fwrite(cases[i].transcript.p, 1, cases[i].transcript.n, file);
    (void)fclose(file);
}

/* Splits a file at its titles. Returns the tests, and sets *count to their number. */
static struct test_case *read_cases(struct arena *arena, const char *path, size_t *count)
{
    struct str rest = read_file(arena, path);
    ASSERT(str_ends(rest, STR("\n")));
    struct test_case *cases = NULL;
    size_t capacity = 0;
    *count = 0;

    struct str prelude = str_of(rest.p, 0);
    struct str *section = &prelude; /* Each line extends the prelude or the latest test. */
    for (size_t number = 1; rest.n > 0; number++) {
        const struct str line = next_line(&rest);
        if (str_starts(line, STR(TITLE_PREFIX))) {
            ARENA_RESERVE(arena, cases, capacity, *count + 1);
            struct test_case *test = &cases[(*count)++];
            *test = (struct test_case){
                .path = path, .prelude = prelude, .text = str_of(line.p, 0), .first_line = number
            };
            section = &test->text;
        }
        section->n += line.n + 1;
    }
    return cases;
}

/* Runs the tests of a file as one cmocka group, and returns the number of failures. */
static int run_file(struct arena *arena, const char *path)
{
    size_t count;
    struct test_case *cases = read_cases(arena, path, &count);
    ASSERT(count > 0);

    struct CMUnitTest *tests = arena_alloc_array(arena, count, sizeof *tests);
    for (size_t i = 0; i < count; i++) {
        struct str title = str_from(cases[i].text, strlen(TITLE_PREFIX));
        tests[i] = (struct CMUnitTest){ .name = arena_cstr(arena, next_line(&title)),
                                        .test_func = run_case,
                                        .initial_state = &cases[i] };
    }

    /* The group name becomes part of the name of a report file, so it must not contain a slash. */
    int failed = _cmocka_run_group_tests(strrchr(path, '/') + 1, tests, count, NULL, NULL);
    if (runner.rewrites_files && !failed)
        write_file(cases, count);
    for (size_t i = 0; i < count; i++)
        buf_deinit(&cases[i].transcript);
    return failed;
}

int scenario_main(const struct scenario_fixture *fixture, const char *const *paths)
{
    struct arena arena;
    int failed = 0;
    runner.fixture = fixture;
    runner.rewrites_files = getenv("TOCSIN_SCENARIO_WRITE") != NULL;
    runner.log = tmpfile();
    ASSERT(runner.log);
    (void)setvbuf(runner.log, NULL, _IONBF, 0); /* The logger writes directly to the descriptor. */
    log_set_fd(fileno(runner.log));
    arena_init(&arena, ARENA_NO_LIMIT);
    for (; *paths; paths++)
        failed += run_file(&arena, *paths);

    arena_deinit(&arena);
    buf_deinit(&runner.output);
    return failed != 0;
}
