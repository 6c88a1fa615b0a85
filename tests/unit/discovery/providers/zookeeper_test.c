/* Tests the serverset and Nerve providers without ZooKeeper. The label names come from the
 * Prometheus manual. tests/e2e/zookeeper_test.py compares the results with Prometheus itself. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

#define CONFIG "{servers: [zk], paths: [/s]}"

/* Delivers the data of a node. An empty path marks the end of the existing nodes. */
static void report(struct sd_fixture *h, struct sd_request *session, const char *path,
                   const char *data)
{
    session->response.node_path = str_c(path);
    assert_true(h->m->type->on_data(sd_fixture_enter(h), session, str_c(data)));
}

static void serverset_member_becomes_target(void **state)
{
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &serverset_kind, CONFIG);
    sd_fixture_start(&h);

    report(&h, sd_fixture_pop_request(&h, ""), "/s/m",
           "{\"ServiceEndpoint\": {\"host\": \"::1\", \"port\": 1}, \"status\": \"ALIVE\","
           " \"additionalEndpoints\": {\"a-b\": {\"host\": \"h\", \"port\": 2}}}");
    assert_string_equal(
        sd_fixture_targets(&h),
        "{__address__=\"[::1]:1\", __meta_serverset_endpoint_host=\"::1\", "
        "__meta_serverset_endpoint_host_a_b=\"h\", __meta_serverset_endpoint_port=\"1\", "
        "__meta_serverset_endpoint_port_a_b=\"2\", __meta_serverset_path=\"/s/m\", "
        "__meta_serverset_shard=\"0\", __meta_serverset_status=\"ALIVE\"}\n");
    sd_fixture_end(&h);
}

static void invalid_data_removes_target(void **state)
{
    static const char *const invalid[] = { "", "text", "[]", "{\"host\": 1}", "{\"port\": \"1\"}" };
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &nerve_kind, CONFIG);
    sd_fixture_start(&h);
    struct sd_request *session = sd_fixture_pop_request(&h, "");

    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        report(&h, session, "/s/m", "{\"host\": \"h\", \"port\": 1}");
        assert_int_equal(h.m->groups.count, 1);
        report(&h, session, "/s/m", invalid[i]);
        assert_int_equal(h.m->groups.count, 0);
    }
    sd_fixture_end(&h);
}

static void targets_are_kept_until_new_session_is_synced(void **state)
{
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &nerve_kind, CONFIG);
    sd_fixture_start(&h);
    struct sd_request *session = sd_fixture_pop_request(&h, "");
    report(&h, session, "/s/a", "{\"host\": \"a\", \"port\": 1}");
    report(&h, session, "/s/b", "{\"host\": \"b\", \"port\": 1}");
    assert_true(h.m->partial);
    report(&h, session, "", "");
    assert_false(h.m->partial);

    sd_fixture_respond(&h, session, 0, NULL, NULL, STR("the connection was lost"));
    sd_fixture_wake(&h);
    session = sd_fixture_pop_request(&h, "");
    report(&h, session, "/s/b", "{\"host\": \"b\", \"port\": 1}");
    assert_int_equal(h.m->groups.count, 2);

    report(&h, session, "", "");
    assert_int_equal(h.m->groups.count, 1);
    assert_non_null(map_get(&h.m->groups, STR("/s/b")));
    sd_fixture_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(serverset_member_becomes_target),
        cmocka_unit_test(invalid_data_removes_target),
        cmocka_unit_test(targets_are_kept_until_new_session_is_synced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
