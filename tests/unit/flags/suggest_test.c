/* Tests aliases, and the hints that the parser gives for an invalid command line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "flags/flag.h"

struct values {
    struct str url;
    struct str_list words;
    bool quiet;
    int64_t retention_ms, retention_bytes, frame_bytes;
};

#define FLAG(kind_, field, name_, ...)                                                             \
    { .name = (name_), .kind = FLAG_##kind_, .offset = offsetof(struct values, field), __VA_ARGS__ }

static const struct flag flags[] = {
    FLAG(STR, url, "url", .aliases = "alertmanager.url,server"),
    FLAG(PROM_DURATION, retention_ms, "storage.retention.time"),
    FLAG(BYTES, retention_bytes, "storage.retention.size"),
    FLAG(I64, frame_bytes, "frame-bytes", .takes_units = true),
};
static const struct flag query_flags[] = { FLAG(BOOL, quiet, "quiet") };
static const struct command_arg words[] = {
    { .name = "words", .repeated = true, .offset = offsetof(struct values, words) },
};
static const struct command *const alert_commands[] = {
    &(const struct command){ .name = "query",
                             .aliases = "list,ls",
                             .is_default = true,
                             .flags = query_flags,
                             .flags_count = 1,
                             .args = words,
                             .args_count = 1 },
    &(const struct command){ .name = "history" },
};
static const struct command *const check_commands[] = {
    &(const struct command){ .name = "rules" },
    &(const struct command){ .name = "config" },
};
static const struct command *const groups[] = {
    &(const struct command){ .name = "alert", .commands = alert_commands, .commands_count = 2 },
    &(const struct command){ .name = "check", .commands = check_commands, .commands_count = 2 },
};
static const struct command program = {
    .flags = flags, .flags_count = ARRAY_LEN(flags), .commands = groups, .commands_count = 2
};

static struct arena arena;
static struct values values;
static struct command_line line;

/* Parses a command line whose words are separated by spaces. */
static bool parse(const char *text)
{
    char *argv[8] = { NULL };
    int argc = 0;
    struct str rest = arena_printf(&arena, "program %s", text), word;
    while (str_split(&rest, ' ', &word))
        argv[argc++] = discard_const(arena_cstr(&arena, word));

    values = (struct values){ .quiet = false };
    line = (struct command_line){ .arena = &arena, .values = &values, .rejects_typos = true };
    return command_line_parse(&line, &program, argc, argv, &(struct err){ 0 });
}

static void expect_hint(const char *text, const char *hint)
{
    assert_false(parse(text));
    assert_string_equal(arena_cstr(&arena, line.hint), hint);
}

/* "ls" is an alias of "query". --server and --alertmanager.url are aliases of --url, so the last
 * command line repeats a flag. */
static void command_line_alias_selects_the_same_flag_or_command(void **state)
{
    (void)state;
    assert_true(parse("alert ls --server=x"));
    assert_string_equal(command_line_leaf(&line)->name, "query");
    assert_int_equal(values.words.n, 0);
    assert_true(str_eq(values.url, STR("x")) && command_line_given(&line, STR("url")));
    assert_false(parse("alert --url=x --alertmanager.url=y"));
}

/* The program has the commands "alert query", "alert history", "check rules" and "check config". */
static void unknown_command_gets_a_suggestion_or_a_list(void **state)
{
    (void)state;
    expect_hint("alerts", "Did you mean \"alert\"?");
    expect_hint("check rulse", "Did you mean \"check rules\"?");
    expect_hint("help check rulse", "Did you mean \"check rules\"?");
    expect_hint("history", "Did you mean \"alert history\"?");
    expect_hint("nothing", "The commands are: alert, check.");
    expect_hint("check", "The commands are: rules, config.");
}

/* "alert" passes unknown words to its default subcommand "query". A word that resembles the
 * subcommand "history" is rejected, unless "query" is explicit or the word is capitalized. */
static void mistyped_command_is_not_taken_as_an_argument(void **state)
{
    (void)state;
    expect_hint("alert histroy", "Did you mean \"alert history\"? To use the word as an argument, "
                                 "write \"alert query histroy\".");
    assert_true(parse("alert query histroy"));
    assert_true(parse("alert History"));
    assert_true(parse("alert watchdog"));
    assert_true(str_eq(line.implying_word, STR("watchdog")));
}

static void unknown_flag_gets_a_suggestion(void **state)
{
    (void)state;
    expect_hint("--ulr=x", "Did you mean --url?");
    expect_hint("--alertmanager-url=x", "Did you mean --alertmanager.url?");
    expect_hint("-url=x", "Did you mean --url?");
    expect_hint("--retention=1d",
                "Did you mean --storage.retention.time or --storage.retention.size?");
    expect_hint("alert --no-quite", "Did you mean --no-quiet?");
    expect_hint("--hlep", "Did you mean --help?");
    expect_hint("alert history --quiet", "This flag belongs to \"alert query\".");
    expect_hint("alert --quiet=true", "This flag has no value. Write --quiet or --no-quiet.");

    /* There is no hint if the selected command has no similar flag. */
    expect_hint("--tent", "");
    expect_hint("check --quite", "");
}

static void rejected_command_line_value_names_its_flag(void **state)
{
    (void)state;
    expect_hint("--storage.retention.time=5",
                "The value of --storage.retention.time must be a duration such as 30s, 5m or 15d.");
    expect_hint("--frame-bytes=much",
                "The value of --frame-bytes must be a size such as 512MB or 4Gi.");
}

static void byte_count_flag_accepts_a_number_or_a_size(void **state)
{
    (void)state;
    assert_true(parse("--frame-bytes=100") && values.frame_bytes == 100);
    assert_true(parse("--frame-bytes=2Mi") && values.frame_bytes == 2 << 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(command_line_alias_selects_the_same_flag_or_command),
        cmocka_unit_test(unknown_command_gets_a_suggestion_or_a_list),
        cmocka_unit_test(mistyped_command_is_not_taken_as_an_argument),
        cmocka_unit_test(unknown_flag_gets_a_suggestion),
        cmocka_unit_test(rejected_command_line_value_names_its_flag),
        cmocka_unit_test(byte_count_flag_accepts_a_number_or_a_size),
    };
    arena_init(&arena, ARENA_NO_LIMIT);
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    arena_deinit(&arena);
    return failed;
}
