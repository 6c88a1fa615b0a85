/* Tests mailbox ordering, capacity, closing and time slices. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "io/os/mailbox.h"
#include "io/os/thread.h"
#include "lib/metrics_seen.h"

#include <stdatomic.h>
#include <string.h>

enum { SENDERS = 4, PER_SENDER = 5000 };

struct message {
    struct mailbox_message envelope;
    unsigned sender, number;
};

struct reader {
    struct loop *loop;
    struct mailbox *mailbox;
    unsigned next[SENDERS];
    size_t delivered, stop_at;
    bool in_order;
};

static void deliver(void *arg, struct mailbox_message *posted)
{
    struct reader *reader = arg;
    struct message *message = container_of(posted, struct message, envelope);
    if (message->number != reader->next[message->sender])
        reader->in_order = false;
    reader->next[message->sender] = message->number + 1;
    mem_free(message);
    if (++reader->delivered == reader->stop_at)
        loop_stop(reader->loop);
}

struct sender {
    struct reader *reader;
    unsigned id;
    struct thread thread;
    size_t rejected;
};

static void send_all(void *arg)
{
    struct sender *sender = arg;
    for (unsigned i = 0; i < PER_SENDER; i++) {
        struct message *message = MEM_NEW(struct message);
        message->sender = sender->id;
        message->number = i;
        while (!mailbox_post(sender->reader->mailbox, &message->envelope))
            sender->rejected++;
    }
}

static void init(struct reader *reader, size_t capacity)
{
    *reader = (struct reader){ .loop = loop_new("reader"), .in_order = true };
    reader->mailbox = mailbox_new(reader->loop, "test", capacity, deliver, reader);
}

static void deinit(struct reader *reader)
{
    mailbox_free(reader->mailbox);
    loop_free(reader->loop);
}

/* Several threads post numbered messages and retry while the mailbox is full. The reader clears
 * in_order if a sender's numbers are not consecutive. */
static void thread_queue_loses_nothing_and_keeps_each_senders_order(void **state)
{
    (void)state;
    struct reader reader;
    init(&reader, /*capacity=*/64);
    reader.stop_at = SENDERS * PER_SENDER;
    struct sender senders[SENDERS];
    memset(senders, 0, sizeof senders);
    struct err err;
    for (unsigned i = 0; i < SENDERS; i++) {
        senders[i].reader = &reader;
        senders[i].id = i;
        assert_true(thread_start(&senders[i].thread, "sender", send_all, &senders[i], &err));
    }

    loop_run(reader.loop);
    for (unsigned i = 0; i < SENDERS; i++)
        thread_join(&senders[i].thread);
    assert_int_equal(reader.delivered, SENDERS * PER_SENDER);
    assert_true(reader.in_order);
    assert_int_equal(mailbox_count(reader.mailbox), 0);
    deinit(&reader);
}

static struct message *new_message(unsigned number)
{
    struct message *message = MEM_NEW(struct message);
    message->number = number;
    return message;
}

/* Messages 0 and 1 fill the mailbox. Request 9 is rejected, but response 2 is accepted, so the
 * reader gets 0, 1 and 2. */
static void full_thread_queue_rejects_requests_but_accepts_responses(void **state)
{
    (void)state;
    struct reader reader = { .loop = loop_new("reader"), .in_order = true };
    reader.mailbox = mailbox_new(reader.loop, "box", /*capacity=*/2, deliver, &reader);
    struct message *messages[4] = { new_message(0), new_message(1), new_message(9),
                                    new_message(2) };
    assert_true(mailbox_post(reader.mailbox, &messages[0]->envelope));
    assert_true(mailbox_post(reader.mailbox, &messages[1]->envelope));
    assert_false(mailbox_post(reader.mailbox, &messages[2]->envelope));
    assert_true(mailbox_post_response(reader.mailbox, &messages[3]->envelope));
    mem_free(messages[2]); /* The sender still owns a rejected message. */

    assert_int_equal((int)metric_seen("tocsin_mailbox_rejected_total", "box"), 1);
    loop_run_once(reader.loop, 1000);
    assert_int_equal(reader.delivered, 3);
    assert_true(reader.in_order);
    assert_int_equal((int)metric_seen("tocsin_mailbox_messages_total", "box"), 3);
    deinit(&reader);
}

static void closed_thread_queue_drains_and_rejects_new_messages(void **state)
{
    (void)state;
    struct reader reader;
    init(&reader, /*capacity=*/8);
    struct message *early = new_message(0), *late = new_message(1);
    assert_true(mailbox_post(reader.mailbox, &early->envelope));
    mailbox_close(reader.mailbox);
    assert_int_equal(reader.delivered, 1);
    assert_false(mailbox_post(reader.mailbox, &late->envelope));
    assert_false(mailbox_post_response(reader.mailbox, &late->envelope));
    mem_free(late);
    deinit(&reader);
}

static void thread_queue_delivers_batch_in_order_and_empties_it(void **state)
{
    (void)state;
    struct reader reader;
    init(&reader, /*capacity=*/1);
    struct mailbox_batch batch = { 0 };
    for (unsigned i = 0; i < 3; i++)
        mailbox_batch_add(&batch, &new_message(i)->envelope);
    assert_true(mailbox_post_batch(reader.mailbox,
                                   &batch)); /* Responses are not limited by the capacity. */
    assert_int_equal(batch.n, 0);
    assert_int_equal(mailbox_count(reader.mailbox), 3);
    assert_true(mailbox_post_batch(reader.mailbox, &batch)); /* Posting an empty batch succeeds. */
    assert_true(mailbox_post_response(reader.mailbox, &new_message(3)->envelope));

    loop_run_once(reader.loop, 1000);
    assert_int_equal(reader.delivered, 4);
    assert_true(reader.in_order);
    mailbox_close(reader.mailbox);

    /* A closed mailbox rejects a batch and leaves its messages with the sender. */
    struct message *late = new_message(4);
    mailbox_batch_add(&batch, &late->envelope);
    assert_false(mailbox_post_batch(reader.mailbox, &batch));
    assert_int_equal(batch.n, 1);
    mem_free(late);
    deinit(&reader);
}

struct slow {
    struct loop *loop;
    struct loop_timer timer;
    size_t delivered, delivered_at_timer;
};

static void deliver_slowly(void *arg, struct mailbox_message *posted)
{
    struct slow *slow = arg;
    mem_free(container_of(posted, struct message, envelope));
    slow->delivered++;
    for (volatile unsigned i = 0; i < 20000; i++) {
    }
}

static void record_progress(void *arg)
{
    struct slow *slow = arg;
    slow->delivered_at_timer = slow->delivered;
}

/* Delivering all messages takes much longer than 1 ms. A 1 ms timer records how many have been
 * delivered when it fires, which must be some but not all. */
static void timers_fire_while_a_long_thread_queue_is_drained(void **state)
{
    (void)state;
    enum { MESSAGES = 4000 };
    struct slow slow = { .loop = loop_new("slow") };
    struct mailbox *mailbox = mailbox_new(slow.loop, "slow", MESSAGES, deliver_slowly, &slow);
    for (unsigned i = 0; i < MESSAGES; i++)
        assert_true(mailbox_post(mailbox, &new_message(i)->envelope));
    slow.timer = (struct loop_timer){ .fire = record_progress, .arg = &slow };
    loop_timer_in(slow.loop, &slow.timer, 1);
    while (slow.delivered < MESSAGES)
        loop_run_once(slow.loop, 1000);
    assert_true(slow.delivered_at_timer > 0);
    assert_true(slow.delivered_at_timer < MESSAGES);
    mailbox_free(mailbox);
    loop_free(slow.loop);
}

struct mailbox_pair {
    struct mailbox *first, *second;
    size_t delivered;
};

static void free_both_mailboxes(void *arg, struct mailbox_message *posted)
{
    struct mailbox_pair *pair = arg;
    mem_free(container_of(posted, struct message, envelope));
    if (pair->delivered++ > 0)
        return;
    mailbox_free(pair->first);
    mailbox_free(pair->second);
}

static void message_may_free_its_queue_and_the_next_one(void **state)
{
    (void)state;
    struct loop *loop = loop_new("reader");
    struct mailbox_pair pair = {};
    pair.first = mailbox_new(loop, "first", /*capacity=*/1, free_both_mailboxes, &pair);
    pair.second = mailbox_new(loop, "second", /*capacity=*/1, free_both_mailboxes, &pair);
    assert_true(mailbox_post(pair.first, &new_message(0)->envelope));
    assert_true(mailbox_post(pair.second, &new_message(0)->envelope));

    loop_run_once(loop, /*timeout_ms=*/0);

    assert_int_equal(pair.delivered, 2);
    loop_free(loop);
}

static void quiet_messages_wait_for_the_next_timer_and_precede_it(void **state)
{
    (void)state;
    struct slow slow = { .loop = loop_new("reader") };
    struct mailbox *mailbox = mailbox_new(slow.loop, "test", /*capacity=*/1, deliver_slowly, &slow);
    slow.timer = (struct loop_timer){ .fire = record_progress, .arg = &slow };
    assert_true(mailbox_post_quietly(mailbox, &new_message(0)->envelope));
    loop_timer_in(slow.loop, &slow.timer, 20);

    loop_run_once(slow.loop, /*timeout_ms=*/-1); /* The message must not end this wait. */

    assert_int_equal(slow.delivered_at_timer, 1);
    mailbox_free(mailbox);
    loop_free(slow.loop);
}

/* No timer is armed, so each wait ends only if the last message wakes the loop. */
static void ordinary_message_or_backlog_delivers_the_quiet_ones_in_order(void **state)
{
    (void)state;
    struct reader reader;
    init(&reader, /*capacity=*/8);
    assert_true(mailbox_post_quietly(reader.mailbox, &new_message(0)->envelope));
    assert_true(mailbox_post(reader.mailbox, &new_message(1)->envelope));
    reader.stop_at = 2;
    loop_run(reader.loop);

    for (unsigned i = 0; i <= MAILBOX_QUIET_MAX; i++)
        assert_true(mailbox_post_quietly(reader.mailbox, &new_message(2 + i)->envelope));
    reader.stop_at += MAILBOX_QUIET_MAX + 1;
    loop_run(reader.loop);

    assert_int_equal(reader.delivered, reader.stop_at);
    assert_true(reader.in_order);
    deinit(&reader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thread_queue_loses_nothing_and_keeps_each_senders_order),
        cmocka_unit_test(full_thread_queue_rejects_requests_but_accepts_responses),
        cmocka_unit_test(thread_queue_delivers_batch_in_order_and_empties_it),
        cmocka_unit_test(closed_thread_queue_drains_and_rejects_new_messages),
        cmocka_unit_test(timers_fire_while_a_long_thread_queue_is_drained),
        cmocka_unit_test(message_may_free_its_queue_and_the_next_one),
        cmocka_unit_test(quiet_messages_wait_for_the_next_timer_and_precede_it),
        cmocka_unit_test(ordinary_message_or_backlog_delivers_the_quiet_ones_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
