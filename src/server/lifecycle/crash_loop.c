/* Crash loop detection.
 *
 * The file tocsin.life has 13 bytes, in big-endian order: the stage (1 byte), the number of
 * consecutive crashes (4) and the host's count of OOM kills (8). It is locked so that a second
 * process in the same directory leaves it alone. It is never synced, because a failure of the host
 * is not a crash of the process. A clean shutdown removes it. */
#include "server/lifecycle/crash_loop.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/crash.h"
#include "io/os/process_metrics.h"
#include "server/lifecycle/load_shedding.h"

enum { AT_STAGE = 0, AT_CRASHES = 1, AT_OOM_KILLS = 5, STATE_BYTES = 13 };

struct load_control_stats {
    struct gauge safe_mode;
};

struct load_control {
    const struct process *process;

    /* Other threads also read their decisions from these gauges. */
    struct load_control_stats stats;
    atomic_bool rules_paused;

    struct buf path;
    struct fs_file *file; /* NULL if crashes are not counted. */
    struct server_run_state state;
    struct startup_policy policy;
    struct loop_timer resume_rules_timer, safe_mode_timer, reset_timer;
};

static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct load_control_stats, safe_mode, "tocsin_safe_mode",
           "1 while the server runs in safe mode after consecutive crashes."),
};

const char *load_control_query_error(const struct load_control *p)
{
    if (p && gauge_get(&p->stats.safe_mode) > 0)
        return "safe mode: the server crashed repeatedly and rejects queries for several minutes "
               "or until a reload";
    return NULL;
}

bool load_control_rules_paused(const struct load_control *p)
{
    return p && atomic_load(&p->rules_paused);
}

/* ---- crashes ---- */

static bool write_state(struct load_control *p, const uint8_t *bytes, size_t n)
{
    struct err ignored; /* Other modules report a full disk. */
    return p->file && p->process->fs->write(p->process->fs, p->file, 0, bytes, n, &ignored);
}

static void save(struct load_control *p)
{
    uint8_t bytes[STATE_BYTES] = { [AT_STAGE] = (uint8_t)p->state.stage };
    put_be32(bytes + AT_CRASHES, p->state.crashes);
    put_be64(bytes + AT_OOM_KILLS, p->state.oom_kills);
    write_state(p, bytes, sizeof bytes);
}

/* Marks the run as crashed. Called from the crash handler. */
static void on_crash(void *arg)
{
    write_state(arg, &(const uint8_t){ RUN_STAGE_CRASHED }, 1);
}

/* Opens and locks the state file, and returns the previous run's state. It is zero if there is
 * none. */
static struct server_run_state open_state_file(struct load_control *p)
{
    struct fs *fs = p->process->fs;
    struct fs_file *f;
    struct err ignored; /* The TSDB will encounter and report the same error. */
    uint8_t bytes[STATE_BYTES] = { 0 };
    size_t got;

    buf_printf(&p->path, "%.*s/tocsin.life", STR_ARG(p->process->options->tsdb_path));
    if (fs->open(fs, buf_view(&p->path), FS_READ | FS_WRITE | FS_CREATE, &f, &ignored)) {
        if (fs->lock(fs, f, &ignored) && fs->read(fs, f, 0, bytes, sizeof bytes, &got, &ignored))
            p->file = f;
        else
            fs->close(fs, f);
    }
    return (struct server_run_state){ (enum server_run_stage)bytes[AT_STAGE],
                                      get_be32(bytes + AT_CRASHES),
                                      get_be64(bytes + AT_OOM_KILLS) };
}

static void resume_rules(void *arg)
{
    struct load_control *p = arg;
    atomic_store(&p->rules_paused, false);
}

static void end_safe_mode(void *arg)
{
    struct load_control *p = arg;
    if (gauge_get(&p->stats.safe_mode) > 0)
        log_info("Safe mode has ended");
    resume_rules(p);
    gauge_set(&p->stats.safe_mode, 0);
}

static void reset_crash_count(void *arg)
{
    struct load_control *p = arg;
    p->state.crashes = 0;
    save(p);
}

/* ---- life cycle ---- */

/* The first configuration starts the timers that end safe mode. Any later one ends it immediately.
 */
static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct load_control *p = arg;
    (void)prepared;
    if (p->state.stage == RUN_STAGE_RUNNING || p->policy.queries_ms == 0) {
        end_safe_mode(p);
    } else {
        loop_timer_in(p->process->loop, &p->resume_rules_timer, p->policy.rules_ms);
        loop_timer_in(p->process->loop, &p->safe_mode_timer, p->policy.queries_ms);
    }

    if (p->state.stage == RUN_STAGE_STARTING) {
        p->state.stage = RUN_STAGE_RUNNING;
        save(p);
        loop_timer_in(p->process->loop, &p->reset_timer, SAFE_MODE_RESET_MS);
    }
    reload_committed(rc);
}

struct load_control *load_control_new(const struct process *process)
{
    struct load_control *p = MEM_NEW(struct load_control);
    p->process = process;

    p->resume_rules_timer = (struct loop_timer){ .fire = resume_rules, .arg = p };
    p->safe_mode_timer = (struct loop_timer){ .fire = end_safe_mode, .arg = p };
    p->reset_timer = (struct loop_timer){ .fire = reset_crash_count, .arg = p };
    metric_registry_add(process->registry, metrics, ARRAY_LEN(metrics), &p->stats, NULL, NULL);
    reload_add(process->reload, &(const struct reload_participant){ .arg = p, .commit = commit });

    const struct server_run_state last = open_state_file(p);
    uint64_t oom_kills = machine_oom_kills();
    p->policy = startup_policy_choose(&last, oom_kills);
    p->state = (struct server_run_state){ RUN_STAGE_STARTING, p->policy.crashes, oom_kills };
    save(p);
    crash_watch(on_crash, p);

    if (p->policy.crashes >= SAFE_MODE_CRASHES) {
        gauge_set(&p->stats.safe_mode, 1);
        atomic_store(&p->rules_paused, p->policy.rules_ms > 0);
        log_error("Starting in safe mode: rules and queries are paused during WAL replay and for "
                  "the given times afterwards, or until a reload",
                  LOG_INT("deaths", p->policy.crashes), LOG_CSTR("last", p->policy.cause),
                  LOG_INT("rules_seconds", p->policy.rules_ms / 1000),
                  LOG_INT("queries_seconds", p->policy.queries_ms / 1000));
    }
    return p;
}

void load_control_free(struct load_control *p)
{
    struct err err;
    if (!p)
        return;
    crash_unwatch();
    struct loop_timer *timers[] = { &p->resume_rules_timer, &p->safe_mode_timer, &p->reset_timer };
    for (size_t i = 0; i < ARRAY_LEN(timers); i++)
        loop_timer_stop(p->process->loop, timers[i]);

    if (p->file) {
        if (!p->process->fs->remove(p->process->fs, buf_view(&p->path), &err))
            log_debug("Failed to remove the crash counter file", LOG_ERR(&err));
        p->process->fs->close(p->process->fs, p->file);
    }
    buf_deinit(&p->path);
    mem_free(p);
}
