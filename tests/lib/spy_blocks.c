/* Implements the commands of spy_blocks.h. Block IDs with the same timestamp sort in the order in
 * which they were defined. */
#include "lib/spy_blocks.h"

#include "lib/block_fixture.h"
#include "model/duration.h"

static struct {
    struct str name;
    struct ulid ulid;
} known[64];
static size_t known_count, made_count;

static struct ulid add_name(struct str name, struct ulid u)
{
    assert_true(known_count < ARRAY_LEN(known));
    known[known_count].name = name;
    known[known_count++].ulid = u;
    scenario_alias(arena_printf(scenario_arena(), "<%.*s>", STR_ARG(name)), ulid_str(&u));
    return u;
}

static struct ulid ulid_at(struct str name, wall_ms made)
{
    struct rng rng;
    for (size_t i = 0; i < known_count; i++)
        if (str_eq(known[i].name, name))
            return known[i].ulid;
    rng_seed(&rng, 0);
    struct ulid u = ulid_new(made, &rng);
    memcpy(u.text + 10, arena_printf(scenario_arena(), "%016zu", known_count).p, 16);
    return add_name(name, u);
}

struct ulid spy_ulid(struct str name)
{
    return ulid_at(name, 0);
}

static void note_name(const char *call, struct str object)
{
    struct ulid u;
    (void)call;
    if (!ulid_parse(str_sub(object, 0, ULID_TEXT), &u))
        return;
    for (size_t i = 0; i < known_count; i++)
        if (ulid_eq(&known[i].ulid, &u))
            return;
    add_name(arena_printf(scenario_arena(), "%zu", ++made_count), u);
}

void spy_blocks_begin(void)
{
    spy_bucket_begin();
    site.before = note_name;
    known_count = made_count = 0;
}

const char *spy_time(int64_t ms)
{
    struct buf b = { 0 };
    if (ms % 3600000 == 0)
        buf_printf(&b, "%lldh", (long long)(ms / 3600000));
    else
        duration_write(&b, ms);
    return arena_str_take(scenario_arena(), &b).p;
}

void spy_blocks_name(void)
{
    ulid_at(scenario_word(1), scenario_span("made", 0));
}

static void put_local(struct block_meta *m, const struct thanos_meta *t)
{
    const struct str dir =
        arena_printf(scenario_arena(), "%.*s/%s", STR_ARG(scenario_option("in")), m->ulid.text);
    struct err err;
    memfs_put(site.disk, arena_printf(scenario_arena(), "%s/index", dir.p), STR("index"));
    memfs_put(site.disk, arena_printf(scenario_arena(), "%s/chunks/000001", dir.p), STR("chunks"));
    if (scenario_word(4).n)
        thanos_meta_write(m, t);
    assert_true(block_meta_write(site.fs, dir, m, &err));
}

static void fill_block(const struct given_block *g, struct block_meta *m, struct thanos_meta *t)
{
    const struct ulid u = m->ulid;
    struct buf json = { 0 };
    struct err err;
    bool present;
    block_meta_deinit(m);
    assert_true(give_block(site.bucket, site.fs, &u, g, &err));
    assert_true(
        memfs_get(site.disk, arena_printf(scenario_arena(), "bucket/%s/meta.json", u.text), &json));
    assert_true(block_meta_decode(buf_view(&json), m, &err) &&
                thanos_meta_read(m, scenario_arena(), t, &present, &err));
    buf_deinit(&json);
}

void spy_blocks_block(void)
{
    const struct given_block g = {
        .labels = scenario_labels(scenario_word(4).n ? scenario_word(4) : STR("server=x")),
        .mint = scenario_ms(scenario_word(2)),
        .maxt = scenario_ms(scenario_word(3)),
        .offset_ms = scenario_span("offset", 0),
        .step_ms = scenario_span("step", 3600000),
        .series = (size_t)scenario_number("series", 1),
        .value = scenario_has("value") ? scenario_f64(scenario_option("value")) : 0
    };
    struct block_meta m =
        block_meta_first(ulid_at(scenario_word(1), scenario_span("made", g.maxt)), g.mint, g.maxt);
    struct thanos_meta t = { .labels = g.labels };
    struct err err;
    site.own++;
    m.stats.samples = 1;
    if (!scenario_has("bare") && !scenario_has("in"))
        fill_block(&g, &m, &t);
    m.stats.samples = (uint64_t)scenario_number("samples", (int64_t)m.stats.samples);
    m.stats.tombstones = (uint64_t)scenario_number("tombstones", 0);
    m.maxt = scenario_span("meta-until", m.maxt);
    m.level = (int)scenario_number("level", 1);
    m.sources_count = !scenario_has("sources");
    for (struct str rest = scenario_option("sources"), one; rest.n && str_split(&rest, ',', &one);)
        block_meta_add_source(&m, (struct ulid[]){ spy_ulid(one) });
    if (scenario_has("parent"))
        block_meta_add_parent(&m,
                              &(struct block_meta){ .ulid = spy_ulid(scenario_option("parent")) });
    t.resolution_ms = scenario_span("resolution", 0);
    t.source = scenario_has("source") ? scenario_option("source") : STR("sidecar");
    t.rewrites = scenario_option("rewrites");
    t.uploaded =
        scenario_has("uploaded") ? wire_time_from_ms(scenario_span("uploaded", 0)) : WIRE_TIME_ZERO;
    if (scenario_has("in"))
        put_local(&m, &t);
    else
        assert_true(bucket_block_put_meta(site.bucket, &m, &t, &err));
    site.own--;
    block_meta_deinit(&m);
}

enum block_mark spy_mark_kind(struct str word)
{
    return str_eq(word, STR("deletion"))     ? MARK_DELETION
           : str_eq(word, STR("no-compact")) ? MARK_NO_COMPACT
                                             : MARK_NO_DOWNSAMPLE;
}

void spy_blocks_mark(void)
{
    const struct ulid u = spy_ulid(scenario_word(1));
    struct err err;
    bool added = false;
    if (!bucket_block_mark(site.bucket, &u, spy_mark_kind(scenario_word(2)),
                           scenario_option("reason"), scenario_word(4),
                           scenario_ms(scenario_word(3)), &added, &err))
        scenario_print_err(&err);
    else if (!added)
        scenario_print("it had one");
}

static void write_whole(struct buf *out, const struct bucket_block *b)
{
    buf_printf(out, " %s-%s %s, %llu samples", spy_time(b->meta.mint), spy_time(b->meta.maxt),
               scenario_show(b->thanos.labels), (unsigned long long)b->meta.stats.samples);
    if (b->thanos.resolution_ms)
        buf_printf(out, " of %s", spy_time(b->thanos.resolution_ms));
    if (b->meta.level > 1)
        buf_printf(out, ", level %d", b->meta.level);
    if (b->meta.sources_count != 1 || !ulid_eq(b->meta.sources, &b->ulid))
        for (size_t i = 0; i < b->meta.sources_count; i++)
            buf_printf(out, "%s %s", i ? "" : ", from", b->meta.sources[i].text);
    if (!str_eq(b->thanos.source, STR("sidecar")))
        buf_printf(out, ", by %.*s", STR_ARG(b->thanos.source));
    if (b->thanos.rewrites.n)
        buf_printf(out, ", rewrites %.*s", STR_ARG(b->thanos.rewrites));
}

void spy_blocks_print(const struct bucket_blocks *all)
{
    static const char *const states[] = { " unread", "", " partial", " broken: " };
    static const char *const marks[] = { "deletion", "no-compact", "no-downsample" };
    for (size_t i = 0; i < all->n; i++) {
        const struct bucket_block *b = all->v[i];
        struct buf out = { 0 };
        buf_printf(&out, "%s%s%.*s", b->ulid.text, states[b->state], STR_ARG(buf_view(&b->why)));
        if (scenario_has("made"))
            buf_printf(&out, " made at %s,", spy_time(ulid_time(&b->ulid)));
        if (b->state == BLOCK_COMPLETE)
            write_whole(&out, b);
        for (size_t k = 0; k < BLOCK_MARKS; k++)
            if (b->marked[k])
                buf_printf(&out, ", %s at %s", marks[k], spy_time(b->marked_s[k] * 1000));
        scenario_print("%s%s", out.p, b->marked[MARK_DELETION] && b->replaced ? ", replaced" : "");
        buf_deinit(&out);
    }
}

void spy_blocks_list(void)
{
    struct bucket_blocks all = { 0 };
    struct bucket *plain = bucket_in_dir(site.fs, STR("bucket"));
    struct err err;
    site.own++;
    assert_true(bucket_blocks_sync(&all, plain, NULL, NULL, &err));
    site.own--;
    spy_blocks_print(&all);
    bucket_blocks_deinit(&all);
    bucket_free(plain);
}

struct block_filter spy_filter(void)
{
    return (struct block_filter){ .mint = scenario_span("mint", INT64_MIN),
                                  .maxt = scenario_span("maxt", INT64_MAX),
                                  .mint_moves = scenario_has("mint-moves"),
                                  .maxt_moves = scenario_has("maxt-moves"),
                                  .delay_ms = scenario_span("delay", 0),
                                  .deletion_delay_s = scenario_number("deletion-delay", -1) };
}
