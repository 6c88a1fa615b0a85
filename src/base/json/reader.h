/* A pull parser for JSON (RFC 8259). It works on a complete text and builds no tree. The caller
 * requests the values that it expects:
 *
 *      jr_object(r);
 *      while (jr_member(r, &key)) {
 *          if (str_eq(key, STR("a")))
 *              jr_str(r, &s);
 *          else
 *              jr_skip(r);
 *      }
 *      return jr_finish(r, err);
 *
 * After the first error, all calls return false, and jr_finish() reports that error with its line
 * and column. Syntax errors are worded as in Go's encoding/json. A value of the wrong type is
 * reported with its path, as in "alerts[3].labels: expected an object, got a string". As in Go, a
 * syntax error anywhere in the text takes precedence over a type error.
 *
 * Where RFC 8259 leaves a choice, the reader behaves like Go: invalid UTF-8 and unpaired surrogates
 * become U+FFFD, and duplicate members are returned in order. Nesting is limited to JSON_DEPTH_MAX.
 *
 * The prefixes jr_ and jw_ (for the writer) avoid conflicts with jansson's json_ names. A reader
 * must be used by one thread at a time. */
#ifndef TOCSIN_BASE_JSON_READER_H
#define TOCSIN_BASE_JSON_READER_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define JSON_DEPTH_MAX 128

enum jr_type { JR_NONE, JR_NULL, JR_BOOL, JR_NUMBER, JR_STRING, JR_ARRAY, JR_OBJECT };

struct json_reader {
    struct str text;

    /* Offset of the next unread byte. */
    size_t at;
    struct arena *arena;
    int depth;
    bool failed;
    bool syntax; /* The error is a syntax error. */

    /* For each depth, the kind of container and whether a comma must precede the next entry. */
    uint8_t frames[JSON_DEPTH_MAX + 1];
    struct err err;
};

/* Starts reading text, which is borrowed. The arena receives strings that need unescaping. */
void json_reader_init(struct json_reader *r, struct str text, struct arena *arena);

/* Returns the type of the next value, or JR_NONE after an error or at the end of the text. */
enum jr_type jr_peek(struct json_reader *r);

/* Consumes the opening brace of an object. */
bool jr_object(struct json_reader *r);

/* Reads the next key. The caller must then consume the value. Returns false at the end of the
 * object or on error. */
bool jr_member(struct json_reader *r, struct str *key);

/* Like jr_member(), but also reads the value, which must be a string or null. null is empty. */
bool jr_string_member(struct json_reader *r, struct str *key, struct str *value);

/* Consumes the opening bracket of an array. */
bool jr_array(struct json_reader *r);

/* Returns true if another element follows, and false at the end of the array or on error. */
bool jr_element(struct json_reader *r);

/* Reads a string. *s points into the text or, if it had to be unescaped, into the arena. */
bool jr_str(struct json_reader *r, struct str *s);

bool jr_bool(struct json_reader *r, bool *v);
bool jr_null(struct json_reader *r);

/* Consumes the next value and returns true if it is null. Another type is not an error. */
bool jr_take_null(struct json_reader *r);

/* Reads a number and returns its text without converting it. */
bool jr_number(struct json_reader *r, struct str *text);

bool jr_f64(struct json_reader *r, double *v);
bool jr_i64(struct json_reader *r, int64_t *v);

/* Validates and skips the next value. Does not allocate. */
bool jr_skip(struct json_reader *r);

/* Validates the next value and returns its text as a slice of the input. */
bool jr_raw(struct json_reader *r, struct str *text);

/* Records the caller's own error about the value that was read last, prefixed with its path.
 * Returns false. */
bool jr_fail(struct json_reader *r, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Returns true if no error occurred and only white space remains. An unclosed container is an
 * error, so a caller may stop reading without calling jr_fail(). The error is ERR_INVALID, or
 * ERR_LIMIT if the arena is full. */
MUST_CHECK bool jr_finish(struct json_reader *r, struct err *err);

/* Like jr_finish(), but ignores any text after the first value, as Go's json.Decoder does. */
MUST_CHECK bool jr_finish_first(struct json_reader *r, struct err *err);

#endif
