/* The subcommands of `oncall`, which show who is on duty, change that, and page a receiver. */
#include "cmd/tocsinctl/commands_int.h"

#include "base/url/url.h"
#include "cmd/tocsinctl/alert/alerts_int.h"
#include "cmd/tocsinctl/silence/silences_int.h"
#include "silence/page.h"

#define ONCALL_PATH    "/tocsin/oncall"
#define OVERRIDES_PATH "/tocsin/oncall/overrides"
#define PAGES_PATH     "/tocsin/oncall/pages"
#define RESULTS_PATH   "/tocsin/integrations"

/* Formats a time as the server has sent it, which is in the location of its rotation. */
static struct str local_time(struct ctl *ctl, const json_t *object, const char *key)
{
    struct go_time time;
    if (!js_at(object, key) || !ctl_json_time(object, key, &time, &(struct err){ 0 }))
        return STR("-");
    struct buf text = { 0 };
    go_time_format(&text, STR("Mon 2006-01-02 15:04"), &time);
    return arena_str_take(ctl->arena, &text);
}

/* Returns the rotations, which the caller releases with json_decref(), or NULL on failure. `time`
 * may be empty. */
static json_t *get_rotations(struct ctl *ctl, struct str time, struct str *body)
{
    struct buf path = { 0 };
    buf_c(&path, ONCALL_PATH);
    if (time.n) {
        buf_c(&path, "?time=");
        http_query_escape(&path, time);
    }
    if (!ctl_api_ok(ctl, "GET", arena_str_take(ctl->arena, &path), /*body=*/STR_EMPTY, ONCALL_PATH,
                    "getOncall", body))
        return NULL;

    json_t *rotations = js_parse(*body, &ctl->err);
    if (rotations && js_expect(rotations, JSON_ARRAY, &ctl->err))
        return rotations;
    json_decref(rotations);
    return NULL;
}

/* Warns about each override that puts its member on duty in two rotations that back each other up.
 * If `id` is not empty, only that override counts. */
static void warn_of_double_duty(struct ctl *ctl, const json_t *rotations, struct str id)
{
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *rotation = json_array_get(rotations, i);
        const json_t *overrides = js_at(rotation, "overrides");
        for (size_t k = 0; k < json_array_size(overrides); k++) {
            const json_t *override = json_array_get(overrides, k);
            const struct str other = js_str(override, "alsoOnDutyFor");
            if (other.n == 0 || (id.n && !str_eq(id, js_str(override, "id"))))
                continue;
            const struct str from = local_time(ctl, override, "startsAt");
            ctl_warn(ctl, arena_printf(ctl->arena,
                                       "%.*s is on duty for both %.*s and %.*s during the override "
                                       "from %.*s, so an escalation reaches the same person",
                                       STR_ARG(js_str(override, "member")),
                                       STR_ARG(js_str(rotation, "receiver")), STR_ARG(other),
                                       STR_ARG(from)));
        }
    }
}

static bool is_replaced_by(const json_t *override, struct str id)
{
    const json_t *ids = js_at(override, "replacedBy");
    for (size_t i = 0; i < json_array_size(ids); i++)
        if (str_eq(js_text(json_array_get(ids, i)), id))
            return true;
    return false;
}

/* Warns about each override that loses time to the one with this ID. */
static void warn_of_replacements(struct ctl *ctl, const json_t *rotations, struct str id)
{
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *overrides = js_at(json_array_get(rotations, i), "overrides");
        for (size_t k = 0; k < json_array_size(overrides); k++) {
            const json_t *other = json_array_get(overrides, k);
            if (!is_replaced_by(other, id))
                continue;
            const struct str from = local_time(ctl, other, "startsAt");
            ctl_warn(ctl, arena_printf(ctl->arena,
                                       "the override for %.*s from %.*s is now %.*s replaced",
                                       STR_ARG(js_str(other, "member")), STR_ARG(from),
                                       STR_ARG(js_str(other, "replaced"))));
        }
    }
}

/* ---- oncall show ---- */

struct show_flags {
    struct str time;
};
static const struct flag show_flags[] = {
    CTL_FLAG(STR, struct show_flags, time, "time", 0, NULL,
             "Show who is on duty at this time instead of now.", .placeholder = "TIME"),
};

static void begin_table(struct ctl *ctl, struct ctl_table *table, const char *const *headings,
                        size_t count)
{
    ctl_table_init(table, ctl->arena, count);
    for (size_t i = 0; i < count; i++)
        ctl_table_cell(table, str_c(headings[i]));
}

/* Returns the member of an override, and whether the override does not apply. */
static struct str describe_member(struct ctl *ctl, const json_t *override)
{
    const struct str member = js_str(override, "member"), replaced = js_str(override, "replaced");
    if (replaced.n)
        return arena_printf(ctl->arena, "%.*s (%.*s replaced)", STR_ARG(member), STR_ARG(replaced));
    return arena_printf(ctl->arena, "%.*s%s", STR_ARG(member),
                        js_at(override, "ignored") ? " (not a member)" : "");
}

static void print_rotations(struct ctl *ctl, const json_t *rotations)
{
    static const char *const duty_headings[] = { "Rotation", "On Duty", "Until", "Next",
                                                 "Location" };
    static const char *const override_headings[] = { "Override", "Rotation",   "Member", "From",
                                                     "Until",    "Created By", "Comment" };
    struct ctl_table duties, overrides;
    begin_table(ctl, &duties, duty_headings, ARRAY_LEN(duty_headings));
    begin_table(ctl, &overrides, override_headings, ARRAY_LEN(override_headings));

    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *rotation = json_array_get(rotations, i);
        ctl_table_cell(&duties, js_str(rotation, "receiver"));
        ctl_table_cell(&duties, js_str(rotation, "onDuty"));
        ctl_table_cell(&duties, local_time(ctl, rotation, "handOverAt"));
        ctl_table_cell(&duties, js_at(rotation, "next") ? js_str(rotation, "next") : STR("-"));
        ctl_table_cell(&duties, js_str(rotation, "location"));

        const json_t *list = js_at(rotation, "overrides");
        for (size_t k = 0; k < json_array_size(list); k++) {
            const json_t *override = json_array_get(list, k);
            ctl_table_cell(&overrides, js_str(override, "id"));
            ctl_table_cell(&overrides, js_str(rotation, "receiver"));
            ctl_table_cell(&overrides, describe_member(ctl, override));
            ctl_table_cell(&overrides, local_time(ctl, override, "startsAt"));
            ctl_table_cell(&overrides, local_time(ctl, override, "endsAt"));
            ctl_table_cell(&overrides, ctl_one_line(ctl->arena, js_str(override, "createdBy")));
            ctl_table_cell(&overrides, ctl_one_line(ctl->arena, js_str(override, "comment")));
        }
    }

    ctl_table_print(ctl, &duties);
    if (overrides.count > overrides.columns) {
        buf_byte(&ctl->out, '\n');
        ctl_table_print(ctl, &overrides);
    }
}

/* `integration` is a name such as "pager/webhook[0]". */
static bool belongs_to_member(const json_t *rotations, struct str integration)
{
    const size_t slash = str_rfind_byte(integration, '/');
    if (slash == STR_NPOS)
        return false;
    const struct str receiver = { integration.p, slash };
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *members = js_at(json_array_get(rotations, i), "members");
        for (size_t k = 0; k < json_array_size(members); k++)
            if (str_eq(js_text(json_array_get(members, k)), receiver))
                return true;
    }
    return false;
}

/* Warns about each integration of a member whose last message has failed. */
static bool warn_of_failures(struct ctl *ctl, const json_t *rotations)
{
    struct str body;
    if (!ctl_api_ok(ctl, "GET", STR(RESULTS_PATH), /*body=*/STR_EMPTY, RESULTS_PATH,
                    "getIntegrations", &body))
        return false;
    json_t *results = js_parse(body, &ctl->err);
    if (!results)
        return false;

    const json_t *integrations = js_at(results, "integrations");
    for (size_t i = 0; i < json_array_size(integrations); i++) {
        const json_t *integration = json_array_get(integrations, i);
        const struct str name = js_str(integration, "name");
        if (json_is_false(js_at(integration, "ok")) && belongs_to_member(rotations, name)) {
            const struct str error = ctl_one_line(ctl->arena, js_str(integration, "error"));
            ctl_warn(ctl, arena_printf(ctl->arena, "the last message to %.*s has failed: %.*s",
                                       STR_ARG(name), STR_ARG(error)));
        }
    }
    json_decref(results);
    return true;
}

static int run_show(struct ctl *ctl)
{
    const struct show_flags *flags = ctl->command_flags;
    struct str body;
    json_t *rotations = get_rotations(ctl, flags->time, &body);
    if (!rotations)
        return ctl_fail(ctl);

    if (str_eq(ctl->flags.output, STR("json")))
        buf_str(&ctl->out, body);
    else
        print_rotations(ctl, rotations);
    warn_of_double_duty(ctl, rotations, /*id=*/STR_EMPTY);
    const bool ok = warn_of_failures(ctl, rotations);
    json_decref(rotations);
    return ok ? 0 : ctl_fail(ctl);
}

static const struct command show_command = {
    .name = "show",
    .aliases = "list",
    .run = run_show,
    .is_default = true,
    .values_bytes = sizeof(struct show_flags),
    FLAGS(show_flags),
    .help = "Show who is on duty, who is next, and the overrides.\n\n"
            "Times are read and printed in the location of each rotation. With -o json, the output "
            "also "
            "lists the next shifts.",
    .examples = "% oncall\n% oncall show --time='2030-01-31 18:00'",
};

/* ---- oncall override ---- */

struct override_flags {
    struct str member, rotation, start, end, author, comment;
};
static const struct flag override_flags[] = {
    CTL_FLAG(STR, struct override_flags, rotation, "rotation", 'r', NULL,
             "Receiver that has the rotation. It is required if the member is in several.",
             .placeholder = "NAME"),
    CTL_FLAG(STR, struct override_flags, start, "start", 0, NULL,
             "Start of the period. The default is now.", .placeholder = "TIME"),
    CTL_FLAG(STR, struct override_flags, end, "end", 0, NULL,
             "End of the period. The default is the next scheduled hand-over after its start.",
             .placeholder = "TIME"),
    CTL_FLAG(STR, struct override_flags, author, "author", 'a', NULL,
             "Author of the override. The default is the name of your account.",
             .placeholder = "NAME"),
    CTL_FLAG(STR, struct override_flags, comment, "comment", 'c', NULL, "Reason for the override.",
             .placeholder = "TEXT"),
};
static const struct command_arg override_args[] = {
    ARG(struct override_flags, member, "member", /*repeated=*/false,
        "Member of the rotation that takes the period."),
};

/* Sets *name to the only rotation that has the member. */
static bool find_rotation(struct ctl *ctl, struct str member, struct str *name)
{
    struct str body;
    json_t *rotations = get_rotations(ctl, /*time=*/STR_EMPTY, &body);
    if (!rotations)
        return false;

    struct str *found = arena_alloc_array(ctl->arena, json_array_size(rotations), sizeof *found);
    struct str *known = NULL;
    size_t found_count = 0, known_count = 0, capacity = 0;
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *members = js_at(json_array_get(rotations, i), "members");
        bool is_member = false;
        for (size_t k = 0; k < json_array_size(members); k++) {
            const struct str other = str_c(json_string_value(json_array_get(members, k)));
            is_member |= str_eq(other, member);
            ARENA_RESERVE(ctl->arena, known, capacity, known_count + 1);
            if (!str_among(known, known_count, other))
                known[known_count++] = arena_str(ctl->arena, other);
        }
        if (is_member)
            found[found_count++] = js_copy(ctl->arena, json_array_get(rotations, i), "receiver");
    }
    json_decref(rotations);

    if (found_count == 0)
        return ctl_unknown_name(ctl, "member", member, (struct str_list){ known, known_count });
    *name = found[0];
    const struct str names = arena_join(ctl->arena, (struct str_list){ found, found_count }, ", ");
    return found_count == 1 ||
           err_set(&ctl->err, ERR_INVALID,
                   "%.*s is in several rotations; add --rotation with one of %.*s", STR_ARG(member),
                   STR_ARG(names));
}

static int run_override(struct ctl *ctl)
{
    const struct override_flags *flags = ctl->command_flags;
    struct str rotation = flags->rotation;
    if (flags->member.n == 0)
        return ctl_fail_missing_argument(ctl, "member");
    if (rotation.n == 0 && !find_rotation(ctl, flags->member, &rotation))
        return ctl_fail(ctl);

    struct buf body = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &body);
    jw_object(&writer);
    jw_kv(&writer, STR("receiver"), rotation);
    jw_kv(&writer, STR("member"), flags->member);
    jw_kv(&writer, STR("startsAt"), flags->start);
    jw_kv(&writer, STR("endsAt"), flags->end);
    jw_kv(&writer, STR("createdBy"), flags->author.p ? flags->author : ctl_user_name(ctl->arena));
    jw_kv(&writer, STR("comment"), flags->comment);
    jw_object_end(&writer);

    struct str response;
    if (!ctl_api_ok(ctl, "POST", STR(OVERRIDES_PATH), arena_str_take(ctl->arena, &body),
                    OVERRIDES_PATH, "postOverride", &response))
        return ctl_fail(ctl);
    json_t *override = ctl_json_parse(response, &ctl->err);
    if (!override)
        return ctl_fail(ctl);

    ctl_print_id(ctl, js_str(override, "id"));
    const struct str from = local_time(ctl, override, "startsAt");
    const struct str until = local_time(ctl, override, "endsAt");
    if (ctl_shows_notes(ctl))
        ctl_print_note(arena_printf(
            ctl->arena, "%s: %.*s is on duty for %.*s from %.*s until %.*s\n", ctl->name,
            STR_ARG(flags->member), STR_ARG(rotation), STR_ARG(from), STR_ARG(until)));

    /* The override is stored, so a failure of this request is not an error. */
    json_t *rotations = get_rotations(ctl, /*time=*/STR_EMPTY, &response);
    ctl->err = (struct err){ 0 };
    warn_of_replacements(ctl, rotations, js_str(override, "id"));
    warn_of_double_duty(ctl, rotations, js_str(override, "id"));
    json_decref(rotations);
    json_decref(override);
    return 0;
}

static const struct command override_command = {
    .name = "override",
    .run = run_override,
    .values_bytes = sizeof(struct override_flags),
    FLAGS(override_flags),
    ARGS(override_args),
    .help = "Give a period of a rotation to one of its members, and print the ID.\n\n"
            "A time such as \"2030-01-31 18:00\" is in the location of the rotation. "
            "Where overrides overlap, the latest one applies.",
    .examples = "% oncall override second --comment='Covering until the hand-over'\n"
                "% oncall override third --start='2030-01-31 18:00' --end='2030-02-01 09:00'",
};

/* ---- oncall cancel ---- */

struct cancel_flags {
    struct str id;
};
static const struct command_arg cancel_args[] = {
    ARG(struct cancel_flags, id, "id", /*repeated=*/false,
        "ID of the override, or a unique prefix of it."),
};

/* Replaces *id with the ID of the only override that begins with it. */
static bool complete_id(struct ctl *ctl, struct str *id)
{
    struct str body;
    json_t *rotations = get_rotations(ctl, /*time=*/STR_EMPTY, &body);
    if (!rotations)
        return false;

    struct str *ids = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *overrides = js_at(json_array_get(rotations, i), "overrides");
        for (size_t k = 0; k < json_array_size(overrides); k++) {
            ARENA_RESERVE(ctl->arena, ids, capacity, count + 1);
            ids[count++] = js_copy(ctl->arena, json_array_get(overrides, k), "id");
        }
    }
    json_decref(rotations);
    return ctl_id_complete(ctl, "override", (struct str_list){ ids, count }, id) ||
           err_add_hint(&ctl->err, "\"tocsinctl oncall\" lists the overrides.");
}

static int run_cancel(struct ctl *ctl)
{
    const struct cancel_flags *flags = ctl->command_flags;
    if (flags->id.n == 0)
        return ctl_fail_missing_argument(ctl, "id");
    struct str id = flags->id;
    if (ctl_id_may_be_prefix(ctl, id) && !complete_id(ctl, &id))
        return ctl_fail(ctl);

    struct buf path = { 0 };
    buf_c(&path, OVERRIDES_PATH "/");
    http_path_escape(&path, id);
    struct str response;
    return ctl_api_ok(ctl, "DELETE", arena_str_take(ctl->arena, &path), /*body=*/STR_EMPTY,
                      OVERRIDES_PATH "/{id}", "deleteOverride", &response)
               ? 0
               : ctl_fail(ctl);
}

static const struct command cancel_command = {
    .name = "cancel",
    .run = run_cancel,
    .values_bytes = sizeof(struct cancel_flags),
    ARGS(cancel_args),
    .help = "Take an override back.",
    .examples = "% oncall cancel 5f1c7a52-8d0e-4b6a-9c33-2e7b1d4a90f8",
};

/* ---- oncall page ---- */

struct page_flags {
    struct str receiver, author, comment;
    struct str_list matchers;
};
static const struct flag page_flags[] = {
    CTL_FLAG(STR, struct page_flags, comment, "comment", 'c', NULL,
             "Note that says what you need. It is required.", .placeholder = "TEXT"),
    CTL_FLAG(STR, struct page_flags, author, "author", 'a', NULL,
             "Author of the page. The default is the name of your account.", .placeholder = "NAME"),
};
static const struct command_arg page_args[] = {
    ARG(struct page_flags, receiver, "receiver", /*repeated=*/false,
        "Receiver to notify, such as a rotation or a member."),
    ARG(struct page_flags, matchers, "matcher-groups", /*repeated=*/true,
        "Matchers for the firing alerts that the page is about."),
};

/* Sets *link to the place in the web UI that shows the incident of the matching alerts. */
static bool link_to_alerts(struct ctl *ctl, struct str_list arguments, struct str *link)
{
    struct matchers matchers;
    if (!ctl_parse_matchers(ctl, ctl_matcher_texts(ctl, arguments), &matchers))
        return false;

    struct buf filter = {}, text = {};
    matchers_write(&filter, &matchers);
    matchers_deinit(&matchers);
    buf_c(&text, "#/notification?receiver=.%2A&filter=");
    http_query_escape(&text, arena_str_take(ctl->arena, &filter));
    *link = arena_str_take(ctl->arena, &text);
    return true;
}

/* Fetches the matching alerts, the oldest first, and fails if there is none. If the request fails,
 * it only warns, so that the page is still sent. */
static bool find_alerts(struct ctl *ctl, struct str_list arguments, struct shown_alert **alerts,
                        size_t *count)
{
    struct buf path = {};
    struct str body;
    buf_c(&path, "/alerts?active=true");
    alerts_filter_query(ctl, arguments, &path);
    if (!ctl_replicas_get(ctl, arena_str_take(ctl->arena, &path), "/alerts", "getAlerts",
                          "fingerprint", &body) ||
        !alerts_read(ctl, body, alerts, count)) {
        ctl_warn(ctl,
                 arena_printf(ctl->arena, "the page cannot name its alerts: %s", ctl->err.text));
        ctl->err = (struct err){};
        ctl->hint = STR_EMPTY;
        *count = 0;
        return true;
    }
    alerts_sort(*alerts, *count);
    return *count > 0 ||
           err_set(&ctl->err, ERR_INVALID,
                   "no firing alert matches, so nobody was paged; correct or omit the matchers");
}

/* Returns a text such as "bob, on duty for secondary", or only the name of the receiver. */
static struct str describe_paged(struct ctl *ctl, struct str receiver)
{
    struct str body, text = receiver;
    json_t *rotations = get_rotations(ctl, /*time=*/STR_EMPTY, &body);
    ctl->err = (struct err){}; /* The page has been sent. */
    for (size_t i = 0; i < json_array_size(rotations); i++) {
        const json_t *rotation = json_array_get(rotations, i);
        if (str_eq(js_str(rotation, "receiver"), receiver))
            text = arena_printf(ctl->arena, "%.*s, on duty for %.*s",
                                STR_ARG(js_str(rotation, "onDuty")), STR_ARG(receiver));
    }
    json_decref(rotations);
    return ctl_one_line(ctl->arena, text);
}

static int run_page(struct ctl *ctl)
{
    const struct page_flags *flags = ctl->command_flags;
    struct str link = STR_EMPTY;
    if (flags->receiver.n == 0)
        return ctl_fail_missing_argument(ctl, "receiver");

    struct shown_alert *alerts = nullptr;
    size_t alerts_count = 0;
    if (flags->matchers.n && (!link_to_alerts(ctl, flags->matchers, &link) ||
                              !find_alerts(ctl, flags->matchers, &alerts, &alerts_count)))
        return ctl_fail(ctl);

    struct buf body = {};
    struct json_writer writer;
    json_writer_init(&writer, &body);
    jw_object(&writer);
    jw_kv(&writer, STR("receiver"), flags->receiver);
    jw_kv(&writer, STR("comment"), flags->comment);
    jw_kv(&writer, STR("link"), link);
    jw_key_array(&writer, STR("fingerprints"));
    for (size_t i = 0; i < alerts_count && i < PAGE_ALERTS_MAX; i++)
        jw_str(&writer, alerts[i].fingerprint);
    jw_array_end(&writer);
    jw_kv(&writer, STR("createdBy"), flags->author.p ? flags->author : ctl_user_name(ctl->arena));
    jw_object_end(&writer);

    struct str response;
    if (!ctl_api_ok(ctl, "POST", STR(PAGES_PATH), arena_str_take(ctl->arena, &body), PAGES_PATH,
                    "postPage", &response))
        return ctl_fail(ctl);
    json_t *page = ctl_json_parse(response, &ctl->err);
    if (!page)
        return ctl_fail(ctl);

    ctl_print_id(ctl, js_str(page, "id"));
    if (ctl_shows_notes(ctl)) {
        const struct str paged = describe_paged(ctl, flags->receiver);
        ctl_print_note(arena_printf(ctl->arena,
                                    "%s: paging %.*s\n"
                                    "To answer the page:   %s alert ack --alert=%.*s\n"
                                    "To withdraw the page: %s silence expire %.*s\n",
                                    ctl->name, STR_ARG(paged), ctl->name,
                                    STR_ARG(js_str(page, "fingerprint")), ctl->name,
                                    STR_ARG(js_str(page, "id"))));
    }
    json_decref(page);
    return 0;
}

static const struct command page_command = {
    .name = "page",
    .run = run_page,
    .values_bytes = sizeof(struct page_flags),
    FLAGS(page_flags),
    ARGS(page_args),
    .help = "Page a colleague or a rotation, and print the ID.\n\n"
            "The page fires until it is acknowledged, for at most four hours. \"silence expire\" "
            "with the ID withdraws it. If matchers are given, an alert must match them.",
    .examples = "% oncall page second DiskFull --comment='The disk is still filling up'",
};

const struct command oncall_command = {
    .name = "oncall",
    COMMANDS(&show_command, &override_command, &cancel_command, &page_command),
    .is_extension = true,
    .help = "Show who is on duty, swap shifts, and page a colleague.",
    .examples = "% oncall",
};
