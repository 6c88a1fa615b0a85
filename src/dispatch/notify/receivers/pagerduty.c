/* PagerDuty integration: sends one event through Events API v2, or through v1 if a service key is
 * configured. */
#include "base/log.h"
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"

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

#define TEMPLATE(name) "{{ template \"pagerduty.default." name "\" . }}"

/* ---- details ---- */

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
    size_t n = given ? given->n : 0;
    struct yaml_pair *v = arena_alloc_array(a, n + ARRAY_LEN(defaults), sizeof *v);
    if (n)
        memcpy(v, given->pairs, n * sizeof *v);

    for (size_t i = 0; i < ARRAY_LEN(defaults); i++)
        if (!yaml_get(given, defaults[i].key))
            v[n++] = (struct yaml_pair){ .key = text_node(a, defaults[i].key),
                                         .value = text_node(a, defaults[i].value) };

    qsort(v, n, sizeof *v, detail_cmp);
    struct yaml_node *all = ARENA_NEW(a, struct yaml_node);
    *all = (struct yaml_node){ .kind = YAML_MAPPING, .n = n, .pairs = v };
    return all;
}

/* ---- images, links ---- */

static const struct bind image_fields[] = {
    BIND_STR(struct pagerduty_image, src, "src", "URL of the image.", .templated = true),
    BIND_STR(struct pagerduty_image, alt, "alt", "Alternative text of the image.",
             .templated = true),
    BIND_STR(struct pagerduty_image, href, "href", "Link of the image.", .templated = true),
};
static const struct bind_type image_bind =
    BIND_TYPE("pagerduty.PagerdutyImage", struct pagerduty_image, image_fields, .title = "images");

static const struct bind link_fields[] = {
    BIND_STR(struct pagerduty_link, href, "href", "URL.", .templated = true),
    BIND_STR(struct pagerduty_link, text, "text", "Text of the link.", .templated = true),
};
static const struct bind_type link_bind =
    BIND_TYPE("pagerduty.PagerdutyLink", struct pagerduty_link, link_fields, .title = "links");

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
             .templated = true, .fallback = "{{ template \"pagerduty.default.description\" .}}"),
    BIND_TREE(struct pagerduty_config, details, "details",
              "Key and value pairs with further detail.", .templated = true,
              .go_type = "map[string]interface {}"),
    BIND_LIST(struct pagerduty_config, images, "images", "Images to attach.", &image_bind,
              .go_type = "[]pagerduty.PagerdutyImage"),
    BIND_LIST(struct pagerduty_config, links, "links", "Links to attach.", &link_bind,
              .go_type = "[]pagerduty.PagerdutyLink"),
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

static bool is_v1(const struct pagerduty_config *c)
{
    return c->service_key.n > 0 || c->service_key_file.n > 0;
}

/* ---- the event ---- */

struct event {
    struct send_render render;
    struct json_writer *w;
    struct str key, details;
    size_t details_at; /* Offset of the details in the body. */
};

static bool render_details(struct send_attempt *at, const struct pagerduty_config *c,
                           struct event *e, struct err *err)
{
    struct json_writer *w = send_json(at);
    bool ok = true;
    jw_object(w);
    for (size_t i = 0; ok && i < c->details->n; i++) {
        jw_key(w, c->details->pairs[i].key->text);
        ok = send_tree_json(&e->render, c->details->pairs[i].value, w, err);
    }
    jw_object_end(w);
    e->details = send_json_take(at, w);
    return ok;
}

static void write_details(struct event *e, struct str key)
{
    jw_key(e->w, key);
    e->details_at = e->w->out->n;
    jw_raw(e->w, e->details);
}

/* Returns body with the details replaced by a notice, for events that exceed the size limit. */
static struct str without_details(struct send_attempt *at, const struct event *e, struct str body)
{
    const struct str parts[] = { str_sub(body, 0, e->details_at), STR(DETAILS_REMOVED),
                                 str_from(body, e->details_at + e->details.n) };
    log_warn("Dropped the details of a PagerDuty event that exceeds the size limit",
             LOG_CSTR("integration", at->type->name), LOG_STR("group_key", at->n->group_key),
             LOG_INT("original_size", body.n));
    return arena_concat(at->arena, parts, ARRAY_LEN(parts));
}

static void write_v1(struct send_attempt *at, const struct pagerduty_config *c, struct event *e)
{
    struct send_render *r = &e->render;
    struct json_writer *w = e->w;
    struct str description =
        send_cut_runes(at, send_text(r, c->description), SUMMARY_RUNES_MAX, "description");
    e->key = send_text(r, e->key);

    jw_kv(w, STR("service_key"), e->key);
    jw_kv(w, STR("incident_key"), send_group_id(at));
    jw_kv(w, STR("event_type"), send_is_firing(at) ? STR("trigger") : STR("resolve"));
    jw_optional(w, STR("description"), description);
    jw_kv(w, STR("event_action"), STR_EMPTY);
    jw_key(w, STR("payload"));
    jw_null(w);

    if (send_is_firing(at)) {
        jw_optional(w, STR("client"), send_text(r, c->client));
        jw_optional(w, STR("client_url"), send_text(r, c->client_url));
    }
    write_details(e, STR("details"));
}

/* Writes the images and links, omitting those whose URL is empty. */
static void write_images_and_links(struct json_writer *w, const struct pagerduty_config *c,
                                   struct send_render *r)
{
    struct json_writer *images = send_json(r->at), *links = send_json(r->at);
    for (size_t i = 0; i < c->images_count; i++) {
        struct str src = send_text(r, c->images[i].src), alt = send_text(r, c->images[i].alt);
        struct str href = send_text(r, c->images[i].href);
        if (src.n == 0)
            continue;
        jw_object(images);
        jw_kv(images, STR("src"), src);
        jw_kv(images, STR("alt"), alt);
        jw_kv(images, STR("href"), href);
        jw_object_end(images);
    }

    for (size_t i = 0; i < c->links_count; i++) {
        struct str href = send_text(r, c->links[i].href), text = send_text(r, c->links[i].text);
        if (href.n == 0)
            continue;
        jw_object(links);
        jw_kv(links, STR("href"), href);
        jw_kv(links, STR("text"), text);
        jw_object_end(links);
    }

    jw_items(w, STR("images"), images);
    jw_items(w, STR("links"), links);
}

static void write_v2(struct send_attempt *at, const struct pagerduty_config *c, struct event *e)
{
    struct send_render *r = &e->render;
    struct json_writer *w = e->w;
    e->key = send_text(r, e->key);
    jw_kv(w, STR("routing_key"), e->key);
    jw_kv(w, STR("dedup_key"), send_group_id(at));
    jw_kv(w, STR("event_action"), send_is_firing(at) ? STR("trigger") : STR("resolve"));

    jw_key_object(w, STR("payload"));
    jw_kv(w, STR("summary"),
          send_cut_runes(at, send_text(r, c->description), SUMMARY_RUNES_MAX, "summary"));
    jw_kv(w, STR("source"), send_text(r, c->source));
    jw_kv(w, STR("severity"), send_text(r, c->severity.n > 0 ? c->severity : STR("error")));
    jw_optional(w, STR("class"), send_text(r, c->class_));
    jw_optional(w, STR("component"), send_text(r, c->component));
    jw_optional(w, STR("group"), send_text(r, c->group));
    write_details(e, STR("custom_details"));
    jw_object_end(w);

    jw_optional(w, STR("client"), send_text(r, c->client));
    jw_optional(w, STR("client_url"), send_text(r, c->client_url));
    write_images_and_links(w, c, r);
}

/* ---- the response ---- */

/* Returns "message: error,error" from a JSON response. Only status 400 has such details. */
static struct str error_detail(struct send_attempt *at, const struct send_response *res)
{
    struct err ignored;
    json_t *body = res->status == 400 ? js_parse_object(res->body, &ignored) : NULL;
    const json_t *errors;
    struct str message;
    struct buf detail = { 0 };
    bool ok = json_is_object(body) && js_read_str(at->arena, body, "message", &message, &ignored) &&
              js_member(body, "errors", JSON_ARRAY, &errors, &ignored);
    if (ok)
        buf_printf(&detail, "%.*s: ", STR_ARG(message));

    for (size_t i = 0; ok && i < json_array_size(errors); i++) {
        const json_t *error = json_array_get(errors, i);
        ok = json_is_string(error);
        buf_printf(&detail, "%s%.*s", i ? "," : "", STR_ARG(js_text(error)));
    }

    json_decref(body);
    struct str text = arena_str_take(at->arena, &detail);
    return ok ? text : STR_EMPTY;
}

static enum send_outcome check_response(struct send_attempt *at, const struct pagerduty_config *c,
                                        const struct send_response *res, struct send_error *why)
{
    enum send_outcome outcome;
    if (!res->arrived) {
        outcome = send_transport_failed(res, why, "pagerduty", c->timeout_ns);
        err_wrap(&why->err, is_v1(c) ? "failed to post message to PagerDuty v1"
                                     : "failed to post message to PagerDuty");
        return outcome;
    }

    outcome = send_check_status(res, is_v1(c) ? 403 : 429, error_detail(at, res), why);
    if (is_v1(c))
        why->reason = SEND_REASON_OTHER;
    return outcome;
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct pagerduty_config *c = at->config;
    bool v1 = is_v1(c);
    struct event e = { .key = v1 ? c->service_key : c->routing_key };
    struct err err = { 0 };
    if (res)
        return check_response(at, c, res, why);

    send_render_init(&e.render, at, 0);
    if (!render_details(at, c, &e, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to render details: %s", err.text);

    const char *key_kind = v1 ? "service" : "routing";
    if (e.key.n == 0 &&
        !send_read_file(at, v1 ? c->service_key_file : c->routing_key_file, true, &e.key, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to read %s key from file: %s", key_kind,
                         err.text);

    e.w = send_object(at);
    (v1 ? write_v1 : write_v2)(at, c, &e);
    struct str body = send_object_end(at, e.w);
    if (e.render.failed)
        return send_fail(why, SEND_REASON_OTHER, "failed to template PagerDuty v%d message: %s",
                         v1 ? 1 : 2, e.render.err.text);
    if (e.key.n == 0)
        return send_fail(why, SEND_REASON_OTHER, "%s key cannot be empty", key_kind);

    send_post_json(at, next, v1 ? STR(V1_URL) : c->url,
                   body.n > BODY_BYTES_MAX ? without_details(at, &e, body) : body);
    next->secrets[0] = e.key;
    next->timeout_ms = c->timeout_ns / 1000000;
    return SEND_REQUEST;
}

const struct receiver_type pagerduty_type = {
    .bind = RECEIVER_TYPE("pagerduty.plain", struct pagerduty_config, fields,
                          .title = "pagerduty_configs", .check = check),
    .name = "pagerduty",
    .finish = finish,
    .step = step,
};
