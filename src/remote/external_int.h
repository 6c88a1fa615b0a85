/* Adds external labels, which identify this server to other systems, to a series. May be used on
 * any thread. */
#ifndef TOCSIN_REMOTE_EXTERNAL_INT_H
#define TOCSIN_REMOTE_EXTERNAL_INT_H

#include "model/labels.h"

/* Returns the union of two sorted label sets. On a conflict, the value in labels is kept. The
 * array is allocated in the arena and the strings are borrowed. Returns labels itself if
 * `external` is empty. */
struct labels remote_add_external_labels(struct arena *arena, struct labels labels,
                                         struct labels external);

#endif
