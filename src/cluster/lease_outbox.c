/* Batches outgoing lease messages, so that a burst of notifications needs few packets. The list of
 * per-peer batches is short, so it is searched linearly. */
#include "cluster/lease_outbox.h"

#include "base/mem.h"

struct lease_outbox_target {
    struct buf name;
    struct lease_batch batch;
};

static void send_batch(struct lease_outbox *o, struct str to, struct lease_batch *b)
{
    if (b->bytes.n)
        o->send(o->arg, to, buf_view(&b->bytes));
    lease_batch_reset(b);
}

static struct lease_outbox_target *get_or_add_target(struct lease_outbox *o, struct str name)
{
    for (size_t i = 0; i < o->count; i++)
        if (str_eq(buf_view(&o->targets[i].name), name))
            return &o->targets[i];
    MEM_RESERVE(o->targets, o->capacity, o->count + 1);
    struct lease_outbox_target *t = &o->targets[o->count++];
    *t = (struct lease_outbox_target){ 0 };
    buf_str(&t->name, name);
    return t;
}

void lease_outbox_add(struct lease_outbox *o, struct str to, const struct lease_message *m)
{
    struct lease_batch *b = to.n ? &get_or_add_target(o, to)->batch : &o->all;
    if (lease_batch_add(b, m))
        return;
    send_batch(o, to, b);
    bool ok = lease_batch_add(b, m);
    ASSERT(ok);
}

static void drop_targets(struct lease_outbox *o)
{
    for (size_t i = 0; i < o->count; i++) {
        buf_deinit(&o->targets[i].name);
        lease_batch_deinit(&o->targets[i].batch);
    }
    o->count = 0;
}

void lease_outbox_flush(struct lease_outbox *o)
{
    send_batch(o, STR_EMPTY, &o->all);
    for (size_t i = 0; i < o->count; i++)
        send_batch(o, buf_view(&o->targets[i].name), &o->targets[i].batch);
    drop_targets(o);
}

bool lease_outbox_is_empty(const struct lease_outbox *o)
{
    return o->all.bytes.n == 0 && o->count == 0;
}

void lease_outbox_deinit(struct lease_outbox *o)
{
    drop_targets(o);
    mem_free(o->targets);
    lease_batch_deinit(&o->all);
}
