/* Interval sets and the tombstones file.
 *
 * T1: The intervals of a series are sorted and are neither overlapping nor adjacent, so maxt + 1 is
 * less than the next mint. */
#include "tsdb/block/tombstones.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/file.h"

#define TOMBSTONES_MAGIC   0x0130BA30u
#define TOMBSTONES_VERSION 1

void intervals_deinit(struct intervals *s)
{
    mem_free(s->v);
    *s = (struct intervals){ 0 };
}

void intervals_add(struct intervals *s, struct interval i)
{
    if (i.mint > i.maxt)
        return; /* Prometheus can write empty intervals to the WAL. */

    /* Find the intervals [from, to) that overlap or adjoin i, and extend i to cover them. */
    size_t from = 0, to;
    while (from < s->n && s->v[from].maxt < i.mint && s->v[from].maxt + 1 < i.mint)
        from++;
    for (to = from; to < s->n && (s->v[to].mint <= i.maxt || s->v[to].mint - 1 <= i.maxt); to++) {
        if (s->v[to].mint < i.mint)
            i.mint = s->v[to].mint;
        if (s->v[to].maxt > i.maxt)
            i.maxt = s->v[to].maxt;
    }

    /* Replace them with i. */
    if (to == from) {
        MEM_RESERVE(s->v, s->capacity, s->n + 1);
        memmove(s->v + from + 1, s->v + from, (s->n - from) * sizeof *s->v);
        s->n++;
    } else {
        memmove(s->v + from + 1, s->v + to, (s->n - to) * sizeof *s->v);
        s->n -= to - from - 1;
    }
    s->v[from] = i;
    ASSERT(from == 0 || s->v[from - 1].maxt < i.mint); /* T1 */
    ASSERT(from + 1 == s->n || i.maxt < s->v[from + 1].mint);
}

bool intervals_contain(const struct intervals *s, int64_t mint, int64_t maxt)
{
    for (size_t i = 0; s && i < s->n; i++) {
        if (s->v[i].mint <= mint && maxt <= s->v[i].maxt)
            return true;
    }
    return false;
}

bool intervals_overlap(const struct intervals *s, int64_t mint, int64_t maxt)
{
    for (size_t i = 0; s && i < s->n; i++) {
        if (s->v[i].mint <= maxt && mint <= s->v[i].maxt)
            return true;
    }
    return false;
}

void intervals_cut(struct intervals *s, int64_t t)
{
    size_t n = 0;
    for (size_t i = 0; i < s->n; i++) {
        if (s->v[i].maxt >= t)
            s->v[n++] = s->v[i];
    }
    s->n = n;
}

void tombstones_deinit(struct tombstones *t)
{
    struct intervals *s;
    for (size_t i = 0; (s = map64_next(&t->by_ref, &i)) != NULL;) {
        intervals_deinit(s);
        mem_free(s);
    }
    map64_deinit(&t->by_ref);
    *t = (struct tombstones){ 0 };
}

void tombstones_add(struct tombstones *t, uint64_t ref, struct interval i)
{
    struct intervals *s = map64_get(&t->by_ref, ref);
    if (i.mint > i.maxt)
        return;
    if (!s) {
        s = MEM_NEW(struct intervals);
        map64_put(&t->by_ref, ref, s);
    }
    intervals_add(s, i);
}

const struct intervals *tombstones_get(const struct tombstones *t, uint64_t ref)
{
    return t->by_ref.count ? map64_get(&t->by_ref, ref) : NULL;
}

size_t tombstones_count(const struct tombstones *t)
{
    size_t n = 0;
    const struct intervals *s;
    for (size_t i = 0; (s = map64_next(&t->by_ref, &i)) != NULL;)
        n += s->n;
    return n;
}

struct tombstones tombstones_clone(const struct tombstones *t)
{
    struct tombstones out = { 0 };
    const struct intervals *s;
    for (size_t i = 0; (s = map64_next(&t->by_ref, &i)) != NULL;) {
        for (size_t k = 0; k < s->n; k++)
            tombstones_add(&out, map64_key_at(&t->by_ref, i), s->v[k]);
    }
    return out;
}

/* ---- Encoding and decoding ---- */

static bool decode_entries(struct cursor c, struct tombstones *t, struct err *err)
{
    while (cursor_more(&c)) {
        uint64_t ref = take_uvarint(&c);
        int64_t mint = take_varint(&c), maxt = take_varint(&c);
        if (c.bad)
            return err_set(err, ERR_CORRUPT, "tombstones end inside an entry");
        tombstones_add(t, ref, (struct interval){ mint, maxt });
    }
    return true;
}

void tombstones_encode_body(const struct tombstones *t, struct buf *out)
{
    const struct intervals *s;
    buf_byte(out, TOMBSTONES_VERSION);
    for (size_t i = 0; (s = map64_next(&t->by_ref, &i)) != NULL;) {
        for (size_t k = 0; k < s->n; k++) {
            buf_uvarint(out, map64_key_at(&t->by_ref, i));
            buf_varint(out, s->v[k].mint);
            buf_varint(out, s->v[k].maxt);
        }
    }
}

bool tombstones_decode_body(struct str bytes, struct tombstones *t, struct err *err)
{
    if (bytes.n < 1 || bytes.p[0] != TOMBSTONES_VERSION)
        return err_set(err, ERR_CORRUPT, "invalid tombstone format");
    return decode_entries(cursor_of(bytes.p + 1, bytes.n - 1), t, err);
}

void tombstones_encode(const struct tombstones *t, struct buf *out)
{
    buf_be32(out, TOMBSTONES_MAGIC);
    size_t from = out->n + 1; /* The checksum excludes the version byte. */
    tombstones_encode_body(t, out);
    buf_be32(out, crc32c(0, out->p + from, out->n - from));
}

bool tombstones_decode(struct str bytes, struct tombstones *t, struct err *err)
{
    if (bytes.n < 9)
        return err_set(err, ERR_CORRUPT, "tombstones header: invalid size");
    if (get_be32(bytes.p) != TOMBSTONES_MAGIC)
        return err_set(err, ERR_CORRUPT, "invalid magic number %x", get_be32(bytes.p));
    if (bytes.p[4] != TOMBSTONES_VERSION)
        return err_set(err, ERR_CORRUPT, "invalid tombstone format %d", bytes.p[4]);
    if (crc32c(0, bytes.p + 5, bytes.n - 9) != get_be32(bytes.p + bytes.n - 4))
        return err_set(err, ERR_CORRUPT, "checksum did not match");
    return decode_entries(cursor_of(bytes.p + 5, bytes.n - 9), t, err);
}

bool tombstones_read(struct fs *fs, struct str dir, struct tombstones *t, struct err *err)
{
    struct buf bytes = { 0 };
    struct err read_err = { 0 };
    struct str p = PATH("%.*s/" NAME_TOMBSTONES, STR_ARG(dir));
    *t = (struct tombstones){ 0 };

    bool ok = fs_read_file(fs, p, TOMBSTONES_BYTES_MAX, &bytes, &read_err)
                  ? tombstones_decode(buf_view(&bytes), t, &read_err)
                  : read_err.code == ERR_NOT_FOUND;
    if (!ok) {
        tombstones_deinit(t);
        err_wrap(&read_err, "%.*s", STR_ARG(p));
    }

    buf_deinit(&bytes);
    return ok || err_copy(err, &read_err);
}

bool tombstones_write(struct fs *fs, struct str dir, const struct tombstones *t, struct err *err)
{
    struct buf bytes = { 0 };
    tombstones_encode(t, &bytes);
    bool ok =
        fs_replace_file(fs, PATH("%.*s/" NAME_TOMBSTONES, STR_ARG(dir)), buf_view(&bytes), err);
    buf_deinit(&bytes);
    return ok;
}
