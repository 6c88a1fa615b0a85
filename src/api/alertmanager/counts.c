/* Alert counts for the web UI, below /api/v2/tocsin/:
 *
 * - GET routes?filter= returns the routing tree in preorder, with the number of alerts on each
 *   route and the routes that the filter's labels match.
 * - GET mutes returns how many alerts each silence mutes and each alert inhibits.
 * - GET activity?ids= returns, for groups and alerts, how many alerts fired in each of the last 24
 *   hours. */
#include "api/alertmanager/listing_int.h"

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

static bool is_firing(const struct counts *s, const struct dispatch_alert_row *row)
{
    return wire_time_cmp(row->ends_at, s->l.now) >= 0;
}

/* ---- routes ---- */

struct route_count {
    size_t direct, subtree; /* The alerts on this route, and the distinct alerts in its subtree. */
    const struct dispatch_alert_row *last;
    bool matched;
};

static void count_routes(struct counts *s, struct route_count *counts)
{
    const struct dispatch_view *v = s->l.view;
    for (size_t i = 0; i < v->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[i];
        for (size_t k = 0; row->routes && is_firing(s, row) && k < row->routes->n; k++) {
            const struct route *r = route_tree_at(v->routes, row->routes->v[k]);
            counts[r->index].direct++;
            for (; r && counts[r->index].last != row; r = r->parent) {
                counts[r->index].subtree++;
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
    uint32_t *matched = arena_alloc_array(s->l.arena, n, sizeof *matched);

    count_routes(s, counts);
    for (size_t i =
             s->l.filters.n ? route_tree_match(tree, listing_filter_labels(&s->l), matched, n) : 0;
         i-- > 0;)
        counts[matched[i]].matched = true;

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
        jw_kv_u64(w, STR("alerts"), counts[i].direct);
        jw_kv_u64(w, STR("subtreeAlerts"), counts[i].subtree);
        jw_kv_bool(w, STR("matched"), counts[i].matched);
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
        if (!is_firing(s, row))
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

/* ---- Activity in the last 24 hours ---- */

struct bars {
    struct str id;
    uint32_t hours[HOURS];
};
struct activity {
    wall_ms from;
    const struct route_tree *tree;
    uint32_t *routes;
    struct map64 wanted; /* Maps a requested ID to its struct bars. */

    /* Maps a fingerprint to a bit mask of hours, so that a flapping alert counts once per hour. */
    struct map64 counted;
    struct arena scratch;
    struct buf key;
};

/* Returns a mask with one bit for each hour that has ended by time t. */
static uintptr_t hours_before(const struct activity *d, wall_ms t)
{
    int64_t n = t < d->from ? 0 : (t - d->from) / HOUR_MS;
    return ((uintptr_t)1 << (n < HOURS ? n : HOURS)) - 1;
}

static void add_hours(struct activity *d, uint64_t id, uintptr_t hours)
{
    struct bars *b = map64_get(&d->wanted, id);
    for (size_t i = 0; b && i < HOURS; i++)
        b->hours[i] += (uint32_t)(hours >> i & 1);
}

/* Adds the hours in which an alert fired to its own counts and to those of its groups. */
static void count_hours(struct activity *d, fingerprint fp, struct labels ls, uintptr_t hours)
{
    uintptr_t counted = (uintptr_t)map64_get(&d->counted, fp);
    hours &= ~counted;
    if (!hours)
        return;

    map64_put(&d->counted, fp, (void *)(counted | hours));
    add_hours(d, fp, hours);
    for (size_t i = route_tree_match(d->tree, ls, d->routes, route_tree_count(d->tree)); i-- > 0;) {
        const struct route *r = route_tree_at(d->tree, d->routes[i]);
        buf_reset(&d->key);
        route_group_key_write(&d->key, r, route_group_labels(&d->scratch, r, ls));
        add_hours(d, listing_group_id(buf_view(&d->key), r->receiver), hours);
    }
}

/* Counts resolved alerts. The history is read backwards, so a resolution is remembered until the
 * matching firing event appears. */
static void count_history(struct activity *d, struct history_view *history)
{
    struct map64 ended = { 0 }; /* Maps a fingerprint to the mask of hours up to its resolution. */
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

static void write_activity(struct counts *s)
{
    const struct dispatch_view *v = s->l.view;
    struct activity d = { .from = wire_time_to_ms(s->l.now) + 1 - HOURS * HOUR_MS,
                          .tree = v->routes };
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

    for (size_t i = 0; i < v->alerts_count && !api_cancelled(s->l.call);
         i++, arena_reset(&d.scratch)) {
        const struct alert *a = v->alerts[i].alert;
        wall_ms end =
            wire_time_to_ms(is_firing(s, &v->alerts[i]) ? s->l.now : v->alerts[i].ends_at);
        count_hours(&d, a->fp, alert_labels(a, &d.scratch),
                    hours_before(&d, end + HOUR_MS) &
                        ~hours_before(&d, wire_time_to_ms(a->starts_at)));
    }
    count_history(&d, s->history);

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

static void on_view(struct api_op *q)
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

static void on_history(struct api_op *q)
{
    struct counts *s = q->state;
    if (!api_op_ok(q, 503, counts_end))
        return;
    s->history = q->history;
    api_submit(q->user, API_GROUPS, on_view);
}

static void start_request(struct api_call *c, enum api_op_type first,
                          void (*write)(struct counts *s))
{
    struct counts *s = ARENA_NEW(c->req->arena, struct counts);
    s->write = write;
    s->ids = http_param_get(&c->params, STR("ids"));
    c->op.state = s;
    if (listing_begin(c, &s->l))
        api_submit(c, first, first == API_HISTORY ? on_history : on_view);
}

void api_get_routes(struct api_call *c)
{
    start_request(c, API_GROUPS, write_routes);
}

void api_get_mutes(struct api_call *c)
{
    start_request(c, API_GROUPS, write_mutes);
}

void api_get_activity(struct api_call *c)
{
    start_request(c, API_HISTORY, write_activity);
}
