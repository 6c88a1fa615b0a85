/* Determines the address of the Kubernetes API server and the credentials for it. They come from
 * api_server and the HTTP client configuration, from a kubeconfig file, or from the service account
 * of the pod in which tocsin runs. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_CLIENT_H
#define TOCSIN_DISCOVERY_KUBERNETES_CLIENT_H

#include "discovery/kubernetes/config.h"
#include "discovery/kubernetes/plugin.h"

struct k8s_client {
    struct str server; /* For example "https://10.96.0.1:443". Has no trailing slash. */
    const struct http_client_config *http;
    struct k8s_plugin *plugin; /* NULL unless a kubeconfig names a credential plugin. */
    struct str own_namespace;  /* Set only if own_namespace is configured. */
    const struct kubernetes_config *config;
    struct str kubeconfig; /* The text of the kubeconfig file, or empty if none is used. */
};

/* Fills *out with strings that point into the arena or the configuration. Fails if the kubeconfig
 * file or the in-cluster environment is missing or invalid. Error texts match Prometheus where they
 * are known. Runs on the thread of the discovery loop. */
MUST_CHECK bool k8s_client_find(struct arena *arena, const struct kubernetes_config *config,
                                const struct mechanism_env *env, struct k8s_client *out,
                                struct err *err);

/* Returns true if both clients reach the same API server with the same settings and credentials, so
 * that the responses to one may be used for the other. */
bool k8s_client_eq(const struct k8s_client *a, const struct k8s_client *b);

#endif
