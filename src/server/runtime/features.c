/* The table of feature names. An entry with the feature NONE is accepted but has no effect. */
#include "server/runtime/features.h"

#include "base/compiler.h"
#include "base/log.h"

#define NONE FEATURES

#define REPLACED_BY(flag) "Ignoring a feature that has become a flag; use " flag " instead"
#define ALWAYS_ENABLED    "This feature is always enabled"

static const struct {
    const char *name;
    enum feature feature;
    const char *warning;
} known_features[] = {
    { "alert-names-in-metrics", FEATURE_ALERT_NAMES_IN_METRICS,
      "Alert metrics have an alertname label" },
    { "receiver-name-in-metrics", FEATURE_RECEIVER_NAME_IN_METRICS,
      "Notification metrics have a receiver_name label" },
    { "group-key-in-metrics", FEATURE_GROUP_KEY_IN_METRICS,
      "Alert metrics have a group_key label" },
    { "classic-mode", FEATURE_CLASSIC_MODE, "Matchers are parsed with the classic syntax only" },
    { "utf8-strict-mode", FEATURE_UTF8_STRICT_MODE,
      "Matchers are parsed with the UTF-8 syntax only" },
    { "auto-gomemlimit", FEATURE_AUTO_GOMEMLIMIT,
      "The feature auto-gomemlimit has no effect, nor has the flag --auto-gomemlimit; use "
      "TOCSIN_MEMORY_LIMIT" },
    { "event-recorder", FEATURE_EVENT_RECORDER, "Event recorder enabled" },
    { "exemplar-storage", FEATURE_EXEMPLAR_STORAGE, "Exemplars are kept in memory (experimental)" },
    { "promql-experimental-functions", FEATURE_PROMQL_EXPERIMENTAL_FUNCTIONS,
      "Queries may call experimental PromQL functions" },
    { "promql-delayed-name-removal", FEATURE_PROMQL_DELAYED_NAME_REMOVAL,
      "Queries keep metric names until their final result (experimental)" },
    { "promql-binop-fill-modifiers", FEATURE_PROMQL_BINOP_FILL_MODIFIERS,
      "Binary operators may use the fill modifiers (experimental)" },
    { "promql-per-step-stats", FEATURE_PROMQL_PER_STEP_STATS,
      "Query statistics can include each step (experimental)" },
    { "use-start-timestamps", FEATURE_USE_START_TIMESTAMPS,
      "This feature does not change query results, because the TSDB provides no start timestamps" },
    { "type-and-unit-labels", FEATURE_TYPE_AND_UNIT_LABELS,
      "Series get __type__ and __unit__ labels (experimental)" },
    { "created-timestamp-zero-ingestion", FEATURE_START_ZEROS,
      "The start time of a counter is stored as a sample of 0, and scrapes prefer protobuf" },
    { "concurrent-rule-eval", FEATURE_CONCURRENT_RULE_EVAL,
      "Independent rules of a group are evaluated in parallel (experimental)" },
    { "otlp-native-delta-ingestion", FEATURE_OTLP_NATIVE_DELTA,
      "OTLP metrics with delta temporality are stored as they arrive (experimental)" },
    { "otlp-deltatocumulative", FEATURE_OTLP_DELTA_TO_CUMULATIVE,
      "OTLP metrics with delta temporality are converted to cumulative ones (experimental)" },
    { "auto-reload-config", FEATURE_AUTO_RELOAD,
      "Replace --enable-feature=auto-reload-config with the flag --config.auto-reload" },
    { "extra-scrape-metrics", FEATURE_EXTRA_SCRAPE_METRICS,
      "extra_scrape_metrics defaults to true" },
    { "zstd-scrape", FEATURE_ZSTD_SCRAPE, "Scrapes request zstd compression (experimental)" },
    { "auto-recording-metadata", FEATURE_AUTO_RECORDING_METADATA,
      "The feature auto-recording-metadata has no effect: recording rules deduce no metadata" },
    { "metadata-relabeling", FEATURE_METADATA_RELABELING,
      "The feature metadata-relabeling has no effect: metric relabeling cannot read or change "
      "metadata" },
    { "agent", NONE, REPLACED_BY("--agent") },
    { "auto-gomaxprocs", NONE,
      "This feature has become the flag --auto-gomaxprocs, which has no effect in tocsin" },
    { "delayed-compaction", NONE, NULL },
    { "expand-external-labels", NONE, ALWAYS_ENABLED },
    { "fast-startup", NONE, NULL },
    { "histograms-st-encoding", NONE, NULL },
    { "memory-snapshot-on-shutdown", NONE,
      "This feature has no effect: a snapshot of the TSDB head is written by default" },
    { "metadata-default-time-range", NONE,
      "This feature has no effect: a request for series or labels without a time range covers all "
      "data" },
    { "metadata-wal-records", NONE, NULL },
    { "muted-alerts-in-nflog", NONE, NULL },
    { "native-histograms", NONE,
      "This feature has no effect; the setting scrape_native_histograms has replaced it" },
    { "new-service-discovery-manager", NONE, ALWAYS_ENABLED },
    { "no-default-scrape-port", NONE, ALWAYS_ENABLED },
    { "old-ui", NONE, NULL },
    { "ooo-native-histograms", NONE, NULL },
    { "openmetrics2", NONE,
      "This feature has no effect: targets must offer a format other than OpenMetrics 2.0" },
    { "otlp-write-receiver", NONE, REPLACED_BY("--web.enable-otlp-receiver") },
    { "promql-at-modifier", NONE, ALWAYS_ENABLED },
    { "promql-duration-expr", NONE, NULL },
    { "promql-extended-range-selectors", NONE,
      "This feature has no effect: the anchored and smoothed modifiers are always available" },
    { "promql-native-histograms-as-classic", NONE,
      "This feature has no effect: queries for _bucket, _count and _sum series do not find native "
      "histograms; set always_scrape_classic_histograms to keep those series" },
    { "promql-negative-offset", NONE, ALWAYS_ENABLED },
    { "promql-unquoted-utf8-names", NONE,
      "This feature has no effect: names with dots or non-ASCII letters are accepted "
      "without quotes, but printed with them" },
    { "query-cost", NONE, NULL },
    { "remote-write-receiver", NONE, REPLACED_BY("--web.enable-remote-write-receiver") },
    { "search-api", NONE, NULL },
    { "st-storage", NONE,
      "This feature has no effect: start timestamps are neither stored nor sent by remote write; "
      "created-timestamp-zero-ingestion stores them as samples" },
    { "st-synthesis", NONE,
      "This feature has no effect: counters are stored as scraped, including their first sample, "
      "and get no start timestamp" },
    { "use-uncached-io", NONE, NULL },
    { "xor2-encoding", NONE, NULL },
};

static_assert(ARRAY_LEN(known_features) < 64, "features.named has a bit for each");

/* Returns the index of a name in known_features, or the length of that table. */
static size_t find_feature(struct str name)
{
    size_t i = 0;
    while (i < ARRAY_LEN(known_features) && !str_eq(name, str_c(known_features[i].name)))
        i++;
    return i;
}

bool feature_is_known(struct str name)
{
    return find_feature(name) < ARRAY_LEN(known_features);
}

static void enable_feature(struct features *features, struct str name)
{
    const size_t i = find_feature(name);
    if (i == ARRAY_LEN(known_features)) {
        if (name.n)
            features->unknown = name;
        return;
    }

    features->named |= UINT64_C(1) << i;
    if (known_features[i].feature != NONE)
        features->on |= 1u << known_features[i].feature;
}

bool features_parse(struct features *features, struct str_list lists, struct err *err)
{
    *features = (struct features){ 0 };
    for (size_t i = 0; i < lists.n; i++) {
        struct str rest = lists.v[i], name;
        if (rest.n == 0)
            continue;
        while (str_split(&rest, ',', &name))
            enable_feature(features, name);
    }

    if (feature_on(features, FEATURE_CLASSIC_MODE) &&
        feature_on(features, FEATURE_UTF8_STRICT_MODE))
        return err_set(err, ERR_INVALID, "cannot have both classic and UTF-8 modes enabled");
    if (feature_on(features, FEATURE_OTLP_NATIVE_DELTA) &&
        feature_on(features, FEATURE_OTLP_DELTA_TO_CUMULATIVE))
        return err_set(err, ERR_INVALID,
                       "--enable-feature accepts only one of otlp-deltatocumulative and "
                       "otlp-native-delta-ingestion");
    if (feature_on(features, FEATURE_AUTO_RECORDING_METADATA) &&
        feature_on(features, FEATURE_TYPE_AND_UNIT_LABELS))
        return err_set(err, ERR_INVALID,
                       "auto-recording-metadata is not supported, and with type-and-unit-labels it "
                       "decides the labels of recorded series; remove it, and set the metadata of "
                       "each recording rule");
    return true;
}

bool features_check_names(const struct features *features, bool has_prometheus, struct err *err)
{
    if (features->unknown.n == 0)
        return true;
    if (!has_prometheus)
        return err_set(err, ERR_INVALID, "unknown option '%.*s' for --enable-feature",
                       STR_ARG(features->unknown));
    log_warn("Unknown option for --enable-feature", LOG_STR("option", features->unknown));
    return true;
}

enum matcher_mode features_matcher_mode(const struct features *features)
{
    if (feature_on(features, FEATURE_CLASSIC_MODE))
        return MATCHER_CLASSIC;
    return feature_on(features, FEATURE_UTF8_STRICT_MODE) ? MATCHER_UTF8 : MATCHER_FALLBACK;
}

void features_log(const struct features *features)
{
    for (size_t i = 0; i < ARRAY_LEN(known_features); i++) {
        if (!(features->named >> i & 1))
            continue;
        const char *warning = known_features[i].warning;
        if (known_features[i].feature != NONE)
            log_warn(warning);
        else
            log_warn(warning ? warning : "Ignoring feature flag that has no effect in tocsin",
                     LOG_CSTR("feature", known_features[i].name));
    }
}
