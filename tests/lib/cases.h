/* Support for the conformance runners: reading recorded cases, counting results and printing the
 * summary. A runner looks like this:
 *
 *     int main(void)
 *     {
 *         cases_begin("matchers");
 *         cases_jsonl("alertmanager/matchers.jsonl", run_case, NULL);
 *         return cases_finish();
 *     }
 *
 * Each case calls either cases_pass() or cases_fail(). Paths are relative to the directory that
 * $TOCSIN_CASES names, or to tests/conformance/data. Runners start in the root of the repository.
 *
 * Integers that do not fit into 63 bits, such as hashes, are returned as strings of digits,
 * because jansson cannot represent them. */
#ifndef TOCSIN_TESTS_LIB_CASES_H
#define TOCSIN_TESTS_LIB_CASES_H

#include "base/buf.h"
#include "base/str.h"

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

/* Sets the name that failure messages start with. */
void cases_begin(const char *name);

/* Prints "N passed, N failed" and returns the exit status for main(), which is 1 if a case failed
 * or if no case ran. */
int cases_finish(void);

/* Returns true if $TOCSIN_CASES selects the larger set of cases. That set has files which the
 * repository does not include. */
bool cases_are_external(void);

/* Path under the folder, in a static buffer that the next call overwrites. */
const char *cases_path(const char *relative);
/* The file's bytes, appended. A file that is missing is a failed case; returns false. */
bool cases_read(const char *relative, struct buf *out);
/* The parsed file (json_decref it) or NULL, which has been counted as a failed case. */
json_t *cases_json(const char *relative);
/* Calls `run` for each line that is not empty, with its number from 1. Lines that are no JSON are failed cases. */
typedef void case_runner(const json_t *value, size_t line, void *arg);
void cases_jsonl(const char *relative, case_runner *run, void *arg);
/* Calls `visit` for the names in a folder, sorted, without . and .. */
void cases_list(const char *relative, void (*visit)(const char *relative_path, void *arg),
                void *arg);

void cases_pass(void);
/* Prints `FAIL <what>: ...` and counts. */
void cases_fail(const char *what, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Passes if equal, else fails with both texts, quoted. */
bool cases_check_str(const char *what, struct str got, struct str want);

/* Members of a case. Absent or of another type: the fallback. */
struct str cases_get_str(const json_t *object,
                         const char *key); /* may hold NUL; p == NULL if absent */
int64_t cases_get_int(const json_t *object, const char *key, int64_t fallback);
bool cases_get_bool(const json_t *object, const char *key, bool fallback);
/* Text of hex digits as bytes, appended. False if it is none. */
bool cases_unhex(struct str hex, struct buf *out);

#endif
