/* Tests that a reload is atomic: whichever participant rejects a configuration, no participant
 * applies it. */
#include "server/runtime/reload.h"

#include "base/mem.h"
#include "config/loader/loader.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#define PARTS 4

struct reload_fixture {
    struct loop *loop;
    struct reload *reload;
    struct part {
        struct reload_fixture *w;
        size_t index;
        int in_force, prepared, dropped, ended_ok, ended_bad;
        bool late; /* The participant commits in a later loop iteration. */
        struct reload_commit *commit;
        struct loop_call later;
    } parts[PARTS];
    size_t refuses; /* The index of the participant that rejects, or PARTS for none. */
    bool unreadable;
    int version; /* The version of the configuration file. */
    int answered_ok, answered_bad;
    struct err answer;
};

static bool load(void *arg, struct config **config, struct err *err)
{
    struct reload_fixture *fixture = arg;
    const struct config_options options = { .path = STR("x.yml"), .tsdb_path_given = true };
    if (fixture->unreadable)
        return err_set(err, ERR_INVALID, "line 3: no");
    return config_load(STR("global: {}\n"), &options, config, NULL, err);
}

static bool prepare(void *arg, const struct config *config, void **prepared, struct err *err)
{
    struct part *part = arg;
    (void)config;
    if (part->w->refuses == part->index)
        return err_set(err, ERR_INVALID, "part %zu refuses", part->index);
    int *version = MEM_NEW(int);
    *version = part->w->version;
    *prepared = version;
    part->prepared++;
    return true;
}

static void drop(void *arg, void *prepared)
{
    ((struct part *)arg)->dropped++;
    mem_free(prepared);
}

static void commit_late(void *arg)
{
    reload_committed(((struct part *)arg)->commit);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct part *part = arg;
    for (size_t i = 0; i < PARTS; i++) /* No participant commits before all have prepared. */
        assert_int_equal(part->w->parts[i].prepared - part->w->parts[i].dropped,
                         part->prepared - part->dropped);
    part->in_force = *(int *)prepared;
    mem_free(prepared);
    part->commit = rc;
    part->later = (struct loop_call){ .run = commit_late, .arg = part };
    if (part->late)
        loop_post(part->w->loop, &part->later);
    else
        reload_committed(rc);
}

static void ended(void *arg, bool ok, wall_ms at)
{
    struct part *part = arg;
    assert_true(at > 0);
    ok ? part->ended_ok++ : part->ended_bad++;
}

static void done(struct api_op *operation)
{
    struct reload_fixture *fixture = operation->user;
    operation->ok ? fixture->answered_ok++ : fixture->answered_bad++;
    fixture->answer = operation->err;
}

/* Creates PARTS participants and applies version 1 of the configuration. Every second participant
 * commits asynchronously. */
static void start(struct reload_fixture *fixture)
{
    struct err err = { 0 };
    struct config *config = NULL;
    *fixture = (struct reload_fixture){ .loop = loop_new("main"), .refuses = PARTS, .version = 1 };
    const struct reload_options options = {
        .loop = fixture->loop, .load = load, .arg = fixture, .path = STR("x.yml")
    };
    fixture->reload = reload_new(&options);
    for (size_t i = 0; i < PARTS; i++) {
        fixture->parts[i].w = fixture;
        fixture->parts[i].index = i;
        fixture->parts[i].late = i % 2 == 1;
        const struct reload_participant participant = { .arg = &fixture->parts[i],
                                                        .prepare = prepare,
                                                        .commit = commit,
                                                        .drop = drop,
                                                        .ended = ended };
        reload_add(fixture->reload, &participant);
    }
    assert_true(load(fixture, &config, &err));
    assert_true(reload_first(fixture->reload, config, &err));
}

static void request_reload(struct reload_fixture *fixture, struct api_op *operation)
{
    int before = fixture->answered_ok + fixture->answered_bad;
    *operation = (struct api_op){ .type = API_RELOAD, .done = done, .user = fixture };
    reload_request(fixture->reload, operation);
    while (fixture->answered_ok + fixture->answered_bad == before)
        loop_run_once(fixture->loop, 1000);
}

static void end(struct reload_fixture *fixture)
{
    reload_free(fixture->reload);
    loop_free(fixture->loop);
}

static void reload_rejected_by_any_component_changes_nothing(void **state)
{
    struct reload_fixture fixture;
    struct api_op operation;
    (void)state;
    start(&fixture);
    for (fixture.refuses = 0; fixture.refuses < PARTS; fixture.refuses++) {
        const struct config *before = reload_config(fixture.reload);
        fixture.version++;
        request_reload(&fixture, &operation);
        assert_false(operation.ok);
        assert_non_null(strstr(fixture.answer.text, "refuses"));
        for (size_t i = 0; i < PARTS; i++) {
            assert_int_equal(fixture.parts[i].in_force, 1);
            assert_int_equal(fixture.parts[i].prepared - fixture.parts[i].dropped,
                             1); /* the first one was committed */
            assert_int_equal(fixture.parts[i].ended_bad, fixture.refuses + 1);
        }
        const struct config *after = reload_config(fixture.reload);
        assert_ptr_equal(before, after);
        config_release(before);
        config_release(after);
    }

    request_reload(&fixture, &operation); /* All participants accept this reload. */
    assert_true(operation.ok);
    for (size_t i = 0; i < PARTS; i++)
        assert_int_equal(fixture.parts[i].in_force, fixture.version);
    end(&fixture);
}

static void reload_of_unreadable_config_reaches_no_component(void **state)
{
    struct reload_fixture fixture;
    struct api_op operation;
    (void)state;
    start(&fixture);
    fixture.unreadable = true;
    request_reload(&fixture, &operation);
    assert_false(operation.ok);
    assert_non_null(strstr(fixture.answer.text, "line 3"));

    /* Only the initial configuration was prepared. */
    assert_int_equal(fixture.parts[0].prepared, 1);
    end(&fixture);
}

static void shutdown_fails_pending_reloads_and_prevents_new_ones(void **state)
{
    struct reload_fixture fixture;
    struct api_op before = { .done = done, .user = &fixture }, after = before;
    (void)state;
    start(&fixture);
    reload_request(fixture.reload, &before);
    reload_stop(fixture.reload);
    reload_request(fixture.reload, &after);
    assert_int_equal(fixture.answered_bad, 2);
    assert_int_equal(fixture.answer.code, ERR_UNAVAILABLE);

    loop_run_once(fixture.loop, 0);

    /* Only the initial configuration was prepared. */
    assert_int_equal(fixture.parts[0].prepared, 1);
    end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reload_rejected_by_any_component_changes_nothing),
        cmocka_unit_test(reload_of_unreadable_config_reaches_no_component),
        cmocka_unit_test(shutdown_fails_pending_reloads_and_prevents_new_ones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
