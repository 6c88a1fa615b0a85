/* msk_sd discovers the brokers and controllers of Amazon Managed Streaming for Apache Kafka. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_CLUSTERS, AWS_CONCURRENCY("10"),
                                      PROVIDER_HTTP(struct aws_config) };

#define META "__meta_msk_"

static const struct aws_api api = { .service = "kafka" };

/* Adds a target for each endpoint of a broker or controller. */
static void put_node(struct refresh *refresh, const json_t *cluster, const json_t *node)
{
    static const struct label_path of_cluster[] = {
        { META "cluster_name", "clusterName" },
        { META "cluster_arn", "clusterArn" },
        { META "cluster_state", "state" },
        { META "cluster_type", "clusterType" },
        { META "cluster_version", "currentVersion" },
        { META "cluster_jmx_exporter_enabled",
          "provisioned.openMonitoring.prometheus.jmxExporter.enabledInBroker" },
        { META "cluster_configuration_arn",
          "provisioned.currentBrokerSoftwareInfo.configurationArn" },
        { META "cluster_configuration_revision",
          "provisioned.currentBrokerSoftwareInfo.configurationRevision" },
        { META "cluster_kafka_version", "provisioned.currentBrokerSoftwareInfo.kafkaVersion" },
    };
    static const struct label_path of_node[] = {
        { META "node_arn", "nodeARN" },
        { META "node_added_time", "addedToClusterTime" },
        { META "node_instance_type", "instanceType" },
    };
    static const struct label_path of_broker[] = {
        { META "node_attached_eni", "attachedENIId" },
        { META "broker_client_subnet", "clientSubnet" },
        { META "broker_client_vpc_ip", "clientVpcIpAddress" },
    };

    const json_t *broker = json_object_get(node, "brokerNodeInfo");
    const json_t *info = broker ? broker : json_object_get(node, "controllerNodeInfo");
    const json_t *endpoints = json_object_get(info, "endpoints");
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        struct target_labels *target = refresh_target(refresh);
        sd_label_put_paths(target, of_cluster, ARRAY_LEN(of_cluster), cluster);
        sd_label_put_paths(target, of_node, ARRAY_LEN(of_node), node);
        sd_label_put_object(target, META "cluster_tag_", json_object_get(cluster, "tags"));
        sd_label_put(target, META "node_type", broker ? STR("BROKER") : STR("CONTROLLER"));
        sd_label_put_i64(target,
                         broker ? META "broker_endpoint_index" : META "controller_endpoint_index",
                         (int64_t)i);
        sd_label_put_address(target, js_text(json_array_get(endpoints, i)),
                             refresh->mechanism->config->port);
        if (!broker)
            continue;

        sd_label_put_paths(target, of_broker, ARRAY_LEN(of_broker), broker);
        sd_label_putf(target, META "broker_id", "%.0f",
                      json_number_value(json_object_get(broker, "brokerId")));
        sd_label_put(
            target, META "broker_node_exporter_enabled",
            js_scalar(refresh->arena,
                      js_at(cluster,
                            "provisioned.openMonitoring.prometheus.nodeExporter.enabledInBroker")));
    }
}

static struct list_query query_of_clusters(struct refresh *refresh, struct str arn)
{
    static const struct list_format one = { .items = "clusterInfo",
                                            .send_request = aws_list_get,
                                            .api = &api };
    static const struct list_format all = { .items = "clusterInfoList",
                                            .next = "nextToken",
                                            .parameter = "nextToken",
                                            .send_request = aws_list_get,
                                            .api = &api };

    if (arn.n)
        return (struct list_query){ .url = arena_printf(refresh->arena, "api/v2/clusters/%s",
                                                        refresh_segment(refresh, arn)),
                                    .form = &one };
    return (struct list_query){
        .url = STR("api/v2/clusters?clusterTypeFilter=PROVISIONED&maxResults=100"), .form = &all
    };
}

static struct list_query query_of_nodes(struct refresh *refresh, const json_t *cluster)
{
    static const struct list_format form = { .items = "nodeInfoList",
                                             .next = "nextToken",
                                             .parameter = "nextToken",
                                             .send_request = aws_list_get,
                                             .api = &api };

    /* A serverless cluster has no nodes, and a request for them would fail the whole refresh. */
    if (str_eq(js_str(cluster, "clusterType"), STR("SERVERLESS")))
        return (struct list_query){ 0 };

    const char *arn = refresh_segment(refresh, js_str(cluster, "clusterArn"));
    return (struct list_query){ .url = arena_printf(refresh->arena,
                                                    "v1/clusters/%s/nodes?maxResults=100", arn),
                                .form = &form };
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    return aws_refresh_clusters(
        refresh, &(struct aws_clusters){ "kafka", query_of_clusters, query_of_nodes, put_node },
        err);
}

const struct discovery_kind msk_kind = {
    PROVIDER_BIND(struct aws_config, fields, "msk_sd_configs", aws_check_clusters),
    .name = "msk",
    .refresh = refresh_round,
};
