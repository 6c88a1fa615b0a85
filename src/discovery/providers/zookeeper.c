/* Parses and validates serverset_sd_configs and nerve_sd_configs. These providers would read
 * Finagle serversets and Airbnb Nerve entries from ZooKeeper, but they are not implemented and
 * produce no targets. */
#include "discovery/provider.h"
#include "discovery/providers/registry.h"

struct zookeeper_config {
    struct provider_config common;
    struct str_list servers, paths;
    int64_t timeout_ms;
};

static const struct bind fields[] = {
    BIND_STRS(struct zookeeper_config, servers, "servers", "Addresses of ZooKeeper.",
              .always = true),
    BIND_STRS(struct zookeeper_config, paths, "paths", "Paths to watch.", .always = true),
    BIND_SCALAR(struct zookeeper_config, timeout_ms, "timeout", "Timeout of the session.",
                &duration_scalar, .fallback = "10s"),
};

static bool check_as(const char *kind, const struct zookeeper_config *c, struct err *err)
{
    if (c->servers.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one Zookeeper server",
                       kind);
    if (c->paths.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one path", kind);
    for (size_t i = 0; i < c->paths.n; i++)
        if (!str_starts(c->paths.v[i], STR("/")))
            return err_set(err, ERR_INVALID, "%s SD config paths must begin with '/': %.*s", kind,
                           STR_ARG(c->paths.v[i]));
    return true;
}

static bool serverset_check(struct binding *b, void *config, struct err *err)
{
    (void)b;
    return check_as("serverset", config, err);
}

static bool nerve_check(struct binding *b, void *config, struct err *err)
{
    (void)b;
    return check_as("nerve", config, err);
}

const struct discovery_kind serverset_kind = {
    PROVIDER_BIND("zookeeper.plain", struct zookeeper_config, fields, "serverset_sd_configs",
                  serverset_check),
    .name = "serverset",
};
const struct discovery_kind nerve_kind = {
    PROVIDER_BIND("zookeeper.plain", struct zookeeper_config, fields, "nerve_sd_configs",
                  nerve_check),
    .name = "nerve",
};
