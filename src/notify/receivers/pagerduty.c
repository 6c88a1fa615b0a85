/* PagerDuty integration: sends one event through Events API v2, or through v1 if a service key is
 * configured. */
#include "base/json/pick.h"
#include "base/log.h"
#include "notify/receivers_config.h"
#include "notify/send.h"
#include "notify/substitute.h"

#include <stdlib.h>

/* ---- Configuration ---- */

struct pagerduty_image {
    struct str src, alt, href; /* Templates. */
};
struct pagerduty_link {
    struct str href, text; /* Templates. */
};
struct pagerduty_config {
    struct receiver_common common;

    /* Secret templates. */
    struct str service_key, service_key_file, routing_key, routing_key_file;
    struct str url;
    struct str client, client_url, description; /* Templates. */
    const struct yaml_node *details; /* Templates, including the defaults; sorted by key. */
    struct pagerduty_image *images;
    size_t images_count;
    struct pagerduty_link *links;
    size_t links_count;
    struct str source, severity, class_, component, group; /* Templates. */
    int64_t timeout_ns;
};

#define DESCRIPTION_DEFAULT "{{ template \"pagerduty.default.description\" .}}"
#define TEMPLATE(name)      "{{ template \"pagerduty.default." name "\" . }}"

/* ---- Details ---- */

static int detail_cmp(const void *a, const void *b)
{
    return str_cmp(((const struct yaml_pair *)a)->key->text,
                   ((const struct yaml_pair *)b)->key->text);
}

static const struct yaml_node *text_node(struct arena *a, struct str text)
{
    struct yaml_node *n = ARENA_NEW(a, struct yaml_node);
    *n = (struct yaml_node){ .kind = YAML_STRING, .text = text };
    return n;
}

/* Returns the configured details plus each default key that is missing, sorted by key. */
static const struct yaml_node *with_defaults(struct arena *a, const struct yaml_node *given)
{
    static const struct str_pair defaults[] = {
        { STR_INIT("firing"), STR_INIT("{{ .Alerts.Firing | toJson }}") },
        { STR_INIT("resolved"), STR_INIT("{{ .Alerts.Resolved | toJson }}") },
        { STR_INIT("num_firing"), STR_INIT("{{ .Alerts.Firing | len }}") },
        { STR_INIT("num_resolved"), STR_INIT("{{ .Alerts.Resolved | len }}") },
    };
    size_t count = given ? given->n : 0;
    struct yaml_pair *pairs = arena_alloc_array(a, count + ARRAY_LEN(defaults), sizeof *pairs);
    if (count)
        memcpy(pairs, given->pairs, count * sizeof *pairs);

    for (size_t i = 0; i < ARRAY_LEN(defaults); i++)
        if (!yaml_get(given, defaults[i].key))
            pairs[count++] = (struct yaml_pair){ .key = text_node(a, defaults[i].key),
                                                 .value = text_node(a, defaults[i].value) };

    qsort(pairs, count, sizeof *pairs, detail_cmp);
    struct yaml_node *mapping = ARENA_NEW(a, struct yaml_node);
    *mapping = (struct yaml_node){ .kind = YAML_MAPPING, .n = count, .pairs = pairs };
    return mapping;
}

/* ---- Images, links ---- */

static const struct bind image_fields[] = {
    BIND_STR(struct pagerduty_image, src, "src", "URL of the image.", .templated = true),
    BIND_STR(struct pagerduty_image, alt, "alt", "Alternative text of the image.",
             .templated = true),
    BIND_STR(struct pagerduty_image, href, "href", "Link of the image.", .templated = true),
};
static const struct bind_type image_bind =
    BIND_TYPE(struct pagerduty_image, image_fields, .title = "images");

static const struct bind link_fields[] = {
    BIND_STR(struct pagerduty_link, href, "href", "URL.", .templated = true),
    BIND_STR(struct pagerduty_link, text, "text", "Text of the link.", .templated = true),
};
static const struct bind_type link_bind =
    BIND_TYPE(struct pagerduty_link, link_fields, .title = "links");

/* ---- The receiver ---- */

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct pagerduty_config, "true"),
    RECEIVER_HTTP_CONFIG(struct pagerduty_config),
    BIND_SECRET(struct pagerduty_config, service_key, "service_key", "Key of a v1 integration.",
                .templated = true),
    BIND_STR(struct pagerduty_config, service_key_file, "service_key_file", "File of the v1 key."),
    BIND_SECRET(struct pagerduty_config, routing_key, "routing_key", "Key of a v2 integration.",
                .templated = true),
    BIND_STR(struct pagerduty_config, routing_key_file, "routing_key_file", "File of the v2 key."),
    BIND_SCALAR(struct pagerduty_config, url, "url", "API of PagerDuty.", &http_url_scalar,
                .inherit = true),
    BIND_STR(struct pagerduty_config, client, "client", "Name of the sender.", .templated = true,
             .fallback = TEMPLATE("client")),
    BIND_STR(struct pagerduty_config, client_url, "client_url", "Backlink to the sender.",
             .templated = true, .fallback = TEMPLATE("clientURL")),
    BIND_STR(struct pagerduty_config, description, "description", "What the incident is about.",
             .templated = true, .fallback = DESCRIPTION_DEFAULT),
    BIND_TREE(struct pagerduty_config, details, "details",
              "Key and value pairs with further detail.", .templated = true, .is_mapping = true),
    BIND_LIST(struct pagerduty_config, images, "images", "Images to attach.", &image_bind),
    BIND_LIST(struct pagerduty_config, links, "links", "Links to attach.", &link_bind),
    BIND_STR(struct pagerduty_config, source, "source",
             "Location of the affected system. Defaults to `client`.", .templated = true),
    BIND_STR(struct pagerduty_config, severity, "severity", "Severity; `error` if absent.",
             .templated = true),
    BIND_STR(struct pagerduty_config, class_, "class", "Class of the event.", .templated = true),
    BIND_STR(struct pagerduty_config, component, "component", "Affected part.", .templated = true),
    BIND_STR(struct pagerduty_config, group, "group", "Group of sources.", .templated = true),
    BIND_GO_NS(struct pagerduty_config, timeout_ns, "timeout", "Bound of one attempt; 0: none.",
               .always = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    struct pagerduty_config *c = object;
    if (c->routing_key.n + c->service_key.n + c->routing_key_file.n + c->service_key_file.n == 0)
        return err_set(err, ERR_INVALID, "missing service or routing key in PagerDuty config");
    if (!receiver_pair(c->routing_key, "routing_key", c->routing_key_file, "routing_key_file",
                       err) ||
        !receiver_pair(c->service_key, "service_key", c->service_key_file, "service_key_file", err))
        return false;

    if (c->source.n == 0)
        c->source = c->client;
    c->details = with_defaults(b->arena, c->details);
    return true;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct pagerduty_config *c = config;
    (void)a;
    receiver_inherit_http(&c->common, global);
    return receiver_inherit_url(&c->url, global->pagerduty_url, "no global PagerDuty URL set", err);
}

/* ---- Sending ---- */

#define SUMMARY_RUNES_MAX 1024
#define BODY_BYTES_MAX    512000
#define V1_URL            "https://events.pagerduty.com/generic/2010-04-15/create_event.json"
#define DETAILS_REMOVED                                                                            \
    "{\"error\":\"Custom details have been removed because the original event exceeds the "        \
    "maximum size of 512KB\"}"

static bool is_v1(const struct pagerduty_config *config)
{
    return config->service_key.n > 0 || config->service_key_file.n > 0;
}

/* ---- The event ---- */

struct event {
    struct send_render render;
    struct json_writer *writer;
    struct str key;     /* The service key or routing key. */
    struct str details; /* The rendered details, as a JSON object. */
    size_t details_at;  /* Offset of the details in the body. */
};

/* Writes a detail of a substitute, unless it is empty or JSON cannot represent it. */
static void write_optional_detail(struct json_writer *w, struct send_render *render,
                                  const struct yaml_pair *detail)
{
    struct json_writer *value = send_json(render->attempt);
    const bool ok = send_tree_json(render, detail->value, value, &(struct err){ 0 });
    const struct str json = send_json_take(render->attempt, value);
    if (ok && !str_eq(json, STR("null"))) {
        jw_key(w, detail->key->text);
        jw_raw(w, json);
    }
}

static bool render_details(struct send_attempt *attempt, const struct pagerduty_config *config,
                           struct event *event, struct err *err)
{
    struct json_writer *w = send_json(attempt);
    bool ok = true;
    jw_object(w);
    for (size_t i = 0; ok && i < config->details->n; i++) {
        const struct yaml_pair *detail = &config->details->pairs[i];
        if (!attempt->is_substitute) {
            jw_key(w, detail->key->text);
            ok = send_tree_json(&event->render, detail->value, w, err);
        } else if (!str_eq(detail->key->text, STR("message"))) {
            write_optional_detail(w, &event->render, detail);
        }
    }

    const bool has_own_message =
        !attempt->is_substitute && yaml_get(config->details, STR("message"));
    if (!ok)
        send_record_fault(attempt, CONTENT_TEMPLATE_ERROR, "details: %s", err->text);
    else if (attempt->is_actionable && !has_own_message)
        jw_kv(w, STR("message"),
              send_styled_text(&event->render, MESSAGE_BRIEF, config->description));
    jw_object_end(w);
    event->details = send_json_take(attempt, w);
    return ok;
}

static void write_details(struct event *event, struct str key)
{
    jw_key(event->writer, key);
    event->details_at = event->writer->out->n;
    jw_raw(event->writer, event->details);
}

/* Returns body with the details replaced by a notice, for events that exceed the size limit. */
static struct str without_details(struct send_attempt *attempt, const struct event *event,
                                  struct str body)
{
    const struct str parts[] = { str_sub(body, 0, event->details_at), STR(DETAILS_REMOVED),
                                 str_from(body, event->details_at + event->details.n) };
    log_warn("Dropped the details of a PagerDuty event that exceeds the size limit",
             LOG_CSTR("integration", attempt->type->name),
             LOG_STR("group_key", attempt->notification->group_key),
             LOG_INT("original_size", body.n));
    return arena_concat(attempt->arena, parts, ARRAY_LEN(parts));
}

static void write_v1(struct send_attempt *attempt, const struct pagerduty_config *config,
                     struct event *event)
{
    struct send_render *render = &event->render;
    struct json_writer *w = event->writer;
    struct str description = send_cut_runes(attempt, send_text(render, config->description),
                                            SUMMARY_RUNES_MAX, "description");
    event->key = send_required(render, event->key);

    jw_kv(w, STR("service_key"), event->key);
    jw_kv(w, STR("incident_key"), send_group_id(attempt));
    jw_kv(w, STR("event_type"), send_is_firing(attempt) ? STR("trigger") : STR("resolve"));
    send_json_optional(w, STR("description"), description);
    jw_kv(w, STR("event_action"), STR_EMPTY);
    jw_key(w, STR("payload"));
    jw_null(w);

    if (send_is_firing(attempt)) {
        send_json_optional(w, STR("client"), send_text(render, config->client));
        send_json_optional(w, STR("client_url"), send_text(render, config->client_url));
    }
    write_details(event, STR("details"));
}

static void write_link(struct json_writer *w, struct str href, struct str text)
{
    jw_object(w);
    jw_kv(w, STR("href"), href);
    jw_kv(w, STR("text"), text);
    jw_object_end(w);
}

/* Writes the images and links, omitting those whose URL is empty. */
static void write_images_and_links(struct json_writer *w, const struct pagerduty_config *config,
                                   struct send_render *render)
{
    struct json_writer *images = send_json(render->attempt), *links = send_json(render->attempt);
    for (size_t i = 0; i < config->images_count; i++) {
        struct str src = send_link(render, config->images[i].src),
                   alt = send_text(render, config->images[i].alt);
        struct str href = send_link(render, config->images[i].href);

        /* The Events API requires HTTPS for images. */
        if (src.n == 0 || (render->attempt->is_substitute && !str_starts(src, STR("https:"))))
            continue;
        jw_object(images);
        jw_kv(images, STR("src"), src);
        jw_kv(images, STR("alt"), alt);
        jw_kv(images, STR("href"), href);
        jw_object_end(images);
    }

    for (size_t i = 0; i < config->links_count; i++) {
        struct str href = send_link(render, config->links[i].href),
                   text = send_text(render, config->links[i].text);
        if (href.n > 0)
            write_link(links, href, text);
    }
    if (render->attempt->is_actionable) {
        const struct message *message = send_styled_message(render);
        for (size_t i = 0; i < MESSAGE_LINKS; i++)
            if (message->links[i].url.n > 0)
                write_link(links, message->links[i].url, message->links[i].label);
    }

    send_json_items(w, STR("images"), images);
    send_json_items(w, STR("links"), links);
}

/* The Events API rejects a blank source, so a substitute then has the default one. */
static struct str render_source(struct send_render *render, const struct pagerduty_config *config)
{
    const struct str source = send_text(render, config->source);
    return render->attempt->is_substitute && str_trim(source).n == 0 ? STR("Alertmanager") : source;
}

static struct str render_severity(struct send_render *render, const struct pagerduty_config *config)
{
    static const struct str levels[] = { STR_INIT("critical"), STR_INIT("error"),
                                         STR_INIT("warning"), STR_INIT("info") };
    return send_level(render, config->severity, (struct str_list){ levels, ARRAY_LEN(levels) },
                      STR("error"));
}

static void write_v2(struct send_attempt *attempt, const struct pagerduty_config *config,
                     struct event *event)
{
    struct send_render *render = &event->render;
    struct json_writer *w = event->writer;
    event->key = send_required(render, event->key);
    jw_kv(w, STR("routing_key"), event->key);
    jw_kv(w, STR("dedup_key"), send_group_id(attempt));
    jw_kv(w, STR("event_action"), send_is_firing(attempt) ? STR("trigger") : STR("resolve"));

    jw_key_object(w, STR("payload"));
    jw_kv(w, STR("summary"),
          send_cut_runes(attempt, send_text(render, config->description), SUMMARY_RUNES_MAX,
                         "summary"));
    jw_kv(w, STR("source"), render_source(render, config));
    jw_kv(w, STR("severity"), render_severity(render, config));
    send_json_optional(w, STR("class"), send_text(render, config->class_));
    send_json_optional(w, STR("component"), send_text(render, config->component));
    send_json_optional(w, STR("group"), send_text(render, config->group));
    write_details(event, STR("custom_details"));
    jw_object_end(w);

    send_json_optional(w, STR("client"), send_text(render, config->client));
    send_json_optional(w, STR("client_url"), send_text(render, config->client_url));
    write_images_and_links(w, config, render);
}

/* ---- The response ---- */

/* Appends a comma and one element of the response's errors. */
static void read_error(struct json_reader *r, void *errors)
{
    struct str error;
    buf_byte(errors, ',');
    if (jr_str(r, &error))
        buf_str(errors, error);
}

/* Returns "message: error,error" from a JSON response. Only status 400 has such details. */
static struct str error_detail(struct send_attempt *attempt, const struct send_response *res)
{
    struct str message = STR_EMPTY, detail = STR_EMPTY;
    struct buf errors = { 0 };
    const struct json_pick members[] = {
        { "message", .text = &message },
        { "errors", .element = read_error, .arg = &errors },
        { 0 },
    };
    if (res->status == 400 && json_pick(attempt->arena, res->body, members, &(struct err){ 0 }))
        detail = arena_printf(attempt->arena, "%.*s: %.*s", STR_ARG(message),
                              STR_ARG(str_from(buf_view(&errors), 1)));
    buf_deinit(&errors);
    return detail;
}

static enum send_outcome check_response(struct send_attempt *attempt,
                                        const struct pagerduty_config *config,
                                        const struct send_response *res, struct send_error *why)
{
    if (!res->arrived) {
        const enum send_outcome outcome =
            send_transport_failed(res, why, "pagerduty", config->timeout_ns);
        why->reason = res->timed_out ? SEND_REASON_DEADLINE : SEND_REASON_REQUEST;
        err_wrap(&why->err, is_v1(config) ? "failed to post message to PagerDuty v1"
                                          : "failed to post message to PagerDuty");
        return outcome;
    }

    /* Version 1 of the API signals rate limiting with status 403. */
    return send_check_status(res, is_v1(config) ? 403 : 429, error_detail(attempt, res), why);
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct pagerduty_config *config = attempt->config;
    bool uses_v1 = is_v1(config);
    struct event event = { .key = uses_v1 ? config->service_key : config->routing_key };
    struct err err = { 0 };
    if (res)
        return check_response(attempt, config, res, why);

    send_render_init(&event.render, attempt, /*alerts_max=*/0);

    /* A detail far above the limit is dropped unparsed. Its tree could exhaust the memory. */
    event.render.yaml_bytes_max = 4 * BODY_BYTES_MAX;
    if (!render_details(attempt, config, &event, &err))
        return send_fail(why, SEND_REASON_TEMPLATE, "failed to render details: %s", err.text);

    const char *key_kind = uses_v1 ? "service" : "routing";
    if (event.key.n == 0 &&
        !send_read_file(attempt, uses_v1 ? config->service_key_file : config->routing_key_file,
                        /*trim=*/true, &event.key, &err)) {
        send_fail(why, SEND_REASON_FILE_READ, "failed to read %s key from file: %s", key_kind,
                  err.text);
        err_add_cause(&why->err, err.cause);
        return SEND_FAIL;
    }

    event.writer = send_object(attempt);
    if (uses_v1)
        write_v1(attempt, config, &event);
    else
        write_v2(attempt, config, &event);
    struct str body = send_object_end(attempt, event.writer);
    if (event.render.failed)
        return send_fail(why, SEND_REASON_TEMPLATE, "failed to template PagerDuty v%d message: %s",
                         uses_v1 ? 1 : 2, event.render.err.text);
    if (event.key.n == 0)
        return send_fail(why, SEND_REASON_CONFIG, "%s key cannot be empty", key_kind);

    send_post_json(attempt, next, uses_v1 ? STR(V1_URL) : config->url,
                   body.n > BODY_BYTES_MAX ? without_details(attempt, &event, body) : body);
    next->secrets[0] = event.key;
    next->timeout_ms = config->timeout_ns / 1000000;
    return SEND_REQUEST;
}

/* ---- The actionable message style ---- */

static const struct styled_field styled_fields[] = {
    { DESCRIPTION_DEFAULT, send_styled_title },
    { TEMPLATE("clientURL"), send_styled_link },
    { 0 },
};

const struct receiver_type pagerduty_type = {
    .bind = RECEIVER_TYPE(struct pagerduty_config, fields, .title = "pagerduty_configs",
                          .check = check),
    .name = "pagerduty",
    .opens_incidents = true,
    .styled_fields = styled_fields,
    .substitute_fields = styled_fields,
    .finish = finish,
    .step = step,
};
