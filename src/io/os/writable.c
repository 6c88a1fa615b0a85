/* Tests write access by attempting a write, which takes modes, ACLs and read-only mounts into
 * account. */
#include "io/os/writable.h"

#include "base/buf.h"
#include "base/minmax.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* Tries to create an unnamed file, because access(2) ignores capabilities. Errors such as a full
 * disk or missing O_TMPFILE support occur after the permission check and count as success. */
static bool can_create_files(const char *dir)
{
    int fd = open(dir, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    if (fd >= 0)
        close(fd);
    return fd >= 0 || (errno != EACCES && errno != EROFS && errno != ENOTDIR && errno != ENOENT);
}

bool writable_dir(struct str path, struct err *err)
{
    struct buf ancestor = { 0 };
    struct stat st;
    if (path.n == 0)
        return err_set(err, ERR_INVALID, "the path of a data directory is empty");

    buf_str(&ancestor, path);
    while (ancestor.n > 1 && ancestor.p[ancestor.n - 1] == '/')
        buf_truncate(&ancestor, ancestor.n - 1);

    /* Find the nearest existing ancestor. A dangling symbolic link counts as existing, because it
     * would block mkdir. */
    while (lstat(ancestor.p, &st) != 0 && errno == ENOENT) {
        size_t slash = str_rfind_byte(buf_view(&ancestor), '/');
        buf_truncate(&ancestor, slash == STR_NPOS ? 0 : max_size(slash, 1));
        if (ancestor.n == 0)
            buf_c(&ancestor, ".");
    }

    bool ok = can_create_files(ancestor.p) || err_errno(err, errno, "%s", ancestor.p);
    buf_deinit(&ancestor);
    return ok || err_wrap(err, "\"%.*s\" cannot be written", STR_ARG(path));
}
