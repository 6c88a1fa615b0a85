/* Tests providers with their own protocols, such as custom signatures and XML-RPC. */
#include "discovery/providers/registry.h"
#include "lib/assert_values.h"
#include "unit/discovery/mechanism_fixture.h"

static struct str header(const struct sd_request *request, const char *name)
{
    for (size_t i = 0; i < request->headers_count; i++)
        if (str_eq_nocase(request->headers[i].name, str_c(name)))
            return request->headers[i].value;
    return STR_EMPTY;
}

static void triton_sd_targets_use_dns_names(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &triton_kind,
                     "{account: a, dns_suffix: d.x, endpoint: e.x, groups: [a, b]}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "https://e.x:9163/v1/discover?groups=a%2Cb", JSON({
        "containers" :
            [ { "groups" : [ "a", "b" ], "server_uuid" : "s", "vm_alias" : "n", "vm_uuid" : "u" } ]
    }));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"u.d.x:9163\", "
                                                      "__meta_triton_groups=\",a,b,\", "
                                                      "__meta_triton_machine_alias=\"n\", "
                                                      "__meta_triton_machine_id=\"u\", "
                                                      "__meta_triton_server_id=\"s\"}\n");
    sd_fixture_end(&fixture);
}

static void ionos_sd_lists_last_interface_first(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &ionos_kind, "{datacenter_id: d}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "/datacenters/d/servers?depth=3", JSON({
        "items" : [
            { "id" : "off" }, {
                "id" : "i",
                "entities" : {
                    "nics" : {
                        "items" : [
                            { "properties" : { "ips" : ["1.1.1.1"] } },
                            { "properties" : { "name" : "n",
                                               "ips" : [ "2.2.2.2", "3.3.3.3" ] } }
                        ]
                    }
                }
            }
        ]
    }));
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"2.2.2.2:80\", "
                        "__meta_ionos_server_id=\"i\", "
                        "__meta_ionos_server_ip=\",2.2.2.2,3.3.3.3,1.1.1.1,\", "
                        "__meta_ionos_server_nic_ip_n=\",2.2.2.2,3.3.3.3,\", "
                        "__meta_ionos_server_nic_ip_unnamed=\",1.1.1.1,\", "
                        "__meta_ionos_server_servers_id=\"d/servers\"}\n");
    sd_fixture_end(&fixture);
}

/* The second request must repeat the version and nonce of the first response. Status 304 keeps
 * the targets, and both fetches are timed. */
static void kuma_sd_requests_changes_since_last_response(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &kuma_kind, "{server: 'http://k/', client_id: me}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(
        &fixture, "http://k/v3/discovery:monitoringassignments?fetch-timeout=2m", JSON({
            "type_url" : "type.googleapis.com/kuma.observability.v1.MonitoringAssignment",
            "version_info" : "7",
            "nonce" : "n",
            "resources" : [ { "mesh" : "m", "targets" : [ { "name" : "p", "address" : "a:1" } ] } ]
        }));
    sd_fixture_wake(&fixture);
    struct sd_request *request = sd_fixture_pop_request(&fixture, "monitoringassignments");
    assert_starts(request->body, "{\"version_info\":\"7\",\"node\":{\"id\":\"me\"}");
    assert_true(str_ends(request->body, STR(",\"response_nonce\":\"n\"}")));

    sd_fixture_respond(&fixture, request, 304, NULL, NULL, STR_EMPTY);

    /* A summary has only this bucket. */
    assert_int_equal(fixture.env.stats->kuma_fetch_duration.buckets[0], 2);
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"a:1\", "
                                                      "__meta_kuma_dataplane=\"p\", "
                                                      "__meta_kuma_mesh=\"m\", "
                                                      "instance=\"p\"}\n");
    sd_fixture_end(&fixture);
}

static void outscale_sd_uses_aws_signatures(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &outscale_kind, "{access_key: k, secret_key_file: secret}");
    memfs_put(fixture.files, STR("/secret"), STR("s\n"));
    sd_fixture_start(&fixture);
    struct sd_request *request =
        sd_fixture_pop_request(&fixture, "https://api.eu-west-2.outscale.com/api/v1/ReadVms");
    assert_str(request->body, "{}");
    assert_contains(header(request, "Authorization"), "/eu-west-2/oapi/aws4_request");

    sd_fixture_respond_text(&fixture, request, 200, JSON({
        "Vms" : [
            { "VmId" : "i", "PublicIp" : "1.1.1.1", "Tags" : [ { "Key" : "a", "Value" : "b" } ] },
            {}
        ],
        "NextPageToken" : "t"
    }));
    request = sd_fixture_pop_request(&fixture, "/ReadVms");
    assert_str(request->body, "{\"NextPageToken\":\"t\"}");

    sd_fixture_respond_text(&fixture, request, 200, "{}");
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"1.1.1.1:80\", "
                                                      "__meta_outscale_vm_instance_id=\"i\", "
                                                      "__meta_outscale_vm_public_ip=\"1.1.1.1\", "
                                                      "__meta_outscale_vm_region=\"eu-west-2\", "
                                                      "__meta_outscale_vm_tag_a=\"b\"}\n");
    sd_fixture_end(&fixture);
}

static void ovhcloud_sd_signs_with_server_time(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &ovhcloud_kind,
                     "{application_key: k, application_secret: s, consumer_key: c, service: vps}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "https://eu.api.ovh.com/1.0/auth/time", "1457018875");
    struct sd_request *request = sd_fixture_pop_request(&fixture, "https://eu.api.ovh.com/1.0/vps");
    assert_str(header(request, "X-Ovh-Timestamp"), "1457018875");
    assert_str(header(request, "X-Ovh-Signature"), "$1$2f6af518a76fdcf4532b38d0b031add643d34bce");

    sd_fixture_respond_text(&fixture, request, 200, JSON(["abc"]));
    sd_fixture_reply(&fixture, "/vps/abc/ips", JSON([ "1.1.1.1", "fd::1", "10.0.0.0/24" ]));
    sd_fixture_reply(
        &fixture, "/vps/abc",
        JSON({ "name" : "abc", "model" : { "datacenter" : [ "a", "b" ], "vcore" : 1 } }));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"1.1.1.1\", "
                                                      "__meta_ovhcloud_vps_datacenter=\"[a b]\", "
                                                      "__meta_ovhcloud_vps_ipv4=\"1.1.1.1\", "
                                                      "__meta_ovhcloud_vps_ipv6=\"fd::1\", "
                                                      "__meta_ovhcloud_vps_model_vcore=\"1\", "
                                                      "__meta_ovhcloud_vps_name=\"abc\", "
                                                      "instance=\"abc\"}\n");
    sd_fixture_end(&fixture);
}

static void stackit_sd_without_a_key_uses_the_http_client_config(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &stackit_kind, "{project: p, authorization: {credentials: x}}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(
        &fixture, "https://iaas.api.eu01.stackit.cloud/v1/projects/p/servers?details=true", JSON({
            "items" : [
                {
                    "id" : "i",
                    "labels" : { "a" : "b", "n" : 1 },
                    "nics" : [
                        { "networkName" : "my net", "ipv4" : "10.0.0.1" },
                        { "networkName" : "o", "publicIp" : "1.1.1.1" }
                    ]
                },
                { "id" : "j" }
            ]
        }));
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"1.1.1.1:80\", "
                        "__meta_stackit_id=\"i\", "
                        "__meta_stackit_label_a=\"b\", "
                        "__meta_stackit_labelpresent_a=\"true\", "
                        "__meta_stackit_private_ipv4_my_net=\"10.0.0.1\", "
                        "__meta_stackit_project=\"p\", "
                        "__meta_stackit_public_ipv4=\"1.1.1.1\"}\n");
    sd_fixture_end(&fixture);
}

#define RESPONSE(value)                                                                            \
    "<?xml version=\"1.0\"?><methodResponse><params><param><value>" value                          \
    "</value></param></params></methodResponse>"
#define MEMBER(name, value) "<member><name>" name "</name><value>" value "</value></member>"
#define ARRAY(value)        "<array><data><value>" value "</value></data></array>"

/* The provider logs in, lists the monitored systems with their groups, and then requests the
 * endpoints and host name of system 7. */
static void uyuni_sd_uses_xml_rpc(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &uyuni_kind, "{server: 'https://u/', username: n, password: 'a<b'}");
    sd_fixture_start(&fixture);
    struct sd_request *request = sd_fixture_pop_request(&fixture, "https://u/rpc/api");
    assert_contains(request->body,
                    "<methodName>auth.login</methodName><params><param><value><string>n</string></"
                    "value></param>"
                    "<param><value><string>a&lt;b</string></value></param><param><value><int>600</"
                    "int></value></param></params>");

    sd_fixture_respond(&fixture, request, 200, NULL, NULL, STR(RESPONSE("token")));
    request = sd_fixture_pop_request(&fixture, "/rpc/api");
    assert_contains(request->body, "<string>token</string></value></"
                                   "param><param><value><string>monitoring_entitled</string>");

    sd_fixture_respond(
        &fixture, request, 200, NULL, NULL,
        STR(RESPONSE(ARRAY("<struct>" MEMBER("id", "<i4>7</i4>") MEMBER(
            "system_groups",
            ARRAY("<struct>" MEMBER("name", "<string>g</string>") "</struct>")) "</struct>"))));

    /* The last two requests may arrive in either order. */
    struct sd_request *endpoints = sd_fixture_pop_request(&fixture, "/rpc/api"),
                      *networks = sd_fixture_pop_request(&fixture, "/rpc/api");
    if (!str_contains(endpoints->body, STR("listEndpoints"))) {
        struct sd_request *other = endpoints;
        endpoints = networks;
        networks = other;
    }
    assert_contains(networks->body, "<array><data><value><int>7</int></value></data></array>");

    sd_fixture_respond(&fixture, networks, 200, NULL, NULL,
                       STR(RESPONSE(ARRAY("<struct>" MEMBER("system_id", "<i4>7</i4>")
                                              MEMBER("hostname", "h.x") "</struct>"))));
    sd_fixture_respond(
        &fixture, endpoints, 200, NULL, NULL,
        STR(RESPONSE(ARRAY("<struct>" MEMBER("system_id", "<i4>7</i4>")
                               MEMBER("port", "<int>9100</int>")
                                   MEMBER("tls_enabled", "<boolean>1</boolean>") "</struct>"))));
    assert_string_equal(sd_fixture_targets(&fixture), "{__address__=\"h.x:9100\", "
                                                      "__meta_uyuni_groups=\"g\", "
                                                      "__meta_uyuni_minion_hostname=\"h.x\", "
                                                      "__meta_uyuni_scheme=\"https\", "
                                                      "__meta_uyuni_system_id=\"7\"}\n");
    sd_fixture_end(&fixture);
}

static void uyuni_sd_fault_fails_the_refresh(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    sd_fixture_begin(&fixture, &uyuni_kind, "{server: 'https://u', username: n, password: p}");
    sd_fixture_start(&fixture);
    sd_fixture_reply(&fixture, "/rpc/api",
                     "<methodResponse><fault><value><struct>" MEMBER(
                         "faultString", "no") "</struct></value></fault></methodResponse>");
    assert_true(fixture.mechanism->requests == NULL);
    assert_true(fixture.mechanism->wake.ms > fixture.now.ms);
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(triton_sd_targets_use_dns_names),
        cmocka_unit_test(ionos_sd_lists_last_interface_first),
        cmocka_unit_test(kuma_sd_requests_changes_since_last_response),
        cmocka_unit_test(outscale_sd_uses_aws_signatures),
        cmocka_unit_test(ovhcloud_sd_signs_with_server_time),
        cmocka_unit_test(stackit_sd_without_a_key_uses_the_http_client_config),
        cmocka_unit_test(uyuni_sd_uses_xml_rpc),
        cmocka_unit_test(uyuni_sd_fault_fails_the_refresh),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
