/* The receiver for remote write and OTLP. Each decompressed request is appended to storage as one
 * batch.
 *
 * A version 1.0 request is atomic: if storage rejects a sample, the request is rolled back. Series
 * with invalid labels are skipped and counted. For version 2.0, everything valid is stored, and the
 * response lists what was rejected and why.
 *
 * Any number of threads may write at once, each with its own arena. The corresponding upstream code
 * is storage/remote/write_handler.go. */
#ifndef TOCSIN_REMOTE_RECEIVE_H
#define TOCSIN_REMOTE_RECEIVE_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/metric.h"
#include "model/storage/storage.h"
#include "remote/remote_config.h"

/* The limit after decompression, as in Prometheus. */
#define REMOTE_WRITE_BYTES_MAX ((size_t)32 << 20)
#define REMOTE_LABELS_MAX      1024 /* The limit for one series. */

/* The limit for all label names and values of one series. */
#define REMOTE_LABEL_BYTES_MAX ((size_t)1 << 20)

/* Limits the expanded size of a request, because two bytes can encode a histogram and every series
 * can refer to the same long string. A string counts each time it is read, and each series, sample
 * or similar item has a fixed cost. The limit allows about a million series with one sample each.
 */
#define REMOTE_EXPANDED_BYTES_MAX ((size_t)256 << 20)

struct write_rejection {
    /* The HTTP status of a rejection. 202 discards the request but lets the sender continue. */
    int status;
    struct err text;
};
struct receiver;
struct receiver_options {
    struct storage *storage;
    struct metric_registry *registry; /* May be NULL. */
    uint64_t seed;

    /* Lowers the limits on the expanded size of a request and on the failover buffer to this
     * many bytes each, and limits the totals of OTLP deltas to half as many. 0 keeps the
     * built-in limits. */
    size_t memory_max_bytes;
    bool type_and_unit; /* Version 2.0: adds the type and unit as labels. */

    /* Version 2.0 and OTLP: inserts a zero sample at the start timestamp of a counter, if that is
     * newer than the stored samples. */
    bool start_zeros;

    /* OTLP: converts metrics with delta temporality to cumulative ones. */
    bool sums_otlp_deltas;

    /* Returns whether all committed data would survive a crash of the process. No request is
     * acknowledged otherwise, because senders discard acknowledged data. NULL means that it always
     * would. */
    bool (*is_on_disk)(void *arg, struct err *err);
    void *disk_arg;

    /* Decides whether to accept a request whose first series has a cluster and a replica label. The
     * replica label is removed from accepted requests. NULL accepts all requests. */
    bool (*elect)(void *arg, struct str cluster, struct str replica, wall_ms now,
                  struct write_rejection *rejection);
    void *elect_arg;

    /* How long requests of non-elected replicas are buffered in case of a failover. 0 disables the
     * buffer. */
    int64_t failover_buffer_ms;
    struct str cluster_label;

    /* The first of these names that the series has identifies the replica. Unless it starts with
     * __, every series of the request must have it. */
    struct str_list replica_labels;
};
struct receiver *receiver_new(const struct receiver_options *options);
void receiver_free(struct receiver *receiver);

enum write_version { WRITE_V1, WRITE_V2 };
enum write_kind { WRITE_SAMPLES, WRITE_HISTOGRAMS, WRITE_EXEMPLARS, WRITE_KINDS };
struct write_response {
    int status;                    /* The HTTP status: 202, 204, 400 or 503. */
    uint64_t written[WRITE_KINDS]; /* The items stored or, with status 202, the items received. */
    struct str text;               /* The errors, one per line, allocated in the arena. */
    uint64_t dropped_points;       /* OTLP: the data points that were not stored completely. */
};

/* Stores a decompressed remote write request and sets *out to the response. */
void receiver_write(struct receiver *receiver, enum write_version version, struct arena *arena,
                    struct str message, wall_ms now, struct write_response *out);

/* Returns an empty buffer for decompressing a request. Buffers are reused, because faulting in new
 * pages costs more than decompression. */
struct buf receiver_acquire_buffer(struct receiver *receiver);

/* Returns a buffer to the pool or frees it. *b is empty afterwards. */
void receiver_release_buffer(struct receiver *receiver, struct buf *b);

struct otlp_settings {
    const struct otlp_config *config;

    /* The query lookback delta, which sets how often target_info is written. 0 means 5 minutes. */
    int64_t lookback_ms;

    /* Stores points with delta temporality unchanged instead of rejecting them. */
    bool delta;
    bool type_and_unit;
};

/* Stores an OTLP ExportMetricsServiceRequest, translated as the otlp section of the configuration
 * specifies. Data points that cannot be stored are dropped. If others are stored, the response is
 * a success that has their errors. */
void receiver_write_otlp(struct receiver *receiver, const struct otlp_settings *settings,
                         struct arena *arena, struct str message, wall_ms now,
                         struct write_response *out);

/* Converts the JSON form of such a request to protobuf and appends it to out. Fails if the JSON is
 * invalid. */
MUST_CHECK bool otlp_from_json(struct arena *arena, struct str json, struct buf *out,
                               struct err *err);

#endif
