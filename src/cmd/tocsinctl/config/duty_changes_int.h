/* Compares who is on duty under the running and the proposed configuration, for `config diff`. */
#ifndef TOCSIN_CMD_TOCSINCTL_CONFIG_DUTY_CHANGES_INT_H
#define TOCSIN_CMD_TOCSINCTL_CONFIG_DUTY_CHANGES_INT_H

#include "cmd/tocsinctl/config/config_changes_int.h"

/* One rotation under one configuration. The texts are empty if that lacks the rotation. */
struct duty {
    struct str member;
    struct str next, hand_over; /* Empty if nobody else takes over. The time is local. */
    struct str scheduled;       /* The member who would be on duty without overrides. */
};

struct lost_override {
    struct str id, member, starts_at, ends_at;
};

/* A rotation whose schedule differs, or that exists on only one side. */
struct duty_change {
    struct str rotation;
    struct duty sides[SIDES];
    struct str
        start; /* The value that keeps the scheduled member. Empty if none is needed or exists. */
    struct lost_override *lost;
    size_t lost_count;
};

/* It lives in ctl->arena, and borrows names from the configurations. */
struct duty_changes {
    struct duty_change *v;
    size_t n;
    bool is_disruptive; /* A present shift gets another member or none, or an override is lost. */
};

/* Fills in *changes. If a rotation differs, it requests the overrides from the server, and sets
 * ctl->err if that fails. */
[[nodiscard]] bool duty_changes_find(struct ctl *ctl, struct config *const configs[SIDES],
                                     wall_ms now, struct duty_changes *changes);

/* Appends the changes to ctl->out. */
void duty_changes_print(struct ctl *ctl, const struct duty_changes *changes);

/* Appends them as the member "duty" of an open JSON object, unless there are none. */
void duty_changes_write_json(struct json_writer *writer, const struct duty_changes *changes);

#endif
