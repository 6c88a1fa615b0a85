/* Tests the built-in alerts with a simulated clock. The expected results follow from the guarantees
 * in alert/builtin.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/builtin.h"
#include "alert/record.h"
#include "alert/store.h"
#include "base/mem.h"
#include "lib/assert_values.h"

#include <string.h>

enum { KEEP_FIRING_S = 300, EPOCH_S = 1000000 };

struct fixture {
    struct builtin_alerts *builtin;
    struct builtin_inputs inputs;
    int64_t now_s, clock_offset_s, flush_delay_ms;
    struct arena arena;

    /* The last alerts that were sent, and the number of times that any were. */
    struct alert_spec sent[BUILTIN_ALERTS_MAX];
    size_t sent_count, sends;
    size_t resolutions; /* The resolved alerts that the last run_for_s() has sent. */
};

static struct fixture fixture;

static int64_t flush_delay_ms(void *arg, struct labels labels)
{
    assert_true(labels_has(labels, STR("severity")));
    return ((struct fixture *)arg)->flush_delay_ms;
}

static int setup(void **state)
{
    (void)state;
    fixture = (struct fixture){ 0 };
    arena_init(&fixture.arena, ARENA_NO_LIMIT);
    fixture.inputs.metrics_ready = true;
    fixture.builtin =
        builtin_alerts_new(&(struct builtin_options){ .replica = STR("east"),
                                                      .external_url = STR("http://east"),
                                                      .has_query_page = true,
                                                      .keep_firing_ms = KEEP_FIRING_S * 1000,
                                                      .flush_delay_ms = flush_delay_ms,
                                                      .arg = &fixture });
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    builtin_alerts_free(fixture.builtin);
    arena_deinit(&fixture.arena);
    return 0;
}

static struct wire_time wall_time(void)
{
    return (struct wire_time){ EPOCH_S + fixture.now_s + fixture.clock_offset_s, 0 };
}

/* Evaluates the built-in alerts once a second, checks that those sent are well formed, and records
 * them in the fixture. fixture.resolutions counts only this call. */
static void run_for_s(int seconds)
{
    fixture.resolutions = 0;
    for (int second = 0; second < seconds; second++) {
        fixture.now_s++;
        const size_t count =
            builtin_alerts_evaluate(fixture.builtin, (mono_ms){ fixture.now_s * 1000 }, wall_time(),
                                    &fixture.inputs, &fixture.arena, fixture.sent);
        if (count == 0)
            continue;

        fixture.sent_count = count;
        fixture.sends++;
        for (size_t i = 0; i < count; i++) {
            const struct alert_spec *alert = &fixture.sent[i];
            assert_true(builtin_alert_has_name(labels_get(alert->labels, STR("alertname"))));
            assert_int_equal(builtin_alert_matches(alert),
                             !labels_has(alert->labels, STR("receiver")));
            assert_true(wire_time_cmp(alert->starts_at, alert->ends_at) <= 0);
            if (wire_time_cmp(alert->ends_at, wall_time()) <= 0)
                fixture.resolutions++;
        }
    }
}

static void assert_only_alert(const char *name, const char *text)
{
    const struct alert_spec *alert = &fixture.sent[0];
    assert_int_equal(fixture.sent_count, 1);
    assert_str(labels_get(alert->labels, STR("alertname")), name);
    const bool is_cluster_wide =
        labels_has(alert->labels, STR("receiver")) &&
        str_eq(labels_get(alert->labels, STR("severity")), STR("critical"));
    assert_str(labels_get(alert->annotations, STR("replica")), is_cluster_wide ? "" : "east");
    assert_true(str_find(labels_get(alert->annotations, STR("description")), str_c(text)) !=
                STR_NPOS);
}

static void crash_metrics_process(void)
{
    fixture.inputs.failures++;
    fixture.inputs.last_failure = STR("killed by SIGSEGV");
}

static void startup_fires_only_if_it_takes_too_long(void **state)
{
    (void)state;
    fixture.inputs = (struct builtin_inputs){ .unready_ms = BUILTIN_STARTUP_MS_MAX - 1 };
    run_for_s(100);

    assert_int_equal(fixture.sends, 0);

    fixture.inputs.unready_ms++;
    run_for_s(1);

    assert_only_alert("TocsinMetricsProcessDown", "after 15 minutes");
}

/* The metrics process crashes and is ready again before the next evaluation. The alert still fires
 * for KEEP_FIRING_S, and is re-sent every 15 s (BUILTIN_RESEND_MS). */
static void crash_between_evaluations_fires_and_resolves(void **state)
{
    (void)state;
    run_for_s(3);
    crash_metrics_process();

    run_for_s(1);

    assert_only_alert("TocsinMetricsProcessDown", "killed by SIGSEGV");

    run_for_s(KEEP_FIRING_S - 1);
    assert_int_equal(fixture.resolutions, 0);
    assert_int_equal(fixture.sends, KEEP_FIRING_S * 1000 / BUILTIN_RESEND_MS);

    run_for_s(1);
    assert_int_equal(fixture.resolutions, 1);

    /* The resolution is repeated for a minute, and then nothing is sent. */
    run_for_s(60);
    assert_int_equal(fixture.resolutions, 3);

    fixture.sends = 0;
    run_for_s(100);

    assert_int_equal(fixture.sends, 0);
}

/* The route takes 1000 s to flush, so the alert must fire for that long to be notified at all. */
static void brief_fault_outlasts_a_long_group_wait(void **state)
{
    (void)state;
    fixture.flush_delay_ms = 1000 * 1000;
    fixture.inputs.alerts_rejected = 7;

    run_for_s(1000);

    assert_int_equal(fixture.resolutions, 0);
    assert_only_alert("TocsinAlertsRejected", ": 7.");

    run_for_s(1);
    assert_int_equal(fixture.resolutions, 1);
}

/* Each crash comes before the alert of the previous one would resolve, and the last restart is
 * slow. The alert fires throughout, with the start time of the first evaluation. */
static void crash_loop_and_long_restart_are_one_alert(void **state)
{
    (void)state;
    for (int i = 0; i < 5; i++) {
        crash_metrics_process();

        run_for_s(KEEP_FIRING_S - 10);

        assert_int_equal(fixture.resolutions, 0);
    }

    crash_metrics_process();
    fixture.inputs.metrics_ready = false;
    run_for_s(2 * KEEP_FIRING_S);

    assert_int_equal(fixture.resolutions, 0);
    assert_int_equal(fixture.sent[0].starts_at.s, EPOCH_S + 1);

    fixture.inputs.metrics_ready = true;
    run_for_s(KEEP_FIRING_S);

    assert_int_equal(fixture.resolutions, 1);

    /* A later failure is a new alert, which waits for the cause to be known. */
    fixture.inputs.metrics_ready = false;
    run_for_s(2);
    crash_metrics_process();
    run_for_s(1);

    assert_int_equal(fixture.resolutions, 0);
    assert_int_equal(fixture.sent[0].starts_at.s, wall_time().s);
}

/* A restarting metrics process reports no conditions, which does not show that the fault is
 * gone. */
static void condition_lasts_while_metrics_process_is_not_ready(void **state)
{
    (void)state;
    fixture.inputs.metrics.text[BUILTIN_BLOCK_QUARANTINED] = STR("Corrupt.");
    run_for_s(1);

    fixture.inputs = (struct builtin_inputs){ 0 };
    run_for_s(2 * KEEP_FIRING_S);

    assert_int_equal(fixture.resolutions, 0);
    assert_only_alert("TocsinBlockQuarantined", "Corrupt.");

    fixture.inputs.metrics_ready = true;
    run_for_s(KEEP_FIRING_S);

    assert_int_equal(fixture.resolutions, 1);
}

/* The server and the metrics process both report a full disk, the latter with 100 kB of text. One
 * alert has both descriptions. run_for_s() checks that it is small enough to count as built-in. */
static void two_full_disks_are_one_alert_of_bounded_size(void **state)
{
    (void)state;
    static char long_text[100000];
    memset(long_text, 'x', sizeof long_text);
    fixture.inputs.storage_nearly_full = true;
    fixture.inputs.metrics.text[BUILTIN_DISK_NEARLY_FULL] = str_of(long_text, sizeof long_text);

    run_for_s(1);

    assert_only_alert("TocsinDiskNearlyFull", "--storage.path is nearly full. xxx");
}

static void alerts_that_exceed_the_volume_are_reported(void **state)
{
    (void)state;
    fixture.inputs.alerts_exceed_volume = true;

    run_for_s(1);

    assert_only_alert("TocsinDiskNearlyFull", "has no room for the alerts");
}

/* The next regular re-send is 15 s away, so the second send can only come from the retry. */
static void failed_send_is_retried_at_once(void **state)
{
    (void)state;
    crash_metrics_process();
    run_for_s(2);

    assert_int_equal(fixture.sends, 1);

    builtin_alerts_retry(fixture.builtin);
    run_for_s(2);

    assert_int_equal(fixture.sends, 2);
}

static void clock_set_back_changes_no_duration(void **state)
{
    (void)state;
    crash_metrics_process();
    run_for_s(1);
    fixture.clock_offset_s = -3600;

    run_for_s(KEEP_FIRING_S - 1);

    assert_int_equal(fixture.resolutions, 0);

    run_for_s(1);
    assert_int_equal(fixture.resolutions, 1);
}

/* A flood exhausts first the memory budget and then the limit per alertname. The real
 * TocsinAlertsRejected alert, in fixture.sent[0], must be admitted in both cases. */
static void store_admits_builtin_alerts_beyond_its_limits(void **state)
{
    (void)state;
    struct alert_slot *slot;
    fixture.inputs.alerts_rejected = 1;
    run_for_s(1);

    /* The flood imitates the built-in alert as closely as it can. */
    const struct alert_store_options limits[] = { { .bytes_max = 1 << 18 },
                                                  { .per_alertname_limit = 1 } };

    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        struct alert_store *store = alert_store_new(&limits[i]);
        struct alert_spec imitation = fixture.sent[0];
        struct label labels[] = { imitation.labels.v[0], imitation.labels.v[1] };
        enum alert_change change = ALERT_NEW;
        imitation.labels.v = labels;

        for (int id = 0; id < 1000; id++) {
            labels[1].value = arena_printf(&fixture.arena, "%d", id);
            change = alert_store_put(store, wall_time(), &imitation, &slot);
        }

        assert_int_not_equal(change, ALERT_NEW);
        assert_int_equal(alert_store_put(store, wall_time(), &fixture.sent[0], &slot), ALERT_NEW);
        alert_store_free(store);
    }

    /* An alert with more than 8 KiB of text does not count as built-in. */
    struct alert_spec large = fixture.sent[0];
    large.generator_url = arena_printf(&fixture.arena, "%9000s", "");

    assert_false(builtin_alert_matches(&large));
}

static void safe_mode_alert_has_a_summary_a_link_and_a_lifetime(void **state)
{
    (void)state;
    fixture.inputs.safe_mode = true;

    run_for_s(1);

    assert_only_alert("TocsinSafeMode", "stored alerts");
    assert_str(labels_get(fixture.sent[0].annotations, STR("summary")),
               "The server crashed repeatedly on east.");
    assert_str(fixture.sent[0].generator_url,
               "http://east/graph?g0.expr=tocsin_safe_mode&g0.tab=1");
    assert_time_equal(fixture.sent[0].ends_at, wire_time_add_ms(wall_time(), BUILTIN_LIFETIME_MS));
}

static void sender_failure_is_described_by_its_latest_cause(void **state)
{
    (void)state;
    fixture.inputs.sender_failure = STR("It crashed.");
    run_for_s(1);

    fixture.inputs.sender_failure = STR("It hung.");
    run_for_s(BUILTIN_RESEND_MS / 1000);

    assert_only_alert("TocsinSenderFailed", "hung");
    assert_str(labels_get(fixture.sent[0].annotations, STR("description")), "It hung.");
}

static void repaired_configuration_resolves_its_alert_at_once(void **state)
{
    (void)state;
    fixture.inputs.config_error = STR("Line 3 is invalid.");
    run_for_s(1);
    assert_only_alert("TocsinConfigInvalid", "Line 3");

    fixture.inputs.config_error = STR_EMPTY;
    run_for_s(1);

    assert_int_equal(fixture.resolutions, 1);
    assert_time_equal(fixture.sent[0].ends_at, wall_time());
}

/* Two rollouts of almost 15 minutes do not add up. */
static void differing_delivery_fires_after_15_minutes(void **state)
{
    (void)state;
    for (int rollout = 0; rollout < 2; rollout++) {
        fixture.inputs.delivery_differs = false;
        run_for_s(1);
        fixture.inputs.delivery_differs = true;
        run_for_s(15 * 60);
        assert_int_equal(fixture.sends, 0);
    }

    run_for_s(1);
    assert_only_alert("TocsinDeliveryDiffers", "--no-cluster.share-alerts");
    assert_str(labels_get(fixture.sent[0].labels, STR("severity")), "critical");

    fixture.inputs.delivery_differs = false;
    run_for_s(1);
    assert_int_equal(fixture.resolutions, 1);
}

/* The receiver is reported as failing until 10 s, so its alert fires at 9 s and resolves at
 * 10 s. */
static void failing_receiver_has_an_alert_until_its_warning_ends(void **state)
{
    (void)state;
    fixture.inputs.failing =
        (struct builtin_failing_receivers){ .v = { { .name = STR("pager"), .until.ms = 10000 } },
                                            .n = 1 };

    run_for_s(9);
    assert_only_alert("TocsinNotificationsFailing",
                      "No replica could deliver to the receiver pager");
    assert_str(labels_get(fixture.sent[0].labels, STR("receiver")), "pager");
    assert_str(labels_get(fixture.sent[0].labels, STR("severity")), "critical");
    assert_false(labels_has(fixture.sent[0].annotations, STR("replica")));
    assert_str(fixture.sent[0].generator_url, "http://east/#/history?failed=true&receiver=pager");
    assert_int_equal(fixture.resolutions, 0);

    run_for_s(1);
    assert_int_equal(fixture.resolutions, 1);
}

/* No replica delivers until 10 s, and a peer does from then on. */
static void critical_alert_resolves_when_only_this_replica_fails(void **state)
{
    (void)state;
    fixture.inputs.failing.n = 1;
    fixture.inputs.failing.v[0] =
        (struct builtin_failing_receiver){ .name = STR("pager"),
                                           .until.ms = 10000,
                                           .failing_integrations = 1,
                                           .local_error = { "slack[0]: timeout" } };

    run_for_s(10);
    assert_int_equal(fixture.resolutions, 1);

    run_for_s(80);
    assert_only_alert("TocsinNotificationsFailing", "A peer has delivered");
    assert_str(labels_get(fixture.sent[0].labels, STR("severity")), "warning");
    const struct str summary = labels_get(fixture.sent[0].annotations, STR("summary"));
    assert_contains(summary, "Notifications to pager are failing on ");
    assert_contains(summary, "(slack[0]: timeout)");
}

static void summary_says_at_once_that_a_receiver_works_again(void **state)
{
    (void)state;
    fixture.inputs.failing.n = 1;
    fixture.inputs.failing.v[0] =
        (struct builtin_failing_receiver){ .name = STR("pager"), .until.ms = 300000 };
    run_for_s(2);

    fixture.inputs.failing.v[0].works_again = true;
    run_for_s(1);
    assert_str(labels_get(fixture.sent[0].annotations, STR("summary")),
               "Notifications to pager were failing, but the last notification or test succeeded.");
}

/* ---- Restarts ---- */

static struct alert_store *new_store(uint64_t process_id)
{
    return alert_store_new(&(struct alert_store_options){ .process_id = process_id });
}

/* Replaces the built-in alerts with those of a new process, whose metrics are not ready yet. */
static void start_process(void)
{
    builtin_alerts_free(fixture.builtin);
    fixture.inputs = (struct builtin_inputs){ 0 };
    fixture.builtin =
        builtin_alerts_new(&(struct builtin_options){ .replica = STR("east"),
                                                      .external_url = STR("http://east"),
                                                      .has_metrics = true,
                                                      .resolves_restored = true,
                                                      .keep_firing_ms = KEEP_FIRING_S * 1000,
                                                      .flush_delay_ms = flush_delay_ms,
                                                      .arg = &fixture });
}

/* Evaluates the alerts once a second, and stores those that are sent. */
static void run_with_store(struct alert_store *store, int seconds)
{
    for (int second = 0; second < seconds; second++) {
        fixture.sent_count = 0;
        run_for_s(1);
        for (size_t i = 0; i < fixture.sent_count; i++) {
            struct alert_slot *slot;
            fixture.sent[i].group = ALERT_GROUP_BUILTIN;
            alert_store_put(store, wall_time(), &fixture.sent[i], &slot);
        }
    }
}

/* Passes all alerts through their encoding for the disk or for peers. */
static void transfer_alerts(const struct alert_store *from, struct alert_store *to,
                            enum alert_origin origin)
{
    struct alert_slot *slot;
    for (uint32_t cursor = 0; (slot = alert_store_next(from, &cursor)) != NULL;) {
        struct buf encoded = { 0 };
        alert_record_write(&encoded, slot->fp, slot->reports, slot->value,
                           origin == ALERT_FROM_DISK ? ALERT_TO_DISK : ALERT_TO_PEERS);
        struct str rest = buf_view(&encoded), bytes;
        struct alert_record record;
        assert_true(alert_snapshot_next(&rest, &bytes));
        assert_true(alert_record_parse(&fixture.arena, bytes, &record, &(struct err){ 0 }));
        alert_store_merge(to, wall_time(), &record.update, origin, &slot);
        buf_deinit(&encoded);
    }
}

/* Frees the store, and returns that of the next process. */
static struct alert_store *restart(struct alert_store *old, uint64_t process_id)
{
    struct alert_store *store = new_store(process_id);
    transfer_alerts(old, store, ALERT_FROM_DISK);
    alert_store_restored(store, wall_time(), wall_time());
    alert_store_free(old);
    start_process();
    return store;
}

static const struct alert_slot *only_alert(const struct alert_store *store)
{
    assert_int_equal(alert_store_count(store), 1);
    return alert_store_next(store, &(uint32_t){ 0 });
}

static enum alert_state only_state(const struct alert_store *store)
{
    return alert_slot_state(only_alert(store), wall_time());
}

/* The second process still has the fault, and the third does not. */
static void restored_alert_resolves_once_its_condition_is_checked(void **state)
{
    (void)state;
    struct alert_store *store = new_store(/*process_id=*/10);
    for (uint64_t process_id = 20; process_id <= 30; process_id += 10) {
        fixture.inputs.config_error = STR("No such file.");
        run_with_store(store, 5);
        store = restart(store, process_id);
    }

    run_with_store(store, 100);
    assert_int_equal(only_state(store), ALERT_FIRING);

    fixture.inputs.metrics_ready = true;
    run_with_store(store, 1);
    assert_int_equal(only_state(store), ALERT_RESOLVED);

    run_with_store(store, 100);
    const struct labels annotations = alert_annotations(only_alert(store)->value, &fixture.arena);
    assert_str(labels_get(annotations, STR("description")), "No such file.");
    alert_store_free(store);
}

static void restored_alert_waits_while_its_condition_is_undecided(void **state)
{
    (void)state;
    struct alert_store *store = new_store(/*process_id=*/10);
    fixture.inputs.metrics.text[BUILTIN_RULE_GROUP_BEHIND] = STR("Slow.");
    run_with_store(store, 1);
    store = restart(store, /*process_id=*/20);

    fixture.inputs.metrics_ready = true;
    fixture.inputs.metrics.undecided = 1u << BUILTIN_RULE_GROUP_BEHIND;
    run_with_store(store, 100);
    assert_int_equal(only_state(store), ALERT_FIRING);

    fixture.inputs.metrics.undecided = 0;
    run_with_store(store, 1);
    assert_int_equal(only_state(store), ALERT_RESOLVED);
    alert_store_free(store);
}

static void restored_alert_about_an_event_fires_until_it_expires(void **state)
{
    (void)state;
    struct alert_store *store = new_store(/*process_id=*/10);
    fixture.inputs.rejections.critical = STR("The mail server rejected a@x.");
    run_with_store(store, 1);
    store = restart(store, /*process_id=*/20);

    fixture.inputs.metrics_ready = true;
    run_with_store(store, BUILTIN_LIFETIME_MS / 1000 - 1);

    assert_int_equal(only_state(store), ALERT_FIRING);
    alert_store_free(store);
}

static void restart_leaves_the_alert_of_a_peer_unchanged(void **state)
{
    (void)state;
    struct alert_store *peer = new_store(/*process_id=*/10), *store = new_store(/*process_id=*/20);
    fixture.inputs.config_error = STR("No such file.");
    run_with_store(peer, 1);
    transfer_alerts(peer, store, ALERT_FROM_PEER);
    store = restart(store, /*process_id=*/30);

    fixture.inputs.metrics_ready = true;
    run_with_store(store, 100);

    assert_int_equal(only_state(store), ALERT_FIRING);
    assert_int_equal(only_alert(store)->reports->n, 1);
    alert_store_free(store);
    alert_store_free(peer);
}

static void delivery_error_names_the_status_or_else_the_cause(void **state)
{
    (void)state;
    static const struct {
        enum err_cause cause;
        int http_status;
        const char *summary;
    } cases[] = {
        { ERR_CAUSE_TEMPLATE, 404, "x[0]: status code 404" },
        { ERR_CAUSE_DNS, 0, "x[0]: DNS lookup failed" },
        { ERR_CAUSE_MAIL_REJECTED, 0, "x[0]: rejected by the mail server" },
        { ERR_CAUSE_NONE, 0, "x[0]: see the log for the error" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct builtin_delivery_error summary =
            builtin_delivery_error_of(STR("x[0]"), cases[i].cause, cases[i].http_status);
        assert_string_equal(summary.text, cases[i].summary);
    }
}

/* At most BUILTIN_RECEIVERS_MAX failing receivers have an alert. A further one gets its alert only
 * when the resolution of another is no longer being re-sent. */
static void receiver_beyond_the_limit_waits_for_an_alert_to_end(void **state)
{
    (void)state;
    struct builtin_failing_receivers *failing = &fixture.inputs.failing;
    failing->n = BUILTIN_RECEIVERS_MAX;
    for (size_t i = 0; i < failing->n; i++) {
        failing->v[i].name = arena_printf(&fixture.arena, "team%zu", i);
        failing->v[i].until = MONO_NEVER;
    }
    run_for_s(1);
    assert_int_equal(fixture.sent_count, BUILTIN_RECEIVERS_MAX);
    for (size_t i = 0; i < fixture.sent_count; i++)
        assert_contains(fixture.sent[i].generator_url, "&receiver=team");

    /* All recover, and another one fails. */
    failing->n = 1;
    failing->v[0].name = STR("late");
    run_for_s(1);
    assert_int_equal(fixture.sent_count, BUILTIN_RECEIVERS_MAX);
    assert_int_equal(fixture.resolutions, BUILTIN_RECEIVERS_MAX);

    /* The resolutions are repeated for a minute. */
    run_for_s(61);
    assert_only_alert("TocsinNotificationsFailing", "receiver late");
    assert_str(labels_get(fixture.sent[0].labels, STR("receiver")), "late");
}

static void other_alertnames_are_not_builtin(void **state)
{
    (void)state;
    assert_false(builtin_alert_has_name(STR("DiskFull")));
    assert_false(builtin_alert_has_name(STR("TocsinCustom")));
}

/* builtin_alert_matches() decides whether an alert bypasses the store's limits. The bound on its
 * size keeps a client from using that to fill the memory. */
static void exemption_from_limits_covers_8_kib_of_text(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("alertname"), STR("TocsinSafeMode") },
                                    { STR("severity"), STR("critical") } };
    const struct label annotation = { STR("text"), arena_printf(&fixture.arena, "%*s",
                                                                8192 - (int)strlen("text"), "") };
    struct alert_spec spec = { .labels = { labels, 2 }, .annotations = { &annotation, 1 } };
    assert_true(builtin_alert_matches(&spec));

    spec.generator_url = STR("u");
    assert_false(builtin_alert_matches(&spec));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(startup_fires_only_if_it_takes_too_long),
        TEST(crash_between_evaluations_fires_and_resolves),
        TEST(brief_fault_outlasts_a_long_group_wait),
        TEST(crash_loop_and_long_restart_are_one_alert),
        TEST(condition_lasts_while_metrics_process_is_not_ready),
        TEST(two_full_disks_are_one_alert_of_bounded_size),
        TEST(alerts_that_exceed_the_volume_are_reported),
        TEST(failed_send_is_retried_at_once),
        TEST(clock_set_back_changes_no_duration),
        TEST(store_admits_builtin_alerts_beyond_its_limits),
        TEST(safe_mode_alert_has_a_summary_a_link_and_a_lifetime),
        TEST(sender_failure_is_described_by_its_latest_cause),
        TEST(repaired_configuration_resolves_its_alert_at_once),
        TEST(differing_delivery_fires_after_15_minutes),
        TEST(failing_receiver_has_an_alert_until_its_warning_ends),
        TEST(critical_alert_resolves_when_only_this_replica_fails),
        TEST(summary_says_at_once_that_a_receiver_works_again),
        TEST(restored_alert_resolves_once_its_condition_is_checked),
        TEST(restored_alert_waits_while_its_condition_is_undecided),
        TEST(restored_alert_about_an_event_fires_until_it_expires),
        TEST(restart_leaves_the_alert_of_a_peer_unchanged),
        TEST(delivery_error_names_the_status_or_else_the_cause),
        TEST(receiver_beyond_the_limit_waits_for_an_alert_to_end),
        TEST(other_alertnames_are_not_builtin),
        TEST(exemption_from_limits_covers_8_kib_of_text),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
