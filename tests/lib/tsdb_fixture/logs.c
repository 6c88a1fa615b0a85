/* Commands that print, construct and tail the WAL, the write-behind log and chunks_head on disk. An
 * item of a record starts with the reference of its series, as in "ref=1 float@10". */
#include "lib/tsdb_fixture/fixture.h"

enum { ITEMS_SHOWN = 12, LABEL_BYTES_SHOWN = 12 };

/* The index is the type byte of a record. */
static const char *const record_names[] = { "unknown",
                                            "series",
                                            "samples",
                                            "tombstones",
                                            "exemplars",
                                            "mmap-markers",
                                            "metadata",
                                            "histograms",
                                            "float-histograms",
                                            "custom-histograms",
                                            "custom-float-histograms" };

/* ---- Printing ---- */

/* Appends the separator before an item of a list that starts after a colon. */
static void begin_item(struct buf *out)
{
    buf_c(out, str_ends(buf_view(out), STR(":")) ? " " : ", ");
}

static void write_series(struct buf *out, uint64_t ref, struct labels labels)
{
    const char *text = scenario_show(labels);
    buf_printf(out, "ref=%llu %.*s", (unsigned long long)ref, LABEL_BYTES_SHOWN, text);
    if (strlen(text) > LABEL_BYTES_SHOWN)
        buf_c(out, "...");
}

static void write_sample(struct buf *out, uint64_t ref, struct raw_sample sample)
{
    buf_printf(out, "ref=%llu ", (unsigned long long)ref);
    format_sample(out, &sample);
}

static void write_exemplar(struct buf *out, uint64_t ref, const struct exemplar *exemplar)
{
    buf_printf(out, "ref=%llu exemplar(%g)@%lld", (unsigned long long)ref, exemplar->value,
               (long long)exemplar->t);
}

static void write_metadata(struct buf *out, uint64_t ref, const struct series_metadata *metadata)
{
    buf_printf(out, "ref=%llu ", (unsigned long long)ref);
    format_metadata(out, metadata);
}

static void write_tombstone(struct buf *out, uint64_t ref, struct interval deleted)
{
    buf_printf(out, "ref=%llu [%s,%s]", (unsigned long long)ref, format_time(deleted.mint),
               format_time(deleted.maxt));
}

/* Formats an m-map marker, which links the series `ref` to a chunk in chunks_head. The upper half
 * of chunk_ref is the file number, and the lower half the offset. */
static void write_marker(struct buf *out, uint64_t ref, uint64_t chunk_ref)
{
    const uint32_t file = (uint32_t)(chunk_ref >> 32);
    const uint32_t offset = (uint32_t)chunk_ref;
    buf_printf(out, "ref=%llu file=%u offset=%u", (unsigned long long)ref, file, offset);
}

/* Appends item i of a WAL record. */
static void write_item(struct buf *out, const struct record *record, size_t i)
{
    begin_item(out);
    if (record->type == RECORD_SERIES) {
        write_series(out, record->series[i].ref, record->series[i].labels);
    } else if (record->type == RECORD_SAMPLES) {
        const struct raw_sample sample = { .t = record->samples[i].t, .v = record->samples[i].v };
        write_sample(out, record->samples[i].ref, sample);
    } else if (record->type == RECORD_TOMBSTONES) {
        write_tombstone(out, record->tombstones[i].ref, record->tombstones[i].interval);
    } else if (record->type == RECORD_EXEMPLARS) {
        write_exemplar(out, record->exemplars[i].ref, &record->exemplars[i].exemplar);
    } else if (record->type == RECORD_MMAP_MARKERS) {
        write_marker(out, record->markers[i].ref, record->markers[i].chunk_ref);
    } else if (record->type == RECORD_METADATA) {
        write_metadata(out, record->metadata[i].ref, &record->metadata[i].metadata);
    } else {
        const struct raw_sample sample = { .t = record->histograms[i].t,
                                           .h = record->histograms[i].h,
                                           .fh = record->histograms[i].fh };
        write_sample(out, record->histograms[i].ref, sample);
    }
}

/* Appends the type and the items of a WAL record. Its first byte is the type. */
static void write_record(struct buf *out, struct record *record, struct str bytes)
{
    struct err err = { 0 };
    assert_true(record_decode(record, bytes, &err));
    buf_printf(out, "%s record:", record_names[(uint8_t)bytes.p[0]]);
    if (record->n > ITEMS_SHOWN) {
        write_item(out, record, 0);
        buf_printf(out, ", (%zu more)", record->n - 2);
        write_item(out, record, record->n - 1);
        return;
    }
    for (size_t i = 0; i < record->n; i++)
        write_item(out, record, i);
}

static const char *compression_name(unsigned compression)
{
    if (compression == WAL_SNAPPY)
        return "snappy";
    return compression == WAL_ZSTD ? "zstd" : "plain";
}

/* Prints a line for each WAL record, until the end or the first error. The step's option
 * --skip-records=N omits the first N, and --compression shows how each is compressed. */
static void print_records(struct wal_reader *reader)
{
    struct record record = { 0 };
    for (int64_t number = 0;; number++) {
        struct err err = { 0 };
        struct str bytes;
        bool has_record;
        if (!wal_reader_next(reader, &bytes, &has_record, &err)) {
            scenario_print_err(&err);
            break;
        }
        if (!has_record)
            break;
        if (number < scenario_number("skip-records", 0))
            continue;

        struct buf line = { 0 };
        buf_printf(&line, "segment %u, ", reader->segment);
        if (scenario_has("compression"))
            buf_printf(&line, "%s ", compression_name(reader->compression));
        write_record(&line, &record, bytes);
        print_and_free(&line);
    }
    record_deinit(&record);
}

/* show-records DIRECTORY [--skip-records=RECORDS --compression]: prints each record after the
 * number of its segment. */
static void show_log(void)
{
    const struct str dir = scenario_word(1);
    struct fs *fs = memfs_fs(store.disk);
    struct wal_segments segments;
    struct err err = { 0 };
    assert_true(wal_segments_list(fs, dir, &segments, &err));
    if (segments.n == 0) {
        scenario_print("no segments");
        return;
    }

    struct wal_reader reader;
    const uint32_t first = segments.v[0], last = segments.v[segments.n - 1];
    assert_true(wal_reader_open(&reader, fs, dir, first, last, /*offset=*/0, &err));
    print_records(&reader);
    wal_reader_close(&reader);
    wal_segments_deinit(&segments);
}

/* ---- Constructing files ---- */

static enum record_type record_type_of(enum value_kind kind, const struct raw_sample *sample)
{
    if (kind == VALUE_EXEMPLAR)
        return RECORD_EXEMPLARS;
    if (sample->h)
        return RECORD_HISTOGRAMS;
    return sample->fh ? RECORD_FLOAT_HISTOGRAMS : RECORD_SAMPLES;
}

/* Appends samples to a record. The first sample of a record determines its type. */
static void encode_samples(struct buf *record, uint64_t ref, struct str text)
{
    enum { BASE_REF = 0, BASE_TIME = 0 }; /* Items are encoded relative to these. */
    struct sample_range range = sample_range_parse(text);
    struct raw_sample sample;
    while (sample_range_next(&range, &sample)) {
        const enum record_type type = record_type_of(range.kind, &sample);
        if (record->n == 0)
            record_samples_begin(record, type, BASE_REF, BASE_TIME);

        if (type == RECORD_SAMPLES) {
            record_sample_item(record, BASE_REF, BASE_TIME, ref, sample.t, sample.v);
        } else if (type == RECORD_EXEMPLARS) {
            const struct exemplar exemplar = { .labels = scenario_labels(STR("id=x")),
                                               .value = f64_from_bits(sample.v),
                                               .t = sample.t,
                                               .has_t = true };
            record_exemplar_item(record, BASE_REF, BASE_TIME, ref, &exemplar);
        } else {
            record_histogram_item(record, BASE_REF, BASE_TIME, ref, sample.t, sample.h, sample.fh);
        }
    }
}

/* Parses a timestamp that format_time() has formatted. */
static int64_t parse_time(struct str text)
{
    if (str_eq(text, STR("min")))
        return INT64_MIN;
    return str_eq(text, STR("max")) ? INT64_MAX : parse_int(text);
}

/* Appends an item to a record. According to the type, "ref=N" is followed by labels, [MINT,MAXT],
 * "file=N offset=N", "help=TEXT", or samples. */
static void encode_item(struct buf *record, enum record_type type, struct str item)
{
    const uint64_t ref = (uint64_t)cut_named_int(&item, "ref=");
    if (type != RECORD_SAMPLES && record->n == 0)
        buf_byte(record, (char)type);
    if (type == RECORD_SERIES) {
        record_series_item(record, ref, scenario_labels(item));
    } else if (type == RECORD_TOMBSTONES) {
        assert_true(cut_prefix(&item, "["));
        const int64_t mint = parse_time(cut_before(&item, ","));
        const int64_t maxt = parse_time(cut_before(&item, "]"));
        record_tombstone_item(record, ref, (struct interval){ mint, maxt });
    } else if (type == RECORD_MMAP_MARKERS) {
        const uint64_t file = (uint64_t)cut_named_int(&item, "file=");
        const uint64_t offset = (uint64_t)cut_named_int(&item, "offset=");
        record_marker_item(record, ref, file << 32 | offset);
    } else if (type == RECORD_METADATA) {
        assert_true(cut_prefix(&item, "help="));
        record_metadata_item(record, ref,
                             &(struct series_metadata){ SERIES_GAUGE, STR_EMPTY, item });
    } else {
        encode_samples(record, ref, item);
    }
}

/* Encodes a line of the form "TYPE record: ITEM, ITEM..." or "raw hex: NAME=BYTES...". */
static void encode_record(struct buf *record, struct str line)
{
    if (cut_prefix(&line, "raw hex:")) {
        buf_str(record, scenario_named_hex(line));
        return;
    }

    const struct str type_name = cut_before(&line, " record: ");
    size_t type = 0;
    while (!str_eq(type_name, str_c(record_names[type])))
        type++;
    while (line.n > 0)
        encode_item(record, (enum record_type)type, cut_before(&line, ", "));
}

/* write-segment DIRECTORY: writes a segment with one record for each line of the body. The record
 * types are series, samples (of any type, including exemplars), tombstones, mmap-markers and
 * metadata. */
static void make_segment(void)
{
    struct wal wal;
    struct err err = { 0 };
    assert_true(fs_mkdir_all(memfs_fs(store.disk), scenario_word(1), &err));
    assert_true(wal_open(&wal, memfs_fs(store.disk), scenario_word(1), /*options=*/NULL, &err));

    for (struct str rest = scenario_more(); rest.n;) {
        struct buf record = { 0 };
        encode_record(&record, cut_continued_line(&rest));
        const struct wal_item item = { .bytes = buf_view(&record), .compression = WAL_PLAIN };
        assert_true(wal_log(&wal, &item, 1, &err));
        buf_deinit(&record);
    }
    wal_close(&wal, &err);
}

struct chunk_target {
    struct mapper *mapper;
    struct mapped_chunk header;
};

/* Writes a chunk to chunks_head. The options --mint and --encoding falsify its header. */
static bool map_chunk(void *arg, const struct encoded_chunk *chunk, struct err *err)
{
    struct chunk_target *target = arg;
    (void)err;
    target->header.mint = scenario_number("mint", chunk->mint);
    target->header.maxt = chunk->maxt;
    target->header.encoding = (uint8_t)scenario_number("encoding", chunk->encoding);
    mapper_write(target->mapper, &target->header, chunk->bytes);
    return true;
}

/* write-head-chunk-file [--mint=T --encoding=N]: writes a chunks_head file with one
 * chunk for each line of the body, which has the form "[out-of-order] chunk: ref=N SAMPLES". */
static void make_chunks(void)
{
    struct fs *fs = memfs_fs(store.disk);
    struct mapper mapper;
    struct err err = { 0 };
    assert_true(fs_mkdir_all(fs, STR("data"), &err));
    assert_true(mapper_open(&mapper, fs, STR("data/chunks_head"), /*read_only=*/false, &err));

    for (struct str rest = scenario_more(); rest.n > 0;) {
        struct str line = cut_before(&rest, "\n");
        struct chunk_target target = { .mapper = &mapper };
        target.header.out_of_order = cut_prefix(&line, "out-of-order ");
        target.header.series_ref = (uint64_t)cut_named_int(&line, "chunk: ref=");

        struct sample_range range = sample_range_parse(line);
        struct raw_samples samples = { 0 };
        struct raw_sample sample;
        while (sample_range_next(&range, &sample))
            raw_samples_push(&samples, &sample);
        assert_true(raw_encode(&samples, (struct raw_limits){ 0 }, map_chunk, &target, &err));
        raw_samples_deinit(&samples);
    }
    mapper_close(&mapper);
}

/* ---- Tailing the WAL, as remote write does ---- */

/* A segment summary lists the series and time ranges of a WAL segment, whose samples are then read
 * from the TSDB. An offset with this bit is a position in a summary: its upper half numbers a
 * window, and its lower half a batch in that window. */
#define IN_SUMMARY (UINT64_C(1) << 63)

static struct tail *tails[STORE_HANDLES];

void store_tails_end(void)
{
    for (size_t i = 0; i < STORE_HANDLES; i++) {
        if (tails[i])
            tail_close(tails[i]);
        tails[i] = NULL;
    }
}

/* Parses "segment N offset N" or "segment N summary window N batch N". */
static struct tail_position parse_position(struct str text)
{
    struct tail_position position = { .segment = (uint32_t)cut_named_int(&text, "segment ") };
    if (cut_prefix(&text, "summary ")) {
        const uint64_t window = (uint64_t)cut_named_int(&text, "window ");
        const uint64_t batch = (uint64_t)cut_named_int(&text, "batch ");
        position.offset = IN_SUMMARY | window << 32 | batch;
    } else {
        position.offset = (uint64_t)cut_named_int(&text, "offset ");
    }
    return position;
}

/* Formats a tailer's position as "segment N offset N", or as "segment N summary window N batch N"
 * if it is in a segment summary (see IN_SUMMARY). */
static void write_position(struct buf *out, struct tail_position position)
{
    buf_printf(out, "segment %u ", position.segment);
    if (position.offset & IN_SUMMARY)
        buf_printf(out, "summary window %u batch ",
                   (uint32_t)((position.offset - IN_SUMMARY) >> 32));
    else
        buf_c(out, "offset ");
    buf_u64(out, (uint32_t)position.offset);
}

/* open-tailer HANDLE [--at=POSITION]: opens a WAL tailer, in place of an earlier one with that
 * handle. */
static void open_tail(void)
{
    struct tail **tail = &tails[store_handle(scenario_word(1))];
    struct err err = { 0 };
    const struct tail_position from =
        scenario_has("at") ? parse_position(scenario_option("at")) : (struct tail_position){ 0 };
    if (*tail)
        tail_close(*tail);
    if (!tsdb_tail_open(store.db, scenario_has("at") ? &from : NULL, tail, &err))
        scenario_print_err(&err);
}

static void write_batch_items(struct buf *out, const struct tail_batch *batch)
{
    for (size_t i = 0; i < batch->series_count; i++) {
        begin_item(out);
        buf_c(out, "series ");
        write_series(out, batch->series[i].ref, batch->series[i].labels);
    }
    for (size_t i = 0; i < batch->samples_count; i++) {
        const struct tail_sample *item = &batch->samples[i];
        begin_item(out);
        write_sample(out, item->ref, (struct raw_sample){ .t = item->t, .v = f64_bits(item->v) });
    }
    for (size_t i = 0; i < batch->histograms_count; i++) {
        const struct tail_histogram *item = &batch->histograms[i];
        begin_item(out);
        write_sample(out, item->ref,
                     (struct raw_sample){ .t = item->t, .h = item->h, .fh = item->fh });
    }
    for (size_t i = 0; i < batch->exemplars_count; i++) {
        begin_item(out);
        write_exemplar(out, batch->exemplars[i].ref, &batch->exemplars[i].e);
    }
    for (size_t i = 0; i < batch->metadata_count; i++) {
        begin_item(out);
        buf_c(out, "metadata ");
        write_metadata(out, batch->metadata[i].ref, &batch->metadata[i].m);
    }
}

/* Appends a line with the position, the flags and the items of a batch that a tailer returned. */
static void write_batch(struct buf *out, const struct tail_batch *batch)
{
    /* A batch ends in the segment and window in which it starts, so they are printed once. */
    assert_int_equal(batch->next.segment, batch->at.segment);
    assert_int_equal(batch->next.offset >> 32, batch->at.offset >> 32);
    write_position(out, batch->at);
    if (batch->next.offset != batch->at.offset)
        buf_printf(out, " to %u", (uint32_t)batch->next.offset);
    if (batch->segment != batch->at.segment)
        buf_printf(out, ", from checkpoint %u", batch->segment);
    buf_byte(out, ':');

    const size_t items_start = out->n;
    if (batch->skipped)
        buf_c(out, " earlier samples were skipped");
    if (batch->series_collected) {
        begin_item(out);
        buf_printf(out, "forget series last seen before segment %u", batch->collected_before);
    }
    write_batch_items(out, batch);
    buf_c(out, out->n == items_start ? " empty batch\n" : "\n");
}

/* read-tailer HANDLE [--batches=N]: reads batches from a tailer, and prints them and where it
 * has stopped. */
static void read_tailer(void)
{
    struct tail *tail = tails[store_handle(scenario_word(1))];
    struct err err = { 0 };
    struct buf out = { 0 };
    struct tail_batch batch;
    bool has_batch = true, ok = true;
    const int64_t batches_max = scenario_number("batches", 100);

    for (int64_t i = 0; i < batches_max; i++) {
        ok = tail_next(tail, &batch, &has_batch, &err);
        if (!ok || !has_batch)
            break;
        write_batch(&out, &batch);
    }

    if (!ok) {
        buf_printf(&out, "%s: %s", scenario_code_text(err.code), err.text);
    } else if (has_batch) {
        buf_printf(&out, "%llu bytes behind", (unsigned long long)tail_behind_bytes(tail));
    } else {
        /* A tailer that has no more batches must be exactly at the end of the WAL. */
        assert_int_equal(err.code, ERR_NONE);
        assert_int_equal(tail_behind_bytes(tail), 0);
        assert_int_equal(tail_position_cmp(batch.next, tsdb_tail_end(store.db)), 0);
        buf_c(&out, "caught up at ");
        write_position(&out, batch.next);
    }
    print_and_free(&out);
}

/* set-tailer-positions [POSITION...]: sets the positions from which tailers still need the WAL. */
static void set_tail_positions(void)
{
    struct tail_position positions[STORE_HANDLES];
    size_t count = 0;
    for (; scenario_word(count + 1).n; count++)
        positions[count] = parse_position(scenario_word(count + 1));
    tsdb_set_tail_positions(store.db, positions, count);
}

/* start-wal-segment [--times=N]: starts new WAL segments. */
static void next_segment(void)
{
    struct err err = { 0 };
    for (int64_t i = 0; i < scenario_number("times", 1); i++)
        assert_true(wal_cut(&store.db->head.wal, &err));
}

const struct scenario_command store_log_commands[] = {
    { "show-records", show_log },
    { "write-segment", make_segment },
    { "write-head-chunk-file", make_chunks },
    { "open-tailer", open_tail },
    { "read-tailer", read_tailer },
    { "set-tailer-positions", set_tail_positions },
    { "start-wal-segment", next_segment },
    { 0 },
};
