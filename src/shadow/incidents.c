/* Counts the incidents of which each side notified a receiver.
 *
 * Verdicts compare notifications, which two sides may divide differently. This file asks only when
 * a receiver first got an alert as firing, through any group and integration. An incident begins
 * when one side lists the alert. It is counted when the other side does too, or when the window has
 * ended, and it lasts until neither side lists the alert. If the other side follows after the
 * window, the count is corrected. */
#include "shadow/compare_int.h"

#include "base/mem.h"
#include "base/minmax.h"

struct paged_alert {
    uint64_t hash;
    enum shadow_side first_side; /* The side whose entry began the incident. */
    wall_ms first_at[SIDES];     /* 0 if the side has not notified. */
    size_t listings[SIDES];      /* The number of latest entries that have the alert as firing. */
    int64_t window_ms;
    bool is_counted;
    bool is_one_sided; /* It was reported as notified by only one side. */
    size_t receiver_length;
    char receiver[];
};

static bool is_listed(const struct paged_alert *paged)
{
    return paged->listings[SIDE_PRODUCTION] > 0 || paged->listings[SIDE_SHADOW] > 0;
}

/* Returns true if the other side may have notified unnoticed, or had no chance to. */
static bool is_unobserved(const struct shadow_compare *compare, const struct paged_alert *paged)
{
    const wall_ms at = paged->first_at[paged->first_side];
    if (!map64_get(&compare->alerts, paged->hash) && at < compare->first_poll_at + SHADOW_RESEND_MS)
        return true;
    return shadow_periods_overlap(&compare->gaps, (struct period){ at, at + paged->window_ms });
}

static void count_incident(const struct shadow_compare *compare, struct paged_alert *paged)
{
    const struct tracked_alert *alert = map64_get(&compare->alerts, paged->hash);
    const bool by_both = paged->first_at[SIDE_PRODUCTION] && paged->first_at[SIDE_SHADOW];
    paged->is_counted = true;
    if (!by_both && ((alert && alert->is_builtin) || is_unobserved(compare, paged)))
        return;

    const int64_t later_ms = paged->first_at[SIDE_SHADOW] - paged->first_at[SIDE_PRODUCTION];
    struct shadow_incident incident = {
        .receiver = str_of(paged->receiver, paged->receiver_length),
        .side = by_both ? SIDE_BOTH : paged->first_side,
        .at = paged->first_at[paged->first_side],
        .is_late = by_both && later_ms > shadow_compare_window_ms(compare, /*flush_ms=*/0),
    };
    incident.was_counted_for[paged->first_side] = paged->is_one_sided;
    paged->is_one_sided = !by_both;
    compare->options.incident(compare->options.arg, &incident);
}

/* Returns true if a notification by `side` belongs to a later incident than `paged`. */
static bool is_over(const struct shadow_compare *compare, const struct paged_alert *paged,
                    enum shadow_side side)
{
    const struct tracked_alert *alert = map64_get(&compare->alerts, paged->hash);
    return !is_listed(paged) && (paged->is_counted || paged->first_at[side] ||
                                 (alert && alert->began_at > paged->first_at[paged->first_side]));
}

static void add_listing(struct shadow_compare *compare, struct str receiver, enum shadow_side side,
                        const struct logged *entry, uint64_t hash)
{
    const uint64_t key = str_hash(receiver, hash);
    struct paged_alert *paged = map64_get(&compare->paged, key);
    if (!paged) {
        paged = mem_alloc(sizeof *paged + receiver.n);
        *paged =
            (struct paged_alert){ .hash = hash, .first_side = side, .receiver_length = receiver.n };
        if (receiver.n > 0)
            memcpy(paged->receiver, receiver.p, receiver.n);
        compare->logged_bytes += sizeof *paged + receiver.n;
        (void)map64_put(&compare->paged, key, paged);
    } else if (is_over(compare, paged, side)) {
        if (!paged->is_counted)
            count_incident(compare, paged);
        paged->first_at[SIDE_PRODUCTION] = 0;
        paged->first_at[SIDE_SHADOW] = 0;
        paged->is_counted = false;
        paged->is_one_sided = false;
        paged->first_side = side;
    }

    paged->listings[side]++;
    paged->is_counted |= entry->is_initial;
    paged->window_ms =
        max_i64(paged->window_ms, shadow_compare_window_ms(compare, entry->route.flush_ms));
    if (!paged->first_at[side])
        paged->first_at[side] = entry->at;
    if ((!paged->is_counted || paged->is_one_sided) && paged->first_at[SIDE_PRODUCTION] &&
        paged->first_at[SIDE_SHADOW])
        count_incident(compare, paged);
}

void shadow_incidents_add_entry(struct shadow_compare *compare, struct str receiver,
                                enum shadow_side side, const struct logged *entry)
{
    const struct logged *previous = entry->previous;
    if (entry->route.kind == SHADOW_ROUTE_DERIVED)
        return;

    for (size_t i = 0; previous && i < previous->firing_count; i++) {
        struct paged_alert *paged =
            map64_get(&compare->paged, str_hash(receiver, previous->hashes[i]));
        if (paged && paged->listings[side] > 0 && !shadow_lists_firing(entry, previous->hashes[i]))
            paged->listings[side]--;
    }
    for (size_t i = 0; i < entry->firing_count; i++)
        if (entry->hashes[i] != nflog_no_alert && !shadow_lists_firing(previous, entry->hashes[i]))
            add_listing(compare, receiver, side, entry, entry->hashes[i]);
}

void shadow_incidents_count(const struct shadow_compare *compare, wall_ms known_until)
{
    struct paged_alert *paged;
    for (size_t cursor = 0; (paged = map64_next(&compare->paged, &cursor)) != NULL;)
        if (!paged->is_counted &&
            paged->first_at[paged->first_side] + paged->window_ms <= known_until)
            count_incident(compare, paged);
}

void shadow_incidents_age(struct shadow_compare *compare, wall_ms horizon)
{
    struct map64 kept = { 0 };
    struct paged_alert *paged;
    for (size_t cursor = 0; (paged = map64_next(&compare->paged, &cursor)) != NULL;) {
        /* An entry goes on listing an alert whose resolution was muted. */
        const bool may_continue = is_listed(paged) && map64_get(&compare->alerts, paged->hash);
        if (may_continue || paged->first_at[paged->first_side] >= horizon) {
            (void)map64_put(&kept, map64_key_at(&compare->paged, cursor), paged);
            continue;
        }
        compare->logged_bytes -= sizeof *paged + paged->receiver_length;
        mem_free(paged);
    }
    map64_deinit(&compare->paged);
    compare->paged = kept;
}
