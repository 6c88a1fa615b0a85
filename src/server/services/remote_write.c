/* Connects the remote write sender to the WAL, the scrape metadata and configuration reloads. At
 * shutdown, the sender's loop ends when everything has been sent or the flush deadline has passed.
 */
#include "server/services/remote_write.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/os/loop_thread.h"
#include "longterm/remote/sender_io.h"

struct remote_write_service {
    int64_t flush_deadline_ms;
    struct tsdb *db;
    struct buf dir;
    struct loop *loop;
    struct loop_thread thread;
    struct remote_sender *sender;
    struct mutex lock; /* Protects `pools` and is held while targets are read. Rank: 1. */
    struct scrape_pools *pools;

    /* The end of the WAL when the last configuration was committed. New endpoints start reading
     * there. */
    struct tail_position since;

    struct reload_commit *commit;
    struct loop_call apply_call, flush_call;
};

/* ---- callbacks of the sender ---- */

static bool open_tail(void *arg, const struct tail_position *from, struct tail **out,
                      struct err *err)
{
    return tsdb_tail_open(((struct remote_write_service *)arg)->db, from, out, err);
}

static struct tail_position wal_start_position(void *arg)
{
    return ((struct remote_write_service *)arg)->since;
}

static void retain_wal(void *arg, const struct tail_position *v, size_t n)
{
    tsdb_set_tail_positions(((struct remote_write_service *)arg)->db, v, n);
}

struct visit {
    remote_family_visit *visit;
    void *arg;
};

static void visit_metadata(void *arg, const struct target_metadata *m)
{
    const struct visit *v = arg;
    v->visit(v->arg, m->family, m->type, m->help, m->unit);
}

static void visit_pool(void *arg, const struct scrape_pool_view *p)
{
    for (size_t i = 0; i < p->active_count; i++)
        scrape_target_metadata_read(p->active[i].target, STR_EMPTY, visit_metadata, arg);
}

static void list_metadata(void *arg, remote_family_visit *visit, void *visit_arg)
{
    struct remote_write_service *r = arg;
    struct visit v = { visit, visit_arg };
    mutex_lock(&r->lock);
    if (r->pools)
        scrape_pools_read(r->pools, visit_pool, &v);
    mutex_unlock(&r->lock);
}

void remote_write_set_scrape_pools(struct remote_write_service *r, struct scrape_pools *pools)
{
    mutex_lock(&r->lock);
    r->pools = pools;
    mutex_unlock(&r->lock);
}

static void committed(void *arg, const struct tsdb_commit *c)
{
    struct remote_write_service *r = arg;
    remote_sender_committed(r->sender, c->floats, c->histograms, c->exemplars, c->maxt);
}

/* ---- configurations ---- */

static void apply(void *arg)
{
    struct remote_write_service *r = arg;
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
    struct remote_write_service *r = arg;
    (void)prepared;
    r->commit = rc;

    /* Record the position before any scrape under the new configuration. */
    r->since = tsdb_tail_end(r->db);
    loop_post(r->loop, &r->apply_call);
}

/* ---- life cycle ---- */

static void flush(void *sender)
{
    remote_sender_flush(sender);
}

static bool is_drained(void *sender)
{
    return remote_sender_is_drained(sender);
}

bool remote_write_start(const struct remote_write_options *options,
                        struct remote_write_service **out, struct err *err)
{
    struct remote_write_service *r = MEM_NEW(struct remote_write_service);
    r->flush_deadline_ms = options->flush_deadline_ms;
    r->db = options->db;
    buf_printf(&r->dir, "%.*s/remote_write", STR_ARG(options->tsdb_dir));
    mutex_init(&r->lock);
    r->loop = loop_new_timed("remote");
    r->apply_call = (struct loop_call){ .run = apply, .arg = r };

    const struct remote_sender_options sender = {
        .loop = r->loop,
        .fs = options->fs,
        .dir = buf_view(&r->dir),
        .user_agent = STR("Prometheus/" VERSION_OF_PROMETHEUS),
        .registry = options->registry,
        .open_tail = open_tail,
        .log_end = wal_start_position,
        .need_log = retain_wal,
        .families = list_metadata,
        .arg = r,
        .retain = config_owner_retain,
        .release = config_owner_release,
    };
    r->sender = remote_sender_new(&sender);

    tsdb_on_commit(r->db, committed, r);
    reload_add(options->reload,
               &(struct reload_participant){ .arg = r, .check = check, .commit = commit });
    *out = r;
    return loop_thread_start(&r->thread, "remote", r->loop, err);
}

void remote_write_stop(struct remote_write_service *r)
{
    if (!r)
        return;
    r->flush_call = (struct loop_call){ .run = flush, .arg = r->sender };
    loop_post(r->loop, &r->flush_call);
    loop_thread_drain(&r->thread, r->flush_deadline_ms, is_drained, r->sender);

    tsdb_on_commit(r->db, NULL, NULL);
    remote_sender_free(r->sender);
    loop_free(r->loop);
    mutex_deinit(&r->lock);
    buf_deinit(&r->dir);
    mem_free(r);
}
