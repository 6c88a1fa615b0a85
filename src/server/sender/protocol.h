/* The messages between the main process and a sender. Both run the same executable image, so the
 * protocol has no versions. Payloads are protobuf messages.
 *
 * The main process does not trust a sender, which parses the replies of receivers. The readers of
 * IDs, progress, results and reports therefore accept any bytes. The functions are pure and may be
 * called on any thread. Writers append to `out`. */
#ifndef TOCSIN_SERVER_SENDER_PROTOCOL_H
#define TOCSIN_SERVER_SENDER_PROTOCOL_H

#include "base/map.h"
#include "notify/pipeline/pipeline.h"
#include "notify/test_report.h"
#include "server/sender/scheduler.h"

/* The largest messages to and from a sender. */
#define SENDER_REQUEST_BYTES_MAX  ((size_t)UINT32_MAX)
#define SENDER_RESPONSE_BYTES_MAX ((size_t)16 << 20)

/* A sender keeps this many configurations, because a flush can outlast a reload. A new one replaces
 * the one whose ID leaves the same remainder. */
#define SENDER_CONFIGS 2

enum sender_message {
    /* From the main process. */
    SENDER_CONFIG = 1, /* struct sender_config */
    SENDER_ALERT,      /* An alert that the following attempts refer to. */
    SENDER_FORGET,     /* The ID of an alert to which no further attempt refers. */
    SENDER_ATTEMPT,    /* struct sender_request */
    SENDER_CANCEL,     /* An ID; see notify_io_cancel(). */
    SENDER_WITHDRAW,   /* An ID; see notify_io_withdraw(). */
    SENDER_PING,       /* Empty unless memory is short. The response is SENDER_METRICS. */
    SENDER_STOP,       /* Empty. The sender exits. */

    /* From a sender. */
    SENDER_METRICS, /* Its metrics in the text format. This is also its first message. */
    /* Empty. It loads a configuration, which may be slow, until its next message. */
    SENDER_LOADING,
    SENDER_PROGRESS, /* struct sender_progress */
    SENDER_RESULT,   /* struct notify_result, or struct test_report for a test */
};

/* Every message about an attempt has its ID. The reader returns 0 if it is missing. */
void sender_id_write(struct buf *out, uint64_t id);
uint64_t sender_id_read(struct str message);

struct sender_config {
    uint64_t id;      /* Counts the configurations of the server from 1. */
    struct str files; /* An encoded snapshot (server/child/file_snapshot.h). */
};

/* The result of the reader borrows from `message`. */
void sender_config_write(struct buf *out, struct sender_config config);
struct sender_config sender_config_read(struct str message);

/* All integrations of a group notify the same alerts, so a sender gets each alert once. Its ID is
 * its address in the main process. The caller of the reader must release the result. */
void sender_alert_write(struct buf *out, struct arena *scratch, const struct alert *alert);
struct alert *sender_alert_read(struct alert_schema_table *schemas, struct arena *scratch,
                                struct str message);

enum sender_purpose { SENDER_NOTIFICATION, SENDER_TEST, SENDER_PREVIEW };

/* A struct notify_attempt with indexes in place of the pointers into its configuration. */
struct sender_request {
    uint64_t id, config_id;
    size_t receiver, integration;
    mono_ms deadline;
    uint32_t number;
    struct notify_recipients recipients;
    enum sender_purpose purpose;
    struct notification *notification;
    size_t passed_count; /* The writer includes only this many of its alerts. */
};

/* `alerts` maps the IDs of all alerts of the request to their values. The caller of the reader must
 * release the notification. */
void sender_request_write(struct buf *out, const struct sender_request *request);
struct sender_request sender_request_read(struct str message, const struct map64 *alerts);

struct sender_progress {
    enum task_stage stage;
    uint32_t cpu_us; /* The CPU time that the attempt has used since its last report. */
};
void sender_progress_write(struct buf *out, uint64_t id, struct sender_progress progress);
struct sender_progress sender_progress_read(struct str message);

/* *result borrows from `message` and the arena. The reader returns false if a value is invalid. */
void sender_result_write(struct buf *out, const struct notify_result *result);
MUST_CHECK bool sender_result_read(struct arena *arena, struct str message,
                                   struct notify_result *result);

/* The reader sets the results of *report to copies in its arena. It returns false and changes
 * nothing if the message is invalid. */
void sender_report_write(struct buf *out, uint64_t id, const struct test_report *report);
MUST_CHECK bool sender_report_read(struct str message, struct test_report *report);

#endif
