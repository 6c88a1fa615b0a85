/* The *_sd_configs of a job, of an Alertmanager section or of anything else that needs targets: one table of mechanisms, a
 * row each, whose configuration structs and tables stand in their own files (kinds/). The block is inlined into the object
 * that has it:
 *
 *     BIND_INLINE(struct scrape_config, discovery, &discovery_configs_bind)        in the table
 *     discovery_configs_check(&c->discovery, err)                                   first thing in the object's check
 *     discovery_configs_resolve(&c->discovery, folder_of_the_file, arena)           once the file has been read
 *
 * A mechanism that is not built stays a row: the rest of the file works, and the load says so with its line.
 * Immutable once resolved. Upstream: prometheus discovery/registry.go. */
#ifndef TOCSIN_DISCOVERY_DISCOVERY_CONFIG_H
#define TOCSIN_DISCOVERY_DISCOVERY_CONFIG_H

#include "base/yaml/bind.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define DISCOVERY_KINDS_MAX 40

struct static_config {       /* static_configs[], and each element of a file_sd file */
    struct str_list targets; /* addresses */
    struct labels labels;
    struct str_map written_labels; /* with the empty ones; borrowed from the document */
    uint32_t line;
    bool null; /* the element is null */
};
extern const struct bind_type static_config_bind;

struct discovery_configs {
    struct static_config *statics;
    size_t statics_count;
    struct discovery_list { /* for each row of the table the structs of its elements */
        void *v;
        size_t n;
    } kinds[DISCOVERY_KINDS_MAX];
};
extern const struct bind_type discovery_configs_bind;

/* No element is null: "empty or null section in static_configs". */
MUST_CHECK bool discovery_configs_check(const struct discovery_configs *c, struct err *err);
/* File names relative to `folder` become absolute, in the arena. */
void discovery_configs_resolve(struct discovery_configs *c, struct str folder, struct arena *a);
/* The files of targets that file_sd_configs name, patterns as they are; in the arena. */
struct str_list discovery_configs_lists(const struct discovery_configs *c, struct arena *a);

/* Every mechanism by its short name, "kubernetes"; not built: its configuration is taken, and it finds nothing. */
void discovery_list_kinds(void (*visit)(void *arg, struct str name, bool built), void *arg);

#endif
