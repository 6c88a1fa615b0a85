/* What StoreAPI's neighbours say in messages and Prometheus's HTTP API in JSON: rules, targets, metadata, exemplars, statistics of the store.
 * A question becomes the path of a GET below /api/v1/, and the member "data" of what that answers becomes messages.
 *
 * Pure. Thread: any. Upstream: thanos pkg/rules/rulespb, targets/targetspb, metadata/metadatapb, exemplars/exemplarspb, status/statuspb. */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H

#include "base/json/writer.h"
#include "longterm/storeapi/serve.h"
#include "model/labels.h"

enum store_topic {
    TOPIC_RULES,
    TOPIC_TARGETS,
    TOPIC_METADATA,
    TOPIC_EXEMPLARS,
    TOPIC_STATISTICS,
    STORE_TOPICS
};
extern const struct str store_topic_methods[STORE_TOPICS]; /* "/thanos.Rules/Rules", ... */

/* "rules?&type=alert", appended. ERR_INVALID: the message is damaged. */
MUST_CHECK bool store_topic_path(enum store_topic t, struct str message, struct buf *out,
                                 struct err *err);
/* The member "data" of what the API answered, in the arena or the body. An answer that is an error is one, in its words: ERR_INVALID where the question
 * was found bad. */
MUST_CHECK bool store_topic_data(struct arena *a, struct str body, int status, struct str *data,
                                 struct err *err);
/* Sends the answer's messages. Labels of rules, targets and series get the external ones. ERR_CANCELLED: nobody wants them any more. */
MUST_CHECK bool store_topic_send(enum store_topic t, struct str data, struct labels external,
                                 store_send *send, void *arg, struct err *err);

/* The way back, as Thanos's API shows it. Labels of the rule lose those of `without`. The group's `rules` are written by the caller. */
void store_rule_write_json(struct json_writer *w, struct str rule, const struct str_list *without);
void store_group_write_json(struct json_writer *w, struct str group,
                            void (*rules)(void *arg, struct json_writer *w), void *arg);
/* The alerts of a rule, each an element of the caller's array; none if it records. */
void store_alerts_write_json(struct json_writer *w, struct str rule);
void store_target_write_json(struct json_writer *w, struct str target, bool active,
                             const struct str_list *without);
void store_meta_write_json(struct json_writer *w, struct str meta);
/* A field that is a set of labels, sorted, in the arena. */
void store_topic_labels(struct arena *a, struct str set, const struct str_list *without,
                        struct labels *out);
struct wire_time store_topic_time(
    struct str timestamp); /* a field that is one; ns is -1 if they are out of range */

#endif
