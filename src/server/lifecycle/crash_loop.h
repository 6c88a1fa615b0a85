/* Enforces safe mode. The module counts consecutive crashes
 * in <storage.tsdb.path>/tocsin.life, and logs and exports the decisions of load_shedding.h. The
 * query and rule engines consult it before they start work.
 *
 * A process has one instance. It is created and freed on the main thread. The last two functions
 * may be called on any thread. */
#ifndef TOCSIN_SERVER_LIFECYCLE_CRASH_LOOP_H
#define TOCSIN_SERVER_LIFECYCLE_CRASH_LOOP_H

#include "server/lifecycle/process.h"

struct load_control;

/* Reads the previous run's state and enters safe mode if necessary. Must be called before the TSDB
 * opens. The first configuration ends startup. A
 * later reload ends safe mode. If the state file cannot be opened, crashes are not counted. */
struct load_control *load_control_new(const struct process *process);

/* Records a clean shutdown and frees the instance. p may be NULL. */
void load_control_free(struct load_control *p);

/* NULL holds nothing back. */

/* Returns a static error text if queries must be rejected, otherwise NULL. p may be NULL. */
const char *load_control_query_error(const struct load_control *p);

/* Returns whether safe mode has paused rule evaluation. p may be NULL. */
bool load_control_rules_paused(const struct load_control *p);

#endif
