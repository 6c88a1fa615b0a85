/* Tests the negotiation of response compression, and that compressed bodies decode to the original.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/gzip.h"
#include "base/wire/zstd.h"
#include "io/http/compress.h"
#include "lib/zlib_decode.h"

enum { PIECES = 40 };

static const char line[] = "{\"labels\":{\"alertname\":\"DoorOpen\",\"room\":\"attic\"}}\n";

/* A body callback that produces PIECES compressible chunks. `arg` points to the chunk counter. */
static bool pull(void *arg, struct buf *out, bool *done)
{
    int *at = arg;
    for (int i = 0; i < 500; i++)
        buf_printf(out, "%d %s", *at * i, line);
    *done = ++*at == PIECES;
    return true;
}

static struct str coding_of(const struct http_response *res)
{
    for (size_t i = 0; i < res->headers_count; i++)
        if (str_eq(res->headers[i].name, STR("Content-Encoding")))
            return res->headers[i].value;
    return STR_EMPTY;
}

/* Compresses a response for the Accept-Encoding value `accepted`. Asserts that it uses `coding`
 * ("" for none) and decodes to the original. If `pulled` is true, the body is streamed from a
 * callback. */
static void assert_negotiated_coding(const char *accepted, const char *coding, bool pulled)
{
    struct arena arena;
    struct buf packed = { 0 }, got = { 0 }, want = { 0 };
    struct err err = { 0 };
    int at = 0, other = 0;
    bool done = false;
    arena_init(&arena, ARENA_NO_LIMIT);

    while (!done)
        pull(&other, &want, &done);
    const struct http_header h[] = { { STR("Accept-Encoding"), str_c(accepted) } };
    const struct http_request req = { .headers = h, .headers_count = 1, .arena = &arena };
    struct http_response res = { .status = 200 };
    if (pulled) {
        res.pull = pull;
        res.pull_arg = &at;
    } else {
        buf_str(&res.body, buf_view(&want));
    }
    http_response_compress(&req, &res);
    assert_true(str_eq(coding_of(&res), str_c(coding)));

    buf_str(&packed, buf_view(&res.body));
    for (done = !res.pull; !done;)
        assert_true(res.pull(res.pull_arg, &packed, &done));
    if (res.pull_end)
        res.pull_end(res.pull_arg);
    bool ok = str_eq(coding_of(&res), STR("gzip"))
                  ? gzip_decode(buf_view(&packed), SIZE_MAX / 2, &got, &err)
              : str_eq(coding_of(&res), STR("deflate"))
                  ? zlib_decode(buf_view(&packed), SIZE_MAX / 2, &got, &err)
              : str_eq(coding_of(&res), STR("zstd"))
                  ? zstd_decode(buf_view(&packed), SIZE_MAX / 2, &got, &err)
                  : (buf_str(&got, buf_view(&packed)), true);
    assert_true(ok);
    assert_true(str_eq(buf_view(&got), buf_view(&want)));

    if (coding[0])
        assert_true(packed.n < want.n / 5);
    buf_deinit(&packed);
    buf_deinit(&got);
    buf_deinit(&want);
    buf_deinit(&res.body);
    arena_deinit(&arena);
}

static void first_supported_http_content_coding_is_chosen(void **state)
{
    (void)state;
    for (int pulled = 0; pulled < 2; pulled++) {
        assert_negotiated_coding("gzip", "gzip", pulled);
        assert_negotiated_coding("br, gzip, deflate", "gzip", pulled);
        assert_negotiated_coding("zstd;q=0.9, gzip", "zstd", pulled);
        assert_negotiated_coding("gzip;q=0, deflate", "deflate", pulled);
        assert_negotiated_coding("identity", "", pulled);
        assert_negotiated_coding("", "", pulled);
    }
}

static void encoded_http_bodies_and_event_streams_are_not_compressed(void **state)
{
    (void)state;
    const struct http_header h[] = { { STR("Accept-Encoding"), STR("gzip") } };
    const struct http_request req = { .headers = h, .headers_count = 1 };
    struct http_response res = { .status = 200 };
    http_response_text(&res, 200, STR("text/event-stream"), STR("data: x"));
    http_response_compress(&req, &res);
    assert_true(coding_of(&res).n == 0);

    http_response_text(&res, 200, STR("text/plain"), STR("packed"));
    http_response_header(&res, STR("Content-Encoding"), STR("br"));
    http_response_compress(&req, &res);
    assert_string_equal(res.body.p, "packed");
    buf_deinit(&res.body);
}

static bool pull_blanks(void *arg, struct buf *out, bool *done)
{
    size_t *bytes = arg;
    if (out->n >= 32 * 1024)
        return true; /* The chunk is full, so add nothing, as a query response does. */
    buf_fill(out, ' ', 16 * 1024);
    *bytes += 16 * 1024;
    *done = *bytes >= 16 << 20;
    return true;
}

/* Connections share a worker, so a highly compressible body must not be processed in megabytes at a
 * time. */
static void http_compression_does_bounded_work_per_chunk(void **state)
{
    (void)state;
    for (size_t i = 0; i < 3; i++) {
        struct arena arena;
        struct buf packed = { 0 };
        size_t bytes = 0, before = 0;
        bool done = false;
        arena_init(&arena, ARENA_NO_LIMIT);
        const struct http_header h[] = {
            { STR("Accept-Encoding"), str_c((const char *const[]){ "gzip", "deflate", "zstd" }[i]) }
        };
        const struct http_request req = { .headers = h, .headers_count = 1, .arena = &arena };
        struct http_response res = { .status = 200, .pull = pull_blanks, .pull_arg = &bytes };
        http_response_compress(&req, &res);
        while (!done) {
            size_t n = packed.n;
            assert_true(res.pull(res.pull_arg, &packed, &done));
            assert_true(packed.n > n);
            assert_in_range(bytes - before, 1, 128 * 1024);
            before = bytes;
        }
        res.pull_end(res.pull_arg);
        buf_deinit(&packed);
        arena_deinit(&arena);
    }
}

struct source {
    int pulls, ends;
};

/* Produces 16 KiB per call and fails on the sixth call. */
static bool pull_until_cut(void *arg, struct buf *out, bool *done)
{
    struct source *source = arg;
    (void)done;
    buf_fill(out, ' ', 16 * 1024);
    return ++source->pulls < 6;
}

static void end_source(void *arg)
{
    ((struct source *)arg)->ends++;
}

/* The source yields 16 KiB per call and fails on its sixth call. The first slice therefore takes
 * four calls, and the second fails. The source must be closed exactly once. */
static void compressed_http_stream_uses_64_kib_slices_and_keeps_errors(void **state)
{
    (void)state;
    struct arena arena;
    struct source source = { 0 };
    struct buf packed = { 0 };
    bool done = false;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct http_header h[] = { { STR("Accept-Encoding"), STR("gzip;q=0.001") } };
    struct http_response res = { .pull = pull_until_cut,
                                 .pull_arg = &source,
                                 .pull_end = end_source };

    http_response_compress(
        &(struct http_request){ .headers = h, .headers_count = 1, .arena = &arena }, &res);
    assert_true(res.pull(res.pull_arg, &packed, &done));
    assert_int_equal(source.pulls, 4);
    assert_false(res.pull(res.pull_arg, &packed, &done));

    res.pull_end(res.pull_arg);
    assert_int_equal(source.ends, 1);
    buf_deinit(&packed);
    arena_deinit(&arena);
}

/* "Vary: Accept-Encoding" takes the place of the first Vary header, and the existing ones follow
 * in order. "text/event-stream" in a header other than Content-Type must not prevent
 * compression. */
static void vary_accept_encoding_comes_first_even_for_empty_body(void **state)
{
    (void)state;
    static const char *const want[] = { "Accept-Encoding", "text/event-stream", "Origin",
                                        "Cookie" };
    const struct http_header h[] = { { STR("Accept-Encoding"), STR("gzip") } };
    const struct http_request req = { .headers = h, .headers_count = 1 };
    struct http_response res = { .headers = { { STR("Vary"), STR("Origin") },
                                              { STR("X"), STR("text/event-stream") },
                                              { STR("Vary"), STR("Cookie") } },
                                 .headers_count = 3 };

    http_response_compress(&req, &res);
    assert_int_equal(res.headers_count, ARRAY_LEN(want));
    for (size_t i = 0; i < ARRAY_LEN(want); i++)
        assert_string_equal(res.headers[i].value.p, want[i]);
    http_response_text(&res, 200, STR("text/plain"), STR("x"));
    http_response_compress(&req, &res);
    assert_string_equal(coding_of(&res).p, "gzip");
    buf_deinit(&res.body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(first_supported_http_content_coding_is_chosen),
        cmocka_unit_test(encoded_http_bodies_and_event_streams_are_not_compressed),
        cmocka_unit_test(http_compression_does_bounded_work_per_chunk),
        cmocka_unit_test(compressed_http_stream_uses_64_kib_slices_and_keeps_errors),
        cmocka_unit_test(vary_accept_encoding_comes_first_even_for_empty_body),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
