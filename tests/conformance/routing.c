/* Compares routing with amtool (alertmanager/routing): the receivers that a label set reaches, and
 * the printed tree. Label arguments that amtool rejects must be rejected too. */
#include "config/loader/loader.h"
#include "dispatch/route_print.h"
#include "lib/cases.h"

#include <stdio.h>

struct loaded {
    struct config *config;
    struct route_tree *tree;
};

static bool load(struct loaded *loaded, const json_t *value)
{
    struct str file = cases_get_str(value, "config");
    char path[512];
    struct buf text = { 0 };
    struct err err = { 0 };
    *loaded = (struct loaded){ 0 };
    (void)snprintf(path, sizeof path, "alertmanager/%.*s", STR_ARG(file));
    struct route_env env = { 0 };
    struct config_options options = { .path = STR("alertmanager.yml") };
    bool ok = cases_read(path, &text) &&
              config_load(buf_view(&text), &options, &loaded->config, NULL, &err);
    if (ok) {
        loaded->tree = route_tree_new(loaded->config->alertmanager->route, &env, &err);
        ok = loaded->tree != NULL;
    }
    if (!ok)
        cases_fail(path, "%.*s", STR_ARG(err_text(&err)));
    buf_deinit(&text);
    return ok;
}

static void unload(struct loaded *loaded)
{
    route_tree_release(loaded->tree);
    if (loaded->config)
        config_release(loaded->config);
}

/* Parses `k=v` arguments as amtool does. Each argument is one equality matcher. */
static bool parse_labels(struct arena *arena, const json_t *args, struct labels *ls,
                         struct err *err)
{
    size_t n = json_array_size(args);
    struct label *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        struct matcher matcher;
        struct str text = str_c(json_string_value(json_array_get(args, i)));
        if (!matcher_parse(arena, MATCHER_CLASSIC, text, &matcher, NULL, err))
            return false;
        v[i] = (struct label){ matcher.name, matcher.value };
        bool equal = matcher.op == MATCH_EQ;
        if (!equal) {
            matcher_deinit(&matcher);
            return err_set(err, ERR_INVALID, "labels must be specified as key=value pairs");
        }
    }
    *ls = labels_normalize(v, n);
    return true;
}

/* Routes the labels of one case, and compares the matching routes and receivers with amtool's
 * output. If amtool exited with an error, the labels must be rejected. */
static void run_case(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    char what[64];
    (void)snprintf(what, sizeof what, "routing case %zu", line);
    struct loaded loaded;
    if (!load(&loaded, value)) {
        unload(&loaded);
        return;
    }

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct labels ls;
    struct err err = { 0 };
    struct buf got = { 0 };
    bool rejected = !parse_labels(&arena, json_object_get(value, "args"), &ls, &err);
    if (cases_get_int(value, "exit", 0) != 0) {
        if (rejected)
            cases_pass();
        else
            cases_fail(what, "labels were accepted");
    } else if (rejected) {
        cases_fail(what, "labels were refused: %.*s", STR_ARG(err_text(&err)));
    } else {
        route_print_match(&got, loaded.tree, ls);
        route_print_receivers(&got, loaded.tree, ls);
        buf_byte(&got, '\n');
        bool same_tree = cases_check_str(what, buf_view(&got), cases_get_str(value, "tree_stdout"));

        /* The caching router must agree with a direct walk of the tree. */
        struct router *router = router_new(loaded.tree);
        uint32_t plain[64];
        size_t n = route_tree_match(loaded.tree, ls, plain, ARRAY_LEN(plain));
        const struct route_set *set = router_match(router, ls);
        if (same_tree && (set->n != n || memcmp(set->v, plain, n * sizeof *plain) != 0 ||
                          router_match(router, ls) != set))
            cases_fail(what, "the router disagrees");
        router_release(router);
    }
    buf_deinit(&got);
    arena_deinit(&arena);
    unload(&loaded);
}

static void run_show(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    char what[64];
    (void)snprintf(what, sizeof what, "routing tree %zu", line);
    struct loaded loaded;
    if (load(&loaded, value)) {
        struct buf got = { 0 };
        route_print_tree(&got, loaded.tree);
        cases_check_str(what, buf_view(&got), cases_get_str(value, "stdout"));
        buf_deinit(&got);
    }
    unload(&loaded);
}

/* Checks a case of --verify.receivers: the labels must reach the receivers in "verify" exactly if
 * amtool exited with 0. */
static void run_verify(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    char what[64];
    (void)snprintf(what, sizeof what, "routing verify %zu", line);
    struct loaded loaded;
    struct arena arena;
    struct labels ls;
    struct err err;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (load(&loaded, value) && parse_labels(&arena, json_object_get(value, "args"), &ls, &err)) {
        struct buf got = { 0 };
        route_print_receivers(&got, loaded.tree, ls);
        bool same = str_eq(buf_view(&got), cases_get_str(value, "verify"));
        if (same == (cases_get_int(value, "exit", 0) == 0))
            cases_pass();
        else
            cases_fail(what, "receivers are %.*s", STR_ARG(buf_view(&got)));
        buf_deinit(&got);
    }
    arena_deinit(&arena);
    unload(&loaded);
}

int main(void)
{
    cases_begin("routing");
    cases_jsonl("alertmanager/routing/cases.jsonl", run_case, NULL);
    cases_jsonl("alertmanager/routing/show.jsonl", run_show, NULL);
    cases_jsonl("alertmanager/routing/verify.jsonl", run_verify, NULL);
    return cases_finish();
}
