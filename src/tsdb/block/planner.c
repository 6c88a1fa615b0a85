/* Chooses the blocks for the next compaction in one pass over the blocks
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
    const int64_t rest = t % range_ms;
    const int64_t distance = rest < 0 ? -rest : range_ms - rest;
    return t > INT64_MAX - distance ? INT64_MAX : t + distance;
}

/* Extends the current run of overlapping blocks, or begins a new one while none has been found. */
static void track_overlap(struct scan *scan, size_t index, const struct block_meta *meta)
{
    if (meta->mint < scan->overlap_maxt) {
        scan->overlap.reason = PLANNER_OVERLAP;
        scan->overlap.end = index + 1;
        if (meta->maxt > scan->overlap_maxt)
            scan->overlap_maxt = meta->maxt;
    } else if (scan->overlap.reason == PLANNER_NOTHING) {
        scan->overlap.first = index;
        scan->overlap_maxt = meta->maxt;
    }
}

/* Closes the open window of a range, and makes it the candidate if it qualifies. */
static void close_window(struct scan *scan, size_t level)
{
    struct window *window = &scan->windows[level];
    const bool finished =
        duration_ms(window->mint, window->maxt) == scan->options->ranges_ms[level] ||
        window->maxt <= scan->settled_maxt;
    if (window->open && finished && !window->failed && window->end - window->first >= 2) {
        scan->window = (struct planner_choice){ PLANNER_WINDOW, window->first, window->end };
        /* From now on, only a window of a smaller range can replace this candidate. */
        scan->levels = level;
    }
    window->open = false;
}

/* Adds a block to the open window of a range, or starts the next window with it. */
static void track_window(struct scan *scan, size_t level, size_t index,
                         const struct planner_block *block)
{
    struct window *window = &scan->windows[level];
    const struct block_meta *meta = block->meta;
    if (window->open && meta->maxt > window->limit)
        close_window(scan, level);

    if (!window->open) {
        /* A block that crosses the end of its window belongs to no window. */
        const int64_t limit = next_multiple(meta->mint, scan->options->ranges_ms[level]);
        if (meta->maxt > limit)
            return;
        *window = (struct window){ .open = true, .limit = limit, .mint = meta->mint };
    }

    window->failed |= meta->failed;
    window->maxt = meta->maxt;

    /* Extend the run if this block adjoins it. Otherwise replace it, unless it is long enough. */
    if (block->excluded)
        return;
    if (window->end == index) {
        window->end++;
    } else if (window->end - window->first < 2) {
        window->first = index;
        window->end = index + 1;
    }
}

static void track_tombstones(struct scan *scan, size_t index, const struct block_meta *meta)
{
    const struct planner_options *options = scan->options;
    const uint64_t tombstones = meta->stats.tombstones, series = meta->stats.series;
    bool rewrite = tombstones > (series + 1) / SERIES_PER_TOMBSTONE;

    /* A short block also withdraws the candidate among the older blocks. */
    if (duration_ms(meta->mint, meta->maxt) < options->ranges_ms[options->ranges_count / 2]) {
        scan->tombstones = (struct planner_choice){ PLANNER_NOTHING, 0, 0 };
        rewrite = options->purge_short_blocks && tombstones > 0 && tombstones >= series;
    }
    if (rewrite)
        scan->tombstones = (struct planner_choice){ PLANNER_TOMBSTONES, index, index + 1 };
}

struct planner_choice planner_choose(const struct planner_block *blocks, size_t count,
                                     const struct planner_options *options)
{
    ASSERT(options->ranges_count >= 1 && options->ranges_count <= PLANNER_RANGES_MAX);
    struct scan scan = { .options = options,
                         .overlap_maxt = INT64_MIN,
                         .levels = options->ranges_count,
                         .settled_maxt = count >= 2 ? blocks[count - 2].meta->mint : INT64_MIN };

    for (size_t i = 0; i < count; i++) {
        const struct planner_block *block = &blocks[i];
        if (options->merge_overlaps && !block->excluded)
            track_overlap(&scan, i, block->meta);
        /* The newest block is considered only for overlaps. */
        if (i == count - 1)
            break;

        for (size_t level = 1; level < scan.levels; level++)
            track_window(&scan, level, i, block);
        if (!block->excluded)
            track_tombstones(&scan, i, block->meta);
    }
    for (size_t level = 1; level < scan.levels; level++)
        close_window(&scan, level);

    if (scan.overlap.reason != PLANNER_NOTHING)
        return scan.overlap;
    return scan.window.reason != PLANNER_NOTHING ? scan.window : scan.tombstones;
}
