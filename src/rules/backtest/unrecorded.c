/* Decides which loaded recording rules a backtest replays (unrecorded.h). Only the start of the
 * range is checked, so a later gap in the results of a rule remains. */
#include "rules/backtest/unrecorded.h"

#include "base/minmax.h"
#include "promql/ast.h"

struct search {
    const struct backtest_input *input;
    struct loaded_recording *recordings;
    size_t count;
    bool ok;
    struct err *err;
};

static const struct rule_spec *rule_of(const struct loaded_recording *recording)
{
    return &recording->group->rules[recording->index];
}

bool backtest_selects_metric(const struct matchers *matchers, struct str name)
{
    for (size_t i = 0; i < matchers->n; i++)
        if (str_eq(matchers->v[i].name, STR("__name__")) &&
            !matcher_matches_value(&matchers->v[i], name))
            return false;
    return true;
}

static struct matchers results_of(struct arena *arena, const struct rule_spec *rule)
{
    struct matcher *v = arena_alloc_array(arena, rule->labels.n + 1, sizeof *v);
    v[0] = (struct matcher){ .op = MATCH_EQ, .name = STR("__name__"), .value = rule->name };
    for (size_t i = 0; i < rule->labels.n; i++) {
        const struct label label = rule->labels.v[i];
        v[i + 1] = (struct matcher){ .op = MATCH_EQ, .name = label.name, .value = label.value };
    }
    return (struct matchers){ v, rule->labels.n + 1 };
}

static bool find_sample(struct querier *querier, const struct matchers *matchers, bool *is_found,
                        struct err *err)
{
    struct series_set *set;
    struct series *series;
    struct columns samples = { 0 };
    bool ok = querier_select(querier, matchers, /*hints=*/nullptr, &set, err);
    while (ok && !*is_found) {
        ok = series_set_next(set, &series, err);
        if (!ok || !series)
            break;
        ok = series_read(series, querier->mint, querier->maxt, &samples, err);
        *is_found = samples.n + samples.hn > 0;
    }
    columns_deinit(&samples);
    return ok;
}

/* Sets the state of a recording to RECORDING_STORED or RECORDING_MISSING. */
static bool check_storage(const struct backtest_input *input, struct loaded_recording *recording,
                          struct err *err)
{
    /* No rule has a result before the oldest sample. */
    int64_t start_ms;
    if (!storage_start_time(input->query.storage, &start_ms))
        start_ms = input->start_ms;
    start_ms = min_i64(max_i64(start_ms, input->start_ms), input->end_ms);

    /* The margin allows for a missed evaluation. */
    const int64_t margin_ms = 2 * recording->group->interval_ms;
    struct arena arena;
    struct querier *querier;
    bool is_found = false;
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = storage_querier(input->query.storage, &arena, start_ms - margin_ms,
                              start_ms + margin_ms, &querier, err);
    if (ok) {
        const struct matchers results = results_of(&arena, rule_of(recording));
        ok = find_sample(querier, &results, &is_found, err);
        querier_close(querier);
    }
    arena_deinit(&arena);
    recording->state = is_found ? RECORDING_STORED : RECORDING_MISSING;
    return ok;
}

static bool check_selector(void *arg, const struct promql_node *node)
{
    struct search *search = arg;
    const struct loaded_recording *end = search->recordings + search->count;
    for (struct loaded_recording *read = search->recordings;
         node->kind == NODE_SELECTOR && search->ok && read < end && !*search->input->query.stop;
         read++) {
        if (read->state != RECORDING_UNREAD ||
            !backtest_selects_metric(&node->u.selector.matchers, rule_of(read)->name))
            continue;
        search->ok = check_storage(search->input, read, search->err);
        if (read->state == RECORDING_STORED)
            continue;

        /* A replay hides all stored series of the metric. */
        for (struct loaded_recording *other = search->recordings; other < end; other++)
            if (str_eq(rule_of(other)->name, rule_of(read)->name))
                other->state = RECORDING_MISSING;
    }
    return true;
}

static void check_expression(struct search *search, struct str text)
{
    struct promql_expr *expr =
        promql_parse(text, search->input->query.features, &(struct err){ 0 });
    if (expr)
        promql_walk(promql_root(expr), check_selector, search);
    promql_expr_free(expr);
}

bool unrecorded_find(const struct backtest_input *input, struct str expr,
                     struct loaded_recording *recordings, size_t count, struct err *err)
{
    struct search search = { input, recordings, count, /*ok=*/true, err };
    if (count > 0)
        check_expression(&search, expr);

    /* The inputs of a missing rule may be missing too, and may come before it. */
    for (size_t i = 0; search.ok && i < count;) {
        if (recordings[i].state != RECORDING_MISSING) {
            i++;
            continue;
        }
        recordings[i].state = RECORDING_REPLAYED;
        check_expression(&search, rule_of(&recordings[i])->expr);
        i = 0;
    }
    return search.ok;
}
