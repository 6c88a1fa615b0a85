/* Measures rule evaluation without a server. It evaluates 2,000 rules in 40 groups over TARGETS x
 * SERIES series, every 5 s of simulated time.
 *
 *      rules [TARGETS [SERIES [ROUNDS]]]
 *
 * Each output line has a name and a value. The series and rules resemble those of node_exporter,
 * cAdvisor, kube-state-metrics and typical services. */
#include "rules/rules.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "io/os/fs_posix.h"
#include "tsdb/tsdb.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define START_MS    1768478400000
#define SCRAPE_MS   1000
#define INTERVAL_MS 5000
#define FAMILIES    10
#define GROUPS      40
#define RULES       50 /* of a group */

static double cpu(void)
{
    struct timespec t;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + 1e-9 * (double)t.tv_nsec;
}

struct line {
    struct labels labels;
    series_ref ref;
    double v;
    bool is_counter, moves;
};

static struct labels labels_of(struct arena *a, int family, int target, int k)
{
    static const char *const modes[] = { "idle",    "iowait", "irq",    "nice",
                                         "softirq", "steal",  "system", "user" };
    static const char *const les[] = { "0.005", "0.01", "0.025", "0.05", "0.1",  "0.25",
                                       "0.5",   "1.0",  "2.5",   "5.0",  "10.0", "+Inf" };
    static const char *const phases[] = { "Pending", "Succeeded", "Failed", "Unknown", "Running" };
    static const char *const names[FAMILIES] = { "node_cpu_seconds_total",
                                                 "node_disk_io_time_seconds_total",
                                                 "node_filesystem_avail_bytes",
                                                 "node_network_receive_bytes_total",
                                                 "node_network_transmit_packets_total",
                                                 "http_requests_total",
                                                 "http_request_duration_seconds_bucket",
                                                 "container_memory_working_set_bytes",
                                                 "container_cpu_usage_seconds_total",
                                                 "kube_pod_status_phase" };
    struct label *v = arena_alloc_array(a, 10, sizeof *v);
    size_t n = 0;
#define PUT(name_, ...)                                                                            \
    v[n++] = (struct label)                                                                        \
    {                                                                                              \
        STR(name_), arena_printf(a, __VA_ARGS__)                                                   \
    }
    PUT("__name__", "%s", names[family]);
    PUT("job", "bench");
    PUT("instance", "t%d", target);
    switch (family) {
    case 0:
        PUT("cpu", "%d", k / 8);
        PUT("mode", "%s", modes[k % 8]);
        break;
    case 2:
        PUT("device", "/dev/mapper/vg0-lv%d", k);
        PUT("fstype", "ext4");
        PUT("mountpoint", "/var/lib/data/%d", k);
        break;
    case 5:
        PUT("code", "%d", k % 4 ? 200 : 500);
        PUT("handler", "/api/v1/resource%d", k / 4);
        PUT("method", "%s", k % 2 ? "GET" : "POST");
        PUT("pod", "web-%d-5f7c9d8-%05x", k % 40, k * 2654435 & 0xfffff);
        break;
    case 6:
        PUT("handler", "/api/v1/resource%d", k / 12);
        PUT("le", "%s", les[k % 12]);
        break;
    case 7:
    case 8:
        PUT("container", "app");
        PUT("id", "/kubepods/burstable/pod%08x", k * 2654435);
        PUT("image", "registry.local/team/app:v1.%d", k % 9);
        PUT("namespace", "ns-%d", k % 20);
        PUT("pod", "web-%d-5f7c9d8-%05x", k % 40, k * 2654435 & 0xfffff);
        break;
    case 9:
        PUT("namespace", "ns-%d", k % 20);
        PUT("phase", "%s", phases[k % 5]);
        PUT("pod", "web-%d", k / 5);
        break;
    default:
        PUT("device", "dev%08x", k * 2654435);
        break;
    }
#undef PUT
    return labels_normalize(v, n);
}

static struct rule_spec rule_of(struct arena *a, bool is_alert, int i, int targets)
{
    int t = i % targets, kind = i % 5;
    struct str expr;
    if (!is_alert)
        expr =
            kind == 0
                ? arena_printf(a,
                               "sum by (code) "
                               "(rate(http_requests_total{handler=\"/api/v1/resource%d\"}[30s]))",
                               i % 12)
            : kind == 1 ? arena_printf(a,
                                       "avg by (instance, mode) "
                                       "(rate(node_cpu_seconds_total{instance=\"t%d\"}[30s]))",
                                       t)
            : kind == 2 ? arena_printf(a,
                                       "histogram_quantile(0.9, sum by (le) "
                                       "(rate(http_request_duration_seconds_bucket"
                                       "{handler=\"/api/v1/resource%d\"}[30s])))",
                                       i % 4)
            : kind == 3
                ? arena_printf(a,
                               "max by (namespace) "
                               "(container_memory_working_set_bytes{namespace=\"ns-%d\"})",
                               i % 20)
                : arena_printf(
                      a,
                      "sum(kube_pod_status_phase{phase=\"Running\", instance=~\"t%d|t%d\"} == 1)",
                      t, (t + 1) % targets);
    else
        expr =
            kind == 0
                ? arena_printf(
                      a, "rate(http_requests_total{code=\"500\", instance=\"t%d\"}[30s]) > 1e12", t)
            : kind == 1 ? arena_printf(a, "node_filesystem_avail_bytes{instance=\"t%d\"} < 0", t)
            : kind == 2 ? arena_printf(a, "up{instance=\"t%d\"} == 0", t)
            : kind == 3
                ? arena_printf(a, "kube_pod_status_phase{phase=\"Running\", instance=\"t%d\"} == 1",
                               t)
                : arena_printf(a,
                               "sum by (namespace) "
                               "(container_memory_working_set_bytes{instance=\"t%d\"}) > 1e15",
                               t);
    static const struct label severity = { STR_INIT("severity"), STR_INIT("warning") };
    static const struct label summary = {
        STR_INIT("summary"), STR_INIT("instance {{ $labels.instance }} value {{ $value }}")
    };
    return (struct rule_spec){ .is_alert = is_alert,
                               .name = arena_printf(a, is_alert ? "Bench%d" : "bench:rec%d", i),
                               .expr = expr,
                               .for_ms = is_alert && kind != 3 ? 60000 : 0,
                               .labels = { &severity, is_alert },
                               .annotations = { &summary, is_alert } };
}

static size_t reported;
static void count_reported(void *arg, const struct alert_spec *alerts, size_t n)
{
    (void)arg, (void)alerts;
    reported += n;
}

static void scrape(struct storage *st, struct line *lines, size_t n, int64_t t, struct rng *r)
{
    struct appender *a;
    struct err err;
    if (!storage_appender(st, NULL, &a, &err))
        exit(1);
    for (size_t i = 0; i < n; i++) {
        if (lines[i].moves)
            lines[i].v += lines[i].is_counter ? (double)(rng_u64(r) % 1000)
                                              : (double)(rng_u64(r) % 1000) - 500;
        (void)append_sample(a, &lines[i].ref, &lines[i].labels, t, lines[i].v);
    }
    if (!append_commit(a, &err))
        exit(1);
}

int main(int argc, char **argv)
{
    int targets = argc > 1 ? atoi(argv[1]) : 20, per_target = argc > 2 ? atoi(argv[2]) : 500,
        rounds = argc > 3 ? atoi(argv[3]) : 10;
    char dir[] = "/tmp/bench-rules-XXXXXX";
    struct err err = { 0 };
    struct tsdb *db;
    struct arena a;
    struct rng r;
    rng_seed(&r, 1);
    arena_init(&a, ARENA_NO_LIMIT);
    if (!mkdtemp(dir) || !tsdb_open(&(struct tsdb_options){ .fs = fs_posix(), .dir = str_c(dir) },
                                    START_MS, &db, &err)) {
        (void)fprintf(stderr, "%s\n", err.text);
        return 1;
    }
    struct storage *st = tsdb_storage(db);
    size_t n = 0;
    struct line *lines = mem_alloc_array((size_t)targets * (size_t)(per_target + 1), sizeof *lines);
    for (int t = 0; t < targets; t++)
        for (int i = 0; i < per_target; i++) {
            int family = i / ((per_target + FAMILIES - 1) / FAMILIES),
                k = i % ((per_target + FAMILIES - 1) / FAMILIES);
            lines[n++] =
                (struct line){ .labels = labels_of(&a, family, t, k),
                               .v = family == 9 ? k % 5 == 4 : (double)(rng_u64(&r) % 1000000),
                               .is_counter = family != 2 && family != 7,
                               .moves = family != 9 && (k * 37 + family * 11) % 100 < 30 };
        }
    struct rule_group *groups[GROUPS];
    for (int g = 0; g < GROUPS; g++) {
        struct rule_spec rules[RULES];
        for (int i = 0; i < RULES; i++)
            rules[i] = rule_of(&a, g >= GROUPS / 2, g % (GROUPS / 2) * RULES + i, targets);
        groups[g] =
            rule_group_new(&(struct rule_group_spec){ .file = STR("f"),
                                                      .name = arena_printf(&a, "g%d", g),
                                                      .interval_ms = INTERVAL_MS,
                                                      .query_offset_ms = RULE_OFFSET_DEFAULT,
                                                      .rules = rules,
                                                      .rules_count = RULES },
                           &err);
        if (!groups[g]) {
            (void)fprintf(stderr, "%s\n", err.text);
            return 1;
        }
    }
    const struct alert_sink sink = { .send = count_reported };
    const struct rule_env fixture = {
        .storage = st, .sink = &sink, .external_url = STR("http://p"), .resend_ms = 60000
    };
    int64_t t = START_MS;
    for (int i = 0; i < 60; i++, t += SCRAPE_MS)
        scrape(st, lines, n, t, &r);
    double rules_s = 0, kinds_s[2] = { 0 };
    for (int round = 0; round < rounds + 2; round++) {
        for (int i = 0; i < INTERVAL_MS / SCRAPE_MS; i++, t += SCRAPE_MS)
            scrape(st, lines, n, t, &r);
        for (int g = 0; g < GROUPS; g++) {
            double before = cpu();
            rule_group_evaluate(
                groups[g], &fixture,
                &(struct rule_tick){ .at = t * RULE_NS_PER_MS, .now = t * RULE_NS_PER_MS });
            if (round >= 2) {
                rules_s += cpu() - before;
                kinds_s[g >= GROUPS / 2] += cpu() - before;
            }
        }
    }
    (void)printf("series %zu\nrule_us %.1f\nrecording_us %.1f\nalerting_us %.1f\ntold %zu\n", n,
                 rules_s * 1e6 / (rounds * GROUPS * RULES),
                 kinds_s[0] * 1e6 / (rounds * GROUPS * RULES / 2),
                 kinds_s[1] * 1e6 / (rounds * GROUPS * RULES / 2), reported);
    for (int g = 0; g < GROUPS; g++)
        rule_group_release(groups[g]);
    tsdb_close(db);
    (void)fflush(stdout);
    (void)execlp("rm", "rm", "-rf", dir, (char *)NULL);
    return 1;
}
