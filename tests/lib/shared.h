/* Support for the conformance runners: reading recorded cases, counting results and printing the
 * summary. A runner looks like this:
 *
 *     int main(void)
 *     {
 *         shared_begin("matchers");
 *         shared_jsonl("alertmanager/matchers.jsonl", run_case, NULL);
 *         return shared_finish();
 *     }
 *
 * Each case calls either shared_pass() or shared_fail(). Paths are relative to the directory that
 * $TOCSIN_CASES names, or to tests/conformance/data. Runners start in the root of the repository.
 *
 * Integers that do not fit into 63 bits, such as hashes, are returned as strings of digits,
 * because jansson cannot represent them. */
#ifndef TOCSIN_TESTS_LIB_SHARED_H
#define TOCSIN_TESTS_LIB_SHARED_H

#include "base/buf.h"
#include "base/str.h"

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

/* Sets the name that failure messages start with. */
void shared_begin(const char *name);

/* Prints "N passed, N failed" and returns the exit status for main(), which is 1 if a case failed
 * or if no case ran. */
int shared_finish(void);

/* Returns true if $TOCSIN_CASES selects the larger set of cases. That set has files which the
 * repository does not include. */
bool shared_are_external(void);

/* Path under the folder, in a static buffer that the next call overwrites. */
const char *shared_path(const char *relative);
/* The file's bytes, appended. A file that is missing is a failed case; returns false. */
bool shared_read(const char *relative, struct buf *out);
/* The parsed file (json_decref it) or NULL, which has been counted as a failed case. */
json_t *shared_json(const char *relative);
/* Calls `run` for each line that is not empty, with its number from 1. Lines that are no JSON are failed cases. */
typedef void shared_case(const json_t *value, size_t line, void *arg);
void shared_jsonl(const char *relative, shared_case *run, void *arg);
/* Calls `visit` for the names in a folder, sorted, without . and .. */
void shared_list(const char *relative, void (*visit)(const char *relative_path, void *arg),
                 void *arg);

void shared_pass(void);
/* Prints `FAIL <what>: ...` and counts. */
void shared_fail(const char *what, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Passes if equal, else fails with both texts, quoted. */
bool shared_check_str(const char *what, struct str got, struct str want);

/* Members of a case. Absent or of another type: the fallback. */
struct str shared_get_str(const json_t *object,
                          const char *key); /* may hold NUL; p == NULL if absent */
int64_t shared_get_int(const json_t *object, const char *key, int64_t fallback);
bool shared_get_bool(const json_t *object, const char *key, bool fallback);
/* Text of hex digits as bytes, appended. False if it is none. */
bool shared_unhex(struct str hex, struct buf *out);

#endif
