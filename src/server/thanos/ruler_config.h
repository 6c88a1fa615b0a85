/* What the flags of a ruler say, as values: whom it asks, and the configuration by which its rules run and its alerts are sent. That one is
 * written as a prometheus.yml, so that all behind it is a server's.
 *
 * Thread: any; pure. Upstream: thanos pkg/clientconfig, pkg/alert/config.go. */
#ifndef TOCSIN_SERVER_THANOS_RULER_CONFIG_H
#define TOCSIN_SERVER_THANOS_RULER_CONFIG_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "model/labels.h"

struct ruler_grpc { /* grpc_config */
    struct str_list addresses;
};
struct ruler_files {       /* of targets, as file_sd_configs has them */
    struct str_list files; /* globs */
    int64_t refresh_ms;
};
/* Servers that are reached the same way: an entry of --query.config or --alertmanagers.config, or a URL. */
struct ruler_peers {
    struct str_list
        addresses; /* host:port; "dns+", "dnssrv+", "dnssrvnoa+": names that are looked up */
    struct ruler_files *files;
    size_t files_count;
    struct str scheme, path_prefix;
    const struct yaml_node *http; /* http_config; NULL: the defaults */
    struct str user, password;    /* of a URL; user empty: none */
    int64_t timeout_ms;
    struct str api_version;
    struct ruler_grpc grpc; /* queriers that are asked by gRPC, plain */
};
struct ruler_peers_list {
    struct ruler_peers *v;
    size_t n;
};

/* Each errors with ERR_INVALID; texts are borrowed from the arena, the document or the flags. */
MUST_CHECK bool ruler_queriers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                                    struct ruler_peers_list *out, struct err *err);
MUST_CHECK bool ruler_alertmanagers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                                         struct ruler_peers_list *out, struct err *err);
/* "host:port", "dns+host:port", "https://host/prefix". */
MUST_CHECK bool ruler_querier_parse(struct arena *a, struct str address, struct ruler_peers *out,
                                    struct err *err);
/* "http://host:port/prefix", "dns+http://host"; port 9093 for names that are looked up and have none. */
MUST_CHECK bool ruler_alertmanager_parse(struct arena *a, struct str url, int64_t timeout_ms,
                                         struct ruler_peers *out, struct err *err);
/* name="value", the value as Go quotes it. Sorted. */
MUST_CHECK bool ruler_labels_parse(struct arena *a, const struct str_list *flags,
                                   struct labels *out, struct err *err);

/* "/graph?g0.expr={{.Expr}}&g0.tab=1": what stands around the expression. */
MUST_CHECK bool ruler_template_split(struct str text, struct str *before, struct str *after,
                                     struct err *err);

struct ruler_config {
    struct labels labels;
    struct str_list dropped;         /* --alert.label-drop */
    const struct yaml_node *relabel; /* --alert.relabel-config; NULL: none */
    int64_t interval_ms, query_offset_ms;
    struct ruler_peers_list alertmanagers;
    const struct yaml_node *remote_write; /* of --remote-write.config; NULL: none */
};
void ruler_config_write(const struct ruler_config *c, struct buf *out);

#endif
