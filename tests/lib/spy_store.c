/* Implements spy_store.h. Queriers and appenders are allocated on the heap, so one that is not
 * closed is reported as a leak. */
#include "lib/spy_store.h"

#include "base/mem.h"
#include "lib/scenario.h"
#include "model/storage/admin.h"
#include "model/storage/memory.h"
#include "tsdb/block/rechunk.h"

static struct {
    struct storage base, *inner;
    struct str fails, rejects, warning;
    enum err_code code;
    enum append_status status;
    bool reports_reads, quiet;
    series_ref life;       /* The upper half of every series reference. */
    struct labels *series; /* Indexed by the inner store's reference. */
    size_t series_capacity;
} spy;

static bool works(const char *what, struct err *err)
{
    return !str_eq(spy.fails, str_c(what)) || err_set(err, spy.code, "%s fails", what);
}

static const char *text_of(struct buf *b)
{
    return arena_str_take(scenario_arena(), b).p;
}

static const char *show_value(double v)
{
    return is_stale_nan(v) ? "stale" : arena_printf(scenario_arena(), "%.15g", v).p;
}

static const char *show_histogram(const struct float_histogram *h)
{
    static const char *const hints[] = { "", " reset", " no-reset", " gauge" };
    const struct float_side *sides[] = { &h->negative, &h->positive };
    struct buf b = { 0 };
    if (float_histogram_is_stale(h))
        buf_c(&b, "{stale}");
    else
        float_histogram_write(&b, h);
    buf_printf(&b, " schema=%d%s", h->schema, hints[h->hint]);
    for (size_t i = 0; i < ARRAY_LEN(sides); i++)
        for (size_t k = 0; k < sides[i]->spans_count; k++)
            buf_printf(&b, " %c(%d,%u)", "-+"[i], sides[i] -> spans[k].offset,
                       sides[i]->spans[k].length);
    if (h->custom_values_count)
        buf_printf(&b, " bounds=%zu", h->custom_values_count);
    if (h->zero_threshold != 0 && h->zero_count == 0)
        buf_printf(&b, " zero=%g", h->zero_threshold);
    return text_of(&b);
}

static const char *show_matchers(const struct matchers *sets, size_t n)
{
    struct buf b = { 0 };
    for (size_t i = 0; sets && i < n; i++)
        matchers_write(&b, &sets[i]);
    return text_of(&b);
}

void spy_store_print_columns(struct labels ls, const struct columns *c)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < c->n; i++)
        buf_printf(&b, " %s@%lld", show_value(c->v[i]), (long long)c->t[i]);
    for (size_t i = 0; i < c->hn; i++)
        buf_printf(&b, " %s @%lld", show_histogram(c->h[i]), (long long)c->ht[i]);
    scenario_print("%s%s", scenario_show(ls), text_of(&b));
}

/* ---- writing ---- */

struct spy_appender {
    struct appender base, *inner;
};

static struct appender *inner_of(struct appender *a)
{
    return container_of(a, struct spy_appender, base)->inner;
}

static series_ref inner_ref(series_ref ref)
{
    return ref >> 32 == spy.life ? (uint32_t)ref : 0;
}

static series_ref outer_ref(series_ref ref, const struct labels *ls)
{
    ARENA_RESERVE(scenario_arena(), spy.series, spy.series_capacity, ref + 1);
    if (ref && !spy.series[ref].n)
        spy.series[ref] = labels_copy(scenario_arena(), *ls);
    return ref ? spy.life << 32 | ref : 0;
}

static struct labels labels_of(series_ref ref, const struct labels *ls)
{
    return inner_ref(ref) ? spy.series[inner_ref(ref)] : ls ? *ls : (struct labels){ 0 };
}

static bool rejects(struct labels ls, bool exemplar)
{
    bool of_exemplars =
        spy.status >= APPEND_EXEMPLAR_DUPLICATE && spy.status <= APPEND_EXEMPLAR_TOO_LONG;
    return spy.rejects.n && str_eq(labels_get(ls, STR("__name__")), spy.rejects) &&
           exemplar == of_exemplars;
}

/* Traces an append. A series that was identified only by its reference is marked with a star. */
static enum append_status report(struct appender *a, struct labels of, bool by_ref,
                                 const char *what, int64_t t, enum append_status status)
{
    if (status != APPEND_OK && status != APPEND_BAD_HISTOGRAM)
        err_set(&a->detail, ERR_INVALID, "%.*s", STR_ARG(append_status_text(status)));
    if (!spy.quiet)
        scenario_print("%s %s %s @%lld%s%s%s%s%.*s", by_ref ? "*" : "+", scenario_show(of), what,
                       (long long)t, a->options.discard_out_of_order ? " in-order" : "",
                       a->options.may_be_rejected ? " optional" : "",
                       a->options.is_essential ? " vital" : "", status == APPEND_OK ? "" : ": ",
                       STR_ARG(append_status_text(status)));
    return status;
}

static enum append_status spy_sample(struct appender *a, series_ref *ref, const struct labels *ls,
                                     int64_t t, double v)
{
    const struct labels of = labels_of(*ref, ls);
    series_ref own = inner_ref(*ref);
    enum append_status status =
        rejects(of, false) ? spy.status : append_sample(inner_of(a), &own, ls, t, v);
    *ref = own ? outer_ref(own, ls) : *ref;
    return report(a, of, !ls, show_value(v), t, status);
}

static enum append_status spy_histogram(struct appender *a, series_ref *ref,
                                        const struct labels *ls, int64_t t,
                                        const struct int_histogram *h,
                                        const struct float_histogram *fh)
{
    const struct labels of = labels_of(*ref, ls);
    series_ref own = inner_ref(*ref);
    struct float_histogram shown;
    assert_true(!h != !fh);
    if (h ? !int_histogram_check(h, &a->detail) : !float_histogram_check(fh, &a->detail))
        return report(a, of, !ls, "?", t, APPEND_BAD_HISTOGRAM);
    enum append_status status =
        rejects(of, false) ? spy.status : append_histogram(inner_of(a), &own, ls, t, h, fh);
    *ref = own ? outer_ref(own, ls) : *ref;
    if (h)
        float_histogram_from_int(scenario_arena(), h, &shown);
    return report(
        a, of, !ls,
        arena_printf(scenario_arena(), "%s%s", h ? "" : "float ", show_histogram(h ? &shown : fh))
            .p,
        t, status);
}

static enum append_status spy_exemplar(struct appender *a, series_ref ref, const struct exemplar *e)
{
    const struct labels of = labels_of(ref, NULL);
    struct str what = arena_printf(scenario_arena(), "# %s %g%s", scenario_show(e->labels),
                                   e->value, e->has_t ? "" : " untimed");
    return report(a, of, true, what.p, e->t,
                  rejects(of, true) ? spy.status : append_exemplar(inner_of(a), inner_ref(ref), e));
}

static series_ref spy_find(struct appender *a, const struct labels *ls)
{
    return outer_ref(append_find(inner_of(a), ls), ls);
}

static enum append_status spy_metadata(struct appender *a, series_ref ref,
                                       const struct series_metadata *m)
{
    if (!spy.quiet)
        scenario_print("  %s is a %.*s, unit \"%.*s\", help \"%.*s\"",
                       scenario_show(labels_of(ref, NULL)), STR_ARG(series_type_text(m->type)),
                       STR_ARG(m->unit), STR_ARG(m->help));
    return append_metadata(inner_of(a), inner_ref(ref), m);
}

static void spy_rollback(struct appender *a)
{
    scenario_print("rollback");
    append_rollback(inner_of(a));
    mem_free(a);
}

static bool spy_commit(struct appender *a, struct err *err)
{
    if (!works("commit", err)) {
        spy_rollback(a);
        return false;
    }
    if (!spy.quiet)
        scenario_print("commit");
    assert_true(append_commit(inner_of(a), err));
    mem_free(a);
    return true;
}

static bool spy_appender(struct storage *st, const struct append_options *o, struct appender **out,
                         struct err *err)
{
    static const struct appender_ops ops = { .sample = spy_sample,
                                             .histogram = spy_histogram,
                                             .exemplar = spy_exemplar,
                                             .find = spy_find,
                                             .metadata = spy_metadata,
                                             .commit = spy_commit,
                                             .rollback = spy_rollback };
    (void)st;
    if (!works("appender", err))
        return false;
    struct spy_appender *a = MEM_NEW(struct spy_appender);
    a->base = (struct appender){ .ops = &ops, .options = o ? *o : (struct append_options){ 0 } };
    *out = &a->base;
    return storage_appender(spy.inner, o, &a->inner, err);
}

/* ---- reading ---- */

struct spy_series {
    struct series base, *inner;
};

struct spy_set {
    struct series_set base, *inner;
    struct arena *arena;
};

struct spy_querier {
    struct querier base, *inner;
};

static bool spy_read(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                     struct err *err)
{
    return works("read", err) &&
           series_read(container_of(s, struct spy_series, base)->inner, mint, maxt, out, err);
}

static bool spy_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg,
                       struct err *err)
{
    struct columns c = { 0 };
    struct raw_samples raw = { 0 };
    bool ok = spy_read(s, mint, maxt, &c, err);
    for (size_t i = 0; i < c.n; i++)
        raw_samples_push(&raw, &(struct raw_sample){ .t = c.t[i], .v = f64_bits(c.v[i]) });
    for (size_t i = 0; i < c.hn; i++)
        raw_samples_push(&raw, &(struct raw_sample){ .t = c.ht[i], .fh = c.h[i] });
    ok = ok && raw_encode(&raw, (struct raw_limits){ .samples = 4 }, visit, arg, err);
    raw_samples_deinit(&raw);
    columns_deinit(&c);
    return ok;
}

static bool spy_next(struct series_set *base, struct series **out, struct err *err)
{
    static const struct series_ops ops = { .read = spy_read, .chunks = spy_chunks };
    struct spy_set *set = container_of(base, struct spy_set, base);
    if (!works("next", err) || !series_set_next(set->inner, out, err))
        return false;
    if (*out) {
        struct spy_series *s = ARENA_NEW(set->arena, struct spy_series);
        *s = (struct spy_series){ { &ops, (*out)->labels }, *out };
        *out = &s->base;
    }
    return true;
}

static struct querier *behind(struct querier *q)
{
    return container_of(q, struct spy_querier, base)->inner;
}

static void report_read(const struct querier *q, const char *what, const struct matchers *sets,
                        size_t n, size_t limit)
{
    if (spy.reports_reads)
        scenario_print("%s%s in [%lld, %lld], limit %zu", what, show_matchers(sets, n),
                       (long long)q->mint, (long long)q->maxt, limit);
}

static bool spy_select(struct querier *q, const struct matchers *ms,
                       const struct select_hints *hints, struct series_set **out, struct err *err)
{
    static const struct series_set_ops ops = { .next = spy_next };
    struct spy_set *set = ARENA_NEW(q->arena, struct spy_set);
    *set = (struct spy_set){ .base.ops = &ops, .arena = q->arena };
    *out = &set->base;
    report_read(q, "select", ms, 1, hints ? hints->limit : 0);
    return works("select", err) && querier_select(behind(q), ms, hints, &set->inner, err);
}

static bool spy_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit,
                       struct strs *out, struct err *err)
{
    report_read(q, arena_printf(scenario_arena(), "values of %.*s", STR_ARG(name)).p, ms, 1, limit);
    return works("labels", err) && querier_label_values(behind(q), name, ms, limit, out, err);
}

static bool spy_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out,
                      struct err *err)
{
    report_read(q, "names", ms, 1, limit);
    return works("labels", err) && querier_label_names(behind(q), ms, limit, out, err);
}

static bool spy_exemplars(struct querier *q, const struct matchers *sets, size_t count,
                          struct exemplar_series **out, size_t *n, struct err *err)
{
    report_read(q, "exemplars", sets, count, 0);
    return works("exemplars", err) && querier_exemplars(behind(q), sets, count, out, n, err);
}

static bool spy_metadata_of(struct querier *q, struct labels series, struct series_metadata *out)
{
    return querier_metadata(behind(q), series, out);
}

static struct strs spy_warnings(const struct querier *q)
{
    (void)q;
    return (struct strs){ &spy.warning, spy.warning.n > 0 };
}

static void spy_close(struct querier *q)
{
    querier_close(behind(q));
    mem_free(q);
}

static bool spy_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                        struct querier **out, struct err *err)
{
    static const struct querier_ops ops = { .select = spy_select,
                                            .label_values = spy_values,
                                            .label_names = spy_names,
                                            .exemplars = spy_exemplars,
                                            .metadata = spy_metadata_of,
                                            .warnings = spy_warnings,
                                            .close = spy_close };
    (void)st;
    if (!works("querier", err))
        return false;
    struct spy_querier *q = MEM_NEW(struct spy_querier);
    q->base = (struct querier){ .ops = &ops, .arena = a, .mint = mint, .maxt = maxt };
    *out = &q->base;
    return storage_querier(spy.inner, a, mint, maxt, &q->inner, err);
}

static bool spy_start_time(struct storage *st, int64_t *t)
{
    (void)st;
    return storage_start_time(spy.inner, t);
}

/* ---- admin operations ---- */

static bool spy_delete(struct storage *st, const struct matchers *sets, size_t n, int64_t mint,
                       int64_t maxt, struct err *err)
{
    (void)st;
    scenario_print("delete %s in [%lld, %lld]", show_matchers(sets, n), (long long)mint,
                   (long long)maxt);
    return works("admin", err);
}

static bool spy_clean(struct storage *st, wall_ms now, struct err *err)
{
    (void)st;
    scenario_print("clean at %lld", (long long)now);
    return works("admin", err);
}

static bool spy_snapshot(struct storage *st, wall_ms now, bool skip_head, struct buf *name,
                         struct err *err)
{
    (void)st;
    buf_printf(name, "%lld-%s-head", (long long)now, skip_head ? "without" : "with");
    return works("admin", err);
}

static void spy_status(struct storage *st, size_t limit, struct arena *a,
                       struct storage_status *out)
{
    static struct storage_count v[] = { { STR_INIT("up"), 9 },
                                        { STR_INIT("x"), 8 },
                                        { STR_INIT("job"), 7 },
                                        { STR_INIT("i"), 6 },
                                        { STR_INIT("job=a"), 5 } };
    (void)st, (void)a;
    scenario_print("status, limit %zu", limit);
    *out = (struct storage_status){ 1, 2, 3, 4, 5, v, v + 2, v + 3, v + 4, 2, 1, 1, 1 };
}

static struct strs spy_metas(struct storage *st, struct arena *a)
{
    static struct str metas[] = { STR_INIT("{\"ulid\":\"A\"}"), STR_INIT("{\"ulid\":\"B\"}") };
    (void)st, (void)a;
    return (struct strs){ metas, ARRAY_LEN(metas) };
}

/* ---- Commands ---- */

struct storage *spy_store_begin(void)
{
    static const struct storage_admin_ops admin = { .delete_series = spy_delete,
                                                    .clean = spy_clean,
                                                    .snapshot = spy_snapshot,
                                                    .status = spy_status,
                                                    .block_metas = spy_metas };
    static const struct storage_ops ops = { spy_querier, spy_appender, spy_start_time, &admin };
    memset(&spy, 0, sizeof spy);
    spy.base.ops = &ops;
    spy.inner = memory_storage_new();
    return &spy.base;
}

void spy_store_end(void)
{
    memory_storage_free(spy.inner);
}

void spy_store_set(void)
{
    static const char *const statuses[] = {
        [APPEND_OK] = "",
        [APPEND_OUT_OF_BOUNDS] = "bounds",
        [APPEND_OUT_OF_ORDER] = "late",
        [APPEND_TOO_OLD] = "old",
        [APPEND_DUPLICATE] = "duplicate",
        [APPEND_EXEMPLAR_DUPLICATE] = "exemplar-duplicate",
        [APPEND_EXEMPLAR_OUT_OF_ORDER] = "exemplar-late",
        [APPEND_STORAGE_FULL] = "full",
        [APPEND_SERIES_CAPPED] = "capped",
    };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++)
        if (statuses[i] && str_eq(scenario_option("status"), str_c(statuses[i])))
            spy.status = (enum append_status)i;
    spy.fails = scenario_option("fails");
    spy.code = scenario_has("code") ? scenario_code(scenario_option("code")) : ERR_IO;
    spy.rejects = scenario_option("rejects");
    spy.warning = scenario_option("warns");
    spy.reports_reads = scenario_has("trace-reads");
    spy.quiet = scenario_has("quiet");
    spy.life += scenario_has("forgets");
}

static void put_series(struct appender *a, struct labels ls)
{
    static const struct histogram_span span = { 1, 1 };
    series_ref ref = 0;
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct str value = scenario_word(i), at;
        str_split(&value, '=', &at);
        bool histogram = value.p[0] == 'h';
        double v = scenario_f64(str_from(value, histogram));
        const struct float_histogram h = { .count = v,
                                           .sum = is_stale_nan(v) ? v : 2 * v,
                                           .positive = { &span, 1, &v, 1 } };
        assert_int_equal(histogram ? append_histogram(a, &ref, &ls, scenario_ms(at), NULL, &h)
                                   : append_sample(a, &ref, &ls, scenario_ms(at), v),
                         APPEND_OK);
    }
    if (scenario_has("exemplar"))
        append_exemplar(a, ref,
                        &(struct exemplar){ scenario_labels(STR("trace=t")), 0.5,
                                            scenario_span("exemplar", 0), true });
    for (enum series_type t = SERIES_UNKNOWN; t <= SERIES_STATESET; t++)
        if (str_eq(scenario_option("type"), series_type_text(t)))
            append_metadata(
                a, ref,
                &(struct series_metadata){ t, scenario_option("unit"), scenario_option("help") });
}

void spy_store_series(void)
{
    struct appender *a;
    struct err err = { 0 };
    assert_true(storage_appender(spy.inner, NULL, &a, &err));
    if (!scenario_has("count"))
        put_series(a, scenario_labels(scenario_word(1)));
    for (int64_t i = 0; i < scenario_number("count", 0); i++)
        put_series(a, scenario_labels(arena_printf(scenario_arena(), "%.*s,i=%lld",
                                                   STR_ARG(scenario_word(1)), (long long)i)));
    assert_true(append_commit(a, &err));
}
