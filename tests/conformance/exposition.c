/* Compares the parser's results for scrape responses with those of a real Prometheus. Cases with a
 * scrape configuration or a status other than 200 test the scraper and are skipped. */
#include "lib/cases.h"

#include "base/base64.h"
#include "base/mem.h"
#include "base/num.h"
#include "model/expfmt/parse.h"
#include "model/sample.h"

#include <math.h>
#include <stdlib.h>

struct parsed_sample {
    struct labels labels;
    double value;
    bool histogram;
    double count, sum;
    bool has_t;
    int64_t t;
};

struct meta {
    struct str family, help, unit, type;
};

struct parsed {
    struct parsed_sample *samples;
    size_t n, capacity;
    struct meta *metadata;
    size_t metadata_count, metadata_capacity;
    size_t exemplars;
};

static struct meta *find_or_add_metadata(struct parsed *parsed, struct arena *arena,
                                         struct str family)
{
    for (size_t i = 0; i < parsed->metadata_count; i++) {
        if (str_eq(parsed->metadata[i].family, family))
            return &parsed->metadata[i];
    }

    MEM_RESERVE(parsed->metadata, parsed->metadata_capacity, parsed->metadata_count + 1);
    struct meta *meta = &parsed->metadata[parsed->metadata_count++];
    *meta = (struct meta){ .family = arena_str(arena, family),
                           .help = STR_EMPTY,
                           .unit = STR_EMPTY,
                           .type = STR("unknown") };
    return meta;
}

/* Adds the parser's current sample to out, with the checks that a scrape applies. */
static bool add_sample(struct expfmt_parser *parser, struct arena *arena, struct parsed *out,
                       struct err *err)
{
    bool duplicate;
    struct labels labels, exemplar_labels;
    if (!expfmt_labels(parser, arena, &labels, &duplicate, err))
        return false;
    if (duplicate)
        return err_set(err, ERR_INVALID, "label name is not unique: invalid sample");
    if (labels_get(labels, STR("__name__")).n == 0)
        return err_set(err, ERR_INVALID, "missing metric name");

    for (bool more = parser->has_exemplar; more; more = expfmt_next_exemplar(parser)) {
        if (!expfmt_exemplar(parser, arena, &exemplar_labels, err))
            return false;
        out->exemplars++;
    }

    for (size_t i = 0; i < out->n; i++) {
        if (labels_eq(out->samples[i].labels, labels) && !parser->has_t && !out->samples[i].has_t)
            return true; /* The first occurrence wins. */
    }

    MEM_RESERVE(out->samples, out->capacity, out->n + 1);
    struct parsed_sample *sample = &out->samples[out->n++];
    *sample = (struct parsed_sample){ .labels = labels_copy(arena, labels),
                                      .value = parser->value,
                                      .has_t = parser->has_t,
                                      .t = parser->t };
    if (parser->h) {
        sample->histogram = true;
        sample->count = (double)parser->h->count;
        sample->sum = parser->h->sum;
    } else if (parser->fh) {
        sample->histogram = true;
        sample->count = parser->fh->count;
        sample->sum = parser->fh->sum;
    }
    return true;
}

/* Collects the samples and metadata of a scrape response. native enables native histograms. */
static bool parse(enum expfmt_syntax syntax, bool native, struct str body, struct arena *arena,
                  struct parsed *out, struct err *err)
{
    struct expfmt_parser parser = { 0 };
    enum expfmt_entry entry = EXPFMT_COMMENT;
    bool ok = true;
    expfmt_parser_init(&parser, syntax, body);
    expfmt_parser_native(&parser, native, /*keep_classic=*/false);
    while (ok && (ok = expfmt_next(&parser, &entry, err)) && entry != EXPFMT_END) {
        switch (entry) {
        case EXPFMT_SERIES:
        case EXPFMT_HISTOGRAM:
            ok = add_sample(&parser, arena, out, err);
            break;
        case EXPFMT_TYPE:
            find_or_add_metadata(out, arena, parser.family)->type = expfmt_type_text(parser.type);
            break;
        case EXPFMT_HELP:
            find_or_add_metadata(out, arena, parser.family)->help = arena_str(arena, parser.meta);
            break;
        case EXPFMT_UNIT:
            find_or_add_metadata(out, arena, parser.family)->unit = arena_str(arena, parser.meta);
            break;
        case EXPFMT_COMMENT:
        case EXPFMT_END:
            break;
        }
    }
    expfmt_parser_deinit(&parser);
    return ok;
}

static bool same_number(const char *text, double value)
{
    double want = 0;
    if (!text || !num_parse_f64(str_c(text), &want, NULL))
        return false;
    return (isnan(want) && isnan(value)) || (want == value && signbit(want) == signbit(value));
}

static bool same_labels(const json_t *want, struct labels got)
{
    const char *name;
    json_t *value;
    size_t matched = 0;
    json_object_foreach (discard_const(want), name, value) {
        const char *text = json_string_value(value);
        if (text[0] == '<')
            continue; /* This label comes from the target. */
        if (!str_eq(labels_get(got, str_c(name)), cases_get_str(want, name)))
            return false;
        matched++;
    }
    return matched == got.n;
}

/* Of a native histogram, only the count and the sum are compared. */
static bool same_value(const json_t *want, const struct parsed_sample *got)
{
    const json_t *histogram = json_object_get(want, "histogram");
    if (!histogram)
        return same_number(json_string_value(json_object_get(want, "value")), got->value);
    return got->histogram &&
           same_number(json_string_value(json_object_get(histogram, "count")), got->count) &&
           same_number(json_string_value(json_object_get(histogram, "sum")), got->sum);
}

static bool has_sample(const struct parsed *parsed, const json_t *want)
{
    const json_t *labels = json_object_get(want, "labels");
    const json_t *timestamp = json_object_get(want, "timestamp_ms");
    for (size_t i = 0; i < parsed->n; i++) {
        const struct parsed_sample *sample = &parsed->samples[i];
        if (!same_labels(labels, sample->labels))
            continue;
        if (timestamp && (!sample->has_t || sample->t != json_integer_value(timestamp)))
            continue;
        if (same_value(want, sample))
            return true;
    }
    return false;
}

static bool same_metadata(struct parsed *parsed, const json_t *want, const char **differing_family)
{
    for (size_t i = 0; i < json_array_size(want); i++) {
        const json_t *entry = json_array_get(want, i);
        struct str family = cases_get_str(entry, "metric");
        bool found = false;
        for (size_t k = 0; k < parsed->metadata_count; k++) {
            const struct meta *meta = &parsed->metadata[k];
            found |= str_eq(meta->family, family) &&
                     str_eq(meta->type, cases_get_str(entry, "type")) &&
                     str_eq(meta->help, cases_get_str(entry, "help")) &&
                     str_eq(meta->unit, cases_get_str(entry, "unit"));
        }
        if (!found) {
            *differing_family = json_string_value(json_object_get(entry, "metric"));
            return false;
        }
    }
    return true;
}

/* Returns NULL if the result is the recorded one. */
static const char *describe_difference(const json_t *test_case, struct parsed *parsed,
                                       bool was_parsed, const struct err *err)
{
    const json_t *expected = json_object_get(test_case, "expected"),
                 *samples = json_object_get(expected, "samples");
    const char *why = NULL;
    if (was_parsed != json_is_true(json_object_get(expected, "ok")))
        return was_parsed ? "is taken, should fail" : err->text;
    if (!was_parsed)
        return NULL;

    for (size_t i = 0; i < json_array_size(samples); i++) {
        if (!has_sample(parsed, json_array_get(samples, i)))
            return "a sample is missing or differs";
    }

    if (samples && parsed->n != json_array_size(samples))
        return "another number of samples";
    const json_t *exemplars = json_object_get(expected, "exemplars");
    if (exemplars && json_array_size(exemplars) > parsed->exemplars)
        return "exemplars are missing";
    if (!same_metadata(parsed, json_object_get(expected, "metadata"), &why))
        return why;
    return NULL;
}

static bool syntax_of(struct str content_type, enum expfmt_syntax *syntax)
{
    if (str_starts(content_type, STR("text/plain")) || str_eq(content_type, STR("TEXT/PLAIN")))
        *syntax = EXPFMT_SYNTAX_TEXT;
    else if (str_starts(content_type, STR("application/openmetrics-text")))
        *syntax = EXPFMT_SYNTAX_OPENMETRICS;
    else if (str_starts(content_type, STR("application/vnd.google.protobuf")))
        *syntax = EXPFMT_SYNTAX_PROTOBUF;
    else
        return false;
    return true;
}

static bool has_only_parser_options(const json_t *config)
{
    return json_object_size(config) == 0 ||
           (json_object_size(config) == 1 &&
            json_is_true(json_object_get(config, "scrape_native_histograms")));
}

/* Returns true if the case has labels that conflict with the target's labels. */
static bool has_label_conflict(const json_t *test_case)
{
    const json_t *samples = json_object_get(json_object_get(test_case, "expected"), "samples");
    for (size_t i = 0; i < json_array_size(samples); i++) {
        const char *name;
        json_t *value;
        json_object_foreach (json_object_get(json_array_get(samples, i), "labels"), name, value) {
            if (str_starts(str_c(name), STR("exported_")))
                return true;
        }
    }
    return false;
}

/* Parses the scrape response of one case, and compares the result with that of Prometheus. */
static void run_case(const json_t *test_case, size_t line, void *arg)
{
    (void)line, (void)arg;
    enum expfmt_syntax syntax;
    struct buf name = { 0 }, body = { 0 };
    struct err err = { 0 };
    struct arena arena;
    struct parsed parsed = { 0 };
    const json_t *config = json_object_get(test_case, "scrape_config");

    buf_printf(&name, "%.*s %.*s", STR_ARG(cases_get_str(test_case, "id")),
               STR_ARG(cases_get_str(test_case, "note")));
    if (!syntax_of(cases_get_str(test_case, "content_type"), &syntax) ||
        !has_only_parser_options(config) || has_label_conflict(test_case) ||
        cases_get_int(test_case, "http_status", 200) != 200 ||
        json_object_get(test_case, "content_encoding")) {
        /* The case is about HTTP or scrape options, not about the parser. */
    } else {
        if (json_object_get(test_case, "body"))
            buf_str(&body, cases_get_str(test_case, "body"));
        else if (!base64_decode(cases_get_str(test_case, "body_b64"), BASE64_STD, &body))
            cases_fail(name.p, "no base64");
        arena_init(&arena, ARENA_NO_LIMIT);
        bool ok = parse(syntax, config != NULL, buf_view(&body), &arena, &parsed, &err);
        const char *why = describe_difference(test_case, &parsed, ok, &err);
        if (why)
            cases_fail(name.p, "%s", why);
        else
            cases_pass();
        arena_deinit(&arena);
    }
    mem_free(parsed.samples);
    mem_free(parsed.metadata);
    buf_deinit(&name);
    buf_deinit(&body);
}

int main(void)
{
    cases_begin("exposition");
    cases_jsonl("prometheus/exposition.jsonl", run_case, NULL);
    return cases_finish();
}
