/* The per-source state of an alert, stored in a small array that is searched linearly. */
#include "alert/sources_int.h"

#include "base/mem.h"

struct alert_source {
    uint64_t source;

    /* The times of the last report, of its end, and of the end that peers know. */
    wall_ms received_at, ends_at, broadcast_end;
    bool direct;
};
struct alert_sources {
    size_t n;
    struct alert_source v[];
};

/* Returns the entry of a source and adds it if necessary. Returns NULL if all entries are taken by
 * firing sources. */
static struct alert_source *get_or_add_source(struct alert_sources **sources, wall_ms now,
                                              uint64_t source)
{
    size_t n = *sources ? (*sources)->n : 0;
    ASSERT(n <= ALERT_SOURCES_MAX);
    struct alert_source *ended = NULL;
    for (size_t i = 0; i < n; i++) {
        if ((*sources)->v[i].source == source)
            return &(*sources)->v[i];
        if ((*sources)->v[i].ends_at <= now)
            ended = &(*sources)->v[i];
    }

    if (n == ALERT_SOURCES_MAX) {
        if (ended)
            *ended = (struct alert_source){ .source = source };
        return ended;
    }

    *sources = mem_realloc(*sources, sizeof **sources + (n + 1) * sizeof(struct alert_source));
    (*sources)->n = n + 1;
    (*sources)->v[n] = (struct alert_source){ .source = source };
    return &(*sources)->v[n];
}

bool alert_sources_update(struct alert_sources **sources, wall_ms now,
                          const struct alert_source_report *report)
{
    ASSERT(report->source != 0); /* Anonymous senders are not tracked. */
    struct alert_source *v = get_or_add_source(sources, now, report->source);
    if (!v)
        return false;

    bool was_firing = v->ends_at > now, is_firing = report->ends_at > now;
    v->received_at = now;
    v->ends_at = report->ends_at;
    v->direct = report->direct;

    /* A firing source is broadcast again once a third of the validity known to peers has elapsed.
     * Half would be too late, because a rule may re-send just before that point and then only at
     * the end. */
    bool broadcast = report->direct &&
                     (was_firing != is_firing ||
                      (is_firing && (v->broadcast_end - now) * 3 < (report->ends_at - now) * 2));
    if (broadcast || !report->direct)
        v->broadcast_end = report->ends_at;
    return broadcast;
}

wall_ms alert_sources_latest_end(const struct alert_sources *sources, wall_ms now,
                                 wall_ms direct_since)
{
    wall_ms until = 0;
    for (size_t i = 0; sources && i < sources->n; i++) {
        const struct alert_source *v = &sources->v[i];
        bool counts =
            direct_since == ALERT_SOURCES_ALL || (v->direct && v->received_at > direct_since);
        if (counts && v->ends_at > now && v->ends_at > until)
            until = v->ends_at;
    }
    return until;
}

void alert_sources_resolve_all(struct alert_sources *sources, wall_ms now)
{
    for (size_t i = 0; sources && i < sources->n; i++)
        if (sources->v[i].ends_at > now)
            sources->v[i].ends_at = now;
}

bool alert_sources_kept_firing(const struct alert_sources *sources, wall_ms now, uint64_t source)
{
    for (size_t i = 0; sources && i < sources->n; i++)
        if (sources->v[i].source == source)
            return sources->v[i].direct && sources->v[i].ends_at <= now &&
                   alert_sources_latest_end(sources, now, ALERT_SOURCES_ALL);
    return false;
}

wall_ms alert_sources_end_of(const struct alert_sources *sources, wall_ms now, uint64_t source)
{
    for (size_t i = 0; sources && i < sources->n; i++)
        if (sources->v[i].source == source && sources->v[i].ends_at > now)
            return sources->v[i].ends_at;
    return 0;
}

bool alert_sources_remove(struct alert_sources *sources, wall_ms now, uint64_t source)
{
    size_t kept = 0;
    bool was_firing = false;
    for (size_t i = 0; sources && i < sources->n; i++) {
        if (sources->v[i].source == source)
            was_firing = sources->v[i].ends_at > now;
        else
            sources->v[kept++] = sources->v[i];
    }
    if (sources)
        sources->n = kept;
    return was_firing;
}

bool alert_sources_all_resolved(const struct alert_sources *sources, wall_ms now,
                                wall_ms direct_since)
{
    bool resolved_directly = false;
    for (size_t i = 0; sources && i < sources->n; i++) {
        const struct alert_source *v = &sources->v[i];
        if (v->ends_at > now)
            return false;
        resolved_directly = resolved_directly || (v->direct && v->received_at > direct_since &&
                                                  v->ends_at <= v->received_at);
    }
    return resolved_directly;
}
