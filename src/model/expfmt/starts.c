/* Finds the start times of OpenMetrics series. Matches `_created` lines to their series. The lines
 * of one metric share a hash of the family name and the labels. The hash excludes the name suffix,
 * __type__, __unit__, and le or quantile. */
#include "model/expfmt/starts.h"

#include "model/expfmt/parse_int.h"

#include <math.h>

#define SECONDS_MAX 9e15 /* The largest start time whose milliseconds fit in an int64_t. */

void expfmt_starts_init(struct expfmt_starts *s)
{
    *s = (struct expfmt_starts){ 0 };
    arena_init(&s->times, ARENA_NO_LIMIT);
    arena_init(&s->line, ARENA_NO_LIMIT);
}

void expfmt_starts_deinit(struct expfmt_starts *s)
{
    map64_deinit(&s->by_metric);
    arena_deinit(&s->times);
    arena_deinit(&s->line);
}

static struct str family_of(struct str name)
{
    static const struct str suffixes[] = { STR_INIT("_created"), STR_INIT("_total"),
                                           STR_INIT("_bucket"), STR_INIT("_count"),
                                           STR_INIT("_sum") };
    for (size_t i = 0; i < ARRAY_LEN(suffixes); i++)
        if (str_ends(name, suffixes[i]))
            return str_sub(name, 0, name.n - suffixes[i].n);
    return name;
}

/* Computes the hash of the current entry's metric and whether it is a `_created` line. Returns
 * false if its type has no start time. */
static bool identify_metric(struct expfmt_starts *s, struct expfmt_parser *p, uint64_t *metric,
                            bool *is_created)
{
    /* For a converted classic histogram, p->type may already describe the next family. */
    const bool converted = p->h || p->fh;
    const enum expfmt_type type = converted ? EXPFMT_TYPE_HISTOGRAM : p->type;
    const struct str bound = type == EXPFMT_SUMMARY          ? STR("quantile")
                             : type == EXPFMT_TYPE_HISTOGRAM ? STR("le")
                                                             : STR_EMPTY;
    struct err ignored = { 0 };
    struct labels ls;
    bool duplicate;

    arena_reset(&s->line);
    if ((type != EXPFMT_COUNTER && bound.n == 0) ||
        !expfmt_labels(p, &s->line, &ls, &duplicate, &ignored))
        return false;

    struct str name = labels_get(ls, STR("__name__"));
    bool is_bare = converted || (type == EXPFMT_SUMMARY && labels_has(ls, bound));
    *is_created = !is_bare && str_ends(name, STR("_created"));

    *metric = str_hash(is_bare ? name : family_of(name), p->seed);
    for (size_t i = 0; i < ls.n; i++)
        if (ls.v[i].value.n && !str_starts(ls.v[i].name, STR("__")) && !str_eq(ls.v[i].name, bound))
            *metric = str_hash(ls.v[i].value, str_hash(ls.v[i].name, *metric));
    return true;
}

void expfmt_starts_begin(struct expfmt_starts *s, const struct expfmt_parser *p)
{
    struct expfmt_parser ahead = { 0 };
    struct err ignored = { 0 };
    enum expfmt_entry entry;

    map64_reset(&s->by_metric);
    arena_reset(&s->times);
    if (p->syntax != EXPFMT_SYNTAX_OPENMETRICS || !str_contains(p->text, STR("_created")))
        return;

    expfmt_parser_init(&ahead, p->syntax, p->text);
    ahead.seed = p->seed;
    while (expfmt_next(&ahead, &entry, &ignored) && entry != EXPFMT_END) {
        uint64_t metric;
        bool is_created;
        if (entry != EXPFMT_SERIES || !identify_metric(s, &ahead, &metric, &is_created) ||
            !is_created)
            continue;
        int64_t *start = ARENA_NEW(&s->times, int64_t);
        *start = fabs(ahead.value) < SECONDS_MAX ? (int64_t)(ahead.value * 1000) : 0;
        map64_put(&s->by_metric, metric, start);
    }

    expfmt_parser_deinit(&ahead);
}

bool expfmt_start_of(struct expfmt_starts *s, struct expfmt_parser *p, int64_t *start)
{
    uint64_t metric;
    bool is_created;
    *start = p->syntax == EXPFMT_SYNTAX_PROTOBUF ? proto_start(p) : 0;
    if (s->by_metric.count == 0 || !identify_metric(s, p, &metric, &is_created))
        return true;

    const int64_t *known = map64_get(&s->by_metric, metric);
    *start = known ? *known : 0;
    return !is_created;
}
