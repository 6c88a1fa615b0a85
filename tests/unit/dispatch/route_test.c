/* Tests the validation, compilation, matching and printing of the routing tree. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "config/config.h"
#include "dispatch/route_config.h"
#include "dispatch/route_int.h"
#include "dispatch/route_print.h"
#include "lib/alloc_count.h"

#include <stdio.h>

struct loaded {
    struct config *config;
    struct route_tree *tree;
};

static void load(struct loaded *l, const char *yaml)
{
    struct err err = { 0 };
    struct config_options o = { .path = STR("alertmanager.yml") };
    struct route_env env = { 0 };
    if (!config_load(str_c(yaml), &o, &l->config, NULL, &err))
        fail_msg("%s", err.text);
    l->tree = route_tree_new(l->config->route, &env, &err);
    assert_non_null(l->tree);
}

static void unload(struct loaded *l)
{
    route_tree_release(l->tree);
    config_release(l->config);
}

static void route_settings_are_inherited_and_overridden(void **state)
{
    (void)state;
    struct loaded l;
    load(&l, "route:\n"
             "  receiver: a\n"
             "  group_by: [x, b]\n"
             "  group_interval: 7s\n"
             "  labels: {k: root, only: r}\n"
             "  routes:\n"
             "  - matchers: ['m=\"1\"']\n"
             "    group_by: ['...']\n"
             "    repeat_interval: 1h\n"
             "    labels: {k: child}\n"
             "    routes:\n"
             "    - receiver: b\n"
             "      group_by: []\n"
             "      group_wait: 0s\n"
             "  - matchers: ['m=\"2\"']\n"
             "    continue: true\n"
             "receivers: [{name: a}, {name: b}]\n");
    assert_int_equal(route_tree_count(l.tree), 4);
    const struct route *root = route_tree_at(l.tree, 0), *all = route_tree_at(l.tree, 1),
                       *none = route_tree_at(l.tree, 2), *plain = route_tree_at(l.tree, 3);
    assert_int_equal(root->group_wait_ms, 30000);
    assert_int_equal(root->repeat_interval_ms, 4 * 3600 * 1000);
    assert_true(str_eq(root->key, STR("{}")));
    assert_true(str_eq(root->id, STR("{}")));
    assert_true(all->group_by_all);
    assert_int_equal(all->group_interval_ms, 7000);
    assert_int_equal(all->repeat_interval_ms, 3600 * 1000);
    assert_true(str_eq(all->receiver, STR("a")));
    assert_true(str_eq(labels_get(all->labels, STR("k")), STR("child")));
    assert_true(str_eq(labels_get(all->labels, STR("only")), STR("r")));
    assert_true(str_eq(none->id, STR("{}/{m=\"1\"}/0/{}/0")));
    assert_true(str_eq(none->key, STR("{}/{m=\"1\"}/{}")));
    assert_false(none->group_by_all);
    assert_int_equal(none->group_by_count, 0);
    assert_int_equal(none->group_wait_ms, 0);
    assert_int_equal(none->repeat_interval_ms, 3600 * 1000);
    assert_true(str_eq(plain->id, STR("{}/{m=\"2\"}/1")));
    assert_true(plain->continues);
    assert_int_equal(plain->group_by_count, 2);
    assert_true(str_eq(plain->group_by[0], STR("b"))); /* sorted */
    unload(&l);
}

static void group_key_is_route_key_and_label_set(void **state)
{
    (void)state;
    struct loaded l;
    load(&l, "route:\n  receiver: a\n  group_by: [cluster, alertname, gone]\n  routes:\n  - "
             "matchers: ['team=\"a\"']\n"
             "receivers: [{name: a}]\n");
    struct label v[] = { { STR("alertname"), STR("A") },
                         { STR("cluster"), STR("c\"1") },
                         { STR("x"), STR("y") } };
    struct arena a;
    struct buf key = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    struct labels group = route_group_labels(&a, route_tree_at(l.tree, 1), labels_normalize(v, 3));
    route_group_key_write(&key, route_tree_at(l.tree, 1), group);
    assert_string_equal(key.p, "{}/{team=\"a\"}:{alertname=\"A\", cluster=\"c\\\"1\"}");
    buf_deinit(&key);
    arena_deinit(&a);
    unload(&l);
}

static void route_with_unknown_receiver_or_time_interval_is_an_error(void **state)
{
    (void)state;
    struct loaded l;
    load(&l, "route:\n  receiver: a\n  routes:\n  - matchers: ['a=\"b\"']\n    "
             "mute_time_intervals: [t]\n"
             "receivers: [{name: a}]\ntime_intervals: [{name: t, time_intervals: []}]\n");
    struct notify_receiver known = { .name = STR("other") };
    struct notify_window window = { .name = STR("w") };
    struct route_env receivers = { .receivers = &known, .receivers_count = 1 },
                     windows = { .windows = &window, .windows_count = 1 };
    struct err err = { 0 };
    assert_null(route_tree_new(l.config->route, &receivers, &err));
    assert_string_equal(err.text, "undefined receiver \"a\" used in route");
    assert_null(route_tree_new(l.config->route, &windows, &err));
    assert_string_equal(err.text, "undefined time interval \"t\" used in route");
    unload(&l);
}

/* ---- Comparison with a reference implementation, on random trees ---- */

static void naive(const struct route_tree *t, const struct route *r, struct labels ls,
                  uint32_t *out, size_t *n)
{
    bool any = false;
    for (size_t i = 0; i < r->children_count; i++) {
        const struct route *c = route_tree_at(t, r->children[i]);
        if (!matchers_match(&c->matchers, ls))
            continue;
        any = true;
        naive(t, c, ls, out, n);
        if (!c->continues)
            break;
    }
    if (!any)
        out[(*n)++] = r->index;
}

static void random_routes(struct buf *b, struct rng *rng, int depth, int indent)
{
    static const char *const ops[] = { "=", "=", "=", "!=", "=~", "!~" };
    static const char *const values[] = { "1", "2", "3", "1|2", "[12]", "" };
    size_t n = depth == 1 ? 30 : (size_t)rng_below(rng, depth == 2 ? 14 : 3);
    if (n == 0 || depth == 4)
        return;
    buf_printf(b, "%*sroutes:\n", indent, "");
    for (size_t i = 0; i < n; i++) {
        buf_printf(b, "%*s- matchers: [", indent, "");
        size_t ms = 1 + (size_t)rng_below(rng, 2);
        for (size_t k = 0; k < ms; k++)
            buf_printf(b, "%s'%c%s\"%s\"'", k ? ", " : "", (char)('a' + rng_below(rng, 3)),
                       ops[rng_below(rng, 6)], values[rng_below(rng, 6)]);
        buf_printf(b, "]\n%*s  continue: %s\n", indent, "", rng_below(rng, 2) ? "true" : "false");
        random_routes(b, rng, depth + 1, indent + 2);
    }
}

static void compiled_routing_tree_matches_reference_implementation(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 11);
    for (int round = 0; round < 12; round++) {
        struct buf yaml = { 0 };
        struct loaded l;
        buf_c(&yaml, "receivers: [{name: r}]\nroute:\n  receiver: r\n");
        random_routes(&yaml, &rng, 1, 2);
        load(&l, yaml.p);
        struct router *router = router_new(l.tree);
        size_t count = route_tree_count(l.tree);
        uint32_t *want = mem_alloc_array(count, sizeof *want),
                 *got = mem_alloc_array(count, sizeof *got);
        for (int k = 0; k < 64; k++) {
            static const char *const values[] = { "", "1", "2", "3" };
            struct label v[] = { { STR("a"), str_c(values[k & 3]) },
                                 { STR("b"), str_c(values[k >> 2 & 3]) },
                                 { STR("c"), str_c(values[k >> 4 & 3]) } };
            struct labels ls = labels_normalize(v, 3);
            size_t n = 0;
            naive(l.tree, route_tree_at(l.tree, 0), ls, want, &n);
            assert_int_equal(route_tree_match(l.tree, ls, got, count), n);
            assert_memory_equal(got, want, n * sizeof *got);
            const struct route_set *set = router_match(router, ls);
            assert_int_equal(set->n, n);
            assert_memory_equal(set->v, want, n * sizeof *want);
        }
        router_release(router);
        mem_free(want);
        mem_free(got);
        unload(&l);
        buf_deinit(&yaml);
    }
}

static void cached_route_match_does_not_allocate(void **state)
{
    (void)state;
    struct loaded l;
    load(&l, "route:\n  receiver: a\n  routes:\n  - matchers: ['team=~\"t[0-9]+x?\"']\n    "
             "continue: true\n"
             "  - matchers: ['team=\"t1\"']\nreceivers: [{name: a}]\n");
    struct router *r = router_new(l.tree);
    struct label v[] = { { STR("team"), STR("t1") } };
    const struct route_set *first = router_match(r, labels_normalize(v, 1));
    uint64_t before = alloc_count();
    assert_ptr_equal(router_match(r, labels_normalize(v, 1)), first);
    assert_int_equal(alloc_count() - before, 0);
    assert_int_equal(first->n, 2);
    router_release(r);
    unload(&l);
}

static void routing_tree_is_printed_in_amtool_format(void **state)
{
    (void)state;
    struct loaded l;
    struct buf out = { 0 };
    struct label v[] = { { STR("a"), STR("1") }, { STR("b"), STR("1") } };
    load(&l, "route:\n  receiver: r\n  routes:\n"
             "  - {matchers: [a=1], continue: true, routes: [{matchers: [b=2]}, {matchers: [b=1], "
             "receiver: s}]}\n"
             "  - {matchers: [b=1]}\n  - {matchers: [a=1], routes: [{receiver: s}]}\n"
             "receivers: [{name: r}, {name: s}]\n");
    route_print_tree(&out, l.tree);
    route_print_match(&out, l.tree, labels_normalize(v, 2));
    route_print_receivers(&out, l.tree, labels_normalize(v, 2));
    assert_string_equal(out.p, "Routing tree:\n.\n"
                               "└── default-route  receiver: r\n"
                               "    ├── {a=\"1\"}  continue: true  receiver: r\n"
                               "    │   ├── {b=\"2\"}  receiver: r\n"
                               "    │   └── {b=\"1\"}  receiver: s\n"
                               "    ├── {b=\"1\"}  receiver: r\n"
                               "    └── {a=\"1\"}  receiver: r\n"
                               "        └── default-route  receiver: s\n\n"
                               "Matching routes:\n.\n"
                               "└── default-route\n"
                               "    ├── {a=\"1\"}\n"
                               "    │   └── {b=\"1\"}  receiver: s\n"
                               "    └── {b=\"1\"}  receiver: r\n\n\n"
                               "s,r");
    uint32_t first[2] = { 0, 99 };
    assert_int_equal(route_tree_match(l.tree, labels_normalize(v, 2), first, 1), 2);
    assert_true(first[0] == 3 && first[1] == 99);
    buf_deinit(&out);
    unload(&l);
}

static void child_route_inherits_settings_and_merges_labels(void **state)
{
    (void)state;
    struct loaded l;
    struct buf out = { 0 };
    load(&l, "route: {receiver: r, group_by: ['...'], group_wait: 7s, labels: {b: p, d: p, f: p},\n"
             "  routes: [{routes: [{labels: {a: c, d: c, e: c}}, {labels: {c: c, g: "
             "c}}]}]}\nreceivers: [{name: r}]\n");
    for (size_t i = 1; i < 4; i++) {
        const struct route *r = route_tree_at(l.tree, i);
        assert_true(r->group_by_all && r->group_wait_ms == 7000 && r->group_interval_ms == 300000);
        assert_true(r->depth == (i == 1 ? 1 : 2) && r->parent == route_tree_at(l.tree, i > 1));
        labels_write(&out, r->labels);
    }
    assert_string_equal(
        out.p, "{b=\"p\", d=\"p\", f=\"p\"}{a=\"c\", b=\"p\", d=\"c\", e=\"c\", f=\"p\"}{b=\"p\", "
               "c=\"c\", d=\"p\", f=\"p\", g=\"c\"}");
    buf_deinit(&out);
    unload(&l);
}

/* The expected routes come from testing every child in order. */
static void route_index_finds_the_same_routes_as_a_scan(void **state)
{
    (void)state;
    static const char *const matchers[] = {
        "n=12",         "n=~\"1.*\"", "n=~\"12.+\"",    "n=~\"12.*\"", "n=~\"1|23|345\"",
        "n=~\".*7\"",   "n!~\"1.*\"", "n=~\"2[0-4]+\"", "n=~\"31?\"",  "n=~\"4.*|5\"",
        "n=~\"(6.)?\"", "m=~\"x.*\"", "n=~\"12.*\"",
    };
    struct buf yaml = { 0 };
    struct loaded l;
    buf_c(&yaml, "receivers: [{name: r}]\nroute:\n  receiver: r\n  routes:\n");
    for (size_t i = 0; i < ARRAY_LEN(matchers); i++)
        buf_printf(&yaml, "  - {matchers: ['%s'], continue: true}\n", matchers[i]);
    load(&l, buf_view(&yaml).p);
    assert_int_equal(l.tree->v[0].index.plain_count, 4);

    for (int i = 0; i < 1300; i++) {
        char text[16];
        uint32_t found[ARRAY_LEN(matchers)];
        (void)snprintf(text, sizeof text, "%d", i);
        const struct labels ls = { &(struct label){ STR("n"), str_c(text) }, 1 };
        size_t n = route_tree_match(l.tree, ls, found, ARRAY_LEN(found)), expected = 0;
        for (uint32_t route = 1; route <= ARRAY_LEN(matchers); route++)
            if (matchers_match(&route_tree_at(l.tree, route)->matchers, ls))
                assert_int_equal(found[expected++], route);
        assert_int_equal(n, expected);
    }
    buf_deinit(&yaml);
    unload(&l);
}

static void route_errors_match_alertmanager(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "group_by: [a, '...']",
          "cannot have wildcard group_by (`...`) and other labels at the same time" },
        { "group_by: [a, b, b]", "duplicated label \"b\" in group_by" },
        { "group_by: ['']", "invalid label name \"\" in group_by list" },
        { "labels: {'': x}", "invalid label name \"\" in route labels" },
        { "group_interval: 0s", "group_interval cannot be zero" },
        { "repeat_interval: 0s", "repeat_interval cannot be zero" },
        { "routes: [{}, null]", "empty or null route in routes" },
        { "routes: [{routes: [{receiver: x}]}]", "undefined receiver \"x\" used in route" },
        { "routes: [{routes: [{mute_time_intervals: [t, x]}]}]",
          "undefined time interval \"x\" used in route" },
        { "routes: [{mute_time_intervals: [x], active_time_intervals: [y]}]",
          "undefined time interval \"y\" used in route\n"
          "a.yml:1: route: undefined time interval \"x\" used in route" },
        { "match: {a: b}", "root route must not have any matchers" },
        { "mute_time_intervals: [t]", "root route must not have any mute time intervals" },
        { "active_time_intervals: [t]", "root route must not have any active time intervals" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char yaml[256];
        struct config *c;
        struct err err = { 0 };
        (void)snprintf(
            yaml, sizeof yaml,
            "route: {receiver: r, %s}\nreceivers: [{name: r}]\ntime_intervals: [{name: t}]\n",
            cases[i][0]);
        assert_false(config_load(str_c(yaml), &(struct config_options){ .path = STR("a.yml") }, &c,
                                 NULL, &err));
        if (!str_ends(err_text(&err), str_c(cases[i][1])))
            fail_msg("%s: %s", cases[i][0], err.text);
    }
}

static void eight_or_more_child_routes_are_indexed(void **state)
{
    (void)state;
    static const struct {
        const char *routes; /* These follow six routes that cannot be indexed. */
        size_t refs, names;
        uint32_t match;
    } cases[] = {
        { "{matchers: [t=1]}", 0, 0, 7 },
        { "{matchers: ['t=\"\"']}, {matchers: [t=1]}", 1, 1, 8 },
        { "{matchers: [a!=1, t=2]}, {matchers: [t=1]}", 2, 1, 8 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct loaded l;
        char yaml[256];
        uint32_t match;
        (void)snprintf(yaml, sizeof yaml,
                       "route: {receiver: r, routes: [&x {matchers: [t!~1]}, *x, *x, *x, *x, *x, "
                       "%s]}\nreceivers: [{name: r}]\n",
                       cases[i].routes);
        load(&l, yaml);
        const struct child_index *x = &l.tree->v[0].index;
        assert_true(x->refs_count == cases[i].refs && x->names_count == cases[i].names);
        assert_int_equal(
            route_tree_match(l.tree, (struct labels){ &(struct label){ STR("t"), STR("1") }, 1 },
                             &match, 1),
            1);
        assert_int_equal(match, cases[i].match);
        unload(&l);
    }
}

static void routing_tree_outlives_its_configuration(void **state)
{
    (void)state;
    struct loaded l;
    char name[] = "t";
    const struct notify_receiver receivers[] = { { .name = STR("a") }, { .name = STR("b") } };
    const struct notify_window windows[] = { { .name = STR("u") },
                                             { .name = str_c(name), .n = 3 } };
    load(&l, "route: {receiver: a, routes: [{receiver: b, matchers: [x=~y], active_time_intervals: "
             "[t, u]}]}\n"
             "receivers: [{name: a}, {name: b}]\ntime_intervals: [{name: t}, {name: u}]\n");
    struct route_tree *t = route_tree_new(
        l.config->route, &(struct route_env){ receivers, 2, windows, 2 }, &(struct err){ 0 });
    unload(&l);
    name[0] = 'x';
    const struct route *r = route_tree_at(t, 1);
    assert_true(r->receiver_index == 1 && r->mute_count == 0 && r->active_count == 2 &&
                r->active[0].n == 3);
    assert_true(str_eq(r->active[0].name, STR("t")) &&
                matcher_matches_value(&r->matchers.v[0], STR("y")));
    route_tree_release(t);
}

static void more_than_a_million_routes_are_rejected(void **state)
{
    (void)state;
    static struct route_config leaves[999], branches[1000];
    struct err err = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(branches); i++)
        branches[i] = (struct route_config){ .routes = leaves, .routes_count = ARRAY_LEN(leaves) };
    assert_null(route_tree_new(
        &(struct route_config){ .routes = branches, .routes_count = ARRAY_LEN(branches) },
        &(struct route_env){ 0 }, &err));
    assert_true(err.code == ERR_LIMIT);
    assert_string_equal(err.text, "more than 1000000 routes");
}

static void empty_group_by_overrides_merged_wildcard(void **state)
{
    (void)state;
    struct loaded l;
    load(&l, "<<: {route: {receiver: r, group_by: ['...']}}\nroute: {group_by: []}\nreceivers: "
             "[{name: r}]\n");
    assert_false(route_tree_at(l.tree, 0)->group_by_all);
    unload(&l);
}

static void routing_tree_error_has_route_line_and_no_column(void **state)
{
    (void)state;
    static const char *const routes[] = { "group_wait: 1s", "receiver: x",
                                          "receiver: r, match: {a: b}",
                                          "receiver: r, mute_time_intervals: [t]",
                                          "receiver: r, active_time_intervals: [t]" };
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        char yaml[256];
        struct config *c;
        struct err err = { 0 };
        (void)snprintf(yaml, sizeof yaml,
                       "receivers: [{name: r}]\ntime_intervals: [{name: t}]\nroute: {%s}\n",
                       routes[i]);
        assert_false(config_load(str_c(yaml), &(struct config_options){ .path = STR("a.yml") }, &c,
                                 NULL, &err));
        assert_true(err.line == 3 && err.column == 0);
        assert_int_equal(
            str_ends(err_text(&err), STR("root route must specify a default receiver")), i == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(route_settings_are_inherited_and_overridden),
        cmocka_unit_test(group_key_is_route_key_and_label_set),
        cmocka_unit_test(route_with_unknown_receiver_or_time_interval_is_an_error),
        cmocka_unit_test(compiled_routing_tree_matches_reference_implementation),
        cmocka_unit_test(cached_route_match_does_not_allocate),
        cmocka_unit_test(routing_tree_is_printed_in_amtool_format),
        cmocka_unit_test(child_route_inherits_settings_and_merges_labels),
        cmocka_unit_test(route_index_finds_the_same_routes_as_a_scan),
        cmocka_unit_test(route_errors_match_alertmanager),
        cmocka_unit_test(eight_or_more_child_routes_are_indexed),
        cmocka_unit_test(routing_tree_outlives_its_configuration),
        cmocka_unit_test(more_than_a_million_routes_are_rejected),
        cmocka_unit_test(empty_group_by_overrides_merged_wildcard),
        cmocka_unit_test(routing_tree_error_has_route_line_and_no_column),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
