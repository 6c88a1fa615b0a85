/* Keeps the files of the Prometheus beside a sidecar in force: when its configuration or rules change, it is told to reload. $(NAME) in the
 * configuration is replaced from the environment on the way into the file that Prometheus reads.
 *
 * Thread: one of its own. Upstream: thanos pkg/reloader. */
#ifndef TOCSIN_SERVER_THANOS_RELOADER_H
#define TOCSIN_SERVER_THANOS_RELOADER_H

#include "base/fs.h"
#include "base/metric.h"
#include "base/yaml/bind.h"
#include "server/thanos/prometheus_api.h"

struct reloader_options {
    struct fs *fs;
    struct str config_file, output_file; /* may be empty */
    struct str_list rule_dirs;
    int64_t watch_ms, retry_ms;
    struct str process_name; /* SIGHUP goes to this one; empty: asked over HTTP */
    struct prometheus_api *api;
    struct http_blocking *line;
    const _Atomic bool *stop;
    struct metric_registry *registry;
};
struct reloader;
struct reloader *reloader_new(
    struct arena *a, const struct reloader_options *o); /* NULL: there is nothing to watch */
void reloader_run(void *reloader);                      /* until *stop */

#endif
