/* The subcommand `config diff`. It routes the server's current alerts with the running
 * configuration and with a file, and lists the alerts that would be routed differently. If the
 * receivers are the same but grouping, timing, escalation steps, fallbacks or mute_action differ,
 * the output shows those settings. */
#include "cmd/tocsinctl/alerts_int.h"
#include "cmd/tocsinctl/config_int.h"
#include "cmd/tocsinctl/ctl.h"

#include "base/json/writer.h"
#include "config/extensions.h"
#include "dispatch/route.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"

#define EXIT_SAME    0
#define EXIT_DIFFERS 1
#define EXIT_ERROR   2

enum { RUNNING, PROPOSED, SIDES };

/* One of the two configurations. */
struct side {
    struct config *config;
    struct route_tree *tree;
    uint32_t *matched; /* Has capacity for every route in the tree. */
    size_t count;

    /* By route index, the route whose escalation steps apply. */
    const struct route_config **steps;
};

struct difference {
    struct str alert; /* The alert's JSON text. */
    struct str text;  /* The formatted labels. */
    struct str_list receivers[SIDES];
    struct str shown[SIDES];
};

/* Fills in side->steps for the route at `index`, which was compiled from config, and for its
 * descendants. */
static void find_steps(struct side *side, uint32_t index, const struct route_config *config,
                       const struct route_config *inherited)
{
    const struct route *route = route_tree_at(side->tree, index);
    side->steps[index] = config->escalation ? config : inherited;
    for (size_t i = 0; i < config->routes_count; i++)
        find_steps(side, route->children[i], &config->routes[i], side->steps[index]);
}

/* Builds the routing tree of side->config. */
static bool open_side(struct ctl *ctl, struct side *side)
{
    side->tree = ctl_routes_of(ctl, side->config);
    if (!side->tree)
        return false;

    const size_t count = route_tree_count(side->tree);
    side->matched = arena_alloc_array(ctl->arena, count, sizeof *side->matched);
    side->steps = arena_alloc_array(ctl->arena, count, sizeof(const struct route_config *));
    find_steps(side, /*index=*/0, side->config->route, side->config->route);
    return true;
}

/* Loads both configurations with their extensions. The caller releases them even on failure. */
static bool load_sides(struct ctl *ctl, struct side sides[SIDES])
{
    const struct config_options options = { .path = ctl->flags.input_file, .fs = fs_posix() };
    sides[PROPOSED].config = ctl_load_config_file(ctl, options, /*notices=*/NULL, &ctl->err);
    if (!sides[PROPOSED].config)
        return false;
    sides[RUNNING].config = ctl_load_running_config(ctl);
    if (!sides[RUNNING].config)
        return false;

    if (ctl->flags.extensions_file.n)
        return ctl_extend_config(ctl, sides[PROPOSED].config, &ctl->err);
    const struct config_input running = { .path = STR("extensions of the server"),
                                          .text = sides[RUNNING].config->extensions.alerting };
    return config_extend(sides[PROPOSED].config, &running, &ctl->err);
}

static void write_delayed(struct buf *out, const char *kind, const struct delayed_receiver *delayed)
{
    buf_printf(out, " %s %.*s after ", kind, STR_ARG(delayed->receiver));
    duration_write(out, delayed->after_ms);
}

/* Lists the integrations that are sent the resolutions of muted alerts. */
static void write_mute_action(struct buf *out, const struct config_receiver *receiver)
{
    const char *prefix = " send_resolved_when_muted ";
    for (enum receiver_kind kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < receiver->kinds[kind].n; i++) {
            const struct receiver_common *common = config_receiver_integration(receiver, kind, i);
            if (!config_receiver_resolves_muted(receiver, common))
                continue;
            buf_printf(out, "%s%s[%zu]", prefix, receiver_types[kind]->name, i);
            prefix = ",";
        }
}

/* Writes the settings of a receiver and of its chain of fallbacks. */
static void write_receiver(struct buf *out, const struct config *config, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(config, name);
    write_mute_action(out, receiver);
    while (receiver->fallback) {
        write_delayed(out, "fallback", receiver->fallback);
        receiver = config_receiver_find(config, receiver->fallback->receiver);
        write_mute_action(out, receiver);
    }
}

static void write_settings(struct buf *out, const struct side *side, const struct route *route)
{
    buf_str(out, route->receiver);
    buf_c(out, " (by ");
    if (route->group_by_all)
        buf_c(out, "...");
    for (size_t i = 0; i < route->group_by_count; i++)
        buf_printf(out, "%s%.*s", i ? "," : "", STR_ARG(route->group_by[i]));

    buf_c(out, " wait ");
    duration_write(out, route->group_wait_ms);
    buf_c(out, " interval ");
    duration_write(out, route->group_interval_ms);
    buf_c(out, " repeat ");
    duration_write(out, route->repeat_interval_ms);

    write_receiver(out, side->config, route->receiver);
    const struct route_config *steps = side->steps[route->index];
    for (size_t i = 0; i < steps->escalation_count; i++) {
        write_delayed(out, "escalation", &steps->escalation[i]);
        write_receiver(out, side->config, steps->escalation[i].receiver);
    }
    buf_byte(out, ')');
}

/* Describes the matched routes by their receivers and, optionally, their settings. */
static struct str side_text(struct ctl *ctl, const struct side *side, bool settings)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < side->count; i++) {
        const struct route *route = route_tree_at(side->tree, side->matched[i]);
        if (i)
            buf_byte(&text, ',');
        if (settings)
            write_settings(&text, side, route);
        else
            buf_str(&text, route->receiver);
    }
    return arena_str_take(ctl->arena, &text);
}

static struct str_list side_receivers(struct ctl *ctl, const struct side *side)
{
    struct str *names = arena_alloc_array(ctl->arena, side->count, sizeof *names);
    for (size_t i = 0; i < side->count; i++)
        names[i] = arena_str(ctl->arena, route_tree_at(side->tree, side->matched[i])->receiver);
    return (struct str_list){ names, side->count };
}

/* Routes an alert with both configurations. Returns true and fills *difference if the results differ. */
static bool compare(struct ctl *ctl, struct side sides[SIDES], const struct shown_alert *alert,
                    struct difference *difference)
{
    struct label *copy = arena_alloc_array(ctl->arena, alert->labels.n, sizeof *copy);
    if (alert->labels.n)
        memcpy(copy, alert->labels.v, alert->labels.n * sizeof *copy);
    struct labels labels = labels_normalize(copy, alert->labels.n);

    for (int i = 0; i < SIDES; i++)
        sides[i].count = route_tree_match(sides[i].tree, labels, sides[i].matched,
                                          route_tree_count(sides[i].tree));

    struct str current = side_text(ctl, &sides[RUNNING], /*settings=*/false),
               proposed = side_text(ctl, &sides[PROPOSED], /*settings=*/false);
    /* With the same receivers, compare again including the settings. */
    if (str_eq(current, proposed)) {
        current = side_text(ctl, &sides[RUNNING], /*settings=*/true);
        proposed = side_text(ctl, &sides[PROPOSED], /*settings=*/true);
        if (str_eq(current, proposed))
            return false;
    }

    *difference = (struct difference){ .alert = alert->raw,
                                       .text = alerts_labels_text(ctl->arena, alert->labels),
                                       .shown = { current, proposed } };
    difference->receivers[RUNNING] = side_receivers(ctl, &sides[RUNNING]);
    difference->receivers[PROPOSED] = side_receivers(ctl, &sides[PROPOSED]);
    return true;
}

static void print_json(struct ctl *ctl, const struct difference *differences, size_t n)
{
    static const struct str keys[SIDES] = { STR_INIT("now"), STR_INIT("new") };
    static const struct str route_keys[SIDES] = { STR_INIT("nowRoutes"), STR_INIT("newRoutes") };
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);

    jw_array(&writer);
    for (size_t i = 0; i < n; i++) {
        jw_object(&writer);
        jw_key(&writer, STR("alert"));
        jw_raw(&writer, differences[i].alert);
        for (int side = 0; side < SIDES; side++) {
            jw_key_array(&writer, keys[side]);
            for (size_t k = 0; k < differences[i].receivers[side].n; k++)
                jw_str(&writer, differences[i].receivers[side].v[k]);
            jw_array_end(&writer);
            jw_kv(&writer, route_keys[side], differences[i].shown[side]);
        }
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    buf_byte(&ctl->out, '\n');
}

static void print_table(struct ctl *ctl, const struct difference *differences, size_t n,
                        size_t alerts)
{
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, /*columns=*/3);
    ctl_table_cell(&table, STR("Alert"));
    ctl_table_cell(&table, STR("Current"));
    ctl_table_cell(&table, STR("New"));

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&table, differences[i].text);
        ctl_table_cell(&table, differences[i].shown[RUNNING]);
        ctl_table_cell(&table, differences[i].shown[PROPOSED]);
    }

    if (n)
        ctl_table_write(&table, &ctl->out);
    buf_printf(&ctl->out, "%zu of %zu alerts would be routed differently.\n", n, alerts);
}

/* Fetches all alerts, prints those that are routed differently, and counts them in *different. */
static bool diff(struct ctl *ctl, struct side sides[SIDES], size_t *different)
{
    struct str body;
    struct shown_alert *alerts;
    size_t n;
    if (!ctl_api_ok(ctl, "GET",
                    STR("/alerts?active=true&inhibited=true&silenced=true&unprocessed=true"),
                    /*body=*/STR_EMPTY, "/alerts", "getAlerts", &body) ||
        !alerts_read(ctl, body, &alerts, &n))
        return false;

    struct difference *differences = arena_alloc_array(ctl->arena, n, sizeof *differences);
    *different = 0;
    for (size_t i = 0; i < n; i++)
        if (compare(ctl, sides, &alerts[i], &differences[*different]))
            ++*different;

    if (str_eq(ctl->flags.output, STR("json")))
        print_json(ctl, differences, *different);
    else
        print_table(ctl, differences, *different, n);
    return true;
}

int ctl_config_diff(struct ctl *ctl)
{
    struct side sides[SIDES] = { { .count = 0 }, { .count = 0 } };
    size_t different = 0;
    bool ok = load_sides(ctl, sides) && open_side(ctl, &sides[PROPOSED]) &&
              open_side(ctl, &sides[RUNNING]) && diff(ctl, sides, &different);

    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        route_tree_release(sides[i].tree);
        config_release(sides[i].config);
    }
    if (!ok)
        return EXIT_ERROR;
    return different ? EXIT_DIFFERS : EXIT_SAME;
}
