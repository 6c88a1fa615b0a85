/* What is counted of sending, by upstream's names. A far end looks its children up once. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_STATS_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_STATS_INT_H

#include "base/metric.h"
#include "longterm/remote/send/batch_int.h"

enum far_counter { /* those in threes are by enum out_kind */
                   FAR_SENT,
                   FAR_FAILED = FAR_SENT + OUT_KINDS,
                   FAR_RETRIED = FAR_FAILED + OUT_KINDS,
                   FAR_METADATA = FAR_RETRIED + OUT_KINDS,
                   FAR_METADATA_FAILED,
                   FAR_METADATA_RETRIED,
                   FAR_FULL,
                   FAR_BYTES,
                   FAR_METADATA_BYTES,
                   FAR_COUNTERS
};
enum far_gauge {
    FAR_PENDING, /* by enum out_kind */
    FAR_HIGHEST = FAR_PENDING + OUT_KINDS,
    FAR_HIGHEST_SENT,
    FAR_CAPACITY,
    FAR_SHARDS,
    FAR_SHARDS_MAX,
    FAR_SHARDS_MIN,
    FAR_SHARDS_WANTED,
    FAR_MOST_PER_SEND,
    FAR_BEHIND_BYTES,
    FAR_GAUGES
};
enum far_drop { DROP_TOO_OLD, DROP_RELABELLED, DROP_UNKNOWN, DROP_CUSTOM_BUCKETS, FAR_DROPS };

struct sender_stats {
    struct counter in[OUT_KINDS]; /* of the store; any thread */
    struct gauge highest;
    struct metric_vec *counters[FAR_COUNTERS], *gauges[FAR_GAUGES], *dropped[OUT_KINDS], *duration;
};
extern const struct metric_desc sender_metrics[];
extern const size_t sender_metrics_count;

struct far_stats {
    struct counter *counters[FAR_COUNTERS], *dropped[OUT_KINDS][FAR_DROPS];
    struct gauge *gauges[FAR_GAUGES];
    struct histogram *duration;
};
void far_stats_find(struct far_stats *f, struct sender_stats *s, struct str name, struct str url);
void far_stats_remove(struct sender_stats *s, struct str name, struct str url);

#endif
