/* Converts between google.protobuf.Timestamp and struct wire_time. */
#include "base/wire/pb_time.h"

#include "base/minmax.h"

static const int64_t SECONDS_MIN = -62135596800; /* 0001-01-01 */
static const int64_t SECONDS_MAX = 253402300799; /* 9999-12-31T23:59:59 */

bool pb_read_time(struct str message, struct wire_time *t)
{
    struct pb_reader r;
    struct pb_field field;
    int64_t seconds = 0, ns = 0;

    pb_reader_init(&r, message);
    while (pb_next(&r, &field)) {
        if (field.type != PB_VARINT)
            continue;
        if (field.number == 1)
            seconds = pb_i64(&field);
        else if (field.number == 2)
            ns = (int32_t)pb_i64(&field);
    }
    if (r.failed)
        return false;

    struct wire_time part = wire_time_add_ns((struct wire_time){ 0, 0 }, ns);

    /* Clamp before adding the carry of at most three seconds, so that the sum cannot overflow. Then
     * clamp again, since the carry may leave the range. */
    seconds = min_i64(max_i64(seconds, SECONDS_MIN), SECONDS_MAX) + part.s;
    if (seconds < SECONDS_MIN)
        *t = (struct wire_time){ SECONDS_MIN, 0 };
    else if (seconds > SECONDS_MAX)
        *t = (struct wire_time){ SECONDS_MAX, 999999999 };
    else
        *t = (struct wire_time){ seconds, part.ns };
    return true;
}

void pb_write_time(struct buf *b, uint32_t number, struct wire_time t)
{
    size_t mark = pb_begin(b, number);
    if (t.s)
        pb_write_i64(b, 1, t.s);
    if (t.ns)
        pb_write_i64(b, 2, t.ns);
    pb_end(b, mark);
}
