/* What a mechanism's file in kinds/ says of itself: its configuration's struct and table, and how it runs. Every such struct
 * begins with `struct kind_config`. */
#ifndef TOCSIN_DISCOVERY_PROVIDER_H
#define TOCSIN_DISCOVERY_PROVIDER_H

#include "base/url/url.h"
#include "base/yaml/bind.h"
#include "discovery/discovery_config.h"
#include "io/http/client_config.h"
#include "model/config_types.h"

struct mechanism_type; /* mechanism.h */
struct refresh;        /* refresh.h */

struct kind_config {
    const struct yaml_node
        *written;      /* where it is equal, and the folder too, one mechanism serves both */
    struct str folder; /* that its file names are relative to */
    uint32_t line;
    bool null;
    int64_t refresh_ms;
    int64_t port; /* of targets whose source names none */
    struct http_client_config http;
};

enum refresh_next { REFRESH_ASK, REFRESH_DONE, REFRESH_FAILED };

struct discovery_kind {
    struct bind_type bind; /* the first member: a row of the table leads from here to the kind */
    const char *name;      /* "kubernetes": label `mechanism` of metrics */
    void (*resolve)(void *config, struct str folder,
                    struct arena *a); /* of its own file names; may be NULL */
    bool keeps_paths; /* file names of `http` are opened as they are written, as upstream does */
    struct str_list (*lists)(const void *config); /* files of targets that it reads; may be NULL */
    /* How it runs: a look every so often, or else whatever mechanism.h allows. Neither: it is not built. */
    enum refresh_next (*refresh)(struct refresh *r, struct err *err);
    const struct mechanism_type *mechanism;
};

/* What the struct of a kind's table begins with. */
#define KIND_BIND(go_type, struct_, fields_, title_, check_)                                       \
    { .name = (go_type),                                                                           \
      .title = (title_),                                                                           \
      .size = sizeof(struct_),                                                                     \
      .fields = (fields_),                                                                         \
      .fields_count = ARRAY_LEN(fields_),                                                          \
      .init = kind_init,                                                                           \
      .check = (check_),                                                                           \
      .parse_short = kind_written,                                                                 \
      .line_offset = offsetof(struct kind_config, line),                                           \
      .null_offset = offsetof(struct kind_config, null) }

/* Rows that nearly all have. */
#define KIND_HTTP(s) BIND_INLINE(s, common.http, &http_client_config_inline_bind)
#define KIND_REFRESH(s, fallback_, ...)                                                            \
    BIND_SCALAR(s, common.refresh_ms, "refresh_interval", "Time between two looks.",               \
                &duration_scalar, .fallback = (fallback_), __VA_ARGS__)
#define KIND_PORT(s, fallback_)                                                                    \
    BIND_I64(s, common.port, "port", "Port of targets whose source names none.",                   \
             .fallback = (fallback_), .always = true)

void kind_init(void *config); /* defaults of http */
enum bind_result kind_written(struct binding *b, const struct yaml_node *node, void *config,
                              bool *taken);
/* bind_type.check of kinds that have nothing else to check; the last thing in the checks of the others. */
MUST_CHECK bool kind_check_http(struct binding *b, void *config, struct err *err);
/* The text as a URL with scheme http or https and a host, in upstream's words. */
MUST_CHECK bool kind_check_url(struct binding *b, struct str url, struct err *err);
MUST_CHECK bool kind_parse_url(struct binding *b, struct str url, struct http_url *u,
                               struct err *err); /* any URL */
/* A text of a few: *out is it, or the error is `<refusal> "<text>"`. */
MUST_CHECK bool kind_parse_name(struct str text, const char *const *names, const char *refusal,
                                struct str *out, struct err *err);

#endif
