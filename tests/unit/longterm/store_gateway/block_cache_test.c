/* Runs store gateway scenarios against a scripted bucket. They check which blocks are selected,
 * downloaded and cached in the directory "kept". */
#include "longterm/store_gateway/bucketstore.h"

#include "base/num.h"
#include "lib/spy_blocks.h"
#include "longterm/store_gateway/block_cache_int.h"

static struct {
    struct bucket_store *s;
    struct metric_registry *registry;
    struct querier *held[8];
    size_t held_count;
    struct cached_block *one;
} fixture;

static void close_held_queriers(void)
{
    while (fixture.held_count)
        querier_close(fixture.held[--fixture.held_count]);
}

static void end_process(void)
{
    close_held_queriers();
    if (fixture.registry)
        metric_registry_free(fixture.registry);
    bucket_store_free(fixture.s);
    cached_block_close(fixture.one, true);
    memset(&fixture, 0, sizeof fixture);
}

/* Simulates a new process. Accepts the filter options, --bytes-max=N and --parallel. */
static void store(void)
{
    static char reads[] = "reads";
    char directory[] = "kept";
    end_process();
    fixture.registry = metric_registry_new();
    fixture.s = bucket_store_new(
        &(struct bucket_store_options){ .bucket = site.bucket,
                                        .fs = site.fs,
                                        .dir = str_c(directory),
                                        .filter = spy_filter(),
                                        .dir_bytes_max = (uint64_t)scenario_number("bytes-max", 0),
                                        .registry = fixture.registry,
                                        .parallel = scenario_has("parallel") ? spy_parallel : NULL,
                                        .parallel_arg = reads });

    /* The store must have copied the name. */
    directory[0] = '?';
}

/* sync [NOW] */
static void sync_store(void)
{
    struct err err;
    if (!bucket_store_sync(fixture.s, scenario_word(1).n ? scenario_ms(scenario_word(1)) : 0, &err))
        scenario_print_err(&err);
}

static void info(void)
{
    const struct store_source source = bucket_store_source(fixture.s);
    struct store_info i;
    source.info(source.arg, scenario_arena(), &i);
    assert_true(str_eq(i.component, STR("store")));
    assert_true(i.has_store);
    assert_true(i.strips_replicas);
    scenario_print("%s[%lld, %lld]", i.is_unready ? "starting " : "", (long long)i.mint,
                   (long long)i.maxt);
    for (size_t k = 0; k < i.spans_count; k++)
        scenario_print("%s %s-%s", scenario_show(i.spans[k].labels), spy_time(i.spans[k].mint),
                       spy_time(i.spans[k].maxt));
}

static struct matchers matchers_of(const char *option)
{
    struct matchers ms = { 0 };
    struct err err;
    assert_true(!scenario_has(option) ||
                matchers_parse(scenario_arena(), MATCHER_CLASSIC, scenario_option(option), &ms,
                               &(struct matcher_notice){ 0 }, &err));
    return ms;
}

/* Reads the series that match --read, and prints the number of samples and the last value. --first
 * also prints the labels of the first series as they are after the iteration. */
static void print_samples(struct querier *querier)
{
    struct matchers ms = matchers_of("read");
    struct series_set *set;
    struct series *series = NULL;
    struct labels first = { 0 };
    struct columns columns = { 0 };
    struct err err;
    bool ok = querier_select(querier, &ms, NULL, &set, &err);

    while (ok && (ok = series_set_next(set, &series, &err)) && series) {
        first = first.n ? first : series->labels;
        ok = series_read(series, querier->mint, querier->maxt, &columns, &err);
    }

    if (scenario_has("first"))
        scenario_print("the first series' list of labels is %s now", scenario_show(first));
    if (ok)
        scenario_print("%zu samples, the last is %.0f", columns.n,
                       columns.n ? columns.v[columns.n - 1] : 0);
    else
        scenario_print_err(&err);
    columns_deinit(&columns);
    matchers_deinit(&ms);
}

/* request MINT MAXT [--names] [--resolution=] [--match=MATCHERS] [--abort] [--borrows]
 * [--read=MATCHERS [--first]] [--hold]: opens the blocks for a request, and prints the labels,
 * resolution and time range of each. --hold keeps them open until the `release` step. */
static void send_request(void)
{
    const struct store_source source = bucket_store_source(fixture.s);
    struct store_request request = { .kind = scenario_has("names") ? STORE_METHOD_LABEL_NAMES
                                                                   : STORE_METHOD_SERIES,
                                     .mint = scenario_ms(scenario_word(1)),
                                     .maxt = scenario_ms(scenario_word(2)),
                                     .resolution_ms = scenario_span("resolution", 0),
                                     .matchers = matchers_of("match"),
                                     .abort = scenario_has("abort"),
                                     .borrows_labels = scenario_has("borrows") };
    struct store_part *parts;
    struct strs warnings = { 0 };
    struct err err;
    size_t n = 0;

    if (!source.open(source.arg, scenario_arena(), &request, &parts, &n, &warnings, &err))
        scenario_print_err(&err);
    for (size_t i = 0; i < warnings.n; i++)
        scenario_print("warning: %.*s", STR_ARG(warnings.v[i]));
    for (size_t i = 0; i < n; i++) {
        struct querier *one = parts[i].querier;
        scenario_print("%s of %s in [%s, %s]", scenario_show(parts[i].external),
                       spy_time(parts[i].resolution_ms), spy_time(one->mint), spy_time(one->maxt));
        if (scenario_has("read"))
            print_samples(one);
        if (scenario_has("hold"))
            fixture.held[fixture.held_count++] = one;
        else
            querier_close(one);
    }
    store_request_deinit(&request);
}

/* Prints the blocks that have files in the cache directory. */
static void kept(void)
{
    struct buf names = { 0 };
    struct err err;
    assert_true(site.fs->list(site.fs, STR("kept"), &names, &err));
    for (size_t i = 0; i + 1 < names.n; i++)
        names.p[i] = names.p[i] ? names.p[i] : ' ';
    scenario_print("%s", names.n ? names.p : "none");
    buf_deinit(&names);
}

/* open BLOCK: opens one block without a store. */
static void open_block(void)
{
    const struct ulid id = spy_ulid(scenario_word(1));
    struct err err;
    fixture.one = cached_block_open(site.bucket, site.fs, STR("kept"), &id, &err);
    assert_non_null(fixture.one);
}

/* need FILE PAGE BYTES [--from=N]: requests a range that starts N bytes into the page, as a chunk
 * reader does. Files are numbered from 0. */
static void need(void)
{
    uint64_t file, page, n;
    struct fs_file *copy;
    struct err err;
    char last = 0;
    size_t got;

    assert_true(num_parse_u64(scenario_word(1), 10, &file));
    assert_true(num_parse_u64(scenario_word(2), 10, &page));
    assert_true(num_parse_u64(scenario_word(3), 10, &n));

    const uint64_t at = page * FETCH_PAGE_BYTES + (uint64_t)scenario_number("from", 0),
                   before = fixture.one->bytes;
    if (!fixture.one->block->chunks.fetch(fixture.one, (size_t)file, at, n, &err)) {
        scenario_print_err(&err);
    } else {
        /* The scenarios fill chunk files with 'x'. Check that the end of the range was fetched. */
        assert_true(site.fs->open(
            site.fs,
            arena_printf(scenario_arena(), "%s/chunks/%06d", fixture.one->dir.p, (int)file + 1),
            FS_READ, &copy, &err));
        assert_true(site.fs->read(site.fs, copy, at + n - 1, &last, 1, &got, &err));
        assert_true((got == 0 || last == 'x'));
        site.fs->close(site.fs, copy);
    }
    if (fixture.one->bytes != before)
        scenario_print("%g pages more", (double)(fixture.one->bytes - before) / FETCH_PAGE_BYTES);
}

static void counters(void)
{
    scenario_print_metrics(fixture.registry, STR_EMPTY);
}

static void end(void)
{
    end_process();
    spy_bucket_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "store", store },
        { "sync", sync_store },
        { "info", info },
        { "request", send_request },
        { "release", close_held_queriers },
        { "kept", kept },
        { "counters", counters },
        { "open", open_block },
        { "need", need },
        SPY_BLOCKS_COMMANDS,
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/store_gateway/bucketstore.scn",
                                         "tests/unit/longterm/store_gateway/block_cache.scn",
                                         NULL };
    return scenario_main(&(struct scenario_fixture){ spy_blocks_begin, end, commands }, paths);
}
