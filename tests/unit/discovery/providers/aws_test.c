/* Tests the requests of the AWS providers in their three protocols, and the targets built from the
 * responses. */
#include "discovery/providers/registry.h"
#include "lib/assert_values.h"
#include "unit/discovery/mechanism_fixture.h"

#define KEYS "region: r, access_key: k, secret_key: s"

static struct str header(const struct sd_request *request, const char *name)
{
    for (size_t i = 0; i < request->headers_count; i++)
        if (str_eq_nocase(request->headers[i].name, str_c(name)))
            return request->headers[i].value;
    return STR_EMPTY;
}

/* Responds to the next request whose body contains the text. All requests have the same URL. */
static void reply(struct sd_fixture *fixture, const char *url, const char *body,
                  const char *response)
{
    for (struct sd_request **at = &fixture->mechanism->requests; *at; at = &(*at)->next) {
        struct sd_request *request = *at;
        if (!str_contains(request->url, str_c(url)) || !str_contains(request->body, str_c(body)))
            continue;
        *at = request->next;
        request->next = NULL;
        assert_starts(header(request, "Authorization"), "AWS4-HMAC-SHA256 Credential=k/");
        sd_fixture_respond(fixture, request, 200, NULL, NULL, str_c(response));
        return;
    }
    fail_msg("nothing asked %s for %s", url, body);
}

/* The first page has only a token for the second. Of the two instances there, "off" has no
 * address and is skipped. The zone ID comes from the first response. */
static void ec2_sd_lists_instances_with_an_address_page_by_page(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &ec2_kind, "{" KEYS "}");
    sd_fixture_start(&fixture);
    reply(&fixture, "https://ec2.r.amazonaws.com/", "DescribeAvailabilityZones",
          "<r><availabilityZoneInfo><item><zoneName>ra</zoneName><zoneId>z1</zoneId></item></"
          "availabilityZoneInfo></r>");
    reply(&fixture, "ec2", "DescribeInstances", "<r><nextToken>t</nextToken></r>");
    reply(&fixture, "ec2", "NextToken=t",
          "<r><reservationSet><item><ownerId>o</ownerId><instancesSet><item><instanceId>off</"
          "instanceId></item><item><instanceId>i</instanceId>"
          "<privateIpAddress>10.0.0.1</privateIpAddress><placement><availabilityZone>ra</"
          "availabilityZone></placement>"
          "<tagSet><item><key>a-b</key><value>c</value></item></tagSet></item></instancesSet></"
          "item></reservationSet></r>");
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"10.0.0.1:80\", "
                                                      "__meta_ec2_availability_zone=\"ra\", "
                                                      "__meta_ec2_availability_zone_id=\"z1\", "
                                                      "__meta_ec2_instance_id=\"i\", "
                                                      "__meta_ec2_owner_id=\"o\", "
                                                      "__meta_ec2_private_ip=\"10.0.0.1\", "
                                                      "__meta_ec2_region=\"r\", "
                                                      "__meta_ec2_tag_a_b=\"c\"}\n");
    sd_fixture_end(&fixture);
}

static void lightsail_sd_uses_json_protocol(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &lightsail_kind, "{" KEYS "}");
    sd_fixture_start(&fixture);
    struct sd_request *request =
        sd_fixture_pop_request(&fixture, "https://lightsail.r.amazonaws.com/");
    assert_str(request->body, "{}");
    assert_str(header(request, "X-Amz-Target"), "Lightsail_20161128.GetInstances");

    sd_fixture_respond_text(&fixture, request, 200, JSON({
        "instances" : [
            {
                "name" : "a",
                "privateIpAddress" : "10.0.0.1",
                "ipv6Addresses" : ["fd::1"],
                "tags" : [ { "key" : "x", "value" : "y" }, { "key" : "z" } ]
            },
            { "name" : "off" }
        ],
        "nextPageToken" : "t"
    }));
    reply(&fixture, "lightsail", "{\"pageToken\":\"t\"}", "{\"instances\":[]}");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.1:80\", "
                        "__meta_lightsail_instance_name=\"a\", "
                        "__meta_lightsail_ipv6_addresses=\",fd::1,\", "
                        "__meta_lightsail_private_ip=\"10.0.0.1\", "
                        "__meta_lightsail_region=\"r\", "
                        "__meta_lightsail_tag_x=\"y\"}\n");
    sd_fixture_end(&fixture);
}

/* The provider lists the clusters and then the nodes of each. The broker and the controller
 * become targets, and the empty node does not. */
static void aws_msk_sd_uses_rest_paths(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &msk_kind, "{" KEYS ", port: 11001}");
    sd_fixture_start(&fixture);
    reply(&fixture,
          "https://kafka.r.amazonaws.com/api/v2/"
          "clusters?clusterTypeFilter=PROVISIONED&maxResults=100",
          "",
          "{\"clusterInfoList\":[{\"clusterArn\":\"arn:x/"
          "c\",\"clusterName\":\"c\",\"tags\":{\"a\":\"b\"},"
          "\"provisioned\":{\"openMonitoring\":{\"prometheus\":{\"nodeExporter\":{"
          "\"enabledInBroker\":true}}}}}]}");
    reply(&fixture, "/v1/clusters/arn:x%2Fc/nodes?maxResults=100", "",
          "{\"nodeInfoList\":[{\"brokerNodeInfo\":{\"brokerId\":1.0,\"endpoints\":[\"b-1.x\"]}},{"
          "\"controllerNodeInfo\":{\"endpoints\":[\"c-1.x\"]}},{}]}");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"b-1.x:11001\", "
                        "__meta_msk_broker_endpoint_index=\"0\", "
                        "__meta_msk_broker_id=\"1\", "
                        "__meta_msk_broker_node_exporter_enabled=\"true\", "
                        "__meta_msk_cluster_arn=\"arn:x/c\", "
                        "__meta_msk_cluster_name=\"c\", "
                        "__meta_msk_cluster_tag_a=\"b\", "
                        "__meta_msk_node_type=\"BROKER\"}\n"
                        "{__address__=\"c-1.x:11001\", "
                        "__meta_msk_cluster_arn=\"arn:x/c\", "
                        "__meta_msk_cluster_name=\"c\", "
                        "__meta_msk_cluster_tag_a=\"b\", "
                        "__meta_msk_controller_endpoint_index=\"0\", "
                        "__meta_msk_node_type=\"CONTROLLER\"}\n");
    sd_fixture_end(&fixture);
}

/* The provider lists the clusters, then their instances with the configured filter. The target
 * has the labels of both and uses the default port 80, not the database port. */
static void aws_rds_sd_sends_forms_and_parses_xml(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &rds_kind, "{" KEYS ", filters: [{name: engine, values: [mysql]}]}");
    sd_fixture_start(&fixture);
    reply(&fixture, "https://rds.r.amazonaws.com/",
          "Action=DescribeDBClusters&Version=2014-10-31&MaxRecords=100",
          "<DescribeDBClustersResponse><DescribeDBClustersResult><DBClusters><DBCluster><"
          "DBClusterArn>arn</DBClusterArn><MultiAZ>false</MultiAZ>"
          "<ClusterCreateTime>2024-01-02T03:04:05.678Z</"
          "ClusterCreateTime><DBClusterMembers><DBClusterMember><DBInstanceIdentifier>i"
          "</DBInstanceIdentifier><IsClusterWriter>true</IsClusterWriter></DBClusterMember></"
          "DBClusterMembers></DBCluster></DBClusters>"
          "</DescribeDBClustersResult></DescribeDBClustersResponse>");
    reply(&fixture, "rds",
          "&Filters.Filter.1.Name=db-cluster-id&Filters.Filter.1.Values.Value.1=arn&Filters.Filter."
          "2.Name=engine&Filters.Filter.2.Values.Value.1=mysql",
          "<X><DescribeDBInstancesResult><DBInstances><DBInstance><DBInstanceIdentifier>i</"
          "DBInstanceIdentifier><DBName>d</DBName>"
          "<Endpoint><Address>db.x</Address><Port>3306</Port></Endpoint><TagList><Tag><Key>a</"
          "Key><Value>b</Value></Tag><Tag><Key>c</Key>"
          "<Value>d</Value></Tag></TagList></DBInstance></DBInstances></"
          "DescribeDBInstancesResult></X>");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"db.x:80\", "
                        "__meta_rds_cluster_arn=\"arn\", "
                        "__meta_rds_cluster_cluster_create_time=\"2024-01-02T03:04:05Z\", "
                        "__meta_rds_cluster_multi_az=\"false\", "
                        "__meta_rds_instance_db_name=\"d\", "
                        "__meta_rds_instance_endpoint_address=\"db.x\", "
                        "__meta_rds_instance_endpoint_port=\"3306\", "
                        "__meta_rds_instance_identifier=\"i\", "
                        "__meta_rds_instance_is_cluster_writer=\"true\", "
                        "__meta_rds_instance_tag_a=\"b\", "
                        "__meta_rds_instance_tag_c=\"d\"}\n");
    sd_fixture_end(&fixture);
}

static void elasticache_sd_finds_nodes_and_serverless_caches(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &elasticache_kind,
                     "{" KEYS ", clusters: ['arn:aws:elasticache:r:1:replicationgroup:g']}");
    sd_fixture_start(&fixture);
    reply(&fixture, "https://elasticache.r.amazonaws.com/",
          "Action=DescribeCacheClusters&Version=2015-02-02&MaxRecords=100&ShowCacheNodeInfo=true&"
          "CacheClusterId=g",
          "<X><DescribeCacheClustersResult><CacheClusters><CacheCluster><ARN>c</"
          "ARN><CacheNodes><CacheNode><CacheNodeId>0001</CacheNodeId>"
          "<Endpoint><Address>n.x</Address><Port>6379</Port></Endpoint></CacheNode></"
          "CacheNodes><SecurityGroups><member><SecurityGroupId>sg"
          "</SecurityGroupId></member></SecurityGroups></CacheCluster></CacheClusters></"
          "DescribeCacheClustersResult></X>");
    reply(&fixture, "elasticache",
          "Action=DescribeServerlessCaches&Version=2015-02-02&MaxResults=50",
          "<X><DescribeServerlessCachesResult><ServerlessCaches><member><ARN>s</"
          "ARN><Endpoint><Address>s.x</Address><Port>6380</Port></Endpoint>"
          "<SubnetIds><SubnetId>n1</SubnetId><SubnetId>n2</SubnetId></SubnetIds></member></"
          "ServerlessCaches></DescribeServerlessCachesResult></X>");
    reply(&fixture, "elasticache", "Action=ListTagsForResource&Version=2015-02-02&ResourceName=s",
          "<X><ListTagsForResourceResult><TagList><Tag><Key>a</Key><Value>b</Value></Tag></"
          "TagList></ListTagsForResourceResult></X>");
    reply(&fixture, "elasticache", "ResourceName=c",
          "<X><ListTagsForResourceResult><TagList/></ListTagsForResourceResult></X>");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"n.x:6379\", "
                        "__meta_elasticache_cache_cluster_arn=\"c\", "
                        "__meta_elasticache_cache_cluster_node_endpoint_address=\"n.x\", "
                        "__meta_elasticache_cache_cluster_node_endpoint_port=\"6379\", "
                        "__meta_elasticache_cache_cluster_node_id=\"0001\", "
                        "__meta_elasticache_cache_cluster_security_group_membership_id_0=\"sg\", "
                        "__meta_elasticache_deployment_option=\"node\"}\n"
                        "{__address__=\"s.x:6380\", "
                        "__meta_elasticache_deployment_option=\"serverless\", "
                        "__meta_elasticache_serverless_cache_arn=\"s\", "
                        "__meta_elasticache_serverless_cache_endpoint_address=\"s.x\", "
                        "__meta_elasticache_serverless_cache_endpoint_port=\"6380\", "
                        "__meta_elasticache_serverless_cache_subnet_id_0=\"n1\", "
                        "__meta_elasticache_serverless_cache_subnet_id_1=\"n2\", "
                        "__meta_elasticache_serverless_cache_tag_a=\"b\"}\n");
    sd_fixture_end(&fixture);
}

/* Task T1 belongs to the service "web" and has its own network interface, 10.0.0.1. T2 has none
 * and uses the address of its EC2 host, 10.0.0.2. This test also covers the delegation from
 * aws_sd. */
static void ecs_sd_task_uses_own_interface_or_host_address(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &aws_kind, "{role: ecs, " KEYS "}");
    sd_fixture_start(&fixture);
    reply(&fixture, "https://ecs.r.amazonaws.com/", "{\"maxResults\":100}",
          "{\"clusterArns\":[\"C\"]}");
    reply(&fixture, "ecs", "{\"clusters\":[\"C\"],\"include\":[\"TAGS\"]}",
          "{\"clusters\":[{\"clusterArn\":\"C\",\"clusterName\":\"c\",\"tags\":[{\"key\":\"a\","
          "\"value\":\"b\"}]}]}");

    /* ListServices and ListTasks may be requested in either order. */
    struct sd_request *list = sd_fixture_pop_request(&fixture, "ecs"),
                      *other = sd_fixture_pop_request(&fixture, "ecs");
    bool services_first = str_ends(header(list, "X-Amz-Target"), STR("ListServices"));
    sd_fixture_respond_text(&fixture, services_first ? list : other, 200,
                            JSON({ "serviceArns" : ["S"] }));
    sd_fixture_respond_text(&fixture, services_first ? other : list, 200,
                            JSON({ "taskArns" : [ "T1", "T2" ] }));
    reply(&fixture, "ecs", "{\"cluster\":\"C\",\"services\":[\"S\"],\"include\":[\"TAGS\"]}",
          "{\"services\":[{\"clusterArn\":\"C\",\"serviceArn\":\"S\",\"serviceName\":\"web\","
          "\"status\":\"ACTIVE\"}]}");
    reply(&fixture, "ecs", "{\"cluster\":\"C\",\"tasks\":[\"T1\",\"T2\"],\"include\":[\"TAGS\"]}",
          "{\"tasks\":[{\"clusterArn\":\"C\",\"taskArn\":\"T1\",\"group\":\"service:web\","
          "\"attachments\":[{\"type\":\"ElasticNetworkInterface\",\"details\":["
          "{\"name\":\"networkInterfaceId\",\"value\":\"eni\"},{\"name\":\"privateIPv4Address\","
          "\"value\":\"10.0.0.1\"}]}]},"
          "{\"clusterArn\":\"C\",\"taskArn\":\"T2\",\"group\":\"family:job\","
          "\"containerInstanceArn\":\"H\"}]}");
    reply(&fixture, "ecs", "{\"cluster\":\"C\",\"containerInstances\":[\"H\"]}",
          "{\"containerInstances\":[{\"containerInstanceArn\":\"H\",\"ec2InstanceId\":\"i-1\"}]}");
    reply(&fixture, "https://ec2.r.amazonaws.com/",
          "Action=DescribeNetworkInterfaces&Version=2016-11-15&NetworkInterfaceId.1=eni",
          "<X><networkInterfaceSet><item><networkInterfaceId>eni</"
          "networkInterfaceId><association><publicIp>1.1.1.1</publicIp></association></item>"
          "</networkInterfaceSet></X>");
    reply(&fixture, "ec2", "Action=DescribeInstances&Version=2016-11-15&InstanceId.1=i-1",
          "<X><reservationSet><item><instancesSet><item><instanceId>i-1</"
          "instanceId><privateIpAddress>10.0.0.2</privateIpAddress></item></instancesSet>"
          "</item></reservationSet></X>");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.1:80\", "
                        "__meta_ecs_cluster=\"c\", "
                        "__meta_ecs_cluster_arn=\"C\", "
                        "__meta_ecs_ip_address=\"10.0.0.1\", "
                        "__meta_ecs_network_mode=\"awsvpc\", "
                        "__meta_ecs_public_ip=\"1.1.1.1\", "
                        "__meta_ecs_region=\"r\", "
                        "__meta_ecs_service=\"web\", "
                        "__meta_ecs_service_arn=\"S\", "
                        "__meta_ecs_service_status=\"ACTIVE\", "
                        "__meta_ecs_tag_cluster_a=\"b\", "
                        "__meta_ecs_task_arn=\"T1\", "
                        "__meta_ecs_task_group=\"service:web\"}\n"
                        "{__address__=\"10.0.0.2:80\", "
                        "__meta_ecs_cluster=\"c\", "
                        "__meta_ecs_cluster_arn=\"C\", "
                        "__meta_ecs_container_instance_arn=\"H\", "
                        "__meta_ecs_ec2_instance_id=\"i-1\", "
                        "__meta_ecs_ec2_instance_private_ip=\"10.0.0.2\", "
                        "__meta_ecs_ip_address=\"10.0.0.2\", "
                        "__meta_ecs_network_mode=\"bridge\", "
                        "__meta_ecs_region=\"r\", "
                        "__meta_ecs_tag_cluster_a=\"b\", "
                        "__meta_ecs_task_arn=\"T2\", "
                        "__meta_ecs_task_group=\"family:job\"}\n");
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ec2_sd_lists_instances_with_an_address_page_by_page),
        cmocka_unit_test(lightsail_sd_uses_json_protocol),
        cmocka_unit_test(aws_msk_sd_uses_rest_paths),
        cmocka_unit_test(aws_rds_sd_sends_forms_and_parses_xml),
        cmocka_unit_test(elasticache_sd_finds_nodes_and_serverless_caches),
        cmocka_unit_test(ecs_sd_task_uses_own_interface_or_host_address),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
