/* The `tracing` section of both components. tocsin validates it but does not export traces, and
 * reports this in a notice. */
#ifndef TOCSIN_CONFIG_TRACING_CONFIG_H
#define TOCSIN_CONFIG_TRACING_CONFIG_H

#include "base/yaml/bind.h"
#include "io/http/client_config.h"

/* A header, either in Alertmanager's structured form or as the plain string that Prometheus uses.
 */
struct tracing_header {
    struct str name, text;
    struct str_list values, secrets, files;
};
struct tracing_config {
    struct str client_type; /* Either "grpc" or "http". */
    struct str endpoint;
    double sampling_fraction;
    bool insecure;
    struct http_tls_config *tls_config;
    struct tracing_header *headers;
    size_t headers_count;
    struct str compression;
    int64_t timeout_ms;
    uint32_t line;
};
extern const struct bind_type tracing_config_bind;

/* The entry for `tracing` in the table of a struct that has a member of that name. */
#define TRACING_FIELD(struct_)                                                                     \
    BIND_POINTER(struct_, tracing, "tracing", "Export of traces.", &tracing_config_bind,           \
                 .replaces = true, .inactive = "accepted, but traces are not exported")

#endif
