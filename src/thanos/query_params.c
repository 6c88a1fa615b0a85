/* Parses the Thanos parameters of a query request into view options. */
#include "thanos/query_params.h"

#include "base/json/reader.h"
#include "base/num.h"
#include "base/regex/effort.h"
#include "model/duration.h"
#include "promql/promql.h"

#include <math.h>

#define MINUTES_5 ((int64_t)300000)
#define HOUR      ((int64_t)3600000)

static bool read_bool(const struct http_params *ps, const char *name, bool *out, struct err *err)
{
    struct str s = http_param_get(ps, str_c(name));
    return s.n == 0 || num_parse_bool(s, out) ||
           err_set(err, ERR_INVALID,
                   "'%s' parameter: strconv.ParseBool: parsing \"%.*s\": invalid syntax", name,
                   STR_ARG(s));
}

static bool read_resolution(const struct http_params *ps, const struct query_defaults *d,
                            int64_t step_ms, int64_t *out, struct err *err)
{
    struct str s = http_param_get(ps, STR("max_source_resolution"));
    double seconds;
    bool automatic = str_eq(s, STR("auto"));
    if (s.n == 0 || automatic) {
        *out = !automatic && !d->auto_downsampling ? 0
               : step_ms                           ? step_ms / 5
                                                   : d->instant_resolution_ms;
        return true;
    }

    if (num_parse_f64(s, &seconds, NULL) && fabs(seconds) < 9e12)
        *out = (int64_t)(seconds * 1000);
    else if (!duration_parse(s, out, err))
        return err_set(
            err, ERR_INVALID,
            "'max_source_resolution' parameter: cannot parse \"%.*s\" to a valid duration",
            STR_ARG(s));
    return *out >= 0 ||
           err_set(err, ERR_INVALID,
                   "negative 'max_source_resolution' is not accepted. Try a positive integer");
}

/* Parses the JSON of the shard_info parameter. */
static bool read_shard(const struct http_params *ps, struct arena *a, struct store_shard *out,
                       struct err *err)
{
    struct str text = http_param_get(ps, STR("shard_info")), key;
    struct json_reader r;
    if (text.n == 0)
        return true;

    struct str *labels = arena_alloc_array(a, STORE_LABEL_LIST_MAX, sizeof *labels);
    out->labels.v = labels;
    json_reader_init(&r, text, a);
    for (jr_object(&r); jr_member(&r, &key);) {
        if (str_eq(key, STR("shard_index")))
            jr_i64(&r, &out->index);
        else if (str_eq(key, STR("total_shards")))
            jr_i64(&r, &out->total);
        else if (str_eq(key, STR("by")))
            jr_bool(&r, &out->by);
        else if (str_eq(key, STR("labels")) && jr_array(&r))
            while (jr_element(&r) &&
                   (out->labels.n < STORE_LABEL_LIST_MAX || jr_fail(&r, "too many labels")))
                jr_str(&r, &labels[out->labels.n++]);
        else
            jr_skip(&r);
    }
    return jr_finish(&r, err) || err_wrap(err, "'shard_info' parameter");
}

bool query_params_selectors(struct arena *a, struct str_list texts, struct matchers *sets,
                            size_t *count, struct err *err)
{
    size_t effort = 0;
    while (*count < texts.n) {
        struct matchers *set = &sets[*count];
        if (!promql_parse_selector(a, texts.v[*count], set, err))
            return false;
        ++*count;
        for (size_t i = 0; i < set->n; i++)
            if (!regex_spend(&effort, set->v[i].re, err))
                return false;
    }
    return true;
}

bool query_params_read(const struct http_params *ps, const struct query_defaults *d,
                       int64_t step_ms, struct arena *a, struct view_options *out, struct err *err)
{
    struct str_list labels = http_param_all(a, ps, STR("replicaLabels[]")),
                    stores = http_param_all(a, ps, STR("storeMatch[]"));
    struct matchers *match = arena_alloc_array(a, stores.n, sizeof *match);
    *out = (struct view_options){ .dedup = true,
                                  .partial = d->partial,
                                  .replica_labels = labels.n ? labels : d->replica_labels,
                                  .store_match = match };

    return query_params_selectors(a, stores, match, &out->store_match_count, err) &&
           read_bool(ps, "dedup", &out->dedup, err) &&
           read_bool(ps, "partial_response", &out->partial, err) &&
           read_resolution(ps, d, step_ms, &out->resolution_ms, err) &&
           read_shard(ps, a, &out->shard, err);
}

int64_t query_lookback(int64_t lookback_ms, int64_t resolution_ms)
{
    int64_t coarse = lookback_ms > MINUTES_5 ? lookback_ms : MINUTES_5;
    if (resolution_ms > coarse)
        return lookback_ms > HOUR ? lookback_ms : HOUR;
    return resolution_ms > lookback_ms ? coarse : lookback_ms;
}
