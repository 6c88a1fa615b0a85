/* Parses the Prometheus text format into metric families, as promtool does.
 *
 * This parser is stricter than the scrape parser (model/expfmt/parse.h) in some respects: HELP and
 * TYPE may appear only once per family, TYPE must precede the samples, and the last line must end
 * with a newline. It also allows indented lines. The Pushgateway and node_exporter's textfile
 * collector apply the same rules, and `check metrics` is used to validate their input.
 *
 * Memory use is proportional to the size of the text. The upstream counterpart is
 * expfmt/text_parse.go in prometheus/common. */
#ifndef TOCSIN_CMD_TOCSINCTL_EXPOSITION_INT_H
#define TOCSIN_CMD_TOCSINCTL_EXPOSITION_INT_H

#include "base/clock.h"
#include "model/expfmt/parse.h"

struct exposition_part { /* A histogram bucket or a summary quantile. */
    struct exposition_part *next;
    double bound, value;
};

/* One sample, or all samples of one histogram or summary. */
struct exposition_metric {
    struct exposition_metric *next;

    /* The labels are in input order and include empty values. They exclude the metric name and the
     * family's "le" or "quantile" label. */
    struct labels labels;
    wall_ms t;           /* 0 if the sample has no timestamp. */
    double value, count; /* For a histogram or summary, these are _sum and _count. */
    struct exposition_part *parts, *last_part;
    size_t parts_count;
};

struct exposition_family {
    struct exposition_family *next;
    struct str name, help;
    enum expfmt_type type;
    bool has_help, has_type;
    struct exposition_metric *metrics, *last_metric; /* The list has at least one entry. */
    size_t metrics_count;
};

/* Parses text and returns the list of families that have samples, ordered by their first sample.
 * The result points into the arena and the text. On failure, err gives the line, as in "text format
 * parsing error in line 3: ...". */
MUST_CHECK bool exposition_parse(struct arena *arena, struct str text,
                                 struct exposition_family **out, struct err *err);

/* Returns "le" for a histogram, "quantile" for a summary, and an empty string otherwise. */
struct str exposition_bound_label(const struct exposition_family *family);

#endif
