/* Type, help and unit of metrics by family, as the targets told them last. Messages of version 1.0 carry the list now and then,
 * those of 2.0 say it with each series.
 *
 * Thread: the sender's. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_METADATA_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_METADATA_INT_H

#include "base/map.h"
#include "base/symtab.h"
#include "model/storage/storage.h"

struct out_series;

struct family {
    struct str name; /* owned, behind the struct */
    sym metadata;    /* out_metadata_intern() */
};
struct family_table {
    struct symtab *texts;
    struct map now, next; /* struct family by name; next: while it is told anew */
    uint32_t generation;  /* grows when something changed; 0: nothing was told yet */
    bool missed;          /* a series was asked for that no family is known of */
};
void family_table_init(struct family_table *t, struct symtab *texts);
void family_table_deinit(struct family_table *t);

/* Told anew: all that is there, then end. The first of a name counts. */
void family_table_add(struct family_table *t, struct str name, enum series_type type,
                      struct str help, struct str unit);
void family_table_end(struct family_table *t);

/* Fills in the series' metadata, unless the log told them. */
void family_table_describe(struct family_table *t, struct out_series *s);

#endif
