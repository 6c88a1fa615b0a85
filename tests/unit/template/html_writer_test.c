/* Tests the contextual escaping of HTML templates. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/template/render.h"

static const struct template_run run;

static void check_html_renderings(const struct rendering *rows, size_t n)
{
    for (size_t i = 0; i < n; i++)
        check_rendering(TEMPLATE_ALERTMANAGER, /*html=*/true, &run, &rows[i]);
}

/* As in Go, ZgotmplZ replaces a value that is unsafe in its context. */
static void html_template_values_are_escaped_by_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "<p>{{ \"<b>&'\\\"+\" }}</p>", .want = "<p>&lt;b&gt;&amp;&#39;&#34;&#43;</p>" },
        { .text = "<p title={{ \"a b\" }} id={{ \"\" }}>",
          .want = "<p title=a&#32;b id=ZgotmplZ>" },
        { .text = "<a href=\"{{ \"javascript:x\" }}\">", .want = "<a href=\"#ZgotmplZ\">" },
        { .text = "<a href=\"/x?q={{ \"a b&c\" }}\">", .want = "<a href=\"/x?q=a%20b%26c\">" },
        { .text = "<a href=\"{{ \"http://h/a b?c=d&e\" }}\">",
          .want = "<a href=\"http://h/a%20b?c=d&amp;e\">" },
        { .text = "<a onclick=\"f({{ \"a\" }})\">", .want = "<a onclick=\"f(&#34;a&#34;)\">" },
        { .text = "<script>x = {{ 3 }}; y = \"{{ \"</script>\" }}\"</script>",
          .want = "<script>x =  3 ; y = \"\\u003c\\/script\\u003e\"</script>" },
        { .text = "<script>x = `${ {{ 1 }} }{{ \"$\" }}`</script>",
          .want = "<script>x = `${  1  }\\u0024`</script>" },
        { .text = "<script>/a{{ \"\" }}/</script>", .want = "<script>/a(?:)/</script>" },
        { .text = "<style>a { b: {{ \"expression(1)\" }} }</style>",
          .want = "<style>a { b: ZgotmplZ }</style>" },
        { .text = "<p style=\"background: url('{{ \"javascript:x\" }}')\">",
          .want = "<p style=\"background: url('#ZgotmplZ')\">" },
        { .text = "<img srcset=\"{{ \"/a.png 2x, javascript:x\" }}\">",
          .want = "<img srcset=\"/a.png 2x,#ZgotmplZ\">" },
        { .text = "<{{ \"p\" }} {{ \"onclick\" }}=x>", .want = "&lt;p onclick=x>" },
        { .text = "<p {{ \"onclick\" }}=\"x\">", .want = "<p ZgotmplZ=\"x\">" },
        { .text = "<textarea>{{ \"</textarea>\" }}</textarea>",
          .want = "<textarea>&lt;/textarea&gt;</textarea>" },
        { .text = "{{ print nil }}|{{ .x }}|", .want = "&lt;nil&gt;||" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

static void html_template_trusts_safe_strings_in_matching_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ \"<b>\" | safeHtml }}<p title=\"{{ \"<b>x</b>&amp;\" | safeHtml }}\">",
          .want = "<b><p title=\"x&amp;\">" },
        { .text = "<a href=\"{{ \"javascript:x\" | safeUrl }}\">{{ \"<\" | safeUrl }}",
          .want = "<a href=\"javascript:x\">&lt;" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

/* HTML, CSS and JavaScript comments are removed, and a "<" that starts no tag is escaped. */
static void html_template_literal_text_is_cleaned(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "a<!-- c {{ 1 }} -->b a < b", .want = "ab a &lt; b" },
        { .text = "<style>/* c */a</style><script>/* c\n */x // d\n</script>",
          .want = "<style> a</style><script>\nx \n</script>" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

static void malformed_html_template_fails_without_output(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "x{{ 1 }}<a href=\"", .error = "ends in a non-text context" },
        { .text = "{{ define `t` }}{{ if 0 }}<a{{ end }}{{ end }}x{{ template `t` }}",
          .error = "different contexts" },
        { .text = "x{{ 1 }}<a b\"c>", .error = "unexpected character in an HTML tag" },
        { .text = "x<script>/[{{ 1 }}]/</script>", .error = "cannot be escaped" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));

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
        { .text = "{{ define \"t\" }}{{ . }}{{ end }}{{ template \"t\" \"<\" }}<a href=\"/?"
                  "{{ template \"t\" \"<\" }}\"><script>{{ template \"t\" \"<\" }}</script>",
          .want = "&lt;<a href=\"/?%3c\"><script>\"\\u003c\"</script>" },
        { .text = "{{ define \"r\" }}{{ if . }}<b>{{ template \"r\" false }}</b>{{ end }}"
                  "{{ end }}{{ template \"r\" true }}",
          .want = "<b></b>" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

static void html_template_does_not_escape_twice_after_an_escaper(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ \"<\" | html }}{{ html \"<\" 1 }}", .want = "&lt;&lt;1" },
        { .text = "<a href=\"/?{{ \"a b\" | urlquery }}\">", .want = "<a href=\"/?a&#43;b\">" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

/* The same comment is removed in text, kept in an attribute and escaped in a title. */
static void html_template_repeated_text_is_edited_for_each_context(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ define `t` }}<!--a-->{{ end }}{{ range 2 }}{{ template `t` }}<b c='"
                  "{{ template `t` }}'><title>{{ template `t` }}</title>{{ end }}",
          .want = "<b c='<!--a-->'><title>&lt;!--a--></title><b "
                  "c='<!--a-->'><title>&lt;!--a--></title>" },
        /* The text "=" follows more different names than the cache keeps. */
        { .text = "<b{{ range 12 }} {{ if eq . 11 }}on{{ end }}x{{ . }}={{ `a` }}{{ end }}>",
          .want = "<b x0=a x1=a x2=a x3=a x4=a x5=a x6=a x7=a x8=a x9=a x10=a onx11=&#34;a&#34;>" },
    };
    check_html_renderings(rows, ARRAY_LEN(rows));
}

/* Each loop processes 100,000 bytes 10,000 times but writes little. The first has a comment, which
 * is removed. The second has an unsafe URL, which is replaced. */
static void html_text_without_output_counts_toward_step_limit(void **state)
{
    (void)state;
    struct buf text = { 0 };
    buf_printf(&text, "{{ range 10000 }}<!--%0100000d-->{{ end }}", 0);
    check_html_renderings(
        &(struct rendering){ .text = text.p, .error = "the template takes too many steps" }, 1);
    buf_reset(&text);
    buf_printf(&text, "{{ $l := list `a:%0100000d` }}{{ range 10000 }}<a href='{{ $l }}'>{{ end }}",
               0);
    check_html_renderings(
        &(struct rendering){ .text = text.p, .error = "the template takes too many steps" }, 1);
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

    /* After one complete check, 100 steps are sufficient. */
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
