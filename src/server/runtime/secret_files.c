/* Tests the access to each secret file without opening it. */
#include "server/runtime/secret_files.h"

#include "base/buf.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

struct check {
    const struct config *config;
    void (*report)(void *arg, struct str field, const struct err *err);
    void *arg;
};

static void check_readable(void *arg, struct str field, struct str name)
{
    const struct check *check = arg;
    struct buf path = { 0 };
    struct err err = { 0 };
    buf_str(&path, name);
    struct stat st;

    /* Docker creates a directory when the source file of a bind mount is missing. */
    bool is_directory = stat(path.p, &st) == 0 && S_ISDIR(st.st_mode);
    if (is_directory || access(path.p, R_OK) != 0) {
        err_errno(&err, is_directory ? EISDIR : errno, "open %s", path.p);
        config_variables_hide_in_error(&check->config->variables, &err);
        check->report(check->arg, field, &err);
    }
    buf_deinit(&path);
}

void secret_files_check(const struct config *config,
                        void (*report)(void *arg, struct str field, const struct err *err),
                        void *arg)
{
    config->visit_secret_paths(config, check_readable, &(struct check){ config, report, arg });
}
