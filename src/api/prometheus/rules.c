/* The /rules and /alerts endpoints. The response is streamed one group at a time, and filtering and
 * pagination are applied along the way, so the whole response is never in memory. */
#include "api/prometheus/v1_int.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/num.h"

#define CHUNK_BYTES 32768

enum { SHOW_ALERTING = 1, SHOW_RECORDING = 2 };

struct rules_filter {
    const struct api_call *call;
    unsigned types;
    bool no_alerts;
    const struct http_params *params; /* rule_name[], rule_group[], file[] */
    struct matchers *sets;            /* A rule passes if any set matches its labels. */
    size_t sets_count;
};

/* An encoded rule. A ruler buffers the rules of a group to sort them. */
struct encoded_rule {
    const struct rule_view *rule; /* Its name and labels live as long as the group. */
    struct labels labels;
    struct str text;
};
struct rules_body {
    struct rule_list *groups; /* NULL if there are no rules. */
    struct rules_filter filter;
    size_t at, written, limit; /* A limit of 0 disables pagination. */
    bool begun, alerts_only;
    size_t rules; /* The number of rules written for the current group. */
    struct json_writer w;

    const struct labels *ruler; /* A copy of api_v1.rules.ruler_labels. */
    bool keeps_empty;           /* Whether groups without matching rules are listed. */

    /* State of the current group. */
    bool partial;
    struct arena arena;
    struct encoded_rule *encoded; /* Has one slot for each rule of the group. */
};

/* ---- Encoding ---- */

static void write_time(struct json_writer *w, struct str key, rule_time t)
{
    jw_time(w, key, t == RULE_NEVER ? WIRE_TIME_ZERO : rule_time_to_wire(t));
}

static void write_strategy(struct json_writer *w, const struct rules_body *b)
{
    if (b->ruler)
        jw_kv(w, STR("partialResponseStrategy"), b->partial ? STR("WARN") : STR("ABORT"));
}

static void write_alert(struct json_writer *w, const struct rules_body *b,
                        const struct rule_alert *a)
{
    struct buf value = { 0 };
    num_write_f64(&value, a->value, 'e', -1);
    jw_object(w);
    api_write_labels(w, STR("labels"), a->labels);
    api_write_labels(w, STR("annotations"), a->annotations);
    jw_kv(w, STR("state"), rule_state_text(a->state));
    write_time(w, STR("activeAt"), a->active_at);
    if (a->keep_firing_since != RULE_NEVER && !b->ruler)
        write_time(w, STR("keepFiringSince"), a->keep_firing_since);
    jw_kv(w, STR("value"), buf_view(&value));
    write_strategy(w, b);
    jw_object_end(w);
    buf_deinit(&value);
}

static void write_alerts(struct json_writer *w, const struct rules_body *b,
                         const struct rule_view *r)
{
    for (size_t i = 0; i < r->alerts_count; i++)
        if (r->alerts[i]->state != RULE_INACTIVE)
            write_alert(w, b, r->alerts[i]);
}

static void write_rule(struct json_writer *w, const struct rules_body *b, const struct rule_view *r)
{
    jw_object(w);
    if (r->is_alert)
        jw_kv(w, STR("state"), rule_state_text(r->state));
    jw_kv(w, STR("name"), r->name);
    jw_kv(w, STR("query"), r->query);

    if (r->is_alert) {
        jw_kv_f64(w, STR("duration"), (double)r->for_ms / 1000);
        jw_kv_f64(w, STR("keepFiringFor"), (double)r->keep_firing_ms / 1000);
    }
    api_write_labels(w, STR("labels"), r->labels);
    if (r->is_alert) {
        api_write_labels(w, STR("annotations"), r->annotations);
        jw_key(w, STR("alerts"));
        if (b->filter.no_alerts) {
            jw_null(w);
        } else {
            jw_array(w);
            write_alerts(w, b, r);
            jw_array_end(w);
        }
    }

    jw_kv(w, STR("health"), r->health);
    if (r->last_error.n)
        jw_kv(w, STR("lastError"), r->last_error);
    jw_kv_f64(w, STR("evaluationTime"), r->evaluation_s);
    write_time(w, STR("lastEvaluation"), r->evaluated_at);
    jw_kv(w, STR("type"), r->is_alert ? STR("alerting") : STR("recording"));
    jw_object_end(w);
}

/* ---- filters ---- */

/* Returns true if v is among the values of the parameter, or if the parameter is absent. */
static bool param_selects(const struct http_params *ps, struct str name, struct str v)
{
    bool any = false;
    for (size_t i = 0; i < ps->n; i++) {
        if (!str_eq(ps->v[i].name, name))
            continue;
        any = true;
        if (str_eq(ps->v[i].value, v))
            return true;
    }
    return !any;
}

static bool rule_passes(const struct rules_filter *f, const struct rule_view *r)
{
    bool matches = f->sets_count == 0;
    for (size_t i = 0; !matches && i < f->sets_count; i++)
        matches = api_matches(f->call, &f->sets[i], r->labels);
    return matches && (f->types & (r->is_alert ? SHOW_ALERTING : SHOW_RECORDING)) &&
           param_selects(f->params, STR("rule_name[]"), r->name);
}

/* ---- A ruler lists alerting rules first, then sorts by name, labels, query and duration ---- */

static int compare_rules(const void *x, const void *y)
{
    const struct encoded_rule *a = x, *b = y;
    int d = b->rule->is_alert - a->rule->is_alert;
    d = d ? d : str_cmp(a->rule->name, b->rule->name);
    d = d ? d : labels_cmp_prometheus(a->labels, b->labels);
    d = d ? d : str_cmp(a->rule->query, b->rule->query);
    return d ? d : (a->rule->for_ms > b->rule->for_ms) - (a->rule->for_ms < b->rule->for_ms);
}

static struct rule_view with_external(struct rules_body *b, const struct rule_view *r)
{
    struct rule_view out = *r;
    struct label *v = arena_alloc_array(&b->arena, r->labels.n + b->ruler->n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < r->labels.n; i++)
        v[n++] = r->labels.v[i];
    for (size_t i = 0; i < b->ruler->n; i++)
        v[n++] = b->ruler->v[i];
    out.labels = labels_normalize(v, n); /* The external label wins if names are equal. */
    return out;
}

static void buffer_rule(struct rules_body *b, const struct rule_view *r)
{
    struct rule_view *kept = ARENA_NEW(&b->arena, struct rule_view);
    struct buf text = { 0 };
    struct json_writer w;
    *kept = *r;
    json_writer_init(&w, &text);
    write_rule(&w, b, r);
    b->encoded[b->rules] =
        (struct encoded_rule){ kept, r->labels, arena_str_take(&b->arena, &text) };
}

static void write_sorted_rules(struct rules_body *b)
{
    mem_sort(b->encoded, b->rules, sizeof *b->encoded, compare_rules);
    for (size_t i = 0; i < b->rules; i++)
        jw_raw(&b->w, b->encoded[i].text);
}

/* ---- Streaming ---- */

static void on_group(void *arg, const struct rule_group_view *g)
{
    struct rules_body *b = arg;
    struct json_writer *w = &b->w;
    b->partial = g->partial;
    if (b->ruler)
        b->encoded = arena_alloc_array(&b->arena, g->rules_count, sizeof *b->encoded);
    if (b->alerts_only)
        return;

    jw_object(w);
    jw_kv(w, STR("name"), g->name);
    jw_kv(w, STR("file"), g->file);
    jw_kv_f64(w, STR("interval"), (double)g->interval_ms / 1000);
    jw_kv_u64(w, STR("limit"), g->limit);
    jw_kv_f64(w, STR("evaluationTime"), g->evaluation_s);
    write_time(w, STR("lastEvaluation"), g->evaluated_at);
    write_strategy(w, b);
    jw_key_array(w, STR("rules"));
}

static void on_rule(void *arg, const struct rule_view *r)
{
    struct rules_body *b = arg;
    struct rule_view shown = b->ruler ? with_external(b, r) : *r;
    if (!rule_passes(&b->filter, &shown))
        return;
    if (b->ruler)
        buffer_rule(b, &shown);
    else
        write_rule(&b->w, b, &shown);
    b->rules++;
}

static void on_alerts(void *arg, const struct rule_view *r)
{
    struct rules_body *b = arg;
    if (r->is_alert)
        write_alerts(&b->w, b, r);
}

/* Returns the pagination token of a group, stored in b. */
static struct str token_of(const struct rule_group *g, struct buf *b)
{
    struct buf key = { 0 };
    buf_str(&key, rule_group_file(g));
    buf_byte(&key, ';');
    buf_str(&key, rule_group_name(g));
    buf_reset(b);
    hash_sha256_hex(buf_view(&key), b);
    buf_deinit(&key);
    return buf_view(b);
}

/* Writes a group unless the filters exclude it. Returns false if the page is full and the group
 * belongs on the next page. */
static bool write_group(struct rules_body *b, struct rule_group *g)
{
    const struct rule_reader reader = { .arg = b,
                                        .group = on_group,
                                        .rule = b->alerts_only ? on_alerts : on_rule };
    struct json_writer before = b->w;
    size_t length = before.out->n;
    if (!b->alerts_only &&
        (!param_selects(b->filter.params, STR("rule_group[]"), rule_group_name(g)) ||
         !param_selects(b->filter.params, STR("file[]"), rule_group_file(g))))
        return true;

    b->rules = 0;
    if (b->ruler)
        arena_init_recycled(&b->arena, ARENA_NO_LIMIT);
    rule_group_read(g, &reader);
    if (b->ruler) {
        write_sorted_rules(b);
        arena_deinit(&b->arena);
    }
    if (b->alerts_only)
        return true;

    bool full = b->rules && b->limit && b->written == b->limit;
    if ((b->rules == 0 && !b->keeps_empty) || full) {
        buf_truncate(before.out, length);
        b->w = before;
        return !full;
    }

    jw_array_end(&b->w);
    jw_object_end(&b->w);
    b->written++;
    return true;
}

static bool pull_rules(void *arg, struct buf *out, bool *done)
{
    struct rules_body *b = arg;
    size_t n = b->groups ? b->groups->n : 0;
    bool has_room = true;
    if (!b->begun) {
        buf_printf(out, "{\"status\":\"success\",\"data\":{\"%s\":[",
                   !b->alerts_only ? "groups"
                   : b->ruler      ? "Alerts"
                                   : "alerts");
        json_writer_init(&b->w, out);
        b->begun = true;
    }

    b->w.out = out;
    while (b->at < n && out->n < CHUNK_BYTES && (has_room = write_group(b, b->groups->v[b->at])))
        b->at++;
    *done = b->at == n || !has_room;
    if (!*done)
        return true;

    /* Thanos encodes an empty list as null. */
    if (b->ruler && b->alerts_only && !b->w.need_comma) {
        buf_truncate(out, out->n - 1);
        buf_c(out, "null}}");
        return true;
    }

    buf_byte(out, ']');
    if (!has_room) {
        struct buf token = { 0 };
        buf_printf(out, ",\"groupNextToken\":\"%.*s\"",
                   STR_ARG(token_of(b->groups->v[b->at], &token)));
        buf_deinit(&token);
    }
    buf_c(out, "}}");
    return true;
}

static void end_rules(void *arg)
{
    struct rules_body *b = arg;
    rule_list_release(b->groups);
    for (size_t i = 0; i < b->filter.sets_count; i++)
        matchers_free(&b->filter.sets[i]);
}

static struct rules_body *body_new(const struct api_call *c)
{
    struct rules_body *b = ARENA_NEW(c->req->arena, struct rules_body);
    b->ruler = c->v1->rules.ruler_labels;
    return b;
}

static struct rule_list *groups_now(const struct api_call *c)
{
    return c->v1->rules.list ? c->v1->rules.list(c->v1->rules.list_arg) : NULL;
}

void v1_alerts(struct api_call *c)
{
    struct rules_body *b = body_new(c);
    b->groups = groups_now(c);
    b->alerts_only = true;
    api_respond_stream(c, pull_rules, b, end_rules);
}

/* ---- parameters of /rules ---- */

static bool type_param(struct api_call *c, unsigned *types)
{
    struct str s = arena_lower(c->req->arena, v1_param(c, "type"));
    if (c->v1->rules.ruler_labels && str_eq(s, STR("all")))
        s = STR_EMPTY;
    *types = str_eq(s, STR("alert"))    ? SHOW_ALERTING
             : str_eq(s, STR("record")) ? SHOW_RECORDING
                                        : SHOW_ALERTING | SHOW_RECORDING;
    return s.n == 0 || *types != (SHOW_ALERTING | SHOW_RECORDING) ||
           v1_bad(c, "invalid parameter \"type\": not supported value %s",
                  api_quoted(c->req->arena, s));
}

static bool exclude_alerts_param(struct api_call *c, bool *out)
{
    struct str s = arena_lower(c->req->arena, v1_param(c, "exclude_alerts"));
    return s.n == 0 || num_parse_bool(s, out) ||
           v1_bad(c,
                  "invalid parameter \"exclude_alerts\": error converting exclude_alerts: "
                  "strconv.ParseBool: parsing "
                  "\"%.*s\": invalid syntax",
                  STR_ARG(s));
}

/* Reads the pagination parameters and finds the first group of the page. b holds a reference to the
 * groups only on success. */
static bool page_params(struct api_call *c, struct rules_body *b)
{
    struct str limit = v1_param(c, "group_limit"), token = v1_param(c, "group_next_token");
    struct buf other = { 0 };
    int64_t v = 0;
    if (token.n && limit.n == 0)
        return v1_bad(c, "invalid parameter \"group_next_token\": group_limit needs to be present "
                         "in order to paginate over "
                         "the groups");
    if (limit.n && (!num_parse_i64(limit, 10, &v) || v > INT32_MAX || v < INT32_MIN))
        return v1_bad(c,
                      "invalid parameter \"group_limit\": group_limit needs to be a valid number: "
                      "strconv.ParseInt: parsing "
                      "\"%.*s\": %s",
                      STR_ARG(limit), v ? "value out of range" : "invalid syntax");
    if (limit.n && v <= 0)
        return v1_bad(c,
                      "invalid parameter \"group_limit\": group_limit needs to be greater than 0");

    b->limit = (size_t)v;
    b->groups = groups_now(c);
    size_t n = b->groups ? b->groups->n : 0;
    while (token.n && b->at < n && !str_eq(token_of(b->groups->v[b->at], &other), token))
        b->at++;
    buf_deinit(&other);
    if (token.n == 0 || b->at < n)
        return true;
    rule_list_release(b->groups);
    return v1_bad(c,
                  "invalid parameter \"group_next_token\": invalid group_next_token '%.*s'. were "
                  "rule groups changed?",
                  STR_ARG(token));
}

static bool match_params(struct api_call *c)
{
    struct err err = { 0 };
    if (!v1_match_params(c, V1_MATCH_PLAIN))
        return false;
    return api_check_cheap_matchers(c->job->sets, c->job->sets_count, &err) ||
           v1_bad(c, "invalid parameter \"match[]\": %s", err.text);
}

void v1_rules(struct api_call *c)
{
    struct rules_body *b = body_new(c);
    b->filter.call = c;
    b->filter.params = &c->params;
    if (!v1_form_valid(c) || !match_params(c) || !type_param(c, &b->filter.types) ||
        !exclude_alerts_param(c, &b->filter.no_alerts) || !page_params(c, b))
        return;

    const struct matchers *sets = c->job->sets;
    const size_t n = c->job->sets_count;
    b->keeps_empty = b->ruler && n == 0 && !v1_param(c, "rule_name[]").n &&
                     !v1_param(c, "rule_group[]").n && !v1_param(c, "file[]").n;
    b->filter.sets = arena_alloc_array(c->req->arena, n, sizeof *sets);
    for (; b->filter.sets_count < n; b->filter.sets_count++)
        b->filter.sets[b->filter.sets_count] = matchers_dup(&sets[b->filter.sets_count]);
    api_respond_stream(c, pull_rules, b, end_rules);
}
