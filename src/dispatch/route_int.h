/* Internal layout of the compiled routing tree, which route.c builds and route_match.c traverses.
 */
#ifndef TOCSIN_DISPATCH_ROUTE_INT_H
#define TOCSIN_DISPATCH_ROUTE_INT_H

#include "base/map.h"
#include "base/refcount.h"
#include "dispatch/route.h"

/* Index entry for a child, keyed by a value or a prefix that one of its matchers requires. */
struct child_ref {
    uint64_t hash;  /* Hash of the label name and the value or prefix. */
    uint32_t child; /* Index of the child route. */
};

struct child_name {
    struct str name;
    uint64_t prefix_lengths; /* Bit n is set if a prefix of n bytes is indexed for the name. */
};

/* Locates the children of a route that can match. A child appears in `refs` once for each index key
 * of one of its matchers (matcher_keys_of()), and `refs` is sorted by (hash, child). The others are
 * in `plain`, in order. `names` lists the label names that occur in refs. If there are few
 * children, all are in `plain`. */
struct child_index {
    const struct child_name *names;
    size_t names_count;
    const struct child_ref *refs;
    size_t refs_count;
    const uint32_t *plain;
    size_t plain_count;
};
struct route_node {
    struct route route; /* Must be the first member. */
    struct child_index index;
};

struct route_tree {
    struct refcount refs;
    struct arena arena;
    struct route_node *v;
    size_t n;
    struct route **derived; /* In the arena. derived[i] has the index n + i. */
    size_t derived_count, derived_capacity;
    struct map pages; /* Maps the name of a receiver to the route for its pages. */
};

uint64_t route_child_hash(struct str name, struct str value);

#endif
