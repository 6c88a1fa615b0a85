/* Template functions for lists, dictionaries, JSON and Alertmanager's route labels.
 *
 * A route label is a template over the same data. It is rendered on first use, at most once per
 * rendering. Route labels may refer to each other, so the labels being rendered are kept on a
 * stack, and a label that is already on it indicates a cycle. */
#include "template/func_int.h"
#include "template/vm_int.h"

/* Returns the value as a list or dictionary stores it: a missing value becomes nil. */
static struct tval boxed(const struct tval *value)
{
    return value->kind == TVAL_NONE ? tval_nil() : *value;
}

FUNC(make_list)
{
    struct tval *items = arena_alloc_array(call->arena, args_count + 1, sizeof *items);
    for (size_t i = 0; i < args_count; i++)
        items[i] = boxed(&args[i]);
    *out = tval_ref(&tval_list_class, items, args_count);
    return true;
}

FUNC(append_list)
{
    struct buf result;
    tval_call_buf(call, &result);
    buf_append(&result, args[0].v.ref.p, args[0].v.ref.n * sizeof *args);
    for (size_t i = 1; i < args_count; i++) {
        struct tval item = boxed(&args[i]);
        buf_append(&result, &item, sizeof item);
    }
    return tval_call_list_result(call, &result, &tval_list_class, out, err);
}

/* Inserts an entry in key order, or replaces the value of an existing key. */
static void dict_put(struct tval_entry *items, size_t *count, struct str key, struct tval value)
{
    size_t i = *count;
    while (i > 0 && str_cmp(items[i - 1].key, key) > 0)
        i--;
    if (i > 0 && str_eq(items[i - 1].key, key)) {
        items[i - 1].value = value;
        return;
    }

    memmove(&items[i + 1], &items[i], (*count - i) * sizeof *items);
    items[i] = (struct tval_entry){ key, value };
    (*count)++;
}

FUNC(make_dict)
{
    if (args_count % 2 != 0)
        return tval_call_fail(err, "dict requires an even number of arguments");

    struct tval_entry *items = arena_alloc_array(call->arena, args_count / 2 + 1, sizeof *items);
    size_t count = 0;
    for (size_t i = 0; i < args_count; i += 2) {
        if (args[i].kind != TVAL_STR || args[i].class)
            return tval_call_fail(err, "dict keys must be strings");
        dict_put(items, &count, args[i].v.s, boxed(&args[i + 1]));
    }

    *out = tval_ref(&tval_dict_class, items, count);
    return true;
}

FUNC(to_json)
{
    struct buf result;
    tval_call_buf(call, &result);
    if (!tval_json(&args[0], &result, err)) {
        buf_deinit(&result);
        return false;
    }
    return tval_call_result(call, &result, out, err);
}

/* ---- route labels ---- */

struct route_label_state {
    struct str *values; /* Indexed by label; p is NULL until it is rendered. */
    size_t *chain;      /* The labels being rendered, outermost first. */
    size_t chain_count;
};

static struct route_label_state *label_state(struct tval_call *call, size_t count)
{
    struct render_state *render = tval_call_state(call);
    if (!render->route_labels) {
        struct route_label_state *state = ARENA_NEW(call->arena, struct route_label_state);
        state->values = arena_alloc_array(call->arena, count, sizeof *state->values);
        state->chain = arena_alloc_array(call->arena, count + 1, sizeof *state->chain);
        render->route_labels = state;
    }
    return render->route_labels;
}

static bool fail_cycle(const struct route_label_state *state, struct labels labels, size_t from,
                       size_t i, struct err *err)
{
    struct buf cycle = { .limit_bytes = 512 };
    for (size_t k = from; k < state->chain_count; k++) {
        buf_str(&cycle, labels.v[state->chain[k]].name);
        buf_c(&cycle, " -> ");
    }
    buf_str(&cycle, labels.v[i].name);

    tval_call_fail(err, "route label cycle detected: %.*s", STR_ARG(buf_view(&cycle)));
    buf_deinit(&cycle);
    return false;
}

/* Returns the value of route label i, rendering it if necessary. Fails on a cycle. */
static bool render_label(struct tval_call *call, struct labels labels, size_t i, struct str *value,
                         struct err *err)
{
    struct route_label_state *state = label_state(call, labels.n);
    for (size_t k = 0; k < state->chain_count; k++)
        if (state->chain[k] == i)
            return fail_cycle(state, labels, k, i, err);

    if (!state->values[i].p) {
        struct buf result;
        tval_call_buf(call, &result);
        state->chain[state->chain_count++] = i;
        bool ok = template_render_source(tval_call_state(call), labels.v[i].value, &result, err);
        state->chain_count--;

        if (ok)
            state->values[i] = arena_str(call->arena, buf_view(&result));
        buf_deinit(&result);
        if (!ok)
            return false;
    }

    *value = state->values[i];
    return true;
}

FUNC(route_label)
{
    const struct template_hooks *hooks = tval_call_hooks(call);
    *out = tval_str(STR_EMPTY);
    for (size_t i = 0; i < hooks->route_labels.n; i++) {
        if (!str_eq(hooks->route_labels.v[i].name, args[0].v.s))
            continue;
        if (!hooks->route_labels_rendered)
            return render_label(call, hooks->route_labels, i, &out->v.s, err);
        out->v.s = hooks->route_labels.v[i].value;
        break;
    }
    return true;
}

const struct func func_table_data[] = {
    { STR_INIT("append"), FUNC_ALERTMANAGER, "La*", append_list, FUNC_PLAIN },
    { STR_INIT("dict"), FUNC_ALERTMANAGER, "a*", make_dict, FUNC_PLAIN },
    { STR_INIT("list"), FUNC_ALERTMANAGER, "a*", make_list, FUNC_PLAIN },
    { STR_INIT("routeLabels"), FUNC_ALERTMANAGER, "s", route_label, FUNC_PLAIN },
    { STR_INIT("toJson"), FUNC_ALERTMANAGER, "a", to_json, FUNC_PLAIN },
    { .name = { 0 } },
};
