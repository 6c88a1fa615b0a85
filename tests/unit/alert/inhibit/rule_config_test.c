/* Tests parsing and validation of inhibit_rules. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/inhibit/inhibit.h"
#include "alert/inhibit/rule_config.h"
#include "base/yaml/doc.h"

struct loaded {
    struct arena arena;
    struct yaml_doc doc;
    struct binding b;
    struct inhibit_rule_config rule;
    struct err err;
};

static bool load(struct loaded *l, const char *yaml)
{
    *l = (struct loaded){ .b.arena = &l->arena };
    arena_init(&l->arena, ARENA_NO_LIMIT);
    assert_true(yaml_parse(&l->doc, str_c(yaml), &l->err));
    return bind_document(&l->b, &inhibit_rule_config_bind, l->doc.root, &l->rule, &l->err);
}

static void unload(struct loaded *l)
{
    bind_cleanups_run(l->b.cleanups);
    yaml_doc_deinit(&l->doc);
    arena_deinit(&l->arena);
}

static void all_three_matcher_forms_are_combined(void **state)
{
    (void)state;
    struct loaded l;
    struct buf sides = { 0 };
    assert_true(load(
        &l,
        "{name: it, source_match: {c: x}, source_match_re: {b: x}, source_matchers: [a!=x], "
        "target_match: {d: x}, target_match_re: {e: x}, target_matchers: [f!~x], equal: [g, h]}"));
    const struct inhibit_rule r = inhibit_rule_of(&l.rule);
    matchers_write(&sides, &r.source);
    matchers_write(&sides, &r.target);
    assert_string_equal(sides.p,
                        "{a!=\"x\",b=~\"^(?:x)$\",c=\"x\"}{d=\"x\",e=~\"^(?:x)$\",f!~\"x\"}");
    assert_true(str_eq(r.name, STR("it")) && r.equal_count == 2 && str_eq(r.equal[1], STR("h")));
    buf_deinit(&sides);
    unload(&l);
}

static void first_invalid_label_name_is_reported(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "source_match: {a-b: x}\ntarget_match: {c-d: x}", "line 1: invalid label name \"a-b\"" },
        { "target_match: {c-d: x}\nequal: ['']", "line 1: invalid label name \"c-d\"" },
        { "equal: ['']", "line 1: invalid label name \"\" in equal list" },
        { "equal: [a, '']", "line 1: invalid label name \"\" in equal list" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct loaded l;
        assert_false(load(&l, cases[i][0]));
        assert_string_equal(l.err.text, cases[i][1]);
        unload(&l);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_three_matcher_forms_are_combined),
        cmocka_unit_test(first_invalid_label_name_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
