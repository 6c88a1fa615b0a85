/* kubernetes_sd_configs. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_CONFIG_H
#define TOCSIN_DISCOVERY_KUBERNETES_CONFIG_H

#include "discovery/provider.h"

struct kubernetes_namespaces {
    bool own_namespace;
    struct str_list names;
};
struct kubernetes_selector {
    struct str role, label, field;
};
struct kubernetes_attach {
    bool node, namespace, deployment, job, cronjob;
};
struct kubernetes_config {
    struct kind_config common;
    struct str api_server, role, kubeconfig_file;
    struct kubernetes_namespaces namespaces;
    struct kubernetes_selector *selectors;
    size_t selectors_count;
    struct kubernetes_attach attach;
};

#endif
