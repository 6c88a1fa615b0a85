/* Compares inhibition with a real Alertmanager (alertmanager/inhibition.jsonl). The alerts are
 * posted in order, and then the state of each is read as GET /api/v2/alerts reads it. */
#include "lib/alert_fixture.h"
#include "lib/cases.h"

#include <stdio.h>
#include <stdlib.h>

static char *make_config(const json_t *rules)
{
    json_t *root = json_pack("{s:{s:s}, s:[{s:s}], s:O}", "route", "receiver", "r", "receivers",
                             "name", "r", "inhibit_rules", rules);
    char *text = json_dumps(root, 0);
    json_decref(root);
    return text;
}

static struct labels read_labels(struct alert_fixture *fixture, const json_t *object)
{
    size_t n = json_object_size(object), i = 0;
    struct label *v = arena_alloc_array(&fixture->arena, n, sizeof *v);
    const char *name;
    json_t *value;
    json_object_foreach (discard_const(object), name, value)
        v[i++] = (struct label){ arena_str(&fixture->arena, str_c(name)),
                                 str_c(json_string_value(value)) };
    return labels_normalize(v, n);
}

/* Posts a recorded alert. It ends now if it is resolved, in 10 minutes if it is marked "later", and
 * otherwise in 5 minutes. */
static void post(struct alert_fixture *fixture, const json_t *alert)
{
    struct str ends = cases_get_str(alert, "ends");
    int64_t ends_ms = 300000;
    if (cases_get_bool(alert, "resolved", false))
        ends_ms = 0;
    else if (ends.p && str_eq(ends, STR("later")))
        ends_ms = 600000;
    struct alert_spec spec = {
        .labels = read_labels(fixture, json_object_get(alert, "labels")),
        .generator_url = STR_EMPTY,
        .starts_at = alert_fixture_at(fixture, -1000),
        .ends_at = alert_fixture_at(fixture, ends_ms),
        .updated_at = alert_fixture_wall(fixture),
    };
    struct dispatch_alert a = { .spec = &spec };
    alert_fixture_step(fixture, &(struct dispatch_event){
                                    .kind = DISPATCH_ALERTS, .alerts = &a, .alerts_count = 1 });
}

static void add_silence(struct alert_fixture *fixture, const json_t *silence)
{
    json_t *matchers = json_object_get(silence, "matchers"), *m;
    struct matcher v[16] = { 0 };
    size_t i;
    json_array_foreach (matchers, i, m)
        v[i] = (struct matcher){ .op = cases_get_bool(m, "isRegex", false) ? MATCH_RE : MATCH_EQ,
                                 .name = cases_get_str(m, "name"),
                                 .value = cases_get_str(m, "value") };
    struct matchers set = { v, json_array_size(matchers) };
    struct silence_spec spec = { .id = STR_EMPTY,
                                 .sets = &set,
                                 .sets_count = 1,
                                 .starts_at = alert_fixture_wall(fixture),
                                 .ends_at = alert_fixture_at(fixture, 3600000),
                                 .created_by = STR("x"),
                                 .comment = STR("x") };
    struct silence_changes changes;
    char id[SILENCE_ID_TEXT];
    struct err err = { 0 };
    if (!silence_store_set(fixture->silences, alert_fixture_wall(fixture), &spec, &fixture->rng, id,
                           &changes, &err))
        cases_fail("silence", "%.*s", STR_ARG(err_text(&err)));
    silence_store_apply(fixture->silences, &changes);
    silence_changes_deinit(&changes);
}

/* Compares an alert's state, its inhibiting alert and whether it is silenced with want. */
static bool check_row(struct str id, const struct dispatch_alert_row *row, const json_t *want)
{
    bool suppressed = str_eq(cases_get_str(want, "state"), STR("suppressed"));
    json_t *by = json_object_get(want, "inhibitedBy");
    struct buf hex = { 0 };
    fingerprint_write(&hex, row->inhibited_by);
    bool ok = row->inhibited == (json_array_size(by) > 0) &&
              (!row->inhibited ||
               str_eq(buf_view(&hex), str_c(json_string_value(json_array_get(by, 0))))) &&
              (row->silenced_by_count > 0) == cases_get_bool(want, "silenced", false) &&
              (row->inhibited || row->silenced_by_count) == suppressed;
    if (!ok)
        cases_fail("inhibition", "%.*s: inhibited %d by %.*s, %u silences", STR_ARG(id),
                   row->inhibited, STR_ARG(buf_view(&hex)), row->silenced_by_count);
    buf_deinit(&hex);
    return ok;
}

/* Loads the inhibition rules of a case, posts its alerts and its optional silence, and compares the
 * state of each alert with the one that Alertmanager reported. */
static void run_case(const json_t *value, size_t line, void *arg)
{
    (void)line;
    (void)arg;
    struct str id = cases_get_str(value, "id");
    json_t *expected = json_object_get(value, "expected"), *item;
    if (!expected) /* The record is a remark, not a case. */
        return;

    struct alert_fixture fixture;
    alert_fixture_init(&fixture, /*seed=*/1);
    char *config = make_config(json_object_get(value, "inhibit_rules"));
    alert_fixture_configure(&fixture, config);
    size_t i;
    json_array_foreach (json_object_get(value, "alerts"), i, item)
        post(&fixture, item);
    if (json_object_get(value, "silence"))
        add_silence(&fixture, json_object_get(value, "silence"));
    alert_fixture_run(&fixture, 10);
    struct dispatch_view *view =
        dispatch_view(fixture.dispatcher, alert_fixture_wall(&fixture), /*groups=*/false);
    bool ok = true;
    json_array_foreach (expected, i, item) {
        struct labels ls = read_labels(&fixture, json_object_get(item, "labels"));
        const struct dispatch_alert_row *row = NULL;
        for (size_t k = 0; k < view->alerts_count; k++)
            if (view->alerts[k].alert->fp == labels_fingerprint(ls))
                row = &view->alerts[k];
        if (!row)
            cases_fail("inhibition", "%.*s: alert %zu is not there", STR_ARG(id), i);
        ok = ok && row && check_row(id, row, item);
    }
    if (ok)
        cases_pass();
    dispatch_view_release(view);
    alert_fixture_deinit(&fixture);
    free(config);
}

int main(void)
{
    cases_begin("inhibition");
    cases_jsonl("alertmanager/inhibition.jsonl", run_case, NULL);
    return cases_finish();
}
