/* Looks up template functions and manages the memory of their results. The tables in func_*.c are
 * the only list of functions. */
#include "model/template/func_int.h"
#include "model/template/vm_int.h"

static const struct func *const tables[] = {
    func_table_go,   func_table_text,   func_table_data,
    func_table_time, func_table_number, func_table_prometheus,
};

const struct func *func_find(unsigned flavours, struct str name)
{
    for (size_t t = 0; t < ARRAY_LEN(tables); t++)
        for (const struct func *f = tables[t]; f->name.n; f++)
            if ((f->flavours & flavours) && str_eq(f->name, name))
                return f;
    return NULL;
}

void template_list_functions(enum template_flavour flavour,
                             void (*visit)(void *arg, struct str name), void *arg)
{
    for (size_t t = 0; t < ARRAY_LEN(tables); t++)
        for (const struct func *f = tables[t]; f->name.n; f++)
            if (f->flavours & (unsigned)flavour)
                visit(arg, f->name);
}

bool call_fail(struct err *err, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return false;
}

const struct template_run *call_run(const struct tval_call *c)
{
    return call_state(c)->run;
}

const struct template_hooks *call_hooks(const struct tval_call *c)
{
    return call_state(c)->hooks;
}

const struct zone *call_zone(const struct tval_call *c, struct str name)
{
    const struct template_hooks *h = call_hooks(c);
    return h->zone ? h->zone(h->arg, name) : NULL;
}

bool call_spend(struct tval_call *c, uint64_t more, struct err *err)
{
    struct render_state *state = call_state(c);
    uint64_t steps = state->steps - state->steps_reported;
    state->steps_reported = state->steps;
    return !state->hooks->spend || state->hooks->spend(state->hooks->arg, steps + more, err);
}

#define KEPT_BYTES_MIN 1024

/* Long results count as steps, so that a loop ends even if its results share memory. */
#define BYTES_PER_STEP 128

/* Copies a result into the arena, which frees nothing during a rendering. A loop such as `$s =
 * print $s .X` would need quadratic memory, so a long result shares the memory of a recent result
 * that it repeats or extends. */
static struct str store_result(struct tval_call *c, struct str s)
{
    if (s.n < KEPT_BYTES_MIN)
        return arena_str(c->arena, s);

    struct render_state *state = call_state(c);
    state->steps += s.n / BYTES_PER_STEP;

    /* Find a recent result with the same prefix and move it to the front. */
    struct kept *v = state->kept;
    size_t i = 0;
    while (i < KEPT_MAX && v[i].p && memcmp(v[i].p, s.p, v[i].n < s.n ? v[i].n : s.n) != 0)
        i++;
    struct kept k = i < KEPT_MAX ? v[i] : (struct kept){ 0 };
    memmove(v + 1, v, (i < KEPT_MAX ? i : i - 1) * sizeof *v);

    if (s.n > k.capacity) {
        size_t capacity = s.n + k.n;
        k = (struct kept){ arena_alloc(c->arena, capacity), 0, capacity };
    }
    if (s.n > k.n) {
        memcpy(k.p + k.n, s.p + k.n, s.n - k.n);
        k.n = s.n;
    }

    v[0] = k;
    return str_of(k.p, s.n);
}

/* Larger buffers are freed instead of being kept for reuse. */
#define SPARE_BYTES_MAX (64 * 1024)

void call_buf(struct tval_call *c, struct buf *b)
{
    struct render_state *state = call_state(c);
    struct buf *spare = state->spare->p ? &state->spare[0] : &state->spare[1];
    *b = *spare;
    *spare = (struct buf){ 0 };
    buf_reset(b);

    /* store_result() may allocate twice the size of the result. */
    b->limit_bytes = state->memory_bytes_max / 4;
}

void call_buf_end(struct tval_call *c, struct buf *b)
{
    struct buf *spare = call_state(c)->spare;
    if (spare->p)
        spare++;
    if (!spare->p && b->capacity <= SPARE_BYTES_MAX)
        *spare = *b;
    else
        buf_deinit(b);
}

bool call_result(struct tval_call *c, struct buf *b, struct tval *out, struct err *err)
{
    bool ok = !b->overflow;
    if (ok)
        *out = tval_str(store_result(c, buf_view(b)));
    else
        err_set(err, ERR_LIMIT, "the result is too large");
    call_buf_end(c, b);
    return ok;
}

bool call_list_result(struct tval_call *c, struct buf *b, const struct tval_class *class,
                      struct tval *out, struct err *err)
{
    if (!call_result(c, b, out, err))
        return false;
    *out = tval_ref(class, out->v.s.p, out->v.s.n / class->stride);
    return true;
}
