/* Opens the server's bucket and the store that queries read it through, and passes both to the
 * uploader (server/services/uploader.h). */
#include "server/prometheus/shipper.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/env.h"
#include "io/os/parallel.h"
#include "longterm/objstore/objstore_config.h"
#include "longterm/shipper/shipper.h"
#include "longterm/store_gateway/bucketstore.h"
#include "server/services/uploader.h"
#include "tsdb/block/file.h"

/* Reads are parallel, because a bucket may hold the blocks of hundreds of servers. */
#define READ_THREADS_MAX 16

struct shipper_service {
    const struct process *process;

    /* This and the following pointers are NULL if there is no bucket. */
    struct objstore *objstore;
    struct uploader *uploader;
    struct bucket_store *store;
};

bool shipper_service_holds_block(void *shipping, const struct ulid *id, int level,
                                 enum tsdb_end how)
{
    struct shipper_service *service = shipping;
    struct str upload_list = service->process->options->tsdb.delay_compact_file;
    if (service->uploader)
        return uploader_holds_block(service->uploader, id, level, how);

    /* An external sidecar uploads only uncompacted blocks, so only their compaction waits. */
    return how == TSDB_MERGED && level <= 1 && upload_list.n &&
           shipper_list_lacks(service->process->fs, upload_list, id);
}

bool shipper_service_source(struct shipper_service *service, struct store_source *out)
{
    if (service->store)
        *out = bucket_store_source(service->store);
    return service->store != NULL;
}

/* ---- configuration ---- */

static bool external_labels(void *reload, struct arena *a, struct labels *out)
{
    return reload_external_labels(reload, a, out);
}

static bool check_labels(const struct config *config, struct err *err)
{
    return config->external_labels.n > 0 ||
           err_set(err, ERR_INVALID,
                   "global.external_labels: at least one label is required to identify this "
                   "server's blocks in the bucket");
}

bool shipper_service_open_bucket(const struct options *flags, const struct config *config,
                                 struct fs *fs, struct objstore **out, struct err *err)
{
    struct buf yaml = { 0 };
    *out = NULL;
    if (flags->objstore.config.n == 0 && flags->objstore.config_file.n == 0)
        return true;
    if (flags->objstore.config.n && flags->objstore.config_file.n)
        return err_set(err, ERR_INVALID,
                       "both --objstore.config and --objstore.config-file are given");

    buf_str(&yaml, flags->objstore.config);
    if (!flags->objstore.config_file.n ||
        fs_read_file(fs, flags->objstore.config_file, CONFIG_BYTES_MAX, &yaml, err))
        *out = objstore_open(buf_view(&yaml), env_get, fs, STR("tocsin/" TOCSIN_VERSION), err);
    buf_deinit(&yaml);
    if (!*out)
        return err_wrap(err, "--objstore.config");
    return !config || check_labels(config, err);
}

static void read_in_parallel(void *arg, size_t n, void (*run_one)(void *job, size_t i), void *job)
{
    (void)arg;

    /* A few reads do not justify a thread, so there is at most one for every four. */
    parallel_run("bucket", min_size(n / 4, READ_THREADS_MAX), n, run_one, job);
}

static bool open_store(struct shipper_service *service, struct err *err)
{
    struct path path = { 0 };
    struct str directory =
        path_set(&path, "%.*s/thanos/bucket", STR_ARG(service->process->options->tsdb.path));
    const struct bucket_store_options store = {
        .bucket = objstore_bucket(service->objstore),
        .fs = service->process->fs,
        .dir = directory,
        .parallel = read_in_parallel,
        .registry = service->process->registry,
        .filter = { .maxt = INT64_MAX, .mint = INT64_MIN, .deletion_delay_s = 24 * 3600 }
    };

    bool ok = fs_mkdir_all(service->process->fs, directory, err);
    if (ok)
        service->store = bucket_store_new(&store);
    path_deinit(&path);
    return ok;
}

/* ---- lifecycle ---- */

bool shipper_service_open(const struct process *process, struct shipper_service **out,
                          struct err *err)
{
    struct shipper_service *service = MEM_NEW(struct shipper_service);
    service->process = process;
    *out = service;

    if (!shipper_service_open_bucket(process->options, /*config=*/NULL, process->fs,
                                     &service->objstore, err))
        return false;
    if (!service->objstore)
        return true;

    bucket_register_metrics(objstore_bucket(service->objstore), process->registry,
                            objstore_name(service->objstore));
    if (!open_store(service, err))
        return false;
    const struct shipper_options shipper = { .fs = process->fs,
                                             .dir = process->options->tsdb.path,
                                             .bucket = objstore_bucket(service->objstore),
                                             .source = STR("sidecar"),
                                             .compacted = true,
                                             .registry = process->registry };

    service->uploader = uploader_new(&(struct uploader_options){ .shipper = shipper,
                                                                 .external_labels = external_labels,
                                                                 .arg = process->reload,
                                                                 .store = service->store });
    reload_add(process->reload, &(struct reload_participant){ .check = check_labels });
    return true;
}

bool shipper_service_start(struct shipper_service *service, struct err *err)
{
    return uploader_start(service->uploader, err);
}

void shipper_service_stop(struct shipper_service *service)
{
    if (service)
        uploader_stop(service->uploader);
}

void shipper_service_free(struct shipper_service *service)
{
    if (!service)
        return;
    uploader_free(service->uploader);
    bucket_store_free(service->store);
    objstore_free(service->objstore);
    mem_free(service);
}
