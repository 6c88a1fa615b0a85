/* The outline of a configuration lists the effective settings that decide who is notified, in a
 * form that can be compared. Layout, deprecated forms, and the place from which a value is
 * inherited or added make no difference.
 *
 * An outline contains no secret. Any text of an integration may embed a token, so it is replaced by
 * a digest unless it is known to name a recipient or a file. A digest allows a weak secret to be
 * guessed, and must therefore not be printed.
 *
 * The functions do no I/O. An outline must be used by one thread at a time. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_OUTLINE_H
#define TOCSIN_CONFIG_ALERTMANAGER_OUTLINE_H

#include "config/alertmanager/alertmanager_config.h"

enum outline_kind {
    OUTLINE_PLAIN,
    OUTLINE_FILE,     /* The value is a path or a glob. */
    OUTLINE_DIGEST,   /* The value is the hexadecimal SHA-256 digest of the setting. */
    OUTLINE_REDACTED, /* The same, but of a text from config_dump() that lacks its secret. */
};

struct outline_setting {
    struct str key; /* For example "http_config.basic_auth.password". */
    struct str value;
    enum outline_kind kind;
};

/* A route, receiver, integration, inhibition rule, time interval or heartbeat, or a section. */
struct outline_object {
    struct str name;     /* Unique, for example `receiver "pager" webhook[0]`. */
    struct str receiver; /* For an integration, the name of its receiver. */
    struct outline_setting *settings;
    size_t settings_count, settings_capacity;
};

/* To create an empty outline, zero it and set the arena, which receives all objects. */
struct outline {
    struct arena *arena;
    struct outline_object **objects;
    size_t count, capacity;
    struct map by_name;
};
void outline_deinit(struct outline *outline);

/* Fills an empty outline from a configuration that has a route and outlives the outline. The first
 * objects are the routes, in the order of route_tree_at(). Fails like route_tree_new(). */
MUST_CHECK bool outline_build(struct outline *outline, const struct config *config,
                              struct err *err);

/* Returns the setting with this key, or NULL. object may be NULL. */
struct outline_setting *outline_setting_find(const struct outline_object *object, struct str key);

/* Returns true if the value is a digest. */
bool outline_setting_is_hidden(const struct outline_setting *setting);

#endif
