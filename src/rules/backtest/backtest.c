/* Plans and runs a backtest.
 *
 * A proposed group replaces the loaded groups of the same name, and is evaluated at their
 * timestamps. A rule that both sides share is evaluated once, and its alerts go to both
 * dispatchers.
 *
 * Recording rules are replayed first, over the whole range and in order. The loaded ones run only
 * if their results are not stored (unrecorded.h), into an overlay that both sides read. If the
 * proposed file adds or changes a recording rule, its recording rules run into a second overlay,
 * which only the proposed side reads. If a rule reads its own result or that of a later one, the
 * rules from the reader to the writer run together, one timestamp at a time. The alerting rules
 * then run in time order. */
#include "rules/backtest/backtest.h"

#include "base/mem.h"
#include "promql/ast.h"
#include "rules/backtest/overlay.h"
#include "rules/backtest/report.h"
#include "rules/backtest/simulation.h"
#include "rules/backtest/unrecorded.h"
#include "rules/replay.h"

#define RULES_MAX       5000
#define EVALUATIONS_MAX 10000000
#define BYTES_MAX       ((size_t)256 << 20)
#define WINDOWS_BYTES   (BYTES_MAX / 8) /* For the fetched results of all rules together. */

/* The bit of a side in task.sides. */
#define SIDE_BIT(side) (1u << (side))

struct side {
    struct backtest *backtest;
    enum backtest_side index;
    struct simulation *simulation; /* NULL without a routing configuration. */
};

/* One rule to replay. */
struct task {
    struct backtest *backtest;
    const struct rule_group_spec *group;
    size_t index;    /* Of the rule in the group. */
    unsigned sides;  /* SIDE_BIT() bits. */
    bool is_of_file; /* The rule is in the proposed file. */
    bool stepwise;   /* A recording rule that runs in time order with its stepwise neighbours. */
    wall_ms next_ms;
    struct alert_sink sink;
    struct rule_replay *replay;
    struct report_figures *figures[SIDES];
    size_t firing, bytes; /* The firing alerts and the memory after the last evaluation. */
    size_t failures;
    struct str first_error;
};

struct backtest {
    const struct backtest_input *input;
    struct arena arena, scratch;
    struct overlay overlays[SIDES]; /* That of the proposed side lies on top of the other. */
    struct report report;
    struct side sides[SIDES];
    struct task *tasks;
    size_t tasks_count, tasks_capacity;
    uint64_t evaluations, evaluations_done;
    size_t tasks_bytes;
    struct memory_reservation memory;
};

static const struct rule_spec *rule_of(const struct task *task)
{
    return &task->group->rules[task->index];
}

/* ---- Routing ---- */

static void on_notified(void *arg, wall_ms at_ms, const struct notify_attempt *attempt)
{
    const struct side *side = arg;
    report_notification(&side->backtest->report, side->index, at_ms, attempt);
}

/* Creates the dispatcher of one side. A side without routing has none. */
static void start_side(struct backtest *backtest, enum backtest_side index,
                       const struct dispatch_config *routing)
{
    const struct backtest_input *input = backtest->input;
    struct side *side = &backtest->sides[index];
    *side = (struct side){ .backtest = backtest, .index = index };
    if (!routing)
        return;

    for (size_t i = 0; i < routing->receivers->n; i++)
        (void)report_figures(&backtest->report, &backtest->report.receivers,
                             routing->receivers->v[i].name, index);
    side->simulation =
        simulation_new(&(struct simulation_options){ .config = routing,
                                                     .start_ms = input->start_ms,
                                                     .retention_ms = input->retention_ms,
                                                     .alerts_bytes_max = BYTES_MAX / 2,
                                                     .stop = input->query.stop,
                                                     .notified = on_notified,
                                                     .arg = side });
}

/* Relabels the alerts of a rule and passes them to the dispatchers of its sides. */
static void on_alerts(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct task *task = arg;
    struct backtest *backtest = task->backtest;
    struct alert_spec *kept = arena_alloc_array(&backtest->scratch, n, sizeof *kept);
    n = backtest->input->relabel(backtest->input->relabel_arg, &backtest->scratch, alerts, n, kept);

    for (size_t i = 0; i < n; i++)
        for (size_t side = 0; side < SIDES; side++)
            if (task->sides & SIDE_BIT(side) && backtest->sides[side].simulation)
                simulation_add(backtest->sides[side].simulation, &kept[i]);
    arena_reset(&backtest->scratch);
}

/* ---- Planning ---- */

/* Returns true if one of the loaded groups has this recording rule. */
static bool is_recorded(struct backtest *backtest, const struct rule_spec *rule,
                        const struct rule_group_spec *loaded, size_t loaded_count)
{
    struct buf text = { 0 };
    struct promql_expr *expr =
        promql_parse(rule->expr, backtest->input->query.features, &(struct err){ 0 });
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

/* Adds a task for a rule, starting at the group's first evaluation in the range. */
static void add_task(struct backtest *backtest, const struct rule_group_spec *group, size_t index,
                     unsigned sides)
{
    wall_ms first_ms =
        rule_tick_before(group, backtest->input->start_ms * RULE_NS_PER_MS) / RULE_NS_PER_MS;
    if (first_ms < backtest->input->start_ms)
        first_ms += group->interval_ms;

    MEM_RESERVE(backtest->tasks, backtest->tasks_capacity, backtest->tasks_count + 1);
    backtest->tasks[backtest->tasks_count++] = (struct task){
        .backtest = backtest, .group = group, .index = index, .sides = sides, .next_ms = first_ms
    };
    if (first_ms <= backtest->input->end_ms)
        backtest->evaluations +=
            (uint64_t)((backtest->input->end_ms - first_ms) / group->interval_ms) + 1;
}

static void add_tasks(struct backtest *backtest, const struct rule_group_spec *group,
                      enum rule_kind kind, unsigned sides)
{
    for (size_t i = 0; i < group->rules_count; i++)
        if (group->rules[i].is_alert == (kind == ALERTING_RULES))
            add_task(backtest, group, i, sides);
}

/* Puts the loaded recording rules whose results are needed and not stored before all others. */
static bool add_unrecorded_tasks(struct backtest *backtest, const struct rule_group_spec *loaded,
                                 size_t loaded_count, struct err *err)
{
    struct loaded_recording *recordings = nullptr;
    size_t count = 0, capacity = 0;
    for (const struct rule_group_spec *group = loaded; group < loaded + loaded_count; group++) {
        ARENA_RESERVE(&backtest->arena, recordings, capacity, count + group->rules_count);
        for (size_t i = 0; i < group->rules_count; i++)
            if (!group->rules[i].is_alert)
                recordings[count++] = (struct loaded_recording){ .group = group, .index = i };
    }

    /* plan() rejects so many rules. */
    struct task *readers = backtest->tasks;
    const size_t readers_count = backtest->tasks_count;
    if (readers_count == 0 || readers_count > RULES_MAX)
        return true;
    for (size_t i = 0; i < readers_count; i++)
        if (!unrecorded_find(backtest->input, rule_of(&readers[i])->expr, recordings, count, err))
            return false;

    backtest->tasks = nullptr;
    backtest->tasks_count = backtest->tasks_capacity = 0;
    for (size_t i = 0; i < count; i++)
        if (recordings[i].state == RECORDING_REPLAYED)
            add_task(backtest, recordings[i].group, recordings[i].index,
                     SIDE_BIT(SIDE_CURRENT) | SIDE_BIT(SIDE_PROPOSED));
    MEM_RESERVE(backtest->tasks, backtest->tasks_capacity, backtest->tasks_count + readers_count);
    memcpy(backtest->tasks + backtest->tasks_count, readers, readers_count * sizeof *readers);
    backtest->tasks_count += readers_count;
    mem_free(readers);
    return true;
}

/* Lists the rules to replay. The recording rules come first. */
static bool plan_tasks(struct backtest *backtest, struct err *err)
{
    const struct backtest_input *input = backtest->input;
    const size_t loaded_count = input->loaded ? input->loaded->n : 0;
    const size_t proposed_count = input->proposed->groups_count;
    struct rule_group_spec *loaded =
        arena_alloc_array(&backtest->arena, loaded_count, sizeof *loaded);
    struct rule_group_spec *proposed =
        arena_alloc_array(&backtest->arena, proposed_count, sizeof *proposed);
    bool *replaced = arena_alloc_array(&backtest->arena, loaded_count, sizeof *replaced);
    for (size_t i = 0; i < loaded_count; i++)
        loaded[i] = rule_group_spec_of(input->loaded->v[i], &backtest->arena);

    bool has_new_recordings = false;
    for (size_t i = 0; i < proposed_count; i++) {
        struct rule_group_spec *group = &proposed[i];
        *group = rule_file_spec(input->proposed, i, STR("backtest"), input->evaluation_interval_ms,
                                &backtest->arena);
        group->features = input->query.features;
        group->seed = input->seed;
        group->of_api = true; /* This limits the work of its templates. */
        for (size_t k = 0; k < loaded_count; k++) {
            if (str_eq(loaded[k].name, group->name)) {
                replaced[k] = true;

                /* The evaluation times depend on the file name, so this keeps them the same. */
                group->file = loaded[k].file;
            }
        }
        for (size_t k = 0; k < group->rules_count && !has_new_recordings; k++)
            has_new_recordings = !group->rules[k].is_alert &&
                                 !is_recorded(backtest, &group->rules[k], loaded, loaded_count);
    }

    for (size_t i = 0; has_new_recordings && i < proposed_count; i++)
        add_tasks(backtest, &proposed[i], RECORDING_RULES, SIDE_BIT(SIDE_PROPOSED));
    for (size_t i = 0; i < proposed_count; i++)
        add_tasks(backtest, &proposed[i], ALERTING_RULES, SIDE_BIT(SIDE_PROPOSED));
    for (size_t i = 0; i < backtest->tasks_count; i++)
        backtest->tasks[i].is_of_file = true;

    /* With new recording rules the two sides read different data, so a shared rule runs twice. */
    for (size_t i = 0; i < loaded_count; i++) {
        const bool is_shared = !replaced[i] && (input->all_rules || proposed_count == 0);
        if (is_shared && !has_new_recordings) {
            add_tasks(backtest, &loaded[i], ALERTING_RULES,
                      SIDE_BIT(SIDE_CURRENT) | SIDE_BIT(SIDE_PROPOSED));
            continue;
        }
        if (is_shared || replaced[i])
            add_tasks(backtest, &loaded[i], ALERTING_RULES, SIDE_BIT(SIDE_CURRENT));
        if (is_shared)
            add_tasks(backtest, &loaded[i], ALERTING_RULES, SIDE_BIT(SIDE_PROPOSED));
    }
    return add_unrecorded_tasks(backtest, loaded, loaded_count, err);
}

/* What the selectors of one rule can read. */
struct inputs {
    struct task *reader;
    struct task
        *last_writer; /* The last recording rule from the reader on that it reads, or NULL. */
    bool alerts;
};

static bool find_inputs(void *arg, const struct promql_node *node)
{
    struct inputs *inputs = arg;
    if (node->kind != NODE_SELECTOR || *inputs->reader->backtest->input->query.stop)
        return true;

    const struct matchers *matchers = &node->u.selector.matchers;
    inputs->alerts |= backtest_selects_metric(matchers, STR("ALERTS")) ||
                      backtest_selects_metric(matchers, STR("ALERTS_FOR_STATE"));

    /* The last task is an alerting rule, so the loop ends. */
    for (struct task *task = inputs->last_writer ? inputs->last_writer : inputs->reader;
         !rule_of(task)->is_alert; task++)
        if (backtest_selects_metric(matchers, rule_of(task)->name))
            inputs->last_writer = task;
    return true;
}

/* Marks the rules that must run stepwise because of a rule, and warns if a proposed one reads
 * ALERTS. */
static void plan_inputs(struct backtest *backtest, struct task *task)
{
    struct inputs inputs = { .reader = task };
    struct promql_expr *expr =
        promql_parse(rule_of(task)->expr, backtest->input->query.features, &(struct err){ 0 });
    if (expr)
        promql_walk(promql_root(expr), find_inputs, &inputs);
    promql_expr_free(expr);

    for (struct task *dependent = task; inputs.last_writer && dependent <= inputs.last_writer;
         dependent++)
        dependent->stepwise = true;
    if (inputs.alerts && task->sides == SIDE_BIT(SIDE_PROPOSED))
        report_warning(&backtest->report,
                       arena_printf(&backtest->arena,
                                    "The proposed rule %.*s can read ALERTS or ALERTS_FOR_STATE, "
                                    "which hold the stored alerts and not the replayed ones.",
                                    STR_ARG(rule_of(task)->name)));
}

/* Creates the replay of a rule, and the rows of the report that it updates. */
static bool start_task(struct backtest *backtest, struct task *task, struct err *err)
{
    const struct backtest_input *input = backtest->input;
    const struct rule_spec *rule = rule_of(task);
    task->sink = (struct alert_sink){ .arg = task, .send = on_alerts };
    struct overlay *overlay =
        &backtest->overlays[task->sides == SIDE_BIT(SIDE_PROPOSED) ? SIDE_PROPOSED : SIDE_CURRENT];
    struct rule_replay_options options = { .env = { .storage = overlay->recorded,
                                                    .sink = &task->sink,
                                                    .external_url = input->external_url,
                                                    .external_labels = input->external_labels,
                                                    .query_offset_ms = input->query_offset_ms,
                                                    .resend_ms = input->resend_ms,
                                                    .query = input->query },
                                           .end_ms = input->end_ms,
                                           .window_bytes = WINDOWS_BYTES / backtest->tasks_count,
                                           .stepwise = task->stepwise };
    options.env.query.storage = &overlay->view;

    if (!rule->is_alert)
        overlay_hide(overlay, rule->name);
    for (enum backtest_side side = 0; rule->is_alert && side < SIDES; side++)
        if (task->sides & SIDE_BIT(side))
            task->figures[side] =
                report_figures(&backtest->report, &backtest->report.alerts, rule->name, side);

    task->replay = rule_replay_new(task->group, task->index, &options, err);
    return task->replay != NULL;
}

/* Checks the size of the work, and prepares the dispatchers and all tasks. */
static bool plan(struct backtest *backtest, struct err *err)
{
    start_side(backtest, SIDE_CURRENT, backtest->input->current_routing);
    start_side(backtest, SIDE_PROPOSED, backtest->input->proposed_routing);

    if (!plan_tasks(backtest, err))
        return false;
    if (backtest->report.receivers.first == NULL)
        report_warning(&backtest->report,
                       STR("No notifications were simulated, because the server has no "
                           "route and none was proposed."));
    if (backtest->tasks_count == 0 ||
        !rule_of(&backtest->tasks[backtest->tasks_count - 1])->is_alert)
        return err_set(err, ERR_INVALID, "rules: there is no alerting rule to replay");
    if (backtest->tasks_count > RULES_MAX || backtest->evaluations > EVALUATIONS_MAX)
        return err_set(err, ERR_LIMIT,
                       "%zu rules with %llu evaluations exceed the limit of %d rules and %d "
                       "evaluations; use a shorter range or fewer rules",
                       backtest->tasks_count, (unsigned long long)backtest->evaluations, RULES_MAX,
                       EVALUATIONS_MAX);

    for (size_t i = 0; i < backtest->tasks_count; i++)
        if (backtest->tasks[i].sides == SIDE_BIT(SIDE_PROPOSED) ||
            !rule_of(&backtest->tasks[i])->is_alert)
            plan_inputs(backtest, &backtest->tasks[i]);
    for (size_t i = 0; i < backtest->tasks_count; i++)
        if (!start_task(backtest, &backtest->tasks[i], err))
            return false;
    return true;
}

/* ---- Running ---- */

static bool check_limits(struct backtest *backtest, struct err *err)
{
    if (*backtest->input->query.stop)
        return err_set(err, ERR_CANCELLED, "the backtest was stopped");

    size_t bytes = backtest->tasks_bytes + report_bytes(&backtest->report);
    for (size_t side = 0; side < SIDES; side++)
        bytes += backtest->sides[side].simulation
                     ? simulation_bytes(backtest->sides[side].simulation)
                     : 0;
    if (bytes > BYTES_MAX)
        return err_set(err, ERR_LIMIT,
                       "the backtest needs more than %zu MiB of memory; use a shorter range or "
                       "rules that return fewer series",
                       BYTES_MAX >> 20);
    return memory_reserve(&backtest->memory, bytes) ||
           memory_reject(&backtest->memory, "the backtest", err);
}

/* Runs the next evaluation of a task. */
static bool evaluate(struct backtest *backtest, struct task *task, struct err *err)
{
    const wall_ms at_ms = task->next_ms;
    const struct rule_replay_status status = rule_replay_evaluate(task->replay, at_ms);
    task->next_ms += task->group->interval_ms;
    if (status.error.n) {
        if (task->failures == 0)
            task->first_error = arena_str(&backtest->arena, status.error);
        task->failures++;
    }

    for (size_t side = 0; side < SIDES; side++) {
        struct report_figures *figures = task->figures[side];
        if (!figures)
            continue;
        figures->count += status.started;

        /* Rules with the same name share these figures, so replace only this rule's part. */
        figures->firing = figures->firing - task->firing + status.firing;
        if (status.firing)
            report_firing(&backtest->report, figures, at_ms, task->next_ms);
    }
    task->firing = status.firing;

    backtest->tasks_bytes = backtest->tasks_bytes - task->bytes + status.bytes;
    task->bytes = status.bytes;
    backtest->evaluations_done++;
    *backtest->input->progress = (double)backtest->evaluations_done / (double)backtest->evaluations;
    return check_limits(backtest, err);
}

static bool advance_sides(struct backtest *backtest, wall_ms at_ms, struct err *err)
{
    for (size_t side = 0; side < SIDES; side++)
        if (backtest->sides[side].simulation &&
            !simulation_advance(backtest->sides[side].simulation, at_ms, err))
            return false;
    return true;
}

/* Orders tasks by their next evaluation, and then by their position in the array of tasks. */
static bool runs_before(const struct task *a, const struct task *b)
{
    return a->next_ms != b->next_ms ? a->next_ms < b->next_ms : a < b;
}

/* Moves heap[at] down to its place in a binary min-heap. */
static void sift_down(struct task **heap, size_t count, size_t at)
{
    struct task *moved = heap[at];
    while (2 * at + 1 < count) {
        size_t child = 2 * at + 1;
        if (child + 1 < count && runs_before(heap[child + 1], heap[child]))
            child++;
        if (!runs_before(heap[child], moved))
            break;
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = moved;
}

/* Runs `count` tasks of one kind over the whole range, in time order. */
static bool run_together(struct backtest *backtest, struct task *tasks, size_t count,
                         struct err *err)
{
    struct task **heap = arena_alloc_array(&backtest->arena, count, sizeof(struct task *));
    for (size_t i = count; i-- > 0;) {
        heap[i] = &tasks[i];
        sift_down(heap, count, i);
    }

    while (heap[0]->next_ms <= backtest->input->end_ms) {
        if (rule_of(tasks)->is_alert && !advance_sides(backtest, heap[0]->next_ms, err))
            return false;
        if (!evaluate(backtest, heap[0], err))
            return false;
        sift_down(heap, count, 0);
    }
    return true;
}

/* Replays the recording rules in order, each run of stepwise ones together, and then all
 * alerting rules. The last task is an alerting rule, which ends both loops. */
static bool run_tasks(struct backtest *backtest, struct err *err)
{
    struct task *task = backtest->tasks;
    while (!rule_of(task)->is_alert) {
        size_t count = 1;
        while (task->stepwise && task[count].stepwise)
            count++;
        if (!run_together(backtest, task, count, err))
            return false;
        task += count;
    }

    return run_together(backtest, task, backtest->tasks_count - (size_t)(task - backtest->tasks),
                        err) &&
           advance_sides(backtest, backtest->input->end_ms + 1, err) && check_limits(backtest, err);
}

/* Marks the rows of a rule whose selectors matched no series. A rule of the proposed file also gets
 * a warning. Loaded rules get none, because many of them may be for software that is not in use. */
static void mark_empty_selectors(struct backtest *backtest, const struct task *task)
{
    const struct str_list selectors = rule_replay_empty_selectors(task->replay);
    for (size_t i = 0; i < selectors.n; i++)
        for (size_t side = 0; side < SIDES; side++)
            if (task->figures[side])
                report_empty_selector(&backtest->report, task->figures[side], selectors.v[i]);
    if (selectors.n == 0 || !task->is_of_file)
        return;

    struct buf text = { 0 };
    buf_printf(&text, "The proposed rule %.*s selects no series in this range with: ",
               STR_ARG(rule_of(task)->name));
    buf_join(&text, selectors, ", ");
    report_warning(&backtest->report, buf_view(&text));
    buf_deinit(&text);
}

static void add_warnings(struct backtest *backtest)
{
    int64_t oldest_ms;
    if (!storage_start_time(backtest->input->query.storage, &oldest_ms) ||
        oldest_ms > backtest->input->start_ms)
        report_warning(&backtest->report, STR("The range starts before the oldest stored sample."));

    size_t unrecorded_count = 0;
    while (!backtest->tasks[unrecorded_count].is_of_file &&
           !rule_of(&backtest->tasks[unrecorded_count])->is_alert)
        unrecorded_count++;
    if (unrecorded_count > 0)
        report_warning(&backtest->report,
                       arena_printf(&backtest->arena,
                                    "Loaded recording rules that had no stored result at the start "
                                    "and were replayed for both sides: %zu, such as %.*s.",
                                    unrecorded_count, STR_ARG(rule_of(backtest->tasks)->name)));

    for (const struct task *task = backtest->tasks; task < backtest->tasks + backtest->tasks_count;
         task++)
        if (task->failures)
            report_warning(
                &backtest->report,
                arena_printf(&backtest->arena,
                             "%zu evaluations of the %s rule %.*s failed. The first error is: %.*s",
                             task->failures,
                             task->sides == SIDE_BIT(SIDE_PROPOSED) ? "proposed" : "current",
                             STR_ARG(rule_of(task)->name), STR_ARG(task->first_error)));
}

bool backtest_run(const struct backtest_input *input, struct buf *out, struct err *err)
{
    struct backtest backtest = {
        .input = input, .memory = { .policy = input->query.memory, .class = MEMORY_QUERIES }
    };
    arena_init(&backtest.arena, ARENA_NO_LIMIT);
    arena_init(&backtest.scratch, ARENA_NO_LIMIT);
    overlay_init(&backtest.overlays[SIDE_CURRENT], input->query.storage);
    overlay_init(&backtest.overlays[SIDE_PROPOSED], &backtest.overlays[SIDE_CURRENT].view);
    report_init(&backtest.report, input->start_ms, input->end_ms);

    const bool ok = plan(&backtest, err) && run_tasks(&backtest, err);
    if (ok) {
        add_warnings(&backtest);
        for (size_t i = 0; i < backtest.tasks_count; i++)
            mark_empty_selectors(&backtest, &backtest.tasks[i]);
        report_write(&backtest.report, out);
    }

    for (size_t i = 0; i < backtest.tasks_count; i++)
        rule_replay_free(backtest.tasks[i].replay);
    for (size_t side = 0; side < SIDES; side++)
        simulation_free(backtest.sides[side].simulation);
    memory_release(&backtest.memory, 0);
    mem_free(backtest.tasks);
    report_deinit(&backtest.report);
    overlay_deinit(&backtest.overlays[SIDE_PROPOSED]);
    overlay_deinit(&backtest.overlays[SIDE_CURRENT]);
    arena_deinit(&backtest.scratch);
    arena_deinit(&backtest.arena);
    return ok;
}
