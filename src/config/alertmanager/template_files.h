/* Loads the files of the `templates` section, like Alertmanager's template.FromGlobs. The function
 * may be called on any thread. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_TEMPLATE_FILES_H
#define TOCSIN_CONFIG_ALERTMANAGER_TEMPLATE_FILES_H

#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"
#include "template/template.h"

#include <stdbool.h>

/* Parses the files that match glob into set, in lexical order and each under its base name. A
 * pattern may match nothing. Fails if the pattern is invalid or a file cannot be read or parsed. */
MUST_CHECK bool template_files_parse(struct template_set *set, struct fs *fs, struct str glob,
                                     struct err *err);

/* Like template_files_parse(), and also adds each file to a delivery hash unless that is NULL. */
struct hash_stream;
MUST_CHECK bool template_files_parse_hashed(struct template_set *set, struct fs *fs,
                                            struct str glob, struct hash_stream *delivery_hash,
                                            struct err *err);

#endif
