/* StoreAPI's messages as values: thanos.Store, thanos.info.Info. Pure; texts and lists of what was read are in the arena or borrow from
 * the message. Upstream: thanos pkg/store/storepb, pkg/info/infopb. */
#ifndef TOCSIN_LONGTERM_STOREAPI_MESSAGES_H
#define TOCSIN_LONGTERM_STOREAPI_MESSAGES_H

#include "base/buf.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "model/storage/storage.h"
#include "tsdb/block/chunkenc/aggr.h"

#define STORE_INFO "/thanos.info.Info/Info"

/* What a chunk has, as StoreAPI numbers it: 0 samples, 1 + enum aggregate an aggregate. */
#define STORE_RAW   0
#define STORE_PARTS (1 + AGGREGATES)

enum store_question { STORE_ASKS_SERIES, STORE_ASKS_NAMES, STORE_ASKS_VALUES };

#define STORE_QUESTIONS 3
extern const struct str store_question_methods[STORE_QUESTIONS]; /* "/thanos.Store/Series", ... */
struct store_request {
    enum store_question kind;
    int64_t mint, maxt; /* closed, ms */
    struct matchers matchers;
    struct strs without; /* labels that replicas differ in: gone from what is answered */
    size_t limit;        /* series, or texts; 0: any number */
    bool abort;          /* a part that is missing is an error, not a warning */
    struct str label;    /* STORE_ASKS_VALUES */
    /* Series only. */
    int64_t resolution_ms; /* the coarsest that will do */
    unsigned aggregates;   /* 1 << part each */
    bool skip_chunks;
    size_t batch;              /* series in a frame; 0: one */
    struct str shard_of;       /* ShardInfo, as it came; empty: all series */
    struct select_hints hints; /* to be sent: step, range, function, grouping */
    bool
        borrows_labels; /* not on the wire: the asker is done with a series' list of labels when it pulls the next */
};
/* ERR_INVALID: damage, or a bad regular expression. Either way store_request_deinit(). */
MUST_CHECK bool store_request_read(struct arena *a, enum store_question kind, struct str message,
                                   struct store_request *out, struct err *err);
void store_request_deinit(struct store_request *q);
void store_request_write(struct buf *out, enum store_question kind, const struct store_request *q);

/* Whether a series is in the shard that the request asks for. */
bool store_request_wants(const struct store_request *q, struct labels series);

/* ---- answers ---- */

struct store_chunk {
    int64_t mint, maxt;
    struct aggr_part parts[STORE_PARTS]; /* absent: encoding is CHUNK_NONE */
};
/* Chunks of a series are written one by one between these two; what is around them is the caller's: a SeriesResponse or a batch. */
size_t store_series_begin(struct buf *out, struct labels labels);
void store_chunk_write(struct buf *out, const struct store_chunk *c);
void store_series_end(struct buf *out, size_t mark);
void store_warning_write(struct buf *out, struct str text); /* a SeriesResponse */
void store_texts_write(struct buf *out, const struct strs *texts,
                       const struct strs *warnings); /* LabelNames-, LabelValuesResponse */

struct store_series { /* as it came; chunks are read when they are wanted */
    struct labels labels;
    struct str message;
};
/* Calls `series` for each in the frame, and `warning` for a warning. */
struct store_frame_calls {
    bool (*series)(void *arg, const struct store_series *s, struct err *err);
    void (*warning)(void *arg, struct str text);
    void *arg;
};
MUST_CHECK bool store_frame_read(struct arena *a, struct str message,
                                 const struct store_frame_calls *calls, struct err *err);
/* The next chunk of a series message off *rest, which begins as its message; false at the end, and with *failed if it is damaged. */
bool store_chunk_next(struct str *rest, struct store_chunk *c, bool *failed);
/* The order of a series' chunks: by mint, then maxt; of equal times those with the greater bytes come first, as upstream has it: which one a reader
 * keeps depends on it. 0: a copy. */
int store_chunk_cmp(const struct store_chunk *a, const struct store_chunk *b);
struct store_chunks { /* zeroed is empty; mem_free(v) */
    struct store_chunk *v;
    size_t n, capacity;
};
void store_chunks_add(struct store_chunks *all, const struct store_chunk *c);
void store_chunks_order(struct store_chunks *all); /* and copies go */
MUST_CHECK bool store_texts_read(struct arena *a, struct str message, struct strs *texts,
                                 struct strs *warnings, struct err *err);

/* ---- who a store is ---- */

struct store_span { /* of one label set */
    struct labels labels;
    int64_t mint, maxt;
};
struct store_info {
    struct str component; /* "sidecar", "store", "rule", "receive", "query" */
    struct store_span *spans;
    size_t spans_count;
    int64_t mint, maxt;
    bool has_store, has_rules, has_metadata, has_targets, has_exemplars, has_query, has_status;
    bool strips_replicas; /* supports_without_replica_labels */
    bool
        is_starting; /* of one's own: it is not known yet what there is, and Info is answered by an error */
};
void store_info_write(struct buf *out, const struct store_info *i);
MUST_CHECK bool store_info_read(struct arena *a, struct str message, struct store_info *out,
                                struct err *err);

#endif
