/* The replicated state of one alert, which is a set of records with one record for each source.
 *
 * A source is a rule group on one replica, a Prometheus server, or all other senders together (see
 * alert.h). Its record says until when it reports the alert as firing, or that it has resolved the
 * alert. Records are totally ordered, and a merge keeps the greater record of each source. Of more
 * than ALERT_SOURCES_MAX sources, it keeps those with the greatest records. The merge is therefore
 * commutative, associative and idempotent, and replicas that have seen the same records agree.
 *
 * alert_sources_summarize() derives the status of the alert from the records and the time:
 *
 * - The alert fires while any record has not ended. A resolution from the anonymous source ends all
 *   records that were updated before it, which is Alertmanager's last-writer-wins rule.
 * - The alert inhibits only through records that were updated after the latest resolution.
 * - A rule group always reports a resolution, so the expiry of its record means only that the
 *   group is not being evaluated. If no source has resolved the alert since, the alert is held: it
 *   is neither firing nor resolved, for at most ALERT_HOLD_MS.
 *
 * docs/formats/alerts.md specifies these rules. NULL is the empty set. The functions are pure, and a
 * set must be used by one thread at a time. */
#ifndef TOCSIN_ALERT_SOURCES_H
#define TOCSIN_ALERT_SOURCES_H

#include "alert/alert.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ALERT_SOURCES_MAX 64
#define ALERT_HOLD_MS     (INT64_C(24) * 60 * 60 * 1000)

/* A record that ended longer ago than this is of interest only to a replica that has the alert. */
#define ALERT_RECENT_MS 60000

/* The replicated part of a record, without the labels and the content. */
struct alert_version {
    uint64_t source;
    uint64_t group; /* The rule group, or 0 if the expiry of the record resolves it. */

    /* The first key of the order. For a Prometheus server, it is the start of the latest firing, so
     * that a delayed resolution cannot replace a later firing. Otherwise it follows updated_at. */
    wall_ms episode;

    /* The time of receipt, advanced past all records that the receiving replica had. */
    struct wire_time updated_at;
    struct wire_time ends_at;

    /* The record must be kept until this time, because records that it supersedes may be firing
     * until then. It is not part of the order. A merge takes the later time of the two records. */
    wall_ms keep_until;
    uint64_t content; /* See alert_content_hash(). */
    bool timeout;     /* ends_at was derived from resolve_timeout. */
    bool resolved;    /* ends_at had passed when the update was received. */
};

/* How much of a record's last change has yet to be written to the journal and sent to the peers. */
enum alert_unsaved {
    ALERT_SAVED,
    ALERT_UNSAVED_RENEWAL, /* The record was extended so little that writing it can wait. */
    ALERT_UNSAVED_VERSION,
    ALERT_UNSAVED_CONTENT, /* The version and the content must be written. */
};

/* A stored record. The fields after `value` are local to this replica. */
struct alert_source {
    struct alert_version version;

    /* The first shutdown since the record was created, or 0. The source may have resolved the alert
     * unnoticed after that time, so the record does not inhibit alerts that started later. The
     * cutoff is not part of the order, but every copy of the record is written with it. */
    wall_ms cutoff;
    const struct alert *value; /* One reference, or NULL after the alert was garbage-collected. */
    wall_ms saved_end;         /* The end time that the journal and the peers have. */
    uint32_t text_bytes;       /* The size of the strings in value. */
    uint8_t unsaved;           /* enum alert_unsaved */
};

struct alert_sources {
    size_t n;

    /* The earliest known time at which any replica received the current firing. Escalation counts
     * from it. The store maintains it, and it does not affect the order or the status. */
    wall_ms first_received;
    struct alert_source v[]; /* Sorted by source. */
};

/* A record in transit. If has_content is set, `content` provides the labels, the annotations, the
 * generator URL, the start time and the UTC offsets. */
struct alert_report {
    struct alert_version version;
    bool has_content;
    struct alert_spec content;
    wall_ms first_received; /* That of the writer's set, or 0 if it is unknown. */
    wall_ms cutoff;         /* See struct alert_source. */
};

/* Some or all records of one alert, from a peer or from the disk. */
struct alert_update {
    fingerprint fp;
    const struct alert_report *reports;
    size_t reports_count;
};

/* Returns a hash of the annotations, the generator URL, the start time and the UTC offsets. */
uint64_t alert_content_hash(const struct alert_spec *spec);

/* Returns the version for an update that supersedes nothing. `source` replaces spec->source. The
 * content hash is left at 0. */
struct alert_version alert_version_of(const struct alert_spec *spec, uint64_t source,
                                      struct wire_time now);

/* Compares two records, also of different sources, and returns a negative number, 0 or a positive
 * number. The result is 0 only if they differ in nothing but keep_until. */
int alert_version_compare(const struct alert_version *a, const struct alert_version *b);

/* Returns the record of a source, or NULL. */
struct alert_source *alert_sources_find(struct alert_sources *set, uint64_t source);

/* Merges a version into the set, which may be reallocated. If the version wins, returns its record,
 * whose other fields are unchanged, or zero for a new source. Otherwise returns NULL. */
struct alert_source *alert_sources_merge(struct alert_sources **set,
                                         const struct alert_version *version);

/* Releases the values and frees the set. */
void alert_sources_free(struct alert_sources *set);

/* The status of an alert. It stays valid as time passes, until a record changes. */
struct alert_summary {
    /* The record whose content is shown: the latest one that is firing, or else the last to end. */
    const struct alert_source *lead;
    struct wire_time ends_at;    /* The alert fires until this time. */
    struct wire_time updated_at; /* The latest update of any record. */

    wall_ms confirmed_until; /* Records without a cutoff inhibit until this time. */

    /* The rule group's record that holds the alert after ends_at, until held_until, or NULL. */
    const struct alert_source *holder;
    wall_ms held_until;
    bool disputed; /* One source has resolved the alert, and another reports it as firing. */
};

/* Derives the status from a set that is not empty. The pointers refer to the set. */
struct alert_summary alert_sources_summarize(const struct alert_sources *set, struct wire_time now);

/* Returns true if a record of the set, which may be empty, inhibits at `now` an alert that started at
 * `started`. */
bool alert_sources_inhibit(const struct alert_sources *set, struct wire_time now,
                           struct wire_time started);

/* Returns a hash of everything that affects the status at `now`, except for the times that every
 * re-send changes. It is 0 if all records ended more than ALERT_RECENT_MS ago and hold nothing. The
 * hash is part of the anti-entropy protocol. */
uint64_t alert_sources_hash(const struct alert_sources *set, struct wire_time now);

/* Removes the records that have expired and no longer affect the status, but never the last one.
 * Returns true if it removed any. */
bool alert_sources_prune(struct alert_sources *set, struct wire_time now);

/* Returns true if a record supersedes another that may still be firing after `now`. The versions
 * must then outlive the alert. */
bool alert_sources_must_keep(const struct alert_sources *set, struct wire_time now);

#endif
