/* Finds the alerting rule behind an alert that is not firing. The rule explains why the alert is
 * missing. It also supplies labels such as severity and team, which users rarely type but which
 * decide the route. */
#include "api/rule_state.h"

#include "api/prometheus/v1.h"
#include "api/time_param.h"
#include "base/wire/pb.h"
#include "model/duration.h"
#include "rules/notifier/notifier.h"

/* How close a rule is to producing the alert, in ascending order. */
enum nearness { NO_RULE, INACTIVE, FAILING, MATCHING };

struct search {
    struct api_call *call;
    struct matchers filter;
    struct arena scratch;
    struct labels requested;

    /* The best candidate so far. */
    enum nearness nearness;
    struct labels labels;
    bool dropped;
    struct buf description;
};

/* Records a candidate if it is closer than the best one so far and its relabeled labels match the
 * filter. If this returns true, the caller must describe the rule's state. */
static bool consider_candidate(struct search *search, enum nearness nearness, struct labels labels)
{
    const struct config *config = search->call->config;
    const struct alerting_config *alerting = &config->prometheus->alerting;
    struct labels external = config->external_labels;
    struct alert_spec original = { .labels = labels }, relabeled;
    if (nearness <= search->nearness)
        return false;

    bool dropped = !notifier_relabel(alerting->alert_relabel, alerting->alert_relabel_count,
                                     external, &search->scratch, &original, 1, &relabeled);

    /* A dropped alert is still explained, with only the external labels added. */
    if (dropped)
        notifier_relabel(/*rules=*/NULL, 0, external, &search->scratch, &original, 1, &relabeled);
    if (!api_matches(search->call, &search->filter, relabeled.labels))
        return false;

    search->nearness = nearness;
    search->dropped = dropped;
    search->labels = labels_copy(search->call->req->arena, relabeled.labels);
    buf_reset(&search->description);
    return true;
}

/* Predicts the labels of the rule's alert from the requested labels and the rule's non-template
 * labels. */
static struct labels predict_labels(struct search *search, const struct rule_view *rule)
{
    struct label *pairs =
        arena_alloc_array(&search->scratch, search->requested.n + rule->labels.n, sizeof *pairs);
    size_t count = 0;
    for (size_t i = 0; i < search->requested.n; i++)
        pairs[count++] = search->requested.v[i];
    for (size_t i = 0; i < rule->labels.n; i++)
        if (!str_contains(rule->labels.v[i].value, STR("{{")))
            pairs[count++] = rule->labels.v[i];
    return labels_normalize(pairs, count);
}

static void describe_active_alert(struct buf *text, const struct rule_view *rule,
                                  const struct rule_alert *alert)
{
    buf_c(text, "has matched since ");
    api_datetime_write(text, wire_time_from_ms(alert->active_at / (RULE_NS_PER_SECOND / 1000)),
                       /*offset_s=*/0);
    if (alert->state == RULE_PENDING) {
        buf_c(text, " and fires after it has matched for ");
        duration_write(text, rule->for_ms);
    }
    if (alert->no_data_since != RULE_NEVER) {
        buf_c(text, ", but has had ");
        alert_describe_no_data(text, alert->no_data_since / RULE_NS_PER_MS);
    }
}

static void on_rule(void *arg, const struct rule_view *rule)
{
    struct search *search = arg;
    if (!rule->is_alert || !str_eq(rule->name, labels_get(search->requested, STR("alertname"))))
        return;

    if (consider_candidate(search, rule->last_error.n ? FAILING : INACTIVE,
                           predict_labels(search, rule))) {
        if (rule->last_error.n)
            buf_c(&search->description, "failed to evaluate: ");
        else if (rule->evaluated_at == RULE_NEVER)
            buf_c(&search->description, "has not been evaluated yet");
        else
            buf_c(&search->description, "does not currently match these labels");
        buf_str(&search->description, rule->last_error);
    }
    if (rule->last_error.n)
        return;

    for (size_t i = 0; i < rule->alerts_count; i++) {
        const struct rule_alert *alert = rule->alerts[i];
        if (alert->state != RULE_INACTIVE && consider_candidate(search, MATCHING, alert->labels))
            describe_active_alert(&search->description, rule, alert);
        arena_reset(&search->scratch);
    }
}

void api_get_rule_state(struct api_call *call)
{
    struct search search = { .call = call };
    call->config = call->api->backend.config(call->api->backend.arg);
    if (!api_param_filter(call, &search.filter))
        return;
    search.labels = search.requested = api_filter_labels(call->req->arena, &search.filter);
    arena_init(&search.scratch, ARENA_NO_LIMIT);

    /* The filter runs while a group is locked, so the rules are skipped if it is expensive. */
    const bool searchable = call->v1 && call->v1->rules.list && call->config &&
                            api_check_cheap_matchers(&search.filter, 1, &(struct err){ 0 });
    struct rule_list *groups = searchable ? call->v1->rules.list(call->v1->rules.list_arg) : NULL;
    for (size_t i = 0; groups && i < groups->n; i++)
        rule_group_read(groups->v[i], &(struct rule_reader){ .arg = &search, .rule = on_rule });
    rule_list_release(groups);
    if (search.dropped)
        buf_c(&search.description, "; alert_relabel_configs would drop this alert");

    labels_write_pb(&call->res->body, RULE_STATE_LABEL, search.labels);
    pb_write_str(&call->res->body, RULE_STATE_DESCRIPTION, buf_view(&search.description));
    pb_write_bool(&call->res->body, RULE_STATE_IS_ACTIVE, search.nearness == MATCHING);
    buf_deinit(&search.description);
    arena_deinit(&search.scratch);
    matchers_deinit(&search.filter);
    api_respond_empty(call, 200);
}
