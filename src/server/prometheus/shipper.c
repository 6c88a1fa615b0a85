/* One thread uploads blocks and then lists the bucket. Uploads come first, because the bucket will
 * eventually hold the only copy of those blocks. */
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

/* Reads are parallel, because a bucket may hold the blocks of hundreds of servers. */
#define READS_AT_ONCE      16
#define UPLOAD_INTERVAL_MS 30000

/* The interval for listing the bucket. */
#define SYNC_INTERVAL_MS ((int64_t)15 * 60 * 1000)

struct shipper_service {
    const struct process *process;

    /* This and the following pointers are NULL if there is no bucket. */
    struct objstore *objstore;
    struct shipper *shipper;
    struct bucket_store *store;

    /* The time of the last listing, or 0 if there has been none since the last upload. */
    wall_ms looked;
    _Atomic bool unseen; /* Some uploaded blocks may not be visible to queries yet. */
    struct loop *loop;
    struct loop_timer next;
    struct loop_thread thread;
};

bool shipper_service_holds_block(void *shipping, const struct ulid *u, int level, enum tsdb_end how)
{
    struct shipper_service *s = shipping;
    struct str list = s->process->options->tsdb_delay_compact_file;
    if (s->shipper)
        return shipper_needs(s->shipper, u) ||
               (how == TSDB_DROPPED &&
                (shipper_is_stuck(s->shipper, u) || atomic_load(&s->unseen)));
    return how == TSDB_MERGED && level <= 1 && list.n &&
           shipper_list_lacks(s->process->fs, list, u);
}

bool shipper_service_source(struct shipper_service *s, struct store_source *out)
{
    if (s->store)
        *out = bucket_store_source(s->store);
    return s->store != NULL;
}

/* ---- the thread ---- */

static void sync_bucket(struct shipper_service *s)
{
    wall_ms now = clock_wall_ms();
    struct err err;
    if (s->looked && now - s->looked < SYNC_INTERVAL_MS)
        return;
    if (bucket_store_sync(s->store, now, &err))
        s->looked = now;
    else if (err.code != ERR_CANCELLED)
        log_warn("Failed to list blocks in bucket, retrying", LOG_ERR(&err));
}

static void upload_and_sync(void *arg)
{
    struct shipper_service *s = arg;
    struct err err;
    bool more = false;
    const struct config *c = reload_config(s->process->reload);
    const bool unseen = atomic_exchange(&s->unseen, true);

    if (c &&
        !shipper_round(s->shipper, c->global.prometheus.external, clock_wall_ms(), &more, &err) &&
        err.code != ERR_CANCELLED)
        log_warn("Failed to upload blocks, retrying", LOG_ERR(&err));
    if (more)
        s->looked = 0;
    else if (c)
        sync_bucket(s);

    atomic_store(&s->unseen, more || (unseen && !s->looked));
    loop_timer_in(s->loop, &s->next, more ? 0 : c ? UPLOAD_INTERVAL_MS : 1000);
    config_release(c);
}

/* ---- configuration ---- */

static bool check_labels(const struct config *c, struct err *err)
{
    return c->global.prometheus.external.n > 0 ||
           err_set(err, ERR_INVALID,
                   "global.external_labels: at least one label is required to identify this "
                   "server's blocks in the bucket");
}

bool shipper_service_open_bucket(const struct options *o, const struct config *c, struct fs *fs,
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

static bool open_store(struct shipper_service *s, struct err *err)
{
    struct path path = { 0 };
    struct str directory =
        path_set(&path, "%.*s/thanos/bucket", STR_ARG(s->process->options->tsdb_path));
    const struct bucket_store_options store = {
        .bucket = objstore_bucket(s->objstore),
        .fs = s->process->fs,
        .dir = directory,
        .parallel = read_many,
        .registry = s->process->registry,
        .filter = { .maxt = INT64_MAX, .mint = INT64_MIN, .deletion_delay_s = 24 * 3600 }
    };

    bool ok = fs_mkdir_all(s->process->fs, directory, err);
    if (ok)
        s->store = bucket_store_new(&store);
    path_deinit(&path);
    return ok;
}

/* ---- lifecycle ---- */

bool shipper_service_open(const struct process *p, struct shipper_service **out, struct err *err)
{
    struct shipper_service *s = MEM_NEW(struct shipper_service);
    s->process = p;
    *out = s;

    if (!shipper_service_open_bucket(p->options, NULL, p->fs, &s->objstore, err))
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

bool shipper_service_start(struct shipper_service *s, struct err *err)
{
    if (!s->shipper)
        return true;
    s->loop = loop_new("ship");
    s->next = (struct loop_timer){ .fire = upload_and_sync, .arg = s };
    loop_timer_in(s->loop, &s->next, 0);
    return loop_thread_start(&s->thread, "ship", s->loop, err);
}

void shipper_service_stop(struct shipper_service *s)
{
    if (!s || !s->loop)
        return;
    bucket_stop(objstore_bucket(s->objstore));
    loop_thread_stop(&s->thread);
}

void shipper_service_free(struct shipper_service *s)
{
    if (!s)
        return;
    loop_free(s->loop);
    shipper_free(s->shipper);
    bucket_store_free(s->store);
    objstore_free(s->objstore);
    mem_free(s);
}
