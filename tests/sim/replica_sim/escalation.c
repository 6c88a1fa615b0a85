/* An additional workload for escalation, fallback and heartbeats, with its own routes, receivers and
 * checks. Each case is one alert in a group of its own. The checks have these names:
 *
 * - escalation missed: A step, a fallback, HeartbeatMissed or a resolution never arrived.
 * - escalation early: It arrived before it was due, although all clocks were right.
 * - escalation late, escalation duplicate, escalation unwanted: In a run without faults, it did not
 *   arrive on time, arrived twice, or arrived although it was not needed. */
#include "oracle.h"

#include "silence/ack.h"

/* group_interval exceeds every delay, so that it cannot make a notification punctual. */
enum {
    INTERVAL_MS = 70000,
    FIRST_STEP_MS = 20000,
    SECOND_STEP_MS = 50000,
    FALLBACK_MS = 30000,
    HEARTBEAT_TIMEOUT_MS = 40000,
    SEND_MS = 10000, /* The interval of resends and of heartbeats. */
    ACK_MS = 8000,   /* The time from the first post to the acknowledgement. */
    LATE_MS = 4000,
};

enum case_kind { OPEN, ACKED, FAILING, REJECTED, HEALTHY, PINGED, WATCHDOG, NEVER_SENT, CASES };
enum target { PRIMARY, SECOND, THIRD, BACKUP, TARGETS };

/* The instance label of a posted alert, or the name of a heartbeat. */
static const char *const case_names[CASES] = { "open",    "acked",  "failing",  "rejected",
                                               "healthy", "pinged", "watchdog", "never" };
static const char *const target_names[TARGETS] = { "primary", "second", "third", "backup" };

/* The notifications that must arrive, and their delay after the case's start and group_wait. */
static const struct wanted {
    enum case_kind kind;
    enum target target;
    int64_t delay_ms;
} wanted[] = {
    { OPEN, PRIMARY, 0 },
    { OPEN, SECOND, FIRST_STEP_MS },
    { OPEN, THIRD, SECOND_STEP_MS },
    { ACKED, PRIMARY, 0 },
    { HEALTHY, PRIMARY, 0 },
    { FAILING, BACKUP, FALLBACK_MS },
    { REJECTED, BACKUP, 0 },
    { PINGED, PRIMARY, HEARTBEAT_TIMEOUT_MS },
    { WATCHDOG, PRIMARY, HEARTBEAT_TIMEOUT_MS },
    { NEVER_SENT, PRIMARY, HEARTBEAT_TIMEOUT_MS },
};

struct escalation {
    int64_t posted_ms;       /* When the alerts start. */
    int64_t beats_end_ms;    /* When the heartbeats stop. */
    bool recovered;          /* The alerts have resolved, and the heartbeats have resumed. */
    int64_t start_ms[CASES]; /* The first receipt of an alert, or the last of a heartbeat. */
    struct inbox {
        unsigned firing, resolved;
    } inboxes[CASES][TARGETS];
};

void escalation_write_routes(struct buf *yaml)
{
    buf_printf(
        yaml,
        "  routes:\n"
        "  - matchers: ['alertname=~Case|Watchdog|HeartbeatMissed']\n"
        "    receiver: primary\n"
        "    group_by: [instance, heartbeat]\n"
        "    group_interval: %dms\n"
        "    repeat_interval: 4h\n"
        "    routes:\n"
        "    - matchers: ['instance=~open|acked']\n"
        "      escalation: [{after: %dms, receiver: second}, {after: %dms, receiver: third}]\n"
        "    - {matchers: [instance=failing], receiver: failing}\n"
        "    - {matchers: [instance=rejected], receiver: rejecting}\n"
        "    - {matchers: [instance=watchdog], receiver: none}\n"
        "heartbeats:\n"
        "- {name: pinged, timeout: &timeout %dms}\n"
        "- {name: watchdog, timeout: *timeout, matchers: [alertname=Watchdog]}\n"
        "- {name: never, timeout: *timeout}\n",
        INTERVAL_MS, FIRST_STEP_MS, SECOND_STEP_MS, HEARTBEAT_TIMEOUT_MS);
}

void escalation_write_receivers(struct buf *yaml)
{
    buf_printf(
        yaml,
        "- {name: none}\n"
        "- {name: second, webhook_configs: &hook [{url: 'http://hook/'}]}\n"
        "- {name: third, webhook_configs: *hook}\n"
        "- {name: backup, webhook_configs: *hook}\n"
        "- {name: primary, webhook_configs: *hook, fallback: &to {receiver: backup, after: %dms}}\n"
        "- {name: failing, webhook_configs: *hook, fallback: *to}\n"
        "- {name: rejecting, webhook_configs: *hook, fallback: *to}\n",
        FALLBACK_MS);
}

/* ---- Clients ---- */

static struct labels labels_of(struct arena *a, enum case_kind kind)
{
    struct label *v = arena_alloc_array(a, 2, sizeof *v);
    v[0] = (struct label){ STR("alertname"), kind == WATCHDOG ? STR("Watchdog") : STR("Case") };
    v[1] = (struct label){ STR("instance"), str_c(case_names[kind]) };
    return (struct labels){ v, 2 };
}

/* Posts an alert without a start time, as the API would decode it. */
static void post(struct sim *s, struct node *n, enum case_kind kind, bool firing)
{
    const struct wire_time now = wire_time_from_ms(node_clock(s, n));
    struct request *r = node_request_new(ENGINE_PUT_ALERTS);
    struct alert_spec *spec = ARENA_NEW(&r->arena, struct alert_spec);
    *spec = (struct alert_spec){ .labels = labels_of(&r->arena, kind),
                                 .generator_url = STR_EMPTY,
                                 .starts_at = now,
                                 .ends_at = wire_time_add_ms(now, firing ? 3600000 : 0),
                                 .updated_at = now };
    r->engine.specs = spec;
    r->engine.specs_count = 1;
    node_submit(n, r);
}

/* Each post goes to one replica, so the others learn of it only through replication. */
static void send_alerts(struct sim *s, struct event *e)
{
    struct escalation *x = s->escalation;
    if (x->recovered)
        return;
    sim_schedule(s, SEND_MS, *e);

    for (enum case_kind kind = OPEN; kind <= HEALTHY; kind++) {
        struct node *n = node_pick_awake(s);
        if (!n)
            return;
        x->start_ms[kind] = earlier(x->start_ms[kind], s->now_ms);
        post(s, n, kind, true);
    }
}

static void send_heartbeats(struct sim *s, struct event *e)
{
    struct escalation *x = s->escalation;
    struct node *n = node_pick_awake(s);
    sim_schedule(s, SEND_MS, *e);
    if (!n || (s->now_ms > x->beats_end_ms && !x->recovered))
        return;

    x->start_ms[PINGED] = x->start_ms[WATCHDOG] = s->now_ms;
    post(s, n, WATCHDOG, true);
    struct request *r = node_request_new(ENGINE_PUT_ALERTS);
    r->engine.heartbeat = str_c(case_names[PINGED]);
    node_submit(node_pick_awake(s), r);
}

/* The ordinary workload does not know this acknowledgement, which covers none of its alerts. */
static void acknowledge(struct sim *s, struct event *e)
{
    struct node *n = node_pick_awake(s);
    (void)e;
    if (!n)
        return;

    const struct wire_time now = wire_time_from_ms(node_clock(s, n));
    struct request *r = node_request_new(ENGINE_SET_SILENCE);
    const fingerprint fp = labels_fingerprint(labels_of(&r->arena, ACKED));
    struct silence_spec *spec = ARENA_NEW(&r->arena, struct silence_spec);
    *spec = ack_encode(&r->arena, &(struct ack_spec){ .alerts = &fp,
                                                      .alerts_count = 1,
                                                      .created_at = now,
                                                      .expires_at = wire_time_add_ms(now, 3600000),
                                                      .created_by = STR("user"),
                                                      .comment = STR("investigating") });
    r->engine.silence = spec;
    node_submit(n, r);
}

void escalation_start(struct sim *s)
{
    struct escalation *x = s->escalation = ARENA_NEW(&s->arena, struct escalation);
    x->posted_ms = sim_between(s, 20000, 170000);
    x->beats_end_ms = sim_between(s, 30000, 170000);
    for (enum case_kind kind = OPEN; kind <= HEALTHY; kind++)
        x->start_ms[kind] = NEVER;

    sim_schedule(s, x->posted_ms, (struct event){ .run = send_alerts });
    sim_schedule(s, x->posted_ms + ACK_MS, (struct event){ .run = acknowledge });
    sim_schedule(s, sim_between(s, 0, SEND_MS), (struct event){ .run = send_heartbeats });
}

/* ---- Receivers ---- */

static size_t index_of(const char *const *names, size_t count, struct str name)
{
    size_t i = 0;
    while (i < count && !str_eq(str_c(names[i]), name))
        i++;
    ASSERT(i < count);
    return i;
}

static const struct wanted *find_wanted(enum case_kind kind, enum target target)
{
    for (const struct wanted *w = wanted; w < wanted + ARRAY_LEN(wanted); w++)
        if (w->kind == kind && w->target == target)
            return w;
    return NULL;
}

/* A fault may hide a heartbeat or a successful delivery, but only a wrong clock advances a step. */
static void check_time(struct sim *s, const struct node *n, const struct wanted *w)
{
    const int64_t due_ms = s->escalation->start_ms[w->kind] + GROUP_WAIT_MS + w->delay_ms;
    const bool is_step = w->target == SECOND || w->target == THIRD;
    const bool is_exact =
        !s->scenario.faults || (is_step && !(s->scenario.faults & BIT(FAULT_CLOCK_SKEW)));

    /* A heartbeat is first expected when a replica is active. */
    const int64_t late_ms = LATE_MS + (w->kind == NEVER_SENT ? 20000 : 0);
    if (is_exact && s->now_ms < due_ms)
        sim_fail(s, n, "escalation early", "%s is due at %.3f s", case_names[w->kind],
                 (double)due_ms / 1000);
    if (!s->scenario.faults && s->now_ms > due_ms + late_ms)
        sim_fail(s, n, "escalation late", "%s was due at %.3f s", case_names[w->kind],
                 (double)due_ms / 1000);
}

enum send_outcome escalation_receive(struct node *n, const struct notification *notification,
                                     bool reachable)
{
    struct sim *s = n->sim;
    if (!reachable || str_eq(notification->receiver, STR("failing")))
        return SEND_RETRY;
    if (str_eq(notification->receiver, STR("rejecting")))
        return SEND_FAIL;

    ASSERT(notification->alerts_count == 1);
    const enum case_kind kind =
        (enum case_kind)index_of(case_names, CASES, notification->group_labels.v[0].value);
    const enum target target = (enum target)index_of(target_names, TARGETS, notification->receiver);
    const struct wanted *w = find_wanted(kind, target);
    struct inbox *inbox = &s->escalation->inboxes[kind][target];
    const bool resolved = notification->alerts[0].resolved;
    TRACE(s, n, "NOTIFIES %s of %s=%s", target_names[target], case_names[kind],
          resolved ? "resolved" : "firing");

    const unsigned count = resolved ? ++inbox->resolved : ++inbox->firing;
    if (!s->scenario.faults && (!w || (resolved && !s->escalation->recovered)))
        sim_fail(s, n, "escalation unwanted", "%s was sent to %s", case_names[kind],
                 target_names[target]);
    else if (!s->scenario.faults && count > 1)
        sim_fail(s, n, "escalation duplicate", "%s was sent to %s again", case_names[kind],
                 target_names[target]);
    else if (w && !resolved)
        check_time(s, n, w);
    return SEND_DONE;
}

/* ---- The end of the run ---- */

/* A flush that a fault has disturbed must time out before the next one can send. */
int64_t escalation_limit_ms(const struct scenario *c)
{
    return 2 * (INTERVAL_MS + (int64_t)c->nodes * c->peer_timeout_ms) + SEND_MS + FALLBACK_MS;
}

static void resolve_alerts(struct sim *s, struct event *e)
{
    (void)e;
    for (enum case_kind kind = OPEN; kind <= HEALTHY; kind++)
        post(s, node_pick_awake(s), kind, false);
}

void escalation_recover(struct sim *s)
{
    struct escalation *x = s->escalation;
    for (const struct wanted *w = wanted; w < wanted + ARRAY_LEN(wanted); w++) {
        struct inbox *inbox = &x->inboxes[w->kind][w->target];
        if (inbox->firing == 0)
            sim_fail(s, NULL, "escalation missed", "%s was not sent to %s", case_names[w->kind],
                     target_names[w->target]);
        inbox->resolved = 0;
    }

    /* A resolution could lose against a simultaneous resend to another replica. */
    x->recovered = true;
    sim_schedule(s, BROADCAST_MS, (struct event){ .run = resolve_alerts });
}

void escalation_check_resolutions(struct sim *s)
{
    for (const struct wanted *w = wanted; w < wanted + ARRAY_LEN(wanted); w++)
        if (w->kind != NEVER_SENT && s->escalation->inboxes[w->kind][w->target].resolved == 0)
            sim_fail(s, NULL, "escalation missed", "the resolution of %s was not sent to %s",
                     case_names[w->kind], target_names[w->target]);
}
