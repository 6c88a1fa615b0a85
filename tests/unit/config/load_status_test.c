/* Tests that readers see the place and the kind of a configuration error, but no value. */
#include "config/load_status.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* QQ stands for a secret. The published error must contain `shown` and must not contain QQ. */
static void errors_are_published_without_values(void **state)
{
    static const struct {
        const char *error, *shown;
    } cases[] = {
        { "couldn't load: a.yml:6: unknown anchor 'QQ' referenced", "a.yml:6: unknown anchor" },
        { "a.yml:2: cannot decode !!str `QQ`QQ\nQQ` as a !!int", "a.yml:2: cannot decode" },
        { "a.yml:2: global.password:QQ.QQ: unknown key", "a.yml:2: global.<hidden>: unknown key" },
        { "a.yml:2: QQ: unknown key", "unknown key" },
        { "a.yml:2: bad URL http://h/QQ QQ", "bad URL" },
        { "a.yml:3: undefined receiver \"ops\"\na.yml:4: bad \"QQ", "\"ops\"\na.yml:4: bad" },
    };
    struct metric_registry *registry = metric_registry_new();
    struct load_status *status = load_status_new(registry, /*changed=*/NULL, /*arg=*/NULL);
    struct arena arena;
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err;
        err_set(&err, ERR_INVALID, "%s", cases[i].error);
        load_status_set(status, LOAD_PART_EXTENSIONS, /*now=*/1, &err);
        const struct str text = load_status_get(status, LOAD_PART_EXTENSIONS, &arena).error;
        assert_true(str_contains(text, str_c(cases[i].shown)));
        assert_false(str_contains(text, STR("QQ")));
    }
    arena_deinit(&arena);
    metric_registry_free(registry);
    load_status_free(status);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(errors_are_published_without_values),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
