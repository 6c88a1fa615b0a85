/* Parses static_configs and the *_sd_configs lists of a scrape job, an Alertmanager section or any
 * other object that needs targets. Each provider defines its configuration struct and fields in its
 * own file under providers/.
 *
 * The containing object uses this module in three steps:
 * 1. Its field table includes discovery_configs_bind with BIND_INLINE.
 * 2. Its check function calls discovery_configs_check() first.
 * 3. It calls discovery_configs_resolve() after the file has been read.
 *
 * A resolved configuration is immutable and may be read by any thread. The upstream counterpart is
 * discovery/registry.go in Prometheus. */
#ifndef TOCSIN_DISCOVERY_DISCOVERY_CONFIG_H
#define TOCSIN_DISCOVERY_DISCOVERY_CONFIG_H

#include "base/yaml/bind.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define DISCOVERY_KINDS_MAX 40

struct fs;

struct static_config { /* One element of static_configs, or of a file_sd or http_sd target list. */
    struct str_list targets; /* Addresses in the form host:port. */
    struct labels labels;

    /* The labels as written, including empty ones. Borrowed from the YAML document. */
    struct str_map written_labels;
    uint32_t line;
    bool null; /* True if the YAML element is null. */
};
extern const struct bind_type static_config_bind;

struct discovery_configs {
    struct static_config *statics;
    size_t statics_count;
    struct discovery_list { /* For each provider type, the array of its configuration structs. */
        void *v;
        size_t n;
    } kinds[DISCOVERY_KINDS_MAX];
};
extern const struct bind_type discovery_configs_bind;

/* Rejects null list elements with ERR_INVALID, such as "empty or null section in static_configs".
 */
MUST_CHECK bool discovery_configs_check(const struct discovery_configs *configs, struct err *err);

/* Resolves relative file names against base_dir. The new names are allocated in the arena. */
void discovery_configs_resolve(struct discovery_configs *configs, struct str base_dir,
                               struct arena *arena);

/* Checks that the resolved providers can work under --sandbox, and reads the files from fs that
 * this depends on. Fails with ERR_INVALID and a message that names the line and the remedies. */
MUST_CHECK bool discovery_configs_check_sandbox(const struct discovery_configs *configs,
                                                struct fs *fs, struct err *err);

/* Returns the file names of all file_sd_configs, with patterns unexpanded. The list is allocated in
 * the arena. */
struct str_list discovery_configs_target_files(const struct discovery_configs *configs,
                                               struct arena *arena);

/* Calls visit() with the short name of each provider type, such as "kubernetes". */
void discovery_list_kinds(void (*visit)(void *arg, struct str name), void *arg);

#endif
