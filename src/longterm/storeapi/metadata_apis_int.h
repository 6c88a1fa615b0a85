/* Maps the fields of the generated message structs to JSON members. The tables drive the conversion
 * in both directions. */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H

#include "longterm/storeapi/metadata_apis.h"

enum schema_field_kind {
    TEXT,            /* ProtobufCBinaryData */
    INTEGER,         /* int64_t */
    NUMBER,          /* double */
    SECONDS,         /* int64_t milliseconds, which are seconds in JSON. */
    TIME,            /* A Timestamp, which is RFC 3339 in JSON. */
    LABELS,          /* A ZLabelSet. */
    EXTENDED_LABELS, /* A ZLabelSet to which the external labels are added. */
    WORD,            /* An enum whose value is an index into `words`. */
    OBJECT,          /* A message. */
    OBJECTS,         /* A repeated message. */
};

struct schema_field {
    const char *name; /* The name of the JSON member. */
    enum schema_field_kind kind;
    size_t offset;
    size_t count_offset;                    /* OBJECTS */
    const ProtobufCMessageDescriptor *type; /* OBJECT and OBJECTS */
    const char *const *words;
    int default_value; /* The value of an enum that is absent from the JSON. */
    bool is_optional;  /* The member is omitted from the JSON if the text is empty. */
};

struct message_schema {
    const ProtobufCMessageDescriptor *type;
    const struct schema_field *fields;
    size_t n;
};

/* Returns the table of a message type, which must have one. A Rule has none, because in JSON it is
 * the object of its recording or alerting rule with the additional member "type". */
const struct message_schema *metadata_api_schema(const ProtobufCMessageDescriptor *type);

#endif
