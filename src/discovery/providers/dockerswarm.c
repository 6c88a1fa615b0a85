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
              .always = true),
    PROVIDER_REFRESH(struct docker_config, "1m", .always = true),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct docker_config *config = object;
    if (!docker_check_host(binding, config, err))
        return false;
    if (config->role.n == 0)
        return err_set_key(err, "role", "role missing (one of: tasks, services, nodes)");
    if (!str_eq(config->role, STR("services")) && !str_eq(config->role, STR("nodes")) &&
        !str_eq(config->role, STR("tasks")))
        return err_set_key(err, "role", "invalid role %.*s, expected tasks, services, or nodes",
                           STR_ARG(config->role));
    return provider_check_http(binding, object, err);
}

#define SWARM "__meta_dockerswarm_"

/* ---- Labels of services and nodes ---- */

static void put_service(struct target_labels *target, const json_t *service)
{
    const json_t *mode = js_at(service, "Spec.Mode");
    bool global = json_is_object(json_object_get(mode, "Global"));
    bool replicated = json_is_object(json_object_get(mode, "Replicated"));
    sd_label_put(target, SWARM "service_id", js_str(service, "ID"));
    sd_label_put(target, SWARM "service_name", js_text(js_at(service, "Spec.Name")));
    if (global || replicated)
        sd_label_put(target, SWARM "service_mode", global ? STR("global") : STR("replicated"));
    sd_label_put_object(target, SWARM "service_label_", js_at(service, "Spec.Labels"));
}

static void put_node(struct target_labels *target, const json_t *node)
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
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), node);
    sd_label_put_object(target, SWARM "node_label_", js_at(node, "Spec.Labels"));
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

static void put_nodes(struct refresh *refresh, const json_t *nodes)
{
    const struct docker_config *config = refresh->config;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const json_t *manager = json_object_get(node, "ManagerStatus");
        struct target_labels *target = refresh_target(refresh);
        put_node(target, node);
        sd_label_put_address(target, js_text(js_at(node, "Status.Addr")), config->common.port);
        sd_label_put(target, SWARM "node_engine_version",
                     js_text(js_at(node, "Description.Engine.EngineVersion")));

        if (!json_is_object(manager))
            continue;
        sd_label_put_bool(target, SWARM "node_manager_leader", js_bool(manager, "Leader"));
        sd_label_put(target, SWARM "node_manager_reachability", js_str(manager, "Reachability"));
        sd_label_put(target, SWARM "node_manager_address", js_str(manager, "Addr"));
    }
}

static void put_service_target(struct refresh *refresh, const json_t *service, const json_t *ip,
                               const json_t *port, const json_t *networks)
{
    const struct docker_config *config = refresh->config;
    const json_t *container = js_at(service, "Spec.TaskTemplate.ContainerSpec");
    struct target_labels *target = refresh_target(refresh);
    put_service(target, service);
    sd_label_put(target, SWARM "service_task_container_hostname", js_str(container, "Hostname"));
    sd_label_put(target, SWARM "service_task_container_image", js_str(container, "Image"));
    sd_label_put(target, SWARM "service_updating_status",
                 js_text(js_at(service, "UpdateStatus.State")));
    sd_label_put(target, SWARM "service_endpoint_port_name", js_str(port, "Name"));
    sd_label_put(target, SWARM "service_endpoint_port_publish_mode", js_str(port, "PublishMode"));
    docker_put_network(target, SWARM, networks, js_str(ip, "NetworkID"));
    sd_label_put_address(target, without_prefix(js_str(ip, "Addr")),
                         port ? js_i64(port, "PublishedPort") : config->common.port);
}

/* Adds a target for each virtual IP and TCP port. A service without TCP ports uses the configured
 * port. */
static void put_services(struct refresh *refresh, const json_t *services, const json_t *networks)
{
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i);
        const json_t *ips = js_at(service, "Endpoint.VirtualIPs");
        const json_t *ports = js_at(service, "Endpoint.Ports");
        for (size_t k = 0; k < json_array_size(ips); k++) {
            bool has_target = false;
            for (size_t p = 0; p < json_array_size(ports); p++)
                if (is_tcp(json_array_get(ports, p))) {
                    put_service_target(refresh, service, json_array_get(ips, k),
                                       json_array_get(ports, p), networks);
                    has_target = true;
                }
            if (!has_target)
                put_service_target(refresh, service, json_array_get(ips, k), /*port=*/NULL,
                                   networks);
        }
    }
}

struct swarm { /* The objects that tasks refer to. */
    const json_t *services, *nodes, *networks;
};

static struct target_labels *put_task(struct refresh *refresh, const json_t *task,
                                      const struct swarm *swarm, const json_t *port)
{
    const json_t *service = js_find(swarm->services, "ID", js_str(task, "ServiceID"));
    const json_t *node = js_find(swarm->nodes, "ID", js_str(task, "NodeID"));
    struct target_labels *target = refresh_target(refresh);
    sd_label_put(target, SWARM "task_id", js_str(task, "ID"));
    sd_label_put(target, SWARM "task_desired_state", js_str(task, "DesiredState"));
    sd_label_put(target, SWARM "task_state", js_text(js_at(task, "Status.State")));
    sd_label_put_i64(target, SWARM "task_slot", js_i64(task, "Slot"));
    sd_label_put(target, SWARM "task_container_id",
                 js_text(js_at(task, "Status.ContainerStatus.ContainerID")));
    sd_label_put_object(target, SWARM "container_label_", js_at(task, "Spec.ContainerSpec.Labels"));

    if (service)
        put_service(target, service);
    if (node)
        put_node(target, node);
    sd_label_put(target, SWARM "task_port_publish_mode", js_str(port, "PublishMode"));
    return target;
}

/* Adds a target at ip for each TCP port of the task's service, or for the configured port if there
 * is none. */
static void put_attachment(struct refresh *refresh, const json_t *task, const struct swarm *swarm,
                           struct str network, struct str ip)
{
    const struct docker_config *config = refresh->config;
    const json_t *ports =
        js_at(js_find(swarm->services, "ID", js_str(task, "ServiceID")), "Endpoint.Ports");
    bool has_target = false;
    for (size_t i = 0; i <= json_array_size(ports); i++) {
        /* The extra last iteration has no port, and stands for the configured one. */
        const json_t *port = json_array_get(ports, i);
        if (port ? !is_tcp(port) : has_target)
            continue;
        has_target = true;
        struct target_labels *target = put_task(refresh, task, swarm, port);
        docker_put_network(target, SWARM, swarm->networks, network);
        sd_label_put_address(target, ip,
                             port ? js_i64(port, "PublishedPort") : config->common.port);
    }
}

static void put_tasks(struct refresh *refresh, const json_t *tasks, const struct swarm *swarm)
{
    for (size_t i = 0; i < json_array_size(tasks); i++) {
        const json_t *task = json_array_get(tasks, i);
        const json_t *host_ports = js_at(task, "Status.PortStatus.Ports");
        const json_t *attachments = json_object_get(task, "NetworksAttachments");
        struct str node =
            js_text(js_at(js_find(swarm->nodes, "ID", js_str(task, "NodeID")), "Status.Addr"));

        for (size_t k = 0; k < json_array_size(host_ports); k++) {
            const json_t *port = json_array_get(host_ports, k);
            if (is_tcp(port))
                sd_label_put_address(put_task(refresh, task, swarm, port), node,
                                     js_i64(port, "PublishedPort"));
        }

        for (size_t k = 0; k < json_array_size(attachments); k++) {
            const json_t *attachment = json_array_get(attachments, k);
            const json_t *addresses = json_object_get(attachment, "Addresses");
            struct str network = js_text(js_at(attachment, "Network.ID"));
            for (size_t n = 0; n < json_array_size(addresses); n++)
                put_attachment(refresh, task, swarm, network,
                               without_prefix(js_text(json_array_get(addresses, n))));
        }
    }
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct docker_config *config = refresh->config;
    bool tasks = str_eq(config->role, STR("tasks")), nodes = str_eq(config->role, STR("nodes"));
    /* The responses in request order: the role's own list, then networks, services and nodes. */
    const json_t *documents[4] = { 0 };

    if (refresh->round == 0)
        return docker_request_version(refresh);
    if (refresh->round == 1) {
        docker_request(refresh, arena_printf(refresh->arena, "/%.*s", STR_ARG(config->role)).p,
                       /*filtered=*/true);
        if (!nodes)
            docker_request(refresh, "/networks", /*filtered=*/false);
        if (tasks) {
            docker_request(refresh, "/services", /*filtered=*/false);
            docker_request(refresh, "/nodes", /*filtered=*/false);
        }
        return REFRESH_PENDING;
    }

    for (size_t i = 0; i < refresh->completed_count; i++) {
        documents[i] = refresh_array(refresh, i, err);
        if (!documents[i])
            return REFRESH_FAILED;
    }

    refresh->targets.source = STR("DockerSwarm");
    if (nodes)
        put_nodes(refresh, documents[0]);
    else if (tasks)
        put_tasks(refresh, documents[0],
                  &(struct swarm){
                      .networks = documents[1], .services = documents[2], .nodes = documents[3] });
    else
        put_services(refresh, documents[0], documents[1]);
    return REFRESH_DONE;
}

const struct discovery_kind dockerswarm_kind = {
    PROVIDER_BIND(struct docker_config, fields, "dockerswarm_sd_configs", check),
    .name = "dockerswarm",
    .refresh = refresh_round,
};
