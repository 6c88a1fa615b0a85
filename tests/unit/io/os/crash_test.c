/* Tests the recording of crashes, each in a process of its own. */
#include "io/os/crash.h"

#include "io/os/thread.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* AddressSanitizer would otherwise provide the signal stacks that are being tested. */
const char *__asan_default_options(void);
__attribute__((visibility("default"))) const char *__asan_default_options(void)
{
    return "use_sigaltstack=0";
}

/* Runs fault() in a recording process, checks the signal that ends it, and returns whether the
 * crash was recorded. */
static bool is_recorded(void (*fault)(void), int expected_signal)
{
    const int fd = memfd_create("crashes", 0);
    const pid_t pid = fork();
    if (pid == 0) {
        /* Remove the handlers of cmocka and the sanitizers. */
        signal(SIGSEGV, SIG_DFL);
        signal(SIGABRT, SIG_DFL);
        crash_forbid_dumps();
        crash_record_to(fd);
        fault();
        _exit(0);
    }

    int status;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(WTERMSIG(status), expected_signal);
    const bool recorded = lseek(fd, 0, SEEK_END) == 8;
    close(fd);
    return recorded;
}

static void recurse(void *caller_frame)
{
    static void (*volatile again)(void *) = recurse;
    void *frame[128] = { caller_frame };
    again(frame);
}

static void overflow_stack_of_thread(void)
{
    struct thread thread;
    if (thread_start(&thread, "overflow", recurse, NULL, &(struct err){ 0 }))
        thread_join(&thread);
}

static void abort_child(void)
{
    if (fork() == 0)
        abort();
    wait(NULL);
}

static void abort_and_stack_overflow_are_recorded(void **state)
{
    (void)state;
    assert_true(is_recorded(abort, SIGABRT));
    assert_true(is_recorded(overflow_stack_of_thread, SIGSEGV));
}

/* The recording process forks a child that aborts, and then exits normally itself. */
static void crash_of_a_child_is_not_recorded(void **state)
{
    (void)state;
    assert_false(is_recorded(abort_child, /*expected_signal=*/0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(abort_and_stack_overflow_are_recorded),
        cmocka_unit_test(crash_of_a_child_is_not_recorded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
