/* Implements gRPC server reflection, from which tools such as grpcurl learn how to call the
 * services. The function may be called on any thread. */
#ifndef TOCSIN_LONGTERM_STOREAPI_REFLECTION_H
#define TOCSIN_LONGTERM_STOREAPI_REFLECTION_H

#include "base/buf.h"

/* Appends the ServerReflectionResponse for a ServerReflectionRequest. An unsupported request gets
 * an error_response. */
void store_reflect(struct str request, struct buf *out);

#endif
