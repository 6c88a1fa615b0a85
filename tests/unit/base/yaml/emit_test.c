/* Tests that the YAML writer produces the same output as go-yaml v2. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/yaml/emit.h"

/* Checks the output for a string against that of go-yaml v2. */
static void assert_emitted_value(struct str text, const char *want)
{
    struct buf out = { 0 };
    struct yaml_emitter *e = yaml_emitter_new(&out);
    yaml_emit_map(e);
    yaml_emit_str(e, STR("k"));
    yaml_emit_str(e, text);
    yaml_emit_map_end(e);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    assert_string_equal(out.p, want);
    struct yaml_doc doc;
    struct err err = { 0 };
    assert_true(yaml_parse(&doc, buf_view(&out), &err));
    const struct yaml_node *back = yaml_get(doc.root, STR("k"));
    assert_true(back->kind == YAML_STRING || back->kind == YAML_TIMESTAMP);
    assert_true(str_eq(back->text, text));
    yaml_doc_deinit(&doc);
    buf_deinit(&out);
}

static void quoting_matches_go_yaml(void **state)
{
    (void)state;
    yaml_emitter_free(NULL);
    assert_emitted_value(STR("plain text"), "k: plain text\n");
    assert_emitted_value(STR(""), "k: \"\"\n");
    assert_emitted_value(STR("true"), "k: \"true\"\n");
    assert_emitted_value(STR("5"), "k: \"5\"\n");
    assert_emitted_value(STR("1:30"), "k: \"1:30\"\n");
    assert_emitted_value(STR("1:90"), "k: 1:90\n");
    assert_emitted_value(STR("2020-01-01"), "k: \"2020-01-01\"\n");
    assert_emitted_value(STR("null"), "k: \"null\"\n");
    assert_emitted_value(STR("{{ .x }}"), "k: '{{ .x }}'\n");
    assert_emitted_value(STR("it's: x"), "k: 'it''s: x'\n");
    assert_emitted_value(STR(" lead"), "k: ' lead'\n");
    assert_emitted_value(STR("- x"), "k: '- x'\n");
    assert_emitted_value(STR("a #b"), "k: 'a #b'\n");
    assert_emitted_value(STR("a\nb\n"), "k: |\n  a\n  b\n");
    assert_emitted_value(STR("a\nb"), "k: |-\n  a\n  b\n");
    assert_emitted_value(STR("tab\there"), "k: \"tab\\there\"\n");
    assert_emitted_value(STR("\xc3\xa9"), "k: \xc3\xa9\n");
    assert_emitted_value(STR("\xff"), "k: !!binary /w==\n");
}

static void yaml_output_long_lines_are_folded(void **state)
{
    (void)state;
    assert_emitted_value(
        STR("a long text of many words that does not fit into the eighty columns of a line and "
            "goes on"),
        "k: a long text of many words that does not fit into the eighty columns of a line and\n "
        " goes on\n");
}

static void keys_sort_as_in_go_yaml(void **state)
{
    (void)state;
    static const char *const sorted[] = {
        "",   "_", "\xf0\x9f\x94\xa5", "1", "2", "10", "A", "B", "a", "a_b", "a1", "a2", "a10",
        "ab", "b"
    };
    for (size_t i = 0; i < ARRAY_LEN(sorted); i++)
        for (size_t j = 0; j < ARRAY_LEN(sorted); j++) {
            int cmp = yaml_key_cmp(str_c(sorted[i]), str_c(sorted[j]));
            if ((cmp < 0) != (i < j) || (cmp == 0) != (i == j))
                fail_msg("\"%s\" against \"%s\": %d", sorted[i], sorted[j], cmp);
        }
}

static void yaml_output_trees_round_trip(void **state)
{
    (void)state;
    const char *text =
        "2: two\ntrue: yes\nb:\n- 1\n- 1.5\n- null\n- []\n- {}\nz: {a10: x, a9: 0x10}\n";
    const char *want =
        "true: true\n2: two\nb:\n- 1\n- 1.5\n- null\n- []\n- {}\nz:\n  a9: 16\n  a10: x\n";
    struct yaml_doc doc;
    struct err err = { 0 };
    struct buf out = { 0 };
    assert_true(yaml_parse(&doc, str_c(text), &err));
    struct yaml_emitter *e = yaml_emitter_new(&out);
    yaml_emit_tree(e, doc.root);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    assert_string_equal(out.p, want);
    buf_deinit(&out);
    yaml_doc_deinit(&doc);
}

static void yaml_keys_sort_numerically_with_symbols_before_letters(void **state)
{
    static const char *const pairs[][2] = {
        { "a9", "a10" },
        { "a1", "a01" },
        { "a01", "a2" },
        { "a19", "a100" },
        { "a1x", "a10x" },
        { "a12", "a101" },
        { "a102", "a1001" },
        { "a001", "a02" },
        { "1a002", "1a10" },
        { "-", "." },
        { "-", "0" },
        { "a0", "a00" },
        { "a100", "a101" },
        { "a1002", "a10001" },
        { "a9", "a99999999999999999999" },
        { "\u00a9", "A" },
        { "z", "\u00aa" },
        { "\u00ab", "A" },
        { "\u00f7", "A" },
        { "z", "\u00f8" },
        { "\U0001faff", "A" },
        { "\xc2\x80", "A" },
        { "\u00e4a", "\u00e4b" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        struct str a = str_c(pairs[i][0]), b = str_c(pairs[i][1]);
        if (yaml_key_cmp(a, b) != -1 || yaml_key_cmp(b, a) != 1 || yaml_key_cmp(a, a) != 0)
            fail_msg("%s does not come before %s", a.p, b.p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(quoting_matches_go_yaml),
        cmocka_unit_test(yaml_output_long_lines_are_folded),
        cmocka_unit_test(keys_sort_as_in_go_yaml),
        cmocka_unit_test(yaml_output_trees_round_trip),
        cmocka_unit_test(yaml_keys_sort_numerically_with_symbols_before_letters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
