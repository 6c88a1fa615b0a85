/* Lets the owner of a thread interrupt a storage call that runs on it. A single call can take minutes
 * if it tests costly regular expressions against many label values.
 *
 * The handler belongs to the thread and not to a querier, because one request opens many queriers
 * through several layers of storage. */
#ifndef TOCSIN_MODEL_STORAGE_INTERRUPT_H
#define TOCSIN_MODEL_STORAGE_INTERRUPT_H

#include "base/err.h"

/* Returns true to continue, or sets err and returns false. It is called for every label value, so it
 * must be cheap. */
typedef bool storage_interrupt_handler(void *arg, struct err *err);

/* Sets the handler of the calling thread. With NULL, which is the default, nothing is interrupted. */
void storage_set_interrupt_handler(storage_interrupt_handler *handler, void *arg);

/* Returns false with the handler's error if the work of the calling thread must stop. */
MUST_CHECK bool storage_may_continue(struct err *err);

#endif
