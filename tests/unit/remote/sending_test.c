/* Runs send.scn, which shows how a batch is encoded in both protocol versions. */
#include "lib/scenario.h"

#include "base/wire/snappy.h"
#include "lib/cut.h"
#include "lib/pb_text.h"
#include "remote/send/batch_int.h"
#include "remote/send/stats_int.h"

enum { REFS_MAX = 100 };

static struct {
    struct str names[REFS_MAX]; /* The metric name of each series reference. */
    struct symtab *texts;
    struct series_table table;
    struct family_table families;
    struct message_writer writer;
    struct out_batch *batch;
} w;

/* Returns the reference of the series that a word of the step names. If it is not defined, returns
 * the first unused reference. */
static uint64_t ref_of_word(size_t word)
{
    const size_t ref = str_index(w.names, REFS_MAX, scenario_word(word));
    if (ref < REFS_MAX)
        return ref;
    return 1 + str_index(w.names + 1, REFS_MAX - 1, STR_EMPTY);
}

static struct out_series *series_of(uint64_t ref)
{
    bool dropped;
    return series_table_get(&w.table, ref, &dropped);
}

/* define-series LABELS --ref= [--segment=] [--help=]: adds a series as a WAL record would. */
static void series(void)
{
    const uint64_t ref = (uint64_t)scenario_number("ref", 0);
    const struct labels labels = scenario_labels(scenario_word(1));
    assert_true(ref < REFS_MAX);
    w.names[ref] = labels_get(labels, STR("__name__"));

    series_table_put(&w.table, &(struct tail_series){ ref, labels },
                     (uint32_t)scenario_number("segment", 1));
    if (scenario_has("help"))
        series_table_describe(&w.table,
                              &(struct tail_metadata){
                                  ref, { SERIES_COUNTER, STR("bytes"), scenario_option("help") } });
}

/* set-scraped-families NAME:help=TEXT..: sets the gauge families of the scrape targets. */
static void families(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        struct str help = scenario_word(i);
        const struct str name = cut_before(&help, ":help=");
        family_table_add(&w.families, name, SERIES_GAUGE, help, STR_EMPTY);
    }
    family_table_end(&w.families);
    scenario_print("family table generation %u", w.families.generation);
}

/* add-floats NAME.. --time=: adds one record of floats with the values 1, 2 and so on.
 * --last-time=TIME sets the timestamp of the last one. */
static void floats(void)
{
    struct tail_sample v[8];
    size_t n = 0;
    for (; scenario_word(n + 1).n; n++)
        v[n] = (struct tail_sample){ .ref = ref_of_word(n + 1),
                                     .t = scenario_number("time", 0),
                                     .v = (double)n + 1 };
    v[n - 1].t = scenario_number("last-time", v[n - 1].t);
    out_batch_float(w.batch, series_of(v->ref), v->t, v->v);
    size_t taken = 1 + out_batch_floats(w.batch, &w.table, v + 1, n - 1, v->t);
    if (taken < n)
        scenario_print("the fast path stops after sample %zu", taken);
}

/* add-histogram NAME --time= [--float] */
static void histogram(void)
{
    static const struct histogram_span spans[] = { { -1, 1 }, { 2, 1 } };
    static const double bound = 0.5;
    static int64_t deltas[] = { 3, -1 };
    static double buckets[] = { 3.5, 2.5 };
    const struct int_histogram h = {
        .hint = RESET_NO,
        .schema = 1,
        .zero_threshold = 0.25,
        .zero_count = 4,
        .count = 9,
        .sum = 7.5,
        .positive = { .spans = spans, .spans_count = 2, .deltas = deltas, .deltas_count = 2 },
        .negative = { .spans = spans + 1, .spans_count = 1, .deltas = deltas, .deltas_count = 1 },
        .custom_values = &bound,
        .custom_values_count = 1,
    };
    const struct float_histogram fh = {
        .hint = RESET_GAUGE,
        .schema = -2,
        .zero_threshold = 0.25,
        .zero_count = 4.5,
        .count = 9.5,
        .sum = 7.5,
        .positive = { .spans = spans, .spans_count = 2, .buckets = buckets, .buckets_count = 2 },
        .negative = { .spans = spans + 1,
                      .spans_count = 1,
                      .buckets = buckets,
                      .buckets_count = 1 },
        .custom_values = &bound,
        .custom_values_count = 1,
    };
    out_batch_histogram(w.batch, series_of(ref_of_word(1)), scenario_number("time", 0),
                        scenario_has("float") ? NULL : &h, scenario_has("float") ? &fh : NULL);
}

/* add-exemplar NAME --time= --labels= [--deferred] */
static void exemplar(void)
{
    struct buf b = { 0 };
    out_exemplar_write(&b, &(struct exemplar){ scenario_labels(scenario_option("labels")), 0.5,
                                               scenario_number("time", 0), true });
    if (scenario_has("deferred")) {
        series_table_set_deferred(&w.table, series_of(ref_of_word(1)), &b);
        scenario_print("deferred: %s",
                       pb_as_text("prometheus.Exemplar",
                                  series_table_deferred(&w.table, series_of(ref_of_word(1)))));
    } else {
        out_batch_exemplar(w.batch, series_of(ref_of_word(1)), buf_view(&b));
        buf_deinit(&b);
    }
}

static const char *show_counts(const struct out_counts *c)
{
    return arena_printf(scenario_arena(), "%llu floats, %llu histograms, %llu exemplars",
                        (unsigned long long)c->of[OUT_FLOAT],
                        (unsigned long long)c->of[OUT_HISTOGRAM],
                        (unsigned long long)c->of[OUT_EXEMPLAR])
        .p;
}

/* encode-v1, encode-v2 [--drop-before=] [--use-scraped-families]: encodes the batch, and prints the
 * decoded request and the counts of sent and dropped items. */
static void write_message(void)
{
    const struct message_request q = { .batch = w.batch,
                                       .oldest = scenario_number("drop-before", INT64_MIN),
                                       .families = scenario_has("use-scraped-families")
                                                       ? &w.families
                                                       : NULL };
    struct message_result r;
    struct buf packed = { 0 }, plain = { 0 };
    struct err err = { 0 };

    /* The encoder must replace what the buffer contains. */
    buf_c(&packed, "left from before");
    const bool is_v1 = str_eq(scenario_word(0), STR("encode-v1"));
    if (is_v1)
        message_write_v1(&w.writer, &q, &packed, &r);
    else
        message_write_v2(&w.writer, &q, &packed, &r);

    assert_true(snappy_decode(buf_view(&packed), SIZE_MAX, &plain, &err));
    scenario_print(
        "%s", pb_as_text(is_v1 ? "prometheus.WriteRequest" : "write_v2.Request", buf_view(&plain)));
    scenario_print("batch of %zu samples; sent %s; sample times %lld..%lld", w.batch->samples,
                   show_counts(&r.sent), (long long)r.lowest, (long long)r.highest);
    if (r.too_old.of[OUT_FLOAT] || r.too_old.of[OUT_HISTOGRAM] || r.too_old.of[OUT_EXEMPLAR])
        scenario_print("too old: %s", show_counts(&r.too_old));
    if (w.families.missed)
        scenario_print("the family of a series was not found");
    buf_deinit(&packed);
    buf_deinit(&plain);
}

static void next_batch(void)
{
    out_batch_reset(w.batch);
    w.batch->number++;
}

/* truncate-wal --before-segment=N: truncates the WAL while the batch is queued, and prints which of
 * the first references remain. */
static void cut(void)
{
    const uint32_t segment = (uint32_t)scenario_number("before-segment", 0);
    out_batch_hold(w.batch, segment);
    series_table_collect(&w.table, segment);
    for (uint64_t ref = 0; ref < REFS_MAX; ref++)
        if (series_of(ref))
            scenario_print("%.*s stays", STR_ARG(out_series_name(w.texts, series_of(ref))));
}

static void count_metric(void *arg, const struct metric_sample *s)
{
    *(size_t *)arg += s->labels_count > 0;
}

/* add-and-remove-queue-metrics: creates, updates and prints the metrics of one queue, and checks
 * that removing the queue removes them all. The + 1 below is the duration histogram. */
static void queue_manager_metrics(void)
{
    struct sender_stats stats = { 0 };
    struct queue_stats far = { 0 };
    struct metric_registry *r = metric_registry_new();
    size_t before = 0, after = 0;
    metric_stats_init(sender_metrics, sender_metrics_count, &stats);
    metric_registry_add(r, sender_metrics, sender_metrics_count, &stats, NULL, NULL);
    queue_stats_find(&far, &stats, STR("n"), STR("u"));
    counter_add(far.dropped[OUT_HISTOGRAM][DROP_CUSTOM_BUCKETS], 2);
    histogram_observe(far.duration, 1);
    scenario_print_metrics(r, STR_EMPTY);
    metric_registry_walk(r, count_metric, &before);
    queue_stats_remove(&stats, STR("n"), STR("u"));
    metric_registry_walk(r, count_metric, &after);
    assert_int_equal(before,
                     QUEUE_STAT_COUNTERS + QUEUE_STAT_GAUGES + OUT_KINDS * QUEUE_STAT_DROPS + 1);
    assert_int_equal(after, 0);
    metric_registry_free(r);
    metric_stats_deinit(sender_metrics, sender_metrics_count, &stats);
}

static void begin(void)
{
    memset(&w, 0, sizeof w);
    w.writer.texts = w.texts = symtab_new();
    w.batch = out_batch_new();
    w.batch->number = 1;
    series_table_init(&w.table, w.texts);
    family_table_init(&w.families, w.texts);
}

static void end(void)
{
    out_batch_free(w.batch);
    series_table_deinit(&w.table);
    family_table_deinit(&w.families);
    message_writer_deinit(&w.writer);
    assert_int_equal(symtab_count(w.texts), 0);
    symtab_free(w.texts);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "define-series", series },
        { "set-scraped-families", families },
        { "add-floats", floats },
        { "add-histogram", histogram },
        { "add-exemplar", exemplar },
        { "encode-v1", write_message },
        { "encode-v2", write_message },
        { "start-next-batch", next_batch },
        { "truncate-wal", cut },
        { "add-and-remove-queue-metrics", queue_manager_metrics },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/remote/send.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
