/* Reads a replicated state, such as the silences or the notification log, in tests. */
#ifndef TOCSIN_TESTS_LIB_REPLICATED_STATE_H
#define TOCSIN_TESTS_LIB_REPLICATED_STATE_H

#include "model/replica.h"

/* Appends all records of the state to out. */
static inline void replica_encode_all(const struct replicated_state *r, struct buf *out)
{
    uint64_t cursor = 0;
    while (r->encode(r->state, &cursor, SIZE_MAX, out))
        continue;
}

#endif
