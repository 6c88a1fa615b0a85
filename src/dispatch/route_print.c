/* Draws the routing tree in the style of the treeprint library that amtool uses. A branch starts
 * with "├── ", or with "└── " if it is the last. Its children are indented by "│" and three spaces,
 * or by four spaces below the last branch. */
#include "dispatch/route_print.h"

#include "base/mem.h"

static const struct str LINK = STR_INIT("\xe2\x94\x82   "), GAP = STR_INIT("    ");
static const struct str MIDDLE = STR_INIT("\xe2\x94\x9c\xe2\x94\x80\xe2\x94\x80 ");
static const struct str LAST = STR_INIT("\xe2\x94\x94\xe2\x94\x80\xe2\x94\x80 ");

struct printer {
    struct buf *out;
    const struct route_tree *tree;
    const struct labels
        *labels;               /* Show only the paths to routes that match these; NULL shows all. */
    const struct str *details; /* By route index, or NULL. */
    struct buf indent;
};

/* Stores the children of the route that are drawn in out, which must have room for all children,
 * and returns their number. */
static size_t shown_children(const struct printer *printer, const struct route *route,
                             uint32_t *out)
{
    size_t n = 0;
    for (size_t i = 0; i < route->children_count; i++) {
        const struct route *child = route_tree_at(printer->tree, route->children[i]);
        ASSERT(child->parent == route);
        if (printer->labels && !matchers_match(&child->matchers, *printer->labels))
            continue;
        out[n++] = route->children[i];
        if (printer->labels && !child->continues)
            break;
    }
    return n;
}

static void print_line(const struct printer *printer, const struct route *route, bool last,
                       bool with_receiver)
{
    buf_str(printer->out, buf_view(&printer->indent));
    buf_str(printer->out, last ? LAST : MIDDLE);

    if (route->matchers.n)
        matchers_write(printer->out, &route->matchers);
    else
        buf_c(printer->out, "default-route");
    if (!printer->labels && route->continues)
        buf_c(printer->out, "  continue: true");
    if (with_receiver) {
        buf_c(printer->out, "  receiver: ");
        buf_str(printer->out, route->receiver);
    }
    buf_byte(printer->out, '\n');
}

static void print_branch(struct printer *printer, const struct route *route, bool last)
{
    uint32_t *children = mem_alloc_array(route->children_count, sizeof *children);
    size_t n = shown_children(printer, route, children);

    /* The whole tree shows every receiver. The paths for an alert show only those at their ends. */
    print_line(printer, route, last, !printer->labels || n == 0);

    size_t indent = printer->indent.n;
    buf_str(&printer->indent, last ? GAP : LINK);
    struct str details = printer->details ? printer->details[route->index] : STR_EMPTY, line;
    while (details.n && str_split(&details, '\n', &line)) {
        buf_str(printer->out, buf_view(&printer->indent));
        buf_str(printer->out, n > 0 ? LINK : GAP);
        buf_printf(printer->out, "%.*s\n", STR_ARG(line));
    }
    for (size_t i = 0; i < n; i++)
        print_branch(printer, route_tree_at(printer->tree, children[i]), i + 1 == n);
    buf_truncate(&printer->indent, indent);
    mem_free(children);
}

static void print(struct buf *out, const struct route_tree *tree, const char *title,
                  const struct labels *labels, const struct str *details)
{
    struct printer printer = { .out = out, .tree = tree, .labels = labels, .details = details };
    buf_c(out, title);
    buf_c(out, "\n.\n");
    print_branch(&printer, route_tree_at(tree, 0), /*last=*/true);
    buf_deinit(&printer.indent);
}

void route_print_tree(struct buf *out, const struct route_tree *tree)
{
    route_print_detailed_tree(out, tree, /*details=*/NULL);
}

void route_print_detailed_tree(struct buf *out, const struct route_tree *tree,
                               const struct str *details)
{
    print(out, tree, "Routing tree:", /*labels=*/NULL, details);
    buf_byte(out, '\n');
}

void route_print_match(struct buf *out, const struct route_tree *tree, struct labels labels)
{
    print(out, tree, "Matching routes:", &labels, /*details=*/NULL);
    buf_c(out, "\n\n");
}

void route_print_receivers(struct buf *out, const struct route_tree *tree, struct labels labels)
{
    uint32_t *v = mem_alloc_array(route_tree_count(tree), sizeof *v);
    size_t n = route_tree_match(tree, labels, v, route_tree_count(tree));
    for (size_t i = 0; i < n; i++) {
        if (i)
            buf_byte(out, ',');
        buf_str(out, route_tree_at(tree, v[i])->receiver);
    }
    mem_free(v);
}
