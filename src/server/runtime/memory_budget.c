/* Reads the memory limit from the cgroup file system, and measures the process.
 *
 * Each line of /proc/self/cgroup has the form "ID:CONTROLLERS:PATH" (see cgroups(7)). The line of
 * cgroup v2 has no controllers, and the relevant line of v1 lists "memory". A limit on any ancestor
 * also applies to the process, so the search visits every directory from PATH up to the mount
 * point. That also covers a container without a cgroup namespace. There, PATH does not exist, and
 * the mount point is the container's own cgroup. */
#include "server/runtime/memory_budget.h"

#include "base/arena_pool.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "io/sandbox/broker.h"

#include <unistd.h>

#define CGROUP_LIST_BYTES_MAX 65536
#define LIMIT_FILE_BYTES_MAX  4096 /* The size that some kernels report for these files. */

struct hierarchy {
    struct str controller; /* Empty for cgroup v2. */
    const char *mount_point, *limit_file;
};

static const struct hierarchy hierarchies[] = {
    { STR_INIT(""), "/sys/fs/cgroup", "memory.max" },
    { STR_INIT("memory"), "/sys/fs/cgroup/memory", "memory.limit_in_bytes" },
};

static bool has_controller(struct str controllers, struct str wanted)
{
    if (wanted.n == 0)
        return controllers.n == 0;

    for (struct str name; str_split(&controllers, ',', &name);) {
        if (str_eq(name, wanted))
            return true;
    }
    return false;
}

/* Returns the path of the process's cgroup in a hierarchy, without a trailing slash. It is empty
 * for the root, and if the list does not mention the hierarchy. */
static struct str cgroup_path(struct str list, const struct hierarchy *hierarchy)
{
    for (struct str line, id, controllers; str_split(&list, '\n', &line);) {
        if (str_split(&line, ':', &id) && str_split(&line, ':', &controllers) &&
            has_controller(controllers, hierarchy->controller))
            return str_starts(line, STR("/")) && line.n > 1 ? line : STR_EMPTY;
    }
    return STR_EMPTY;
}

/* Returns the limit that one cgroup sets, or UINT64_MAX if it sets none. */
static uint64_t read_limit(struct fs *fs, const struct hierarchy *hierarchy, struct str cgroup)
{
    struct buf path = { 0 }, text = { 0 };
    struct err ignored;
    uint64_t bytes;

    buf_printf(&path, "%s%.*s/%s", hierarchy->mount_point, STR_ARG(cgroup), hierarchy->limit_file);
    if (!fs_read_file(fs, buf_view(&path), LIMIT_FILE_BYTES_MAX, &text, &ignored) ||
        !num_parse_u64(str_trim(buf_view(&text)), 10, &bytes) || bytes == 0)
        bytes = UINT64_MAX;

    buf_deinit(&path);
    buf_deinit(&text);
    return bytes;
}

struct memory_limit memory_limit_find(struct fs *fs, int64_t flag_bytes, uint64_t physical_bytes)
{
    if (flag_bytes > 0)
        return (struct memory_limit){ (uint64_t)flag_bytes, "--memory.limit" };

    /* If the list is unreadable, it stays empty and only the mount points are searched. */
    struct buf list = { 0 };
    struct err ignored;
    (void)!fs_read_file(fs, STR("/proc/self/cgroup"), CGROUP_LIST_BYTES_MAX, &list, &ignored);

    struct memory_limit limit = { physical_bytes, "physical memory" };
    for (size_t i = 0; i < ARRAY_LEN(hierarchies); i++) {
        struct str cgroup = cgroup_path(buf_view(&list), &hierarchies[i]);
        for (;;) {
            uint64_t bytes = read_limit(fs, &hierarchies[i], cgroup);
            if (bytes < limit.bytes)
                limit = (struct memory_limit){ bytes, "cgroup" };
            if (cgroup.n == 0)
                break;
            cgroup.n = str_rfind_byte(cgroup, '/'); /* The path starts with a slash. */
        }
    }

    buf_deinit(&list);
    return limit;
}

uint64_t memory_physical_bytes(void)
{
    return (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* ---- the policy of this process ---- */

static uint64_t measure(void *arg)
{
    struct memory_budget *budget = arg;
    return process_meter_read(&budget->own) + process_meter_read(&budget->broker);
}

static void trim(void *arg)
{
    (void)arg;
    arena_pool_set_limit(0);
    mem_trim();
}

static mono_ms now(void *arg)
{
    (void)arg;
    return clock_mono();
}

static void sleep_ms(void *arg, int64_t ms)
{
    (void)arg;
    usleep((useconds_t)ms * 1000);
}

void memory_budget_open(struct memory_budget *budget, uint64_t limit_bytes)
{
    budget->own = process_meter_open(0);
    budget->broker = broker_pid() ? process_meter_open(broker_pid())
                                  : (struct process_meter){ .fds = { -1, -1 } };
    budget->policy = memory_policy_new(
        limit_bytes, &(struct memory_probe){ budget, measure, trim, now, sleep_ms });
}

void memory_budget_close(struct memory_budget *budget)
{
    memory_policy_free(budget->policy);
    process_meter_close(&budget->own);
    process_meter_close(&budget->broker);
}

static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct memory_budget, limit_bytes, "tocsin_memory_limit_bytes",
           "Memory that all processes of the server may use together."),
    METRIC(
        GAUGE, struct memory_budget, used_bytes, "tocsin_memory_used_bytes",
        "Anonymous memory of the server, plus memory that was granted but is not allocated yet."),
};

static void collect_metrics(void *stats, void *arg)
{
    struct memory_budget *budget = stats;
    const struct memory_usage usage = memory_get_usage(budget->policy);
    (void)arg;
    gauge_set(&budget->limit_bytes, (double)usage.limit_bytes);
    gauge_set(&budget->used_bytes, (double)usage.used_bytes);
}

void memory_budget_register(struct memory_budget *budget, struct metric_registry *registry)
{
    metric_registry_add(registry, metrics, ARRAY_LEN(metrics), budget, collect_metrics, NULL);
}
