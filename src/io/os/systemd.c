/* Implements the sd_notify and socket activation protocols without libsystemd. */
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

enum { LISTEN_FDS_START = 3, LISTEN_FDS_MAX = 64 };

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
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
}

bool systemd_notify(struct str message)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    if (!path || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof address.sun_path)
        return false;

    size_t path_bytes = strlen(path);
    memcpy(address.sun_path, path, path_bytes);
    if (path[0] == '@')
        address.sun_path[0] = 0; /* A leading NUL selects the abstract socket namespace. */
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;

    ssize_t sent = sendto(fd, message.p, message.n, MSG_NOSIGNAL, (struct sockaddr *)&address,
                          (socklen_t)(offsetof(struct sockaddr_un, sun_path) + path_bytes));
    close(fd);
    return sent == (ssize_t)message.n;
}

int64_t systemd_watchdog_ms(void)
{
    uint64_t pid, interval_us;
    const char *pid_text = getenv("WATCHDOG_PID"), *interval_text = getenv("WATCHDOG_USEC");
    if (!interval_text ||
        (pid_text && (!num_parse_u64(str_c(pid_text), 10, &pid) || pid != (uint64_t)getpid())))
        return 0;
    return num_parse_u64(str_c(interval_text), 10, &interval_us) &&
                   interval_us <= (uint64_t)INT32_MAX * 1000
               ? (int64_t)(interval_us / 1000)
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
