/* Tests escalation and fallback on one replica. The expected times follow from
 * docs/guides/escalation.md. group_interval is long, so that only the feature's own timers can meet them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/alert_fixture.h"
#include "silence/ack.h"

enum { DAY_S = 86400 };

#define ROUTE        "route: {receiver: first, group_wait: 30s, group_interval: 1h, repeat_interval: 4h"
#define STEPS        ", escalation: [{after: 10m, receiver: second}, {after: 20m, receiver: third}]"
#define HOOK         "webhook_configs: [{url: 'http://x/'}]"
#define FALLBACK(to) "fallback: {receiver: " to ", after: 2m}, "
#define THREE_HOOKS(first, second)                                                                 \
    "}\nreceivers:\n- {name: first, " first HOOK "}\n- {name: second, " second HOOK                \
    "}\n- {name: third, " HOOK "}\n"

#define ESCALATING   ROUTE STEPS THREE_HOOKS("", "")
#define FALLING_BACK ROUTE THREE_HOOKS(FALLBACK("second"), "")

struct fixture {
    struct alert_fixture w;
    enum send_outcome first, second; /* How these receivers respond. */
    int64_t retry_after_ms;          /* If not 0, the first receiver fails with status 429. */
    size_t checked;
};

static enum send_outcome respond(void *arg, struct alert_fixture_sent *s, int64_t *delay_ms)
{
    const struct fixture *f = arg;
    *delay_ms = 2;
    if (str_eq(s->receiver, STR("first")))
        s->retry_after_ms = f->retry_after_ms;
    return str_eq(s->receiver, STR("first"))    ? f->first
           : str_eq(s->receiver, STR("second")) ? f->second
                                                : SEND_DONE;
}

static int set_up(void **state)
{
    static struct fixture f;
    f = (struct fixture){ .first = SEND_DONE, .second = SEND_DONE };
    alert_fixture_init(&f.w, 1);
    f.w.respond = respond;
    f.w.respond_arg = &f;
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    alert_fixture_deinit(&((struct fixture *)*state)->w);
    return 0;
}

/* Runs until the given second, and returns the new successful notifications as "second receiver alerts;". */
static const char *until(struct fixture *f, int64_t second)
{
    struct alert_fixture *w = &f->w;
    alert_fixture_run(w, second * 1000 - (w->now.ms - ALERT_FIXTURE_START));

    const char *text = "";
    for (; f->checked < w->sent_count; f->checked++) {
        const struct alert_fixture_sent *s = &w->sent[f->checked];
        if (s->outcome == SEND_DONE)
            text = arena_printf(&w->arena, "%s%d %.*s %.*s;%c", text, (int)(s->at_ms / 1000),
                                STR_ARG(s->receiver), STR_ARG(s->alerts), 0)
                       .p;
    }
    return text;
}

static void fire(struct fixture *f, const char *labels)
{
    alert_fixture_post(&f->w, labels, DAY_S * 1000LL);
}

static void resolve(struct fixture *f, const char *labels)
{
    alert_fixture_post(&f->w, labels, 0);
}

static void acknowledge(struct fixture *f, const char *labels, int64_t seconds)
{
    struct alert_fixture *w = &f->w;
    const struct silence_spec spec =
        ack_encode(&w->arena, &(struct ack_spec){ .alerts = &alert_fixture_slot(w, labels)->fp,
                                                  .alerts_count = 1,
                                                  .created_at = alert_fixture_wall(w),
                                                  .expires_at = alert_fixture_at(w, seconds * 1000),
                                                  .created_by = STR("ann"),
                                                  .comment = STR("") });
    struct silence_changes changes;
    char id[SILENCE_ID_TEXT];
    assert_true(silence_store_set(w->silences, alert_fixture_wall(w), &spec, &w->rng, id, &changes,
                                  &(struct err){ 0 }));
    silence_store_apply(w->silences, &changes);
    silence_changes_deinit(&changes);
}

/* Restarts the dispatcher with the timers that it has journaled. */
static void restart(struct fixture *f, const char *config)
{
    struct alert_fixture *w = &f->w;
    struct str records = arena_str(&w->arena, buf_view(dispatch_timer_records(w->d))), bytes;
    alert_fixture_stop_dispatch(w);
    alert_fixture_init_dispatch(w);
    alert_fixture_peers(w, NULL, true);
    while (alert_snapshot_next(&records, &bytes)) {
        struct alert_record record;
        assert_true(alert_record_parse(&w->arena, bytes, &record, &(struct err){ 0 }));
        dispatch_restore_timer(w->d, &record.timer);
    }
    alert_fixture_configure(w, config);
}

/* ---- Escalation ---- */

static void steps_count_from_the_flush_and_get_the_resolution(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    alert_fixture_post_at(&f->w, "n=a", -3600000, DAY_S * 1000LL);
    assert_string_equal(until(f, 2000), "0 first a;600 second a;1200 third a;");
    assert_int_equal(counter_get(&dispatch_stats(f->w.d)->escalations_sent), 2);

    resolve(f, "n=a");
    assert_string_equal(until(f, 6000),
                        "3600 first a(resolved);4200 second a(resolved);4800 third a(resolved);");
    assert_int_equal(dispatch_groups_count(f->w.d), 0);
}

static void step_that_was_not_notified_gets_no_resolution(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    assert_string_equal(until(f, 700), "30 first a;630 second a;");
    resolve(f, "n=a");
    assert_string_equal(until(f, DAY_S), "3630 first a(resolved);4230 second a(resolved);");
}

static void each_alert_escalates_from_its_own_first_flush(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 1);
    fire(f, "n=b");
    until(f, 2);
    fire(f, "n=c");
    until(f, 100);
    fire(f, "n=d");
    assert_string_equal(until(f, 1000), "630 second a b c;");
    assert_string_equal(until(f, 4500), "1230 third a b c;3630 first a b c d;4230 second a b c d;");
}

static void flapping_between_flushes_does_not_restart_the_steps(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 100);
    resolve(f, "n=a");
    until(f, 200);
    fire(f, "n=a");
    until(f, 500);
    fire(f, "n=a");
    assert_string_equal(until(f, 1000), "630 second a;");
}

/* The group of the step is flushed at other times and does not see the resolution. */
static void incident_after_notified_resolution_restarts_the_steps(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 3000);
    resolve(f, "n=a");
    assert_string_equal(until(f, 3700), "3630 first a(resolved);");
    fire(f, "n=a");
    assert_string_equal(until(f, 6000), "3730 first a;4330 second a;4930 third a;");
}

static void incident_that_ends_an_acknowledgement_restarts_the_steps(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 700);
    acknowledge(f, "n=a", DAY_S);
    until(f, 800);
    resolve(f, "n=a");
    until(f, 900);
    fire(f, "n=a");
    assert_string_equal(until(f, 3000), "1500 second a;2100 third a;");
}

static void steps_do_not_start_while_the_primary_is_muted(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    alert_fixture_silence(&f->w, "n=a", 0, 2000000);
    fire(f, "n=a");
    assert_string_equal(until(f, 4500), "3630 first a;4230 second a;");
}

static void steps_run_while_the_primary_fails(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    f->first = SEND_RETRY;
    fire(f, "n=a");
    assert_string_equal(until(f, 700), "630 second a;");
}

static void acknowledgement_stops_steps_and_keeps_the_resolution(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    fire(f, "n=b");
    until(f, 100);
    acknowledge(f, "n=a", DAY_S);
    assert_string_equal(until(f, 700), "630 second b;");
    acknowledge(f, "n=b", DAY_S);
    assert_string_equal(until(f, 50005), "");

    resolve(f, "n=a");
    resolve(f, "n=b");
    assert_string_equal(until(f, 60000),
                        "50010 second b(resolved);50430 first a(resolved) b(resolved);");
}

static void acknowledgement_ends_the_retries_of_a_step(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    f->second = SEND_RETRY;
    fire(f, "n=a");
    until(f, 640);
    acknowledge(f, "n=a", DAY_S);
    f->second = SEND_DONE;
    assert_string_equal(until(f, 3000), "");
}

static void step_follows_the_end_of_a_silence_or_acknowledgement(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 100);
    alert_fixture_silence(&f->w, "n=a", 0, 705000);
    assert_string_equal(until(f, 1000), "810 second a;");
    acknowledge(f, "n=a", 405);
    assert_string_equal(until(f, 2000), "1410 third a;");
}

static void children_inherit_steps_unless_they_set_their_own(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(
        &f->w, ROUTE STEPS
        ", routes: [{matchers: [n=a]}, {matchers: [n=b], escalation: []}, {matchers: [n=c], "
        "escalation: [{after: 1m, receiver: first}, {after: 2m, receiver: first}]}]" THREE_HOOKS(
            "", ""));
    fire(f, "n=a");
    fire(f, "n=b");
    fire(f, "n=c");
    until(f, 31);
    assert_string_equal(until(f, 2000), "90 first c;150 first c;630 second a;1230 third a;");
}

static void steps_survive_reloads_and_restarts(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ESCALATING);
    fire(f, "n=a");
    until(f, 300);
    restart(f, ESCALATING);
    assert_string_equal(until(f, 700), "630 second a;");
    alert_fixture_configure(&f->w, ROUTE
                            ", escalation: [{after: 1m, receiver: first}, {after: 5m, receiver: "
                            "second}, {after: 15m, receiver: third}]" THREE_HOOKS("", ""));
    assert_string_equal(until(f, 2000), "700 first a;930 third a;");
}

/* ---- Fallback ---- */

static void fallback_is_unused_while_the_primary_recovers_in_time(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, FALLING_BACK);
    f->first = SEND_RETRY;
    fire(f, "n=a");
    until(f, 40);
    f->first = SEND_DONE;
    until(f, 50000);
    assert_int_equal(alert_fixture_sent_to(&f->w, "second"), 0);
}

static void fallback_takes_over_and_the_primary_is_still_retried(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, FALLING_BACK);
    f->first = SEND_RETRY;
    fire(f, "n=a");
    assert_string_equal(until(f, 200), "150 second a;");
    assert_int_equal(counter_get(&dispatch_stats(f->w.d)->fallbacks_sent), 1);

    f->first = SEND_DONE;
    assert_non_null(strstr(until(f, 400), " first a;"));
    fire(f, "n=b");
    assert_null(strstr(until(f, 50000), "second"));
    resolve(f, "n=a");
    assert_non_null(strstr(until(f, 60000), " second a(resolved);"));
}

static void fallback_takes_over_during_a_rate_limit(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, FALLING_BACK);
    f->first = SEND_FAIL;
    f->retry_after_ms = 600000;
    fire(f, "n=a");
    assert_string_equal(until(f, 200), "150 second a;");
    assert_int_equal(alert_fixture_sent_to(&f->w, "first"), 1);
}

static void permanent_errors_follow_the_chain_at_once(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ROUTE THREE_HOOKS(FALLBACK("second"), FALLBACK("third")));
    f->first = f->second = SEND_FAIL;
    fire(f, "n=a");
    assert_string_equal(until(f, 100), "30 third a;");
    f->first = SEND_DONE;
    assert_string_equal(until(f, 4000), "3630 first a;");
}

static void fallback_timer_survives_reloads_and_restarts(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, FALLING_BACK);
    f->first = SEND_RETRY;
    fire(f, "n=a");
    until(f, 70);
    alert_fixture_configure(&f->w, FALLING_BACK);
    until(f, 110);
    restart(f, FALLING_BACK);
    assert_string_equal(until(f, 400), "150 second a;");
}

static void receiver_of_a_step_uses_its_fallback(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(
        &f->w,
        ROUTE ", escalation: [{after: 10m, receiver: second}]" THREE_HOOKS("", FALLBACK("third")));
    f->second = SEND_RETRY;
    fire(f, "n=a");
    until(f, 500);
    fire(f, "n=b");
    assert_string_equal(until(f, 1000), "750 third a;");
    assert_int_equal(route_kind_of_key(f->w.sent[0].group_key), ROUTE_CONFIGURED);
    assert_int_equal(route_kind_of_key(f->w.sent[1].group_key), ROUTE_ESCALATION);
    assert_int_equal(route_kind_of_key(STR("{}/escalation{to=\"x\"}/fallback{from=\"x\"}:{}")),
                     ROUTE_FALLBACK);
    assert_int_equal(route_kind_of_key(STR("{}:{a=\"\\\"/fallback{\"}")), ROUTE_CONFIGURED);
}

/* ---- Changes of the extensions file ---- */

static void change_extensions(struct fixture *f, const char *yaml)
{
    struct dispatch_config config = alert_fixture_read(yaml);
    config.continues_flushes = true;
    alert_fixture_step(&f->w,
                       &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = &config });
    route_tree_release(f->w.routes);
    f->w.routes = config.routes;
    notify_receivers_release(config.receivers);
}

/* The earlier peer is an Alertmanager that sends nothing, so each flush waits 15 s. */
static void extension_change_does_not_restart_the_peer_wait(void **state)
{
    struct fixture *f = *state;
    static const struct sender_member pair[] = { { STR_INIT("a"), false, false },
                                                 { STR_INIT("b"), true, false } };
    alert_fixture_peers(&f->w, &(struct sender_members){ pair, 2, 1 }, true);
    alert_fixture_configure(&f->w, FALLING_BACK);
    fire(f, "n=a");
    assert_string_equal(until(f, 40), "");
    change_extensions(f, ESCALATING);
    assert_string_equal(until(f, 650), "45 first a;");
    change_extensions(f, ESCALATING);
    assert_string_equal(until(f, 1250), "655 second a;");

    /* A step that is removed is not notified. */
    change_extensions(f, FALLING_BACK);
    assert_string_equal(until(f, 2000), "");
}

/* Alertmanager keeps retrying the firing notification of an alert that has resolved since. */
static void extension_change_keeps_the_retry_of_a_short_alert(void **state)
{
    struct fixture *f = *state;
    f->first = SEND_RETRY;
    alert_fixture_configure(&f->w, FALLING_BACK);
    fire(f, "n=a");
    assert_string_equal(until(f, 35), "");
    resolve(f, "n=a");
    change_extensions(f, ESCALATING);
    assert_string_equal(until(f, 40), "");

    f->first = SEND_DONE;
    const char *firing = strstr(until(f, 4000), "first a;");
    assert_non_null(firing);
    assert_non_null(strstr(firing, "first a(resolved);"));
    assert_int_equal(dispatch_groups_count(f->w.d), 0);
}

/* Senders repeat resolutions. One that was notified before does not enter the new group. */
static void continued_flush_may_have_a_repeated_resolution(void **state)
{
    struct fixture *f = *state;
    alert_fixture_configure(&f->w, ROUTE THREE_HOOKS("", ""));
    fire(f, "n=a");
    assert_string_equal(until(f, 3620), "30 first a;");
    resolve(f, "n=a");
    assert_string_equal(until(f, 3640), "3630 first a(resolved);");

    f->first = SEND_RETRY;
    fire(f, "n=b");
    alert_fixture_post_at(&f->w, "n=a", -3640000, -20000);
    assert_string_equal(until(f, 3675), "");
    change_extensions(f, ESCALATING);
    f->first = SEND_DONE;
    assert_non_null(strstr(until(f, 3800), "b;"));
}

static void fallback_added_during_an_outage_takes_over(void **state)
{
    struct fixture *f = *state;
    f->first = SEND_RETRY;
    alert_fixture_configure(&f->w, ROUTE THREE_HOOKS("", ""));
    fire(f, "n=a");
    assert_string_equal(until(f, 600), "");
    change_extensions(f, FALLING_BACK);
    assert_string_equal(until(f, 900), "720 second a;");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(steps_count_from_the_flush_and_get_the_resolution),
        TEST(step_that_was_not_notified_gets_no_resolution),
        TEST(each_alert_escalates_from_its_own_first_flush),
        TEST(flapping_between_flushes_does_not_restart_the_steps),
        TEST(incident_after_notified_resolution_restarts_the_steps),
        TEST(incident_that_ends_an_acknowledgement_restarts_the_steps),
        TEST(steps_do_not_start_while_the_primary_is_muted),
        TEST(steps_run_while_the_primary_fails),
        TEST(acknowledgement_stops_steps_and_keeps_the_resolution),
        TEST(acknowledgement_ends_the_retries_of_a_step),
        TEST(step_follows_the_end_of_a_silence_or_acknowledgement),
        TEST(children_inherit_steps_unless_they_set_their_own),
        TEST(steps_survive_reloads_and_restarts),
        TEST(fallback_is_unused_while_the_primary_recovers_in_time),
        TEST(fallback_takes_over_and_the_primary_is_still_retried),
        TEST(fallback_takes_over_during_a_rate_limit),
        TEST(permanent_errors_follow_the_chain_at_once),
        TEST(fallback_timer_survives_reloads_and_restarts),
        TEST(receiver_of_a_step_uses_its_fallback),
        TEST(extension_change_does_not_restart_the_peer_wait),
        TEST(extension_change_keeps_the_retry_of_a_short_alert),
        TEST(continued_flush_may_have_a_repeated_resolution),
        TEST(fallback_added_during_an_outage_takes_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
