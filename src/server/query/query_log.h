/* What queries leave behind: a line in the query log, if one is configured, and while they run an entry in queries.active, so that
 * the next process can tell what this one died of.
 *
 * Thread: any; query_log_to and the ends on main. Upstream: prometheus promql/engine.go (QueryLogger), promql/query_logger.go. */
#ifndef TOCSIN_SERVER_QUERY_QUERY_LOG_H
#define TOCSIN_SERVER_QUERY_QUERY_LOG_H

#include "base/fs.h"
#include "base/json/writer.h"
#include "base/metric.h"
#include "promql/promql.h"

struct query_log;
struct query_log *query_log_new(struct fs *fs, struct str dir, size_t slots,
                                struct metric_registry *registry);
void query_log_free(struct query_log *l); /* NULL is fine */
/* Opens a file beside the one that is written; NULL for an empty path. Relative to the process. */
MUST_CHECK bool query_log_open(struct query_log *l, struct str path, struct fs_file **file,
                               struct err *err);
void query_log_to(struct query_log *l,
                  struct fs_file *file); /* takes it over and closes the one before; NULL: none */
void query_log_drop(struct query_log *l,
                    struct fs_file *file); /* it was opened in vain; NULL is fine */

/* A place for query_log_end(). */
size_t query_log_begin(struct query_log *l, struct str query);
struct query_ran {
    struct str query;
    int64_t start_ms, end_ms, step_ms;
    const struct err *failed;         /* NULL: it gave a result */
    const struct promql_stats *stats; /* without per_step */
    double queued_s;
    void *arg;
    void (*origin)(void *arg, struct json_writer *w); /* writes who asked: a key and its value */
};
void query_log_end(struct query_log *l, size_t place, const struct query_ran *q);

#endif
