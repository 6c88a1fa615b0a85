/* The route table of /api/v1. The handler declarations and the OpenAPI document are generated from
 * it. */
#ifndef TOCSIN_API_PROMETHEUS_ROUTES_INT_H
#define TOCSIN_API_PROMETHEUS_ROUTES_INT_H

enum {
    V1_EARLY = 1,  /* Also served while the storage is opening. */
    V1_SERVER = 2, /* Not available in agent mode. */
    V1_OWN = 4,    /* Needs local state, so a querier does not serve it. */
    V1_VIEW = 8,   /* Served only by a querier. */
    V1_RULER = 16, /* Served only if the ruler configuration API is enabled. */
    /* Not served by the Thanos roles, which neither scrape nor report WAL replay. */
    V1_FULL = 32,
    V1_NO_CORS = 64,  /* Sends no CORS headers. */
    V1_MONITOR = 128, /* Served only if the process has a query monitor. */
};

/* Each entry is ROUTE(methods, path, handler, role, class, flags, summary, parameters). openapi.c uses the last
 * two. A "!" marks a required parameter. Entries with the same path must be adjacent. */
#define V1_ROUTES(ROUTE)                                                                           \
    ROUTE("GET,POST", "/query", v1_query, ACCESS_READ, CLASS_READ, V1_SERVER,                      \
          "The value of an expression at one time",                                                \
          "query! time timeout lookback_delta limit stats")                                        \
    ROUTE("GET,POST", "/query_range", v1_query_range, ACCESS_READ, CLASS_READ, V1_SERVER,          \
          "The values of an expression over a range",                                              \
          "query! start! end! step! timeout lookback_delta limit stats")                           \
    ROUTE("GET,POST", "/query_exemplars", v1_query_exemplars, ACCESS_READ, CLASS_READ, V1_SERVER,  \
          "Exemplars of the series that an expression selects", "query! start end")                \
    ROUTE("GET,POST", "/format_query", v1_format_query, ACCESS_READ, CLASS_READ, V1_SERVER,        \
          "Formats an expression", "query!")                                                       \
    ROUTE("GET,POST", "/parse_query", v1_parse_query, ACCESS_READ, CLASS_READ, V1_SERVER,          \
          "Parses an expression", "query!")                                                        \
    ROUTE("GET,POST", "/labels", v1_labels, ACCESS_READ, CLASS_READ, V1_SERVER, "Names of labels", \
          "match[] start end limit")                                                               \
    ROUTE("GET", "/label/:name/values", v1_label_values, ACCESS_READ, CLASS_READ, V1_SERVER,       \
          "Values of a label", "match[] start end limit")                                          \
    ROUTE("GET,POST", "/series", v1_series, ACCESS_READ, CLASS_READ, V1_SERVER,                    \
          "Label sets of series", "match[]! start end limit")                                      \
    ROUTE("GET", "/metadata", v1_metadata, ACCESS_READ, CLASS_READ, 0,                             \
          "Type, unit and help of metrics", "metric limit limit_per_metric")                       \
    ROUTE("GET,POST", "/search/metric_names", v1_search, ACCESS_READ, CLASS_READ, 0,               \
          "Searches metric names", "search[] match[] start end limit")                             \
    ROUTE("GET,POST", "/search/label_names", v1_search, ACCESS_READ, CLASS_READ, 0,                \
          "Searches label names", "search[] match[] start end limit")                              \
    ROUTE("GET,POST", "/search/label_values", v1_search, ACCESS_READ, CLASS_READ, 0,               \
          "Searches label values", "label! search[] match[] start end limit")                      \
    ROUTE("GET", "/rules", v1_rules, ACCESS_READ, CLASS_READ, V1_SERVER, "Rules with their state", \
          "type rule_name[] rule_group[] file[] match[] exclude_alerts group_limit "               \
          "group_next_token")                                                                      \
    ROUTE("GET", "/rules/:namespace", v1_ruler, ACCESS_READ, CLASS_READ,                           \
          V1_SERVER | V1_OWN | V1_RULER, "Rule groups of a namespace", "")                         \
    ROUTE("POST,DELETE", "/rules/:namespace", v1_ruler, ACCESS_ADMIN, CLASS_WRITE,                 \
          V1_SERVER | V1_OWN | V1_RULER, "Rule groups of a namespace", "")                         \
    ROUTE("GET", "/rules/:namespace/:group", v1_ruler, ACCESS_READ, CLASS_READ,                    \
          V1_SERVER | V1_OWN | V1_RULER, "One rule group", "")                                     \
    ROUTE("DELETE", "/rules/:namespace/:group", v1_ruler, ACCESS_ADMIN, CLASS_WRITE,               \
          V1_SERVER | V1_OWN | V1_RULER, "One rule group", "")                                     \
    ROUTE("POST", "/backtests", v1_backtest_start, ACCESS_ADMIN, CLASS_WRITE,                      \
          V1_SERVER | V1_OWN | V1_FULL, "Starts a backtest", "start! end rules config all_rules")  \
    ROUTE("GET", "/backtests/:id", v1_backtest_get, ACCESS_READ, CLASS_READ,                       \
          V1_SERVER | V1_OWN | V1_FULL, "Progress and report of a backtest", "")                   \
    ROUTE("DELETE", "/backtests/:id", v1_backtest_cancel, ACCESS_ADMIN, CLASS_WRITE,               \
          V1_SERVER | V1_OWN | V1_FULL, "Cancels a backtest", "")                                  \
    ROUTE("GET", "/alerts", v1_alerts, ACCESS_READ, CLASS_READ, V1_SERVER, "Alerts of the rules",  \
          "")                                                                                      \
    ROUTE("GET", "/alertmanagers", v1_alertmanagers, ACCESS_READ, CLASS_READ, V1_SERVER | V1_OWN,  \
          "Discovered Alertmanagers", "")                                                          \
    ROUTE("GET", "/targets", v1_targets, ACCESS_READ, CLASS_READ, V1_FULL,                         \
          "Targets that are scraped, and dropped ones", "scrapePool state")                        \
    ROUTE("GET", "/targets/metadata", v1_target_metadata, ACCESS_READ, CLASS_READ, V1_FULL,        \
          "Metric metadata by target", "match_target metric limit")                                \
    ROUTE("GET", "/targets/relabel_steps", v1_relabel_steps, ACCESS_READ, CLASS_READ, V1_FULL,     \
          "Labels after each relabeling rule", "scrapePool! labels!")                              \
    ROUTE("GET", "/stores", v1_stores, ACCESS_READ, CLASS_READ, V1_VIEW, "Connected stores", "")   \
    ROUTE("GET", "/scrape_pools", v1_scrape_pools, ACCESS_READ, CLASS_READ, V1_FULL,               \
          "Names of the scrape pools", "")                                                         \
    ROUTE("GET", "/status/buildinfo", v1_status_buildinfo, ACCESS_READ, CLASS_READ, 0,             \
          "Version of the server", "")                                                             \
    ROUTE("GET", "/status/config", v1_status_config, ACCESS_READ, CLASS_READ, 0,                   \
          "The loaded configuration", "")                                                          \
    ROUTE("GET", "/status/flags", v1_status_flags, ACCESS_READ, CLASS_READ, 0,                     \
          "Flags and their values", "")                                                            \
    ROUTE("GET", "/status/runtimeinfo", v1_status_runtimeinfo, ACCESS_READ, CLASS_READ, 0,         \
          "State of the process", "")                                                              \
    ROUTE("GET", "/status/tsdb", v1_status_tsdb, ACCESS_READ, CLASS_READ, V1_SERVER | V1_OWN,      \
          "Head block and cardinality statistics", "limit")                                        \
    ROUTE("GET", "/status/tsdb/blocks", v1_status_blocks, ACCESS_READ, CLASS_READ,                 \
          V1_SERVER | V1_OWN, "Blocks on the disk", "")                                            \
    ROUTE("GET", "/status/walreplay", v1_status_replay, ACCESS_READ, CLASS_READ,                   \
          V1_EARLY | V1_FULL, "Progress of the WAL replay", "")                                    \
    ROUTE("GET", "/status/self_metrics", v1_self_metrics, ACCESS_READ, CLASS_READ, 0,              \
          "The server's own metrics", "metric_name_pattern")                                       \
    ROUTE("GET", "/status/queries", v1_status_queries, ACCESS_READ, CLASS_READ,                    \
          V1_SERVER | V1_MONITOR, "Active and most expensive queries", "")                         \
    ROUTE("DELETE", "/status/queries/:id", v1_cancel_query, ACCESS_ADMIN, CLASS_WRITE,             \
          V1_SERVER | V1_MONITOR, "Cancels an active query", "")                                   \
    ROUTE("GET", "/features", v1_features, ACCESS_READ, CLASS_READ, V1_FULL, "Supported features", \
          "")                                                                                      \
    ROUTE("GET", "/openapi.yaml", v1_openapi, ACCESS_READ, CLASS_READ, V1_NO_CORS,                 \
          "This OpenAPI document", "")                                                             \
    ROUTE("GET", "/notifications", v1_notifications, ACCESS_READ, CLASS_READ, V1_EARLY,            \
          "Active server notifications", "")                                                       \
    ROUTE("GET", "/notifications/live", v1_notifications_live, ACCESS_READ, CLASS_READ, V1_EARLY,  \
          "Server notifications as an event stream", "")                                           \
    ROUTE("POST,PUT", "/admin/tsdb/delete_series", v1_delete_series, ACCESS_ADMIN, CLASS_WRITE,    \
          V1_SERVER | V1_OWN, "Deletes samples", "match[]! start end")                             \
    ROUTE("POST,PUT", "/admin/tsdb/clean_tombstones", v1_clean_tombstones, ACCESS_ADMIN,           \
          CLASS_WRITE, V1_SERVER | V1_OWN, "Removes deleted samples from disk", "")                \
    ROUTE("POST,PUT", "/admin/tsdb/snapshot", v1_snapshot, ACCESS_ADMIN, CLASS_WRITE,              \
          V1_SERVER | V1_OWN, "Creates a TSDB snapshot", "skip_head")                              \
    ROUTE("POST", "/admin/backup", v1_backup, ACCESS_ADMIN, CLASS_WRITE, V1_OWN | V1_FULL,         \
          "A backup archive of the ruler API groups and the TSDB", "tsdb")                         \
    ROUTE("POST", "/write", v1_write, ACCESS_SEND, CLASS_WRITE, V1_OWN | V1_NO_CORS,               \
          "Remote write", "")                                                                      \
    ROUTE("POST", "/push", v1_write, ACCESS_SEND, CLASS_WRITE, V1_OWN | V1_NO_CORS,                \
          "Remote write, at the path of Cortex and Mimir", "")                                     \
    ROUTE("POST", "/read", v1_read, ACCESS_READ, CLASS_READ, V1_FULL | V1_NO_CORS, "Remote read",  \
          "")                                                                                      \
    ROUTE("POST", "/otlp/v1/metrics", v1_otlp, ACCESS_SEND, CLASS_WRITE, V1_OWN | V1_NO_CORS,      \
          "OTLP metrics receiver", "")

#endif
