/* Builds a journal segment from valid frames and then corrupts it. Opening must truncate the
 * segment to its valid frames, and a second open must find the same frames.
 *
 * The input is a frame count byte, a length byte and payload for each frame, and raw bytes that
 * follow the frames. The last two bytes select a byte to modify. */
#include "base/bytes.h"
#include "base/wire/crc.h"
#include "engine/journal/journal.h"
#include "lib/memfs.h"

#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool count(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)type;
    (void)err;
    *(uint64_t *)arg += 1 + payload.n;
    return true;
}

static void ignore_segment(void *arg, struct str path, unsigned version)
{
    (void)arg, (void)path, (void)version;
}

/* Opens and closes the journal, and returns the total bytes of the replayed types and payloads. */
static uint64_t replay(struct memfs *m, struct journal_stats *stats)
{
    struct journal *j = journal_new(memfs_fs(m), STR("d"), NULL);
    struct err err;
    uint64_t seen = 0, seen_read_only = 0;
    if (!journal_read(j, ignore_segment, count, &seen_read_only, &err) ||
        !journal_open(j, count, &seen, stats, &err) || seen != seen_read_only)
        abort();
    journal_close(j);
    return seen;
}

/* Writes up to seven valid frames (length, CRC, type, payload) from the input, appends the rest of
 * the input, and flips one bit at an offset that its last two bytes select. */
static void build_segment(struct str in, struct buf *out)
{
    size_t frames = in.n ? (uint8_t)in.p[0] % 8 : 0;
    in = str_from(in, 1);
    for (size_t i = 0; i < frames && in.n > 1; i++) {
        size_t n = (uint8_t)in.p[0];
        struct str body = str_sub(in, 1, n + 1); /* type and payload */
        buf_le32(out, (uint32_t)(body.n - 1));
        buf_le32(out, crc32c(0, body.p, body.n));
        buf_str(out, body);
        in = str_from(in, 1 + body.n);
    }
    buf_str(out, in);
    if (in.n >= 2 && out->n)
        out->p[get_be16(in.p + in.n - 2) % out->n] ^= 1;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct memfs *m = memfs_new();
    struct journal_stats first, second;
    struct buf segment = { 0 };
    build_segment(str_of((const char *)data, size), &segment);
    memfs_put(m, STR("d/journal.0"), buf_view(&segment));
    uint64_t seen = replay(m, &first);
    if (first.bytes + first.lost_bytes != segment.n)
        abort();
    if (replay(m, &second) != seen || second.records != first.records ||
        second.lost_bytes > first.lost_bytes)
        abort();
    memfs_free(m);
    buf_deinit(&segment);
    return 0;
}
