/* Implements alert_fixture.h. The loop mirrors the server's: it steps the dispatcher, performs the
 * effects, and advances to the next deadline or response. */
#include "lib/alert_fixture.h"

#include "base/crypto/hash.h"
#include "base/mem.h"

#include <stdio.h>
#include <stdlib.h>

NORETURN static void die(const char *what, const struct err *err)
{
    (void)fprintf(stderr, "alert_fixture: %s: %.*s\n", what, STR_ARG(err_text(err)));
    abort();
}

/* Resets the fixture and creates empty stores. The settings are Alertmanager's defaults: a
 * retention of 120 h, a peer timeout of 15 s, and garbage collection of alerts every 30 min. */
static void init_stores(struct alert_fixture *fixture, uint64_t seed)
{
    *fixture = (struct alert_fixture){ .now = { ALERT_FIXTURE_START },
                                       .retention_ms = 120 * 3600 * 1000LL };
    rng_seed(&fixture->rng, seed);
    arena_init(&fixture->arena, ARENA_NO_LIMIT);

    struct alert_store_options alert_options = { 0 };
    struct silence_options silence_options = { .retention_ms = fixture->retention_ms };
    fixture->alerts = alert_store_new(&alert_options);
    fixture->silences = silence_store_new(&silence_options);
    fixture->log = nflog_new(fixture->retention_ms);
    fixture->options = (struct dispatch_options){ .peer_timeout_ms = 15000,
                                                  .alerts_gc_ms = 1800000,
                                                  .announces = true };
    rng_seed(&fixture->options.rng, seed + 1);
    notify_out_init(&fixture->out);
}

void alert_fixture_init_dispatch(struct alert_fixture *fixture)
{
    fixture->reporter = reporter_new(&fixture->options, fixture->now, fixture->alerts,
                                     fixture->silences, fixture->log, &fixture->dispatcher);
}

void alert_fixture_init(struct alert_fixture *fixture, uint64_t seed)
{
    init_stores(fixture, seed);
    alert_fixture_init_dispatch(fixture);
    alert_fixture_peers(fixture, /*members=*/NULL, /*settled=*/true);
}

void alert_fixture_stop_dispatch(struct alert_fixture *fixture)
{
    dispatch_free(fixture->dispatcher);
    reporter_free(fixture->reporter);
    fixture->dispatcher = NULL;
    fixture->reporter = NULL;
    fixture->pending_count = 0;
}

void alert_fixture_deinit(struct alert_fixture *fixture)
{
    for (size_t i = 0; i < fixture->sent_count; i++)
        notification_release(fixture->sent[i].notification);
    notify_out_reset(&fixture->out);
    dispatch_free(fixture->dispatcher);
    reporter_free(fixture->reporter);
    route_tree_release(fixture->routes);
    silence_store_free(fixture->silences);
    nflog_free(fixture->log);
    alert_store_free(fixture->alerts);
    notify_out_deinit(&fixture->out);
    arena_deinit(&fixture->arena);
    mem_free(fixture->sent);
    mem_free(fixture->pending);
}

/* ---- Configuration ---- */

/* Owns the data behind a dispatch_config until the last reference is released. */
struct config_owner {
    struct notify_receivers receivers;
    struct config *config;
    struct arena arena;
};

static void config_owner_free(void *context)
{
    struct config_owner *owner = context;
    config_release(owner->config);
    arena_deinit(&owner->arena);
    mem_free(owner);
}

/* Lists the integrations of a configured receiver, as the server does at a reload. */
static struct notify_receiver compile_receiver(struct arena *arena,
                                               const struct config_receiver *receiver)
{
    size_t count = 0;
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++)
        count += receiver->kinds[kind].n;
    struct notify_integration *integrations = arena_alloc_array(arena, count, sizeof *integrations);

    struct notify_integration *next = integrations;
    for (enum receiver_kind kind = 0; kind < RECEIVER_KINDS; kind++) {
        const struct receiver_type *type = receiver_types[kind];
        for (size_t i = 0; i < receiver->kinds[kind].n; i++) {
            const struct receiver_common *config = config_receiver_integration(receiver, kind, i);
            *next++ = (struct notify_integration){
                .type = type,
                .config = config,
                .name = type->name,
                .idx = u32_from_size(i),
                .send_resolved = config->send_resolved,
                .resolves_muted = config_receiver_resolves_muted(receiver, kind, config),
                .alerts_max = type->alerts_max ? type->alerts_max(config) : 0,
            };
        }
    }
    return (struct notify_receiver){ .name = receiver->name,
                                     .v = integrations,
                                     .n = count,
                                     .steps = receiver->escalation,
                                     .steps_count = receiver->escalation_count,
                                     .rotation = receiver->rotation,
                                     .announce = receiver->announce,
                                     .labels = receiver->labels,
                                     .fallback = receiver->fallback };
}

/* Converts named time intervals for the routing tree. Returns their number. */
static size_t add_windows(struct notify_window *windows, const struct named_interval_config *named,
                          size_t count)
{
    for (size_t i = 0; i < count; i++)
        windows[i] =
            (struct notify_window){ named[i].name, named[i].compiled, named[i].intervals_count };
    return count;
}

/* Compiles the receivers, time intervals, inhibition rules and routes of a YAML configuration, or
 * aborts if it is invalid. The parsed data is freed with the last reference to the receivers. */
struct dispatch_config alert_fixture_read(const char *yaml)
{
    struct err err = { 0 };
    struct config_owner *owner = MEM_NEW(struct config_owner);
    arena_init(&owner->arena, ARENA_NO_LIMIT);
    struct config_options options = { .path = STR("alertmanager.yml") };
    if (!config_load(str_c(yaml), &options, &owner->config, /*notices=*/NULL, &err))
        die("configuration", &err);
    const struct config *config = owner->config;

    struct notify_receiver *receivers =
        arena_alloc_array(&owner->arena, config->alertmanager->receivers_count, sizeof *receivers);
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
        receivers[i] = compile_receiver(&owner->arena, &config->alertmanager->receivers[i]);

    struct notify_window *windows =
        arena_alloc_array(&owner->arena,
                          config->alertmanager->time_intervals_count +
                              config->alertmanager->mute_time_intervals_count,
                          sizeof *windows);
    size_t windows_count = add_windows(windows, config->alertmanager->time_intervals,
                                       config->alertmanager->time_intervals_count);
    windows_count += add_windows(windows + windows_count, config->alertmanager->mute_time_intervals,
                                 config->alertmanager->mute_time_intervals_count);

    struct inhibit_rule *rules =
        arena_alloc_array(&owner->arena, config->alertmanager->inhibit_rules_count, sizeof *rules);
    for (size_t i = 0; i < config->alertmanager->inhibit_rules_count; i++)
        rules[i] = inhibit_rule_of(&config->alertmanager->inhibit_rules[i]);

    refcount_init(&owner->receivers.refs);
    owner->receivers.v = receivers;
    owner->receivers.n = config->alertmanager->receivers_count;
    owner->receivers.external_url = STR("http://am");
    owner->receivers.context = owner;
    owner->receivers.free = config_owner_free;

    struct route_env env = { receivers, config->alertmanager->receivers_count, windows,
                             windows_count, /*has_pages=*/true };
    struct route_tree *tree = route_tree_new(config->alertmanager->route, &env, &err);
    if (!tree)
        die("routes", &err);
    return (struct dispatch_config){ .routes = tree,
                                     .receivers = &owner->receivers,
                                     .rules = rules,
                                     .intervals = &config->alertmanager->intervals_by_name,
                                     .heartbeats = config->alertmanager->heartbeats,
                                     .heartbeats_count = config->alertmanager->heartbeats_count,
                                     .rules_count = config->alertmanager->inhibit_rules_count };
}

void alert_fixture_configure(struct alert_fixture *fixture, const char *yaml)
{
    struct dispatch_config config = alert_fixture_read(yaml);
    config.delivery_hash = hash_xxh64(str_c(yaml));
    alert_fixture_step(fixture,
                       &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = &config });
    route_tree_release(fixture->routes);
    fixture->routes = config.routes;
    notify_receivers_release(config.receivers);
}

void alert_fixture_peers(struct alert_fixture *fixture, const struct sender_members *members,
                         bool settled)
{
    struct sender_members alone = { 0 };
    alert_fixture_step(fixture, &(struct dispatch_event){ .kind = DISPATCH_PEERS,
                                                          .members = members ? members : &alone,
                                                          .settled = settled });
}

/* ---- Alerts and silences ---- */

struct wire_time alert_fixture_at(const struct alert_fixture *fixture, int64_t ms)
{
    return wire_time_add_ms((struct wire_time){ ALERT_FIXTURE_EPOCH, 0 },
                            fixture->now.ms - ALERT_FIXTURE_START + ms);
}

struct wire_time alert_fixture_wall(const struct alert_fixture *fixture)
{
    return alert_fixture_at(fixture, 0);
}

struct labels alert_fixture_labels(struct alert_fixture *fixture, const char *text)
{
    struct str rest = str_c(text), pair;
    struct label labels[32];
    size_t count = 0;
    while (rest.n && str_split(&rest, ',', &pair)) {
        size_t equals_at = str_find_byte(pair, '=');
        ASSERT(equals_at != STR_NPOS && count < ARRAY_LEN(labels));
        labels[count++] =
            (struct label){ str_sub(pair, 0, equals_at), str_from(pair, equals_at + 1) };
    }
    return labels_copy(&fixture->arena, labels_normalize(labels, count));
}

/* Posts an alert with labels such as "a=b,c=d". Both times are relative to the virtual clock. */
enum alert_change alert_fixture_post_at(struct alert_fixture *fixture, const char *labels,
                                        int64_t starts_ms, int64_t ends_ms)
{
    struct alert_spec spec = {
        .labels = alert_fixture_labels(fixture, labels),
        .generator_url = STR_EMPTY,
        .starts_at = alert_fixture_at(fixture, starts_ms),
        .ends_at = alert_fixture_at(fixture, ends_ms),
        .updated_at = alert_fixture_wall(fixture),
    };
    struct dispatch_alert alert = { .spec = &spec };
    alert_fixture_step(fixture, &(struct dispatch_event){
                                    .kind = DISPATCH_ALERTS, .alerts = &alert, .alerts_count = 1 });
    return alert.change;
}

/* A negative ends_ms posts a resolved alert, which must not start after its end. */
enum alert_change alert_fixture_post(struct alert_fixture *fixture, const char *labels,
                                     int64_t ends_ms)
{
    return alert_fixture_post_at(fixture, labels, ends_ms < 0 ? ends_ms : 0, ends_ms);
}

struct alert_slot *alert_fixture_slot(struct alert_fixture *fixture, const char *labels)
{
    return alert_store_get(fixture->alerts,
                           labels_fingerprint(alert_fixture_labels(fixture, labels)));
}

/* Creates a silence with equality matchers such as "a=b,c=d", and returns its ID. Both times are
 * relative to the virtual clock. */
struct str alert_fixture_silence(struct alert_fixture *fixture, const char *matchers,
                                 int64_t starts_ms, int64_t ends_ms)
{
    struct labels pairs = alert_fixture_labels(fixture, matchers);
    struct matcher equalities[32] = { 0 };
    for (size_t i = 0; i < pairs.n; i++)
        equalities[i] =
            (struct matcher){ .op = MATCH_EQ, .name = pairs.v[i].name, .value = pairs.v[i].value };
    struct matchers set = { equalities, pairs.n };
    struct silence_spec spec = { .id = STR_EMPTY,
                                 .sets = &set,
                                 .sets_count = 1,
                                 .starts_at = alert_fixture_at(fixture, starts_ms),
                                 .ends_at = alert_fixture_at(fixture, ends_ms),
                                 .created_by = STR("me"),
                                 .comment = STR("c") };

    struct silence_changes changes;
    char id[SILENCE_ID_TEXT];
    struct err err = { 0 };
    if (!silence_store_set(fixture->silences, alert_fixture_wall(fixture), &spec, &fixture->rng, id,
                           &changes, &err))
        die("silence", &err);
    silence_store_apply(fixture->silences, &changes);
    silence_changes_deinit(&changes);
    return arena_str(&fixture->arena, str_of(id, sizeof id));
}

/* ---- Effects ---- */

/* Returns the names of either the resolved or the firing alerts of a notification. */
static struct str alert_names(struct arena *arena, const struct notification *notification,
                              bool resolved)
{
    struct buf names = { 0 };
    for (size_t i = 0; i < notification->alerts_count; i++) {
        if (notification->alerts[i].resolved != resolved)
            continue;
        const struct alert *alert = notification->alerts[i].alert;
        const struct str name = alert_label_value(alert, STR("name"));
        if (names.n > 0)
            buf_c(&names, ", ");
        buf_str(&names, name.n ? name : alert_label_value(alert, STR("alertname")));
    }

    const struct str copy = arena_str(arena, buf_view(&names));
    buf_deinit(&names);
    return copy;
}

static void schedule_response(struct alert_fixture *fixture, mono_ms at, size_t sent)
{
    MEM_RESERVE(fixture->pending, fixture->pending_capacity, fixture->pending_count + 1);
    fixture->pending[fixture->pending_count++] = (struct alert_fixture_pending){ at, sent };
}

/* Records an attempt, lets the test choose the response, and schedules that response. */
static void perform_attempt(struct alert_fixture *fixture, const struct notify_attempt *attempt)
{
    MEM_RESERVE(fixture->sent, fixture->sent_capacity, fixture->sent_count + 1);
    struct alert_fixture_sent *sent = &fixture->sent[fixture->sent_count];
    *sent = (struct alert_fixture_sent){
        .at_ms = fixture->now.ms - ALERT_FIXTURE_START,
        .id = attempt->id,
        .notification = attempt->notification,
        .receiver = arena_str(&fixture->arena, attempt->receiver->name),
        .group_key = arena_str(&fixture->arena, attempt->notification->group_key),
        .integration_index = (size_t)(attempt->integration - attempt->receiver->v),
        .reason = attempt->notification->reason,
        .outcome = SEND_DONE,
    };
    sent->firing_names = alert_names(&fixture->arena, attempt->notification, /*resolved=*/false);
    sent->resolved_names = alert_names(&fixture->arena, attempt->notification, /*resolved=*/true);
    for (size_t i = 0; i < attempt->notification->alerts_count; i++)
        sent->firing |= !attempt->notification->alerts[i].resolved;

    int64_t delay_ms = 2;
    if (fixture->respond)
        sent->outcome = fixture->respond(fixture->respond_arg, sent, &delay_ms);
    mono_ms responds_at = mono_add(fixture->now, delay_ms);
    if (!mono_before(responds_at, attempt->deadline)) { /* The sender enforces the deadline. */
        responds_at = attempt->deadline;
        sent->outcome = SEND_RETRY;
        sent->cancelled = true;
    }
    schedule_response(fixture, responds_at, fixture->sent_count++);

    notify_receivers_release(attempt->receivers);
}

/* Ends a pending attempt immediately. An attempt that the receiver accepted still gets its normal
 * response. */
static void cancel_attempt(struct alert_fixture *fixture, uint64_t id)
{
    for (size_t i = 0; i < fixture->pending_count; i++) {
        struct alert_fixture_sent *sent = &fixture->sent[fixture->pending[i].sent];
        if (sent->id != id || sent->outcome == SEND_DONE)
            continue;
        fixture->pending[i].at = fixture->now;
        sent->cancelled = true;
    }
}

/* Performs and discards the effects of the latest step. */
static void perform_effects(struct alert_fixture *fixture)
{
    for (size_t i = 0; i < fixture->out.n; i++) {
        const struct notify_effect *effect = &fixture->out.v[i];
        switch (effect->kind) {
        case NOTIFY_ATTEMPT:
            perform_attempt(fixture, &effect->attempt);
            break;
        case NOTIFY_CANCEL:
        case NOTIFY_WITHDRAW:
            cancel_attempt(fixture, effect->attempt.id);
            break;
        case NOTIFY_RECORD:
            fixture->records++;
            break;

        /* A replica announces to its peers whether it is ready to send notifications. */
        case NOTIFY_STATUS: {
            struct sender_status status;
            fixture->announces_ready = sender_status_decode(effect->bytes, &status) && status.ready;
            break;
        }
        case NOTIFY_NOTICE:
            fixture->notices[effect->notice.kind]++;
            break;
        }
    }
    notify_out_reset(&fixture->out);
}

void alert_fixture_step(struct alert_fixture *fixture, const struct dispatch_event *event)
{
    fixture->steps++;
    dispatch_step(fixture->dispatcher, fixture->now, alert_fixture_wall(fixture), event,
                  &fixture->out);
    dispatch_check(fixture->dispatcher);
    perform_effects(fixture);
}

/* Passes the response to an attempt to the dispatcher. A failure is reported as a timeout if the
 * attempt was cancelled, as HTTP 429 if the test has set retry_after_ms, and otherwise as HTTP
 * 500. */
static void deliver_response(struct alert_fixture *fixture, size_t index)
{
    struct alert_fixture_sent *sent = &fixture->sent[index];
    sent->responded = true;
    struct notify_result result = {
        .attempt = sent->id,
        .outcome = sent->outcome,
        .reason = sent->cancelled ? SEND_REASON_DEADLINE : SEND_REASON_SERVER,
        .error =
            sent->cancelled ? STR("context deadline exceeded") : STR("unexpected status code 500"),
        .seconds = (double)(fixture->now.ms - ALERT_FIXTURE_START - sent->at_ms) / 1000,
    };
    if (sent->retry_after_ms && !sent->cancelled) {
        result.reason = SEND_REASON_RATE_LIMITED;
        result.error = STR("unexpected status code 429");
        result.retry_after_ms = sent->retry_after_ms > 0 ? sent->retry_after_ms : 0;
    }
    alert_fixture_step(fixture,
                       &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result });
}

/* Returns the response that is due first, or NULL. */
static struct alert_fixture_pending *first_pending(struct alert_fixture *fixture)
{
    struct alert_fixture_pending *first = NULL;
    for (size_t i = 0; i < fixture->pending_count; i++)
        if (!first || mono_before(fixture->pending[i].at, first->at))
            first = &fixture->pending[i];
    return first;
}

/* Advances the virtual clock by ms, stopping at each dispatcher deadline and receiver response. If
 * both are due at the same time, the response comes first. */
void alert_fixture_run(struct alert_fixture *fixture, int64_t ms)
{
    mono_ms end = mono_add(fixture->now, ms);
    for (;;) {
        struct alert_fixture_pending *pending = first_pending(fixture);
        mono_ms next = reporter_deadline(fixture->reporter);
        bool is_response = pending && !mono_before(next, pending->at);
        if (is_response)
            next = pending->at;
        if (mono_before(end, next))
            break;

        if (mono_before(fixture->now, next))
            fixture->now = next;
        if (is_response) {
            size_t sent = pending->sent;
            *pending = fixture->pending[--fixture->pending_count];
            deliver_response(fixture, sent);
        } else {
            /* A step without an event runs the timers that are due. */
            alert_fixture_step(fixture, NULL);
        }
    }
    fixture->now = end;
}

size_t alert_fixture_sent_to(const struct alert_fixture *fixture, const char *receiver)
{
    size_t count = 0;
    for (size_t i = 0; i < fixture->sent_count; i++)
        count += str_eq(fixture->sent[i].receiver, str_c(receiver));
    return count;
}
