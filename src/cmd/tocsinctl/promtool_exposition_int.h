/* A page of metrics as promtool reads it: as families. That is not a scraper's reading (model/expfmt/parse.h) but that of the Pushgateway
 * and of node_exporter's text files, which is why people ask `check metrics`: a family is described once and before its samples,
 * the last line ends, and lines may be indented.
 *
 * Bounds: memory in proportion to the text. Upstream: prometheus/common expfmt/text_parse.go. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_EXPOSITION_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_EXPOSITION_INT_H

#include "base/clock.h"
#include "model/expfmt/parse.h"

struct page_part { /* a bucket or a quantile */
    struct page_part *next;
    double bound, value;
};
struct page_metric {
    struct page_metric *next;
    struct labels
        labels; /* in the page's order, empty values too; without the name and the family's own label */
    wall_ms t;           /* 0: none */
    double value, count; /* with parts: _sum and _count */
    struct page_part *parts, *last_part;
    size_t parts_count;
};
struct page_family {
    struct page_family *next;
    struct str name, help;
    enum expfmt_type type;
    bool has_help, has_type;
    struct page_metric *metrics, *last_metric; /* at least one */
    size_t metrics_count;
};

/* The families that have samples, in the order of their first; all in the arena or in the text.
 * ERR_INVALID: "text format parsing error in line 3: ..". */
MUST_CHECK bool page_read(struct arena *a, struct str text, struct page_family **out,
                          struct err *err);
/* "le", "quantile", or nothing if the family's metrics have no parts. */
struct str page_own_label(const struct page_family *f);

#endif
