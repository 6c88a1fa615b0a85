/* An alert is an immutable, reference-counted value in a single allocation. An update creates a new
 * value, so a flush or an API response that holds the old one is unaffected. ends_at and updated_at
 * change with every re-send and are therefore kept in the store's slots instead (alert/store.h).
 *
 * Alerts of one rule have the same label names, annotation names and generator URL, and many of the
 * same values. These are stored once in a shared schema, and each alert packs only the values that
 * differ after its header. Callers iterate over the labels or unpack them into an arena. The
 * strings point into the schema and the alert.
 *
 * Any thread may use an alert, because only its reference count changes. alert_new() must be called
 * on the thread that owns the schema table. */
#ifndef TOCSIN_ALERT_ALERT_H
#define TOCSIN_ALERT_ALERT_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/refcount.h"
#include "base/str.h"
#include "model/labels.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct alert_schema {
    struct refcount refs;
    uint32_t labels_count, annotations_count;
    uint32_t job_at, instance_at; /* Where alert_compare() finds them, or labels_count. */
    uint64_t hash;                /* The hash of the generator URL and the names. */
    uint64_t labels_id; /* Schemas with the same ID have the same label names and defaults. */
    struct str generator_url;

    /* The sorted labels, followed by the sorted annotations. The values are defaults, which come
     * from the alert that created the schema. */
    struct label pairs[];
};
struct alert {
    struct refcount refs;
    uint32_t annotations_at; /* The offset of the first annotation in values. */

    /* The UTC offsets in which the sender wrote the times. Webhook payloads preserve them. */
    int32_t starts_offset_s, ends_offset_s;
    struct alert_schema *schema;
    fingerprint fp;
    uint64_t nflog_hash;
    struct wire_time starts_at;

    /* The label values, which are never empty, followed by the annotation values. Each has a varint
     * prefix, which is its length plus 1. The prefix 0 stands for the default of the schema. */
    char values[];
};

/* The input for an alert. All data is borrowed for the call, and labels must be normalised. */
struct alert_spec {
    struct labels labels, annotations;
    fingerprint fp; /* That of the labels, or 0 to leave it to the store. */
    struct str generator_url;
    struct wire_time starts_at, ends_at, updated_at;
    int32_t starts_offset_s, ends_offset_s;
    bool timeout; /* The sender gave no end time, so ends_at was derived from resolve_timeout. */
    bool
        is_from_prometheus; /* By its User-Agent. Other senders may move the end of a resolution. */

    /* The rule is not firing yet, or could not be evaluated. */
    bool pending;

    /* The rule is pending or firing. If ends_at has passed, the update was delayed and is
     * ignored. */
    bool active;

    /* The alert has left the result of a rule at ends_at, because a scrape failed. It is then held
     * for grace_ms, which may be 0 and is at most ALERT_GRACE_MS_MAX. */
    bool no_data;
    uint32_t grace_ms;

    uint32_t interval_ms; /* How often a source of this replica reports, or 0 for other senders. */
    uint64_t source;      /* The result of alert_source_of_sender() for an external sender. */

    /* For an alert of this replica, the result of rule_groups_id() for its rule group, or
     * ALERT_GROUP_BUILTIN. The store then derives the source from it. Otherwise it is 0. */
    uint64_t group;
};
#define ALERT_GROUP_BUILTIN 2
#define ALERT_GRACE_MS_MAX  (24 * 3600 * 1000)

/* Starts to load the names of an alert, whose header should have been prefetched earlier. */
void alert_prefetch_names(const struct alert *alert);

fingerprint alert_spec_fingerprint(const struct alert_spec *spec);

struct alert_schema_table;

/* Creates an alert with one reference and copies everything from spec. If the schema table is NULL,
 * the alert gets a private schema. */
struct alert *alert_new(struct alert_schema_table *schemas, const struct alert_spec *spec);

/* Like alert_new(), but takes the packed labels and their hashes from `previous`. */
struct alert *alert_new_version(struct alert_schema_table *schemas, const struct alert *previous,
                                const struct alert_spec *spec);
struct alert *alert_retain(const struct alert *alert);
void alert_release(const struct alert *alert);

/* Returns the value of a label, or an empty string if it is absent. */
struct str alert_label_value(const struct alert *alert, struct str name);

/* An iterator in name order, used as `for (struct alert_walk w = alert_walk_labels(a);
 * alert_walk_next(&w, &l);)`. */
struct alert_walk {
    const struct label *pair, *end;
    const char *value;
};
struct alert_walk alert_walk_labels(const struct alert *alert);
struct alert_walk alert_walk_annotations(const struct alert *alert);
bool alert_walk_next(struct alert_walk *walk, struct label *l);

/* Returns the labels or annotations as a set. Only the array is allocated in the arena, so the
 * alert must outlive the result. */
struct labels alert_labels(const struct alert *alert, struct arena *arena);
struct labels alert_annotations(const struct alert *alert, struct arena *arena);

/* Returns a hash of the annotation values, which is the same on every replica. */
uint64_t alert_annotations_hash(const struct alert *alert);

/* Appends "no data since TIME, because a scrape failed". May be called on any thread. */
void alert_describe_no_data(struct buf *out, wall_ms since);

/* Compares alerts in the order in which groups list them: by job, then by instance, then by label
 * set. An alert that lacks the job or instance label sorts last. */
int alert_compare(const struct alert *a, const struct alert *b);

/* The source of all clients other than Prometheus, and that of their reports whose age is unknown.
 * All other IDs are odd. */
enum { ALERT_SOURCE_CLIENTS = 0, ALERT_SOURCE_UNDATED = 2 };

/* Returns true if a source is one firing of a Prometheus server or of a rule. */
static inline bool alert_source_is_one_firing(uint64_t source)
{
    return source != ALERT_SOURCE_CLIENTS && source != ALERT_SOURCE_UNDATED;
}

/* Returns the source ID of a firing in a rule group, or of the built-in alerts, of a process. */
uint64_t alert_source_of_group(uint64_t process_id, uint64_t group, struct wire_time starts_at);

/* Returns the source ID of an alert that was posted from `address`, which has no port. A firing of
 * a Prometheus server is identified by the external URL in generator_url, the address and the start
 * time. The result is ALERT_SOURCE_CLIENTS unless Prometheus, vmalert or Loki wrote the URL. */
uint64_t alert_source_of_sender(struct str generator_url, struct str address,
                                struct wire_time starts_at);

/* Merges a sender's update into the stored alert. Only the times of `stored` are used, and all
 * other fields come from `fresh`, which must not be older. */
struct alert_spec alert_spec_merge(const struct alert_spec *stored, const struct alert_spec *fresh,
                                   struct wire_time now);

#endif
