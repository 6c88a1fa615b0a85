/* A process-wide cache of time zones. A zone stays loaded until zones_clear(), so templates can
 * borrow it. As in Go, "Local" is the zone named by TZ, or else /etc/localtime.
 *
 * These functions may be called on any thread. */
#ifndef TOCSIN_IO_OS_ZONES_H
#define TOCSIN_IO_OS_ZONES_H

#include "base/str.h"
#include "model/timezone.h"

#define ZONES_MAX 1024

/* Returns the named zone. Returns NULL if it does not exist, or if it is not cached and the cache
 * already holds ZONES_MAX zones. */
struct zone *zones_get(struct str name);

/* Wraps zones_get() for use as a template hook. arg is ignored. */
struct zone *zones_hook(void *arg, struct str name);

/* Empties the cache, so that an updated time zone database is read. No thread may be using a zone
 * that it has not retained. */
void zones_clear(void);

#endif
