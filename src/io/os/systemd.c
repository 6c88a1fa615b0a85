/* Implements the sd_notify and socket activation protocols without libsystemd, and the file
 * descriptor limit checks. */
#include "io/os/systemd.h"

#include "base/num.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { LISTEN_FDS_START = 3, LISTEN_FDS_MAX = 64, FILES_SPARE = 8 };

void systemd_process_init(void)
{
    /* Occupy closed standard descriptors. Otherwise data files would get these numbers and receive
     * log output. */
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) < 0)
            break;

    /* With SIGPIPE and SIGXFSZ ignored, the write returns an error that its caller reports. */
    static const int ignored[] = { SIGPIPE, SIGXFSZ,   SIGXCPU, SIGUSR1, SIGUSR2,
                                   SIGALRM, SIGVTALRM, SIGIO,   SIGPWR };

    for (size_t i = 0; i < ARRAY_LEN(ignored); i++)
        signal(ignored[i], SIG_IGN);
    for (int signo = SIGRTMIN; signo <= SIGRTMAX; signo++)
        signal(signo, SIG_IGN);
    struct rlimit r;

    if (getrlimit(RLIMIT_NOFILE, &r) == 0) {
        r.rlim_cur = r.rlim_max;
        setrlimit(RLIMIT_NOFILE, &r);
    }
}

bool systemd_notify(struct str message)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un sa = { .sun_family = AF_UNIX };
    if (!path || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof sa.sun_path)
        return false;

    size_t n = strlen(path);
    memcpy(sa.sun_path, path, n);
    if (path[0] == '@')
        sa.sun_path[0] = 0; /* A leading NUL selects the abstract socket namespace. */
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;

    ssize_t sent = sendto(fd, message.p, message.n, MSG_NOSIGNAL, (struct sockaddr *)&sa,
                          (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n));
    close(fd);
    return sent == (ssize_t)message.n;
}

int64_t systemd_watchdog_ms(void)
{
    uint64_t pid, us;
    const char *of = getenv("WATCHDOG_PID"), *text = getenv("WATCHDOG_USEC");
    if (!text || (of && (!num_parse_u64(str_c(of), 10, &pid) || pid != (uint64_t)getpid())))
        return 0;
    return num_parse_u64(str_c(text), 10, &us) && us <= (uint64_t)INT32_MAX * 1000
               ? (int64_t)(us / 1000)
               : 0;
}

size_t systemd_listen_fds(int *fd)
{
    uint64_t pid, count;
    *fd = LISTEN_FDS_START;
    if (!num_parse_u64(str_c(getenv("LISTEN_PID")), 10, &pid) || pid != (uint64_t)getpid() ||
        !num_parse_u64(str_c(getenv("LISTEN_FDS")), 10, &count) || count == 0 ||
        count > LISTEN_FDS_MAX)
        return 0;
    for (int i = 0; i < (int)count; i++)
        fcntl(LISTEN_FDS_START + i, F_SETFD, FD_CLOEXEC);
    return (size_t)count;
}

uint64_t fd_limit_get(void)
{
    struct rlimit r;
    return getrlimit(RLIMIT_NOFILE, &r) == 0 ? (uint64_t)r.rlim_cur : 1024;
}

bool fd_limit_has_room(unsigned n, unsigned share)
{
    int fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool ok =
        (uint64_t)fd < fd_limit_get() * share / 256 && (n == 1 || fd_limit_has_room(n - 1, share));
    close(fd);
    return ok;
}

bool fd_limit_check_spare(struct err *err)
{
    uint64_t limit = fd_limit_get(), spare = 0;
    for (uint64_t fd = 0; fd < limit && spare < FILES_SPARE; fd++)
        spare += fcntl((int)fd, F_GETFD) < 0;
    return spare == FILES_SPARE ||
           err_errno(err, EMFILE, "a limit of %d files leaves none for requests", (int)limit);
}
