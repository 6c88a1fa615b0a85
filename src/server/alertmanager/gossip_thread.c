/* Two sides of one struct. The *mesh side* (callbacks of gossip_io, on the mesh loop) turns what comes into mail for the alert
 * thread and keeps who is a member; the *alert side* (run by alert_thread_call, on the alert thread) encodes states, reads
 * alerts that peers tell, and runs the repair of alerts (cluster/alert_sync.h).
 *
 *     peers --deliver--> mesh side --mail--> alert side --gossip_io_broadcast / _send / _state_take--> peers
 *
 * The lock guards what the status shows. Rank: leaf. */
#include "server/alertmanager/gossip_thread.h"

#include "alert/record.h"
#include "base/crypto/aead.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "cluster/alert_sync.h"
#include "gossip/gossip_io.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "server/alertmanager/alert_thread_int.h"
#include "server/gossip/gossip_options.h"

#include <stdlib.h>

#define NEWS_ALERTS_MAX   1000        /* merged in one slice */
#define STATE_SLICE_BYTES (64 * 1024) /* of a state for a peer, a turn */
#define LINK_KEY          "tocsin.link"
#define LEAVE_MS          12000
#define ALERTS_HEARD_MS   500 /* an exchange of alerts that differ a little takes a few round trips */

struct mesh_thread {
    const struct process *process;
    struct mesh_thread_options o;
    struct loop *loop;
    struct loop_thread thread;
    struct mesh mesh;
    struct alert_thread *alerts;
    struct alert_sync_stats sync_stats;
    atomic_bool started;

    /* mesh side */
    bool closed;    /* who speaks here has a secret; fixed at start */
    uint64_t run;   /* tells this process from earlier ones of its name; never 0 */
    uint64_t heard; /* told to the alert thread when heard_timer fires */
    struct loop_timer heard_timer;
    struct map
        tocsin; /* struct tocsin_member by name: who understands our keys, while it is a member or keeps its turn */
    struct loop_timer leave_timer;

    struct lock lock; /* guards status */
    struct arena status_arena;
    struct api_cluster status;

    /* alert side */
    struct alert_sync *sync;
    struct alert_sync_out sync_out;
    struct loop_timer sync_timer;
    struct arena record_arena;
    struct buf scratch;
};

struct tocsin_member {
    struct buf name;
    bool here;     /* a member; else it failed a short time ago */
    uint64_t link; /* the source that its rules are when they tell by HTTP; 0: it has not said */
    uint64_t run;  /* of its process; 0: it has not said since it became a member */
};

/* What the mesh side asks of the alert side. */
struct request {
    struct mesh_thread *m;
    struct buf key, bytes; /* or a member's name in key */
    bool up;
    uint64_t link;
    /* How far alerts are read; or a state that is wanted, and how far it is written: finished parts in bytes. */
    uint64_t tag, cursor;
    size_t part;
    struct buf part_data;
};

/* Whether alerts and claims are told to others and heard from them. Any thread. */
static bool shares_alerts(const struct mesh_thread *m)
{
    return mesh_shares(m->process, m->closed);
}

static struct request *request_new(struct mesh_thread *m)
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

/* ---- the alert side: repair of alerts ---- */

static struct alert_sync_entry entry_of(const struct alert_slot *s)
{
    return (struct alert_sync_entry){ s->fp, wire_time_to_ms(s->ends_at),
                                      wire_time_to_ms(s->updated_at) };
}

static bool counts(const struct alert_slot *s, wall_ms now, bool *resolved)
{
    wall_ms ends = wire_time_to_ms(s->ends_at);
    *resolved = ends <= now;
    return ends > now - ALERT_SYNC_RECENT_MS;
}

static void sync_hashes(void *arg, wall_ms now, uint64_t out[ALERT_SYNC_BUCKETS])
{
    struct mesh_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    bool resolved;
    memset(out, 0, ALERT_SYNC_BUCKETS * sizeof *out);
    while ((s = alert_store_next(keeper_alerts(m->alerts->keeper), &cursor)) != NULL)
        if (counts(s, now, &resolved))
            out[s->fp >> 56] ^= alert_sync_mix(s->fp, resolved);
}

static void sync_list(void *arg, wall_ms now, unsigned bucket,
                      void (*visit)(void *visit_arg, struct alert_sync_entry e), void *visit_arg)
{
    struct mesh_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    (void)now;
    while ((s = alert_store_next(keeper_alerts(m->alerts->keeper), &cursor)) != NULL)
        if (s->fp >> 56 == bucket)
            visit(visit_arg, entry_of(s));
}

static void sync_expiring(void *arg, wall_ms now, wall_ms before, size_t max,
                          void (*visit)(void *visit_arg, struct alert_sync_entry e),
                          void *visit_arg)
{
    struct mesh_thread *m = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    while (max > 0 && (s = alert_store_next(keeper_alerts(m->alerts->keeper), &cursor)) != NULL) {
        wall_ms ends = wire_time_to_ms(s->ends_at);
        if (ends > now && ends <= before) {
            visit(visit_arg, entry_of(s));
            max--;
        }
    }
}

static bool sync_lookup(void *arg, uint64_t fp, struct alert_sync_entry *e)
{
    struct mesh_thread *m = arg;
    struct alert_slot *s = alert_store_get(keeper_alerts(m->alerts->keeper), fp);
    if (!s || !s->listed)
        return false;
    *e = entry_of(s);
    return true;
}

static bool sync_encode(void *arg, uint64_t fp, struct buf *out)
{
    struct mesh_thread *m = arg;
    struct alert_slot *s = alert_store_get(keeper_alerts(m->alerts->keeper), fp);
    if (!s || !s->listed)
        return false;
    buf_reset(&m->scratch);
    alert_record_write(&m->scratch, s);
    uvarint_write(out, m->scratch.n);
    buf_str(out, buf_view(&m->scratch));
    return true;
}

static void sync_step(struct mesh_thread *m, const struct alert_sync_event *ev)
{
    alert_sync_step(m->sync, loop_now(m->alerts->loop), clock_agreed_ms(), ev, &m->sync_out);
    for (size_t i = 0; i < m->sync_out.count && shares_alerts(m); i++)
        (void)gossip_io_send(m->mesh.io, m->sync_out.msgs[i].to, m->sync_out.msgs[i].key,
                             m->sync_out.msgs[i].bytes);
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
    keeper_merge_alerts(t->keeper, alert_thread_now(t), slice, *n);
    alert_thread_perform(t);
    *n = 0;
}

/* Alerts that a peer tells: one slice; what cannot be read ends the message. Returns how many bytes are done. */
static size_t merge_news(struct mesh_thread *m, struct str bytes)
{
    struct dispatch_alert slice[NEWS_ALERTS_MAX];
    struct str rest = bytes, record;
    struct err err = { 0 };
    size_t n = 0, records = 0;
    bool failed = false;
    arena_reset(&m->record_arena);
    for (; !failed && records < NEWS_ALERTS_MAX && pb_delimited(&rest, &record, &failed);
         records++) {
        struct alert_record *r = ARENA_NEW(&m->record_arena, struct alert_record);
        if (!alert_record_parse(&m->record_arena, record, r, &err)) {
            log_debug("an alert from a peer cannot be read", LOG_ERR(&err));
            counter_add(&m->sync_stats.refused, 1);
            failed = true;
        } else if (r->kind == ALERT_RECORD_WHOLE) {
            slice[n++] = (struct dispatch_alert){ .spec = &r->alert };
        } else if (r->kind == ALERT_RECORD_VOICES) {
            merge_alerts(m->alerts, slice, &n); /* they may be of these */
            keeper_hear_voices(m->alerts->keeper, alert_thread_now(m->alerts), r);
            alert_thread_perform(m->alerts);
        }
    }
    merge_alerts(m->alerts, slice, &n);
    return failed || records < NEWS_ALERTS_MAX ? bytes.n : bytes.n - rest.n;
}

static void on_own_message(struct alert_thread *t, void *arg)
{
    struct request *r = arg;
    (void)t;
    if (str_eq(buf_view(&r->key), STR(ALERT_SYNC_NEWS))) {
        r->cursor += merge_news(r->m, str_from(buf_view(&r->bytes), (size_t)r->cursor));
        if (r->cursor < r->bytes.n) { /* others have their turn */
            on_alert_side(r, on_own_message);
            return;
        }
    } else {
        const struct alert_sync_event ev = { .kind = ALERT_SYNC_MESSAGE,
                                             .key = buf_view(&r->key),
                                             .bytes = buf_view(&r->bytes) };
        sync_step(r->m, &ev);
    }
    request_free(r);
}

/* What its rules said dies with a process: the next one would never say that it has ended. Nor has that one heard what ours say. */
static void on_run_ended(struct alert_thread *t, void *arg)
{
    struct request *r = arg;
    const uint64_t sources[] = { alert_source_of_node(buf_view(&r->key)), r->link };
    for (size_t i = 0; i < (r->link ? 2 : 1); i++) {
        keeper_silence_source(t->keeper, alert_thread_now(t), sources[i]);
        alert_thread_perform(t);
    }
    alert_rounds_newcomer(t);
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

/* FullState {1 parts: Part {1 key, 2 data}}. An empty state has no data field. A slice a call: there may be 100,000. */
static void on_need_state(struct alert_thread *t, void *arg)
{
    static const struct str keys[] = { STR_INIT("sil"), STR_INIT("nfl") };
    struct request *r = arg;
    const struct replica *from = keeper_replica(t->keeper, keys[r->part]);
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
    gossip_io_state_take(r->m->mesh.io, r->tag, &r->bytes);
    request_free(r);
}

/* ---- spreading: called on the alert thread ---- */

struct str mesh_thread_name(const struct mesh_thread *m)
{
    return gossip_io_name(m->mesh.io);
}

void mesh_thread_broadcast(struct mesh_thread *m, struct str key, struct str record, bool relay)
{
    if (!gossip_key_is_own(key) || shares_alerts(m))
        (void)gossip_io_broadcast(m->mesh.io, key, record, relay);
}

void mesh_thread_send(void *mesh_thread, struct str to, struct str key, struct str bytes)
{
    struct mesh_thread *m = mesh_thread;
    if (to.n == 0)
        mesh_thread_broadcast(m, key, bytes, false);
    else if (shares_alerts(m))
        (void)gossip_io_send(m->mesh.io, to, key, bytes);
}

void mesh_thread_claim(void *mesh_thread, struct str to, struct str bytes)
{
    mesh_thread_send(mesh_thread, to, STR(CLAIMS_MESH_KEY), bytes);
}

/* ---- the mesh side ---- */

static uint64_t own_link(const struct mesh_thread *m)
{
    struct buf b = { 0 };
    buf_printf(&b, "%.*s/graph?g0.expr=", STR_ARG(m->process->external_url));
    uint64_t link = alert_source_of_url(buf_view(&b));
    buf_deinit(&b);
    return link;
}

/* Of two members the one that learns of the other last is heard for sure, so it asks back. */
static void tell_link(struct mesh_thread *m, struct str to, bool asks)
{
    struct buf b = { 0 };
    uvarint_write(&b, own_link(m));
    uvarint_write(&b, asks);
    uvarint_write(&b, m->run);
    buf_str(&b, mesh_thread_name(m));
    mesh_thread_send(m, to, STR(LINK_KEY), buf_view(&b));
    buf_deinit(&b);
}

static void end_run(struct mesh_thread *m, struct tocsin_member *of)
{
    struct request *r = request_new(m);
    buf_str(&r->key, buf_view(&of->name));
    r->link = of->link;
    of->run = 0;
    on_alert_side(r, on_run_ended);
}

static void hear_link(struct mesh_thread *m, struct str rest)
{
    uint64_t link, asks, run;
    if (!uvarint_take(&rest, &link) || !uvarint_take(&rest, &asks) || !uvarint_take(&rest, &run))
        return;
    struct tocsin_member *from = map_get(&m->tocsin, rest);
    if (!from)
        return;
    if (from->run && from->run != run) /* it was back before anybody missed it */
        end_run(m, from);
    from->run = run;
    from->link = link == own_link(m)
                     ? 0
                     : link; /* replicas behind one address are one source, which lives on */
    if (asks)
        tell_link(m, rest, false);
}

static void deliver(void *arg, struct str key, struct str bytes, bool full)
{
    struct mesh_thread *m = arg;
    (void)full;
    if (gossip_key_is_own(key) && !shares_alerts(m)) {
        counter_add(&m->sync_stats.refused, 1);
        return;
    }
    if (str_eq(key, STR(LINK_KEY))) {
        hear_link(m, bytes);
        return;
    }
    for (size_t i = 0; i < m->o.other_keys.n; i++) {
        if (str_eq(key, m->o.other_keys.v[i])) {
            m->o.other(m->o.arg, key, bytes);
            return;
        }
    }
    if (!str_eq(key, STR(ALERT_SYNC_NEWS)) && !alert_sync_key(key)) {
        alert_thread_deliver(m->alerts, key, bytes);
        return;
    }
    struct request *r = request_new(m);
    buf_str(&r->key, key);
    buf_str(&r->bytes, bytes);
    on_alert_side(r, on_own_message);
}

static void need_state(void *arg, uint64_t tag, bool own)
{
    struct mesh_thread *m = arg;
    struct request *r = request_new(m);
    (void)own; /* those go their own way: alert_sync */
    r->tag = tag;
    on_alert_side(r, on_need_state);
}

static void member(void *arg, struct str name, bool joined, bool tocsin, bool is_self)
{
    struct mesh_thread *m = arg;
    struct tocsin_member *known = map_get(&m->tocsin, name);
    bool wanted = joined && tocsin && shares_alerts(m);
    if ((known && known->here) == wanted)
        return;
    if (!known) {
        known = MEM_NEW(struct tocsin_member);
        buf_str(&known->name, name);
        map_put(&m->tocsin, buf_view(&known->name), known);
    }
    known->here = wanted;
    if (is_self)
        return;
    if (!wanted)
        end_run(m, known);
    struct request *r = request_new(m);
    buf_str(&r->key, name);
    r->up = wanted;
    on_alert_side(r, on_peer);
    if (wanted)
        tell_link(m, name, true);
}

static void keep_status(struct mesh_thread *m, const struct peer_view *v)
{
    lock_take(&m->lock);
    arena_reset(&m->status_arena);
    struct api_peer *peers = arena_alloc_array(&m->status_arena, v->members_count, sizeof *peers);
    for (size_t i = 0; i < v->members_count; i++)
        peers[i] = (struct api_peer){ arena_str(&m->status_arena, v->members[i].name),
                                      arena_str(&m->status_arena, v->members[i].address) };
    m->status = (struct api_cluster){ .name = arena_str(&m->status_arena, v->name),
                                      .status = v->ready ? STR("ready") : STR("settling"),
                                      .peers = peers,
                                      .peers_count = v->members_count,
                                      .failed_count = v->failed_count };
    lock_give(&m->lock);
}

static int by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static bool has_turn(const struct peer_view *v, struct str name)
{
    return v->turns_count && bsearch(&name, v->turns, v->turns_count, sizeof name, by_text);
}

/* Who is no member and keeps no turn is nobody. True if there was one: a map cannot be changed while it is walked. */
static bool forget_one(struct mesh_thread *m, const struct peer_view *v)
{
    struct tocsin_member *t;
    for (size_t cursor = 0; (t = map_next(&m->tocsin, &cursor)) != NULL;) {
        if (!t->here && !has_turn(v, buf_view(&t->name))) {
            map_remove(&m->tocsin, buf_view(&t->name));
            buf_deinit(&t->name);
            mem_free(t);
            return true;
        }
    }
    return false;
}

static void view(void *arg, const struct peer_view *v)
{
    struct mesh_thread *m = arg;
    struct arena arena;
    keep_status(m, v);
    arena_init(&arena, ARENA_NO_LIMIT);
    struct claim_member *members = arena_alloc_array(&arena, v->turns_count, sizeof *members);
    while (forget_one(m, v))
        continue;
    for (size_t i = 0; i < v->turns_count; i++) {
        const struct tocsin_member *t = map_get(&m->tocsin, v->turns[i]);
        members[i] = (struct claim_member){ v->turns[i], i == v->turn || (t && t->here),
                                            i != v->turn && t && !t->here };
    }
    const struct claim_members all = { members, v->turns_count, v->turn };
    if (v->members_count)
        alert_thread_members(m->alerts, &all, v->ready);
    arena_deinit(&arena);
}

static void started(void *arg, const struct err *err)
{
    struct mesh_thread *m = arg;
    if (!err || err->code == ERR_NONE) {
        atomic_store(&m->started, true);
        return;
    }
    log_error("unable to join gossip mesh", LOG_STR("component", STR("cluster")), LOG_ERR(err));
    m->o.fatal(m->o.arg);
}

bool mesh_thread_has_joined(struct mesh_thread *m)
{
    return atomic_load(&m->started);
}

uint64_t mesh_thread_pauses(const struct mesh_thread *m, mono_ms now)
{
    return gossip_io_pauses(m->mesh.io, now);
}

static void tell_heard(void *arg)
{
    struct mesh_thread *m = arg;
    alert_thread_heard(m->alerts, m->heard);
}

/* Silences and log entries are here. Alerts come by an exchange of their own, which began at the same time. */
static void compared(void *arg, uint64_t tag)
{
    struct mesh_thread *m = arg;
    if (tag == 0)
        return;
    m->heard = tag;
    loop_timer_in(m->loop, &m->heard_timer, ALERTS_HEARD_MS);
}

static void left(void *arg)
{
    struct mesh_thread *m = arg;
    loop_stop(m->loop);
}

static void leave_timed_out(void *arg)
{
    struct mesh_thread *m = arg;
    log_warn("leaving the cluster took too long", LOG_STR("component", STR("cluster")));
    loop_stop(m->loop);
}

/* ---- start and end ---- */

/* A locked front door with an open one beside it is worth a warning. */
static void tell_what_is_open(const struct mesh_thread *m)
{
    LOG_AT(web_access_guarded(m->process->web) ? LOG_WARN : LOG_INFO,
           shares_alerts(m) ? "The cluster has no secret: who reaches its port can read and change "
                              "alerts, silences and what is notified"
                            : "The cluster has no secret: who reaches its port can read and change "
                              "silences and what is notified",
           LOG_STR("component", STR("cluster")),
           LOG_STR("address", m->process->options->cluster_listen_address),
           LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
}

static bool open_mesh(struct mesh_thread *m, struct err *err)
{
    const struct process *p = m->process;
    struct gossip_io_options io = gossip_io_options_default();
    if (!mesh_options_fill(p->options, p->fs, &io, err))
        return false;
    m->closed = io.closed;
    io.plain = !shares_alerts(m);
    io.loop = m->loop;
    io.events = (struct gossip_io_events){ .deliver = deliver,
                                           .need_state = need_state,
                                           .member = member,
                                           .view = view,
                                           .started = started,
                                           .left = left,
                                           .compared = compared,
                                           .arg = m };
    if (!m->closed)
        tell_what_is_open(m);
    if (!mesh_open(&m->mesh, p, &io, err))
        return false;

    const struct alert_sync_config sync = {
        .name = mesh_thread_name(m),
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
                            &m->mesh.io_stats, NULL, NULL);
    struct str warning = gossip_io_warning(m->mesh.io);
    if (warning.n)
        log_warn("the advertised address may not be reachable by the peers",
                 LOG_STR("component", STR("cluster")), LOG_STR("warning", warning));
    return true;
}

struct mesh_thread *mesh_thread_start(const struct process *p,
                                      const struct mesh_thread_options *options, struct err *err)
{
    struct mesh_thread *m = MEM_NEW(struct mesh_thread);
    m->process = p;
    m->o = *options;
    crypto_random(&m->run, sizeof m->run);
    m->run |= 1;
    lock_init(&m->lock);
    arena_init(&m->status_arena, ARENA_NO_LIMIT);
    arena_init(&m->record_arena, ARENA_NO_LIMIT);
    m->loop = loop_new_timed("mesh");
    m->heard_timer = (struct loop_timer){ .fire = tell_heard, .arg = m };
    m->sync_timer = (struct loop_timer){ .fire = sync_tick, .arg = m };
    m->status = (struct api_cluster){ .status = STR("settling") };
    if (open_mesh(m, err))
        return m;
    mesh_thread_free(m);
    return NULL;
}

/* Somebody waits, so nothing was heard of who goes first: it is dead or slow, or its word was lost. A peer of upstream's kind
 * sends its log at 1,400 bytes each 200 ms, to one member or another. What was sent meanwhile is asked for before it would be
 * sent again. */
void mesh_thread_before_turn(struct mesh_thread *m)
{
    (void)gossip_io_compare(m->mesh.io, 0);
}

void mesh_thread_hear(struct mesh_thread *m, uint64_t id)
{
    const struct alert_sync_event hurry = { .kind = ALERT_SYNC_HURRY };
    sync_step(m, &hurry);
    (void)gossip_io_compare(
        m->mesh.io, id); /* not taken: the alert thread waits no longer than DISPATCH_HEAR_MS */
}

static void arm_sync(struct alert_thread *t, void *arg)
{
    (void)t;
    sync_tick(arg);
}

bool mesh_thread_join(struct mesh_thread *m, struct alert_thread *alerts, struct err *err)
{
    m->alerts = alerts;
    bool asked = alert_thread_call(alerts, arm_sync, m);
    ASSERT(asked); /* it was started a moment ago */
    gossip_io_start(m->mesh.io);
    return loop_thread_start(&m->thread, "mesh", m->loop, err);
}

void mesh_thread_status(struct mesh_thread *m, struct arena *a, struct api_cluster *out)
{
    lock_take(&m->lock);
    struct api_peer *peers = arena_alloc_array(a, m->status.peers_count, sizeof *peers);
    for (size_t i = 0; i < m->status.peers_count; i++)
        peers[i] = (struct api_peer){ arena_str(a, m->status.peers[i].name),
                                      arena_str(a, m->status.peers[i].address) };
    *out = (struct api_cluster){ .name = arena_str(a, m->status.name),
                                 .status = arena_str(a, m->status.status),
                                 .peers = peers,
                                 .peers_count = m->status.peers_count,
                                 .failed_count = m->status.failed_count };
    lock_give(&m->lock);
}

void mesh_thread_reload(struct mesh_thread *m)
{
    struct err err = { 0 };
    if (m->process->options->cluster_secret_key_file.n == 0)
        return;
    struct gossip_keyring *k = mesh_options_keys(m->process->options, m->process->fs, &err);
    if (!k)
        log_error("The cluster's key file is bad; the keys in use stay", LOG_ERR(&err));
    else if (!gossip_io_set_keyring(m->mesh.io, k))
        gossip_keyring_free(k);
}

static void begin_leave(void *arg)
{
    struct mesh_thread *m = arg;
    m->leave_timer = (struct loop_timer){ .fire = leave_timed_out, .arg = m };
    loop_timer_in(m->loop, &m->leave_timer, LEAVE_MS);
    if (!gossip_io_leave(m->mesh.io))
        loop_stop(m->loop);
}

void mesh_thread_leave(struct mesh_thread *m)
{
    if (m)
        loop_thread_stop_by(&m->thread, begin_leave, m);
}

void mesh_thread_free(struct mesh_thread *m)
{
    struct tocsin_member *t;
    if (!m)
        return;
    if (m->alerts)
        loop_timer_stop(m->alerts->loop,
                        &m->sync_timer); /* that loop outlives this struct, and runs no more */
    mesh_close(&m->mesh);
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
    lock_deinit(&m->lock);
    mem_free(m);
}
