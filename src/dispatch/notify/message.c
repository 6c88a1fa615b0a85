/* Selects the content of an actionable message from the alerts of a notification.
 *
 * The most urgent alert supplies the summary and the runbook. What all alerts share is stated once,
 * and the list of alerts has only their differences. Labels and annotations can hold anything, so
 * every text is cleaned and shortened, and a URL that a service could reject is left out. */
#include "dispatch/notify/message.h"

#include "base/url/url.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/severity.h"

#define LINE_RUNES_MAX        180
#define TITLE_RUNES_MAX       250
#define ANNOTATION_RUNES_MAX  500
#define LABELS_RUNES_MAX      400
#define DESCRIPTION_RUNES_MAX 1500
#define URL_BYTES_MAX         2000

/* ---- Texts and URLs ---- */

/* Returns at most runes_max characters of text, followed by an ellipsis if there are more. Newlines
 * become `newline`, and other control characters become spaces. */
static struct str clean_text(struct arena *arena, struct str text, size_t runes_max, char newline)
{
    text = utf8_trim(text);
    const struct str kept = utf8_prefix(text, runes_max);
    struct buf out = { 0 };
    utf8_append_valid(&out, kept);
    for (size_t i = 0; i < out.n; i++) {
        if (out.p[i] == '\n')
            out.p[i] = newline;
        else if ((unsigned char)out.p[i] < ' ' || out.p[i] == '\x7f')
            out.p[i] = ' ';
    }
    if (kept.n < text.n)
        buf_c(&out, "…");
    return arena_str_take(arena, &out);
}

static struct str clean_line(struct arena *arena, struct str text)
{
    return clean_text(arena, text, LINE_RUNES_MAX, ' ');
}

static bool is_alnum_or(char byte, const char *others)
{
    return ascii_is_alnum(byte) || (byte != '\0' && strchr(others, byte));
}

/* Returns the URL with the bytes escaped that could end a link in some markup. Returns an empty
 * string unless it is an HTTP or HTTPS URL with an ASCII host, no credentials and a usable size. */
static struct str clean_url(struct arena *arena, struct str text)
{
    struct http_url url;
    text = str_trim(text);
    if (text.n > URL_BYTES_MAX || !http_url_parse(arena, text, &url, &(struct err){ 0 }))
        return STR_EMPTY;
    const bool is_http = str_eq(url.scheme, STR("http")) || str_eq(url.scheme, STR("https"));
    if (!is_http || url.has_user || http_url_hostname(&url).n == 0)
        return STR_EMPTY;
    for (size_t i = 0; i < url.host.n; i++)
        if (!is_alnum_or(url.host.p[i], "-._:[]"))
            return STR_EMPTY;

    struct buf out = { 0 };
    buf_printf(&out, "%.*s://%.*s", STR_ARG(url.scheme), STR_ARG(url.host));
    for (size_t i = out.n; i < text.n; i++) {
        if (is_alnum_or(text.p[i], "-._~:/?#@!$&+,;=%"))
            buf_byte(&out, text.p[i]);
        else
            buf_printf(&out, "%%%02X", (unsigned char)text.p[i]);
    }
    const struct str escaped = arena_str_take(arena, &out);
    return escaped.n <= URL_BYTES_MAX ? escaped : STR_EMPTY;
}

/* Returns the labels that `excluded` does not have, as "a=1, b=2". */
static struct str labels_text(struct arena *arena, struct labels labels, struct labels excluded)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < labels.n && utf8_count(buf_view(&text)) <= LABELS_RUNES_MAX; i++) {
        if (labels_has(excluded, labels.v[i].name))
            continue;
        buf_c(&text, text.n > 0 ? ", " : "");
        buf_str(&text, clean_line(arena, labels.v[i].name));
        buf_byte(&text, '=');
        buf_str(&text, clean_line(arena, labels.v[i].value));
    }
    return clean_text(arena, arena_str_take(arena, &text), LABELS_RUNES_MAX, ' ');
}

/* ---- One alert ---- */

static bool is_firing(const struct render_alert *alert)
{
    return str_eq(alert->status, STR("firing"));
}

static bool is_more_urgent(const struct render_alert *alert, const struct render_alert *other)
{
    if (is_firing(alert) != is_firing(other))
        return is_firing(alert);
    return severity_rank(labels_get(alert->labels, STR("severity"))) <
           severity_rank(labels_get(other->labels, STR("severity")));
}

static struct str annotation(const struct render_alert *alert, const char *name)
{
    return utf8_trim(labels_get(alert->annotations, str_c(name)));
}

static struct str summary_of(const struct render_alert *alert)
{
    const struct str summary = annotation(alert, "summary");
    return summary.n > 0 ? summary : labels_get(alert->labels, STR("alertname"));
}

/* A summary that is too long for the title stands in for a missing description. */
static struct str description_of(const struct render_alert *alert)
{
    struct str description = annotation(alert, "description");
    if (description.n == 0)
        description = annotation(alert, "message");

    const struct str summary = summary_of(alert);
    if (description.n == 0 && utf8_prefix(summary, LINE_RUNES_MAX).n < summary.n)
        return summary;
    return description;
}

static struct str runbook_of(struct arena *arena, const struct render_alert *alert)
{
    const struct str url = clean_url(arena, annotation(alert, "runbook_url"));
    return url.n > 0 ? url : clean_url(arena, annotation(alert, "runbook"));
}

/* Returns "name: value" for each of `annotations` that is not in `excluded` and is not the alert's
 * summary, description or runbook link. */
static struct str annotations_text(struct arena *arena, const struct render_alert *alert,
                                   struct labels annotations, struct labels excluded,
                                   const char *separator)
{
    const struct str summary = summary_of(alert), description = description_of(alert);
    const struct str runbook_url = runbook_of(arena, alert);
    struct buf text = { 0 };
    for (size_t i = 0; i < annotations.n && utf8_count(buf_view(&text)) <= DESCRIPTION_RUNES_MAX;
         i++) {
        const struct str name = annotations.v[i].name, value = utf8_trim(annotations.v[i].value);
        if (value.n == 0 || labels_has(excluded, name) || str_eq(value, summary) ||
            str_eq(value, description))
            continue;
        if (runbook_url.n > 0 && str_eq(clean_url(arena, value), runbook_url))
            continue;

        buf_c(&text, text.n > 0 ? separator : "");
        buf_str(&text, clean_line(arena, name));
        buf_c(&text, ": ");
        buf_str(&text, clean_text(arena, value, ANNOTATION_RUNES_MAX, ' '));
    }
    return clean_text(arena, arena_str_take(arena, &text), DESCRIPTION_RUNES_MAX, '\n');
}

/* ---- The message ---- */

/* The facts that need a pass over all alerts. */
struct survey {
    const struct render_alert *listed[MESSAGE_ALERTS_MAX]; /* The most urgent one is first. */
    size_t listed_count, firing_count;
    bool summaries_differ, descriptions_differ;
    struct wire_time first_start; /* Of the firing alerts. */
    struct wire_time last_end;    /* Of the resolved alerts. */
};

/* Inserts the alert after those that are at least as urgent. A full list loses its last alert. */
static void list_alert(struct survey *survey, const struct render_alert *alert)
{
    size_t position = survey->listed_count;
    while (position > 0 && is_more_urgent(alert, survey->listed[position - 1]))
        position--;
    if (position == MESSAGE_ALERTS_MAX)
        return;

    if (survey->listed_count < MESSAGE_ALERTS_MAX)
        survey->listed_count++;
    for (size_t i = survey->listed_count - 1; i > position; i--)
        survey->listed[i] = survey->listed[i - 1];
    survey->listed[position] = alert;
}

static struct survey survey_alerts(const struct render_data *data)
{
    /* The data of `tocsinctl template render` may have no alerts. */
    static const struct render_alert no_alert;
    struct survey survey = { .listed = { &no_alert } };
    for (size_t i = 0; i < data->alerts_count; i++)
        list_alert(&survey, data->alerts[i]);

    const struct render_alert *first = survey.listed[0];
    const struct str summary = summary_of(first), description = description_of(first);
    survey.first_start = first->starts_at;
    survey.last_end = first->ends_at;
    for (size_t i = 0; i < data->alerts_count; i++) {
        const struct render_alert *alert = data->alerts[i];
        survey.summaries_differ |= !str_eq(summary_of(alert), summary);
        survey.descriptions_differ |= !str_eq(description_of(alert), description);
        if (is_firing(alert)) {
            survey.firing_count++;
            if (wire_time_cmp(alert->starts_at, survey.first_start) < 0)
                survey.first_start = alert->starts_at;
        } else if (wire_time_cmp(alert->ends_at, survey.last_end) > 0) {
            survey.last_end = alert->ends_at;
        }
    }
    return survey;
}

static struct str status_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    if (survey->firing_count == 0)
        return STR("RESOLVED");
    return arena_printf(arena, "FIRING:%zu%s%s", survey->firing_count,
                        data->origin.step > 0 ? ", ESCALATED" : "",
                        data->origin.failed_receiver.n > 0 ? ", FALLBACK" : "");
}

static struct str summary_text(struct arena *arena, const struct render_data *data,
                               const struct survey *survey)
{
    struct str summary = clean_line(arena, summary_of(survey->listed[0]));
    if (summary.n == 0)
        summary = STR("Alert without a name");

    const size_t count = survey->firing_count > 0 ? survey->firing_count : data->alerts_count;
    if (!survey->summaries_differ || count == 1)
        return summary;
    return arena_printf(arena, "%.*s (+%zu more)", STR_ARG(summary), count - 1);
}

/* Appends the values of the common labels to the summary, as in "Disk is full (db1 prod)". A pager
 * or a lock screen may show only the title, which must therefore say what is affected. */
static struct str subject_text(struct arena *arena, const struct message *message,
                               struct labels common)
{
    struct buf text = { 0 };
    buf_str(&text, message->summary);
    for (size_t i = 0; i < common.n && utf8_count(buf_view(&text)) <= TITLE_RUNES_MAX; i++) {
        if (str_eq(common.v[i].name, STR("alertname")))
            continue;
        buf_c(&text, text.n == message->summary.n ? " (" : " ");
        buf_str(&text, clean_line(arena, common.v[i].value));
    }
    if (text.n > message->summary.n)
        buf_byte(&text, ')');

    const size_t reserved = message->status.n + utf8_count(STR("[] …"));
    return clean_text(arena, arena_str_take(arena, &text), TITLE_RUNES_MAX - reserved, ' ');
}

static struct str reason_text(struct arena *arena, const struct notification_origin *origin)
{
    struct buf text = { 0 };
    if (origin->step > 0) {
        const struct str from = clean_line(arena, origin->escalated_from);
        buf_printf(&text, "Escalation step %u from %.*s: not acknowledged after ",
                   (unsigned)origin->step, STR_ARG(from));
        duration_write(&text, origin->step_after_ms);
        buf_c(&text, ". ");
    }

    if (origin->failed_receiver.n > 0) {
        const struct str from = clean_line(arena, origin->failed_receiver);
        buf_printf(&text, "Fallback: delivery to %.*s ", STR_ARG(from));
        if (origin->failure.cause)
            buf_printf(&text, "failed (%s: %s).", origin->failure.integration,
                       origin->failure.cause);
        else
            buf_c(&text, "did not succeed in time.");
    }
    return str_trim(arena_str_take(arena, &text));
}

static struct str period_text(struct arena *arena, const struct render_data *data,
                              const struct survey *survey)
{
    const bool has_firing = survey->firing_count > 0;
    const struct go_time time = { .t = has_firing ? survey->first_start : survey->last_end };
    struct buf text = { 0 };
    buf_c(&text, has_firing ? "Started " : "Ended ");
    go_time_format(&text, STR("2006-01-02 15:04 UTC"), &time);
    if (has_firing && survey->firing_count < data->alerts_count)
        buf_printf(&text, "; %zu resolved", data->alerts_count - survey->firing_count);
    return arena_str_take(arena, &text);
}

static void add_link(struct message *message, const char *label, struct str url)
{
    if (url.n == 0)
        return;
    ASSERT(message->links_count < MESSAGE_LINKS_MAX);
    message->links[message->links_count++] = (struct message_link){ str_c(label), url };
}

static void add_links(struct arena *arena, struct message *message, const struct render_data *data,
                      const struct render_alert *first)
{
    const struct render_links links = render_data_links(arena, data);
    message->group_url = clean_url(arena, links.group);
    message->ack_url = clean_url(arena, links.ack);
    message->silence_url = clean_url(arena, links.silence);
    message->runbook_url = runbook_of(arena, first);

    if (message->is_firing)
        add_link(message, "Acknowledge", message->ack_url);
    else
        add_link(message, "View", message->group_url);
    add_link(message, "Runbook", message->runbook_url);
    add_link(message, "Silence", message->silence_url);
    add_link(message, "Source", clean_url(arena, first->generator_url));
}

static void add_alerts(struct arena *arena, struct message *message, const struct render_data *data,
                       const struct survey *survey)
{
    message->alerts_count = survey->listed_count;
    message->omitted_count = data->alerts_count - survey->listed_count;
    for (size_t i = 0; i < survey->listed_count; i++) {
        const struct render_alert *alert = survey->listed[i];
        struct message_alert *item = &message->alerts[i];
        item->is_resolved = !is_firing(alert);
        item->labels = labels_text(arena, alert->labels, data->common_labels);
        item->annotations =
            annotations_text(arena, alert, alert->annotations, data->common_annotations, " · ");
        if (survey->summaries_differ || item->labels.n == 0)
            item->summary = clean_line(arena, summary_of(alert));
        if (survey->descriptions_differ)
            item->description = clean_line(arena, description_of(alert));

        const struct str runbook_url = runbook_of(arena, alert);
        if (!str_eq(runbook_url, message->runbook_url))
            item->runbook_url = runbook_url;
    }
}

const struct message *message_build(struct arena *arena, const struct render_data *data)
{
    const struct survey survey = survey_alerts(data);
    struct message *message = ARENA_NEW(arena, struct message);
    *message = (struct message){
        .is_firing = survey.firing_count > 0,
        .status = status_text(arena, data, &survey),
        .summary = summary_text(arena, data, &survey),
        .labels = labels_text(arena, data->common_labels, /*excluded=*/(struct labels){ 0 }),
        .annotations = annotations_text(arena, survey.listed[0], data->common_annotations,
                                        /*excluded=*/(struct labels){ 0 }, "\n"),
        .period = period_text(arena, data, &survey),
        .origin = data->origin,
    };
    message->subject = subject_text(arena, message, data->common_labels);
    message->title =
        arena_printf(arena, "[%.*s] %.*s", STR_ARG(message->status), STR_ARG(message->subject));
    if (message->is_firing)
        message->reason = reason_text(arena, &data->origin);
    if (!survey.descriptions_differ)
        message->description =
            clean_text(arena, description_of(survey.listed[0]), DESCRIPTION_RUNES_MAX, '\n');

    add_links(arena, message, data, survey.listed[0]);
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

struct tval message_template_value(struct arena *arena, const struct message *message)
{
    struct tval *links = arena_alloc_array(arena, MESSAGE_LINKS_MAX, sizeof *links);
    for (size_t i = 0; i < message->links_count; i++) {
        const struct tval_entry link[] = {
            { STR("Label"), text_value(message->links[i].label) },
            { STR("URL"), text_value(message->links[i].url) },
        };
        links[i] = dict_value(arena, link, ARRAY_LEN(link));
    }

    struct tval *alerts = arena_alloc_array(arena, MESSAGE_ALERTS_MAX, sizeof *alerts);
    for (size_t i = 0; i < message->alerts_count; i++) {
        const struct message_alert *item = &message->alerts[i];
        const struct tval_entry alert[] = {
            { STR("Annotations"), text_value(item->annotations) },
            { STR("Description"), text_value(item->description) },
            { STR("Labels"), text_value(item->labels) },
            { STR("Resolved"), tval_bool(item->is_resolved) },
            { STR("RunbookURL"), text_value(item->runbook_url) },
            { STR("Summary"), text_value(item->summary) },
        };
        alerts[i] = dict_value(arena, alert, ARRAY_LEN(alert));
    }

    const struct tval_entry entries[] = {
        { STR("Alerts"), tval_ref(&tval_list_class, alerts, message->alerts_count) },
        { STR("Annotations"), text_value(message->annotations) },
        { STR("Description"), text_value(message->description) },
        { STR("GroupURL"), text_value(message->group_url) },
        { STR("Labels"), text_value(message->labels) },
        { STR("Links"), tval_ref(&tval_list_class, links, message->links_count) },
        { STR("Omitted"), tval_int((int64_t)message->omitted_count) },
        { STR("Period"), text_value(message->period) },
        { STR("Reason"), text_value(message->reason) },
        { STR("Status"), text_value(message->status) },
        { STR("Summary"), text_value(message->summary) },
        { STR("Text"), text_value(message_text(arena, message, MESSAGE_PLAIN, /*parts=*/0)) },
        { STR("Title"), text_value(message->title) },
    };
    return dict_value(arena, entries, ARRAY_LEN(entries));
}

void message_write_json(struct json_writer *writer, const struct message *message)
{
    const struct label texts[] = {
        { STR("title"), message->title },
        { STR("summary"), message->summary },
        { STR("description"), message->description },
        { STR("reason"), message->reason },
        { STR("runbookURL"), message->runbook_url },
        { STR("groupURL"), message->group_url },
        { STR("ackURL"), message->ack_url },
        { STR("silenceURL"), message->silence_url },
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
    jw_object_end(writer);
}
