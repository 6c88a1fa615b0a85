/* Converts Kubernetes objects to target groups with the labels that Prometheus defines for each
 * role (discovery/kubernetes). The functions perform no I/O and keep no state. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_TARGETS_H
#define TOCSIN_DISCOVERY_KUBERNETES_TARGETS_H

#include "base/map.h"
#include "discovery/group_builder.h"
#include "discovery/kubernetes/config.h"
#include "discovery/kubernetes/object.h"

/* The known objects of each resource, by key. An entry is NULL if the resource is not watched. */
struct k8s_stores {
    const struct map *of[K8S_RESOURCES];
    const struct kubernetes_attach *attach;
};

/* Initializes builder and fills it with the targets of object, an object of the role's main
 * resource. Returns false if the previous group must be kept, which happens for a node without
 * an address. */
MUST_CHECK bool k8s_targets(enum k8s_resource resource, const struct k8s_object *object,
                            const struct k8s_stores *stores, struct arena *arena,
                            struct group_builder *builder);

/* Returns the group source for an object key, such as "pod/ns/name", allocated in the arena. */
struct str k8s_source(struct arena *arena, enum k8s_resource resource, struct str key);

#endif
