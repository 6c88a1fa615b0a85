/* Objects to target groups: what the labels of each role are made of. Pure. Upstream: discovery/kubernetes/{pod,...}.go. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_TARGETS_H
#define TOCSIN_DISCOVERY_KUBERNETES_TARGETS_H

#include "base/map.h"
#include "discovery/group_builder.h"
#include "discovery/kubernetes/config.h"
#include "discovery/kubernetes/object.h"

struct k8s_stores { /* what is known, by key; NULL: not asked for */
    const struct map *of[K8S_RESOURCES];
    const struct kubernetes_attach *attach;
};
/* The group of an object of the role's own resource. Its draft is initialised here, with its source. False: what was known of
 * it stays (a node without address). */
MUST_CHECK bool k8s_targets(enum k8s_resource resource, const struct k8s_object *o,
                            const struct k8s_stores *stores, struct arena *a,
                            struct group_draft *g);
struct str k8s_source(struct arena *a, enum k8s_resource resource,
                      struct str key); /* "pod/ns/name" */

#endif
