/* Opens the server's bucket and the store that queries read it through, and passes both to the
 * uploader (server/services/uploader.h). */
#include "server/prometheus/shipper.h"

#include "base/mem.h"
#include "io/os/env.h"
#include "io/os/parallel.h"
#include "longterm/objstore/objstore_config.h"
#include "longterm/shipper/shipper.h"
#include "longterm/store_gateway/bucketstore.h"
#include "server/services/uploader.h"
#include "tsdb/block/file.h"

/* Reads are parallel, because a bucket may hold the blocks of hundreds of servers. */
#define READS_AT_ONCE 16

struct shipper_service {
    const struct process *process;

    /* This and the following pointers are NULL if there is no bucket. */
    struct objstore *objstore;
    struct uploader *uploader;
    struct bucket_store *store;
};

bool shipper_service_holds_block(void *shipping, const struct ulid *u, int level, enum tsdb_end how)
{
    struct shipper_service *s = shipping;
    struct str list = s->process->options->tsdb_delay_compact_file;
    if (s->uploader)
        return uploader_holds_block(s->uploader, u, level, how);
    return how == TSDB_MERGED && level <= 1 && list.n &&
           shipper_list_lacks(s->process->fs, list, u);
}

bool shipper_service_source(struct shipper_service *s, struct store_source *out)
{
    if (s->store)
        *out = bucket_store_source(s->store);
    return s->store != NULL;
}

/* ---- configuration ---- */

static bool external_labels(void *reload, struct arena *a, struct labels *out)
{
    return reload_external_labels(reload, a, out);
}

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

    s->uploader = uploader_new(&(struct uploader_options){
        .shipper = ship, .external_labels = external_labels, .arg = p->reload, .store = s->store });
    reload_add(p->reload, &(struct reload_participant){ .check = check_labels });
    return true;
}

bool shipper_service_start(struct shipper_service *s, struct err *err)
{
    return uploader_start(s->uploader, err);
}

void shipper_service_stop(struct shipper_service *s)
{
    if (s)
        uploader_stop(s->uploader);
}

void shipper_service_free(struct shipper_service *s)
{
    if (!s)
        return;
    uploader_free(s->uploader);
    bucket_store_free(s->store);
    objstore_free(s->objstore);
    mem_free(s);
}
