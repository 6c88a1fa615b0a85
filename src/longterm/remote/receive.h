/* Remote write, the receiving side: one decompressed request becomes one batch of the store.
 *
 * Version 1.0 is all or nothing: what the store refuses rolls the request back, series with invalid labels are skipped and counted.
 * Of 2.0 everything that can be kept is kept, and the answer says what is missing and why.
 *
 * Thread: any number of requests at once; each has its arena. Upstream: storage/remote/write_handler.go. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/metric.h"
#include "longterm/remote/remote_config.h"
#include "model/storage/storage.h"

#define REMOTE_WRITE_BYTES_MAX ((size_t)32 << 20) /* decompressed; upstream's */
#define REMOTE_LABELS_MAX      1024               /* of one series */
#define REMOTE_LABEL_BYTES_MAX ((size_t)1 << 20)  /* their names and values together */
/* Two bytes can be a histogram, and one long text can be named by every series. So what a request stands for is bounded too: its texts as
 * often as they are read, and a fixed size for each series, sample and the like. That is a million series of a sample each. */
#define REMOTE_EXPANDED_BYTES_MAX ((size_t)256 << 20)

struct write_verdict {
    int status; /* of a refusal; 202: it is taken, but not kept, so that the sender goes on */
    struct err text;
};
struct receiver;
struct receiver_options {
    struct storage *storage;
    struct metric_registry *registry; /* NULL: nobody looks */
    uint64_t seed;
    bool type_and_unit; /* of version 2.0: type and unit become labels */
    bool
        start_zeros; /* of version 2.0 and OTLP: the start of a counter becomes a sample of 0 before it, if it is newer than what is there */
    /* Whether all that was committed outlives the process. Senders forget what is acknowledged, so nothing is until then. NULL: it does. */
    bool (*is_on_disk)(void *arg, struct err *err);
    void *disk_arg;
    /* A request whose first series has a cluster and a replica is taken only if this says so; then the replica's label goes. NULL: all are. */
    bool (*elect)(void *arg, struct str cluster, struct str replica, wall_ms now,
                  struct write_verdict *v);
    void *elect_arg;
    int64_t
        refused_keep_ms; /* so long what is refused is kept for the case that its replica is elected; 0: not at all */
    struct str cluster_label;
    struct str_list
        replica_labels; /* the first that the series has; unless it begins with __, all series must have it */
};
struct receiver *receiver_new(const struct receiver_options *o);
void receiver_free(struct receiver *r);

enum write_version { WRITE_V1, WRITE_V2 };
enum write_kind { WRITE_SAMPLES, WRITE_HISTOGRAMS, WRITE_EXEMPLARS, WRITE_KINDS };
struct write_answer {
    int status;                    /* 202, 204, 400, 500, 503 */
    uint64_t written[WRITE_KINDS]; /* what was kept; of a 202: what was sent */
    struct str text;               /* what is wrong, a line each; in the arena */
};
void receiver_write(struct receiver *r, enum write_version version, struct arena *a,
                    struct str message, wall_ms now, struct write_answer *out);
/* An empty buffer to unpack a request into, with the memory of an earlier one: fresh pages cost more than the unpacking. */
struct buf receiver_lend(struct receiver *r);
void receiver_take_back(struct receiver *r, struct buf *b);

/* OTLP metrics, an ExportMetricsServiceRequest, become series as `otlp` of the configuration says; all or nothing. */
struct otlp_settings {
    const struct otlp_config *config;
    int64_t
        lookback_ms; /* of queries: target_info is written often enough for them; 0: 5 minutes */
    bool
        delta; /* points that say what was added since the last one are kept as they are, else refused */
    bool type_and_unit;
};
void receiver_write_otlp(struct receiver *r, const struct otlp_settings *s, struct arena *a,
                         struct str message, wall_ms now, struct write_answer *out);
/* Its JSON form as protobuf, appended. */
MUST_CHECK bool otlp_from_json(struct arena *a, struct str json, struct buf *out, struct err *err);

#endif
