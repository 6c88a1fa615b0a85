/* The binding tables and validation of the `event_recorder` section. An omitted field stays 0 and
 * is left out of the dump. Its description states the default. */
#include "config/alertmanager/event_recorder_config.h"

#include "base/map.h"
#include "base/utf8.h"
#include "io/http/config_types.h"
#include "model/config_types.h"

#define NAME(type_) BIND_STR(type_, id.name, "name", "Name that log lines and metric labels use.")

static const struct bind file_fields[] = {
    NAME(struct event_file_output),
    BIND_STR(struct event_file_output, path, "path",
             "File of JSON lines. It is reopened after it has been moved.",
             .required = "event_recorder file output requires a path"),
};
static const struct bind_type file_bind =
    BIND_TYPE(struct event_file_output, file_fields, .title = "file_outputs",
              .line_offset = offsetof(struct event_file_output, id.line));

#define WEBHOOK(kind_, field_, ...) kind_(struct event_webhook_output, field_, #field_, __VA_ARGS__)
#define DURATION(field_, ...)                                                                      \
    BIND_SCALAR(struct event_webhook_output, field_##_ms, #field_, __VA_ARGS__)

static const struct bind webhook_fields[] = {
    NAME(struct event_webhook_output),
    WEBHOOK(BIND_SECRET, url, "URL that receives the events.",
            .required = "event_recorder webhook output requires a url"),
    WEBHOOK(BIND_POINTER, http_config, "HTTP client settings.", &http_client_config_bind,
            .replaces = true),
    DURATION(timeout, "Timeout of one request. Defaults to 10s.", &duration_scalar),
    WEBHOOK(BIND_I64, workers, "Number of concurrent requests. Defaults to 4."),
    WEBHOOK(BIND_I64, max_retries,
            "Maximum number of attempts for a request, including the first. Defaults to 3."),
    DURATION(retry_backoff,
             "Delay before the first retry, doubled for each further one. Defaults to 500ms.",
             &duration_scalar),
    WEBHOOK(BIND_BOOL, batch, "Send several events in one request."),
    WEBHOOK(BIND_I64, batch_max_events, "Maximum number of events in a batch. Defaults to 100."),
    WEBHOOK(BIND_I64, batch_max_bytes, "Maximum size of a batch in bytes. Defaults to 1 MiB."),
    DURATION(batch_flush_interval, "Maximum time to wait for more events. Defaults to 100ms.",
             &duration_scalar),
};

static bool webhook_check(struct binding *binding, void *object, struct err *err)
{
    struct event_webhook_output *output = object;
    struct err why = { 0 };
    if (!str_eq(output->url, STR(BIND_SECRET_TEXT)) &&
        !http_url_check(binding->arena, output->url, &output->url, &why))
        return err_set_key(err, "url",
                           "event_recorder webhook output requires an absolute http(s) url");
    if (output->batch_max_events < 0 || output->batch_max_bytes < 0 ||
        output->batch_flush_interval_ms < 0)
        return err_set_key(err, "batch",
                           "event_recorder webhook batch settings cannot be negative");
    if (!output->batch &&
        (output->batch_max_events || output->batch_max_bytes || output->batch_flush_interval_ms))
        return err_set_key(err, "batch",
                           "event_recorder webhook batch settings require batch: true");
    return true;
}

static const struct bind_type webhook_bind = BIND_TYPE(
    struct event_webhook_output, webhook_fields, .title = "webhook_outputs",
    .line_offset = offsetof(struct event_webhook_output, id.line), .check = webhook_check);

#define KAFKA(kind_, field_, ...) kind_(struct event_kafka_output, field_, #field_, __VA_ARGS__)

static const struct bind kafka_fields[] = {
    NAME(struct event_kafka_output),
    KAFKA(BIND_STRS, brokers, "Brokers, host:port."),
    KAFKA(BIND_STR, topic, "Topic.", .required = "event_recorder kafka output requires a topic"),
    KAFKA(BIND_STR, client_id, "Client identifier. Defaults to alertmanager."),
    KAFKA(BIND_STR, format, "Encoding of events: json or protobuf.", .fallback = "json"),
    KAFKA(BIND_STR, acks, "Acknowledgements to wait for: none, leader (if not given) or all."),
    KAFKA(BIND_STR, compression, "none (if not given), gzip, snappy, lz4 or zstd."),
    KAFKA(BIND_I64, buffer_size, "Maximum number of queued events. Defaults to 1024."),
    KAFKA(BIND_POINTER, tls_config, "TLS settings. Without them, the connection is unencrypted.",
          &http_tls_config_bind),
};

static bool is_empty_or_among(struct str value, const struct str *known, size_t n)
{
    return value.n == 0 || str_among(known, n, value);
}

static bool kafka_check(struct binding *binding, void *object, struct err *err)
{
    (void)binding;
    static const struct str acks[] = { STR_INIT("none"), STR_INIT("leader"), STR_INIT("all") };
    static const struct str codecs[] = { STR_INIT("none"), STR_INIT("gzip"), STR_INIT("snappy"),
                                         STR_INIT("lz4"), STR_INIT("zstd") };
    struct event_kafka_output *output = object;

    if (output->brokers.n == 0)
        return err_set_key(err, "brokers", "event_recorder kafka: at least one broker is required");
    for (size_t i = 0; i < output->brokers.n; i++)
        if (output->brokers.v[i].n == 0)
            return err_set_key(err, "brokers",
                               "event_recorder kafka: broker entries must be non-empty");

    if (!is_empty_or_among(output->acks, acks, ARRAY_LEN(acks)))
        return err_set_key(
            err, "acks",
            "event_recorder kafka: unknown acks \"%.*s\", must be \"none\", \"leader\", or \"all\"",
            STR_ARG(output->acks));
    if (!is_empty_or_among(output->compression, codecs, ARRAY_LEN(codecs)))
        return err_set_key(err, "compression", "event_recorder kafka: unknown compression \"%.*s\"",
                           STR_ARG(output->compression));

    if (output->format.n == 0)
        output->format = STR("json");
    if (!str_eq(output->format, STR("json")) && !str_eq(output->format, STR("protobuf")))
        return err_set_key(
            err, "format",
            "event_recorder kafka: unknown format \"%.*s\", must be \"json\" or \"protobuf\"",
            STR_ARG(output->format));
    return true;
}

static const struct bind_type kafka_bind =
    BIND_TYPE(struct event_kafka_output, kafka_fields, .title = "kafka_outputs",
              .line_offset = offsetof(struct event_kafka_output, id.line), .check = kafka_check);

static const struct bind stdout_fields[] = {
    NAME(struct event_stdout_output),
};
static const struct bind_type stdout_bind =
    BIND_TYPE(struct event_stdout_output, stdout_fields, .title = "stdout_outputs",
              .line_offset = offsetof(struct event_stdout_output, id.line));

static const struct bind fields[] = {
    BIND_LIST(struct event_recorder_config, file_outputs, "file_outputs", "Files.", &file_bind),
    BIND_LIST(struct event_recorder_config, webhook_outputs, "webhook_outputs", "Webhooks.",
              &webhook_bind),
    BIND_LIST(struct event_recorder_config, kafka_outputs, "kafka_outputs", "Kafka topics.",
              &kafka_bind),
    BIND_LIST(struct event_recorder_config, stdout_outputs, "stdout_outputs", "Standard output.",
              &stdout_bind),
};

/* Checks the name of one output, and adds it to `seen` together with its kind. */
static bool check_name(struct binding *binding, struct map *seen, const char *kind,
                       const struct event_output_id *id, struct err *err)
{
    if (id->name.n == 0) {
        notice_add(binding->notices, NOTICE_WARNING, id->line, /*fields=*/NULL, /*fields_count=*/0,
                   "event_recorder %s output has no name, which Alertmanager 0.35 requires", kind);
        return true;
    }
    if (!utf8_valid(id->name))
        return err_set(err, ERR_INVALID, "event_recorder %s output name must be valid UTF-8", kind);
    if (map_put(seen, arena_printf(binding->arena, "%s:%.*s", kind, STR_ARG(id->name)), seen))
        return err_set(err, ERR_INVALID, "event_recorder output name %s is duplicated for type %s",
                       bind_quote(id->name).text, kind);
    return true;
}

static bool check_names(struct binding *binding, void *object, struct err *err)
{
    const struct event_recorder_config *config = object;
    struct map seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < config->file_outputs_count; i++)
        ok = check_name(binding, &seen, "file", &config->file_outputs[i].id, err);
    for (size_t i = 0; ok && i < config->webhook_outputs_count; i++)
        ok = check_name(binding, &seen, "webhook", &config->webhook_outputs[i].id, err);
    for (size_t i = 0; ok && i < config->kafka_outputs_count; i++)
        ok = check_name(binding, &seen, "kafka", &config->kafka_outputs[i].id, err);
    for (size_t i = 0; ok && i < config->stdout_outputs_count; i++)
        ok = check_name(binding, &seen, "stdout", &config->stdout_outputs[i].id, err);
    map_deinit(&seen);
    return ok;
}

const struct bind_type event_recorder_config_bind =
    BIND_TYPE(struct event_recorder_config, fields, .title = "event_recorder", .check = check_names,
              .line_offset = offsetof(struct event_recorder_config, line));
