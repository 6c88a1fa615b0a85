/* Jira integration: searches for the group's issue by label, creates or updates it, and transitions
 * it if the state of the alerts requires that.
 *
 *   SEARCH -> CREATE -> done
 *          -> UPDATE -> (TRANSITIONS -> MOVE) -> done
 *
 * The state names the request in flight. As in Alertmanager, only HTTP error statuses are retried;
 * a transport error is permanent. */
#include "base/json/reader.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"

/* ---- Configuration ---- */

struct jira_field_config {
    struct str template;         /* Template. */
    enum tristate enable_update; /* True if absent. */
};
struct jira_config {
    struct receiver_common common;
    struct str api_url;
    struct str api_type; /* auto, cloud or datacenter. */
    struct str project;  /* Template. */
    struct jira_field_config summary, description;
    struct str_list labels;          /* Templates. */
    struct str priority, issue_type; /* Templates. */
    struct str reopen_transition, resolve_transition, wont_fix_resolution;
    int64_t reopen_duration_ms;
    const struct yaml_node *fields; /* A mapping whose strings are templates, or NULL. */
};

/* Parses the short form of summary and description, which is a string in place of an object with a
 * template. */
static enum bind_result field_short(struct binding *b, const struct yaml_node *node, void *object,
                                    bool *taken)
{
    struct jira_field_config *f = object;
    if (node->kind == YAML_MAPPING || node->kind == YAML_SEQUENCE)
        return BIND_OK;
    *taken = true;
    return bind_read_str(b, node, &f->template);
}

#define FIELD_ENTRIES(default_)                                                                    \
    {                                                                                              \
        BIND_STR(struct jira_field_config, template, "template", "Text.", .templated = true,       \
                 .fallback = "{{ template \"jira.default." default_ "\" . }}"),                    \
        BIND_TRISTATE(struct jira_field_config, enable_update, "enable_update",                    \
                      "Whether later notifications change it; true if absent."),                   \
    }
static const struct bind summary_fields[] = FIELD_ENTRIES("summary");
static const struct bind description_fields[] = FIELD_ENTRIES("description");
static const struct bind_type summary_bind =
    BIND_TYPE("jira.plain", struct jira_field_config, summary_fields, .title = "summary",
              .parse_short = field_short);
static const struct bind_type description_bind =
    BIND_TYPE("jira.plain", struct jira_field_config, description_fields, .title = "description",
              .parse_short = field_short);

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct jira_config, "true"),
    RECEIVER_HTTP_CONFIG(struct jira_config),
    BIND_SCALAR(struct jira_config, api_url, "api_url", "API of Jira.", &http_url_scalar,
                .inherit = true),
    BIND_STR(struct jira_config, api_type, "api_type",
             "API type: cloud, datacenter, or auto to detect it from the host name.",
             .fallback = "auto"),
    BIND_STR(struct jira_config, project, "project", "Project of issues.", .templated = true,
             .required = "missing project in jira_config"),
    BIND_OBJECT(struct jira_config, summary, "summary", "Summary of the issue.", &summary_bind),
    BIND_OBJECT(struct jira_config, description, "description", "Description of the issue.",
                &description_bind),
    BIND_STRS(struct jira_config, labels, "labels", "Labels of the issue.", .templated = true),
    BIND_STR(struct jira_config, priority, "priority", "Priority of the issue.", .templated = true,
             .fallback = "{{ template \"jira.default.priority\" . }}"),
    BIND_STR(struct jira_config, issue_type, "issue_type", "Type of the issue.", .templated = true,
             .required = "missing issue_type in jira_config"),
    BIND_STR(struct jira_config, reopen_transition, "reopen_transition",
             "Name of the transition that reopens an issue."),
    BIND_STR(struct jira_config, resolve_transition, "resolve_transition",
             "Transition that closes an issue."),
    BIND_STR(struct jira_config, wont_fix_resolution, "wont_fix_resolution",
             "Issues with this resolution are never reopened."),
    BIND_SCALAR(struct jira_config, reopen_duration_ms, "reopen_duration",
                "How long after its resolution an issue can be reopened.", &duration_scalar),
    BIND_TREE(struct jira_config, fields, "fields", "Further fields of the issue.",
              .templated = true, .go_type = "map[string]interface {}"),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct jira_config *c = object;
    (void)b;
    if (!str_eq(c->api_type, STR("auto")) && !str_eq(c->api_type, STR("cloud")) &&
        !str_eq(c->api_type, STR("datacenter")))
        return err_set(err, ERR_INVALID,
                       "unknown api_type on jira_config, must be auto, cloud or datacenter");
    return true;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct jira_config *c = config;
    (void)a;
    receiver_inherit_http(&c->common, global);
    return receiver_inherit_url(&c->api_url, global->jira_api_url, "no global Jira Cloud URL set",
                                err);
}

/* ---- Sending ---- */

#define SUMMARY_RUNES_MAX     255
#define DESCRIPTION_RUNES_MAX 32767

enum { STATE_START, STATE_SEARCH, STATE_CREATE, STATE_UPDATE, STATE_TRANSITIONS, STATE_MOVE };

struct issue {
    struct str key, category; /* category is the status category, or empty if unknown. */
};
struct jira_state {
    struct send_render render;
    struct issue issue;
    struct str project;
    struct str transition, transition_id; /* The wanted transition, and its ID once found. */
};

/* ---- requests ---- */

static enum send_outcome build_request(struct send_attempt *at, struct send_request *next,
                                       int state, const char *method, struct str path,
                                       struct str body)
{
    const struct jira_config *c = at->config;
    struct str url = send_url_join(at->arena, c->api_url, path);
    if (state == STATE_SEARCH && str_ends(path, STR("search/jql"))) {
        /* The search/jql endpoint exists only in version 3 of the API. */
        size_t v2 = str_find(url, STR("/rest/api/2/"));
        if (v2 != STR_NPOS)
            url = arena_printf(at->arena, "%.*s/rest/api/3/%.*s", (int)v2, url.p,
                               STR_ARG(str_from(url, v2 + sizeof "/rest/api/2/" - 1)));
    }

    send_post_json(at, next, url, body);
    next->method = str_c(method);
    send_header(next, STR("Accept-Language"), STR("en"));
    at->state = state;
    return SEND_REQUEST;
}

static struct str issue_path(struct send_attempt *at, const char *suffix)
{
    const struct jira_state *m = at->memory;
    return arena_printf(at->arena, "issue/%.*s%s", STR_ARG(m->issue.key), suffix);
}

/* ---- the search ---- */

static bool is_cloud(struct send_attempt *at, const struct jira_config *c)
{
    struct http_url url;
    struct err err = { 0 };
    if (str_eq(c->api_type, STR("cloud")))
        return true;
    return str_eq(c->api_type, STR("auto")) && http_url_parse(at->arena, c->api_url, &url, &err) &&
           str_ends(http_url_hostname(&url), STR("atlassian.net"));
}

static struct str alert_label(struct send_attempt *at)
{
    return arena_printf(at->arena, "ALERT{%.*s}", STR_ARG(send_group_id(at)));
}

static void write_jql(struct send_attempt *at, const struct jira_config *c, struct str project,
                      struct buf *b)
{
    int64_t minutes = c->reopen_duration_ms / 60000;
    if (c->wont_fix_resolution.n > 0) {
        buf_c(b, "(resolution is EMPTY or resolution != ");
        go_quote(b, c->wont_fix_resolution);
        buf_c(b, ") and ");
    }

    if (send_is_firing(at) && c->reopen_transition.n > 0 && minutes > 0)
        buf_printf(b, "(resolutiondate is EMPTY OR resolutiondate >= -%lldm) and ",
                   (long long)minutes);
    else
        buf_c(b, "statusCategory != Done and ");

    buf_c(b, "project=");
    go_quote(b, project);
    buf_c(b, " and labels=");
    go_quote(b, alert_label(at));
    buf_c(b, " order by status ASC,resolutiondate DESC");
}

static enum send_outcome start(struct send_attempt *at, const struct jira_config *c,
                               struct send_request *next, struct send_error *why)
{
    struct jira_state *m = at->memory = ARENA_NEW(at->arena, struct jira_state);
    struct buf jql = { 0 };
    send_render_init(&m->render, at, 0);
    m->project = send_text(&m->render, c->project);
    if (m->render.failed)
        return send_template_failed(
            why, &m->render,
            "failed to look up existing issues: invalid project template or value: ");

    write_jql(at, c, m->project, &jql);
    struct str body =
        arena_printf(at->arena, "{\"fields\":[\"status\"],\"jql\":%s,\"maxResults\":2}\n",
                     send_quote(at, arena_str_take(at->arena, &jql)));
    return build_request(at, next, STATE_SEARCH, "POST",
                         is_cloud(at, c) ? STR("search/jql") : STR("search"), body);
}

/* ---- parsing responses ---- */

static bool read_first_issue(struct send_attempt *at, struct str body, struct issue *issue,
                             struct err *err)
{
    json_t *root = js_parse_object(body, err);
    const json_t *first = json_array_get(js_field(root, "issues"), 0), *category;
    const json_t *status = js_field(js_field(first, "fields"), "status");
    bool ok = root &&
              (!first || js_expect(first, JSON_OBJECT, err) || err_wrap(err, "issues[0]")) &&
              js_read_str(at->arena, first, "key", &issue->key, err) &&
              js_member(status, "statusCategory", JSON_OBJECT, &category, err) &&
              js_read_str(at->arena, category, "key", &issue->category, err);
    json_decref(root);
    return ok;
}

/* Sets m->transition_id from the first transition that has the name m->transition. */
static bool read_transition_id(struct send_attempt *at, struct str body, struct jira_state *m,
                               struct err *err)
{
    json_t *root = js_parse_object(body, err);
    const json_t *transitions = js_field(root, "transitions");
    bool ok = root != NULL;
    for (size_t i = 0; ok && i < json_array_size(transitions); i++) {
        const json_t *transition = json_array_get(transitions, i);
        struct str id, name;
        ok = (js_read_str(at->arena, transition, "id", &id, err) &&
              js_read_str(at->arena, transition, "name", &name, err)) ||
             err_wrap(err, "transitions[%zu]", i);
        if (ok && m->transition_id.n == 0 && str_eq(name, m->transition))
            m->transition_id = id;
    }
    json_decref(root);
    return ok;
}

/* ---- the issue ---- */

struct issue_fields { /* The members of the issue's "fields" object, as names and JSON values. */
    struct str_pair *v;
    size_t n;
};

static void set_field(struct issue_fields *m, struct str name, struct str json)
{
    size_t i = 0;
    while (i < m->n && !str_eq(m->v[i].key, name))
        i++;
    m->v[i] = (struct str_pair){ name, json };
    m->n += i == m->n;
}

static struct str json_named(struct send_attempt *at, const char *key, struct str s)
{
    return arena_printf(at->arena, "{\"%s\":%s}", key, send_quote(at, s));
}

static struct str json_labels(struct send_attempt *at, const struct jira_config *c,
                              struct send_render *r)
{
    struct str *v = arena_alloc_array(at->arena, c->labels.n + 1, sizeof *v);
    for (size_t i = 0; i < c->labels.n; i++)
        v[i] = send_field(r, c->labels.v[i], "labels[%zu] template", i);
    v[c->labels.n] = alert_label(at);
    str_sort(v, c->labels.n + 1);

    struct json_writer *w = send_json(at);
    jw_array(w);
    for (size_t i = 0; i <= c->labels.n; i++)
        jw_str(w, v[i]);
    jw_array_end(w);
    return send_json_take(at, w);
}

/* Sets *out to s without white space between tokens. Returns false if s is not valid JSON. */
static bool compact_json(struct send_attempt *at, struct str s, struct str *out)
{
    struct json_reader r;
    struct err err = { 0 };
    struct str whole;
    struct buf b = { 0 };
    bool in_text = false;
    json_reader_init(&r, s, at->arena);
    (void)jr_raw(&r, &whole);
    if (!jr_finish(&r, &err))
        return false;

    for (size_t i = 0; i < whole.n; i++) {
        char x = whole.p[i];
        if (in_text && x == '\\') {
            buf_byte(&b, x);
            x = whole.p[++i];
        } else if (x == '"') {
            in_text = !in_text;
        } else if (!in_text && ascii_is_space(x)) {
            continue;
        }
        buf_byte(&b, x);
    }

    *out = arena_str_take(at->arena, &b);
    return true;
}

/* Adds the description. Version 3 of the API requires a JSON document instead of a string. */
static void set_description(struct send_attempt *at, const struct jira_config *c,
                            struct send_render *r, struct issue_fields *m)
{
    struct str text = send_field(r, c->description.template, "description template"), json;
    struct str api = str_sub(c->api_url, 0, str_find_byte(c->api_url, '?'));
    text = send_cut_runes(at, text, DESCRIPTION_RUNES_MAX, "description");

    while (api.n > 0 && api.p[api.n - 1] == '/')
        api.n--;
    bool v3 = str_ends(api, STR("/3"));
    if (r->failed || (v3 ? str_trim(text) : text).n == 0)
        return;

    if (!v3)
        set_field(m, STR("description"), str_c(send_quote(at, text)));
    else if (compact_json(at, str_trim(text), &json))
        set_field(m, STR("description"), json);
    else
        r->failed = !err_set(&r->err, ERR_INVALID, "description template: invalid JSON for API v3");
}

/* Adds the configured fields, which override the standard ones. Their names are not templates. */
static void set_custom_fields(struct send_attempt *at, const struct jira_config *c,
                              struct send_render *r, struct issue_fields *m)
{
    for (size_t i = 0;
         !r->failed && c->fields && c->fields->kind == YAML_MAPPING && i < c->fields->n; i++) {
        struct err err = { 0 };
        const struct yaml_node *key = c->fields->pairs[i].key;
        if (key->kind == YAML_NULL || key->kind == YAML_SEQUENCE || key->kind == YAML_MAPPING)
            continue; /* Other scalars, such as 10001, are used as written. */
        struct json_writer *w = send_json(at);
        if (!send_tree_json(r, c->fields->pairs[i].value, w, &err))
            r->failed = !err_set(&r->err, ERR_INVALID, "fields template: %s", err.text);
        set_field(m, key->text, send_json_take(at, w));
    }
}

/* Returns the body of a create or update request. Errors are left in the render state. */
static struct str build_issue(struct send_attempt *at, const struct jira_config *c, bool update)
{
    struct jira_state *mem = at->memory;
    struct send_render *r = &mem->render;
    struct issue_fields m = {
        arena_alloc_array(at->arena, 8 + (c->fields ? c->fields->n : 0), sizeof *m.v), 0
    };

    if (!update || c->summary.enable_update != TRISTATE_FALSE) {
        struct str summary = send_field(r, c->summary.template, "summary template");
        set_field(&m, STR("summary"),
                  str_c(send_quote(at, send_cut_runes(at, summary, SUMMARY_RUNES_MAX, "summary"))));
    }
    set_field(&m, STR("project"), json_named(at, "key", mem->project));
    struct str type = send_field(r, c->issue_type, "issue_type template");
    set_field(&m, STR("issuetype"), type.n > 0 ? json_named(at, "name", type) : STR("{}"));
    if (!update || c->description.enable_update != TRISTATE_FALSE)
        set_description(at, c, r, &m);
    set_field(&m, STR("labels"), json_labels(at, c, r));
    struct str priority = send_field(r, c->priority, "priority template");
    if (priority.n > 0)
        set_field(&m, STR("priority"), json_named(at, "name", priority));
    set_custom_fields(at, c, r, &m);

    str_map_sort(m.v, m.n);
    struct json_writer *w = send_object(at);
    jw_key_object(w, STR("fields"));
    for (size_t i = 0; i < m.n; i++) {
        jw_key(w, m.v[i].key);
        jw_raw(w, m.v[i].value);
    }
    jw_object_end(w);
    return send_object_end(at, w);
}

/* ---- steps ---- */

static enum send_outcome handle_search_response(struct send_attempt *at,
                                                const struct jira_config *c,
                                                const struct send_response *res,
                                                struct send_request *next, struct send_error *why)
{
    struct jira_state *m = at->memory;
    struct err err = { 0 };
    if (!read_first_issue(at, res->body, &m->issue, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to look up existing issues: %s", err.text);

    bool found = m->issue.key.n > 0;
    if (!found && !send_is_firing(at))
        return SEND_DONE;

    struct str body = build_issue(at, c, found);
    if (m->render.failed)
        return send_template_failed(why, &m->render, "");

    if (!found)
        return build_request(at, next, STATE_CREATE, "POST", STR("issue"), body);
    return build_request(at, next, STATE_UPDATE, "PUT", issue_path(at, ""), body);
}

/* Returns the name of the transition that the issue needs, or an empty string. */
static struct str wanted_transition(struct send_attempt *at, const struct jira_config *c)
{
    const struct jira_state *m = at->memory;
    bool done = str_eq(m->issue.category, STR("done"));
    if (m->issue.category.n == 0 || done != send_is_firing(at))
        return STR_EMPTY;
    return done ? c->reopen_transition : c->resolve_transition;
}

static enum send_outcome handle_transitions_response(struct send_attempt *at,
                                                     const struct send_response *res,
                                                     struct send_request *next,
                                                     struct send_error *why)
{
    struct jira_state *m = at->memory;
    struct err err = { 0 };
    if (!read_transition_id(at, res->body, m, &err))
        return send_fail(why, SEND_REASON_OTHER, "%s", err.text);

    if (m->transition_id.n == 0)
        return send_fail(why, SEND_REASON_OTHER, "can't find transition %.*s for issue %.*s",
                         STR_ARG(m->transition), STR_ARG(m->issue.key));

    struct str body =
        arena_printf(at->arena, "{\"transition\":%s}\n", json_named(at, "id", m->transition_id).p);
    return build_request(at, next, STATE_MOVE, "POST", issue_path(at, "/transitions"), body);
}

/* Prefixes the error with the operation that failed. */
static void add_error_context(struct send_attempt *at, struct send_error *why)
{
    const struct jira_state *m = at->memory;
    if (at->state == STATE_SEARCH)
        err_wrap(&why->err, "failed to look up existing issues: HTTP request to JIRA API");
    else if (at->state == STATE_CREATE)
        err_wrap(&why->err, "failed to POST request to \"issue\"");
    else if (at->state == STATE_UPDATE)
        err_wrap(&why->err, "failed to PUT request to \"issue/%.*s\"", STR_ARG(m->issue.key));
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct jira_config *c = at->config;
    struct jira_state *m = at->memory;
    if (!res)
        return start(at, c, next, why);

    enum send_outcome outcome = send_check_status(res, 429, res->body, why);
    if (outcome != SEND_DONE) {
        add_error_context(at, why);
        return res->arrived ? outcome : SEND_FAIL;
    }

    if (at->state == STATE_SEARCH)
        return handle_search_response(at, c, res, next, why);
    if (at->state == STATE_TRANSITIONS)
        return handle_transitions_response(at, res, next, why);
    if (at->state == STATE_UPDATE && (m->transition = wanted_transition(at, c)).n > 0)
        return build_request(at, next, STATE_TRANSITIONS, "GET", issue_path(at, "/transitions"),
                             STR_EMPTY);
    return SEND_DONE;
}

const struct receiver_type jira_type = {
    .bind = RECEIVER_TYPE("jira.plain", struct jira_config, fields, .title = "jira_configs",
                          .check = check),
    .name = "jira",
    .reads_success = true,
    .finish = finish,
    .step = step,
};
