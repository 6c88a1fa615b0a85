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
    if (dot == STR_NPOS || !file_name_number(str_of(name.p, dot), &segment) ||
        !num_parse_i64(str_from(name, dot + 1), 10, &offset) || offset < 0)
        return false;
    *p = (struct snapshot_position){ segment, (uint64_t)offset };
    return true;
}

static bool find_last(struct head *head, struct snapshot_position *position, struct path *path)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err ignored;
    bool found = false;
    bool listed = head->fs->list(head->fs, buf_view(&head->dir.text), &names, &ignored);

    for (rest = buf_view(&names); listed && file_names_next(&rest, &name);) {
        struct snapshot_position p;
        if (!parse_name(name, &p))
            continue;
        if (!found || p.segment > position->segment ||
            (p.segment == position->segment && p.offset > position->offset)) {
            found = true;
            *position = p;
            path_set(path, "%.*s/%.*s", STR_ARG(buf_view(&head->dir.text)), STR_ARG(name));
        }
    }

    buf_deinit(&names);
    return found;
}

void head_snapshots_remove(struct head *head)
{
    ASSERT(!head->options.read_only);
    struct snapshot_position position;
    struct path path = { 0 };
    struct err err = { 0 };
    while (find_last(head, &position, &path)) {
        if (!fs_remove_tree(head->fs, buf_view(&path.text), &err)) {
            log_warn("Failed to remove snapshot of the TSDB head", LOG_ERR(&err));
            break;
        }
    }
    path_deinit(&path);
}

/* ---- writing ---- */

struct writer {
    struct head *head;
    struct wal out;
    struct buf bytes, packed;
};

static bool write_record(struct writer *writer, struct err *err)
{
    buf_reset(&writer->packed);
    return checkpoint_put(&writer->out,
                          wal_pack(buf_view(&writer->bytes), WAL_SNAPPY, &writer->packed), err);
}

/* Appends the time range, the encoding and the bytes of the open chunk, followed by its last
 * sample. */
static void encode_open_chunk(struct buf *out, const struct head_series *series,
                              struct arena *arena)
{
    ASSERT(series->open != OPEN_NONE);
    const struct histogram_chunk *chunk =
        series->open == OPEN_HISTOGRAM ? &series->extra->histogram : NULL;
    buf_be64(out, (uint64_t)series->chunk_mint);
    buf_be64(out, (uint64_t)series->floats.t);

    if (!chunk) {
        buf_byte(out, CHUNK_XOR);
        size_t n = series_open_bytes(series);
        buf_uvarint(out, n);
        buf_reserve(out, n);
        series_copy_open(series, out->p + out->n);
        out->n += n;
        for (int i = 0; i < LAST_SAMPLES; i++) {
            buf_be64(out, i == LAST_SAMPLES - 1 ? (uint64_t)series->floats.t : 0);
            buf_be64(out, i == LAST_SAMPLES - 1 ? series->floats.v : 0);
        }
        return;
    }

    buf_byte(out, chunk->is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM);
    buf_uvarint_str(out, str_of((const char *)chunk->out.p, histogram_chunk_bytes(chunk)));
    if (chunk->is_float) {
        struct float_histogram last;
        histogram_chunk_last_float(chunk, arena, &last);
        record_put_histogram(out, NULL, &last);
    } else {
        struct int_histogram last;
        histogram_chunk_last_int(chunk, arena, &last);
        record_put_histogram(out, &last, NULL);
    }
}

static bool write_series(struct writer *writer, const struct head_series *series,
                         struct arena *arena, struct err *err)
{
    arena_reset(arena);
    buf_reset(&writer->bytes);
    buf_byte(&writer->bytes, SNAPSHOT_SERIES);
    buf_be64(&writer->bytes, series->ref);
    record_put_labels(&writer->bytes, series_labels(writer->head, series, arena));
    buf_be64(&writer->bytes, 0); /* An unused field of the format. */
    buf_uvarint(&writer->bytes, series->open != OPEN_NONE);
    if (series->open != OPEN_NONE)
        encode_open_chunk(&writer->bytes, series, arena);
    return write_record(writer, err);
}

static bool write_tombstones(struct writer *writer, struct err *err)
{
    struct tombstones tombstones = { 0 };
    struct buf body = { 0 };
    const uint64_t last_ref = writer->head->next_ref - 1;
    bool has_last_ref = last_ref == 0;
    for (uint32_t slot = 0, n = head_slots(writer->head); slot < n; slot++) {
        const struct head_series *series = head_at(writer->head, slot);
        has_last_ref |= series->ref == last_ref && atomic_load(&series->state) != SERIES_DEAD;
        for (size_t i = 0; series->ref && series->extra && i < series->extra->deleted.n; i++)
            tombstones_add(&tombstones, series->ref, series->extra->deleted.v[i]);
    }

    /* The WAL may still have records of removed series, so their refs must not be assigned again
     * (R2 in replay.c). A tombstone that covers no sample records the highest one. */
    if (!has_last_ref)
        tombstones_add(&tombstones, last_ref, (struct interval){ INT64_MIN, INT64_MIN });

    tombstones_encode_body(&tombstones, &body);
    buf_reset(&writer->bytes);
    buf_byte(&writer->bytes, SNAPSHOT_TOMBSTONES);
    buf_uvarint_str(&writer->bytes, buf_view(&body));
    buf_deinit(&body);
    tombstones_deinit(&tombstones);
    return write_record(writer, err);
}

struct exemplar_out {
    struct writer *writer;
    struct err *err;
    bool ok;
};

static void write_exemplar(void *arg, struct labels series, const struct exemplar *exemplar)
{
    struct exemplar_out *out = arg;
    struct writer *writer = out->writer;
    bool created;
    uint32_t slot;
    struct head_series *s =
        head_series_get(writer->head, series, /*ref=*/0, /*create=*/false, &created, &slot);
    if (!out->ok || !s)
        return;
    buf_reset(&writer->bytes);
    record_samples_begin(&writer->bytes, RECORD_EXEMPLARS, s->ref, exemplar->t);
    record_exemplar_item(&writer->bytes, s->ref, exemplar->t, s->ref, exemplar);

    /* The body has the format of a WAL exemplars record; only the type byte differs. */
    writer->bytes.p[0] = SNAPSHOT_EXEMPLARS;
    out->ok = write_record(writer, out->err);
}

static bool write_all(struct writer *writer, struct err *err)
{
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(writer->head); ok && slot < n; slot++) {
        const struct head_series *series = head_at(writer->head, slot);
        if (series->ref &&
            atomic_load_explicit(&series->state, memory_order_relaxed) != SERIES_DEAD)
            ok = write_series(writer, series, &arena, err);
    }
    arena_deinit(&arena);

    struct exemplar_out out = { .writer = writer,
                                .err = err,
                                .ok = ok && write_tombstones(writer, err) };
    if (out.ok)
        exemplar_ring_walk(writer->head->exemplars, write_exemplar, &out);
    return out.ok;
}

bool head_snapshot_write(struct head *head, const struct snapshot_position *position,
                         struct err *err)
{
    ASSERT(!head->has_wal); /* The WAL is closed, so nothing is written after the position (S3). */
    struct writer writer = { .head = head };
    struct err ignored;
    struct str dir = buf_view(&head->dir.text);
    struct str final = PATH("%.*s/" NAME_CHUNK_SNAPSHOT "%06u.%010llu", STR_ARG(dir),
                            position->segment, (unsigned long long)position->offset);
    struct str tmp_path = PATH("%s" SUFFIX_TMP, final.p);

    bool ok = fs_remove_tree(head->fs, tmp_path, err) &&
              wal_open(&writer.out, head->fs, tmp_path, /*options=*/NULL, err);
    if (ok) {
        ok = write_all(&writer, err);
        wal_close(&writer.out);
    }

    if (ok)
        head_snapshots_remove(head);
    ok = ok && head->fs->sync_dir(head->fs, tmp_path, err) &&
         head->fs->rename(head->fs, tmp_path, final, err) && head->fs->sync_dir(head->fs, dir, err);

    /* If the removal fails too, the next startup removes the directory because of its suffix. */
    if (!ok)
        (void)!fs_remove_tree(head->fs, tmp_path, &ignored);

    buf_deinit(&writer.bytes);
    buf_deinit(&writer.packed);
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

/* Parses the record that write_series() writes. Returns false if it is malformed. */
static bool parse_series(struct cursor *c, struct arena *arena, struct loaded_series *loaded)
{
    *loaded = (struct loaded_series){ .ref = take_be64(c) };
    if (!record_read_labels(c, arena, &loaded->labels) || loaded->ref == 0)
        return false;

    take_be64(c); /* An unused field of the format. */
    loaded->has_chunk = take_uvarint(c) != 0;
    if (!loaded->has_chunk)
        return !c->bad;

    loaded->mint = (int64_t)take_be64(c);
    loaded->maxt = (int64_t)take_be64(c);
    loaded->encoding = get_u8(c);
    loaded->bytes = take_str(c);

    /* The most recent samples follow the chunk. Only the last float value is needed; the timestamps
     * and histograms are read to skip them. */
    if (loaded->encoding == CHUNK_XOR) {
        for (int i = 0; i < LAST_SAMPLES; i++) {
            take_be64(c);
            loaded->last_v = take_be64(c);
        }
    } else if (loaded->encoding == CHUNK_HISTOGRAM) {
        record_read_int_histogram(c, arena);
    } else if (loaded->encoding == CHUNK_FLOAT_HISTOGRAM) {
        record_read_float_histogram(c, arena);
    } else {
        return false;
    }
    return !c->bad && loaded->maxt >= loaded->mint &&
           (uint64_t)loaded->maxt - (uint64_t)loaded->mint <= UINT32_MAX;
}

/* Returns whether the chunk decodes and has the time range that its record states. */
static bool chunk_is_valid(const struct loaded_series *loaded)
{
    struct columns c = { 0 };
    struct err ignored;
    bool ok = chunk_decode(loaded->encoding, loaded->bytes, INT64_MIN, INT64_MAX, &c, &ignored);
    const int64_t *t = loaded->encoding == CHUNK_XOR ? c.t : c.ht;
    size_t n = loaded->encoding == CHUNK_XOR ? c.n : c.hn;
    ok = ok && n > 0 && t[0] == loaded->mint && t[n - 1] == loaded->maxt;
    columns_deinit(&c);
    return ok;
}

/* Rebuilds the encoder state of a histogram chunk by appending its samples again. */
static void load_histogram_chunk(struct head_series *series, const struct loaded_series *loaded,
                                 struct arena *arena)
{
    struct histogram_reader reader;
    struct err ignored = { 0 };
    struct histogram_chunk *chunk = &series_extra(series)->histogram;
    enum reset_flag flag;
    if (!histogram_reader_init(&reader, loaded->encoding, (const uint8_t *)loaded->bytes.p,
                               loaded->bytes.n, arena, &ignored))
        return;

    for (bool first = true; histogram_reader_next(&reader, &ignored); first = false) {
        struct int_histogram ih;
        struct float_histogram fh;
        struct histogram_sample sample = { .t = reader.t };
        if (reader.is_float) {
            histogram_reader_float(&reader, &fh);
            sample.fh = &fh;
        } else {
            histogram_reader_int(&reader, &ih);
            sample.h = &ih;
        }

        if (first)
            histogram_chunk_start(chunk, &sample, reader.flag);
        else if (!histogram_chunk_append(chunk, &sample, &flag))
            return; /* This should not happen, because the samples came from one chunk. */
    }
    series->open = OPEN_HISTOGRAM;
}

static void load_chunk(struct head *head, struct head_series *series,
                       const struct loaded_series *loaded, struct arena *arena)
{
    ASSERT(series->open == OPEN_NONE && series->full_count == 0);
    if (loaded->encoding == CHUNK_XOR) {
        chunk_buffer_write(&head->pool, &series->bytes, /*length=*/0, /*at=*/0,
                           (const uint8_t *)loaded->bytes.p, loaded->bytes.n);
        series->floats =
            (struct xor_state){ .bits = (uint32_t)(8 * loaded->bytes.n),
                                .n = (uint16_t)chunk_samples(CHUNK_XOR, loaded->bytes) };
        series->open = OPEN_FLOAT;
    } else {
        load_histogram_chunk(series, loaded, arena);
    }

    series->floats.t = loaded->maxt;
    series->floats.v = loaded->last_v;
    series->chunk_mint = loaded->mint;
    series->cut_at = loaded->maxt; /* The next sample starts a new chunk (S2). */
    series->total = (uint32_t)chunk_samples(loaded->encoding, loaded->bytes);
}

struct loader {
    struct head *head;
    struct replay *replay; /* NULL during the validation pass (S1). */
    struct arena arena;
    struct record record;
    bool has_tombstones; /* See S4. */
};

static bool load_exemplars(struct loader *loader, struct str bytes)
{
    struct buf copy = { 0 };
    struct err ignored;
    buf_str(&copy, bytes);

    /* The body has the format of a WAL exemplars record; only the type byte differs. */
    copy.p[0] = RECORD_EXEMPLARS;
    bool ok = record_decode(&loader->record, buf_view(&copy), &ignored);
    for (size_t i = 0; ok && loader->replay && i < loader->record.n; i++) {
        const struct record_exemplar *item = &loader->record.exemplars[i];
        const struct head_series *series = replay_series_of(loader->replay, item->ref);
        if (series)
            (void)exemplar_ring_add(loader->head->exemplars,
                                    series_labels(loader->head, series, &loader->record.arena),
                                    &item->exemplar, time_load(&loader->head->ooo.window_ms));
    }
    buf_deinit(&copy);
    return ok;
}

static bool load_series(struct loader *loader, struct cursor *c)
{
    struct loaded_series loaded;
    bool created;
    uint32_t slot;
    arena_reset(&loader->arena);

    if (!parse_series(c, &loader->arena, &loaded))
        return false;
    if (!loader->replay) /* This is the validation pass. */
        return !loaded.has_chunk || chunk_is_valid(&loaded);

    struct head_series *series =
        head_series_get(loader->head, loaded.labels, loaded.ref, /*create=*/true, &created, &slot);
    if (!series || head_replay_overflows(loader->head))
        return false;
    if (created && loaded.has_chunk)
        load_chunk(loader->head, series, &loaded, &loader->arena);
    replay_loaded(loader->replay, loaded.ref, series, slot);
    return true;
}

static bool load_tombstones(struct loader *loader, struct cursor *c)
{
    struct tombstones tombstones = { 0 };
    struct err ignored;
    struct intervals *deleted;
    bool ok = tombstones_decode_body(take_str(c), &tombstones, &ignored) && !c->bad;
    for (size_t i = 0;
         ok && loader->replay && (deleted = map64_next(&tombstones.by_ref, &i)) != NULL;) {
        struct head_series *series =
            replay_series_of(loader->replay, map64_key_at(&tombstones.by_ref, i));
        for (size_t k = 0; series && k < deleted->n; k++)
            intervals_add(&series_extra(series)->deleted, deleted->v[k]);
    }
    tombstones_deinit(&tombstones);
    return ok;
}

static bool load_record(struct loader *loader, struct str bytes)
{
    if (bytes.n == 0)
        return false;
    struct cursor c = cursor_of(bytes.p + 1, bytes.n - 1);
    switch (bytes.p[0]) {
    case SNAPSHOT_SERIES:
        return load_series(loader, &c);
    case SNAPSHOT_TOMBSTONES:
        loader->has_tombstones = true;
        return load_tombstones(loader, &c);
    case SNAPSHOT_EXEMPLARS:
        return load_exemplars(loader, bytes);
    default:
        return false;
    }
}

static bool load_all(struct loader *loader, struct str dir, struct err *err)
{
    struct wal_segments segments = { 0 };
    struct wal_reader reader;
    struct str bytes;
    bool got;
    bool ok = wal_segments_list(loader->head->fs, dir, &segments, err) &&
              (segments.n > 0 || err_set(err, ERR_CORRUPT, "no segments")) &&
              wal_reader_open(&reader, loader->head->fs, dir, segments.v[0],
                              segments.v[segments.n - 1], /*offset=*/0, err);
    if (ok) {
        while (ok) {
            ok = wal_reader_next(&reader, &bytes, &got, err);
            if (!ok || !got)
                break;
            ok =
                load_record(loader, bytes) || err_set(err, ERR_CORRUPT, "a record does not decode");
        }
        wal_reader_close(&reader);
    }
    wal_segments_deinit(&segments);
    return ok &&
           (loader->has_tombstones || err_set(err, ERR_CORRUPT, "the snapshot is incomplete"));
}

static bool wal_reaches(struct head *head, const struct snapshot_position *p)
{
    struct wal_segments segments = { 0 };
    struct err ignored;
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(buf_view(&head->dir.text)));
    bool ok = wal_segments_list(head->fs, dir, &segments, &ignored) &&
              (segments.n > 0 ? segments.v[segments.n - 1] + 1 : 0) >= p->segment;
    wal_segments_deinit(&segments);
    return ok;
}

bool head_snapshot_load(struct head *head, struct replay *replay, bool *loaded,
                        struct snapshot_position *from, struct err *err)
{
    ASSERT(head->opening && head->series_count == 0);
    struct path path = { 0 };
    struct err cause = { 0 };
    struct loader loader = { .head = head };
    *loaded = false;
    if (!head->options.snapshot_on_shutdown || !find_last(head, from, &path))
        return true;

    arena_init(&loader.arena, ARENA_NO_LIMIT);
    struct str dir = buf_view(&path.text);
    if (!wal_reaches(head, from)) {
        log_warn("Removing snapshot of the TSDB head that is newer than the WAL",
                 LOG_STR("dir", dir));
        if (!head->options.read_only)
            head_snapshots_remove(head);
    } else if (!load_all(&loader, dir, &cause)) {
        log_warn("Failed to load snapshot of the TSDB head, replaying the whole WAL",
                 LOG_STR("dir", dir), LOG_ERR(&cause));
    } else {
        /* The first pass only validated the snapshot. The second one loads it (S1). */
        loader.replay = replay;
        *loaded = load_all(&loader, dir, err) || err_wrap(err, "load chunk snapshot");
    }

    arena_deinit(&loader.arena);
    record_deinit(&loader.record);
    path_deinit(&path);

    /* Only a failure of the second pass is an error, because it has changed the head. */
    return *loaded || !loader.replay;
}
