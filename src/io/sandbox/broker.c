/* The broker stays outside the sandbox and performs the operations that a sandboxed process cannot.
 * Implements the broker over SOCK_SEQPACKET socket pairs.
 *
 * The server and the current child each have a socket for files. A request is a NUL-terminated
 * path. The response is an errno value and, if that is 0, a descriptor. The server has a second
 * socket on which it requests children, so that it never waits behind a slow open().
 *
 * A child is forked twice. The intermediate process exits at once, and the kernel gives the orphan
 * to the server, which is a subreaper. The server can then signal it and wait for it without the
 * broker's help, and the child keeps running if the broker is killed. Some emulators have no
 * subreapers. The variable `subreaper` is then 0, the exit status of a child is lost, and the
 * child must notice by itself that its sockets have closed. */
#include "io/sandbox/broker.h"

#include "base/lock.h"
#include "base/minmax.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* The client's side of the broker. */
static struct {
    pid_t pid;         /* 0 if this process has not started a broker. */
    int files, spawns; /* The two sockets, or -1. */
    struct mutex lock; /* Allows one file request at a time. This is a leaf lock. */
} broker = { .files = -1, .spawns = -1 };

enum { ADOPTION_POLL_US = 200 };
enum { SERVER_FILES, SERVER_SPAWNS, CHILD_FILES, SOCKETS };

static bool open_pair(int ends[2])
{
    return socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0;
}

static void close_if_open(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

/* ---- the broker process ---- */

/* Serves one file request. Returns false if the client has closed the socket. */
static bool serve_file(int sock, const struct broker_options *options)
{
    char path[PATH_MAX];
    ssize_t path_bytes = recv(sock, path, sizeof path, 0);
    if (path_bytes <= 0)
        return false;

    int fd = -1, errnum = EACCES;
    if (path[path_bytes - 1] == 0 && options->may_open &&
        options->may_open(options->may_open_arg, str_c(path))) {
        fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_NOCTTY | O_CLOEXEC, 0666);
        errnum = fd < 0 ? errno : 0;
    }
    (void)fd_passing_send(sock, &errnum, sizeof errnum, &fd, fd >= 0 ? 1 : 0);
    close_if_open(&fd);
    return true;
}

/* Runs in the intermediate process and then in the child. It does not return. subreaper is the
 * server's process ID, or 0 if the server cannot adopt orphans. */
static void become_child(const struct broker_options *options, pid_t subreaper, int files,
                         const int *fds)
{
    const pid_t intermediate = getpid();
    if (fork() != 0)
        _exit(0);

    /* The death signal refers to the current parent, so wait until the server has adopted the child. */
    while (getppid() == intermediate)
        usleep(ADOPTION_POLL_US);
    if (subreaper && (prctl(PR_SET_PDEATHSIG, (long)SIGKILL) != 0 || getppid() != subreaper))
        _exit(1);

    if (options->may_open) {
        broker.files = files;
        mutex_init(&broker.lock);
    } else {
        close(files);
    }
    exit(options->child_main(options->child_arg, fds));
}

/* Returns true if a request has both sockets and the server has not given up on it. */
static bool is_wanted(const int fds[BROKER_CHILD_FDS])
{
    struct pollfd hangup = { .fd = fds[0] };
    return fds[BROKER_CHILD_FDS - 1] >= 0 && poll(&hangup, 1, 0) == 0;
}

/* Serves one request for a child. Returns false if the server has closed the socket. */
static bool serve_spawn(struct pollfd sockets[SOCKETS], const struct broker_options *options,
                        pid_t subreaper)
{
    int fds[BROKER_CHILD_FDS], files[2];
    char byte;
    if (fd_passing_receive(sockets[SERVER_SPAWNS].fd, &byte, 1, fds, BROKER_CHILD_FDS) <= 0)
        return false;

    if (options->child_main && is_wanted(fds) && open_pair(files)) {
        /* The responses to a child that does not read them must not block the broker. */
        fcntl(files[0], F_SETFL, O_NONBLOCK);
        close_if_open(&sockets[CHILD_FILES].fd);
        sockets[CHILD_FILES].fd = files[0];

        pid_t pid = fork();
        if (pid == 0) {
            for (size_t i = 0; i < SOCKETS; i++)
                close(sockets[i].fd);
            become_child(options, subreaper, files[1], fds);
        }
        close(files[1]);
        if (pid > 0)
            waitpid(pid, NULL, 0);
    }

    for (size_t i = 0; i < BROKER_CHILD_FDS; i++)
        close_if_open(&fds[i]);
    return true;
}

/* Closes inherited descriptors, such as listening sockets from systemd. */
static void close_all_except(int a, int b)
{
    const int last = max_int(a, b);
    for (int fd = STDERR_FILENO + 1; fd < last; fd++)
        if (fd != a && fd != b)
            close(fd);
    close_range((unsigned)last + 1, UINT_MAX, 0);
}

/* Serves requests until the server closes its sockets. */
static void broker_main(const struct broker_options *options, pid_t subreaper, int files,
                        int spawns)
{
    struct pollfd sockets[SOCKETS] = { [SERVER_FILES] = { .fd = files, .events = POLLIN },
                                       [SERVER_SPAWNS] = { .fd = spawns, .events = POLLIN },
                                       [CHILD_FILES] = { .fd = -1, .events = POLLIN } };
    prctl(PR_SET_NAME, "tocsin-broker");
    close_all_except(files, spawns);

    for (;;) {
        if (poll(sockets, SOCKETS, -1) < 0)
            continue;
        if (sockets[CHILD_FILES].revents && !serve_file(sockets[CHILD_FILES].fd, options))
            close_if_open(&sockets[CHILD_FILES].fd);
        if ((sockets[SERVER_FILES].revents && !serve_file(files, options)) ||
            (sockets[SERVER_SPAWNS].revents && !serve_spawn(sockets, options, subreaper)))
            return;
    }
}

/* ---- clients ---- */

bool broker_start(const struct broker_options *options, struct err *err)
{
    int files[2] = { -1, -1 }, spawns[2] = { -1, -1 };
    const pid_t subreaper =
        options->child_main && prctl(PR_SET_CHILD_SUBREAPER, 1L) == 0 ? getpid() : 0;
    const bool opened = open_pair(files) && open_pair(spawns);
    const pid_t pid = opened ? fork() : -1;
    if (pid == 0) {
        broker_main(options, subreaper, files[1], spawns[1]);
        _exit(0);
    }

    const int errnum = errno;
    close_if_open(&files[1]);
    close_if_open(&spawns[1]);
    if (pid < 0) {
        close_if_open(&files[0]);
        close_if_open(&spawns[0]);
        return err_errno(err, errnum, "%s", opened ? "fork" : "socketpair");
    }

    fcntl(spawns[0], F_SETFL, O_NONBLOCK);
    broker.pid = pid;
    broker.files = files[0];
    broker.spawns = spawns[0];
    mutex_init(&broker.lock);
    return true;
}

void broker_stop(void)
{
    if (!broker.pid)
        return;
    close_if_open(&broker.files);
    close_if_open(&broker.spawns);

    /* The broker has no state to save, and it may be blocked in open(). */
    kill(broker.pid, SIGKILL);
    waitpid(broker.pid, NULL, 0);
    mutex_deinit(&broker.lock);
    broker.pid = 0;
}

bool broker_has_exited(void)
{
    struct pollfd hangup = { .fd = broker.spawns };
    return broker.pid && poll(&hangup, 1, 0) > 0;
}

int broker_open_file(const char *path)
{
    int fd = -1, errnum = EACCES;
    if (broker.files >= 0) {
        mutex_lock(&broker.lock);
        if (send(broker.files, path, strlen(path) + 1, MSG_NOSIGNAL) > 0)
            (void)fd_passing_receive(broker.files, &errnum, sizeof errnum, &fd, 1);
        mutex_unlock(&broker.lock);
    }

    /* An error number of 0 means that the broker opened the file but this process could not receive the
     * descriptor. */
    if (fd < 0)
        errno = errnum ? errnum : EMFILE;
    return fd;
}

bool broker_start_child(const int fds[BROKER_CHILD_FDS], struct err *err)
{
    return fd_passing_send(broker.spawns, "", 1, fds, BROKER_CHILD_FDS) ||
           err_errno(err, errno, "sending a request to the broker process");
}
