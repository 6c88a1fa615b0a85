/* Builds the hints that follow a command-line error. The error itself keeps kingpin's wording,
 * which often does not say what to change.
 *
 * An unknown name is compared with the valid ones in two ways: by spelling, and by position. A
 * command may exist below another command ("history" for "alert history"), and a flag name may be
 * one part of a longer name ("retention" for "storage.tsdb.retention.time"). */
#include "flags/flag.h"

#include "base/spelling.h"

#define SUGGESTIONS_MAX 4

/* A list of alternatives, such as "--a or --b". */
struct suggestions {
    struct buf text;
    size_t count;
};

static void suggest(struct suggestions *suggestions, struct str text)
{
    suggestions->count++;
    if (suggestions->count <= SUGGESTIONS_MAX)
        buf_printf(&suggestions->text, "%s%.*s", suggestions->text.n ? " or " : "", STR_ARG(text));
}

/* Returns the question that offers the suggestions, or an empty string, and frees them. */
static struct str suggestions_finish(struct suggestions *suggestions, struct arena *arena)
{
    struct str text = arena_str_take(arena, &suggestions->text);
    return text.n ? arena_printf(arena, "Did you mean %.*s?", STR_ARG(text)) : STR_EMPTY;
}

/* Two edits turn most short words into an unrelated one, so those get only one. */
static struct spelling spelling_of(struct str word)
{
    return (struct spelling){ .word = word, .edits_max = word.n <= 5 ? 1 : 2 };
}

static void consider_names(struct spelling *spelling, const char *name, const char *aliases)
{
    spelling_consider(spelling, str_c(name));
    for (struct str rest = str_c(aliases), alias; rest.n && str_split(&rest, ',', &alias);)
        spelling_consider(spelling, alias);
}

/* ---- commands ---- */

struct str command_line_similar_child(const struct command *command, struct str word)
{
    struct spelling spelling = spelling_of(word);
    for (size_t i = 0; i < command->commands_count; i++)
        consider_names(&spelling, command->commands[i]->name, command->commands[i]->aliases);
    return spelling.best;
}

/* Suggests each descendant of the command that is named `word`. prefix is the path to the command,
 * and is empty or ends with a space. */
static void suggest_descendants(struct suggestions *suggestions, struct arena *arena,
                                const struct command *command, struct str prefix, struct str word)
{
    if (command_line_find_child(command, word))
        suggest(suggestions, arena_printf(arena, "\"%.*s%.*s\"", STR_ARG(prefix), STR_ARG(word)));
    for (size_t i = 0; i < command->commands_count; i++)
        suggest_descendants(
            suggestions, arena, command->commands[i],
            arena_printf(arena, "%.*s%s ", STR_ARG(prefix), command->commands[i]->name), word);
}

struct str command_line_command_hint(const struct command_line *line, struct str word)
{
    const struct command *command = line->path[line->depth - 1];
    struct suggestions suggestions = { .count = 0 };

    struct str prefix = STR("");
    for (size_t level = 1; level < line->depth; level++)
        prefix = arena_printf(line->arena, "%.*s%s ", STR_ARG(prefix), line->path[level]->name);

    struct str similar = command_line_similar_child(command, word);
    if (similar.n)
        suggest(&suggestions,
                arena_printf(line->arena, "\"%.*s%.*s\"", STR_ARG(prefix), STR_ARG(similar)));
    else
        suggest_descendants(&suggestions, line->arena, command, prefix, word);
    if (suggestions.count == 0 && str_eq(word, STR("version")))
        suggest(&suggestions, STR("--version"));
    if (suggestions.count)
        return suggestions_finish(&suggestions, line->arena);

    struct buf list = { 0 };
    for (size_t i = 0; i < command->commands_count; i++)
        buf_printf(&list, "%s%s", i ? ", " : "The commands are: ", command->commands[i]->name);
    buf_byte(&list, '.');
    return arena_str_take(line->arena, &list);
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
static struct str sibling_flag_hint(const struct command_line *line, struct str name, char letter)
{
    struct suggestions suggestions = { .count = 0 };
    /* The group is the last named command, or its parent if it has no subcommands. The program
     * itself, at level 0, is not searched. */
    size_t level = line->named_depth - 1;
    if (level > 0 && line->path[level]->commands_count == 0)
        level--;

    for (size_t i = 0; level > 0 && i < line->path[level]->commands_count; i++) {
        const struct command *sibling = line->path[level]->commands[i];
        if (command_line_find_flag(&sibling, 1, name, letter))
            suggest(&suggestions,
                    arena_printf(line->arena, "\"%s %s\"", line->path[level]->name, sibling->name));
    }

    struct str text = arena_str_take(line->arena, &suggestions.text);
    return text.n ? arena_printf(line->arena, "This flag belongs to %.*s.", STR_ARG(text)) : text;
}

struct str command_line_flag_hint(const struct command_line *line, struct str name, char letter)
{
    struct str elsewhere = sibling_flag_hint(line, name, letter);
    if (elsewhere.n || letter)
        return elsewhere;

    const bool negated = str_starts(name, STR("no-"));
    const char *dashes = negated ? "--no-" : "--";
    struct spelling spelling = spelling_of(negated ? str_from(name, STR("no-").n) : name);
    struct suggestions suggestions = { .count = 0 };

    /* The flags of the default subcommand are valid too. */
    for (size_t level = 0; level <= line->depth; level++) {
        const struct command *command = level < line->depth
                                            ? line->path[level]
                                            : command_line_default_child(line->path[level - 1]);
        for (size_t i = 0; command && i < command->flags_count; i++) {
            const struct flag *flag = &command->flags[i];
            if (flag->kind == FLAG_HEADING || (negated && flag->kind != FLAG_BOOL))
                continue;
            consider_names(&spelling, flag->name, flag->aliases);
            if (!flag->hidden && !flag->inactive && has_part(str_c(flag->name), spelling.word))
                suggest(&suggestions, arena_printf(line->arena, "%s%s", dashes, flag->name));
        }
    }
    if (!negated)
        consider_names(&spelling, "help", "help-long,help-man,version");

    /* A name that is one edit away is more likely than a longer name that contains the word. */
    if (spelling.best.n && spelling.edits == 1) {
        buf_reset(&suggestions.text);
        suggestions.count = 0;
    }
    if (suggestions.count == 0 && spelling.best.n)
        suggest(&suggestions, arena_printf(line->arena, "%s%.*s", dashes, STR_ARG(spelling.best)));
    return suggestions_finish(&suggestions, line->arena);
}

struct str command_line_similar_variable(const struct command_line *line, struct str name)
{
    /* Four edits cover a short word that was left out, such as "WEB_". */
    struct spelling spelling = { .word = name, .edits_max = 4 };
    const struct command *program = line->path[0];
    for (size_t i = 0; i < program->flags_count; i++) {
        if (program->flags[i].kind == FLAG_HEADING)
            continue;
        const struct str variable = command_line_variable_name(line, &program->flags[i]);
        if (str_eq(variable, name))
            return name;
        spelling_consider(&spelling, variable);
    }
    return spelling.best;
}

struct str command_line_value_hint(const struct command_line *line, const struct flag *flag)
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

    if (flag->kind == FLAG_ENUM)
        return arena_printf(line->arena, "The value of --%s must be one of %s.", flag->name,
                            flag_visible_choices(flag));
    ASSERT(flag->kind < ARRAY_LEN(expected) &&
           expected[flag->kind]); /* Strings are never rejected. */
    return arena_printf(line->arena, "The value of --%s must be %s.", flag->name,
                        expected[flag->takes_units ? FLAG_BYTES : flag->kind]);
}
