/* The /rules and /alerts endpoints. The response is streamed one group at a time, and filtering and
 * pagination are applied along the way, so the whole response is never in memory. */
#include "api/prometheus/v1_int.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/num.h"
#include "rules/definition.h"

#define CHUNK_BYTES 32768

enum { SHOW_ALERTING = 1, SHOW_RECORDING = 2 };

struct rules_filter {
    const struct api_call *call;
    unsigned types; /* SHOW_ALERTING, SHOW_RECORDING or both. */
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

/* The state of a response that is being streamed. */
struct rules_body {
    struct rule_list *groups; /* NULL if there are no rules. */
    struct rules_filter filter;
    size_t next_group, groups_written;
    size_t limit; /* The groups on one page. 0 disables pagination. */
    bool begun, alerts_only;
    bool with_empty_selectors, with_definitions; /* Opt-in additions to upstream's response. */
    size_t rules_written;                        /* In the current group. */
    struct json_writer w;

    /* The external labels of a Thanos ruler, or NULL in a server. If it is set, the response has
     * the format of Thanos. */
    const struct labels *ruler_labels;
    bool keeps_empty; /* Whether groups without matching rules are listed. */

    /* State of the current group. */
    bool partial; /* Its queries accept partial responses. */
    struct arena arena;
    struct encoded_rule *encoded; /* Has one slot for each rule of the group. */
};

/* ---- Encoding ---- */

static void write_time(struct json_writer *w, struct str key, rule_time t)
{
    jw_time(w, key, t == RULE_NEVER ? WIRE_TIME_ZERO : rule_time_to_wire(t));
}

/* Writes the partial response strategy of the current group, which only a Thanos ruler has. */
static void write_strategy(struct json_writer *w, const struct rules_body *body)
{
    if (body->ruler_labels)
        jw_kv(w, STR("partialResponseStrategy"), body->partial ? STR("WARN") : STR("ABORT"));
}

static void write_alert(struct json_writer *w, const struct rules_body *body,
                        const struct rule_alert *alert)
{
    struct buf value = { 0 };
    num_write_f64(&value, alert->value, 'e', -1);
    jw_object(w);
    api_write_labels(w, STR("labels"), alert->labels);
    api_write_labels(w, STR("annotations"), alert->annotations);
    jw_kv(w, STR("state"), rule_state_text(alert->state));
    write_time(w, STR("activeAt"), alert->active_at);
    if (alert->keep_firing_since != RULE_NEVER && !body->ruler_labels)
        write_time(w, STR("keepFiringSince"), alert->keep_firing_since);
    jw_kv(w, STR("value"), buf_view(&value));
    write_strategy(w, body);
    jw_object_end(w);
    buf_deinit(&value);
}

static void write_alerts(struct json_writer *w, const struct rules_body *body,
                         const struct rule_view *rule)
{
    for (size_t i = 0; i < rule->alerts_count; i++)
        if (rule->alerts[i]->state != RULE_INACTIVE)
            write_alert(w, body, rule->alerts[i]);
}

/* Lists the first alerts that have left the rule's result because of a failed scrape. */
static void write_missing_data(struct json_writer *w, const struct rule_view *rule)
{
    enum { LISTED_MAX = 10 };
    size_t count = 0;
    for (size_t i = 0; i < rule->alerts_count; i++) {
        const struct rule_alert *alert = rule->alerts[i];
        if (alert->no_data_since == RULE_NEVER)
            continue;
        count++;
        if (count == 1)
            jw_key_array(w, STR("missingData"));
        if (count > LISTED_MAX)
            continue;

        jw_object(w);
        api_write_labels(w, STR("labels"), alert->labels);
        write_time(w, STR("since"), alert->no_data_since);
        if (rule_alert_is_held(alert, rule->evaluated_at))
            write_time(w, STR("heldUntil"), alert->held_until);
        jw_object_end(w);
    }

    if (count > 0) {
        jw_array_end(w);
        jw_kv_u64(w, STR("missingDataCount"), count);
    }
}

static void write_rule(struct json_writer *w, const struct rules_body *body,
                       const struct rule_view *rule)
{
    jw_object(w);
    if (rule->is_alert)
        jw_kv(w, STR("state"), rule_state_text(rule->state));
    jw_kv(w, STR("name"), rule->name);
    jw_kv(w, STR("query"), rule->query);

    if (rule->is_alert) {
        jw_kv_f64(w, STR("duration"), (double)rule->for_ms / 1000);
        jw_kv_f64(w, STR("keepFiringFor"), (double)rule->keep_firing_ms / 1000);
    }
    api_write_labels(w, STR("labels"), rule->labels);
    if (rule->is_alert) {
        api_write_labels(w, STR("annotations"), rule->annotations);
        jw_key(w, STR("alerts"));
        if (body->filter.no_alerts) {
            jw_null(w);
        } else {
            jw_array(w);
            write_alerts(w, body, rule);
            jw_array_end(w);
        }
    }

    jw_kv(w, STR("health"), rule->health);
    if (rule->last_error.n)
        jw_kv(w, STR("lastError"), rule->last_error);
    if (body->with_empty_selectors && rule->empty_selectors.n > 0) {
        jw_kv_strs(w, STR("emptySelectors"), rule->empty_selectors.v, rule->empty_selectors.n);
        write_time(w, STR("emptySince"), rule->empty_since);
    }
    if (body->with_empty_selectors)
        write_missing_data(w, rule);
    if (body->with_empty_selectors && rule->beyond_retention_ms > 0)
        jw_kv_f64(w, STR("beyondRetention"), (double)rule->beyond_retention_ms / 1000);
    jw_kv_f64(w, STR("evaluationTime"), rule->evaluation_s);
    write_time(w, STR("lastEvaluation"), rule->evaluated_at);
    jw_kv(w, STR("type"), rule->is_alert ? STR("alerting") : STR("recording"));
    jw_object_end(w);
}

/* ---- filters ---- */

/* Returns true if value is among the values of the parameter, or if the parameter is absent. */
static bool param_selects(const struct http_params *params, struct str name, struct str value)
{
    bool is_present = false;
    for (size_t i = 0; i < params->n; i++) {
        if (!str_eq(params->v[i].name, name))
            continue;
        is_present = true;
        if (str_eq(params->v[i].value, value))
            return true;
    }
    return !is_present;
}

static bool rule_passes(const struct rules_filter *filter, const struct rule_view *rule)
{
    bool matches = filter->sets_count == 0;
    for (size_t i = 0; !matches && i < filter->sets_count; i++)
        matches = api_matches(filter->call, &filter->sets[i], rule->labels);
    return matches && (filter->types & (rule->is_alert ? SHOW_ALERTING : SHOW_RECORDING)) &&
           param_selects(filter->params, STR("rule_name[]"), rule->name);
}

/* ---- A ruler lists alerting rules first, then sorts by name, labels, query and duration ---- */

static int compare_rules(const void *x, const void *y)
{
    const struct encoded_rule *a = x, *b = y;
    if (a->rule->is_alert != b->rule->is_alert)
        return a->rule->is_alert ? -1 : 1;

    int order = str_cmp(a->rule->name, b->rule->name);
    if (order == 0)
        order = labels_cmp_prometheus(a->labels, b->labels);
    if (order == 0)
        order = str_cmp(a->rule->query, b->rule->query);
    if (order == 0 && a->rule->for_ms != b->rule->for_ms)
        order = a->rule->for_ms < b->rule->for_ms ? -1 : 1;
    return order;
}

static struct rule_view with_external_labels(struct rules_body *body, const struct rule_view *rule)
{
    struct rule_view out = *rule;
    struct label *v =
        arena_alloc_array(&body->arena, rule->labels.n + body->ruler_labels->n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < rule->labels.n; i++)
        v[n++] = rule->labels.v[i];
    for (size_t i = 0; i < body->ruler_labels->n; i++)
        v[n++] = body->ruler_labels->v[i];
    out.labels = labels_normalize(v, n); /* The external label wins if names are equal. */
    return out;
}

/* Encodes a rule and keeps the text until write_sorted_rules(). */
static void buffer_rule(struct rules_body *body, const struct rule_view *rule)
{
    struct rule_view *kept = ARENA_NEW(&body->arena, struct rule_view);
    struct buf text = { 0 };
    struct json_writer w;
    *kept = *rule;
    json_writer_init(&w, &text);
    write_rule(&w, body, rule);
    body->encoded[body->rules_written] =
        (struct encoded_rule){ kept, rule->labels, arena_str_take(&body->arena, &text) };
}

static void write_sorted_rules(struct rules_body *body)
{
    mem_sort(body->encoded, body->rules_written, sizeof *body->encoded, compare_rules);
    for (size_t i = 0; i < body->rules_written; i++)
        jw_raw(&body->w, body->encoded[i].text);
}

/* ---- Streaming ---- */

static void on_group(void *arg, const struct rule_group_view *group)
{
    struct rules_body *body = arg;
    struct json_writer *w = &body->w;
    body->partial = group->partial;
    if (body->ruler_labels)
        body->encoded = arena_alloc_array(&body->arena, group->rules_count, sizeof *body->encoded);
    if (body->alerts_only)
        return;

    jw_object(w);
    jw_kv(w, STR("name"), group->name);
    jw_kv(w, STR("file"), group->file);
    jw_kv_f64(w, STR("interval"), (double)group->interval_ms / 1000);
    jw_kv_u64(w, STR("limit"), group->limit);
    jw_kv_f64(w, STR("evaluationTime"), group->evaluation_s);
    write_time(w, STR("lastEvaluation"), group->evaluated_at);
    write_strategy(w, body);
    jw_key_array(w, STR("rules"));
}

static void on_rule(void *arg, const struct rule_view *rule)
{
    struct rules_body *body = arg;

    /* A Thanos ruler adds its external labels before filtering, and sorts the rules. */
    struct rule_view shown = body->ruler_labels ? with_external_labels(body, rule) : *rule;
    if (!rule_passes(&body->filter, &shown))
        return;
    if (body->ruler_labels)
        buffer_rule(body, &shown);
    else
        write_rule(&body->w, body, &shown);
    body->rules_written++;
}

static void on_alerts(void *arg, const struct rule_view *rule)
{
    struct rules_body *body = arg;
    if (rule->is_alert)
        write_alerts(&body->w, body, rule);
}

/* Returns the pagination token of a group, stored in token. */
static struct str token_of(const struct rule_group *group, struct buf *token)
{
    struct buf key = { 0 };
    buf_str(&key, rule_group_file(group));
    buf_byte(&key, ';');
    buf_str(&key, rule_group_name(group));
    buf_reset(token);
    hash_sha256_hex(buf_view(&key), token);
    buf_deinit(&key);
    return buf_view(token);
}

/* Writes a group unless the filters exclude it. Returns false if the page is full and the group
 * belongs on the next page. */
static bool write_group(struct rules_body *body, struct rule_group *group)
{
    const struct rule_reader reader = { .arg = body,
                                        .group = on_group,
                                        .rule = body->alerts_only ? on_alerts : on_rule };
    struct json_writer writer_before = body->w;
    size_t length_before = writer_before.out->n;
    if (!body->alerts_only &&
        (!param_selects(body->filter.params, STR("rule_group[]"), rule_group_name(group)) ||
         !param_selects(body->filter.params, STR("file[]"), rule_group_file(group))))
        return true;

    body->rules_written = 0;

    /* Only a Thanos ruler has ruler_labels. Its rules are buffered in the arena and then sorted. */
    if (body->ruler_labels)
        arena_init_recycled(&body->arena, ARENA_NO_LIMIT);
    rule_group_read(group, &reader);
    if (body->ruler_labels) {
        write_sorted_rules(body);
        arena_deinit(&body->arena);
    }
    if (body->alerts_only)
        return true;

    /* Whether a group has matching rules is known only after writing it, so it may be taken
     * back. */
    bool page_is_full = body->rules_written && body->limit && body->groups_written == body->limit;
    if ((body->rules_written == 0 && !body->keeps_empty) || page_is_full) {
        buf_truncate(writer_before.out, length_before);
        body->w = writer_before;
        return !page_is_full;
    }

    jw_array_end(&body->w);
    if (body->with_definitions) {
        struct buf definition = { 0 };
        rule_definition_write(&definition, group);
        jw_kv(&body->w, STR("definition"), buf_view(&definition));
        buf_deinit(&definition);
    }
    jw_object_end(&body->w);
    body->groups_written++;
    return true;
}

static const char *list_key(const struct rules_body *body)
{
    if (!body->alerts_only)
        return "groups";

    /* The Thanos ruler capitalizes this key. */
    return body->ruler_labels ? "Alerts" : "alerts";
}

/* Writes the next chunk of groups, and closes the response after the last one of the page. */
static bool pull_rules(void *arg, struct buf *out, bool *done)
{
    struct rules_body *body = arg;
    size_t groups_count = body->groups ? body->groups->n : 0;
    bool page_has_room = true;
    if (!body->begun) {
        buf_printf(out, "{\"status\":\"success\",\"data\":{\"%s\":[", list_key(body));
        json_writer_init(&body->w, out);
        body->begun = true;
    }

    body->w.out = out;
    while (body->next_group < groups_count && out->n < CHUNK_BYTES) {
        page_has_room = write_group(body, body->groups->v[body->next_group]);
        if (!page_has_room)
            break;
        body->next_group++;
    }
    *done = body->next_group == groups_count || !page_has_room;
    if (!*done)
        return true;

    /* A Thanos ruler encodes an empty list of alerts as null, which replaces the "[". The writer
     * needs a comma only after it has written an element. */
    if (body->ruler_labels && body->alerts_only && !body->w.need_comma) {
        buf_truncate(out, out->n - 1);
        buf_c(out, "null}}");
        return true;
    }

    buf_byte(out, ']');
    if (!page_has_room) {
        struct buf token = { 0 };
        buf_printf(out, ",\"groupNextToken\":\"%.*s\"",
                   STR_ARG(token_of(body->groups->v[body->next_group], &token)));
        buf_deinit(&token);
    }
    buf_c(out, "}}");
    return true;
}

static void end_rules(void *arg)
{
    struct rules_body *body = arg;
    rule_list_release(body->groups);
    for (size_t i = 0; i < body->filter.sets_count; i++)
        matchers_free(&body->filter.sets[i]);
}

static struct rules_body *body_new(const struct api_call *call)
{
    struct rules_body *body = ARENA_NEW(call->req->arena, struct rules_body);
    body->ruler_labels = call->v1->rules.ruler_labels;
    return body;
}

static struct rule_list *retain_groups(const struct api_call *call)
{
    return call->v1->rules.list ? call->v1->rules.list(call->v1->rules.list_arg) : NULL;
}

void v1_alerts(struct api_call *call)
{
    struct rules_body *body = body_new(call);
    body->groups = retain_groups(call);
    body->alerts_only = true;
    api_respond_stream(call, pull_rules, body, end_rules);
}

/* ---- parameters of /rules ---- */

static bool type_param(struct api_call *call, unsigned *types)
{
    struct str text = arena_lower(call->req->arena, v1_param(call, "type"));
    if (call->v1->rules.ruler_labels && str_eq(text, STR("all")))
        text = STR_EMPTY;
    if (text.n == 0)
        *types = SHOW_ALERTING | SHOW_RECORDING;
    else if (str_eq(text, STR("alert")))
        *types = SHOW_ALERTING;
    else if (str_eq(text, STR("record")))
        *types = SHOW_RECORDING;
    else
        return v1_bad_request(call, "invalid parameter \"type\": not supported value %s",
                              api_quoted(call->req->arena, text));
    return true;
}

static bool exclude_alerts_param(struct api_call *call, bool *out)
{
    struct str text = arena_lower(call->req->arena, v1_param(call, "exclude_alerts"));
    return text.n == 0 || num_parse_bool(text, out) ||
           v1_bad_request(call,
                          "invalid parameter \"exclude_alerts\": error converting exclude_alerts: "
                          "strconv.ParseBool: parsing "
                          "\"%.*s\": invalid syntax",
                          STR_ARG(text));
}

/* Reads the pagination parameters and finds the first group of the page. body holds a reference to
 * the groups only on success. */
static bool page_params(struct api_call *call, struct rules_body *body)
{
    struct str limit = v1_param(call, "group_limit"), token = v1_param(call, "group_next_token");
    struct buf candidate = { 0 };
    int64_t group_limit = 0;
    if (token.n && limit.n == 0)
        return v1_bad_request(
            call, "invalid parameter \"group_next_token\": group_limit needs to be present "
                  "in order to paginate over "
                  "the groups");
    if (limit.n && (!num_parse_i64(limit, 10, &group_limit) || group_limit > INT32_MAX ||
                    group_limit < INT32_MIN))
        return v1_bad_request(
            call,
            "invalid parameter \"group_limit\": group_limit needs to be a valid number: "
            "strconv.ParseInt: parsing "
            "\"%.*s\": %s",
            STR_ARG(limit), group_limit ? "value out of range" : "invalid syntax");
    if (limit.n && group_limit <= 0)
        return v1_bad_request(
            call, "invalid parameter \"group_limit\": group_limit needs to be greater than 0");

    body->limit = (size_t)group_limit;
    body->groups = retain_groups(call);
    size_t groups_count = body->groups ? body->groups->n : 0;
    while (token.n && body->next_group < groups_count &&
           !str_eq(token_of(body->groups->v[body->next_group], &candidate), token))
        body->next_group++;
    buf_deinit(&candidate);
    if (token.n == 0 || body->next_group < groups_count)
        return true;
    rule_list_release(body->groups);
    return v1_bad_request(
        call,
        "invalid parameter \"group_next_token\": invalid group_next_token '%.*s'. were "
        "rule groups changed?",
        STR_ARG(token));
}

static bool match_params(struct api_call *call)
{
    struct err err = { 0 };
    if (!v1_match_params(call, V1_MATCH_PLAIN))
        return false;
    return api_check_cheap_matchers(call->job->sets, call->job->sets_count, &err) ||
           v1_bad_request(call, "invalid parameter \"match[]\": %s", err.text);
}

void v1_rules(struct api_call *call)
{
    struct rules_body *body = body_new(call);
    body->filter.call = call;
    body->filter.params = &call->params;
    if (!v1_form_valid(call) || !match_params(call) || !type_param(call, &body->filter.types) ||
        !exclude_alerts_param(call, &body->filter.no_alerts) ||
        !v1_bool_param(call, "definitions", &body->with_definitions) ||
        !v1_bool_param(call, "empty_selectors", &body->with_empty_selectors) ||
        !page_params(call, body))
        return;

    const struct matchers *sets = call->job->sets;
    const size_t sets_count = call->job->sets_count;

    /* A Thanos ruler lists empty groups too, unless the request filters by more than the type. */
    body->keeps_empty = body->ruler_labels && sets_count == 0 && !v1_param(call, "rule_name[]").n &&
                        !v1_param(call, "rule_group[]").n && !v1_param(call, "file[]").n;

    /* The streamed body outlives the job, so it needs its own matchers. */
    body->filter.sets = arena_alloc_array(call->req->arena, sets_count, sizeof *sets);
    body->filter.sets_count = sets_count;
    for (size_t i = 0; i < sets_count; i++)
        body->filter.sets[i] = matchers_dup(&sets[i]);
    api_respond_stream(call, pull_rules, body, end_rules);
}
