/* Events and effects.
 *
 * K1  What a step of the dispatcher did to alerts, groups and the log is noted in the journal before the step's effects leave.
 * K2  Effects are lists: nothing is called while the keeper works, so nothing calls back into it.
 * K3  One call works for about a slice; what is left makes keeper_deadline() lie in the past. */
#include "cluster/engine_int.h"

#include "alert/record.h"
#include "base/wire/varint.h"
#include "cluster/alert_sync.h"

static const size_t NEWS_BYTES_MAX = 256 * 1024; /* of one message to the peers */
static const size_t GC_SLOTS = 2000;

const struct metric_desc keeper_metrics[] = {
    METRIC(GAUGE, struct keeper_stats, stalled_seconds, "tocsin_journal_stalled_seconds",
           "How long the journal write in progress has been waiting for the disk."),
    METRIC(COUNTER, struct keeper_stats, failures, "tocsin_journal_failures_total",
           "Failed writes of the journal or of a snapshot."),
    METRIC(GAUGE, struct keeper_stats, clock_ahead_seconds, "tocsin_clock_ahead_seconds",
           "How far recent timestamps from peers were ahead of the local clock. Skew below 5 "
           "seconds is reported as 0."),
    METRIC(GAUGE, struct keeper_stats, clock_off_seconds, "tocsin_clock_off_seconds",
           "Correction added to the local clock for alerts and silences, to match the majority of "
           "replicas."),
};
const size_t keeper_metrics_count = ARRAY_LEN(keeper_metrics);

/* ---- Effects ---- */

struct keeper_effect *keeper_effect(struct keeper *k, enum keeper_effect_kind kind)
{
    struct keeper_out *out = &k->out;
    MEM_RESERVE(out->v, out->capacity, out->n + 1);
    struct keeper_effect *e = &out->v[out->n++];
    *e = (struct keeper_effect){ .kind = kind };
    return e;
}

void keeper_say(struct keeper *k, enum keeper_effect_kind kind, struct str key, struct str bytes)
{
    if (!k->o.clustered)
        return;
    ASSERT((kind == KEEPER_BROADCAST || kind == KEEPER_RELAY) && bytes.n > 0);
    struct keeper_effect *e = keeper_effect(k, kind);
    e->key = key;
    e->bytes = arena_str(&k->out.arena, bytes);
}

void keeper_answer(struct keeper *k, struct keeper_ask *ask, bool ok)
{
    ASSERT(ask->changes.n == 0); /* it is the caller's again */
    ask->ok = ok;
    keeper_effect(k, KEEPER_ANSWER)->ask = ask;
}

void keeper_tell(struct keeper *k, enum log_level level, const char *text,
                 const struct log_field *fields, size_t n)
{
    struct log_field *copy = arena_alloc_array(&k->out.arena, n, sizeof *copy);
    for (size_t i = 0; i < n; i++) {
        copy[i] = fields[i];
        if (copy[i].kind == LOG_KIND_STR)
            copy[i].u.s = arena_str(&k->out.arena, copy[i].u.s);
    }
    struct keeper_effect *e = keeper_effect(k, KEEPER_LOG);
    e->level = level;
    e->text = text;
    e->fields = copy;
    e->fields_count = n;
}

struct keeper_out *keeper_out(struct keeper *k)
{
    return &k->out;
}

void keeper_out_reset(struct keeper *k)
{
    for (size_t i = 0; i < k->out.n; i++)
        if (k->out.v[i].kind == KEEPER_CHANGED)
            silence_release(k->out.v[i].change.silence);
        else if (k->out.v[i].kind == KEEPER_ALERT)
            alert_release(k->out.v[i].alert);
    k->out.n = 0;
    notify_out_reset(&k->out.notify);
    arena_reset(&k->out.arena);
}

/* ---- The dispatcher's step ---- */

/* K1 */
static void note_step(struct keeper *k, size_t from)
{
    for (size_t i = from; i < k->out.notify.n; i++)
        if (k->out.notify.v[i].kind == NOTIFY_RECORD)
            keeper_note(k, JOURNAL_NFLOG, k->out.notify.v[i].bytes);
    struct buf *timers = dispatch_timer_news(k->dispatch), *told = alert_store_told_news(k->alerts);
    if (timers->n)
        keeper_note(k, JOURNAL_ALERTS, buf_view(timers));
    buf_reset(timers);
    if (told->n) {
        buf_reset(&k->scratch);
        alert_record_write_told(&k->scratch, buf_view(told));
        keeper_note(k, JOURNAL_ALERT, buf_view(&k->scratch));
    }
    buf_reset(told);
}

void keeper_feed(struct keeper *k, struct keeper_now now, const struct dispatch_event *ev)
{
    size_t from = k->out.notify.n;
    dispatch_step(k->dispatch, now.mono, now.wall, ev, &k->out.notify);
    note_step(k, from);
    if (ev && ev->kind == DISPATCH_SHORT && !k->gc_under_way)
        k->gc_under_way = k->gc_early = true;
}

/* ---- Alerts ---- */

static void tell_peers(struct keeper *k, struct buf *news)
{
    if (news->n)
        keeper_say(k, KEEPER_BROADCAST, STR(ALERT_SYNC_NEWS), buf_view(news));
    buf_reset(news);
}

/* What a step did to alerts, to the journal: a whole record for news, 24 bytes for a re-send. News of senders go to the peers,
 * too. */
static void note_alerts(struct keeper *k, struct wire_time now, const struct dispatch_alert *alerts,
                        size_t n, bool from_sender)
{
    struct buf *times = &k->scratch_times, news = { 0 };
    buf_reset(times);
    alert_record_begin_times(times);
    size_t empty = times->n;
    for (size_t i = 0; i < n; i++) {
        enum alert_change change = alerts[i].change;
        struct alert_slot *s = alerts[i].slot;
        if (change == ALERT_OLDER || !s)
            continue;
        ASSERT(s->listed && change != ALERT_REFUSED && change != ALERT_UNKNOWN);
        if (change == ALERT_RESENT && alert_record_append_times(times, s))
            continue;
        if (change != ALERT_RESENT) {
            struct keeper_effect *e = keeper_effect(k, KEEPER_ALERT);
            e->alert = alert_retain(s->value);
            e->fires = wire_time_cmp(s->ends_at, now) > 0;
            e->ended = wire_time_to_ms(
                wire_time_cmp(s->ends_at, s->updated_at) > 0 ? s->ends_at : s->updated_at);
        }
        buf_reset(&k->scratch);
        alert_record_write(&k->scratch, s);
        keeper_note(k, JOURNAL_ALERT, buf_view(&k->scratch));
        if (!from_sender || !k->o.clustered || change == ALERT_RESENT)
            continue;
        uvarint_write(&news, k->scratch.n);
        buf_str(&news, buf_view(&k->scratch));
        if (news.n >= NEWS_BYTES_MAX)
            tell_peers(k, &news);
    }
    if (times->n > empty)
        keeper_note(k, JOURNAL_ALERT, buf_view(times));
    struct alert_voice_news *voices = alert_store_voice_news(k->alerts);
    if (k->o.clustered && voices->n) {
        buf_reset(&k->scratch);
        alert_record_write_voices(&k->scratch, voices->v, voices->n);
        uvarint_write(&news, k->scratch.n);
        buf_str(&news, buf_view(&k->scratch));
    }
    voices->n = 0;
    tell_peers(k, &news);
    buf_deinit(&news);
}

static void put_alerts(struct keeper *k, struct keeper_now now, struct keeper_ask *ask)
{
    struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
    for (size_t at = 0; at < ask->specs_count;) {
        size_t n =
            ask->specs_count - at < ARRAY_LEN(slice) ? ask->specs_count - at : ARRAY_LEN(slice);
        for (size_t i = 0; i < n; i++)
            slice[i] = (struct dispatch_alert){ .spec = &ask->specs[at + i] };
        keeper_feed(k, now,
                    &(struct dispatch_event){
                        .kind = DISPATCH_ALERTS, .alerts = slice, .alerts_count = n });
        note_alerts(k, now.wall, slice, n, true);
        at += n;
    }
    if (k->failing || k->given_up || k->lossy)
        keeper_answer(k, ask,
                      true); /* kept in memory, until a snapshot has it; the log has said so */
    else if (journal_buffered_bytes(k->journal) == 0)
        keeper_answer(k, ask, true); /* nothing was noted, so no batch comes that would answer */
    else
        keeper_wait(k, ask);
}

/* is_news: nobody else knows it. */
static void merge_alerts(struct keeper *k, struct keeper_now now, struct dispatch_alert *alerts,
                         size_t n, bool is_news)
{
    for (size_t at = 0; at < n; at += DISPATCH_ALERTS_MAX) {
        size_t count = n - at < DISPATCH_ALERTS_MAX ? n - at : DISPATCH_ALERTS_MAX;
        keeper_feed(k, now,
                    &(struct dispatch_event){ .kind = DISPATCH_PEER_ALERTS,
                                              .alerts = alerts + at,
                                              .alerts_count = count });
        note_alerts(k, now.wall, alerts + at, count, is_news);
        for (size_t i = at; i < at + count; i++)
            if (alerts[i].spec)
                keeper_compare_clocks(k, now, alerts[i].spec->updated_at);
    }
}

void keeper_merge_alerts(struct keeper *k, struct keeper_now now, struct dispatch_alert *alerts,
                         size_t n)
{
    merge_alerts(k, now, alerts, n, false);
}

/* Peers that have no source of their own for an alert that ends hear it from here. */
static void move_ends(struct keeper *k, struct keeper_now now, struct dispatch_alert *moved,
                      size_t *n)
{
    merge_alerts(k, now, moved, *n, true);
    *n = 0;
}

static struct dispatch_alert ended_now(struct keeper_now now, const struct alert_slot *s)
{
    ASSERT(s->listed);                                        /* or its times would not be taken */
    bool ahead = wire_time_cmp(s->updated_at, now.wall) >= 0; /* a peer's clock was */
    return (struct dispatch_alert){
        .times = { .fp = s->fp,
                   .ends_at = now.wall,
                   .updated_at = ahead ? wire_time_add_ns(s->updated_at, 1) : now.wall }
    };
}

/* Re-sends are no news: the exchange of alerts brings them. That comes too late for an alert that lives for seconds. */
static bool outlasts(const struct alert_voice *voice, const struct alert_slot *s,
                     struct keeper_now now)
{
    if (!s || !s->listed || !voice->source || alert_slot_state(s, now.wall) != ALERT_FIRING)
        return false;
    wall_ms ends = wire_time_to_ms(s->ends_at);
    return ends + 1 < voice->ends_at && ends <= wire_time_to_ms(now.wall) + ALERT_SYNC_INTERVAL_MS;
}

void keeper_hear_voices(struct keeper *k, struct keeper_now now, const struct alert_record *record)
{
    struct dispatch_alert moved[DISPATCH_ALERTS_MAX];
    size_t n = 0;
    ASSERT(record->kind == ALERT_RECORD_VOICES);
    for (size_t i = 0; i < alert_voices_count(record); i++) {
        struct alert_voice voice = alert_voice_at(record, i);
        const struct alert_slot *s = alert_store_get(k->alerts, voice.fp);
        if (alert_store_hear(k->alerts, now.wall, &voice))
            moved[n++] = ended_now(now, s);
        else if (outlasts(&voice, s, now))
            moved[n++] =
                (struct dispatch_alert){ .times = { .fp = s->fp,
                                                    .ends_at = wire_time_from_ms(voice.ends_at - 1),
                                                    .updated_at = s->updated_at } };
        if (n == ARRAY_LEN(moved))
            move_ends(k, now, moved, &n);
    }
    move_ends(k, now, moved, &n);
}

void keeper_silence_source(struct keeper *k, struct keeper_now now, uint64_t source)
{
    struct dispatch_alert ended[DISPATCH_ALERTS_MAX];
    const struct alert_slot *s;
    size_t n = 0;
    uint32_t cursor = 0;
    while ((s = alert_store_silence(k->alerts, now.wall, source, &cursor)) != NULL) {
        ended[n++] = ended_now(now, s);
        if (n == ARRAY_LEN(ended))
            move_ends(k, now, ended, &n);
    }
    move_ends(k, now, ended, &n);
}

void keeper_repeat_voice(struct keeper *k, struct keeper_now now, uint64_t source,
                         enum alert_repeat which)
{
    uint32_t cursor = 0;
    for (bool more = true; more;) {
        more = alert_store_repeat_voice(k->alerts, now.wall, source, which, &cursor,
                                        DISPATCH_ALERTS_MAX);
        note_alerts(k, now.wall, NULL, 0, true);
    }
}

void keeper_ask(struct keeper *k, struct keeper_now now, struct keeper_ask *ask)
{
    ask->since = now.mono;
    if (k->stopping) {
        err_set(ask->err, ERR_UNAVAILABLE, "the server is shutting down");
        keeper_answer(k, ask, false);
    } else if (ask->what == KEEPER_PUT_ALERTS) {
        put_alerts(k, now, ask);
    } else {
        keeper_plan(k, now, ask);
    }
}

/* ---- Steps ---- */

static bool is_due(mono_ms deadline, struct keeper_now now)
{
    return !mono_before(now.mono, deadline);
}

static void collect_alerts(struct keeper *k, struct keeper_now now)
{
    if (!k->gc_under_way) {
        if (!is_due(k->gc_at, now))
            return;
        k->gc_at = mono_add(now.mono, k->o.alerts_gc_ms);
        k->gc_early = false;
    }
    if (k->gc_early) /* not while groups are yet to take theirs, and none that peers would give back */
        k->gc_under_way = dispatch_loaded(k->dispatch) &&
                          alert_store_gc(k->alerts, ALERT_GC_UNUSED,
                                         wire_time_add_ms(now.wall, -ALERT_SYNC_RECENT_MS),
                                         &k->gc_cursor, GC_SLOTS);
    else
        k->gc_under_way =
            alert_store_gc(k->alerts, ALERT_GC_ALL, now.wall, &k->gc_cursor, GC_SLOTS);
    k->gc_cursor = k->gc_under_way ? k->gc_cursor : 0;
}

void keeper_step(struct keeper *k, struct keeper_now now)
{
    if (is_due(dispatch_deadline(k->dispatch), now))
        keeper_feed(k, now, NULL);
    keeper_peers_step(k, now);
    keeper_disk_step(k, now);
    collect_alerts(k, now);
    if (is_due(k->maintenance_at, now)) {
        k->maintenance_at = mono_add(now.mono, k->o.maintenance_ms);
        keeper_maintain(k);
    }
    keeper_snapshot_step(k, now);
}

mono_ms keeper_deadline(const struct keeper *k)
{
    if (k->heard || k->gc_under_way)
        return (mono_ms){ 0 };
    mono_ms own = mono_min(mono_min(k->maintenance_at, k->gc_at), k->begin_at);
    return mono_min(mono_min(own, dispatch_deadline(k->dispatch)),
                    mono_min(keeper_disk_deadline(k), keeper_snapshot_deadline(k)));
}

/* ---- Life ---- */

struct keeper *keeper_new(const struct keeper_options *options, mono_ms now)
{
    struct keeper *k = MEM_NEW(struct keeper);
    k->o = *options;
    k->alerts = alert_store_new(&options->alerts);
    k->silences = silence_store_new(&options->silences);
    k->nflog = nflog_new(options->retention_ms);
    k->dispatch = dispatch_new(&options->dispatch, now, k->alerts, k->silences, k->nflog);
    k->replicas[0] = silence_store_replica(k->silences);
    k->replicas[1] = nflog_replica(k->nflog);
    notify_out_init(&k->out.notify);
    arena_init(&k->out.arena, ARENA_NO_LIMIT);
    arena_init(&k->arena, ARENA_NO_LIMIT);
    k->waiting.last = &k->waiting.first;
    k->blocked.last = &k->blocked.first;
    k->heard_last = &k->heard;
    k->maintenance_at = mono_add(now, options->maintenance_ms);
    k->gc_at = mono_add(now, options->alerts_gc_ms);
    k->sync_at = k->look_at = k->begin_at = MONO_NEVER;
    k->written_at = k->saved_at = now;
    return k;
}

void keeper_free(struct keeper *k)
{
    if (!k)
        return;
    keeper_out_reset(k);
    keeper_peers_free(k);
    journal_close(k->journal);
    if (k->lock)
        k->fs->close(k->fs, k->lock);
    dispatch_free(k->dispatch);
    nflog_free(k->nflog);
    silence_store_free(k->silences);
    alert_store_free(k->alerts);
    for (size_t i = 0; i < KEEPER_FILES; i++)
        buf_deinit(&k->jobs[KEEPER_SNAPSHOT].files[i].bytes);
    map_deinit(&k->busy);
    notify_out_deinit(&k->out.notify);
    arena_deinit(&k->out.arena);
    arena_deinit(&k->arena);
    buf_deinit(&k->scratch);
    buf_deinit(&k->scratch_times);
    buf_deinit(&k->trouble);
    mem_free(k->out.v);
    mem_free(k);
}

void keeper_stop(struct keeper *k, struct keeper_now now)
{
    k->stopping = true;
    keeper_maintain(k); /* if one is under way, its end is the end */
    keeper_snapshot_step(k, now);
}

bool keeper_is_stopping(const struct keeper *k)
{
    return k->stopping;
}

bool keeper_is_done(const struct keeper *k)
{
    ASSERT(k->stopping || !k->done);
    return k->done;
}

void keeper_end(struct keeper *k)
{
    struct keeper_ask *ask;
    while ((ask = keeper_ask_take(&k->waiting)) != NULL ||
           (ask = keeper_ask_take(&k->blocked)) != NULL) {
        if (ask->what == KEEPER_PUT_ALERTS)
            keeper_answer(k, ask, true);
        else
            keeper_refuse(k, ask, ERR_UNAVAILABLE, "the server is shutting down");
    }
    ASSERT(k->busy.count == 0); /* C1 of silences.c */
}

/* ---- What it keeps ---- */

void keeper_collect(struct keeper *k, struct keeper_now now)
{
    int64_t since_ms = mono_min(keeper_oldest_job(k), now.mono).ms;
    gauge_set(&k->stats.stalled_seconds, (double)(now.mono.ms - since_ms) / 1000);
    gauge_set(&k->stats.clock_ahead_seconds, (double)k->ahead_ms / 1000);
    dispatch_collect(k->dispatch, now.wall);
    silence_store_collect(k->silences, now.wall);
}

struct str keeper_trouble(const struct keeper *k)
{
    ASSERT((k->trouble.n > 0) == (k->failing || k->hanging));
    return buf_view(&k->trouble);
}

struct keeper_stats *keeper_stats(struct keeper *k)
{
    return &k->stats;
}

struct alert_store *keeper_alerts(struct keeper *k)
{
    return k->alerts;
}

struct silence_store *keeper_silences(struct keeper *k)
{
    return k->silences;
}

struct nflog *keeper_nflog(struct keeper *k)
{
    return k->nflog;
}

struct dispatch *keeper_dispatch(struct keeper *k)
{
    return k->dispatch;
}

const struct replica *keeper_replica(const struct keeper *k, struct str key)
{
    for (size_t i = 0; i < ARRAY_LEN(k->replicas); i++)
        if (str_eq(k->replicas[i].key, key))
            return &k->replicas[i];
    return NULL;
}
