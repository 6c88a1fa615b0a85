/* Tests reference counts against the contract in their header. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/refcount.h"

#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static void only_the_last_release_returns_true(void **state)
{
    (void)state;
    struct refcount refs;
    refcount_init(&refs);
    assert_false(refcount_is_shared(&refs));
    refcount_retain(&refs);
    assert_true(refcount_is_shared(&refs));
    assert_false(refcount_release(&refs));
    assert_false(refcount_is_shared(&refs));
    assert_true(refcount_release(&refs));
}

static void release(struct refcount *refs)
{
    (void)!refcount_release(refs);
}

static void use_without_a_reference_aborts(void **state)
{
    (void)state;
    void (*const operations[])(struct refcount *) = { refcount_retain, release };
    for (size_t i = 0; i < ARRAY_LEN(operations); i++) {
        const pid_t child = fork();
        if (child == 0) {
            close(STDERR_FILENO);
            signal(SIGABRT, SIG_DFL);
            operations[i](&(struct refcount){ 0 });
            _exit(0);
        }

        int status = 0;
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    }
}

static void *retain_and_release(void *refs)
{
    for (int i = 0; i < 100000; i++) {
        refcount_retain(refs);
        release(refs);
    }
    return NULL;
}

static void concurrent_threads_lose_no_update(void **state)
{
    (void)state;
    struct refcount refs;
    pthread_t threads[4];
    refcount_init(&refs);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        assert_int_equal(pthread_create(&threads[i], NULL, retain_and_release, &refs), 0);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    assert_true(refcount_release(&refs));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_last_release_returns_true),
        cmocka_unit_test(use_without_a_reference_aborts),
        cmocka_unit_test(concurrent_threads_lose_no_update),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
