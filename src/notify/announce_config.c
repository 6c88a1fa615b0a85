/* Defines the schema of the `announce` setting. */
#include "notify/announce_config.h"

#include "model/config_types.h"

#define KIND_NAMES "silences, acks, overrides or shifts"

static const struct str kind_names[ANNOUNCED_KINDS] = {
    [ANNOUNCED_SILENCE] = STR_INIT("silences"),
    [ANNOUNCED_ACK] = STR_INIT("acks"),
    [ANNOUNCED_OVERRIDE] = STR_INIT("overrides"),
    [ANNOUNCED_SHIFT] = STR_INIT("shifts"),
};

static bool announce_check(struct binding *binding, void *object, struct err *err)
{
    struct announce_config *config = object;
    (void)binding;
    if (config->changes.n == 0)
        return err_set_key(err, "changes", "announce needs " KIND_NAMES " in changes");
    for (size_t i = 0; i < config->changes.n; i++)
        if (!str_among(kind_names, ANNOUNCED_KINDS, config->changes.v[i]))
            return err_set_key(err, "changes", "unknown change %s; expected " KIND_NAMES,
                               bind_quote(config->changes.v[i]).text);

    for (size_t kind = 0; kind < ANNOUNCED_KINDS; kind++)
        config->includes[kind] = str_among(config->changes.v, config->changes.n, kind_names[kind]);
    return config_label_set_check(&config->labels, err) || err_add_key(err, "labels");
}

static const struct bind announce_fields[] = {
    BIND_STRS(struct announce_config, changes, "changes",
              "Any of `silences`, `acks`, `overrides` and `shifts`.", .flow = true),
    BIND_STR_MAP(struct announce_config, labels, "labels",
                 "Leave out the changes that cannot concern alerts with these labels."),
};
const struct bind_type announce_config_bind =
    BIND_TYPE(struct announce_config, announce_fields, .check = announce_check,
              .line_offset = offsetof(struct announce_config, line));
