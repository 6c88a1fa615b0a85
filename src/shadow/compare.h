/* Compares the notifications of a shadow with those of production, by the rules in
 * docs/developers/internals/shadow.md:
 *
 *      polls, log entries of both sides, samples of the alerts, now -> findings, incidents and gaps
 *
 * The comparison does no I/O and reads no clock. It keeps only the last few windows and the latest
 * entry of each group, and starts again with each process. All input is borrowed for the call, and
 * one thread at a time may use it. */
#ifndef TOCSIN_SHADOW_COMPARE_H
#define TOCSIN_SHADOW_COMPARE_H

#include "dispatch/nflog/nflog.h"
#include "shadow/report.h"

/* The time within which a sender repeats its alerts to a server that has just started. Prometheus
 * needs up to two minutes with its default settings. */
#define SHADOW_RESEND_MS (150 * 1000)

struct shadow_compare_options {
    int64_t poll_interval_ms, peer_timeout_ms;
    wall_ms compared_until; /* The period from then until the first poll is a gap. */
    size_t bytes_max;       /* The memory for notifications. Exceeding it causes a gap. */

    /* Receive the results, which are valid during the call. A gap is reported again as it grows. */
    void (*finding)(void *arg, const struct shadow_finding *finding);
    void (*incident)(void *arg, const struct shadow_incident *incident);
    void (*gap)(void *arg, wall_ms from, wall_ms to, struct str reason);
    void *arg;
};

struct shadow_compare;

/* Returns a comparison, which the caller frees with shadow_compare_free(). That accepts NULL. */
struct shadow_compare *shadow_compare_new(const struct shadow_compare_options *options);
void shadow_compare_free(struct shadow_compare *compare);

/* Records a successful poll, after its entries have been added. members_hash must change when a
 * member of the cluster restarts. */
void shadow_compare_polled(struct shadow_compare *compare, wall_ms now, size_t members_count,
                           uint64_t members_hash);

/* Records why a poll failed. The text explains the gap if no other poll succeeds. */
void shadow_compare_poll_failed(struct shadow_compare *compare, struct str error);

/* Returns the time by which the two sides' notifications of the same change may differ: the route's
 * flush_ms (see struct shadow_route), plus the peer waits and the polling delay. With a flush_ms of
 * 0, the result is the tolerance within which two notifications count as simultaneous. */
int64_t shadow_compare_window_ms(const struct shadow_compare *compare, int64_t flush_ms);

/* What the shadow's configuration says about a log entry. */
struct shadow_route {
    enum {
        SHADOW_ROUTE_ABSENT, /* No route leads from the entry's group to its integration. */
        SHADOW_ROUTE_CONFIGURED,
        SHADOW_ROUTE_DERIVED, /* An escalation step or a fallback. */
    } kind;
    int64_t wait_ms, interval_ms, repeat_ms;
    int64_t flush_ms; /* The longer of wait_ms and interval_ms. */
    bool send_resolved;
    bool resolves_muted; /* See struct notify_integration. */

    /* Whether time intervals mute the route within one window of the entry. */
    enum { SHADOW_MUTED_NEVER, SHADOW_MUTED_PARTLY, SHADOW_MUTED_ALWAYS } time_muted;
};

/* Adds a log entry, unless the side already has one for that group and integration that is at least
 * as new. Entries from before the first poll get no verdict. Those that production has at that poll
 * are the initial state of both sides. */
void shadow_compare_add_entry(struct shadow_compare *compare, wall_ms now, enum shadow_side side,
                              const struct nflog_entry *entry, const struct shadow_route *route);

/* The bits of an alert's state in the shadow. */
enum shadow_alert_state {
    SHADOW_FIRING = 1,
    SHADOW_STALE = 2,
    SHADOW_INHIBITED = 4,
    SHADOW_SILENCED = 8,
    SHADOW_NEWLY_SILENCED = 16, /* Only by silences that may not have reached every member yet. */
};

struct shadow_sample {
    uint64_t hash;      /* labels_nflog_hash() */
    wall_ms began_at;   /* Identifies the incident. */
    wall_ms updated_at; /* When a sender last reported the alert, as firing or resolved. */
    unsigned state;
    bool inhibited_later; /* The inhibiting alert began after this one. */
    bool is_builtin;      /* tocsin raised the alert itself. */
    bool was_postponed;   /* One of its escalation steps has been postponed. */
};

/* Records the state of an alert. Each call of shadow_compare_step() must be preceded by a sample of
 * every alert, with the same time. Returns true if the alert still needs a description. */
bool shadow_compare_sample_alert(struct shadow_compare *compare, wall_ms now,
                                 const struct shadow_sample *sample);

/* Sets the labels of a sampled alert as text, and clears its destinations. */
void shadow_compare_describe_alert(struct shadow_compare *compare, uint64_t hash,
                                   struct str labels);

/* Adds a receiver and a group to which the shadow routes a sampled alert. */
void shadow_compare_add_destination(struct shadow_compare *compare, uint64_t hash,
                                    struct str receiver, struct str group_key);

/* Gives a verdict to each notification whose window has ended. Call it once per poll interval. */
struct shadow_progress shadow_compare_step(struct shadow_compare *compare, wall_ms now);

#endif
