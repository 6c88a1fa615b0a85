/* The field tables of remote_write, remote_read and otlp, with the same validation as in
 * Prometheus. */
#include "remote/remote_config.h"

#include "base/map.h"
#include "base/utf8.h"
#include "io/http/config_types.h"
#include "model/config_types.h"
#include "model/relabel_config.h"
#include "remote/remote_config_int.h"

/* ---- headers ---- */

static bool check_headers(const struct str_map *headers, struct err *err)
{
    for (size_t i = 0; i < headers->n; i++) {
        struct str name = headers->v[i].key;
        if (str_eq_nocase(name, STR("authorization")))
            return err_set_key(err, "headers",
                               "authorization header must be changed via the basic_auth, "
                               "authorization, oauth2, sigv4, azuread "
                               "or google_iam parameter");
        if (http_export_header_is_reserved(name))
            return err_set_key(err, "headers", "%.*s is a reserved header. It must not be changed",
                               STR_ARG(name));
    }
    return true;
}

/* ---- remote_write ---- */

#define QUEUE(field_, doc_, default_)                                                              \
    BIND_I64(struct remote_queue_config, field_, #field_, doc_, .fallback = default_)
#define QUEUE_TIME(field_, doc_, ...)                                                              \
    BIND_SCALAR(struct remote_queue_config, field_##_ms, #field_, doc_, &duration_scalar,          \
                __VA_ARGS__)

static const struct bind queue_fields[] = {
    QUEUE(capacity, "Number of samples that a shard buffers before reading the WAL pauses.",
          "10000"),
    QUEUE(max_shards, "Maximum number of shards, which send in parallel.", "50"),
    QUEUE(min_shards, "Minimum number of shards.", "1"),
    QUEUE(max_samples_per_send, "Maximum number of samples in one request.", "2000"),
    QUEUE_TIME(batch_send_deadline, "Longest time that a sample waits for its batch to fill.",
               .fallback = "5s"),
    QUEUE_TIME(min_backoff, "Backoff after the first retryable failure.", .fallback = "30ms"),
    QUEUE_TIME(max_backoff, "Upper limit of the backoff.", .fallback = "5s"),
    BIND_TRISTATE(struct remote_queue_config, retry_on_http_429, "retry_on_http_429",
                  "Retry requests that get status 429. If unset, a limit that stays below the "
                  "load costs the oldest samples."),
    QUEUE_TIME(sample_age_limit, "Samples older than this are dropped; 0 disables the limit."),
    BIND_STRS(struct remote_queue_config, shard_by_labels, "shard_by_labels",
              "Labels whose values choose the shard of a series.",
              .inactive = "accepted, but all labels of a series choose its shard", .flow = true),
};
static const struct bind_type queue_bind =
    BIND_TYPE(struct remote_queue_config, queue_fields, .title = "queue_config");

static const struct bind metadata_fields[] = {
    BIND_BOOL(struct remote_metadata_config, send, "send",
              "Send the type, help and unit of metrics.", .fallback = "true", .always = true),
    BIND_SCALAR(struct remote_metadata_config, send_interval_ms, "send_interval",
                "Interval between metadata transmissions.", &duration_scalar, .fallback = "1m",
                .always = true),
    BIND_I64(struct remote_metadata_config, max_samples_per_send, "max_samples_per_send",
             "Maximum number of metric families in one request.", .fallback = "2000"),
};
static const struct bind_type metadata_bind =
    BIND_TYPE(struct remote_metadata_config, metadata_fields, .title = "metadata_config");

static const struct bind google_iam_fields[] = {
    BIND_STR(struct google_iam_config, credentials_file, "credentials_file",
             "Credentials file; if empty, the default credentials are used."),
};
static const struct bind_type google_iam_bind =
    BIND_TYPE(struct google_iam_config, google_iam_fields, .title = "google_iam");

#define WRITE(kind_, field_, ...) kind_(struct remote_write_config, field_, #field_, __VA_ARGS__)

static const struct bind write_fields[] = {
    WRITE(BIND_SCALAR, url, "URL of the remote write endpoint.", &http_any_url_scalar,
          .always = true),
    BIND_SCALAR(struct remote_write_config, timeout_ms, "remote_timeout", "Timeout of one request.",
                &duration_scalar, .fallback = "30s"),
    WRITE(BIND_STR_MAP, headers, "Additional HTTP request headers."),
    BIND_RELABEL(struct remote_write_config, relabel, "write_relabel_configs",
                 "Relabeling applied to series before they are sent."),
    WRITE(BIND_STR, name, "Unique name of the endpoint in metrics and logs."),
    WRITE(BIND_BOOL, send_exemplars, "Send exemplars."),
    WRITE(BIND_BOOL, send_native_histograms, "Send native histograms."),
    WRITE(BIND_BOOL, round_robin_dns, "Spread connections over all addresses of the host."),
    WRITE(BIND_STR, protobuf_message, REMOTE_WRITE_V1 " or " REMOTE_WRITE_V2 ".",
          .fallback = REMOTE_WRITE_V1),
    WRITE(BIND_STR, mode, "Mode of protocol 2.0. Only none is supported."),
    WRITE(BIND_BOOL, failed_request_logging, "Log the contents of failed requests.",
          .inactive = "accepted, but only the error of a failed request is logged"),
    BIND_INLINE(struct remote_write_config, http, &http_client_config_inline_http1_bind),
    BIND_OBJECT(struct remote_write_config, queue, "queue_config",
                "Batching, sharding and retry settings.", &queue_bind),
    BIND_OBJECT(struct remote_write_config, metadata, "metadata_config", "Metadata.",
                &metadata_bind),
    WRITE(BIND_POINTER, sigv4, "Sign requests with AWS Signature Version 4.", &sigv4_config_bind,
          .replaces = true),
    WRITE(BIND_POINTER, azuread, "Authenticate with Microsoft Entra tokens.", &azuread_config_bind,
          .replaces = true),
    WRITE(BIND_POINTER, google_iam, "Authenticate with Google Cloud tokens.", &google_iam_bind),
    WRITE(BIND_BOOL, convert_nhcb_to_classic,
          "Expand custom-bucket histograms into their classic series on send."),
};

static bool check_queue(const struct remote_queue_config *queue, struct err *err)
{
    if (queue->max_shards <= 0)
        return err_set_key(err, "queue_config", "remote write queue max_shards must be positive");
    if (queue->min_shards <= 0)
        return err_set_key(err, "queue_config", "remote write queue min_shards must be positive");
    if (queue->min_shards > queue->max_shards)
        return err_set_key(err, "queue_config",
                           "remote write queue min_shards must not be greater than max_shards");
    if (queue->max_samples_per_send <= 0)
        return err_set_key(err, "queue_config",
                           "remote write queue max_samples_per_send must be positive");
    if (queue->capacity <= 0)
        return err_set_key(err, "queue_config", "remote write queue capacity must be positive");
    if (queue->max_backoff_ms < queue->min_backoff_ms)
        return err_set_key(err, "queue_config",
                           "remote write queue max_backoff must not be less than min_backoff");
    return true;
}

static bool check_shard_labels(const struct str_list *labels, enum name_validation names,
                               struct err *err)
{
    struct map seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < labels->n; i++) {
        const struct str name = labels->v[i];
        const bool is_valid =
            names == NAMES_LEGACY ? label_name_is_classic(name) : label_name_is_utf8(name);
        if (!is_valid || map_put(&seen, name, &seen))
            ok = err_set_key(err, "queue_config",
                             "%s label name %s in remote write queue shard_by_labels",
                             is_valid ? "duplicate" : "invalid", bind_quote(name).text);
    }
    map_deinit(&seen);
    return ok;
}

/* The stateless modes withhold some series from the endpoint, so they cannot be ignored. */
static bool check_mode(struct str mode, struct err *err)
{
    if (mode.n == 0 || str_eq(mode, STR("none")))
        return true;
    if (str_eq(mode, STR("stateless")) || str_eq(mode, STR("stateless-st")))
        return err_set_key(err, "mode",
                           "remote write mode %s is not supported; use none, which also sends "
                           "classic histograms and series without a type",
                           bind_quote(mode).text);
    return err_set_key(err, "mode", "unknown remote write mode %s, supported: none",
                       bind_quote(mode).text);
}

static bool check_single_auth_method(const struct remote_write_config *config, struct err *err)
{
    const struct {
        const void *given;
        const char *name;
    } methods[] = {
        { config->http.basic_auth, "basic_auth" },
        { config->http.authorization, "authorization" },
        { config->http.oauth2, "oauth2" },
        { config->sigv4, "sigv4" },
        { config->azuread, "azuread" },
        { config->google_iam, "google_iam" },
    };

    struct buf given = { 0 };
    size_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        if (!methods[i].given)
            continue;
        buf_printf(&given, "%s%s", n > 0 ? " " : "", methods[i].name);
        n++;
    }

    if (n > 1)
        err_set_key(
            err, "basic_auth",
            "at most one of basic_auth, authorization, oauth2, sigv4, azuread or google_iam "
            "must be configured. "
            "Currently configured: [%.*s]",
            STR_ARG(buf_view(&given)));
    buf_deinit(&given);
    return n <= 1;
}

static bool write_check(struct binding *binding, void *object, struct err *err)
{
    struct remote_write_config *config = object;
    if (config->url.n == 0)
        return err_set_key(err, "url", "url for remote_write is empty");
    if (!relabel_rules_check_null(config->relabel, config->relabel_count,
                                  "empty or null relabeling rule in remote write config", err) ||
        !check_headers(&config->headers, err))
        return false;

    if (!str_eq(config->protobuf_message, STR(REMOTE_WRITE_V1)) &&
        !str_eq(config->protobuf_message, STR(REMOTE_WRITE_V2)))
        return err_set_key(err, "protobuf_message",
                           "invalid protobuf_message value: unknown type for remote write protobuf "
                           "message %.*s, supported: " REMOTE_WRITE_V1 ", " REMOTE_WRITE_V2,
                           STR_ARG(config->protobuf_message));
    return check_mode(config->mode, err) && http_client_config_check(binding, &config->http, err) &&
           check_queue(&config->queue, err) && check_single_auth_method(config, err);
}

const struct bind_type remote_write_config_bind =
    BIND_TYPE(struct remote_write_config, write_fields, .title = "remote_write",
              .check = write_check, .line_offset = offsetof(struct remote_write_config, line),
              .null_offset = offsetof(struct remote_write_config, is_null));

/* Adds a name to the set and fails on a duplicate. Empty names may repeat, because they are
 * generated later. */
static bool register_name(struct map *names, struct str name, const char *what, struct err *err)
{
    if (name.n && map_put(names, name, names))
        return err_set_key(err, "name", "found multiple remote %s configs with job name %s", what,
                           bind_quote(name).text);
    return true;
}

bool remote_writes_finish(struct remote_write_config *configs, size_t n, enum name_validation names,
                          struct str base, struct arena *arena, struct err *err)
{
    struct map seen = { 0 };
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        struct remote_write_config *config = &configs[i];
        ok = config->is_null
                 ? err_set(err, ERR_INVALID, "empty or null remote write config section")
                 : register_name(&seen, config->name, "write", err) &&
                       check_shard_labels(&config->queue.shard_by_labels, names, err) &&
                       relabel_rules_finish(config->relabel, config->relabel_count, names, err);
        if (!ok)
            err->line = err->line ? err->line : config->line;
        else
            http_client_config_resolve(&config->http, base, arena);
    }

    map_deinit(&seen);
    return ok;
}

/* ---- remote_read ---- */

#define READ(kind_, field_, ...) kind_(struct remote_read_config, field_, #field_, __VA_ARGS__)

static const struct bind read_fields[] = {
    READ(BIND_SCALAR, url, "URL of the remote read endpoint.", &http_any_url_scalar,
         .always = true),
    BIND_SCALAR(struct remote_read_config, timeout_ms, "remote_timeout", "Timeout of one request.",
                &duration_scalar, .fallback = "1m"),
    READ(BIND_U64, chunked_read_limit, "Maximum size of a response frame, in bytes.",
         .fallback = "50000000"),
    READ(BIND_STR_MAP, headers, "Additional HTTP request headers."),
    READ(BIND_BOOL, read_recent, "Also query time ranges that local storage covers."),
    READ(BIND_STR, name, "Unique name of the endpoint in metrics and logs."),
    BIND_INLINE(struct remote_read_config, http, &http_client_config_inline_bind),
    READ(BIND_STR_MAP, required_matchers,
         "Query the endpoint only for selectors that have these equality matchers."),
    READ(BIND_BOOL, filter_external_labels, "Add the external labels to queries as matchers.",
         .fallback = "true"),
};

static bool read_check(struct binding *binding, void *object, struct err *err)
{
    struct remote_read_config *config = object;
    if (config->url.n == 0)
        return err_set_key(err, "url", "url for remote_read is empty");
    if (!config_label_set_check(&config->required_matchers, err))
        return err_add_key(err, "required_matchers");
    return check_headers(&config->headers, err) &&
           http_client_config_check(binding, &config->http, err);
}

const struct bind_type remote_read_config_bind =
    BIND_TYPE(struct remote_read_config, read_fields, .title = "remote_read", .check = read_check,
              .line_offset = offsetof(struct remote_read_config, line),
              .null_offset = offsetof(struct remote_read_config, is_null));

bool remote_reads_finish(struct remote_read_config *configs, size_t n, struct str base,
                         struct arena *arena, struct err *err)
{
    struct map seen = { 0 };
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        struct remote_read_config *config = &configs[i];
        ok = config->is_null ? err_set(err, ERR_INVALID, "empty or null remote read config section")
                             : register_name(&seen, config->name, "read", err);
        if (!ok)
            err->line = config->line;
        else
            http_client_config_resolve(&config->http, base, arena);
    }

    map_deinit(&seen);
    return ok;
}

/* ---- otlp ---- */

static const struct str translations[] = {
    [OTLP_UNDERSCORE_WITH_SUFFIXES] = STR_INIT("UnderscoreEscapingWithSuffixes"),
    [OTLP_UNDERSCORE_WITHOUT_SUFFIXES] = STR_INIT("UnderscoreEscapingWithoutSuffixes"),
    [OTLP_UTF8_WITH_SUFFIXES] = STR_INIT("NoUTF8EscapingWithSuffixes"),
    [OTLP_NO_TRANSLATION] = STR_INIT("NoTranslation"),
};

#define OTLP(kind_, field_, ...) kind_(struct otlp_config, field_, #field_, __VA_ARGS__)

static const struct bind otlp_fields[] = {
    OTLP(BIND_BOOL, promote_all_resource_attributes, "Make all resource attributes labels."),
    OTLP(BIND_STRS, promote_resource_attributes, "Resource attributes that become labels."),
    OTLP(BIND_STRS, ignore_resource_attributes,
         "Resource attributes to exclude when all are promoted."),
    BIND_STR(struct otlp_config, translation_text, "translation_strategy",
             "How metric and label names are translated.",
             .fallback = "UnderscoreEscapingWithSuffixes"),
    OTLP(BIND_BOOL, keep_identifying_resource_attributes,
         "Keep the attributes that identify the service in target_info."),
    OTLP(BIND_BOOL, convert_histograms_to_nhcb, "Store explicit histograms as native ones."),
    OTLP(BIND_BOOL, promote_scope_metadata, "Make name and version of the scope labels."),
    OTLP(BIND_BOOL, label_name_underscore_sanitization, "Put key_ before names that begin with _.",
         .fallback = "true"),
    OTLP(BIND_BOOL, label_name_preserve_multiple_underscores, "Do not merge underscores.",
         .fallback = "true"),
};

/* Returns a copy of the list, in the arena, without white space around its names. */
static struct str_list trim_names(struct arena *arena, struct str_list names)
{
    if (names.n == 0)
        return names;
    struct str *trimmed = arena_alloc_array(arena, names.n, sizeof *trimmed);
    for (size_t i = 0; i < names.n; i++)
        trimmed[i] = utf8_trim(names.v[i]);
    return (struct str_list){ trimmed, names.n };
}

/* Fails if a name is empty or repeated. The error has one line for each such name. `use` says what
 * the list does to the attributes: they are "promoted" or "ignored". */
static bool check_attribute_names(struct str_list names, const char *use, struct err *err)
{
    struct buf lines = { .limit_bytes = ERR_TEXT_MAX };
    struct map seen = { 0 };
    for (size_t i = 0; i < names.n; i++) {
        const struct str *name = &names.v[i];
        if (name->n == 0)
            buf_printf(&lines, "empty %s OTel resource attribute\n", use);
        else if (map_put(&seen, *name, &seen))
            buf_printf(&lines, "duplicated %s OTel resource attribute %s\n", use,
                       bind_quote(*name).text);
    }

    bool ok =
        lines.n == 0 || err_set(err, ERR_INVALID, "%.*s", STR_ARG(str_trim(buf_view(&lines))));
    map_deinit(&seen);
    buf_deinit(&lines);
    return ok;
}

static bool otlp_check(struct binding *binding, void *object, struct err *err)
{
    struct otlp_config *config = object;
    bool all = config->promote_all_resource_attributes;
    if (all && config->promote_resource_attributes.n)
        return err_set_key(
            err, "promote_all_resource_attributes",
            "'promote_all_resource_attributes' and 'promote_resource_attributes' cannot "
            "be configured "
            "simultaneously");
    if (!all && config->ignore_resource_attributes.n)
        return err_set_key(err, "ignore_resource_attributes",
                           "'ignore_resource_attributes' cannot be configured unless "
                           "'promote_all_resource_attributes' is true");

    struct str_list *names =
        all ? &config->ignore_resource_attributes : &config->promote_resource_attributes;
    *names = trim_names(binding->arena, *names);
    if (check_attribute_names(*names, all ? "ignored" : "promoted", err))
        return true;

    const char *key = all ? "ignore_resource_attributes" : "promote_resource_attributes";
    err_wrap(err, "invalid '%s'", key);
    return err_add_key(err, key);
}

const struct bind_type otlp_config_bind =
    BIND_TYPE(struct otlp_config, otlp_fields, .title = "otlp", .check = otlp_check);

bool otlp_config_finish(struct otlp_config *config, enum name_validation names, struct err *err)
{
    struct str text = config->translation_text;
    size_t i = 0;
    /* An empty text selects the first strategy, which is the default. */
    while (text.n && i < ARRAY_LEN(translations) && !str_eq(translations[i], text))
        i++;
    if (i == ARRAY_LEN(translations))
        return err_set_key(err, "translation_strategy", "unsupported OTLP translation strategy %s",
                           bind_quote(text).text);

    config->translation = (enum otlp_translation)i;
    if (names == NAMES_LEGACY && (i == OTLP_UTF8_WITH_SUFFIXES || i == OTLP_NO_TRANSLATION))
        return err_set_key(err, "translation_strategy",
                           "OTLP translation strategy %s is not allowed when UTF8 is disabled",
                           bind_quote(text).text);
    return true;
}
