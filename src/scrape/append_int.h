/* A page on its way into the store: parse, recognise, relabel, append, mark what ended. One intake is one page in progress;
 * its memory is kept for the next, so that a page that is like the one before allocates nothing.
 *
 *     intake_begin(&in, &page)                              a body that came; then until it says otherwise
 *     while (intake_go_on(&in, LINES, &err) == INTAKE_MORE) ...
 *     intake_nothing(&in, ...)                              no body, or one that failed: all series of the target have ended
 *
 * What it appends is the caller's batch, to be committed after INTAKE_DONE and rolled back after INTAKE_FAILED.
 * Pure but for the store. Upstream: prometheus scrape/scrape_append_v2.go. */
#ifndef TOCSIN_SCRAPE_APPEND_INT_H
#define TOCSIN_SCRAPE_APPEND_INT_H

#include "model/expfmt/starts.h"
#include "scrape/cache_int.h"
#include "scrape/scrape_config.h"
#include "scrape/stats.h"

/* What does not change while a target is scraped. Borrowed. */
struct intake_rules {
    const struct scrape_config *config;
    struct labels target; /* public labels */
    bool native_histograms, always_classic_histograms,
        classic_to_nhcb; /* the target's own labels may differ from the job */
    bool type_and_unit;  /* become labels */
    int32_t schema_max;  /* of native histograms */
};

struct intake_page {
    const struct intake_rules *rules;
    struct scrape_cache *cache;
    struct appender *appender;
    struct scrape_stats *stats;
    enum expfmt_syntax syntax;
    struct str body;
    wall_ms t;     /* of samples that have no time of their own */
    wall_ms t_max; /* later ones are refused */
};

/* What the report series say, and what the log is told. */
struct intake_counts {
    uint64_t scraped, kept, added;
    uint64_t left_out; /* new series beyond the job's series_limit */
    uint64_t out_of_order, duplicates, out_of_bounds, exemplars_out_of_order;
};

enum intake_state { INTAKE_MORE, INTAKE_DONE, INTAKE_FAILED };

struct intake {
    struct intake_page page;
    struct intake_counts counts;
    struct expfmt_parser parser;
    struct expfmt_starts starts;
    bool start_zeros;
    int64_t start; /* of the current series, if the job wants it; else 0 */
    struct cache_walk walk;
    struct arena memory; /* of one series */
    uint64_t seed;
    uint64_t appended, appended_max; /* samples */
    bool too_many, too_fine;
    struct exemplar *exemplars;
    size_t exemplars_capacity;
};
void intake_init(struct intake *in, uint64_t seed);
void intake_deinit(struct intake *in);

void intake_begin(struct intake *in, const struct intake_page *page);
/* Reads about so many lines. INTAKE_FAILED: err says why the scrape failed; intake_nothing() follows. */
enum intake_state intake_go_on(struct intake *in, size_t lines, struct err *err);
/* The round without a page: marks the end of every series that the last one had. */
void intake_nothing(struct intake *in, const struct intake_page *page);

#endif
