/* Connects gossip to the alert thread. The code in this file runs on two threads, which use
 * separate fields of one struct.
 *
 * The gossip side consists of the gossip_io callbacks. It posts incoming data to the alert thread
 * and tracks the members. The alert side runs through alert_thread_call(). It encodes the full
 * state, merges alerts from peers, and drives the alert sync (cluster/alert_sync.h).
 *
 *      peers --deliver--> gossip side --message--> alert side --gossip_io--> peers
 *
 * The lock is a leaf lock that protects only the cluster status. */
#include "server/alertmanager/gossip_thread.h"

#include "alert/record.h"
#include "base/crypto/aead.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/url/ip.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "cluster/alert_sync.h"
#include "gossip/gossip_io.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "server/alertmanager/alert_thread_int.h"
#include "server/gossip/gossip_options.h"

#include <stdlib.h>

#define MERGE_ALERTS_MAX 1000 /* The most alerts that are merged in one slice. */

/* The amount of state that is encoded for a peer in one slice. */
#define STATE_SLICE_BYTES (64 * 1024)
#define LINK_KEY          "tocsin.link"
#define LEAVE_MS          12000

/* The time allowed for an alert sync with few differences, which takes a few round trips. */
#define ALERT_SYNC_WAIT_MS 500

static struct counter messages_dropped;
METRIC_GLOBAL(COUNTER, messages_dropped, "tocsin_alert_sync_dropped_total",
              "Alert messages from peers that were dropped because too many were waiting.");

struct gossip_thread {
    const struct process *process;
    struct gossip_thread_options o;
    struct loop *loop;
    struct loop_thread thread;
    struct gossip_service service;
    struct alert_thread *alerts;
    struct alert_sync_stats sync_stats;
    atomic_bool started;
    atomic_size_t queued_bytes; /* The size of the alert messages that wait for the alert side. */

    /* The fields from here to leave_timer belong to the gossip side. closed is true if peers must
     * authenticate; it is fixed at startup. */
    bool closed;

    /* A random ID that distinguishes this process from earlier ones with the same name. It is never
     * 0. */
    uint64_t process_id;

    /* The ID of the state pull to report as complete when the timer below fires. */
    uint64_t pull_id;
    struct loop_timer pull_timer;

    /* Maps names to struct tocsin_member, for tocsin peers that are members or that failed recently
     * and still hold a position. */
    struct map tocsin;
    struct loop_timer leave_timer;

    struct mutex lock; /* Protects status and status_arena. */
    struct arena status_arena;
    struct api_cluster status;

    /* The remaining fields belong to the alert side. */
    struct alert_sync *sync;
    struct alert_sync_out sync_out;
    struct loop_timer sync_timer;
    struct arena record_arena;
    struct buf scratch;
};

struct tocsin_member {
    struct buf name;
    bool up; /* False if the peer failed recently. */

    /* The source ID of the peer's rules when they send alerts over HTTP, or 0 if unknown. */
    uint64_t link;
    uint64_t
        process_id; /* The ID of the peer's process, or 0 if it has not sent one since it joined. */
};

/* A task that the gossip side passes to the alert side. */
struct request {
    struct gossip_thread *m;
    struct buf key, bytes; /* A message. For membership events, key holds the peer's name. */
    bool up;
    uint64_t link;

    /* The progress of a sliced task: the offset in a message of alerts, or the position in a
     * requested state. Finished parts of the state are in bytes. */
    uint64_t tag, cursor;
    size_t part;
    struct buf part_data;
};

/* Returns true if tocsin's own messages are sent and accepted. It may be called on any thread. */
static bool shares_alerts(const struct gossip_thread *m)
{
    return gossip_may_share_state(m->process, m->closed);
}

static struct request *request_new(struct gossip_thread *m)
{
    struct request *r = MEM_NEW(struct request);
    r->m = m;
    return r;
}

static void request_free(struct request *r)
{
    buf_deinit(&r->key);
    buf_deinit(&r->bytes);
    buf_deinit(&r->part_data);
    mem_free(r);
}

static void on_alert_side(struct request *r, void (*run)(struct alert_thread *t, void *arg))
{
    if (!alert_thread_call(r->m->alerts, run, r))
        request_free(r);
}

/* ---- alert side: alert sync ---- */

static struct alert_sync_entry entry_of(const struct alert_slot *s)
{
    return (struct alert_sync_entry){ s->fp, wire_time_to_ms(s->ends_at),
                                      wire_time_to_ms(s->updated_at) };
}

/* Returns true if the alert is part of the digest, which covers firing and recently resolved
 * alerts. */
static bool is_in_digest(const struct alert_slot *s, wall_ms now, bool *resolved)
{
    wall_ms ends = wire_time_to_ms(s->ends_at);
    *resolved = ends <= now;
    return ends > now - ALERT_SYNC_RECENT_MS;
}

static void sync_hashes(void *arg, wall_ms now, uint64_t out[ALERT_SYNC_BUCKETS])
{
    struct gossip_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    bool resolved;
    memset(out, 0, ALERT_SYNC_BUCKETS * sizeof *out);
    while ((s = alert_store_next(alert_engine_alerts(m->alerts->engine), &cursor)) != NULL)
        if (is_in_digest(s, now, &resolved))
            out[s->fp >> 56] ^= alert_sync_mix(s->fp, resolved);
}

static void sync_list(void *arg, wall_ms now, unsigned bucket,
                      void (*visit)(void *visit_arg, struct alert_sync_entry e), void *visit_arg)
{
    struct gossip_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    (void)now;
    while ((s = alert_store_next(alert_engine_alerts(m->alerts->engine), &cursor)) != NULL)
        if (s->fp >> 56 == bucket)
            visit(visit_arg, entry_of(s));
}

static void sync_expiring(void *arg, wall_ms now, wall_ms before, size_t max,
                          void (*visit)(void *visit_arg, struct alert_sync_entry e),
                          void *visit_arg)
{
    struct gossip_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    while (max > 0 &&
           (s = alert_store_next(alert_engine_alerts(m->alerts->engine), &cursor)) != NULL) {
        wall_ms ends = wire_time_to_ms(s->ends_at);
        if (ends > now && ends <= before) {
            visit(visit_arg, entry_of(s));
            max--;
        }
    }
}

static bool sync_lookup(void *arg, uint64_t fp, struct alert_sync_entry *e)
{
    struct gossip_thread *m = arg;
    struct alert_slot *s = alert_store_get(alert_engine_alerts(m->alerts->engine), fp);
    if (!s || !s->listed)
        return false;
    *e = entry_of(s);
    return true;
}

static bool sync_encode(void *arg, uint64_t fp, struct buf *out)
{
    struct gossip_thread *m = arg;
    struct alert_slot *s = alert_store_get(alert_engine_alerts(m->alerts->engine), fp);
    if (!s || !s->listed)
        return false;
    buf_reset(&m->scratch);
    alert_record_write(&m->scratch, s);
    uvarint_write(out, m->scratch.n);
    buf_str(out, buf_view(&m->scratch));
    return true;
}

static void sync_step(struct gossip_thread *m, const struct alert_sync_event *ev)
{
    alert_sync_step(m->sync, loop_now(m->alerts->loop), clock_cluster_ms(), ev, &m->sync_out);
    for (size_t i = 0; i < m->sync_out.count && shares_alerts(m); i++)
        (void)gossip_io_send_reliable(m->service.io, m->sync_out.msgs[i].to,
                                      m->sync_out.msgs[i].key, m->sync_out.msgs[i].bytes);
    alert_sync_out_reset(&m->sync_out);
    alert_thread_arm(m->alerts, &m->sync_timer, alert_sync_deadline(m->sync));
}

static void sync_tick(void *arg)
{
    const struct alert_sync_event ev = { .kind = ALERT_SYNC_TIMER };
    sync_step(arg, &ev);
}

static void merge_alerts(struct alert_thread *t, struct dispatch_alert *slice, size_t *n)
{
    if (*n == 0)
        return;
    alert_engine_merge_alerts(t->engine, alert_thread_now(t), slice, *n);
    alert_thread_perform(t);
    *n = 0;
}

/* Merges one slice of a peer's alert records and returns the number of bytes consumed. A malformed
 * record discards the rest of the message. */
static size_t merge_alert_records(struct gossip_thread *m, struct str bytes)
{
    struct dispatch_alert slice[MERGE_ALERTS_MAX];
    struct str rest = bytes, record;
    struct err err = { 0 };
    size_t n = 0, records = 0;
    bool failed = false;
    arena_reset(&m->record_arena);

    for (; !failed && records < MERGE_ALERTS_MAX && pb_delimited(&rest, &record, &failed);
         records++) {
        struct alert_record *r = ARENA_NEW(&m->record_arena, struct alert_record);
        if (!alert_record_parse(&m->record_arena, record, r, &err)) {
            log_debug("Failed to decode alert from peer", LOG_ERR(&err));
            counter_add(&m->sync_stats.rejected, 1);
            failed = true;
        } else if (r->kind == ALERT_RECORD_WHOLE) {
            slice[n++] = (struct dispatch_alert){ .spec = &r->alert };
        } else if (r->kind == ALERT_RECORD_SOURCES) {
            /* The source updates may refer to the alerts in the current slice. */
            merge_alerts(m->alerts, slice, &n);
            alert_engine_merge_sources(m->alerts->engine, alert_thread_now(m->alerts), r);
            alert_thread_perform(m->alerts);
        }
    }

    merge_alerts(m->alerts, slice, &n);
    return failed || records < MERGE_ALERTS_MAX ? bytes.n : bytes.n - rest.n;
}

static void on_own_message(struct alert_thread *t, void *arg)
{
    struct request *r = arg;
    (void)t;
    if (str_eq(buf_view(&r->key), STR(ALERT_SYNC_RECORDS))) {
        r->cursor += merge_alert_records(r->m, str_from(buf_view(&r->bytes), (size_t)r->cursor));

        /* Requeue the rest, so that other messages are processed in between. */
        if (r->cursor < r->bytes.n) {
            on_alert_side(r, on_own_message);
            return;
        }
    } else {
        const struct alert_sync_event ev = { .kind = ALERT_SYNC_MESSAGE,
                                             .key = buf_view(&r->key),
                                             .bytes = buf_view(&r->bytes) };
        sync_step(r->m, &ev);
    }
    atomic_fetch_sub(&r->m->queued_bytes, r->bytes.n);
    request_free(r);
}

/* Removes the alert sources of a peer process that has ended, because its successor would never
 * resolve their alerts. It also schedules a broadcast of this node's sources, which the successor
 * lacks. */
static void on_peer_process_ended(struct alert_thread *t, void *arg)
{
    struct request *r = arg;
    const uint64_t sources[] = { alert_source_of_node(buf_view(&r->key)), r->link };
    for (size_t i = 0; i < (r->link ? 2 : 1); i++) {
        alert_engine_remove_source(t->engine, alert_thread_now(t), sources[i]);
        alert_thread_perform(t);
    }
    periodic_peer_joined(t);
    request_free(r);
}

static void on_peer(struct alert_thread *t, void *arg)
{
    struct request *r = arg;
    (void)t;
    const struct alert_sync_event ev = { .kind = r->up ? ALERT_SYNC_PEER_UP : ALERT_SYNC_PEER_DOWN,
                                         .name = buf_view(&r->key) };
    sync_step(r->m, &ev);
    request_free(r);
}

/* Encodes FullState {1 parts: Part {1 key, 2 data}} for a peer. An empty state has no data field.
 * Each call encodes one slice and requeues itself, because there may be 100,000 records. */
static void on_need_state(struct alert_thread *t, void *arg)
{
    static const struct str keys[] = { STR_INIT("sil"), STR_INIT("nfl") };
    struct request *r = arg;
    const struct replicated_state *from = alert_engine_replicated_state(t->engine, keys[r->part]);
    if (!from->encode(from->state, &r->cursor, STATE_SLICE_BYTES, &r->part_data)) {
        size_t begin = pb_begin(&r->bytes, 1);
        pb_write_str(&r->bytes, 1, keys[r->part]);
        if (r->part_data.n)
            pb_write_str(&r->bytes, 2, buf_view(&r->part_data));
        pb_end(&r->bytes, begin);
        buf_deinit(&r->part_data);
        r->cursor = 0;
        r->part++;
    }

    if (r->part < ARRAY_LEN(keys)) {
        on_alert_side(r, on_need_state);
        return;
    }
    gossip_io_provide_state(r->m->service.io, r->tag, &r->bytes);
    request_free(r);
}

/* ---- sending, on the alert thread ---- */

struct str gossip_thread_name(const struct gossip_thread *m)
{
    return gossip_io_name(m->service.io);
}

void gossip_thread_broadcast(struct gossip_thread *m, struct str key, struct str record, bool relay)
{
    if (!gossip_key_is_own(key) || shares_alerts(m))
        (void)gossip_io_broadcast(m->service.io, key, record, relay);
}

void gossip_thread_send(void *gossip_thread, struct str to, struct str key, struct str bytes)
{
    struct gossip_thread *m = gossip_thread;
    if (to.n == 0)
        gossip_thread_broadcast(m, key, bytes, false);
    else if (shares_alerts(m))
        (void)gossip_io_send(m->service.io, to, key, bytes);
}

void gossip_thread_send_lease(void *gossip_thread, struct str to, struct str bytes)
{
    gossip_thread_send(gossip_thread, to, STR(LEASE_GOSSIP_KEY), bytes);
}

/* ---- gossip side ---- */

/* Returns the source ID that this node's alerts get when they are posted over HTTP. */
static uint64_t own_link(const struct gossip_thread *m)
{
    struct buf b = { 0 };
    buf_printf(&b, "%.*s/graph?g0.expr=", STR_ARG(m->process->external_url));
    uint64_t link = alert_source_of_url(buf_view(&b));
    buf_deinit(&b);
    return link;
}

/* Sends this node's source ID and process ID to a peer. A peer drops messages from a node that it
 * does not know yet, so the sender can request a reply. The node that learns of the other last then
 * completes the exchange. */
static void send_link(struct gossip_thread *m, struct str to, bool wants_reply)
{
    struct buf b = { 0 };
    uvarint_write(&b, own_link(m));
    uvarint_write(&b, wants_reply);
    uvarint_write(&b, m->process_id);
    buf_str(&b, gossip_thread_name(m));
    gossip_thread_send(m, to, STR(LINK_KEY), buf_view(&b));
    buf_deinit(&b);
}

static void end_peer_process(struct gossip_thread *m, struct tocsin_member *of)
{
    struct request *r = request_new(m);
    buf_str(&r->key, buf_view(&of->name));
    r->link = of->link;
    of->process_id = 0;
    on_alert_side(r, on_peer_process_ended);
}

static void receive_link(struct gossip_thread *m, struct str rest)
{
    uint64_t link, wants_reply, run;
    if (!uvarint_take(&rest, &link) || !uvarint_take(&rest, &wants_reply) ||
        !uvarint_take(&rest, &run))
        return;
    struct tocsin_member *from = map_get(&m->tocsin, rest);
    if (!from)
        return;

    if (from->process_id &&
        from->process_id != run) /* The peer restarted before its failure was detected. */
        end_peer_process(m, from);
    from->process_id = run;

    /* Replicas behind one external URL share a source, which must survive the failure of one of
     * them. */
    from->link = link == own_link(m) ? 0 : link;
    if (wants_reply)
        send_link(m, rest, false);
}

/* Routes a message from a peer by its key. */
static void deliver(void *arg, struct str key, struct str bytes, bool full)
{
    struct gossip_thread *m = arg;
    (void)full;
    if (gossip_key_is_own(key) && !shares_alerts(m)) {
        counter_add(&m->sync_stats.rejected, 1);
        return;
    }

    if (str_eq(key, STR(LINK_KEY))) {
        receive_link(m, bytes);
        return;
    }

    for (size_t i = 0; i < m->o.other_keys.n; i++) {
        if (str_eq(key, m->o.other_keys.v[i])) {
            m->o.other(m->o.arg, key, bytes);
            return;
        }
    }

    if (!str_eq(key, STR(ALERT_SYNC_RECORDS)) && !alert_sync_key(key)) {
        alert_thread_deliver(m->alerts, key, bytes);
        return;
    }

    /* Peers can send faster than the alert thread merges. The alert sync repairs what is dropped. */
    if (atomic_load(&m->queued_bytes) > alert_queue_bytes_max(m->process)) {
        counter_add_shared(&messages_dropped, 1);
        return;
    }

    struct request *r = request_new(m);
    buf_str(&r->key, key);
    buf_str(&r->bytes, bytes);
    atomic_fetch_add(&m->queued_bytes, bytes.n);
    on_alert_side(r, on_own_message);
}

static void need_state(void *arg, uint64_t tag, bool own)
{
    struct gossip_thread *m = arg;
    struct request *r = request_new(m);
    (void)own; /* tocsin's own state is exchanged by the alert sync instead. */
    r->tag = tag;
    on_alert_side(r, on_need_state);
}

/* Tracks tocsin peers as they join and leave. */
static void on_member(void *arg, struct str name, bool joined, const struct gossip_meta *meta,
                      bool is_self)
{
    struct gossip_thread *m = arg;
    struct tocsin_member *known = map_get(&m->tocsin, name);
    bool wanted = joined && meta->tocsin && shares_alerts(m);
    if ((known && known->up) == wanted)
        return;

    if (!known) {
        known = MEM_NEW(struct tocsin_member);
        buf_str(&known->name, name);
        map_put(&m->tocsin, buf_view(&known->name), known);
    }
    known->up = wanted;

    if (is_self)
        return;
    if (!wanted)
        end_peer_process(m, known);
    struct request *r = request_new(m);
    buf_str(&r->key, name);
    r->up = wanted;
    on_alert_side(r, on_peer);
    if (wanted)
        send_link(m, name, true);
}

static struct str display_name_of(const struct peer_view *v, struct str name)
{
    for (size_t i = 0; i < v->send_order_count; i++)
        if (str_eq(v->send_order[i], name))
            return v->display_names[i];
    return name;
}

static void store_status(struct gossip_thread *m, const struct peer_view *v)
{
    mutex_lock(&m->lock);
    arena_reset(&m->status_arena);
    struct api_peer *peers = arena_alloc_array(&m->status_arena, v->members_count, sizeof *peers);
    for (size_t i = 0; i < v->members_count; i++)
        peers[i] = (struct api_peer){ arena_str(&m->status_arena, v->members[i].name),
                                      arena_str(&m->status_arena, v->members[i].address),
                                      arena_str(&m->status_arena,
                                                display_name_of(v, v->members[i].name)) };
    m->status = (struct api_cluster){ .name = arena_str(&m->status_arena, v->name),
                                      .status = v->ready ? STR("ready") : STR("settling"),
                                      .peers = peers,
                                      .peers_count = v->members_count,
                                      .failed_count = v->failed_count };
    mutex_unlock(&m->lock);
}

static int compare_names(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static bool has_position(const struct peer_view *v, struct str name)
{
    return v->send_order_count &&
           bsearch(&name, v->send_order, v->send_order_count, sizeof name, compare_names);
}

/* Removes one peer that is no longer a member and holds no position, and returns true if it found
 * one. The map cannot be modified during iteration, so the caller repeats the call. */
static bool forget_one(struct gossip_thread *m, const struct peer_view *v)
{
    struct tocsin_member *t;
    for (size_t cursor = 0; (t = map_next(&m->tocsin, &cursor)) != NULL;) {
        if (!t->up && !has_position(v, buf_view(&t->name))) {
            map_remove(&m->tocsin, buf_view(&t->name));
            buf_deinit(&t->name);
            mem_free(t);
            return true;
        }
    }
    return false;
}

/* Publishes a new membership view to the status API and the alert thread. */
static void on_view(void *arg, const struct peer_view *v)
{
    struct gossip_thread *m = arg;
    struct arena arena;
    store_status(m, v);

    arena_init(&arena, ARENA_NO_LIMIT);
    struct lease_member *members = arena_alloc_array(&arena, v->send_order_count, sizeof *members);
    while (forget_one(m, v))
        continue;
    for (size_t i = 0; i < v->send_order_count; i++) {
        const struct tocsin_member *t = map_get(&m->tocsin, v->send_order[i]);
        members[i] = (struct lease_member){ v->send_order[i], i == v->send_position || (t && t->up),
                                            i != v->send_position && t && !t->up };
    }

    const struct lease_members all = { members, v->send_order_count, v->send_position };
    if (v->members_count)
        alert_thread_members(m->alerts, &all, v->display_names, v->ready);
    arena_deinit(&arena);
}

static void on_started(void *arg, const struct err *err)
{
    struct gossip_thread *m = arg;
    if (!err || err->code == ERR_NONE) {
        atomic_store(&m->started, true);
        return;
    }
    log_error("Failed to join the cluster", LOG_STR("component", STR("cluster")), LOG_ERR(err));
    m->o.fatal(m->o.arg);
}

bool gossip_thread_has_joined(struct gossip_thread *m)
{
    return atomic_load(&m->started);
}

uint64_t gossip_thread_pauses(const struct gossip_thread *m, mono_ms now)
{
    return gossip_io_pauses(m->service.io, now);
}

static void report_pull_done(void *arg)
{
    struct gossip_thread *m = arg;
    alert_thread_pull_done(m->alerts, m->pull_id);
}

/* Called when a push/pull exchange has delivered silences and notification log entries. The alert
 * sync started at the same time, and gets a little longer to finish. */
static void on_compared(void *arg, uint64_t tag)
{
    struct gossip_thread *m = arg;
    if (tag == 0)
        return;
    m->pull_id = tag;
    loop_timer_in(m->loop, &m->pull_timer, ALERT_SYNC_WAIT_MS);
}

static void on_left(void *arg)
{
    struct gossip_thread *m = arg;
    loop_stop(m->loop);
}

static void leave_timed_out(void *arg)
{
    struct gossip_thread *m = arg;
    log_warn("Timed out leaving the cluster, shutting down anyway",
             LOG_STR("component", STR("cluster")));
    loop_stop(m->loop);
}

/* ---- lifecycle ---- */

/* Logs that the cluster port is unauthenticated. This is a warning if other hosts can reach the
 * port, or if the web API requires authentication. */
static void log_unauthenticated(const struct gossip_thread *m)
{
    struct str host, port;
    struct ip ip;
    const char *why;
    bool local = host_port_split(m->process->options->cluster_listen_address, &host, &port, &why) &&
                 ip_parse(host, &ip) && ip_is_loopback(&ip);

    LOG_AT(!local || web_access_requires_auth(m->process->web) ? LOG_WARN : LOG_INFO,
           shares_alerts(m) ? "The cluster has no secret: anyone who can reach its port can read "
                              "and change alerts, silences and the notification log"
                            : "The cluster has no secret: alerts are not shared with peers, and "
                              "anyone who can reach its port can read and change silences and the "
                              "notification log",
           LOG_STR("component", STR("cluster")),
           LOG_STR("address", m->process->options->cluster_listen_address),
           LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
}

static bool open_gossip(struct gossip_thread *m, struct err *err)
{
    const struct process *p = m->process;
    struct gossip_io_options io = gossip_io_options_default();
    io.backlog_bytes_max = p->alerts_bytes_max / 8;
    if (!gossip_options_fill(p->options, p->fs, &io, err))
        return false;

    m->closed = io.authenticated;
    io.meta = (struct gossip_meta){ .tocsin = shares_alerts(m),
                                    .hostname = p->hostname,
                                    .capabilities = GOSSIP_CAPABILITIES };
    io.loop = m->loop;
    io.events = (struct gossip_io_events){ .deliver = deliver,
                                           .need_state = need_state,
                                           .member = on_member,
                                           .view = on_view,
                                           .started = on_started,
                                           .left = on_left,
                                           .compared = on_compared,
                                           .arg = m };

    if (!m->closed)
        log_unauthenticated(m);
    if (!gossip_service_open(&m->service, p, &io, err))
        return false;

    const struct alert_sync_config sync = {
        .name = gossip_thread_name(m),
        .seed = p->seed,
        .store = { .arg = m,
                   .bucket_hashes = sync_hashes,
                   .bucket_list = sync_list,
                   .expiring = sync_expiring,
                   .lookup = sync_lookup,
                   .encode = sync_encode },
    };
    m->sync = alert_sync_new(&sync, &m->sync_stats);

    metric_registry_add(p->registry, alert_sync_metrics, alert_sync_metrics_count, &m->sync_stats,
                        NULL, NULL);
    if (io.tls_server)
        metric_registry_add(p->registry, gossip_io_metrics, gossip_io_metrics_count,
                            &m->service.io_stats, NULL, NULL);

    struct str warning = gossip_io_warning(m->service.io);
    if (warning.n)
        log_warn("the advertised address may not be reachable by the peers",
                 LOG_STR("component", STR("cluster")), LOG_STR("warning", warning));
    return true;
}

struct gossip_thread *gossip_thread_start(const struct process *p,
                                          const struct gossip_thread_options *options,
                                          struct err *err)
{
    struct gossip_thread *m = MEM_NEW(struct gossip_thread);
    m->process = p;
    m->o = *options;
    crypto_random(&m->process_id, sizeof m->process_id);
    m->process_id |= 1;

    mutex_init(&m->lock);
    arena_init(&m->status_arena, ARENA_NO_LIMIT);
    arena_init(&m->record_arena, ARENA_NO_LIMIT);
    m->loop = loop_new_monitored("gossip");
    m->pull_timer = (struct loop_timer){ .fire = report_pull_done, .arg = m };
    m->sync_timer = (struct loop_timer){ .fire = sync_tick, .arg = m };
    m->status = (struct api_cluster){ .status = STR("settling") };

    if (open_gossip(m, err))
        return m;
    gossip_thread_free(m);
    return NULL;
}

/* A notification that is still waiting has seen no log entry from the preceding replica. That
 * replica may be down or slow, or its entry may be lost or queued: an Alertmanager gossips only
 * 1,400 bytes every 200 ms. Pulling the state first avoids a duplicate notification. */
void gossip_thread_before_peer_wait_end(struct gossip_thread *m)
{
    (void)gossip_io_compare(m->service.io, 0);
}

void gossip_thread_pull_state(struct gossip_thread *m, uint64_t id)
{
    const struct alert_sync_event resumed = { .kind = ALERT_SYNC_RESUMED };
    sync_step(m, &resumed);

    /* If the request is dropped, the dispatcher stops waiting after its own timeout. */
    (void)gossip_io_compare(m->service.io, id);
}

static void arm_sync(struct alert_thread *t, void *arg)
{
    (void)t;
    sync_tick(arg);
}

bool gossip_thread_join(struct gossip_thread *m, struct alert_thread *alerts, struct err *err)
{
    m->alerts = alerts;
    bool posted = alert_thread_call(alerts, arm_sync, m);
    ASSERT(posted); /* The alert thread is still running at this point. */
    gossip_io_start(m->service.io);
    return loop_thread_start(&m->thread, "gossip", m->loop, err);
}

void gossip_thread_status(struct gossip_thread *m, struct arena *a, struct api_cluster *out)
{
    mutex_lock(&m->lock);
    struct api_peer *peers = arena_alloc_array(a, m->status.peers_count, sizeof *peers);
    for (size_t i = 0; i < m->status.peers_count; i++)
        peers[i] = (struct api_peer){ arena_str(a, m->status.peers[i].name),
                                      arena_str(a, m->status.peers[i].address),
                                      arena_str(a, m->status.peers[i].host) };
    *out = (struct api_cluster){ .name = arena_str(a, m->status.name),
                                 .status = arena_str(a, m->status.status),
                                 .peers = peers,
                                 .peers_count = m->status.peers_count,
                                 .failed_count = m->status.failed_count };
    mutex_unlock(&m->lock);
}

void gossip_thread_reload(struct gossip_thread *m)
{
    struct err err = { 0 };
    if (m->process->options->cluster_secret_key_file.n == 0)
        return;
    struct gossip_keyring *k =
        gossip_options_load_keyring(m->process->options, m->process->fs, &err);
    if (!k)
        log_error("Failed to reload the cluster key file, keeping the current keys", LOG_ERR(&err));
    else if (!gossip_io_set_keyring(m->service.io, k))
        gossip_keyring_free(k);
}

static void begin_leave(void *arg)
{
    struct gossip_thread *m = arg;
    m->leave_timer = (struct loop_timer){ .fire = leave_timed_out, .arg = m };
    loop_timer_in(m->loop, &m->leave_timer, LEAVE_MS);
    if (!gossip_io_leave(m->service.io))
        loop_stop(m->loop);
}

void gossip_thread_leave(struct gossip_thread *m)
{
    if (m)
        loop_thread_stop_by(&m->thread, begin_leave, m);
}

void gossip_thread_free(struct gossip_thread *m)
{
    struct tocsin_member *t;
    if (!m)
        return;

    /* The alert thread's loop has stopped but outlives this struct, so remove the timer from it. */
    if (m->alerts)
        loop_timer_stop(m->alerts->loop, &m->sync_timer);

    gossip_service_close(&m->service);
    loop_free(m->loop);
    alert_sync_free(m->sync);
    alert_sync_out_deinit(&m->sync_out);

    for (size_t cursor = 0; (t = map_next(&m->tocsin, &cursor)) != NULL;) {
        buf_deinit(&t->name);
        mem_free(t);
    }
    map_deinit(&m->tocsin);
    arena_deinit(&m->record_arena);
    arena_deinit(&m->status_arena);
    buf_deinit(&m->scratch);
    mutex_deinit(&m->lock);
    mem_free(m);
}
