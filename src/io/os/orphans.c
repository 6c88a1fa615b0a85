/* Looks at each exited child with WNOWAIT, so that the owner of a claim still gets its status. */
#include "io/os/orphans.h"

#include "base/lock.h"

#include <stddef.h>
#include <sys/wait.h>

static struct mutex lock = MUTEX_INIT; /* Protects the list. Rank 9. */
static LIST_HEAD(, process_claim) claims;

void orphans_add_claim(struct process_claim *claim)
{
    mutex_lock(&lock);
    LIST_INSERT_HEAD(&claims, claim, link);
    mutex_unlock(&lock);
}

void orphans_remove_claim(struct process_claim *claim)
{
    mutex_lock(&lock);
    LIST_REMOVE(claim, link);
    mutex_unlock(&lock);
}

static bool is_claimed(pid_t pid)
{
    mutex_lock(&lock);
    const struct process_claim *claim = LIST_FIRST(&claims);
    while (claim && claim->pid != 0 && claim->pid != pid)
        claim = LIST_NEXT(claim, link);
    mutex_unlock(&lock);
    return claim != NULL;
}

bool orphans_reap(void)
{
    for (;;) {
        siginfo_t info = { 0 };
        if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT | __WNOTHREAD) != 0 || !info.si_pid)
            return true;
        if (is_claimed(info.si_pid) || waitpid(info.si_pid, NULL, WNOHANG) <= 0)
            return false;
    }
}
