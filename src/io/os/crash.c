/* Installs crash handlers and disables core dumps. PR_SET_DUMPABLE is not used, because it would
 * also make /proc/PID inaccessible to the owner's tools. */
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
    /* A limit of 1 is the only value that also disables dumps to a pipe. The call fails only if the
     * hard limit is already 0. */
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

    /* A sent signal must be raised again. A fault recurs on return, with its original address. */
    if (info->si_code <= 0)
        raise(signo);
}

void crash_watch(void (*handler)(void *arg), void *arg)
{
    const struct sigaction action = { .sa_sigaction = on_crash,
                                      .sa_flags = SA_SIGINFO | SA_ONSTACK };
    watch.last_word = handler;
    watch.arg = arg;
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigaction(fatal[i], &action, &watch.before[i]);
}

void crash_unwatch(void)
{
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigaction(fatal[i], &watch.before[i], NULL);
}

void crash_unblock_signals(sigset_t *blocked)
{
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigdelset(blocked, fatal[i]);
}
