/* Escapes and measures the texts of actionable messages.
 *
 * A text is a sequence of tokens, each of which is one character or one URL. A text is shortened
 * only between tokens and before it is escaped, so neither a link nor an escape is ever cut.
 *
 * The syntaxes are from "Formatting text for app surfaces" (Slack), "Formatting options" of the Bot
 * API (Telegram), and the subsets of CommonMark that Discord and Teams support. */
#include "notify/render/message_markup.h"

#include "base/url/url.h"
#include "base/utf8.h"

/* RFC 9110, section 4.1, recommends that servers accept URLs of this size. */
#define URL_BYTES_MAX 8000

/* The space keeps the ellipsis from becoming part of a URL. */
#define ELLIPSIS " …"

/* This character is invisible. It takes the meaning from markup that has no escape. */
#define SOFT_HYPHEN "\xC2\xAD"

enum unit { UNIT_BYTES, UNIT_UTF16, UNIT_JSON_BYTES };
enum link_syntax { LINK_PLAIN, LINK_SLACK, LINK_MARKDOWN, LINK_HTML };

struct syntax {
    size_t size_max, alert_size;
    enum unit unit;
    enum link_syntax link;
    const char *bold_start, *bold_end, *line_break;
    const char *backslashed;   /* The characters that need a backslash. */
    const char *block_markers; /* Those that need one at the start of a line. */
    const char *span_markers;  /* Those that start a span and have no escape. */
    bool has_entities;         /* &, < and > are written as HTML entities. */
    bool has_autolinks;        /* <URL> is a link that shows the URL. */
    bool has_mentions;         /* @name can notify a user. */

    /* An underscore within a word has no meaning, so label names need no backslashes. */
    bool keeps_inner_underscores;
};

#define TELEGRAM .size_max = 4096, .unit = UNIT_UTF16, .has_mentions = true
#define HTML     .link = LINK_HTML, .bold_start = "<b>", .bold_end = "</b>", .has_entities = true

static const struct syntax syntaxes[MESSAGE_FORMATS] = {
    /* ntfy turns a message of more than 4,096 bytes into an attachment. */
    [MESSAGE_BRIEF] = { .size_max = 4096 },
    [MESSAGE_PLAIN] = { .size_max = MESSAGE_SIZE_MAX },

    /* The limit of the Publish action of Amazon SNS. */
    [MESSAGE_SMS] = { .size_max = 1600 },

    /* Pushover counts characters, of which a text has at most as many as code units. */
    [MESSAGE_PUSHOVER] = { .size_max = 1024, .unit = UNIT_UTF16 },

    /* The escapes are from Jira's "Text Formatting Notation Help". */
    [MESSAGE_JIRA] = { .size_max = 32767,
                       .unit = UNIT_UTF16,
                       .backslashed = "[]{}!|*_^~+",
                       .block_markers = "#-",
                       .keeps_inner_underscores = true },

    /* Gmail hides what follows the first 102 kB. */
    [MESSAGE_EMAIL_HTML] = { HTML, .size_max = MESSAGE_SIZE_MAX, .alert_size = 250,
                             .line_break = "<br>\n" },
    [MESSAGE_OPSGENIE] = { HTML, .size_max = 15000, .unit = UNIT_UTF16 },

    /* Slack cuts the text of an attachment at this size. */
    [MESSAGE_SLACK] = { .size_max = 8000,
                        .link = LINK_SLACK,
                        .bold_start = "*",
                        .bold_end = "*",
                        .span_markers = "*_~`>",
                        .has_entities = true,
                        .has_autolinks = true,
                        .has_mentions = true },
    [MESSAGE_DISCORD] = { .size_max = 4096,
                          .unit = UNIT_UTF16,
                          .link = LINK_MARKDOWN,
                          .bold_start = "**",
                          .bold_end = "**",
                          .backslashed = "\\*_~`|[]<",
                          .block_markers = "#>-",
                          .has_autolinks = true,
                          .has_mentions = true,
                          .keeps_inner_underscores = true },

    /* Teams accepts a request of 28 kB, which also has the title and a summary. */
    [MESSAGE_TEAMS] = { .size_max = 24000,
                        .unit = UNIT_JSON_BYTES,
                        .link = LINK_MARKDOWN,
                        .bold_start = "**",
                        .bold_end = "**",
                        .line_break = "\n\n",
                        .backslashed = "\\*_~`[]<",
                        .block_markers = "#>-+=",
                        .keeps_inner_underscores = true },
    [MESSAGE_TELEGRAM_PLAIN] = { TELEGRAM },
    [MESSAGE_TELEGRAM_HTML] = { TELEGRAM, HTML },

    /* This syntax has no escapes within bold type. */
    [MESSAGE_TELEGRAM_MARKDOWN] = { TELEGRAM, .link = LINK_MARKDOWN, .backslashed = "*_`[" },
    [MESSAGE_TELEGRAM_MARKDOWN_V2] = { TELEGRAM, .link = LINK_MARKDOWN, .bold_start = "*",
                                       .bold_end = "*", .backslashed = "\\_*[]()~`>#+-=|{}.!" },
};

struct message_layout message_layout_of(enum message_format format)
{
    const struct syntax *syntax = &syntaxes[format];
    return (struct message_layout){
        .size_max = syntax->size_max,
        .alert_size = syntax->alert_size,
        .bold_start = syntax->bold_start ? syntax->bold_start : "",
        .bold_end = syntax->bold_end ? syntax->bold_end : "",
        .line_break = syntax->line_break ? syntax->line_break : "\n",
        .link_separator = syntax->link == LINK_PLAIN ? "\n" : " · ",
    };
}

/* `set` may be NULL, which is the empty set. */
static bool is_one_of(char byte, const char *set)
{
    return set && byte != '\0' && strchr(set, byte);
}

/* ---- Sizes ---- */

/* Returns the number of UTF-16 code units that start at this byte of UTF-8. */
static size_t utf16_units(unsigned char byte)
{
    if ((byte & 0xC0) == 0x80)
        return 0;
    return byte >= 0xF0 ? 2 : 1;
}

/* Assumes an encoder that writes \uXXXX wherever any common one does. */
static size_t json_bytes(unsigned char byte)
{
    if (is_one_of((char)byte, "\"\\\n"))
        return 2;
    const bool is_escaped = byte >= 0x7F || byte < ' ' || is_one_of((char)byte, "<>&");
    return is_escaped ? 6 * utf16_units(byte) : 1;
}

static size_t size_in(enum unit unit, struct str markup)
{
    if (unit == UNIT_BYTES)
        return markup.n;
    size_t size = 0;
    for (size_t i = 0; i < markup.n; i++) {
        const unsigned char byte = (unsigned char)markup.p[i];
        size += unit == UNIT_UTF16 ? utf16_units(byte) : json_bytes(byte);
    }
    return size;
}

size_t message_size(enum message_format format, struct str markup)
{
    return size_in(syntaxes[format].unit, markup);
}

/* ---- URLs ---- */

struct str message_url(struct arena *arena, struct str text)
{
    struct http_url url;
    text = str_trim(text);
    if (text.n > URL_BYTES_MAX || !http_url_parse(arena, text, &url, &(struct err){ 0 }))
        return STR_EMPTY;
    const bool is_http = str_eq(url.scheme, STR("http")) || str_eq(url.scheme, STR("https"));
    if (!is_http || url.has_user || http_url_hostname(&url).n == 0)
        return STR_EMPTY;
    for (size_t i = 0; i < url.host.n; i++)
        if (!ascii_is_alnum(url.host.p[i]) && !is_one_of(url.host.p[i], "-._:[]"))
            return STR_EMPTY;

    struct buf out = { 0 };
    buf_printf(&out, "%.*s://%.*s", STR_ARG(url.scheme), STR_ARG(url.host));
    for (size_t i = out.n; i < text.n; i++) {
        if (ascii_is_alnum(text.p[i]) || is_one_of(text.p[i], "-._~:/?#@!$&+,;=%"))
            buf_byte(&out, text.p[i]);
        else
            buf_printf(&out, "%%%02X", (unsigned char)text.p[i]);
    }
    const struct str encoded = arena_str_take(arena, &out);
    return encoded.n <= URL_BYTES_MAX ? encoded : STR_EMPTY;
}

/* Returns the URL that starts at text.p[at], or an empty string. It ends at white space, at a
 * backtick, at the counterpart of a quote, an asterisk or a bracket around it, and before the
 * punctuation of a sentence. */
static struct str url_at(struct str text, size_t at)
{
    const struct str rest = str_from(text, at);
    if (!str_starts(rest, STR("http://")) && !str_starts(rest, STR("https://")))
        return STR_EMPTY;

    char ends[] = " \n`\0\0";
    if (at > 0 && is_one_of(text.p[at - 1], "\"'*"))
        ends[3] = text.p[at - 1];
    else if (at > 0 && text.p[at - 1] == '<')
        memcpy(ends + 3, "|>", 2);

    size_t size = 0, depth = 0;
    for (; size < rest.n && !is_one_of(rest.p[size], ends); size++) {
        if (is_one_of(rest.p[size], "(["))
            depth++;
        else if (is_one_of(rest.p[size], ")]") && depth-- == 0)
            break;
    }
    while (is_one_of(rest.p[size - 1], ".,;:!?"))
        size--;
    return str_sub(rest, 0, size);
}

/* ---- Escaping ---- */

static bool starts_line(struct str text, size_t at)
{
    while (at > 0 && text.p[at - 1] == ' ')
        at--;
    return at == 0 || text.p[at - 1] == '\n';
}

/* Appends the escaped form of the byte text.p[at], which can depend on its neighbours. */
static void write_byte(struct buf *out, const struct syntax *syntax, struct str text, size_t at)
{
    const char byte = text.p[at];
    const bool follows_word = at > 0 && ascii_is_alnum(text.p[at - 1]);
    const bool precedes_word = at + 1 < text.n && ascii_is_alnum(text.p[at + 1]);
    const bool is_inner_underscore =
        byte == '_' && follows_word && precedes_word && syntax->keeps_inner_underscores;

    if ((is_one_of(byte, syntax->backslashed) && !is_inner_underscore) ||
        (is_one_of(byte, syntax->block_markers) && starts_line(text, at)))
        buf_byte(out, '\\');
    if (is_one_of(byte, syntax->span_markers) && !follows_word)
        buf_c(out, SOFT_HYPHEN);

    if (syntax->has_entities && byte == '&')
        buf_c(out, "&amp;");
    else if (syntax->has_entities && byte == '<')
        buf_c(out, "&lt;");
    else if (syntax->has_entities && byte == '>')
        buf_c(out, "&gt;");
    else
        buf_byte(out, byte);

    /* An email address is left as it is. */
    if (byte == '@' && syntax->has_mentions && !follows_word)
        buf_c(out, SOFT_HYPHEN);
}

static void write_escaped(struct buf *out, const struct syntax *syntax, struct str text)
{
    for (size_t at = 0; at < text.n; at++)
        write_byte(out, syntax, text, at);
}

/* Appends the target of a link. message_url() has encoded everything but the ampersands. */
static void write_target(struct buf *out, const struct syntax *syntax, struct str url)
{
    write_escaped(out, &(struct syntax){ .has_entities = syntax->has_entities }, url);
}

/* Appends a URL as visible text. Some clients show a backslash there, so Markdown gets percent
 * encoding for the characters that mark a span. */
static void write_visible_url(struct buf *out, const struct syntax *syntax, struct str url)
{
    if (syntax->link != LINK_MARKDOWN) {
        write_target(out, syntax, url);
        return;
    }
    for (size_t at = 0; at < url.n; at++) {
        if (is_one_of(url.p[at], "_~"))
            buf_printf(out, "%%%02X", (unsigned char)url.p[at]);
        else
            write_byte(out, syntax, url, at);
    }
}

/* A link without a label shows its URL. */
static void write_link(struct buf *out, const struct syntax *syntax, struct message_link link)
{
    if (syntax->link == LINK_PLAIN) {
        if (link.label.n > 0)
            buf_printf(out, "%.*s: ", STR_ARG(link.label));
        buf_str(out, link.url);
    } else if (syntax->link == LINK_SLACK || (syntax->has_autolinks && link.label.n == 0)) {
        buf_byte(out, '<');
        write_target(out, syntax, link.url);
        if (link.label.n > 0)
            buf_printf(out, "|%.*s", STR_ARG(link.label));
        buf_byte(out, '>');
    } else if (syntax->link == LINK_MARKDOWN) {
        buf_byte(out, '[');
        write_visible_url(out, syntax, link.label.n > 0 ? link.label : link.url);
        buf_printf(out, "](%.*s)", STR_ARG(link.url));
    } else {
        buf_c(out, "<a href=\"");
        write_target(out, syntax, link.url);
        buf_c(out, "\">");
        write_target(out, syntax, link.label.n > 0 ? link.label : link.url);
        buf_c(out, "</a>");
    }
}

void message_write_link(struct buf *out, enum message_format format, struct message_link link)
{
    write_link(out, &syntaxes[format], link);
}

/* ---- Texts ---- */

enum url_style { URL_AS_LINK, URL_AS_TEXT };

/* Appends the token that starts at text.p[at], and returns its size in the text. A URL that
 * message_url() rejects is one token of ordinary text. */
static size_t write_token(struct buf *out, const struct syntax *syntax, enum url_style style,
                          struct str text, size_t at)
{
    const struct str found = url_at(text, at);
    if (found.n == 0) {
        const size_t size = utf8_prefix(str_from(text, at), 1).n;
        for (size_t i = 0; i < size; i++)
            write_byte(out, syntax, text, at + i);
        return size;
    }

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct str url = message_url(&arena, found);
    if (url.n == 0)
        write_escaped(out, syntax, found);
    else if (style == URL_AS_LINK)
        write_link(out, syntax, (struct message_link){ .url = url });
    else
        write_visible_url(out, syntax, url);
    arena_deinit(&arena);
    return found.n;
}

static void write_tokens(struct buf *out, const struct syntax *syntax, enum url_style style,
                         struct str text)
{
    for (size_t at = 0; at < text.n;)
        at += write_token(out, syntax, style, text, at);
}

void message_write_text(struct buf *out, enum message_format format, struct str text)
{
    write_tokens(out, &syntaxes[format], URL_AS_LINK, text);
}

static struct str shorten(struct arena *arena, const struct syntax *syntax, enum url_style style,
                          struct str text, size_t size_max)
{
    /* The last character may need a backslash once it no longer precedes a word. */
    const size_t reserved = size_in(syntax->unit, STR("\\" ELLIPSIS));
    struct buf token = { 0 };
    size_t size = 0, kept = 0;
    for (size_t at = 0; at < text.n && size <= size_max;) {
        buf_reset(&token);
        at += write_token(&token, syntax, style, text, at);
        size += size_in(syntax->unit, buf_view(&token));
        if (size + reserved <= size_max)
            kept = at;
    }
    buf_deinit(&token);

    if (size <= size_max)
        return text;
    if (kept == 0)
        return STR_EMPTY;
    return arena_printf(arena, "%.*s" ELLIPSIS, STR_ARG(str_trim(str_sub(text, 0, kept))));
}

struct str message_shorten(struct arena *arena, enum message_format format, struct str text,
                           size_t size_max)
{
    return shorten(arena, &syntaxes[format], URL_AS_LINK, text, size_max);
}

struct str message_title(struct arena *arena, enum message_format format, struct str status,
                         struct str subject, size_t units_max)
{
    struct syntax syntax = syntaxes[format];
    syntax.unit = UNIT_UTF16;
    struct buf out = { 0 };
    buf_printf(&out, "[%.*s] ", STR_ARG(status));
    ASSERT(out.n < units_max);
    write_tokens(&out, &syntax, URL_AS_TEXT,
                 shorten(arena, &syntax, URL_AS_TEXT, subject, units_max - out.n));
    return arena_str_take(arena, &out);
}
