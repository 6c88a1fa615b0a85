/* ecs_sd discovers the tasks of AWS Elastic Container Service. The labels of a task combine the
 * results of several ECS calls and two EC2 calls. The calls are made in steps, for all clusters
 * concurrently. */
#include "base/json/writer.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_CLUSTERS, AWS_CONCURRENCY("20"),
                                      PROVIDER_HTTP(struct aws_config) };

#define META "__meta_ecs_"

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

static struct ecs_refresh *state_of(const struct refresh *r)
{
    return ((const struct aws_refresh *)r->context)->provider_state;
}

static void add_list(struct refresh *r, const char *action, const struct list_format *form,
                     struct str body)
{
    pagination_add_query(r,
                         (struct list_query){ .url = str_c(action), .form = form, .body = body });
}

/* Adds one call for each batch of ARNs. `cluster` is empty when the ARNs are clusters. */
static void add_batches(struct refresh *r, const char *action, const struct list_format *form,
                        struct str cluster, const json_t *arns, size_t batch_size)
{
    for (size_t i = 0; i < json_array_size(arns); i += batch_size) {
        struct buf b = { 0 };
        if (cluster.n)
            buf_printf(&b, "\"cluster\":%s,", js_quote(r->arena, cluster));
        buf_printf(&b, "\"%s\":[", form->items);
        for (size_t k = i; k < i + batch_size && k < json_array_size(arns); k++)
            buf_printf(&b, "%s%s", k > i ? "," : "",
                       js_quote(r->arena, js_text(json_array_get(arns, k))));
        buf_c(&b, form == &hosts ? "]" : "],\"include\":[\"TAGS\"]");
        add_list(r, action, form, arena_str_take(r->arena, &b));
    }
}

/* Adds batched EC2 calls, whose arguments have the form "InstanceId.1=i-1&InstanceId.2=i-2". */
static void add_ec2_batches(struct refresh *r, const char *action, const struct list_format *form,
                            const char *name, const json_t *ids)
{
    const size_t batch_size = 200;
    for (size_t i = 0; i < json_array_size(ids); i += batch_size) {
        struct buf b = { 0 };
        for (size_t k = i; k < i + batch_size && k < json_array_size(ids); k++)
            http_form_add(&b, arena_printf(r->arena, "%s.%zu", name, k - i + 1).p,
                          js_text(json_array_get(ids, k)));
        add_list(r, action, form, arena_str_take(r->arena, &b));
    }
}

/* ---- Steps: each reads the previous results and adds the next queries ---- */
static void plan_clusters(struct refresh *r)
{
    const struct aws_config *c = r->config;
    struct aws_refresh *aws = r->context;
    aws->provider_state = ARENA_NEW(r->arena, struct ecs_refresh);
    if (c->clusters.n == 0)
        add_list(r, "ListClusters", &cluster_arns, STR("\"maxResults\":100"));
}

/* Lists the services and tasks of each cluster, and describes the clusters. */
static void plan_contents(struct refresh *r)
{
    const struct aws_config *c = r->config;
    json_t *arns = state_of(r)->arns = pagination_all_items(r, &cluster_arns);
    for (size_t i = 0; i < c->clusters.n; i++)
        json_array_append_new(arns, json_stringn(c->clusters.v[i].p, c->clusters.v[i].n));

    for (size_t i = 0; i < json_array_size(arns); i++) {
        const char *arn = js_quote(r->arena, js_text(json_array_get(arns, i)));
        struct str body = arena_printf(r->arena, "\"cluster\":%s,\"maxResults\":100", arn);
        add_list(r, "ListServices", &service_arns, body);
        add_list(r, "ListTasks", &task_arns, body);
    }
    add_batches(r, "DescribeClusters", &clusters, STR_EMPTY, arns, 100);
}

static void plan_details(struct refresh *r)
{
    struct ecs_refresh *l = state_of(r);
    l->clusters = refresh_index(r, pagination_all_items(r, &clusters), "clusterArn");
    for (size_t i = 0; i < json_array_size(l->arns); i++) {
        struct str arn = js_text(json_array_get(l->arns, i));
        if (json_array_size(pagination_items(r, 2 * i + 1)) == 0)
            continue;
        add_batches(r, "DescribeServices", &services, arn, pagination_items(r, 2 * i), 10);
        add_batches(r, "DescribeTasks", &tasks, arn, pagination_items(r, 2 * i + 1), 100);
    }
}

static struct str service_key(struct refresh *r, const json_t *of_cluster, struct str name)
{
    return arena_printf(r->arena, "%.*s %.*s", STR_ARG(js_str(of_cluster, "clusterArn")),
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

static void plan_hosts(struct refresh *r)
{
    struct ecs_refresh *l = state_of(r);
    json_t *seen = refresh_own(r, json_object()), *all = pagination_all_items(r, &services);
    json_t *ids = refresh_own(r, json_array()), *arns = refresh_own(r, json_array());

    l->services = refresh_own(r, json_object());
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *service = json_array_get(all, i);
        json_object_set(l->services, service_key(r, service, js_str(service, "serviceName")).p,
                        service);
    }

    l->tasks = pagination_all_items(r, &tasks); /* The tasks of one cluster are adjacent. */
    for (size_t i = 0; i < json_array_size(l->tasks); i++) {
        const json_t *t = json_array_get(l->tasks, i), *next = json_array_get(l->tasks, i + 1);
        json_t *arn = json_object_get(t, "containerInstanceArn");
        struct str id = detail(attachment_of(t), "networkInterfaceId"),
                   cluster = js_str(t, "clusterArn");
        if (id.n)
            json_array_append_new(ids, json_stringn(id.p, id.n));
        if (arn && !js_get(seen, js_text(arn))) {
            json_object_set(seen, js_text(arn).p, arn);
            json_array_append(arns, arn);
        }
        if (next && str_eq(js_str(next, "clusterArn"), cluster))
            continue;
        add_batches(r, "DescribeContainerInstances", &hosts, cluster, arns, 100);
        json_array_clear(arns);
    }

    add_ec2_batches(r, "DescribeNetworkInterfaces", &interfaces, "NetworkInterfaceId", ids);
}

static void plan_instances(struct refresh *r)
{
    struct ecs_refresh *l = state_of(r);
    json_t *ids = refresh_own(r, json_array()), *all = pagination_all_items(r, &hosts);
    l->hosts = refresh_index(r, all, "containerInstanceArn");
    l->interfaces = refresh_index(r, pagination_all_items(r, &interfaces), "networkInterfaceId");

    /* jansson appends nothing for a host without an instance ID. */
    for (size_t i = 0; i < json_array_size(all); i++)
        json_array_append(ids, json_object_get(json_array_get(all, i), "ec2InstanceId"));
    add_ec2_batches(r, "DescribeInstances", &reservations, "InstanceId", ids);
}

static json_t *index_instances(struct refresh *r)
{
    json_t *all = pagination_all_items(r, &reservations), *instances = refresh_own(r, json_array());
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *some =
            json_object_get(json_object_get(json_array_get(all, i), "instancesSet"), "item");
        (json_is_array(some) ? json_array_extend : json_array_append)(instances, some);
    }
    return refresh_index(r, instances, "instanceId");
}

/* ---- Labels ---- */

static void put_service(struct target_labels *t, const json_t *service)
{
    static const struct label_path paths[] = {
        { META "service", "serviceName" },
        { META "service_arn", "serviceArn" },
        { META "service_status", "status" },
    };
    label_put_paths(t, paths, ARRAY_LEN(paths), service);
    aws_put_tags(t, META "tag_service_", json_object_get(service, "tags"));
}

static void put_task(struct refresh *r, const struct ecs_refresh *l, const json_t *task)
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

    const json_t *attachment = attachment_of(task),
                 *cluster = js_get(l->clusters, js_str(task, "clusterArn"));
    struct str host =
        js_str(js_get(l->hosts, js_str(task, "containerInstanceArn")), "ec2InstanceId");
    const json_t *instance = js_get(l->instances, host);
    const json_t *interface = js_get(l->interfaces, detail(attachment, "networkInterfaceId"));
    struct str address = attachment ? detail(attachment, "privateIPv4Address")
                                    : js_str(instance, "privateIpAddress");
    struct str group = js_str(task, "group"), first;
    if (address.n == 0)
        return;

    struct target_labels *t = refresh_target(r);
    label_put_paths(t, paths, ARRAY_LEN(paths), task);
    label_put_paths(t, of_instance, ARRAY_LEN(of_instance), instance);
    label_put(t, META "cluster", js_str(cluster, "clusterName"));
    label_put(t, META "region", r->targets.source);
    label_put(t, META "network_mode", attachment ? STR("awsvpc") : STR("bridge"));
    label_put(t, META "ip_address", address);
    label_put(t, META "subnet_id",
              attachment ? detail(attachment, "subnetId") : js_str(instance, "subnetId"));
    label_put(t, META "public_ip",
              attachment ? js_text(js_at(interface, "association.publicIp"))
                         : js_str(instance, "ipAddress"));
    label_put(t, META "ec2_instance_id", host);

    aws_put_tags(t, META "tag_cluster_", json_object_get(cluster, "tags"));
    aws_put_tags(t, META "tag_task_", json_object_get(task, "tags"));
    aws_put_tags(t, META "tag_ec2_", js_at(instance, "tagSet.item"));

    /* The group has the form "service:web". */
    if (str_split(&group, ':', &first) && !str_eq(first, STR("family")))
        put_service(t, js_get(l->services, service_key(r, task, group)));
    label_put_address(t, address, r->m->config->port);
}

static void put_tasks(struct refresh *r)
{
    struct ecs_refresh *l = state_of(r);
    l->instances = index_instances(r);
    for (size_t i = 0; i < json_array_size(l->tasks); i++)
        put_task(r, l, json_array_get(l->tasks, i));
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    static pagination_step *const steps[] = { plan_clusters, plan_contents,  plan_details,
                                              plan_hosts,    plan_instances, put_tasks,
                                              NULL };
    return aws_run_steps(r, "ecs", steps, err);
}

const struct discovery_kind ecs_kind = {
    PROVIDER_BIND("aws.plain", struct aws_config, fields, "ecs_sd_configs", provider_check_http),
    .name = "ecs",
    .refresh = refresh,
};
