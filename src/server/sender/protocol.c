/* Encodes and decodes the messages of protocol.h. Each enum lists the field numbers of one message,
 * and its last constant is one more than the highest number. */
#include "server/sender/protocol.h"

#include "base/minmax.h"
#include "base/utf8.h"
#include "base/wire/pb.h"

#include <math.h>

enum { FIELD_ID = 1 };
enum { CONFIG_FILES = 2, CONFIG_FIELDS };
enum { PROGRESS_STAGE = 2, PROGRESS_CPU, PROGRESS_FIELDS };
enum { TIME_SECONDS = 1, TIME_NANOSECONDS, TIME_FIELDS };
enum { LABELS_NAME = 1, LABELS_VALUE }; /* The two fields alternate. */
enum { PAIR_KEY = 1, PAIR_VALUE, PAIR_FIELDS };
enum { VALUE_KEY = 1, VALUE_KIND, VALUE_STRING, VALUE_INTEGER, VALUE_DOUBLE, VALUE_FIELDS };
enum {
    ALERT_LABELS = 2,
    ALERT_ANNOTATIONS,
    ALERT_GENERATOR_URL,
    ALERT_STARTS_AT,
    ALERT_STARTS_OFFSET,
    ALERT_ENDS_OFFSET,
    ALERT_FIELDS
};
enum {
    ITEM_ENDS_AT = 2,
    ITEM_RESOLVED,
    ITEM_IS_CHANGE,
    ITEM_RESPONDER,
    ITEM_ACK_EXPIRES_AT,
    ITEM_ACK_COMMENT,
    ITEM_ACK_HAS_ENDED,
    ITEM_NO_DATA_SINCE,
    ITEM_FIELDS
};
enum {
    ORIGIN_STEP = 1,
    ORIGIN_AFTER,
    ORIGIN_ESCALATED_FROM,
    ORIGIN_FAILED_RECEIVER,
    ORIGIN_FAILED_INTEGRATION,
    ORIGIN_CAUSE,
    ORIGIN_IS_ANNOUNCEMENT,
    ORIGIN_DISAGREEMENT,
    ORIGIN_FIELDS
};
enum {
    NOTIFICATION_RECEIVER = 1,
    NOTIFICATION_GROUP_KEY,
    NOTIFICATION_GROUP_LABELS,
    NOTIFICATION_ROUTE_LABELS,
    NOTIFICATION_ITEM,
    NOTIFICATION_REASON,
    NOTIFICATION_ORIGIN,
    NOTIFICATION_EXTERNAL_URL,
    NOTIFICATION_NOW,
    NOTIFICATION_VALUE,
    NOTIFICATION_NONCE,
    NOTIFICATION_ACK_LINK,
    NOTIFICATION_WITHHELD,
    NOTIFICATION_FIELDS
};
enum {
    REQUEST_CONFIG = 2,
    REQUEST_RECEIVER,
    REQUEST_INTEGRATION,
    REQUEST_DEADLINE,
    REQUEST_NUMBER,
    REQUEST_PURPOSE,
    REQUEST_NOTIFICATION,
    REQUEST_SKIPS_REFUSED,
    REQUEST_REACHED_RECIPIENTS,
    REQUEST_FIELDS
};
enum {
    RESULT_OUTCOME = 2,
    RESULT_REASON,
    RESULT_RETRY_AFTER,
    RESULT_ERROR,
    RESULT_VALUE,
    RESULT_SECONDS,
    RESULT_REQUESTS,
    RESULT_UNANSWERED,
    RESULT_REJECTED_RECIPIENTS,
    RESULT_CAUSE,
    RESULT_HTTP_STATUS,
    RESULT_RECIPIENT_FAULT,
    RESULT_REACHED_RECIPIENTS,
    RESULT_LOGGED_ERROR,
    RESULT_AMBIGUOUS,
    RESULT_FIELDS
};
enum {
    EXCHANGE_METHOD = 1,
    EXCHANGE_URL,
    EXCHANGE_BODY,
    EXCHANGE_STATUS,
    EXCHANGE_RESPONSE,
    EXCHANGE_FIELDS
};
enum {
    REPORT_OK = 2,
    REPORT_ERROR,
    REPORT_TEMPLATE_ERROR,
    REPORT_PAIR,
    REPORT_EXCHANGE,
    REPORT_SUBSTITUTE,
    REPORT_FIELDS
};

/* The limit for each repeated field of a report. */
enum { ELEMENTS_MAX = 4096 };

void sender_id_write(struct buf *out, uint64_t id)
{
    pb_write_u64(out, FIELD_ID, id);
}

uint64_t sender_id_read(struct str message)
{
    struct pb_field fields[FIELD_ID + 1];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    return pb_u64(&fields[FIELD_ID]);
}

void sender_config_write(struct buf *out, struct sender_config config)
{
    sender_id_write(out, config.id);
    pb_write_str(out, CONFIG_FILES, config.files);
}

struct sender_config sender_config_read(struct str message)
{
    struct pb_field fields[CONFIG_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    return (struct sender_config){ pb_u64(&fields[FIELD_ID]), fields[CONFIG_FILES].bytes };
}

/* ---- common parts ---- */

/* Reads the next element of a repeated message field into fields[0] to fields[count - 1]. */
static bool next_element(struct pb_reader *reader, uint32_t number, struct pb_field *fields,
                         size_t count)
{
    struct str element;
    return pb_next_bytes(reader, number, &element) && pb_last_fields(element, fields, count);
}

static void write_time(struct buf *out, uint32_t number, struct wire_time time)
{
    const size_t mark = pb_begin(out, number);
    pb_write_i64(out, TIME_SECONDS, time.s);
    pb_write_i64(out, TIME_NANOSECONDS, time.ns);
    pb_end(out, mark);
}

static struct wire_time read_time(struct str message)
{
    struct pb_field fields[TIME_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    return (struct wire_time){ pb_i64(&fields[TIME_SECONDS]),
                               (int32_t)pb_i64(&fields[TIME_NANOSECONDS]) };
}

static void write_labels(struct buf *out, uint32_t number, struct labels labels)
{
    const size_t mark = pb_begin(out, number);
    for (size_t i = 0; i < labels.n; i++) {
        pb_write_str(out, LABELS_NAME, labels.v[i].name);
        pb_write_str(out, LABELS_VALUE, labels.v[i].value);
    }
    pb_end(out, mark);
}

/* The strings of the result point into `message`. */
static struct labels read_labels(struct arena *arena, struct str message)
{
    const size_t count = pb_count(message, LABELS_NAME);
    struct label *labels = arena_alloc_array(arena, count, sizeof *labels);
    struct pb_reader reader;
    pb_reader_init(&reader, message);
    for (size_t i = 0; i < count; i++) {
        (void)pb_next_bytes(&reader, LABELS_NAME, &labels[i].name);
        (void)pb_next_bytes(&reader, LABELS_VALUE, &labels[i].value);
    }
    return (struct labels){ labels, count };
}

static void write_values(struct buf *out, uint32_t number, const struct nflog_value *values,
                         size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const size_t mark = pb_begin(out, number);
        pb_write_str(out, VALUE_KEY, values[i].key);
        pb_write_u64(out, VALUE_KIND, values[i].kind);
        pb_write_str(out, VALUE_STRING, values[i].s);
        pb_write_i64(out, VALUE_INTEGER, values[i].i);
        pb_write_f64(out, VALUE_DOUBLE, values[i].d);
        pb_end(out, mark);
    }
}

/* Returns copies of the receiver data in a repeated field, and leaves out what the log cannot
 * hold. */
static const struct nflog_value *read_values(struct arena *arena, struct str message,
                                             uint32_t number, size_t *count)
{
    struct nflog_value *values =
        arena_alloc_array(arena, pb_count(message, number), sizeof *values);
    struct pb_field fields[VALUE_FIELDS];
    struct pb_reader reader;
    pb_reader_init(&reader, message);
    *count = 0;
    while (next_element(&reader, number, fields, ARRAY_LEN(fields)))
        if (pb_u64(&fields[VALUE_KIND]) <= NFLOG_DOUBLE && utf8_valid(fields[VALUE_KEY].bytes) &&
            utf8_valid(fields[VALUE_STRING].bytes))
            values[(*count)++] = (struct nflog_value){
                .key = arena_str(arena, fields[VALUE_KEY].bytes),
                .kind = (enum nflog_value_kind)pb_u64(&fields[VALUE_KIND]),
                .s = arena_str(arena, fields[VALUE_STRING].bytes),
                .i = pb_i64(&fields[VALUE_INTEGER]),
                .d = pb_f64(&fields[VALUE_DOUBLE]),
            };
    return values;
}

/* ---- requests ---- */

void sender_alert_write(struct buf *out, struct arena *scratch, const struct alert *alert)
{
    sender_id_write(out, (uintptr_t)alert);
    write_labels(out, ALERT_LABELS, alert_labels(alert, scratch));
    write_labels(out, ALERT_ANNOTATIONS, alert_annotations(alert, scratch));
    pb_write_str(out, ALERT_GENERATOR_URL, alert->schema->generator_url);
    write_time(out, ALERT_STARTS_AT, alert->starts_at);
    pb_write_s64(out, ALERT_STARTS_OFFSET, alert->starts_offset_s);
    pb_write_s64(out, ALERT_ENDS_OFFSET, alert->ends_offset_s);
}

struct alert *sender_alert_read(struct alert_schema_table *schemas, struct arena *scratch,
                                struct str message)
{
    struct pb_field fields[ALERT_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    const struct alert_spec spec = {
        .labels = read_labels(scratch, fields[ALERT_LABELS].bytes),
        .annotations = read_labels(scratch, fields[ALERT_ANNOTATIONS].bytes),
        .generator_url = fields[ALERT_GENERATOR_URL].bytes,
        .starts_at = read_time(fields[ALERT_STARTS_AT].bytes),
        .starts_offset_s = (int32_t)pb_s64(&fields[ALERT_STARTS_OFFSET]),
        .ends_offset_s = (int32_t)pb_s64(&fields[ALERT_ENDS_OFFSET]),
    };
    return alert_new(schemas, &spec);
}

static void write_alerts(struct buf *out, const struct notification *notification, size_t count)
{
    pb_write_u64(out, NOTIFICATION_WITHHELD, notification->alerts_count - count);
    for (size_t i = 0; i < count; i++) {
        const struct notification_alert *item = &notification->alerts[i];
        const size_t mark = pb_begin(out, NOTIFICATION_ITEM);
        sender_id_write(out, (uintptr_t)item->alert);
        write_time(out, ITEM_ENDS_AT, item->ends_at);
        pb_write_bool(out, ITEM_RESOLVED, item->resolved);
        pb_write_bool(out, ITEM_IS_CHANGE, item->is_change);
        pb_write_i64(out, ITEM_NO_DATA_SINCE, item->no_data_since);
        if (item->ack) {
            pb_write_str(out, ITEM_RESPONDER, item->ack->responder);
            pb_write_str(out, ITEM_ACK_COMMENT, item->ack->comment);
            write_time(out, ITEM_ACK_EXPIRES_AT, item->ack->expires_at);
            pb_write_bool(out, ITEM_ACK_HAS_ENDED, item->ack->has_ended);
        }
        pb_end(out, mark);
    }
}

static const struct notification_ack *read_ack(struct arena *arena, const struct pb_field *item)
{
    if (item[ITEM_RESPONDER].bytes.n == 0)
        return NULL;
    struct notification_ack *ack = ARENA_NEW(arena, struct notification_ack);
    ack->responder = arena_str(arena, item[ITEM_RESPONDER].bytes);
    ack->comment = arena_str(arena, item[ITEM_ACK_COMMENT].bytes);
    ack->expires_at = read_time(item[ITEM_ACK_EXPIRES_AT].bytes);
    ack->has_ended = pb_bool(&item[ITEM_ACK_HAS_ENDED]);
    return ack;
}

static void read_alerts(struct str message, const struct map64 *alerts,
                        struct notification *notification)
{
    struct notification_alert *items = arena_alloc_array(
        &notification->arena, pb_count(message, NOTIFICATION_ITEM), sizeof *items);
    notification->alerts = items;

    struct pb_reader reader;
    struct pb_field fields[ITEM_FIELDS];
    pb_reader_init(&reader, message);
    while (next_element(&reader, NOTIFICATION_ITEM, fields, ARRAY_LEN(fields)))
        items[notification->alerts_count++] = (struct notification_alert){
            .alert = alert_retain(map64_get(alerts, pb_u64(&fields[FIELD_ID]))),
            .ends_at = read_time(fields[ITEM_ENDS_AT].bytes),
            .ack = read_ack(&notification->arena, fields),
            .no_data_since = pb_i64(&fields[ITEM_NO_DATA_SINCE]),
            .resolved = pb_bool(&fields[ITEM_RESOLVED]),
            .is_change = pb_bool(&fields[ITEM_IS_CHANGE]),
        };
}

static void write_origin(struct buf *out, const struct notification_origin *origin)
{
    const size_t mark = pb_begin(out, NOTIFICATION_ORIGIN);
    pb_write_u64(out, ORIGIN_STEP, origin->step);
    pb_write_i64(out, ORIGIN_AFTER, origin->step_after_ms);
    pb_write_str(out, ORIGIN_ESCALATED_FROM, origin->escalated_from);
    pb_write_str(out, ORIGIN_FAILED_RECEIVER, origin->failed_receiver);
    pb_write_u64(out, ORIGIN_IS_ANNOUNCEMENT, origin->is_announcement);
    pb_write_str(out, ORIGIN_DISAGREEMENT, origin->disagreement);
    if (origin->failure.integration) {
        pb_write_str(out, ORIGIN_FAILED_INTEGRATION, str_c(origin->failure.integration));
        pb_write_str(out, ORIGIN_CAUSE, str_c(origin->failure.cause));
    }
    pb_end(out, mark);
}

static struct notification_origin read_origin(struct arena *arena, struct str message)
{
    struct pb_field fields[ORIGIN_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    struct notification_origin origin = {
        .step = (uint32_t)pb_u64(&fields[ORIGIN_STEP]),
        .step_after_ms = pb_i64(&fields[ORIGIN_AFTER]),
        .escalated_from = arena_str(arena, fields[ORIGIN_ESCALATED_FROM].bytes),
        .failed_receiver = arena_str(arena, fields[ORIGIN_FAILED_RECEIVER].bytes),
        .is_announcement = pb_bool(&fields[ORIGIN_IS_ANNOUNCEMENT]),
        .disagreement = arena_str(arena, fields[ORIGIN_DISAGREEMENT].bytes),
    };
    if (fields[ORIGIN_FAILED_INTEGRATION].bytes.n > 0) {
        origin.failure.integration = arena_cstr(arena, fields[ORIGIN_FAILED_INTEGRATION].bytes);
        origin.failure.cause = arena_cstr(arena, fields[ORIGIN_CAUSE].bytes);
    }
    return origin;
}

static void write_notification(struct buf *out, const struct notification *notification,
                               size_t alerts_count)
{
    const size_t mark = pb_begin(out, REQUEST_NOTIFICATION);
    pb_write_str(out, NOTIFICATION_RECEIVER, notification->receiver);
    pb_write_str(out, NOTIFICATION_GROUP_KEY, notification->group_key);
    write_labels(out, NOTIFICATION_GROUP_LABELS, notification->group_labels);
    write_labels(out, NOTIFICATION_ROUTE_LABELS, notification->route_labels);
    write_alerts(out, notification, alerts_count);
    pb_write_u64(out, NOTIFICATION_REASON, notification->reason);
    write_origin(out, &notification->origin);
    pb_write_str(out, NOTIFICATION_EXTERNAL_URL, notification->external_url);
    pb_write_str(out, NOTIFICATION_ACK_LINK, notification->ack_link);
    write_time(out, NOTIFICATION_NOW, notification->now);
    write_values(out, NOTIFICATION_VALUE, notification->data, notification->data_count);
    pb_write_str(out, NOTIFICATION_NONCE,
                 str_of((const char *)notification->nonce, sizeof notification->nonce));
    pb_end(out, mark);
}

static struct notification *read_notification(struct str message, const struct map64 *alerts)
{
    struct notification *notification = notification_new();
    struct arena *arena = &notification->arena;
    struct pb_field fields[NOTIFICATION_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));

    notification->receiver = arena_str(arena, fields[NOTIFICATION_RECEIVER].bytes);
    notification->group_key = arena_str(arena, fields[NOTIFICATION_GROUP_KEY].bytes);
    notification->group_labels =
        read_labels(arena, arena_str(arena, fields[NOTIFICATION_GROUP_LABELS].bytes));
    notification->route_labels =
        read_labels(arena, arena_str(arena, fields[NOTIFICATION_ROUTE_LABELS].bytes));
    read_alerts(message, alerts, notification);
    notification->withheld_count = pb_u64(&fields[NOTIFICATION_WITHHELD]);
    notification->reason = (enum notify_reason)pb_u64(&fields[NOTIFICATION_REASON]);
    notification->origin = read_origin(arena, fields[NOTIFICATION_ORIGIN].bytes);
    notification->external_url = arena_str(arena, fields[NOTIFICATION_EXTERNAL_URL].bytes);
    notification->ack_link = arena_str(arena, fields[NOTIFICATION_ACK_LINK].bytes);
    notification->now = read_time(fields[NOTIFICATION_NOW].bytes);
    notification->data = read_values(arena, message, NOTIFICATION_VALUE, &notification->data_count);
    const struct str nonce = fields[NOTIFICATION_NONCE].bytes;
    if (nonce.n == sizeof notification->nonce)
        memcpy(notification->nonce, nonce.p, nonce.n);
    return notification;
}

void sender_request_write(struct buf *out, const struct sender_request *request)
{
    sender_id_write(out, request->id);
    pb_write_u64(out, REQUEST_CONFIG, request->config_id);
    pb_write_u64(out, REQUEST_RECEIVER, request->receiver);
    pb_write_u64(out, REQUEST_INTEGRATION, request->integration);
    pb_write_i64(out, REQUEST_DEADLINE, request->deadline.ms);
    pb_write_u64(out, REQUEST_NUMBER, request->number);
    pb_write_u64(out, REQUEST_PURPOSE, request->purpose);
    pb_write_bool(out, REQUEST_SKIPS_REFUSED, request->recipients.skips_refused);
    pb_write_str(out, REQUEST_REACHED_RECIPIENTS, request->recipients.reached);
    write_notification(out, request->notification, request->passed_count);
}

struct sender_request sender_request_read(struct str message, const struct map64 *alerts)
{
    struct pb_field fields[REQUEST_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    struct notification *notification =
        read_notification(fields[REQUEST_NOTIFICATION].bytes, alerts);
    const struct str reached = fields[REQUEST_REACHED_RECIPIENTS].bytes;
    return (struct sender_request){
        .id = pb_u64(&fields[FIELD_ID]),
        .config_id = pb_u64(&fields[REQUEST_CONFIG]),
        .receiver = pb_u64(&fields[REQUEST_RECEIVER]),
        .integration = pb_u64(&fields[REQUEST_INTEGRATION]),
        .deadline.ms = pb_i64(&fields[REQUEST_DEADLINE]),
        .number = (uint32_t)pb_u64(&fields[REQUEST_NUMBER]),
        .purpose = (enum sender_purpose)pb_u64(&fields[REQUEST_PURPOSE]),
        .recipients = { .skips_refused = pb_bool(&fields[REQUEST_SKIPS_REFUSED]),
                        .reached = arena_str(&notification->arena, reached) },
        .notification = notification,
    };
}

/* ---- results ---- */

void sender_progress_write(struct buf *out, uint64_t id, struct sender_progress progress)
{
    sender_id_write(out, id);
    pb_write_u64(out, PROGRESS_STAGE, progress.stage);
    pb_write_u64(out, PROGRESS_CPU, progress.cpu_us);
}

struct sender_progress sender_progress_read(struct str message)
{
    struct pb_field fields[PROGRESS_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    const uint64_t stage = min_u64(pb_u64(&fields[PROGRESS_STAGE]), TASK_CONNECTED);
    return (struct sender_progress){ (enum task_stage)stage,
                                     (uint32_t)pb_u64(&fields[PROGRESS_CPU]) };
}

void sender_result_write(struct buf *out, const struct notify_result *result)
{
    sender_id_write(out, result->attempt);
    pb_write_u64(out, RESULT_OUTCOME, result->outcome);
    pb_write_u64(out, RESULT_REASON, result->reason);
    pb_write_i64(out, RESULT_RETRY_AFTER, result->retry_after_ms);
    pb_write_str(out, RESULT_ERROR, result->error);
    pb_write_str(out, RESULT_LOGGED_ERROR, result->logged_error);
    write_values(out, RESULT_VALUE, result->data, result->data_count);
    pb_write_f64(out, RESULT_SECONDS, result->seconds);
    pb_write_u64(out, RESULT_REQUESTS, result->requests);
    pb_write_bool(out, RESULT_UNANSWERED, result->is_unanswered);
    pb_write_bool(out, RESULT_AMBIGUOUS, result->is_ambiguous);
    pb_write_str(out, RESULT_REJECTED_RECIPIENTS, result->rejected_recipients);
    pb_write_u64(out, RESULT_CAUSE, result->cause);
    pb_write_i64(out, RESULT_HTTP_STATUS, result->http_status);
    pb_write_u64(out, RESULT_RECIPIENT_FAULT, result->recipient_fault);
    pb_write_str(out, RESULT_REACHED_RECIPIENTS, result->reached_recipients);
}

bool sender_result_read(struct arena *arena, struct str message, struct notify_result *result)
{
    struct pb_field fields[RESULT_FIELDS];
    if (!pb_last_fields(message, fields, ARRAY_LEN(fields)) ||
        pb_count(message, RESULT_VALUE) > NFLOG_DATA_MAX)
        return false;

    const uint64_t outcome = pb_u64(&fields[RESULT_OUTCOME]);
    const uint64_t reason = pb_u64(&fields[RESULT_REASON]);
    const uint64_t cause = pb_u64(&fields[RESULT_CAUSE]);
    const uint64_t fault = pb_u64(&fields[RESULT_RECIPIENT_FAULT]);
    if (outcome < SEND_DONE || outcome > SEND_FAIL || reason >= SEND_REASONS ||
        cause >= ERR_CAUSES || fault > RECIPIENTS_NONE_LEFT)
        return false;

    *result = (struct notify_result){
        .attempt = pb_u64(&fields[FIELD_ID]),
        .outcome = (enum send_outcome)outcome,
        .reason = (enum send_reason)reason,
        .retry_after_ms = pb_i64(&fields[RESULT_RETRY_AFTER]),
        .error = fields[RESULT_ERROR].bytes,
        .logged_error = fields[RESULT_LOGGED_ERROR].bytes,
        .cause = (enum err_cause)cause,
        .http_status = (int)pb_i64(&fields[RESULT_HTTP_STATUS]),
        .rejected_recipients = fields[RESULT_REJECTED_RECIPIENTS].bytes,
        .recipient_fault = (enum recipient_fault)fault,
        .reached_recipients = fields[RESULT_REACHED_RECIPIENTS].bytes,
        .seconds = pb_f64(&fields[RESULT_SECONDS]),
        .requests = (uint32_t)pb_u64(&fields[RESULT_REQUESTS]),
        .is_unanswered = pb_u64(&fields[RESULT_UNANSWERED]) != 0,
        .is_ambiguous = pb_u64(&fields[RESULT_AMBIGUOUS]) != 0,
    };
    result->data = read_values(arena, message, RESULT_VALUE, &result->data_count);
    return result->retry_after_ms >= 0 && isfinite(result->seconds) &&
           utf8_valid(result->reached_recipients);
}

void sender_report_write(struct buf *out, uint64_t id, const struct test_report *report)
{
    sender_id_write(out, id);
    pb_write_bool(out, REPORT_OK, report->ok);
    pb_write_bool(out, REPORT_SUBSTITUTE, report->is_substitute);
    pb_write_str(out, REPORT_ERROR, report->error);
    pb_write_str(out, REPORT_TEMPLATE_ERROR, report->template_error);
    for (size_t i = 0; i < report->fields_count; i++) {
        const size_t mark = pb_begin(out, REPORT_PAIR);
        pb_write_str(out, PAIR_KEY, report->fields[i].key);
        pb_write_str(out, PAIR_VALUE, report->fields[i].value);
        pb_end(out, mark);
    }
    for (size_t i = 0; i < report->exchanges_count; i++) {
        const struct test_exchange *exchange = &report->exchanges[i];
        const size_t mark = pb_begin(out, REPORT_EXCHANGE);
        pb_write_str(out, EXCHANGE_METHOD, exchange->method);
        pb_write_str(out, EXCHANGE_URL, exchange->url);
        pb_write_str(out, EXCHANGE_BODY, exchange->body);
        pb_write_i64(out, EXCHANGE_STATUS, exchange->status);
        pb_write_str(out, EXCHANGE_RESPONSE, exchange->response);
        pb_end(out, mark);
    }
}

bool sender_report_read(struct str message, struct test_report *report)
{
    struct pb_field fields[REPORT_FIELDS], pair[PAIR_FIELDS], exchange[EXCHANGE_FIELDS];
    const size_t pairs_count = pb_count(message, REPORT_PAIR);
    const size_t exchanges_count = pb_count(message, REPORT_EXCHANGE);
    message = arena_str(report->arena, message);
    if (!pb_last_fields(message, fields, ARRAY_LEN(fields)) || pairs_count > ELEMENTS_MAX ||
        exchanges_count > ELEMENTS_MAX)
        return false;

    report->ok = pb_bool(&fields[REPORT_OK]);
    report->is_substitute = pb_bool(&fields[REPORT_SUBSTITUTE]);
    report->error = fields[REPORT_ERROR].bytes;
    report->template_error = fields[REPORT_TEMPLATE_ERROR].bytes;

    struct pb_reader reader;
    pb_reader_init(&reader, message);
    ARENA_RESERVE(report->arena, report->fields, report->fields_capacity, pairs_count);
    while (next_element(&reader, REPORT_PAIR, pair, ARRAY_LEN(pair)))
        report->fields[report->fields_count++] =
            (struct str_pair){ pair[PAIR_KEY].bytes, pair[PAIR_VALUE].bytes };

    pb_reader_init(&reader, message);
    ARENA_RESERVE(report->arena, report->exchanges, report->exchanges_capacity, exchanges_count);
    while (next_element(&reader, REPORT_EXCHANGE, exchange, ARRAY_LEN(exchange)))
        report->exchanges[report->exchanges_count++] = (struct test_exchange){
            .method = exchange[EXCHANGE_METHOD].bytes,
            .url = exchange[EXCHANGE_URL].bytes,
            .body = exchange[EXCHANGE_BODY].bytes,
            .status = (int)pb_i64(&exchange[EXCHANGE_STATUS]),
            .response = exchange[EXCHANGE_RESPONSE].bytes,
        };
    return true;
}
