/* The storage does not record which target a series came from. This file keeps the times of the
 * scrapes that this process has inherited, and attributes series by them and by their labels. Each
 * step compares these targets with the scrape pools, and searches the storage only for those that
 * have been scraped or have gone since they were last checked.
 *
 * - S1: A series is ended only if its last sample is from an inherited scrape of exactly one
 *   target. The scrape loops end all series that this process has scraped.
 * - S2: Only a target that this server or a peer has scraped can count as gone.
 * - S3: A target is forgotten when it has been neither listed nor scraped for the lookback period,
 *   because a marker would then change nothing.
 * - S4: A scrape that fails within FAILURE_GRACE_MS of the start counts as if it had not happened,
 *   because a server often starts before its network or its targets. */
#include "scrape/restart_staleness.h"

#include "base/bytes.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "model/storage/newest.h"

/* A target in a list consists of its key and the key of its job. */
enum { KEY_BYTES = 8, LISTED_TARGET_BYTES = 2 * KEY_BYTES };

/* After this time, the series of a target that stays down must end. Otherwise a pending alert would
 * fire on their last samples. */
enum { FAILURE_GRACE_MS = 2 * 60 * 1000 };

/* Targets with equal labels share their `up` series, and count as one. */
struct known_target {
    uint64_t key;
    uint64_t job;     /* The key of its job, or 0 if it may be pushed or federated (S2). */
    wall_ms seen_at;  /* When it was last listed or scraped. */
    bool was_running; /* The previous process had not ended it. Any other target counts as new. */

    /* SCRAPE_DISCOVERING until it is listed, and SCRAPE_SETTLED once no rule waits for it. */
    enum scrape_progress progress;

    /* The results of the current step. */
    bool is_listed;
    wall_ms scraped_at; /* The time of its last scrape if that counts (S4), or 0. */

    /* The times of its inherited scrapes, in any order. The labels are set only if it has any. */
    wall_ms *times;
    size_t times_count, times_capacity;
    wall_ms last_time;
    struct labels labels;
    wall_ms checked_before; /* The series whose last sample is older have been ended. */
};

struct restart_staleness {
    struct storage *storage;
    int64_t lookback_ms;
    wall_ms failures_count_from;    /* S4 */
    wall_ms since;                  /* Older samples are ignored. */
    struct map64 targets;           /* Maps a key to its struct known_target. */
    struct int_map64 discovered_at; /* Maps a job's key to when its discovery became complete. */
};

static const struct str metric_name = STR_INIT("__name__");

/* Keys are stored and sent to peers, so they must not depend on a seed. A job's key is never 0. */
static uint64_t job_key(struct str name)
{
    const struct label label = { STR("job"), name };
    return labels_fingerprint((struct labels){ &label, 1 }) | 1;
}

static uint64_t instance_key(struct labels target)
{
    return str_hash(labels_get(target, STR("instance")), /*seed=*/0);
}

static bool has_time(const wall_ms *times, size_t count, wall_ms time)
{
    for (size_t i = count; i-- > 0;)
        if (times[i] == time)
            return true;
    return false;
}

/* ---- Known targets ---- */

static struct labels target_of_up(struct arena *arena, struct labels up)
{
    return labels_without(arena, up, (struct str_list){ &metric_name, 1 });
}

static struct known_target *find_or_add_target(struct restart_staleness *staleness,
                                               struct labels labels)
{
    const uint64_t key = labels_fingerprint(labels);
    struct known_target *target = map64_get(&staleness->targets, key);
    if (!target) {
        target = MEM_NEW(struct known_target);
        target->key = key;
        target->progress = SCRAPE_DISCOVERING;
        map64_put(&staleness->targets, key, target);
    }
    return target;
}

static void forget_scrapes(struct known_target *target)
{
    mem_free(target->times);
    labels_free(target->labels);
    *target = (struct known_target){ .key = target->key,
                                     .job = target->job,
                                     .seen_at = target->seen_at,
                                     .progress = target->progress };
}

/* Implements S3. */
static void forget_before(struct restart_staleness *staleness, wall_ms time)
{
    uint64_t *expired = NULL;
    size_t count = 0, capacity = 0;
    struct known_target *target;
    for (size_t cursor = 0; (target = map64_next(&staleness->targets, &cursor)) != NULL;) {
        if (target->last_time < time)
            forget_scrapes(target);
        if (target->seen_at < time) {
            MEM_RESERVE(expired, capacity, count + 1);
            expired[count++] = target->key;
        }
    }

    for (size_t i = 0; i < count; i++)
        mem_free(map64_remove(&staleness->targets, expired[i]));
    mem_free(expired);
}

void restart_staleness_add_scrapes(struct restart_staleness *staleness, struct labels up,
                                   const wall_ms *times, size_t count)
{
    if (count == 0 || times[count - 1] < staleness->since)
        return;

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct labels labels = target_of_up(&arena, up);
    struct known_target *target = find_or_add_target(staleness, labels);

    for (size_t i = 0; i < count; i++) {
        if (times[i] < staleness->since)
            continue;
        if (target->times_count == 0)
            target->labels = labels_dup(labels);
        MEM_RESERVE(target->times, target->times_capacity, target->times_count + 1);
        target->times[target->times_count++] = times[i];
        target->last_time = max_i64(target->last_time, times[i]);
    }
    target->seen_at = max_i64(target->seen_at, target->last_time);
    arena_deinit(&arena);
}

void restart_staleness_encode_targets(const struct restart_staleness *staleness, struct buf *out)
{
    const struct known_target *target;
    for (size_t cursor = 0; (target = map64_next(&staleness->targets, &cursor)) != NULL;) {
        if (target->job) {
            buf_le64(out, target->key);
            buf_le64(out, target->job);
        }
    }
}

void restart_staleness_add_targets(struct restart_staleness *staleness, struct str list)
{
    struct known_target *target;
    for (; list.n >= LISTED_TARGET_BYTES; list = str_from(list, LISTED_TARGET_BYTES)) {
        target = map64_get(&staleness->targets, get_le64(list.p));
        if (target && !target->job)
            target->job = get_le64(list.p + KEY_BYTES);
    }

    for (size_t cursor = 0; (target = map64_next(&staleness->targets, &cursor)) != NULL;)
        target->checked_before = 0;
}

/* ---- The series of a target ---- */

/* The search for the series of one target. */
struct search {
    const struct known_target *target;
    bool honors_labels;
    struct querier *querier;
    struct columns samples;

    /* The `up` series of the other targets whose series the search may find too. */
    struct series **others;
    size_t others_count, others_capacity;
};

static struct matcher equality_matcher(struct str name, struct str value)
{
    return (struct matcher){ .op = MATCH_EQ, .name = name, .value = value };
}

/* Returns a matcher for the name `up`, followed by those for the target's labels. With
 * honor_labels, a series may have overridden these, so only job and instance are used. */
static struct matchers matchers_of(const struct search *search, struct arena *arena)
{
    const struct labels labels = search->target->labels;
    struct matchers matchers = { .v = arena_alloc_array(arena, 1 + labels.n, sizeof *matchers.v) };
    matchers.v[matchers.n++] = equality_matcher(metric_name, STR("up"));
    for (size_t i = 0; i < labels.n; i++) {
        const struct label *label = &labels.v[i];
        if (!search->honors_labels || str_eq(label->name, STR("job")) ||
            str_eq(label->name, STR("instance")))
            matchers.v[matchers.n++] = equality_matcher(label->name, label->value);
    }
    return matchers;
}

/* Returns true if `labels` has all labels of an `up` series but its name. */
static bool has_target_labels(struct labels labels, struct labels up)
{
    for (size_t i = 0; i < up.n; i++)
        if (!str_eq(up.v[i].name, metric_name) &&
            !str_eq(labels_get(labels, up.v[i].name), up.v[i].value))
            return false;
    return true;
}

static bool find_other_targets(struct search *search, const struct matchers *matchers,
                               struct err *err)
{
    const struct labels own = search->target->labels;
    struct series_set *set;
    struct series *up;
    if (!querier_select(search->querier, matchers, /*hints=*/NULL, &set, err))
        return false;

    while (series_set_next(set, &up, err)) {
        if (!up)
            return true;
        if (up->labels.n == own.n + 1 && has_target_labels(own, up->labels))
            continue;
        ARENA_RESERVE(search->querier->arena, search->others, search->others_capacity,
                      search->others_count + 1);
        search->others[search->others_count++] = up;
    }
    return false;
}

/* Returns true if another target could have produced the series in the same millisecond. */
static bool is_ambiguous(struct search *search, struct labels labels, wall_ms time)
{
    struct err ignored;
    for (size_t i = 0; i < search->others_count; i++) {
        struct series *up = search->others[i];
        if (!search->honors_labels && !has_target_labels(labels, up->labels))
            continue;
        columns_reset(&search->samples);
        if (!series_read(up, time, time, &search->samples, &ignored) || search->samples.n > 0)
            return true;
    }
    return false;
}

/* Returns true if the last sample of a series is from an inherited scrape before a time (S1). A
 * timestamp from another source can coincide with one scrape, so two samples are compared. */
static bool has_ended_before(struct search *search, struct series *series, wall_ms time)
{
    const struct known_target *target = search->target;
    struct columns *samples = &search->samples;
    struct err ignored;
    columns_reset(samples);
    if (!series_read(series, search->querier->mint, search->querier->maxt, samples, &ignored))
        return false;

    const struct newest_samples newest = columns_newest(samples);
    if (!newest.is_live || newest.last_at >= time)
        return false;
    return has_time(target->times, target->times_count, newest.last_at) &&
           has_time(target->times, target->times_count, newest.previous_at) &&
           !is_ambiguous(search, series->labels, newest.last_at);
}

/* Writes a marker with the given time for each series of a target that has ended before it. */
static void mark_ended_series(const struct restart_staleness *staleness, struct search search,
                              wall_ms time)
{
    struct err ignored = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (!storage_querier(staleness->storage, &arena, staleness->since,
                         time + staleness->lookback_ms, &search.querier, &ignored)) {
        arena_deinit(&arena);
        return;
    }

    const struct matchers up = matchers_of(&search, &arena);
    const struct matchers any_name = { up.v + 1, up.n - 1 };
    const struct select_hints hints = { .unsorted = true };
    const struct append_options options = { .discard_out_of_order = true, .may_be_rejected = true };
    struct series_set *set;
    struct appender *appender;
    if (any_name.n > 0 && find_other_targets(&search, &up, &ignored) &&
        querier_select(search.querier, &any_name, &hints, &set, &ignored) &&
        storage_appender(staleness->storage, &options, &appender, &ignored)) {
        set->may_reuse = true;
        struct series *series;
        while (series_set_next(set, &series, &ignored) && series) {
            series_ref ref = 0;
            if (has_ended_before(&search, series, time))
                append_sample(appender, &ref, &series->labels, time, stale_nan());
        }
        (void)!append_commit(appender, &ignored);
    }

    columns_deinit(&search.samples);
    querier_close(search.querier);
    arena_deinit(&arena);
}

/* ---- The current targets ---- */

struct listed_job {
    uint64_t key;
    bool honors_labels;
    bool relabels_job; /* Its targets may have any `job` label. */
    bool is_discovered;
    bool awaits_new_target; /* A new target has not been scraped yet. */
};

/* What one step has read from the pools. */
struct listing {
    struct restart_staleness *staleness;
    wall_ms now;
    struct listed_job *jobs;
    size_t jobs_count, jobs_capacity;
    struct int_map64 discovered_at;
    enum scrape_progress progress;

    /* Maps the instance_key() of new targets to the time by which all of them were scraped, or to
     * NOT_SCRAPED. */
    struct int_map64 successors;
};

#define NOT_SCRAPED UINT64_MAX

/* The replacement of `labelmap` and a target label with variables depend on each target. */
static bool relabels_job(const struct scrape_config *config)
{
    for (size_t i = 0; i < config->relabel_count; i++) {
        const struct relabel_rule *rule = &config->relabel[i];
        if (rule->action == RELABEL_LABELMAP || str_eq(rule->target_label, STR("job")) ||
            str_contains(rule->target_label, STR("$")))
            return true;
    }
    return false;
}

/* The last scrape of a target. */
struct last_scrape {
    wall_ms at;         /* 0 if there was none. */
    uint64_t successes; /* See struct target. */
    bool counts;        /* S4 */
};

static struct last_scrape read_last_scrape(const struct restart_staleness *staleness,
                                           const struct target *target)
{
    struct last_scrape last = { .at = target->stored_at };
    last.successes = target->successes;
    last.counts = last.successes > 0 || last.at >= staleness->failures_count_from;
    return last;
}

/* Returns the progress of a target after its last scrape. A failure that counts has ended its
 * series, so a rate has no second sample to wait for. */
static enum scrape_progress next_progress(enum scrape_progress progress, struct last_scrape last)
{
    const bool has_failed = last.at != 0 && last.successes == 0;
    if (progress == SCRAPE_SETTLED || last.successes >= 2 || (has_failed && last.counts))
        return SCRAPE_SETTLED;
    return has_failed || progress == SCRAPE_FAILING ? SCRAPE_FAILING : SCRAPE_DISCOVERED;
}

static void limit_progress(struct listing *listing, enum scrape_progress progress)
{
    if (progress < listing->progress)
        listing->progress = progress;
}

static void list_target(struct listing *listing, struct listed_job *job,
                        const struct target *target, int64_t discovered_ms)
{
    struct known_target *known = find_or_add_target(listing->staleness, target->visible);
    const struct last_scrape last = read_last_scrape(listing->staleness, target);
    const wall_ms scraped_at = last.counts ? last.at : 0;
    known->scraped_at = known->is_listed ? min_i64(known->scraped_at, scraped_at) : scraped_at;
    known->is_listed = true;
    known->job = job->key;
    known->seen_at = max_i64(known->seen_at, listing->now);

    /* Targets that keep appearing after the first discovery must not delay the markers. */
    const bool is_latecomer = known->progress == SCRAPE_DISCOVERING && discovered_ms > 0;
    if (is_latecomer && known->times_count == 0)
        known->progress = SCRAPE_SETTLED;
    known->progress = next_progress(known->progress, last);
    limit_progress(listing, known->progress);
    if (known->was_running)
        return;

    if (!last.at && discovered_ms <= target->interval_ms + target->timeout_ms)
        job->awaits_new_target = true;

    /* S4 keeps the series of a predecessor only while there is no data with the new labels. */
    const bool lacks_data = known->progress == SCRAPE_FAILING && known->times_count == 0;
    const bool is_awaited = !last.at || (!last.counts && lacks_data);
    const uint64_t key = instance_key(target->visible);
    const uint64_t successor_at = is_awaited ? NOT_SCRAPED : (uint64_t)last.at;
    int_map64_put(&listing->successors, key,
                  max_u64(int_map64_get(&listing->successors, key), successor_at));
}

static void list_pool(void *arg, const struct scrape_pool_view *view)
{
    struct listing *listing = arg;
    struct listed_job job = { .key = job_key(view->name),
                              .honors_labels = view->config->honor_labels,
                              .relabels_job = relabels_job(view->config),
                              .is_discovered = view->set && view->set->is_complete };

    const uint64_t recorded_at = int_map64_get(&listing->staleness->discovered_at, job.key);
    const wall_ms discovered_at = recorded_at ? (wall_ms)recorded_at : listing->now;
    const int64_t discovered_ms = listing->now - discovered_at;
    if (job.is_discovered)
        int_map64_put(&listing->discovered_at, job.key, (uint64_t)discovered_at);

    if (!job.is_discovered)
        limit_progress(listing, SCRAPE_DISCOVERING);
    else if (discovered_ms <= 2 * view->config->interval_ms)
        limit_progress(listing, SCRAPE_DISCOVERED);

    for (size_t i = 0; i < view->active_count; i++)
        list_target(listing, &job, view->active[i].target, discovered_ms);
    MEM_RESERVE(listing->jobs, listing->jobs_capacity, listing->jobs_count + 1);
    listing->jobs[listing->jobs_count++] = job;
}

static const struct listed_job *find_job(const struct listing *listing, uint64_t key)
{
    for (size_t i = 0; i < listing->jobs_count; i++)
        if (listing->jobs[i].key == key)
            return &listing->jobs[i];
    return NULL;
}

/* Returns the time of the markers for a target that is not listed, or 0 while it may still appear
 * with these or other labels. own_job is NULL if its job has been removed. */
static wall_ms time_of_disappearance(const struct listing *listing,
                                     const struct known_target *target,
                                     const struct listed_job *own_job)
{
    const uint64_t successor_at = int_map64_get(&listing->successors, instance_key(target->labels));
    if (successor_at == NOT_SCRAPED)
        return 0;

    /* A label that is not the job's name may have come from discovery, so any job can have it. */
    const bool fits_any_job =
        !own_job || own_job->key != job_key(labels_get(target->labels, STR("job")));
    for (size_t i = 0; i < listing->jobs_count; i++) {
        const struct listed_job *job = &listing->jobs[i];
        const bool could_list = fits_any_job || job == own_job || job->relabels_job;
        const bool may_have_successor = !successor_at && job->awaits_new_target;
        if (could_list && (!job->is_discovered || may_have_successor))
            return 0;
    }
    return max_i64(successor_at ? (wall_ms)successor_at : listing->now, target->last_time + 1);
}

enum scrape_progress restart_staleness_step(struct restart_staleness *staleness,
                                            struct scrape_pools *pools, wall_ms now)
{
    struct known_target *target;
    forget_before(staleness, now - staleness->lookback_ms);
    for (size_t cursor = 0; (target = map64_next(&staleness->targets, &cursor)) != NULL;)
        target->is_listed = false;

    struct listing listing = { .staleness = staleness, .now = now, .progress = SCRAPE_SETTLED };
    scrape_pools_read(pools, list_pool, &listing);
    int_map64_deinit(&staleness->discovered_at);
    staleness->discovered_at = listing.discovered_at;

    for (size_t cursor = 0; (target = map64_next(&staleness->targets, &cursor)) != NULL;) {
        if (!target->job || target->times_count == 0 || target->checked_before > target->last_time)
            continue;

        const struct listed_job *job = find_job(&listing, target->job);
        const wall_ms time =
            target->is_listed ? target->scraped_at : time_of_disappearance(&listing, target, job);
        if (time <= target->checked_before)
            continue;
        mark_ended_series(
            staleness,
            (struct search){ .target = target, .honors_labels = job && job->honors_labels }, time);
        target->checked_before = time;
    }

    int_map64_deinit(&listing.successors);
    mem_free(listing.jobs);
    return listing.progress;
}

/* ---- Life cycle ---- */

static void add_stored_scrapes(struct restart_staleness *staleness, struct querier *querier)
{
    struct matcher name = equality_matcher(metric_name, STR("up"));
    const struct matchers matchers = { &name, 1 };
    struct err ignored = { 0 };
    struct series_set *set;
    if (!querier_select(querier, &matchers, /*hints=*/NULL, &set, &ignored))
        return;

    struct columns samples = { 0 };
    struct series *up;
    set->may_reuse = true;
    while (series_set_next(set, &up, &ignored) && up) {
        columns_reset(&samples);
        if (!series_read(up, querier->mint, querier->maxt, &samples, &ignored))
            continue;
        restart_staleness_add_scrapes(staleness, up->labels, samples.t, samples.n);

        struct known_target *target =
            find_or_add_target(staleness, target_of_up(querier->arena, up->labels));
        target->was_running = columns_newest(&samples).is_live;
    }
    columns_deinit(&samples);
}

struct restart_staleness *restart_staleness_new(struct storage *storage, wall_ms started_at,
                                                int64_t lookback_ms)
{
    struct restart_staleness *staleness = MEM_NEW(struct restart_staleness);
    staleness->storage = storage;
    staleness->lookback_ms = lookback_ms;
    staleness->failures_count_from = started_at + FAILURE_GRACE_MS;
    staleness->since = started_at - lookback_ms;

    struct err ignored = { 0 };
    struct querier *querier;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (storage_querier(storage, &arena, staleness->since, started_at - 1, &querier, &ignored)) {
        add_stored_scrapes(staleness, querier);
        querier_close(querier);
    }
    arena_deinit(&arena);
    return staleness;
}

void restart_staleness_free(struct restart_staleness *staleness)
{
    if (!staleness)
        return;
    forget_before(staleness, INT64_MAX);
    map64_deinit(&staleness->targets);
    int_map64_deinit(&staleness->discovered_at);
    mem_free(staleness);
}
