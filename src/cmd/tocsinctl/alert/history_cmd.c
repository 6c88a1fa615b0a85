/* The subcommand `alert history`, which lists the events that a tocsin server has recorded. The
 * server returns the newest events first. The table reverses them, so that it reads like a log. */
#include "cmd/tocsinctl/alert/alerts_int.h"

#include "alert/naming.h"
#include "base/minmax.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "model/duration.h"

#define PAGE_EVENTS_MAX 5000 /* The largest limit that the API accepts. */

struct history_flags {
    struct str_list matchers;
    struct str receiver;
    int64_t since_ns, limit;
    bool failed, missed;
};

static const struct flag alert_history_flags[] = {
    CTL_FLAG(GO_DURATION, struct history_flags, since_ns, "since", 0, "24h",
             "List the events of this period, which ends now."),
    CTL_FLAG(I64, struct history_flags, limit, "limit", 0, "100",
             "List at most this many events, counted from the newest."),
    CTL_FLAG(STR, struct history_flags, receiver, "receiver", 'r', NULL,
             "List only the events of the receiver with this name.", .placeholder = "NAME"),
    CTL_FLAG(BOOL, struct history_flags, failed, "failed", 0, "false",
             "List only notifications that failed."),
    CTL_FLAG(BOOL, struct history_flags, missed, "missed", 0, "false",
             "List the incidents that reached nobody, or not --receiver, with the reason."),
};
static const struct command_arg alert_history_args[] = {
    MATCHER_ARG(struct history_flags, matchers),
};

/* Returns the path without the parameters that select a page. */
static struct str request_path(struct ctl *ctl, const struct history_flags *flags)
{
    struct buf path = { 0 };
    buf_c(&path, "/tocsin/events?from=");
    rfc3339_write_ms(&path, wire_time_from_ms(clock_wall_ms() - flags->since_ns / CTL_NS_PER_MS));

    alerts_filter_query(ctl, flags->matchers, &path);
    if (flags->receiver.n)
        http_form_add(&path, "receiver", flags->receiver);
    if (flags->missed)
        buf_c(&path, "&kind=missed");
    if (flags->failed)
        buf_c(&path, "&failed=true");
    return arena_str_take(ctl->arena, &path);
}

/* Appends the table. The text is not padded, because an error message can make it very long. */
static bool print_events(struct ctl *ctl, const json_t *events)
{
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, /*columns=*/3);
    ctl_table_cell(&table, STR("Time"));
    ctl_table_cell(&table, STR("Replica"));
    ctl_table_cell(&table, STR("Event"));

    for (size_t i = json_array_size(events); i-- > 0;) {
        const json_t *event = json_array_get(events, i);
        struct go_time time;
        if (!ctl_json_time(event, "at", &time, &ctl->err))
            return false;
        const struct str host = js_str(event, "host");
        const struct str replica = host.n ? host : js_str(event, "node");

        ctl_table_date(ctl, &table, &time);
        ctl_table_cell(&table, replica.n ? ctl_one_line(ctl->arena, replica) : STR("-"));
        ctl_table_cell(&table, js_str(event, "text"));
    }
    ctl_table_print(ctl, &table);
    return true;
}

/* Appends one row for each incident. */
static bool print_missed(struct ctl *ctl, const json_t *incidents)
{
    static const char *const titles[] = { "Began", "Lasted", "Outcome", "Alert", "Reason" };
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, ARRAY_LEN(titles));
    for (size_t i = 0; i < ARRAY_LEN(titles); i++)
        ctl_table_cell(&table, str_c(titles[i]));

    for (size_t i = json_array_size(incidents); i-- > 0;) {
        const json_t *incident = json_array_get(incidents, i);
        struct go_time began, ended;
        if (!ctl_json_time(incident, "beganAt", &began, &ctl->err) ||
            !ctl_json_time(incident, "endedAt", &ended, &ctl->err))
            return false;
        struct buf lasted = { 0 };
        duration_write(&lasted, (ended.t.s - began.t.s) * 1000);
        const struct labels labels = ctl_json_labels(ctl->arena, incident, "labels");

        ctl_table_date(ctl, &table, &began);
        ctl_table_take(&table, &lasted);
        ctl_table_cell(&table, js_str(incident, "outcome"));
        ctl_table_cell(&table, labels.n
                                   ? ctl_one_line(ctl->arena, naming_alert_text(ctl->arena, labels))
                                   : js_str(incident, "fingerprint"));
        const struct str reason =
            arena_printf(ctl->arena, "%.*s: %.*s", STR_ARG(js_str(incident, "receiver")),
                         STR_ARG(js_str(incident, "reason")));
        ctl_table_cell(&table, ctl_one_line(ctl->arena, reason));
    }
    ctl_table_print(ctl, &table);
    return true;
}

/* Appends the newest --limit events to the array, with as many requests as necessary. */
static bool fetch_events(struct ctl *ctl, const struct history_flags *flags, json_t *events)
{
    const struct str base_path = request_path(ctl, flags);
    struct str cursor = STR_EMPTY;
    for (int64_t wanted = flags->limit; wanted > 0; wanted -= PAGE_EVENTS_MAX) {
        struct buf path = { 0 };
        struct str body;
        buf_printf(&path, "%.*s&limit=%lld", STR_ARG(base_path),
                   (long long)min_i64(wanted, PAGE_EVENTS_MAX));
        if (cursor.n)
            http_form_add(&path, "cursor", cursor);
        if (!ctl_api_ok(ctl, "GET", arena_str_take(ctl->arena, &path), /*body=*/STR_EMPTY,
                        "/tocsin/events", "getEvents", &body))
            return false;

        json_t *page = ctl_json_parse(body, &ctl->err);
        if (!page)
            return false;
        json_array_extend(events, json_object_get(page, "events"));
        cursor = js_copy(ctl->arena, page, "next");
        json_decref(page);
        if (cursor.n == 0)
            return true;
    }

    ctl_warn(ctl, STR("older events are not listed; raise --limit to list them"));
    return true;
}

static int run_alert_history(struct ctl *ctl)
{
    const struct history_flags *flags = ctl->command_flags;
    if (flags->since_ns <= 0 || flags->limit <= 0)
        return ctl_failf(ctl, "--since and --limit must be greater than 0");

    json_t *events = json_array();
    bool ok = fetch_events(ctl, flags, events) &&
              (json_array_size(events) > 0 ||
               ctl_check_receiver(ctl, flags->receiver, CTL_RECEIVER_NAME));
    if (ok && str_eq(ctl->flags.output, STR("json"))) {
        buf_str(&ctl->out, js_format(ctl->arena, events));
        buf_byte(&ctl->out, '\n');
    } else if (ok) {
        ok = flags->missed ? print_missed(ctl, events) : print_events(ctl, events);
    }
    json_decref(events);
    return ok ? 0 : ctl_fail(ctl);
}

const struct command alert_history_command = {
    .name = "history",
    .run = run_alert_history,
    .is_extension = true,
    .values_bytes = sizeof(struct history_flags),
    FLAGS(alert_history_flags),
    ARGS(alert_history_args),
    .help =
        "List past alerts and their notifications.\n\n"
        "The events are listed oldest first and include the notifications of all replicas. Without "
        "matchers, changes of silences and of the cluster are listed too.\n\n" MATCHER_SYNTAX,
    .examples = "% alert history DiskFull --since=7d\n"
                "% alert history --failed --receiver=on-call",
};
