/* LZW compression as gossip messages use it: 8-bit literals and codes of 9 to 12 bits, packed least
 * significant bit first. The encoder produces the same bytes as Alertmanager.
 *
 * All functions append to `out`, which must not have a limit of its own and must not hold the
 * input. They may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_LZW_H
#define TOCSIN_BASE_WIRE_LZW_H

#include "base/buf.h"
#include "base/err.h"

/* Compresses `in`. The result is at most about 1.5 times as long as the input. */
void lzw_encode(struct str in, struct buf *out);

/* Decompresses `in`, and ignores any bytes after its end code.
 *
 * On failure, `out` keeps its previous contents. The error is ERR_LIMIT if the result would be
 * longer than limit_bytes, and ERR_INVALID if the input is truncated or malformed. */
MUST_CHECK bool lzw_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

/* An incremental decoder. A few KiB can expand to many MiB, so a thread that must stay responsive
 * decodes one slice at a time. */
struct lzw_decoder;
enum lzw_result { LZW_MORE, LZW_DONE, LZW_FAILED };

/* Creates a decoder for one input that may expand to at most limit_bytes. */
struct lzw_decoder *lzw_decoder_new(size_t limit_bytes);

/* Frees a decoder. NULL is allowed. */
void lzw_decoder_free(struct lzw_decoder *decoder);

/* Continues decoding until at least slice_bytes have been appended (LZW_MORE) or the input ends.
 *
 * Each call must pass the same complete input and the same `out`. The decoder reads its earlier
 * output, so the caller must not change `out` between calls. After LZW_FAILED, `err` is set as by
 * lzw_decode() and `out` holds the partial result. */
enum lzw_result lzw_decoder_step(struct lzw_decoder *decoder, struct str in, size_t slice_bytes,
                                 struct buf *out, struct err *err);

#endif
