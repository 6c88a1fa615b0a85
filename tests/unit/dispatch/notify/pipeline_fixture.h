/* Runs one notifier on a simulated clock. The test acts as the sender and as the peers. */
#ifndef TOCSIN_TESTS_UNIT_DISPATCH_NOTIFY_PIPELINE_FIXTURE_H
#define TOCSIN_TESTS_UNIT_DISPATCH_NOTIFY_PIPELINE_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

#include <stdio.h>

enum { HOUR_MS = 3600 * 1000 };

/* A notifier with real stores and one receiver, "r", that has up to three integrations. */
struct fixture {
    struct alert_store *alerts;
    struct silence_store *silences;
    struct silencer *silencer;
    struct inhibitor *inhibitor;
    struct nflog *log;
    struct rng rng;
    struct notifier *nt;
    struct notify_out out;
    struct notify_integration integrations[3];
    struct notify_receiver receiver;
    struct notify_receivers receivers;
    mono_ms now;
    struct str group_key; /* Used by the following flushes. */
    struct notify_attempt attempts[256];
    size_t attempts_count, cancels, withdrawals, records, statuses;
    struct sender_status status; /* The last one that was broadcast, without its name. */

    /* Each peer that has a name repeats its status whenever this replica broadcasts its own. The
     * clock is an offset from the local one. */
    struct sender_status peers[3];
    enum notify_notice_kind notices[16];
    size_t notices_count;
    char error[512];
    int64_t timeout_ms; /* Used by the following flushes. */

    /* The effects, such as "@1500 attempt 1; @1600 sent; record", in ms since mark(). */
    struct buf trace;
    mono_ms marked, traced;
};

static inline struct wire_time wall(const struct fixture *w)
{
    return wire_time_add_ms((struct wire_time){ 1767225600, 0 }, w->now.ms);
}

/* Makes this replica one of the first n members of a, b and c. The others are Alertmanagers. */
static inline void peers(struct fixture *w, size_t n, size_t self, bool settled)
{
    const struct sender_member v[] = { { .name = STR("a") },
                                       { .name = STR("b") },
                                       { .name = STR("c") } };
    notifier_set_peers(w->nt, w->now, &(struct sender_members){ v, n, self }, settled);
}

static inline void receive_statuses(struct fixture *w)
{
    for (size_t i = 0; i < ARRAY_LEN(w->peers); i++) {
        struct buf bytes = { 0 };
        struct sender_status status = w->peers[i];
        status.clock += wire_time_to_ms(wall(w));
        sender_status_encode(&bytes, &status);
        notifier_receive_status(w->nt, wall(w), buf_view(&bytes));
        buf_deinit(&bytes);
    }
}

static inline void begin_retaining(struct fixture *w, size_t integrations, struct notify_options no,
                                   int64_t retention_ms)
{
    *w = (struct fixture){ .now = { 500 }, .group_key = STR("{}:{}"), .timeout_ms = 60000 };
    struct alert_store_options ao = { 0 };
    struct silence_options so = { .retention_ms = 3600 * 1000 };
    w->alerts = alert_store_new(&ao);
    w->silences = silence_store_new(&so);
    w->silencer = silencer_new(w->silences, w->alerts);
    w->inhibitor = inhibitor_new(NULL, 0, w->alerts);
    w->log = nflog_new(retention_ms);
    rng_seed(&w->rng, 1);
    w->nt = notifier_new(&no, w->alerts, w->silencer, w->log, &w->rng);
    notify_out_init(&w->out);
    w->integrations[0] =
        (struct notify_integration){ .name = "webhook", .idx = 0, .send_resolved = true };
    w->integrations[1] =
        (struct notify_integration){ .name = "webhook", .idx = 1, .send_resolved = false };
    w->integrations[2] =
        (struct notify_integration){ .name = "webhook", .idx = 2, .send_resolved = true };
    w->receiver =
        (struct notify_receiver){ .name = STR("r"), .v = w->integrations, .n = integrations };
    w->receivers =
        (struct notify_receivers){ .v = &w->receiver, .n = 1, .external_url = STR("http://am") };
    refcount_init(&w->receivers.refs);
    peers(w, 1, 0, true);
}

static inline void begin_with(struct fixture *w, size_t integrations, struct notify_options no)
{
    begin_retaining(w, integrations, no, 120 * 3600 * 1000LL);
}

static inline void begin(struct fixture *w, size_t integrations)
{
    begin_with(w, integrations, (struct notify_options){ .peer_timeout_ms = 15000 });
}

static inline void drop_attempts(struct fixture *w)
{
    for (size_t i = 0; i < w->attempts_count; i++) {
        notification_release(w->attempts[i].notification);
        notify_receivers_release(w->attempts[i].receivers);
    }
    w->attempts_count = 0;
}

static inline void end(struct fixture *w)
{
    drop_attempts(w);
    notifier_free(w->nt);
    inhibitor_free(w->inhibitor);
    silencer_free(w->silencer);
    silence_store_free(w->silences);
    nflog_free(w->log);
    alert_store_free(w->alerts);
    notify_out_deinit(&w->out);
    buf_deinit(&w->trace);
    assert_int_equal(atomic_load(&w->receivers.refs.count), 1);
}

static inline void mark(struct fixture *w)
{
    w->marked = w->now;
    buf_reset(&w->trace);
}

#define EXPECT(w, text) (assert_string_equal(buf_view(&(w)->trace).p, text), buf_reset(&(w)->trace))

static inline void trace(struct fixture *w, const struct notify_effect *e)
{
    static const char *const notices[] = { "failed",  "cancelled", "retry",
                                           "refused", "recovered", "sent",
                                           "",        "hangs",     "answers again" };
    static const char *const others[] = {
        [NOTIFY_CANCEL] = "cancel", [NOTIFY_WITHDRAW] = "withdraw", [NOTIFY_RECORD] = "record"
    };
    if (e->kind == NOTIFY_STATUS ||
        (e->kind == NOTIFY_NOTICE && e->notice.kind == NOTIFY_NOTICE_FLUSHING))
        return;
    const bool first = w->trace.n == 0;
    buf_c(&w->trace, first ? "" : "; ");
    if (first || w->traced.ms != w->now.ms)
        buf_printf(&w->trace, "@%lld ", (long long)(w->now.ms - w->marked.ms));
    w->traced = w->now;
    if (e->kind == NOTIFY_ATTEMPT)
        buf_printf(&w->trace, "attempt %u", e->attempt.number);
    else
        buf_c(&w->trace, e->kind == NOTIFY_NOTICE ? notices[e->notice.kind] : others[e->kind]);
}

static inline void take_effects(struct fixture *w)
{
    for (size_t i = 0; i < w->out.n; i++) {
        const struct notify_effect *e = &w->out.v[i];
        trace(w, e);
        switch (e->kind) {
        case NOTIFY_ATTEMPT:
            w->attempts[w->attempts_count++] = e->attempt;
            break;
        case NOTIFY_CANCEL:
            w->cancels++;
            break;
        case NOTIFY_WITHDRAW:
            w->withdrawals++;
            break;
        case NOTIFY_RECORD:
            w->records++;
            break;
        case NOTIFY_STATUS:
            w->statuses++;
            assert_true(sender_status_decode(e->bytes, &w->status));
            w->status.name = STR_EMPTY;
            receive_statuses(w);
            break;
        case NOTIFY_NOTICE:
            if (e->notice.kind == NOTIFY_NOTICE_FLUSHING)
                break;
            w->notices[w->notices_count++ % 16] = e->notice.kind;
            if (e->notice.err.n)
                (void)snprintf(w->error, sizeof w->error, "%.*s", STR_ARG(e->notice.err));
            break;
        }
    }
    notify_out_reset(&w->out);
}

static inline void step(struct fixture *w)
{
    notifier_step(w->nt, w->now, wall(w), 1000, &w->out);
    take_effects(w);
}

static inline void advance(struct fixture *w, int64_t ms)
{
    mono_ms until = mono_add(w->now, ms);
    for (;;) {
        mono_ms next = notifier_deadline(w->nt);
        if (mono_before(until, next))
            break;
        if (mono_before(w->now, next))
            w->now = next;
        step(w);
    }
    w->now = until;
}

static inline struct alert_slot *put(struct fixture *w, const char *name, int64_t ends_ms)
{
    struct label l[] = { { STR("alertname"), str_c(name) } };
    struct alert_spec spec = { .labels = labels_normalize(l, 1),
                               .generator_url = STR_EMPTY,
                               .starts_at = wire_time_add_ms(wall(w), -1000),
                               .ends_at = wire_time_add_ms(wall(w), ends_ms),
                               .updated_at = wall(w) };
    struct alert_slot *s;
    alert_store_put(w->alerts, wall(w), &spec, &s);
    return s;
}

static inline struct notify_flush *start_flush(struct fixture *w, struct alert_slot **v, size_t n,
                                               const struct notify_window *mute,
                                               const struct notify_window *active)
{
    struct notify_flush_spec spec = {
        .owner = w,
        .receivers = &w->receivers,
        .group_key = w->group_key,
        .repeat_interval_ms = 3600 * 1000,
        .timeout_ms = w->timeout_ms,
        .tick = wall(w),
        .taken = wall(w),
        .inhibitor = w->inhibitor,
        .mute = mute,
        .mute_count = mute != NULL,
        .active = active,
        .active_count = active != NULL,
    };
    struct notify_alert *alerts = mem_alloc_array(n, sizeof *alerts);
    for (size_t i = 0; i < n; i++) {
        alert_slot_retain(v[i]);
        alerts[i] = (struct notify_alert){ .slot = v[i],
                                           .updated_at = v[i]->updated_at,
                                           .state = alert_slot_state(v[i], wall(w)) };
    }
    return notifier_flush(w->nt, w->now, &spec, alerts, n);
}

static inline struct notify_flush *flush_with(struct fixture *w, struct alert_slot **v, size_t n,
                                              const struct notify_window *mute,
                                              const struct notify_window *active)
{
    struct notify_flush *f = start_flush(w, v, n, mute, active);
    step(w);
    return f;
}

static inline struct notify_flush *flush(struct fixture *w, struct alert_slot *s)
{
    return flush_with(w, &s, 1, NULL, NULL);
}

static inline void respond_because(struct fixture *w, size_t attempt,
                                   enum send_outcome attempt_outcome, enum send_reason reason,
                                   const char *error)
{
    struct notify_result r = { .attempt = w->attempts[attempt].id,
                               .outcome = attempt_outcome,
                               .reason = reason,
                               .error = str_c(error),
                               .seconds = 0.01 };
    notifier_result(w->nt, w->now, wall(w), &r, &w->out);
    take_effects(w);
    step(w);
}

static inline void report_result(struct fixture *w, size_t attempt,
                                 enum send_outcome attempt_outcome, const char *error)
{
    respond_because(w, attempt, attempt_outcome, SEND_REASON_SERVER, error);
}

/* Returns 1 if the flush succeeded, 0 if it failed and -1 if it has not finished. */
static inline int outcome(struct fixture *w)
{
    struct notify_flush *f = notifier_done(w->nt);
    if (!f)
        return -1;
    int ok = notify_flush_ok(f);
    notify_flush_free(w->nt, f);
    return ok;
}

static inline uint64_t failed(struct fixture *w, const char *reason)
{
    struct str v[] = { STR("webhook"), str_c(reason) };
    return counter_get(metric_vec_counter(notifier_stats(w->nt)->failed, v));
}

static inline void log_for_a_peer(struct fixture *w)
{
    const uint64_t hash = alert_store_next(w->alerts, &(uint32_t){ 0 })->value->nflog_hash;
    struct nflog *peer = nflog_new(3600 * 1000);
    struct nflog_entry e = { .group_key = STR("{}:{}"),
                             .receiver = { STR("r"), STR("webhook"), 0 },
                             .firing = &hash,
                             .firing_count = 1 };
    struct buf record = { 0 };
    nflog_log(peer, wall(w), &e, 3600 * 1000, &record);
    struct replicated_state row = nflog_replica(w->log);
    row.merge(w->log, wall(w), buf_view(&record), 1, NULL, NULL);
    nflog_free(peer);
    buf_deinit(&record);
    step(w);
}

static inline void result(struct fixture *w, struct notify_result r)
{
    r.attempt = w->attempts[w->attempts_count - 1].id;
    notifier_result(w->nt, w->now, wall(w), &r, &w->out);
    take_effects(w);
    step(w);
}

/* Flushes a new group and returns true if an attempt is made at once. */
static inline bool new_group_tries(struct fixture *w, int number)
{
    char key[16];
    const size_t before = w->attempts_count;
    (void)snprintf(key, sizeof key, "{}:%d", number);
    w->group_key = str_c(key);
    flush(w, put(w, "A", HOUR_MS));
    w->group_key = STR_EMPTY;
    return w->attempts_count > before;
}

/* Returns firing alerts named 0 to n - 1. The caller frees the array with mem_free(). */
static inline struct alert_slot **put_many(struct fixture *w, size_t n)
{
    struct alert_slot **v = mem_alloc_array(n, sizeof(struct alert_slot *));
    for (size_t i = 0; i < n; i++) {
        char name[24];
        (void)snprintf(name, sizeof name, "%zu", i);
        v[i] = put(w, name, HOUR_MS);
    }
    return v;
}

#endif
