/* The destination of formatted log lines. By default, the thread that logs a line also writes it.
 * A server installs a queue instead (io/os/log_queue.h), so that logging cannot block.
 *
 * All functions may be called on any thread. */
#ifndef TOCSIN_BASE_LOG_OUTPUT_H
#define TOCSIN_BASE_LOG_OUTPUT_H

#include "base/log.h"
#include "base/str.h"

struct log_output {
    /* Accepts one line, including its newline. It must not allocate or log. */
    void (*append)(struct str line);

    /* Waits for a limited time until the accepted lines have been written. */
    void (*flush)(void);
};

/* Sends all further lines to output, which is borrowed. NULL restores synchronous writing. */
void log_output_set(const struct log_output *output);

/* Writes bytes to the log descriptor. Blocks for as long as the descriptor does not accept them. */
void log_output_write(struct str bytes);

/* Waits for a limited time until queued lines have been written. exit() does this by itself; call
 * it before _exit() and abort(). */
void log_flush(void);

/* Writes a line of plain text after all queued lines, and aborts the process. */
NORETURN void log_abort(const char *fmt, ...) PRINTF_LIKE(1, 2);

/* Changes the minimum level of the lines that reach the output. Any thread may call it. */
void log_set_level(enum log_level level);

#endif
