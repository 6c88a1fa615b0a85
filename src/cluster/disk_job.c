/* Performs the engine's disk jobs. This is the only part of the engine that runs on the disk
 * thread, and it uses nothing but the job. */
#include "cluster/engine_int.h"

/* Writes the next snapshot file, or removes the covered journal segments once all files are
 * written. */
static bool snapshot_step(struct engine_job *job)
{
    struct stopwatch watch = stopwatch_start();
    if (job->files_done < ENGINE_FILES) {
        const struct engine_file *f = &job->files[job->files_done++];
        job->ok = fs_replace_file(job->fs, f->path, buf_view(&f->bytes), &job->err) && job->ok;
        job->seconds += stopwatch_seconds(watch);
        return true;
    }
    job->ok = job->ok && journal_drop(job->journal, job->drop_before, &job->err);
    return false;
}

bool engine_job_step(struct engine_job *job)
{
    if (job->kind == ENGINE_JOB_SNAPSHOT)
        return snapshot_step(job);
    job->ok = job->kind == ENGINE_JOB_WRITE
                  ? journal_write(job->journal, &job->batch, job->sync, &job->err)
                  : journal_sync(job->journal, &job->err);
    return false;
}
