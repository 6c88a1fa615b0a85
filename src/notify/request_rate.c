/* One list has the requests to all services, those of each in the order in which they are sent.
 * Their spacing bounds its length. */
#include "notify/request_rate.h"

#include "base/mem.h"
#include "base/minmax.h"

static constexpr int64_t period_ms = 60'000;
static constexpr uint64_t gap_ms_max = 250;

/* While an open request may still be refused, one beyond the limit tries again this soon. */
static constexpr int64_t recheck_ms = 5'000;

struct counted_request {
    uint64_t service, ticket;
    mono_ms sent_at;
    enum request_fate fate;
};

static void forget_old_requests(struct request_rates *rates, mono_ms now)
{
    size_t kept = 0;
    for (size_t i = 0; i < rates->count; i++)
        if (mono_before(now, mono_add(rates->requests[i].sent_at, period_ms)))
            rates->requests[kept++] = rates->requests[i];
    rates->count = kept;
}

struct request_turn request_rates_admit(struct request_rates *rates, struct request_limit limit,
                                        mono_ms now, int64_t wait_ms_max)
{
    if (limit.per_minute == 0)
        return (struct request_turn){ .is_admitted = true };
    forget_old_requests(rates, now);

    const int64_t gap_ms = (int64_t)min_u64((uint64_t)period_ms / limit.per_minute, gap_ms_max);
    mono_ms send_at = now;
    uint64_t counted = 0, refused_in_body = 0;
    bool has_open = false;
    for (size_t i = rates->count; i > 0; i--) {
        const struct counted_request *request = &rates->requests[i - 1];
        if (request->service != limit.service)
            continue;
        send_at = mono_max(send_at, mono_add(request->sent_at, gap_ms));
        has_open |= request->fate == REQUEST_OPEN;
        counted += request->fate == REQUEST_OPEN || request->fate == REQUEST_DELIVERED;
        refused_in_body += request->fate == REQUEST_REFUSED_IN_BODY;
        if (counted == limit.per_minute || refused_in_body == limit.per_minute) {
            const int64_t wait_ms = request->sent_at.ms + period_ms - now.ms;
            return (struct request_turn){ .wait_ms =
                                              has_open ? min_i64(wait_ms, recheck_ms) : wait_ms };
        }
    }

    const int64_t wait_ms = send_at.ms - now.ms;
    if (wait_ms > wait_ms_max)
        return (struct request_turn){ .wait_ms = wait_ms };

    MEM_RESERVE(rates->requests, rates->capacity, rates->count + 1);
    rates->requests[rates->count++] =
        (struct counted_request){ limit.service, ++rates->last_ticket, send_at, REQUEST_OPEN };
    return (struct request_turn){ true, wait_ms, rates->last_ticket };
}

void request_rates_settle(struct request_rates *rates, uint64_t ticket, enum request_fate fate)
{
    for (size_t i = 0; ticket != 0 && i < rates->count; i++)
        if (rates->requests[i].ticket == ticket)
            rates->requests[i].fate = fate;
}

void request_rates_deinit(struct request_rates *rates)
{
    mem_free(rates->requests);
}
