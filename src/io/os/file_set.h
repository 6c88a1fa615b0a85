/* Reads small files, such as secrets and certificates, without blocking an event loop.
 *
 * A file set is the content of a few files, read by worker threads when the set is created. Nothing
 * is cached between sets, so a changed file takes effect with the next set. Concurrent sets share
 * the read of a file. A file that hangs therefore occupies one worker, however many sets wait for
 * it, and delays only those sets.
 *
 * A set belongs to the thread that created it. The workers are process-wide. */
#ifndef TOCSIN_IO_OS_FILE_SET_H
#define TOCSIN_IO_OS_FILE_SET_H

#include "base/buf.h"
#include "base/err.h"
#include "io/os/loop.h"

#define FILE_SET_TIMEOUT_MS  5000
#define FILE_SET_BYTES_MAX   (1024 * 1024) /* The size limit of each file. */
#define FILE_SET_WORKERS_MAX 128           /* Further reads wait for a worker. */

struct file_source {
    struct str path; /* An empty path is skipped. */

    /* If not NULL, a worker calls this instead of reading path, which then only names the content.
     */
    void (*collect)(struct buf *out);
};

struct file_set;

/* Starts reading the sources, which are copied. Returns NULL if there is nothing to read, and then
 * does not call done. Otherwise calls done once, never synchronously, when all reads have ended or
 * FILE_SET_TIMEOUT_MS has passed. The caller frees the set, and may do so in done. */
struct file_set *file_set_read(struct loop *loop, const struct file_source *sources, size_t n,
                               void (*done)(void *arg), void *arg);

/* Works like file_set_read() for a thread that may block, and returns the completed set. */
struct file_set *file_set_read_blocking(const struct file_source *sources, size_t n);

/* Sets *text to the content of one of the set's sources, which is valid until the set is freed.
 * Call it after done. Fails with the error of the read, or with ERR_TIMEOUT. */
MUST_CHECK bool file_set_get(const struct file_set *set, struct str path, struct str *text,
                             struct err *err);

/* Frees the set; done is not called afterwards. Content that no other set shares is overwritten.
 * Accepts NULL. */
void file_set_free(struct file_set *set);

/* Starts a permanent worker, so that files can be read while no thread can be created. Returns
 * false and sets err if that fails. May be called on any thread. */
MUST_CHECK bool file_set_start_standby(struct err *err);

#endif
