/* Parses the Thanos parameters of a query request into view options. */
#include "thanos/query_params.h"

#include "base/json/reader.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/regex/effort.h"
#include "model/duration.h"
#include "promql/promql.h"

#include <math.h>

/* The automatic resolution leaves at least this many points in each step. */
#define POINTS_PER_STEP 5

/* Keeps the conversion of a resolution to milliseconds exact. */
#define SECONDS_MAX 9e12

/* The resolutions of downsampled blocks. */
#define FIVE_MINUTES_MS ((int64_t)300000)
#define ONE_HOUR_MS     ((int64_t)3600000)

static bool read_bool(const struct http_params *params, const char *name, bool *out,
                      struct err *err)
{
    struct str text = http_param_get(params, str_c(name));
    return text.n == 0 || num_parse_bool(text, out) ||
           err_set(err, ERR_INVALID,
                   "'%s' parameter: strconv.ParseBool: parsing \"%.*s\": invalid syntax", name,
                   STR_ARG(text));
}

static bool read_resolution(const struct http_params *params, const struct query_defaults *defaults,
                            int64_t step_ms, int64_t *out, struct err *err)
{
    struct str text = http_param_get(params, STR("max_source_resolution"));
    double seconds;
    bool automatic = str_eq(text, STR("auto"));
    if (text.n == 0 || automatic) {
        if (!automatic && !defaults->auto_downsampling)
            *out = 0;
        else if (step_ms)
            *out = step_ms / POINTS_PER_STEP;
        else
            *out = defaults->instant_resolution_ms;
        return true;
    }

    if (num_parse_f64(text, &seconds, NULL) && fabs(seconds) < SECONDS_MAX)
        *out = (int64_t)(seconds * 1000);
    else if (!duration_parse(text, out, err))
        return err_set(
            err, ERR_INVALID,
            "'max_source_resolution' parameter: cannot parse \"%.*s\" to a valid duration",
            STR_ARG(text));
    return *out >= 0 ||
           err_set(err, ERR_INVALID,
                   "negative 'max_source_resolution' is not accepted. Try a positive integer");
}

/* Parses the JSON of the shard_info parameter. */
static bool read_shard(const struct http_params *params, struct arena *a, struct store_shard *out,
                       struct err *err)
{
    struct str text = http_param_get(params, STR("shard_info")), key;
    struct json_reader reader;
    if (text.n == 0)
        return true;

    struct str *labels = arena_alloc_array(a, STORE_LABEL_LIST_MAX, sizeof *labels);
    out->labels.v = labels;
    json_reader_init(&reader, text, a);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("shard_index")))
            jr_i64(&reader, &out->index);
        else if (str_eq(key, STR("total_shards")))
            jr_i64(&reader, &out->total);
        else if (str_eq(key, STR("by")))
            jr_bool(&reader, &out->by);
        else if (str_eq(key, STR("labels")) && jr_array(&reader))
            while (jr_element(&reader) &&
                   (out->labels.n < STORE_LABEL_LIST_MAX || jr_fail(&reader, "too many labels")))
                jr_str(&reader, &labels[out->labels.n++]);
        else
            jr_skip(&reader);
    }
    return jr_finish(&reader, err) || err_wrap(err, "'shard_info' parameter");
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

bool query_params_read(const struct http_params *params, const struct query_defaults *defaults,
                       int64_t step_ms, struct arena *a, struct view_options *out, struct err *err)
{
    struct str_list labels = http_param_all(a, params, STR("replicaLabels[]")),
                    stores = http_param_all(a, params, STR("storeMatch[]"));
    struct matchers *match = arena_alloc_array(a, stores.n, sizeof *match);
    *out = (struct view_options){ .dedup = true,
                                  .partial = defaults->partial,
                                  .replica_labels = labels.n ? labels : defaults->replica_labels,
                                  .store_match = match };

    return query_params_selectors(a, stores, match, &out->store_match_count, err) &&
           read_bool(params, "dedup", &out->dedup, err) &&
           read_bool(params, "partial_response", &out->partial, err) &&
           read_resolution(params, defaults, step_ms, &out->resolution_ms, err) &&
           read_shard(params, a, &out->shard, err);
}

int64_t query_params_lookback(int64_t lookback_ms, int64_t resolution_ms)
{
    /* resolution_ms is an upper bound. If it exceeds the lookback, the lookback grows to 5m, or to
     * 1h if that is still too short. */
    int64_t lookback_5m_ms = max_i64(lookback_ms, FIVE_MINUTES_MS);
    if (resolution_ms > lookback_5m_ms)
        return max_i64(lookback_ms, ONE_HOUR_MS);
    return resolution_ms > lookback_ms ? lookback_5m_ms : lookback_ms;
}
