/* Tests anti-entropy with replicas that have real alert stores and are connected by a queue.
 * Nothing is broadcast, so every replica must pull what it lacks. The expected behaviour is that of
 * internals/replication.md, and the message formats are those of formats/gossip.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "cluster/alert_sync.h"
#include "engine/alert_digest.h"
#include "engine/engine.h"
#include "lib/metrics_seen.h"

#include <stdio.h>

enum { REPLICAS_MAX = 3, TICK_MS = 100, ROUND_MS = ALERT_SYNC_INTERVAL_MS, MINUTE_MS = 60000 };
enum { PROMETHEUS_1 = 11, PROMETHEUS_2 = 13, LIFETIME_MS = 4 * MINUTE_MS };

enum {
    PROTOCOL_VERSION = 3,
    HEADER_BYTES = 7,   /* With a sender's name of one letter. */
    HASH_BYTES = 8,     /* One bucket of a digest. */
    ENTRY_BYTES = 24,   /* One alert of a list. */
    REQUEST_BYTES = 40, /* One alert of a fetch. */
    PAGE_ITEMS = 2048,  /* The most alerts of a list or a fetch. */
};

struct test_replica {
    struct str name;
    struct alert_engine *engine;
    struct alert_store *alerts;
    struct alert_sync *sync;
    struct alert_sync_stats stats;
    bool is_suspended; /* It takes no steps, and its messages are lost. */
};

struct queued_message {
    struct test_replica *to;
    struct str key;
    struct buf bytes;
};

static struct cluster {
    struct test_replica replicas[REPLICAS_MAX]; /* They are named "a", "b" and "c". */
    size_t count;
    int64_t now_ms;
    struct alert_sync_out last_output; /* The messages of the most recent step. */

    struct queued_message *queue;
    size_t queued, queue_capacity;
    size_t bytes_sent, peak_queued_bytes;
} cluster;

static struct test_replica *const replica_a = &cluster.replicas[0];
static struct test_replica *const replica_b = &cluster.replicas[1];
static struct test_replica *const replica_c = &cluster.replicas[2];

#define FOR_EACH_REPLICA(replica)                                                                  \
    for (struct test_replica *replica = replica_a; replica < replica_a + cluster.count; replica++)

#define COUNTER(replica, name) counter_get(&(replica)->stats.name)

/* ---- The cluster ---- */

static const struct alert_sync_event TIMER = { .kind = ALERT_SYNC_TIMER };
/* A replica that resumes after a suspension starts a round at once: it sends its peers a digest of
 * its alerts. Most tests use the event only for that effect. */
static const struct alert_sync_event START_ROUND = { .kind = ALERT_SYNC_RESUMED };

static struct alert_sync_event peer_joined(struct str name)
{
    return (struct alert_sync_event){ .kind = ALERT_SYNC_PEER_UP, .name = name };
}

static struct alert_sync_event peer_left(struct str name)
{
    return (struct alert_sync_event){ .kind = ALERT_SYNC_PEER_DOWN, .name = name };
}

static struct alert_sync_event message_arrived(struct str key, struct str bytes)
{
    return (struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE, .key = key, .bytes = bytes };
}

static struct wire_time wall_time_at_ms(int64_t ms)
{
    return wire_time_from_ms(1700000000000 + ms);
}

static struct engine_time now(void)
{
    return (struct engine_time){ .mono = { cluster.now_ms },
                                 .wall = wall_time_at_ms(cluster.now_ms) };
}

/* Runs one step of a replica. Its messages are left in cluster.last_output. */
static void step_without_sending(struct test_replica *replica, struct alert_sync_event event)
{
    alert_sync_out_reset(&cluster.last_output);
    alert_sync_step(replica->sync, now().mono, now().wall, &event, &cluster.last_output);
}

/* Runs one step of a replica and queues its messages. */
static void step(struct test_replica *replica, struct alert_sync_event event)
{
    step_without_sending(replica, event);
    for (size_t i = 0; i < cluster.last_output.count; i++) {
        const struct alert_sync_msg *sent = &cluster.last_output.msgs[i];
        struct queued_message message = { .to = &cluster.replicas[sent->to.p[0] - 'a'],
                                          .key = sent->key };
        buf_str(&message.bytes, sent->bytes);
        MEM_RESERVE(cluster.queue, cluster.queue_capacity, cluster.queued + 1);
        cluster.queue[cluster.queued++] = message;
        cluster.bytes_sent += sent->bytes.n;
    }
}

static void merge_alert_records(struct test_replica *replica, struct str records)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct str encoded;
    while (alert_snapshot_next(&records, &encoded)) {
        struct alert_record record;
        struct alert_slot *slot;
        arena_reset(&arena);
        assert_true(alert_record_parse(&arena, encoded, &record, &(struct err){ 0 }));
        alert_store_merge(replica->alerts, now().wall, &record.update, ALERT_FROM_PEER, &slot);
        alert_digest_update(alert_engine_digest(replica->engine), now().wall, slot);
    }
    arena_deinit(&arena);
}

static void deliver(const struct queued_message *message)
{
    if (message->to->is_suspended)
        return;
    if (alert_sync_key(message->key))
        step(message->to, message_arrived(message->key, buf_view(&message->bytes)));
    else
        merge_alert_records(message->to, buf_view(&message->bytes));
}

/* Delivers the messages that are in the queue now. The responses stay there for the next tick. */
static void deliver_queued_messages(void)
{
    const size_t arrived = cluster.queued;
    size_t arrived_bytes = 0;
    for (size_t i = 0; i < arrived; i++) {
        struct queued_message message = cluster.queue[i];
        deliver(&message);
        arrived_bytes += message.bytes.n;
        buf_deinit(&message.bytes);
    }

    cluster.queued -= arrived;
    for (size_t i = 0; i < cluster.queued; i++)
        cluster.queue[i] = cluster.queue[arrived + i];
    cluster.peak_queued_bytes = max_size(cluster.peak_queued_bytes, arrived_bytes);
}

static bool has_due_work(const struct test_replica *replica)
{
    return !mono_before(now().mono, alert_sync_deadline(replica->sync));
}

/* Advances time. A message takes one tick. */
static void run_for_ms(int64_t duration_ms)
{
    const int64_t end_ms = cluster.now_ms + duration_ms;
    while (cluster.now_ms < end_ms) {
        cluster.now_ms += TICK_MS;
        deliver_queued_messages();
        FOR_EACH_REPLICA (replica)
            while (!replica->is_suspended && has_due_work(replica))
                step(replica, TIMER);
    }
}

static int stop_cluster(void **state)
{
    (void)state;
    if (cluster.count == 0)
        return 0;

    for (size_t i = 0; i < cluster.queued; i++)
        buf_deinit(&cluster.queue[i].bytes);
    mem_free(cluster.queue);
    alert_sync_out_deinit(&cluster.last_output);
    FOR_EACH_REPLICA (replica) {
        alert_sync_free(replica->sync);
        alert_engine_free(replica->engine);
    }
    cluster.count = 0;
    return 0;
}

#define CLUSTER_TEST(test) cmocka_unit_test_teardown(test, stop_cluster)

/* Starts a new cluster of connected replicas. Their first round begins in the next tick. */
static void start_replicas(size_t count)
{
    static const char *const names[REPLICAS_MAX] = { "a", "b", "c" };
    stop_cluster(NULL);
    cluster = (struct cluster){ .count = count };
    alert_sync_out_init(&cluster.last_output);
    for (size_t i = 0; i < count; i++) {
        struct test_replica *replica = &cluster.replicas[i];
        struct alert_engine_options options = { 0 };
        rng_seed(&options.rng, i);
        replica->name = str_c(names[i]);
        replica->engine = alert_engine_new(&options, now().mono);
        replica->alerts = alert_engine_alerts(replica->engine);
        const struct alert_sync_config config = { .name = replica->name,
                                                  .seed = i + 1,
                                                  .engine = replica->engine };
        replica->sync = alert_sync_new(&config, &replica->stats);
    }

    FOR_EACH_REPLICA (replica)
        FOR_EACH_REPLICA (peer)
            if (peer != replica)
                step(replica, peer_joined(peer->name));
}

/* ---- Alerts ---- */

/* A request of a sender with `count` alerts, whose numbers begin at `first`. */
struct post {
    uint64_t source;
    unsigned first, count;
    int64_t lifetime_ms; /* 0 resolves the alerts. */
    const char *summary;
};

/* The result is valid until the next call. */
static struct labels labels_of_alert(unsigned number)
{
    static char text[16];
    static struct label label = { .name = STR_INIT("alertname") };
    const unsigned scrambled = number * 2654435761u; /* Spreads the alerts over the buckets. */
    snprintf(text, sizeof text, "A%u", scrambled);
    label.value = str_c(text);
    return (struct labels){ &label, 1 };
}

static void post_alerts(struct test_replica *replica, struct post request)
{
    const struct label summary = { STR("summary"), str_c(request.summary ? request.summary : "-") };
    for (unsigned i = 0; i < request.count; i++) {
        const struct alert_spec spec = {
            .labels = labels_of_alert(request.first + i),
            .annotations = { &summary, 1 },
            .starts_at = wall_time_at_ms(0),
            .updated_at = now().wall,
            .ends_at = wall_time_at_ms(cluster.now_ms + request.lifetime_ms),
            .source = request.source,
        };
        struct alert_slot *slot;
        alert_store_put(replica->alerts, now().wall, &spec, &slot);
        alert_digest_update(alert_engine_digest(replica->engine), now().wall, slot);
    }
}

static void fire_alert_range(struct test_replica *replica, unsigned first, unsigned count)
{
    post_alerts(replica, (struct post){ .source = PROMETHEUS_1,
                                        .first = first,
                                        .count = count,
                                        .lifetime_ms = LIFETIME_MS });
}

/* Fires or renews the alerts with the numbers 0 to count - 1. */
static void fire_alerts(struct test_replica *replica, unsigned count)
{
    fire_alert_range(replica, /*first=*/0, count);
}

static const struct alert_slot *find_alert(const struct test_replica *replica, unsigned number)
{
    return alert_store_get(replica->alerts, labels_fingerprint(labels_of_alert(number)));
}

static size_t alerts_count(const struct test_replica *replica)
{
    return alert_store_count(replica->alerts);
}

static bool has_summary(const struct alert_slot *alert, const char *expected)
{
    struct label summary;
    struct alert_walk walk = alert_walk_annotations(alert->value);
    return alert_walk_next(&walk, &summary) && str_eq(summary.value, str_c(expected));
}

/* Returns the time until the report of a source expires. */
static int64_t time_left_ms(const struct alert_slot *alert, uint64_t source)
{
    const struct alert_report *report = alert_reports_find(alert->reports, source);
    return wire_time_to_ms(report->ends_at) - wire_time_to_ms(now().wall);
}

/* ---- Missing alerts and changes ---- */

static void alerts_of_one_replica_reach_all(void **state)
{
    (void)state;
    start_replicas(3);
    fire_alert_range(replica_a, /*first=*/0, /*count=*/400);
    fire_alert_range(replica_b, /*first=*/400, /*count=*/400);
    fire_alert_range(replica_c, /*first=*/800, /*count=*/400);

    run_for_ms(3000);

    FOR_EACH_REPLICA (replica)
        assert_int_equal(alerts_count(replica), 1200);
}

/* Two Prometheus servers post the same alerts to all three replicas. The only traffic must be one
 * digest per round from each replica to each peer. It has a hash for each bucket of about 16
 * alerts. */
static void replicas_with_the_same_senders_exchange_only_digests(void **state)
{
    (void)state;
    enum { MINUTES = 10, ALERTS = 1000, BUCKETS = 64, ORDERED_PAIRS = 3 * 2 };
    start_replicas(3);

    /* The end times and the annotations differ slightly between the replicas. */
    for (int minute = 0; minute < MINUTES; minute++) {
        for (int i = 0; i < 3; i++) {
            char summary[32];
            snprintf(summary, sizeof summary, "%d on %d", minute, i);
            struct post post = { .source = PROMETHEUS_1,
                                 .count = ALERTS,
                                 .lifetime_ms = LIFETIME_MS + i,
                                 .summary = summary };
            post_alerts(&cluster.replicas[i], post);
            post.source = PROMETHEUS_2;
            post_alerts(&cluster.replicas[i], post);
        }
        run_for_ms(MINUTE_MS);
    }

    const size_t rounds = MINUTES * MINUTE_MS / ROUND_MS;
    const size_t digest_bytes = HEADER_BYTES + BUCKETS * HASH_BYTES;
    assert_int_equal(cluster.bytes_sent, rounds * ORDERED_PAIRS * digest_bytes);
    assert_int_equal(COUNTER(replica_a, digests_received), 2 * rounds);
}

/* A digest has one hash for each bucket of alerts, so its size shows the number of buckets. */
static void digest_has_one_bucket_for_up_to_16_alerts(void **state)
{
    (void)state;
    start_replicas(2);

    fire_alerts(replica_a, /*count=*/16);
    step_without_sending(replica_a, START_ROUND);
    assert_int_equal(cluster.last_output.msgs[0].bytes.n, HEADER_BYTES + HASH_BYTES);

    fire_alerts(replica_a, /*count=*/17);
    step_without_sending(replica_a, START_ROUND);
    assert_int_equal(cluster.last_output.msgs[0].bytes.n, HEADER_BYTES + 2 * HASH_BYTES);
}

/* Replica b sends its digest, a lists the alerts of the bucket whose hash differs, and b fetches
 * the one that it lacks. That costs far less than a list of all alerts. */
static void one_missing_alert_lists_only_its_bucket(void **state)
{
    (void)state;
    start_replicas(2);
    fire_alerts(replica_a, /*count=*/20001);
    fire_alerts(replica_b, /*count=*/20000);

    run_for_ms(ROUND_MS - 1000);

    assert_int_equal(alerts_count(replica_b), 20001);
    assert_int_equal(COUNTER(replica_a, lists_sent), 1);
    assert_int_equal(COUNTER(replica_a, fetches_sent), 0);
    assert_int_equal(COUNTER(replica_b, fetches_sent), 1);
    assert_int_equal(COUNTER(replica_b, alerts_fetched), 1);
    assert_int_equal(COUNTER(replica_a, alerts_served), 1);
    const size_t full_list_bytes = 20000 * ENTRY_BYTES;
    assert_true(cluster.bytes_sent < full_list_bytes / 4);
}

/* Replica b lacks one alert, so a answers its digest with a list of alerts. The work of one step is
 * bounded, so the list is sent only at the second timer event. */
static void list_of_a_large_store_takes_more_than_one_step(void **state)
{
    (void)state;
    start_replicas(2);
    run_for_ms(1000);
    fire_alerts(replica_a, /*count=*/8201); /* A step examines about 8192 alerts. */
    fire_alerts(replica_b, /*count=*/8200);
    step(replica_b, START_ROUND);
    deliver_queued_messages();

    step(replica_a, TIMER);
    assert_int_equal(COUNTER(replica_a, lists_sent), 0);

    step(replica_a, TIMER);
    assert_int_equal(COUNTER(replica_a, lists_sent), 1);
}

/* Replica b misses a resolution. It must fetch it within a round, even after ALERT_RECENT_MS, when
 * a no longer includes the resolved alert in its digest. */
static void missed_resolution_is_fetched_even_after_a_long_time(void **state)
{
    (void)state;
    static const int64_t suspensions_ms[] = { 0, 2 * ALERT_RECENT_MS };
    for (size_t i = 0; i < ARRAY_LEN(suspensions_ms); i++) {
        start_replicas(2);
        fire_alerts(replica_a, /*count=*/1);
        run_for_ms(1000);

        replica_b->is_suspended = true;
        const struct post resolution = { .source = PROMETHEUS_1, .count = 1, .lifetime_ms = 0 };
        post_alerts(replica_a, resolution);
        run_for_ms(suspensions_ms[i]);
        replica_b->is_suspended = false;
        run_for_ms(ROUND_MS + 1000);

        assert_int_equal(alert_slot_state(find_alert(replica_b, /*number=*/0), now().wall),
                         ALERT_RESOLVED);
    }
}

/* Replica c is empty. It must fetch each alert only once, and only a small part of the data may be
 * in transit at any time. */
static void new_replica_gets_the_bulk_from_one_peer_page_by_page(void **state)
{
    (void)state;
    start_replicas(3);
    fire_alerts(replica_a, /*count=*/20000);
    fire_alerts(replica_b, /*count=*/20000);

    run_for_ms(4000);

    assert_int_equal(alerts_count(replica_c), 20000);
    assert_int_equal(COUNTER(replica_c, alerts_fetched), 20000);
    assert_true(COUNTER(replica_a, alerts_served) == 0 || COUNTER(replica_b, alerts_served) == 0);
    assert_true(cluster.peak_queued_bytes < cluster.bytes_sent / 5);
}

/* A few missing alerts are fetched from both peers that list them. More than 256 make a bulk
 * transfer, which uses one peer at a time to avoid duplicate traffic. */
static void more_than_256_alerts_are_fetched_from_only_one_peer(void **state)
{
    (void)state;
    static const struct {
        unsigned missing, fetched;
    } cases[] = { { .missing = 256, .fetched = 2 * 256 }, { .missing = 257, .fetched = 257 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_replicas(3);
        fire_alerts(replica_a, cases[i].missing);
        fire_alerts(replica_b, cases[i].missing);

        run_for_ms(2000);

        assert_int_equal(COUNTER(replica_c, alerts_fetched), cases[i].fetched);
    }
}

static void disconnect(struct test_replica *one, struct test_replica *other)
{
    step(one, peer_left(other->name));
    step(other, peer_left(one->name));
}

/* Each peer has 1000 alerts that the other lacks, so c needs both to get all 6000. */
static void bulk_transfer_is_followed_by_a_round_with_the_other_peer(void **state)
{
    (void)state;
    start_replicas(3);
    disconnect(replica_a, replica_b);
    fire_alert_range(replica_a, /*first=*/0, /*count=*/5000);
    fire_alert_range(replica_b, /*first=*/1000, /*count=*/5000);

    run_for_ms(3000);

    assert_int_equal(alerts_count(replica_c), 6000);
}

enum { BULK_ALERTS = 2 * PAGE_ITEMS + 1 };

/* Runs until replica c has the first page of BULK_ALERTS, which both peers have. Returns the peer
 * that has sent it. */
static struct test_replica *start_bulk_transfer_to_c(void)
{
    start_replicas(3);
    fire_alerts(replica_a, BULK_ALERTS);
    fire_alerts(replica_b, BULK_ALERTS);
    while (alerts_count(replica_c) == 0)
        run_for_ms(TICK_MS);
    assert_int_equal(alerts_count(replica_c), PAGE_ITEMS);
    return COUNTER(replica_a, alerts_served) ? replica_a : replica_b;
}

/* Replica c has the first of three pages of alerts that both peers have. The sending peer freezes,
 * and c must get the rest from the other one before the next regular round. */
static void stalled_bulk_transfer_continues_from_another_peer(void **state)
{
    (void)state;
    struct test_replica *source = start_bulk_transfer_to_c();

    source->is_suspended = true;
    run_for_ms(ROUND_MS / 2);

    assert_int_equal(alerts_count(replica_c), BULK_ALERTS);
}

/* Replica c has the first of three pages of alerts that both peers have. The sending peer leaves,
 * and c must get the rest from the other one within 1.5 s. */
static void bulk_transfer_continues_at_once_if_its_source_leaves(void **state)
{
    (void)state;
    struct test_replica *source = start_bulk_transfer_to_c();

    disconnect(source, replica_c);
    run_for_ms(1500);

    assert_int_equal(alerts_count(replica_c), BULK_ALERTS);
}

/* Replica b is partway through fetching four pages of alerts from a when a new round starts. It
 * must send a no digest, which would restart the transfer at its first page. */
static void round_does_not_restart_a_list_in_progress(void **state)
{
    (void)state;
    start_replicas(2);
    run_for_ms(1000);
    fire_alerts(replica_a, /*count=*/4 * PAGE_ITEMS);
    step(replica_b, START_ROUND);
    run_for_ms(4 * TICK_MS);
    const uint64_t digests_before = COUNTER(replica_b, digests_sent);

    /* A peer that joins starts a round early. */
    step_without_sending(replica_b, peer_joined(STR("c")));
    replica_c->is_suspended = true;
    run_for_ms(3000);

    assert_int_equal(alerts_count(replica_b), 4 * PAGE_ITEMS);
    assert_int_equal(COUNTER(replica_b, digests_sent), digests_before + 1); /* Only c got one. */
}

/* A node that rejoins under its old name sees its peers slightly before they see it. Replica a thus
 * rejects the first digest of b. Once a knows b, b must send it again and get the alert without
 * waiting for the next round. */
static void dropped_digest_is_resent_once_peer_knows_sender(void **state)
{
    (void)state;
    start_replicas(2);
    run_for_ms(3 * ROUND_MS + 1000);
    disconnect(replica_a, replica_b);
    fire_alerts(replica_a, /*count=*/1);

    step(replica_b, peer_joined(replica_a->name));
    run_for_ms(1500);
    assert_int_equal(COUNTER(replica_a, rejected), 1);

    const uint64_t digests_before = COUNTER(replica_b, digests_sent);
    step(replica_a, peer_joined(replica_b->name));
    run_for_ms(2000);
    assert_int_equal(alerts_count(replica_b), 1);
    assert_in_range(COUNTER(replica_b, digests_sent) - digests_before, 1, 2);
    assert_int_equal(cluster.queued, 0);
}

/* Replica b resumes from a suspension (START_ROUND), but a has declared it dead and drops its
 * digest. Once a knows b again, b must repeat the digest and get the alert that it has missed. */
static void digest_is_resent_after_suspension(void **state)
{
    (void)state;
    enum { MISSED_ALERT = 2 };
    start_replicas(2);
    fire_alerts(replica_a, /*count=*/1);
    run_for_ms(ROUND_MS + 2000);

    /* Replica b starts a round, and the list of a is on its way. */
    fire_alert_range(replica_a, /*first=*/1, /*count=*/1);
    step(replica_b, START_ROUND);
    run_for_ms(TICK_MS);

    /* While b is suspended, a declares it dead. The stale list must not hide that from b. */
    step(replica_a, peer_left(replica_b->name));
    fire_alert_range(replica_a, MISSED_ALERT, /*count=*/1);
    step(replica_b, START_ROUND);
    run_for_ms(500);
    assert_null(find_alert(replica_b, MISSED_ALERT));

    step(replica_a, peer_joined(replica_b->name));
    run_for_ms(2000);
    assert_non_null(find_alert(replica_b, MISSED_ALERT));
    assert_int_equal(cluster.queued, 0);
}

/* ---- Missing renewals ---- */

/* A renewal is a re-send that only extends endsAt. Here Prometheus sends them only to a, so the
 * peers must fetch them before their copies expire. */
static void renewals_to_one_replica_keep_the_others_from_expiring(void **state)
{
    (void)state;
    enum { ALERTS = 50, RENEWALS = 20, PEERS = 2 };
    start_replicas(3);
    FOR_EACH_REPLICA (replica)
        fire_alerts(replica, ALERTS);

    /* A peer asks for a renewal in the first round after half of the lifetime. */
    while (cluster.now_ms < RENEWALS * MINUTE_MS) {
        run_for_ms(1000);
        if (cluster.now_ms % MINUTE_MS == 0)
            fire_alerts(replica_a, ALERTS);
        const int64_t left_ms = time_left_ms(find_alert(replica_b, ALERTS - 1), PROMETHEUS_1);
        assert_true(left_ms >= LIFETIME_MS / 2 - ROUND_MS - 1000);
    }

    /* Each peer fetches every second renewal. */
    assert_in_range(COUNTER(replica_a, alerts_served), PEERS * ALERTS * (RENEWALS / 2 - 1),
                    PEERS * ALERTS * RENEWALS / 2);
}

/* Only a receives the re-sends. After half of the lifetime, b requests them. The requests exceed
 * one page and take two messages, but a sends each alert only once. */
static void renewals_beyond_one_page_are_fetched_once_in_one_round(void **state)
{
    (void)state;
    enum { ALERTS = PAGE_ITEMS / 2 + 100 }; /* Each needs one request for each of two sources. */
    const struct post second_source = { .source = PROMETHEUS_2,
                                        .count = ALERTS,
                                        .lifetime_ms = LIFETIME_MS };
    start_replicas(2);
    FOR_EACH_REPLICA (replica) {
        fire_alerts(replica, ALERTS);
        post_alerts(replica, second_source);
    }
    run_for_ms(LIFETIME_MS / 2);

    fire_alerts(replica_a, ALERTS);
    post_alerts(replica_a, second_source);
    run_for_ms(1000);

    assert_int_equal(COUNTER(replica_b, fetches_sent), 2);

    /* An alert at the boundary of two messages can be in both. */
    assert_in_range(COUNTER(replica_a, alerts_served), ALERTS, ALERTS + 1);
}

/* Each Prometheus server posts the same alert to only one replica, once a minute. Each replica must
 * fetch the other server's re-sends well before its copy expires. */
static void replicas_with_different_senders_renew_each_other(void **state)
{
    (void)state;
    start_replicas(2);
    for (int minute = 0; minute < 10; minute++) {
        post_alerts(
            replica_a,
            (struct post){ .source = PROMETHEUS_1, .count = 1, .lifetime_ms = LIFETIME_MS });
        post_alerts(
            replica_b,
            (struct post){ .source = PROMETHEUS_2, .count = 1, .lifetime_ms = LIFETIME_MS });

        run_for_ms(MINUTE_MS);

        assert_true(time_left_ms(find_alert(replica_a, /*number=*/0), PROMETHEUS_2) > MINUTE_MS);
        assert_true(time_left_ms(find_alert(replica_b, /*number=*/0), PROMETHEUS_1) > MINUTE_MS);
    }
}

/* Only a receives re-sends of an alert with a lifetime of one minute. Replica b must fetch them so
 * early that its copy always has two rounds left, less 2 s for the transfer. */
static void short_lifetime_is_fetched_two_rounds_before_it_ends(void **state)
{
    (void)state;
    const struct post short_lived = { .source = PROMETHEUS_1,
                                      .count = 1,
                                      .lifetime_ms = MINUTE_MS };
    start_replicas(2);
    post_alerts(replica_b, short_lived);

    while (cluster.now_ms < 5 * MINUTE_MS) {
        post_alerts(replica_a, short_lived);
        run_for_ms(1000);
        assert_true(time_left_ms(find_alert(replica_b, /*number=*/0), PROMETHEUS_1) >
                    2 * ROUND_MS - 2000);
    }
}

/* A replica asks its peers for a re-send that it may have missed when half of the lifetime has
 * passed or less than 45 s remain, whichever comes first. */
static void renewal_is_requested_after_half_of_the_lifetime_or_45s_early(void **state)
{
    (void)state;
    static const struct {
        int64_t lifetime_ms, overdue_after_ms;
    } cases[] = {
        { .lifetime_ms = 4 * MINUTE_MS, .overdue_after_ms = 2 * MINUTE_MS },
        { .lifetime_ms = MINUTE_MS, .overdue_after_ms = MINUTE_MS - 45000 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_replicas(2);
        post_alerts(replica_a, (struct post){ .source = PROMETHEUS_1,
                                              .count = 1,
                                              .lifetime_ms = cases[i].lifetime_ms });

        cluster.now_ms = cases[i].overdue_after_ms;
        step_without_sending(replica_a, START_ROUND);
        assert_int_equal(COUNTER(replica_a, fetches_sent), 0);

        cluster.now_ms++;
        step_without_sending(replica_a, START_ROUND);
        assert_int_equal(COUNTER(replica_a, fetches_sent), 1);
    }
}

static void alert_that_no_replica_has_renewed_is_not_transferred(void **state)
{
    (void)state;
    start_replicas(2);
    fire_alerts(replica_a, /*count=*/1);
    fire_alerts(replica_b, /*count=*/1);

    run_for_ms(2 * LIFETIME_MS);

    /* Each round in the second half of the lifetime asks for a renewal. */
    assert_int_equal(COUNTER(replica_b, fetches_sent), LIFETIME_MS / 2 / ROUND_MS);
    assert_int_equal(COUNTER(replica_a, alerts_served), 0);
}

/* One alert comes from an API client and another from Prometheus. Only a receives their new
 * summary, which all replicas must then adopt. */
static void annotations_posted_to_one_replica_spread_within_a_minute(void **state)
{
    (void)state;
    struct post from_client = {
        .source = ALERT_SOURCE_CLIENTS, .count = 1, .lifetime_ms = 60 * MINUTE_MS, .summary = "old"
    };
    struct post from_prometheus = from_client;
    from_prometheus.source = PROMETHEUS_1;
    from_prometheus.first = 1;
    start_replicas(3);
    post_alerts(replica_a, from_client);
    post_alerts(replica_b, from_client);
    post_alerts(replica_a, from_prometheus);
    run_for_ms(1000);

    from_client.summary = "new";
    from_prometheus.summary = "new";
    post_alerts(replica_a, from_client);
    post_alerts(replica_a, from_prometheus);
    run_for_ms(MINUTE_MS);
    FOR_EACH_REPLICA (replica) {
        assert_true(has_summary(find_alert(replica, from_client.first), "new"));
        assert_true(has_summary(find_alert(replica, from_prometheus.first), "new"));
    }

    /* Nothing more is transferred once the replicas agree. */
    const uint64_t served = COUNTER(replica_a, alerts_served) + COUNTER(replica_b, alerts_served);
    run_for_ms(10 * MINUTE_MS);
    assert_int_equal(COUNTER(replica_a, alerts_served) + COUNTER(replica_b, alerts_served), served);
}

/* ---- Messages ---- */

/* Passes a message with a valid header to replica a. */
static void send_to_a(const char *sender, const char *key, struct str body)
{
    enum { ROUND = 9 };
    struct buf message = { 0 };
    buf_byte(&message, PROTOCOL_VERSION);
    buf_byte(&message, (char)strlen(sender));
    buf_c(&message, sender);
    buf_le32(&message, ROUND);
    buf_str(&message, body);
    step_without_sending(replica_a, message_arrived(str_c(key), buf_view(&message)));
    buf_deinit(&message);
}

static struct str zeros(size_t count)
{
    static const char bytes[(PAGE_ITEMS + 1) * REQUEST_BYTES];
    return str_of(bytes, count);
}

static void message_from_an_unknown_sender_is_rejected(void **state)
{
    (void)state;
    start_replicas(2);

    send_to_a("unknown", ALERT_SYNC_DIGEST, zeros(HASH_BYTES));

    assert_int_equal(COUNTER(replica_a, rejected), 1);
}

static void peer_beyond_the_limit_stays_unknown(void **state)
{
    (void)state;
    const uint64_t dropped_before = dropped_seen("peer");
    enum { PEERS_MAX = 8192 };
    start_replicas(1);
    for (int i = 0; i < PEERS_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "peer%d", i);
        step_without_sending(replica_a, peer_joined(str_c(name)));
    }

    step_without_sending(replica_a, peer_joined(STR("b")));
    send_to_a("b", ALERT_SYNC_DIGEST, zeros(HASH_BYTES));

    assert_int_equal(COUNTER(replica_a, rejected), 1);
    assert_int_equal(dropped_seen("peer") - dropped_before, 1);
}

static void message_of_wrong_size_or_key_is_rejected(void **state)
{
    (void)state;
    static const struct {
        const char *key;
        size_t body_bytes;
        enum { ACCEPTED, REJECTED } expected;
    } cases[] = {
        /* The number of buckets is a power of two up to 4096. */
        { ALERT_SYNC_DIGEST, HASH_BYTES, ACCEPTED },
        { ALERT_SYNC_DIGEST, 0, REJECTED },
        { ALERT_SYNC_DIGEST, HASH_BYTES + 1, REJECTED },
        { ALERT_SYNC_DIGEST, 3 * HASH_BYTES, REJECTED },
        { ALERT_SYNC_DIGEST, 4096 * HASH_BYTES, ACCEPTED },
        { ALERT_SYNC_DIGEST, 8192 * HASH_BYTES, REJECTED },
        /* A list or a fetch has up to one page of whole items. */
        { ALERT_SYNC_LIST, 0, ACCEPTED },
        { ALERT_SYNC_LIST, ENTRY_BYTES - 1, REJECTED },
        { ALERT_SYNC_LIST, PAGE_ITEMS * ENTRY_BYTES, ACCEPTED },
        { ALERT_SYNC_LIST, (PAGE_ITEMS + 1) * ENTRY_BYTES, REJECTED },
        { ALERT_SYNC_FETCH, 0, ACCEPTED },
        { ALERT_SYNC_FETCH, REQUEST_BYTES - 1, REJECTED },
        { ALERT_SYNC_FETCH, PAGE_ITEMS * REQUEST_BYTES, ACCEPTED },
        { ALERT_SYNC_FETCH, (PAGE_ITEMS + 1) * REQUEST_BYTES, REJECTED },
        /* Records belong to the engine. */
        { ENGINE_ALERT_RECORDS_KEY, 0, REJECTED },
    };
    start_replicas(2);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const uint64_t rejected_before = COUNTER(replica_a, rejected);

        send_to_a("b", cases[i].key, zeros(cases[i].body_bytes));

        assert_int_equal(COUNTER(replica_a, rejected) - rejected_before,
                         cases[i].expected == REJECTED);
    }
}

/* A header has the version 3, the sender's name with its length, and a round of four bytes. */
static void malformed_header_is_rejected(void **state)
{
    (void)state;
    static const struct str headers[] = {
        STR_INIT(""),
        STR_INIT("\3"),              /* The name is missing. */
        STR_INIT("\2\1b\1\0\0\0"),   /* The version is wrong. */
        STR_INIT("\3\1b\1\0\0"),     /* The round is incomplete. */
        STR_INIT("\3\377b\1\0\0\0"), /* The name exceeds the message. */
    };
    start_replicas(2);

    for (size_t i = 0; i < ARRAY_LEN(headers); i++)
        step_without_sending(replica_a, message_arrived(STR(ALERT_SYNC_LIST), headers[i]));

    assert_int_equal(COUNTER(replica_a, rejected), ARRAY_LEN(headers));
}

/* No timer event runs, so no fetch is served and the 17th finds the queue full. */
static void peer_can_queue_16_fetches(void **state)
{
    (void)state;
    start_replicas(2);

    for (size_t i = 0; i < 17; i++)
        send_to_a("b", ALERT_SYNC_FETCH, zeros(REQUEST_BYTES));

    assert_int_equal(COUNTER(replica_a, rejected), 1);
}

/* A response ends once it has reached 128 KiB, which bounds the work of one step. Two peers each
 * fetch four alerts of 64 KiB, so each gets two messages of two alerts. They alternate, so that one
 * large fetch does not delay the other peer. */
static void peers_are_served_in_turn_in_messages_of_128_kib(void **state)
{
    (void)state;
    enum { ALERTS = 4, KIB = 1024 };
    static char summary[64 * KIB];
    memset(summary, 'x', sizeof summary - 1);
    start_replicas(3);
    post_alerts(replica_a, (struct post){ .source = PROMETHEUS_1,
                                          .count = ALERTS,
                                          .lifetime_ms = LIFETIME_MS,
                                          .summary = summary });

    /* A request for a missing alert is its fingerprint, with all other fields zero. */
    struct buf requests = { 0 };
    for (unsigned number = 0; number < ALERTS; number++) {
        buf_le64(&requests, find_alert(replica_a, number)->fp);
        buf_str(&requests, zeros(REQUEST_BYTES - sizeof(fingerprint)));
    }
    send_to_a("b", ALERT_SYNC_FETCH, buf_view(&requests));
    send_to_a("c", ALERT_SYNC_FETCH, buf_view(&requests));
    buf_deinit(&requests);

    static const char *const recipients[] = { "b", "c", "b", "c" };
    for (size_t i = 0; i < ARRAY_LEN(recipients); i++) {
        step_without_sending(replica_a, TIMER);
        assert_int_equal(cluster.last_output.count, 1);
        assert_true(str_eq(cluster.last_output.msgs[0].to, str_c(recipients[i])));
        assert_in_range(cluster.last_output.msgs[0].bytes.n, 128 * KIB, 129 * KIB);
    }
}

/* ---- Peers ---- */

static void single_node_has_no_rounds(void **state)
{
    (void)state;
    start_replicas(2);

    step(replica_a, peer_left(replica_b->name));
    run_for_ms(ROUND_MS);

    assert_int_equal(alert_sync_deadline(replica_a->sync).ms, MONO_NEVER.ms);
    assert_int_equal(COUNTER(replica_a, digests_sent), 0);
}

/* Peer c leaves twice, b joins again, and a peer without a name joins. Only b remains, so the next
 * round sends exactly one digest. */
static void repeated_or_invalid_membership_events_are_ignored(void **state)
{
    (void)state;
    start_replicas(3);

    step(replica_a, peer_left(replica_c->name));
    step(replica_a, peer_left(replica_c->name));
    step(replica_a, peer_joined(replica_b->name));
    step(replica_a, peer_joined(STR_EMPTY));

    step_without_sending(replica_a, START_ROUND);
    assert_int_equal(cluster.last_output.count, 1);
    assert_true(str_eq(cluster.last_output.msgs[0].to, replica_b->name));
}

/* A round sends digests to at most 16 random peers. Each of 32 peers should thus be chosen in half
 * of the rounds. The tolerance of 40 is four standard deviations. */
static void large_cluster_is_sampled_evenly_with_16_peers_per_round(void **state)
{
    (void)state;
    enum { PEERS = 32, ROUNDS = 400, LONGEST_NAME = 255, SHORTEST_NAME = LONGEST_NAME - PEERS + 1 };
    start_replicas(1);

    /* A peer is identified by the length of its name. The last name is too long. */
    for (size_t length = SHORTEST_NAME; length <= LONGEST_NAME + 1; length++)
        step_without_sending(replica_a, peer_joined(zeros(length)));

    unsigned digests_to_peer[PEERS] = { 0 };
    for (unsigned round = 0; round < ROUNDS; round++) {
        step_without_sending(replica_a, START_ROUND);
        assert_int_equal(cluster.last_output.count, 16);
        for (size_t i = 0; i < cluster.last_output.count; i++) {
            const size_t name_length = cluster.last_output.msgs[i].to.n;
            assert_in_range(name_length, SHORTEST_NAME, LONGEST_NAME);
            digests_to_peer[name_length - SHORTEST_NAME]++;
        }
    }

    for (size_t peer = 0; peer < PEERS; peer++)
        assert_in_range(digests_to_peer[peer], ROUNDS / 2 - 40, ROUNDS / 2 + 40);
}

/* The expected values are the first two outputs of SplitMix64 for the seed 0. */
static void hashes_are_mixed_with_splitmix64(void **state)
{
    (void)state;
    assert_int_equal(alert_hash_mix(0, 0), 0xe220a8397b1dcdaf);
    assert_int_equal(alert_hash_mix(1, 0x9e3779b97f4a7c14), 0x6e789e6aa1b965f4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLUSTER_TEST(alerts_of_one_replica_reach_all),
        CLUSTER_TEST(replicas_with_the_same_senders_exchange_only_digests),
        CLUSTER_TEST(digest_has_one_bucket_for_up_to_16_alerts),
        CLUSTER_TEST(one_missing_alert_lists_only_its_bucket),
        CLUSTER_TEST(list_of_a_large_store_takes_more_than_one_step),
        CLUSTER_TEST(missed_resolution_is_fetched_even_after_a_long_time),
        CLUSTER_TEST(new_replica_gets_the_bulk_from_one_peer_page_by_page),
        CLUSTER_TEST(more_than_256_alerts_are_fetched_from_only_one_peer),
        CLUSTER_TEST(bulk_transfer_is_followed_by_a_round_with_the_other_peer),
        CLUSTER_TEST(stalled_bulk_transfer_continues_from_another_peer),
        CLUSTER_TEST(bulk_transfer_continues_at_once_if_its_source_leaves),
        CLUSTER_TEST(round_does_not_restart_a_list_in_progress),
        CLUSTER_TEST(dropped_digest_is_resent_once_peer_knows_sender),
        CLUSTER_TEST(digest_is_resent_after_suspension),
        CLUSTER_TEST(renewals_to_one_replica_keep_the_others_from_expiring),
        CLUSTER_TEST(renewals_beyond_one_page_are_fetched_once_in_one_round),
        CLUSTER_TEST(replicas_with_different_senders_renew_each_other),
        CLUSTER_TEST(short_lifetime_is_fetched_two_rounds_before_it_ends),
        CLUSTER_TEST(renewal_is_requested_after_half_of_the_lifetime_or_45s_early),
        CLUSTER_TEST(alert_that_no_replica_has_renewed_is_not_transferred),
        CLUSTER_TEST(annotations_posted_to_one_replica_spread_within_a_minute),
        CLUSTER_TEST(message_from_an_unknown_sender_is_rejected),
        CLUSTER_TEST(peer_beyond_the_limit_stays_unknown),
        CLUSTER_TEST(message_of_wrong_size_or_key_is_rejected),
        CLUSTER_TEST(malformed_header_is_rejected),
        CLUSTER_TEST(peer_can_queue_16_fetches),
        CLUSTER_TEST(peers_are_served_in_turn_in_messages_of_128_kib),
        CLUSTER_TEST(single_node_has_no_rounds),
        CLUSTER_TEST(repeated_or_invalid_membership_events_are_ignored),
        CLUSTER_TEST(large_cluster_is_sampled_evenly_with_16_peers_per_round),
        CLUSTER_TEST(hashes_are_mixed_with_splitmix64),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
