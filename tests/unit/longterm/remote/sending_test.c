/* Runs send.scn, which shows how a batch is encoded in both protocol versions. */
#include "lib/scenario.h"

#include "base/wire/snappy.h"
#include "lib/pb_text.h"
#include "longterm/remote/send/batch_int.h"
#include "longterm/remote/send/stats_int.h"

static struct {
    struct symtab *texts;
    struct series_table table;
    struct family_table families;
    struct message_writer writer;
    struct out_batch *batch;
} w;

static uint64_t number(size_t word)
{
    return (uint64_t)scenario_f64(scenario_word(word));
}

static struct out_series *series_of(uint64_t ref)
{
    bool dropped;
    return series_table_get(&w.table, ref, &dropped);
}

/* series REF LABELS [--segment=] [--help=]: adds a series as a WAL record would. */
static void series(void)
{
    series_table_put(&w.table,
                     &(struct tail_series){ number(1), scenario_labels(scenario_word(2)) },
                     (uint32_t)scenario_number("segment", 1));
    if (scenario_has("help"))
        series_table_describe(
            &w.table, &(struct tail_metadata){
                          number(1), { SERIES_COUNTER, STR("bytes"), scenario_option("help") } });
}

/* families NAME=HELP..: sets the gauge families of the scrape targets. */
static void families(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        struct str help = scenario_word(i), name;
        str_split(&help, '=', &name);
        family_table_add(&w.families, name, SERIES_GAUGE, help, STR_EMPTY);
    }
    family_table_end(&w.families);
    scenario_print("generation %u", w.families.generation);
}

/* floats TIME REF..: adds one record of floats with increasing values. --last=TIME sets the
 * timestamp of the last one. */
static void floats(void)
{
    struct tail_sample v[8];
    size_t n = 0;
    for (; scenario_word(n + 2).n; n++)
        v[n] = (struct tail_sample){ .ref = number(n + 2),
                                     .t = (int64_t)number(1),
                                     .v = (double)n + 1 };
    v[n - 1].t = scenario_number("last", v[n - 1].t);
    out_batch_float(w.batch, series_of(v->ref), v->t, v->v);
    size_t taken = 1 + out_batch_floats(w.batch, &w.table, v + 1, n - 1, v->t);
    if (taken < n)
        scenario_print("%zu taken", taken);
}

/* histogram TIME REF [--float] */
static void histogram(void)
{
    static const struct histogram_span spans[] = { { -1, 1 }, { 2, 1 } };
    static const double bound = 0.5;
    static int64_t deltas[] = { 3, -1 };
    static double buckets[] = { 3.5, 2.5 };
    const struct int_histogram h = {
        RESET_NO, 1, 0.25, 4, 9, 7.5, { spans, 2, deltas, 2 }, { spans + 1, 1, deltas, 1 },
        &bound,   1
    };
    const struct float_histogram fh = { RESET_GAUGE,
                                        -2,
                                        0.25,
                                        4.5,
                                        9.5,
                                        7.5,
                                        { spans, 2, buckets, 2 },
                                        { spans + 1, 1, buckets, 1 },
                                        &bound,
                                        1 };
    out_batch_histogram(w.batch, series_of(number(2)), (int64_t)number(1),
                        scenario_has("float") ? NULL : &h, scenario_has("float") ? &fh : NULL);
}

/* exemplar TIME REF LABELS [--late] */
static void exemplar(void)
{
    struct buf b = { 0 };
    out_exemplar_write(
        &b, &(struct exemplar){ scenario_labels(scenario_word(3)), 0.5, (int64_t)number(1), true });
    if (scenario_has("late")) {
        series_table_set_deferred(&w.table, series_of(number(2)), &b);
        scenario_print("waits: %s",
                       pb_as_text(series_table_deferred(&w.table, series_of(number(2)))));
    } else {
        out_batch_exemplar(w.batch, series_of(number(2)), buf_view(&b));
        buf_deinit(&b);
    }
}

static const char *show_counts(const struct out_counts *c)
{
    return arena_printf(scenario_arena(), "%llu/%llu/%llu", (unsigned long long)c->of[OUT_FLOAT],
                        (unsigned long long)c->of[OUT_HISTOGRAM],
                        (unsigned long long)c->of[OUT_EXEMPLAR])
        .p;
}

/* v1, v2 [--oldest=] [--families] */
static void write_message(void)
{
    const struct message_request q = { .batch = w.batch,
                                       .oldest = scenario_number("oldest", INT64_MIN),
                                       .families = scenario_has("families") ? &w.families : NULL };
    struct message_result r;
    struct buf packed = { 0 }, plain = { 0 };
    struct err err = { 0 };
    buf_c(&packed, "left from before");
    (str_eq(scenario_word(0), STR("v1")) ? message_write_v1 : message_write_v2)(&w.writer, &q,
                                                                                &packed, &r);
    assert_true(snappy_decode(buf_view(&packed), SIZE_MAX, &plain, &err));
    scenario_print("%s", pb_as_text(buf_view(&plain)));
    scenario_print("%s of %zu samples in %lld..%lld, too old %s%s", show_counts(&r.sent),
                   w.batch->samples, (long long)r.lowest, (long long)r.highest,
                   show_counts(&r.too_old), w.families.missed ? "; a family is missed" : "");
    buf_deinit(&packed);
    buf_deinit(&plain);
}

static void next_batch(void)
{
    out_batch_reset(w.batch);
    w.batch->number++;
}

/* cut SEGMENT: truncates the WAL while the batch is queued, and prints which of the first
 * references remain. */
static void cut(void)
{
    out_batch_hold(w.batch, (uint32_t)number(1));
    series_table_collect(&w.table, number(1));
    for (uint64_t ref = 0; ref < 100; ref++)
        if (series_of(ref))
            scenario_print("%.*s stays", STR_ARG(out_series_name(w.texts, series_of(ref))));
}

static void count_metric(void *arg, const struct metric_sample *s)
{
    *(size_t *)arg += s->labels_count > 0;
}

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
        { "series", series },
        { "families", families },
        { "floats", floats },
        { "histogram", histogram },
        { "exemplar", exemplar },
        { "v1", write_message },
        { "v2", write_message },
        { "next", next_batch },
        { "cut", cut },
        { "queue-metrics", queue_manager_metrics },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/remote/send.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
