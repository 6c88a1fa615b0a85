/* The subcommand `config diff`. It compares a file with the running configuration in two ways. This
 * file lists the server's current alerts that would be treated differently. config_changes.c lists
 * the settings that differ, which also covers alerts that are not firing now. duty_changes.c adds
 * the effect on rotations.
 *
 * The client knows the running routes only from their dump, which omits empty values. The proposed
 * configuration is dumped and loaded again as well, so that equal files give equal results. */
#include "cmd/tocsinctl/alert/alerts_int.h"
#include "cmd/tocsinctl/config/config_changes_int.h"
#include "cmd/tocsinctl/config/config_int.h"
#include "cmd/tocsinctl/config/duty_changes_int.h"
#include "cmd/tocsinctl/config/routing_int.h"
#include "cmd/tocsinctl/silence/silences_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "config/loader/extensions.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"

#define EXIT_SAME    0
#define EXIT_DIFFERS 1
#define EXIT_ERROR   2

#define EXAMPLES_MAX 5 /* The alerts that are listed for one kind of change. */

struct diff_flags {
    struct str extensions_file, input_file;
    bool only_duty;
};

static const struct flag config_diff_flags[] = {
    CTL_FLAG(EXISTING_FILE, struct diff_flags, extensions_file, "config.extensions-file", 0, NULL,
             "Extensions file that you plan to load. The default is that of the server."),
    CTL_FLAG(BOOL, struct diff_flags, only_duty, "only-duty", 0, "false",
             "Compare only the rotations, and exit with 1 only if a present shift moves or an "
             "override stops applying."),
    EXPAND_ENV_FLAG,
};
static const struct command_arg config_diff_args[] = {
    ARG(struct diff_flags, input_file, "new-file", /*repeated=*/false,
        "Configuration file that you plan to load.", .required = true),
};

/* One of the two configurations. */
struct side {
    struct route_tree *tree;
    struct routing routing;
    const struct outline *outline;
    const bool *inhibited;               /* By alert. */
    const struct map *changed_receivers; /* NULL for the running side. */
};

struct difference {
    struct str alert; /* The alert's JSON text. */
    struct str text;  /* The formatted labels. */
    struct str_list receivers[SIDES];
    struct str shown[SIDES];
};

struct diff {
    struct config *proposed;
    struct config *dumps[SIDES];
    struct str running_version;
    struct side sides[SIDES];
    struct config_changes changes;
    struct duty_changes duty;
    int64_t now_s;

    size_t alerts_count;
    struct difference *differences;
    size_t differences_count;
};

/* ---- Loading ---- */

static bool extend_proposed(struct ctl *ctl, const struct diff_flags *flags, struct diff *diff)
{
    if (flags->extensions_file.n)
        return ctl_extend_config(ctl, flags->extensions_file, diff->proposed, &ctl->err);
    const struct config_input running = { .path = STR("extensions of the server"),
                                          .text = diff->dumps[RUNNING]->extensions.alerting };
    return config_extend(diff->proposed, &running, &ctl->err);
}

static bool load_configs(struct ctl *ctl, const struct diff_flags *flags, struct diff *diff)
{
    /* The file is not in its final directory yet, so its relative paths must stay relative. */
    const struct config_options options = { .path = fs_name_of(flags->input_file),
                                            .fs = fs_posix(),
                                            .excluded = CONFIG_PROMETHEUS };
    struct str text;
    if (!ctl_read_file(ctl, flags->input_file, &text, &ctl->err))
        return false;
    diff->proposed = ctl_load_config_text(ctl, text, options, /*notices=*/NULL, &ctl->err);
    if (!diff->proposed)
        return false;
    diff->dumps[RUNNING] = ctl_load_running_config_and_version(ctl, &diff->running_version);
    if (!diff->dumps[RUNNING] || !extend_proposed(ctl, flags, diff))
        return false;

    struct buf dump = { 0 };
    config_dump(diff->proposed, &dump);
    diff->dumps[PROPOSED] = ctl_load_config_dump(ctl, arena_str_take(ctl->arena, &dump),
                                                 diff->proposed->extensions.alerting);
    return diff->dumps[PROPOSED] != NULL;
}

static bool open_sides(struct ctl *ctl, struct diff *diff)
{
    for (int i = 0; i < SIDES; i++) {
        struct side *side = &diff->sides[i];
        side->tree = ctl_routes_of(ctl, diff->dumps[i]);
        if (!side->tree)
            return false;
        routing_init(&side->routing, ctl->arena, diff->dumps[i], side->tree);
        side->outline = &diff->changes.outlines[i];
    }
    diff->sides[PROPOSED].changed_receivers = &diff->changes.receivers;

    return config_changes_find(ctl, diff->proposed, diff->dumps, diff->running_version,
                               &diff->changes);
}

/* ---- The treatment of one alert ---- */

static void write_receiver(struct buf *out, const struct side *side, struct str name)
{
    buf_str(out, name);
    if (side->changed_receivers && map_get(side->changed_receivers, name))
        buf_c(out, " [changed]");
}

static void write_delayed(struct buf *out, const struct side *side, const char *kind,
                          const struct delayed_receiver *delayed)
{
    buf_printf(out, " %s ", kind);
    write_receiver(out, side, delayed->receiver);
    buf_c(out, " after ");
    duration_write(out, delayed->after_ms);
}

static void write_fallbacks(struct buf *out, const struct side *side, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(side->routing.config, name);
    while (receiver->fallback) {
        write_delayed(out, side, "fallback", receiver->fallback);
        receiver = config_receiver_find(side->routing.config, receiver->fallback->receiver);
    }
}

static void write_settings(struct buf *out, const struct side *side,
                           const struct routing_route *matched)
{
    /* Unlike the dump, the outline distinguishes an empty group_by from an inherited one. */
    const struct route *route = matched->route;
    const struct outline_setting *group_by =
        outline_setting_find(side->outline->objects[route->index], STR("group_by"));
    buf_c(out, " (by ");
    if (group_by)
        buf_str(out, group_by->value);

    buf_c(out, " wait ");
    duration_write(out, route->group_wait_ms);
    buf_c(out, " interval ");
    duration_write(out, route->group_interval_ms);
    buf_c(out, " repeat ");
    duration_write(out, route->repeat_interval_ms);

    write_fallbacks(out, side, route->receiver);
    for (size_t i = 0; i < matched->steps->escalation_count; i++) {
        write_delayed(out, side, "escalation", &matched->steps->escalation[i]);
        write_fallbacks(out, side, matched->steps->escalation[i].receiver);
    }
    buf_byte(out, ')');
}

/* Returns the settings of all matched routes. */
static struct str settings_text(struct arena *arena, const struct side *side)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < side->routing.matched_count; i++)
        write_settings(&text, side, &side->routing.routes[side->routing.matched[i]]);
    return arena_str_take(arena, &text);
}

/* Describes the routes that the alert with this index has matched. */
static struct str side_text(struct arena *arena, const struct side *side, size_t alert,
                            int64_t now_s, bool with_settings)
{
    const struct routing *routing = &side->routing;
    struct buf text = { 0 };
    for (size_t i = 0; i < routing->matched_count; i++) {
        const struct routing_route *matched = &routing->routes[routing->matched[i]];
        if (i)
            buf_byte(&text, ',');
        write_receiver(&text, side, matched->route->receiver);
        if (side->inhibited[alert])
            buf_c(&text, " [inhibited]");
        if (routing_is_muted(matched, now_s))
            buf_c(&text, " [muted]");
        if (with_settings)
            write_settings(&text, side, matched);
    }
    return arena_str_take(arena, &text);
}

static bool have_same_names(struct str_list a, struct str_list b)
{
    bool is_same = a.n == b.n;
    for (size_t i = 0; is_same && i < a.n; i++)
        is_same = str_eq(a.v[i], b.v[i]);
    return is_same;
}

/* Records a difference if the two sides treat the alert differently. */
static void compare_alert(struct arena *arena, struct diff *diff, const struct shown_alert *alert,
                          struct labels labels)
{
    struct side *sides = diff->sides;
    struct difference difference = { .alert = alert->raw };
    for (int i = 0; i < SIDES; i++) {
        routing_match(&sides[i].routing, labels);
        difference.receivers[i] = routing_receivers(&sides[i].routing, arena);
    }

    /* The settings are long, so they are shown only if they differ for the same receivers. */
    const bool with_settings =
        have_same_names(difference.receivers[RUNNING], difference.receivers[PROPOSED]) &&
        !str_eq(settings_text(arena, &sides[RUNNING]), settings_text(arena, &sides[PROPOSED]));
    for (int i = 0; i < SIDES; i++)
        difference.shown[i] =
            side_text(arena, &sides[i], alert->position, diff->now_s, with_settings);
    if (str_eq(difference.shown[RUNNING], difference.shown[PROPOSED]))
        return;

    difference.text = alerts_labels_text(arena, alert->labels);
    diff->differences[diff->differences_count++] = difference;
}

static bool compare_alerts(struct ctl *ctl, struct diff *diff)
{
    struct str body;
    struct shown_alert *alerts;
    size_t count;
    if (!ctl_api_ok(ctl, "GET",
                    STR("/alerts?active=true&inhibited=true&silenced=true&unprocessed=true"),
                    /*body=*/STR_EMPTY, "/alerts", "getAlerts", &body) ||
        !alerts_read(ctl, body, &alerts, &count))
        return false;

    struct labels *labels = arena_alloc_array(ctl->arena, count, sizeof *labels);
    for (size_t i = 0; i < count; i++) {
        struct label *copy = arena_alloc_array(ctl->arena, alerts[i].labels.n, sizeof *copy);
        for (size_t k = 0; k < alerts[i].labels.n; k++)
            copy[k] = alerts[i].labels.v[k];
        labels[i] = labels_normalize(copy, alerts[i].labels.n);
    }
    for (int i = 0; i < SIDES; i++)
        diff->sides[i].inhibited =
            routing_find_inhibited(&diff->sides[i].routing, ctl->arena, labels, count);

    diff->alerts_count = count;
    diff->differences = arena_alloc_array(ctl->arena, count, sizeof *diff->differences);
    for (size_t i = 0; i < count; i++)
        compare_alert(ctl->arena, diff, &alerts[i], labels[i]);
    return true;
}

/* ---- Output ---- */

/* Warns about recurring silences whose time interval would be removed. No check of the file alone
 * can find these references. */
static void warn_about_silences(struct ctl *ctl, const struct diff *diff)
{
    struct shown_silence *silences;
    size_t count;
    if (diff->changes.n == 0 || diff->dumps[RUNNING]->alertmanager->intervals_by_name.count == 0)
        return;
    if (!ctl_silences_get(ctl, &silences, &count)) {
        ctl_warn(ctl, arena_printf(ctl->arena, "recurring silences were not checked: %s",
                                   ctl->err.text));
        ctl->err = (struct err){ 0 };
        return;
    }

    for (size_t i = 0; i < count; i++)
        if (silences[i].during.n && !config_interval_find(diff->proposed, silences[i].during))
            ctl_warn(
                ctl,
                arena_printf(
                    ctl->arena,
                    "silence %.*s would mute nothing, because the file lacks the time interval %s",
                    STR_ARG(silences[i].id), bind_quote(silences[i].during).text));
}

static void print_json(struct ctl *ctl, const struct diff *diff)
{
    static const struct str keys[SIDES] = { STR_INIT("now"), STR_INIT("new") };
    static const struct str route_keys[SIDES] = { STR_INIT("nowRoutes"), STR_INIT("newRoutes") };
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);

    jw_object(&writer);
    jw_key_array(&writer, STR("alerts"));
    for (size_t i = 0; i < diff->differences_count; i++) {
        const struct difference *difference = &diff->differences[i];
        jw_object(&writer);
        jw_key(&writer, STR("alert"));
        jw_raw(&writer, difference->alert);
        for (int side = 0; side < SIDES; side++) {
            jw_kv_strs(&writer, keys[side], difference->receivers[side].v,
                       difference->receivers[side].n);
            jw_kv(&writer, route_keys[side], difference->shown[side]);
        }
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    config_changes_write_json(&writer, &diff->changes);
    duty_changes_write_json(&writer, &diff->duty);
    jw_object_end(&writer);
    buf_byte(&ctl->out, '\n');
}

static int compare_treatments(const struct difference *a, const struct difference *b)
{
    const int order = str_cmp(a->shown[RUNNING], b->shown[RUNNING]);
    return order ? order : str_cmp(a->shown[PROPOSED], b->shown[PROPOSED]);
}

static int by_treatment(const void *left, const void *right)
{
    const struct difference *a = left, *b = right;
    const int order = compare_treatments(a, b);
    return order ? order : str_cmp(a->text, b->text);
}

/* Prints alerts that have the same current and new treatment. */
static void print_group(struct ctl *ctl, const struct difference *group, size_t count)
{
    buf_printf(&ctl->out, "\n%zu %s:\n  current  %.*s\n  new      %.*s\n", count,
               count == 1 ? "alert" : "alerts",
               STR_ARG(ctl_one_line(ctl->arena, group->shown[RUNNING])),
               STR_ARG(ctl_one_line(ctl->arena, group->shown[PROPOSED])));

    const size_t shown =
        str_eq(ctl->flags.output, STR("extended")) ? count : min_size(count, EXAMPLES_MAX);
    for (size_t i = 0; i < shown; i++)
        buf_printf(&ctl->out, "  - %.*s\n", STR_ARG(ctl_one_line(ctl->arena, group[i].text)));
    if (shown < count)
        buf_printf(&ctl->out, "  and %zu more, which -o extended lists\n", count - shown);
}

static void print_text(struct ctl *ctl, struct diff *diff)
{
    ctl->wraps_output = true;
    buf_printf(&ctl->out, "%zu of %zu alerts would be routed differently.\n",
               diff->differences_count, diff->alerts_count);
    config_changes_print(ctl, &diff->changes);
    duty_changes_print(ctl, &diff->duty);

    struct difference *differences = diff->differences;
    mem_sort(differences, diff->differences_count, sizeof *differences, by_treatment);
    for (size_t first = 0, end = 0; first < diff->differences_count; first = end) {
        while (end < diff->differences_count &&
               compare_treatments(&differences[first], &differences[end]) == 0)
            end++;
        print_group(ctl, &differences[first], end - first);
    }
    config_changes_print_omissions(ctl, &diff->changes);
}

/* Compares the loaded configurations, prints the result, and returns the exit code. */
static int compare_and_print(struct ctl *ctl, struct diff *diff)
{
    diff->now_s = clock_wall().s;
    if (!open_sides(ctl, diff) || !compare_alerts(ctl, diff) ||
        !duty_changes_find(ctl, diff->dumps, wire_time_to_ms(clock_wall()), &diff->duty))
        return EXIT_ERROR;

    if (str_eq(ctl->flags.output, STR("json")))
        print_json(ctl, diff);
    else
        print_text(ctl, diff);
    warn_about_silences(ctl, diff);
    return diff->differences_count || diff->changes.n ? EXIT_DIFFERS : EXIT_SAME;
}

static int compare_only_duty(struct ctl *ctl, struct diff *diff)
{
    if (!duty_changes_find(ctl, diff->dumps, wire_time_to_ms(clock_wall()), &diff->duty))
        return EXIT_ERROR;

    if (str_eq(ctl->flags.output, STR("json"))) {
        struct json_writer writer;
        json_writer_init(&writer, &ctl->out);
        jw_object(&writer);
        duty_changes_write_json(&writer, &diff->duty);
        jw_object_end(&writer);
        buf_byte(&ctl->out, '\n');
    } else {
        ctl->wraps_output = true;
        duty_changes_print(ctl, &diff->duty);
    }
    return diff->duty.is_disruptive ? EXIT_DIFFERS : EXIT_SAME;
}

static void diff_deinit(struct diff *diff)
{
    config_changes_deinit(&diff->changes);
    for (int i = 0; i < SIDES; i++) {
        route_tree_release(diff->sides[i].tree);
        config_release(diff->dumps[i]);
    }
}

static int run_config_diff(struct ctl *ctl)
{
    const struct diff_flags *flags = ctl->command_flags;
    struct diff diff = { 0 };
    int code = EXIT_ERROR;
    if (load_configs(ctl, flags, &diff))
        code = flags->only_duty ? compare_only_duty(ctl, &diff) : compare_and_print(ctl, &diff);
    diff_deinit(&diff);
    config_release(diff.proposed);
    return code;
}

const struct command config_diff_command = {
    .name = "diff",
    .run = run_config_diff,
    .is_extension = true,
    .values_bytes = sizeof(struct diff_flags),
    FLAGS(config_diff_flags),
    ARGS(config_diff_args),
    .help = "Show how a new file would change notifications.\n\n"
            "The command lists the current alerts that would be treated differently, the changes "
            "to routes, receivers, inhibition, time intervals, heartbeats and duty, and anything "
            "that it "
            "could not compare, such as secrets. It exits with 0 if it finds no difference, 1 if "
            "it finds one, and 2 after an error.",
    .examples = "% config diff tocsin.new.yml",
};

int ctl_config_diff_servers(struct ctl *ctl, struct config *proposed)
{
    struct diff diff = { .proposed = proposed };
    diff.dumps[RUNNING] = ctl_load_running_config_and_version(ctl, &diff.running_version);
    if (!diff.dumps[RUNNING])
        return EXIT_ERROR;

    /* An Alertmanager cannot have an extensions file, so that is then no difference. */
    const bool compares_extensions = diff.dumps[RUNNING]->extensions.alerting.n > 0;
    struct buf dump = { 0 };
    config_dump(proposed, &dump);
    diff.dumps[PROPOSED] =
        ctl_load_config_dump(ctl, arena_str_take(ctl->arena, &dump),
                             compares_extensions ? proposed->extensions.alerting : STR_EMPTY);

    const int code = diff.dumps[PROPOSED] ? compare_and_print(ctl, &diff) : EXIT_ERROR;
    diff_deinit(&diff);
    return code;
}
