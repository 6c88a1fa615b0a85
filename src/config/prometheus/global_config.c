/* Binds and checks the keys that prometheus.yml has in `global`. */
#include "config/prometheus/global_config.h"

#include "base/minmax.h"
#include "base/utf8.h"
#include "config/environment.h"
#include "model/config_types.h"
#include "model/relabel_config.h"
#include "model/sizes.h"

#define SCRAPE_INTERVAL_DEFAULT_MS (60 * 1000)
#define SCRAPE_TIMEOUT_DEFAULT_MS  (10 * 1000)

#define FIELD(kind_, field_, key_, ...)                                                            \
    kind_(struct prometheus_global_config, field_, key_, __VA_ARGS__)
#define PROMETHEUS_KEY(type_, member_, kind_, ...) FIELD(kind_, member_, __VA_ARGS__),
#define LIMIT(field_, key_, doc_)                  FIELD(BIND_U64, scrape.limits.field_, key_, doc_)

static const struct bind prometheus_fields[] = {
    FIELD(BIND_SCALAR, scrape.interval_ms, "scrape_interval", "How often targets are scraped.",
          &duration_scalar, .fallback = "1m"),
    FIELD(BIND_SCALAR, scrape.timeout_ms, "scrape_timeout",
          "Timeout of a scrape. Defaults to 10s and cannot exceed the interval.", &duration_scalar),
    FIELD(BIND_STRS, scrape.protocols, "scrape_protocols", "Formats to negotiate, best first."),
    PROMETHEUS_GLOBAL_KEYS(PROMETHEUS_KEY)
        FIELD(BIND_STR, scrape.failure_log_file, "scrape_failure_log_file",
              "File of the scrape failure log."),
    FIELD(BIND_STR_MAP, external_labels, "external_labels",
          "Labels added when talking to external systems. $NAME expands an environment variable.",
          .replaces = true),
    FIELD(BIND_SCALAR, scrape.limits.body_size_bytes, "body_size_limit",
          "Maximum size of a scrape response. 0 means no limit.", &size_scalar),
    LIMIT(samples, "sample_limit", "Maximum number of samples per scrape. 0 means no limit."),
    LIMIT(targets, "target_limit",
          "All scrapes of a job fail if it has more targets than this. 0 means no limit."),
    LIMIT(labels, "label_limit", "Maximum number of labels per sample. 0 means no limit."),
    LIMIT(label_name_length, "label_name_length_limit",
          "Maximum length of a label name. 0 means no limit."),
    LIMIT(label_value_length, "label_value_length_limit",
          "Maximum length of a label value. 0 means no limit."),
    LIMIT(keep_dropped_targets, "keep_dropped_targets",
          "Maximum number of dropped targets to keep in memory. 0 means no limit."),
    FIELD(BIND_SCALAR, scrape.validation, "metric_name_validation_scheme", "utf8 or legacy.",
          &name_validation_scalar),
    FIELD(BIND_STR, scrape.escaping, "metric_name_escaping_scheme",
          "allow-utf-8, underscores, dots or values."),
    FIELD(BIND_TRISTATE, scrape.native_histograms, "scrape_native_histograms",
          "Whether native histograms are ingested."),
    FIELD(BIND_TRISTATE, scrape.classic_to_nhcb, "convert_classic_histograms_to_nhcb",
          "Store classic histograms as native ones."),
    FIELD(BIND_TRISTATE, scrape.always_classic_histograms, "always_scrape_classic_histograms",
          "Keep classic histograms beside native ones."),
    FIELD(BIND_TRISTATE, scrape.extra_metrics, "extra_scrape_metrics",
          "Report limits and timeouts of scrapes as series."),
};
const struct bind_type prometheus_global_config_bind =
    BIND_TYPE(struct prometheus_global_config, prometheus_fields, .title = "global");

/* Normalizes the boolean options for the dump. Prometheus always shows scrape_native_histograms,
 * and shows the others only if they are enabled. */
static void fill_switches(struct scrape_settings *scrape)
{
    scrape->native_histograms =
        scrape->native_histograms == TRISTATE_TRUE ? TRISTATE_TRUE : TRISTATE_FALSE;
    scrape->classic_to_nhcb =
        scrape->classic_to_nhcb == TRISTATE_TRUE ? TRISTATE_TRUE : TRISTATE_ABSENT;
    scrape->always_classic_histograms =
        scrape->always_classic_histograms == TRISTATE_TRUE ? TRISTATE_TRUE : TRISTATE_ABSENT;
}

void global_config_fill(struct prometheus_global_config *global)
{
    struct scrape_settings *scrape = &global->scrape;
    if (scrape->interval_ms == 0)
        scrape->interval_ms = SCRAPE_INTERVAL_DEFAULT_MS;

    /* Both intervals have the same default. */
    if (global->evaluation_interval_ms == 0)
        global->evaluation_interval_ms = SCRAPE_INTERVAL_DEFAULT_MS;
    if (scrape->timeout_ms == 0)
        scrape->timeout_ms = min_i64(scrape->interval_ms, SCRAPE_TIMEOUT_DEFAULT_MS);
    if (scrape->validation.n == 0)
        scrape->validation = STR("utf8");
    fill_switches(scrape);
}

static bool check_external_labels(const struct prometheus_global_config *global, struct err *err)
{
    bool legacy = str_eq(global->scrape.validation, STR("legacy"));
    for (size_t i = 0; i < global->external_labels.n; i++) {
        struct str_pair pair = global->external_labels.v[i];
        if (!(legacy ? label_name_is_classic(pair.key) : label_name_is_utf8(pair.key)))
            return err_set_key(err, "external_labels", "%s is not a valid label name",
                               bind_quote(pair.key).text);
        if (!utf8_valid(pair.value))
            return err_set_key(err, "external_labels", "%s is not a valid label value",
                               bind_quote(pair.value).text);
    }
    return true;
}

bool global_config_check(struct binding *binding, void *object, struct err *err)
{
    struct prometheus_global_config *global = object;
    const struct scrape_settings *scrape = &global->scrape;
    scrape_protocols_warn(scrape->protocols, binding->notices, /*line=*/0);

    global_config_fill(global);
    if (!check_external_labels(global, err))
        return false;
    if (scrape->timeout_ms > scrape->interval_ms)
        return err_set_key(err, "scrape_timeout",
                           "global scrape timeout greater than scrape interval");
    struct err why;

    /* The pointer is NULL only if the key is absent, so an explicitly empty list is checked too. */
    if (scrape->protocols.v && !scrape_protocols_check(scrape->protocols, &why))
        return err_set_key(err, "scrape_protocols", "%s for global config", why.text);
    return true;
}

struct labels global_config_expand_labels(struct prometheus_global_config *global,
                                          struct str (*environment)(const char *name),
                                          struct arena *arena, struct notices *notices)
{
    size_t n = global->external_labels.n, kept = 0;
    struct str_pair *pairs = arena_alloc_array(arena, n, sizeof *pairs);
    struct label *labels = arena_alloc_array(arena, n, sizeof *labels);
    struct buf value = { 0 };

    for (size_t i = 0; i < n; i++) {
        buf_reset(&value);
        environment_expand(global->external_labels.v[i].value, environment, notices, &value);
        pairs[i] = (struct str_pair){ global->external_labels.v[i].key,
                                      arena_str(arena, buf_view(&value)) };
        if (value.n)
            labels[kept++] = (struct label){ pairs[i].key, pairs[i].value };
    }
    buf_deinit(&value);

    global->external_labels = (struct str_map){ n ? pairs : NULL, n };
    return (struct labels){ labels, kept };
}
