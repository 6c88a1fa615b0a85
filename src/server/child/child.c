/* A child closes its channel only by exiting. A closed channel and a kill therefore lead to the
 * same state, in which the parent polls for the exit status. */
#include "server/child/child.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/orphans.h"
#include "io/os/process_metrics.h"
#include "io/sandbox/broker.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define REAP_POLL_MS 5

const struct str child_end_names[CHILD_ENDS] = {
    [CHILD_END_EXIT] = STR_INIT("exit"),
    [CHILD_END_SIGNAL] = STR_INIT("signal"),
    [CHILD_END_HANG] = STR_INIT("hang"),
    [CHILD_END_MEMORY] = STR_INIT("memory"),
};

struct child_process {
    struct child_options options;
    pid_t pid;
    int fds[BROKER_CHILD_FDS];
    struct process_meter meter;
    struct channel *channel;
    uint64_t memory_bytes; /* This child's part of metrics_bytes or senders_bytes. */

    struct process_claim claim;
    bool is_exiting;
    int64_t exiting_ms;
    struct loop_timer reap_timer;
    struct child_exit exit; /* child_kill() sets the reason in advance. */
};

/* The owners of children run on different threads, and share one memory limit. */
static _Atomic uint64_t metrics_bytes, senders_bytes;

struct channel *child_channel(const struct child_process *child)
{
    return child->channel;
}

int child_connections_fd(const struct child_process *child)
{
    return child->fds[CHILD_CONNECTIONS];
}

pid_t child_pid(struct child_process *child)
{
    pid_t pid;
    if (!child->pid && fd_passing_receive(child->fds[CHILD_CONNECTIONS], &pid, sizeof pid,
                                          child->meter.fds, 2) == sizeof pid) {
        child->pid = pid;
        child->claim.pid = pid;
        if (child->options.kind == CHILD_KIND_METRICS)
            log_info("Started the metrics process", LOG_INT("pid", pid));
    }
    return child->pid;
}

/* ---- memory ---- */

static void record_memory(struct child_process *child, uint64_t bytes)
{
    if (child->options.kind == CHILD_KIND_METRICS) {
        atomic_fetch_add(&metrics_bytes, bytes - child->memory_bytes);
        memory_set_other_process(child->options.memory, atomic_load(&metrics_bytes));
    } else {
        atomic_fetch_add(&senders_bytes, bytes - child->memory_bytes);
        memory_set_senders(child->options.memory, atomic_load(&senders_bytes));
    }
    child->memory_bytes = bytes;
}

uint64_t child_measure_memory(struct child_process *child)
{
    if (child_pid(child))
        record_memory(child, process_meter_read(&child->meter));
    return child->memory_bytes;
}

uint64_t children_memory_bytes(void)
{
    return atomic_load(&metrics_bytes) + atomic_load(&senders_bytes);
}

/* ---- activity ---- */

/* Returns the state in /proc/PID/stat, which starts with "PID (NAME) STATE", or 0. */
static char read_state(pid_t pid)
{
    char path[32], text[64] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    const ssize_t length = read(fd, text, sizeof text - 1);
    close(fd);

    /* If /proc belongs to another PID namespace, the file describes some other program. */
    const char *name_end = strstr(text, ") ");
    if (length <= 0 || !name_end || !strstr(text, "(tocsin-"))
        return 0;
    return name_end[2];
}

struct child_activity child_measure_activity(struct child_process *child)
{
    if (!child_pid(child))
        return (struct child_activity){ 0 };

    clockid_t clock;
    struct timespec used = { 0 };
    if (clock_getcpuclockid(child->pid, &clock) == 0)
        (void)clock_gettime(clock, &used);
    return (struct child_activity){ .cpu_ns = (int64_t)used.tv_sec * 1000000000 + used.tv_nsec,
                                    .state = read_state(child->pid) };
}

/* ---- the end of a process ---- */

static void child_free(struct child_process *child)
{
    orphans_remove_claim(&child->claim);
    channel_free(child->channel);
    process_meter_close(&child->meter);
    for (size_t i = 0; i < ARRAY_LEN(child->fds); i++)
        if (child->fds[i] >= 0)
            close(child->fds[i]);
    mem_free(child);
}

/* Derives the reason from the status, for a process that the parent has not killed. */
static void describe_exit(pid_t pid, struct child_exit *exit)
{
    const int signal_number = WTERMSIG(exit->status);
    exit->reason = WIFSIGNALED(exit->status) ? CHILD_END_SIGNAL : CHILD_END_EXIT;
    if (!pid)
        err_set(&exit->detail, ERR_UNAVAILABLE, "the broker could not create the process");
    else if (exit->reason == CHILD_END_EXIT)
        err_set(&exit->detail, ERR_UNAVAILABLE, "exited with code %d", WEXITSTATUS(exit->status));
    else if (sigabbrev_np(signal_number))
        err_set(&exit->detail, ERR_UNAVAILABLE, "killed by SIG%s", sigabbrev_np(signal_number));
    else
        err_set(&exit->detail, ERR_UNAVAILABLE, "killed by signal %d", signal_number);
}

static void reap(void *arg)
{
    struct child_process *child = arg;
    const int64_t wait_ms = child->options.exit_wait_ms;
    const bool still_exists = child->pid && waitpid(child->pid, &child->exit.status, WNOHANG) == 0;
    if (still_exists && (wait_ms == 0 || child->exiting_ms < wait_ms)) {
        child->exiting_ms += REAP_POLL_MS;
        loop_timer_in(child->options.loop, &child->reap_timer, REAP_POLL_MS);
        return;
    }

    if (child->exit.detail.code == ERR_NONE)
        describe_exit(child->pid, &child->exit);
    record_memory(child, 0);
    child->options.exited(child->options.arg, &child->exit);
    child_free(child);
}

/* Makes sure that the process ends, and begins to wait for that. */
static void begin_exit(void *arg)
{
    struct child_process *child = arg;
    if (child->is_exiting)
        return;
    child->is_exiting = true;

    /* A process that has not announced itself can no longer do so, and exits. The signal does not
     * change the status of a process that is already exiting. */
    shutdown(child->fds[CHILD_CONNECTIONS], SHUT_RD);
    if (child_pid(child))
        kill(child->pid, SIGKILL);

    if (child->options.exiting)
        child->options.exiting(child->options.arg);
    loop_timer_in(child->options.loop, &child->reap_timer, 0);
}

void child_kill(struct child_process *child, enum child_end reason, const char *format, ...)
{
    if (child->is_exiting)
        return;

    va_list args;
    va_start(args, format);
    err_vset(&child->exit.detail, ERR_UNAVAILABLE, format, args);
    va_end(args);
    child->exit.reason = reason;
    begin_exit(child);
}

/* ---- the start of a process ---- */

static void receive(void *arg, uint8_t type, struct str payload)
{
    struct child_process *child = arg;
    if (child_pid(child)) /* The announcement precedes all messages. */
        child->options.receive(child->options.arg, type, payload);
}

/* Creates the socket pairs and asks the broker to start a process with one end of each. */
static bool request_child(struct child_process *child, struct err *err)
{
    static const int types[] = {
        [CHILD_CHANNEL] = SOCK_STREAM, [CHILD_CONNECTIONS] = SOCK_SEQPACKET
    };
    int child_ends[BROKER_CHILD_FDS];
    size_t n = 0;
    bool ok = true;
    while (ok && n < ARRAY_LEN(types)) {
        int ends[2];
        ok = socketpair(AF_UNIX, types[n] | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0 ||
             err_errno(err, errno, "socketpair");
        if (ok) {
            child->fds[n] = ends[0];
            child_ends[n++] = ends[1];
        }
    }

    ok = ok && broker_start_child((uint8_t)child->options.kind, child_ends, err);
    while (n > 0)
        close(child_ends[--n]);
    return ok;
}

struct child_process *child_start(const struct child_options *options, struct err *err)
{
    struct child_process *child = MEM_NEW(struct child_process);
    *child = (struct child_process){ .options = *options,
                                     .fds = { -1, -1 },
                                     .meter.fds = { -1, -1 },
                                     .reap_timer = { .fire = reap, .arg = child } };
    orphans_add_claim(&child->claim);
    if (!request_child(child, err)) {
        child_free(child);
        return NULL;
    }

    child->channel =
        channel_new(&(struct channel_options){ .loop = options->loop,
                                               .fd = child->fds[CHILD_CHANNEL],
                                               .message_bytes_max = options->message_bytes_max,
                                               .receive = receive,
                                               .closed = begin_exit,
                                               .arg = child });
    return child;
}

/* If the kernel must kill a process to free memory, it should choose this one. */
static void raise_oom_score(void)
{
    int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (score < 0)
        return;
    if (write(score, "1000", 4) < 0)
        log_debug("Failed to raise the OOM score of the metrics process");
    close(score);
}

bool child_announce(enum child_kind kind, const int *fds)
{
    prctl(PR_SET_NAME, kind == CHILD_KIND_METRICS ? "tocsin-metrics" : "tocsin-sender");
    if (kind == CHILD_KIND_METRICS)
        raise_oom_score();

    /* Only the main process reports to systemd. */
    unsetenv("NOTIFY_SOCKET");
    unsetenv("WATCHDOG_USEC");

    /* A sandboxed parent may be unable to open these files itself. */
    const pid_t pid = getpid();
    struct process_meter meter = process_meter_open(0);
    size_t count = 0;
    while (count < ARRAY_LEN(meter.fds) && meter.fds[count] >= 0)
        count++;
    bool ok = fd_passing_send(fds[CHILD_CONNECTIONS], &pid, sizeof pid, meter.fds, count);
    process_meter_close(&meter);
    return ok;
}
