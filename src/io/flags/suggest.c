/* Builds the hints that follow a command-line error. The error itself keeps kingpin's wording, which
 * often does not say what to change.
 *
 * An unknown name is compared with the valid ones in two ways: by spelling, and by position. A
 * command may exist below another command ("history" for "alert history"), and a flag name may be
 * one part of a longer name ("retention" for "storage.tsdb.retention.time"). */
#include "io/flags/flag.h"

#include "base/spelling.h"

#define SUGGESTIONS_MAX 4

/* A list of alternatives, such as "--a or --b". */
struct suggestions {
    struct buf text;
    size_t count;
};

static void suggest(struct suggestions *s, struct str text)
{
    if (s->count++ < SUGGESTIONS_MAX)
        buf_printf(&s->text, "%s%.*s", s->text.n ? " or " : "", STR_ARG(text));
}

/* Returns the question that offers the suggestions, or an empty string, and frees them. */
static struct str suggestions_finish(struct suggestions *s, struct arena *a)
{
    struct str text = arena_str_take(a, &s->text);
    return text.n ? arena_printf(a, "Did you mean %.*s?", STR_ARG(text)) : STR_EMPTY;
}

/* Two edits turn most short words into an unrelated one, so those get only one. */
static struct spelling spelling_of(struct str word)
{
    return (struct spelling){ .word = word, .edits_max = word.n <= 5 ? 1 : 2 };
}

static void consider_names(struct spelling *s, const char *name, const char *aliases)
{
    spelling_consider(s, str_c(name));
    for (struct str rest = str_c(aliases), alias; rest.n && str_split(&rest, ',', &alias);)
        spelling_consider(s, alias);
}

/* ---- commands ---- */

struct str command_similar_child(const struct command *c, struct str word)
{
    struct spelling s = spelling_of(word);
    for (size_t i = 0; i < c->commands_count; i++)
        consider_names(&s, c->commands[i].name, c->commands[i].aliases);
    return s.best;
}

/* Suggests each command below c that is named `word`. prefix is the path to c, and is empty or ends
 * with a space. */
static void suggest_descendants(struct suggestions *s, struct arena *a, const struct command *c,
                                struct str prefix, struct str word)
{
    if (command_child(c, word))
        suggest(s, arena_printf(a, "\"%.*s%.*s\"", STR_ARG(prefix), STR_ARG(word)));
    for (size_t i = 0; i < c->commands_count; i++)
        suggest_descendants(s, a, &c->commands[i],
                            arena_printf(a, "%.*s%s ", STR_ARG(prefix), c->commands[i].name), word);
}

struct str command_line_command_hint(const struct command_line *cl, struct str word)
{
    const struct command *c = cl->path[cl->depth - 1];
    struct suggestions s = { .count = 0 };

    struct str prefix = STR("");
    for (size_t d = 1; d < cl->depth; d++)
        prefix = arena_printf(cl->arena, "%.*s%s ", STR_ARG(prefix), cl->path[d]->name);

    struct str similar = command_similar_child(c, word);
    if (similar.n)
        suggest(&s, arena_printf(cl->arena, "\"%.*s%.*s\"", STR_ARG(prefix), STR_ARG(similar)));
    else
        suggest_descendants(&s, cl->arena, c, prefix, word);
    if (s.count == 0 && str_eq(word, STR("version")))
        suggest(&s, STR("--version"));
    if (s.count)
        return suggestions_finish(&s, cl->arena);

    struct buf list = { 0 };
    for (size_t i = 0; i < c->commands_count; i++)
        buf_printf(&list, "%s%s", i ? ", " : "The commands are: ", c->commands[i].name);
    buf_byte(&list, '.');
    return arena_str_take(cl->arena, &list);
}

/* ---- flags ---- */

static bool is_separator(char c)
{
    return c == '.' || c == '-';
}

/* Returns whether `part` consists of whole words of the flag name. */
static bool has_part(struct str name, struct str part)
{
    for (size_t at = 0; part.n && at + part.n <= name.n; at++)
        if (str_starts(str_from(name, at), part) && (at == 0 || is_separator(name.p[at - 1])) &&
            (at + part.n == name.n || is_separator(name.p[at + part.n])))
            return true;
    return false;
}

/* Returns a hint if a flag belongs to other commands of the group that the user named. */
static struct str sibling_flag_hint(const struct command_line *cl, struct str name, char letter)
{
    struct suggestions s = { .count = 0 };
    size_t d = cl->named_depth - 1;
    if (d > 0 && cl->path[d]->commands_count == 0)
        d--;

    for (size_t i = 0; d > 0 && i < cl->path[d]->commands_count; i++) {
        const struct command *sibling = &cl->path[d]->commands[i];
        if (command_flag(&sibling, 1, name, letter))
            suggest(&s, arena_printf(cl->arena, "\"%s %s\"", cl->path[d]->name, sibling->name));
    }

    struct str text = arena_str_take(cl->arena, &s.text);
    return text.n ? arena_printf(cl->arena, "This flag belongs to %.*s.", STR_ARG(text)) : text;
}

struct str command_line_flag_hint(const struct command_line *cl, struct str name, char letter)
{
    struct str elsewhere = sibling_flag_hint(cl, name, letter);
    if (elsewhere.n || letter)
        return elsewhere;

    const bool negated = str_starts(name, STR("no-"));
    const char *dashes = negated ? "--no-" : "--";
    struct spelling spelling = spelling_of(negated ? str_from(name, 3) : name);
    struct suggestions s = { .count = 0 };

    /* The flags of the default subcommand are valid too. */
    for (size_t d = 0; d <= cl->depth; d++) {
        const struct command *c = d < cl->depth ? cl->path[d] : command_default(cl->path[d - 1]);
        for (size_t i = 0; c && i < c->flags_count; i++) {
            const struct flag *f = &c->flags[i];
            if (f->kind == FLAG_HEADING || (negated && f->kind != FLAG_BOOL))
                continue;
            consider_names(&spelling, f->name, f->aliases);
            if (!f->hidden && !f->inactive && has_part(str_c(f->name), spelling.word))
                suggest(&s, arena_printf(cl->arena, "%s%s", dashes, f->name));
        }
    }
    if (!negated)
        consider_names(&spelling, "help", "help-long,help-man,version");

    /* A name that is one edit away is more likely than a longer name that contains the word. */
    if (spelling.best.n && spelling.edits == 1) {
        buf_reset(&s.text);
        s.count = 0;
    }
    if (s.count == 0 && spelling.best.n)
        suggest(&s, arena_printf(cl->arena, "%s%.*s", dashes, STR_ARG(spelling.best)));
    return suggestions_finish(&s, cl->arena);
}

struct str command_line_value_hint(const struct command_line *cl, const struct flag *f)
{
    static const char *const expected[] = {
        [FLAG_BOOL] = "true or false",
        [FLAG_I64] = "a number",
        [FLAG_F64] = "a number",
        [FLAG_GO_DURATION] = "a duration such as 30s, 5m or 2h",
        [FLAG_PROM_DURATION] = "a duration such as 30s, 5m or 15d",
        [FLAG_BYTES] = "a size such as 512MB or 4Gi",
        [FLAG_EXISTING_FILE] = "the path of an existing file",
    };

    if (f->kind == FLAG_ENUM)
        return arena_printf(cl->arena, "The value of --%s must be one of %s.", f->name,
                            f->choices + (f->choices[0] == ','));
    ASSERT(f->kind < ARRAY_LEN(expected) && expected[f->kind]); /* Strings are never rejected. */
    return arena_printf(cl->arena, "The value of --%s must be %s.", f->name,
                        expected[f->takes_units ? FLAG_BYTES : f->kind]);
}
