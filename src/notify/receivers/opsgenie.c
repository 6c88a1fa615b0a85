/* Opsgenie integration: creates an alert and optionally updates its message and description, or
 * closes the alert. All requests, at most three, are built before the first is sent. They are sent
 * in order, and a failure ends the attempt. */
#include "base/utf8.h"
#include "notify/receivers_config.h"
#include "notify/send.h"
#include "notify/substitute.h"
#include "template/template.h"

/* ---- Configuration ---- */

struct opsgenie_responder {
    struct str id, name, username, type; /* Templates. */
};
struct opsgenie_config {
    struct receiver_common common;

    /* Secret template. If both are set, the inline key is used. */
    struct str api_key, api_key_file;
    struct str api_url;                      /* Ends with '/'. */
    struct str message, description, source; /* Templates. */
    struct str_map details;                  /* Templates. */
    struct str entity;                       /* Template. */
    struct opsgenie_responder *responders;
    size_t responders_count;
    struct str actions, tags, note, priority; /* Templates. */
    bool update_alerts;
};

#define TEMPLATE(name) "{{ template \"opsgenie.default." name "\" . }}"
#define TYPES_PATTERN  "^(team|teams|user|escalation|schedule)$"

static const struct bind responder_fields[] = {
    BIND_STR(struct opsgenie_responder, id, "id", "Identifier.", .templated = true),
    BIND_STR(struct opsgenie_responder, name, "name", "Name.", .templated = true),
    BIND_STR(struct opsgenie_responder, username, "username", "User name.", .templated = true),
    BIND_STR(struct opsgenie_responder, type, "type", "team, teams, user, escalation or schedule.",
             .templated = true),
};
static const struct bind_type responder_bind =
    BIND_TYPE(struct opsgenie_responder, responder_fields, .title = "responders");

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct opsgenie_config, "true"),
    RECEIVER_HTTP_CONFIG(struct opsgenie_config),
    BIND_SECRET(struct opsgenie_config, api_key, "api_key", "Key of the API.", .templated = true,
                .inherit = true),
    BIND_STR(struct opsgenie_config, api_key_file, "api_key_file", "File of the key.",
             .inherit = true),
    BIND_SCALAR(struct opsgenie_config, api_url, "api_url", "API of Opsgenie.", &http_url_scalar,
                .inherit = true),
    BIND_STR(struct opsgenie_config, message, "message", "Headline.", .templated = true,
             .fallback = TEMPLATE("message")),
    BIND_STR(struct opsgenie_config, description, "description", "Text.", .templated = true,
             .fallback = TEMPLATE("description")),
    BIND_STR(struct opsgenie_config, source, "source", "Backlink to the sender.", .templated = true,
             .fallback = TEMPLATE("source")),
    BIND_STR_MAP(struct opsgenie_config, details, "details",
                 "Key and value pairs beside the common labels.", .templated = true),
    BIND_STR(struct opsgenie_config, entity, "entity", "Entity that the alert relates to.",
             .templated = true),
    BIND_LIST(struct opsgenie_config, responders, "responders",
              "Teams, users, escalations and schedules to notify.", &responder_bind),
    BIND_STR(struct opsgenie_config, actions, "actions", "Actions, separated by commas.",
             .templated = true),
    BIND_STR(struct opsgenie_config, tags, "tags", "Tags, separated by commas.", .templated = true),
    BIND_STR(struct opsgenie_config, note, "note", "Note.", .templated = true),
    BIND_STR(struct opsgenie_config, priority, "priority", "P1 to P5.", .templated = true),
    BIND_BOOL(struct opsgenie_config, update_alerts, "update_alerts",
              "Also update message and description of open alerts."),
};

static bool type_is_valid(struct str type)
{
    static const struct str types[] = {
        STR_INIT("team"),       STR_INIT("teams"),    STR_INIT("user"),
        STR_INIT("escalation"), STR_INIT("schedule"),
    };
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        if (str_eq_nocase(types[i], type))
            return true;
    return false;
}

/* Sets an error that quotes the responder in Alertmanager's format. */
static bool responder_fail(const struct opsgenie_responder *r, struct err *err, const char *what,
                           const char *more)
{
    return err_set(err, ERR_INVALID, "opsGenieConfig responder {%.*s %.*s %.*s %.*s} %s%s",
                   STR_ARG(r->id), STR_ARG(r->name), STR_ARG(r->username), STR_ARG(r->type), what,
                   more);
}

static bool responder_check(const struct opsgenie_responder *r, struct err *err)
{
    struct err why = { 0 };
    if (r->id.n + r->username.n + r->name.n == 0)
        return responder_fail(r, err, "has to have at least one of id, username or name specified",
                              "");

    if (str_contains(r->type, STR("{{")))
        return template_check(r->type, &why) ||
               responder_fail(r, err, "type contains invalid template syntax: ", why.text);
    return type_is_valid(r->type) ||
           responder_fail(r, err, "type does not match valid options ", TYPES_PATTERN);
}

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct opsgenie_config *c = object;
    (void)b;
    if (!receiver_pair(c->api_key, "api_key", c->api_key_file, "api_key_file", err))
        return false;
    for (size_t i = 0; i < c->responders_count; i++)
        if (!responder_check(&c->responders[i], err))
            return false;
    return true;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct opsgenie_config *c = config;
    receiver_inherit_http(&c->common, global);
    if (!receiver_inherit_url(&c->api_url, global->opsgenie_api_url, "no global OpsGenie URL set",
                              err))
        return false;

    c->api_url = receiver_url_with_slash(a, c->api_url);
    receiver_inherit_pair(&c->api_key, &c->api_key_file, global->opsgenie_api_key,
                          global->opsgenie_api_key_file);
    if (c->api_key.n == 0 && c->api_key_file.n == 0)
        return err_set(err, ERR_INVALID,
                       "no global OpsGenie API Key set either inline or in a file");
    return true;
}

/* ---- Sending ---- */

/* The limits are from "Alerts and Alert Fields" and "Alert API" in the manual of Opsgenie. */
#define MESSAGE_RUNES_MAX 130
#define REQUESTS_MAX      3

/* Further limits of the Alert API. Only a substitute applies them. */
#define SOURCE_RUNES_MAX  100
#define ENTITY_RUNES_MAX  512
#define DETAILS_RUNES_MAX 8000 /* For all keys and values together. */
#define ITEM_RUNES_MAX    50   /* For one tag or action. */
#define TAGS_MAX          20
#define ACTIONS_MAX       10

struct request {
    struct str method, url, body;
};
struct opsgenie_state {
    struct str api_key;
    struct request requests[REQUESTS_MAX];
    size_t requests_count, sent_count;
};

static void add_request(struct opsgenie_state *state, const char *method, struct str url,
                        struct str body)
{
    ASSERT(state->requests_count < REQUESTS_MAX);
    state->requests[state->requests_count++] = (struct request){ str_c(method), url, body };
}

/* ---- The new alert ---- */

/* Writes the common labels, overridden by the configured details. Both are sorted by name, so one
 * pass merges them. */
static void write_details(struct json_writer *w, const struct opsgenie_config *config,
                          struct send_render *render)
{
    struct labels common = render->data.common_labels;
    size_t label = 0, detail = 0, total_runes = 0;

    jw_key_object(w, STR("details"));
    while (label < common.n || detail < config->details.n) {
        int order;
        if (label == common.n)
            order = 1;
        else if (detail == config->details.n)
            order = -1;
        else
            order = str_cmp(common.v[label].name, config->details.v[detail].key);

        struct label pair;
        if (order < 0) {
            pair = common.v[label];
            label++;
        } else {
            pair.name = config->details.v[detail].key;
            pair.value = send_text(render, config->details.v[detail].value);
            if (order == 0)
                label++;
            detail++;
        }

        const size_t runes = utf8_count(pair.name) + utf8_count(pair.value);
        const bool is_usable = pair.value.n > 0 && total_runes + runes <= DETAILS_RUNES_MAX;
        if (render->attempt->is_substitute && !is_usable)
            continue;
        jw_kv(w, pair.name, pair.value);
        total_runes += runes;
    }
    jw_object_end(w);
}

static void write_responder(struct json_writer *w, const struct opsgenie_responder *responder)
{
    jw_object(w);
    send_json_optional(w, STR("id"), responder->id);
    send_json_optional(w, STR("name"), responder->name);
    send_json_optional(w, STR("username"), responder->username);
    jw_kv(w, STR("type"), responder->type);
    jw_object_end(w);
}

/* Sets *part to the next non-empty item of a comma-separated list. Returns false at the end. */
static bool next_part(struct str *rest, struct str *part)
{
    while (str_split(rest, ',', part))
        if (part->n > 0)
            return true;
    return false;
}

/* Writes the responders that are not empty after rendering. The type "teams" stands for one team
 * per item of its comma-separated name. */
static void write_responders(struct json_writer *w, const struct opsgenie_config *config,
                             struct send_render *render)
{
    struct json_writer *items = send_json(render->attempt);
    for (size_t i = 0; i < config->responders_count; i++) {
        const struct opsgenie_responder *responder = &config->responders[i];
        struct opsgenie_responder rendered = { send_required(render, responder->id),
                                               send_required(render, responder->name),
                                               send_required(render, responder->username),
                                               send_required(render, responder->type) };
        if (rendered.id.n == 0 && rendered.name.n == 0 && rendered.username.n == 0)
            continue;

        if (!str_eq(rendered.type, STR("teams"))) {
            write_responder(items, &rendered);
            continue;
        }

        struct str rest = str_trim(rendered.name), name;
        while (next_part(&rest, &name))
            write_responder(items,
                            &(struct opsgenie_responder){ .name = name, .type = STR("team") });
    }

    send_json_items(w, STR("responders"), items);
}

static void write_comma_separated(struct json_writer *w, const char *key,
                                  struct send_render *render, struct str text, size_t count_max)
{
    struct json_writer *items = send_json(render->attempt);
    struct str rest = str_trim(send_text(render, text)), part;
    size_t count = 0;
    while (next_part(&rest, &part)) {
        const bool fits = count < count_max && utf8_count(part) <= ITEM_RUNES_MAX;
        if (render->attempt->is_substitute && !fits)
            continue;
        jw_str(items, part);
        count++;
    }
    send_json_items(w, str_c(key), items);
}

/* An empty result selects the default priority of the service. */
static struct str render_priority(struct send_render *render, const struct opsgenie_config *config)
{
    static const struct str levels[] = { STR_INIT("P1"), STR_INIT("P2"), STR_INIT("P3"),
                                         STR_INIT("P4"), STR_INIT("P5") };
    return send_level(render, config->priority, (struct str_list){ levels, ARRAY_LEN(levels) },
                      /*fallback=*/STR_EMPTY);
}

static struct str create_body(struct send_attempt *attempt, const struct opsgenie_config *config,
                              struct send_render *render, struct str alias, struct str message,
                              struct str description)
{
    struct json_writer *w = send_object(attempt);
    jw_kv(w, STR("alias"), alias);
    jw_kv(w, STR("message"), message);
    send_json_optional(w, STR("description"), description);
    write_details(w, config, render);
    jw_kv(w, STR("source"), send_short_text(render, config->source, SOURCE_RUNES_MAX));
    write_responders(w, config, render);
    write_comma_separated(w, "tags", render, config->tags, TAGS_MAX);
    send_json_optional(w, STR("note"), send_text(render, config->note));
    send_json_optional(w, STR("priority"), render_priority(render, config));
    send_json_optional(w, STR("entity"), send_short_text(render, config->entity, ENTITY_RUNES_MAX));
    write_comma_separated(w, "actions", render, config->actions, ACTIONS_MAX);
    return send_object_end(attempt, w);
}

/* ---- All requests ---- */

static struct str body_with_member(struct send_attempt *attempt, const char *key, struct str value)
{
    return arena_printf(attempt->arena, "{\"%s\":%s}\n", key, send_quote(attempt, value));
}

/* Returns the body of a request that updates one field. An empty value is omitted. */
static struct str update_body(struct send_attempt *attempt, const char *key, struct str value)
{
    return value.n > 0 ? body_with_member(attempt, key, value) : STR("{}\n");
}

static struct str alert_url(struct send_attempt *attempt, const struct opsgenie_config *config,
                            struct str alias, const char *action)
{
    return send_url_join(attempt->arena, config->api_url,
                         arena_printf(attempt->arena, "v2/alerts/%.*s/%s?identifierType=alias",
                                      STR_ARG(alias), action));
}

/* Renders all requests of the attempt and the API key. On failure, sets *why and returns false. */
static bool build_requests(struct send_attempt *attempt, const struct opsgenie_config *config,
                           struct opsgenie_state *state, struct send_error *why)
{
    struct send_render render;
    send_render_init(&render, attempt, /*alerts_max=*/0);
    struct str alias = send_group_id(attempt);

    if (send_is_firing(attempt)) {
        struct str message = send_cut_runes(attempt, send_text(&render, config->message),
                                            MESSAGE_RUNES_MAX, "message");
        struct str description = send_main_text(&render, MESSAGE_OPSGENIE, config->description);
        add_request(state, "POST", send_url_join(attempt->arena, config->api_url, STR("v2/alerts")),
                    create_body(attempt, config, &render, alias, message, description));
        if (config->update_alerts) {
            add_request(state, "PUT", alert_url(attempt, config, alias, "message"),
                        update_body(attempt, "message", message));
            add_request(state, "PUT", alert_url(attempt, config, alias, "description"),
                        update_body(attempt, "description", description));
        }
    } else {
        add_request(state, "POST", alert_url(attempt, config, alias, "close"),
                    body_with_member(attempt, "source",
                                     send_short_text(&render, config->source, SOURCE_RUNES_MAX)));
    }

    /* The key is a template. One that comes from a file is trimmed after it has been rendered. */
    struct str key = config->api_key;
    if (!send_secret(attempt, &key, config->api_key_file, /*trim=*/false, "read key_file error",
                     why))
        return false;
    state->api_key = send_required(&render, key);
    if (config->api_key.n == 0)
        state->api_key = str_trim(state->api_key);

    if (render.failed)
        send_template_failed(why, &render, "templating error: ");
    return !render.failed;
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct opsgenie_config *config = attempt->config;
    struct opsgenie_state *state = attempt->memory;
    if (res) {
        enum send_outcome outcome = send_check_status(res, /*retry_code=*/429, res->body, why);
        if (outcome != SEND_DONE || state->sent_count == state->requests_count)
            return outcome;
    } else {
        state = ARENA_NEW(attempt->arena, struct opsgenie_state);
        attempt->memory = state;
        if (!build_requests(attempt, config, state, why))
            return SEND_FAIL;
    }

    const struct request *request = &state->requests[state->sent_count++];
    send_post_json(attempt, next, request->url, request->body);
    next->method = request->method;
    send_header(next, STR("Authorization"),
                arena_printf(attempt->arena, "GenieKey %.*s", STR_ARG(state->api_key)));
    return SEND_REQUEST;
}

/* ---- The actionable message style ---- */

static struct str styled_title(struct send_render *render)
{
    return send_styled_title_in(render, MESSAGE_PLAIN, MESSAGE_RUNES_MAX);
}

/* The description repeats the title, which may have been shortened. */
static struct str styled_text(struct send_render *render)
{
    return send_styled_text(render, MESSAGE_OPSGENIE, /*title=*/STR_EMPTY);
}

static const struct styled_field styled_fields[] = {
    { TEMPLATE("message"), styled_title },
    { TEMPLATE("description"), styled_text },
    { 0 },
};

const struct receiver_type opsgenie_type = {
    .bind =
        RECEIVER_TYPE(struct opsgenie_config, fields, .title = "opsgenie_configs", .check = check),
    .name = "opsgenie",
    .opens_incidents = true,
    .styled_fields = styled_fields,
    .substitute_fields = styled_fields,
    .finish = finish,
    .step = step,
};
