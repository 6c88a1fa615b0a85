/* The components that a configuration, or a part of it, belongs to. */
#ifndef TOCSIN_CONFIG_SCOPE_H
#define TOCSIN_CONFIG_SCOPE_H

/* A set of components. */
enum config_scope {
    CONFIG_NEITHER = 0,
    CONFIG_ALERTMANAGER = 1,
    CONFIG_PROMETHEUS = 2,
    CONFIG_BOTH = CONFIG_ALERTMANAGER | CONFIG_PROMETHEUS,
};

/* Returns "Alertmanager" or "Prometheus" for a single component. */
static inline const char *config_scope_name(enum config_scope component)
{
    return component == CONFIG_ALERTMANAGER ? "Alertmanager" : "Prometheus";
}

#endif
