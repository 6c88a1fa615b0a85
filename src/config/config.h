/* The configuration: the sections of alertmanager.yml and prometheus.yml as an immutable,
 * reference-counted snapshot. The sections that are present decide which components run.
 *
 * This header has what both components share. config/alertmanager/alertmanager_config.h and
 * config/prometheus/prometheus_config.h define their sections, and config/loader/loader.h builds a
 * snapshot from one or more files.
 *
 * A snapshot owns all its data. One thread builds it, and afterwards all threads may read it. */
#ifndef TOCSIN_CONFIG_CONFIG_H
#define TOCSIN_CONFIG_CONFIG_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/refcount.h"
#include "base/yaml/doc.h"
#include "base/yaml/notice.h"
#include "config/finding.h"
#include "config/sources.h"
#include "config/tracing_config.h"
#include "config/variables.h"
#include "model/labels.h"
#include "model/matcher.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CONFIG_BYTES_MAX YAML_BYTES_MAX

/* Describes what config_extend() has added. All fields are empty without an extensions file. */
struct config_extensions {
    struct str path;

    /* The settings of each loaded component as normalized YAML, or empty if it has none. */
    struct str alerting, metrics;
    struct str unresolved; /* One line for each setting that was left out for an undefined name. */

    /* The mistakes for which the file was rejected, or else its undefined names. */
    struct bind_errors errors;
};

struct config {
    struct refcount refs;
    struct arena arena;

    /* The files, in the order given. Strings and trees are borrowed from their documents. */
    struct config_source *sources;
    size_t sources_count;
    const struct yaml_node *root; /* The tree that combines them. NULL if they are empty. */

    /* See config_options. has_alertmanager and has_prometheus do not depend on it. */
    enum config_scope excluded;

    enum matcher_mode matcher_mode;
    struct zone *local_zone; /* A reference to the zone of config_options. */
    struct config_extensions extensions;
    struct config_variables variables;

    /* The result of config_dump() if it must omit variables or extensions, and otherwise empty. */
    struct str dump;

    /* Whether each component runs, and its sections, which are never NULL. The Prometheus component
     * runs if one of its sections exists, or with config_options.tsdb_path_given. */
    bool has_alertmanager, has_prometheus;
    struct alertmanager_sections *alertmanager;
    struct prometheus_config *prometheus;
    struct labels external_labels; /* Those of `global`, without the empty values. */

    /* The resolved patterns of the files that a reload reads, for a server that watches them. */
    struct str_list template_patterns, rule_patterns, job_patterns;

    /* The loader passes these in, because they cover the sections of both components. The table is
     * config_bind, and the function is config_secret_paths_visit(). */
    const struct bind_type *table;
    void (*visit_secret_paths)(const struct config *config,
                               void (*visit)(void *arg, struct str field, struct str path),
                               void *arg);

    struct bind_cleanup *cleanups; /* Releases the resources that live outside the arena. */

    /* alertmanager_config_hash: the first six bytes, little endian, of the MD5 of the files' text.
     * Beside other files, a file that configures only the Prometheus component is left out:
     * replicas often differ in its external labels. */
    double hash;
};

/* Add and drop a reference. Both accept NULL and may be called on any thread. */
const struct config *config_retain(const struct config *config);
void config_release(const struct config *config);

/* The same operations as callbacks, for modules that do not know struct config. */
void config_owner_retain(void *config);
void config_owner_release(void *config);

/* Returns the value of alertmanager_config_hash for text. */
double config_hash(struct str text);

/* Returns the descriptor of a key in a table or its inline tables, or NULL if there is none. */
const struct bind *config_find_entry(const struct bind_type *type, struct str key);

/* Appends an object as YAML, with the passwords of URLs masked. */
void config_write(struct buf *out, const struct bind_type *type, const void *object);

#endif
