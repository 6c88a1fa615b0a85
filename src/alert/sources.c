#include "alert/sources_int.h"

#include "base/mem.h"

struct voice {
    uint64_t source;
    wall_ms heard_at, ends_at, told; /* told: the end that peers know of */
    bool here;
};
struct alert_voices {
    size_t n;
    struct voice v[];
};

static struct voice *voice_of(struct alert_voices **vs, wall_ms now, uint64_t source)
{
    size_t n = *vs ? (*vs)->n : 0;
    ASSERT(n <= VOICES_MAX);
    struct voice *ended = NULL;
    for (size_t i = 0; i < n; i++) {
        if ((*vs)->v[i].source == source)
            return &(*vs)->v[i];
        if ((*vs)->v[i].ends_at <= now)
            ended = &(*vs)->v[i];
    }
    if (n == VOICES_MAX) {
        if (ended)
            *ended = (struct voice){ .source = source };
        return ended;
    }
    *vs = mem_realloc(*vs, sizeof **vs + (n + 1) * sizeof(struct voice));
    (*vs)->n = n + 1;
    (*vs)->v[n] = (struct voice){ .source = source };
    return &(*vs)->v[n];
}

bool voices_hear(struct alert_voices **vs, wall_ms now, const struct voice_said *said)
{
    ASSERT(said->source != 0); /* nobody in particular has no voice */
    struct voice *v = voice_of(vs, now, said->source);
    if (!v)
        return false;
    bool spoke = v->ends_at > now, speaks = said->ends_at > now;
    v->heard_at = now;
    v->ends_at = said->ends_at;
    v->here = said->here;
    /* A voice that lasts is told again when a third of what peers know of is over. Not half: a rule may speak only then, and next at the end. */
    bool news = said->here &&
                (spoke != speaks || (speaks && (v->told - now) * 3 < (said->ends_at - now) * 2));
    if (news || !said->here)
        v->told = said->ends_at;
    return news;
}

wall_ms voices_until(const struct alert_voices *vs, wall_ms now, wall_ms here_since)
{
    wall_ms until = 0;
    for (size_t i = 0; vs && i < vs->n; i++) {
        const struct voice *v = &vs->v[i];
        bool counts = here_since == VOICES_ALL || (v->here && v->heard_at > here_since);
        if (counts && v->ends_at > now && v->ends_at > until)
            until = v->ends_at;
    }
    return until;
}

void voices_end_all(struct alert_voices *vs, wall_ms now)
{
    for (size_t i = 0; vs && i < vs->n; i++)
        if (vs->v[i].ends_at > now)
            vs->v[i].ends_at = now;
}

bool voices_overrule(const struct alert_voices *vs, wall_ms now, uint64_t source)
{
    for (size_t i = 0; vs && i < vs->n; i++)
        if (vs->v[i].source == source)
            return vs->v[i].here && vs->v[i].ends_at <= now && voices_until(vs, now, VOICES_ALL);
    return false;
}

wall_ms voices_of_until(const struct alert_voices *vs, wall_ms now, uint64_t source)
{
    for (size_t i = 0; vs && i < vs->n; i++)
        if (vs->v[i].source == source && vs->v[i].ends_at > now)
            return vs->v[i].ends_at;
    return 0;
}

bool voices_silence(struct alert_voices *vs, wall_ms now, uint64_t source)
{
    size_t kept = 0;
    bool spoke = false;
    for (size_t i = 0; vs && i < vs->n; i++) {
        if (vs->v[i].source == source)
            spoke = vs->v[i].ends_at > now;
        else
            vs->v[kept++] = vs->v[i];
    }
    if (vs)
        vs->n = kept;
    return spoke;
}

bool voices_are_over(const struct alert_voices *vs, wall_ms now, wall_ms here_since)
{
    bool ended_here = false;
    for (size_t i = 0; vs && i < vs->n; i++) {
        const struct voice *v = &vs->v[i];
        if (v->ends_at > now)
            return false;
        ended_here =
            ended_here || (v->here && v->heard_at > here_since && v->ends_at <= v->heard_at);
    }
    return ended_here;
}
