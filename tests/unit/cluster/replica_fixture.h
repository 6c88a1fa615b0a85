/* A fixture that runs one replica through cluster/replica.h. The test takes the place of the gossip
 * side: it reports members and messages, and inspects what the replica sends.
 *
 * The clock, the disk, the builders of inputs and the record of the engine's effects are those of
 * the engine fixture. The replica is named "local". */
#ifndef TOCSIN_TESTS_UNIT_CLUSTER_REPLICA_FIXTURE_H
#define TOCSIN_TESTS_UNIT_CLUSTER_REPLICA_FIXTURE_H

#include "unit/engine/engine_fixture.h"

#include "cluster/peer_status.h"
#include "cluster/replica.h"
#include "cluster/startup.h"
#include "lib/metrics_seen.h"

enum { CONFIG_HASH = 11, DELIVERY_HASH = 22 };

/* An event that the replica has passed to the gossip side. */
struct sent_event {
    int64_t at_ms;
    struct gossip_event event;
};

static struct replica_fixture {
    struct replica_options options; /* A test may change them before start_replica(). */
    struct replica *replica;
    struct replica_port port;
    struct gossip_node_events gossip; /* The callbacks that a gossip node would call. */
    int64_t clock_offset_ms;          /* How far the replica's wall clock is ahead. */

    struct replica_message *inbox[8]; /* Posted by the port, and not yet processed. */
    size_t inbox_count;

    /* The effects so far. */
    struct sent_event *sent;
    size_t sent_count, sent_capacity;
    const struct sender_members *sender_order;
    const struct str *display_names;
    struct str delivered_key, delivered_bytes;
} local;

/* ---- Steps ---- */

static inline void record_sent_event(struct gossip_event event)
{
    event.name = arena_str(&fixture->arena, event.name);
    event.bytes = arena_str(&fixture->arena, event.bytes);
    ARENA_RESERVE(&fixture->arena, local.sent, local.sent_capacity, local.sent_count + 1);
    local.sent[local.sent_count++] =
        (struct sent_event){ .at_ms = fixture->now_ms, .event = event };
}

static inline void step_replica(struct replica_event event)
{
    struct engine_time time = now();
    time.wall = wire_time_add_ms(time.wall, local.clock_offset_ms);
    const struct replica_effects effects = replica_step(local.replica, time, &event);

    for (size_t i = 0; i < effects.n; i++) {
        const struct replica_effect *effect = &effects.v[i];
        switch (effect->kind) {
        case REPLICA_EFFECT_GOSSIP:
            if (effect->gossip.kind == GOSSIP_STATE)
                assert_true(str_eq(buf_view(effect->state), effect->gossip.bytes));
            record_sent_event(effect->gossip);
            break;
        case REPLICA_EFFECT_NOTIFY:
            record_notify_effect(effect->notify);
            break;
        case REPLICA_EFFECT_ENGINE:
            record_effect(effect->engine);
            break;
        case REPLICA_EFFECT_MEMBERS:
            local.sender_order = effect->members;
            local.display_names = effect->display_names;
            break;
        case REPLICA_EFFECT_DELIVER:
            local.delivered_key = arena_str(&fixture->arena, effect->key);
            local.delivered_bytes = arena_str(&fixture->arena, effect->bytes);
            break;
        }
    }
}

static inline void send_event(enum replica_event_kind kind)
{
    step_replica((struct replica_event){ .kind = kind });
}

static inline void post_to_inbox(void *arg, struct replica_message *message)
{
    (void)arg;
    assert_true(local.inbox_count < ARRAY_LEN(local.inbox));
    local.inbox[local.inbox_count++] = message;
}

static inline void process_inbox(void)
{
    for (size_t i = 0; i < local.inbox_count; i++)
        step_replica((struct replica_event){ .kind = REPLICA_MESSAGE, .message = local.inbox[i] });
    local.inbox_count = 0;
}

/* Advances the time. Disk jobs and notifications succeed at once. */
static inline void run_replica_until_ms(int64_t end_ms)
{
    process_inbox();
    for (int iterations = 0;; iterations++) {
        assert_true(iterations < 20000); /* Detects a busy loop. */
        send_event(REPLICA_FLUSH);
        const int64_t deadline_ms = replica_deadline(local.replica).ms - MONO_START_MS;
        if (fixture->attempt) {
            const struct notify_result result = { .attempt = fixture->attempt,
                                                  .outcome = SEND_DONE };
            fixture->attempt = 0;
            step_replica((struct replica_event){ .kind = REPLICA_RESULT, .result = &result });
        } else if (fixture->jobs_count) {
            step_replica(
                (struct replica_event){ .kind = REPLICA_DISK_DONE, .job = perform_disk_job() });
        } else if (deadline_ms <= end_ms) {
            fixture->now_ms = max_i64(fixture->now_ms, deadline_ms);
            send_event(REPLICA_TIMER);
        } else {
            break;
        }
    }
    fixture->now_ms = end_ms;
}

static inline void run_replica_for_ms(int64_t duration_ms)
{
    run_replica_until_ms(fixture->now_ms + duration_ms);
}

static inline void finish_replica_work(void)
{
    run_replica_for_ms(0);
}

/* ---- Lifecycle ---- */

static inline int set_up_replica(void **state)
{
    set_up_fixture(state);
    fixture->config.hash = CONFIG_HASH;
    fixture->config.delivery_hash = DELIVERY_HASH;
    compile_config();
    local = (struct replica_fixture){
        .options = { .engine = fixture->options,
                     .name = STR("local"),
                     .hostname = STR("local-host"),
                     .version = STR("1.2.3"),
                     .extensions = true,
                     .missing_ms = HOUR_MS },
        .port = { .post = post_to_inbox },
    };
    local.options.engine.dispatch.failover_timeout_ms = 1000;
    return 0;
}

static inline int tear_down_replica(void **state)
{
    replica_free(local.replica);
    fixture->engine = NULL;
    route_tree_release(fixture->config.routes);
    return tear_down_fixture(state);
}

#define REPLICA_TEST(test) cmocka_unit_test_setup_teardown(test, set_up_replica, tear_down_replica)

/* Starts over with a new fixture, for the next case of a test. */
static inline void reset_replica(void)
{
    tear_down_replica(NULL);
    set_up_replica(NULL);
}

static inline void start_replica_without_config(void)
{
    local.replica = replica_new(&local.options, now().mono);
    local.port.replica = local.replica;
    local.gossip = replica_port_events(&local.port);
    fixture->engine = replica_engine(local.replica);

    struct err err = { 0 };
    struct storage_lock *lock = storage_lock_new(memfs_fs(fixture->disk), STR("data"), STR("test"));
    assert_true(storage_lock_acquire(lock, &err));
    replica_open(local.replica, lock, /*lock_error=*/NULL, now());
    send_event(REPLICA_START);
}

static inline void load_config(void)
{
    step_replica((struct replica_event){ .kind = REPLICA_CONFIG, .config = &fixture->config });
}

static inline void start_replica(void)
{
    start_replica_without_config();
    load_config();
}

/* ---- What the replica sends ---- */

static inline void clear_sent(void)
{
    local.sent_count = 0;
}

/* Returns the index-th event of this kind and key since clear_sent(), or NULL. */
static inline const struct sent_event *find_sent(enum gossip_event_kind kind, const char *key,
                                                 size_t index)
{
    size_t found = 0;
    for (size_t i = 0; i < local.sent_count; i++) {
        const struct sent_event *sent = &local.sent[i];
        if (sent->event.kind != kind || !str_eq(sent->event.key, str_c(key)))
            continue;
        if (found == index)
            return sent;
        found++;
    }
    return NULL;
}

/* Returns the index-th request for a push/pull of silences and the notification log, or NULL. */
static inline const struct sent_event *sent_push_pull(size_t index)
{
    return find_sent(GOSSIP_COMPARE, "", index);
}

static inline const struct sent_event *first_broadcast(const char *key)
{
    return find_sent(GOSSIP_BROADCAST, key, 0);
}

static inline const struct sent_event *first_alert_digest(void)
{
    return find_sent(GOSSIP_SEND, ALERT_SYNC_DIGEST, 0);
}

/* Returns the value of the series whose only label has this value, or NaN. */
static inline double labeled_metric(const char *name, const char *label_value)
{
    struct metric_registry *registry = metric_registry_new();
    replica_register_metrics(local.replica, registry);
    const double value = metric_seen_in(registry, name, label_value);
    metric_registry_free(registry);
    return value;
}

static inline double metric(const char *name)
{
    return labeled_metric(name, NULL);
}

/* ---- Members ---- */

static inline struct peer_member alertmanager_member(const char *name)
{
    return (struct peer_member){ .name = str_c(name),
                                 .address = arena_printf(&fixture->arena, "%s:9094", name) };
}

/* Returns a tocsin member with the same configuration as the local replica. */
static inline struct peer_member tocsin_member(const char *name)
{
    struct peer_member member = alertmanager_member(name);
    member.meta = (struct gossip_meta){ .tocsin = true,
                                        .capabilities = GOSSIP_CAPABILITIES,
                                        .delivery_hash = DELIVERY_HASH };
    return member;
}

/* Reports each member and then the view. The addresses serve as display names. */
static inline void report_view(struct peer_view view)
{
    struct str *names = arena_alloc_array(&fixture->arena, view.members_count, sizeof *names);
    for (size_t i = 0; i < view.members_count; i++) {
        const struct peer_member *member = &view.members[i];
        const bool is_self = str_eq(member->name, STR("local"));
        if (is_self)
            view.position = i;
        names[i] = member->address;
        local.gossip.member(&local.port, member->name, /*joined=*/true, &member->meta, is_self);
    }

    view.display_names = names;
    local.gossip.view(&local.port, &view);
    process_inbox();
}

/* Reports a settled cluster of the local replica and one peer, in the order of their names. */
static inline void report_peer(struct peer_member peer)
{
    struct peer_member members[] = { tocsin_member("local"), peer };
    if (str_cmp(peer.name, STR("local")) < 0) {
        members[1] = members[0];
        members[0] = peer;
    }
    report_view((struct peer_view){ .ready = true, .members = members, .members_count = 2 });
}

static inline void report_no_peers(void)
{
    struct peer_member self = tocsin_member("local");
    report_view((struct peer_view){ .ready = true, .members = &self, .members_count = 1 });
}

/* Starts the replica and runs it for 5 s, by which time it is active and quiet. */
static inline void start_active_replica_with(struct peer_member peer)
{
    start_replica();
    report_peer(peer);
    run_replica_until_ms(5000);
    assert_int_equal(replica_phase(local.replica), REPLICA_ACTIVE);
    clear_sent();
    clear_effects();
}

/* ---- Messages and requests ---- */

/* Passes a peer's message to the port. The replica sees it when it next runs. */
static inline void queue_message(const char *key, struct str bytes)
{
    local.gossip.deliver(&local.port, str_c(key), bytes, /*full=*/false);
}

static inline void receive_message(const char *key, struct str bytes)
{
    queue_message(key, bytes);
    finish_replica_work();
}

/* Prefixes a message about alerts with the time of its sender (formats/gossip.md). */
static inline struct str with_timestamp(struct str body, int64_t clock_ahead_ms)
{
    char timestamp[8];
    put_be64(timestamp, (uint64_t)(wire_time_to_ms(now().wall) + clock_ahead_ms));
    const struct str parts[] = { str_of(timestamp, sizeof timestamp), body };
    return arena_concat(&fixture->arena, parts, ARRAY_LEN(parts));
}

/* Encodes a peer's message with one alert that fires for an hour. */
static inline struct str alert_message(const char *instance, int64_t clock_ahead_ms)
{
    return with_timestamp(encode_alerts(alert_spec(instance, /*lifetime_ms=*/HOUR_MS), 1),
                          clock_ahead_ms);
}

static inline void receive_peer_alert(const char *instance)
{
    receive_message(ENGINE_ALERT_RECORDS_KEY, alert_message(instance, /*clock_ahead_ms=*/0));
}

/* Submits a request, waits for the response and returns the argument. */
static inline struct api_call *call_replica(struct api_call *call)
{
    step_replica((struct replica_event){ .kind = REPLICA_REQUEST, .request = &call->request });
    finish_replica_work();
    return call;
}

static inline void fire_local_alert(const char *instance)
{
    call_replica(alerts_request(alert_spec(instance, /*lifetime_ms=*/HOUR_MS), 1));
}

#endif
