/* Parses and formats numbers. The formats are compatible with Go's strconv package and do not
 * depend on the locale. All functions may be called on any thread. */
#ifndef TOCSIN_BASE_NUM_H
#define TOCSIN_BASE_NUM_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

/* Parses all of s as an integer. Base 0 accepts the prefixes 0x, 0o, 0 and 0b, and underscores
 * between digits. Returns false and leaves *v unchanged if s is malformed or out of range. */
MUST_CHECK bool num_parse_i64(struct str s, int base, int64_t *v);

/* Parses 1, t, T, true, True and TRUE, or 0, f, F, false, False and FALSE. */
MUST_CHECK bool num_parse_bool(struct str s, bool *v);

/* Like num_parse_i64(), but accepts no sign. */
MUST_CHECK bool num_parse_u64(struct str s, int base, uint64_t *v);

/* Parses a decimal or hexadecimal float, or inf, infinity or nan in any case. Underscores are
 * rejected. On overflow, sets *v to ±Inf and *range to true, and returns false. On other errors, *v
 * is unchanged. range may be NULL. */
MUST_CHECK bool num_parse_f64(struct str s, double *v, bool *range);

/* Appends v in the format 'e', 'E', 'f', 'g' or 'G'. A precision of -1 selects the shortest text
 * that parses back to v. Non-finite values are written as NaN, +Inf and -Inf. */
void num_write_f64(struct buf *b, double v, char fmt, int precision);

/* Appends v as Go's encoding/json does: in fixed notation for 0 and 1e-6 <= |v| < 1e21, otherwise
 * in scientific notation without leading zeros in the exponent. */
void num_write_json_f64(struct buf *b, double v);

#define NUM_F64_MAX 32 /* Buffer size for num_format_f64(). */

/* Writes the shortest 'g' form of v, which the Prometheus text formats use, and returns its length.
 * Does not write a NUL. */
size_t num_format_f64(char out[NUM_F64_MAX], double v);

/* Writes the decimal digits of v without a NUL and returns the end. p must have room for 20 bytes,
 * which may be overwritten even if the text is shorter. */
char *num_put_u64(char *p, uint64_t v);

#define NUM_PLAIN_MAX 40

/* Writes the shortest text for v and returns the end, without a NUL. Uses fixed notation for 0 and
 * 1e-6 <= |v| < 1e21, and scientific notation otherwise. Non-finite values are written as NaN, +Inf
 * and -Inf. p must have room for NUM_PLAIN_MAX bytes. */
char *num_put_plain(char *p, double v);

/* The text that precedes one value, with its length. */
struct num_prefix {
    char p[31];
    uint8_t n;
};
#define NUM_PREFIXED_MAX (sizeof(struct num_prefix) + NUM_PLAIN_MAX)
/* Writes n values as num_put_plain() does, each after its prefix, and returns the end. p must have
 * room for n * NUM_PREFIXED_MAX bytes. */
char *num_put_prefixed(char *p, const struct num_prefix *prefixes, const double *v, size_t n);

#endif
