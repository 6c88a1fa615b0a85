/*     idle --ask--> loading --all prepared--> committing --all committed--> idle
 *                      \--refused: dropped in reverse order--> idle
 *
 * R1  Nothing is committed before everybody has prepared.
 * R2  `config` changes only when the last participant has committed.
 * R3  An ask is answered by a reload that read the file after the ask came.
 * R4  After reload_stop() nobody is asked to prepare or commit, though the loop may still run: participants are going. */
#include "server/lifecycle/reload.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "server/lifecycle/secret_files.h"

#define PARTICIPANTS_MAX 16
#define STOPPED          "the server is shutting down"

struct reload {
    struct reload_options o;
    struct reload_participant participants[PARTICIPANTS_MAX];
    void *prepared[PARTICIPANTS_MAX];
    struct reload_commit commits[PARTICIPANTS_MAX];
    size_t count;

    struct lock lock;            /* guards `config` and the five after it. Rank: leaf */
    const struct config *config; /* in force */
    struct api_ask **asks;       /* since the running reload began */
    size_t asks_count;
    bool wanted, queued, stopped;

    struct loop_call begin_call;
    bool running, first;
    struct config *next;
    size_t committing; /* participants that are not through */
    struct api_ask **answering;
    size_t answering_count;
    struct err err;
    wall_ms succeeded_at;
};

static void queue(struct reload *r)
{
    lock_take(&r->lock);
    bool post = r->wanted && !r->queued && !r->running && r->config;
    r->queued = r->queued || post;
    lock_give(&r->lock);
    if (post)
        loop_post(r->o.loop, &r->begin_call);
}

static void answer(struct reload *r, bool ok)
{
    struct api_ask **asks = r->answering;
    size_t n = r->answering_count;
    r->answering = NULL;
    r->answering_count = 0;
    for (size_t i = 0; i < n; i++) {
        asks[i]->ok = ok;
        if (!ok)
            asks[i]->err = r->err;
        asks[i]->done(asks[i]);
    }
    mem_free(asks);
}

static void end(struct reload *r, bool ok)
{
    if (ok)
        r->succeeded_at = clock_wall_ms();
    for (size_t i = 0; i < r->count; i++)
        if (r->participants[i].ended)
            r->participants[i].ended(r->participants[i].arg, ok, r->succeeded_at);
    lock_take(&r->lock);
    r->running = false;
    lock_give(&r->lock);
    answer(r, ok);
    queue(r); /* whatever was asked for meanwhile */
}

static void refuse(struct reload *r, const char *what)
{
    log_error(what, LOG_STR("component", STR("configuration")), LOG_STR("file", r->o.path),
              LOG_ERR(&r->err));
    end(r, false);
}

static void warn_of_secret(void *arg, struct str field, const struct err *err)
{
    (void)arg;
    log_error("A secret cannot be read: what needs it will fail", LOG_STR("field", field),
              LOG_ERR(err));
}

static void all_committed(struct reload *r)
{
    lock_take(&r->lock);
    const struct config *old = r->config;
    r->config = r->next;
    lock_give(&r->lock);
    r->next = NULL;
    config_release(old);
    secret_files_check(r->config, warn_of_secret, NULL);
    log_info("Completed loading of configuration file", LOG_STR("component", STR("configuration")),
             LOG_STR("file", r->o.path));
    if (r->first)
        loop_stop(r->o.loop);
    r->first = false;
    end(r, true);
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

/* Takes the reference of c over. */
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
    r->committing = r->count + 1; /* one for this function: nobody ends the reload under it */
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

/* Lock held. */
static void take_asks(struct reload *r)
{
    r->answering = r->asks;
    r->answering_count = r->asks_count;
    r->asks = NULL;
    r->asks_count = 0;
}

static void begin(void *arg)
{
    struct reload *r = arg;
    struct config *c = NULL;
    if (r->stopped)
        return;
    lock_take(&r->lock);
    r->queued = r->wanted = false;
    r->running = true;
    take_asks(r);
    lock_give(&r->lock);
    r->err = (struct err){ 0 };
    log_info("Loading configuration file", LOG_STR("component", STR("configuration")),
             LOG_STR("file", r->o.path));
    if (!r->o.load(r->o.arg, &c, &r->err))
        refuse(r, "Loading configuration file failed");
    else if (!prepare_all(r, c))
        refuse(r, "one or more config change subscribers failed to apply new config");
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

void reload_ask(struct reload *r, struct api_ask *q)
{
    lock_take(&r->lock);
    const bool stopped = r->stopped;
    if (q && !stopped) {
        r->asks = mem_realloc_array(r->asks, r->asks_count + 1, sizeof(struct api_ask *));
        r->asks[r->asks_count++] = q;
    }
    r->wanted = !stopped;
    lock_give(&r->lock);
    if (q && stopped) {
        q->ok = err_set(&q->err, ERR_UNAVAILABLE, STOPPED);
        q->done(q);
    }
    queue(r);
}

const struct config *reload_config(struct reload *r)
{
    lock_take(&r->lock);
    const struct config *c = config_retain(r->config);
    lock_give(&r->lock);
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
    lock_init(&r->lock);
    r->begin_call = (struct loop_call){ .run = begin, .arg = r };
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
    answer(r, false);
    lock_take(&r->lock);
    r->stopped = true;
    take_asks(r);
    lock_give(&r->lock);
    answer(r, false);
}

void reload_free(struct reload *r)
{
    if (!r)
        return;
    reload_stop(r);
    config_release(r->next);
    config_release(r->config);
    lock_deinit(&r->lock);
    mem_free(r);
}
