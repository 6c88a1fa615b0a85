/* Compares commit visibility and epochs in tsdb/head/isolation with a simple reference model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "tsdb/head/isolation_int.h"

enum { USERS = 4, STEPS = 400 };

struct user {
    struct isolation_user user;
    bool open;
    uint64_t epoch;
    int64_t mint;
    bool sees[STEPS]; /* For readers; indexed in commit order. */
};

struct model {
    struct isolation iso;
    struct user readers[USERS], appenders[USERS];
    uint32_t commits[STEPS];
    bool ended[STEPS];
    size_t n;
    uint64_t epoch;
};

/* Closes a reader or appender if it is open. Otherwise opens it and records which commits it must
 * see. */
static void toggle_user(struct model *m, struct user *u, bool is_reader, int64_t mint)
{
    if (u->open) {
        (is_reader ? isolation_reader_close : isolation_appender_close)(&m->iso, &u->user);
        u->open = false;
        return;
    }
    *u = (struct user){ .open = true, .epoch = m->epoch, .mint = mint };
    memset(&u->user, 0xa5, sizeof u->user);
    memcpy(u->sees, m->ended, sizeof u->sees);
    (is_reader ? isolation_reader_open : isolation_appender_open)(&m->iso, &u->user, mint);
}

/* Ends the open commit that is `back` places before the newest open one. If there is none, begins a
 * commit and checks that its ID is the next one, skipping 0. */
static void end_or_begin_commit(struct model *m, size_t back)
{
    size_t open = 0;
    for (size_t i = m->n; i-- > 0;) {
        if (!m->ended[i] && open++ == back) {
            isolation_commit_end(&m->iso, m->commits[i]);
            m->ended[i] = true;
            return;
        }
    }
    m->commits[m->n] = isolation_commit_begin(&m->iso);
    assert_true(m->n == 0 ||
                m->commits[m->n] ==
                    (m->commits[m->n - 1] == UINT32_MAX ? 1 : m->commits[m->n - 1] + 1));
    m->n++;
}

/* Every commit from the first one that some reader cannot see must be reported as needed. */
static void check_commits(struct model *m)
{
    bool needed = false;
    for (size_t i = 0; i < m->n; i++) {
        needed |= !m->ended[i];
        for (const struct user *u = m->readers; u < m->readers + USERS; u++) {
            assert_true(!u->open || isolation_visible(&u->user, m->commits[i]) == u->sees[i]);
            needed |= u->open && !u->sees[i];
        }
        assert_true(isolation_needed(&m->iso, m->commits[i]) == needed);
    }
}

/* Compares the answers about open readers and appenders, for an epoch and a time, with the
 * model. */
static void check_users(struct model *m, uint64_t epoch, int64_t mint)
{
    bool old_reader = false, old_appender = false, low_reader = false, low_appender = false;
    size_t appenders = 0;
    for (size_t i = 0; i < USERS; i++) {
        const struct user *r = &m->readers[i], *a = &m->appenders[i];
        old_reader |= r->open && r->epoch <= epoch;
        low_reader |= r->open && r->epoch <= epoch && r->mint < mint;
        old_appender |= a->open && a->epoch <= epoch;
        low_appender |= a->open && a->mint < mint;
        appenders += a->open;
    }
    assert_int_equal(isolation_readers_gone(&m->iso, epoch), !old_reader);
    assert_int_equal(isolation_appenders_gone(&m->iso, epoch), !old_appender);
    assert_int_equal(isolation_no_reader_below(&m->iso, epoch, mint), !low_reader);
    assert_int_equal(isolation_no_appender_below(&m->iso, mint), !low_appender);
    assert_int_equal(isolation_appenders_count(&m->iso), appenders);
}

/* Randomly opens and closes readers, appenders and commits, and advances the epoch. The state is
 * compared with the model after each step. With odd seeds, the commit IDs wrap around. */
static void head_reader_sees_completed_commits_across_id_wraparound(void **state)
{
    static struct model m;
    struct rng r;
    (void)state;
    for (uint64_t seed = 0; seed < 10; seed++) {
        m = (struct model){ .epoch = 1 };
        rng_seed(&r, seed);
        isolation_init(&m.iso);
        assert_true(m.iso.next_commit == 1 && isolation_needed(&m.iso, 1));
        if (seed % 2)
            m.iso.watermark = m.iso.next_commit = UINT32_MAX - 20;
        for (int step = 0; step < STEPS; step++) {
            const uint64_t what = rng_below(&r, 8), peer = rng_below(&r, USERS);
            if (what < 4)
                toggle_user(&m, what < 3 ? &m.readers[peer] : &m.appenders[peer], what < 3,
                            (int64_t)rng_below(&r, 4));
            else if (what < 7)
                end_or_begin_commit(&m, (size_t)peer);
            else
                assert_int_equal(isolation_next_epoch(&m.iso), m.epoch++);
            check_commits(&m);
            check_users(&m, m.epoch - rng_below(&r, 2), (int64_t)rng_below(&r, 5));
        }
        LIST_INIT(&m.iso.readers);
        LIST_INIT(&m.iso.appenders);
        isolation_deinit(&m.iso);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(head_reader_sees_completed_commits_across_id_wraparound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
