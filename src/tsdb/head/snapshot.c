/* Chunk snapshots. At shutdown, the open chunks of the head are written to disk so that the next
 * startup does not have to replay the whole WAL. Prometheus calls this feature
 * memory-snapshot-on-shutdown.
 *
 * - S1: A snapshot is read twice: once to validate it and once to load it. A corrupt snapshot
 *   therefore changes nothing.
 * - S2: A loaded open chunk is not appended to. Its planned end is set to its last timestamp, so
 *   the next sample starts a new chunk.
 * - S3: The name of a snapshot contains the WAL position at which it was taken. It is unusable if
 *   the WAL ends before that position.
 * - S4: A complete snapshot has a tombstones record after its last series, even if nothing was
 *   deleted. Without that record, the snapshot was truncated and may lack series. */
#include "tsdb/head/head_int.h"

#include "base/log.h"
#include "base/num.h"
#include "tsdb/block/chunkenc/chunk.h"

enum { SNAPSHOT_SERIES = 1, SNAPSHOT_TOMBSTONES = 2, SNAPSHOT_EXEMPLARS = 3 };

/* The format stores four recent samples, of which only the last value is used. */
#define LAST_SAMPLES 4

/* ---- names ---- */

static bool parse_name(struct str name, struct snapshot_position *p)
{
    uint32_t segment;
    int64_t offset;
    if (!str_starts(name, STR(NAME_CHUNK_SNAPSHOT)))
        return false;
    name = str_from(name, sizeof NAME_CHUNK_SNAPSHOT - 1);
    size_t dot = str_find_byte(name, '.');
    if (dot == STR_NPOS || !name_number(str_of(name.p, dot), &segment) ||
        !num_parse_i64(str_from(name, dot + 1), 10, &offset) || offset < 0)
        return false;
    *p = (struct snapshot_position){ segment, (uint64_t)offset };
    return true;
}

static bool find_last(struct head *h, struct snapshot_position *position, struct path *path)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err ignored;
    bool found = false;
    bool listed = h->fs->list(h->fs, buf_view(&h->dir.text), &names, &ignored);

    for (rest = buf_view(&names); listed && names_next(&rest, &name);) {
        struct snapshot_position p;
        if (!parse_name(name, &p))
            continue;
        if (!found || p.segment > position->segment ||
            (p.segment == position->segment && p.offset > position->offset)) {
            found = true;
            *position = p;
            path_set(path, "%.*s/%.*s", STR_ARG(buf_view(&h->dir.text)), STR_ARG(name));
        }
    }

    buf_deinit(&names);
    return found;
}

void head_snapshots_remove(struct head *h)
{
    ASSERT(!h->o.read_only);
    struct snapshot_position position;
    struct path path = { 0 };
    struct err err = { 0 };
    while (find_last(h, &position, &path)) {
        if (!fs_remove_tree(h->fs, buf_view(&path.text), &err)) {
            log_warn("Failed to remove snapshot of the TSDB head", LOG_ERR(&err));
            break;
        }
    }
    path_deinit(&path);
}

/* ---- writing ---- */

struct writer {
    struct head *h;
    struct wal out;
    struct buf bytes, packed;
};

static bool write_record(struct writer *w, struct err *err)
{
    buf_reset(&w->packed);
    return checkpoint_put(&w->out, wal_pack(buf_view(&w->bytes), WAL_SNAPPY, &w->packed), err);
}

static void encode_open_chunk(struct buf *b, const struct head_series *s, struct arena *a)
{
    ASSERT(s->open != OPEN_NONE);
    const struct histogram_chunk *c = s->open == OPEN_HISTOGRAM ? &s->extra->histogram : NULL;
    buf_be64(b, (uint64_t)s->chunk_mint);
    buf_be64(b, (uint64_t)s->floats.t);

    if (!c) {
        buf_byte(b, CHUNK_XOR);
        size_t n = series_open_bytes(s);
        buf_uvarint(b, n);
        buf_reserve(b, n);
        series_copy_open(s, b->p + b->n);
        b->n += n;
        for (int i = 0; i < LAST_SAMPLES; i++) {
            buf_be64(b, i == LAST_SAMPLES - 1 ? (uint64_t)s->floats.t : 0);
            buf_be64(b, i == LAST_SAMPLES - 1 ? s->floats.v : 0);
        }
        return;
    }

    buf_byte(b, c->is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM);
    buf_uvarint_str(b, str_of((const char *)c->out.p, histogram_chunk_bytes(c)));
    if (c->is_float) {
        struct float_histogram last;
        histogram_chunk_last_float(c, a, &last);
        record_put_histogram(b, NULL, &last);
    } else {
        struct int_histogram last;
        histogram_chunk_last_int(c, a, &last);
        record_put_histogram(b, &last, NULL);
    }
}

static bool write_series(struct writer *w, const struct head_series *s, struct arena *a,
                         struct err *err)
{
    arena_reset(a);
    buf_reset(&w->bytes);
    buf_byte(&w->bytes, SNAPSHOT_SERIES);
    buf_be64(&w->bytes, s->ref);
    record_put_labels(&w->bytes, series_labels(w->h, s, a));
    buf_be64(&w->bytes, 0);
    buf_uvarint(&w->bytes, s->open != OPEN_NONE);
    if (s->open != OPEN_NONE)
        encode_open_chunk(&w->bytes, s, a);
    return write_record(w, err);
}

static bool write_tombstones(struct writer *w, struct err *err)
{
    struct tombstones t = { 0 };
    struct buf body = { 0 };
    const uint64_t last_ref = w->h->next_ref - 1;
    bool has_last_ref = last_ref == 0;
    for (uint32_t slot = 0, n = head_slots(w->h); slot < n; slot++) {
        const struct head_series *s = head_at(w->h, slot);
        has_last_ref |= s->ref == last_ref && atomic_load(&s->state) != SERIES_DEAD;
        for (size_t i = 0; s->ref && s->extra && i < s->extra->deleted.n; i++)
            tombstones_add(&t, s->ref, s->extra->deleted.v[i]);
    }

    /* The WAL may still have records of removed series, so their refs must not be assigned again
     * (R2 in replay.c). A tombstone that covers no sample records the highest one. */
    if (!has_last_ref)
        tombstones_add(&t, last_ref, (struct interval){ INT64_MIN, INT64_MIN });

    tombstones_encode_body(&t, &body);
    buf_reset(&w->bytes);
    buf_byte(&w->bytes, SNAPSHOT_TOMBSTONES);
    buf_uvarint_str(&w->bytes, buf_view(&body));
    buf_deinit(&body);
    tombstones_deinit(&t);
    return write_record(w, err);
}

struct exemplar_out {
    struct writer *w;
    struct err *err;
    bool ok;
};

static void write_exemplar(void *arg, struct labels series, const struct exemplar *e)
{
    struct exemplar_out *o = arg;
    struct writer *w = o->w;
    bool created;
    uint32_t slot;
    struct head_series *s = head_series_get(w->h, series, 0, false, &created, &slot);
    if (!o->ok || !s)
        return;
    buf_reset(&w->bytes);
    record_samples_begin(&w->bytes, RECORD_EXEMPLARS, s->ref, e->t);
    record_exemplar_item(&w->bytes, s->ref, e->t, s->ref, e);
    w->bytes.p[0] = SNAPSHOT_EXEMPLARS;
    o->ok = write_record(w, o->err);
}

static bool write_all(struct writer *w, struct err *err)
{
    struct arena a;
    bool ok = true;
    arena_init(&a, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(w->h); ok && slot < n; slot++) {
        const struct head_series *s = head_at(w->h, slot);
        if (s->ref && atomic_load_explicit(&s->state, memory_order_relaxed) != SERIES_DEAD)
            ok = write_series(w, s, &a, err);
    }
    arena_deinit(&a);

    struct exemplar_out o = { .w = w, .err = err, .ok = ok && write_tombstones(w, err) };
    if (o.ok)
        exemplar_ring_walk(w->h->exemplars, write_exemplar, &o);
    return o.ok;
}

bool head_snapshot_write(struct head *h, const struct snapshot_position *position, struct err *err)
{
    ASSERT(!h->has_wal); /* The WAL is closed, so nothing is written after the position (S3). */
    struct writer w = { .h = h };
    struct err ignored;
    struct str dir = buf_view(&h->dir.text);
    struct str final = PATH("%.*s/" NAME_CHUNK_SNAPSHOT "%06u.%010llu", STR_ARG(dir),
                            position->segment, (unsigned long long)position->offset);
    struct str tmp_path = PATH("%s" SUFFIX_TMP, final.p);

    bool ok = fs_remove_tree(h->fs, tmp_path, err) && wal_open(&w.out, h->fs, tmp_path, NULL, err);
    if (ok) {
        ok = write_all(&w, err);
        wal_close(&w.out);
    }

    if (ok)
        head_snapshots_remove(h);
    ok = ok && h->fs->sync_dir(h->fs, tmp_path, err) &&
         h->fs->rename(h->fs, tmp_path, final, err) && h->fs->sync_dir(h->fs, dir, err);

    /* If the removal fails too, the next startup removes the directory because of its suffix. */
    if (!ok)
        (void)!fs_remove_tree(h->fs, tmp_path, &ignored);

    buf_deinit(&w.bytes);
    buf_deinit(&w.packed);
    return ok;
}

/* ---- loading ---- */

struct loaded_series {
    uint64_t ref;
    struct labels labels;
    bool has_chunk;
    int64_t mint, maxt;
    uint8_t encoding;
    struct str bytes;
    uint64_t last_v;
};

static bool parse_series(struct cursor *c, struct arena *a, struct loaded_series *s)
{
    *s = (struct loaded_series){ .ref = take_be64(c) };
    if (!record_read_labels(c, a, &s->labels) || s->ref == 0)
        return false;

    take_be64(c);
    s->has_chunk = take_uvarint(c) != 0;
    if (!s->has_chunk)
        return !c->bad;

    s->mint = (int64_t)take_be64(c);
    s->maxt = (int64_t)take_be64(c);
    s->encoding = get_u8(c);
    s->bytes = take_str(c);

    if (s->encoding == CHUNK_XOR) {
        for (int i = 0; i < LAST_SAMPLES; i++) {
            take_be64(c);
            s->last_v = take_be64(c);
        }
    } else if (s->encoding == CHUNK_HISTOGRAM) {
        record_read_int_histogram(c, a);
    } else if (s->encoding == CHUNK_FLOAT_HISTOGRAM) {
        record_read_float_histogram(c, a);
    } else {
        return false;
    }
    return !c->bad && s->maxt >= s->mint && (uint64_t)s->maxt - (uint64_t)s->mint <= UINT32_MAX;
}

/* Returns whether the chunk decodes and has the time range that its record states. */
static bool chunk_is_valid(const struct loaded_series *s)
{
    struct columns c = { 0 };
    struct err ignored;
    bool ok = chunk_decode(s->encoding, s->bytes, INT64_MIN, INT64_MAX, &c, &ignored);
    const int64_t *t = s->encoding == CHUNK_XOR ? c.t : c.ht;
    size_t n = s->encoding == CHUNK_XOR ? c.n : c.hn;
    ok = ok && n > 0 && t[0] == s->mint && t[n - 1] == s->maxt;
    columns_deinit(&c);
    return ok;
}

/* Rebuilds the encoder state of a histogram chunk by appending its samples again. */
static void load_histogram_chunk(struct head_series *s, const struct loaded_series *l,
                                 struct arena *a)
{
    struct histogram_reader r;
    struct err ignored = { 0 };
    struct histogram_chunk *c = &series_extra(s)->histogram;
    enum reset_flag flag;
    if (!histogram_reader_init(&r, l->encoding, (const uint8_t *)l->bytes.p, l->bytes.n, a,
                               &ignored))
        return;

    for (bool first = true; histogram_reader_next(&r, &ignored); first = false) {
        struct int_histogram ih;
        struct float_histogram fh;
        struct histogram_sample sample = { .t = r.t };
        if (r.is_float) {
            histogram_reader_float(&r, &fh);
            sample.fh = &fh;
        } else {
            histogram_reader_int(&r, &ih);
            sample.h = &ih;
        }

        if (first)
            histogram_chunk_start(c, &sample, r.flag);
        else if (!histogram_chunk_append(c, &sample, &flag))
            return; /* This should not happen, because the samples came from one chunk. */
    }
    s->open = OPEN_HISTOGRAM;
}

static void load_chunk(struct head *h, struct head_series *s, const struct loaded_series *l,
                       struct arena *a)
{
    ASSERT(s->open == OPEN_NONE && s->full_count == 0);
    if (l->encoding == CHUNK_XOR) {
        chunk_buffer_write(&h->pool, &s->bytes, 0, 0, (const uint8_t *)l->bytes.p, l->bytes.n);
        s->floats = (struct xor_state){ .bits = (uint32_t)(8 * l->bytes.n),
                                        .n = (uint16_t)chunk_samples(CHUNK_XOR, l->bytes) };
        s->open = OPEN_FLOAT;
    } else {
        load_histogram_chunk(s, l, a);
    }

    s->floats.t = l->maxt;
    s->floats.v = l->last_v;
    s->chunk_mint = l->mint;
    s->next_at = l->maxt;
    s->total = (uint32_t)chunk_samples(l->encoding, l->bytes);
}

struct loader {
    struct head *h;
    struct replay *replay; /* NULL during the validation pass (S1). */
    struct arena arena;
    struct record record;
    bool has_tombstones; /* See S4. */
};

static bool load_exemplars(struct loader *l, struct str bytes)
{
    struct buf copy = { 0 };
    struct err ignored;
    buf_str(&copy, bytes);

    /* The body has the format of a WAL exemplars record; only the type byte differs. */
    copy.p[0] = RECORD_EXEMPLARS;
    bool ok = record_decode(&l->record, buf_view(&copy), &ignored);
    for (size_t i = 0; ok && l->replay && i < l->record.n; i++) {
        const struct record_exemplar *e = &l->record.exemplars[i];
        const struct head_series *s = replay_series_of(l->replay, e->ref);
        if (s)
            (void)exemplar_ring_add(l->h->exemplars, series_labels(l->h, s, &l->record.arena),
                                    &e->e, time_load(&l->h->ooo_window));
    }
    buf_deinit(&copy);
    return ok;
}

static bool load_series(struct loader *l, struct cursor *c)
{
    struct loaded_series s;
    bool created;
    uint32_t slot;
    arena_reset(&l->arena);

    if (!parse_series(c, &l->arena, &s))
        return false;
    if (!l->replay)
        return !s.has_chunk || chunk_is_valid(&s);

    struct head_series *series = head_series_get(l->h, s.labels, s.ref, true, &created, &slot);
    if (!series || head_replay_overflows(l->h))
        return false;
    if (created && s.has_chunk)
        load_chunk(l->h, series, &s, &l->arena);
    replay_loaded(l->replay, s.ref, series, slot);
    return true;
}

static bool load_tombstones(struct loader *l, struct cursor *c)
{
    struct tombstones t = { 0 };
    struct err ignored;
    struct intervals *s;
    bool ok = tombstones_decode_body(take_str(c), &t, &ignored) && !c->bad;
    for (size_t i = 0; ok && l->replay && (s = map64_next(&t.by_ref, &i)) != NULL;) {
        struct head_series *series = replay_series_of(l->replay, map64_key_at(&t.by_ref, i));
        for (size_t k = 0; series && k < s->n; k++)
            intervals_add(&series_extra(series)->deleted, s->v[k]);
    }
    tombstones_deinit(&t);
    return ok;
}

static bool load_record(struct loader *l, struct str bytes)
{
    if (bytes.n == 0)
        return false;
    struct cursor c = cursor_of(bytes.p + 1, bytes.n - 1);
    switch (bytes.p[0]) {
    case SNAPSHOT_SERIES:
        return load_series(l, &c);
    case SNAPSHOT_TOMBSTONES:
        l->has_tombstones = true;
        return load_tombstones(l, &c);
    case SNAPSHOT_EXEMPLARS:
        return load_exemplars(l, bytes);
    default:
        return false;
    }
}

static bool load_all(struct loader *l, struct str dir, struct err *err)
{
    struct wal_segments s = { 0 };
    struct wal_reader r;
    struct str bytes;
    bool got, ok = wal_segments_list(l->h->fs, dir, &s, err) &&
                   (s.n > 0 || err_set(err, ERR_CORRUPT, "no segments")) &&
                   wal_reader_open(&r, l->h->fs, dir, s.v[0], s.v[s.n - 1], 0, err);
    if (ok) {
        while (ok && (ok = wal_reader_next(&r, &bytes, &got, err)) && got)
            ok = load_record(l, bytes) || err_set(err, ERR_CORRUPT, "a record does not decode");
        wal_reader_close(&r);
    }
    wal_segments_deinit(&s);
    return ok && (l->has_tombstones || err_set(err, ERR_CORRUPT, "the snapshot is incomplete"));
}

static bool wal_reaches(struct head *h, const struct snapshot_position *p)
{
    struct wal_segments s = { 0 };
    struct err ignored;
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(buf_view(&h->dir.text)));
    bool ok = wal_segments_list(h->fs, dir, &s, &ignored) &&
              (s.n > 0 ? s.v[s.n - 1] + 1 : 0) >= p->segment;
    wal_segments_deinit(&s);
    return ok;
}

bool head_snapshot_load(struct head *h, struct replay *r, bool *loaded,
                        struct snapshot_position *from, struct err *err)
{
    ASSERT(h->opening && h->series_count == 0);
    struct path path = { 0 };
    struct err cause = { 0 };
    struct loader l = { .h = h };
    *loaded = false;
    if (!h->o.snapshot_on_shutdown || !find_last(h, from, &path))
        return true;

    arena_init(&l.arena, ARENA_NO_LIMIT);
    struct str dir = buf_view(&path.text);
    if (!wal_reaches(h, from)) {
        log_warn("Removing snapshot of the TSDB head that is newer than the WAL",
                 LOG_STR("dir", dir));
        if (!h->o.read_only)
            head_snapshots_remove(h);
    } else if (!load_all(&l, dir, &cause)) {
        log_warn("Failed to load snapshot of the TSDB head, replaying the whole WAL",
                 LOG_STR("dir", dir), LOG_ERR(&cause));
    } else {
        l.replay = r;
        *loaded = load_all(&l, dir, err) || err_wrap(err, "load chunk snapshot");
    }

    arena_deinit(&l.arena);
    record_deinit(&l.record);
    path_deinit(&path);
    return *loaded || !l.replay;
}
