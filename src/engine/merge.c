/* Merges state that was received from peers.
 *
 * A peer's records apply immediately and are journaled afterwards. Silences and notification log
 * entries are merged SLICE_RECORDS at a time and relayed if they changed anything.
 *
 * Invariant P1: a message larger than MERGE_BYTES_MAX is queued, and so is whatever remains of a
 * smaller one after its first slice. Each step merges one slice of the oldest entry. */
#include "engine/engine_int.h"

#include "gossip/gossip.h"

/* The merge of a message up to this size starts immediately. */
static const size_t MERGE_BYTES_MAX = 64 * 1024;

struct merge_context {
    struct alert_engine *engine;
    enum journal_type type;
    bool changed;
};

static void record_changed(void *arg, struct str record)
{
    struct merge_context *context = arg;
    context->changed = true;
    engine_journal_append(context->engine, context->type, record);
}

struct str engine_merge_slice(struct alert_engine *engine, struct engine_time now,
                              const struct replicated_state *replicated, struct str bytes,
                              bool *changed)
{
    struct merge_context context = {
        engine, str_eq(replicated->key, STR("sil")) ? JOURNAL_SILENCE : JOURNAL_NFLOG, false
    };
    size_t consumed = replicated->merge(replicated->state, now.wall, bytes, SLICE_RECORDS,
                                        record_changed, &context);
    ASSERT(consumed > 0 && consumed <= bytes.n);
    *changed = context.changed;

    /* The dispatcher starts to match silences at once. Log entries are too frequent for that, and
     * only make its deadline due if a delivery waits. */
    if (context.type == JOURNAL_SILENCE)
        engine_run_dispatcher(engine, now, /*event=*/NULL);
    return str_from(bytes, consumed);
}

static void queue_push(struct alert_engine *engine, struct merge_entry entry)
{
    struct merge_entry *copy = MEM_NEW(struct merge_entry);
    *copy = entry;
    ASSERT(!*engine->merge_queue_last);
    *engine->merge_queue_last = copy;
    engine->merge_queue_last = &copy->next;
}

bool alert_engine_is_merging(const struct alert_engine *engine)
{
    return engine->merge_queue != NULL;
}

static void queue_entry_free(struct merge_entry *entry)
{
    buf_deinit(&entry->bytes);
    mem_free(entry);
}

void engine_merge_step(struct alert_engine *engine, struct engine_time now)
{
    struct merge_entry *entry = engine->merge_queue;
    bool changed;
    if (!entry)
        return;
    ASSERT(entry->merged_bytes < entry->bytes.n); /* P1 */

    struct str rest =
        engine_merge_slice(engine, now, entry->replica,
                           str_from(buf_view(&entry->bytes), entry->merged_bytes), &changed);
    entry->merged_bytes = entry->bytes.n - rest.n;
    if (rest.n)
        return;

    engine->merge_queue = entry->next;
    if (!engine->merge_queue)
        engine->merge_queue_last = &engine->merge_queue;
    queue_entry_free(entry);
}

void engine_merge_queue_free(struct alert_engine *engine)
{
    while (engine->merge_queue) {
        struct merge_entry *entry = engine->merge_queue;
        engine->merge_queue = entry->next;
        queue_entry_free(entry);
    }
}

static void receive_records(struct alert_engine *engine, struct engine_time now,
                            const struct replicated_state *replicated, struct buf *bytes)
{
    if (bytes->n > MERGE_BYTES_MAX) { /* P1 */
        queue_push(engine, (struct merge_entry){ .replica = replicated, .bytes = *bytes });
        *bytes = (struct buf){ 0 };
        return;
    }

    bool changed = false;
    struct str rest = bytes->n
                          ? engine_merge_slice(engine, now, replicated, buf_view(bytes), &changed)
                          : STR_EMPTY;
    if (rest.n) { /* Even a small message can hold more records than one slice. */
        struct merge_entry later = { .replica = replicated };
        buf_str(&later.bytes, rest);
        queue_push(engine, later);
    }

    /* Relay the message once and unchanged. Relaying each record separately would multiply the
     * traffic. */
    if (changed && bytes->n <= GOSSIP_RELAY_BYTES_MAX)
        engine_emit_record(engine, ENGINE_EFFECT_RELAY, replicated->key, buf_view(bytes));
}

const struct replicated_state *alert_engine_replicated_state(const struct alert_engine *engine,
                                                             struct str key)
{
    for (size_t i = 0; i < ARRAY_LEN(engine->replicated); i++)
        if (str_eq(engine->replicated[i].key, key))
            return &engine->replicated[i];
    return NULL;
}

void alert_engine_receive(struct alert_engine *engine, struct engine_time now, struct str key,
                          struct buf *bytes)
{
    const struct replicated_state *replicated = alert_engine_replicated_state(engine, key);
    if (replicated)
        receive_records(engine, now, replicated, bytes);
    buf_deinit(bytes);
}
