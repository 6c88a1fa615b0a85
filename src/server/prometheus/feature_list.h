/* What this server can do and has switched on, as /api/v1/features says it: clients ask it what they may use. Collected from the
 * tables of the folders that do it. Upstream: prometheus util/features. */
#ifndef TOCSIN_SERVER_PROMETHEUS_FEATURE_LIST_H
#define TOCSIN_SERVER_PROMETHEUS_FEATURE_LIST_H

#include "base/arena.h"
#include "server/options/features.h"
#include "server/options/options.h"

/* {"api":{"admin":false,..},..}, sorted, in the arena. `promql`: enum promql_features. */
struct str feature_list_json(struct arena *a, const struct options *o, const struct features *f,
                             unsigned promql);

#endif
