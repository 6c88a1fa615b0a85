/* Tests when the result of dns_sd is complete. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static void fail_lookup(struct sd_fixture *fixture, const char *name, enum err_code code)
{
    struct sd_request *request = sd_fixture_pop_request(fixture, name);
    err_set(&request->response.err, code, "lookup failed");
    fixture->mechanism->type->on_response(sd_fixture_enter(fixture), request);
}

static void dns_sd_lacks_source_after_timeout_but_not_nxdomain(void **state)
{
    (void)state;
    struct sd_fixture fixture;
    sd_fixture_begin(&fixture, &dns_kind, "{names: [a.example, b.example]}");
    sd_fixture_start(&fixture);
    fail_lookup(&fixture, "a.example", ERR_TIMEOUT);
    sd_fixture_reply(&fixture, "b.example", "");
    assert_true(fixture.mechanism->lacks_source);

    sd_fixture_wake(&fixture);
    fail_lookup(&fixture, "a.example", ERR_NOT_FOUND);
    sd_fixture_reply(&fixture, "b.example", "");
    assert_false(fixture.mechanism->lacks_source);
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(dns_sd_lacks_source_after_timeout_but_not_nxdomain),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
