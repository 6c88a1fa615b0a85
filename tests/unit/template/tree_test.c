/* Whole trees as text, which no error shows but the parser's fuzz target relies on. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "template/func_int.h"
#include "template/tree_int.h"

static void a_tree_and_its_copy_print_in_gos_spelling(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        { "a {{- /* c */}}{{ $x := 1|print  (.A).B $.C }}b", "a{{$x := 1 | print (.A).B $.C}}b" },
        { "{{ if 1 }}a{{ else if 2 }}b{{ else }}c{{ end }}", "{{if 1}}a{{else}}{{if 2}}b{{else}}c{{end}}{{end}}" },
        { "{{ range $i,$v := . }}{{ break }}{{ continue }}{{ end }}", "{{range $i, $v := .}}{{break}}{{continue}}{{end}}" },
        { "{{ with $ = nil }}{{ end }}", "{{with $ = nil}}{{end}}" },
        { "{{ template `a` }}{{ block `b` true }}c{{ end }}", "{{template \"a\"}}{{template \"b\" true}}" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct arena a;
        struct tree_map trees = { 0 };
        struct err err = { 0 };
        arena_init(&a, ARENA_NO_LIMIT);
        assert_true(tree_parse(&a, FUNC_GO, STR("f"), str_c(rows[i][0]), &trees, &err));
        const struct tree *t = map_get(&trees.map, STR("f"));
        assert_string_equal(node_text(&a, t->root), rows[i][1]);
        assert_string_equal(node_text(&a, node_copy(&a, t->root)), rows[i][1]);
        map_deinit(&trees.map);
        arena_deinit(&a);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_tree_and_its_copy_print_in_gos_spelling),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
