/* Tests the token requests for Microsoft Entra. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/auth/azure_token.h"

static struct str nothing(void *arg, const char *name)
{
    (void)arg;
    (void)name;
    return STR_EMPTY;
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    if (!arg)
        return err_set(err, ERR_NOT_FOUND, "open %.*s: no such file or directory", STR_ARG(path));
    *text = *(const struct str *)arg;
    return true;
}

/* Returns an environment without variables, in which every file has the content *file. */
static struct auth_env fixture(struct arena *a, struct str *file)
{
    return (struct auth_env){ .arena = a,
                              .now = { 1700000000, 0 },
                              .id = STR("id"),
                              .arg = file,
                              .environment = nothing,
                              .read_file = read_file };
}

static void azure_token_request_uses_secret_or_managed_identity(void **state)
{
    struct arena a;
    struct auth_request q;
    struct err err = { 0 };
    struct str token = STR("projected");
    struct azuread_identity i = { .client_id = STR("c"),
                                  .tenant_id = STR("t"),
                                  .client_secret = STR("s&s"),
                                  .token_file_path = STR("f") };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    struct auth_env w = fixture(&a, &token);
    assert_true(azure_token_request(
        &w, &(struct azuread_config){ .oauth = &i, .cloud = STR("AzurePublic") }, /*http=*/NULL, &q,
        &err));
    assert_true(str_eq(q.url, STR("https://login.microsoftonline.com/t/oauth2/v2.0/token")));
    assert_true(str_contains(q.body, STR("client_secret=s%26s")));

    /* A workload identity sends the content of its token file. */
    assert_true(azure_token_request(
        &w, &(struct azuread_config){ .workload_identity = &i, .cloud = STR("AzureChina") },
        /*http=*/NULL, &q, &err));
    assert_true(str_contains(q.body, STR("client_assertion=projected")));

    /* A managed identity has no form and sends its client ID in the URL. */
    assert_true(azure_token_request(
        &w, &(struct azuread_config){ .managed_identity = &i, .cloud = STR("AzurePublic") },
        /*http=*/NULL, &q, &err));
    assert_true(q.headers_count == 1 && q.body.n == 0 && str_contains(q.url, STR("client_id=c")));
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(azure_token_request_uses_secret_or_managed_identity),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
