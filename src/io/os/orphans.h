/* Reaps the processes that the kernel gives to process 1 or to a subreaper when their parent exits.
 * Each would otherwise count towards the container's limit of tasks forever.
 *
 * Orphans become children of the main thread. Code that waits for a child of that thread claims it
 * first. The children of other threads need no claim. */
#ifndef TOCSIN_IO_OS_ORPHANS_H
#define TOCSIN_IO_OS_ORPHANS_H

#include <stdbool.h>
#include <sys/queue.h>
#include <sys/types.h>

struct process_claim {
    _Atomic pid_t pid; /* Until the owner sets it, it is 0 and the claim covers every process. */
    LIST_ENTRY(process_claim) link;
};

/* Begin and end a claim, which the caller owns. They may be called on any thread. */
void orphans_add_claim(struct process_claim *claim);
void orphans_remove_claim(struct process_claim *claim);

/* Reaps the unclaimed children that have exited, without blocking. Returns false if it must be
 * called again later, because a claimed child hides the others. Call it on the main thread. */
bool orphans_reap(void);

#endif
