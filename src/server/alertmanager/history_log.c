/* Converts alert thread events into history events, exchanges them with peers, and appends them to
 * the history file. Events are batched for HISTORY_DELAY_MS before they are sent and written. */
#include "server/alertmanager/history_log.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/wire/varint.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "silence/ack.h"

#define FILE_BYTES_MAX  (HISTORY_BYTES_MAX / 2)
#define INBOX_MAX       64
#define ANNOTATIONS_MAX 512 /* The most bytes of annotations that a change event shows. */

/* The most bytes to broadcast per batch. Peers see the remaining notifications in the notification
 * log. */
#define SHARED_MAX ((size_t)256 << 10)

struct history_message {
    struct mailbox_message envelope;
    struct buf bytes;
};
struct history_log {
    struct history *history;
    int64_t retention_ms;      /* The history is disabled if this is 0. */
    struct loop *owner, *loop; /* The loops of the alert thread and of the writer thread. */
    struct loop_timer timer;
    struct mailbox *inbox;
    struct loop_thread thread;
    struct arena arena;

    /* Length-prefixed requests from peers that are not known as members yet. */
    struct buf early_requests;
    struct buf receiver, list; /* Scratch buffers for the event that is being built. */
    struct str_list members;   /* The names of the current members, allocated in `names`. */
    struct arena names;
    struct str self;         /* This node's name, or empty without a cluster. */
    const struct str *hosts; /* The display name of each member, allocated in `names`. */
    struct str self_host;    /* This node's display name if it differs from `self`. */
    struct buf shared;       /* Encoded events that wait to be broadcast. */
    history_send_fn *send;
    void *send_arg;

    struct fs *fs; /* The remaining fields belong to the writer thread. */
    struct buf path, old_path;
    struct fs_file *file;

    /* The length of the complete events in the file. A torn tail is truncated, because it would
     * hide later events. */
    uint64_t size;
    bool failing;
};

/* ---- the file ---- */

static bool append(struct history_log *l, struct str bytes, struct err *err)
{
    struct str path = buf_view(&l->path);
    if (l->file && l->size + bytes.n > FILE_BYTES_MAX) {
        l->fs->close(l->fs, l->file);
        l->file = NULL;
        if (!l->fs->rename(l->fs, path, buf_view(&l->old_path), err))
            return false;
        l->size = 0;
    }

    if (!l->file && !(l->fs->open(l->fs, path, FS_WRITE | FS_CREATE, &l->file, err) &&
                      l->fs->truncate(l->fs, l->file, l->size, err)))
        return false;
    if (!l->fs->write(l->fs, l->file, l->size, bytes.p, bytes.n, err))
        return false;
    l->size += bytes.n;
    return true;
}

static void write_message(void *arg, struct mailbox_message *m)
{
    struct history_log *l = arg;
    struct history_message *message = container_of(m, struct history_message, envelope);
    struct err err = { 0 };
    bool ok = append(l, buf_view(&message->bytes), &err);
    if (!ok && !l->failing)
        log_warn("Failed to write the history file, events are kept in memory only", LOG_ERR(&err));
    l->failing = !ok;
    buf_deinit(&message->bytes);
    mem_free(message);
}

/* Loads a history file and returns the length of its valid prefix. */
static size_t restore(struct history_log *l, struct str path)
{
    size_t good = 0;
    struct buf bytes = { 0 };
    struct err err = { 0 };
    if (fs_read_file(l->fs, path, HISTORY_BYTES_MAX, &bytes, &err))
        good = history_restore(l->history, buf_view(&bytes));
    else if (err.code != ERR_NOT_FOUND)
        log_warn("Failed to read the history file", LOG_STR("file", path), LOG_ERR(&err));
    buf_deinit(&bytes);
    return good;
}

/* ---- events ---- */

static void broadcast_events(struct history_log *l)
{
    if (l->shared.n)
        l->send(l->send_arg, STR_EMPTY, STR(HISTORY_GOSSIP_KEY), buf_view(&l->shared));
    buf_reset(&l->shared);
}

/* Broadcasts the new events and passes them to the writer thread. */
static void flush_events(void *arg)
{
    struct history_log *l = arg;
    broadcast_events(l);
    history_drop_before(l->history, clock_wall_ms() - l->retention_ms);
    struct history_message *message = MEM_NEW(struct history_message);
    history_drain(l->history, &message->bytes);
    if (message->bytes.n && mailbox_post(l->inbox, &message->envelope))
        return;

    /* There is nothing to write, or the writer is stalled and the events stay in memory only. */
    buf_deinit(&message->bytes);
    mem_free(message);
}

static void schedule_flush(struct history_log *l)
{
    if (!timer_is_armed(&l->timer.entry))
        loop_timer_in(l->owner, &l->timer, HISTORY_DELAY_MS);
}

struct history *history_log_core(struct history_log *l)
{
    return l->retention_ms ? l->history : NULL;
}

void history_log_catch_up(struct history_log *l)
{
    if (l && history_has_unsaved(l->history))
        schedule_flush(l);
}

/* Adds an event that originates on this replica, and queues it for broadcast. */
static void add_own(struct history_log *l, struct history_event *e)
{
    e->node = l->self;
    e->host = l->self_host;
    history_add(l->history, e);
    if (l->send && l->members.n > 1 && l->shared.n < SHARED_MAX)
        history_write(&l->shared, e);
    schedule_flush(l);
}

void history_log_set_sender(struct history_log *l, history_send_fn *send, void *arg)
{
    l->send = send;
    l->send_arg = arg;
}

/* Responds to a request, which consists of a varint start time and the requester's name. A
 * rejoining peer may send it before this node sees it as a member. Such a request is kept until the
 * next membership change, because no response can be sent yet. */
static void respond(struct history_log *l, struct str request)
{
    enum { EARLY_BYTES_MAX = 4096 };
    const struct str whole = request;
    struct buf events = { 0 };
    wall_ms since;
    if (!l->send || !varint_take(&request, &since) || request.n == 0)
        return;

    if (!str_among(l->members.v, l->members.n, request)) {
        if (l->early_requests.n > EARLY_BYTES_MAX)
            buf_reset(&l->early_requests);
        if (whole.n < EARLY_BYTES_MAX) {
            uvarint_write(&l->early_requests, whole.n);
            buf_str(&l->early_requests, whole);
        }
        return;
    }

    history_encode_since(l->history, l->self, since, &events);
    if (events.n)
        l->send(l->send_arg, request, STR(HISTORY_GOSSIP_KEY), buf_view(&events));
    buf_deinit(&events);
}

static void respond_to_early_requests(struct history_log *l)
{
    struct buf requests = l->early_requests;
    uint64_t n;
    l->early_requests = (struct buf){ 0 };
    for (struct str rest = buf_view(&requests); uvarint_take(&rest, &n); rest = str_from(rest, n))
        respond(l, str_sub(rest, 0, n));
    buf_deinit(&requests);
}

void history_log_receive(struct history_log *l, wall_ms now, struct str key, struct str bytes)
{
    if (l->retention_ms == 0)
        return;
    if (str_eq(key, STR(HISTORY_REQUEST_KEY))) {
        respond(l, bytes);
        return;
    }
    history_merge(l->history, now, bytes);
    schedule_flush(l);
}

/* Requests from each new peer the events since the last one that is known from it. */
static void request_missed_events(struct history_log *l, const struct str *names, size_t n)
{
    wall_ms *since = mem_alloc_array(n, sizeof *since);
    struct buf request = { 0 };
    history_latest_by_peer(l->history, names, n, since);
    for (size_t i = 0; i < n; i++) {
        buf_reset(&request);
        varint_write(&request, since[i]);
        buf_str(&request, l->self);
        l->send(l->send_arg, names[i], STR(HISTORY_REQUEST_KEY), buf_view(&request));
    }
    buf_deinit(&request);
    mem_free(since);
}

void history_log_notice(struct history_log *l, wall_ms now, const struct notify_notice *n)
{
    bool sent = n->kind == NOTIFY_NOTICE_SENT || n->kind == NOTIFY_NOTICE_RECOVERED;
    if (l->retention_ms == 0 ||
        (!sent && n->kind != NOTIFY_NOTICE_RETRY && n->kind != NOTIFY_NOTICE_DELIVERY_FAILED))
        return;

    buf_reset(&l->receiver);
    buf_str(&l->receiver, n->receiver);
    buf_byte(&l->receiver, '/');
    buf_str(&l->receiver, n->integration);
    buf_reset(&l->list);
    for (size_t i = 0; i < n->listed_count; i++)
        history_list_add(&l->list, n->listed[i].fp, n->listed[i].resolved);

    struct history_event e = {
        .kind = sent ? HISTORY_SENT : HISTORY_FAILED,
        .at = now,
        .group = n->group_key,
        .text = str_trim(n->err), /* A response body often ends with a newline. */
        .receiver = buf_view(&l->receiver),
        .count = n->alerts,
        .seconds = n->seconds,
        .resolved = n->resolved,
        .truncated = n->cut,
        .list = buf_view(&l->list),
    };
    add_own(l, &e);
}

static uint64_t annotations_hash(const struct alert *a)
{
    uint64_t hash = 0;
    struct label one;
    for (struct alert_walk w = alert_walk_annotations(a); alert_walk_next(&w, &one);)
        hash = str_hash(one.value, str_hash(one.name, hash));
    return hash;
}

static void add_change(struct history_log *l, wall_ms now, const struct alert *a)
{
    struct buf text = { 0 };
    buf_c(&text, "to ");
    labels_write(&text, alert_annotations(a, &l->arena));
    size_t n = text.n < ANNOTATIONS_MAX ? text.n : ANNOTATIONS_MAX;
    while (n < text.n && (text.p[n] & 0xc0) == 0x80) /* Do not truncate inside a UTF-8 sequence. */
        n--;
    history_add(l->history, &(struct history_event){ .kind = HISTORY_CHANGED,
                                                     .at = now,
                                                     .labels = alert_labels(a, &l->arena),
                                                     .text = str_of(text.p, n) });
    buf_deinit(&text);
}

void history_log_alert(struct history_log *l, wall_ms now, const struct alert *a, bool fires,
                       wall_ms ended)
{
    if (l->retention_ms == 0)
        return;

    arena_reset(&l->arena);
    bool fired = history_last_of(l->history, a->fp) != HISTORY_RESOLVED;
    double age = (double)(now - (fires ? wire_time_to_ms(a->starts_at) : ended)) / 1000;
    if (fires != fired)
        history_add_alert(
            l->history, a->fp,
            &(struct history_event){ .kind = fires ? HISTORY_FIRING : HISTORY_RESOLVED,
                                     .at = now,
                                     .labels = alert_labels(a, &l->arena),
                                     .seconds = age });

    if (fires && history_note_annotations(l->history, a->fp, annotations_hash(a)))
        add_change(l, now, a);
    history_log_catch_up(l);
}

/* Records the creation or removal of an acknowledgement. The event has the kind of a silence, and differs from one in that it lists
 * alerts. */
static void add_ack(struct history_log *l, wall_ms now, const struct ack *ack,
                    enum history_kind kind)
{
    struct buf text = { 0 }, list = { 0 };
    buf_printf(&text, kind == HISTORY_SILENCED ? "by %.*s" : "(created by %.*s)",
               STR_ARG(ack->silence->created_by));
    if (ack->silence->comment.n)
        buf_printf(&text, ": %.*s", STR_ARG(ack->silence->comment));
    if (kind == HISTORY_SILENCED) {
        buf_c(&text, ", expires ");
        rfc3339_write_ms(&text, ack->expires_at);
    }

    for (size_t i = 0; i < ack->alerts_count && i < NOTIFY_LISTED_MAX; i++)
        history_list_add(&list, ack_fingerprint(ack, i), false);

    add_own(l, &(struct history_event){ .kind = kind,
                                        .at = now,
                                        .group = ack->silence->id,
                                        .text = buf_view(&text),
                                        .count = ack->alerts_count,
                                        .list = buf_view(&list) });
    buf_deinit(&text);
    buf_deinit(&list);
}

void history_log_silence(struct history_log *l, wall_ms now, const struct silence_change *c)
{
    const struct silence *s = c->silence;
    struct buf text = { 0 };
    struct ack ack;
    enum history_kind kind =
        c->kind == SILENCE_EXPIRED_NOW ? HISTORY_SILENCE_EXPIRED : HISTORY_SILENCED;
    if (l->retention_ms == 0)
        return;
    if (ack_decode(s, &ack)) {
        add_ack(l, now, &ack, kind);
        return;
    }

    /* A silence does not record who expired it. Only the audit log does. */
    const char *verb = c->kind == SILENCE_UPDATED ? "changed " : "";
    if (c->kind == SILENCE_EXPIRED_NOW)
        buf_printf(&text, "(created by %.*s)", STR_ARG(s->created_by));
    else
        buf_printf(&text, "%sby %.*s", verb, STR_ARG(s->created_by));
    buf_printf(&text, ": %.*s", STR_ARG(s->comment));
    for (size_t i = 0; s->sets_count && i < s->sets[0].n; i++) {
        const struct matcher *m = &s->sets[0].v[i];
        struct str op = match_op_text(m->op);
        buf_printf(&text, "%s%.*s%.*s\"%.*s\"", i ? ", " : " (", STR_ARG(m->name), STR_ARG(op),
                   STR_ARG(m->value));
    }
    buf_str(&text, s->sets_count ? STR(")") : STR_EMPTY);

    /* Natural expiry produces no event, so this event states the end time. */
    if (c->kind != SILENCE_EXPIRED_NOW) {
        buf_c(&text, " until ");
        rfc3339_write_ms(&text, s->ends_at);
    }

    add_own(l, &(struct history_event){
                   .kind = kind, .at = now, .group = s->id, .text = buf_view(&text) });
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

void history_log_members(struct history_log *l, wall_ms now, const struct sender_members *members,
                         const struct str *display_names)
{
    if (l->retention_ms == 0)
        return;

    struct arena texts;
    arena_init(&texts, ARENA_NO_LIMIT);
    struct str *names = arena_alloc_array(&texts, members->n, sizeof *names),
               *joined = mem_alloc_array(members->n, sizeof *joined);
    struct str *hosts = arena_alloc_array(&texts, members->n, sizeof *hosts);
    size_t joined_count = 0, before = 0, after = 0;
    for (size_t i = 0; i < members->n; i++) {
        names[i] = arena_str(&texts, members->v[i].name);
        hosts[i] = arena_str(&texts, display_names[i]);
        bool is_new = !sorted_contains(l->members.v, l->members.n, &before, names[i]);
        if (l->members.n && is_new)
            history_add(l->history, &(struct history_event){
                                        .kind = HISTORY_JOINED, .at = now, .text = hosts[i] });
        if (i != members->self && members->v[i].sends_status && is_new)
            joined[joined_count++] = names[i];
    }

    for (size_t i = 0; i < l->members.n; i++)
        if (!sorted_contains(names, members->n, &after, l->members.v[i]))
            history_add(l->history, &(struct history_event){
                                        .kind = HISTORY_LEFT, .at = now, .text = l->hosts[i] });

    arena_deinit(&l->names);
    l->members = (struct str_list){ names, members->n };
    l->names = texts;
    l->self = members->n ? names[members->self] : STR_EMPTY;
    l->hosts = hosts;
    l->self_host =
        members->n && !str_eq(hosts[members->self], l->self) ? hosts[members->self] : STR_EMPTY;

    if (l->send && joined_count)
        request_missed_events(l, joined, joined_count);
    respond_to_early_requests(l);
    mem_free(joined);
    schedule_flush(l);
}

struct history_view *history_log_view(struct history_log *l, wall_ms now)
{
    history_drop_before(l->history, now - l->retention_ms);
    return history_view(l->history);
}

/* ---- lifecycle ---- */

static void stop_loop(void *arg)
{
    struct history_log *l = arg;
    mailbox_close(l->inbox); /* Closing the inbox writes the events that are still queued. */
    loop_stop(l->loop);
}

struct history_log *history_log_start(struct loop *owner, struct fs *fs, struct str dir,
                                      int64_t retention_ms, size_t bytes_max, struct err *err)
{
    struct history_log *l = MEM_NEW(struct history_log);
    l->retention_ms = retention_ms;
    l->history = history_new(bytes_max < HISTORY_BYTES_MAX ? bytes_max : HISTORY_BYTES_MAX);
    l->owner = owner;
    l->fs = fs;
    l->timer = (struct loop_timer){ .fire = flush_events, .arg = l };
    arena_init(&l->arena, ARENA_NO_LIMIT);
    buf_printf(&l->path, "%.*s/history", STR_ARG(dir));
    buf_printf(&l->old_path, "%.*s/history.old", STR_ARG(dir));

    if (retention_ms) {
        restore(l, buf_view(&l->old_path));
        l->size = restore(l, buf_view(&l->path));
    }

    l->loop = loop_new("history");
    l->inbox = mailbox_new(l->loop, "history", INBOX_MAX, write_message, l);
    if (loop_thread_start(&l->thread, "history", l->loop, err))
        return l;
    history_log_stop(l);
    return NULL;
}

void history_log_stop(struct history_log *l)
{
    if (!l)
        return;
    loop_timer_stop(l->owner, &l->timer);
    flush_events(l);
    loop_thread_stop_by(&l->thread, stop_loop, l);

    mailbox_free(l->inbox);
    loop_free(l->loop);
    if (l->file)
        l->fs->close(l->fs, l->file);

    history_free(l->history);
    arena_deinit(&l->arena);
    arena_deinit(&l->names);
    buf_deinit(&l->shared);
    buf_deinit(&l->receiver);
    buf_deinit(&l->list);
    buf_deinit(&l->early_requests);
    buf_deinit(&l->path);
    buf_deinit(&l->old_path);
    mem_free(l);
}
