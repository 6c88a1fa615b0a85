/* Batches of claims: bytes.
 *
 *     batch = u8 version (2) | name holder | message*
 *     message = u8 kind | le64 key | uvarint serial | ASK, DUE: time
 *                                                   | BUSY: uvarint wait
 *     time = uvarint seconds since the year 1 | uvarint nanoseconds
 *     name = uvarint n | n bytes
 *
 * A batch that was cut or damaged is read up to the damage: each message stands for itself. */
#include "dispatch/nflog/lease_message.h"

#include "base/bytes.h"
#include "base/wire/varint.h"

enum { VERSION = 2, MESSAGE_BYTES_MAX = 48, NS_PER_S = 1000000000 };

uint64_t claim_key(struct str nflog_key)
{
    /* FNV-1a: the same on every node, unlike str_hash(). */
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

bool claim_batch_add(struct claim_batch *b, const struct claim_message *m)
{
    if (b->bytes.n > CLAIM_BYTES_MAX - MESSAGE_BYTES_MAX)
        return false;
    if (b->bytes.n == 0) { /* a name leaves room */
        ASSERT(m->holder.n > 0 && m->holder.n <= CLAIM_NAME_MAX);
        buf_byte(&b->bytes, VERSION);
        uvarint_write(&b->bytes, m->holder.n);
        buf_str(&b->bytes, m->holder);
    }
    buf_byte(&b->bytes, (char)m->kind);
    buf_le64(&b->bytes, m->key);
    uvarint_write(&b->bytes, m->serial);
    if (m->kind == CLAIM_ASK || m->kind == CLAIM_DUE)
        write_time(&b->bytes, m->seen);
    else if (m->kind == CLAIM_BUSY)
        uvarint_write(&b->bytes, m->wait_ms);
    ASSERT(b->bytes.n <= CLAIM_BYTES_MAX); /* or no peer would read it */
    return true;
}

void claim_batch_reset(struct claim_batch *b)
{
    buf_reset(&b->bytes);
}

void claim_batch_deinit(struct claim_batch *b)
{
    buf_deinit(&b->bytes);
}

/* ---- Reading ---- */

static bool take_u32(struct str *rest, uint32_t max, uint32_t *v)
{
    uint64_t n;
    if (!uvarint_take(rest, &n) || n > max)
        return false;
    *v = (uint32_t)n;
    return true;
}

static bool take_time(struct str *rest, struct wire_time *t)
{
    uint64_t s;
    uint32_t ns;
    if (!uvarint_take(rest, &s) || !take_u32(rest, NS_PER_S - 1, &ns))
        return false;
    *t = (struct wire_time){ (int64_t)(s + (uint64_t)WIRE_TIME_ZERO.s), (int32_t)ns };
    return true;
}

void claim_reader_init(struct claim_reader *r, struct str bytes)
{
    *r = (struct claim_reader){ .rest = str_from(bytes, 1), .holder = STR_EMPTY };
    r->failed = bytes.n == 0 || bytes.n > CLAIM_BYTES_MAX || bytes.p[0] != VERSION ||
                !uvarint_take_str(&r->rest, &r->holder) || r->holder.n == 0 ||
                r->holder.n > CLAIM_NAME_MAX;
}

static bool take_more(struct claim_reader *r, struct claim_message *m)
{
    if (m->kind == CLAIM_ASK || m->kind == CLAIM_DUE)
        return take_time(&r->rest, &m->seen);
    return m->kind != CLAIM_BUSY || take_u32(&r->rest, CLAIM_WAIT_MAX, &m->wait_ms);
}

bool claim_reader_next(struct claim_reader *r, struct claim_message *m)
{
    enum { HEAD_BYTES = 9 };
    if (r->failed || r->rest.n == 0)
        return false;
    r->failed = r->rest.n < HEAD_BYTES || r->rest.p[0] < CLAIM_FAIL || r->rest.p[0] > CLAIM_BUSY;
    if (r->failed)
        return false;
    *m = (struct claim_message){ .kind = (enum claim_kind)r->rest.p[0],
                                 .key = get_le64(r->rest.p + 1),
                                 .holder = r->holder,
                                 .seen = WIRE_TIME_ZERO };
    r->rest = str_from(r->rest, HEAD_BYTES);
    r->failed = !take_u32(&r->rest, UINT32_MAX, &m->serial) || !take_more(r, m);
    return !r->failed;
}
