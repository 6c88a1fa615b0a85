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
    struct mailbox *mb;
    unsigned next[SENDERS];
    size_t got, stop_at;
    bool in_order;
};

static void deliver(void *arg, struct mailbox_message *m)
{
    struct reader *r = arg;
    struct message *l = container_of(m, struct message, envelope);
    if (l->number != r->next[l->sender])
        r->in_order = false;
    r->next[l->sender] = l->number + 1;
    mem_free(l);
    if (++r->got == r->stop_at)
        loop_stop(r->loop);
}

struct sender {
    struct reader *reader;
    unsigned id;
    struct thread thread;
    size_t rejected;
};

static void send_all(void *arg)
{
    struct sender *s = arg;
    for (unsigned i = 0; i < PER_SENDER; i++) {
        struct message *l = MEM_NEW(struct message);
        l->sender = s->id;
        l->number = i;
        while (!mailbox_post(s->reader->mb, &l->envelope))
            s->rejected++;
    }
}

static void init(struct reader *r, size_t capacity)
{
    *r = (struct reader){ .loop = loop_new("reader"), .in_order = true };
    r->mb = mailbox_new(r->loop, "test", capacity, deliver, r);
}

static void deinit(struct reader *r)
{
    mailbox_free(r->mb);
    loop_free(r->loop);
}

static void thread_queue_loses_nothing_and_keeps_each_senders_order(void **state)
{
    (void)state;
    struct reader r;
    init(&r, 64);
    r.stop_at = SENDERS * PER_SENDER;
    struct sender s[SENDERS];
    memset(s, 0, sizeof s);
    struct err err;
    for (unsigned i = 0; i < SENDERS; i++) {
        s[i].reader = &r;
        s[i].id = i;
        assert_true(thread_start(&s[i].thread, "sender", send_all, &s[i], &err));
    }
    loop_run(r.loop);
    for (unsigned i = 0; i < SENDERS; i++)
        thread_join(&s[i].thread);
    assert_int_equal(r.got, SENDERS * PER_SENDER);
    assert_true(r.in_order);
    assert_int_equal(mailbox_count(r.mb), 0);
    deinit(&r);
}

static struct message *message(unsigned number)
{
    struct message *l = MEM_NEW(struct message);
    l->number = number;
    return l;
}

static void full_thread_queue_rejects_requests_but_accepts_responses(void **state)
{
    (void)state;
    struct reader r = { .loop = loop_new("reader"), .in_order = true };
    r.mb = mailbox_new(r.loop, "box", 2, deliver, &r);
    struct message *l[4] = { message(0), message(1), message(9), message(2) };
    assert_true(mailbox_post(r.mb, &l[0]->envelope));
    assert_true(mailbox_post(r.mb, &l[1]->envelope));
    assert_false(mailbox_post(r.mb, &l[2]->envelope));
    assert_true(mailbox_post_response(r.mb, &l[3]->envelope));
    mem_free(l[2]); /* still ours */
    assert_int_equal((int)metric_seen("tocsin_mailbox_rejected_total", "box"), 1);
    loop_run_once(r.loop, 1000);
    assert_int_equal(r.got, 3);
    assert_true(r.in_order);
    assert_int_equal((int)metric_seen("tocsin_mailbox_messages_total", "box"), 3);
    deinit(&r);
}

static void closed_thread_queue_drains_and_rejects_new_messages(void **state)
{
    (void)state;
    struct reader r;
    init(&r, 8);
    struct message *a = message(0), *b = message(1);
    assert_true(mailbox_post(r.mb, &a->envelope));
    mailbox_close(r.mb);
    assert_int_equal(r.got, 1);
    assert_false(mailbox_post(r.mb, &b->envelope));
    assert_false(mailbox_post_response(r.mb, &b->envelope));
    mem_free(b);
    deinit(&r);
}

static void thread_queue_delivers_batch_in_order_and_empties_it(void **state)
{
    (void)state;
    struct reader r;
    init(&r, 1);
    struct mailbox_batch b = { 0 };
    for (unsigned i = 0; i < 3; i++)
        mailbox_batch_add(&b, &message(i)->envelope);
    assert_true(mailbox_post_batch(r.mb, &b)); /* Responses are not limited by the capacity. */
    assert_int_equal(b.n, 0);
    assert_int_equal(mailbox_count(r.mb), 3);
    assert_true(mailbox_post_batch(r.mb, &b)); /* Posting an empty batch succeeds. */
    assert_true(mailbox_post_response(r.mb, &message(3)->envelope));
    loop_run_once(r.loop, 1000);
    assert_int_equal(r.got, 4);
    assert_true(r.in_order);
    mailbox_close(r.mb);
    struct message *late = message(4);
    mailbox_batch_add(&b, &late->envelope);
    assert_false(mailbox_post_batch(r.mb, &b));
    assert_int_equal(b.n, 1);
    mem_free(late);
    deinit(&r);
}

struct slow {
    struct loop *loop;
    struct loop_timer timer;
    size_t got, got_at_timer;
};

static void deliver_slowly(void *arg, struct mailbox_message *m)
{
    struct slow *s = arg;
    mem_free(container_of(m, struct message, envelope));
    s->got++;
    for (volatile unsigned i = 0; i < 20000; i++) {
    }
}

static void between(void *arg)
{
    struct slow *s = arg;
    s->got_at_timer = s->got;
}

static void timers_fire_while_a_long_thread_queue_is_drained(void **state)
{
    (void)state;
    enum { MESSAGES = 4000 };
    struct slow s = { .loop = loop_new("slow") };
    struct mailbox *mb = mailbox_new(s.loop, "slow", MESSAGES, deliver_slowly, &s);
    for (unsigned i = 0; i < MESSAGES; i++)
        assert_true(mailbox_post(mb, &message(i)->envelope));
    s.timer = (struct loop_timer){ .fire = between, .arg = &s };
    loop_timer_in(s.loop, &s.timer, 1);
    while (s.got < MESSAGES)
        loop_run_once(s.loop, 1000);
    assert_true(s.got_at_timer > 0);
    assert_true(s.got_at_timer < MESSAGES);
    mailbox_free(mb);
    loop_free(s.loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thread_queue_loses_nothing_and_keeps_each_senders_order),
        cmocka_unit_test(full_thread_queue_rejects_requests_but_accepts_responses),
        cmocka_unit_test(thread_queue_delivers_batch_in_order_and_empties_it),
        cmocka_unit_test(closed_thread_queue_drains_and_rejects_new_messages),
        cmocka_unit_test(timers_fire_while_a_long_thread_queue_is_drained),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
