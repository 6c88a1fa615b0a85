/* Converts recorded events from JSON to the protobuf format of proto/events.proto. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_EVENT_PROTOBUF_H
#define TOCSIN_SERVER_ALERTMANAGER_EVENT_PROTOBUF_H

#include "base/buf.h"
#include "base/err.h"

/* Appends the Event message for the JSON of one event, as notify/pipeline/events.h writes it. Fails
 * with ERR_INVALID if the JSON does not fit the schema, and out then has an incomplete message. May
 * be called on any thread. */
MUST_CHECK bool event_to_protobuf(struct str json, struct buf *out, struct err *err);

#endif
