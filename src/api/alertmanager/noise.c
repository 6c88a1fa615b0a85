/* GET /api/v2/tocsin/noise aggregates the alert history for the noise report. This file reads the
 * parameters and writes the response, which docs/reference/openapi.yaml describes. The alert thread
 * only provides the views. */
#include "api/alertmanager/events_int.h"
#include "api/alertmanager/listing_int.h"
#include "api/alertmanager/noise_report.h"
#include "base/minmax.h"
#include "base/num.h"
#include "model/duration.h"

#define LIMIT_DEFAULT    20
#define SINCE_DEFAULT_MS ((int64_t)7 * 24 * 3600 * 1000)

/* The most buckets of a row, and of all rows of a table. */
#define BUCKETS_MAX       500
#define TABLE_BUCKETS_MAX 100000

static const struct {
    const char *key, *sort_name;
} figure_names[NOISE_FIGURES] = {
    [NOISE_NOTIFICATIONS] = { "notifications", "notifications" },
    [NOISE_FAILURES] = { "failures", "failures" },
    [NOISE_FIRINGS] = { "firings", "firings" },
    [NOISE_FLAPS] = { "flaps", "flaps" },
    [NOISE_FIRING_MS] = { "firingMs", "firing-time" },
    [NOISE_ACKS] = { "acks", "acks" },
    [NOISE_ACK_MS] = { "medianAckMs", "ack-time" },
};

struct noise_request {
    struct noise_query query;
    int64_t buckets_max;
    struct dispatch_view *current; /* Retained. It may be NULL. */
};

static void noise_end(void *arg)
{
    struct noise_request *request = arg;
    matchers_deinit(&request->query.filters);
    if (request->current)
        dispatch_view_release(request->current);
}

/* Divides the period into at most buckets_max buckets, which must be 2 or more. They start at
 * multiples of a round step, so that they do not move when a page is refreshed. */
static void choose_buckets(struct noise_query *query, int64_t buckets_max)
{
    static const int64_t steps_s[] = { 1,   2,   5,    10,   30,   60,    120,
                                       300, 600, 1800, 3600, 7200, 10800, 21600 };
    int64_t count = INT64_MAX;
    for (size_t i = 0; count > buckets_max; i++) {
        query->step_ms = i < ARRAY_LEN(steps_s) ? steps_s[i] * 1000 : query->step_ms * 2;
        count = query->to / query->step_ms - query->from / query->step_ms + 1;
    }
    query->buckets_start = query->from - query->from % query->step_ms;
    query->buckets_count = (size_t)count;
}

static void write_row(struct json_writer *w, const struct noise_query *query,
                      const struct noise_row *row)
{
    jw_object(w);
    jw_kv(w, STR("name"), row->name);
    for (size_t i = 0; i < NOISE_FIGURES; i++)
        jw_kv_i64(w, str_c(figure_names[i].key), row->figures[i]);

    jw_key_object(w, STR("incidents"));
    for (enum outcome outcome = 0; outcome < OUTCOMES; outcome++)
        jw_kv_i64(w, outcome_name(outcome), row->outcomes[outcome]);
    jw_object_end(w);

    if (row->buckets) {
        jw_key_object(w, STR("series"));
        jw_key_array(w, STR("notifications"));
        for (size_t i = 0; i < query->buckets_count; i++)
            jw_u64(w, row->buckets[i]);
        jw_array_end(w);
        jw_object_end(w);
    }
    jw_object_end(w);
}

static void write_table(struct json_writer *w, struct str key, const struct noise_query *query,
                        const struct noise_table *table)
{
    jw_key_object(w, key);
    jw_kv_u64(w, STR("count"), table->total_count);
    jw_key_array(w, STR("rows"));
    for (size_t i = 0; i < table->rows_count; i++)
        write_row(w, query, &table->rows[i]);
    jw_array_end(w);
    jw_object_end(w);
}

static void write_coverage(struct json_writer *w, const struct noise_request *request,
                           const struct history_extent *extent)
{
    jw_key_object(w, STR("coverage"));
    api_write_time(w, STR("from"), wire_time_from_ms(request->query.from));
    api_write_time(w, STR("to"), wire_time_from_ms(request->query.to));
    jw_kv_bool(w, STR("shortened"), request->query.from > request->query.requested_from);
    jw_kv_bool(w, STR("full"), extent->is_full);
    jw_kv_bool(w, STR("catchingUp"), extent->is_catching_up);
    if (extent->damaged_until && request->query.requested_from <= extent->damaged_until)
        jw_kv_bool(w, STR("damaged"), true);
    jw_kv_u64(w, STR("bytes"), extent->bytes);
    jw_kv_u64(w, STR("maxBytes"), extent->bytes_max);
    jw_object_end(w);
}

static void on_history(struct api_op *op)
{
    struct api_call *call = op->user;
    struct noise_request *request = op->state;
    struct noise_query *query = &request->query;
    if (!api_op_ok(op, 503, noise_end))
        return;

    const struct history_extent extent = history_view_extent(op->history);
    query->from = min_i64(max_i64(request->query.requested_from, extent.oldest), query->to);
    if (request->buckets_max)
        choose_buckets(query, request->buckets_max);
    const struct noise_report report = noise_report_compute(op, query, request->current);
    history_view_free(op->history);

    struct json_writer w;
    api_body_begin(call, &w);
    jw_object(&w);
    write_coverage(&w, request, &extent);
    if (query->buckets_count) {
        api_write_time(&w, STR("seriesStart"), wire_time_from_ms(query->buckets_start));
        jw_kv_i64(&w, STR("stepMs"), query->step_ms);
    }
    jw_kv_i64(&w, STR("partlyAttributed"), report.partly_attributed);
    if (report.median_delay_ms >= 0) {
        jw_kv_i64(&w, STR("medianDelayMs"), report.median_delay_ms);
        jw_kv_i64(&w, STR("longestDelayMs"), report.longest_delay_ms);
    }
    jw_key(&w, STR("total"));
    write_row(&w, query, &report.total);
    write_table(&w, STR("alerts"), query, &report.alerts);
    write_table(&w, STR("receivers"), query, &report.receivers);
    jw_object_end(&w);

    noise_end(request);
    api_body_end(call);
}

static void on_alerts(struct api_op *op)
{
    struct noise_request *request = op->state;
    if (!api_op_ok(op, 503, noise_end))
        return;
    request->current = op->view;
    receiver_selector_bind(&request->query.receiver, op->arena, op->view);

    const size_t count = op->view ? op->view->alerts_count : 0;
    uint64_t *hashes = arena_alloc_array(op->arena, count, sizeof *hashes);
    for (size_t i = 0; i < count; i++)
        hashes[i] = op->view->alerts[i].alert->nflog_hash;
    op->deliveries.incident_alerts = hashes;
    op->deliveries.incident_alerts_count = count;
    api_submit(op->user, API_DELIVERIES, on_history);
}

/* This and the following functions respond with 400 and return false if a parameter is invalid. */
static bool read_period(struct api_call *call, struct noise_request *request)
{
    const struct str since = http_param_get(&call->params, STR("since"));
    int64_t since_ms = SINCE_DEFAULT_MS;
    struct err err = { 0 };
    if (since.n && !duration_parse(since, &since_ms, &err))
        return api_respond_bad(call, STR("since: a duration such as 30d"));

    const wall_ms now = wire_time_to_ms(call->now);
    wall_ms to = now;
    if (!api_event_param_time(call, STR("to"), &to))
        return false;
    wall_ms from = to - since_ms;
    if (!api_event_param_time(call, STR("from"), &from))
        return false;
    if (from > to)
        return api_respond_bad(call, STR("from: must be before the end of the period"));

    request->query.requested_from = max_i64(from, 0);
    request->query.to = max_i64(min_i64(to, now), 0);
    return true;
}

static bool read_sort(struct api_call *call, enum noise_figure *sort)
{
    const struct str name = http_param_get(&call->params, STR("sort"));
    if (name.n == 0)
        return true;
    for (size_t i = 0; i < NOISE_FIGURES; i++) {
        if (str_eq(name, str_c(figure_names[i].sort_name))) {
            *sort = (enum noise_figure)i;
            return true;
        }
    }
    return api_respond_bad(
        call, STR("sort: notifications, failures, firings, flaps, firing-time, acks or ack-time"));
}

static bool read_sizes(struct api_call *call, struct noise_request *request)
{
    int64_t limit = LIMIT_DEFAULT;
    if (!listing_param_limit(call, &limit))
        return false;
    request->query.limit = (size_t)limit;

    const struct str buckets = http_param_get(&call->params, STR("buckets"));
    const int64_t allowed = min_i64(BUCKETS_MAX, TABLE_BUCKETS_MAX / limit);
    if (buckets.n == 0 || (num_parse_i64(buckets, 10, &request->buckets_max) &&
                           request->buckets_max >= 2 && request->buckets_max <= allowed))
        return true;
    return api_respond_bad(call, arena_printf(call->req->arena,
                                              "buckets: a number from 2 to %lld with this limit",
                                              (long long)allowed));
}

void api_get_noise(struct api_call *call)
{
    struct noise_request *request = ARENA_NEW(call->req->arena, struct noise_request);
    request->query.receiver.name = http_param_get(&call->params, STR("receiver"));
    request->query.sort = NOISE_NOTIFICATIONS;
    if (!read_period(call, request) || !read_sort(call, &request->query.sort) ||
        !read_sizes(call, request) || !api_param_filter(call, &request->query.filters))
        return;

    call->op.state = request;
    api_submit(call, API_ALERTS, on_alerts);
}
