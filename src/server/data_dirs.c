/* Chooses the data directories of a server that runs both components, by the rule in data_dirs.h. A
 * component has data in a directory if one of the files that it always creates is there. */
#include "server/data_dirs.h"

#include "base/log.h"
#include "base/url/url.h"

#include <limits.h>
#include <unistd.h>

struct component {
    const char *flag;
    const char *files[4]; /* Ends with NULL. */
};

/* A directory that Alertmanager itself wrote has no tocsin.lock. */
static const struct component alertmanager = { "--storage.path",
                                               { "tocsin.lock", "silences", "nflog" } };
static const struct component prometheus = { "--storage.tsdb.path", { "wal" } };

static bool has_data(const struct component *component, struct fs *fs, struct str dir)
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

static struct str choose(const struct component *component, struct fs *fs, struct str default_dir,
                         struct str shared_dir)
{
    if (has_data(component, fs, shared_dir) || !has_data(component, fs, default_dir))
        return shared_dir;

    log_warn("Found existing data in the default directory and will keep using it; set the flag "
             "to choose a directory explicitly",
             LOG_CSTR("flag", component->flag), LOG_STR("dir", default_dir));
    return default_dir;
}

void data_dirs_choose(struct options *o, const struct config *c, struct fs *fs)
{
    if (!c->has_alertmanager || !c->prometheus.present || o->agent)
        return;

    if (o->storage_path_on_command_line && !o->tsdb_path_on_command_line)
        o->tsdb_path = choose(&prometheus, fs, o->tsdb_path, o->storage_path);
    else if (o->tsdb_path_on_command_line && !o->storage_path_on_command_line)
        o->storage_path = choose(&alertmanager, fs, o->storage_path, o->tsdb_path);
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

void data_dirs_log(const struct options *o, const struct config *c)
{
    if (c->has_alertmanager)
        log_directory("alertmanager", o->storage_path);
    if (c->prometheus.present)
        log_directory("tsdb", o->tsdb_path);
}
