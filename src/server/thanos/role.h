/* Thanos's roles: `tocsin compact --wait ...` takes the flags of `thanos compact`, does its work and ends with its exit codes. A role
 * is a row in cmd/tocsin/roles.c; what all have in common (log, signals, listener, probes, /metrics) is here.
 *
 *     struct x_options { struct role_options common; ... };        flags: ROLE_FLAGS(struct x_options, common), then its own
 *     int run(const struct command_line *cl)
 *         role_process_open(&p, &err)                              answers probes from now on, is not ready
 *         ... start threads ...
 *         role_process_ready(&p, true)
 *         role_process_wait(&p)                                    until a signal, or role_process_end()
 *         ... stop threads ...
 *         role_process_close(&p)
 *
 * Thread: main, except where it says any. Upstream: thanos cmd/thanos, pkg/extkingpin, pkg/prober. */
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
    size_t options_bytes; /* of the struct that the flags fill; it begins with role_options */
    int (*run)(const struct command_line *cl); /* cl->values are the options; exit code */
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
/* Rows of the table of flags; `common` is the member of `type`. */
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
    struct metric_registry *registry; /* register before role_process_open() or from its thread */
    struct http_server *server;
    struct web_access *access;
    struct loop_call end;
    const struct role_options *options;
    struct arena *arena; /* the command line's, which lives as long as the process */
    struct web
        *web; /* takes all but /metrics, /-/healthy and /-/ready; NULL: there is nothing else */
    struct reload *
        reload; /* is asked at SIGHUP; NULL: nothing happens. Both are set before role_process_open() */
    atomic_bool ready, ending;
};
/* Makes loop and registry. Cannot fail. */
void role_process_init(struct role_process *p, const struct command_line *cl);
MUST_CHECK bool role_process_open(struct role_process *p, struct err *err); /* binds and listens */
void role_process_ready(struct role_process *p, bool ready);                /* any thread */
void role_process_wait(struct role_process *p); /* until SIGTERM, SIGINT or role_process_end() */
void role_process_end(struct role_process *p);  /* any thread, any number of times */
void role_process_deafen(
    struct role_process
        *p); /* what handles requests is about to go: those under way end, and no more come */
void role_process_close(
    struct role_process *p); /* whatever was opened; threads that use the registry have ended */

/* Prometheus's API and the pages, of roles that have them. */
struct role_web {
    struct web door;
    struct api control;
    struct api_v1 api;
    struct api_queries queries;
};
/* Fills what those have in common, and makes it the process's. `flags` have filled its options. */
void role_web_init(struct role_web *w, struct role_process *p, const struct command *flags,
                   struct str prefix, bool no_cors, const struct str_list *features);
void role_web_deinit(
    struct role_web *w); /* once the process is deaf and the queries have stopped */

/* How a peer is reached: --prometheus.http-client, http_config. */
struct role_client {
    struct http_client_config http;
    const struct yaml_node *transport;
};
extern const struct bind_type role_client_bind;

/* The parts of comma separated lists, all behind each other: "a,b" "c" is a, b, c. In the arena. */
struct str_list role_split_lists(struct arena *a, const struct str_list *lists);

/* What --FLAG says, or the file that --FLAG-file names, in the arena; empty: neither is given. ERR_INVALID: both are. */
MUST_CHECK bool role_text(struct arena *a, const char *flag, struct str text, struct str file,
                          struct str *out, struct err *err);
/* The same with $(NAME) from the environment. */
MUST_CHECK bool role_text_expanded(struct arena *a, const char *flag, struct str text,
                                   struct str file, struct str *out, struct err *err);

/* A point in time as flags give it: RFC 3339, or a duration from now ("-2w"). Then it *moves, and *t is to be added to the time of day. */
MUST_CHECK bool role_time(const char *flag, struct str text, int64_t *t, bool *moves,
                          struct err *err);

#endif
