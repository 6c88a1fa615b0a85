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

static struct str copy_text(struct block *block, struct str s)
{
    block->bytes += s.n;
    if (!block->texts)
        return s;
    char *at = block->texts;
    if (s.n)
        memcpy(at, s.p, s.n);
    block->texts += s.n;
    return str_of(at, s.n);
}

static bool same_slice(struct str a, struct str b)
{
    return a.p == b.p && a.n == b.n;
}

/* Measures or copies one label set. `before` is the previous set, whose names may be shared, and
 * `copied` is its copy. */
static struct labels copy_labels(struct block *block, struct labels from, struct labels before,
                                 struct labels copied)
{
    struct label *items = block->labels;
    block->labels_count += from.n;
    if (block->texts)
        block->labels += from.n;

    for (size_t i = 0; i < from.n; i++) {
        bool shared = i < before.n && same_slice(from.v[i].name, before.v[i].name);
        struct str name = STR_EMPTY;
        if (!shared)
            name = copy_text(block, from.v[i].name);
        else if (block->texts)
            name = copied.v[i].name;
        struct str value = copy_text(block, from.v[i].value);
        if (block->texts)
            items[i] = (struct label){ name, value };
    }

    return (struct labels){ block->texts ? items : NULL, from.n };
}

/* Measures the group, or copies it if `copy` is not NULL. Both passes use this function, so their
 * sizes always agree. */
static void copy_group(struct block *block, const struct target_group *group,
                       struct target_group *copy, struct labels *targets)
{
    struct labels none = { 0 }, last = none;
    struct str source = copy_text(block, group->source);
    struct labels labels = copy_labels(block, group->labels, none, none);

    for (size_t i = 0; i < group->targets_count; i++) {
        last = copy_labels(block, group->targets[i], i ? group->targets[i - 1] : none, last);
        if (targets)
            targets[i] = last;
    }

    if (copy) {
        copy->source = source;
        copy->labels = labels;
        copy->targets = targets;
        copy->targets_count = group->targets_count;
    }
}

const struct target_group *target_group_new(const struct target_group *group)
{
    struct block measure = { 0 };
    copy_group(&measure, group, NULL, NULL);

    size_t targets_bytes = group->targets_count * sizeof(struct labels);
    size_t labels_bytes = measure.labels_count * sizeof(struct label);
    char *memory =
        mem_alloc(sizeof(struct target_group) + targets_bytes + labels_bytes + measure.bytes + 1);

    struct target_group *copy = (void *)memory;
    struct labels *targets = (void *)(copy + 1);
    struct block block = { .labels = (void *)((char *)targets + targets_bytes) };
    block.texts = (char *)block.labels + labels_bytes;

    copy_group(&block, group, copy, targets);
    refcount_init(&copy->refs);
    return copy;
}

/* ---- References ---- */

/* Returns the reference count, which is the only mutable part of a group. */
static struct refcount *refs_of(const struct target_group *group)
{
    return &((struct target_group *)discard_const(group))->refs;
}

const struct target_group *target_group_retain(const struct target_group *group)
{
    refcount_retain(refs_of(group));
    return group;
}

void target_group_release(const struct target_group *group)
{
    if (group && refcount_release(refs_of(group)))
        mem_free(discard_const(group));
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

struct target_set *target_set_new(const struct target_group *const *groups, size_t count)
{
    struct target_set *set = mem_alloc(sizeof *set + count * sizeof set->groups[0]);
    for (size_t i = 0; i < count; i++)
        set->groups[i] = target_group_retain(groups[i]);
    mem_sort(set->groups, count, sizeof set->groups[0], by_source);
    set->is_complete = false;
    set->groups_count = count;
    refcount_init(&set->refs);
    return set;
}

const struct target_set *target_set_retain(const struct target_set *set)
{
    refcount_retain(&((struct target_set *)discard_const(set))->refs);
    return set;
}

void target_set_release(const struct target_set *shared)
{
    struct target_set *set = discard_const(shared);
    if (!set || !refcount_release(&set->refs))
        return;
    for (size_t i = 0; i < set->groups_count; i++)
        target_group_release(set->groups[i]);
    mem_free(set);
}

size_t target_set_targets(const struct target_set *set)
{
    size_t count = 0;
    for (size_t i = 0; i < set->groups_count; i++)
        count += set->groups[i]->targets_count;
    return count;
}
