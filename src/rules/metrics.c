/* The prometheus_rule_* and prometheus_template_text_expansion* metrics. A group caches pointers to
 * its labeled metrics when it is registered, and they are removed together with the group. */
#include "rules/rules_int.h"

#include "base/mem.h"

struct rule_stats {
    struct histogram rule_duration, group_duration, rule_histogram, group_histogram;
    struct metric_vec *scheduled, *missed, *evaluations, *failures;
    struct metric_vec *interval, *last_evaluation, *last_duration, *rule_duration_sum,
        *restore_duration, *rules, *samples;
    struct counter expansions, expansion_failures;
};

static const double seconds_bounds[] = { 0.01, 0.1, 1, 10 };
static const double rule_quantiles[] = { 0.5, 0.9, 0.99 },
                    group_quantiles[] = { 0.01, 0.05, 0.5, 0.9, 0.99 };

#define GROUP_COUNTER(field, name, help)                                                           \
    METRIC_VEC(COUNTER, struct rule_stats, field, name, help, "rule_group")
#define GROUP_GAUGE(field, name, help)                                                             \
    METRIC_VEC(GAUGE, struct rule_stats, field, name, help, "rule_group")

static const struct metric_desc descs[] = {
    METRIC_QUANTILES(struct rule_stats, rule_duration,
                     "prometheus_rule_evaluation_duration_seconds",
                     "Time that evaluating one rule took, as a summary.", rule_quantiles),
    METRIC(HISTOGRAM, struct rule_stats, rule_histogram,
           "prometheus_rule_evaluation_duration_histogram_seconds",
           "Time that evaluating one rule took, as a histogram."),
    METRIC_QUANTILES(struct rule_stats, group_duration, "prometheus_rule_group_duration_seconds",
                     "Time that evaluating a whole rule group took, as a summary.",
                     group_quantiles),
    METRIC(HISTOGRAM, struct rule_stats, group_histogram,
           "prometheus_rule_group_duration_histogram_seconds",
           "Time that evaluating a whole rule group took, as a histogram."),
    GROUP_COUNTER(missed, "prometheus_rule_group_iterations_missed_total",
                  "Evaluations of a group that were skipped, usually because the previous one was "
                  "still running."),
    GROUP_COUNTER(scheduled, "prometheus_rule_group_iterations_total",
                  "Evaluations of a group that fell due, including skipped ones."),
    GROUP_COUNTER(evaluations, "prometheus_rule_evaluations_total",
                  "Evaluations of individual rules in a group."),
    GROUP_COUNTER(failures, "prometheus_rule_evaluation_failures_total",
                  "Evaluations of individual rules that ended in an error."),
    GROUP_GAUGE(interval, "prometheus_rule_group_interval_seconds",
                "Configured time between evaluations of a group."),
    GROUP_GAUGE(last_evaluation, "prometheus_rule_group_last_evaluation_timestamp_seconds",
                "Unix time at which a group was most recently evaluated."),
    GROUP_GAUGE(last_duration, "prometheus_rule_group_last_duration_seconds",
                "Elapsed time of a group's most recent evaluation."),
    GROUP_GAUGE(
        rule_duration_sum, "prometheus_rule_group_last_rule_duration_sum_seconds",
        "Durations of the individual rules in a group's most recent evaluation, added up. Parallel "
        "evaluation makes this exceed the elapsed time."),
    GROUP_GAUGE(restore_duration, "prometheus_rule_group_last_restore_duration_seconds",
                "Time spent recovering the pending state of a group's alerts from storage."),
    GROUP_GAUGE(rules, "prometheus_rule_group_rules", "Recording and alerting rules in a group."),
    GROUP_GAUGE(samples, "prometheus_rule_group_last_evaluation_samples",
                "Samples that a group's most recent evaluation produced."),
    METRIC(COUNTER, struct rule_stats, expansions, "prometheus_template_text_expansions_total",
           "Label and annotation templates of alerting rules that were executed."),
    METRIC(COUNTER, struct rule_stats, expansion_failures,
           "prometheus_template_text_expansion_failures_total",
           "Label and annotation templates of alerting rules that ended in an error."),
};

struct rule_stats *rule_stats_new(struct metric_registry *registry)
{
    struct rule_stats *s = MEM_NEW(struct rule_stats);
    metric_stats_init(descs, ARRAY_LEN(descs), s);
    histogram_init(&s->rule_histogram, seconds_bounds, ARRAY_LEN(seconds_bounds));
    histogram_init(&s->group_histogram, seconds_bounds, ARRAY_LEN(seconds_bounds));
    metric_registry_add(registry, descs, ARRAY_LEN(descs), s, NULL, NULL);
    return s;
}

void rule_stats_free(struct rule_stats *s)
{
    if (!s)
        return;
    metric_stats_deinit(descs, ARRAY_LEN(descs), s);
    mem_free(s);
}

/* Returns the rule_group label value "file;name". A group name is unique only within its file. */
static struct str group_key(const struct rule_group *g, struct buf *b)
{
    buf_str(b, g->spec.file);
    buf_byte(b, ';');
    buf_str(b, g->spec.name);
    return buf_view(b);
}

void rule_stats_group(struct rule_stats *s, struct rule_group *g)
{
    struct rule_counters *c = &g->counters;
    struct buf b = { 0 };
    struct str key = group_key(g, &b);

    *c = (struct rule_counters){
        .all = s,
        .scheduled = metric_vec_counter(s->scheduled, &key),
        .missed = metric_vec_counter(s->missed, &key),
        .evaluations = metric_vec_counter(s->evaluations, &key),
        .failures = metric_vec_counter(s->failures, &key),
        .last_evaluation = metric_vec_gauge(s->last_evaluation, &key),
        .last_duration = metric_vec_gauge(s->last_duration, &key),
        .rule_duration_sum = metric_vec_gauge(s->rule_duration_sum, &key),
        .samples = metric_vec_gauge(s->samples, &key),
    };

    gauge_set(metric_vec_gauge(s->interval, &key), (double)g->spec.interval_ms / 1000);
    gauge_set(metric_vec_gauge(s->rules, &key), (double)g->spec.rules_count);
    buf_deinit(&b);
}

void rule_stats_forget(struct rule_stats *s, struct rule_group *g)
{
    struct metric_vec *const all[] = {
        s->scheduled,        s->missed,          s->evaluations,   s->failures,
        s->interval,         s->last_evaluation, s->last_duration, s->rule_duration_sum,
        s->restore_duration, s->rules,           s->samples
    };

    struct buf b = { 0 };
    struct str key = group_key(g, &b);
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        metric_vec_remove(all[i], &key);
    buf_deinit(&b);
    g->counters = (struct rule_counters){ 0 };
}

void stats_scheduled(struct rule_group *g, size_t iterations, size_t missed)
{
    if (!g->counters.all)
        return;
    counter_add(g->counters.scheduled, iterations);
    counter_add(g->counters.missed, missed);
}

void stats_rule(struct rule_group *g, double seconds, bool failed)
{
    struct rule_counters *c = &g->counters;
    if (!c->all)
        return;
    counter_add_shared(c->evaluations, 1);
    counter_add_shared(c->failures, failed);
    histogram_observe(&c->all->rule_duration, seconds);
    histogram_observe(&c->all->rule_histogram, seconds);
}

void stats_group(struct rule_group *g, const struct rule_tick *tick, double seconds,
                 double rules_seconds, size_t samples)
{
    struct rule_counters *c = &g->counters;
    if (!c->all)
        return;

    histogram_observe(&c->all->group_duration, seconds);
    histogram_observe(&c->all->group_histogram, seconds);
    gauge_set(c->last_evaluation, (double)tick->now / 1e9);
    gauge_set(c->last_duration, seconds);
    gauge_set(c->rule_duration_sum, rules_seconds);
    gauge_set(c->samples, (double)samples);
}

void stats_restore(struct rule_group *g, double seconds)
{
    struct buf b = { 0 };
    struct str key = group_key(g, &b);
    if (g->counters.all)
        gauge_set(metric_vec_gauge(g->counters.all->restore_duration, &key), seconds);
    buf_deinit(&b);
}

void stats_expansion(struct rule_group *g, bool failed)
{
    struct rule_stats *s = g->counters.all;
    if (!s)
        return;
    counter_add_shared(&s->expansions, 1);
    counter_add_shared(&s->expansion_failures, failed);
}
