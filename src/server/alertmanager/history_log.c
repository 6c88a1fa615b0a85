/* Converts alert thread events into history events, exchanges them with peers, and appends them to
 * the history file. Events are batched for HISTORY_DELAY_MS before they are sent and written. */
#include "server/alertmanager/history_log.h"

#include "alert/history/catch_up.h"
#include "alert/history/files.h"
#include "alert/history/texts.h"
#include "base/dropped.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/steady_clock.h"
#include "base/utf8.h"
#include "base/wire/varint.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "silence/ack.h"
#include "silence/override.h"
#include "silence/page.h"

#define INBOX_MAX 64

/* Forgetting the downtime of a peer only causes some records to be written again. */
#define DOWNTIMES_MAX 64

/* Dropped reports are added up for this long, so that a flood does not fill the history. */
#define DROPPED_INTERVAL_MS (60 * 1000)

/* The pause between two pages of missed events, which leaves the thread and the network to
 * alerting. */
#define PAGE_PAUSE_MS 5

/* How often the retention is applied to the files if no events arrive. */
#define EXPIRE_INTERVAL_MS (15 * 60 * 1000)

/* A batch of this size is broadcast without waiting for HISTORY_DELAY_MS. */
#define SHARED_BYTES_MAX ((size_t)256 << 10)

/* The limit for the events that wait while the directory must not be changed. */
#define BACKLOG_BYTES_MAX ((size_t)1 << 20)

/* With this much of its author and comment, an acknowledgement of the most alerts fits an event. */
#define ACK_TEXT_RUNES_MAX 2000

struct history_message {
    struct mailbox_message envelope;
    struct buf bytes, texts;
};
struct history_log {
    struct history *history;
    int64_t retention_ms;      /* The history is disabled if this is 0. */
    struct loop *owner, *loop; /* The loops of the alert thread and of the writer thread. */
    struct steady_clock memory_clock, files_clock; /* One for each of these threads. */
    struct loop_timer timer;
    struct mailbox *inbox;
    struct loop_thread thread;
    struct arena arena;
    struct memory_policy *memory;

    struct history_catch_up *catch_up;
    struct loop_timer request_timer;
    bool shares_alerts;
    struct map64 downtimes; /* The ends of those that peers have recently asked about. */

    /* The reports that limits have dropped, and how many of them the history has. While the two
     * differ, the timer is armed, and dropped_since is the time of the first unrecorded one. */
    uint64_t dropped_total, dropped_recorded;
    wall_ms dropped_since;
    struct loop_timer dropped_timer;

    struct buf receiver, list; /* Scratch buffers for the event that is being built. */
    struct str_list members;   /* The names of the current members, allocated in `names`. */
    struct arena names;
    struct str self;         /* This node's name, or empty without a cluster. */
    const struct str *hosts; /* The display name of each member, allocated in `names`. */
    struct str self_host;    /* This node's display name if it differs from `self`. */
    struct buf shared;       /* Encoded events that wait to be broadcast. */
    history_send_fn *send;
    void *send_arg;

    struct history_files files; /* The remaining fields belong to the writer thread. */
    struct history_files text_files;
    struct history_files fitted_to; /* `files` when the room of text_files was last set. */
    struct alert_engine *engine;
    uint64_t epoch; /* The alert_engine_directory_epoch() for which `files` is valid. */
    struct buf backlog, text_backlog;
    struct loop_timer expire_timer;
    bool failing;
};

/* ---- the files ---- */

static void update_volume_bytes(struct history_log *log)
{
    log->files.volume_bytes =
        (uint64_t)gauge_get(&alert_engine_stats(log->engine)->history_limit_bytes);
}

/* Counts encoded events that do not reach the file, and are therefore lost at a restart. */
static void count_unwritten(struct str events)
{
    struct str event;
    while (uvarint_take_str(&events, &event))
        dropped_count(DROPPED_HISTORY_EVENT);
}

static void fit_text_files(struct history_log *log)
{
    history_files_fit_texts(&log->text_files, &log->files);
    log->fitted_to = log->files;
}

static void append_events(struct history_log *log, struct str events, struct str texts)
{
    struct err err = { 0 };
    bool ok = history_files_append(&log->files, clock_wall_ms(), events, &err);
    if (!ok && !log->failing)
        log_warn("Failed to write the history file, events are kept in memory only", LOG_ERR(&err));
    if (!ok)
        count_unwritten(events);
    log->failing = !ok;

    if (log->files.completed_count != log->fitted_to.completed_count ||
        log->files.volume_bytes != log->fitted_to.volume_bytes)
        fit_text_files(log);
    if (!ok || !history_files_append(&log->text_files, clock_wall_ms(), texts, &err))
        count_unwritten(texts);
}

static void check_clock_for_files(struct history_log *log)
{
    log->files.keeps_expired = log->text_files.keeps_expired = !steady_clock_permits_deletion(
        &log->files_clock, clock_mono(), clock_wall_ms(), log->retention_ms);
}

static void drop_expired(struct history_log *log, wall_ms now)
{
    if (steady_clock_permits_deletion(&log->memory_clock, clock_mono(), now, log->retention_ms))
        history_drop_before(log->history, now - log->retention_ms);
}

/* Returns true if the files may be changed. The first call after a pause writes the backlog. */
static bool resume_writing(struct history_log *log)
{
    const uint64_t epoch = alert_engine_directory_epoch(log->engine);
    if (epoch == 0)
        return false;
    update_volume_bytes(log);
    check_clock_for_files(log);
    if (epoch == log->epoch)
        return true;

    if (!history_files_resume(&log->files, clock_wall_ms()))
        return false;
    fit_text_files(log);
    if (!history_files_resume(&log->text_files, clock_wall_ms()))
        return false;
    log->epoch = epoch;
    append_events(log, buf_view(&log->backlog), buf_view(&log->text_backlog));
    buf_deinit(&log->backlog);
    buf_deinit(&log->text_backlog);
    return true;
}

static void expire_files(void *arg)
{
    struct history_log *log = arg;
    if (resume_writing(log)) {
        history_files_expire(&log->files, clock_wall_ms());
        fit_text_files(log);
        history_files_expire(&log->text_files, clock_wall_ms());
    }
    loop_timer_in(log->loop, &log->expire_timer, EXPIRE_INTERVAL_MS);
}

static void add_to_backlog(struct buf *backlog, struct str events)
{
    if (backlog->n + events.n <= BACKLOG_BYTES_MAX)
        buf_str(backlog, events);
    else
        count_unwritten(events);
}

static void message_free(struct history_message *message)
{
    buf_deinit(&message->bytes);
    buf_deinit(&message->texts);
    mem_free(message);
}

static void write_message(void *arg, struct mailbox_message *m)
{
    struct history_log *log = arg;
    struct history_message *message = container_of(m, struct history_message, envelope);
    if (resume_writing(log)) {
        append_events(log, buf_view(&message->bytes), buf_view(&message->texts));
    } else {
        add_to_backlog(&log->backlog, buf_view(&message->bytes));
        add_to_backlog(&log->text_backlog, buf_view(&message->texts));
    }
    message_free(message);
}

/* ---- events ---- */

static void broadcast_events(struct history_log *log)
{
    if (log->shared.n)
        log->send(log->send_arg, STR_EMPTY, STR(HISTORY_GOSSIP_KEY), buf_view(&log->shared));
    buf_reset(&log->shared);
}

static void schedule_flush(struct history_log *log)
{
    if (!timer_is_armed(&log->timer.entry))
        loop_timer_in(log->owner, &log->timer, HISTORY_DELAY_MS);
}

/* Drops the older texts if lasting memory has reached the level at which the first alerts are
 * rejected. The files keep them. Dropping the last 1% of the limit would gain nothing, because that
 * is their size without compression. */
static void shed_texts(struct history_log *log)
{
    struct history_texts *texts = history_texts_of(log->history);
    if (history_texts_bytes(texts) == 0)
        return;
    const struct memory_usage usage = memory_get_usage(log->memory);
    const uint64_t threshold_bytes = memory_threshold_bytes(MEMORY_MUTED_ALERTS, usage.limit_bytes);
    if (usage.limit_bytes && usage.used_bytes >= threshold_bytes + usage.transient_bytes)
        history_texts_shrink(texts, (size_t)(usage.limit_bytes / 100));
}

/* Broadcasts the new events and passes them to the writer thread. */
static void flush_events(void *arg)
{
    struct history_log *log = arg;
    broadcast_events(log);
    drop_expired(log, clock_wall_ms());
    shed_texts(log);
    history_texts_step(history_texts_of(log->history), clock_wall_ms());

    struct history_message *message = MEM_NEW(struct history_message);
    history_drain(log->history, &message->bytes);
    history_texts_drain(history_texts_of(log->history), &message->texts);
    history_log_save_soon(log); /* The renewal of texts may need further steps. */
    if ((message->bytes.n || message->texts.n) && mailbox_post(log->inbox, &message->envelope))
        return;

    /* There is nothing to write, or the writer is stalled and the events stay in memory only. */
    count_unwritten(buf_view(&message->bytes));
    count_unwritten(buf_view(&message->texts));
    message_free(message);
}

struct history *history_log_core(struct history_log *log)
{
    return log->retention_ms ? log->history : NULL;
}

void history_log_save_soon(struct history_log *log)
{
    if (log && history_has_unsaved(log->history))
        schedule_flush(log);
}

/* Adds an event that originates on this replica, and queues it for broadcast. */
static void add_and_share(struct history_log *log, struct history_event *event)
{
    event->node = log->self;
    event->host = log->self_host;
    history_add(log->history, event);
    if (log->send && log->members.n > 1)
        history_write(&log->shared, event);
    if (log->shared.n >= SHARED_BYTES_MAX)
        broadcast_events(log);
    schedule_flush(log);
}

void history_log_set_sender(struct history_log *log, history_send_fn *send, void *arg)
{
    log->send = send;
    log->send_arg = arg;
}

/* Requests the next page of missed events, if any peer is left to ask. */
static void request_page(void *arg)
{
    struct history_log *log = arg;
    struct buf request = { 0 };
    const struct str peer =
        history_catch_up_request(log->catch_up, clock_wall_ms(), log->self, &request);
    if (peer.n) {
        log->send(log->send_arg, peer, STR(HISTORY_REQUEST_KEY), buf_view(&request));
        loop_timer_in(log->owner, &log->request_timer, HISTORY_CATCH_UP_RETRY_MS);
    }
    buf_deinit(&request);
}

static bool share_record(void *log, const struct history_event *event)
{
    struct history_event named = *event;
    add_and_share(log, &named);
    return true;
}

static void send_page(struct history_log *log, wall_ms now, struct str request)
{
    if (log->downtimes.count > DOWNTIMES_MAX)
        map64_deinit(&log->downtimes);

    /* The first request of a peer that has started completes the history for it. */
    const wall_ms until = history_catch_up_requested_until(request);
    if (until > 0 && !map64_put(&log->downtimes, (uint64_t)until, log)) {
        reporter_share_ended_incidents(alert_engine_reporter(log->engine), wire_time_from_ms(now),
                                       share_record, log);
    }

    struct buf page = { 0 };
    const struct str peer = history_catch_up_respond(log->history, now, log->self, request, &page);

    /* Events are broadcast only to members. A peer that is not known as one yet would miss those
     * after its last page, so it has to repeat the request. */
    if (log->send && str_among(log->members.v, log->members.n, peer))
        log->send(log->send_arg, peer, STR(HISTORY_PAGE_KEY), buf_view(&page));
    buf_deinit(&page);
}

void history_log_receive(struct history_log *log, wall_ms now, struct str key, struct str bytes)
{
    if (log->retention_ms == 0)
        return;

    if (str_eq(key, STR(HISTORY_GOSSIP_KEY)))
        history_catch_up_receive_broadcast(log->catch_up, now, bytes);
    else if (str_eq(key, STR(HISTORY_REQUEST_KEY)))
        send_page(log, now, bytes);
    else if (str_eq(key, STR(HISTORY_PAGE_KEY)) &&
             history_catch_up_receive(log->catch_up, now, bytes))
        loop_timer_in(log->owner, &log->request_timer, PAGE_PAUSE_MS);
    history_log_save_soon(log);
}

void history_log_notice(struct history_log *log, wall_ms now, const struct notify_notice *notice)
{
    bool sent = notice->kind == NOTIFY_NOTICE_SENT || notice->kind == NOTIFY_NOTICE_RECOVERED;
    if (log->retention_ms == 0 ||
        (!sent && notice->kind != NOTIFY_NOTICE_RETRY && notice->kind != NOTIFY_NOTICE_RETRIED &&
         notice->kind != NOTIFY_NOTICE_DELIVERY_FAILED))
        return;

    buf_reset(&log->receiver);
    buf_str(&log->receiver, notice->receiver);
    buf_byte(&log->receiver, '/');
    buf_str(&log->receiver, notice->integration);
    buf_reset(&log->list);
    for (size_t i = 0; i < notice->listed_count; i++)
        history_list_add(&log->list, notice->listed[i].fp, notice->listed[i].resolved);

    struct history_event event = {
        .kind = sent ? HISTORY_SENT : HISTORY_FAILED,
        .at = now,
        .group = notice->group_key,
        .text = notice->err,
        .receiver = buf_view(&log->receiver),
        .count = notice->alerts,
        .seconds = notice->seconds,
        .resolved = notice->resolved,
        .truncated = notice->cut,
        .list = buf_view(&log->list),
    };
    if (notice->kind == NOTIFY_NOTICE_RETRIED) {
        arena_reset(&log->arena);
        event = (struct history_event){ .kind = HISTORY_RETRIED,
                                        .at = now,
                                        .group = event.group,
                                        .receiver = event.receiver,
                                        .text = arena_printf(&log->arena, "%u",
                                                             (unsigned)notice->attempts),
                                        .list = event.list };
    }
    add_and_share(log, &event);
}

void history_log_test(struct history_log *log, wall_ms now, struct str integration)
{
    if (log->retention_ms)
        add_and_share(
            log, &(struct history_event){ .kind = HISTORY_TESTED, .at = now, .text = integration });
}

void history_log_alert(struct history_log *log, wall_ms now, const struct alert *alert, bool fires,
                       wall_ms ended, wall_ms no_data_since)
{
    /* A muted alert counts as firing, and an unknown one as resolved. */
    const bool was_firing = history_last_of(log->history, alert->fp) != HISTORY_RESOLVED;
    if (log->retention_ms == 0 || fires == was_firing)
        return;

    if (!fires)
        reporter_history_alert_ending(alert_engine_reporter(log->engine), alert->fp);

    arena_reset(&log->arena);
    const wall_ms happened_at = fires ? wire_time_to_ms(alert->starts_at) : ended;
    struct history_event event = { .kind = fires ? HISTORY_FIRING : HISTORY_RESOLVED,
                                   .at = now,
                                   .labels = alert_labels(alert, &log->arena),
                                   .seconds = (double)(now - happened_at) / 1000 };
    if (!fires && no_data_since) {
        struct buf cause = { 0 };
        buf_c(&cause, "with ");
        alert_describe_no_data(&cause, no_data_since);
        event.text = arena_str_take(&log->arena, &cause);
    }
    history_add_alert(log->history, alert->fp, &event);
    history_log_save_soon(log);
}

/* Adds one event for the dropped reports that the history lacks, if there are any. */
static void record_dropped(void *arg)
{
    struct history_log *log = arg;
    if (log->dropped_total == log->dropped_recorded)
        return;

    const wall_ms now = clock_wall_ms();
    history_add(log->history,
                &(struct history_event){ .kind = HISTORY_DROPPED,
                                         .at = now,
                                         .count = log->dropped_total - log->dropped_recorded,
                                         .seconds = (double)(now - log->dropped_since) / 1000 });
    log->dropped_recorded = log->dropped_total;
    loop_timer_stop(log->owner, &log->dropped_timer);
    schedule_flush(log);
}

void history_log_dropped(struct history_log *log, uint64_t total)
{
    if (log->retention_ms == 0 || total == log->dropped_total)
        return;
    if (log->dropped_total == log->dropped_recorded) {
        log->dropped_since = clock_wall_ms();
        loop_timer_in(log->owner, &log->dropped_timer, DROPPED_INTERVAL_MS);
    }
    log->dropped_total = total;
}

/* Appends who made a change. A silence does not record who expired it. Only the audit log does. */
static void write_author(struct buf *text, const struct silence_change *change)
{
    const struct str author = silence_author(change->silence);
    if (change->kind == SILENCE_EXPIRED_NOW)
        buf_printf(text, "(created by %.*s)", STR_ARG(author));
    else
        buf_printf(text, "%sby %.*s", change->kind == SILENCE_UPDATED ? "changed " : "",
                   STR_ARG(author));
}

/* Records the creation, change or removal of an acknowledgement. The event has the kind of a
 * silence, and differs from one in that it lists alerts. */
static void add_ack(struct history_log *log, wall_ms now, const struct silence_change *change,
                    const struct ack *ack, enum history_kind kind)
{
    struct buf text = { 0 }, list = { 0 };
    write_author(&text, change);
    if (ack->silence->comment.n)
        buf_printf(&text, ": %.*s", STR_ARG(ack->silence->comment));
    buf_truncate(&text, utf8_prefix(buf_view(&text), ACK_TEXT_RUNES_MAX).n);
    if (kind == HISTORY_SILENCED) {
        buf_c(&text, ", expires ");
        rfc3339_write_ms(&text, ack->expires_at);
    }

    for (size_t i = 0; i < ack->alerts_count; i++)
        history_list_add(&list, ack_fingerprint(ack, i), /*resolved=*/false);

    add_and_share(log, &(struct history_event){ .kind = kind,
                                                .at = now,
                                                .group = ack->silence->id,
                                                .text = buf_view(&text),
                                                .count = ack->alerts_count,
                                                .list = buf_view(&list) });
    buf_deinit(&text);
    buf_deinit(&list);
}

/* Records the creation or removal of an override. The event has the kind of a silence, and a text
 * that begins with OVERRIDE_EVENT_PREFIX. */
static void add_override(struct history_log *log, wall_ms now, const struct silence_change *change,
                         const struct rotation_override *override, enum history_kind kind)
{
    struct buf text = { 0 };
    buf_printf(&text, OVERRIDE_EVENT_PREFIX "%.*s for %.*s ", STR_ARG(override->rotation),
               STR_ARG(override->member));
    if (kind == HISTORY_SILENCED) {
        buf_c(&text, "from ");
        rfc3339_write_ms(&text, change->silence->starts_at);
        buf_c(&text, " until ");
        rfc3339_write_ms(&text, change->silence->ends_at);
        buf_byte(&text, ' ');
    }
    write_author(&text, change);
    if (change->silence->comment.n)
        buf_printf(&text, ": %.*s", STR_ARG(change->silence->comment));

    add_and_share(log,
                  &(struct history_event){
                      .kind = kind, .at = now, .group = override->id, .text = buf_view(&text) });
    buf_deinit(&text);
}

void history_log_silence(struct history_log *log, wall_ms now, const struct silence_change *change)
{
    const struct silence *silence = change->silence;
    struct buf text = { 0 };
    struct ack ack;
    enum history_kind kind =
        change->kind == SILENCE_EXPIRED_NOW ? HISTORY_SILENCE_EXPIRED : HISTORY_SILENCED;
    if (log->retention_ms == 0 || page_is_record(silence)) /* The history has the page's alert. */
        return;
    if (ack_decode(silence, &ack)) {
        add_ack(log, now, change, &ack, kind);
        return;
    }

    struct rotation_override override;
    if (override_decode(silence, &override)) {
        add_override(log, now, change, &override, kind);
        return;
    }

    write_author(&text, change);
    buf_printf(&text, ": %.*s", STR_ARG(silence->comment));
    for (size_t i = 0; silence->sets_count && i < silence_selector(silence, 0)->n; i++) {
        const struct matcher *matcher = &silence_selector(silence, 0)->v[i];
        struct str op = match_op_text(matcher->op);
        buf_printf(&text, "%s%.*s%.*s\"%.*s\"", i ? ", " : " (", STR_ARG(matcher->name),
                   STR_ARG(op), STR_ARG(matcher->value));
    }
    buf_str(&text, silence->sets_count ? STR(")") : STR_EMPTY);
    if (silence->during.n)
        buf_printf(&text, " during %.*s", STR_ARG(silence->during));

    /* Natural expiry produces no event, so this event states the end time. */
    if (change->kind != SILENCE_EXPIRED_NOW) {
        buf_c(&text, " until ");
        rfc3339_write_ms(&text, silence->ends_at);
    }

    add_and_share(log,
                  &(struct history_event){
                      .kind = kind, .at = now, .group = silence->id, .text = buf_view(&text) });
    buf_deinit(&text);
}

/* Returns true if name is in the sorted array. *at is the position where the previous search ended,
 * so comparing two sorted lists of thousands of members takes linear time. */
static bool sorted_contains(const struct str *names, size_t n, size_t *at, struct str name)
{
    while (*at < n && str_cmp(names[*at], name) < 0)
        ++*at;
    return *at < n && str_eq(names[*at], name);
}

void history_log_members(struct history_log *log, wall_ms now, const struct sender_members *members,
                         const struct str *display_names)
{
    if (log->retention_ms == 0)
        return;

    struct arena texts;
    arena_init(&texts, ARENA_NO_LIMIT);
    struct str *names = arena_alloc_array(&texts, members->n, sizeof *names);
    struct str *hosts = arena_alloc_array(&texts, members->n, sizeof *hosts);
    size_t old_cursor = 0, new_cursor = 0;
    for (size_t i = 0; i < members->n; i++) {
        names[i] = arena_str(&texts, members->v[i].name);
        hosts[i] = arena_str(&texts, display_names[i]);
        bool is_new = !sorted_contains(log->members.v, log->members.n, &old_cursor, names[i]);

        /* The first list is only the starting point, so its members are not recorded as joining. */
        if (log->members.n && is_new)
            history_add(log->history, &(struct history_event){
                                          .kind = HISTORY_JOINED, .at = now, .text = hosts[i] });

        /* Only tocsin replicas send a status, and only they have a history to request. */
        if (log->send && i != members->self && members->v[i].sends_status && is_new)
            history_catch_up_add_peer(log->catch_up, now, names[i],
                                      log->shares_alerts && !members->v[i].differs);
    }

    for (size_t i = 0; i < log->members.n; i++) {
        if (sorted_contains(names, members->n, &new_cursor, log->members.v[i]))
            continue;
        history_add(log->history, &(struct history_event){
                                      .kind = HISTORY_LEFT, .at = now, .text = log->hosts[i] });
        history_catch_up_remove_peer(log->catch_up, log->members.v[i]);
    }

    arena_deinit(&log->names);
    log->members = (struct str_list){ names, members->n };
    log->names = texts;
    log->self = members->n ? names[members->self] : STR_EMPTY;
    log->hosts = hosts;
    log->self_host =
        members->n && !str_eq(hosts[members->self], log->self) ? hosts[members->self] : STR_EMPTY;

    if (!timer_is_armed(&log->request_timer.entry))
        request_page(log);
    schedule_flush(log);
}

struct history_view *history_log_view(struct history_log *log, wall_ms now)
{
    record_dropped(log);
    drop_expired(log, now);
    return history_view(log->history);
}

/* ---- lifecycle ---- */

static void stop_loop(void *arg)
{
    struct history_log *log = arg;
    mailbox_close(log->inbox); /* Closing the inbox writes the events that are still queued. */
    if (log->backlog.n || log->text_backlog.n)
        resume_writing(log);
    loop_stop(log->loop);
}

struct history_log *history_log_start(struct loop *owner, struct fs *fs,
                                      const struct history_log_options *options, struct err *err)
{
    struct history_log *log = MEM_NEW(struct history_log);
    log->retention_ms = options->retention_ms;
    log->shares_alerts = options->shares_alerts;
    log->history = history_new(options->bytes_max);
    log->owner = owner;
    log->loop = loop_new("history");
    log->files = (struct history_files){ .fs = fs,
                                         .dir = options->dir,
                                         .retention_ms = options->retention_ms,
                                         .bytes_max = history_extent(log->history).bytes_max };
    log->text_files = history_files_for_texts(&log->files);
    history_texts_set_retention(history_texts_of(log->history), options->retention_ms);
    log->memory = options->memory;
    log->engine = options->engine;
    log->epoch = alert_engine_directory_epoch(log->engine);
    log->expire_timer = (struct loop_timer){ .fire = expire_files, .arg = log };
    log->timer = (struct loop_timer){ .fire = flush_events, .arg = log };
    log->dropped_timer = (struct loop_timer){ .fire = record_dropped, .arg = log };
    log->request_timer = (struct loop_timer){ .fire = request_page, .arg = log };
    arena_init(&log->arena, ARENA_NO_LIMIT);

    if (log->retention_ms) {
        update_volume_bytes(log);
        check_clock_for_files(log);
        log->memory_clock = log->files_clock;
        if (log->epoch) {
            history_files_load(&log->files, clock_wall_ms(), log->history);
            fit_text_files(log);
            history_files_load(&log->text_files, clock_wall_ms(), log->history);
        } else {
            history_files_read(&log->files, clock_wall_ms(), log->history);
            history_files_read(&log->text_files, clock_wall_ms(), log->history);
        }
        expire_files(log);
    }
    log->catch_up = history_catch_up_new(log->history, clock_wall_ms(), log->retention_ms);

    log->inbox = mailbox_new(log->loop, "history", INBOX_MAX, write_message, log);
    if (loop_thread_start(&log->thread, "history", log->loop, err))
        return log;
    history_log_stop(log);
    return NULL;
}

void history_log_stop(struct history_log *log)
{
    if (!log)
        return;
    record_dropped(log);
    loop_timer_stop(log->owner, &log->request_timer);
    flush_events(log);
    loop_timer_stop(log->owner, &log->timer);
    loop_thread_stop_by(&log->thread, stop_loop, log);

    mailbox_free(log->inbox);
    loop_free(log->loop);

    history_catch_up_free(log->catch_up);
    map64_deinit(&log->downtimes);
    history_free(log->history);
    arena_deinit(&log->arena);
    arena_deinit(&log->names);
    buf_deinit(&log->backlog);
    buf_deinit(&log->text_backlog);
    buf_deinit(&log->shared);
    buf_deinit(&log->receiver);
    buf_deinit(&log->list);
    mem_free(log);
}
