/* A fixture that runs one alert engine on an in-memory file system, with a clock that jumps from
 * deadline to deadline. Times are milliseconds since the start of the test.
 *
 * The engine's effects are recorded as lines of text, which EXPECT_EFFECTS() compares. A disk job
 * is recorded when the engine posts it, not when it completes. */
#ifndef TOCSIN_TESTS_UNIT_DISPATCH_ENGINE_ENGINE_FIXTURE_H
#define TOCSIN_TESTS_UNIT_DISPATCH_ENGINE_ENGINE_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "dispatch/route_config.h"
#include "engine/engine.h"
#include "lib/alert_records.h"
#include "lib/memfs.h"

enum {
    MINUTE_MS = 60000,
    HOUR_MS = 60 * MINUTE_MS,
    MAINTENANCE_MS = 1000000,
    RETENTION_MS = 1000000,
    GROUP_WAIT_MS = 30000, /* The route has Alertmanager's default timing. */
    GROUP_INTERVAL_MS = 5 * MINUTE_MS,
    MONO_START_MS = 1000, /* The monotonic clock at the start of a test. */
};

/* The layout and the types of journal frames, from docs/developers/formats/journal.md. */
enum { FRAME_TYPE_OFFSET = 8, FRAME_HEADER_BYTES = 9 };
enum frame_type {
    FRAME_SILENCE = 1,
    FRAME_NFLOG,
    FRAME_ALERT_METADATA,
    FRAME_GROUP_TIMERS,
    FRAME_TEST_PADDING,
    FRAME_ALERTS,
    FRAME_UNKNOWN,
};

/* The gossip keys of silences and of the notification log. */
#define SILENCES_KEY "sil"
#define NFLOG_KEY    "nfl"

struct engine_fixture {
    struct memfs *disk;
    struct alert_engine_options options; /* A test may change them before start_engine(). */
    struct dispatch_config config;       /* A test may change it before configure_route(). */
    struct alert_engine *engine;
    int64_t now_ms;

    struct engine_job *jobs[ENGINE_JOB_KINDS]; /* The outstanding disk jobs, oldest first. */
    size_t jobs_count;
    uint64_t attempt; /* The ID of the notification attempt that awaits its result, or 0. */
    size_t next_nflog_group;

    /* What the engine has done so far. */
    size_t responses, broadcasts, steps;
    struct buf effects;
    struct buf log;            /* The log messages without their fields, one on each line. */
    struct buf last_broadcast; /* The last message that was broadcast or relayed. */

    struct arena arena; /* Holds the requests and other inputs until the test ends. */
};

/* The fixture on which all functions of this file operate. */
static struct engine_fixture *fixture;

static inline struct wire_time wall_time_at_ms(int64_t ms)
{
    const struct wire_time start_of_2026 = { 1767225600, 0 };
    return wire_time_add_ms(start_of_2026, ms);
}

static inline struct engine_time now(void)
{
    return (struct engine_time){ .mono = { MONO_START_MS + fixture->now_ms },
                                 .wall = wall_time_at_ms(fixture->now_ms) };
}

/* ---- Recording effects ---- */

static inline void clear_effects(void)
{
    buf_reset(&fixture->effects);
}

/* Compare the effects since the previous expectation or clear_effects(). */
#define EXPECT_EFFECTS(lines)                                                                      \
    (assert_string_equal(buf_view(&fixture->effects).p, lines), clear_effects())
#define EXPECT_NO_EFFECTS() EXPECT_EFFECTS("")

static inline bool effects_contain(const char *text)
{
    return str_contains(buf_view(&fixture->effects), str_c(text));
}

/* Returns a description of what the first of the journal frames contains. */
static inline const char *describe_frame(struct str frames)
{
    static const char *const names[] = { [FRAME_SILENCE] = "silence",
                                         [FRAME_NFLOG] = "nflog entry",
                                         [FRAME_GROUP_TIMERS] = "group timers",
                                         [FRAME_TEST_PADDING] = "test padding",
                                         [FRAME_ALERTS] = "alerts" };
    static const char *const metadata_names[] = {
        [ALERT_RECORD_SAVED] = "timestamp", [ALERT_RECORD_NOTIFIED] = "notified markers"
    };
    const uint8_t type = (uint8_t)frames.p[FRAME_TYPE_OFFSET];
    if (type == FRAME_ALERT_METADATA)
        return metadata_names[(uint8_t)frames.p[FRAME_HEADER_BYTES]];
    return names[type];
}

/* Appends a description such as "journal write and sync: alerts, 2 x silence". */
static inline void describe_disk_job(struct buf *out, const struct engine_job *job)
{
    if (job->kind == ENGINE_JOB_ATTACH) {
        buf_c(out, "lock and read");
        return;
    }
    if (job->kind != ENGINE_JOB_WRITE) {
        buf_c(out, job->kind == ENGINE_JOB_SYNC ? "journal sync" : "snapshot write");
        return;
    }

    buf_c(out, job->sync ? "journal write and sync: " : "journal write: ");
    struct str frames = buf_view(&job->batch.bytes);
    while (frames.n) {
        const char *name = describe_frame(frames);
        size_t repeats = 0;
        while (frames.n && describe_frame(frames) == name) {
            frames = str_from(frames, FRAME_HEADER_BYTES + get_le32(frames.p));
            repeats++;
        }
        if (repeats > 1)
            buf_printf(out, "%zu x ", repeats);
        buf_printf(out, "%s%s", name, frames.n ? ", " : "");
    }
}

static inline void describe_log_line(struct buf *out, const struct engine_effect *effect)
{
    static const char *const levels[] = { "DEBUG", "INFO", "WARN", "ERROR" };
    buf_printf(out, "log %s: %s", levels[effect->level], effect->text);
    for (size_t i = 0; i < effect->fields_count; i++) {
        const struct log_field *field = &effect->fields[i];
        if (field->kind == LOG_KIND_STR)
            buf_printf(out, " %s=%.*s", field->key, STR_ARG(field->u.s));
        else if (field->kind == LOG_KIND_F64)
            buf_printf(out, " %s=%g", field->key, field->u.f);
        else
            buf_printf(out, " %s=%lld", field->key, (long long)field->u.i);
    }
}

static inline void describe_alert_change(struct buf *out, const struct engine_effect *effect)
{
    buf_printf(out, "alert %.*s ", STR_ARG(alert_label_value(effect->alert, STR("instance"))));
    const int64_t ended_ms = effect->ended - wire_time_to_ms(wall_time_at_ms(0));
    if (effect->fires)
        buf_c(out, "fires");
    else
        buf_printf(out, "ended at %lld ms", (long long)ended_ms);
}

static inline const char *describe_gossip_key(struct str key)
{
    if (str_eq(key, STR(SILENCES_KEY)))
        return "silences";
    if (str_eq(key, STR(NFLOG_KEY)))
        return "nflog entries";
    assert_true(str_eq(key, STR("tocsin.alert")));
    return "alerts";
}

/* Records one effect as a line, and queues it if it is a disk job. */
static inline void record_effect(const struct engine_effect *effect)
{
    static const char *const silence_changes[] = { "created", "updated", "expired" };
    struct buf *out = &fixture->effects;
    buf_printf(out, "at %lld ms: ", (long long)fixture->now_ms);

    switch (effect->kind) {
    case ENGINE_EFFECT_RESPONSE:
        fixture->responses++;
        if (effect->request->ok)
            buf_c(out, effect->request->is_unsaved ? "request succeeds with a warning"
                                                   : "request succeeds");
        else
            buf_printf(out, "request fails: %s", effect->request->err->text);
        break;
    case ENGINE_EFFECT_BROADCAST:
    case ENGINE_EFFECT_RELAY:
        if (effect->kind == ENGINE_EFFECT_BROADCAST)
            fixture->broadcasts++;
        buf_reset(&fixture->last_broadcast);
        buf_str(&fixture->last_broadcast, effect->bytes);
        buf_c(out, effect->kind == ENGINE_EFFECT_RELAY ? "relay " : "broadcast ");
        buf_c(out, describe_gossip_key(effect->key));
        break;
    case ENGINE_EFFECT_DISK_JOB:
        assert_true(fixture->jobs_count < ENGINE_JOB_KINDS);
        fixture->jobs[fixture->jobs_count++] = effect->job;
        describe_disk_job(out, effect->job);
        break;
    case ENGINE_EFFECT_SILENCE:
        buf_printf(out, "silence %s", silence_changes[effect->change.kind]);
        break;
    case ENGINE_EFFECT_ALERT:
        describe_alert_change(out, effect);
        break;
    case ENGINE_EFFECT_LOG:
        buf_printf(&fixture->log, "%s\n", effect->text);
        describe_log_line(out, effect);
        break;
    }
    buf_byte(out, '\n');
}

/* Records a notification attempt, and ignores the other effects of the dispatcher. */
static inline void record_notify_effect(const struct notify_effect *effect)
{
    if (effect->kind != NOTIFY_ATTEMPT)
        return;
    buf_printf(&fixture->effects, "at %lld ms: notify %zu alert(s)\n", (long long)fixture->now_ms,
               effect->attempt.notification->alerts_count);
    fixture->attempt = effect->attempt.id;
    notification_release(effect->attempt.notification);
    notify_receivers_release(effect->attempt.receivers);
}

static inline void perform_effects(void)
{
    struct engine_output *output = alert_engine_output(fixture->engine);
    for (size_t i = 0; i < output->notify.n; i++)
        record_notify_effect(&output->notify.v[i]);
    for (size_t i = 0; i < output->n; i++)
        record_effect(&output->v[i]);
    alert_engine_output_reset(fixture->engine);
}

/* ---- Time and the disk ---- */

/* Does what the server's event loop does after an event. */
static inline void end_loop_iteration(void)
{
    perform_effects();
    alert_engine_flush(fixture->engine, now());
    alert_engine_check(fixture->engine);
    perform_effects();
}

static inline void send_dispatch_event(struct dispatch_event event)
{
    alert_engine_dispatch_event(fixture->engine, now(), &event);
    end_loop_iteration();
}

static inline void step_engine(void)
{
    fixture->steps++;
    alert_engine_step(fixture->engine, now());
    end_loop_iteration();
}

/* Performs the oldest disk job without reporting its completion to the engine. */
static inline struct engine_job *perform_disk_job(void)
{
    assert_true(fixture->jobs_count > 0);
    struct engine_job *job = fixture->jobs[0];
    fixture->jobs_count--;
    memmove(fixture->jobs, fixture->jobs + 1, fixture->jobs_count * sizeof(struct engine_job *));
    while (engine_job_step(job))
        continue;
    return job;
}

/* Performs the oldest disk job, if there is one, and reports its completion. */
static inline void complete_disk_job(void)
{
    if (fixture->jobs_count == 0)
        return;
    alert_engine_job_done(fixture->engine, now(), perform_disk_job());
    end_loop_iteration();
}

static inline int64_t next_step_ms(void)
{
    return alert_engine_deadline(fixture->engine).ms - MONO_START_MS;
}

static inline bool has_immediate_work(void)
{
    return next_step_ms() < 0;
}

enum test_disk { TEST_DISK_INSTANT, TEST_DISK_STALLED };

/* Runs the engine for duration_ms. Every notification succeeds at once. */
static inline void advance_time(int64_t duration_ms, enum test_disk disk)
{
    const int64_t end_ms = fixture->now_ms + duration_ms;
    for (int iterations = 0;; iterations++) {
        assert_true(iterations < 5000); /* Detects a busy loop. */
        if (fixture->attempt) {
            const struct notify_result result = { .attempt = fixture->attempt,
                                                  .outcome = SEND_DONE };
            fixture->attempt = 0;
            send_dispatch_event(
                (struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result });
        } else if (disk == TEST_DISK_INSTANT && fixture->jobs_count) {
            complete_disk_job();
        } else if (next_step_ms() <= end_ms) {
            fixture->now_ms = max_i64(fixture->now_ms, next_step_ms());
            step_engine();
        } else {
            break;
        }
    }
    fixture->now_ms = end_ms;
}

static inline void run_for_ms(int64_t duration_ms)
{
    advance_time(duration_ms, TEST_DISK_INSTANT);
}

static inline void run_until_ms(int64_t end_ms)
{
    run_for_ms(end_ms - fixture->now_ms);
}

static inline void finish_pending_work(void)
{
    run_for_ms(0);
}

/* Runs the engine while no disk job completes. */
static inline void stall_disk_for_ms(int64_t duration_ms)
{
    advance_time(duration_ms, TEST_DISK_STALLED);
}

static inline void limit_free_disk_bytes(uint64_t bytes)
{
    const struct memfs_faults faults = { .capacity_bytes = memfs_bytes(fixture->disk) + bytes };
    memfs_set_faults(fixture->disk, &faults);
}

static inline void fill_disk(void)
{
    limit_free_disk_bytes(0);
}

static inline void repair_disk(void)
{
    memfs_set_faults(fixture->disk, NULL);
}

static inline bool disk_alert_is_due(void)
{
    return alert_engine_disk_alert_is_due(fixture->engine, now().mono);
}

/* Has the effect of a power failure on the disk. */
static inline void lose_unsynced_data(void)
{
    memfs_crash(fixture->disk, NULL);
}

/* Returns the contents of a file, which must exist. */
static inline struct str file_contents(const char *path)
{
    struct buf file = { 0 };
    assert_true(memfs_get(fixture->disk, str_c(path), &file));
    return arena_str_take(&fixture->arena, &file);
}

/* ---- Lifecycle ---- */

/* Creates the fixture with an empty disk. The engine is not started yet. */
static inline int set_up_fixture(void **state)
{
    (void)state;
    fixture = MEM_NEW(struct engine_fixture);
    fixture->disk = memfs_new();
    fixture->options = (struct alert_engine_options){
        .silences = { .retention_ms = RETENTION_MS },
        .retention_ms = RETENTION_MS,
        .dispatch = { .peer_timeout_ms = 15000 },
        .maintenance_ms = MAINTENANCE_MS,
        .alerts_gc_ms = 2 * MAINTENANCE_MS,
        .clustered = true,
        .failure_buffer_bytes_max = 300,
    };
    rng_seed(&fixture->options.rng, 3);
    rng_seed(&fixture->options.dispatch.rng, 4);
    arena_init(&fixture->arena, ARENA_NO_LIMIT);
    return 0;
}

static inline int tear_down_fixture(void **state)
{
    (void)state;
    repair_disk();
    while (fixture->jobs_count)
        complete_disk_job();
    if (fixture->engine) {
        alert_engine_complete_pending(fixture->engine);
        perform_effects();
    }

    alert_engine_free(fixture->engine);
    memfs_free(fixture->disk);
    buf_deinit(&fixture->effects);
    buf_deinit(&fixture->log);
    buf_deinit(&fixture->last_broadcast);
    arena_deinit(&fixture->arena);
    mem_free(fixture);
    return 0;
}

#define ENGINE_TEST(test) cmocka_unit_test_setup_teardown(test, set_up_fixture, tear_down_fixture)

/* Starts over with a new fixture, for the next case of a test. */
static inline void reset_fixture(void)
{
    tear_down_fixture(NULL);
    set_up_fixture(NULL);
}

static inline void start_engine_in(const char *directory)
{
    struct err err = { 0 };
    struct storage_lock *lock =
        storage_lock_new(memfs_fs(fixture->disk), str_c(directory), STR("process 7 on here\n"));
    const bool has_lock = storage_lock_acquire(lock, &err);
    fixture->engine = alert_engine_new(&fixture->options, now().mono);
    alert_engine_open(fixture->engine, lock, has_lock ? NULL : &err, now());
    end_loop_iteration();
}

static inline void start_engine(void)
{
    start_engine_in("data/");
}

static inline void start_standalone_engine(void)
{
    fixture->options.clustered = false;
    start_engine();
}

/* Simulates a process crash. Unsynced data survives, and the next process has another seed. */
static inline void crash_engine(void)
{
    assert_int_equal(fixture->jobs_count, 0);
    alert_engine_free(fixture->engine);
    fixture->engine = NULL;
    clear_effects();
    rng_seed(&fixture->options.rng, 100 + memfs_ops(fixture->disk));
}

static inline void crash_and_restart_after_ms(int64_t downtime_ms)
{
    crash_engine();
    fixture->now_ms += downtime_ms;
    start_engine();
}

static inline void crash_and_restart(void)
{
    crash_and_restart_after_ms(0);
}

enum restore_source { FROM_JOURNAL, FROM_SNAPSHOT };

/* Restarts after a crash, which leaves a journal, or after a shutdown, which leaves a snapshot.
 * The old process first gets 2 ms to write its last batch. */
static inline void restart_engine(enum restore_source source, int64_t downtime_ms)
{
    if (source == FROM_SNAPSHOT)
        alert_engine_stop(fixture->engine, now());
    run_for_ms(2);
    crash_and_restart_after_ms(downtime_ms);
}

/* ---- Configuration ---- */

/* Gives fixture->config one route to a webhook, with a group for each `instance`. The caller
 * releases the routes. */
static inline void compile_config(void)
{
    static const struct notify_integration webhook = { .name = "webhook", .send_resolved = true };
    static const struct notify_receiver receiver = { .name = STR_INIT("r"), .v = &webhook, .n = 1 };
    static struct notify_receivers receivers = { .refs = { 1 }, .v = &receiver, .n = 1 };
    static const struct str group_by = STR_INIT("instance");
    const struct route_config root = { .receiver = receiver.name,
                                       .group_by_labels = &group_by,
                                       .group_by_labels_count = 1 };
    const struct route_env env = { .receivers = &receiver, .receivers_count = 1 };

    fixture->config.receivers = &receivers;
    fixture->config.routes = route_tree_new(&root, &env, &(struct err){ 0 });
}

/* Loads the configuration, and makes the engine the first of one or two cluster members. */
static inline void configure_route_with_members(size_t members_count)
{
    static const struct sender_member pair[] = { { .name = STR_INIT("a"), .sends_status = true },
                                                 { .name = STR_INIT("b"), .sends_status = true } };
    const struct sender_members members = { .v = pair, .n = members_count, .self = 0 };

    compile_config();
    send_dispatch_event(
        (struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = &fixture->config });
    send_dispatch_event(
        (struct dispatch_event){ .kind = DISPATCH_PEERS, .members = &members, .settled = true });
    route_tree_release(fixture->config.routes);
}

static inline void configure_route(void)
{
    configure_route_with_members(1);
}

/* ---- Requests ---- */

/* A request together with the memory that it points to. */
struct api_call {
    struct engine_request request;
    struct err err;
    char id[SILENCE_ID_TEXT];
    struct matcher matcher;
    struct matchers matchers;
    struct silence_spec spec;
};

static inline struct api_call *new_call(struct engine_request request)
{
    struct api_call *call = ARENA_NEW(&fixture->arena, struct api_call);
    *call = (struct api_call){ .request = request };
    call->request.err = &call->err;
    return call;
}

/* Submits the request without running the disk, and returns its argument. */
static inline struct api_call *submit_request(struct api_call *call)
{
    alert_engine_submit(fixture->engine, now(), &call->request);
    end_loop_iteration();
    return call;
}

static inline struct str text_of_length(size_t bytes)
{
    return arena_printf(&fixture->arena, "%*s", (int)bytes, "");
}

/* ---- Silences ---- */

#define NEW_SILENCE STR_EMPTY

/* Builds a request that sets a one-hour silence on a="b". id may be NEW_SILENCE. */
static inline struct api_call *silence_request(struct str id)
{
    struct api_call *call = new_call((struct engine_request){ .kind = ENGINE_SET_SILENCE });
    call->matcher = (struct matcher){ .op = MATCH_EQ, .name = STR("a"), .value = STR("b") };
    call->matchers = (struct matchers){ &call->matcher, 1 };
    call->spec = (struct silence_spec){ .id = id,
                                        .sets = &call->matchers,
                                        .sets_count = 1,
                                        .created_by = STR("me"),
                                        .comment = STR("c"),
                                        .starts_at = now().wall,
                                        .ends_at = wire_time_add_ms(now().wall, HOUR_MS) };
    call->request.silence = &call->spec;
    call->request.id_out = call->id;
    return call;
}

static inline struct api_call *request_new_silence(void)
{
    return submit_request(silence_request(NEW_SILENCE));
}

static inline struct api_call *request_silence_update(struct str id)
{
    return submit_request(silence_request(id));
}

static inline struct api_call *request_silence_expiry(struct str id)
{
    return submit_request(
        new_call((struct engine_request){ .kind = ENGINE_EXPIRE_SILENCE, .id = id }));
}

static inline struct str returned_id(const struct api_call *call)
{
    return str_of(call->id, SILENCE_ID_TEXT);
}

/* Creates a silence, waits for the response, clears the effects and returns the ID. */
static inline struct str create_silence(void)
{
    struct api_call *call = request_new_silence();
    finish_pending_work();
    assert_true(call->request.ok);
    clear_effects();
    return returned_id(call);
}

static inline size_t silences_count(void)
{
    return silence_store_count(alert_engine_silences(fixture->engine));
}

static inline enum silence_state silence_state(struct str id)
{
    return silence_state_at(silence_store_get(alert_engine_silences(fixture->engine), id),
                            now().wall);
}

/* ---- Alerts ---- */

/* Builds the alert {a="b", instance=...}, which began with the test and ends in lifetime_ms. */
static inline struct alert_spec *alert_spec(const char *instance, int64_t lifetime_ms)
{
    const struct label labels[] = { { STR("a"), STR("b") }, { STR("instance"), str_c(instance) } };
    const int64_t ends_ms = fixture->now_ms + lifetime_ms;
    struct alert_spec *spec = ARENA_NEW(&fixture->arena, struct alert_spec);
    *spec = (struct alert_spec){
        .labels = labels_copy(&fixture->arena, (struct labels){ labels, ARRAY_LEN(labels) }),
        .generator_url = STR_EMPTY,
        .starts_at = wall_time_at_ms(min_i64(0, ends_ms)),
        .updated_at = now().wall,
        .ends_at = wall_time_at_ms(ends_ms),
    };
    return spec;
}

/* Builds an array of alerts with the instances "0", "1" and so on. */
static inline struct alert_spec *alert_specs(size_t count, int64_t lifetime_ms)
{
    struct alert_spec *specs = arena_alloc_array(&fixture->arena, count, sizeof *specs);
    for (size_t i = 0; i < count; i++) {
        const char *instance = arena_printf(&fixture->arena, "%zu%c", i, '\0').p;
        specs[i] = *alert_spec(instance, lifetime_ms);
    }
    return specs;
}

static inline struct api_call *alerts_request(const struct alert_spec *specs, size_t count)
{
    return new_call(
        (struct engine_request){ .kind = ENGINE_PUT_ALERTS, .specs = specs, .specs_count = count });
}

static inline struct api_call *submit_alerts(const struct alert_spec *specs, size_t count)
{
    return submit_request(alerts_request(specs, count));
}

static inline struct api_call *post_alert(const char *instance, int64_t lifetime_ms)
{
    return submit_alerts(alert_spec(instance, lifetime_ms), 1);
}

static inline void post_alerts(size_t count, int64_t lifetime_ms)
{
    submit_alerts(alert_specs(count, lifetime_ms), count);
}

static inline struct api_call *fire_alert(const char *instance)
{
    return post_alert(instance, /*lifetime_ms=*/HOUR_MS);
}

static inline void fire_alerts(size_t count)
{
    post_alerts(count, /*lifetime_ms=*/HOUR_MS);
}

static inline void resolve_alert(const char *instance)
{
    post_alert(instance, /*lifetime_ms=*/0);
}

/* Returns the stored alert, or NULL. */
static inline struct alert_slot *find_alert(const char *instance)
{
    const struct labels labels = alert_spec(instance, /*lifetime_ms=*/0)->labels;
    return alert_store_get(alert_engine_alerts(fixture->engine), labels_fingerprint(labels));
}

static inline enum alert_state alert_state(const char *instance)
{
    assert_non_null(find_alert(instance));
    return alert_slot_state(find_alert(instance), now().wall);
}

static inline size_t alerts_count(void)
{
    return alert_store_count(alert_engine_alerts(fixture->engine));
}

/* ---- State from peers ---- */

static inline struct str encode_alerts(const struct alert_spec *specs, size_t count)
{
    struct buf records = { 0 };
    for (size_t i = 0; i < count; i++)
        write_spec(&records, &specs[i]);
    return arena_str_take(&fixture->arena, &records);
}

static inline void receive_alert_records(struct str records)
{
    while (records.n)
        assert_true(
            alert_engine_merge_alerts(fixture->engine, now(), &records, &(struct err){ 0 }));
    end_loop_iteration();
}

static inline void receive_alert_from_peer(const struct alert_spec *spec)
{
    receive_alert_records(encode_alerts(spec, 1));
}

/* Passes encoded silences or notification log entries to the engine. */
static inline void receive_from_peer(const char *key, struct str records)
{
    struct buf copy = { 0 };
    buf_str(&copy, records);
    alert_engine_receive(fixture->engine, now(), str_c(key), &copy);
    end_loop_iteration();
}

struct peer_silences {
    size_t count;
    size_t comment_bytes;
    int64_t starts_in_ms;
};

/* Encodes new silences as a peer would send them. */
static inline struct str encode_custom_silences(struct peer_silences silences)
{
    struct api_call *call = silence_request(NEW_SILENCE);
    call->spec.comment = text_of_length(silences.comment_bytes);
    call->spec.starts_at = wire_time_add_ms(now().wall, silences.starts_in_ms);

    struct silence_store *peer = silence_store_new(&fixture->options.silences);
    struct buf records = { 0 };
    for (size_t i = 0; i < silences.count; i++) {
        struct silence_changes changes;
        assert_true(silence_store_set(peer, now().wall, &call->spec, &fixture->options.dispatch.rng,
                                      call->id, &changes, &call->err));
        silence_record_append(&records, changes.v[0].silence);
        silence_changes_deinit(&changes);
    }
    silence_store_free(peer);
    return arena_str_take(&fixture->arena, &records);
}

static inline struct str encode_silences(size_t count)
{
    return encode_custom_silences((struct peer_silences){ .count = count, .comment_bytes = 1 });
}

/* Encodes a notification log entry that a peer wrote when its clock showed logged_at. */
static inline struct str encode_nflog_entry(const struct nflog_entry *entry,
                                            struct wire_time logged_at)
{
    struct nflog *peer = nflog_new(RETENTION_MS);
    struct buf record = { 0 };
    nflog_log(peer, logged_at, entry, /*repeat_interval_ms=*/HOUR_MS, &record);
    nflog_free(peer);
    return arena_str_take(&fixture->arena, &record);
}

/* Encodes notification log entries of equal size, each for a new group. */
static inline struct str encode_nflog_entries(size_t count)
{
    struct nflog *peer = nflog_new(RETENTION_MS);
    struct buf records = { 0 };
    for (size_t i = 0; i < count; i++) {
        const struct nflog_entry entry = {
            .group_key = arena_printf(&fixture->arena, "%05zu", fixture->next_nflog_group++),
            .receiver = { STR("r"), STR("webhook"), 0 },
        };
        nflog_log(peer, now().wall, &entry, /*repeat_interval_ms=*/HOUR_MS, &records);
    }
    nflog_free(peer);
    return arena_str_take(&fixture->arena, &records);
}

static inline size_t nflog_entries_count(void)
{
    return nflog_count(alert_engine_nflog(fixture->engine));
}

#endif
