/* Tests process metrics, signals, systemd integration, addresses and clocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/net/addr.h"
#include "io/net/netif.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"
#include "io/os/process_metrics.h"
#include "io/os/signals.h"
#include "io/os/systemd.h"
#include "lib/metrics_seen.h"
#include "unit/io/net/net_fixture.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

static void process_metrics_report_current_values(void **state)
{
    (void)state;
    struct metric_registry *registry = metric_registry_new();
    process_metrics_register(registry);
    double now = (double)clock_wall().s;
    assert_true(metric_seen_in(registry, "process_resident_memory_bytes", NULL) > 100000);
    assert_true(metric_seen_in(registry, "process_virtual_memory_bytes", NULL) >=
                metric_seen_in(registry, "process_resident_memory_bytes", NULL));
    assert_true(metric_seen_in(registry, "process_virtual_memory_max_bytes", NULL) > 0);
    assert_true(metric_seen_in(registry, "process_max_fds", NULL) >= 3);
    assert_true(metric_seen_in(registry, "process_start_time_seconds", NULL) <= now + 2);
    assert_true(metric_seen_in(registry, "process_start_time_seconds", NULL) > now - 3600);

    double before = metric_seen_in(registry, "process_open_fds", NULL),
           cpu = metric_seen_in(registry, "process_cpu_seconds_total", NULL);
    int fd = open("/dev/null", O_RDONLY);
    assert_true(metric_seen_in(registry, "process_open_fds", NULL) == before + 1);
    assert_true(metric_seen_in(registry, "process_cpu_seconds_total", NULL) >= cpu);
    close(fd);
    metric_registry_free(registry);
}

struct caught {
    struct loop *loop;
    int signo[4];
    size_t n;
};

static void on_signal(void *arg, int signo)
{
    struct caught *caught = arg;
    caught->signo[caught->n++] = signo;
}

static void signals_are_delivered_on_the_event_loop(void **state)
{
    (void)state;
    struct caught caught = { .loop = loop_new("main") };
    struct err err;
    systemd_process_init();
    signals_block();
    struct signals *signals = signals_new(caught.loop, on_signal, &caught, &err);
    assert_non_null(signals);

    raise(SIGHUP);
    raise(SIGPIPE); /* ignored */

    RUN_LOOP_UNTIL(caught.loop, caught.n >= 1);

    raise(SIGTERM);
    RUN_LOOP_UNTIL(caught.loop, caught.n >= 2);
    assert_int_equal(caught.signo[0], SIGHUP);
    assert_int_equal(caught.signo[1], SIGTERM);
    signals_free(signals);
    loop_free(caught.loop);
}

static void systemd_notify_reaches_socket(void **state)
{
    (void)state;
    char dir[] = "/tmp/process_test.XXXXXX", got[64] = "";
    assert_non_null(mkdtemp(dir));

    struct sockaddr_un sa = { .sun_family = AF_UNIX };
    snprintf(sa.sun_path, sizeof sa.sun_path, "%s/notify", dir);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&sa, sizeof sa), 0);

    unsetenv("NOTIFY_SOCKET");
    assert_false(systemd_notify(STR("READY=1")));
    setenv("NOTIFY_SOCKET", sa.sun_path, 1);
    assert_true(systemd_notify(STR("READY=1")));
    assert_int_equal(recv(fd, got, sizeof got - 1, MSG_DONTWAIT), 7);
    assert_string_equal(got, "READY=1");

    unsetenv("NOTIFY_SOCKET");
    close(fd);
    unlink(sa.sun_path);
    rmdir(dir);
}

static void socket_activation_requires_matching_pid(void **state)
{
    (void)state;
    char pid[16];
    int fd;
    snprintf(pid, sizeof pid, "%d", (int)getpid());

    /* The two sockets are meant for another process. */
    setenv("LISTEN_PID", "1", 1);
    setenv("LISTEN_FDS", "2", 1);
    assert_int_equal(systemd_listen_fds(&fd), 0);

    /* They are meant for this process. systemd passes descriptors from 3 upwards. */
    setenv("LISTEN_PID", pid, 1);
    assert_int_equal(systemd_listen_fds(&fd), 2);
    assert_int_equal(fd, 3);

    /* The count is not a number. */
    setenv("LISTEN_FDS", "x", 1);
    assert_int_equal(systemd_listen_fds(&fd), 0);
    unsetenv("LISTEN_PID");
    unsetenv("LISTEN_FDS");
}

static void fd_limit_is_raised_to_hard_limit(void **state)
{
    (void)state;
    uint64_t before = fd_limit_get();
    systemd_process_init();
    assert_true(fd_limit_get() >= before);
}

/* The machine may have neither kind of address, so only those that are found are checked. */
static void local_interface_addresses_are_found(void **state)
{
    (void)state;
    struct ip ip;
    if (netif_private_ip(&ip))
        assert_false(ip_is_loopback(&ip));
    if (netif_public_ip(&ip))
        assert_false(ip_is_private(&ip));
}

static void socket_addresses_are_parsed_and_formatted(void **state)
{
    (void)state;
    static const char *const good[] = { "1.2.3.4:80", "[::1]:9094", "0.0.0.0:0" };
    static const char *const bad[] = { "",          "1.2.3.4",       "h:80",   "1.2.3.4:",
                                       "1.2.3.4:x", "1.2.3.4:65536", "::1:80", "1.2.3.4:+1" };
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        struct addr address, back;
        struct sockaddr_storage sa;
        struct buf text = { 0 };
        assert_true(addr_parse(&address, str_c(good[i])));
        addr_write(&text, &address);
        assert_string_equal(text.p, good[i]);
        addr_to_sockaddr(&address, &sa);
        assert_true(addr_from_sockaddr(&back, (struct sockaddr *)&sa));
        assert_true(addr_eq(&address, &back));
        buf_deinit(&text);
    }

    struct addr address;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(addr_parse(&address, str_c(bad[i])));

    /* An IPv4-mapped address becomes a 4-byte address. */
    assert_true(addr_parse(&address, STR("[::ffff:1.2.3.4]:5")));
    assert_int_equal(address.ip.n, 4);
}

static void system_clocks_advance(void **state)
{
    (void)state;
    const mono_ms mono_start = clock_mono();
    const wall_ms wall_start = clock_wall_ms();

    usleep(20 * 1000);

    assert_true(mono_before(mono_start, clock_mono()));
    assert_true(wall_start < clock_wall_ms());

    /* Both forms of the wall clock count from 1970. The constant is in November 2023. */
    assert_true(clock_wall().s > 1700000000);
    assert_true(clock_wall_ms() / 1000 - clock_wall().s <= 1);
}

static uint64_t memory_of_process(pid_t pid)
{
    struct process_meter meter = process_meter_open(pid);
    const uint64_t bytes = process_meter_read(&meter);
    process_meter_close(&meter);
    return bytes;
}

/* The process touches 16 MiB and forks. Parent and child together must measure about as much as the
 * parent did alone, not 16 MiB more. PID 0 means this process. */
static void pages_shared_with_a_child_count_once(void **state)
{
    (void)state;
    static volatile char pages[16 << 20];
    for (size_t i = 0; i < sizeof pages; i += 4096)
        pages[i] = 1;
    const uint64_t alone_bytes = memory_of_process(0);

    const pid_t child = fork();
    assert_true(child >= 0);
    while (child == 0)
        pause();
    const uint64_t together_bytes = memory_of_process(0) + memory_of_process(child);
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);

    assert_in_range(together_bytes, sizeof pages, alone_bytes + sizeof pages / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(process_metrics_report_current_values),
        cmocka_unit_test(signals_are_delivered_on_the_event_loop),
        cmocka_unit_test(systemd_notify_reaches_socket),
        cmocka_unit_test(socket_activation_requires_matching_pid),
        cmocka_unit_test(fd_limit_is_raised_to_hard_limit),
        cmocka_unit_test(local_interface_addresses_are_found),
        cmocka_unit_test(socket_addresses_are_parsed_and_formatted),
        cmocka_unit_test(system_clocks_advance),
        cmocka_unit_test(pages_shared_with_a_child_count_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
