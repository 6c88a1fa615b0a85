/* Adds external labels, which identify this server to other systems, to a series. May be used on
 * any thread. */
#ifndef TOCSIN_LONGTERM_REMOTE_EXTERNAL_INT_H
#define TOCSIN_LONGTERM_REMOTE_EXTERNAL_INT_H

#include "model/labels.h"

/* Returns the union of two sorted label sets. On a conflict, the value in ls is kept. The array is
 * allocated in the arena and the strings are borrowed. Returns ls itself if `external` is empty. */
struct labels labels_with_external(struct arena *a, struct labels ls, struct labels external);

#endif
