/* The endpoints /api/v2/silences and /api/v2/silence/{id}. A list is read from a view, then sorted
 * and encoded on the threads for reads. The backend completes a write only after
 * the journal has synced it, so a successful response means that the silence is durable. */
#include "api/api.h"

#include "api/alertmanager/silence_decode.h"
#include "api/alertmanager/silence_policy.h"
#include "base/json/writer.h"
#include "model/matcher_json.h"
#include "silence/ack.h"

#define CHUNK_BYTES (48 * 1024)

static void write_silence(struct json_writer *w, const struct silence *s, struct wire_time now)
{
    jw_object(w);
    jw_kv(w, STR("id"), s->id);
    jw_key_object(w, STR("status"));
    jw_kv(w, STR("state"), silence_state_text(silence_state_at(s, now)));
    if (s->too_costly)
        jw_kv(w, STR("error"),
              STR("this silence mutes no alerts, because its regular expressions are too costly to "
                  "evaluate"));
    jw_object_end(w);
    api_write_time(w, STR("updatedAt"), s->updated_at);
    if (s->annotations.n)
        api_write_labels(w, STR("annotations"), s->annotations);
    jw_kv(w, STR("comment"), s->comment);
    jw_kv(w, STR("createdBy"), s->created_by);
    api_write_time(w, STR("endsAt"), s->ends_at);
    jw_key(w, STR("matchers"));
    matchers_write_json(w, s->sets_count ? s->sets[0].v : NULL, s->sets_count ? s->sets[0].n : 0);
    api_write_time(w, STR("startsAt"), s->starts_at);
    jw_object_end(w);
}

static void reject_multiple_sets(struct api_call *c, const struct silence *s)
{
    api_respond_string(
        c, 500,
        arena_printf(
            c->req->arena,
            "silence '%.*s' has multiple matcher sets which is not supported by this API version",
            STR_ARG(s->id)));
}

/* ---- Listing silences ---- */

struct listing {
    const struct api_call *call;
    struct arena *arena;
    struct silence_view *view;
    struct matchers filters;
    bool wanted[3]; /* Indexed by enum silence_state. */
    struct wire_time now;
    const struct silence **v;
    size_t n, at;
    struct json_writer json;
};

static void listing_end(void *arg)
{
    struct listing *l = arg;
    matchers_deinit(&l->filters);
    silence_view_release(l->view);
}

/* Returns true if the silence belongs in the list. A silence with several matcher sets makes the
 * request fail, as in Alertmanager, but here it is skipped once it has expired. */
static bool is_listed(const struct listing *l, const struct silence *s)
{
    const enum silence_state state = silence_state_at(s, l->now);
    return !s->uncompiled && l->wanted[state] && (s->sets_count <= 1 || state != SILENCE_EXPIRED) &&
           !api_cancelled(l->call) && silence_has_matchers(s, &l->filters);
}

static void select_silences(struct listing *l)
{
    l->v = arena_alloc_array(l->arena, l->view->n, sizeof *l->v);
    for (size_t i = 0; i < l->view->n; i++)
        if (is_listed(l, l->view->v[i]))
            l->v[l->n++] = l->view->v[i];
    silence_list_sort(l->v, l->n, l->now);
}

static bool listing_pull(void *arg, struct buf *out, bool *done)
{
    struct listing *l = arg;
    l->json.out = out;
    if (!l->v) {
        select_silences(l);
        json_writer_init(&l->json, out);
        jw_array(&l->json);
    }

    for (size_t from = out->n; l->at < l->n && out->n - from < CHUNK_BYTES; l->at++)
        write_silence(&l->json, l->v[l->at], l->now);

    *done = l->at == l->n;
    if (*done) {
        jw_array_end(&l->json);
        buf_byte(out, '\n');
    }
    return true;
}

static void list_done(struct api_op *q)
{
    struct api_call *c = q->user;
    struct listing *l = q->state;
    l->view = q->silences;
    l->now = q->now;
    if (!api_op_ok(q, 500, listing_end))
        return;

    for (size_t i = 0; i < l->view->n; i++)
        if (l->view->v[i]->sets_count > 1 && is_listed(l, l->view->v[i])) {
            const struct silence *s = silence_retain(l->view->v[i]);
            listing_end(l); /* Responding frees the listing's memory, so release it first. */
            reject_multiple_sets(c, s);
            silence_release(s);
            return;
        }

    api_respond_stream(c, listing_pull, l, listing_end);
}

void api_get_silences(struct api_call *c)
{
    struct listing *l = ARENA_NEW(c->req->arena, struct listing);
    l->call = c;
    l->arena = c->req->arena;
    l->wanted[SILENCE_ACTIVE] = api_param_bool(c, STR("active"), true);
    l->wanted[SILENCE_PENDING] = api_param_bool(c, STR("pending"), true);
    l->wanted[SILENCE_EXPIRED] = api_param_bool(c, STR("expired"), true);
    c->op.state = l;
    if (api_param_filter(c, &l->filters))
        api_submit(c, API_SILENCES, list_done);
}

/* ---- Single silences ---- */

static void get_done(struct api_op *q)
{
    struct api_call *c = q->user;
    if (!q->ok && q->err.code == ERR_NOT_FOUND) {
        api_respond_no_silence(c);
        return;
    }
    if (!api_op_ok(q, 500, NULL))
        return;

    /* Responding frees q, so keep the pointer for the release below. */
    const struct silence *s = q->silence;
    if (s->sets_count > 1) {
        reject_multiple_sets(c, s);
    } else {
        struct json_writer w;
        api_body_begin(c, &w);
        write_silence(&w, s, q->now);
        api_body_end(c);
    }
    silence_release(s);
}

void api_get_silence(struct api_call *c)
{
    c->op.id = http_route_param(&c->route, STR("silenceID"));
    api_submit(c, API_SILENCE_GET, get_done);
}

static void set_done(struct api_op *q)
{
    struct api_call *c = q->user;
    silence_spec_deinit(&q->silence_spec);
    if (!q->ok) {
        int status = q->err.code == ERR_NOT_FOUND     ? 404
                     : q->err.code == ERR_UNAVAILABLE ? 503
                     : q->err.code == ERR_IO          ? 500
                                                      : 400;
        api_respond_failure(c, status, "Failed to create silence", err_text(&q->err));
        return;
    }

    api_audit_detail(c, "silence_id",
                     arena_printf(c->req->arena, "%.*s", SILENCE_ID_TEXT, q->id_out));
    struct str body =
        arena_printf(c->req->arena, "{\"silenceID\":\"%.*s\"}\n", SILENCE_ID_TEXT, q->id_out);
    api_respond_json(c, 200, body);
}

static struct str format_time(struct arena *arena, struct wire_time t)
{
    struct buf text = { 0 };
    rfc3339_write_ms(&text, t);
    return arena_str_take(arena, &text);
}

static void audit_silence(struct api_call *c, const struct silence_spec *spec)
{
    struct arena *arena = c->req->arena;
    struct buf matchers = { 0 };
    for (size_t i = 0; i < spec->sets_count; i++)
        matchers_write(&matchers, &spec->sets[i]);

    api_audit_detail(c, "comment", spec->comment);
    api_audit_detail(c, "previous_id", spec->id);
    api_audit_detail(c, "matchers", arena_str_take(arena, &matchers));
    api_audit_detail(c, "fingerprints", ack_submitted_alerts(spec));
    api_audit_detail(c, "ends_at", format_time(arena, spec->ends_at));
    api_audit_detail(c, "starts_at", format_time(arena, spec->starts_at));
}

void api_post_silences(struct api_call *c)
{
    struct api_rejection rejection = { 0 };
    struct err err = { 0 };
    if (!silence_decode(c->req->arena, c->req->body, &c->op.silence_spec, &rejection)) {
        api_respond_rejection(c, &rejection);
        return;
    }

    const struct silence_spec *spec = &c->op.silence_spec;
    const struct access_policy *policy = c->access.policy;
    if (c->audited_route.n)
        audit_silence(c, spec);
    if (!silence_check_times(spec, c->now, &err) ||
        !ack_check_submitted(spec, c->now, c->api->ack_max_age_ms, &err) ||
        (policy && !silence_policy_check(&policy->silences, spec, c->now, &err))) {
        api_respond_string(c, 400, err_text(&err));
        return;
    }

    if (c->user.n)
        c->op.silence_spec.created_by = c->user;
    if (silence_spec_compile(&c->op.silence_spec, c->api->mode, &err)) {
        api_submit(c, API_SILENCE_SET, set_done);
        return;
    }
    silence_spec_deinit(&c->op.silence_spec);
    api_respond_failure(c, 400, "Failed to create silence", err_text(&err));
}

static void expire_done(struct api_op *q)
{
    struct api_call *c = q->user;
    if (q->ok)
        api_respond_empty(c, 200);
    else if (q->err.code == ERR_NOT_FOUND)
        api_respond_no_silence(c);
    else
        api_respond_failure(c, q->err.code == ERR_UNAVAILABLE ? 503 : 500,
                            "Failed to expire silence", err_text(&q->err));
}

void api_delete_silence(struct api_call *c)
{
    c->op.id = http_route_param(&c->route, STR("silenceID"));
    api_audit_detail(c, "silence_id", c->op.id);
    api_submit(c, API_SILENCE_EXPIRE, expire_done);
}
