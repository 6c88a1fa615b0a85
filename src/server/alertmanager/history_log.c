#include "server/alertmanager/history_log.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/wire/varint.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "silence/ack.h"

#define FILE_BYTES_MAX  (HISTORY_BYTES_MAX / 2)
#define LETTERS_MAX     64
#define ANNOTATIONS_MAX 512                 /* bytes of them that a change shows */
#define SHARED_MAX      ((size_t)256 << 10) /* of a moment; the notification log tells the rest */

struct letter {
    struct mail mail;
    struct buf bytes;
};
struct history_log {
    struct history *history;
    int64_t retention_ms;      /* 0: it is off */
    struct loop *owner, *loop; /* the alert thread's; the writer's */
    struct loop_timer timer;
    struct mailbox *inbox;
    struct loop_thread thread;
    struct arena arena;
    struct buf early_asks;     /* each behind its length */
    struct buf receiver, list; /* of the event in the making */
    struct str_list members;   /* names that were there last, in memory of their own */
    struct arena names;
    struct str self;   /* one of them; empty: there is no cluster */
    struct buf shared; /* for the other replicas */
    history_tell_fn *tell;
    void *tell_arg;

    struct fs *fs; /* from here on the writer's */
    struct buf path, old_path;
    struct fs_file *file;
    uint64_t size; /* of whole events: a torn end is cut off, or nothing behind it could be read */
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

static void write_letter(void *arg, struct mail *m)
{
    struct history_log *l = arg;
    struct letter *letter = container_of(m, struct letter, mail);
    struct err err = { 0 };
    bool ok = append(l, buf_view(&letter->bytes), &err);
    if (!ok && !l->failing)
        log_warn("The log of events cannot be written; it goes on in memory", LOG_ERR(&err));
    l->failing = !ok;
    buf_deinit(&letter->bytes);
    mem_free(letter);
}

/* Returns how many bytes of the file are good. */
static size_t restore(struct history_log *l, struct str path)
{
    size_t good = 0;
    struct buf bytes = { 0 };
    struct err err = { 0 };
    if (fs_read_file(l->fs, path, HISTORY_BYTES_MAX, &bytes, &err))
        good = history_restore(l->history, buf_view(&bytes));
    else if (err.code != ERR_NOT_FOUND)
        log_warn("The log of events cannot be read", LOG_STR("file", path), LOG_ERR(&err));
    buf_deinit(&bytes);
    return good;
}

/* ---- what happens ---- */

static void tell_others(struct history_log *l)
{
    if (l->shared.n)
        l->tell(l->tell_arg, STR_EMPTY, STR(HISTORY_MESH_KEY), buf_view(&l->shared));
    buf_reset(&l->shared);
}

static void post_news(void *arg)
{
    struct history_log *l = arg;
    tell_others(l);
    history_forget(l->history, clock_agreed_ms() - l->retention_ms);
    struct letter *letter = MEM_NEW(struct letter);
    history_take(l->history, &letter->bytes);
    if (letter->bytes.n && mailbox_post(l->inbox, &letter->mail))
        return;
    buf_deinit(&letter->bytes); /* the disk has stood still for long: memory has it */
    mem_free(letter);
}

static void added(struct history_log *l)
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
    if (l && history_has_news(l->history))
        added(l);
}

/* Of this replica's doing, and of interest to the others. */
static void add_own(struct history_log *l, struct history_event *e)
{
    e->node = l->self;
    history_add(l->history, e);
    if (l->tell && l->members.n > 1 && l->shared.n < SHARED_MAX)
        history_write(&l->shared, e);
    added(l);
}

void history_log_on_news(struct history_log *l, history_tell_fn *tell, void *arg)
{
    l->tell = tell;
    l->tell_arg = arg;
}

/* An ask: since when (varint), and who asks. Who had left sees us a moment before we see it, and nothing can be sent to it till then. */
static void answer(struct history_log *l, struct str ask)
{
    enum { EARLY_BYTES_MAX = 4096 };
    const struct str whole = ask;
    struct buf events = { 0 };
    wall_ms since;
    if (!l->tell || !varint_take(&ask, &since) || ask.n == 0)
        return;
    if (!str_among(l->members.v, l->members.n, ask)) {
        if (l->early_asks.n > EARLY_BYTES_MAX)
            buf_reset(&l->early_asks);
        if (whole.n < EARLY_BYTES_MAX) {
            uvarint_write(&l->early_asks, whole.n);
            buf_str(&l->early_asks, whole);
        }
        return;
    }
    history_tell(l->history, l->self, since, &events);
    if (events.n)
        l->tell(l->tell_arg, ask, STR(HISTORY_MESH_KEY), buf_view(&events));
    buf_deinit(&events);
}

static void answer_early_asks(struct history_log *l)
{
    struct buf asks = l->early_asks;
    uint64_t n;
    l->early_asks = (struct buf){ 0 };
    for (struct str rest = buf_view(&asks); uvarint_take(&rest, &n); rest = str_from(rest, n))
        answer(l, str_sub(rest, 0, n));
    buf_deinit(&asks);
}

void history_log_hear(struct history_log *l, wall_ms now, struct str key, struct str bytes)
{
    if (l->retention_ms == 0)
        return;
    if (str_eq(key, STR(HISTORY_ASK_KEY))) {
        answer(l, bytes);
        return;
    }
    history_hear(l->history, now, bytes);
    added(l);
}

/* Whoever was away, or this one, has missed what the others did. */
static void ask_who_came(struct history_log *l, const struct str *names, size_t n)
{
    wall_ms *since = mem_alloc_array(n, sizeof *since);
    struct buf ask = { 0 };
    history_known(l->history, names, n, since);
    for (size_t i = 0; i < n; i++) {
        buf_reset(&ask);
        varint_write(&ask, since[i]);
        buf_str(&ask, l->self);
        l->tell(l->tell_arg, names[i], STR(HISTORY_ASK_KEY), buf_view(&ask));
    }
    buf_deinit(&ask);
    mem_free(since);
}

void history_log_notice(struct history_log *l, wall_ms now, const struct notify_notice *n)
{
    bool sent = n->kind == NOTIFY_NOTICE_SENT || n->kind == NOTIFY_NOTICE_RECOVERED;
    if (l->retention_ms == 0 ||
        (!sent && n->kind != NOTIFY_NOTICE_RETRY && n->kind != NOTIFY_NOTICE_REFUSED))
        return;
    buf_reset(&l->receiver);
    buf_str(&l->receiver, n->receiver);
    buf_byte(&l->receiver, '/');
    buf_str(&l->receiver, n->integration);
    buf_reset(&l->list);
    for (size_t i = 0; i < n->listed_count; i++)
        history_list_add(&l->list, n->listed[i].fp, n->listed[i].resolved);
    struct history_event e = {
        .kind = sent ? HISTORY_SENT : HISTORY_REFUSED,
        .at = now,
        .group = n->group_key,
        .text = n->err,
        .receiver = buf_view(&l->receiver),
        .count = n->alerts,
        .seconds = n->seconds,
        .resolved = n->resolved,
        .cut = n->cut,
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
    while (n < text.n && (text.p[n] & 0xc0) == 0x80) /* inside a character */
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
    buf_printf(&text, "by %.*s", STR_ARG(ack->silence->created_by));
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
        c->kind == SILENCE_EXPIRED_NOW ? HISTORY_SILENCE_OVER : HISTORY_SILENCED;
    if (l->retention_ms == 0)
        return;
    if (ack_decode(s, &ack)) {
        add_ack(l, now, &ack, kind);
        return;
    }
    buf_printf(&text, "%sby %.*s: %.*s", c->kind == SILENCE_UPDATED ? "changed " : "",
               STR_ARG(s->created_by), STR_ARG(s->comment));
    for (size_t i = 0; s->sets_count && i < s->sets[0].n; i++) {
        const struct matcher *m = &s->sets[0].v[i];
        struct str op = match_op_text(m->op);
        buf_printf(&text, "%s%.*s%.*s\"%.*s\"", i ? ", " : " (", STR_ARG(m->name), STR_ARG(op),
                   STR_ARG(m->value));
    }
    buf_str(&text, s->sets_count ? STR(")") : STR_EMPTY);
    if (c->kind != SILENCE_EXPIRED_NOW) { /* that it runs out is nobody's doing, and no event */
        buf_c(&text, " until ");
        rfc3339_write_ms(&text, s->ends_at);
    }
    add_own(l, &(struct history_event){
                   .kind = kind, .at = now, .group = s->id, .text = buf_view(&text) });
    buf_deinit(&text);
}

/* Is it in `names`? Both lists of members are in the order of their names, and *at is where the last question ended: there may be
 * thousands, with news of each. */
static bool has_next(const struct str *names, size_t n, size_t *at, struct str name)
{
    while (*at < n && str_cmp(names[*at], name) < 0)
        ++*at;
    return *at < n && str_eq(names[*at], name);
}

void history_log_members(struct history_log *l, wall_ms now, const struct claim_members *members)
{
    if (l->retention_ms == 0)
        return;
    struct arena texts;
    arena_init(&texts, ARENA_NO_LIMIT);
    struct str *names = arena_alloc_array(&texts, members->n, sizeof *names),
               *came = mem_alloc_array(members->n, sizeof *came);
    size_t came_count = 0, before = 0, after = 0;
    for (size_t i = 0; i < members->n; i++) {
        names[i] = arena_str(&texts, members->v[i].name);
        bool is_new = !has_next(l->members.v, l->members.n, &before, names[i]);
        if (l->members.n && is_new)
            history_add(l->history, &(struct history_event){
                                        .kind = HISTORY_JOINED, .at = now, .text = names[i] });
        if (i != members->self && members->v[i].claims && is_new)
            came[came_count++] = names[i];
    }
    for (size_t i = 0; i < l->members.n; i++)
        if (!has_next(names, members->n, &after, l->members.v[i]))
            history_add(l->history, &(struct history_event){
                                        .kind = HISTORY_LEFT, .at = now, .text = l->members.v[i] });
    arena_deinit(&l->names);
    l->members = (struct str_list){ names, members->n };
    l->names = texts;
    l->self = members->n ? names[members->self] : STR_EMPTY;
    if (l->tell && came_count)
        ask_who_came(l, came, came_count);
    answer_early_asks(l);
    mem_free(came);
    added(l);
}

struct history_view *history_log_view(struct history_log *l, wall_ms now)
{
    history_forget(l->history, now - l->retention_ms);
    return history_view(l->history);
}

/* ---- life ---- */

static void stop_loop(void *arg)
{
    struct history_log *l = arg;
    mailbox_close(l->inbox); /* what is queued is written first */
    loop_stop(l->loop);
}

struct history_log *history_log_start(struct loop *owner, struct fs *fs, struct str dir,
                                      int64_t retention_ms, struct err *err)
{
    struct history_log *l = MEM_NEW(struct history_log);
    l->retention_ms = retention_ms;
    l->history = history_new(0);
    l->owner = owner;
    l->fs = fs;
    l->timer = (struct loop_timer){ .fire = post_news, .arg = l };
    arena_init(&l->arena, ARENA_NO_LIMIT);
    buf_printf(&l->path, "%.*s/history", STR_ARG(dir));
    buf_printf(&l->old_path, "%.*s/history.old", STR_ARG(dir));
    if (retention_ms) {
        restore(l, buf_view(&l->old_path));
        l->size = restore(l, buf_view(&l->path));
    }
    l->loop = loop_new("history");
    l->inbox = mailbox_new(l->loop, "history", LETTERS_MAX, write_letter, l);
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
    post_news(l);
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
    buf_deinit(&l->early_asks);
    buf_deinit(&l->path);
    buf_deinit(&l->old_path);
    mem_free(l);
}
