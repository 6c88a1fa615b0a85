/* The messages between the main process (the parent) and the metrics process (the child). Both run
 * the same executable image, so the protocol has no versions. Payloads are protobuf messages.
 *
 *   Startup     parent: START     child: LOADED if files were proposed, and READY after WAL replay
 *   Reload      parent: RELOAD    child: LOADED
 *   Shutdown    parent: STOP      child: DRAINED, and then it exits
 *
 * The parent does not trust the child, which parses input from scrape targets. The decoders
 * therefore accept any bytes. The functions are pure and may be called on any thread. */
#ifndef TOCSIN_SERVER_SUPERVISOR_PROTOCOL_H
#define TOCSIN_SERVER_SUPERVISOR_PROTOCOL_H

#include "base/arena.h"
#include "resource/memory_policy.h"
#include "server/runtime/alerting_link.h"

/* The largest message that the parent accepts. */
#define MESSAGE_BYTES_MAX ((size_t)32 << 20)

/* "files" is an encoded snapshot (file_snapshot.h). */
enum message_type {
    /* From the parent. */
    MESSAGE_START = 1,      /* See enum start_field. */
    MESSAGE_RELOAD,         /* files */
    MESSAGE_RELOAD_FAILED,  /* empty: the last load failed, for a new child's metrics and status */
    MESSAGE_ALERTING_FILES, /* files: the configuration that the parent runs, for backtests */
    MESSAGE_REPLICAS,       /* repeated 1 host of another replica */
    MESSAGE_MEMORY,         /* 1 the bytes that the parent uses, 2 the limit */
    MESSAGE_STOP,           /* empty */

    /* From the child. */
    MESSAGE_HEARTBEAT, /* The name of a thread that makes no progress, or empty. */
    MESSAGE_READY,     /* 1 files including rule files, 2 settle_ms (parent_link.h) */
    MESSAGE_LOADED,    /* 1 the error text, or 2 files including the rule files read so far */
    MESSAGE_ALERTS,    /* See protocol_alerts_begin(). */
    MESSAGE_GROUPS,    /* The ID of each configured rule group, as 8 little-endian bytes. */
    MESSAGE_RULES,     /* 1 hash, 2 count, 3 labels_hash: see alerting_link.set_rules */
    MESSAGE_STATUS,    /* See protocol_conditions_write(). */
    MESSAGE_READINESS, /* 1 is_copying, 2 invalid_files, 3 missing_files: see startup_state */
    MESSAGE_DRAINED,   /* empty: the child has sent its last alerts */

    /* In both directions. */
    MESSAGE_GOSSIP, /* 1 key, 2 bytes */
    MESSAGE_DEMAND, /* See protocol_demand_update(). */
};

/* The field numbers of the small messages. Each *_FIELDS is one more than the last number. */
enum { REPLICAS_FIELD_HOST = 1 };
enum { MEMORY_FIELD_BYTES = 1, MEMORY_FIELD_LIMIT, MEMORY_FIELDS };
enum { READY_FIELD_FILES = 1, READY_FIELD_SETTLE_MS, READY_FIELDS };
enum { LOADED_FIELD_ERROR = 1, LOADED_FIELD_FILES, LOADED_FIELDS };
enum { RULES_FIELD_HASH = 1, RULES_FIELD_COUNT, RULES_FIELD_LABELS_HASH, RULES_FIELDS };
enum {
    READINESS_FIELD_COPYING = 1,
    READINESS_FIELD_INVALID_FILES,
    READINESS_FIELD_MISSING_FILES,
    READINESS_FIELDS
};
enum { GOSSIP_FIELD_KEY = 1, GOSSIP_FIELD_BYTES, GOSSIP_FIELDS };

enum start_field {
    START_ACCEPTED = 1, /* files: the last configuration that a child accepted, if any */
    START_HAS_PROPOSED,
    START_PROPOSED, /* files: a newer configuration. If they are empty, the child reads the disk. */
    START_EXTERNAL_URL,
    START_LISTEN_ADDRESS, /* repeated */
    START_FIELDS
};

/* MESSAGE_ALERTS reports that one evaluation of a rule group produced these alerts. */
struct group_alerts {
    uint64_t group; /* See alerting_link.publish. */

    /* This is the last part of the evaluation, which is divided if it is slow or very large. */
    bool complete;
    struct alert_spec *alerts;
    size_t alerts_count;
    size_t invalid_count; /* The alerts that the decoder left out. */
};

/* Encode a MESSAGE_ALERTS: begin once, write each alert, and end if the evaluation is complete.
 * Times are truncated to milliseconds. */
void protocol_alerts_begin(struct buf *out, uint64_t group);
void protocol_alerts_write(struct buf *out, const struct alert_spec *alert);
void protocol_alerts_end(struct buf *out);

/* Decodes a MESSAGE_ALERTS. The result borrows from `message` and the arena.
 *
 * The alerts satisfy the API's validation, because peers and the journal could not decode them
 * otherwise. Invalid UTF-8 is replaced as in JSON encoding, since a template can split a character.
 * An alert without labels or with an impossible time is left out. */
struct group_alerts protocol_alerts_read(struct arena *a, struct str message);

/* A MESSAGE_STATUS holds all conditions of the child. The number of a field is its enum
 * builtin_kind plus 1, and `undecided` follows them. The reader replaces invalid UTF-8, and its
 * result borrows from `message` and the arena. */
void protocol_conditions_write(struct buf *out, const struct builtin_conditions *conditions);
struct builtin_conditions protocol_conditions_read(struct arena *a, struct str message);

/* Returns copies of the values of a repeated string field, in the arena. */
struct str_list protocol_strings_read(struct arena *a, struct str message, uint32_t field);

/* If the demand of this process differs from *reported, stores it there, appends a MESSAGE_DEMAND
 * to out and returns true. */
bool protocol_demand_update(struct memory_policy *memory, struct memory_demand *reported,
                            struct buf *out);

/* Decodes a MESSAGE_DEMAND. A missing field is 0. */
struct memory_demand protocol_demand_read(struct str payload);

#endif
