/* Tests the ranking, replacement and pruning of the broadcast queue. */
#include "unit/gossip/wire.h"

enum { OVERHEAD_BYTES = 2, TRANSMIT_LIMIT = 3, MESSAGES_MAX = 100 };

static struct queue queue;

static int tear_down(void **state)
{
    queue_deinit(&queue);
    assert_int_equal(queue.count, 0);
    assert_null(queue.items);
    return free_temporaries(state);
}

static void enqueue(const char *message)
{
    queue_put(&queue, /*subject=*/STR_EMPTY, str_c(message));
}

struct packet {
    const char *messages; /* They are separated by spaces. */
    size_t used_bytes;
};

/* Selects the messages for one packet, and counts a transmission for each. */
static struct packet transmit_packet(size_t room_bytes, size_t messages_max)
{
    struct queue_item *items[MESSAGES_MAX];
    size_t left_bytes = room_bytes;
    const size_t count = queue_select(&queue, &left_bytes, OVERHEAD_BYTES, items, messages_max);

    struct buf text = { 0 };
    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            buf_byte(&text, ' ');
        buf_str(&text, items[i]->bytes);
        queue_sent(&queue, items[i], TRANSMIT_LIMIT);
    }
    return (struct packet){ .messages = temporary(&text).p, .used_bytes = room_bytes - left_bytes };
}

/* Transmits every message once, and returns them in the order of their rank. */
static const char *transmit_all(void)
{
    return transmit_packet(/*room_bytes=*/1000, MESSAGES_MAX).messages;
}

static void rank_is_fewest_transmits_then_longest_then_newest(void **state)
{
    (void)state;
    enqueue("older");
    enqueue("newer");
    enqueue("longest");
    assert_string_equal(transmit_all(), "longest newer older");

    enqueue("last");
    assert_string_equal(transmit_all(), "last longest newer older");
}

static void message_that_does_not_fit_is_skipped_for_shorter_ones(void **state)
{
    (void)state;
    enqueue("much-too-long");
    enqueue("four");
    enqueue("to");
    const size_t room_bytes = strlen("four") + strlen("to") + 2 * OVERHEAD_BYTES;

    const struct packet packet = transmit_packet(room_bytes, MESSAGES_MAX);

    assert_string_equal(packet.messages, "four to");
    assert_int_equal(packet.used_bytes, room_bytes);
}

static void selection_stops_at_the_message_limit(void **state)
{
    (void)state;
    enqueue("longest");
    enqueue("short");

    const struct packet packet = transmit_packet(/*room_bytes=*/1000, /*messages_max=*/1);

    assert_string_equal(packet.messages, "longest");
    assert_int_equal(packet.used_bytes, strlen("longest") + OVERHEAD_BYTES);
}

/* Even an empty message is selected only if the room exceeds the overhead per message. */
static void room_for_only_the_overhead_selects_nothing(void **state)
{
    (void)state;
    enqueue("");

    assert_int_equal(transmit_packet(OVERHEAD_BYTES, MESSAGES_MAX).used_bytes, 0);
    assert_int_equal(transmit_packet(OVERHEAD_BYTES + 1, MESSAGES_MAX).used_bytes, OVERHEAD_BYTES);
}

static void message_is_removed_at_the_transmit_limit(void **state)
{
    (void)state;
    enqueue("message");

    for (unsigned i = 0; i < TRANSMIT_LIMIT; i++)
        assert_string_equal(transmit_all(), "message");

    assert_int_equal(queue.count, 0);
    assert_int_equal(queue.bytes, 0);
}

/* queue_sent() is called without queue_select(). The second call reaches the limit and removes the
 * message. */
static void transmission_without_selection_counts(void **state)
{
    (void)state;
    struct queue_item *item = queue_put(&queue, STR("subject"), STR("message"));
    assert_text_equal(item->subject, "subject");
    assert_text_equal(item->bytes, "message");

    queue_sent(&queue, item, /*limit=*/2);
    assert_int_equal(item->transmits, 1);

    queue_sent(&queue, item, /*limit=*/2);
    assert_int_equal(queue.count, 0);
    assert_false(queue_has(&queue, STR("subject")));
}

static void message_about_the_same_node_replaces_the_queued_one(void **state)
{
    (void)state;
    queue_put(&queue, STR("node-a"), STR("old"));
    queue_put(&queue, STR("node-b"), STR("other"));
    transmit_all();

    queue_put(&queue, STR("node-a"), STR("new"));

    assert_string_equal(transmit_all(), "new other");
}

static void cancel_removes_only_the_message_about_that_node(void **state)
{
    (void)state;
    queue_put(&queue, STR("a"), STR("about-a"));
    queue_put(&queue, STR("b"), STR("about-b"));

    queue_cancel(&queue, STR("a"));

    assert_false(queue_has(&queue, STR("a")));
    assert_true(queue_has(&queue, STR("b")));
    assert_string_equal(transmit_all(), "about-b");
}

/* queue_prune() returns the number of messages that it has dropped. */
static void pruning_drops_the_most_sent_and_shortest(void **state)
{
    (void)state;
    enqueue("sent-and-long");
    enqueue("sent");
    transmit_all();
    enqueue("new");

    assert_int_equal(queue_prune(&queue, /*keep=*/2), 1);

    assert_string_equal(transmit_all(), "new sent-and-long");
    assert_int_equal(queue_prune(&queue, /*keep=*/2), 0);
}

static void pruning_continues_with_the_oldest_unsent_message(void **state)
{
    (void)state;
    enqueue("sent");
    transmit_all();
    enqueue("old");
    enqueue("new");

    assert_int_equal(queue_prune(&queue, /*keep=*/1), 2);

    assert_string_equal(transmit_all(), "new");
    assert_int_equal(queue_prune(&queue, /*keep=*/0), 1);
}

static void apply_random_operation(struct rng *rng)
{
    enum { PUT, PUT_WITH_SUBJECT, TRANSMIT_PACKET, TRANSMIT_ONE, PRUNE, OPERATIONS };
    const struct str message = filler(1 + rng_below(rng, 60));
    const size_t room_bytes = rng_below(rng, 500);

    switch (rng_below(rng, OPERATIONS)) {
    case PUT:
        enqueue(message.p);
        break;
    case PUT_WITH_SUBJECT:
        queue_put(&queue, str_c(numbered("node", rng_below(rng, 50))), message);
        break;
    case TRANSMIT_PACKET:
        transmit_packet(room_bytes, 1 + rng_below(rng, MESSAGES_MAX));
        break;
    case TRANSMIT_ONE:
        if (queue.count > 0)
            queue_sent(&queue, queue.items[rng_below(rng, queue.count)], TRANSMIT_LIMIT);
        break;
    case PRUNE:
        queue_prune(&queue, /*keep=*/rng_below(rng, 200));
        break;
    }
}

static void expect_sorted_by_rank(void)
{
    for (size_t i = 1; i < queue.count; i++) {
        const struct queue_item *lower = queue.items[i - 1];
        const struct queue_item *higher = queue.items[i];
        assert_true(lower->transmits >= higher->transmits);
        if (lower->transmits == higher->transmits)
            assert_true(lower->bytes.n <= higher->bytes.n);
    }
}

static void random_operations_keep_the_order_and_the_total_size(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);

    for (unsigned round = 0; round < 20000; round++) {
        apply_random_operation(&rng);

        expect_sorted_by_rank();
        size_t total_bytes = 0;
        for (unsigned i = 0; i < queue.count; i++)
            total_bytes += queue.items[i]->bytes.n;
        assert_int_equal(queue.bytes, total_bytes);
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, NULL, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(rank_is_fewest_transmits_then_longest_then_newest),
        TEST(message_that_does_not_fit_is_skipped_for_shorter_ones),
        TEST(selection_stops_at_the_message_limit),
        TEST(room_for_only_the_overhead_selects_nothing),
        TEST(message_is_removed_at_the_transmit_limit),
        TEST(transmission_without_selection_counts),
        TEST(message_about_the_same_node_replaces_the_queued_one),
        TEST(cancel_removes_only_the_message_about_that_node),
        TEST(pruning_drops_the_most_sent_and_shortest),
        TEST(pruning_continues_with_the_oldest_unsent_message),
        TEST(random_operations_keep_the_order_and_the_total_size),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
