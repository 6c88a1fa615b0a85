/* Implements the file broker over a SOCK_SEQPACKET socket pair. A request is a NUL-terminated path.
 * The response is an errno value and, if that is 0, a descriptor passed with SCM_RIGHTS. */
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
    pid_t pid; /* This is 0 if no broker is running. */
    int line;
    struct mutex lock; /* Allows one request at a time. This is a leaf lock. */
} broker;

struct response {
    int code;
    struct iovec iov;
    struct msghdr message;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

static void response_init(struct response *a)
{
    *a = (struct response){ .code = EACCES, .iov = { &a->code, sizeof a->code } };
    a->message = (struct msghdr){ .msg_iov = &a->iov,
                                  .msg_iovlen = 1,
                                  .msg_control = a->control,
                                  .msg_controllen = sizeof a->control };
}

/* Serves requests in the broker process until the parent closes the socket. */
static void serve(int sock, bool (*may_open)(void *arg, struct str path), void *arg)
{
    static const struct cmsghdr rights = { .cmsg_len = CMSG_LEN(sizeof(int)),
                                           .cmsg_level = SOL_SOCKET,
                                           .cmsg_type = SCM_RIGHTS };
    char path[PATH_MAX];

    for (ssize_t n; (n = recv(sock, path, sizeof path, 0)) > 0;) {
        struct response a;
        int fd = -1;
        response_init(&a);
        if (path[n - 1] == 0 && may_open(arg, str_c(path))) {
            fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_NOCTTY | O_CLOEXEC, 0666);
            a.code = fd < 0 ? errno : 0;
        }
        memcpy(a.control, &rights, sizeof rights);
        memcpy(a.control + CMSG_LEN(0), &fd, sizeof fd);
        if (fd < 0)
            a.message.msg_controllen = 0;
        sendmsg(sock, &a.message, MSG_NOSIGNAL);
        if (fd >= 0)
            close(fd);
    }
}

bool file_broker_start(bool (*may_open)(void *arg, struct str path), void *arg, struct err *err)
{
    enum { BROKER_FD = STDERR_FILENO + 1 };
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        return err_errno(err, errno, "socketpair");

    pid_t pid = fork();
    if (pid == 0) {
        prctl(PR_SET_NAME, "file-broker");
        close(ends[0]);
        dup2(ends[1], BROKER_FD);

        /* Close inherited descriptors, such as listening sockets from systemd. */
        close_range(BROKER_FD + 1, UINT_MAX, 0);
        serve(BROKER_FD, may_open, arg);
        _exit(0);
    }

    int code = errno;
    close(ends[1]);
    if (pid < 0) {
        close(ends[0]);
        return err_errno(err, code, "fork");
    }

    broker.pid = pid;
    broker.line = ends[0];
    mutex_init(&broker.lock);
    return true;
}

void file_broker_stop(void)
{
    if (!broker.pid)
        return;
    close(broker.line);
    waitpid(broker.pid, NULL, 0);
    mutex_deinit(&broker.lock);
    broker.pid = 0;
}

int file_broker_open(const char *path)
{
    struct response a;
    int fd = -1;
    response_init(&a);
    if (broker.pid) {
        mutex_lock(&broker.lock);
        if (send(broker.line, path, strlen(path) + 1, MSG_NOSIGNAL) > 0 &&
            recvmsg(broker.line, &a.message, MSG_CMSG_CLOEXEC) > 0 &&
            a.message.msg_controllen >= CMSG_LEN(sizeof fd))
            memcpy(&fd, a.control + CMSG_LEN(0), sizeof fd);
        mutex_unlock(&broker.lock);
    }

    if (fd < 0)
        /* Code 0 means that the broker opened the file but this process could not receive the
         * descriptor. */
        errno = a.code ? a.code : EMFILE;
    return fd;
}
