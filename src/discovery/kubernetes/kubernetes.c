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

static bool role_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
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
    BIND_TYPE(struct kubernetes_namespaces, namespaces_fields);

static const struct bind selector_fields[] = {
    BIND_SCALAR(struct kubernetes_selector, role, "role", "Kind of object that it selects.",
                &role_scalar),
    BIND_STR(struct kubernetes_selector, label, "label", "Label selector, \"app=x,canary!=yes\"."),
    BIND_STR(struct kubernetes_selector, field, "field",
             "Field selector, \"status.phase=Running\"."),
};
static const struct bind_type selector_bind =
    BIND_TYPE(struct kubernetes_selector, selector_fields);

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
static const struct bind_type attach_bind = BIND_TYPE(struct kubernetes_attach, attach_fields);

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
              "Label and field selectors that limit the discovered objects.", &selector_bind),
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

/* Returns the table entry for a role name, which must have been validated. */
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
    return err_set_key(err, "selectors", "%s role supports only %s selectors", role->name,
                       role->selectors);
}

static bool check_selectors(const struct kubernetes_config *config, struct err *err)
{
    for (size_t i = 0; i < config->selectors_count; i++) {
        const struct kubernetes_selector *s = &config->selectors[i];
        for (size_t k = 0; k < i; k++)
            if (str_eq(config->selectors[k].role, s->role))
                return err_set_key(err, "selectors", "duplicated selector role: %.*s",
                                   STR_ARG(s->role));
        if (!check_selector_role(role_of(config->role), s->role, err) ||
            !k8s_field_selector_check(s->field, err) || !k8s_label_selector_check(s->label, err))
            return false;
    }
    return true;
}

/* Returns true if no HTTP client option differs from its default. */
static bool http_is_default(const struct http_client_config *http)
{
    struct http_client_config defaults;
    http_client_config_init(&defaults);
    return !http->basic_auth && !http->authorization && !http->oauth2 &&
           http->follow_redirects == defaults.follow_redirects &&
           http->enable_http2 == defaults.enable_http2 &&
           bind_is_zero(&http_tls_config_bind, &http->tls_config) && http->proxy.proxy_url.n == 0 &&
           http->proxy.no_proxy.n == 0 && !http->proxy.proxy_from_environment &&
           http->proxy.proxy_connect_header.n == 0 && http->http_headers_count == 0;
}

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct kubernetes_config *config = object;
    if (config->role.n == 0)
        return err_set_key(
            err, "role",
            "role missing (one of: pod, service, endpoints, endpointslice, node, ingress)");
    if (!provider_check_http(binding, object, err))
        return false;

    bool custom = !http_is_default(&config->common.http);
    if (config->api_server.n && config->kubeconfig_file.n)
        return err_set_key(err, "kubeconfig_file",
                           "cannot use 'kubeconfig_file' and 'api_server' simultaneously");
    if (config->kubeconfig_file.n && custom)
        return err_set_key(
            err, "kubeconfig_file",
            "cannot use a custom HTTP client configuration together with 'kubeconfig_file'");
    if (config->api_server.n == 0 && custom)
        return err_set(err, ERR_INVALID,
                       "to use custom HTTP client configuration please provide the 'api_server' "
                       "URL explicitly");
    if (config->api_server.n && config->namespaces.own_namespace)
        return err_set_key(err, "api_server",
                           "cannot use 'api_server' and 'namespaces.own_namespace' simultaneously");
    if (config->kubeconfig_file.n && config->namespaces.own_namespace)
        return err_set_key(
            err, "kubeconfig_file",
            "cannot use 'kubeconfig_file' and 'namespaces.own_namespace' simultaneously");

    return check_selectors(config, err);
}

static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct kubernetes_config *config = object;
    config->kubeconfig_file = http_join_dir(arena, base_dir, config->kubeconfig_file);
}

/* Rejects a kubeconfig that needs a credential plugin. The provider reports any other fault in the
 * file when it starts. */
static bool check_sandbox(const void *object, struct fs *fs, struct err *err)
{
    const struct kubernetes_config *config = object;
    struct k8s_client client = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    const bool needs_plugin = config->kubeconfig_file.n &&
                              k8s_client_find(&arena, config, &(struct mechanism_env){ .fs = fs },
                                              &client, &(struct err){ 0 }) &&
                              client.plugin;
    if (needs_plugin)
        err_set(err, ERR_INVALID,
                "kubeconfig_file %.*s uses the credential plugin %.*s, but the sandbox forbids "
                "starting programs: give the kubeconfig user a token, tokenFile or client "
                "certificate instead of exec, or start the server with TOCSIN_SANDBOX=false",
                STR_ARG(config->kubeconfig_file), STR_ARG(client.plugin->arguments.v[0]));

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
    struct mechanism mechanism; /* Must be the first member. */
    struct arena arena;         /* Holds the client settings, scopes and watches. */
    struct arena scratch;
    struct k8s_client client;
    enum k8s_resource main_resource; /* The role's main resource. */
    struct scope *scopes;
    size_t scopes_count;
    struct k8s_watch *watches; /* The watches of all scopes. */
    size_t watches_count;
};

static const struct kubernetes_config *config_of(const struct kubernetes *kubernetes)
{
    return (const void *)kubernetes->mechanism.config;
}

static const struct kubernetes_selector *selector_of(const struct kubernetes_config *config,
                                                     enum k8s_resource resource)
{
    for (size_t i = 0; i < config->selectors_count; i++)
        if (role_of(config->selectors[i].role)->resource == resource)
            return &config->selectors[i];
    return NULL;
}

/* Returns true if the role or its attach_metadata options require a watch on the resource. */
static bool needs_watch(const struct kubernetes_config *config, enum k8s_resource main_resource,
                        enum k8s_resource resource)
{
    bool endpoints = main_resource == K8S_ENDPOINTS || main_resource == K8S_ENDPOINTSLICES;
    bool pods = endpoints || main_resource == K8S_PODS;
    switch (resource) {
    case K8S_PODS:
    case K8S_SERVICES:
        return main_resource == resource || endpoints;
    case K8S_NODES:
        return main_resource == resource || (pods && config->attach.node);
    case K8S_NAMESPACES:
        return main_resource != K8S_NODES && config->attach.namespace;
    case K8S_REPLICASETS:
        return pods && config->attach.deployment;
    case K8S_JOBS:
        return pods && (config->attach.job || config->attach.cronjob);
    case K8S_ENDPOINTS:
    case K8S_ENDPOINTSLICES:
    case K8S_INGRESSES:
    case K8S_RESOURCES:
        break;
    }
    return main_resource == resource;
}

/* ---- Groups ---- */

static struct k8s_stores stores_of(const struct kubernetes *kubernetes, const struct scope *scope)
{
    struct k8s_stores stores = { .attach = &config_of(kubernetes)->attach };
    for (size_t r = 0; r < K8S_RESOURCES; r++)
        stores.of[r] = scope->watches[r] ? k8s_watch_objects(scope->watches[r]) : NULL;
    return stores;
}

/* Rebuilds the target group of one object. */
static void publish_object(struct kubernetes *kubernetes, const struct scope *scope,
                           const struct k8s_object *object)
{
    struct k8s_stores stores = stores_of(kubernetes, scope);
    struct group_builder builder;
    struct err err = { 0 };
    if (k8s_targets(kubernetes->main_resource, object, &stores, &kubernetes->scratch, &builder)) {
        const struct target_group *made = group_builder_finish(&builder, &err);
        if (made)
            mechanism_put_group(&kubernetes->mechanism, made);
        else
            log_error(
                "Discovered target group exceeds the size limit, keeping the previous targets",
                LOG_ERR(&err), LOG_CSTR("discovery", "kubernetes"),
                LOG_STR("config", kubernetes->mechanism.consumer));
    }
    arena_reset(&kubernetes->scratch);
}

static bool is_controlled_by(const struct k8s_object *object, const char *kind,
                             const struct k8s_object *controller)
{
    return str_eq(object->controller.kind, str_c(kind)) &&
           str_eq(object->controller.name, controller->name) &&
           str_eq(object->namespace, controller->namespace);
}

/* Returns true if an endpoint of object refers to the given pod or node. As in Prometheus, only the
 * ready addresses of an Endpoints object count. */
static bool has_endpoint(const struct k8s_object *object, bool slice, enum k8s_resource resource,
                         const struct k8s_object *target)
{
    for (size_t i = 0; i < object->u.endpoints.subsets_count; i++)
        for (size_t k = 0; k < object->u.endpoints.subsets[i].endpoints_count; k++) {
            const struct k8s_endpoint *endpoint = &object->u.endpoints.subsets[i].endpoints[k];
            bool pod = str_eq(endpoint->target.kind, STR("Pod"));
            if (!slice && endpoint->ready != TRISTATE_TRUE)
                continue;
            if (resource == K8S_PODS && pod && str_eq(endpoint->target.name, target->name) &&
                str_eq(endpoint->target.namespace, target->namespace))
                return true;
            if (resource == K8S_NODES && (pod ? str_eq(endpoint->node, target->name)
                                              : str_eq(endpoint->target.kind, STR("Node")) &&
                                                    str_eq(endpoint->target.name, target->name)))
                return true;
        }
    return false;
}

/* Returns true if this event on a related resource can affect any group. `before` and `after` are
 * both set only for an update. A namespace counts only when it is updated, a pod only when its
 * phase changes and the role is endpoints, and a replica set or job only for the pod role. */
static bool event_is_relevant(enum k8s_resource main_resource, enum k8s_resource resource,
                              const struct k8s_object *before, const struct k8s_object *after)
{
    if (resource == K8S_NAMESPACES)
        return before && after;
    if (resource == K8S_PODS)
        return main_resource == K8S_ENDPOINTS && before && after &&
               !str_eq(before->u.pod.phase, after->u.pod.phase);
    return (resource != K8S_REPLICASETS && resource != K8S_JOBS) || main_resource == K8S_PODS;
}

/* Returns true if an event on `other` affects the group of object. */
static bool group_is_affected(enum k8s_resource main_resource, const struct k8s_object *object,
                              enum k8s_resource resource, const struct k8s_object *other)
{
    bool slice = main_resource == K8S_ENDPOINTSLICES;
    switch (resource) {
    case K8S_NAMESPACES:
        return str_eq(object->namespace, other->name);
    case K8S_NODES:
        return main_resource == K8S_PODS ? str_eq(object->u.pod.node, other->name)
                                         : has_endpoint(object, slice, K8S_NODES, other);
    case K8S_REPLICASETS:
        return is_controlled_by(object, "ReplicaSet", other);
    case K8S_JOBS:
        return is_controlled_by(object, "Job", other);
    case K8S_SERVICES:
        return str_eq(object->namespace, other->namespace) &&
               str_eq(slice ? str_map_get(&object->labels, STR("kubernetes.io/service-name"))
                            : object->name,
                      other->name);
    case K8S_PODS:
        return has_endpoint(object, slice, K8S_PODS, other);
    case K8S_ENDPOINTS:
    case K8S_ENDPOINTSLICES:
    case K8S_INGRESSES:
    case K8S_RESOURCES:
        break;
    }
    return false;
}

static void publish_affected(struct kubernetes *kubernetes, const struct scope *scope,
                             enum k8s_resource resource, const struct k8s_object *before,
                             const struct k8s_object *after)
{
    const struct map *objects = k8s_watch_objects(scope->watches[kubernetes->main_resource]);
    const struct k8s_object *object;
    if (!event_is_relevant(kubernetes->main_resource, resource, before, after))
        return;
    for (size_t i = 0; (object = map_next(objects, &i)) != NULL;)
        if (group_is_affected(kubernetes->main_resource, object, resource, after ? after : before))
            publish_object(kubernetes, scope, object);
}

static void count_event(struct kubernetes *kubernetes, enum k8s_resource resource,
                        const struct k8s_object *before, const struct k8s_object *after)
{
    for (size_t i = 0; i < ARRAY_LEN(roles_of); i++)
        if (roles_of[i].resource == resource) {
            struct str event = STR("update");
            if (!before)
                event = STR("add");
            else if (!after)
                event = STR("delete");
            const struct str labels[] = { event, str_c(roles_of[i].name) };
            counter_add_shared(
                metric_vec_counter(kubernetes->mechanism.env->stats->kubernetes_events, labels), 1);
        }
}

static void on_object_changed(struct k8s_watch *watch, const struct k8s_object *before,
                              const struct k8s_object *after)
{
    struct kubernetes *kubernetes = watch->owner;
    count_event(kubernetes, watch->resource, before, after);
    for (size_t i = 0; i < kubernetes->scopes_count; i++) {
        struct scope *scope = &kubernetes->scopes[i];
        if (scope->watches[watch->resource] != watch || !scope->published)
            continue;

        kubernetes->mechanism.received = true;
        if (watch->resource != kubernetes->main_resource) {
            publish_affected(kubernetes, scope, watch->resource, before, after);
        } else if (after) {
            publish_object(kubernetes, scope, after);
        } else {
            mechanism_drop_group(
                &kubernetes->mechanism,
                k8s_source(&kubernetes->scratch, kubernetes->main_resource, before->key));
            arena_reset(&kubernetes->scratch);
        }
    }
}

/* Publishes each scope whose watches have now all completed their first list. */
static void publish_synced(struct kubernetes *kubernetes)
{
    for (size_t i = 0; i < kubernetes->scopes_count; i++) {
        struct scope *scope = &kubernetes->scopes[i];
        bool synced = !scope->published;
        for (size_t r = 0; synced && r < K8S_RESOURCES; r++)
            synced = !scope->watches[r] || k8s_watch_is_synced(scope->watches[r]);
        if (!synced)
            continue;

        const struct k8s_object *object;
        for (size_t n = 0;
             (object = map_next(k8s_watch_objects(scope->watches[kubernetes->main_resource]),
                                &n)) != NULL;)
            publish_object(kubernetes, scope, object);
        scope->published = true;
        kubernetes->mechanism.received = true;
    }

    kubernetes->mechanism.lacks_source = false;
    for (size_t i = 0; i < kubernetes->scopes_count; i++)
        kubernetes->mechanism.lacks_source |= !kubernetes->scopes[i].published;
}

static void on_watch_synced(struct k8s_watch *watch)
{
    publish_synced(watch->owner);
}

/* ---- Lifecycle ---- */

static struct k8s_watch *add_watch(struct kubernetes *kubernetes, enum k8s_resource resource,
                                   struct str namespace)
{
    struct k8s_watch *watch = &kubernetes->watches[kubernetes->watches_count++];
    *watch = (struct k8s_watch){
        .mechanism = &kubernetes->mechanism,
        .client = &kubernetes->client,
        .resource = resource,
        .namespace = namespace,
        .selector = selector_of(config_of(kubernetes), resource),
        .changed = on_object_changed,
        .became_synced = on_watch_synced,
        .owner = kubernetes,
    };
    return watch;
}

static void make_scopes(struct kubernetes *kubernetes)
{
    const struct kubernetes_config *config = config_of(kubernetes);
    const struct kubernetes_namespaces *namespaces = &config->namespaces;
    bool all_namespaces = kubernetes->main_resource == K8S_NODES ||
                          (namespaces->names.n == 0 && !namespaces->own_namespace);
    size_t named_count = all_namespaces ? 0 : namespaces->names.n;

    /* The named scopes may be followed by one for all namespaces or for the server's own. */
    kubernetes->scopes_count =
        all_namespaces || kubernetes->client.own_namespace.n ? named_count + 1 : named_count;
    kubernetes->scopes =
        arena_alloc_array(&kubernetes->arena, kubernetes->scopes_count, sizeof *kubernetes->scopes);
    kubernetes->watches = arena_alloc_array(
        &kubernetes->arena, kubernetes->scopes_count * K8S_RESOURCES, sizeof *kubernetes->watches);

    for (size_t i = 0; i < kubernetes->scopes_count; i++) {
        struct str namespace = STR_EMPTY;
        if (!all_namespaces)
        namespace = i < named_count ? namespaces->names.v[i] : kubernetes->client.own_namespace;
        for (enum k8s_resource resource = 0; resource < K8S_RESOURCES; resource++) {
            bool shared = i > 0 && (resource == K8S_NODES || resource == K8S_NAMESPACES);
            if (needs_watch(config, kubernetes->main_resource, resource))
                kubernetes->scopes[i].watches[resource] =
                    shared ? kubernetes->scopes[0].watches[resource]
                           : add_watch(kubernetes, resource, namespace);
        }
    }
}

static void publish_and_schedule(struct kubernetes *kubernetes)
{
    publish_synced(kubernetes);
    kubernetes->mechanism.wake = MONO_NEVER;
    for (size_t i = 0; i < kubernetes->watches_count; i++)
        kubernetes->mechanism.wake =
            mono_min(kubernetes->mechanism.wake, k8s_watch_next(&kubernetes->watches[i]));
}

static void start(struct mechanism *mechanism)
{
    struct kubernetes *kubernetes = (struct kubernetes *)mechanism;
    struct err err = { 0 };
    arena_init(&kubernetes->arena, ARENA_NO_LIMIT);
    arena_init(&kubernetes->scratch, ARENA_NO_LIMIT);
    kubernetes->main_resource = role_of(config_of(kubernetes)->role)->resource;

    if (!k8s_client_find(&kubernetes->arena, config_of(kubernetes), mechanism->env,
                         &kubernetes->client, &err)) {
        log_error("Failed to create service discovery provider", LOG_ERR(&err),
                  LOG_CSTR("type", "kubernetes"), LOG_STR("config", mechanism->consumer));
        return;
    }

    make_scopes(kubernetes);
    for (size_t i = 0; i < kubernetes->watches_count; i++)
        k8s_watch_start(&kubernetes->watches[i]);
    publish_and_schedule(kubernetes);
}

static void wake(struct mechanism *mechanism)
{
    struct kubernetes *kubernetes = (struct kubernetes *)mechanism;
    for (size_t i = 0; i < kubernetes->watches_count; i++)
        if (!mono_before(mechanism->now, k8s_watch_next(&kubernetes->watches[i])))
            k8s_watch_wake(&kubernetes->watches[i]);
    publish_and_schedule(kubernetes);
}

static bool on_data(struct mechanism *mechanism, struct sd_request *request, struct str bytes)
{
    bool more = k8s_watch_on_data(request->user_data, bytes);
    mechanism->wake = mono_min(mechanism->wake, k8s_watch_next(request->user_data));
    return more;
}

static void on_plugin_finished(struct kubernetes *kubernetes)
{
    struct err err = { 0 };
    const bool ok = k8s_plugin_finish(kubernetes->client.plugin, &kubernetes->mechanism, &err);
    if (!ok) {
        counter_add_shared(&kubernetes->mechanism.env->stats->kubernetes_failures, 1);
        log_error("Failed to obtain Kubernetes credentials", LOG_ERR(&err),
                  LOG_CSTR("discovery", "kubernetes"),
                  LOG_STR("config", kubernetes->mechanism.consumer));
    }

    for (size_t i = 0; i < kubernetes->watches_count; i++)
        k8s_watch_on_plugin_finished(&kubernetes->watches[i], ok);
}

static void on_response(struct mechanism *mechanism, struct sd_request *request)
{
    struct kubernetes *kubernetes = (struct kubernetes *)mechanism;
    if (request->kind == SD_REQUEST_COMMAND)
        on_plugin_finished(kubernetes);
    else
        k8s_watch_on_response(request->user_data);
    publish_and_schedule(kubernetes);
}

static void stop(struct mechanism *mechanism)
{
    struct kubernetes *kubernetes = (struct kubernetes *)mechanism;
    for (size_t i = 0; i < kubernetes->watches_count; i++)
        k8s_watch_stop(&kubernetes->watches[i]);
    if (kubernetes->client.plugin)
        k8s_plugin_stop(kubernetes->client.plugin, mechanism);
    arena_deinit(&kubernetes->scratch);
    arena_deinit(&kubernetes->arena);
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
    PROVIDER_BIND(struct kubernetes_config, fields, "kubernetes_sd_configs", check),
    .name = "kubernetes",
    .resolve = resolve,
    .check_sandbox = check_sandbox,
    .mechanism = &kubernetes_mechanism,
};
