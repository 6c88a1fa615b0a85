/* The StoreAPI server of a role, and the flags for its address, TLS settings and limits. The
 * functions run on the main thread. */
#ifndef TOCSIN_THANOS_ROLE_GRPC_H
#define TOCSIN_THANOS_ROLE_GRPC_H

#include "server/services/store_server.h"
#include "thanos/role.h"

struct role_grpc_options {
    struct str address, cert_file, key_file, client_ca_file, min_tls_version;
    struct str_list ciphers, curves;
    int64_t grace_ns, age_ns, series_max, samples_max;
};
#define ROLE_GRPC_FLAGS(type, grpc)                                                                \
    FLAGS_HEADING("StoreAPI server"),                                                              \
        ROLE_FLAG(type, STR, grpc.address, "grpc-address", "0.0.0.0:10901",                        \
                  "Address on which to serve the StoreAPI to queriers.",                           \
                  .placeholder = "HOST:PORT"),                                                     \
        ROLE_FLAG(type, STR, grpc.cert_file, "grpc-server-tls-cert", "",                           \
                  "PEM certificate that the gRPC listener presents. Without it, gRPC traffic is "  \
                  "not encrypted.",                                                                \
                  .placeholder = "FILE"),                                                          \
        ROLE_FLAG(type, STR, grpc.key_file, "grpc-server-tls-key", "",                             \
                  "PEM private key that belongs to --grpc-server-tls-cert.",                       \
                  .placeholder = "FILE"),                                                          \
        ROLE_FLAG(type, STR, grpc.client_ca_file, "grpc-server-tls-client-ca", "",                 \
                  "Require gRPC clients to present a certificate that a CA in this PEM file has "  \
                  "signed.",                                                                       \
                  .placeholder = "FILE"),                                                          \
        ROLE_FLAG(type, ENUM, grpc.min_tls_version, "grpc-server-tls-min-version", "1.3",          \
                  "Oldest TLS version that the gRPC listener accepts.",                            \
                  .choices = "1.0,1.1,1.2,1.3"),                                                   \
        ROLE_FLAG(type, STRS, grpc.ciphers, "grpc-server-tls-ciphers", NULL,                       \
                  "Cipher suite that the gRPC listener accepts for TLS 1.2 and older, such as "    \
                  "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256. Repeatable.",                            \
                  .placeholder = "NAME"),                                                          \
        ROLE_FLAG(type, STRS, grpc.curves, "grpc-server-tls-curves", NULL,                         \
                  "Curve that the gRPC listener accepts for key exchange: CurveP256, CurveP384, "  \
                  "CurveP521 or X25519. Repeatable.",                                              \
                  .placeholder = "NAME"),                                                          \
        ROLE_FLAG(                                                                                 \
            type, I64, grpc.series_max, "store.limits.request-series", "0",                        \
            "Fail a StoreAPI request that selects more series than this. 0 disables the limit."),  \
        ROLE_FLAG(type, I64, grpc.samples_max, "store.limits.request-samples", "0",                \
                  "Fail a StoreAPI request whose chunks hold more samples than this. 0 disables "  \
                  "the limit."),                                                                   \
        ROLE_FLAG(type, GO_DURATION, grpc.grace_ns, "grpc-grace-period", "2m",                     \
                  "Shutdown cancels the calls that are in progress.", .inactive = true),           \
        ROLE_FLAG(type, GO_DURATION, grpc.age_ns, "grpc-server-max-connection-age", "60m",         \
                  "Connections have no maximum age.", .inactive = true)

/* The role sets all fields except the last two. */
struct role_grpc {
    struct role_context *context;
    struct role_grpc_options options;
    struct store_source source;
    int64_t concurrency;           /* 0 selects the maximum. */
    struct histogram *series_wait; /* See struct store_server_options. */
    struct store_server *server;
    struct call_metrics *calls;
};

/* Returns a component that listens from the serve phase until the drain phase. */
struct component role_grpc_component(struct role_grpc *grpc);

/* The callbacks of that component, for a role that starts listening later. Their argument is the
 * struct role_grpc. Starting fails if a flag is invalid or the address cannot be bound. Stopping
 * cancels the calls in progress, and does nothing if the server is not running. role_grpc_free()
 * frees the metrics. */
MUST_CHECK bool role_grpc_start(void *grpc, struct err *err);
void role_grpc_stop(void *grpc);
void role_grpc_free(void *grpc);

#endif
