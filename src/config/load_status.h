/* The result of each component's last attempt to load its configuration. The status API, the metric
 * tocsin_config_load_successful and the built-in alert all derive from it.
 *
 * The functions may be called on any thread. `component` is always a single component. */
#ifndef TOCSIN_CONFIG_LOAD_STATUS_H
#define TOCSIN_CONFIG_LOAD_STATUS_H

#include "base/clock.h"
#include "base/metric.h"
#include "config/scope.h"

struct load_result {
    wall_ms at;       /* 0 if the component has made no attempt. */
    struct str error; /* Valid UTF-8, or empty after a success. */
};

struct load_status;

/* Creates a status and registers its metric. `changed` is called after each attempt with the
 * components that are failing. Its calls do not overlap, and it must not use the status. */
struct load_status *load_status_new(struct metric_registry *registry,
                                    void (*changed)(void *arg, enum config_scope failing),
                                    void *arg);

/* Frees status. The registry must no longer be collected. */
void load_status_free(struct load_status *status);

/* Records an attempt. `error` is NULL for a success. The text is shown to readers and sent to
 * receivers, so URLs, which may be secrets, are removed from it. */
void load_status_set(struct load_status *status, enum config_scope component, wall_ms now,
                     const struct err *error);

/* Returns the last attempt of a component, with its text in the arena. status may be NULL. */
struct load_result load_status_get(struct load_status *status, enum config_scope component,
                                   struct arena *arena);

/* Returns the components whose last attempt failed. */
enum config_scope load_status_failing(struct load_status *status);

/* Adds the error of a component to *all, which starts with the code ERR_NONE, as a line of the form
 * "Prometheus component: text". Long texts are shortened so that both components fit. */
void load_error_add(struct err *all, enum config_scope component, struct str text);

#endif
