/* The prometheus_rule_* and prometheus_template_text_expansion* metrics. A group caches pointers to
 * its labeled metrics when it is registered, and they are removed together with the group. */
#include "rules/rules_int.h"

#include "base/mem.h"

struct rule_stats {
    struct histogram rule_duration, group_duration, rule_histogram, group_histogram;
    struct metric_vec *scheduled, *missed, *evaluations, *failures;
    struct metric_vec *interval, *last_evaluation, *last_duration, *rule_duration_sum,
        *restore_duration, *rules, *samples, *without_series;
    struct counter expansions, expansion_failures, staleness_failures;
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
    METRIC_VEC(GAUGE, struct rule_stats, without_series, "tocsin_rule_group_rules_without_series",
               "Rules of a group that need a selector which currently matches no series.",
               "rule_group"),
    METRIC(COUNTER, struct rule_stats, expansions, "prometheus_template_text_expansions_total",
           "Label and annotation templates of alerting rules that were executed."),
    METRIC(COUNTER, struct rule_stats, expansion_failures,
           "prometheus_template_text_expansion_failures_total",
           "Label and annotation templates of alerting rules that ended in an error."),
    METRIC(COUNTER, struct rule_stats, staleness_failures, "tocsin_rule_staleness_failures_total",
           "Times that a recording rule failed to mark its ended series as stale after a restart."),
};

struct rule_stats *rule_stats_new(struct metric_registry *registry)
{
    struct rule_stats *stats = MEM_NEW(struct rule_stats);
    metric_stats_init(descs, ARRAY_LEN(descs), stats);
    histogram_init(&stats->rule_histogram, seconds_bounds, ARRAY_LEN(seconds_bounds));
    histogram_init(&stats->group_histogram, seconds_bounds, ARRAY_LEN(seconds_bounds));
    metric_registry_add(registry, descs, ARRAY_LEN(descs), stats, NULL, NULL);
    return stats;
}

void rule_stats_free(struct rule_stats *stats)
{
    if (!stats)
        return;
    metric_stats_deinit(descs, ARRAY_LEN(descs), stats);
    mem_free(stats);
}

/* Returns the rule_group label value "file;name". A group name is unique only within its file. */
static struct str group_key(const struct rule_group *group, struct buf *b)
{
    buf_str(b, group->spec.file);
    buf_byte(b, ';');
    buf_str(b, group->spec.name);
    return buf_view(b);
}

void rule_stats_group(struct rule_stats *stats, struct rule_group *group)
{
    struct rule_counters *counters = &group->counters;
    struct buf b = { 0 };
    struct str key = group_key(group, &b);

    *counters = (struct rule_counters){
        .all = stats,
        .scheduled = metric_vec_counter(stats->scheduled, &key),
        .missed = metric_vec_counter(stats->missed, &key),
        .evaluations = metric_vec_counter(stats->evaluations, &key),
        .failures = metric_vec_counter(stats->failures, &key),
        .last_evaluation = metric_vec_gauge(stats->last_evaluation, &key),
        .last_duration = metric_vec_gauge(stats->last_duration, &key),
        .rule_duration_sum = metric_vec_gauge(stats->rule_duration_sum, &key),
        .samples = metric_vec_gauge(stats->samples, &key),
        .without_series = metric_vec_gauge(stats->without_series, &key),
    };

    gauge_set(metric_vec_gauge(stats->interval, &key), (double)group->spec.interval_ms / 1000);
    gauge_set(metric_vec_gauge(stats->rules, &key), (double)group->spec.rules_count);
    buf_deinit(&b);
}

void rule_stats_forget(struct rule_stats *stats, struct rule_group *group)
{
    struct metric_vec *const all[] = { stats->scheduled,        stats->missed,
                                       stats->evaluations,      stats->failures,
                                       stats->interval,         stats->last_evaluation,
                                       stats->last_duration,    stats->rule_duration_sum,
                                       stats->restore_duration, stats->rules,
                                       stats->samples,          stats->without_series };

    struct buf b = { 0 };
    struct str key = group_key(group, &b);
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        metric_vec_remove(all[i], &key);
    buf_deinit(&b);
    group->counters = (struct rule_counters){ 0 };
}

void rule_stats_record_scheduled(struct rule_group *group, size_t iterations, size_t missed)
{
    if (!group->counters.all)
        return;
    counter_add(group->counters.scheduled, iterations);
    counter_add(group->counters.missed, missed);
}

void rule_stats_record_rule(struct rule_group *group, double seconds, bool failed)
{
    struct rule_counters *counters = &group->counters;
    if (!counters->all)
        return;
    counter_add_shared(counters->evaluations, 1);
    counter_add_shared(counters->failures, failed);
    histogram_observe(&counters->all->rule_duration, seconds);
    histogram_observe(&counters->all->rule_histogram, seconds);
}

void rule_stats_record_group(struct rule_group *group, const struct rule_tick *tick, double seconds,
                             double rules_seconds, size_t samples)
{
    struct rule_counters *counters = &group->counters;
    if (!counters->all)
        return;

    histogram_observe(&counters->all->group_duration, seconds);
    histogram_observe(&counters->all->group_histogram, seconds);
    gauge_set(counters->last_evaluation, (double)tick->now / 1e9);
    gauge_set(counters->last_duration, seconds);
    gauge_set(counters->rule_duration_sum, rules_seconds);
    gauge_set(counters->samples, (double)samples);

    size_t without_series = 0;
    for (size_t i = 0; i < group->spec.rules_count; i++)
        if (group->rules[i].empty_selectors.n > 0)
            without_series++;
    gauge_set(counters->without_series, (double)without_series);
}

void rule_stats_record_restore(struct rule_group *group, double seconds)
{
    struct buf b = { 0 };
    struct str key = group_key(group, &b);
    if (group->counters.all)
        gauge_set(metric_vec_gauge(group->counters.all->restore_duration, &key), seconds);
    buf_deinit(&b);
}

void rule_stats_record_expansion(struct rule_group *group, bool failed)
{
    struct rule_stats *stats = group->counters.all;
    if (!stats)
        return;
    counter_add_shared(&stats->expansions, 1);
    counter_add_shared(&stats->expansion_failures, failed);
}

void rule_stats_record_staleness_failure(struct rule_group *group)
{
    if (group->counters.all)
        counter_add_shared(&group->counters.all->staleness_failures, 1);
}
