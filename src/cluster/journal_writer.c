/* What goes to the disk when, who waits for it, and what happens while the disk is in trouble.
 *
 * D1  An ask that changed something is answered after the batch that holds its records was written (commands: synced), or when
 *     the disk has failed or hangs: alerts as taken, commands as refused, their records recalled.
 * D2  One batch at a time. One that nobody waits for leaves not sooner than GATHER_MS after the last. A batch with a command is
 *     synced; what others left unsynced is, each KEEPER_SYNC_MS.
 * D3  Trouble is told once when it begins and once when it ends. While it lasts the disk is tried each KEEPER_SYNC_MS with as
 *     much as it refused; once it takes that, a snapshot covers what earlier segments may have lost, and what was not kept for
 *     it: memory is not the disk's to fill. */
#include "cluster/engine_int.h"

#include "alert/record.h"

static const int64_t SAVED_INTERVAL_MS = 15000, PROBE_INTERVAL_MS = 10000, LOOK_MS = 250;
static const int64_t GATHER_MS = 2; /* that a batch waits for more */
static const size_t GATHER_MIN = 4; /* answered by the batch before */
static const size_t TRIAL_BYTES_MAX = 65536, TROUBLE_BYTES_MAX = 8 << 20;

/* ---- Who waits ---- */

void keeper_ask_add(struct ask_list *l, struct keeper_ask *ask)
{
    ASSERT(!*l->last);
    ask->next = NULL;
    *l->last = ask;
    l->last = &ask->next;
    l->n++;
}

struct keeper_ask *keeper_ask_take(struct ask_list *l)
{
    struct keeper_ask *ask = l->first;
    ASSERT(!ask == (l->n == 0));
    if (!ask)
        return NULL;
    l->first = ask->next;
    if (!l->first)
        l->last = &l->first;
    l->n--;
    return ask;
}

void keeper_wait(struct keeper *k, struct keeper_ask *ask)
{
    if (ask->what == KEEPER_PUT_ALERTS)
        ask->ticket = journal_last_ticket(k->journal);
    ASSERT(ask->ticket == journal_last_ticket(k->journal)); /* the list is by ticket */
    ASSERT(!k->given_up &&
           journal_buffered_bytes(k->journal) > 0); /* D1: a batch comes that answers it */
    keeper_ask_add(&k->waiting, ask);
}

/* Answers who waits for tickets up to `last`; returns how many. */
static size_t answer_written(struct keeper *k, struct keeper_now now, uint64_t last)
{
    size_t n = 0;
    bool changed = false;
    while (k->waiting.first && k->waiting.first->ticket <= last) {
        struct keeper_ask *ask = keeper_ask_take(&k->waiting);
        n++;
        if (ask->what == KEEPER_PUT_ALERTS) {
            keeper_answer(k, ask, true);
        } else {
            ASSERT(!k->unsynced); /* D1 */
            keeper_carry_out(k, ask);
            changed = true;
        }
    }
    if (changed) {
        keeper_begin_silences(k, now);
        keeper_feed(k, now, NULL);
    }
    keeper_plan_blocked(k, now);
    return n;
}

/* The same when they are not written: alerts are in memory, whoever waits for a later ticket too. */
static void answer_refused(struct keeper *k, struct keeper_now now, uint64_t last,
                           const struct err *why)
{
    for (size_t n = k->waiting.n; n > 0; n--) {
        struct keeper_ask *ask = keeper_ask_take(&k->waiting);
        if (ask->what == KEEPER_PUT_ALERTS)
            keeper_answer(k, ask, true);
        else if (ask->ticket <= last)
            keeper_refuse(k, ask, ERR_IO, why->text);
        else
            keeper_ask_add(&k->waiting, ask);
    }
    ASSERT(!k->waiting.first || k->waiting.first->ticket > last); /* D1 */
    keeper_plan_blocked(k, now);
}

/* ---- Writing ---- */

void keeper_note(struct keeper *k, enum journal_type type, struct str record)
{
    struct err err = { 0 };
    size_t most = k->o.trouble_bytes_max ? k->o.trouble_bytes_max : TROUBLE_BYTES_MAX;
    if ((k->failing || k->hanging) && journal_buffered_bytes(k->journal) + record.n > most) {
        k->lossy = true;
        return;
    }
    if (journal_append(k->journal, (uint8_t)type, record, NULL, &err) || k->lossy)
        return;
    k->lossy = true;
    KEEPER_TELL(
        k, LOG_ERROR,
        "The journal takes no more records; what is not on disk would be lost with the process",
        LOG_ERR(&err));
}

void keeper_post(struct keeper *k, struct keeper_now now, enum keeper_job_kind kind)
{
    ASSERT(!k->job_out[kind]); /* D2 */
    k->job_out[kind] = true;
    k->job_since[kind] = now.mono;
    k->jobs[kind].kind = kind;
    k->jobs[kind].fs = k->fs;
    k->jobs[kind].journal = k->journal;
    keeper_effect(k, KEEPER_DISK)->job = &k->jobs[kind];
}

static void write_batch(struct keeper *k, struct keeper_now now)
{
    struct keeper_job *job = &k->jobs[KEEPER_WRITE];
    if (k->job_out[KEEPER_WRITE] || !journal_take(k->journal, &job->batch))
        return;
    job->sync = job->batch.bytes.n > job->batch.noted_bytes; /* of several segments, each its own */
    k->has_command = false;
    keeper_post(k, now, KEEPER_WRITE);
}

/* Clients that post one silence after the other come in step with the syncs: those that were just answered are about to ask
 * again. A batch that leaves with the first of them makes the others wait for a sync more. It waits for as many as were
 * answered, but not for long.
 * Records that nobody waits for, the log of a burst of notifications, need not wake the disk thread for each. */
static bool gathers(const struct keeper *k, struct keeper_now now)
{
    bool more = k->waiting.n == 0;
    if (k->has_command)
        more = k->gather_count >= GATHER_MIN && k->waiting.n < k->gather_count;
    return more && mono_before(now.mono, k->gather_until);
}

/* An idle node with nothing to keep is not woken. */
static void arm_sync(struct keeper *k, struct keeper_now now)
{
    mono_ms at = MONO_NEVER, soon = mono_add(now.mono, KEEPER_SYNC_MS);
    if (k->unsynced || k->failing)
        at = soon;
    else if (alert_store_count(k->alerts))
        at = mono_before(soon, mono_add(k->saved_at, SAVED_INTERVAL_MS))
                 ? mono_add(k->saved_at, SAVED_INTERVAL_MS)
                 : soon;
    k->sync_at = mono_min(k->sync_at, at);
}

void keeper_flush(struct keeper *k, struct keeper_now now)
{
    arm_sync(k, now);
    k->gathering =
        !k->job_out[KEEPER_WRITE] && journal_buffered_bytes(k->journal) && gathers(k, now);
    if (!k->gathering && (!k->failing || k->waiting.n)) /* else it waits for the next trial */
        write_batch(k, now);
}

struct str keeper_saved_record(struct keeper *k, struct keeper_now now)
{
    buf_reset(&k->scratch);
    alert_record_write_saved(&k->scratch, alert_store_alive(k->alerts, now.wall));
    return buf_view(&k->scratch);
}

/* Will the disk take this much? */
static void try_disk(struct keeper *k, struct keeper_now now, size_t bytes)
{
    ASSERT(!k->job_out[KEEPER_WRITE] && bytes <= TRIAL_BYTES_MAX); /* D2, D3 */
    struct err full;
    buf_reset(&k->scratch);
    buf_fill(&k->scratch, 0, bytes);
    if (journal_propose(k->journal, JOURNAL_TRIAL, buf_view(&k->scratch), NULL, &full) ||
        k->failing)
        write_batch(k, now);
}

void keeper_probe(struct keeper *k, struct keeper_now now)
{
    bool idle = !mono_before(now.mono, mono_add(k->written_at, PROBE_INTERVAL_MS));
    if (idle && !k->failing && !k->job_out[KEEPER_WRITE])
        try_disk(k, now, 1);
}

/* ---- Trouble ---- */

mono_ms keeper_oldest_job(const struct keeper *k)
{
    mono_ms since = MONO_NEVER;
    for (size_t i = 0; i < KEEPER_SNAPSHOT; i++) /* a snapshot may take its time */
        if (k->job_out[i])
            since = mono_min(since, k->job_since[i]);
    return since;
}

static double seconds_since(struct keeper_now now, mono_ms since)
{
    return (double)(now.mono.ms - since.ms) / 1000;
}

/* D1: nobody is kept waiting for a disk that hangs. */
static void give_up(struct keeper *k, struct keeper_now now, mono_ms since)
{
    struct err why = { 0 };
    if (k->job_out[KEEPER_WRITE] && !journal_recall(&k->jobs[KEEPER_WRITE].batch))
        return; /* it is written: its end is on the way */
    journal_withdraw(k->journal);
    k->given_up = true;
    err_set(&why, ERR_IO, "the disk has not answered for %.0f s", seconds_since(now, since));
    answer_refused(k, now, UINT64_MAX, &why);
    ASSERT(k->waiting.n == 0 && k->blocked.n == 0); /* D1 */
}

static bool waits_too_long(const struct ask_list *l, struct keeper_now now)
{
    for (const struct keeper_ask *ask = l->first; ask; ask = ask->next)
        if (!mono_before(now.mono, mono_add(ask->since, KEEPER_ANSWER_MS)))
            return true;
    return false;
}

static void look_at_jobs(struct keeper *k, struct keeper_now now)
{
    mono_ms since = keeper_oldest_job(k);
    if (mono_before(now.mono, mono_add(since, KEEPER_STALL_MS)))
        return;
    if (!k->hanging) {
        k->hanging = true;
        buf_reset(&k->trouble);
        buf_c(&k->trouble, "the disk does not answer");
        KEEPER_TELL(
            k, LOG_WARN,
            "The disk does not answer; silences wait for it, and are refused if it takes long",
            LOG_F64("seconds", seconds_since(now, since)));
    }
    k->look_at = mono_add(now.mono, LOOK_MS);
    if (!k->given_up && (waits_too_long(&k->waiting, now) || waits_too_long(&k->blocked, now)))
        give_up(k, now, since);
}

/* `recalled`: it answers, but whether it takes anything is found out next, and told then. */
static void end_hanging(struct keeper *k, struct keeper_now now, mono_ms since, bool recalled)
{
    ASSERT(k->hanging || !k->given_up);
    if (!k->hanging || !mono_before(now.mono, mono_add(keeper_oldest_job(k), KEEPER_STALL_MS)))
        return;
    k->hanging = k->given_up = false;
    if (!k->failing)
        buf_reset(&k->trouble);
    if (!recalled)
        KEEPER_TELL(k, LOG_INFO, "The disk answers again",
                    LOG_F64("seconds", seconds_since(now, since)));
}

void keeper_disk_failed(struct keeper *k, const struct err *why, size_t bytes)
{
    bool told = k->failing;
    k->failing = true;
    ASSERT(bytes > 0); /* D3: a trial tries something */
    k->trial_bytes = bytes < TRIAL_BYTES_MAX ? bytes : TRIAL_BYTES_MAX;
    buf_reset(&k->trouble);
    buf_printf(&k->trouble, "the disk does not take what is written: %s", why->text);
    if (why->code ==
        ERR_CANCELLED) /* it hung, which was told; whether it is well again is found out at once */
        k->sync_at = (mono_ms){ 0 };
    else if (!told)
        KEEPER_TELL(k, LOG_ERROR,
                    "Writing the journal failed; alerts are kept in memory, silences are refused",
                    LOG_ERR(why));
}

static void disk_is_well(struct keeper *k, struct keeper_now now)
{
    k->written_at = now.mono;
    if (!k->failing && !k->lossy)
        return;
    k->failing = k->lossy = false;
    if (!k->hanging)
        buf_reset(&k->trouble);
    KEEPER_TELL(k, LOG_INFO, "The journal is written again",
                LOG_INT("waiting_bytes", journal_buffered_bytes(k->journal)));
    k->fold_again = true; /* D3: one that is under way may have begun before */
    keeper_maintain(k);
}

/* ---- Jobs that are done ---- */

static void batch_done(struct keeper *k, struct keeper_now now, struct keeper_job *job)
{
    uint64_t last = job->batch.last;
    size_t bytes = job->batch.bytes.n;
    ASSERT(job->ok == job->batch.written); /* D1 */
    journal_done(k->journal, &job->batch);
    if (!job->ok) {
        keeper_disk_failed(k, &job->err, bytes);
        answer_refused(k, now, last, &job->err);
        return;
    }
    disk_is_well(k, now);
    k->unsynced = !job->sync;
    size_t answered = answer_written(k, now, last);
    k->gather_until = mono_add(now.mono, GATHER_MS);
    if (job->sync)
        k->gather_count = answered;
}

void keeper_job_done(struct keeper *k, struct keeper_now now, struct keeper_job *job)
{
    mono_ms since = k->job_since[job->kind];
    ASSERT(job == &k->jobs[job->kind]);
    ASSERT(k->job_out[job->kind]);
    k->job_out[job->kind] = false;
    counter_add(&k->stats.failures, !job->ok);
    end_hanging(k, now, since,
                job->kind == KEEPER_WRITE && !job->ok && job->err.code == ERR_CANCELLED);
    if (job->kind == KEEPER_WRITE) {
        batch_done(k, now, job);
    } else if (job->kind == KEEPER_SNAPSHOT) {
        keeper_snapshot_done(k, now, job);
    } else if (!job->ok) {
        k->unsynced = true;
        keeper_disk_failed(k, &job->err, 1);
    }
}

/* ---- Time ---- */

void keeper_disk_step(struct keeper *k, struct keeper_now now)
{
    look_at_jobs(k, now);
    if (mono_before(now.mono, k->sync_at))
        return;
    k->sync_at = MONO_NEVER;
    if (alert_store_count(k->alerts) &&
        !mono_before(now.mono, mono_add(k->saved_at, SAVED_INTERVAL_MS))) {
        k->saved_at = now.mono;
        keeper_note(k, JOURNAL_ALERT, keeper_saved_record(k, now));
    }
    if (k->failing && !k->job_out[KEEPER_WRITE])
        try_disk(k, now, k->trial_bytes);
    if (k->unsynced && !k->failing && !k->job_out[KEEPER_SYNC]) {
        k->unsynced = false;
        keeper_post(k, now, KEEPER_SYNC);
    }
}

mono_ms keeper_disk_deadline(const struct keeper *k)
{
    mono_ms since = keeper_oldest_job(k), at = k->sync_at;
    if (k->gathering)
        at = mono_min(at, k->gather_until);
    ASSERT(!k->hanging || mono_before(since, MONO_NEVER)); /* hanging ends with the last job */
    return mono_min(at, k->hanging ? k->look_at : mono_add(since, KEEPER_STALL_MS));
}

/* ---- On the disk thread ---- */

static bool snapshot_step(struct keeper_job *job)
{
    struct stopwatch watch = stopwatch_start();
    if (job->files_done < KEEPER_FILES) {
        const struct keeper_file *f = &job->files[job->files_done++];
        job->ok = fs_replace_file(job->fs, f->path, buf_view(&f->bytes), &job->err) && job->ok;
        job->seconds += stopwatch_seconds(watch);
        return true;
    }
    job->ok = job->ok && journal_drop(job->journal, job->drop_before, &job->err);
    return false;
}

bool keeper_job_step(struct keeper_job *job)
{
    if (job->kind == KEEPER_SNAPSHOT)
        return snapshot_step(job);
    job->ok = job->kind == KEEPER_WRITE
                  ? journal_write(job->journal, &job->batch, job->sync, &job->err)
                  : journal_sync(job->journal, &job->err);
    return false;
}
