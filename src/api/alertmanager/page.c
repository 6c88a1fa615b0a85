/* GET /api/v2/tocsin/oncall/receivers lists the receivers that a client may page, and POST
 * /api/v2/tocsin/oncall/pages sends a page (silence/page.h).
 *
 * A receiver belongs to a scope through its own labels, or through those of a rotation that has it
 * as a member. The alert gets those labels, so that the same scope can acknowledge it. */
#include "api/alertmanager/page.h"

#include "alert/naming.h"
#include "api/alertmanager/acks.h"
#include "api/alertmanager/oncall.h"
#include "api/alertmanager/silence_scope.h"
#include "api/alertmanager/silence_write.h"
#include "api/alertmanager/v2.h"
#include "base/json/reader.h"
#include "base/map.h"
#include "base/utf8.h"

static constexpr size_t COMMENT_RUNES_MAX = 1000;
static constexpr size_t AUTHOR_RUNES_MAX = 200;
static constexpr size_t SUBJECT_RUNES_MAX = 100;
static constexpr size_t LINK_BYTES_MAX = 2000;

/* The link cannot leave the web UI, and no message format needs to escape it. */
static bool is_place_in_ui(struct str link)
{
    for (size_t i = 0; i < link.n; i++)
        if (link.p[i] <= ' ' || link.p[i] > '~' || strchr("\"<>\\`|", link.p[i]))
            return false;
    return str_starts(link, STR("#/")) && link.n <= LINK_BYTES_MAX;
}

bool page_request_parse(struct arena *arena, struct str body, struct page_spec *page,
                        struct err *err)
{
    *page = (struct page_spec){};
    struct json_reader reader;
    struct str key;
    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("receiver")))
            jr_str(&reader, &page->receiver);
        else if (str_eq(key, STR("comment")))
            jr_str(&reader, &page->comment);
        else if (str_eq(key, STR("link")))
            jr_str(&reader, &page->link);
        else if (str_eq(key, STR("fingerprints")))
            ack_read_fingerprints(&reader, page->alerts, &page->alerts_count, PAGE_ALERTS_MAX);
        else if (str_eq(key, STR("createdBy")))
            jr_str(&reader, &page->created_by);
        else if (jr_skip(&reader))
            jr_fail(&reader, "unknown member");
    }
    if (!jr_finish(&reader, err))
        return false;

    page->created_by = str_trim(page->created_by);
    page->comment = str_trim(page->comment);
    if (page->receiver.n == 0)
        return err_set(err, ERR_INVALID, "receiver: a name is required");
    if (page->comment.n == 0)
        return err_set(err, ERR_INVALID, "comment: a note is required");
    if (utf8_count(page->comment) > COMMENT_RUNES_MAX)
        return err_set(err, ERR_INVALID, "comment: more than %zu characters", COMMENT_RUNES_MAX);
    if (utf8_count(page->created_by) > AUTHOR_RUNES_MAX)
        return err_set(err, ERR_INVALID, "createdBy: more than %zu characters", AUTHOR_RUNES_MAX);
    return page->link.n == 0 || is_place_in_ui(page->link) ||
           err_set(err, ERR_INVALID,
                   "link: expected an encoded place in the web UI that begins with #/, of at most "
                   "%zu bytes",
                   LINK_BYTES_MAX);
}

/* Maps the name of each member to the first rotation in the client's scope that has it. */
static struct map rotations_by_member(const struct api_call *call)
{
    struct map rotations = {};
    for (size_t i = call->config ? call->config->alertmanager->receivers_count : 0; i-- > 0;) {
        struct config_receiver *owner = &call->config->alertmanager->receivers[i];
        if (!owner->rotation || !oncall_is_in_scope(call, owner))
            continue;
        for (size_t k = 0; k < owner->rotation->members.n; k++)
            map_put(&rotations, owner->rotation->members.v[k], owner);
    }
    return rotations;
}

static void remove_routed(struct map *names, const struct route_config *route)
{
    if (route->receiver.n > 0)
        map_remove(names, route->receiver);
    for (size_t i = 0; i < route->routes_count; i++)
        remove_routed(names, &route->routes[i]);
}

/* Returns the set of receivers that are steps of the members, and that no route names. */
static struct map steps_of_members(const struct config *config, const struct map *members)
{
    struct map steps = {};
    for (size_t i = 0; config && i < config->alertmanager->receivers_count; i++) {
        struct config_receiver *member = &config->alertmanager->receivers[i];
        if (!map_get(members, member->name))
            continue;
        for (size_t k = 0; k < member->escalation_count; k++)
            map_put(&steps, member->escalation[k].receiver, member);
    }
    if (steps.count > 0 && config->alertmanager->route)
        remove_routed(&steps, config->alertmanager->route);
    return steps;
}

void api_get_page_receivers(struct api_call *call)
{
    struct map rotations = rotations_by_member(call);
    struct map steps = steps_of_members(call->config, &rotations);
    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_array(&writer);
    for (size_t i = 0; call->config && i < call->config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &call->config->alertmanager->receivers[i];
        const bool is_member = map_get(&rotations, receiver->name) != nullptr;
        const bool is_other =
            oncall_is_in_scope(call, receiver) && !map_get(&steps, receiver->name);
        if (config_integrations_count(call->config, receiver->name) == 0 ||
            (!is_member && !is_other))
            continue;
        jw_object(&writer);
        jw_kv(&writer, STR("name"), receiver->name);
        jw_kv_bool(&writer, STR("isRotation"), receiver->rotation != nullptr);
        jw_kv_bool(&writer, STR("isMember"), is_member);
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    map_deinit(&steps);
    map_deinit(&rotations);
    api_body_end_tagged(call);
}

/* Sets the labels of the page. Returns false if its receiver is outside the client's scope. */
static bool set_labels(const struct api_call *call, const struct config_receiver *receiver,
                       struct page_spec *page)
{
    struct map rotations = rotations_by_member(call);
    const struct config_receiver *owner = map_get(&rotations, receiver->name);
    map_deinit(&rotations);

    const struct labels shared = owner ? owner->labels : (struct labels){};
    const bool is_in_scope = oncall_is_in_scope(call, receiver);
    const struct labels labels = is_in_scope
                                     ? labels_merge(call->req->arena, shared, receiver->labels)
                                     : labels_merge(call->req->arena, receiver->labels, shared);

    /* Each receiver has its name as a label, which would become part of the alert's name. */
    struct label *kept = arena_alloc_array(call->req->arena, labels.n, sizeof *kept);
    size_t count = 0;
    for (size_t i = 0; i < labels.n; i++)
        if (!str_eq(labels.v[i].name, STR("name")))
            kept[count++] = labels.v[i];
    page->labels = (struct labels){ kept, count };
    return is_in_scope || owner;
}

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    if (!op->ok && op->err.code == ERR_LIMIT) {
        api_respond_string(call, 429, err_text(&op->err));
        return;
    }
    if (!op->ok) {
        silence_write_respond_failure(call, "Failed to send page");
        return;
    }

    const struct silence_spec *spec = &op->silence.spec;
    const struct silence record = { .id = str_of(op->silence.stored_id, SILENCE_ID_TEXT),
                                    .sets = spec->sets,
                                    .created_by = spec->created_by };
    api_audit_detail(call, "silence_id", record.id);

    struct buf alert = {};
    fingerprint_write(&alert, labels_fingerprint(page_alert_labels(call->req->arena, &record)));
    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), record.id);
    jw_kv(&writer, STR("fingerprint"), arena_str_take(call->req->arena, &alert));
    jw_object_end(&writer);
    api_body_end(call);
}

static void store_page(struct api_call *call, const struct page_spec *page)
{
    call->op.silence.spec = page_encode(call->req->arena, page);
    call->op.silence.spec.new_id = silence_write_new_id(call, call->req->body);
    api_submit(call, API_SILENCE_SET, on_stored);
}

/* Returns the name of the first of the page's alerts that the view has, or an empty string. */
static struct str name_incident(struct arena *arena, const struct dispatch_view *view,
                                const struct page_spec *page)
{
    const struct alert *first = nullptr;
    size_t first_index = page->alerts_count;
    for (size_t i = 0; view && i < view->alerts_count; i++)
        for (size_t k = 0; k < first_index; k++)
            if (view->alerts[i].alert->fp == page->alerts[k]) {
                first = view->alerts[i].alert;
                first_index = k;
            }
    if (!first)
        return STR_EMPTY;

    const struct str name = naming_alert_text(arena, alert_labels(first, arena));
    const struct str shown = utf8_prefix(name, SUBJECT_RUNES_MAX);
    return arena_printf(arena, "%.*s%s%s", STR_ARG(shown), shown.n < name.n ? "…" : "",
                        page->alerts_count > 1 ? " and others" : "");
}

/* The page is sent even if the alerts cannot be read. */
static void on_alerts(struct api_op *op)
{
    struct api_call *call = op->user;
    struct page_spec *page = op->state;
    if (op->ok) {
        page->subject = name_incident(call->req->arena, op->view, page);
        dispatch_view_release(op->view);
    }
    store_page(call, page);
}

void api_post_page(struct api_call *call)
{
    struct arena *arena = call->req->arena;
    struct page_spec page;
    struct err err = {};
    if (!page_request_parse(arena, call->req->body, &page, &err)) {
        api_respond_bad(call, err_text(&err));
        return;
    }
    api_audit_detail(call, "receiver", page.receiver);
    api_audit_detail(call, "comment", page.comment);
    page.created_at = call->now;
    if (call->user.n)
        page.created_by = call->user;

    const struct config_receiver *receiver =
        call->config ? config_receiver_find(call->config, page.receiver) : nullptr;
    if (!receiver) {
        api_respond_string(call, 404,
                           arena_printf(arena, "receiver: no receiver has the name %s",
                                        bind_quote(page.receiver).text));
    } else if (!set_labels(call, receiver, &page)) {
        silence_scope_respond_denied(
            call, "receiver: its labels and those of its rotations are outside the scope");
    } else if (config_integrations_count(call->config, receiver->name) == 0) {
        api_respond_bad(call, arena_printf(arena, "receiver: %s has no integration",
                                           bind_quote(page.receiver).text));
    } else if (page.created_by.n == 0) {
        api_respond_bad(call, STR("createdBy: a name is required"));
    } else if (page.alerts_count == 0) {
        store_page(call, &page);
    } else {
        struct page_spec *kept = ARENA_NEW(arena, struct page_spec);
        *kept = page;
        call->op.state = kept;
        api_submit(call, API_GROUPS, on_alerts);
    }
}
