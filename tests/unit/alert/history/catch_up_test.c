/* Tests the fetching of missed history events. The expected counts are those of the events that
 * each test creates: a replica must end up with every event exactly once. */
#include "alert/history/catch_up.h"
#include "lib/assert_values.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { MINUTE_MS = 60000, NOW = 20000 * MINUTE_MS, RETENTION_MS = NOW };

struct minutes {
    int first, last;
    int delay_ms;
};

/* Adds a firing, which this replica observed after delay_ms, and a notification to each minute. */
static void record_events(struct history *history, struct minutes minutes)
{
    for (wall_ms minute = minutes.first; minute <= minutes.last; minute++) {
        history_add(history,
                    &(struct history_event){ .kind = HISTORY_FIRING,
                                             .at = minute * MINUTE_MS + minutes.delay_ms });
        history_add(history,
                    &(struct history_event){ .kind = HISTORY_SENT,
                                             .at = minute * MINUTE_MS + 5000,
                                             .node = STR("a name from before a restart") });
    }
}

/* Runs the exchange with one peer, in which each page arrives twice. Returns the number of
 * pages. */
static int fetch(struct history_catch_up *catch_up, const struct history *peer, bool shares_alerts)
{
    struct buf request = { 0 };
    struct buf page = { 0 };
    int pages = 0;
    history_catch_up_add_peer(catch_up, NOW, STR("peer"), shares_alerts);
    for (; history_catch_up_request(catch_up, NOW, STR("self"), &request).n; pages++) {
        assert_str(history_catch_up_respond(peer, NOW, STR("peer"), buf_view(&request), &page),
                   "self");
        assert_true(history_catch_up_receive(catch_up, NOW, buf_view(&page)));
        assert_false(history_catch_up_receive(catch_up, NOW, buf_view(&page)));
        buf_reset(&request);
        buf_reset(&page);
    }
    buf_deinit(&request);
    buf_deinit(&page);
    return pages;
}

struct counts {
    int of_kind[HISTORY_KINDS];
    wall_ms last;
};

static bool count_event(void *arg, const struct history_event *event)
{
    struct counts *counts = arg;
    assert_true(event->at >= counts->last);
    counts->last = event->at;
    counts->of_kind[event->kind]++;
    return true;
}

static void expect_in_order(struct history *history, int firings, int notifications)
{
    struct counts counts = { 0 };
    struct history_view *view = history_view(history);
    history_view_visit(view, count_event, &counts);
    history_view_free(view);
    assert_int_equal(counts.of_kind[HISTORY_FIRING], firings);
    assert_int_equal(counts.of_kind[HISTORY_SENT], notifications);
}

/* The local replica was down after minute 100. One peer lacks part of that time, and the other has
 * all 10000 minutes. Each saw the same firings at slightly different times. Each minute has one
 * firing and one notification, which must be stored exactly once, also after a restart. */
static void downtime_is_filled_once_from_peers_with_gaps(void **state)
{
    (void)state;
    struct history *local = history_new(HISTORY_BYTES_MAX);
    struct history *partial = history_new(HISTORY_BYTES_MAX);
    struct history *whole = history_new(HISTORY_BYTES_MAX);
    record_events(local, (struct minutes){ .first = 1, .last = 100 });
    record_events(partial, (struct minutes){ .first = 1, .last = 3000, .delay_ms = 10 });
    record_events(partial, (struct minutes){ .first = 9000, .last = 10000, .delay_ms = 10 });
    record_events(whole, (struct minutes){ .first = 1, .last = 10000, .delay_ms = 900 });

    struct history_catch_up *catch_up = history_catch_up_new(local, NOW, RETENTION_MS);
    history_add(local, &(struct history_event){ .kind = HISTORY_JOINED, .at = NOW });
    fetch(catch_up, partial, /*shares_alerts=*/true);
    const int pages = fetch(catch_up, whole, /*shares_alerts=*/true);

    assert_true(pages > 3);
    expect_in_order(local, /*firings=*/10000, /*notifications=*/10000);

    struct history *restarted = history_new(HISTORY_BYTES_MAX);
    struct buf file = { 0 };
    history_drain(local, &file);
    history_restore(restarted, buf_view(&file));

    expect_in_order(restarted, /*firings=*/10000, /*notifications=*/10000);

    buf_deinit(&file);
    history_catch_up_free(catch_up);
    history_free(restarted);
    history_free(local);
    history_free(partial);
    history_free(whole);
}

/* The retention reaches back to minute 91, which leaves the events of ten minutes. Each minute has
 * one notification and one firing. Firings are fetched only from a peer that shares alerts. */
static void new_replica_fetches_within_retention_and_sharing(void **state)
{
    (void)state;
    for (int shares_alerts = 0; shares_alerts < 2; shares_alerts++) {
        struct history *local = history_new(HISTORY_BYTES_MAX);
        struct history *peer = history_new(HISTORY_BYTES_MAX);
        record_events(peer, (struct minutes){ .first = 1, .last = 100, .delay_ms = 10 });
        struct history_catch_up *catch_up = history_catch_up_new(local, NOW, NOW - 91 * MINUTE_MS);

        fetch(catch_up, peer, shares_alerts);

        expect_in_order(local, /*firings=*/shares_alerts ? 10 : 0, /*notifications=*/10);
        history_catch_up_free(catch_up);
        history_free(local);
        history_free(peer);
    }
}

/* Each minute has one firing and one notification, and a partition hid minutes 11 to 90. The
 * replica was running and observes firings itself, so it keeps its own 20 and fetches only the
 * missing notifications. */
static void partition_is_repaired_despite_newer_events(void **state)
{
    (void)state;
    struct history *local = history_new(HISTORY_BYTES_MAX);
    struct history *peer = history_new(HISTORY_BYTES_MAX);
    struct history_catch_up *catch_up = history_catch_up_new(local, /*now=*/0, RETENTION_MS);
    history_catch_up_add_peer(catch_up, /*now=*/0, STR("peer"), /*shares_alerts=*/true);
    history_catch_up_remove_peer(catch_up, STR("peer"));
    record_events(local, (struct minutes){ .first = 1, .last = 10 });
    record_events(local, (struct minutes){ .first = 91, .last = 100 });
    record_events(peer, (struct minutes){ .first = 1, .last = 100, .delay_ms = 10 });

    fetch(catch_up, peer, /*shares_alerts=*/true);

    expect_in_order(local, /*firings=*/20, /*notifications=*/100);
    history_catch_up_free(catch_up);
    history_free(local);
    history_free(peer);
}

/* Frees a replica's state, and returns the history that it loads from `file` at its next start. */
static struct history *restart(struct history *history, struct history_catch_up *catch_up,
                               struct buf *file)
{
    history_drain(history, file);
    history_catch_up_free(catch_up);
    history_free(history);
    history = history_new(HISTORY_BYTES_MAX);
    history_restore(history, buf_view(file));
    return history;
}

/* The replica starts empty and alone, and sees minutes 51 to 60 of its peer's 100. It meets the
 * peer in that run, or after a restart. A further run no longer asks for that period. */
static void replica_that_started_alone_gets_each_event_once(void **state)
{
    (void)state;
    for (int restarts = 0; restarts <= 2; restarts++) {
        struct history *local = history_new(HISTORY_BYTES_MAX);
        struct history *peer = history_new(HISTORY_BYTES_MAX);
        struct buf file = { 0 };
        record_events(peer, (struct minutes){ .first = 1, .last = 100, .delay_ms = 900 });
        struct history_catch_up *catch_up = history_catch_up_new(local, 50 * MINUTE_MS, NOW);
        record_events(local, (struct minutes){ .first = 51, .last = 60 });
        for (int i = 0; i < restarts; i++) {
            local = restart(local, catch_up, &file);
            assert_int_equal(history_extent(local).recorded_since, 50 * MINUTE_MS);
            catch_up = history_catch_up_new(local, 61 * MINUTE_MS, RETENTION_MS);
            history_add(local,
                        &(struct history_event){ .kind = HISTORY_LEFT, .at = 61 * MINUTE_MS });
        }

        fetch(catch_up, peer, /*shares_alerts=*/true);

        expect_in_order(local, /*firings=*/100, /*notifications=*/100);
        local = restart(local, catch_up, &file);
        assert_int_equal(history_open_gap(local, NOW), history_extent(peer).newest);
        buf_deinit(&file);
        history_free(local);
        history_free(peer);
    }
}

/* The files have lost minutes 11 to 90. */
static void damaged_history_is_repaired_from_a_peer(void **state)
{
    (void)state;
    struct history *local = history_new(HISTORY_BYTES_MAX);
    struct history *peer = history_new(HISTORY_BYTES_MAX);
    record_events(local, (struct minutes){ .first = 1, .last = 10 });
    record_events(local, (struct minutes){ .first = 91, .last = 100 });
    record_events(peer, (struct minutes){ .first = 1, .last = 100, .delay_ms = 10 });
    history_note_damage(local, NOW);
    struct history_catch_up *catch_up = history_catch_up_new(local, NOW, RETENTION_MS);

    fetch(catch_up, peer, /*shares_alerts=*/true);

    expect_in_order(local, /*firings=*/100, /*notifications=*/100);
    assert_int_equal(history_extent(local).damaged_until, 0);
    history_catch_up_free(catch_up);
    history_free(local);
    history_free(peer);
}

/* history_catch_up_request() returns the peer to ask. Each peer gets ten attempts. */
static void unresponsive_and_departed_peers_are_skipped(void **state)
{
    (void)state;
    struct history *local = history_new(HISTORY_BYTES_MAX);
    struct history_catch_up *catch_up = history_catch_up_new(local, NOW, RETENTION_MS);
    struct buf request = { 0 };
    history_catch_up_add_peer(catch_up, NOW, STR("a"), /*shares_alerts=*/true);
    history_catch_up_add_peer(catch_up, NOW, STR("b"), /*shares_alerts=*/true);

    for (int attempt = 1; attempt <= 10; attempt++)
        assert_str(history_catch_up_request(catch_up, NOW, STR("self"), &request), "a");
    assert_str(history_catch_up_request(catch_up, NOW, STR("self"), &request), "b");

    assert_true(history_extent(local).is_catching_up);

    history_catch_up_remove_peer(catch_up, STR("b"));
    assert_false(history_extent(local).is_catching_up);
    buf_deinit(&request);
    history_catch_up_free(catch_up);
    history_free(local);
}

/* The input of count_accepted_firings(). The first peer joins at NOW. */
struct two_peers {
    wall_ms first_firing_at, second_firing_at;
    int64_t second_joins_after_ms;
};

/* Starts a replica at NOW whose history ends at minute 1, and lets it catch up with two peers. Each
 * peer has one firing. Returns how many of those two the replica accepts. */
static int count_accepted_firings(struct two_peers peers)
{
    struct history *local = history_new(HISTORY_BYTES_MAX);
    history_add(local, &(struct history_event){ .kind = HISTORY_JOINED, .at = 1 });
    history_add(local, &(struct history_event){ .kind = HISTORY_LEFT, .at = MINUTE_MS });
    struct history_catch_up *catch_up = history_catch_up_new(local, NOW, RETENTION_MS);

    const wall_ms fired_at[] = { peers.first_firing_at, peers.second_firing_at };
    const wall_ms joins_at[] = { NOW, NOW + peers.second_joins_after_ms };
    for (size_t i = 0; i < ARRAY_LEN(fired_at); i++) {
        struct history *peer = history_new(HISTORY_BYTES_MAX);
        struct buf request = { 0 }, page = { 0 };
        history_add(peer, &(struct history_event){ .kind = HISTORY_FIRING, .at = fired_at[i] });
        history_catch_up_add_peer(catch_up, joins_at[i], STR("peer"), /*shares_alerts=*/true);
        assert_true(history_extent(local).is_catching_up);
        history_catch_up_request(catch_up, NOW, STR("self"), &request);
        history_catch_up_respond(peer, NOW, STR("peer"), buf_view(&request), &page);
        assert_true(history_catch_up_receive(catch_up, NOW, buf_view(&page)));
        buf_deinit(&request);
        buf_deinit(&page);
        history_free(peer);
    }

    struct counts counts = { 0 };
    history_visit_page(local, /*since=*/0, INT64_MAX, count_event, &counts);
    history_catch_up_free(catch_up);
    history_free(local);
    return counts.of_kind[HISTORY_FIRING];
}

/* The replica was down from just after MINUTE_MS up to and including NOW. Two peers each offer one
 * firing, just inside or just outside that period. */
static void firings_are_fetched_only_for_the_downtime(void **state)
{
    (void)state;
    const struct two_peers inside = { .first_firing_at = MINUTE_MS + 1, .second_firing_at = NOW };
    const struct two_peers outside = { .first_firing_at = MINUTE_MS, .second_firing_at = NOW + 1 };

    assert_int_equal(count_accepted_firings(inside), 2);
    assert_int_equal(count_accepted_firings(outside), 0);
}

/* Two peers each offer a firing of the same alert from this replica's downtime. Firings 10 s apart
 * are stored as one event, and firings 20 s apart as two. */
static void firings_of_two_peers_ten_seconds_apart_count_as_copies(void **state)
{
    (void)state;
    static const struct {
        int apart_ms, accepted;
    } cases[] = {
        { .apart_ms = -20000, .accepted = 2 },
        { .apart_ms = -10000, .accepted = 1 },
        { .apart_ms = 10000, .accepted = 1 },
        { .apart_ms = 20000, .accepted = 2 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct two_peers peers = { .first_firing_at = 5 * MINUTE_MS,
                                         .second_firing_at = 5 * MINUTE_MS + cases[i].apart_ms };
        assert_int_equal(count_accepted_firings(peers), cases[i].accepted);
    }
}

/* Two peers each offer one firing from this replica's downtime. That of the second peer is accepted
 * only if it joins within five minutes of the replica's start. */
static void peer_that_joins_after_five_minutes_supplies_no_firings(void **state)
{
    (void)state;
    struct two_peers peers = { .first_firing_at = 5 * MINUTE_MS,
                               .second_firing_at = 9 * MINUTE_MS,
                               .second_joins_after_ms = 5 * MINUTE_MS };
    assert_int_equal(count_accepted_firings(peers), 2);

    peers.second_joins_after_ms++;
    assert_int_equal(count_accepted_firings(peers), 1);
}

/* A request starts with four varints. With fewer, the response has no recipient (an empty name) and
 * no content. */
static void truncated_request_gets_no_page(void **state)
{
    (void)state;
    struct history *history = history_new(HISTORY_BYTES_MAX);
    struct buf page = { 0 };

    for (size_t varints = 0; varints < 4; varints++)
        assert_str(
            history_catch_up_respond(history, NOW, STR("self"), str_of("\1\1\1", varints), &page),
            "");

    assert_int_equal(page.n, 0);
    history_free(history);
}

/* Each record is written a minute after the join. Its age says when the incident began. */
static void later_record_is_accepted_only_for_an_earlier_incident(void **state)
{
    (void)state;
    static const struct {
        double age_s;
        bool shares_alerts, is_accepted;
    } cases[] = { { 61, true, true }, { 59, true, false }, { 61, false, false } };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct history *history = history_new(HISTORY_BYTES_MAX);
        struct history *peer = history_new(HISTORY_BYTES_MAX);
        struct history_catch_up *catch_up = history_catch_up_new(history, NOW, RETENTION_MS);
        struct history_event record = { .kind = HISTORY_OUTCOME,
                                        .at = NOW + MINUTE_MS,
                                        .seconds = cases[i].age_s,
                                        .node = STR("peer") };

        history_add(peer, &record);
        fetch(catch_up, peer, cases[i].shares_alerts);
        const size_t fetched_bytes = history_extent(history).bytes;
        assert_int_equal(fetched_bytes > 0, cases[i].is_accepted);

        struct buf broadcast = { 0 };
        record.at++;
        history_write(&broadcast, &record);
        history_catch_up_receive_broadcast(catch_up, record.at, buf_view(&broadcast));
        assert_int_equal(history_extent(history).bytes > fetched_bytes, cases[i].is_accepted);

        buf_deinit(&broadcast);
        history_catch_up_free(catch_up);
        history_free(peer);
        history_free(history);
    }
}

/* A peer offers a firing and a notification from the downtime, and then broadcasts a record. With a
 * wrong clock, its times do not match those of the other replicas, so only the notification is
 * stored. A slow exchange is not a wrong clock. A page that lacks its end is rejected. */
static void peer_with_a_wrong_clock_supplies_no_events(void **state)
{
    (void)state;
    static const struct {
        int written_after_ms, received_after_ms; /* By the peer's clock, and by the local one. */
        bool is_accepted;
    } cases[] = {
        { .written_after_ms = 10 * MINUTE_MS },
        { .written_after_ms = -MINUTE_MS },
        { .written_after_ms = 10000, .is_accepted = true },
        { .written_after_ms = -10000, .is_accepted = true },
        { .received_after_ms = 5 * MINUTE_MS, .is_accepted = true },
        { .written_after_ms = 5 * MINUTE_MS,
          .received_after_ms = 5 * MINUTE_MS,
          .is_accepted = true },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const wall_ms written_at = NOW + cases[i].written_after_ms;
        const wall_ms received_at = NOW + cases[i].received_after_ms;
        struct history *local = history_new(HISTORY_BYTES_MAX);
        struct history *peer = history_new(HISTORY_BYTES_MAX);
        struct history_catch_up *catch_up = history_catch_up_new(local, NOW, RETENTION_MS);
        struct buf request = { 0 }, repeated = { 0 }, page = { 0 }, broadcast = { 0 };
        record_events(peer, (struct minutes){ .first = 1, .last = 1 });

        history_catch_up_add_peer(catch_up, NOW, STR("peer"), /*shares_alerts=*/true);
        history_catch_up_request(catch_up, NOW, STR("self"), &request);
        history_catch_up_respond(peer, written_at, STR("peer"), buf_view(&request), &page);
        history_catch_up_request(catch_up, received_at, STR("self"), &repeated);
        assert_false(history_catch_up_receive(catch_up, received_at, str_of(page.p, page.n - 1)));
        assert_true(history_catch_up_receive(catch_up, received_at, buf_view(&page)));

        expect_in_order(local, /*firings=*/cases[i].is_accepted,
                        /*notifications=*/cases[i].is_accepted);
        assert_int_equal(history_catch_up_request(catch_up, received_at, STR("self"), &request).n,
                         0);

        const size_t fetched_bytes = history_extent(local).bytes;
        history_write(&broadcast,
                      &(struct history_event){
                          .kind = HISTORY_OUTCOME, .at = NOW, .seconds = 60, .node = STR("peer") });
        history_catch_up_receive_broadcast(catch_up, received_at, buf_view(&broadcast));

        assert_int_equal(history_extent(local).bytes > fetched_bytes, cases[i].is_accepted);

        buf_deinit(&request);
        buf_deinit(&repeated);
        buf_deinit(&page);
        buf_deinit(&broadcast);
        history_catch_up_free(catch_up);
        history_free(peer);
        history_free(local);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(downtime_is_filled_once_from_peers_with_gaps),
        cmocka_unit_test(new_replica_fetches_within_retention_and_sharing),
        cmocka_unit_test(partition_is_repaired_despite_newer_events),
        cmocka_unit_test(replica_that_started_alone_gets_each_event_once),
        cmocka_unit_test(damaged_history_is_repaired_from_a_peer),
        cmocka_unit_test(unresponsive_and_departed_peers_are_skipped),
        cmocka_unit_test(firings_are_fetched_only_for_the_downtime),
        cmocka_unit_test(firings_of_two_peers_ten_seconds_apart_count_as_copies),
        cmocka_unit_test(peer_that_joins_after_five_minutes_supplies_no_firings),
        cmocka_unit_test(truncated_request_gets_no_page),
        cmocka_unit_test(later_record_is_accepted_only_for_an_earlier_incident),
        cmocka_unit_test(peer_with_a_wrong_clock_supplies_no_events),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
