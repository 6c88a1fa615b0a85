/* Tests how anti-entropy carries resolutions between two complete alert engines, with their
 * dispatchers and garbage collection. The rules are those of internals/alert-status.md.
 * alert_sync_test.c tests the protocol itself. */
#include "unit/engine/engine_fixture.h"

#include "cluster/alert_sync.h"

enum { TICK_MS = 100 };

struct test_replica {
    struct engine_fixture *fixture;
    struct alert_sync *sync;
    struct alert_sync_stats stats;
    struct alert_sync_out outbox;
};

/* The replica that knows of a resolution, and the one that lacks it. */
static struct test_replica informed, uninformed;

/* Makes the functions of the engine fixture operate on this replica. */
static void switch_to(const struct test_replica *replica)
{
    fixture = replica->fixture;
}

static void init_replica(struct test_replica *replica)
{
    set_up_fixture(NULL);
    *replica = (struct test_replica){ .fixture = fixture };
    alert_sync_out_init(&replica->outbox);
}

static void deinit_replica(struct test_replica *replica)
{
    alert_sync_free(replica->sync);
    alert_sync_out_deinit(&replica->outbox);
    switch_to(replica);
    tear_down_fixture(NULL);
}

static int set_up(void **state)
{
    (void)state;
    init_replica(&informed);
    init_replica(&uninformed);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    deinit_replica(&informed);
    deinit_replica(&uninformed);
    return 0;
}

#define SYNC_TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

static void step_sync(struct test_replica *replica, struct alert_sync_event event)
{
    switch_to(replica);
    alert_sync_step(replica->sync, now().mono, now().wall, &event, &replica->outbox);
}

static void start_sync(struct test_replica *replica, struct str name, struct str peer_name)
{
    const struct alert_sync_config config = { .name = name, .engine = replica->fixture->engine };
    replica->sync = alert_sync_new(&config, &replica->stats);
    step_sync(replica, (struct alert_sync_event){ .kind = ALERT_SYNC_PEER_UP, .name = peer_name });
}

/* Runs the sender for one tick and delivers its messages. */
static void run_tick(struct test_replica *sender, struct test_replica *receiver)
{
    switch_to(sender);
    run_for_ms(TICK_MS);
    step_sync(sender, (struct alert_sync_event){ .kind = ALERT_SYNC_TIMER });

    switch_to(receiver);
    for (size_t i = 0; i < sender->outbox.count; i++) {
        const struct alert_sync_msg *message = &sender->outbox.msgs[i];
        if (alert_sync_key(message->key))
            step_sync(receiver, (struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE,
                                                           .key = message->key,
                                                           .bytes = message->bytes });
        else
            receive_alert_records(message->bytes);
    }
    alert_sync_out_reset(&sender->outbox);
}

/* Connects the replicas and runs two rounds of anti-entropy. */
static void synchronize(void)
{
    start_sync(&informed, STR("informed"), /*peer_name=*/STR("uninformed"));
    start_sync(&uninformed, STR("uninformed"), /*peer_name=*/STR("informed"));
    for (int elapsed_ms = 0; elapsed_ms < 2 * ALERT_SYNC_INTERVAL_MS; elapsed_ms += TICK_MS) {
        run_tick(&informed, &uninformed);
        run_tick(&uninformed, &informed);
    }
}

/* Lets an alert expire on the informed replica, whose notifications DISPATCH_HOLD blocks. The other
 * replica joins long afterwards. Returns the number of alerts that it then has. */
static size_t alerts_on_replica_that_joins_late(void)
{
    switch_to(&informed);
    send_dispatch_event((struct dispatch_event){ .kind = DISPATCH_HOLD, .hold = true });
    post_alert("A", /*lifetime_ms=*/1000);
    run_for_ms(2 * ALERT_RECENT_MS);

    switch_to(&uninformed);
    start_engine();
    run_for_ms(2 * ALERT_RECENT_MS);
    synchronize();

    switch_to(&uninformed);
    return alerts_count();
}

/* An alert expired long before a second replica joins. Its group has not been notified, and the new
 * replica may have to take that over, so it receives the alert. */
static void old_resolution_is_shared_while_a_receiver_is_owed_it(void **state)
{
    (void)state;
    switch_to(&informed);
    start_engine();
    configure_route();

    assert_int_equal(alerts_on_replica_that_joins_late(), 1);
}

/* An alert expired long before a second replica joins. No route is configured, so nothing is left
 * to send, and the new replica does not receive the alert. */
static void old_resolution_is_not_shared_if_no_group_has_the_alert(void **state)
{
    (void)state;
    switch_to(&informed);
    start_engine();

    assert_int_equal(alerts_on_replica_that_joins_late(), 0);
}

/* The alert fires on both replicas, but only one receives the resolution. Garbage collection leaves
 * only a tombstone (the reports without the labels) there, which must suffice to resolve the
 * other's alert. */
static void missed_resolution_is_fetched_from_a_tombstone(void **state)
{
    (void)state;
    switch_to(&informed);
    fixture->options.alerts_gc_ms = 1000;
    start_engine();
    fire_alert("A");
    run_for_ms(10);
    resolve_alert("A");
    run_until_ms(2000);
    assert_int_equal(alerts_count(), 0); /* Only the tombstone remains. */

    switch_to(&uninformed);
    start_engine();
    fire_alert("A");
    run_until_ms(2000);

    synchronize();

    switch_to(&uninformed);
    assert_int_equal(alert_state("A"), ALERT_RESOLVED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(old_resolution_is_shared_while_a_receiver_is_owed_it),
        SYNC_TEST(old_resolution_is_not_shared_if_no_group_has_the_alert),
        SYNC_TEST(missed_resolution_is_fetched_from_a_tombstone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
