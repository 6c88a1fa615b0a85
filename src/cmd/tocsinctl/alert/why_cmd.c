/* The subcommand `alert why`, which prints the server's explanation of how an alert is routed and
 * notified. alerts_explain() reduces the same explanation to a state for the alert table. */
#include "cmd/tocsinctl/alert/alerts_int.h"

#include "alert/naming.h"
#include "base/utf8.h"

/* The alert table needs one request per alert. These limits restrict the requests to the first
 * alerts, which are the most urgent ones on a terminal, and bound the delay. */
#define EXPLAINED_MAX      100
#define EXPLAIN_TIMEOUT_MS 5000

struct why_flags {
    struct str_list matchers;
    struct str time;
};

static const struct flag alert_why_flags[] = {
    CTL_FLAG(STR, struct why_flags, time, "time", 0, NULL,
             "Explain the last incident that had begun by this time, in RFC 3339 or as "
             "\"2030-01-31 18:00:05\" in UTC.",
             .placeholder = "TIME"),
};
static const struct command_arg alert_why_args[] = { MATCHER_ARG(struct why_flags, matchers) };

/* Requests the explanations of the alerts that the query selects. Frees the query. */
static bool request_explanations(struct ctl *ctl, struct buf *query, struct str *body)
{
    struct str path = arena_printf(ctl->arena, "/tocsin/why?&%.*s", STR_ARG(buf_view(query)));
    buf_deinit(query);
    return ctl_api_ok(ctl, "GET", path, /*body=*/STR_EMPTY, "/tocsin/why", "getWhy", body);
}

/* Prints one line with unprintable characters escaped. Labels, comments and receiver responses are
 * untrusted, and must not control the terminal or forge a line. */
static void print_line(struct ctl *ctl, struct str text)
{
    for (size_t size; text.n; text = str_from(text, size)) {
        rune r = utf8_decode(text, &size);
        if (rune_is_printable(r))
            utf8_append(&ctl->out, r);
        else
            buf_printf(&ctl->out, "\\u%04x", (unsigned)r);
    }
    buf_byte(&ctl->out, '\n');
}

/* Appends a time to a sentence that was written for a timestamp. A relative time brings its own
 * preposition, so "at in 5m" becomes "in 5m", and "since 5m ago" becomes "for 5m". */
static void append_time(struct ctl *ctl, struct buf *sentence, const struct go_time *at)
{
    static const struct {
        const char *word, *before, *after; /* The word, and the text around the distance. */
        const char *replacement;           /* For the word and `before`. */
        const char *ending;                /* For `after`. */
    } phrases[] = {
        { " at ", "in ", "", " in ", "" },
        { " at ", "", " ago", " ", " ago" },
        { " since ", "", " ago", " for ", "" },
        { " until ", "in ", "", " for another ", "" },
    };

    struct buf date = { 0 };
    ctl_write_date(ctl, &date, at);
    const struct str text = arena_str_take(ctl->arena, &date);
    for (size_t i = 0; i < ARRAY_LEN(phrases); i++) {
        const struct str word = str_c(phrases[i].word);
        const struct str before = str_c(phrases[i].before), after = str_c(phrases[i].after);
        if (!str_ends(buf_view(sentence), word) || !str_starts(text, before) ||
            !str_ends(text, after))
            continue;
        buf_truncate(sentence, sentence->n - word.n);
        buf_printf(sentence, "%s%.*s%s", phrases[i].replacement,
                   STR_ARG(str_sub(text, before.n, text.n - before.n - after.n)),
                   phrases[i].ending);
        return;
    }
    buf_str(sentence, text);
}

void alerts_print_sentence(struct ctl *ctl, struct str text)
{
    const size_t length = sizeof "2006-01-02T15:04:05.000Z" - 1;
    struct buf line = { 0 };
    struct go_time at;
    struct err ignored = { 0 };

    for (size_t consumed; text.n; text = str_from(text, consumed)) {
        bool is_time = text.n >= length && text.p[length - 1] == 'Z' &&
                       ctl_parse_time((struct str){ text.p, length }, &at, &ignored);
        if (is_time)
            append_time(ctl, &line, &at);
        else
            buf_byte(&line, text.p[0]);
        consumed = is_time ? length : 1;
    }

    print_line(ctl, buf_view(&line));
    buf_deinit(&line);
}

/* Returns the mark of a step that lets the alert pass, stops it, or is informational. */
static const char *step_mark(const json_t *step)
{
    const json_t *ok = js_at(step, "ok");
    if (!json_is_boolean(ok))
        return ".";
    return json_is_true(ok) ? "+" : "x";
}

static struct str name_of(struct ctl *ctl, const json_t *explanation)
{
    return naming_alert_with_severity(ctl->arena,
                                      ctl_json_labels(ctl->arena, explanation, "labels"));
}

static void print_annotation(struct ctl *ctl, const char *title, struct str value)
{
    if (value.n)
        print_line(ctl, arena_printf(ctl->arena, "%s: %.*s", title, STR_ARG(str_trim(value))));
}

/* Prints the text of the incident and its links. The usual annotations come first. */
static void print_text(struct ctl *ctl, const json_t *explanation)
{
    static const struct {
        const char *title, *name, *other;
    } usual[] = { { "Summary", "summary", "title" },
                  { "Description", "description", "message" },
                  { "Runbook", "runbook_url", "runbook" },
                  { "Dashboard", "dashboard_url", "dashboard" } };
    const struct labels annotations = ctl_json_labels(ctl->arena, explanation, "annotations");
    struct str printed[ARRAY_LEN(usual)];
    for (size_t i = 0; i < ARRAY_LEN(usual); i++) {
        const bool has_name = labels_get(annotations, str_c(usual[i].name)).n > 0;
        printed[i] = str_c(has_name ? usual[i].name : usual[i].other);
        print_annotation(ctl, usual[i].title, labels_get(annotations, printed[i]));
    }
    for (const struct label *other = annotations.v; other < annotations.v + annotations.n; other++)
        if (!str_among(printed, ARRAY_LEN(printed), other->name))
            print_annotation(ctl, arena_str(ctl->arena, other->name).p, other->value);
    const long long omitted = js_i64(explanation, "annotationsOmitted");
    if (omitted > 0)
        buf_printf(&ctl->out, "Annotations that were too large for the history: %lld\n", omitted);
    print_annotation(ctl, "Source", js_str(explanation, "generatorURL"));
    if (js_at(explanation, "incident") && !js_at(explanation, "annotations"))
        buf_c(&ctl->out, "No text of this incident is on record.\n");
}

/* Prints a line for each entry of the timeline. */
static void print_timeline(struct ctl *ctl, const json_t *explanation)
{
    const json_t *timeline = js_at(explanation, "timeline");
    struct str last_day = STR_EMPTY;
    for (size_t i = 0; i < json_array_size(timeline); i++) {
        const json_t *entry = json_array_get(timeline, i);
        const struct str at = js_str(entry, "at"), day = str_sub(at, 0, sizeof "2006-01-02" - 1);
        struct go_time time;
        if (!ctl_parse_time(at, &time, &(struct err){ 0 }))
            continue;
        if (!str_eq(day, last_day))
            buf_printf(&ctl->out, "Timeline of %.*s (UTC):\n", STR_ARG(day));
        last_day = day;

        struct buf line = { 0 };
        buf_c(&line, "  ");
        alerts_write_time(ctl, &line, at, &time);
        buf_printf(&line, "  %-12.*s  %.*s", STR_ARG(js_str(entry, "event")),
                   STR_ARG(js_str(entry, "text")));
        alerts_print_sentence(ctl, arena_str_take(ctl->arena, &line));
    }
}

/* Prints one element of `all`. Its labels are shown on request, or if its name is ambiguous. */
static void print_explanation(struct ctl *ctl, const json_t *all, const json_t *explanation)
{
    const struct str name = name_of(ctl, explanation);
    size_t same_names = 0;
    for (size_t i = 0; i < json_array_size(all); i++)
        same_names += str_eq(name, name_of(ctl, json_array_get(all, i)));

    if (ctl->out.n)
        buf_byte(&ctl->out, '\n');
    print_line(ctl, name);
    alerts_print_sentence(ctl, js_str(explanation, "summary"));
    if (same_names > 1 || str_eq(ctl->flags.output, STR("extended"))) {
        buf_c(&ctl->out, "  ");
        print_line(ctl, alerts_labels_text(ctl->arena,
                                           ctl_json_labels(ctl->arena, explanation, "labels")));
    }

    const json_t *steps = js_at(explanation, "steps");
    for (size_t i = 0; i < json_array_size(steps); i++) {
        const json_t *step = json_array_get(steps, i);
        alerts_print_sentence(ctl, arena_printf(ctl->arena, "  %s %-9.*s %.*s", step_mark(step),
                                                STR_ARG(js_str(step, "step")),
                                                STR_ARG(js_str(step, "text"))));
    }
    print_text(ctl, explanation);
    print_timeline(ctl, explanation);

    const json_t *warnings = js_at(explanation, "warnings");
    for (size_t i = 0; i < json_array_size(warnings); i++)
        alerts_print_sentence(ctl, js_text(json_array_get(warnings, i)));
}

static int run_alert_why(struct ctl *ctl)
{
    const struct why_flags *flags = ctl->command_flags;
    struct buf query = { 0 };
    struct str body;
    wall_ms time = 0;
    if (flags->time.n && !ctl_parse_flag_ms(ctl, "--time", flags->time, &time))
        return ctl_fail(ctl);

    alerts_filter_query(ctl, flags->matchers, &query);
    if (query.n == 0) {
        ctl_no_matchers(ctl);
        return ctl_fail(ctl);
    }
    if (flags->time.n) {
        /* The history prints a start without its fraction, so the whole second counts. */
        buf_c(&query, "&time=");
        rfc3339_write_ms(&query, wire_time_from_ms(time % 1000 ? time : time + 999));
    }
    if (!request_explanations(ctl, &query, &body))
        return ctl_fail(ctl);

    json_t *explanations = js_parse(body, &ctl->err);
    bool ok = explanations && js_expect(explanations, JSON_ARRAY, &ctl->err);
    if (str_eq(ctl->flags.output, STR("json"))) {
        buf_str(&ctl->out, body);
    } else {
        ctl->wraps_output = true;
        const long long total = js_i64(json_array_get(explanations, 0), "matchesTotal");
        if (total > 0)
            buf_printf(&ctl->out,
                       "%lld alerts match, and %zu are shown, the worst first. Add matchers, or "
                       "list all with `alert history`.\n",
                       total, json_array_size(explanations));
        for (size_t i = 0; i < json_array_size(explanations); i++)
            print_explanation(ctl, explanations, json_array_get(explanations, i));
    }

    const json_t *first = json_array_get(explanations, 0);
    const struct str similar = ctl_one_line(ctl->arena, js_str(first, "similarName"));
    if (similar.n)
        ok = err_set(&ctl->err, ERR_NOT_FOUND, "no such alert is known; did you mean %.*s?",
                     STR_ARG(similar));
    else if (js_bool(first, "notFound"))
        ok = err_set(&ctl->err, ERR_NOT_FOUND, "no such alert is firing or in the history");
    json_decref(explanations);
    return ok ? 0 : ctl_fail(ctl);
}

const struct command alert_why_command = {
    .name = "why",
    .run = run_alert_why,
    .is_extension = true,
    .values_bytes = sizeof(struct why_flags),
    FLAGS(alert_why_flags),
    ARGS(alert_why_args),
    .help =
        "Explain why an alert was or was not notified.\n\n"
        "For a firing alert, the output shows its route and group, what mutes it, and the last "
        "result of each integration. The alert's other incidents follow, and then the text and the "
        "timeline of this one: muting, failures, notifications, acknowledgements and its end. "
        "If no alert has had the labels, the output shows "
        "how one would be routed.\n\n" MATCHER_SYNTAX,
    .examples = "% alert why DiskFull instance=db1\n"
                "% alert why DiskFull --time=2030-01-31T03:15:00Z",
};

/* Returns a state such as "acknowledged, ends in 3h". */
static struct str describe_ack(struct ctl *ctl, const json_t *step)
{
    struct buf text = { 0 };
    struct go_time expires_at;
    buf_c(&text, "acknowledged");
    if (js_at(step, "expiresAt") &&
        ctl_json_time(step, "expiresAt", &expires_at, &(struct err){ 0 })) {
        buf_c(&text, ", ends ");
        ctl_write_date(ctl, &text, &expires_at);
    }
    return arena_str_take(ctl->arena, &text);
}

/* Reduces the steps of an explanation to the state that the alert table shows. The steps of a
 * route's integrations follow the step of that route. */
static struct str summarize_state(struct ctl *ctl, const json_t *steps)
{
    bool route_is_unmuted = true, has_integration = false, deliverable = false;
    for (size_t i = 0; i < json_array_size(steps); i++) {
        const json_t *step = json_array_get(steps, i);
        const struct str name = js_str(step, "step");
        const bool stops = json_is_false(js_at(step, "ok"));
        if (str_eq(name, STR("route")))
            route_is_unmuted = !stops;
        /* Each integration has one step named "sent", whatever its result. */
        if (!str_eq(name, STR("sent")))
            continue;
        if (route_is_unmuted && stops)
            return STR("failing");
        has_integration = true;
        deliverable = deliverable || route_is_unmuted;
    }

    const json_t *ack = js_find(steps, "step", STR("ack"));
    if (deliverable)
        return ack ? describe_ack(ctl, ack) : STR("active");
    return has_integration ? STR("muted") : STR("no integration");
}

/* Updates the state of one alert from its explanation. Returns false if the request fails. */
static bool explain(struct ctl *ctl, struct shown_alert *alert)
{
    struct buf query = { 0 };
    struct str body;
    const struct matchers matchers = alerts_matchers(ctl, alert);
    alerts_matchers_query(&matchers, &query);
    buf_c(&query, "&fingerprint=");
    fingerprint_write(&query, labels_fingerprint(alert->labels));
    if (!request_explanations(ctl, &query, &body))
        return false;

    json_t *explanations = js_parse(body, &ctl->err);
    if (json_array_size(explanations) > 0)
        alert->state = summarize_state(ctl, js_at(json_array_get(explanations, 0), "steps"));
    json_decref(explanations);
    return true;
}

void alerts_explain(struct ctl *ctl, struct shown_alert *alerts, size_t n)
{
    struct err saved_err = ctl->err;
    size_t requests = 0;
    ctl_client_limit_deadline(ctl, EXPLAIN_TIMEOUT_MS);
    for (size_t i = 0; i < n; i++) {
        if (!str_eq(alerts[i].state, STR("active")))
            continue;
        if (requests == EXPLAINED_MAX || !explain(ctl, &alerts[i]))
            break;
        requests++;
    }
    ctl->err = saved_err;
}
