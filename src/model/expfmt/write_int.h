/* What the two writers of text share (write.c). */
#ifndef TOCSIN_MODEL_EXPFMT_WRITE_INT_H
#define TOCSIN_MODEL_EXPFMT_WRITE_INT_H

#include "base/buf.h"

void expfmt_write_escaped(struct buf *b, struct str s,
                          bool quotes); /* \ and line ends; " only with `quotes` */
void expfmt_write_float(struct buf *b, double v);

#endif
