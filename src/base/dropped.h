/* Counts the alerting state that a fixed limit discards, in tocsin_state_dropped_total. Limits that
 * ordinary use can reach, such as the memory limit, have metrics of their own. */
#ifndef TOCSIN_BASE_DROPPED_H
#define TOCSIN_BASE_DROPPED_H

enum dropped_state {
    DROPPED_ALERT_SOURCE,    /* The report of an alert with too many sources. */
    DROPPED_ALERT_ROUTE,     /* The shared state of an alert with too many routes. */
    DROPPED_ACKNOWLEDGEMENT, /* One of too many for the same alert. */
    DROPPED_NFLOG_ENTRY,     /* An entry, or a part of one, that is too large to encode. */
    DROPPED_JOURNAL_RECORD,  /* A change that the buffer of a failing disk has no room for. */
    DROPPED_HISTORY_BLOCK,   /* The oldest events of a full history. */
    DROPPED_HISTORY_EVENT,   /* An event that could not be stored, written or sent to a peer. */
    DROPPED_HISTORY_TEXTS,   /* The oldest texts of incidents, for lack of room or memory. */
    DROPPED_PEER,            /* An entry in a full table of peers. */
    DROPPED_PROCESS_MESSAGE, /* Alerts or gossip between the main and the metrics process. */
    DROPPED_STATES
};

/* Counts one item. May be called on any thread. */
void dropped_count(enum dropped_state kind);

#endif
