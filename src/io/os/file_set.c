/* Reads small files, such as secrets and certificates, without blocking an event loop. Implements
 * file sets with a process-wide pool of worker threads.
 *
 * A struct file is one read of a path. It is queued, then read by a worker, and then immutable.
 * Each entry of a set refers to a file, and waits for it until it is read or the set times out.
 *
 * - At most one read of a path is queued or running, and new entries join it.
 * - Workers start on demand and exit when they have been idle for WORKER_IDLE_S.
 * - When a set stops waiting for a read that is older than FILE_SET_TIMEOUT_MS, it sends SIGURG to
 *   the worker. This interrupts a blocked open(2) or read(2), so the next set opens the path again
 *   and finds a file that has replaced the hanging one. A call that cannot be interrupted keeps its
 *   worker until it returns.
 * - If a read returns the same content as the previous one, and sets still hold that, the new
 *   entries share it. Thousands of concurrent requests thus hold one copy of a CA bundle. */
#include "io/os/file_set.h"

#include "base/lock.h"
#include "base/map.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { WORKER_IDLE_S = 60, READ_BYTES_MIN = 4096 };

struct file {
    struct file_source source; /* Owns the path, which is NUL-terminated. */
    size_t refs;               /* One for each entry, and one until the read has ended. */
    TAILQ_ENTRY(file) in_queue;
    LIST_HEAD(, entry) waiters;
    mono_ms overdue_at;
    bool running;
    pthread_t worker; /* Valid while running is set. */

    /* The result. Only the worker uses these fields until the read has ended. */
    struct buf text;
    struct err err;
};

struct entry {
    struct file_set *set;
    struct file *file;
    enum { ENTRY_WAITING, ENTRY_READ, ENTRY_TIMED_OUT } state;
    LIST_ENTRY(entry) link; /* Links the waiters of the file. */
};

struct file_set {
    struct loop *loop;
    struct loop_timer deadline;
    struct loop_call completion; /* Posted when no entry is waiting any more. */
    bool completed;
    void (*done)(void *arg);
    void *arg;
    size_t waiting, count;
    struct entry entries[];
};

static struct {
    /* Protects the pool, the files and the entries. A worker posts to a loop only while it holds
     * this lock, so the loop of a set that has been freed is never used. It is a leaf lock. */
    struct mutex lock;
    pthread_cond_t work;
    TAILQ_HEAD(, file) queue;
    size_t queued, workers, busy;
    struct map pending; /* The queued or running read of each path. */
    struct map latest;  /* The last successful read of each path, while entries refer to it. */
} pool = { .lock = MUTEX_INIT,
           .work = PTHREAD_COND_INITIALIZER,
           .queue = TAILQ_HEAD_INITIALIZER(pool.queue) };

static void file_release(struct file *f)
{
    if (--f->refs > 0)
        return;
    if (map_get(&pool.latest, f->source.path) == f)
        map_remove(&pool.latest, f->source.path);

    if (f->text.p)
        explicit_bzero(f->text.p, f->text.n);
    buf_deinit(&f->text);
    mem_free((void *)(uintptr_t)f->source.path.p);
    mem_free(f);
}

static void stop_waiting(struct entry *e)
{
    LIST_REMOVE(e, link);
    if (--e->set->waiting == 0)
        loop_post(e->set->loop, &e->set->completion);
}

/* ---- Workers ---- */

/* Unlike fs_read_file(), this does not repeat a system call that a signal has interrupted. */
static bool read_file(struct str path, struct buf *out, struct err *err)
{
    if (strlen(path.p) != path.n)
        return err_errno(err, EINVAL, "open %s", path.p);
    int fd = open(path.p, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    if (fd < 0)
        return err_errno(err, errno == EINTR ? ETIMEDOUT : errno, "open %s", path.p);

    /* Reserve the whole size at once, so that growing leaves no copy of a secret in the heap. */
    struct stat st;
    if (fstat(fd, &st) == 0 && st.st_size > 0 && st.st_size <= FILE_SET_BYTES_MAX)
        buf_reserve(out, (size_t)st.st_size + READ_BYTES_MIN);

    ssize_t got;
    do {
        buf_reserve(out, READ_BYTES_MIN);
        got = read(fd, out->p + out->n, out->capacity - out->n - 1);
        out->n += got > 0 ? (size_t)got : 0;
    } while (got > 0 && out->n <= FILE_SET_BYTES_MAX);
    int code = errno;
    out->p[out->n] = 0;
    close(fd);

    if (got < 0)
        return err_errno(err, code == EINTR ? ETIMEDOUT : code, "read %s", path.p);
    return got == 0 || err_set(err, ERR_LIMIT, "%s: size exceeds the limit of %d bytes", path.p,
                               FILE_SET_BYTES_MAX);
}

/* Passes the result of a read to its waiters. */
static void finish_read(struct file *f)
{
    struct file *result = f;
    map_remove(&pool.pending, f->source.path);

    if (f->err.code == ERR_NONE) {
        struct file *previous = map_remove(&pool.latest, f->source.path);
        if (previous && str_eq(buf_view(&previous->text), buf_view(&f->text)))
            result = previous;
        map_put(&pool.latest, result->source.path, result);
    }

    for (struct entry *e; (e = LIST_FIRST(&f->waiters)) != NULL;) {
        f->refs--;
        result->refs++;
        e->file = result;
        e->state = ENTRY_READ;
        stop_waiting(e);
    }
    file_release(f);
}

/* Removes the first queued read. Returns NULL if none arrives within WORKER_IDLE_S. */
static struct file *wait_for_read(void)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += WORKER_IDLE_S;
    while (pool.queued == 0 &&
           pthread_cond_clockwait(&pool.work, &pool.lock.m, CLOCK_MONOTONIC, &until) == 0)
        continue;

    struct file *f = TAILQ_FIRST(&pool.queue);
    if (f) {
        TAILQ_REMOVE(&pool.queue, f, in_queue);
        pool.queued--;
    }
    return f;
}

static void on_interrupt(int signo)
{
    (void)signo;
}

static void worker_main(void *arg)
{
    (void)arg;
    sigset_t interrupt;
    sigemptyset(&interrupt);
    sigaddset(&interrupt, SIGURG);
    sigaction(SIGURG, &(const struct sigaction){ .sa_handler = on_interrupt }, NULL);
    pthread_sigmask(SIG_UNBLOCK, &interrupt, NULL);

    mutex_lock(&pool.lock);
    for (struct file *f; (f = wait_for_read()) != NULL;) {
        f->worker = pthread_self();
        f->running = true;
        pool.busy++;
        mutex_unlock(&pool.lock);

        if (f->source.collect)
            f->source.collect(&f->text);
        else
            (void)read_file(f->source.path, &f->text, &f->err);

        mutex_lock(&pool.lock);
        pool.busy--;
        f->running = false;
        finish_read(f);
    }
    pool.workers--;
    mutex_unlock(&pool.lock);
}

/* Starts a worker unless there is an idle one for each queued read. If the thread cannot be
 * created, the reads wait for another worker or time out, and the next set tries again. */
static void ensure_worker(void)
{
    struct thread worker;
    struct err ignored;
    if (pool.queued <= pool.workers - pool.busy || pool.workers == FILE_SET_WORKERS_MAX ||
        !thread_start(&worker, "file-read", worker_main, NULL, &ignored))
        return;
    pthread_detach(worker.id);
    pool.workers++;
}

/* Returns the pending read of a source, and queues one if there is none. */
static struct file *request_read(const struct file_source *source)
{
    struct file *f = map_get(&pool.pending, source->path);
    if (!f) {
        char *path = mem_alloc(source->path.n + 1);
        memcpy(path, source->path.p, source->path.n);
        f = MEM_NEW(struct file);
        f->source = (struct file_source){ str_of(path, source->path.n), source->collect };
        f->refs = 1;
        f->overdue_at = mono_add(clock_mono(), FILE_SET_TIMEOUT_MS);

        map_put(&pool.pending, f->source.path, f);
        TAILQ_INSERT_TAIL(&pool.queue, f, in_queue);
        pool.queued++;
        pthread_cond_signal(&pool.work);
    }
    ensure_worker();
    return f;
}

/* ---- Sets ---- */

static void on_completion(void *arg)
{
    struct file_set *set = arg;
    set->completed = true;
    loop_timer_stop(set->loop, &set->deadline);
    set->done(set->arg);
}

/* Ends the wait of all entries whose read has not ended, and interrupts overdue reads. */
static void abandon_reads(struct file_set *set)
{
    for (struct entry *e = set->entries; e < set->entries + set->count; e++) {
        if (e->state != ENTRY_WAITING)
            continue;
        if (e->file->running && !mono_before(clock_mono(), e->file->overdue_at))
            pthread_kill(e->file->worker, SIGURG);
        e->state = ENTRY_TIMED_OUT;
        stop_waiting(e);
    }
}

static void on_deadline(void *arg)
{
    struct file_set *set = arg;
    mutex_lock(&pool.lock);
    abandon_reads(set);
    mutex_unlock(&pool.lock);
}

struct file_set *file_set_read(struct loop *l, const struct file_source *sources, size_t n,
                               void (*done)(void *arg), void *arg)
{
    size_t count = 0;
    for (size_t i = 0; i < n; i++)
        count += sources[i].path.n > 0;
    if (count == 0)
        return NULL;

    struct file_set *set = mem_alloc(sizeof *set + count * sizeof *set->entries);
    set->loop = l;
    set->deadline = (struct loop_timer){ .fire = on_deadline, .arg = set };
    set->completion = (struct loop_call){ .run = on_completion, .arg = set };
    set->done = done;
    set->arg = arg;
    set->waiting = count;

    mutex_lock(&pool.lock);
    for (size_t i = 0; i < n; i++) {
        if (sources[i].path.n == 0)
            continue;
        struct entry *e = &set->entries[set->count++];
        *e = (struct entry){ .set = set, .file = request_read(&sources[i]) };
        e->file->refs++;
        LIST_INSERT_HEAD(&e->file->waiters, e, link);
    }
    mutex_unlock(&pool.lock);

    loop_timer_in(l, &set->deadline, FILE_SET_TIMEOUT_MS);
    return set;
}

bool file_set_get(const struct file_set *set, struct str path, struct str *text, struct err *err)
{
    ASSERT(set && set->completed);
    const struct entry *e = set->entries, *end = e + set->count;
    while (e < end && !str_eq(e->file->source.path, path))
        e++;
    ASSERT(e < end);

    if (e->state == ENTRY_TIMED_OUT || e->file->err.code == ERR_TIMEOUT)
        return err_set(err, ERR_TIMEOUT, "read %.*s: i/o timeout", STR_ARG(path));
    if (e->file->err.code != ERR_NONE)
        return err_copy(err, &e->file->err);
    *text = buf_view(&e->file->text);
    return true;
}

void file_set_free(struct file_set *set)
{
    if (!set)
        return;

    mutex_lock(&pool.lock);
    abandon_reads(set);
    for (size_t i = 0; i < set->count; i++)
        file_release(set->entries[i].file);
    mutex_unlock(&pool.lock);

    if (!set->completed)
        loop_post_cancel(set->loop, &set->completion);
    loop_timer_stop(set->loop, &set->deadline);
    mem_free(set);
}
