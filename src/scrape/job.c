/* Scrape jobs: their lifetime, their Accept header, and the comparison of two versions of a job. */
#include "scrape/job_int.h"

#include "base/mem.h"

/* The media range of each protocol, from "Scrape protocol content negotiation" in the Prometheus
 * documentation. Only the 1.0.0 text formats take an escaping parameter. */
static const struct {
    const char *range;
    bool has_escaping;
} media_ranges[SCRAPE_PROTOCOLS] = {
    [SCRAPE_PROTO] = { "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;"
                       "encoding=delimited",
                       false },
    [SCRAPE_OPENMETRICS_1_0_0] = { "application/openmetrics-text;version=1.0.0", true },
    [SCRAPE_OPENMETRICS_0_0_1] = { "application/openmetrics-text;version=0.0.1", false },
    [SCRAPE_TEXT_1_0_0] = { "text/plain;version=1.0.0", true },
    [SCRAPE_TEXT_0_0_4] = { "text/plain;version=0.0.4", false },
};

/* The quality value of each position in the header. The last one is needed for the wildcard. */
static const char *const qualities[SCRAPE_PROTOCOLS + 1] = { "0.6", "0.5", "0.4",
                                                             "0.3", "0.2", "0.1" };

/* Writes the Accept header of a job: its protocols in order of preference, then a wildcard. */
static void write_accept(const struct scrape_config *config, struct buf *out)
{
    for (size_t i = 0; i < config->protocols_count; i++) {
        enum scrape_protocol protocol = config->protocols[i];
        buf_c(out, media_ranges[protocol].range);
        if (media_ranges[protocol].has_escaping)
            buf_printf(out, ";escaping=%.*s", STR_ARG(scrape_escaping_text(config->escaping)));
        buf_printf(out, ";q=%s,", qualities[i]);
    }
    buf_printf(out, "*/*;q=%s", qualities[config->protocols_count]);
}

struct scrape_job *scrape_job_new(const struct scrape_config *config, void *owner,
                                  void (*release)(void *owner))
{
    struct scrape_job *job = MEM_NEW(struct scrape_job);
    struct buf accept = { 0 };

    refcount_init(&job->refs);
    job->config = config;
    job->owner = owner;
    job->release = release;

    arena_init(&job->memory, ARENA_NO_LIMIT);
    write_accept(config, &accept);
    job->accept = arena_str_take(&job->memory, &accept);
    return job;
}

struct scrape_job *scrape_job_retain(struct scrape_job *job)
{
    refcount_retain(&job->refs);
    return job;
}

void scrape_job_release(struct scrape_job *job)
{
    if (!job || !refcount_release(&job->refs))
        return;
    if (job->release)
        job->release(job->owner);
    arena_deinit(&job->memory);
    mem_free(job);
}

/* ---- Comparison ---- */

static bool rules_equal(const struct relabel_rule *a, const struct relabel_rule *b)
{
    bool same = a->source_labels_count == b->source_labels_count &&
                str_eq(a->separator, b->separator) && str_eq(a->target_label, b->target_label) &&
                str_eq(a->regex_text, b->regex_text) && str_eq(a->replacement, b->replacement) &&
                a->action == b->action && a->modulus == b->modulus && a->names == b->names;
    for (size_t i = 0; same && i < a->source_labels_count; i++)
        same = str_eq(a->source_labels[i], b->source_labels[i]);
    return same;
}

bool scrape_job_gives_same_series(const struct scrape_config *a, const struct scrape_config *b)
{
    bool same = a->honor_labels == b->honor_labels && a->validation == b->validation &&
                a->extra_metrics == b->extra_metrics && a->limits.labels == b->limits.labels &&
                a->limits.label_name_length == b->limits.label_name_length &&
                a->limits.label_value_length == b->limits.label_value_length &&
                a->metric_relabel_count == b->metric_relabel_count;
    for (size_t i = 0; same && i < a->metric_relabel_count; i++)
        same = rules_equal(&a->metric_relabel[i], &b->metric_relabel[i]);
    return same;
}
