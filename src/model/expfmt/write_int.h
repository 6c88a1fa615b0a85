/* Text formatting that write.c and samples.c share. */
#ifndef TOCSIN_MODEL_EXPFMT_WRITE_INT_H
#define TOCSIN_MODEL_EXPFMT_WRITE_INT_H

#include "base/buf.h"

/* Appends s with backslashes and newlines escaped, and also double quotes if `quotes` is set. */
void expfmt_write_escaped(struct buf *out, struct str s, bool quotes);
void expfmt_write_float(struct buf *out, double v);

#endif
