/* Tests the validation, compilation, matching and printing of the routing tree. */
#include "unit/dispatch/timeline_fixture.h"

#include "dispatch/route_config.h"
#include "dispatch/route_int.h"
#include "dispatch/route_print.h"
#include "lib/alloc_count.h"

/* Parses a configuration after appending the receivers "pager" and "chat" and the time intervals
 * "night" and "weekend". Returns NULL if it is invalid. */
static struct config *parse_config(const char *yaml, struct err *err)
{
    const char *text = FORMAT("%s\nreceivers: [{name: pager}, {name: chat}]\n"
                              "time_intervals: [{name: night}, {name: weekend}]\n",
                              yaml);
    const struct config_options options = { .path = STR("a.yml") };
    struct config *config = NULL;
    return config_load(str_c(text), &options, &config, NULL, err) ? config : NULL;
}

/* Compiles the routes of a valid configuration, which is then freed. The fixture owns the tree.
 * Returns NULL if a name is missing from the environment. */
static struct route_tree *compile_with(const char *yaml, struct route_env environment,
                                       struct err *err)
{
    struct config *config = parse_config(yaml, err);
    if (!config)
        fail_msg("%s", err->text);
    route_tree_release(replica.routes);
    replica.routes = route_tree_new(config->alertmanager->route, &environment, err);
    config_release(config);
    return replica.routes;
}

static struct route_tree *compile(const char *yaml)
{
    return compile_with(yaml, (struct route_env){ 0 }, &(struct err){ 0 });
}

static struct labels parse_labels(const char *text)
{
    return alert_fixture_labels(&replica, text);
}

/* ---- Compilation. Routes are numbered in preorder. ---- */

static void root_route_has_the_default_timers_of_alertmanager(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route: {receiver: pager}");

    const struct route *root = route_tree_at(tree, 0);
    assert_int_equal(root->group_wait_ms, to_ms("30s"));
    assert_int_equal(root->group_interval_ms, to_ms("5m"));
    assert_int_equal(root->repeat_interval_ms, to_ms("4h"));
}

static void route_settings_are_inherited_and_overridden(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route:\n"
                                            "  receiver: pager\n"
                                            "  group_wait: 3s\n"
                                            "  group_interval: 7s\n"
                                            "  routes:\n"
                                            "  - repeat_interval: 1h\n"
                                            "    continue: true\n"
                                            "    routes: [{receiver: chat, group_wait: 0s}]\n");

    const struct route *child = route_tree_at(tree, 1);
    ASSERT_STR(child->receiver, "pager");
    assert_int_equal(child->group_wait_ms, to_ms("3s"));
    assert_int_equal(child->group_interval_ms, to_ms("7s"));
    assert_int_equal(child->repeat_interval_ms, to_ms("1h"));
    assert_true(child->continues);

    const struct route *grandchild = route_tree_at(tree, 2);
    ASSERT_STR(grandchild->receiver, "chat");
    assert_int_equal(grandchild->group_wait_ms, 0);
    assert_int_equal(grandchild->repeat_interval_ms, to_ms("1h"));
    assert_false(grandchild->continues);
}

static void group_by_is_sorted_inherited_and_overridden(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route:\n"
                                            "  receiver: pager\n"
                                            "  group_by: [job, cluster]\n"
                                            "  routes:\n"
                                            "  - {}\n"
                                            "  - group_by: ['...']\n"
                                            "    routes: [{}, {group_by: []}]\n");
    const struct route *inherits_list = route_tree_at(tree, 1);
    const struct route *wildcard = route_tree_at(tree, 2);
    const struct route *inherits_wildcard = route_tree_at(tree, 3);
    const struct route *empty = route_tree_at(tree, 4);

    assert_int_equal(inherits_list->group_by_count, 2);
    ASSERT_STR(inherits_list->group_by[0], "cluster");
    assert_true(wildcard->group_by_all);
    assert_true(inherits_wildcard->group_by_all);
    assert_false(empty->group_by_all);
    assert_int_equal(empty->group_by_count, 0);
}

/* YAML's merge key "<<" sets group_by to the wildcard first. The explicit empty list must clear
 * it. */
static void empty_group_by_overrides_merged_wildcard(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("<<: {route: {receiver: pager, group_by: ['...']}}\n"
                                            "route: {group_by: []}");

    assert_false(route_tree_at(tree, 0)->group_by_all);
}

/* The expected labels are those of the root, of its child without labels, and of the two leaves. */
static void route_labels_are_merged_over_those_of_the_parent(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route:\n"
                                            "  receiver: pager\n"
                                            "  labels: {b: root, d: root, f: root}\n"
                                            "  routes:\n"
                                            "  - routes:\n"
                                            "    - labels: {a: own, d: own, e: own}\n"
                                            "    - labels: {c: own, g: own}\n");
    static const char *const expected[] = {
        "b=root,d=root,f=root",
        "b=root,d=root,f=root",
        "a=own,b=root,d=own,e=own,f=root",
        "b=root,c=own,d=root,f=root,g=own",
    };

    for (size_t i = 0; i < ARRAY_LEN(expected); i++)
        assert_int_equal(labels_fingerprint(route_tree_at(tree, i)->labels),
                         fingerprint_of(expected[i]));
}

/* The key is the path of matchers. The ID also has each route's position among its siblings. */
static void routes_have_keys_ids_and_parents(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route:\n"
                                            "  receiver: pager\n"
                                            "  routes:\n"
                                            "  - {matchers: [team=db], routes: [{}]}\n"
                                            "  - {matchers: [team=web]}\n");
    static const struct {
        const char *key, *id;
        size_t depth, parent;
    } expected[] = {
        { .key = "{}", .id = "{}", .depth = 0 },
        { .key = "{}/{team=\"db\"}", .id = "{}/{team=\"db\"}/0", .depth = 1, .parent = 0 },
        { .key = "{}/{team=\"db\"}/{}", .id = "{}/{team=\"db\"}/0/{}/0", .depth = 2, .parent = 1 },
        { .key = "{}/{team=\"web\"}", .id = "{}/{team=\"web\"}/1", .depth = 1, .parent = 0 },
    };

    assert_int_equal(route_tree_count(tree), ARRAY_LEN(expected));
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        const struct route *route = route_tree_at(tree, i);
        ASSERT_STR(route->key, expected[i].key);
        ASSERT_STR(route->id, expected[i].id);
        assert_int_equal(route->depth, expected[i].depth);
        assert_ptr_equal(route->parent, i == 0 ? NULL : route_tree_at(tree, expected[i].parent));
    }
}

/* The key has the alert's group_by labels, sorted and escaped. It omits one that the alert
 * lacks. */
static void group_key_is_route_key_and_label_set(void **state)
{
    (void)state;
    const struct route_tree *tree = compile("route:\n"
                                            "  receiver: pager\n"
                                            "  group_by: [cluster, alertname, missing]\n"
                                            "  routes: [{matchers: [team=db]}]\n");
    const struct route *route = route_tree_at(tree, 1);
    const struct labels alert = parse_labels("alertname=A,cluster=c\"1,other=x");
    struct buf key = { 0 };

    route_group_key_write(&key, route, route_group_labels(&replica.arena, route, alert));

    assert_string_equal(key.p, "{}/{team=\"db\"}:{alertname=\"A\", cluster=\"c\\\"1\"}");
    buf_deinit(&key);
}

/* The root route sends to "primary". Its fallback and each escalation step become internal routes,
 * and `use` distinguishes two steps with the same receiver. Each receiver also has a route for
 * pages. These keys are stored in the notification log, so they must not change. */
static void escalation_steps_and_fallbacks_have_keys_of_their_own(void **state)
{
    (void)state;
    CONFIGURE(.primary.fallback = "{receiver: tertiary, after: 1m}",
              .escalation = "[{after: 1m, receiver: secondary}, {after: 2m, receiver: secondary}]");
    static const char *const keys[] = {
        "{}",
        "{}/fallback{from=\"primary\"}",
        "{}/escalation{to=\"secondary\"}",
        "{}/escalation{to=\"secondary\", use=\"2\"}",
        "{}/page{to=\"primary\"}",
        "{}/page{to=\"primary\"}/fallback{from=\"primary\"}",
        "{}/page{to=\"secondary\"}",
        "{}/page{to=\"tertiary\"}",
    };

    assert_int_equal(route_tree_count_all(replica.routes), ARRAY_LEN(keys));
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        ASSERT_STR(route_tree_at(replica.routes, i)->key, keys[i]);
}

/* Escalation steps and fallbacks are internal routes, derived from a configured one. The derivation
 * is the part that they add to its key. */
static void group_key_shows_whether_its_route_is_derived(void **state)
{
    (void)state;
    static const struct {
        const char *key;
        enum route_kind kind;
        const char *derivation;
    } cases[] = {
        { "{}/{a=\"b\"}:{}", ROUTE_CONFIGURED, "" },
        { "{}/escalation{to=\"x\"}:{a=\"b\"}", ROUTE_ESCALATION, "/escalation{to=\"x\"}" },
        { "{}/fallback{from=\"x\"}", ROUTE_FALLBACK, "/fallback{from=\"x\"}" },
        { "{}/escalation{to=\"x\"}/fallback{from=\"x\"}:{}", ROUTE_FALLBACK,
          "/escalation{to=\"x\"}/fallback{from=\"x\"}" },
        /* Text within a quoted value does not count, even after an escaped quote. */
        { "{}:{a=\"\\\"/fallback{\"}", ROUTE_CONFIGURED, "" },
        { "{}/{a=\"\\\"}/fallback{\"}:{}", ROUTE_CONFIGURED, "" },
        { "{}/{a=\"}:\"}/fallback{from=\"x\"}:{}", ROUTE_FALLBACK, "/fallback{from=\"x\"}" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(route_kind_of_key(str_c(cases[i].key)), cases[i].kind);
        ASSERT_STR(route_derivation_of_key(str_c(cases[i].key)), cases[i].derivation);
    }
}

/* compile_with() frees the configuration. The item count of 3 only identifies the interval
 * "night". */
static void routing_tree_outlives_its_configuration(void **state)
{
    (void)state;
    char night[] = "night";
    const struct notify_receiver receivers[] = { { .name = STR("pager") },
                                                 { .name = STR("chat") } };
    const struct notify_window intervals[] = { { .name = STR("weekend") },
                                               { .name = str_c(night), .n = 3 } };
    const struct route_env environment = {
        .receivers = receivers, .receivers_count = 2, .windows = intervals, .windows_count = 2
    };
    const char *yaml = "route:\n"
                       "  receiver: pager\n"
                       "  routes:\n"
                       "  - receiver: chat\n"
                       "    matchers: [team=~db]\n"
                       "    active_time_intervals: [night, weekend]\n";

    const struct route_tree *tree = compile_with(yaml, environment, &(struct err){ 0 });
    night[0] = 'x'; /* The tree must have copied the name. */

    const struct route *child = route_tree_at(tree, 1);
    assert_int_equal(child->receiver_index, 1);
    assert_int_equal(child->mute_count, 0);
    assert_int_equal(child->active_count, 2);
    assert_int_equal(child->active[0].n, 3);
    ASSERT_STR(child->active[0].name, "night");
    assert_true(matcher_matches_value(&child->matchers.v[0], STR("db")));
}

/* The configuration is valid, but the list of receivers or time intervals (windows) that is passed
 * to the route compiler lacks a name that it uses. */
static void route_with_unknown_receiver_or_time_interval_is_an_error(void **state)
{
    (void)state;
    const char *yaml = "route: {receiver: pager, routes: [{mute_time_intervals: [night]}]}";
    const struct notify_receiver receiver = { .name = STR("other") };
    const struct notify_window interval = { .name = STR("other") };
    const struct route_env lacks_pager = { .receivers = &receiver, .receivers_count = 1 };
    const struct route_env lacks_night = { .windows = &interval, .windows_count = 1 };
    struct err err = { 0 };

    assert_null(compile_with(yaml, lacks_pager, &err));
    assert_string_equal(err.text, "undefined receiver \"pager\" used in route");

    assert_null(compile_with(yaml, lacks_night, &err));
    assert_string_equal(err.text, "undefined time interval \"night\" used in route");
}

/* 1000 branches with 999 leaves each are a million routes, and the root is one too many. */
static void more_than_a_million_routes_are_rejected(void **state)
{
    (void)state;
    static struct route_config leaves[999], branches[1000];
    for (size_t i = 0; i < ARRAY_LEN(branches); i++)
        branches[i] = (struct route_config){ .routes = leaves, .routes_count = ARRAY_LEN(leaves) };
    const struct route_config root = { .routes = branches, .routes_count = ARRAY_LEN(branches) };
    struct err err = { 0 };

    assert_null(route_tree_new(&root, &(struct route_env){ 0 }, &err));

    assert_int_equal(err.code, ERR_LIMIT);
    assert_string_equal(err.text, "more than 1000000 routes");
}

/* ---- Matching ---- */

/* The reference implementation, which tests every child in order. Stores the indexes of the
 * matching routes and returns their number. */
static size_t match_by_scan(const struct route_tree *tree, const struct route *route,
                            struct labels alert, uint32_t *matches)
{
    size_t count = 0;
    for (size_t i = 0; i < route->children_count; i++) {
        const struct route *child = route_tree_at(tree, route->children[i]);
        if (!matchers_match(&child->matchers, alert))
            continue;
        count += match_by_scan(tree, child, alert, matches + count);
        if (!child->continues)
            break;
    }
    if (count == 0)
        matches[count++] = route->index;
    return count;
}

/* Compares the indexed match and the router's cached match with the reference implementation. */
static void expect_same_routes_as_scan(const struct route_tree *tree, struct router *router,
                                       struct labels alert)
{
    const size_t capacity = route_tree_count(tree);
    uint32_t *expected = arena_alloc_array(&replica.arena, capacity, sizeof *expected);
    uint32_t *actual = arena_alloc_array(&replica.arena, capacity, sizeof *actual);
    const size_t count = match_by_scan(tree, route_tree_at(tree, 0), alert, expected);

    assert_int_equal(route_tree_match(tree, alert, actual, capacity), count);
    assert_memory_equal(actual, expected, count * sizeof *expected);

    const struct route_set *cached = router_match(router, alert);
    assert_int_equal(cached->n, count);
    assert_memory_equal(cached->v, expected, count * sizeof *expected);
}

#define RANDOM_ELEMENT(array) (array)[rng_below(&replica.rng, ARRAY_LEN(array))]

static void write_random_matcher(struct buf *yaml)
{
    static const char *const names[] = { "a", "b", "c" };
    static const char *const operators[] = { "=", "=", "=", "!=", "=~", "!~" };
    static const char *const values[] = { "1", "2", "3", "1|2", "[12]", "" };
    buf_printf(yaml, "'%s", RANDOM_ELEMENT(names));
    buf_c(yaml, RANDOM_ELEMENT(operators));
    buf_printf(yaml, "\"%s\"',", RANDOM_ELEMENT(values));
}

/* Writes a YAML list of routes with one or two matchers each, three levels deep. */
static void write_random_routes(struct buf *yaml, uint64_t count, size_t depth)
{
    static const uint64_t children_max_by_depth[] = { 13, 2, 0 };
    static const char *const booleans[] = { "false", "true" };
    buf_c(yaml, "[");
    for (uint64_t i = 0; i < count; i++) {
        buf_c(yaml, "{matchers: [");
        write_random_matcher(yaml);
        if (rng_below(&replica.rng, 2))
            write_random_matcher(yaml);
        buf_printf(yaml, "], continue: %s, routes: ", RANDOM_ELEMENT(booleans));
        const uint64_t children = rng_below(&replica.rng, children_max_by_depth[depth] + 1);
        write_random_routes(yaml, children, depth + 1);
        buf_c(yaml, "},");
    }
    buf_c(yaml, "]");
}

static void random_routing_tree_matches_reference_implementation(void **state)
{
    (void)state;
    static const char *const values[] = { "", "1", "2", "3" };
    for (int round = 0; round < 12; round++) {
        struct buf yaml = { 0 };
        buf_c(&yaml, "route:\n  receiver: pager\n  routes: ");
        write_random_routes(&yaml, /*count=*/30, /*depth=*/0);
        struct route_tree *tree = compile(yaml.p);
        struct router *router = router_new(tree);

        /* Try every combination of values for the three labels. */
        for (size_t i = 0; i < 4 * 4 * 4; i++) {
            const char *alert =
                FORMAT("a=%s,b=%s,c=%s", values[i % 4], values[i / 4 % 4], values[i / 16]);
            expect_same_routes_as_scan(tree, router, parse_labels(alert));
        }
        router_release(router);
        buf_deinit(&yaml);
    }
}

static const struct child_index *index_of_root(const struct route_tree *tree)
{
    return &tree->v[0].index;
}

/* Child routes are indexed by the label value or prefix that they require. plain_count counts the
 * others, which are tested one by one. The values up to 1299 hit and miss each prefix. */
static void index_of_regex_prefixes_finds_the_same_routes_as_a_scan(void **state)
{
    (void)state;
    static const char *const matchers[] = {
        "n=12",       "n=~1.*", "n=~12.+",  "n=~12.*",  "n=~1|23|345", "n=~.*7",  "n!~1.*",
        "n=~2[0-4]+", "n=~31?", "n=~4.*|5", "n=~(6.)?", "m=~x.*",      "n=~12.*",
    };
    enum { MATCHERS_WITHOUT_VALUE_OR_PREFIX = 4 };
    const char *yaml = "route:\n  receiver: pager\n  routes:\n";
    for (size_t i = 0; i < ARRAY_LEN(matchers); i++)
        yaml = FORMAT("%s  - {matchers: ['%s'], continue: true}\n", yaml, matchers[i]);

    struct route_tree *tree = compile(yaml);
    struct router *router = router_new(tree);

    assert_int_equal(index_of_root(tree)->plain_count, MATCHERS_WITHOUT_VALUE_OR_PREFIX);
    for (int value = 0; value < 1300; value++)
        expect_same_routes_as_scan(tree, router, parse_labels(FORMAT("n=%d", value)));
    router_release(router);
}

/* The first case has seven routes and gets no index. `values` and `names` count the label values
 * and names in the index. The alert always matches the last route. */
static void eight_or_more_child_routes_are_indexed(void **state)
{
    (void)state;
    const char *six_unindexable_routes = "&r {matchers: [team!~db]}, *r, *r, *r, *r, *r";
    static const struct {
        const char *more_routes;
        size_t values, names;
    } cases[] = {
        { "{matchers: [team=db]}", .values = 0, .names = 0 },
        /* Neither an empty value nor a negation can be indexed. */
        { "{matchers: ['team=\"\"']}, {matchers: [team=db]}", .values = 1, .names = 1 },
        { "{matchers: [job!=x, team=web]}, {matchers: [team=db]}", .values = 2, .names = 1 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct route_tree *tree =
            compile(FORMAT("route: {receiver: pager, routes: [%s, %s]}", six_unindexable_routes,
                           cases[i].more_routes));

        assert_int_equal(index_of_root(tree)->refs_count, cases[i].values);
        assert_int_equal(index_of_root(tree)->names_count, cases[i].names);
        uint32_t match;
        assert_int_equal(route_tree_match(tree, parse_labels("team=db"), &match, /*max=*/1), 1);
        assert_int_equal(match, route_tree_count(tree) - 1);
    }
}

/* Returns the cost of routing one alert among siblings that all have the matcher env=prod. */
static uint64_t matching_steps_with_teams(size_t teams)
{
    const char *yaml = "route:\n  receiver: pager\n  routes:\n";
    for (size_t team = 0; team < teams; team++)
        yaml = FORMAT("%s  - matchers: [env=prod, team=%zu]\n", yaml, team);
    struct router *router = router_new(compile(yaml));

    router_match(router, parse_labels("env=prod,team=unknown"));
    const uint64_t steps = router_steps(router);
    router_release(router);
    return steps;
}

/* All siblings match env=prod, and each matches its own team. With an index on team, the cost of
 * routing does not grow with their number. */
static void siblings_are_indexed_by_the_matcher_in_which_they_differ(void **state)
{
    (void)state;
    assert_int_equal(matching_steps_with_teams(100), matching_steps_with_teams(10));
}

/* Both children, which are the routes 1 and 2, match every alert. */
static void match_counts_all_routes_but_stores_at_most_max(void **state)
{
    (void)state;
    enum { UNTOUCHED = 99 };
    const struct route_tree *tree =
        compile("route: {receiver: pager, routes: [{continue: true}, {}]}");
    uint32_t matches[] = { UNTOUCHED, UNTOUCHED };

    assert_int_equal(route_tree_match(tree, parse_labels("team=db"), matches, /*max=*/1), 2);

    assert_int_equal(matches[0], 1);
    assert_int_equal(matches[1], UNTOUCHED);
}

static void cached_route_match_does_not_allocate(void **state)
{
    (void)state;
    struct route_tree *tree = compile("route:\n"
                                      "  receiver: pager\n"
                                      "  routes:\n"
                                      "  - {matchers: ['team=~t[0-9]+x?'], continue: true}\n"
                                      "  - {matchers: [team=t1]}\n");
    struct router *router = router_new(tree);
    const struct labels alert = parse_labels("team=t1");
    const struct route_set *first = router_match(router, alert);
    const uint64_t allocations_before = alloc_count();

    const struct route_set *second = router_match(router, alert);

    assert_ptr_equal(second, first);
    assert_int_equal(alloc_count(), allocations_before);
    assert_int_equal(second->n, 2);
    router_release(router);
}

static void routing_tree_is_printed_in_amtool_format(void **state)
{
    (void)state;
    const struct route_tree *tree =
        compile("route:\n"
                "  receiver: pager\n"
                "  routes:\n"
                "  - matchers: [a=1]\n"
                "    continue: true\n"
                "    routes: [{matchers: [b=2]}, {matchers: [b=1], receiver: chat}]\n"
                "  - matchers: [b=1]\n"
                "  - matchers: [a=1]\n"
                "    routes: [{receiver: chat}]\n");
    const struct labels alert = parse_labels("a=1,b=1");
    struct buf out = { 0 };

    route_print_tree(&out, tree);
    route_print_match(&out, tree, alert);
    route_print_receivers(&out, tree, alert);

    assert_string_equal(out.p, "Routing tree:\n.\n"
                               "└── default-route  receiver: pager\n"
                               "    ├── {a=\"1\"}  continue: true  receiver: pager\n"
                               "    │   ├── {b=\"2\"}  receiver: pager\n"
                               "    │   └── {b=\"1\"}  receiver: chat\n"
                               "    ├── {b=\"1\"}  receiver: pager\n"
                               "    └── {a=\"1\"}  receiver: pager\n"
                               "        └── default-route  receiver: chat\n\n"
                               "Matching routes:\n.\n"
                               "└── default-route\n"
                               "    ├── {a=\"1\"}\n"
                               "    │   └── {b=\"1\"}  receiver: chat\n"
                               "    └── {b=\"1\"}  receiver: pager\n\n\n"
                               "chat,pager");
    buf_deinit(&out);
}

/* ---- Validation ---- */

/* Checks that a configuration is rejected with an error that ends with the message. */
static struct err expect_config_error(const char *yaml, const char *message)
{
    struct err err = { 0 };
    assert_null(parse_config(yaml, &err));
    if (!str_ends(err_text(&err), str_c(message)))
        fail_msg("%s: %s", yaml, err.text);
    return err;
}

/* Each setting is added to a valid root route. The fixture defines the receiver "pager" and the
 * time interval "night", but nothing named x or y. */
static void route_errors_match_alertmanager(void **state)
{
    (void)state;
    static const struct {
        const char *setting, *error;
    } cases[] = {
        { "group_by: [a, '...']",
          "cannot have wildcard group_by (`...`) and other labels at the same time" },
        { "group_by: [a, b, b]", "duplicated label \"b\" in group_by" },
        { "group_by: ['']", "invalid label name \"\" in group_by list" },
        { "labels: {'': x}", "invalid label name \"\" in route labels" },
        { "group_interval: 0s", "group_interval cannot be zero" },
        { "repeat_interval: 0s", "repeat_interval cannot be zero" },
        { "routes: [{}, null]", "empty or null route in routes" },
        { "routes: [{routes: [{receiver: x}]}]", "undefined receiver \"x\" used in route" },
        { "routes: [{routes: [{mute_time_intervals: [night, x]}]}]",
          "undefined time interval \"x\" used in route" },
        { "routes: [{mute_time_intervals: [x], active_time_intervals: [y]}]",
          "undefined time interval \"y\" used in route\n"
          "a.yml:1: route: undefined time interval \"x\" used in route" },
        { "match: {a: b}", "root route must not have any matchers" },
        { "mute_time_intervals: [night]", "root route must not have any mute time intervals" },
        { "active_time_intervals: [night]", "root route must not have any active time intervals" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *yaml = FORMAT("route: {receiver: pager, %s}", cases[i].setting);
        expect_config_error(yaml, cases[i].error);
    }
}

static void root_route_error_has_route_line_and_no_column(void **state)
{
    (void)state;
    static const struct {
        const char *root, *error;
    } cases[] = {
        { "{group_wait: 1s}", "root route must specify a default receiver" },
        { "{receiver: x}", "undefined receiver \"x\" used in route" },
        { "{receiver: pager, match: {a: b}}", "must not have any matchers" },
        { "{receiver: pager, mute_time_intervals: [night]}", "any mute time intervals" },
        { "{receiver: pager, active_time_intervals: [night]}", "any active time intervals" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *yaml = FORMAT("# line 1\n# line 2\nroute: %s", cases[i].root);

        const struct err err = expect_config_error(yaml, cases[i].error);

        assert_int_equal(err.line, 3);
        assert_int_equal(err.column, 0);
    }
}

static void invalid_escalation_step_is_reported_with_its_line(void **state)
{
    (void)state;
    static const struct {
        const char *second_step, *error;
    } cases[] = {
        { "{after: 2m}", "missing receiver in escalation step 2" },
        { "{after: 2m, receiver: x}", "undefined receiver \"x\" used in escalation step 2" },
        { "{after: 0s, receiver: chat}", "escalation step 2 needs a positive duration in after" },
        { "{after: 1m, receiver: chat}", "after must be longer in step 2 than in step 1" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *yaml = FORMAT("route:\n"
                                  "  receiver: pager\n"
                                  "  escalation:\n"
                                  "  - {after: 1m, receiver: chat}\n"
                                  "  - %s",
                                  cases[i].second_step);

        const struct err err = expect_config_error(yaml, cases[i].error);

        assert_int_equal(err.line, 5);
    }
}

static void escalation_has_at_most_16_steps(void **state)
{
    (void)state;
    const char *yaml = "route:\n  receiver: pager\n  escalation:\n";
    for (int step = 1; step <= 16; step++)
        yaml = FORMAT("%s  - {after: %dms, receiver: chat}\n", yaml, step);

    assert_non_null(compile(yaml));
    expect_config_error(FORMAT("%s  - {after: 1h, receiver: chat}", yaml),
                        "escalation has more than 16 steps");
}

static void fallback_needs_a_receiver_and_a_positive_delay(void **state)
{
    (void)state;
    static const struct {
        const char *fallback, *error;
    } cases[] = {
        { "{after: 1m}", "missing receiver in fallback" },
        { "{receiver: secondary, after: 0s}", "fallback needs a positive duration in after" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *yaml =
            config_yaml((struct test_config){ .primary.fallback = cases[i].fallback });
        const struct config_options options = { .path = STR("a.yml") };
        struct config *config;
        struct err err = { 0 };

        assert_false(config_load(str_c(yaml), &options, &config, /*notices=*/NULL, &err));

        assert_non_null(strstr(err.text, cases[i].error));
    }
}

/* ---- The heartbeats section, whose alerts enter the routing tree ---- */

static const char *config_with_heartbeats(const char *entries)
{
    return FORMAT("route: {receiver: pager}\nheartbeats: [%s]", entries);
}

static void heartbeat_is_found_by_name_and_has_the_labels_of_its_alert(void **state)
{
    (void)state;
    const char *yaml = config_with_heartbeats("{name: backup, timeout: 1h},"
                                              "{name: a-b_c.9, timeout: 1s, labels: {env: prod}}");

    struct config *config = parse_config(yaml, &(struct err){ 0 });

    assert_non_null(config);
    const struct heartbeat_config *found = heartbeat_config_find(
        config->alertmanager->heartbeats, config->alertmanager->heartbeats_count, STR("a-b_c.9"));
    assert_ptr_equal(found, &config->alertmanager->heartbeats[1]);
    assert_int_equal(labels_fingerprint(found->alert_labels),
                     fingerprint_of("alertname=HeartbeatMissed,env=prod,heartbeat=a-b_c.9"));
    assert_null(heartbeat_config_find(config->alertmanager->heartbeats,
                                      config->alertmanager->heartbeats_count, STR("other")));
    config_release(config);
}

static void invalid_heartbeat_is_rejected(void **state)
{
    (void)state;
    static const struct {
        const char *entries, *error;
    } cases[] = {
        { "{timeout: 1s}", "missing name in heartbeat" },
        { "{name: _a, timeout: 1s}", "starting with a letter or digit" },
        { "{name: a/b, timeout: 1s}", "starting with a letter or digit" },
        { "{name: a, timeout: 999ms}", "needs a timeout of at least 1s" },
        { "{name: a, timeout: 1s, labels: {alertname: x}}", "is reserved in heartbeat labels" },
        { "{name: a, timeout: 1s, labels: {heartbeat: x}}", "is reserved in heartbeat labels" },
        { "{name: a, timeout: 1s}, {name: a, timeout: 2s}", "name \"a\" is not unique" },
        { "null", "empty or null entry in heartbeats" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_config_error(config_with_heartbeats(cases[i].entries), cases[i].error);
}

/* The names consist of 128 and 129 zeros. All invalid names get the same error, of which only the
 * end is compared. */
static void heartbeat_name_has_at_most_128_bytes(void **state)
{
    (void)state;
    const char *longest = FORMAT("{name: '%0128d', timeout: 1s}", 0);
    const char *too_long = FORMAT("{name: '%0129d', timeout: 1s}", 0);

    assert_non_null(compile(config_with_heartbeats(longest)));
    expect_config_error(config_with_heartbeats(too_long), "starting with a letter or digit");
}

static void at_most_1000_heartbeats_are_accepted(void **state)
{
    (void)state;
    static struct heartbeat_config heartbeats[1001];
    for (size_t i = 0; i < ARRAY_LEN(heartbeats); i++)
        heartbeats[i].name = str_c(FORMAT("%zu", i));
    struct err err = { 0 };

    assert_true(heartbeat_config_check_all(heartbeats, 1000, &err));
    assert_false(heartbeat_config_check_all(heartbeats, 1001, &err));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(root_route_has_the_default_timers_of_alertmanager),
        TEST(route_settings_are_inherited_and_overridden),
        TEST(group_by_is_sorted_inherited_and_overridden),
        TEST(empty_group_by_overrides_merged_wildcard),
        TEST(route_labels_are_merged_over_those_of_the_parent),
        TEST(routes_have_keys_ids_and_parents),
        TEST(group_key_is_route_key_and_label_set),
        TEST(escalation_steps_and_fallbacks_have_keys_of_their_own),
        TEST(group_key_shows_whether_its_route_is_derived),
        TEST(routing_tree_outlives_its_configuration),
        TEST(route_with_unknown_receiver_or_time_interval_is_an_error),
        TEST(more_than_a_million_routes_are_rejected),
        TEST(random_routing_tree_matches_reference_implementation),
        TEST(index_of_regex_prefixes_finds_the_same_routes_as_a_scan),
        TEST(eight_or_more_child_routes_are_indexed),
        TEST(siblings_are_indexed_by_the_matcher_in_which_they_differ),
        TEST(match_counts_all_routes_but_stores_at_most_max),
        TEST(cached_route_match_does_not_allocate),
        TEST(routing_tree_is_printed_in_amtool_format),
        TEST(route_errors_match_alertmanager),
        TEST(root_route_error_has_route_line_and_no_column),
        TEST(invalid_escalation_step_is_reported_with_its_line),
        TEST(escalation_has_at_most_16_steps),
        TEST(fallback_needs_a_receiver_and_a_positive_delay),
        TEST(heartbeat_is_found_by_name_and_has_the_labels_of_its_alert),
        TEST(invalid_heartbeat_is_rejected),
        TEST(heartbeat_name_has_at_most_128_bytes),
        TEST(at_most_1000_heartbeats_are_accepted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
