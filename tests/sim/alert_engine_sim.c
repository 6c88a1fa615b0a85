/* Simulates one alert engine on a disk that fills up, fails, hangs and loses power. The process is
 * killed, stopped and restarted at random times.
 *
 *      alert_engine_sim [--seeds N] [--seed S]
 *
 * Clients create, edit and expire silences and post alerts. The checks are:
 *
 * - responses: Every request gets a response within 5 s, regardless of the disk.
 * - silences: No request fails because of the disk, and each change takes effect at once. It
 *   survives every power failure once it is confirmed without a warning, or once the built-in alert
 *   has ended. A warning is given only during or just after a disk fault.
 * - alerts: Acknowledged alerts survive a process crash. A power failure loses at most the last
 *   second. On a small volume, that does not apply while the engine reports that they do not fit.
 * - recovery: After the disk recovers, the engine reports no fault.
 * - notifications: Restarts and reloads cause no duplicates, and every change is sent in time.
 *
 * The seed determines the whole run. The program prints it and, on failure, how to replay it. */
#include "base/mem.h"
#include "base/num.h"
#include "engine/engine.h"
#include "lib/alert_fixture.h"
#include "lib/memfs.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    CALLS_MAX = 48,
    SILENCES_MAX = 400,
    ALERTS = 12,
    JOBS_MAX = 8,
    RESPONSE_MS_MAX = 5000,

    GROUP_INTERVAL_MS = 10000,
    SLACK_MS = 1500,
    SYNCED_AFTER_MS = 2500, /* A healthy disk has synced a write after this time. */
    EXPIRED = -1,
};

#define HOUR_MS 3600000LL

/* A request together with the memory that it points to. */
struct call {
    struct engine_request request;
    bool is_pending;
    int64_t since_ms;
    int number; /* Identifies the write; stored in the comment or annotation. */
    struct err err;
    char id[SILENCE_ID_TEXT], id_out[SILENCE_ID_TEXT], comment[24];
    struct silence_spec silence;
    struct matcher matcher;
    struct matchers set;
    size_t alert;
    struct alert_spec spec;
    struct label labels[2], annotation;
};

/* A silence that was created. Its changes are identified by the numbers of their requests. */
struct expected_silence {
    char id[SILENCE_ID_TEXT];
    int version;                      /* The number in its comment, or EXPIRED. */
    int expired_by;                   /* The first request that expired it, or 0. */
    int last_confirmed, last_durable; /* With or without a warning, and known to be on the disk. */
};

struct expected_alert {
    char name[8], team[8];
    bool firing;

    /* The numbers of the alert's most recent writes. Only a synced one survives a power cut. */
    int last_posted, last_acknowledged, last_synced;

    /* Acknowledged during a disk fault, so it is only in memory until the disk recovers. */
    int last_in_memory;
    int64_t acknowledged_ms;
    int64_t since_ms;                        /* The time of the last state change. */
    int64_t down_ms;                         /* The downtime of the process since then. */
    bool notified_firing, notified_resolved; /* The state in the last notification. */

    /* It was resolved at a start since then, so its next incident is notified in any case. */
    bool may_reopen;
};

/* A notification attempt, which succeeds at at_ms. */
struct attempt {
    uint64_t id;
    int64_t at_ms;
};

struct sim {
    struct alert_engine *engine;
    struct memfs *disk;
    struct rng rng;
    uint64_t seed;
    int64_t now_ms;
    bool dead; /* The process has died, so effects are discarded. */

    /* The disk thread. */
    struct engine_job *jobs[JOBS_MAX];
    size_t jobs_count;
    bool is_blocked_in_sync;
    bool killed; /* The process was killed during a sync. */
    int64_t next_sync_duration_ms;
    int64_t fault_ends_ms; /* 0 while the disk is healthy. */
    int64_t healthy_since_ms;
    bool has_disk_faults;
    bool alert_is_due;       /* The built-in alert about an unusable disk. */
    uint64_t volume_bytes;   /* The size of a small volume, or 0 if it is not measured. */
    uint64_t capacity_bytes; /* What a fault leaves of it, or 0. */

    /* The requests of the clients, and the state that the responses have promised. */
    struct call calls[CALLS_MAX];
    struct expected_silence silences[SILENCES_MAX];
    size_t silences_count;
    int last_number;
    struct expected_alert alerts[ALERTS];
    struct attempt attempts[16];
    size_t attempts_count;

    /* The result of the run. */
    size_t log_lines, faults, starts;
    const char *failure;
    char detail[200];
    bool verbose;
};

static struct engine_time now(const struct sim *sim)
{
    return (struct engine_time){ { 1000 + sim->now_ms },
                                 wire_time_add_ms((struct wire_time){ ALERT_FIXTURE_EPOCH, 0 },
                                                  sim->now_ms) };
}

static void fail(struct sim *sim, const char *what, struct str detail)
{
    if (sim->failure)
        return;
    sim->failure = what;
    (void)snprintf(sim->detail, sizeof sim->detail, "at %lld ms: %.*s", (long long)sim->now_ms,
                   STR_ARG(detail));
}

static void trace(const struct sim *sim, const char *what, struct str detail, int number)
{
    if (sim->verbose)
        printf("%8lld %s %.*s %d\n", (long long)sim->now_ms, what, STR_ARG(detail), number);
}

static bool one_in(struct sim *sim, uint64_t n)
{
    return rng_below(&sim->rng, n) == 0;
}

/* ---- Expected state ---- */

static bool has_silence_id(const struct call *call)
{
    return call->id[0] != '\0';
}

static struct expected_silence *find_expected_silence(struct sim *sim, struct str id)
{
    for (size_t i = 0; i < sim->silences_count; i++)
        if (str_eq(str_of(sim->silences[i].id, SILENCE_ID_TEXT), id))
            return &sim->silences[i];
    return NULL;
}

static void expect_silence(struct sim *sim, struct str id, int version, int number)
{
    struct expected_silence *expected = find_expected_silence(sim, id);
    if (!expected) {
        ASSERT(sim->silences_count < SILENCES_MAX);
        expected = &sim->silences[sim->silences_count++];
        *expected = (struct expected_silence){ 0 };
        memcpy(expected->id, id.p, SILENCE_ID_TEXT);
    }
    expected->version = version;
    if (version != EXPIRED)
        expected->expired_by = 0;
    else if (!expected->expired_by)
        expected->expired_by = number;
}

/* Returns the number of the request that wrote the silence, which is its comment, or EXPIRED. */
static int version_of(const struct silence *silence, struct wire_time time)
{
    int64_t number = 0;
    if (silence_state_at(silence, time) == SILENCE_EXPIRED)
        return EXPIRED;
    return num_parse_i64(silence->comment, 10, &number) ? (int)number : 0;
}

/* Returns the version of a stored silence, or 0 if it does not exist. */
static int stored_version(struct sim *sim, const struct expected_silence *expected)
{
    const struct silence *silence = silence_store_get(alert_engine_silences(sim->engine),
                                                      str_of(expected->id, SILENCE_ID_TEXT));

    /* A silence is still active at its end time. */
    return silence ? version_of(silence, wire_time_add_ms(now(sim).wall, 1)) : 0;
}

/* Checks that the store holds exactly the expected silences. */
static void check_silences(struct sim *sim)
{
    for (size_t i = 0; i < sim->silences_count; i++)
        if (stored_version(sim, &sim->silences[i]) != sim->silences[i].version)
            fail(sim, "a silence is not as requested",
                 str_of(sim->silences[i].id, SILENCE_ID_TEXT));
    if (silence_store_count(alert_engine_silences(sim->engine)) != sim->silences_count)
        fail(sim, "a silence exists that was not requested", STR_EMPTY);
}

/* Checks after a start that each silence is at least as new as its last durable change, and expects
 * the restored versions from then on. */
static void check_restored_silences(struct sim *sim)
{
    size_t kept = 0;
    for (size_t i = 0; i < sim->silences_count; i++) {
        struct expected_silence silence = sim->silences[i];
        silence.version = stored_version(sim, &silence);
        const int number = silence.version == EXPIRED ? silence.expired_by : silence.version;
        if (number < silence.last_durable)
            fail(sim, "a confirmed change is lost", str_of(silence.id, SILENCE_ID_TEXT));

        silence.last_confirmed = silence.last_durable = number;
        if (silence.version != EXPIRED)
            silence.expired_by = 0;
        if (number)
            sim->silences[kept++] = silence;
    }
    sim->silences_count = kept;
    check_silences(sim);
}

/* Checks after a start that each alert is at least as new as the last write that had to survive. */
static void check_alerts(struct sim *sim, bool power_cut)
{
    for (size_t i = 0; i < ALERTS; i++) {
        struct expected_alert *alert = &sim->alerts[i];
        struct label labels[] = { { STR("alertname"), str_c(alert->name) },
                                  { STR("team"), str_c(alert->team) } };
        struct alert_slot *slot = alert_store_get(alert_engine_alerts(sim->engine),
                                                  labels_fingerprint((struct labels){ labels, 2 }));
        int64_t stored_number = 0;
        struct label annotation;
        if (slot) {
            struct alert_walk walk = alert_walk_annotations(slot->value);
            if (alert_walk_next(&walk, &annotation) &&
                !num_parse_i64(annotation.value, 10, &stored_number))
                stored_number = 0;
        }

        /* A small volume need not keep an alert whose resolution has been delivered. */
        const bool is_finished = !alert->firing && alert->notified_resolved;
        const bool was_omitted = !slot && sim->volume_bytes && is_finished;
        const int required_number = power_cut ? alert->last_synced : alert->last_acknowledged;
        if (stored_number < required_number && !was_omitted)
            fail(sim, "an acknowledged alert is lost", str_c(alert->name));
        alert->last_acknowledged = alert->last_synced = alert->last_in_memory = (int)stored_number;

        /* The next post must change the restored state, because a re-send is written later. */
        if (sim->has_disk_faults && stored_number < alert->last_posted)
            alert->firing = slot && alert_slot_state(slot, now(sim).wall) == ALERT_FIRING;
    }
}

/* ---- Responses ---- */

/* Records that a request has confirmed the change of a silence. */
static void confirm_silence(struct sim *sim, const char id[SILENCE_ID_TEXT],
                            const struct call *call)
{
    struct expected_silence *expected = find_expected_silence(sim, str_of(id, SILENCE_ID_TEXT));
    expected->last_confirmed = call->number;
    if (expected->expired_by && expected->expired_by < call->number) {
        /* A repeated expiry confirms the first one. An update leaves an expired silence alone. */
        expected->last_confirmed = expected->expired_by;
        if (call->request.kind == ENGINE_SET_SILENCE)
            return;
    }
    if (!call->request.is_unsaved)
        expected->last_durable = expected->last_confirmed;
}

/* Marks an alert as synced if it was written long enough ago and the disk has been healthy since.
 */
static void mark_synced_if_old(const struct sim *sim, struct expected_alert *alert)
{
    if (sim->now_ms - alert->acknowledged_ms > SYNCED_AFTER_MS &&
        sim->healthy_since_ms < alert->acknowledged_ms && !sim->fault_ends_ms)
        alert->last_synced = alert->last_acknowledged;
}

/* Updates the expected state with the outcome of a request. */
static void on_response(struct sim *sim, struct call *call)
{
    call->is_pending = false;
    if (sim->dead)
        return;
    trace(sim, call->request.ok ? "acknowledged" : "refused",
          call->request.ok ? STR_EMPTY : err_text(&call->err), call->number);
    if (sim->now_ms - call->since_ms > RESPONSE_MS_MAX)
        fail(sim, "a response was late", str_c(call->comment));

    if (call->request.kind == ENGINE_PUT_ALERTS) {
        struct expected_alert *alert = &sim->alerts[call->alert];
        if (alert_engine_disk_error(sim->engine).n) {
            alert->last_in_memory = call->number;
            return;
        }
        mark_synced_if_old(sim, alert);
        alert->last_acknowledged = call->number;
        alert->acknowledged_ms = sim->now_ms;
        return;
    }

    if (!call->request.ok) {
        fail(sim, "a silence request is rejected", err_text(&call->err));
        return;
    }

    const bool is_healthy = !sim->fault_ends_ms && sim->now_ms - sim->healthy_since_ms > 3000;
    if (call->request.is_unsaved && (is_healthy || !sim->has_disk_faults))
        fail(sim, "a healthy disk causes a warning", str_c(call->comment));
    if (has_silence_id(call))
        confirm_silence(sim, call->id, call);
    if (call->request.kind == ENGINE_SET_SILENCE)
        confirm_silence(sim, call->id_out, call);
}

/* ---- Notifications ---- */

static struct expected_alert *find_expected_alert(struct sim *sim, struct str name)
{
    for (size_t i = 0; i < ALERTS; i++)
        if (str_eq(str_c(sim->alerts[i].name), name))
            return &sim->alerts[i];
    return NULL;
}

/* Checks that a notification contains a change, and schedules its success 3 ms later. */
static void record_attempt(struct sim *sim, const struct notify_attempt *attempt)
{
    bool has_change = false;
    /* A power failure may lose the notification log entries of its last second. */
    const bool forbids_duplicates = !sim->has_disk_faults || sim->starts == 1;
    for (size_t i = 0; i < attempt->notification->alerts_count; i++) {
        const struct notification_alert *listed = &attempt->notification->alerts[i];
        struct expected_alert *alert =
            find_expected_alert(sim, alert_label_value(listed->alert, STR("alertname")));
        trace(sim, listed->resolved ? "heard resolved" : "heard firing", str_c(alert->name),
              (int)attempt->number);
        if (forbids_duplicates && listed->resolved && alert->notified_resolved)
            fail(sim, "a resolved alert is notified again", str_c(alert->name));
        if (listed->resolved)
            has_change |= !alert->notified_resolved;
        else
            has_change |= !alert->notified_firing || alert->may_reopen;
        alert->may_reopen = false;
        alert->notified_resolved = listed->resolved;
        alert->notified_firing = !listed->resolved;
    }
    if (forbids_duplicates && !has_change)
        fail(sim, "a notification is a duplicate", attempt->notification->group_key);

    ASSERT(sim->attempts_count < ARRAY_LEN(sim->attempts));
    sim->attempts[sim->attempts_count++] = (struct attempt){ attempt->id, sim->now_ms + 3 };
    notification_release(attempt->notification);
    notify_receivers_release(attempt->receivers);
}

/* Checks that each alert's last change was notified within the group interval, plus the downtime of
 * the process and some slack. */
static void check_notified(struct sim *sim)
{
    for (size_t i = 0; i < ALERTS; i++) {
        const struct expected_alert *alert = &sim->alerts[i];
        bool notified = alert->firing ? alert->notified_firing : !alert->notified_firing;
        if (alert->last_posted && !notified &&
            sim->now_ms - alert->since_ms > GROUP_INTERVAL_MS + alert->down_ms + SLACK_MS)
            fail(sim, "a change is notified late, or never", str_c(alert->name));
    }
}

/* ---- Effects ---- */

/* Handles the engine's pending output, as the server would. Checks that it broadcasts as many
 * silences as it applies, and that the store then matches the expected state. */
static void perform_effects(struct sim *sim)
{
    struct engine_output *out = alert_engine_output(sim->engine);
    size_t changed = 0, broadcast = 0;
    for (size_t i = 0; i < out->notify.n; i++)
        if (out->notify.v[i].kind == NOTIFY_ATTEMPT)
            record_attempt(sim, &out->notify.v[i].attempt);
    for (size_t i = 0; i < out->n; i++) {
        struct engine_effect *effect = &out->v[i];
        switch (effect->kind) {
        case ENGINE_EFFECT_RESPONSE:
            on_response(sim, container_of(effect->request, struct call, request));
            break;
        case ENGINE_EFFECT_BROADCAST:
            broadcast += str_eq(effect->key, STR("sil"));
            break;
        case ENGINE_EFFECT_DISK_JOB:
            ASSERT(sim->jobs_count < JOBS_MAX);
            sim->jobs[sim->jobs_count++] = effect->job;
            break;
        case ENGINE_EFFECT_SILENCE:
            changed++;
            break;
        case ENGINE_EFFECT_LOG:
            trace(sim, effect->text,
                  effect->fields_count && effect->fields[0].kind == LOG_KIND_STR
                      ? effect->fields[0].u.s
                      : STR_EMPTY,
                  0);
            sim->log_lines++;
            break;
        case ENGINE_EFFECT_ALERT:
        case ENGINE_EFFECT_RELAY:
            break;
        }
    }
    if (changed != broadcast)
        fail(sim, "the broadcast silences differ from the applied ones", STR_EMPTY);
    alert_engine_output_reset(sim->engine);
    if (changed && !sim->dead)
        check_silences(sim);
}

static void end_loop_iteration(struct sim *sim)
{
    perform_effects(sim);
    alert_engine_flush(sim->engine, now(sim));
    perform_effects(sim);
    alert_engine_check(sim->engine);

    const bool alert_was_due = sim->alert_is_due;
    sim->alert_is_due = alert_engine_disk_alert_is_due(sim->engine, now(sim).mono);
    for (size_t i = 0; alert_was_due && !sim->alert_is_due && i < sim->silences_count; i++)
        sim->silences[i].last_durable = sim->silences[i].last_confirmed;
}

/* ---- Time ---- */

/* Acts as the disk thread: runs the queued jobs in turn and reports their results to the engine. */
static void run_jobs(struct sim *sim)
{
    while (sim->jobs_count && !sim->is_blocked_in_sync && !sim->killed) {
        struct engine_job *job = sim->jobs[0];
        memmove(sim->jobs, sim->jobs + 1, --sim->jobs_count * sizeof *sim->jobs);
        if (engine_job_step(job)) { /* The job has further parts. */
            sim->jobs[sim->jobs_count++] = job;
            continue;
        }
        if (sim->killed) { /* kill_process() returns it to the engine. */
            sim->jobs[sim->jobs_count++] = job;
            return;
        }
        alert_engine_job_done(sim->engine, now(sim), job);
        end_loop_iteration(sim);
    }
}

static void complete_due_attempts(struct sim *sim)
{
    for (size_t i = 0; i < sim->attempts_count;) {
        if (sim->attempts[i].at_ms > sim->now_ms) {
            i++;
            continue;
        }
        const struct notify_result result = { .attempt = sim->attempts[i].id,
                                              .outcome = SEND_DONE,
                                              .seconds = 0.003 };
        sim->attempts[i] = sim->attempts[--sim->attempts_count];
        alert_engine_dispatch_event(
            sim->engine, now(sim),
            &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result });
        end_loop_iteration(sim);
    }
}

static void perform_random_request(struct sim *sim);

/* Runs all components for ms milliseconds. */
static void run_for_ms(struct sim *sim, int64_t ms)
{
    int64_t end = sim->now_ms + ms;
    while (sim->now_ms < end && !sim->failure && !sim->killed) {
        int64_t step = 1 + (int64_t)rng_below(&sim->rng, 20);
        sim->now_ms = sim->now_ms + step < end ? sim->now_ms + step : end;
        for (int i = 0; i < 50 && !mono_before(now(sim).mono, alert_engine_deadline(sim->engine));
             i++) {
            alert_engine_step(sim->engine, now(sim));
            end_loop_iteration(sim);
        }
        complete_due_attempts(sim);
        if (one_in(sim, 4))
            perform_random_request(sim);
        if (!one_in(sim, 5))
            run_jobs(sim);
        for (size_t i = 0; i < CALLS_MAX; i++)
            if (sim->calls[i].is_pending && sim->now_ms - sim->calls[i].since_ms > RESPONSE_MS_MAX)
                fail(sim, "a request has no response", str_c(sim->calls[i].comment));
    }
}

/* Keeps the other components running while the disk thread is blocked in a sync. */
static void on_sync(void *arg)
{
    struct sim *sim = arg;
    int64_t ms = sim->next_sync_duration_ms;
    if (ms == 0 || sim->is_blocked_in_sync || sim->dead)
        return;
    sim->next_sync_duration_ms = 0;
    sim->is_blocked_in_sync = true;
    run_for_ms(sim, ms);
    sim->is_blocked_in_sync = false;
    sim->killed = one_in(sim, 3);
    if (sim->killed)
        memfs_set_faults(sim->disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
}

/* ---- Client actions ---- */

/* Returns an unused call with the next number, or NULL if all are pending. */
static struct call *new_call(struct sim *sim)
{
    for (size_t i = 0; i < CALLS_MAX; i++)
        if (!sim->calls[i].is_pending) {
            struct call *call = &sim->calls[i];
            *call = (struct call){ .is_pending = true,
                                   .since_ms = sim->now_ms,
                                   .number = ++sim->last_number };
            (void)snprintf(call->comment, sizeof call->comment, "%d", call->number);
            call->request.err = &call->err;
            return call;
        }
    return NULL;
}

/* Expires a random silence, or else updates one or creates a new one. */
static void submit_silence(struct sim *sim, bool expire)
{
    struct call *call = new_call(sim);
    if (!call || sim->silences_count + CALLS_MAX >= SILENCES_MAX) {
        if (call)
            call->is_pending = false;
        return;
    }
    if (sim->silences_count && (expire || one_in(sim, 3)))
        memcpy(call->id, sim->silences[rng_below(&sim->rng, sim->silences_count)].id,
               SILENCE_ID_TEXT);
    if (expire && !has_silence_id(call)) {
        call->is_pending = false;
        return;
    }

    /* The matcher selects no alert. A change of its value replaces the silence. */
    struct str id = has_silence_id(call) ? str_of(call->id, SILENCE_ID_TEXT) : STR_EMPTY;
    call->matcher = (struct matcher){ .op = MATCH_EQ,
                                      .name = STR("never"),
                                      .value = one_in(sim, 5) ? STR("y") : STR("x") };
    call->set = (struct matchers){ &call->matcher, 1 };
    call->silence =
        (struct silence_spec){ .id = id,
                               .sets = &call->set,
                               .sets_count = 1,
                               .starts_at = WIRE_TIME_ZERO,
                               .ends_at = wire_time_add_ms(now(sim).wall, 100 * HOUR_MS),
                               .created_by = STR("me"),
                               .comment = str_c(call->comment) };
    const struct silence *before =
        id.n ? silence_store_get(alert_engine_silences(sim->engine), id) : NULL;
    if (before)
        call->silence.starts_at = before->starts_at;

    call->request.kind = expire ? ENGINE_EXPIRE_SILENCE : ENGINE_SET_SILENCE;
    call->request.silence = &call->silence;
    call->request.id = id;
    call->request.id_out = call->id_out;
    trace(sim, expire ? "expire" : "set", id, call->number);
    alert_engine_submit(sim->engine, now(sim), &call->request);

    /* An update that returns another ID has expired the old silence. */
    const struct str new_id = expire ? STR_EMPTY : str_of(call->id_out, SILENCE_ID_TEXT);
    if (id.n && !str_eq(id, new_id))
        expect_silence(sim, id, EXPIRED, call->number);
    if (new_id.n)
        expect_silence(sim, new_id, call->number, call->number);
    end_loop_iteration(sim);
}

/* Posts a resolved alert as firing, or the reverse. Its annotation has the number of the request,
 * which shows after a restart which write has survived. */
static void toggle_alert(struct sim *sim, size_t index)
{
    struct expected_alert *alert = &sim->alerts[index];
    struct call *call = new_call(sim);
    if (!call)
        return;

    alert->firing = !alert->firing;
    alert->since_ms = sim->now_ms;
    alert->down_ms = 0;
    alert->notified_resolved = false; /* Any update puts the alert back into its group. */
    alert->last_posted = call->number;

    call->alert = index;
    call->labels[0] = (struct label){ STR("alertname"), str_c(alert->name) };
    call->labels[1] = (struct label){ STR("team"), str_c(alert->team) };
    call->annotation = (struct label){ STR("n"), str_c(call->comment) };
    call->spec = (struct alert_spec){ .labels = { call->labels, 2 },
                                      .annotations = { &call->annotation, 1 },
                                      .generator_url = STR_EMPTY,
                                      .starts_at = wire_time_add_ms(now(sim).wall, -1),
                                      .updated_at = now(sim).wall,
                                      .ends_at = wire_time_add_ms(
                                          now(sim).wall, alert->firing ? 100 * HOUR_MS : 0) };

    call->request.kind = ENGINE_PUT_ALERTS;
    call->request.specs = &call->spec;
    call->request.specs_count = 1;
    trace(sim, alert->firing ? "fires" : "resolves", str_c(alert->name), call->number);
    alert_engine_submit(sim->engine, now(sim), &call->request);
    end_loop_iteration(sim);
}

static void perform_random_request(struct sim *sim)
{
    /* Of 12 calls, one expires a silence, three set one, and one may fire or resolve an alert. */
    switch (rng_below(&sim->rng, 12)) {
    case 0:
        submit_silence(sim, /*expire=*/true);
        return;
    case 1:
    case 2:
    case 3:
        submit_silence(sim, /*expire=*/false);
        return;
    case 4:
        if (one_in(sim, sim->has_disk_faults ? 20 : 5)) {
            size_t i = (size_t)rng_below(&sim->rng, ALERTS);
            toggle_alert(sim, i);
        }
        return;
    default:
        return;
    }
}

/* ---- Disk and process faults ---- */

/* Starts a fault of 1 to 11 s: a nearly full disk, failing writes, a failing sync or a slow
 * sync. */
static void break_disk(struct sim *sim)
{
    struct memfs_faults faults = { 0 };
    sim->faults++;
    switch (rng_below(&sim->rng, 4)) {
    case 0:
        faults.capacity_bytes = memfs_bytes(sim->disk) + 1 + rng_below(&sim->rng, 300);
        sim->capacity_bytes = faults.capacity_bytes;
        break;
    case 1:
        faults.fail_write_at = 1 + rng_below(&sim->rng, 5);
        faults.fail_write_keep = (size_t)rng_below(&sim->rng, 200);
        faults.fail_writes = 1 + rng_below(&sim->rng, 10);
        break;
    case 2:
        faults.fail_sync_at = 1 + rng_below(&sim->rng, 5);
        break;
    default:
        sim->next_sync_duration_ms = 200 + (int64_t)rng_below(&sim->rng, 12000);
        break;
    }
    trace(sim, "the disk breaks", STR_EMPTY, (int)sim->next_sync_duration_ms);
    memfs_set_faults(sim->disk, &faults);
    sim->fault_ends_ms = sim->now_ms + 1000 + (int64_t)rng_below(&sim->rng, 10000);
}

static void repair_disk(struct sim *sim)
{
    trace(sim, "the disk is well", STR_EMPTY, 0);
    memfs_set_faults(sim->disk, NULL);
    sim->next_sync_duration_ms = 0;
    sim->fault_ends_ms = 0;
    sim->capacity_bytes = 0;
    sim->healthy_since_ms = sim->now_ms;
}

static void configure(struct sim *sim)
{
    struct dispatch_config config =
        alert_fixture_read("route: {receiver: r, group_by: [team], group_wait: 8s, group_interval: "
                           "10s, repeat_interval: 100h}\n"
                           "receivers: [{name: r, webhook_configs: [{url: 'http://x'}]}]\n");
    alert_engine_dispatch_event(
        sim->engine, now(sim),
        &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = &config });
    end_loop_iteration(sim);
    route_tree_release(config.routes);
    notify_receivers_release(config.receivers);
}

/* The running simulation. It is global because measure_free() has no context argument. */
static struct sim current_sim;

static bool measure_free(struct str dir, uint64_t *free_bytes)
{
    (void)dir;
    const struct sim *sim = &current_sim;
    const uint64_t size = sim->capacity_bytes ? sim->capacity_bytes : sim->volume_bytes;
    const uint64_t used = memfs_bytes(sim->disk);
    *free_bytes = size > used ? size - used : 0;
    return true;
}

static bool alerts_exceed_volume(struct sim *sim)
{
    return sim->volume_bytes &&
           gauge_get(&alert_engine_stats(sim->engine)->alerts_memory_only) != 0;
}

/* Starts the engine with random options, and checks the state that it restores. power_cut is true
 * if the previous process ended with a power failure. */
static void start_process(struct sim *sim, bool power_cut)
{
    struct alert_engine_options options = {
        .silences = { .retention_ms = 120 * HOUR_MS },
        .retention_ms = 120 * HOUR_MS,
        .maintenance_ms = 50 + (int64_t)rng_below(&sim->rng, one_in(sim, 2) ? 400 : 20000),
        .alerts_gc_ms = 1800000,
        .clustered = true,
        .measure_free = sim->volume_bytes ? measure_free : NULL,
        .reserve_bytes = one_in(sim, 2) ? 2000 : 0,
        .failure_buffer_bytes_max = one_in(sim, 2) ? 500 : 0
    };
    struct err err = { 0 };
    rng_seed(&options.rng, rng_u64(&sim->rng));
    rng_seed(&options.dispatch.rng, rng_u64(&sim->rng));
    sim->dead = false;
    sim->engine = alert_engine_new(&options, now(sim).mono);
    struct storage_lock *lock = storage_lock_new(memfs_fs(sim->disk), STR("data"), STR("me"));
    const bool has_lock = storage_lock_acquire(lock, &err);
    alert_engine_open(sim->engine, lock, has_lock ? NULL : &err, now(sim));

    sim->starts++;
    for (size_t i = 0; i < ALERTS; i++)
        sim->alerts[i].may_reopen |= !sim->alerts[i].firing;
    perform_effects(sim);
    check_restored_silences(sim);
    check_alerts(sim, power_cut);

    const struct sender_members alone = { 0 };
    alert_engine_dispatch_event(
        sim->engine, now(sim),
        &(struct dispatch_event){ .kind = DISPATCH_PEERS, .members = &alone, .settled = true });
    configure(sim);
}

/* Kills the process. The disk has completed only a prefix of the pending operations. */
static void kill_process(struct sim *sim, bool power_cut)
{
    struct memfs_faults faults = { .stop_after_ops = 1 + rng_below(&sim->rng, 12) };
    trace(sim, power_cut ? "power cut" : "kill -9", STR_EMPTY, (int)faults.stop_after_ops);
    for (size_t i = 0; i < ALERTS; i++)
        mark_synced_if_old(sim, &sim->alerts[i]);

    sim->dead = true;
    /* UINT64_MAX stops the disk at once. The jobs still run, so that the engine can free them. */
    memfs_set_faults(sim->disk, one_in(sim, 3)
                                    ? &(struct memfs_faults){ .stop_after_ops = UINT64_MAX }
                                    : &faults);
    for (size_t i = 0; i < sim->jobs_count; i++) {
        while (engine_job_step(sim->jobs[i]))
            continue;
        alert_engine_job_done(sim->engine, now(sim), sim->jobs[i]);
    }
    alert_engine_complete_pending(sim->engine);
    perform_effects(sim);
    if (alerts_exceed_volume(sim))
        for (size_t i = 0; i < ALERTS; i++)
            sim->alerts[i].last_acknowledged = sim->alerts[i].last_synced = 0;
    sim->jobs_count = sim->attempts_count = 0;
    alert_engine_free(sim->engine);
    sim->engine = NULL;
    sim->killed = false;
    memfs_set_faults(sim->disk, NULL);
    if (power_cut)
        memfs_crash(sim->disk, &sim->rng);
}

/* Shuts the engine down cleanly, which must take at most 10 simulated seconds, and frees it. */
static void stop_process(struct sim *sim)
{
    trace(sim, "stop", STR_EMPTY, 0);
    alert_engine_dispatch_event(sim->engine, now(sim),
                                &(struct dispatch_event){ .kind = DISPATCH_STOP });
    end_loop_iteration(sim);
    complete_due_attempts(sim);
    alert_engine_stop(sim->engine, now(sim));
    end_loop_iteration(sim);
    for (int i = 0; i < 10000 && !alert_engine_is_done(sim->engine); i++) {
        sim->now_ms++;
        alert_engine_step(sim->engine, now(sim));
        end_loop_iteration(sim);
        run_jobs(sim);
    }
    if (!alert_engine_is_done(sim->engine))
        fail(sim, "the engine does not stop", STR_EMPTY);
    alert_engine_complete_pending(sim->engine);
    perform_effects(sim);
    kill_process(sim, /*power_cut=*/false);
}

/* Ends the process by a shutdown, a kill or a power failure, and starts it again up to 3 s later on
 * a healthy disk. */
static void restart_process(struct sim *sim)
{
    bool power_cut = sim->has_disk_faults && one_in(sim, 3);
    int64_t began_ms = sim->now_ms;
    while (sim->attempts_count &&
           !sim->killed) { /* Attempts in flight at a kill may be repeated. */
        sim->now_ms++;
        complete_due_attempts(sim);
        run_jobs(sim);
    }

    /* Wait until the notification log entry is written. A group can flush meanwhile, and the wait
     * then starts again after that attempt. */
    for (int quiet_ms = 0; quiet_ms < 20 && !sim->has_disk_faults;) {
        sim->now_ms++;
        end_loop_iteration(sim);
        quiet_ms = sim->attempts_count ? 0 : quiet_ms + 1;
        complete_due_attempts(sim);
        run_jobs(sim);
    }

    if (!sim->has_disk_faults && one_in(sim, 3))
        stop_process(sim);
    else
        kill_process(sim, power_cut);
    sim->now_ms += 1 + (int64_t)rng_below(&sim->rng, 3000);
    for (size_t i = 0; i < ALERTS; i++)
        sim->alerts[i].down_ms += sim->now_ms - began_ms;
    repair_disk(sim);
    if (!sim->failure)
        start_process(sim, power_cut);
}

/* Checks that the engine has recovered. The alerts that it held in memory then count as written. */
static void check_recovered(struct sim *sim)
{
    if (alerts_exceed_volume(sim))
        return;
    if (alert_engine_disk_error(sim->engine).n)
        fail(sim, "the disk has recovered, but the engine still reports an error",
             alert_engine_disk_error(sim->engine));
    for (size_t i = 0; i < ALERTS; i++) {
        struct expected_alert *alert = &sim->alerts[i];
        if (alert->last_in_memory > alert->last_acknowledged) {
            alert->last_acknowledged = alert->last_in_memory;
            alert->acknowledged_ms = sim->now_ms;
        }
    }
}

/* Runs one seed: 60 rounds of 500 ms of client requests, with random restarts between them. Half of
 * the seeds inject disk faults, and the others reload and check the timing of notifications.
 * Returns true if all checks pass. */
static bool simulate(uint64_t seed, bool verbose)
{
    struct sim *sim = &current_sim;
    memset(sim, 0, sizeof *sim);
    sim->seed = seed;
    sim->verbose = verbose;
    rng_seed(&sim->rng, seed);
    sim->has_disk_faults = one_in(sim, 2);
    if (sim->has_disk_faults && seed % 3 == 0)
        sim->volume_bytes = 30000 + rng_below(&sim->rng, 200000);
    sim->disk = memfs_new();
    memfs_on_sync(sim->disk, on_sync, sim);
    for (size_t i = 0; i < ALERTS; i++) {
        (void)snprintf(sim->alerts[i].name, sizeof sim->alerts[i].name, "A%zu", i);
        (void)snprintf(sim->alerts[i].team, sizeof sim->alerts[i].team, "t%zu", i % 3);
    }
    start_process(sim, /*power_cut=*/false);
    for (int i = 0; i < 60 && !sim->failure; i++) {
        run_for_ms(sim, 500);
        if (sim->failure)
            break;
        if (sim->killed) {
            restart_process(sim);
            continue;
        }

        if (sim->has_disk_faults && !sim->fault_ends_ms && one_in(sim, 6))
            break_disk(sim);
        else if (sim->fault_ends_ms && sim->now_ms > sim->fault_ends_ms)
            repair_disk(sim);
        else if (!sim->fault_ends_ms && sim->now_ms - sim->healthy_since_ms > 3000)
            check_recovered(sim);
        if (!sim->has_disk_faults)
            check_notified(sim);
        if (!sim->failure && one_in(sim, 15))
            restart_process(sim);
        else if (!sim->failure && !sim->has_disk_faults && one_in(sim, 25))
            configure(sim);
    }

    if (sim->failure || verbose)
        printf("seed=0x%llx %s %s (%d asks, %zu starts, %zu faults, %zu lines)\n",
               (unsigned long long)seed, sim->failure ? sim->failure : "passed", sim->detail,
               sim->last_number, sim->starts, sim->faults, sim->log_lines);
    bool ok = !sim->failure;
    repair_disk(sim);
    if (sim->engine)
        kill_process(sim, /*power_cut=*/false);
    memfs_free(sim->disk);
    return ok;
}

int main(int argc, char **argv)
{
    uint64_t seeds = 200, first = 1, passed = 0, failed = 0;
    bool has_seed = false;
    for (int i = 1; i + 1 < argc; i += 2) {
        uint64_t value;
        if (!num_parse_u64(str_c(argv[i + 1]), 0, &value)) {
            (void)fprintf(stderr, "usage: alert_engine_sim [--seeds N] [--seed S]\n");
            return 2;
        }
        if (strcmp(argv[i], "--seeds") == 0)
            seeds = value;
        else if (strcmp(argv[i], "--seed") == 0) {
            first = value;
            has_seed = true;
        }
    }
    if (has_seed && argc == 3)
        seeds = 1;
    printf("seed=0x%llx\n", (unsigned long long)first);
    for (uint64_t i = 0; i < seeds; i++) {
        if (simulate(first + i, seeds == 1)) {
            passed++;
            continue;
        }
        printf("replay: alert_engine_sim --seed 0x%llx\n", (unsigned long long)(first + i));
        if (++failed >= 10)
            break;
    }
    printf("%llu passed, %llu failed\n", (unsigned long long)passed, (unsigned long long)failed);
    return failed ? 1 : 0;
}
