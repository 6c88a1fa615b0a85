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
    struct mutex lock; /* Protects all following fields. Rank 9. */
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

void query_monitor_add(struct query_monitor *monitor, struct active_query *query)
{
    mutex_lock(&monitor->lock);
    snprintf(query->id, sizeof query->id, "%016llx", (unsigned long long)rng_u64(&monitor->ids));
    TAILQ_INSERT_TAIL(&monitor->active, query, link);
    mutex_unlock(&monitor->lock);
}

void query_monitor_remove(struct query_monitor *monitor, struct active_query *query)
{
    mutex_lock(&monitor->lock);
    TAILQ_REMOVE(&monitor->active, query, link);
    mutex_unlock(&monitor->lock);
}

bool query_monitor_cancel(struct query_monitor *monitor, struct str id)
{
    mutex_lock(&monitor->lock);
    struct active_query *query = TAILQ_FIRST(&monitor->active);
    while (query && !str_eq(str_c(query->id), id))
        query = TAILQ_NEXT(query, link);

    const bool found = query != NULL;
    if (found)
        atomic_store(&query->cancelled, true);
    mutex_unlock(&monitor->lock);
    return found;
}

/* ---- Rankings; the static functions require the lock ---- */

static struct ranked_query *ranked_query_new(const struct finished_query *query, uint64_t key)
{
    struct ranked_query *entry = MEM_NEW(struct ranked_query);
    struct query_description *description = &entry->query.description;
    entry->query = *query;
    entry->key = key;
    arena_init(&entry->arena, ARENA_NO_LIMIT);

    /* The copies are one character longer than the limit, so that truncation remains detectable. */
    struct str *texts[] = { &description->expression, &description->client,
                            &description->rule_group, &entry->query.error };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        *texts[i] =
            arena_str(&entry->arena, truncate_text(*texts[i], QUERY_MONITOR_TEXT_BYTES_MAX + 4));
    return entry;
}

static void ranking_remove(struct ranking *ranking, size_t i)
{
    arena_deinit(&ranking->entries[i]->arena);
    mem_free(ranking->entries[i]);
    ranking->count--;
    for (; i < ranking->count; i++)
        ranking->entries[i] = ranking->entries[i + 1];
}

static void ranking_expire(struct ranking *ranking, int64_t now_ms)
{
    for (size_t i = ranking->count; i-- > 0;)
        if (now_ms - ranking->entries[i]->query.description.started_ms >=
            QUERY_MONITOR_RETENTION_MS)
            ranking_remove(ranking, i);
}

/* Inserts a query at its rank, unless it is too cheap or a more expensive execution of it is
 * already ranked. */
static void ranking_offer(struct ranking *ranking, enum query_cost cost,
                          const struct finished_query *query, uint64_t key)
{
    size_t rank = 0;
    for (; rank < ranking->count && ranking->entries[rank]->query.costs[cost] >= query->costs[cost];
         rank++)
        if (ranking->entries[rank]->key == key)
            return;
    if (rank == QUERY_MONITOR_RANKED_MAX)
        return;

    /* Remove a cheaper execution of the same query, or else the last entry of a full ranking. */
    size_t displaced = rank;
    while (displaced < ranking->count && ranking->entries[displaced]->key != key)
        displaced++;
    if (displaced < ranking->count)
        ranking_remove(ranking, displaced);
    else if (ranking->count == QUERY_MONITOR_RANKED_MAX)
        ranking_remove(ranking, ranking->count - 1);

    for (size_t i = ranking->count; i > rank; i--)
        ranking->entries[i] = ranking->entries[i - 1];
    ranking->entries[rank] = ranked_query_new(query, key);
    ranking->count++;
}

void query_monitor_record(struct query_monitor *monitor, const struct finished_query *query,
                          int64_t now_ms)
{
    const uint64_t key =
        str_hash(query->description.expression, str_hash(query->description.rule_group, 0));

    mutex_lock(&monitor->lock);
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++) {
        ranking_expire(&monitor->rankings[cost], now_ms);
        if (query->costs[cost] > 0)
            ranking_offer(&monitor->rankings[cost], cost, query, key);
    }
    mutex_unlock(&monitor->lock);
}

/* ---- JSON ---- */

/* Writes a member unless the text is empty. */
static void write_text(struct json_writer *w, const char *key, struct str text)
{
    if (text.n)
        jw_kv(w, str_c(key), truncate_text(text, QUERY_MONITOR_TEXT_BYTES_MAX));
}

static void write_description(struct json_writer *w, const struct query_description *description)
{
    write_text(w, "query", description->expression);
    jw_kv_bool(w, STR("truncated"), description->expression.n > QUERY_MONITOR_TEXT_BYTES_MAX);
    write_text(w, "client", description->client);
    write_text(w, "ruleGroup", description->rule_group);
    jw_kv_f64(w, STR("start"), (double)description->start_ms / 1000);
    jw_kv_f64(w, STR("end"), (double)description->end_ms / 1000);
    jw_kv_f64(w, STR("step"), (double)description->step_ms / 1000);
    jw_kv_f64(w, STR("startedAt"), (double)description->started_ms / 1000);
}

static struct str state_name(const struct active_query *query)
{
    if (atomic_load(&query->cancelled))
        return STR("cancelling");
    return atomic_load(&query->running) ? STR("running") : STR("queued");
}

static void write_active(struct json_writer *w, const struct active_query *query, int64_t now_ms)
{
    const int64_t elapsed_ms = now_ms - query->description.started_ms;
    jw_object(w);
    jw_kv(w, STR("id"), str_c(query->id));
    jw_kv(w, STR("state"), state_name(query));
    write_description(w, &query->description);
    jw_kv_f64(w, STR("durationSeconds"), elapsed_ms > 0 ? (double)elapsed_ms / 1000 : 0);
    jw_object_end(w);
}

static void write_finished(struct json_writer *w, const struct finished_query *query)
{
    jw_object(w);
    write_description(w, &query->description);
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++)
        jw_kv_f64(w, str_c(names[cost].cost), query->costs[cost]);
    write_text(w, "error", query->error);
    jw_object_end(w);
}

void query_monitor_write(struct query_monitor *monitor, int64_t now_ms, struct json_writer *w)
{
    int64_t count = 0;
    mutex_lock(&monitor->lock);
    jw_object(w);

    jw_key_array(w, STR("active"));
    for (const struct active_query *query = TAILQ_FIRST(&monitor->active); query;
         query = TAILQ_NEXT(query, link)) {
        if (count < QUERY_MONITOR_LISTED_MAX)
            write_active(w, query, now_ms);
        count++;
    }
    jw_array_end(w);
    jw_kv_i64(w, STR("activeCount"), count);

    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++) {
        struct ranking *ranking = &monitor->rankings[cost];
        ranking_expire(ranking, now_ms);
        jw_key_array(w, str_c(names[cost].ranking));
        for (size_t i = 0; i < ranking->count; i++)
            write_finished(w, &ranking->entries[i]->query);
        jw_array_end(w);
    }

    jw_object_end(w);
    mutex_unlock(&monitor->lock);
}

/* ---- Lifecycle ---- */

struct query_monitor *query_monitor_new(uint64_t seed)
{
    struct query_monitor *monitor = MEM_NEW(struct query_monitor);
    mutex_init(&monitor->lock);
    rng_seed(&monitor->ids, seed);
    TAILQ_INIT(&monitor->active);
    return monitor;
}

void query_monitor_free(struct query_monitor *monitor)
{
    ASSERT(TAILQ_EMPTY(&monitor->active));
    for (enum query_cost cost = 0; cost < QUERY_COSTS; cost++)
        while (monitor->rankings[cost].count)
            ranking_remove(&monitor->rankings[cost], 0);
    mutex_deinit(&monitor->lock);
    mem_free(monitor);
}
