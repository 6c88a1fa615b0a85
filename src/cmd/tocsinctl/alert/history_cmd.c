/* The subcommand `alert history`, which lists the incidents that a tocsin server has recorded. The
 * server returns the latest ones first. The table reverses them, so that it reads like a log. */
#include "cmd/tocsinctl/alert/alerts_int.h"

#include "base/minmax.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"

#define PAGE_INCIDENTS_MAX 5000 /* The largest limit that the API accepts. */
#define DAY_S              (24 * 60 * 60)

struct history_flags {
    struct str_list matchers;
    struct str receiver, start, end, outcome;
    int64_t since_ns, limit;
    bool failed, missed;
};

static const struct flag alert_history_flags[] = {
    CTL_FLAG(GO_DURATION, struct history_flags, since_ns, "since", 0, "24h",
             "Length of the period, unless --start is given."),
    CTL_FLAG(STR, struct history_flags, start, "start", 0, NULL,
             "Start of the period, in RFC 3339 or as \"2030-01-31 18:00\" in UTC.",
             .placeholder = "TIME"),
    CTL_FLAG(STR, struct history_flags, end, "end", 0, NULL,
             "End of the period. The default is now.", .placeholder = "TIME"),
    CTL_FLAG(I64, struct history_flags, limit, "limit", 0, "100",
             "List at most this many incidents, counted from the latest."),
    CTL_FLAG(STR, struct history_flags, receiver, "receiver", 'r', NULL,
             "List only the incidents of the receiver with this name, with their outcome there.",
             .placeholder = "NAME"),
    CTL_FLAG(STR, struct history_flags, outcome, "outcome", 0, NULL,
             "List only these outcomes, separated by commas: notified, muted, brief, missed, "
             "unknown or waiting. With notified, a notification must be within the period.",
             .placeholder = "OUTCOMES"),
    CTL_FLAG(BOOL, struct history_flags, missed, "missed", 0, "false",
             "Like --outcome=missed,unknown,waiting."),
    CTL_FLAG(BOOL, struct history_flags, failed, "failed", 0, "false",
             "List only incidents with a failed attempt, even if a later one succeeded."),
};
static const struct command_arg alert_history_args[] = {
    MATCHER_ARG(struct history_flags, matchers),
};

static bool prints_json(const struct ctl *ctl)
{
    return str_eq(ctl->flags.output, STR("json"));
}

/* ---- Requests ---- */

/* Sets *out to the path without the parameters that select a page. */
static bool make_path(struct ctl *ctl, const struct history_flags *flags, struct str *out)
{
    wall_ms end = clock_wall_ms();
    if (flags->end.n && !ctl_parse_flag_ms(ctl, "--end", flags->end, &end))
        return false;
    wall_ms start = end - flags->since_ns / CTL_NS_PER_MS;
    if (flags->start.n && !ctl_parse_flag_ms(ctl, "--start", flags->start, &start))
        return false;
    if (start > end)
        return err_set(&ctl->err, ERR_INVALID, "--start must be before the end of the period");

    struct buf path = { 0 };
    buf_c(&path, "/tocsin/history?from=");
    rfc3339_write_ms(&path, wire_time_from_ms(start));
    if (flags->end.n) {
        buf_c(&path, "&to=");
        rfc3339_write_ms(&path, wire_time_from_ms(end));
    }

    alerts_filter_query(ctl, flags->matchers, &path);
    if (flags->receiver.n)
        http_form_add(&path, "receiver", flags->receiver);
    if (flags->outcome.n)
        http_form_add(&path, "outcome", flags->outcome);
    if (flags->missed)
        buf_c(&path, "&outcome=missed,unknown,waiting");
    if (flags->failed)
        buf_c(&path, "&failed=true");
    *out = arena_str_take(ctl->arena, &path);
    return true;
}

/* The incidents, the latest first. Rows need far less memory, so only JSON output keeps values. */
struct incidents {
    json_t *values;
    struct ctl_table rows;
    size_t count;
};

static bool add_row(struct ctl *ctl, struct ctl_table *table, const json_t *incident);

static bool add_incidents(struct ctl *ctl, struct incidents *incidents, json_t *values)
{
    incidents->count += json_array_size(values);
    if (prints_json(ctl)) {
        json_array_extend(incidents->values, values);
        return true;
    }
    for (size_t i = 0; i < json_array_size(values); i++)
        if (!add_row(ctl, &incidents->rows, json_array_get(values, i)))
            return false;
    return true;
}

/* Adds the latest --limit incidents, with as many requests as necessary. Returns the last response,
 * which the caller releases, or NULL on failure. */
static json_t *fetch_incidents(struct ctl *ctl, const struct history_flags *flags,
                               struct incidents *incidents)
{
    struct str base_path = STR_EMPTY, cursor = STR_EMPTY;
    if (!make_path(ctl, flags, &base_path))
        return NULL;

    for (int64_t wanted = flags->limit;; wanted -= PAGE_INCIDENTS_MAX) {
        struct buf path = { 0 };
        struct str body;
        buf_printf(&path, "%.*s&limit=%lld", STR_ARG(base_path),
                   (long long)min_i64(wanted, PAGE_INCIDENTS_MAX));
        if (cursor.n)
            http_form_add(&path, "cursor", cursor);
        if (!ctl_api_ok(ctl, "GET", arena_str_take(ctl->arena, &path), /*body=*/STR_EMPTY,
                        "/tocsin/history", "getHistory", &body))
            return NULL;

        json_t *page = ctl_json_parse(body, &ctl->err);
        if (!page || !add_incidents(ctl, incidents, json_object_get(page, "incidents"))) {
            json_decref(page);
            return NULL;
        }
        cursor = js_copy(ctl->arena, page, "next");
        if (cursor.n == 0 || wanted <= PAGE_INCIDENTS_MAX)
            return page;
        json_decref(page);
    }
}

/* ---- The table ---- */

void alerts_write_time(struct ctl *ctl, struct buf *out, struct str text,
                       const struct go_time *start)
{
    struct go_time time;
    if (!ctl_parse_time(text, &time, &(struct err){ 0 }))
        buf_c(out, "unknown");
    else if (!str_eq(ctl->flags.date_format, STR(CTL_DATE_FORMAT)))
        ctl_write_date(ctl, out, &time);
    else if (start && start->t.s / DAY_S == time.t.s / DAY_S)
        go_time_format(out, STR("15:04:05"), &time);
    else
        go_time_format(out, STR("2006-01-02 15:04:05"), &time);
}

static void write_delivery(struct ctl *ctl, struct buf *out, const json_t *delivery,
                           const struct go_time *start)
{
    const struct str name = js_str(delivery, "receiver"), none = STR("/none[0]");
    const bool is_notified = js_str(delivery, "notifiedAt").n > 0;
    buf_str(out, js_str(delivery, "outcome"));
    buf_c(out, is_notified ? " " : " for ");
    buf_str(out, str_ends(name, none) ? str_sub(name, 0, name.n - none.n) : name);
    if (js_str(delivery, "kind").n)
        buf_printf(out, " (%.*s)", STR_ARG(js_str(delivery, "kind")));
    if (!is_notified) {
        buf_printf(out, ": %.*s", STR_ARG(js_str(delivery, "reason")));
        return;
    }

    buf_c(out, " at ");
    alerts_write_time(ctl, out, js_str(delivery, "notifiedAt"), start);
    if (js_str(delivery, "lastSentAt").n) {
        buf_c(out, ", last at ");
        alerts_write_time(ctl, out, js_str(delivery, "lastSentAt"), start);
    }
    if (js_str(delivery, "failedAt").n) {
        const bool was_late =
            str_cmp(js_str(delivery, "failedAt"), js_str(delivery, "notifiedAt")) < 0;
        buf_c(out, was_late ? ", after failing since " : ", failed at ");
        alerts_write_time(ctl, out, js_str(delivery, "failedAt"), start);
        buf_printf(out, " (%.*s)", STR_ARG(js_str(delivery, "error")));
    }
}

static bool add_row(struct ctl *ctl, struct ctl_table *table, const json_t *incident)
{
    struct go_time start;
    struct buf text = { 0 };
    if (!ctl_json_time(incident, "beganAt", &start, &ctl->err))
        return false;

    ctl_table_cell(table, ctl_one_line(ctl->arena, js_str(incident, "name")));
    const struct str severity = js_str(js_at(incident, "labels"), "severity");
    ctl_table_cell(table, severity.n ? ctl_one_line(ctl->arena, severity) : STR("-"));
    alerts_write_time(ctl, &text, js_str(incident, "beganAt"), /*start=*/NULL);
    ctl_table_take(table, &text);
    if (js_bool(incident, "firing"))
        buf_c(&text, "firing");
    else
        alerts_write_time(ctl, &text, js_str(incident, "endedAt"), &start);
    ctl_table_take(table, &text);

    const json_t *deliveries = js_at(incident, "deliveries");
    for (size_t i = 0; i < json_array_size(deliveries); i++) {
        if (i > 0)
            buf_c(&text, "; ");
        write_delivery(ctl, &text, json_array_get(deliveries, i), &start);
    }
    ctl_table_cell(table, ctl_one_line(ctl->arena, arena_str_take(ctl->arena, &text)));
    return true;
}

static const char *const titles[] = { "Alert", "Severity", "Start (UTC)", "End", "Outcome" };

/* Adds the titles as the last row, and prints the rows in reverse. */
static void print_table(struct ctl *ctl, struct ctl_table *table)
{
    for (size_t i = 0; i < ARRAY_LEN(titles); i++)
        ctl_table_cell(table, str_c(titles[i]));

    struct str row[ARRAY_LEN(titles)];
    struct str *last = table->cells + table->count - ARRAY_LEN(row);
    for (struct str *first = table->cells; first < last;
         first += ARRAY_LEN(row), last -= ARRAY_LEN(row)) {
        memcpy(row, first, sizeof row);
        memcpy(first, last, sizeof row);
        memcpy(last, row, sizeof row);
    }
    ctl_table_print(ctl, table);
}

/* Prints a sentence below the table, or to stderr if the output is JSON. */
static void print_note(struct ctl *ctl, struct str text)
{
    if (prints_json(ctl))
        ctl_warn(ctl, ctl_one_line(ctl->arena, text));
    else
        alerts_print_sentence(ctl, text);
}

/* States what the list lacks. `page` is the last response. */
static void print_notes(struct ctl *ctl, const json_t *page, size_t listed_count)
{
    const long long total = js_i64(page, "total");
    if (js_str(page, "next").n)
        print_note(ctl, arena_printf(
                            ctl->arena,
                            "Showing the latest %zu of %lld incidents; raise --limit to list more.",
                            listed_count, total));

    const json_t *warnings = js_at(page, "warnings");
    for (size_t i = 0; i < json_array_size(warnings); i++)
        print_note(ctl, js_text(json_array_get(warnings, i)));
}

static int run_alert_history(struct ctl *ctl)
{
    const struct history_flags *flags = ctl->command_flags;
    if (flags->since_ns <= 0 || flags->limit <= 0)
        return ctl_failf(ctl, "--since and --limit must be greater than 0");
    if (flags->missed && flags->outcome.n)
        return ctl_failf(ctl, "--missed and --outcome cannot be combined");

    struct incidents incidents = { .values = json_array() };
    ctl_table_init(&incidents.rows, ctl->arena, ARRAY_LEN(titles));
    json_t *page = fetch_incidents(ctl, flags, &incidents);
    const bool ok = page && (incidents.count > 0 ||
                             ctl_check_receiver(ctl, flags->receiver, CTL_RECEIVER_NAME));
    if (ok && prints_json(ctl)) {
        buf_str(&ctl->out, js_format(ctl->arena, incidents.values));
        buf_byte(&ctl->out, '\n');
    } else if (ok) {
        print_table(ctl, &incidents.rows);
    }
    if (ok)
        print_notes(ctl, page, incidents.count);
    json_decref(page);
    json_decref(incidents.values);
    return ok ? 0 : ctl_fail(ctl);
}

const struct command alert_history_command = {
    .name = "history",
    .run = run_alert_history,
    .is_extension = true,
    .values_bytes = sizeof(struct history_flags),
    FLAGS(alert_history_flags),
    ARGS(alert_history_args),
    .help = "List incidents and who was notified of them.\n\n"
            "Each incident that was open during the period has one row, oldest first. The row "
            "shows when any replica notified each receiver, or why none did.\n\n" MATCHER_SYNTAX,
    .examples = "% alert history DiskFull --since=7d\n"
                "% alert history --start=2030-01-30T22:00:00Z --end=2030-01-31T06:00:00Z\n"
                "% alert history --missed --receiver=on-call",
};
