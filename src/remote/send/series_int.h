/* The series of the WAL as they are sent to one endpoint: with external labels added and write
 * relabeling applied. Each label is interned once for all series, encoded as in remote write 1.0.
 * Messages of version 2.0 are built from the same bytes.
 *
 * The table is about as large as the index of the head. A series that the WAL has dropped is
 * removed at a truncation, provided that no batch refers to it. All functions must be called on the
 * sender thread. */
#ifndef TOCSIN_REMOTE_SEND_SERIES_INT_H
#define TOCSIN_REMOTE_SEND_SERIES_INT_H

#include "base/map.h"
#include "base/symtab.h"
#include "model/relabel.h"
#include "model/storage/tail.h"

struct out_series {
    /* The hash of the labels in the WAL. It selects the shard and is stable across restarts. */
    uint64_t hash;

    /* A reference from out_metadata_intern(). It comes from the WAL or from the family table; see
     * `metadata_generation`. */
    sym metadata;
    uint32_t segment; /* The last WAL segment with a record of this series. */
    uint32_t batch;   /* The number of the batch with its newest sample. */
    uint32_t item;    /* Scratch space for the message encoder. */
    uint32_t labels_bytes;
    uint16_t labels_count;

    /* The generation of the family table at the last lookup, 0 if there was none, or
     * OUT_METADATA_FROM_WAL if the WAL provided the metadata. */
    uint16_t metadata_generation : 14;
    bool item_is_float : 1;
    bool has_deferred : 1; /* The table holds a deferred exemplar of this series. */

    /* Sorted by name. Each is an encoded Label field of a TimeSeries, including its tag. */
    sym labels[];
};
_Static_assert(sizeof(struct out_series) == 32, "there is one of these for every active series");
#define OUT_METADATA_FROM_WAL 0x3fff

/* Series are stored in pages, because the WAL numbers them consecutively and scrapes repeat that
 * order. */
#define SERIES_PAGE 32
struct series_page {
    uint32_t dropped; /* Bit i is set if relabeling has dropped the series of slot i. */
    union {
        struct out_series *series; /* If the bit is clear. It is NULL in a free slot. */
        uint32_t segment; /* If the bit is set: the last WAL segment with a record of the series. */
    } slots[SERIES_PAGE];
};

static inline bool series_page_is_dropped(const struct series_page *page, size_t slot)
{
    return page->dropped >> slot & 1;
}

/* Returns the series in a slot, or NULL if the slot is free or its series was dropped. */
static inline struct out_series *series_page_get(const struct series_page *page, size_t slot)
{
    return series_page_is_dropped(page, slot) ? NULL : page->slots[slot].series;
}

struct series_table {
    struct symtab *texts; /* Shared by all queue managers. */
    struct labels external;
    const struct relabel_rule *rules;
    size_t rules_count;
    struct map64 pages;       /* Keyed by reference / SERIES_PAGE. */
    struct series_page *page; /* The most recently used page. */
    uint64_t page_key;        /* The key of that page, or UINT64_MAX. */

    /* The number of series whose reference was reassigned to another series. */
    uint64_t displaced;

    /* Maps the address of a series to a struct buf with a deferred exemplar. Its sample has already
     * been sent, so it goes with the next one. */
    struct map64 deferred;

    /* Maps the address of a series to its classic series; see classic_int.h. */
    struct map64 classic;
    struct arena scratch;
};
void series_table_init(struct series_table *table, struct symtab *texts);
void series_table_deinit(struct series_table *table);

/* Adds a series from the WAL, or records that a known series was seen in this segment. */
void series_table_put(struct series_table *table, const struct tail_series *record,
                      uint32_t segment);

/* Makes a page the most recently used one. Returns false if it does not exist. */
bool series_table_select_page(struct series_table *table, uint64_t page_key);

/* Returns the series for ref, or NULL. *dropped distinguishes a series dropped by relabeling from
 * an unknown one. */
static inline struct out_series *series_table_get(struct series_table *table, uint64_t ref,
                                                  bool *dropped)
{
    *dropped = false;
    if (UNLIKELY(ref / SERIES_PAGE != table->page_key) &&
        !series_table_select_page(table, ref / SERIES_PAGE))
        return NULL;
    *dropped = series_page_is_dropped(table->page, ref % SERIES_PAGE);
    return series_page_get(table->page, ref % SERIES_PAGE);
}

/* Replaces the deferred exemplar of series. The table takes ownership of the contents of
 * `encoded`. NULL removes the exemplar. */
void series_table_set_deferred(struct series_table *table, struct out_series *series,
                               struct buf *encoded);

/* Returns the deferred exemplar of series, which must have one. */
struct str series_table_deferred(const struct series_table *table, const struct out_series *series);

/* Sets the metadata of a series from a WAL record. Unknown series are ignored. */
void series_table_describe(struct series_table *table, const struct tail_metadata *record);

/* Removes the series that were last seen before segment `before`. Call it after a WAL truncation,
 * and call out_batch_hold() for all batches first. */
void series_table_collect(struct series_table *table, uint64_t before);

/* Creates a series that is in no page of a table. It interns the labels, of which there may be at
 * most UINT16_MAX. */
struct out_series *out_series_new(struct symtab *texts, struct labels labels, uint64_t hash);

/* Frees a series and its deferred exemplar. No page or batch may refer to it. */
void out_series_free(struct series_table *table, struct out_series *series);

/* Returns the metric name, or an empty string if the series has none. */
struct str out_series_name(const struct symtab *texts, const struct out_series *series);

/* Interns type, help and unit as one symbol and returns a new reference. Returns 0 if all three are
 * unset. */
sym out_metadata_intern(struct symtab *texts, const struct series_metadata *metadata);
struct series_metadata out_metadata_of(const struct symtab *texts, sym metadata);

/* Splits an encoded label into name and value, which point into it. */
void out_label_split(struct str label, struct str *name, struct str *value);

/* Appends a label in the encoding of out_series.labels. */
void out_label_write(struct buf *b, struct str name, struct str value);

#endif
