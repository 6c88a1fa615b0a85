/* Parses and formats byte sizes in Prometheus's syntax (alecthomas/units): 512MB, 1.5GiB or 0.
 * These units are powers of 1024, with or without the "i". The parser also accepts Kubernetes
 * quantities such as 4Gi and 500M. The functions may be called on any thread. */
#ifndef TOCSIN_MODEL_SIZES_H
#define TOCSIN_MODEL_SIZES_H

#include "base/err.h"
#include "base/yaml/bind.h"

#include <stdint.h>

/* Parses a size. Fails with ERR_INVALID if the text is malformed or the size overflows. */
MUST_CHECK bool size_parse(struct str text, int64_t *bytes, struct err *err);

/* Appends a size in a form such as "1GiB512MiB". */
void size_write(struct buf *out, int64_t bytes);

/* A configuration field that is stored as int64_t bytes. */
extern const struct bind_scalar size_scalar;

/* An optional size, stored as a struct opt_i64. */
extern const struct bind_scalar opt_size_scalar;

#endif
