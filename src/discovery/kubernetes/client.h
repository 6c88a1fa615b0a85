/* Where the API server is and who we are to it: api_server with the http block, a kubeconfig file, or the service account of the
 * pod that we run in. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_CLIENT_H
#define TOCSIN_DISCOVERY_KUBERNETES_CLIENT_H

#include "discovery/kubernetes/config.h"
#include "discovery/mechanism.h"

struct k8s_client {
    struct str server; /* "https://10.96.0.1:443", without a slash at the end */
    const struct http_client_config *http;
    struct str own_namespace; /* if it is asked for */
};
/* Texts live in the arena or the configuration. Errors as upstream's where they are known: "unable to load in-cluster
 * configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined". */
MUST_CHECK bool k8s_client_find(struct arena *a, const struct kubernetes_config *c,
                                const struct mechanism_world *w, struct k8s_client *out,
                                struct err *err);

#endif
