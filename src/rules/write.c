/* From results to samples: one batch a rule. Series that the rule does not find any more get a stale marker in the same batch.
 *
 * A sample that the store refuses does not undo the others: it is counted by its reason, told once, and the rule is not well.
 * Rules never write out of order, also where the store has a window for it. */
#include "rules/rules_int.h"

#include "model/sample.h"

static const struct append_options in_order = { .discard_out_of_order = true, .is_vital = true };

bool writer_begin(struct rule_writer *w, struct rule_eval *e, struct err *err)
{
    *w = (struct rule_writer){ .eval = e };
    written_begin(&e->rule->written);
    return storage_appender(e->world->storage, &in_order, &w->appender, err);
}

bool writer_add(struct rule_writer *w, struct labels ls, double v, const struct float_histogram *h)
{
    struct rule_eval *e = w->eval;
    struct written *s =
        written_add(&e->rule->written, series_key_of(&e->scratch, e->group->spec.seed, ls));
    if (!s)
        return false;
    const bool known = s->ref != 0;
    enum append_status status =
        h ? append_histogram(w->appender, &s->ref, &ls, e->query_ms, NULL, h)
          : append_sample(w->appender, &s->ref, &ls, e->query_ms, v);
    if (LIKELY(status == APPEND_OK))
        return true;
    s->refused = true;
    w->refused = w->appender->detail;
    w->late += status == APPEND_OUT_OF_ORDER;
    w->old += status == APPEND_TOO_OLD;
    w->duplicate += status == APPEND_DUPLICATE;
    if (status != APPEND_OUT_OF_ORDER && status != APPEND_TOO_OLD && status != APPEND_DUPLICATE)
        rule_report(e, "Rule evaluation result discarded", &w->refused, NULL);
    if (status == APPEND_BAD_HISTOGRAM && known) /* else its last value would stand for it */
        (void)append_sample(w->appender, &s->ref, NULL, e->query_ms, stale_nan());
    return true;
}

static void report_refused(const struct rule_writer *w)
{
    if (w->late)
        rule_report(w->eval, "Error on ingesting out-of-order result from rule evaluation",
                    &w->refused, NULL);
    if (w->old)
        rule_report(w->eval, "Error on ingesting too old result from rule evaluation", &w->refused,
                    NULL);
    if (w->duplicate)
        rule_report(w->eval,
                    "Error on ingesting results from rule evaluation with different value but same "
                    "timestamp",
                    &w->refused, NULL);
}

bool writer_end(struct rule_writer *w, struct err *err)
{
    struct written_series *written = &w->eval->rule->written;
    report_refused(w);
    size_t cursor = 0;
    for (struct written *s; (s = written_gone(written, &cursor)) != NULL;)
        (void)append_sample(w->appender, &s->ref, NULL, w->eval->query_ms,
                            stale_nan()); /* refused: another rule has it now */
    if (!append_commit(w->appender, err))
        return false;
    written_commit(written);
    w->eval->refused = w->refused.code != ERR_NONE;
    if (w->eval->refused)
        *err = w->refused;
    return !w->eval->refused;
}

bool write_stale(const struct rule_world *w, const struct written_list *series, int64_t t_ms,
                 struct err *err)
{
    struct appender *a;
    if (series->n == 0)
        return true;
    if (!storage_appender(w->storage, &in_order, &a, err))
        return false;
    for (size_t i = 0; i < series->n; i++) {
        series_ref ref = series->v[i].ref;
        (void)append_sample(a, &ref, NULL, t_ms,
                            stale_nan()); /* refused: another rule has it now */
    }
    return append_commit(a, err);
}
