/* The state machine of a reload.
 *
 *   idle --request--> loading --all prepared--> committing --all committed--> idle
 *                        \--rejected: drop in reverse order--> idle
 *
 * - No participant commits before all have prepared.
 * - `config` changes only when the last participant has committed.
 * - A request is completed by a reload that read the files after the request arrived.
 * - After reload_stop(), no participant is called to prepare or commit, even if the loop still
 *   runs, because participants are being freed. */
#include "server/runtime/reload.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "server/runtime/secret_files.h"

#define PARTICIPANTS_MAX 16
#define STOPPED          "the server is shutting down"

struct reload {
    struct reload_options o;
    struct reload_participant participants[PARTICIPANTS_MAX];
    void *prepared[PARTICIPANTS_MAX];
    struct reload_commit commits[PARTICIPANTS_MAX];
    size_t count;

    struct mutex lock;           /* Protects `config` and the five fields after it. Rank: leaf. */
    const struct config *config; /* The active configuration. */
    struct api_op **requests;    /* The requests that arrived since the current reload began. */
    size_t requests_count;
    bool wanted, queued, stopped;

    struct loop_call begin_call;
    bool running, first;
    struct config *next;
    size_t committing; /* The number of participants that have not finished their commit. */
    struct api_op **serving;
    size_t serving_count;
    struct err err;
    wall_ms succeeded_at;
};

/* Schedules a reload if one was requested and none is scheduled or running. */
static void schedule_reload(struct reload *r)
{
    mutex_lock(&r->lock);
    bool post = r->wanted && !r->queued && !r->running && r->config;
    r->queued = r->queued || post;
    mutex_unlock(&r->lock);
    if (post)
        loop_post(r->o.loop, &r->begin_call);
}

/* Completes the requests that the current reload serves. */
static void complete_requests(struct reload *r, bool ok)
{
    struct api_op **requests = r->serving;
    size_t n = r->serving_count;
    r->serving = NULL;
    r->serving_count = 0;
    for (size_t i = 0; i < n; i++) {
        requests[i]->ok = ok;
        if (!ok)
            requests[i]->err = r->err;
        requests[i]->done(requests[i]);
    }
    mem_free(requests);
}

static void report_result(struct reload *r, bool ok)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->participants[i].ended)
            r->participants[i].ended(r->participants[i].arg, ok, r->succeeded_at);
}

void reload_report_failure(struct reload *r)
{
    if (!r->stopped)
        report_result(r, false);
}

const struct err *reload_error(const struct reload *r)
{
    return &r->err;
}

static void finish_reload(struct reload *r, bool ok)
{
    if (ok)
        r->succeeded_at = clock_wall_ms();
    report_result(r, ok);

    mutex_lock(&r->lock);
    r->running = false;
    mutex_unlock(&r->lock);
    complete_requests(r, ok);
    schedule_reload(r); /* Serve requests that arrived in the meantime. */
}

static void reject_config(struct reload *r, const char *what)
{
    if (!r->o.is_silent)
        log_error(what, LOG_STR("component", STR("configuration")), LOG_STR("file", r->o.path),
                  LOG_ERR(&r->err));
    finish_reload(r, false);
}

static void warn_of_secret(void *arg, struct str field, const struct err *err)
{
    (void)arg;
    log_error("Failed to read a secret file, so requests that need it will fail",
              LOG_STR("field", field), LOG_ERR(err));
}

static void all_committed(struct reload *r)
{
    mutex_lock(&r->lock);
    const struct config *old = r->config;
    r->config = r->next;
    mutex_unlock(&r->lock);

    r->next = NULL;
    config_release(old);
    secret_files_check(r->config, warn_of_secret, NULL);
    if (!r->o.is_silent) {
        log_info("Completed loading of configuration file",
                 LOG_STR("component", STR("configuration")), LOG_STR("file", r->o.path));
    }

    if (r->first)
        loop_stop(r->o.loop);
    r->first = false;
    finish_reload(r, true);
}

static void one_committed(void *arg)
{
    struct reload *r = arg;
    ASSERT(r->committing > 0);
    if (--r->committing == 0)
        all_committed(r);
}

void reload_committed(struct reload_commit *commit)
{
    loop_post(commit->reload->o.loop, &commit->done);
}

/* Checks and prepares c in all participants, and rolls back if one fails. Takes over the reference
 * to c. */
static bool prepare_all(struct reload *r, struct config *c)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct reload_participant *p = &r->participants[i];
        r->prepared[i] = NULL;
        if ((!p->check || p->check(c, &r->err)) &&
            (!p->prepare || p->prepare(p->arg, c, &r->prepared[i], &r->err)))
            continue;

        while (i-- > 0)
            if (r->participants[i].drop)
                r->participants[i].drop(r->participants[i].arg, r->prepared[i]);
        config_release(c);
        return false;
    }
    r->next = c;
    return true;
}

static void commit_all(struct reload *r)
{
    /* The extra count keeps the reload from ending while this loop runs. */
    r->committing = r->count + 1;
    for (size_t i = 0; i < r->count; i++) {
        const struct reload_participant *p = &r->participants[i];
        r->commits[i] = (struct reload_commit){ .reload = r,
                                                .config = r->next,
                                                .done = { .run = one_committed, .arg = r } };
        if (p->commit)
            p->commit(p->arg, r->prepared[i], &r->commits[i]);
        else
            r->committing--;
    }
    one_committed(r);
}

/* Assigns the waiting requests to the current reload. The caller holds the lock. */
static void collect_requests(struct reload *r)
{
    r->serving = r->requests;
    r->serving_count = r->requests_count;
    r->requests = NULL;
    r->requests_count = 0;
}

static void begin_reload(void *arg)
{
    struct reload *r = arg;
    struct config *c = NULL;
    if (r->stopped)
        return;

    mutex_lock(&r->lock);
    r->queued = r->wanted = false;
    r->running = true;
    collect_requests(r);
    mutex_unlock(&r->lock);

    r->err = (struct err){ 0 };
    if (!r->o.is_silent)
        log_info("Loading configuration file", LOG_STR("component", STR("configuration")),
                 LOG_STR("file", r->o.path));
    if (!r->o.load(r->o.arg, &c, &r->err))
        reject_config(r, "Loading configuration file failed");
    else if (!prepare_all(r, c))
        reject_config(r, "Failed to apply the new configuration");
    else
        commit_all(r);
}

bool reload_first(struct reload *r, struct config *c, struct err *err)
{
    r->running = r->first = true;
    if (!prepare_all(r, c)) {
        *err = r->err;
        r->running = false;
        return false;
    }

    commit_all(r);
    if (r->first)
        loop_run(r->o.loop);
    return true;
}

void reload_request(struct reload *r, struct api_op *q)
{
    mutex_lock(&r->lock);
    const bool stopped = r->stopped;
    if (q && !stopped) {
        r->requests =
            mem_realloc_array(r->requests, r->requests_count + 1, sizeof(struct api_op *));
        r->requests[r->requests_count++] = q;
    }
    r->wanted = !stopped;
    mutex_unlock(&r->lock);

    if (q && stopped) {
        q->ok = err_set(&q->err, ERR_UNAVAILABLE, STOPPED);
        q->done(q);
    }
    schedule_reload(r);
}

const struct config *reload_config(struct reload *r)
{
    mutex_lock(&r->lock);
    const struct config *c = config_retain(r->config);
    mutex_unlock(&r->lock);
    return c;
}

bool reload_external_labels(struct reload *r, struct arena *a, struct labels *out)
{
    const struct config *c = reload_config(r);
    *out = c ? labels_copy(a, c->global.prometheus.external) : (struct labels){ 0 };
    config_release(c);
    return c != NULL;
}

struct reload *reload_new(const struct reload_options *options)
{
    struct reload *r = MEM_NEW(struct reload);
    r->o = *options;
    mutex_init(&r->lock);
    r->begin_call = (struct loop_call){ .run = begin_reload, .arg = r };
    return r;
}

void reload_add(struct reload *r, const struct reload_participant *p)
{
    ASSERT(r->count < PARTICIPANTS_MAX);
    ASSERT(!r->config);
    r->participants[r->count++] = *p;
}

void reload_stop(struct reload *r)
{
    if (!r)
        return;
    err_set(&r->err, ERR_UNAVAILABLE, STOPPED);
    complete_requests(r, false);
    mutex_lock(&r->lock);
    r->stopped = true;
    collect_requests(r);
    mutex_unlock(&r->lock);
    complete_requests(r, false);
}

void reload_free(struct reload *r)
{
    if (!r)
        return;
    reload_stop(r);
    config_release(r->next);
    config_release(r->config);
    mutex_deinit(&r->lock);
    mem_free(r);
}
