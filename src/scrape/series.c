/* Merges target labels into a scraped series, applies metric relabeling and validates the result.
 * The error texts match Prometheus. */
#include "scrape/series_int.h"

#include "base/mem.h"
#include "base/utf8.h"

#include <stdlib.h>

#define NAME        STR("__name__")
#define SHOWN_RUNES 50 /* Names and values in errors are truncated to this many characters. */

/* ---- Target labels ---- */

static struct label *find_label(struct label *v, size_t n, struct str name)
{
    for (size_t i = 0; i < n; i++) {
        if (str_eq(v[i].name, name))
            return &v[i];
    }
    return NULL;
}

static int by_length(const void *x, const void *y)
{
    const struct label *a = x, *b = y;
    if (a->name.n != b->name.n)
        return a->name.n < b->name.n ? -1 : 1;
    return str_cmp(a->name, b->name); /* Names of equal length keep their alphabetical order. */
}

/* Adds exposed labels that conflict with target labels under the name exported_<name>. The prefix
 * is repeated until the name is unused. */
static void rename_conflicts(struct label *v, size_t *n, struct label *conflicts,
                             size_t conflicts_count, struct arena *a)
{
    mem_sort(conflicts, conflicts_count, sizeof *conflicts, by_length);
    for (size_t i = 0; i < conflicts_count; i++) {
        struct str name = conflicts[i].name;
        struct label *existing;
        do {
            name = arena_printf(a, "exported_%.*s", STR_ARG(name));
            existing = find_label(v, *n, name);
        } while (existing && existing->value.n);
        *(existing ? existing : &v[(*n)++]) = (struct label){ name, conflicts[i].value };
    }
}

static int by_name(const void *x, const void *y)
{
    return str_cmp(((const struct label *)x)->name, ((const struct label *)y)->name);
}

static struct labels drop_empty_and_sort(struct label *v, size_t n)
{
    size_t kept = 0;
    bool sorted = true;
    for (size_t i = 0; i < n; i++) {
        if (v[i].value.n)
            v[kept++] = v[i];
    }

    for (size_t i = 1; sorted && i < kept; i++)
        sorted = str_cmp(v[i - 1].name, v[i].name) <= 0;
    if (!sorted)
        qsort(v, kept, sizeof *v, by_name);
    return (struct labels){ v, kept };
}

static struct labels merge_target_labels(bool honor, struct labels target, struct labels exposed,
                                         struct arena *a)
{
    struct label *v = arena_alloc_array(a, exposed.n + target.n, sizeof *v);
    struct label *conflicts = arena_alloc_array(a, target.n, sizeof *conflicts);
    size_t n = exposed.n, conflicts_count = 0;
    if (n)
        memcpy(v, exposed.v, n * sizeof *v);

    for (size_t i = 0; i < target.n; i++) {
        struct label *exposed_label = find_label(v, exposed.n, target.v[i].name);
        if (!exposed_label) {
            v[n++] = target.v[i];
        } else if (!honor) {
            if (exposed_label->value.n)
                conflicts[conflicts_count++] = *exposed_label;
            *exposed_label = target.v[i];
        }
    }

    /* Each target label adds at most one label. */
    ASSERT(n + conflicts_count <= exposed.n + target.n);
    rename_conflicts(v, &n, conflicts, conflicts_count, a);
    return drop_empty_and_sort(v, n);
}

struct labels series_of_report(struct labels target, struct str name, struct arena *a)
{
    struct label l = { NAME, name };
    return merge_target_labels(false, target, (struct labels){ &l, 1 }, a);
}

/* ---- Validation ---- */

static bool names_are_valid(enum name_validation validation, struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++) {
        const struct label *l = &ls.v[i];
        bool is_name = str_eq(l->name, NAME);
        if (validation == NAMES_LEGACY &&
            !(is_name ? metric_name_is_classic(l->value) : label_name_is_classic(l->name)))
            return false;
        if (!label_name_is_utf8(l->name) || !utf8_valid(l->value))
            return false;
    }
    return true;
}

static enum series_outcome check_lengths(const struct scrape_limits *limits, struct labels ls,
                                         const struct label *l, struct err *err)
{
    if ((!limits->label_name_length || l->name.n <= limits->label_name_length) &&
        (!limits->label_value_length || l->value.n <= limits->label_value_length))
        return SERIES_KEPT;
    struct str name = utf8_prefix(l->name, SHOWN_RUNES),
               metric = utf8_prefix(labels_get(ls, NAME), SHOWN_RUNES);
    if (limits->label_name_length && l->name.n > limits->label_name_length) {
        err_set(err, ERR_LIMIT,
                "label_name_length_limit exceeded (metric: %.*s, label name: %.*s, length: %zu, "
                "limit: %llu)",
                STR_ARG(metric), STR_ARG(name), l->name.n,
                (unsigned long long)limits->label_name_length);
        return SERIES_LABEL_LIMIT_EXCEEDED;
    }

    struct buf value = { 0 };
    go_quote(&value, utf8_prefix(l->value, SHOWN_RUNES));
    err_set(err, ERR_LIMIT,
            "label_value_length_limit exceeded (metric: %.*s, label name: %.*s, value: %.*s, "
            "length: %zu, limit: %llu)",
            STR_ARG(metric), STR_ARG(name), STR_ARG(buf_view(&value)), l->value.n,
            (unsigned long long)limits->label_value_length);
    buf_deinit(&value);
    return SERIES_LABEL_LIMIT_EXCEEDED;
}

static enum series_outcome check_limits(const struct scrape_limits *limits, struct labels ls,
                                        struct err *err)
{
    enum series_outcome outcome = SERIES_KEPT;
    if (limits->labels && ls.n > limits->labels) {
        struct str metric = utf8_prefix(labels_get(ls, NAME), SHOWN_RUNES);
        err_set(err, ERR_LIMIT,
                "label_limit exceeded (metric: %.*s, number of labels: %zu, limit: %llu)",
                STR_ARG(metric), ls.n, (unsigned long long)limits->labels);
        return SERIES_LABEL_LIMIT_EXCEEDED;
    }
    for (size_t i = 0; outcome == SERIES_KEPT && i < ls.n; i++)
        outcome = check_lengths(limits, ls, &ls.v[i], err);
    return outcome;
}

static enum series_outcome reject_names(struct labels ls, struct err *err)
{
    struct buf text = { 0 };
    labels_write_prometheus(&text, ls);
    err_set(err, ERR_INVALID, "invalid metric name or label names: %.*s", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
    return SERIES_REJECTED;
}

enum series_outcome series_for(const struct scrape_config *config, struct labels target,
                               struct labels exposed, bool duplicate, struct arena *a,
                               struct labels *out, struct err *err)
{
    struct labels ls = merge_target_labels(config->honor_labels, target, exposed, a);
    if (!relabel_apply(config->metric_relabel, config->metric_relabel_count, ls, a, &ls) ||
        ls.n == 0)
        return SERIES_DROPPED;

    if (!labels_has(ls, NAME)) {
        err_set(err, ERR_INVALID, "missing metric name (__name__ label)");
        return SERIES_REJECTED;
    }
    if (!names_are_valid(config->validation, ls))
        return reject_names(ls, err);

    enum series_outcome outcome = check_limits(&config->limits, ls, err);
    for (size_t i = 1; duplicate && outcome == SERIES_KEPT && i < ls.n; i++) {
        if (str_eq(ls.v[i - 1].name, ls.v[i].name)) {
            err_set(err, ERR_INVALID, "label name \"%.*s\" is not unique: invalid sample",
                    STR_ARG(ls.v[i].name));
            outcome = SERIES_REJECTED;
        }
    }

    *out = ls;
    return outcome;
}
