/* Runs the /api/v2 scenarios against a real dispatcher and silence store. Scenario steps supply the
 * history, the notification log and the status of other replicas. Times count from the start of the
 * fixture. <A> is the fingerprint of the alert whose label n is A. */
#include "lib/scenario.h"

#include "api/alertmanager/v2.h"
#include "api/prometheus/v1.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/regex/regex.h"
#include "lib/alert_fixture.h"
#include "lib/config_fixture.h"
#include "lib/rules_fixture.h"
#include "lib/spy_store.h"
#include "lib/visit.h"
#include "unit/api/long_steps.h"

#define EPOCH_MS ((int64_t)ALERT_FIXTURE_EPOCH * 1000)

static struct {
    struct alert_fixture alerting;
    struct api api;
    struct api_v1 v1;
    const struct config *config;
    struct history *history;
    struct history *fetched; /* The dispatcher adopts the events that are merged into it. */
    struct rule_list *rules;
    struct rng ids;
    int silences;
    int64_t ahead_ms; /* How far request times are ahead of the views. */
    int64_t fails_in; /* The backend operation with this number fails. With 0, none fails. */
    enum err_code failure;
    struct api_nflog_entry logged[8]; /* Each key is a suffix of the full key. */
    size_t logged_count;

    /* Allocated at its exact size, so that the sanitizer detects reads past the end. */
    struct api_node *nodes;
    size_t nodes_count;
    struct api_cluster cluster;
} fixture;

/* ---- the backend ---- */

static void put_alert(const struct alert_spec *spec)
{
    struct dispatch_alert a = { .spec = spec };
    alert_fixture_step(
        &fixture.alerting,
        &(struct dispatch_event){ .kind = DISPATCH_ALERTS, .alerts = &a, .alerts_count = 1 });
}

static void put_alerts(const struct api_op *operation)
{
    for (size_t i = 0; i < operation->put_alerts.specs_count; i++) {
        scenario_print("put %s until %llds", scenario_show(operation->put_alerts.specs[i].labels),
                       (long long)(operation->put_alerts.specs[i].ends_at.s - ALERT_FIXTURE_EPOCH));
        put_alert(&operation->put_alerts.specs[i]);
    }
}

static bool apply_if_planned(bool planned, struct silence_changes *changes)
{
    if (planned) {
        silence_store_apply(fixture.alerting.silences, changes);
        silence_changes_deinit(changes);
    }
    return planned;
}

/* Creates or updates a silence. A new silence's random ID gets the next alias: <s1>, <s2> and so
 * on. */
static bool set_silence(const struct silence_spec *spec, char id[SILENCE_ID_TEXT], struct err *err)
{
    struct silence_changes changes;
    if (!apply_if_planned(silence_store_set(fixture.alerting.silences,
                                            alert_fixture_wall(&fixture.alerting), spec,
                                            &fixture.ids, id, &changes, err),
                          &changes))
        return false;
    if (!str_eq(spec->id, str_of(id, SILENCE_ID_TEXT)))
        scenario_alias(arena_printf(scenario_arena(), "<s%d>", ++fixture.silences),
                       str_of(id, SILENCE_ID_TEXT));
    return true;
}

/* Builds a view in which expired alerts with the label `held` are stale, as after a restart. */
static struct dispatch_view *build_view(bool groups)
{
    struct dispatch_view *view =
        dispatch_view(fixture.alerting.dispatcher, alert_fixture_wall(&fixture.alerting), groups);
    for (size_t i = 0; view && i < view->alerts_count; i++) {
        view->alerts[i].stale =
            alert_label_value(view->alerts[i].alert, STR("held")).n > 0 &&
            wire_time_cmp(view->alerts[i].ends_at,
                          alert_fixture_at(&fixture.alerting, fixture.ahead_ms)) <= 0;
        view->alerts[i].stale_until = wire_time_to_ms(view->alerts[i].ends_at) + 60000;
    }
    return view;
}

/* Fills in the next flush of a route, and the last attempt of each of its integrations. */
static void look_up_deliveries(struct api_alert_route *route)
{
    mono_ms next = dispatch_next_flush(fixture.alerting.dispatcher, route->route,
                                       labels_fingerprint(route->group));
    route->next_flush =
        mono_before(next, MONO_NEVER) ? EPOCH_MS + next.ms - ALERT_FIXTURE_START : 0;
    for (struct api_nflog_entry *entry = route->logged; entry < route->logged + route->logged_count;
         entry++) {
        entry->last = reporter_last_attempt(fixture.alerting.reporter, route->group_key,
                                            entry->integration, scenario_arena());
        for (size_t i = 0; i < fixture.logged_count; i++)
            if (str_ends(entry->key, fixture.logged[i].key))
                entry->has_alert = entry->is_open = fixture.logged[i].has_alert;
    }
}

/* Performs a backend operation, as the alert thread would. */
static bool perform_operation(struct api_op *operation)
{
    struct silence_changes changes;
    switch (operation->type) {
    case API_PUT_ALERTS:
        put_alerts(operation);
        break;
    case API_ALERTS:
    case API_GROUPS:
        operation->view = build_view(operation->type == API_GROUPS);
        break;
    case API_SILENCES:
        operation->silences = silence_store_view(fixture.alerting.silences);
        break;
    case API_SILENCE_GET:
        operation->silence.found =
            silence_store_get(fixture.alerting.silences, operation->silence.id);
        return operation->silence.found
                   ? silence_retain(operation->silence.found) != NULL
                   : err_set(&operation->err, ERR_NOT_FOUND, "silence not found");
    case API_SILENCE_SET:
        return set_silence(&operation->silence.spec, operation->silence.stored_id, &operation->err);
    case API_SILENCE_EXPIRE:
        return apply_if_planned(silence_store_expire(fixture.alerting.silences, operation->now,
                                                     operation->silence.id, &changes,
                                                     &operation->err),
                                &changes);
    case API_NODES:
    case API_STATUS:
        operation->cluster = fixture.cluster;
        operation->nodes.v = fixture.nodes;
        operation->nodes.n = fixture.nodes_count;
        break;
    case API_HISTORY:
        operation->history = history_view(fixture.history);
        break;
    case API_ATTEMPTS:
        operation->attempts = reporter_list_attempts(fixture.alerting.reporter, operation->arena);
        break;
    case API_DELIVERIES:
        operation->history = history_view(fixture.history);
        operation->deliveries.incidents =
            arena_alloc_array(operation->arena, operation->deliveries.incident_alerts_count,
                              sizeof *operation->deliveries.incidents);
        for (size_t i = 0; i < operation->deliveries.incident_alerts_count; i++)
            operation->deliveries.incidents[i] = reporter_read_incident(
                fixture.alerting.reporter, alert_fixture_at(&fixture.alerting, fixture.ahead_ms),
                operation->deliveries.incident_alerts[i], operation->arena);
        for (size_t i = 0; i < operation->deliveries.alert_routes_count; i++)
            look_up_deliveries(operation->deliveries.alert_routes[i]);
        dispatch_forecast(fixture.alerting.dispatcher,
                          alert_fixture_at(&fixture.alerting, fixture.ahead_ms),
                          operation->deliveries.forecasts, operation->deliveries.forecasts_count);
        if (operation->deliveries.new_alert.n)
            (void)dispatch_would_inhibit(
                fixture.alerting.dispatcher, alert_fixture_at(&fixture.alerting, fixture.ahead_ms),
                operation->deliveries.new_alert, &operation->deliveries.inhibited_by);
        break;
    case API_NFLOG:
    case API_ALERT_SNAPSHOT:
    case API_ACK_LINK:
    case API_HEARTBEATS:
    case API_TESTED:
    case API_COLLECT:
    case API_RELOAD:
        fail();
    }
    return true;
}

/* The backend's submit callback. Completes the operation at once, or fails it if a `fail` step
 * selected it. Also checks that exactly the GET requests can be cancelled. */
static void submit(void *arg, struct api_op *operation)
{
    const struct api_call *call = operation->user;
    (void)arg;
    assert_int_equal(operation->read_cancelled != NULL,
                     str_eq_nocase(call->req->method, STR("GET")));
    if (fixture.fails_in && --fixture.fails_in == 0)
        operation->ok = err_set(&operation->err, fixture.failure, "the backend fails");
    else
        operation->ok = perform_operation(operation);
    operation->done(operation);
}

static const struct config *running_config(void *arg)
{
    (void)arg;
    return fixture.config ? config_retain(fixture.config) : NULL;
}

static struct rule_list *running_rules(void *arg)
{
    (void)arg;
    return fixture.rules ? rule_list_retain(fixture.rules) : NULL;
}

/* Replaces the rendering of route labels with one label that holds the size of the group. */
static struct labels route_labels(struct arena *arena, const struct dispatch_view *view,
                                  const struct dispatch_group_row *g)
{
    (void)view;
    return scenario_labels(arena_printf(arena, "alerts=%zu", g->alerts_count));
}

/* ---- Scenario steps ---- */

static void configure(void)
{
    given_config(&fixture.config);
    alert_fixture_configure(&fixture.alerting, scenario_more().p);
}

/* Parses labels. If they include n=A, <A> becomes an alias of their fingerprint. */
static struct labels parse_and_name_labels(struct str text)
{
    const struct labels labels = scenario_labels(text);
    struct buf fp = { 0 };
    fingerprint_write(&fp, labels_fingerprint(labels));
    if (labels_has(labels, STR("n")))
        scenario_alias(
            arena_printf(scenario_arena(), "<%.*s>", STR_ARG(labels_get(labels, STR("n")))),
            buf_view(&fp));
    buf_deinit(&fp);
    return labels;
}

/* Returns the time in the step's option, which counts from the start of the fixture. Without the
 * option, returns the current time plus from_now_ms. */
static struct wire_time time_option(const char *name, int64_t from_now_ms)
{
    return scenario_has(name) ? wire_time_from_ms(EPOCH_MS + scenario_span(name, 0))
                              : alert_fixture_at(&fixture.alerting, from_now_ms);
}

/* alert LABELS [--starts=] [--ends=] [--annotations=] [--url=] [--zone=seconds] [--count=N]: gives
 * the dispatcher an alert, which by default fires from now for an hour. --count adds N alerts that
 * differ in the label i. */
static void alert(void)
{
    struct alert_spec spec = { .annotations = scenario_labels(scenario_option("annotations")),
                               .generator_url = scenario_option("url"),
                               .starts_at = time_option("starts", 0),
                               .ends_at = time_option("ends", 3600000),
                               .updated_at = alert_fixture_wall(&fixture.alerting),
                               .starts_offset_s = (int32_t)scenario_number("zone", 0) };

    for (int64_t i = 0; i < scenario_number("count", 1); i++) {
        struct str text = scenario_word(1);
        spec.labels = parse_and_name_labels(
            scenario_has("count")
                ? arena_printf(scenario_arena(), "%s,i=%lld", text.p, (long long)i)
                : text);
        put_alert(&spec);
    }
}

/* silence MATCHERS.. [--starts=] [--ends=] [--count=N]: each argument is a matcher set. The IDs are
 * <s1>, <s2> and so on. */
static void silence(void)
{
    struct matchers sets[2];
    struct err err = { 0 };
    char id[SILENCE_ID_TEXT];
    struct silence_spec spec = { .sets = sets,
                                 .starts_at = time_option("starts", 0),
                                 .ends_at = time_option("ends", 3600000),
                                 .created_by = STR("ann"),
                                 .comment = STR("why") };

    for (; scenario_word(spec.sets_count + 1).n; spec.sets_count++)
        assert_true(matchers_parse(scenario_arena(), MATCHER_UTF8,
                                   scenario_word(spec.sets_count + 1), &sets[spec.sets_count], NULL,
                                   &err));
    for (int64_t i = 0; i < scenario_number("count", 1); i++)
        assert_true(set_silence(&spec, id, &err));
    while (spec.sets_count)
        matchers_deinit(&sets[--spec.sets_count]);
}

/* run DURATION: advances the clock and runs the dispatcher. */
static void run(void)
{
    alert_fixture_run(&fixture.alerting, scenario_ms(scenario_word(1)));
}

/* later DURATION: sets the time of requests ahead by DURATION, without running the dispatcher. */
static void later(void)
{
    fixture.ahead_ms = scenario_ms(scenario_word(1));
}

/* fail CODE [--operation=N]: makes the Nth backend operation from now fail, by default the next. */
static void fail_operation(void)
{
    fixture.failure = scenario_code(scenario_word(1));
    fixture.fails_in = scenario_number("operation", 1);
}

/* Adds an event to the fetched history, as if a peer had sent it. */
static bool merge_fetched(void *arg, const struct history_event *event)
{
    struct history_event from_peer = *event;
    struct buf bytes = { 0 };
    if (arg) /* The event is being offered by history_merge(). */
        return true;
    from_peer.node = STR("peer");
    history_write(&bytes, &from_peer);
    history_merge(fixture.fetched, INT64_MAX, buf_view(&bytes), merge_fetched, &from_peer);
    buf_deinit(&bytes);
    return true;
}

/* outcome KIND AT FINGERPRINT [--to=INTEGRATION] [--took=] [--text=] [--times=N] [--ended] [--gap]:
 * records an incident that began --took earlier. It ends at AT, unless it is notified then and has
 * no --ended. With --times, repetition i goes to INTEGRATION[i]. */
static void outcome(void)
{
    static const char *const names[OUTCOME_REASONS] = {
        [REASON_NO_FLUSH] = "early",      [REASON_UNANSWERED] = "unanswered",
        [REASON_SILENCED] = "silenced",   [REASON_FAILED] = "failed",
        [REASON_TRUNCATED] = "truncated", [REASON_NOTIFIED] = "notified",
    };
    const wall_ms at = EPOCH_MS + scenario_ms(scenario_word(2));
    const struct str to = scenario_has("to") ? scenario_option("to") : STR("pager/webhook[0]");
    struct destination_name name = { .integration = to };
    struct incident_delivery added = { .to = &name,
                                       .error =
                                           arena_str(scenario_arena(), scenario_option("text")).p };
    struct incident_record record = { .began_at = at - scenario_span("took", 0),
                                      .reported_at = at - scenario_span("took", 0),
                                      .gap = scenario_has("gap") ? GAP_INTERRUPTED : GAP_NONE,
                                      .deliveries = &added,
                                      .deliveries_count = 1 };

    while (!names[added.reason] || !str_eq(scenario_word(1), str_c(names[added.reason])))
        assert_true(++added.reason < OUTCOME_REASONS);
    assert_true(num_parse_u64(scenario_word(3), 16, &record.fp));

    if (added.reason == REASON_NOTIFIED)
        added.notified_at = at;
    if (added.reason != REASON_NOTIFIED || scenario_has("ended"))
        record.ended_at = at;

    /* A temporary history holds only the new records, so that they can be copied to the history
     * that was fetched from peers. */
    struct history *alone = history_new(0);
    for (int64_t i = 0; i < scenario_number("times", 1); i++) {
        if (scenario_has("times"))
            name.integration =
                arena_printf(scenario_arena(), "%.*s[%lld]", STR_ARG(to), (long long)i);
        incident_add_to_history(fixture.history, at, &record);
        incident_add_to_history(alone, at, &record);
    }
    history_visit_page(alone, /*since=*/0, INT64_MAX, merge_fetched, NULL);
    history_free(alone);
}

/* event KIND AT [LABELS] [--to=RECEIVER] [--group=] [--list=<A>,<B>!] [--count=] [--cut=] [--text=]
 * [--node=] [--took=] [--times=N]
 *
 * An exclamation mark marks an alert as sent resolved. With --numbered, repetition i goes to
 * RECEIVER[i]. */
static void add_event(void)
{
    static const char *const kinds[HISTORY_KINDS] = { "firing",  "resolved", "sent",
                                                      "refused", "silenced", "silence-over",
                                                      "joined",  "left",     "muted",
                                                      "",        "dropped" };
    struct history_event event = { .at = EPOCH_MS + scenario_ms(scenario_word(2)),
                                   .labels = parse_and_name_labels(scenario_word(3)),
                                   .receiver = scenario_option("to"),
                                   .group = scenario_option("group"),
                                   .text = scenario_option("text"),
                                   .node = scenario_option("node"),
                                   .truncated = (uint64_t)scenario_number("cut", 0),
                                   .seconds = (double)scenario_span("took", 0) / 1000 };
    struct buf list = { 0 };

    while (!str_eq(scenario_word(1), str_c(kinds[event.kind])))
        assert_true(++event.kind < HISTORY_KINDS);
    for (struct str rest = scenario_option("list"), one; rest.n && str_split(&rest, ',', &one);
         event.count++) {
        uint64_t fp = 0;
        assert_true(num_parse_u64(str_sub(one, 0, FINGERPRINT_TEXT), 16, &fp));
        history_list_add(&list, fp, one.n > FINGERPRINT_TEXT);
        event.resolved += one.n > FINGERPRINT_TEXT;
    }

    event.count = (uint64_t)scenario_number("count", (int64_t)event.count);
    event.list = buf_view(&list);
    if (event.receiver.n && !event.group.n)
        event.group = STR("{}:{alertname=\"Down\"}");
    for (int64_t i = 0; i < scenario_number("times", 1); i++) {
        if (scenario_has("numbered"))
            event.receiver =
                arena_printf(scenario_arena(), "%s[%lld]", scenario_option("to").p, (long long)i);
        history_add(fixture.history, &event);
        if (event.kind == HISTORY_SENT || event.kind == HISTORY_FAILED)
            merge_fetched(NULL, &event);
    }
    buf_deinit(&list);
}

/* name LABELS: defines the fingerprint of an alert that appears only in event lists. */
static void name(void)
{
    parse_and_name_labels(scenario_word(1));
}

/* logged KEY-SUFFIX: sets a notification log entry from the start of the scenario, which has the
 * alert as firing. */
static void logged(void)
{
    fixture.logged[fixture.logged_count++] =
        (struct api_nflog_entry){ .key = scenario_word(1), .has_alert = true };

    /* The forecast reads the real log. */
    struct dispatch_view *view = build_view(/*groups=*/true);
    struct buf text = { 0 };
    for (size_t i = 0; i < view->groups_count; i++) {
        const struct dispatch_group_row *group = &view->groups[i];
        const struct nflog_entry entry = {
            .group_key = group->key,
            .receiver = { group->route->receiver, STR("webhook"), 0 },
            .firing = &view->alerts[group->alerts[0]].alert->nflog_hash,
            .firing_count = 1,
        };
        buf_reset(&text);
        nflog_key_write(&text, entry.group_key, &entry.receiver);
        if (str_ends(buf_view(&text), scenario_word(1)))
            nflog_log(fixture.alerting.log, wire_time_from_ms(EPOCH_MS), &entry,
                      group->route->repeat_interval_ms, &text);
    }
    buf_deinit(&text);
    dispatch_view_release(view);
}

/* node NAME [--self] [--gone] [--left] [--awaited] [--upstream] [--config=] [--silences=] [--last-seen=] [--clock=]
 * [--problem=] [--rules=HASH] [--reload-failed] [--shard=N]: adds a replica to the status that the
 * backend reports. By default it is a running tocsin with the same hashes as the others. */
static void node(void)
{
    fixture.nodes = mem_realloc(fixture.nodes, (fixture.nodes_count + 1) * sizeof *fixture.nodes);
    fixture.nodes[fixture.nodes_count++] =
        (struct api_node){ .name = scenario_word(1),
                           .address = arena_printf(scenario_arena(), "%s:9094", scenario_word(1).p),
                           .self = scenario_has("self"),
                           .up = !scenario_has("gone"),
                           .has_left = scenario_has("left"),
                           .is_awaited = scenario_has("awaited"),
                           .is_unreached = scenario_has("unreached"),
                           .tocsin = !scenario_has("upstream"),
                           .last_seen_age_ms = scenario_span("last-seen", 1000),
                           .version = STR("1.2"),
                           .config = (uint64_t)scenario_number("config", 10),
                           .silences = (uint64_t)scenario_number("silences", 20),
                           .silences_count = 3,
                           .alerts_count = 4,
                           .rules = (uint64_t)scenario_number("rules", 0),
                           .rules_count = 5,
                           .labels_hash = (uint64_t)scenario_number("labels", 0),
                           .reload_failed = scenario_has("reload-failed"),
                           .shard = (uint64_t)scenario_number("shard", 0),
                           .clock_ms = scenario_span("clock", 5),
                           .problem = scenario_option("problem") };
}

/* cluster [--misconfiguration=TEXT] [--sharing=STATE] [--tcp]: the members are a and
 * b. The last two options apply to b. */
static void cluster(void)
{
    static const struct str capabilities[] = { STR_INIT("alert-records") };
    static struct api_peer peers[2];
    static struct str misconfiguration;
    peers[0] = (struct api_peer){
        .name = STR("a"), .address = STR("a:9094"), .host = STR("a"), .alert_sharing = STR("active")
    };
    peers[1] =
        (struct api_peer){ .name = STR("b"),
                           .address = STR("b:9094"),
                           .host = STR("b"),
                           .capabilities = capabilities,
                           .capabilities_count = 1,
                           .alert_sharing =
                               scenario_has("sharing") ? scenario_option("sharing") : STR("active"),
                           .tcp_fallback = scenario_has("tcp") };
    misconfiguration = scenario_option("misconfiguration");
    fixture.cluster = (struct api_cluster){ .name = STR("a"),
                                            .status = STR("ready"),
                                            .peers = peers,
                                            .peers_count = ARRAY_LEN(peers),
                                            .misconfigurations = &misconfiguration,
                                            .misconfigurations_count = misconfiguration.n > 0 };
}

/* set [--classic] [--route-labels] [--origin=REGEX]: selects the matcher syntax, route labels and
 * the allowed CORS origins. */
static void set(void)
{
    fixture.api.mode = scenario_has("classic") ? MATCHER_CLASSIC : MATCHER_FALLBACK;
    fixture.api.route_labels = scenario_has("route-labels") ? route_labels : NULL;
    if (scenario_has("origin"))
        fixture.api.cors_origin =
            regex_compile(scenario_option("origin"), REGEX_ANCHORED, &(struct err){ 0 });
}

static void rules(void)
{
    fixture.rules = given_rules();
}

/* evaluate AT: evaluates the rules. AT counts from the Unix epoch, like the stored samples. */
static void evaluate(void)
{
    given_rules_evaluate(fixture.rules, &(struct rule_env){ .storage = fixture.v1.query.storage },
                         scenario_ms(scenario_word(1)));
}

static void counters(void)
{
    struct metric_registry *registry = metric_registry_new();
    metric_registry_add(registry, api_metrics, api_metrics_count, &fixture.api.stats, NULL, NULL);
    scenario_print_metrics(registry, STR_EMPTY);
    metric_registry_free(registry);
}

static void ignore_finish(struct api_call *call)
{
    (void)call;
}

/* Answers the request of a call to the metrics process, which has the same parameters. */
static void fetch_rule_state(void *arg, struct api_call *call, struct str target,
                             void (*done)(void *call, struct str body))
{
    (void)arg;
    (void)target;
    struct http_response response = { 0 };
    api_get_rule_state(&(struct api_call){ .req = call->req,
                                           .res = &response,
                                           .params = call->params,
                                           .api = call->api,
                                           .v1 = &fixture.v1,
                                           .finish = ignore_finish });
    done(call, arena_str_take(call->req->arena, &response.body));
}

/* METHOD PATH [--user=] [--pieces]: sends a request to the API and prints the response. */
static void request(void)
{
    struct visit visit;
    struct api_call call = visit_begin(&visit);
    call.api = &fixture.api;
    call.v1 = fixture.rules ? &fixture.v1 : NULL;
    fixture.api.fetch = fixture.rules ? fetch_rule_state : NULL;
    call.user = scenario_option("user");
    call.now = alert_fixture_at(&fixture.alerting, fixture.ahead_ms);
    api_v2_handle(&call, visit.req.path);
    assert_null(call.config);
    print_chunk_sizes(&visit.res);
    visit_end(&visit);
}

/* Creates the fixture of a test: a server without a cluster, alerts or history that started a
 * minute ago. */
static void begin(void)
{
    static const struct api_flag flags[] = { { STR_INIT("a"), STR_INIT("1"), STR_INIT("2") },
                                             { STR_INIT("b"), STR_INIT(""), STR_INIT("x") } };
    memset(&fixture, 0, sizeof fixture);
    alert_fixture_init(&fixture.alerting, 1);
    rng_seed(&fixture.ids, 2);
    fixture.history = history_new(0);
    fixture.fetched = history_new(0);
    reporter_set_history(fixture.alerting.reporter, fixture.fetched);
    fixture.cluster.status = STR("disabled");
    fixture.api = (struct api){ .backend = { .submit = submit,
                                             .config = running_config,
                                             .started = { ALERT_FIXTURE_EPOCH - 60, 0 } },
                                .version = STR("0.34.0"),
                                .revision = STR("abc"),
                                .ack_max_age_ms = 600000,
                                .flags = flags,
                                .flags_count = ARRAY_LEN(flags) };
    fixture.v1.query.storage = spy_store_begin();
    fixture.v1.rules.list = running_rules;
    scenario_alias(STR("<day>"), STR("2026-01-01T"));
    scenario_alias(STR("<version>"), STR("\"" TOCSIN_VERSION "\""));
}

static void end(void)
{
    regex_release(fixture.api.cors_origin);
    rule_list_release(fixture.rules);
    spy_store_end();
    history_free(fixture.history);
    mem_free(fixture.nodes);
    alert_fixture_deinit(&fixture.alerting);
    history_free(fixture.fetched);
    if (fixture.config)
        config_release(fixture.config);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        VISIT_VERBS(request),
        { "get", request },
        { "config", configure },
        { "alert", alert },
        { "silence", silence },
        { "run", run },
        { "later", later },
        { "fail", fail_operation },
        { "event", add_event },
        { "outcome", outcome },
        { "name", name },
        { "logged", logged },
        { "node", node },
        { "cluster", cluster },
        { "set", set },
        { "rules", rules },
        { "evaluate", evaluate },
        { "counters", counters },
        { "series", spy_store_series },
        { "store", spy_store_set },
        { "repeat", repeat },
        { 0 },
    };
    static const char *const paths[] = {
        "tests/unit/api/alertmanager/v2.scn",
        "tests/unit/api/alertmanager/alerts.scn",
        "tests/unit/api/alertmanager/silences.scn",
        "tests/unit/api/alertmanager/summary.scn",
        "tests/unit/api/alertmanager/counts.scn",
        "tests/unit/api/alertmanager/events.scn",
        "tests/unit/api/alertmanager/noise.scn",
        "tests/unit/api/alertmanager/cluster.scn",
        "tests/unit/api/alertmanager/why.scn",
        "tests/unit/api/alertmanager/why_rules.scn",
        "tests/unit/api/alertmanager/acks.scn",
        "tests/unit/api/alertmanager/history.scn",
        NULL,
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
