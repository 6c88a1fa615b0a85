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
#include "io/auth/aws_profile.h"
#include "io/auth/exchange.h"
#include "io/auth/sigv4_config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define AWS_CACHE_PREFIX "aws " /* Starts each key that the chain passes to auth_env.remember. */
#define AWS_ROLES_MAX    7      /* The number of roles that can be assumed one after another. */

/* Variations of the chain for object storage. A zeroed struct selects the behaviour of the SDK. */
struct aws_chain_options {
    struct str sts_endpoint; /* Takes precedence over the environment. */
    struct str region;       /* Used if neither the configuration nor the environment has one. */
    bool skips_config_file;  /* ~/.aws/config, AWS_CONFIG_FILE and AWS_CA_BUNDLE are not read. */
    bool allows_anonymous;   /* The credential provider may report success without keys. */
};

struct aws_credentials {
    struct sigv4_credentials value; /* valid after AUTH_DONE */
    const struct sigv4_config *config;
    struct aws_chain_options options;

    /* For STS and the service, and not for local sources. The start adds AWS_CA_BUNDLE to it. */
    const struct http_client_config *http;
    struct str region;
    bool used_cache;      /* Temporary credentials came from the cache. */
    bool found_no_source; /* After AUTH_FAILED: no source exists, as opposed to one that failed. */

    /* The remaining fields are private. */
    int state;
    struct aws_profile profile;
    const struct sigv4_config *roles[AWS_ROLES_MAX]; /* The last one is assumed next. */
    size_t roles_count;
    bool skips_container;
    struct str cache_key, metadata_url, metadata_token;
};

/* Sets paths to the files that the chain may read, so that the caller can read them
 * in advance. Unused elements are empty. */
enum { AWS_CREDENTIALS_FILES = 5 };
void aws_credentials_files(const struct sigv4_config *config, const struct http_client_config *http,
                           const struct auth_env *env, struct str paths[AWS_CREDENTIALS_FILES]);

/* Reads the profile, and sets region, which is empty if no source has one. Set config, options and
 * http first. */
void aws_credentials_init(struct aws_credentials *chain, const struct auth_env *env);

/* Start and continue an initialized chain that has a region. AUTH_SEND_REQUEST sets *next, and a
 * failure sets err. */
enum auth_step aws_credentials_start(struct aws_credentials *chain, const struct auth_env *env,
                                     struct auth_request *next, struct err *err);
enum auth_step aws_credentials_resume(struct aws_credentials *chain, const struct auth_env *env,
                                      const struct auth_response *response,
                                      struct auth_request *next, struct err *err);

/* Fails if the profile that config would use has a setting that the AWS SDK follows and the chain
 * does not. It needs neither the time nor the cache of env. */
MUST_CHECK bool aws_check_environment(const struct sigv4_config *config, const struct auth_env *env,
                                      struct err *err);

/* Returns the URL of a service such as "sns" for an initialized chain: the configured one, or else
 * that of the environment, the profile or the region. */
struct str aws_service_url(const struct aws_credentials *chain, const struct auth_env *env,
                           const char *service, struct str configured);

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
