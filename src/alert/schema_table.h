/* The table of shared label schemas (see alert.h). It holds one reference to each schema. A zeroed
 * table is empty. One thread at a time may use it. */
#ifndef TOCSIN_ALERT_SCHEMA_TABLE_H
#define TOCSIN_ALERT_SCHEMA_TABLE_H

#include "base/map.h"

struct alert_schema_table {
    struct map64 by_hash;
    size_t cursor; /* The position of the sweep. */
};

/* Empties the table, which can be used again. Alerts keep their schemas. */
void alert_schema_table_deinit(struct alert_schema_table *table);

#endif
