/* Tests help pages, man pages and shell completion. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "flags/flag.h"

#include <stdio.h>
#include <string.h>

struct values {
    struct str output, file, text;
    struct str_list words, globs;
    bool quiet, secret, sync;
    int64_t old;
};
#define AT(field) .offset = offsetof(struct values, field)
static const struct flag flags[] = {
    { .name = "output",
      .letter = 'o',
      .kind = FLAG_ENUM,
      AT(output),
      .fallback = "simple",
      .choices = "simple,json",
      .help = "How it is printed" },
    FLAGS_HEADING("Storage"),
    { .name = "old",
      .kind = FLAG_I64,
      AT(old),
      .fallback = "4",
      .inactive = true,
      .help = "Not needed" },
    { .name = "a.rather.long.name.of.a.flag",
      .kind = FLAG_STR,
      AT(file),
      .fallback = "x y",
      .help = "Something" },
    { .name = "sync",
      .kind = FLAG_BOOL,
      AT(sync),
      .fallback = "true",
      .help = "Wait for the disk after each write, however long that takes" },
    FLAGS_HEADING("Only hidden flags"),
    { .name = "hidden", .kind = FLAG_BOOL, AT(secret), .hidden = true, .help = "Nobody sees this" },
};
static const struct flag show_flags[] = {
    { .name = "quiet", .letter = 'q', .kind = FLAG_BOOL, AT(quiet), .help = "Say less" },
};
static const struct flag render_flags[] = {
    { .name = "glob", .kind = FLAG_STRS, AT(globs), .required = true, .help = "Files" },
    { .name = "text", .kind = FLAG_STR, AT(text), .required = true, .help = "Text" },
};
static const struct command_arg words[] = {
    { .name = "words", .repeated = true, AT(words), .help = "What is meant" }
};
static const struct command_arg file_arg[] = {
    { .name = "file", .required = true, AT(file), .help = "Which file" }
};
static const struct command *const thing_commands[] = {
    &(const struct command){
        .name = "show",
        .is_default = true,
        .flags = show_flags,
        .flags_count = 1,
        .args = words,
        .args_count = 1,
        .help = "Show things.\n\nA long sentence that has to be broken somewhere, because no "
                "terminal is as wide as it is long. End.\n\n"
                "    thing show --quiet\n      indented more\n\n.dots and \\backslashes" },
    &(const struct command){ .name = "load",
                             .args = file_arg,
                             .args_count = 1,
                             .help = "Load one.",
                             .examples = "% thing load a\nls | xargs % thing load" },
};
static const struct command *const commands[] = {
    &(const struct command){
        .name = "thing", .help = "Things.", .commands = thing_commands, .commands_count = 2 },
    &(const struct command){
        .name = "render", .help = "Render.", .flags = render_flags, .flags_count = 2 },
};
static const struct command program = { .flags = flags,
                                        .flags_count = ARRAY_LEN(flags),
                                        .commands = commands,
                                        .commands_count = ARRAY_LEN(commands) };

static struct arena arena;
static struct values values;
static struct command_line line;
static struct err err;
static struct buf out;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    buf_deinit(&out);
    return 0;
}

/* Groups without a default. */
static const struct command *const strict_commands[] = {
    &(const struct command){ .name = "load", .args = file_arg, .args_count = 1 },
};
static const struct command *const strict_groups[] = {
    &(const struct command){ .name = "thing", .commands = strict_commands, .commands_count = 1 },
};
static const struct command strict = { .commands = strict_groups, .commands_count = 1 };

/* Parses space-separated arguments for the program `by` into `values`, `line` and `err`. */
static bool parse_by(const struct command *by, const char *words_text)
{
    static char copy[256];
    char *argv[16] = { discard_const("prog") };
    int argc = 1;
    struct str rest = str_c(words_text), word;
    char *to = copy;
    while (rest.n && str_split(&rest, ' ', &word)) {
        memcpy(to, word.p, word.n);
        to[word.n] = 0;
        argv[argc++] = to;
        to += word.n + 1;
    }
    values = (struct values){ .quiet = false };
    err = (struct err){ 0 };
    line = (struct command_line){ .arena = &arena, .values = &values };
    return command_line_parse(&line, by, argc, argv, &err);
}

static bool parse(const char *words_text)
{
    return parse_by(&program, words_text);
}

static const char *render_help_page(void)
{
    buf_reset(&out);
    command_line_help(&line, "prog", "A program.\n\nIt does things.", &out);
    buf_byte(&out, 0);
    return out.p;
}

/* The page is built from `flags` and `commands`. The inactive --old moves from "Storage" to its
 * own section, and a heading that has only hidden flags is omitted. */
static void help_page_groups_flags_by_heading(void **state)
{
    (void)state;
    assert_true(parse("--help"));
    assert_string_equal(
        render_help_page(),
        "usage: prog [<flags>] <command>\n\n"
        "A program.\n\n"
        "It does things.\n\n"
        "Commands:\n"
        "  thing                     Things.\n"
        "  render                    Render.\n\n"
        "Global flags:\n"
        "  -o, --output=simple|json  How it is printed (default: simple)\n\n"
        "Storage:\n"
        "  --a.rather.long.name.of.a.flag=STRING\n"
        "                            Something (default: x y)\n"
        "  --[no-]sync               Wait for the disk after each write, however long\n"
        "                            that takes (default: true)\n\n"
        "Accepted for compatibility, without effect:\n"
        "  --old=N                   Not needed\n\n"
        "Help and version:\n"
        "  -h, --help                Print the help for the program or a command.\n"
        "  --help-long               Print the help with all flags and commands.\n"
        "  --help-man                Print the complete help as a man page.\n"
        "  --version                 Print the version and build details.\n");
}

static void command_help_can_be_requested_in_three_ways(void **state)
{
    (void)state;
    static const char *const ways[] = { "help thing", "thing --help", "--help thing" };
    char first[4096];
    for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
        assert_true(parse(ways[i]));
        assert_true(line.help);
        const char *text = render_help_page();
        if (i == 0)
            snprintf(first, sizeof first, "%s", text);
        assert_string_equal(text, first);
    }
    assert_non_null(strstr(first, "usage: prog thing [<flags>] [<command>]\n\nThings.\n"));
    assert_non_null(strstr(first, "Commands:\n  show (default)            Show things.\n  load     "
                                  "                 Load one.\n"));
}

/* The examples of "thing load" are declared with % in place of the program name. */
static void help_examples_show_program_name(void **state)
{
    (void)state;
    assert_true(parse("help thing load"));
    assert_non_null(strstr(render_help_page(),
                           "\nExamples:\n  prog thing load a\n  ls | xargs prog thing load\n"));
}

/* Headings are entries of the flag table. An empty flag name must not match one. */
static void help_heading_is_not_parsed_as_flag(void **state)
{
    (void)state;
    assert_false(parse("--=x"));
    assert_string_equal(err.text, "unknown long flag '--'");
}

/* The help of "thing show" has one long line of prose and an indented code block. */
static void help_prose_is_wrapped_and_code_is_kept(void **state)
{
    (void)state;
    assert_true(parse("help thing show"));
    const char *text = render_help_page();
    assert_non_null(strstr(
        text,
        "\n\nA long sentence that has to be broken somewhere, because no terminal is as wide\n"
        "as it is long. End.\n\n"));
    assert_non_null(strstr(text, "\n    thing show --quiet\n      indented more\n\n.dots"));
    assert_non_null(strstr(text, "Arguments:\n  [<words>...]              What is meant\n"));
}

static void no_line_of_help_text_is_wider_than_a_terminal(void **state)
{
    (void)state;
    assert_true(parse("--help-long"));
    struct str rest = str_c(render_help_page()), one;
    while (str_split(&rest, '\n', &one))
        assert_true(one.n <= 80);
    assert_non_null(
        strstr(out.p, "\nusage: prog thing show [<flags>] [<words>...]\n\nShow things.\n"));
    assert_null(strstr(out.p, "hidden"));
}

/* The help of "thing show" has a code block, and a line that starts with a dot and contains a
 * backslash. */
static void man_page_escapes_roff_syntax(void **state)
{
    (void)state;
    assert_true(parse("--help-man"));
    const char *text = render_help_page();
    assert_true(strncmp(text, ".TH prog 1 ", 11) == 0);
    assert_non_null(strstr(text, ".SH NAME\nprog \\- A program\n"));
    assert_non_null(strstr(text, "\n\\&.dots and \\ebackslashes\n"));
    assert_non_null(strstr(text, ".nf\n    thing show \\-\\-quiet\n.fi\n"));
    assert_non_null(strstr(text, "\\fB\\-q, \\-\\-quiet\\fR\n"));
    assert_non_null(
        strstr(text, ".SS \"prog render \\-\\-glob=STRING \\-\\-text=STRING [<flags>]\"\n"));
}

/* "thing" has the default subcommand "show" in `program`, which parse() uses, and none in
 * `strict`. The later cases cover other missing or unknown words. */
static void command_group_without_default_requires_subcommand(void **state)
{
    (void)state;
    assert_true(parse("thing"));
    assert_string_equal(command_line_leaf(&line)->name, "show");
    assert_false(parse_by(&strict, "thing"));
    assert_string_equal(err.text, "must select a subcommand of 'thing'");
    assert_false(parse_by(&strict, "thing load"));
    assert_string_equal(err.text, "required argument 'file' not provided");
    assert_true(parse(""));
    assert_true(line.nothing_named);
    assert_false(parse("help thing nothing"));
    assert_string_equal(err.text, "expected command but got \"nothing\"");
    assert_false(parse("render --glob=x"));
    assert_string_equal(err.text, "required flag(s) '--text' not provided");
}

/* -q and --quiet belong to "show", the default subcommand of "thing". --output is global. */
static void flag_of_default_subcommand_selects_that_subcommand(void **state)
{
    (void)state;
    assert_true(parse("thing -q one"));
    assert_true(values.quiet);
    assert_int_equal(values.words.n, 1);
    assert_true(parse("thing --quiet --output json"));
    assert_true(values.quiet);
    assert_false(parse("thing --other"));
    assert_string_equal(err.text, "unknown long flag '--other'");
}

/* Returns the candidates, one per line, for a command line of the first n of a, b and c. */
static const char *completions_for(int n, const char *a, const char *b, const char *c)
{
    char *argv[3] = { discard_const(a), discard_const(b), discard_const(c) };
    buf_reset(&out);
    command_line_complete(&program, n, argv, &out);
    buf_byte(&out, 0);
    return out.p;
}

/* The arguments are the number of words and the words typed so far. The last word is being
 * completed. Candidates are not filtered by its prefix. */
static void shell_completion_offers_valid_candidates(void **state)
{
    (void)state;
    assert_string_equal(completions_for(0, NULL, NULL, NULL), "help\nthing\nrender\n");
    assert_string_equal(completions_for(2, "thing", "", NULL), "show\nload\n");
    assert_string_equal(completions_for(2, "-o", "", NULL), "simple\njson\n");
    assert_string_equal(completions_for(3, "thing", "--output", "j"), "simple\njson\n");
    assert_string_equal(
        completions_for(3, "thing", "show", "-"),
        "--quiet\n--output\n--old\n--a.rather.long.name.of.a.flag\n--sync\n--help\n--version\n");

    /* The flags of the default subcommand "show" are offered for its group too. */
    assert_string_equal(
        completions_for(2, "thing", "--", NULL),
        "--quiet\n--output\n--old\n--a.rather.long.name.of.a.flag\n--sync\n--help\n--version\n");
    assert_string_equal(completions_for(2, "render", "", NULL), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(help_page_groups_flags_by_heading, setup, teardown),
        cmocka_unit_test_setup_teardown(command_help_can_be_requested_in_three_ways, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(help_examples_show_program_name, setup, teardown),
        cmocka_unit_test_setup_teardown(help_heading_is_not_parsed_as_flag, setup, teardown),
        cmocka_unit_test_setup_teardown(help_prose_is_wrapped_and_code_is_kept, setup, teardown),
        cmocka_unit_test_setup_teardown(no_line_of_help_text_is_wider_than_a_terminal, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(man_page_escapes_roff_syntax, setup, teardown),
        cmocka_unit_test_setup_teardown(command_group_without_default_requires_subcommand, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(flag_of_default_subcommand_selects_that_subcommand, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(shell_completion_offers_valid_candidates, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
