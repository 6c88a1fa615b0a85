/* Tests that events have the names and structure of Alertmanager's event recorder, and omit the
 * same fields. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/pipeline/events.h"

static const struct wire_time ten_seconds_ago = { .s = 1766591990 }; /* 2025-12-24T15:59:50Z */
static const struct wire_time now = { 1766592000, 500000000 };       /* 2025-12-24T16:00:00.5Z */
static const struct wire_time in_five_minutes = { .s = 1766592300 }; /* 2025-12-24T16:05:00Z */

static struct event_lines events;

/* The alert and the group of most tests, with their JSON. */
static struct alert *alert;
#define ALERT_LABELS "'labels': {'alertname': 'Down', 'job': 'db'}"
#define ALERT_FIELDS                                                                               \
    "'fingerprint': '7', 'name': 'Down'," ALERT_LABELS ", 'startsAt': '2025-12-24T15:59:50Z'"

static const struct event_group minimal_group = { .key = STR_INIT("abc") };
#define SHA256_OF_ABC "'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'"
#define MINIMAL_GROUP "{'groupKey': 'abc', 'groupId':" SHA256_OF_ABC "}"

static int set_up(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("alertname"), STR("Down") }, { STR("job"), STR("db") } };
    const struct alert_spec spec = { .labels = { labels, ARRAY_LEN(labels) },
                                     .starts_at = ten_seconds_ago };
    alert = alert_new(/*schemas=*/NULL, &spec);
    alert->fp = 7;
    events = (struct event_lines){ 0 };
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    alert_release(alert);
    buf_deinit(&events.lines);
    return 0;
}

/* Consumes the only recorded event. The expected JSON has single quotes and additional spaces. */
static void expect_event(enum event_type expected_type, const char *readable_json)
{
    struct buf expected = { 0 }, actual = { 0 };
    for (const char *c = readable_json; *c; c++)
        if (*c != ' ')
            buf_byte(&expected, *c == '\'' ? '"' : *c);

    struct str unread = buf_view(&events.lines), json;
    enum event_type type;
    assert_true(events_next(&unread, &type, &json));
    buf_str(&actual, json);
    assert_int_equal(type, expected_type);
    assert_string_equal(actual.p, expected.p);
    assert_false(events_next(&unread, &type, &json));

    buf_reset(&events.lines);
    buf_deinit(&expected);
    buf_deinit(&actual);
}
#define EVENT_WITH_DATA(data)         "{'@timestamp': '2025-12-24T16:00:00.5Z', 'data': {" data "}}"
#define EXPECT_EVENT_DATA(type, data) expect_event(type, EVENT_WITH_DATA(data))

/* ---- The process ---- */

static void startup_event_has_version_and_build_context(void **state)
{
    (void)state;
    events_startup(&events, now, STR("1.0"), STR("gcc"));

    EXPECT_EVENT_DATA(EVENT_STARTUP,
                      "'alertmanagerStartupEvent': {'version': '1.0', 'buildContext': 'gcc'}");
}

static void shutdown_event_names_the_instance(void **state)
{
    (void)state;
    events.instance = STR("vm");

    events_shutdown(&events, now);

    expect_event(EVENT_SHUTDOWN, "{'@timestamp': '2025-12-24T16:00:00.5Z', 'instance': 'vm',"
                                 " 'data': {'alertmanagerShutdownEvent': {}}}");
}

/* A NULL recorder is disabled. The test passes if no call dereferences its NULL arguments. */
static void disabled_recorder_does_not_read_its_arguments(void **state)
{
    (void)state;
    struct event_lines *disabled = NULL;

    events_startup(disabled, now, STR_EMPTY, STR_EMPTY);
    events_shutdown(disabled, now);
    events_alert_created(disabled, now, NULL, now);
    events_alert_grouped(disabled, now, NULL, NULL, now);
    events_alert_resolved(disabled, now, NULL, NULL, now);
    events_notification(disabled, now, NULL);
    events_silence(disabled, now, NULL, /*updated=*/false);
    events_silence_muted(disabled, now, NULL, NULL);
    events_inhibition_muted(disabled, now, NULL, NULL, /*by=*/0);
}

/* ---- Alerts ---- */

static void recorded_alert_event_has_alertmanager_format(void **state)
{
    (void)state;
    const struct label name = { STR("alertname"), STR("ToNotify") };
    const struct label summary = { STR("summary"), STR("a<b") };
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .annotations = { &summary, 1 },
                                     .starts_at = ten_seconds_ago };
    struct alert *annotated = alert_new(/*schemas=*/NULL, &spec);
    events.instance = STR("vm");
    events.position = 2;

    events_alert_created(&events, now, annotated, /*ends_at=*/in_five_minutes);

    expect_event(EVENT_ALERT_CREATED,
                 "{'@timestamp': '2025-12-24T16:00:00.5Z', 'instance': 'vm',"
                 " 'data': {'alertCreated': {'alert': {"
                 "   'fingerprint': '5305427243949738608', 'name': 'ToNotify',"
                 "   'labels': {'alertname': 'ToNotify'}, 'annotations': {'summary': 'a<b'},"
                 "   'startsAt': '2025-12-24T15:59:50Z', 'endsAt': '2025-12-24T16:05:00Z'}}},"
                 " 'clusterPosition': '2'}");
    alert_release(annotated);
}

/* ALERT_FIELDS is the JSON of the fixture's alert without its end. `now` is 16:00:00.5. */
static void created_alert_that_ends_now_is_resolved(void **state)
{
    (void)state;
    events_alert_created(&events, now, alert, /*ends_at=*/now);

    EXPECT_EVENT_DATA(EVENT_ALERT_CREATED,
                      "'alertCreated': {'alert': {" ALERT_FIELDS ","
                      "  'endsAt': '2025-12-24T16:00:00.5Z', 'resolved': true}}");
}

/* ALERT_FIELDS is the JSON of the fixture's alert without its end. `now` is 16:00:00.5. */
static void grouped_alert_that_ends_now_is_resolved(void **state)
{
    (void)state;
    struct event_group group = minimal_group;
    group.matchers = &(struct matchers){ .n = 0 }; /* An empty list is omitted. */

    events_alert_grouped(&events, now, &group, alert, /*ends_at=*/now);

    EXPECT_EVENT_DATA(EVENT_ALERT_GROUPED,
                      "'alertGrouped': {"
                      "  'alert': {'fingerprint': '7', 'details': {" ALERT_FIELDS ","
                      "    'endsAt': '2025-12-24T16:00:00.5Z', 'resolved': true}},"
                      "  'groupInfo':" MINIMAL_GROUP "}");
}

static void alert_that_leaves_its_group_is_resolved_whatever_its_end(void **state)
{
    (void)state;
    events_alert_resolved(&events, now, &minimal_group, alert, /*ends_at=*/in_five_minutes);

    EXPECT_EVENT_DATA(EVENT_ALERT_RESOLVED,
                      "'alertResolved': {"
                      "  'alert': {'fingerprint': '7', 'details': {" ALERT_FIELDS ","
                      "    'endsAt': '2025-12-24T16:05:00Z', 'resolved': true}},"
                      "  'groupInfo':" MINIMAL_GROUP "}");
}

/* The group ID is the SHA-256 of the group key. The empty pattern of matcher b is omitted. */
static void group_info_has_labels_receiver_and_matchers(void **state)
{
    (void)state;
    const struct label job = { STR("job"), STR("db") };
    struct matcher matchers[] = {
        { .name = STR("a"), .op = MATCH_EQ, .value = STR("1") },
        { .name = STR("b"), .op = MATCH_NE, .value = STR("") },
        { .name = STR("c"), .op = MATCH_RE, .value = STR("x") },
        { .name = STR("d"), .op = MATCH_NRE, .value = STR("y") },
    };
    const struct event_group group = {
        .key = STR("abc"),
        .receiver = STR("pager"),
        .labels = { &job, 1 },
        .matchers = &(struct matchers){ matchers, ARRAY_LEN(matchers) },
    };

    events_alert_grouped(&events, now, &group, alert, /*ends_at=*/in_five_minutes);

    EXPECT_EVENT_DATA(
        EVENT_ALERT_GROUPED,
        "'alertGrouped': {"
        "  'alert': {'fingerprint': '7', 'details': {" ALERT_FIELDS ","
        "    'endsAt': '2025-12-24T16:05:00Z'}},"
        "  'groupInfo': {'groupKey': 'abc', 'groupLabels': {'job': 'db'},"
        "    'groupId':" SHA256_OF_ABC ", 'receiverName': 'pager', 'matchers': ["
        "      {'type': 'TYPE_EQUAL', 'name': 'a', 'pattern': '1', 'rendered': 'a=\\'1\\''},"
        "      {'type': 'TYPE_NOT_EQUAL', 'name': 'b', 'rendered': 'b!=\\'\\''},"
        "      {'type': 'TYPE_REGEXP', 'name': 'c', 'pattern': 'x', 'rendered': 'c=~\\'x\\''},"
        "      {'type': 'TYPE_NOT_REGEXP', 'name': 'd', 'pattern': 'y', 'rendered': 'd!~\\'y\\''}"
        "]}}");
}

/* ---- Notifications ---- */

/* In a notification, an alert that has not resolved has Go's zero time as its end. */
#define UNRESOLVED_ALERT                                                                           \
    "{'fingerprint': '7', 'details': {" ALERT_FIELDS ", 'endsAt': '0001-01-01T00:00:00Z'}}"

/* The fixture's alert, with fingerprint 7, is passed as muted, firing and resolved, and the event
 * reorders the three. UNRESOLVED_ALERT is its JSON with Go's zero time as the end. */
static void notification_event_lists_firing_resolved_then_muted_alerts(void **state)
{
    (void)state;
    const struct event_alert alerts[] = {
        { .alert = alert, .ends_at = now, .muted = true },
        { .alert = alert, .ends_at = now },
        { .alert = alert, .ends_at = now, .resolved = true },
    };
    const struct event_notification notification = { .group = minimal_group,
                                                     .alerts = alerts,
                                                     .alerts_count = ARRAY_LEN(alerts),
                                                     .repeat_interval_ms = 61005,
                                                     .flush = 44,
                                                     .integration = "slack",
                                                     .index = 1 };

    events_notification(&events, now, &notification);

    EXPECT_EVENT_DATA(EVENT_NOTIFICATION,
                      "'notification': {"
                      "  'alerts': [" UNRESOLVED_ALERT ","
                      "    {'fingerprint': '7', 'details': {" ALERT_FIELDS ","
                      "      'endsAt': '2025-12-24T16:00:00.5Z', 'resolved': true}},"
                      "    " UNRESOLVED_ALERT "],"
                      "  'firingAlerts': [{'fingerprint': '7'}],"
                      "  'resolvedAlerts': [{'fingerprint': '7'}],"
                      "  'mutedAlerts': [{'fingerprint': '7'}],"
                      "  'groupInfo':" MINIMAL_GROUP ","
                      "  'repeatInterval': '61.005s', 'flushId': '44',"
                      "  'integration': {'name': 'slack', 'index': '1'}}");
}

static void notification_event_has_its_reason_and_omits_empty_fields(void **state)
{
    (void)state;
    static const char *const names[] = {
        [NOTIFY_REASON_FIRST] = "FIRST_NOTIFICATION",
        [NOTIFY_REASON_NEW_ALERTS] = "NEW_ALERTS_IN_GROUP",
        [NOTIFY_REASON_ALL_RESOLVED] = "ALL_ALERTS_RESOLVED",
        [NOTIFY_REASON_SOME_RESOLVED] = "NEW_RESOLVED_ALERTS",
        [NOTIFY_REASON_REPEAT] = "REPEAT_INTERVAL_ELAPSED",
    };
    const struct event_alert firing = { .alert = alert, .ends_at = now };
    for (enum notify_reason reason = NOTIFY_REASON_FIRST; reason < ARRAY_LEN(names); reason++) {
        const struct event_notification notification = { .group = minimal_group,
                                                         .alerts = &firing,
                                                         .alerts_count = 1,
                                                         .reason = reason,
                                                         .repeat_interval_ms = 3600000,
                                                         .integration = "slack" };

        events_notification(&events, now, &notification);

        struct buf expected = { 0 };
        buf_printf(&expected,
                   EVENT_WITH_DATA("'notification': {"
                                   "  'alerts': [" UNRESOLVED_ALERT "],"
                                   "  'firingAlerts': [{'fingerprint': '7'}],"
                                   "  'groupInfo':" MINIMAL_GROUP ","
                                   "  'repeatInterval': '3600s', 'reason': 'NOTIFY_REASON_%s',"
                                   "  'integration': {'name': 'slack'}}"),
                   names[reason]);
        expect_event(EVENT_NOTIFICATION, expected.p);
        buf_deinit(&expected);
    }
}

/* ---- Silences and inhibition ---- */

static struct matcher a_is_1 = { .name = STR_INIT("a"), .op = MATCH_EQ, .value = STR_INIT("1") };
static struct matcher b_is_set = { .name = STR_INIT("b"), .op = MATCH_NE, .value = STR_INIT("") };
#define A_IS_1   "{'type': 'TYPE_EQUAL', 'name': 'a', 'pattern': '1', 'rendered': 'a=\\'1\\''}"
#define B_IS_SET "{'type': 'TYPE_NOT_EQUAL', 'name': 'b', 'rendered': 'b!=\\'\\''}"

static const struct silence minimal_silence = { .id = STR_INIT("id1"),
                                                .sets = &(struct matchers){ &a_is_1, 1 },
                                                .sets_count = 1,
                                                .starts_at = { .s = 1 },
                                                .ends_at = { .s = 2 },
                                                .updated_at = { .s = 3 } };
#define SILENCE_TIMES                                                                              \
    "'startsAt': '1970-01-01T00:00:01Z', 'endsAt': '1970-01-01T00:00:02Z',"                        \
    "'updatedAt': '1970-01-01T00:00:03Z'"
#define MINIMAL_SILENCE                                                                            \
    "{'id': 'id1', 'matchers': [" A_IS_1 "]," SILENCE_TIMES ","                                    \
    " 'matcherSets': [{'matchers': [" A_IS_1 "]}]}"

/* minimal_silence has only an ID, one matcher and its times. Its JSON, MINIMAL_SILENCE, has no keys
 * for the author, the comment or the annotations. */
static void created_silence_omits_empty_fields(void **state)
{
    (void)state;
    events_silence(&events, now, &minimal_silence, /*updated=*/false);

    EXPECT_EVENT_DATA(EVENT_SILENCE_CREATED, "'silenceCreated': {'silence':" MINIMAL_SILENCE "}");
}

/* The ID and the times come from minimal_silence. 'matchers' has only the first matcher set, and
 * 'matcherSets' has both. */
static void updated_silence_has_all_its_fields(void **state)
{
    (void)state;
    const struct matchers sets[] = { { &a_is_1, 1 }, { &b_is_set, 1 } };
    const struct label annotations[] = { { STR("team"), STR("db") }, { STR("ticket"), STR("42") } };
    struct silence silence = minimal_silence;
    silence.sets = sets;
    silence.sets_count = ARRAY_LEN(sets);
    silence.annotations = (struct labels){ annotations, ARRAY_LEN(annotations) };
    silence.created_by = STR("ann");
    silence.comment = STR("upgrade");

    events_silence(&events, now, &silence, /*updated=*/true);

    EXPECT_EVENT_DATA(EVENT_SILENCE_UPDATED,
                      "'silenceUpdated': {'silence': {"
                      "  'id': 'id1', 'matchers': [" A_IS_1 "],"
                      "  'annotations': {'team': 'db', 'ticket': '42'}," SILENCE_TIMES ","
                      "  'createdBy': 'ann', 'comment': 'upgrade',"
                      "  'matcherSets': [{'matchers': [" A_IS_1 "]},"
                      "                  {'matchers': [" B_IS_SET "]}]}}");
}

static void silenced_alert_event_has_the_silence(void **state)
{
    (void)state;
    events_silence_muted(&events, now, &minimal_silence, alert);

    EXPECT_EVENT_DATA(EVENT_SILENCE_MUTED,
                      "'silenceMutedAlert': {'silence':" MINIMAL_SILENCE ","
                      "  'mutedAlert': {" ALERT_LABELS ", 'fingerprint': '7'}}");
}

static void inhibited_alert_event_has_the_rule_and_the_source(void **state)
{
    (void)state;
    const fingerprint source = 5;
    const struct str equal[] = { STR("cluster"), STR("job") };
    const struct inhibit_rule rule = { .name = STR("outage"),
                                       .source = { &a_is_1, 1 },
                                       .target = { &b_is_set, 1 },
                                       .equal = equal,
                                       .equal_count = ARRAY_LEN(equal) };

    events_inhibition_muted(&events, now, &rule, alert, source);

    EXPECT_EVENT_DATA(EVENT_INHIBITION_MUTED,
                      "'inhibitionMutedAlert': {"
                      "  'inhibitRules': [{'sourceMatchers': [" A_IS_1 "],"
                      "                    'targetMatchers': [" B_IS_SET "],"
                      "                    'equalLabels': ['cluster', 'job'], 'name': 'outage'}],"
                      "  'mutedAlert': {" ALERT_LABELS ", 'fingerprint': '7'},"
                      "  'inhibitingFingerprints': ['5']}");
}

static void empty_inhibit_rule_is_an_empty_object(void **state)
{
    (void)state;
    const fingerprint source = 5;

    events_inhibition_muted(&events, now, &(struct inhibit_rule){ 0 }, alert, source);

    EXPECT_EVENT_DATA(EVENT_INHIBITION_MUTED,
                      "'inhibitionMutedAlert': {'inhibitRules': [{}],"
                      "  'mutedAlert': {" ALERT_LABELS ", 'fingerprint': '7'},"
                      "  'inhibitingFingerprints': ['5']}");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(startup_event_has_version_and_build_context),
        TEST(shutdown_event_names_the_instance),
        TEST(disabled_recorder_does_not_read_its_arguments),
        TEST(recorded_alert_event_has_alertmanager_format),
        TEST(created_alert_that_ends_now_is_resolved),
        TEST(grouped_alert_that_ends_now_is_resolved),
        TEST(alert_that_leaves_its_group_is_resolved_whatever_its_end),
        TEST(group_info_has_labels_receiver_and_matchers),
        TEST(notification_event_lists_firing_resolved_then_muted_alerts),
        TEST(notification_event_has_its_reason_and_omits_empty_fields),
        TEST(created_silence_omits_empty_fields),
        TEST(updated_silence_has_all_its_fields),
        TEST(silenced_alert_event_has_the_silence),
        TEST(inhibited_alert_event_has_the_rule_and_the_source),
        TEST(empty_inhibit_rule_is_an_empty_object),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
