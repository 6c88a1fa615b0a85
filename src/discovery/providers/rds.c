/* rds_sd discovers the database instances of AWS RDS clusters. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_CLUSTERS, AWS_FILTERS(.always = true),
                                      AWS_CONCURRENCY("10"), PROVIDER_HTTP(struct aws_config) };

#define META "__meta_rds_"

static const char of_cluster[] =
    "DBClusterArn=arn DBClusterIdentifier=identifier ActivityStreamKinesisStreamName "
    "ActivityStreamKmsKeyId "
    "ActivityStreamMode ActivityStreamStatus AllocatedStorage AutoMinorVersionUpgrade "
    "AutomaticRestartTime "
    "AwsBackupRecoveryPointArn BacktrackConsumedChangeRecords BacktrackWindow "
    "BackupRetentionPeriod Capacity "
    "CharacterSetName CloneGroupId ClusterCreateTime ClusterScalabilityType CopyTagsToSnapshot "
    "CrossAccountClone "
    "DBClusterInstanceClass=instance_class DBClusterParameterGroup=parameter_group "
    "DBSubnetGroup=subnet_group DBSystemId "
    "DatabaseInsightsMode DatabaseName DbClusterResourceId=resource_id DeletionProtection "
    "EarliestBacktrackTime "
    "EarliestRestorableTime Endpoint Engine EngineLifecycleSupport EngineMode EngineVersion "
    "GlobalClusterIdentifier "
    "GlobalWriteForwardingRequested GlobalWriteForwardingStatus HostedZoneId HttpEndpointEnabled "
    "IAMDatabaseAuthenticationEnabled IOOptimizedNextAllowedModificationTime Iops KmsKeyId "
    "LatestRestorableTime "
    "LocalWriteForwardingStatus MasterUsername MonitoringInterval MonitoringRoleArn MultiAZ "
    "NetworkType PercentProgress "
    "PerformanceInsightsEnabled PerformanceInsightsKMSKeyId PerformanceInsightsRetentionPeriod "
    "Port PreferredBackupWindow "
    "PreferredMaintenanceWindow PubliclyAccessible ReaderEndpoint ReplicationSourceIdentifier "
    "ServerlessV2PlatformVersion "
    "Status StorageEncrypted StorageEncryptionType StorageThroughput StorageType "
    "UpgradeRolloutOrder";
static const char of_instance[] =
    "DBInstanceArn=arn DBInstanceIdentifier=identifier "
    "ActivityStreamEngineNativeAuditFieldsIncluded "
    "ActivityStreamKinesisStreamName ActivityStreamKmsKeyId ActivityStreamMode "
    "ActivityStreamPolicyStatus "
    "ActivityStreamStatus AllocatedStorage AutoMinorVersionUpgrade AutomaticRestartTime "
    "AutomationMode AvailabilityZone "
    "AwsBackupRecoveryPointArn BackupRetentionPeriod BackupTarget CACertificateIdentifier "
    "CharacterSetName "
    "CopyTagsToSnapshot CustomIamInstanceProfile CustomerOwnedIpEnabled DBClusterIdentifier "
    "DBInstanceClass=class "
    "DBInstanceStatus=status DBName DbInstancePort=port DbiResourceId=resource_id "
    "DedicatedLogVolume DeletionProtection "
    "Endpoint.Address Endpoint.HostedZoneId Endpoint.Port Engine EngineLifecycleSupport "
    "EngineVersion "
    "EnhancedMonitoringResourceArn IAMDatabaseAuthenticationEnabled InstanceCreateTime Iops "
    "IsStorageConfigUpgradeAvailable KmsKeyId LatestRestorableTime LicenseModel "
    "ListenerEndpoint.Address "
    "ListenerEndpoint.HostedZoneId ListenerEndpoint.Port MasterUsername MaxAllocatedStorage "
    "MonitoringInterval "
    "MonitoringRoleArn MultiAZ MultiTenant NcharCharacterSetName NetworkType PercentProgress "
    "PerformanceInsightsEnabled "
    "PerformanceInsightsKMSKeyId PerformanceInsightsRetentionPeriod PreferredBackupWindow "
    "PreferredMaintenanceWindow "
    "PromotionTier PubliclyAccessible ReadReplicaSourceDBClusterIdentifier "
    "ReadReplicaSourceDBInstanceIdentifier "
    "ReplicaMode ResumeFullAutomationModeTime SecondaryAvailabilityZone StorageEncrypted "
    "StorageEncryptionType "
    "StorageThroughput StorageType StorageVolumeStatus TdeCredentialArn Timezone "
    "UpgradeRolloutOrder "
    "DBSubnetGroup.DBSubnetGroupName=subnet_group DBSystemId DatabaseInsightsMode";

static const struct aws_api api = { "rds", "2014-10-31" };

static const struct list_format clusters_form = {
    .items = "DescribeDBClustersResult.DBClusters.DBCluster",
    .next = "DescribeDBClustersResult.Marker",
    .parameter = "Marker",
    .xml = true,
    .send_request = aws_list_form,
    .api = &api,
};
static const struct list_format instances_form = {
    .items = "DescribeDBInstancesResult.DBInstances.DBInstance",
    .next = "DescribeDBInstancesResult.Marker",
    .parameter = "Marker",
    .xml = true,
    .send_request = aws_list_form,
    .api = &api,
};

static struct list_query query_of_clusters(struct refresh *refresh, struct str name)
{
    struct buf body = { 0 };
    http_form_add(&body, "MaxRecords", STR("100"));
    if (name.n)
        http_form_add(&body, "DBClusterIdentifier", name);
    return (struct list_query){ STR("DescribeDBClusters"), &clusters_form,
                                .body = arena_str_take(refresh->arena, &body) };
}

static struct list_query query_of_instances(struct refresh *refresh, const json_t *cluster)
{
    struct buf body = { 0 };
    http_form_add(&body, "MaxRecords", STR("100"));
    http_form_add(&body, "Filters.Filter.1.Name", STR("db-cluster-id"));
    http_form_add(&body, "Filters.Filter.1.Values.Value.1", js_str(cluster, "DBClusterArn"));
    aws_form_filters(refresh, &body, "Filters.Filter", /*first=*/2, "Values.Value");
    return (struct list_query){ STR("DescribeDBInstances"), &instances_form,
                                .body = arena_str_take(refresh->arena, &body) };
}

static void put_instance(struct refresh *refresh, const json_t *cluster, const json_t *instance)
{
    const json_t *members = js_at(cluster, "DBClusterMembers.DBClusterMember");
    struct target_labels *target = refresh_target(refresh);
    struct str address = js_text(js_at(instance, "Endpoint.Address"));
    aws_put_members(target, META "cluster_", of_cluster, cluster);
    aws_put_tags(target, META "cluster_tag_", js_at(cluster, "TagList.Tag"));
    aws_put_members(target, META "instance_", of_instance, instance);
    aws_put_tags(target, META "instance_tag_", js_at(instance, "TagList.Tag"));

    for (size_t k = 0; k < js_count(members); k++)
        if (str_eq(js_str(js_item(members, k), "DBInstanceIdentifier"),
                   js_str(instance, "DBInstanceIdentifier")))
            sd_label_put(target, META "instance_is_cluster_writer",
                         js_str(js_item(members, k), "IsClusterWriter"));
    if (address.n)
        sd_label_put_address(target, address, refresh->mechanism->config->port);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct aws_clusters rds = { "rds", query_of_clusters, query_of_instances,
                                             put_instance };
    return aws_refresh_clusters(refresh, &rds, err);
}

const struct discovery_kind rds_kind = {
    PROVIDER_BIND(struct aws_config, fields, "rds_sd_configs", aws_check_clusters),
    .name = "rds",
    .refresh = refresh_round,
};
