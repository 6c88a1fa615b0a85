/* Converts between protobuf messages and a text form with field numbers, so that scenarios can show
 * the wire format. Results are allocated in the scenario's arena.
 *
 *      1:7  1:-7               varint
 *      1:z-7                   zigzag varint
 *      1:#7                    fixed64
 *      1:7.0  1:NaN  1:stale   double
 *      1:"a\xff"               bytes
 *      1{...}                  nested message
 *      1[7 z-7 7.0]            packed field
 *      x0a05                   raw bytes
 *      3*1{}                   a field that is repeated three times */
#ifndef TOCSIN_TESTS_LIB_PB_TEXT_H
#define TOCSIN_TESTS_LIB_PB_TEXT_H

#include "base/str.h"

/* Encodes the text form as a message. */
struct str pb_of_text(struct str text);

/* Formats a message without a schema. Varints are shown without zigzag decoding and 64-bit fields
 * as doubles. A bytes field is shown as a message if it parses as one and is not text. */
const char *pb_as_text(struct str message);

#endif
