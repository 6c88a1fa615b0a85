/* Filters, sorts, merges and deduplicates rule groups, and writes them as JSON. */
#include "longterm/querier/rules.h"

#include "base/mem.h"
#include "longterm/storeapi/metadata_apis.h"

struct rule_entry {
    Thanos__Rule *message;
    bool is_alert;
    struct str name, query;
    struct labels labels;
    double duration;
    Thanos__AlertState state;
    struct wire_time evaluated;
};
struct group_entry {
    const Thanos__RuleGroup *message;
    struct str file, name;
    struct rule_entry *rules;
    size_t n;
};

/* ---- filtering ---- */

/* Extracts the fields by which rules are filtered and ordered. */
static struct rule_entry rule_of(struct arena *arena, Thanos__Rule *message,
                                 const struct str_list *without)
{
    if (message->kind_case == THANOS__RULE__KIND_ALERTING) {
        const Thanos__AlertingRule *rule = message->alerting;
        return (struct rule_entry){ .message = message,
                                    .is_alert = true,
                                    .name = proto_to_str(rule->name),
                                    .query = proto_to_str(rule->query),
                                    .labels = proto_to_labels(arena, rule->labels, without),
                                    .evaluated = proto_to_time(rule->last_evaluation),
                                    .duration = rule->duration,
                                    .state = rule->state };
    }
    if (message->kind_case == THANOS__RULE__KIND_RECORDING) {
        const Thanos__RecordingRule *rule = message->recording;
        return (struct rule_entry){ .message = message,
                                    .name = proto_to_str(rule->name),
                                    .query = proto_to_str(rule->query),
                                    .labels = proto_to_labels(arena, rule->labels, without),
                                    .evaluated = proto_to_time(rule->last_evaluation) };
    }
    return (struct rule_entry){ .message = message };
}

/* Returns whether a filter list accepts s. An empty list accepts everything. */
static bool is_listed(const struct str_list *l, struct str s)
{
    return l->n == 0 || str_list_has(l, s);
}

static bool passes_filter(const struct view_rules_filter *filter, const struct rule_entry *rule)
{
    bool matches = filter->sets_count == 0;
    for (size_t i = 0; !matches && i < filter->sets_count; i++)
        matches = matchers_match(&filter->sets[i], rule->labels);
    return matches && is_listed(&filter->names, rule->name);
}

static struct group_entry filter_group(struct arena *arena, const Thanos__RuleGroup *message,
                                       const struct view_rules_filter *filter)
{
    struct group_entry group = { .message = message,
                                 .file = proto_to_str(message->file),
                                 .name = proto_to_str(message->name),
                                 .rules = arena_alloc_array(arena, message->n_rules,
                                                            sizeof *group.rules) };
    for (size_t i = 0; i < message->n_rules; i++) {
        group.rules[group.n] = rule_of(arena, message->rules[i], &filter->replica_labels);
        if (passes_filter(filter, &group.rules[group.n]))
            group.n++;
    }
    return group;
}

/* ---- order ---- */

static int compare_groups(const void *x, const void *y)
{
    const struct group_entry *a = x, *b = y;
    int order = str_cmp(a->file, b->file);
    return order ? order : str_cmp(a->name, b->name);
}

/* Returns 0 if both are the same rule. */
static int compare_identity(const struct rule_entry *a, const struct rule_entry *b)
{
    if (a->is_alert != b->is_alert)
        return a->is_alert ? -1 : 1;

    int order = str_cmp(a->name, b->name);
    if (order == 0)
        order = labels_cmp_prometheus(a->labels, b->labels);
    if (order == 0)
        order = str_cmp(a->query, b->query);
    if (order != 0)
        return order;
    return a->duration < b->duration ? -1 : a->duration > b->duration;
}

/* Orders equal rules by state, firing first, and then by evaluation time, latest first. */
static int compare_rules(const void *x, const void *y)
{
    const struct rule_entry *a = x, *b = y;
    int order = compare_identity(a, b);
    if (order == 0 && a->state != b->state)
        order = a->state > b->state ? -1 : 1;
    return order ? order : wire_time_cmp(b->evaluated, a->evaluated);
}

/* Merges consecutive equal groups, removes duplicate rules, and returns the new number of groups.
 */
static size_t merge_groups(struct arena *arena, struct group_entry *groups, size_t n)
{
    size_t kept = 0;
    for (size_t i = 0, end; i < n; i = end) {
        size_t rules_count = 0;
        for (end = i; end < n && compare_groups(&groups[i], &groups[end]) == 0; end++)
            rules_count += groups[end].n;

        struct group_entry *group = &groups[kept++];
        struct rule_entry *all = arena_alloc_array(arena, rules_count, sizeof *all);
        rules_count = 0;
        for (size_t k = i; k < end; k++)
            for (size_t r = 0; r < groups[k].n; r++)
                all[rules_count++] = groups[k].rules[r];

        *group = groups[i];
        group->rules = all;
        mem_sort(all, rules_count, sizeof *all, compare_rules);
        group->n = 0;
        for (size_t r = 0; r < rules_count; r++)
            if (group->n == 0 || compare_identity(&all[group->n - 1], &all[r]) != 0)
                all[group->n++] = all[r];
    }
    return kept;
}

/* ---- writing ---- */

static void write_group(struct arena *arena, const struct group_entry *group,
                        const struct str_list *without, struct json_writer *writer)
{
    Thanos__RuleGroup merged = *group->message;
    merged.n_rules = group->n;
    merged.rules = arena_alloc_array(arena, group->n, sizeof(Thanos__Rule *));
    for (size_t i = 0; i < group->n; i++)
        merged.rules[i] = group->rules[i].message;
    metadata_api_write_json(writer, &merged.base, without);
}

static void write_alerts(const struct group_entry *group, struct json_writer *writer)
{
    for (const struct rule_entry *rule = group->rules; rule < group->rules + group->n; rule++)
        for (size_t i = 0; rule->is_alert && i < rule->message->alerting->n_alerts; i++)
            metadata_api_write_json(writer, &rule->message->alerting->alerts[i]->base,
                                    /*without=*/NULL);
}

void view_rules_write(struct arena *arena, ProtobufCMessage *const *groups, size_t n,
                      const struct view_rules_filter *filter, bool alerts_only,
                      struct json_writer *writer)
{
    struct group_entry *merged = arena_alloc_array(arena, n, sizeof *merged);
    const bool has_filter =
        filter->names.n || filter->groups.n || filter->files.n || filter->sets_count;
    size_t count = 0;
    for (size_t i = 0; i < n; i++) {
        merged[count] = filter_group(arena, (const Thanos__RuleGroup *)groups[i], filter);
        /* A group without rules is listed only if the request has no filter. */
        if ((merged[count].n || !has_filter) && is_listed(&filter->groups, merged[count].name) &&
            is_listed(&filter->files, merged[count].file))
            count++;
    }

    mem_sort(merged, count, sizeof *merged, compare_groups);
    count = merge_groups(arena, merged, count);

    jw_object(writer);
    jw_key(writer, alerts_only ? STR("alerts") : STR("groups"));
    size_t alerting = 0;
    for (size_t i = 0; i < count; i++)
        for (size_t r = 0; r < merged[i].n; r++)
            if (merged[i].rules[r].state >= THANOS__ALERT_STATE__PENDING)
                alerting++;
    if (alerts_only && alerting == 0) { /* Thanos writes null for an empty list. */
        jw_null(writer);
        jw_object_end(writer);
        return;
    }

    jw_array(writer);
    for (size_t i = 0; i < count; i++) {
        if (alerts_only)
            write_alerts(&merged[i], writer);
        else
            write_group(arena, &merged[i], &filter->replica_labels, writer);
    }
    jw_array_end(writer);
    jw_object_end(writer);
}
