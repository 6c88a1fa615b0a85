/* Kubernetes objects, as much of them as labels are made of. An object is one block of memory, immutable. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_OBJECT_H
#define TOCSIN_DISCOVERY_KUBERNETES_OBJECT_H

#include "base/arena.h"
#include "base/err.h"
#include "base/yaml/bind.h"

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum k8s_resource {
    K8S_PODS,
    K8S_NODES,
    K8S_SERVICES,
    K8S_ENDPOINTS,
    K8S_ENDPOINTSLICES,
    K8S_INGRESSES,
    K8S_NAMESPACES,
    K8S_REPLICASETS,
    K8S_JOBS,
    K8S_RESOURCES
};

struct k8s_ref { /* to another object; all empty: to none */
    struct str kind, namespace, name;
};
struct k8s_port {
    struct str name, protocol, app_protocol;
    int64_t number;
    bool has_number;
};
struct k8s_ports {
    const struct k8s_port *v;
    size_t n;
};
struct k8s_container {
    struct str name, image, id;
    bool init;
    struct k8s_ports ports;
};
struct k8s_pod {
    struct str ip, host_ip, phase, node, ready; /* ready: "true", "false", "unknown" */
    const struct k8s_container *containers;     /* then the init containers */
    size_t containers_count;
};
struct k8s_node {
    struct str provider_id;
    struct str_map conditions; /* both in lower case; in the API's order, as the next */
    struct str_map addresses;
    int64_t kubelet_port;
};
struct k8s_service {
    struct str type, cluster_ip, external_name, load_balancer_ip;
    struct str primary_family; /* of a dual-stack service; else empty */
    struct k8s_ports ports;
};
struct k8s_endpoint { /* of Endpoints: one address */
    struct str_list addresses;
    struct str hostname, node, zone;
    struct k8s_ref target;
    enum tristate ready, serving, terminating;
    struct str_map topology;
};
struct k8s_subset { /* an EndpointSlice is one */
    struct k8s_ports ports;
    const struct k8s_endpoint *endpoints;
    size_t endpoints_count;
};
struct k8s_endpoints {
    struct str address_type;
    const struct k8s_subset *subsets;
    size_t subsets_count;
};
struct k8s_rule {
    struct str host;
    struct str_list paths; /* "/" if the API has none */
};
struct k8s_ingress {
    struct str class_name;
    struct str_list tls_hosts;
    const struct k8s_rule *rules;
    size_t rules_count;
};

struct k8s_object {
    struct arena arena;
    struct str key; /* "namespace/name", or "name" */
    struct str namespace, name, uid, version;
    struct str_map labels, annotations;
    struct k8s_ref controller;
    union {
        struct k8s_pod pod;
        struct k8s_node node;
        struct k8s_service service;
        struct k8s_endpoints endpoints; /* and slices */
        struct k8s_ingress ingress;
    } u;
    uint64_t listed; /* its watch's: in which list it was last */
};

/* NULL with err: it has no name. */
struct k8s_object *k8s_object_new(enum k8s_resource resource, const json_t *json, struct err *err);
void k8s_object_free(struct k8s_object *o); /* NULL is fine */
struct str k8s_key(struct arena *a, struct str namespace, struct str name);

#endif
