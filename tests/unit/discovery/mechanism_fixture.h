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
    struct mechanism *mechanism;
    mono_ms now;
    struct buf text; /* Holds the result of the last sd_fixture_targets(). */
};

/* Initializes the fixture. `config` is one element of the provider's configuration list. */
static inline void sd_fixture_begin(struct sd_fixture *fixture, const struct discovery_kind *kind,
                                    const char *config)
{
    struct err err = { 0 };
    *fixture = (struct sd_fixture){ .now = { 1000 }, .files = memfs_new() };
    arena_init(&fixture->arena, ARENA_NO_LIMIT);
    struct binding binding = { .arena = &fixture->arena };
    struct provider_config *c = arena_alloc(&fixture->arena, kind->bind.size);
    if (!yaml_parse(&fixture->doc, str_c(config), &err) ||
        !bind_document(&binding, &kind->bind, fixture->doc.root, c, &err))
        fail_msg("%s: %s", config, err.text);
    if (kind->resolve)
        kind->resolve(c, STR("/"), &fixture->arena);
    fixture->env = (struct mechanism_env){ .fs = memfs_fs(fixture->files),
                                           .stats = discovery_stats_new(/*registry=*/NULL),
                                           .seed = 1 };
    fixture->mechanism = mechanism_new(kind, c, &fixture->env, STR("job"));
}

/* Sets the mechanism's clocks before an event, and returns the mechanism. */
static inline struct mechanism *sd_fixture_enter(struct sd_fixture *fixture)
{
    fixture->mechanism->now = fixture->now;
    fixture->mechanism->wall = wire_time_from_ms(1700000000000 + fixture->now.ms);
    return fixture->mechanism;
}

static inline void sd_fixture_start(struct sd_fixture *fixture)
{
    struct mechanism *mechanism = sd_fixture_enter(fixture);
    mechanism->type->start(mechanism);
}

/* Advances the clock to the mechanism's wake-up time and wakes it. */
static inline void sd_fixture_wake(struct sd_fixture *fixture)
{
    assert_true(fixture->mechanism->wake.ms != MONO_NEVER.ms);
    fixture->now = fixture->mechanism->wake;
    struct mechanism *mechanism = sd_fixture_enter(fixture);
    mechanism->wake = MONO_NEVER;
    mechanism->type->wake(mechanism);
}

/* Frees the cancelled requests, as the I/O driver would. */
static inline void sd_fixture_free_cancelled(struct sd_fixture *fixture)
{
    for (struct sd_request *request; (request = fixture->mechanism->dropped) != NULL;) {
        fixture->mechanism->dropped = request->next;
        sd_request_free(request);
    }
}

/* Removes and returns the oldest queued request whose URL contains `part`. */
static inline struct sd_request *sd_fixture_pop_request(struct sd_fixture *fixture,
                                                        const char *part)
{
    struct sd_request **found = NULL;
    for (struct sd_request **at = &fixture->mechanism->requests; *at; at = &(*at)->next)
        if (str_contains((*at)->url, str_c(part)))
            found = at;
    if (!found)
        fail_msg("no request had \"%s\"", part);
    struct sd_request *request = *found;
    *found = request->next;
    request->next = NULL;
    return request;
}

/* Completes a request. header may be NULL. Status 0 is a transport error with the text of body. */
static inline void sd_fixture_respond(struct sd_fixture *fixture, struct sd_request *request,
                                      int status, const char *header, const char *value,
                                      struct str body)
{
    struct http_header *headers = arena_alloc_array(&request->arena, 2, sizeof *headers);
    headers[0] = (struct http_header){ str_c(header), str_c(value) };
    headers[header ? 1 : 0] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    request->response.arrived = status != 0;
    request->response.status = status;
    request->response.headers = headers;
    request->response.headers_count = header ? 2 : 1;
    if (status)
        buf_str(&request->response.body, body);
    else
        err_set(&request->response.err, ERR_IO, "%.*s", STR_ARG(body));
    struct mechanism *mechanism = sd_fixture_enter(fixture);
    mechanism->type->on_response(mechanism, request);
}

static inline void sd_fixture_respond_text(struct sd_fixture *fixture, struct sd_request *request,
                                           int status, const char *body)
{
    sd_fixture_respond(fixture, request, status, /*header=*/NULL, /*value=*/NULL, str_c(body));
}

/* Turns JSON into a string literal. */
#define JSON(...) #__VA_ARGS__

/* Responds to the matching request with status 200. */
static inline void sd_fixture_reply(struct sd_fixture *fixture, const char *part, const char *body)
{
    sd_fixture_respond_text(fixture, sd_fixture_pop_request(fixture, part), 200, body);
}

static inline struct str sd_fixture_format_target(struct arena *arena, struct labels group_labels,
                                                  struct labels target_labels)
{
    struct label *all = arena_alloc_array(arena, group_labels.n + target_labels.n, sizeof *all);
    size_t count = 0;
    for (size_t i = 0; i < group_labels.n; i++)
        all[count++] = group_labels.v[i];
    for (size_t i = 0; i < target_labels.n; i++)
        all[count++] = target_labels.v[i];

    struct buf text = { 0 };
    labels_write(&text, labels_normalize(all, count));
    return arena_str_take(arena, &text);
}

/* Returns all targets with their labels, sorted, one per line: `{__address__="a:1", x="y"}`. */
static inline const char *sd_fixture_targets(struct sd_fixture *fixture)
{
    struct str lines[256];
    size_t count = 0;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    const struct target_group *group;
    for (size_t cursor = 0; (group = map_next(&fixture->mechanism->groups, &cursor)) != NULL;) {
        for (size_t i = 0; i < group->targets_count; i++) {
            assert_true(count < ARRAY_LEN(lines));
            lines[count++] = sd_fixture_format_target(&arena, group->labels, group->targets[i]);
        }
    }
    str_sort(lines, count);

    buf_reset(&fixture->text);
    for (size_t i = 0; i < count; i++)
        buf_printf(&fixture->text, "%.*s\n", STR_ARG(lines[i]));
    buf_byte(&fixture->text, '\0');
    arena_deinit(&arena);
    return fixture->text.p;
}

static inline void sd_fixture_end(struct sd_fixture *fixture)
{
    mechanism_stop(fixture->mechanism);
    sd_fixture_free_cancelled(fixture);
    mechanism_free(fixture->mechanism);
    discovery_stats_free(fixture->env.stats);
    memfs_free(fixture->files);
    buf_deinit(&fixture->text);
    yaml_doc_deinit(&fixture->doc);
    arena_deinit(&fixture->arena);
}

#endif
