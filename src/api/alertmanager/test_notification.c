/* POST /api/v2/tocsin/receivers/test renders a notification with one made-up alert for a receiver
 * of the loaded configuration and for its member on duty, and optionally sends it. A client without
 * the admin role may test only a member, with the default alert, and sees no request or response.
 *
 * Each integration gets one attempt in the sender, without retries. The attempts bypass the
 * dispatcher, so they leave no trace in the alerts or the notification log. */
#include "api/alertmanager/test_notification.h"

#include "api/alertmanager/oncall.h"
#include "api/alertmanager/v2.h"
#include "base/json/reader.h"
#include "base/metric_global.h"
#include "silence/override.h"

#define TESTS_RUNNING_MAX 4

static struct counter tests_sent;
METRIC_GLOBAL(COUNTER, tests_sent, "tocsin_receiver_tests_total",
              "Number of requests to send a test notification, excluding previews.");

struct test_call {
    struct test_request request;
    struct notify_receivers *receivers; /* Retained. */
    struct str member;                  /* On duty for the receiver, or empty. */
    struct test_plan plan;
    atomic_size_t unfinished;
};

static const struct label default_name = { STR_INIT("alertname"), STR_INIT("TestNotification") };
static const struct label default_summary = { STR_INIT("summary"),
                                              STR_INIT("This is a test. No action is needed.") };
static const struct test_request default_request = { .labels = { &default_name, 1 },
                                                     .annotations = { &default_summary, 1 } };

bool test_sending_is_enabled(const struct api_call *call)
{
    return access_has_roles(&call->access) || call->api->admin_enabled;
}

/* Reads an object of strings, whose members override the one that *set holds. */
static void read_labels(struct json_reader *reader, struct labels *set)
{
    struct label *pairs = NULL;
    size_t count = set->n, capacity = 0;
    ARENA_RESERVE(reader->arena, pairs, capacity, count + 1);
    for (size_t i = 0; i < count; i++)
        pairs[i] = set->v[i];

    struct label label;
    jr_object(reader);
    while (jr_member(reader, &label.name) && jr_str(reader, &label.value)) {
        if (label.name.n == 0)
            jr_fail(reader, "a name must not be empty");
        ARENA_RESERVE(reader->arena, pairs, capacity, count + 1);
        pairs[count++] = label;
    }
    *set = labels_normalize(pairs, count);
}

bool test_request_parse(struct arena *arena, struct str body, struct test_request *request,
                        struct err *err)
{
    *request = default_request;
    if (body.n > TEST_REQUEST_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "the body exceeds %d bytes", TEST_REQUEST_BYTES_MAX);

    struct json_reader reader;
    struct str key;
    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("receiver")))
            jr_str(&reader, &request->receiver);
        else if (str_eq(key, STR("labels")))
            read_labels(&reader, &request->labels);
        else if (str_eq(key, STR("annotations")))
            read_labels(&reader, &request->annotations);
        else if (str_eq(key, STR("resolved")))
            jr_bool(&reader, &request->resolved);
        else if (str_eq(key, STR("send")))
            jr_bool(&reader, &request->send);
        else if (jr_skip(&reader))
            jr_fail(&reader, "unknown member");
    }
    if (!jr_finish(&reader, err))
        return false;
    if (request->labels.n == 0)
        return err_set(err, ERR_INVALID, "labels: at least one must have a value");
    return request->receiver.n || err_set(err, ERR_INVALID, "receiver: a name is required");
}

/* Returns the route that provides the grouping and the route labels. That is a route to the
 * receiver, preferably one that matches the labels. Escalation steps and fallbacks come last. */
static const struct route *route_for(struct arena *arena, const struct route_tree *tree,
                                     const struct test_request *request)
{
    const size_t count = route_tree_count(tree);
    uint32_t *matched = arena_alloc_array(arena, count, sizeof *matched);
    const size_t matched_count = route_tree_match(tree, request->labels, matched, count);
    for (size_t i = 0; i < matched_count; i++) {
        const struct route *route = route_tree_at(tree, matched[i]);
        if (str_eq(route->receiver, request->receiver))
            return route;
    }
    for (size_t i = 0; i < route_tree_count_all(tree); i++) {
        const struct route *route = route_tree_at(tree, i);
        if (!route->is_for_pages && str_eq(route->receiver, request->receiver))
            return route;
    }
    return route_tree_at(tree, 0);
}

/* The group key differs from that of any real group. Services such as PagerDuty identify an
 * incident by it, so a test could otherwise resolve a real incident. */
struct notification *test_request_notification(const struct test_request *request,
                                               struct str receiver, const struct route_tree *routes,
                                               struct str external_url, struct wire_time now)
{
    struct notification *notification = notification_new();
    const struct route *route = route_for(&notification->arena, routes, request);
    const struct alert_spec spec = { .labels = request->labels,
                                     .annotations = request->annotations,
                                     .generator_url = external_url,
                                     .starts_at = wire_time_add_ms(now, -60 * 1000) };
    struct notification_alert *alert = ARENA_NEW(&notification->arena, struct notification_alert);
    *alert = (struct notification_alert){ .alert = alert_new(/*schemas=*/NULL, &spec),
                                          .ends_at = now,
                                          .resolved = request->resolved };

    notification->alerts = alert;
    notification->alerts_count = 1;
    notification->receiver = arena_str(&notification->arena, receiver);
    notification->group_labels = labels_copy(
        &notification->arena, route_group_labels(&notification->arena, route, request->labels));
    notification->route_labels = labels_copy(&notification->arena, route->labels);
    notification->reason = request->resolved ? NOTIFY_REASON_ALL_RESOLVED : NOTIFY_REASON_FIRST;
    notification->origin =
        notification_origin_copy(&notification->arena, route_notification_origin(route));
    notification->external_url = arena_str(&notification->arena, external_url);
    notification->now = now;

    struct buf key = { 0 };
    buf_c(&key, "test/");
    route_group_key_write(&key, route, notification->group_labels);
    notification->group_key = arena_str_take(&notification->arena, &key);
    return notification;
}

struct test_plan test_plan_make(struct arena *arena, const struct notify_receivers *receivers,
                                struct str receiver, struct str member)
{
    struct test_plan plan = { .member = member };
    size_t capacity = 0;
    for (size_t i = 0; i < receivers->n; i++) {
        const struct notify_receiver *tested = &receivers->v[i];
        if (!str_eq(tested->name, receiver) && !str_eq(tested->name, member))
            continue;
        ARENA_RESERVE(arena, plan.parts, capacity, plan.parts_count + tested->n);
        for (size_t k = 0; k < tested->n; k++)
            plan.parts[plan.parts_count++] =
                (struct test_part){ .receiver = tested, .integration = &tested->v[k] };
    }
    return plan;
}

/* Returns why a test has failed, or an empty string. Every client may read that, so it is not the
 * report's error, which may quote the response. */
static struct str public_error(const struct test_report *report)
{
    const int status =
        report->exchanges_count ? report->exchanges[report->exchanges_count - 1].status : 0;
    if (report->template_error.n)
        return STR("a template has an error");
    if (report->is_substitute)
        return STR("a substitute had to replace the message");
    if (!report->ok && status >= 300)
        return arena_printf(report->arena, "unexpected status code %d", status);
    return report->ok ? STR_EMPTY : STR("the notification was not delivered");
}

void test_response_write(struct json_writer *writer, const struct test_plan *plan)
{
    jw_object(writer);
    if (plan->member.n)
        jw_kv(writer, STR("onDuty"), plan->member);
    jw_key_array(writer, STR("integrations"));
    for (size_t i = 0; i < plan->parts_count; i++) {
        const struct test_part *part = &plan->parts[i];
        const struct test_report *report = &part->report;
        jw_object(writer);
        jw_kv(
            writer, STR("name"),
            arena_printf(report->arena, "%s[%u]", part->integration->name, part->integration->idx));
        if (str_eq(part->receiver->name, plan->member))
            jw_kv(writer, STR("member"), plan->member);
        jw_kv_bool(writer, STR("sendResolved"), part->integration->send_resolved);

        const struct test_report outcome = { .preview = report->preview,
                                             .ok = report->ok,
                                             .is_substitute = report->is_substitute,
                                             .error = public_error(report) };
        test_report_write(plan->is_restricted ? &outcome : report, writer);
        jw_object_end(writer);
    }
    jw_array_end(writer);
    jw_object_end(writer);
}

/* The client gets the report even if the results could not be recorded. */
static void respond_with_report(struct api_op *op)
{
    struct api_call *call = op->user;
    struct test_call *state = op->state;
    struct json_writer w;
    api_body_begin(call, &w);
    test_response_write(&w, &state->plan);

    notify_receivers_release(state->receivers);
    atomic_fetch_sub(&call->api->tests_running, 1);
    api_body_end(call);
}

/* Returns the text of the HISTORY_TESTED event for a part. */
static struct str describe_result(const struct test_part *part)
{
    const struct str error = public_error(&part->report);
    return arena_printf(part->report.arena, "%.*s/%s[%u]%s%.*s", STR_ARG(part->receiver->name),
                        part->integration->name, part->integration->idx, error.n ? "\n" : "",
                        STR_ARG(error));
}

/* Counts one finished report, or the end of the submission. After the last, it records the results
 * and responds. A shadow sends nothing, so its failure says nothing about the receiver. */
static void finish_part(struct api_call *call)
{
    struct test_call *state = call->op.state;
    if (atomic_fetch_sub(&state->unfinished, 1) != 1)
        return;

    const struct test_plan *plan = &state->plan;
    struct arena *arena = call->req->arena;
    struct str *results = arena_alloc_array(arena, plan->parts_count, sizeof *results);
    const bool was_sent = state->request.send && !call->api->write_shadow_report;
    size_t count = 0;
    for (size_t i = 0; was_sent && i < plan->parts_count; i++)
        if (!plan->parts[i].report.ok || plan->parts[i].report.exchanges_count > 0)
            results[count++] = describe_result(&plan->parts[i]);
    call->op.tested = (struct str_list){ results, count };
    if (count > 0)
        api_submit(call, API_TESTED, respond_with_report);
    else
        respond_with_report(&call->op);
}

static void on_report(struct test_report *report)
{
    finish_part(report->arg);
}

/* Starts one attempt for each part. The submission counts as an unfinished part, so that the call
 * cannot end before the loop does. */
static void submit_attempts(struct api_call *call, const struct dispatch_view *view,
                            struct wire_time now)
{
    struct test_call *state = call->op.state;
    state->plan =
        test_plan_make(call->req->arena, view->receivers, state->request.receiver, state->member);
    state->plan.is_restricted = !access_permits(&call->access, ACCESS_ADMIN);
    atomic_init(&state->unfinished, state->plan.parts_count + 1);
    if (state->request.send)
        counter_add_shared(&tests_sent, 1);

    for (size_t i = 0; i < state->plan.parts_count; i++) {
        struct test_part *part = &state->plan.parts[i];
        part->report = (struct test_report){ .arena = call->req->arena,
                                             .preview = !state->request.send,
                                             .done = on_report,
                                             .arg = call };
        const struct notify_attempt attempt = {
            .notification =
                test_request_notification(&state->request, part->receiver->name, view->routes,
                                          view->receivers->external_url, now),
            .receivers = notify_receivers_retain(state->receivers),
            .receiver = part->receiver,
            .integration = part->integration,
            .number = 1,
        };
        call->api->send_test(call->api->backend.arg, &attempt, &part->report);
    }
    finish_part(call);
}

static void on_view(struct api_op *op)
{
    struct api_call *call = op->user;
    struct test_call *state = op->state;
    struct dispatch_view *view = op->view;
    const struct str name = state->request.receiver;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    bool is_loaded = false;
    for (size_t i = 0; view && i < view->receivers->n; i++)
        is_loaded |= str_eq(view->receivers->v[i].name, name);

    if (!is_loaded) {
        const bool is_defined = call->config && config_receiver_find(call->config, name);
        api_respond_string(call, 404,
                           arena_printf(call->req->arena, "receiver: \"%.*s\" %s", STR_ARG(name),
                                        is_defined ? "is not loaded because no route uses it"
                                                   : "is not in the loaded configuration"));
    } else if (atomic_fetch_add(&call->api->tests_running, 1) >= TESTS_RUNNING_MAX) {
        atomic_fetch_sub(&call->api->tests_running, 1);
        api_respond_string(call, 429, STR("too many receiver tests are running"));
    } else {
        state->receivers = notify_receivers_retain(view->receivers);
        submit_attempts(call, view, op->now);
    }
    dispatch_view_release(view);
}

static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    struct test_call *state = op->state;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    const struct str name = state->request.receiver;
    const struct override_list overrides = override_list_of_view(call->req->arena, op->silences);
    const struct roster roster = { name, config_receiver_find(call->config, name)->rotation,
                                   overrides.v, overrides.n };
    state->member =
        arena_str(call->req->arena, roster_shift_at(&roster, wire_time_to_ms(op->now)).member);
    silence_view_release(op->silences);
    api_submit(call, API_ALERTS, on_view);
}

/* Returns why a client without the admin role may not make a request, or NULL. */
static const char *restriction_of(const struct api_call *call, const struct test_request *request)
{
    if (request->resolved || !labels_eq(request->labels, default_request.labels) ||
        !labels_eq(request->annotations, default_request.annotations))
        return "changing the test alert needs the admin role";

    for (size_t i = 0; call->config && i < call->config->alertmanager->receivers_count; i++) {
        const struct config_receiver *owner = &call->config->alertmanager->receivers[i];
        if (owner->rotation && rotation_has_member(owner->rotation, request->receiver) &&
            oncall_is_in_scope(call, owner))
            return NULL;
    }
    return "without the admin role, the receiver must be a member of a rotation in your scope";
}

void api_post_receiver_test(struct api_call *call)
{
    struct test_call *state = ARENA_NEW(call->req->arena, struct test_call);
    struct err err = { 0 };
    if (!test_request_parse(call->req->arena, call->req->body, &state->request, &err)) {
        api_respond_bad(call, err_text(&err));
        return;
    }

    api_audit_detail(call, "receiver", state->request.receiver);
    api_audit_detail(call, "send", state->request.send ? STR("true") : STR("false"));
    if (state->request.send && !test_sending_is_enabled(call)) {
        api_respond_string(call, 403,
                           STR("the server sends a test notification only if it has roles or runs "
                               "with TOCSIN_WEB_ENABLE_ADMIN_API=true; to send it without the "
                               "server, add --config.file to tocsinctl receiver test"));
        return;
    }

    const char *restriction =
        access_permits(&call->access, ACCESS_ADMIN) ? NULL : restriction_of(call, &state->request);
    if (restriction) {
        api_respond_string(call, 403, str_c(restriction));
        return;
    }

    const struct config_receiver *receiver =
        call->config ? config_receiver_find(call->config, state->request.receiver) : NULL;
    call->op.state = state;
    if (receiver && receiver->rotation)
        api_submit(call, API_SILENCES, on_silences);
    else
        api_submit(call, API_ALERTS, on_view);
}
