/* Commands that append to the TSDB. Rejected samples are printed with their timestamps. */
#include "lib/tsdb_fixture/fixture.h"
#include "tsdb/tools.h"

static struct writers {
    struct appender *open[STORE_HANDLES];
    struct str series[32]; /* The series whose references are cached. */
    series_ref refs[32];
    size_t series_count;
} writers;

void store_writers_end(void)
{
    writers = (struct writers){ 0 };
}

/* Returns the cached reference of a series, which is 0 at first. */
static series_ref *ref_of(struct str series)
{
    const size_t i = str_index(writers.series, writers.series_count, series);
    assert_true(i < ARRAY_LEN(writers.series));
    if (i == writers.series_count)
        writers.series_count++;
    writers.series[i] = series;
    return &writers.refs[i];
}

/* Opens an appender with the options [--in-order-only --rejections-expected --essential
 * --source=N]. On failure, prints the error and returns NULL. */
static struct appender *new_appender(void)
{
    const struct append_options options = {
        .discard_out_of_order = scenario_has("in-order-only"),
        .may_be_rejected = scenario_has("rejections-expected"),
        .is_essential = scenario_has("essential"),
        .source = (uint64_t)scenario_number("source", 0),
    };
    const bool has_options = options.discard_out_of_order || options.may_be_rejected ||
                             options.is_essential || options.source != 0;

    struct appender *appender = NULL;
    struct err err = { 0 };
    if (storage_appender(tsdb_storage(store.db), has_options ? &options : NULL, &appender, &err))
        assert_int_equal(appender->detail.code, ERR_NONE);
    else
        scenario_print_err(&err);
    return appender;
}

static void commit(struct appender *appender)
{
    struct err err = { 0 };
    if (!append_commit(appender, &err))
        scenario_print_err(&err);
}

/* Returns the appender that --appender=HANDLE names, or a new one for this step. */
static struct appender *step_appender(void)
{
    return scenario_has("appender") ? writers.open[store_handle(scenario_option("appender"))]
                                    : new_appender();
}

/* Commits the appender of this step, unless it stays open under a handle. */
static void finish_step(struct appender *appender)
{
    if (!scenario_has("appender"))
        commit(appender);
}

/* Prints why an append has failed, if it has. The appender's detailed error is added if it differs
 * from the text of the status. */
static void print_rejection(struct appender *appender, const char *what, enum append_status status)
{
    if (status == APPEND_OK)
        return;
    const struct str text = append_status_text(status);
    assert_int_equal(appender->detail.code, ERR_INVALID);
    if (str_eq(text, err_text(&appender->detail)))
        scenario_print("rejected %s: %s", what, appender->detail.text);
    else
        scenario_print("rejected %s: %.*s (%s)", what, STR_ARG(text), appender->detail.text);
}

/* Appends an exemplar whose label `id` is --trace-id=TEXT, extended by --trace-id-padding=BYTES. */
static enum append_status add_exemplar(struct appender *appender, series_ref ref,
                                       const struct raw_sample *sample)
{
    struct buf trace = { 0 };
    buf_str(&trace, scenario_has("trace-id") ? scenario_option("trace-id") : STR("x"));
    buf_fill(&trace, 'x', (size_t)scenario_number("trace-id-padding", 0));

    const struct label id = { STR("id"), buf_view(&trace) };
    const struct exemplar exemplar = { .labels = { &id, 1 },
                                       .value = f64_from_bits(sample->v),
                                       .t = sample->t,
                                       .has_t = !scenario_has("no-timestamp") };
    const enum append_status status = append_exemplar(appender, ref, &exemplar);

    buf_deinit(&trace);
    return status;
}

static void add_sample(struct appender *appender, series_ref *ref, const struct labels *labels,
                       enum value_kind kind, const struct raw_sample *sample)
{
    enum append_status status;
    if (kind == VALUE_EXEMPLAR)
        status = add_exemplar(appender, *ref, sample);
    else if (sample->h || sample->fh)
        status = append_histogram(appender, ref, labels, sample->t, sample->h, sample->fh);
    else
        status = append_sample(appender, ref, labels, sample->t, f64_from_bits(sample->v));
    if (status != APPEND_OK)
        print_rejection(appender, arena_printf(scenario_arena(), "@%lld", (long long)sample->t).p,
                        status);
}

/* Parses labels without normalizing them. */
static struct labels raw_labels(struct str text)
{
    struct label *pairs = arena_alloc_array(scenario_arena(), text.n, sizeof *pairs);
    size_t count = 0;
    while (text.n > 0) {
        struct str value = cut_before(&text, ",");
        const struct str name = cut_before(&value, "=");
        pairs[count++] = (struct label){ name, value };
    }
    return (struct labels){ pairs, count };
}

/* Returns the arguments of the current step, followed by its body. */
static struct str step_text(void)
{
    struct buf text = { 0 };
    for (size_t i = 1; scenario_word(i).n > 0; i++)
        buf_printf(&text, "%.*s ", STR_ARG(scenario_word(i)));
    buf_str(&text, scenario_more());
    return arena_str_take(scenario_arena(), &text);
}

/* Appends the step's text, in which each series is followed by its samples. With --commit-each,
 * every sample is committed separately. Returns the appender that is still open. */
static struct appender *add_words(struct appender *appender)
{
    struct labels labels = { 0 };
    series_ref *ref = NULL;
    struct str rest = step_text();
    for (struct str word = cut_word(&rest); word.n > 0; word = cut_word(&rest)) {
        if (str_ends(word, STR(":"))) {
            const struct str series = without_braces(cut_before(&word, ":"));
            labels =
                scenario_has("unchecked-labels") ? raw_labels(series) : scenario_labels(series);
            ref = ref_of(series);
            if (scenario_has("ref-id"))
                *ref = (series_ref)(scenario_number("ref-slot", 0) << 32 |
                                    scenario_number("ref-id", 0));
            continue;
        }

        struct sample_range range = sample_range_parse(word);
        struct raw_sample sample;
        while (sample_range_next(&range, &sample)) {
            add_sample(appender, ref, scenario_has("by-ref") ? NULL : &labels, range.kind, &sample);
            if (scenario_has("commit-each")) {
                commit(appender);
                appender = new_appender();
            }
        }
    }
    return appender;
}

/* append SERIES: SAMPLES... [SERIES: SAMPLES...]: appends samples and commits them.
 * - --commit-each commits every sample separately, and --unchecked-labels does not normalize the
 *   labels.
 * - --by-ref passes only the series reference, whose halves --ref-slot and --ref-id override.
 * - --trace-id=TEXT, --trace-id-padding=N and --no-timestamp apply to exemplars. */
static void add_samples(void)
{
    struct appender *appender = step_appender();
    if (appender)
        finish_step(add_words(appender));
}

/* append-to-many NAME: SAMPLES --series=N [--first-number=N --label-padding=BYTES --label-count=N]:
 * appends the same samples to the series NAME{i="0000"}, NAME{i="0001"} and so on. --first-number
 * is the first number, --label-padding lengthens the value of i, and --label-count is the total
 * number of labels. */
static void add_many(void)
{
    const int64_t series_count = parse_int(scenario_option("series"));
    struct str name = scenario_word(1);
    const size_t labels_count = (size_t)scenario_number("label-count", 2);
    struct label *pairs = arena_alloc_array(scenario_arena(), labels_count, sizeof *pairs);
    const struct labels labels = { pairs, labels_count };
    pairs[0] = (struct label){ STR("__name__"), cut_before(&name, ":") };
    for (size_t i = 2; i < labels_count; i++)
        pairs[i] = (struct label){ arena_printf(scenario_arena(), "l%05zu", i), STR("v") };

    struct appender *appender = step_appender();
    struct buf number = { 0 };
    for (int64_t i = 0; i < series_count; i++) {
        buf_reset(&number);
        buf_printf(&number, "%04lld", (long long)(i + scenario_number("first-number", 0)));
        buf_fill(&number, 'x', (size_t)scenario_number("label-padding", 0));
        pairs[1] = (struct label){ STR("i"), buf_view(&number) };

        series_ref ref = 0;
        struct sample_range range = sample_range_parse(scenario_word(2));
        struct raw_sample sample;
        while (sample_range_next(&range, &sample))
            add_sample(appender, &ref, &labels, range.kind, &sample);
    }
    buf_deinit(&number);
    finish_step(appender);
}

/* append-metadata SERIES --type=TYPE [--unit=TEXT --help=TEXT]: appends metadata. */
static void add_metadata(void)
{
    struct appender *appender = step_appender();
    struct series_metadata metadata = { .type = SERIES_UNKNOWN,
                                        .unit = scenario_option("unit"),
                                        .help = scenario_option("help") };
    const struct labels labels = scenario_labels(scenario_word(1));
    while (!str_eq(series_type_text(metadata.type), scenario_option("type")))
        metadata.type++;
    print_rejection(appender, "metadata",
                    append_metadata(appender, append_find(appender, &labels), &metadata));
    finish_step(appender);
}

/* open-appender HANDLE: opens an appender, which `commit HANDLE` or `rollback HANDLE` ends. */
static void begin_batch(void)
{
    writers.open[store_handle(scenario_word(1))] = new_appender();
}

static void commit_batch(void)
{
    commit(writers.open[store_handle(scenario_word(1))]);
}

static void roll_back(void)
{
    append_rollback(writers.open[store_handle(scenario_word(1))]);
}

/* show-series-memory: prints the estimated memory of the series. */
static void print_memory(void)
{
    scenario_print("%llu bytes", (unsigned long long)tsdb_get_health(store.db).series_bytes);
}

/* set-unwritten-chunk-bytes BYTES: simulates this many bytes of chunks waiting to be written. */
static void set_backlog(void)
{
    store.db->head.mapper.pending_bytes = (uint64_t)parse_int(scenario_word(1));
}

static void print_commit(void *arg, const struct tsdb_commit *committed)
{
    assert_ptr_equal(arg, &writers);
    const char *newest = "no in-order sample";
    if (committed->maxt != INT64_MIN)
        newest = arena_printf(scenario_arena(), "newest at %s", format_time(committed->maxt)).p;
    scenario_print("committed %llu floats, %llu histograms, %llu exemplars, %s",
                   (unsigned long long)committed->floats, (unsigned long long)committed->histograms,
                   (unsigned long long)committed->exemplars, newest);
}

/* report-commits: prints a summary of each later commit. */
static void listen_to_commits(void)
{
    tsdb_on_commit(store.db, print_commit, &writers);
}

const struct scenario_command store_write_commands[] = {
    { "append", add_samples },
    { "append-to-many", add_many },
    { "append-metadata", add_metadata },
    { "open-appender", begin_batch },
    { "commit", commit_batch },
    { "rollback", roll_back },
    { "show-series-memory", print_memory },
    { "report-commits", listen_to_commits },
    { "set-unwritten-chunk-bytes", set_backlog },
    { 0 },
};

/* ---- Tools that work on the directory of a closed TSDB ---- */

/* Appends a line about a block, and checks its reported size against the files on the disk. */
static void write_block_summary(struct buf *out, const struct tsdb_block_info *block)
{
    const uint64_t size =
        wal_dir_bytes(memfs_fs(store.disk), PATH("data/%.*s", STR_ARG(block->ulid)));
    assert_int_equal(block->size_bytes, size);
    buf_printf(out, "%.*s [%lld,%lld): %llu series, %llu chunks, %llu samples\n",
               STR_ARG(block->ulid), (long long)block->mint, (long long)block->maxt,
               (unsigned long long)block->series, (unsigned long long)block->chunks,
               (unsigned long long)block->samples);
}

/* backfill SERIES: SAMPLES... [--abandon]: writes a block directly, and prints its summary. */
static void backfill(void)
{
    struct err err = { 0 };
    struct buf out = { 0 };
    struct tsdb_block_info info;
    struct appender *appender;
    struct rng rng;

    store.starts++;
    rng_seed(&rng, (uint64_t)store.starts);
    struct tsdb_builder *builder =
        tsdb_builder_new(store.options.fs, STR("data"), scenario_span("block-duration", 1000),
                         STORE_NOW + store.starts * 1000, &rng, &err);
    if (!builder) {
        scenario_print_err(&err);
        return;
    }

    assert_true(tsdb_builder_appender(builder, &appender, &err));
    commit(add_words(appender));
    store_writers_end();
    memset(&info, 0xff, sizeof info); /* This reveals a field that is not set. */
    if (scenario_has("abandon"))
        tsdb_builder_abandon(builder);
    else if (!tsdb_builder_finish(builder, scenario_arena(), &info, &err))
        scenario_print_err(&err);
    else if (info.ulid.n)
        write_block_summary(&out, &info);
    print_and_free(&out);
}

/* list-blocks: prints the summary of each block, like `promtool tsdb list`. */
static void list_blocks(void)
{
    struct err err = { 0 };
    struct buf out = { 0 };
    struct tsdb_block_info *blocks;
    size_t count = SIZE_MAX; /* This reveals a count that is not set. */
    if (!tsdb_list_blocks(store.options.fs, STR("data"), scenario_arena(), &blocks, &count, &err))
        scenario_print_err(&err);
    else
        for (size_t i = 0; i < count; i++)
            write_block_summary(&out, &blocks[i]);
    print_and_free(&out);
}

static void write_sizes(struct buf *out, const char *title, const struct tsdb_sizes *sizes)
{
    for (size_t i = 0; i < sizes->n; i++)
        buf_printf(out, "%s %u", i ? "" : title, sizes->v[i]);
}

static void write_analysis(struct buf *out, const struct tsdb_analysis *analysis)
{
    static const char *const kinds[] = { "floats", "float histograms", "integer histograms" };
    write_block_summary(out, &analysis->block);
    buf_printf(out, "%zu names, %zu pairs, %zu entries, %zu matched, %zu chunks\n", analysis->names,
               analysis->pairs, analysis->entries, analysis->matched, analysis->chunks);
    store_write_counts(out, "churn of pairs", analysis->churn_pairs, analysis->churn_pairs_count);
    store_write_counts(out, "churn of names", analysis->churn_names, analysis->churn_names_count);
    store_write_counts(out, "common pairs", analysis->common_pairs, analysis->common_pairs_count);
    store_write_counts(out, "lengths of values", analysis->value_lengths,
                       analysis->value_lengths_count);
    store_write_counts(out, "cardinality", analysis->cardinality, analysis->cardinality_count);
    store_write_counts(out, "metrics", analysis->metrics, analysis->metrics_count);

    for (size_t i = 0; analysis->chunks && i < ARRAY_LEN(kinds); i++) {
        buf_c(out, kinds[i]);
        write_sizes(out, ": samples", &analysis->samples[i]);
        write_sizes(out, ", bytes", &analysis->bytes[i]);
        write_sizes(out, ", buckets", &analysis->buckets[i]);
        buf_byte(out, '\n');
    }
}

/* analyze [BLOCK] [--match=MATCHERS --limit=N --chunks]: prints the statistics of a block, like
 * `promtool tsdb analyze`. */
static void analyze(void)
{
    struct err err = { 0 };
    struct buf out = { 0 };
    struct tsdb_analysis analysis;
    const struct matchers matchers = parse_matchers(scenario_option("match"));

    memset(&analysis, 0xff, sizeof analysis); /* This reveals a field that is not set. */
    if (tsdb_analyze_block(store.options.fs, STR("data"), scenario_word(1),
                           scenario_has("match") ? &matchers : NULL,
                           (size_t)scenario_number("limit", 20), scenario_has("chunks"),
                           scenario_arena(), &analysis, &err))
        write_analysis(&out, &analysis);
    else
        scenario_print_err(&err);

    tsdb_analysis_deinit(&analysis);
    print_and_free(&out);
}

const struct scenario_command store_tool_commands[] = {
    { "backfill", backfill }, { "list-blocks", list_blocks }, { "analyze", analyze }, { 0 }
};
