/* The subcommand `silence sync`, which makes the silences of an owner match a file.
 *
 * Two annotations hold the owner and the name of each silence, so the command keeps no state. It
 * plans the changes, has the server check each silence that it will post, and only then writes.
 * Expiry comes last, so that a renamed silence leaves no gap. If a run is interrupted, the next one
 * completes it. */
#include "cmd/tocsinctl/silence/silence_file_int.h"
#include "cmd/tocsinctl/silence/silences_int.h"

#include "io/os/clock_io.h"

#define ANNOTATION_NAME  "sync_name"
#define ANNOTATION_OWNER "sync_owner"

struct sync_flags {
    struct str owner, input_file;
    bool dry_run;
};

static const struct flag silence_sync_flags[] = {
    CTL_FLAG(STR, struct sync_flags, owner, "owner", 0, NULL,
             "Name of the set of silences that the file replaces. Use one name for each file.",
             .required = true, .placeholder = "NAME"),
    CTL_FLAG(BOOL, struct sync_flags, dry_run, "dry-run", 0, "false",
             "Check the file and print the changes without making them."),
};
static const struct command_arg silence_sync_args[] = {
    ARG(struct sync_flags, input_file, "file", /*repeated=*/false,
        "YAML file that declares the silences.", .required = true),
};

enum action { ACTION_CREATE, ACTION_UPDATE, ACTION_EXPIRE, ACTION_KEEP, ACTION_COUNT };
static const char *const action_names[ACTION_COUNT] = { "create", "update", "expire", "keep" };

struct step {
    enum action action;
    struct str name, id;
    struct str body; /* The silence to post, or empty. */
    uint32_t line;
};

struct plan {
    struct step *steps;
    size_t count;
};

/* ---- Planning ---- */

/* The server moves a start in the past to the time of creation. An active silence therefore agrees
 * with any earlier start. */
static bool has_declared_start(const struct shown_silence *stored,
                               const struct declared_silence *declared)
{
    const wall_ms starts_at = wire_time_to_ms(stored->starts_at.t);
    if (str_eq(stored->state, STR("active")))
        return declared->starts_at <= starts_at;
    return declared->starts_at == starts_at;
}

static bool is_up_to_date(const struct shown_silence *stored,
                          const struct declared_silence *declared)
{
    return matchers_eq(&stored->matchers, &declared->matchers) &&
           str_eq(stored->during, declared->during) && str_eq(stored->comment, declared->comment) &&
           has_declared_start(stored, declared) &&
           wire_time_to_ms(stored->ends_at.t) == declared->ends_at;
}

/* Returns the step for a declared silence. stored is NULL if the server does not have it. */
static struct step plan_silence(struct ctl *ctl, const struct sync_flags *flags,
                                const struct declared_silence *declared,
                                const struct shown_silence *stored)
{
    struct step step = { .action = ACTION_KEEP,
                         .name = declared->name,
                         .id = stored ? stored->id : STR_EMPTY,
                         .line = declared->line };
    if (stored && is_up_to_date(stored, declared))
        return step;

    struct label annotations[] = { { STR(ANNOTATION_NAME), declared->name },
                                   { STR(ANNOTATION_OWNER), flags->owner } };
    struct new_silence silence = {
        .id = step.id,
        .matchers = declared->matchers,
        .during = declared->during,
        .annotations = { annotations, ARRAY_LEN(annotations) },
        .author = flags->owner,
        .comment = declared->comment,
        .start = { .t = wire_time_from_ms(declared->starts_at) },
        .end = { .t = wire_time_from_ms(declared->ends_at) },
    };
    if (stored && has_declared_start(stored, declared))
        silence.start = stored->starts_at; /* With another start, it would get a new ID. */

    step.action = stored ? ACTION_UPDATE : ACTION_CREATE;
    step.body = ctl_silence_encode(ctl, &silence);
    return step;
}

static bool is_owned(const struct sync_flags *flags, const struct shown_silence *silence)
{
    return str_eq(labels_get(silence->annotations, STR(ANNOTATION_OWNER)), flags->owner) &&
           !str_eq(silence->state, STR("expired"));
}

static struct str name_of(const struct shown_silence *silence)
{
    return labels_get(silence->annotations, STR(ANNOTATION_NAME));
}

static bool is_within_scope(const struct matchers *matchers, json_t *scope)
{
    const char *name;
    json_t *value;
    json_object_foreach (scope, name, value) {
        const struct matcher required = { .op = MATCH_EQ,
                                          .name = str_c(name),
                                          .value = str_of(json_string_value(value),
                                                          json_string_length(value)) };
        bool found = false;
        for (size_t i = 0; !found && i < matchers->n; i++)
            found = matcher_eq(&matchers->v[i], &required);
        if (!found)
            return false;
    }
    return true;
}

/* `scopes` is the session's array of label sets, or NULL if the client has no scope. */
static bool may_change(const struct shown_silence *silence, const json_t *scopes)
{
    for (size_t i = 0; i < json_array_size(scopes); i++)
        if (is_within_scope(&silence->matchers, json_array_get(scopes, i)))
            return true;
    return json_array_size(scopes) == 0;
}

/* Fetches the silences of the owner. Any team can put the annotations on a silence of its own, so
 * a silence outside the scope of this client does not count. */
static bool get_owned_silences(struct ctl *ctl, const struct sync_flags *flags,
                               struct shown_silence **owned, size_t *owned_count)
{
    struct shown_silence *silences;
    size_t count;
    struct str body;
    if (!ctl_silences_get(ctl, &silences, &count) ||
        !ctl_api_ok(ctl, "GET", STR("/tocsin/session"), /*body=*/STR_EMPTY, "/tocsin/session",
                    "getSession", &body))
        return false;
    json_t *session = ctl_json_parse(body, &ctl->err);
    if (!session)
        return false;

    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        const struct shown_silence silence = silences[i];
        if (!is_owned(flags, &silence))
            continue;
        if (may_change(&silence, js_at(session, "scopes")))
            silences[kept++] = silence;
        else
            ctl_warn(ctl, arena_printf(ctl->arena,
                                       "ignoring silence %.*s by %s: it is outside your scope",
                                       STR_ARG(silence.id), bind_quote(silence.created_by).text));
    }
    json_decref(session);
    *owned = silences;
    *owned_count = kept;
    return true;
}

static bool make_plan(struct ctl *ctl, const struct sync_flags *flags,
                      const struct silence_file *file, struct plan *plan)
{
    struct shown_silence *stored;
    size_t stored_count;
    if (!get_owned_silences(ctl, flags, &stored, &stored_count))
        return false;

    /* Concurrent runs can create a silence twice. Every run keeps the copy with the lowest ID. */
    struct map kept = { 0 }; /* By name. */
    const wall_ms now = wire_time_to_ms(clock_wall());
    for (size_t i = 0; i < stored_count; i++) {
        const struct declared_silence *declared = map_get(&file->by_name, name_of(&stored[i]));
        if (!declared || declared->ends_at <= now)
            continue;
        const struct shown_silence *other = map_get(&kept, declared->name);
        if (!other || str_cmp(stored[i].id, other->id) < 0)
            (void)map_put(&kept, declared->name, &stored[i]);
    }

    plan->steps =
        arena_alloc_array(ctl->arena, file->silences_count + stored_count, sizeof *plan->steps);
    for (size_t i = 0; i < file->silences_count; i++) {
        const struct declared_silence *declared = &file->silences[i];
        if (declared->ends_at > now)
            plan->steps[plan->count++] =
                plan_silence(ctl, flags, declared, map_get(&kept, declared->name));
        else
            ctl_warn(ctl, arena_printf(ctl->arena, "%.*s:%u: the silence %s has ended",
                                       STR_ARG(flags->input_file), declared->line,
                                       bind_quote(declared->name).text));
    }
    for (size_t i = 0; i < stored_count; i++)
        if (map_get(&kept, name_of(&stored[i])) != &stored[i])
            plan->steps[plan->count++] = (struct step){ .action = ACTION_EXPIRE,
                                                        .name = name_of(&stored[i]),
                                                        .id = stored[i].id };

    map_deinit(&kept);
    return true;
}

/* ---- Checking and applying ---- */

/* Only the server knows the time intervals, the silence policy and the scope of this client. */
static bool check_plan(struct ctl *ctl, const struct sync_flags *flags, const struct plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->steps[i];
        struct str response;
        ctl_client_reset_deadline(ctl);
        if (step->body.n && !ctl_api_ok(ctl, "POST", STR("/tocsin/silences/check"), step->body,
                                        "/tocsin/silences/check", "checkSilence", &response))
            return err_wrap(&ctl->err, "%.*s:%u: silence %s", STR_ARG(flags->input_file),
                            step->line, bind_quote(step->name).text);
    }
    return true;
}

/* Performs the steps in order. On failure, the plan is cut to the steps that succeeded. */
static bool apply_plan(struct ctl *ctl, struct plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        struct step *step = &plan->steps[i];
        if (step->action == ACTION_KEEP)
            continue;

        ctl_client_reset_deadline(ctl);
        const bool ok = step->action == ACTION_EXPIRE
                            ? ctl_silence_delete(ctl, step->id)
                            : ctl_silence_post(ctl, step->body, &step->id);
        if (!ok) {
            plan->count = i;
            return err_wrap(&ctl->err, "failed to %s silence %s", action_names[step->action],
                            bind_quote(step->name).text);
        }
    }
    return true;
}

/* ---- Output ---- */

static void print_json(struct ctl *ctl, const struct plan *plan)
{
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);
    jw_array(&writer);
    for (size_t i = 0; i < plan->count; i++) {
        jw_object(&writer);
        jw_kv(&writer, STR("action"), str_c(action_names[plan->steps[i].action]));
        jw_kv(&writer, STR("name"), plan->steps[i].name);
        jw_kv(&writer, STR("id"), plan->steps[i].id);
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    buf_byte(&ctl->out, '\n');
}

static void print_text(struct ctl *ctl, const struct sync_flags *flags, const struct plan *plan)
{
    size_t counts[ACTION_COUNT] = { 0 };
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->steps[i];
        counts[step->action]++;
        if (step->action != ACTION_KEEP)
            buf_printf(&ctl->out, "%s %.*s%s%.*s\n", action_names[step->action],
                       STR_ARG(step->name), step->id.n ? " " : "", STR_ARG(step->id));
    }
    buf_printf(&ctl->out, "%zu created, %zu updated, %zu expired, %zu unchanged%s\n",
               counts[ACTION_CREATE], counts[ACTION_UPDATE], counts[ACTION_EXPIRE],
               counts[ACTION_KEEP], flags->dry_run ? " (dry run)" : "");
}

static int run_silence_sync(struct ctl *ctl)
{
    const struct sync_flags *flags = ctl->command_flags;
    struct str text;
    if (flags->owner.n == 0 || !utf8_valid(flags->owner))
        return ctl_failf(ctl, "--owner must be a non-empty UTF-8 string");
    if (!ctl_read_file(ctl, flags->input_file, &text, &ctl->err))
        return ctl_fail(ctl);

    struct silence_file file;
    struct plan plan = { 0 };
    bool ok = silence_file_parse(&file, flags->input_file, text, ctl->matcher_mode, &ctl->err) &&
              make_plan(ctl, flags, &file, &plan) && check_plan(ctl, flags, &plan);
    if (ok) {
        ok = flags->dry_run || apply_plan(ctl, &plan);
        if (str_eq(ctl->flags.output, STR("json")))
            print_json(ctl, &plan);
        else
            print_text(ctl, flags, &plan);
    }

    silence_file_deinit(&file);
    return ok ? 0 : ctl_fail(ctl);
}

const struct command silence_sync_command = {
    .name = "sync",
    .run = run_silence_sync,
    .is_extension = true,
    .values_bytes = sizeof(struct sync_flags),
    FLAGS(silence_sync_flags),
    ARGS(silence_sync_args),
    .help =
        "Make the silences of an owner match a file.\n\n"
        "The command creates, updates and expires the owner's silences, and leaves all others "
        "alone. An invalid file changes nothing. The file has a list named silences. Each entry "
        "has the keys name, matchers, comment and ends_at, and may have starts_at and during.",
    .examples = "% silence sync --owner=db --dry-run silences.yml",
};
