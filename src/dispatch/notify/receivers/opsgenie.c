/* Opsgenie integration: creates an alert and optionally updates its message and description, or
 * closes the alert. All requests, at most three, are built before the first is sent. They are sent
 * in order, and a failure ends the attempt. */
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"
#include "model/template/template.h"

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
    BIND_TYPE("opsgenie.OpsGenieConfigResponder", struct opsgenie_responder, responder_fields,
              .title = "responders");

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
              "Teams, users, escalations and schedules to notify.", &responder_bind,
              .go_type = "[]opsgenie.OpsGenieConfigResponder"),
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
    receiver_inherit_members(&c->api_key, &c->api_key_file, global->opsgenie_api_key,
                             global->opsgenie_api_key_file);
    if (c->api_key.n == 0 && c->api_key_file.n == 0)
        return err_set(err, ERR_INVALID,
                       "no global OpsGenie API Key set either inline or in a file");
    return true;
}

/* ---- Sending ---- */

#define MESSAGE_RUNES_MAX 130
#define REQUESTS_MAX      3

struct request {
    struct str method, url, body;
};
struct opsgenie_state {
    struct str key; /* The API key. */
    struct request v[REQUESTS_MAX];
    size_t n, sent;
};

static void add_request(struct opsgenie_state *m, const char *method, struct str url,
                        struct str body)
{
    ASSERT(m->n < REQUESTS_MAX);
    m->v[m->n++] = (struct request){ str_c(method), url, body };
}

/* ---- the new alert ---- */

/* Writes the common labels, overridden by the configured details. */
static void write_details(struct json_writer *w, const struct opsgenie_config *c,
                          struct send_render *r)
{
    struct labels common = r->data.common_labels;
    size_t i = 0, k = 0;

    jw_key_object(w, STR("details"));
    while (i < common.n || k < c->details.n) {
        int order = i == common.n       ? 1
                    : k == c->details.n ? -1
                                        : str_cmp(common.v[i].name, c->details.v[k].key);
        if (order < 0) {
            jw_kv(w, common.v[i].name, common.v[i].value);
            i++;
        } else {
            jw_kv(w, c->details.v[k].key, send_text(r, c->details.v[k].value));
            i += order == 0;
            k++;
        }
    }
    jw_object_end(w);
}

static void write_responder(struct json_writer *w, const struct opsgenie_responder *p)
{
    jw_object(w);
    jw_optional(w, STR("id"), p->id);
    jw_optional(w, STR("name"), p->name);
    jw_optional(w, STR("username"), p->username);
    jw_kv(w, STR("type"), p->type);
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

static void write_responders(struct json_writer *w, const struct opsgenie_config *c,
                             struct send_render *r)
{
    struct json_writer *items = send_json(r->at);
    for (size_t i = 0; i < c->responders_count; i++) {
        const struct opsgenie_responder *p = &c->responders[i];
        struct opsgenie_responder out = { send_text(r, p->id), send_text(r, p->name),
                                          send_text(r, p->username), send_text(r, p->type) };
        if (out.id.n == 0 && out.name.n == 0 && out.username.n == 0)
            continue;

        if (!str_eq(out.type, STR("teams"))) {
            write_responder(items, &out);
            continue;
        }

        struct str rest = str_trim(out.name), name;
        while (next_part(&rest, &name))
            write_responder(items,
                            &(struct opsgenie_responder){ .name = name, .type = STR("team") });
    }

    jw_items(w, STR("responders"), items);
}

static void write_parts(struct json_writer *w, const char *key, struct send_render *r,
                        struct str text)
{
    struct json_writer *items = send_json(r->at);
    struct str rest = str_trim(send_text(r, text)), part;
    while (next_part(&rest, &part))
        jw_str(items, part);
    jw_items(w, str_c(key), items);
}

static struct str create_body(struct send_attempt *at, const struct opsgenie_config *c,
                              struct send_render *r, struct str alias, struct str message,
                              struct str description)
{
    struct json_writer *w = send_object(at);
    jw_kv(w, STR("alias"), alias);
    jw_kv(w, STR("message"), message);
    jw_optional(w, STR("description"), description);
    write_details(w, c, r);
    jw_kv(w, STR("source"), send_text(r, c->source));
    write_responders(w, c, r);
    write_parts(w, "tags", r, c->tags);
    jw_optional(w, STR("note"), send_text(r, c->note));
    jw_optional(w, STR("priority"), send_text(r, c->priority));
    jw_optional(w, STR("entity"), send_text(r, c->entity));
    write_parts(w, "actions", r, c->actions);
    return send_object_end(at, w);
}

/* ---- all requests ---- */

static struct str one_member(struct send_attempt *at, const char *key, struct str value,
                             bool always)
{
    return always || value.n > 0
               ? arena_printf(at->arena, "{\"%s\":%s}\n", key, send_quote(at, value))
               : STR("{}\n");
}

static struct str alert_url(struct send_attempt *at, const struct opsgenie_config *c,
                            struct str alias, const char *what)
{
    return send_url_join(
        at->arena, c->api_url,
        arena_printf(at->arena, "v2/alerts/%.*s/%s?identifierType=alias", STR_ARG(alias), what));
}

static bool build_requests(struct send_attempt *at, const struct opsgenie_config *c,
                           struct opsgenie_state *m, struct send_error *why)
{
    struct send_render r;
    send_render_init(&r, at, 0);
    struct str alias = send_group_id(at);

    if (send_is_firing(at)) {
        struct str message =
            send_cut_runes(at, send_text(&r, c->message), MESSAGE_RUNES_MAX, "message");
        struct str description = send_text(&r, c->description);
        add_request(m, "POST", send_url_join(at->arena, c->api_url, STR("v2/alerts")),
                    create_body(at, c, &r, alias, message, description));
        if (c->update_alerts) {
            add_request(m, "PUT", alert_url(at, c, alias, "message"),
                        one_member(at, "message", message, false));
            add_request(m, "PUT", alert_url(at, c, alias, "description"),
                        one_member(at, "description", description, false));
        }
    } else {
        add_request(m, "POST", alert_url(at, c, alias, "close"),
                    one_member(at, "source", send_text(&r, c->source), true));
    }

    struct str key = c->api_key;
    if (!send_secret(at, &key, c->api_key_file, false, "read key_file error", why))
        return false;
    m->key = send_text(&r, key);
    if (c->api_key.n == 0)
        m->key = str_trim(m->key);

    if (r.failed)
        send_template_failed(why, &r, "templating error: ");
    return !r.failed;
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct opsgenie_config *c = at->config;
    struct opsgenie_state *m = at->memory;
    if (res) {
        enum send_outcome outcome = send_check_status(res, 429, res->body, why);
        if (outcome != SEND_DONE || m->sent == m->n)
            return outcome;
    } else {
        at->memory = m = ARENA_NEW(at->arena, struct opsgenie_state);
        if (!build_requests(at, c, m, why))
            return SEND_FAIL;
    }

    const struct request *q = &m->v[m->sent++];
    send_post_json(at, next, q->url, q->body);
    next->method = q->method;
    send_header(next, STR("Authorization"),
                arena_printf(at->arena, "GenieKey %.*s", STR_ARG(m->key)));
    return SEND_REQUEST;
}

const struct receiver_type opsgenie_type = {
    .bind = RECEIVER_TYPE("opsgenie.plain", struct opsgenie_config, fields,
                          .title = "opsgenie_configs", .check = check),
    .name = "opsgenie",
    .finish = finish,
    .step = step,
};
