/* O1  Time is read in windows, because receivers refuse what is much older than the newest that they have.
 * O2  In a window series come by name, then by labels. A batch is a run of floats or of histograms of one series, and its place is made
 *     of the window and its number in it. That does not depend on whether the head or a block has the samples.
 * O3  A far end may take a day to ask for the next batch, so batches are made a piece at a time and the querier is closed. */
#include "tsdb/wal_summary_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "tsdb/block/bytes.h"
#include "tsdb/wal/times_int.h"

#include <stdlib.h>

#define MAGIC       "tocsinO1"
#define WINDOW_MS   (10 * 60 * 1000)
#define WINDOWS_MAX 65536 /* they become longer if a segment spans more than a year */
#define PIECE_BYTES (24u << 20)
#define PLACE_MARK  (UINT64_C(1) << 63)

_Static_assert(sizeof MAGIC - 1 + sizeof(int64_t) == OUTLINE_HEAD_BYTES,
               "the magic and the newest time");

void outline_add(struct outline *o, struct outline_series s)
{
    MEM_RESERVE(o->v, o->capacity, o->n + 1);
    o->v[o->n++] = s;
}

void outline_deinit(struct outline *o)
{
    mem_free(o->v);
    *o = (struct outline){ 0 };
}

static struct wal_bounds bounds_of(const struct outline *o)
{
    struct wal_bounds b = WAL_BOUNDS_NONE;
    for (size_t i = 0; i < o->n; i++) {
        wal_bounds_add(&b, o->v[i].first);
        wal_bounds_add(&b, o->v[i].last);
    }
    return b;
}

/* ---- bytes ---- */

void outline_encode(const struct outline *o, struct buf *out)
{
    struct outline_series before = { 0 };
    size_t from = out->n;
    buf_c(out, MAGIC);
    buf_be64(out, (uint64_t)bounds_of(o).maxt);
    for (size_t i = 0; i < o->n; before = o->v[i++]) {
        buf_be64(out, o->v[i].labels);
        buf_varint(out, (int64_t)(o->v[i].ref - before.ref));
        buf_varint(out, (int64_t)((uint64_t)o->v[i].first - (uint64_t)before.first));
        buf_varint(out, (int64_t)((uint64_t)o->v[i].last - (uint64_t)before.last));
    }
    buf_be32(out, crc32c(0, out->p + from, out->n - from));
}

bool outline_decode(struct str bytes, struct outline *out, struct err *err)
{
    struct outline_series s = { 0 };
    *out = (struct outline){ 0 };
    if (bytes.n < OUTLINE_HEAD_BYTES + 4 || !str_starts(bytes, STR(MAGIC)))
        return err_set(err, ERR_CORRUPT, "not the outline of a segment");
    struct cursor c = cursor_of(bytes.p + OUTLINE_HEAD_BYTES, bytes.n - OUTLINE_HEAD_BYTES - 4);
    while (cursor_more(&c)) {
        s.labels = take_be64(&c);
        s.ref += (uint64_t)take_varint(&c);
        s.first = (int64_t)((uint64_t)s.first + (uint64_t)take_varint(&c));
        s.last = (int64_t)((uint64_t)s.last + (uint64_t)take_varint(&c));
        outline_add(out, s);
    }
    if (!c.bad && crc32c(0, bytes.p, bytes.n - 4) == get_be32(bytes.p + bytes.n - 4))
        return true;
    outline_deinit(out);
    return err_set(err, ERR_CORRUPT, "the outline of a segment is damaged");
}

int64_t outline_newest(const uint8_t head[OUTLINE_HEAD_BYTES])
{
    return (int64_t)get_be64(head + sizeof MAGIC - 1);
}

/* ---- reading ---- */

struct made_batch {
    struct made_batch *next;
    struct tail_batch batch;
};

struct outline_reader {
    struct storage *storage;
    struct outline outline; /* by labels, then time */
    struct wal_bounds all;
    bool series_only;
    struct tail_place from, place; /* place: of the next batch that is made */

    uint64_t window_ms, windows, next_window;
    struct wal_bounds window;
    struct arena names_memory;
    struct strs names;   /* of the window's metrics that are not through */
    struct labels after; /* the last series that was read of the first of them; owned */

    struct arena piece;
    struct made_batch *first, **end;
    struct columns columns;
};

static int by_labels(const void *x, const void *y)
{
    const struct outline_series *a = x, *b = y;
    if (a->labels != b->labels)
        return a->labels < b->labels ? -1 : 1;
    return a->first < b->first ? -1 : a->first > b->first;
}

struct outline_reader *outline_reader_new(struct storage *st, struct outline *o, uint32_t segment,
                                          const struct tail_place *from)
{
    struct outline_reader *r = MEM_NEW(struct outline_reader);
    *r = (struct outline_reader){ .storage = st,
                                  .outline = *o,
                                  .all = bounds_of(o),
                                  .series_only = !from,
                                  .place.segment = segment };
    *o = (struct outline){ 0 };
    arena_init(&r->names_memory, ARENA_NO_LIMIT);
    arena_init(&r->piece, ARENA_NO_LIMIT);
    if (r->outline.n == 0)
        return r;
    qsort(r->outline.v, r->outline.n, sizeof *r->outline.v, by_labels);
    uint64_t span = (uint64_t)r->all.maxt - (uint64_t)r->all.mint;
    r->window_ms = span / WINDOWS_MAX > WINDOW_MS ? span / WINDOWS_MAX : WINDOW_MS;
    r->windows = from ? span / r->window_ms + 1 : 1;
    ASSERT(r->windows <= WINDOWS_MAX + 1); /* O2: their numbers fit a place */
    if (from && from->segment == segment && from->offset >= PLACE_MARK) {
        r->from = *from;
        r->next_window = (from->offset - PLACE_MARK) >> 32;
    }
    return r;
}

void outline_reader_free(struct outline_reader *r)
{
    if (!r)
        return;
    outline_deinit(&r->outline);
    arena_deinit(&r->names_memory);
    arena_deinit(&r->piece);
    labels_free(r->after);
    columns_deinit(&r->columns);
    mem_free(r);
}

static bool begin_window(struct outline_reader *r, struct err *err)
{
    ASSERT(r->next_window < r->windows && r->names.n == 0); /* O1 */
    struct querier *q;
    uint64_t number = r->next_window++, mint = (uint64_t)r->all.mint + number * r->window_ms;
    r->window = (struct wal_bounds){ (int64_t)mint, r->next_window == r->windows
                                                        ? r->all.maxt
                                                        : (int64_t)(mint + r->window_ms - 1) };
    r->place.offset = r->series_only ? 0 : PLACE_MARK | number << 32;
    arena_reset(&r->names_memory);
    if (!storage_querier(r->storage, &r->names_memory, r->window.mint, r->window.maxt, &q, err))
        return false;
    bool ok = querier_label_values(q, STR("__name__"), NULL, 0, &r->names, err);
    for (size_t i = 0; ok && i < r->names.n; i++)
        r->names.v[i] = arena_str(&r->names_memory, r->names.v[i]);
    querier_close(q);
    return ok;
}

/* The next batch, with its series. */
static struct tail_batch *add_batch(struct outline_reader *r, uint64_t ref, struct labels ls)
{
    struct made_batch *m = ARENA_NEW(&r->piece, struct made_batch);
    struct tail_series *series = ARENA_NEW(&r->piece, struct tail_series);
    *series = (struct tail_series){ ref, labels_copy(&r->piece, ls) };
    m->batch = (struct tail_batch){
        .series = series, .series_count = 1, .segment = r->place.segment, .at = r->place
    };
    r->place.offset += !r->series_only;
    m->batch.next = r->place;
    if (tail_place_cmp(m->batch.at, r->from) >= 0) {
        *r->end = m;
        r->end = &m->next;
    }
    return &m->batch;
}

static void add_runs(struct outline_reader *r, uint64_t ref, struct labels ls)
{
    const struct columns *c = &r->columns;
    struct tail_sample *floats = arena_alloc_array(&r->piece, c->n, sizeof *floats);
    struct tail_histogram *histograms = arena_alloc_array(&r->piece, c->hn, sizeof *histograms);
    for (size_t f = 0, h = 0; f < c->n || h < c->hn;) {
        struct tail_batch *b = add_batch(r, ref, ls);
        b->samples = floats + f;
        b->histograms = histograms + h;
        for (; f < c->n && (h == c->hn || c->t[f] <= c->ht[h]); f++, b->samples_count++)
            floats[f] = (struct tail_sample){ ref, c->t[f], c->v[f] };
        for (; b->samples_count == 0 && h < c->hn && (f == c->n || c->ht[h] < c->t[f]);
             h++, b->histograms_count++) {
            struct float_histogram *fh = ARENA_NEW(&r->piece, struct float_histogram);
            float_histogram_copy(&r->piece, c->h[h], fh);
            histograms[h] = (struct tail_histogram){ .ref = ref, .t = c->ht[h], .fh = fh };
        }
        ASSERT((b->samples_count == 0) != (b->histograms_count == 0)); /* O2 */
    }
}

/* The first that is not below these labels. A series that ended and came back is there under two references. */
static size_t search(const struct outline *o, fingerprint labels)
{
    size_t low = 0;
    for (size_t high = o->n; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (o->v[middle].labels < labels)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool add_series(struct outline_reader *r, struct series *s, struct err *err)
{
    const struct outline *o = &r->outline;
    fingerprint labels = labels_fingerprint(s->labels);
    for (size_t i = search(o, labels); i < o->n && o->v[i].labels == labels; i++) {
        int64_t mint = o->v[i].first > r->window.mint ? o->v[i].first : r->window.mint;
        int64_t maxt = o->v[i].last < r->window.maxt ? o->v[i].last : r->window.maxt;
        if (r->series_only) {
            add_batch(r, o->v[i].ref, s->labels);
        } else if (mint <= maxt) {
            columns_reset(&r->columns);
            if (!series_read(s, mint, maxt, &r->columns, err))
                return false;
            add_runs(r, o->v[i].ref, s->labels);
        }
    }
    return true;
}

/* Goes on with the first metric until that is through or the piece is full. */
static bool add_metric(struct outline_reader *r, struct querier *q, struct err *err)
{
    ASSERT(r->names.n > 0);
    struct matcher name = { .op = MATCH_EQ, .name = STR("__name__"), .value = r->names.v[0] };
    const struct matchers ms = { &name, 1 };
    struct series_set *set;
    struct series *s;
    if (!querier_select(q, &ms, NULL, &set, err))
        return false;
    do {
        if (!series_set_next(set, &s, err) ||
            (s && labels_cmp_prometheus(s->labels, r->after) > 0 && !add_series(r, s, err)))
            return false;
    } while (s && r->piece.used_bytes < PIECE_BYTES);
    labels_free(r->after);
    r->after = s ? labels_dup(s->labels) : (struct labels){ 0 };
    if (!s)
        r->names = (struct strs){ r->names.v + 1, r->names.n - 1 };
    return true;
}

static bool make_piece(struct outline_reader *r, struct err *err)
{
    ASSERT(!r->first); /* O3: the piece before is through */
    struct arena a;
    struct querier *q;
    arena_reset(&r->piece);
    r->end = &r->first;
    arena_init(&a, ARENA_NO_LIMIT);
    bool ok = storage_querier(r->storage, &a, r->window.mint, r->window.maxt, &q, err);
    if (ok) {
        ok = add_metric(r, q, err);
        querier_close(q);
    }
    arena_deinit(&a);
    return ok;
}

bool outline_reader_next(struct outline_reader *r, struct tail_batch *out, bool *got,
                         struct err *err)
{
    *got = r->first || r->names.n || r->next_window < r->windows;
    if (*got && !r->first && !(r->names.n ? make_piece(r, err) : begin_window(r, err)))
        return false;
    *out =
        r->first
            ? r->first->batch
            : (struct tail_batch){ .segment = r->place.segment, .at = r->place, .next = r->place };
    r->first = r->first ? r->first->next : NULL;
    return true;
}
