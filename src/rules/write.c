/* Writes the result of a rule to storage, in one transaction per rule. Series that have disappeared
 * from the result get a staleness marker in the same transaction.
 *
 * If the storage rejects a sample, the other samples are still committed and the rule becomes
 * unhealthy. Out-of-order, too old and duplicate samples, and new series beyond the memory budget,
 * are counted and reported once per reason.
 * Rules never write out of order, even if the storage has an out-of-order window. */
#include "rules/rules_int.h"

#include "model/sample.h"

static const struct append_options in_order = { .discard_out_of_order = true,
                                                .is_essential = true };

bool rule_writer_begin(struct rule_writer *writer, struct rule_eval *eval, struct err *err)
{
    *writer = (struct rule_writer){ .eval = eval };
    series_cache_begin(&eval->rule->written);

    /* The storage tracks which sources create too many series. This ID depends only on the name and
     * the expression, so a reload does not reset that. */
    struct append_options options = in_order;
    options.source = str_hash(eval->rule->spec.name, str_hash(promql_text(eval->rule->expr), 0));
    return storage_appender(eval->env->storage, &options, &writer->appender, err);
}

bool rule_writer_add(struct rule_writer *writer, struct labels labels, double v,
                     const struct float_histogram *h)
{
    struct rule_eval *eval = writer->eval;
    struct written *series = series_cache_add(
        &eval->rule->written, series_key_of(&eval->scratch, eval->group->spec.seed, labels));
    if (!series)
        return false;

    const bool was_written = series->ref != 0;
    enum append_status status =
        h ? append_histogram(writer->appender, &series->ref, &labels, eval->query_ms, /*h=*/NULL,
                             /*fh=*/h)
          : append_sample(writer->appender, &series->ref, &labels, eval->query_ms, v);
    if (LIKELY(status == APPEND_OK))
        return true;

    series->rejected = true;
    writer->rejection = writer->appender->detail;
    if (status == APPEND_OUT_OF_ORDER)
        writer->out_of_order++;
    if (status == APPEND_TOO_OLD)
        writer->too_old++;
    if (status == APPEND_DUPLICATE)
        writer->duplicate++;
    if (status == APPEND_SERIES_CAPPED)
        writer->capped++;
    if (status != APPEND_OUT_OF_ORDER && status != APPEND_TOO_OLD && status != APPEND_DUPLICATE &&
        status != APPEND_SERIES_CAPPED)
        rule_report(eval, "Rule evaluation result discarded", &writer->rejection, NULL);

    /* Without a staleness marker, queries would keep returning the previous value. */
    if (status == APPEND_BAD_HISTOGRAM && was_written)
        (void)append_sample(writer->appender, &series->ref, /*labels=*/NULL, eval->query_ms,
                            stale_nan());
    return true;
}

static void report_rejected(const struct rule_writer *writer)
{
    if (writer->capped)
        rule_report(writer->eval, "Dropped new series of a rule because of the memory budget",
                    &writer->rejection, NULL);
    if (writer->out_of_order)
        rule_report(writer->eval, "Error on ingesting out-of-order result from rule evaluation",
                    &writer->rejection, NULL);
    if (writer->too_old)
        rule_report(writer->eval, "Error on ingesting too old result from rule evaluation",
                    &writer->rejection, NULL);
    if (writer->duplicate)
        rule_report(writer->eval,
                    "Error on ingesting results from rule evaluation with different value but same "
                    "timestamp",
                    &writer->rejection, NULL);
}

bool rule_writer_end(struct rule_writer *writer, struct err *err)
{
    struct written_series *written = &writer->eval->rule->written;
    report_rejected(writer);

    size_t cursor = 0;
    for (struct written *series; (series = series_cache_next_missing(written, &cursor)) != NULL;)
        /* A rejection is ignored, because it means that another rule now writes the series. */
        (void)append_sample(writer->appender, &series->ref, /*labels=*/NULL, writer->eval->query_ms,
                            stale_nan());

    if (!append_commit(writer->appender, err))
        return false;

    series_cache_commit(written);
    writer->eval->rejected = writer->rejection.code != ERR_NONE;
    if (writer->eval->rejected)
        *err = writer->rejection;
    return !writer->eval->rejected;
}

bool rule_adopt_series(struct rule_eval *eval, const struct labels *series, size_t count,
                       struct err *err)
{
    struct appender *appender;
    if (count == 0)
        return true;
    if (!storage_appender(eval->env->storage, &in_order, &appender, err))
        return false;

    /* An append is the only way to get a reference, which outlasts the rollback. */
    for (size_t i = 0; i < count; i++) {
        struct written entry = { .key = series_key_of(&eval->scratch, eval->group->spec.seed,
                                                      series[i]) };
        if (append_sample(appender, &entry.ref, &series[i], eval->query_ms, stale_nan()) ==
            APPEND_OK)
            series_cache_list_append(&eval->rule->written.last, &entry, 1);
    }
    append_rollback(appender);
    return true;
}

bool rule_write_stale(const struct rule_env *env, const struct written_list *series, int64_t t_ms,
                      struct err *err)
{
    struct appender *a;
    if (series->n == 0)
        return true;

    if (!storage_appender(env->storage, &in_order, &a, err))
        return false;

    for (size_t i = 0; i < series->n; i++) {
        series_ref ref = series->v[i].ref;

        /* A rejection is ignored, because it means that another rule now writes the series. */
        (void)append_sample(a, &ref, /*labels=*/NULL, t_ms, stale_nan());
    }
    return append_commit(a, err);
}
