/* Finds the start times of OpenMetrics series. Matches `_created` lines to their series. The lines
 * of one metric share a hash of the family name and the labels. The hash excludes the name suffix,
 * __type__, __unit__, and le or quantile. */
#include "model/expfmt/starts.h"

#include "model/expfmt/parse_int.h"

#include <math.h>

#define SECONDS_MAX 9e15 /* The largest start time whose milliseconds fit in an int64_t. */

void expfmt_starts_init(struct expfmt_starts *starts)
{
    *starts = (struct expfmt_starts){ 0 };
    arena_init(&starts->times, ARENA_NO_LIMIT);
    arena_init(&starts->line, ARENA_NO_LIMIT);
}

void expfmt_starts_deinit(struct expfmt_starts *starts)
{
    map64_deinit(&starts->by_metric);
    arena_deinit(&starts->times);
    arena_deinit(&starts->line);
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

/* Returns the label that distinguishes the series of one metric, or an empty string. */
static struct str bound_label_of(enum expfmt_type type)
{
    if (type == EXPFMT_SUMMARY)
        return STR("quantile");
    return type == EXPFMT_TYPE_HISTOGRAM ? STR("le") : STR_EMPTY;
}

/* Computes the hash of the current entry's metric and whether it is a `_created` line. Returns
 * false if its type has no start time. */
static bool identify_metric(struct expfmt_starts *starts, struct expfmt_parser *parser,
                            uint64_t *metric, bool *is_created)
{
    /* For a converted classic histogram, parser->type may already describe the next family. */
    const bool converted = parser->h || parser->fh;
    const enum expfmt_type type = converted ? EXPFMT_TYPE_HISTOGRAM : parser->type;
    const struct str bound = bound_label_of(type);
    struct err ignored = { 0 };
    struct labels labels;
    bool duplicate;

    arena_reset(&starts->line);
    if ((type != EXPFMT_COUNTER && bound.n == 0) ||
        !expfmt_labels(parser, &starts->line, &labels, &duplicate, &ignored))
        return false;

    struct str name = labels_get(labels, STR("__name__"));
    bool lacks_suffix = converted || (type == EXPFMT_SUMMARY && labels_has(labels, bound));
    *is_created = !lacks_suffix && str_ends(name, STR("_created"));

    *metric = str_hash(lacks_suffix ? name : family_of(name), parser->seed);
    for (size_t i = 0; i < labels.n; i++)
        if (labels.v[i].value.n && !str_starts(labels.v[i].name, STR("__")) &&
            !str_eq(labels.v[i].name, bound))
            *metric = str_hash(labels.v[i].value, str_hash(labels.v[i].name, *metric));
    return true;
}

void expfmt_starts_begin(struct expfmt_starts *starts, const struct expfmt_parser *parser)
{
    struct expfmt_parser ahead = { 0 };
    struct err ignored = { 0 };
    enum expfmt_entry entry;

    map64_reset(&starts->by_metric);
    arena_reset(&starts->times);
    if (parser->syntax != EXPFMT_SYNTAX_OPENMETRICS || !str_contains(parser->text, STR("_created")))
        return;

    expfmt_parser_init(&ahead, parser->syntax, parser->text);
    ahead.seed = parser->seed;
    while (expfmt_next(&ahead, &entry, &ignored) && entry != EXPFMT_END) {
        uint64_t metric;
        bool is_created;
        if (entry != EXPFMT_SERIES || !identify_metric(starts, &ahead, &metric, &is_created) ||
            !is_created)
            continue;
        int64_t *start = ARENA_NEW(&starts->times, int64_t);
        *start = fabs(ahead.value) < SECONDS_MAX ? (int64_t)(ahead.value * 1000) : 0;
        map64_put(&starts->by_metric, metric, start);
    }

    expfmt_parser_deinit(&ahead);
}

bool expfmt_start_of(struct expfmt_starts *starts, struct expfmt_parser *parser, int64_t *start)
{
    uint64_t metric;
    bool is_created;
    *start = parser->syntax == EXPFMT_SYNTAX_PROTOBUF ? expfmt_proto_start_time(parser) : 0;
    if (starts->by_metric.count == 0 || !identify_metric(starts, parser, &metric, &is_created))
        return true;

    const int64_t *known = map64_get(&starts->by_metric, metric);
    *start = known ? *known : 0;
    return !is_created;
}
