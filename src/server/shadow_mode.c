/* Checks the flags of a shadow, and removes its outputs. */
#include "server/shadow_mode.h"

#include "base/log.h"
#include "gossip/limits.h"
#include "gossip/pull_io.h"
#include "shadow/report.h"

/* The lower limit protects production, which encodes its whole state for each poll. */
enum { POLL_INTERVAL_MS_MIN = 500, POLL_INTERVAL_MS_MAX = 60000 };

static bool check_shadow_flags(const struct options *flags, const struct config *config,
                               struct err *err)
{
    if (!config->has_alertmanager)
        return err_set(err, ERR_INVALID, "--shadow.peer requires a configuration with a route");
    for (size_t i = 0; i < flags->shadow.peers.n; i++)
        if (!gossip_pull_check_peer(flags->shadow.peers.v[i], err))
            return err_wrap(err, "--shadow.peer");
    if (flags->shadow.poll_interval_ms < POLL_INTERVAL_MS_MIN ||
        flags->shadow.poll_interval_ms > POLL_INTERVAL_MS_MAX)
        return err_set(err, ERR_INVALID, "--shadow.poll-interval must be between 500ms and 1m");
    if (flags->cluster.peer_timeout_ns <= 0 || flags->cluster.tcp_timeout_ns <= 0)
        return err_set(err, ERR_INVALID,
                       "--cluster.peer-timeout and --cluster.tcp-timeout must be greater than 0");
    if (flags->cluster.label.n > GOSSIP_LABEL_BYTES_MAX)
        return err_set(err, ERR_INVALID, "--cluster.label is longer than %d bytes",
                       GOSSIP_LABEL_BYTES_MAX);
    return true;
}

static bool check_not_shadow_directory(struct arena *arena, struct str dir, struct fs *fs,
                                       struct err *err)
{
    if (!fs_exists(fs, arena_printf(arena, "%.*s/" SHADOW_REPORT_FILE, STR_ARG(dir))))
        return true;
    return err_set(err, ERR_INVALID,
                   "--storage.path: %.*s is the directory of a shadow, whose notification log "
                   "lists notifications that were never sent; choose another directory",
                   STR_ARG(dir));
}

static void move_directory(struct arena *arena, struct str *dir)
{
    if (dir->n > 0)
        *dir =
            arena_printf(arena, "%.*s%sshadow", STR_ARG(*dir), str_ends(*dir, STR("/")) ? "" : "/");
}

bool shadow_mode_restrict_flags(struct arena *arena, struct options *flags,
                                struct features *features, const struct config *config,
                                struct fs *fs, struct err *err)
{
    if (!options_is_shadow(flags))
        return !config->has_alertmanager ||
               check_not_shadow_directory(arena, flags->alerting.storage_path, fs, err);
    if (!check_shadow_flags(flags, config, err))
        return false;

    flags->cluster.listen_address = STR_EMPTY;
    flags->cluster.peers = (struct str_list){ 0 };
    flags->objstore = (struct objstore_flag_values){ STR_EMPTY, STR_EMPTY };
    features->on &= ~(1u << FEATURE_EVENT_RECORDER);

    move_directory(arena, &flags->alerting.storage_path);
    move_directory(arena, &flags->tsdb.path);
    move_directory(arena, &flags->rules.ruler_path);

    log_warn("This server is a shadow: it does not join the cluster, and sends no notifications, "
             "alerts, events, samples or blocks");
    return true;
}

void shadow_mode_restrict_config(const struct options *flags, struct config *config)
{
    if (!options_is_shadow(flags))
        return;
    config->prometheus->alerting.alertmanagers_count = 0;
    config->prometheus->remote_write_count = 0;

    /* On production's host, these would be production's files. */
    config->prometheus->global.query_log_file = STR_EMPTY;
    for (size_t i = 0; i < config->prometheus->jobs_count; i++)
        ((struct scrape_config *)discard_const(config->prometheus->jobs[i]))->failure_log_file =
            STR_EMPTY;
}
