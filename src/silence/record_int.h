/* Converts between silences and their protobuf records. See docs/formats/snapshots.md. */
#ifndef TOCSIN_SILENCE_RECORD_INT_H
#define TOCSIN_SILENCE_RECORD_INT_H

#include "silence/silence.h"

/* The input for writing a record. */
struct silence_parts {
    struct str id;
    const struct matchers *sets;
    size_t sets_count;
    struct wire_time starts_at, ends_at, updated_at, expires_at;
    struct str created_by, comment;
    struct labels annotations;
    struct str base; /* A record whose unknown fields are preserved, or empty. */
};
void silence_record_write(struct buf *out, const struct silence_parts *p);

/* Returns the size that --silences.max-silence-size-bytes limits, which excludes the copy of the
 * matchers in field 2. */
size_t silence_record_limited_bytes(struct str record);

/* Checks that the record is well-formed, contains a silence, has valid UTF-8 and is within the
 * limits. Fails with ERR_CORRUPT. */
MUST_CHECK bool silence_record_check(struct str record, struct err *err);

/* Creates a silence with one reference from a checked record. It first normalizes the record in
 * scratch, by filling in field 2 and converting deprecated comments. If the result is uncompiled,
 * *why holds the reason. */
struct silence *silence_from_record(struct str record, struct buf *scratch,
                                    struct wire_time *expires_at, struct err *why);
bool silence_sets_eq(const struct matchers *a, size_t a_count, const struct matchers *b,
                     size_t b_count);

#endif
