/* What all stores say beside series (longterm/storeapi/metadata_apis.h): rules, targets, metadata, exemplars; asked at once. One that fails is a warning.
 * Thread: any, which waits. Upstream: thanos pkg/rules/proxy.go, targets/proxy.go, metadata/proxy.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H
#define TOCSIN_LONGTERM_QUERIER_METADATA_APIS_IO_H

#include "longterm/querier/querier_io.h"
#include "longterm/storeapi/metadata_apis.h"

struct view_topic {
    struct str
        *v; /* what they answered: groups of rules, targets, metadata or exemplars, as messages */
    size_t n;
    struct str_list warnings;
    struct grpc_ask *asks; /* the bytes of v are theirs */
    size_t asks_count;
};
/* In the arena, until view_topic_end(). `message` is the request. */
void view_topic_ask(const struct view *v, struct arena *a, enum store_topic t, struct str message,
                    struct view_topic *out);
void view_topic_end(struct view_topic *t);

#endif
