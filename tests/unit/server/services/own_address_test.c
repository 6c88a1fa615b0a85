/* Tests own_address_matches(). The expected values follow from how bind(2) treats addresses.
 * 192.0.2.0/24 is reserved for documentation, so no interface is expected to have 192.0.2.201. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/services/own_address.h"

static bool matches(const char *address, const char *listener)
{
    const struct str listeners[] = { STR("127.0.0.9:1"), str_c(listener) };
    return own_address_matches(str_c(address), (struct str_list){ listeners, 2 }, STR("myhost"));
}

static void own_address_check_accepts_local_ips_for_wildcard_listener(void **state)
{
    (void)state;
    assert_true(matches("localhost:9093", "[::]:9093"));
    assert_true(matches("127.0.0.2:9093", "0.0.0.0:9093"));
    assert_true(matches("MyHost:9093", "[::]:9093"));
    assert_false(matches("localhost:9094", "[::]:9093"));
    assert_false(matches("otherhost:9093", "[::]:9093"));
    assert_false(matches("192.0.2.201:9093", "[::]:9093"));
    assert_false(matches("localhost", "[::]:9093"));
}

static void own_address_check_accepts_only_ip_of_specific_listener(void **state)
{
    (void)state;
    assert_true(matches("127.0.0.2:9093", "127.0.0.2:9093"));
    assert_true(matches("localhost:9093", "127.0.0.1:9093"));
    assert_false(matches("127.0.0.1:9093", "127.0.0.2:9093"));
    assert_false(matches("localhost:9093", "127.0.0.2:9093"));
    assert_false(matches("myhost:9093", "127.0.0.1:9093"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(own_address_check_accepts_local_ips_for_wildcard_listener),
        cmocka_unit_test(own_address_check_accepts_only_ip_of_specific_listener),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
