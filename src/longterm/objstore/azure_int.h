/* Azure Blob Storage as values: what is asked for an operation, signed, and what a list means. azure_io.c sends them. Pure.
 * Upstream: objstore providers/azure. */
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

/* Where the container is, and who asks. With neither a key nor a shared access signature, requests need a token. */
struct azure_place {
    struct str url, account;
    struct str key; /* decoded */
    struct str sas; /* a query */
};
/* In the arena, or borrowed from the configuration. ERR_INVALID says what is wrong with that, and shows no secret. */
MUST_CHECK bool azure_place_of(struct arena *a, const struct azure_config *c,
                               struct azure_place *out, struct err *err);

MUST_CHECK bool azure_request(struct arena *a, const struct azure_place *p, struct wire_time now,
                              const struct rest_ask *ask, struct rest_request *out,
                              struct err *err);
/* As s3_list_query() and s3_list_page(). */
struct str azure_list_query(struct arena *a, struct str folder, bool recursive, struct str after);
MUST_CHECK bool azure_list_page(struct arena *a, struct str xml, bucket_visit *visit, void *arg,
                                struct str *after, struct err *err);
/* The query that stores part i of an upload, and the body that joins the first n. */
struct str azure_part_query(struct arena *a, size_t i);
struct str azure_join_body(struct arena *a, size_t n);

#endif
