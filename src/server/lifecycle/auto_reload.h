/* --config.auto-reload: asks for a reload when the configuration, or a file that it names, has another content than at the last look: rule
 * files, scrape_config_files and, as the alert half reads them too, templates. And again, as long as the last one failed.
 *
 * Thread: main. Upstream: prometheus config/reload.go. */
#ifndef TOCSIN_SERVER_LIFECYCLE_AUTO_RELOAD_H
#define TOCSIN_SERVER_LIFECYCLE_AUTO_RELOAD_H

#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"

struct auto_reload;
/* `first` was read a moment ago. Before any other participant is added: what those read must not be newer than what is remembered of it. */
struct auto_reload *auto_reload_new(const struct process *p, const struct config *first);
void auto_reload_reading(
    struct auto_reload *a); /* the configuration is about to be read again; NULL is fine */
void auto_reload_free(struct auto_reload *a); /* after reload_free; NULL is fine */

#endif
