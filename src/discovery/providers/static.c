/* Defines the fields of static_configs. YAML target lists use the same definition. */
#include "discovery/discovery_config.h"

#include "model/config_types.h"

static const struct bind static_fields[] = {
    BIND_STRS(struct static_config, targets, "targets", "Addresses, host:port.", .always = true),
    BIND_STR_MAP(struct static_config, written_labels, "labels",
                 "Labels to add to all targets of the group."),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    struct static_config *config = object;
    const struct str_map *m = &config->written_labels;
    struct label *v = arena_alloc_array(binding->arena, m->n, sizeof *v);
    for (size_t i = 0; i < m->n; i++)
        v[i] = (struct label){ m->v[i].key, m->v[i].value };
    config->labels = labels_normalize(v, m->n);
    return config_label_set_check(m, err) || err_add_key(err, "labels");
}

const struct bind_type static_config_bind =
    BIND_TYPE(struct static_config, static_fields, .title = "static_configs", .check = check,
              .line_offset = offsetof(struct static_config, line),
              .null_offset = offsetof(struct static_config, null));
