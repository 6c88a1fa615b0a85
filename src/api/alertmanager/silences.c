/* The endpoints /api/v2/silences and /api/v2/silence/{id}. A list is read from a view, then sorted
 * and encoded on the threads for reads. The backend completes a write only after
 * the journal has synced it, so a successful response means that the silence is durable. */
#include "api/alertmanager/v2.h"

#include "api/alertmanager/events_int.h"
#include "api/alertmanager/listing_int.h"
#include "api/alertmanager/silence_decode.h"
#include "api/alertmanager/silence_policy.h"
#include "api/alertmanager/silence_scope.h"
#include "api/alertmanager/silence_write.h"
#include "base/json/writer.h"
#include "model/matcher_json.h"
#include "silence/ack.h"
#include "silence/conflict.h"
#include "silence/override.h"
#include "silence/page.h"
#include "silence/recurring.h"

#define CHUNK_BYTES (48 * 1024)

/* Writes the annotations, if there are any apart from those that the store adds. */
static void write_annotations(struct json_writer *w, struct labels annotations)
{
    bool is_open = false;
    for (size_t i = 0; i < annotations.n; i++) {
        if (str_eq(annotations.v[i].name, SILENCE_PLANNED_ANNOTATION) ||
            str_eq(annotations.v[i].name, SILENCE_REPLACED_ANNOTATION))
            continue;
        if (!is_open)
            jw_key_object(w, STR("annotations"));
        is_open = true;
        jw_kv(w, annotations.v[i].name, annotations.v[i].value);
    }
    if (is_open)
        jw_object_end(w);
}

static void write_silence(struct json_writer *w, const struct silence *silence,
                          const struct config *config, struct wire_time now, bool with_planned)
{
    jw_object(w);
    jw_kv(w, STR("id"), silence->id);
    jw_key_object(w, STR("status"));
    jw_kv(w, STR("state"), silence_state_text(silence_state_at(silence, now)));
    if (silence->too_costly)
        jw_kv(w, STR("error"),
              STR("this silence mutes no alerts, because its regular expressions are too costly to "
                  "evaluate"));
    else if (silence->during.n && !config_interval_find(config, silence->during))
        jw_kv(w, STR("error"),
              STR("this silence mutes no alerts, because its time interval is not configured"));
    jw_object_end(w);
    api_write_time(w, STR("updatedAt"), silence->updated_at);
    write_annotations(w, silence->annotations);
    const struct str planned = labels_get(silence->annotations, SILENCE_PLANNED_ANNOTATION);
    if (with_planned && planned.n)
        jw_kv(w, STR("planned"), planned);
    if (with_planned && silence_replaced_by(silence).n)
        jw_kv(w, STR("replacedBy"), silence_replaced_by(silence));
    jw_kv(w, STR("comment"), silence->comment);
    jw_kv(w, STR("createdBy"), silence->created_by);
    api_write_time(w, STR("endsAt"), silence->ends_at);
    jw_key(w, STR("matchers"));
    matchers_write_json(w, silence->sets_count ? silence->sets[0].v : NULL,
                        silence->sets_count ? silence->sets[0].n : 0);
    api_write_time(w, STR("startsAt"), silence->starts_at);
    jw_object_end(w);
}

static void reject_multiple_sets(struct api_call *call, const struct silence *silence)
{
    api_respond_string(
        call, 500,
        arena_printf(
            call->req->arena,
            "silence '%.*s' has multiple matcher sets which is not supported by this API version",
            STR_ARG(silence->id)));
}

/* ---- Listing silences ---- */

struct silence_listing {
    const struct api_call *call;
    struct arena *arena;
    struct silence_view *view;
    const struct config *config; /* Retained, because the call releases its own before streaming. */
    struct matchers filters;
    bool wanted[3]; /* Indexed by enum silence_state. */
    bool with_overrides;
    struct wire_time now;
    const struct silence **selected; /* NULL until the first chunk is written. */
    size_t selected_count, written_count;
    struct json_writer json;
};

static void end_listing(void *arg)
{
    struct silence_listing *listing = arg;
    matchers_deinit(&listing->filters);
    silence_view_release(listing->view);
    config_release(listing->config);
}

/* Returns true if the silence belongs in the list. A silence with several matcher sets makes the
 * request fail, as in Alertmanager, but here it is skipped once it has expired. Overrides are
 * listed only on request and pages never, because clients expire all that they find in the list. */
static bool is_listed(const struct silence_listing *listing, const struct silence *silence)
{
    const enum silence_state state = silence_state_at(silence, listing->now);
    return !silence->uncompiled && listing->wanted[state] &&
           (silence->sets_count <= 1 || state != SILENCE_EXPIRED) &&
           (listing->with_overrides ||
            !override_decode(silence, &(struct rotation_override){ 0 })) &&
           !page_is_record(silence) && !api_cancelled(listing->call) &&
           silence_has_matchers(silence, &listing->filters);
}

static void select_silences(struct silence_listing *listing)
{
    listing->selected =
        arena_alloc_array(listing->arena, listing->view->count, sizeof *listing->selected);
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(listing->view, &cursor)) != NULL;)
        if (is_listed(listing, silence))
            listing->selected[listing->selected_count++] = silence;
    silence_list_sort(listing->selected, listing->selected_count, listing->now);
}

static bool pull_chunk(void *arg, struct buf *out, bool *done)
{
    struct silence_listing *listing = arg;
    listing->json.out = out;
    if (!listing->selected) {
        select_silences(listing);
        json_writer_init(&listing->json, out);
        jw_array(&listing->json);
    }

    for (size_t from = out->n;
         listing->written_count < listing->selected_count && out->n - from < CHUNK_BYTES;
         listing->written_count++)
        write_silence(&listing->json, listing->selected[listing->written_count], listing->config,
                      listing->now, /*with_planned=*/false);

    *done = listing->written_count == listing->selected_count;
    if (*done) {
        jw_array_end(&listing->json);
        buf_byte(out, '\n');
    }
    return true;
}

/* Starts the response. A silence that the API cannot represent must be found now, because the
 * status cannot change once the body is being streamed. */
static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    struct silence_listing *listing = op->state;
    listing->view = op->silences;
    listing->now = op->now;
    listing->config = config_retain(call->config);
    if (!api_op_ok(op, 500, end_listing))
        return;

    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(listing->view, &cursor)) != NULL;)
        if (silence->sets_count > 1 && is_listed(listing, silence)) {
            silence_retain(silence);
            end_listing(listing); /* Responding frees the listing's memory, so release it first. */
            reject_multiple_sets(call, silence);
            silence_release(silence);
            return;
        }

    api_respond_stream(call, pull_chunk, listing, end_listing);
}

void api_get_silences(struct api_call *call)
{
    struct silence_listing *listing = ARENA_NEW(call->req->arena, struct silence_listing);
    listing->call = call;
    listing->arena = call->req->arena;
    listing->wanted[SILENCE_ACTIVE] = api_param_bool(call, STR("active"), /*fallback=*/true);
    listing->wanted[SILENCE_PENDING] = api_param_bool(call, STR("pending"), /*fallback=*/true);
    listing->wanted[SILENCE_EXPIRED] = api_param_bool(call, STR("expired"), /*fallback=*/true);
    call->op.state = listing;
    if (!api_param_filter(call, &listing->filters))
        return;
    listing->with_overrides = override_is_selected_by(&listing->filters);
    api_submit(call, API_SILENCES, on_silences);
}

/* ---- GET /api/v2/tocsin/silences ---- */

#define PAGE_DEFAULT 100

/* A request for the first silences of one state. It omits acknowledgements, each of which may list
 * thousands of alerts. */
struct silence_page {
    struct silence_listing listing; /* Must be the first member, for end_listing(). */
    enum silence_state state;
    struct str author, search;
    int64_t limit;
    struct buf text;
};

static bool matches_search(struct silence_page *page, const struct silence *silence)
{
    if (page->author.n && !str_eq(page->author, silence->created_by))
        return false;
    if (page->search.n == 0)
        return true;

    buf_reset(&page->text);
    buf_printf(&page->text, "%.*s %.*s ", STR_ARG(silence->created_by), STR_ARG(silence->comment));
    if (silence->sets_count) {
        const struct matchers *set = &silence->sets[0];
        matchers_write(&page->text, set);

        /* People usually type a matcher without quotes. */
        for (const struct matcher *m = set->v; m < set->v + set->n; m++)
            buf_printf(&page->text, " %.*s%.*s%.*s", STR_ARG(m->name),
                       STR_ARG(match_op_text(m->op)), STR_ARG(m->value));
    }
    return listing_contains_nocase(buf_view(&page->text), page->search);
}

static void write_counts(struct json_writer *w, struct str key, const size_t *by_state)
{
    jw_key_object(w, key);
    for (enum silence_state state = SILENCE_ACTIVE; state <= SILENCE_EXPIRED; state++)
        jw_kv_u64(w, silence_state_text(state), by_state[state]);
    jw_object_end(w);
}

static void write_page(struct api_op *op)
{
    struct silence_page *page = op->state;
    struct silence_listing *listing = &page->listing;
    struct json_writer *w = &listing->json;
    size_t counts[ARRAY_LEN(listing->wanted)] = { 0 };
    size_t totals[ARRAY_LEN(listing->wanted)] = { 0 };
    listing->view = op->silences;
    listing->now = op->now;
    if (!api_op_ok(op, 500, end_listing))
        return;

    select_silences(listing);
    api_body_begin(op->user, w);
    jw_object(w);
    jw_key_array(w, STR("silences"));
    for (size_t i = 0; i < listing->selected_count && !api_cancelled(listing->call); i++) {
        const struct silence *silence = listing->selected[i];
        const enum silence_state state = silence_state_at(silence, listing->now);
        struct ack ack;
        if (ack_decode(silence, &ack))
            continue;
        counts[state]++;
        if (!matches_search(page, silence))
            continue;
        if (state == page->state && (int64_t)totals[state] < page->limit)
            write_silence(w, silence, listing->call->config, listing->now, /*with_planned=*/true);
        totals[state]++;
    }
    jw_array_end(w);

    jw_kv_u64(w, STR("total"), totals[page->state]);
    write_counts(w, STR("counts"), counts);
    write_counts(w, STR("totals"), totals);
    jw_object_end(w);

    buf_deinit(&page->text);
    end_listing(listing);
    api_body_end_tagged(op->user);
}

void api_get_silence_page(struct api_call *call)
{
    struct silence_page *page = ARENA_NEW(call->req->arena, struct silence_page);
    *page = (struct silence_page){
        .listing = { .call = call, .arena = call->req->arena, .wanted = { true, true, true } },
        .state = SILENCE_ACTIVE,
        .author = http_param_get(&call->params, STR("author")),
        .search = http_param_get(&call->params, STR("search")),
        .limit = PAGE_DEFAULT,
    };

    const struct str state = http_param_get(&call->params, STR("state"));
    while (state.n && !str_eq(state, silence_state_text(page->state))) {
        if (page->state == SILENCE_EXPIRED) {
            api_respond_bad(call, STR("state: active, pending or expired"));
            return;
        }
        page->state++;
    }

    call->op.state = page;
    if (listing_param_limit(call, &page->limit) && api_param_filter(call, &page->listing.filters))
        api_submit(call, API_SILENCES, write_page);
}

/* ---- Single silences ---- */

static void on_silence(struct api_op *op)
{
    struct api_call *call = op->user;
    if (!op->ok && op->err.code == ERR_NOT_FOUND) {
        api_respond_no_silence(call);
        return;
    }
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    /* Responding frees op, so keep the pointer for the release below. */
    const struct silence *silence = op->silence.found;
    if (silence->sets_count > 1) {
        reject_multiple_sets(call, silence);
    } else {
        struct json_writer w;
        api_body_begin(call, &w);
        write_silence(&w, silence, call->config, op->now,
                      api_param_bool(call, STR("planned"), /*fallback=*/false));
        api_body_end(call);
    }
    silence_release(silence);
}

void api_get_silence(struct api_call *call)
{
    call->op.silence.id = http_route_param(&call->route, STR("silenceID"));
    api_submit(call, API_SILENCE_GET, on_silence);
}

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    silence_spec_deinit(&op->silence.spec);
    if (!op->ok) {
        silence_write_respond_failure(call, "Failed to create silence");
        return;
    }

    api_audit_detail(
        call, "silence_id",
        arena_printf(call->req->arena, "%.*s", SILENCE_ID_TEXT, op->silence.stored_id));
    struct str body = arena_printf(call->req->arena, "{\"silenceID\":\"%.*s\"}\n", SILENCE_ID_TEXT,
                                   op->silence.stored_id);
    api_respond_json(call, 200, body);
}

static struct str format_time(struct arena *arena, struct wire_time t)
{
    struct buf text = { 0 };
    rfc3339_write_ms(&text, t);
    return arena_str_take(arena, &text);
}

static void audit_silence(struct api_call *call, const struct silence_spec *spec)
{
    struct arena *arena = call->req->arena;
    struct buf matchers = { 0 };
    for (size_t i = 0; i < spec->sets_count; i++)
        matchers_write(&matchers, &spec->sets[i]);

    api_audit_detail(call, "comment", spec->comment);
    api_audit_detail(call, "previous_id", spec->id);
    api_audit_detail(call, "matchers", arena_str_take(arena, &matchers));
    api_audit_detail(call, "fingerprints", ack_submitted_alerts(spec));
    api_audit_detail(call, "ends_at", format_time(arena, spec->ends_at));
    api_audit_detail(call, "starts_at", format_time(arena, spec->starts_at));
}

static bool check_interval(const struct config *config, const struct silence_spec *spec,
                           struct err *err)
{
    const struct str name = recurring_interval(spec->sets);
    return name.n == 0 || config_interval_find(config, name) ||
           err_set(err, ERR_INVALID, "the time interval %s is not defined in time_intervals",
                   bind_quote(name).text);
}

static bool check_no_page(const struct silence_spec *spec, struct err *err)
{
    return spec->sets_count == 0 || !page_is_marker_set(spec->sets) ||
           err_set(err, ERR_INVALID,
                   "matchers: send a page through /api/v2/tocsin/oncall/pages instead");
}

/* Decodes the body into call->op.silence.spec. Calls proceed if the client may store that silence,
 * and otherwise responds with an error. */
static void admit_silence(struct api_call *call, void (*proceed)(struct api_call *call))
{
    struct api_rejection rejection = { 0 };
    struct err err = { 0 };
    if (!silence_decode(call->req->arena, call->req->body, &call->op.silence.spec, &rejection)) {
        api_respond_rejection(call, &rejection);
        return;
    }

    const struct silence_spec *spec = &call->op.silence.spec;
    const struct access_policy *policy = call->access.policy;
    if (call->audited_route.n)
        audit_silence(call, spec);
    if (!silence_scope_check_posted(call, spec))
        return;
    if (!silence_check_times(spec, call->now, &err) || !check_interval(call->config, spec, &err) ||
        !check_no_page(spec, &err) ||
        !ack_check_submitted(spec, call->now, call->api->ack_max_age_ms, &err) ||
        (policy && !silence_policy_check(&policy->silences, spec, call->now, &err))) {
        api_respond_string(call, 400, err_text(&err));
        return;
    }

    if (call->user.n)
        call->op.silence.spec.created_by = call->user;
    call->op.silence.id = spec->id;
    if (spec->id.n)
        silence_scope_check_stored(call, proceed);
    else
        proceed(call);
}

/* Compiles the posted matchers, or responds with an error and returns false. */
static bool compile_silence(struct api_call *call)
{
    struct err err = { 0 };
    if (silence_spec_compile(&call->op.silence.spec, call->api->mode, call->api->memory, &err))
        return true;
    silence_spec_deinit(&call->op.silence.spec);
    api_respond_failure(call, 400, "Failed to create silence", err_text(&err));
    return false;
}

static void store_silence(struct api_call *call)
{
    struct silence_spec *spec = &call->op.silence.spec;
    spec->new_id = silence_write_new_id(call, STR("silence"));
    if (api_event_param_time(call, STR("ifUpdatedAt"), &spec->seen_updated_at) &&
        compile_silence(call))
        api_submit(call, API_SILENCE_SET, on_stored);
}

void api_post_silences(struct api_call *call)
{
    admit_silence(call, store_silence);
}

static void confirm_silence(struct api_call *call)
{
    if (!compile_silence(call))
        return;
    silence_spec_deinit(&call->op.silence.spec);
    api_respond_empty(call, 200);
}

void api_post_silence_check(struct api_call *call)
{
    admit_silence(call, confirm_silence);
}

static void on_expired(struct api_op *op)
{
    struct api_call *call = op->user;
    if (op->ok)
        api_respond_empty(call, 200);
    else if (op->err.code == ERR_NOT_FOUND)
        api_respond_no_silence(call);
    else
        api_respond_failure(call, op->err.code == ERR_UNAVAILABLE ? 503 : 500,
                            "Failed to expire silence", err_text(&op->err));
}

static void expire_silence(struct api_call *call)
{
    api_submit(call, API_SILENCE_EXPIRE, on_expired);
}

void api_delete_silence(struct api_call *call)
{
    call->op.silence.id = http_route_param(&call->route, STR("silenceID"));
    api_audit_detail(call, "silence_id", call->op.silence.id);
    silence_scope_check_stored(call, expire_silence);
}
