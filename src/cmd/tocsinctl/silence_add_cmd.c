/* The subcommands `silence add` and `alert ack`. Both select alerts by matchers or by --alert. */
#include "cmd/tocsinctl/alerts_int.h"
#include "cmd/tocsinctl/silences_int.h"

#include "io/os/clock_io.h"
#include "model/matcher_json.h"
#include "silence/ack.h"

#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

struct new_silence {
    struct matchers matchers;
    struct labels annotations;
    struct str comment;
    struct go_time start, end;
};

/* Returns the name of the user's account, as amtool does. $USER is only the fallback, because it
 * can be wrong after su and unset under cron. */
static struct str user_name(struct arena *a)
{
    const struct passwd *account = getpwuid(getuid());
    const char *name = account ? account->pw_name : getenv("USER");
    return name ? arena_str(a, str_c(name)) : STR_EMPTY;
}

/* Requests all alerts that match, including those that are already silenced or inhibited. */
static bool get_matching_alerts(struct ctl *c, const struct matchers *ms, struct str *body)
{
    struct buf q = { 0 };
    buf_c(&q, "/alerts?active=true");
    alerts_matchers_query(ms, &q);
    buf_c(&q, "&inhibited=true&silenced=true&unprocessed=true");
    struct str path = arena_str_take(c->arena, &q);
    return ctl_api_ok(c, "GET", path, STR_EMPTY, "/alerts", "getAlerts", body);
}

void silence_report_muted(struct ctl *c, const struct matchers *ms, const struct go_time *start)
{
    if (!isatty(2) && !c->f.verbose)
        return; /* Scripts written for amtool may treat any output on stderr as a failure. */

    struct err saved_err = c->err;
    struct str body;
    struct shown_alert *alerts;
    size_t n;
    bool known = get_matching_alerts(c, ms, &body) && alerts_read(c, body, &alerts, &n);
    c->err = saved_err; /* The silence exists even if this request failed. */
    if (!known)
        return;

    bool later = wire_time_cmp(start->t, clock_wall()) > 0;
    if (n == 0 && !later)
        ctl_warn(c, STR("the silence currently matches no alerts"));
    else
        fprintf(stderr, "%s: %s %zu %s now\n", c->name,
                later ? "the silence starts later and matches" : "mutes", n,
                n == 1 ? "alert" : "alerts");
}

/* Returns the alert whose fingerprint begins with --alert. Returns NULL and sets c->err unless exactly one does. */
static struct shown_alert *find_one_alert(struct ctl *c)
{
    struct shown_alert *alerts, *found = NULL;
    struct str body, wanted = c->f.fingerprint;
    size_t n, matches = 0;
    if (c->f.matchers.n) {
        err_set(&c->err, ERR_INVALID, "--alert cannot be combined with matchers");
        return NULL;
    }
    if (!get_matching_alerts(c, &(struct matchers){ .n = 0 }, &body) ||
        !alerts_read(c, body, &alerts, &n))
        return NULL;

    for (size_t i = 0; i < n; i++) {
        if (str_starts(alerts[i].fingerprint, wanted)) {
            found = &alerts[i];
            matches++;
        }
    }

    if (matches > 1)
        err_set(&c->err, ERR_INVALID,
                "--alert: the fingerprints of several alerts begin with '%.*s'", STR_ARG(wanted));
    else if (matches == 0)
        err_set(&c->err, ERR_NOT_FOUND, "--alert: no alert has the fingerprint '%.*s'",
                STR_ARG(wanted));
    return matches == 1 ? found : NULL;
}

/* Builds the matchers of the silence from --alert or from the arguments. */
static bool build_matchers(struct ctl *c, struct matchers *out)
{
    if (c->f.fingerprint.n) {
        const struct shown_alert *alert = find_one_alert(c);
        if (alert)
            *out = alerts_matchers(c, alert);
        return alert != NULL;
    }
    return ctl_parse_matchers(c, ctl_matcher_texts(c), out) &&
           (out->n > 0 || err_set(&c->err, ERR_INVALID, "no matchers specified"));
}

/* Creates the silence and prints its ID. */
static bool create_silence(struct ctl *c, const struct new_silence *s)
{
    struct buf body = { 0 };
    struct json_writer w;
    struct str id = STR_EMPTY;

    json_writer_init(&w, &body);
    jw_object(&w);
    if (s->annotations.n) {
        jw_key(&w, STR("annotations"));
        labels_write_json(&w, s->annotations);
    }
    jw_kv(&w, STR("comment"), s->comment);
    jw_kv(&w, STR("createdBy"), c->f.author.p ? c->f.author : user_name(c->arena));
    ctl_write_time(&w, STR("endsAt"), &s->end);
    jw_key(&w, STR("matchers"));
    matchers_write_json(&w, s->matchers.v, s->matchers.n);
    ctl_write_time(&w, STR("startsAt"), &s->start);
    jw_object_end(&w);

    bool ok = silence_post(c, buf_view(&body), &id);
    buf_deinit(&body);
    if (!ok)
        return false;

    buf_printf(&c->out, "%.*s\n", STR_ARG(id));
    silence_report_muted(c, &s->matchers, &s->start);
    return true;
}

int ctl_silence_add(struct ctl *c)
{
    struct new_silence s = { .comment = c->f.comment, .start = { .t = clock_wall() } };
    s.end = s.start;
    bool ok = build_matchers(c, &s.matchers) && silence_read_span(c, &s.start, &s.end, true);
    if (ok && wire_time_cmp(s.start.t, s.end.t) > 0)
        ok = err_set(&c->err, ERR_INVALID, "silence cannot start after it ends");

    if (ok && c->f.preview) {
        struct str body;
        ok = get_matching_alerts(c, &s.matchers, &body) && alerts_print(c, body);
    } else {
        if (ok && c->f.require_comment && s.comment.n == 0)
            ok = err_set(&c->err, ERR_INVALID, "comment required by config");
        ok = ok &&
             ctl_parse_pairs(c, c->f.annotations,
                             "annotations must be specified as key=value pairs", &s.annotations) &&
             create_silence(c, &s);
    }

    matchers_deinit(&s.matchers);
    return ok ? 0 : ctl_fail(c);
}

/* Fetches the firing alerts that the arguments select. It is an error if there are none. */
static bool select_alerts(struct ctl *c, struct shown_alert **alerts, size_t *count)
{
    if (c->f.fingerprint.n) {
        *alerts = find_one_alert(c);
        *count = 1;
        return *alerts != NULL;
    }

    struct matchers matchers = { .n = 0 };
    struct str body;
    bool ok = build_matchers(c, &matchers) && get_matching_alerts(c, &matchers, &body) &&
              alerts_read(c, body, alerts, count);
    matchers_deinit(&matchers);
    return ok && (*count > 0 || err_set(&c->err, ERR_NOT_FOUND, "no firing alert matches"));
}

/* Creates one acknowledgement for up to ACK_ALERTS_MAX alerts and prints its ID. */
static bool post_ack(struct ctl *c, const struct shown_alert *alerts, size_t count)
{
    struct buf body = { 0 };
    struct json_writer w;
    json_writer_init(&w, &body);
    jw_object(&w);
    jw_kv(&w, STR("createdBy"), c->f.author.p ? c->f.author : user_name(c->arena));
    jw_kv(&w, STR("comment"), c->f.comment.n ? c->f.comment : STR_EMPTY);
    jw_key_array(&w, STR("fingerprints"));
    for (size_t i = 0; i < count; i++)
        jw_str(&w, alerts[i].fingerprint);
    jw_array_end(&w);
    jw_object_end(&w);

    struct str response;
    if (!ctl_api_ok(c, "POST", STR("/tocsin/acks"), arena_str_take(c->arena, &body), "/tocsin/acks",
                    "postAcks", &response))
        return false;
    json_t *ack = ctl_json_parse(response, &c->err);
    if (!ack)
        return false;

    buf_printf(&c->out, "%.*s\n", STR_ARG(js_str(ack, "id")));
    if (isatty(2) || c->f.verbose)
        fprintf(stderr, "%s: acknowledged %lld of %zu selected alerts until %.*s\n", c->name,
                (long long)js_i64(ack, "alerts"), count, STR_ARG(js_str(ack, "expiresAt")));
    json_decref(ack);
    return true;
}

int ctl_alert_ack(struct ctl *c)
{
    struct shown_alert *alerts = NULL;
    size_t count = 0;
    bool ok = select_alerts(c, &alerts, &count);
    for (size_t done = 0; ok && done < count; done += ACK_ALERTS_MAX)
        ok = post_ack(c, alerts + done,
                      count - done < ACK_ALERTS_MAX ? count - done : ACK_ALERTS_MAX);
    return ok ? 0 : ctl_fail(c);
}
