/* Code shared by docker_sd and dockerswarm_sd: configuration, Docker API requests and network
 * labels. */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_DOCKER_API_H
#define TOCSIN_DISCOVERY_PROVIDERS_DOCKER_API_H

#include "discovery/refresh.h"

struct docker_filter { /* A Docker API filter, sent as {"name": {"value": true, ...}}. */
    struct str name;
    struct str_list values;
};
struct docker_config {
    struct provider_config common;
    struct str host, role; /* Only dockerswarm_sd uses role. */
    struct docker_filter *filters;
    size_t filters_count;
    struct str host_networking_host;
    bool match_first_network;
};
extern const struct bind_type docker_filter_bind;

/* Checks that the host is set and is a valid URL. */
MUST_CHECK bool docker_check_host(struct binding *binding, const struct docker_config *config,
                                  struct err *err);

/* Queues the request that determines the API version. This must be the first round of a refresh. */
enum refresh_next docker_request_version(struct refresh *refresh);

/* Queues a GET of a path such as "/containers/json" in a later round. If `filtered` is true, the
 * configured filters are sent. */
void docker_request(struct refresh *refresh, const char *path, bool filtered);

/* Adds the labels <prefix>network_* for the network with the given id, if it is in `networks`. */
void docker_put_network(struct target_labels *target, const char *prefix, const json_t *networks,
                        struct str id);

#endif
