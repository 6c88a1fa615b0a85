/* GET /api/v2/alerts and GET /api/v2/alerts/groups.
 *
 * The alert thread builds a view once per change of the store. This file filters, sorts and encodes
 * it on the threads for reads, one chunk at a time. A client that stops reading
 * therefore holds only one view and one chunk.
 *
 * Alerts are sorted by fingerprint. Groups are sorted by label set and then receiver, and the
 * alerts of a group by job, instance and label set. */
#include "api/alertmanager/listing_int.h"

#include "api/time_param.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/regex/effort.h"

#include <stdlib.h>

#define CHUNK_BYTES (48 * 1024)

/* PREFETCH_BYTES covers most of a typical alert. */
static const size_t PREFETCH_AHEAD = 8, PREFETCH_BYTES = 320;

void listing_end(void *arg)
{
    struct listing *l = arg;
    matchers_deinit(&l->filters);
    regex_release(l->receiver);
    matchers_deinit(&l->receiver_labels);
    arena_deinit(&l->labels);
    buf_deinit(&l->ends_at.text);
    buf_deinit(&l->starts_at.text);
    buf_deinit(&l->updated_at.text);
    config_release(l->config);
    dispatch_view_release(l->view);
}

/* ---- Filtering and sorting ---- */

static bool suppressed(const struct dispatch_alert_row *row)
{
    return row->inhibited || row->silenced_by_count > 0;
}

bool listing_matches(struct listing *l, const struct dispatch_alert_row *row)
{
    if (!(row->uncertain && l->lists_uncertain) && wire_time_cmp(row->ends_at, l->now) < 0)
        return false;
    if (l->filters.n == 0)
        return true;
    arena_reset(&l->labels);
    return api_matches(l->call, &l->filters, alert_labels(row->alert, &l->labels));
}

static bool row_passes(struct listing *l, const struct dispatch_alert_row *row)
{
    if (!l->active && !suppressed(row))
        return false;
    if (!l->silenced && row->silenced_by_count > 0)
        return false;
    if (!l->inhibited && row->inhibited)
        return false;
    return listing_matches(l, row);
}

static bool routes_pass(const struct listing *l, const struct dispatch_alert_row *row)
{
    for (size_t i = 0; row->routes && i < row->routes->n; i++)
        if (l->route_passes[row->routes->v[i]])
            return true;
    return false;
}

/* The alerts that are being sorted. qsort() cannot pass an argument to its comparator. */
static _Thread_local const struct dispatch_alert_row *sorted_rows;

static int by_job(const void *a, const void *b)
{
    return alert_compare(sorted_rows[*(const uint32_t *)a].alert,
                         sorted_rows[*(const uint32_t *)b].alert);
}

static int by_group(const void *a, const void *b)
{
    const struct listed_group *x = a, *y = b;
    int order = labels_cmp(x->row->labels, y->row->labels);
    return order ? order : str_cmp(x->row->route->receiver, y->row->route->receiver);
}

/* Holds a copy of the fingerprint, so that sorting does not access alerts scattered over memory. */
struct sort_key {
    fingerprint fp;
    uint32_t row;
};

/* Sorts keys with a byte-wise radix sort and returns the array that holds the result. Fingerprints
 * are hashes, so this is faster than a comparison sort above a few hundred alerts, and its time is
 * always linear. */
static struct sort_key *sorted_by_fingerprint(struct sort_key *keys, struct sort_key *spare,
                                              size_t n)
{
    for (unsigned shift = 0; shift < 64; shift += 8) {
        uint32_t begins[256] = { 0 };
        for (size_t i = 0; i < n; i++)
            begins[keys[i].fp >> shift & 255]++;

        for (uint32_t b = 0, at = 0; b < 256; b++) {
            uint32_t count = begins[b];
            begins[b] = at;
            at += count;
        }

        for (size_t i = 0; i < n; i++)
            spare[begins[keys[i].fp >> shift & 255]++] = keys[i];
        struct sort_key *sorted = spare;
        spare = keys;
        keys = sorted;
    }
    return keys;
}

static void select_alerts(struct listing *l)
{
    const struct dispatch_view *v = l->view;
    struct sort_key *keys = mem_alloc_array(2 * v->alerts_count, sizeof *keys);
    size_t n = 0;
    for (size_t i = 0; i < v->alerts_count; i++) {
        if (i + PREFETCH_AHEAD < v->alerts_count)
            __builtin_prefetch(v->alerts[i + PREFETCH_AHEAD].alert);
        if (row_passes(l, &v->alerts[i]) && routes_pass(l, &v->alerts[i]))
            keys[n++] = (struct sort_key){ v->alerts[i].alert->fp, (uint32_t)i };
    }

    const struct sort_key *sorted = n > 1 ? sorted_by_fingerprint(keys, keys + n, n) : keys;
    l->rows = arena_alloc_array(l->arena, n, sizeof *l->rows);
    for (size_t i = 0; i < n; i++)
        l->rows[i] = sorted[i].row;
    l->rows_count = n;
    mem_free(keys);
}

/* Builds, for each alert, the sorted list of receivers of the selected groups that contain it. */
static void collect_receivers(struct listing *l)
{
    size_t rows = l->view->alerts_count, total = 0;
    l->receivers_count = arena_alloc_array(l->arena, rows, sizeof *l->receivers_count);
    l->receivers_of = arena_alloc_array(l->arena, rows, sizeof *l->receivers_of);
    for (size_t g = 0; g < l->groups_count; g++)
        for (size_t i = 0; i < l->groups[g].alerts_count; i++, total++)
            l->receivers_count[l->groups[g].alerts[i]]++;

    struct str *names = arena_alloc_array(l->arena, total, sizeof *names);
    struct str **fill = arena_alloc_array(l->arena, rows, sizeof *fill);
    for (size_t r = 0, at = 0; r < rows; at += l->receivers_count[r], r++)
        l->receivers_of[r] = fill[r] = names + at;

    for (size_t g = 0; g < l->groups_count; g++)
        for (size_t i = 0; i < l->groups[g].alerts_count; i++)
            *fill[l->groups[g].alerts[i]]++ = l->groups[g].row->route->receiver;
    for (size_t r = 0; r < rows; r++)
        str_sort(fill[r] - l->receivers_count[r], l->receivers_count[r]);
}

static void select_groups(struct listing *l)
{
    const struct dispatch_view *v = l->view;
    l->groups = arena_alloc_array(l->arena, v->groups_count, sizeof *l->groups);
    sorted_rows = v->alerts;

    for (size_t g = 0; g < v->groups_count; g++) {
        const struct dispatch_group_row *row = &v->groups[g];
        if (!l->route_passes[row->route->index])
            continue;
        struct listed_group *out = &l->groups[l->groups_count];
        *out = (struct listed_group){ .row = row,
                                      .alerts = arena_alloc_array(l->arena, row->alerts_count,
                                                                  sizeof *out->alerts) };
        for (size_t i = 0; i < row->alerts_count; i++)
            if (row_passes(l, &v->alerts[row->alerts[i]]))
                out->alerts[out->alerts_count++] = row->alerts[i];
        if (out->alerts_count == 0)
            continue;
        qsort(out->alerts, out->alerts_count, sizeof *out->alerts, by_job);
        l->groups_count++;
    }

    qsort(l->groups, l->groups_count, sizeof *l->groups, by_group);
    collect_receivers(l); /* Muted groups contribute their receivers even if they are not shown. */

    size_t shown = 0;
    for (size_t g = 0; g < l->groups_count; g++)
        if (l->muted || l->groups[g].row->muted_by_count == 0)
            l->groups[shown++] = l->groups[g];
    l->groups_count = shown;
}

static bool receiver_passes(const struct listing *l, struct str name)
{
    if (l->receiver && (api_cancelled(l->call) || !regex_match(l->receiver, name)))
        return false;
    if (l->receiver_labels.n == 0)
        return true;
    const struct config_receiver *r = l->config ? config_receiver_find(l->config, name) : NULL;
    return r && api_matches(l->call, &l->receiver_labels, r->labels);
}

void listing_prepare(struct listing *l)
{
    size_t routes = l->view ? route_tree_count(l->view->routes) : 0;
    bool *passes = arena_alloc_array(l->arena, routes, sizeof *passes);
    for (size_t i = 0; i < routes; i++)
        passes[i] = receiver_passes(l, route_tree_at(l->view->routes, i)->receiver);
    l->route_passes = passes;
    if (l->view && l->groups_wanted)
        select_groups(l);
    else if (l->view)
        select_alerts(l);
    l->prepared = true;
}

/* ---- Encoding ---- */

/* Appends literal JSON. An alert has a fixed shape, so the keys and punctuation between its values
 * are constants. */
static void write_text(struct json_writer *w, struct str text)
{
    buf_str(w->out, text);
    w->need_comma = false;
}

static void write_pairs(struct json_writer *w, struct alert_walk pairs)
{
    struct label l;
    while (alert_walk_next(&pairs, &l))
        jw_kv(w, l.name, l.value);
}

static void write_time(struct json_writer *w, struct written_time *last, struct wire_time t,
                       int32_t offset_s)
{
    if (last->text.n == 0 || wire_time_cmp(last->t, t) != 0 || last->offset_s != offset_s) {
        buf_reset(&last->text);
        api_datetime_write(&last->text, t, offset_s);
        last->t = t;
        last->offset_s = offset_s;
    }
    buf_str(w->out, buf_view(&last->text));
}

static void write_strs(struct json_writer *w, const struct str *v, size_t n)
{
    for (size_t i = 0; i < n; i++)
        jw_str(w, v[i]);
}

static void write_status(struct json_writer *w, const struct dispatch_alert_row *row,
                         const struct str *muted_by, size_t muted_by_count)
{
    write_text(w, STR("\"status\":{\"inhibitedBy\":["));
    if (row->inhibited) {
        buf_byte(w->out, '"');
        fingerprint_write(w->out, row->inhibited_by);
        buf_byte(w->out, '"');
    }
    write_text(w, STR("],\"mutedBy\":["));
    write_strs(w, muted_by, muted_by_count);
    write_text(w, STR("],\"silencedBy\":["));
    write_strs(w, row->silenced_by, row->silenced_by_count);
    write_text(w, suppressed(row) || muted_by_count ? STR("],\"state\":\"suppressed\"}")
                                                    : STR("],\"state\":\"active\"}"));
}

static void write_receiver_name(struct json_writer *w, struct str name)
{
    jw_object(w);
    jw_kv(w, STR("name"), name);
    jw_object_end(w);
}

static void write_receivers(struct listing *l, uint32_t index, bool grouped)
{
    const struct dispatch_alert_row *row = &l->view->alerts[index];
    if (grouped)
        for (size_t i = 0; i < l->receivers_count[index]; i++)
            write_receiver_name(&l->json, l->receivers_of[index][i]);
    else
        for (size_t i = 0; row->routes && i < row->routes->n; i++)
            write_receiver_name(&l->json,
                                route_tree_at(l->view->routes, row->routes->v[i])->receiver);
}

void listing_write_alert(struct listing *l, uint32_t index, const struct dispatch_group_row *group)
{
    struct json_writer *w = &l->json;
    const struct dispatch_alert_row *row = &l->view->alerts[index];
    const struct alert *a = row->alert;

    jw_object(w);
    write_text(w, STR("\"annotations\":{"));
    write_pairs(w, alert_walk_annotations(a));
    write_text(w, STR("},\"endsAt\":\""));
    write_time(w, &l->ends_at, row->ends_at, a->ends_offset_s);
    write_text(w, STR("\",\"fingerprint\":\""));
    fingerprint_write(w->out, a->fp);
    write_text(w, STR("\",\"receivers\":["));
    write_receivers(l, index, group != NULL);
    write_text(w, STR("],\"startsAt\":\""));
    write_time(w, &l->starts_at, a->starts_at, a->starts_offset_s);
    write_text(w, STR("\","));
    write_status(w, row, group ? group->muted_by : NULL, group ? group->muted_by_count : 0);
    write_text(w, STR(",\"updatedAt\":\""));
    write_time(w, &l->updated_at, row->updated_at, 0);
    write_text(w, STR("\","));

    if (a->schema->generator_url.n) {
        write_text(w, STR("\"generatorURL\":"));
        jw_str(w, a->schema->generator_url);
        write_text(w, STR(","));
    }
    write_text(w, STR("\"labels\":{"));
    write_pairs(w, alert_walk_labels(a));
    write_text(w, STR("}}"));
    w->need_comma = true;
}

/* Continues writing a group until the output reaches `until` bytes, because a group may have
 * 100,000 alerts. Returns true when the group is complete. */
static bool write_group(struct listing *l, const struct listed_group *g, size_t until)
{
    struct json_writer *w = &l->json;
    if (!l->inside_group) {
        jw_object(w);
        jw_key_array(w, STR("alerts"));
        l->inside_group = true;
        l->alert_at = 0;
    }

    while (l->alert_at < g->alerts_count && w->out->n < until)
        listing_write_alert(l, g->alerts[l->alert_at++], g->row);
    if (l->alert_at < g->alerts_count)
        return false;

    l->inside_group = false;
    jw_array_end(w);
    api_write_labels(w, STR("labels"), g->row->labels);
    jw_key(w, STR("receiver"));
    write_receiver_name(w, g->row->route->receiver);
    jw_key(w, STR("routeLabels"));
    labels_write_json(w, l->api->route_labels ? l->api->route_labels(l->api->route_labels_arg,
                                                                     l->arena, l->view, g->row)
                                              : (struct labels){ 0 });
    jw_object_end(w);
    return true;
}

/* Writes the next alert. Fingerprint order causes random memory access, so later entries and their
 * alerts are prefetched. */
static void write_row(struct listing *l, size_t total)
{
    const struct dispatch_alert_row *rows = l->view->alerts;
    if (l->at + 2 * PREFETCH_AHEAD < total)
        __builtin_prefetch(&rows[l->rows[l->at + 2 * PREFETCH_AHEAD]]);
    if (l->at + PREFETCH_AHEAD < total) {
        const char *alert = (const char *)rows[l->rows[l->at + PREFETCH_AHEAD]].alert;
        for (size_t i = 0; i < PREFETCH_BYTES; i += 64)
            __builtin_prefetch(alert + i);
    }
    listing_write_alert(l, l->rows[l->at], NULL);
}

static bool listing_pull(void *arg, struct buf *out, bool *done)
{
    struct listing *l = arg;
    l->json.out = out;
    if (!l->prepared) {
        listing_prepare(l);
        json_writer_init(&l->json, out);
        jw_array(&l->json);
    }

    size_t from = out->n, total = l->groups_wanted ? l->groups_count : l->rows_count;
    while (l->at < total && out->n - from < CHUNK_BYTES) {
        if (!l->groups_wanted)
            write_row(l, total);
        else if (!write_group(l, &l->groups[l->at], from + CHUNK_BYTES))
            break;
        l->at++;
    }

    *done = l->at == total;
    if (*done) {
        jw_array_end(&l->json);
        buf_byte(out, '\n');
    }
    return true;
}

/* ---- Handlers ---- */

static void on_view(struct api_op *q)
{
    struct listing *l = q->state;
    if (!api_op_ok(q, 500, listing_end))
        return;
    l->view = q->view;
    l->now = q->now;

    /* A slow client can keep a view alive that no other request shares. */
    if (l->view)
        api_hold(q->user, l->view->alerts_count * sizeof *l->view->alerts);
    api_respond_stream(q->user, listing_pull, l, listing_end);
}

bool listing_take_groups(struct listing *l, struct api_op *q, void (*end)(void *state))
{
    if (q->ok && !q->view)
        q->ok = err_set(&q->err, ERR_UNAVAILABLE, "the dispatcher has not loaded yet");
    if (!api_op_ok(q, 503, end))
        return false;
    l->view = q->view;
    l->now = q->now;
    return true;
}

static bool read_receivers(struct api_call *c, struct listing *l, struct err *err)
{
    struct str name = http_param_last(&c->params, STR("receiver"));
    if (name.n && !(l->receiver = regex_compile(name, REGEX_ANCHORED, err)))
        return err_wrap(err, "failed to parse receiver param");
    api_hold(c, regex_bytes(l->receiver));
    return api_param_matchers(c, STR("receiver_matchers"), &l->receiver_labels, err) ||
           err_wrap(err, "failed to parse receiver_matchers param");
}

bool listing_begin(struct api_call *c, struct listing *l)
{
    struct err err = { 0 };
    l->call = c;
    l->api = c->api;
    l->arena = c->req->arena;
    arena_init(&l->labels, ARENA_NO_LIMIT);
    l->active = api_param_bool(c, STR("active"), true);
    l->silenced = api_param_bool(c, STR("silenced"), true);
    l->inhibited = api_param_bool(c, STR("inhibited"), true);
    l->muted = api_param_bool(c, STR("muted"), true);
    l->config = c->config ? config_retain(c->config) : NULL;

    if (api_param_matchers(c, STR("filter"), &l->filters, &err) && read_receivers(c, l, &err))
        return true;
    listing_end(l);
    return api_respond_bad(c, err_text(&err));
}

static void start_listing(struct api_call *c, bool groups)
{
    struct listing *l = ARENA_NEW(c->req->arena, struct listing);
    l->groups_wanted = groups;
    c->op.state = l;
    if (listing_begin(c, l))
        api_submit(c, groups ? API_GROUPS : API_ALERTS, on_view);
}

void api_get_alerts(struct api_call *c)
{
    start_listing(c, false);
}

void api_get_groups(struct api_call *c)
{
    start_listing(c, true);
}
