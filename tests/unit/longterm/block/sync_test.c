/* Runs scenarios that list, filter, group and transfer blocks, and prints the bucket requests and
 * results. */
#include "longterm/block/bucketblocks.h"

#include "lib/spy_blocks.h"

static struct bucket_blocks all;

static void print_failure(bool ok, const struct err *err)
{
    if (!ok)
        scenario_print_err(err);
}

/* sync [--parallel] [--sizes] [--quiet]: updates the list of blocks from the bucket, and prints it
 * unless --quiet is given. --sizes also prints sizes and modification times. */
static void sync_blocks(void)
{
    static char reads[] = "reads";
    struct err err;
    print_failure(bucket_blocks_sync(&all, site.bucket,
                                     scenario_has("parallel") ? spy_parallel : NULL, reads, &err),
                  &err);
    for (size_t i = 0; i < all.n && scenario_has("sizes"); i++)
        scenario_print("%s has %llu bytes, changed at %s", all.v[i]->ulid.text,
                       (unsigned long long)all.v[i]->size_bytes, spy_time(all.v[i]->modified_ms));
    if (!scenario_has("quiet"))
        spy_blocks_print(&all);
}

static void print_and_free(struct buf *line)
{
    scenario_print("%s", line->n ? line->p : "none");
    buf_deinit(line);
}

/* accepts NOW [--keep=LABEL --matching=REGEX]: prints the blocks that the filter accepts at NOW.
 * --keep adds a relabeling rule, and spy_filter() reads the other options. A copy of the filter
 * that is fixed at NOW must accept the same blocks. */
static void accepts(void)
{
    const struct str label = scenario_option("keep");
    struct relabel_rule rule = { .source_labels = &label,
                                 .source_labels_count = 1,
                                 .regex_text = scenario_option("matching"),
                                 .has_regex = true,
                                 .action_text = STR("keep"),
                                 .has_action = true };
    struct block_filter filter = spy_filter();
    const wall_ms now = scenario_ms(scenario_word(1));
    struct buf line = { 0 };
    struct err err;

    assert_true(relabel_rule_prepare(&rule, NAMES_UTF8, &err));
    filter.rules = &rule;
    filter.rules_count = label.n > 0;
    const struct block_filter still = block_filter_at(&filter, now);
    for (size_t i = 0; i < all.n; i++) {
        assert_int_equal(block_filter_accepts(&filter, all.v[i], now),
                         block_filter_accepts(&still, all.v[i], now));
        if (block_filter_accepts(&filter, all.v[i], now))
            buf_printf(&line, "%s%s", line.n ? " " : "", all.v[i]->ulid.text);
    }
    print_and_free(&line);
    relabel_rule_deinit(&rule);
}

/* groups [LABEL [LABEL]]: groups the blocks while ignoring these labels, and prints the key, labels
 * and blocks of each group. "A (in B)" means that block B covers block A. */
static void groups(void)
{
    const struct str without[] = { scenario_word(1), scenario_word(2) };
    struct block_groups gs = { 0 };
    block_groups_build(
        &gs, all.v, all.n,
        &(struct str_list){ without, (size_t)(without[0].n > 0) + (without[1].n > 0) });
    for (const struct block_group *group = gs.v; group < gs.v + gs.n; group++) {
        struct buf line = { 0 };
        assert_ptr_equal(block_groups_find(&gs, group->labels, group->resolution_ms), group);
        assert_null(block_groups_find(&gs, group->labels, 1));
        buf_printf(&line, "%s %s:", group->key.p, scenario_show(group->labels));
        for (size_t i = 0; i < group->n; i++) {
            const struct bucket_block *cover = block_group_covers(group, group->v[i]);
            buf_printf(&line, cover ? " %s (in %s)" : " %s%s", group->v[i]->ulid.text,
                       cover ? cover->ulid.text : "");
        }
        print_and_free(&line);
    }
    block_groups_deinit(&gs);
    block_groups_deinit(&gs);
}

/* upload DIRECTORY LABELS [--hashes]: uploads a local block at time 1.5 s. The metadata lists a
 * file "stale", which the upload must replace with the real files. */
static void upload(void)
{
    struct thanos_file stale = { .name = STR("stale") };
    const struct thanos_meta t = { .labels = scenario_labels(scenario_word(2)),
                                   .source = STR("ruler"),
                                   .files = &stale,
                                   .files_count = 1 };
    struct err err;
    print_failure(bucket_block_upload(site.bucket, site.fs, scenario_word(1), &t,
                                      scenario_has("hashes"), 1500, &err),
                  &err);
}

/* download BLOCK, remove BLOCK, unmark BLOCK MARK */
static void run_block_operation(void)
{
    const struct ulid id = spy_ulid(scenario_word(1));
    struct err err;
    print_failure(
        str_eq(scenario_word(0), STR("download"))
            ? bucket_block_download(site.bucket, &id, site.fs, STR("down"), &err)
        : str_eq(scenario_word(0), STR("remove"))
            ? bucket_block_remove(site.bucket, &id, &err)
            : bucket_block_unmark(site.bucket, &id, spy_mark_kind(scenario_word(2)), &err),
        &err);
}

/* thanos [JSON]: parses the word or the step's body as the "thanos" member of a meta.json, encodes
 * it again and prints the result or the error. */
static void thanos(void)
{
    struct str json = scenario_more().n ? str_trim(scenario_more()) : scenario_word(1);
    struct block_meta meta = { 0 };
    struct thanos_meta t;
    struct err err;
    bool present;

    if (json.n)
        block_meta_set_extra(&meta, STR("thanos"), json);
    if (thanos_meta_read(&meta, scenario_arena(), &t, &present, &err)) {
        assert_int_equal(present, json.n > 0);
        block_meta_deinit(&meta); /* what was read does not point into it */
        meta = (struct block_meta){ 0 };
        thanos_meta_write(&meta, &t);
        assert_true(block_meta_extra(&meta, STR("thanos"), &json));
        char *text = memcpy(arena_alloc(scenario_arena(), json.n + 1), json.p, json.n);
        for (char *tab; (tab = strchr(text, '\t')) != NULL;)
            *tab = ' ';
        scenario_print("%s", text);
    } else {
        scenario_print_err(&err);
    }
    block_meta_deinit(&meta);
}

static void end(void)
{
    bucket_blocks_deinit(&all);
    spy_bucket_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "sync", sync_blocks },
        { "accepts", accepts },
        { "groups", groups },
        { "upload", upload },
        { "download", run_block_operation },
        { "remove", run_block_operation },
        { "unmark", run_block_operation },
        { "thanos", thanos },
        SPY_BLOCKS_COMMANDS,
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/block/sync.scn",
                                         "tests/unit/longterm/block/groups.scn",
                                         "tests/unit/longterm/block/transfer.scn",
                                         "tests/unit/longterm/block/thanos_meta.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ spy_blocks_begin, end, commands }, paths);
}
