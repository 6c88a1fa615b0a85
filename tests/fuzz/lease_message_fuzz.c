/* Claims from peers: whatever comes, what was read is written the same, and no turn is lent for longer than it was asked to be. */
#include "dispatch/nflog/lease.h"

#include <stdlib.h>

enum { LOAN_MS = 3000 };

static void again(const struct claim_message *m)
{
    struct claim_batch b = { 0 };
    struct claim_reader r;
    struct claim_message same;
    if (!claim_batch_add(&b, m))
        abort();
    claim_reader_init(&r, buf_view(&b.bytes));
    if (!claim_reader_next(&r, &same) || r.rest.n || same.kind != m->kind || same.key != m->key ||
        same.serial != m->serial || same.wait_ms != m->wait_ms ||
        wire_time_cmp(same.seen, m->seen) != 0)
        abort();
    claim_batch_deinit(&b);
}

static void hear(struct claims *c, mono_ms now, const struct claim_message *m)
{
    if (m->kind == CLAIM_FAIL)
        claims_failed(c, now, m->key, m->holder, m->serial);
    else if (m->kind == CLAIM_BUSY)
        claims_logged(c, m->key, (struct wire_time){ m->wait_ms, 0 });
    else if (!claims_lend(c, now, m, LOAN_MS) && !claims_offered(c, now, m->key, CLAIM_BOUND_MS) &&
             !mono_before(now, claims_lent_until(c, m->key)))
        abort(); /* refused, and nobody has it and nobody failed */
    if (mono_before(mono_add(now, LOAN_MS), claims_lent_until(c, m->key)))
        abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct claims *c = claims_new();
    mono_ms now = { 1000 };
    /* Batches, each with a byte of length before it. */
    while (size > 0) {
        size_t n = data[0];
        n = n < size - 1 ? n : size - 1;
        struct claim_reader r;
        struct claim_message m;
        for (claim_reader_init(&r, str_of((const char *)data + 1, n)); claim_reader_next(&r, &m);) {
            again(&m);
            hear(c, now, &m);
        }
        data += 1 + n;
        size -= 1 + n;
        now = mono_add(now, 500);
    }
    claims_free(c);
    return 0;
}
