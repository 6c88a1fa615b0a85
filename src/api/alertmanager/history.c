/* GET /api/v2/tocsin/history lists the incidents that overlap a period, the latest start first.
 * docs/reference/openapi.yaml describes the parameters and the response.
 *
 * The dispatcher supplies the records that are not settled, and the history all others. The handler
 * makes four passes over a view of the history, outside the alert thread:
 *
 * 1. Select the alerts, by their labels and texts or else by the period.
 * 2. Merge the records of those alerts. Each record within the period becomes a row.
 * 3. Add the last attempts to the rows, because a record has only the first notification.
 * 4. Find the labels for the rows of the page, because a record has only a fingerprint.
 *
 * Each pass decodes only the kinds of events that it needs. The second is the costly one, because
 * `total` counts all rows. The last two read only the alerts of the page, unless a parameter
 * concerns the attempts.
 *
 * The memory is proportional to the incidents of the selected alerts, and is charged to the
 * call. */
#include "alert/naming.h"
#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/events_int.h"
#include "api/alertmanager/receiver_selector.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"

enum { LIMIT_DEFAULT = 100, ERROR_RUNES_MAX = 200 };

static const struct str outcome_names[] = { STR_INIT("notified"), STR_INIT("muted"),
                                            STR_INIT("missed"),   STR_INIT("unknown"),
                                            STR_INIT("brief"),    STR_INIT("waiting") };

/* The key by which rows are sorted. It remains valid while incidents are added. */
struct row_position {
    wall_ms began_at;
    fingerprint fp;
};

struct row {
    struct row_position position;
    const struct incident_record *record;
    const struct incident_delivery *deciding;
    wall_ms next_began_at; /* The start of the alert's next incident, or INT64_MAX. */

    /* For each delivery, the last notification of the period that had the alert as firing, and the
     * start of the last run of failures. NULL if the period has no attempt. */
    struct last_attempt *attempts;
    struct row *newer; /* The next row of the same alert. */
};

/* A text that has words of the search. */
struct matching_text {
    wall_ms incident_at;
    uint16_t missing_words;
    struct matching_text *next;
};

struct selected_alert {
    uint16_t missing_words; /* Those of the search that only the text of an incident can have. */
    const struct alert *stored; /* NULL if only the history has the alert. */
    struct row *rows;           /* Oldest first. Pass 3 removes those that it has passed. */
    struct labels *labels;      /* Set if the page has a row of the alert. */
};

struct history_request {
    struct api_call *call;
    struct arena *arena;

    struct matchers filters;
    struct str search;
    struct receiver_selector receiver;
    wall_ms from, to;
    unsigned outcomes; /* A bit for each of outcome_names, or 0 for all. */
    bool only_failed;
    int64_t limit;
    struct row_position cursor; /* The first position of the page. */

    struct dispatch_view *current; /* Retained. It may be NULL. */
    struct map64 alerts;           /* Maps a fingerprint to its struct selected_alert. */
    struct map64 texts;            /* Maps a fingerprint to a list of struct matching_text. */
    struct incident_set records;
    struct history_omissions omissions;
    struct arena scratch;
    struct row **rows;
    size_t rows_count, rows_capacity;
    size_t total_count; /* The matching incidents on all pages. */
};

/* ---- Selecting alerts ---- */

static struct selected_alert *select_alert(struct history_request *request, fingerprint fp)
{
    struct selected_alert *alert = map64_get(&request->alerts, fp);
    if (!alert) {
        alert = ARENA_NEW(request->arena, struct selected_alert);
        map64_put(&request->alerts, fp, alert);

        /* This map, the records and the view each have a slot, and are about half empty. */
        api_hold(request->call, 6 * sizeof(struct map64_slot));
    }
    return alert;
}

static uint16_t missing_words(const struct history_request *request, uint16_t wanted,
                              struct labels labels)
{
    return listing_search_missing(request->call, request->search, wanted, labels);
}

static void search_text(void *arg, wall_ms at, const struct history_text *text)
{
    (void)at;
    struct history_request *request = arg;
    const uint16_t missing = missing_words(request, UINT16_MAX, text->annotations);
    if (missing == missing_words(request, UINT16_MAX, (struct labels){ 0 }))
        return;
    struct matching_text *found = ARENA_NEW(request->arena, struct matching_text);
    *found = (struct matching_text){ .incident_at = text->incident_at, .missing_words = missing };
    found->next = map64_put(&request->texts, text->fp, found);
    api_hold(request->call, 2 * sizeof(struct map64_slot));
}

static void select_by_labels(struct history_request *request, struct labels labels)
{
    if (!api_matches(request->call, &request->filters, labels))
        return;
    const fingerprint fp = labels_fingerprint(labels);
    if (map64_get(&request->alerts, fp))
        return;
    const uint16_t missing = missing_words(request, UINT16_MAX, labels);
    if (missing == 0 || map64_get(&request->texts, fp))
        select_alert(request, fp)->missing_words = missing;
}

static bool has_label_conditions(const struct history_request *request)
{
    return request->filters.n || request->search.n;
}

static bool select_by_event(void *arg, const struct history_event *event)
{
    struct history_request *request = arg;
    struct incident_record record;
    arena_reset(&request->scratch);
    api_omissions_add(&request->omissions, event);

    if (has_label_conditions(request)) {
        if (event->labels.n)
            select_by_labels(request, event->labels);
    } else if (event->at >= request->from &&
               incident_from_event(event, &request->scratch, &record) &&
               record.began_at <= request->to) {
        select_alert(request, record.fp);
    }
    return !api_cancelled(request->call);
}

/* Returns true if the request concerns all alerts of the history, so none needs to be selected. */
static bool selects_all(const struct history_request *request)
{
    const struct history_extent *extent = &request->omissions.extent;
    return !has_label_conditions(request) && request->from <= extent->oldest &&
           request->to >= extent->newest;
}

static struct history_needs needs_for_selection(const struct history_request *request)
{
    if (has_label_conditions(request))
        return (struct history_needs){ .kinds = ~HISTORY_KIND_BIT(HISTORY_OUTCOME),
                                       .label_value = api_filter_longest_value(&request->filters) };
    if (selects_all(request))
        return (struct history_needs){ .kinds = HISTORY_KIND_BIT(HISTORY_DROPPED) };
    return (struct history_needs){ .kinds = HISTORY_KIND_BIT(HISTORY_OUTCOME),
                                   .since = request->from };
}

static void select_past_alerts(struct history_request *request, struct history_view *history)
{
    for (size_t i = 0; i < request->filters.n; i++) {
        const struct matcher *matcher = &request->filters.v[i];
        if (matcher->op == MATCH_EQ && str_eq(matcher->name, STR("alertname")))
            history_view_select_name(history, matcher->value);
    }
    size_t cursor = 0;
    while (request->search.n && !api_cancelled(request->call) &&
           history_texts_visit_next(history_view_texts(history), &cursor, INT64_MIN, search_text,
                                    request))
        continue;
    history_view_narrow(history, needs_for_selection(request));
    history_view_visit(history, select_by_event, request);
}

/* ---- Rows ---- */

/* Returns the last time at which the incident is known to have been open. */
static wall_ms open_until(const struct incident_record *record)
{
    if (record->is_firing)
        return INT64_MAX;
    wall_ms until = max_i64(record->ended_at, max_i64(record->began_at, record->reported_at));
    for (size_t i = 0; i < record->deliveries_count; i++)
        until = max_i64(until, record->deliveries[i].notified_at);
    return until;
}

/* Returns true if the texts of an incident have the words of the search that its labels lack. */
static bool has_words(const struct history_request *request, const struct selected_alert *alert,
                      const struct incident_record *record, wall_ms next_began_at)
{
    if (alert->missing_words == 0)
        return true;

    const struct history_text_query query = incident_text_query(record, next_began_at);
    uint16_t missing = alert->missing_words;
    for (const struct matching_text *text = map64_get(&request->texts, record->fp); text && missing;
         text = text->next)
        if (text->incident_at >= query.from && text->incident_at <= query.to)
            missing &= text->missing_words;
    return missing == 0;
}

/* Adds a row for each incident of one alert that overlaps the period and concerns the receiver. */
static void add_rows(struct history_request *request, const struct incident_record *latest)
{
    struct selected_alert *alert = select_alert(request, latest->fp);
    wall_ms next_began_at = INT64_MAX;
    for (const struct incident_record *record = latest; record; record = record->older) {
        const struct incident_delivery *deciding =
            receiver_selector_deciding(&request->receiver, record);
        const wall_ms began_at = deciding ? incident_shown_start(record, deciding) : 0;
        if (deciding && began_at <= request->to && open_until(record) >= request->from &&
            has_words(request, alert, record, next_began_at)) {
            struct row *row = ARENA_NEW(request->arena, struct row);
            *row = (struct row){ .position = { began_at, record->fp },
                                 .record = record,
                                 .deciding = deciding,
                                 .next_began_at = next_began_at,
                                 .newer = alert->rows };
            alert->rows = row;
            ARENA_RESERVE(request->arena, request->rows, request->rows_capacity,
                          request->rows_count + 1);
            request->rows[request->rows_count++] = row;
        }
        next_began_at = max_i64(record->began_at, record->reported_at);
    }
}

/* Returns the attempts at a destination for the incident that an alert had at a time, or NULL if
 * that has no row. The times of successive calls should not decrease. */
static struct last_attempt *attempts_at(struct history_request *request, fingerprint fp,
                                        const struct destination_name *to, wall_ms at)
{
    struct selected_alert *alert = map64_get(&request->alerts, fp);
    while (alert && alert->rows && alert->rows->next_began_at <= at)
        alert->rows = alert->rows->newer;
    if (!alert || !alert->rows || alert->rows->position.began_at > at)
        return NULL;

    struct row *row = alert->rows;
    const struct incident_delivery *delivery = incident_find(row->record, to);
    if (!delivery || !delivery->notified_at)
        return NULL;
    if (!row->attempts)
        row->attempts =
            arena_alloc_array(request->arena, row->record->deliveries_count, sizeof *row->attempts);
    return &row->attempts[delivery - row->record->deliveries];
}

static bool read_attempt(void *arg, const struct history_event *event)
{
    struct history_request *request = arg;
    const bool was_sent = event->kind == HISTORY_SENT;
    if ((!was_sent && event->kind != HISTORY_FAILED) || event->at < request->from ||
        event->at > request->to)
        return !api_cancelled(request->call);

    const struct destination_name to = { event->receiver, route_derivation_of_key(event->group) };
    const struct str error = utf8_prefix(event->text, ERROR_RUNES_MAX);
    struct str copy = STR_EMPTY; /* The alerts of the event share one copy of the error. */
    for (size_t i = 0; i < history_list_count(event); i++) {
        fingerprint fp;
        const enum history_part part = history_list_at(event, i, &fp);
        struct last_attempt *last = attempts_at(request, fp, &to, event->at);
        if (!last)
            continue;

        if (was_sent && part == HISTORY_PART_FIRING)
            last->sent_at = event->at;
        if (was_sent || last->failed_at > last->sent_at)
            continue;
        last->failed_at = event->at;
        if (!str_eq(last->error, error)) {
            if (copy.n == 0)
                copy = arena_str(request->arena, error);
            last->error = copy;
        }
    }
    return !api_cancelled(request->call);
}

static void read_attempts(struct history_request *request, struct history_view *history)
{
    const uint32_t kinds = HISTORY_KIND_BIT(HISTORY_SENT) | HISTORY_KIND_BIT(HISTORY_FAILED);
    history_view_narrow(history, (struct history_needs){ .kinds = kinds, .since = request->from });
    history_view_visit(history, read_attempt, request);
}

/* Applies the parameters that concern the attempts of the period at the receiver's integrations. */
static bool attempts_match(const struct history_request *request, const struct row *row)
{
    bool has_failed = false, was_notified = false;
    for (size_t i = 0; i < row->record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &row->record->deliveries[i];
        if (!receiver_selector_has_delivery(&request->receiver, row->record, delivery))
            continue;
        const struct last_attempt last =
            row->attempts ? row->attempts[i] : (struct last_attempt){ 0 };
        const wall_ms first = delivery->notified_at;
        has_failed |= last.failed_at || outcome_reason_is_failure(delivery->reason);
        was_notified |= last.sent_at || (first && first >= request->from && first <= request->to);
    }
    const bool needs_notification = request->outcomes && row->deciding->notified_at;
    return (has_failed || !request->only_failed) && (was_notified || !needs_notification);
}

/* Returns the bit of an outcome, or 0 for an unknown name. */
static unsigned outcome_bit(struct str name)
{
    const size_t index = str_index(outcome_names, ARRAY_LEN(outcome_names), name);
    return index < ARRAY_LEN(outcome_names) ? 1u << index : 0;
}

static int compare_positions(struct row_position a, struct row_position b)
{
    if (a.began_at != b.began_at)
        return a.began_at > b.began_at ? -1 : 1;
    return mem_compare_u64(&a.fp, &b.fp);
}

static int by_position(const void *a, const void *b)
{
    const struct row *const *x = a, *const *y = b;
    return compare_positions((*x)->position, (*y)->position);
}

/* Returns true if the attempts can decide whether a row matches. */
static bool filters_by_attempts(const struct history_request *request)
{
    return request->only_failed || (request->outcomes & outcome_bit(STR("notified")));
}

static bool row_matches(const struct history_request *request, const struct row *row)
{
    if (request->outcomes &&
        !(request->outcomes & outcome_bit(api_outcome_name(row->record, row->deciding))))
        return false;
    return !filters_by_attempts(request) || attempts_match(request, row);
}

/* Counts the rows that match, and keeps those of the page and the next one, in order. */
static void filter_rows(struct history_request *request)
{
    const size_t wanted = (size_t)request->limit + 1;
    const struct row *last = NULL; /* No row after this one can be wanted. */
    size_t kept = 0;
    for (size_t i = 0; i < request->rows_count && !api_cancelled(request->call); i++) {
        struct row *row = request->rows[i];
        if (!row_matches(request, row))
            continue;
        request->total_count++;
        if (compare_positions(row->position, request->cursor) < 0 ||
            (last && compare_positions(row->position, last->position) >= 0))
            continue;

        request->rows[kept++] = row;
        if (kept == 2 * wanted) {
            mem_sort(request->rows, kept, sizeof(struct row *), by_position);
            kept = wanted;
            last = request->rows[kept - 1];
        }
    }
    mem_sort(request->rows, kept, sizeof(struct row *), by_position);
    request->rows_count = min_size(kept, wanted);
}

/* ---- The response ---- */

/* Finds the labels for the first `count` rows. They stay empty if the history has dropped them. */
static void find_labels(struct history_request *request, struct history_view *history, size_t count)
{
    size_t missing_count = 0;
    for (size_t i = 0; i < count; i++) {
        struct selected_alert *alert = map64_get(&request->alerts, request->rows[i]->position.fp);
        if (alert->labels)
            continue;
        alert->labels = ARENA_NEW(request->arena, struct labels);
        if (alert->stored)
            *alert->labels = alert_labels(alert->stored, request->arena);
        else
            missing_count++;
    }

    struct history_event event;
    history_view_narrow(history,
                        (struct history_needs){ .kinds = ~HISTORY_KIND_BIT(HISTORY_OUTCOME) });
    while (missing_count > 0 && !api_cancelled(request->call) &&
           history_view_next(history, &request->scratch, &event)) {
        struct selected_alert *alert =
            map64_get(&request->alerts, labels_fingerprint(event.labels));
        if (event.labels.n && alert && alert->labels && alert->labels->n == 0) {
            *alert->labels = labels_copy(request->arena, event.labels);
            missing_count--;
        }
        arena_reset(&request->scratch);
    }
}

static void write_row(struct history_request *request, const struct row *row, struct json_writer *w)
{
    arena_reset(&request->scratch);
    const struct selected_alert *alert = map64_get(&request->alerts, row->position.fp);
    const struct str fp =
        arena_printf(&request->scratch, "%016llx", (unsigned long long)row->position.fp);

    jw_object(w);
    jw_kv(w, STR("name"),
          alert->labels->n ? naming_alert_text(&request->scratch, *alert->labels) : fp);
    jw_kv(w, STR("fingerprint"), fp);
    api_write_labels(w, STR("labels"), *alert->labels);
    api_write_incident(w, row->record, row->deciding, row->attempts);
    jw_object_end(w);
}

static void write_page(struct history_request *request, size_t count)
{
    struct json_writer w;
    api_body_begin(request->call, &w);
    jw_object(&w);
    jw_key_array(&w, STR("incidents"));
    for (size_t i = 0; i < count && !api_cancelled(request->call); i++)
        write_row(request, request->rows[i], &w);
    jw_array_end(&w);

    jw_kv_u64(&w, STR("total"), request->total_count);
    if (count < request->rows_count) {
        const struct row_position next = request->rows[count]->position;
        jw_kv(&w, STR("next"),
              arena_printf(request->arena, "%lld.%016llx", (long long)next.began_at,
                           (unsigned long long)next.fp));
    }
    api_omissions_write(&request->omissions, request->arena, &w);
    jw_object_end(&w);
}

/* ---- Requests ---- */

static void request_end(void *arg)
{
    struct history_request *request = arg;
    if (request->current)
        dispatch_view_release(request->current);
    matchers_deinit(&request->filters);
    map64_deinit(&request->alerts);
    map64_deinit(&request->texts);
    incident_set_deinit(&request->records);
    arena_deinit(&request->scratch);
}

static void on_records(struct api_op *op)
{
    struct history_request *request = op->state;
    if (!api_op_ok(op, 503, request_end))
        return;

    request->omissions = (struct history_omissions){ .from = request->from,
                                                     .to = request->to,
                                                     .extent = history_view_extent(op->history) };
    select_past_alerts(request, op->history);
    api_read_incidents(op, selects_all(request) ? NULL : &request->alerts, &request->records);
    const struct incident_record *latest;
    for (size_t cursor = 0; !api_cancelled(request->call) &&
                            (latest = map64_next(&request->records.latest, &cursor)) != NULL;)
        add_rows(request, latest);
    if (filters_by_attempts(request))
        read_attempts(request, op->history);
    filter_rows(request);

    const size_t count = min_size(request->rows_count, (size_t)request->limit);
    history_view_select_all(op->history);
    for (size_t i = 0; i < count; i++)
        history_view_select_alert(op->history, request->rows[i]->position.fp);
    if (count > 0 && !filters_by_attempts(request))
        read_attempts(request, op->history);
    find_labels(request, op->history, count);
    history_view_free(op->history);
    write_page(request, count);
    request_end(request);
    api_body_end_tagged(op->user);
}

/* Selects the stored alerts that match the filters, and requests their records. */
static void on_alerts(struct api_op *op)
{
    struct history_request *request = op->state;
    if (!api_op_ok(op, 503, request_end))
        return;

    request->current = op->view;
    receiver_selector_bind(&request->receiver, request->arena, op->view);
    const size_t count = op->view ? op->view->alerts_count : 0;
    uint64_t *hashes = arena_alloc_array(request->arena, count, sizeof *hashes);
    for (size_t i = 0; i < count && !api_cancelled(request->call); i++) {
        enum { PREFETCH_AHEAD = 8 };
        if (i + PREFETCH_AHEAD < count)
            __builtin_prefetch(op->view->alerts[i + PREFETCH_AHEAD].alert);

        const struct alert *alert = op->view->alerts[i].alert;
        arena_reset(&request->scratch);
        struct labels labels = { 0 };
        if (has_label_conditions(request))
            labels = alert_labels(alert, &request->scratch);
        if (request->filters.n && !api_matches(request->call, &request->filters, labels))
            continue;
        struct selected_alert *selected = select_alert(request, alert->fp);
        selected->stored = alert;
        selected->missing_words = missing_words(request, UINT16_MAX, labels);
        if (selected->missing_words)
            selected->missing_words = missing_words(request, selected->missing_words,
                                                    alert_annotations(alert, &request->scratch));
        hashes[op->deliveries.incident_alerts_count++] = alert->nflog_hash;
    }
    op->deliveries.incident_alerts = hashes;
    api_submit(request->call, API_DELIVERIES, on_records);
}

/* This and the following functions respond with 400 and return false if a parameter is invalid. */
static bool read_period(struct api_call *call, struct history_request *request)
{
    request->to = INT64_MAX;
    if (!api_event_param_time(call, STR("from"), &request->from) ||
        !api_event_param_time(call, STR("to"), &request->to))
        return false;
    return request->from <= request->to ||
           api_respond_bad(call, STR("from: must be before the end of the period"));
}

static bool read_outcomes(struct api_call *call, unsigned *outcomes)
{
    struct str rest = http_param_get(&call->params, STR("outcome")), name;
    while (rest.n && str_split(&rest, ',', &name)) {
        if (!outcome_bit(name))
            return api_respond_bad(
                call, STR("outcome: notified, muted, brief, missed, unknown or waiting"));
        *outcomes |= outcome_bit(name);
    }
    return true;
}

static bool read_cursor(struct api_call *call, struct row_position *cursor)
{
    struct str rest = http_param_get(&call->params, STR("cursor")), time;
    *cursor = (struct row_position){ .began_at = INT64_MAX };
    if (rest.n == 0)
        return true;
    if (str_split(&rest, '.', &time) && num_parse_i64(time, 10, &cursor->began_at) &&
        listing_parse_id(rest, &cursor->fp))
        return true;
    return api_respond_bad(call, STR("cursor: the value of next in an earlier response"));
}

void api_get_history(struct api_call *call)
{
    struct history_request *request = ARENA_NEW(call->req->arena, struct history_request);
    request->call = call;
    request->arena = call->req->arena;
    request->receiver.name = http_param_get(&call->params, STR("receiver"));
    request->only_failed = api_param_bool(call, STR("failed"), /*fallback=*/false);
    request->search = http_param_get(&call->params, STR("search"));
    request->limit = LIMIT_DEFAULT;
    if (!listing_param_limit(call, &request->limit) || !read_period(call, request) ||
        !read_outcomes(call, &request->outcomes) || !read_cursor(call, &request->cursor) ||
        !api_param_filter(call, &request->filters))
        return;

    incident_set_init(&request->records, request->arena);
    arena_init(&request->scratch, ARENA_NO_LIMIT);
    call->op.state = request;
    api_submit(call, API_ALERTS, on_alerts);
}
