/* Merges the targets or metadata of several processes into one response of the Prometheus API. Of
 * targets that differ only in replica labels, the least healthy is kept, and among those the most
 * recently scraped.
 *
 * The functions do no I/O and may be called on any thread. Upstream: thanos pkg/targets/targets.go,
 * pkg/metadata/metadata.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_TARGETS_H
#define TOCSIN_LONGTERM_QUERIER_TARGETS_H

#include "base/arena.h"
#include "base/json/writer.h"
#include "longterm/storeapi/proto.h"

/* Writes {"activeTargets":[..],"droppedTargets":[..]} from n TargetDiscovery messages. */
void view_targets_write(struct arena *arena, ProtobufCMessage *const *messages, size_t n,
                        const struct str_list *replica_labels, struct json_writer *writer);

/* Writes {"up":[{"type":..,"help":..,"unit":..}]}, with all entries of each metric, from n
 * MetricMetadata messages. A negative limit means no limit. */
void view_metadata_write(struct arena *arena, ProtobufCMessage *const *messages, size_t n,
                         int64_t limit, struct json_writer *writer);

#endif
