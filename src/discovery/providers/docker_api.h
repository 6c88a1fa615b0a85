/* What docker_sd and dockerswarm_sd share: configuration, how the engine is asked, labels of networks. */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_DOCKER_API_H
#define TOCSIN_DISCOVERY_PROVIDERS_DOCKER_API_H

#include "discovery/refresh.h"

struct docker_filter { /* of Docker's API: {"name": ["value", ...]} */
    struct str name;
    struct str_list values;
};
struct docker_config {
    struct kind_config common;
    struct str host, role; /* role: of a swarm only */
    struct docker_filter *filters;
    size_t filters_count;
    struct str host_networking_host;
    bool match_first_network;
};
extern const struct bind_type docker_filter_bind;
MUST_CHECK bool docker_check_host(struct binding *b, const struct docker_config *c,
                                  struct err *err);

/* The first round of a look: which version of the API is spoken. */
enum refresh_next docker_ask_version(struct refresh *r);
/* GET of "/containers/json" and the like in any later round, with the configured filters or without. */
void docker_ask(struct refresh *r, const char *path, bool filtered);
/* Labels "__meta_docker_network_id" and so on of a network; `prefix` is "__meta_docker_". */
void docker_put_network(struct label_draft *t, const char *prefix, const json_t *networks,
                        struct str id);

#endif
