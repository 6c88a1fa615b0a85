/* Translates between the Rules, Targets, Metadata, Exemplars and Status gRPC APIs of Thanos and the
 * JSON of the Prometheus HTTP API. A request becomes the path of a GET below /api/v1/, and the
 * "data" member of the HTTP response becomes response messages.
 *
 * The functions do no I/O and may be called on any thread. Upstream: thanos pkg/rules/rulespb,
 * targets/targetspb, metadata/metadatapb, exemplars/exemplarspb, status/statuspb. */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H

#include "base/json/writer.h"
#include "longterm/storeapi/serve.h"
#include "model/labels.h"

enum metadata_api {
    METADATA_API_RULES,
    METADATA_API_TARGETS,
    METADATA_API_METADATA,
    METADATA_API_EXEMPLARS,
    METADATA_API_STATISTICS,
    METADATA_APIS
};
extern const struct str metadata_api_methods[METADATA_APIS]; /* "/thanos.Rules/Rules", ... */

/* Appends the HTTP path for a request, such as "rules?&type=alert". Fails with ERR_INVALID if the
 * message is malformed. */
MUST_CHECK bool metadata_api_path(enum metadata_api t, struct str message, struct buf *out,
                                  struct err *err);

/* Extracts the "data" member of an HTTP response. The result points into the arena or the body. An
 * error status fails with the server's message, and with ERR_INVALID if it is 400 or 422. */
MUST_CHECK bool metadata_api_data(struct arena *a, struct str body, int status, struct str *data,
                                  struct err *err);

/* Converts `data` to messages and sends them. The external labels are added to rules, targets and
 * series. Fails with ERR_CANCELLED if `send` returns false. */
MUST_CHECK bool metadata_api_send(enum metadata_api t, struct str data, struct labels external,
                                  store_send *send, void *arg, struct err *err);

/* These functions convert messages to JSON as the Thanos HTTP API presents it. The labels in
 * `without` are removed. For a group, the `rules` callback writes the elements of the rules array.
 */
void store_rule_write_json(struct json_writer *w, struct str rule, const struct str_list *without);
void store_group_write_json(struct json_writer *w, struct str group,
                            void (*rules)(void *arg, struct json_writer *w), void *arg);

/* Writes the alerts of a rule as elements of an open array. A recording rule has none. */
void store_alerts_write_json(struct json_writer *w, struct str rule);
void store_target_write_json(struct json_writer *w, struct str target, bool active,
                             const struct str_list *without);
void store_meta_write_json(struct json_writer *w, struct str meta);

/* Decodes a label set into the arena, sorted and without the labels in `without`, which may be
 * NULL. */
void metadata_api_labels(struct arena *a, struct str set, const struct str_list *without,
                         struct labels *out);

/* Decodes a Timestamp. ns is -1 if the nanoseconds are out of range. */
struct wire_time metadata_api_time(struct str timestamp);

#endif
