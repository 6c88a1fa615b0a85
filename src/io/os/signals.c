/* Receives signals through a signalfd. They are blocked in every thread, so no asynchronous handler
 * runs. */
#include "io/os/signals.h"

#include "base/mem.h"
#include "io/os/orphans.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

enum { REAP_RETRY_MS = 100 };

struct signals {
    struct loop *loop;
    struct loop_timer reap_timer;
    int fd;
    struct loop_poll *poll;
    void (*caught)(void *arg, int signo);
    void *arg;
};

static void fill_handled_set(sigset_t *set)
{
    sigemptyset(set);
    sigaddset(set, SIGHUP);
    sigaddset(set, SIGINT);
    sigaddset(set, SIGTERM);
    sigaddset(set, SIGQUIT);
    sigaddset(set, SIGCHLD);
}

void signals_block(void)
{
    sigset_t set;
    fill_handled_set(&set);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
}

static void reap(void *arg)
{
    struct signals *signals = arg;
    if (!orphans_reap())
        loop_timer_in(signals->loop, &signals->reap_timer, REAP_RETRY_MS);
}

static void on_ready(void *arg, unsigned events)
{
    struct signals *signals = arg;
    struct signalfd_siginfo info;
    (void)events;
    if (read(signals->fd, &info, sizeof info) != sizeof info)
        return;
    if (info.ssi_signo == SIGCHLD)
        reap(signals);
    else
        signals->caught(signals->arg, (int)info.ssi_signo);
}

struct signals *signals_new(struct loop *loop, void (*caught)(void *arg, int signo), void *arg,
                            struct err *err)
{
    sigset_t set;
    fill_handled_set(&set);
    int fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (fd < 0) {
        err_errno(err, errno, "signalfd");
        return NULL;
    }

    struct signals *signals = MEM_NEW(struct signals);
    signals->loop = loop;
    signals->reap_timer = (struct loop_timer){ .fire = reap, .arg = signals };
    signals->fd = fd;
    signals->caught = caught;
    signals->arg = arg;
    signals->poll = loop_poll_new(loop, fd, on_ready, signals);
    loop_poll_set(signals->poll, LOOP_READ);
    return signals;
}

void signals_free(struct signals *signals)
{
    if (!signals)
        return;
    loop_timer_stop(signals->loop, &signals->reap_timer);
    loop_poll_free(signals->poll);
    close(signals->fd);
    mem_free(signals);
}
