/* Checks the target groups that each Kubernetes role builds from API objects
 * (prometheus/kubernetes_sd.json). The source, labels and targets of every group must match, in any
 * order. */
#include "discovery/kubernetes/targets.h"
#include "lib/cases.h"

#include <stdlib.h>

static const struct {
    const char *list, *role;
    enum k8s_resource resource;
} kinds[] = {
    { "pods", "pod", K8S_PODS },
    { "nodes", "node", K8S_NODES },
    { "services", "service", K8S_SERVICES },
    { "endpoints", "endpoints", K8S_ENDPOINTS },
    { "endpointslices", "endpointslice", K8S_ENDPOINTSLICES },
    { "ingresses", "ingress", K8S_INGRESSES },
};

static bool same_labels(struct labels got, const json_t *want)
{
    size_t n = 0;
    const char *key;
    json_t *value;
    json_object_foreach (discard_const(want), key, value) {
        if (json_string_length(value) == 0)
            continue;
        if (!str_eq(labels_get(got, str_c(key)),
                    str_of(json_string_value(value), json_string_length(value))))
            return false;
        n++;
    }
    return n == got.n;
}

static bool same_group(const struct target_group *g, const json_t *want)
{
    const json_t *targets = json_object_get(want, "targets");
    if (g->targets_count != json_array_size(targets) ||
        !same_labels(g->labels, json_object_get(want, "labels")))
        return false;
    for (size_t i = 0; i < json_array_size(targets); i++) {
        bool found = false;
        for (size_t k = 0; !found && k < g->targets_count; k++)
            found = same_labels(g->targets[k], json_array_get(targets, i));
        if (!found)
            return false;
    }
    return true;
}

/* Builds the target group for each group that a role is expected to have, and compares them. The
 * part of a group's source after the first slash is the key of its API object. */
static void check_role(const json_t *expected, const char *role, enum k8s_resource resource,
                       const struct k8s_stores *stores)
{
    const json_t *groups = json_object_get(expected, role);
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *want = json_array_get(groups, i);
        struct str source = cases_get_str(want, "source");
        struct str key = str_from(source, str_find_byte(source, '/') + 1);
        const struct k8s_object *o = map_get(stores->of[resource], key);
        struct arena a;
        struct group_builder builder;
        struct err err = { 0 };
        arena_init(&a, ARENA_NO_LIMIT);
        const struct target_group *g = o && k8s_targets(resource, o, stores, &a, &builder)
                                           ? group_builder_finish(&builder, &err)
                                           : NULL;
        if (g && same_group(g, want))
            cases_pass();
        else
            cases_fail(source.p, g ? "other labels or targets" : "no group");
        target_group_release(g);
        arena_deinit(&a);
    }
}

int main(void)
{
    static const struct kubernetes_attach attach;
    struct map maps[K8S_RESOURCES] = { 0 };
    struct k8s_stores stores = { .attach = &attach };
    cases_begin("kubernetes_sd");
    json_t *all = cases_json("prometheus/kubernetes_sd.json");

    /* Load all objects first, because a role can refer to objects of other kinds. */
    for (size_t i = 0; all && i < ARRAY_LEN(kinds); i++) {
        const json_t *list = json_object_get(json_object_get(all, "objects"), kinds[i].list);
        struct map *objects = &maps[kinds[i].resource];
        stores.of[kinds[i].resource] = objects;
        for (size_t k = 0; k < json_array_size(list); k++) {
            struct err err = { 0 };
            char *text = json_dumps(json_array_get(list, k), JSON_INDENT(1));
            json_t *json = k8s_parse_object(str_c(text), &err);
            struct k8s_object *o = k8s_object_new(kinds[i].resource, json, &err);
            json_decref(json);
            free(text);
            if (o)
                map_put(objects, o->key, o);
            else
                cases_fail(kinds[i].list, "%s", err.text);
        }
    }
    for (size_t i = 0; all && i < ARRAY_LEN(kinds); i++)
        check_role(json_object_get(all, "expected"), kinds[i].role, kinds[i].resource, &stores);
    for (size_t i = 0; i < K8S_RESOURCES; i++) {
        struct k8s_object *o;
        for (size_t k = 0; (o = map_next(&maps[i], &k)) != NULL;)
            k8s_object_free(o);
        map_deinit(&maps[i]);
    }
    json_decref(all);
    return cases_finish();
}
