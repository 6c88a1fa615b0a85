/* gRPC's server reflection: tools such as grpcurl learn from it how to call Store, Info and Health. Pure. Thread: any.
 * Upstream: grpc/grpc-proto grpc/reflection/v1, protobuf's descriptor.proto. */
#ifndef TOCSIN_LONGTERM_STOREAPI_REFLECTION_H
#define TOCSIN_LONGTERM_STOREAPI_REFLECTION_H

#include "base/buf.h"

/* Appends the ServerReflectionResponse to a ServerReflectionRequest; to one that is not understood, an error_response. */
void store_reflect(struct str request, struct buf *out);

#endif
