/* Converts discovered targets to Alertmanager URLs. The labels of a target and its group are
 * combined with __scheme__ and __alerts_path__, relabeled, and assembled into a URL. */
#include "rules/notifier/notifier.h"

#include "base/url/url.h"
#include "discovery/target_address.h"

static struct str post_path(struct arena *arena, const struct alertmanager_config *config)
{
    const struct str parts[] = { STR("/"), config->path_prefix, STR("/api/"), config->api_version,
                                 STR("/alerts") };
    return http_path_clean(arena, arena_concat(arena, parts, ARRAY_LEN(parts)));
}

/* Returns the labels of a target before relabeling. As in Prometheus, the configured scheme and
 * path override the target's labels. A group label overrides both, unless the target has a label
 * with that name. */
static struct labels labels_of(struct arena *arena, const struct alertmanager_config *config,
                               struct str path, const struct target_group *group,
                               struct labels target)
{
    size_t n = 0;
    struct label *v = arena_alloc_array(arena, group->labels.n + target.n + 2, sizeof *v);
    for (size_t i = 0; i < target.n; i++)
        v[n++] = target.v[i];

    v[n++] = (struct label){ STR("__scheme__"), config->scheme };
    v[n++] = (struct label){ STR("__alerts_path__"), path };

    for (size_t i = 0; i < group->labels.n; i++)
        if (!labels_has(target, group->labels.v[i].name))
            v[n++] = group->labels.v[i];
    return labels_normalize(v, n);
}

static struct str url_of(struct arena *arena, struct labels labels)
{
    const struct http_url u = { .scheme = labels_get(labels, STR("__scheme__")),
                                .host = labels_get(labels, STR("__address__")),
                                .path = labels_get(labels, STR("__alerts_path__")) };
    return http_url_text(arena, &u);
}

/* Adds the URLs of one target group to `out`, or none of them if an address is invalid. */
static void add_group(const struct alertmanager_config *config, struct str path,
                      const struct target_group *group, struct arena *arena,
                      struct notifier_targets *out, struct err *err)
{
    struct notifier_targets before = *out;
    for (size_t i = 0; i < group->targets_count; i++) {
        struct labels labels = labels_of(arena, config, path, group, group->targets[i]), relabelled;
        if (!relabel_apply(config->relabel, config->relabel_count, labels, arena, &relabelled)) {
            out->dropped[out->dropped_count++] = url_of(arena, labels);
            continue;
        }

        if (!target_address_check(labels_get(relabelled, STR("__address__")), err)) {
            *out = before; /* Prometheus also skips the whole group. */
            return;
        }

        struct str url = url_of(arena, relabelled);
        if (!str_among(out->urls, out->urls_count, url))
            out->urls[out->urls_count++] = url;
    }
}

void notifier_targets_build(const struct alertmanager_config *config, const struct target_set *set,
                            struct arena *arena, struct notifier_targets *out, struct err *err)
{
    size_t n = 0;
    struct str path = post_path(arena, config);
    for (size_t i = 0; i < set->groups_count; i++)
        n += set->groups[i]->targets_count;
    *out =
        (struct notifier_targets){ .urls = arena_alloc_array(arena, n, sizeof *out->urls),
                                   .dropped = arena_alloc_array(arena, n, sizeof *out->dropped) };

    for (size_t i = 0; i < set->groups_count; i++)
        add_group(config, path, set->groups[i], arena, out, err);
    ASSERT(out->urls_count + out->dropped_count <= n);
}
