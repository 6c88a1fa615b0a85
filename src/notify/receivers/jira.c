/* Jira integration: searches for the group's issue by label, creates or updates it, and transitions
 * it if the state of the alerts requires that.
 *
 *   SEARCH -> CREATE -> done
 *          -> UPDATE -> (TRANSITIONS -> MOVE) -> done
 *
 * The state names the request in flight. A retry starts with the search again, so it finds an issue
 * whose creation was not confirmed. */
#include "base/json/pick.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "notify/receivers_config.h"
#include "notify/send.h"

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

#define TEMPLATE(name) "{{ template \"jira.default." name "\" . }}"

#define FIELD_ENTRIES(default_)                                                                    \
    {                                                                                              \
        BIND_STR(struct jira_field_config, template, "template", "Text.", .templated = true,       \
                 .fallback = TEMPLATE(default_)),                                                  \
        BIND_TRISTATE(struct jira_field_config, enable_update, "enable_update",                    \
                      "Whether later notifications change it; true if absent."),                   \
    }
static const struct bind summary_fields[] = FIELD_ENTRIES("summary");
static const struct bind description_fields[] = FIELD_ENTRIES("description");
static const struct bind_type summary_bind = BIND_TYPE(
    struct jira_field_config, summary_fields, .title = "summary", .parse_short = field_short);
static const struct bind_type description_bind =
    BIND_TYPE(struct jira_field_config, description_fields, .title = "description",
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
             .fallback = TEMPLATE("priority")),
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
              .templated = true, .is_mapping = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct jira_config *c = object;
    (void)b;
    if (!str_eq(c->api_type, STR("auto")) && !str_eq(c->api_type, STR("cloud")) &&
        !str_eq(c->api_type, STR("datacenter")))
        return err_set_key(err, "api_type",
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

#define STANDARD_FIELDS_MAX 8

/* The limits and the rules for fields are those of Jira's error messages. It counts in UTF-16. */
#define SUMMARY_UNITS_MAX     255
#define DESCRIPTION_UNITS_MAX 32767
#define LABEL_UNITS_MAX       255

enum { STATE_START, STATE_SEARCH, STATE_CREATE, STATE_UPDATE, STATE_TRANSITIONS, STATE_MOVE };

struct issue {
    struct str key, category; /* category is the status category, or empty if unknown. */
};
struct jira_state {
    struct send_render render;
    struct issue issue;
    struct str project;
    struct str query; /* The body of the search. */
    bool is_cloud;
    struct str transition, transition_id; /* The wanted transition, and its ID once found. */
};

/* ---- Requests ---- */

static enum send_outcome build_request(struct send_attempt *attempt, struct send_request *next,
                                       int state, const char *method, struct str path,
                                       struct str body)
{
    const struct jira_config *config = attempt->config;
    struct str url = send_url_join(attempt->arena, config->api_url, path);
    if (state == STATE_SEARCH && str_ends(path, STR("search/jql"))) {
        /* The search/jql endpoint exists only in version 3 of the API. */
        size_t version_at = str_find(url, STR("/rest/api/2/"));
        if (version_at != STR_NPOS)
            url = arena_printf(attempt->arena, "%.*s/rest/api/3/%.*s", (int)version_at, url.p,
                               STR_ARG(str_from(url, version_at + sizeof "/rest/api/2/" - 1)));
    }

    send_post_json(attempt, next, url, body);
    next->method = str_c(method);
    send_header(next, STR("Accept-Language"), STR("en"));
    attempt->state = state;
    return SEND_REQUEST;
}

static struct str issue_path(struct send_attempt *attempt, const char *suffix)
{
    const struct jira_state *state = attempt->memory;
    return arena_printf(attempt->arena, "issue/%.*s%s", STR_ARG(state->issue.key), suffix);
}

/* ---- The search ---- */

static bool is_cloud(struct send_attempt *attempt, const struct jira_config *config)
{
    struct http_url url;
    struct err err = { 0 };
    if (str_eq(config->api_type, STR("cloud")))
        return true;

    /* Scoped tokens and OAuth work only through Atlassian's gateway. */
    return str_eq(config->api_type, STR("auto")) &&
           http_url_parse(attempt->arena, config->api_url, &url, &err) &&
           (str_ends(http_url_hostname(&url), STR("atlassian.net")) ||
            str_eq(http_url_hostname(&url), STR("api.atlassian.com")));
}

static enum send_outcome request_search(struct send_attempt *attempt, struct send_request *next)
{
    const struct jira_state *state = attempt->memory;
    return build_request(attempt, next, STATE_SEARCH, "POST",
                         state->is_cloud ? STR("search/jql") : STR("search"), state->query);
}

/* Returns the Jira label by which later notifications find the issue of this group. */
static struct str alert_label(struct send_attempt *attempt)
{
    return arena_printf(attempt->arena, "ALERT{%.*s}", STR_ARG(send_group_id(attempt)));
}

/* Writes the query for the group's issue. It finds open issues and, while the group is firing,
 * those that were resolved recently enough to be reopened. */
static void write_jql(struct send_attempt *attempt, const struct jira_config *config,
                      struct str project, struct buf *jql)
{
    int64_t reopen_minutes = config->reopen_duration_ms / 60000;
    if (config->wont_fix_resolution.n > 0) {
        buf_c(jql, "(resolution is EMPTY or resolution != ");
        go_quote(jql, config->wont_fix_resolution);
        buf_c(jql, ") and ");
    }

    if (send_is_firing(attempt) && config->reopen_transition.n > 0 && reopen_minutes > 0)
        buf_printf(jql, "(resolutiondate is EMPTY OR resolutiondate >= -%lldm) and ",
                   (long long)reopen_minutes);
    else
        buf_c(jql, "statusCategory != Done and ");

    buf_c(jql, "project=");
    go_quote(jql, project);
    buf_c(jql, " and labels=");
    go_quote(jql, alert_label(attempt));
    buf_c(jql, " order by status ASC,resolutiondate DESC");
}

static enum send_outcome start(struct send_attempt *attempt, const struct jira_config *config,
                               struct send_request *next, struct send_error *why)
{
    struct jira_state *state = ARENA_NEW(attempt->arena, struct jira_state);
    attempt->memory = state;
    struct buf jql = { 0 };
    send_render_init(&state->render, attempt, /*alerts_max=*/0);
    state->project = send_required(&state->render, config->project);
    if (state->render.failed)
        return send_template_failed(
            why, &state->render,
            "failed to look up existing issues: invalid project template or value: ");

    write_jql(attempt, config, state->project, &jql);
    state->query =
        arena_printf(attempt->arena, "{\"fields\":[\"status\"],\"jql\":%s,\"maxResults\":2}\n",
                     send_quote(attempt, arena_str_take(attempt->arena, &jql)));
    state->is_cloud = is_cloud(attempt, config);
    return request_search(attempt, next);
}

/* ---- Parsing responses ---- */

/* Reads an element of the search result, unless an earlier one was an issue. */
static void read_issue(struct json_reader *r, void *arg)
{
    struct issue *issue = arg;
    const struct json_pick category[] = { { "key", .text = &issue->category }, { 0 } };
    const struct json_pick status[] = { { "statusCategory", .members = category }, { 0 } };
    const struct json_pick issue_fields[] = { { "status", .members = status, .lenient = true },
                                              { 0 } };
    const struct json_pick members[] = {
        { "key", .text = &issue->key },
        { "fields", .members = issue_fields, .lenient = true },
        { 0 },
    };
    if (issue->key.n)
        jr_skip(r);
    else
        jr_pick(r, members);
}

static bool read_first_issue(struct send_attempt *attempt, struct str body, struct issue *issue,
                             struct err *err)
{
    const struct json_pick members[] = {
        { "issues", .element = read_issue, .arg = issue, .lenient = true },
        { 0 },
    };
    issue->key = STR_EMPTY;
    issue->category = STR_EMPTY;
    return json_pick(attempt->arena, body, members, err);
}

static void read_transition(struct json_reader *r, void *arg)
{
    struct jira_state *state = arg;
    struct str id = STR_EMPTY, name = STR_EMPTY;
    const struct json_pick members[] = { { "id", .text = &id }, { "name", .text = &name }, { 0 } };
    jr_pick(r, members);
    if (state->transition_id.n == 0 && str_eq(name, state->transition))
        state->transition_id = id;
}

/* Sets state->transition_id from the first transition that has the name state->transition. */
static bool read_transition_id(struct send_attempt *attempt, struct str body,
                               struct jira_state *state, struct err *err)
{
    const struct json_pick members[] = {
        { "transitions", .element = read_transition, .arg = state, .lenient = true },
        { 0 },
    };
    return json_pick(attempt->arena, body, members, err);
}

/* Sets attempt->rejected_fields to the keys of `errors` in an ErrorCollection of the REST API. */
static void read_rejected_fields(struct send_attempt *attempt, struct str body)
{
    enum { FIELDS_MAX = 64 };
    struct str errors = STR_EMPTY, key;
    const struct json_pick members[] = { { "errors", .raw = &errors }, { 0 } };
    if (!json_pick(attempt->arena, body, members, &(struct err){ 0 }))
        return;

    struct str *names = arena_alloc_array(attempt->arena, FIELDS_MAX, sizeof *names);
    size_t count = 0;
    struct json_reader reader;
    json_reader_init(&reader, errors, attempt->arena);
    jr_object(&reader);
    while (count < FIELDS_MAX && jr_member(&reader, &key) && jr_skip(&reader))
        names[count++] = arena_str(attempt->arena, key);
    attempt->rejected_fields = (struct str_list){ names, count };
}

/* ---- The issue ---- */

/* Returns true if a substitute must do without the configured value of the field. */
static bool is_rejected(const struct send_attempt *attempt, struct str name)
{
    return attempt->is_substitute &&
           str_among(attempt->rejected_fields.v, attempt->rejected_fields.n, name);
}

/* Truncates the text to units_max UTF-16 code units, the last being an ellipsis. */
static struct str cut_units(struct send_attempt *attempt, struct str text, size_t units_max,
                            const char *what)
{
    text = send_cut_runes(attempt, utf8_repair(attempt->arena, text), units_max, what);
    size_t units = message_size(MESSAGE_JIRA, text);
    if (units <= units_max)
        return text;
    for (size_t size; units >= units_max; text.n -= size)
        units -= utf8_decode_last(text, &size) > 0xFFFF ? 2 : 1;
    return arena_printf(attempt->arena, "%.*s…", STR_ARG(text));
}

struct issue_fields { /* The members of the issue's "fields" object, as names and JSON values. */
    struct str_pair *v;
    size_t n;
};

/* Adds a field or replaces its value. build_issue() has allocated room for all fields. */
static void set_field(struct issue_fields *members, struct str name, struct str json)
{
    size_t i = 0;
    while (i < members->n && !str_eq(members->v[i].key, name))
        i++;
    members->v[i] = (struct str_pair){ name, json };
    if (i == members->n)
        members->n++;
}

static struct str json_with_member(struct send_attempt *attempt, const char *key, struct str value)
{
    return arena_printf(attempt->arena, "{\"%s\":%s}", key, send_quote(attempt, value));
}

static bool is_valid_label(struct str label)
{
    for (size_t i = 0; i < label.n; i++)
        if (ascii_is_space(label.p[i]))
            return false;
    return label.n > 0 && message_size(MESSAGE_JIRA, label) <= LABEL_UNITS_MAX;
}

static struct str json_labels(struct send_attempt *attempt, const struct jira_config *config,
                              struct send_render *render)
{
    struct str *labels = arena_alloc_array(attempt->arena, config->labels.n + 1, sizeof *labels);
    size_t count = 0;
    for (size_t i = 0; i < config->labels.n; i++) {
        const struct str label = send_field(render, config->labels.v[i], "labels[%zu] template", i);
        if (!attempt->is_substitute || is_valid_label(label))
            labels[count++] = label;
    }
    labels[count++] = alert_label(attempt);
    str_sort(labels, count);

    struct json_writer *w = send_json(attempt);
    jw_array(w);
    for (size_t i = 0; i < count; i++)
        jw_str(w, labels[i]);
    jw_array_end(w);
    return send_json_take(attempt, w);
}

/* Sets *out to text without white space between tokens. Returns false if text is not valid JSON. */
static bool compact_json(struct send_attempt *attempt, struct str text, struct str *out)
{
    struct json_reader reader;
    struct err err = { 0 };
    struct str whole;
    struct buf compact = { 0 };
    bool in_string = false;
    json_reader_init(&reader, text, attempt->arena);
    (void)jr_raw(&reader, &whole);
    if (!jr_finish(&reader, &err))
        return false;

    for (size_t i = 0; i < whole.n; i++) {
        char byte = whole.p[i];
        if (in_string && byte == '\\') {
            buf_byte(&compact, byte);
            byte = whole.p[++i];
        } else if (byte == '"') {
            in_string = !in_string;
        } else if (!in_string && ascii_is_space(byte)) {
            continue;
        }
        buf_byte(&compact, byte);
    }

    *out = arena_str_take(attempt->arena, &compact);
    return true;
}

static void fail_rendering(struct send_render *render, const char *field, const char *reason)
{
    err_set(&render->err, ERR_INVALID, "%s template: %s", field, reason);
    render->failed = true;
    send_record_fault(render->attempt, CONTENT_TEMPLATE_ERROR, "%s", render->err.text);
}

static bool is_v3(const struct jira_config *config)
{
    struct str api = str_sub(config->api_url, 0, str_find_byte(config->api_url, '?'));
    while (api.n > 0 && api.p[api.n - 1] == '/')
        api.n--;
    return str_ends(api, STR("/3"));
}

/* Returns the text in Atlassian Document Format, which forbids empty text nodes. Each line is a
 * paragraph. */
static struct str json_document(struct send_attempt *attempt, struct str text)
{
    struct buf json = { 0 };
    const char *separator = "";
    buf_c(&json, "{\"type\":\"doc\",\"version\":1,\"content\":[");
    for (struct str line; str_split(&text, '\n', &line);) {
        if (str_trim(line).n == 0)
            continue;
        buf_printf(&json,
                   "%s{\"type\":\"paragraph\",\"content\":[{\"type\":\"text\",\"text\":%s}]}",
                   separator, send_quote(attempt, line));
        separator = ",";
    }
    buf_c(&json, "]}");
    return arena_str_take(attempt->arena, &json);
}

/* Adds the description. Version 3 of the API requires a JSON document instead of a string. */
static void set_description(struct send_attempt *attempt, const struct jira_config *config,
                            struct send_render *render, struct issue_fields *members)
{
    const struct str rendered =
        send_field(render, config->description.template, "description template");
    const struct str text = cut_units(attempt, rendered, DESCRIPTION_UNITS_MAX, "description");
    const struct str trimmed = str_trim(text);
    if (render->failed || (is_v3(config) ? trimmed : text).n == 0)
        return;

    struct str json;
    const bool is_object = str_starts(trimmed, STR("{"));
    if (!is_v3(config))
        set_field(members, STR("description"), str_c(send_quote(attempt, text)));
    else if ((is_object || str_eq(trimmed, STR("null"))) && compact_json(attempt, trimmed, &json))
        set_field(members, STR("description"), json);
    else if (is_object && str_contains(trimmed, STR("\"type\"")))
        fail_rendering(render, "description", "invalid JSON for API v3");
    else
        set_field(members, STR("description"), json_document(attempt, trimmed));
}

/* Adds the configured fields, which override the standard ones. Their names are not templates. */
static void set_custom_fields(struct send_attempt *attempt, const struct jira_config *config,
                              struct send_render *render, struct issue_fields *members)
{
    if (!config->fields || config->fields->kind != YAML_MAPPING)
        return;

    for (size_t i = 0; !render->failed && i < config->fields->n; i++) {
        struct err err = { 0 };
        const struct yaml_node *key = config->fields->pairs[i].key;
        if (key->kind == YAML_NULL || key->kind == YAML_SEQUENCE || key->kind == YAML_MAPPING)
            continue; /* Other scalars, such as 10001, are used as written. */
        struct json_writer *w = send_json(attempt);
        const bool ok = send_tree_json(render, config->fields->pairs[i].value, w, &err);
        const struct str json = send_json_take(attempt, w);
        if (!ok && !attempt->is_substitute)
            fail_rendering(render, "fields", err.text);

        /* A template that fails in a substitute gives null, which would clear the field. */
        const bool is_usable = !attempt->is_substitute || !str_eq(json, STR("null"));
        if (ok && is_usable && !is_rejected(attempt, key->text))
            set_field(members, key->text, json);
    }
}

/* Returns the body of a create or update request. Errors are left in the render state. */
static struct str build_issue(struct send_attempt *attempt, const struct jira_config *config,
                              bool is_update)
{
    struct jira_state *state = attempt->memory;
    struct send_render *render = &state->render;
    const size_t custom_count = config->fields ? config->fields->n : 0;
    struct issue_fields members = {
        arena_alloc_array(attempt->arena, STANDARD_FIELDS_MAX + custom_count, sizeof *members.v), 0
    };

    if (!is_update || config->summary.enable_update != TRISTATE_FALSE) {
        struct str summary = send_field(render, config->summary.template, "summary template");
        if (str_contains(summary, STR("\n")) || str_contains(summary, STR("\r")))
            summary = send_one_line(attempt->arena, summary);
        summary = cut_units(attempt, summary, SUMMARY_UNITS_MAX, "summary");
        set_field(&members, STR("summary"), str_c(send_quote(attempt, summary)));
    }
    set_field(&members, STR("project"), json_with_member(attempt, "key", state->project));
    struct str type = send_required_field(render, config->issue_type, "issue_type template");
    set_field(&members, STR("issuetype"),
              type.n > 0 ? json_with_member(attempt, "name", type) : STR("{}"));
    if (!is_update || config->description.enable_update != TRISTATE_FALSE)
        set_description(attempt, config, render, &members);
    set_field(&members, STR("labels"), json_labels(attempt, config, render));
    struct str priority = send_field(render, config->priority, "priority template");
    if (priority.n > 0 && !is_rejected(attempt, STR("priority")))
        set_field(&members, STR("priority"), json_with_member(attempt, "name", priority));
    set_custom_fields(attempt, config, render, &members);

    str_map_sort(members.v, members.n);
    struct json_writer *w = send_object(attempt);
    jw_key_object(w, STR("fields"));
    for (size_t i = 0; i < members.n; i++) {
        jw_key(w, members.v[i].key);
        jw_raw(w, members.v[i].value);
    }
    jw_object_end(w);
    return send_object_end(attempt, w);
}

/* ---- Steps ---- */

static enum send_outcome handle_search_response(struct send_attempt *attempt,
                                                const struct jira_config *config,
                                                const struct send_response *res,
                                                struct send_request *next, struct send_error *why)
{
    struct jira_state *state = attempt->memory;
    struct err err = { 0 };
    if (!read_first_issue(attempt, res->body, &state->issue, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to look up existing issues: %s", err.text);

    bool found = state->issue.key.n > 0;
    if (!found && !send_is_firing(attempt))
        return SEND_DONE;

    struct str body = build_issue(attempt, config, found);
    if (state->render.failed)
        return send_template_failed(why, &state->render, /*prefix=*/"");

    if (!found)
        return build_request(attempt, next, STATE_CREATE, "POST", STR("issue"), body);
    return build_request(attempt, next, STATE_UPDATE, "PUT", issue_path(attempt, ""), body);
}

/* Returns the name of the transition that the issue needs, or an empty string. */
static struct str wanted_transition(struct send_attempt *attempt, const struct jira_config *config)
{
    const struct jira_state *state = attempt->memory;
    bool done = str_eq(state->issue.category, STR("done"));
    if (state->issue.category.n == 0)
        return STR_EMPTY;
    if (send_is_firing(attempt))
        return done ? config->reopen_transition : STR_EMPTY;
    return done ? STR_EMPTY : config->resolve_transition;
}

static enum send_outcome handle_transitions_response(struct send_attempt *attempt,
                                                     const struct send_response *res,
                                                     struct send_request *next,
                                                     struct send_error *why)
{
    struct jira_state *state = attempt->memory;
    struct err err = { 0 };
    if (!read_transition_id(attempt, res->body, state, &err))
        return send_fail(why, SEND_REASON_OTHER, "%s", err.text);

    if (state->transition_id.n == 0)
        return send_fail(why, SEND_REASON_OTHER, "can't find transition %.*s for issue %.*s",
                         STR_ARG(state->transition), STR_ARG(state->issue.key));

    struct str body = arena_printf(attempt->arena, "{\"transition\":%s}\n",
                                   json_with_member(attempt, "id", state->transition_id).p);
    return build_request(attempt, next, STATE_MOVE, "POST", issue_path(attempt, "/transitions"),
                         body);
}

/* Prefixes the error with the operation that failed. */
static void add_error_context(struct send_attempt *attempt, struct send_error *why)
{
    const struct jira_state *state = attempt->memory;
    if (attempt->state == STATE_SEARCH)
        err_wrap(&why->err, "failed to look up existing issues: HTTP request to JIRA API");
    else if (attempt->state == STATE_CREATE)
        err_wrap(&why->err, "failed to POST request to \"issue\"");
    else if (attempt->state == STATE_UPDATE)
        err_wrap(&why->err, "failed to PUT request to \"issue/%.*s\"", STR_ARG(state->issue.key));
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct jira_config *config = attempt->config;
    struct jira_state *state = attempt->memory;
    if (!res)
        return start(attempt, config, next, why);

    /* Jira Cloud has removed the older search (Atlassian's CHANGE-2046). It can have any host
     * name. */
    if (attempt->state == STATE_SEARCH && res->status == 410 && !state->is_cloud) {
        state->is_cloud = true;
        return request_search(attempt, next);
    }

    enum send_outcome outcome = send_check_status(res, /*retry_code=*/429, res->body, why);
    if (outcome != SEND_DONE) {
        add_error_context(attempt, why);
        why->is_unrelated_to_message =
            attempt->state != STATE_CREATE && attempt->state != STATE_UPDATE;
        read_rejected_fields(attempt, res->body);
        return outcome;
    }

    if (attempt->state == STATE_SEARCH)
        return handle_search_response(attempt, config, res, next, why);
    if (attempt->state == STATE_TRANSITIONS)
        return handle_transitions_response(attempt, res, next, why);
    if (attempt->state != STATE_UPDATE)
        return SEND_DONE;

    state->transition = wanted_transition(attempt, config);
    if (state->transition.n > 0)
        return build_request(attempt, next, STATE_TRANSITIONS, "GET",
                             issue_path(attempt, "/transitions"), STR_EMPTY);
    return SEND_DONE;
}

/* ---- The substitute ---- */

static struct str substitute_text(struct send_render *render)
{
    const struct jira_config *config = render->attempt->config;
    return send_styled_text(render, is_v3(config) ? MESSAGE_BRIEF : MESSAGE_JIRA,
                            config->summary.template);
}

static const struct styled_field substitute_fields[] = {
    { TEMPLATE("summary"), send_styled_title },
    { TEMPLATE("description"), substitute_text },
    { 0 },
};

const struct receiver_type jira_type = {
    .bind = RECEIVER_TYPE(struct jira_config, fields, .title = "jira_configs", .check = check),
    .name = "jira",
    .opens_incidents = true,
    .substitute_fields = substitute_fields,
    .reads_success = true,
    .finish = finish,
    .step = step,
};
