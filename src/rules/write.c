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

bool writer_begin(struct rule_writer *w, struct rule_eval *e, struct err *err)
{
    *w = (struct rule_writer){ .eval = e };
    series_cache_begin(&e->rule->written);

    /* The hash survives a reload, so a rule that creates too many series stays known as such. */
    struct append_options options = in_order;
    options.source = str_hash(e->rule->spec.name, str_hash(promql_text(e->rule->expr), 0));
    return storage_appender(e->env->storage, &options, &w->appender, err);
}

bool writer_add(struct rule_writer *w, struct labels ls, double v, const struct float_histogram *h)
{
    struct rule_eval *e = w->eval;
    struct written *s =
        series_cache_add(&e->rule->written, series_key_of(&e->scratch, e->group->spec.seed, ls));
    if (!s)
        return false;

    const bool known = s->ref != 0;
    enum append_status status =
        h ? append_histogram(w->appender, &s->ref, &ls, e->query_ms, NULL, h)
          : append_sample(w->appender, &s->ref, &ls, e->query_ms, v);
    if (LIKELY(status == APPEND_OK))
        return true;

    s->rejected = true;
    w->rejection = w->appender->detail;
    w->late += status == APPEND_OUT_OF_ORDER;
    w->old += status == APPEND_TOO_OLD;
    w->duplicate += status == APPEND_DUPLICATE;
    w->capped += status == APPEND_SERIES_CAPPED;
    if (status != APPEND_OUT_OF_ORDER && status != APPEND_TOO_OLD && status != APPEND_DUPLICATE &&
        status != APPEND_SERIES_CAPPED)
        rule_report(e, "Rule evaluation result discarded", &w->rejection, NULL);

    /* Without a staleness marker, queries would keep returning the previous value. */
    if (status == APPEND_BAD_HISTOGRAM && known)
        (void)append_sample(w->appender, &s->ref, NULL, e->query_ms, stale_nan());
    return true;
}

static void report_rejected(const struct rule_writer *w)
{
    if (w->capped)
        rule_report(w->eval, "Dropped new series of a rule because of the memory budget",
                    &w->rejection, NULL);
    if (w->late)
        rule_report(w->eval, "Error on ingesting out-of-order result from rule evaluation",
                    &w->rejection, NULL);
    if (w->old)
        rule_report(w->eval, "Error on ingesting too old result from rule evaluation",
                    &w->rejection, NULL);
    if (w->duplicate)
        rule_report(w->eval,
                    "Error on ingesting results from rule evaluation with different value but same "
                    "timestamp",
                    &w->rejection, NULL);
}

bool writer_end(struct rule_writer *w, struct err *err)
{
    struct written_series *written = &w->eval->rule->written;
    report_rejected(w);

    size_t cursor = 0;
    for (struct written *s; (s = series_cache_next_missing(written, &cursor)) != NULL;)
        /* A rejection is ignored, because it means that another rule now writes the series. */
        (void)append_sample(w->appender, &s->ref, NULL, w->eval->query_ms, stale_nan());

    if (!append_commit(w->appender, err))
        return false;

    series_cache_commit(written);
    w->eval->rejected = w->rejection.code != ERR_NONE;
    if (w->eval->rejected)
        *err = w->rejection;
    return !w->eval->rejected;
}

bool write_stale(const struct rule_env *env, const struct written_list *series, int64_t t_ms,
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
        (void)append_sample(a, &ref, NULL, t_ms, stale_nan());
    }
    return append_commit(a, err);
}
