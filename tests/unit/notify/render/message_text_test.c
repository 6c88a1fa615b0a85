/* Tests the content, the layout and the escaping of actionable messages (internals/extensions.md).
 * The limits and the rules for markup are from the API documentation of each service. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/rng.h"
#include "base/utf8.h"
#include "lib/assert_values.h"
#include "notify/render/default_templates.h"
#include "notify/render/message.h"

#define ALL_PARTS   (MESSAGE_WITH_TITLE | MESSAGE_WITH_LINKS)
#define SOFT_HYPHEN "\xC2\xAD"

/* In characters. Teams and the plain formats count bytes, which the end-to-end test checks. */
static const size_t limits[MESSAGE_FORMATS] = {
    [MESSAGE_BRIEF] = 4096,
    [MESSAGE_PLAIN] = 100000,
    [MESSAGE_EMAIL_HTML] = 100000,
    [MESSAGE_SMS] = 1600,
    [MESSAGE_PUSHOVER] = 1024,
    [MESSAGE_JIRA] = 32767,
    [MESSAGE_OPSGENIE] = 15000,
    [MESSAGE_SLACK] = 8000,
    [MESSAGE_DISCORD] = 4096,
    [MESSAGE_TEAMS] = 28000,
    [MESSAGE_TELEGRAM_PLAIN] = 4096,
    [MESSAGE_TELEGRAM_HTML] = 4096,
    [MESSAGE_TELEGRAM_MARKDOWN] = 4096,
    [MESSAGE_TELEGRAM_MARKDOWN_V2] = 4096,
};

static struct arena arena;

/* The notification that ADD_ALERT() extends. */
static const struct render_alert *added_alerts[16];
static struct render_data group;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    group = (struct render_data){ .alerts = added_alerts };
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

/* Returns words, markup, and URLs whose paths start with "begin" and end with "end". */
static struct str random_text(struct rng *rng, size_t words_max)
{
    static const char *const words[] = { "disk", "é🔥", "<!here>", "*_`[", "a.b-c!", "&\n" };
    struct buf text = { 0 };
    for (size_t n = rng_below(rng, words_max); n > 0; n--) {
        const size_t choice = rng_below(rng, ARRAY_LEN(words) + 1);
        if (choice < ARRAY_LEN(words))
            buf_printf(&text, "%s ", words[choice]);
        else
            buf_printf(&text, "https://h/begin%0*dend ", (int)rng_below(rng, 700), 0);
    }
    return arena_str_take(&arena, &text);
}

/* Returns the firing alert Down{host=...} with a description annotation. */
static struct render_alert *alert_of(struct str host, struct str description)
{
    struct label *pairs = arena_alloc_array(&arena, 3, sizeof *pairs);
    pairs[0] = (struct label){ STR("alertname"), STR("Down") };
    pairs[1] = (struct label){ STR("host"), host };
    pairs[2] = (struct label){ STR("description"), description };
    struct render_alert *alert = ARENA_NEW(&arena, struct render_alert);
    *alert = (struct render_alert){ .status = STR("firing"),
                                    .fingerprint = STR("0123456789abcdef"),
                                    .labels = { pairs, 2 },
                                    .annotations = { pairs + 2, 1 } };
    return alert;
}

/* Builds the message of an escalation step. Several alerts have only their first label in
 * common. */
static const struct message *message_of(const struct render_alert **alerts, size_t count)
{
    const struct render_data data = {
        .alerts = alerts,
        .alerts_count = count,
        .common_labels = { alerts[0]->labels.v, count == 1 ? 2 : 1 },
        .external_url = STR("https://alerts.example.com"),
        .origin = { .step = 1, .step_after_ms = 60000, .escalated_from = STR("primary") },
    };
    return message_build(&arena, &data);
}

/* Checks that no URL from random_text() was cut: each path is "begin", zeros and "end". */
static void assert_links_are_whole(struct str text)
{
    for (size_t at; (at = str_find(text, STR("//h/"))) != STR_NPOS;) {
        text = str_from(text, at + strlen("//h/"));
        assert_true(str_starts(text, STR("begin")));
        for (text = str_from(text, strlen("begin")); str_starts(text, STR("0"));)
            text = str_from(text, 1);
        assert_true(str_starts(text, STR("end")));
    }
}

/* One random alert is new, and its host starts with the unique word "n<index>x". However much a
 * format shortens the message, that word and the action links must remain. */
static void random_group_fits_has_whole_links_and_names_the_new_alert(void **state)
{
    (void)state;
    static const size_t counts[] = { 1, 2, 3, 5, 12, 40, 150, 500 };
    static const size_t text_lengths[] = { 2, 16, 128 };

    for (uint64_t seed = 0; seed < 3 * ARRAY_LEN(counts); seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        const struct render_alert *alerts[500];
        const size_t count = counts[seed % ARRAY_LEN(counts)];
        const size_t added = rng_below(&rng, count);
        const size_t words_max = text_lengths[seed % ARRAY_LEN(text_lengths)];

        for (size_t i = 0; i < count; i++) {
            const struct str host = arena_printf(&arena, "n%zux %s", i, random_text(&rng, 3).p);
            struct render_alert *alert = alert_of(host, random_text(&rng, words_max));
            alert->is_change = i == added;
            alerts[i] = alert;
        }

        const struct message *message = message_of(alerts, count);
        const struct str name = arena_printf(&arena, "n%zux", added);

        assert_true(str_contains(message->title, name));
        assert_links_are_whole(message->title);

        for (enum message_format format = 0; format < MESSAGE_FORMATS; format++) {
            const struct str text = message_text(&arena, message, format, MESSAGE_WITH_LINKS);

            assert_true(utf8_valid(text));
            assert_in_range(utf8_count(text), 1, limits[format]);
            assert_links_are_whole(text);
            assert_true(str_contains(text, name));
            if (format == MESSAGE_PUSHOVER) /* Its first link has a field of its own. */
                continue;
            assert_contains(text, "Acknowledge");
            assert_contains(text, "form=silence");
        }
    }
}

/* Two descriptions of 3000 characters fit into a message for Slack, but not for Discord. */
static void message_is_shortened_only_near_the_limit(void **state)
{
    (void)state;
    const struct render_alert *alerts[] = {
        alert_of(STR("a"), arena_printf(&arena, "%03000d first", 0)),
        alert_of(STR("b"), arena_printf(&arena, "%03000d second", 1)),
    };
    const struct message *message = message_of(alerts, 2);

    const struct str slack = message_text(&arena, message, MESSAGE_SLACK, ALL_PARTS);

    assert_contains(slack, "first");
    assert_contains(slack, "second");

    const struct str discord = message_text(&arena, message, MESSAGE_DISCORD, ALL_PARTS);
    assert_in_range(utf8_count(discord), 4000, 4096);
    assert_contains(discord, "host=a · 000");
    assert_contains(discord, "host=b · 000");
}

/* 399 new alerts exceed Discord's limit. The one old alert is critical, so it must be listed. */
static void minor_changes_do_not_hide_a_critical_alert(void **state)
{
    (void)state;
    static const struct label critical[] = { { STR_INIT("alertname"), STR_INIT("Down") },
                                             { STR_INIT("severity"), STR_INIT("critical") } };
    const struct render_alert *alerts[400];

    for (size_t i = 0; i < ARRAY_LEN(alerts); i++) {
        struct render_alert *alert = alert_of(arena_printf(&arena, "db%zu", i), STR_EMPTY);
        alert->is_change = i > 0;
        if (i == 0)
            alert->labels = (struct labels){ critical, ARRAY_LEN(critical) };
        alerts[i] = alert;
    }

    const struct message *message = message_of(alerts, ARRAY_LEN(alerts));
    const struct str text = message_text(&arena, message, MESSAGE_DISCORD, ALL_PARTS);

    assert_contains(text, "severity=critical");
}

/* Checks that `text` becomes `expected` when it is escaped for the format. */
static void assert_written(enum message_format format, const char *text, const char *expected)
{
    struct buf out = { 0 };
    message_write_text(&out, format, str_c(text));
    assert_string_equal(out.p, expected);
    buf_deinit(&out);
}

/* An invisible soft hyphen disables a mention or markup for which a service has no escape. */
static void text_has_no_markup_and_no_mention(void **state)
{
    (void)state;
    assert_written(MESSAGE_SLACK, "<!here> @here *a* b_c a@b.org",
                   "&lt;!here&gt; @" SOFT_HYPHEN "here " SOFT_HYPHEN "*a* b_c a@b.org");
    assert_written(MESSAGE_DISCORD, "# a\n > <@1> @everyone [b](c)",
                   "\\# a\n \\> \\<@" SOFT_HYPHEN "1> @" SOFT_HYPHEN "everyone \\[b\\](c)");
    assert_written(MESSAGE_TEAMS, "- <at>a</at> ~~b", "\\- \\<at>a\\</at> \\~\\~b");
    assert_written(MESSAGE_TELEGRAM_PLAIN, "@user", "@" SOFT_HYPHEN "user");
}

/* A URL becomes a link in the syntax of each service. Characters that could break that syntax are
 * encoded, and the punctuation around the URL stays outside the link. */
static void url_in_a_text_keeps_its_target(void **state)
{
    (void)state;
    assert_written(MESSAGE_DISCORD, "(https://h/a_(b)?c=$__all).",
                   "(<https://h/a_%28b%29?c=$__all>).");
    assert_written(MESSAGE_DISCORD, "`curl https://h/a`, *https://h/b*",
                   "\\`curl <https://h/a>\\`, \\*<https://h/b>\\*");
    assert_written(MESSAGE_TEAMS, "https://h/_a*", "[https://h/%5Fa%2A](https://h/_a%2A)");
    assert_written(MESSAGE_SLACK, "<https://h/?a&b|c>", "&lt;<https://h/?a&amp;b>|c&gt;");
    assert_written(MESSAGE_TELEGRAM_MARKDOWN_V2, "https://h.org/a-b",
                   "[https://h\\.org/a\\-b](https://h.org/a-b)");
    assert_written(MESSAGE_TELEGRAM_HTML, "https://h/\"><b>",
                   "<a href=\"https://h/%22%3E%3Cb%3E\">https://h/%22%3E%3Cb%3E</a>");
}

/* A footer follows the text of a user's own template, and omits links that the text has. Near
 * Discord's limit of 4096 characters, the reason for the escalation is the last part to go. */
static void footer_adds_only_what_is_missing_and_fits(void **state)
{
    (void)state;
    const struct render_alert *alert = alert_of(STR("a"), STR_EMPTY);
    const struct message *message = message_of(&alert, 1);

    struct str footer = message_footer(&arena, message, MESSAGE_DISCORD, STR("own"));

    assert_true(str_starts(footer, STR("\n**Escalation step 1 from primary")));
    assert_contains(footer, "[Acknowledge](https://alerts.example.com/");

    footer =
        message_footer(&arena, message, MESSAGE_DISCORD, message->links[MESSAGE_LINK_PAGE].url);
    assert_lacks(footer, "Acknowledge");
    assert_contains(footer, "Silence");

    for (int size = 3700; size <= 4096; size++) {
        const struct str text = arena_printf(&arena, "%0*d", size, 0);
        footer = message_footer(&arena, message, MESSAGE_DISCORD, text);

        assert_true(text.n + utf8_count(footer) <= 4096);
        assert_true(footer.n == 0 || str_contains(footer, STR("after 1m.**")));
    }
}

/* Telegram's Markdown is the exception, in which an underscore is escaped within a word too. The
 * last case checks a heading marker after a leading space. */
static void underscore_is_escaped_unless_it_is_within_a_word(void **state)
{
    (void)state;
    assert_written(MESSAGE_DISCORD, "a_b _c d_ e-f g_", "a_b \\_c d\\_ e-f g\\_");
    assert_written(MESSAGE_DISCORD, "a_b", "a_b");
    assert_written(MESSAGE_TEAMS, "a_b", "a_b");
    assert_written(MESSAGE_TELEGRAM_MARKDOWN, "a_b", "a\\_b");
    assert_written(MESSAGE_DISCORD, " # a", " \\# a");
}

/* The URL with a user name is escaped like any text. The one without becomes a <link>. */
static void url_with_credentials_is_ordinary_text(void **state)
{
    (void)state;
    assert_written(MESSAGE_DISCORD, "http://u@h/*", "http://u@h/\\*");
    assert_written(MESSAGE_DISCORD, "'http://h/a'", "'<http://h/a>'");
}

/* message_url() trims and encodes a valid URL. It returns an empty string for another scheme, for
 * credentials, and for a missing or invalid host. */
static void only_plain_http_urls_become_links(void **state)
{
    (void)state;
    assert_str(message_url(&arena, STR(" http://[::1]:80/a b ")), "http://[::1]:80/a%20b");
    assert_str(message_url(&arena, STR("ftp://h/")), "");
    assert_str(message_url(&arena, STR("http://user@h/")), "");
    assert_str(message_url(&arena, STR("http:///path")), "");
    assert_str(message_url(&arena, STR("http://(h/")), "");
}

/* Both URLs have 8000 bytes, but the asterisk of the second grows to %2A. */
static void url_is_limited_to_8000_bytes_after_encoding(void **state)
{
    (void)state;
    const int digits = 8000 - (int)strlen("http://h/a");

    assert_int_equal(message_url(&arena, arena_printf(&arena, "http://h/a%0*d", digits, 0)).n,
                     8000);
    assert_int_equal(message_url(&arena, arena_printf(&arena, "http://h/*%0*d", digits, 0)).n, 0);
}

/* Slack counts bytes, Discord UTF-16 code units, and Teams the bytes of escaped JSON. */
static void size_is_measured_in_the_unit_of_the_service(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        size_t slack, discord, teams;
    } cases[] = {
        { .text = "a ", .slack = 2, .discord = 2, .teams = 2 },
        { .text = "é", .slack = 2, .discord = 1, .teams = 6 },
        { .text = "🔥", .slack = 4, .discord = 2, .teams = 12 },
        { .text = "\n", .slack = 1, .discord = 1, .teams = 2 },
        { .text = "<", .slack = 1, .discord = 1, .teams = 6 },
        { .text = "\x7f", .slack = 1, .discord = 1, .teams = 6 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(message_size(MESSAGE_SLACK, str_c(cases[i].text)), cases[i].slack);
        assert_int_equal(message_size(MESSAGE_DISCORD, str_c(cases[i].text)), cases[i].discord);
        assert_int_equal(message_size(MESSAGE_TEAMS, str_c(cases[i].text)), cases[i].teams);
    }
}

/* Five bytes are reserved for a space, the ellipsis and a possible backslash. */
static void shortened_text_ends_with_an_ellipsis(void **state)
{
    (void)state;
    const struct str text = STR("0123456789");

    assert_str(message_shorten(&arena, MESSAGE_PLAIN, text, /*size_max=*/10), "0123456789");
    assert_str(message_shorten(&arena, MESSAGE_PLAIN, text, /*size_max=*/9), "0123 …");
    assert_str(message_shorten(&arena, MESSAGE_PLAIN, text, /*size_max=*/6), "0 …");
    assert_str(message_shorten(&arena, MESSAGE_PLAIN, text, /*size_max=*/5), "");
}

static void title_has_no_links_and_is_limited_in_characters(void **state)
{
    (void)state;
    assert_str(message_title(&arena, MESSAGE_SLACK, STR("RESOLVED"), STR("http://h/?a&b"),
                             /*units_max=*/64),
               "[RESOLVED] http://h/?a&amp;b");

    /* Each é has two bytes, so a limit in bytes would leave fewer than 63 characters. */
    const struct str long_subject = arena_printf(&arena, "ééé%0100d", 0);
    const struct str title =
        message_title(&arena, MESSAGE_PLAIN, STR("RESOLVED"), long_subject, /*units_max=*/64);
    assert_in_range(utf8_count(title), 63, 64);
}

/* ---- Content ---- */

/* Parses "a=1,b=2". NULL is the empty set. */
static struct labels pairs_of(const char *text)
{
    struct label *pairs = arena_alloc_array(&arena, 8, sizeof *pairs);
    size_t count = 0;
    for (struct str rest = str_c(text ? text : ""), pair; rest.n && str_split(&rest, ',', &pair);) {
        const size_t equals = str_find_byte(pair, '=');
        pairs[count++] = (struct label){ str_sub(pair, 0, equals), str_from(pair, equals + 1) };
    }
    return labels_normalize(pairs, count);
}

static struct labels intersection(struct labels a, struct labels b)
{
    struct label *pairs = arena_alloc_array(&arena, a.n, sizeof *pairs);
    size_t count = 0;
    for (size_t i = 0; i < a.n; i++)
        if (str_eq(labels_get(b, a.v[i].name), a.v[i].value))
            pairs[count++] = a.v[i];
    return (struct labels){ pairs, count };
}

struct test_alert {
    const char *labels, *annotations;
    int start_minute, end_minute;
    bool is_resolved;
    bool is_change; /* It has joined the group or resolved since the last notification. */
};

#define ADD_ALERT(...) add_alert((struct test_alert){ __VA_ARGS__ })

static void add_alert(struct test_alert given)
{
    struct render_alert *alert = ARENA_NEW(&arena, struct render_alert);
    *alert = (struct render_alert){ .status = given.is_resolved ? STR("resolved") : STR("firing"),
                                    .labels = pairs_of(given.labels),
                                    .annotations = pairs_of(given.annotations),
                                    .starts_at.s = 60 * given.start_minute,
                                    .ends_at.s = 60 * given.end_minute,
                                    .is_change = given.is_change };
    if (group.alerts_count == 0) {
        group.common_labels = alert->labels;
        group.common_annotations = alert->annotations;
    }
    group.common_labels = intersection(group.common_labels, alert->labels);
    group.common_annotations = intersection(group.common_annotations, alert->annotations);
    added_alerts[group.alerts_count++] = alert;
}

static const struct message *group_message(void)
{
    return message_build(&arena, &group);
}

static struct str plain_text(void)
{
    return message_text(&arena, group_message(), MESSAGE_PLAIN, ALL_PARTS);
}

/* The labels pod and host identify the alert, so they are in the title and precede app. The blank
 * annotation is omitted, and a single alert gets no bullet list. */
static void single_alert_is_described_once_with_key_labels_first(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Disk,app=shop,host=db1,pod=db-0",
              .annotations = "summary=Disk full,description=1% left,runbook_url=http://wiki/disk,"
                             "blank= ,owner=ann,tier=1",
              .is_change = true);

    assert_str(plain_text(), "[FIRING:1] Disk on db-0 db1: Disk full\n"
                             "1% left\n"
                             "Runbook: http://wiki/disk\n"
                             "Started 1970-01-01 00:00 UTC\n"
                             "owner: ann\n"
                             "tier: 1\n"
                             "pod=db-0, host=db1, app=shop");
}

/* The shared alertname and owner appear once, above the list. The first runbook becomes the link of
 * the group, so only host c lists its own. */
static void list_has_only_the_differences_between_alerts(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down,host=a", .annotations = "owner=ann,message=No ping");
    ADD_ALERT(.labels = "alertname=Down,host=b",
              .annotations = "owner=ann,summary=Slow,runbook=http://wiki/b");
    ADD_ALERT(.labels = "alertname=Down,host=c",
              .annotations = "owner=ann,rack=4,row=2,runbook=http://wiki/c");

    assert_str(plain_text(), "[FIRING:3] Down on a (+2 more)\n"
                             "Runbook: http://wiki/b\n"
                             "Started 1970-01-01 00:00 UTC\n"
                             "owner: ann\n"
                             "• host=a · No ping\n"
                             "• host=b · Slow\n"
                             "• host=c · rack: 4 · row: 2 · Runbook: http://wiki/c");
}

/* Without MESSAGE_WITH_TITLE and MESSAGE_WITH_LINKS, the text has no title, runbooks or action
 * links. */
static void title_and_links_are_optional(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "host=a", .annotations = "runbook=http://wiki/a");
    ADD_ALERT(.labels = "host=b", .annotations = "runbook=http://wiki/b");
    group.external_url = STR("http://am");

    assert_str(message_text(&arena, group_message(), MESSAGE_PLAIN, /*parts=*/0),
               "Started 1970-01-01 00:00 UTC\n"
               "• host=a\n"
               "• host=b");
}

/* Firing alerts come first, the most severe at the top and in the title. "Started" is the earliest
 * start of a firing alert. */
static void alerts_are_listed_by_state_and_severity(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "host=a,severity=critical", .start_minute = 1, .is_resolved = true);
    ADD_ALERT(.labels = "host=b,severity=info", .start_minute = 2);
    ADD_ALERT(.labels = "host=c,severity=warning", .start_minute = 3);

    assert_str(plain_text(), "[FIRING:2] Alert on c (warning, +1 more)\n"
                             "Started 1970-01-01 00:02 UTC; 1 resolved\n"
                             "• host=c · severity=warning\n"
                             "• host=b · severity=info\n"
                             "• Resolved: host=a · severity=critical");
}

/* A change is an alert that has fired or resolved since the last notification. The common part is
 * the line "Started". */
static void up_to_three_changes_precede_the_common_part(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "host=old");
    ADD_ALERT(.labels = "host=gone", .is_change = true, .is_resolved = true);
    ADD_ALERT(.labels = "host=a,zone=eu", .is_change = true);
    ADD_ALERT(.labels = "host=b", .is_change = true);
    ADD_ALERT(.labels = "host=c", .is_change = true);

    assert_str(plain_text(), "[FIRING:4] New: Alert on a (+3 more)\n"
                             "• New: host=a · zone=eu\n"
                             "• New: host=b\n"
                             "• New: host=c\n"
                             "Started 1970-01-01 00:00 UTC; 1 resolved\n"
                             "• Resolved: host=gone\n"
                             "• host=old");
    assert_str(group_message()->change, "New: Alert on a and 2 more");
}

/* Alerts a and b are new, and would normally both lead the list. One of the older critical alerts
 * is moved up to second place. */
static void most_severe_alert_follows_the_first_change(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "host=a", .is_change = true);
    ADD_ALERT(.labels = "host=b", .is_change = true);
    ADD_ALERT(.labels = "host=c,severity=critical");
    ADD_ALERT(.labels = "host=d,severity=critical");

    assert_str(plain_text(), "[FIRING:4] New: Alert on a (+3 more)\n"
                             "• New: host=a\n"
                             "Started 1970-01-01 00:00 UTC\n"
                             "• host=c · severity=critical\n"
                             "• New: host=b\n"
                             "• host=d · severity=critical");
}

static void title_of_a_partial_resolution_names_what_still_fires(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Slow", .is_change = true, .is_resolved = true);
    ADD_ALERT(.labels = "alertname=Down");

    assert_str(group_message()->title, "[FIRING:1] Resolved: Slow · Still firing: Down");
}

/* A list item normally shows the labels that are not common to the group. The first alert has none,
 * so its item shows the alertname. */
static void alert_without_labels_of_its_own_has_its_full_name(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down", .is_change = true);
    ADD_ALERT(.labels = "alertname=Down,host=a");

    assert_starts(plain_text(), "[FIRING:2] New: Down (+1 more)\n• New: Down\n");
}

/* origin.step makes this an escalation, whose reason is shown only while alerts fire. */
static void resolved_group_shows_its_last_end_and_no_reason(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down", .end_minute = 5, .is_resolved = true);
    ADD_ALERT(.labels = "alertname=Slow", .end_minute = 7, .is_resolved = true);
    group.origin.step = 1;

    assert_starts(plain_text(), "[RESOLVED] Down (+1 more)\nEnded 1970-01-01 00:07 UTC\n");
}

static void resolution_without_data_says_so_in_the_title(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Full", .end_minute = 7, .is_resolved = true);
    ((struct render_alert *)discard_const(added_alerts[0]))->no_data_since = 120000;
    assert_str(group_message()->title, "[RESOLVED, NO DATA] Full");
    assert_str(group_message()->reason,
               "Data has been missing since 1970-01-01 00:02 UTC, so the problem may persist.");

    ADD_ALERT(.labels = "alertname=Slow", .end_minute = 7, .is_resolved = true);
    assert_str(group_message()->status, "RESOLVED, 1 WITH NO DATA");
    ADD_ALERT(.labels = "alertname=Down");
    assert_str(group_message()->status, "FIRING:1, 1 RESOLVED WITH NO DATA");
}

/* \177 is DEL, and \377 is invalid UTF-8, which becomes U+FFFD. Only the description keeps its line
 * breaks. */
static void control_characters_become_spaces(void **state)
{
    (void)state;
    ADD_ALERT(.annotations = "summary= a\nb\tc\177d\377,description=one\ntwo");

    assert_str(group_message()->summary, "a b c d\uFFFD");
    assert_str(group_message()->description, "one\ntwo");
}

/* A summary of 180 characters fits into the title, and one of 240 does not. */
static void summary_that_the_title_cuts_is_repeated_in_the_description(void **state)
{
    (void)state;
    ADD_ALERT(.annotations = arena_printf(&arena, "description=text,summary=%0180d", 0).p);
    assert_str(group_message()->description, "text");

    group.alerts_count = 0; /* Start a new group. */
    ADD_ALERT(.annotations = arena_printf(&arena, "description=text,summary=%0240d", 0).p);
    assert_str(group_message()->description, arena_printf(&arena, "%0240d\ntext", 0).p);
}

/* The title already shows alertname, host, namespace and severity, so only job is added as a pair.
 * The label app is not a grouping label. */
static void title_has_the_grouping_labels_that_the_name_lacks(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down,app=cart,host=a,job=web,namespace=shop,severity=page",
              .annotations = "summary=No reply");
    group.group_labels = pairs_of("alertname=Down,host=a,job=web,namespace=shop,severity=page");

    assert_str(group_message()->title, "[FIRING:1] Down on a in shop (page, job=web): No reply");
}

static void internal_names_are_shown_only_to_tell_alerts_apart(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "__uid__=one,alertname=Down,host=a", .annotations = "__orgId__=1");
    group.group_labels = pairs_of("__uid__=one");
    assert_false(str_contains(plain_text(), STR("__")));

    ADD_ALERT(.labels = "__uid__=two,alertname=Down,host=b");
    ADD_ALERT(.labels = "__uid__=three,alertname=Down,host=b");
    assert_false(str_contains(plain_text(), STR("=one")));
    assert_contains(plain_text(), "__uid__=two");
    assert_contains(plain_text(), "__uid__=three");
}

static void responder_is_named_with_the_comment(void **state)
{
    (void)state;
    struct notification_ack first = { STR("ann"), STR("rolling\nback"), { 0 }, false },
                            second = first;
    struct render_alert *a = alert_of(STR("a"), STR("")), *b = alert_of(STR("b"), STR(""));
    const struct render_alert *alerts[] = { a, b };
    a->ack = &first;
    b->ack = &second;
    assert_true(str_ends(message_of(alerts, 2)->reason, STR(" UTC. Note: \"rolling back\"")));
    assert_str(message_of(alerts, 2)->alerts[1].acknowledged, "acknowledged by ann");

    second = (struct notification_ack){ STR("bob"), STR("new disk"), { 0 }, false };
    assert_contains(message_of(alerts, 2)->reason,
                    "Note (ann): \"rolling back\" Note (bob): \"new disk\"");
    assert_str(message_of(alerts, 2)->alerts[1].acknowledged, "acknowledged by bob: \"new disk\"");

    second.has_ended = true;
    assert_contains(message_of(alerts, 2)->reason, "1 of 2 firing alerts is acknowledged by ann");
    assert_contains(message_of(alerts, 2)->reason,
                    ". 1 of 2 firing alerts was acknowledged by bob");
    assert_str(message_of(alerts, 2)->alerts[1].acknowledged,
               "was acknowledged by bob: \"new disk\"");
}

static struct str webhook_json(void)
{
    struct buf json = { 0 };
    struct json_writer writer = { .out = &json };
    message_write_json(&arena, &writer, group_message());
    return arena_str_take(&arena, &json);
}

/* Receiver a has escalated to b after five minutes, and the delivery to b has failed. The message
 * for b's fallback receiver states both reasons. */
static void fallback_of_an_escalation_explains_both(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=A");
    group.origin =
        (struct notification_origin){ .step = 1,
                                      .step_after_ms = 300000,
                                      .escalated_from = STR("a"),
                                      .failed_receiver = STR("b"),
                                      .failure = { .integration = "slack", .cause = "timeout" } };

    assert_starts(plain_text(), "[FIRING:1, ESCALATED, FALLBACK] A\nEscalation step 1");
    assert_str(webhook_json(),
               "{\"title\":\"[FIRING:1, ESCALATED, FALLBACK] A\","
               "\"reason\":\"Escalation step 1 from a: not acknowledged after 5m. "
               "Fallback: delivery to b failed (slack: timeout).\","
               "\"escalation\":{\"from\":\"a\",\"step\":1,\"afterSeconds\":300},"
               "\"fallback\":{\"from\":\"b\",\"integration\":\"slack\",\"cause\":\"timeout\"}}");
}

static void fallback_without_a_known_failure_blames_the_deadline(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down");
    group.origin.failed_receiver = STR("pager");

    assert_contains(webhook_json(),
                    "\"reason\":\"Fallback: delivery to pager did not succeed in time.\","
                    "\"fallback\":{\"from\":\"pager\"}}");
}

/* The last argument of message_footer() is the user's own text. The footer gives the reason for the
 * fallback only if that text lacks it. */
static void footer_omits_a_reason_that_the_text_has(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down", .annotations = "runbook=http://wiki/");
    group.origin.failed_receiver = STR("pager");
    const struct message *message = group_message();

    assert_str(message_footer(&arena, message, MESSAGE_PLAIN, message->reason),
               "\nRunbook: http://wiki/");
    assert_starts(message_footer(&arena, message, MESSAGE_PLAIN, STR_EMPTY), "Fallback:");
}

static struct str render(const char *template)
{
    struct template_set *templates = default_templates_new();
    struct template_renderer *renderer = template_renderer_new(templates);
    struct template_run run = { .data = render_data_value(&group) };
    struct buf out = { 0 };
    struct err err = { 0 };
    if (!template_render_text(renderer, &run, str_c(template), &out, &err))
        fail_msg("%s", err.text);
    template_renderer_free(renderer);
    template_set_release(templates);
    return arena_str_take(&arena, &out);
}

static void templates_can_read_the_message(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "host=a", .is_change = true);
    ADD_ALERT(.labels = "host=b", .is_change = true, .is_resolved = true);
    group.external_url = STR("http://am");

    assert_str(render("{{ .Actionable.Title }}"), "[FIRING:1] New: Alert on a");
    assert_starts(render("{{ .Actionable.Text }}"), "• New: host=a\n");
    assert_str(render("{{ range .Actionable.Links }}{{ .Label }} {{ end }}"),
               "Acknowledge Silence ");
    assert_str(render("{{ range .Actionable.Alerts }}{{ .Name }} new={{ .New }}; {{ end }}"),
               "host=a new=true; host=b new=false; ");
}

/* The labels exceed what any service shows. Discord's 4096 characters are filled with whole alerts,
 * followed by the number of the others. */
static void alerts_that_do_not_fit_are_counted(void **state)
{
    (void)state;
    enum { ALERTS = 700 };
    const struct render_alert *alerts[ALERTS];
    for (int i = 0; i < ALERTS; i++)
        alerts[i] = alert_of(arena_printf(&arena, "%0100d", i), STR_EMPTY);
    const struct message *message = message_of(alerts, ALERTS);
    assert_true(message->omitted_count > 0);

    const struct message fitted = message_fit(&arena, message, MESSAGE_DISCORD, ALL_PARTS);
    const struct str text = message_text(&arena, message, MESSAGE_DISCORD, ALL_PARTS);

    assert_int_equal(fitted.alerts_count + fitted.omitted_count, ALERTS);
    assert_true(str_ends(text, arena_printf(&arena, "\nand %zu more", fitted.omitted_count)));
    assert_lacks(text, "…");
    assert_in_range(utf8_count(text), 3900, 4096);
}

/* A Slack message is limited to 8000 bytes, so the description of 9000 is shortened. */
static void long_description_fills_exactly_what_the_other_parts_leave(void **state)
{
    (void)state;
    ADD_ALERT(.labels = "alertname=Down",
              .annotations = arena_printf(&arena, "description=%09000d,owner=ann", 0).p);
    group.origin.failed_receiver = STR("pager");

    const struct str text = message_text(&arena, group_message(), MESSAGE_SLACK, ALL_PARTS);

    /* The last line break and the room for a backslash stay unused. */
    assert_int_equal(text.n, 8000 - 2);
    assert_true(str_ends(text, STR("owner: ann")));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(random_group_fits_has_whole_links_and_names_the_new_alert),
        TEST(message_is_shortened_only_near_the_limit),
        TEST(minor_changes_do_not_hide_a_critical_alert),
        TEST(text_has_no_markup_and_no_mention),
        TEST(url_in_a_text_keeps_its_target),
        TEST(footer_adds_only_what_is_missing_and_fits),
        TEST(underscore_is_escaped_unless_it_is_within_a_word),
        TEST(url_with_credentials_is_ordinary_text),
        TEST(only_plain_http_urls_become_links),
        TEST(url_is_limited_to_8000_bytes_after_encoding),
        TEST(size_is_measured_in_the_unit_of_the_service),
        TEST(shortened_text_ends_with_an_ellipsis),
        TEST(title_has_no_links_and_is_limited_in_characters),
        TEST(single_alert_is_described_once_with_key_labels_first),
        TEST(list_has_only_the_differences_between_alerts),
        TEST(title_and_links_are_optional),
        TEST(alerts_are_listed_by_state_and_severity),
        TEST(up_to_three_changes_precede_the_common_part),
        TEST(most_severe_alert_follows_the_first_change),
        TEST(title_of_a_partial_resolution_names_what_still_fires),
        TEST(alert_without_labels_of_its_own_has_its_full_name),
        TEST(resolved_group_shows_its_last_end_and_no_reason),
        TEST(resolution_without_data_says_so_in_the_title),
        TEST(control_characters_become_spaces),
        TEST(summary_that_the_title_cuts_is_repeated_in_the_description),
        TEST(title_has_the_grouping_labels_that_the_name_lacks),
        TEST(internal_names_are_shown_only_to_tell_alerts_apart),
        TEST(responder_is_named_with_the_comment),
        TEST(fallback_of_an_escalation_explains_both),
        TEST(fallback_without_a_known_failure_blames_the_deadline),
        TEST(footer_omits_a_reason_that_the_text_has),
        TEST(templates_can_read_the_message),
        TEST(alerts_that_do_not_fit_are_counted),
        TEST(long_description_fills_exactly_what_the_other_parts_leave),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
