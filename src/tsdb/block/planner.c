/* Chooses the blocks for the next compaction. The compaction planner, as one pass over the blocks
 * from the oldest to the newest.
 *
 * Each block is shown to three trackers, one for each kind of candidate in planner.h. The window
 * tracker keeps one open window per range. Block times come from meta.json files and can have any
 * value, so all arithmetic on them saturates. */
#include "tsdb/block/planner.h"

/* A block is rewritten if it has more than one tombstone for this many series. */
#define SERIES_PER_TOMBSTONE 20

/* The consecutive blocks seen so far that lie within one window of a range. */
struct window {
    bool open, failed;
    int64_t limit;      /* where the window ends */
    int64_t mint, maxt; /* the start of its first block and the end of its last one */
    size_t first, end;  /* its first run of blocks without an excluded one */
};

struct scan {
    const struct planner_options *options;

    struct planner_choice overlap; /* has a reason once the run has two blocks */
    int64_t overlap_maxt;

    struct window windows[PLANNER_RANGES_MAX];
    size_t levels;        /* Only ranges below this index can improve on `window`. */
    int64_t settled_maxt; /* No more blocks are expected before this time. */
    struct planner_choice window;

    struct planner_choice tombstones;
};

static int64_t duration_ms(int64_t mint, int64_t maxt)
{
    int64_t ms;
    return __builtin_sub_overflow(maxt, mint, &ms) ? INT64_MAX : ms;
}

/* Returns the first multiple of range_ms that is greater than t. */
static int64_t next_multiple(int64_t t, int64_t range_ms)
{
    const int64_t rest = t % range_ms, distance = rest < 0 ? -rest : range_ms - rest;
    return t > INT64_MAX - distance ? INT64_MAX : t + distance;
}

/* Extends the current run of overlapping blocks, or begins a new one while none has been found. */
static void track_overlap(struct scan *s, size_t index, const struct block_meta *m)
{
    if (m->mint < s->overlap_maxt) {
        s->overlap.reason = PLANNER_OVERLAP;
        s->overlap.end = index + 1;
        if (m->maxt > s->overlap_maxt)
            s->overlap_maxt = m->maxt;
    } else if (s->overlap.reason == PLANNER_NOTHING) {
        s->overlap.first = index;
        s->overlap_maxt = m->maxt;
    }
}

/* Closes the open window of a range, and makes it the candidate if it qualifies. */
static void close_window(struct scan *s, size_t level)
{
    struct window *w = &s->windows[level];
    const bool finished =
        duration_ms(w->mint, w->maxt) == s->options->ranges_ms[level] || w->maxt <= s->settled_maxt;
    if (w->open && finished && !w->failed && w->end - w->first >= 2) {
        s->window = (struct planner_choice){ PLANNER_WINDOW, w->first, w->end };
        s->levels = level;
    }
    w->open = false;
}

static void track_window(struct scan *s, size_t level, size_t index, const struct planner_block *b)
{
    struct window *w = &s->windows[level];
    const struct block_meta *m = b->meta;
    if (w->open && m->maxt > w->limit)
        close_window(s, level);

    if (!w->open) {
        /* A block that crosses the end of its window belongs to no window. */
        const int64_t limit = next_multiple(m->mint, s->options->ranges_ms[level]);
        if (m->maxt > limit)
            return;
        *w = (struct window){ .open = true, .limit = limit, .mint = m->mint };
    }

    w->failed |= m->failed;
    w->maxt = m->maxt;

    /* Extend the run if this block adjoins it. Otherwise replace it, unless it is long enough. */
    if (b->excluded)
        return;
    if (w->end == index) {
        w->end++;
    } else if (w->end - w->first < 2) {
        w->first = index;
        w->end = index + 1;
    }
}

static void track_tombstones(struct scan *s, size_t index, const struct block_meta *m)
{
    const struct planner_options *o = s->options;
    const uint64_t tombstones = m->stats.tombstones, series = m->stats.series;
    bool rewrite = tombstones > (series + 1) / SERIES_PER_TOMBSTONE;

    /* A short block also withdraws the candidate among the older blocks. */
    if (duration_ms(m->mint, m->maxt) < o->ranges_ms[o->ranges_count / 2]) {
        s->tombstones = (struct planner_choice){ PLANNER_NOTHING, 0, 0 };
        rewrite = o->purge_short_blocks && tombstones > 0 && tombstones >= series;
    }
    if (rewrite)
        s->tombstones = (struct planner_choice){ PLANNER_TOMBSTONES, index, index + 1 };
}

struct planner_choice planner_choose(const struct planner_block *blocks, size_t count,
                                     const struct planner_options *options)
{
    ASSERT(options->ranges_count >= 1 && options->ranges_count <= PLANNER_RANGES_MAX);
    struct scan s = { .options = options,
                      .overlap_maxt = INT64_MIN,
                      .levels = options->ranges_count,
                      .settled_maxt = count >= 2 ? blocks[count - 2].meta->mint : INT64_MIN };

    for (size_t i = 0; i < count; i++) {
        const struct planner_block *b = &blocks[i];
        if (options->merge_overlaps && !b->excluded)
            track_overlap(&s, i, b->meta);
        if (i == count - 1)
            break;

        for (size_t level = 1; level < s.levels; level++)
            track_window(&s, level, i, b);
        if (!b->excluded)
            track_tombstones(&s, i, b->meta);
    }
    for (size_t level = 1; level < s.levels; level++)
        close_window(&s, level);

    if (s.overlap.reason != PLANNER_NOTHING)
        return s.overlap;
    return s.window.reason != PLANNER_NOTHING ? s.window : s.tombstones;
}
