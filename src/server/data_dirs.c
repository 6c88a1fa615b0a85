/* Chooses the data directories of a server that runs both components, by the rule in data_dirs.h. A
 * component has data in a directory if one of the files that it always creates is there. */
#include "server/data_dirs.h"

#include "base/log.h"

#include <limits.h>
#include <unistd.h>

struct component_files {
    const char *flag;
    const char *files[4]; /* Ends with NULL. */
};

/* A directory that Alertmanager itself wrote has no tocsin.lock. */
static const struct component_files alertmanager = { "--storage.path",
                                                     { "tocsin.lock", "silences", "nflog" } };
static const struct component_files prometheus = { "--storage.tsdb.path", { "wal" } };

static bool has_data(const struct component_files *component, struct fs *fs, struct str dir)
{
    struct buf path = { 0 };
    bool found = false;
    for (const char *const *name = component->files; *name && !found; name++) {
        buf_reset(&path);
        buf_printf(&path, "%.*s/%s", STR_ARG(dir), *name);
        found = fs_exists(fs, buf_view(&path));
    }
    buf_deinit(&path);
    return found;
}

static struct str choose_dir(const struct component_files *component, struct fs *fs,
                             struct str default_dir, struct str shared_dir)
{
    if (has_data(component, fs, shared_dir) || !has_data(component, fs, default_dir))
        return shared_dir;

    log_warn("Found existing data in the default directory and will keep using it; set the flag "
             "to choose a directory explicitly",
             LOG_CSTR("flag", component->flag), LOG_STR("dir", default_dir));
    return default_dir;
}

void data_dirs_choose(struct options *flags, const struct config *config, struct fs *fs)
{
    if (!config->has_alertmanager || !config->has_prometheus || flags->agent.enabled)
        return;

    if (flags->alerting.storage_path_on_command_line && !flags->tsdb.path_on_command_line)
        flags->tsdb.path =
            choose_dir(&prometheus, fs, flags->tsdb.path, flags->alerting.storage_path);
    else if (flags->tsdb.path_on_command_line && !flags->alerting.storage_path_on_command_line)
        flags->alerting.storage_path =
            choose_dir(&alertmanager, fs, flags->alerting.storage_path, flags->tsdb.path);
}

static void log_directory(const char *component, struct str dir)
{
    char cwd[PATH_MAX];
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (getcwd(cwd, sizeof cwd))
        dir = http_join_dir(&arena, str_c(cwd), dir);

    log_info("Using data directory", LOG_CSTR("component", component), LOG_STR("dir", dir));
    arena_deinit(&arena);
}

void data_dirs_log(const struct options *flags, const struct config *config)
{
    if (config->has_alertmanager)
        log_directory("alertmanager", flags->alerting.storage_path);
    if (config->has_prometheus)
        log_directory("tsdb", flags->tsdb.path);
}
