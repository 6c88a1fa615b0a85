/* Tests the merging of peer state in slices. */
#include "unit/engine/engine_fixture.h"

#include "gossip/gossip.h"

/* Encodes one silence whose comment pads it to exactly this size. */
static struct str silence_of_size(size_t bytes)
{
    struct peer_silences silence = { .count = 1, .comment_bytes = bytes - 100 };
    const size_t overhead_bytes = encode_custom_silences(silence).n - silence.comment_bytes;
    silence.comment_bytes = bytes - overhead_bytes;

    const struct str encoded = encode_custom_silences(silence);
    assert_int_equal(encoded.n, bytes);
    return encoded;
}

static void peer_silences_are_applied_journaled_and_relayed_once(void **state)
{
    (void)state;
    start_engine();
    const struct str silences = encode_silences(2);

    receive_from_peer(SILENCES_KEY, silences);
    assert_int_equal(silences_count(), 2);
    assert_true(next_step_ms() > fixture->now_ms); /* The dispatcher has already processed them. */

    run_for_ms(10);
    receive_from_peer(SILENCES_KEY, silences);
    run_for_ms(10);
    EXPECT_EFFECTS("at 0 ms: relay silences\n"
                   "at 0 ms: journal write: 2 x silence\n");

    crash_and_restart();
    assert_int_equal(silences_count(), 2);
}

static void peer_nflog_entries_are_journaled_and_relayed_once(void **state)
{
    (void)state;
    start_engine();
    const struct str entries = encode_nflog_entries(3);

    for (int i = 0; i < 2; i++) {
        receive_from_peer(NFLOG_KEY, entries);
        run_for_ms(10);
    }
    EXPECT_EFFECTS("at 0 ms: relay nflog entries\n"
                   "at 0 ms: journal write: 3 x nflog entry\n");
    assert_true(str_eq(buf_view(&fixture->last_broadcast), entries));

    crash_and_restart();
    assert_int_equal(nflog_entries_count(), 3);
}

static void empty_message_and_unknown_key_are_ignored(void **state)
{
    (void)state;
    start_engine();

    receive_from_peer(NFLOG_KEY, STR_EMPTY);
    receive_from_peer("unknown", encode_nflog_entries(3));
    run_for_ms(10);

    EXPECT_NO_EFFECTS();
}

static void only_messages_up_to_half_a_packet_are_relayed(void **state)
{
    (void)state;
    start_engine();

    receive_from_peer(SILENCES_KEY, silence_of_size(GOSSIP_RELAY_BYTES_MAX));
    run_for_ms(10);
    receive_from_peer(SILENCES_KEY, silence_of_size(GOSSIP_RELAY_BYTES_MAX + 1));
    EXPECT_EFFECTS("at 0 ms: relay silences\n"
                   "at 0 ms: journal write: silence\n"
                   "at 10 ms: journal write: silence\n");
}

/* A message of up to 64 KiB is merged on receipt. A larger one is left to later steps of the
 * engine, so that it does not delay other work. */
static void state_over_64_kib_is_queued(void **state)
{
    (void)state;
    start_engine();

    receive_from_peer(SILENCES_KEY, silence_of_size(64 * 1024));
    assert_int_equal(silences_count(), 1);

    receive_from_peer(SILENCES_KEY, silence_of_size(64 * 1024 + 1));
    assert_int_equal(silences_count(), 1);
    assert_true(has_immediate_work());

    step_engine();
    assert_int_equal(silences_count(), 2);

    /* LeakSanitizer checks that a state that is still queued is freed with the engine. */
    receive_from_peer(SILENCES_KEY, silence_of_size(64 * 1024 + 1));
}

/* Of the small message, 500 entries are merged on receipt and one is queued. The large message is
 * queued whole. Each step then merges up to 500 entries of one message. */
static void queued_states_are_merged_in_order_500_records_per_step(void **state)
{
    (void)state;
    /* The first step finishes the small message, and the others work through the large one. */
    static const size_t merged_after_step[] = { 501, 1001, 1501, 2001, 2501, 2502 };
    start_engine();

    /* The second round uses a queue that has been emptied. */
    for (int round = 0; round < 2; round++) {
        const size_t before = nflog_entries_count();
        receive_from_peer(NFLOG_KEY, encode_nflog_entries(501));
        receive_from_peer(NFLOG_KEY, encode_nflog_entries(2001));
        assert_int_equal(nflog_entries_count(), before + 500);

        for (size_t i = 0; i < ARRAY_LEN(merged_after_step); i++) {
            assert_true(has_immediate_work());
            step_engine();
            assert_int_equal(nflog_entries_count(), before + merged_after_step[i]);
        }
        assert_true(next_step_ms() > 0);
    }
}

static void engine_is_merging_until_the_queue_is_empty(void **state)
{
    (void)state;
    start_engine();
    configure_route_with_members(2);

    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1001));
    while (nflog_entries_count() < 1001) {
        assert_true(alert_engine_is_merging(fixture->engine));

        step_engine();
    }
    assert_false(alert_engine_is_merging(fixture->engine));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(peer_silences_are_applied_journaled_and_relayed_once),
        ENGINE_TEST(peer_nflog_entries_are_journaled_and_relayed_once),
        ENGINE_TEST(empty_message_and_unknown_key_are_ignored),
        ENGINE_TEST(only_messages_up_to_half_a_packet_are_relayed),
        ENGINE_TEST(state_over_64_kib_is_queued),
        ENGINE_TEST(queued_states_are_merged_in_order_500_records_per_step),
        ENGINE_TEST(engine_is_merging_until_the_queue_is_empty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
