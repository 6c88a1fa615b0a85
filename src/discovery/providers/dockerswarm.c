/* dockerswarm_sd discovers the services, tasks or nodes of a Docker swarm. */
#include "discovery/providers/docker_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = {
    PROVIDER_HTTP(struct docker_config),
    BIND_STR(struct docker_config, host, "host",
             "Address of a manager: unix:///var/run/docker.sock, http://host:2375.",
             .always = true),
    BIND_STR(struct docker_config, role, "role", "services, tasks or nodes.", .always = true),
    PROVIDER_PORT(struct docker_config, "80"),
    BIND_LIST(struct docker_config, filters, "filters",
              "Docker API filters that select the services, tasks or nodes.", &docker_filter_bind,
              .go_type = "[]moby.Filter", .always = true),
    PROVIDER_REFRESH(struct docker_config, "1m", .always = true),
};

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct docker_config *c = config;
    if (!docker_check_host(b, c, err))
        return false;
    if (c->role.n == 0)
        return err_set(err, ERR_INVALID, "role missing (one of: tasks, services, nodes)");
    if (!str_eq(c->role, STR("services")) && !str_eq(c->role, STR("nodes")) &&
        !str_eq(c->role, STR("tasks")))
        return err_set(err, ERR_INVALID, "invalid role %.*s, expected tasks, services, or nodes",
                       STR_ARG(c->role));
    return provider_check_http(b, config, err);
}

#define SWARM "__meta_dockerswarm_"

/* ---- Labels of services and nodes ---- */

static void put_service(struct target_labels *t, const json_t *service)
{
    const json_t *mode = js_at(service, "Spec.Mode");
    bool global = json_is_object(json_object_get(mode, "Global")),
         replicated = json_is_object(json_object_get(mode, "Replicated"));
    label_put(t, SWARM "service_id", js_str(service, "ID"));
    label_put(t, SWARM "service_name", js_text(js_at(service, "Spec.Name")));
    label_put(t, SWARM "service_mode",
              global       ? STR("global")
              : replicated ? STR("replicated")
                           : STR_EMPTY);
    label_put_object(t, SWARM "service_label_", js_at(service, "Spec.Labels"));
}

static void put_node(struct target_labels *t, const json_t *node)
{
    static const struct label_path paths[] = {
        { SWARM "node_id", "ID" },
        { SWARM "node_role", "Spec.Role" },
        { SWARM "node_address", "Status.Addr" },
        { SWARM "node_availability", "Spec.Availability" },
        { SWARM "node_hostname", "Description.Hostname" },
        { SWARM "node_platform_architecture", "Description.Platform.Architecture" },
        { SWARM "node_platform_os", "Description.Platform.OS" },
        { SWARM "node_status", "Status.State" },
    };
    label_put_paths(t, paths, ARRAY_LEN(paths), node);
    label_put_object(t, SWARM "node_label_", js_at(node, "Spec.Labels"));
}

/* Removes the prefix length from an address such as "10.0.0.1/24". */
static struct str without_prefix(struct str cidr)
{
    size_t slash = str_find_byte(cidr, '/');
    return slash == STR_NPOS ? cidr : str_sub(cidr, 0, slash);
}

static bool is_tcp(const json_t *port)
{
    return str_eq(js_str(port, "Protocol"), STR("tcp"));
}

/* ---- Roles ---- */

static void put_nodes(struct refresh *r, const json_t *nodes)
{
    const struct docker_config *c = r->config;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i),
                     *manager = json_object_get(node, "ManagerStatus");
        struct target_labels *t = refresh_target(r);
        put_node(t, node);
        label_put_address(t, js_text(js_at(node, "Status.Addr")), c->common.port);
        label_put(t, SWARM "node_engine_version",
                  js_text(js_at(node, "Description.Engine.EngineVersion")));

        if (!json_is_object(manager))
            continue;
        label_put_bool(t, SWARM "node_manager_leader", js_bool(manager, "Leader"));
        label_put(t, SWARM "node_manager_reachability", js_str(manager, "Reachability"));
        label_put(t, SWARM "node_manager_address", js_str(manager, "Addr"));
    }
}

static void put_service_target(struct refresh *r, const json_t *service, const json_t *ip,
                               const json_t *port, const json_t *networks)
{
    const struct docker_config *c = r->config;
    const json_t *container = js_at(service, "Spec.TaskTemplate.ContainerSpec");
    struct target_labels *t = refresh_target(r);
    put_service(t, service);
    label_put(t, SWARM "service_task_container_hostname", js_str(container, "Hostname"));
    label_put(t, SWARM "service_task_container_image", js_str(container, "Image"));
    label_put(t, SWARM "service_updating_status", js_text(js_at(service, "UpdateStatus.State")));
    label_put(t, SWARM "service_endpoint_port_name", js_str(port, "Name"));
    label_put(t, SWARM "service_endpoint_port_publish_mode", js_str(port, "PublishMode"));
    docker_put_network(t, SWARM, networks, js_str(ip, "NetworkID"));
    label_put_address(t, without_prefix(js_str(ip, "Addr")),
                      port ? js_i64(port, "PublishedPort") : c->common.port);
}

/* Adds a target for each virtual IP and TCP port. A service without TCP ports uses the configured
 * port. */
static void put_services(struct refresh *r, const json_t *services, const json_t *networks)
{
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i),
                     *ips = js_at(service, "Endpoint.VirtualIPs");
        const json_t *ports = js_at(service, "Endpoint.Ports");
        for (size_t k = 0; k < json_array_size(ips); k++) {
            bool any = false;
            for (size_t p = 0; p < json_array_size(ports); p++)
                if (is_tcp(json_array_get(ports, p))) {
                    put_service_target(r, service, json_array_get(ips, k), json_array_get(ports, p),
                                       networks);
                    any = true;
                }
            if (!any)
                put_service_target(r, service, json_array_get(ips, k), NULL, networks);
        }
    }
}

struct swarm { /* The objects that tasks refer to. */
    const json_t *services, *nodes, *networks;
};

static struct target_labels *put_task(struct refresh *r, const json_t *task, const struct swarm *s,
                                      const json_t *port)
{
    const json_t *service = js_find(s->services, "ID", js_str(task, "ServiceID"));
    const json_t *node = js_find(s->nodes, "ID", js_str(task, "NodeID"));
    struct target_labels *t = refresh_target(r);
    label_put(t, SWARM "task_id", js_str(task, "ID"));
    label_put(t, SWARM "task_desired_state", js_str(task, "DesiredState"));
    label_put(t, SWARM "task_state", js_text(js_at(task, "Status.State")));
    label_put_i64(t, SWARM "task_slot", js_i64(task, "Slot"));
    label_put(t, SWARM "task_container_id",
              js_text(js_at(task, "Status.ContainerStatus.ContainerID")));
    label_put_object(t, SWARM "container_label_", js_at(task, "Spec.ContainerSpec.Labels"));

    if (service)
        put_service(t, service);
    if (node)
        put_node(t, node);
    label_put(t, SWARM "task_port_publish_mode", js_str(port, "PublishMode"));
    return t;
}

/* Adds a target at ip for each TCP port of the task's service, or for the configured port if there
 * is none. */
static void put_attachment(struct refresh *r, const json_t *task, const struct swarm *s,
                           struct str network, struct str ip)
{
    const struct docker_config *c = r->config;
    const json_t *ports =
        js_at(js_find(s->services, "ID", js_str(task, "ServiceID")), "Endpoint.Ports");
    bool any = false;
    for (size_t i = 0; i <= json_array_size(ports); i++) {
        const json_t *port = json_array_get(ports, i);
        if (port ? !is_tcp(port) : any)
            continue;
        any = true;
        struct target_labels *t = put_task(r, task, s, port);
        docker_put_network(t, SWARM, s->networks, network);
        label_put_address(t, ip, port ? js_i64(port, "PublishedPort") : c->common.port);
    }
}

static void put_tasks(struct refresh *r, const json_t *tasks, const struct swarm *s)
{
    for (size_t i = 0; i < json_array_size(tasks); i++) {
        const json_t *task = json_array_get(tasks, i),
                     *own = js_at(task, "Status.PortStatus.Ports");
        const json_t *attachments = json_object_get(task, "NetworksAttachments");
        struct str node =
            js_text(js_at(js_find(s->nodes, "ID", js_str(task, "NodeID")), "Status.Addr"));

        for (size_t k = 0; k < json_array_size(own); k++) {
            const json_t *port = json_array_get(own, k);
            if (is_tcp(port))
                label_put_address(put_task(r, task, s, port), node, js_i64(port, "PublishedPort"));
        }

        for (size_t k = 0; k < json_array_size(attachments); k++) {
            const json_t *attachment = json_array_get(attachments, k),
                         *addresses = json_object_get(attachment, "Addresses");
            struct str network = js_text(js_at(attachment, "Network.ID"));
            for (size_t n = 0; n < json_array_size(addresses); n++)
                put_attachment(r, task, s, network,
                               without_prefix(js_text(json_array_get(addresses, n))));
        }
    }
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    const struct docker_config *c = r->config;
    bool tasks = str_eq(c->role, STR("tasks")), nodes = str_eq(c->role, STR("nodes"));
    const json_t *documents[4] = { 0 };

    if (r->round == 0)
        return docker_request_version(r);
    if (r->round == 1) {
        docker_request(r, nodes ? "/nodes" : tasks ? "/tasks" : "/services", true);
        if (!nodes)
            docker_request(r, "/networks", false);
        if (tasks) {
            docker_request(r, "/services", false);
            docker_request(r, "/nodes", false);
        }
        return REFRESH_PENDING;
    }

    for (size_t i = 0; i < r->completed_count; i++)
        if (!(documents[i] = refresh_array(r, i, err)))
            return REFRESH_FAILED;

    r->targets.source = STR("DockerSwarm");
    if (nodes)
        put_nodes(r, documents[0]);
    else if (tasks)
        put_tasks(r, documents[0],
                  &(struct swarm){
                      .networks = documents[1], .services = documents[2], .nodes = documents[3] });
    else
        put_services(r, documents[0], documents[1]);
    return REFRESH_DONE;
}

const struct discovery_kind dockerswarm_kind = {
    PROVIDER_BIND("moby.plain", struct docker_config, fields, "dockerswarm_sd_configs", check),
    .name = "dockerswarm",
    .refresh = refresh,
};
