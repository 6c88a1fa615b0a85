/* Plans and runs a backtest.
 *
 * A proposed group replaces the loaded groups of the same name, and is evaluated at their timestamps.
 * A rule that both sides share is evaluated once, and its alerts go to both dispatchers.
 *
 * The results of the loaded recording rules are already stored. If the proposed file adds or changes a
 * recording rule, its recording rules are first replayed over the whole range, in order, into an
 * overlay that only the proposed side reads. If one of them reads its own result or that of a later
 * one, the rules from the reader to the writer run together, one timestamp at a time. The alerting
 * rules then run in time order. */
#include "server/backtest/backtest.h"

#include "base/mem.h"
#include "io/os/zones.h"
#include "promql/ast.h"
#include "rules/replay.h"
#include "rules/rule_file.h"
#include "server/alertmanager/compiled_config.h"
#include "server/backtest/overlay.h"
#include "server/backtest/report.h"
#include "server/backtest/simulation.h"
#include "server/services/alert_delivery.h"

#define RULES_MAX       5000
#define EVALUATIONS_MAX 10000000
#define BYTES_MAX       ((size_t)256 << 20)
#define WINDOWS_BYTES   (BYTES_MAX / 8) /* For the fetched results of all rules together. */

#define ON(side) (1u << (side))

struct side {
    struct backtest *backtest;
    enum backtest_side index;
    struct compiled_config *config; /* These two are NULL without a routing configuration. */
    struct simulation *simulation;
};

/* One rule to replay. */
struct task {
    struct backtest *backtest;
    const struct rule_group_spec *group;
    size_t index;   /* Of the rule in the group. */
    unsigned sides; /* ON() bits. */
    bool stepwise;  /* A recording rule that runs in time order with its stepwise neighbours. */
    wall_ms next_ms;
    struct alert_sink sink;
    struct rule_replay *replay;
    struct report_figures *figures[SIDES];
    size_t firing, bytes;
    size_t failures;
    struct str first_error;
};

struct backtest {
    const struct backtest_input *in;
    struct arena arena, scratch;
    struct rule_file file;
    struct overlay overlay;
    struct report report;
    struct side sides[SIDES];
    struct task *tasks;
    size_t tasks_count, tasks_capacity;
    uint64_t evaluations, evaluations_done;
    size_t tasks_bytes;
    struct memory_reservation memory;
};

static const struct rule_spec *rule_of(const struct task *t)
{
    return &t->group->rules[t->index];
}

/* ---- Routing ---- */

/* Returns the proposed configuration with one reference, or NULL with err set. It is first loaded
 * without a file system, because a request must not make the server read files of its choice. */
static struct config *load_routing(const struct backtest_input *in, struct err *err)
{
    struct config_options options = { .matcher_mode = features_matcher_mode(&in->process->features),
                                      .local_zone = zones_get(STR("Local")) };
    struct config *c;
    if (!config_load(in->routing, &options, &c, NULL, err))
        return NULL;
    const bool has_route = c->route != NULL, names_files = c->prometheus.scrape_config_files.n > 0;
    config_release(c);

    options.fs = in->process->fs; /* For the time zones. */
    if (!has_route)
        err_set(err, ERR_INVALID, "a route is required");
    else if (names_files)
        err_set(err, ERR_INVALID, "scrape_config_files is not allowed in a backtest");
    else if (config_load(in->routing, &options, &c, NULL, err))
        return c;
    return NULL;
}

static void on_notified(void *arg, wall_ms at_ms, const struct notify_attempt *attempt)
{
    const struct side *side = arg;
    report_notification(&side->backtest->report, side->index, at_ms, attempt);
}

static bool start_side(struct backtest *b, enum backtest_side index, struct err *err)
{
    const struct backtest_input *in = b->in;
    const bool is_proposed = index == SIDE_PROPOSED && in->routing.n > 0;
    struct side *side = &b->sides[index];
    *side = (struct side){ .backtest = b, .index = index };
    if (!is_proposed && !in->process->load_alerting_config)
        return true;

    struct config *config = NULL;
    if (is_proposed)
        config = load_routing(in, err);
    else if (!in->process->load_alerting_config(in->process, &config, err))
        return false;

    const struct compiled_config_options options = { .routing_only = true };
    if (!config || !(side->config = compiled_config_new(config, &options, err)))
        return err_wrap(err, "config");

    for (size_t i = 0; i < side->config->receivers.n; i++)
        (void)report_figures(&b->report, &b->report.receivers, side->config->receivers.v[i].name,
                             index);
    side->simulation = simulation_new(&(struct simulation_options){
        .config = &side->config->dispatch,
        .start_ms = in->start_ms,
        .retention_ms = in->process->options->data_retention_ns / RULE_NS_PER_MS,
        .alerts_bytes_max = BYTES_MAX / 2,
        .stop = in->query.stop,
        .notified = on_notified,
        .arg = side });
    return true;
}

/* Relabels the alerts of a rule and passes them to the dispatchers of its sides. */
static void on_alerts(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct task *t = arg;
    struct backtest *b = t->backtest;
    struct alert_spec *kept = arena_alloc_array(&b->scratch, n, sizeof *kept);
    n = alert_delivery_relabel(&b->in->process->options->query_replica_labels, b->in->config,
                               &b->scratch, alerts, n, kept);

    for (size_t i = 0; i < n; i++)
        for (size_t side = 0; side < SIDES; side++)
            if (t->sides & ON(side) && b->sides[side].simulation)
                simulation_add(b->sides[side].simulation, &kept[i]);
    arena_reset(&b->scratch);
}

/* ---- Planning ---- */

static bool parse_rules(struct backtest *b, struct err *err)
{
    const struct str validation = b->in->config->global.prometheus.scrape.validation;
    const struct rule_file_options options = { .names = str_eq(validation, STR("legacy"))
                                                            ? NAMES_LEGACY
                                                            : NAMES_UTF8,
                                               .features = b->in->query.features };
    if (!rule_file_parse(&b->file, b->in->rules, &options))
        return err_set(err, ERR_INVALID, "rules: %.*s", STR_ARG(b->file.errors[0]));
    return b->in->rules.n == 0 || b->file.groups_count > 0 ||
           err_set(err, ERR_INVALID, "rules: the file has no groups");
}

/* Returns true if one of the loaded groups has this recording rule. */
static bool is_recorded(struct backtest *b, const struct rule_spec *rule,
                        const struct rule_group_spec *loaded, size_t loaded_count)
{
    struct buf text = { 0 };
    struct promql_expr *expr = promql_parse(rule->expr, b->in->query.features, &(struct err){ 0 });
    if (expr)
        promql_print(&text, promql_root(expr));
    promql_expr_free(expr);

    bool found = false;
    for (size_t i = 0; i < loaded_count; i++) {
        for (size_t k = 0; k < loaded[i].rules_count; k++) {
            const struct rule_spec *other = &loaded[i].rules[k];
            found |= !other->is_alert && str_eq(other->name, rule->name) &&
                     str_eq(other->expr, buf_view(&text)) && labels_eq(other->labels, rule->labels);
        }
    }
    buf_deinit(&text);
    return found;
}

enum rule_kind { ALERTING_RULES, RECORDING_RULES };

static void add_tasks(struct backtest *b, const struct rule_group_spec *group, enum rule_kind kind,
                      unsigned sides)
{
    wall_ms first_ms = rule_tick_before(group, b->in->start_ms * RULE_NS_PER_MS) / RULE_NS_PER_MS;
    if (first_ms < b->in->start_ms)
        first_ms += group->interval_ms;

    for (size_t i = 0; i < group->rules_count; i++) {
        if (group->rules[i].is_alert != (kind == ALERTING_RULES))
            continue;
        MEM_RESERVE(b->tasks, b->tasks_capacity, b->tasks_count + 1);
        b->tasks[b->tasks_count++] = (struct task){
            .backtest = b, .group = group, .index = i, .sides = sides, .next_ms = first_ms
        };
        if (first_ms <= b->in->end_ms)
            b->evaluations += (uint64_t)((b->in->end_ms - first_ms) / group->interval_ms) + 1;
    }
}

/* Lists the rules to replay. The recording rules come first. */
static void plan_tasks(struct backtest *b)
{
    const struct backtest_input *in = b->in;
    const size_t loaded_count = in->loaded ? in->loaded->n : 0, count = b->file.groups_count;
    struct rule_group_spec *loaded = arena_alloc_array(&b->arena, loaded_count, sizeof *loaded),
                           *proposed = arena_alloc_array(&b->arena, count, sizeof *proposed);
    bool *replaced = arena_alloc_array(&b->arena, loaded_count, sizeof *replaced);
    for (size_t i = 0; i < loaded_count; i++)
        loaded[i] = rule_group_spec_of(in->loaded->v[i], &b->arena);

    bool records = false;
    for (size_t i = 0; i < count; i++) {
        struct rule_group_spec *g = &proposed[i];
        *g = rule_file_spec(&b->file, i, STR("backtest"),
                            in->config->global.prometheus.evaluation_interval_ms, &b->arena);
        g->features = in->query.features;
        g->seed = in->process->seed;
        g->of_api = true; /* This limits the work of its templates. */
        for (size_t k = 0; k < loaded_count; k++) {
            if (str_eq(loaded[k].name, g->name)) {
                replaced[k] = true;
                g->file = loaded[k].file;
            }
        }
        for (size_t k = 0; k < g->rules_count && !records; k++)
            records = !g->rules[k].is_alert && !is_recorded(b, &g->rules[k], loaded, loaded_count);
    }

    for (size_t i = 0; records && i < count; i++)
        add_tasks(b, &proposed[i], RECORDING_RULES, ON(SIDE_PROPOSED));
    for (size_t i = 0; i < count; i++)
        add_tasks(b, &proposed[i], ALERTING_RULES, ON(SIDE_PROPOSED));

    for (size_t i = 0; i < loaded_count; i++) {
        const bool is_shared = !replaced[i] && (in->all_rules || count == 0);
        if (is_shared && !records) {
            add_tasks(b, &loaded[i], ALERTING_RULES, ON(SIDE_CURRENT) | ON(SIDE_PROPOSED));
            continue;
        }
        if (is_shared || replaced[i])
            add_tasks(b, &loaded[i], ALERTING_RULES, ON(SIDE_CURRENT));
        if (is_shared)
            add_tasks(b, &loaded[i], ALERTING_RULES, ON(SIDE_PROPOSED));
    }
}

/* Returns true if a selector can match series of this metric. */
static bool selects_metric(const struct matchers *ms, struct str name)
{
    for (size_t i = 0; i < ms->n; i++)
        if (str_eq(ms->v[i].name, STR("__name__")) && !matcher_matches_value(&ms->v[i], name))
            return false;
    return true;
}

/* What the selectors of one rule can read. */
struct inputs {
    struct task *reader;
    struct task
        *last_writer; /* The last recording rule from the reader on that it reads, or NULL. */
    bool alerts;
};

static bool find_inputs(void *arg, const struct promql_node *n)
{
    struct inputs *in = arg;
    if (n->kind != NODE_SELECTOR || *in->reader->backtest->in->query.stop)
        return true;

    const struct matchers *ms = &n->u.selector.matchers;
    in->alerts |= selects_metric(ms, STR("ALERTS")) || selects_metric(ms, STR("ALERTS_FOR_STATE"));

    /* The last task is an alerting rule, so the loop ends. */
    for (struct task *t = in->last_writer ? in->last_writer : in->reader; !rule_of(t)->is_alert;
         t++)
        if (selects_metric(ms, rule_of(t)->name))
            in->last_writer = t;
    return true;
}

/* Marks the rules that must run stepwise because of a proposed rule, and warns if it reads ALERTS. */
static void plan_inputs(struct backtest *b, struct task *t)
{
    struct inputs inputs = { .reader = t };
    struct promql_expr *expr =
        promql_parse(rule_of(t)->expr, b->in->query.features, &(struct err){ 0 });
    if (expr)
        promql_walk(promql_root(expr), find_inputs, &inputs);
    promql_expr_free(expr);

    for (struct task *u = t; inputs.last_writer && u <= inputs.last_writer; u++)
        u->stepwise = true;
    if (inputs.alerts)
        report_warning(&b->report,
                       arena_printf(&b->arena,
                                    "The proposed rule %.*s can read ALERTS or ALERTS_FOR_STATE, "
                                    "which hold the stored alerts and not the replayed ones.",
                                    STR_ARG(rule_of(t)->name)));
}

static bool start_task(struct backtest *b, struct task *t, struct err *err)
{
    const struct backtest_input *in = b->in;
    const struct rule_spec *rule = rule_of(t);
    t->sink = (struct alert_sink){ .arg = t, .send = on_alerts };
    struct rule_replay_options options = {
        .env = { .storage = b->overlay.recorded,
                 .sink = &t->sink,
                 .external_url = in->process->external_url,
                 .external_labels = in->config->global.prometheus.external,
                 .query_offset_ms = in->config->global.prometheus.rule_query_offset_ms,
                 .resend_ms = in->process->options->rules_resend_delay_ms,
                 .query = in->query },
        .end_ms = in->end_ms,
        .window_bytes = WINDOWS_BYTES / b->tasks_count,
        .stepwise = t->stepwise
    };
    if (t->sides == ON(SIDE_PROPOSED))
        options.env.query.storage = &b->overlay.view;

    if (!rule->is_alert)
        overlay_hide(&b->overlay, rule->name);
    for (enum backtest_side side = 0; rule->is_alert && side < SIDES; side++)
        if (t->sides & ON(side))
            t->figures[side] = report_figures(&b->report, &b->report.alerts, rule->name, side);

    t->replay = rule_replay_new(t->group, t->index, &options, err);
    return t->replay != NULL;
}

static bool plan(struct backtest *b, struct err *err)
{
    if (!parse_rules(b, err) || !start_side(b, SIDE_CURRENT, err) ||
        !start_side(b, SIDE_PROPOSED, err))
        return false;

    plan_tasks(b);
    if (b->report.receivers.first == NULL)
        report_warning(&b->report, STR("No notifications were simulated, because the server has no "
                                       "route and none was proposed."));
    if (b->tasks_count == 0 || !rule_of(&b->tasks[b->tasks_count - 1])->is_alert)
        return err_set(err, ERR_INVALID, "rules: there is no alerting rule to replay");
    if (b->tasks_count > RULES_MAX || b->evaluations > EVALUATIONS_MAX)
        return err_set(err, ERR_LIMIT,
                       "%zu rules with %llu evaluations exceed the limit of %d rules and %d "
                       "evaluations; use a shorter range or fewer rules",
                       b->tasks_count, (unsigned long long)b->evaluations, RULES_MAX,
                       EVALUATIONS_MAX);

    for (size_t i = 0; i < b->tasks_count; i++)
        if (b->tasks[i].sides == ON(SIDE_PROPOSED))
            plan_inputs(b, &b->tasks[i]);
    for (size_t i = 0; i < b->tasks_count; i++)
        if (!start_task(b, &b->tasks[i], err))
            return false;
    return true;
}

/* ---- Running ---- */

static bool check_limits(struct backtest *b, struct err *err)
{
    if (*b->in->query.stop)
        return err_set(err, ERR_CANCELLED, "the backtest was stopped");

    size_t bytes = b->tasks_bytes + report_bytes(&b->report);
    for (size_t side = 0; side < SIDES; side++)
        bytes += b->sides[side].simulation ? simulation_bytes(b->sides[side].simulation) : 0;
    if (bytes > BYTES_MAX)
        return err_set(err, ERR_LIMIT,
                       "the backtest needs more than %zu MiB of memory; use a shorter range or "
                       "rules that return fewer series",
                       BYTES_MAX >> 20);
    return memory_reserve(&b->memory, bytes) || memory_reject(&b->memory, "the backtest", err);
}

/* Runs the next evaluation of a task. */
static bool evaluate(struct backtest *b, struct task *t, struct err *err)
{
    const wall_ms at_ms = t->next_ms;
    const struct rule_replay_status status = rule_replay_evaluate(t->replay, at_ms);
    t->next_ms += t->group->interval_ms;
    if (status.error.n && t->failures++ == 0)
        t->first_error = arena_str(&b->arena, status.error);

    for (size_t side = 0; side < SIDES; side++) {
        struct report_figures *f = t->figures[side];
        if (!f)
            continue;
        f->count += status.started;
        f->firing = f->firing - t->firing + status.firing;
        if (status.firing)
            report_firing(&b->report, f, at_ms, t->next_ms);
    }
    t->firing = status.firing;

    b->tasks_bytes = b->tasks_bytes - t->bytes + status.bytes;
    t->bytes = status.bytes;
    *b->in->progress = (double)++b->evaluations_done / (double)b->evaluations;
    return check_limits(b, err);
}

static bool advance_sides(struct backtest *b, wall_ms at_ms, struct err *err)
{
    for (size_t side = 0; side < SIDES; side++)
        if (b->sides[side].simulation && !simulation_advance(b->sides[side].simulation, at_ms, err))
            return false;
    return true;
}

static bool runs_before(const struct task *a, const struct task *b)
{
    return a->next_ms != b->next_ms ? a->next_ms < b->next_ms : a < b;
}

/* Moves heap[at] down to its place in a binary min-heap. */
static void sift_down(struct task **heap, size_t count, size_t at)
{
    struct task *moved = heap[at];
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && runs_before(heap[child + 1], heap[child]);
        if (!runs_before(heap[child], moved))
            break;
        heap[at] = heap[child];
    }
    heap[at] = moved;
}

/* Runs `count` tasks of one kind over the whole range, in time order. */
static bool run_together(struct backtest *b, struct task *t, size_t count, struct err *err)
{
    struct task **heap = arena_alloc_array(&b->arena, count, sizeof(struct task *));
    for (size_t i = count; i-- > 0;) {
        heap[i] = &t[i];
        sift_down(heap, count, i);
    }

    for (; heap[0]->next_ms <= b->in->end_ms; sift_down(heap, count, 0)) {
        if (rule_of(t)->is_alert && !advance_sides(b, heap[0]->next_ms, err))
            return false;
        if (!evaluate(b, heap[0], err))
            return false;
    }
    return true;
}

static bool run_tasks(struct backtest *b, struct err *err)
{
    struct task *t = b->tasks;
    while (!rule_of(t)->is_alert) {
        size_t count = 1;
        while (t->stepwise && t[count].stepwise)
            count++;
        if (!run_together(b, t, count, err))
            return false;
        t += count;
    }

    return run_together(b, t, b->tasks_count - (size_t)(t - b->tasks), err) &&
           advance_sides(b, b->in->end_ms + 1, err) && check_limits(b, err);
}

static void add_warnings(struct backtest *b)
{
    int64_t oldest_ms;
    if (!storage_start_time(b->in->query.storage, &oldest_ms) || oldest_ms > b->in->start_ms)
        report_warning(&b->report, STR("The range starts before the oldest stored sample."));

    for (const struct task *t = b->tasks; t < b->tasks + b->tasks_count; t++)
        if (t->failures)
            report_warning(
                &b->report,
                arena_printf(&b->arena,
                             "%zu evaluations of the %s rule %.*s failed. The first error is: %.*s",
                             t->failures, t->sides == ON(SIDE_PROPOSED) ? "proposed" : "current",
                             STR_ARG(rule_of(t)->name), STR_ARG(t->first_error)));
}

bool backtest_run(const struct backtest_input *in, struct buf *out, struct err *err)
{
    struct backtest b = { .in = in,
                          .memory = { .policy = in->query.memory, .class = MEMORY_QUERIES } };
    arena_init(&b.arena, ARENA_NO_LIMIT);
    arena_init(&b.scratch, ARENA_NO_LIMIT);
    overlay_init(&b.overlay, in->query.storage);
    report_init(&b.report, in->start_ms, in->end_ms);

    const bool ok = plan(&b, err) && run_tasks(&b, err);
    if (ok) {
        add_warnings(&b);
        report_write(&b.report, out);
    }

    for (size_t i = 0; i < b.tasks_count; i++)
        rule_replay_free(b.tasks[i].replay);
    for (size_t side = 0; side < SIDES; side++) {
        simulation_free(b.sides[side].simulation);
        compiled_config_release(b.sides[side].config);
    }
    memory_release(&b.memory, 0);
    mem_free(b.tasks);
    report_deinit(&b.report);
    overlay_deinit(&b.overlay);
    rule_file_deinit(&b.file);
    arena_deinit(&b.scratch);
    arena_deinit(&b.arena);
    return ok;
}
