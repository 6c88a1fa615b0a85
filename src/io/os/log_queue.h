/* A bounded queue between the threads that log and a thread that writes the log output. If the
 * output blocks, for example because a pipe is not being read, lines are dropped and counted in
 * tocsin_log_lines_dropped_total. The threads that log never wait for the output.
 *
 * The queue starts in two steps, because a thread that is created before the sandbox would not be
 * restricted by it. Until both steps are done, lines are written synchronously. A forked process
 * starts with an empty queue and without a writer, and repeats the second step. */
#ifndef TOCSIN_IO_OS_LOG_QUEUE_H
#define TOCSIN_IO_OS_LOG_QUEUE_H

#include <stdbool.h>

/* The queue holds this many bytes, in addition to the batch that is being written. */
#define LOG_QUEUE_BYTES (1024 * 1024)

/* log_flush() and exit() wait at most this long for the writer. */
#define LOG_FLUSH_TIMEOUT_MS 2000

/* Selects queued logging for this program. Call it once, on the main thread. Command-line tools do
 * not call it, because they must not drop output. */
void log_queue_enable(void);

/* Starts the writer if the queue is enabled and has none. loop_thread_start() calls this. If the
 * thread cannot be created, logging stays synchronous. May be called on any thread. */
void log_queue_start(void);

/* Returns true while less than half of the queue is used. Code that logs many optional lines stops
 * otherwise, so that it displaces no others. May be called on any thread. */
bool log_queue_has_room(void);

#endif
