/* Builds a target group from the labels that a discovery provider reports. Collects labels in an
 * arena and normalizes them when the group is finished. Exceeding a limit only sets a flag, so
 * callers check for errors once, at the end. */
#include "discovery/group_builder.h"

#include "base/mem.h"
#include "base/utf8.h"

#include <stdarg.h>

void group_builder_init(struct group_builder *g, struct arena *a, struct str source)
{
    *g = (struct group_builder){ .arena = a, .source = source, .bytes = source.n };
    g->labels.group = g;
}

struct target_labels *group_builder_add_target(struct group_builder *g)
{
    ARENA_RESERVE(g->arena, g->targets, g->targets_capacity, g->targets_count + 1);
    if (g->targets_count == GROUP_BUILDER_TARGETS_MAX) {
        g->overflow = true;
        g->targets_count--;
    }

    struct target_labels *t = &g->targets[g->targets_count++];
    *t = (struct target_labels){ .group = g };
    return t;
}

const struct target_group *group_builder_finish(struct group_builder *g, struct err *err)
{
    if (g->overflow) {
        err_set(err, ERR_LIMIT, "%.*s: more than %u targets or %u MiB of labels",
                STR_ARG(g->source), GROUP_BUILDER_TARGETS_MAX, GROUP_BUILDER_BYTES_MAX >> 20);
        return NULL;
    }

    struct labels *targets = arena_alloc_array(g->arena, g->targets_count, sizeof *targets);
    for (size_t i = 0; i < g->targets_count; i++)
        targets[i] = labels_normalize(g->targets[i].v, g->targets[i].n);

    const struct target_group group = { .source = g->source,
                                        .labels = labels_normalize(g->labels.v, g->labels.n),
                                        .targets = targets,
                                        .targets_count = g->targets_count };
    return target_group_new(&group);
}

/* ---- Labels ---- */

#define LABELS_INITIAL 16

static void append_label(struct target_labels *l, struct str name, struct str value)
{
    struct group_builder *g = l->group;
    if (value.n == 0)
        return;

    g->bytes += name.n + value.n + sizeof(struct label);
    if (g->bytes > GROUP_BUILDER_BYTES_MAX) {
        g->overflow = true;
        return;
    }

    ARENA_RESERVE(g->arena, l->v, l->capacity, l->n < LABELS_INITIAL ? LABELS_INITIAL : l->n + 1);
    l->v[l->n++] = (struct label){ name, value };
}

void label_put(struct target_labels *l, const char *name, struct str value)
{
    append_label(l, str_c(name), value);
}

void label_putf(struct target_labels *l, const char *name, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    append_label(l, str_c(name), arena_vprintf(l->group->arena, fmt, ap));
    va_end(ap);
}

void label_put_i64(struct target_labels *l, const char *name, int64_t value)
{
    label_putf(l, name, "%lld", (long long)value);
}

void label_put_bool(struct target_labels *l, const char *name, bool value)
{
    append_label(l, str_c(name), value ? STR("true") : STR("false"));
}

void label_put_address(struct target_labels *l, struct str host, int64_t port)
{
    bool v6 = str_find_byte(host, ':') != STR_NPOS;
    label_putf(l, "__address__", v6 ? "[%.*s]:%lld" : "%.*s:%lld", STR_ARG(host), (long long)port);
}

void label_put_key(struct target_labels *l, const char *prefix, struct str key, struct str value)
{
    size_t prefix_bytes = strlen(prefix), n = prefix_bytes, bytes;
    char *name = arena_alloc(l->group->arena, prefix_bytes + key.n + 1);
    memcpy(name, prefix, prefix_bytes);

    for (size_t i = 0; i < key.n; i += bytes) {
        bytes = 1;
        if (ascii_is_alnum(key.p[i])) {
            name[n++] = key.p[i];
        } else {
            (void)utf8_decode(str_from(key, i), &bytes);
            name[n++] = '_';
        }
    }

    append_label(l, str_of(name, n), value);
}

void label_put_list(struct target_labels *l, const struct labels *all)
{
    for (size_t i = 0; i < all->n; i++)
        append_label(l, all->v[i].name, all->v[i].value);
}
