#include "keeper/acks.h"

#include "keeper/keeper_int.h"

enum fate { LEAVE, PROLONG, END };

/* A matcher by which the store finds few alerts; NULL: none has a value. */
static const struct matcher *exact(const struct matchers *ms)
{
    for (size_t i = 0; i < ms->n; i++)
        if (ms->v[i].op == MATCH_EQ && ms->v[i].value.n)
            return &ms->v[i];
    return NULL;
}

struct found {
    struct arena labels; /* of the alert that is looked at */
    struct wire_time opened; /* what had ended before this process began may fire again, and it has not heard yet */
    bool firing, resolved;
};

static bool is_old_end(const struct silence *s, const struct alert_slot *slot, const struct found *f)
{
    return wire_time_cmp(slot->ends_at, f->opened) < 0 && wire_time_cmp(slot->ends_at, s->starts_at) < 0;
}

static void look_at(const struct silence *s, const struct alert_slot *slot, struct wire_time now, struct found *f)
{
    bool firing = alert_slot_state(slot, now) != ALERT_RESOLVED;
    if (firing ? f->firing : f->resolved || is_old_end(s, slot, f))
        return;
    arena_reset(&f->labels);
    if (silence_matches(s, alert_labels(slot->value, &f->labels)))
        *(firing ? &f->firing : &f->resolved) = true;
}

static void find(struct keeper *k, const struct silence *s, const struct matchers *set, struct wire_time now, struct found *f)
{
    const struct matcher *m = exact(set);
    const uint32_t *indexes;
    uint32_t cursor = 0;
    struct alert_slot *slot;
    size_t n = m ? alert_store_candidates(k->alerts, m->name, m->value, &indexes) : 0;
    for (size_t i = 0; i < n && !f->firing; i++)
        if ((slot = alert_store_at(k->alerts, indexes[i])) != NULL)
            look_at(s, slot, now, f);
    while (!m && !f->firing && (slot = alert_store_next(k->alerts, &cursor)) != NULL)
        look_at(s, slot, now, f);
}

static enum fate fate_of(struct keeper *k, const struct silence *s, struct wire_time now)
{
    struct found f = { .opened = k->opened };
    arena_init(&f.labels, ARENA_NO_LIMIT);
    for (size_t i = 0; i < s->sets_count && !f.firing; i++)
        find(k, s, &s->sets[i], now, &f);
    arena_deinit(&f.labels);
    if (!f.firing)
        return f.resolved ? END : LEAVE;
    return wire_time_cmp(s->ends_at, wire_time_add_ms(now, KEEPER_ACK_DUE_MS)) < 0 ? PROLONG : LEAVE;
}

size_t keeper_acks_due(struct keeper *k, struct wire_time now, struct keeper_ack_due *due, size_t max, size_t *acks)
{
    struct silence_view *v = silence_store_view(k->silences);
    size_t n = 0;
    *acks = 0;
    for (size_t i = 0; i < v->n; i++) {
        const struct silence *s = v->v[i];
        if (!silence_is_ack(s) || silence_state_at(s, now) != SILENCE_ACTIVE)
            continue;
        ++*acks;
        enum fate fate = n == max || dispatch_is_hearing(k->dispatch) ? LEAVE : fate_of(k, s, now);
        if (fate != LEAVE)
            due[n++] = (struct keeper_ack_due){ silence_retain(s), fate == END };
    }
    silence_view_release(v);
    return n;
}
