/* Encoding and decoding of the frames of the TLS transport. Unknown protobuf fields are skipped. A
 * frame is invalid if it has an unknown version or kind, or exceeds TLS_FRAME_BYTES_MAX.
 * Alertmanager has no such limit. */
#include "gossip/tls_frame_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/pb.h"

enum { FRAME_VERSION = 1, FRAME_KIND = 2, FRAME_FROM = 3, FRAME_MSG = 4 };
enum { KIND_STREAM = 0, KIND_PACKET = 1 };
#define VERSION      "v0.1.0"
#define LENGTH_BYTES 4

enum tls_frame_result tls_frame_read(struct str bytes, struct tls_frame *frame, size_t *used,
                                     const char **why)
{
    if (bytes.n < LENGTH_BYTES)
        return TLS_FRAME_MORE;
    size_t length = get_le32(bytes.p);
    if (length > TLS_FRAME_BYTES_MAX) {
        *why = "frame is too long";
        return TLS_FRAME_BAD;
    }
    if (bytes.n - LENGTH_BYTES < length)
        return TLS_FRAME_MORE;
    *used = LENGTH_BYTES + length;

    struct pb_reader reader;
    struct pb_field field;
    struct str version = STR_EMPTY;
    uint64_t kind = KIND_STREAM;
    *frame = (struct tls_frame){ .from = STR_EMPTY, .msg = STR_EMPTY };
    *why = "frame does not decode";
    pb_reader_init(&reader, str_sub(bytes, LENGTH_BYTES, length));
    while (pb_next(&reader, &field)) {
        if (field.number > FRAME_MSG)
            continue;
        if (field.type != (field.number == FRAME_KIND ? PB_VARINT : PB_LEN))
            return TLS_FRAME_BAD;
        if (field.number == FRAME_VERSION)
            version = field.bytes;
        else if (field.number == FRAME_KIND)
            kind = field.value;
        else if (field.number == FRAME_FROM)
            frame->from = field.bytes;
        else
            frame->msg = field.bytes;
    }
    if (reader.failed)
        return TLS_FRAME_BAD;

    if (!str_eq(version, STR(VERSION))) {
        *why = "frame of another version";
        return TLS_FRAME_BAD;
    }
    if (kind != KIND_STREAM && kind != KIND_PACKET) {
        *why = "frame of an unknown kind";
        return TLS_FRAME_BAD;
    }
    return kind == KIND_PACKET ? TLS_FRAME_PACKET : TLS_FRAME_STREAM;
}

/* Appends a packet frame, or the frame that opens a stream if msg is empty. */
static void write_frame(struct buf *out, struct str from, struct str msg)
{
    size_t start = out->n;
    buf_fill(out, 0, LENGTH_BYTES);
    pb_write_str(out, FRAME_VERSION, STR(VERSION));
    if (msg.n > 0) {
        pb_write_u64(out, FRAME_KIND, KIND_PACKET);
        pb_write_str(out, FRAME_FROM, from);
        pb_write_str(out, FRAME_MSG, msg);
    }
    put_le32(out->p + start, u32_from_size(out->n - start - LENGTH_BYTES));
}

void tls_frame_write_stream(struct buf *out)
{
    write_frame(out, STR_EMPTY, STR_EMPTY);
}

void tls_frame_write_packet(struct buf *out, struct str from, struct str msg)
{
    ASSERT(msg.n > 0); /* An empty packet crashes memberlist before 0.2.4. */
    write_frame(out, from, msg);
}
