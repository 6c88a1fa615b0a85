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

#include <stdlib.h>

#define PAIRS_MAX 4096

struct pairs {
    struct label *v;
    size_t n, capacity;

    /* The names of the last set that had to be sorted, and their sorted positions without
     * duplicates. The alerts of a request mostly have the same names in the same order. */
    struct str *names;
    size_t *order;
    size_t names_count, names_capacity, order_count, order_capacity;
};

/* The alert that is being decoded. Its labels and annotations are in the decoder. */
struct posted_alert {
    bool has_labels, has_starts, has_ends;
    struct wire_time starts_at, ends_at;
    int32_t starts_offset_s, ends_offset_s;
    struct str generator_url;
};

struct decoder {
    struct json_reader json;
    struct arena *arena;
    const struct alerts_decode_options *options;
    struct pairs labels, annotations;
    struct str valid_url; /* The last one checked. The alerts of one rule have the same. */
    struct buf errors;
    struct decoded_alerts *out;
    struct alert_spec *specs;
    size_t capacity;
};

/* Returns true if Go's url.ParseRequestURI would accept uri without its fragment. The query can be
 * as long as a rule expression, so it is only checked for control characters. */
static bool uri_valid(struct arena *arena, struct str uri)
{
    struct http_url url;
    struct err err;
    uri = str_sub(uri, 0, str_find_byte(uri, '#'));
    for (size_t i = 0; i < uri.n; i++)
        if ((unsigned char)uri.p[i] < ' ' || uri.p[i] == 0x7f)
            return false;
    return http_url_parse_request(arena, str_sub(uri, 0, str_find_byte(uri, '?')), &url, &err);
}

/* Appends the members of a JSON object to pairs. Returns false if the value is null, which clears
 * the set. */
static bool read_pairs(struct decoder *decoder, struct pairs *pairs)
{
    struct json_reader *reader = &decoder->json;
    struct str key, value;
    if (jr_take_null(reader)) {
        pairs->n = 0;
        return false;
    }

    jr_object(reader);
    while (jr_string_member(reader, &key, &value)) {
        if (pairs->n == PAIRS_MAX)
            return jr_fail(reader, "more than %d pairs in one set", PAIRS_MAX);
        ARENA_RESERVE(decoder->arena, pairs->v, pairs->capacity, pairs->n + 1);
        pairs->v[pairs->n++] = (struct label){ key, value };
    }
    return true;
}

static bool read_alert(struct decoder *decoder, struct posted_alert *posted)
{
    struct json_reader *reader = &decoder->json;
    struct str key;
    decoder->labels.n = 0;
    decoder->annotations.n = 0;
    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq_nocase(key, STR("labels")))
            posted->has_labels = read_pairs(decoder, &decoder->labels);
        else if (str_eq_nocase(key, STR("annotations")))
            read_pairs(decoder, &decoder->annotations);
        else if (str_eq_nocase(key, STR("startsAt")))
            posted->has_starts =
                api_datetime_read(reader, &posted->starts_at, &posted->starts_offset_s) &&
                !wire_time_is_zero(posted->starts_at);
        else if (str_eq_nocase(key, STR("endsAt")))
            posted->has_ends =
                api_datetime_read(reader, &posted->ends_at, &posted->ends_offset_s) &&
                !wire_time_is_zero(posted->ends_at);
        else if (str_eq_nocase(key, STR("generatorURL")) && jr_peek(reader) != JR_NULL)
            jr_str(reader, &posted->generator_url);
        else
            jr_skip(reader);
    }
    return !reader->failed;
}

static int by_name_and_position(const void *a, const void *b, void *names)
{
    const size_t x = *(const size_t *)a, y = *(const size_t *)b;
    const int order = str_cmp(((const struct str *)names)[x], ((const struct str *)names)[y]);
    return order ? order : (x > y) - (x < y);
}

static bool has_known_order(const struct pairs *pairs)
{
    bool is_known = pairs->n == pairs->names_count;
    for (size_t i = 0; is_known && i < pairs->n; i++)
        is_known = str_eq(pairs->v[i].name, pairs->names[i]);
    return is_known;
}

/* Of several equal names, the last one counts. */
static void find_order(struct arena *arena, struct pairs *pairs)
{
    const size_t count = pairs->names_count = pairs->n;
    ARENA_RESERVE(arena, pairs->names, pairs->names_capacity, count);
    ARENA_RESERVE(arena, pairs->order, pairs->order_capacity, count);
    for (size_t i = 0; i < count; i++) {
        pairs->names[i] = pairs->v[i].name;
        pairs->order[i] = i;
    }
    qsort_r(pairs->order, count, sizeof *pairs->order, by_name_and_position, pairs->names);

    pairs->order_count = 0;
    for (size_t i = 0; i < count; i++)
        if (i + 1 == count ||
            !str_eq(pairs->names[pairs->order[i]], pairs->names[pairs->order[i + 1]]))
            pairs->order[pairs->order_count++] = pairs->order[i];
}

enum empty_values { EMPTY_VALUES_KEPT, EMPTY_VALUES_DROPPED };

/* Returns a copy of the pairs in the arena, sorted by name and without duplicates. */
static struct labels sorted_pairs(struct arena *arena, struct pairs *pairs, enum empty_values empty)
{
    if (pairs->n == 0)
        return (struct labels){ 0 };
    if (!has_known_order(pairs))
        find_order(arena, pairs);

    struct label *sorted = arena_alloc_array(arena, pairs->order_count, sizeof *sorted);
    size_t count = 0;
    for (size_t i = 0; i < pairs->order_count; i++)
        if (pairs->v[pairs->order[i]].value.n > 0 || empty == EMPTY_VALUES_KEPT)
            sorted[count++] = pairs->v[pairs->order[i]];
    return (struct labels){ sorted, count };
}

/* The reader has replaced invalid UTF-8, so only a name can be invalid. */
static bool check_label_set(struct labels labels, const char *what, bool classic, struct err *err)
{
    for (size_t i = 0; i < labels.n; i++) {
        const struct str name = labels.v[i].name;
        ASSERT_SLOW(utf8_valid(name) && utf8_valid(labels.v[i].value));
        if (classic ? !label_name_is_classic(name) : name.n == 0)
            return err_set(err, ERR_INVALID, "invalid %s: invalid name %s", what,
                           go_quoted(name).text);
    }
    return true;
}

static bool check_alert(const struct alert_spec *spec, bool classic, struct err *err)
{
    if (wire_time_cmp(spec->ends_at, spec->starts_at) < 0)
        return err_set(err, ERR_INVALID, "start time must be before end time");
    if (!check_label_set(spec->labels, "label set", classic, err))
        return false;
    if (spec->labels.n == 0)
        return err_set(err, ERR_INVALID, "at least one label pair required");
    return check_label_set(spec->annotations, "annotations", classic, err);
}

static int32_t local_offset_s(const struct alerts_decode_options *options, struct wire_time time)
{
    struct zone_offset local;
    zone_at(options->local_zone, time.s, &local);
    return local.offset_s;
}

/* Applies the default times to a decoded alert, validates it, and appends it or its error to the
 * result. */
static void add_alert(struct decoder *decoder, const struct posted_alert *posted)
{
    const struct alerts_decode_options *options = decoder->options;
    struct alert_spec spec = {
        .labels = sorted_pairs(decoder->arena, &decoder->labels, EMPTY_VALUES_DROPPED),
        .annotations = sorted_pairs(decoder->arena, &decoder->annotations, EMPTY_VALUES_KEPT),
        .generator_url = posted->generator_url,
        .updated_at = options->now,
        .starts_at = posted->starts_at,
        .ends_at = posted->ends_at,
        .starts_offset_s = posted->starts_offset_s,
        .ends_offset_s = posted->ends_offset_s,
        .is_from_prometheus = options->is_from_prometheus,
    };

    if (posted->has_starts)
        spec.source = alert_source_of_sender(spec.generator_url, options->address, spec.starts_at);
    if (!posted->has_starts) {
        spec.starts_at = posted->has_ends ? posted->ends_at : options->now;
        spec.starts_offset_s =
            posted->has_ends ? posted->ends_offset_s : local_offset_s(options, options->now);
    }
    if (!posted->has_ends) {
        spec.ends_at = wire_time_add_ms(options->now, options->resolve_timeout_ms);
        spec.ends_offset_s = local_offset_s(options, spec.ends_at);
        spec.timeout = true;
    }

    if (wire_time_cmp(spec.ends_at, options->now) > 0)
        decoder->out->firing++;
    else
        decoder->out->resolved++;

    struct err err = { 0 };
    if (!check_alert(&spec, options->classic_names, &err)) {
        decoder->out->invalid++;
        if (decoder->errors.n)
            buf_byte(&decoder->errors, '\n');
        buf_str(&decoder->errors, err_text(&err));
        return;
    }

    spec.fp = labels_fingerprint(spec.labels);
    ARENA_RESERVE(decoder->arena, decoder->specs, decoder->capacity, decoder->out->specs_count + 1);
    decoder->out->specs = decoder->specs;
    decoder->specs[decoder->out->specs_count++] = spec;
}

/* Checks one alert against the schema and records the error in *schema_error. Such an error rejects
 * the whole body. */
static void check_schema(struct decoder *decoder, const struct posted_alert *posted, size_t index,
                         struct api_rejection *schema_error)
{
    struct arena *arena = decoder->arena;
    if (posted->generator_url.n && !str_eq(posted->generator_url, decoder->valid_url) &&
        !uri_valid(arena, posted->generator_url))
        api_reject(schema_error, 422, API_CODE_INVALID_TYPE,
                   arena_printf(arena, "%zu.generatorURL in body must be of type uri: %s", index,
                                api_quoted(arena, str_sub(posted->generator_url, 0, 4096))));
    else if (!posted->has_labels)
        api_reject(schema_error, 422, API_CODE_REQUIRED,
                   arena_printf(arena, "%zu.labels in body is required", index));
    else
        decoder->valid_url = posted->generator_url;
}

/* Decodes the array of alerts. A JSON syntax error takes precedence over a schema error. */
static bool decode_alerts(struct decoder *decoder, struct str body, struct api_rejection *rejection)
{
    struct json_reader *reader = &decoder->json;
    struct api_rejection schema_error = { 0 };
    struct err err = { 0 };

    json_reader_init(reader, body, decoder->arena);
    bool is_list =
        !jr_take_null(reader) && jr_array(reader); /* Go decodes null as an empty list. */
    for (size_t index = 0; is_list && jr_element(reader); index++) {
        struct posted_alert posted = { 0 };
        if (!read_alert(decoder, &posted))
            break;
        if (!schema_error.status)
            check_schema(decoder, &posted, index, &schema_error);
        if (!schema_error.status)
            add_alert(decoder, &posted);
        if (decoder->options->bytes_max &&
            decoder->arena->used_bytes + decoder->errors.n > decoder->options->bytes_max)
            return api_reject(
                rejection, 413, 413,
                arena_printf(decoder->arena,
                             "the request has too many alerts for the memory limit of the server; "
                             "send fewer than %zu at a time",
                             index + 1));
    }

    if (!jr_finish_first(reader, &err))
        return api_reject(rejection, 400, 400,
                          arena_printf(decoder->arena,
                                       "parsing alerts body from \"\" failed, because %s",
                                       err.text));
    return !schema_error.status ||
           api_reject(rejection, schema_error.status, schema_error.code, schema_error.message);
}

bool alerts_decode(struct arena *arena, struct str body,
                   const struct alerts_decode_options *options, struct decoded_alerts *out,
                   struct api_rejection *rejection)
{
    *out = (struct decoded_alerts){ 0 };
    if (str_trim(body).n == 0)
        return api_reject(rejection, 422, API_CODE_REQUIRED, STR("alerts in body is required"));

    /* A string may be copied at once, with three bytes in place of each invalid one. */
    const size_t bytes_max = options->bytes_max;
    if (bytes_max && body.n > bytes_max / 3 && (body.n > bytes_max || !utf8_valid(body)))
        return api_reject(rejection, 413, 413, STR("the request is too large for the free memory"));

    struct decoder decoder = { .arena = arena, .options = options, .out = out };
    bool ok = decode_alerts(&decoder, body, rejection);
    if (ok)
        out->errors = arena_str(arena, buf_view(&decoder.errors));
    buf_deinit(&decoder.errors);
    return ok;
}
