/* Parses a command line in one pass. A flag is looked up in all commands on the current path,
 * innermost first. A word is a subcommand if the current command has any, and otherwise the next
 * argument. If it matches no subcommand, the default subcommand is entered and receives the word.
 *
 * An @FILE must be smaller than ARGS_FILE_MAX, and at most ARGS_FILES_MAX files are read, including
 * nested ones. */
#include "io/flags/flag.h"

#include "base/num.h"
#include "model/duration.h"
#include "model/sizes.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <sys/stat.h>

#define ARGS_FILE_MAX  (1024 * 1024)
#define ARGS_FILES_MAX 32

struct tokens {
    char **v;
    size_t n, at;
    bool flags_over; /* -- was seen */
};

struct parse {
    struct command_line *cl;
    struct tokens tokens;
    size_t args_seen; /* of the leaf */

    /* After the `help` command, further words name commands and everything else is skipped. */
    bool help_requested;
    struct err *err;
};

static void list_add(struct arena *a, struct str_list *list, struct str s)
{
    struct str *grown = arena_alloc_array(a, list->n + 1, sizeof *grown);
    if (list->n)
        memcpy(grown, list->v, list->n * sizeof *grown);
    grown[list->n++] = s;
    list->v = grown;
}

static const struct command *current(const struct command_line *cl)
{
    return cl->path[cl->depth - 1];
}

/* Parses a number like Go's ParseFloat, including underscores as in 50_000_000. */
static bool parse_decimal(struct str value, double *v)
{
    char digits[64];
    size_t n = 0;
    if (value.n > sizeof digits || !str_contains(value, STR("_")))
        return num_parse_f64(value, v, NULL);

    for (size_t i = 0; i < value.n; i++) {
        bool between = i > 0 && i + 1 < value.n && ascii_is_digit(value.p[i - 1]) &&
                       ascii_is_digit(value.p[i + 1]);
        if (value.p[i] != '_')
            digits[n++] = value.p[i];
        else if (!between)
            return false;
    }

    return num_parse_f64(str_of(digits, n), v, NULL);
}

static bool match_choice(const struct flag *f, struct str value, struct str *chosen,
                         struct err *err)
{
    struct str rest = str_c(f->choices);
    while (str_split(&rest, ',', chosen))
        if (f->any_case ? str_eq_nocase(*chosen, value) : str_eq(*chosen, value))
            return true;
    if (f->choice)
        return err_set(err, ERR_INVALID, "unrecognized %s %.*s", f->choice, STR_ARG(value));
    return err_set(err, ERR_INVALID, "enum value must be one of %s, got '%.*s'", f->choices,
                   STR_ARG(value));
}

static bool check_file(struct command_line *cl, struct str path, struct err *err)
{
    struct stat st;
    if (stat(arena_cstr(cl->arena, path), &st) != 0)
        return err_set(err, ERR_NOT_FOUND, "path '%.*s' does not exist", STR_ARG(path));
    return !S_ISDIR(st.st_mode) ||
           err_set(err, ERR_INVALID, "'%.*s' is a directory", STR_ARG(path));
}

static bool bad_syntax(const char *of, struct str value, struct err *err)
{
    return err_set(err, ERR_INVALID, "strconv.Parse%s: parsing \"%.*s\": invalid syntax", of,
                   STR_ARG(value));
}

static bool parse_value(struct command_line *cl, const struct flag *f, struct str value,
                        struct err *err)
{
    void *field = (char *)cl->values + f->offset;
    double decimal;
    switch (f->kind) {
    case FLAG_BOOL:
        return num_parse_bool(value, field) || bad_syntax("Bool", value, err);
    case FLAG_STR:
    case FLAG_EXISTING_FILE:
        *(struct str *)field = value;
        return f->kind == FLAG_STR || check_file(cl, value, err);
    case FLAG_STRS:
        list_add(cl->arena, field, value);
        return true;
    case FLAG_ENUM:
        return match_choice(f, value, field, err);
    case FLAG_I64: /* Parse as a decimal, because upstream writes one default limit as 5e7. */
        if (!parse_decimal(value, &decimal) || isnan(decimal))
            return f->takes_units ? size_parse(value, field, err) : bad_syntax("Float", value, err);
        *(int64_t *)field = decimal >= 9.2e18    ? INT64_MAX
                            : decimal <= -9.2e18 ? INT64_MIN
                                                 : (int64_t)decimal;
        return true;
    case FLAG_F64:
        return parse_decimal(value, field) || bad_syntax("Float", value, err);
    case FLAG_GO_DURATION:
        return flag_duration_parse(value, field, err);
    case FLAG_PROM_DURATION:
        return duration_parse(value, field, err);
    case FLAG_BYTES:
        return size_parse(value, field, err);
    case FLAG_HEADING:
        break;
    }

    return false;
}

static bool set_value(struct command_line *cl, const struct flag *f, struct str value,
                      struct err *err)
{
    if (parse_value(cl, f, value, err))
        return true;
    cl->hint = command_line_value_hint(cl, f);
    return false;
}

static bool is_named(const char *name, const char *aliases, struct str word)
{
    for (struct str rest = str_c(aliases), alias; rest.n && str_split(&rest, ',', &alias);)
        if (str_eq(alias, word))
            return true;
    return str_eq(str_c(name), word);
}

const struct flag *command_flag(const struct command *const *path, size_t depth, struct str name,
                                char letter)
{
    while (depth-- > 0) {
        for (size_t i = 0; i < path[depth]->flags_count; i++) {
            const struct flag *f = &path[depth]->flags[i];
            if (f->kind != FLAG_HEADING &&
                (letter ? f->letter == letter : is_named(f->name, f->aliases, name)))
                return f;
        }
    }
    return NULL;
}

const struct command *command_child(const struct command *c, struct str name)
{
    for (size_t i = 0; i < c->commands_count; i++)
        if (is_named(c->commands[i].name, c->commands[i].aliases, name))
            return &c->commands[i];
    return NULL;
}

const struct command *command_default(const struct command *c)
{
    for (size_t i = 0; i < c->commands_count; i++)
        if (c->commands[i].is_default)
            return &c->commands[i];
    return NULL;
}

static bool mark_given(struct parse *p, const struct flag *f)
{
    if (f->kind != FLAG_STRS && command_line_given(p->cl, str_c(f->name)))
        return err_set(p->err, ERR_INVALID, "flag '%s' cannot be repeated", f->name);
    list_add(p->cl->arena, &p->cl->given, str_c(f->name));
    return true;
}

static bool next_value(struct parse *p, struct str flag, struct str *value)
{
    struct tokens *t = &p->tokens;
    if (t->at >= t->n || (t->v[t->at][0] == '-' && t->v[t->at][1] && !t->flags_over))
        return err_set(p->err, ERR_INVALID, "expected argument for flag '%.*s'", STR_ARG(flag));
    *value = str_c(t->v[t->at++]);
    return true;
}

static bool built_in(struct parse *p, struct str name)
{
    struct command_line *cl = p->cl;
    bool *what = str_eq(name, STR("help"))        ? &cl->help
                 : str_eq(name, STR("help-long")) ? &cl->help_long
                 : str_eq(name, STR("help-man"))  ? &cl->help_man
                 : str_eq(name, STR("version"))   ? &cl->version
                                                  : NULL;
    if (what)
        *what = true;
    return what != NULL;
}

static void enter_command(struct parse *p, const struct command *c)
{
    ASSERT(p->cl->depth < COMMAND_DEPTH_MAX);
    p->cl->path[p->cl->depth++] = c;
    p->args_seen = 0;
}

/* Finds a flag. If it belongs to the default subcommand, enters that command. */
static const struct flag *find_flag_entering(struct parse *p, struct str name, char letter)
{
    const struct flag *f = command_flag(p->cl->path, p->cl->depth, name, letter);
    const struct command *implied = command_default(current(p->cl));
    if (f || !implied || p->help_requested)
        return f;
    f = command_flag(&implied, 1, name, letter);
    if (f)
        enter_command(p, implied);
    return f;
}

static bool parse_word(struct parse *p, struct str word);

static bool parse_long(struct parse *p, struct str token)
{
    struct str body = str_from(token, 2), name = body, value = STR_EMPTY;
    size_t eq = str_find_byte(body, '=');
    if (eq != STR_NPOS) {
        name = str_sub(body, 0, eq);
        value = str_from(body, eq + 1);
    }

    const struct flag *f = find_flag_entering(p, name, 0);
    const bool negated = !f && str_starts(name, STR("no-"));
    if (negated)
        f = find_flag_entering(p, str_from(name, 3), 0);
    if (!f || (negated && f->kind != FLAG_BOOL)) {
        if (built_in(p, name))
            return true;
        p->cl->hint = command_line_flag_hint(p->cl, name, 0);
        return err_set(p->err, ERR_INVALID, "unknown long flag '--%.*s'", STR_ARG(name));
    }
    if (!mark_given(p, f))
        return false;

    if (f->kind == FLAG_BOOL) {
        /* A boolean flag has no value, so text after "=" is parsed as a separate word. */
        if (!set_value(p->cl, f, negated ? STR("false") : STR("true"), p->err))
            return false;
        if (eq == STR_NPOS || (!p->cl->rejects_typos && parse_word(p, value)))
            return true;
        if (p->cl->rejects_typos)
            err_set(p->err, ERR_INVALID, "unexpected %.*s", STR_ARG(value));
        p->cl->hint = arena_printf(p->cl->arena, "This flag has no value. Write --%s or --no-%s.",
                                   f->name, f->name);
        p->cl->rejected_word = STR_EMPTY;
        return false;
    }

    return (eq != STR_NPOS || next_value(p, token, &value)) && set_value(p->cl, f, value, p->err);
}

static bool parse_letters(struct parse *p, struct str token)
{
    for (size_t i = 1; i < token.n; i++) {
        char letter = token.p[i];
        const struct flag *f = find_flag_entering(p, STR_EMPTY, letter);
        if (!f) {
            if (letter == 'h') {
                p->cl->help = true;
                continue;
            }

            /* The token may be a long flag with only one dash. */
            struct str name = str_from(token, 1);
            name = str_sub(name, 0, str_find_byte(name, '='));
            p->cl->hint = name.n > 2 ? command_line_flag_hint(p->cl, name, 0) : STR_EMPTY;
            if (p->cl->hint.n == 0)
                p->cl->hint = command_line_flag_hint(p->cl, STR_EMPTY, letter);
            return err_set(p->err, ERR_INVALID, "unknown short flag '-%c'", letter);
        }
        if (!mark_given(p, f))
            return false;
        if (f->kind == FLAG_BOOL) {
            if (!set_value(p->cl, f, STR("true"), p->err))
                return false;
            continue;
        }
        struct str value = str_from(token, i + 1);
        return (value.n || next_value(p, str_of((char[]){ '-', letter }, 2), &value)) &&
               set_value(p->cl, f, value, p->err);
    }

    return true;
}

static void enter_named(struct parse *p, const struct command *c)
{
    enter_command(p, c);
    p->cl->named_depth = p->cl->depth;
}

static bool reject_command(struct parse *p, struct str word)
{
    p->cl->hint = command_line_command_hint(p->cl, word);
    p->cl->rejected_word = word;
    return err_set(p->err, ERR_INVALID, "expected command but got \"%.*s\"", STR_ARG(word));
}

/* Returns whether a word is more likely a mistyped subcommand of c than an argument of its default
 * subcommand. Command names consist of lower-case letters and dashes. */
static bool is_mistyped_command(const struct command *c, struct str word)
{
    for (size_t i = 0; i < word.n; i++)
        if ((word.p[i] < 'a' || word.p[i] > 'z') && word.p[i] != '-')
            return false;
    return command_similar_child(c, word).n > 0;
}

/* A word after `help`. */
static bool parse_help_word(struct parse *p, struct str word)
{
    const struct command *c = current(p->cl), *named = command_child(c, word);
    if (named)
        enter_named(p, named);
    else if (p->cl->depth == 1 && str_eq(word, STR("help")))
        enter_named(p, &command_line_help_command);
    else if (c->commands_count)
        return reject_command(p, word);
    return true;
}

static bool parse_word(struct parse *p, struct str word)
{
    if (p->help_requested)
        return parse_help_word(p, word);
    for (;;) {
        const struct command *c = current(p->cl), *named = command_child(c, word);
        if (c->commands_count == 0)
            break;
        if (named) {
            enter_named(p, named);
            return true;
        }
        if (p->cl->depth == 1 && str_eq(word, STR("help"))) {
            p->help_requested = p->cl->help = true;
            return true;
        }
        const struct command *fallback = command_default(c);
        if (!fallback)
            return reject_command(p, word);
        if (p->cl->rejects_typos && !fallback->args_count && !fallback->commands_count)
            return reject_command(p, word);
        if (p->cl->rejects_typos && is_mistyped_command(c, word)) {
            (void)reject_command(p, word);
            p->cl->hint = arena_printf(
                p->cl->arena, "%.*s To use the word as an argument, write \"%s %s %.*s\".",
                STR_ARG(p->cl->hint), c->name, fallback->name, STR_ARG(word));
            return false;
        }
        p->cl->implying_word = word;
        enter_command(p, fallback);
    }

    const struct command *leaf = current(p->cl);
    if (p->args_seen >= leaf->args_count) {
        p->cl->rejected_word = word;
        return err_set(p->err, ERR_INVALID, "unexpected %.*s", STR_ARG(word));
    }

    const struct command_arg *arg = &leaf->args[p->args_seen];
    char *field = (char *)p->cl->values + arg->offset;
    if (arg->existing && !check_file(p->cl, word, p->err))
        return false;
    if (arg->repeated) {
        list_add(p->cl->arena, (struct str_list *)(void *)field, word);
        return true;
    }

    *(struct str *)(void *)field = word;
    p->args_seen++;
    return true;
}

/* Reads an @FILE sequentially. base/fs.h is not used, because it reads at offsets and the file may
 * be a pipe. */
static bool read_args_file(struct arena *a, const char *path, struct str *text, struct err *err)
{
    FILE *f = fopen(path, "re");
    if (!f)
        return err_errno(err, errno, "failed to open arguments file \"%s\"", path);
    char *bytes = arena_alloc(a, ARGS_FILE_MAX);
    *text = str_of(bytes, fread(bytes, 1, ARGS_FILE_MAX, f));
    const int failure = ferror(f) ? errno : text->n == ARGS_FILE_MAX ? EFBIG : 0;
    fclose(f);
    return !failure || err_errno(err, failure, "failed to read arguments from \"%s\"", path);
}

struct expansion {
    struct arena *arena;
    char **v;
    size_t n, capacity, files;
    bool flags_over;
};

static bool expand(struct expansion *e, char *word, struct err *err)
{
    struct str text = STR_EMPTY, line;
    e->flags_over |= strcmp(word, "--") == 0;
    if (e->n == 0 || e->flags_over || word[0] != '@' || !word[1]) {
        ARENA_RESERVE(e->arena, e->v, e->capacity, e->n + 1);
        e->v[e->n++] = word;
        return true;
    }

    if (++e->files > ARGS_FILES_MAX)
        return err_set(err, ERR_LIMIT, "more than %d arguments files: does \"%s\" name itself?",
                       ARGS_FILES_MAX, word + 1);

    bool ok = read_args_file(e->arena, word + 1, &text, err);
    while (ok && str_split(&text, '\n', &line)) {
        line.n -= str_ends(line, STR("\r"));
        if (str_trim(line).n && line.p[0] != '#')
            ok = expand(e, memcpy(arena_alloc(e->arena, line.n + 1), line.p, line.n), err);
    }

    return ok;
}

bool command_line_expand(struct arena *a, int *argc, char ***argv, struct err *err)
{
    struct expansion e = { .arena = a };
    for (int i = 0; i < *argc; i++)
        if (!expand(&e, (*argv)[i], err))
            return false;
    *argc = (int)e.n;
    *argv = e.v;
    return true;
}

/* Applies defaults to the unset flags on the path. A missing required flag is an error unless
 * lenient is set. */
static bool fill_defaults(struct parse *p, bool lenient)
{
    struct command_line *cl = p->cl;
    for (size_t d = 0; d < cl->depth; d++) {
        const struct command *c = cl->path[d];
        for (size_t i = 0; i < c->flags_count; i++) {
            const struct flag *f = &c->flags[i];
            if (f->kind == FLAG_HEADING || command_line_given(cl, str_c(f->name)))
                continue;
            struct str value;
            if (cl->source && (d == 0 || d == cl->depth - 1) &&
                cl->source(cl->source_arg, str_c(f->name), &value)) {
                if (!set_value(cl, f, value, p->err))
                    return false;
                continue;
            }
            if (f->required && !lenient)
                return err_set(p->err, ERR_INVALID, "required flag(s) '--%s' not provided",
                               f->name);
            if (f->fallback && f->kind != FLAG_EXISTING_FILE &&
                !set_value(cl, f, str_c(f->fallback), p->err))
                return false;
        }
    }

    return true;
}

static bool check_args(const struct parse *p)
{
    const struct command *leaf = current(p->cl);
    if (p->args_seen == leaf->args_count)
        return true;
    const struct command_arg *next = &leaf->args[p->args_seen];
    const struct str_list *list = (const void *)((const char *)p->cl->values + next->offset);
    if (!next->required || (next->repeated && list->n))
        return true;
    return err_set(p->err, ERR_INVALID, "required argument '%s' not provided", next->name);
}

bool command_line_parse(struct command_line *cl, const struct command *program, int argc,
                        char **argv, struct err *err)
{
    struct parse p = { .cl = cl, .err = err };
    cl->depth = 0;
    enter_named(&p, program);
    if (!command_line_expand(cl->arena, &argc, &argv, err))
        return false;

    p.tokens = (struct tokens){ .v = argv, .n = (size_t)argc, .at = 1 };
    while (p.tokens.at < p.tokens.n) {
        struct str token = str_c(p.tokens.v[p.tokens.at++]);
        bool flag = !p.tokens.flags_over && token.n > 1 && token.p[0] == '-';
        bool ok = true;
        if (flag && str_eq(token, STR("--")))
            p.tokens.flags_over = true;
        else if (flag && token.p[1] == '-')
            ok = parse_long(&p, token);
        else if (flag)
            ok = parse_letters(&p, token);
        else
            ok = parse_word(&p, token);
        if (!ok)
            return false;
    }

    const struct command *fallback;
    while ((fallback = command_default(current(cl))) != NULL)
        enter_command(&p, fallback);
    cl->nothing_named = cl->depth == 1 && program->commands_count;
    bool lenient = cl->help || cl->help_long || cl->help_man || cl->version || cl->nothing_named;
    if (!lenient && current(cl)->commands_count) {
        cl->hint = command_line_command_hint(cl, STR_EMPTY);
        return err_set(err, ERR_INVALID, "must select a subcommand of '%s'", current(cl)->name);
    }
    if (!fill_defaults(&p, lenient))
        return false;

    return lenient || check_args(&p);
}

bool command_line_given(const struct command_line *cl, struct str name)
{
    return str_among(cl->given.v, cl->given.n, name);
}

const struct command *command_line_leaf(const struct command_line *cl)
{
    const struct command *c = current(cl);
    return c->commands_count ? NULL : c;
}
