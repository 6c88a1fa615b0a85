/* Parses --enable-feature, which accepts the feature names of both Alertmanager and Prometheus. The
 * functions have no shared state. */
#ifndef TOCSIN_SERVER_RUNTIME_FEATURES_H
#define TOCSIN_SERVER_RUNTIME_FEATURES_H

#include "base/err.h"
#include "base/str.h"
#include "model/matcher.h"

#include <stdbool.h>
#include <stdint.h>

enum feature {
    FEATURE_ALERT_NAMES_IN_METRICS,
    FEATURE_RECEIVER_NAME_IN_METRICS,
    FEATURE_GROUP_KEY_IN_METRICS,
    FEATURE_CLASSIC_MODE,
    FEATURE_UTF8_STRICT_MODE,
    FEATURE_AUTO_GOMEMLIMIT,
    FEATURE_EVENT_RECORDER,
    /* The remaining features come from Prometheus. */
    FEATURE_EXEMPLAR_STORAGE,
    FEATURE_PROMQL_EXPERIMENTAL_FUNCTIONS,
    FEATURE_PROMQL_DELAYED_NAME_REMOVAL,
    FEATURE_PROMQL_BINOP_FILL_MODIFIERS,
    FEATURE_PROMQL_PER_STEP_STATS,
    FEATURE_USE_START_TIMESTAMPS,
    FEATURE_START_ZEROS,
    FEATURE_TYPE_AND_UNIT_LABELS,
    FEATURE_CONCURRENT_RULE_EVAL,
    FEATURE_OTLP_NATIVE_DELTA,
    FEATURE_OTLP_DELTA_TO_CUMULATIVE,
    FEATURE_AUTO_RELOAD,
    FEATURE_EXTRA_SCRAPE_METRICS,
    FEATURE_ZSTD_SCRAPE,
    FEATURE_AUTO_RECORDING_METADATA,
    FEATURE_METADATA_RELABELING,
    FEATURES
};

struct features {
    uint32_t on;        /* One bit for each enum feature. */
    uint64_t named;     /* One bit for each known name, including those without effect. */
    struct str unknown; /* The last unrecognized name, or empty. */
};
static inline bool feature_on(const struct features *features, enum feature which)
{
    return (features->on >> which & 1u) != 0;
}

/* Returns true if the server accepts a name, even one that has no effect. */
bool feature_is_known(struct str name);

/* Parses lists of comma-separated names. Returns false with ERR_INVALID if two features exclude
 * each other. */
MUST_CHECK bool features_parse(struct features *features, struct str_list lists, struct err *err);

/* Handles an unknown feature name. Without the Prometheus component, it fails with ERR_INVALID, as
 * Alertmanager does. Otherwise it only logs a warning, as Prometheus does, whose feature names
 * change between versions. */
MUST_CHECK bool features_check_names(const struct features *features, bool has_prometheus,
                                     struct err *err);

/* Returns the matcher syntax that classic-mode or utf8-strict-mode selects. */
enum matcher_mode features_matcher_mode(const struct features *features);

/* Logs one warning for each known name that was given. */
void features_log(const struct features *features);

#endif
