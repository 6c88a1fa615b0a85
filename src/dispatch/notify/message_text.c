/* Writes an actionable message in the markup of a service.
 *
 * Services reject a text that is too long, and Telegram also rejects broken markup, so a finished
 * text is never cut. Instead, each part is shortened while it is escaped, and a link or a listed
 * alert is either complete or absent. Room for the links is reserved first.
 *
 * The syntaxes are from "Formatting text for app surfaces" (Slack), "Formatting options" of the Bot
 * API (Telegram), and the subsets of CommonMark that Discord and Teams support. */
#include "dispatch/notify/message.h"

#include "base/minmax.h"
#include "base/utf8.h"

#define ELLIPSIS "…"

/* The limits of the parts, after escaping. */
#define LINE_BYTES_MAX        600
#define DESCRIPTION_BYTES_MAX 1600
#define LINKS_BYTES_MAX       2400

#define LINE_MARKUP_BYTES  16 /* Enough for a line break, bold type and an ellipsis. */
#define OMITTED_LINE_BYTES 48 /* Enough for "and N more". */

enum link_syntax { LINK_PLAIN, LINK_SLACK, LINK_MARKDOWN, LINK_HTML };

struct syntax {
    enum link_syntax link;
    const char *bold_start, *bold_end;
    const char *line_break;
    const char *backslashed; /* The characters that need a backslash. */
    bool has_entities;       /* &, < and > are written as HTML entities. */

    /* An underscore within a word has no meaning. A backslash there would break a bare URL. */
    bool keeps_inner_underscores;
};

static const struct syntax syntaxes[] = {
    [MESSAGE_PLAIN] = { LINK_PLAIN, "", "", "\n", .backslashed = "" },
    [MESSAGE_SLACK] = { LINK_SLACK, "*", "*", "\n", .backslashed = "", .has_entities = true },
    [MESSAGE_DISCORD] = { LINK_MARKDOWN, "**", "**", "\n", .backslashed = "\\*_~`|[]<",
                          .keeps_inner_underscores = true },
    [MESSAGE_TEAMS] = { LINK_MARKDOWN, "**", "**", "\n\n", .backslashed = "\\*_`[]<",
                        .keeps_inner_underscores = true },
    [MESSAGE_HTML] = { LINK_HTML, "<b>", "</b>", "\n", .backslashed = "", .has_entities = true },

    /* This syntax has no escapes within bold type. */
    [MESSAGE_TELEGRAM_MARKDOWN] = { LINK_MARKDOWN, "", "", "\n", .backslashed = "*_`[" },
    [MESSAGE_TELEGRAM_MARKDOWN_V2] = { LINK_MARKDOWN, "*", "*", "\n",
                                       .backslashed = "\\_*[]()~`>#+-=|{}.!" },
};

/* ---- Escaping ---- */

static bool needs_backslash(const struct syntax *syntax, struct str text, size_t at)
{
    const bool is_within_word = at > 0 && at + 1 < text.n && ascii_is_alnum(text.p[at - 1]) &&
                                ascii_is_alnum(text.p[at + 1]);
    if (text.p[at] == '_' && is_within_word && syntax->keeps_inner_underscores)
        return false;
    return strchr(syntax->backslashed, text.p[at]) != NULL;
}

/* Appends the escaped text. If it needs more than bytes_max, it ends with an ellipsis. */
static void write_escaped(struct buf *out, const struct syntax *syntax, struct str text,
                          size_t bytes_max)
{
    const size_t start = out->n;
    size_t ellipsis_at = start;
    for (size_t at = 0; at < text.n;) {
        const struct str character = utf8_prefix(str_from(text, at), 1);
        if (needs_backslash(syntax, text, at))
            buf_byte(out, '\\');

        if (syntax->has_entities && text.p[at] == '&')
            buf_c(out, "&amp;");
        else if (syntax->has_entities && text.p[at] == '<')
            buf_c(out, "&lt;");
        else if (syntax->has_entities && text.p[at] == '>')
            buf_c(out, "&gt;");
        else
            buf_str(out, character);
        at += character.n;

        if (out->n - start > bytes_max) {
            buf_truncate(out, ellipsis_at);
            buf_c(out, ELLIPSIS);
            return;
        }
        if (out->n - start + strlen(ELLIPSIS) <= bytes_max)
            ellipsis_at = out->n;
    }
}

/* The label consists of letters, and message_build() has escaped the delimiters in the URL. */
static void write_link(struct buf *out, const struct syntax *syntax, struct message_link link)
{
    switch (syntax->link) {
    case LINK_PLAIN:
        buf_printf(out, "%.*s: %.*s", STR_ARG(link.label), STR_ARG(link.url));
        break;
    case LINK_MARKDOWN:
        buf_printf(out, "[%.*s](%.*s)", STR_ARG(link.label), STR_ARG(link.url));
        break;
    case LINK_SLACK:
        buf_c(out, "<");
        write_escaped(out, syntax, link.url, SIZE_MAX);
        buf_printf(out, "|%.*s>", STR_ARG(link.label));
        break;
    case LINK_HTML:
        buf_c(out, "<a href=\"");
        write_escaped(out, syntax, link.url, SIZE_MAX);
        buf_printf(out, "\">%.*s</a>", STR_ARG(link.label));
        break;
    }
}

/* ---- Layout ---- */

struct layout {
    struct buf out;
    const struct syntax *syntax;
    size_t bytes_max; /* Excludes the room that is reserved for later parts. */
};

enum weight { REGULAR, BOLD };

/* Appends a line and its line break, unless the text is empty or no room is left. */
static void write_line(struct layout *layout, struct str text, enum weight weight, size_t bytes_max)
{
    const size_t used = layout->out.n + LINE_MARKUP_BYTES;
    if (text.n == 0 || used >= layout->bytes_max)
        return;

    const struct syntax *syntax = layout->syntax;
    buf_c(&layout->out, weight == BOLD ? syntax->bold_start : "");
    write_escaped(&layout->out, syntax, text, min_size(bytes_max, layout->bytes_max - used));
    buf_c(&layout->out, weight == BOLD ? syntax->bold_end : "");
    buf_c(&layout->out, syntax->line_break);
}

/* Returns the links that fit into LINKS_BYTES_MAX, followed by a line break. */
static struct str links_line(struct arena *arena, const struct syntax *syntax,
                             const struct message *message)
{
    struct buf out = { 0 };
    for (size_t i = 0; i < message->links_count; i++) {
        const size_t start = out.n;
        if (start > 0)
            buf_c(&out, syntax->link == LINK_PLAIN ? syntax->line_break : " · ");
        write_link(&out, syntax, message->links[i]);
        if (out.n > LINKS_BYTES_MAX)
            buf_truncate(&out, start);
    }
    if (out.n > 0)
        buf_c(&out, syntax->line_break);
    return arena_str_take(arena, &out);
}

/* Appends the line of an alert. Returns false and appends nothing if it does not fit. */
static bool write_alert(struct layout *layout, const struct message_alert *alert, unsigned parts)
{
    struct buf *out = &layout->out;
    const size_t start = out->n;
    buf_c(out, alert->is_resolved ? "• Resolved:" : "•");

    const struct str texts[] = { alert->summary, alert->description, alert->labels,
                                 alert->annotations };
    const char *separator = " ";
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (texts[i].n == 0)
            continue;
        buf_c(out, separator);
        write_escaped(out, layout->syntax, texts[i], LINE_BYTES_MAX);
        separator = " · ";
    }
    if (alert->runbook_url.n > 0 && (parts & MESSAGE_WITH_LINKS)) {
        buf_c(out, separator);
        write_link(out, layout->syntax,
                   (struct message_link){ STR("Runbook"), alert->runbook_url });
    }
    buf_c(out, layout->syntax->line_break);

    const bool fits = out->n <= layout->bytes_max;
    if (!fits)
        buf_truncate(out, start);
    return fits;
}

struct str message_text(struct arena *arena, const struct message *message,
                        enum message_markup markup, unsigned parts)
{
    const struct syntax *syntax = &syntaxes[markup];
    const struct str links =
        (parts & MESSAGE_WITH_LINKS) ? links_line(arena, syntax, message) : STR_EMPTY;
    struct layout layout = { .syntax = syntax,
                             .bytes_max = MESSAGE_TEXT_BYTES_MAX - OMITTED_LINE_BYTES - links.n };

    if (parts & MESSAGE_WITH_TITLE)
        write_line(&layout, message->title, BOLD, LINE_BYTES_MAX);
    write_line(&layout, message->reason, BOLD, LINE_BYTES_MAX);
    write_line(&layout, message->description, REGULAR, DESCRIPTION_BYTES_MAX);
    buf_str(&layout.out, links);
    layout.bytes_max += links.n;
    write_line(&layout, message->labels, REGULAR, LINE_BYTES_MAX);
    write_line(&layout, message->period, REGULAR, LINE_BYTES_MAX);
    write_line(&layout, message->annotations, REGULAR, DESCRIPTION_BYTES_MAX);

    size_t listed = 0;
    while (listed < message->alerts_count && write_alert(&layout, &message->alerts[listed], parts))
        listed++;
    const size_t omitted = message->alerts_count - listed + message->omitted_count;
    if (listed > 0 && omitted > 0)
        buf_printf(&layout.out, "and %zu more", omitted);
    return str_trim(arena_str_take(arena, &layout.out));
}

struct str message_title(struct arena *arena, const struct message *message,
                         enum message_markup markup, size_t bytes_max)
{
    struct buf out = { 0 };
    buf_printf(&out, "[%.*s] ", STR_ARG(message->status));
    write_escaped(&out, &syntaxes[markup], message->subject, bytes_max - out.n);
    return arena_str_take(arena, &out);
}
