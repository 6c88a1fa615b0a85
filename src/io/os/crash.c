/* PR_SET_DUMPABLE would forbid dumps, too, but takes /proc/PID away from the owner's tools. */
#include "io/os/crash.h"

#include "base/compiler.h"

#include <stdio.h>
#include <sys/resource.h>

static const int fatal[] = { SIGABRT, SIGSEGV, SIGBUS, SIGILL, SIGFPE };

static struct {
    void (*last_word)(void *arg);
    void *arg;
    struct sigaction before[ARRAY_LEN(fatal)];
} watch;

void crash_forbid_dumps(void)
{
    /* A dump into a pipe heeds no limit but this one. It fails only where the limit is 0 for good. */
    setrlimit(RLIMIT_CORE, &(const struct rlimit){ 1, 1 });
    FILE *filter = fopen("/proc/self/coredump_filter", "we");
    if (filter) {
        fputs("0", filter);
        fclose(filter);
    }
}

static void on_crash(int signo, siginfo_t *info, void *context)
{
    (void)context;
    watch.last_word(watch.arg);
    crash_unwatch();
    if (info->si_code <= 0) /* it was sent; a fault comes again by itself, with its address */
        raise(signo);
}

void crash_watch(void (*last_word)(void *arg), void *arg)
{
    const struct sigaction action = { .sa_sigaction = on_crash,
                                      .sa_flags = SA_SIGINFO | SA_ONSTACK };
    watch.last_word = last_word;
    watch.arg = arg;
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigaction(fatal[i], &action, &watch.before[i]);
}

void crash_unwatch(void)
{
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigaction(fatal[i], &watch.before[i], NULL);
}

void crash_let_through(sigset_t *blocked)
{
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigdelset(blocked, fatal[i]);
}
