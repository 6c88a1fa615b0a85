/* Common code of the Thanos roles. A command such as `tocsin compact` accepts the flags of `thanos
 * compact` and uses the same exit codes. Roles are listed in cmd/tocsin/roles.c. This file provides
 * their logging flags, signal handling, HTTP listener, probes and /metrics.
 *
 * The options of a role begin with struct role_options, and its flag table includes ROLE_FLAGS. Its
 * run function follows this sequence:
 *
 *     role_process_init(&p, cl)
 *     role_process_open(&p, &err)     serves probes, but is not ready yet
 *     ... start threads ...
 *     role_process_ready(&p, true)
 *     role_process_wait(&p)           until a signal or role_process_end()
 *     ... stop threads ...
 *     role_process_close(&p)
 *
 * The functions run on the main thread unless noted otherwise. Upstream: thanos cmd/thanos,
 * pkg/extkingpin, pkg/prober. */
#ifndef TOCSIN_SERVER_THANOS_ROLE_H
#define TOCSIN_SERVER_THANOS_ROLE_H

#include "io/flags/flag.h"
#include "io/http/client_config.h"
#include "io/http_server/http_server.h"
#include "io/os/loop.h"
#include "io/os/signals.h"
#include "server/lifecycle/reload.h"
#include "server/query/api_queries.h"
#include "server/web/web.h"

#include <stdatomic.h>

/* ---- the table ---- */

struct role {
    const char *name;            /* the first word of the command line */
    const char *help;            /* a one-line summary, a blank line, then details */
    const struct command *flags; /* a command without a name */

    /* The size of the options struct, which begins with struct role_options. */
    size_t options_bytes;

    /* Runs the role with the options in cl->values and returns the exit code. */
    int (*run)(const struct command_line *cl);
};
extern const struct role compact_role, sidecar_role, store_role, query_role, rule_role;

/* ---- what every role has ---- */

struct role_options {
    struct str log_level, log_format;
    struct str http_address, http_config;
    int64_t http_grace_ms;
    struct str debug_name, tracing_config, tracing_config_file;
    bool auto_gomemlimit;
    double auto_gomemlimit_ratio;
};
#define ROLE_FLAG(type, kind_, field, name_, fallback_, help_, ...)                                \
    { .name = (name_),                                                                             \
      .kind = FLAG_##kind_,                                                                        \
      .offset = offsetof(type, field),                                                             \
      .fallback = (fallback_),                                                                     \
      .help = (help_),                                                                             \
      __VA_ARGS__ }

/* Expands to the common entries of a flag table. `common` is the struct role_options member of
 * `type`. */
#define ROLE_FLAGS(type, common)                                                                   \
    FLAGS_HEADING("Logging"),                                                                      \
        ROLE_FLAG(type, ENUM, common.log_level, "log.level", "info", "Lowest severity to log.",    \
                  .choices = "error,warn,info,debug"),                                             \
        ROLE_FLAG(type, ENUM, common.log_format, "log.format", "logfmt",                           \
                  "Encoding of log lines. \"journald\" is an alias of \"logfmt\".",                \
                  .choices = "logfmt,json,journald"),                                              \
        FLAGS_HEADING("HTTP server"),                                                              \
        ROLE_FLAG(type, STR, common.http_address, "http-address", "0.0.0.0:10902",                 \
                  "Address on which to serve metrics, health checks and the HTTP API.",            \
                  .placeholder = "HOST:PORT"),                                                     \
        ROLE_FLAG(type, PROM_DURATION, common.http_grace_ms, "http-grace-period", "2m",            \
                  "How long shutdown waits for HTTP requests that are in progress."),              \
        ROLE_FLAG(type, STR, common.http_config, "http.config", "",                                \
                  "YAML file with the TLS settings and the basic authentication users of the "     \
                  "HTTP server.",                                                                  \
                  .placeholder = "FILE"),                                                          \
        ROLE_FLAG(type, STR, common.debug_name, "debug.name", "",                                  \
                  "Log lines carry no instance name.", .hidden = true, .inactive = true),          \
        ROLE_FLAG(type, STR, common.tracing_config, "tracing.config", "",                          \
                  "Tracing is not implemented.", .inactive = true, .secret = true),                \
        ROLE_FLAG(type, STR, common.tracing_config_file, "tracing.config-file", "",                \
                  "Tracing is not implemented.", .inactive = true),                                \
        ROLE_FLAG(type, BOOL, common.auto_gomemlimit, "enable-auto-gomemlimit", "false",           \
                  "tocsin has no Go runtime.", .inactive = true),                                  \
        ROLE_FLAG(type, F64, common.auto_gomemlimit_ratio, "auto-gomemlimit.ratio", "0.9",         \
                  "tocsin has no Go runtime.", .inactive = true)

/* Options of the web UI and the query API. ROLE_WEB_FLAGS follows ROLE_FLAGS in a table, because its
 * flags belong under the heading "HTTP server". */
struct role_web_options {
    struct str external_prefix, prefix_header, route_prefix;
    bool cors_disabled;
};
#define ROLE_WEB_FLAGS(type, web)                                                                  \
    ROLE_FLAG(type, STR, web.external_prefix, "web.external-prefix", "",                           \
              "Path under which the querier serves its API and web UI if --web.route-prefix is "   \
              "not set.",                                                                          \
              .placeholder = "PATH"),                                                              \
        ROLE_FLAG(type, STR, web.prefix_header, "web.prefix-header", "",                           \
                  "The path prefix is not read from requests.", .inactive = true),                 \
        ROLE_FLAG(type, STR, web.route_prefix, "web.route-prefix", "",                             \
                  "Serve the query API and the web UI below this path. Applies to the query and "  \
                  "rule components.",                                                              \
                  .placeholder = "PATH"),                                                          \
        ROLE_FLAG(                                                                                 \
            type, BOOL, web.cors_disabled, "web.disable-cors", "false",                            \
            "Send no CORS headers, so that pages from other origins cannot call the query API.")

struct web_access;

struct role_process {
    struct loop *loop;
    struct signals *signals;

    /* Register metrics before role_process_open() or on the main thread. */
    struct metric_registry *registry;
    struct http_server *server;
    struct web_access *access;
    struct loop_call end;
    const struct role_options *options;
    struct arena *arena; /* The arena of the command line, which lives as long as the process. */

    /* Handles all paths except /metrics, /-/healthy and /-/ready; may be NULL. */
    struct web *web;

    /* Triggered by SIGHUP; may be NULL. Set this and `web` before role_process_open(). */
    struct reload *reload;
    atomic_bool ready, ending;
};

/* Creates the event loop and the metric registry. */
void role_process_init(struct role_process *p, const struct command_line *cl);

/* Installs the signal handlers and starts the HTTP server. */
MUST_CHECK bool role_process_open(struct role_process *p, struct err *err);

/* Sets the result of the readiness probe. May be called on any thread. */
void role_process_ready(struct role_process *p, bool ready);

/* Runs the event loop until SIGTERM, SIGINT or role_process_end(). */
void role_process_wait(struct role_process *p);

/* Makes role_process_wait() return. May be called repeatedly and on any thread. */
void role_process_end(struct role_process *p);

/* Stops the HTTP server after the requests in progress finish or the grace period ends. Call it
 * before freeing anything that handlers use. */
void role_process_stop_listening(struct role_process *p);

/* Frees whatever was opened. Threads that use the registry must have ended. */
void role_process_close(struct role_process *p);

/* The Prometheus HTTP API and the web UI, for roles that serve them. */
struct role_web {
    struct web router;
    struct api control;
    struct api_v1 api;
    struct api_queries queries;
};

/* Initializes the common fields and installs the router in the process. `flags` is the table that
 * filled the options of the process. */
void role_web_init(struct role_web *w, struct role_process *p, const struct command *flags,
                   struct str prefix, bool no_cors, const struct str_list *features);

/* Call this after the HTTP server and the queries have stopped. */
void role_web_deinit(struct role_web *w);

/* HTTP client settings from --prometheus.http-client or an http_config section. */
struct role_client {
    struct http_client_config http;
    const struct yaml_node *transport;
};
extern const struct bind_type role_client_bind;

/* Splits comma-separated values into one list in the arena: "a,b" and "c" become a, b and c. */
struct str_list role_split_lists(struct arena *a, const struct str_list *lists);

/* Returns, in the arena, the value of --FLAG or the contents of the file that --FLAG-file names.
 * The result is empty if neither is given. Fails with ERR_INVALID if both are. */
MUST_CHECK bool role_text(struct arena *a, const char *flag, struct str text, struct str file,
                          struct str *out, struct err *err);

/* Like role_text(), but also replaces each $(NAME) from the environment. */
MUST_CHECK bool role_text_expanded(struct arena *a, const char *flag, struct str text,
                                   struct str file, struct str *out, struct err *err);

/* Parses a time flag into milliseconds. It is either an RFC 3339 timestamp or a duration such as
 * "-2w". For a duration, *moves is set and *t is relative to the current time. */
MUST_CHECK bool role_time(const char *flag, struct str text, int64_t *t, bool *moves,
                          struct err *err);

#endif
