/* Tests the execution of templates: actions, control structures and errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/template/render.h"

static const struct label labels[] = { { STR_INIT("a"), STR_INIT("1") },
                                       { STR_INIT("b"), STR_INIT("2") } };
static struct tval_entry entries[3];
static struct template_run run;

static int setup(void **state)
{
    (void)state;
    entries[0] = (struct tval_entry){ STR("L"), tval_labels((struct labels){ labels, 2 }) };
    entries[1] = (struct tval_entry){ STR("S"), tval_str(STR("text")) };
    entries[2] =
        (struct tval_entry){ STR("T"),
                             tval_at_time((struct wire_time){ 1709287200, 123456789 }, 0) };
    run = (struct template_run){ .data = DATA(entries), .now = { 1700000000, 0 } };
    return 0;
}

/* .S is "text", .L is the label set {a="1", b="2"}, and .T is a time. A missing label is empty,
 * whereas a missing key of the dot has no value. */
static void template_actions_print_values_as_go_does(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ .S }} {{ 1 }} {{ 1.5 }} {{ 1e6 }} {{ true }} {{ 'x' }}",
          .want = "text 1 1.5 1e+06 true 120" },
        { .text = "{{ .L }}", .want = "map[a:1 b:2]" },
        { .text = "{{ list 1 \"a\" nil }}", .want = "[1 a <nil>]" },
        { .text = "{{ .T }}", .want = "2024-03-01 10:00:00.123456789 +0000 UTC" },
        { .text = "{{ .nope }}|{{ .L.nope }}|{{ .nope.deeper }}",
          .want = "<no value>||<no value>" },
    };
    CHECK_TEXTS(rows, &run);
}

/* .S is "text" and .L is the label set {a="1", b="2"}. */
static void template_control_structures_nest_and_scope_variables(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ if 0 }}a{{ else if 1 }}b{{ else }}c{{ end }}", .want = "b" },
        { .text = "{{ with 0 }}a{{ else with 2 }}{{ . }}{{ end }}", .want = "2" },
        { .text = "{{ range $k, $v := .L }}{{ $k }}={{ $v }};{{ end }}", .want = "a=1;b=2;" },
        { .text = "{{ range 3 }}{{ . }}{{ else }}e{{ end }}{{ range 0 }}x{{ else }}e{{ end }}",
          .want = "012e" },
        { .text = "{{ range $i := 5 }}{{ if eq $i 3 }}{{ break }}{{ end }}{{ if eq $i 1 }}"
                  "{{ continue }}{{ end }}{{ $i }}{{ end }}",
          .want = "02" },
        { .text = "{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ $x := 3 }}{{ $x }}{{ end }}{{ $x }}",
          .want = "32" },
        { .text = "{{ with .S }}{{ . }}{{ $.S }}{{ end }}", .want = "texttext" },
    };
    CHECK_TEXTS(rows, &run);
}

/* .S is "text". A call without an argument has no dot. */
static void template_definitions_are_called_with_their_own_dot(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ define \"x\" }}<{{ . }}{{ $ }}>{{ end }}{{ template \"x\" .S }}"
                  "{{ template \"x\" }}",
          .want = "<texttext><<no value><no value>>" },
        { .text = "{{ block \"b\" 1 }}{{ . }}{{ end }}", .want = "1" },
        { .text = "{{ define \"x\" }}a{{ end }}{{ define \"x\" }} {{ end }}{{ template \"x\" }}",
          .want = "a" },
        { .text = "{{ define \"x\" }}1{{ end }}{{ define \"x\" }}2{{ end }}",
          .error = "multiple definition of template \"x\"" },
        { .text = "{{ if false }}{{ template \"nope\" }}{{ end }}ok", .want = "ok" },
        { .text = "{{ template \"nope\" }}", .error = "template \"nope\" not defined" },
    };
    CHECK_TEXTS(rows, &run);
}

/* .S is "text" and .L is the label set {a="1", b="2"}. */
static void template_execution_errors_include_position_and_action(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ .S.x }}",
          .error =
              "template: :1:5: executing \"\" at <.S.x>: can't evaluate field x in type string" },
        { .text = "a\n  {{ toUpper 1 }}",
          .error = "template: :2:13: executing \"\" at <1>: expected string; found 1" },
        { .text = "{{ define \"t\" }}{{ index . 5 }}{{ end }}{{ template \"t\" (list 1) }}",
          .error = "executing \"t\" at <index . 5>: error calling index: index out of range: 5" },
        { .text = "{{ nil }}", .error = "<nil>: nil is not a command" },
        { .text = "{{ .L.a 1 }}", .error = "a is not a method but has arguments" },
        { .text = "{{ 1 2 }}", .error = "can't give argument to non-function 1" },
        { .text = "{{ toUpper }}", .error = "wrong number of args for toUpper: want 1 got 0" },
        { .text = "{{ toUpper nil }}", .error = "cannot assign nil to string" },
        { .text = "{{ \"a\" | safeHtml | toUpper }}",
          .error = "wrong type for value; expected string; got template.HTML" },
        { .text = "{{ range .S }}{{ end }}", .error = "range can't iterate over text" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_parse_errors_name_the_line(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "\n{{ end }}", .error = "template: :2: unexpected {{end}}" },
        { .text = "{{ if }}{{ end }}", .error = "template: :1: missing value for if" },
        { .text = "{{ nofunc }}", .error = "function \"nofunc\" not defined" },
        { .text = "{{ $x }}", .error = "undefined variable \"$x\"" },
        { .text = "{{ 1 | 2 }}", .error = "non executable command in pipeline stage 2" },
        { .text = "{{ \"a }}", .error = "unterminated quoted string" },
        { .text = "{{ '\\q' }}", .error = "invalid syntax" },
        { .text = "{{", .error = "unclosed action" },
        { .text = "{{ .a-b }}", .error = "bad character U+002D '-'" },
        { .text = "{{ 99999999999999999999 }}", .error = "integer overflow" },
        { .text = "{{ break }}", .error = "{{break}} outside {{range}}" },
        { .text = "{{ /* x */ }}", .error = "unexpected" },
        { .text = "{{ define \"x\" }}", .error = "unexpected EOF" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_trim_marks_remove_space_around_actions(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "a \n {{- 1 -}} \t b", .want = "a1b" },
        { .text = "x {{- /* c */ -}} y", .want = "xy" },
        { .text = "x {{ -3 }}", .want = "x -3" },
        { .text = "a{{/* c */}}b", .want = "ab" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_time_value_keeps_its_location(void **state)
{
    (void)state;
    static const struct label names[] = { { STR_INIT("a"), STR_INIT("1") } };
    struct tval_entry places[] = {
        { STR("L"), tval_labels((struct labels){ names, 1 }) },
        { STR("T"), tval_at_time((struct wire_time){ 1709287200, 0 }, 0) },
        { STR("Z"), tval_at_time((struct wire_time){ 1709287200, 0 }, 7200) },
    };
    struct template_run at = { .data = DATA(places) };
    static const struct rendering rows[] = {
        { .text = "<{{ .T.Location }}>", .want = "<UTC>" },
        { .text = "<{{ .Z.Location }}>", .want = "<>" }, /* an offset has no name in Go either */
        { .text = "{{ .T.In .Z.Location }}", .want = "2024-03-01 12:00:00 +0200 +0200" },
        { .text = "{{ .Z.In .T.Location }}", .want = "2024-03-01 10:00:00 +0000 UTC" },
        { .text = "<{{ .Z.Location.String }}>", .want = "<>" },
    };
    CHECK_TEXTS(rows, &at);
}

/* The call of index would fail if it were evaluated. */
static void template_logical_functions_stop_early_and_return_operands(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ and 1 0 (index \"\" 9) }}", .want = "0" },
        { .text = "{{ or \"\" \"x\" (index \"\" 9) }}", .want = "x" },
        { .text = "{{ 5 | and 1 }}", .want = "5" },
    };
    CHECK_TEXTS(rows, &run);
}

/* .S is a string and .L is a map. */
static void template_comparisons_reject_mixed_kinds(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ eq 1 2 1 }}{{ ne \"a\" \"b\" }}{{ lt 1 2 }}{{ ge 2.0 1.5 }}",
          .want = "truetruetruetrue" },
        { .text = "{{ eq nil nil }}{{ eq .S nil }}", .want = "truefalse" },
        { .text = "{{ eq 1 1.0 }}", .error = "incompatible types for comparison" },
        { .text = "{{ lt true false }}", .error = "invalid type for comparison" },
        { .text = "{{ eq .L .L }}", .error = "non-comparable type" },
        { .text = "{{ eq 1 }}", .error = "missing argument for comparison" },
    };
    CHECK_TEXTS(rows, &run);
}

/* .S is the string "text", so .S.x fails. */
static void template_output_before_failure_is_kept(void **state)
{
    (void)state;
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    struct template_renderer *renderer = template_renderer_new(set);
    struct buf out = { 0 };
    struct err err = { 0 };
    assert_false(template_render_text(renderer, &run, STR("ab{{ .S }}{{ .S.x }}c"), &out, &err));
    assert_true(str_eq(buf_view(&out), STR("abtext")));
    buf_deinit(&out);
    template_renderer_free(renderer);
    template_set_release(set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(template_actions_print_values_as_go_does),
        cmocka_unit_test(template_control_structures_nest_and_scope_variables),
        cmocka_unit_test(template_definitions_are_called_with_their_own_dot),
        cmocka_unit_test(template_execution_errors_include_position_and_action),
        cmocka_unit_test(template_parse_errors_name_the_line),
        cmocka_unit_test(template_trim_marks_remove_space_around_actions),
        cmocka_unit_test(template_time_value_keeps_its_location),
        cmocka_unit_test(template_logical_functions_stop_early_and_return_operands),
        cmocka_unit_test(template_comparisons_reject_mixed_kinds),
        cmocka_unit_test(template_output_before_failure_is_kept),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
