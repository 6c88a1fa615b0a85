/* What S3, Google Cloud Storage and Azure Blob Storage have in common, as values: an object is a URL that takes GET, HEAD, PUT and DELETE,
 * and a refusal is XML with a code and a message. Pure. Upstream: objstore exthttp. */
#ifndef TOCSIN_LONGTERM_OBJSTORE_REST_H
#define TOCSIN_LONGTERM_OBJSTORE_REST_H

#include "base/clock.h"
#include "base/yaml/bind.h"
#include "io/http/client_config.h"
#include "io/http/message.h"

struct rest_http_config {
    int64_t idle_conn_timeout_ms, response_header_timeout_ms, tls_handshake_timeout_ms,
        expect_continue_timeout_ms;
    int64_t max_idle_conns, max_idle_conns_per_host, max_conns_per_host;
    bool insecure_skip_verify, disable_compression;
    struct http_tls_config tls_config;
};
extern const struct bind_type rest_http_bind;

/* What is wanted. The kind decides on the headers that say how an object is stored, or how it can be read. */
enum rest_kind { REST_PLAIN, REST_READS, REST_CREATES, REST_WRITES_PART, REST_REMOVES };
struct rest_ask {
    enum rest_kind kind;
    const char *method;
    struct str name;  /* of an object; empty: the bucket */
    struct str query; /* encoded, in the order of its names, without "?" */
    struct str range; /* "bytes=0-9"; empty: all */
    struct str body;
    struct str md5, sha256; /* of the body, in base64 and in hex; empty: not known yet */
};

/* How one kind of store is asked for it. Texts are in an arena. */
#define REST_HEADERS_MAX 64
struct rest_request {
    struct str url;
    bool url_is_secret;
    struct http_header headers[REST_HEADERS_MAX];
    size_t headers_count;
};
void rest_header(struct rest_request *q, struct str name,
                 struct str value); /* leaves room for a signature; what does not fit is dropped */
void rest_parameter(struct buf *query, const char *name, struct str value);
struct str rest_base64(struct arena *a, struct str bytes);
struct str rest_md5(struct arena *a, struct str bytes); /* as Content-MD5 has it */
struct str rest_body_md5(struct arena *a, const struct rest_ask *ask);

/* Dates of HTTP. One that cannot be read is 0. */
struct str rest_date(struct arena *a, struct wire_time t);
int64_t rest_date_ms(struct str date);

/* Of an answer that is no success. ERR_NOT_FOUND, ERR_UNAVAILABLE (may be tried again), else ERR_IO. Always false. */
bool rest_refused(struct arena *a, int status, struct str body, struct err *err);

#endif
