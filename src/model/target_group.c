/* Reference-counted target groups and sets.
 *
 * A group is one allocation: the struct, its label arrays, and then the strings. Label names repeat
 * between targets, so a name is stored once if it is the same slice as the name at that position in
 * the previous target. */
#include "model/target_group.h"

#include "base/mem.h"

#include <string.h>

/* ---- One block ---- */

struct block {
    struct label *labels; /* The next free label. */
    char *texts;          /* The next free byte, or NULL while measuring. */
    size_t labels_count, bytes;
};

static struct str copy_text(struct block *b, struct str s)
{
    b->bytes += s.n;
    if (!b->texts)
        return s;
    char *at = b->texts;
    if (s.n)
        memcpy(at, s.p, s.n);
    b->texts += s.n;
    return str_of(at, s.n);
}

static bool same_slice(struct str a, struct str b)
{
    return a.p == b.p && a.n == b.n;
}

/* Measures or copies one label set. `before` is the previous set, whose names may be shared, and
 * `copied` is its copy. */
static struct labels copy_labels(struct block *b, struct labels from, struct labels before,
                                 struct labels copied)
{
    struct label *v = b->labels;
    b->labels_count += from.n;
    if (b->texts)
        b->labels += from.n;

    for (size_t i = 0; i < from.n; i++) {
        bool shared = i < before.n && same_slice(from.v[i].name, before.v[i].name);
        struct str name = !shared    ? copy_text(b, from.v[i].name)
                          : b->texts ? copied.v[i].name
                                     : STR_EMPTY;
        struct str value = copy_text(b, from.v[i].value);
        if (b->texts)
            v[i] = (struct label){ name, value };
    }

    return (struct labels){ b->texts ? v : NULL, from.n };
}

/* Measures the group, or copies it if `copy` is not NULL. Both passes use this function, so their
 * sizes always agree. */
static void copy_group(struct block *b, const struct target_group *g, struct target_group *copy,
                       struct labels *targets)
{
    struct labels none = { 0 }, last = none;
    struct str source = copy_text(b, g->source);
    struct labels labels = copy_labels(b, g->labels, none, none);

    for (size_t i = 0; i < g->targets_count; i++) {
        last = copy_labels(b, g->targets[i], i ? g->targets[i - 1] : none, last);
        if (targets)
            targets[i] = last;
    }

    if (copy) {
        copy->source = source;
        copy->labels = labels;
        copy->targets = targets;
        copy->targets_count = g->targets_count;
    }
}

const struct target_group *target_group_new(const struct target_group *g)
{
    struct block measure = { 0 };
    copy_group(&measure, g, NULL, NULL);

    size_t targets_bytes = g->targets_count * sizeof(struct labels),
           labels_bytes = measure.labels_count * sizeof(struct label);
    char *memory =
        mem_alloc(sizeof(struct target_group) + targets_bytes + labels_bytes + measure.bytes + 1);

    struct target_group *copy = (void *)memory;
    struct labels *targets = (void *)(copy + 1);
    struct block b = { .labels = (void *)((char *)targets + targets_bytes) };
    b.texts = (char *)b.labels + labels_bytes;

    copy_group(&b, g, copy, targets);
    atomic_init(&copy->refs, 1);
    return copy;
}

/* ---- References ---- */

static atomic_uint *refs_of(const struct target_group *g)
{
    return &((struct target_group *)(uintptr_t)g)->refs;
}

const struct target_group *target_group_retain(const struct target_group *g)
{
    atomic_fetch_add_explicit(refs_of(g), 1, memory_order_relaxed);
    return g;
}

void target_group_release(const struct target_group *g)
{
    if (g && atomic_fetch_sub_explicit(refs_of(g), 1, memory_order_acq_rel) == 1)
        mem_free((void *)(uintptr_t)g);
}

bool target_group_eq(const struct target_group *a, const struct target_group *b)
{
    if (a == b)
        return true;
    bool eq = a->targets_count == b->targets_count && str_eq(a->source, b->source) &&
              labels_eq(a->labels, b->labels);
    for (size_t i = 0; eq && i < a->targets_count; i++)
        eq = labels_eq(a->targets[i], b->targets[i]);
    return eq;
}

/* ---- Sets ---- */

static int by_source(const void *a, const void *b)
{
    return str_cmp((*(const struct target_group *const *)a)->source,
                   (*(const struct target_group *const *)b)->source);
}

const struct target_set *target_set_new(const struct target_group *const *groups, size_t n)
{
    struct target_set *s = mem_alloc(sizeof *s + n * sizeof s->groups[0]);
    for (size_t i = 0; i < n; i++)
        s->groups[i] = target_group_retain(groups[i]);
    mem_sort(s->groups, n, sizeof s->groups[0], by_source);
    s->groups_count = n;
    atomic_init(&s->refs, 1);
    return s;
}

const struct target_set *target_set_retain(const struct target_set *s)
{
    atomic_fetch_add_explicit(&((struct target_set *)(uintptr_t)s)->refs, 1, memory_order_relaxed);
    return s;
}

void target_set_release(const struct target_set *shared)
{
    struct target_set *s = (struct target_set *)(uintptr_t)shared;
    if (!s || atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) != 1)
        return;
    for (size_t i = 0; i < s->groups_count; i++)
        target_group_release(s->groups[i]);
    mem_free(s);
}

size_t target_set_targets(const struct target_set *s)
{
    size_t n = 0;
    for (size_t i = 0; i < s->groups_count; i++)
        n += s->groups[i]->targets_count;
    return n;
}
