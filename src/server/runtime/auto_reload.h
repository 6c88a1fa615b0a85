/* Implements --config.auto-reload, like Prometheus's config/reload.go.
 *
 * A timer requests a reload when the content of a configuration file, rule file,
 * scrape_config_files entry or notification template has changed. It also repeats a reload that
 * failed. The functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_RUNTIME_AUTO_RELOAD_H
#define TOCSIN_SERVER_RUNTIME_AUTO_RELOAD_H

#include "server/runtime/process.h"
#include "server/runtime/reload.h"

struct auto_reload;

/* Starts watching the files of `first`, which has just been loaded. `retry` is called at each check
 * that finds no change while a component's last load has failed. */
struct auto_reload *auto_reload_new(const struct process *process, const struct config *first,
                                    void (*retry)(void *arg), void *arg);

/* Watches the rule and template files that config names, and retains config. It must be called
 * before those files are read, so that their checksums are never newer than their content. watcher
 * may be NULL. */
void auto_reload_watch(struct auto_reload *watcher, const struct config *config);

/* Records the checksums of the configuration files just before they are read. watcher may be
 * NULL. */
void auto_reload_reading(struct auto_reload *watcher);

/* Must be called after reload_stop(). watcher may be NULL. */
void auto_reload_free(struct auto_reload *watcher);

#endif
