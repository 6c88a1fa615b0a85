/* The part of series.c that nearly every sample takes, here so that a commit's loop has it inline. The series' stripe is held. */
#ifndef TOCSIN_TSDB_HEAD_APPEND_FAST_INT_H
#define TOCSIN_TSDB_HEAD_APPEND_FAST_INT_H

#include "tsdb/head/head_int.h"

#define FLOAT_SAMPLES_MAX (2 * SAMPLES_PER_CHUNK)

/* Fields that appenders look at without the stripe (append.c checks again under it). */
static inline void series_set_last(struct head_series *s, int64_t t, uint64_t v)
{
    __atomic_store_n(&s->floats.t, t, __ATOMIC_RELAXED);
    __atomic_store_n(&s->floats.v, v, __ATOMIC_RELAXED);
}

void series_remember_old(struct head *h, struct head_series *s, uint32_t slot); /* C4 of series.c */
static inline void series_note_commit(struct head *h, struct head_series *s, uint32_t slot,
                                      uint32_t commit)
{
    if (commit != 0 && s->commit[0] != commit) {
        if (UNLIKELY(s->commit[1] != 0 && (isolation_needed(&h->isolation, s->commit[1]) ||
                                           head_stripe(h, s)->old_count)))
            series_remember_old(h, s, slot);
        s->commit[1] = s->commit[0];
        s->before[1] = s->before[0];
        s->commit[0] = commit;
        s->before[0] = s->total;
    }
    s->total++;
}

static inline bool series_floats_are_full(const struct head_series *s, int64_t t)
{
    return t >= s->next_at || s->floats.n >= FLOAT_SAMPLES_MAX ||
           xor_bytes(&s->floats) > FLOAT_CHUNK_BYTES_MAX;
}

/* series_append_float() where the open chunk goes on by a few bits. False, and nothing changed: it does not. */
static inline bool series_append_steady(struct head *h, struct head_series *s, uint32_t slot,
                                        int64_t t, uint64_t v, uint32_t commit)
{
    size_t last = xor_bytes(&s->floats) - 1;
    if (s->open != OPEN_FLOAT || t <= s->floats.t || s->floats.n == SAMPLES_PER_CHUNK / 4 ||
        series_floats_are_full(s, t) || piece_room(last) < XOR_STEADY_ROOM ||
        !xor_append_steady(&s->floats, s->bytes->bytes + piece_place(last), t, v))
        return false;
    series_set_last(s, t, v);
    series_note_commit(h, s, slot, commit);
    return true;
}

#endif
