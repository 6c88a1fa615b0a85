/* Writes staleness markers for series that disappeared while this replica was down. Storage does
 * not record which target a series came from. This file attributes a series to a target if it has
 * the target's labels and its last sample has exactly the timestamp of the target's last "up"
 * sample. */
#include "scrape/restart_staleness_int.h"

#include "scrape/series_int.h"

#define LOOKBACK_MS (5 * 60 * 1000)
#define NEVER       INT64_MIN

/* Returns the latest time in [mint, maxt] at which a matching series has its last sample, ignoring
 * series that end in a staleness marker. If only is true, it considers just the series one;
 * otherwise it considers all others. With an appender, series whose last sample is at mint get a
 * marker at maxt. */
static wall_ms scan_series(struct querier *q, struct matchers ms, struct labels one, bool only,
                           wall_ms mint, wall_ms maxt, struct appender *a)
{
    const struct select_hints hints = {
        .mint = mint, .maxt = maxt, .unsorted = true, .newest = a != NULL
    };
    struct err ignored = { 0 };
    struct columns c = { 0 };
    struct series_set *set;
    wall_ms latest = NEVER;

    if (!querier_select(q, &ms, &hints, &set, &ignored))
        return NEVER;
    set->may_reuse = true;
    for (struct series *s; series_set_next(set, &s, &ignored) && s; columns_reset(&c)) {
        if (labels_eq(s->labels, one) != only || !series_read(s, mint, maxt, &c, &ignored) ||
            c.n + c.hn == 0)
            continue;

        bool is_float = c.n && (!c.hn || c.t[c.n - 1] > c.ht[c.hn - 1]);
        wall_ms t = is_float ? c.t[c.n - 1] : c.ht[c.hn - 1];
        if (is_stale_nan(is_float ? c.v[c.n - 1] : c.h[c.hn - 1]->sum))
            continue;
        latest = t > latest ? t : latest;
        if (a && t == mint)
            /* Storage rejects the marker if the series has a sample after maxt. */
            append_sample(a, &(series_ref){ 0 }, &s->labels, maxt, stale_nan());
    }
    columns_deinit(&c);
    return latest;
}

void restart_staleness_mark(struct storage *st, const struct scrape_append_rules *rules,
                            wall_ms started, wall_ms t)
{
    struct err ignored = { 0 };
    struct arena memory;
    struct querier *q;
    struct appender *a = NULL;
    arena_init(&memory, ARENA_NO_LIMIT);

    const struct labels up = series_of_report(rules->target, STR("up"), &memory);
    struct matchers ups = { arena_alloc_array(&memory, 1 + rules->target.n, sizeof *ups.v), 1 };
    ups.v[0] = (struct matcher){ .op = MATCH_EQ, .name = STR("__name__"), .value = STR("up") };
    for (size_t i = 0; i < rules->target.n; i++) {
        const struct label *l = &rules->target.v[i];
        if (!rules->config->honor_labels || str_eq(l->name, STR("job")) ||
            str_eq(l->name, STR("instance")))
            ups.v[ups.n++] = (struct matcher){ .op = MATCH_EQ, .name = l->name, .value = l->value };
    }

    if (storage_querier(st, &memory, t - LOOKBACK_MS, t, &q, &ignored)) {
        wall_ms last = scan_series(q, ups, up, true, q->mint, t - 1, NULL);

        /* Do nothing if another target with these labels was scraped in the same millisecond,
         * because their series cannot be distinguished. */
        if (last != NEVER && last < started &&
            scan_series(q, ups, up, false, last, last, NULL) == NEVER &&
            storage_appender(
                st,
                &(struct append_options){ .discard_out_of_order = true, .may_be_rejected = true },
                &a, &ignored))
            scan_series(q, (struct matchers){ ups.v + 1, ups.n - 1 }, up, false, last, t, a);
        querier_close(q);
    }

    (void)(a && append_commit(a, &ignored));
    arena_deinit(&memory);
}
