/* Translates between the Rules, Targets, Metadata, Exemplars and Status gRPC APIs of Thanos and the
 * JSON of the Prometheus HTTP API. A request becomes the path of a GET below /api/v1/, and the
 * "data" member of the HTTP response becomes response messages.
 *
 * The functions do no I/O and may be called on any thread. The messages are defined in
 * proto/metadata_apis.proto. */
#ifndef TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H
#define TOCSIN_LONGTERM_STOREAPI_METADATA_APIS_H

#include "base/json/writer.h"
#include "longterm/storeapi/proto.h"
#include "longterm/storeapi/proto/metadata_apis.pb-c.h"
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
MUST_CHECK bool metadata_api_path(enum metadata_api api, struct str message, struct buf *out,
                                  struct err *err);

/* Extracts the "data" member of an HTTP response. The result points into the arena or the body. An
 * error status fails with the server's message, and with ERR_INVALID if it is 400 or 422. */
MUST_CHECK bool metadata_api_data(struct arena *arena, struct str body, int status,
                                  struct str *data, struct err *err);

/* Converts `data` to messages and sends them. The external labels are added to rules, targets and
 * series. Fails with ERR_CANCELLED if `send` returns false. */
MUST_CHECK bool metadata_api_send(enum metadata_api api, struct str data, struct labels external,
                                  store_send *send, void *arg, struct err *err);

/* Decodes one response message of any API except METADATA_API_STATISTICS into the arena. If it has
 * a result, sets *result to the RuleGroup, TargetDiscovery, MetricMetadata or ExemplarData, and
 * otherwise to NULL. *warning is empty unless it has a warning. Fails as proto_decode() does. */
MUST_CHECK bool metadata_api_response_read(struct arena *arena, enum metadata_api api,
                                           struct str message, ProtobufCMessage **result,
                                           struct str *warning, struct err *err);

/* Writes a RuleGroup, Rule, Alert, ActiveTarget, DroppedTarget or Meta as a JSON object, as the
 * Thanos HTTP API presents it. The labels in `without`, which may be NULL, are removed from rules
 * and targets. */
void metadata_api_write_json(struct json_writer *writer, const ProtobufCMessage *message,
                             const struct str_list *without);

#endif
