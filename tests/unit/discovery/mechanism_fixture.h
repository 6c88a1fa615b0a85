/* A mechanism driven by hand: its configuration from YAML, its requests answered by the test, its targets as text. */
#ifndef TOCSIN_TESTS_UNIT_DISCOVERY_MECHANISM_FIXTURE_H
#define TOCSIN_TESTS_UNIT_DISCOVERY_MECHANISM_FIXTURE_H

#include "base/yaml/doc.h"
#include "discovery/mechanism.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

struct hand { /* one mechanism in a world without clock */
    struct arena arena;
    struct yaml_doc doc;
    struct memfs *files;
    struct mechanism_world world;
    struct mechanism *m;
    mono_ms now;
    struct buf text; /* of the last hand_targets() */
};

/* `config` is the element of the kind's list. */
static inline void hand_begin(struct hand *h, const struct discovery_kind *kind, const char *config)
{
    struct err err = { 0 };
    *h = (struct hand){ .now = { 1000 }, .files = memfs_new() };
    arena_init(&h->arena, ARENA_NO_LIMIT);
    struct binding b = { .arena = &h->arena };
    struct kind_config *c = arena_alloc(&h->arena, kind->bind.size);
    if (!yaml_parse(&h->doc, str_c(config), &err) ||
        !bind_document(&b, &kind->bind, h->doc.root, c, &err))
        fail_msg("%s: %s", config, err.text);
    if (kind->resolve)
        kind->resolve(c, STR("/"), &h->arena);
    h->world = (struct mechanism_world){ .fs = memfs_fs(h->files),
                                         .stats = discovery_stats_new(NULL),
                                         .seed = 1 };
    h->m = mechanism_new(kind, c, &h->world, STR("job"));
}

static inline struct mechanism *hand_enter(struct hand *h)
{
    h->m->now = h->now;
    h->m->wall = wire_time_from_ms(1700000000000 + h->now.ms);
    return h->m;
}

static inline void hand_start(struct hand *h)
{
    struct mechanism *m = hand_enter(h);
    m->type->start(m);
}

/* Time goes on to when it wants to be woken. */
static inline void hand_wake(struct hand *h)
{
    assert_true(h->m->wake.ms != MONO_NEVER.ms);
    h->now = h->m->wake;
    struct mechanism *m = hand_enter(h);
    m->wake = MONO_NEVER;
    m->type->wake(m);
}

/* What was dropped has landed. */
static inline void hand_land(struct hand *h)
{
    for (struct ask *a; (a = h->m->dropped) != NULL;) {
        h->m->dropped = a->next;
        ask_free(a);
    }
}

/* The oldest ask not taken yet, whose URL contains the text; it is taken. */
static inline struct ask *hand_take(struct hand *h, const char *part)
{
    struct ask **found = NULL;
    for (struct ask **at = &h->m->asks; *at; at = &(*at)->next)
        if (str_contains((*at)->url, str_c(part)))
            found = at;
    if (!found)
        fail_msg("nothing was asked with \"%s\" in it", part);
    struct ask *a = *found;
    *found = a->next;
    a->next = NULL;
    return a;
}

static inline void hand_answer(struct hand *h, struct ask *a, int status, const char *header,
                               const char *value, struct str body)
{
    struct http_header *headers = arena_alloc_array(&a->arena, 2, sizeof *headers);
    headers[0] = (struct http_header){ str_c(header), str_c(value) };
    headers[header ? 1 : 0] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    a->answer.arrived = status != 0;
    a->answer.status = status;
    a->answer.headers = headers;
    a->answer.headers_count = header ? 2 : 1;
    if (status)
        buf_str(&a->answer.body, body);
    else
        err_set(&a->answer.err, ERR_IO, "%.*s", STR_ARG(body));
    struct mechanism *m = hand_enter(h);
    m->type->answer(m, a);
}

/* Takes the ask and answers it with 200. */
static inline void hand_reply(struct hand *h, const char *part, const char *body)
{
    hand_answer(h, hand_take(h, part), 200, NULL, NULL, str_c(body));
}

static inline int hand_by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* All targets with all their labels, a line each, sorted: `{__address__="a:1", x="y"}`. */
static inline const char *hand_targets(struct hand *h)
{
    struct str lines[256];
    size_t n = 0;
    const struct target_group *g;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; (g = map_next(&h->m->groups, &i)) != NULL;)
        for (size_t k = 0; k < g->targets_count; k++) {
            struct labels own = g->targets[k];
            struct label *all = arena_alloc_array(&a, own.n + g->labels.n, sizeof *all);
            size_t count = 0;
            for (size_t l = 0; l < g->labels.n; l++)
                all[count++] = g->labels.v[l];
            for (size_t l = 0; l < own.n; l++)
                all[count++] = own.v[l];
            struct buf line = { 0 };
            labels_write(&line, labels_normalize(all, count));
            assert_true(n < ARRAY_LEN(lines));
            lines[n++] = arena_str(&a, buf_view(&line));
            buf_deinit(&line);
        }
    if (n)
        qsort(lines, n, sizeof lines[0], hand_by_text);
    buf_reset(&h->text);
    for (size_t i = 0; i < n; i++)
        buf_printf(&h->text, "%.*s\n", STR_ARG(lines[i]));
    buf_byte(&h->text, '\0');
    arena_deinit(&a);
    return h->text.p;
}

static inline void hand_end(struct hand *h)
{
    mechanism_stop(h->m);
    hand_land(h);
    mechanism_free(h->m);
    discovery_stats_free(h->world.stats);
    memfs_free(h->files);
    buf_deinit(&h->text);
    yaml_doc_deinit(&h->doc);
    arena_deinit(&h->arena);
}

#endif
