/* Template functions that only Prometheus has: queries, access to their results, links and host
 * names. */
#include "template/func_int.h"

#include "base/url/ip.h"
#include "base/url/url.h"
#include "template/template.h"

#include <stdlib.h>

/* ---- samples ---- */

static void sample_labels(const void *self, struct tval *out)
{
    *out = tval_labels(((const struct template_sample *)self)->labels);
}

static void sample_value(const void *self, struct tval *out)
{
    *out = ((const struct template_sample *)self)->value;
}

static void vector_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    (void)key;
    *value = tval_ref(&template_sample_class, (const struct template_sample *)self->v.ref.p + i, 0);
}

static const struct tval_field sample_fields[] = {
    { STR_INIT("Labels"), STR_INIT("Labels"), sample_labels, 0 },
    { STR_INIT("Value"), STR_INIT("Value"), sample_value, 0 },
};
const struct tval_class template_sample_class = { .name = STR_INIT("*template.sample"),
                                                  .description = "a sample",
                                                  .kind = TVAL_STRUCT,
                                                  .pointer = true,
                                                  .fields = sample_fields,
                                                  .fields_count = ARRAY_LEN(sample_fields) };
const struct tval_class template_vector_class = { .name = STR_INIT("template.queryResult"),
                                                  .description = "a query result",
                                                  .kind = TVAL_LIST,
                                                  .stride = sizeof(struct template_sample),
                                                  .at = vector_at };

FUNC(query)
{
    const struct template_hooks *hooks = tval_call_hooks(call);
    if (!hooks->query)
        return tval_call_fail(err, "queries are not possible here");
    return hooks->query(hooks->arg, call, args[0].v.s, out, err);
}

FUNC(first)
{
    struct str ignored;
    if (args[0].v.ref.n == 0)
        return tval_call_fail(err, "first() called on vector with no elements");
    vector_at(&args[0], 0, &ignored, out);
    return true;
}

static const struct template_sample *sample_of(const struct tval *arg)
{
    return arg->v.ref.p;
}

FUNC(value)
{
    *out = sample_of(&args[0])->value;
    return true;
}

FUNC(label)
{
    *out = tval_str(labels_get(sample_of(&args[1])->labels, args[0].v.s));
    return true;
}

FUNC(strvalue)
{
    *out = tval_str(labels_get(sample_of(&args[0])->labels, STR("__value__")));
    return true;
}

/* Sorts samples by one label. A merge sort is used because it is stable and results may be large.
 */
static void sort_samples(struct template_sample *items, struct template_sample *scratch,
                         size_t count, struct str name)
{
    if (count < 2)
        return;

    size_t middle = count / 2, left = 0, right = middle, merged = 0;
    sort_samples(items, scratch, middle, name);
    sort_samples(items + middle, scratch, count - middle, name);

    while (left < middle && right < count) {
        if (str_cmp(labels_get(items[right].labels, name), labels_get(items[left].labels, name)) <
            0)
            scratch[merged++] = items[right++];
        else
            scratch[merged++] = items[left++];
    }
    while (left < middle)
        scratch[merged++] = items[left++];
    while (right < count)
        scratch[merged++] = items[right++];

    memcpy(items, scratch, count * sizeof *items);
}

FUNC(sort_by_label)
{
    size_t count = args[1].v.ref.n;
    /* The second half of the array is scratch space for the sort. */
    struct template_sample *items = arena_alloc_array(call->arena, 2 * count + 1, sizeof *items);
    if (count)
        memcpy(items, args[1].v.ref.p, count * sizeof *items);
    sort_samples(items, items + count, count, args[0].v.s);
    *out = tval_ref(&template_vector_class, items, count);
    return true;
}

static int entry_order(const void *a, const void *b)
{
    return str_cmp(((const struct tval_entry *)a)->key, ((const struct tval_entry *)b)->key);
}

FUNC(named_args)
{
    struct tval_entry *items = arena_alloc_array(call->arena, args_count + 1, sizeof *items);
    for (size_t i = 0; i < args_count; i++) {
        items[i].key = arena_printf(call->arena, "arg%zu", i);
        items[i].value = args[i].kind == TVAL_NONE ? tval_nil() : args[i];
    }
    /* A dictionary must be sorted by key, and "arg10" precedes "arg2". */
    qsort(items, args_count, sizeof *items, entry_order);
    *out = tval_ref(&tval_dict_class, items, args_count);
    return true;
}

/* ---- links ---- */

static bool link_to(struct tval_call *call, struct str expr, const char *tab, struct tval *out,
                    struct err *err)
{
    struct buf result;
    tval_call_buf(call, &result);
    buf_c(&result, "/graph?g0.expr=");
    http_query_escape(&result, expr);
    buf_c(&result, tab);
    return tval_call_result(call, &result, out, err);
}

FUNC(graph_link)
{
    return link_to(call, args[0].v.s, "&g0.tab=0", out, err);
}

FUNC(table_link)
{
    return link_to(call, args[0].v.s, "&g0.tab=1", out, err);
}

FUNC(path_prefix)
{
    *out = tval_str(tval_call_hooks(call)->path_prefix);
    return true;
}

FUNC(external_url)
{
    *out = tval_str(tval_call_hooks(call)->external_url);
    return true;
}

/* ---- hosts ---- */

FUNC(strip_port)
{
    struct str host, port;
    const char *reason;
    *out = tval_str(host_port_split(args[0].v.s, &host, &port, &reason) ? host : args[0].v.s);
    return true;
}

FUNC(strip_domain)
{
    struct str address = args[0].v.s, host, port;
    const char *reason;
    struct ip ip;
    struct buf result;

    if (!host_port_split(address, &host, &port, &reason)) {
        host = address;
        port = STR_EMPTY;
    }

    /* An IPv6 address can end in a zone with a dot, such as %eth0.100. */
    const size_t zone = str_find_byte(host, '%');
    const bool has_zone = zone != STR_NPOS && zone + 1 < host.n && str_find_byte(host, ':') < zone;
    if (ip_parse(has_zone ? str_sub(host, 0, zone) : host, &ip)) {
        *out = tval_str(address);
        return true;
    }

    size_t dot = str_find_byte(host, '.');
    if (dot != STR_NPOS)
        host = str_sub(host, 0, dot);

    tval_call_buf(call, &result);
    if (port.n > 0)
        host_port_join(&result, host, port);
    else
        buf_str(&result, host);
    return tval_call_result(call, &result, out, err);
}

const struct func func_table_prometheus[] = {
    { STR_INIT("args"), FUNC_PROMETHEUS, "a*", named_args, FUNC_PLAIN },
    { STR_INIT("externalURL"), FUNC_PROMETHEUS, "", external_url, FUNC_PLAIN },
    { STR_INIT("first"), FUNC_PROMETHEUS, "v", first, FUNC_PLAIN },
    { STR_INIT("graphLink"), FUNC_PROMETHEUS, "s", graph_link, FUNC_PLAIN },
    { STR_INIT("label"), FUNC_PROMETHEUS, "sm", label, FUNC_PLAIN },
    { STR_INIT("pathPrefix"), FUNC_PROMETHEUS, "", path_prefix, FUNC_PLAIN },
    { STR_INIT("query"), FUNC_PROMETHEUS, "s", query, FUNC_PLAIN },
    { STR_INIT("sortByLabel"), FUNC_PROMETHEUS, "sv", sort_by_label, FUNC_PLAIN },
    { STR_INIT("stripDomain"), FUNC_PROMETHEUS, "s", strip_domain, FUNC_PLAIN },
    { STR_INIT("stripPort"), FUNC_PROMETHEUS, "s", strip_port, FUNC_PLAIN },
    { STR_INIT("strvalue"), FUNC_PROMETHEUS, "m", strvalue, FUNC_PLAIN },
    { STR_INIT("tableLink"), FUNC_PROMETHEUS, "s", table_link, FUNC_PLAIN },
    { STR_INIT("value"), FUNC_PROMETHEUS, "m", value, FUNC_PLAIN },
    { .name = { 0 } },
};
