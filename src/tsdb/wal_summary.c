/* Encodes, decodes and reads WAL segment summaries.
 *
 * - O1: The reader proceeds in time windows, because remote write receivers reject samples that are
 *   much older than the newest they have.
 * - O2: Within a window, series are ordered by metric name and then by labels. A batch is a run of
 *   floats or of histograms of one series. Its position consists of the window number and its index
 *   in the window, and does not depend on whether the samples are in the head or in a block.
 * - O3: Remote write may not request the next batch for a day. Batches are therefore prepared in
 *   groups of limited size, and the querier is closed after each group. */
#include "tsdb/wal_summary_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "tsdb/block/bytes.h"
#include "tsdb/wal/times_int.h"

#include <stdlib.h>

#define MAGIC       "tocsinO1"
#define WINDOW_MS   (10 * 60 * 1000)
#define WINDOWS_MAX 65536 /* Windows become longer if a segment spans more than about a year. */
#define GROUP_BYTES (24u << 20)
/* Set in the offsets of a summary, so that they sort after those of real records. */
#define POSITION_MARK (UINT64_C(1) << 63)

_Static_assert(sizeof MAGIC - 1 + sizeof(int64_t) == WAL_SUMMARY_HEADER_BYTES,
               "the magic and the newest time");

void wal_summary_add(struct wal_summary *o, struct wal_summary_series s)
{
    MEM_RESERVE(o->v, o->capacity, o->n + 1);
    o->v[o->n++] = s;
}

void wal_summary_deinit(struct wal_summary *o)
{
    mem_free(o->v);
    *o = (struct wal_summary){ 0 };
}

static struct wal_bounds bounds_of(const struct wal_summary *o)
{
    struct wal_bounds b = WAL_BOUNDS_NONE;
    for (size_t i = 0; i < o->n; i++) {
        wal_bounds_add(&b, o->v[i].first);
        wal_bounds_add(&b, o->v[i].last);
    }
    return b;
}

/* ---- file format ---- */

void wal_summary_encode(const struct wal_summary *o, struct buf *out)
{
    struct wal_summary_series before = { 0 };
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

bool wal_summary_decode(struct str bytes, struct wal_summary *out, struct err *err)
{
    struct wal_summary_series s = { 0 };
    *out = (struct wal_summary){ 0 };
    if (bytes.n < WAL_SUMMARY_HEADER_BYTES + 4 || !str_starts(bytes, STR(MAGIC)))
        return err_set(err, ERR_CORRUPT, "not a WAL segment summary");

    struct cursor c =
        cursor_of(bytes.p + WAL_SUMMARY_HEADER_BYTES, bytes.n - WAL_SUMMARY_HEADER_BYTES - 4);
    while (cursor_more(&c)) {
        s.labels = take_be64(&c);
        s.ref += (uint64_t)take_varint(&c);
        s.first = (int64_t)((uint64_t)s.first + (uint64_t)take_varint(&c));
        s.last = (int64_t)((uint64_t)s.last + (uint64_t)take_varint(&c));
        wal_summary_add(out, s);
    }

    if (!c.bad && crc32c(0, bytes.p, bytes.n - 4) == get_be32(bytes.p + bytes.n - 4))
        return true;
    wal_summary_deinit(out);
    return err_set(err, ERR_CORRUPT, "WAL segment summary is corrupt");
}

int64_t wal_summary_newest(const uint8_t head[WAL_SUMMARY_HEADER_BYTES])
{
    return (int64_t)get_be64(head + sizeof MAGIC - 1);
}

/* ---- reading ---- */

struct queued_batch {
    struct queued_batch *next;
    struct tail_batch batch;
};

struct wal_summary_reader {
    struct storage *storage;
    struct wal_summary summary; /* Sorted by label fingerprint, then by time. */
    struct wal_bounds all;
    bool series_only;

    /* `from` is where to resume; the other is the position of the next batch to prepare. */
    struct tail_position from, position;

    uint64_t window_ms, windows, next_window;
    struct wal_bounds window;
    struct arena names_memory;
    struct strs names;   /* The metric names in this window that are not finished yet. */
    struct labels after; /* The last series that was read of the first of those metrics; owned. */

    struct arena group;
    struct queued_batch *first, **end;
    struct columns columns;
};

static int compare_entries(const void *x, const void *y)
{
    const struct wal_summary_series *a = x, *b = y;
    if (a->labels != b->labels)
        return a->labels < b->labels ? -1 : 1;
    return a->first < b->first ? -1 : a->first > b->first;
}

struct wal_summary_reader *wal_summary_reader_new(struct storage *st, struct wal_summary *o,
                                                  uint32_t segment,
                                                  const struct tail_position *from)
{
    struct wal_summary_reader *r = MEM_NEW(struct wal_summary_reader);
    *r = (struct wal_summary_reader){ .storage = st,
                                      .summary = *o,
                                      .all = bounds_of(o),
                                      .series_only = !from,
                                      .position.segment = segment };
    *o = (struct wal_summary){ 0 };
    arena_init(&r->names_memory, ARENA_NO_LIMIT);
    arena_init(&r->group, ARENA_NO_LIMIT);
    if (r->summary.n == 0)
        return r;

    qsort(r->summary.v, r->summary.n, sizeof *r->summary.v, compare_entries);
    uint64_t span = (uint64_t)r->all.maxt - (uint64_t)r->all.mint;
    r->window_ms = span / WINDOWS_MAX > WINDOW_MS ? span / WINDOWS_MAX : WINDOW_MS;
    r->windows = from ? span / r->window_ms + 1 : 1;
    ASSERT(r->windows <= WINDOWS_MAX + 1); /* The window number must fit into a position (O2). */

    if (from && from->segment == segment && from->offset >= POSITION_MARK) {
        r->from = *from;
        r->next_window = (from->offset - POSITION_MARK) >> 32;
    }
    return r;
}

void wal_summary_reader_free(struct wal_summary_reader *r)
{
    if (!r)
        return;
    wal_summary_deinit(&r->summary);
    arena_deinit(&r->names_memory);
    arena_deinit(&r->group);
    labels_free(r->after);
    columns_deinit(&r->columns);
    mem_free(r);
}

static bool begin_window(struct wal_summary_reader *r, struct err *err)
{
    ASSERT(r->next_window < r->windows && r->names.n == 0); /* O1 */
    struct querier *q;

    uint64_t number = r->next_window++, mint = (uint64_t)r->all.mint + number * r->window_ms;
    r->window = (struct wal_bounds){ (int64_t)mint, r->next_window == r->windows
                                                        ? r->all.maxt
                                                        : (int64_t)(mint + r->window_ms - 1) };
    r->position.offset = r->series_only ? 0 : POSITION_MARK | number << 32;
    arena_reset(&r->names_memory);

    if (!storage_querier(r->storage, &r->names_memory, r->window.mint, r->window.maxt, &q, err))
        return false;

    bool ok = querier_label_values(q, STR("__name__"), NULL, 0, &r->names, err);
    for (size_t i = 0; ok && i < r->names.n; i++)
        r->names.v[i] = arena_str(&r->names_memory, r->names.v[i]);
    querier_close(q);
    return ok;
}

/* Creates the next batch, containing its series. It is queued unless it lies before the resume
 * position. */
static struct tail_batch *add_batch(struct wal_summary_reader *r, uint64_t ref, struct labels ls)
{
    struct queued_batch *m = ARENA_NEW(&r->group, struct queued_batch);
    struct tail_series *series = ARENA_NEW(&r->group, struct tail_series);
    *series = (struct tail_series){ ref, labels_copy(&r->group, ls) };
    m->batch = (struct tail_batch){
        .series = series, .series_count = 1, .segment = r->position.segment, .at = r->position
    };

    r->position.offset += !r->series_only;
    m->batch.next = r->position;
    if (tail_position_cmp(m->batch.at, r->from) >= 0) {
        *r->end = m;
        r->end = &m->next;
    }
    return &m->batch;
}

/* Splits the samples in r->columns into alternating batches of floats and of histograms, in time
 * order. */
static void add_runs(struct wal_summary_reader *r, uint64_t ref, struct labels ls)
{
    const struct columns *c = &r->columns;
    struct tail_sample *floats = arena_alloc_array(&r->group, c->n, sizeof *floats);
    struct tail_histogram *histograms = arena_alloc_array(&r->group, c->hn, sizeof *histograms);
    for (size_t f = 0, h = 0; f < c->n || h < c->hn;) {
        struct tail_batch *b = add_batch(r, ref, ls);
        b->samples = floats + f;
        b->histograms = histograms + h;
        for (; f < c->n && (h == c->hn || c->t[f] <= c->ht[h]); f++, b->samples_count++)
            floats[f] = (struct tail_sample){ ref, c->t[f], c->v[f] };
        for (; b->samples_count == 0 && h < c->hn && (f == c->n || c->ht[h] < c->t[f]);
             h++, b->histograms_count++) {
            struct float_histogram *fh = ARENA_NEW(&r->group, struct float_histogram);
            float_histogram_copy(&r->group, c->h[h], fh);
            histograms[h] = (struct tail_histogram){ .ref = ref, .t = c->ht[h], .fh = fh };
        }
        ASSERT((b->samples_count == 0) != (b->histograms_count == 0)); /* O2 */
    }
}

/* Returns the index of the first entry whose fingerprint is not less than `labels`. A series that
 * was removed and created again has two entries with different refs. */
static size_t lower_bound(const struct wal_summary *o, fingerprint labels)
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

static bool add_series(struct wal_summary_reader *r, struct series *s, struct err *err)
{
    const struct wal_summary *o = &r->summary;
    fingerprint labels = labels_fingerprint(s->labels);
    for (size_t i = lower_bound(o, labels); i < o->n && o->v[i].labels == labels; i++) {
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

/* Continues with the first remaining metric until it is finished or the group is full. */
static bool add_metric(struct wal_summary_reader *r, struct querier *q, struct err *err)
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
    } while (s && r->group.used_bytes < GROUP_BYTES);

    labels_free(r->after);
    r->after = s ? labels_dup(s->labels) : (struct labels){ 0 };
    if (!s)
        r->names = (struct strs){ r->names.v + 1, r->names.n - 1 };
    return true;
}

static bool prepare_group(struct wal_summary_reader *r, struct err *err)
{
    ASSERT(!r->first); /* The previous group must have been consumed (O3). */
    struct arena a;
    struct querier *q;
    arena_reset(&r->group);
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

bool wal_summary_reader_next(struct wal_summary_reader *r, struct tail_batch *out, bool *got,
                             struct err *err)
{
    *got = r->first || r->names.n || r->next_window < r->windows;
    if (*got && !r->first && !(r->names.n ? prepare_group(r, err) : begin_window(r, err)))
        return false;

    *out = r->first ? r->first->batch
                    : (struct tail_batch){ .segment = r->position.segment,
                                           .at = r->position,
                                           .next = r->position };
    r->first = r->first ? r->first->next : NULL;
    return true;
}
