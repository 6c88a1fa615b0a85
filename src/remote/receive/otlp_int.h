/* The parts of the OTLP metrics receiver (receive.h). The translation follows "Prometheus and
 * OpenMetrics Compatibility" in the OpenTelemetry specification. Field numbers are those of
 * metrics.proto in opentelemetry-proto.
 *
 * The functions keep no state and may be called on any thread. */
#ifndef TOCSIN_REMOTE_RECEIVE_OTLP_INT_H
#define TOCSIN_REMOTE_RECEIVE_OTLP_INT_H

#include "base/buf.h"
#include "base/err.h"
#include "model/histogram.h"
#include "model/labels.h"
#include "remote/remote_config.h"

/* ---- otlp_names.c ---- */

/* OTLP_COUNTER is a monotonic sum, and OTLP_SUM is any other sum. */
enum otlp_kind {
    OTLP_GAUGE,
    OTLP_SUM,
    OTLP_COUNTER,
    OTLP_HISTOGRAM,
    OTLP_EXPONENTIAL,
    OTLP_SUMMARY
};

/* Appends the Prometheus name of a metric to out. `unit` is a UCUM code such as "By/s". Fails with
 * ERR_INVALID if escaping leaves nothing, or nothing but underscores. */
MUST_CHECK bool otlp_metric_name(struct buf *out, enum otlp_translation strategy, struct str name,
                                 struct str unit, enum otlp_kind kind, struct err *err);

/* Appends the label name for an attribute key to out. Fails with ERR_INVALID if the key is empty,
 * or if escaping leaves nothing but underscores. */
MUST_CHECK bool otlp_label_name(struct buf *out, const struct otlp_config *config, struct str name,
                                struct err *err);

/* Appends a UCUM code as words, for metadata: "By/s" becomes "bytes_per_second". */
void otlp_unit_name(struct buf *out, struct str unit);

/* Returns whether a strategy restricts names to the legacy character set. */
static inline bool otlp_escapes(enum otlp_translation strategy)
{
    return strategy == OTLP_UNDERSCORE_WITH_SUFFIXES ||
           strategy == OTLP_UNDERSCORE_WITHOUT_SUFFIXES;
}

/* ---- otlp_labels.c ---- */

#define OTLP_LABELS_MAX 1024

/* A sorted label set under construction. Its strings are borrowed. */
struct otlp_labels {
    struct label *v; /* The caller provides OTLP_LABELS_MAX elements. */
    size_t n;        /* A full set ignores additions, so the caller must reject it. */
};

/* Returns the value of a label, or an empty string. */
struct str otlp_labels_get(const struct otlp_labels *set, struct str name);

/* Adds or replaces a label. An empty value removes it. */
void otlp_labels_put(struct otlp_labels *set, struct str name, struct str value);

/* Inserts a label at index `at`, without checking order or uniqueness. */
void otlp_labels_insert(struct otlp_labels *set, size_t at, struct str name, struct str value);

/* Adds the labels of `from`. Existing labels are overwritten only if `replace` is set. */
void otlp_labels_merge(struct otlp_labels *set, const struct otlp_labels *from, bool replace);

/* ---- otlp_value.c ---- */

/* Appends an encoded AnyValue to out as a label value. Strings are unchanged, and lists and maps
 * become JSON. */
void otlp_value_text(struct buf *out, struct str value);

/* ---- otlp_buckets.c ---- */

/* Converts n consecutive bucket counts, of which the first has index `offset`, to spans and deltas
 * in the arena. The resolution is halved `down` times, and down must not be negative. If
 * `exponential` is set, the indexes are moved up by one, because OTLP numbers an exponential bucket
 * by its lower bound and Prometheus by its upper bound. */
struct int_side otlp_buckets(struct arena *arena, const uint64_t *counts, size_t n, int32_t offset,
                             int32_t down, bool exponential);

#endif
