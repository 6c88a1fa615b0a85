/* The series of the log as one far end is told them: with the external labels, relabelled. Each label is kept once for all series
 * that have it, in the bytes that messages of version 1.0 hold; those of 2.0 are made of the same bytes.
 *
 * Bounds: what the store's own index has. Series that the log has dropped go when it is cut, or later, when nothing that waits
 * names them. Thread: the sender's. */
#ifndef TOCSIN_REMOTE_SEND_SERIES_INT_H
#define TOCSIN_REMOTE_SEND_SERIES_INT_H

#include "base/map.h"
#include "base/symtab.h"
#include "model/relabel.h"
#include "storage/tail.h"

struct out_metadata {
    enum series_type type;
    sym help, unit; /* with a reference */
};
struct out_series {
    uint64_t hash;     /* of the log's labels, stable over restarts: chooses the shard */
    struct buf *late;  /* an exemplar whose sample had left: goes with the next one. Owned; NULL: none */
    uint64_t ref;
    struct out_series *follower; /* what came after it last time: scrapes repeat their order */
    struct out_metadata metadata; /* told by the log, or looked up by name under `looked_up` */
    uint32_t looked_up;           /* generation of the families; 0: never; OUT_TOLD: the log told it */
    uint32_t segment; /* where the log told it last */
    uint32_t batch;   /* number of the one that has its newest sample */
    uint32_t item;    /* of the message that is being written */
    uint32_t labels_bytes;
    uint8_t item_kind;
    uint16_t labels_count;
    sym labels[];     /* sorted by name; each a Label of a TimeSeries with its tag */
};
#define OUT_TOLD UINT32_MAX

struct series_table {
    struct symtab *texts; /* shared by the far ends */
    struct labels external;
    const struct relabel_rule *rules;
    size_t rules_count;
    struct map64 by_ref; /* struct out_series, or a mark that relabeling dropped it */
    struct arena scratch;
    struct out_series *last; /* that was asked for; NULL: none */
};
void series_table_init(struct series_table *t, struct symtab *texts);
void series_table_deinit(struct series_table *t);

/* A series as it is told, which may be known already. */
void series_table_put(struct series_table *t, const struct tail_series *s, uint32_t segment);
/* *dropped: relabeling dropped it. NULL otherwise: the log never told it. */
struct out_series *series_table_search(struct series_table *t, uint64_t ref, bool *dropped);
static inline struct out_series *series_table_get(struct series_table *t, uint64_t ref, bool *dropped)
{
    struct out_series *s = t->last ? t->last->follower : NULL;
    if (UNLIKELY(!s || s->ref != ref))
        return series_table_search(t, ref, dropped);
    *dropped = false;
    return t->last = s;
}
void series_table_describe(struct series_table *t, const struct tail_metadata *m);
/* The log was cut: what was not told again since segment `before` goes. See out_batch_hold(). */
void series_table_collect(struct series_table *t, uint32_t before);

/* A series beside the table, of labels from the store; NULL: relabeling drops it. */
struct out_series *out_series_new(struct series_table *t, struct labels ls);
void out_series_free(struct symtab *texts, struct out_series *s);
void out_series_forget_late(struct out_series *s);
/* Its metric's name; empty: it has none. */
struct str out_series_name(const struct symtab *texts, const struct out_series *s);

/* Name and value of an encoded label. */
void out_label_split(struct str label, struct str *name, struct str *value);
/* A label as series have it, appended. */
void out_label_write(struct buf *b, struct str name, struct str value);

#endif
