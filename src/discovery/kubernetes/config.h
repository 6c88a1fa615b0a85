/* The parsed form of one kubernetes_sd_configs element. The field table and the validation are in
 * kubernetes.c. */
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

/* The attach_metadata options. */
struct kubernetes_attach {
    bool node, namespace, deployment, job, cronjob;
};

struct kubernetes_config {
    struct provider_config common;
    struct str api_server, role, kubeconfig_file;
    struct kubernetes_namespaces namespaces;
    struct kubernetes_selector *selectors;
    size_t selectors_count;
    struct kubernetes_attach attach;
};

#endif
