/* Runs read.scn, which tests the remote read server and client message by message. */
#include "lib/scenario.h"

#include "base/wire/crc.h"
#include "base/wire/varint.h"
#include "lib/pb_text.h"
#include "lib/spy_store.h"
#include "remote/read.h"
#include "remote/read/client_int.h"
#include "tsdb/block/chunkenc/chunk.h"

static struct {
    struct storage *store;
    struct str served; /* The last response. */
    bool streamed;
} w;

/* ---- serving ---- */

/* Appends the whole streamed response to `out`, and prints the number of pieces if there are
 * several. */
static bool stream(struct read_request *q, const struct read_source *from, struct buf *out,
                   struct err *err)
{
    struct read_stream *s = read_stream_new(q, from, (size_t)scenario_number("frame-bytes", 1000));
    bool ok = true;
    size_t pieces = 0;
    for (bool done = false; ok && !done; pieces++)
        ok = read_stream_next(s, out, &done, err);
    read_stream_free(s);
    if (pieces > 1)
        scenario_print("in %zu pieces", pieces);
    return ok;
}

/* serve-request [--external-labels=] [--sample-limit=] [--frame-bytes=] [--quiet]: serves the
 * ReadRequest in the step's body, prints the response, and keeps it for decode-served-response. */
static void serve(void)
{
    const struct read_source from = { .storage = w.store,
                                      .external =
                                          scenario_labels(scenario_option("external-labels")) };
    struct read_request q;
    struct buf out = { 0 };
    struct err err = { 0 };
    bool ok = read_request_parse(scenario_arena(),
                                 pb_of_text("prometheus.ReadRequest", scenario_more()), &q, &err);
    w.streamed = q.streamed;
    if (ok && q.streamed) {
        ok = stream(&q, &from, &out, &err);
    } else if (ok) {
        ok = read_samples(&q, &from, (uint64_t)scenario_number("sample-limit", 0), &out, &err);
        read_request_deinit(&q);
    }
    struct str body = w.served = arena_str_take(scenario_arena(), &out);
    if (!ok)
        scenario_print_err(&err);
    else if (!w.streamed && !scenario_has("quiet"))
        scenario_print("%s", pb_as_text("prometheus.ReadResponse", body));

    /* A frame consists of a varint length, a 4-byte CRC and the message. */
    for (uint64_t n; w.streamed && !scenario_has("quiet") && uvarint_take(&body, &n);
         body = str_from(body, 4 + n))
        scenario_print("frame: %s",
                       pb_as_text("prometheus.ChunkedReadResponse", str_sub(body, 4, n)));
}

/* ---- client ---- */

/* encode-request MATCHERS [--external-labels=] [--no-external-filter] [--required-matchers=]
 * [--hints]: prints the client's request for the time range [1, 2], or "not queried" if it skips
 * the endpoint. The values of the hints are arbitrary. */
static void encode_request(void)
{
    const struct str grouping[] = { STR("a"), STR("b") };
    const struct select_hints hints = { .step_ms = 11,
                                        .range_ms = 12,
                                        .function = STR("sum"),
                                        .grouping = grouping,
                                        .grouping_count = 2,
                                        .by = true,
                                        .mint = 13,
                                        .maxt = 14 };
    const struct labels required = scenario_labels(scenario_option("required-matchers"));
    struct str_pair pair = { required.n ? required.v->name : STR_EMPTY,
                             required.n ? required.v->value : STR_EMPTY };
    const struct remote_read_config c = { .filter_external_labels =
                                              !scenario_has("no-external-filter"),
                                          .required_matchers = { .v = &pair, .n = required.n } };
    struct matchers ms;
    struct read_selector q;
    struct buf out = { 0 };
    struct err err = { 0 };
    assert_true(matchers_parse(scenario_arena(), MATCHER_UTF8, scenario_word(1), &ms, NULL, &err));
    if (read_selector_prepare(scenario_arena(), &c,
                              scenario_labels(scenario_option("external-labels")), &ms, &q)) {
        read_selector_write(&out, &q, 1, 2, scenario_has("hints") ? &hints : NULL);
        scenario_print(
            "%s", pb_as_text("prometheus.ReadRequest", arena_str_take(scenario_arena(), &out)));
        for (size_t i = 0; i < q.added_count; i++)
            scenario_print("added matcher for %.*s", STR_ARG(q.added[i]));
    } else {
        scenario_print("not queried");
    }
    matchers_deinit(&ms);
}

static bool print_chunk(void *arg, const struct encoded_chunk *c, struct err *err)
{
    struct columns samples = { 0 };
    (void)arg;
    bool ok = chunk_decode(c->encoding, c->bytes, INT64_MIN, INT64_MAX, &samples, err);
    scenario_print("  chunk %lld..%lld: %zu floats, %zu histograms", (long long)c->mint,
                   (long long)c->maxt, samples.n, samples.hn);
    columns_deinit(&samples);
    return ok;
}

static void print_series(struct series *s)
{
    const int64_t mint = scenario_number("from", INT64_MIN),
                  maxt = scenario_number("to", INT64_MAX);
    struct columns c = { 0 };
    struct err err = { 0 };
    if (scenario_has("after-other-source")) /* Start with a sample from another source. */
        columns_push(&c, 9999, 0);
    bool ok = series_read(s, mint, maxt, &c, &err);
    spy_store_print_columns(s->labels, &c);
    if (!ok || (scenario_has("chunks") && !series_chunks(s, mint, maxt, print_chunk, NULL, &err)))
        scenario_print_err(&err);
    columns_deinit(&c);
}

/* Encodes each remaining line of the command as one frame. */
static struct str frames(void)
{
    struct buf out = { 0 };
    for (struct str rest = str_trim(scenario_more()), line; str_split(&rest, '\n', &line);) {
        struct str message = pb_of_text("prometheus.ChunkedReadResponse", line);
        uvarint_write(&out, message.n);
        buf_be32(&out, crc32c(0, message.p, message.n));
        buf_str(&out, message);
    }
    return arena_str_take(scenario_arena(), &out);
}

/* Encodes the response in the body of the step. */
static struct str given_response(void)
{
    if (scenario_has("hex"))
        return scenario_named_hex(scenario_more());
    return scenario_has("frames") ? frames()
                                  : pb_of_text("prometheus.ReadResponse", scenario_more());
}

/* decode-response [--frames] [--hex] [--twice] [--added-label=NAME] [--from=] [--to=] [--chunks]
 * [--after-other-source] [--max-frame-bytes=]: decodes the remaining lines. decode-served-response
 * has no body, and decodes the last served response. */
static void read_response(void)
{
    struct str added = scenario_option("added-label");
    const struct read_selector q = { .added = &added, .added_count = added.n > 0 };
    const bool given = scenario_more().n, framed = given ? scenario_has("frames") : w.streamed;
    struct str body = given ? given_response() : w.served;
    struct series_set *set;
    struct series *s;
    struct err err = { 0 };
    size_t n = 0;
    if (scenario_has("twice"))
        body = arena_concat(scenario_arena(), (struct str[]){ body, body }, 2);
    if (framed
            ? !read_response_frames(scenario_arena(), body, &q,
                                    (uint64_t)scenario_number("max-frame-bytes", 1000), &set, &err)
            : !read_response_samples(scenario_arena(), body, &q, &set, &err)) {
        scenario_print_err(&err);
        return;
    }
    for (; series_set_next(set, &s, &err) && s; n++)
        if (!scenario_has("quiet"))
            print_series(s);
    if (n == 0 || scenario_has("quiet"))
        scenario_print("%zu series", n);
}

static void begin(void)
{
    w.store = spy_store_begin();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "serve-request", serve },
        { "encode-request", encode_request },
        { "decode-response", read_response },
        { "decode-served-response", read_response },
        { "series", spy_store_series },
        { "store", spy_store_set },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/remote/read.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, spy_store_end, commands }, paths);
}
