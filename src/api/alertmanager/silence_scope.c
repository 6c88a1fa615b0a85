/* Compares silences and alerts with the scopes of a client. A stored silence is checked in an
 * operation of its own before the write. That is safe because an edit of its matchers gives it
 * another ID. */
#include "api/alertmanager/silence_scope.h"

#include "base/map.h"
#include "silence/ack.h"

struct stored_check {
    struct access_scopes scopes;
    void (*proceed)(struct api_call *call);
    struct ack ack; /* Its silence is retained while the alerts are fetched. */
};

static bool alert_is_within(const struct alert *alert, const struct str_map *scope)
{
    for (size_t i = 0; i < scope->n; i++)
        if (!str_eq(alert_label_value(alert, scope->v[i].key), scope->v[i].value))
            return false;
    return true;
}

bool silence_scope_permits_alert(const struct access_scopes *scopes, const struct alert *alert)
{
    for (size_t i = 0; i < scopes->n; i++)
        if (alert_is_within(alert, &scopes->v[i]))
            return true;
    return scopes->n == 0;
}

static struct matcher equality_for(struct str_pair label)
{
    return (struct matcher){ .op = MATCH_EQ, .name = label.key, .value = label.value };
}

static bool set_is_within(const struct matchers *set, const struct str_map *scope)
{
    for (size_t i = 0; i < scope->n; i++) {
        const struct matcher required = equality_for(scope->v[i]);
        bool found = false;
        for (size_t k = 0; !found && k < set->n; k++)
            found = matcher_eq(&set->v[k], &required);
        if (!found)
            return false;
    }
    return true;
}

static bool permits_sets(const struct access_scopes *scopes, const struct matchers *sets,
                         size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bool is_within = false;
        for (size_t k = 0; !is_within && k < scopes->n; k++)
            is_within = set_is_within(&sets[i], &scopes->v[k]);
        if (!is_within)
            return false;
    }
    return count > 0;
}

void silence_scope_respond_denied(struct api_call *call, const char *problem)
{
    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    struct buf text = { 0 };
    buf_printf(&text, "%s; your scope is ", problem);
    for (size_t i = 0; i < scopes.n; i++) {
        buf_c(&text, i ? " or {" : "{");
        for (size_t k = 0; k < scopes.v[i].n; k++) {
            const struct matcher matcher = equality_for(scopes.v[i].v[k]);
            buf_c(&text, k ? "," : "");
            matcher_write(&text, &matcher);
        }
        buf_byte(&text, '}');
    }
    api_respond_error(call, 403, arena_str_take(call->req->arena, &text));
}

bool silence_scope_check_posted(struct api_call *call, const struct silence_spec *spec)
{
    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    if (scopes.n == 0)
        return true;

    const char *problem = NULL;
    if (ack_submitted_alerts(spec).n)
        problem = "annotations: acknowledge alerts through /api/v2/tocsin/acks instead";
    else if (!permits_sets(&scopes, spec->sets, spec->sets_count))
        problem = "matchers: the silence needs an = matcher for each label of the scope";
    if (problem)
        silence_scope_respond_denied(call, problem);
    return !problem;
}

/* Returns true if some alerts of the acknowledgement still exist, and all of those are in scope. */
static bool permits_ack(struct stored_check *check, const struct dispatch_view *view)
{
    struct map64 listed = { 0 }; /* A set of fingerprints. */
    for (size_t i = 0; i < check->ack.alerts_count; i++)
        (void)map64_put(&listed, ack_fingerprint(&check->ack, i), check);

    bool is_permitted = false;
    for (size_t i = 0; view && i < view->alerts_count; i++) {
        const struct alert *alert = view->alerts[i].alert;
        if (!map64_get(&listed, alert->fp))
            continue;
        is_permitted = silence_scope_permits_alert(&check->scopes, alert);
        if (!is_permitted)
            break;
    }
    map64_deinit(&listed);
    return is_permitted;
}

static void release_ack(void *state)
{
    const struct stored_check *check = state;
    silence_release(check->ack.silence);
}

static void on_alerts(struct api_op *op)
{
    struct stored_check *check = op->state;
    if (!api_op_ok(op, 500, release_ack))
        return;

    const bool is_permitted = permits_ack(check, op->view);
    dispatch_view_release(op->view);
    release_ack(check);
    if (is_permitted)
        check->proceed(op->user);
    else
        silence_scope_respond_denied(
            op->user, "the acknowledged alerts are outside the scope or no longer exist");
}

static void on_silence(struct api_op *op)
{
    struct stored_check *check = op->state;
    if (!api_op_ok(op, op->err.code == ERR_NOT_FOUND ? 404 : 500, /*end=*/NULL))
        return;

    /* A silence can both match alerts and acknowledge others. It must then pass both checks. */
    const struct silence *silence = op->silence.found;
    const bool is_ack = ack_decode(silence, &check->ack);
    const bool is_only_ack = is_ack && silence->sets_count == 1 && ack_is_marker_set(silence->sets);
    const bool is_permitted =
        is_only_ack || permits_sets(&check->scopes, silence->sets, silence->sets_count);
    if (is_permitted && is_ack) {
        api_submit(op->user, API_ALERTS, on_alerts);
        return;
    }

    silence_release(silence);
    if (is_permitted)
        check->proceed(op->user);
    else
        silence_scope_respond_denied(op->user, "the existing silence is outside the scope");
}

void silence_scope_check_stored(struct api_call *call, void (*proceed)(struct api_call *call))
{
    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    if (scopes.n == 0) {
        proceed(call);
        return;
    }

    struct stored_check *check = ARENA_NEW(call->req->arena, struct stored_check);
    *check = (struct stored_check){ .scopes = scopes, .proceed = proceed };
    call->op.state = check;
    api_submit(call, API_SILENCE_GET, on_silence);
}
