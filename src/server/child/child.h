/* One run of a child process, as the main process sees it. The metrics process and the senders are
 * such children. This module starts the process through the broker (io/sandbox/broker.h), carries
 * its messages, measures its memory and finds out why it ended. Its owner decides when to kill it
 * and when to start another.
 *
 * Unless noted, the functions must be called on the thread of the child's loop. They never wait for
 * the process. */
#ifndef TOCSIN_SERVER_CHILD_CHILD_H
#define TOCSIN_SERVER_CHILD_CHILD_H

#include "resource/memory_policy.h"
#include "server/child/channel.h"
#include "server/child/policy.h"

#include <sys/types.h>

enum child_kind { CHILD_KIND_METRICS, CHILD_KIND_SENDER };

/* The sockets that a child is started with. */
enum child_socket {
    CHILD_CHANNEL, /* A stream of messages (channel.h). */

    /* The child sends one packet with its process ID and the descriptors of its process_meter. The
     * parent may then pass HTTP connections (io/http_server/http_forward.h). */
    CHILD_CONNECTIONS,
};

enum child_end { CHILD_END_EXIT, CHILD_END_SIGNAL, CHILD_END_HANG, CHILD_END_MEMORY, CHILD_ENDS };

/* The values of the `reason` label of metrics. */
extern const struct str child_end_names[CHILD_ENDS];

struct child_exit {
    enum child_end reason;
    struct err detail; /* For example "killed by SIGSEGV". */
    int status;        /* From waitpid(), or 0 if it is unknown. */
};

struct child_options {
    struct loop *loop;
    enum child_kind kind;
    struct memory_policy *memory;
    size_t message_bytes_max;

    /* For how long to wait for a killed process that is stuck in the kernel. 0 means forever. */
    int64_t exit_wait_ms;

    /* Handles a message, whose payload is valid only during the call. */
    void (*receive)(void *arg, uint8_t type, struct str payload);

    /* Reports that the channel has closed or the process was killed. Messages that it had already
     * sent may still follow. May be NULL. */
    void (*exiting)(void *arg);

    /* Reports the end of the process. The child is freed when this returns. */
    void (*exited)(void *arg, const struct child_exit *exit);
    void *arg;
};

struct child_process;

/* Requests a process and copies the options. Messages may be sent at once. Returns NULL and sets
 * err if there are no descriptors or the broker does not accept the request. */
MUST_CHECK struct child_process *child_start(const struct child_options *options, struct err *err);

/* Return the parent's ends of the two sockets, which the child_process owns. */
struct channel *child_channel(const struct child_process *child);
int child_connections_fd(const struct child_process *child);

/* Returns the process ID, or 0 if the process has not announced itself. */
pid_t child_pid(struct child_process *child);

/* Returns the anonymous memory of the process in bytes, and reports it to the memory policy. */
uint64_t child_measure_memory(struct child_process *child);

/* Returns the sum of the last measurements of all children. May be called on any thread. */
uint64_t children_memory_bytes(void);

/* Returns the CPU time and the scheduling state of the process. Only the latter needs /proc. */
struct child_activity child_measure_activity(struct child_process *child);

/* Kills the process, unless it is already exiting. The text becomes child_exit.detail. */
void child_kill(struct child_process *child, enum child_end reason, const char *format, ...)
    PRINTF_LIKE(3, 4);

/* Runs in a new child, before it enters its sandbox. It names the process and reports it to the
 * parent. `fds` is indexed by enum child_socket. Returns false if the parent has stopped
 * waiting. */
MUST_CHECK bool child_announce(enum child_kind kind, const int *fds);

#endif
