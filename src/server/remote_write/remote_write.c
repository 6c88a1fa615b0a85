/* The sender's loop ends when all that can be sent is sent, or when the flush deadline has come. */
#include "server/remote_write/remote_write.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/os/loop_thread.h"
#include "longterm/remote/sender_io.h"

struct remote_sending {
    const struct process *process;
    struct tsdb *db;
    struct buf dir;
    struct loop *loop;
    struct loop_thread thread;
    struct remote_sender *sender;
    struct lock lock; /* guards pools. Rank: 1, held while targets are read */
    struct scrape_pools *pools;
    struct tail_place
        since; /* where the log ended when the last configuration was prepared: new entries begin there */

    struct reload_commit *commit;
    struct loop_call apply_call, flush_call;
};

/* ---- what the sender asks for ---- */

static bool open_tail(void *arg, const struct tail_place *from, struct tail **out, struct err *err)
{
    return tsdb_tail_open(((struct remote_sending *)arg)->db, from, out, err);
}

static struct tail_place log_end(void *arg)
{
    return ((struct remote_sending *)arg)->since;
}

static void need_log(void *arg, const struct tail_place *v, size_t n)
{
    tsdb_need_log(((struct remote_sending *)arg)->db, v, n);
}

struct visit {
    remote_family_visit *visit;
    void *arg;
};

static void family(void *arg, const struct target_metadata *m)
{
    const struct visit *v = arg;
    v->visit(v->arg, m->family, m->type, m->help, m->unit);
}

static void pool(void *arg, const struct scrape_pool_view *p)
{
    for (size_t i = 0; i < p->active_count; i++)
        target_metadata_read(p->active[i].target, STR_EMPTY, family, arg);
}

static void families(void *arg, remote_family_visit *visit, void *visit_arg)
{
    struct remote_sending *r = arg;
    struct visit v = { visit, visit_arg };
    lock_take(&r->lock);
    if (r->pools)
        scrape_pools_read(r->pools, pool, &v);
    lock_give(&r->lock);
}

void remote_sending_targets(struct remote_sending *r, struct scrape_pools *pools)
{
    lock_take(&r->lock);
    r->pools = pools;
    lock_give(&r->lock);
}

static void committed(void *arg, const struct tsdb_commit *c)
{
    struct remote_sending *r = arg;
    remote_sender_committed(r->sender, c->floats, c->histograms, c->exemplars, c->maxt);
}

/* ---- configurations ---- */

static void apply(void *arg)
{
    struct remote_sending *r = arg;
    const struct config *c = r->commit->config;
    remote_sender_apply(r->sender, c->prometheus.remote_write, c->prometheus.remote_write_count,
                        c->global.prometheus.external, (void *)(uintptr_t)c);
    reload_committed(r->commit);
}

static bool check(const struct config *c, struct err *err)
{
    return remote_sender_check(c->prometheus.remote_write, c->prometheus.remote_write_count, err);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct remote_sending *r = arg;
    (void)prepared;
    r->commit = rc;
    r->since = tsdb_tail_end(r->db); /* before anybody scrapes by the new configuration */
    loop_post(r->loop, &r->apply_call);
}

/* ---- life ---- */

static void flush(void *sender)
{
    remote_sender_flush(sender);
}

static bool is_through(void *sender)
{
    return remote_sender_is_through(sender);
}

bool remote_sending_start(const struct process *p, struct tsdb *db, struct remote_sending **out,
                          struct err *err)
{
    struct remote_sending *r = MEM_NEW(struct remote_sending);
    r->process = p;
    r->db = db;
    buf_printf(&r->dir, "%.*s/remote_write", STR_ARG(p->options->tsdb_path));
    lock_init(&r->lock);
    r->loop = loop_new_timed("remote");
    r->apply_call = (struct loop_call){ .run = apply, .arg = r };
    const struct remote_sender_options sender = {
        .loop = r->loop,
        .fs = p->fs,
        .dir = buf_view(&r->dir),
        .user_agent = STR("Prometheus/" VERSION_OF_PROMETHEUS),
        .registry = p->registry,
        .open_tail = open_tail,
        .log_end = log_end,
        .need_log = need_log,
        .families = families,
        .arg = r,
        .retain = config_owner_retain,
        .release = config_owner_release,
    };
    r->sender = remote_sender_new(&sender);
    tsdb_on_commit(db, committed, r);
    reload_add(p->reload,
               &(struct reload_participant){ .arg = r, .check = check, .commit = commit });
    *out = r;
    return loop_thread_start(&r->thread, "remote", r->loop, err);
}

void remote_sending_stop(struct remote_sending *r)
{
    if (!r)
        return;
    r->flush_call = (struct loop_call){ .run = flush, .arg = r->sender };
    loop_post(r->loop, &r->flush_call);
    loop_thread_drain(&r->thread, r->process->options->remote_flush_deadline_ms, is_through,
                      r->sender);
    tsdb_on_commit(r->db, NULL, NULL);
    remote_sender_free(r->sender);
    loop_free(r->loop);
    lock_deinit(&r->lock);
    buf_deinit(&r->dir);
    mem_free(r);
}
