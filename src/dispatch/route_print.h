/* Prints the routing tree in amtool's format. The functions append to a buffer and may be called on
 * any thread. */
#ifndef TOCSIN_DISPATCH_ROUTE_PRINT_H
#define TOCSIN_DISPATCH_ROUTE_PRINT_H

#include "base/buf.h"
#include "dispatch/route.h"

/* Writes the output of `config routes show`: a heading, the tree and an empty line. */
void route_print_tree(struct buf *out, const struct route_tree *tree);

/* Like route_print_tree(), but writes details[i] below the route with index i. Each text consists
 * of lines that end with a newline, and may be empty. */
void route_print_detailed_tree(struct buf *out, const struct route_tree *tree,
                               const struct str *details);

/* Writes the tree of `config routes test --tree`: a heading, the branches that lead to the routes
 * matching labels, and two empty lines. Only matching routes show their receiver. */
void route_print_match(struct buf *out, const struct route_tree *tree, struct labels labels);

/* Writes the receivers of the routes that match labels, in order, separated by commas and without a
 * newline. */
void route_print_receivers(struct buf *out, const struct route_tree *tree, struct labels labels);

#endif
