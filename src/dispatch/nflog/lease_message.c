/* Encodes and decodes batches of send lease messages.
 *
 *     batch   = u8 version (2) | name holder | message*
 *     message = u8 kind | le64 key | uvarint serial | REQUEST_EARLY, REQUEST: time
 *                                                   | DENY: uvarint wait
 *     time    = uvarint seconds since the year 1 | uvarint nanoseconds
 *     name    = uvarint n | n bytes
 *
 * Messages are independent of each other, so a truncated or corrupt batch is decoded up to the
 * first error. */
#include "dispatch/nflog/lease_message.h"

#include "base/bytes.h"
#include "base/wire/varint.h"

enum { VERSION = 2, MESSAGE_BYTES_MAX = 48, NS_PER_S = 1000000000 };

uint64_t lease_key(struct str nflog_key)
{
    /* Unlike str_hash(), FNV-1a gives the same result on every replica. */
    uint64_t h = 14695981039346656037u;
    for (size_t i = 0; i < nflog_key.n; i++)
        h = (h ^ (uint8_t)nflog_key.p[i]) * 1099511628211u;
    return h;
}

/* ---- Writing ---- */

static void write_time(struct buf *out, struct wire_time t)
{
    uvarint_write(out, (uint64_t)t.s - (uint64_t)WIRE_TIME_ZERO.s);
    uvarint_write(out, (uint64_t)t.ns);
}

bool lease_batch_add(struct lease_batch *b, const struct lease_message *m)
{
    if (b->bytes.n > LEASE_BYTES_MAX - MESSAGE_BYTES_MAX)
        return false;

    /* Write the batch header. Even the longest name leaves room for a message. */
    if (b->bytes.n == 0) {
        ASSERT(m->holder.n > 0 && m->holder.n <= LEASE_NAME_MAX);
        buf_byte(&b->bytes, VERSION);
        uvarint_write(&b->bytes, m->holder.n);
        buf_str(&b->bytes, m->holder);
    }

    buf_byte(&b->bytes, (char)m->kind);
    buf_le64(&b->bytes, m->key);
    uvarint_write(&b->bytes, m->serial);
    if (m->kind == LEASE_REQUEST_EARLY || m->kind == LEASE_REQUEST)
        write_time(&b->bytes, m->seen);
    else if (m->kind == LEASE_DENY)
        uvarint_write(&b->bytes, m->wait_ms);
    ASSERT(b->bytes.n <= LEASE_BYTES_MAX); /* Peers reject a larger batch. */
    return true;
}

void lease_batch_reset(struct lease_batch *b)
{
    buf_reset(&b->bytes);
}

void lease_batch_deinit(struct lease_batch *b)
{
    buf_deinit(&b->bytes);
}

/* ---- Reading ---- */

static bool read_u32(struct str *rest, uint32_t max, uint32_t *v)
{
    uint64_t n;
    if (!uvarint_take(rest, &n) || n > max)
        return false;
    *v = (uint32_t)n;
    return true;
}

static bool read_time(struct str *rest, struct wire_time *t)
{
    uint64_t s;
    uint32_t ns;
    if (!uvarint_take(rest, &s) || !read_u32(rest, NS_PER_S - 1, &ns))
        return false;
    *t = (struct wire_time){ (int64_t)(s + (uint64_t)WIRE_TIME_ZERO.s), (int32_t)ns };
    return true;
}

void lease_reader_init(struct lease_reader *r, struct str bytes)
{
    *r = (struct lease_reader){ .rest = str_from(bytes, 1), .holder = STR_EMPTY };
    r->failed = bytes.n == 0 || bytes.n > LEASE_BYTES_MAX || bytes.p[0] != VERSION ||
                !uvarint_take_str(&r->rest, &r->holder) || r->holder.n == 0 ||
                r->holder.n > LEASE_NAME_MAX;
}

/* Reads the fields that depend on the message kind. */
static bool read_payload(struct lease_reader *r, struct lease_message *m)
{
    if (m->kind == LEASE_REQUEST_EARLY || m->kind == LEASE_REQUEST)
        return read_time(&r->rest, &m->seen);
    return m->kind != LEASE_DENY || read_u32(&r->rest, LEASE_WAIT_MAX, &m->wait_ms);
}

bool lease_reader_next(struct lease_reader *r, struct lease_message *m)
{
    enum { HEADER_BYTES = 9 };
    if (r->failed || r->rest.n == 0)
        return false;

    r->failed =
        r->rest.n < HEADER_BYTES || r->rest.p[0] < LEASE_RELEASE || r->rest.p[0] > LEASE_DENY;
    if (r->failed)
        return false;

    *m = (struct lease_message){ .kind = (enum lease_kind)r->rest.p[0],
                                 .key = get_le64(r->rest.p + 1),
                                 .holder = r->holder,
                                 .seen = WIRE_TIME_ZERO };
    r->rest = str_from(r->rest, HEADER_BYTES);
    r->failed = !read_u32(&r->rest, UINT32_MAX, &m->serial) || !read_payload(r, m);
    return !r->failed;
}
