/* What mechanisms of AWS share: configuration, signing in, signed requests. */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_AWS_API_H
#define TOCSIN_DISCOVERY_PROVIDERS_AWS_API_H

#include "discovery/pagination.h"
#include "io/auth/aws.h"

struct aws_filter {
    struct str name;
    struct str_list values;
};
struct aws_config {
    struct kind_config common;
    struct str role;                          /* of aws_sd_configs only */
    int64_t written_refresh_ms, written_port; /* as well; 0: the default */
    struct str region, endpoint, access_key, secret_key, profile, role_arn, external_id;
    struct aws_filter *filters;
    size_t filters_count;
    struct str_list clusters;
    int64_t request_concurrency;
};
extern const struct bind_type aws_filter_bind;

/* Rows that they share, each in an order of its own. */
#define AWS_REGION(...)                                                                            \
    BIND_STR(struct aws_config, region, "region",                                                  \
             "Region; that of the environment or the machine if empty.", __VA_ARGS__)
#define AWS_ENDPOINT(...)                                                                          \
    BIND_STR(struct aws_config, endpoint, "endpoint",                                              \
             "URL of the service, where it is not AWS's own.", __VA_ARGS__)
#define AWS_KEYS                                                                                   \
    BIND_STR(struct aws_config, access_key, "access_key",                                          \
             "Key identifier; else the default credentials chain."),                               \
        BIND_SECRET(struct aws_config, secret_key, "secret_key", "Secret key."),                   \
        BIND_STR(struct aws_config, profile, "profile",                                            \
                 "Named profile of the shared credentials file."),                                 \
        BIND_STR(struct aws_config, role_arn, "role_arn", "Role to assume."),                      \
        BIND_STR(struct aws_config, external_id, "external_id",                                    \
                 "External identifier for assuming the role.")
#define AWS_FILTERS(...)                                                                           \
    BIND_LIST(struct aws_config, filters, "filters", "Filters of the API.", &aws_filter_bind,      \
              .go_type = "[]*aws.Filter", __VA_ARGS__)
#define AWS_CLUSTERS                                                                               \
    BIND_STRS(struct aws_config, clusters, "clusters", "Only these clusters; all if empty.")
#define AWS_CONCURRENCY(fallback_)                                                                 \
    BIND_I64(struct aws_config, request_concurrency, "request_concurrency",                        \
             "Requests at the same time.", .fallback = fallback_)
#define AWS_OF_MACHINES                                                                            \
    AWS_ENDPOINT(.always = true), AWS_REGION(.always = true), AWS_KEYS,                            \
        KIND_REFRESH(struct aws_config, "1m"), KIND_PORT(struct aws_config, "80")
#define AWS_OF_CLUSTERS                                                                            \
    AWS_REGION(.always = true), AWS_ENDPOINT(.always = true), AWS_KEYS, AWS_CLUSTERS,              \
        KIND_PORT(struct aws_config, "80"), KIND_REFRESH(struct aws_config, "1m")

/* A look signs in first; then its rounds are its own, and the source of its targets is the region. Kept in refresh.memory. */
struct aws_look {
    struct aws_credentials credentials;
    struct sigv4_config config;
    struct aws_world world;
    const char *service;
    struct str endpoint; /* its URL */
    bool signed_in, asked;
    void *own; /* the kind's */
};
/* REFRESH_ASK while there is something to find out, REFRESH_DONE when all of the look is there, REFRESH_FAILED. */
enum refresh_next aws_sign_in(struct refresh *r, const char *service, struct err *err);
/* Signs in, and walks (pagination.h). */
enum refresh_next aws_walk(struct refresh *r, const char *service, lists_step *const *steps,
                           struct err *err);
void aws_perform(struct refresh *r, const struct aws_request *q);
/* A POST of a form to the service. */
MUST_CHECK bool aws_ask(struct refresh *r, const char *service, struct str form, struct err *err);
/* Adds the configured filters to a form: "<prefix>.<number>.Name" from `first` on, and "<prefix>.<number>.<values>.1". */
void aws_form_filters(struct refresh *r, struct buf *form, const char *prefix, size_t first,
                      const char *values);

/* For list_form.ask of pagination.h, in the three ways that services are asked. The query's url is the action ("ListTasks"), its body
 * what the action takes: `"cluster":"c"` in JSON, `ClusterName=c` in a form. aws_ask_get() takes a path with its query. */
struct aws_api { /* list_form.api */
    const char *service;
    const char *version; /* of a form: "2016-11-15"; of JSON: "Lightsail_20161128" */
};
MUST_CHECK bool aws_ask_json(struct refresh *r, const struct list_query *q, struct str next,
                             struct err *err);
MUST_CHECK bool aws_ask_form(struct refresh *r, const struct list_query *q, struct str next,
                             struct err *err);
MUST_CHECK bool aws_ask_get(struct refresh *r, const struct list_query *q, struct str next,
                            struct err *err);

struct
    aws_clusters { /* a service whose clusters have members that are asked for one cluster at a time */
    const char *service;
    struct list_query (*cluster)(struct refresh *r,
                                 struct str name); /* by name or ARN; empty: all of them */
    struct list_query (*members)(struct refresh *r, const json_t *cluster);
    void (*put)(struct refresh *r, const json_t *cluster, const json_t *member);
};
enum refresh_next aws_refresh_clusters(struct refresh *r, const struct aws_clusters *of,
                                       struct err *err);

/* Labels from members whose names, apart by spaces, are in `names`: "AllocatedStorage" is <prefix>allocated_storage, "ARN=id" is
 * <prefix>id, "Endpoint.Port" is <prefix>endpoint_port. Times lose their fractions of seconds. */
void aws_put_members(struct label_draft *t, const char *prefix, const char *names,
                     const json_t *object);
/* Tags, as <prefix> and their key: [{"key": "a", "value": "b"}], or with capital letters. */
void aws_put_tags(struct label_draft *t, const char *prefix, const json_t *tags);

#endif
