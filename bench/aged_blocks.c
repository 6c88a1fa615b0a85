/* Writes the blocks of the aged workload, which bench/aged.py describes in three files.
 *
 *      bench_aged_blocks START_MS INTERVAL_MS TICKS BOUNDARY...
 *
 * A tick is the number of a scrape, counted from START_MS. Each two consecutive boundaries are the
 * ticks of one block. The files are in the current directory, and the blocks go to its "blocks":
 *
 *      symbols     the sorted label names and values, each followed by a newline
 *      values      sequences of TICKS doubles
 *      series      a struct series_record for each series, in label order
 *
 * The input is trusted. The program exits at the first error. */
#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/fs_posix.h"
#include "tsdb/block/block.h"
#include "tsdb/block/chunkenc/xor.h"
#include "tsdb/block/rechunk.h"

#include <stdio.h>
#include <stdlib.h>

enum { CHUNK_SAMPLES = 120, BUCKETS = 40, WEIGHTS_SUM = 5740 };

struct series_record {
    uint32_t first, end; /* The series has samples at the ticks [first, end). */
    uint32_t sequence, is_histogram;
    uint32_t target; /* A hash that determines the scrape times. */
    uint32_t symbols_count;
    uint32_t symbols[];
};

struct input {
    int64_t start_ms, interval_ms;
    size_t ticks;
    struct str *symbols;
    size_t symbols_count;
    const double *values;
    const struct series_record *series, *series_end;
};

static struct err failure;

static void require(bool ok)
{
    if (ok)
        return;
    fprintf(stderr, "%s\n", failure.text);
    exit(1);
}

static struct str map_file(const char *name)
{
    struct file_map file;
    require(file_map_open(&file, fs_posix(), str_c(name), &failure));
    return str_of((const char *)file.map.p, file.map.n);
}

static const struct series_record *next_record(const struct series_record *series)
{
    return (const void *)(series->symbols + series->symbols_count);
}

/* Each target has its own offset in the interval, and one scrape in 32 is a little late. */
static int64_t scrape_time(const struct input *in, uint32_t target, uint32_t tick)
{
    uint32_t hash = (target + tick) * 0x9e3779b1u;
    hash *= hash >> 15 | 1;
    const int64_t delay_ms = hash >> 27 == 0 ? 3 + (hash & 15) : 0;
    const int64_t offset_ms = (in->interval_ms - 20) * (target & 0xffff) >> 16;
    return in->start_ms + tick * in->interval_ms + offset_ms + delay_ms;
}

/* Encodes the ticks [first, end), which fit one chunk. */
static void add_floats(const struct input *in, const struct series_record *series, uint32_t first,
                       uint32_t end, struct chunk_list *chunks)
{
    int64_t t[CHUNK_SAMPLES] = { 0 };
    for (uint32_t tick = first; tick < end; tick++)
        t[tick - first] = scrape_time(in, series->target, tick);

    struct xor_chunk chunk = { 0 };
    xor_chunk_put_all(&chunk, t, in->values + series->sequence * in->ticks + first, end - first);
    if (end == series->end && end % CHUNK_SAMPLES != 0)
        xor_chunk_put(&chunk, scrape_time(in, series->target, end), STALE_NAN_BITS);

    const struct encoded_chunk encoded = { t[0], chunk.state.t, CHUNK_XOR, xor_chunk_view(&chunk) };
    require(chunk_list_add(chunks, &encoded, &failure));
    mem_free(chunk.bytes);
}

/* Spreads each value over the buckets, in the same way as encode_histogram() in bench/aged.py. */
static void add_histograms(const struct input *in, const struct series_record *series,
                           uint32_t first, uint32_t end, struct chunk_list *chunks)
{
    const struct histogram_span span = { (int32_t)(series->sequence % 16) - 60, BUCKETS };
    struct raw_samples samples = { 0 };
    for (uint32_t tick = first; tick < end; tick++) {
        const double value = in->values[series->sequence * in->ticks + tick];
        int64_t *deltas = arena_alloc_array(chunks->arena, BUCKETS, sizeof *deltas);
        struct int_histogram *h = ARENA_NEW(chunks->arena, struct int_histogram);
        *h = (struct int_histogram){ .schema = 3,
                                     .sum = value / 17,
                                     .positive = { &span, 1, deltas, BUCKETS } };
        int64_t previous = 0;
        for (int i = 0; i < BUCKETS; i++) {
            const int64_t rank = min_int(i + 1, BUCKETS - i);
            const int64_t count = (int64_t)value * rank * rank / WEIGHTS_SUM;
            deltas[i] = count - previous;
            previous = count;
            h->count += (uint64_t)count;
        }
        const struct raw_sample sample = { .t = scrape_time(in, series->target, tick), .h = h };
        raw_samples_push(&samples, &sample);
    }

    const struct raw_limits limits = { .histogram_bytes = 1024, .histogram_samples = 10 };
    require(raw_encode(&samples, limits, chunk_list_add, chunks, &failure));
    raw_samples_deinit(&samples);
}

/* Writes the block for the ticks [first, end). */
static void write_block(const struct input *in, uint32_t first, uint32_t end, struct rng *rng)
{
    /* A block has only the symbols of its own series. Mark them, and then number them. */
    uint32_t *numbers = mem_alloc_array(in->symbols_count, sizeof *numbers);
    struct str *symbols = mem_alloc_array(in->symbols_count, sizeof *symbols);
    uint32_t symbols_count = 0;
    for (const struct series_record *s = in->series; s < in->series_end; s = next_record(s))
        if (s->first < end && s->end > first)
            for (size_t i = 0; i < s->symbols_count; i++)
                numbers[s->symbols[i]] = 1;
    for (size_t i = 0; i < in->symbols_count; i++) {
        if (numbers[i]) {
            numbers[i] = symbols_count;
            symbols[symbols_count++] = in->symbols[i];
        }
    }

    const int64_t maxt = in->start_ms + end * in->interval_ms;
    struct block_meta meta =
        block_meta_first(ulid_new(maxt, rng), in->start_ms + first * in->interval_ms, maxt);
    struct block_writer writer;
    require(block_writer_open(&writer, fs_posix(), STR("blocks"), &meta.ulid, symbols,
                              symbols_count, &failure));

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct chunk_list chunks = { .arena = &arena };
    for (const struct series_record *s = in->series; s < in->series_end; s = next_record(s)) {
        arena_reset(&arena);
        chunks.n = 0;
        const uint32_t series_end = min_u32(end, s->end);
        for (uint32_t from = max_u32(first, s->first), to; from < series_end; from = to) {
            to = min_u32(series_end, (from / CHUNK_SAMPLES + 1) * CHUNK_SAMPLES);
            if (s->is_histogram)
                add_histograms(in, s, from, to, &chunks);
            else
                add_floats(in, s, from, to, &chunks);
        }
        if (chunks.n == 0)
            continue;

        uint32_t *labels = arena_alloc_array(&arena, s->symbols_count, sizeof *labels);
        for (size_t i = 0; i < s->symbols_count; i++)
            labels[i] = numbers[s->symbols[i]];
        require(block_writer_series(&writer, labels, s->symbols_count / 2, chunks.v, chunks.n,
                                    &failure));
    }

    bool written;
    require(block_writer_finish(&writer, &meta, &written, &failure));
    chunk_list_deinit(&chunks);
    arena_deinit(&arena);
    block_meta_deinit(&meta);
    mem_free(symbols);
    mem_free(numbers);
}

int main(int argc, char **argv)
{
    if (argc < 6)
        return 2;
    const struct str series = map_file("series");
    struct input in = { .start_ms = strtoll(argv[1], NULL, 10),
                        .interval_ms = strtoll(argv[2], NULL, 10),
                        .ticks = strtoul(argv[3], NULL, 10),
                        .values = (const void *)map_file("values").p,
                        .series = (const void *)series.p,
                        .series_end = (const void *)(series.p + series.n) };

    size_t capacity = 0;
    struct str rest = map_file("symbols"), symbol;
    while (rest.n > 0 && str_split(&rest, '\n', &symbol)) {
        MEM_RESERVE(in.symbols, capacity, in.symbols_count + 1);
        in.symbols[in.symbols_count++] = symbol;
    }

    struct rng rng;
    rng_seed(&rng, 1);
    for (int i = 4; i + 1 < argc; i++)
        write_block(&in, (uint32_t)strtoul(argv[i], NULL, 10),
                    (uint32_t)strtoul(argv[i + 1], NULL, 10), &rng);
    mem_free(in.symbols);
    return 0;
}
