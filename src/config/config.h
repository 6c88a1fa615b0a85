/* The configuration: the sections of alertmanager.yml and prometheus.yml, loaded from one or more
 * files (config/sources.h) into an immutable, reference-counted snapshot. The sections that
 * are present decide which components run.
 *
 * Each module defines its own struct and binding table. This module combines them, checks them
 * against each other, applies inherited defaults and resolves relative paths.
 *
 *      struct config *c;
 *      if (config_load(text, &options, &c, &notices, &err)) { ...; config_release(c); }
 *
 * A snapshot owns all its data. One thread builds it, and afterwards all threads may read it. The
 * corresponding upstream code is config/config.go in Alertmanager and in Prometheus. */
#ifndef TOCSIN_CONFIG_CONFIG_H
#define TOCSIN_CONFIG_CONFIG_H

#include "alert/inhibit/rule_config.h"
#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/map.h"
#include "base/refcount.h"
#include "base/yaml/doc.h"
#include "base/yaml/notice.h"
#include "config/event_recorder_config.h"
#include "config/finding.h"
#include "config/global_config.h"
#include "config/prometheus_config.h"
#include "config/sources.h"
#include "config/tracing_config.h"
#include "config/variables.h"
#include "dispatch/heartbeat_config.h"
#include "dispatch/route_config.h"
#include "model/interval_config.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "notify/receivers_config.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CONFIG_BYTES_MAX YAML_BYTES_MAX

struct config_options {
    struct str path; /* config_input.path for config_load(); config_load_files() ignores it */
    enum matcher_mode matcher_mode;

    /* Used for time zones and scrape_config_files. If it is NULL, zone names are not checked and no
     * files are read. */
    struct fs *fs;
    struct zone *local_zone;   /* The zone for the location "Local". NULL means UTC. */
    bool start_zeros;          /* Enables start timestamp zero ingestion for all jobs. */
    bool extra_scrape_metrics; /* The default if the file does not set it. */

    /* With --storage.tsdb.path, the Prometheus component runs even without any of its sections. */
    bool tsdb_path_given;

    /* A component whose sections are neither checked nor loaded, or CONFIG_NEITHER. */
    enum config_scope excluded;

    /* If set, a failed load appends all its errors, one per line. A struct err holds only a few. */
    struct buf *errors;

    /* If set, a failed load reports each of its errors, and the findings of config_lint(). */
    config_finding_fn *report;
    void *report_arg;

    enum variables_mode variables; /* How ${NAME} is treated in the alerting sections. */

    /* For checks that run without the server's secrets: a variable for which `environment` returns
     * a NULL pointer gets a placeholder and a warning. An empty variable remains an error. */
    bool allows_unset_variables;

    /* Resolves those variables, and $NAME in external labels. It returns an empty string for one
     * that is unset. If the callback is NULL, all variables are unset. */
    struct str (*environment)(const char *name);
};

/* The integrations of one kind: n structs of receiver_types[kind]->bind.size bytes. */
struct config_integrations {
    void *v;
    size_t n;
};
struct config_receiver {
    struct str name;
    uint32_t line;
    bool is_null;
    struct str_map labels_map;
    struct labels labels; /* Includes the "name" label. */
    bool used;            /* Whether a route reaches it, also by escalation or fallback. */
    struct delayed_receiver *fallback; /* NULL if there is none. */
    enum mute_action mute_action;
    enum message_style message_style; /* If unset, the global one applies. */
    enum tristate substitute_message; /* If absent, the global one applies. */
    struct config_integrations kinds[RECEIVER_KINDS];
};

/* Returns the i-th integration of a kind. i must be in range. */
const void *config_receiver_integration(const struct config_receiver *receiver,
                                        enum receiver_kind kind, size_t i);

/* Returns true if an integration of the receiver is sent the resolutions of muted alerts. That
 * needs send_resolved, and send_resolved_when_muted as its own or its inherited mute_action. */
bool config_receiver_resolves_muted(const struct config_receiver *receiver,
                                    const struct receiver_common *integration);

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

    /* See config_options. has_alertmanager and prometheus.present do not depend on it. */
    enum config_scope excluded;

    enum matcher_mode matcher_mode;
    struct zone *local_zone; /* A reference to the zone of config_options. */
    struct config_extensions extensions;
    struct config_variables variables;

    /* The result of config_dump() if it must omit variables or extensions, and otherwise empty. */
    struct str dump;

    bool has_alertmanager; /* Whether the Alertmanager component runs. */
    struct global_config global;
    struct route_config *route; /* NULL without the Alertmanager component. */
    struct inhibit_rule_config *inhibit_rules;
    size_t inhibit_rules_count;
    struct config_receiver *receivers;
    size_t receivers_count;
    struct str_list templates; /* Glob patterns, resolved against the directory of their file. */
    struct named_interval_config *mute_time_intervals, *time_intervals;
    size_t mute_time_intervals_count, time_intervals_count;
    struct map intervals_by_name; /* The entries of both lists. */
    struct heartbeat_config *heartbeats;
    size_t heartbeats_count;
    struct tracing_config *tracing;               /* NULL if absent. */
    struct event_recorder_config *event_recorder; /* NULL if absent. */

    struct prometheus_config prometheus;

    struct config_file *files; /* The files loaded from scrape_config_files. */
    struct map receivers_by_name;
    struct bind_cleanup *cleanups; /* Releases the resources that live outside the arena. */
    /* alertmanager_config_hash: the first six bytes, little endian, of the MD5 of the files' text.
     * Beside other files, a file that configures only the Prometheus component is left out:
     * replicas often differ in its external labels. */
    double hash;
};

/* Loads a configuration from one file's text. On success, *out holds one reference. Warnings are
 * appended to notices, which may be NULL, even on failure. Fails with ERR_INVALID and one line for
 * each mistake (see struct bind_errors). */
MUST_CHECK bool config_load(struct str text, const struct config_options *options,
                            struct config **out, struct notices *notices, struct err *err);
/* Loads `count` files, at least one, as one configuration. The inputs are copied. The result and
 * the errors are those of config_load(). */
MUST_CHECK bool config_load_files(const struct config_input *inputs, size_t count,
                                  const struct config_options *options, struct config **out,
                                  struct err *err);

/* Returns the components that the files would start, even if they have mistakes. It is never
 * CONFIG_NEITHER. Of the options, only tsdb_path_given is used. */
enum config_scope config_find_components(const struct config_input *inputs, size_t count,
                                         const struct config_options *options);

/* Add and drop a reference. Both accept NULL and may be called on any thread. */
const struct config *config_retain(const struct config *config);
void config_release(const struct config *config);

/* The same operations as callbacks, for modules that do not know struct config. */
void config_owner_retain(void *config);
void config_owner_release(void *config);

/* Returns the time interval with this name, or NULL. config may be NULL. */
const struct named_interval_config *config_interval_find(const struct config *config,
                                                         struct str name);

/* Returns the time intervals of both sections for route_tree_new(), and sets *count. The array is
 * allocated in the arena and borrows from the configuration. */
struct notify_window;
const struct notify_window *config_windows(const struct config *config, struct arena *arena,
                                           size_t *count);

/* Returns the receiver with this name, or NULL. */
const struct config_receiver *config_receiver_find(const struct config *config, struct str name);

/* Returns the number of integrations of the named receiver, or 0 if there is no such receiver. */
size_t config_integrations_count(const struct config *config, struct str name);

/* Returns true if the receiver's own or inherited message_style is actionable. */
bool config_receiver_is_actionable(const struct config *config,
                                   const struct config_receiver *receiver);

/* Returns true unless the receiver's own or inherited substitute_message is false. */
bool config_receiver_allows_substitute(const struct config *config,
                                       const struct config_receiver *receiver);

/* Appends the effective Alertmanager configuration as YAML, with secrets shown as <secret>. The
 * status API returns it as config.original. The settings of an extensions file are left out,
 * because clients parse the text with Alertmanager's loader. If variables were expanded, the text
 * has their placeholders and begins with CONFIG_PLACEHOLDERS_COMMENT. */
#define CONFIG_PLACEHOLDERS_COMMENT "# Some values of environment variables are not shown.\n"
void config_dump(const struct config *config, struct buf *out);

/* Appends the effective Prometheus configuration for /api/v1/status/config. retention holds the
 * flag values, which are shown if the file sets no retention. */
void config_prometheus_dump(const struct config *config,
                            const struct tsdb_retention_config *retention, struct buf *out);

/* Returns the value of alertmanager_config_hash for text. */
double config_hash(struct str text);

/* Binding tables for the whole file and for a receiver, also used to generate documentation. */
extern const struct bind_type config_bind, config_receiver_bind;

/* Binding tables for the dump of each component. */
extern const struct bind_type alertmanager_config_bind, prometheus_config_bind;

#endif
