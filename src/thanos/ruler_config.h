/* Parses the flags and YAML inputs of a ruler. The settings for rules, alerts and remote write
 * become a struct config, which the ruler passes to the services that it shares with the server.
 *
 * The functions do no I/O and may be called on any thread. Upstream: thanos pkg/clientconfig,
 * pkg/alert/config.go. */
#ifndef TOCSIN_THANOS_RULER_CONFIG_H
#define TOCSIN_THANOS_RULER_CONFIG_H

#include "base/arena.h"
#include "base/err.h"
#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "config/prometheus/prometheus_config.h"
#include "model/labels.h"
#include "thanos/role.h"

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
    struct role_client client;
    const struct yaml_node *source; /* The YAML entry, or NULL for a flag. */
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

/* Parses a --query value: "host:port", "dns+host:port" or "https://host/prefix". */
MUST_CHECK bool ruler_querier_parse(struct arena *a, struct str address, struct ruler_peers *out,
                                    struct err *err);

/* Parses flags of the form name="value", with Go quoting, into sorted labels. */
MUST_CHECK bool ruler_labels_parse(struct arena *a, const struct str_list *flags,
                                   struct labels *out, struct err *err);

/* Splits a template such as "/graph?g0.expr={{.Expr}}&g0.tab=1" into the text before and after the
 * expression. */
MUST_CHECK bool ruler_template_split(struct str text, struct str *before, struct str *after,
                                     struct err *err);

/* The value of a flag such as --remote-write.config, or the contents of its file. */
struct ruler_input {
    struct str name; /* The flag and the file, for error messages. */
    struct str yaml; /* Empty if neither is given. */
};

/* Adds the name of the input and, if it is known, the line to an error. Returns false. */
bool ruler_input_error(const struct ruler_input *input, struct err *err);

struct ruler_config {
    struct labels labels;
    struct str_list rule_files;
    int64_t interval_ms; /* 0 selects one minute. */
    int64_t query_offset_ms;

    /* URLs such as "http://host:port/prefix" or "dns+http://host", which gets port 9093. */
    struct str_list alertmanager_urls;
    int64_t send_timeout_ms; /* Applies to these URLs only. */
    int64_t dns_ms; /* The interval between lookups of Alertmanager names, or 0 for the default. */
    struct str_list dropped; /* --alert.label-drop */

    struct ruler_input alertmanagers, alert_relabel, remote_write;
};

/* Builds the configuration of a ruler. It borrows the labels and string lists of `ruler`, and the
 * caller releases it. On failure, returns NULL with an error that names the input and its line. */
MUST_CHECK struct config *ruler_config_build(const struct ruler_config *ruler, struct err *err);

#endif
