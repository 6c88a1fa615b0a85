/* The broker stays outside the sandbox and performs the operations that a sandboxed process cannot.
 * Implements the broker over SOCK_SEQPACKET socket pairs.
 *
 * The server and its children share one socket for each kind of file access. A request is a
 * NUL-terminated path and a socket for the response, which is an errno value and, if that is 0, a
 * descriptor. Only the server has the socket on which children are requested.
 *
 * A child is forked twice. The intermediate process exits at once, and the kernel gives the orphan
 * to the server, which is a subreaper. The server can then signal it and wait for it without the
 * broker's help, and the child keeps running if the broker is killed. Some emulators have no
 * subreapers. The variable `subreaper` is then 0, the exit status of a child is lost, and the
 * child must notice by itself that its sockets have closed. */
#include "io/sandbox/broker.h"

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

enum { ADOPTION_POLL_US = 200, INPUT_FD_MAX = 255 };

/* The sockets are indexed by enum broker_access, and the last one is for starting children. */
enum { SPAWNS = BROKER_ACCESSES, SOCKETS };

/* The client's side of the broker. */
static struct {
    pid_t pid; /* 0 if this process has not started a broker. */
    int sockets[SOCKETS];
} broker = { .sockets = { -1, -1, -1 } };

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

static void close_sockets(int sockets[SOCKETS])
{
    for (size_t i = 0; i < SOCKETS; i++)
        close_if_open(&sockets[i]);
}

/* ---- the broker process ---- */

static void serve_file(int sock, enum broker_access access, const struct broker_options *options)
{
    char path[PATH_MAX];
    int response, fd = -1, errnum = EACCES;
    const ssize_t path_bytes = fd_passing_receive(sock, path, sizeof path, &response, 1);
    if (response < 0)
        return;

    if (path_bytes > 0 && path[path_bytes - 1] == 0 && options->may_open &&
        options->may_open(options->may_open_arg, access, str_c(path))) {
        const int flags = access == BROKER_READ ? O_RDONLY : O_WRONLY | O_APPEND;
        const int create = access == BROKER_READ ? 0 : O_CREAT;

        /* Opening a named pipe must not keep the broker from starting children. */
        fd = open(path, flags | create | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0666);
        errnum = fd >= 0 && fcntl(fd, F_SETFL, flags) == 0 ? 0 : errno;
    }

    fcntl(response, F_SETFL, O_NONBLOCK);
    (void)fd_passing_send(response, &errnum, sizeof errnum, &fd, fd >= 0 ? 1 : 0);
    close_if_open(&fd);
    close(response);
}

/* Runs in the intermediate process and then in the child. It does not return. subreaper is the
 * server's process ID, or 0 if the server cannot adopt orphans. */
static void become_child(const struct broker_options *options, pid_t subreaper, uint8_t kind,
                         const int *fds)
{
    const pid_t intermediate = getpid();
    if (fork() != 0)
        _exit(0);

    /* The death signal refers to the current parent, so wait until the server has adopted the
     * child. */
    while (getppid() == intermediate)
        usleep(ADOPTION_POLL_US);
    if (subreaper && (prctl(PR_SET_PDEATHSIG, (long)SIGKILL) != 0 || getppid() != subreaper))
        _exit(1);

    exit(options->child_main(options->child_arg, kind, fds));
}

/* Returns true if a request has both sockets and the server has not given up on it. */
static bool is_wanted(const int fds[BROKER_CHILD_FDS])
{
    struct pollfd hangup = { .fd = fds[0] };
    return fds[BROKER_CHILD_FDS - 1] >= 0 && poll(&hangup, 1, 0) == 0;
}

/* Serves one request for a child. Returns false if the server has closed the socket. */
static bool serve_spawn(int sockets[SOCKETS], const struct broker_options *options, pid_t subreaper)
{
    int fds[BROKER_CHILD_FDS];
    uint8_t kind;
    if (fd_passing_receive(sockets[SPAWNS], &kind, 1, fds, BROKER_CHILD_FDS) <= 0)
        return false;

    if (options->child_main && is_wanted(fds)) {
        pid_t pid = fork();
        if (pid == 0) {
            close_sockets(sockets);
            become_child(options, subreaper, kind, fds);
        }
        if (pid > 0)
            waitpid(pid, NULL, 0);
    }

    for (size_t i = 0; i < BROKER_CHILD_FDS; i++)
        close_if_open(&fds[i]);
    return true;
}

/* Returns true for a descriptor that the server inherited for reading. The configuration may name
 * it as a secret file in /dev/fd. */
static bool is_inherited_input(int fd)
{
    return fcntl(fd, F_GETFD) == 0 && (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY;
}

/* Closes the inherited descriptors, such as listening sockets from systemd. The broker keeps its
 * own ends of the sockets, and the clients' ends for its children. */
static void close_inherited(const int sockets[SOCKETS])
{
    int last = INPUT_FD_MAX;
    for (size_t i = 0; i < SOCKETS; i++)
        last = max_int(last, max_int(sockets[i], broker.sockets[i]));

    for (int fd = STDERR_FILENO + 1; fd <= last; fd++) {
        bool is_kept = is_inherited_input(fd);
        for (size_t i = 0; i < SOCKETS; i++)
            is_kept |= fd == sockets[i] || fd == broker.sockets[i];
        if (!is_kept)
            close(fd);
    }
    close_range((unsigned)last + 1, UINT_MAX, 0);
}

/* Serves requests until the server closes its sockets. */
static void broker_main(const struct broker_options *options, pid_t subreaper, int sockets[SOCKETS])
{
    prctl(PR_SET_NAME, "tocsin-broker");
    close_if_open(&broker.sockets[SPAWNS]);
    close_inherited(sockets);

    struct pollfd polls[SOCKETS];
    for (size_t i = 0; i < SOCKETS; i++)
        polls[i] = (struct pollfd){ .fd = sockets[i], .events = POLLIN };

    for (;;) {
        if (poll(polls, SOCKETS, -1) < 0)
            continue;
        if (polls[SPAWNS].revents && !serve_spawn(sockets, options, subreaper))
            return;
        for (enum broker_access access = 0; access < BROKER_ACCESSES; access++)
            if (polls[access].revents)
                serve_file(sockets[access], access, options);
    }
}

/* ---- clients ---- */

bool broker_start(const struct broker_options *options, struct err *err)
{
    int broker_ends[SOCKETS];
    bool opened = true;
    for (size_t i = 0; i < SOCKETS; i++) {
        int ends[2] = { -1, -1 };
        opened = opened && open_pair(ends);
        broker.sockets[i] = ends[0];
        broker_ends[i] = ends[1];
    }

    const pid_t subreaper =
        options->child_main && prctl(PR_SET_CHILD_SUBREAPER, 1L) == 0 ? getpid() : 0;
    const pid_t pid = opened ? fork() : -1;
    if (pid == 0) {
        broker_main(options, subreaper, broker_ends);
        _exit(0);
    }

    const int errnum = errno;
    close_sockets(broker_ends);
    if (pid < 0) {
        close_sockets(broker.sockets);
        return err_errno(err, errnum, "%s", opened ? "fork" : "socketpair");
    }

    fcntl(broker.sockets[SPAWNS], F_SETFL, O_NONBLOCK);
    broker.pid = pid;
    return true;
}

void broker_stop(void)
{
    if (!broker.pid)
        return;
    close_sockets(broker.sockets);

    /* The broker has no state to save, and it may be blocked in open(). If it has been reaped, its
     * process ID may belong to another process. */
    if (waitpid(broker.pid, NULL, WNOHANG) == 0) {
        kill(broker.pid, SIGKILL);
        waitpid(broker.pid, NULL, 0);
    }
    broker.pid = 0;
}

int broker_pid(void)
{
    return broker.pid;
}

bool broker_has_exited(void)
{
    struct pollfd hangup = { .fd = broker.sockets[SPAWNS] };
    return broker.pid && poll(&hangup, 1, 0) > 0;
}

void broker_drop_access(enum broker_access access)
{
    close_if_open(&broker.sockets[access]);
}

int broker_open_file(enum broker_access access, const char *path)
{
    int fd = -1, errnum = EACCES, response[2];
    if (broker.sockets[access] >= 0) {
        if (!open_pair(response))
            return -1;

        /* If the request is lost, its socket is closed, which ends the wait. */
        (void)fd_passing_send(broker.sockets[access], path, strlen(path) + 1, &response[1], 1);
        close(response[1]);
        (void)fd_passing_receive(response[0], &errnum, sizeof errnum, &fd, 1);
        close(response[0]);
    }

    /* An error number of 0 means that the broker opened the file but this process could not receive
     * the descriptor. */
    if (fd < 0)
        errno = errnum ? errnum : EMFILE;
    return fd;
}

bool broker_start_child(uint8_t kind, const int fds[BROKER_CHILD_FDS], struct err *err)
{
    return fd_passing_send(broker.sockets[SPAWNS], &kind, 1, fds, BROKER_CHILD_FDS) ||
           err_errno(err, errno, "sending a request to the broker process");
}
