/* The type, help and unit of each metric family, as last reported by the scrape targets. Remote
 * write 1.0 sends the whole table periodically, and 2.0 attaches metadata to each series.
 *
 * All functions must be called on the sender thread. */
#ifndef TOCSIN_REMOTE_SEND_METADATA_INT_H
#define TOCSIN_REMOTE_SEND_METADATA_INT_H

#include "base/map.h"
#include "base/symtab.h"
#include "model/storage/storage.h"

struct out_series;

struct family {
    struct str name; /* Stored directly after the struct, in the same allocation. */
    sym metadata;    /* A reference from out_metadata_intern(). */
};
struct family_table {
    struct symtab *texts;

    /* These map names to struct family. `next` is filled during a refresh. */
    struct map now, next;

    /* Changes whenever the contents change. It is 0 before the first refresh. */
    uint32_t generation;
    bool missed; /* A lookup has failed since the last refresh. */
};
void family_table_init(struct family_table *table, struct symtab *texts);
void family_table_deinit(struct family_table *table);

/* Adds a family to the refresh in progress. The strings are copied. If a name is added twice, the
 * first entry is kept. */
void family_table_add(struct family_table *table, struct str name, enum series_type type,
                      struct str help, struct str unit);

/* Replaces the contents of the table with the families added since the previous call. */
void family_table_end(struct family_table *table);

/* Sets the metadata of series from its family, unless the WAL has provided metadata for series. */
void family_table_describe(struct family_table *table, struct out_series *series);

#endif
