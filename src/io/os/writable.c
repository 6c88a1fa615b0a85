/* The system is asked, which knows of modes, access lists and mounts that are read-only. */
#include "io/os/writable.h"

#include "base/buf.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* A file without a name is tried, since access(2) knows nothing of capabilities. Who may write hears of a full disk, or that the
 * file system has no such files. */
static bool takes_files(const char *folder)
{
    int fd = open(folder, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    if (fd >= 0)
        close(fd);
    return fd >= 0 || (errno != EACCES && errno != EROFS && errno != ENOTDIR && errno != ENOENT);
}

bool writable_folder(struct str path, struct err *err)
{
    struct buf b = { 0 };
    struct stat st;
    if (path.n == 0)
        return err_set(err, ERR_INVALID, "the path of a data folder is empty");
    buf_str(&b, path);
    while (b.n > 1 && b.p[b.n - 1] == '/')
        buf_truncate(&b, b.n - 1);
    while (lstat(b.p, &st) != 0 && errno == ENOENT) { /* a link that leads nowhere is in the way */
        size_t slash = str_rfind_byte(buf_view(&b), '/');
        buf_truncate(&b, slash == STR_NPOS ? 0 : slash ? slash : 1);
        if (b.n == 0)
            buf_c(&b, ".");
    }
    bool ok = takes_files(b.p) || err_errno(err, errno, "%s", b.p);
    buf_deinit(&b);
    return ok || err_wrap(err, "\"%.*s\" cannot be written", STR_ARG(path));
}
