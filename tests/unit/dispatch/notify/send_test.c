/* Tests the helpers that integrations share: truncation, URLs, response classification, the token
 * cache and template rendering. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "unit/dispatch/notify/receivers/drive.h"

#include <unistd.h>

static void notification_text_is_truncated_at_character_boundary(void **state)
{
    static const struct {
        const char *text;
        size_t n;
        const char *runes, *bytes;
    } rows[] = {
        { "", 5, "", "" },
        { "hello", 5, "hello", "hello" },
        { "hello!", 5, "hell…", "he…" },
        { "äöüß", 4, "äöüß", "…" }, /* 8 bytes; no character fits into the 1 byte that is left. */
        { "äöüßx", 4, "äöü…", "…" },
        { "äöüß", 7, "äöüß", "äö…" },
        { "日本語", 8, "日本語", "日…" },
        { "a\xff\xff\xff\xff", 4, "a\uFFFD\uFFFD…", "a…" },
        { "a\xff"
          "bcdefg",
          7, "a\uFFFDbcde…", "a\uFFFD…" },
    };
    struct drive d;
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_str(send_cut_runes(&d.at, str_c(rows[i].text), rows[i].n, "text"), rows[i].runes);
        assert_str(send_cut_bytes(&d.arena, str_c(rows[i].text), rows[i].n), rows[i].bytes);
    }
    assert_true(str_eq(send_cut_runes(&d.at, STR("a\0bcdef"), 4, "text"), STR("a\0b…")));
    assert_true(str_eq(send_cut_bytes(&d.arena, STR("a\0bcdef"), 6), STR("a\0b…")));
    drive_end(&d);
}

static void receiver_urls_join_with_one_slash(void **state)
{
    struct arena a;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_str(send_url_join(&a, STR("http://x"), STR("y")), "http://x/y");
    assert_str(send_url_join(&a, STR("http://x/"), STR("y")), "http://x/y");
    assert_str(send_url_join(&a, STR("http://x//"), STR("//y/")), "http://x/y/");
    assert_str(send_url_join(&a, STR_EMPTY, STR_EMPTY), "/");
    assert_str(send_url_join(&a, STR("http://x/a/?k=1#f"), STR("y")), "http://x/a/y?k=1");
    assert_str(send_url_join(&a, STR("http://x?k=1"), STR("y?l=2")), "http://x/y?l=2&k=1");
    arena_deinit(&a);
}

static void receiver_data_for_nflog_entry_is_replaced_by_key(void **state)
{
    struct drive d;
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    assert_str(send_data_get(&d.at, STR("k")), "");
    send_data_set(&d.at, STR("k"), STR("1"));
    send_data_set(&d.at, STR("l"), STR("2"));
    send_data_set(&d.at, STR("k"), STR("3"));
    assert_int_equal(d.at.data_count, 2);
    assert_str(send_data_get(&d.at, STR("k")), "3");
    assert_str(send_data_get(&d.at, STR("l")), "2");
    drive_end(&d);
}

static void receiver_http_status_maps_to_outcome_and_reason(void **state)
{
    static const struct {
        int status, retry_code;
        enum send_outcome outcome;
        enum send_reason reason;
    } rows[] = {
        { 200, 0, SEND_DONE, SEND_REASON_OTHER },
        { 299, 0, SEND_DONE, SEND_REASON_OTHER },
        { 301, 0, SEND_FAIL, SEND_REASON_OTHER },
        { 400, 0, SEND_FAIL, SEND_REASON_CLIENT },
        { 401, 0, SEND_FAIL, SEND_REASON_AUTH },
        { 403, 403, SEND_RETRY, SEND_REASON_AUTH },
        { 429, 0, SEND_FAIL, SEND_REASON_RATE_LIMITED },
        { 429, 429, SEND_RETRY, SEND_REASON_RATE_LIMITED },
        { 500, 0, SEND_RETRY, SEND_REASON_SERVER },
        { 599, 429, SEND_RETRY, SEND_REASON_SERVER },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct send_response res = { .arrived = true, .status = rows[i].status };
        struct send_error why = { .reason = SEND_REASON_OTHER };
        assert_int_equal(send_check_status(&res, rows[i].retry_code, STR("no"), &why),
                         rows[i].outcome);
        assert_int_equal(why.reason, rows[i].reason);
        if (rows[i].outcome == SEND_DONE)
            continue;
        char want[64];
        snprintf(want, sizeof want, "unexpected status code %d: no", rows[i].status);
        assert_string_equal(why.err.text, want);
    }
}

static void notification_transport_error_is_retried(void **state)
{
    struct send_response res = { .timed_out = true };
    struct send_error why = { 0 };
    (void)state;
    err_set(&res.err, ERR_IO, "refused");
    assert_int_equal(send_transport_failed(&res, &why, NULL, 0), SEND_RETRY);
    assert_string_equal(why.err.text, "refused");
    assert_int_equal(send_transport_failed(&res, &why, "webhook", 1500000000), SEND_RETRY);
    assert_string_equal(why.err.text, "refused: configured webhook timeout reached (1.5s)");
}

static struct wire_time at_s(int64_t s)
{
    return (struct wire_time){ s, 0 };
}

static struct str key_of(char *text, int i)
{
    return str_of(text, (size_t)snprintf(text, 16, "k%d", i));
}

static void receiver_token_cache_expires_and_evicts_oldest(void **state)
{
    struct send_cache *c = send_cache_new();
    char text[16];
    (void)state;
    assert_str(send_cache_get(c, STR("a"), at_s(0), 1000), "");
    send_cache_put(c, STR("a"), STR("token"), at_s(10));
    assert_str(send_cache_get(c, STR("a"), at_s(11), 1000), "token");
    assert_str(send_cache_get(c, STR("a"), at_s(12), 1000), "");
    send_cache_put(c, STR("a"), STR("next"), at_s(12));
    assert_str(send_cache_get(c, STR("a"), at_s(12), 1000), "next");
    send_cache_drop(c, STR("a"));
    send_cache_drop(c, STR("never there"));
    assert_str(send_cache_get(c, STR("a"), at_s(12), 1000), "");
    for (int i = 0; i <= SEND_CACHE_MAX; i++)
        send_cache_put(c, key_of(text, i), STR("v"), at_s(0));
    assert_str(send_cache_get(c, STR("k0"), at_s(0), 0), "");
    for (int i = 1; i <= SEND_CACHE_MAX; i++)
        assert_str(send_cache_get(c, key_of(text, i), at_s(0), 0), "v");
    send_cache_free(c);
    send_cache_put(NULL, STR("a"), STR("b"), at_s(0)); /* An attempt may have no cache. */
    assert_str(send_cache_get(NULL, STR("a"), at_s(0), 1), "");
}

static void check_tree(const char *yaml, const char *want)
{
    struct drive d;
    struct yaml_doc doc;
    struct send_render r;
    struct err err = { 0 };
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    assert_true(yaml_parse(&doc, str_c(yaml), &err));
    send_render_init(&r, &d.at, 0);
    struct json_writer *w = send_json(&d.at);
    bool ok = send_tree_json(&r, doc.root, w, &err);
    buf_byte(w->out, '\n');
    struct str body = send_json_take(&d.at, w);
    if (ok)
        assert_str(body, want);
    else
        assert_string_equal(err.text, want);
    yaml_doc_deinit(&doc);
    drive_end(&d);
}

static void custom_webhook_payloads_are_rendered_and_decoded(void **state)
{
    (void)state;
    check_tree("a: 1\nb: [x, 2.5, true, null]\n", "{\"a\":1,\"b\":[\"x\",2.5,true,null]}\n");
    check_tree("l: '{{ len .Alerts }}'\nn: dropped\ns: '{{ .Status }}'\n",
               "{\"l\":2,\"s\":\"firing\"}\n");
    check_tree("o: '{{ toJson .GroupLabels }}'\n", "{\"o\":{\"alertname\":\"Down\"}}\n");
    check_tree("l: '[1, two]'\nt: '{{ \"true\" }}'\n", "{\"l\":[1,\"two\"],\"t\":true}\n");
    check_tree("'{{ .Status }}': x\n", "{\"firing\":\"x\"}\n");
    check_tree("bad: 'a: b: c'\n", "{\"bad\":\"a: b: c\"}\n"); /* Invalid YAML stays a string. */
    check_tree("t: '[prod]: disk full'\n", "{\"t\":\"[prod]: disk full\"}\n");
    check_tree("t: '{{ \"- {{ $value }}\" }}'\n", "{\"t\":\"- {{ $value }}\"}\n");

    /* This is valid JSON but invalid YAML. */
    check_tree("t: '[\"a\\/b\"]'\n", "{\"t\":\"[\\\"a\\\\/b\\\"]\"}\n");
    check_tree("", "null\n");
    check_tree("[18446744073709551615, -1, '', 2001-02-03, '{{ \"2001-02-03\" }}']",
               "[18446744073709551615,-1,null,\"2001-02-03\",\"2001-02-03\"]\n");
    check_tree("b: 1\n'{{ \"a\" }}': 2\na: 3\n'{{ \"b\" }}': 4\n",
               "{\"a\":3,\"b\":4}\n"); /* sorted, and the later one wins */
    check_tree("'{{ `{\"{{ 1 }}\": [\"{{ 2 }}\"]}` }}'",
               "{\"{{ 1 }}\":[\"{{ 2 }}\"]}\n"); /* not rendered again */
    check_tree("'a: {[b]: c}'", "\"a: {[b]: c}\"\n");
}

static void first_notification_template_error_is_reported(void **state)
{
    struct drive d;
    struct send_render r;
    struct send_error why;
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    send_render_init(&r, &d.at, 1);
    assert_str(send_text(&r, STR("{{ len .Alerts }}")), "1");
    assert_str(send_html(&r, STR("<b>{{ .Status }}{{ \"<\" }}</b>")), "<b>firing&lt;</b>");
    assert_str(send_text(&r, STR("x{{ .Nope }}")), "x");
    assert_str(send_text(&r, STR("later")), "");
    assert_int_equal(send_template_failed(&why, &r, "title: "), SEND_FAIL);
    assert_string_equal(
        why.err.text,
        "title: template: :1:4: executing \"\" at <.Nope>: can't evaluate field Nope in type "
        "*template.Data");
    drive_end(&d);
}

static void oversized_notification_is_rendered_with_fewer_alerts(void **state)
{
    struct drive d;
    struct send_render r;
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    send_render_init(&r, &d.at, 0);
    struct str s = send_text(&r, STR("{{ range .Alerts }}{{ .Labels.instance }}{{ range 16 }}{{ "
                                     "printf \"%1000000d\" 0 }}{{ end }}{{ end }}"));
    assert_int_equal(s.n, 16000001);
    assert_int_equal(s.p[0], 'a');
    assert_int_equal(send_text(&r, STR("{{ printf \"%777215d\" 0 }}")).n,
                     777215); /* all that was left */
    assert_str(send_text(&r, STR("{{ len .Alerts }} {{ .Status }}")), "2 firing");
    assert_false(r.failed);
    assert_str(send_text(&r, STR("{{ printf \"%1000000d\" 0 | len }}")),
               "1000000"); /* only what is written counts */
    send_text(&r, STR("{{ printf \"%1000000d\" 0 }}"));
    assert_true(r.failed);
    drive_end(&d);
}

static void notification_text_truncation_is_logged(void **state)
{
    struct drive d;
    int fds[2];
    char line[512] = "";
    (void)state;
    drive_begin(&d, RECEIVER_OPSGENIE, "api_key: K\nmessage: '{{ range 131 }}x{{ end }}'\n", false);
    assert_int_equal(pipe(fds), 0);
    log_set_fd(fds[1]);
    assert_int_equal(drive_start(&d), SEND_REQUEST);
    log_set_fd(2);
    close(fds[1]);
    assert_true(read(fds[0], line, sizeof line - 1) > 0);
    close(fds[0]);
    assert_non_null(strstr(line, "msg=\"Truncated the message of a notification to the receiver's "
                                 "limit\" integration=opsgenie"));
    assert_non_null(strstr(line, "max_runes=130"));
    drive_end(&d);
}

static void shortened_notification_keeps_firing_alert_after_resolved(void **state)
{
    struct drive d;
    struct send_render r;
    const struct render_alert *storm[21], resolved = { .status = STR("resolved") },
                                          firing = { .status = STR("firing") };
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    send_render_init(&r, &d.at, 0);
    for (size_t i = 0; i < ARRAY_LEN(storm); i++)
        storm[i] = i < 20 ? &resolved : &firing;
    r.data.alerts = storm;
    r.data.alerts_count = ARRAY_LEN(storm);
    r.bytes_left = 1000;
    struct str s = send_text(&r, STR("{{ len .Alerts.Firing }} {{ len .Alerts.Resolved }}{{ range "
                                     ".Alerts }}{{ printf \"%100s\" \"\" }}{{ end }}"));
    assert_str(str_trim(s), "1 6");
    drive_end(&d);
}

static void route_label_templates_are_not_rendered_twice(void **state)
{
    struct drive d;
    struct send_render r;
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    d.at.route_labels = (struct labels){ &(struct label){ STR("l"), STR("{{ 1 }}") }, 1 };
    send_render_init(&r, &d.at, 0);
    assert_str(send_text(&r, STR("{{ .RouteLabels.l }} {{ routeLabels \"l\" }}")),
               "{{ 1 }} {{ 1 }}");
    assert_str(send_text(&r, STR("a")), "a");
    assert_int_equal(r.bytes_left, SEND_TEXT_BYTES_MAX - 16);
    drive_end(&d);
}

static void receiver_response_text_is_truncated_in_errors(void **state)
{
    struct drive d;
    struct buf text = { 0 };
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    buf_fill(&text, 'x', 500);
    assert_int_equal(send_unreadable_json(&d.why, buf_view(&text), &(struct err){ .text = "why" }),
                     SEND_RETRY);
    assert_int_equal(strlen(d.why.err.text),
                     strlen("could not unmarshal JSON response \"\": why") + 400);
    for (size_t n = 254; n <= 255; n++) {
        err_set(&d.why.err, ERR_IO, "why");
        send_keep_channel(&d.at, str_sub(buf_view(&text), 0, n));
        assert_int_equal(send_name_channel(&d.at, &d.why, SEND_FAIL), SEND_FAIL);
        assert_int_equal(str_ends(err_text(&d.why.err), STR("x\": why")), n == 254);
    }
    buf_deinit(&text);
    drive_end(&d);
}

static void replaced_receiver_token_becomes_newest_in_cache(void **state)
{
    struct send_cache *c = send_cache_new();
    char text[16];
    (void)state;
    for (int i = 0; i < SEND_CACHE_MAX; i++)
        send_cache_put(c, key_of(text, i), STR("v"), at_s(0));
    send_cache_put(c, STR("k0"), STR("w"), at_s(0));
    send_cache_put(c, STR("new"), STR("x"), at_s(0));
    assert_str(send_cache_get(c, STR("k0"), at_s(0), 0), "w");
    assert_str(send_cache_get(c, STR("k1"), at_s(0), 0), "");
    assert_str(send_cache_get(c, STR("new"), at_s(0), 0), "x");
    send_cache_free(c);
    send_cache_drop(NULL, STR("a"));
    send_cache_free(NULL);
}

static void custom_payload_fails_at_first_failing_template(void **state)
{
    static const char broken[] =
        "template: :1:3: executing \"\" at <.X>: can't evaluate field X in type *template.Data";
    (void)state;
    check_tree("'{{ .X }}': 1", broken);
    check_tree("a: [1, '{{ .X }}']", broken);
    check_tree("a: ['.inf']", "json: unsupported value: +Inf");
}

static void shortened_notification_is_logged_and_next_field_gets_64_kib(void **state)
{
    struct drive d;
    struct send_render r;
    int fds[2];
    char line[1024] = "";
    (void)state;
    drive_begin(&d, RECEIVER_WEBHOOK, "url: http://x\n", false);
    send_render_init(&r, &d.at, 0);
    assert_int_equal(pipe(fds), 0);
    log_set_fd(fds[1]);
    send_text(&r, STR("all"));
    r.bytes_left = 3;
    assert_str(send_text(&r, STR("{{ range .Alerts }}xx{{ end }}")), "xx");
    assert_int_equal(r.bytes_left, SEND_FIELD_BYTES_MIN);
    r.bytes_left = 1;

    /* This fails; the caller reports the error. */
    send_text(&r, STR("{{ range .Alerts }}xx{{ end }}"));
    log_set_fd(2);
    close(fds[1]);
    assert_true(read(fds[0], line, sizeof line - 1) > 0);
    close(fds[0]);
    assert_non_null(strstr(
        line,
        "msg=\"Rendered notification template with fewer alerts because it exceeded a limit\" "
        "receiver=team given=1 num_alerts=2"));
    assert_string_equal(strchr(line, '\n'), "\n");
    drive_end(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(notification_text_is_truncated_at_character_boundary),
        cmocka_unit_test(receiver_urls_join_with_one_slash),
        cmocka_unit_test(receiver_data_for_nflog_entry_is_replaced_by_key),
        cmocka_unit_test(receiver_http_status_maps_to_outcome_and_reason),
        cmocka_unit_test(notification_transport_error_is_retried),
        cmocka_unit_test(receiver_token_cache_expires_and_evicts_oldest),
        cmocka_unit_test(custom_webhook_payloads_are_rendered_and_decoded),
        cmocka_unit_test(first_notification_template_error_is_reported),
        cmocka_unit_test(oversized_notification_is_rendered_with_fewer_alerts),
        cmocka_unit_test(notification_text_truncation_is_logged),
        cmocka_unit_test(shortened_notification_keeps_firing_alert_after_resolved),
        cmocka_unit_test(route_label_templates_are_not_rendered_twice),
        cmocka_unit_test(receiver_response_text_is_truncated_in_errors),
        cmocka_unit_test(replaced_receiver_token_becomes_newest_in_cache),
        cmocka_unit_test(custom_payload_fails_at_first_failing_template),
        cmocka_unit_test(shortened_notification_is_logged_and_next_field_gets_64_kib),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
