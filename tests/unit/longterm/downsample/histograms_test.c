/* Runs downsampling scenarios. Samples use the text format of lib/samples_text.h. */
#include "longterm/downsample/downsample.h"

#include "lib/samples_text.h"
#include "lib/scenario.h"
#include "tsdb/block/chunkenc/chunk.h"

static const char *const part_names[AGGREGATES] = { "count", "sum", "min", "max", "counter" };
static struct chunk_list in;
static struct downsampler d; /* Reused, as it is for the series of a block. */

static void begin(void)
{
    in = (struct chunk_list){ .arena = scenario_arena() };
    d = (struct downsampler){ 0 };
}

static void end(void)
{
    chunk_list_deinit(&in);
    downsampler_deinit(&d);
}

/* Adds an input chunk. `chunk SAMPLES` adds a raw one, which --as-aggregates mislabels as an
 * aggregate chunk. Without SAMPLES, the options --count=, --sum=, --min=, --max= and --counter=
 * give the samples of each part of an aggregate chunk. */
static void chunk(void)
{
    struct encoded_chunk c = chunk_of_text(scenario_word(1));
    struct aggr_chunk aggr;
    struct buf bytes = { 0 };
    if (c.encoding == CHUNK_NONE) {
        for (size_t i = AGGREGATES; i-- > 0;) {
            const struct encoded_chunk part = chunk_of_text(scenario_option(part_names[i]));
            aggr.parts[i] = (struct aggr_part){ part.encoding, part.bytes };
            c = part.encoding ? part : c;
        }
        aggr_chunk_encode(&aggr, &bytes);
        c = (struct encoded_chunk){ c.mint, c.maxt, CHUNK_AGGR,
                                    arena_str_take(scenario_arena(), &bytes) };
    }
    c.encoding = scenario_has("as-aggregates") ? CHUNK_AGGR : c.encoding;
    chunk_list_borrow(&in, &c);
}

/* Prints the time range and window count of an aggregate chunk, and the counter reset hint if it
 * holds histograms. Without --brief, also prints the samples of each aggregate. */
static void print_chunk(const struct encoded_chunk *c)
{
    static const char *const flags[] = { "", ", no reset", ", reset", ", gauge" };
    struct columns points = { 0 };
    struct aggr_chunk aggr;
    struct err err;
    assert_true(c->encoding == CHUNK_AGGR && aggr_chunk_decode(c->bytes, &aggr, &err));
    const struct aggr_part *counter = &aggr.parts[AGGR_COUNTER];
    scenario_print(
        "chunk [%.15gs, %.15gs], %zu windows%s", (double)c->mint / 1000, (double)c->maxt / 1000,
        chunk_samples(c->encoding, c->bytes),
        counter->encoding == CHUNK_FLOAT_HISTOGRAM ? flags[(uint8_t)counter->bytes.p[2] >> 6] : "");
    for (size_t i = 0; i < AGGREGATES && !scenario_has("brief"); i++) {
        columns_reset(&points);
        assert_true(aggr_part_read(&aggr.parts[i], &points, &err));
        if (aggr.parts[i].encoding != CHUNK_NONE)
            scenario_print("  %s %s", part_names[i], columns_as_text(&points));
    }
    columns_deinit(&points);
}

/* downsample --from-resolution= --to-resolution= [--brief] [--keep-as-input]: downsamples and
 * consumes the chunks of the earlier steps. */
static void downsample(void)
{
    struct chunk_list out = { .arena = scenario_arena() };
    struct err err;
    d.from_ms = scenario_ms(scenario_option("from-resolution"));
    d.to_ms = scenario_ms(scenario_option("to-resolution"));
    const bool ok = downsample_series(&d, &in, &out, &err);
    for (size_t i = 0; i < out.n; i++)
        print_chunk(&out.v[i]);
    if (!ok)
        scenario_print_err(&err);
    chunk_list_deinit(&in);
    in = out;
    in.n = scenario_has("keep-as-input") ? in.n : 0;
}

int main(void)
{
    static const struct scenario_command commands[] = { { "chunk", chunk },
                                                        { "downsample", downsample },
                                                        { 0 } };
    static const char *const paths[] = { "tests/unit/longterm/downsample/downsample.scn",
                                         "tests/unit/longterm/downsample/floats.scn",
                                         "tests/unit/longterm/downsample/histograms.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
