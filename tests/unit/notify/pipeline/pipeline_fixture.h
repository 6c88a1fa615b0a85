/* Runs one notifier with real stores on a simulated clock. The test acts as the dispatcher, which
 * starts flushes, as the sender, which reports the results of attempts, and as the peers.
 *
 * The only receiver is "team", which initially has one webhook. Attempts are identified by their
 * index, in the order in which they have started. */
#ifndef TOCSIN_TESTS_UNIT_DISPATCH_NOTIFY_PIPELINE_PIPELINE_FIXTURE_H
#define TOCSIN_TESTS_UNIT_DISPATCH_NOTIFY_PIPELINE_PIPELINE_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "notify/pipeline/pipeline.h"

enum {
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    PEER_TIMEOUT_MS = 15000, /* An attempt without a response counts as stalled after this time. */
    FLUSH_TIMEOUT_MS = MINUTE_MS,
    REPEAT_INTERVAL_MS = HOUR_MS,
    FIRST_BACKOFF_MIN_MS = 250,
    FIRST_BACKOFF_MAX_MS = 750,
    STEP_BUDGET = 1000, /* The work of one step, measured in alerts. */
    START_MS = 500,     /* The monotonic time at the start of a test. */
};

/* The notification log key of the default group and the first webhook. */
#define LOG_KEY STR("{}:{}:team/webhook/0")

static struct pipeline_fixture {
    mono_ms now;
    struct rng rng;
    struct arena arena;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct silencer *silencer;
    struct nflog *log;
    struct notifier *notifier;
    struct notify_out effects; /* Those that collect_effects() has not processed yet. */

    /* The configuration, which a test may change before it starts a flush. */
    struct notify_integration webhooks[3];
    struct notify_receiver receiver;
    struct notify_receivers receivers;
    struct notify_flush_spec flush_spec;

    /* Unless it is unresponsive, a peer repeats its status whenever this replica sends its own. */
    struct simulated_peer {
        struct sender_status status;
        int64_t clock_offset_ms;
        bool unresponsive;
    } peers[3];

    /* What the notifier has done. */
    struct notify_attempt attempts[256];
    size_t attempts_count, cancellations, withdrawals, log_records, statuses_sent;
    size_t notices[NOTIFY_NOTICE_ALERT_REJECTED + 1]; /* The number of each kind. */
    const char *last_error;                           /* From the latest notice that had one. */
    struct sender_status last_status;                 /* Without its name. */
    struct buf effects_text; /* One line for each effect, for EXPECT_EFFECTS(). */
} fixture;

/* Returns a formatted string that lives until the end of the test. */
#define FORMAT(format, ...) arena_printf(&fixture.arena, format "%c", __VA_ARGS__, '\0').p

#define ASSERT_STR(actual, expected) assert_string_equal(FORMAT("%.*s", STR_ARG(actual)), expected)

/* Expands to two arguments: an array with the given elements, and its length. */
#define ARRAY_AND_LENGTH(type, ...)                                                                \
    (type[]){ __VA_ARGS__ }, sizeof((type[]){ __VA_ARGS__ }) / sizeof(type)

static inline int64_t elapsed_ms(void)
{
    return fixture.now.ms - START_MS;
}

/* Returns the wall time at an offset from the start of the test. */
static inline struct wire_time wall_at_ms(int64_t offset_ms)
{
    const struct wire_time new_year_2026 = { .s = 1767225600 };
    return wire_time_add_ms(new_year_2026, START_MS + offset_ms);
}

static inline struct wire_time wall_now(void)
{
    return wall_at_ms(elapsed_ms());
}

/* ---- Effects ---- */

/* Delivers the periodic status message of each simulated peer that is responsive. */
static inline void receive_peer_statuses(void)
{
    for (size_t i = 0; i < ARRAY_LEN(fixture.peers); i++) {
        struct simulated_peer *peer = &fixture.peers[i];
        if (peer->unresponsive)
            continue;
        struct buf message = { 0 };
        peer->status.clock = wire_time_to_ms(wall_now()) + peer->clock_offset_ms;
        sender_status_encode(&message, &peer->status);
        notifier_receive_status(fixture.notifier, wall_now(), buf_view(&message));
        buf_deinit(&message);
    }
}

/* Notes an effect in the fixture. Returns its description, or NULL for a routine one. */
static inline const char *collect_effect(const struct notify_effect *effect)
{
    static const char *const notice_texts[ARRAY_LEN(fixture.notices)] = {
        [NOTIFY_NOTICE_FLUSH_FAILED] = "report failed flush",
        [NOTIFY_NOTICE_FLUSH_CANCELLED] = "report cancelled flush",
        [NOTIFY_NOTICE_RETRY] = "report error before retry",
        [NOTIFY_NOTICE_DELIVERY_FAILED] = "report failed delivery",
        [NOTIFY_NOTICE_RECOVERED] = "report successful retry",
        [NOTIFY_NOTICE_SENT] = "report success",
        [NOTIFY_NOTICE_STALLED] = "report stall",
        [NOTIFY_NOTICE_RESPONSIVE] = "report end of stall",
    };
    switch (effect->kind) {
    case NOTIFY_ATTEMPT:
        assert_true(fixture.attempts_count < ARRAY_LEN(fixture.attempts));
        fixture.attempts[fixture.attempts_count++] = effect->attempt;
        return FORMAT("start attempt %u", effect->attempt.number);
    case NOTIFY_CANCEL:
        fixture.cancellations++;
        return "cancel attempt";
    case NOTIFY_WITHDRAW:
        fixture.withdrawals++;
        return "withdraw attempt";
    case NOTIFY_RECORD:
        fixture.log_records++;
        return "write log entry";
    case NOTIFY_STATUS:
        fixture.statuses_sent++;
        assert_true(sender_status_decode(effect->bytes, &fixture.last_status));
        fixture.last_status.name = STR_EMPTY;
        receive_peer_statuses();
        return NULL;
    case NOTIFY_NOTICE:
        fixture.notices[effect->notice.kind]++;
        if (effect->notice.err.n > 0)
            fixture.last_error = FORMAT("%.*s", STR_ARG(effect->notice.err));
        return notice_texts[effect->notice.kind];
    }
    return NULL;
}

/* Records the effects, which are the actions that the notifier has requested of its caller. */
static inline void collect_effects(void)
{
    for (size_t i = 0; i < fixture.effects.n; i++) {
        const char *text = collect_effect(&fixture.effects.v[i]);
        if (text)
            buf_printf(&fixture.effects_text, "at %lld ms: %s\n", (long long)elapsed_ms(), text);
    }
    notify_out_reset(&fixture.effects);
}

static inline void forget_earlier_effects(void)
{
    buf_reset(&fixture.effects_text);
}

#define EXPECT_EFFECTS(lines) assert_string_equal(buf_view(&fixture.effects_text).p, lines)

/* ---- Time ---- */

/* Calls the notifier once without advancing the clock. It processes about `budget` alerts. */
static inline void run_step_with_budget(size_t budget)
{
    notifier_step(fixture.notifier, fixture.now, wall_now(), budget, &fixture.effects);
    notifier_check(fixture.notifier);
    collect_effects();
}

static inline void run_notifier_once(void)
{
    run_step_with_budget(STEP_BUDGET);
}

/* Advances the clock, and processes the timers that become due. */
static inline void run_for_ms(int64_t duration_ms)
{
    const mono_ms end = mono_add(fixture.now, duration_ms);
    while (!mono_before(end, notifier_deadline(fixture.notifier))) {
        fixture.now = mono_max(fixture.now, notifier_deadline(fixture.notifier));
        run_notifier_once();
    }
    fixture.now = end;
}

static inline void run_pending_work(void)
{
    run_for_ms(0);
}

/* Advances the clock while the notifier does not run. */
static inline void jump_clock_ms(int64_t duration_ms)
{
    fixture.now = mono_add(fixture.now, duration_ms);
}

static inline int64_t ms_until_next_timer(void)
{
    return notifier_deadline(fixture.notifier).ms - fixture.now.ms;
}

/* A hold stops all sending. A replica sets it after its process was frozen, until it has fetched
 * the silences and notifications that it may have missed. */
static inline void hold_pipeline(void)
{
    notifier_hold(fixture.notifier, fixture.now, /*hold=*/true);
}

static inline void release_pipeline(void)
{
    notifier_hold(fixture.notifier, fixture.now, /*hold=*/false);
}

/* ---- Alerts and flushes ---- */

static inline struct alert_slot *store_alert(const char *alertname, struct alert_spec spec)
{
    const struct label label = { STR("alertname"), str_c(alertname) };
    spec.labels = (struct labels){ .v = &label, .n = 1 };
    spec.updated_at = wall_now();
    if (spec.generator_url.n == 0)
        spec.generator_url = STR_EMPTY;

    struct alert_slot *alert;
    alert_store_put(fixture.alerts, wall_now(), &spec, &alert);
    return alert;
}

/* Stores an alert that started a second ago and expires after the given time. */
static inline struct alert_slot *fire_for_ms(const char *alertname, int64_t lifetime_ms)
{
    const struct alert_spec times = { .starts_at = wire_time_add_ms(wall_now(), -1000),
                                      .ends_at = wire_time_add_ms(wall_now(), lifetime_ms) };
    return store_alert(alertname, times);
}

static inline struct alert_slot *fire(const char *alertname)
{
    return fire_for_ms(alertname, 100 * HOUR_MS);
}

static inline struct alert_slot *resolve(const char *alertname)
{
    return fire_for_ms(alertname, 0);
}

/* Returns firing alerts with the names 0 to count - 1. */
static inline struct alert_slot **fire_numbered_alerts(size_t count)
{
    struct alert_slot **alerts =
        arena_alloc_array(&fixture.arena, count, sizeof(struct alert_slot *));
    for (size_t i = 0; i < count; i++)
        alerts[i] = fire(FORMAT("%zu", i));
    return alerts;
}

/* Creates a flush of the alerts with fixture.flush_spec, but does not run it. */
static inline struct notify_flush *queue_flush(struct alert_slot **alerts, size_t count)
{
    struct notify_alert *members = mem_alloc_array(count, sizeof *members);
    for (size_t i = 0; i < count; i++) {
        alert_slot_retain(alerts[i]);
        members[i] = (struct notify_alert){ .slot = alerts[i],
                                            .updated_at = alerts[i]->updated_at,
                                            .state = alert_slot_state(alerts[i], wall_now()) };
    }

    struct notify_flush_spec spec = fixture.flush_spec;
    spec.taken = wall_now();
    if (spec.tick.s == 0)
        spec.tick = wall_now();
    return notifier_flush(fixture.notifier, fixture.now, &spec, members, count);
}
#define QUEUE_FLUSH(...) queue_flush(ARRAY_AND_LENGTH(struct alert_slot *, __VA_ARGS__))

/* Creates a flush, and runs it until it has to wait. */
static inline struct notify_flush *flush_alerts(struct alert_slot **alerts, size_t count)
{
    struct notify_flush *flush = queue_flush(alerts, count);
    run_pending_work();
    return flush;
}
#define FLUSH(...) flush_alerts(ARRAY_AND_LENGTH(struct alert_slot *, __VA_ARGS__))

/* Flushes a firing alert in a group of its own, which has the key "group NUMBER". */
static inline void flush_group(size_t number)
{
    const struct str default_key = fixture.flush_spec.group_key;
    fixture.flush_spec.group_key = str_c(FORMAT("group %zu", number));
    FLUSH(fire("A"));
    fixture.flush_spec.group_key = default_key;
}

/* Gives up a flush, as a reload does. */
static inline void abandon_at_reload(struct notify_flush *flush)
{
    notifier_abandon(fixture.notifier, flush, &fixture.effects);
    collect_effects();
}

enum flush_result { NO_FINISHED_FLUSH, FLUSH_RESULT_OK, FLUSH_RESULT_FAILED };

/* Frees the flush that finished first, and returns its result. */
static inline enum flush_result take_flush_result(void)
{
    struct notify_flush *flush = notifier_done(fixture.notifier);
    if (!flush)
        return NO_FINISHED_FLUSH;
    const bool ok = notify_flush_ok(flush);
    notify_flush_free(fixture.notifier, flush);
    return ok ? FLUSH_RESULT_OK : FLUSH_RESULT_FAILED;
}

/* ---- Attempts ---- */

static inline const struct notification *notification_of_attempt(size_t index)
{
    assert_true(index < fixture.attempts_count);
    return fixture.attempts[index].notification;
}

/* Reports the result of an attempt as the sender would, and lets the notifier act on it. */
static inline void finish_attempt(size_t index, struct notify_result result)
{
    assert_true(index < fixture.attempts_count);
    result.attempt = fixture.attempts[index].id;
    notifier_result(fixture.notifier, fixture.now, wall_now(), &result, &fixture.effects);
    collect_effects();
    run_notifier_once();
}
#define FINISH_ATTEMPT(index, ...) finish_attempt(index, (struct notify_result){ __VA_ARGS__ })

static inline void attempt_succeeds(size_t index)
{
    FINISH_ATTEMPT(index, .outcome = SEND_DONE);
}

static inline void attempt_fails_temporarily(size_t index, const char *error)
{
    FINISH_ATTEMPT(index, .outcome = SEND_RETRY, .reason = SEND_REASON_SERVER,
                   .error = str_c(error));
}

static inline void attempt_fails_permanently(size_t index, const char *error)
{
    FINISH_ATTEMPT(index, .outcome = SEND_FAIL, .reason = SEND_REASON_CLIENT,
                   .error = str_c(error));
}

static inline void attempt_ends_as_cancelled(size_t index)
{
    FINISH_ATTEMPT(index, .outcome = SEND_RETRY, .reason = SEND_REASON_CANCELED,
                   .error = STR("context canceled"));
}

/* Drops the references that the sender holds. The next attempt has index 0. */
static inline void release_attempts(void)
{
    for (size_t i = 0; i < fixture.attempts_count; i++) {
        notification_release(fixture.attempts[i].notification);
        notify_receivers_release(fixture.attempts[i].receivers);
    }
    fixture.attempts_count = 0;
}

/* ---- Metrics ---- */

static inline struct notify_stats *metrics(void)
{
    return notifier_stats(fixture.notifier);
}

static inline uint64_t webhook_counter(struct metric_vec *family)
{
    const struct str labels[] = { STR("webhook") };
    return counter_get(metric_vec_counter(family, labels));
}

static inline uint64_t notifications_failed_total(const char *reason)
{
    const struct str labels[] = { STR("webhook"), str_c(reason) };
    return counter_get(metric_vec_counter(metrics()->failed, labels));
}

/* ---- Peers ---- */

/* A cluster in which the other members are Alertmanagers. */
struct test_cluster {
    size_t members;
    size_t position; /* Of this replica. */
    bool settled;
};

static inline void set_cluster(struct test_cluster cluster)
{
    struct sender_member *list = arena_alloc_array(&fixture.arena, cluster.members, sizeof *list);
    for (size_t i = 0; i < cluster.members; i++)
        list[i].name = str_c(FORMAT("member-%03zu", i));
    const struct sender_members members = { .v = list,
                                            .n = cluster.members,
                                            .self = cluster.position };
    notifier_set_peers(fixture.notifier, fixture.now, &members, cluster.settled);
}
#define SET_CLUSTER(...) set_cluster((struct test_cluster){ __VA_ARGS__ })

/* Writes an entry for LOG_KEY into a notification log, and returns the encoded record. */
static inline struct str write_log_entry(struct nflog *log, struct nflog_entry entry)
{
    entry.group_key = STR("{}:{}");
    entry.receiver = (struct nflog_receiver){ .name = STR("team"), .integration = STR("webhook") };
    struct buf record = { 0 };
    nflog_log(log, entry.timestamp, &entry, REPEAT_INTERVAL_MS, &record);

    const struct str copy = arena_str(&fixture.arena, buf_view(&record));
    buf_deinit(&record);
    return copy;
}

/* Adds an entry to the local notification log without waking the notifier. */
#define ADD_LOG_ENTRY(...) write_log_entry(fixture.log, (struct nflog_entry){ __VA_ARGS__ })

/* Merges the log entry of a peer that has just sent the alert as firing. */
static inline void merge_entry_of_peer(const struct alert_slot *alert)
{
    const struct nflog_entry entry = { .timestamp = wall_now(),
                                       .firing = &alert->value->nflog_hash,
                                       .firing_count = 1 };
    struct nflog *peer_log = nflog_new(/*retention_ms=*/HOUR_MS);
    const struct str record = write_log_entry(peer_log, entry);
    nflog_free(peer_log);

    nflog_replica(fixture.log).merge(fixture.log, wall_now(), record, 1, NULL, NULL);
}

static inline void peer_notifies(const struct alert_slot *alert)
{
    merge_entry_of_peer(alert);
    run_notifier_once();
}

/* ---- Life cycle ---- */

static inline void set_webhooks_count(size_t count)
{
    fixture.receiver.n = count;
}

/* Replaces the notifier with one that has these options and no peers. */
static inline void use_options(struct notify_options options)
{
    notifier_free(fixture.notifier);
    fixture.notifier =
        notifier_new(&options, fixture.alerts, fixture.silencer, fixture.log, &fixture.rng);
    SET_CLUSTER(.members = 1, .settled = true);
}
#define USE_OPTIONS(...) use_options((struct notify_options){ __VA_ARGS__ })

static inline int set_up(void **state)
{
    (void)state;
    fixture = (struct pipeline_fixture){ .now = { START_MS }, .last_error = "" };
    rng_seed(&fixture.rng, 1);
    arena_init(&fixture.arena, ARENA_NO_LIMIT);
    notify_out_init(&fixture.effects);
    fixture.alerts = alert_store_new(&(struct alert_store_options){ 0 });
    fixture.silences = silence_store_new(&(struct silence_options){ .retention_ms = HOUR_MS });
    fixture.silencer = silencer_new(fixture.silences, fixture.alerts);
    fixture.log = nflog_new(/*retention_ms=*/120 * HOUR_MS);

    for (uint32_t i = 0; i < ARRAY_LEN(fixture.webhooks); i++)
        fixture.webhooks[i] =
            (struct notify_integration){ .name = "webhook", .idx = i, .send_resolved = true };
    fixture.receiver =
        (struct notify_receiver){ .name = STR("team"), .v = fixture.webhooks, .n = 1 };
    fixture.receivers = (struct notify_receivers){ .v = &fixture.receiver,
                                                   .n = 1,
                                                   .external_url = STR("http://am") };
    refcount_init(&fixture.receivers.refs);

    fixture.flush_spec = (struct notify_flush_spec){
        .owner = &fixture,
        .receivers = &fixture.receivers,
        .group_key = STR("{}:{}"),
        .repeat_interval_ms = REPEAT_INTERVAL_MS,
        .timeout_ms = FLUSH_TIMEOUT_MS,
        .inhibitor = inhibitor_new(/*rules=*/NULL, 0, fixture.alerts),
    };
    USE_OPTIONS(.peer_timeout_ms = PEER_TIMEOUT_MS);
    return 0;
}

static inline int tear_down(void **state)
{
    (void)state;
    release_attempts();
    notifier_free(fixture.notifier);
    inhibitor_free(fixture.flush_spec.inhibitor);
    silencer_free(fixture.silencer);
    silence_store_free(fixture.silences);
    nflog_free(fixture.log);
    alert_store_free(fixture.alerts);
    notify_out_deinit(&fixture.effects);
    buf_deinit(&fixture.effects_text);
    arena_deinit(&fixture.arena);
    assert_int_equal(atomic_load(&fixture.receivers.refs.count), 1);
    return 0;
}

/* Starts again with a new notifier at time 0, for the next case of a table. */
static inline void reset_fixture(void)
{
    tear_down(NULL);
    set_up(NULL);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

#endif
