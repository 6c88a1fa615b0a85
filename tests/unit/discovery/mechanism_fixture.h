/* A test fixture that drives one mechanism without I/O. It reads the configuration from YAML, lets
 * the test respond to requests, and prints the targets as text. */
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

struct sd_fixture { /* One mechanism with a simulated environment and clock. */
    struct arena arena;
    struct yaml_doc doc;
    struct memfs *files;
    struct mechanism_env env;
    struct mechanism *m;
    mono_ms now;
    struct buf text; /* Holds the result of the last sd_fixture_targets(). */
};

/* Initializes the fixture. `config` is one element of the provider's configuration list. */
static inline void sd_fixture_begin(struct sd_fixture *h, const struct discovery_kind *kind,
                                    const char *config)
{
    struct err err = { 0 };
    *h = (struct sd_fixture){ .now = { 1000 }, .files = memfs_new() };
    arena_init(&h->arena, ARENA_NO_LIMIT);
    struct binding b = { .arena = &h->arena };
    struct provider_config *c = arena_alloc(&h->arena, kind->bind.size);
    if (!yaml_parse(&h->doc, str_c(config), &err) ||
        !bind_document(&b, &kind->bind, h->doc.root, c, &err))
        fail_msg("%s: %s", config, err.text);
    if (kind->resolve)
        kind->resolve(c, STR("/"), &h->arena);
    h->env = (struct mechanism_env){ .fs = memfs_fs(h->files),
                                     .stats = discovery_stats_new(NULL),
                                     .seed = 1 };
    h->m = mechanism_new(kind, c, &h->env, STR("job"));
}

static inline struct mechanism *sd_fixture_enter(struct sd_fixture *h)
{
    h->m->now = h->now;
    h->m->wall = wire_time_from_ms(1700000000000 + h->now.ms);
    return h->m;
}

static inline void sd_fixture_start(struct sd_fixture *h)
{
    struct mechanism *m = sd_fixture_enter(h);
    m->type->start(m);
}

/* Advances the clock to the mechanism's wake-up time and wakes it. */
static inline void sd_fixture_wake(struct sd_fixture *h)
{
    assert_true(h->m->wake.ms != MONO_NEVER.ms);
    h->now = h->m->wake;
    struct mechanism *m = sd_fixture_enter(h);
    m->wake = MONO_NEVER;
    m->type->wake(m);
}

/* Frees the cancelled requests, as the I/O driver would. */
static inline void sd_fixture_free_cancelled(struct sd_fixture *h)
{
    for (struct sd_request *a; (a = h->m->dropped) != NULL;) {
        h->m->dropped = a->next;
        sd_request_free(a);
    }
}

/* Removes and returns the oldest queued request whose URL contains `part`. */
static inline struct sd_request *sd_fixture_pop_request(struct sd_fixture *h, const char *part)
{
    struct sd_request **found = NULL;
    for (struct sd_request **at = &h->m->requests; *at; at = &(*at)->next)
        if (str_contains((*at)->url, str_c(part)))
            found = at;
    if (!found)
        fail_msg("no request had \"%s\"", part);
    struct sd_request *a = *found;
    *found = a->next;
    a->next = NULL;
    return a;
}

static inline void sd_fixture_respond(struct sd_fixture *h, struct sd_request *a, int status,
                                      const char *header, const char *value, struct str body)
{
    struct http_header *headers = arena_alloc_array(&a->arena, 2, sizeof *headers);
    headers[0] = (struct http_header){ str_c(header), str_c(value) };
    headers[header ? 1 : 0] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    a->response.arrived = status != 0;
    a->response.status = status;
    a->response.headers = headers;
    a->response.headers_count = header ? 2 : 1;
    if (status)
        buf_str(&a->response.body, body);
    else
        err_set(&a->response.err, ERR_IO, "%.*s", STR_ARG(body));
    struct mechanism *m = sd_fixture_enter(h);
    m->type->on_response(m, a);
}

/* Responds to the matching request with status 200. */
static inline void sd_fixture_reply(struct sd_fixture *h, const char *part, const char *body)
{
    sd_fixture_respond(h, sd_fixture_pop_request(h, part), 200, NULL, NULL, str_c(body));
}

static inline int sd_fixture_by_text(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* Returns all targets with their labels, sorted, one per line: `{__address__="a:1", x="y"}`. */
static inline const char *sd_fixture_targets(struct sd_fixture *h)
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
        qsort(lines, n, sizeof lines[0], sd_fixture_by_text);
    buf_reset(&h->text);
    for (size_t i = 0; i < n; i++)
        buf_printf(&h->text, "%.*s\n", STR_ARG(lines[i]));
    buf_byte(&h->text, '\0');
    arena_deinit(&a);
    return h->text.p;
}

static inline void sd_fixture_end(struct sd_fixture *h)
{
    mechanism_stop(h->m);
    sd_fixture_free_cancelled(h);
    mechanism_free(h->m);
    discovery_stats_free(h->env.stats);
    memfs_free(h->files);
    buf_deinit(&h->text);
    yaml_doc_deinit(&h->doc);
    arena_deinit(&h->arena);
}

#endif
