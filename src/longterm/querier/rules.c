/* Decodes rule groups, then sorts, merges and deduplicates them and writes them as JSON. */
#include "longterm/querier/rules.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"

struct one_rule {
    struct str message; /* thanos.Rule */
    bool is_alert;
    struct str name, query;
    struct labels labels;
    double duration;
    uint64_t state;
    struct wire_time evaluated;
};
struct one_group {
    struct str message, file, name;
    struct one_rule *rules;
    size_t n;
};

/* ---- decoding (field numbers are in longterm/storeapi/metadata_apis.c) ---- */

static void read_rule(struct arena *a, struct str message, const struct str_list *without,
                      struct one_rule *r)
{
    struct pb_reader pb;
    struct pb_field kind, f[12];
    *r = (struct one_rule){ .message = message };
    pb_reader_init(&pb, message);
    if (!pb_next(&pb, &kind))
        return;
    (void)pb_last_fields(kind.bytes, f, ARRAY_LEN(f));

    r->is_alert = kind.number == 2;
    r->name = f[r->is_alert ? 2 : 1].bytes;
    r->query = f[r->is_alert ? 3 : 2].bytes;
    metadata_api_labels(a, f[r->is_alert ? 5 : 3].bytes, without, &r->labels);
    r->evaluated = metadata_api_time(f[r->is_alert ? 11 : 7].bytes);
    r->state = r->is_alert ? f[1].value : 0;
    r->duration = r->is_alert ? pb_f64(&f[4]) : 0;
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

static void read_group(struct arena *a, struct str message, const struct view_rules_filter *filter,
                       struct one_group *g)
{
    struct pb_reader pb;
    struct pb_field f;
    *g =
        (struct one_group){ .message = message,
                            .rules = arena_alloc_array(a, pb_count(message, 3), sizeof *g->rules) };
    for (pb_reader_init(&pb, message); pb_next(&pb, &f);) {
        if (f.number == 1) {
            g->name = f.bytes;
        } else if (f.number == 2) {
            g->file = f.bytes;
        } else if (f.number == 3) {
            read_rule(a, f.bytes, &filter->replica_labels, &g->rules[g->n]);
            g->n += passes(filter, &g->rules[g->n]);
        }
    }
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

struct writing {
    const struct one_group *group;
    const struct str_list *without;
};

static void write_rules(void *arg, struct json_writer *w)
{
    const struct writing *g = arg;
    for (size_t i = 0; i < g->group->n; i++)
        store_rule_write_json(w, g->group->rules[i].message, g->without);
}

void view_rules_write(struct arena *a, const struct str *groups, size_t n,
                      const struct view_rules_filter *filter, bool alerts_only,
                      struct json_writer *w)
{
    struct one_group *v = arena_alloc_array(a, n, sizeof *v);
    const bool chosen =
        filter->names.n || filter->groups.n || filter->files.n || filter->sets_count;
    size_t count = 0;
    for (size_t i = 0; i < n; i++) {
        read_group(a, groups[i], filter, &v[count]);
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
            alerting += v[i].rules[r].state > 1; /* A pending or firing rule has alerts. */
    if (alerts_only && alerting == 0) {          /* Thanos writes null for an empty list. */
        jw_null(w);
        jw_object_end(w);
        return;
    }

    jw_array(w);
    for (size_t i = 0; i < count; i++) {
        struct writing one = { &v[i], &filter->replica_labels };
        if (!alerts_only)
            store_group_write_json(w, v[i].message, write_rules, &one);
        for (size_t r = 0; alerts_only && r < v[i].n; r++)
            store_alerts_write_json(w, v[i].rules[r].message);
    }
    jw_array_end(w);
    jw_object_end(w);
}
