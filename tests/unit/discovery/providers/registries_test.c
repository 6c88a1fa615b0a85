/* Tests the providers for service registries. The expected targets are those that Prometheus 3.14
 * produces from the same responses. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

/* Only "shop" has the tag "web", so "db" is never requested. An instance uses its service
 * address if it has one, and otherwise the address of its node. */
static void consul_sd_watches_the_services_that_have_the_tags(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &consul_kind, "{server: 'r:1', tags: [web], node_meta: {rack: a}}");
    sd_fixture_start(&fixture);
    sd_fixture_respond(&fixture, sd_fixture_pop_request(&fixture, "http://r:1/v1/agent/self"), 200,
                       "X-Consul-Index", "5", str_c(JSON({ "Config" : { "Datacenter" : "dc1" } })));
    sd_fixture_respond(&fixture, sd_fixture_pop_request(&fixture, "http://r:1/v1/catalog/services"),
                       200, "X-Consul-Index", "5",
                       str_c(JSON({ "shop" : ["web"], "db" : ["sql"] })));
    sd_fixture_respond(
        &fixture, sd_fixture_pop_request(&fixture, "http://r:1/v1/health/service/shop"), 200,
        "X-Consul-Index", "5", str_c(JSON([
            {
                "Node" : {
                    "Node" : "n",
                    "Address" : "10.0.0.1",
                    "Meta" : { "rack" : "a" },
                    "TaggedAddresses" : { "wan" : "192.0.2.1" }
                },
                "Service" : {
                    "ID" : "s1",
                    "Service" : "shop",
                    "Port" : 80,
                    "Tags" : [ "web", "x" ],
                    "Meta" : { "v" : "1" }
                },
                "Checks" : [ { "Status" : "warning" }, { "Status" : "passing" } ]
            },
            {
                "Node" : { "Address" : "10.0.0.2" },
                "Service" : { "Address" : "fd00::2", "Port" : 81, "Tags" : ["web"] },
                "Checks" : [ { "CheckID" : "_node_maintenance", "Status" : "critical" } ]
            }
        ])));
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.1:80\", "
                        "__meta_consul_address=\"10.0.0.1\", "
                        "__meta_consul_dc=\"dc1\", "
                        "__meta_consul_health=\"warning\", "
                        "__meta_consul_metadata_rack=\"a\", "
                        "__meta_consul_node=\"n\", "
                        "__meta_consul_service=\"shop\", "
                        "__meta_consul_service_id=\"s1\", "
                        "__meta_consul_service_metadata_v=\"1\", "
                        "__meta_consul_service_port=\"80\", "
                        "__meta_consul_tagged_address_wan=\"192.0.2.1\", "
                        "__meta_consul_tags=\",web,x,\"}\n"
                        "{__address__=\"[fd00::2]:81\", "
                        "__meta_consul_address=\"10.0.0.2\", "
                        "__meta_consul_dc=\"dc1\", "
                        "__meta_consul_health=\"maintenance\", "
                        "__meta_consul_service=\"shop\", "
                        "__meta_consul_service_address=\"fd00::2\", "
                        "__meta_consul_service_port=\"81\", "
                        "__meta_consul_tags=\",web,\"}\n");
    assert_null(fixture.mechanism->requests);

    /* A response with an unchanged index keeps the targets. */
    sd_fixture_wake(&fixture);
    sd_fixture_respond(
        &fixture,
        sd_fixture_pop_request(
            &fixture, "/v1/health/service/shop?stale=&index=5&node-meta=rack%3Aa&tag=web&wait="),
        200, "X-Consul-Index", "5", STR_EMPTY);
    assert_string_not_equal(sd_fixture_targets(&fixture), "");

    /* The service disappears from the catalog, which removes its targets. */
    sd_fixture_respond(&fixture,
                       sd_fixture_pop_request(&fixture, "/v1/catalog/services?stale=&index=5&"),
                       200, "X-Consul-Index", "6", STR("{}"));
    assert_string_equal(sd_fixture_targets(&fixture), "");
    sd_fixture_end(&fixture);
}

static void consul_sd_ignores_an_empty_service_name(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &consul_kind,
                     "{server: 'r:1', datacenter: dc1, services: ['', shop]}");
    sd_fixture_start(&fixture);

    sd_fixture_respond(&fixture,
                       sd_fixture_pop_request(&fixture, "http://r:1/v1/health/service/shop"), 200,
                       "X-Consul-Index", "5", STR("[]"));
    assert_null(fixture.mechanism->requests);
    sd_fixture_end(&fixture);
}

static void nomad_sd_requests_each_service(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &nomad_kind, "{server: 'http://r:1'}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(
        &fixture, "http://r:1/v1/services",
        JSON([ { "Namespace" : "default", "Services" : [ { "ServiceName" : "shop" } ] } ]));
    sd_fixture_reply(&fixture, "http://r:1/v1/service/shop", JSON([ {
        "ID" : "s1",
        "ServiceName" : "shop",
        "Namespace" : "default",
        "NodeID" : "n",
        "Datacenter" : "dc1",
        "Address" : "10.0.0.1",
        "Port" : 80,
        "Tags" : [ "a", "b" ]
    } ]));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"10.0.0.1:80\", "
                                                      "__meta_nomad_address=\"10.0.0.1\", "
                                                      "__meta_nomad_dc=\"dc1\", "
                                                      "__meta_nomad_namespace=\"default\", "
                                                      "__meta_nomad_node_id=\"n\", "
                                                      "__meta_nomad_service=\"shop\", "
                                                      "__meta_nomad_service_address=\"10.0.0.1\", "
                                                      "__meta_nomad_service_id=\"s1\", "
                                                      "__meta_nomad_service_port=\"80\", "
                                                      "__meta_nomad_tags=\",a,b,\"}\n");
    sd_fixture_end(&fixture);
}

static void eureka_sd_has_a_target_for_each_instance(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &eureka_kind, "{server: 'http://r:1/eureka'}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "http://r:1/eureka/apps",
                     "<applications><application><name>SHOP</name><instance><instanceId>s1</"
                     "instanceId><hostName>h</hostName>"
                     "<ipAddr>10.0.0.1</ipAddr><status>UP</status><port "
                     "enabled='true'>8080</port><securePort enabled='false'>443</securePort>"
                     "<dataCenterInfo><name>Own</name><metadata><zone>a</zone></metadata></"
                     "dataCenterInfo><metadata><v.x>1</v.x></metadata>"
                     "</instance></application></applications>");
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"h:8080\", "
                        "__meta_eureka_app_instance_country_id=\"0\", "
                        "__meta_eureka_app_instance_datacenterinfo_metadata_zone=\"a\", "
                        "__meta_eureka_app_instance_datacenterinfo_name=\"Own\", "
                        "__meta_eureka_app_instance_hostname=\"h\", "
                        "__meta_eureka_app_instance_id=\"s1\", "
                        "__meta_eureka_app_instance_ip_addr=\"10.0.0.1\", "
                        "__meta_eureka_app_instance_metadata_v_x=\"1\", "
                        "__meta_eureka_app_instance_port=\"8080\", "
                        "__meta_eureka_app_instance_port_enabled=\"true\", "
                        "__meta_eureka_app_instance_secure_port=\"443\", "
                        "__meta_eureka_app_instance_secure_port_enabled=\"false\", "
                        "__meta_eureka_app_instance_status=\"UP\", "
                        "__meta_eureka_app_name=\"SHOP\", "
                        "instance=\"s1\"}\n");
    sd_fixture_end(&fixture);
}

/* /mapped has host port 0 and uses the port assigned to its task. /inside is on a container
 * network and uses the container's address and port. /plain has only the task's port. */
static void marathon_sd_reads_ports_from_three_locations(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &marathon_kind, "{servers: ['http://r:1']}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "http://r:1/v2/apps", JSON({
        "apps" : [
            {
                "id" : "/mapped",
                "labels" : { "k" : "v" },
                "tasks" : [ { "id" : "t1", "host" : "h", "ports" : [31000] } ],
                "container" : {
                    "docker" : { "image" : "i" },
                    "portMappings" :
                        [ { "containerPort" : 80, "hostPort" : 0, "labels" : { "p" : "q" } } ]
                }
            },
            {
                "id" : "/inside",
                "networks" : [ { "mode" : "container" } ],
                "container" : { "portMappings" : [ { "containerPort" : 81 } ] },
                "tasks" : [
                    { "id" : "t2", "host" : "h", "ipAddresses" : [ { "ipAddress" :
                                                                         "10.0.0.2" } ] }
                ]
            },
            { "id" : "/plain", "tasks" : [ { "id" : "t3", "host" : "h", "ports" : [82] } ] }
        ]
    }));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"10.0.0.2:81\", "
                                                      "__meta_marathon_app=\"/inside\", "
                                                      "__meta_marathon_port_index=\"0\", "
                                                      "__meta_marathon_task=\"t2\"}\n"
                                                      "{__address__=\"h:31000\", "
                                                      "__meta_marathon_app=\"/mapped\", "
                                                      "__meta_marathon_app_label_k=\"v\", "
                                                      "__meta_marathon_image=\"i\", "
                                                      "__meta_marathon_port_index=\"0\", "
                                                      "__meta_marathon_port_mapping_label_p=\"q\", "
                                                      "__meta_marathon_task=\"t1\"}\n"
                                                      "{__address__=\"h:82\", "
                                                      "__meta_marathon_app=\"/plain\", "
                                                      "__meta_marathon_port_index=\"0\", "
                                                      "__meta_marathon_task=\"t3\"}\n");
    sd_fixture_end(&fixture);
}

static void puppetdb_sd_includes_parameters_when_enabled(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &puppetdb_kind,
                     "{url: 'http://r:1', query: 'resources {}', include_parameters: true}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "http://r:1/pdb/query/v4", JSON([ {
        "certname" : "h",
        "resource" : "r",
        "type" : "Class",
        "title" : "Shop",
        "exported" : false,
        "tags" : [ "a", "b" ],
        "file" : "f.pp",
        "environment" : "e",
        "parameters" :
            { "s" : "x", "on" : true, "n" : 1.5, "list" : [ "y", "z" ], "map" : { "k" : "v" } }
    } ]));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"h:80\", "
                                                      "__meta_puppetdb_certname=\"h\", "
                                                      "__meta_puppetdb_environment=\"e\", "
                                                      "__meta_puppetdb_exported=\"false\", "
                                                      "__meta_puppetdb_file=\"f.pp\", "
                                                      "__meta_puppetdb_parameter_list=\"y,z\", "
                                                      "__meta_puppetdb_parameter_map_k=\"v\", "
                                                      "__meta_puppetdb_parameter_n=\"1.5\", "
                                                      "__meta_puppetdb_parameter_on=\"true\", "
                                                      "__meta_puppetdb_parameter_s=\"x\", "
                                                      "__meta_puppetdb_query=\"resources {}\", "
                                                      "__meta_puppetdb_resource=\"r\", "
                                                      "__meta_puppetdb_tags=\",a,b,\", "
                                                      "__meta_puppetdb_title=\"Shop\", "
                                                      "__meta_puppetdb_type=\"Class\"}\n");
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(consul_sd_watches_the_services_that_have_the_tags),
        cmocka_unit_test(consul_sd_ignores_an_empty_service_name),
        cmocka_unit_test(nomad_sd_requests_each_service),
        cmocka_unit_test(eureka_sd_has_a_target_for_each_instance),
        cmocka_unit_test(marathon_sd_reads_ports_from_three_locations),
        cmocka_unit_test(puppetdb_sd_includes_parameters_when_enabled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
