/* --memory.limit and protective mode at work: measures, keeps the count of deaths in <storage.tsdb.path>/tocsin.life, and says in the log and by
 * metrics what load_shedding.h has decided. Those who are held back ask here.
 *
 * Thread: main; the two questions on any. One in a process. */
#ifndef TOCSIN_SERVER_LIFECYCLE_CRASH_LOOP_H
#define TOCSIN_SERVER_LIFECYCLE_CRASH_LOOP_H

#include "server/lifecycle/process.h"
#include "tsdb/tsdb.h"

struct protection;
/* Before the store opens; *db is open by the first configuration, which ends the start, as a further one ends protective mode. If the
 * file cannot be kept, deaths are not counted. limit_bytes 0: none. */
struct protection *protection_new(const struct process *process, uint64_t limit_bytes,
                                  struct tsdb *const *db);
void protection_free(struct protection *p); /* an orderly end; NULL is fine */

/* NULL holds nothing back. */
const char *protection_refuses_queries(const struct protection *p); /* why; NULL: it does not */
bool protection_holds_rules(const struct protection *p);

#endif
