/* Stores the full chunks of the head in the files chunks_head/000001 and so on
 * (formats/tsdb.md). Prometheus implements the format in tsdb/chunks/head_chunks.go.
 *
 * A chunk is written once, through a buffer. It is read by reference from that buffer, from the
 * open file, or from the memory mapping of a finished file. The files need not be durable, because
 * the WAL also has every sample. While disk writes fail, chunks stay in the buffer; see
 * mapper_pending_bytes().
 *
 * Chunks may be written and read on any thread; one lock protects the state. A file that
 * was dropped by truncation stays readable until mapper_free_dropped(). */
#ifndef TOCSIN_TSDB_HEAD_MAPPER_INT_H
#define TOCSIN_TSDB_HEAD_MAPPER_INT_H

#include "base/lock.h"
#include "tsdb/block/file.h"

#include <stdatomic.h>

#define MAPPER_FILE_BYTES_MAX (128u << 20)
#define MAPPER_BUFFER_BYTES   (512u << 10)

struct mapper_file {
    uint32_t number;
    struct fs_file *file;
    uint64_t size; /* The number of bytes written. */
    struct fs_map map;
    bool finished; /* The file is synced and is no longer appended to. */
};
struct mapper {
    struct fs *fs;
    struct path dir;
    struct mutex lock; /* Rank 9. */

    /* In ascending order. The last is open for writing unless it is finished. */
    struct mapper_file **files;
    size_t files_count;
    struct mapper_file **dropped;
    size_t dropped_count;
    uint32_t last_dropped; /* The number of the newest file that was dropped, or 0. */
    struct buf pending;    /* Unwritten bytes of the open file, starting at offset `size`. */
    bool cut_next;         /* The next chunk starts a new file. */
    bool stalled;
    bool read_only; /* No file is changed; written chunks stay in memory. */

    /* Used while writes are stalled. */
    uint32_t chunks_until_retry;
    _Atomic uint64_t pending_bytes;
    uint64_t file_bytes_max;
};

/* Opens the files in dir, which is created unless read_only is set. Fails with ERR_CORRUPT if a
 * file is missing from the sequence or is too short for its header. */
MUST_CHECK bool mapper_open(struct mapper *mapper, struct fs *fs, struct str dir, bool read_only,
                            struct err *err);

/* Flushes the buffer, ignoring errors, and closes all files. */
void mapper_close(struct mapper *mapper);

struct mapped_chunk {
    uint64_t series_ref, ref;
    int64_t mint, maxt;
    uint8_t encoding;
    bool out_of_order;
};
typedef void mapped_visit(void *arg, const struct mapped_chunk *chunk);

/* Calls visit for every chunk in file order. On failure, usually ERR_CORRUPT, *bad is the number of
 * the file, and the chunks before the error have been visited. For use at startup only. */
MUST_CHECK bool mapper_walk(struct mapper *mapper, mapped_visit *visit, void *arg, uint32_t *bad,
                            struct err *err);

/* Removes file `number` and all later files; 0 removes all. For use at startup only. */
MUST_CHECK bool mapper_remove_from(struct mapper *mapper, uint32_t number, struct err *err);

/* Appends a chunk and returns its reference. It never fails: a chunk that cannot be written stays
 * in memory. */
uint64_t mapper_write(struct mapper *mapper, const struct mapped_chunk *chunk, struct str bytes);

/* Returns the encoding and the bytes of the chunk at ref. The bytes point into a memory mapping or
 * into scratch. Fails with ERR_CORRUPT if the reference or the checksum is invalid. */
MUST_CHECK bool mapper_read(struct mapper *mapper, uint64_t ref, struct buf *scratch,
                            uint8_t *encoding, struct str *bytes, struct err *err);

/* Drops the finished files whose number is below `lowest`. The open file is kept, but the next
 * chunk starts a new one. */
void mapper_truncate(struct mapper *mapper, uint32_t lowest);

/* Closes the dropped files. No reader may still hold a reference to one of their chunks. */
void mapper_free_dropped(struct mapper *mapper);

/* Writes the buffered chunks. Returns false if the write fails; the chunks then stay buffered. */
bool mapper_flush(struct mapper *mapper, struct err *err);

/* Finds files that another process removed or truncated, and marks them as corrupt for the next
 * startup. Returns true if files were removed and none was truncated, so that all chunks are still
 * readable. Must be called on the thread that calls mapper_truncate(). */
bool mapper_watch(struct mapper *mapper);
static inline uint64_t mapper_pending_bytes(struct mapper *mapper)
{
    return atomic_load_explicit(&mapper->pending_bytes, memory_order_relaxed);
}

#endif
