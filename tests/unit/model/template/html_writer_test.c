/* Tests the contextual escaping of HTML templates. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/model/template/render.h"

static const struct template_run run;

static void check(const struct rendering *rows, size_t n)
{
    for (size_t i = 0; i < n; i++)
        check_rendering(TEMPLATE_ALERTMANAGER, true, &run, &rows[i]);
}

static void html_template_values_are_escaped_by_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "<p>{{ \"<b>&'\\\"+\" }}</p>", "<p>&lt;b&gt;&amp;&#39;&#34;&#43;</p>", NULL },
        { "<p title={{ \"a b\" }} id={{ \"\" }}>", "<p title=a&#32;b id=ZgotmplZ>", NULL },
        { "<a href=\"{{ \"javascript:x\" }}\">", "<a href=\"#ZgotmplZ\">", NULL },
        { "<a href=\"/x?q={{ \"a b&c\" }}\">", "<a href=\"/x?q=a%20b%26c\">", NULL },
        { "<a href=\"{{ \"http://h/a b?c=d&e\" }}\">", "<a href=\"http://h/a%20b?c=d&amp;e\">",
          NULL },
        { "<a onclick=\"f({{ \"a\" }})\">", "<a onclick=\"f(&#34;a&#34;)\">", NULL },
        { "<script>x = {{ 3 }}; y = \"{{ \"</script>\" }}\"</script>",
          "<script>x =  3 ; y = \"\\u003c\\/script\\u003e\"</script>", NULL },
        { "<script>x = `${ {{ 1 }} }{{ \"$\" }}`</script>",
          "<script>x = `${  1  }\\u0024`</script>", NULL },
        { "<script>/a{{ \"\" }}/</script>", "<script>/a(?:)/</script>", NULL },
        { "<style>a { b: {{ \"expression(1)\" }} }</style>", "<style>a { b: ZgotmplZ }</style>",
          NULL },
        { "<p style=\"background: url('{{ \"javascript:x\" }}')\">",
          "<p style=\"background: url('#ZgotmplZ')\">", NULL },
        { "<img srcset=\"{{ \"/a.png 2x, javascript:x\" }}\">",
          "<img srcset=\"/a.png 2x,#ZgotmplZ\">", NULL },
        { "<{{ \"p\" }} {{ \"onclick\" }}=x>", "&lt;p onclick=x>", NULL },
        { "<p {{ \"onclick\" }}=\"x\">", "<p ZgotmplZ=\"x\">", NULL },
        { "<textarea>{{ \"</textarea>\" }}</textarea>", "<textarea>&lt;/textarea&gt;</textarea>",
          NULL },
        { "{{ print nil }}|{{ .x }}|", "&lt;nil&gt;||", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void html_template_trusts_safe_strings_in_matching_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "{{ \"<b>\" | safeHtml }}<p title=\"{{ \"<b>x</b>&amp;\" | safeHtml }}\">",
          "<b><p title=\"x&amp;\">", NULL },
        { "<a href=\"{{ \"javascript:x\" | safeUrl }}\">{{ \"<\" | safeUrl }}",
          "<a href=\"javascript:x\">&lt;", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void html_template_literal_text_is_cleaned(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "a<!-- c {{ 1 }} -->b a < b", "ab a &lt; b", NULL },
        { "<style>/* c */a</style><script>/* c\n */x // d\n</script>",
          "<style> a</style><script>\nx \n</script>", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void malformed_html_template_fails_without_output(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "x{{ 1 }}<a href=\"", NULL, "ends in a non-text context" },
        { "{{ define `t` }}{{ if 0 }}<a{{ end }}{{ end }}x{{ template `t` }}", NULL,
          "different contexts" },
        { "x{{ 1 }}<a b\"c>", NULL, "unexpected character in an HTML tag" },
        { "x<script>/[{{ 1 }}]/</script>", NULL, "cannot be escaped" },
    };
    check(rows, ARRAY_LEN(rows));

    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    struct template_renderer *renderer = template_renderer_new(set);
    struct buf out = { 0 };
    buf_c(&out, "before");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_false(
            template_render_html(renderer, &run, str_c(rows[i].text), &out, &(struct err){ 0 }));
        assert_string_equal(out.p, "before");
    }
    buf_deinit(&out);
    template_renderer_free(renderer);
    template_set_release(set);
}

static void html_template_is_escaped_for_each_calling_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "{{ define \"t\" }}{{ . }}{{ end }}{{ template \"t\" \"<\" }}<a href=\"/?{{ template "
          "\"t\" \"<\" }}\">"
          "<script>{{ template \"t\" \"<\" }}</script>",
          "&lt;<a href=\"/?%3c\"><script>\"\\u003c\"</script>", NULL },
        { "{{ define \"r\" }}{{ if . }}<b>{{ template \"r\" false }}</b>{{ end }}{{ end }}{{ "
          "template \"r\" true }}",
          "<b></b>", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void html_template_does_not_escape_twice_after_an_escaper(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "{{ \"<\" | html }}{{ html \"<\" 1 }}", "&lt;&lt;1", NULL },
        { "<a href=\"/?{{ \"a b\" | urlquery }}\">", "<a href=\"/?a&#43;b\">", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void html_template_repeated_text_is_edited_for_each_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { "{{ define `t` }}<!--a-->{{ end }}{{ range 2 }}{{ template `t` }}<b c='{{ template `t` "
          "}}'>"
          "<title>{{ template `t` }}</title>{{ end }}",
          "<b c='<!--a-->'><title>&lt;!--a--></title><b c='<!--a-->'><title>&lt;!--a--></title>",
          NULL },
        /* The text "=" follows more different names than the cache keeps. */
        { "<b{{ range 12 }} {{ if eq . 11 }}on{{ end }}x{{ . }}={{ `a` }}{{ end }}>",
          "<b x0=a x1=a x2=a x3=a x4=a x5=a x6=a x7=a x8=a x9=a x10=a onx11=&#34;a&#34;>", NULL },
    };
    check(rows, ARRAY_LEN(rows));
}

static void html_text_without_output_counts_toward_step_limit(void **state)
{
    (void)state;
    struct buf text = { 0 };
    buf_printf(&text, "{{ range 10000 }}<!--%0100000d-->{{ end }}", 0);
    check(&(struct rendering){ text.p, NULL, "the template takes too many steps" }, 1);
    buf_reset(&text);
    buf_printf(&text, "{{ $l := list `a:%0100000d` }}{{ range 10000 }}<a href='{{ $l }}'>{{ end }}",
               0);
    check(&(struct rendering){ text.p, NULL, "the template takes too many steps" }, 1);
    buf_deinit(&text);
}

static void html_template_branches_are_checked_once_within_step_limit(void **state)
{
    (void)state;
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    struct template_renderer *renderer = template_renderer_new(set);
    struct buf text = { 0 }, out = { 0 };
    struct err err = { 0 };
    const struct template_run limited = { .steps_max = 100 };

    /* Only the check reads the long text. An interrupted check leaves no result in the cache. */
    buf_printf(&text, "{{ if false }}%010000d{{ end }}", 0);
    for (int i = 0; i < 2; i++) {
        assert_false(template_render_html(renderer, &limited, buf_view(&text), &out, &err));
        assert_int_equal(err.code, ERR_LIMIT);
    }
    assert_true(template_render_html(renderer, &run, buf_view(&text), &out, &err));
    assert_true(template_render_html(renderer, &limited, buf_view(&text), &out, &err));

    /* A conflict is remembered too. */
    buf_c(&text, "{{ if false }}<a{{ end }}");
    for (int i = 0; i < 2; i++) {
        assert_false(
            template_render_html(renderer, i ? &limited : &run, buf_view(&text), &out, &err));
        assert_int_equal(err.code, ERR_INVALID);
    }

    buf_deinit(&text);
    buf_deinit(&out);
    template_renderer_free(renderer);
    template_set_release(set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(html_template_values_are_escaped_by_context),
        cmocka_unit_test(html_template_trusts_safe_strings_in_matching_context),
        cmocka_unit_test(html_template_literal_text_is_cleaned),
        cmocka_unit_test(malformed_html_template_fails_without_output),
        cmocka_unit_test(html_template_is_escaped_for_each_calling_context),
        cmocka_unit_test(html_template_does_not_escape_twice_after_an_escaper),
        cmocka_unit_test(html_template_repeated_text_is_edited_for_each_context),
        cmocka_unit_test(html_text_without_output_counts_toward_step_limit),
        cmocka_unit_test(html_template_branches_are_checked_once_within_step_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
