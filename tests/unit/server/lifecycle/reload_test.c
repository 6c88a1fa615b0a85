/* Each participant refuses in turn; whatever it is, nobody has changed. */
#include "server/lifecycle/reload.h"

#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#define PARTS 4

struct world {
    struct loop *loop;
    struct reload *reload;
    struct part {
        struct world *w;
        size_t index;
        int in_force, prepared, dropped, ended_ok, ended_bad;
        bool late; /* commits in a later turn */
        struct reload_commit *commit;
        struct loop_call later;
    } parts[PARTS];
    size_t refuses; /* index of who refuses; PARTS: nobody */
    bool unreadable;
    int version; /* of the file */
    int answered_ok, answered_bad;
    struct err answer;
};

static bool load(void *arg, struct config **c, struct err *err)
{
    struct world *w = arg;
    const struct config_options options = { .path = STR("x.yml"), .tsdb_path_given = true };
    if (w->unreadable)
        return err_set(err, ERR_INVALID, "line 3: no");
    return config_load(STR("global: {}\n"), &options, c, NULL, err);
}

static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct part *p = arg;
    (void)c;
    if (p->w->refuses == p->index)
        return err_set(err, ERR_INVALID, "part %zu refuses", p->index);
    int *version = MEM_NEW(int);
    *version = p->w->version;
    *prepared = version;
    p->prepared++;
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
    struct part *p = arg;
    for (size_t i = 0; i < PARTS; i++) /* nothing is in force before all have prepared */
        assert_int_equal(p->w->parts[i].prepared - p->w->parts[i].dropped,
                         p->prepared - p->dropped);
    p->in_force = *(int *)prepared;
    mem_free(prepared);
    p->commit = rc;
    p->later = (struct loop_call){ .run = commit_late, .arg = p };
    if (p->late)
        loop_post(p->w->loop, &p->later);
    else
        reload_committed(rc);
}

static void ended(void *arg, bool ok, wall_ms at)
{
    struct part *p = arg;
    assert_true(at > 0);
    ok ? p->ended_ok++ : p->ended_bad++;
}

static void done(struct api_ask *q)
{
    struct world *w = q->user;
    q->ok ? w->answered_ok++ : w->answered_bad++;
    w->answer = q->err;
}

static void start(struct world *w)
{
    struct err err = { 0 };
    struct config *c = NULL;
    *w = (struct world){ .loop = loop_new("main"), .refuses = PARTS, .version = 1 };
    const struct reload_options options = {
        .loop = w->loop, .load = load, .arg = w, .path = STR("x.yml")
    };
    w->reload = reload_new(&options);
    for (size_t i = 0; i < PARTS; i++) {
        w->parts[i].w = w;
        w->parts[i].index = i;
        w->parts[i].late = i % 2 == 1;
        const struct reload_participant p = {
            .arg = &w->parts[i], .prepare = prepare, .commit = commit, .drop = drop, .ended = ended
        };
        reload_add(w->reload, &p);
    }
    assert_true(load(w, &c, &err));
    assert_true(reload_first(w->reload, c, &err));
}

static void ask(struct world *w, struct api_ask *q)
{
    int before = w->answered_ok + w->answered_bad;
    *q = (struct api_ask){ .what = API_RELOAD, .done = done, .user = w };
    reload_ask(w->reload, q);
    while (w->answered_ok + w->answered_bad == before)
        loop_turn(w->loop, 1000);
}

static void end(struct world *w)
{
    reload_free(w->reload);
    loop_free(w->loop);
}

static void whoever_refuses_nothing_changes(void **state)
{
    struct world w;
    struct api_ask q;
    (void)state;
    start(&w);
    for (w.refuses = 0; w.refuses < PARTS; w.refuses++) {
        const struct config *before = reload_config(w.reload);
        w.version++;
        ask(&w, &q);
        assert_false(q.ok);
        assert_non_null(strstr(w.answer.text, "refuses"));
        for (size_t i = 0; i < PARTS; i++) {
            assert_int_equal(w.parts[i].in_force, 1);
            assert_int_equal(w.parts[i].prepared - w.parts[i].dropped,
                             1); /* the first one was committed */
            assert_int_equal(w.parts[i].ended_bad, w.refuses + 1);
        }
        const struct config *after = reload_config(w.reload);
        assert_ptr_equal(before, after);
        config_release(before);
        config_release(after);
    }
    ask(&w, &q); /* nobody refuses */
    assert_true(q.ok);
    for (size_t i = 0; i < PARTS; i++)
        assert_int_equal(w.parts[i].in_force, w.version);
    end(&w);
}

static void a_file_that_cannot_be_read_reaches_nobody(void **state)
{
    struct world w;
    struct api_ask q;
    (void)state;
    start(&w);
    w.unreadable = true;
    ask(&w, &q);
    assert_false(q.ok);
    assert_non_null(strstr(w.answer.text, "line 3"));
    assert_int_equal(w.parts[0].prepared, 1);
    end(&w);
}

static void after_the_stop_no_reload_begins_and_nobody_waits(void **state)
{
    struct world w;
    struct api_ask before = { .done = done, .user = &w }, after = before;
    (void)state;
    start(&w);
    reload_ask(w.reload, &before);
    reload_stop(w.reload);
    reload_ask(w.reload, &after);
    assert_int_equal(w.answered_bad, 2);
    assert_int_equal(w.answer.code, ERR_UNAVAILABLE);
    loop_turn(w.loop, 0);
    assert_int_equal(w.parts[0].prepared, 1);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whoever_refuses_nothing_changes),
        cmocka_unit_test(a_file_that_cannot_be_read_reaches_nobody),
        cmocka_unit_test(after_the_stop_no_reload_begins_and_nobody_waits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
