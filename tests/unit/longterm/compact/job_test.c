/* Runs compactor scenarios against a scripted bucket, and prints the requests, logs, metrics and
 * resulting blocks. The time is 1000 h unless a step sets it. */
#include "longterm/compact/compactor.h"

#include "lib/spy_blocks.h"
#include "tsdb/block/block.h"

#define HOUR INT64_C(3600000)

static struct {
    struct compactor *c;
    struct metric_registry *registry;
    struct str replica;
    wall_ms now;
    int64_t upload_ms;
    uint64_t processes;
    void (*name_blocks)(const char *call, struct str name);
} w;

static wall_ms now(void)
{
    return w.now;
}

/* Runs before each bucket request. Uploading a meta.json advances the clock by w.upload_ms. */
static void before(const char *call, struct str name)
{
    w.name_blocks(call, name);
    if (strcmp(call, "PUT") == 0 && str_ends(name, STR("meta.json")))
        w.now += w.upload_ms;
}

static void stop(void)
{
    compactor_stop(w.c);
}

static void end_process(void)
{
    if (w.registry)
        metric_registry_free(w.registry);
    compactor_free(w.c);
}

static struct matchers matchers_of(struct str text)
{
    struct matchers ms;
    struct err err;
    assert_true(matchers_parse(scenario_arena(), MATCHER_CLASSIC, text, &ms,
                               &(struct matcher_notice){ 0 }, &err));
    return ms;
}

/* ---- scenario commands ---- */

/* compactor [OPTION...]: replaces the compactor and its metrics, as a restart does. --upload= sets
 * the simulated duration of a block upload, and the other options set compactor_options. */
static void compactor(void)
{
    static char steps[] = "steps", reads[] = "reads";
    end_process();
    w.replica = scenario_option("replica");
    w.upload_ms = scenario_span("upload", 0);
    w.c = compactor_new(&(struct compactor_options){
        .bucket = site.bucket,
        .fs = site.fs,
        .dir = STR("work"),
        .now = now,
        .seed = ++w.processes,
        .filter = spy_filter(),
        .workers = scenario_has("workers") ? spy_parallel : NULL,
        .workers_arg = steps,
        .parallel = scenario_has("parallel") ? spy_parallel : NULL,
        .parallel_arg = reads,
        .replica_labels = { &w.replica, w.replica.n > 0 },
        .vertical = scenario_has("vertical"),
        .penalty = scenario_has("penalty"),
        .downsamples = scenario_has("downsamples"),
        .hashes = scenario_has("hashes"),
        .level_max = (int)scenario_number("level-max", 4),
        .index_bytes_max = (uint64_t)scenario_number("index-max", 0),
        .delete_delay_ms = scenario_span("delete-delay", 48 * HOUR),
        .retention_ms = { scenario_span("keep-raw", 0), scenario_span("keep-5m", 0),
                          scenario_span("keep-1h", 0) } });
    w.registry = metric_registry_new();
    metric_registry_add(w.registry, compactor_metrics, compactor_metrics_count,
                        compactor_stats(w.c), NULL, NULL);
}

/* round [TIME] [--stopped]: runs a compaction round at TIME. --stopped stops the compactor first.
 * Prints any error, and "N aside" if N groups are quarantined. */
static void round_at(void)
{
    struct err err;
    w.now = scenario_word(1).n ? scenario_ms(scenario_word(1)) : w.now;
    if (scenario_has("stopped"))
        stop();
    if (!compactor_round(w.c, &err))
        scenario_print_err(&err);
    if (compactor_quarantined_count(w.c))
        scenario_print("%zu aside", compactor_quarantined_count(w.c));
}

/* counters [PART] */
static void counters(void)
{
    scenario_print_metrics(w.registry, scenario_word(1));
}

/* delete BLOCK MATCHERS: writes tombstones for the matching series into a block in the bucket. */
static void delete_series(void)
{
    struct matchers ms = matchers_of(scenario_word(2));
    struct err err;
    bool changed;
    struct block *b =
        block_open(site.fs, arena_printf(scenario_arena(), "bucket/%s", scenario_word(1).p), &err);
    assert_true(b && block_delete(b, &ms, INT64_MIN, INT64_MAX, &changed, &err));
    block_release(b);
    matchers_deinit(&ms);
}

static void begin(void)
{
    spy_blocks_begin();
    memset(&w, 0, sizeof w);
    w.now = 1000 * HOUR;
    w.name_blocks = site.before;
    site.before = before;
    site.stop = stop;
}

static void end(void)
{
    end_process();
    spy_bucket_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "compactor", compactor },  { "round", round_at }, { "counters", counters },
        { "delete", delete_series }, SPY_BLOCKS_COMMANDS,   { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/compact/job.scn",
                                         "tests/unit/longterm/compact/quarantine.scn",
                                         "tests/unit/longterm/compact/clean.scn",
                                         "tests/unit/longterm/compact/backlog.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
