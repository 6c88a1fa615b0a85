/* Template functions for lists, dictionaries, JSON and Alertmanager's route labels.
 *
 * A route label is a template over the same data. It is rendered on first use, at most once per
 * rendering. Route labels may refer to each other, so the labels being rendered are kept on a
 * stack, and a label that is already on it indicates a cycle. */
#include "model/template/func_int.h"
#include "model/template/vm_int.h"

static struct tval boxed(const struct tval *v)
{
    return v->kind == TVAL_NONE ? tval_nil() : *v;
}

FUNC(make_list)
{
    struct tval *v = arena_alloc_array(c->arena, args_count + 1, sizeof *v);
    for (size_t i = 0; i < args_count; i++)
        v[i] = boxed(&args[i]);
    *out = tval_ref(&tval_list_class, v, args_count);
    return true;
}

FUNC(append_list)
{
    struct buf b;
    call_buf(c, &b);
    buf_append(&b, args[0].v.ref.p, args[0].v.ref.n * sizeof *args);
    for (size_t i = 1; i < args_count; i++) {
        struct tval v = boxed(&args[i]);
        buf_append(&b, &v, sizeof v);
    }
    return call_list_result(c, &b, &tval_list_class, out, err);
}

/* Inserts an entry in key order, or replaces the value of an existing key. */
static void dict_put(struct tval_entry *v, size_t *n, struct str key, struct tval value)
{
    size_t i = *n;
    while (i > 0 && str_cmp(v[i - 1].key, key) > 0)
        i--;
    if (i > 0 && str_eq(v[i - 1].key, key)) {
        v[i - 1].value = value;
        return;
    }

    memmove(&v[i + 1], &v[i], (*n - i) * sizeof *v);
    v[i] = (struct tval_entry){ key, value };
    (*n)++;
}

FUNC(make_dict)
{
    if (args_count % 2 != 0)
        return call_fail(err, "dict requires an even number of arguments");

    struct tval_entry *v = arena_alloc_array(c->arena, args_count / 2 + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < args_count; i += 2) {
        if (args[i].kind != TVAL_STR || args[i].class)
            return call_fail(err, "dict keys must be strings");
        dict_put(v, &n, args[i].v.s, boxed(&args[i + 1]));
    }

    *out = tval_ref(&tval_dict_class, v, n);
    return true;
}

FUNC(to_json)
{
    struct buf b;
    call_buf(c, &b);
    if (!tval_json(&args[0], &b, err)) {
        buf_deinit(&b);
        return false;
    }
    return call_result(c, &b, out, err);
}

/* ---- route labels ---- */

struct route_label_state {
    struct str *values; /* Indexed by label; p is NULL until it is rendered. */
    size_t *chain;      /* The labels being rendered, outermost first. */
    size_t chain_count;
};

static struct route_label_state *label_state(struct tval_call *c, size_t n)
{
    struct render_state *state = call_state(c);
    if (!state->route_labels) {
        struct route_label_state *s = ARENA_NEW(c->arena, struct route_label_state);
        s->values = arena_alloc_array(c->arena, n, sizeof *s->values);
        s->chain = arena_alloc_array(c->arena, n + 1, sizeof *s->chain);
        state->route_labels = s;
    }
    return state->route_labels;
}

static bool fail_cycle(const struct route_label_state *s, struct labels labels, size_t from,
                       size_t i, struct err *err)
{
    struct buf b = { .limit_bytes = 512 };
    for (size_t k = from; k < s->chain_count; k++) {
        buf_str(&b, labels.v[s->chain[k]].name);
        buf_c(&b, " -> ");
    }
    buf_str(&b, labels.v[i].name);

    call_fail(err, "route label cycle detected: %.*s", STR_ARG(buf_view(&b)));
    buf_deinit(&b);
    return false;
}

/* Returns the value of route label i, rendering it if necessary. Fails on a cycle. */
static bool render_label(struct tval_call *c, struct labels labels, size_t i, struct str *value,
                         struct err *err)
{
    struct route_label_state *s = label_state(c, labels.n);
    for (size_t k = 0; k < s->chain_count; k++)
        if (s->chain[k] == i)
            return fail_cycle(s, labels, k, i, err);

    if (!s->values[i].p) {
        struct buf b;
        call_buf(c, &b);
        s->chain[s->chain_count++] = i;
        bool ok = render_source(call_state(c), labels.v[i].value, &b, err);
        s->chain_count--;

        if (ok)
            s->values[i] = arena_str(c->arena, buf_view(&b));
        buf_deinit(&b);
        if (!ok)
            return false;
    }

    *value = s->values[i];
    return true;
}

FUNC(route_label)
{
    const struct template_hooks *h = call_hooks(c);
    *out = tval_str(STR_EMPTY);
    for (size_t i = 0; i < h->route_labels.n; i++) {
        if (!str_eq(h->route_labels.v[i].name, args[0].v.s))
            continue;
        if (!h->route_labels_rendered)
            return render_label(c, h->route_labels, i, &out->v.s, err);
        out->v.s = h->route_labels.v[i].value;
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
