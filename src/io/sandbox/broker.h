/* The broker is a small process that stays outside the sandbox and does two things that a sandboxed
 * process cannot:
 *
 * - It opens log files and secret files. A reload can name them in any directory, while a sandbox
 *   cannot be widened.
 * - It starts child processes. The broker has a single thread and has done no work, so forking it
 *   is safe, which forking the running server is not.
 *
 * The broker exits with its parent. A process has at most one broker. Start it on the main thread
 * before other threads or event loops exist, and stop it after they have exited. */
#ifndef TOCSIN_IO_SANDBOX_BROKER_H
#define TOCSIN_IO_SANDBOX_BROKER_H

#include "base/err.h"
#include "base/str.h"

#define BROKER_CHILD_FDS 2

enum broker_access { BROKER_APPEND, BROKER_READ, BROKER_ACCESSES };

/* The callbacks run on a copy of the memory at the time of broker_start(). */
struct broker_options {
    /* Decides whether a path may be opened, because the broker does not trust its clients. If it is
     * NULL, no file is opened. */
    bool (*may_open)(void *arg, enum broker_access access, struct str path);
    void *may_open_arg;

    /* The main function of a child, which returns the exit code. It must enter its own sandbox
     * before it reads from the descriptors. If it is NULL, no child is started. */
    int (*child_main)(void *arg, uint8_t kind, const int *fds);
    void *child_arg;
};

/* Forks the broker. Returns false and sets err if a system call fails. */
MUST_CHECK bool broker_start(const struct broker_options *options, struct err *err);

/* Stops the broker, if there is one, and waits for it to exit. */
void broker_stop(void);

/* Returns true if this process has started a broker that no longer runs. Only a restart of the
 * process brings it back. May be called on any thread. */
bool broker_has_exited(void);

/* Returns the process ID of the broker that this process has started, or 0. */
int broker_pid(void);

/* Opens path, and creates it if necessary for BROKER_APPEND. The caller owns the descriptor.
 * Returns -1 and sets errno on failure; EACCES also means that the path is not allowed or no broker
 * is running. May be called on any thread, and also in a child. */
int broker_open_file(enum broker_access access, const char *path);

/* Permanently gives up one kind of access for this process, which must have only one thread. */
void broker_drop_access(enum broker_access access);

/* Requests a child whose main function receives `kind` and copies of the sockets. The call does not
 * block, and may be made on any thread.
 *
 * The new process is a child of the calling process, which must wait for it, and is killed when
 * that process dies. The child reports its process ID through the sockets. If it cannot be created,
 * the copies of the sockets are closed. Returns false and sets err if the broker has exited or is
 * not reading requests. */
MUST_CHECK bool broker_start_child(uint8_t kind, const int fds[BROKER_CHILD_FDS], struct err *err);

#endif
