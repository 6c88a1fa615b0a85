/* Builds and signs Azure Blob Storage requests and parses listings. This module does no I/O;
 * azure_io.c sends the requests. The configuration is compatible with the Azure provider of
 * thanos-io/objstore. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_AZURE_INT_H
#define TOCSIN_LONGTERM_OBJSTORE_AZURE_INT_H

#include "longterm/objstore/bucket.h"
#include "longterm/objstore/rest.h"

struct azure_reader_config {
    int64_t max_retry_requests;
};
struct azure_pipeline_config {
    int64_t max_tries, try_timeout_ms, retry_delay_ms, max_retry_delay_ms;
};
struct azure_config {
    struct str storage_account, container, endpoint;
    struct str storage_account_key, storage_connection_string, az_tenant_id, client_id,
        client_secret, user_assigned_id, msi_resource;
    bool storage_create_container;
    int64_t max_retries;
    struct azure_reader_config reader_config;
    struct azure_pipeline_config pipeline_config;
    struct rest_http_config http_config;
};
extern const struct bind_type azure_config_bind;

/* The location and credentials of a container. Without a key or a shared access signature, requests
 * need a bearer token. */
struct azure_target {
    struct str url, account;
    struct str key; /* decoded */
    struct str sas; /* a query */
};

/* Derives the target from config. Its strings are in the arena or borrowed from config. Fails with
 * ERR_INVALID, whose text contains no secrets. */
MUST_CHECK bool azure_target_from_config(struct arena *arena, const struct azure_config *config,
                                         struct azure_target *out, struct err *err);

/* Builds the URL and headers of an operation in the arena, and signs it if the target has a
 * key. Fails if the URL is invalid. */
MUST_CHECK bool azure_request(struct arena *arena, const struct azure_target *target,
                              struct wire_time now, const struct rest_operation *op,
                              struct rest_request *out, struct err *err);

/* These two functions work like s3_list_query() and s3_list_page(). */
struct str azure_list_query(struct arena *arena, struct str dir, bool recursive, struct str after);
MUST_CHECK bool azure_list_page(struct arena *arena, struct str xml, bucket_visit *visit, void *arg,
                                struct str *after, struct err *err);

/* Returns the query that uploads part i. */
struct str azure_part_query(struct arena *arena, size_t i);

/* Returns the body that commits the first n parts. */
struct str azure_join_body(struct arena *arena, size_t n);

#endif
