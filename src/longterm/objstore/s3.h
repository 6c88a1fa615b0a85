/* S3 as values: what is asked for an operation, signed, and what an answer means. s3_io.c sends them. Pure.
 *
 * Bodies are hashed and sent whole, never in signed chunks, which several servers refuse.
 *
 * Google Cloud Storage is here, too: its XML API is S3 with a token in the place of the signature.
 * Upstream: objstore providers/s3, providers/gcs. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_S3_H
#define TOCSIN_LONGTERM_OBJSTORE_S3_H

#include "io/auth/auth.h"
#include "longterm/objstore/bucket.h"
#include "longterm/objstore/rest.h"

struct s3_sse_config {
    struct str type, kms_key_id, encryption_key;
    struct str_map kms_encryption_context;
};
struct s3_trace_config {
    bool enable;
};
struct s3_config {
    struct str bucket, endpoint, region, access_key, secret_key, session_token;
    bool disable_dualstack, aws_sdk_auth, insecure, signature_version2, send_content_md5,
        disable_multipart;
    struct str_map put_user_metadata;
    struct rest_http_config http_config;
    struct s3_trace_config trace;
    struct str list_objects_version, bucket_lookup_type, sts_endpoint;
    uint64_t part_size;
    int64_t max_retries;
    struct s3_sse_config sse_config;
};
extern const struct bind_type s3_config_bind;
MUST_CHECK bool s3_config_check(const struct s3_config *c, struct err *err);

struct gcs_config {
    struct str bucket, service_account;
    bool use_grpc;
    int64_t grpc_conn_pool_size, max_retries;
    uint64_t chunk_size_bytes;
    struct rest_http_config http_config;
};
extern const struct bind_type gcs_config_bind;
/* The same bucket in S3's terms; it borrows. `emulator`: "host:port" or a URL that stands in for Google; empty: none. */
struct s3_config gcs_as_s3(const struct gcs_config *c, struct str emulator);

/* Where the bucket is, and who asks. */
struct s3_place {
    const struct s3_config *config;
    struct str region;                           /* empty: unknown yet */
    struct str sse_key;                          /* the key of SSE-C, 32 bytes */
    const struct sigv4_credentials *credentials; /* NULL: it is not signed */
    struct wire_time now;
};

MUST_CHECK bool s3_request(struct arena *a, const struct s3_place *p, const struct rest_ask *ask,
                           struct rest_request *out, struct err *err);
/* The query of a page of a list. `folder` ends with '/' or is empty; `after`: what the last page gave, empty: the first. */
struct str s3_list_query(struct arena *a, const struct s3_config *c, struct str folder,
                         bool recursive, struct str after);
/* Shows a page; *after is empty after the last one. The folder itself and markers of folders are left out. */
MUST_CHECK bool s3_list_page(struct arena *a, const struct s3_config *c, struct str folder,
                             struct str xml, bucket_visit *visit, void *arg, struct str *after,
                             struct err *err);
/* The body that ends an upload in parts. */
struct str s3_complete_body(struct arena *a, const struct str *etags, size_t n);

/* The region in the answer to GET ?location, or in its refusal. A server that names none has the default one. */
struct str s3_region_in(struct arena *a, struct str xml);

#endif
