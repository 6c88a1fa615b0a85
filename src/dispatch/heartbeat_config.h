/* An entry of the `heartbeats` section. It is immutable after decoding and lives in the
 * configuration's arena. engine/heartbeats.c implements the behaviour. */
#ifndef TOCSIN_DISPATCH_HEARTBEAT_CONFIG_H
#define TOCSIN_DISPATCH_HEARTBEAT_CONFIG_H

#include "base/clock.h"
#include "base/yaml/bind.h"
#include "model/config_types.h"
#include "model/labels.h"

#define HEARTBEATS_MAX 1000

struct heartbeat_config {
    struct str name;
    uint32_t line;
    struct matchers matchers; /* If there are none, only pings count. */
    int64_t timeout_ms;
    struct str_map labels_map;
    struct labels alert_labels; /* All labels of the HeartbeatMissed alert, sorted by name. */
};
extern const struct bind_type heartbeat_config_bind;

/* The state of one heartbeat. */
struct heartbeat_status {
    struct str name;
    int64_t timeout_ms;
    wall_ms received_at; /* When any replica last received it, or 0 if none has. */
    wall_ms due_at;      /* It is missed from this time on. It is 0 until the replica is active. */
    bool missed;
};

/* Checks that the list is within HEARTBEATS_MAX and that its names are unique. Fails with
 * ERR_INVALID and the line of the offending entry. */
MUST_CHECK bool heartbeat_config_check_all(const struct heartbeat_config *v, size_t n,
                                           struct err *err);

/* Returns the entry with this name, or NULL. */
const struct heartbeat_config *heartbeat_config_find(const struct heartbeat_config *v, size_t n,
                                                     struct str name);

#endif
