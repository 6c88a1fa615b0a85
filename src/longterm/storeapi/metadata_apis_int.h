/* Describes the messages of the metadata APIs as tables, which drive the conversion from JSON to
 * protobuf and back. */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H

#include "longterm/storeapi/metadata_apis.h"

enum schema_field_kind {
    TEXT,
    WHOLE,
    NUMBER,
    SECONDS, /* Seconds in JSON and milliseconds in the message. */
    TIME,    /* RFC 3339 in JSON and a Timestamp in the message. */
    LABELS,
    OWN_LABELS, /* Labels to which the external labels are added. */
    WORD,       /* An enum whose value is an index into `words`. */
    OBJECT,     /* An object or an array of objects. */
    RULES,      /* an array of rules of both types */
};
struct message_schema;
struct schema_field {
    const char *name;
    uint32_t number;
    enum schema_field_kind kind;
    const struct message_schema *type;
    const char *const *words;
    uint64_t otherwise; /* The value of an enum that is absent from the JSON. */
    bool is_optional;   /* The member is omitted from the JSON if the field is absent. */
};
struct message_schema {
    const struct schema_field *fields;
    size_t n;
};
extern const struct message_schema schema_rule_group, schema_alerting_rule, schema_recording_rule,
    schema_alert, schema_active_target, schema_dropped_target, schema_metadata;

#endif
