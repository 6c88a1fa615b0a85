/* --memory.limit and protective mode at work: measures, keeps the count of deaths in <dir>/tocsin.life, and says in the log and by
 * metrics what restraint.h has decided. Those who are held back ask here.
 *
 * Thread: main; the two questions on any. One in a process. */
#ifndef TOCSIN_PROCESS_PROTECTION_H
#define TOCSIN_PROCESS_PROTECTION_H

#include "base/fs.h"
#include "base/metric.h"
#include "process/reload.h"
#include "tsdb/tsdb.h"

struct protection;
struct protection_options {
    struct loop *loop; /* main's */
    struct fs *fs;
    struct str dir;        /* the store's */
    uint64_t limit_bytes;  /* 0: none */
    struct reload *reload; /* the first configuration ends the start, a further one protective mode */
    struct metric_registry *registry;
    struct tsdb *const *db; /* open by the first configuration */
};
/* Before the store opens. If the file cannot be kept, deaths are not counted. */
struct protection *protection_new(const struct protection_options *o);
void protection_free(struct protection *p); /* an orderly end; NULL is fine */

/* NULL holds nothing back. */
const char *protection_refuses_queries(const struct protection *p); /* why; NULL: it does not */
bool protection_holds_rules(const struct protection *p);

#endif
