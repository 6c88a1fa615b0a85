/* Implements unbroken.h. Most series end in live samples, and cost only their ordinary read. The
 * `up` series are read only for a series that ends in a staleness marker. */
#include "model/storage/unbroken.h"

#include "base/minmax.h"

static constexpr wall_ms NEVER = INT64_MIN;

/* The most by which unbroken_failure_time() makes the times of one scrape differ between
 * replicas. */
static constexpr int64_t FAILURE_SPREAD_MS = 63;

struct unbroken_series {
    struct series base;
    struct unbroken_set *set;
    struct series *stored;
    const struct columns *computed; /* May be NULL. */
};

struct unbroken_set {
    struct series_set base;
    struct unbroken_view *view;
    struct unbroken_set *next; /* In view->sets. */
    struct series_set *stored;
    struct select_hints hints;
    struct map64 computed;
    struct unbroken_series reused;
};

static int64_t margin_ms(const struct unbroken_view *view)
{
    return view->options.grace_ms + view->options.lookback_ms;
}

static bool charge(struct unbroken_view *view, struct err *err)
{
    struct columns_account *account = view->options.account;
    if (!account || account->bytes == view->arena.used_bytes)
        return true;
    account->bytes = view->arena.used_bytes;
    return account->approve(account, err);
}

/* ---- The target of a series ---- */

enum verdict { VERDICT_UNKNOWN, VERDICT_NO_TARGET, VERDICT_FAILS, VERDICT_WORKS };

/* Finds the targets with some labels that were scraped within slack_ms of a marker, and decides
 * whether all of them have failed from then until before `until`. */
static bool ask_targets(struct unbroken_view *view, struct labels labels, wall_ms marker_at,
                        int64_t slack_ms, wall_ms until, enum verdict *verdict, struct err *err)
{
    const wall_ms from = marker_at - slack_ms;
    const int64_t times[] = { from, marker_at, until };
    const uint64_t key =
        str_hash(str_of((const char *)times, sizeof times), labels_fingerprint(labels));
    *verdict = (enum verdict)int_map64_get(&view->verdicts, key);
    if (*verdict != VERDICT_UNKNOWN)
        return true;

    struct matchers matchers = { .v = arena_alloc_array(&view->arena, 1 + labels.n,
                                                        sizeof *matchers.v) };
    matchers.v[matchers.n++] =
        (struct matcher){ .op = MATCH_EQ, .name = STR("__name__"), .value = STR("up") };
    for (size_t i = 0; i < labels.n; i++)
        matchers.v[matchers.n++] = (struct matcher){ .op = MATCH_EQ,
                                                     .name = labels.v[i].name,
                                                     .value = labels.v[i].value };

    const struct select_hints hints = { .mint = from, .maxt = until - 1, .unsorted = true };
    struct series_set *set;
    if (!querier_select(view->snapshot, &matchers, &hints, &set, err))
        return false;

    set->may_reuse = true;
    struct columns up = {};
    struct series *target;
    bool ok;
    *verdict = VERDICT_NO_TARGET;
    while ((ok = series_set_next(set, &target, err)) && target && *verdict != VERDICT_WORKS) {
        columns_reset(&up);
        ok = series_read(target, from, until - 1, &up, err);
        if (!ok)
            break;
        if (up.n == 0 || up.t[0] > marker_at + slack_ms)
            continue;

        /* The staleness marker of a removed target is not 0 either. */
        *verdict = VERDICT_FAILS;
        for (size_t i = 0; i < up.n; i++)
            if (up.v[i] != 0)
                *verdict = VERDICT_WORKS;
    }
    columns_deinit(&up);
    if (ok)
        int_map64_put(&view->verdicts, key, *verdict);
    return ok;
}

/* Decides whether a failed scrape has written a marker, and its target has failed ever since.
 *
 * Most series have the job and the instance of their target, which also identifies it in samples
 * that another scraper has written. For the others, only the timestamp of a failure does. A marker
 * that was copied from a peer can lack that peer's `up`, if this replica has its own. */
static bool target_fails(struct unbroken_view *view, struct labels series, wall_ms marker_at,
                         wall_ms until, bool *fails, struct err *err)
{
    const struct label target[] = { { STR("instance"), labels_get(series, STR("instance")) },
                                    { STR("job"), labels_get(series, STR("job")) } };
    const struct {
        struct labels labels;
        int64_t slack_ms;
    } questions[] = { { { target, ARRAY_LEN(target) }, 0 },
                      { {}, 0 },
                      { { target, ARRAY_LEN(target) }, FAILURE_SPREAD_MS } };
    const size_t count = marker_at == unbroken_ordinary_time(marker_at) ? 1 : ARRAY_LEN(questions);
    enum verdict verdict = VERDICT_NO_TARGET;
    for (size_t i = 0; i < count && verdict == VERDICT_NO_TARGET; i++)
        if (!ask_targets(view, questions[i].labels, marker_at, questions[i].slack_ms, until,
                         &verdict, err))
            return false;
    *fails = verdict == VERDICT_FAILS;
    return true;
}

/* ---- Interruptions ---- */

/* Walks backwards over the floats and the histograms of a series. */
struct walk {
    const struct columns *samples;
    size_t n, hn;
};

/* A live sample, and what follows it. */
struct stop {
    wall_ms at;        /* NEVER if there is no earlier one. */
    wall_ms marker_at; /* The first staleness marker after it, or NEVER. */
};

static struct walk walk_from_end(const struct columns *samples)
{
    return (struct walk){ samples, samples->n, samples->hn };
}

static struct stop walk_back(struct walk *walk)
{
    const struct columns *samples = walk->samples;
    struct stop stop = { NEVER, NEVER };
    while (stop.at == NEVER && walk->n + walk->hn > 0) {
        const bool is_float =
            walk->hn == 0 || (walk->n > 0 && samples->t[walk->n - 1] > samples->ht[walk->hn - 1]);
        const size_t i = is_float ? --walk->n : --walk->hn;
        const wall_ms at = is_float ? samples->t[i] : samples->ht[i];
        if (is_stale_nan(is_float ? samples->v[i] : samples->h[i]->sum))
            stop.marker_at = at;
        else
            stop.at = at;
    }
    return stop;
}

/* Returns true if a restart can interrupt a series at some time in a period. */
static bool is_near_restart(const struct unbroken_view *view, wall_ms from, wall_ms to)
{
    const wall_ms started_at = view->options.started_at;
    return to > started_at - margin_ms(view) && from < started_at + view->options.grace_ms;
}

/* One read of a series, whose end is the present. */
struct reading {
    struct unbroken_view *view;
    struct series *stored;
    int64_t range_ms;
    wall_ms present;
    struct err *err;
};

/* Decides whether the series was interrupted from a live sample until before `until`. */
static bool check_gap(const struct reading *reading, struct stop stop, wall_ms until,
                      bool *is_interrupted)
{
    struct unbroken_view *view = reading->view;
    const struct unbroken_options *options = &view->options;
    const wall_ms began_at = stop.marker_at != NEVER ? stop.marker_at : options->started_at;
    const int64_t age_ms = max_i64(reading->present - began_at, 0);
    *is_interrupted = false;
    if (age_ms >= options->grace_ms + options->expiry_ms)
        return true;

    if (stop.marker_at != NEVER) {
        if (!target_fails(view, reading->stored->labels, began_at, until, is_interrupted,
                          reading->err))
            return false;
    } else if (stop.at < began_at && stop.at > began_at - margin_ms(view)) {
        /* With an offset, the present can lie before the restart. */
        struct columns later = {};
        const bool ok = until >= began_at ||
                        series_read(reading->stored, until, began_at - 1, &later, reading->err);
        *is_interrupted = later.n + later.hn == 0;
        columns_deinit(&later);
        if (!ok)
            return false;
    }

    if (*is_interrupted && age_ms >= options->grace_ms) {
        view->has_expired = true;
        *is_interrupted = false;
    }
    if (*is_interrupted)
        view->interrupted_ms = min_i64(view->interrupted_ms, age_ms);
    return true;
}

/* Finds the sample that has to be moved to the present, or NEVER if the series is not interrupted.
 * A range skips the samples that lack a second one only because of an earlier interruption. */
static bool find_last_good(const struct reading *reading, const struct columns *samples,
                           wall_ms *last_good)
{
    struct walk walk = walk_from_end(samples);
    wall_ms until = reading->present + 1;
    *last_good = NEVER;
    for (struct stop stop; (stop = walk_back(&walk)).at != NEVER; until = stop.at) {
        const bool is_newest = until > reading->present;
        const wall_ms range_end = *last_good != NEVER ? *last_good : reading->present;
        if (!is_newest && (reading->range_ms == 0 || stop.at > range_end - reading->range_ms))
            break;

        bool is_interrupted;
        if (!check_gap(reading, stop, until, &is_interrupted))
            return false;
        if (is_interrupted)
            *last_good = stop.at;
        else if (!is_newest || stop.marker_at != NEVER)
            break;
    }
    return true;
}

/* Appends the samples of a period, after adding shift_ms to their times. */
static void copy_samples(struct columns *out, const struct columns *samples, wall_ms from,
                         wall_ms to, int64_t shift_ms)
{
    for (size_t i = 0; i < samples->n; i++)
        if (samples->t[i] >= from && samples->t[i] <= to)
            columns_push(out, samples->t[i] + shift_ms, samples->v[i]);
    for (size_t i = 0; i < samples->hn; i++)
        if (samples->ht[i] >= from && samples->ht[i] <= to)
            columns_copy_histogram(out, samples->ht[i] + shift_ms, samples->h[i]);
}

/* Returns true if the samples of an ordinary read already show that nothing interrupts them. */
static bool ends_unbroken(const struct reading *reading, const struct columns *samples)
{
    struct walk walk = walk_from_end(samples);
    const struct stop newest = walk_back(&walk);
    if (newest.at == NEVER || newest.marker_at != NEVER)
        return false;
    if (newest.at < reading->view->options.started_at &&
        is_near_restart(reading->view, reading->present, reading->present))
        return false;
    return reading->range_ms == 0 || walk_back(&walk).at > reading->present - reading->range_ms;
}

/* Reads the samples from `from` on. A source may return only the newest, which can be a marker. */
static bool read_history(const struct reading *reading, wall_ms from, struct columns *out)
{
    if (!series_read(reading->stored, from, reading->present, out, reading->err))
        return false;
    struct walk walk = walk_from_end(out);
    const struct stop newest = walk_back(&walk);
    if (newest.at != NEVER || newest.marker_at == NEVER)
        return true;

    columns_reset(out);
    if (!series_read(reading->stored, from, newest.marker_at - 1, out, reading->err))
        return false;
    columns_push(out, newest.marker_at, stale_nan());
    return true;
}

static bool read_interrupted(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                             struct err *err)
{
    const struct unbroken_series *series = container_of(base, struct unbroken_series, base);
    struct unbroken_view *view = series->set->view;
    const struct reading reading = { view, series->stored, series->set->hints.range_ms,
                                     min_i64(maxt, view->options.maxt), err };
    ASSERT(out->n + out->hn == 0);
    if (!series_read(reading.stored, mint, maxt, out, err))
        return false;
    if (ends_unbroken(&reading, out))
        return true;

    struct columns history = { .account = out->account };
    wall_ms last_good;
    const bool ok = read_history(&reading, mint - margin_ms(view), &history) &&
                    find_last_good(&reading, &history, &last_good);
    if (ok && last_good != NEVER) {
        const int64_t shift_ms = reading.present - last_good;
        columns_reset(out);
        copy_samples(out, &history, mint - shift_ms, last_good, shift_ms);
    }
    columns_deinit(&history);
    return ok;
}

static bool read_computed(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                          struct err *err)
{
    const struct unbroken_series *series = container_of(base, struct unbroken_series, base);
    const struct columns *computed = series->computed;
    const wall_ms first = min_i64(computed->n > 0 ? computed->t[0] : INT64_MAX,
                                  computed->hn > 0 ? computed->ht[0] : INT64_MAX);
    if (mint < first && !series_read(series->stored, mint, min_i64(maxt, first - 1), out, err))
        return false;
    out->st = out->hst = nullptr;
    copy_samples(out, computed, mint, maxt, /*shift_ms=*/0);
    return true;
}

/* ---- The storage interface ---- */

/* Decides whether a series may be interrupted at any step of its select. */
static bool may_break(const struct unbroken_set *set, struct series *stored, bool *may,
                      struct err *err)
{
    *may = set->hints.step_ms == 0 || is_near_restart(set->view, set->hints.mint, set->hints.maxt);
    if (*may)
        return true;

    struct columns samples = {};
    const bool ok =
        series_read(stored, set->hints.mint - margin_ms(set->view), set->hints.maxt, &samples, err);
    struct walk walk = walk_from_end(&samples);
    while (!*may && walk.n + walk.hn > 0)
        *may = walk_back(&walk).marker_at != NEVER;
    columns_deinit(&samples);
    return ok;
}

static bool next_series(struct series_set *base, struct series **out, struct err *err)
{
    static const struct series_ops interrupted_ops = { .read = read_interrupted,
                                                       .reads_steps = true };
    static const struct series_ops computed_ops = { .read = read_computed };
    struct unbroken_set *set = container_of(base, struct unbroken_set, base);
    set->stored->may_reuse = base->may_reuse;
    if (!series_set_next(set->stored, out, err) || !charge(set->view, err))
        return false;
    if (!*out)
        return true;

    const struct columns *computed =
        set->computed.count > 0 ? map64_get(&set->computed, labels_fingerprint((*out)->labels))
                                : nullptr;
    bool is_wrapped = true;
    if (!computed && !may_break(set, *out, &is_wrapped, err))
        return false;
    if (!is_wrapped)
        return true;

    struct unbroken_series *series =
        base->may_reuse ? &set->reused : ARENA_NEW(&set->view->arena, struct unbroken_series);
    *series = (struct unbroken_series){
        { computed ? &computed_ops : &interrupted_ops, (*out)->labels }, set, *out, computed
    };
    *out = &series->base;
    return true;
}

struct unbroken_querier {
    struct querier base;
    struct unbroken_view *view;
};

static bool select_series(struct querier *querier, const struct matchers *matchers,
                          const struct select_hints *hints, struct series_set **out,
                          struct err *err)
{
    static const struct series_set_ops ops = { .next = next_series };
    struct unbroken_view *view = container_of(querier, struct unbroken_querier, base)->view;
    struct unbroken_set *set = ARENA_NEW(&view->arena, struct unbroken_set);
    *set = (struct unbroken_set){ .base.ops = &ops, .view = view, .next = view->sets };
    set->hints = hints ? *hints : (struct select_hints){};
    if (set->hints.mint == 0 && set->hints.maxt == 0) {
        set->hints.mint = querier->mint;
        set->hints.maxt = querier->maxt;
    }
    view->sets = set;
    *out = &set->base;

    const struct unbroken_options *options = &view->options;
    if (options->compute &&
        !options->compute(options->arg, matchers, &set->hints, &set->computed, err))
        return false;

    struct select_hints wider = set->hints;
    wider.mint = max_i64(wider.mint - margin_ms(view), options->mint);
    return querier_select(view->snapshot, matchers, &wider, &set->stored, err);
}

static void close_querier([[maybe_unused]] struct querier *querier)
{
}

/* Queries use neither the lists of labels nor chunks. */
static bool open_querier(struct storage *storage, struct arena *arena, int64_t mint, int64_t maxt,
                         struct querier **out, [[maybe_unused]] struct err *err)
{
    static const struct querier_ops ops = { .select = select_series, .close = close_querier };
    struct unbroken_querier *querier = ARENA_NEW(arena, struct unbroken_querier);
    querier->base = (struct querier){ .ops = &ops, .arena = arena, .mint = mint, .maxt = maxt };
    querier->view = container_of(storage, struct unbroken_view, storage);
    *out = &querier->base;
    return true;
}

bool unbroken_open(struct unbroken_view *view, const struct unbroken_options *options,
                   struct err *err)
{
    static const struct storage_ops ops = { .querier = open_querier };
    *view = (struct unbroken_view){ .storage.ops = &ops,
                                    .interrupted_ms = INT64_MAX,
                                    .options = *options };
    arena_init_recycled(&view->arena, ARENA_NO_LIMIT);

    struct querier *snapshot;
    if (!storage_querier(options->storage, &view->arena, options->mint, options->maxt, &snapshot,
                         err))
        return false;
    view->snapshot = snapshot;
    return true;
}

void unbroken_close(struct unbroken_view *view)
{
    if (view->snapshot)
        querier_close(view->snapshot);
    for (struct unbroken_set *set = view->sets; set; set = set->next)
        map64_deinit(&set->computed);
    int_map64_deinit(&view->verdicts);
    arena_deinit(&view->arena);
}
