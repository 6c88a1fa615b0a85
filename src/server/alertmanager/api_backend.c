/* Handles API requests (api/backend.h) on the alert thread. Reads are served from immutable
 * views. Writes are passed to the alert engine, which responds once they are persisted. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/mem.h"

static void respond(struct api_op *q, bool ok)
{
    q->ok = ok;
    q->done(q);
}

void alert_thread_respond_unavailable(struct api_op *q)
{
    err_set(&q->err, ERR_UNAVAILABLE, "the server is shutting down");
    respond(q, false);
}

/* ---- writes ---- */

static void submit_write(struct alert_thread *t, struct api_op *q, enum engine_request_kind what)
{
    struct engine_request *request = ARENA_NEW(q->arena, struct engine_request);
    *request = (struct engine_request){ .kind = what,
                                        .user = q,
                                        .specs = q->specs,
                                        .specs_count = q->specs_count,
                                        .publication = q->publication,
                                        .heartbeat = q->heartbeat,
                                        .silence = &q->silence_spec,
                                        .id = q->id,
                                        .id_out = q->id_out,
                                        .err = &q->err };
    alert_thread_step(t, (struct replica_event){ .kind = REPLICA_REQUEST, .request = request });
}

void alert_thread_respond_write(struct engine_request *request)
{
    respond(request->user, request->ok && request->over_budget == 0);
}

/* ---- reads ---- */

void alert_thread_respond_groups(struct alert_thread *t, bool stopping)
{
    struct dispatch *d = alert_engine_dispatch(t->engine);
    if (!t->groups_waiting_count || (!stopping && !dispatch_loaded(d)))
        return;

    size_t n = t->groups_waiting_count;
    t->groups_waiting_count = 0;
    for (size_t i = 0; i < n; i++) {
        struct api_op *q = t->groups_waiting[i];
        if (stopping) {
            alert_thread_respond_unavailable(q);
            continue;
        }
        q->now = alert_thread_now(t).wall;
        q->view = dispatch_view(d, q->now, true);
        respond(q, true);
    }
}

static void wait_for_groups(struct alert_thread *t, struct api_op *q)
{
    MEM_RESERVE(t->groups_waiting, t->groups_waiting_capacity, t->groups_waiting_count + 1);
    t->groups_waiting[t->groups_waiting_count++] = q;
    alert_thread_respond_groups(t, false);
}

/* A request for alerts or groups, and its progress in dispatch_prepare_view(). */
struct view_request {
    struct api_op *op;
    uint32_t cursor;
};

/* Serves a struct view_request. It requeues itself after each slice, because matching all new alerts
 * against thousands of silences would delay notifications. */
static void get_view(struct alert_thread *t, void *arg)
{
    struct view_request *r = arg;
    struct api_op *q = r->op;
    struct dispatch *d = alert_engine_dispatch(t->engine);
    q->now = alert_thread_now(t).wall;

    if (alert_engine_is_stopping(t->engine)) {
        alert_thread_respond_unavailable(q);
    } else if (q->read_cancelled && q->read_cancelled(q)) {
        respond(q, err_set(&q->err, ERR_UNAVAILABLE, "the request was cancelled"));
    } else if (q->read_cancelled && dispatch_prepare_view(d, q->now, &r->cursor)) {
        if (!alert_thread_continue_read(t, get_view, r))
            alert_thread_respond_unavailable(q);
    } else if (q->type == API_GROUPS) {
        wait_for_groups(t, q);
    } else {
        q->view = dispatch_view(d, q->now, false);
        respond(q, true);
    }
}

static void start_view(struct alert_thread *t, struct api_op *q)
{
    struct view_request *r = ARENA_NEW(q->arena, struct view_request);
    r->op = q;
    get_view(t, r);
}

static void get_silence(struct alert_thread *t, struct api_op *q)
{
    const struct silence *s = silence_store_get(alert_engine_silences(t->engine), q->id);
    if (s)
        q->silence = silence_retain(s);
    else
        err_set(&q->err, ERR_NOT_FOUND, "silence not found");
    respond(q, s != NULL);
}

/* A request for the notification log, and the position of its next slice. */
struct nflog_request {
    struct api_op *op;
    uint64_t cursor;
};

/* Serves a struct nflog_request. It requeues itself after each slice. */
static void encode_nflog(struct alert_thread *t, void *arg)
{
    enum { SLICE_BYTES = 256 * 1024 };
    struct nflog_request *r = arg;
    const struct replicated_state log = nflog_replica(alert_engine_nflog(t->engine));

    if (!log.encode(log.state, &r->cursor, SLICE_BYTES, &r->op->nflog))
        respond(r->op, true);
    else if (!alert_thread_continue_read(t, encode_nflog, r))
        alert_thread_respond_unavailable(r->op);
}

static void get_nflog(struct alert_thread *t, struct api_op *q)
{
    struct nflog_request *r = ARENA_NEW(q->arena, struct nflog_request);
    r->op = q;
    encode_nflog(t, r);
}

static struct api_peer peer_of(struct arena *a, const struct replica_member *m)
{
    /* A newer peer can announce capabilities that have no name in this build. */
    struct str *capabilities = NULL;
    size_t count = 0, capacity = 0;
    for (uint64_t bit = 1; bit != 0; bit <<= 1) {
        if (m->capabilities & GOSSIP_CAPABILITIES & bit) {
            ARENA_RESERVE(a, capabilities, capacity, count + 1);
            capabilities[count++] = str_c(gossip_capability_name(bit));
        }
    }

    return (struct api_peer){ .name = arena_str(a, m->name),
                              .address = arena_str(a, m->address),
                              .host = arena_str(a, m->host),
                              .capabilities = capabilities,
                              .capabilities_count = count,
                              .alert_sharing = str_c(gossip_sharing_name(m->sharing)),
                              .tcp_fallback = m->tcp_fallback };
}

static void get_cluster(struct alert_thread *t, struct api_op *q)
{
    const struct replica_view *view = replica_view(t->replica);
    struct api_peer *peers = arena_alloc_array(q->arena, view->members_count, sizeof *peers);
    for (size_t i = 0; i < view->members_count; i++)
        peers[i] = peer_of(q->arena, &view->members[i]);

    struct str *problems = arena_alloc_array(q->arena, GOSSIP_PROBLEMS, sizeof *problems);
    size_t problems_count = 0;
    for (size_t i = 0; i < GOSSIP_PROBLEMS; i++)
        if (view->problems[i].n)
            problems[problems_count++] = arena_str(q->arena, view->problems[i]);

    q->cluster = (struct api_cluster){ .name = arena_str(q->arena, view->name),
                                       .status = !t->gossip    ? STR("disabled")
                                                 : view->ready ? STR("ready")
                                                               : STR("settling"),
                                       .peers = peers,
                                       .peers_count = view->members_count,
                                       .failed_count = view->failed_count,
                                       .misconfigurations = problems,
                                       .misconfigurations_count = problems_count };
}

static void get_nodes(struct alert_thread *t, struct engine_time now, struct api_op *q)
{
    const struct replica_status *v = replica_statuses(t->replica, now, q->arena, &q->nodes_count);
    struct api_node *nodes = arena_alloc_array(q->arena, q->nodes_count, sizeof *nodes);
    for (size_t i = 0; i < q->nodes_count; i++)
        nodes[i] = (struct api_node){ .name = v[i].name,
                                      .address = v[i].address,
                                      .self = v[i].self,
                                      .up = v[i].up,
                                      .tocsin = v[i].tocsin,
                                      .last_seen_age_ms = v[i].last_seen_age_ms,
                                      .version = v[i].version,
                                      .config = v[i].config,
                                      .silences = v[i].silences,
                                      .silences_count = v[i].silences_count,
                                      .alerts_count = v[i].alerts_count,
                                      .rules = v[i].rules.hash,
                                      .rules_count = v[i].rules.count,
                                      .reload_failed = v[i].reload_failed,
                                      .shard = v[i].shard,
                                      .clock_ms = v[i].clock_ms,
                                      .problem = v[i].problem,
                                      .phase = v[i].phase };
    q->nodes = nodes;
}

/* Fills in the next flush of an alert's group and, for each integration, the last notification and
 * whether it included the alert. */
static void fill_notification_state(struct alert_thread *t, struct engine_time now,
                                    struct api_alert_route *path)
{
    struct nflog *log = alert_engine_nflog(t->engine);
    struct arena a;
    mono_ms next = dispatch_next_flush(alert_engine_dispatch(t->engine), path->route,
                                       labels_fingerprint(path->group));
    path->next_flush =
        mono_before(next, MONO_NEVER) ? wire_time_to_ms(now.wall) + next.ms - now.mono.ms : 0;
    if (path->route->kind != ROUTE_CONFIGURED)
        path->due = dispatch_derived_due(alert_engine_dispatch(t->engine), path->route,
                                         labels_fingerprint(path->group), path->fp);

    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < path->logged_count; i++, arena_reset(&a)) {
        struct api_nflog_entry *l = &path->logged[i];
        struct nflog_entry e;

        /* Check for the entry first, because a query that finds nothing is counted as an error. */
        if (!nflog_timestamp(log, l->key, &e.timestamp) || !nflog_query(log, &a, l->key, &e))
            continue;
        l->at = wire_time_to_ms(e.timestamp);
        for (size_t k = 0; k < e.firing_count; k++)
            l->has_alert |= e.firing[k] == path->alert;
    }
    arena_deinit(&a);
}

void alert_thread_handle_request(struct alert_thread *t, struct api_op *q)
{
    struct engine_time now = alert_thread_now(t);
    if (alert_engine_is_stopping(t->engine)) {
        alert_thread_respond_unavailable(q);
        return;
    }

    q->now = now.wall;
    switch (q->type) {
    case API_PUT_ALERTS:
        submit_write(t, q, ENGINE_PUT_ALERTS);
        return;
    case API_ALERTS:
    case API_GROUPS:
        start_view(t, q);
        return;
    case API_SILENCES:
        q->silences = silence_store_view(alert_engine_silences(t->engine));
        respond(q, true);
        return;
    case API_SILENCE_GET:
        get_silence(t, q);
        return;
    case API_SILENCE_SET:
        submit_write(t, q, ENGINE_SET_SILENCE);
        return;
    case API_SILENCE_EXPIRE:
        submit_write(t, q, ENGINE_EXPIRE_SILENCE);
        return;
    case API_STATUS:
        get_cluster(t, q);
        respond(q, true);
        return;
    case API_NODES:
        get_cluster(t, q);
        get_nodes(t, now, q);
        respond(q, true);
        return;
    case API_HISTORY:
        q->history = history_log_view(t->history, wire_time_to_ms(q->now));
        for (size_t i = 0; i < q->alert_routes_count; i++)
            fill_notification_state(t, now, q->alert_routes[i]);
        respond(q, true);
        return;
    case API_NFLOG:
        get_nflog(t, q);
        return;
    case API_HEARTBEATS:
        q->heartbeats = alert_engine_heartbeats(t->engine, now, q->arena, &q->heartbeats_count);
        respond(q, true);
        return;
    case API_COLLECT:
        alert_engine_update_gauges(t->engine, now);
        respond(q, true);
        return;
    case API_RELOAD: /* The main thread handles reloads. */
        alert_thread_respond_unavailable(q);
        return;
    }
}
