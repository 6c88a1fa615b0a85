/* Records PromQL queries in the query log, if one is configured, in the engine's metrics and in the
 * rankings of the query monitor. A running query also has an entry in queries.active, so that the
 * next process can report which queries were running during a crash. This corresponds to
 * Prometheus's promql/query_logger.go and QueryLogger.
 *
 * Creating, freeing and switching files must happen on the main thread. The other functions may be
 * called on any thread. */
#ifndef TOCSIN_SERVER_SERVICES_QUERY_LOG_H
#define TOCSIN_SERVER_SERVICES_QUERY_LOG_H

#include "api/prometheus/query_monitor.h"
#include "base/fs.h"
#include "base/json/writer.h"
#include "base/metric.h"
#include "promql/promql.h"

struct query_log;

/* Creates a log without a file and registers its metrics. The active query tracker is stored in
 * `dir` with `slots` entries, or is disabled if `dir` is empty. */
struct query_log *query_log_new(struct fs *fs, struct str dir, size_t slots,
                                struct metric_registry *registry);

/* log may be NULL. */
void query_log_free(struct query_log *log);

/* Returns the query monitor, which belongs to the log. */
struct query_monitor *query_log_monitor(const struct query_log *log);

/* Opens a file for appending, without using it yet. A relative path starts at the working
 * directory. An empty path sets *file to NULL. */
MUST_CHECK bool query_log_open(struct query_log *log, struct str path, struct fs_file **file,
                               struct err *err);

/* Takes ownership of the file, logs to it and closes the previous one. NULL disables logging. */
void query_log_set_file(struct query_log *log, struct fs_file *file);

/* Closes a file that was opened but will not be used. file may be NULL. */
void query_log_drop(struct query_log *log, struct fs_file *file);

/* Marks a query as active and returns the slot to pass to query_log_end(). */
size_t query_log_begin(struct query_log *log, struct str query);

/* Describes a finished query. */
struct query_ran {
    struct query_description description;
    const struct err *failed;         /* NULL on success. */
    const struct promql_stats *stats; /* Without per-step statistics. */
    double queued_s, running_s;       /* Unlike `stats`, these are also known after a failure. */
    void *arg;

    /* Writes one JSON member that identifies the client or rule group. */
    void (*origin)(void *arg, struct json_writer *w);
};

/* Frees the slot, updates the metrics and the rankings, and writes the log entry. */
void query_log_end(struct query_log *log, size_t slot, const struct query_ran *query);

#endif
