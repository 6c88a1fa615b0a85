/* File name patterns, as used by `templates`, `rule_files` and file-based service discovery.
 *
 *     *        any sequence of bytes, including a leading dot
 *     ?        one byte
 *     [a-z_]   one byte of a set; [^a-z_] is its complement
 *     \c       the character c
 *
 * No wildcard matches a slash. */
#ifndef TOCSIN_BASE_GLOB_H
#define TOCSIN_BASE_GLOB_H

#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"

#include <stdbool.h>

/* Returns false if the pattern is a plain path, without any of the characters above. */
bool glob_has_wildcard(struct str pattern);

/* Appends the paths that match the pattern to out, each followed by a NUL byte. The paths are
 * sorted component by component. It is not an error if nothing matches, and directories that cannot
 * be read are skipped. If fs is NULL, only validates the pattern.
 *
 * Fails with ERR_INVALID if the pattern is malformed or has more than 65 components with wildcards,
 * and with ERR_LIMIT if it is longer than PATH_MAX. May be called on any thread. */
MUST_CHECK bool glob_list(struct fs *fs, struct str pattern, struct buf *out, struct err *err);

#endif
