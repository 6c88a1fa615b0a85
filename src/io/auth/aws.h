/* How AWS is asked: credentials from the configuration or else the default chain of AWS's SDK (environment, web identity, shared
 * credentials file, container, EC2 instance), on top of them the configured role, endpoints, and signed forms. A small state
 * machine: it names requests and is given their answers. What has an end of its own is remembered until shortly before.
 *
 * Pure. Texts live in the world's arena. */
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

struct aws_world { /* what it is told of the machine */
    struct arena *arena;
    struct wire_time now;
    void *arg;
    struct str (*environment)(void *arg, const char *name); /* empty: unset */
    bool (*read_file)(void *arg, struct str path, struct str *text,
                      struct err *err); /* text in the arena */
    struct str (*recall)(void *arg,
                         struct str key); /* what remember() was given last; empty: nothing */
    void (*remember)(void *arg, struct str key, struct str value); /* for a day at most */
};

#define AWS_HEADERS_MAX 8
struct aws_request {
    struct str method, url, body;
    struct http_header headers[AWS_HEADERS_MAX];
    size_t headers_count;
    const struct http_client_config *http; /* NULL: none, not even a proxy */
    int64_t timeout_ms;                    /* 0: the caller's */
};
struct aws_answer {
    bool arrived; /* else err */
    int status;
    struct str body;
    struct err err;
};

enum aws_step {
    AWS_DONE,    /* value is there */
    AWS_ASK,     /* perform *next, and hand the answer to aws_credentials_answer() */
    AWS_FAILED,  /* there are no credentials, at present */
    AWS_REFUSED, /* STS gave none: the answer says why */
};
struct aws_credentials {
    struct sigv4_credentials value; /* valid after AWS_DONE */
    const struct sigv4_config *config;
    const struct http_client_config
        *http; /* for STS; the sources on the machine are asked without it */
    struct str region;
    /* Its own. */
    int state;
    struct str cache_key, metadata_url, metadata_token;
};
enum aws_step aws_credentials_start(struct aws_credentials *c, const struct aws_world *w,
                                    struct aws_request *next, struct err *err);
enum aws_step aws_credentials_answer(struct aws_credentials *c, const struct aws_world *w,
                                     const struct aws_answer *answer, struct aws_request *next,
                                     struct err *err);

struct str aws_environment(const struct aws_world *w, const char *name);
/* The configured region, else that of the environment; empty if neither has one. */
struct str aws_region(const struct aws_world *w, struct str configured);
/* AWS_ENDPOINT_URL_<service>, else AWS_ENDPOINT_URL; empty if there is none. */
struct str aws_endpoint(const struct aws_world *w, const char *service);
/* "https://ec2.eu-west-1.amazonaws.com/", of China's regions "….amazonaws.com.cn". */
struct str aws_service_url(const struct aws_world *w, const char *service, struct str region);
/* Where requests to a service go: its endpoint as configured, with "/" for a path only if it has none. What is no URL is
 * returned as it is. */
struct str aws_url(struct arena *a, struct str endpoint);
/* Signs a request as it stands; there is room for SIGV4_HEADERS_MAX headers more. False with err: the URL is bad. */
MUST_CHECK bool aws_sign(const struct aws_world *w, const struct sigv4_credentials *credentials,
                         struct str region, const char *service, struct aws_request *q,
                         struct err *err);
/* A POST of a form, signed. False with err: the URL is bad. */
MUST_CHECK bool aws_signed_post(const struct aws_world *w,
                                const struct sigv4_credentials *credentials, struct str region,
                                const char *service, const struct http_client_config *http,
                                struct str url, struct str body, struct aws_request *next,
                                struct err *err);
/* The text of an XML element; for answers that hold each only once and no markup inside. */
struct str aws_element(struct str xml, const char *name);

#endif
