/* Implements the active query file. As in Prometheus, the file is the byte '[' followed by
 * fixed-size slots. An atomic flag guards each slot, and a query writes only its own slot, so no
 * lock is needed. */
#include "promql/active_query_tracker.h"

#include "base/json/writer.h"
#include "base/mem.h"
#include "base/minmax.h"

#include <stdatomic.h>

#define SLOT_BYTES 1000 /* The entry size that Prometheus uses. */
#define FILE_MAX   ((size_t)4 << 20)

struct active_query_tracker {
    struct fs *fs;
    struct fs_file *file;
    size_t slots;
    atomic_bool *in_use;
};

/* Calls `seen` for each occupied slot in an existing file. Ignores a file that cannot be read. */
static void report_unfinished_queries(struct fs *fs, struct str path,
                                      void (*seen)(void *arg, struct str json), void *arg)
{
    struct buf text = { 0 };
    struct err ignored = { 0 };
    if (seen && fs_exists(fs, path) && fs_read_file(fs, path, FILE_MAX, &text, &ignored)) {
        struct str rest = str_from(buf_view(&text), 1);
        for (; rest.n; rest = str_from(rest, SLOT_BYTES)) {
            struct str slot = str_sub(rest, 0, SLOT_BYTES);
            size_t end = str_find_byte(slot, '\0');
            slot = str_sub(slot, 0, end == STR_NPOS ? slot.n : end);
            if (str_ends(slot, STR(",")))
                slot.n--;
            if (slot.n && slot.p[0] == '{')
                seen(arg, slot);
        }
    }
    buf_deinit(&text);
}

bool active_query_tracker_open(struct fs *fs, struct str dir, size_t slots,
                               void (*seen)(void *arg, struct str json), void *arg,
                               struct active_query_tracker **out, struct err *err)
{
    struct buf path = { 0 }, empty = { 0 };
    struct active_query_tracker *tracker = MEM_NEW(struct active_query_tracker);
    tracker->fs = fs;
    tracker->slots = slots;
    tracker->in_use = mem_alloc_array(slots, sizeof *tracker->in_use);

    buf_printf(&path, "%.*s/queries.active", STR_ARG(dir));
    report_unfinished_queries(fs, buf_view(&path), seen, arg);

    buf_byte(&empty, '[');
    buf_fill(&empty, '\0', slots * SLOT_BYTES);
    bool ok = fs->open(fs, buf_view(&path), FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE,
                       &tracker->file, err) &&
              fs->write(fs, tracker->file, 0, empty.p, empty.n, err);
    buf_deinit(&path);
    buf_deinit(&empty);

    if (!ok) {
        active_query_tracker_close(tracker);
        return false;
    }
    *out = tracker;
    return true;
}

void active_query_tracker_close(struct active_query_tracker *tracker)
{
    if (!tracker)
        return;
    if (tracker->file)
        tracker->fs->close(tracker->fs, tracker->file);
    mem_free(tracker->in_use);
    mem_free(tracker);
}

size_t active_query_tracker_begin(struct active_query_tracker *tracker, struct str query,
                                  wall_ms now)
{
    struct err ignored = { 0 };
    char slot[SLOT_BYTES] = { 0 };

    size_t i = 0;
    while (i < tracker->slots && atomic_exchange(&tracker->in_use[i], true))
        i++;
    if (i == tracker->slots)
        return SIZE_MAX;

    /* Halve the query text until its JSON encoding fits into the slot. */
    struct buf json = { 0 };
    for (size_t room = min_size(query.n, SLOT_BYTES);; room /= 2) {
        struct json_writer w;
        const struct str shown = str_sub(query, 0, room);
        buf_reset(&json);
        json_writer_init(&w, &json);
        jw_object(&w);
        jw_kv(&w, STR("query"), shown);
        jw_kv_i64(&w, STR("timestamp_sec"), now / 1000);
        jw_object_end(&w);
        buf_byte(&json, ',');
        if (json.n < SLOT_BYTES)
            break;
    }

    memcpy(slot, json.p, json.n);
    buf_deinit(&json);
    (void)!tracker->fs->write(tracker->fs, tracker->file, 1 + i * SLOT_BYTES, slot, sizeof slot,
                              &ignored);
    return i;
}

void active_query_tracker_end(struct active_query_tracker *tracker, size_t slot)
{
    static const char zeros[SLOT_BYTES];
    struct err ignored = { 0 };
    if (slot == SIZE_MAX)
        return;

    ASSERT(slot < tracker->slots);
    (void)!tracker->fs->write(tracker->fs, tracker->file, 1 + slot * SLOT_BYTES, zeros,
                              sizeof zeros, &ignored);
    atomic_store(&tracker->in_use[slot], false);
}
