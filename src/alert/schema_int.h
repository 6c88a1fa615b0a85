/* The table of shared label schemas (see alert.h). It holds one reference to each schema, and a
 * sweep releases those that no alert uses.
 *
 * alert_schema_release() may be called on any thread, and the other functions only on the table's
 * owner. */
#ifndef TOCSIN_ALERT_SCHEMA_INT_H
#define TOCSIN_ALERT_SCHEMA_INT_H

#include "alert/alert.h"
#include "base/map.h"

struct alert_schema_table {
    struct map64 by_hash;
    size_t cursor; /* The position of the sweep. */
};

void alert_schema_table_deinit(struct alert_schema_table *table);

/* Returns a reference to the schema for spec, and creates the schema if necessary. If the table is
 * NULL, it always creates one. */
struct alert_schema *alert_schema_get(struct alert_schema_table *table,
                                      const struct alert_spec *spec);

/* Examines the given number of buckets and releases the unused schemas in them. */
void alert_schema_table_sweep(struct alert_schema_table *table, size_t buckets);
void alert_schema_release(struct alert_schema *schema);

#endif
