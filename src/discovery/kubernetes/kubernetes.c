/* kubernetes_sd discovers targets through the Kubernetes API.
 *
 * Each configured namespace is a scope. A scope watches the role's main resource and the related
 * resources that contribute labels. It publishes nothing until all its watches have completed their
 * first list. After that, each event rebuilds the groups that it affects.
 *
 * The rules for which events affect which groups match Prometheus, including its omissions. For
 * example, a new pod label reaches an endpoints target only with the next event for those
 * endpoints. See event_is_relevant() and group_is_affected(). */
#include "base/log.h"
#include "discovery/kubernetes/selector.h"
#include "discovery/kubernetes/targets.h"
#include "discovery/kubernetes/watch.h"
#include "discovery/providers/registry.h"
#include "io/http/config_types.h"

static const char *const roles[] = { "node",          "pod",     "service", "endpoints",
                                     "endpointslice", "ingress", NULL };

static bool role_parse(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    return provider_parse_enum(text, roles, "unknown Kubernetes SD role", out, err);
}

static const struct bind_scalar role_scalar = {
    .size = sizeof(struct str),
    .parse = role_parse,
};

/* ---- Configuration ---- */
static const struct bind namespaces_fields[] = {
    BIND_BOOL(struct kubernetes_namespaces, own_namespace, "own_namespace",
              "The namespace that this server runs in.", .always = true),
    BIND_STRS(struct kubernetes_namespaces, names, "names",
              "Namespaces to discover. If empty, all namespaces are used.", .always = true),
};
static const struct bind_type namespaces_bind =
    BIND_TYPE("kubernetes.plain", struct kubernetes_namespaces, namespaces_fields);

static const struct bind selector_fields[] = {
    BIND_SCALAR(struct kubernetes_selector, role, "role", "Kind of object that it selects.",
                &role_scalar),
    BIND_STR(struct kubernetes_selector, label, "label", "Label selector, \"app=x,canary!=yes\"."),
    BIND_STR(struct kubernetes_selector, field, "field",
             "Field selector, \"status.phase=Running\"."),
};
static const struct bind_type selector_bind =
    BIND_TYPE("kubernetes.SelectorConfig", struct kubernetes_selector, selector_fields);

static const struct bind attach_fields[] = {
    BIND_BOOL(struct kubernetes_attach, node, "node",
              "Attach node metadata to pod, endpoints and endpointslice targets.", .always = true),
    BIND_BOOL(struct kubernetes_attach, namespace, "namespace",
              "Attach namespace metadata to targets.", .always = true),
    BIND_BOOL(struct kubernetes_attach, deployment, "deployment",
              "Attach the deployment name to pod targets.", .always = true),
    BIND_BOOL(struct kubernetes_attach, job, "job", "Attach the job name to pod targets.",
              .always = true),
    BIND_BOOL(struct kubernetes_attach, cronjob, "cronjob",
              "Attach the cron job name to pod targets.", .always = true),
};
static const struct bind_type attach_bind =
    BIND_TYPE("kubernetes.AttachMetadataConfig", struct kubernetes_attach, attach_fields);

static const struct bind fields[] = {
    BIND_SCALAR(struct kubernetes_config, api_server, "api_server",
                "URL of the API server; that of the cluster this server runs in if empty.",
                &http_any_url_scalar),
    BIND_SCALAR(struct kubernetes_config, role, "role",
                "node, pod, service, endpoints, endpointslice or ingress.", &role_scalar,
                .always = true),
    BIND_STR(struct kubernetes_config, kubeconfig_file, "kubeconfig_file",
             "Path of a kubeconfig file with the API server address and credentials.",
             .always = true),
    PROVIDER_HTTP(struct kubernetes_config),
    BIND_OBJECT(struct kubernetes_config, namespaces, "namespaces", "Namespaces to discover.",
                &namespaces_bind, .replaces = true),
    BIND_LIST(struct kubernetes_config, selectors, "selectors",
              "Label and field selectors that limit the discovered objects.", &selector_bind,
              .go_type = "[]kubernetes.SelectorConfig"),
    BIND_OBJECT(struct kubernetes_config, attach, "attach_metadata", "Labels from related objects.",
                &attach_bind),
};

/* ---- Checks ---- */

/* The main resource of each role, and the selector roles that it accepts. */
static const struct role {
    const char *name;
    enum k8s_resource resource;
    const char *selectors;
} roles_of[] = {
    { "pod", K8S_PODS, "pod, node" },
    { "node", K8S_NODES, "node" },
    { "service", K8S_SERVICES, "service" },
    { "endpoints", K8S_ENDPOINTS, "pod, service, endpoints" },
    { "endpointslice", K8S_ENDPOINTSLICES, "pod, service, endpointslice" },
    { "ingress", K8S_INGRESSES, "ingress" },
};

static const struct role *role_of(struct str name)
{
    const struct role *role = roles_of;
    while (!str_eq(name, str_c(role->name)))
        role++;
    return role;
}

static bool check_selector_role(const struct role *role, struct str selector, struct err *err)
{
    struct str rest = str_c(role->selectors), one;
    while (str_split(&rest, ',', &one))
        if (str_eq(str_trim(one), selector))
            return true;
    return err_set(err, ERR_INVALID, "%s role supports only %s selectors", role->name,
                   role->selectors);
}

static bool check_selectors(const struct kubernetes_config *c, struct err *err)
{
    for (size_t i = 0; i < c->selectors_count; i++) {
        const struct kubernetes_selector *s = &c->selectors[i];
        for (size_t k = 0; k < i; k++)
            if (str_eq(c->selectors[k].role, s->role))
                return err_set(err, ERR_INVALID, "duplicated selector role: %.*s",
                               STR_ARG(s->role));
        if (!check_selector_role(role_of(c->role), s->role, err) ||
            !k8s_field_selector_check(s->field, err) || !k8s_label_selector_check(s->label, err))
            return false;
    }
    return true;
}

/* Returns true if no HTTP client option differs from its default. */
static bool http_is_default(const struct http_client_config *http)
{
    struct http_client_config usual;
    http_client_config_init(&usual);
    return !http->basic_auth && !http->authorization && !http->oauth2 &&
           http->follow_redirects == usual.follow_redirects &&
           http->enable_http2 == usual.enable_http2 &&
           bind_is_zero(&http_tls_config_bind, &http->tls_config) && http->proxy.proxy_url.n == 0 &&
           http->proxy.no_proxy.n == 0 && !http->proxy.proxy_from_environment &&
           http->proxy.proxy_connect_header.n == 0 && http->http_headers_count == 0;
}

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct kubernetes_config *c = config;
    if (c->role.n == 0)
        return err_set(
            err, ERR_INVALID,
            "role missing (one of: pod, service, endpoints, endpointslice, node, ingress)");
    if (!provider_check_http(b, config, err))
        return false;

    bool custom = !http_is_default(&c->common.http);
    if (c->api_server.n && c->kubeconfig_file.n)
        return err_set(err, ERR_INVALID,
                       "cannot use 'kubeconfig_file' and 'api_server' simultaneously");
    if (c->kubeconfig_file.n && custom)
        return err_set(
            err, ERR_INVALID,
            "cannot use a custom HTTP client configuration together with 'kubeconfig_file'");
    if (c->api_server.n == 0 && custom)
        return err_set(err, ERR_INVALID,
                       "to use custom HTTP client configuration please provide the 'api_server' "
                       "URL explicitly");
    if (c->api_server.n && c->namespaces.own_namespace)
        return err_set(err, ERR_INVALID,
                       "cannot use 'api_server' and 'namespaces.own_namespace' simultaneously");
    if (c->kubeconfig_file.n && c->namespaces.own_namespace)
        return err_set(
            err, ERR_INVALID,
            "cannot use 'kubeconfig_file' and 'namespaces.own_namespace' simultaneously");

    return check_selectors(c, err);
}

static void resolve(void *config, struct str base_dir, struct arena *a)
{
    struct kubernetes_config *c = config;
    c->kubeconfig_file = http_join_dir(a, base_dir, c->kubeconfig_file);
}

/* Rejects a kubeconfig that needs a credential plugin. The provider reports any other fault in the
 * file when it starts. */
static bool check_sandbox(const void *config, struct fs *fs, struct err *err)
{
    const struct kubernetes_config *c = config;
    struct k8s_client client = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    const bool needs_plugin = c->kubeconfig_file.n &&
                              k8s_client_find(&arena, c, &(struct mechanism_env){ .fs = fs },
                                              &client, &(struct err){ 0 }) &&
                              client.plugin;
    if (needs_plugin)
        err_set(err, ERR_INVALID,
                "kubeconfig_file %.*s uses the credential plugin %.*s, but the sandbox forbids "
                "starting programs: give the kubeconfig user a token, tokenFile or client "
                "certificate instead of exec, or start the server with --no-sandbox",
                STR_ARG(c->kubeconfig_file), STR_ARG(client.plugin->arguments.v[0]));

    arena_deinit(&arena);
    return !needs_plugin;
}

/* ---- Scopes ---- */

struct scope {
    /* An entry is NULL if the resource is not needed. All scopes share the node and namespace
     * watches. */
    struct k8s_watch *watches[K8S_RESOURCES];
    bool published;
};

struct kubernetes {
    struct mechanism m; /* Must be the first member. */
    struct arena arena; /* Holds the client settings, scopes and watches. */
    struct arena scratch;
    struct k8s_client client;
    enum k8s_resource own; /* The role's main resource. */
    struct scope *scopes;
    size_t scopes_count;
    struct k8s_watch *watches; /* The watches of all scopes. */
    size_t watches_count;
};

static const struct kubernetes_config *config_of(const struct kubernetes *k)
{
    return (const void *)k->m.config;
}

static const struct kubernetes_selector *selector_of(const struct kubernetes_config *c,
                                                     enum k8s_resource resource)
{
    for (size_t i = 0; i < c->selectors_count; i++)
        if (role_of(c->selectors[i].role)->resource == resource)
            return &c->selectors[i];
    return NULL;
}

/* Returns true if the role or its attach_metadata options require a watch on the resource. */
static bool needs(const struct kubernetes_config *c, enum k8s_resource own,
                  enum k8s_resource resource)
{
    bool endpoints = own == K8S_ENDPOINTS || own == K8S_ENDPOINTSLICES,
         pods = endpoints || own == K8S_PODS;
    switch (resource) {
    case K8S_PODS:
    case K8S_SERVICES:
        return own == resource || endpoints;
    case K8S_NODES:
        return own == resource || (pods && c->attach.node);
    case K8S_NAMESPACES:
        return own != K8S_NODES && c->attach.namespace;
    case K8S_REPLICASETS:
        return pods && c->attach.deployment;
    case K8S_JOBS:
        return pods && (c->attach.job || c->attach.cronjob);
    case K8S_ENDPOINTS:
    case K8S_ENDPOINTSLICES:
    case K8S_INGRESSES:
    case K8S_RESOURCES:
        break;
    }
    return own == resource;
}

/* ---- Groups ---- */

static struct k8s_stores stores_of(const struct kubernetes *k, const struct scope *s)
{
    struct k8s_stores stores = { .attach = &config_of(k)->attach };
    for (size_t r = 0; r < K8S_RESOURCES; r++)
        stores.of[r] = s->watches[r] ? k8s_watch_objects(s->watches[r]) : NULL;
    return stores;
}

/* Rebuilds the target group of one object. */
static void publish(struct kubernetes *k, const struct scope *s, const struct k8s_object *o)
{
    struct k8s_stores stores = stores_of(k, s);
    struct group_builder g;
    struct err err = { 0 };
    if (k8s_targets(k->own, o, &stores, &k->scratch, &g)) {
        const struct target_group *made = group_builder_finish(&g, &err);
        if (made)
            mechanism_put_group(&k->m, made);
        else
            log_error(
                "Discovered target group exceeds the size limit, keeping the previous targets",
                LOG_ERR(&err), LOG_CSTR("discovery", "kubernetes"),
                LOG_STR("config", k->m.consumer));
    }
    arena_reset(&k->scratch);
}

static bool refers_to(const struct k8s_object *o, const char *kind, const struct k8s_object *to)
{
    return str_eq(o->controller.kind, str_c(kind)) && str_eq(o->controller.name, to->name) &&
           str_eq(o->namespace, to->namespace);
}

/* Returns true if an endpoint of o refers to the given pod or node. As in Prometheus, only the
 * ready addresses of an Endpoints object count. */
static bool has_endpoint(const struct k8s_object *o, bool slice, enum k8s_resource resource,
                         const struct k8s_object *target)
{
    for (size_t i = 0; i < o->u.endpoints.subsets_count; i++)
        for (size_t k = 0; k < o->u.endpoints.subsets[i].endpoints_count; k++) {
            const struct k8s_endpoint *e = &o->u.endpoints.subsets[i].endpoints[k];
            bool pod = str_eq(e->target.kind, STR("Pod"));
            if (!slice && e->ready != TRISTATE_TRUE)
                continue;
            if (resource == K8S_PODS && pod && str_eq(e->target.name, target->name) &&
                str_eq(e->target.namespace, target->namespace))
                return true;
            if (resource == K8S_NODES &&
                (pod ? str_eq(e->node, target->name)
                     : str_eq(e->target.kind, STR("Node")) && str_eq(e->target.name, target->name)))
                return true;
        }
    return false;
}

/* Returns true if this event on a related resource can affect any group. */
static bool event_is_relevant(enum k8s_resource own, enum k8s_resource resource,
                              const struct k8s_object *before, const struct k8s_object *now)
{
    if (resource == K8S_NAMESPACES)
        return before && now;
    if (resource == K8S_PODS)
        return own == K8S_ENDPOINTS && before && now &&
               !str_eq(before->u.pod.phase, now->u.pod.phase);
    return (resource != K8S_REPLICASETS && resource != K8S_JOBS) || own == K8S_PODS;
}

/* Returns true if an event on `other` affects the group of o. */
static bool group_is_affected(enum k8s_resource own, const struct k8s_object *o,
                              enum k8s_resource resource, const struct k8s_object *other)
{
    bool slice = own == K8S_ENDPOINTSLICES;
    switch (resource) {
    case K8S_NAMESPACES:
        return str_eq(o->namespace, other->name);
    case K8S_NODES:
        return own == K8S_PODS ? str_eq(o->u.pod.node, other->name)
                               : has_endpoint(o, slice, K8S_NODES, other);
    case K8S_REPLICASETS:
        return refers_to(o, "ReplicaSet", other);
    case K8S_JOBS:
        return refers_to(o, "Job", other);
    case K8S_SERVICES:
        return str_eq(o->namespace, other->namespace) &&
               str_eq(slice ? str_map_get(&o->labels, STR("kubernetes.io/service-name")) : o->name,
                      other->name);
    case K8S_PODS:
        return has_endpoint(o, slice, K8S_PODS, other);
    case K8S_ENDPOINTS:
    case K8S_ENDPOINTSLICES:
    case K8S_INGRESSES:
    case K8S_RESOURCES:
        break;
    }
    return false;
}

static void publish_affected(struct kubernetes *k, const struct scope *s,
                             enum k8s_resource resource, const struct k8s_object *before,
                             const struct k8s_object *now)
{
    const struct map *own = k8s_watch_objects(s->watches[k->own]);
    const struct k8s_object *o;
    if (!event_is_relevant(k->own, resource, before, now))
        return;
    for (size_t i = 0; (o = map_next(own, &i)) != NULL;)
        if (group_is_affected(k->own, o, resource, now ? now : before))
            publish(k, s, o);
}

static void count_event(struct kubernetes *k, enum k8s_resource resource,
                        const struct k8s_object *before, const struct k8s_object *now)
{
    for (size_t i = 0; i < ARRAY_LEN(roles_of); i++)
        if (roles_of[i].resource == resource) {
            const struct str labels[] = { !before ? STR("add")
                                          : now   ? STR("update")
                                                  : STR("delete"),
                                          str_c(roles_of[i].name) };
            counter_add_shared(metric_vec_counter(k->m.env->stats->kubernetes_events, labels), 1);
        }
}

static void on_object_changed(struct k8s_watch *w, const struct k8s_object *before,
                              const struct k8s_object *now)
{
    struct kubernetes *k = w->owner;
    count_event(k, w->resource, before, now);
    for (size_t i = 0; i < k->scopes_count; i++) {
        struct scope *s = &k->scopes[i];
        if (s->watches[w->resource] != w || !s->published)
            continue;

        k->m.received = true;
        if (w->resource != k->own) {
            publish_affected(k, s, w->resource, before, now);
        } else if (now) {
            publish(k, s, now);
        } else {
            mechanism_drop_group(&k->m, k8s_source(&k->scratch, k->own, before->key));
            arena_reset(&k->scratch);
        }
    }
}

/* Publishes each scope whose watches have now all completed their first list. */
static void publish_synced(struct kubernetes *k)
{
    for (size_t i = 0; i < k->scopes_count; i++) {
        struct scope *s = &k->scopes[i];
        bool synced = !s->published;
        for (size_t r = 0; synced && r < K8S_RESOURCES; r++)
            synced = !s->watches[r] || k8s_watch_is_synced(s->watches[r]);
        if (!synced)
            continue;

        const struct k8s_object *o;
        for (size_t n = 0; (o = map_next(k8s_watch_objects(s->watches[k->own]), &n)) != NULL;)
            publish(k, s, o);
        s->published = true;
        k->m.received = true;
    }
}

static void on_watch_synced(struct k8s_watch *w)
{
    publish_synced(w->owner);
}

/* ---- Lifecycle ---- */
static struct k8s_watch *add_watch(struct kubernetes *k, enum k8s_resource resource,
                                   struct str namespace)
{
    struct k8s_watch *w = &k->watches[k->watches_count++];
    *w = (struct k8s_watch){
        .m = &k->m,
        .client = &k->client,
        .resource = resource,
        .namespace = namespace,
        .selector = selector_of(config_of(k), resource),
        .changed = on_object_changed,
        .became_synced = on_watch_synced,
        .owner = k,
    };
    return w;
}

static void make_scopes(struct kubernetes *k)
{
    const struct kubernetes_config *c = config_of(k);
    const struct kubernetes_namespaces *n = &c->namespaces;
    bool all = k->own == K8S_NODES || (n->names.n == 0 && !n->own_namespace);
    size_t named = all ? 0 : n->names.n;
    k->scopes_count = all ? 1 : named + (k->client.own_namespace.n != 0);
    k->scopes = arena_alloc_array(&k->arena, k->scopes_count, sizeof *k->scopes);
    k->watches = arena_alloc_array(&k->arena, k->scopes_count * K8S_RESOURCES, sizeof *k->watches);

    for (size_t i = 0; i < k->scopes_count; i++) {
        struct str namespace = all         ? STR_EMPTY
                               : i < named ? n->names.v[i]
                                           : k->client.own_namespace;
        for (enum k8s_resource r = 0; r < K8S_RESOURCES; r++) {
            bool shared = i > 0 && (r == K8S_NODES || r == K8S_NAMESPACES);
            if (needs(c, k->own, r))
                k->scopes[i].watches[r] =
                    shared ? k->scopes[0].watches[r] : add_watch(k, r, namespace);
        }
    }
}

static void publish_and_schedule(struct kubernetes *k)
{
    publish_synced(k);
    k->m.wake = MONO_NEVER;
    for (size_t i = 0; i < k->watches_count; i++)
        k->m.wake = mono_min(k->m.wake, k8s_watch_next(&k->watches[i]));
}

static void start(struct mechanism *m)
{
    struct kubernetes *k = (struct kubernetes *)m;
    struct err err = { 0 };
    arena_init(&k->arena, ARENA_NO_LIMIT);
    arena_init(&k->scratch, ARENA_NO_LIMIT);
    k->own = role_of(config_of(k)->role)->resource;

    if (!k8s_client_find(&k->arena, config_of(k), m->env, &k->client, &err)) {
        log_error("Failed to create service discovery provider", LOG_ERR(&err),
                  LOG_CSTR("type", "kubernetes"), LOG_STR("config", m->consumer));
        return;
    }

    make_scopes(k);
    for (size_t i = 0; i < k->watches_count; i++)
        k8s_watch_start(&k->watches[i]);
    publish_and_schedule(k);
}

static void wake(struct mechanism *m)
{
    struct kubernetes *k = (struct kubernetes *)m;
    for (size_t i = 0; i < k->watches_count; i++)
        if (!mono_before(m->now, k8s_watch_next(&k->watches[i])))
            k8s_watch_wake(&k->watches[i]);
    publish_and_schedule(k);
}

static bool on_data(struct mechanism *m, struct sd_request *a, struct str bytes)
{
    bool more = k8s_watch_on_data(a->user_data, bytes);
    m->wake = mono_min(m->wake, k8s_watch_next(a->user_data));
    return more;
}

static void on_plugin_finished(struct kubernetes *k)
{
    struct err err = { 0 };
    const bool ok = k8s_plugin_finish(k->client.plugin, &k->m, &err);
    if (!ok) {
        counter_add_shared(&k->m.env->stats->kubernetes_failures, 1);
        log_error("Failed to obtain Kubernetes credentials", LOG_ERR(&err),
                  LOG_CSTR("discovery", "kubernetes"), LOG_STR("config", k->m.consumer));
    }

    for (size_t i = 0; i < k->watches_count; i++)
        k8s_watch_on_plugin_finished(&k->watches[i], ok);
}

static void on_response(struct mechanism *m, struct sd_request *a)
{
    struct kubernetes *k = (struct kubernetes *)m;
    if (a->kind == SD_REQUEST_COMMAND)
        on_plugin_finished(k);
    else
        k8s_watch_on_response(a->user_data);
    publish_and_schedule(k);
}

static void stop(struct mechanism *m)
{
    struct kubernetes *k = (struct kubernetes *)m;
    for (size_t i = 0; i < k->watches_count; i++)
        k8s_watch_stop(&k->watches[i]);
    if (k->client.plugin)
        k8s_plugin_stop(k->client.plugin, m);
    arena_deinit(&k->scratch);
    arena_deinit(&k->arena);
}

static const struct mechanism_type kubernetes_mechanism = {
    .size = sizeof(struct kubernetes),
    .start = start,
    .wake = wake,
    .on_data = on_data,
    .on_response = on_response,
    .stop = stop,
};

const struct discovery_kind kubernetes_kind = {
    PROVIDER_BIND("kubernetes.plain", struct kubernetes_config, fields, "kubernetes_sd_configs",
                  check),
    .name = "kubernetes",
    .resolve = resolve,
    .check_sandbox = check_sandbox,
    .mechanism = &kubernetes_mechanism,
};
