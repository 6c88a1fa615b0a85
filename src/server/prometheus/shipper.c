/* One thread does both, uploads first: what is shipped here is what only the bucket will have. */
#include "server/prometheus/shipper.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/loop.h"
#include "io/os/loop_thread.h"
#include "io/os/parallel.h"
#include "longterm/objstore/objstore_config.h"
#include "longterm/shipper/shipper.h"
#include "longterm/store_gateway/bucketstore.h"
#include "tsdb/block/file.h"

#define READS_AT_ONCE 16 /* a bucket may have the blocks of hundreds of servers */
#define SHIP_EVERY_MS 30000
#define LOOK_EVERY_MS ((int64_t)15 * 60 * 1000) /* through the bucket */

struct shipping {
    const struct process *process;
    struct objstore *objstore; /* NULL, as all that follows: no bucket */
    struct shipper *shipper;
    struct bucket_store *store;
    wall_ms looked;      /* 0: not since the last upload */
    _Atomic bool unseen; /* there may be uploads that queries would not find in the bucket yet */
    struct loop *loop;
    struct loop_timer next;
    struct loop_thread thread;
};

bool shipping_holds(void *shipping, const struct ulid *u, int level, enum tsdb_end how)
{
    struct shipping *s = shipping;
    struct str list = s->process->options->tsdb_delay_compact_file;
    if (s->shipper)
        return shipper_needs(s->shipper, u) ||
               (how == TSDB_DROPPED &&
                (shipper_is_stuck(s->shipper, u) || atomic_load(&s->unseen)));
    return how == TSDB_MERGED && level <= 1 && list.n &&
           shipper_list_lacks(s->process->fs, list, u);
}

bool shipping_source(struct shipping *s, struct store_source *out)
{
    if (s->store)
        *out = bucket_store_source(s->store);
    return s->store != NULL;
}

/* ---- the thread ---- */

static void look_through(struct shipping *s)
{
    wall_ms now = clock_wall_ms();
    struct err err;
    if (s->looked && now - s->looked < LOOK_EVERY_MS)
        return;
    if (bucket_store_sync(s->store, now, &err))
        s->looked = now;
    else if (err.code != ERR_CANCELLED)
        log_warn("The blocks of the bucket cannot be listed; it is tried again", LOG_ERR(&err));
}

static void round_of_uploads(void *arg)
{
    struct shipping *s = arg;
    struct err err;
    bool more = false;
    const struct config *c = reload_config(s->process->reload);
    const bool unseen = atomic_exchange(&s->unseen, true);
    if (c &&
        !shipper_round(s->shipper, c->global.prometheus.external, clock_wall_ms(), &more, &err) &&
        err.code != ERR_CANCELLED)
        log_warn("Shipping blocks failed; it is tried again", LOG_ERR(&err));
    if (more)
        s->looked = 0;
    else if (c)
        look_through(s);
    atomic_store(&s->unseen, more || (unseen && !s->looked));
    loop_timer_in(s->loop, &s->next, more ? 0 : c ? SHIP_EVERY_MS : 1000);
    config_release(c);
}

/* ---- configuration ---- */

static bool check_labels(const struct config *c, struct err *err)
{
    return c->global.prometheus.external.n > 0 ||
           err_set(err, ERR_INVALID,
                   "global.external_labels: blocks in a bucket need labels that say whose samples "
                   "they are, and there are none");
}

bool shipping_read(const struct options *o, const struct config *c, struct fs *fs,
                   struct objstore **out, struct err *err)
{
    struct buf yaml = { 0 };
    *out = NULL;
    if (o->objstore_config.n == 0 && o->objstore_config_file.n == 0)
        return true;
    if (o->objstore_config.n && o->objstore_config_file.n)
        return err_set(err, ERR_INVALID,
                       "both --objstore.config and --objstore.config-file are given");
    buf_str(&yaml, o->objstore_config);
    if (!o->objstore_config_file.n ||
        fs_read_file(fs, o->objstore_config_file, CONFIG_BYTES_MAX, &yaml, err))
        *out = objstore_open(buf_view(&yaml), env_get, fs, STR("tocsin/" TOCSIN_VERSION), err);
    buf_deinit(&yaml);
    return *out ? !c || check_labels(c, err) : err_wrap(err, "--objstore.config");
}

static void read_many(void *arg, size_t n, void (*one)(void *job, size_t i), void *job)
{
    (void)arg;
    parallel_run("bucket", n / 4 < READS_AT_ONCE ? n / 4 : READS_AT_ONCE, n, one, job);
}

static bool open_store(struct shipping *s, struct err *err)
{
    struct path folder = { 0 };
    struct str at =
        path_set(&folder, "%.*s/thanos/bucket", STR_ARG(s->process->options->tsdb_path));
    const struct bucket_store_options store = {
        .bucket = objstore_bucket(s->objstore),
        .fs = s->process->fs,
        .folder = at,
        .parallel = read_many,
        .registry = s->process->registry,
        .filter = { .maxt = INT64_MAX, .mint = INT64_MIN, .deletion_delay_s = 24 * 3600 }
    };
    bool ok = fs_mkdir_all(s->process->fs, at, err);
    if (ok)
        s->store = bucket_store_new(&store);
    path_deinit(&folder);
    return ok;
}

/* ---- life ---- */

bool shipping_open(const struct process *p, struct shipping **out, struct err *err)
{
    struct shipping *s = MEM_NEW(struct shipping);
    s->process = p;
    *out = s;
    if (!shipping_read(p->options, NULL, p->fs, &s->objstore, err))
        return false;
    if (!s->objstore)
        return true;
    bucket_register_metrics(objstore_bucket(s->objstore), p->registry, objstore_name(s->objstore));
    if (!open_store(s, err))
        return false;
    const struct shipper_options ship = { .fs = p->fs,
                                          .dir = p->options->tsdb_path,
                                          .bucket = objstore_bucket(s->objstore),
                                          .source = STR("sidecar"),
                                          .compacted = true,
                                          .registry = p->registry };
    s->shipper = shipper_new(&ship);
    reload_add(p->reload, &(struct reload_participant){ .check = check_labels });
    return true;
}

bool shipping_start(struct shipping *s, struct err *err)
{
    if (!s->shipper)
        return true;
    s->loop = loop_new("ship");
    s->next = (struct loop_timer){ .fire = round_of_uploads, .arg = s };
    loop_timer_in(s->loop, &s->next, 0);
    return loop_thread_start(&s->thread, "ship", s->loop, err);
}

void shipping_stop(struct shipping *s)
{
    if (!s || !s->loop)
        return;
    bucket_stop(objstore_bucket(s->objstore));
    loop_thread_stop(&s->thread);
}

void shipping_free(struct shipping *s)
{
    if (!s)
        return;
    loop_free(s->loop);
    shipper_free(s->shipper);
    bucket_store_free(s->store);
    objstore_free(s->objstore);
    mem_free(s);
}
