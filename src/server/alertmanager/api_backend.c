/* Handles API requests (api/backend.h) on the alert thread. Reads are served from immutable
 * views. Writes are passed to the alert engine, which responds once they are persisted. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "notify/pipeline/health.h"
#include "notify/pipeline/open_alerts.h"
#include "server/alertmanager/ack_links.h"
#include "server/alertmanager/gossip_thread.h"

static void respond(struct api_op *op, bool ok)
{
    op->ok = ok;
    op->done(op);
}

void alert_thread_respond_unavailable(struct api_op *op)
{
    err_set(&op->err, ERR_UNAVAILABLE, "the server is shutting down");
    respond(op, /*ok=*/false);
}

/* ---- writes ---- */

static void submit_write(struct alert_thread *thread, struct api_op *op,
                         enum engine_request_kind kind)
{
    struct engine_request *request = ARENA_NEW(op->arena, struct engine_request);
    *request = (struct engine_request){ .kind = kind,
                                        .user = op,
                                        .specs = op->put_alerts.specs,
                                        .specs_count = op->put_alerts.specs_count,
                                        .publication = op->put_alerts.publication,
                                        .heartbeat = op->put_alerts.heartbeat,
                                        .silence = &op->silence.spec,
                                        .id = op->silence.id,
                                        .id_out = op->silence.stored_id,
                                        .err = &op->err };
    alert_thread_step(thread,
                      (struct replica_event){ .kind = REPLICA_REQUEST, .request = request });
}

void alert_thread_respond_write(struct engine_request *request)
{
    struct api_op *op = request->user;
    op->silence.is_unsaved = request->is_unsaved;

    /* If some alerts exceeded the memory budget, the client gets an error although the others were
     * stored. */
    respond(op, request->ok && request->over_budget == 0);
}

/* ---- reads ---- */

void alert_thread_respond_groups(struct alert_thread *thread, bool stopping)
{
    struct dispatch *dispatch = alert_engine_dispatch(thread->engine);
    if (!thread->groups_waiting_count || (!stopping && !dispatch_loaded(dispatch)))
        return;

    size_t n = thread->groups_waiting_count;
    thread->groups_waiting_count = 0;
    for (size_t i = 0; i < n; i++) {
        struct api_op *op = thread->groups_waiting[i];
        if (stopping) {
            alert_thread_respond_unavailable(op);
            continue;
        }
        op->now = alert_thread_now(thread).wall;
        op->view = dispatch_view(dispatch, op->now, /*groups=*/true);
        respond(op, /*ok=*/true);
    }
}

static void wait_for_groups(struct alert_thread *thread, struct api_op *op)
{
    MEM_RESERVE(thread->groups_waiting, thread->groups_waiting_capacity,
                thread->groups_waiting_count + 1);
    thread->groups_waiting[thread->groups_waiting_count++] = op;
    alert_thread_respond_groups(thread, /*stopping=*/false);
}

/* A request for alerts or groups, and its progress in dispatch_prepare_view(). */
struct view_request {
    struct api_op *op;
    uint32_t cursor;
};

/* Serves a struct view_request. It requeues itself after each slice, because matching all new
 * alerts against thousands of silences would delay notifications. */
static void get_view(struct alert_thread *thread, void *arg)
{
    struct view_request *request = arg;
    struct api_op *op = request->op;
    struct dispatch *dispatch = alert_engine_dispatch(thread->engine);
    op->now = alert_thread_now(thread).wall;

    /* Only a read has read_cancelled. A write that needs the alerts, such as an acknowledgement,
     * does not wait for the silences to be matched. */
    if (alert_engine_is_stopping(thread->engine)) {
        alert_thread_respond_unavailable(op);
    } else if (op->read_cancelled && op->read_cancelled(op)) {
        respond(op, err_set(&op->err, ERR_UNAVAILABLE, "the request was cancelled"));
    } else if (op->read_cancelled && dispatch_prepare_view(dispatch, op->now, &request->cursor)) {
        if (!alert_thread_continue_read(thread, get_view, request))
            alert_thread_respond_unavailable(op);
    } else if (op->read_cancelled && !memory_allows_briefly(thread->process->memory,
                                                            dispatch_view_growth_bytes(dispatch))) {
        respond(op, err_set(&op->err, ERR_UNAVAILABLE, "not enough memory to list the alerts"));
    } else if (op->type == API_GROUPS) {
        wait_for_groups(thread, op);
    } else {
        op->view = dispatch_view(dispatch, op->now, /*groups=*/false);
        respond(op, /*ok=*/true);
    }
}

static void start_view(struct alert_thread *thread, struct api_op *op)
{
    struct view_request *request = ARENA_NEW(op->arena, struct view_request);
    request->op = op;
    get_view(thread, request);
}

static void get_silence(struct alert_thread *thread, struct api_op *op)
{
    const struct silence *silence =
        silence_store_get(alert_engine_silences(thread->engine), op->silence.id);
    if (silence)
        op->silence.found = silence_retain(silence);
    else
        err_set(&op->err, ERR_NOT_FOUND, "silence not found");
    respond(op, silence != NULL);
}

/* A request for the notification log, and the position of its next slice. */
struct nflog_request {
    struct api_op *op;
    uint64_t cursor;
};

/* Serves a struct nflog_request. It requeues itself after each slice. */
static void encode_nflog(struct alert_thread *thread, void *arg)
{
    enum { SLICE_BYTES = 256 * 1024 };
    struct nflog_request *request = arg;
    const struct replicated_state log = nflog_replica(alert_engine_nflog(thread->engine));

    if (!log.encode(log.state, &request->cursor, SLICE_BYTES, &request->op->snapshot))
        respond(request->op, /*ok=*/true);
    else if (!alert_thread_continue_read(thread, encode_nflog, request))
        alert_thread_respond_unavailable(request->op);
}

static void get_nflog(struct alert_thread *thread, struct api_op *op)
{
    struct nflog_request *request = ARENA_NEW(op->arena, struct nflog_request);
    request->op = op;
    encode_nflog(thread, request);
}

struct alert_snapshot_request {
    struct api_op *op;
    uint32_t cursor;
};

/* Serves a struct alert_snapshot_request. It requeues itself after each slice. */
static void encode_alerts(struct alert_thread *thread, void *arg)
{
    struct alert_snapshot_request *request = arg;
    struct api_op *op = request->op;
    if (!alert_engine_export_alerts(thread->engine, op->now, &request->cursor, &op->snapshot))
        respond(op, /*ok=*/true);
    else if (!alert_thread_continue_read(thread, encode_alerts, request))
        alert_thread_respond_unavailable(op);
}

static void get_alert_snapshot(struct alert_thread *thread, struct api_op *op)
{
    struct alert_snapshot_request *request = ARENA_NEW(op->arena, struct alert_snapshot_request);
    request->op = op;
    encode_alerts(thread, request);
}

static struct api_peer peer_of(struct arena *a, const struct replica_member *member)
{
    /* A newer peer can announce capabilities that have no name in this build. */
    struct str *capabilities = NULL;
    size_t count = 0, capacity = 0;
    for (uint64_t bit = 1; bit != 0; bit <<= 1) {
        if (member->capabilities & GOSSIP_CAPABILITIES & bit) {
            ARENA_RESERVE(a, capabilities, capacity, count + 1);
            capabilities[count++] = str_c(gossip_capability_name(bit));
        }
    }

    return (struct api_peer){ .name = arena_str(a, member->name),
                              .address = arena_str(a, member->address),
                              .host = arena_str(a, member->host),
                              .capabilities = capabilities,
                              .capabilities_count = count,
                              .alert_sharing = str_c(gossip_sharing_name(member->sharing)),
                              .tcp_fallback = member->tcp_fallback };
}

/* Copies the members and the known problems of the cluster into the request's arena. */
static void get_cluster(struct alert_thread *thread, struct api_op *op)
{
    const struct replica_view *view = replica_view(thread->replica);
    struct api_peer *peers = arena_alloc_array(op->arena, view->members_count, sizeof *peers);
    for (size_t i = 0; i < view->members_count; i++)
        peers[i] = peer_of(op->arena, &view->members[i]);

    struct str *problems = arena_alloc_array(op->arena, GOSSIP_PROBLEMS, sizeof *problems);
    size_t problems_count = 0;
    for (size_t i = 0; i < GOSSIP_PROBLEMS; i++)
        if (view->problems[i].n)
            problems[problems_count++] = arena_str(op->arena, view->problems[i]);

    struct str status = STR("disabled");
    if (thread->gossip)
        status = view->ready ? STR("ready") : STR("settling");
    op->cluster = (struct api_cluster){ .name = arena_str(op->arena, view->name),
                                        .status = status,
                                        .peers = peers,
                                        .peers_count = view->members_count,
                                        .misconfigurations = problems,
                                        .misconfigurations_count = problems_count };
    op->cluster.lacks_secret = thread->gossip && !gossip_thread_has_extensions(thread->gossip);
}

/* Copies the latest status of each replica into the request's arena. */
static void get_nodes(struct alert_thread *thread, struct engine_time now, struct api_op *op)
{
    const struct replica_status *statuses =
        replica_statuses(thread->replica, now, op->arena, &op->nodes.n);
    struct api_node *nodes = arena_alloc_array(op->arena, op->nodes.n, sizeof *nodes);
    for (size_t i = 0; i < op->nodes.n; i++)
        nodes[i] = (struct api_node){ .name = statuses[i].name,
                                      .address = statuses[i].address,
                                      .self = statuses[i].self,
                                      .up = statuses[i].up,
                                      .has_left = statuses[i].has_left,
                                      .is_awaited = statuses[i].is_awaited,
                                      .is_unreached = statuses[i].is_unreached,
                                      .tocsin = statuses[i].tocsin,
                                      .last_seen_age_ms = statuses[i].last_seen_age_ms,
                                      .version = statuses[i].version,
                                      .config = statuses[i].config,
                                      .silences = statuses[i].silences,
                                      .silences_count = statuses[i].silences_count,
                                      .alerts_count = statuses[i].alerts_count,
                                      .rules = statuses[i].rules.hash,
                                      .labels_hash = statuses[i].rules.labels_hash,
                                      .rules_count = statuses[i].rules.count,
                                      .reload_failed = statuses[i].reload_failed,
                                      .invalid_files = statuses[i].invalid_files,
                                      .safe_mode = statuses[i].safe_mode,
                                      .failing_integrations = statuses[i].failing_integrations,
                                      .shard = statuses[i].shard,
                                      .clock_ms = statuses[i].clock_ms,
                                      .problem = statuses[i].problem,
                                      .phase = statuses[i].phase };
    op->nodes.v = nodes;
}

/* Fills in the next flush of an alert's group and, for each integration, whether the receiver has
 * the alert as firing. */
static void fill_notification_state(struct alert_thread *thread, struct engine_time now,
                                    struct api_alert_route *route, struct arena *request_arena)
{
    struct nflog *log = alert_engine_nflog(thread->engine);
    struct arena arena;
    mono_ms next = dispatch_next_flush(alert_engine_dispatch(thread->engine), route->route,
                                       labels_fingerprint(route->group));

    /* Convert the monotonic deadline to wall-clock time. */
    route->next_flush =
        mono_before(next, MONO_NEVER) ? wire_time_to_ms(now.wall) + next.ms - now.mono.ms : 0;
    if (route->route->kind != ROUTE_CONFIGURED)
        route->due = dispatch_derived_due(alert_engine_dispatch(thread->engine), route->route,
                                          labels_fingerprint(route->group), route->fp);

    const struct alert_slot *slot = alert_store_get(alert_engine_alerts(thread->engine), route->fp);
    route->is_postponed =
        slot && route->route->kind == ROUTE_ESCALATION && route->due == 0 &&
        alert_reports_route(slot->reports, now.wall, route->route->state_id).postponed_step;

    if (route->wants_disagreement)
        route->disagreement =
            replica_describe_disagreement(thread->replica, now, route->fp, request_arena);

    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < route->logged_count; i++) {
        arena_reset(&arena);
        struct api_nflog_entry *logged = &route->logged[i];
        struct nflog_entry entry;

        logged->last = reporter_last_attempt(alert_engine_reporter(thread->engine),
                                             route->group_key, logged->integration, request_arena);
        if (!nflog_read(log, &arena, logged->key, &entry))
            continue;
        open_alerts_sort(&arena, &entry);
        logged->has_alert = open_alerts_standing(&entry, route->alert) == STANDING_CURRENT;
        logged->is_open = open_alerts_has(&entry, route->alert);
    }
    arena_deinit(&arena);
}

/* A request for deliveries, and the number of its records that have been copied. */
struct deliveries_request {
    struct api_op *op;
    size_t copied_count;
};

/* Serves a struct deliveries_request. It requeues itself after each slice of the records. */
static void get_deliveries(struct alert_thread *thread, void *arg)
{
    enum { SLICE_RECORDS = 2000 };
    struct deliveries_request *request = arg;
    struct api_op *op = request->op;
    const struct reporter *reporter = alert_engine_reporter(thread->engine);
    if (alert_engine_is_stopping(thread->engine)) {
        alert_thread_respond_unavailable(op);
        return;
    }

    const struct engine_time now = alert_thread_now(thread);
    const size_t end =
        min_size(request->copied_count + SLICE_RECORDS, op->deliveries.incident_alerts_count);
    for (size_t i = request->copied_count; i < end; i++)
        op->deliveries.incidents[i] = reporter_read_incident(
            reporter, now.wall, op->deliveries.incident_alerts[i], op->arena);
    request->copied_count = end;
    if (end < op->deliveries.incident_alerts_count) {
        if (op->read_cancelled && op->read_cancelled(op))
            respond(op, err_set(&op->err, ERR_UNAVAILABLE, "the request was cancelled"));
        else if (!alert_thread_continue_read(thread, get_deliveries, request))
            alert_thread_respond_unavailable(op);
        return;
    }

    /* The view is taken last, so that it has the records that were settled between two slices. */
    op->history = history_log_view(thread->history, wire_time_to_ms(now.wall));
    for (size_t i = 0; i < op->deliveries.alert_routes_count; i++)
        fill_notification_state(thread, now, op->deliveries.alert_routes[i], op->arena);
    dispatch_forecast(alert_engine_dispatch(thread->engine), now.wall, op->deliveries.forecasts,
                      op->deliveries.forecasts_count);
    if (op->deliveries.new_alert.n)
        (void)dispatch_would_inhibit(alert_engine_dispatch(thread->engine), now.wall,
                                     op->deliveries.new_alert, &op->deliveries.inhibited_by);
    respond(op, /*ok=*/true);
}

static void start_deliveries(struct alert_thread *thread, struct api_op *op)
{
    struct deliveries_request *request = ARENA_NEW(op->arena, struct deliveries_request);
    request->op = op;
    op->deliveries.incidents = arena_alloc_array(op->arena, op->deliveries.incident_alerts_count,
                                                 sizeof *op->deliveries.incidents);
    get_deliveries(thread, request);
}

void alert_thread_handle_request(struct alert_thread *thread, struct api_op *op)
{
    struct engine_time now = alert_thread_now(thread);
    if (alert_engine_is_stopping(thread->engine)) {
        alert_thread_respond_unavailable(op);
        return;
    }

    op->now = now.wall;
    switch (op->type) {
    case API_PUT_ALERTS:
        submit_write(thread, op, ENGINE_PUT_ALERTS);
        return;
    case API_ALERTS:
    case API_GROUPS:
        start_view(thread, op);
        return;
    case API_SILENCES:
        op->silences = silence_store_view(alert_engine_silences(thread->engine));
        respond(op, /*ok=*/true);
        return;
    case API_SILENCE_GET:
        get_silence(thread, op);
        return;
    case API_SILENCE_SET:
        submit_write(thread, op, ENGINE_SET_SILENCE);
        return;
    case API_SILENCE_EXPIRE:
        submit_write(thread, op, ENGINE_EXPIRE_SILENCE);
        return;
    case API_STATUS:
        get_cluster(thread, op);
        respond(op, /*ok=*/true);
        return;
    case API_NODES:
        get_cluster(thread, op);
        get_nodes(thread, now, op);
        respond(op, /*ok=*/true);
        return;
    case API_HISTORY:
        op->history = history_log_view(thread->history, wire_time_to_ms(op->now));
        respond(op, /*ok=*/true);
        return;
    case API_NFLOG:
    case API_ALERT_SNAPSHOT:
        /* A server that restored these from a shadow would skip and escalate notifications that
         * were never sent. */
        if (thread->shadow)
            respond(op, /*ok=*/true);
        else if (op->type == API_NFLOG)
            get_nflog(thread, op);
        else
            get_alert_snapshot(thread, op);
        return;
    case API_ATTEMPTS:
        op->attempts = reporter_list_attempts(alert_engine_reporter(thread->engine), op->arena);
        respond(op, /*ok=*/true);
        return;
    case API_TESTED:
        for (size_t i = 0; i < op->tested.n; i++) {
            reporter_note_test(alert_engine_reporter(thread->engine), op->tested.v[i],
                               wire_time_to_ms(op->now));
            notifier_note_test(dispatch_notifier(alert_engine_dispatch(thread->engine)),
                               op->tested.v[i]);
            history_log_test(thread->history, wire_time_to_ms(op->now), op->tested.v[i]);
        }
        respond(op, /*ok=*/true);
        return;
    case API_DELIVERIES:
        start_deliveries(thread, op);
        return;
    case API_ACK_LINK:
        ack_links_serve(thread, op);
        return;
    case API_HEARTBEATS:
        op->heartbeats.v =
            alert_engine_heartbeats(thread->engine, now, op->arena, &op->heartbeats.n);
        respond(op, /*ok=*/true);
        return;
    case API_COLLECT:
        alert_engine_update_gauges(thread->engine, now);
        respond(op, /*ok=*/true);
        return;
    case API_RELOAD: /* The main thread handles reloads. */
        alert_thread_respond_unavailable(op);
        return;
    }
}
