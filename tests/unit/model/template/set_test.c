/* Tests template sets, the renderer's caches and the limits on a rendering. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/skip.h"

#include "base/regex/effort.h"
#include "lib/alloc_count.h"
#include "model/template/template.h"

#include <stdio.h>

struct fixture {
    struct template_set *set;
    struct template_renderer *r;
    struct buf out;
    struct err err;
};

static void begin(struct fixture *f, const char *definitions)
{
    *f = (struct fixture){ .set = template_set_new(TEMPLATE_ALERTMANAGER) };
    assert_true(template_set_parse(f->set, STR("x.tmpl"), str_c(definitions), &f->err));
    f->r = template_renderer_new(f->set);
}

static void end(struct fixture *f)
{
    buf_deinit(&f->out);
    template_renderer_free(f->r);
    template_set_release(f->set);
}

static bool render(struct fixture *f, const struct template_run *run, const char *text)
{
    buf_reset(&f->out);
    return template_render_text(f->r, run, str_c(text), &f->out, &f->err);
}

static void later_template_file_overrides_unless_definition_is_blank(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    (void)state;
    begin(&f, "{{ define \"a\" }}1{{ end }}{{ define \"b\" }}2{{ end }}out");
    assert_true(template_set_parse(
        f.set, STR("y.tmpl"),
        STR("{{ define \"a\" }}3{{ end }}{{ define \"b\" }} \n{{/* */}}{{ end }}"), &f.err));
    assert_true(
        render(&f, &run, "{{ template \"a\" }}{{ template \"b\" }}{{ template \"x.tmpl\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("32out")));
    end(&f);
}

static void invalid_template_file_adds_no_definitions(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    (void)state;
    begin(&f, "{{ define \"a\" }}1{{ end }}");
    assert_false(template_set_parse(f.set, STR("bad.tmpl"),
                                    STR("{{ define \"a\" }}2{{ end }}{{ nofunc }}"), &f.err));
    assert_string_equal(f.err.text, "template: bad.tmpl:1: function \"nofunc\" not defined");
    assert_true(render(&f, &run, "{{ template \"a\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("1")));
    end(&f);
}

static void template_inline_definitions_are_local_to_their_text(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    (void)state;
    begin(&f, "{{ define \"a\" }}1{{ end }}");
    assert_true(render(&f, &run, "{{ define \"a\" }}9{{ end }}{{ template \"a\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("9")));
    assert_true(render(&f, &run, "{{ template \"a\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("1")));
    end(&f);
}

static void template_names_are_resolved_separately_for_each_text(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    (void)state;
    begin(&f, "{{ define \"a\" }}1{{ end }}{{ define \"b\" }}{{ template \"a\" }}{{ end }}");
    static const char *const rows[][2] = {
        { "{{ template \"b\" }}", "1" },
        { "{{ define \"a\" }}9{{ end }}{{ template \"b\" }}", "9" },
        { "{{ template \"b\" }}", "1" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_true(render(&f, &run, rows[i][0]));
        assert_true(str_eq(buf_view(&f.out), str_c(rows[i][1])));
    }
    end(&f);
}

static void template_output_limit_is_removed_after_rendering(void **state)
{
    struct fixture f;
    struct template_run run = { .output_bytes_max = 8 };
    (void)state;
    begin(&f, "");
    buf_c(&f.out, "before ");
    assert_true(template_render_text(f.r, &run, STR("12345678"), &f.out, &f.err));
    assert_false(template_render_text(f.r, &run, STR("1234{{ \"5678\" }}9"), &f.out, &f.err));
    assert_int_equal(f.err.code, ERR_LIMIT);
    assert_true(str_eq(buf_view(&f.out), STR("before 1234567812345678")));
    buf_c(&f.out, " and after");
    assert_true(str_ends(buf_view(&f.out), STR(" and after")));
    assert_int_equal(f.out.limit_bytes, 0);
    end(&f);
}

static void endless_template_hits_step_limit(void **state)
{
    struct fixture f;
    struct template_run run = { .steps_max = 20000,
                                .output_bytes_max = 4096,
                                .memory_bytes_max = 1 << 20 };
    (void)state;
    struct buf definitions = { 0 };
    buf_c(&definitions,
          "{{ define \"r\" }}{{ template \"r\" }}{{ end }}{{ define \"d0\" }}{{ end }}");
    for (int i = 1; i < 16; i++)
        buf_printf(&definitions,
                   "{{ define \"d%d\" }}{{ template \"d%d\" }}{{ template \"d%d\" }}{{ end }}", i,
                   i - 1, i - 1);
    begin(&f, definitions.p);
    buf_deinit(&definitions);
    static const char *const texts[] = {
        "{{ template \"r\" }}",
        "{{ template \"d15\" }}",
        "{{ range 1000000000 }}{{ end }}",
        "{{ range 1000000000 }}some text{{ end }}",
        "{{ $l := list }}{{ range 1000000000 }}{{ $l = append $l 1 }}{{ end }}",
        "{{ $s := \"aaaaaaaa\" }}{{ range 1000 }}{{ $s = print $s $s }}{{ end }}",
        "{{ printf \"%999999d\" 1 }}",
    };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        assert_false(render(&f, &run, texts[i]));
        assert_int_equal(f.err.code, ERR_LIMIT);
    }
    end(&f);
}

static bool spend(void *arg, uint64_t steps, struct err *err)
{
    uint64_t *spent = arg;
    *spent += steps;
    return *spent < 10000 || err_set(err, ERR_CANCELLED, "enough");
}

static void template_rendering_can_be_cancelled(void **state)
{
    struct fixture f;
    uint64_t spent = 0;
    struct template_run run = { .hooks =
                                    &(struct template_hooks){ .arg = &spent, .spend = spend } };
    (void)state;
    begin(&f, "");
    assert_false(render(&f, &run, "{{ range 1000000 }}{{ end }}"));
    assert_int_equal(f.err.code, ERR_CANCELLED);
    assert_in_range(spent, 10000, 10256);
    end(&f);
}

static void long_template_results_are_charged_to_cost_callback(void **state)
{
    struct fixture f;
    (void)state;
    begin(&f, "");

    /* This is the cost of one result, so no result can pass between two checks. */
    for (unsigned steps = 4096; steps < 4096 + 256; steps += 17) {
        char text[100];
        uint64_t spent = 0;
        struct template_run run = { .hooks =
                                        &(struct template_hooks){ .arg = &spent, .spend = spend } };
        (void)snprintf(text, sizeof text, "{{ range 1000 }}{{ $x := printf \"%%%ud\" 1 }}{{ end }}",
                       steps * 128);
        assert_false(render(&f, &run, text));
        assert_int_equal(f.err.code, ERR_CANCELLED);
        assert_in_range(spent, 10000, 10000 + steps + 256);
    }
    end(&f);
}

static void deep_template_nesting_is_rejected_without_crash(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    struct buf text = { 0 };
    (void)state;
    begin(&f, "");
    for (int i = 0; i < 5000; i++)
        buf_c(&text, "{{ if 1 }}");
    assert_false(render(&f, &run, text.p));
    buf_reset(&text);
    buf_c(&text, "{{ ");
    buf_fill(&text, '(', 5000);
    assert_false(render(&f, &run, text.p));
    assert_int_equal(f.err.code, ERR_LIMIT);
    buf_deinit(&text);
    end(&f);
}

static void route_label_templates_render_lazily_and_report_cycles(void **state)
{
    struct fixture f;
    static const struct label raw[] = {
        { STR_INIT("a"), STR_INIT("{{ routeLabels \"b\" }}{{ routeLabels \"b\" }}") },
        { STR_INIT("b"), STR_INIT("v{{ .x }}") },
        { STR_INIT("c"), STR_INIT("{{ routeLabels \"d\" }}") },
        { STR_INIT("d"), STR_INIT("{{ routeLabels \"c\" }}") },
    };
    struct tval_entry data[] = { { STR("x"), tval_int(7) } };
    struct template_hooks hooks = { .route_labels = { raw, ARRAY_LEN(raw) } };
    struct template_run run = { .data = tval_ref(&tval_dict_class, data, 1), .hooks = &hooks };
    (void)state;
    begin(&f, "");
    assert_true(render(&f, &run, "{{ routeLabels \"a\" }}{{ routeLabels \"nope\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("v7v7")));
    assert_false(render(&f, &run, "{{ routeLabels \"c\" }}"));
    assert_non_null(strstr(f.err.text, "route label cycle detected: c -> d -> c"));
    hooks.route_labels_rendered = true;
    assert_true(render(&f, &run, "{{ routeLabels \"b\" }}"));
    assert_true(str_eq(buf_view(&f.out), STR("v{{ .x }}")));
    end(&f);
}

static void template_check_allows_only_builtin_functions(void **state)
{
    struct err err = { 0 };
    (void)state;
    assert_true(template_check(STR("http://x/{{ .y | urlquery }}"), &err));
    assert_false(template_check(STR("{{ toUpper .x }}"), &err));
    assert_string_equal(err.text, "template: :1: function \"toUpper\" not defined");
}

static void repeated_template_rendering_does_not_allocate(void **state)
{
    struct fixture f;
    struct template_run run = { .data = tval_str(STR("x")) };
    const char *text = "{{ if eq . \"x\" }}{{ . | toUpper }}{{ range 3 }}{{ printf \"%d\" . | "
                       "urlquery }}{{ end }}{{ end }}";
    (void)state;
    begin(&f, "");
    for (int i = 0; i < 3; i++)
        assert_true(render(&f, &run, text));
    uint64_t before = alloc_count();
    assert_true(render(&f, &run, text));
    assert_int_equal(alloc_count() - before, 0);
    end(&f);
}

static void template_regexes_compiled_in_loop_do_not_accumulate(void **state)
{
    struct fixture f;
    struct template_run run = { 0 };
    (void)state;
    begin(&f, "");
    size_t before = alloc_live_bytes();
    assert_true(render(&f, &run,
                       "{{ range 4000 }}{{ if match (printf \"^a.%d+$\" .) \"ab3999\" }}{{ . }}{{ "
                       "end }}{{ end }}"));
    assert_true(str_eq(buf_view(&f.out), STR("393993999")));
    assert_true(alloc_live_bytes() < before + (4 << 20));
    end(&f);
}

static void message(struct fixture *f, const struct template_run *run, bool html, const char *text,
                    enum err_code code, const char *want)
{
    buf_reset(&f->out);
    f->err = (struct err){ 0 };
    bool ok = (html ? template_render_html : template_render_text)(f->r, run, str_c(text), &f->out,
                                                                   &f->err);
    if (f->err.code != code || ok != (code == ERR_NONE) ||
        !(ok ? str_eq(buf_view(&f->out), str_c(want)) : str_ends(err_text(&f->err), str_c(want))))
        fail_msg("%.200s: %.200s", text, ok ? f->out.p : f->err.text);
}

/* Returns `middle` nested in n pairs of open and close. The result is valid until b is reused. */
static const char *nested(struct buf *b, int n, const char *open, const char *middle,
                          const char *close)
{
    buf_reset(b);
    for (int i = 0; i <= 2 * n; i++)
        buf_c(b, i < n ? open : i == n ? middle : close);
    return b->p;
}

static void template_steps_count_instructions_and_long_results(void **state)
{
    static const struct {
        const char *text;
        uint64_t steps;
    } rows[] = {
        /* Each text ends with OP_RETURN, which is the last 1. */
        { "a{{ 1 }}b", 4 + 1 },
        { "{{ 1 | print (print) }}", 4 + 1 },
        { "{{ range 3 }}a{{ end }}", 2 + 3 * 2 + 1 },
        { "{{ range 300 }}{{ end }}", 2 + 300 + 1 },
        { "{{ $x := printf \"%1023d\" 1 }}", 4 + 1 },
        { "{{ $x := printf \"%1024d\" 1 }}", 4 + 8 + 1 },
        { "{{ $x := printf \"%128000d\" 1 }}", 4 + 1000 + 1 },
    };
    struct fixture f;
    (void)state;
    begin(&f, "");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_true(render(&f, &(struct template_run){ .steps_max = rows[i].steps }, rows[i].text));
        message(&f, &(struct template_run){ .steps_max = rows[i].steps - 1 }, false, rows[i].text,
                ERR_LIMIT, "the template takes too many steps");
    }
    message(&f, &(struct template_run){ .steps_max = 1 }, false, "a{{ 1 }}", ERR_LIMIT,
            "at <1>: the template takes too many steps");
    end(&f);
}

struct ledger {
    uint64_t reported[8];
    size_t n, abort_at, compilations;
};

static bool note(void *arg, uint64_t steps, struct err *err)
{
    struct ledger *l = arg;
    l->compilations += steps >= 4096;
    l->reported[l->n++ % ARRAY_LEN(l->reported)] = steps;
    return l->n != l->abort_at || err_set(err, ERR_CANCELLED, "enough");
}

static void template_cost_callback_receives_steps_and_can_abort(void **state)
{
    struct fixture f;
    struct ledger l;
    char subject[640];
    struct regex *re = regex_compile(STR("\\pL{2}x"), 0, &(struct err){ 0 });
    const uint64_t search = regex_steps(re, sizeof subject) / 32,
                   compilation = 16 * regex_effort(re);
    const struct {
        const char *text;
        uint64_t notified[4];
    } rows[] = {
        { "{{ range 900 }}{{ end }}", { 256, 256, 256 } },
        { "{{ match `\\pL{2}x` . }}", { 3 + 4096, compilation, search } },
        { "{{ reReplaceAll `\\pL{2}x` `` . }}",
          { 4 + 4096, compilation, search * (1 + sizeof subject / 64) } },
    };
    const struct template_run run = { .data = tval_str(str_of(memset(subject, 'a', sizeof subject),
                                                              sizeof subject)),
                                      .hooks = &(struct template_hooks){ .arg = &l, .spend = note },
                                      .steps_max = 1023 };
    (void)state;
    regex_release(re);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        for (size_t abort_at = 0; abort_at <= 3; abort_at++) {
            l = (struct ledger){ .abort_at = abort_at };
            begin(&f, "");
            assert_int_equal(render(&f, &run, rows[i].text), abort_at == 0);
            assert_int_equal(l.n, abort_at ? abort_at : 3);
            assert_memory_equal(l.reported, rows[i].notified, l.n * sizeof *l.reported);
            assert_true(!abort_at || (f.err.code == ERR_CANCELLED &&
                                      str_ends(err_text(&f.err), STR(": enough"))));
            end(&f);
        }
}

static void template_regex_is_cached_until_cache_is_full(void **state)
{
    struct fixture f;
    struct ledger l = { 0 };
    const struct template_run run = { .hooks =
                                          &(struct template_hooks){ .arg = &l, .spend = note } };
    (void)state;
    begin(&f, "");
    assert_true(
        render(&f, &run, "{{ range 2 }}{{ range 256 }}{{ match (print .) `` }}{{ end }}{{ end }}"));
    assert_int_equal(l.compilations, 256);
    assert_true(render(&f, &run, "{{ match `x` `` }}{{ match `0` `` }}{{ match `x` `` }}"));
    assert_int_equal(l.compilations, 258);
    end(&f);
}

static void template_memory_limit_excludes_earlier_arena_use(void **state)
{
    struct fixture f;
    struct arena a;
    struct template_run run = { .arena = &a };
    (void)state;
    begin(&f, "");
    arena_init(&a, ARENA_NO_LIMIT);
    message(&f, &run, false, "{{ list 1 2 }}", ERR_NONE, "[1 2]");
    run.memory_bytes_max = a.used_bytes;
    assert_true(a.used_bytes > 0);
    message(&f, &run, false, "{{ list 1 2 }}", ERR_NONE, "[1 2]");
    run.memory_bytes_max--;
    message(&f, &run, false, "{{ list 1 2 }}", ERR_LIMIT, "the template takes too much memory");
    arena_deinit(&a);
    end(&f);
}

static void template_deduplicates_its_last_eight_long_strings(void **state)
{
    static const struct {
        const char *order;
        size_t copies;
    } rows[] = { { "aa", 1 },
                 { "abab", 2 },
                 { "abcdefghabcdefgh", 8 },
                 { "abcdefghia", 10 },
                 { "abcdefghaiacdefgh", 9 },
                 { "abcdefghdabcefgh", 8 } };
    struct fixture f;
    (void)state;
    begin(&f, "");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct arena a;
        arena_init(&a, ARENA_NO_LIMIT);
        message(&f, &(struct template_run){ .arena = &a, .data = tval_str(str_c(rows[i].order)) },
                false,
                "{{ range len . }}{{ $s := index $ . | printf `%1024c` }}{{ if ne (index $s 1023) "
                "(index $ .) }}!{{ end }}{{ end }}",
                ERR_NONE, "");
        assert_int_equal(a.used_bytes / 1024, rows[i].copies);
        arena_deinit(&a);
    }
    end(&f);
}

static void one_template_result_takes_at_most_a_quarter_of_memory(void **state)
{
    static const char *const texts[] = {
        "{{ printf `%401d` 1 }}",
        "{{ printf `%q` . }}",
        "{{ printf `%+q` . }}",
        "{{ html . }}",
        "{{ js . }}",
        "{{ title . }}",
        "{{ toUpper . }}",
        "{{ toJson . }}",
        "{{ toJson (list . 1) }}",
        "{{ append nil 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 }}",
    };
    static const char *const pages[] = { "{{ list . }}", "<a b='{{ list . }}'>",
                                         "<title>{{ list . }}</title>",
                                         "<script>{{ . }}</script>" };
    struct fixture f;
    char long_text[401];
    const struct template_run run = {
        .data = tval_str(str_of(memset(long_text, 'a', sizeof long_text), sizeof long_text)),
        .memory_bytes_max = 1600
    };
    (void)state;
    begin(&f, "");
    message(&f, &run, false, "{{ printf `%400d` 1 | len }}", ERR_NONE, "400");
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        message(&f, &run, false, texts[i], ERR_LIMIT, "the result is too large");
    for (size_t i = 0; i < ARRAY_LEN(pages); i++)
        message(&f, &run, true, pages[i], ERR_LIMIT, "the result is too large");
    end(&f);
}

static void template_output_uses_lower_of_two_limits(void **state)
{
    struct fixture f;
    const struct template_run run = { .output_bytes_max = 4 };
    (void)state;
    begin(&f, "");
    for (size_t limit = 3; limit <= 5; limit++) {
        f.out.limit_bytes = limit;
        message(&f, &run, false, "{{ 12345 }}{{ .X }}", ERR_LIMIT,
                "at <12345>: the output is too large");
        assert_int_equal(f.out.overflow, limit <= 4);
        assert_int_equal(f.out.limit_bytes, limit);
    }
    message(&f, &run, false, "12345{{ 1 }}", ERR_LIMIT, "at <12345>: the output is too large");
    message(&f, &run, false, "12345", ERR_LIMIT, "the output is too large");
    f.out.overflow = true;
    assert_true(template_render_text(f.r, &run, STR_EMPTY, &f.out, &f.err));
    assert_false(template_render_text(f.r, &run, STR("a"), &f.out, &f.err));
    assert_true(f.out.overflow);
    end(&f);
}

static void template_value_nesting_is_limited_when_printing(void **state)
{
    struct fixture f;
    struct buf want = { 0 };
    (void)state;
    begin(&f, "");
#define DEEP(n, action)                                                                            \
    "{{ $l := 1 }}{{ range " #n " }}{{ $l = list $l }}{{ end }}{{ " action " $l }}"
    message(&f, &(struct template_run){ 0 }, false, DEEP(63, "print"), ERR_NONE,
            nested(&want, 63, "[", "1", "]"));
    message(&f, &(struct template_run){ 0 }, false, DEEP(64, "print"), ERR_LIMIT,
            "the result is too large");
    message(&f, &(struct template_run){ 0 }, false, DEEP(64, "toJson"), ERR_NONE,
            nested(&want, 64, "[", "1", "]"));
    message(&f, &(struct template_run){ 0 }, false, DEEP(65, "toJson"), ERR_LIMIT,
            "json: value nested too deeply");
#undef DEEP
    buf_deinit(&want);
    end(&f);
}

static void template_depth_limit_counts_only_open_constructs(void **state)
{
    struct fixture f;
    struct buf text = { 0 };
    const struct template_run run = { 0 };
    (void)state;
    begin(&f, "{{ define `r` }}{{ template `r` }}{{ end }}{{ define `p` }}{{ template `p` "
              "((((((((((((1)))))))))))) }}{{ end }}");
    message(&f, &run, true,
            nested(&text, TEMPLATE_DEPTH_MAX + 1, "{{ if (1) }}{{ end }}", "a",
                   "{{ define `t` }}{{ end }}"),
            ERR_NONE, "a");
    message(&f, &run, false, nested(&text, TEMPLATE_DEPTH_MAX + 1, "{{ if 1 }}", "", "{{ end }}"),
            ERR_LIMIT, ":1: max expression depth exceeded");
    message(&f, &run, false,
            nested(&text, TEMPLATE_DEPTH_MAX + 1, "{{ block `t` 1 }}", "", "{{ end }}"), ERR_LIMIT,
            "max expression depth exceeded");
    message(&f, &run, false, "{{ template `r` }}", ERR_LIMIT, ")");
    assert_non_null(strstr(f.err.text, ": exceeded maximum template depth ("));
    message(&f, &run, false, "{{ template `p` }}", ERR_LIMIT, ")");
    buf_deinit(&text);
    end(&f);
}

static void template_call_frames_survive_growth_of_the_stack(void **state)
{
    struct fixture f;
    struct buf text = { 0 };
    (void)state;
    begin(&f, "{{ define `r` }}{{ $n := len . }}{{ if . }}{{ template `r` slice . 1 }}{{ end }}"
              "{{ if ne $n (len $) }}!{{ end }}{{ end }}");
    struct template_run run = { .data = tval_str(
                                    str_c(nested(&text, TEMPLATE_DEPTH_MAX - 1, "a", "", ""))) };
    message(&f, &run, false, "a{{ template `r` . }}b", ERR_NONE, "ab");
    message(&f, &run, false, "{{ template `r` print . 1 }}", ERR_LIMIT,
            "exceeded maximum template depth (1000)");
    run.memory_bytes_max = 100000;
    message(&f, &run, false, "{{ define `e` }}{{ template `e` }}{{ end }}{{ template `e` }}",
            ERR_LIMIT, "takes too much memory");
    buf_deinit(&text);
    end(&f);
}

static void template_variables_in_scope_are_limited(void **state)
{
    struct fixture f;
    struct buf text = { 0 };
    const struct template_run run = { 0 };
    (void)state;
    begin(&f, "");
    message(&f, &run, false, nested(&text, 1024, "{{ $x := 1 }}", "{{ $x }}", ""), ERR_NONE, "1");
    message(&f, &run, false, nested(&text, 1025, "{{ $x := 1 }}", "", ""), ERR_LIMIT,
            "more than 1024 variables are in scope");
    message(&f, &run, false,
            nested(&text, 2000, "", "{{ $x := 1 }}", "{{ $x = 2 }}{{ if $y := 0 }}{{ end }}"),
            ERR_NONE, "");
    buf_deinit(&text);
    end(&f);
}

static void route_label_template_nesting_is_limited(void **state)
{
    struct fixture f;
    struct arena a;
    struct label chain[16];
    (void)state;
    begin(&f, "");
    arena_init(&a, ARENA_NO_LIMIT);
    for (int i = 0; i < 16; i++)
        chain[i] = (struct label){ arena_printf(&a, "%c", 'a' + i),
                                   arena_printf(&a, "{{ routeLabels `%c` }}", 'b' + i) };
    const struct template_run run = { .hooks = &(struct template_hooks){
                                          .route_labels = { chain, ARRAY_LEN(chain) } } };
    assert_true(render(&f, &run, "{{ routeLabels `b` }}"));
    assert_false(render(&f, &run, "{{ routeLabels `a` }}"));
    assert_int_equal(f.err.code, ERR_LIMIT);
    arena_deinit(&a);
    end(&f);
}

static void html_template_limits_javascript_template_literal_nesting(void **state)
{
    struct fixture f;
    struct buf text = { 0 }, literals = { 0 };
    const struct template_run run = { 0 };
    (void)state;
    begin(&f, "");
    for (int n = 32; n <= 33; n++) {
        buf_reset(&text);
        buf_printf(&text, "<script>%s</script>", nested(&literals, n, "`${", "1", "}`"));
        message(&f, &run, true, text.p, n == 32 ? ERR_NONE : ERR_INVALID,
                n == 32 ? text.p
                        : "template literal is nested too deeply at \"${1}`}`}`}`}`}`}`}`}\"");
    }
    buf_deinit(&text);
    buf_deinit(&literals);
    end(&f);
}

static void repeated_html_template_rendering_does_not_allocate(void **state)
{
    struct fixture f;
    const struct template_run run = { .data = tval_str(STR("a b")) };
    const char *text = "<!-- c --><a href='/{{ . }}'>{{ len . }}</a>",
               *want = "<a href='/a%20b'>3</a>";
    (void)state;
    begin(&f, "");
    for (int i = 0; i < 3; i++)
        message(&f, &run, true, text, ERR_NONE, want);
    uint64_t before = alloc_count();
    message(&f, &run, true, text, ERR_NONE, want);
    assert_int_equal(alloc_count() - before, 0);
    end(&f);
}

static void template_text_length_is_limited(void **state)
{
    struct fixture f;
    struct buf text = { 0 };
    (void)state;
    begin(&f, "");
    buf_fill(&text, 'a', TEMPLATE_TEXT_BYTES_MAX);
    assert_true(template_check(buf_view(&text), &f.err));
    buf_byte(&text, 'a');
    assert_false(template_check(buf_view(&text), &f.err));
    assert_false(template_set_parse(f.set, STR("long"), buf_view(&text), &f.err));
    message(&f, &(struct template_run){ 0 }, false, text.p, ERR_LIMIT,
            "template: the text is too long");
    buf_deinit(&text);
    end(&f);
}

static void template_text_is_cached_per_name_and_output_mode(void **state)
{
    struct fixture f;
    char name[] = "ab", text[] = "{{ `<` }}";
    (void)state;
    begin(&f, "");
    message(&f, &(struct template_run){ .name = str_c(name) }, false, text, ERR_NONE, "<");
    name[0] = text[4] = '>';
    message(&f, &(struct template_run){ .name = STR("ab") }, false, "{{ `<` }}", ERR_NONE, "<");
    message(&f, &(struct template_run){ .name = STR("ab") }, true, "{{ `<` }}", ERR_NONE, "&lt;");
    message(&f, &(struct template_run){ .name = STR("a") }, false, "b{{ `<` }}", ERR_NONE, "b<");
    message(&f, &(struct template_run){ .name = STR("a") }, false, "{{ nil }}", ERR_INVALID,
            "a:1:3: executing \"a\" at <nil>: nil is not a command");
    message(&f, &(struct template_run){ .name = STR("b") }, false, "{{ nil }}", ERR_INVALID,
            "b:1:3: executing \"b\" at <nil>: nil is not a command");
    message(&f, &(struct template_run){ .name = STR("b") }, true, "<a =", ERR_INVALID,
            "b:1:0: executing \"b\" at <<a =>: unexpected character in an HTML tag at \"=\"");
    message(&f, &(struct template_run){ .name = STR("x.tmpl"), .data = tval_bool(true) }, false,
            "a{{ if . }}{{ template `x.tmpl` false }}{{ end }}", ERR_NONE, "aa");
    message(&f, &(struct template_run){ 0 }, false, "\n\n{{ end }}", ERR_INVALID,
            "unexpected {{end}}");
    assert_int_equal(f.err.line, 3);
    end(&f);
}

static bool is_compiled(struct fixture *f, const char *text)
{
    uint64_t before = alloc_count();
    assert_true(render(f, &(struct template_run){ 0 }, text));
    return alloc_count() == before;
}

static void template_renderer_clears_cache_when_full(void **state)
{
    struct fixture f;
    char text[16];
    (void)state;
    begin(&f, "{{ define `a` }}1{{ end }}");
    for (int i = 1; i <= 4096; i++) {
        snprintf(text, sizeof text, "%d", i);
        message(&f, &(struct template_run){ 0 }, i == 2, text, ERR_NONE, text);
    }
    assert_true(is_compiled(&f, "1"));
    assert_false(is_compiled(&f, "0"));
    assert_false(is_compiled(&f, "1"));
    assert_true(is_compiled(&f, "1"));
    end(&f);
}

static struct zone *count_zones(void *arg, struct str name)
{
    (void)name;
    ++*(int *)arg;
    return NULL;
}

static void route_label_template_renders_once_as_text_or_html(void **state)
{
    static const struct label raw[] = {
        { STR_INIT("a"), STR_INIT("{{ routeLabels `b` }}") },
        { STR_INIT("b"), STR_INIT("{{ routeLabels `b` }}") },
        { STR_INIT("empty"), STR_INIT("") },
        { STR_INIT("tag"), STR_INIT("{{ `<` }}{{ $x := now }}") },
        { STR_INIT("wrong"), STR_INIT("a{{ end }}") },
    };
    struct fixture f;
    int requested = 0;
    struct template_hooks hooks = { .arg = &requested,
                                    .zone = count_zones,
                                    .route_labels = { raw, ARRAY_LEN(raw) } };
    const struct template_run run = { .hooks = &hooks };
    (void)state;
    begin(&f, "");
    message(
        &f, &run, false,
        "{{ $x := 1 }}{{ range 9 }}{{ routeLabels `tag` }}{{ routeLabels `empty` }}{{ end }}{{ $x "
        "}}",
        ERR_NONE, "<<<<<<<<<1");
    assert_int_equal(requested, 1);
    message(&f, &run, true, "{{ routeLabels `tag` }}", ERR_NONE, "&amp;lt;");
    message(&f, &run, false, "{{ routeLabels `a` }}", ERR_INVALID,
            "route label cycle detected: b -> b");
    message(&f, &run, false, "{{ routeLabels `wrong` }}", ERR_INVALID,
            "error calling routeLabels: template: :1: unexpected {{end}}");
    message(&f, &run, false, "{{ routeLabels `none` | printf `%q` }}", ERR_NONE, "\"\"");
    end(&f);
    template_renderer_free(NULL);
    template_set_release(NULL);
}

static void large_template_result_buffer_is_not_retained(void **state)
{
    struct fixture f;
    struct arena a;
    (void)state;
    begin(&f, "");
    size_t before = alloc_live_bytes();
    arena_init(&a, ARENA_NO_LIMIT);
    message(&f, &(struct template_run){ .arena = &a }, false,
            "{{ printf `%1000000d` 1 | html | len }}", ERR_NONE, "1000000");
    arena_deinit(&a);
    assert_true(alloc_live_bytes() < before + 500000);
    end(&f);
}

static void template_value_is_written_to_existing_json_writer(void **state)
{
    struct buf out = { 0 };
    struct json_writer w;
    const struct tval v = tval_at_time((struct wire_time){ 0, 0 }, 3600);
    (void)state;
    json_writer_init(&w, &out);
    jw_null(&w);
    assert_true(tval_write_json(&v, &w, &(struct err){ 0 }));
    assert_string_equal(out.p, "null,\"1970-01-01T01:00:00+01:00\"");
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(later_template_file_overrides_unless_definition_is_blank),
        cmocka_unit_test(invalid_template_file_adds_no_definitions),
        cmocka_unit_test(template_inline_definitions_are_local_to_their_text),
        cmocka_unit_test(template_names_are_resolved_separately_for_each_text),
        cmocka_unit_test(template_output_limit_is_removed_after_rendering),
        cmocka_unit_test(endless_template_hits_step_limit),
        cmocka_unit_test(template_rendering_can_be_cancelled),
        cmocka_unit_test(long_template_results_are_charged_to_cost_callback),
        cmocka_unit_test(deep_template_nesting_is_rejected_without_crash),
        cmocka_unit_test(route_label_templates_render_lazily_and_report_cycles),
        cmocka_unit_test(template_check_allows_only_builtin_functions),
        cmocka_unit_test(repeated_template_rendering_does_not_allocate),
        cmocka_unit_test(template_regexes_compiled_in_loop_do_not_accumulate),
        cmocka_unit_test(template_steps_count_instructions_and_long_results),
        cmocka_unit_test(template_cost_callback_receives_steps_and_can_abort),
        cmocka_unit_test(template_regex_is_cached_until_cache_is_full),
        cmocka_unit_test(template_memory_limit_excludes_earlier_arena_use),
        cmocka_unit_test(template_deduplicates_its_last_eight_long_strings),
        cmocka_unit_test(one_template_result_takes_at_most_a_quarter_of_memory),
        cmocka_unit_test(template_output_uses_lower_of_two_limits),
        cmocka_unit_test(template_value_nesting_is_limited_when_printing),
        cmocka_unit_test(template_depth_limit_counts_only_open_constructs),
        cmocka_unit_test(template_call_frames_survive_growth_of_the_stack),
        cmocka_unit_test(template_variables_in_scope_are_limited),
        cmocka_unit_test(route_label_template_nesting_is_limited),
        cmocka_unit_test(html_template_limits_javascript_template_literal_nesting),
        cmocka_unit_test(repeated_html_template_rendering_does_not_allocate),
        cmocka_unit_test(template_text_length_is_limited),
        cmocka_unit_test(template_text_is_cached_per_name_and_output_mode),
        cmocka_unit_test(template_renderer_clears_cache_when_full),
        cmocka_unit_test(route_label_template_renders_once_as_text_or_html),
        cmocka_unit_test(large_template_result_buffer_is_not_retained),
        cmocka_unit_test(template_value_is_written_to_existing_json_writer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
