/* Checks chunks that a real Prometheus wrote. They must decode, encode again to the same bytes, and
 * be cut at the same samples. */
#include "lib/cases.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/num.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/block/chunkenc/xor.h"

/* ---- floats ---- */

static uint64_t read_hex_bits(const json_t *hex)
{
    uint64_t bits = 0;
    if (!num_parse_u64(str_c(json_string_value(hex)), 16, &bits))
        bits = 0;
    return bits;
}

/* Returns true if the chunk decodes to the samples, each of which is [time, bits of the value]. */
static bool floats_decode(struct str bytes, const json_t *samples)
{
    struct columns columns = { 0 };
    struct err err = { 0 };
    bool ok = chunk_decode(CHUNK_XOR, bytes, INT64_MIN, INT64_MAX, &columns, &err) &&
              columns.n == json_array_size(samples);
    for (size_t i = 0; ok && i < columns.n; i++) {
        const json_t *sample = json_array_get(samples, i);
        ok = columns.t[i] == json_integer_value(json_array_get(sample, 0)) &&
             f64_bits(columns.v[i]) == read_hex_bits(json_array_get(sample, 1));
    }
    columns_deinit(&columns);
    return ok;
}

/* Returns true if the samples encode to `bytes`, ignoring one trailing zero byte that old writers
 * add. */
static bool floats_encode(struct str bytes, const json_t *samples)
{
    struct xor_state state = { 0 };
    struct buf out = { 0 };
    buf_fill(&out, 0, 2); /* The number of samples. */
    for (size_t i = 0; i < json_array_size(samples); i++) {
        struct xor_step step;
        const json_t *sample = json_array_get(samples, i);
        xor_append(&state, (uint8_t)out.p[out.n - 1], json_integer_value(json_array_get(sample, 0)),
                   read_hex_bits(json_array_get(sample, 1)), &step);
        buf_truncate(&out, step.at);
        buf_append(&out, step.bytes, step.n);
        put_be16(out.p, state.n);
    }

    bool ok = str_eq(buf_view(&out), bytes) ||
              (bytes.n == out.n + 1 && bytes.p[out.n] == 0 && memcmp(bytes.p, out.p, out.n) == 0);
    buf_deinit(&out);
    return ok;
}

static void float_case(const char *name, const json_t *test_case)
{
    const json_t *chunks = json_object_get(test_case, "chunks"), *samples;
    for (size_t i = 0; i < json_array_size(chunks); i++) {
        const json_t *chunk = json_array_get(chunks, i);
        struct buf bytes = { 0 };
        samples = json_object_get(chunk, "samples");
        if (!cases_unhex(cases_get_str(chunk, "bytes"), &bytes))
            cases_fail(name, "no hex");
        else if (!floats_decode(buf_view(&bytes), samples))
            cases_fail(name, "chunk %zu decodes to something else", i);
        else if (!floats_encode(buf_view(&bytes), samples))
            cases_fail(name, "chunk %zu encodes to other bytes", i);
        else
            cases_pass();
        buf_deinit(&bytes);
    }
}

/* ---- histograms ---- */

/* A float is recorded as a JSON number, or as a string with its bits in hexadecimal. */
static double read_number(const json_t *value)
{
    return json_is_string(value) ? f64_from_bits(read_hex_bits(value)) : json_number_value(value);
}

static struct histogram_span *read_spans(struct arena *arena, const json_t *array, size_t *count)
{
    *count = json_array_size(array);
    struct histogram_span *out = arena_alloc_array(arena, *count + 1, sizeof *out);
    for (size_t i = 0; i < *count; i++) {
        const json_t *pair = json_array_get(array, i);
        out[i].offset = (int32_t)json_integer_value(json_array_get(pair, 0));
        out[i].length = (uint32_t)json_integer_value(json_array_get(pair, 1));
    }
    return out;
}

static int64_t *read_integers(struct arena *arena, const json_t *array, size_t *count)
{
    *count = json_array_size(array);
    int64_t *out = arena_alloc_array(arena, *count + 1, sizeof *out);
    for (size_t i = 0; i < *count; i++)
        out[i] = json_integer_value(json_array_get(array, i));
    return out;
}

static double *read_floats(struct arena *arena, const json_t *array, size_t *count)
{
    *count = json_array_size(array);
    double *out = arena_alloc_array(arena, *count + 1, sizeof *out);
    for (size_t i = 0; i < *count; i++)
        out[i] = read_number(json_array_get(array, i));
    return out;
}

/* Builds a histogram with the schema and spans of layout, and the counts of sample. The keys name the members of sample that hold its buckets. */
static struct histogram_sample read_sample(struct arena *arena, const json_t *layout,
                                           const json_t *sample, const char *positive_key,
                                           const char *negative_key, bool is_float)
{
    struct histogram_sample out = { .t = json_integer_value(json_object_get(sample, "t")) };
    bool stale = json_is_true(json_object_get(sample, "stale"));
    double sum = stale ? stale_nan() : read_number(json_object_get(sample, "sum"));
    enum counter_reset_hint hint = (enum counter_reset_hint)cases_get_int(sample, "hint", 0);
    if (is_float) {
        struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
        *h = (struct float_histogram){ .hint = hint, .sum = sum };
        if (!stale) {
            h->schema = (int32_t)cases_get_int(layout, "schema", 0);
            h->zero_threshold = read_number(json_object_get(layout, "zero_threshold"));
            h->count = read_number(json_object_get(sample, "count"));
            h->zero_count = read_number(json_object_get(sample, "zero_count"));
            h->positive.spans =
                read_spans(arena, json_object_get(layout, "pspans"), &h->positive.spans_count);
            h->negative.spans =
                read_spans(arena, json_object_get(layout, "nspans"), &h->negative.spans_count);
            h->positive.buckets = read_floats(arena, json_object_get(sample, positive_key),
                                              &h->positive.buckets_count);
            h->negative.buckets = read_floats(arena, json_object_get(sample, negative_key),
                                              &h->negative.buckets_count);
        }
        out.fh = h;
        return out;
    }

    struct int_histogram *h = ARENA_NEW(arena, struct int_histogram);
    *h = (struct int_histogram){ .hint = hint, .sum = sum };
    if (!stale) {
        h->schema = (int32_t)cases_get_int(layout, "schema", 0);
        h->zero_threshold = read_number(json_object_get(layout, "zero_threshold"));
        h->count = (uint64_t)json_integer_value(json_object_get(sample, "count"));
        h->zero_count = (uint64_t)json_integer_value(json_object_get(sample, "zero_count"));
        h->positive.spans =
            read_spans(arena, json_object_get(layout, "pspans"), &h->positive.spans_count);
        h->negative.spans =
            read_spans(arena, json_object_get(layout, "nspans"), &h->negative.spans_count);
        h->positive.deltas =
            read_integers(arena, json_object_get(sample, positive_key), &h->positive.deltas_count);
        h->negative.deltas =
            read_integers(arena, json_object_get(sample, negative_key), &h->negative.deltas_count);
    }
    out.h = h;
    return out;
}

static bool same_int(const struct histogram_reader *reader, const struct histogram_sample *want)
{
    struct int_histogram got;
    histogram_reader_int(reader, &got);
    return reader->t == want->t && int_histogram_eq(&got, want->h);
}

static bool same_float(const struct histogram_reader *reader, const struct histogram_sample *want)
{
    struct float_histogram got;
    histogram_reader_float(reader, &got);
    return reader->t == want->t && float_histogram_eq(&got, want->fh);
}

/* Returns true if the chunk has the counter reset flag and the samples recorded in decoded. */
static bool histograms_decode(struct arena *arena, struct str bytes, bool is_float,
                              const json_t *decoded)
{
    struct histogram_reader reader;
    struct err err = { 0 };
    const json_t *samples = json_object_get(decoded, "samples");
    const uint8_t encoding = is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM;
    bool ok =
        histogram_reader_init(&reader, encoding, (const uint8_t *)bytes.p, bytes.n, arena, &err) &&
        reader.n == json_array_size(samples) &&
        reader.flag >> 6 == cases_get_int(decoded, "counter_reset", -1);

    for (size_t i = 0; ok && i < reader.n; i++) {
        struct histogram_sample want =
            read_sample(arena, decoded, json_array_get(samples, i), "p", "n", is_float);
        ok = histogram_reader_next(&reader, &err) &&
             (is_float ? same_float(&reader, &want) : same_int(&reader, &want));
    }
    return ok;
}

/* Encodes the decoded samples again with the chunk's original flag and compares the bytes. */
static bool histograms_encode(struct arena *arena, struct str bytes, bool is_float,
                              const json_t *decoded)
{
    struct histogram_chunk chunk = { 0 };
    const json_t *samples = json_object_get(decoded, "samples");
    bool ok = true;

    /* The counter reset flag is in the top two bits of the third byte. */
    enum reset_flag flag = (enum reset_flag)(bytes.p[2] & 0xc0), next;
    for (size_t i = 0; ok && i < json_array_size(samples); i++) {
        struct histogram_sample sample =
            read_sample(arena, decoded, json_array_get(samples, i), "p", "n", is_float);
        if (flag == FLAG_GAUGE && sample.h) {
            struct int_histogram *h = ARENA_NEW(arena, struct int_histogram);
            *h = *sample.h;
            h->hint = RESET_GAUGE;
            sample.h = h;
        } else if (flag == FLAG_GAUGE) {
            struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
            *h = *sample.fh;
            h->hint = RESET_GAUGE;
            sample.fh = h;
        }
        if (i == 0)
            histogram_chunk_start(&chunk, &sample, flag);
        else
            ok = histogram_chunk_append(&chunk, &sample, &next);
    }

    ok = ok && histogram_chunk_bytes(&chunk) <= bytes.n &&
         memcmp(chunk.out.p, bytes.p, histogram_chunk_bytes(&chunk)) == 0;
    histogram_chunk_deinit(&chunk);
    return ok;
}

/* Compares all bytes except the third, whose counter reset flag is cleared by re-encoding. */
static bool equals_recorded_chunk(const struct histogram_chunk *chunk, const json_t *recorded)
{
    struct buf want = { 0 };
    const size_t length = histogram_chunk_bytes(chunk);
    const bool is_equal = recorded && cases_unhex(cases_get_str(recorded, "bytes"), &want) &&
                          length <= want.n && memcmp(chunk->out.p, want.p, 2) == 0 &&
                          memcmp(chunk->out.p + 3, want.p + 3, length - 3) == 0;
    buf_deinit(&want);
    return is_equal;
}

static struct histogram_sample read_appended_sample(struct arena *arena, const json_t *sample)
{
    const char *positive_key = json_object_get(sample, "pcounts") ? "pcounts" : "pdeltas";
    const char *negative_key = json_object_get(sample, "ncounts") ? "ncounts" : "ndeltas";
    const bool is_float = json_is_true(json_object_get(sample, "float"));
    return read_sample(arena, sample, sample, positive_key, negative_key, is_float);
}

/* Checks that appending the samples produces the recorded chunks. */
static bool histograms_cut(struct arena *arena, const json_t *test_case)
{
    const json_t *appended = json_object_get(test_case, "appended");
    const json_t *chunks = json_object_get(test_case, "chunks");
    const json_t *last_chunk = json_array_get(chunks, json_array_size(chunks) - 1);
    struct histogram_chunk open = { 0 };
    size_t finished = 0;
    bool ok = true;

    for (size_t i = 0; ok && i < json_array_size(appended); i++) {
        struct histogram_sample sample = read_appended_sample(arena, json_array_get(appended, i));
        if (sample.t > json_integer_value(json_object_get(last_chunk, "maxt")))
            break;

        enum reset_flag flag = FLAG_UNKNOWN;
        if (open.n == 0) {
            histogram_chunk_start(&open, &sample, histogram_chunk_first_flag(NULL, &sample));
        } else if (!histogram_chunk_append(&open, &sample, &flag)) {
            ok = equals_recorded_chunk(&open, json_array_get(chunks, finished++));
            histogram_chunk_start(&open, &sample, flag);
        }
    }

    if (ok && open.n > 0)
        ok = equals_recorded_chunk(&open, json_array_get(chunks, finished++));

    histogram_chunk_deinit(&open);
    return ok && finished == json_array_size(chunks);
}

/* Checks that each histogram chunk of a case decodes and encodes as recorded, and that appending
 * the original samples starts new chunks where Prometheus did. */
static void histogram_case(const char *name, const json_t *test_case)
{
    struct arena arena;
    const json_t *chunks = json_object_get(test_case, "chunks");
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < json_array_size(chunks); i++) {
        const json_t *chunk = json_array_get(chunks, i),
                     *decoded = json_object_get(chunk, "decoded");
        struct buf bytes = { 0 };
        bool is_float = str_eq(cases_get_str(chunk, "encoding"), STR("floathistogram"));
        if (!str_contains(cases_get_str(chunk, "encoding"), STR("histogram")))
            continue;
        if (!cases_unhex(cases_get_str(chunk, "bytes"), &bytes))
            cases_fail(name, "no hex");
        else if (!histograms_decode(&arena, buf_view(&bytes), is_float, decoded))
            cases_fail(name, "chunk %zu decodes to something else", i);
        else if (!histograms_encode(&arena, buf_view(&bytes), is_float, decoded))
            cases_fail(name, "chunk %zu encodes to other bytes", i);
        else
            cases_pass();
        buf_deinit(&bytes);
    }

    if (histograms_cut(&arena, test_case))
        cases_pass();
    else
        cases_fail(name, "what was appended gives other chunks");
    arena_deinit(&arena);
}

static void each_case(const char *file, void (*run)(const char *name, const json_t *test_case))
{
    json_t *doc = cases_json(file);
    const char *name;
    json_t *test_case;
    if (!doc)
        return;
    json_object_foreach (json_object_get(doc, "cases"), name, test_case)
        run(name, test_case);
    json_decref(doc);
}

int main(void)
{
    cases_begin("tsdb_chunks");
    each_case("tsdb/xor-vectors/xor.json", float_case);
    each_case("tsdb/xor-vectors/histograms.json", histogram_case);
    return cases_finish();
}
