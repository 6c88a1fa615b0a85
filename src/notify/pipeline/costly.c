/* Schedules the flushes whose next alert needs costly matching against silences.
 *
 * In the ordinary queue, a thousand such flushes would delay every other one by minutes. They wait
 * in separate queues instead, which together get one budget per step and do not count as backlog.
 * The queues take turns, and a receiver always uses the same one. The flood of one receiver
 * therefore does not hold up another receiver even if both need costly matching, unless they share
 * a queue. */
#include "notify/pipeline/notifier_int.h"

static struct costly_queue *queue_of(struct costly_flushes *costly,
                                     const struct notify_flush *flush)
{
    const size_t receiver_index = (size_t)(flush->receiver - flush->receivers->v);
    return &costly->queues[receiver_index % ARRAY_LEN(costly->queues)];
}

void notify_costly_init(struct costly_flushes *costly)
{
    for (size_t i = 0; i < ARRAY_LEN(costly->queues); i++)
        TAILQ_INIT(&costly->queues[i]);
}

void notify_costly_add(struct costly_flushes *costly, struct notify_flush *flush)
{
    if (flush->waits_as_costly)
        return;
    flush->waits_as_costly = true;
    costly->count++;

    /* A flush that was interrupted in its turn stays first. If the flushes of a queue alternated,
     * none would finish until nearly all the matching was done. */
    struct costly_queue *queue = queue_of(costly, flush);
    if (costly->has_turn)
        TAILQ_INSERT_HEAD(queue, flush, costly_link);
    else
        TAILQ_INSERT_TAIL(queue, flush, costly_link);
}

void notify_costly_remove(struct costly_flushes *costly, struct notify_flush *flush)
{
    if (!flush->waits_as_costly)
        return;
    flush->waits_as_costly = false;
    costly->count--;
    TAILQ_REMOVE(queue_of(costly, flush), flush, costly_link);
}

struct notify_flush *notify_costly_pop(struct costly_flushes *costly)
{
    ASSERT(costly->count > 0);
    struct notify_flush *flush = NULL;
    while (!flush) {
        flush = TAILQ_FIRST(&costly->queues[costly->next_queue]);
        costly->next_queue = (costly->next_queue + 1) % ARRAY_LEN(costly->queues);
    }
    notify_costly_remove(costly, flush);
    return flush;
}
