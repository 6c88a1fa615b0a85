/* The budget of the volume. It is based on the free space plus the files that it covers, so it does
 * not change while those grow, and it shrinks when another program fills the volume. */
#include "engine/volume.h"

#include "alert/history/files.h"
#include "base/minmax.h"
#include "engine/journal/journal.h"

/* The current snapshot, tocsin's next one, and that of Alertmanager after a rollback. */
static const uint64_t STATE_COPIES = 3;

/* A smaller journal occupies one block, so replacing it frees nothing. */
static const uint64_t JOURNAL_BYTES_MIN = 4096;

static uint64_t remaining(uint64_t bytes, uint64_t taken)
{
    return bytes - min_u64(bytes, taken);
}

struct volume_budget volume_budget_of(const struct volume_usage *usage, uint64_t reserve_bytes,
                                      uint64_t next_state_bytes)
{
    const uint64_t usable = usage->free_bytes + usage->state_bytes + usage->alerts_bytes +
                            usage->journal_bytes + usage->history_bytes + usage->other_bytes;

    /* The margin takes the journal of the silences and the log, and partly filled blocks. */
    const uint64_t margin = usable / 8;
    const uint64_t state = STATE_COPIES * max_u64(usage->state_bytes, next_state_bytes);

    /* Equal parts go to the journal, the next snapshot of the alerts, and the current one. The
     * history gets what the current one leaves, so alerts never wait for its deletion. */
    const uint64_t part = remaining(usable, state + reserve_bytes + margin) / 3;
    return (struct volume_budget){
        .alerts_bytes = part,
        .history_bytes = remaining(part, usage->alerts_bytes),
        .journal_bytes = max_u64(max_u64(part, margin) / 2, JOURNAL_BYTES_MIN),
    };
}

/* Returns the total to which a file counts, or NULL if the budget does not cover it. */
static uint64_t *total_of_file(struct volume_usage *usage, struct str name)
{
    if (str_eq(name, STR("silences")) || str_eq(name, STR("nflog")))
        return &usage->state_bytes;
    if (str_eq(name, STR("alerts")))
        return &usage->alerts_bytes;
    if (journal_is_segment_name(name))
        return &usage->journal_bytes;
    if (history_is_file_name(name))
        return &usage->history_bytes;
    if (str_eq(name, STR("reserve")) || str_eq(name, STR("alerts.tmp")))
        return &usage->other_bytes;
    return NULL;
}

static bool measure(const struct volume *volume, struct volume_usage *usage)
{
    struct fs *fs = volume->fs;
    struct buf names = { 0 }, path = { 0 };
    struct err ignored;
    *usage = (struct volume_usage){ 0 };
    const bool ok = volume->measure_free && volume->measure_free(volume->dir, &usage->free_bytes) &&
                    fs->list(fs, volume->dir, &names, &ignored);
    usage->free_bytes = min_u64(usage->free_bytes, VOLUME_UNLIMITED);

    for (struct str rest = buf_view(&names), name; ok && str_split(&rest, '\0', &name);) {
        uint64_t *total = total_of_file(usage, name);
        struct fs_stat status;
        buf_reset(&path);
        buf_printf(&path, "%.*s/%.*s", STR_ARG(volume->dir), STR_ARG(name));
        if (total && fs->stat(fs, buf_view(&path), &status, &ignored))
            *total += status.size_bytes;
    }

    buf_deinit(&names);
    buf_deinit(&path);
    return ok;
}

bool volume_measure_and_trim(const struct volume *volume, uint64_t next_state_bytes,
                             struct volume_usage *usage)
{
    if (!measure(volume, usage))
        return false;

    const struct volume_budget budget =
        volume_budget_of(usage, volume->reserve_bytes, next_state_bytes);
    if (usage->history_bytes > budget.history_bytes)
        history_files_shrink(volume->fs, volume->dir, budget.history_bytes);
    return true;
}
