/* Defines the schema of a heartbeat and validates it. */
#include "dispatch/heartbeat_config.h"

enum { NAME_BYTES_MAX = 128, TIMEOUT_MIN_MS = 1000 };

static const struct bind heartbeat_fields[] = {
    BIND_STR(struct heartbeat_config, name, "name",
             "Name in the heartbeat's URL and in the `heartbeat` label of its alert.",
             .required = "missing name in heartbeat"),
    BIND_SCALAR(struct heartbeat_config, matchers, "matchers",
                "A firing alert that satisfies these matchers counts as a heartbeat.",
                &matchers_scalar),
    BIND_SCALAR(struct heartbeat_config, timeout_ms, "timeout",
                "Time without a heartbeat after which HeartbeatMissed fires.", &duration_scalar),
    BIND_STR_MAP(struct heartbeat_config, labels_map, "labels",
                 "Additional labels of the HeartbeatMissed alert."),
};

/* The name must be usable as a path segment without escaping. */
static bool name_is_valid(struct str name)
{
    for (size_t i = 0; i < name.n; i++)
        if (!ascii_is_alnum(name.p[i]) && (i == 0 || !memchr("-_.", name.p[i], 3)))
            return false;
    return name.n <= NAME_BYTES_MAX;
}

static bool heartbeat_check(struct binding *b, void *object, struct err *err)
{
    struct heartbeat_config *heartbeat = object;
    if (!name_is_valid(heartbeat->name))
        return err_set_key(
            err, "name",
            "invalid heartbeat name %s: use up to %d letters, digits, '-', '_' and '.', "
            "starting with a letter or digit",
            bind_quote(heartbeat->name).text, NAME_BYTES_MAX);
    if (heartbeat->timeout_ms < TIMEOUT_MIN_MS)
        return err_set_key(err, "timeout", "heartbeat %s needs a timeout of at least 1s",
                           bind_quote(heartbeat->name).text);
    if (!config_label_set_check(&heartbeat->labels_map, err))
        return err_add_key(err, "labels");

    struct label *v = arena_alloc_array(b->arena, heartbeat->labels_map.n + 2, sizeof *v);
    size_t n = 0;
    v[n++] = (struct label){ STR("alertname"), STR("HeartbeatMissed") };
    v[n++] = (struct label){ STR("heartbeat"), heartbeat->name };
    for (size_t i = 0; i < heartbeat->labels_map.n; i++) {
        const struct str_pair *pair = &heartbeat->labels_map.v[i];
        if (!config_label_name_ok(b, pair->key))
            return err_set_key(err, "labels", "invalid label name %s in heartbeat labels",
                               bind_quote(pair->key).text);
        if (str_eq(pair->key, v[0].name) || str_eq(pair->key, v[1].name))
            return err_set_key(err, "labels", "label %s is reserved in heartbeat labels",
                               bind_quote(pair->key).text);
        v[n++] = (struct label){ pair->key, pair->value };
    }
    heartbeat->alert_labels = labels_normalize(v, n);
    return true;
}

const struct bind_type heartbeat_config_bind =
    BIND_TYPE(struct heartbeat_config, heartbeat_fields, .title = "heartbeats",
              .check = heartbeat_check, .line_offset = offsetof(struct heartbeat_config, line));

bool heartbeat_config_check_all(const struct heartbeat_config *v, size_t n, struct err *err)
{
    if (n > HEARTBEATS_MAX)
        return err_set_at(err, ERR_INVALID, v[HEARTBEATS_MAX].line, /*column=*/0,
                          "more than %d heartbeats", HEARTBEATS_MAX);

    for (size_t i = 0; i < n; i++) {
        if (v[i].name.n == 0)
            return err_set_at(err, ERR_INVALID, v[i].line, /*column=*/0,
                              "empty or null entry in heartbeats");
        if (heartbeat_config_find(v, i, v[i].name)) {
            err_set_at(err, ERR_INVALID, v[i].line, /*column=*/0, "heartbeat name %s is not unique",
                       bind_quote(v[i].name).text);
            return err_add_key(err, "name");
        }
    }
    return true;
}

const struct heartbeat_config *heartbeat_config_find(const struct heartbeat_config *v, size_t n,
                                                     struct str name)
{
    for (size_t i = 0; i < n; i++)
        if (str_eq(v[i].name, name))
            return &v[i];
    return NULL;
}
