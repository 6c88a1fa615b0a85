/* Implements the list of active queries and the rankings. A ranking is a short array in descending
 * order of cost. Recording a query that enters no ranking allocates nothing. */
#include "api/prometheus/query_monitor.h"

#include "base/arena.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/rng.h"

#include <stdio.h>

struct ranked_query {
    struct finished_query query;
    uint64_t key;       /* A hash of the whole expression and the rule group. */
    struct arena arena; /* Holds the strings of `query`. */
};

struct ranking {
    struct ranked_query *entries[QUERY_MONITOR_RANKED_MAX];
    size_t count;
};

struct query_monitor {
    struct mutex lock; /* Protects all following fields. Rank: leaf. */
    struct rng ids;
    TAILQ_HEAD(, active_query) active; /* In order of arrival. */
    struct ranking rankings[QUERY_COSTS];
};

/* The JSON member names of each cost and of its ranking. */
static const struct {
    const char *cost, *ranking;
} names[QUERY_COSTS] = {
    [QUERY_COST_SECONDS] = { "durationSeconds", "byDuration" },
    [QUERY_COST_MEMORY_BYTES] = { "peakMemoryBytes", "byMemory" },
    [QUERY_COST_SAMPLES] = { "samples", "bySamples" },
};

/* Returns at most `limit` bytes of the text, without splitting a UTF-8 sequence. */
static struct str truncate_text(struct str text, size_t limit)
{
    if (text.n <= limit)
        return text;
    while (limit > 0 && ((unsigned char)text.p[limit] & 0xc0) == 0x80)
        limit--;
    return str_of(text.p, limit);
}

/* ---- Active queries ---- */

void query_monitor_add(struct query_monitor *m, struct active_query *q)
{
    mutex_lock(&m->lock);
    snprintf(q->id, sizeof q->id, "%016llx", (unsigned long long)rng_u64(&m->ids));
    TAILQ_INSERT_TAIL(&m->active, q, link);
    mutex_unlock(&m->lock);
}

void query_monitor_remove(struct query_monitor *m, struct active_query *q)
{
    mutex_lock(&m->lock);
    TAILQ_REMOVE(&m->active, q, link);
    mutex_unlock(&m->lock);
}

bool query_monitor_cancel(struct query_monitor *m, struct str id)
{
    mutex_lock(&m->lock);
    struct active_query *q = TAILQ_FIRST(&m->active);
    while (q && !str_eq(str_c(q->id), id))
        q = TAILQ_NEXT(q, link);

    const bool found = q != NULL;
    if (found)
        atomic_store(&q->cancelled, true);
    mutex_unlock(&m->lock);
    return found;
}

/* ---- Rankings; the static functions require the lock ---- */

static struct ranked_query *ranked_query_new(const struct finished_query *q, uint64_t key)
{
    struct ranked_query *entry = MEM_NEW(struct ranked_query);
    struct query_description *d = &entry->query.description;
    entry->query = *q;
    entry->key = key;
    arena_init(&entry->arena, ARENA_NO_LIMIT);

    /* The copies are one character longer than the limit, so that truncation remains detectable. */
    struct str *texts[] = { &d->expression, &d->client, &d->rule_group, &entry->query.error };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        *texts[i] =
            arena_str(&entry->arena, truncate_text(*texts[i], QUERY_MONITOR_TEXT_BYTES_MAX + 4));
    return entry;
}

static void ranking_remove(struct ranking *r, size_t i)
{
    arena_deinit(&r->entries[i]->arena);
    mem_free(r->entries[i]);
    for (r->count--; i < r->count; i++)
        r->entries[i] = r->entries[i + 1];
}

static void ranking_expire(struct ranking *r, int64_t now_ms)
{
    for (size_t i = r->count; i-- > 0;)
        if (now_ms - r->entries[i]->query.description.started_ms >= QUERY_MONITOR_RETENTION_MS)
            ranking_remove(r, i);
}

static void ranking_offer(struct ranking *r, enum query_cost cost, const struct finished_query *q,
                          uint64_t key)
{
    size_t rank = 0;
    for (; rank < r->count && r->entries[rank]->query.costs[cost] >= q->costs[cost]; rank++)
        if (r->entries[rank]->key == key)
            return;
    if (rank == QUERY_MONITOR_RANKED_MAX)
        return;

    /* Remove a cheaper execution of the same query, or else the last entry of a full ranking. */
    size_t displaced = rank;
    while (displaced < r->count && r->entries[displaced]->key != key)
        displaced++;
    if (displaced < r->count)
        ranking_remove(r, displaced);
    else if (r->count == QUERY_MONITOR_RANKED_MAX)
        ranking_remove(r, r->count - 1);

    for (size_t i = r->count++; i > rank; i--)
        r->entries[i] = r->entries[i - 1];
    r->entries[rank] = ranked_query_new(q, key);
}

void query_monitor_record(struct query_monitor *m, const struct finished_query *q, int64_t now_ms)
{
    const uint64_t key =
        str_hash(q->description.expression, str_hash(q->description.rule_group, 0));

    mutex_lock(&m->lock);
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++) {
        ranking_expire(&m->rankings[cost], now_ms);
        if (q->costs[cost] > 0)
            ranking_offer(&m->rankings[cost], cost, q, key);
    }
    mutex_unlock(&m->lock);
}

/* ---- JSON ---- */

/* Writes a member unless the text is empty. */
static void write_text(struct json_writer *w, const char *key, struct str text)
{
    if (text.n)
        jw_kv(w, str_c(key), truncate_text(text, QUERY_MONITOR_TEXT_BYTES_MAX));
}

static void write_description(struct json_writer *w, const struct query_description *d)
{
    write_text(w, "query", d->expression);
    jw_kv_bool(w, STR("truncated"), d->expression.n > QUERY_MONITOR_TEXT_BYTES_MAX);
    write_text(w, "client", d->client);
    write_text(w, "ruleGroup", d->rule_group);
    jw_kv_f64(w, STR("start"), (double)d->start_ms / 1000);
    jw_kv_f64(w, STR("end"), (double)d->end_ms / 1000);
    jw_kv_f64(w, STR("step"), (double)d->step_ms / 1000);
    jw_kv_f64(w, STR("startedAt"), (double)d->started_ms / 1000);
}

static void write_active(struct json_writer *w, const struct active_query *q, int64_t now_ms)
{
    const int64_t elapsed_ms = now_ms - q->description.started_ms;
    jw_object(w);
    jw_kv(w, STR("id"), str_c(q->id));
    jw_kv(w, STR("state"),
          atomic_load(&q->cancelled) ? STR("cancelling")
          : atomic_load(&q->running) ? STR("running")
                                     : STR("queued"));
    write_description(w, &q->description);
    jw_kv_f64(w, STR("durationSeconds"), elapsed_ms > 0 ? (double)elapsed_ms / 1000 : 0);
    jw_object_end(w);
}

static void write_finished(struct json_writer *w, const struct finished_query *q)
{
    jw_object(w);
    write_description(w, &q->description);
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++)
        jw_kv_f64(w, str_c(names[cost].cost), q->costs[cost]);
    write_text(w, "error", q->error);
    jw_object_end(w);
}

void query_monitor_write(struct query_monitor *m, int64_t now_ms, struct json_writer *w)
{
    int64_t count = 0;
    mutex_lock(&m->lock);
    jw_object(w);

    jw_key_array(w, STR("active"));
    for (const struct active_query *q = TAILQ_FIRST(&m->active); q; q = TAILQ_NEXT(q, link))
        if (count++ < QUERY_MONITOR_LISTED_MAX)
            write_active(w, q, now_ms);
    jw_array_end(w);
    jw_kv_i64(w, STR("activeCount"), count);

    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++) {
        struct ranking *r = &m->rankings[cost];
        ranking_expire(r, now_ms);
        jw_key_array(w, str_c(names[cost].ranking));
        for (size_t i = 0; i < r->count; i++)
            write_finished(w, &r->entries[i]->query);
        jw_array_end(w);
    }

    jw_object_end(w);
    mutex_unlock(&m->lock);
}

/* ---- Lifecycle ---- */

struct query_monitor *query_monitor_new(uint64_t seed)
{
    struct query_monitor *m = MEM_NEW(struct query_monitor);
    mutex_init(&m->lock);
    rng_seed(&m->ids, seed);
    TAILQ_INIT(&m->active);
    return m;
}

void query_monitor_free(struct query_monitor *m)
{
    ASSERT(TAILQ_EMPTY(&m->active));
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++)
        while (m->rankings[cost].count)
            ranking_remove(&m->rankings[cost], 0);
    mutex_deinit(&m->lock);
    mem_free(m);
}
