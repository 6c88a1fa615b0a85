/* Each command has a detached thread, because starting a program and waiting for it can both block
 * on a slow file system. The thread polls for the exit instead of waiting for the end of the output,
 * since a background process of the program may keep the pipes open. */
#include "io/os/command.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/lock.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/loop.h"
#include "io/os/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#define POLL_MS          20
#define STDERR_BYTES_MAX 512

enum { OUT, ERR, STREAMS };

struct command {
    struct loop *loop;
    struct command_options options; /* The lists are valid only in command_start(). */
    struct arena arena;             /* Holds argv and envp. */
    char **argv, **envp;

    /* The results belong to the command's thread until it posts `completion`. */
    struct buf output[STREAMS];
    struct err err;
    struct loop_call completion;

    /* Protects the following fields. Only the loop's queue is locked while it is held. */
    struct mutex lock;
    pid_t pid; /* Not 0 from the start of the process until it is reaped, so it is safe to kill. */
    bool cancelled, finished;
};

static void command_free(struct command *c)
{
    for (size_t i = 0; i < STREAMS; i++)
        buf_deinit(&c->output[i]);
    arena_deinit(&c->arena);
    mutex_deinit(&c->lock);
    mem_free(c);
}

/* ---- The command's thread ---- */

/* Starts the process with the given descriptors as its output. Returns 0 or an errno value. */
static int spawn(struct command *c, int out, int err)
{
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, out, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&files, err, STDERR_FILENO);
    posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1);

    /* The program must not inherit the signals that this thread blocks or the server ignores. */
    sigset_t none, all;
    posix_spawnattr_t attributes;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK |
                                              POSIX_SPAWN_SETSIGDEF);

    pid_t pid;
    int error = posix_spawnp(&pid, c->argv[0], &files, &attributes, c->argv, c->envp);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&files);
    if (error)
        return error;

    mutex_lock(&c->lock);
    c->pid = pid;
    if (c->cancelled)
        kill(-pid, SIGKILL);
    mutex_unlock(&c->lock);
    return 0;
}

/* Waits up to wait_ms for output and reads one chunk of each stream. A stream that has ended is
 * disabled in `pipes`. Returns whether anything was read. */
static bool read_output(struct command *c, struct pollfd pipes[STREAMS], int wait_ms)
{
    bool progress = false;
    if (poll(pipes, STREAMS, wait_ms) <= 0)
        return false;

    for (size_t i = 0; i < STREAMS; i++) {
        char chunk[4096];
        if (!pipes[i].revents)
            continue;
        ssize_t n = read(pipes[i].fd, chunk, sizeof chunk);
        if (n <= 0)
            pipes[i].fd = -1;
        else if (i == OUT || c->output[i].n < STDERR_BYTES_MAX)
            buf_append(&c->output[i], chunk, (size_t)n);
        progress = progress || (n > 0 && i == OUT);
    }
    return progress;
}

/* Returns whether the process has ended, and then sets *status. */
static bool reap(struct command *c, int *status)
{
    mutex_lock(&c->lock);
    if (c->pid && waitpid(c->pid, status, WNOHANG) != 0)
        c->pid = 0;
    bool ended = c->pid == 0;
    mutex_unlock(&c->lock);
    return ended;
}

static void supervise(struct command *c, int out, int err)
{
    struct pollfd pipes[STREAMS] = { { .fd = out, .events = POLLIN },
                                     { .fd = err, .events = POLLIN } };
    const mono_ms deadline = mono_add(clock_mono(), c->options.timeout_ms);
    bool timed_out = false;
    int status = 0;

    while (!reap(c, &status)) {
        timed_out = !mono_before(clock_mono(), deadline);
        if (timed_out || c->output[OUT].overflow)
            kill(-c->pid, SIGKILL);
        read_output(c, pipes, POLL_MS);
    }
    while (read_output(c, pipes, 0) && !c->output[OUT].overflow)
        continue;

    if (c->output[OUT].overflow)
        err_set(&c->err, ERR_LIMIT, "wrote more than %zu MiB", COMMAND_OUTPUT_BYTES_MAX >> 20);
    else if (WIFSIGNALED(status) && timed_out)
        err_set(&c->err, ERR_TIMEOUT, "did not finish within %g s",
                (double)c->options.timeout_ms / 1000);
    else if (WIFSIGNALED(status))
        err_set(&c->err, ERR_IO, "was killed by signal %d", WTERMSIG(status));
    else if (WEXITSTATUS(status) != 0)
        err_set(&c->err, ERR_IO, "exited with status %d", WEXITSTATUS(status));
    else
        return;

    const struct str message = str_trim(str_sub(buf_view(&c->output[ERR]), 0, STDERR_BYTES_MAX));
    err_set(&c->err, c->err.code, "%s %s%s%.*s", c->argv[0], c->err.text, message.n ? ": " : "",
            STR_ARG(message));
}

static void close_if_open(int fd)
{
    if (fd >= 0)
        close(fd);
}

/* Passes the result to the loop, or frees the command if it was cancelled. */
static void finish(struct command *c)
{
    mutex_lock(&c->lock);
    const bool cancelled = c->cancelled;
    c->finished = true;
    if (!cancelled)
        loop_post(c->loop, &c->completion);
    mutex_unlock(&c->lock);

    if (cancelled)
        command_free(c);
}

static void run(void *arg)
{
    struct command *c = arg;
    int out[2] = { -1, -1 }, err[2] = { -1, -1 };

    int error =
        pipe2(out, O_CLOEXEC) == 0 && pipe2(err, O_CLOEXEC) == 0 ? spawn(c, out[1], err[1]) : errno;
    close_if_open(out[1]);
    close_if_open(err[1]);
    if (error)
        err_errno(&c->err, error, "starting %s", c->argv[0]);
    else
        supervise(c, out[0], err[0]);

    close_if_open(out[0]);
    close_if_open(err[0]);
    finish(c);
}

/* ---- The event loop ---- */

static void complete(void *arg)
{
    struct command *c = arg;

    /* The thread posts this call before it releases the lock, which must happen before the free. */
    mutex_lock(&c->lock);
    mutex_unlock(&c->lock);
    c->options.done(c->options.arg, buf_view(&c->output[OUT]), &c->err);
    command_free(c);
}

static char *copy_string(struct command *c, struct str s)
{
    return (char *)(uintptr_t)arena_cstr(&c->arena, s);
}

/* Appends a "NAME=value" entry to envp unless it defines that name already. */
static void add_variable(struct command *c, struct str entry)
{
    const struct str prefix = str_sub(entry, 0, str_find_byte(entry, '=') + 1);
    char **slot = c->envp;
    while (*slot && !str_starts(str_c(*slot), prefix))
        slot++;
    if (!*slot)
        *slot = copy_string(c, entry);
}

struct command *command_start(struct loop *l, const struct command_options *options)
{
    struct command *c = MEM_NEW(struct command);
    c->loop = l;
    c->options = *options;
    c->output[OUT].limit_bytes = COMMAND_OUTPUT_BYTES_MAX;
    c->completion = (struct loop_call){ .run = complete, .arg = c };
    arena_init(&c->arena, ARENA_NO_LIMIT);
    mutex_init(&c->lock);

    ASSERT(options->arguments.n > 0);
    c->argv = arena_alloc_array(&c->arena, options->arguments.n + 1, sizeof *c->argv);
    for (size_t i = 0; i < options->arguments.n; i++)
        c->argv[i] = copy_string(c, options->arguments.v[i]);

    size_t inherited = 0;
    while (environ[inherited])
        inherited++;
    c->envp = arena_alloc_array(&c->arena, options->environment.n + inherited + 1, sizeof *c->envp);
    for (size_t i = options->environment.n; i-- > 0;)
        add_variable(c, options->environment.v[i]);
    for (size_t i = 0; i < inherited; i++)
        add_variable(c, str_c(environ[i]));

    struct thread thread;
    if (thread_start(&thread, "command", run, c, &c->err))
        pthread_detach(thread.id);
    else
        finish(c);
    return c;
}

void command_cancel(struct command *c)
{
    if (!c)
        return;

    mutex_lock(&c->lock);
    const bool finished = c->finished;
    c->cancelled = true;
    if (c->pid)
        kill(-c->pid, SIGKILL);
    mutex_unlock(&c->lock);

    if (finished) {
        loop_post_cancel(c->loop, &c->completion);
        command_free(c);
    }
}
