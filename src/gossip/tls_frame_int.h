/* The framing of Alertmanager's TLS gossip transport. A connection carries either packets, one per
 * frame, or a single frame followed by a raw stream. The functions do no I/O.
 *
 *   length:u32 little-endian | MemberlistMessage { 1 version "v0.1.0", 2 kind, 3 from_addr, 4 msg }
 *
 * The transport writes each frame as exactly one TLS record and the body of a stream in separate
 * records, because Alertmanager loses bytes that follow a frame in the same record. Received frames
 * may be split or joined in any way. */
#ifndef TOCSIN_GOSSIP_TLS_FRAME_INT_H
#define TOCSIN_GOSSIP_TLS_FRAME_INT_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>

/* The largest packet plus its framing. */
#define TLS_FRAME_BYTES_MAX (65536u + 256u)

enum tls_frame_result {
    TLS_FRAME_MORE,   /* More input is needed. */
    TLS_FRAME_PACKET, /* `from` and `msg` are set. The caller drops an empty `msg`. */
    TLS_FRAME_STREAM, /* The bytes after the frame are a stream. */
    TLS_FRAME_BAD,    /* The frame is invalid, and the connection must be closed. */
};

struct tls_frame {
    struct str from, msg;
};

/* Decodes the frame at the start of `bytes` and sets *used to its length. The strings in *frame
 * point into `bytes`. For TLS_FRAME_BAD, *why is a static error text. */
enum tls_frame_result tls_frame_read(struct str bytes, struct tls_frame *frame, size_t *used,
                                     const char **why);

/* Appends the frame that opens a stream. */
void tls_frame_write_stream(struct buf *out);

/* Appends a frame with the non-empty packet `msg`, sent from the address `from`. */
void tls_frame_write_packet(struct buf *out, struct str from, struct str msg);

#endif
