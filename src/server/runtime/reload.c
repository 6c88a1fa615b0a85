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
    struct reload_options options;
    struct reload_participant participants[PARTICIPANTS_MAX];
    void *prepared[PARTICIPANTS_MAX];
    struct reload_commit commits[PARTICIPANTS_MAX];
    size_t count;
    struct reload_overlay overlay; /* Zero if there is none. */

    struct mutex lock;           /* Protects `config` and the five fields after it. Rank 9. */
    const struct config *config; /* The active configuration. */
    struct api_op **requests;    /* The requests that arrived since the current reload began. */
    size_t requests_count;
    bool wanted; /* A reload was requested and has not begun. */
    bool queued; /* begin_call has been posted. */
    bool stopped;

    struct loop_call begin_call;
    bool running;
    bool is_refresh;         /* The current reload was started by reload_refresh(). */
    bool last_ok;            /* The result that the participants got last. */
    bool first;              /* reload_first() is waiting for the commits. */
    struct config *next;     /* The configuration that is being committed. */
    size_t committing;       /* The number of participants that have not finished their commit. */
    struct api_op **serving; /* The requests that the current reload will complete. */
    size_t serving_count;
    struct err err;
    wall_ms succeeded_at;
};

/* Schedules a reload if one was requested and none is scheduled or running. */
static void schedule_reload(struct reload *reload)
{
    mutex_lock(&reload->lock);
    bool post = reload->wanted && !reload->queued && !reload->running && reload->config;
    reload->queued = reload->queued || post;
    mutex_unlock(&reload->lock);
    if (post)
        loop_post(reload->options.loop, &reload->begin_call);
}

/* Completes the requests that the current reload serves. */
static void complete_requests(struct reload *reload, bool ok)
{
    struct api_op **requests = reload->serving;
    size_t n = reload->serving_count;
    reload->serving = NULL;
    reload->serving_count = 0;
    for (size_t i = 0; i < n; i++) {
        requests[i]->ok = ok;
        if (!ok)
            requests[i]->err = reload->err;
        requests[i]->done(requests[i]);
    }
    mem_free(requests);
}

static void report_result(struct reload *reload, bool ok)
{
    reload->last_ok = ok;
    for (size_t i = 0; i < reload->count; i++)
        if (reload->participants[i].ended)
            reload->participants[i].ended(reload->participants[i].arg, ok, reload->succeeded_at);
}

void reload_report_failure(struct reload *reload)
{
    if (!reload->stopped)
        report_result(reload, /*ok=*/false);
}

const struct err *reload_error(const struct reload *reload)
{
    return &reload->err;
}

static void finish_reload(struct reload *reload, bool ok)
{
    if (reload->overlay.ended)
        reload->overlay.ended(reload->overlay.arg, ok ? NULL : &reload->err);

    /* A refresh does not read the main files, so it says nothing about their validity. */
    if (!reload->is_refresh) {
        if (ok)
            reload->succeeded_at = clock_wall_ms();
        report_result(reload, ok);
    } else if (ok) {
        report_result(reload, reload->last_ok);
    }
    reload->is_refresh = false;

    mutex_lock(&reload->lock);
    reload->running = false;
    mutex_unlock(&reload->lock);
    complete_requests(reload, ok);
    schedule_reload(reload); /* Serve requests that arrived in the meantime. */
}

static void reject_config(struct reload *reload, const char *message)
{
    if (!reload->options.is_silent)
        log_error(message, LOG_STR("component", STR("configuration")),
                  LOG_STR("file", reload->options.path), LOG_ERR(&reload->err));
    finish_reload(reload, /*ok=*/false);
}

static void warn_of_secret(void *arg, struct str field, const struct err *err)
{
    (void)arg;
    log_error("Failed to read a secret file, so requests that need it will fail",
              LOG_STR("field", field), LOG_ERR(err));
}

static void all_committed(struct reload *reload)
{
    mutex_lock(&reload->lock);
    const struct config *old = reload->config;
    reload->config = reload->next;
    mutex_unlock(&reload->lock);

    reload->next = NULL;
    config_release(old);
    secret_files_check(reload->config, warn_of_secret, NULL);
    if (!reload->options.is_silent && !reload->is_refresh) {
        log_info("Completed loading of configuration file",
                 LOG_STR("component", STR("configuration")), LOG_STR("file", reload->options.path));
    }

    if (reload->first)
        loop_stop(reload->options.loop);
    reload->first = false;
    finish_reload(reload, /*ok=*/true);
}

static void one_committed(void *arg)
{
    struct reload *reload = arg;
    ASSERT(reload->committing > 0);
    reload->committing--;
    if (reload->committing == 0)
        all_committed(reload);
}

void reload_committed(struct reload_commit *commit)
{
    loop_post(commit->reload->options.loop, &commit->done);
}

/* Checks and prepares config in all participants, and rolls back if one fails. Takes over the
 * reference to config. */
static bool prepare_all(struct reload *reload, struct config *config)
{
    for (size_t i = 0; i < reload->count; i++) {
        const struct reload_participant *participant = &reload->participants[i];
        reload->prepared[i] = NULL;
        if ((!participant->check || participant->check(config, &reload->err)) &&
            (!participant->prepare ||
             participant->prepare(participant->arg, config, &reload->prepared[i], &reload->err)))
            continue;

        /* Participant i has rejected the configuration, so the earlier ones drop their state. */
        while (i-- > 0)
            if (reload->participants[i].drop)
                reload->participants[i].drop(reload->participants[i].arg, reload->prepared[i]);
        config_release(config);
        return false;
    }
    reload->next = config;
    return true;
}

/* Like prepare_all(), but adds the overlay, and tries again for as long as that has
 * alternatives. */
static bool prepare_with_overlay(struct reload *reload, struct config *config)
{
    const struct reload_overlay *overlay = &reload->overlay;
    if (!overlay->apply)
        return prepare_all(reload, config);

    do {
        if (!overlay->apply(overlay->arg, config, &reload->err))
            config_release(config);
        else if (prepare_all(reload, config))
            return true;
    } while (overlay->fall_back(overlay->arg, &reload->err) &&
             overlay->load_again(overlay->arg, &config, &reload->err));
    return false;
}

static void commit_all(struct reload *reload)
{
    /* The extra count keeps the reload from ending while this loop runs. */
    reload->committing = reload->count + 1;
    for (size_t i = 0; i < reload->count; i++) {
        const struct reload_participant *participant = &reload->participants[i];
        reload->commits[i] =
            (struct reload_commit){ .reload = reload,
                                    .config = reload->next,
                                    .done = { .run = one_committed, .arg = reload } };
        if (participant->commit)
            participant->commit(participant->arg, reload->prepared[i], &reload->commits[i]);
        else
            reload->committing--;
    }
    one_committed(reload);
}

/* Assigns the waiting requests to the current reload. The caller holds the lock. */
static void collect_requests(struct reload *reload)
{
    reload->serving = reload->requests;
    reload->serving_count = reload->requests_count;
    reload->requests = NULL;
    reload->requests_count = 0;
}

static void begin_reload(void *arg)
{
    struct reload *reload = arg;
    struct config *config = NULL;
    if (reload->stopped)
        return;

    mutex_lock(&reload->lock);
    reload->queued = false;
    reload->wanted = false;
    reload->running = true;
    collect_requests(reload);
    mutex_unlock(&reload->lock);

    reload->err = (struct err){ 0 };
    if (!reload->options.is_silent)
        log_info("Loading configuration file", LOG_STR("component", STR("configuration")),
                 LOG_STR("file", reload->options.path));
    if (!reload->options.load(reload->options.arg, &config, &reload->err))
        reject_config(reload, "Loading configuration file failed");
    else if (!prepare_with_overlay(reload, config))
        reject_config(reload, "Failed to apply the new configuration");
    else
        commit_all(reload);
}

bool reload_is_idle(const struct reload *reload)
{
    return reload->config && !reload->running && !reload->stopped;
}

void reload_refresh(struct reload *reload)
{
    ASSERT(reload_is_idle(reload));
    mutex_lock(&reload->lock);
    reload->running = !reload->queued;
    mutex_unlock(&reload->lock);
    if (!reload->running)
        return;

    struct config *config = NULL;
    reload->is_refresh = true;
    reload->err = (struct err){ 0 };
    if (reload->overlay.load_again(reload->overlay.arg, &config, &reload->err) &&
        prepare_with_overlay(reload, config))
        commit_all(reload);
    else
        finish_reload(reload, /*ok=*/false);
}

bool reload_is_refresh(const struct reload *reload)
{
    return reload->is_refresh;
}

bool reload_first(struct reload *reload, struct config *config, struct err *err)
{
    reload->running = true;
    reload->first = true;
    if (!prepare_with_overlay(reload, config)) {
        *err = reload->err;
        reload->running = false;
        return false;
    }

    commit_all(reload);

    /* all_committed() clears `first` and stops the loop. It may have run already. */
    if (reload->first)
        loop_run(reload->options.loop);
    return true;
}

void reload_request(struct reload *reload, struct api_op *request)
{
    mutex_lock(&reload->lock);
    const bool stopped = reload->stopped;
    if (request && !stopped) {
        reload->requests = mem_realloc_array(reload->requests, reload->requests_count + 1,
                                             sizeof(struct api_op *));
        reload->requests[reload->requests_count++] = request;
    }
    reload->wanted = !stopped;
    mutex_unlock(&reload->lock);

    if (request && stopped) {
        request->ok = err_set(&request->err, ERR_UNAVAILABLE, STOPPED);
        request->done(request);
    }
    schedule_reload(reload);
}

const struct config *reload_config(struct reload *reload)
{
    mutex_lock(&reload->lock);
    const struct config *config = config_retain(reload->config);
    mutex_unlock(&reload->lock);
    return config;
}

bool reload_external_labels(struct reload *reload, struct arena *a, struct labels *out)
{
    const struct config *config = reload_config(reload);
    *out = config ? labels_copy(a, config->external_labels) : (struct labels){ 0 };
    config_release(config);
    return config != NULL;
}

struct reload *reload_new(const struct reload_options *options)
{
    struct reload *reload = MEM_NEW(struct reload);
    reload->options = *options;
    mutex_init(&reload->lock);
    reload->begin_call = (struct loop_call){ .run = begin_reload, .arg = reload };
    return reload;
}

void reload_add(struct reload *reload, const struct reload_participant *participant)
{
    ASSERT(reload->count < PARTICIPANTS_MAX);
    ASSERT(!reload->config);
    reload->participants[reload->count++] = *participant;
}

void reload_set_overlay(struct reload *reload, const struct reload_overlay *overlay)
{
    ASSERT(!reload->config);
    reload->overlay = *overlay;
}

void reload_stop(struct reload *reload)
{
    if (!reload)
        return;

    /* Fail the requests of the reload in progress, and then those that wait for the next one. */
    err_set(&reload->err, ERR_UNAVAILABLE, STOPPED);
    complete_requests(reload, /*ok=*/false);
    mutex_lock(&reload->lock);
    reload->stopped = true;
    collect_requests(reload);
    mutex_unlock(&reload->lock);
    complete_requests(reload, /*ok=*/false);
}

void reload_free(struct reload *reload)
{
    if (!reload)
        return;
    reload_stop(reload);
    config_release(reload->next);
    config_release(reload->config);
    mutex_deinit(&reload->lock);
    mem_free(reload);
}
