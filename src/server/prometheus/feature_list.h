/* Builds the response of /api/v1/features, which lets clients discover the supported and enabled
 * features. The list is collected from the tables of the implementing modules. The corresponding
 * upstream code is util/features. */
#ifndef TOCSIN_SERVER_PROMETHEUS_FEATURE_LIST_H
#define TOCSIN_SERVER_PROMETHEUS_FEATURE_LIST_H

#include "base/arena.h"
#include "server/runtime/features.h"
#include "server/runtime/options.h"

/* Returns sorted JSON of the form {"api":{"admin":false,...},...}, allocated in the arena. `promql`
 * is a set of enum promql_features flags. May be called on any thread. */
struct str feature_list_json(struct arena *a, const struct options *flags,
                             const struct features *features, unsigned promql);

#endif
