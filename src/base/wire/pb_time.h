/* Reads and writes google.protobuf.Timestamp (field 1: int64 seconds, field 2: int32 nanos). Peers
 * compare these timestamps to decide which version of a record is newer. The functions may be
 * called on any thread. */
#ifndef TOCSIN_BASE_WIRE_PB_TIME_H
#define TOCSIN_BASE_WIRE_PB_TIME_H

#include "base/clock.h"
#include "base/wire/pb.h"

/* The limit on update times from peers, 9999-01-01 in Unix seconds. An update needs a later time
 * than the record that it replaces, so a record from the last representable year is rejected: it
 * might never be changed again. */
#define PB_TIME_UPDATED_MAX INT64_C(253370764800)

/* Decodes a Timestamp. Missing fields are zero. Out-of-range nanoseconds carry into the seconds,
 * and the result is clamped to the years 1 to 9999. Returns false if the message is malformed. */
MUST_CHECK bool pb_read_time(struct str message, struct wire_time *t);

/* Appends a Timestamp field even if t is zero, because older peers read a missing time as year 1.
 */
void pb_write_time(struct buf *b, uint32_t number, struct wire_time t);

#endif
