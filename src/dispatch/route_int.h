/* Internal layout of the compiled routing tree, which route.c builds and route_match.c traverses.
 */
#ifndef TOCSIN_DISPATCH_ROUTE_INT_H
#define TOCSIN_DISPATCH_ROUTE_INT_H

#include "dispatch/route.h"

/* Index entry for a child, keyed by one of its equality matchers. */
struct child_ref {
    uint64_t hash;  /* Hash of the label name and value. */
    uint32_t child; /* Index of the child route. */
};

/* Locates the children of a route that can match. A child with an equality matcher on a non-empty
 * value appears once in `refs`, which is sorted by (hash, child). The others are in `plain`, in
 * order. `names` lists the label names that occur in refs. If there are few children, all are in
 * `plain`. */
struct child_index {
    const struct str *names;
    size_t names_count;
    const struct child_ref *refs;
    size_t refs_count;
    const uint32_t *plain;
    size_t plain_count;
};
struct route_node {
    struct route route; /* Must be the first member. */
    struct child_index index;
    const uint32_t *regexes; /* Per matcher, the number of its regex or NO_REGEX. */
};
#define NO_REGEX UINT32_MAX

struct route_tree {
    atomic_uint refs;
    struct arena arena;
    struct route_node *v;
    size_t n;
    size_t regexes_count; /* Number of distinct regexes. */
};

uint64_t route_child_hash(struct str name, struct str value);

#endif
