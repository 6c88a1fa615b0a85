/* One packet asks: a path with its NUL. One answers: an errno, and with 0 a descriptor. */
#include "io/sandbox/file_broker.h"

#include "base/lock.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

static struct {
    pid_t pid; /* 0: there is none */
    int line;
    struct lock lock; /* one question at a time. Rank: leaf */
} porter;

struct answer {
    int code;
    struct iovec part;
    struct msghdr message;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

static void answer_init(struct answer *a)
{
    *a = (struct answer){ .code = EACCES, .part = { &a->code, sizeof a->code } };
    a->message = (struct msghdr){ .msg_iov = &a->part,
                                  .msg_iovlen = 1,
                                  .msg_control = a->control,
                                  .msg_controllen = sizeof a->control };
}

static void serve(int line, bool (*may_open)(void *arg, struct str path), void *arg)
{
    static const struct cmsghdr rights = { .cmsg_len = CMSG_LEN(sizeof(int)),
                                           .cmsg_level = SOL_SOCKET,
                                           .cmsg_type = SCM_RIGHTS };
    char path[PATH_MAX];
    for (ssize_t n; (n = recv(line, path, sizeof path, 0)) > 0;) {
        struct answer a;
        int fd = -1;
        answer_init(&a);
        if (path[n - 1] == 0 && may_open(arg, str_c(path))) {
            fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_NOCTTY | O_CLOEXEC, 0666);
            a.code = fd < 0 ? errno : 0;
        }
        memcpy(a.control, &rights, sizeof rights);
        memcpy(a.control + CMSG_LEN(0), &fd, sizeof fd);
        if (fd < 0)
            a.message.msg_controllen = 0;
        sendmsg(line, &a.message, MSG_NOSIGNAL);
        if (fd >= 0)
            close(fd);
    }
}

bool porter_start(bool (*may_open)(void *arg, struct str path), void *arg, struct err *err)
{
    enum { LINE = STDERR_FILENO + 1 };
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        return err_errno(err, errno, "socketpair");
    pid_t pid = fork();
    if (pid == 0) {
        prctl(PR_SET_NAME, "porter");
        close(ends[0]);
        dup2(ends[1], LINE);
        close_range(LINE + 1, UINT_MAX, 0); /* listeners of a service manager */
        serve(LINE, may_open, arg);
        _exit(0);
    }
    int code = errno;
    close(ends[1]);
    if (pid < 0) {
        close(ends[0]);
        return err_errno(err, code, "fork");
    }
    porter.pid = pid;
    porter.line = ends[0];
    lock_init(&porter.lock);
    return true;
}

void porter_stop(void)
{
    if (!porter.pid)
        return;
    close(porter.line);
    waitpid(porter.pid, NULL, 0);
    lock_deinit(&porter.lock);
    porter.pid = 0;
}

int porter_open(const char *path)
{
    struct answer a;
    int fd = -1;
    answer_init(&a);
    if (porter.pid) {
        lock_take(&porter.lock);
        if (send(porter.line, path, strlen(path) + 1, MSG_NOSIGNAL) > 0 &&
            recvmsg(porter.line, &a.message, MSG_CMSG_CLOEXEC) > 0 &&
            a.message.msg_controllen >= CMSG_LEN(sizeof fd))
            memcpy(&fd, a.control + CMSG_LEN(0), sizeof fd);
        lock_give(&porter.lock);
    }
    if (fd < 0)
        errno = a.code ? a.code : EMFILE; /* it was opened, and found no place here */
    return fd;
}
