/* Makes the metrics process a participant in the main process's reloads.
 *
 * The supervisor keeps the files of the committed configuration and starts every child with them.
 * A child adds the rule files that it has read and sends the result back, so the main process never
 * parses rules.
 *
 * If no child is ready, the reload goes ahead without it, because an operator must be able to change
 * routes, or to remove the cause of a crash, while the metrics process is down. A child that has
 * finished WAL replay receives the configuration that is committed at that time. It waits for a
 * reload in progress, and a reload waits for a child that is applying its first configuration. */
#include "server/supervisor/supervisor_int.h"

#include "base/log.h"
#include "base/wire/pb.h"

/* The main thread waits at most this long for the child to prepare. */
#define PREPARE_TIMEOUT_MS 60000

static void replace(struct buf *b, struct str contents)
{
    buf_deinit(b);
    buf_str(b, contents);
}

/* Gives a child that has opened its storage the committed configuration. */
static void configure_child(struct supervisor *s)
{
    if (s->child.state != CHILD_OPENED || s->reload_stage != RELOAD_NONE)
        return;
    s->child.state = CHILD_CONFIGURING;
    supervisor_send(s, MESSAGE_CONFIG, buf_view(&s->committed));
}

static void end_reload(struct supervisor *s)
{
    s->reload_stage = RELOAD_NONE;
    buf_deinit(&s->proposed);
    configure_child(s);
}

/* ---- prepare ---- */

/* Lets the main thread continue. After prepare, RELOAD_NONE means that reload_err rejects the configuration. */
static void end_wait(struct supervisor *s, enum reload_stage stage)
{
    loop_timer_stop(s->loop, &s->prepare_timer);
    s->reload_stage = stage;
    if (stage == RELOAD_NONE)
        end_reload(s);
    supervisor_resume_main(s);
}

static void prepare_timed_out(void *arg)
{
    supervisor_kill(arg, "hang", "killed because it did not finish loading a configuration");
}

static void begin_prepare(void *arg)
{
    struct supervisor *s = arg;
    if (s->child.state != CHILD_READY && s->child.state != CHILD_CONFIGURING) {
        if (s->committed.n)
            log_warn("The metrics process is not running, so it will check the rule files when it "
                     "starts");
        end_wait(s, RELOAD_UNCHECKED);
        return;
    }

    loop_timer_in(s->loop, &s->prepare_timer, PREPARE_TIMEOUT_MS);
    s->reload_stage = s->child.state == CHILD_READY ? RELOAD_PREPARING : RELOAD_DEFERRED;
    if (s->reload_stage == RELOAD_PREPARING)
        supervisor_send(s, MESSAGE_PREPARE, buf_view(&s->proposed));
}

/* The supervisor's thread uses `proposed` and reload_err only while a reload is in progress. */
static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct supervisor *s = arg;
    (void)c;
    (void)prepared;
    file_snapshot_encode(s->o.files, &s->proposed);
    s->reload_err.code = ERR_NONE;
    supervisor_call(s, begin_prepare);
    return s->reload_err.code == ERR_NONE || err_copy(err, &s->reload_err);
}

/* ---- commit and abort ---- */

static void end_commit(struct supervisor *s)
{
    end_reload(s);
    reload_committed(s->reload_commit);
}

static void begin_commit(void *arg)
{
    struct supervisor *s = arg;
    replace(&s->committed, buf_view(&s->proposed));
    if (s->reload_stage == RELOAD_PREPARED) {
        s->reload_stage = RELOAD_COMMITTING;
        supervisor_send(s, MESSAGE_COMMIT, STR_EMPTY);
    } else {
        end_commit(s);
        supervisor_skip_back_off(s);
    }
    s->last_reload_failed = false;
    supervisor_resume_main(s);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct supervisor *s = arg;
    (void)prepared;
    s->reload_commit = rc;
    supervisor_call(s, begin_commit);
}

static void abort_reload(void *arg)
{
    struct supervisor *s = arg;
    if (s->reload_stage == RELOAD_PREPARED)
        supervisor_send(s, MESSAGE_ABORT, STR_EMPTY);
    end_reload(s);
    supervisor_resume_main(s);
}

static void drop(void *arg, void *prepared)
{
    (void)prepared;
    supervisor_call(arg, abort_reload);
}

static void report_failure(void *arg)
{
    struct supervisor *s = arg;
    s->last_reload_failed = true;
    if (s->child.state != CHILD_READY) {
        supervisor_resume_main(s);
        return;
    }

    s->reload_stage = RELOAD_REPORTING;
    loop_timer_in(s->loop, &s->prepare_timer, PREPARE_TIMEOUT_MS);
    supervisor_send(s, MESSAGE_RELOAD_FAILED, STR_EMPTY);
}

static void ended(void *arg, bool ok, wall_ms at)
{
    (void)at;
    if (!ok)
        supervisor_call(arg, report_failure);
}

void reloads_register(struct supervisor *s)
{
    s->prepare_timer = (struct loop_timer){ .fire = prepare_timed_out, .arg = s };
    reload_add(s->o.process->reload,
               &(struct reload_participant){
                   .arg = s, .prepare = prepare, .commit = commit, .drop = drop, .ended = ended });
}

/* ---- the child's messages ---- */

void reloads_child_opened(struct supervisor *s)
{
    configure_child(s);
}

void reloads_child_ready(struct supervisor *s, struct str files)
{
    if (files.n)
        replace(&s->committed, files);
    if (s->last_reload_failed)
        supervisor_send(s, MESSAGE_RELOAD_FAILED, STR_EMPTY);
    if (s->reload_stage == RELOAD_DEFERRED)
        begin_prepare(s);
}

void reloads_child_prepared(struct supervisor *s, struct str files)
{
    if (s->reload_stage != RELOAD_PREPARING)
        return;
    if (files.n)
        replace(&s->proposed, files);
    end_wait(s, RELOAD_PREPARED);
}

void reloads_child_finished(struct supervisor *s, struct str result)
{
    struct pb_field f[3];
    if (s->reload_stage == RELOAD_COMMITTING) {
        end_commit(s);
    } else if (s->reload_stage == RELOAD_PREPARING) {
        (void)pb_last_fields(result, f, ARRAY_LEN(f));
        err_set(&s->reload_err, ERR_INVALID, "%.*s", STR_ARG(f[1].bytes));
        end_wait(s, RELOAD_NONE);
    }
}

void reloads_child_noted_failure(struct supervisor *s)
{
    if (s->reload_stage == RELOAD_REPORTING)
        end_wait(s, RELOAD_NONE);
}

void reloads_child_lost(struct supervisor *s)
{
    switch (s->reload_stage) {
    case RELOAD_DEFERRED:
        end_wait(s, RELOAD_UNCHECKED);
        break;
    case RELOAD_PREPARING: /* The new configuration may be the cause. */
        err_set(&s->reload_err, ERR_UNAVAILABLE,
                "the metrics process ended while it was loading this configuration");
        end_wait(s, RELOAD_NONE);
        break;
    case RELOAD_PREPARED:
        s->reload_stage = RELOAD_UNCHECKED;
        break;
    case RELOAD_COMMITTING:
        end_commit(s);
        break;
    case RELOAD_REPORTING:
        end_wait(s, RELOAD_NONE);
        break;
    case RELOAD_NONE:
    case RELOAD_UNCHECKED:
        break;
    }
}
