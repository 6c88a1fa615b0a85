/* Builds the targets and __meta_kubernetes_* labels of each role. Labels of related objects, such
 * as the pod behind an endpoint, come from the watch stores. */
#include "discovery/kubernetes/targets.h"

#define META "__meta_kubernetes_"

/* ---- Common metadata ---- */
static const struct k8s_object *find(const struct k8s_stores *s, enum k8s_resource resource,
                                     struct str key)
{
    return s->of[resource] ? map_get(s->of[resource], key) : NULL;
}

static const struct k8s_object *find_in(const struct k8s_stores *s, enum k8s_resource resource,
                                        struct str namespace, struct str name)
{
    struct arena scratch;
    if (!s->of[resource])
        return NULL;
    arena_init(&scratch, ARENA_NO_LIMIT);
    const struct k8s_object *o = find(s, resource, k8s_key(&scratch, namespace, name));
    arena_deinit(&scratch);
    return o;
}

struct prefixes {
    const char *name, *label, *label_present, *annotation, *annotation_present;
};
#define PREFIXES(role)                                                                             \
    { META role "_name", META role "_label_", META role "_labelpresent_",                          \
      META role "_annotation_", META role "_annotationpresent_" }
static const struct prefixes prefixes[K8S_RESOURCES] = {
    [K8S_PODS] = PREFIXES("pod"),
    [K8S_NODES] = PREFIXES("node"),
    [K8S_SERVICES] = PREFIXES("service"),
    [K8S_ENDPOINTS] = PREFIXES("endpoints"),
    [K8S_ENDPOINTSLICES] = PREFIXES("endpointslice"),
    [K8S_INGRESSES] = PREFIXES("ingress"),
    [K8S_NAMESPACES] = PREFIXES("namespace"),
};

static void put_pairs(struct target_labels *l, const char *prefix, const char *present,
                      const struct str_map *m)
{
    for (size_t i = 0; i < m->n; i++) {
        label_put_key(l, prefix, m->v[i].key, m->v[i].value);
        label_put_key(l, present, m->v[i].key, STR("true"));
    }
}

static void put_meta(struct target_labels *l, enum k8s_resource resource,
                     const struct k8s_object *o)
{
    const struct prefixes *p = &prefixes[resource];
    if (resource != K8S_NAMESPACES) /* The namespace name already has its own label. */
        label_put(l, p->name, o->name);
    put_pairs(l, p->label, p->label_present, &o->labels);
    put_pairs(l, p->annotation, p->annotation_present, &o->annotations);
}

/* Adds the metadata of a namespace or node, if attach_metadata enables it and the object is known.
 */
static void put_related(struct target_labels *l, enum k8s_resource resource,
                        const struct k8s_stores *s, struct str name)
{
    bool wanted = resource == K8S_NODES ? s->attach->node : s->attach->namespace;
    const struct k8s_object *o = wanted && name.n ? find(s, resource, name) : NULL;
    if (o)
        put_meta(l, resource, o);
}

/* ---- Pods ---- */

/* Returns the name of the owner of the pod's controller, such as a deployment or cron job. */
static struct str grand_controller(const struct k8s_stores *s, enum k8s_resource resource,
                                   const struct k8s_object *pod, struct str kind)
{
    const struct k8s_object *owner = find_in(s, resource, pod->namespace, pod->controller.name);
    return owner && str_eq(owner->controller.kind, kind) ? owner->controller.name : STR_EMPTY;
}

static void put_pod(struct target_labels *l, const struct k8s_object *o, const struct k8s_stores *s)
{
    const struct k8s_pod *pod = &o->u.pod;
    label_put(l, META "pod_ip", pod->ip);
    label_put(l, META "pod_ready", pod->ready);
    label_put(l, META "pod_phase", pod->phase);
    label_put(l, META "pod_node_name", pod->node);
    label_put(l, META "pod_host_ip", pod->host_ip);
    label_put(l, META "pod_uid", o->uid);
    put_meta(l, K8S_PODS, o);
    label_put(l, META "pod_controller_kind", o->controller.kind);
    label_put(l, META "pod_controller_name", o->controller.name);

    if (str_eq(o->controller.kind, STR("ReplicaSet")) && s->attach->deployment)
        label_put(l, META "pod_deployment_name",
                  grand_controller(s, K8S_REPLICASETS, o, STR("Deployment")));
    if (!str_eq(o->controller.kind, STR("Job")))
        return;
    if (s->attach->job)
        label_put(l, META "pod_job_name", o->controller.name);
    if (s->attach->cronjob)
        label_put(l, META "pod_cronjob_name", grand_controller(s, K8S_JOBS, o, STR("CronJob")));
}

static void put_container(struct target_labels *l, const struct k8s_container *c)
{
    label_put(l, META "pod_container_name", c->name);
    label_put(l, META "pod_container_image", c->image);
    label_put_bool(l, META "pod_container_init", c->init);
}

static void put_container_port(struct target_labels *l, const struct k8s_port *p,
                               struct str protocol)
{
    label_put_i64(l, META "pod_container_port_number", p->number);
    label_put(l, META "pod_container_port_name", p->name);
    label_put(l, META "pod_container_port_protocol", protocol);
}

static void pod_targets(const struct k8s_object *o, const struct k8s_stores *s,
                        struct group_builder *g)
{
    const struct k8s_pod *pod = &o->u.pod;

    /* A starting or evicted pod has no address. If the pod's node is unknown, it is not one of the
     * selected nodes. */
    if (pod->ip.n == 0 || (s->attach->node && !find(s, K8S_NODES, pod->node)))
        return;

    put_pod(&g->labels, o, s);
    label_put(&g->labels, META "namespace", o->namespace);
    put_related(&g->labels, K8S_NODES, s, pod->node);
    put_related(&g->labels, K8S_NAMESPACES, s, o->namespace);

    for (size_t i = 0; i < pod->containers_count; i++) {
        const struct k8s_container *c = &pod->containers[i];

        /* A container without ports also produces one target. */
        for (size_t k = 0; k < c->ports.n || k == 0; k++) {
            struct target_labels *t = group_builder_add_target(g);
            put_container(t, c);
            label_put(t, META "pod_container_id", c->id);
            if (c->ports.n == 0) {
                label_put(t, "__address__", pod->ip);
                continue;
            }
            label_put_address(t, pod->ip, c->ports.v[k].number);
            put_container_port(t, &c->ports.v[k], c->ports.v[k].protocol);
        }
    }
}

/* ---- Nodes ---- */

static bool node_targets(const struct k8s_object *o, struct group_builder *g)
{
    static const char *const preferred[] = { "InternalIP",  "InternalDNS",  "ExternalIP",
                                             "ExternalDNS", "LegacyHostIP", "Hostname" };
    const struct k8s_node *node = &o->u.node;
    const char *type = NULL;
    for (size_t i = 0; !type && i < ARRAY_LEN(preferred); i++)
        if (str_map_has(&node->addresses, str_c(preferred[i])))
            type = preferred[i];
    if (!type)
        return false;

    label_put(&g->labels, META "node_provider_id", node->provider_id);
    for (size_t i = 0; i < node->conditions.n; i++)
        label_put_key(&g->labels, META "node_condition_", node->conditions.v[i].key,
                      node->conditions.v[i].value);
    put_meta(&g->labels, K8S_NODES, o);

    struct target_labels *t = group_builder_add_target(g);
    label_put_address(t, str_map_get(&node->addresses, str_c(type)), node->kubelet_port);
    label_put(t, "instance", o->name);
    for (size_t i = 0; i < node->addresses.n; i++) {
        struct str key = node->addresses.v[i].key;
        label_put_key(t, META "node_address_", key, str_map_get(&node->addresses, key));
    }
    return true;
}

/* ---- Services ---- */

static void put_service(struct target_labels *l, const struct k8s_object *o)
{
    label_put(l, META "namespace", o->namespace);
    put_meta(l, K8S_SERVICES, o);
}

static void service_targets(const struct k8s_object *o, const struct k8s_stores *s,
                            struct group_builder *g)
{
    const struct k8s_service *service = &o->u.service;
    put_service(&g->labels, o);
    put_related(&g->labels, K8S_NAMESPACES, s, o->namespace);

    for (size_t i = 0; i < service->ports.n; i++) {
        const struct k8s_port *p = &service->ports.v[i];
        struct target_labels *t = group_builder_add_target(g);
        label_putf(t, "__address__", "%.*s.%.*s.svc:%lld", STR_ARG(o->name), STR_ARG(o->namespace),
                   (long long)p->number);
        label_put(t, META "service_port_name", p->name);
        label_put_i64(t, META "service_port_number", p->number);
        label_put(t, META "service_port_protocol", p->protocol);
        label_put(t, META "service_type", service->type);
        if (str_eq(service->type, STR("ExternalName")))
            label_put(t, META "service_external_name", service->external_name);
        else
            label_put(t, META "service_cluster_ip", service->cluster_ip);
        if (str_eq(service->type, STR("LoadBalancer")))
            label_put(t, META "service_loadbalancer_ip", service->load_balancer_ip);
    }
}

/* ---- Endpoints and endpoint slices ---- */

struct seen_pod { /* A pod that an endpoint refers to. */
    const struct k8s_object *pod;
    struct map64 ports; /* The ports that endpoints cover, keyed by port number plus one. */
};
struct endpoints_walk {
    const struct k8s_stores *stores;
    struct group_builder *g;
    bool slice;
    struct map seen; /* Maps pod keys to struct seen_pod values in the builder's arena. */
};

static void put_endpoint(struct target_labels *t, const struct k8s_endpoint *e,
                         const struct k8s_port *p)
{
    label_put(t, META "endpoint_port_name", p->name);
    label_put(t, META "endpoint_port_protocol", p->protocol);
    label_put_bool(t, META "endpoint_ready", e->ready == TRISTATE_TRUE);
    label_put(t, META "endpoint_address_target_kind", e->target.kind);
    label_put(t, META "endpoint_address_target_name", e->target.name);
    label_put(t, META "endpoint_node_name", e->node);
    label_put(t, META "endpoint_hostname", e->hostname);
}

static void put_condition(struct target_labels *t, const char *name, enum tristate v)
{
    if (v != TRISTATE_ABSENT)
        label_put_bool(t, name, v == TRISTATE_TRUE);
}

static void put_slice_endpoint(struct target_labels *t, const struct k8s_endpoint *e,
                               const struct k8s_port *p)
{
    label_put(t, META "endpointslice_port_name", p->name);
    label_put(t, META "endpointslice_port_protocol", p->protocol);
    label_put(t, META "endpointslice_port_app_protocol", p->app_protocol);
    if (p->has_number)
        label_put_i64(t, META "endpointslice_port", p->number);
    put_condition(t, META "endpointslice_endpoint_conditions_ready", e->ready);
    put_condition(t, META "endpointslice_endpoint_conditions_serving", e->serving);
    put_condition(t, META "endpointslice_endpoint_conditions_terminating", e->terminating);
    label_put(t, META "endpointslice_endpoint_hostname", e->hostname);
    label_put(t, META "endpointslice_address_target_kind", e->target.kind);
    label_put(t, META "endpointslice_address_target_name", e->target.name);
    label_put(t, META "endpointslice_endpoint_node_name", e->node);
    label_put(t, META "endpointslice_endpoint_zone", e->zone);
    put_pairs(t, META "endpointslice_endpoint_topology_",
              META "endpointslice_endpoint_topology_present_", &e->topology);
}

/* Adds the labels of the container that declares the port. If several do, the last one wins. */
static void put_matching_container(struct target_labels *t, const struct k8s_pod *pod,
                                   const struct k8s_port *port, bool slice)
{
    for (size_t i = 0; i < pod->containers_count; i++) {
        const struct k8s_container *c = &pod->containers[i];
        for (size_t k = 0; k < c->ports.n; k++) {
            if (!port->has_number || c->ports.v[k].number != port->number)
                continue;
            put_container(t, c);
            put_container_port(t, &c->ports.v[k], slice ? c->ports.v[k].protocol : port->protocol);
            break;
        }
    }
}

static struct seen_pod *note_pod(struct endpoints_walk *w, const struct k8s_object *pod)
{
    struct seen_pod *seen = map_get(&w->seen, pod->key);
    if (!seen) {
        seen = ARENA_NEW(w->g->arena, struct seen_pod);
        seen->pod = pod;
        map_put(&w->seen, pod->key, seen);
    }
    return seen;
}

static void endpoint_target(struct endpoints_walk *w, struct str address,
                            const struct k8s_endpoint *e, const struct k8s_port *p)
{
    struct target_labels *t = group_builder_add_target(w->g);
    bool node_is_target = str_eq(e->target.kind, STR("Node")) && (w->slice || e->node.n == 0);
    if (p->has_number || !w->slice)
        label_put_address(t, address, p->number);
    else
        label_put(t, "__address__", address);

    if (w->slice)
        put_slice_endpoint(t, e, p);
    else
        put_endpoint(t, e, p);
    put_related(t, K8S_NODES, w->stores, node_is_target ? e->target.name : e->node);

    const struct k8s_object *pod =
        str_eq(e->target.kind, STR("Pod"))
            ? find_in(w->stores, K8S_PODS, e->target.namespace, e->target.name)
            : NULL;
    if (!pod)
        return;

    put_pod(t, pod, w->stores);
    put_matching_container(t, &pod->u.pod, p, w->slice);
    if (p->has_number)
        map64_put(&note_pod(w, pod)->ports, (uint64_t)p->number + 1, w);
    else
        note_pod(w, pod);
}

/* Adds a target for each container port of the pod that no endpoint covers. */
static void other_ports(struct endpoints_walk *w, const struct seen_pod *seen)
{
    const struct k8s_pod *pod = &seen->pod->u.pod;
    for (size_t i = 0; pod->ip.n && i < pod->containers_count; i++) {
        const struct k8s_container *c = &pod->containers[i];
        for (size_t k = 0; k < c->ports.n; k++) {
            const struct k8s_port *p = &c->ports.v[k];
            if (map64_get(&seen->ports, (uint64_t)p->number + 1))
                continue;
            struct target_labels *t = group_builder_add_target(w->g);
            label_put_address(t, pod->ip, p->number);
            put_container(t, c);
            put_container_port(t, p, p->protocol);
            put_pod(t, seen->pod, w->stores);
        }
    }
}

static void subset_targets(struct endpoints_walk *w, const struct k8s_subset *s)
{
    for (size_t p = 0; p < s->ports.n; p++)
        for (size_t i = 0; i < s->endpoints_count; i++)
            for (size_t k = 0; k < s->endpoints[i].addresses.n; k++)
                endpoint_target(w, s->endpoints[i].addresses.v[k], &s->endpoints[i],
                                &s->ports.v[p]);
}

static void all_subsets(const struct k8s_object *o, const struct k8s_stores *s, bool slice,
                        struct group_builder *g)
{
    struct endpoints_walk w = { .stores = s, .g = g, .slice = slice };
    for (size_t i = 0; i < o->u.endpoints.subsets_count; i++)
        subset_targets(&w, &o->u.endpoints.subsets[i]);

    struct seen_pod *seen;
    for (size_t i = 0; (seen = map_next(&w.seen, &i)) != NULL;) {
        other_ports(&w, seen);
        map64_deinit(&seen->ports);
    }
    map_deinit(&w.seen);
}

static void endpoints_targets(const struct k8s_object *o, const struct k8s_stores *s,
                              struct group_builder *g)
{
    const struct k8s_object *service = find(s, K8S_SERVICES, o->key);
    label_put(&g->labels, META "namespace", o->namespace);
    if (service)
        put_service(&g->labels, service);
    put_meta(&g->labels, K8S_ENDPOINTS, o);
    put_related(&g->labels, K8S_NAMESPACES, s, o->namespace);
    all_subsets(o, s, false, g);
}

static void slice_targets(const struct k8s_object *o, const struct k8s_stores *s,
                          struct group_builder *g)
{
    struct str name = str_map_get(&o->labels, STR("kubernetes.io/service-name"));
    const struct k8s_object *service = name.n ? find_in(s, K8S_SERVICES, o->namespace, name) : NULL;
    struct str type = o->u.endpoints.address_type;

    label_put(&g->labels, META "namespace", o->namespace);
    label_put(&g->labels, META "endpointslice_address_type", type);
    put_meta(&g->labels, K8S_ENDPOINTSLICES, o);
    if (service)
        put_service(&g->labels, service);
    put_related(&g->labels, K8S_NAMESPACES, s, o->namespace);
    /* A dual-stack service lists the same endpoints again under its secondary IP family. */
    if (!service || service->u.service.primary_family.n == 0 ||
        str_eq(service->u.service.primary_family, type))
        all_subsets(o, s, true, g);
}

/* ---- Ingresses ---- */

/* Matches a TLS host. The pattern "*.x" matches exactly one label before ".x". */
static bool host_matches(struct str pattern, struct str host)
{
    if (str_eq(pattern, host))
        return true;
    size_t dot = str_find_byte(host, '.');
    return dot != STR_NPOS && str_starts(pattern, STR("*.")) &&
           str_eq(str_from(pattern, 1), str_from(host, dot));
}

static void ingress_targets(const struct k8s_object *o, const struct k8s_stores *s,
                            struct group_builder *g)
{
    const struct k8s_ingress *ingress = &o->u.ingress;
    label_put(&g->labels, META "namespace", o->namespace);
    label_put(&g->labels, META "ingress_class_name", ingress->class_name);
    put_meta(&g->labels, K8S_INGRESSES, o);
    put_related(&g->labels, K8S_NAMESPACES, s, o->namespace);

    for (size_t i = 0; i < ingress->rules_count; i++) {
        const struct k8s_rule *rule = &ingress->rules[i];
        bool tls = false;
        for (size_t k = 0; !tls && k < ingress->tls_hosts.n; k++)
            tls = host_matches(ingress->tls_hosts.v[k], rule->host);
        for (size_t k = 0; k < rule->paths.n; k++) {
            struct target_labels *t = group_builder_add_target(g);
            label_put(t, "__address__", rule->host);
            label_put(t, META "ingress_scheme", tls ? STR("https") : STR("http"));
            label_put(t, META "ingress_host", rule->host);
            label_put(t, META "ingress_path", rule->paths.v[k]);
        }
    }
}

/* ---- All roles ---- */

struct str k8s_source(struct arena *a, enum k8s_resource resource, struct str key)
{
    static const char *const names[K8S_RESOURCES] = {
        [K8S_PODS] = "pod",
        [K8S_NODES] = "node",
        [K8S_SERVICES] = "svc",
        [K8S_ENDPOINTS] = "endpoints",
        [K8S_ENDPOINTSLICES] = "endpointslice",
        [K8S_INGRESSES] = "ingress",
    };
    return arena_printf(a, "%s/%.*s", names[resource], STR_ARG(key));
}

bool k8s_targets(enum k8s_resource resource, const struct k8s_object *o,
                 const struct k8s_stores *stores, struct arena *a, struct group_builder *g)
{
    group_builder_init(g, a, k8s_source(a, resource, o->key));
    if (resource == K8S_NODES)
        return node_targets(o, g);
    if (resource == K8S_PODS)
        pod_targets(o, stores, g);
    else if (resource == K8S_SERVICES)
        service_targets(o, stores, g);
    else if (resource == K8S_ENDPOINTS)
        endpoints_targets(o, stores, g);
    else if (resource == K8S_ENDPOINTSLICES)
        slice_targets(o, stores, g);
    else
        ingress_targets(o, stores, g);
    return true;
}
