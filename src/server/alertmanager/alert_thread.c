/* The event loop of the alert thread. Each incoming message becomes an event for the replica, and
 * the replica's effects are performed immediately: messages to other threads, disk jobs, API
 * responses and log lines.
 *
 * Each loop iteration that processed an event ends in end_iteration(), which sends REPLICA_FLUSH and
 * arms the timer for the replica's next deadline. */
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

/* The longest that shutdown waits for the disk. Kubernetes kills the process after 30 seconds. */
#define LAST_SNAPSHOT_MS 20000

/* The disk space for silences on a full disk. It holds a few thousand changes. */
#define RESERVE_BYTES (1 << 20)

enum message_kind { MESSAGE_REQUEST, MESSAGE_EVENT, MESSAGE_CONFIG, MESSAGE_CALL, MESSAGE_STOP };
struct alert_message {
    struct mailbox_message envelope;
    enum message_kind kind;
    bool in_arena; /* The message lives in the request's arena and must not be freed. */
    struct api_op *request;
    struct replica_event event; /* The message owns event.message until it is delivered. */
    struct notify_result result;
    struct arena arena; /* Holds the strings of result. */
    void (*applied)(void *arg);
    void (*run)(struct alert_thread *t, void *arg);
    void *arg;
};

static void message_free(struct alert_message *m)
{
    if (!m || m->in_arena)
        return;
    replica_message_free(m->event.message);
    arena_deinit(&m->arena);
    mem_free(m);
}

struct engine_time alert_thread_now(struct alert_thread *t)
{
    return (struct engine_time){ loop_now(t->loop), clock_wall() };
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

static void perform_notify(struct alert_thread *t, struct notify_effect *e)
{
    if (e->kind == NOTIFY_ATTEMPT) {
        send_thread_attempt(t->send, &e->attempt);
    } else if (e->kind == NOTIFY_NOTICE) {
        log_notice(&e->notice);
        history_log_notice(t->history, clock_wall_ms(), &e->notice);
    } else {
        ASSERT(e->kind == NOTIFY_CANCEL || e->kind == NOTIFY_WITHDRAW);
        send_thread_cancel(t->send, e->attempt.id, e->kind == NOTIFY_WITHDRAW);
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
        break; /* The replica converts these to REPLICA_EFFECT_GOSSIP. */
    case ENGINE_EFFECT_DISK_JOB:
        t->disk_message[e->job->kind].job = e->job;
        disk_thread_post(t->disk, &t->disk_message[e->job->kind]);
        break;
    case ENGINE_EFFECT_SILENCE:
        if (t->process->options->log_silences)
            log_silence(&e->change);
        history_log_silence(t->history, clock_wall_ms(), &e->change);
        if (t->recorder && e->change.kind != SILENCE_EXPIRED_NOW)
            events_silence(&t->events, clock_wall(), e->change.silence,
                           e->change.kind == SILENCE_UPDATED);
        break;
    case ENGINE_EFFECT_ALERT:
        history_log_alert(t->history, clock_wall_ms(), e->alert, e->fires, e->ended);
        break;
    case ENGINE_EFFECT_LOG:
        if (log_enabled(e->level))
            log_write(e->level, __FILE__, __LINE__, e->text, e->fields, e->fields_count);
        break;
    }
}

static void perform(struct alert_thread *t, const struct replica_effect *e)
{
    switch (e->kind) {
    case REPLICA_EFFECT_GOSSIP:
        gossip_thread_perform(t->gossip, e);
        break;
    case REPLICA_EFFECT_NOTIFY:
        perform_notify(t, e->notify);
        break;
    case REPLICA_EFFECT_ENGINE:
        perform_engine_effect(t, e->engine);
        break;
    case REPLICA_EFFECT_MEMBERS:
        history_log_members(t->history, clock_wall_ms(), e->members, e->display_names);
        t->events.position = u32_from_size(e->members->self);
        break;
    case REPLICA_EFFECT_DELIVER:
        if (str_starts(e->key, STR(HISTORY_GOSSIP_KEY)))
            history_log_receive(t->history, clock_wall_ms(), e->key, e->bytes);
        break;
    }
}

void alert_thread_step(struct alert_thread *t, struct replica_event ev)
{
    const struct replica_effects effects = replica_step(t->replica, alert_thread_now(t), &ev);
    for (size_t i = 0; i < effects.n; i++)
        perform(t, &effects.v[i]);
    history_log_catch_up(t->history);

    if (!t->iteration_end_due) {
        t->iteration_end_due = true;
        loop_defer(t->loop, &t->iteration_end);
    }
}

static void step_tick(void *arg)
{
    alert_thread_step(arg, (struct replica_event){ .kind = REPLICA_TIMER });
}

static void disk_done(void *arg, struct engine_job *job)
{
    alert_thread_step(arg, (struct replica_event){ .kind = REPLICA_DISK_DONE, .job = job });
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

/* Runs at the end of each loop iteration that processed an event. */
static void end_iteration(void *arg)
{
    struct alert_thread *t = arg;
    alert_thread_step(t, (struct replica_event){ .kind = REPLICA_FLUSH });
    t->iteration_end_due = false;

    applied(t);
    alert_thread_respond_groups(t, false);
    if (t->events.lines.n)
        event_recorder_submit(t->recorder, &t->events.lines);

    if (replica_is_done(t->replica))
        loop_stop(t->loop);
    loop_timer_at(t->loop, &t->step_timer, replica_deadline(t->replica));
}

/* ---- messages ---- */

static void configure(struct alert_thread *t, struct alert_message *m)
{
    if (t->applying && t->applying->applied)
        t->applying->applied(t->applying->arg);
    message_free(t->applying);
    t->applying = m;

    if (t->recorder && !t->begun) /* The recorder has no outputs before the first configuration. */
        events_startup(&t->events, clock_wall(), STR(VERSION_OF_ALERTMANAGER), STR("(tocsin)"));
    t->begun = true;
    alert_thread_step(t, m->event);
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
    alert_thread_step(t, (struct replica_event){ .kind = REPLICA_STOP });
}

static void deliver(void *arg, struct mailbox_message *envelope)
{
    struct alert_thread *t = arg;
    struct alert_message *m = container_of(envelope, struct alert_message, envelope);
    switch (m->kind) {
    case MESSAGE_REQUEST:
        /* The message is in the request's arena and may be freed by this call. */
        alert_thread_handle_request(t, m->request);
        return;
    case MESSAGE_EVENT:
        alert_thread_step(t, m->event);
        m->event.message = NULL;
        break;
    case MESSAGE_CONFIG:
        configure(t, m);
        return;
    case MESSAGE_CALL:
        m->run(t, m->arg);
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

    struct mailbox *mailbox = t->inbox;
    if (q->type != API_PUT_ALERTS)
        mailbox = q->read_cancelled ? t->reads : t->writes;
    if (!mailbox_post(mailbox, &m->envelope))
        alert_thread_respond_unavailable(q);
}

void alert_thread_result(struct alert_thread *t, struct notify_result *r)
{
    struct alert_message *m = message_new(MESSAGE_EVENT);
    m->event = (struct replica_event){ .kind = REPLICA_RESULT, .result = &m->result };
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

static bool post_event(struct alert_thread *t, struct replica_event ev)
{
    struct alert_message *m = message_new(MESSAGE_EVENT);
    m->event = ev;
    return post(t, m);
}

void alert_thread_post(struct alert_thread *t, struct replica_message *message)
{
    (void)post_event(t, (struct replica_event){ .kind = REPLICA_MESSAGE, .message = message });
}

struct replica *alert_thread_replica(const struct alert_thread *t)
{
    return t->replica;
}

bool alert_thread_continue_read(struct alert_thread *t,
                                void (*run)(struct alert_thread *t, void *arg), void *arg)
{
    struct alert_message *m = message_new(MESSAGE_CALL);
    m->run = run;
    m->arg = arg;
    const bool posted = mailbox_post_response(t->reads, &m->envelope);
    if (!posted)
        message_free(m);
    return posted;
}

void alert_thread_configure(struct alert_thread *t, const struct dispatch_config *config,
                            void (*done)(void *arg), void *arg)
{
    struct alert_message *m = message_new(MESSAGE_CONFIG);
    m->event = (struct replica_event){ .kind = REPLICA_CONFIG, .config = config };
    m->applied = done;
    m->arg = arg;
    (void)post(t, m);
}

void alert_thread_report_reload(struct alert_thread *t, bool failed)
{
    (void)post_event(t,
                     (struct replica_event){ .kind = REPLICA_RELOADED, .reload_failed = failed });
}

void alert_thread_report_rules(struct alert_thread *t, struct replica_rules rules)
{
    (void)post_event(t, (struct replica_event){ .kind = REPLICA_RULES, .rules = rules });
}

bool alert_thread_is_ready(struct alert_thread *t)
{
    return post_event(t, (struct replica_event){ .kind = REPLICA_PROBE_DISK });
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

/* Returns the limit for each queue of alert records, in bytes. */
static size_t alert_queue_bytes_max(const struct process *p)
{
    const size_t most = 8 << 20;
    return p->alerts_bytes_max / 8 < most ? p->alerts_bytes_max / 8 : most;
}

static struct replica *create_replica(struct alert_thread *t)
{
    const struct options *flags = t->process->options;
    const struct features *f = &t->process->features;
    const int64_t ms = 1000000;
    struct alert_engine_options k = {
        .alerts = { .per_alertname_limit = flags->alerts_per_alertname_limit,
                    .memory = t->process->memory,
                    .bytes_max = t->process->alerts_bytes_max,
                    .names_in_metrics = feature_on(f, FEATURE_ALERT_NAMES_IN_METRICS) },
        .silences = { .retention_ms = flags->data_retention_ns / ms,
                      .silences_max = flags->silences_max,
                      .size_bytes_max = flags->silences_max_size_bytes,
                      .memory_bytes_max = t->process->silences_bytes_max,
                      .mode = features_matcher_mode(f) },
        .retention_ms = flags->data_retention_ns / ms,
        .dispatch = { .start_delay_ms = flags->dispatch_start_delay_ns / ms,
                      .peer_timeout_ms = t->gossip ? flags->cluster_peer_timeout_ns / ms : 0,
                      .failover_timeout_ms = flags->cluster_failover_timeout_ns / ms,
                      .receiver_names_in_metrics = feature_on(f, FEATURE_RECEIVER_NAME_IN_METRICS),
                      .group_keys_in_metrics = feature_on(f, FEATURE_GROUP_KEY_IN_METRICS),
                      .events = t->recorder ? &t->events : NULL },
        .maintenance_ms = flags->data_maintenance_interval_ns / ms,
        .alerts_gc_ms = flags->alerts_gc_interval_ns / ms,
        .failure_buffer_bytes_max = alert_queue_bytes_max(t->process),
        .reserve_bytes = RESERVE_BYTES,
        .clustered = t->gossip != NULL,
        .shard = (uint16_t)flags->cluster_shard,
    };
    rng_seed(&k.dispatch.rng, t->process->seed);
    rng_seed(&k.rng, t->process->seed ^ UINT64_C(0x9e3779b97f4a7c15));

    const struct replica_options options = {
        .engine = k,
        .name = t->gossip ? gossip_thread_name(t->gossip) : STR_EMPTY,
        .version = STR(TOCSIN_VERSION),
        .extensions = t->gossip && gossip_thread_has_extensions(t->gossip),
        .hostname = t->process->hostname,
        .sharing_disabled = !flags->cluster_share_alerts,
        .seed = t->process->seed,
        .missing_ms = flags->cluster_reconnect_timeout_ns / ms,
        .queue_bytes_max = alert_queue_bytes_max(t->process),
    };
    return replica_new(&options, clock_mono());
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
    replica_register_metrics(t->replica, r);
    metric_registry_add(r, disk_metrics, disk_metrics_count, &t->disk_stats, NULL, NULL);
}

static void run(void *arg)
{
    struct alert_thread *t = arg;
    alert_thread_step(t, (struct replica_event){ .kind = REPLICA_START });
    loop_run(t->loop);

    mailbox_close(t->reads);
    mailbox_close(t->writes);
    mailbox_close(t->inbox); /* Closing the inbox processes the messages that are still queued. */
    disk_thread_stop(t->disk);
    alert_thread_step(t, (struct replica_event){ .kind = REPLICA_CLOSE });

    if (t->recorder) {
        events_shutdown(&t->events, clock_wall());
        event_recorder_submit(t->recorder, &t->events.lines);
    }

    dispatch_set_history(alert_engine_dispatch(t->engine), NULL);
    history_log_stop(t->history);
    t->history = NULL;
}

static bool start(struct alert_thread *t, struct err *err)
{
    const struct process *p = t->process;
    struct buf owner = { 0 }; /* Identifies this process in the lock file. */
    buf_printf(&owner, "process %ld on %.*s\n", (long)getpid(),
               STR_ARG(p->hostname.n ? p->hostname : STR("this host")));
    bool ok = replica_open(t->replica, p->fs, p->options->storage_path, buf_view(&owner),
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
    return thread_start(&t->thread, "alert", run, t, err);
}

struct alert_thread *alert_thread_start(const struct process *p, struct send_thread *send,
                                        struct gossip_thread *gossip,
                                        struct event_recorder *recorder, struct err *err)
{
    struct alert_thread *t = MEM_NEW(struct alert_thread);
    *t =
        (struct alert_thread){ .process = p, .send = send, .gossip = gossip, .recorder = recorder };
    t->events.instance = p->hostname;

    t->replica = create_replica(t);
    t->engine = replica_engine(t->replica);
    t->loop = loop_new_monitored("alert");
    t->inbox = mailbox_new(t->loop, "alert", INBOX_MAX, deliver, t);
    t->reads = mailbox_new(t->loop, "alert-reads", INBOX_MAX, deliver, t);
    t->writes = mailbox_new(t->loop, "alert-writes", INBOX_MAX, deliver, t);

    t->iteration_end = (struct loop_call){ .run = end_iteration, .arg = t };
    t->step_timer = (struct loop_timer){ .fire = step_tick, .arg = t };
    t->stop_timer = (struct loop_timer){ .fire = stop_timed_out, .arg = t };

    if (start(t, err))
        return t;

    history_log_stop(t->history);
    disk_thread_stop(t->disk);
    alert_thread_free(t);
    return NULL;
}

void alert_thread_quiesce(struct alert_thread *t)
{
    (void)post_event(t, (struct replica_event){ .kind = REPLICA_QUIESCE });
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
    mailbox_free(t->reads);
    mailbox_free(t->writes);
    mailbox_free(t->inbox);
    loop_free(t->loop);
    replica_free(t->replica);

    mem_free(t->groups_waiting);
    message_free(t->applying);
    buf_deinit(&t->events.lines);
    mem_free(t);
}
