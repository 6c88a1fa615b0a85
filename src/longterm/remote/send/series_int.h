/* The series of the log as one far end is told them: with the external labels, relabelled. Each label is kept once for all series
 * that have it, in the bytes that messages of version 1.0 hold; those of 2.0 are made of the same bytes.
 *
 * Bounds: what the store's own index has. Series that the log has dropped go when it is cut, or later, when nothing that waits
 * names them. Thread: the sender's. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_SERIES_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_SERIES_INT_H

#include "base/map.h"
#include "base/symtab.h"
#include "model/relabel.h"
#include "model/storage/tail.h"

struct out_series {
    uint64_t hash; /* of the log's labels, stable over restarts: chooses the shard */
    sym metadata; /* out_metadata_intern(), with a reference: told by the log, or looked up by name under `looked_up` */
    uint32_t segment; /* where the log told it last */
    uint32_t batch;   /* number of the one that has its newest sample */
    uint32_t item;    /* of the message that is being written */
    uint32_t labels_bytes;
    uint16_t labels_count;
    uint16_t looked_up : 14; /* generation of the families; 0: never; OUT_TOLD: the log told it */
    bool item_is_float : 1;
    bool is_late : 1; /* the table has an exemplar of it */
    sym labels[];     /* sorted by name; each a Label of a TimeSeries with its tag */
};
_Static_assert(sizeof(struct out_series) == 32, "a million of them");
#define OUT_TOLD 0x3fff

/* The log numbers its series one after the other, and scrapes repeat that order. */
#define SERIES_PAGE 32
struct series_page {
    void *v
        [SERIES_PAGE]; /* struct out_series, or with the low bit a mark that relabeling dropped it; NULL: nothing */
};

struct series_table {
    struct symtab *texts; /* shared by the far ends */
    struct labels external;
    const struct relabel_rule *rules;
    size_t rules_count;
    struct map64 pages;       /* by reference / SERIES_PAGE */
    struct series_page *page; /* the last one that was asked for, */
    uint64_t page_key;        /* and its key; UINT64_MAX: none */
    uint64_t displaced;       /* series so far that lost their reference to another */
    struct map64
        late; /* struct buf by the series' address: an exemplar whose sample had left, and that goes with the next */
    struct arena scratch;
};
void series_table_init(struct series_table *t, struct symtab *texts);
void series_table_deinit(struct series_table *t);

/* A series as it is told, which may be known already. */
void series_table_put(struct series_table *t, const struct tail_series *s, uint32_t segment);
bool series_table_turn_to(struct series_table *t,
                          uint64_t page_key); /* false: there is no such page */
/* *dropped: relabeling dropped it. NULL otherwise: the log never told it. */
static inline struct out_series *series_table_get(struct series_table *t, uint64_t ref,
                                                  bool *dropped)
{
    void *value =
        LIKELY(ref / SERIES_PAGE == t->page_key) || series_table_turn_to(t, ref / SERIES_PAGE)
            ? t->page->v[ref % SERIES_PAGE]
            : NULL;
    *dropped = (uintptr_t)value & 1;
    return *dropped ? NULL : value;
}
/* The late exemplar of a series; the table takes `encoded` over. NULL: it has none any more. */
void series_table_set_late(struct series_table *t, struct out_series *s, struct buf *encoded);
struct str series_table_late(const struct series_table *t,
                             const struct out_series *s); /* of one that is_late */
void series_table_describe(struct series_table *t, const struct tail_metadata *m);
/* The log was cut: what was not told again since segment `before` goes. See out_batch_hold(). */
void series_table_collect(struct series_table *t, uint64_t before);

/* The name of its metric; empty: it has none. */
struct str out_series_name(const struct symtab *texts, const struct out_series *s);

/* Type, help and unit as one text, with a reference; 0 stands for none of them. */
sym out_metadata_intern(struct symtab *texts, const struct series_metadata *m);
struct series_metadata out_metadata_of(const struct symtab *texts, sym metadata);

/* Name and value of an encoded label. */
void out_label_split(struct str label, struct str *name, struct str *value);
/* A label as series have it, appended. */
void out_label_write(struct buf *b, struct str name, struct str value);

#endif
