/* Makes the Prometheus next to a sidecar reload when its configuration or rule files change. The
 * reloader can also write a copy of the configuration in which each $(NAME) is replaced from the
 * environment.
 *
 * It runs on its own thread, which the main thread starts and stops. Upstream: thanos
 * pkg/reloader. */
#ifndef TOCSIN_THANOS_RELOADER_H
#define TOCSIN_THANOS_RELOADER_H

#include "base/fs.h"
#include "base/metric.h"
#include "base/yaml/bind.h"
#include "thanos/prometheus_api.h"

struct reloader_options {
    struct fs *fs;
    struct str config_file, output_file; /* may be empty */
    struct str_list rule_dirs;
    int64_t watch_ms, retry_ms;

    /* The process that receives SIGHUP. If empty, the reload is requested over HTTP. */
    struct str process_name;
    struct prometheus_api *api;
    struct metric_registry *registry;
};
struct reloader;

/* Creates a reloader in the arena, or returns NULL if there is nothing to watch. */
struct reloader *reloader_new(struct arena *a, const struct reloader_options *options);

/* Starts watching the files, and fails if the thread cannot be created. reloader may be NULL. */
MUST_CHECK bool reloader_start(struct reloader *reloader, struct err *err);

/* Ends the thread. The caller must first cancel the requests of `api`. reloader may be NULL. */
void reloader_stop(struct reloader *reloader);

#endif
