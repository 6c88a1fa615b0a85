/* One table; a row without a feature is a name that is taken and changes nothing. */
#include "process/features.h"

#include "base/compiler.h"
#include "base/log.h"

#define NONE FEATURES

static const struct {
    const char *name;
    enum feature feature;
    const char *warning;
} rows[] = {
    { "alert-names-in-metrics", FEATURE_ALERT_NAMES_IN_METRICS, "Alert names are enabled as metric labels" },
    { "receiver-name-in-metrics", FEATURE_RECEIVER_NAME_IN_METRICS, "Experimental receiver name in metrics enabled" },
    { "group-key-in-metrics", FEATURE_GROUP_KEY_IN_METRICS, "Experimental group key in metrics enabled" },
    { "classic-mode", FEATURE_CLASSIC_MODE, "Classic mode enabled" },
    { "utf8-strict-mode", FEATURE_UTF8_STRICT_MODE, "UTF-8 strict mode enabled" },
    { "auto-gomemlimit", FEATURE_AUTO_GOMEMLIMIT, "Automatically set GOMEMLIMIT: accepted, there is no Go runtime here" },
    { "event-recorder", FEATURE_EVENT_RECORDER, "Event recorder enabled" },
    { "exemplar-storage", FEATURE_EXEMPLAR_STORAGE, "Experimental in-memory exemplar storage enabled" },
    { "memory-snapshot-on-shutdown", FEATURE_MEMORY_SNAPSHOT_ON_SHUTDOWN, "Experimental memory snapshot on shutdown enabled" },
    { "promql-experimental-functions", FEATURE_PROMQL_EXPERIMENTAL_FUNCTIONS, "Experimental PromQL functions enabled." },
    { "promql-delayed-name-removal", FEATURE_PROMQL_DELAYED_NAME_REMOVAL, "Experimental PromQL delayed name removal enabled." },
    { "promql-extended-range-selectors", FEATURE_PROMQL_EXTENDED_RANGE_SELECTORS, "Experimental PromQL extended range selectors enabled." },
    { "promql-binop-fill-modifiers", FEATURE_PROMQL_BINOP_FILL_MODIFIERS, "Experimental PromQL fill modifiers enabled." },
    { "promql-per-step-stats", FEATURE_PROMQL_PER_STEP_STATS, "Experimental per-step statistics reporting" },
    { "use-start-timestamps", FEATURE_USE_START_TIMESTAMPS, "Start timestamps are used by PromQL's functions of counters." },
    { "type-and-unit-labels", FEATURE_TYPE_AND_UNIT_LABELS, "Experimental type and unit labels: series get them, PromQL looks at them." },
    { "created-timestamp-zero-ingestion", FEATURE_START_ZEROS, "The start of a counter that a scrape, remote write 2.0 or OTLP brings is a sample of 0. Scrapes ask for protobuf first." },
    { "concurrent-rule-eval", FEATURE_CONCURRENT_RULE_EVAL, "Experimental concurrent rule evaluation enabled." },
    { "otlp-native-delta-ingestion", FEATURE_OTLP_NATIVE_DELTA, "Enabling native ingestion of delta OTLP metrics, storing the raw sample values without conversion." },
    { "auto-reload-config", FEATURE_AUTO_RELOAD, "This option for --enable-feature is deprecated. Use --config.auto-reload instead." },
    { "extra-scrape-metrics", FEATURE_EXTRA_SCRAPE_METRICS, "extra_scrape_metrics is on where the configuration does not say otherwise." },
    { "agent", NONE, NULL },
    { "auto-gomaxprocs", NONE, NULL },
    { "delayed-compaction", NONE, NULL },
    { "expand-external-labels", NONE, NULL },
    { "fast-startup", NONE, NULL },
    { "histograms-st-encoding", NONE, NULL },
    { "metadata-wal-records", NONE, NULL },
    { "native-histograms", NONE, "This feature has no effect. To scrape native histograms, set scrape_native_histograms to true." },
    { "new-service-discovery-manager", NONE, NULL },
    { "no-default-scrape-port", NONE, NULL },
    { "old-ui", NONE, NULL },
    { "ooo-native-histograms", NONE, NULL },
    { "otlp-deltatocumulative", NONE, NULL },
    { "promql-at-modifier", NONE, NULL },
    { "promql-duration-expr", NONE, NULL },
    { "promql-negative-offset", NONE, NULL },
    { "remote-write-receiver", NONE, NULL },
    { "search-api", NONE, NULL },
    { "st-storage", NONE, NULL },
    { "st-synthesis", NONE, NULL },
    { "use-uncached-io", NONE, NULL },
    { "xor2-encoding", NONE, NULL },
};

static void parse_one(struct features *f, struct str name)
{
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (!str_eq(name, str_c(rows[i].name)))
            continue;
        if (rows[i].feature != NONE)
            f->on |= 1u << rows[i].feature;
        else
            log_warn(rows[i].warning ? rows[i].warning : "This feature is accepted and has no effect here", LOG_STR("feature", name));
        return;
    }
    if (name.n)
        f->unknown = name;
}

bool features_parse(struct features *f, struct str_list lists, struct err *err)
{
    *f = (struct features){ 0 };
    for (size_t i = 0; i < lists.n; i++) {
        struct str rest = lists.v[i], name;
        if (rest.n == 0)
            continue;
        while (str_split(&rest, ',', &name))
            parse_one(f, name);
    }
    if (feature_on(f, FEATURE_CLASSIC_MODE) && feature_on(f, FEATURE_UTF8_STRICT_MODE))
        return err_set(err, ERR_INVALID, "cannot have both classic and UTF-8 modes enabled");
    return true;
}

bool features_check_names(const struct features *f, bool has_prometheus, struct err *err)
{
    if (f->unknown.n == 0)
        return true;
    if (!has_prometheus)
        return err_set(err, ERR_INVALID, "unknown option '%.*s' for --enable-feature", STR_ARG(f->unknown));
    log_warn("Unknown option for --enable-feature", LOG_STR("option", f->unknown));
    return true;
}

enum matcher_mode features_matcher_mode(const struct features *f)
{
    if (feature_on(f, FEATURE_CLASSIC_MODE))
        return MATCHER_CLASSIC;
    return feature_on(f, FEATURE_UTF8_STRICT_MODE) ? MATCHER_UTF8 : MATCHER_FALLBACK;
}

void features_log(const struct features *f)
{
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (rows[i].feature != NONE && feature_on(f, rows[i].feature))
            log_warn(rows[i].warning);
}
