/* Plays a story on the replicas of the cluster simulator, whose clocks, disks and network it uses.
 * This file takes the place of that simulator's senders, users and receivers. Each replica has a
 * storage into which it scrapes, and evaluates the real rules on it. */
#include "story.h"

#include "base/minmax.h"
#include "dispatch/forecast.h"
#include "lib/alert_fixture.h"
#include "model/gotime.h"
#include "model/storage/memory.h"
#include "rules/rules.h"
#include "silence/ack.h"
#include "silence/override.h"
#include "sim/replica_sim/sim.h"

static constexpr int64_t MINUTE_MS = 60000;

/* For this long after a start, a failed scrape does not end the series of the previous process. */
static constexpr int64_t DOUBT_MS = 2 * MINUTE_MS;

struct server {
    struct node *node;
    struct storage *storage;
    struct rule_group *rules;
    int64_t started_ms;
    bool is_live[SUBJECTS];     /* The series has no staleness marker yet. */
    bool was_scraped[SUBJECTS]; /* This process has stored a sample of it. */
};

struct play {
    struct sim sim;
    struct story *story;
    struct server servers[NODES_MAX];
    size_t restarts;
};

static struct play *play_of(struct sim *sim)
{
    return container_of(sim, struct play, sim);
}

static int minute_of(const struct sim *sim)
{
    return (int)(sim->now_ms / MINUTE_MS);
}

static struct wire_time wall_of(const struct sim *sim)
{
    return wire_time_from_ms(EPOCH_MS + sim->now_ms);
}

/* Returns the next period from *minute on in which a fact holds, or false if there is none. */
static bool next_period(const struct story *story, enum fact fact, int *minute, int *end)
{
    while (*minute < story->minutes && !story_has(story, *minute, fact))
        ++*minute;
    for (*end = *minute; *end < story->minutes && story_has(story, *end, fact);)
        ++*end;
    return *end > *minute;
}

#define INTEGRATIONS                                                                               \
    "webhook_configs: [{url: 'http://x/'}, {url: 'http://x/', mute_action: ignore}]"

static struct dispatch_config compile_config(const struct story *story, bool is_rerouted)
{
    static_assert(STEP_AFTER == 10);
    struct buf yaml = {}, team = {};
    if (story->setting.has_rotation) {
        buf_printf(&team, "rotation: {receivers: [first, second], every: %dm, start: '", SHIFT);
        go_time_format(&team, STR("2006-01-02 15:04'}"),
                       &(struct go_time){ .t = wire_time_from_ms(EPOCH_MS) });
    } else {
        buf_c(&team, INTEGRATIONS);
    }
    buf_printf(&yaml,
               "route:\n"
               "  receiver: team\n"
               "  group_by: [alertname]\n"
               "  escalation: [%s]\n"
               "  routes:\n"
               "  - {matchers: [alertname=Outage], receiver: none}\n"
               "%s"
               "  - {mute_time_intervals: [night], continue: true}\n"
               "%s"
               "inhibit_rules:\n"
               "- {source_matchers: [alertname=Outage], target_matchers: [instance=a]}\n"
               "receivers:\n"
               "- name: none\n"
               "- {name: team, %s}\n"
               "- {name: first, " INTEGRATIONS "}\n"
               "- {name: second, " INTEGRATIONS "}\n"
               "- {name: secondary, " INTEGRATIONS "}\n"
               "- {name: other, " INTEGRATIONS "}\n"
               "time_intervals:\n"
               "- name: night\n"
               "  time_intervals:\n"
               "  - years: ['1970']\n",
               story->setting.has_step ? "{after: 10m, receiver: secondary}" : "",
               is_rerouted ? "  - {matchers: [instance=a], receiver: other, escalation: []}\n" : "",
               story->setting.has_night_route ? "  - {active_time_intervals: [night]}\n" : "",
               team.p);
    buf_deinit(&team);

    /* The run starts at 08:00. */
    for (int start = 0, end; next_period(story, IN_INTERVAL, &start, &end); start = end)
        buf_printf(&yaml, "  - times: [{start_time: '%02d:%02d', end_time: '%02d:%02d'}]\n",
                   8 + start / 60, start % 60, 8 + end / 60, end % 60);
    buf_byte(&yaml, 0);
    struct dispatch_config config = alert_fixture_read(yaml.p);
    config.hash = config.delivery_hash = 1 + is_rerouted;
    buf_deinit(&yaml);
    return config;
}

/* ---- Requests. They live in the arena of the run. ---- */

static void submit(struct node *node, struct engine_request request)
{
    struct arena *arena = &node->sim->arena;
    struct engine_request *copy = ARENA_NEW(arena, struct engine_request);
    *copy = request;
    if (request.silence) {
        copy->id_out = arena_alloc(arena, SILENCE_ID_TEXT);
        copy->err = ARENA_NEW(arena, struct err);
    }
    node_step(node, &(struct replica_event){ .kind = REPLICA_REQUEST, .request = copy });
}

void driver_on_response([[maybe_unused]] struct node *node,
                        [[maybe_unused]] struct engine_request *request)
{
}

void driver_on_alert([[maybe_unused]] struct sim *sim, [[maybe_unused]] const struct alert *alert)
{
}

void driver_collect_outcomes([[maybe_unused]] struct node *node)
{
}

/* Creates the silences for a fact in advance, so that no server has to be up when one begins. */
static void create_silences(struct play *play, enum fact fact, const struct matchers *set)
{
    for (int start = 0, end; next_period(play->story, fact, &start, &end); start = end) {
        struct silence_spec *spec = ARENA_NEW(&play->sim.arena, struct silence_spec);
        *spec = (struct silence_spec){ .id = STR_EMPTY,
                                       .sets = set,
                                       .sets_count = 1,
                                       .starts_at = wire_time_from_ms(EPOCH_MS + start * MINUTE_MS),
                                       .ends_at = wire_time_from_ms(EPOCH_MS + end * MINUTE_MS),
                                       .created_by = STR("user"),
                                       .comment = STR("maintenance") };
        submit(play->sim.nodes,
               (struct engine_request){ .kind = ENGINE_SET_SILENCE, .silence = spec });
    }
}

/* Acknowledges the alerts that a replica lists as firing, until the end of a minute. */
static void acknowledge(struct node *node, int end)
{
    struct sim *sim = node->sim;
    const struct alert_store *alerts = alert_engine_alerts(replica_engine(node->replica));
    fingerprint fps[SUBJECTS];
    wall_ms starts[SUBJECTS];
    size_t count = 0;
    const struct alert_slot *slot;
    for (uint32_t cursor = 0; (slot = alert_store_next(alerts, &cursor)) != nullptr;) {
        if (alert_slot_state(slot, wall_of(sim)) != ALERT_FIRING ||
            !str_eq(alert_label_value(slot->value, STR("alertname")), STR("Broken")))
            continue;
        starts[count] = max_i64(slot->began_at, wire_time_to_ms(slot->value->starts_at));
        fps[count++] = slot->fp;
    }
    if (count == 0)
        return;

    struct silence_spec *spec = ARENA_NEW(&sim->arena, struct silence_spec);
    *spec =
        ack_encode(&sim->arena,
                   &(struct ack_spec){ .alerts = fps,
                                       .starts = starts,
                                       .alerts_count = count,
                                       .created_at = wall_of(sim),
                                       .expires_at = wire_time_from_ms(EPOCH_MS + end * MINUTE_MS),
                                       .created_by = STR("user"),
                                       .comment = STR("investigating") });
    TRACE(sim, node, "USER acknowledges %zu alerts", count);
    submit(node, (struct engine_request){ .kind = ENGINE_SET_SILENCE, .silence = spec });
}

/* Returns the second in which a replica expects the next page for any alert, or 0. */
static int forecast(struct node *node)
{
    struct alert_engine *engine = replica_engine(node->replica);
    fingerprint fps[SUBJECTS];
    struct dispatch_forecast asked = { .alerts = fps };
    const struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(alert_engine_alerts(engine), &i)) != nullptr;)
        fps[asked.alerts_count++] = slot->fp;
    dispatch_forecast(alert_engine_dispatch(engine), wall_of(node->sim), &asked, 1);
    const int second = asked.next_at ? (int)((asked.next_at - EPOCH_MS) / 1000) : 0;
    TRACE(node->sim, node, "expects a page at %d s", second);
    return second;
}

static void post_b(struct node *node)
{
    static const struct label labels[] = { { STR_INIT("alertname"), STR_INIT("Broken") },
                                           { STR_INIT("instance"), STR_INIT("b") } };
    const struct wire_time now = wall_of(node->sim);
    const struct alert_spec spec = { .labels = { labels, ARRAY_LEN(labels) },
                                     .generator_url = STR_EMPTY,
                                     .starts_at = now,
                                     .ends_at = wire_time_add_ms(now, RESOLVE_TIMEOUT * MINUTE_MS),
                                     .updated_at = now,
                                     .timeout = true };
    submit(node,
           (struct engine_request){ .kind = ENGINE_PUT_ALERTS, .specs = &spec, .specs_count = 1 });
}

/* ---- Scrapes and rules ---- */

static void store(struct server *server, const char *name, const char *instance, const char *job,
                  double value)
{
    struct err err = {};
    const struct label labels[] = { { STR("__name__"), str_c(name) },
                                    { STR("instance"), str_c(instance) },
                                    { STR("job"), str_c(job) } };
    const struct memory_sample sample = { .t = EPOCH_MS + server->node->sim->now_ms, .v = value };
    const bool ok =
        memory_storage_load(server->storage, (struct labels){ labels, 3 }, &sample, &err);
    ASSERT(ok);
}

/* Returns the gauge of a subject. For a range, it is a counter of the minutes in which that is 1. */
static double value_of(const struct story *story, int minute, enum subject subject)
{
    if (subject == B && story->setting.b_is_posted)
        return 0;
    double value = 0;
    const bool is_counter = story->setting.has_range && subject != INHIBITOR;
    for (int counted = is_counter ? 0 : minute; counted <= minute; counted++)
        value += story_has(story, counted, (enum fact)subject);
    return value;
}

/* Another exporter of A's host is always down. */
static void scrape(struct server *server, const struct story *story)
{
    const struct sim *sim = server->node->sim;
    const int minute = minute_of(sim);
    store(server, "up", "a", "mysql", 0);
    store(server, "up", "a", "node", !story_scrape_fails(story, minute, A));
    store(server, "up", "b", "node", !story_scrape_fails(story, minute, B));

    for (enum subject subject = A; subject < SUBJECTS; subject++) {
        const char *name = subject == INHIBITOR ? "outage" : "broken";
        const char *instance = subject == A ? "a" : "b";
        if (!story_scrape_fails(story, minute, subject)) {
            store(server, name, instance, "node", value_of(story, minute, subject));
            server->is_live[subject] = server->was_scraped[subject] = true;
        } else if (server->is_live[subject] &&
                   (server->was_scraped[subject] || sim->now_ms > server->started_ms + DOUBT_MS)) {
            store(server, name, instance, "node", stale_nan());
            server->is_live[subject] = false;
        }
    }
}

static void publish(struct server *server, const struct alert_spec *alerts, size_t n,
                    struct alert_publication publication)
{
    struct sim *sim = server->node->sim;
    struct alert_spec specs[SUBJECTS];
    ASSERT(n <= SUBJECTS);
    for (size_t i = 0; i < n; i++) {
        specs[i] = alerts[i];
        specs[i].updated_at = wall_of(sim);
        specs[i].group = publication.group;
        TRACE(sim, server->node, "rule: %.*s on %.*s is %s%s",
              STR_ARG(labels_get(alerts[i].labels, STR("alertname"))),
              STR_ARG(labels_get(alerts[i].labels, STR("instance"))),
              !alerts[i].active   ? "resolved"
              : alerts[i].pending ? "pending"
                                  : "firing",
              alerts[i].grace_ms ? ", and held" : "");
    }
    publication.run = server->node->process;
    publication.fresh = sim->now_ms > server->started_ms + 2 * MINUTE_MS;
    submit(server->node, (struct engine_request){ .kind = ENGINE_PUT_ALERTS,
                                                  .specs = specs,
                                                  .specs_count = n,
                                                  .publication = &publication });
}

static const uint64_t RULE_GROUP = 11;

static void on_publish(void *server, const struct alert_spec *alerts, size_t n)
{
    publish(server, alerts, n, (struct alert_publication){ .group = RULE_GROUP });
}

static void on_send([[maybe_unused]] void *server, [[maybe_unused]] const struct alert_spec *alerts,
                    [[maybe_unused]] size_t n)
{
}

static void evaluate(struct server *server)
{
    const struct sim *sim = server->node->sim;
    const struct alert_sink sink = { .arg = server, .send = on_send, .publish = on_publish };
    const struct rule_env env = { .storage = server->storage,
                                  .local_storage = server->storage,
                                  .sink = &sink,
                                  .resend_ms = MINUTE_MS,
                                  .outage_tolerance_ms = 60 * MINUTE_MS,
                                  .grace_ms = 10 * MINUTE_MS,
                                  .short_restart_ms = 5 * MINUTE_MS,
                                  .started_at = EPOCH_MS + server->started_ms,
                                  .missing_data_grace_ms = GRACE * MINUTE_MS };
    if (sim->now_ms < server->started_ms + MINUTE_MS)
        publish(server, nullptr, 0,
                (struct alert_publication){ .configured = &RULE_GROUP, .configured_count = 1 });

    const rule_time now = (EPOCH_MS + sim->now_ms) * RULE_NS_PER_MS;
    rule_group_evaluate(server->rules, &env, &(struct rule_tick){ .at = now, .now = now });
    publish(server, nullptr, 0,
            (struct alert_publication){ .group = RULE_GROUP, .complete = true });
}

/* node_start() calls this for each new process. */
void senders_restart(struct sim *sim, size_t evaluator)
{
    struct server *server = &play_of(sim)->servers[evaluator - PROMETHEUS_SERVERS];
    const bool has_range = play_of(sim)->story->setting.has_range;
    const struct rule_spec rules[] = {
        { .is_alert = true, .name = STR("Outage"), .expr = STR("max by (job) (outage) == 1") },
        { .is_alert = true,
          .name = STR("Broken"),
          .expr = has_range ? STR("max by (instance) (increase(broken[2m])) > 0")
                            : STR("max by (instance) (broken) == 1"),
          .for_ms = FOR * MINUTE_MS },
    };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = rules,
                                          .rules_count = ARRAY_LEN(rules),
                                          .interval_ms = MINUTE_MS,
                                          .restores = true };
    struct err err = {};
    rule_group_release(server->rules);
    server->rules = rule_group_new(&spec, &err);
    ASSERT(server->rules);
    server->started_ms = sim->now_ms;
    memset(server->was_scraped, 0, sizeof server->was_scraped);
}

/* ---- Receivers. They respond at once. ---- */

static void respond(struct sim *sim, struct event *event)
{
    const struct notify_result result = { .attempt = event->attempt_id,
                                          .outcome = event->gives_up ? SEND_RETRY : SEND_DONE,
                                          .error = event->gives_up ? STR("timeout") : STR_EMPTY };
    (void)sim;
    node_step(event->node, &(struct replica_event){ .kind = REPLICA_RESULT, .result = &result });
}

static enum person person_of(struct str receiver)
{
    static const char *const names[PERSONS] = { "first", "second", "secondary", "other" };
    enum person person = OTHER;
    while (person > FIRST && !str_eq(receiver, str_c(names[person])))
        person--;
    return person;
}

static void receive(struct node *node, const struct notify_attempt *attempt)
{
    struct sim *sim = node->sim;
    struct story *story = play_of(sim)->story;
    const bool fails = story_has(story, minute_of(sim), RECEIVERS_FAIL);
    struct story_message message = { .second = (int)(sim->now_ms / 1000),
                                     .person = person_of(attempt->receiver->name),
                                     .to = attempt->integration->idx == 0 ? PAGER : CHAT,
                                     .has_arrived = !fails || story->setting.failures_arrive,
                                     .is_confirmed = !fails };
    for (size_t i = 0; i < attempt->notification->alerts_count; i++) {
        const struct notification_alert *alert = &attempt->notification->alerts[i];
        const bool is_a = str_eq(alert_label_value(alert->alert, STR("instance")), STR("a"));
        *(alert->resolved ? &message.resolved : &message.firing) |= 1u << (is_a ? A : B);
    }

    static const char *const sets[] = { "none", "A", "B", "A and B" };
    TRACE(sim, node, "NOTIFIES the %s of %.*s: firing %s, resolved %s, as of %lld s%s",
          message.to == PAGER ? "pager" : "chat", STR_ARG(attempt->receiver->name),
          sets[message.firing], sets[message.resolved],
          (long long)(attempt->notification->now.s - EPOCH_MS / 1000), fails ? ": it fails" : "");
    ASSERT(story->messages_count < MESSAGES_MAX);
    story->messages[story->messages_count++] = message;
    sim_schedule(sim, 20,
                 (struct event){
                     .run = respond, .node = node, .attempt_id = attempt->id, .gives_up = fails });
}

void driver_perform_notify(struct node *node, const struct notify_effect *effect)
{
    if (effect->kind != NOTIFY_ATTEMPT)
        return;
    if (node->state != NODE_DOWN)
        receive(node, &effect->attempt);
    notification_release(effect->attempt.notification);
    notify_receivers_release(effect->attempt.receivers);
}

void receiver_abandon_attempts([[maybe_unused]] struct node *node)
{
}

/* ---- The course of a story ---- */

static void start_again(struct sim *sim, struct event *event)
{
    (void)sim;
    node_kill(event->machine);
    node_start(event->machine);
}

static void reload([[maybe_unused]] struct sim *sim, struct event *event)
{
    node_reload(event->node);
}

/* Restarts the replicas in turn. A story has at least two minutes between restarts. */
static void restart(struct play *play)
{
    const struct setting *setting = &play->story->setting;
    struct node *node = &play->sim.nodes[play->restarts++ % setting->replicas];
    if (setting->kills)
        node_kill(node);
    else
        node_stop(node);
    sim_schedule(&play->sim, story_downtime_s(play->story) * INT64_C(1000),
                 (struct event){ .run = start_again, .machine = node });
}

static void run_until(struct sim *sim, int minute, int64_t ms)
{
    sim_run(sim, minute * MINUTE_MS + ms - sim->now_ms);
}

static void play_minute(struct play *play, int minute)
{
    struct sim *sim = &play->sim;
    const struct story *story = play->story;
    run_until(sim, minute, ACK_S * INT64_C(1000));
    int start = minute, end;
    if (story_has(story, minute, ACKED) && !story_has(story, minute - 1, ACKED) &&
        next_period(story, ACKED, &start, &end))
        acknowledge(&sim->nodes[(size_t)minute % story->setting.replicas], end);

    FOR_EACH_NODE (sim, node) {
        run_until(sim, minute, SCRAPE_S * INT64_C(1000) * (int64_t)(node->index + 1));
        if (node_is_awake(node))
            scrape(&play->servers[node->index], story);
    }

    run_until(sim, minute, EVALUATION_S * INT64_C(1000));
    FOR_EACH_NODE (sim, node) {
        if (!node_is_awake(node))
            continue;
        evaluate(&play->servers[node->index]);
        if (story->setting.b_is_posted && story_has(story, minute, B_HOLDS))
            post_b(node);
    }

    /* This fault makes a machine load the second configuration. */
    run_until(sim, minute, RESTART_S * INT64_C(1000));
    FOR_EACH_NODE (sim, node)
        node->faults = story_has(story, minute, REROUTED) ? BIT(FAULT_ROLLOUT) : 0;
    if (story_has(story, minute, RESTART))
        restart(play);

    run_until(sim, minute, RELOAD_S * INT64_C(1000) - 1);
    FOR_EACH_NODE (sim, node)
        if (story_has(story, minute, REROUTED) != story_has(story, minute - 1, REROUTED) &&
            node_is_awake(node))
            sim_schedule(sim, 1, (struct event){ .run = reload, .node = node });

    run_until(sim, minute, FORECAST_S * INT64_C(1000));
    if (story->setting.replicas == 1 && node_is_awake(sim->nodes))
        play->story->forecasts[minute] = forecast(sim->nodes);
    run_until(sim, minute, MINUTE_MS - 1);
}

bool story_play(struct story *story, uint64_t seed, bool traces)
{
    struct play *play = MEM_NEW(struct play);
    struct sim *sim = &play->sim;
    play->story = story;
    sim->scenario = (struct scenario){ .seed = seed,
                                       .nodes = story->setting.replicas,
                                       .stable_names = true,
                                       .is_combined = true,
                                       .is_unclustered = story->setting.replicas == 1,
                                       .peer_timeout_ms = 15000,
                                       .maintenance_ms = 15 * MINUTE_MS,
                                       .alerts_gc_ms = 30 * MINUTE_MS,
                                       .network_delay_min_ms = 1,
                                       .network_delay_max_ms = 20 };
    sim->traced = traces;
    sim->traced_period = (struct period){ 0, NEVER };
    for (size_t i = 0; i < ARRAY_LEN(sim->configs); i++)
        sim->configs[i] = compile_config(story, /*is_rerouted=*/i > 0);
    arena_init(&sim->arena, ARENA_NO_LIMIT);
    sim->nodes = arena_alloc_array(&sim->arena, sim->scenario.nodes, sizeof *sim->nodes);
    for (size_t i = 0; i < sim->scenario.nodes; i++) {
        node_init(sim, i);
        play->servers[i] =
            (struct server){ .node = &sim->nodes[i], .storage = memory_storage_new() };
    }

    FOR_EACH_NODE (sim, node)
        node_start(node);
    struct matcher matcher = { .op = MATCH_EQ, .name = STR("instance"), .value = STR("a") };
    const struct matchers silenced = { &matcher, 1 };
    create_silences(play, SILENCED, &silenced);
    create_silences(play, OVERRIDDEN, override_encode(&sim->arena, STR("team"), STR("second")));
    for (int minute = 0; minute < story->minutes && !sim->verdict.failed; minute++)
        play_minute(play, minute);
    const bool ok = !sim->verdict.failed;

    sim->traced = 0;
    FOR_EACH_NODE (sim, node) {
        node_deinit(node);
        rule_group_release(play->servers[node->index].rules);
        memory_storage_free(play->servers[node->index].storage);
    }
    sim_discard_events(sim);
    for (size_t i = 0; i < ARRAY_LEN(sim->configs); i++) {
        route_tree_release(sim->configs[i].routes);
        notify_receivers_release(sim->configs[i].receivers);
    }
    arena_deinit(&sim->arena);
    mem_free(play);
    return ok;
}
