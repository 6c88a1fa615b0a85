/* The sending side of buckets behind HTTP: one engine (rest_io.c), and a dialect for each kind of store. Thread: any. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_SENDING_INT_H
#define TOCSIN_LONGTERM_OBJSTORE_SENDING_INT_H

#include "io/auth/cloud_token.h"
#include "longterm/objstore/azure_int.h"
#include "longterm/objstore/s3.h"

struct http_blocking;

/* The configuration and what it borrows from outlive the bucket. NULL: ERR_INVALID says what is wrong with it. */
struct bucket *s3_bucket_new(const struct s3_config *c, struct fs *fs, struct str user_agent,
                             struct err *err);
struct bucket *gcs_bucket_new(const struct gcs_config *c, struct str emulator, struct fs *fs,
                              struct str user_agent, struct err *err);
struct bucket *azure_bucket_new(const struct azure_config *c, struct fs *fs, struct str user_agent,
                                struct err *err);

/* ---- who we are ---- */

/* Credentials by AWS's default chain, found when they are needed and kept until shortly before they end. */
struct s3_keys;
struct s3_keys *s3_keys_new(const struct s3_config *c, const struct http_client_config *http,
                            struct http_blocking *blocking, struct fs *fs);
void s3_keys_free(struct s3_keys *k);
MUST_CHECK bool s3_keys_get(struct s3_keys *k, struct arena *a, const _Atomic bool *stop,
                            struct sigv4_credentials *out, struct err *err);

/* The same for tokens of Microsoft Entra or of Google: one of the two is given, and outlives it. */
struct bearer;
struct bearer *bearer_new(const struct azuread_config *entra, const struct google_identity *google,
                          struct http_blocking *blocking, struct fs *fs);
void bearer_free(struct bearer *t); /* NULL is fine */
MUST_CHECK bool bearer_get(struct bearer *t, struct arena *a, const _Atomic bool *stop,
                           struct str *authorization, struct err *err);

/* ---- the engine ---- */

struct rest_bucket { /* a part of the dialect's own struct */
    struct bucket base;
    const struct rest_dialect *dialect;
    struct http_client_config http;
    struct http_blocking *blocking;
    /* The dialect may set these after rest_bucket_init(). */
    struct bearer *bearer; /* NULL: the dialect signs; freed with the bucket */
    size_t part_bytes;     /* 0: files are sent whole */
    int64_t retries, pause_first_ms, pause_max_ms; /* 0: the engine's */
    int64_t timeout_ms; /* of a try, beside the time that its bytes take */
    _Atomic bool settled;
};

struct rest_upload { /* of a file in parts */
    struct arena arena;
    struct str name;
    struct str id;     /* the dialect's */
    struct str *etags; /* of the parts */
    size_t count;
};

struct rest_dialect {
    /* What has to be found out or made before anything else is asked. False: it is tried again before the next request. */
    bool (*settle)(struct rest_bucket *r, struct arena *a);
    bool (*request)(struct rest_bucket *r, struct arena *a, const struct rest_ask *ask,
                    struct rest_request *out, struct err *err);
    /* Shows the page behind *after (empty: the first), and sets it anew (empty: that was the last). `folder` ends with '/' or is empty. */
    bool (*list_page)(struct rest_bucket *r, struct arena *a, struct str folder, bool recursive,
                      bucket_visit *visit, void *arg, struct str *after, struct err *err);
    bool (*begin_parts)(struct rest_bucket *r, struct rest_upload *u,
                        struct err *err); /* may be NULL */
    struct str (*part_query)(struct rest_upload *u, size_t i);
    bool (*join_parts)(struct rest_bucket *r, struct rest_upload *u, struct err *err);
    void (*drop_parts)(struct rest_bucket *r, struct rest_upload *u); /* may be NULL */
    void (*free)(struct rest_bucket *r);
};
void rest_bucket_init(struct rest_bucket *r, const struct rest_dialect *dialect,
                      const struct rest_http_config *http, struct str user_agent);

struct rest_answer { /* in the arena */
    int status;      /* of a refusal, too; 0: nothing came */
    struct str body, etag, length, modified;
};
/* A request with a short answer, tried as often as is allowed. `answer` may be NULL. */
MUST_CHECK bool rest_send(struct rest_bucket *r, struct arena *a, const struct rest_ask *ask,
                          struct rest_answer *answer, struct err *err);

#endif
