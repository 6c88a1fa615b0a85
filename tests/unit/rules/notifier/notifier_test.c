/* Tests alert relabeling, Alertmanager URLs and the alert queue. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "rules/notifier/notifier.h"

static struct labels pairs(struct arena *a, const char *const *texts)
{
    size_t n = 0;
    struct label *v = arena_alloc_array(a, 8, sizeof *v);
    for (; texts[2 * n]; n++)
        v[n] = (struct label){ str_c(texts[2 * n]), str_c(texts[2 * n + 1]) };
    return labels_normalize(v, n);
}
#define PAIRS(a, ...) pairs((a), (const char *const[]){ __VA_ARGS__, NULL, NULL })

static void sent_alerts_get_external_labels_without_replica_label(void **state)
{
    struct arena a;
    struct err err;
    struct relabel_rule drop = { .regex_text = STR("replica"),
                                 .has_regex = true,
                                 .action_text = STR("labeldrop"),
                                 .has_action = true };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(relabel_rule_prepare(&drop, NAMES_UTF8, &err));
    const struct alert_spec alert = { .labels = PAIRS(&a, "alertname", "X", "zone", "own") };
    struct alert_spec out[1];
    struct labels external = PAIRS(&a, "replica", "r1", "zone", "z", "cluster", "c");
    assert_int_equal(notifier_relabel(&drop, 1, external, &a, &alert, 1, out), 1);
    assert_true(
        labels_eq(out[0].labels, PAIRS(&a, "alertname", "X", "zone", "own", "cluster", "c")));
    relabel_rule_deinit(&drop);
    arena_deinit(&a);
}

static struct notifier_alert *new_named_alert(const char *name)
{
    const struct label l = { STR("alertname"), str_c(name) };
    return notifier_alert_new(&(struct alert_spec){
        .labels = { &l, 1 }, .starts_at = { 1, 5000000 }, .ends_at = { 2, 0 } });
}

static void full_alert_queue_drops_the_oldest_alert(void **state)
{
    struct notifier_queue q = { .capacity = 3 };
    struct notifier_alert *t[5];
    struct buf body = { 0 };
    static const char *const names[] = { "a", "b", "c", "d", "e" };
    (void)state;
    for (size_t i = 0; i < 5; i++)
        t[i] = new_named_alert(names[i]);

    /* The result is the number of dropped alerts. Adding c and d drops a, so b is sent first. */
    assert_int_equal(notifier_queue_add(&q, t, 2), 0);
    assert_int_equal(notifier_queue_add(&q, t + 2, 2), 1);
    assert_int_equal(notifier_queue_pop_batch(&q, 1, &body), 1);
    assert_string_equal(
        body.p,
        "[{\"endsAt\":\"1970-01-01T00:00:02.000Z\",\"startsAt\":\"1970-01-01T00:00:01.005Z\","
        "\"labels\":{\"alertname\":\"b\"}}]");

    /* Two queued alerts and two of the new ones are dropped. */
    assert_int_equal(notifier_queue_add(&q, t, 5), 4);
    assert_int_equal(q.n, 3);
    notifier_queue_deinit(&q);
    for (size_t i = 0; i < 5; i++)
        notifier_alert_release(t[i]);
    buf_deinit(&body);
}

static void alertmanager_urls_are_deduplicated(void **state)
{
    struct arena a;
    struct err err = { 0 };
    struct notifier_targets list_urls;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    const struct labels targets[] = { PAIRS(&a, "__address__", "h1:9093"),
                                      PAIRS(&a, "__address__", "h2:9093"),
                                      PAIRS(&a, "__address__", "h1:9093") };
    const struct target_group group = { .source = STR("0"),
                                        .targets = targets,
                                        .targets_count = 3,
                                        .labels = PAIRS(&a, "__scheme__", "https") };
    const struct alertmanager_config c = { .scheme = STR("http"),
                                           .path_prefix = STR("/x/"),
                                           .api_version = STR("v2") };
    const struct target_group *made = target_group_new(&group);
    const struct target_set *set = target_set_new(&made, 1);
    notifier_targets_build(&c, set, &a, &list_urls, &err);
    assert_int_equal(list_urls.urls_count, 2);
    assert_true(str_eq(list_urls.urls[0], STR("https://h1:9093/x/api/v2/alerts")));
    target_set_release(set);
    target_group_release(made);
    arena_deinit(&a);
}

/* Adds and removes random numbers of alerts, and compares the drop counts and the JSON batches with
 * a model of two sequence numbers. t[] holds its 26 alerts twice, so that a batch can start at any
 * of them. */
static void alert_queue_keeps_its_order_while_it_wraps_and_grows(void **state)
{
    enum { TEXTS = 26 };
    struct notifier_alert *t[2 * TEXTS];
    struct buf body = { 0 }, want = { 0 };
    struct rng rng;
    (void)state;
    rng_seed(&rng, /*seed=*/1);
    for (size_t i = 0; i < TEXTS; i++)
        t[i] = t[TEXTS + i] = new_named_alert((char[]){ (char)('a' + i), 0 });
    for (size_t capacity = 1; capacity < 40; capacity += 3) {
        struct notifier_queue q = { .capacity = capacity };
        size_t oldest = 0, next = 0; /* The sequence numbers of the oldest and the next alert. */
        for (size_t step = 0; step < 60; step++) {
            const size_t added = rng_u64(&rng) % (2 + step / 3), most = rng_u64(&rng) % 5;
            const size_t dropped =
                next + added - oldest > capacity ? next + added - oldest - capacity : 0;
            assert_int_equal(notifier_queue_add(&q, t + next % TEXTS, added), dropped);
            next += added;
            oldest += dropped;
            const size_t taken = next - oldest < most ? next - oldest : most;
            buf_reset(&body);
            buf_reset(&want);
            for (size_t i = 0; i < taken; i++, oldest++)
                buf_printf(&want, "%c%.*s", i ? ',' : '[', (int)t[oldest % TEXTS]->n,
                           t[oldest % TEXTS]->p);
            buf_c(&want, taken ? "]" : "[]");
            assert_int_equal(notifier_queue_pop_batch(&q, most, &body), taken);
            assert_string_equal(body.p, want.p);
        }
        notifier_queue_deinit(&q);
        assert_true(q.capacity == capacity && q.v == NULL);
    }
    for (size_t i = 0; i < TEXTS; i++)
        notifier_alert_release(t[i]);
    buf_deinit(&body);
    buf_deinit(&want);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sent_alerts_get_external_labels_without_replica_label),
        cmocka_unit_test(full_alert_queue_drops_the_oldest_alert),
        cmocka_unit_test(alertmanager_urls_are_deduplicated),
        cmocka_unit_test(alert_queue_keeps_its_order_while_it_wraps_and_grows),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
