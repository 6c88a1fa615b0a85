/* The configuration: the sections of alertmanager.yml and prometheus.yml, read from one or more files (server/config/sources.h) into one
 * immutable, reference-counted snapshot.
 * Its sections decide what runs. Every folder owns its struct and its table; here they are composed,
 * checked against each other in upstream's order, and finished (defaults inherited, paths made absolute).
 *
 *     struct config *c;
 *     if (config_load(text, &options, &c, &notices, &err)) { ...; config_release(c); }
 *
 * Ownership: everything a snapshot shows lives in it. Thread: made by one, then shared by all.
 * Upstream: alertmanager config/config.go, prometheus config/config.go. */
#ifndef TOCSIN_SERVER_CONFIG_CONFIG_H
#define TOCSIN_SERVER_CONFIG_CONFIG_H

#include "alert/inhibit/rule_config.h"
#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/map.h"
#include "base/yaml/doc.h"
#include "base/yaml/notice.h"
#include "dispatch/notify/receivers_config.h"
#include "dispatch/route_config.h"
#include "model/interval_config.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "server/config/event_recorder_config.h"
#include "server/config/global_config.h"
#include "server/config/prometheus_config.h"
#include "server/config/sources.h"
#include "server/config/tracing_config.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CONFIG_BYTES_MAX YAML_BYTES_MAX

struct config_options {
    struct str path; /* config_input.path for config_load(); config_load_files() ignores it */
    enum matcher_mode matcher_mode;
    struct fs *
        fs; /* time zones, scrape_config_files; NULL: zone names are not checked, no files are read */
    struct zone *local_zone;   /* of the location "Local"; NULL: UTC */
    bool start_zeros;          /* of all jobs */
    bool extra_scrape_metrics; /* where the file does not say */
    bool
        tsdb_path_given; /* --storage.tsdb.path: the Prometheus half runs even without a section of its own */
    struct str (*environment)(
        const char *name); /* for $NAME in external labels; empty: not set. NULL: nothing is */
};

/* The list of one kind: n structs of receiver_rows[kind]->bind.size bytes. */
struct config_integrations {
    void *v;
    size_t n;
};
struct config_receiver {
    struct str name;
    uint32_t line;
    bool is_null;
    struct str_map labels_map;
    struct labels labels; /* with "name" */
    bool used;            /* by a route */
    struct config_integrations kinds[RECEIVER_KINDS];
};
/* The i-th integration of a kind. */
const void *config_receiver_integration(const struct config_receiver *r, enum receiver_kind kind,
                                        size_t i);

struct config {
    atomic_uint refs;
    struct arena arena;
    struct config_source *
        sources; /* The files, in the order given. Strings and trees are borrowed from their documents. */
    size_t sources_count;

    bool alert_half; /* a section of Alertmanager is there */
    struct global_config global;
    struct route_config *route; /* NULL without the alert half */
    struct inhibit_rule_config *inhibit_rules;
    size_t inhibit_rules_count;
    struct config_receiver *receivers;
    size_t receivers_count;
    struct str_list templates; /* globs, resolved against the directory of their file */
    struct named_interval_config *mute_time_intervals, *time_intervals;
    size_t mute_time_intervals_count, time_intervals_count;
    struct tracing_config *tracing;               /* NULL: none */
    struct event_recorder_config *event_recorder; /* NULL: none */

    struct prometheus_config prometheus;

    struct config_file *files; /* further files that were read */
    struct map receivers_by_name;
    struct bind_cleanup *cleanups; /* references that the arena cannot give back */
    /* alertmanager_config_hash: the first six bytes, little endian, of the MD5 of the files' text. Beside other files, a file that
     * configures only the Prometheus component is left out: replicas often differ in its external labels. */
    double hash;
};

/* *out has one reference. Notices are appended, on failure too (hints); may be NULL. Errors: ERR_INVALID in upstream's
 * words, ERR_LIMIT. */
MUST_CHECK bool config_load(struct str text, const struct config_options *options,
                            struct config **out, struct notices *notices, struct err *err);
/* Loads `count` files, at least one, as one configuration. The inputs are copied. The result and the errors are those of
 * config_load(). With more than one file, an error message begins with the file that it concerns, if there is one. */
MUST_CHECK bool config_load_files(const struct config_input *inputs, size_t count,
                                  const struct config_options *options, struct config **out,
                                  struct err *err);
/* Any thread; NULL is fine. */
const struct config *config_retain(const struct config *c);
void config_release(const struct config *c);
/* The same for folders that count references to an owner whose type they do not know. */
void config_owner_retain(void *config);
void config_owner_release(void *config);

const struct config_receiver *config_receiver_find(const struct config *c,
                                                   struct str name); /* NULL if unknown */
/* The effective configuration of the alert half as YAML, secrets as <secret>: config.original of the status API. */
void config_dump(const struct config *c, struct buf *out);
/* The same of the Prometheus half: what /api/v1/status/config shows. `retention` is what the flags say; it is shown where the
 * file says nothing. */
void config_prometheus_dump(const struct config *c, const struct tsdb_retention_config *retention,
                            struct buf *out);
double config_hash(struct str text);

/* The table of the whole file, for generators; what the dump of each half shows. */
extern const struct bind_type config_bind, config_receiver_bind;
extern const struct bind_type alertmanager_config_bind, prometheus_config_bind;

#endif
