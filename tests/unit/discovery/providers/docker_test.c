/* Tests docker_sd and dockerswarm_sd. The expected targets are those that Prometheus 3.14 produces
 * from the same responses. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static const char containers[] = JSON([
    {
        "Id" : "a",
        "Names" : ["/web"],
        "Image" : "i",
        "ImageID" : "sha",
        "Labels" : { "x.y" : "z" },
        "HostConfig" : { "NetworkMode" : "bridge" },
        "Ports" : [
            { "Type" : "udp", "PrivatePort" : 53 },
            { "Type" : "tcp", "PrivatePort" : 8080, "PublicPort" : 18080, "IP" : "0.0.0.0" }
        ],
        "NetworkSettings" : {
            "Networks" : {
                "second" : { "IPAddress" : "10.1.0.2" },
                "first" : { "NetworkID" : "n", "IPAddress" : "10.0.0.2" }
            }
        }
    },
    {
        "Id" : "b",
        "Names" : ["/beside"],
        "HostConfig" : { "NetworkMode" : "container:a" },
        "NetworkSettings" : {}
    },
    {
        "Id" : "c",
        "Names" : ["/bare"],
        "HostConfig" : { "NetworkMode" : "host" },
        "NetworkSettings" : { "Networks" : { "host" : {} } }
    },
    {
        "Id" : "nameless",
        "NetworkSettings" : { "Networks" : { "first" : { "IPAddress" : "10.0.0.9" } } }
    }
]);
static const char networks[] = JSON([ {
    "Id" : "n",
    "Name" : "first",
    "Scope" : "local",
    "Internal" : true,
    "Ingress" : false,
    "Labels" : { "k" : "v" }
} ]);
static const char nodes[] = JSON([ {
    "ID" : "m",
    "Spec" : { "Role" : "manager", "Availability" : "active" },
    "Status" : { "State" : "ready", "Addr" : "192.0.2.1" },
    "Description" : { "Hostname" : "h", "Engine" : { "EngineVersion" : "28" } },
    "ManagerStatus" : { "Leader" : true, "Reachability" : "reachable", "Addr" : "192.0.2.1:2377" }
} ]);
static const char services[] = JSON([
    {
        "ID" : "s",
        "Spec" : {
            "Name" : "web",
            "Mode" : { "Global" : {} },
            "TaskTemplate" : { "ContainerSpec" : { "Image" : "i" } }
        },
        "Endpoint" : {
            "VirtualIPs" : [ { "Addr" : "10.0.0.5/24" } ],
            "Ports" : [
                { "Protocol" : "udp", "PublishedPort" : 53 },
                { "Protocol" : "tcp", "PublishedPort" : 90, "PublishMode" : "ingress" }
            ]
        }
    },
    {
        "ID" : "t",
        "Spec" : { "Mode" : { "Replicated" : {} }, "TaskTemplate" : { "ContainerSpec" : {} } },
        "Endpoint" : { "VirtualIPs" : [ { "Addr" : "10.0.0.6/24" } ] }
    }
]);
static const char tasks[] = JSON([ {
    "ID" : "j",
    "ServiceID" : "s",
    "NodeID" : "m",
    "Slot" : 2,
    "DesiredState" : "running",
    "Status" : {
        "State" : "starting",
        "PortStatus" :
            { "Ports" : [ { "Protocol" : "tcp", "PublishedPort" : 91, "PublishMode" : "host" } ] }
    },
    "NetworksAttachments" : [ { "Network" : { "ID" : "n" }, "Addresses" : ["10.0.0.7/24"] } ]
} ]);

/* Starts the provider and answers its version negotiation with API version 1.45. */
static void begin(struct sd_fixture *fixture, const struct discovery_kind *kind, const char *config)
{
    sd_fixture_begin(fixture, kind, config);
    sd_fixture_start(fixture);
    sd_fixture_respond(fixture, sd_fixture_pop_request(fixture, "http://d:2375/_ping"), 200,
                       "Api-Version", "1.45", STR("OK"));
}

/* In `containers`, a has one TCP port and the networks "first" (10.0.0.2) and "second". b shares
 * the network of a and has no ports, so it gets the default port 80. c uses the host network. A
 * fourth container has no name and is skipped. */
static void docker_containers_are_targets_in_their_first_network(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture, &docker_kind, "{host: 'tcp://d:2375'}");
    sd_fixture_reply(&fixture, "/v1.45/containers/json", containers);
    sd_fixture_reply(&fixture, "/v1.45/networks", networks);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.2:80\", "
                        "__meta_docker_container_id=\"b\", "
                        "__meta_docker_container_name=\"/beside\", "
                        "__meta_docker_container_network_mode=\"container:a\", "
                        "__meta_docker_network_id=\"n\", "
                        "__meta_docker_network_ingress=\"false\", "
                        "__meta_docker_network_internal=\"true\", "
                        "__meta_docker_network_ip=\"10.0.0.2\", "
                        "__meta_docker_network_label_k=\"v\", "
                        "__meta_docker_network_name=\"first\", "
                        "__meta_docker_network_scope=\"local\"}\n"
                        "{__address__=\"10.0.0.2:8080\", "
                        "__meta_docker_container_id=\"a\", "
                        "__meta_docker_container_image=\"i\", "
                        "__meta_docker_container_image_id=\"sha\", "
                        "__meta_docker_container_label_x_y=\"z\", "
                        "__meta_docker_container_name=\"/web\", "
                        "__meta_docker_container_network_mode=\"bridge\", "
                        "__meta_docker_network_id=\"n\", "
                        "__meta_docker_network_ingress=\"false\", "
                        "__meta_docker_network_internal=\"true\", "
                        "__meta_docker_network_ip=\"10.0.0.2\", "
                        "__meta_docker_network_label_k=\"v\", "
                        "__meta_docker_network_name=\"first\", "
                        "__meta_docker_network_scope=\"local\", "
                        "__meta_docker_port_private=\"8080\", "
                        "__meta_docker_port_public=\"18080\", "
                        "__meta_docker_port_public_ip=\"0.0.0.0\"}\n"
                        "{__address__=\"localhost\", "
                        "__meta_docker_container_id=\"c\", "
                        "__meta_docker_container_name=\"/bare\", "
                        "__meta_docker_container_network_mode=\"host\"}\n");
    sd_fixture_end(&fixture);
}

/* `nodes` has one manager, at 192.0.2.1. The port is the default, 80. */
static void dockerswarm_nodes_are_targets_at_the_configured_port(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture, &dockerswarm_kind, "{host: 'http://d:2375/', role: nodes}");
    sd_fixture_reply(&fixture, "/v1.45/nodes", nodes);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"192.0.2.1:80\", "
                        "__meta_dockerswarm_node_address=\"192.0.2.1\", "
                        "__meta_dockerswarm_node_availability=\"active\", "
                        "__meta_dockerswarm_node_engine_version=\"28\", "
                        "__meta_dockerswarm_node_hostname=\"h\", "
                        "__meta_dockerswarm_node_id=\"m\", "
                        "__meta_dockerswarm_node_manager_address=\"192.0.2.1:2377\", "
                        "__meta_dockerswarm_node_manager_leader=\"true\", "
                        "__meta_dockerswarm_node_manager_reachability=\"reachable\", "
                        "__meta_dockerswarm_node_role=\"manager\", "
                        "__meta_dockerswarm_node_status=\"ready\"}\n");
    sd_fixture_end(&fixture);
}

/* In `services`, s publishes TCP port 90 and a UDP port, which is ignored. t publishes no port
 * and gets the default, 80. */
static void dockerswarm_services_are_targets_at_their_tcp_ports(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture, &dockerswarm_kind, "{host: 'http://d:2375/', role: services}");
    sd_fixture_reply(&fixture, "/v1.45/services", services);
    sd_fixture_reply(&fixture, "/v1.45/networks", networks);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.5:90\", "
                        "__meta_dockerswarm_service_endpoint_port_publish_mode=\"ingress\", "
                        "__meta_dockerswarm_service_id=\"s\", "
                        "__meta_dockerswarm_service_mode=\"global\", "
                        "__meta_dockerswarm_service_name=\"web\", "
                        "__meta_dockerswarm_service_task_container_image=\"i\"}\n"
                        "{__address__=\"10.0.0.6:80\", "
                        "__meta_dockerswarm_service_id=\"t\", "
                        "__meta_dockerswarm_service_mode=\"replicated\"}\n");
    sd_fixture_end(&fixture);
}

/* Task j of service s runs on node m (192.0.2.1), where it publishes port 91. It also has the
 * address 10.0.0.7 in network n, which is combined with the service's port 90. */
static void dockerswarm_tasks_are_targets_on_their_node_and_networks(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture, &dockerswarm_kind, "{host: 'http://d:2375/', role: tasks}");
    sd_fixture_reply(&fixture, "/v1.45/tasks", tasks);
    sd_fixture_reply(&fixture, "/v1.45/networks", networks);
    sd_fixture_reply(&fixture, "/v1.45/services", services);
    sd_fixture_reply(&fixture, "/v1.45/nodes", nodes);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"10.0.0.7:90\", "
                        "__meta_dockerswarm_network_id=\"n\", "
                        "__meta_dockerswarm_network_ingress=\"false\", "
                        "__meta_dockerswarm_network_internal=\"true\", "
                        "__meta_dockerswarm_network_label_k=\"v\", "
                        "__meta_dockerswarm_network_name=\"first\", "
                        "__meta_dockerswarm_network_scope=\"local\", "
                        "__meta_dockerswarm_node_address=\"192.0.2.1\", "
                        "__meta_dockerswarm_node_availability=\"active\", "
                        "__meta_dockerswarm_node_hostname=\"h\", "
                        "__meta_dockerswarm_node_id=\"m\", "
                        "__meta_dockerswarm_node_role=\"manager\", "
                        "__meta_dockerswarm_node_status=\"ready\", "
                        "__meta_dockerswarm_service_id=\"s\", "
                        "__meta_dockerswarm_service_mode=\"global\", "
                        "__meta_dockerswarm_service_name=\"web\", "
                        "__meta_dockerswarm_task_desired_state=\"running\", "
                        "__meta_dockerswarm_task_id=\"j\", "
                        "__meta_dockerswarm_task_port_publish_mode=\"ingress\", "
                        "__meta_dockerswarm_task_slot=\"2\", "
                        "__meta_dockerswarm_task_state=\"starting\"}\n"
                        "{__address__=\"192.0.2.1:91\", "
                        "__meta_dockerswarm_node_address=\"192.0.2.1\", "
                        "__meta_dockerswarm_node_availability=\"active\", "
                        "__meta_dockerswarm_node_hostname=\"h\", "
                        "__meta_dockerswarm_node_id=\"m\", "
                        "__meta_dockerswarm_node_role=\"manager\", "
                        "__meta_dockerswarm_node_status=\"ready\", "
                        "__meta_dockerswarm_service_id=\"s\", "
                        "__meta_dockerswarm_service_mode=\"global\", "
                        "__meta_dockerswarm_service_name=\"web\", "
                        "__meta_dockerswarm_task_desired_state=\"running\", "
                        "__meta_dockerswarm_task_id=\"j\", "
                        "__meta_dockerswarm_task_port_publish_mode=\"host\", "
                        "__meta_dockerswarm_task_slot=\"2\", "
                        "__meta_dockerswarm_task_state=\"starting\"}\n");
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(docker_containers_are_targets_in_their_first_network),
        cmocka_unit_test(dockerswarm_nodes_are_targets_at_the_configured_port),
        cmocka_unit_test(dockerswarm_services_are_targets_at_their_tcp_ports),
        cmocka_unit_test(dockerswarm_tasks_are_targets_on_their_node_and_networks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
