/* marathon_sd discovers the tasks of Marathon applications. Each application is one target group.
 */
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

#define TOKEN_BYTES_MAX 65536

struct marathon_config {
    struct provider_config common;
    struct str_list servers;
    struct str auth_token, auth_token_file;
};

static const struct bind fields[] = {
    BIND_STRS(struct marathon_config, servers, "servers",
              "URLs of the Marathon servers. Each refresh uses one at random."),
    PROVIDER_REFRESH(struct marathon_config, "30s"),
    BIND_SECRET(struct marathon_config, auth_token, "auth_token", "Token of DC/OS."),
    BIND_STR(struct marathon_config, auth_token_file, "auth_token_file",
             "File that contains the token. It is read for each request."),
    PROVIDER_HTTP(struct marathon_config),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct marathon_config *config = object;
    const struct http_client_config *http = &config->common.http;
    if (config->servers.n == 0)
        return err_set(err, ERR_INVALID, "marathon_sd: must contain at least one Marathon server");
    if (config->auth_token.n && config->auth_token_file.n)
        return err_set_key(
            err, "auth_token",
            "marathon_sd: at most one of auth_token & auth_token_file must be configured");

    if (config->auth_token.n || config->auth_token_file.n) {
        if (http->basic_auth)
            return err_set_key(
                err, "basic_auth",
                "marathon_sd: at most one of basic_auth, auth_token & auth_token_file "
                "must be configured");
        if (http->bearer_token.n || http->bearer_token_file.n)
            return err_set_key(
                err, "bearer_token",
                "marathon_sd: at most one of bearer_token, bearer_token_file, auth_token & "
                "auth_token_file must be configured");
        if (http->authorization)
            return err_set_key(err, "auth_token",
                               "marathon_sd: at most one of auth_token, auth_token_file & "
                               "authorization must be configured");
    }

    return provider_check_http(binding, object, err);
}

static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct marathon_config *config = object;
    config->auth_token_file = http_join_dir(arena, base_dir, config->auth_token_file);
}

struct ports { /* The ports of an application. */
    const int64_t *v;
    const json_t *definitions; /* The array of port definitions, or NULL. */
    size_t n;
    const char *prefix; /* Prefix for the labels of the definitions. */
};

static bool in_container_net(const json_t *app)
{
    return str_eq(js_str(json_array_get(json_object_get(app, "networks"), 0), "mode"),
                  STR("container"));
}

/* Reads an application's ports, whose location depends on the Marathon version. A port of 0 must be
 * read from the task. */
static struct ports ports_of(struct arena *arena, const json_t *app)
{
    const json_t *mappings = js_at(app, "container.portMappings");
    if (json_array_size(mappings) == 0)
        mappings = js_at(app, "container.docker.portMappings");
    bool mapped = json_array_size(mappings) != 0;
    const json_t *all = mapped ? mappings : json_object_get(app, "portDefinitions");
    const char *member = "port";
    if (mapped)
        member = in_container_net(app) ? "containerPort" : "hostPort";

    size_t n = json_array_size(all);
    int64_t *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = mapped || js_bool(app, "requirePorts") ? js_i64(json_array_get(all, i), member) : 0;
    return (struct ports){ v, all, n,
                           mapped ? "__meta_marathon_port_mapping_label_"
                                  : "__meta_marathon_port_definition_label_" };
}

/* If the application defines no ports, the ports of the first task that has any apply to all tasks.
 */
static void use_task_ports(struct arena *arena, struct ports *ports, const json_t *task_ports)
{
    size_t n = json_array_size(task_ports);
    int64_t *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = json_integer_value(json_array_get(task_ports, i));
    *ports = (struct ports){ v, NULL, n, NULL };
}

static void put_task(struct group_builder *builder, const json_t *app, const json_t *task,
                     struct ports *ports)
{
    const json_t *task_ports = json_object_get(task, "ports");
    const json_t *address = json_array_get(json_object_get(task, "ipAddresses"), 0);
    if (ports->n == 0)
        use_task_ports(builder->arena, ports, task_ports);

    for (size_t i = 0; i < ports->n; i++) {
        struct target_labels *target = group_builder_add_target(builder);
        int64_t port = ports->v[i];
        if (port == 0 && json_array_size(task_ports) == ports->n)
            port = json_integer_value(json_array_get(task_ports, i));
        sd_label_put_address(target,
                             in_container_net(app) && address ? js_str(address, "ipAddress")
                                                              : js_str(task, "host"),
                             port);
        sd_label_put(target, "__meta_marathon_task", js_str(task, "id"));
        sd_label_put_i64(target, "__meta_marathon_port_index", (int64_t)i);
        if (ports->definitions)
            sd_label_put_object(target, ports->prefix,
                                json_object_get(json_array_get(ports->definitions, i), "labels"));
    }
}

static bool put_app(struct refresh *refresh, const json_t *app, struct err *err)
{
    const json_t *tasks = json_object_get(app, "tasks");
    struct ports ports = ports_of(refresh->arena, app);
    struct group_builder builder;
    group_builder_init(&builder, refresh->arena, js_str(app, "id"));
    sd_label_put(&builder.labels, "__meta_marathon_app", js_str(app, "id"));
    sd_label_put(&builder.labels, "__meta_marathon_image",
                 js_text(js_at(app, "container.docker.image")));
    sd_label_put_object(&builder.labels, "__meta_marathon_app_label_",
                        json_object_get(app, "labels"));

    for (size_t i = 0; i < json_array_size(tasks); i++)
        put_task(&builder, app, json_array_get(tasks, i), &ports);
    return refresh_put(refresh, &builder, err);
}

/* Adds the Authorization header in the DC/OS form "token=...". */
static bool authorize(struct refresh *refresh, struct sd_request *request, struct err *err)
{
    const struct marathon_config *config = refresh->config;
    struct str token = config->auth_token;
    if (config->auth_token_file.n) {
        if (!mechanism_read_file(refresh->mechanism->env, refresh->arena, config->auth_token_file,
                                 TOKEN_BYTES_MAX, &token, err))
            return err_wrap(err, "unable to read auth token file %.*s",
                            STR_ARG(config->auth_token_file));
        token = str_trim(token);
    }
    if (token.n)
        sd_request_add_header(request, "Authorization",
                              arena_printf(refresh->arena, "token=%.*s", STR_ARG(token)));
    return true;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct marathon_config *config = refresh->config;
    if (refresh->round == 0) {
        struct str server =
            config->servers.v[rng_below(&refresh->mechanism->rng, config->servers.n)];
        struct sd_request *request =
            refresh_getf(refresh, "%.*s/v2/apps/?embed=apps.tasks", STR_ARG(server));
        return authorize(refresh, request, err) ? REFRESH_PENDING : REFRESH_FAILED;
    }

    const json_t *response = refresh_json(refresh, 0, err);
    const json_t *apps = json_object_get(response, "apps");
    if (!response)
        return REFRESH_FAILED;
    for (size_t i = 0; i < json_array_size(apps); i++)
        if (!put_app(refresh, json_array_get(apps, i), err))
            return REFRESH_FAILED;
    return REFRESH_DONE;
}

const struct discovery_kind marathon_kind = {
    PROVIDER_BIND(struct marathon_config, fields, "marathon_sd_configs", check),
    .name = "marathon",
    .resolve = resolve,
    .refresh = refresh_round,
};
