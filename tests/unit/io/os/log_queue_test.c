/* Tests the log queue. Each case runs in a child process whose log output is a pipe. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "base/log.h"
#include "base/log_output.h"
#include "io/os/log_queue.h"
#include "lib/assert_values.h"
#include "lib/metrics_seen.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

struct child {
    pid_t pid;
    int output;
    struct buf text;
};

static struct child start_child(void (*run)(void))
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    fflush(NULL);
    pid_t pid = fork();
    if (pid == 0) {
        alarm(120); /* A child that blocks fails the test. */
        close(ends[0]);
        log_set_fd(ends[1]);
        log_queue_enable();
        log_queue_start();
        run();
        exit(0);
    }
    close(ends[1]);
    return (struct child){ .pid = pid, .output = ends[0] };
}

static int wait_for_child(const struct child *child)
{
    int status;
    assert_int_equal(waitpid(child->pid, &status, WUNTRACED), child->pid);
    return status;
}

static struct str read_output(struct child *child)
{
    char chunk[4096];
    for (ssize_t n; (n = read(child->output, chunk, sizeof chunk)) > 0;)
        buf_append(&child->text, chunk, (size_t)n);
    close(child->output);
    return buf_view(&child->text);
}

/* Logs more than the pipe and both buffers can hold. */
static void overflow(void)
{
    char filler[1000];
    memset(filler, 'x', sizeof filler);
    for (size_t i = 0; i < 3 * LOG_QUEUE_BYTES / sizeof filler; i++)
        log_info("filler", LOG_STR("text", str_of(filler, sizeof filler)));
    if (!(metric_seen("tocsin_log_lines_dropped_total", NULL) > 0))
        _exit(1);
}

/* The child logs more than its pipe and queue can hold, and nothing reads the pipe. It must count
 * dropped lines and exit with status 0. */
static void blocked_log_output_stops_neither_logging_nor_exit(void **state)
{
    (void)state;
    struct child child = start_child(overflow);
    assert_int_equal(wait_for_child(&child), 0);
    close(child.output);
}

static void overflow_and_pause(void)
{
    overflow();
    raise(SIGSTOP);
}

/* The child overflows its log queue and stops itself. The test then resumes it and starts to
 * read. */
static void dropped_log_lines_are_reported_after_recovery(void **state)
{
    (void)state;
    struct child child = start_child(overflow_and_pause);
    assert_true(WIFSTOPPED(wait_for_child(&child)));
    kill(child.pid, SIGCONT);
    assert_contains(read_output(&child), "Dropped log lines");
    assert_int_equal(wait_for_child(&child), 0);
    buf_deinit(&child.text);
}

static void log_and_abort(void)
{
    signal(SIGABRT, SIG_DFL);
    log_info("last");
    log_abort("fatal: %d", 7);
}

/* The child logs "last" and then calls log_abort(). */
static void fatal_message_follows_queued_log_lines(void **state)
{
    (void)state;
    struct child child = start_child(log_and_abort);
    assert_true(str_ends(read_output(&child), STR("msg=last\nfatal: 7\n")));
    assert_int_equal(WTERMSIG(wait_for_child(&child)), SIGABRT);
    buf_deinit(&child.text);
}

static void log_around_fork(void)
{
    log_info("before");
    pid_t pid = fork();
    if (pid == 0) {
        log_info("forked");
        log_flush();
        _exit(0);
    }
    waitpid(pid, NULL, 0);
    log_info("after");
}

/* The child logs "before", forks a process that logs "forked", and logs "after". The fork copies
 * the queue, but "before" must appear only once. */
static void forked_process_logs_only_its_own_lines(void **state)
{
    (void)state;
    struct child child = start_child(log_around_fork);
    struct str text = read_output(&child), before = STR("msg=before\n");
    assert_true(str_contains(text, before));
    assert_false(str_contains(str_from(text, str_find(text, before) + 1), before));
    assert_contains(text, "msg=forked\n");
    assert_true(str_ends(text, STR("msg=after\n")));
    assert_int_equal(wait_for_child(&child), 0);
    buf_deinit(&child.text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocked_log_output_stops_neither_logging_nor_exit),
        cmocka_unit_test(dropped_log_lines_are_reported_after_recovery),
        cmocka_unit_test(fatal_message_follows_queued_log_lines),
        cmocka_unit_test(forked_process_logs_only_its_own_lines),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
