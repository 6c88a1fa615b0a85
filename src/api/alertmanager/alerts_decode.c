/* Decodes posted alerts in one pass over the body. The labels and annotations of an alert are
 * collected in two reusable arrays and copied to the arena once their number is known.
 *
 * Member names are case-insensitive, as in Go's encoding/json. If a member is repeated, the last
 * value applies, except that label sets are merged. The HTTP server limits the body size, and
 * PAIRS_MAX limits the size of a set. */
#include "api/alertmanager/alerts_decode.h"

#include "api/time_param.h"
#include "base/buf.h"
#include "base/json/reader.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "base/utf8.h"

#define PAIRS_MAX 4096

struct pairs {
    struct label *v;
    size_t n, capacity;
};

struct posted {
    bool has_labels, has_starts, has_ends;
    struct wire_time starts_at, ends_at;
    int32_t starts_offset_s, ends_offset_s;
    struct str generator_url;
};

struct decoder {
    struct json_reader json;
    struct arena *arena;
    const struct alerts_decode_options *rules;
    struct pairs labels, annotations;
    const struct label **order; /* Scratch space for sorting the annotations. */
    size_t order_capacity;
    struct buf errors;
    struct decoded_alerts *out;
    struct alert_spec *specs;
    size_t capacity;
};

/* Returns true if Go's url.ParseRequestURI would accept s without its fragment. The query can be as
 * long as a rule expression, so it is only checked for control characters. */
static bool uri_valid(struct arena *a, struct str s)
{
    struct http_url url;
    struct err err;
    s = str_sub(s, 0, str_find_byte(s, '#'));
    for (size_t i = 0; i < s.n; i++)
        if ((unsigned char)s.p[i] < ' ' || s.p[i] == 0x7f)
            return false;
    return http_url_parse_request(a, str_sub(s, 0, str_find_byte(s, '?')), &url, &err);
}

/* Appends the members of a JSON object to ps. Returns false if the value is null, which clears the
 * set. */
static bool pairs_read(struct decoder *r, struct pairs *ps)
{
    struct json_reader *j = &r->json;
    struct str key;
    if (jr_take_null(j)) {
        ps->n = 0;
        return false;
    }

    jr_object(j);
    while (jr_member(j, &key)) {
        struct str value = STR_EMPTY;
        if (!jr_take_null(j))
            jr_str(j, &value);
        if (ps->n == PAIRS_MAX)
            return jr_fail(j, "more than %d pairs in one set", PAIRS_MAX);
        ARENA_RESERVE(r->arena, ps->v, ps->capacity, ps->n + 1);
        ps->v[ps->n++] = (struct label){ key, value };
    }
    return true;
}

static bool posted_read(struct decoder *r, struct posted *p)
{
    struct json_reader *j = &r->json;
    struct str key;
    r->annotations.n = r->labels.n = 0;
    jr_object(j);
    while (jr_member(j, &key)) {
        if (str_eq_nocase(key, STR("labels")))
            p->has_labels = pairs_read(r, &r->labels);
        else if (str_eq_nocase(key, STR("annotations")))
            pairs_read(r, &r->annotations);
        else if (str_eq_nocase(key, STR("startsAt")))
            p->has_starts = api_datetime_read(j, &p->starts_at, &p->starts_offset_s) &&
                            !wire_time_is_zero(p->starts_at);
        else if (str_eq_nocase(key, STR("endsAt")))
            p->has_ends = api_datetime_read(j, &p->ends_at, &p->ends_offset_s) &&
                          !wire_time_is_zero(p->ends_at);
        else if (str_eq_nocase(key, STR("generatorURL")) && jr_peek(j) != JR_NULL)
            jr_str(j, &p->generator_url);
        else
            jr_skip(j);
    }
    return !j->failed;
}

static int by_name_and_position(const void *a, const void *b)
{
    const struct label *x = *(const struct label *const *)a, *y = *(const struct label *const *)b;
    const int order = str_cmp(x->name, y->name);
    return order ? order : (x > y) - (x < y);
}

/* Returns a copy of the annotations in the arena, sorted by name and with the last of any duplicates.
 * labels_normalize() is unsuitable because it drops empty values. */
static struct labels sorted_annotations(struct decoder *r)
{
    const size_t count = r->annotations.n;
    if (count == 0)
        return (struct labels){ 0 };

    ARENA_RESERVE(r->arena, r->order, r->order_capacity, count);
    for (size_t i = 0; i < count; i++)
        r->order[i] = &r->annotations.v[i];
    mem_sort(r->order, count, sizeof *r->order, by_name_and_position);

    struct label *v = arena_alloc_array(r->arena, count, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < count; i++)
        if (i + 1 == count || !str_eq(r->order[i]->name, r->order[i + 1]->name))
            v[n++] = *r->order[i];
    return (struct labels){ v, n };
}

static bool set_valid(struct labels ls, const char *what, bool classic, struct err *err)
{
    for (size_t i = 0; i < ls.n; i++) {
        bool named =
            classic ? label_name_is_classic(ls.v[i].name) : label_name_is_utf8(ls.v[i].name);
        if (named && utf8_valid(ls.v[i].value))
            continue;
        return err_set(err, ERR_INVALID, "invalid %s: invalid %s %s", what,
                       named ? "value" : "name",
                       go_quoted(named ? ls.v[i].value : ls.v[i].name).text);
    }
    return true;
}

static bool alert_valid(const struct alert_spec *spec, bool classic, struct err *err)
{
    if (wire_time_cmp(spec->ends_at, spec->starts_at) < 0)
        return err_set(err, ERR_INVALID, "start time must be before end time");
    if (!set_valid(spec->labels, "label set", classic, err))
        return false;
    if (spec->labels.n == 0)
        return err_set(err, ERR_INVALID, "at least one label pair required");
    return set_valid(spec->annotations, "annotations", classic, err);
}

static struct labels copy_pairs(struct arena *a, struct labels ls)
{
    if (ls.n == 0)
        return (struct labels){ 0 };
    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    memcpy(v, ls.v, ls.n * sizeof *v);
    return (struct labels){ v, ls.n };
}

/* Applies the default times to a decoded alert, validates it, and appends it or its error to the
 * result. */
static void add_alert(struct decoder *r, const struct posted *p)
{
    const struct alerts_decode_options *rules = r->rules;
    struct alert_spec spec = {
        .labels = labels_normalize(r->labels.v, r->labels.n),
        .annotations = sorted_annotations(r),
        .generator_url = p->generator_url,
        .source = alert_source_of_url(p->generator_url),
        .updated_at = rules->now,
        .starts_at = p->starts_at,
        .ends_at = p->ends_at,
        .starts_offset_s = p->starts_offset_s,
        .ends_offset_s = p->ends_offset_s,
    };

    if (!p->has_starts) {
        spec.starts_at = p->has_ends ? p->ends_at : rules->now;
        spec.starts_offset_s = p->has_ends ? p->ends_offset_s : 0;
    }
    if (!p->has_ends) {
        spec.ends_at = wire_time_add_ms(rules->now, rules->resolve_timeout_ms);
        spec.ends_offset_s = 0;
        spec.timeout = true;
    }

    if (wire_time_cmp(spec.ends_at, rules->now) > 0)
        r->out->firing++;
    else
        r->out->resolved++;

    struct err err = { 0 };
    if (!alert_valid(&spec, rules->classic_names, &err)) {
        r->out->invalid++;
        if (r->errors.n)
            buf_byte(&r->errors, '\n');
        buf_str(&r->errors, err_text(&err));
        return;
    }

    spec.labels = copy_pairs(r->arena, spec.labels);
    ARENA_RESERVE(r->arena, r->specs, r->capacity, r->out->specs_count + 1);
    r->out->specs = r->specs;
    r->specs[r->out->specs_count++] = spec;
}

/* Checks one alert against the schema and records the error in *first. Such an error rejects the
 * whole body. */
static void check_schema(struct decoder *r, const struct posted *p, size_t index,
                         struct api_rejection *first)
{
    struct arena *a = r->arena;
    if (p->generator_url.n && !uri_valid(a, p->generator_url))
        api_reject(first, 422, 601,
                   arena_printf(a, "%zu.generatorURL in body must be of type uri: %s", index,
                                api_quoted(a, p->generator_url)));
    else if (!p->has_labels)
        api_reject(first, 422, 602, arena_printf(a, "%zu.labels in body is required", index));
}

/* Decodes the array of alerts. A JSON syntax error takes precedence over a schema error. */
static bool decode_alerts(struct decoder *r, struct str body, struct api_rejection *rejection)
{
    struct json_reader *j = &r->json;
    struct api_rejection first = { 0 };
    struct err err = { 0 };

    json_reader_init(j, body, r->arena);
    bool is_list = !jr_take_null(j) && jr_array(j); /* Go decodes null as an empty list. */
    for (size_t index = 0; is_list && jr_element(j); index++) {
        struct posted p = { 0 };
        if (!posted_read(r, &p))
            break;
        if (!first.status)
            check_schema(r, &p, index, &first);
        if (!first.status)
            add_alert(r, &p);
        if (r->rules->bytes_max && r->arena->used_bytes + r->errors.n > r->rules->bytes_max)
            return api_reject(
                rejection, 413, 413,
                arena_printf(r->arena,
                             "the request has too many alerts for the memory limit of the server; "
                             "send fewer than %zu at a time",
                             index + 1));
    }

    if (!jr_finish_first(j, &err))
        return api_reject(
            rejection, 400, 400,
            arena_printf(r->arena, "parsing alerts body from \"\" failed, because %s", err.text));
    return !first.status || api_reject(rejection, first.status, first.code, first.message);
}

bool alerts_decode(struct arena *a, struct str body, const struct alerts_decode_options *rules,
                   struct decoded_alerts *out, struct api_rejection *rejection)
{
    *out = (struct decoded_alerts){ 0 };
    if (str_trim(body).n == 0)
        return api_reject(rejection, 422, 602, STR("alerts in body is required"));

    struct decoder r = { .arena = a, .rules = rules, .out = out };
    bool ok = decode_alerts(&r, body, rejection);
    if (ok)
        out->errors = arena_str(a, buf_view(&r.errors));
    buf_deinit(&r.errors);
    return ok;
}
