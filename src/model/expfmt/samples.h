/* Samples that come out of a store, as an exposition: what federation answers. Their types are not known, so floats are
 * "untyped"; histograms with custom buckets become classic ones; native ones need protobuf and are left out of a text.
 *
 *     struct expfmt_samples w = { .out = &body, .choice = expfmt_negotiate_samples(accept) };
 *     each sample, those of a name one after the other: expfmt_samples_put(&w, &sample)
 *     expfmt_samples_end(&w)
 *
 * Pure. Upstream: prometheus web/federate.go, common expfmt. */
#ifndef TOCSIN_MODEL_EXPFMT_SAMPLES_H
#define TOCSIN_MODEL_EXPFMT_SAMPLES_H

#include "model/expfmt/write.h"
#include "model/histogram.h"
#include "model/labels.h"

struct expfmt_sample {
    struct str name;
    struct labels labels; /* without the name; written as they are, empty ones too */
    int64_t t;            /* ms */
    double v;
    const struct float_histogram *h; /* instead of v */
};
struct expfmt_samples {
    struct buf *out;
    struct expfmt_choice choice;
    /* inside */
    struct str family;
    int type; /* of the family, as protobuf numbers it */
    size_t mark;
    struct buf name;
};
void expfmt_samples_put(struct expfmt_samples *w,
                        const struct expfmt_sample *s); /* s->name is valid until the end */
void expfmt_samples_end(struct expfmt_samples *w);

#endif
