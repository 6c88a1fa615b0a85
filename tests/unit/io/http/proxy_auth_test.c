/* Tests user names supplied by an authenticating proxy. */
#include "io/http/proxy_auth.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"

static struct str user_of(const char *peer, const struct http_header *headers, size_t n)
{
    struct proxy_auth l;
    struct err err = { 0 };
    assert_true(proxy_auth_init(&l, STR("X-User"), STR("10.0.0.0/8, ::1,192.168.1.7"), &err));
    const struct http_request req = { .peer = str_c(peer), .headers = headers, .headers_count = n };
    return proxy_auth_user(&l, &req);
}

/* user_of() trusts X-User from 10.0.0.0/8, ::1 and 192.168.1.7. Its last argument is the number
 * of headers. */
static void user_name_header_is_accepted_only_from_trusted_proxy(void **state)
{
    static const struct http_header ann[] = { { STR_INIT("x-user"), STR_INIT(" ann ") } };
    (void)state;
    assert_true(str_eq(user_of("10.1.2.3:55", ann, 1), STR("ann")));
    assert_true(str_eq(user_of("[::ffff:10.1.2.3]:55", ann, 1), STR("ann")));
    assert_true(str_eq(user_of("[::1]:55", ann, 1), STR("ann")));
    assert_true(str_eq(user_of("192.168.1.7:55", ann, 1), STR("ann")));
    assert_int_equal(user_of("192.168.1.8:55", ann, 1).n, 0);
    assert_int_equal(user_of("[::2]:55", ann, 1).n, 0);
    assert_int_equal(user_of("", ann, 1).n, 0);
    assert_int_equal(user_of("10.1.2.3:55", ann, 0).n, 0);
}

static void repeated_proxy_user_header_is_ignored(void **state)
{
    static const struct http_header forged[] = { { STR_INIT("X-User"), STR_INIT("root") },
                                                 { STR_INIT("X-User"), STR_INIT("ann") } };
    (void)state;
    assert_int_equal(user_of("10.1.2.3:55", forged, 2).n, 0);
}

static void proxy_user_header_without_trusted_networks_is_rejected(void **state)
{
    struct proxy_auth l;
    struct err err = { 0 };
    const struct http_request req = { .peer = STR_INIT("10.1.2.3:55") };
    (void)state;
    assert_false(proxy_auth_init(&l, STR("X-User"), STR_EMPTY, &err));
    assert_false(proxy_auth_init(&l, STR("X-User"), STR("10.0.0.0/33"), &err));
    assert_false(proxy_auth_init(&l, STR_EMPTY, STR("10.0.0.0/8"), &err));
    assert_true(proxy_auth_init(&l, STR_EMPTY, STR_EMPTY, &err));
    assert_int_equal(proxy_auth_user(&l, &req).n, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(user_name_header_is_accepted_only_from_trusted_proxy),
        cmocka_unit_test(repeated_proxy_user_header_is_ignored),
        cmocka_unit_test(proxy_user_header_without_trusted_networks_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
