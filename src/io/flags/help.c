/* Help pages, man pages and shell completion, all derived from the tables of flags and commands.
 *
 * A help text is a small document. Its first line is a summary, which lists of commands show. Each
 * further line is a paragraph that is wrapped to the page width, unless it is indented, in which
 * case it is printed as it is.
 *
 * The terminal page and the man page have the same structure. The functions under "page elements"
 * render one element in either format, and the functions after them decide what a page contains. */
#include "io/flags/flag.h"

#include "base/compiler.h"
#include "base/utf8.h"

#define PAGE_WIDTH  80
#define TERM_INDENT 2
#define TEXT_COLUMN 28 /* where the description of a flag, argument or command starts */

#define INACTIVE_HEADING "Accepted for compatibility, without effect"

struct page {
    struct buf *out;
    const char *program; /* the name that usage lines and examples show */
    bool man;            /* man(7) source instead of plain text */
};

static const struct flag built_in_flags[] = {
    { .name = "help", .letter = 'h', .help = "Print the help for the program or a command." },
    { .name = "help-long", .help = "Print the help for the program and all its commands." },
    { .name = "help-man", .help = "Print the complete help as a man page." },
    { .name = "version", .help = "Print the version and build details." },
};

static const struct command_arg help_args[] = {
    { .name = "command", .help = "Command to describe.", .repeated = true },
};
const struct command command_line_help_command = {
    .name = "help",
    .help = "Describe a command.",
    .examples = "% help\n% help help",
    .args = help_args,
    .args_count = ARRAY_LEN(help_args),
};

/* ---- text ---- */

struct str help_summary(const char *help)
{
    struct str rest = str_c(help), line = STR_EMPTY;
    str_split(&rest, '\n', &line);
    return line;
}

/* Appends text with each % replaced by the program's name. */
static void write_with_name(struct buf *out, const char *text, const char *name)
{
    for (; *text; text++) {
        if (*text == '%')
            buf_c(out, name);
        else
            buf_byte(out, *text);
    }
}

/* Appends a paragraph, filling each line with as many words as fit. The current line already has
 * `column` characters, at most `indent`. */
static void write_wrapped(struct buf *out, struct str paragraph, size_t column, size_t indent)
{
    bool line_has_words = false;
    for (struct str word; paragraph.n && str_split(&paragraph, ' ', &word);) {
        size_t width = utf8_count(word);
        if (line_has_words && column + 1 + width > PAGE_WIDTH) {
            buf_byte(out, '\n');
            column = 0;
            line_has_words = false;
        }

        size_t gap = line_has_words ? 1 : indent - column;
        buf_fill(out, ' ', gap);
        buf_str(out, word);
        column += gap + width;
        line_has_words = true;
    }
    buf_byte(out, '\n');
}

/* Appends one line of roff input that prints as `text`, between two pieces of markup. */
static void write_roff(struct buf *out, const char *before, struct str text, const char *after)
{
    buf_c(out, before);
    if (str_starts(text, STR(".")))
        buf_c(out, "\\&");

    for (size_t i = 0; i < text.n; i++) {
        const char *escape = text.p[i] == '\\'   ? "\\e"
                             : text.p[i] == '-'  ? "\\-"
                             : text.p[i] == '"'  ? "\\(dq"
                             : text.p[i] == '\'' ? "\\(aq"
                                                 : NULL;
        if (escape)
            buf_c(out, escape);
        else
            buf_byte(out, text.p[i]);
    }
    buf_printf(out, "%s\n", after);
}

/* ---- page elements ---- */

static void page_heading(const struct page *p, const char *title)
{
    if (p->man)
        write_roff(p->out, ".PP\n\\fI", str_c(title), "\\fR");
    else
        buf_printf(p->out, "\n%s:\n", title);
}

/* Writes a line that must not be wrapped. */
static void page_literal(const struct page *p, struct str line)
{
    if (p->man)
        write_roff(p->out, ".nf\n", line, "\n.fi");
    else
        buf_printf(p->out, "%.*s\n", STR_ARG(line));
}

static void page_document(const struct page *p, const char *text)
{
    for (struct str rest = str_c(text), line; rest.n && str_split(&rest, '\n', &line);) {
        if (line.n == 0)
            buf_c(p->out, p->man ? ".PP\n" : "\n");
        else if (line.p[0] == ' ')
            page_literal(p, line);
        else if (p->man)
            write_roff(p->out, "", line, "");
        else
            write_wrapped(p->out, line, 0, 0);
    }
}

/* Writes a term and its description. A term that is too wide gets a line of its own. */
static void page_item(const struct page *p, struct str term, struct str description)
{
    if (p->man) {
        write_roff(p->out, ".TP\n\\fB", str_trim(term), "\\fR");
        write_roff(p->out, "", description, "");
        return;
    }

    size_t column = TERM_INDENT + utf8_count(term);
    buf_fill(p->out, ' ', TERM_INDENT);
    buf_str(p->out, term);
    if (column + 2 > TEXT_COLUMN) {
        buf_byte(p->out, '\n');
        column = 0;
    }
    write_wrapped(p->out, description, column, TEXT_COLUMN);
}

/* ---- flags and arguments ---- */

static bool has_default(const struct flag *f)
{
    return f->fallback && *f->fallback && strcmp(f->fallback, "false") != 0;
}

/* Appends "=VALUE", where VALUE is the flag's placeholder, its choices or its type. */
static void write_value_syntax(struct buf *out, const struct flag *f)
{
    static const char *const types[] = {
        [FLAG_STR] = "STRING", [FLAG_STRS] = "STRING",          [FLAG_I64] = "N",
        [FLAG_F64] = "NUMBER", [FLAG_GO_DURATION] = "DURATION", [FLAG_PROM_DURATION] = "DURATION",
        [FLAG_BYTES] = "SIZE", [FLAG_EXISTING_FILE] = "FILE",
    };
    if (f->kind == FLAG_BOOL)
        return;

    buf_byte(out, '=');
    if (f->placeholder)
        buf_c(out, f->placeholder);
    else if (f->kind != FLAG_ENUM)
        buf_c(out, types[f->takes_units ? FLAG_BYTES : f->kind]);
    else
        for (const char *c = f->choices + (f->choices[0] == ','); *c; c++)
            buf_byte(out, *c == ',' ? '|' : *c);
}

/* Appends " (also a, b)" if there are aliases. Each is preceded by `prefix`. */
static void write_aliases(struct buf *out, const char *aliases, const char *prefix)
{
    const char *separator = " (also ";
    for (struct str rest = str_c(aliases), alias; rest.n && str_split(&rest, ',', &alias);) {
        buf_printf(out, "%s%s%.*s", separator, prefix, STR_ARG(alias));
        separator = ", ";
    }
    if (aliases)
        buf_byte(out, ')');
}

static void page_flag(const struct page *p, const struct flag *f)
{
    struct buf term = { 0 }, text = { 0 };
    if (f->letter)
        buf_printf(&term, "-%c, ", f->letter);
    buf_printf(&term, "--%s%s", f->kind == FLAG_BOOL && has_default(f) ? "[no-]" : "", f->name);
    write_value_syntax(&term, f);

    buf_c(&text, f->help);
    write_aliases(&text, f->aliases, "--");
    if (f->required)
        buf_c(&text, " (required)");
    else if (has_default(f) && !f->inactive)
        buf_printf(&text, " (default: %s)", f->fallback);

    page_item(p, buf_view(&term), buf_view(&text));
    buf_deinit(&term);
    buf_deinit(&text);
}

/* Writes the visible flags of a command by topic. Flags before the first heading entry appear under
 * `heading`. A heading without visible flags is omitted. */
static void page_flags(const struct page *p, const struct command *c, const char *heading)
{
    for (int pass = 0; pass < 2; pass++) {
        const bool inactive = pass == 1;
        const char *pending = inactive ? INACTIVE_HEADING : heading;
        for (size_t i = 0; i < c->flags_count; i++) {
            const struct flag *f = &c->flags[i];
            if (f->kind == FLAG_HEADING && !inactive)
                pending = f->help;
            if (f->kind == FLAG_HEADING || f->hidden || f->inactive != inactive)
                continue;

            if (pending)
                page_heading(p, pending);
            pending = NULL;
            page_flag(p, f);
        }
    }
}

/* Writes the flags that are valid with every command. */
static void page_program_flags(const struct page *p, const struct command *program)
{
    static const struct command built_in = { .flags = built_in_flags,
                                             .flags_count = ARRAY_LEN(built_in_flags) };
    page_flags(p, program, "Global flags");
    page_flags(p, &built_in, "Help and version");
}

static void write_arg_syntax(struct buf *out, const struct command_arg *a)
{
    buf_printf(out, a->required ? "<%s>%s" : "[<%s>%s]", a->name, a->repeated ? "..." : "");
}

static void page_args(const struct page *p, const struct command *c)
{
    if (c->args_count)
        page_heading(p, "Arguments");
    for (size_t i = 0; i < c->args_count; i++) {
        struct buf term = { 0 };
        write_arg_syntax(&term, &c->args[i]);
        page_item(p, buf_view(&term), str_c(c->args[i].help));
        buf_deinit(&term);
    }
}

/* ---- commands ---- */

/* Appends the synopsis of the last command of path: its full name, required flags and arguments. */
static void write_synopsis(struct buf *out, const char *program, const struct command *const *path,
                           size_t depth)
{
    const struct command *c = path[depth - 1];
    buf_c(out, program);
    for (size_t d = 1; d < depth; d++)
        buf_printf(out, " %s", path[d]->name);

    for (size_t i = 0; i < c->flags_count; i++) {
        if (c->flags[i].required) {
            buf_printf(out, " --%s", c->flags[i].name);
            write_value_syntax(out, &c->flags[i]);
        }
    }
    buf_c(out, " [<flags>]");

    for (size_t i = 0; i < c->args_count; i++) {
        buf_byte(out, ' ');
        write_arg_syntax(out, &c->args[i]);
    }
    if (c->commands_count)
        buf_c(out, command_default(c) ? " [<command>]" : " <command>");
}

static void page_examples(const struct page *p, const struct command *c)
{
    if (!c->examples)
        return;

    struct buf text = { 0 }, line = { 0 };
    write_with_name(&text, c->examples, p->program);
    page_heading(p, "Examples");
    for (struct str rest = buf_view(&text), example; str_split(&rest, '\n', &example);) {
        buf_reset(&line);
        buf_printf(&line, "  %.*s", STR_ARG(example));
        page_literal(p, buf_view(&line));
    }
    buf_deinit(&text);
    buf_deinit(&line);
}

static void page_subcommands(const struct page *p, const struct command *c)
{
    if (c->commands_count)
        page_heading(p, "Commands");
    for (size_t i = 0; i < c->commands_count; i++) {
        const struct command *sub = &c->commands[i];
        struct buf term = { 0 }, text = { 0 };
        buf_printf(&term, "%s%s", sub->name, sub->is_default ? " (default)" : "");
        buf_str(&text, help_summary(sub->help));
        write_aliases(&text, sub->aliases, "");
        page_item(p, buf_view(&term), buf_view(&text));
        buf_deinit(&term);
        buf_deinit(&text);
    }
}

/* Writes everything about the last command of path except the flags that it inherits. */
static void page_command(const struct page *p, const struct command *const *path, size_t depth,
                         const char *description)
{
    const struct command *c = path[depth - 1];
    struct buf synopsis = { 0 };
    write_synopsis(&synopsis, p->program, path, depth);
    if (!p->man) {
        buf_printf(p->out, "usage: %.*s\n\n", STR_ARG(buf_view(&synopsis)));
    } else if (depth == 1) {
        write_roff(p->out, ".SH SYNOPSIS\n", buf_view(&synopsis), "\n.SH DESCRIPTION");
    } else {
        write_roff(p->out, ".SS \"", buf_view(&synopsis), "\"");
    }
    buf_deinit(&synopsis);

    page_document(p, description);
    page_examples(p, c);
    page_subcommands(p, c);
    page_args(p, c);
    if (depth > 1)
        page_flags(p, c, "Flags");
}

/* Writes all commands below the last one of path, depth first. path has COMMAND_DEPTH_MAX slots. */
static void page_descendants(const struct page *p, const struct command **path, size_t depth)
{
    const struct command *parent = path[depth - 1];
    for (size_t i = 0; i < parent->commands_count; i++) {
        ASSERT(depth < COMMAND_DEPTH_MAX);
        path[depth] = &parent->commands[i];
        if (!p->man)
            buf_c(p->out, "\n\n");
        page_command(p, path, depth + 1, path[depth]->help);
        page_descendants(p, path, depth + 1);
    }
}

/* ---- pages ---- */

/* --help: the named command, then the flags that it inherits, from the innermost group outwards. */
static void page_named(const struct page *p, const struct command_line *cl, const char *description)
{
    size_t depth = cl->named_depth;
    page_command(p, cl->path, depth, depth == 1 ? description : cl->path[depth - 1]->help);

    for (size_t d = depth - 1; d-- > 1;) {
        struct buf heading = { 0 };
        buf_printf(&heading, "Flags of all %s commands", cl->path[d]->name);
        buf_byte(&heading, '\0');
        page_flags(p, cl->path[d], heading.p);
        buf_deinit(&heading);
    }
    page_program_flags(p, cl->path[0]);
}

/* --help-long and --help-man: the program, its flags, and then every command. */
static void page_complete(const struct page *p, const struct command *program,
                          const char *description)
{
    const struct command *path[COMMAND_DEPTH_MAX] = { program };
    if (p->man) {
        struct str summary = help_summary(description);
        summary.n -= str_ends(summary, STR("."));
        buf_printf(p->out, ".TH %s 1 \"\" \"%s %s\" \"User Commands\"\n.SH NAME\n%s \\- ",
                   p->program, p->program, TOCSIN_VERSION, p->program);
        write_roff(p->out, "", summary, "");
    }
    page_command(p, path, 1, description);

    if (p->man)
        buf_c(p->out, ".SH OPTIONS\n");
    page_program_flags(p, program);

    if (p->man && program->commands_count)
        buf_c(p->out, ".SH COMMANDS\n");
    page_descendants(p, path, 1);
}

void command_line_help(const struct command_line *cl, const char *name, const char *description,
                       struct buf *out)
{
    const struct page p = { .out = out, .program = name, .man = cl->help_man };
    if (cl->help_man || cl->help_long)
        page_complete(&p, cl->path[0], description);
    else
        page_named(&p, cl, description);
}

/* ---- completion ---- */

static void offer_flags(const struct command *c, struct buf *out)
{
    for (size_t i = 0; i < c->flags_count; i++) {
        const struct flag *f = &c->flags[i];
        if (f->hidden || f->kind == FLAG_HEADING)
            continue;
        buf_printf(out, "--%s\n", f->name);
        for (struct str rest = str_c(f->aliases), alias; rest.n && str_split(&rest, ',', &alias);)
            buf_printf(out, "--%.*s\n", STR_ARG(alias));
    }
}

static const struct flag *flag_on_path(const struct command *const *path, size_t depth,
                                       struct str token)
{
    if (str_starts(token, STR("--")))
        return command_flag(path, depth, str_from(token, 2), 0);
    return token.n == 2 && token.p[0] == '-' ? command_flag(path, depth, STR_EMPTY, token.p[1])
                                             : NULL;
}

void command_line_complete(const struct command *program, int argc, char **argv, struct buf *out)
{
    const struct command *path[COMMAND_DEPTH_MAX + 1] = { program };
    size_t depth = 1;
    struct str last = argc > 0 ? str_c(argv[argc - 1]) : STR_EMPTY;
    struct str before = argc > 1 ? str_c(argv[argc - 2]) : STR_EMPTY;
    for (int i = 0; i < argc; i++) {
        const struct command *sub = command_child(path[depth - 1], str_c(argv[i]));
        if (sub && depth < COMMAND_DEPTH_MAX)
            path[depth++] = sub;
    }
    const struct flag *open = flag_on_path(path, depth, before);
    if (open && open->kind != FLAG_BOOL && !str_starts(last, STR("-"))) {
        struct str rest = str_c(open->choices ? open->choices : ""), one;
        while (rest.n && str_split(&rest, ',', &one))
            buf_printf(out, "%.*s\n", STR_ARG(one));
        return;
    }
    if (str_starts(last, STR("-"))) {
        const struct command *implied = command_default(path[depth - 1]);
        if (implied)
            offer_flags(implied, out);
        for (size_t d = depth; d-- > 0;)
            offer_flags(path[d], out);
        buf_c(out, "--help\n--version\n");
        return;
    }
    const struct command *c = path[depth - 1];
    if (depth == 1 && c->commands_count)
        buf_c(out, "help\n");
    for (size_t i = 0; i < c->commands_count; i++)
        buf_printf(out, "%s\n", c->commands[i].name);
}

/* In both scripts % stands for the program's name. The shell completes file names when the program
 * offers no candidates. */
static const char bash_script[] =
    "_%_complete() {\n"
    "    local typed=(\"${COMP_WORDS[@]:1:COMP_CWORD}\") candidate\n"
    "    COMPREPLY=()\n"
    "    while read -r candidate; do\n"
    "        if [[ $candidate && $candidate == \"${COMP_WORDS[COMP_CWORD]}\"* ]]; then\n"
    "            COMPREPLY+=(\"$candidate\")\n"
    "        fi\n"
    "    done <<< \"$(${COMP_WORDS[0]} --completion-bash \"${typed[@]}\")\"\n"
    "}\n"
    "complete -o default -F _%_complete %\n";

/* The zsh script works when a startup file sources it, and as a file _NAME in a directory of fpath. */
static const char zsh_script[] =
    "#compdef %\n"
    "_%() {\n"
    "    local -a offers\n"
    "    offers=(${(f)\"$(${words[1]} --completion-bash \"${(@)words[2,CURRENT]}\")\"})\n"
    "    compadd -- $offers || _files\n"
    "}\n"
    "if [ \"${funcstack[1]}\" = _% ]; then\n"
    "    _%\n"
    "else\n"
    "    autoload -U compinit && compinit\n"
    "    compdef _% %\n"
    "fi\n";

void command_line_completion_script(const char *name, bool zsh, struct buf *out)
{
    write_with_name(out, zsh ? zsh_script : bash_script, name);
}
