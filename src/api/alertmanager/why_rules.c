/* Finds the alerting rule behind an alert that is not firing. The rule explains why the alert is
 * missing. It also supplies labels such as severity and team, which users rarely type but which
 * decide the route. */
#include "api/alertmanager/why_int.h"

#include "api/prometheus/v1.h"
#include "api/time_param.h"
#include "base/wire/pb.h"
#include "model/duration.h"
#include "rules/notifier/notifier.h"

/* How close a rule is to producing the alert, in ascending order. */
enum nearness { NO_RULE, INACTIVE, FAILING, MATCHING };

struct search {
    struct listing *l;
    struct labels requested;
    enum nearness nearness;
    struct labels labels;
    bool dropped;
    struct buf description;
};

/* Records a candidate if it is closer than the best one so far and its relabeled labels match the
 * filter. If this returns true, the caller must describe the rule's state. */
static bool consider_candidate(struct search *s, enum nearness nearness, struct labels ls)
{
    const struct config *config = s->l->config;
    const struct alerting_config *alerting = &config->prometheus.alerting;
    struct labels external = config->global.prometheus.external;
    struct alert_spec made = { .labels = ls }, sent;
    if (nearness <= s->nearness)
        return false;

    bool dropped = !notifier_relabel(alerting->alert_relabel, alerting->alert_relabel_count,
                                     external, &s->l->labels, &made, 1, &sent);
    if (dropped)
        notifier_relabel(NULL, 0, external, &s->l->labels, &made, 1, &sent);
    if (!api_matches(s->l->call, &s->l->filters, sent.labels))
        return false;

    s->nearness = nearness;
    s->dropped = dropped;
    s->labels = labels_copy(s->l->arena, sent.labels);
    buf_reset(&s->description);
    return true;
}

/* Predicts the labels of the rule's alert from the requested labels and the rule's non-template
 * labels. */
static struct labels predict_labels(struct search *s, const struct rule_view *r)
{
    struct label *v = arena_alloc_array(&s->l->labels, s->requested.n + r->labels.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < s->requested.n; i++)
        v[n++] = s->requested.v[i];
    for (size_t i = 0; i < r->labels.n; i++)
        if (!str_contains(r->labels.v[i].value, STR("{{")))
            v[n++] = r->labels.v[i];
    return labels_normalize(v, n);
}

static void describe_active_alert(struct buf *text, const struct rule_view *r,
                                  const struct rule_alert *a)
{
    buf_c(text, "has matched since ");
    api_datetime_write(text, wire_time_from_ms(a->active_at / (RULE_NS_PER_SECOND / 1000)), 0);
    if (a->state == RULE_PENDING) {
        buf_c(text, " and fires after it has matched for ");
        duration_write(text, r->for_ms);
    }
}

static void on_rule(void *arg, const struct rule_view *r)
{
    struct search *s = arg;
    if (!r->is_alert || !str_eq(r->name, labels_get(s->requested, STR("alertname"))))
        return;

    if (consider_candidate(s, r->last_error.n ? FAILING : INACTIVE, predict_labels(s, r))) {
        buf_c(&s->description, r->last_error.n ? "failed to evaluate: "
                               : r->evaluated_at == RULE_NEVER
                                   ? "has not been evaluated yet"
                                   : "does not currently match these labels");
        buf_str(&s->description, r->last_error);
    }

    for (size_t i = 0; !r->last_error.n && i < r->alerts_count; i++, arena_reset(&s->l->labels))
        if (r->alerts[i]->state != RULE_INACTIVE &&
            consider_candidate(s, MATCHING, r->alerts[i]->labels))
            describe_active_alert(&s->description, r, r->alerts[i]);
}

/* The fields of the protobuf message in which the metrics process returns a struct why_rule. */
enum { STATE_LABEL = 1, STATE_DESCRIPTION, STATE_IS_ACTIVE, STATE_FIELDS };

static struct why_rule decode_rule_state(struct arena *a, struct str message)
{
    struct label *v = arena_alloc_array(a, pb_count(message, STATE_LABEL), sizeof *v);
    struct pb_field f[STATE_FIELDS];
    struct pb_reader reader;
    struct str pair;
    size_t n = 0;

    pb_reader_init(&reader, message);
    while (pb_next_bytes(&reader, STATE_LABEL, &pair))
        if (pb_last_fields(pair, f, ARRAY_LEN(f)))
            v[n++] = (struct label){ f[1].bytes, f[2].bytes };

    (void)pb_last_fields(message, f, ARRAY_LEN(f));
    return (struct why_rule){ labels_normalize(v, n), f[STATE_DESCRIPTION].bytes,
                              pb_bool(&f[STATE_IS_ACTIVE]) };
}

void api_get_rule_state(struct api_call *c)
{
    struct listing l = { 0 };
    c->config = c->api->backend.config(c->api->backend.arg);
    if (!listing_begin(c, &l))
        return;

    const struct why_rule rule = why_rule_find(c, &l);
    labels_write_pb(&c->res->body, STATE_LABEL, rule.labels);
    pb_write_str(&c->res->body, STATE_DESCRIPTION, rule.description);
    pb_write_bool(&c->res->body, STATE_IS_ACTIVE, rule.is_active);
    listing_end(&l);
    c->res->status = 200;
    api_finish(c);
}

struct why_rule why_rule_find(const struct api_call *c, struct listing *l)
{
    if (c->fetched.n)
        return decode_rule_state(l->arena, c->fetched);

    struct search s = { .l = l, .requested = listing_filter_labels(l) };
    const bool searchable = c->v1 && c->v1->rules.list && l->config &&
                            api_check_cheap_matchers(&l->filters, 1, &(struct err){ 0 });
    struct rule_list *groups = searchable ? c->v1->rules.list(c->v1->rules.list_arg) : NULL;
    for (size_t i = 0; groups && i < groups->n; i++)
        rule_group_read(groups->v[i], &(struct rule_reader){ .arg = &s, .rule = on_rule });
    rule_list_release(groups);

    if (s.dropped)
        buf_c(&s.description, "; alert_relabel_configs would drop this alert");
    return (struct why_rule){ s.nearness == NO_RULE ? s.requested : s.labels,
                              arena_str_take(l->arena, &s.description), s.nearness == MATCHING };
}
