/* Keeps the crash record. It has a fixed size and is overwritten in place, which needs no free disk
 * space. It is not synced, because the page cache survives the crash of a process. */
#include "server/alertmanager/crash_loop.h"

#include "alert/history/files.h"
#include "base/arena.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/minmax.h"
#include "io/os/crash.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

enum {
    LOOP_CRASHES = 3,
    EARLY_MS = 10 * 60 * 1000,
    SAFE_MODE_MS = 30 * 60 * 1000,
    RUNNING_OFFSET = 32,
    RECORD_BYTES = 33,
};

static bool crashed_soon_after(const struct crash_record *run, wall_ms time)
{
    return run->crashed_at > 0 && time > 0 && run->crashed_at - time < EARLY_MS;
}

struct crash_decision crash_loop_decide(struct crash_record last, wall_ms now)
{
    /* The limit applies if the clock has been set back. */
    struct crash_record run = { .started_at = now,
                                .is_running = true,
                                .safe_until = min_i64(last.safe_until, now + SAFE_MODE_MS) };
    if (crashed_soon_after(&last, last.started_at))
        run.crashes = min_i64(max_i64(last.crashes, 0), LOOP_CRASHES - 1) + 1;

    /* The peers' alerts arrive when safe mode ends, so a crash soon afterwards renews it too. */
    const bool is_loop = run.crashes == LOOP_CRASHES || crashed_soon_after(&last, last.safe_until);
    if (is_loop)
        run.safe_until = now + SAFE_MODE_MS;
    return (struct crash_decision){ .run = run,
                                    .sets_alerts_aside = is_loop,
                                    .is_clean_start = !last.is_running };
}

/* ---- Files ---- */

/* It stays open until the process ends, because the signal handler writes to it too. */
static int record_fd = -1;

static struct crash_record read_record(int fd)
{
    char bytes[RECORD_BYTES] = { 0 };
    if (pread(fd, bytes, sizeof bytes, 0) < RUNNING_OFFSET)
        return (struct crash_record){ 0 };
    return (struct crash_record){ .crashed_at = (wall_ms)get_be64(bytes),
                                  .started_at = (wall_ms)get_be64(bytes + 8),
                                  .safe_until = (wall_ms)get_be64(bytes + 16),
                                  .crashes = (int64_t)get_be64(bytes + 24),
                                  .is_running = bytes[RUNNING_OFFSET] != 0 };
}

static bool write_record(int fd, const struct crash_record *run)
{
    char bytes[RECORD_BYTES];
    put_be64(bytes, (uint64_t)run->crashed_at);
    put_be64(bytes + 8, (uint64_t)run->started_at);
    put_be64(bytes + 16, (uint64_t)run->safe_until);
    put_be64(bytes + 24, (uint64_t)run->crashes);
    bytes[RUNNING_OFFSET] = run->is_running;
    return pwrite(fd, bytes, sizeof bytes, 0) == RECORD_BYTES;
}

/* Replaces the directory `crashed` with hard links to the files that contain alerts. The journal
 * also holds silences, so it stays in place until the alert engine has written its snapshots. */
static void set_files_aside(struct fs *fs, struct arena *arena, struct str dir)
{
    const struct str kept = arena_printf(arena, "%.*s/crashed", STR_ARG(dir));
    struct buf names = { 0 };
    struct err err = { 0 };
    bool ok = fs->list(fs, dir, &names, &err) && fs_remove_tree(fs, kept, &err) &&
              fs->mkdir(fs, kept, &err);

    for (struct str rest = buf_view(&names), name; str_split(&rest, '\0', &name);) {
        const bool is_history = history_is_file_name(name);
        if (!is_history && !str_eq(name, STR("alerts")) && !str_starts(name, STR("journal.")))
            continue;

        const struct str from = arena_printf(arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
        const struct str to = arena_printf(arena, "%.*s/%.*s", STR_ARG(kept), STR_ARG(name));
        ok = ok && fs->link(fs, from, to, &err);
        if (is_history && !fs->remove(fs, from, &err))
            ok = false;
    }
    buf_deinit(&names);

    if (ok)
        log_warn("Set the stored alerts and their history aside", LOG_STR("kept", kept));
    else
        log_warn("Failed to keep a copy of the stored alerts", LOG_ERR(&err));
}

static void log_unrecorded(const char *operation, const char *path)
{
    struct err err = { 0 };
    err_errno(&err, errno, "%s %s", operation, path);
    log_warn("Failed to write the crash record, a crash loop may not be detected", LOG_ERR(&err));
}

struct crash_decision crash_loop_begin(struct fs *fs, struct str dir, wall_ms now)
{
    struct crash_decision decision = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    const char *path = arena_printf(&arena, "%.*s/crashes", STR_ARG(dir)).p;
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0666);
    if (fd < 0) {
        log_unrecorded("open", path);
    } else {
        decision = crash_loop_decide(read_record(fd), now);
        if (!write_record(fd, &decision.run))
            log_unrecorded("write", path);
        crash_record_to(fd);
        record_fd = fd;
    }

    if (decision.sets_alerts_aside)
        set_files_aside(fs, &arena, dir);
    arena_deinit(&arena);
    return decision;
}

void crash_loop_end(void)
{
    const char is_running = false;
    if (record_fd >= 0 && pwrite(record_fd, &is_running, 1, RUNNING_OFFSET) != 1)
        log_unrecorded("write", "crashes");
}
