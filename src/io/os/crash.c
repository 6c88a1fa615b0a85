/* Disables core dumps. PR_SET_DUMPABLE is not used, because it would
 * also make /proc/PID inaccessible to the owner's tools. */
#include "io/os/crash.h"

#include "base/compiler.h"

#include <stdio.h>
#include <sys/resource.h>

static const int fatal[] = { SIGABRT, SIGSEGV, SIGBUS, SIGILL, SIGFPE };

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

void crash_unblock_signals(sigset_t *blocked)
{
    for (size_t i = 0; i < ARRAY_LEN(fatal); i++)
        sigdelset(blocked, fatal[i]);
}
