/* An alert that never came may be held up in its rule. The rule also knows labels that nobody types and that decide the route:
 * severity, team. */
#include "server/api/why_int.h"

#include "model/duration.h"
#include "model/matcher_effort.h"
#include "rules/notifier/notifier.h"
#include "server/api/time_param.h"
#include "server/api/v1.h"

enum nearness { NO_RULE, QUIET, FAILS, HOLDS };

struct search {
    struct listing *l;
    struct labels asked;
    enum nearness nearness;
    struct labels labels;
    bool dropped;
    struct buf words;
};

/* True: these are the labels that are asked for, and the caller says what holds them up. */
static bool take(struct search *s, enum nearness nearness, struct labels ls)
{
    const struct config *config = s->l->config;
    const struct alerting_config *alerting = &config->prometheus.alerting;
    struct labels external = config->global.prometheus.external;
    struct alert_spec made = { .labels = ls }, sent;
    if (nearness <= s->nearness)
        return false;
    bool dropped = !forward_relabel(alerting->alert_relabel, alerting->alert_relabel_count,
                                    external, &s->l->labels, &made, 1, &sent);
    if (dropped)
        forward_relabel(NULL, 0, external, &s->l->labels, &made, 1, &sent);
    if (!matchers_match_bounded(&s->l->filters, sent.labels, 1))
        return false;
    s->nearness = nearness;
    s->dropped = dropped;
    s->labels = labels_copy(s->l->arena, sent.labels);
    buf_reset(&s->words);
    return true;
}

/* Those that were asked for, and those of the rule that are no templates. */
static struct labels labels_if_it_held(struct search *s, const struct rule_view *r)
{
    struct label *v = arena_alloc_array(&s->l->labels, s->asked.n + r->labels.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < s->asked.n; i++)
        v[n++] = s->asked.v[i];
    for (size_t i = 0; i < r->labels.n; i++)
        if (!str_contains(r->labels.v[i].value, STR("{{")))
            v[n++] = r->labels.v[i];
    return labels_normalize(v, n);
}

static void say_holds(struct buf *words, const struct rule_view *r, const struct rule_alert *a)
{
    buf_c(words, "holds since ");
    api_datetime_write(words, wire_time_from_ms(a->active_at / (RULE_NS_PER_SECOND / 1000)), 0);
    if (a->state == RULE_PENDING) {
        buf_c(words, ", and fires when it has held for ");
        duration_write(words, r->for_ms);
    }
}

static void on_rule(void *arg, const struct rule_view *r)
{
    struct search *s = arg;
    if (!r->is_alert || !str_eq(r->name, labels_get(s->asked, STR("alertname"))))
        return;
    if (take(s, r->last_error.n ? FAILS : QUIET, labels_if_it_held(s, r))) {
        buf_c(&s->words, r->last_error.n                 ? "fails: "
                         : r->evaluated_at == RULE_NEVER ? "was not evaluated yet"
                                                         : "does not hold for it now");
        buf_str(&s->words, r->last_error);
    }
    for (size_t i = 0; !r->last_error.n && i < r->alerts_count; i++, arena_reset(&s->l->labels))
        if (r->alerts[i]->state != RULE_INACTIVE && take(s, HOLDS, r->alerts[i]->labels))
            say_holds(&s->words, r, r->alerts[i]);
}

struct why_rule why_rule_find(const struct api_call *c, struct listing *l)
{
    struct search s = { .l = l, .asked = listing_filter_labels(l) };
    struct rule_list *groups =
        c->v1 && c->v1->rules && l->config ? c->v1->rules(c->v1->rules_arg) : NULL;
    for (size_t i = 0; groups && i < groups->n; i++)
        rule_group_read(groups->v[i], &(struct rule_reader){ .arg = &s, .rule = on_rule });
    rule_list_release(groups);
    if (s.dropped)
        buf_c(&s.words, "; alert_relabel_configs drop such an alert");
    return (struct why_rule){ s.nearness == NO_RULE ? s.asked : s.labels,
                              arena_str_take(l->arena, &s.words), s.nearness == HOLDS };
}
