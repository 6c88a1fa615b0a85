/* Incremental decompression of gzip, zlib and zstd input that is completely in memory. The work is
 * divided into slices, so that a decompression bomb does not block a thread with other duties. As
 * in Go, consecutive gzip members or zstd frames are concatenated.
 *
 * An unpacker reuses its library contexts, so it does not allocate in steady state. It must be used
 * by one thread at a time. */
#ifndef TOCSIN_BASE_WIRE_UNPACK_H
#define TOCSIN_BASE_WIRE_UNPACK_H

#include "base/buf.h"
#include "base/err.h"

enum packing { PACKING_GZIP, PACKING_ZLIB, PACKING_ZSTD };
enum unpack_state { UNPACK_MORE, UNPACK_DONE, UNPACK_FAILED };

struct unpacker;
struct unpacker *unpacker_new(void);

/* Like unpacker_new(), but on amd64 the result decodes ordinary gzip input more than twice as fast.
 * Crafted input takes much longer instead, so the caller must use small slices. */
struct unpacker *unpacker_new_sliced(void);

/* Frees an unpacker. u may be NULL. */
void unpacker_free(struct unpacker *u);

/* Starts decompressing `in`, and abandons any unfinished input. `in` must remain valid until
 * decompression ends. */
void unpacker_begin(struct unpacker *u, enum packing packing, struct str in, size_t limit_bytes);

/* Appends to out until about slice_bytes have been written, or input that can take as long has been
 * read (UNPACK_MORE), or the input ends (UNPACK_DONE). Pass SIZE_MAX to decompress everything, and the same buffer on each call.
 *
 * On UNPACK_FAILED, all output since unpacker_begin() is removed. The error is ERR_LIMIT if the
 * result exceeds limit_bytes, and ERR_INVALID otherwise. */
enum unpack_state unpacker_step(struct unpacker *u, size_t slice_bytes, struct buf *out,
                                struct err *err);

#endif
