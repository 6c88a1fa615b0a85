/* Implements the commands of spy_blocks.h. Block IDs with the same timestamp sort in the order in
 * which they were defined. */
#include "lib/spy_blocks.h"

#include "lib/block_fixture.h"
#include "lib/cut.h"
#include "model/duration.h"

enum { HOUR_MS = 3600 * 1000, ULID_TIME_CHARS = 10, ULID_RANDOM_CHARS = 16 };

/* The blocks that have a name in the scenario. */
static struct {
    struct str name;
    struct ulid ulid;
} known[64];
static size_t known_count;
static size_t numbered_count; /* Those that the code under test has created. */

static struct ulid add_name(struct str name, struct ulid ulid)
{
    assert_true(known_count < ARRAY_LEN(known));
    known[known_count].name = name;
    known[known_count++].ulid = ulid;
    scenario_alias(arena_printf(scenario_arena(), "<%.*s>", STR_ARG(name)), ulid_str(&ulid));
    return ulid;
}

/* Returns the ULID of a named block. A new name gets one with this creation time. */
static struct ulid find_or_define_ulid(struct str name, wall_ms created)
{
    for (size_t i = 0; i < known_count; i++)
        if (str_eq(known[i].name, name))
            return known[i].ulid;

    /* A serial number replaces the random part. */
    struct rng rng;
    rng_seed(&rng, 0);
    struct ulid ulid = ulid_new(created, &rng);
    const struct str serial =
        arena_printf(scenario_arena(), "%0*zu", ULID_RANDOM_CHARS, known_count);
    memcpy(ulid.text + ULID_TIME_CHARS, serial.p, serial.n);
    return add_name(name, ulid);
}

struct ulid spy_ulid(struct str name)
{
    return find_or_define_ulid(name, /*created=*/0);
}

/* Gives the next number as a name to a block that appears in a bucket call for the first time. */
static void name_new_block(const char *call, struct str object)
{
    struct ulid ulid;
    (void)call;
    if (!ulid_parse(str_sub(object, 0, ULID_TEXT), &ulid))
        return;
    for (size_t i = 0; i < known_count; i++)
        if (ulid_eq(&known[i].ulid, &ulid))
            return;
    add_name(arena_printf(scenario_arena(), "%zu", ++numbered_count), ulid);
}

void spy_blocks_begin(void)
{
    spy_bucket_begin();
    site.before = name_new_block;
    known_count = numbered_count = 0;
}

const char *spy_time(int64_t ms)
{
    struct buf text = { 0 };
    if (ms % HOUR_MS == 0)
        buf_printf(&text, "%lldh", (long long)(ms / HOUR_MS));
    else
        duration_write(&text, ms);
    return arena_str_take(scenario_arena(), &text).p;
}

/* Implements `name NAME [--made=TIME]`, which defines a block ID without creating the block. */
void spy_blocks_name(void)
{
    find_or_define_ulid(scenario_word(1), scenario_span("made", 0));
}

/* Writes a block with stub files into the directory that --in names. */
static void write_local_block(struct block_meta *meta, const struct thanos_meta *thanos)
{
    const struct str dir =
        arena_printf(scenario_arena(), "%.*s/%s", STR_ARG(scenario_option("in")), meta->ulid.text);
    struct err err;
    memfs_put(site.disk, arena_printf(scenario_arena(), "%s/index", dir.p), STR("index"));
    memfs_put(site.disk, arena_printf(scenario_arena(), "%s/chunks/000001", dir.p), STR("chunks"));
    const bool has_external_labels = scenario_word(4).n > 0;
    if (has_external_labels)
        thanos_meta_write(meta, thanos);
    assert_true(block_meta_write(site.fs, dir, meta, &err));
}

/* Uploads a block with real samples, and replaces *meta and *thanos with its metadata. */
static void upload_with_samples(const struct given_block *spec, struct block_meta *meta,
                                struct thanos_meta *thanos)
{
    const struct ulid ulid = meta->ulid;
    struct buf json = { 0 };
    struct err err;
    bool present;
    block_meta_deinit(meta);
    assert_true(give_block(site.bucket, site.fs, &ulid, spec, &err));

    const struct str path = arena_printf(scenario_arena(), "bucket/%s/meta.json", ulid.text);
    assert_true(memfs_get(site.disk, path, &json));
    assert_true(block_meta_decode(buf_view(&json), meta, &err));
    assert_true(thanos_meta_read(meta, scenario_arena(), thanos, &present, &err));
    buf_deinit(&json);
}

/* Applies the options of a `block` step that only change meta.json. */
static void apply_meta_options(struct block_meta *meta, struct thanos_meta *thanos)
{
    meta->stats.samples = (uint64_t)scenario_number("samples", (int64_t)meta->stats.samples);
    meta->stats.tombstones = (uint64_t)scenario_number("tombstones", 0);
    meta->maxt = scenario_span("meta-until", meta->maxt);
    meta->level = (int)scenario_number("level", 1);

    if (scenario_has("sources"))
        meta->sources_count = 0; /* By default, a block is its own source. */
    struct str source_names = scenario_option("sources");
    while (source_names.n > 0) {
        const struct ulid source = spy_ulid(cut_before(&source_names, ","));
        block_meta_add_source(meta, &source);
    }
    if (scenario_has("parent")) {
        const struct block_meta parent = { .ulid = spy_ulid(scenario_option("parent")) };
        block_meta_add_parent(meta, &parent);
    }

    thanos->resolution_ms = scenario_span("resolution", 0);
    thanos->source = scenario_has("source") ? scenario_option("source") : STR("sidecar");
    thanos->uploaded = WIRE_TIME_ZERO;
    if (scenario_has("uploaded"))
        thanos->uploaded = wire_time_from_ms(scenario_span("uploaded", 0));
}

/* Implements `block NAME START END [LABELS]`, which uploads a block as a Thanos sidecar would.
 * --bare uploads only meta.json, and --in=DIRECTORY writes to the local disk instead. spy_blocks.h
 * lists the other options. */
void spy_blocks_block(void)
{
    const struct str name = scenario_word(1);
    const struct str labels = scenario_word(4);
    const struct given_block spec = {
        .labels = scenario_labels(labels.n > 0 ? labels : STR("server=x")),
        .mint = scenario_ms(scenario_word(2)),
        .maxt = scenario_ms(scenario_word(3)),
        .offset_ms = scenario_span("offset", 0),
        .step_ms = scenario_span("step", HOUR_MS),
        .series = (size_t)scenario_number("series", 1),
        .value = scenario_has("value") ? scenario_f64(scenario_option("value")) : 0,
    };
    const struct ulid ulid = find_or_define_ulid(name, scenario_span("made", spec.maxt));
    struct block_meta meta = block_meta_first(ulid, spec.mint, spec.maxt);
    struct thanos_meta thanos = { .labels = spec.labels };
    meta.stats.samples = 1;

    /* The fixture's own disk and bucket calls are neither traced nor failed. */
    site.bypass_depth++;
    if (!scenario_has("bare") && !scenario_has("in"))
        upload_with_samples(&spec, &meta, &thanos);
    apply_meta_options(&meta, &thanos);

    struct err err;
    if (scenario_has("in"))
        write_local_block(&meta, &thanos);
    else
        assert_true(bucket_block_put_meta(site.bucket, &meta, &thanos, &err));
    site.bypass_depth--;
    block_meta_deinit(&meta);
}

enum block_mark spy_mark_kind(struct str word)
{
    if (str_eq(word, STR("deletion")))
        return MARK_DELETION;
    return str_eq(word, STR("no-compact")) ? MARK_NO_COMPACT : MARK_NO_DOWNSAMPLE;
}

/* Implements `mark NAME KIND TIME [DETAILS] [--reason=TEXT]`, which uploads a Thanos marker file
 * for a block. KIND is deletion, no-compact or no-downsample. */
void spy_blocks_mark(void)
{
    const struct ulid ulid = spy_ulid(scenario_word(1));
    struct err err;
    bool added = false;
    if (!bucket_block_mark(site.bucket, &ulid, spy_mark_kind(scenario_word(2)),
                           scenario_option("reason"), scenario_word(4),
                           scenario_ms(scenario_word(3)), &added, &err))
        scenario_print_err(&err);
    else if (!added)
        scenario_print("it had one");
}

/* Appends the time range, the labels, and the metadata that differs from a sidecar's upload. */
static void format_block_meta(struct buf *out, const struct bucket_block *block)
{
    buf_printf(out, " %s-%s %s, %llu samples", spy_time(block->meta.mint),
               spy_time(block->meta.maxt), scenario_show(block->thanos.labels),
               (unsigned long long)block->meta.stats.samples);
    if (block->thanos.resolution_ms)
        buf_printf(out, " of %s", spy_time(block->thanos.resolution_ms));
    if (block->meta.level > 1)
        buf_printf(out, ", level %d", block->meta.level);
    if (block->meta.sources_count != 1 || !ulid_eq(block->meta.sources, &block->ulid))
        for (size_t i = 0; i < block->meta.sources_count; i++)
            buf_printf(out, "%s %s", i ? "" : ", from", block->meta.sources[i].text);
    if (!str_eq(block->thanos.source, STR("sidecar")))
        buf_printf(out, ", by %.*s", STR_ARG(block->thanos.source));
}

/* Prints a line for each block: its ID, its metadata or the state that makes it unusable, and its
 * Thanos markers with their times. The option --made adds the creation time from the ULID. */
void spy_blocks_print(const struct bucket_blocks *blocks)
{
    static const char *const states[] = { " unread", "", " partial", " broken: " };
    static const char *const marks[] = { "deletion", "no-compact", "no-downsample" };
    for (size_t i = 0; i < blocks->n; i++) {
        const struct bucket_block *block = blocks->v[i];
        struct buf out = { 0 };
        buf_printf(&out, "%s%s%.*s", block->ulid.text, states[block->state],
                   STR_ARG(buf_view(&block->why)));
        if (scenario_has("made"))
            buf_printf(&out, " made at %s,", spy_time(ulid_time(&block->ulid)));
        if (block->state == BLOCK_COMPLETE)
            format_block_meta(&out, block);
        for (size_t mark = 0; mark < BLOCK_MARKS; mark++)
            if (block->marked[mark])
                buf_printf(&out, ", %s at %s", marks[mark], spy_time(block->marked_s[mark] * 1000));
        scenario_print("%s%s", out.p,
                       block->marked[MARK_DELETION] && block->replaced ? ", replaced" : "");
        buf_deinit(&out);
    }
}

/* Implements `blocks [--made]`, which prints a line for each block in the bucket. */
void spy_blocks_list(void)
{
    struct bucket_blocks blocks = { 0 };
    struct bucket *untraced = bucket_in_dir(site.fs, STR("bucket"));
    struct err err;
    site.bypass_depth++;
    assert_true(bucket_blocks_sync(&blocks, untraced, /*parallel=*/NULL, NULL, &err));
    site.bypass_depth--;
    spy_blocks_print(&blocks);
    bucket_blocks_deinit(&blocks);
    bucket_free(untraced);
}

/* Builds a block filter from the options of the current step. The defaults exclude no block; a
 * deletion delay of -1 accepts all marked blocks. A bound that "moves" is relative to the current
 * time. */
struct block_filter spy_filter(void)
{
    return (struct block_filter){ .mint = scenario_span("mint", INT64_MIN),
                                  .maxt = scenario_span("maxt", INT64_MAX),
                                  .mint_moves = scenario_has("mint-moves"),
                                  .maxt_moves = scenario_has("maxt-moves"),
                                  .delay_ms = scenario_span("delay", 0),
                                  .deletion_delay_s = scenario_number("deletion-delay", -1) };
}
