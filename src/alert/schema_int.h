/* Finds and creates the schemas of a table. A sweep releases those that no alert uses.
 *
 * alert_schema_release() may be called on any thread, and the other functions only on the table's
 * owner. */
#ifndef TOCSIN_ALERT_SCHEMA_INT_H
#define TOCSIN_ALERT_SCHEMA_INT_H

#include "alert/alert.h"
#include "alert/schema_table.h"

/* Returns a reference to the schema for spec, and creates the schema if necessary. If the table is
 * NULL, it always creates one. */
struct alert_schema *alert_schema_get(struct alert_schema_table *table,
                                      const struct alert_spec *spec);

/* Like alert_schema_get(), but the result has the labels_id of `previous`. The labels of spec are
 * not read. */
struct alert_schema *alert_schema_get_version(struct alert_schema_table *table,
                                              struct alert_schema *previous,
                                              const struct alert_spec *spec);

/* Examines the given number of buckets and releases the unused schemas in them. */
void alert_schema_table_sweep(struct alert_schema_table *table, size_t buckets);
void alert_schema_release(struct alert_schema *schema);

#endif
