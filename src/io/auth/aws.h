/* AWS credentials, endpoints and signed form requests.
 *
 * Credentials come from the configuration or from the AWS SDK's default chain: environment, web
 * identity, shared credentials and configuration files, container, EC2 instance. A configured role
 * is then assumed with them. Temporary credentials are cached until shortly before they expire.
 *
 * The chain is a state machine without I/O: it returns requests, and the caller passes in the
 * responses. Strings are allocated in the environment's arena. */
#ifndef TOCSIN_IO_AUTH_AWS_H
#define TOCSIN_IO_AUTH_AWS_H

#include "io/auth/auth.h"
#include "io/auth/exchange.h"
#include "io/auth/sigv4_config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define AWS_CACHE_PREFIX "aws " /* Starts each key that the chain passes to auth_env.remember. */

/* Variations of the chain for object storage. A zeroed struct selects the behaviour of the SDK. */
struct aws_chain_options {
    struct str sts_endpoint; /* Takes precedence over the environment. */
    struct str region;       /* Used if neither the configuration nor the environment has one. */
    bool skips_config_file;  /* ~/.aws/config and AWS_CONFIG_FILE are not read. */
    bool allows_anonymous;   /* The credential provider may report success without keys. */
};

struct aws_credentials {
    struct sigv4_credentials value; /* valid after AUTH_DONE */
    const struct sigv4_config *config;
    struct aws_chain_options options;

    /* Used only for STS, and not for local credential sources. */
    const struct http_client_config *http;
    struct str region;
    bool used_cache;      /* Temporary credentials came from the cache. */
    bool found_no_source; /* After AUTH_FAILED: no source exists, as opposed to one that failed. */

    /* The remaining fields are private. */
    int state;
    struct str cache_key, metadata_url, metadata_token;
};

/* Sets paths to the files that aws_credentials_start() may read, so that the caller can read them
 * in advance. Unused elements are empty. */
enum { AWS_CREDENTIALS_FILES = 3 };
void aws_credentials_files(const struct sigv4_config *config, const struct auth_env *env,
                           struct str paths[AWS_CREDENTIALS_FILES]);

/* Start and continue the chain. Set config, options, http and region first. AUTH_SEND_REQUEST sets
 * *next, and a failure sets err. */
enum auth_step aws_credentials_start(struct aws_credentials *chain, const struct auth_env *env,
                                     struct auth_request *next, struct err *err);
enum auth_step aws_credentials_resume(struct aws_credentials *chain, const struct auth_env *env,
                                      const struct auth_response *response,
                                      struct auth_request *next, struct err *err);

/* Returns an environment variable, or an empty string if it is unset. */
struct str aws_environment(const struct auth_env *env, const char *name);

/* Returns the configured region, or else that of the environment, or an empty string. */
struct str aws_region(const struct auth_env *env, struct str configured);

/* Returns AWS_ENDPOINT_URL_<service>, or else AWS_ENDPOINT_URL, or an empty string. */
struct str aws_endpoint(const struct auth_env *env, const char *service);

/* Returns a URL such as "https://ec2.eu-west-1.amazonaws.com/". Chinese regions use
 * amazonaws.com.cn. */
struct str aws_service_url(const struct auth_env *env, const char *service, struct str region);

/* Returns endpoint with the path "/" added if it has none. An invalid URL is returned unchanged. */
struct str aws_url(struct arena *arena, struct str endpoint);

/* Signs request, which must have room for SIGV4_HEADERS_MAX more headers. Fails if its URL is
 * invalid. */
MUST_CHECK bool aws_sign(const struct auth_env *env, const struct sigv4_credentials *credentials,
                         struct str region, const char *service, struct auth_request *request,
                         struct err *err);

/* Builds a signed form POST in *next. Fails if url is invalid. */
MUST_CHECK bool aws_signed_post(const struct auth_env *env,
                                const struct sigv4_credentials *credentials, struct str region,
                                const char *service, const struct http_client_config *http,
                                struct str url, struct str body, struct auth_request *next,
                                struct err *err);

/* Returns the text of an XML element that occurs once and contains no markup. */
struct str aws_element(struct str xml, const char *name);

#endif
