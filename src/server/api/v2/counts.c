/* Alerts counted for the pages, below /api/v2/tocsin/:
 *
 *     GET routes?filter=    the routing tree in preorder: how many alerts each route has, and which ones the filter's labels would take
 *     GET mutes             how many alerts each silence mutes, and each alert inhibits
 *     GET day?ids=          for groups and alerts: how many alerts fired in each of the last 24 hours */
#include "server/api/listing_int.h"

#include "base/map.h"

#define HOURS   24
#define HOUR_MS ((int64_t)3600 * 1000)
#define IDS_MAX 250

struct counts {
    struct listing l;
    void (*write)(struct counts *s);
    struct history_view *history;
    struct str ids;
};

static bool fires(const struct counts *s, const struct dispatch_alert_row *row)
{
    return row->held || wire_time_cmp(row->ends_at, s->l.now) >= 0;
}

/* ---- routes ---- */

struct route_count {
    size_t own, all; /* alerts that end here; here or below, each once */
    const struct dispatch_alert_row *last;
    bool taken;
};

static void count_routes(struct counts *s, struct route_count *counts)
{
    const struct dispatch_view *v = s->l.view;
    for (size_t i = 0; i < v->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[i];
        for (size_t k = 0; row->routes && fires(s, row) && k < row->routes->n; k++) {
            const struct route *r = route_tree_at(v->routes, row->routes->v[k]);
            counts[r->index].own++;
            for (; r && counts[r->index].last != row; r = r->parent) {
                counts[r->index].all++;
                counts[r->index].last = row;
            }
        }
    }
}

static void write_routes(struct counts *s)
{
    const struct route_tree *tree = s->l.view->routes;
    struct json_writer *w = &s->l.json;
    struct buf text = { 0 };
    size_t n = route_tree_count(tree);
    struct route_count *counts = arena_alloc_array(s->l.arena, n, sizeof *counts);
    uint32_t *taken = arena_alloc_array(s->l.arena, n, sizeof *taken);
    count_routes(s, counts);
    for (size_t i = s->l.filters.n ? route_tree_match(tree, listing_filter_labels(&s->l), taken, n)
                                   : 0;
         i-- > 0;)
        counts[taken[i]].taken = true;
    jw_key_array(w, STR("routes"));
    for (size_t i = 0; i < n; i++, buf_reset(&text)) {
        const struct route *r = route_tree_at(tree, i);
        jw_object(w);
        if (r->parent)
            jw_kv_u64(w, STR("parent"), r->parent->index);
        matchers_write(&text, &r->matchers);
        jw_kv(w, STR("matchers"), buf_view(&text));
        jw_kv(w, STR("receiver"), r->receiver);
        jw_kv_bool(w, STR("continue"), r->continues);
        jw_kv_u64(w, STR("own"), counts[i].own);
        jw_kv_u64(w, STR("all"), counts[i].all);
        jw_kv_bool(w, STR("taken"), counts[i].taken);
        jw_object_end(w);
    }
    jw_array_end(w);
    buf_deinit(&text);
}

/* ---- mutes ---- */

struct muter {
    struct str id;
    size_t count;
};

static void count_muted(struct map *muters, struct arena *a, struct str id)
{
    struct muter *m = map_get(muters, id);
    if (!m) {
        m = ARENA_NEW(a, struct muter);
        m->id = arena_str(a, id);
        map_put(muters, m->id, m);
    }
    m->count++;
}

static void write_mutes(struct counts *s)
{
    struct map muters = { 0 };
    struct buf source = { 0 };
    const struct muter *m;
    for (size_t i = 0; i < s->l.view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &s->l.view->alerts[i];
        if (!fires(s, row))
            continue;
        for (size_t k = 0; k < row->silenced_by_count; k++)
            count_muted(&muters, s->l.arena, row->silenced_by[k]);
        if (row->inhibited) {
            buf_reset(&source);
            fingerprint_write(&source, row->inhibited_by);
            count_muted(&muters, s->l.arena, buf_view(&source));
        }
    }
    for (size_t cursor = 0; (m = map_next(&muters, &cursor)) != NULL;)
        jw_kv_u64(&s->l.json, m->id, m->count);
    buf_deinit(&source);
    map_deinit(&muters);
}

/* ---- the last day ---- */

struct bars {
    struct str id;
    uint32_t hours[HOURS];
};
struct day {
    wall_ms from;
    const struct route_tree *tree;
    uint32_t *routes;
    struct map64 wanted;  /* id -> bars */
    struct map64 counted; /* fingerprint -> a bit for each hour: an alert that flaps is one alert */
    struct arena scratch;
    struct buf key;
};

/* A bit for each hour that has ended by then. */
static uintptr_t hours_before(const struct day *d, wall_ms t)
{
    int64_t n = t < d->from ? 0 : (t - d->from) / HOUR_MS;
    return ((uintptr_t)1 << (n < HOURS ? n : HOURS)) - 1;
}

static void raise_bars(struct day *d, uint64_t id, uintptr_t hours)
{
    struct bars *b = map64_get(&d->wanted, id);
    for (size_t i = 0; b && i < HOURS; i++)
        b->hours[i] += (uint32_t)(hours >> i & 1);
}

static void count_hours(struct day *d, fingerprint fp, struct labels ls, uintptr_t hours)
{
    uintptr_t counted = (uintptr_t)map64_get(&d->counted, fp);
    hours &= ~counted;
    if (!hours)
        return;
    map64_put(&d->counted, fp, (void *)(counted | hours));
    raise_bars(d, fp, hours);
    for (size_t i = route_tree_match(d->tree, ls, d->routes, route_tree_count(d->tree)); i-- > 0;) {
        const struct route *r = route_tree_at(d->tree, d->routes[i]);
        buf_reset(&d->key);
        route_group_key_write(&d->key, r, route_group_labels(&d->scratch, r, ls));
        raise_bars(d, listing_group_id(buf_view(&d->key), r->receiver), hours);
    }
}

/* The history is read backwards: an end comes first, and waits for its beginning. */
static void count_the_past(struct day *d, struct history_view *history)
{
    struct map64 ended = { 0 }; /* fingerprint -> the hours up to its end */
    struct history_event e;
    for (; history_view_next(history, &d->scratch, &e) && (e.at >= d->from || ended.count);
         arena_reset(&d->scratch)) {
        fingerprint fp = labels_fingerprint(e.labels);
        uintptr_t until =
            e.kind == HISTORY_RESOLVED ? hours_before(d, history_happened_at(&e) + HOUR_MS) : 0;
        if (until)
            map64_put(&ended, fp, (void *)until);
        else if (e.kind == HISTORY_FIRING)
            count_hours(d, fp, e.labels,
                        (uintptr_t)map64_remove(&ended, fp) &
                            ~hours_before(d, history_happened_at(&e)));
    }
    map64_deinit(&ended);
}

static void write_day(struct counts *s)
{
    const struct dispatch_view *v = s->l.view;
    struct day d = { .from = wire_time_to_ms(s->l.now) + 1 - HOURS * HOUR_MS, .tree = v->routes };
    struct bars *b;
    struct str text;
    uint64_t id;
    arena_init(&d.scratch, ARENA_NO_LIMIT);
    d.routes = arena_alloc_array(s->l.arena, route_tree_count(d.tree), sizeof *d.routes);
    for (size_t i = 0; i < IDS_MAX && str_split(&s->ids, ',', &text) && listing_parse_id(text, &id);
         i++) {
        b = ARENA_NEW(s->l.arena, struct bars);
        b->id = text;
        map64_put(&d.wanted, id, b);
    }
    for (size_t i = 0; i < v->alerts_count; i++, arena_reset(&d.scratch)) {
        const struct alert *a = v->alerts[i].alert;
        wall_ms end = wire_time_to_ms(fires(s, &v->alerts[i]) ? s->l.now : v->alerts[i].ends_at);
        count_hours(&d, a->fp, alert_labels(a, &d.scratch),
                    hours_before(&d, end + HOUR_MS) &
                        ~hours_before(&d, wire_time_to_ms(a->starts_at)));
    }
    count_the_past(&d, s->history);
    for (size_t cursor = 0; (b = map64_next(&d.wanted, &cursor)) != NULL;) {
        jw_key_array(&s->l.json, b->id);
        for (size_t i = 0; i < HOURS; i++)
            jw_i64(&s->l.json, b->hours[i]);
        jw_array_end(&s->l.json);
    }
    map64_deinit(&d.wanted);
    map64_deinit(&d.counted);
    arena_deinit(&d.scratch);
    buf_deinit(&d.key);
}

/* ---- requests ---- */

static void counts_end(void *counts)
{
    struct counts *s = counts;
    history_view_free(s->history);
    listing_end(&s->l);
}

static void view_came(struct api_ask *q)
{
    struct counts *s = q->state;
    if (!listing_take_groups(&s->l, q, counts_end))
        return;
    api_body_begin(q->user, &s->l.json);
    jw_object(&s->l.json);
    s->write(s);
    jw_object_end(&s->l.json);
    counts_end(s);
    api_body_end_tagged(q->user);
}

static void history_came(struct api_ask *q)
{
    struct counts *s = q->state;
    if (!api_ask_ok(q, 503, counts_end))
        return;
    s->history = q->history;
    api_ask(q->user, API_GROUPS, view_came);
}

static void ask(struct api_call *c, enum api_question first, void (*write)(struct counts *s))
{
    struct counts *s = ARENA_NEW(c->req->arena, struct counts);
    s->write = write;
    s->ids = http_param_get(&c->params, STR("ids"));
    c->ask.state = s;
    c->ask.takes_long = true;
    if (listing_begin(c, &s->l))
        api_ask(c, first, first == API_HISTORY ? history_came : view_came);
}

void api_get_routes(struct api_call *c)
{
    ask(c, API_GROUPS, write_routes);
}

void api_get_mutes(struct api_call *c)
{
    ask(c, API_GROUPS, write_mutes);
}

void api_get_day(struct api_call *c)
{
    ask(c, API_HISTORY, write_day);
}
