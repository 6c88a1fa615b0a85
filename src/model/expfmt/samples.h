/* Writes stored samples in an exposition format, for federation. Metric types are unknown, so
 * floats are "untyped". Histograms with custom buckets become classic histograms. Other native
 * histograms require protobuf and are omitted from text output.
 *
 *     struct expfmt_samples w = { .out = &body, .choice = expfmt_negotiate_samples(accept) };
 *     for each sample, grouped by metric name: expfmt_samples_put(&w, &sample)
 *     expfmt_samples_end(&w)
 *
 * A writer belongs to one thread. The output corresponds to that of Prometheus's /federate. */
#ifndef TOCSIN_MODEL_EXPFMT_SAMPLES_H
#define TOCSIN_MODEL_EXPFMT_SAMPLES_H

#include "model/expfmt/write.h"
#include "model/histogram.h"
#include "model/labels.h"

struct expfmt_sample {
    struct str name;
    struct labels labels; /* Excludes the name. Empty values are written too. */
    int64_t t;            /* Unix milliseconds. */
    double v;
    const struct float_histogram *h; /* If set, it replaces v. */
};

struct expfmt_samples {
    struct buf *out;
    struct expfmt_choice choice;

    /* The remaining fields are private. */
    struct str family;
    int type;        /* The protobuf MetricType of the current family. */
    size_t mark;     /* The start of its message, for pb_end(). */
    struct buf name; /* A scratch buffer for escaping. */
};

/* Writes one sample. sample->name must remain valid until expfmt_samples_end(). */
void expfmt_samples_put(struct expfmt_samples *writer, const struct expfmt_sample *sample);

/* Completes the last family and frees the writer's memory. */
void expfmt_samples_end(struct expfmt_samples *writer);

#endif
