/* Messages of StoreAPI's neighbours as tables, for both ways: from JSON (metadata_apis.c) and back (topics_json.c). */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_INT_H

#include "longterm/storeapi/metadata_apis.h"

enum topic_kind {
    TEXT,
    WHOLE,
    NUMBER,
    SECONDS, /* to ms */
    TIME,    /* RFC 3339 to a Timestamp */
    LABELS,
    OWN_LABELS, /* with the external ones */
    WORD,       /* its place among `words` */
    OBJECT,     /* or an array of them */
    RULES,      /* an array of rules of both types */
};
struct topic_message;
struct topic_field {
    const char *name;
    uint32_t number;
    enum topic_kind kind;
    const struct topic_message *type;
    const char *const *words;
    uint64_t otherwise; /* of a WORD: what JSON without it means */
    bool is_optional;   /* in JSON not there if it is empty */
};
struct topic_message {
    const struct topic_field *fields;
    size_t n;
};
extern const struct topic_message topic_group, topic_alert, topic_recording, topic_instance,
    topic_active, topic_dropped, topic_meta;

#endif
