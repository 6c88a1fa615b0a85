/* Acknowledgements record that a person is handling a fixed set of firing alerts.
 *
 * An acknowledgement lists incidents, each identified by the fingerprint of its alert and its start
 * time. It covers them until it expires or is removed. Coverage is thus a pure function of the
 * record, the alert and the time. No replica renews or ends a record when alerts change. A flush
 * that finds an alert resolved closes its incident, so the record does not cover the alert's next
 * incident (alert_reports_ack_period()).
 *
 * A client changes the end by updating the record under its ID, so there is no time without
 * coverage and no second record. The update keeps the creation time and the start times, and thus
 * cannot cover another incident.
 *
 * Coverage only suppresses repeats and escalation steps. An acknowledged alert is not muted, so
 * first notifications, resolved notifications and inhibition are unaffected.
 *
 * The record is a silence whose matchers contradict each other and whose annotations hold the
 * data. The silence store therefore persists and replicates it, expiring the silence removes it,
 * and an Alertmanager peer passes it on without muting anything. A record with malformed
 * annotations covers nothing. The format is described in docs/developers/formats/snapshots.md.
 *
 * All times are wall-clock times. Coverage does not wait for the start of the silence, which a fast
 * clock may have written. Unless noted, functions may be called on any thread. */
#ifndef TOCSIN_SILENCE_ACK_H
#define TOCSIN_SILENCE_ACK_H

#include "alert/incident.h"
#include "base/arena.h"
#include "silence/silence.h"

/* The maximum number of alerts in one acknowledgement. Each takes 34 bytes of the record. */
#define ACK_ALERTS_MAX 5000

/* A decoded acknowledgement. It borrows from the silence. */
struct ack {
    const struct silence *silence; /* provides the ID, the author and the comment */
    struct wire_time created_at;
    struct wire_time expires_at; /* editing the silence can only bring this forward */
    struct str alerts;           /* read with ack_fingerprint() */
    struct str starts;           /* empty in the records of earlier versions */
    size_t alerts_count;
};

struct ack_spec {
    const fingerprint *alerts;
    const wall_ms *starts; /* the start of each incident */
    size_t alerts_count;   /* 1 to ACK_ALERTS_MAX */
    struct wire_time created_at, expires_at;
    struct str created_by, comment;
};

/* Returns the silence that stores an acknowledgement, for silence_store_set(). The result is
 * allocated in arena and borrows the author and the comment from spec. */
struct silence_spec ack_encode(struct arena *arena, const struct ack_spec *spec);

/* Decodes the acknowledgement that a silence stores, whatever the state of the silence. Returns
 * false if it is an ordinary silence or if its annotations are malformed. */
MUST_CHECK bool ack_decode(const struct silence *silence, struct ack *ack);

/* Returns true if the set is the pair of matchers that ack_encode() writes, in any order. */
bool ack_is_marker_set(const struct matchers *set);

/* Returns the text that names the alerts which a submitted silence would acknowledge, for the audit
 * log. It points into spec, and is empty for an ordinary silence. */
struct str ack_submitted_alerts(const struct silence_spec *spec);

/* Checks a silence that a client submits, such as an imported one. If it is an acknowledgement, it
 * must not be created after now or expire more than max_age_ms after now. Fails with
 * ERR_INVALID. */
MUST_CHECK bool ack_check_submitted(const struct silence_spec *spec, struct wire_time now,
                                    int64_t max_age_ms, struct err *err);

/* Returns the fingerprint at position i, which must be less than ack->alerts_count. */
fingerprint ack_fingerprint(const struct ack *ack, size_t i);

/* Returns the start time of the incident at position i. Records from earlier versions have no start
 * times. For those, it returns the creation time of the acknowledgement, which then covers an
 * incident that was in progress at that time. */
wall_ms ack_incident_start(const struct ack *ack, size_t i);

/* Returns true if an acknowledgement that was created at created_at, and lists starts_at for an
 * alert, names this incident of the alert. */
bool ack_names_incident(wall_ms starts_at, struct wire_time created_at,
                        struct alert_period incident);

/* An index from fingerprints to the acknowledgements that list them. One thread at a time may use
 * it. Of the acknowledgements of one alert, it keeps the ACK_OVERLAP_MAX that expire last. If all
 * of those are removed, the alert is no longer covered. */
#define ACK_OVERLAP_MAX 16
struct ack_index;

/* Indexes the acknowledgements among silences that have not expired at now. The index retains the
 * silences that it needs. The caller frees it with ack_index_free(), which accepts NULL. */
struct ack_index *ack_index_new(const struct silence_view *silences, struct wire_time now);
void ack_index_free(struct ack_index *index);

/* Add and remove one version of a silence, in time proportional to its size. They do nothing if it
 * is not an acknowledgement, or has already been added or removed. */
void ack_index_add(struct ack_index *index, const struct silence *silence);
void ack_index_remove(struct ack_index *index, const struct silence *silence);

/* Returns the approximate memory of an index, and the most that a silence can add to it. */
size_t ack_index_bytes(const struct ack_index *index);
size_t ack_index_bytes_for(const struct silence *silence);

/* Returns the acknowledgement that covers this incident of the alert fp at time `now`, or NULL. If
 * several do, it returns the one that expires last. The result is valid until the index changes. */
const struct ack *ack_index_find(const struct ack_index *index, fingerprint fp,
                                 struct alert_period incident, struct wire_time now);

struct ack_set {
    const struct ack *v[ACK_OVERLAP_MAX];
    size_t n;
};

/* Like ack_index_find(), but returns all of them. The one that expires last comes first. */
struct ack_set ack_index_find_all(const struct ack_index *index, fingerprint fp,
                                  struct alert_period incident, struct wire_time now);

/* Like ack_index_find(), for a stored alert. Must be called on the alert thread. */
const struct ack *ack_index_find_slot(const struct ack_index *index, const struct alert_slot *slot,
                                      struct wire_time now);

/* Like ack_index_find_slot(), but the result may have expired or been removed. The store's index
 * keeps it for as long as the store keeps the silence. */
const struct ack *ack_index_find_last(const struct ack_index *index, const struct alert_slot *slot,
                                      struct wire_time now);

/* Returns an acknowledgement of any incident of the alert, also one that has ended, or NULL. */
const struct ack *ack_index_find_any(const struct ack_index *index, fingerprint fp);

/* Returns when the last acknowledgement of a stored alert expired or was removed. Returns 0 if its
 * incident has had none, or still has one. */
wall_ms ack_index_ended_at(const struct ack_index *index, const struct alert_slot *slot,
                           struct wire_time now);

/* Return the index that a store maintains. Must be called on the alert thread. */
const struct ack_index *silence_store_acks(const struct silence_store *store);
const struct ack_index *silencer_acks(const struct silencer *silencer);

#endif
