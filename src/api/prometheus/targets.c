/* The endpoints for scrape targets, their metadata and their relabeling. Responses are written
 * while the scrape pools are locked, which delays service discovery updates but not scrapes. The
 * corresponding upstream code is in Prometheus's web/api/v1. */
#include "api/prometheus/v1_int.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/utf8.h"

#include <jansson.h>

/* The state of a response that is being written. */
struct targets_response {
    struct api_call *call;
    struct json_writer w;
    struct str pool; /* The requested scrape pool, or empty for all. */
};

/* ---- targets ---- */

/* Returns the index of the colon before the port in a host such as "[::1]:9090", or STR_NPOS. */
static size_t port_at(struct str host)
{
    size_t colon = str_rfind_byte(host, ':'), bracket = str_rfind_byte(host, ']');
    bool is_port = colon != STR_NPOS &&
                   (bracket == STR_NPOS ? str_find_byte(host, ':') == colon : colon > bracket);
    return is_port ? colon : STR_NPOS;
}

static struct str host_without_port(struct str host)
{
    struct str s = str_sub(host, 0, port_at(host));
    return s.n > 1 && s.p[0] == '[' && s.p[s.n - 1] == ']' ? str_sub(s, 1, s.n - 2) : s;
}

/* Writes globalUrl, in which a loopback host is replaced by the server's external address. */
static void write_global_url(struct targets_response *c, struct str url)
{
    static const struct str local[] = { STR_INIT("127.0.0.1"), STR_INIT("localhost"),
                                        STR_INIT("::1") };
    const struct api_v1 *t = c->call->v1;
    struct arena *a = c->call->req->arena;
    struct http_url u;
    struct err ignored;
    struct buf out = { 0 };
    bool is_local = false;

    if (!http_url_parse(a, url, &u, &ignored)) {
        jw_str(&c->w, url);
        return;
    }

    struct str host = host_without_port(u.host),
               port =
                   str_from(u.host, port_at(u.host) == STR_NPOS ? u.host.n : port_at(u.host) + 1);
    for (size_t i = 0; i < ARRAY_LEN(local); i++)
        is_local |= str_eq(host, local[i]);
    if (is_local && str_eq(port, t->targets.own_port)) {
        u.scheme = t->targets.external_scheme;
        u.host = t->targets.external_host;
    } else if (is_local) {
        struct str external = host_without_port(t->targets.external_host);
        bool v6 = str_find_byte(external, ':') != STR_NPOS;
        u.host = port.n == 0 ? external
                 : v6        ? arena_printf(a, "[%.*s]:%.*s", STR_ARG(external), STR_ARG(port))
                             : arena_printf(a, "%.*s:%.*s", STR_ARG(external), STR_ARG(port));
    }

    http_url_write(&out, &u);
    jw_str(&c->w, buf_view(&out));
    buf_deinit(&out);
}

static struct labels discovered(const struct scrape_pool_view *v, struct target_position position,
                                struct arena *a)
{
    return target_discovered(v->config, v->set->groups[position.group], position.at, a);
}

static void write_active(struct targets_response *c, const struct scrape_pool_view *v,
                         const struct pool_target *p)
{
    struct json_writer *w = &c->w;
    struct target *t = p->target;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);

    jw_object(w);
    api_write_labels(w, STR("discoveredLabels"), discovered(v, p->position, &a));
    api_write_labels(w, STR("labels"), t->visible);
    jw_kv(w, STR("scrapePool"), v->name);
    jw_kv(w, STR("scrapeUrl"), t->url);
    jw_key(w, STR("globalUrl"));
    write_global_url(c, t->url);

    mutex_lock(&t->lock);
    jw_kv(w, STR("lastError"), t->last_error);
    jw_time(w, STR("lastScrape"), t->last_scrape);
    jw_kv_f64(w, STR("lastScrapeDuration"), t->last_duration_s);
    jw_kv(w, STR("health"), target_health_text(t->health));
    mutex_unlock(&t->lock);

    jw_kv(w, STR("scrapeInterval"), labels_get(t->labels, STR("__scrape_interval__")));
    jw_kv(w, STR("scrapeTimeout"), labels_get(t->labels, STR("__scrape_timeout__")));
    jw_object_end(w);
    arena_deinit(&a);
}

static bool is_selected_pool(const struct targets_response *c, const struct scrape_pool_view *v)
{
    return c->pool.n == 0 || str_eq(c->pool, v->name);
}

static void active_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct targets_response *c = arg;
    for (size_t i = 0; is_selected_pool(c, v) && i < v->active_count; i++)
        write_active(c, v, &v->active[i]);
}

static void dropped_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct targets_response *c = arg;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; is_selected_pool(c, v) && i < v->dropped_count; i++) {
        arena_reset(&a);
        jw_object(&c->w);
        api_write_labels(&c->w, STR("discoveredLabels"), discovered(v, v->dropped[i], &a));
        jw_kv(&c->w, STR("scrapePool"), v->name);
        jw_object_end(&c->w);
    }
    arena_deinit(&a);
}

static void count_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct targets_response *c = arg;
    jw_kv_u64(&c->w, v->name, v->dropped_total);
}

static bool shows(struct str state, struct str what)
{
    return state.n == 0 || str_eq_nocase(state, STR("any")) || str_eq_nocase(state, what);
}

void v1_targets(struct api_call *call)
{
    struct targets_response c = { .call = call, .pool = v1_param(call, "scrapePool") };
    struct str state = v1_param(call, "state");
    struct scrape_pools *pools = call->v1->targets.pools;
    bool dropped = shows(state, STR("dropped"));

    v1_begin(call, &c.w);
    jw_object(&c.w);
    jw_key_array(&c.w, STR("activeTargets"));
    if (shows(state, STR("active")))
        scrape_pools_read(pools, active_of_pool, &c);
    jw_array_end(&c.w);

    jw_key_array(&c.w, STR("droppedTargets"));
    if (dropped)
        scrape_pools_read(pools, dropped_of_pool, &c);
    jw_array_end(&c.w);

    jw_key(&c.w, STR("droppedTargetCounts"));
    if (dropped) {
        jw_object(&c.w);
        scrape_pools_read(pools, count_of_pool, &c);
        jw_object_end(&c.w);
    } else {
        jw_null(&c.w);
    }
    jw_object_end(&c.w);
    v1_end(call, &c.w);
}

static void name_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct targets_response *c = arg;
    jw_str(&c->w, v->name);
}

void v1_scrape_pools(struct api_call *call)
{
    struct targets_response c = { .call = call };
    v1_begin(call, &c.w);
    jw_object(&c.w);
    jw_key_array(&c.w, STR("scrapePools"));
    scrape_pools_read(call->v1->targets.pools, name_of_pool, &c);
    jw_array_end(&c.w);
    jw_object_end(&c.w);
    v1_end(call, &c.w);
}

/* ---- metadata of targets ---- */

struct metadata_writing {
    const struct api_call *call;
    struct json_writer w;
    struct matchers matchers;
    struct str metric;
    int64_t limit, written;
    const struct target *target;
};

static void write_target_metadata(void *arg, const struct target_metadata *m)
{
    struct metadata_writing *tm = arg;
    struct json_writer *w = &tm->w;
    jw_object(w);
    api_write_labels(w, STR("target"), tm->target->visible);
    if (tm->metric.n == 0)
        jw_kv(w, STR("metric"), m->family);
    jw_kv(w, STR("type"), series_type_text(m->type));
    jw_kv(w, STR("help"), m->help);
    jw_kv(w, STR("unit"), m->unit);
    jw_object_end(w);
    tm->written++;
}

static void metadata_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct metadata_writing *tm = arg;
    for (size_t i = 0; i < v->active_count && (tm->limit < 0 || tm->written < tm->limit); i++) {
        struct target *t = v->active[i].target;
        tm->target = t;
        if (api_matches(tm->call, &tm->matchers, t->visible))
            target_metadata_read(t, tm->metric, write_target_metadata, tm);
    }
}

void v1_target_metadata(struct api_call *call)
{
    struct metadata_writing tm = { .call = call, .metric = v1_param(call, "metric"), .limit = -1 };
    struct str selector = v1_param(call, "match_target"), limit = v1_param(call, "limit");
    struct err err = { 0 };
    if (limit.n && !num_parse_i64(limit, 10, &tm.limit)) {
        v1_bad(call, "limit must be a number");
        return;
    }
    if (selector.n && !promql_parse_selector(call->req->arena, selector, &tm.matchers, &err)) {
        v1_bad(call, "invalid parameter \"match_target\": %s", err.text);
        return;
    }
    if (!api_check_cheap_matchers(&tm.matchers, 1, &err)) {
        matchers_deinit(&tm.matchers);
        v1_bad(call, "invalid parameter \"match_target\": %s", err.text);
        return;
    }

    v1_begin(call, &tm.w);
    jw_array(&tm.w);
    scrape_pools_read(call->v1->targets.pools, metadata_of_pool, &tm);
    jw_array_end(&tm.w);
    matchers_deinit(&tm.matchers);
    v1_end(call, &tm.w);
}

/* ---- relabeling, step by step ---- */

struct steps_writing {
    struct json_writer w;
    struct arena *arena;
    struct str pool;
    struct labels labels;
    bool found;
};

static void write_rule(struct json_writer *w, const struct relabel_rule *r)
{
    jw_object(w);
    if (r->source_labels_count) {
        jw_key_array(w, STR("source_labels"));
        for (size_t i = 0; i < r->source_labels_count; i++)
            jw_str(w, r->source_labels[i]);
        jw_array_end(w);
    }
    jw_kv(w, STR("separator"), r->separator);
    jw_kv(w, STR("regex"), r->regex_text);
    if (r->modulus) {
        jw_kv_u64(w, STR("modulus"), r->modulus);
    }
    if (r->target_label.n)
        jw_kv(w, STR("target_label"), r->target_label);
    jw_kv(w, STR("replacement"), r->replacement);
    jw_kv(w, STR("action"), relabel_action_text(r->action));
    jw_object_end(w);
}

static void steps_of_pool(void *arg, const struct scrape_pool_view *v)
{
    struct steps_writing *s = arg;
    struct json_writer *w = &s->w;
    struct labels ls = s->labels;
    bool keep = true;
    if (!str_eq(v->name, s->pool))
        return;

    s->found = true;
    for (size_t i = 0; i < v->config->relabel_count; i++) {
        keep = keep && relabel_apply(&v->config->relabel[i], 1, ls, s->arena, &ls);
        jw_object(w);
        jw_key(w, STR("rule"));
        write_rule(w, &v->config->relabel[i]);
        api_write_labels(w, STR("output"), keep ? ls : (struct labels){ 0 });
        jw_kv_bool(w, STR("keep"), keep);
        jw_object_end(w);
    }
}

/* Parses a JSON object of strings into labels. On failure, responds with 400 and returns false. */
static bool read_labels(struct api_call *call, struct str text, struct labels *out)
{
    struct arena *a = call->req->arena;
    json_error_t why;
    const char *name;
    json_t *value, *root = json_loadb(text.p, text.n, 0, &why);
    size_t n = 0;
    bool ok = json_is_object(root);
    struct label *v = arena_alloc_array(a, json_object_size(root) + 1, sizeof *v);

    json_object_foreach (root, name, value) {
        ok = ok && json_is_string(value);
        if (ok)
            v[n++] = (struct label){ arena_str(a, str_c(name)),
                                     arena_str(a, str_of(json_string_value(value),
                                                         json_string_length(value))) };
    }

    *out = labels_normalize(v, n);
    if (!ok)
        v1_bad(call, "error parsing labels: %s", root ? "expected an object of strings" : why.text);
    json_decref(root);
    return ok;
}

void v1_relabel_steps(struct api_call *call)
{
    struct steps_writing s = { .arena = call->req->arena, .pool = v1_param(call, "scrapePool") };
    struct str labels = v1_param(call, "labels");
    struct buf steps = { 0 };
    if (s.pool.n == 0 || labels.n == 0) {
        v1_bad(call, "no %s parameter provided", s.pool.n ? "labels" : "scrapePool");
        return;
    }
    if (!read_labels(call, labels, &s.labels))
        return;

    json_writer_init(&s.w, &steps);
    jw_object(&s.w);
    jw_key_array(&s.w, STR("steps"));
    scrape_pools_read(call->v1->targets.pools, steps_of_pool, &s);
    jw_array_end(&s.w);
    jw_object_end(&s.w);

    if (s.found)
        v1_respond(call, buf_view(&steps), NULL);
    else
        v1_bad(call, "error retrieving scrape config: scrape pool %s not found",
               api_quoted(s.arena, s.pool));
    buf_deinit(&steps);
}
