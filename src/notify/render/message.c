/* Selects the content of an actionable message from the alerts of a notification.
 *
 * What all alerts share is stated once, and the list of alerts has only their differences. The
 * alerts that caused the notification come first, and so do the labels that say what is affected.
 * The first firing alert supplies the name and the summary in the title.
 *
 * Labels and annotations can hold anything, so every text is cleaned. It is cut only beyond what
 * any service could show, which bounds the work. message_fit() decides what is shown. */
#include "notify/render/message.h"

#include "alert/naming.h"
#include "alert/page.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/severity.h"

#include <stdlib.h>

/* These sizes are in bytes. They leave room in the title for what follows. */
#define TITLE_NAME_MAX   150
#define TITLE_CHANGE_MAX 100
#define TITLE_VALUE_MAX  64

/* A route can group by all labels, which would fill the title. */
#define TITLE_GROUP_LABELS_MAX 3

#define RESPONDERS_MAX 3
#define COMMENT_MAX    500 /* In bytes. */
#define TIME_LAYOUT    STR("2006-01-02 15:04 UTC")

/* ---- Texts ---- */

/* Appends the text as valid UTF-8. Newlines become `newline`, and other control characters become
 * spaces. */
static void append_clean(struct buf *out, struct str text, char newline)
{
    const size_t start = out->n;
    utf8_append_valid(out, str_sub(utf8_trim(text), 0, MESSAGE_SIZE_MAX + 1));
    for (size_t i = start; i < out->n; i++) {
        if (out->p[i] == '\n')
            out->p[i] = newline;
        else if ((unsigned char)out->p[i] < ' ' || out->p[i] == '\x7f')
            out->p[i] = ' ';
    }
}

static struct str clean_text(struct arena *arena, struct str text, char newline)
{
    struct buf out = { 0 };
    append_clean(&out, text, newline);
    return arena_str_take(arena, &out);
}

/* Returns the text as one line of at most bytes_max. */
static struct str short_line(struct arena *arena, struct str text, size_t bytes_max)
{
    return message_shorten(arena, MESSAGE_PLAIN, clean_text(arena, text, ' '), bytes_max);
}

/* ---- Labels ---- */

/* Appends name=value, after a comma unless the text is empty. */
static void append_label(struct buf *text, struct label label)
{
    buf_c(text, text->n > 0 ? ", " : "");
    append_clean(text, label.name, ' ');
    buf_byte(text, '=');
    append_clean(text, label.value, ' ');
}

/* Returns the common labels other than alertname as "a=1, b=2", ranked as those of `alert`. */
static struct str common_labels_text(struct arena *arena, const struct render_alert *alert,
                                     struct labels common)
{
    const struct ranked_labels ranked = naming_rank_labels(arena, alert->labels);
    struct buf text = { 0 };
    for (size_t i = 0; i < ranked.n && text.n <= MESSAGE_SIZE_MAX; i++)
        if (labels_has(common, ranked.v[i].name) && !naming_is_internal(ranked.v[i].name))
            append_label(&text, ranked.v[i]);
    return arena_str_take(arena, &text);
}

/* Returns a hash of the labels that are not internal. */
static uint64_t hash_visible_labels(struct labels labels)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < labels.n; i++)
        if (!naming_is_internal(labels.v[i].name))
            hash = str_hash(labels.v[i].value, str_hash(labels.v[i].name, hash));
    return hash | 1;
}

static bool has_internal_label(const struct render_data *data)
{
    for (size_t i = 0; i < data->alerts_count; i++)
        for (size_t k = 0; k < data->alerts[i]->labels.n; k++)
            if (naming_is_internal(data->alerts[i]->labels.v[k].name))
                return true;
    return false;
}

/* Adds hash_visible_labels() to `twins` for the alerts that differ only in internal labels. */
static void find_twins(const struct render_data *data, struct map64 *twins)
{
    if (!has_internal_label(data))
        return;
    struct map64 seen = { 0 };
    for (size_t i = 0; i < data->alerts_count; i++) {
        const uint64_t hash = hash_visible_labels(data->alerts[i]->labels);
        if (map64_put(&seen, hash, twins))
            map64_put(twins, hash, twins);
    }
    map64_deinit(&seen);
}

/* Divides the labels that are not common between the name of a listed alert and its details. The
 * name has what is affected, or else the first label that differs. */
static void name_listed_alert(struct arena *arena, struct message_alert *item, struct labels labels,
                              struct labels common, const struct map64 *twins)
{
    const struct ranked_labels ranked = naming_rank_labels(arena, labels);
    const bool needs_internal = twins->count > 0 && map64_get(twins, hash_visible_labels(labels));
    struct buf name = { 0 }, first = { 0 }, rest = { 0 };
    if (!labels_has(common, STR("alertname")))
        append_clean(&name, labels_get(labels, STR("alertname")), ' ');

    for (size_t i = 0; i < ranked.n && rest.n <= MESSAGE_SIZE_MAX; i++) {
        const bool is_first = i < ranked.affected_count || name.n + first.n == 0;
        if (!labels_has(common, ranked.v[i].name) &&
            (needs_internal || !naming_is_internal(ranked.v[i].name)))
            append_label(is_first ? &first : &rest, ranked.v[i]);
    }
    buf_c(&name, name.n > 0 && first.n > 0 ? " on " : "");
    buf_str(&name, arena_str_take(arena, &first));
    if (name.n == 0)
        append_clean(&name, naming_alert_text(arena, labels), ' ');
    item->name = arena_str_take(arena, &name);
    item->labels = arena_str_take(arena, &rest);
}

/* ---- One alert ---- */

static bool is_firing(const struct render_alert *alert)
{
    return str_eq(alert->status, STR("firing"));
}

static struct str annotation(const struct render_alert *alert, const char *name)
{
    return utf8_trim(labels_get(alert->annotations, str_c(name)));
}

static struct str summary_of(const struct render_alert *alert)
{
    return annotation(alert, "summary");
}

static struct str description_of(const struct render_alert *alert)
{
    const struct str description = annotation(alert, "description");
    return description.n > 0 ? description : annotation(alert, "message");
}

static struct str runbook_of(struct arena *arena, const struct render_alert *alert)
{
    const struct str url = message_url(arena, annotation(alert, "runbook_url"));
    return url.n > 0 ? url : message_url(arena, annotation(alert, "runbook"));
}

/* Returns "name: value" for each of `annotations` that is not in `excluded` and is not the alert's
 * summary, description or runbook link. Internal ones are left out. */
static struct str annotations_text(struct arena *arena, const struct render_alert *alert,
                                   struct labels annotations, struct labels excluded,
                                   const char *separator)
{
    const struct str summary = summary_of(alert), description = description_of(alert);
    const struct str runbook_url = runbook_of(arena, alert);
    struct buf text = { 0 };
    for (size_t i = 0; i < annotations.n && text.n <= MESSAGE_SIZE_MAX; i++) {
        const struct str name = annotations.v[i].name, value = utf8_trim(annotations.v[i].value);
        if (value.n == 0 || labels_has(excluded, name) || str_eq(value, summary) ||
            str_eq(value, description) || naming_is_internal(name))
            continue;
        if (runbook_url.n > 0 && str_eq(message_url(arena, value), runbook_url))
            continue;

        buf_c(&text, text.n > 0 ? separator : "");
        append_clean(&text, name, ' ');
        buf_c(&text, ": ");
        append_clean(&text, value, ' ');
    }
    return arena_str_take(arena, &text);
}

/* ---- Disclosure ---- */

static bool is_disclosed(const struct render_disclosure *disclosure, enum render_text_kind kind,
                         struct label text)
{
    if (kind == RENDER_TEXT_LABEL && str_eq(text.name, STR("alertname")))
        return true;
    const uint64_t hash = render_text_hash(kind, text);
    return disclosure->texts_count > 0 &&
           bsearch(&hash, disclosure->texts, disclosure->texts_count, sizeof hash, mem_compare_u64);
}

static struct labels select_disclosed(struct arena *arena, const struct render_data *data,
                                      enum render_text_kind kind, struct labels all)
{
    if (!data->disclosure)
        return all;
    struct label *selected = arena_alloc_array(arena, all.n, sizeof *selected);
    size_t count = 0;
    for (size_t i = 0; i < all.n; i++)
        if (is_disclosed(data->disclosure, kind, all.v[i]))
            selected[count++] = all.v[i];
    return (struct labels){ selected, count };
}

/* Returns the alert without what data->disclosure leaves out. Every text of an alert must pass
 * through this before it is shown. */
static const struct render_alert *disclosed(struct arena *arena, const struct render_data *data,
                                            const struct render_alert *alert)
{
    if (!data->disclosure)
        return alert;
    struct render_alert *copy = ARENA_NEW(arena, struct render_alert);
    *copy = *alert;
    copy->labels = select_disclosed(arena, data, RENDER_TEXT_LABEL, alert->labels);
    copy->annotations = select_disclosed(arena, data, RENDER_TEXT_ANNOTATION, alert->annotations);
    if (!is_disclosed(data->disclosure, RENDER_TEXT_SOURCE,
                      (struct label){ STR_EMPTY, alert->generator_url }))
        copy->generator_url = STR_EMPTY;
    if (!data->disclosure->shows_reason)
        copy->ack = NULL;
    return copy;
}

/* Returns a hash of the disclosed texts that are not common, or 0 if there are none. */
static uint64_t hash_differences(const struct render_disclosure *disclosure,
                                 enum render_text_kind kind, struct labels texts,
                                 struct labels common)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < texts.n; i++)
        if (!labels_has(common, texts.v[i].name) && is_disclosed(disclosure, kind, texts.v[i]))
            hash += render_text_hash(kind, texts.v[i]);
    return hash;
}

/* Returns false if the line of an alert in a substitute would have only what all alerts share, or
 * would repeat one of `lines`. Otherwise, it adds the line to them. */
static bool has_own_line(const struct render_data *data, const struct render_alert *alert,
                         struct map64 *lines)
{
    if (!data->disclosure)
        return true;
    const uint64_t hash =
        hash_differences(data->disclosure, RENDER_TEXT_LABEL, alert->labels, data->common_labels) +
        hash_differences(data->disclosure, RENDER_TEXT_ANNOTATION, alert->annotations,
                         data->common_annotations);
    return hash != 0 && !map64_put(lines, str_hash(alert->status, hash) | 1, lines);
}

/* ---- The message ---- */

struct ranked_alert {
    const struct render_alert *alert;
    enum severity severity;
    size_t index; /* In the notification. */
};

/* The facts that need a pass over all alerts. */
struct survey {
    struct ranked_alert *ranked;     /* All alerts, in the order of the list. */
    const struct render_alert *lead; /* The first firing one, or else the first, as disclosed(). */
    size_t firing_count, no_data_count;
    wall_ms no_data_since;
    bool summaries_differ, descriptions_differ;
    struct str comment;           /* That of all acknowledgements, or empty if they differ. */
    struct wire_time first_start; /* Of the firing alerts. */
    struct wire_time last_end;    /* Of the resolved alerts. */
};

static int compare_ranks(const void *a, const void *b)
{
    const struct ranked_alert *x = a, *y = b;
    if (x->alert->is_change != y->alert->is_change)
        return x->alert->is_change ? -1 : 1;
    if (is_firing(x->alert) != is_firing(y->alert))
        return is_firing(x->alert) ? -1 : 1;
    if (x->severity != y->severity)
        return x->severity < y->severity ? -1 : 1;
    return (x->index > y->index) - (x->index < y->index);
}

/* Moves the most severe firing alert to the second place if it is worse than the first alert, so
 * that many minor changes cannot push it out of the message. */
static void promote_most_severe(struct ranked_alert *ranked, size_t count)
{
    size_t worst = 0;
    for (size_t i = 1; i < count; i++)
        if (is_firing(ranked[i].alert) && ranked[i].severity < ranked[worst].severity)
            worst = i;
    if (worst < 2)
        return;
    const struct ranked_alert promoted = ranked[worst];
    memmove(ranked + 2, ranked + 1, (worst - 1) * sizeof *ranked);
    ranked[1] = promoted;
}

static struct ranked_alert *rank_alerts(struct arena *arena, const struct render_data *data)
{
    struct ranked_alert *ranked = arena_alloc_array(arena, data->alerts_count, sizeof *ranked);
    for (size_t i = 0; i < data->alerts_count; i++) {
        const struct render_alert *alert = data->alerts[i];
        const enum severity severity = severity_rank(labels_get(alert->labels, STR("severity")));
        ranked[i] = (struct ranked_alert){ alert, severity, i };
    }
    mem_sort(ranked, data->alerts_count, sizeof *ranked, compare_ranks);
    promote_most_severe(ranked, data->alerts_count);
    return ranked;
}

const size_t *message_rank_alerts(struct arena *arena, const struct render_data *data, size_t count)
{
    const struct ranked_alert *ranked = rank_alerts(arena, data);
    size_t *indexes = arena_alloc_array(arena, count, sizeof *indexes);
    for (size_t i = 0; i < count; i++)
        indexes[i] = ranked[i].index;
    return indexes;
}

static struct str common_comment(const struct render_data *data)
{
    const struct notification_ack *first = NULL;
    for (size_t i = 0; i < data->alerts_count; i++) {
        const struct notification_ack *ack = data->alerts[i]->ack;
        if (!first)
            first = ack;
        else if (ack && !str_eq(ack->comment, first->comment))
            return STR_EMPTY;
    }
    return first ? first->comment : STR_EMPTY;
}

static struct survey survey_alerts(struct arena *arena, const struct render_data *data)
{
    /* The data of `tocsinctl template render` may have no alerts. */
    static const struct render_alert no_alert;
    struct survey survey = { .lead = &no_alert, .comment = common_comment(data) };
    survey.ranked = rank_alerts(arena, data);
    for (size_t i = 0; i < data->alerts_count && !is_firing(survey.lead); i++)
        if (i == 0 || is_firing(survey.ranked[i].alert))
            survey.lead = survey.ranked[i].alert;

    const struct render_alert *first = survey.lead;
    const struct str summary = summary_of(first), description = description_of(first);
    survey.first_start = first->starts_at;
    survey.last_end = first->ends_at;
    for (size_t i = 0; i < data->alerts_count; i++) {
        const struct render_alert *alert = data->alerts[i];
        survey.summaries_differ |= !str_eq(summary_of(alert), summary);
        survey.descriptions_differ |= !str_eq(description_of(alert), description);
        if (alert->no_data_since) {
            if (survey.no_data_count == 0 || alert->no_data_since < survey.no_data_since)
                survey.no_data_since = alert->no_data_since;
            survey.no_data_count++;
        }
        if (is_firing(alert)) {
            survey.firing_count++;
            if (wire_time_cmp(alert->starts_at, survey.first_start) < 0)
                survey.first_start = alert->starts_at;
        } else if (wire_time_cmp(alert->ends_at, survey.last_end) > 0) {
            survey.last_end = alert->ends_at;
        }
    }
    survey.lead = disclosed(arena, data, first);
    return survey;
}

static struct str status_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    if (data->origin.is_announcement)
        return STR("ANNOUNCEMENT");
    const size_t no_data_count = survey->no_data_count;
    if (survey->firing_count == 0 && no_data_count > 0 && no_data_count < data->alerts_count)
        return arena_printf(arena, "RESOLVED, %zu WITH NO DATA", no_data_count);
    if (survey->firing_count == 0)
        return no_data_count > 0 ? STR("RESOLVED, NO DATA") : STR("RESOLVED");

    const struct str no_data =
        no_data_count > 0 ? arena_printf(arena, ", %zu RESOLVED WITH NO DATA", no_data_count)
                          : STR("");
    return arena_printf(arena, "FIRING:%zu%s%s%s", survey->firing_count,
                        data->origin.step > 0 ? ", ESCALATED" : "",
                        data->origin.failed_receiver.n > 0 ? ", FALLBACK" : "", no_data.p);
}

/* Names the lead alert. The parentheses have its severity, the grouping labels that the name lacks,
 * so that groups have different titles, and the number of further alerts. */
static struct str name_text(struct arena *arena, const struct render_data *data,
                            const struct survey *survey)
{
    const struct labels labels = survey->lead->labels;
    const struct ranked_labels ranked = naming_rank_labels(arena, labels);
    struct buf notes = { 0 };
    buf_str(&notes, short_line(arena, labels_get(labels, STR("severity")), TITLE_VALUE_MAX));
    for (size_t i = 0, shown = 0; i < ranked.n && shown < TITLE_GROUP_LABELS_MAX; i++) {
        const struct label label = ranked.v[i];
        if (!labels_has(data->group_labels, label.name) || str_eq(label.name, STR("severity")) ||
            naming_shows_label(&ranked, label.name) || naming_is_internal(label.name))
            continue;
        append_label(&notes, (struct label){ short_line(arena, label.name, TITLE_VALUE_MAX),
                                             short_line(arena, label.value, TITLE_VALUE_MAX) });
        shown++;
    }

    const size_t count = survey->firing_count > 0 ? survey->firing_count : data->alerts_count;
    if (count > 1)
        buf_printf(&notes, "%s+%zu more", notes.n > 0 ? ", " : "", count - 1);
    const struct str name = short_line(arena, naming_alert_text(arena, labels), TITLE_NAME_MAX);
    const struct str text = arena_str_take(arena, &notes);
    return text.n > 0 ? arena_printf(arena, "%.*s (%.*s)", STR_ARG(name), STR_ARG(text)) : name;
}

/* Names the first change, and counts the others of its kind. */
static struct str change_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    if (data->alerts_count < 2 || !survey->ranked[0].alert->is_change)
        return STR_EMPTY;
    const struct render_alert *first = disclosed(arena, data, survey->ranked[0].alert);
    struct buf text = { 0 };
    buf_c(&text, is_firing(first) ? "New: " : "Resolved: ");
    buf_str(&text, short_line(arena, naming_alert_text(arena, first->labels), TITLE_CHANGE_MAX));

    size_t others = 0;
    for (size_t i = 1; i < data->alerts_count; i++)
        if (survey->ranked[i].alert->is_change &&
            is_firing(survey->ranked[i].alert) == is_firing(first))
            others++;
    if (others > 0)
        buf_printf(&text, " and %zu more", others);
    return arena_str_take(arena, &text);
}

/* Returns a text such as "DiskFull on db1 (critical): The disk is full". A pager or a lock screen
 * may show only its start, so the summary, which many alerts share, comes last. */
static struct str subject_text(struct arena *arena, const struct message *message,
                               const struct survey *survey)
{
    struct buf text = { 0 };
    if (message->change.n > 0 && is_firing(survey->ranked[0].alert))
        buf_c(&text, "New: ");
    else if (message->change.n > 0 && message->is_firing)
        buf_printf(&text, "%.*s · Still firing: ", STR_ARG(message->change));
    buf_str(&text, message->name);
    if (message->summary.n > 0)
        buf_printf(&text, ": %.*s", STR_ARG(message->summary));
    return arena_str_take(arena, &text);
}

/* Returns the description that all alerts share. A summary that is too long for the title precedes
 * it. */
static struct str description_text(struct arena *arena, const struct survey *survey,
                                   struct str title)
{
    const struct str summary = clean_text(arena, summary_of(survey->lead), ' ');
    struct buf text = { 0 };
    if (!survey->summaries_differ && summary.n > 0 && !str_ends(title, summary)) {
        append_clean(&text, summary_of(survey->lead), '\n');
        buf_byte(&text, '\n');
    }
    if (!survey->descriptions_differ)
        append_clean(&text, description_of(survey->lead), '\n');
    return str_trim(arena_str_take(arena, &text));
}

/* Appends the comment of an acknowledgement, if there is one, in quotes after `before`. */
static void append_comment(struct arena *arena, struct buf *text, const char *before,
                           struct str comment)
{
    const struct str line = short_line(arena, comment, COMMENT_MAX);
    if (line.n > 0)
        buf_printf(text, "%s\"%.*s\"", before, STR_ARG(line));
}

/* Appends the comments of the first acknowledgements. Unless all have the same one, each names its
 * responder. */
static void append_comments(struct arena *arena, struct buf *text, const struct render_data *data,
                            const struct survey *survey)
{
    append_comment(arena, text, " Note: ", survey->comment);
    struct str comments[RESPONDERS_MAX];
    size_t count = 0;
    for (size_t i = 0; survey->comment.n == 0 && i < data->alerts_count; i++) {
        const struct notification_ack *ack = survey->ranked[i].alert->ack;
        if (!ack || ack->comment.n == 0 || count == RESPONDERS_MAX ||
            str_among(comments, count, ack->comment))
            continue;
        comments[count++] = ack->comment;
        const struct str name = short_line(arena, ack->responder, TITLE_VALUE_MAX);
        append_comment(arena, text, arena_printf(arena, " Note (%.*s): ", STR_ARG(name)).p,
                       ack->comment);
    }
}

enum ack_state { ACK_CURRENT, ACK_ENDED };

/* Appends a sentence such as "1 of 2 firing alerts is acknowledged by ann until 2030-01-31 07:15
 * UTC.", unless no acknowledgement has the state. It also counts the alerts that the list omits. */
static void append_responders(struct arena *arena, struct buf *text, const struct render_data *data,
                              const struct survey *survey, enum ack_state state)
{
    struct str names[RESPONDERS_MAX];
    size_t count = 0, names_count = 0;
    bool has_more_names = false, ends_differ = false;
    struct go_time first_end = { 0 };
    for (size_t i = 0; i < data->alerts_count; i++) {
        const struct notification_ack *ack = survey->ranked[i].alert->ack;
        if (!ack || ack->has_ended != (state == ACK_ENDED))
            continue;
        ends_differ |= count > 0 && wire_time_cmp(ack->expires_at, first_end.t) != 0;
        if (count == 0 || wire_time_cmp(ack->expires_at, first_end.t) < 0)
            first_end.t = ack->expires_at;
        count++;

        if (str_among(names, names_count, ack->responder))
            continue;
        if (names_count < RESPONDERS_MAX)
            names[names_count++] = ack->responder;
        else
            has_more_names = true;
    }
    if (count == 0)
        return;

    static const char *const verbs[][2] = {
        [ACK_CURRENT] = { "is", "are" }, [ACK_ENDED] = { "was", "were" }
    };
    buf_c(text, text->n > 0 && text->p[text->n - 1] != ' ' ? " " : "");
    if (count == survey->firing_count)
        buf_c(text, state == ACK_ENDED ? "Was acknowledged by " : "Acknowledged by ");
    else
        buf_printf(text, "%zu of %zu firing alerts %s acknowledged by ", count,
                   survey->firing_count, verbs[state][count > 1]);
    for (size_t i = 0; i < names_count; i++) {
        if (i > 0)
            buf_c(text, i + 1 == names_count && !has_more_names ? " and " : ", ");
        buf_str(text, short_line(arena, names[i], TITLE_VALUE_MAX));
    }
    buf_c(text, has_more_names ? " and others" : "");
    buf_c(text, ends_differ ? " until at least " : " until ");
    go_time_format(text, TIME_LAYOUT, &first_end);
    buf_byte(text, '.');
}

static bool has_ended_ack(const struct render_data *data)
{
    for (size_t i = 0; i < data->alerts_count; i++)
        if (data->alerts[i]->ack && data->alerts[i]->ack->has_ended)
            return true;
    return false;
}

static struct str reason_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    const struct notification_origin *origin = &data->origin;
    struct buf text = { 0 };
    if (origin->step > 0) {
        const struct str from = clean_text(arena, origin->escalated_from, ' ');
        buf_printf(&text, "Escalation step %u from %.*s: %s after ", (unsigned)origin->step,
                   STR_ARG(from), has_ended_ack(data) ? "still firing" : "not acknowledged");
        duration_write(&text, origin->step_after_ms);
        buf_c(&text, ". ");
    }

    if (origin->failed_receiver.n > 0) {
        const struct str from = clean_text(arena, origin->failed_receiver, ' ');
        buf_printf(&text, "Fallback: delivery to %.*s ", STR_ARG(from));
        if (origin->failure.cause)
            buf_printf(&text, "failed (%s: %s). ", origin->failure.integration,
                       origin->failure.cause);
        else
            buf_c(&text, "did not succeed in time. ");
    }

    if (origin->disagreement.n > 0)
        buf_printf(&text, "The replicas disagree: %.*s. ",
                   STR_ARG(short_line(arena, origin->disagreement, COMMENT_MAX)));

    append_responders(arena, &text, data, survey, ACK_CURRENT);
    append_responders(arena, &text, data, survey, ACK_ENDED);
    append_comments(arena, &text, data, survey);
    return str_trim(arena_str_take(arena, &text));
}

static struct str no_data_text(struct arena *arena, const struct render_data *data,
                               const struct survey *survey)
{
    struct buf text = { 0 };
    if (survey->no_data_count < data->alerts_count)
        buf_printf(&text, "For %zu of the resolved alerts, data", survey->no_data_count);
    else
        buf_c(&text, "Data");
    buf_c(&text, " has been missing since ");
    go_time_format(&text, TIME_LAYOUT,
                   &(struct go_time){ .t = wire_time_from_ms(survey->no_data_since) });
    buf_c(&text, ", so the problem may persist.");
    return arena_str_take(arena, &text);
}

static void add_to_reason(struct arena *arena, struct message *message, struct str sentence)
{
    const struct str parts[] = { message->reason, STR(" "), sentence };
    message->reason = str_trim(arena_concat(arena, parts, ARRAY_LEN(parts)));
}

static struct str period_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    const bool has_firing = survey->firing_count > 0;
    const struct go_time time = { .t = has_firing ? survey->first_start : survey->last_end };
    struct buf text = { 0 };
    if (!data->origin.is_announcement)
        buf_c(&text, has_firing ? "Started " : "Ended ");
    go_time_format(&text, TIME_LAYOUT, &time);
    if (has_firing && survey->firing_count < data->alerts_count)
        buf_printf(&text, "; %zu resolved", data->alerts_count - survey->firing_count);
    return arena_str_take(arena, &text);
}

/* A new alert without a runbook must not hide that of the others. */
static struct str first_runbook(struct arena *arena, const struct render_data *data,
                                const struct survey *survey)
{
    const struct str url = runbook_of(arena, survey->lead);
    for (size_t i = 0; i < data->alerts_count && url.n == 0; i++) {
        const struct render_alert *alert = survey->ranked[i].alert;
        if (is_firing(alert) && runbook_of(arena, alert).n > 0)
            return runbook_of(arena, disclosed(arena, data, alert));
    }
    return url;
}

static void add_links(struct arena *arena, struct message *message, const struct render_data *data,
                      const struct survey *survey)
{
    if (data->origin.is_announcement) {
        message->group_url = message_url(arena, survey->lead->generator_url);
        message->links[MESSAGE_LINK_PAGE] =
            (struct message_link){ STR("View"), message->group_url };
        return;
    }

    const struct render_links links = render_data_links(arena, data);
    message->group_url = message_url(arena, links.group);
    message->links[MESSAGE_LINK_PAGE] =
        message->is_firing
            ? (struct message_link){ STR("Acknowledge"), message_url(arena, links.ack) }
            : (struct message_link){ STR("View"), message->group_url };
    message->links[MESSAGE_LINK_RUNBOOK] =
        (struct message_link){ STR("Runbook"), first_runbook(arena, data, survey) };
    const bool is_page = page_is_alert(data->group_labels);
    if (!is_page)
        message->links[MESSAGE_LINK_SILENCE] =
            (struct message_link){ STR("Silence"), message_url(arena, links.silence) };
    message->links[MESSAGE_LINK_SOURCE] =
        (struct message_link){ is_page ? STR("Incident") : STR("Source"),
                               message_url(arena, survey->lead->generator_url) };
}

/* Lists the alerts. It stops adding details, and then alerts, once no format could show more. */
static void add_alerts(struct arena *arena, struct message *message, const struct render_data *data,
                       const struct survey *survey)
{
    size_t capacity = 0, names_size = 0, details_size = 0;
    struct map64 twins = { 0 }, lines = { 0 };
    find_twins(data, &twins);
    for (size_t i = 0; i < data->alerts_count && names_size <= MESSAGE_SIZE_MAX; i++) {
        if (!has_own_line(data, survey->ranked[i].alert, &lines))
            continue;
        const struct render_alert *alert = disclosed(arena, data, survey->ranked[i].alert);
        struct message_alert item = { .is_resolved = !is_firing(alert),
                                      .is_change = alert->is_change };
        name_listed_alert(arena, &item, alert->labels, data->common_labels, &twins);
        if (alert->ack) {
            struct buf text = { 0 };
            buf_c(&text, alert->ack->has_ended ? "was acknowledged by " : "acknowledged by ");
            buf_str(&text, short_line(arena, alert->ack->responder, TITLE_VALUE_MAX));
            if (survey->comment.n == 0 && details_size <= MESSAGE_SIZE_MAX)
                append_comment(arena, &text, ": ", alert->ack->comment);
            item.acknowledged = arena_str_take(arena, &text);
        }
        if (details_size > MESSAGE_SIZE_MAX) {
            item.labels = STR_EMPTY;
        } else {
            if (survey->summaries_differ)
                item.summary = clean_text(arena, summary_of(alert), ' ');
            if (survey->descriptions_differ)
                item.description = clean_text(arena, description_of(alert), ' ');
            item.annotations =
                annotations_text(arena, alert, alert->annotations, data->common_annotations, " · ");
            item.runbook_url = runbook_of(arena, alert);
            if (str_eq(item.runbook_url, message->links[MESSAGE_LINK_RUNBOOK].url))
                item.runbook_url = STR_EMPTY;
        }

        if (data->origin.is_announcement)
            item = (struct message_alert){ .name = clean_text(arena, summary_of(alert), ' '),
                                           .description = item.description };
        names_size += strlen("• \n") + item.name.n;
        details_size += item.summary.n + item.description.n + item.annotations.n +
                        item.runbook_url.n + item.labels.n + item.acknowledged.n;
        ARENA_RESERVE(arena, message->alerts, capacity, message->alerts_count + 1);
        message->alerts[message->alerts_count++] = item;
    }
    map64_deinit(&twins);
    map64_deinit(&lines);
    if (message->alerts_count > 0)
        message->omitted_count = data->alerts_count - message->alerts_count;
}

const struct message *message_build(struct arena *arena, const struct render_data *data)
{
    const struct survey survey = survey_alerts(arena, data);
    const struct labels common_annotations =
        select_disclosed(arena, data, RENDER_TEXT_ANNOTATION, data->common_annotations);
    struct message *message = ARENA_NEW(arena, struct message);
    *message = (struct message){
        .is_firing = survey.firing_count > 0,
        .status = status_text(arena, data, &survey),
        .name = name_text(arena, data, &survey),
        .summary = short_line(arena, summary_of(survey.lead), MESSAGE_TITLE_MAX),
        .change = change_text(arena, data, &survey),
        .labels = common_labels_text(arena, survey.lead, data->common_labels),
        .annotations = annotations_text(arena, survey.lead, common_annotations,
                                        /*excluded=*/(struct labels){ 0 }, "\n"),
        .period = period_text(arena, data, &survey),
        .origin = data->origin,
        .no_data_count = survey.no_data_count,
        .no_data_since = survey.no_data_since,
    };
    if (data->origin.is_announcement) {
        /* The labels of its alerts only identify them. */
        message->name = message->summary;
        message->summary = message->labels = STR_EMPTY;
    }
    message->subject = subject_text(arena, message, &survey);
    message->title =
        message_title(arena, MESSAGE_PLAIN, message->status, message->subject, MESSAGE_TITLE_MAX);
    message->description = description_text(arena, &survey, message->title);
    if (message->is_firing && (!data->disclosure || data->disclosure->shows_reason))
        message->reason = reason_text(arena, data, &survey);
    if (survey.no_data_count > 0)
        add_to_reason(arena, message, no_data_text(arena, data, &survey));
    if (data->substitute_reason.n > 0)
        add_to_reason(arena, message, data->substitute_reason);

    add_links(arena, message, data, &survey);
    if (data->alerts_count > 1)
        add_alerts(arena, message, data, &survey);
    return message;
}

/* ---- Templates and webhooks ---- */

/* Returns a map with a copy of the entries, which must be sorted by key. */
static struct tval dict_value(struct arena *arena, const struct tval_entry *entries, size_t count)
{
    struct tval_entry *copy = arena_alloc_array(arena, count, sizeof *copy);
    memcpy(copy, entries, count * sizeof *copy);
    return tval_ref(&tval_dict_class, copy, count);
}

/* Gives an unset string a valid pointer, which template functions may pass to the C library. */
static struct tval text_value(struct str text)
{
    return tval_str(text.n > 0 ? text : STR(""));
}

struct tval message_template_value(struct arena *arena, const struct message *full)
{
    const struct message fitted =
        message_fit(arena, full, MESSAGE_EMAIL_HTML, MESSAGE_WITH_TITLE | MESSAGE_WITH_LINKS);
    const struct message *message = &fitted;

    struct tval *links = arena_alloc_array(arena, MESSAGE_LINKS, sizeof *links);
    size_t links_count = 0;
    for (size_t i = 0; i < MESSAGE_LINKS; i++) {
        const struct tval_entry link[] = {
            { STR("Label"), text_value(message->links[i].label) },
            { STR("URL"), text_value(message->links[i].url) },
        };
        if (message->links[i].url.n > 0)
            links[links_count++] = dict_value(arena, link, ARRAY_LEN(link));
    }

    struct tval *alerts = arena_alloc_array(arena, message->alerts_count, sizeof *alerts);
    for (size_t i = 0; i < message->alerts_count; i++) {
        const struct message_alert *item = &message->alerts[i];
        const struct tval_entry alert[] = {
            { STR("Acknowledged"), text_value(item->acknowledged) },
            { STR("Annotations"), text_value(item->annotations) },
            { STR("Description"), text_value(item->description) },
            { STR("Labels"), text_value(item->labels) },
            { STR("Name"), text_value(item->name) },
            { STR("New"), tval_bool(item->is_change && !item->is_resolved) },
            { STR("Resolved"), tval_bool(item->is_resolved) },
            { STR("RunbookURL"), text_value(item->runbook_url) },
            { STR("Summary"), text_value(item->summary) },
        };
        alerts[i] = dict_value(arena, alert, ARRAY_LEN(alert));
    }

    const struct tval_entry entries[] = {
        { STR("Alerts"), tval_ref(&tval_list_class, alerts, message->alerts_count) },
        { STR("Annotations"), text_value(message->annotations) },
        { STR("Change"), text_value(message->change) },
        { STR("Description"), text_value(message->description) },
        { STR("GroupURL"), text_value(message->group_url) },
        { STR("Labels"), text_value(message->labels) },
        { STR("Links"), tval_ref(&tval_list_class, links, links_count) },
        { STR("Name"), text_value(message->name) },
        { STR("Omitted"), tval_int((int64_t)message->omitted_count) },
        { STR("Period"), text_value(message->period) },
        { STR("Reason"), text_value(message->reason) },
        { STR("Status"), text_value(message->status) },
        { STR("Summary"), text_value(message->summary) },
        { STR("Text"), text_value(message_text(arena, full, MESSAGE_BRIEF, /*parts=*/0)) },
        { STR("Title"), text_value(message->title) },
    };
    return dict_value(arena, entries, ARRAY_LEN(entries));
}

void message_write_json(struct arena *arena, struct json_writer *writer,
                        const struct message *message)
{
    const struct str ack_url =
        message->is_firing ? message->links[MESSAGE_LINK_PAGE].url : STR_EMPTY;
    const struct label texts[] = {
        { STR("title"), message->title },
        { STR("summary"), message->summary },
        { STR("description"),
          message_shorten(arena, MESSAGE_PLAIN, message->description, MESSAGE_SIZE_MAX) },
        { STR("reason"), message->reason },
        { STR("runbookURL"), message->links[MESSAGE_LINK_RUNBOOK].url },
        { STR("groupURL"), message->group_url },
        { STR("ackURL"), ack_url },
        { STR("silenceURL"), message->links[MESSAGE_LINK_SILENCE].url },
    };
    jw_object(writer);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (texts[i].value.n > 0)
            jw_kv(writer, texts[i].name, texts[i].value);

    const struct notification_origin *origin = &message->origin;
    if (origin->step > 0) {
        jw_key_object(writer, STR("escalation"));
        jw_kv(writer, STR("from"), origin->escalated_from);
        jw_kv_u64(writer, STR("step"), origin->step);
        jw_kv_i64(writer, STR("afterSeconds"), origin->step_after_ms / 1000);
        jw_object_end(writer);
    }
    if (origin->failed_receiver.n > 0) {
        jw_key_object(writer, STR("fallback"));
        jw_kv(writer, STR("from"), origin->failed_receiver);
        if (origin->failure.cause) {
            jw_kv(writer, STR("integration"), str_c(origin->failure.integration));
            jw_kv(writer, STR("cause"), str_c(origin->failure.cause));
        }
        jw_object_end(writer);
    }
    if (message->no_data_count > 0) {
        struct buf since = { 0 };
        rfc3339_write_ms(&since, wire_time_from_ms(message->no_data_since));
        jw_key_object(writer, STR("missingData"));
        jw_kv_u64(writer, STR("alerts"), message->no_data_count);
        jw_kv(writer, STR("since"), arena_str_take(arena, &since));
        jw_object_end(writer);
    }
    jw_object_end(writer);
}
