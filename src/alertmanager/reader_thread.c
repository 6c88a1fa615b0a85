#include "alertmanager/reader_thread.h"

#include "base/mem.h"
#include "io/loop.h"
#include "io/thread.h"

struct reader_thread {
    struct loop *loop;
    struct thread thread;
};

static void run(void *loop)
{
    loop_run(loop);
}

struct reader_thread *reader_thread_start(struct err *err)
{
    struct reader_thread *r = MEM_NEW(struct reader_thread);
    r->loop = loop_new("reader", NULL);
    if (thread_start(&r->thread, "reader", run, r->loop, err))
        return r;
    loop_free(r->loop);
    mem_free(r);
    return NULL;
}

static void work(void *arg)
{
    struct api_ask *q = arg;
    q->done(q);
}

void reader_thread_hand(struct reader_thread *r, struct api_ask *q)
{
    struct loop_call *call = ARENA_NEW(q->arena, struct loop_call);
    *call = (struct loop_call){ .run = work, .arg = q };
    loop_post(r->loop, call);
}

static void stop(void *loop)
{
    loop_stop(loop);
}

void reader_thread_stop(struct reader_thread *r)
{
    if (!r)
        return;
    struct loop_call last = { .run = stop, .arg = r->loop };
    loop_post(r->loop, &last);
    thread_join(&r->thread);
    loop_free(r->loop);
    mem_free(r);
}
