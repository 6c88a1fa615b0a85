/* A credential plugin is a program that a kubeconfig names under `exec` and that prints a token
 * or a client certificate. The protocol is described under "client-go credential plugins" in the
 * authentication chapter of the Kubernetes manual.
 *
 * The credentials are cached until they expire or the API server rejects them. All watches of a
 * provider share one run of the plugin. The functions run on the thread of the discovery loop. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_PLUGIN_H
#define TOCSIN_DISCOVERY_KUBERNETES_PLUGIN_H

#include "discovery/mechanism.h"

#define K8S_PLUGIN_TIMEOUT_MS 30000

struct k8s_plugin {
    /* The creator sets these fields, which are borrowed, and zeroes the others. */
    struct str api_version, install_hint;
    struct str_list arguments, environment;

    struct sd_request *run; /* NULL unless the plugin is running. */
    uint64_t generation;    /* Increases whenever new credentials arrive. */
    struct buf token, certificate, key;
    mono_ms expires;
};

/* Returns true if valid credentials are cached. Otherwise starts the plugin unless it is
 * running. */
bool k8s_plugin_ready(struct k8s_plugin *plugin, struct mechanism *mechanism);

/* Stores the result of the completed request plugin->run, and frees the request. Fails if the
 * plugin failed or its output is invalid. */
MUST_CHECK bool k8s_plugin_finish(struct k8s_plugin *plugin, const struct mechanism *mechanism,
                                  struct err *err);

/* Replaces the HTTP configuration of a request by a copy that includes the cached credentials. */
void k8s_plugin_authorize(const struct k8s_plugin *plugin, struct sd_request *request);

/* Discards the credentials of this generation after a response with status 401. */
void k8s_plugin_invalidate(struct k8s_plugin *plugin, uint64_t generation);

/* Cancels a run and frees the credentials. */
void k8s_plugin_stop(struct k8s_plugin *plugin, struct mechanism *mechanism);

#endif
