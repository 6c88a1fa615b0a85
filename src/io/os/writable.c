/* Tests write access by attempting a write, which takes modes, ACLs and read-only mounts into
 * account. */
#include "io/os/writable.h"

#include "base/buf.h"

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
    struct buf b = { 0 };
    struct stat st;
    if (path.n == 0)
        return err_set(err, ERR_INVALID, "the path of a data directory is empty");

    buf_str(&b, path);
    while (b.n > 1 && b.p[b.n - 1] == '/')
        buf_truncate(&b, b.n - 1);

    /* Find the nearest existing ancestor. A dangling symbolic link counts as existing, because it
     * would block mkdir. */
    while (lstat(b.p, &st) != 0 && errno == ENOENT) {
        size_t slash = str_rfind_byte(buf_view(&b), '/');
        buf_truncate(&b, slash == STR_NPOS ? 0 : slash ? slash : 1);
        if (b.n == 0)
            buf_c(&b, ".");
    }

    bool ok = can_create_files(b.p) || err_errno(err, errno, "%s", b.p);
    buf_deinit(&b);
    return ok || err_wrap(err, "\"%.*s\" cannot be written", STR_ARG(path));
}
