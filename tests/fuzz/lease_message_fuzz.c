/* Fuzzes lease messages from peers. A decoded message must encode identically, and no lease may be
 * granted for longer than requested. */
#include "dispatch/nflog/lease.h"

#include <stdlib.h>

enum { LEASE_MS = 3000 };

static void again(const struct lease_message *m)
{
    struct lease_batch b = { 0 };
    struct lease_reader r;
    struct lease_message same;
    if (!lease_batch_add(&b, m))
        abort();
    lease_reader_init(&r, buf_view(&b.bytes));
    if (!lease_reader_next(&r, &same) || r.rest.n || same.kind != m->kind || same.key != m->key ||
        same.serial != m->serial || same.wait_ms != m->wait_ms ||
        wire_time_cmp(same.seen, m->seen) != 0)
        abort();
    lease_batch_deinit(&b);
}

static void receive(struct lease_table *c, mono_ms now, const struct lease_message *m)
{
    if (m->kind == LEASE_RELEASE)
        lease_record_release(c, now, m->key, m->holder, m->serial);
    else if (m->kind == LEASE_DENY)
        lease_record_logged(c, m->key, (struct wire_time){ m->wait_ms, 0 });
    else if (!lease_grant(c, now, m, LEASE_MS) &&
             !lease_is_offered(c, now, m->key, LEASE_AGE_MAX_MS) &&
             !mono_before(now, lease_granted_until(c, m->key)))
        abort(); /* The lease was denied although no peer holds it or has failed. */
    if (mono_before(mono_add(now, LEASE_MS), lease_granted_until(c, m->key)))
        abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lease_table *c = lease_table_new();
    mono_ms now = { 1000 };

    /* Each batch is preceded by a length byte. */
    while (size > 0) {
        size_t n = data[0];
        n = n < size - 1 ? n : size - 1;
        struct lease_reader r;
        struct lease_message m;
        for (lease_reader_init(&r, str_of((const char *)data + 1, n)); lease_reader_next(&r, &m);) {
            again(&m);
            receive(c, now, &m);
        }
        data += 1 + n;
        size -= 1 + n;
        now = mono_add(now, 500);
    }
    lease_table_free(c);
    return 0;
}
