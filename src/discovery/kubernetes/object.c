/* Converts the JSON form of Kubernetes objects to compact structs. Each object is decoded twice:
 * once to measure its size, and once into a block of exactly that size. This avoids a mostly empty
 * arena block for each of what may be 100,000 pods. */
#include "discovery/kubernetes/object.h"

#include "base/json/tree.h"
#include "discovery/json_filter.h"

/* ---- Parsing ---- */

/* The members that this file and watch.c read, for all resources together. All others are removed
 * before parsing, so a member that is missing here appears to be absent from every object. */
static const struct json_member metadata_members[] = {
    { STR_INIT("name"), NULL },
    { STR_INIT("namespace"), NULL },
    { STR_INIT("uid"), NULL },
    { STR_INIT("resourceVersion"), NULL },
    { STR_INIT("labels"), NULL },
    { STR_INIT("annotations"), NULL },
    { STR_INIT("ownerReferences"), NULL },
    { .members = NULL },
};
static const struct json_member container_members[] = {
    { STR_INIT("name"), NULL },
    { STR_INIT("image"), NULL },
    { STR_INIT("ports"), NULL },
    { .members = NULL },
};
static const struct json_member spec_members[] = {
    { STR_INIT("containers"), container_members },
    { STR_INIT("initContainers"), container_members },
    { STR_INIT("nodeName"), NULL },
    { STR_INIT("providerID"), NULL },
    { STR_INIT("type"), NULL },
    { STR_INIT("clusterIP"), NULL },
    { STR_INIT("externalName"), NULL },
    { STR_INIT("loadBalancerIP"), NULL },
    { STR_INIT("ports"), NULL },
    { STR_INIT("ipFamilyPolicy"), NULL },
    { STR_INIT("ipFamilies"), NULL },
    { STR_INIT("ingressClassName"), NULL },
    { STR_INIT("tls"), NULL },
    { STR_INIT("rules"), NULL },
    { .members = NULL },
};
static const struct json_member condition_members[] = {
    { STR_INIT("type"), NULL },
    { STR_INIT("status"), NULL },
    { .members = NULL },
};
static const struct json_member container_status_members[] = {
    { STR_INIT("name"), NULL },
    { STR_INIT("containerID"), NULL },
    { .members = NULL },
};
static const struct json_member status_members[] = {
    { STR_INIT("podIP"), NULL },
    { STR_INIT("hostIP"), NULL },
    { STR_INIT("phase"), NULL },
    { STR_INIT("conditions"), condition_members },
    { STR_INIT("containerStatuses"), container_status_members },
    { STR_INIT("initContainerStatuses"), container_status_members },
    { STR_INIT("addresses"), NULL },
    { STR_INIT("daemonEndpoints"), NULL },
    { STR_INIT("loadBalancer"), NULL },
    { .members = NULL },
};

/* The last three members belong to the Status object of an ERROR event. */
static const struct json_member object_members[] = {
    { STR_INIT("metadata"), metadata_members },
    { STR_INIT("spec"), spec_members },
    { STR_INIT("status"), status_members },
    { STR_INIT("subsets"), NULL },
    { STR_INIT("addressType"), NULL },
    { STR_INIT("endpoints"), NULL },
    { STR_INIT("ports"), NULL },
    { STR_INIT("code"), NULL },
    { STR_INIT("reason"), NULL },
    { STR_INIT("message"), NULL },
    { .members = NULL },
};

/* The last four members belong to a Status object that is sent instead of an event. */
static const struct json_member event_members[] = {
    { STR_INIT("type"), NULL },   { STR_INIT("object"), object_members },
    { STR_INIT("kind"), NULL },   { STR_INIT("code"), NULL },
    { STR_INIT("reason"), NULL }, { STR_INIT("message"), NULL },
    { .members = NULL },
};

static json_t *parse_filtered(struct str text, const struct json_member *members, struct err *err)
{
    /* Malformed text goes to the parser unchanged, because the parser describes the error. */
    struct buf filtered = { 0 };
    json_t *json =
        js_parse(json_filter(text, members, &filtered) ? buf_view(&filtered) : text, err);
    buf_deinit(&filtered);
    return json;
}

json_t *k8s_parse_object(struct str text, struct err *err)
{
    return parse_filtered(text, object_members, err);
}

json_t *k8s_parse_event(struct str text, struct err *err)
{
    return parse_filtered(text, event_members, err);
}

/* ---- Common values ---- */

static struct str copy_string(struct arena *a, const json_t *object, const char *key)
{
    struct str s = js_str(object, key);
    return s.n ? arena_str(a, s) : STR_EMPTY;
}

static struct str_list copy_strings(struct arena *a, const json_t *array)
{
    size_t n = json_array_size(array);
    if (!n)
        return (struct str_list){ 0 };
    struct str *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = arena_str(a, js_text(json_array_get(array, i)));
    return (struct str_list){ v, n };
}

static struct str_map copy_map(struct arena *a, const json_t *object)
{
    size_t n = json_object_size(object), i = 0, key_bytes;
    const char *key;
    json_t *value;
    if (!n)
        return (struct str_map){ 0 };
    struct str_pair *v = arena_alloc_array(a, n, sizeof *v);
    json_object_keylen_foreach ((json_t *)(uintptr_t)object, key, key_bytes, value)
        v[i++] =
            (struct str_pair){ arena_str(a, str_of(key, key_bytes)), arena_str(a, js_text(value)) };
    return (struct str_map){ v, n };
}

/* Converts an array such as [{key: "x", value: "y"}, ...] to pairs in the same order. */
static struct str_map listed_pairs(struct arena *a, const json_t *array, const char *key,
                                   const char *value, bool in_lower)
{
    size_t n = json_array_size(array);
    if (!n)
        return (struct str_map){ 0 };
    struct str_pair *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        const json_t *element = json_array_get(array, i);
        struct str k = js_str(element, key), x = js_str(element, value);
        v[i] = in_lower ? (struct str_pair){ arena_lower(a, k), arena_lower(a, x) }
                        : (struct str_pair){ arena_str(a, k), arena_str(a, x) };
    }
    return (struct str_map){ v, n };
}

static struct k8s_ports read_ports(struct arena *a, const json_t *array, const char *number)
{
    size_t n = json_array_size(array);
    if (!n)
        return (struct k8s_ports){ 0 };
    struct k8s_port *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        const json_t *p = json_array_get(array, i);
        v[i] = (struct k8s_port){ copy_string(a, p, "name"), copy_string(a, p, "protocol"),
                                  copy_string(a, p, "appProtocol"), js_i64(p, number),
                                  json_is_integer(json_object_get(p, number)) };
    }
    return (struct k8s_ports){ v, n };
}

/* ---- Pods ---- */

static size_t read_containers(struct arena *a, const json_t *array, const json_t *statuses,
                              bool init, struct k8s_container *out)
{
    size_t n = json_array_size(array);
    for (size_t i = 0; i < n; i++) {
        const json_t *c = json_array_get(array, i);
        struct str name = copy_string(a, c, "name");
        out[i] =
            (struct k8s_container){ name, copy_string(a, c, "image"),
                                    copy_string(a, js_find(statuses, "name", name), "containerID"),
                                    init,
                                    read_ports(a, json_object_get(c, "ports"), "containerPort") };
    }
    return n;
}

static struct str ready_of(struct arena *a, const json_t *conditions)
{
    const json_t *ready = js_find(conditions, "type", STR("Ready"));
    return ready ? arena_lower(a, js_str(ready, "status")) : STR("unknown");
}

static void read_pod(struct arena *a, const json_t *json, struct k8s_pod *out)
{
    const json_t *spec = json_object_get(json, "spec"), *status = json_object_get(json, "status");
    const json_t *containers = json_object_get(spec, "containers"),
                 *init = json_object_get(spec, "initContainers");

    out->ip = copy_string(a, status, "podIP");
    out->host_ip = copy_string(a, status, "hostIP");
    out->phase = copy_string(a, status, "phase");
    out->node = copy_string(a, spec, "nodeName");
    out->ready = ready_of(a, json_object_get(status, "conditions"));

    struct k8s_container *v =
        arena_alloc_array(a, json_array_size(containers) + json_array_size(init), sizeof *v);
    size_t n =
        read_containers(a, containers, json_object_get(status, "containerStatuses"), false, v);
    n += read_containers(a, init, json_object_get(status, "initContainerStatuses"), true, v + n);
    out->containers = v;
    out->containers_count = n;
}

/* ---- Nodes, services ---- */

static void read_node(struct arena *a, const json_t *json, struct k8s_node *out)
{
    const json_t *status = json_object_get(json, "status");
    out->provider_id = copy_string(a, json_object_get(json, "spec"), "providerID");
    out->conditions =
        listed_pairs(a, json_object_get(status, "conditions"), "type", "status", true);
    out->addresses =
        listed_pairs(a, json_object_get(status, "addresses"), "type", "address", false);
    out->kubelet_port = js_i64(js_at(status, "daemonEndpoints.kubeletEndpoint"), "Port");
}

/* Returns the load balancer's assigned addresses, or else the requested address from the spec. */
static struct str load_balancer_ip(struct arena *a, const json_t *json)
{
    const json_t *given = js_at(json, "status.loadBalancer.ingress");
    struct buf ips = { 0 };
    for (size_t i = 0; i < json_array_size(given); i++) {
        struct str ip = js_str(json_array_get(given, i), "ip");
        if (ip.n)
            buf_printf(&ips, "%s%.*s", ips.n ? "," : "", STR_ARG(ip));
    }

    struct str all = ips.n ? arena_str(a, buf_view(&ips))
                           : copy_string(a, json_object_get(json, "spec"), "loadBalancerIP");
    buf_deinit(&ips);
    return all;
}

static void read_service(struct arena *a, const json_t *json, struct k8s_service *out)
{
    const json_t *spec = json_object_get(json, "spec");
    struct str policy = js_str(spec, "ipFamilyPolicy");

    out->type = copy_string(a, spec, "type");
    out->cluster_ip = copy_string(a, spec, "clusterIP");
    out->external_name = copy_string(a, spec, "externalName");
    out->load_balancer_ip = load_balancer_ip(a, json);
    out->ports = read_ports(a, json_object_get(spec, "ports"), "port");
    if (str_eq(policy, STR("PreferDualStack")) || str_eq(policy, STR("RequireDualStack")))
        out->primary_family =
            arena_str(a, js_text(json_array_get(json_object_get(spec, "ipFamilies"), 0)));
}

/* ---- Endpoints ---- */

static struct k8s_ref read_ref(struct arena *a, const json_t *r)
{
    return (struct k8s_ref){ copy_string(a, r, "kind"), copy_string(a, r, "namespace"),
                             copy_string(a, r, "name") };
}

static size_t read_addresses(struct arena *a, const json_t *array, enum tristate ready,
                             struct k8s_endpoint *out)
{
    size_t n = json_array_size(array);
    for (size_t i = 0; i < n; i++) {
        const json_t *address = json_array_get(array, i);
        struct str *ip = ARENA_NEW(a, struct str);
        *ip = copy_string(a, address, "ip");
        out[i] = (struct k8s_endpoint){
            .addresses = { ip, 1 },
            .hostname = copy_string(a, address, "hostname"),
            .node = copy_string(a, address, "nodeName"),
            .target = read_ref(a, json_object_get(address, "targetRef")),
            .ready = ready,
        };
    }
    return n;
}

static void read_endpoints(struct arena *a, const json_t *json, struct k8s_endpoints *out)
{
    const json_t *subsets = json_object_get(json, "subsets");
    size_t n = json_array_size(subsets);
    struct k8s_subset *v = arena_alloc_array(a, n, sizeof *v);

    for (size_t i = 0; i < n; i++) {
        const json_t *s = json_array_get(subsets, i);
        const json_t *ready = json_object_get(s, "addresses"),
                     *others = json_object_get(s, "notReadyAddresses");
        struct k8s_endpoint *endpoints = arena_alloc_array(
            a, json_array_size(ready) + json_array_size(others), sizeof *endpoints);
        size_t count = read_addresses(a, ready, TRISTATE_TRUE, endpoints);
        count += read_addresses(a, others, TRISTATE_FALSE, endpoints + count);
        v[i] = (struct k8s_subset){ read_ports(a, json_object_get(s, "ports"), "port"), endpoints,
                                    count };
    }

    out->subsets = v;
    out->subsets_count = n;
}

static enum tristate condition(const json_t *conditions, const char *name)
{
    const json_t *v = json_object_get(conditions, name);
    return json_is_true(v) ? TRISTATE_TRUE : json_is_false(v) ? TRISTATE_FALSE : TRISTATE_ABSENT;
}

static void read_slice(struct arena *a, const json_t *json, struct k8s_endpoints *out)
{
    const json_t *endpoints = json_object_get(json, "endpoints");
    size_t n = json_array_size(endpoints);
    struct k8s_endpoint *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        const json_t *e = json_array_get(endpoints, i),
                     *conditions = json_object_get(e, "conditions");
        v[i] = (struct k8s_endpoint){
            .addresses = copy_strings(a, json_object_get(e, "addresses")),
            .hostname = copy_string(a, e, "hostname"),
            .node = copy_string(a, e, "nodeName"),
            .zone = copy_string(a, e, "zone"),
            .target = read_ref(a, json_object_get(e, "targetRef")),
            .ready = condition(conditions, "ready"),
            .serving = condition(conditions, "serving"),
            .terminating = condition(conditions, "terminating"),
            .topology = copy_map(a, json_object_get(e, "deprecatedTopology")),
        };
    }

    struct k8s_subset *subset = ARENA_NEW(a, struct k8s_subset);
    *subset = (struct k8s_subset){ read_ports(a, json_object_get(json, "ports"), "port"), v, n };
    out->address_type = copy_string(a, json, "addressType");
    out->subsets = subset;
    out->subsets_count = 1;
}

/* ---- Ingresses ---- */

static struct str_list rule_paths(struct arena *a, const json_t *http)
{
    const json_t *paths = json_object_get(http, "paths");
    bool none = !json_is_object(http);
    size_t n = none ? 1 : json_array_size(paths);
    struct str *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        struct str path = none ? STR_EMPTY : js_str(json_array_get(paths, i), "path");
        v[i] = path.n ? arena_str(a, path) : STR("/");
    }
    return (struct str_list){ v, n };
}

static void read_ingress(struct arena *a, const json_t *json, struct k8s_ingress *out)
{
    const json_t *spec = json_object_get(json, "spec"), *tls = json_object_get(spec, "tls"),
                 *rules = json_object_get(spec, "rules");
    size_t hosts_count = 0, at = 0, n = json_array_size(rules);
    out->class_name = copy_string(a, spec, "ingressClassName");

    for (size_t i = 0; i < json_array_size(tls); i++)
        hosts_count += json_array_size(json_object_get(json_array_get(tls, i), "hosts"));
    struct str *hosts = arena_alloc_array(a, hosts_count, sizeof *hosts);
    for (size_t i = 0; i < json_array_size(tls); i++) {
        const json_t *some = json_object_get(json_array_get(tls, i), "hosts");
        for (size_t k = 0; k < json_array_size(some); k++)
            hosts[at++] = arena_str(a, js_text(json_array_get(some, k)));
    }
    out->tls_hosts = (struct str_list){ hosts, hosts_count };

    struct k8s_rule *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        const json_t *rule = json_array_get(rules, i);
        v[i] = (struct k8s_rule){ copy_string(a, rule, "host"),
                                  rule_paths(a, json_object_get(rule, "http")) };
    }
    out->rules = v;
    out->rules_count = n;
}

/* ---- Objects ---- */

struct str k8s_key(struct arena *a, struct str namespace, struct str name)
{
    return namespace.n ? arena_printf(a, "%.*s/%.*s", STR_ARG(namespace), STR_ARG(name))
                       : arena_str(a, name);
}

static void read_controller(struct arena *a, const json_t *owners, struct k8s_object *o)
{
    for (size_t i = 0; i < json_array_size(owners); i++)
        if (js_bool(json_array_get(owners, i), "controller")) {
            o->controller = read_ref(a, json_array_get(owners, i));
            return;
        }
}

static struct k8s_object *read_object(struct arena *a, enum k8s_resource resource,
                                      const json_t *json)
{
    const json_t *meta = json_object_get(json, "metadata");
    struct k8s_object *o = ARENA_NEW(a, struct k8s_object);
    o->namespace = copy_string(a, meta, "namespace");
    o->name = copy_string(a, meta, "name");
    o->key = k8s_key(a, o->namespace, o->name);
    o->uid = copy_string(a, meta, "uid");
    o->version = copy_string(a, meta, "resourceVersion");
    o->labels = copy_map(a, json_object_get(meta, "labels"));
    o->annotations = copy_map(a, json_object_get(meta, "annotations"));
    read_controller(a, json_object_get(meta, "ownerReferences"), o);

    switch (resource) {
    case K8S_PODS:
        read_pod(a, json, &o->u.pod);
        break;
    case K8S_NODES:
        read_node(a, json, &o->u.node);
        break;
    case K8S_SERVICES:
        read_service(a, json, &o->u.service);
        break;
    case K8S_ENDPOINTS:
        read_endpoints(a, json, &o->u.endpoints);
        break;
    case K8S_ENDPOINTSLICES:
        read_slice(a, json, &o->u.endpoints);
        break;
    case K8S_INGRESSES:
        read_ingress(a, json, &o->u.ingress);
        break;
    case K8S_NAMESPACES:
    case K8S_REPLICASETS:
    case K8S_JOBS:
    case K8S_RESOURCES:
        break;
    }
    return o;
}

struct k8s_object *k8s_object_new(enum k8s_resource resource, const json_t *json, struct err *err)
{
    struct arena measure, exact;
    if (js_str(json_object_get(json, "metadata"), "name").n == 0) {
        err_set(err, ERR_INVALID, "an object has no name");
        return NULL;
    }

    arena_init(&measure, ARENA_NO_LIMIT);
    (void)read_object(&measure, resource, json);
    arena_init(&exact, ARENA_NO_LIMIT);
    exact.block_bytes = measure.used_bytes;
    arena_deinit(&measure);

    struct k8s_object *o = read_object(&exact, resource, json);
    o->arena = exact;
    return o;
}

void k8s_object_free(struct k8s_object *o)
{
    if (!o)
        return;
    struct arena a = o->arena; /* Copy the arena, because the object lives inside it. */
    arena_deinit(&a);
}
