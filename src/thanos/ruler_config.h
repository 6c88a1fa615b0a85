/* Parses the flags of a ruler that describe queriers, Alertmanagers and labels. The settings for
 * rules and alerts are written as a prometheus.yml, so that the ruler can reuse the components of
 * the server.
 *
 * The functions do no I/O and may be called on any thread. Upstream: thanos pkg/clientconfig,
 * pkg/alert/config.go. */
#ifndef TOCSIN_THANOS_RULER_CONFIG_H
#define TOCSIN_THANOS_RULER_CONFIG_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "model/labels.h"

struct ruler_grpc { /* grpc_config */
    struct str_list addresses;
};
struct ruler_files {       /* An entry of file_sd_configs. */
    struct str_list files; /* globs */
    int64_t refresh_ms;
};

/* Servers that share client settings: an entry of --query.config or --alertmanagers.config, or one
 * URL. */
struct ruler_peers {
    /* Each is host:port, or a name with the prefix "dns+", "dnssrv+" or "dnssrvnoa+". */
    struct str_list addresses;
    struct ruler_files *files;
    size_t files_count;
    struct str scheme, path_prefix;
    const struct yaml_node *http; /* http_config; NULL: the defaults */
    struct str user, password;    /* Credentials from a URL. `user` is empty if there are none. */
    int64_t timeout_ms;
    struct str api_version;
    struct ruler_grpc grpc; /* Queriers that are called over gRPC, without TLS. */
};
struct ruler_peers_list {
    struct ruler_peers *v;
    size_t n;
};

/* The parsing functions fail with ERR_INVALID. Their results point into the arena, the document or
 * the flags. */
MUST_CHECK bool ruler_queriers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                                    struct ruler_peers_list *out, struct err *err);
MUST_CHECK bool ruler_alertmanagers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                                         struct ruler_peers_list *out, struct err *err);

/* Parses a --query value: "host:port", "dns+host:port" or "https://host/prefix". */
MUST_CHECK bool ruler_querier_parse(struct arena *a, struct str address, struct ruler_peers *out,
                                    struct err *err);

/* Parses a URL such as "http://host:port/prefix" or "dns+http://host". A dns+ name without a port
 * gets port 9093. */
MUST_CHECK bool ruler_alertmanager_parse(struct arena *a, struct str url, int64_t timeout_ms,
                                         struct ruler_peers *out, struct err *err);

/* Parses flags of the form name="value", with Go quoting, into sorted labels. */
MUST_CHECK bool ruler_labels_parse(struct arena *a, const struct str_list *flags,
                                   struct labels *out, struct err *err);

/* Splits a template such as "/graph?g0.expr={{.Expr}}&g0.tab=1" into the text before and after the
 * expression. */
MUST_CHECK bool ruler_template_split(struct str text, struct str *before, struct str *after,
                                     struct err *err);

struct ruler_config {
    struct labels labels;
    struct str_list dropped;         /* --alert.label-drop */
    const struct yaml_node *relabel; /* --alert.relabel-config; NULL: none */
    int64_t interval_ms, query_offset_ms;
    struct ruler_peers_list alertmanagers;
    int64_t dns_ms; /* The interval between lookups of Alertmanager names, or 0 for the default. */
    const struct yaml_node *remote_write; /* of --remote-write.config; NULL: none */
};
void ruler_config_write(const struct ruler_config *c, struct buf *out);

#endif
