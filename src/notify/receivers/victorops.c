/* VictorOps (Splunk On-Call) integration: posts one event to a URL that contains the API key and
 * the routing key. */
#include "base/json/pick.h"
#include "base/url/url.h"
#include "notify/receivers_config.h"
#include "notify/send.h"

/* ---- Configuration ---- */

struct victorops_config {
    struct receiver_common common;
    struct str api_key, api_key_file; /* Secret. If both are set, the inline key is used. */
    struct str api_url;               /* Ends with '/'. */
    struct str routing_key, message_type, state_message, entity_display_name,
        monitoring_tool;          /* Templates. */
    struct str_map custom_fields; /* Templates. */
};

#define TEMPLATE(name) "{{ template \"victorops.default." name "\" . }}"

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct victorops_config, "true"),
    RECEIVER_HTTP_CONFIG(struct victorops_config),
    BIND_SECRET(struct victorops_config, api_key, "api_key", "Key of the API.", .inherit = true),
    BIND_STR(struct victorops_config, api_key_file, "api_key_file", "File of the key.",
             .inherit = true),
    BIND_SCALAR(struct victorops_config, api_url, "api_url", "API of Splunk On-Call.",
                &http_url_scalar, .inherit = true, .always = true),
    BIND_STR(struct victorops_config, routing_key, "routing_key", "Team to route to.",
             .templated = true, .always = true,
             .required = "missing Routing key in VictorOps config"),
    BIND_STR(struct victorops_config, message_type, "message_type", "CRITICAL, WARNING or INFO.",
             .templated = true, .always = true, .fallback = "CRITICAL"),
    BIND_STR(struct victorops_config, state_message, "state_message", "Text.", .templated = true,
             .always = true, .fallback = TEMPLATE("state_message")),
    BIND_STR(struct victorops_config, entity_display_name, "entity_display_name", "Headline.",
             .templated = true, .always = true, .fallback = TEMPLATE("entity_display_name")),
    BIND_STR(struct victorops_config, monitoring_tool, "monitoring_tool", "Name of the sender.",
             .templated = true, .always = true, .fallback = TEMPLATE("monitoring_tool")),
    BIND_STR_MAP(struct victorops_config, custom_fields, "custom_fields",
                 "Further fields of the message.", .templated = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    static const struct str reserved[] = {
        STR_INIT("routing_key"),         STR_INIT("message_type"),    STR_INIT("state_message"),
        STR_INIT("entity_display_name"), STR_INIT("monitoring_tool"), STR_INIT("entity_id"),
        STR_INIT("entity_state"),
    };
    const struct victorops_config *c = object;
    (void)b;

    if (!receiver_pair(c->api_key, "api_key", c->api_key_file, "api_key_file", err))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (str_map_has(&c->custom_fields, reserved[i]))
            return err_set_key(
                err, "custom_fields",
                "victorOps config contains custom field %.*s which cannot be used as it "
                "conflicts with the "
                "fixed/static fields",
                STR_ARG(reserved[i]));
    return true;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct victorops_config *c = config;
    receiver_inherit_http(&c->common, global);
    if (!receiver_inherit_url(&c->api_url, global->victorops_api_url, "no global VictorOps URL set",
                              err))
        return false;
    c->api_url = receiver_url_with_slash(a, c->api_url);

    receiver_inherit_pair(&c->api_key, &c->api_key_file, global->victorops_api_key,
                          global->victorops_api_key_file);
    if (c->api_key.n == 0 && c->api_key_file.n == 0)
        return err_set(err, ERR_INVALID, "no global VictorOps API Key set");
    return true;
}

/* ---- Sending ---- */

/* The limit and the message types are from the "Incident fields glossary" of Splunk On-Call. */
#define STATE_MESSAGE_RUNES_MAX 20480

static struct str message_type(struct send_attempt *attempt, struct str configured)
{
    if (!send_is_firing(attempt))
        return STR("RECOVERY");
    bool known = str_eq(configured, STR("INFO")) || str_eq(configured, STR("WARNING")) ||
                 str_eq(configured, STR("CRITICAL"));
    return known ? configured : STR("CRITICAL");
}

static struct str build_body(struct send_attempt *attempt, const struct victorops_config *config,
                             struct send_render *render)
{
    struct str type = message_type(attempt, send_text(render, config->message_type));
    struct str state = send_cut_runes(attempt, send_text(render, config->state_message),
                                      STATE_MESSAGE_RUNES_MAX, "state_message");
    const struct str_pair fixed[] = {
        { STR("message_type"), type },
        { STR("entity_id"), send_group_id(attempt) },
        { STR("entity_display_name"), send_text(render, config->entity_display_name) },
        { STR("state_message"), state },
        { STR("monitoring_tool"), send_text(render, config->monitoring_tool) },
    };

    size_t count = config->custom_fields.n + ARRAY_LEN(fixed);
    struct str_pair *members = arena_alloc_array(attempt->arena, count, sizeof *members);
    memcpy(members, fixed, sizeof fixed);
    for (size_t i = 0; i < config->custom_fields.n; i++)
        members[ARRAY_LEN(fixed) + i] =
            (struct str_pair){ config->custom_fields.v[i].key,
                               send_text(render, config->custom_fields.v[i].value) };
    str_map_sort(members, count);

    struct json_writer *w = send_object(attempt);
    for (size_t i = 0; i < count; i++)
        jw_kv(w, members[i].key, members[i].value);
    return send_object_end(attempt, w);
}

/* Escapes s as a URL path, keeping slashes. */
static struct str escape_path(struct arena *arena, struct str s)
{
    struct http_url url = { .path = s };
    struct buf b = { 0 };
    http_url_escaped_path(&b, &url);
    return arena_str_take(arena, &b);
}

/* The body states the result ("Expected Responses" in the guide to the REST endpoint). */
static enum send_outcome check_response(struct send_attempt *attempt,
                                        const struct send_response *res, struct send_error *why)
{
    const enum send_outcome outcome = send_check_status(res, /*retry_code=*/0, res->body, why);
    struct str result = STR_EMPTY, message = STR_EMPTY;
    const struct json_pick members[] = {
        { "result", .text = &result, .lenient = true },
        { "message", .text = &message, .lenient = true },
        { 0 },
    };
    if (outcome != SEND_DONE ||
        !json_pick(attempt->arena, res->body, members, &(struct err){ 0 }) ||
        !str_eq(result, STR("failure")))
        return outcome;
    send_fail(why, SEND_REASON_CLIENT, "error response from VictorOps: %.*s", STR_ARG(message));
    err_add_cause(&why->err, ERR_CAUSE_SERVICE_REJECTED);
    return SEND_FAIL;
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct victorops_config *config = attempt->config;
    if (res)
        return check_response(attempt, res, why);

    struct send_render render;
    struct str key = config->api_key;
    send_render_init(&render, attempt, /*alerts_max=*/0);
    if (!send_secret(attempt, &key, config->api_key_file, /*trim=*/true,
                     "failed to read API key from file", why))
        return SEND_FAIL;

    struct str routing_key = send_text(&render, config->routing_key);
    if (render.failed)
        return send_template_failed(why, &render, "templating error: ");
    struct str body = build_body(attempt, config, &render);
    if (render.failed)
        return send_retry(why, SEND_REASON_OTHER, "templating error: %s", render.err.text);

    struct str path =
        escape_path(attempt->arena,
                    arena_concat(attempt->arena, (struct str[]){ key, STR("/"), routing_key }, 3));
    send_post_json(attempt, next, send_url_join(attempt->arena, config->api_url, path), body);
    next->secret_url = true;
    return SEND_REQUEST;
}

const struct receiver_type victorops_type = {
    .bind = RECEIVER_TYPE(struct victorops_config, fields, .title = "victorops_configs",
                          .check = check),
    .name = "victorops",
    .opens_incidents = true,
    .reads_success = true,
    .finish = finish,
    .step = step,
};
