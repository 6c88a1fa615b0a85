/* The interface that each file in providers/ implements. A struct discovery_kind describes a
 * provider type: its configuration fields and how it runs. Every provider's configuration struct
 * begins with struct provider_config. The helper functions run on the thread that loads the
 * configuration. */
#ifndef TOCSIN_DISCOVERY_PROVIDER_H
#define TOCSIN_DISCOVERY_PROVIDER_H

#include "base/url/url.h"
#include "base/yaml/bind.h"
#include "discovery/discovery_config.h"
#include "io/http/client_config.h"
#include "model/config_types.h"

struct mechanism_type; /* mechanism.h */
struct refresh;        /* refresh.h */

struct provider_config {
    /* The YAML source. Configurations with equal YAML and equal base_dir share one provider. */
    const struct yaml_node *written;
    struct str base_dir; /* Directory against which relative file names are resolved. */
    uint32_t line;
    bool null;
    int64_t refresh_ms;
    int64_t port; /* Port for targets whose source specifies none. */
    struct http_client_config http;
};

/* Result of one round of a refresh. REFRESH_PENDING means that requests were queued and another
 * round is needed. */
enum refresh_next { REFRESH_PENDING, REFRESH_DONE, REFRESH_FAILED };

struct discovery_kind {
    /* Must be the first member, because the configuration table casts it to the descriptor. */
    struct bind_type bind;
    const char *name; /* Value of the metric label `mechanism`, such as "kubernetes". */

    /* Resolves the provider's own file names. May be NULL. */
    void (*resolve)(void *config, struct str base_dir, struct arena *arena);
    bool keeps_paths; /* File names in `http` are used unresolved, as in Prometheus. */

    /* Returns the target files that the provider reads. May be NULL. */
    struct str_list (*target_files)(const void *config);

    /* Fails if the resolved configuration cannot work under --sandbox. May be NULL. */
    bool (*check_sandbox)(const void *config, struct fs *fs, struct err *err);

    /* A provider sets either a periodic step function (refresh.h) or its own state machine
     * (mechanism.h). */
    enum refresh_next (*refresh)(struct refresh *refresh, struct err *err);
    const struct mechanism_type *mechanism;
};

/* Initializes the `bind` member of a struct discovery_kind. */
#define PROVIDER_BIND(struct_, fields_, title_, check_)                                            \
    { .title = (title_),                                                                           \
      .size = sizeof(struct_),                                                                     \
      .fields = (fields_),                                                                         \
      .fields_count = ARRAY_LEN(fields_),                                                          \
      .init = provider_config_init,                                                                \
      .check = (check_),                                                                           \
      .parse_short = provider_record_node,                                                         \
      .line_offset = offsetof(struct provider_config, line),                                       \
      .null_offset = offsetof(struct provider_config, null) }

/* Configuration fields that most providers have. */
#define PROVIDER_HTTP(s) BIND_INLINE(s, common.http, &http_client_config_inline_bind)
#define PROVIDER_REFRESH(s, fallback_, ...)                                                        \
    BIND_SCALAR(s, common.refresh_ms, "refresh_interval", "Interval between refreshes.",           \
                &duration_scalar, .fallback = (fallback_), __VA_ARGS__)
#define PROVIDER_PORT(s, fallback_)                                                                \
    BIND_I64(s, common.port, "port", "Port to use for targets that do not specify one.",           \
             .fallback = (fallback_), .always = true)

/* Sets the defaults of the HTTP client configuration. */
void provider_config_init(void *config);

/* A bind_type.parse_short hook that records the YAML node and lets normal parsing continue. */
enum bind_result provider_record_node(struct binding *binding, const struct yaml_node *node,
                                      void *config, bool *taken);

/* Validates the HTTP client configuration. Providers use it as bind_type.check, or call it last in
 * their own check. */
MUST_CHECK bool provider_check_http(struct binding *binding, void *config, struct err *err);

/* Checks that url has the scheme http or https and a host. The error texts match Prometheus. */
MUST_CHECK bool provider_check_url(struct binding *binding, struct str url, struct err *err);

/* Parses a URL with any scheme, allocating from the binding's arena. */
MUST_CHECK bool provider_parse_url(struct binding *binding, struct str url, struct http_url *u,
                                   struct err *err);

/* Sets *out to text if it is in the NULL-terminated list of names. Otherwise fails with
 * ERR_INVALID, whose message is error_prefix followed by the quoted text. */
MUST_CHECK bool provider_parse_enum(struct str text, const char *const *names,
                                    const char *error_prefix, struct str *out, struct err *err);

#endif
