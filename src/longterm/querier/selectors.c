/* Applies the selector flags of a querier to announced label sets and to requests. */
#include "longterm/querier/selectors.h"

#include "base/regex/quote.h"

/* Returns a regular expression for the values that the label has in the spans. A span without
 * the label contributes the empty string. */
static struct str values_pattern(struct arena *arena, const struct store_info *info,
                                 struct str name)
{
    struct str *values = arena_alloc_array(arena, info->spans_count, sizeof *values);
    for (size_t i = 0; i < info->spans_count; i++)
        values[i] = labels_get(info->spans[i].labels, name);
    const size_t count = str_sort_unique(values, info->spans_count, /*limit=*/0);
    return regex_quote_alternatives(arena, (struct str_list){ values, count });
}

/* Returns one matcher for each label name in the spans. */
static struct matchers matchers_of_spans(struct arena *arena, const struct store_info *info)
{
    struct str *names = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < info->spans_count; i++) {
        const struct labels labels = info->spans[i].labels;
        ARENA_RESERVE(arena, names, capacity, count + labels.n + 1);
        for (size_t k = 0; k < labels.n; k++)
            names[count++] = labels.v[k].name;
    }
    count = str_sort_unique(names, count, /*limit=*/0);

    struct matcher *v = arena_alloc_array(arena, count, sizeof *v);
    for (size_t i = 0; i < count; i++)
        v[i] = (struct matcher){ .op = MATCH_RE,
                                 .name = names[i],
                                 .value = values_pattern(arena, info, names[i]) };
    return (struct matchers){ v, count };
}

struct matchers selector_filter_spans(struct arena *arena, const struct relabel_rule *rules,
                                      size_t rules_count, struct store_info *info)
{
    const size_t announced = info->spans_count;
    info->spans_count = 0;
    for (size_t i = 0; i < announced; i++) {
        struct labels relabeled;
        if (relabel_apply(rules, rules_count, info->spans[i].labels, arena, &relabeled))
            info->spans[info->spans_count++] = info->spans[i];
    }

    if (announced > 0 && info->spans_count == 0)
        info->has_store = false;
    return info->has_store && info->spans_count < announced ? matchers_of_spans(arena, info)
                                                            : (struct matchers){ 0 };
}

struct labels selector_labels_add(struct arena *arena, struct labels selector,
                                  struct labels announced)
{
    struct label *v = arena_alloc_array(arena, selector.n + announced.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < announced.n; i++)
        if (!labels_has(selector, announced.v[i].name))
            v[n++] = announced.v[i];
    for (size_t i = 0; i < selector.n; i++)
        v[n++] = selector.v[i];
    return labels_copy(arena, labels_normalize(v, n));
}
