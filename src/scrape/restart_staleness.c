/* Writes staleness markers for series that disappeared while this replica was down. Storage does
 * not record which target a series came from. This file attributes a series to a target if it has
 * the target's labels and its last sample has exactly the timestamp of the target's last "up"
 * sample. */
#include "scrape/restart_staleness_int.h"

#include "base/minmax.h"
#include "scrape/series_int.h"

#define LOOKBACK_MS (5 * 60 * 1000)
#define NEVER       INT64_MIN

/* Which of the matching series scan_series() considers. */
enum selection { ONLY_UP, EXCEPT_UP };

/* Returns the latest time in [mint, maxt] at which a selected series has its last sample, ignoring
 * series that end in a staleness marker. `up` holds the labels of the target's "up" series. With an
 * appender, series whose last sample is at mint get a marker at maxt. */
static wall_ms scan_series(struct querier *querier, struct matchers matchers, struct labels up,
                           enum selection selection, wall_ms mint, wall_ms maxt,
                           struct appender *appender)
{
    const struct select_hints hints = {
        .mint = mint, .maxt = maxt, .unsorted = true, .newest = appender != NULL
    };
    struct err ignored = { 0 };
    struct columns columns = { 0 };
    struct series_set *set;
    wall_ms latest = NEVER;

    if (!querier_select(querier, &matchers, &hints, &set, &ignored))
        return NEVER;
    set->may_reuse = true;
    struct series *series;
    while (series_set_next(set, &series, &ignored) && series) {
        columns_reset(&columns);
        if (labels_eq(series->labels, up) != (selection == ONLY_UP) ||
            !series_read(series, mint, maxt, &columns, &ignored) || columns.n + columns.hn == 0)
            continue;

        bool is_float =
            columns.n && (!columns.hn || columns.t[columns.n - 1] > columns.ht[columns.hn - 1]);
        wall_ms t = is_float ? columns.t[columns.n - 1] : columns.ht[columns.hn - 1];
        if (is_stale_nan(is_float ? columns.v[columns.n - 1] : columns.h[columns.hn - 1]->sum))
            continue;
        latest = max_i64(t, latest);
        if (appender && t == mint)
            /* Storage rejects the marker if the series has a sample after maxt. */
            append_sample(appender, &(series_ref){ 0 }, &series->labels, maxt, stale_nan());
    }
    columns_deinit(&columns);
    return latest;
}

void restart_staleness_mark(struct storage *storage, const struct scrape_append_rules *rules,
                            wall_ms started, wall_ms t)
{
    struct err ignored = { 0 };
    struct arena memory;
    struct querier *querier;
    struct appender *appender = NULL;
    arena_init(&memory, ARENA_NO_LIMIT);

    /* The first matcher selects the name "up", and the others select the target. With
 * honor_labels, a series may have overridden target labels, so only job and instance are used. */
    const struct labels up = scrape_series_report_labels(rules->target, STR("up"), &memory);
    struct matchers matchers = {
        arena_alloc_array(&memory, 1 + rules->target.n, sizeof *matchers.v), 1
    };
    matchers.v[0] = (struct matcher){ .op = MATCH_EQ, .name = STR("__name__"), .value = STR("up") };
    for (size_t i = 0; i < rules->target.n; i++) {
        const struct label *label = &rules->target.v[i];
        if (!rules->config->honor_labels || str_eq(label->name, STR("job")) ||
            str_eq(label->name, STR("instance")))
            matchers.v[matchers.n++] =
                (struct matcher){ .op = MATCH_EQ, .name = label->name, .value = label->value };
    }

    if (storage_querier(storage, &memory, t - LOOKBACK_MS, t, &querier, &ignored)) {
        wall_ms last_scrape =
            scan_series(querier, matchers, up, ONLY_UP, querier->mint, t - 1, /*appender=*/NULL);

        /* Do nothing if another target with these labels was scraped in the same millisecond,
         * because their series cannot be distinguished. */
        const bool attributable = last_scrape != NEVER && last_scrape < started &&
                                  scan_series(querier, matchers, up, EXCEPT_UP, last_scrape,
                                              last_scrape, /*appender=*/NULL) == NEVER;
        const struct append_options options = { .discard_out_of_order = true,
                                                .may_be_rejected = true };
        /* Without the first matcher, this selects the target's series of any name. */
        if (attributable && storage_appender(storage, &options, &appender, &ignored))
            scan_series(querier, (struct matchers){ matchers.v + 1, matchers.n - 1 }, up, EXCEPT_UP,
                        last_scrape, t, appender);
        querier_close(querier);
    }

    if (appender) {
        const bool committed = append_commit(appender, &ignored);
        (void)committed; /* Without markers, the series end after the lookback period. */
    }
    arena_deinit(&memory);
}
