/* Writes a metric registry as Prometheus's text format, as client_golang does: families in name order
 * with HELP and TYPE, series sorted by their label values, classic histogram series, summaries.
 * The body is built whole; it is bounded by the registry, whose vectors bound their children.
 *
 * Thread: any (the registry's rules). Upstream: prometheus/common expfmt. */
#ifndef TOCSIN_MODEL_EXPFMT_WRITE_H
#define TOCSIN_MODEL_EXPFMT_WRITE_H

#include "base/buf.h"
#include "base/metric.h"
#include "base/str.h"

enum expfmt_format {
    EXPFMT_TEXT_0_0_4,
    EXPFMT_PROTOBUF, /* delimited messages */
};
/* What becomes of names that are none for the classic formats. */
enum expfmt_escaping {
    EXPFMT_UNDERSCORES,
    EXPFMT_UTF8,
    EXPFMT_DOTS,
    EXPFMT_VALUES,
    EXPFMT_ESCAPINGS
};

struct expfmt_choice {
    enum expfmt_format format;
    enum expfmt_escaping escaping;
    struct str
        content_type; /* static: "text/plain; version=0.0.4; charset=utf-8; escaping=underscores" */
};
/* What to answer to this Accept header (empty: text 0.0.4): the client's best by q, ties in its order. The escaping it
 * asks for is echoed; all our names are classic, so it changes nothing else. The first always chooses the text, the second
 * may choose protobuf. */
struct expfmt_choice expfmt_negotiate(struct str accept);
struct expfmt_choice expfmt_negotiate_samples(struct str accept);
void expfmt_write(struct buf *out, struct metric_registry *registry);

#endif
