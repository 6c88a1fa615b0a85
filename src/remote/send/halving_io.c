/* Halves a refused request, so that only the samples that fail by themselves are lost (FE6). A
 * firewall or a proxy may object to the size of a request, or to one of its series.
 *
 * The parts of a batch are linked to shard->sending, and are sent before the queue. They keep the
 * positions of the whole, so the progress of the shard moves when the last one has ended.
 *
 * Isolating a sample takes at least two requests. If very many are refused, that would keep all
 * later samples waiting. Ever larger parts are then given up whole. */
#include "remote/send/queue_manager_int.h"

#include "base/minmax.h"

static constexpr int status_too_large = 413;

/* After this many losses, the parts that are given up double in size every few losses. */
static constexpr size_t exact_losses = 16;
static constexpr size_t losses_per_doubling = 4;

bool halving_is_possible(const struct shard *shard, int status)
{
    const struct out_counts *sent = &shard->message.sent;
    const uint64_t samples = sent->of[OUT_FLOAT] + sent->of[OUT_HISTOGRAM];

    /* If single samples are too large, the status does not mean what it says. */
    const bool may_lose_more =
        status == status_too_large ||
        wal_history_is_overdue(&shard->manager->sender->history, shard->sending->first.record);
    if (!may_lose_more || shard->halving.losses < exact_losses)
        return samples > 1;

    const size_t doublings = (shard->halving.losses - exact_losses) / losses_per_doubling;
    return samples > UINT64_C(2) << min_size(doublings, 32);
}

bool halving_end_request(struct shard *shard, const struct post_result *result)
{
    struct halving *halving = &shard->halving;
    const bool is_refused =
        (result->end == POST_GIVEN_UP && shard->probe.refusal == REFUSAL_DENIAL) ||
        (result->end == POST_REJECTED && result->status == status_too_large);
    if (is_refused && halving_is_possible(shard, result->status)) {
        /* The halves lack the items that were too old, which have been counted as dropped. */
        out_batch_halve(shard->sending, shard->message.lowest);
        for (size_t i = 0; i < OUT_KINDS; i++)
            shard->manager->pending[i] -= shard->message.too_old.of[i];
        return true;
    }

    /* The count continues only after a batch of which nothing was accepted. */
    halving->losses += is_refused;
    halving->has_accepted |= result->end == POST_ACCEPTED;
    if (!shard->sending->next && halving->has_accepted)
        *halving = (struct halving){};
    return false;
}
