/* Tests the behavior that snappy, zstd, gzip and deflate have in common: round trips, size limits
 * and the rejection of corrupt input. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "base/wire/decompress.h"
#include "base/wire/gzip.h"
#include "base/wire/snappy.h"
#include "base/wire/zstd.h"
#include "lib/alloc_count.h"
#include "lib/zlib_decode.h"

static void encode_zstd(struct str in, struct buf *out)
{
    zstd_encode(in, /*level=*/3, out);
}

static void encode_gzip(struct str in, struct buf *out)
{
    gzip_encode(in, /*level=*/-1, out);
}

static void encode_deflate(struct str in, struct buf *out)
{
    struct deflater *d = deflater_new(DEFLATE_ZLIB, /*level=*/6);
    deflater_write(d, in, /*last=*/true, out);
    deflater_free(d);
}

static bool sliced_gzip_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct decompressor *u = decompressor_new_sliced();
    enum decompress_state state;
    decompressor_begin(u, DECOMPRESS_GZIP, in, limit_bytes);
    do
        state = decompressor_step(u, /*slice_bytes=*/1, out, err);
    while (state == DECOMPRESS_MORE);
    decompressor_free(u);
    return state == DECOMPRESS_DONE;
}

static const struct codec {
    void (*encode)(struct str in, struct buf *out);
    bool (*decode)(struct str in, size_t limit_bytes, struct buf *out, struct err *err);
} codecs[] = {
    { snappy_encode, snappy_decode },    { encode_zstd, zstd_decode },
    { encode_gzip, gzip_decode },        { encode_deflate, zlib_decode },
    { encode_gzip, sliced_gzip_decode },
};

/* Replaces the contents of b with n random bytes below `variety`. Fewer values compress better. */
static void fill_random(struct rng *rng, struct buf *b, size_t n, unsigned variety)
{
    buf_reset(b);
    for (size_t i = 0; i < n; i++)
        buf_byte(b, (char)rng_below(rng, variety));
}

/* The output buffers already hold "ab" and "cd". Every codec must append after these two bytes. */
static void compressed_texts_round_trip_and_are_appended(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 2);
    const size_t sizes[] = { 0, 1, 10, 1000, 65536, 300000 };
    struct buf text = { 0 };
    for (size_t c = 0; c < ARRAY_LEN(codecs); c++) {
        for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
            struct buf packed = { 0 }, out = { 0 };
            struct err err;
            fill_random(&rng, &text, sizes[i], i % 2 ? 3 : 256);
            buf_c(&packed, "ab");
            codecs[c].encode(buf_view(&text), &packed);
            buf_c(&out, "cd");
            assert_true(codecs[c].decode(str_from(buf_view(&packed), 2), sizes[i], &out, &err));
            assert_int_equal(out.n, sizes[i] + 2);
            assert_memory_equal(out.p, "cd", 2);
            assert_true(str_eq(str_from(buf_view(&out), 2), buf_view(&text)));
            assert_int_equal(out.p[out.n], 0);
            buf_deinit(&packed);
            buf_deinit(&out);
        }
    }
    buf_deinit(&text);
}

static void decompression_rejects_one_byte_over_the_limit(void **state)
{
    (void)state;
    struct buf text = { 0 };
    buf_fill(&text, 'x', 200000);
    for (size_t c = 0; c < ARRAY_LEN(codecs); c++) {
        struct buf packed = { 0 }, out = { 0 };
        struct err err;
        codecs[c].encode(buf_view(&text), &packed);
        buf_c(&out, "kept");
        assert_false(codecs[c].decode(buf_view(&packed), text.n - 1, &out, &err));
        assert_int_equal(err.code, ERR_LIMIT);
        assert_string_equal(out.p, "kept");
        assert_false(codecs[c].decode(buf_view(&packed), 0, &out, &err));
        assert_true(codecs[c].decode(buf_view(&packed), text.n, &out, &err));
        buf_deinit(&packed);
        buf_deinit(&out);
    }
    buf_deinit(&text);
}

static void corrupt_compressed_input_never_exceeds_output_limit(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 3);
    struct buf text = { 0 };
    fill_random(&rng, &text, 2000, /*variety=*/5);
    for (size_t c = 0; c < ARRAY_LEN(codecs); c++) {
        struct buf packed = { 0 };
        codecs[c].encode(buf_view(&text), &packed);

        /* Every truncation fails without output. */
        for (size_t n = 0; n < packed.n; n++) {
            struct buf out = { 0 };
            struct err err;
            bool ok = codecs[c].decode(str_of(packed.p, n), 4000, &out, &err);
            assert_false(ok);
            assert_int_equal(out.n, 0);
            buf_deinit(&out);
        }

        /* A changed byte may go undetected, but the limit of 4000 bytes must still hold. */
        for (int i = 0; i < 2000; i++) {
            struct buf out = { 0 }, bad = { 0 };
            struct err err;
            buf_str(&bad, buf_view(&packed));
            bad.p[rng_below(&rng, bad.n)] ^= (char)(1 + rng_below(&rng, 255));
            if (codecs[c].decode(buf_view(&bad), 4000, &out, &err))
                assert_true(out.n <= 4000);
            else
                assert_int_equal(out.n, 0);
            buf_deinit(&out);
            buf_deinit(&bad);
        }
        buf_deinit(&packed);
    }
    buf_deinit(&text);
}

static void snappy_rejects_huge_length_before_allocating(void **state)
{
    (void)state;
    struct buf out = { 0 };
    struct err err;
    uint64_t before = alloc_count();

    /* The header declares 2^32 - 1 decoded bytes, and the limit is 1 MiB. */
    assert_false(snappy_decode(STR("\xff\xff\xff\xff\x0f\x00"), 1u << 20, &out, &err));
    assert_int_equal(alloc_count() - before, 0);
    assert_int_equal(err.code, ERR_LIMIT);
    assert_false(snappy_decode(STR(""), 1u << 20, &out, &err));
    assert_int_equal(err.code, ERR_INVALID);
}

static void consecutive_compressed_streams_are_concatenated(void **state)
{
    (void)state;
    struct buf packed = { 0 }, out = { 0 };
    struct err err;
    gzip_encode(STR("hello "), /*level=*/1, &packed);
    gzip_encode(STR("world"), /*level=*/9, &packed);
    assert_true(gzip_decode(buf_view(&packed), /*limit_bytes=*/100, &out, &err));
    assert_string_equal(out.p, "hello world");
    buf_reset(&packed);
    buf_reset(&out);
    zstd_encode(STR("hello "), /*level=*/1, &packed);
    zstd_encode(STR("world"), /*level=*/9, &packed);
    assert_true(zstd_decode(buf_view(&packed), /*limit_bytes=*/100, &out, &err));
    assert_string_equal(out.p, "hello world");
    buf_deinit(&packed);
    buf_deinit(&out);
}

/* A block is a varint with the decoded length, a tag byte and data. Tags whose low two bits are
 * 0 start a literal, and 0xf0 and 0xfc are followed by one and four length bytes, written as
 * "-". A block that is truncated, is empty or starts with a copy has no first byte. */
static void snappy_peek_reads_first_byte_from_first_literal(void **state)
{
    (void)state;
    static const struct {
        struct str block;
        bool has;
    } cases[] = {
        { STR_INIT("\x01\x00x"), true },     { STR_INIT("\x80\x01\xecx"), true },
        { STR_INIT("\x01\xf0-x"), true },    { STR_INIT("\x01\xfc----x"), true },
        { STR_INIT("\x01\xfc----"), false }, { STR_INIT("\x01\x01x"), false },
        { STR_INIT("\x01\x02x"), false },    { STR_INIT("\x00\x00x"), false },
        { STR_INIT("\x01"), false },         { STR_INIT("\x80\x80\x80"), false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char *memory = mem_dup(cases[i].block.p, cases[i].block.n);
        uint8_t first = 0;
        assert_int_equal(snappy_first_byte(str_of(memory, cases[i].block.n), &first), cases[i].has);
        assert_int_equal(first, cases[i].has ? 'x' : 0);
        mem_free(memory);
    }
}

static void decompression_failure_has_reason_and_terminated_output(void **state)
{
    (void)state;
    static const struct {
        size_t codec; /* An index into `codecs`: snappy, zstd, gzip, deflate. */
        struct str packed;
        const char *text;
    } cases[] = {
        { 0, STR_INIT("\x80\x80\x80\x80\x10"), "snappy: corrupt input" },
        { 0, STR_INIT("\x02\x00x"), "snappy: corrupt input" },
        { 1, STR_INIT("no frame of zstd"), "zstd: Unknown frame descriptor" },
        { 1, STR_INIT(""), "zstd: unexpected EOF" },
        { 2, STR_INIT("no member of gzip"), "gzip: incorrect header check" },
        { 3, STR_INIT("\x78\x20\0\0\0\1"), "deflate: corrupt input" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = { 0 };
        struct err err;
        buf_c(&out, "kept");
        assert_false(codecs[cases[i].codec].decode(cases[i].packed, 9, &out, &err));
        assert_string_equal(err.text, cases[i].text);
        assert_string_equal(out.p, "kept");
        buf_deinit(&out);
    }
}

static void gzip_member_is_checked_from_header_to_trailer(void **state)
{
    (void)state;
    enum { HEADER_BYTES = 10, FLAGS_AT = 3, HAS_NAME = 8, HAS_COMMENT = 16, TRAILER_BYTES = 8 };
    struct buf plain = { 0 }, named = { 0 }, out = { 0 };
    struct err err;
    gzip_encode(STR("hello"), /*level=*/1, &plain);
    for (size_t n = 0; n < plain.n; n++) {
        assert_false(sliced_gzip_decode(str_of(plain.p, n), /*limit_bytes=*/100, &out, &err));
        assert_string_equal(err.text, "gzip: unexpected EOF");
        assert_int_equal(err.cause, ERR_CAUSE_TRUNCATED);
    }

    /* A flipped bit in the checksum or the length of the trailer is detected. */
    for (size_t i = plain.n - TRAILER_BYTES; i < plain.n; i++) {
        plain.p[i] ^= 1;
        assert_false(sliced_gzip_decode(buf_view(&plain), /*limit_bytes=*/100, &out, &err));
        assert_true(str_starts(err_text(&err), STR("gzip: incorrect ")));
        plain.p[i] ^= 1;
    }

    /* The file name is longer than the input of one decompression step. */
    buf_str(&named, str_of(plain.p, HEADER_BYTES));
    named.p[FLAGS_AT] = HAS_NAME | HAS_COMMENT;
    buf_fill(&named, 'n', 200000);
    buf_str(&named, STR("\0comment\0"));
    buf_str(&named, str_from(buf_view(&plain), HEADER_BYTES));
    buf_str(&named, buf_view(&plain));
    assert_true(sliced_gzip_decode(buf_view(&named), /*limit_bytes=*/100, &out, &err));
    assert_string_equal(out.p, "hellohello");
    buf_deinit(&plain);
    buf_deinit(&named);
    buf_deinit(&out);
}

/* The input is a gzip header and 100 kB of empty blocks, without an end. A limited step must
 * return before the end of the input although it has no output. An unlimited step then finds the
 * truncation. */
static void empty_deflate_blocks_end_a_slice_early(void **state)
{
    (void)state;
    struct decompressor *u = decompressor_new_sliced();
    struct buf packed = { 0 }, out = { 0 };
    struct err err;
    buf_str(&packed, STR("\x1f\x8b\x08\0\0\0\0\0\0\0"));
    while (packed.n < 100000)
        buf_str(&packed, STR("\x02\x08\x20\x80\x00")); /* Four empty blocks with fixed codes. */

    decompressor_begin(u, DECOMPRESS_GZIP, buf_view(&packed), /*limit_bytes=*/100);
    assert_int_equal(decompressor_step(u, 1 << 20, &out, &err), DECOMPRESS_MORE);
    assert_int_equal(decompressor_step(u, /*slice_bytes=*/SIZE_MAX, &out, &err), DECOMPRESS_FAILED);
    assert_string_equal(err.text, "gzip: unexpected EOF");
    decompressor_free(u);
    buf_deinit(&packed);
    buf_deinit(&out);
}

/* Returns a buffer whose memory still holds old data. */
static struct buf used_buffer(void)
{
    struct buf b = { 0 };
    buf_fill(&b, 'x', 1 << 20);
    buf_reset(&b);
    return b;
}

/* Compresses 20,000 random bytes and then 300,000 equal bytes in two writes. After each write,
 * the stream is decoded from its start. The smallest step must return the whole first write,
 * which shows that it was flushed, or one slice of 128 KiB when more is available. */
static void compressor_flushes_each_write_and_decodes_in_slices(void **state)
{
    (void)state;
    struct decompressor *u = decompressor_new_sliced();
    struct buf text = { 0 };
    struct rng rng;
    struct err err;
    rng_seed(&rng, 4);
    fill_random(&rng, &text, 20000, /*variety=*/256);
    buf_fill(&text, 'y', 300000);
    for (enum decompress_format format = DECOMPRESS_GZIP; format <= DECOMPRESS_ZSTD; format++) {
        struct zstd_compressor *z = format == DECOMPRESS_ZSTD ? zstd_compressor_new(1) : NULL;
        struct deflater *d =
            z ? NULL
              : deflater_new(format == DECOMPRESS_GZIP ? DEFLATE_GZIP : DEFLATE_ZLIB, /*level=*/1);
        struct buf packed = used_buffer(), out = used_buffer();
        for (int last = 0; last < 2; last++) {
            const struct str piece =
                last ? str_from(buf_view(&text), 20000) : str_sub(buf_view(&text), 0, 20000);
            if (z)
                zstd_compressor_write(z, piece, last, &packed);
            else
                deflater_write(d, piece, last, &packed);
            assert_int_equal(packed.p[packed.n], 0);
            buf_reset(&out);
            decompressor_begin(u, format, buf_view(&packed), text.n);
            assert_int_equal(decompressor_step(u, /*slice_bytes=*/0, &out, &err), DECOMPRESS_MORE);
            assert_int_equal(out.n, 0);
            assert_int_equal(decompressor_step(u, /*slice_bytes=*/1, &out, &err), DECOMPRESS_MORE);
            assert_int_equal(out.n, last ? 128 << 10 : 20000);
        }
        assert_int_equal(decompressor_step(u, /*slice_bytes=*/SIZE_MAX, &out, &err),
                         DECOMPRESS_DONE);
        assert_true(str_eq(buf_view(&out), buf_view(&text)) && out.p[out.n] == 0);

        /* Only the zlib format ignores bytes after the end of the stream. */
        buf_c(&packed, "what follows the end");
        decompressor_begin(u, format, buf_view(&packed), text.n);
        assert_int_equal(decompressor_step(u, /*slice_bytes=*/SIZE_MAX, &out, &err),
                         format == DECOMPRESS_ZLIB ? DECOMPRESS_DONE : DECOMPRESS_FAILED);
        zstd_compressor_free(z);
        deflater_free(d);
        buf_deinit(&packed);
        buf_deinit(&out);
    }
    decompressor_free(u);
    decompressor_free(NULL);
    buf_deinit(&text);
}

static void decompressed_output_is_nul_terminated(void **state)
{
    (void)state;
    for (size_t c = 0; c < ARRAY_LEN(codecs); c++) {
        struct buf packed = used_buffer(), out = used_buffer();
        struct err err;
        codecs[c].encode(STR("text"), &packed);
        assert_int_equal(packed.p[packed.n], 0);
        assert_true(codecs[c].decode(buf_view(&packed), 4, &out, &err));
        assert_string_equal(out.p, "text");
        buf_deinit(&packed);
        buf_deinit(&out);
    }
}

static void streaming_compressor_uses_its_compression_level(void **state)
{
    (void)state;
    struct buf text = { 0 }, packed[2] = { { 0 }, { 0 } };
    struct rng rng;
    rng_seed(&rng, 5);
    fill_random(&rng, &text, 20000, /*variety=*/16);
    for (int fast = 0; fast < 2; fast++) {
        struct zstd_compressor *z = zstd_compressor_new(fast ? -5 : 1);
        zstd_compressor_write(z, buf_view(&text), /*last=*/true, &packed[fast]);
        zstd_compressor_free(z);
    }
    assert_true(packed[0].n < packed[1].n);
    buf_deinit(&packed[0]);
    buf_deinit(&packed[1]);
    buf_deinit(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(compressed_texts_round_trip_and_are_appended),
        cmocka_unit_test(decompression_rejects_one_byte_over_the_limit),
        cmocka_unit_test(corrupt_compressed_input_never_exceeds_output_limit),
        cmocka_unit_test(snappy_rejects_huge_length_before_allocating),
        cmocka_unit_test(consecutive_compressed_streams_are_concatenated),
        cmocka_unit_test(snappy_peek_reads_first_byte_from_first_literal),
        cmocka_unit_test(gzip_member_is_checked_from_header_to_trailer),
        cmocka_unit_test(empty_deflate_blocks_end_a_slice_early),
        cmocka_unit_test(decompression_failure_has_reason_and_terminated_output),
        cmocka_unit_test(compressor_flushes_each_write_and_decodes_in_slices),
        cmocka_unit_test(decompressed_output_is_nul_terminated),
        cmocka_unit_test(streaming_compressor_uses_its_compression_level),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
