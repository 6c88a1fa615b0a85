/* Performs the engine's disk jobs. The code runs on the disk thread, and uses nothing but the
 * job. */
#include "engine/engine_int.h"

#include "alert/history/files.h"

static const size_t PIECE_BYTES = 1 << 20;

struct silences_writer {
    struct engine_file *file;
    size_t cursor;
};

static bool next_silences(void *arg, struct str *piece)
{
    struct silences_writer *writer = arg;
    struct engine_file *file = writer->file;
    buf_reset(&file->bytes);
    const bool has_more =
        silence_view_encode(file->silences, &writer->cursor, PIECE_BYTES, &file->bytes);
    *piece = buf_view(&file->bytes);
    return has_more;
}

static bool write_file(struct engine_job *job, struct engine_file *file, struct err *err)
{
    struct fs *fs = job->volume->fs;
    if (!file->silences)
        return fs_replace_file(fs, file->path, buf_view(&file->bytes), err);

    struct silences_writer writer = { .file = file };
    return fs_replace_file_in_pieces(fs, file->path, next_silences, &writer, err);
}

static bool remove_if_present(struct fs *fs, struct str path, struct err *err)
{
    return fs->remove(fs, path, err) || err->code == ERR_NOT_FOUND;
}

static bool remove_alerts(struct engine_job *job, struct err *err)
{
    struct fs *fs = job->volume->fs;
    return remove_if_present(fs, job->files[ENGINE_FILE_ALERTS].path, err) &&
           fs->sync_dir(fs, job->volume->dir, err);
}

/* Returns true if a write failed for lack of space on a volume that has a budget. The budget
 * cannot foresee other writers, quotas or a lack of inodes. */
static bool needs_room(const struct engine_job *job, const struct err *err)
{
    return job->volume->measure_free && err->code == ERR_LIMIT;
}

/* Writes the silences or the notification log. If they do not fit, it deletes the history, and
 * then the alerts. */
static bool write_state(struct engine_job *job, struct engine_file *file, struct err *err)
{
    bool ok = write_file(job, file, err);
    if (!ok && needs_room(job, err)) {
        history_files_shrink(job->volume->fs, job->volume->dir, /*bytes_max=*/0);
        ok = write_file(job, file, err);
    }
    if (!ok && needs_room(job, err)) {
        job->is_out_of_space = true;
        ok = remove_alerts(job, err) && write_file(job, file, err);
    }

    silence_view_release(file->silences);
    file->silences = NULL;
    buf_deinit(&file->bytes);
    return ok;
}

static void close_temp(struct engine_job *job)
{
    if (job->temp)
        job->volume->fs->close(job->volume->fs, job->temp);
    job->temp = NULL;
    job->temp_bytes = 0;
}

void engine_job_discard_pieces(struct engine_job *job)
{
    close_temp(job);
    remove_if_present(job->volume->fs, job->temp_path, &(struct err){ 0 });
}

/* Appends the job's piece to the temporary file, which replaces `alerts` after the last one. */
static bool write_piece(struct engine_job *job, struct err *err)
{
    struct fs *fs = job->volume->fs;
    const struct engine_file *file = &job->files[ENGINE_FILE_ALERTS];
    if (!job->temp) {
        struct fs_file *created;
        if (!fs->open(fs, job->temp_path, FS_WRITE | FS_CREATE | FS_EXCLUSIVE, &created, err))
            return false;
        job->temp = created;
    }

    if (!fs->write(fs, job->temp, job->temp_bytes, file->bytes.p, file->bytes.n, err))
        return false;
    job->temp_bytes += file->bytes.n;
    if (job->piece == ENGINE_PIECE_MORE)
        return true;

    if (!fs->sync(fs, job->temp, err))
        return false;
    close_temp(job);
    return fs->rename(fs, job->temp_path, file->path, err) &&
           fs->sync_dir(fs, job->volume->dir, err);
}

/* Writes a piece of the alerts, unless the snapshot has already failed. A lack of space is not a
 * failure: the old file is deleted instead, so that the journal can still be removed. */
static bool write_alerts(struct engine_job *job, struct err *err)
{
    if (!job->temp || job->piece == ENGINE_PIECE_ONLY_SUMS)
        engine_job_discard_pieces(job);
    if (job->piece == ENGINE_PIECE_ONLY_SUMS && !remove_alerts(job, err))
        return false;
    if (!job->ok || job->is_out_of_space || write_piece(job, err))
        return true;

    engine_job_discard_pieces(job);
    job->is_out_of_space = needs_room(job, err);
    return job->is_out_of_space && remove_alerts(job, err);
}

/* Writes the next file or piece, or removes the covered journal segments once all files are done.
 * Returns true if the job has further parts. */
static bool snapshot_step(struct engine_job *job)
{
    if (job->files_done == ENGINE_FILES) {
        job->ok = job->ok && journal_drop(job->journal, job->drop_before, &job->err);
        job->measures = true;
        return false;
    }

    struct stopwatch watch = stopwatch_start();
    struct err err = { 0 };
    const bool ok = job->files_done == ENGINE_FILE_ALERTS
                        ? write_alerts(job, &err)
                        : write_state(job, &job->files[job->files_done], &err);
    job->seconds += stopwatch_seconds(watch);
    if (!ok && job->ok) {
        job->ok = false;
        job->err = err;
    }

    if (job->temp)
        return false; /* The engine encodes the next piece. */
    job->files_done++;
    return true;
}

bool engine_job_step(struct engine_job *job)
{
    if (job->kind == ENGINE_JOB_WRITE)
        job->ok = journal_write(job->journal, &job->batch, job->sync, &job->err);
    else if (job->kind == ENGINE_JOB_SYNC)
        job->ok = journal_sync(job->journal, &job->err);
    else if (job->kind == ENGINE_JOB_ATTACH)
        job->ok = directory_lock_and_read(job->reader, &job->err);
    else if (snapshot_step(job))
        return true;

    /* Trimming deletes files, which needs the lock. */
    if (job->kind == ENGINE_JOB_ATTACH && !job->ok)
        job->measures = false;
    if (job->measures)
        job->measures = volume_measure_and_trim(job->volume, job->next_state_bytes, &job->usage);
    return false;
}
