/* Negotiates an exposition format and writes a metric registry in the Prometheus text format. As in
 * client_golang, families are sorted by name and have HELP and TYPE lines, and series are sorted by
 * label values.
 *
 * The whole body is built in memory. Its size is bounded because the registry limits the children
 * of each vector. The functions may be called on any thread. */
#ifndef TOCSIN_MODEL_EXPFMT_WRITE_H
#define TOCSIN_MODEL_EXPFMT_WRITE_H

#include "base/buf.h"
#include "base/metric.h"
#include "base/str.h"

enum expfmt_format {
    EXPFMT_TEXT_0_0_4,
    EXPFMT_PROTOBUF, /* Length-delimited messages. */
};

/* The escaping schemes for names that the classic formats do not allow. */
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

    /* A static string, such as "text/plain; version=0.0.4; charset=utf-8; escaping=underscores". */
    struct str content_type;
};

/* Choose the response format for an Accept header: the supported range with the highest q, or the
 * earliest of equal ones. The default is text 0.0.4. The requested escaping is echoed in the
 * content type; it does not affect tocsin's own metrics, whose names are all classic. Only
 * expfmt_negotiate_samples() can choose protobuf. */
struct expfmt_choice expfmt_negotiate(struct str accept);
struct expfmt_choice expfmt_negotiate_samples(struct str accept);

/* Appends all metrics of the registry in the text format. */
void expfmt_write(struct buf *out, struct metric_registry *registry);

#endif
