/* Clouds with ways of their own: signatures, XML-RPC. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static struct str header(const struct ask *a, const char *name)
{
    for (size_t i = 0; i < a->headers_count; i++)
        if (str_eq_nocase(a->headers[i].name, str_c(name)))
            return a->headers[i].value;
    return STR_EMPTY;
}

static void triton_names_its_machines(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &triton_kind, "{account: a, dns_suffix: d.x, endpoint: e.x, groups: [a, b]}");
    hand_start(&h);
    hand_reply(&h, "https://e.x:9163/v1/discover?groups=a%2Cb",
               "{\"containers\":[{\"groups\":[\"a\",\"b\"],\"server_uuid\":\"s\",\"vm_alias\":"
               "\"n\",\"vm_uuid\":\"u\"}]}");
    assert_string_equal(hand_targets(&h),
                        "{__address__=\"u.d.x:9163\", __meta_triton_groups=\",a,b,\", "
                        "__meta_triton_machine_alias=\"n\", "
                        "__meta_triton_machine_id=\"u\", __meta_triton_server_id=\"s\"}\n");
    hand_end(&h);
}

static void ionos_has_the_last_interface_first(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &ionos_kind, "{datacenter_id: d}");
    hand_start(&h);
    hand_reply(&h, "/datacenters/d/servers?depth=3",
               "{\"items\":[{\"id\":\"off\"},{\"id\":\"i\",\"entities\":{\"nics\":{\"items\":[{"
               "\"properties\":{\"ips\":[\"1.1.1.1\"]}},"
               "{\"properties\":{\"name\":\"n\",\"ips\":[\"2.2.2.2\",\"3.3.3.3\"]}}]}}}]}");
    assert_string_equal(hand_targets(&h),
                        "{__address__=\"2.2.2.2:80\", __meta_ionos_server_id=\"i\", "
                        "__meta_ionos_server_ip=\",2.2.2.2,3.3.3.3,1.1.1.1,\", "
                        "__meta_ionos_server_nic_ip_n=\",2.2.2.2,3.3.3.3,\", "
                        "__meta_ionos_server_nic_ip_unnamed=\",1.1.1.1,\", "
                        "__meta_ionos_server_servers_id=\"d/servers\"}\n");
    hand_end(&h);
}

static void kuma_is_asked_for_news_since_its_last_answer(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &kuma_kind, "{server: 'http://k/', client_id: me}");
    hand_start(&h);
    hand_reply(
        &h, "http://k/v3/discovery:monitoringassignments?fetch-timeout=2m",
        "{\"type_url\":\"type.googleapis.com/"
        "kuma.observability.v1.MonitoringAssignment\",\"version_info\":\"7\",\"nonce\":\"n\","
        "\"resources\":[{\"mesh\":\"m\",\"targets\":[{\"name\":\"p\",\"address\":\"a:1\"}]}]}");
    hand_wake(&h);
    struct ask *a = hand_take(&h, "monitoringassignments");
    assert_true(str_starts(a->body, STR("{\"version_info\":\"7\",\"node\":{\"id\":\"me\"}")) &&
                str_ends(a->body, STR(",\"response_nonce\":\"n\"}")));
    hand_answer(&h, a, 304, NULL, NULL, STR_EMPTY);
    assert_int_equal(h.world.stats->kuma_fetch_duration.buckets[0], 2); /* a summary has no other */
    assert_string_equal(hand_targets(&h), "{__address__=\"a:1\", __meta_kuma_dataplane=\"p\", "
                                          "__meta_kuma_mesh=\"m\", instance=\"p\"}\n");
    hand_end(&h);
}

static void outscale_is_asked_as_aws(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &outscale_kind, "{access_key: k, secret_key_file: secret}");
    memfs_put(h.files, STR("/secret"), STR("s\n"));
    hand_start(&h);
    struct ask *a = hand_take(&h, "https://api.eu-west-2.outscale.com/api/v1/ReadVms");
    assert_true(str_eq(a->body, STR("{}")));
    assert_true(str_contains(header(a, "Authorization"), STR("/eu-west-2/oapi/aws4_request")));
    hand_answer(&h, a, 200, NULL, NULL,
                STR("{\"Vms\":[{\"VmId\":\"i\",\"PublicIp\":\"1.1.1.1\",\"Tags\":[{\"Key\":\"a\","
                    "\"Value\":\"b\"}]},{}],\"NextPageToken\":\"t\"}"));
    a = hand_take(&h, "/ReadVms");
    assert_true(str_eq(a->body, STR("{\"NextPageToken\":\"t\"}")));
    hand_answer(&h, a, 200, NULL, NULL, STR("{}"));
    assert_string_equal(
        hand_targets(&h),
        "{__address__=\"1.1.1.1:80\", __meta_outscale_vm_instance_id=\"i\", "
        "__meta_outscale_vm_public_ip=\"1.1.1.1\", "
        "__meta_outscale_vm_region=\"eu-west-2\", __meta_outscale_vm_tag_a=\"b\"}\n");
    hand_end(&h);
}

static void ovhcloud_is_asked_by_its_own_clock(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &ovhcloud_kind,
               "{application_key: k, application_secret: s, consumer_key: c, service: vps}");
    hand_start(&h);
    hand_reply(&h, "https://eu.api.ovh.com/1.0/auth/time", "1457018875");
    struct ask *a = hand_take(&h, "https://eu.api.ovh.com/1.0/vps");
    assert_true(str_eq(header(a, "X-Ovh-Timestamp"), STR("1457018875")));
    assert_true(
        str_eq(header(a, "X-Ovh-Signature"), STR("$1$2f6af518a76fdcf4532b38d0b031add643d34bce")));
    hand_answer(&h, a, 200, NULL, NULL, STR("[\"abc\"]"));
    hand_reply(&h, "/vps/abc/ips", "[\"1.1.1.1\",\"fd::1\",\"10.0.0.0/24\"]");
    hand_reply(&h, "/vps/abc",
               "{\"name\":\"abc\",\"model\":{\"datacenter\":[\"a\",\"b\"],\"vcore\":1}}");
    assert_string_equal(hand_targets(&h),
                        "{__address__=\"1.1.1.1\", __meta_ovhcloud_vps_datacenter=\"[a b]\", "
                        "__meta_ovhcloud_vps_ipv4=\"1.1.1.1\", "
                        "__meta_ovhcloud_vps_ipv6=\"fd::1\", "
                        "__meta_ovhcloud_vps_model_vcore=\"1\", __meta_ovhcloud_vps_name=\"abc\", "
                        "instance=\"abc\"}\n");
    hand_end(&h);
}

static void stackit_without_a_key_uses_the_http_block(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &stackit_kind, "{project: p, authorization: {credentials: x}}");
    hand_start(&h);
    hand_reply(&h, "https://iaas.api.eu01.stackit.cloud/v1/projects/p/servers?details=true",
               "{\"items\":[{\"id\":\"i\",\"labels\":{\"a\":\"b\",\"n\":1},\"nics\":[{"
               "\"networkName\":\"my net\",\"ipv4\":\"10.0.0.1\"},"
               "{\"networkName\":\"o\",\"publicIp\":\"1.1.1.1\"}]},{\"id\":\"j\"}]}");
    assert_string_equal(
        hand_targets(&h),
        "{__address__=\"1.1.1.1:80\", __meta_stackit_id=\"i\", __meta_stackit_label_a=\"b\", "
        "__meta_stackit_labelpresent_a=\"true\", __meta_stackit_private_ipv4_my_net=\"10.0.0.1\", "
        "__meta_stackit_project=\"p\", __meta_stackit_public_ipv4=\"1.1.1.1\"}\n");
    hand_end(&h);
}

#define ANSWER(value)                                                                              \
    "<?xml version=\"1.0\"?><methodResponse><params><param><value>" value                          \
    "</value></param></params></methodResponse>"
#define MEMBER(name, value) "<member><name>" name "</name><value>" value "</value></member>"
#define ARRAY(value)        "<array><data><value>" value "</value></data></array>"

static void uyuni_speaks_xml_rpc(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &uyuni_kind, "{server: 'https://u/', username: n, password: 'a<b'}");
    hand_start(&h);
    struct ask *a = hand_take(&h, "https://u/rpc/api");
    assert_true(str_contains(
        a->body, STR("<methodName>auth.login</methodName><params><param><value><string>n</string></"
                     "value></param>"
                     "<param><value><string>a&lt;b</string></value></param><param><value><int>600</"
                     "int></value></param></params>")));
    hand_answer(&h, a, 200, NULL, NULL, STR(ANSWER("token")));
    a = hand_take(&h, "/rpc/api");
    assert_true(
        str_contains(a->body, STR("<string>token</string></value></"
                                  "param><param><value><string>monitoring_entitled</string>")));
    hand_answer(
        &h, a, 200, NULL, NULL,
        STR(ANSWER(ARRAY("<struct>" MEMBER("id", "<i4>7</i4>") MEMBER(
            "system_groups",
            ARRAY("<struct>" MEMBER("name", "<string>g</string>") "</struct>")) "</struct>"))));
    struct ask *endpoints = hand_take(&h, "/rpc/api"), *networks = hand_take(&h, "/rpc/api");
    if (!str_contains(endpoints->body, STR("listEndpoints"))) {
        struct ask *other = endpoints;
        endpoints = networks;
        networks = other;
    }
    assert_true(str_contains(networks->body,
                             STR("<array><data><value><int>7</int></value></data></array>")));
    hand_answer(&h, networks, 200, NULL, NULL,
                STR(ANSWER(ARRAY("<struct>" MEMBER("system_id", "<i4>7</i4>")
                                     MEMBER("hostname", "h.x") "</struct>"))));
    hand_answer(&h, endpoints, 200, NULL, NULL,
                STR(ANSWER(ARRAY(
                    "<struct>" MEMBER("system_id", "<i4>7</i4>") MEMBER("port", "<int>9100</int>")
                        MEMBER("tls_enabled", "<boolean>1</boolean>") "</struct>"))));
    assert_string_equal(hand_targets(&h),
                        "{__address__=\"h.x:9100\", __meta_uyuni_groups=\"g\", "
                        "__meta_uyuni_minion_hostname=\"h.x\", "
                        "__meta_uyuni_scheme=\"https\", __meta_uyuni_system_id=\"7\"}\n");
    hand_end(&h);
}

static void a_fault_of_uyuni_is_a_failure(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &uyuni_kind, "{server: 'https://u', username: n, password: p}");
    hand_start(&h);
    hand_reply(&h, "/rpc/api",
               "<methodResponse><fault><value><struct>" MEMBER(
                   "faultString", "no") "</struct></value></fault></methodResponse>");
    assert_true(h.m->asks == NULL && h.m->wake.ms > h.now.ms);
    hand_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(triton_names_its_machines),
        cmocka_unit_test(ionos_has_the_last_interface_first),
        cmocka_unit_test(kuma_is_asked_for_news_since_its_last_answer),
        cmocka_unit_test(outscale_is_asked_as_aws),
        cmocka_unit_test(ovhcloud_is_asked_by_its_own_clock),
        cmocka_unit_test(stackit_without_a_key_uses_the_http_block),
        cmocka_unit_test(uyuni_speaks_xml_rpc),
        cmocka_unit_test(a_fault_of_uyuni_is_a_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
