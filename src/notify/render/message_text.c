/* Fits an actionable message into the size limit of a service, and writes it as text.
 *
 * The limit is one budget for all parts. A message that fits is not shortened. Otherwise, the parts
 * get space in four rounds, so that a long part cannot displace a more important one:
 *
 *  1. The title, the reason, the first alert, the links and what all alerts have in common each get
 *     a share of the budget. The first alert is a change if there is one.
 *  2. The other alerts are listed by the labels that tell them apart, for as long as they fit.
 *  3. Their summaries, descriptions, annotations and further labels share what is left.
 *  4. All parts grow to their full size in the same order, until the budget is used. */
#include "notify/render/message.h"

#include "base/minmax.h"

#define SEPARATOR " · "

/* In the first round, a text gets at most an eighth of the budget, and a link twice as much. */
#define SHARES 8

/* In the second and third round, fewer alerts are shown rather than less than this of each. */
#define SHARE_MIN 160

/* This many changes precede the description and the links. A chat client folds a long message. */
#define LEADING_ALERTS_MAX 3

/* ---- Fitting ---- */

/* A text or a link that competes for space. */
struct part {
    struct str *shown;     /* What fits so far. It points into the fitted message. */
    struct str full;       /* The text, or the URL of a link. */
    struct str link_label; /* Empty unless the part is a link, which is whole or absent. */
    size_t markup_size;    /* Of the separators and the bold type around it. */
    size_t size;           /* What it has been given, including its markup. */
};

struct fitter {
    struct arena *arena;
    enum message_format format;
    struct message_layout layout;
    size_t left;
    struct part *parts; /* In the order in which they were added. */
    size_t parts_count, parts_capacity;
};

static size_t size_of(const struct fitter *fitter, const char *markup)
{
    return message_size(fitter->format, str_c(markup));
}

/* Shows as much of the part as fits into `share` and into the budget. A part never shrinks. */
static void grow(struct fitter *fitter, struct part *part, size_t share)
{
    const size_t available = min_size(share, fitter->left + part->size);
    if (part->shown->p == part->full.p || available <= max_size(part->size, part->markup_size))
        return;

    struct str text = part->full;
    struct buf markup = { 0 };
    if (part->link_label.n > 0) {
        message_write_link(&markup, fitter->format,
                           (struct message_link){ part->link_label, text });
    } else {
        text = message_shorten(fitter->arena, fitter->format, text, available - part->markup_size);
        message_write_text(&markup, fitter->format, text);
    }
    const size_t size = part->markup_size + message_size(fitter->format, buf_view(&markup));
    buf_deinit(&markup);
    if (text.n == 0 || size > available)
        return;

    fitter->left = fitter->left + part->size - size;
    part->size = size;
    *part->shown = text;
}

/* Makes *part.shown a part, and shortens it to its share. */
static void add_part(struct fitter *fitter, struct part part, size_t share)
{
    if (part.shown->n == 0)
        return;
    part.full = *part.shown;
    *part.shown = STR_EMPTY;
    grow(fitter, &part, share);
    ARENA_RESERVE(fitter->arena, fitter->parts, fitter->parts_capacity, fitter->parts_count + 1);
    fitter->parts[fitter->parts_count++] = part;
}

enum weight { REGULAR, BOLD };

static void add_line(struct fitter *fitter, struct str *text, enum weight weight, size_t share)
{
    const struct message_layout *layout = &fitter->layout;
    size_t markup_size = size_of(fitter, layout->line_break);
    if (weight == BOLD)
        markup_size += size_of(fitter, layout->bold_start) + size_of(fitter, layout->bold_end);
    add_part(fitter, (struct part){ .shown = text, .markup_size = markup_size }, share);
}

static void add_links(struct fitter *fitter, struct message *message, size_t share)
{
    const size_t markup_size = max_size(size_of(fitter, fitter->layout.link_separator),
                                        size_of(fitter, fitter->layout.line_break));
    for (struct message_link *link = message->links; link < message->links + MESSAGE_LINKS; link++)
        add_part(fitter,
                 (struct part){
                     .shown = &link->url, .link_label = link->label, .markup_size = markup_size },
                 share);
}

static const char *alert_marker(const struct message_alert *alert)
{
    if (alert->is_resolved)
        return "• Resolved: ";
    return alert->is_change ? "• New: " : "• ";
}

/* Lists an alert by its name. Returns false and changes nothing if too little of it would fit. */
static bool add_alert(struct fitter *fitter, struct message_alert *alert, size_t share)
{
    const size_t line_size = size_of(fitter, alert_marker(alert)) + fitter->layout.alert_size +
                             size_of(fitter, fitter->layout.line_break);
    if (line_size + min_size(alert->name.n, SHARE_MIN) > fitter->left)
        return false;

    fitter->left -= line_size;
    add_part(fitter, (struct part){ .shown = &alert->name }, share);
    return true;
}

/* Adds the other parts of a listed alert, which get `share` together. */
static void add_alert_details(struct fitter *fitter, struct message_alert *alert, size_t share)
{
    const size_t markup_size = size_of(fitter, SEPARATOR), before = fitter->left;
    const struct part parts[] = {
        { .shown = &alert->acknowledged, .markup_size = markup_size },
        { .shown = &alert->summary, .markup_size = markup_size },
        { .shown = &alert->description, .markup_size = markup_size },
        { .shown = &alert->runbook_url, .markup_size = markup_size, .link_label = STR("Runbook") },
        { .shown = &alert->annotations, .markup_size = markup_size },
        { .shown = &alert->labels, .markup_size = markup_size },
    };
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        add_part(fitter, parts[i], share - (before - fitter->left));
}

static size_t fair_share(const struct fitter *fitter, size_t count)
{
    return max_size(SHARE_MIN, fitter->left / count);
}

/* Returns a copy of the message without the parts that are not wanted. */
static struct message select_parts(struct arena *arena, const struct message *message,
                                   unsigned parts)
{
    struct message copy = *message;
    copy.alerts = arena_alloc_array(arena, copy.alerts_count, sizeof *copy.alerts);
    for (size_t i = 0; i < copy.alerts_count; i++) {
        copy.alerts[i] = message->alerts[i];
        if (!(parts & MESSAGE_WITH_LINKS))
            copy.alerts[i].runbook_url = STR_EMPTY;
    }
    for (size_t i = 0; i < MESSAGE_LINKS && !(parts & MESSAGE_WITH_LINKS); i++)
        copy.links[i].url = STR_EMPTY;
    if (!(parts & MESSAGE_WITH_TITLE))
        copy.title = STR_EMPTY;
    return copy;
}

struct message message_fit(struct arena *arena, const struct message *message,
                           enum message_format format, unsigned parts)
{
    struct message fitted = select_parts(arena, message, parts);
    struct fitter fitter = { .arena = arena,
                             .format = format,
                             .layout = message_layout_of(format) };
    fitter.left = fitter.layout.size_max;
    if (message->alerts_count > 0)
        fitter.left -= strlen("and 1000000000 more") + size_of(&fitter, fitter.layout.line_break);

    const size_t share = fitter.left / SHARES;
    size_t listed = 0;
    add_line(&fitter, &fitted.title, BOLD, share);
    add_line(&fitter, &fitted.reason, BOLD, share);
    if (message->alerts_count > 0 && add_alert(&fitter, &fitted.alerts[0], share))
        listed++;
    add_links(&fitter, &fitted, 2 * share);
    add_line(&fitter, &fitted.description, REGULAR, share);
    add_line(&fitter, &fitted.labels, REGULAR, share);
    add_line(&fitter, &fitted.period, REGULAR, share);
    if (listed > 0)
        add_alert_details(&fitter, &fitted.alerts[0], share);
    add_line(&fitter, &fitted.annotations, REGULAR, share);

    while (listed < message->alerts_count &&
           add_alert(&fitter, &fitted.alerts[listed],
                     fair_share(&fitter, message->alerts_count - listed)))
        listed++;
    fitted.alerts_count = listed;
    fitted.omitted_count += message->alerts_count - listed;

    for (size_t i = 1; i < listed; i++)
        add_alert_details(&fitter, &fitted.alerts[i], fair_share(&fitter, listed - i));

    for (size_t i = 0; i < fitter.parts_count; i++)
        grow(&fitter, &fitter.parts[i], SIZE_MAX);
    return fitted;
}

/* ---- Writing ---- */

static void write_line(struct buf *out, enum message_format format, struct str text,
                       enum weight weight)
{
    if (text.n == 0)
        return;
    const struct message_layout layout = message_layout_of(format);
    buf_c(out, weight == BOLD ? layout.bold_start : "");
    message_write_text(out, format, text);
    buf_c(out, weight == BOLD ? layout.bold_end : "");
    buf_c(out, layout.line_break);
}

static void write_links(struct buf *out, enum message_format format, const struct message *message)
{
    const struct message_layout layout = message_layout_of(format);
    const size_t start = out->n;
    for (size_t i = 0; i < MESSAGE_LINKS; i++) {
        if (message->links[i].url.n == 0)
            continue;
        buf_c(out, out->n > start ? layout.link_separator : "");
        message_write_link(out, format, message->links[i]);
    }
    buf_c(out, out->n > start ? layout.line_break : "");
}

static void write_alert(struct buf *out, enum message_format format,
                        const struct message_alert *alert)
{
    const struct str texts[] = { alert->name,        alert->acknowledged, alert->summary,
                                 alert->description, alert->annotations,  alert->labels };
    const char *separator = "";
    buf_c(out, alert_marker(alert));
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (texts[i].n == 0)
            continue;
        buf_c(out, separator);
        message_write_text(out, format, texts[i]);
        separator = SEPARATOR;
    }
    if (alert->runbook_url.n > 0) {
        buf_c(out, separator);
        message_write_link(out, format,
                           (struct message_link){ STR("Runbook"), alert->runbook_url });
    }
    buf_c(out, message_layout_of(format).line_break);
}

struct str message_text(struct arena *arena, const struct message *message,
                        enum message_format format, unsigned parts)
{
    const struct message fitted = message_fit(arena, message, format, parts);
    struct buf out = { 0 };
    size_t next = 0;
    write_line(&out, format, fitted.title, BOLD);
    write_line(&out, format, fitted.reason, BOLD);
    while (next < min_size(fitted.alerts_count, LEADING_ALERTS_MAX) &&
           fitted.alerts[next].is_change)
        write_alert(&out, format, &fitted.alerts[next++]);

    write_line(&out, format, fitted.description, REGULAR);
    write_links(&out, format, &fitted);
    write_line(&out, format, fitted.period, REGULAR);
    write_line(&out, format, fitted.annotations, REGULAR);

    while (next < fitted.alerts_count)
        write_alert(&out, format, &fitted.alerts[next++]);
    if (fitted.omitted_count > 0)
        write_line(&out, format, arena_printf(arena, "and %zu more", fitted.omitted_count),
                   REGULAR);
    write_line(&out, format, fitted.labels, REGULAR);
    return str_trim(arena_str_take(arena, &out));
}

struct str message_footer(struct arena *arena, const struct message *message,
                          enum message_format format, struct str text)
{
    struct fitter fitter = { .arena = arena,
                             .format = format,
                             .layout = message_layout_of(format) };
    const char *line_break = text.n > 0 ? fitter.layout.line_break : "";
    const size_t used = message_size(format, text) + size_of(&fitter, line_break);
    if (used >= fitter.layout.size_max)
        return STR_EMPTY;
    fitter.left = fitter.layout.size_max - used;

    struct message footer = *message;
    if (str_contains(text, footer.reason))
        footer.reason = STR_EMPTY;
    add_line(&fitter, &footer.reason, BOLD, SIZE_MAX);
    if (fitter.parts_count > 0 && !str_eq(footer.reason, message->reason))
        return STR_EMPTY;

    for (size_t i = 0; i < MESSAGE_LINKS; i++)
        if (str_contains(text, footer.links[i].url))
            footer.links[i].url = STR_EMPTY;
    add_links(&fitter, &footer, SIZE_MAX);

    struct buf out = { 0 };
    buf_c(&out, line_break);
    write_line(&out, format, footer.reason, BOLD);
    write_links(&out, format, &footer);
    while (out.n > 0 && out.p[out.n - 1] == '\n')
        buf_truncate(&out, out.n - 1);
    return arena_str_take(arena, &out);
}
