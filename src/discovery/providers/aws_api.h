/* Code shared by the AWS providers: configuration fields, authentication, signed requests and label
 * helpers. The functions are called from a refresh step function (refresh.h). */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_AWS_API_H
#define TOCSIN_DISCOVERY_PROVIDERS_AWS_API_H

#include "discovery/pagination.h"
#include "discovery/providers/bearer.h"
#include "io/auth/aws.h"

struct aws_filter {
    struct str name;
    struct str_list values;
};
struct aws_config {
    struct provider_config common;
    struct str role; /* Used only by aws_sd_configs. */

    /* Used only by aws_sd_configs. Zero selects the default. */
    int64_t written_refresh_ms, written_port;
    struct str region, endpoint, access_key, secret_key, profile, role_arn, external_id;
    struct aws_filter *filters;
    size_t filters_count;
    struct str_list clusters;
    int64_t request_concurrency;
};
extern const struct bind_type aws_filter_bind;

/* Shared configuration fields. Each provider lists them in its own order. */
#define AWS_REGION(...)                                                                            \
    BIND_STR(struct aws_config, region, "region",                                                  \
             "AWS region. If empty, it comes from the environment or the instance metadata.",      \
             __VA_ARGS__)
#define AWS_ENDPOINT(...)                                                                          \
    BIND_STR(struct aws_config, endpoint, "endpoint", "Custom URL of the service.", __VA_ARGS__)
#define AWS_KEYS                                                                                   \
    BIND_STR(struct aws_config, access_key, "access_key",                                          \
             "Access key ID. Without it, tocsin looks for credentials as the AWS CLI does."),      \
        BIND_SECRET(struct aws_config, secret_key, "secret_key", "Secret key."),                   \
        BIND_STR(struct aws_config, profile, "profile",                                            \
                 "Named profile of the shared credentials file."),                                 \
        BIND_STR(struct aws_config, role_arn, "role_arn", "Role to assume."),                      \
        BIND_STR(struct aws_config, external_id, "external_id",                                    \
                 "External identifier for assuming the role.")
#define AWS_FILTERS(...)                                                                           \
    BIND_LIST(struct aws_config, filters, "filters", "Filters of the API.", &aws_filter_bind,      \
              __VA_ARGS__)
#define AWS_CLUSTERS                                                                               \
    BIND_STRS(struct aws_config, clusters, "clusters", "Only these clusters; all if empty.")
#define AWS_CONCURRENCY(fallback_)                                                                 \
    BIND_I64(struct aws_config, request_concurrency, "request_concurrency",                        \
             "Maximum number of concurrent requests.", .fallback = fallback_)
/* The fields of the providers that list machines (EC2, Lightsail) and of those that list
 * clusters. */
#define AWS_OF_MACHINES                                                                            \
    AWS_ENDPOINT(.always = true), AWS_REGION(.always = true), AWS_KEYS,                            \
        PROVIDER_REFRESH(struct aws_config, "1m"), PROVIDER_PORT(struct aws_config, "80")
#define AWS_OF_CLUSTERS                                                                            \
    AWS_REGION(.always = true), AWS_ENDPOINT(.always = true), AWS_KEYS, AWS_CLUSTERS,              \
        PROVIDER_PORT(struct aws_config, "80"), PROVIDER_REFRESH(struct aws_config, "1m")

/* Validates the struct aws_config of a provider that lists clusters. Fails with ERR_INVALID. */
MUST_CHECK bool aws_check_clusters(struct binding *binding, void *object, struct err *err);

/* The state of one AWS refresh, stored in refresh.context. A refresh authenticates first, and the
 * later rounds belong to the provider. The source of the target group is the region. */
struct aws_refresh {
    struct aws_credentials credentials;
    struct sigv4_config config;
    struct auth_env env;
    const char *service;
    struct str endpoint; /* URL of the service. */
    bool authenticated, credentials_requested;
    void *provider_state; /* Private to the provider. */
};

/* Determines the region, endpoint and credentials. Call it at the start of every round. Returns
 * REFRESH_PENDING while it has requests outstanding, REFRESH_DONE once authenticated, or
 * REFRESH_FAILED with err set. */
enum refresh_next aws_authenticate(struct refresh *refresh, const char *service, struct err *err);

/* Authenticates and then runs pagination_run_steps(). */
enum refresh_next aws_run_steps(struct refresh *refresh, const char *service,
                                pagination_step *const *steps, struct err *err);

/* Signs and queues a form POST to the service. Fails if signing fails. */
MUST_CHECK bool aws_post_form(struct refresh *refresh, const char *service, struct str form,
                              struct err *err);

/* Appends the configured filters to a form as "<prefix>.<n>.Name" and "<prefix>.<n>.<values>.<k>".
 * n counts from `first` and k from 1. */
void aws_form_filters(struct refresh *refresh, struct buf *form, const char *prefix, size_t first,
                      const char *values);

struct aws_api { /* Identifies a service in list_format.api. */
    const char *service;

    /* The API version for forms ("2016-11-15"), or the target prefix for JSON
     * ("Lightsail_20161128"). */
    const char *version;
};

/* Implementations of list_format.send_request for the three AWS protocols. For JSON and forms, the
 * query's url is the action ("ListTasks") and its body holds the arguments: `"cluster":"c"` in
 * JSON, `ClusterName=c` in a form. For aws_list_get(), url is a path with a query string. */
MUST_CHECK bool aws_list_json(struct refresh *refresh, const struct list_query *query,
                              struct str next, struct err *err);
MUST_CHECK bool aws_list_form(struct refresh *refresh, const struct list_query *query,
                              struct str next, struct err *err);
MUST_CHECK bool aws_list_get(struct refresh *refresh, const struct list_query *query,
                             struct str next, struct err *err);

/* Describes a service whose members are listed separately for each cluster. */
struct aws_clusters {
    const char *service;

    /* Returns the query for one cluster by name or ARN, or for all clusters if name is empty. */
    struct list_query (*cluster)(struct refresh *refresh, struct str name);

    /* Returns the query for the members of a cluster, or one without a URL to skip the cluster. */
    struct list_query (*members)(struct refresh *refresh, const json_t *cluster);
    void (*put)(struct refresh *refresh, const json_t *cluster, const json_t *member);
};

/* Runs a complete refresh: authenticates, lists the clusters and their members, and calls put() for
 * each member. */
enum refresh_next aws_refresh_clusters(struct refresh *refresh, const struct aws_clusters *service,
                                       struct err *err);

/* Adds labels for the members in the space-separated list `names`. "AllocatedStorage" becomes
 * <prefix>allocated_storage, "ARN=id" becomes <prefix>id, and "Endpoint.Port" becomes
 * <prefix>endpoint_port. Timestamps are truncated to seconds. */
void aws_put_members(struct target_labels *target, const char *prefix, const char *names,
                     const json_t *object);

/* Adds a label <prefix><key> for each tag in [{"key": "a", "value": "b"}]. "Key" and "Value" are
 * also accepted. */
void aws_put_tags(struct target_labels *target, const char *prefix, const json_t *tags);

#endif
