/* The subcommands `silence query`, `expire`, `update` and `import`. Each silence keeps its original
 * JSON text next to the parsed fields, so that -o json prints exactly what the server returned. */
#include "cmd/tocsinctl/silence/silences_int.h"

#include "base/crypto/ids.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "model/duration.h"
#include "silence/ack.h"
#include "silence/override.h"
#include "silence/recurring.h"

#include <stdio.h>
#include <unistd.h>

#define ID_PREFIX_MIN      4
#define IMPORT_WORKERS_MAX 1024
#define NOT_JSON           "couldn't unmarshal input data, is it JSON?: "

struct matchers ctl_silence_read_matchers(struct arena *arena, const json_t *list)
{
    const size_t count = json_array_size(list);
    struct matcher *matchers = arena_alloc_array(arena, count, sizeof *matchers);
    for (size_t i = 0; i < count; i++) {
        const json_t *object = json_array_get(list, i);
        const bool negated = json_is_false(js_at(object, "isEqual"));
        matchers[i].name = js_copy(arena, object, "name");
        matchers[i].value = js_copy(arena, object, "value");
        if (js_bool(object, "isRegex"))
            matchers[i].op = negated ? MATCH_NRE : MATCH_RE;
        else
            matchers[i].op = negated ? MATCH_NE : MATCH_EQ;
    }
    return (struct matchers){ matchers, count };
}

static bool read_silence(struct ctl *ctl, struct str raw, struct shown_silence *silence)
{
    json_t *object = ctl_json_parse(raw, &ctl->err);
    if (!object)
        return false;

    *silence = (struct shown_silence){
        .raw = raw,
        .id = js_copy(ctl->arena, object, "id"),
        .created_by = js_copy(ctl->arena, object, "createdBy"),
        .comment = js_copy(ctl->arena, object, "comment"),
        .state = js_copy(ctl->arena, js_at(object, "status"), "state"),
        .error = js_copy(ctl->arena, js_at(object, "status"), "error"),
        .matchers = ctl_silence_read_matchers(ctl->arena, js_at(object, "matchers")),
        .annotations = ctl_json_labels(ctl->arena, object, "annotations"),
    };
    silence->during = recurring_interval(&silence->matchers);
    if (silence->during.n)
        silence->matchers = recurring_remove_markers(&silence->matchers, silence->matchers.v);

    const bool ok = ctl_json_time(object, "startsAt", &silence->starts_at, &ctl->err) &&
                    ctl_json_time(object, "endsAt", &silence->ends_at, &ctl->err) &&
                    ctl_json_time(object, "updatedAt", &silence->updated_at, &ctl->err);
    json_decref(object);
    return ok;
}

static bool read_silences(struct ctl *ctl, struct str body, struct shown_silence **out,
                          size_t *count)
{
    struct str_list texts;
    if (!ctl_json_split(ctl, body, &texts))
        return false;

    struct shown_silence *silences = arena_alloc_array(ctl->arena, texts.n, sizeof *silences);
    for (size_t i = 0; i < texts.n; i++) {
        if (!read_silence(ctl, texts.v[i], &silences[i]))
            return false;
        silences[i].position = i;
    }
    *out = silences;
    *count = texts.n;
    return true;
}

static bool get_silences(struct ctl *ctl, struct str path, struct shown_silence **silences,
                         size_t *count)
{
    struct str body;
    return ctl_api_ok(ctl, "GET", path, /*body=*/STR_EMPTY, "/silences", "getSilences", &body) &&
           read_silences(ctl, body, silences, count);
}

bool ctl_silences_get(struct ctl *ctl, struct shown_silence **silences, size_t *count)
{
    return get_silences(ctl, STR("/silences?expired=false"), silences, count);
}

bool ctl_ack_records_get(struct ctl *ctl, struct shown_silence **records, size_t *count)
{
    return get_silences(ctl, STR("/silences?expired=false&filter=tocsin_ack%3D1"), records, count);
}

bool ctl_override_records_get(struct ctl *ctl, struct shown_silence **records, size_t *count)
{
    return get_silences(ctl, STR("/silences?expired=false&filter=tocsin_override%3D1"), records,
                        count);
}

/* ---- Printing ---- */

/* Adds a cell with the matchers. To save space on a terminal, a leading alertname="X" is shown as
 * X, which the command line also accepts. Notes come first, because a narrow terminal cuts off the
 * end. */
static void matchers_cell(struct ctl *ctl, struct ctl_table *table,
                          const struct shown_silence *silence, bool braces)
{
    const struct str acknowledged =
        ack_submitted_alerts(&(struct silence_spec){ .annotations = silence->annotations });
    if (acknowledged.n && ack_is_marker_set(&silence->matchers)) {
        const size_t count = (acknowledged.n + 1) / (FINGERPRINT_TEXT + 1);
        ctl_table_cell(table, arena_printf(ctl->arena, "(ack of %zu %s)", count,
                                           count == 1 ? "alert" : "alerts"));
        return;
    }

    struct rotation_override override;
    if (override_decode_matchers(&silence->matchers, &override)) {
        ctl_table_cell(table, arena_printf(ctl->arena, "(override of %.*s for %.*s)",
                                           STR_ARG(override.rotation), STR_ARG(override.member)));
        return;
    }

    struct buf text = { 0 };
    /* For silences that Alertmanager has too, scripts get the same output as from amtool. */
    const bool shows_state =
        ctl_terminal_columns(ctl) || (ctl->persona == CTL_TOCSINCTL && ctl->flags.verbose);
    if (shows_state && str_eq(silence->state, STR("pending")))
        buf_c(&text, "(pending) ");
    if (silence->during.n)
        buf_printf(&text, "(during %.*s) ", STR_ARG(silence->during));
    if (braces)
        buf_byte(&text, '{');

    for (size_t i = 0; i < silence->matchers.n; i++) {
        if (i)
            buf_byte(&text, braces ? ',' : ' ');
        const struct matcher *m = &silence->matchers.v[i];
        if (i == 0 && m->op == MATCH_EQ && m->value.n && str_eq(m->name, STR("alertname")) &&
            ctl_terminal_columns(ctl))
            buf_str(&text, m->value);
        else
            matcher_write(&text, m);
    }

    if (braces)
        buf_byte(&text, '}');
    ctl_table_take(table, &text);
}

static int by_end(const void *left, const void *right)
{
    const struct shown_silence *a = left, *b = right;
    int order = wire_time_cmp(a->ends_at.t, b->ends_at.t);
    if (order != 0 || a->position == b->position)
        return order;
    return a->position < b->position ? -1 : 1;
}

enum width { WIDTH_TIGHT, WIDTH_SIMPLE, WIDTH_PLANNED, WIDTH_EXTENDED };

/* Prints the table of silences. IDs are never truncated, because users copy them into other
 * commands. If the table does not fit the terminal, the start and the author are omitted. */
static void print_table(struct ctl *ctl, const struct shown_silence *silences, size_t n,
                        enum width width)
{
    static const struct {
        const char *text;
        enum width from; /* The narrowest layout that has this column. */
    } headings[] = { { "ID", WIDTH_TIGHT },
                     { "Matchers", WIDTH_TIGHT },
                     { "Starts At", WIDTH_PLANNED },
                     { "Ends At", WIDTH_TIGHT },
                     { "Updated At", WIDTH_EXTENDED },
                     { "Created By", WIDTH_SIMPLE },
                     { "Comment", WIDTH_TIGHT } };
    static const size_t columns[] = {
        [WIDTH_TIGHT] = 4, [WIDTH_SIMPLE] = 5, [WIDTH_PLANNED] = 6, [WIDTH_EXTENDED] = 7
    };

    bool wide = width == WIDTH_EXTENDED;
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, columns[width]);
    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        if (width >= headings[i].from)
            ctl_table_cell(&table, str_c(headings[i].text));

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&table, silences[i].id);
        matchers_cell(ctl, &table, &silences[i], wide);
        if (width >= WIDTH_PLANNED)
            ctl_table_date(ctl, &table, &silences[i].starts_at);
        ctl_table_date(ctl, &table, &silences[i].ends_at);
        if (wide)
            ctl_table_date(ctl, &table, &silences[i].updated_at);
        if (width != WIDTH_TIGHT)
            ctl_table_cell(&table, silences[i].created_by);
        ctl_table_cell(&table, silences[i].comment);
    }

    if (!ctl_terminal_columns(ctl) ||
        ctl_table_fit(&table, /*fixed_columns=*/1, ctl_terminal_columns(ctl)) ||
        width == WIDTH_TIGHT)
        ctl_table_write(&table, &ctl->out);
    else
        print_table(ctl, silences, n, WIDTH_TIGHT);
}

static void print_silences(struct ctl *ctl, struct shown_silence *silences, size_t n, bool ids_only)
{
    for (size_t i = 0; i < n; i++)
        if (silences[i].error.n)
            ctl_warn(ctl, arena_printf(ctl->arena, "%.*s: %.*s", STR_ARG(silences[i].id),
                                       STR_ARG(silences[i].error)));

    if (ids_only) {
        for (size_t i = 0; i < n; i++)
            buf_printf(&ctl->out, "%.*s\n", STR_ARG(silences[i].id));
        return;
    }

    if (str_eq(ctl->flags.output, STR("json"))) {
        buf_byte(&ctl->out, '[');
        for (size_t i = 0; i < n; i++) {
            if (i)
                buf_byte(&ctl->out, ',');
            buf_str(&ctl->out, silences[i].raw);
        }
        buf_c(&ctl->out, "]\n");
        return;
    }

    mem_sort(silences, n, sizeof *silences, by_end);
    enum width width = str_eq(ctl->flags.output, STR("extended")) ? WIDTH_EXTENDED : WIDTH_SIMPLE;
    for (size_t i = 0; i < n && width == WIDTH_SIMPLE; i++)
        if (ctl_terminal_columns(ctl) && str_eq(silences[i].state, STR("pending")))
            width = WIDTH_PLANNED;
    print_table(ctl, silences, n, width);
}

/* ---- query ---- */

bool ctl_id_may_be_prefix(const struct ctl *ctl, struct str id)
{
    return ctl->persona == CTL_TOCSINCTL && id.n >= ID_PREFIX_MIN && !uuid_valid(id) &&
           str_trim_set(id, STR("0123456789abcdef-")).n == 0;
}

struct silence_query_flags {
    struct str_list matchers;
    struct str created_by, id;
    int64_t within_ns;
    bool expired, ids_only;
};

#define IDS_ONLY(type_)                                                                            \
    CTL_FLAG(BOOL, type_, ids_only, "quiet", 'q', "false",                                         \
             "Print nothing but the ID of each silence.")

static const struct flag silence_query_flags[] = {
    CTL_FLAG(BOOL, struct silence_query_flags, expired, "expired", 0, "false",
             "List only silences that have ended."),
    CTL_FLAG(GO_DURATION, struct silence_query_flags, within_ns, "within", 0, NULL,
             "List only silences that end within this time from now or, with --expired, ended at "
             "most this long ago."),
    CTL_FLAG(STR, struct silence_query_flags, created_by, "created-by", 0, NULL,
             "List only silences with this author.", .placeholder = "NAME"),
    CTL_FLAG(STR, struct silence_query_flags, id, "id", 0, NULL,
             "List only the silence with this ID.", .placeholder = "ID"),
    IDS_ONLY(struct silence_query_flags),
};
static const struct command_arg silence_query_args[] = {
    ARG(struct silence_query_flags, matchers, "matcher", /*repeated=*/true,
        "Label matcher that selects silences."),
};

/* Returns whether a silence passes the filter flags of `silence query`. */
static bool passes_filters(const struct ctl *ctl, const struct silence_query_flags *flags,
                           const struct shown_silence *silence, struct wire_time now)
{
    bool expired = wire_time_cmp(silence->ends_at.t, now) < 0;
    if (expired != flags->expired)
        return false;

    if (flags->within_ns > 0) {
        if (!flags->expired &&
            wire_time_cmp(silence->ends_at.t, wire_time_add_ns(now, flags->within_ns)) > 0)
            return false;
        if (flags->expired &&
            wire_time_cmp(silence->ends_at.t, wire_time_add_ns(now, -flags->within_ns)) < 0)
            return false;
    }

    if (flags->created_by.n && !str_eq(silence->created_by, flags->created_by))
        return false;

    /* An Alertmanager peer or an earlier version lists overrides without being asked for them. */
    if (flags->matchers.n == 0 &&
        override_decode_matchers(&silence->matchers, &(struct rotation_override){ 0 }))
        return false;

    /* `alert list` shows acknowledgements. Here they appear only if they are selected, in an
     * export as JSON, and for a script that expects amtool's output. */
    const struct str id = flags->id;
    if (ack_is_marker_set(&silence->matchers) && id.n == 0 && flags->matchers.n == 0 &&
        !ctl->serves_amtool_script && !str_eq(ctl->flags.output, STR("json")))
        return false;
    return id.n == 0 || str_eq(silence->id, id) ||
           (ctl_id_may_be_prefix(ctl, id) && str_starts(silence->id, id));
}

static int run_silence_query(struct ctl *ctl)
{
    const struct silence_query_flags *flags = ctl->command_flags;
    struct buf query = { 0 };
    struct str_list texts = ctl_filter_texts(ctl, flags->matchers);
    buf_c(&query, "/silences");
    for (size_t i = 0; i < texts.n; i++) {
        buf_c(&query, i ? "&filter=" : "?filter=");
        http_query_escape(&query, texts.v[i]);
    }

    struct str path = arena_str_take(ctl->arena, &query), body;
    struct shown_silence *silences;
    size_t n, kept = 0;
    if (!ctl_replicas_get(ctl, path, "/silences", "getSilences", "id", &body) ||
        !read_silences(ctl, body, &silences, &n))
        return ctl_fail(ctl);

    struct wire_time now = clock_wall();
    for (size_t i = 0; i < n; i++)
        if (passes_filters(ctl, flags, &silences[i], now))
            silences[kept++] = silences[i];
    print_silences(ctl, silences, kept, flags->ids_only);
    return 0;
}

static const struct command silence_query_command = {
    .name = "query",
    .aliases = "list,ls",
    .run = run_silence_query,
    .values_bytes = sizeof(struct silence_query_flags),
    FLAGS(silence_query_flags),
    ARGS(silence_query_args),
    .is_default = true,
    .help = "List active and pending silences.\n\n" MATCHER_SYNTAX,
    .examples = "% silence query instance=db1\n"
                "% silence query --created-by=ann --within=30m",
};

/* ---- Helpers shared with `silence add` ---- */

bool ctl_silence_read_span(struct ctl *ctl, const struct silence_span_flags *span,
                           struct go_time *start, struct go_time *end, bool duration_given)
{
    int64_t ms;
    if (span->start.n && !ctl_parse_flag_time(ctl, span->start, start))
        return false;
    if (span->end.n)
        return ctl_parse_flag_time(ctl, span->end, end);
    if (!duration_given)
        return true;

    if (!duration_parse(span->duration, &ms, &ctl->err))
        return false;
    if (ms == 0)
        return err_set(&ctl->err, ERR_INVALID, "silence duration must be greater than 0");
    *end = (struct go_time){ .t = wire_time_add_ms(start->t, ms) };
    return true;
}

static bool read_new_id(struct ctl *ctl, struct str response, struct str *id, struct err *err)
{
    json_t *object = ctl_json_parse(response, err);
    if (!object)
        return false;
    *id = js_copy(ctl->arena, object, "silenceID");
    json_decref(object);
    return true;
}

bool ctl_silence_post(struct ctl *ctl, struct str body, struct str *id)
{
    struct str response;
    return ctl_api_ok(ctl, "POST", STR("/silences"), body, "/silences", "postSilences",
                      &response) &&
           read_new_id(ctl, response, id, &ctl->err);
}

/* ---- expire, update ---- */

static struct str silence_path(struct ctl *ctl, struct str id)
{
    struct buf text = { 0 };
    buf_c(&text, "/silence/");
    http_path_escape(&text, id);
    return arena_str_take(ctl->arena, &text);
}

bool ctl_id_complete(struct ctl *ctl, const char *noun, struct str_list ids, struct str *id)
{
    const struct str prefix = *id;
    size_t matches = 0;
    for (size_t i = 0; i < ids.n; i++) {
        if (!str_starts(ids.v[i], prefix))
            continue;
        *id = ids.v[i];
        if (id->n == prefix.n) /* A silence from a peer may have a short ID. */
            return true;
        matches++;
    }
    return matches == 1 ||
           err_set(&ctl->err, ERR_INVALID, "%s unexpired %s has an ID that begins with '%.*s'",
                   matches ? "more than one" : "no", noun, STR_ARG(prefix));
}

static bool get_ids(struct ctl *ctl, struct str_list *ids)
{
    struct shown_silence *silences;
    size_t count;
    if (!ctl_silences_get(ctl, &silences, &count))
        return false;

    struct str *all = arena_alloc_array(ctl->arena, count, sizeof *all);
    for (size_t i = 0; i < count; i++)
        all[i] = silences[i].id;
    *ids = (struct str_list){ all, count };
    return true;
}

/* Completes all abbreviated IDs among the arguments, before any silence is changed. */
static bool complete_ids(struct ctl *ctl, struct str_list *arguments)
{
    if (arguments->n == 0)
        return ctl_reject(ctl,
                          ctl_wording(ctl, "no silence ID is given", "no silence IDs specified"),
                          CTL_SILENCE_IDS_HINT);

    struct str *ids = arena_alloc_array(ctl->arena, arguments->n, sizeof *ids);
    struct str_list known = { 0 };
    for (size_t i = 0; i < arguments->n; i++) {
        ids[i] = arguments->v[i];
        if (!ctl_id_may_be_prefix(ctl, ids[i]))
            continue;
        if (known.n == 0 && !get_ids(ctl, &known))
            return false;
        if (!ctl_id_complete(ctl, "silence", known, &ids[i]))
            return err_add_hint(&ctl->err, CTL_SILENCE_IDS_HINT);
    }
    arguments->v = ids;
    return true;
}

bool ctl_silence_delete(struct ctl *ctl, struct str id)
{
    struct str response;
    return ctl_api_ok(ctl, "DELETE", silence_path(ctl, id), /*body=*/STR_EMPTY,
                      "/silence/{silenceID}", "deleteSilence", &response);
}

struct silence_expire_flags {
    struct str_list ids;
};

static const struct command_arg silence_expire_args[] = {
    ARG(struct silence_expire_flags, ids, "id", /*repeated=*/true,
        "ID of a silence to end, or a unique prefix of it."),
};

static int run_silence_expire(struct ctl *ctl)
{
    struct silence_expire_flags *flags = ctl->command_flags;
    if (!complete_ids(ctl, &flags->ids))
        return ctl_fail(ctl);
    for (size_t i = 0; i < flags->ids.n; i++)
        if (!ctl_silence_delete(ctl, flags->ids.v[i]))
            return ctl_fail(ctl);
    return 0;
}

static const struct command silence_expire_command = {
    .name = "expire",
    .aliases = "delete,rm",
    .run = run_silence_expire,
    .values_bytes = sizeof(struct silence_expire_flags),
    ARGS(silence_expire_args),
    .help = "End silences immediately.",
    .examples = "% silence expire 0b6f3c1e-52d7-4a90-8e14-7c2a9d5f6b38\n"
                "% silence query -q instance=db1 | xargs % silence expire",
};

enum silence_form { FORM_POSTED, FORM_SHOWN };

/* Encodes a silence for a POST request or for output. The output form includes the status and
 * update time. */
static struct str silence_json(struct ctl *ctl, const struct shown_silence *silence,
                               enum silence_form form)
{
    struct buf text = { 0 };
    struct json_writer writer;

    json_writer_init(&writer, &text);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), silence->id);
    if (form == FORM_SHOWN) {
        jw_key_object(&writer, STR("status"));
        jw_kv(&writer, STR("state"), silence->state);
        jw_object_end(&writer);
        ctl_write_time(&writer, STR("updatedAt"), &silence->updated_at);
    }

    const struct str annotations =
        ctl_json_member_text(ctl->arena, silence->raw, "annotations", /*fallback=*/STR_EMPTY);
    if (annotations.n) {
        jw_key(&writer, STR("annotations"));
        jw_raw(&writer, annotations);
    }
    jw_kv(&writer, STR("comment"), silence->comment);
    jw_kv(&writer, STR("createdBy"), silence->created_by);
    ctl_write_time(&writer, STR("endsAt"), &silence->ends_at);
    jw_key(&writer, STR("matchers"));
    jw_raw(&writer, ctl_json_member_text(ctl->arena, silence->raw, "matchers", STR("[]")));
    ctl_write_time(&writer, STR("startsAt"), &silence->starts_at);
    jw_object_end(&writer);
    return arena_str_take(ctl->arena, &text);
}

static bool get_silence(struct ctl *ctl, struct str id, struct shown_silence *silence)
{
    struct str body;
    return ctl_api_ok(ctl, "GET", silence_path(ctl, id), /*body=*/STR_EMPTY, "/silence/{silenceID}",
                      "getSilence", &body) &&
           read_silence(ctl, str_trim(body), silence);
}

struct silence_update_flags {
    struct str_list ids;
    struct str comment;
    struct silence_span_flags span;
    bool ids_only;
};

static const struct flag silence_update_flags[] = {
    CTL_FLAG(STR, struct silence_update_flags, comment, "comment", 'c', NULL, "New comment."),
    CTL_FLAG(STR, struct silence_update_flags, span.duration, "duration", 'd', NULL,
             "New length, measured from the start of the silence.", .placeholder = "DURATION"),
    CTL_FLAG(STR, struct silence_update_flags, span.start, "start", 0, NULL, "New start time.",
             .placeholder = "TIME"),
    SILENCE_END(struct silence_update_flags),
    IDS_ONLY(struct silence_update_flags),
};
static const struct command_arg silence_update_args[] = {
    ARG(struct silence_update_flags, ids, "id", /*repeated=*/true,
        "ID of a silence to change, or a unique prefix of it."),
};

/* Fetches a silence, applies the flags to it and posts it. On success, *silence is the updated
 * silence. */
static bool update_one(struct ctl *ctl, const struct silence_update_flags *flags, struct str id,
                       struct shown_silence *silence)
{
    if (!get_silence(ctl, id, silence) ||
        !ctl_silence_read_span(ctl, &flags->span, &silence->starts_at, &silence->ends_at,
                               flags->span.duration.n > 0))
        return false;

    if (wire_time_cmp(silence->starts_at.t, silence->ends_at.t) > 0)
        return err_set(&ctl->err, ERR_INVALID, "silence cannot start after it ends");
    if (flags->comment.n)
        silence->comment = flags->comment;

    if (!ctl_silence_post(ctl, silence_json(ctl, silence, FORM_POSTED), &silence->id))
        return false;

    /* Read the silence back. Behind a load balancer, the request may reach a replica that has not
     * received the update yet. In that case, show the silence as it was posted. */
    struct shown_silence stored;
    if (get_silence(ctl, silence->id, &stored) &&
        wire_time_cmp(stored.updated_at.t, silence->updated_at.t) > 0)
        *silence = stored;
    else
        silence->raw = silence_json(ctl, silence, FORM_SHOWN);
    ctl->err = (struct err){ 0 }; /* The update succeeded even if reading it back failed. */

    ctl_silence_report_muted(ctl, &silence->matchers, silence->during, &silence->starts_at);
    return true;
}

static int run_silence_update(struct ctl *ctl)
{
    struct silence_update_flags *flags = ctl->command_flags;
    if (!complete_ids(ctl, &flags->ids))
        return ctl_fail(ctl);
    struct shown_silence *silences = arena_alloc_array(ctl->arena, flags->ids.n, sizeof *silences);
    for (size_t i = 0; i < flags->ids.n; i++) {
        if (!update_one(ctl, flags, flags->ids.v[i], &silences[i]))
            return ctl_fail(ctl);
        silences[i].position = i;
    }
    print_silences(ctl, silences, flags->ids.n, flags->ids_only);
    return 0;
}

static const struct command silence_update_command = {
    .name = "update",
    .run = run_silence_update,
    .values_bytes = sizeof(struct silence_update_flags),
    FLAGS(silence_update_flags),
    ARGS(silence_update_args),
    .help = "Change the time span or comment of silences.",
    .examples = "% silence update -d 6h 0b6f3c1e-52d7-4a90-8e14-7c2a9d5f6b38",
};

/* ---- import ---- */

/* Returns the JSON of a silence without its read-only members. Unless keep_id is true, the ID is
 * also removed, so that the server creates a new silence. */
static struct str import_body(struct ctl *ctl, struct str raw, bool keep_id)
{
    struct json_reader reader;
    struct str key, value;
    struct buf text = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &text);
    json_reader_init(&reader, raw, ctl->arena);

    jw_object(&writer);
    if (jr_object(&reader))
        while (jr_member(&reader, &key) && jr_raw(&reader, &value)) {
            bool read_only = str_eq(key, STR("status")) || str_eq(key, STR("updatedAt"));
            if (read_only || (str_eq(key, STR("id")) && !keep_id))
                continue;
            jw_key(&writer, key);
            jw_raw(&writer, value);
        }
    jw_object_end(&writer);
    return arena_str_take(ctl->arena, &text);
}

/* A slot for one request in flight. --worker sets the number of slots. */
struct import_worker {
    struct ctl_request *request; /* NULL if the slot is free. */
    struct str raw;
    bool sent_without_id; /* The request was sent without the silence's ID. */
};

struct silence_import_flags {
    struct str input_file;
    int64_t workers;
    bool force;
};

static const struct flag silence_import_flags[] = {
    CTL_FLAG(BOOL, struct silence_import_flags, force, "force", 'f', "false",
             "Ignore the IDs in the input and create every silence as a new one."),
    CTL_FLAG(I64, struct silence_import_flags, workers, "worker", 'w', "8",
             "Number of requests to keep in flight."),
};
static const struct command_arg silence_import_args[] = {
    ARG(struct silence_import_flags, input_file, "file", /*repeated=*/false,
        "JSON array of silences. The default is standard input."),
};

struct silence_import {
    struct ctl *ctl;
    const struct silence_import_flags *flags;
    struct import_worker *workers;
    size_t workers_count, busy, total, failed;
};

static void import_send(struct silence_import *import, struct import_worker *worker, bool keep_id)
{
    worker->sent_without_id = !keep_id;
    worker->request = ctl_api_begin(import->ctl, "POST", STR("/silences"),
                                    import_body(import->ctl, worker->raw, keep_id));
}

static void import_fail(struct silence_import *import, struct str raw, const struct err *reason)
{
    struct shown_silence silence = { .id = STR_EMPTY };
    (void)read_silence(import->ctl, raw, &silence);
    ctl_progress_erase(import->ctl);
    terminal_printf(stderr, "Error adding silence id='%.*s': %s\n", STR_ARG(silence.id),
                    reason->text);
    import->failed++;
}

/* Handles a finished request. If the server does not know the ID, retries without it. */
static void import_finish(struct silence_import *import, struct import_worker *worker)
{
    struct ctl *ctl = import->ctl;
    const struct ctl_request *request = worker->request;
    struct err err = request->err;
    struct str id = STR_EMPTY;
    bool ok = request->ok &&
              ctl_response_check(ctl, &request->response, "POST", STR("/silences"), "/silences",
                                 "postSilences", &err) &&
              read_new_id(ctl, request->response.body, &id, &err);

    if (!ok && err.code == ERR_NOT_FOUND && !worker->sent_without_id) {
        import_send(import, worker, /*keep_id=*/false);
        return;
    }

    worker->request = NULL;
    import->busy--;
    if (ok)
        ctl_print_id(ctl, id);
    else
        import_fail(import, worker->raw, &err);
}

/* Waits until at least one more worker is free or, if `all` is true, until all are. */
static void import_wait(struct silence_import *import, bool all)
{
    size_t busy_max = all || import->busy == 0 ? 0 : import->busy - 1;
    while (import->busy > busy_max) {
        ctl_api_wait(import->ctl);
        for (size_t i = 0; i < import->workers_count; i++)
            if (import->workers[i].request && import->workers[i].request->done)
                import_finish(import, &import->workers[i]);
    }
}

/* Starts the import of one silence, after waiting for a free worker if necessary. */
static void import_one(struct silence_import *import, struct str raw)
{
    if (import->busy == import->workers_count)
        import_wait(import, /*all=*/false);
    struct import_worker *worker = import->workers;
    while (worker->request)
        worker++;

    worker->raw = raw;
    import->busy++;
    import->total++;
    import_send(import, worker, !import->flags->force);
}

static int run_silence_import(struct ctl *ctl)
{
    const struct silence_import_flags *flags = ctl->command_flags;
    struct silence_import import = { .ctl = ctl, .flags = flags };
    struct json_reader reader;
    struct err reason = { 0 };
    struct str text, raw;
    ctl->lists_ids = true; /* The list may be empty. */
    import.workers_count = (size_t)min_i64(max_i64(flags->workers, 1), IMPORT_WORKERS_MAX);
    import.workers = arena_alloc_array(ctl->arena, import.workers_count, sizeof *import.workers);

    if (!ctl_read_json(ctl, flags->input_file.n ? flags->input_file : STR("/dev/stdin"), &text,
                       &ctl->err))
        return ctl_fail(ctl);

    json_reader_init(&reader, text, ctl->arena);
    enum jr_type first = jr_peek(&reader);

    /* The message is the one that Go's JSON decoder gives for input that is not an array. */
    if (first != JR_ARRAY && !reader.failed && first != JR_NONE)
        return ctl_failf(ctl, NOT_JSON "not at beginning of value");

    /* Connect even for an empty list, so that a missing URL or a version mismatch is reported. */
    if (jr_array(&reader) && !ctl_connect(ctl))
        return ctl_fail(ctl);

    while (jr_element(&reader) && jr_raw(&reader, &raw)) {
        import_one(&import, raw);
        ctl_progress(ctl, "importing silences", (double)reader.at / (double)text.n);
    }
    import_wait(&import, /*all=*/true);

    if (!jr_finish(&reader, &reason))
        return ctl_failf(ctl, NOT_JSON "%s", reason.text);
    return import.failed ? ctl_failf(ctl, "couldn't import %zu out of %zu silences", import.failed,
                                     import.total)
                         : 0;
}

static const struct command silence_import_command = {
    .name = "import",
    .run = run_silence_import,
    .values_bytes = sizeof(struct silence_import_flags),
    FLAGS(silence_import_flags),
    ARGS(silence_import_args),
    .help = "Create silences from a JSON export.\n\n"
            "The input has the format that \"silence query -o json\" prints. A silence whose ID "
            "the server already has is updated.",
    .examples = "% silence query -o json > silences.json\n"
                "% silence import silences.json --url=http://new:9093",
};

const struct command silence_command = {
    .name = "silence",
    COMMANDS(&silence_add_command, &silence_expire_command, &silence_import_command,
             &silence_query_command, &silence_sync_command, &silence_update_command),
    .help = "List, create, change and end silences.",
    .examples = "% silence --within=1h",
};
