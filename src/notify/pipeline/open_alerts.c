/* Reads and changes the standing of alerts in a log entry. */
#include "notify/pipeline/open_alerts.h"

#include "notify/pipeline/hashes.h"

static constexpr size_t ABSENT_MAX = 1000;

static bool has(struct nflog_hashes list, uint64_t alert)
{
    return notify_has_hash(list.v, list.n, alert);
}

static struct nflog_hashes listed_firing(const struct nflog_entry *entry)
{
    return (struct nflog_hashes){ entry->firing, entry->firing_count };
}

void open_alerts_sort(struct arena *arena, struct nflog_entry *entry)
{
    const struct nflog_hashes resolved = { entry->resolved, entry->resolved_count };
    entry->firing = notify_sorted_hashes(arena, listed_firing(entry)).v;
    entry->resolved = notify_sorted_hashes(arena, resolved).v;
    entry->unresolved = notify_sorted_hashes(arena, entry->unresolved);
    entry->attempted = notify_sorted_hashes(arena, entry->attempted);
    entry->ended = notify_sorted_hashes(arena, entry->ended);
}

bool open_alerts_was_listed(const struct nflog_entry *entry, uint64_t alert)
{
    return has(listed_firing(entry), alert);
}

bool open_alerts_was_resolved(const struct nflog_entry *entry, uint64_t alert)
{
    return notify_has_hash(entry->resolved, entry->resolved_count, alert);
}

enum standing open_alerts_standing(const struct nflog_entry *entry, uint64_t alert)
{
    if (open_alerts_was_listed(entry, alert) && !has(entry->ended, alert))
        return STANDING_CURRENT;
    if (has(entry->attempted, alert))
        return STANDING_ATTEMPTED;

    /* Alertmanager copies the unresolved alerts to its own entry, also when it resolves them. */
    const bool is_paged = has(entry->unresolved, alert) && !open_alerts_was_resolved(entry, alert);
    return is_paged ? STANDING_PAGED : STANDING_CLOSED;
}

size_t open_alerts_count_listed(const struct nflog_entry *entry)
{
    size_t count = 0;
    for (size_t i = 0; i < entry->firing_count; i++)
        if (!has(entry->ended, entry->firing[i]) ||
            open_alerts_standing(entry, entry->firing[i]) == STANDING_PAGED)
            count++;
    return count;
}

bool open_alerts_has_unlisted(const struct nflog_entry *entry)
{
    return entry->unresolved.n > 0 || entry->attempted.n > 0;
}

/* Returns those of the alerts that have one of the standings. */
static struct nflog_hashes with_standing(struct arena *arena, const struct nflog_entry *entry,
                                         struct nflog_hashes alerts, unsigned standings)
{
    uint64_t *v = arena_alloc_array(arena, alerts.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < alerts.n; i++)
        if (open_alerts_standing(entry, alerts.v[i]) & standings)
            v[n++] = alerts.v[i];
    return (struct nflog_hashes){ v, n };
}

/* Returns a list in which each of the alerts appears once if is_member, and otherwise not. */
static struct nflog_hashes with_members(struct arena *arena, struct nflog_hashes list,
                                        struct nflog_hashes alerts, bool is_member)
{
    uint64_t *v = arena_alloc_array(arena, list.n + (is_member ? alerts.n : 0), sizeof *v);
    size_t n = 0, i = 0;
    for (size_t k = 0; k < alerts.n; k++) {
        for (; i < list.n && list.v[i] <= alerts.v[k]; i++)
            if (list.v[i] != alerts.v[k])
                v[n++] = list.v[i];
        if (is_member && (n == 0 || v[n - 1] != alerts.v[k]))
            v[n++] = alerts.v[k];
    }
    while (i < list.n)
        v[n++] = list.v[i++];
    return (struct nflog_hashes){ v, n };
}

struct nflog_hashes open_alerts_add_known(struct arena *arena, const struct nflog_entry *entry,
                                          struct nflog_hashes alerts)
{
    const struct nflog_hashes lists[] = { listed_firing(entry), entry->unresolved,
                                          entry->attempted };
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        if (lists[i].n > 0)
            alerts = with_members(arena, alerts, lists[i], /*is_member=*/true);
    return alerts;
}

bool open_alerts_move(struct arena *arena, struct nflog_entry *entry, struct nflog_hashes alerts,
                      unsigned from, enum standing to)
{
    ASSERT(to != STANDING_CURRENT && !(from & to));
    const struct nflog_hashes moved = with_standing(arena, entry, alerts, from);
    if (moved.n == 0)
        return false;
    const struct nflog_hashes ended = with_standing(arena, entry, moved, STANDING_CURRENT);
    entry->ended = with_members(arena, entry->ended, ended, /*is_member=*/true);
    entry->unresolved = with_members(arena, entry->unresolved, moved, to == STANDING_PAGED);
    entry->attempted = with_members(arena, entry->attempted, moved, to == STANDING_ATTEMPTED);
    return true;
}

static struct nflog_hashes unnamed(struct arena *arena, struct nflog_hashes list,
                                   struct message_alerts sent)
{
    list = with_members(arena, list, sent.firing, /*is_member=*/false);
    return with_members(arena, list, sent.resolved, /*is_member=*/false);
}

void open_alerts_carry_over(struct arena *arena, const struct nflog_entry *previous,
                            struct message_alerts sent, struct nflog_entry *next)
{
    struct nflog_hashes paged = previous->unresolved;
    if (!nflog_entry_is_unordered(previous))
        paged = with_members(arena, paged, listed_firing(previous), /*is_member=*/true);

    const bool is_unordered = nflog_entry_is_unordered(next);
    if (!is_unordered)
        paged = unnamed(arena, paged, sent);
    paged = with_standing(arena, previous, paged, STANDING_PAGED | STANDING_CURRENT);
    next->unresolved = is_unordered ? with_members(arena, paged, sent.firing, true) : paged;
    next->attempted = unnamed(arena, previous->attempted, sent);
}

bool open_alerts_are_many(const struct nflog_entry *next)
{
    return next->unresolved.n > ABSENT_MAX || next->attempted.n > ABSENT_MAX;
}

void open_alerts_drop_absent(struct arena *arena, struct nflog_entry *next,
                             struct nflog_hashes present, struct nflog_hashes sent)
{
    struct nflog_hashes *lists[] = { &next->unresolved, &next->attempted };
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        const struct nflog_hashes absent =
            unnamed(arena, *lists[i], (struct message_alerts){ sent, present });
        if (absent.n > ABSENT_MAX)
            *lists[i] = with_members(arena, *lists[i], absent, /*is_member=*/false);
    }
}
