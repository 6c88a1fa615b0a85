/* AWS credentials, endpoints and signed form requests.
 *
 * Credentials come from the configuration or from the AWS SDK's default chain: environment, web
 * identity, shared credentials file, container, EC2 instance. A configured role is then assumed
 * with them. Temporary credentials are cached until shortly before they expire.
 *
 * The chain is a state machine without I/O: it returns requests, and the caller passes in the
 * responses. Strings are allocated in the environment's arena. */
#ifndef TOCSIN_IO_AUTH_AWS_H
#define TOCSIN_IO_AUTH_AWS_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "io/auth/auth.h"
#include "io/auth/sigv4_config.h"
#include "io/http/client_config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct aws_env { /* The time, system access and cache that the caller provides. */
    struct arena *arena;
    struct wire_time now;
    void *arg;
    struct str (*environment)(void *arg, const char *name); /* empty: unset */
    bool (*read_file)(void *arg, struct str path, struct str *text,
                      struct err *err); /* text in the arena */

    /* Returns the value last stored for key, or an empty string. */
    struct str (*recall)(void *arg, struct str key);

    /* Stores a value for at most one day. */
    void (*remember)(void *arg, struct str key, struct str value);
};

#define AWS_HEADERS_MAX 8
struct aws_request {
    struct str method, url, body;
    struct http_header headers[AWS_HEADERS_MAX];
    size_t headers_count;

    /* If this is NULL, no HTTP configuration or proxy is used. */
    const struct http_client_config *http;
    int64_t timeout_ms; /* If this is 0, the caller's timeout applies. */
};
struct aws_response {
    bool arrived; /* If this is false, err holds the cause. */
    int status;
    struct str body;
    struct err err;
};

enum aws_step {
    AWS_DONE,         /* The credentials are in `value`. */
    AWS_SEND_REQUEST, /* Send *next and pass the response to aws_credentials_resume(). */
    AWS_FAILED,       /* No credentials are currently available. */
    AWS_REJECTED,     /* STS rejected the request; its response has the reason. */
};
struct aws_credentials {
    struct sigv4_credentials value; /* valid after AWS_DONE */
    const struct sigv4_config *config;

    /* Used only for STS, and not for local credential sources. */
    const struct http_client_config *http;
    struct str region;

    /* The remaining fields are private. */
    int state;
    struct str cache_key, metadata_url, metadata_token;
};

/* Sets paths to the files that aws_credentials_start() may read, so that the caller can read them in
 * advance. Unused elements are empty. */
enum { AWS_CREDENTIALS_FILES = 2 };
void aws_credentials_files(const struct sigv4_config *config, const struct aws_env *env,
                           struct str paths[AWS_CREDENTIALS_FILES]);

enum aws_step aws_credentials_start(struct aws_credentials *c, const struct aws_env *env,
                                    struct aws_request *next, struct err *err);
enum aws_step aws_credentials_resume(struct aws_credentials *c, const struct aws_env *env,
                                     const struct aws_response *response, struct aws_request *next,
                                     struct err *err);

struct str aws_environment(const struct aws_env *env, const char *name);

/* Returns the configured region, or else that of the environment, or an empty string. */
struct str aws_region(const struct aws_env *env, struct str configured);

/* Returns AWS_ENDPOINT_URL_<service>, or else AWS_ENDPOINT_URL, or an empty string. */
struct str aws_endpoint(const struct aws_env *env, const char *service);

/* Returns a URL such as "https://ec2.eu-west-1.amazonaws.com/". Chinese regions use
 * amazonaws.com.cn. */
struct str aws_service_url(const struct aws_env *env, const char *service, struct str region);

/* Returns endpoint with the path "/" added if it has none. An invalid URL is returned unchanged. */
struct str aws_url(struct arena *a, struct str endpoint);

/* Signs q, which must have room for SIGV4_HEADERS_MAX more headers. Fails if its URL is invalid. */
MUST_CHECK bool aws_sign(const struct aws_env *env, const struct sigv4_credentials *credentials,
                         struct str region, const char *service, struct aws_request *q,
                         struct err *err);

/* Builds a signed form POST in *next. Fails if url is invalid. */
MUST_CHECK bool aws_signed_post(const struct aws_env *env,
                                const struct sigv4_credentials *credentials, struct str region,
                                const char *service, const struct http_client_config *http,
                                struct str url, struct str body, struct aws_request *next,
                                struct err *err);

/* Returns the text of an XML element that occurs once and contains no markup. */
struct str aws_element(struct str xml, const char *name);

#endif
