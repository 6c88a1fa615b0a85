/* What arrives is a mail; it becomes an event of the keeper's, whose effects are performed at once: mail for other threads, jobs for
 * the disk thread, answers, lines of log. Each turn of the loop ends in end_turn(): what the keeper has gathered for the disk
 * leaves, and the timer is armed for its deadline. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/os/clock_io.h"
#include "server/alertmanager/event_recorder.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/alertmanager/send_thread.h"

#include <unistd.h>

#define INBOX_MAX        65536
#define TURN_LEAD_MS     3000 /* before a turn comes, enough for a push/pull */
#define TURN_LEAD_MS_MIN 600
#define CLAIMS_GAP_MS    10    /* between batches of claims */
#define LAST_SNAPSHOT_MS 20000 /* that the end waits for the disk; Kubernetes kills after 30 s */

enum mail_kind {
    MAIL_ASK,
    MAIL_RESULT,
    MAIL_MEMBERS,
    MAIL_DELIVER,
    MAIL_HEARD,
    MAIL_CONFIG,
    MAIL_CALL,
    MAIL_QUIESCE,
    MAIL_STOP
};
struct alert_mail {
    struct mail mail;
    enum mail_kind kind;
    bool in_arena; /* not ours to free */
    struct api_ask *ask;
    uint64_t heard;
    struct notify_result result;
    struct arena arena; /* texts of result, members, key */
    struct claim_members members;
    bool settled;
    struct str key;
    struct buf bytes;
    const struct dispatch_config *config;
    void (*applied)(void *arg);
    void (*run)(struct alert_thread *t, void *arg);
    void *arg;
};

static void mail_free(struct alert_mail *m)
{
    if (!m || m->in_arena)
        return;
    buf_deinit(&m->bytes);
    arena_deinit(&m->arena);
    mem_free(m);
}

struct keeper_now alert_thread_now(struct alert_thread *t)
{
    return (struct keeper_now){ loop_now(t->loop), clock_agreed() };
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
    case NOTIFY_NOTICE_REFUSED:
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
    case NOTIFY_NOTICE_HANGS:
        log_warn("Notify attempt hangs: the receiver takes much longer than usual",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", n->receiver),
                 LOG_STR("integration", n->integration), LOG_STR("aggrGroup", n->group_key));
        return;
    case NOTIFY_NOTICE_ANSWERS_AGAIN:
        log_info("Notify attempt answered: the receiver does not hang any more",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", n->receiver),
                 LOG_STR("integration", n->integration), LOG_STR("aggrGroup", n->group_key));
        return;
    case NOTIFY_NOTICE_ALERT_REFUSED:
        log_error("error on set alert", LOG_STR("err", n->err));
        return;
    }
}

/* For --log.silences. */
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
    if (t->mesh)
        mesh_thread_broadcast(t->mesh, key, record, relay);
}

/* States are compared so long before a turn, and again after two thirds of that. Who goes first has had time to speak by then, also
 * where the peer timeout is short. */
static int64_t turn_lead_ms(const struct alert_thread *t)
{
    int64_t ms = t->process->options->cluster_peer_timeout_ns / 1000000 * 3 / 4;
    return ms > TURN_LEAD_MS ? TURN_LEAD_MS : ms < TURN_LEAD_MS_MIN ? TURN_LEAD_MS_MIN : ms;
}

/* Whoever stands behind us decides a peer timeout after us whether it has heard of what we said. */
static mono_ms before_next_turn(const struct alert_thread *t)
{
    int64_t turn_ms = t->process->options->cluster_peer_timeout_ns / 1000000;
    return mono_add(t->logged_at,
                    turn_ms > 2 * TURN_LEAD_MS ? turn_ms - TURN_LEAD_MS : turn_ms / 2);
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
        if (t->has_upstream && !t->show_at.ms)
            t->show_at = before_next_turn(t);
        broadcast(t, STR("nfl"), e->bytes, false);
        break;
    case NOTIFY_RECORD_AGAIN:
        broadcast(t, STR("nfl"), e->bytes, false);
        break;
    case NOTIFY_CLAIM:
        if (t->mesh)
            claim_outbox_add(&t->claims, e->to, &e->claim);
        break;
    case NOTIFY_HEAR:
        if (t->mesh)
            mesh_thread_hear(t->mesh, e->hear);
        break;
    case NOTIFY_NOTICE:
        log_notice(&e->notice);
        history_log_notice(t->history, clock_agreed_ms(), &e->notice);
        break;
    }
}

static void perform_kept(struct alert_thread *t, struct keeper_effect *e)
{
    switch (e->kind) {
    case KEEPER_ANSWER:
        alert_thread_answer_kept(e->ask);
        break;
    case KEEPER_BROADCAST:
    case KEEPER_RELAY:
        broadcast(t, e->key, e->bytes, e->kind == KEEPER_RELAY);
        break;
    case KEEPER_DISK:
        t->disk_mail[e->job->kind].job = e->job;
        disk_thread_post(t->disk, &t->disk_mail[e->job->kind]);
        break;
    case KEEPER_CHANGED:
        alert_rounds_soon(t);
        if (t->process->options->log_silences)
            log_silence(&e->change);
        history_log_silence(t->history, clock_agreed_ms(), &e->change);
        if (t->recorder && e->change.kind != SILENCE_EXPIRED_NOW)
            events_silence(&t->events, clock_agreed(), e->change.silence,
                           e->change.kind == SILENCE_UPDATED);
        break;
    case KEEPER_ALERT:
        history_log_alert(t->history, clock_agreed_ms(), e->alert, e->fires, e->ended);
        break;
    case KEEPER_LOG:
        if (log_enabled(e->level))
            log_write(e->level, __FILE__, __LINE__, e->text, e->fields, e->fields_count);
        break;
    }
}

static void turn_soon(struct alert_thread *t)
{
    if (t->turn_due)
        return;
    t->turn_due = true;
    loop_defer(t->loop, &t->turn);
}

void alert_thread_perform(struct alert_thread *t)
{
    struct keeper_out *out = keeper_out(t->keeper);
    for (size_t i = 0; i < out->notify.n; i++)
        perform_notify(t, &out->notify.v[i]);
    for (size_t i = 0; i < out->n; i++)
        perform_kept(t, &out->v[i]);
    keeper_out_reset(t->keeper);
    history_log_catch_up(t->history);
    turn_soon(t);
}

static void feed(struct alert_thread *t, const struct dispatch_event *ev)
{
    keeper_feed(t->keeper, alert_thread_now(t), ev);
    alert_thread_perform(t);
}

/* Whatever comes first after a pause: the dispatcher must not act on what it knew before. */
static void mind_pauses(struct alert_thread *t)
{
    uint64_t pauses = t->mesh ? mesh_thread_pauses(t->mesh, loop_now(t->loop)) : 0;
    if (pauses == t->pauses)
        return;
    t->pauses = pauses;
    node_cards_paused(t->cards, loop_now(t->loop));
    feed(t, &(struct dispatch_event){ .kind = DISPATCH_PAUSED });
}

static void step_tick(void *arg)
{
    struct alert_thread *t = arg;
    mind_pauses(t);
    keeper_step(t->keeper, alert_thread_now(t));
    alert_thread_perform(t);
}

static void disk_done(void *arg, struct keeper_job *job)
{
    struct alert_thread *t = arg;
    keeper_job_done(t->keeper, alert_thread_now(t), job);
    alert_thread_perform(t);
}

static void applied(struct alert_thread *t)
{
    if (!t->applying || !dispatch_loaded(keeper_dispatch(t->keeper)))
        return;
    struct alert_mail *m = t->applying;
    t->applying = NULL;
    if (m->applied)
        m->applied(m->arg);
    mail_free(m);
}

static void turn_tick(void *arg)
{
    struct alert_thread *t = arg;
    t->turn_told = loop_now(t->loop);
    bool again = t->has_upstream &&
                 mono_before(t->turn_told, before_next_turn(t)); /* something was said meanwhile */
    t->show_at = again ? before_next_turn(t) : (mono_ms){ 0 };
    mesh_thread_before_turn(t->mesh);
    turn_soon(t);
}

void alert_thread_arm(struct alert_thread *t, struct loop_timer *timer, mono_ms due)
{
    if (due.ms == INT64_MAX)
        loop_timer_stop(t->loop, timer);
    else
        loop_timer_at(t->loop, timer, due);
}

/* Shortly before a notification that waits for its turn is decided, and again while others follow. */
static void arm_turn(struct alert_thread *t)
{
    mono_ms due = mono_add(dispatch_next_turn(keeper_dispatch(t->keeper)), -turn_lead_ms(t));
    mono_ms earliest = mono_add(t->turn_told, turn_lead_ms(t) * 2 / 3);
    if (t->show_at.ms)
        due = mono_min(due, t->show_at);
    alert_thread_arm(t, &t->turn_timer, mono_before(due, earliest) ? earliest : due);
}

static void claims_tick(void *arg)
{
    struct alert_thread *t = arg;
    t->claims_sent = loop_now(t->loop);
    claim_outbox_flush(&t->claims);
}

static void send_claims(struct alert_thread *t)
{
    if (claim_outbox_is_empty(&t->claims))
        return;
    mono_ms due = mono_add(t->claims_sent, CLAIMS_GAP_MS);
    if (mono_before(loop_now(t->loop), due))
        loop_timer_at(t->loop, &t->claims_timer, due);
    else
        claims_tick(t);
}

static void publish_trouble(struct alert_thread *t)
{
    struct str trouble = keeper_trouble(t->keeper);
    if (str_eq(trouble, buf_view(&t->trouble)))
        return;
    lock_take(&t->lock);
    buf_reset(&t->trouble);
    buf_str(&t->trouble, trouble);
    lock_give(&t->lock);
}

/* The end of each turn in which something happened. */
static void end_turn(void *arg)
{
    struct alert_thread *t = arg;
    keeper_flush(t->keeper, alert_thread_now(t));
    alert_thread_perform(t);
    t->turn_due = false;
    send_claims(t);
    applied(t);
    alert_thread_answer_groups(t, false);
    publish_trouble(t);
    if (t->events.lines.n)
        event_recorder_take(t->recorder, &t->events.lines);
    if (keeper_is_done(t->keeper))
        loop_stop(t->loop);
    alert_thread_arm(t, &t->step_timer, keeper_deadline(t->keeper));
    if (t->mesh)
        arm_turn(t);
}

/* ---- mail ---- */

static void configure(struct alert_thread *t, struct alert_mail *m)
{
    if (t->applying && t->applying->applied)
        t->applying->applied(t->applying->arg);
    mail_free(t->applying);
    t->applying = m;
    t->config_hash = m->config->hash;
    alert_rounds_soon(t);
    if (t->recorder && !t->begun) /* not before: it would find no outputs */
        events_startup(&t->events, clock_agreed(), STR(VERSION_OF_ALERTMANAGER), STR("(tocsin)"));
    t->begun = true;
    feed(t, &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = m->config });
}

/* Threads that wait for a disk that hangs cannot be joined. What was acknowledged is in the journal. */
static void stop_late(void *arg)
{
    (void)arg;
    log_error("The disk does not take the last snapshots; the next start reads the journal");
    _exit(1);
}

static void begin_stop(struct alert_thread *t)
{
    loop_timer_in(t->loop, &t->stop_timer, LAST_SNAPSHOT_MS);
    alert_thread_answer_groups(t, true);
    keeper_stop(t->keeper, alert_thread_now(t));
    alert_thread_perform(t);
}

static void hear(struct alert_thread *t, struct alert_mail *m)
{
    if (str_starts(m->key, STR(HISTORY_MESH_KEY))) {
        history_log_hear(t->history, clock_agreed_ms(), m->key, buf_view(&m->bytes));
    } else if (str_eq(m->key, STR(NODE_CARDS_MESH_KEY))) {
        node_cards_hear(t->cards, loop_now(t->loop), wire_time_to_ms(clock_machine()),
                        mesh_thread_name(t->mesh), buf_view(&m->bytes));
        alert_rounds_clock(t);
    } else {
        if (str_eq(m->key, STR("sil")))
            alert_rounds_soon(t);
        keeper_hear(t->keeper, alert_thread_now(t), m->key, &m->bytes);
        alert_thread_perform(t);
    }
}

static void deliver(void *arg, struct mail *mail)
{
    struct alert_thread *t = arg;
    struct alert_mail *m = container_of(mail, struct alert_mail, mail);
    mind_pauses(t);
    switch (m->kind) {
    case MAIL_ASK:
        alert_thread_handle_ask(t, m->ask); /* m is gone now */
        return;
    case MAIL_RESULT:
        feed(t, &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &m->result });
        break;
    case MAIL_MEMBERS:
        history_log_members(t->history, clock_agreed_ms(), &m->members);
        t->events.position = u32_from_size(m->members.self);
        t->has_upstream = false;
        for (size_t i = 0; i < m->members.n; i++)
            t->has_upstream =
                t->has_upstream || !(m->members.v[i].claims || m->members.v[i].absent);
        alert_rounds_newcomer(t);
        feed(t, &(struct dispatch_event){
                    .kind = DISPATCH_PEERS, .members = &m->members, .settled = m->settled });
        break;
    case MAIL_DELIVER:
        hear(t, m);
        break;
    case MAIL_HEARD:
        keeper_heard(t->keeper, alert_thread_now(t), m->heard);
        alert_thread_perform(t);
        break;
    case MAIL_CONFIG:
        configure(t, m);
        return;
    case MAIL_CALL:
        m->run(t, m->arg);
        break;
    case MAIL_QUIESCE:
        alert_rounds_end(t); /* while the mesh still carries the good-bye */
        feed(t, &(struct dispatch_event){ .kind = DISPATCH_STOP });
        break;
    case MAIL_STOP:
        begin_stop(t);
        break;
    }
    mail_free(m);
}

static struct alert_mail *mail_new(enum mail_kind kind)
{
    struct alert_mail *m = MEM_NEW(struct alert_mail);
    m->kind = kind;
    arena_init(&m->arena, ARENA_NO_LIMIT);
    return m;
}

/* For mail that is not refused for being too much: its number is bounded by what it answers. */
static bool post(struct alert_thread *t, struct alert_mail *m)
{
    bool taken = mailbox_post_answer(t->inbox, &m->mail);
    if (!taken)
        mail_free(m);
    return taken;
}

void alert_thread_ask(struct alert_thread *t, struct api_ask *q)
{
    struct alert_mail *m = ARENA_NEW(q->arena, struct alert_mail);
    m->kind = MAIL_ASK;
    m->in_arena = true;
    m->ask = q;
    if (!mailbox_post(t->inbox, &m->mail))
        alert_thread_answer_unavailable(q);
}

void alert_thread_result(struct alert_thread *t, struct notify_result *r)
{
    struct alert_mail *m = mail_new(MAIL_RESULT);
    m->result = *r;
    m->result.data = NULL;
    m->result.error = r->error.n ? arena_str(&m->arena, r->error)
                                 : STR_EMPTY; /* thousands may wait, mostly with nothing to tell */
    if (r->data_count) {
        struct nflog_value *data = arena_alloc_array(&m->arena, r->data_count, sizeof *data);
        for (size_t i = 0; i < r->data_count; i++) {
            data[i] = r->data[i];
            data[i].key = arena_str(&m->arena, data[i].key);
            data[i].s = arena_str(&m->arena, data[i].s);
        }
        m->result.data = data;
    }
    mail_bundle_add(&t->results, &m->mail);
}

void alert_thread_results_end(struct alert_thread *t)
{
    if (mailbox_post_bundle(t->inbox, &t->results))
        return;
    for (struct mail *m = t->results.newest, *next; m; m = next) {
        next = m->next;
        mail_free(container_of(m, struct alert_mail, mail));
    }
    t->results = (struct mail_bundle){ 0 };
}

void alert_thread_members(struct alert_thread *t, const struct claim_members *members, bool settled)
{
    struct alert_mail *m = mail_new(MAIL_MEMBERS);
    struct claim_member *v = arena_alloc_array(&m->arena, members->n, sizeof *v);
    for (size_t i = 0; i < members->n; i++) {
        v[i] = members->v[i];
        v[i].name = arena_str(&m->arena, members->v[i].name);
    }
    m->members = (struct claim_members){ v, members->n, members->self };
    m->settled = settled;
    (void)post(t, m);
}

/* Can what a peer says under the key be decoded? */
static bool can_merge(const struct replica *r, struct str bytes)
{
    struct err err = { 0 };
    if (!r || r->check(bytes, &err))
        return true;
    log_warn("merge broadcast", LOG_STR("component", STR("cluster")), LOG_STR("key", r->key),
             LOG_ERR(&err));
    return false;
}

void alert_thread_deliver(struct alert_thread *t, struct str key, struct str bytes)
{
    if (!can_merge(keeper_replica(t->keeper, key),
                   bytes)) /* on the sender's thread: it is not this one's time */
        return;
    struct alert_mail *m = mail_new(MAIL_DELIVER);
    m->key = arena_str(&m->arena, key);
    buf_str(&m->bytes, bytes);
    (void)post(t, m);
}

void alert_thread_heard(struct alert_thread *t, uint64_t id)
{
    struct alert_mail *m = mail_new(MAIL_HEARD);
    m->heard = id;
    (void)post(t, m);
}

bool alert_thread_call(struct alert_thread *t, void (*run)(struct alert_thread *t, void *arg),
                       void *arg)
{
    struct alert_mail *m = mail_new(MAIL_CALL);
    m->run = run;
    m->arg = arg;
    return post(t, m);
}

void alert_thread_configure(struct alert_thread *t, const struct dispatch_config *config,
                            void (*done)(void *arg), void *arg)
{
    struct alert_mail *m = mail_new(MAIL_CONFIG);
    m->config = config;
    m->applied = done;
    m->arg = arg;
    (void)post(t, m);
}

static void probe(struct alert_thread *t, void *arg)
{
    (void)arg;
    keeper_probe(t->keeper, alert_thread_now(t));
    alert_thread_perform(t);
}

bool alert_thread_is_ready(struct alert_thread *t, struct buf *why)
{
    lock_take(&t->lock);
    bool ready = t->trouble.n == 0;
    buf_str(why, buf_view(&t->trouble));
    lock_give(&t->lock);
    return alert_thread_call(t, probe, NULL) && ready;
}

/* ---- start ---- */

static struct keeper *make_keeper(struct alert_thread *t)
{
    const struct options *flags = t->process->options;
    const struct features *f = &t->process->features;
    const int64_t ms = 1000000;
    struct keeper_options k = {
        .alerts = { .per_alertname_limit = flags->alerts_per_alertname_limit,
                    .names_in_metrics = feature_on(f, FEATURE_ALERT_NAMES_IN_METRICS) },
        .silences = { .retention_ms = flags->data_retention_ns / ms,
                      .silences_max = flags->silences_max,
                      .size_bytes_max = flags->silences_max_size_bytes,
                      .mode = features_matcher_mode(f) },
        .retention_ms = flags->data_retention_ns / ms,
        .dispatch = { .start_delay_ms = flags->dispatch_start_delay_ns / ms,
                      .peer_timeout_ms = t->mesh ? flags->cluster_peer_timeout_ns / ms : 0,
                      .receiver_names_in_metrics = feature_on(f, FEATURE_RECEIVER_NAME_IN_METRICS),
                      .group_keys_in_metrics = feature_on(f, FEATURE_GROUP_KEY_IN_METRICS),
                      .events = t->recorder ? &t->events : NULL },
        .maintenance_ms = flags->data_maintenance_interval_ns / ms,
        .alerts_gc_ms = flags->alerts_gc_interval_ns / ms,
        .clustered = t->mesh != NULL,
    };
    rng_seed(&k.dispatch.rng, t->process->seed);
    rng_seed(&k.rng, t->process->seed ^ UINT64_C(0x9e3779b97f4a7c15));
    return keeper_new(&k, clock_mono());
}

static void register_metrics(struct alert_thread *t)
{
    struct metric_registry *r = t->process->registry;
    const struct features *f = &t->process->features;
    struct alert_store *alerts = keeper_alerts(t->keeper);
    struct dispatch *d = keeper_dispatch(t->keeper);
    if (feature_on(f, FEATURE_ALERT_NAMES_IN_METRICS))
        metric_registry_add(r, alert_metrics_named, alert_metrics_named_count,
                            alert_store_stats(alerts), NULL, NULL);
    else
        metric_registry_add(r, alert_metrics, alert_metrics_count, alert_store_stats(alerts), NULL,
                            NULL);
    metric_registry_add(r, silence_metrics, silence_metrics_count,
                        silence_store_stats(keeper_silences(t->keeper)), NULL, NULL);
    metric_registry_add(r, nflog_metrics, nflog_metrics_count, nflog_stats(keeper_nflog(t->keeper)),
                        NULL, NULL);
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
    metric_registry_add(r, keeper_metrics, keeper_metrics_count, keeper_stats(t->keeper), NULL,
                        NULL);
}

static void run(void *arg)
{
    struct alert_thread *t = arg;
    alert_thread_perform(t); /* what was found at start is told */
    if (!t->mesh) {
        const struct claim_member self = { .name = STR("self"), .claims = true };
        const struct claim_members alone = { &self, 1, 0 };
        feed(t, &(struct dispatch_event){
                    .kind = DISPATCH_PEERS, .members = &alone, .settled = true });
    }
    alert_rounds_begin(t);
    loop_run(t->loop);
    mailbox_close(t->inbox); /* what is still queued is answered */
    disk_thread_stop(t->disk);
    keeper_end(t->keeper);
    alert_thread_perform(t);
    if (t->recorder) {
        events_shutdown(&t->events, clock_agreed());
        event_recorder_take(t->recorder, &t->events.lines);
    }
    dispatch_set_history(keeper_dispatch(t->keeper), NULL);
    history_log_stop(t->history);
    t->history = NULL;
    loop_thread_stop(&t->reader);
}

static bool start(struct alert_thread *t, struct err *err)
{
    const struct process *p = t->process;
    struct buf owner = { 0 }; /* who has the folder, for those who come second */
    buf_printf(&owner, "process %ld on %.*s\n", (long)getpid(),
               STR_ARG(p->hostname.n ? p->hostname : STR("this host")));
    bool ok = keeper_open(t->keeper, p->fs, p->options->storage_path, buf_view(&owner),
                          alert_thread_now(t), err) &&
              (t->disk = disk_thread_start(t->loop, disk_done, t, err)) != NULL &&
              (t->history = history_log_start(t->loop, p->fs, p->options->storage_path,
                                              p->options->history_retention_ms, err)) != NULL;
    buf_deinit(&owner);
    if (!ok)
        return false;
    register_metrics(t);
    dispatch_set_history(keeper_dispatch(t->keeper), history_log_core(t->history));
    if (t->mesh)
        history_log_on_news(t->history, mesh_thread_send, t->mesh);
    return loop_thread_start(&t->reader, "reader", loop_new("reader"), err) &&
           thread_start(&t->thread, "alert", run, t, err);
}

struct alert_thread *alert_thread_start(const struct process *p, struct send_thread *send,
                                        struct mesh_thread *mesh, struct event_recorder *recorder,
                                        struct err *err)
{
    struct alert_thread *t = MEM_NEW(struct alert_thread);
    *t = (struct alert_thread){ .process = p, .send = send, .mesh = mesh, .recorder = recorder };
    t->events.instance = p->hostname;
    t->claims = (struct claim_outbox){ .send = mesh_thread_claim, .arg = mesh };
    lock_init(&t->lock);
    t->keeper = make_keeper(t);
    t->cards = node_cards_new(p->options->cluster_reconnect_timeout_ns / 1000000);
    t->loop = loop_new_timed("alert");
    t->inbox = mailbox_new(t->loop, "alert", INBOX_MAX, deliver, t);
    t->turn = (struct loop_call){ .run = end_turn, .arg = t };
    t->step_timer = (struct loop_timer){ .fire = step_tick, .arg = t };
    t->turn_timer = (struct loop_timer){ .fire = turn_tick, .arg = t };
    t->claims_timer = (struct loop_timer){ .fire = claims_tick, .arg = t };
    t->stop_timer = (struct loop_timer){ .fire = stop_late, .arg = t };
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
    (void)post(t, mail_new(MAIL_QUIESCE));
}

void alert_thread_stop(struct alert_thread *t)
{
    (void)post(t, mail_new(MAIL_STOP));
    thread_join(&t->thread);
}

void alert_thread_free(struct alert_thread *t)
{
    if (!t)
        return;
    mailbox_free(t->inbox);
    loop_free(t->loop);
    loop_free(t->reader.loop);
    keeper_free(t->keeper);
    claim_outbox_deinit(&t->claims);
    mem_free(t->groups_waiting);
    mail_free(t->applying);
    buf_deinit(&t->trouble);
    node_cards_free(t->cards);
    buf_deinit(&t->events.lines);
    mem_free(t);
}
