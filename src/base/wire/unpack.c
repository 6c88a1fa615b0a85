/* Implements one decompression loop for zlib, ISA-L and zstd. Each step limits both input and
 * output, because a long input may produce no output. Decompression stops one byte past the limit,
 * regardless of the size that a frame declares. The tests are in
 * tests/unit/base/wire/compress_test.c.
 *
 * ISA-L is used only on amd64, because its arm64 decoder fails on some valid input
 * (https://github.com/intel/isa-l/issues/316). */
#include "base/wire/unpack.h"

#include "base/mem.h"

#include <zlib.h>
#include <zstd.h>
#ifdef __x86_64__
#include <isa-l/igzip_lib.h>
#endif

/* The maximum size of a zstd block. */
#define STEP_BYTES ((size_t)128 << 10)

/* ISA-L loads its tables for every deflate block, and an empty block takes only ten bits. A byte of
 * input can therefore cost far more time than a byte of output, and counts more towards a slice. */
#define ISAL_INPUT_BYTES ((size_t)32 << 10)
#define INPUT_WEIGHT     32

static const struct {
    const char *name;
    int window_bits; /* zlib selects the format through this parameter. */

    /* The input may contain several members or frames. */
    bool repeats;
} packings[] = {
    [PACKING_GZIP] = { "gzip", 15 + 16, true },
    [PACKING_ZLIB] = { "deflate", 15, false },
    [PACKING_ZSTD] = { "zstd", 0, true },
};

struct unpacker {
    z_stream z; /* Both contexts are created on first use. */
    ZSTD_DCtx *zstd;
    struct inflate_state *isal; /* If it is not NULL, it decodes gzip instead of zlib. */
    bool in_member;             /* ISA-L has read the header of the current member. */
    enum packing packing;
    struct str rest;
    size_t written, limit_bytes;
};

/* The result of one call to a decompression library. */
struct step {
    size_t read, written;
    bool ended;        /* A member or frame is complete. */
    const char *fault; /* The library's error message, or NULL. */
};

struct unpacker *unpacker_new(void)
{
    return MEM_NEW(struct unpacker);
}

struct unpacker *unpacker_new_sliced(void)
{
    struct unpacker *u = unpacker_new();
#ifdef __x86_64__
    u->isal = MEM_NEW(struct inflate_state);
    isal_inflate_init(u->isal);
#endif
    return u;
}

static bool uses_isal(const struct unpacker *u)
{
    return u->isal && u->packing == PACKING_GZIP;
}

void unpacker_free(struct unpacker *u)
{
    if (!u)
        return;
    if (u->z.state)
        inflateEnd(&u->z);
    ZSTD_freeDCtx(u->zstd);
    mem_free(u->isal);
    mem_free(u);
}

void unpacker_begin(struct unpacker *u, enum packing packing, struct str in, size_t limit_bytes)
{
    u->packing = packing;
    u->rest = in;
    u->in_member = false;
    u->written = 0;
    u->limit_bytes = limit_bytes;

    if (packing == PACKING_ZSTD) {
        u->zstd = u->zstd ? u->zstd : ZSTD_createDCtx();
        ASSERT(u->zstd);
        ZSTD_DCtx_reset(u->zstd, ZSTD_reset_session_only);
    } else if (!uses_isal(u)) {
        int bits = packings[packing].window_bits,
            rc = u->z.state ? inflateReset2(&u->z, bits) : inflateInit2(&u->z, bits);
        ASSERT(rc == Z_OK);
    }
}

static struct step zlib_step(z_stream *z, struct str in, char *out, size_t room)
{
    z->next_in = (z_const Bytef *)(uintptr_t)in.p;
    z->avail_in = (uInt)in.n;
    z->next_out = (Bytef *)out;
    z->avail_out = (uInt)room;
    int rc = inflate(z, Z_NO_FLUSH);

    struct step s = { in.n - z->avail_in, room - z->avail_out, rc == Z_STREAM_END, NULL };
    if (s.ended)
        inflateReset(z);
    else if (rc != Z_OK && rc != Z_BUF_ERROR)
        s.fault = z->msg ? z->msg : "corrupt input";
    return s;
}

#ifdef __x86_64__
static const char *isal_fault(int rc)
{
    switch (rc) {
    case ISAL_DECOMP_OK:
        return NULL;
    case ISAL_END_INPUT:
        return "unexpected EOF";
    case ISAL_INVALID_WRAPPER:
    case ISAL_UNSUPPORTED_METHOD:
        return "incorrect header check";
    case ISAL_INCORRECT_CHECKSUM:
        return "incorrect data check";
    default:
        return "corrupt input";
    }
}

/* Starts a member by reading its header. isal_inflate() could do that too, but it misreads a header
 * that is split between two calls, so `in` must be all remaining input. */
static struct step isal_header(struct inflate_state *z, struct str in)
{
    struct isal_gzip_header header = { 0 }; /* Without buffers, optional fields are skipped. */
    in = str_sub(in, 0, UINT32_MAX);
    isal_inflate_reset(z);
    z->next_in = (uint8_t *)(uintptr_t)in.p;
    z->avail_in = (uint32_t)in.n;
    const int rc = in.n ? isal_read_gzip_header(z, &header) : ISAL_END_INPUT;
    z->crc_flag = ISAL_GZIP_NO_HDR_VER;
    return (struct step){ .read = in.n - z->avail_in, .fault = isal_fault(rc) };
}

static struct step isal_step(struct unpacker *u, char *out, size_t room)
{
    struct inflate_state *z = u->isal;
    const struct step header = u->in_member ? (struct step){ 0 } : isal_header(z, u->rest);
    if (header.fault)
        return header;

    const struct str in = str_sub(str_from(u->rest, header.read), 0, ISAL_INPUT_BYTES);
    z->next_in = (uint8_t *)(uintptr_t)in.p;
    z->avail_in = (uint32_t)in.n;
    z->next_out = (uint8_t *)out;
    z->avail_out = (uint32_t)room;
    const int rc = isal_inflate(z);

    u->in_member = z->block_state != ISAL_BLOCK_FINISH;
    return (struct step){ header.read + in.n - z->avail_in, room - z->avail_out, !u->in_member,
                          isal_fault(rc) };
}
#endif

static struct step zstd_step(ZSTD_DCtx *d, struct str in, char *out, size_t room)
{
    ZSTD_inBuffer from = { in.p, in.n, 0 };
    ZSTD_outBuffer to = { out, room, 0 };
    size_t rc = ZSTD_decompressStream(d, &to, &from);
    return (struct step){ from.pos, to.pos, rc == 0,
                          ZSTD_isError(rc) ? ZSTD_getErrorName(rc) : NULL };
}

static struct step library_step(struct unpacker *u, char *out, size_t room)
{
#ifdef __x86_64__
    if (uses_isal(u))
        return isal_step(u, out, room);
#endif
    const struct str in = str_sub(u->rest, 0, STEP_BYTES);
    return u->packing == PACKING_ZSTD ? zstd_step(u->zstd, in, out, room)
                                      : zlib_step(&u->z, in, out, room);
}

/* Fails if the limit is exceeded, the input is corrupt, or the step made no progress. */
static bool check_step(const struct unpacker *u, const struct step *s, struct err *err)
{
    const char *name = packings[u->packing].name;
    if (u->written > u->limit_bytes)
        return err_set(err, ERR_LIMIT, "%s: decoded size is larger than the limit of %zu bytes",
                       name, u->limit_bytes);
    if (s->fault)
        return err_set(err, ERR_INVALID, "%s: %s", name, s->fault);
    return s->ended || s->read + s->written > 0 ||
           err_set(err, ERR_INVALID, "%s: unexpected EOF", name);
}

enum unpack_state unpacker_step(struct unpacker *u, size_t slice_bytes, struct buf *out,
                                struct err *err)
{
    for (size_t moved = 0; moved < slice_bytes;) {
        size_t left = u->limit_bytes - u->written, room = left < STEP_BYTES ? left + 1 : STEP_BYTES;
        buf_reserve(out, room);
        char *to = out->p + out->n;
        struct step s = library_step(u, to, room);

        to[s.written] = 0;
        out->n += s.written;
        u->written += s.written;
        u->rest = str_from(u->rest, s.read);
        moved += s.read * INPUT_WEIGHT + s.written;

        if (!check_step(u, &s, err)) {
            buf_truncate(out, out->n - u->written);
            return UNPACK_FAILED;
        }
        if (s.ended && (u->rest.n == 0 || !packings[u->packing].repeats))
            return UNPACK_DONE;
    }
    return UNPACK_MORE;
}
