/* The `announce` setting of a receiver, which announce/announcer.h implements. It is immutable
 * after decoding and lives in the configuration's arena. */
#ifndef TOCSIN_NOTIFY_ANNOUNCE_CONFIG_H
#define TOCSIN_NOTIFY_ANNOUNCE_CONFIG_H

#include "base/yaml/bind.h"

enum announced_kind {
    ANNOUNCED_SILENCE,
    ANNOUNCED_ACK,
    ANNOUNCED_OVERRIDE,
    ANNOUNCED_SHIFT,
    ANNOUNCED_KINDS
};

struct announce_config {
    struct str_list changes; /* As written. */
    struct str_map labels;
    uint32_t line;
    bool includes[ANNOUNCED_KINDS];
};
extern const struct bind_type announce_config_bind;

#endif
