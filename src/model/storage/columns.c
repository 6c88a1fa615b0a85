/* The sample arrays of one series, and the names of storage enums.
 *
 * Invariants:
 *
 * - t and v have n valid elements, and ht and h have hn. Both pairs are in strictly ascending time
 *   order.
 * - No timestamp is in both pairs. columns_join_runs() preserves this when sources overlap.
 * - Histograms are in `memory` and are freed by a reset. The arrays are kept for reuse.
 *
 * This file sets no size limit. The reader's account limits the data, and a chunk holds at most
 * 65535 samples. */
#include "model/storage/storage.h"

#include "base/mem.h"

void columns_deinit(struct columns *c)
{
    if (c->account)
        c->account->bytes -= c->charged_bytes;
    mem_free(c->t);
    mem_free(c->v);
    mem_free(c->ht);
    mem_free(c->h);
    if (c->memory_ready)
        arena_deinit(&c->memory);
    *c = (struct columns){ 0 };
}

void columns_reset(struct columns *c)
{
    c->n = 0;
    c->hn = 0;
    c->st = NULL;
    c->hst = NULL;
    if (c->memory_ready)
        arena_reset(&c->memory);
}

void columns_reserve(struct columns *c, size_t extra)
{
    if (c->capacity - c->n >= extra)
        return;
    size_t capacity = mem_grow(c->capacity, c->n + extra);
    c->t = mem_realloc_array(c->t, capacity, sizeof *c->t);
    c->v = mem_realloc_array(c->v, capacity, sizeof *c->v);
    c->capacity = capacity;
}

bool columns_charge_growth(struct columns *c, size_t bytes, struct err *err)
{
    /* Charging a little ahead avoids a call for each histogram. */
    const size_t charged_bytes = bytes + bytes / 16;
    c->account->bytes += charged_bytes - c->charged_bytes;
    c->charged_bytes = charged_bytes;
    return c->account->approve(c->account, err);
}

struct arena *columns_arena(struct columns *c)
{
    if (!c->memory_ready) {
        arena_init(&c->memory, ARENA_NO_LIMIT);
        c->memory_ready = true;
    }
    return &c->memory;
}

void columns_push_histogram(struct columns *c, int64_t t, struct float_histogram *h)
{
    if (c->hn == c->h_capacity) {
        size_t capacity = mem_grow(c->h_capacity, c->hn + 1);
        c->ht = mem_realloc_array(c->ht, capacity, sizeof *c->ht);
        c->h = mem_realloc_array(c->h, capacity, sizeof(struct float_histogram *));
        c->h_capacity = capacity;
    }
    c->ht[c->hn] = t;
    c->h[c->hn++] = h;
}

void columns_copy_histogram(struct columns *c, int64_t t, const struct float_histogram *h)
{
    struct float_histogram *copy = ARENA_NEW(columns_arena(c), struct float_histogram);
    float_histogram_copy(columns_arena(c), h, copy);
    columns_push_histogram(c, t, copy);
}

/* ---- names ---- */

struct str append_status_text(enum append_status s)
{
    static const struct str texts[] = {
        [APPEND_OK] = STR_INIT(""),
        [APPEND_OUT_OF_BOUNDS] = STR_INIT("out of bounds"),
        [APPEND_OUT_OF_ORDER] = STR_INIT("out of order sample"),
        [APPEND_TOO_OLD] = STR_INIT("too old sample"),
        [APPEND_DUPLICATE] = STR_INIT("duplicate sample for timestamp"),
        [APPEND_UNKNOWN_SERIES] = STR_INIT("unknown series"),
        [APPEND_BAD_LABELS] = STR_INIT("invalid sample"),
        [APPEND_BAD_HISTOGRAM] = STR_INIT("invalid histogram"),
        [APPEND_EXEMPLAR_DUPLICATE] = STR_INIT("duplicate exemplar"),
        [APPEND_EXEMPLAR_OUT_OF_ORDER] = STR_INIT("out of order exemplar"),
        [APPEND_EXEMPLAR_TOO_LONG] =
            STR_INIT("label length for exemplar exceeds maximum of 128 UTF-8 characters"),
        [APPEND_STORAGE_FULL] = STR_INIT(
            "storage takes no samples: the disk is full and the bound on memory is reached"),
        [APPEND_SERIES_CAPPED] = STR_INIT("no room for a new series within TOCSIN_MEMORY_LIMIT"),
        [APPEND_MEMORY_BUSY] = STR_INIT("other work is using the memory for a new series"),
    };
    ASSERT((size_t)s < ARRAY_LEN(texts));
    return texts[s];
}

struct str series_type_text(enum series_type t)
{
    static const struct str texts[] = {
        [SERIES_UNKNOWN] = STR_INIT("unknown"),
        [SERIES_COUNTER] = STR_INIT("counter"),
        [SERIES_GAUGE] = STR_INIT("gauge"),
        [SERIES_TYPE_HISTOGRAM] = STR_INIT("histogram"),
        [SERIES_GAUGE_HISTOGRAM] = STR_INIT("gaugehistogram"),
        [SERIES_SUMMARY] = STR_INIT("summary"),
        [SERIES_INFO] = STR_INIT("info"),
        [SERIES_STATESET] = STR_INIT("stateset"),
    };
    return (size_t)t < ARRAY_LEN(texts) ? texts[t] : texts[SERIES_UNKNOWN];
}
