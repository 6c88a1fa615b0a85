/* Tests XML parsing, its limits and the conversion to JSON. */
#include "base/buf.h"
#include "base/json/xml.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static void assert_converts_to_json(const char *xml, const char *want)
{
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    const struct xml_node *top = xml_parse(&a, str_c(xml), &err);
    if (!top)
        fail_msg("%s", err.text);
    json_t *json = xml_to_json(top), *wanted = json_loads(want, JSON_DECODE_ANY, NULL);
    assert_non_null(wanted);
    assert_true(json_equal(json, wanted));
    json_decref(json);
    json_decref(wanted);
    arena_deinit(&a);
}

static void xml_elements_convert_to_json_strings_objects_and_arrays(void **state)
{
    (void)state;
    assert_converts_to_json("<a>x &amp; y</a>", "\"x & y\"");
    assert_converts_to_json("<a xmlns='u'><b/><n:c xmlns:n='v'>1</n:c></a>",
                            "{\"b\":\"\",\"c\":\"1\"}");
    assert_converts_to_json("<a><i>1</i><i><x>2</x></i><i>3</i><j>4</j></a>",
                            "{\"i\":[\"1\",{\"x\":\"2\"},\"3\"],\"j\":\"4\"}");
}

static void excessive_xml_nesting_and_expansion_are_rejected(void **state)
{
    struct arena a;
    struct err err = { 0 };
    struct buf deep = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);

    /* The elements are nested one level deeper than the limit. */
    for (int i = 0; i <= XML_DEPTH_MAX; i++)
        buf_c(&deep, "<a>");
    assert_null(xml_parse(&a, buf_view(&deep), &err));
    assert_non_null(strstr(err.text, "too deep"));

    /* Each entity repeats the previous one ten times, so e9 expands to 10^9 copies of e0. */
    buf_reset(&deep);
    buf_c(&deep, "<!DOCTYPE a [<!ENTITY e0 \"laughs\">");
    for (int i = 1; i < 10; i++)
        buf_printf(&deep, "<!ENTITY e%d \"&e%d;&e%d;&e%d;&e%d;&e%d;&e%d;&e%d;&e%d;&e%d;&e%d;\">", i,
                   i - 1, i - 1, i - 1, i - 1, i - 1, i - 1, i - 1, i - 1, i - 1, i - 1);
    buf_c(&deep, "]><a>&e9;</a>");
    assert_null(xml_parse(&a, buf_view(&deep), &err));
    buf_deinit(&deep);
    arena_deinit(&a);
}

static void xml_element_exposes_text_source_and_enabled_attribute(void **state)
{
    struct arena a;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    const struct xml_node *top = xml_parse(
        &a, STR("<a>1<b x='enabled' y='2' enabled='yes'>&lt;<c/></b>2<d>3</d><d>4</d></a>"), &err);
    const struct xml_node *b = xml_child(top, "b");

    /* `text` is an element's own decoded text, and `inner` is the source between its tags. */
    assert_true(str_eq(top->text, STR("12")) && top->enabled.n == 0);
    assert_true(str_eq(b->text, STR("<")) && str_eq(b->inner, STR("&lt;<c/>")) &&
                str_eq(b->enabled, STR("yes")));
    assert_int_equal(xml_child(b, "c")->inner.n, 0);

    /* A lookup finds the first direct child of that name. <c> is not a direct child of <a>. */
    assert_true(str_eq(xml_text(top, "d"), STR("3")));
    assert_int_equal(xml_text(top, "c").n + xml_text(NULL, "c").n, 0);
    assert_null(xml_parse(&a, STR("<a>open\n<b>too</a>"), &err));
    assert_string_equal(err.text, "XML: line 2: mismatched tag");
    arena_deinit(&a);
}

/* Nests <b/> inside `open` <a> elements, which puts it first at the depth limit and then one
 * level beyond it. */
static void empty_xml_element_beyond_max_depth_is_rejected(void **state)
{
    struct arena a;
    struct buf text = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int open = XML_DEPTH_MAX - 1; open <= XML_DEPTH_MAX; open++) {
        struct err err = { 0 };
        buf_reset(&text);
        for (int i = 0; i <= 2 * open; i++)
            buf_c(&text, i < open ? "<a>x" : i == open ? "<b/>" : "</a>");
        assert_int_equal(xml_parse(&a, buf_view(&text), &err) != NULL, open < XML_DEPTH_MAX);
        assert_string_equal(err.text, open < XML_DEPTH_MAX ? "" : "XML: line 1: too deep");
    }
    buf_deinit(&text);
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(xml_elements_convert_to_json_strings_objects_and_arrays),
        cmocka_unit_test(excessive_xml_nesting_and_expansion_are_rejected),
        cmocka_unit_test(xml_element_exposes_text_source_and_enabled_attribute),
        cmocka_unit_test(empty_xml_element_beyond_max_depth_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
