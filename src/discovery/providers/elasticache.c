/* elasticache_sd discovers the nodes of AWS ElastiCache clusters, and serverless caches. */
#include "base/mem.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_CLUSTERS, AWS_CONCURRENCY("10"),
                                      PROVIDER_HTTP(struct aws_config) };

#define META       "__meta_elasticache_"
#define CLUSTER    META "cache_cluster_"
#define SERVERLESS META "serverless_cache_"

/* Some label names lack an underscore, to match Prometheus. */
static const char of_serverless[] =
    "ARN ServerlessCacheName=name Status Engine FullEngineVersion MajorEngineVersion Description "
    "CreateTime KmsKeyId "
    "UserGroupId DailySnapshotTime SnapshotRetentionLimit Endpoint.Address Endpoint.Port "
    "ReaderEndpoint.Address=endpoint_reader_address ReaderEndpoint.Port=endpoint_reader_port "
    "CacheUsageLimits.DataStorage.Maximum=cache_usage_limit_data_storagemaximum "
    "CacheUsageLimits.DataStorage.Minimum=cache_usage_limit_data_storageminimum "
    "CacheUsageLimits.DataStorage.Unit=cache_usage_limit_data_storageunit "
    "CacheUsageLimits.ECPUPerSecond.Maximum=cache_usage_limit_ecpu_per_secondmaximum "
    "CacheUsageLimits.ECPUPerSecond.Minimum=cache_usage_limit_ecpu_per_secondminimum";
static const char of_cluster[] =
    "ARN CacheClusterId CacheClusterStatus AtRestEncryptionEnabled AuthTokenEnabled "
    "AuthTokenLastModifiedDate=auth_token_last_modified AutoMinorVersionUpgrade "
    "CacheClusterCreateTime CacheNodeType "
    "CacheParameterGroup.CacheParameterGroupName=cache_parameter_group CacheSubnetGroupName "
    "ClientDownloadLandingPage "
    "ConfigurationEndpoint.Address ConfigurationEndpoint.Port Engine EngineVersion IpDiscovery "
    "NetworkType "
    "NotificationConfiguration.TopicArn=notification_topic_arn "
    "NotificationConfiguration.TopicStatus=notification_topic_status NumCacheNodes "
    "PreferredAvailabilityZone "
    "PreferredMaintenanceWindow PreferredOutpostArn ReplicationGroupId "
    "ReplicationGroupLogDeliveryEnabled "
    "SnapshotRetentionLimit SnapshotWindow TransitEncryptionEnabled TransitEncryptionMode "
    "PendingModifiedValues.AuthTokenStatus PendingModifiedValues.CacheNodeType "
    "PendingModifiedValues.EngineVersion "
    "PendingModifiedValues.NumCacheNodes PendingModifiedValues.TransitEncryptionEnabled "
    "PendingModifiedValues.TransitEncryptionMode";
static const char of_node[] =
    "CacheNodeId=id CacheNodeStatus=status CacheNodeCreateTime=create_time "
    "CustomerAvailabilityZone=availability_zone "
    "CustomerOutpostArn SourceCacheNodeId ParameterGroupStatus Endpoint.Address Endpoint.Port";

static const struct aws_api api = { "elasticache", "2015-02-02" };

/* ---- Lists ---- */

static const struct list_format serverless_form = {
    .items = "DescribeServerlessCachesResult.ServerlessCaches.member",
    .next = "DescribeServerlessCachesResult.NextToken",
    .parameter = "NextToken",
    .xml = true,
    .send_request = aws_list_form,
    .api = &api,
};
static const struct list_format clusters_form = {
    .items = "DescribeCacheClustersResult.CacheClusters.CacheCluster",
    .next = "DescribeCacheClustersResult.Marker",
    .parameter = "Marker",
    .xml = true,
    .send_request = aws_list_form,
    .api = &api,
};
static const struct list_format tags_form = { .items = "ListTagsForResourceResult.TagList.Tag",
                                              .xml = true,
                                              .send_request = aws_list_form,
                                              .api = &api };

static void add_caches(struct refresh *r, bool serverless, struct str name)
{
    struct buf body = { 0 };
    http_form_add(&body, serverless ? "MaxResults" : "MaxRecords",
                  serverless ? STR("50") : STR("100"));
    if (!serverless)
        http_form_add(&body, "ShowCacheNodeInfo", STR("true"));
    if (name.n)
        http_form_add(&body, serverless ? "ServerlessCacheName" : "CacheClusterId", name);

    pagination_add_query(
        r, (struct list_query){ .url = serverless ? STR("DescribeServerlessCaches")
                                                  : STR("DescribeCacheClusters"),
                                .form = serverless ? &serverless_form : &clusters_form,
                                .body = arena_str_take(r->arena, &body) });
}

/* Parses "arn:aws:elasticache:<region>:<account>:<type>:<name>". Returns false unless the type is
 * serverlesscache or replicationgroup. */
static bool parse_arn(struct str arn, bool *serverless, struct str *name)
{
    struct str part, type = STR_EMPTY;
    for (size_t i = 0; i < 6; i++)
        if (!str_split(&arn, ':', i == 5 ? &type : &part))
            return false;
    *serverless = str_eq(type, STR("serverlesscache"));
    return (*serverless || str_eq(type, STR("replicationgroup"))) && str_split(&arn, ':', name) &&
           name->n;
}

/* Requests the configured caches. If none of a type is configured, requests all caches of that
 * type. */
static void plan_caches(struct refresh *r)
{
    const struct aws_config *c = r->config;
    size_t count_by_type[2] = { 0 };
    for (size_t i = 0; i < c->clusters.n; i++) {
        bool serverless;
        struct str name;
        if (!parse_arn(c->clusters.v[i], &serverless, &name))
            continue;
        add_caches(r, serverless, name);
        count_by_type[serverless]++;
    }

    for (size_t i = 0; i < 2; i++)
        if (count_by_type[i] == 0)
            add_caches(r, i == 1, STR_EMPTY);
}

/* Requests the tags of each cache. All caches are kept in one array, whose first r->state elements
 * are serverless. */
static void plan_tags(struct refresh *r)
{
    struct aws_refresh *aws = r->context;
    json_t *caches = aws->provider_state = pagination_all_items(r, &serverless_form);
    r->state = int_from_size(json_array_size(caches));
    json_array_extend(caches, pagination_all_items(r, &clusters_form));
    for (size_t i = 0; i < json_array_size(caches); i++) {
        struct buf body = { 0 };
        http_form_add(&body, "ResourceName", js_str(json_array_get(caches, i), "ARN"));
        struct str form = arena_str_take(r->arena, &body);
        pagination_add_query(
            r, (struct list_query){ STR("ListTagsForResource"), &tags_form, .body = form });
    }
}

/* ---- Labels ---- */

static void put_numbered(struct target_labels *t, const char *prefix, size_t number,
                         struct str value)
{
    if (value.n)
        label_put_key(t, prefix, arena_printf(t->group->arena, "%zu", number), value);
}

static void put_endpoint(struct target_labels *t, const json_t *endpoint)
{
    struct str port = js_str(endpoint, "Port");
    if (js_str(endpoint, "Address").n && port.n)
        label_putf(t, "__address__", "%.*s:%.*s", STR_ARG(js_str(endpoint, "Address")),
                   STR_ARG(port));
}

static void put_serverless(struct refresh *r, const json_t *cache, const json_t *tags)
{
    const json_t *security = js_at(cache, "SecurityGroupIds.SecurityGroupId"),
                 *subnets = js_at(cache, "SubnetIds.SubnetId");
    struct target_labels *t = refresh_target(r);
    label_put(t, META "deployment_option", STR("serverless"));
    aws_put_members(t, SERVERLESS, of_serverless, cache);
    for (size_t i = 0; i < js_count(security); i++)
        put_numbered(t, SERVERLESS "security_group_id_", i, js_text(js_item(security, i)));
    for (size_t i = 0; i < js_count(subnets); i++)
        put_numbered(t, SERVERLESS "subnet_id_", i, js_text(js_item(subnets, i)));
    aws_put_tags(t, SERVERLESS "tag_", tags);
    put_endpoint(t, json_object_get(cache, "Endpoint"));
}

static void put_log_deliveries(struct target_labels *t, const json_t *all)
{
    static const struct {
        const char *prefix, *path;
    } rows[] = {
        { CLUSTER "log_delivery_configuration_destination_type_", "DestinationType" },
        { CLUSTER "log_delivery_configuration_log_format_", "LogFormat" },
        { CLUSTER "log_delivery_configuration_log_type_", "LogType" },
        { CLUSTER "log_delivery_configuration_status_", "Status" },
        { CLUSTER "log_delivery_configuration_message_", "Message" },
        { CLUSTER "log_delivery_configuration_log_group_",
          "DestinationDetails.CloudWatchLogsDetails.LogGroup" },
        { CLUSTER "log_delivery_configuration_delivery_stream_",
          "DestinationDetails.KinesisFirehoseDetails.DeliveryStream" },
    };

    for (size_t i = 0; i < js_count(all); i++)
        for (size_t k = 0; k < ARRAY_LEN(rows); k++)
            put_numbered(t, rows[k].prefix, i, js_text(js_at(js_item(all, i), rows[k].path)));
}

static void put_node(struct refresh *r, const json_t *cluster, const json_t *tags,
                     const json_t *node)
{
    const json_t *security = js_at(cluster, "SecurityGroups.member"),
                 *gone = js_at(cluster, "PendingModifiedValues.CacheNodeIdsToRemove.CacheNodeId");
    struct str removed = js_text(gone), list = js_tags(r->arena, gone, STR(","));
    struct target_labels *t = refresh_target(r);

    label_put(t, META "deployment_option", STR("node"));
    aws_put_members(t, CLUSTER, of_cluster, cluster);
    label_put(t, CLUSTER "pending_modified_values_cache_node_ids_to_remove",
              list.n > 2 ? str_sub(list, 1, list.n - 2) : removed);
    put_log_deliveries(t, js_at(cluster, "LogDeliveryConfigurations.LogDeliveryConfiguration"));
    for (size_t i = 0; i < js_count(security); i++) {
        put_numbered(t, CLUSTER "security_group_membership_id_", i,
                     js_str(js_item(security, i), "SecurityGroupId"));
        put_numbered(t, CLUSTER "security_group_membership_status_", i,
                     js_str(js_item(security, i), "Status"));
    }

    aws_put_tags(t, CLUSTER "tag_", tags);
    aws_put_members(t, CLUSTER "node_", of_node, node);
    put_endpoint(t, json_object_get(node, "Endpoint"));
}

static void put_caches(struct refresh *r)
{
    const struct aws_refresh *aws = r->context;
    for (size_t i = 0; i < (size_t)r->state; i++)
        put_serverless(r, json_array_get(aws->provider_state, i), pagination_items(r, i));
    for (size_t i = (size_t)r->state; i < json_array_size(aws->provider_state); i++) {
        const json_t *cluster = json_array_get(aws->provider_state, i),
                     *nodes = js_at(cluster, "CacheNodes.CacheNode");
        for (size_t k = 0; k < js_count(nodes); k++)
            put_node(r, cluster, pagination_items(r, i), js_item(nodes, k));
    }
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    static pagination_step *const steps[] = { plan_caches, plan_tags, put_caches, NULL };
    return aws_run_steps(r, "elasticache", steps, err);
}

const struct discovery_kind elasticache_kind = {
    PROVIDER_BIND("aws.plain", struct aws_config, fields, "elasticache_sd_configs",
                  provider_check_http),
    .name = "elasticache",
    .refresh = refresh,
};
