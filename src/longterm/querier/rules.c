/* Filters, sorts, merges and deduplicates rule groups, and writes them as JSON. */
#include "longterm/querier/rules.h"

#include "base/mem.h"
#include "longterm/storeapi/metadata_apis.h"

struct one_rule {
    Thanos__Rule *message;
    bool is_alert;
    struct str name, query;
    struct labels labels;
    double duration;
    Thanos__AlertState state;
    struct wire_time evaluated;
};
struct one_group {
    const Thanos__RuleGroup *message;
    struct str file, name;
    struct one_rule *rules;
    size_t n;
};

/* ---- filtering ---- */

/* Extracts the fields by which rules are filtered and ordered. */
static struct one_rule rule_of(struct arena *a, Thanos__Rule *message,
                               const struct str_list *without)
{
    if (message->kind_case == THANOS__RULE__KIND_ALERTING) {
        const Thanos__AlertingRule *m = message->alerting;
        return (struct one_rule){ .message = message,
                                  .is_alert = true,
                                  .name = proto_to_str(m->name),
                                  .query = proto_to_str(m->query),
                                  .labels = proto_to_labels(a, m->labels, without),
                                  .evaluated = proto_to_time(m->last_evaluation),
                                  .duration = m->duration,
                                  .state = m->state };
    }
    if (message->kind_case == THANOS__RULE__KIND_RECORDING) {
        const Thanos__RecordingRule *m = message->recording;
        return (struct one_rule){ .message = message,
                                  .name = proto_to_str(m->name),
                                  .query = proto_to_str(m->query),
                                  .labels = proto_to_labels(a, m->labels, without),
                                  .evaluated = proto_to_time(m->last_evaluation) };
    }
    return (struct one_rule){ .message = message };
}

static bool is_listed(const struct str_list *l, struct str s)
{
    return l->n == 0 || str_list_has(l, s);
}

static bool passes(const struct view_rules_filter *f, const struct one_rule *r)
{
    bool matches = f->sets_count == 0;
    for (size_t i = 0; !matches && i < f->sets_count; i++)
        matches = matchers_match(&f->sets[i], r->labels);
    return matches && is_listed(&f->names, r->name);
}

static struct one_group filter_group(struct arena *a, const Thanos__RuleGroup *message,
                                     const struct view_rules_filter *filter)
{
    struct one_group g = { .message = message,
                           .file = proto_to_str(message->file),
                           .name = proto_to_str(message->name),
                           .rules = arena_alloc_array(a, message->n_rules, sizeof *g.rules) };
    for (size_t i = 0; i < message->n_rules; i++) {
        g.rules[g.n] = rule_of(a, message->rules[i], &filter->replica_labels);
        g.n += passes(filter, &g.rules[g.n]);
    }
    return g;
}

/* ---- order ---- */

static int compare_groups(const void *x, const void *y)
{
    const struct one_group *a = x, *b = y;
    int d = str_cmp(a->file, b->file);
    return d ? d : str_cmp(a->name, b->name);
}

/* Returns 0 if both are the same rule. */
static int compare(const struct one_rule *a, const struct one_rule *b)
{
    int d = b->is_alert - a->is_alert;
    d = d ? d : str_cmp(a->name, b->name);
    d = d ? d : labels_cmp_prometheus(a->labels, b->labels);
    d = d ? d : str_cmp(a->query, b->query);
    return d ? d : (a->duration > b->duration) - (a->duration < b->duration);
}

/* Orders equal rules by state, firing first, and then by evaluation time, latest first. */
static int compare_rules(const void *x, const void *y)
{
    const struct one_rule *a = x, *b = y;
    int d = compare(a, b);
    d = d ? d : (a->state < b->state) - (a->state > b->state);
    return d ? d : wire_time_cmp(b->evaluated, a->evaluated);
}

/* Merges consecutive equal groups, removes duplicate rules, and returns the new number of groups.
 */
static size_t merge_groups(struct arena *a, struct one_group *v, size_t n)
{
    size_t kept = 0;
    for (size_t i = 0, end; i < n; i = end) {
        size_t rules = 0;
        for (end = i; end < n && compare_groups(&v[i], &v[end]) == 0; end++)
            rules += v[end].n;

        struct one_group *g = &v[kept++];
        struct one_rule *all = arena_alloc_array(a, rules, sizeof *all);
        rules = 0;
        for (size_t k = i; k < end; k++)
            for (size_t r = 0; r < v[k].n; r++)
                all[rules++] = v[k].rules[r];

        *g = v[i];
        g->rules = all;
        mem_sort(all, rules, sizeof *all, compare_rules);
        g->n = 0;
        for (size_t r = 0; r < rules; r++)
            if (g->n == 0 || compare(&all[g->n - 1], &all[r]) != 0)
                all[g->n++] = all[r];
    }
    return kept;
}

/* ---- writing ---- */

static void write_group(struct arena *a, const struct one_group *g, const struct str_list *without,
                        struct json_writer *w)
{
    Thanos__RuleGroup merged = *g->message;
    merged.n_rules = g->n;
    merged.rules = arena_alloc_array(a, g->n, sizeof(Thanos__Rule *));
    for (size_t i = 0; i < g->n; i++)
        merged.rules[i] = g->rules[i].message;
    metadata_api_write_json(w, &merged.base, without);
}

static void write_alerts(const struct one_group *g, struct json_writer *w)
{
    for (const struct one_rule *r = g->rules; r < g->rules + g->n; r++)
        for (size_t i = 0; r->is_alert && i < r->message->alerting->n_alerts; i++)
            metadata_api_write_json(w, &r->message->alerting->alerts[i]->base, NULL);
}

void view_rules_write(struct arena *a, ProtobufCMessage *const *groups, size_t n,
                      const struct view_rules_filter *filter, bool alerts_only,
                      struct json_writer *w)
{
    struct one_group *v = arena_alloc_array(a, n, sizeof *v);
    const bool chosen =
        filter->names.n || filter->groups.n || filter->files.n || filter->sets_count;
    size_t count = 0;
    for (size_t i = 0; i < n; i++) {
        v[count] = filter_group(a, (const Thanos__RuleGroup *)groups[i], filter);
        count += (v[count].n || !chosen) && is_listed(&filter->groups, v[count].name) &&
                 is_listed(&filter->files, v[count].file);
    }

    mem_sort(v, count, sizeof *v, compare_groups);
    count = merge_groups(a, v, count);

    jw_object(w);
    jw_key(w, alerts_only ? STR("alerts") : STR("groups"));
    size_t alerting = 0;
    for (size_t i = 0; i < count; i++)
        for (size_t r = 0; r < v[i].n; r++)
            alerting += v[i].rules[r].state >= THANOS__ALERT_STATE__PENDING;
    if (alerts_only && alerting == 0) { /* Thanos writes null for an empty list. */
        jw_null(w);
        jw_object_end(w);
        return;
    }

    jw_array(w);
    for (size_t i = 0; i < count; i++) {
        if (alerts_only)
            write_alerts(&v[i], w);
        else
            write_group(a, &v[i], &filter->replica_labels, w);
    }
    jw_array_end(w);
    jw_object_end(w);
}
