/* Commands that query the TSDB. Each accepts --from=T and --to=T. With --in=USER, a command uses an
 * open querier, and the two options limit the samples read from each series. */
#include "lib/tsdb_fixture/fixture.h"
#include "tsdb/block/chunkenc/chunk.h"

static struct querier *queriers[STORE_USERS];
static struct arena small;

static struct querier *new_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt)
{
    struct querier *q;
    struct err err = { 0 };
    assert_true(storage_querier(st, a, mint, maxt, &q, &err));
    return q;
}

static void open_querier(void)
{
    queriers[store_user(scenario_word(1))] =
        new_querier(tsdb_storage(store.db), scenario_arena(), scenario_number("from", INT64_MIN),
                    scenario_number("to", INT64_MAX));
}

static void close_querier(void)
{
    querier_close(queriers[store_user(scenario_word(1))]);
}

static struct querier *with_room(struct querier *q, size_t bytes)
{
    arena_init(&small, bytes);
    q->arena = &small;
    return q;
}

/* Returns the querier for this step. --head queries only the head, so no merge sorts the result.
 * --room=BYTES does the same with a memory limit. */
static struct querier *enter(void)
{
    const int64_t mint = scenario_number("from", INT64_MIN),
                  maxt = scenario_number("to", INT64_MAX);
    if (scenario_has("in"))
        return queriers[store_user(scenario_option("in"))];
    if (scenario_has("room"))
        return with_room(head_querier(&store.db->head, scenario_arena(), mint, maxt),
                         (size_t)scenario_number("room", 0));
    if (scenario_has("head"))
        return head_querier(&store.db->head, scenario_arena(), mint, maxt);
    return new_querier(tsdb_storage(store.db), scenario_arena(), mint, maxt);
}

static void leave(struct querier *q, bool ok, const struct err *err, struct buf *out)
{
    store_print(out);
    if (!ok)
        scenario_print_err(err);
    if (!scenario_has("in"))
        querier_close(q);
    if (scenario_has("room"))
        arena_deinit(&small);
}

/* ---- series ---- */

struct requested {
    struct matchers ms;
    const struct select_hints *hints;
    int64_t mint, maxt;
    bool (*write)(struct buf *out, struct series *s, int64_t mint, int64_t maxt, struct err *err);
};

/* Formats the samples of a series. They are read into columns that already hold a float and a
 * histogram of another series, which must remain unchanged. */
static bool write_samples(struct buf *out, struct series *s, int64_t mint, int64_t maxt,
                          struct err *err)
{
    struct columns c = { 0 };
    columns_push(&c, INT64_MAX, 1);
    columns_push_histogram(&c, INT64_MAX, ARENA_NEW(columns_arena(&c), struct float_histogram));
    bool ok = series_read(s, mint, maxt, &c, err);
    assert_true(c.n && c.hn && c.t[0] == INT64_MAX && c.ht[0] == INT64_MAX);
    if (ok)
        given_write_columns(out, &(struct columns){ .t = c.t + 1,
                                                    .v = c.v + 1,
                                                    .n = c.n - 1,
                                                    .ht = c.ht + 1,
                                                    .h = c.h + 1,
                                                    .hn = c.hn - 1 });
    columns_deinit(&c);
    return ok;
}

static bool write_chunk(void *arg, const struct encoded_chunk *c, struct err *err)
{
    static const char *const kinds[] = {
        [CHUNK_XOR] = "", [CHUNK_HISTOGRAM] = "h", [CHUNK_FLOAT_HISTOGRAM] = "f"
    };
    struct columns decoded = { 0 };
    assert_true(chunk_decode(c->encoding, c->bytes, c->mint, c->maxt, &decoded, err));
    buf_printf(arg, " [%lld,%lld]%zu%s", (long long)c->mint, (long long)c->maxt,
               decoded.n + decoded.hn, kinds[c->encoding]);
    if (c->encoding != CHUNK_XOR)
        buf_byte(arg, "?=!g"[(uint8_t)c->bytes.p[2] >> 6]);
    if (scenario_has("bytes"))
        buf_printf(arg, "(%zu)", c->bytes.n);
    columns_deinit(&decoded);
    return c->mint != scenario_number("refuse", INT64_MIN) || err_set(err, ERR_CANCELLED, "enough");
}

static bool write_chunks(struct buf *out, struct series *s, int64_t mint, int64_t maxt,
                         struct err *err)
{
    return series_chunks(s, mint, maxt, write_chunk, out, err);
}

static bool write_set(struct buf *out, struct querier *q, const struct requested *a,
                      struct err *err)
{
    struct series_set *set;
    struct series *s;
    bool ok = querier_select(q, &a->ms, a->hints, &set, err);
    while (ok && (ok = series_set_next(set, &s, err)) && s) {
        buf_c(out, scenario_show(s->labels));
        ok = a->write(out, s, a->mint, a->maxt, err);
        buf_byte(out, '\n');
    }
    return ok;
}

void store_write_series(struct buf *out, struct storage *st)
{
    struct err err = { 0 };
    struct querier *q = new_querier(st, scenario_arena(), INT64_MIN, INT64_MAX);
    assert_true(write_set(
        out, q,
        &(struct requested){ store_matchers(STR_EMPTY), NULL, INT64_MIN, INT64_MAX, write_samples },
        &err));
    querier_close(q);
}

/* [--newest --unsorted --limit=N --range=MS --step=MS] */
static const struct select_hints *hints_of(struct select_hints *h)
{
    *h = (struct select_hints){ .newest = scenario_has("newest"),
                                .unsorted = scenario_has("unsorted"),
                                .limit = (size_t)scenario_number("limit", 0),
                                .range_ms = scenario_number("range", 0),
                                .step_ms = scenario_number("step", 0) };
    return h->newest || h->unsorted || h->limit || h->range_ms ? h : NULL;
}

/* read|chunks [MATCHERS] [--bytes --refuse=MINT]: a chunk is printed as [mint,maxt] and its
 * samples. A histogram chunk also shows its type and its counter reset header. */
static void read_series(void)
{
    struct querier *q = enter();
    struct err err = { 0 };
    struct buf out = { 0 };
    struct select_hints hints;
    const bool narrows = scenario_has("in");
    const struct requested a = { store_matchers(scenario_word(1)), hints_of(&hints),
                                 narrows ? scenario_number("from", INT64_MIN) : INT64_MIN,
                                 narrows ? scenario_number("to", INT64_MAX) : INT64_MAX,
                                 str_eq(scenario_word(0), STR("read")) ? write_samples
                                                                       : write_chunks };
    leave(q, write_set(&out, q, &a, &err), &err, &out);
}

/* count [MATCHERS] [--reuse] */
static void count_series(void)
{
    struct querier *q = enter();
    struct err err = { 0 };
    struct buf out = { 0 };
    struct select_hints hints;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };
    struct labels last = { 0 };
    size_t n = 0;
    const struct matchers ms = store_matchers(scenario_word(1));
    bool ok = querier_select(q, &ms, hints_of(&hints), &set, &err);
    set->may_reuse = scenario_has("reuse");
    for (; ok && (ok = series_set_next(set, &s, &err)) && s; n++) {
        assert_true(labels_cmp_prometheus(last, s->labels) < 0 && matchers_match(&ms, s->labels));
        last = set->may_reuse ? labels_copy(scenario_arena(), s->labels) : s->labels;
        ok = series_read(s, INT64_MIN, INT64_MAX, &c, &err);
    }
    buf_printf(&out, "%zu series, %zu samples", n, c.n + c.hn);
    columns_deinit(&c);
    leave(q, ok, &err, &out);
}

/* Prints the bookmarks of the head. */
static void recent(void)
{
    struct head *h = &store.db->head;
    for (uint32_t slot = 0; h->recents.segments[0] && slot < head_slots(h); slot++) {
        const struct xor_state *r = h->recents.segments[0][slot];
        if (r)
            scenario_print("slot %u: after %s, sample %u", slot, store_time(r->t), r->n);
    }
    scenario_print("%zu selections of %zu series", h->select_cache.by_text.count,
                   h->select_cache.ids);
}

/* ---- labels, exemplars and metadata ---- */

/* names [MATCHERS] [--limit=N], values NAME [MATCHERS] [--limit=N] */
static void list_labels(void)
{
    struct querier *q = enter();
    struct err err = { 0 };
    struct buf out = { 0 };
    struct strs got = { NULL, 1 };
    const bool of_names = str_eq(scenario_word(0), STR("names"));
    const struct str text = scenario_word(of_names ? 1 : 2);
    const struct matchers ms = store_matchers(text);
    const size_t limit = (size_t)scenario_number("limit", 0);
    bool ok = of_names ? querier_label_names(q, text.n ? &ms : NULL, limit, &got, &err)
                       : querier_label_values(q, scenario_word(1), text.n ? &ms : NULL, limit, &got,
                                              &err);
    for (size_t i = 0; ok && i < got.n; i++)
        buf_printf(&out, "%s%.*s", i ? " " : "", STR_ARG(got.v[i]));
    leave(q, ok, &err, &out);
}

/* exemplars [MATCHERS...] */
static void exemplars(void)
{
    struct querier *q = enter();
    struct err err = { 0 };
    struct buf out = { 0 };
    struct matchers sets[4];
    struct exemplar_series *v;
    size_t sets_count = 0, n;
    for (; sets_count == 0 || scenario_word(sets_count + 1).n; sets_count++)
        sets[sets_count] = store_matchers(scenario_word(sets_count + 1));
    bool ok = querier_exemplars(q, sets, sets_count, &v, &n, &err);
    for (size_t i = 0; ok && i < n; i++) {
        buf_c(&out, scenario_show(v[i].labels));
        for (const struct exemplar *e = v[i].v; e < v[i].v + v[i].n; e++) {
            assert_true(e->has_t);
            buf_printf(&out, " %lld=%g(%.*s)", (long long)e->t, e->value,
                       STR_ARG(str_sub(labels_get(e->labels, STR("id")), 0, 8)));
        }
        buf_byte(&out, '\n');
    }
    leave(q, ok, &err, &out);
}

/* metadata SERIES... */
static void metadata(void)
{
    struct querier *q = enter();
    struct buf out = { 0 };
    struct series_metadata m;
    for (size_t i = 1; scenario_word(i).n; i++)
        if (querier_metadata(q, scenario_labels(scenario_word(i)), &m))
            buf_printf(&out, "%.*s: %.*s '%.*s' '%.*s'\n", STR_ARG(scenario_word(i)),
                       STR_ARG(series_type_text(m.type)), STR_ARG(m.unit), STR_ARG(m.help));
    leave(q, true, NULL, &out);
}

const struct scenario_command store_read_verbs[] = {
    { "querier", open_querier },
    { "done", close_querier },
    { "read", read_series },
    { "chunks", read_series },
    { "count", count_series },
    { "recent", recent },
    { "names", list_labels },
    { "values", list_labels },
    { "exemplars", exemplars },
    { "metadata", metadata },
    { 0 },
};
