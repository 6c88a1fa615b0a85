/* Compares grouping, repeats, resolution and retries with a recording of Alertmanager
 * (alertmanager/timing.json). The recorded posts and responses are replayed on a virtual clock, and
 * notifications must match within 0.3 s.
 *
 * Retries have jitter, so a wait may be 0.5 to 1.5 times its nominal value. As the recording notes,
 * the case "basic" may repeat at either of two flushes. */
#include "lib/alert_fixture.h"
#include "lib/cases.h"

#include "base/map.h"

#include <math.h>
#include <stdio.h>

static const double TOLERANCE_S = 0.3;

struct replay {
    const json_t *doc;
    struct alert_fixture fixture;
};

/* The n-th recorded call of a case, or NULL. */
static const json_t *recorded_call(const struct replay *replay, struct str name, size_t n)
{
    const json_t *list = json_object_get(replay->doc, "received"), *item;
    size_t i;
    json_array_foreach (list, i, item)
        if (str_eq(cases_get_str(item, "case"), name) && n-- == 0)
            return item;
    return NULL;
}

static size_t received_before(const struct alert_fixture *fixture, struct str receiver)
{
    size_t n = 0;
    for (size_t i = 0; i < fixture->sent_count; i++)
        n += str_eq(fixture->sent[i].receiver, receiver);
    return n;
}

/* Responds to a notification with the HTTP status that the same call got in the recording. */
static enum send_outcome respond(void *arg, struct alert_fixture_sent *sent, int64_t *delay_ms)
{
    struct replay *replay = arg;
    const json_t *want =
        recorded_call(replay, sent->receiver, received_before(&replay->fixture, sent->receiver));
    int64_t status = cases_get_int(want, "answer", 200);
    *delay_ms = 2;
    if (status < 300)
        return SEND_DONE;
    return status >= 500 ? SEND_RETRY : SEND_FAIL;
}

/* Converts a recorded time such as "start -300 s" to milliseconds. */
static int64_t offset_ms(struct str text)
{
    long long seconds = 0;
    char copy[32] = { 0 }, word[16];
    memcpy(copy, text.p, text.n < sizeof copy - 1 ? text.n : sizeof copy - 1);
    if (sscanf(copy, "%15s %lld", word, &seconds) != 2)
        return 0;
    return seconds * 1000;
}

/* Configures a route and a receiver for each recorded case. */
static void configure(struct replay *replay)
{
    struct buf yaml = { 0 };
    struct arena arena;
    struct map seen = { 0 };
    const json_t *item;
    size_t i;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct buf receivers = { 0 };

    buf_c(&yaml,
          "route:\n  receiver: none\n  group_by: [case]\n  group_wait: 1s\n  group_interval: 2s\n"
          "  repeat_interval: 1h\n  routes:\n");
    buf_c(&receivers, "receivers:\n- name: none\n");
    json_array_foreach (json_object_get(replay->doc, "posted"), i, item) {
        struct str name = cases_get_str(item, "case");
        if (map_put(&seen, arena_str(&arena, name), replay))
            continue;
        buf_printf(&yaml, "  - receiver: %.*s\n    matchers: ['case=\"%.*s\"']\n", STR_ARG(name),
                   STR_ARG(name));
        if (str_eq(name, STR("basic")))
            buf_c(&yaml, "    repeat_interval: 4s\n");
        buf_printf(&receivers,
                   "- name: %.*s\n  webhook_configs:\n  - url: http://capture.test/\n    "
                   "send_resolved: %s\n",
                   STR_ARG(name), str_eq(name, STR("noresolved")) ? "false" : "true");
    }
    buf_str(&yaml, buf_view(&receivers));
    alert_fixture_configure(&replay->fixture, yaml.p);
    buf_deinit(&yaml);
    buf_deinit(&receivers);
    map_deinit(&seen);
    arena_deinit(&arena);
}

static void post(struct replay *replay, const json_t *item)
{
    char labels[128];
    struct str name = cases_get_str(item, "case"), n = cases_get_str(item, "n");
    (void)snprintf(labels, sizeof labels, "alertname=T,case=%.*s,n=%.*s", STR_ARG(name),
                   STR_ARG(n));
    alert_fixture_post_at(&replay->fixture, labels, offset_ms(cases_get_str(item, "startsAt")),
                          offset_ms(cases_get_str(item, "endsAt")));
}

/* Returns the label `n` of each alert in the order sent, as in "a b(resolved)". */
static struct str listed_alerts(const struct alert_fixture_sent *sent)
{
    struct notification *notification = sent->notification;
    struct str text = STR_EMPTY;
    for (size_t i = 0; i < notification->alerts_count; i++) {
        const struct notification_alert *item = &notification->alerts[i];
        text = arena_printf(&notification->arena, "%.*s%s%.*s%s", STR_ARG(text), i ? " " : "",
                            STR_ARG(alert_label_value(item->alert, STR("n"))),
                            item->resolved ? "(resolved)" : "");
    }
    return text;
}

static bool same_content(const struct alert_fixture_sent *sent, const json_t *want)
{
    const json_t *list = json_object_get(want, "alerts"), *pair;
    struct buf text = { 0 };
    size_t i;
    json_array_foreach (list, i, pair) {
        if (i)
            buf_byte(&text, ' ');
        buf_c(&text, json_string_value(json_array_get(pair, 0)));
        if (str_eq(str_c(json_string_value(json_array_get(pair, 1))), STR("resolved")))
            buf_c(&text, "(resolved)");
    }
    bool ok = str_eq(listed_alerts(sent), buf_view(&text)) &&
              sent->firing == str_eq(cases_get_str(want, "status"), STR("firing"));
    buf_deinit(&text);
    return ok;
}

/* Returns true if a call at at_s agrees with the recorded time, want. Retries and repeats are
 * measured from the previous call instead. All times are in seconds. */
static bool is_on_time(struct str case_name, size_t call_index, double at_s, double previous_s,
                       double want)
{
    if (str_eq(case_name, STR("f500")) && call_index > 0) {
        /* This receiver responds with 500, so the call is a retry with backoff and jitter. */
        double nominal = 0.5;
        for (size_t i = 1; i < call_index; i++)
            nominal *= 1.5;
        return at_s - previous_s >= nominal * 0.5 - 0.01 &&
               at_s - previous_s <= nominal * 1.5 + 0.01;
    }

    /* This case repeats after its repeat_interval of 4 s, or one group_interval of 2 s later. */
    if (str_eq(case_name, STR("basic")) && call_index > 0)
        return at_s - previous_s >= 4 - TOLERANCE_S && at_s - previous_s <= 6 + TOLERANCE_S;
    return fabs(at_s - want) <= TOLERANCE_S;
}

/* Compares the notifications of a case with the recorded ones, in order. */
static void check_case(const struct replay *replay, struct str case_name, double end)
{
    size_t call_index = 0;
    double previous_s = 0;
    for (size_t i = 0; i < replay->fixture.sent_count; i++) {
        const struct alert_fixture_sent *sent = &replay->fixture.sent[i];
        if (!str_eq(sent->receiver, case_name))
            continue;
        double at_s = (double)sent->at_ms / 1000;
        const json_t *want = recorded_call(replay, case_name, call_index);
        if (!want) {
            if (str_eq(case_name, STR("basic")) && at_s > end - 2)
                continue;
            cases_fail("timing", "%.*s: call %zu at %.2f s is too many", STR_ARG(case_name),
                       call_index + 1, at_s);
            return;
        }
        double want_at = json_number_value(json_object_get(want, "at"));
        if (!is_on_time(case_name, call_index, at_s, previous_s, want_at) ||
            !same_content(sent, want)) {
            cases_fail("timing", "%.*s: call %zu at %.2f s with %.*s, recorded at %.2f s",
                       STR_ARG(case_name), call_index + 1, at_s, STR_ARG(listed_alerts(sent)),
                       want_at);
            return;
        }
        previous_s = at_s;
        call_index++;
    }

    const json_t *missing = recorded_call(replay, case_name, call_index);
    if (missing && !str_eq(case_name, STR("basic")))
        cases_fail("timing", "%.*s: call %zu is missing", STR_ARG(case_name), call_index + 1);
    else
        cases_pass();
}

int main(void)
{
    cases_begin("timing");
    struct replay replay = { .doc = cases_json("alertmanager/timing.json") };
    if (!replay.doc)
        return cases_finish();

    alert_fixture_init(&replay.fixture, /*seed=*/7);
    replay.fixture.respond = respond;
    replay.fixture.respond_arg = &replay;
    configure(&replay);
    const json_t *item, *posted = json_object_get(replay.doc, "posted"),
                        *received = json_object_get(replay.doc, "received");
    size_t i;
    double now = 0, end = 0;

    /* Post the alerts at their recorded times. */
    json_array_foreach (posted, i, item) {
        double at = json_number_value(json_object_get(item, "at"));
        if (at > now)
            alert_fixture_run(&replay.fixture, (int64_t)lround((at - now) * 1000));
        now = at;
        post(&replay, item);
    }

    /* Run until just after the last recorded notification. */
    json_array_foreach (received, i, item)
        if (json_number_value(json_object_get(item, "at")) > end)
            end = json_number_value(json_object_get(item, "at"));
    end += 0.5;
    alert_fixture_run(&replay.fixture, (int64_t)lround((end - now) * 1000));

    /* Check each case once, although it may have several posts. */
    struct map seen = { 0 };
    json_array_foreach (posted, i, item) {
        struct str name = cases_get_str(item, "case");
        if (!map_put(&seen, name, &replay))
            check_case(&replay, name, end);
    }
    map_deinit(&seen);
    alert_fixture_deinit(&replay.fixture);
    json_decref(discard_const(replay.doc));
    return cases_finish();
}
