/* Each command has a detached thread, because starting a program and waiting for it can both block
 * on a slow file system. The thread polls for the exit instead of waiting for the end of the
 * output, since a background process of the program may keep the pipes open. */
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

    /* Protects the following fields. Rank 9. */
    struct mutex lock;
    pid_t pid; /* Not 0 from the start of the process until it is reaped, so it is safe to kill. */
    bool cancelled, finished;
};

static void command_free(struct command *command)
{
    for (size_t i = 0; i < STREAMS; i++)
        buf_deinit(&command->output[i]);
    arena_deinit(&command->arena);
    mutex_deinit(&command->lock);
    mem_free(command);
}

/* ---- The command's thread ---- */

/* Starts the process with the given descriptors as its output. Returns 0 or an errno value. */
static int spawn(struct command *command, int stdout_fd, int stderr_fd)
{
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, stdout_fd, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&files, stderr_fd, STDERR_FILENO);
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
    int error =
        posix_spawnp(&pid, command->argv[0], &files, &attributes, command->argv, command->envp);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&files);
    if (error)
        return error;

    mutex_lock(&command->lock);
    command->pid = pid;
    if (command->cancelled)
        kill(-pid, SIGKILL);
    mutex_unlock(&command->lock);
    return 0;
}

/* Waits up to wait_ms for output and reads one chunk of each stream. A stream that has ended is
 * disabled in `pipes`. Returns whether standard output had data. */
static bool read_output(struct command *command, struct pollfd pipes[STREAMS], int wait_ms)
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
        else if (i == OUT || command->output[i].n < STDERR_BYTES_MAX)
            buf_append(&command->output[i], chunk, (size_t)n);
        progress = progress || (n > 0 && i == OUT);
    }
    return progress;
}

/* Returns whether the process has ended, and then sets *status. */
static bool reap(struct command *command, int *status)
{
    mutex_lock(&command->lock);
    if (command->pid && waitpid(command->pid, status, WNOHANG) != 0)
        command->pid = 0;
    bool ended = command->pid == 0;
    mutex_unlock(&command->lock);
    return ended;
}

/* Collects the output until the process ends, and kills it at a limit. Sets command->err unless it
 * succeeds. */
static void supervise(struct command *command, int stdout_fd, int stderr_fd)
{
    struct pollfd pipes[STREAMS] = { { .fd = stdout_fd, .events = POLLIN },
                                     { .fd = stderr_fd, .events = POLLIN } };
    const mono_ms deadline = mono_add(clock_mono(), command->options.timeout_ms);
    bool timed_out = false;
    int status = 0;

    while (!reap(command, &status)) {
        timed_out = !mono_before(clock_mono(), deadline);
        if (timed_out || command->output[OUT].overflow)
            kill(-command->pid, SIGKILL);
        read_output(command, pipes, POLL_MS);
    }

    /* The pipes may still hold output from before the exit. */
    bool has_more;
    do
        has_more = read_output(command, pipes, /*wait_ms=*/0);
    while (has_more && !command->output[OUT].overflow);

    if (command->output[OUT].overflow)
        err_set(&command->err, ERR_LIMIT, "wrote more than %zu MiB",
                COMMAND_OUTPUT_BYTES_MAX >> 20);
    else if (WIFSIGNALED(status) && timed_out)
        err_set(&command->err, ERR_TIMEOUT, "did not finish within %g s",
                (double)command->options.timeout_ms / 1000);
    else if (WIFSIGNALED(status))
        err_set(&command->err, ERR_IO, "was killed by signal %d", WTERMSIG(status));
    else if (WEXITSTATUS(status) != 0)
        err_set(&command->err, ERR_IO, "exited with status %d", WEXITSTATUS(status));
    else
        return;

    const struct str message =
        str_trim(str_sub(buf_view(&command->output[ERR]), 0, STDERR_BYTES_MAX));
    err_set(&command->err, command->err.code, "%s %s%s%.*s", command->argv[0], command->err.text,
            message.n ? ": " : "", STR_ARG(message));
}

static void close_if_open(int fd)
{
    if (fd >= 0)
        close(fd);
}

/* Passes the result to the loop, or frees the command if it was cancelled. */
static void post_result(struct command *command)
{
    mutex_lock(&command->lock);
    const bool cancelled = command->cancelled;
    command->finished = true;
    if (!cancelled)
        loop_post(command->loop, &command->completion);
    mutex_unlock(&command->lock);

    if (cancelled)
        command_free(command);
}

static void command_main(void *arg)
{
    struct command *command = arg;
    int stdout_pipe[2] = { -1, -1 }, stderr_pipe[2] = { -1, -1 };

    const bool has_pipes = pipe2(stdout_pipe, O_CLOEXEC) == 0 && pipe2(stderr_pipe, O_CLOEXEC) == 0;
    const int error = has_pipes ? spawn(command, stdout_pipe[1], stderr_pipe[1]) : errno;
    close_if_open(stdout_pipe[1]);
    close_if_open(stderr_pipe[1]);
    if (error)
        err_errno(&command->err, error, "starting %s", command->argv[0]);
    else
        supervise(command, stdout_pipe[0], stderr_pipe[0]);

    close_if_open(stdout_pipe[0]);
    close_if_open(stderr_pipe[0]);
    post_result(command);
}

/* ---- The event loop ---- */

static void complete(void *arg)
{
    struct command *command = arg;

    /* The thread posts this call before it releases the lock, which must happen before the free. */
    mutex_lock(&command->lock);
    mutex_unlock(&command->lock);
    command->options.done(command->options.arg, buf_view(&command->output[OUT]), &command->err);
    command_free(command);
}

static char *copy_string(struct command *command, struct str text)
{
    return discard_const(arena_cstr(&command->arena, text));
}

/* Appends a "NAME=value" entry to envp unless it defines that name already. */
static void add_variable(struct command *command, struct str entry)
{
    const struct str prefix = str_sub(entry, 0, str_find_byte(entry, '=') + 1);
    char **slot = command->envp;
    while (*slot && !str_starts(str_c(*slot), prefix))
        slot++;
    if (!*slot)
        *slot = copy_string(command, entry);
}

struct command *command_start(struct loop *loop, const struct command_options *options)
{
    struct command *command = MEM_NEW(struct command);
    command->loop = loop;
    command->options = *options;
    command->output[OUT].limit_bytes = COMMAND_OUTPUT_BYTES_MAX;
    command->completion = (struct loop_call){ .run = complete, .arg = command };
    arena_init(&command->arena, ARENA_NO_LIMIT);
    mutex_init(&command->lock);

    ASSERT(options->arguments.n > 0);
    command->argv =
        arena_alloc_array(&command->arena, options->arguments.n + 1, sizeof *command->argv);
    for (size_t i = 0; i < options->arguments.n; i++)
        command->argv[i] = copy_string(command, options->arguments.v[i]);

    size_t inherited = 0;
    while (environ[inherited])
        inherited++;
    command->envp = arena_alloc_array(&command->arena, options->environment.n + inherited + 1,
                                      sizeof *command->envp);
    /* The first definition of a name stays, so the entries are added in order of precedence. */
    for (size_t i = options->environment.n; i-- > 0;)
        add_variable(command, options->environment.v[i]);
    for (size_t i = 0; i < inherited; i++)
        add_variable(command, str_c(environ[i]));

    struct thread thread;
    if (thread_start(&thread, "command", command_main, command, &command->err))
        pthread_detach(thread.id);
    else
        post_result(command);
    return command;
}

void command_cancel(struct command *command)
{
    if (!command)
        return;

    mutex_lock(&command->lock);
    const bool finished = command->finished;
    command->cancelled = true;
    if (command->pid)
        kill(-command->pid, SIGKILL);
    mutex_unlock(&command->lock);

    if (finished) {
        loop_post_cancel(command->loop, &command->completion);
        command_free(command);
    }
}
