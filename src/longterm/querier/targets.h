/* Targets and metadata that several processes tell of, as one answer of Prometheus's API. Targets that differ only in replicas' labels are one: the one
 * whose news are worst, then last.
 *
 * Pure. Thread: any. Upstream: thanos pkg/targets/targets.go, pkg/metadata/metadata.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_TARGETS_H
#define TOCSIN_LONGTERM_QUERIER_TARGETS_H

#include "base/arena.h"
#include "base/json/writer.h"

/* {"activeTargets":[..],"droppedTargets":[..]}; messages are thanos.TargetDiscovery. */
void view_targets_write(struct arena *a, const struct str *messages, size_t n,
                        const struct str_list *replica_labels, struct json_writer *w);
/* {"up":[{"type":..,"help":..,"unit":..}]}, each metric with all that is said of it; limit < 0: none. Messages are thanos.MetricMetadata. */
void view_metadata_write(struct arena *a, const struct str *messages, size_t n, int64_t limit,
                         struct json_writer *w);

#endif
