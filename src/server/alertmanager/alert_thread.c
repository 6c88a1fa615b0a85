/* The event loop of the alert thread. Each incoming message becomes an event for the alert engine,
 * and the engine's effects are performed immediately: messages to other threads, disk jobs, API
 * responses and log lines.
 *
 * Each loop iteration that processed an event ends in end_iteration(), which submits the buffered
 * journal records and arms the timer for the engine's next deadline. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/os/clock_io.h"
#include "server/alertmanager/event_recorder.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/alertmanager/send_thread.h"

#include <unistd.h>

#define INBOX_MAX 65536

/* The time allowed for a push/pull exchange before a peer wait ends. */
#define EXCHANGE_LEAD_MS     3000
#define EXCHANGE_LEAD_MS_MIN 600
#define LEASE_BATCH_GAP_MS   10 /* The minimum interval between batches of lease messages. */

/* The longest that shutdown waits for the disk. Kubernetes kills the process after 30 seconds. */
#define LAST_SNAPSHOT_MS 20000

/* The disk space for silences on a full disk. It holds a few thousand changes. */
#define RESERVE_BYTES (1 << 20)

enum message_kind {
    MESSAGE_REQUEST,
    MESSAGE_RESULT,
    MESSAGE_MEMBERS,
    MESSAGE_DELIVER,
    MESSAGE_PULL_DONE,
    MESSAGE_CONFIG,
    MESSAGE_CALL,
    MESSAGE_QUIESCE,
    MESSAGE_STOP
};
struct alert_message {
    struct mailbox_message envelope;
    enum message_kind kind;
    bool in_arena; /* The message lives in the request's arena and must not be freed. */
    struct api_op *request;
    uint64_t pull_id;
    struct notify_result result;
    struct arena arena; /* Holds the strings of result, members and key. */
    struct lease_members members;
    struct str *display_names; /* One for each member. */
    bool settled;
    struct str key;
    struct buf bytes;
    const struct dispatch_config *config;
    void (*applied)(void *arg);
    void (*run)(struct alert_thread *t, void *arg);
    void *arg;
};

static void message_free(struct alert_message *m)
{
    if (!m || m->in_arena)
        return;
    buf_deinit(&m->bytes);
    arena_deinit(&m->arena);
    mem_free(m);
}

struct engine_time alert_thread_now(struct alert_thread *t)
{
    return (struct engine_time){ loop_now(t->loop), clock_cluster() };
}

/* ---- effects ---- */

static void log_notice(const struct notify_notice *n)
{
    switch (n->kind) {
    case NOTIFY_NOTICE_FLUSH_FAILED:
    case NOTIFY_NOTICE_FLUSH_CANCELLED:
        LOG_AT(n->kind == NOTIFY_NOTICE_FLUSH_FAILED ? LOG_ERROR : LOG_DEBUG,
               "Notify for alerts failed", LOG_STR("component", STR("dispatcher")),
               LOG_INT("num_alerts", n->alerts), LOG_STR("aggrGroup", n->group_key),
               LOG_STR("err", n->err));
        return;
    case NOTIFY_NOTICE_RETRY:
        log_warn("Notify attempt failed, will retry later", LOG_STR("component", STR("dispatcher")),
                 LOG_STR("receiver", n->receiver), LOG_STR("integration", n->integration),
                 LOG_STR("aggrGroup", n->group_key), LOG_INT("attempts", n->attempts),
                 LOG_STR("err", n->err));
        return;
    case NOTIFY_NOTICE_DELIVERY_FAILED:
        return;
    case NOTIFY_NOTICE_RECOVERED:
    case NOTIFY_NOTICE_SENT:
        LOG_AT(n->kind == NOTIFY_NOTICE_SENT ? LOG_DEBUG : LOG_INFO, "Notify success",
               LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", n->receiver),
               LOG_STR("integration", n->integration), LOG_STR("aggrGroup", n->group_key),
               LOG_INT("attempts", n->attempts), LOG_F64("duration", n->seconds));
        return;
    case NOTIFY_NOTICE_FLUSHING:
        log_debug("flushing", LOG_STR("component", STR("dispatcher")),
                  LOG_STR("aggrGroup", n->group_key), LOG_INT("num_alerts", n->alerts));
        return;
    case NOTIFY_NOTICE_STALLED:
        log_warn("Notification attempt is taking much longer than usual",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", n->receiver),
                 LOG_STR("integration", n->integration), LOG_STR("aggrGroup", n->group_key));
        return;
    case NOTIFY_NOTICE_RESPONSIVE:
        log_info("Receiver is responding again after a stalled notification attempt",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", n->receiver),
                 LOG_STR("integration", n->integration), LOG_STR("aggrGroup", n->group_key));
        return;
    case NOTIFY_NOTICE_ALERT_REJECTED:
        log_error("Rejected alert because a limit was reached", LOG_STR("err", n->err));
        return;
    }
}

/* Logs a silence change for --log.silences. */
static void log_silence(const struct silence_change *c)
{
    static const char *const words[] = { [SILENCE_CREATED] = "create silence",
                                         [SILENCE_UPDATED] = "update silence",
                                         [SILENCE_EXPIRED_NOW] = "expire silence" };
    const struct silence *s = c->silence;
    struct buf matchers = { 0 }, starts = { 0 }, ends = { 0 };
    for (size_t i = 0; s->sets_count && i < s->sets[0].n; i++) {
        const struct matcher *m = &s->sets[0].v[i];
        struct str op = match_op_text(m->op);
        buf_printf(&matchers, "%s%.*s%.*s%.*s", i ? "," : "", STR_ARG(m->name), STR_ARG(op),
                   STR_ARG(m->value));
    }

    rfc3339_write_nano(&starts, (struct wire_time){ s->starts_at.s, 0 }, 0);
    rfc3339_write_nano(&ends, (struct wire_time){ s->ends_at.s, 0 }, 0);

    log_info(words[c->kind], LOG_STR("component", STR("silences")), LOG_STR("Id", s->id),
             LOG_STR("CreatedBy", s->created_by), LOG_STR("Comment", s->comment),
             LOG_STR("StartsAt", buf_view(&starts)), LOG_STR("EndsAt", buf_view(&ends)),
             LOG_STR("Matchers", buf_view(&matchers)));

    buf_deinit(&matchers);
    buf_deinit(&starts);
    buf_deinit(&ends);
}

static void broadcast(struct alert_thread *t, struct str key, struct str record, bool relay)
{
    if (t->gossip)
        gossip_thread_broadcast(t->gossip, key, record, relay);
}

/* Returns how long before the end of a peer wait the state is exchanged. The exchange repeats after
 * two thirds of this time. The lead shrinks with a short peer timeout, so that the preceding
 * replica has had time to notify. */
static int64_t exchange_lead_ms(const struct alert_thread *t)
{
    int64_t ms = t->process->options->cluster_peer_timeout_ns / 1000000 * 3 / 4;
    return ms > EXCHANGE_LEAD_MS       ? EXCHANGE_LEAD_MS
           : ms < EXCHANGE_LEAD_MS_MIN ? EXCHANGE_LEAD_MS_MIN
                                       : ms;
}

/* Returns the time at which to push the notification log. The next replica decides whether to
 * notify one peer timeout after this one, and it must have the entry by then. */
static mono_ms log_push_time(const struct alert_thread *t)
{
    int64_t peer_timeout_ms = t->process->options->cluster_peer_timeout_ns / 1000000;
    return mono_add(t->logged_at, peer_timeout_ms > 2 * EXCHANGE_LEAD_MS
                                      ? peer_timeout_ms - EXCHANGE_LEAD_MS
                                      : peer_timeout_ms / 2);
}

static void perform_notify(struct alert_thread *t, struct notify_effect *e)
{
    switch (e->kind) {
    case NOTIFY_ATTEMPT:
        send_thread_attempt(t->send, &e->attempt);
        break;
    case NOTIFY_CANCEL:
    case NOTIFY_WITHDRAW:
        send_thread_cancel(t->send, e->attempt.id, e->kind == NOTIFY_WITHDRAW);
        break;
    case NOTIFY_RECORD:
        t->logged_at = loop_now(t->loop);
        if (t->has_upstream && !t->push_log_at.ms)
            t->push_log_at = log_push_time(t);
        broadcast(t, STR("nfl"), e->bytes, false);
        break;
    case NOTIFY_RECORD_AGAIN:
        broadcast(t, STR("nfl"), e->bytes, false);
        break;
    case NOTIFY_LEASE:
        if (t->gossip)
            lease_outbox_add(&t->leases, e->to, &e->lease);
        break;
    case NOTIFY_SYNC:
        if (t->gossip)
            gossip_thread_pull_state(t->gossip, e->sync_id);
        break;
    case NOTIFY_NOTICE:
        log_notice(&e->notice);
        history_log_notice(t->history, clock_cluster_ms(), &e->notice);
        break;
    }
}

static void perform_engine_effect(struct alert_thread *t, struct engine_effect *e)
{
    switch (e->kind) {
    case ENGINE_EFFECT_RESPONSE:
        alert_thread_respond_write(e->request);
        break;
    case ENGINE_EFFECT_BROADCAST:
    case ENGINE_EFFECT_RELAY:
        broadcast(t, e->key, e->bytes, e->kind == ENGINE_EFFECT_RELAY);
        break;
    case ENGINE_EFFECT_DISK_JOB:
        t->disk_message[e->job->kind].job = e->job;
        disk_thread_post(t->disk, &t->disk_message[e->job->kind]);
        break;
    case ENGINE_EFFECT_SILENCE:
        periodic_status_changed(t);
        if (t->process->options->log_silences)
            log_silence(&e->change);
        history_log_silence(t->history, clock_cluster_ms(), &e->change);
        if (t->recorder && e->change.kind != SILENCE_EXPIRED_NOW)
            events_silence(&t->events, clock_cluster(), e->change.silence,
                           e->change.kind == SILENCE_UPDATED);
        break;
    case ENGINE_EFFECT_ALERT:
        history_log_alert(t->history, clock_cluster_ms(), e->alert, e->fires, e->ended);
        break;
    case ENGINE_EFFECT_LOG:
        if (log_enabled(e->level))
            log_write(e->level, __FILE__, __LINE__, e->text, e->fields, e->fields_count);
        break;
    }
}

static void schedule_iteration_end(struct alert_thread *t)
{
    if (t->iteration_end_due)
        return;
    t->iteration_end_due = true;
    loop_defer(t->loop, &t->iteration_end);
}

void alert_thread_perform(struct alert_thread *t)
{
    struct engine_output *out = alert_engine_output(t->engine);
    for (size_t i = 0; i < out->notify.n; i++)
        perform_notify(t, &out->notify.v[i]);
    for (size_t i = 0; i < out->n; i++)
        perform_engine_effect(t, &out->v[i]);
    alert_engine_output_reset(t->engine);
    history_log_catch_up(t->history);
    schedule_iteration_end(t);
}

static void feed(struct alert_thread *t, const struct dispatch_event *ev)
{
    alert_engine_dispatch_event(t->engine, alert_thread_now(t), ev);
    alert_thread_perform(t);
}

/* Reports a suspension of the process to the dispatcher. This runs before other events, so that the
 * dispatcher does not act on stale state. */
static void check_suspension(struct alert_thread *t)
{
    uint64_t pauses = t->gossip ? gossip_thread_pauses(t->gossip, loop_now(t->loop)) : 0;
    if (pauses == t->pauses)
        return;
    t->pauses = pauses;
    peer_status_paused(t->peer_status, loop_now(t->loop));
    feed(t, &(struct dispatch_event){ .kind = DISPATCH_PAUSED });
}

static void step_tick(void *arg)
{
    struct alert_thread *t = arg;
    check_suspension(t);
    alert_engine_step(t->engine, alert_thread_now(t));
    alert_thread_perform(t);
}

static void disk_done(void *arg, struct engine_job *job)
{
    struct alert_thread *t = arg;
    alert_engine_job_done(t->engine, alert_thread_now(t), job);
    alert_thread_perform(t);
}

/* Completes a reload once the dispatcher has routed all stored alerts. */
static void applied(struct alert_thread *t)
{
    if (!t->applying || !dispatch_loaded(alert_engine_dispatch(t->engine)))
        return;
    struct alert_message *m = t->applying;
    t->applying = NULL;
    if (m->applied)
        m->applied(m->arg);
    message_free(m);
}

static void exchange_tick(void *arg)
{
    struct alert_thread *t = arg;
    t->exchanged_at = loop_now(t->loop);

    /* A recent notification needs another exchange later. */
    bool again = t->has_upstream && mono_before(t->exchanged_at, log_push_time(t));
    t->push_log_at = again ? log_push_time(t) : (mono_ms){ 0 };
    gossip_thread_before_peer_wait_end(t->gossip);
    schedule_iteration_end(t);
}

void alert_thread_arm(struct alert_thread *t, struct loop_timer *timer, mono_ms due)
{
    if (due.ms == INT64_MAX)
        loop_timer_stop(t->loop, timer);
    else
        loop_timer_at(t->loop, timer, due);
}

/* Schedules a state exchange shortly before the next peer wait ends. Exchanges are rate-limited
 * when many waits end in succession. */
static void arm_exchange_timer(struct alert_thread *t)
{
    mono_ms due =
        mono_add(dispatch_next_dedup_time(alert_engine_dispatch(t->engine)), -exchange_lead_ms(t));
    mono_ms earliest = mono_add(t->exchanged_at, exchange_lead_ms(t) * 2 / 3);
    if (t->push_log_at.ms)
        due = mono_min(due, t->push_log_at);
    alert_thread_arm(t, &t->exchange_timer, mono_before(due, earliest) ? earliest : due);
}

static void leases_tick(void *arg)
{
    struct alert_thread *t = arg;
    t->leases_sent_at = loop_now(t->loop);
    lease_outbox_flush(&t->leases);
}

/* Sends the queued lease messages now, or later if a batch was sent too recently. */
static void send_leases(struct alert_thread *t)
{
    if (lease_outbox_is_empty(&t->leases))
        return;
    mono_ms due = mono_add(t->leases_sent_at, LEASE_BATCH_GAP_MS);
    if (mono_before(loop_now(t->loop), due))
        loop_timer_at(t->loop, &t->leases_timer, due);
    else
        leases_tick(t);
}

/* Runs at the end of each loop iteration that processed an event. */
static void end_iteration(void *arg)
{
    struct alert_thread *t = arg;
    alert_engine_flush(t->engine, alert_thread_now(t));
    alert_thread_perform(t);
    t->iteration_end_due = false;

    send_leases(t);
    applied(t);
    alert_thread_respond_groups(t, false);
    if (t->events.lines.n)
        event_recorder_submit(t->recorder, &t->events.lines);

    if (alert_engine_is_done(t->engine))
        loop_stop(t->loop);
    alert_thread_arm(t, &t->step_timer, alert_engine_deadline(t->engine));
    if (t->gossip)
        arm_exchange_timer(t);
}

/* ---- messages ---- */

static void configure(struct alert_thread *t, struct alert_message *m)
{
    if (t->applying && t->applying->applied)
        t->applying->applied(t->applying->arg);
    message_free(t->applying);
    t->applying = m;

    t->config_hash = m->config->hash;
    periodic_status_changed(t);
    if (t->recorder && !t->begun) /* The recorder has no outputs before the first configuration. */
        events_startup(&t->events, clock_cluster(), STR(VERSION_OF_ALERTMANAGER), STR("(tocsin)"));
    t->begun = true;
    feed(t, &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = m->config });
}

/* Exits when the final snapshot times out, because a thread that is blocked on the disk cannot be
 * joined. All acknowledged changes are in the journal. */
static void stop_timed_out(void *arg)
{
    (void)arg;
    log_error("Timed out writing the final snapshots; the next start will replay the journal");
    log_flush();
    _exit(1);
}

static void begin_stop(struct alert_thread *t)
{
    loop_timer_in(t->loop, &t->stop_timer, LAST_SNAPSHOT_MS);
    alert_thread_respond_groups(t, true);
    alert_engine_stop(t->engine, alert_thread_now(t));
    alert_thread_perform(t);
}

/* Routes a peer's message by its key. */
static void receive_from_peer(struct alert_thread *t, struct alert_message *m)
{
    if (str_starts(m->key, STR(HISTORY_GOSSIP_KEY))) {
        history_log_receive(t->history, clock_cluster_ms(), m->key, buf_view(&m->bytes));
    } else if (str_eq(m->key, STR(PEER_STATUS_GOSSIP_KEY))) {
        peer_status_receive(t->peer_status, loop_now(t->loop), wire_time_to_ms(clock_system()),
                            gossip_thread_name(t->gossip), buf_view(&m->bytes));
        periodic_update_clock(t);
    } else {
        if (str_eq(m->key, STR("sil")))
            periodic_status_changed(t);
        alert_engine_receive(t->engine, alert_thread_now(t), m->key, &m->bytes);
        alert_thread_perform(t);
    }
}

static void deliver(void *arg, struct mailbox_message *envelope)
{
    struct alert_thread *t = arg;
    struct alert_message *m = container_of(envelope, struct alert_message, envelope);
    check_suspension(t);
    switch (m->kind) {
    case MESSAGE_REQUEST:
        /* The message is in the request's arena and may be freed by this call. */
        alert_thread_handle_request(t, m->request);
        return;
    case MESSAGE_RESULT:
        feed(t, &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &m->result });
        break;
    case MESSAGE_MEMBERS:
        history_log_members(t->history, clock_cluster_ms(), &m->members, m->display_names);
        t->events.position = u32_from_size(m->members.self);
        t->has_upstream = false;
        for (size_t i = 0; i < m->members.n; i++)
            t->has_upstream =
                t->has_upstream || !(m->members.v[i].uses_leases || m->members.v[i].absent);
        periodic_peer_joined(t);
        feed(t, &(struct dispatch_event){
                    .kind = DISPATCH_PEERS, .members = &m->members, .settled = m->settled });
        break;
    case MESSAGE_DELIVER:
        receive_from_peer(t, m);
        break;
    case MESSAGE_PULL_DONE:
        alert_engine_pull_done(t->engine, alert_thread_now(t), m->pull_id);
        alert_thread_perform(t);
        break;
    case MESSAGE_CONFIG:
        configure(t, m);
        return;
    case MESSAGE_CALL:
        m->run(t, m->arg);
        break;
    case MESSAGE_QUIESCE:
        periodic_stop(t); /* Announce the departure while gossip is still running. */
        feed(t, &(struct dispatch_event){ .kind = DISPATCH_STOP });
        break;
    case MESSAGE_STOP:
        begin_stop(t);
        break;
    }
    message_free(m);
}

static struct alert_message *message_new(enum message_kind kind)
{
    struct alert_message *m = MEM_NEW(struct alert_message);
    m->kind = kind;
    arena_init(&m->arena, ARENA_NO_LIMIT);
    return m;
}

/* Posts a message regardless of the inbox limit, for kinds whose number is bounded elsewhere. If
 * the inbox is closed, it frees the message and returns false. */
static bool post(struct alert_thread *t, struct alert_message *m)
{
    bool posted = mailbox_post_response(t->inbox, &m->envelope);
    if (!posted)
        message_free(m);
    return posted;
}

void alert_thread_submit(struct alert_thread *t, struct api_op *q)
{
    struct alert_message *m = ARENA_NEW(q->arena, struct alert_message);
    m->kind = MESSAGE_REQUEST;
    m->in_arena = true;
    m->request = q;
    if (!mailbox_post(t->inbox, &m->envelope))
        alert_thread_respond_unavailable(q);
}

void alert_thread_result(struct alert_thread *t, struct notify_result *r)
{
    struct alert_message *m = message_new(MESSAGE_RESULT);
    m->result = *r;
    m->result.data = NULL;

    /* Thousands of results may be queued, so avoid allocating for those without an error. */
    m->result.error = r->error.n ? arena_str(&m->arena, r->error) : STR_EMPTY;

    if (r->data_count) {
        struct nflog_value *data = arena_alloc_array(&m->arena, r->data_count, sizeof *data);
        for (size_t i = 0; i < r->data_count; i++) {
            data[i] = r->data[i];
            data[i].key = arena_str(&m->arena, data[i].key);
            data[i].s = arena_str(&m->arena, data[i].s);
        }
        m->result.data = data;
    }

    mailbox_batch_add(&t->results, &m->envelope);
}

void alert_thread_results_end(struct alert_thread *t)
{
    if (mailbox_post_batch(t->inbox, &t->results))
        return;
    for (struct mailbox_message *m = t->results.newest, *next; m; m = next) {
        next = m->next;
        message_free(container_of(m, struct alert_message, envelope));
    }
    t->results = (struct mailbox_batch){ 0 };
}

void alert_thread_members(struct alert_thread *t, const struct lease_members *members,
                          const struct str *display_names, bool settled)
{
    struct alert_message *m = message_new(MESSAGE_MEMBERS);
    struct lease_member *v = arena_alloc_array(&m->arena, members->n, sizeof *v);
    m->display_names = arena_alloc_array(&m->arena, members->n, sizeof *m->display_names);
    for (size_t i = 0; i < members->n; i++) {
        m->display_names[i] = arena_str(&m->arena, display_names[i]);
        v[i] = members->v[i];
        v[i].name = arena_str(&m->arena, members->v[i].name);
    }
    m->members = (struct lease_members){ v, members->n, members->self };
    m->settled = settled;
    (void)post(t, m);
}

/* Returns false and logs a warning if a peer's records for the replicated state are malformed. */
static bool can_merge(const struct replicated_state *r, struct str bytes)
{
    struct err err = { 0 };
    if (!r || r->check(bytes, &err))
        return true;
    log_warn("Failed to merge state received from peer", LOG_STR("component", STR("cluster")),
             LOG_STR("key", r->key), LOG_ERR(&err));
    return false;
}

void alert_thread_deliver(struct alert_thread *t, struct str key, struct str bytes)
{
    /* Validate on the caller's thread to save time on the alert thread. */
    if (!can_merge(alert_engine_replicated_state(t->engine, key), bytes))
        return;
    struct alert_message *m = message_new(MESSAGE_DELIVER);
    m->key = arena_str(&m->arena, key);
    buf_str(&m->bytes, bytes);
    (void)post(t, m);
}

void alert_thread_pull_done(struct alert_thread *t, uint64_t id)
{
    struct alert_message *m = message_new(MESSAGE_PULL_DONE);
    m->pull_id = id;
    (void)post(t, m);
}

bool alert_thread_call(struct alert_thread *t, void (*run)(struct alert_thread *t, void *arg),
                       void *arg)
{
    struct alert_message *m = message_new(MESSAGE_CALL);
    m->run = run;
    m->arg = arg;
    return post(t, m);
}

void alert_thread_configure(struct alert_thread *t, const struct dispatch_config *config,
                            void (*done)(void *arg), void *arg)
{
    struct alert_message *m = message_new(MESSAGE_CONFIG);
    m->config = config;
    m->applied = done;
    m->arg = arg;
    (void)post(t, m);
}

static void probe(struct alert_thread *t, void *arg)
{
    (void)arg;
    alert_engine_probe_disk(t->engine, alert_thread_now(t));
    alert_thread_perform(t);
}

bool alert_thread_is_ready(struct alert_thread *t)
{
    return alert_thread_call(t, probe, NULL);
}

bool alert_thread_disk_is_nearly_full(struct alert_thread *t)
{
    return gauge_get(&t->disk_stats.nearly_full) != 0;
}

uint64_t alert_thread_alerts_rejected(struct alert_thread *t)
{
    return counter_get(&alert_store_stats(alert_engine_alerts(t->engine))->over_budget);
}

/* ---- start ---- */

size_t alert_queue_bytes_max(const struct process *p)
{
    const size_t most = 8 << 20;
    return p->alerts_bytes_max / 8 < most ? p->alerts_bytes_max / 8 : most;
}

static struct alert_engine *create_engine(struct alert_thread *t)
{
    const struct options *flags = t->process->options;
    const struct features *f = &t->process->features;
    const int64_t ms = 1000000;
    struct alert_engine_options k = {
        .alerts = { .per_alertname_limit = flags->alerts_per_alertname_limit,
                    .bytes_max = t->process->alerts_bytes_max,
                    .names_in_metrics = feature_on(f, FEATURE_ALERT_NAMES_IN_METRICS) },
        .silences = { .retention_ms = flags->data_retention_ns / ms,
                      .silences_max = flags->silences_max,
                      .size_bytes_max = flags->silences_max_size_bytes,
                      .mode = features_matcher_mode(f) },
        .retention_ms = flags->data_retention_ns / ms,
        .dispatch = { .start_delay_ms = flags->dispatch_start_delay_ns / ms,
                      .peer_timeout_ms = t->gossip ? flags->cluster_peer_timeout_ns / ms : 0,
                      .receiver_names_in_metrics = feature_on(f, FEATURE_RECEIVER_NAME_IN_METRICS),
                      .group_keys_in_metrics = feature_on(f, FEATURE_GROUP_KEY_IN_METRICS),
                      .events = t->recorder ? &t->events : NULL },
        .maintenance_ms = flags->data_maintenance_interval_ns / ms,
        .alerts_gc_ms = flags->alerts_gc_interval_ns / ms,
        .failure_buffer_bytes_max = alert_queue_bytes_max(t->process),
        .reserve_bytes = RESERVE_BYTES,
        .clustered = t->gossip != NULL,
    };
    rng_seed(&k.dispatch.rng, t->process->seed);
    rng_seed(&k.rng, t->process->seed ^ UINT64_C(0x9e3779b97f4a7c15));
    return alert_engine_new(&k, clock_mono());
}

static void register_metrics(struct alert_thread *t)
{
    struct metric_registry *r = t->process->registry;
    const struct features *f = &t->process->features;
    struct alert_store *alerts = alert_engine_alerts(t->engine);
    struct dispatch *d = alert_engine_dispatch(t->engine);

    if (feature_on(f, FEATURE_ALERT_NAMES_IN_METRICS))
        metric_registry_add(r, alert_metrics_named, alert_metrics_named_count,
                            alert_store_stats(alerts), NULL, NULL);
    else
        metric_registry_add(r, alert_metrics, alert_metrics_count, alert_store_stats(alerts), NULL,
                            NULL);

    metric_registry_add(r, silence_metrics, silence_metrics_count,
                        silence_store_stats(alert_engine_silences(t->engine)), NULL, NULL);
    metric_registry_add(r, nflog_metrics, nflog_metrics_count,
                        nflog_stats(alert_engine_nflog(t->engine)), NULL, NULL);
    metric_registry_add(r, inhibit_metrics, inhibit_metrics_count, dispatch_inhibit_stats(d), NULL,
                        NULL);

    if (feature_on(f, FEATURE_GROUP_KEY_IN_METRICS))
        metric_registry_add(r, dispatch_metrics_keyed, dispatch_metrics_keyed_count,
                            dispatch_stats(d), NULL, NULL);
    else
        metric_registry_add(r, dispatch_metrics, dispatch_metrics_count, dispatch_stats(d), NULL,
                            NULL);
    if (feature_on(f, FEATURE_RECEIVER_NAME_IN_METRICS))
        metric_registry_add(r, notify_metrics_named, notify_metrics_named_count,
                            dispatch_notify_stats(d), NULL, NULL);
    else
        metric_registry_add(r, notify_metrics, notify_metrics_count, dispatch_notify_stats(d), NULL,
                            NULL);

    metric_registry_add(r, alert_engine_metrics, alert_engine_metrics_count,
                        alert_engine_stats(t->engine), NULL, NULL);
    metric_registry_add(r, disk_metrics, disk_metrics_count, &t->disk_stats, NULL, NULL);
}

static void run(void *arg)
{
    struct alert_thread *t = arg;
    alert_thread_perform(t); /* Emit the log lines from restoring the state. */
    if (!t->gossip) {
        const struct lease_member self = { .name = STR("self"), .uses_leases = true };
        const struct lease_members alone = { &self, 1, 0 };
        feed(t, &(struct dispatch_event){
                    .kind = DISPATCH_PEERS, .members = &alone, .settled = true });
    }

    periodic_start(t);
    loop_run(t->loop);

    mailbox_close(t->inbox); /* Closing the inbox processes the messages that are still queued. */
    disk_thread_stop(t->disk);
    alert_engine_reject_pending(t->engine);
    alert_thread_perform(t);

    if (t->recorder) {
        events_shutdown(&t->events, clock_cluster());
        event_recorder_submit(t->recorder, &t->events.lines);
    }

    dispatch_set_history(alert_engine_dispatch(t->engine), NULL);
    history_log_stop(t->history);
    t->history = NULL;
    loop_thread_stop(&t->reader);
}

static bool start(struct alert_thread *t, struct err *err)
{
    const struct process *p = t->process;
    struct buf owner = { 0 }; /* Identifies this process in the lock file. */
    buf_printf(&owner, "process %ld on %.*s\n", (long)getpid(),
               STR_ARG(p->hostname.n ? p->hostname : STR("this host")));
    bool ok = alert_engine_open(t->engine, p->fs, p->options->storage_path, buf_view(&owner),
                                alert_thread_now(t), err) &&
              (t->disk = disk_thread_start(t->loop, p->options->storage_path, &t->disk_stats,
                                           disk_done, t, err)) != NULL &&
              (t->history = history_log_start(t->loop, p->fs, p->options->storage_path,
                                              p->options->history_retention_ms,
                                              p->alerts_bytes_max / 4, err)) != NULL;
    buf_deinit(&owner);
    if (!ok)
        return false;

    register_metrics(t);
    dispatch_set_history(alert_engine_dispatch(t->engine), history_log_core(t->history));
    if (t->gossip)
        history_log_set_sender(t->history, gossip_thread_send, t->gossip);
    return loop_thread_start(&t->reader, "reader", loop_new("reader"), err) &&
           thread_start(&t->thread, "alert", run, t, err);
}

struct alert_thread *alert_thread_start(const struct process *p, struct send_thread *send,
                                        struct gossip_thread *gossip,
                                        struct event_recorder *recorder, struct err *err)
{
    struct alert_thread *t = MEM_NEW(struct alert_thread);
    *t =
        (struct alert_thread){ .process = p, .send = send, .gossip = gossip, .recorder = recorder };
    t->events.instance = p->hostname;
    t->leases = (struct lease_outbox){ .send = gossip_thread_send_lease, .arg = gossip };

    t->engine = create_engine(t);
    t->peer_status = peer_status_table_new(p->options->cluster_reconnect_timeout_ns / 1000000);
    t->loop = loop_new_monitored("alert");
    t->inbox = mailbox_new(t->loop, "alert", INBOX_MAX, deliver, t);

    t->iteration_end = (struct loop_call){ .run = end_iteration, .arg = t };
    t->step_timer = (struct loop_timer){ .fire = step_tick, .arg = t };
    t->exchange_timer = (struct loop_timer){ .fire = exchange_tick, .arg = t };
    t->leases_timer = (struct loop_timer){ .fire = leases_tick, .arg = t };
    t->stop_timer = (struct loop_timer){ .fire = stop_timed_out, .arg = t };

    if (start(t, err))
        return t;

    loop_thread_stop(&t->reader);
    history_log_stop(t->history);
    disk_thread_stop(t->disk);
    alert_thread_free(t);
    return NULL;
}

void alert_thread_quiesce(struct alert_thread *t)
{
    (void)post(t, message_new(MESSAGE_QUIESCE));
}

void alert_thread_stop(struct alert_thread *t)
{
    (void)post(t, message_new(MESSAGE_STOP));
    thread_join(&t->thread);
}

void alert_thread_free(struct alert_thread *t)
{
    if (!t)
        return;
    mailbox_free(t->inbox);
    loop_free(t->loop);
    loop_free(t->reader.loop);
    alert_engine_free(t->engine);

    lease_outbox_deinit(&t->leases);
    mem_free(t->groups_waiting);
    message_free(t->applying);
    peer_status_table_free(t->peer_status);
    buf_deinit(&t->events.lines);
    mem_free(t);
}
