/* ecs_sd discovers the tasks of AWS Elastic Container Service. The labels of a task combine the
 * results of several ECS calls and two EC2 calls. The calls are made in steps, for all clusters
 * concurrently. */
#include "base/json/writer.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_CLUSTERS, AWS_CONCURRENCY("20"),
                                      PROVIDER_HTTP(struct aws_config) };

#define META "__meta_ecs_"

/* The limits of the Describe calls of ECS. */
#define SERVICES_PER_CALL 10
#define ARNS_PER_CALL     100

/* ---- Lists ---- */

static const struct aws_api ecs = { "ecs", "AmazonEC2ContainerServiceV20141113" },
                            ec2 = { "ec2", "2016-11-15" };

#define OF_ECS(items_) .items = (items_), .send_request = aws_list_json, .api = &ecs
#define OF_EC2(items_) .items = (items_), .xml = true, .send_request = aws_list_form, .api = &ec2

static const struct list_format cluster_arns = { OF_ECS("clusterArns"), .next = "nextToken",
                                                 .parameter = "nextToken" };
static const struct list_format service_arns = { OF_ECS("serviceArns"), .next = "nextToken",
                                                 .parameter = "nextToken" };
static const struct list_format task_arns = { OF_ECS("taskArns"), .next = "nextToken",
                                              .parameter = "nextToken" };
static const struct list_format clusters = { OF_ECS("clusters") };
static const struct list_format services = { OF_ECS("services") };
static const struct list_format tasks = { OF_ECS("tasks") };
static const struct list_format hosts = { OF_ECS("containerInstances") };
static const struct list_format interfaces = { OF_EC2("networkInterfaceSet.item"),
                                               .next = "nextToken", .parameter = "NextToken" };
static const struct list_format reservations = { OF_EC2("reservationSet.item"), .next = "nextToken",
                                                 .parameter = "NextToken" };

struct ecs_refresh {
    json_t *arns, *tasks;        /* Arrays of the cluster ARNs and of all tasks. */
    json_t *clusters, *services; /* Indexed by ARN, and by "<cluster ARN> <service name>". */
    json_t *hosts, *interfaces, *instances; /* Hosts are indexed by ARN, and the others by ID. */
};

static struct ecs_refresh *state_of(const struct refresh *refresh)
{
    return ((const struct aws_refresh *)refresh->context)->provider_state;
}

static void add_list(struct refresh *refresh, const char *action, const struct list_format *form,
                     struct str body)
{
    pagination_add_query(refresh,
                         (struct list_query){ .url = str_c(action), .form = form, .body = body });
}

/* Adds one call for each batch of ARNs. `cluster` is empty when the ARNs are clusters. */
static void add_batches(struct refresh *refresh, const char *action, const struct list_format *form,
                        struct str cluster, const json_t *arns, size_t batch_size)
{
    for (size_t i = 0; i < json_array_size(arns); i += batch_size) {
        struct buf body = { 0 };
        if (cluster.n)
            buf_printf(&body, "\"cluster\":%s,", js_quote(refresh->arena, cluster));
        buf_printf(&body, "\"%s\":[", form->items);
        for (size_t k = i; k < i + batch_size && k < json_array_size(arns); k++)
            buf_printf(&body, "%s%s", k > i ? "," : "",
                       js_quote(refresh->arena, js_text(json_array_get(arns, k))));
        buf_c(&body, form == &hosts ? "]" : "],\"include\":[\"TAGS\"]");
        add_list(refresh, action, form, arena_str_take(refresh->arena, &body));
    }
}

/* Adds batched EC2 calls, whose arguments have the form "InstanceId.1=i-1&InstanceId.2=i-2". */
static void add_ec2_batches(struct refresh *refresh, const char *action,
                            const struct list_format *form, const char *name, const json_t *ids)
{
    const size_t batch_size = 200;
    for (size_t i = 0; i < json_array_size(ids); i += batch_size) {
        struct buf body = { 0 };
        for (size_t k = i; k < i + batch_size && k < json_array_size(ids); k++)
            http_form_add(&body, arena_printf(refresh->arena, "%s.%zu", name, k - i + 1).p,
                          js_text(json_array_get(ids, k)));
        add_list(refresh, action, form, arena_str_take(refresh->arena, &body));
    }
}

/* ---- Steps: each reads the previous results and adds the next queries ---- */

static void plan_clusters(struct refresh *refresh)
{
    const struct aws_config *config = refresh->config;
    struct aws_refresh *aws = refresh->context;
    aws->provider_state = ARENA_NEW(refresh->arena, struct ecs_refresh);
    if (config->clusters.n == 0)
        add_list(refresh, "ListClusters", &cluster_arns, STR("\"maxResults\":100"));
}

/* Lists the services and tasks of each cluster, and describes the clusters. */
static void plan_contents(struct refresh *refresh)
{
    const struct aws_config *config = refresh->config;
    json_t *arns = pagination_all_items(refresh, &cluster_arns);
    state_of(refresh)->arns = arns;
    for (size_t i = 0; i < config->clusters.n; i++)
        json_array_append_new(arns, json_stringn(config->clusters.v[i].p, config->clusters.v[i].n));

    for (size_t i = 0; i < json_array_size(arns); i++) {
        const char *arn = js_quote(refresh->arena, js_text(json_array_get(arns, i)));
        struct str body = arena_printf(refresh->arena, "\"cluster\":%s,\"maxResults\":100", arn);
        add_list(refresh, "ListServices", &service_arns, body);
        add_list(refresh, "ListTasks", &task_arns, body);
    }
    add_batches(refresh, "DescribeClusters", &clusters, /*cluster=*/STR_EMPTY, arns, ARNS_PER_CALL);
}

static void plan_details(struct refresh *refresh)
{
    struct ecs_refresh *state = state_of(refresh);
    state->clusters =
        refresh_index(refresh, pagination_all_items(refresh, &clusters), "clusterArn");
    for (size_t i = 0; i < json_array_size(state->arns); i++) {
        struct str arn = js_text(json_array_get(state->arns, i));

        /* plan_contents() added two lists for each cluster. */
        const json_t *its_services = pagination_items(refresh, 2 * i);
        const json_t *its_tasks = pagination_items(refresh, 2 * i + 1);
        if (json_array_size(its_tasks) == 0)
            continue;
        add_batches(refresh, "DescribeServices", &services, arn, its_services, SERVICES_PER_CALL);
        add_batches(refresh, "DescribeTasks", &tasks, arn, its_tasks, ARNS_PER_CALL);
    }
}

static struct str service_key(struct refresh *refresh, const json_t *of_cluster, struct str name)
{
    return arena_printf(refresh->arena, "%.*s %.*s", STR_ARG(js_str(of_cluster, "clusterArn")),
                        STR_ARG(name));
}

/* Returns the task's own network interface attachment, or NULL. */
static const json_t *attachment_of(const json_t *task)
{
    return js_find(json_object_get(task, "attachments"), "type", STR("ElasticNetworkInterface"));
}

static struct str detail(const json_t *attachment, const char *name)
{
    return js_str(js_find(json_object_get(attachment, "details"), "name", str_c(name)), "value");
}

/* Indexes the services, and requests the container instances and network interfaces of the
 * tasks. */
static void plan_hosts(struct refresh *refresh)
{
    struct ecs_refresh *state = state_of(refresh);
    json_t *seen_hosts = refresh_own(refresh, json_object());
    json_t *service_list = pagination_all_items(refresh, &services);
    json_t *interface_ids = refresh_own(refresh, json_array()),
           *host_arns = refresh_own(refresh, json_array());

    state->services = refresh_own(refresh, json_object());
    for (size_t i = 0; i < json_array_size(service_list); i++) {
        json_t *service = json_array_get(service_list, i);
        json_object_set(state->services,
                        service_key(refresh, service, js_str(service, "serviceName")).p, service);
    }

    state->tasks = pagination_all_items(refresh, &tasks);

    /* The tasks of a cluster are adjacent, so its hosts are requested after its last task. */
    for (size_t i = 0; i < json_array_size(state->tasks); i++) {
        const json_t *task = json_array_get(state->tasks, i);
        const json_t *next = json_array_get(state->tasks, i + 1);
        json_t *host_arn = json_object_get(task, "containerInstanceArn");
        struct str id = detail(attachment_of(task), "networkInterfaceId");
        struct str cluster = js_str(task, "clusterArn");
        if (id.n)
            json_array_append_new(interface_ids, json_stringn(id.p, id.n));
        if (host_arn && !js_get(seen_hosts, js_text(host_arn))) {
            json_object_set(seen_hosts, js_text(host_arn).p, host_arn);
            json_array_append(host_arns, host_arn);
        }
        if (next && str_eq(js_str(next, "clusterArn"), cluster))
            continue;
        add_batches(refresh, "DescribeContainerInstances", &hosts, cluster, host_arns,
                    ARNS_PER_CALL);
        json_array_clear(host_arns);
    }

    add_ec2_batches(refresh, "DescribeNetworkInterfaces", &interfaces, "NetworkInterfaceId",
                    interface_ids);
}

static void plan_instances(struct refresh *refresh)
{
    struct ecs_refresh *state = state_of(refresh);
    json_t *ids = refresh_own(refresh, json_array()),
           *host_list = pagination_all_items(refresh, &hosts);
    state->hosts = refresh_index(refresh, host_list, "containerInstanceArn");
    state->interfaces =
        refresh_index(refresh, pagination_all_items(refresh, &interfaces), "networkInterfaceId");

    /* jansson appends nothing for a host without an instance ID. */
    for (size_t i = 0; i < json_array_size(host_list); i++)
        json_array_append(ids, json_object_get(json_array_get(host_list, i), "ec2InstanceId"));
    add_ec2_batches(refresh, "DescribeInstances", &reservations, "InstanceId", ids);
}

static json_t *index_instances(struct refresh *refresh)
{
    json_t *all = pagination_all_items(refresh, &reservations);
    json_t *instances = refresh_own(refresh, json_array());
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *items =
            json_object_get(json_object_get(json_array_get(all, i), "instancesSet"), "item");

        /* In converted XML, a list of one item is that item. */
        if (json_is_array(items))
            json_array_extend(instances, items);
        else
            json_array_append(instances, items);
    }
    return refresh_index(refresh, instances, "instanceId");
}

/* ---- Labels ---- */

static void put_service(struct target_labels *target, const json_t *service)
{
    static const struct label_path paths[] = {
        { META "service", "serviceName" },
        { META "service_arn", "serviceArn" },
        { META "service_status", "status" },
    };
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), service);
    aws_put_tags(target, META "tag_service_", json_object_get(service, "tags"));
}

/* Adds a target for a task. With a network interface of its own (awsvpc), the task has that
 * address, and otherwise the address of its EC2 instance. */
static void put_task(struct refresh *refresh, const struct ecs_refresh *state, const json_t *task)
{
    static const struct label_path paths[] = {
        { META "cluster_arn", "clusterArn" },
        { META "task_group", "group" },
        { META "task_arn", "taskArn" },
        { META "task_definition", "taskDefinitionArn" },
        { META "launch_type", "launchType" },
        { META "availability_zone", "availabilityZone" },
        { META "desired_status", "desiredStatus" },
        { META "last_status", "lastStatus" },
        { META "health_status", "healthStatus" },
        { META "container_instance_arn", "containerInstanceArn" },
        { META "platform_family", "platformFamily" },
        { META "platform_version", "platformVersion" },
    };
    static const struct label_path of_instance[] = {
        { META "ec2_instance_type", "instanceType" },
        { META "ec2_instance_private_ip", "privateIpAddress" },
        { META "ec2_instance_public_ip", "ipAddress" },
    };

    const json_t *attachment = attachment_of(task);
    const json_t *cluster = js_get(state->clusters, js_str(task, "clusterArn"));
    struct str host =
        js_str(js_get(state->hosts, js_str(task, "containerInstanceArn")), "ec2InstanceId");
    const json_t *instance = js_get(state->instances, host);
    const json_t *interface = js_get(state->interfaces, detail(attachment, "networkInterfaceId"));
    struct str address = attachment ? detail(attachment, "privateIPv4Address")
                                    : js_str(instance, "privateIpAddress");
    struct str group = js_str(task, "group"), group_type;
    if (address.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), task);
    sd_label_put_paths(target, of_instance, ARRAY_LEN(of_instance), instance);
    sd_label_put(target, META "cluster", js_str(cluster, "clusterName"));
    sd_label_put(target, META "region", refresh->targets.source);
    sd_label_put(target, META "network_mode", attachment ? STR("awsvpc") : STR("bridge"));
    sd_label_put(target, META "ip_address", address);
    sd_label_put(target, META "subnet_id",
                 attachment ? detail(attachment, "subnetId") : js_str(instance, "subnetId"));
    sd_label_put(target, META "public_ip",
                 attachment ? js_text(js_at(interface, "association.publicIp"))
                            : js_str(instance, "ipAddress"));
    sd_label_put(target, META "ec2_instance_id", host);

    aws_put_tags(target, META "tag_cluster_", json_object_get(cluster, "tags"));
    aws_put_tags(target, META "tag_task_", json_object_get(task, "tags"));
    aws_put_tags(target, META "tag_ec2_", js_at(instance, "tagSet.item"));

    /* The group is "service:<name>", or any other text for a task without a service. */
    if (str_split(&group, ':', &group_type) && str_eq(group_type, STR("service")))
        put_service(target, js_get(state->services, service_key(refresh, task, group)));
    sd_label_put_address(target, address, refresh->mechanism->config->port);
}

static void put_tasks(struct refresh *refresh)
{
    struct ecs_refresh *state = state_of(refresh);
    state->instances = index_instances(refresh);
    for (size_t i = 0; i < json_array_size(state->tasks); i++)
        put_task(refresh, state, json_array_get(state->tasks, i));
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static pagination_step *const steps[] = { plan_clusters, plan_contents,  plan_details,
                                              plan_hosts,    plan_instances, put_tasks,
                                              NULL };
    return aws_run_steps(refresh, "ecs", steps, err);
}

const struct discovery_kind ecs_kind = {
    PROVIDER_BIND(struct aws_config, fields, "ecs_sd_configs", aws_check_clusters),
    .name = "ecs",
    .refresh = refresh_round,
};
