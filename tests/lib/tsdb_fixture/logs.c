/* Commands that print, construct and tail the WAL, the write-behind log and chunks_head on disk. An
 * item of a record is written as REF@VALUE. */
#include "lib/tsdb_fixture/fixture.h"

enum { ITEMS_SHOWN = 12 };

static const char *const record_names[] = { "unknown",
                                            "series",
                                            "samples",
                                            "tombstones",
                                            "exemplars",
                                            "markers",
                                            "metadata",
                                            "histograms",
                                            "float-histograms",
                                            "custom-histograms",
                                            "custom-float-histograms" };

/* ---- showing ---- */

static void write_series(struct buf *out, uint64_t ref, struct labels ls)
{
    buf_printf(out, " %llu@%.12s", (unsigned long long)ref, scenario_show(ls));
}

static void write_sample(struct buf *out, uint64_t ref, struct raw_sample s)
{
    buf_printf(out, " %llu@", (unsigned long long)ref);
    given_write(out, &s);
}

static void write_exemplar(struct buf *out, uint64_t ref, const struct exemplar *e)
{
    buf_printf(out, " %llu@%lld=e%g", (unsigned long long)ref, (long long)e->t, e->value);
}

static void write_metadata(struct buf *out, uint64_t ref, const struct series_metadata *m)
{
    buf_printf(out, " %llu@%.*s/%.*s/%.*s", (unsigned long long)ref,
               STR_ARG(series_type_text(m->type)), STR_ARG(m->unit), STR_ARG(m->help));
}

static void write_item(struct buf *out, const struct record *r, size_t i)
{
    if (r->type == RECORD_SERIES)
        write_series(out, r->series[i].ref, r->series[i].labels);
    else if (r->type == RECORD_SAMPLES)
        write_sample(out, r->samples[i].ref,
                     (struct raw_sample){ .t = r->samples[i].t, .v = r->samples[i].v });
    else if (r->type == RECORD_TOMBSTONES)
        buf_printf(out, " %llu@%s..%s", (unsigned long long)r->tombstones[i].ref,
                   store_time(r->tombstones[i].interval.mint),
                   store_time(r->tombstones[i].interval.maxt));
    else if (r->type == RECORD_EXEMPLARS)
        write_exemplar(out, r->exemplars[i].ref, &r->exemplars[i].exemplar);
    else if (r->type == RECORD_MMAP_MARKERS)
        buf_printf(out, " %llu@%u:%u", (unsigned long long)r->markers[i].ref,
                   (uint32_t)(r->markers[i].chunk_ref >> 32), (uint32_t)r->markers[i].chunk_ref);
    else if (r->type == RECORD_METADATA)
        write_metadata(out, r->metadata[i].ref, &r->metadata[i].metadata);
    else
        write_sample(out, r->histograms[i].ref,
                     (struct raw_sample){ .t = r->histograms[i].t,
                                          .h = r->histograms[i].h,
                                          .fh = r->histograms[i].fh });
}

static void write_record(struct buf *out, struct record *r, struct str bytes)
{
    struct err err = { 0 };
    assert_true(record_decode(r, bytes, &err));
    buf_c(out, record_names[(uint8_t)bytes.p[0]]);
    if (r->n > ITEMS_SHOWN)
        buf_printf(out, " (%zu, the first and the last)", r->n);
    for (size_t i = 0; i < r->n; i++)
        if (r->n <= ITEMS_SHOWN || i == 0 || i == r->n - 1)
            write_item(out, r, i);
}

/* log DIRECTORY [--skip=RECORDS --hex --compression]: prints each record after its segment number.
 */
static void show_log(void)
{
    struct fs *fs = memfs_fs(store.disk);
    struct wal_segments s;
    struct wal_reader r;
    struct record record = { 0 };
    struct err err = { 0 };
    struct buf out = { 0 };
    struct str bytes;
    bool got, ok;
    assert_true(wal_segments_list(fs, scenario_word(1), &s, &err));
    if (s.n == 0) {
        scenario_print("no segments");
        return;
    }
    assert_true(wal_reader_open(&r, fs, scenario_word(1), s.v[0], s.v[s.n - 1], 0, &err));
    for (int64_t skip = scenario_number("skip", 0);
         (ok = wal_reader_next(&r, &bytes, &got, &err)) && got;) {
        if (skip-- > 0)
            continue;
        buf_printf(&out, "%u: ", r.segment);
        if (scenario_has("compression"))
            buf_c(&out, r.compression == WAL_SNAPPY ? "snappy "
                        : r.compression == WAL_ZSTD ? "zstd "
                                                    : "plain ");
        for (size_t i = 0; scenario_has("hex") && i < bytes.n; i++)
            buf_printf(&out, "%s%02x", i && i % 48 == 0 ? "\n   " : "", (uint8_t)bytes.p[i]);
        if (!scenario_has("hex"))
            write_record(&out, &record, bytes);
        buf_byte(&out, '\n');
    }
    store_print(&out);
    if (!ok)
        scenario_print_err(&err);
    record_deinit(&record);
    wal_reader_close(&r);
    wal_segments_deinit(&s);
}

/* ---- making ---- */

static void put_samples(struct buf *b, uint64_t ref, struct str text)
{
    static const struct label id = { STR_INIT("id"), STR_INIT("x") };
    struct raw_sample s;
    for (struct given_samples g = given_parse(text); given_next(&g, &s);) {
        if (b->n == 0)
            record_samples_begin(b,
                                 g.kind == 'e' ? RECORD_EXEMPLARS
                                 : s.h         ? RECORD_HISTOGRAMS
                                 : s.fh        ? RECORD_FLOAT_HISTOGRAMS
                                               : RECORD_SAMPLES,
                                 0, 0);
        if (g.kind == 'e')
            record_exemplar_item(b, 0, 0, ref,
                                 &(struct exemplar){ { &id, 1 }, f64_from_bits(s.v), s.t, true });
        else if (s.h || s.fh)
            record_histogram_item(b, 0, 0, ref, s.t, s.h, s.fh);
        else
            record_sample_item(b, 0, 0, ref, s.t, s.v);
    }
}

static void put_item(struct buf *b, enum record_type type, struct str item)
{
    const uint64_t ref = (uint64_t)store_int(store_cut(&item, "@"));
    if (type != RECORD_SAMPLES && b->n == 0)
        buf_byte(b, (char)type);
    if (type == RECORD_SERIES) {
        record_series_item(b, ref, scenario_labels(item));
    } else if (type == RECORD_TOMBSTONES) {
        const struct str mint = store_cut(&item, "..");
        record_tombstone_item(b, ref,
                              (struct interval){ mint.n ? store_int(mint) : INT64_MIN,
                                                 item.n ? store_int(item) : INT64_MAX });
    } else if (type == RECORD_MMAP_MARKERS) {
        const uint64_t file = (uint64_t)store_int(store_cut(&item, ":"));
        record_marker_item(b, ref, file << 32 | (uint64_t)store_int(item));
    } else if (type == RECORD_METADATA) {
        record_metadata_item(b, ref, &(struct series_metadata){ SERIES_GAUGE, STR_EMPTY, item });
    } else {
        put_samples(b, ref, item);
    }
}

static void put_record(struct buf *b, struct str line)
{
    const struct str name = store_cut(&line, " ");
    size_t type = 0;
    while (!str_eq(name, STR("hex")) && !str_eq(name, str_c(record_names[type])))
        type++;
    while (line.n) {
        const struct str item = store_cut(&line, " ");
        for (size_t i = 0; type == 0 && i < item.n; i += 2)
            buf_byte(
                b, (char)(ascii_xdigit_value(item.p[i]) * 16 + ascii_xdigit_value(item.p[i + 1])));
        if (type)
            put_item(b, (enum record_type)type, item);
    }
}

/* make-segment DIRECTORY: writes a segment with one record for each line of the body. The record
 * types are series, samples (of any type, including exemplars), tombstones, markers, metadata and
 * hex. */
static void make_segment(void)
{
    struct wal w;
    struct err err = { 0 };
    assert_true(fs_mkdir_all(memfs_fs(store.disk), scenario_word(1), &err) &&
                wal_open(&w, memfs_fs(store.disk), scenario_word(1), NULL, &err));
    for (struct str rest = scenario_more(); rest.n;) {
        struct buf b = { 0 };
        put_record(&b, store_cut(&rest, "\n"));
        assert_true(wal_log(&w, &(struct wal_item){ buf_view(&b), WAL_PLAIN, NULL }, 1, &err));
        buf_deinit(&b);
    }
    wal_close(&w);
}

struct made_chunk {
    struct mapper *mapper;
    struct mapped_chunk place;
};

static bool map_chunk(void *arg, const struct encoded_chunk *c, struct err *err)
{
    struct made_chunk *m = arg;
    (void)err;
    m->place.mint = scenario_number("mint", c->mint);
    m->place.maxt = c->maxt;
    m->place.encoding = (uint8_t)scenario_number("encoding", c->encoding);
    mapper_write(m->mapper, &m->place, c->bytes);
    return true;
}

/* make-chunks [late] REF@SAMPLES... [--mint=T --encoding=N]: writes a chunks_head file with one
 * chunk for each word. */
static void make_chunks(void)
{
    struct mapper mapper;
    struct err err = { 0 };
    struct raw_sample s;
    bool late = false;
    assert_true(fs_mkdir_all(memfs_fs(store.disk), STR("d"), &err) &&
                mapper_open(&mapper, memfs_fs(store.disk), STR("d/chunks_head"), false, &err));
    for (size_t i = 1; scenario_word(i).n; late = str_eq(scenario_word(i++), STR("late"))) {
        struct str word = scenario_word(i);
        struct raw_samples samples = { 0 };
        if (!given_is_sample(word))
            continue;
        struct made_chunk m = { &mapper,
                                { .series_ref = (uint64_t)store_int(store_cut(&word, "@")),
                                  .out_of_order = late } };
        for (struct given_samples g = given_parse(word); given_next(&g, &s);)
            raw_samples_push(&samples, &s);
        assert_true(raw_encode(&samples, (struct raw_limits){ 0 }, map_chunk, &m, &err));
        raw_samples_deinit(&samples);
    }
    mapper_close(&mapper);
}

/* ---- tails ---- */

#define IN_OUTLINE (UINT64_C(1) << 63)

static struct tail *tails[STORE_USERS];

void store_tails_end(void)
{
    for (size_t i = 0; i < STORE_USERS; i++) {
        if (tails[i])
            tail_close(tails[i]);
        tails[i] = NULL;
    }
}

/* Parses SEGMENT:OFFSET, or SEGMENT:wWINDOW.BATCH for a position in a segment summary. */
static struct tail_position place_of(struct str text)
{
    struct tail_position p = { .segment = (uint32_t)store_int(store_cut(&text, ":")) };
    if (str_starts(text, STR("w")))
        p.offset = IN_OUTLINE | (uint64_t)store_int(str_from(store_cut(&text, "."), 1)) << 32;
    p.offset |= (uint64_t)store_int(text);
    return p;
}

static void write_place(struct buf *out, struct tail_position p)
{
    buf_printf(out, "%u:", p.segment);
    if (p.offset & IN_OUTLINE)
        buf_printf(out, "w%u.", (uint32_t)((p.offset - IN_OUTLINE) >> 32));
    buf_u64(out, (uint32_t)p.offset);
}

/* tail USER [PLACE] */
static void open_tail(void)
{
    struct tail **t = &tails[store_user(scenario_word(1))];
    struct err err = { 0 };
    const struct tail_position from =
        scenario_word(2).n ? place_of(scenario_word(2)) : (struct tail_position){ 0 };
    if (*t)
        tail_close(*t);
    if (!tsdb_tail_open(store.db, scenario_word(2).n ? &from : NULL, t, &err))
        scenario_print_err(&err);
}

static void write_batch(struct buf *out, const struct tail_batch *b)
{
    write_place(out, b->at);
    if (tail_position_cmp(b->at, b->next) != 0) {
        buf_byte(out, '-');
        write_place(out, b->next);
    }
    if (b->segment != b->at.segment)
        buf_printf(out, " of %u", b->segment);
    buf_c(out, b->skipped ? " skipped" : "");
    if (b->series_collected)
        buf_printf(out, " collected before %u", b->collected_before);
    for (size_t i = 0; i < b->series_count; i++)
        write_series(out, b->series[i].ref, b->series[i].labels);
    for (const struct tail_sample *s = b->samples; s && s < b->samples + b->samples_count; s++)
        write_sample(out, s->ref, (struct raw_sample){ .t = s->t, .v = f64_bits(s->v) });
    for (const struct tail_histogram *h = b->histograms;
         h && h < b->histograms + b->histograms_count; h++)
        write_sample(out, h->ref, (struct raw_sample){ .t = h->t, .h = h->h, .fh = h->fh });
    for (size_t i = 0; i < b->exemplars_count; i++)
        write_exemplar(out, b->exemplars[i].ref, &b->exemplars[i].e);
    for (size_t i = 0; i < b->metadata_count; i++)
        write_metadata(out, b->metadata[i].ref, &b->metadata[i].m);
    buf_byte(out, '\n');
}

/* follow USER [BATCHES] [--quietly] */
static void follow(void)
{
    struct tail *t = tails[store_user(scenario_word(1))];
    struct err err = { 0 };
    struct buf out = { 0 };
    struct tail_batch b;
    bool got = true, ok = true;
    for (int64_t left = scenario_word(2).n ? store_int(scenario_word(2)) : 100;
         left-- && (ok = tail_next(t, &b, &got, &err)) && got;)
        if (!scenario_has("quietly"))
            write_batch(&out, &b);
    if (!ok) {
        buf_printf(&out, "%s: %s", scenario_code_text(err.code), err.text);
    } else if (got) {
        buf_printf(&out, "%llu bytes behind", (unsigned long long)tail_behind_bytes(t));
    } else {
        assert_true(err.code == ERR_NONE && tail_behind_bytes(t) == 0 &&
                    tail_position_cmp(b.next, tsdb_tail_end(store.db)) == 0);
        buf_c(&out, "the end is at ");
        write_place(&out, b.next);
    }
    store_print(&out);
}

/* need [PLACE...] */
static void need(void)
{
    struct tail_position v[STORE_USERS];
    size_t n = 0;
    for (; scenario_word(n + 1).n; n++)
        v[n] = place_of(scenario_word(n + 1));
    tsdb_set_tail_positions(store.db, v, n);
}

/* next-segment [TIMES] */
static void next_segment(void)
{
    struct err err = { 0 };
    for (int64_t n = scenario_word(1).n ? store_int(scenario_word(1)) : 1; n > 0; n--)
        assert_true(wal_cut(&store.db->head.wal, &err));
}

const struct scenario_command store_log_verbs[] = {
    { "log", show_log },
    { "make-segment", make_segment },
    { "make-chunks", make_chunks },
    { "tail", open_tail },
    { "follow", follow },
    { "need", need },
    { "next-segment", next_segment },
    { 0 },
};
