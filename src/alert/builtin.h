/* Built-in alerts, with which the server reports its own faults without a rule or a scrape.
 *
 * The alerts behave like those of one rule group. Their only labels are alertname and severity, so
 * replicas with the same fault report the same alert. It is notified once, and it resolves when no
 * replica reports it any longer. The annotations name the replica and describe the fault.
 *
 * An alert fires as soon as its condition holds. It keeps firing for some time after the condition
 * has ended, so that a crash loop is one alert, and at least until its groups have been flushed, so
 * that a brief fault is notified too. The exceptions are faults such as an invalid configuration,
 * which end only when an operator repairs them.
 *
 * TocsinNotificationsFailing also has the label receiver, and the record of outcomes decides for
 * how long it fires. It is critical and names no replica, unless a peer delivers instead.
 *
 * The alerts of the previous process are restored from the disk like any others. Once this process
 * has ruled out a condition, it sends a resolution without annotations, which the store applies to
 * the report of that process. Past events, such as a rejected email, cannot be ruled out. Their
 * alerts expire.
 *
 * The module performs no I/O. A struct builtin_alerts must be used by one thread at a time. */
#ifndef TOCSIN_ALERT_BUILTIN_H
#define TOCSIN_ALERT_BUILTIN_H

#include "alert/alert.h"
#include "base/arena.h"
#include "base/err.h"

enum builtin_kind {
    BUILTIN_METRICS_PROCESS_DOWN,
    BUILTIN_SENDER_FAILED,
    BUILTIN_RULE_GROUP_BEHIND,
    BUILTIN_BLOCK_QUARANTINED,
    BUILTIN_TSDB_AHEAD,
    BUILTIN_LOAD_SHEDDING,
    BUILTIN_ALERTS_REJECTED,
    BUILTIN_SAFE_MODE,
    BUILTIN_DISK_NEARLY_FULL,
    BUILTIN_STORAGE_NOT_WRITABLE,
    BUILTIN_CONFIG_INVALID,
    BUILTIN_DELIVERY_DIFFERS,
    BUILTIN_SAMPLE_COPY_FAILING,
    BUILTIN_RECIPIENT_REJECTED,
    BUILTIN_RECIPIENT_REJECTED_WARNING, /* The email had no firing alert above a warning. */
    BUILTIN_CERTIFICATE_EXPIRING,
    BUILTIN_KINDS
};

#define BUILTIN_RECIPIENT_REJECTED_NAME "TocsinRecipientRejected"

/* The faults that a component currently has. Each entry describes one in complete sentences of
 * valid UTF-8, or is empty. Text beyond BUILTIN_TEXT_RUNES_MAX characters is ignored. */
#define BUILTIN_TEXT_RUNES_MAX 512
struct builtin_conditions {
    struct str text[BUILTIN_KINDS];

    /* A bit for each kind of fault that the component may have, although its text is empty. */
    uint32_t undecided;
};

/* Appends each of the lines that a description lacks, while that stays within 4 KiB. */
void builtin_add_lines(struct buf *description, struct str lines);

/* A NUL-terminated text such as "slack[0]: status code 401". It may be empty. */
struct builtin_delivery_error {
    char text[64];
};

/* Summarizes the error of an attempt at an integration such as "slack[0]". The result has the HTTP
 * status, or a fixed phrase for the cause if that is 0. The message itself can quote alerts and
 * addresses, which must not reach the receivers of another team. May be called on any thread. */
struct builtin_delivery_error builtin_delivery_error_of(struct str integration,
                                                        enum err_cause cause, int http_status);

/* A receiver whose notifications are failing. */
struct builtin_failing_receiver {
    struct str name;

    /* Until this time, the alert is critical, because no replica has delivered. */
    mono_ms until;
    struct builtin_delivery_error error;
    bool works_again; /* A notification or a test has succeeded since. */

    /* Otherwise it is a warning while there are integrations to which only peers can send. */
    size_t failing_integrations;
    struct builtin_delivery_error local_error;
};

/* Further receivers get no alert while this many have one. */
#define BUILTIN_RECEIVERS_MAX 64
struct builtin_failing_receivers {
    struct builtin_failing_receiver v[BUILTIN_RECEIVERS_MAX];
    size_t n;
};

#define BUILTIN_ALERTS_MAX (BUILTIN_KINDS + BUILTIN_RECEIVERS_MAX)

/* The recipients that mail servers have rejected since the last evaluation, with a line for each
 * email. `critical` has the emails in which an alert above a warning was firing. */
struct builtin_rejections {
    struct str critical, warning;
};

/* The state of the server at one time. Fields for a component that does not run are zero. */
struct builtin_inputs {
    /* The Prometheus component. Its conditions are unknown while it is not ready, so the last ones
     * remain in effect. */
    bool metrics_ready;
    struct builtin_conditions metrics;

    /* The metrics process in combined mode. */
    int64_t unready_ms;      /* For how long it has not been ready. */
    uint64_t failures;       /* The number of failures since the server started. */
    struct str last_failure; /* For example "killed by SIGSEGV". */

    /* The Alertmanager component. */
    struct str sender_failure; /* Describes one since the last evaluation, or is empty. */
    struct builtin_rejections rejections;
    uint64_t alerts_rejected; /* The number since the server started. */
    bool delivery_differs;    /* A peer shares alerts, but delivers them differently. */
    bool delivery_agrees;     /* The peers are known, and none does. */
    bool safe_mode;
    bool storage_nearly_full, storage_not_writable, alerts_exceed_volume;
    struct builtin_failing_receivers failing;

    struct str config_error; /* The components that rejected their configuration, and why. */
    struct str expiring_certificates; /* A line for each of the server's own. */
};

/* A metrics process that has never failed may take this long to start without an alert. */
#define BUILTIN_STARTUP_MS_MAX (15 * 60 * 1000)

/* Replicas may deliver differently for this long without an alert, as they do during a rollout. */
#define BUILTIN_ROLLOUT_MS_MAX (15 * 60 * 1000)

/* Firing alerts are sent again at this interval, and expire after the lifetime if they are not. */
#define BUILTIN_RESEND_MS   15000
#define BUILTIN_LIFETIME_MS (4 * 60 * 1000)

/* The strings are borrowed until builtin_alerts_free(). */
struct builtin_options {
    struct str replica, external_url;

    /* The generator URL of an alert leads to the query page, as that of a rule does. */
    bool has_query_page;

    bool has_metrics;       /* The server has a Prometheus component. */
    bool resolves_restored; /* The alerts go to a local store, which may have restored some. */

    /* How long an alert keeps firing after its condition has ended. */
    int64_t keep_firing_ms;

    /* Returns the longest time from the start of an alert with these labels until all of its groups
     * have been flushed. It is called when the alert starts. */
    int64_t (*flush_delay_ms)(void *arg, struct labels labels);
    void *arg;
};

struct builtin_alerts;
struct builtin_alerts *builtin_alerts_new(const struct builtin_options *options);
void builtin_alerts_free(struct builtin_alerts *alerts);

/* Updates the alerts from the inputs, which are copied. It should be called about once a second.
 *
 * If the alerts are due to be sent, stores all firing and recently resolved ones in `out` and
 * returns their number. Otherwise it returns 0. The alerts are allocated in the arena and have no
 * source. Durations are measured with `now`, and `wall` is used only for timestamps. */
size_t builtin_alerts_evaluate(struct builtin_alerts *alerts, mono_ms now, struct wire_time wall,
                               const struct builtin_inputs *inputs, struct arena *arena,
                               struct alert_spec out[BUILTIN_ALERTS_MAX]);

/* Reports that the last alerts were not stored, so that the next evaluation returns them again. */
void builtin_alerts_retry(struct builtin_alerts *alerts);

/* Returns true if spec has exactly the labels of an enum builtin_kind and no more text than one
 * could have. Few such alerts exist and they are small, so the alert store admits them beyond its
 * limits, whether they come from this replica, a peer or the disk. May be called on any thread. */
bool builtin_alert_matches(const struct alert_spec *spec);

/* Returns true if a built-in alert has this alertname. May be called on any thread. */
bool builtin_alert_has_name(struct str name);

#endif
