/* Converts between protobuf messages and the protobuf text format, as in
 *
 *      timeseries { labels { name: "job" value: "a" } samples { value: 1.5 timestamp: 10 } }
 *
 * Fields keep their order on the wire, and a list of numbers is a packed field. These extensions
 * describe large, unusual and invalid messages:
 *
 *      3 times samples {}              a field that occurs three times
 *      name: 300 times "a"             a long string or list
 *      data: hex "0a05"                bytes
 *      labels_refs: ["job", "a"]       the indices of symbols that precede the field
 *      labels(as int): 5               a field with the wrong type
 *      unknown_field_9(as int): 1      a field that the schema does not have
 *      malformed: hex "0a05"           bytes that are inserted without a tag
 *
 * `type` names a message of pb_schema.c. Results are allocated in the scenario's arena, and invalid
 * input fails the test. */
#ifndef TOCSIN_TESTS_LIB_PB_TEXT_H
#define TOCSIN_TESTS_LIB_PB_TEXT_H

#include "base/str.h"

/* Encodes the text as a message. */
struct str pb_of_text(const char *type, struct str text);

/* Encodes the text as a message that is preceded by its length. */
struct str pb_delimited_of_text(const char *type, struct str text);

/* Formats a message, on several lines if it is long. */
const char *pb_as_text(const char *type, struct str message);

#endif
