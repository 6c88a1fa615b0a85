/* Lists the selectors that a query needed and that selected no series.
 *
 * Each selector of the planned tree records whether it found a sample, so the list costs no further
 * reads. An empty selection is left out if the expression provides for it:
 *
 * - below absent() and absent_over_time();
 * - on the right side of `unless`, and on a side that a fill modifier replaces;
 * - on one side of `or`, as long as the other side has all its series;
 * - for ALERTS and ALERTS_FOR_STATE, which exist only while an alert is active.
 *
 * A selector is listed as it was read, which includes the matchers that narrow.c has added. */
#include "promql/eval_int.h"

struct listing {
    struct arena *arena;
    struct str selectors[PROMQL_EMPTY_SELECTORS_MAX];
    size_t count;
};

/* Lists an instant or range selector if it was empty, and returns whether it was. */
static bool list_selector(struct listing *listing, const struct promql_node *node)
{
    const struct promql_selector *selector =
        node->kind == NODE_MATRIX ? &node->u.matrix.selector->u.selector : &node->u.selector;
    if (selector->selection->outcome != SELECTION_EMPTY || str_eq(selector->name, STR("ALERTS")) ||
        str_eq(selector->name, STR("ALERTS_FOR_STATE")))
        return false;
    if (listing->count == PROMQL_EMPTY_SELECTORS_MAX)
        return true;

    struct buf text = { 0 };
    promql_print(&text, node);
    if (!str_among(listing->selectors, listing->count, buf_view(&text)))
        listing->selectors[listing->count++] = arena_str(listing->arena, buf_view(&text));
    buf_deinit(&text);
    return true;
}

/* Lists the empty selectors that the node needs, and returns whether there are any. */
static bool list_needed(struct listing *listing, const struct promql_node *node)
{
    static const char *const absence_tests[] = { "absent", "absent_over_time", NULL };
    if (node->shared && node->shared->evaluated)
        node = node->shared->evaluated;

    if (node->kind == NODE_SELECTOR || node->kind == NODE_MATRIX)
        return list_selector(listing, node);
    if (node->kind == NODE_CALL && str_is_one_of(str_c(node->u.call.fn->name), absence_tests))
        return false;

    if (node->kind == NODE_BINARY) {
        const enum promql_op op = node->u.binary.op;
        const struct promql_matching *matching = &node->u.binary.matching;
        const bool left_is_optional = op == OP_OR || matching->fill_left;
        const bool right_is_optional = op == OP_OR || op == OP_UNLESS || matching->fill_right;

        if (left_is_optional && right_is_optional) {
            const size_t count_before = listing->count;
            if (list_needed(listing, node->u.binary.lhs) &&
                list_needed(listing, node->u.binary.rhs))
                return true;
            listing->count = count_before;
            return false;
        }
        if (left_is_optional)
            return list_needed(listing, node->u.binary.rhs);
        if (right_is_optional)
            return list_needed(listing, node->u.binary.lhs);
    }

    bool any = false;
    for (size_t i = 0; promql_child(node, i); i++)
        any |= list_needed(listing, promql_child(node, i));
    return any;
}

struct str_list selector_list_empty(struct arena *arena, const struct promql_node *root)
{
    struct listing listing = { .arena = arena };
    if (!list_needed(&listing, root))
        return (struct str_list){ 0 };

    struct str *selectors = arena_alloc_array(arena, listing.count, sizeof *selectors);
    memcpy(selectors, listing.selectors, listing.count * sizeof *selectors);
    return (struct str_list){ selectors, listing.count };
}
