/* Queues log lines, so that a blocked log output does not block the threads that log. Implements
 * the log queue with two buffers. Threads append lines to one while the writer writes the other,
 * and the writer swaps them when it is done. Only the used part of a buffer occupies memory. Each
 * line is passed to its own write(2) call, so the lines of processes that share a pipe do not
 * interleave.
 *
 * This file calls pthread directly and asserts nothing while it holds the lock, because a failed
 * assertion logs a line itself. */
#include "io/os/log_queue.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/metric_global.h"
#include "io/os/thread.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

static struct counter dropped_lines;
METRIC_GLOBAL(COUNTER, dropped_lines, "tocsin_log_lines_dropped_total",
              "Log lines that were dropped because the log output did not accept them in time.");

static char buffers[2][LOG_QUEUE_BYTES];

struct log_queue {
    pthread_mutex_t lock; /* Protects this struct and the filling buffer. Rank 10. */
    pthread_cond_t filled, written;
    bool enabled, started;
    unsigned filling; /* The index of the buffer that receives lines. */
    size_t filling_bytes;
    bool writing;        /* The writer has not finished its batch. */
    uint64_t unreported; /* Lines dropped since the last warning. */
};

#define LOG_QUEUE_INIT                                                                             \
    { .lock = PTHREAD_MUTEX_INITIALIZER,                                                           \
      .filled = PTHREAD_COND_INITIALIZER,                                                          \
      .written = PTHREAD_COND_INITIALIZER }

static struct log_queue queue = LOG_QUEUE_INIT;

static void append_line(struct str line)
{
    pthread_mutex_lock(&queue.lock);
    if (line.n <= LOG_QUEUE_BYTES - queue.filling_bytes) {
        memcpy(buffers[queue.filling] + queue.filling_bytes, line.p, line.n);
        queue.filling_bytes += line.n;
    } else {
        queue.unreported++;
        counter_add_shared(&dropped_lines, 1);
    }
    pthread_mutex_unlock(&queue.lock);
    pthread_cond_signal(&queue.filled);
}

bool log_queue_has_room(void)
{
    pthread_mutex_lock(&queue.lock);
    const bool has_room = queue.filling_bytes < LOG_QUEUE_BYTES / 2;
    pthread_mutex_unlock(&queue.lock);
    return has_room;
}

static void wait_until_written(void)
{
    struct timespec deadline;
    clock_gettime(CLOCK_MONOTONIC, &deadline);
    deadline.tv_sec += LOG_FLUSH_TIMEOUT_MS / 1000;

    pthread_mutex_lock(&queue.lock);
    while (queue.filling_bytes > 0 || queue.writing)
        if (pthread_cond_clockwait(&queue.written, &queue.lock, CLOCK_MONOTONIC, &deadline) != 0)
            break;
    pthread_mutex_unlock(&queue.lock);
}

static void write_lines(struct str batch)
{
    while (batch.n > 0) {
        size_t newline = str_find_byte(batch, '\n');
        size_t line_bytes = newline == STR_NPOS ? batch.n : newline + 1;
        log_output_write(str_sub(batch, 0, line_bytes));
        batch = str_from(batch, line_bytes);
    }
}

static void writer_main(void *arg)
{
    (void)arg;
    for (;;) {
        pthread_mutex_lock(&queue.lock);
        queue.writing = false;
        pthread_cond_broadcast(&queue.written);
        while (queue.filling_bytes == 0)
            pthread_cond_wait(&queue.filled, &queue.lock);

        struct str batch = str_of(buffers[queue.filling], queue.filling_bytes);
        uint64_t dropped = queue.unreported;
        queue.filling ^= 1;
        queue.filling_bytes = 0;
        queue.unreported = 0;
        queue.writing = true;
        pthread_mutex_unlock(&queue.lock);

        /* The warning goes into the empty buffer, so it appears where the lines are missing. */
        if (dropped > 0)
            log_warn("Dropped log lines because the log output was blocked",
                     LOG_INT("lines", dropped));
        write_lines(batch);
    }
}

/* Runs in a forked process, which has no writer. The parent writes the lines that were queued. */
static void reset_after_fork(void)
{
    log_output_set(NULL);
    queue = (struct log_queue)LOG_QUEUE_INIT;
    queue.enabled = true;
}

void log_queue_enable(void)
{
    queue.enabled = true;
    bool ok = pthread_atfork(NULL, NULL, reset_after_fork) == 0 && atexit(log_flush) == 0;
    ASSERT(ok);
}

void log_queue_start(void)
{
    static const struct log_output output = { append_line, wait_until_written };

    pthread_mutex_lock(&queue.lock);
    bool start = queue.enabled && !queue.started;
    queue.started = queue.enabled;
    pthread_mutex_unlock(&queue.lock);
    if (!start)
        return;

    struct thread writer;
    struct err err = { 0 };
    if (!thread_start(&writer, "log", writer_main, NULL, &err)) {
        log_warn("Failed to start the log writer, so logging can block", LOG_ERR(&err));
        return;
    }
    pthread_detach(writer.id);
    log_output_set(&output);
}
