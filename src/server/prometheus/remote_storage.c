/* Lets queries and rules read from the configured remote read endpoints. A reload takes effect with
 * the next query. Running queries keep the remote_read entries that they started with. */
#include "server/prometheus/remote_storage.h"

#include "base/version.h"
#include "config/prometheus/prometheus_config.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"

bool remote_storage_check(const struct config *config, struct err *err)
{
    for (size_t i = 0; i < config->prometheus->remote_read_count; i++)
        if (!tls_check_client_config(&config->prometheus->remote_read[i].http, fs_posix(), err))
            return err_wrap(err, "remote_read[%zu]", i);
    return true;
}

static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    const struct config *config = commit->config;
    (void)prepared;
    remote_reader_apply(arg, config->prometheus->remote_read, config->prometheus->remote_read_count,
                        config->external_labels, discard_const(config));
    reload_committed(commit);
}

struct remote_reader *remote_storage_start(const struct process *process, const _Atomic bool *stop)
{
    struct remote_reader *reader = remote_reader_new(&(struct remote_reader_options){
        .margin_ms = 2 * process->options->tsdb.min_block_duration_ms,
        .user_agent = STR("Prometheus/" VERSION_OF_PROMETHEUS),
        .retain = config_owner_retain,
        .release = config_owner_release,
        .stop = stop });
    reload_add(process->reload, &(struct reload_participant){ .arg = reader,
                                                              .check = remote_storage_check,
                                                              .commit = commit_config });
    return reader;
}
