/* tocsin.life has 13 bytes: the stage, the deaths and the machine's kills for memory (struct life), big-endian. It is locked, so that a
 * second process on the folder leaves it alone, and never synced: the death of the machine is none of the process. */
#include "server/lifecycle/crash_loop.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/crash.h"
#include "io/os/process_metrics.h"
#include "server/lifecycle/load_shedding.h"

#include <malloc.h>

#define LOOK_EVERY_MS 100
#define TRIM_EVERY_MS 5000

enum { AT_STAGE = 0, AT_DEATHS = 1, AT_OOM_KILLS = 5, LIFE_BYTES = 13 };

struct protection_stats {
    struct gauge shedding, protective;
};

struct protection {
    const struct process *process;
    struct tsdb *const *db;
    struct protection_stats stats; /* what other threads go by, too */
    atomic_bool holds_rules;

    struct shedding shedding;
    mono_ms trimmed_at;

    struct buf path;
    struct fs_file *file; /* NULL: deaths are not counted */
    struct life life;
    struct rebirth birth;
    struct loop_timer look, rules_back, all_back, forget;
};

static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct protection_stats, shedding, "tocsin_memory_shedding",
           "Load shedding level under --memory.limit: 0 is normal, 1 rejects queries, 2 also "
           "rejects new series."),
    METRIC(GAUGE, struct protection_stats, protective, "tocsin_protective_mode",
           "1 while the server runs in safe mode after consecutive crashes."),
};

const char *protection_refuses_queries(const struct protection *p)
{
    if (p && gauge_get(&p->stats.protective) > 0)
        return "protective mode: the server died several times in a row, and answers no queries "
               "for some minutes or until a reload";
    return p && gauge_get(&p->stats.shedding) > 0
               ? "the server is close to its --memory.limit and answers no queries"
               : NULL;
}

bool protection_holds_rules(const struct protection *p)
{
    return p && atomic_load(&p->holds_rules);
}

/* ---- memory ---- */

static void look(void *arg)
{
    static const char *const says[] = {
        [SHED_NOTHING] = "There is memory again: nothing is refused",
        [SHED_QUERIES] = "Memory is short: queries are refused; rules and alerts go on",
        [SHED_SERIES] =
            "Memory is short: queries and new series are refused; rules and alerts go on",
    };
    struct protection *p = arg;
    mono_ms now = clock_mono();
    if (p->shedding.level != SHED_NOTHING && now.ms - p->trimmed_at.ms >= TRIM_EVERY_MS) {
        malloc_trim(0); /* else what was freed counts on */
        p->trimmed_at = now;
        atomic_store(p->process->wants_memory, true);
    }
    uint64_t used = process_own_memory_bytes();
    if (!shedding_step(&p->shedding, now, used, tsdb_vacant_bytes(*p->db)))
        return;
    enum shed_level level = p->shedding.level;
    log_warn(says[level], LOG_INT("used_bytes", used),
             LOG_INT("limit_bytes", p->shedding.limit_bytes));
    tsdb_cap_series(*p->db, level == SHED_SERIES);
    gauge_set(&p->stats.shedding, level);
}

/* ---- deaths ---- */

static bool store(struct protection *p, const uint8_t *bytes, size_t n)
{
    struct err ignored; /* a full disk is told by others */
    return p->file && p->process->fs->write(p->process->fs, p->file, 0, bytes, n, &ignored);
}

static void save(struct protection *p)
{
    uint8_t bytes[LIFE_BYTES] = { [AT_STAGE] = (uint8_t)p->life.stage };
    put_be32(bytes + AT_DEATHS, p->life.deaths);
    put_be64(bytes + AT_OOM_KILLS, p->life.oom_kills);
    store(p, bytes, sizeof bytes);
}

static void crashed(void *arg)
{
    store(arg, &(const uint8_t){ LIFE_CRASHED }, 1);
}

static struct life open_life(struct protection *p)
{
    struct fs *fs = p->process->fs;
    struct fs_file *f;
    struct err ignored; /* the store will meet the same */
    uint8_t bytes[LIFE_BYTES] = { 0 };
    size_t got;
    buf_printf(&p->path, "%.*s/tocsin.life", STR_ARG(p->process->options->tsdb_path));
    if (fs->open(fs, buf_view(&p->path), FS_READ | FS_WRITE | FS_CREATE, &f, &ignored)) {
        if (fs->lock(fs, f, &ignored) && fs->read(fs, f, 0, bytes, sizeof bytes, &got, &ignored))
            p->file = f;
        else
            fs->close(fs, f);
    }
    return (struct life){ (enum life_stage)bytes[AT_STAGE], get_be32(bytes + AT_DEATHS),
                          get_be64(bytes + AT_OOM_KILLS) };
}

static void rules_back(void *arg)
{
    struct protection *p = arg;
    atomic_store(&p->holds_rules, false);
}

static void all_back(void *arg)
{
    struct protection *p = arg;
    if (gauge_get(&p->stats.protective) > 0)
        log_info("Protective mode has ended");
    rules_back(p);
    gauge_set(&p->stats.protective, 0);
}

static void forget(void *arg)
{
    struct protection *p = arg;
    p->life.deaths = 0;
    save(p);
}

/* ---- life ---- */

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct protection *p = arg;
    (void)prepared;
    if (p->life.stage == LIFE_RUNNING || p->birth.queries_ms == 0) {
        all_back(p);
    } else {
        loop_timer_in(p->process->loop, &p->rules_back, p->birth.rules_ms);
        loop_timer_in(p->process->loop, &p->all_back, p->birth.queries_ms);
    }
    if (p->life.stage == LIFE_STARTING) {
        p->life.stage = LIFE_RUNNING;
        save(p);
        loop_timer_in(p->process->loop, &p->forget, PROTECT_FORGET_MS);
        if (p->shedding.limit_bytes)
            loop_timer_every(p->process->loop, &p->look, LOOK_EVERY_MS);
    }
    reload_committed(rc);
}

struct protection *protection_new(const struct process *process, uint64_t limit_bytes,
                                  struct tsdb *const *db)
{
    struct protection *p = MEM_NEW(struct protection);
    p->process = process;
    p->db = db;
    p->shedding.limit_bytes = limit_bytes;
    p->look = (struct loop_timer){ .fire = look, .arg = p };
    p->rules_back = (struct loop_timer){ .fire = rules_back, .arg = p };
    p->all_back = (struct loop_timer){ .fire = all_back, .arg = p };
    p->forget = (struct loop_timer){ .fire = forget, .arg = p };
    metric_registry_add(process->registry, metrics, ARRAY_LEN(metrics), &p->stats, NULL, NULL);
    reload_add(process->reload, &(const struct reload_participant){ .arg = p, .commit = commit });

    const struct life last = open_life(p);
    uint64_t oom_kills = machine_oom_kills();
    p->birth = rebirth_after(&last, oom_kills);
    p->life = (struct life){ LIFE_STARTING, p->birth.deaths, oom_kills };
    save(p);
    crash_watch(crashed, p);
    if (p->birth.deaths >= PROTECT_DEATHS) {
        gauge_set(&p->stats.protective, 1);
        atomic_store(&p->holds_rules, p->birth.rules_ms > 0);
        log_error("Starting in protective mode: no rules and no queries until the log is read, and "
                  "for these times after it; a reload ends that",
                  LOG_INT("deaths", p->birth.deaths), LOG_CSTR("last", p->birth.cause),
                  LOG_INT("rules_seconds", p->birth.rules_ms / 1000),
                  LOG_INT("queries_seconds", p->birth.queries_ms / 1000));
    }
    return p;
}

void protection_free(struct protection *p)
{
    struct err err;
    if (!p)
        return;
    crash_unwatch();
    struct loop_timer *timers[] = { &p->look, &p->rules_back, &p->all_back, &p->forget };
    for (size_t i = 0; i < ARRAY_LEN(timers); i++)
        loop_timer_stop(p->process->loop, timers[i]);
    if (p->file) {
        if (!p->process->fs->remove(p->process->fs, buf_view(&p->path), &err))
            log_debug("The count of deaths cannot be removed", LOG_ERR(&err));
        p->process->fs->close(p->process->fs, p->file);
    }
    buf_deinit(&p->path);
    mem_free(p);
}
