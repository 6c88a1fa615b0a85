/* Simulates five replicas with the real stores, dispatchers and send leases (lib/alert_fixture.h)
 * on the real gossip protocol (lib/gossip_fixture.h). Senders post alerts to every replica,
 * silences are created on any replica, and one receiver gets all notifications.
 *
 *      cluster_sim [--seeds N] [--seed S] [--jobs J]
 *
 * A seed selects one of four kinds of run. A mild run combines loss, delay, duplicated and
 * reordered packets, clock skew, pauses, and outages too short for a peer to be declared dead. A
 * broken run adds a receiver that fails for one replica or for all. A wild run has one-way and
 * two-way partitions, long pauses, crashes, departures, restarts with the old state under the old
 * or a new name, and members that behave like Alertmanager. One random replica always stays alive.
 * At the end all faults stop, stopped replicas restart, and new groups fire. The checks are listed
 * by the names that failure messages use:
 *
 * - members: The running replicas agree on the membership.
 * - silence: Every replica has every acknowledged silence.
 * - unsaid: Every firing alert that is not muted is notified within its bound, even during faults.
 * - twice: The receiver accepts no duplicate notification. In wild runs, this applies only to
 *   groups that fire after the faults end.
 * - muted: An alert that is silenced on all replicas is not notified.
 *
 * A timed run has a reliable network, Alertmanager-like nodes at random positions, groups that are
 * stable and then change, and reloads. Alerts fire one after another, each during a fault: a
 * replica's requests hang, the receiver fails once or twice, a replica disappears one second before
 * the notification is due, or a replica is paused while the alert is silenced elsewhere. The checks
 * for each alert are:
 *
 * - late: The notification is no later than Alertmanager's peer wait would make it. A replica whose
 *   requests hang causes that delay only once.
 * - muted: A silenced alert is not notified, even by a replica that resumes from a pause.
 * - twice: As above.
 *
 * The seed determines the whole run. The program prints it and, on failure, how to replay it. */
#include "base/bytes.h"
#include "base/crypto/aead.h"
#include "base/mem.h"
#include "cluster/startup.h"
#include "lib/alert_fixture.h"
#include "lib/gossip_fixture.h"
#include "lib/seeds.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    NODES = 5,
    SENDERS = 14,
    FINAL = 3, /* Senders that fire only at the end. One more sender is silenced. */
    PAGES = 6, /* Senders in timed runs, which fire one after another. */
    TEAMS = 3 + PAGES,
    SILENCES_MAX = 24,
    ACCEPTED_MAX = 512,
    GROUPS_MAX = 32,
    PEER_TIMEOUT_MS = 15000,
    CLAIM_MS = LEASE_AGE_MAX_MS,
    RESEND_MS = 15000,
    LIFE_MS = 240000,
    TURN_LEAD_MS = 3000, /* Matches the alert thread. */
    TURN_EVERY_MS = 2000,
    SETTLE_MAX_MS = 400000,
    SKEW_MS = 5000,
    MILD_PAUSE_MS = 6000,
    PAGE_SLACK_MS = 2500,
    CROSSED_MS = 1000,
    MILD_CUT_MS = 4000, /* Too short to declare a peer dead, which would change the peer waits. */
};

struct replica_node {
    struct alert_fixture a;
    struct replicated_state states[2];
    int64_t skew_ms, paused_until, turn_reported;
    bool alive, ready;
    bool woken; /* The node resumed from a pause, and the dispatcher has not been informed yet. */
    size_t turns_count, absent;
    unsigned generation;
    struct buf timers;
    uint64_t sync_id; /* A synchronization request that is sent after the step. */
    uint64_t last_sync_id;
    int64_t held_until; /* The end of the synchronization in progress, or 0. */
    struct buf
        said; /* records and claims that go out when the step is over: to, zero, key, zero, le32 length, bytes */

    /* The alerts that were posted while the node was paused. */
    bool due[SENDERS + FINAL + 1 + PAGES];

    /* In timed runs, the time of the first request that got no response, or 0. */
    int64_t hangs_since;
    bool hangs;
    bool doubts; /* The receiver is reachable again but has not responded since. */
};
struct sender {
    char labels[96];
    struct labels set;
    uint64_t hash;
    int team;
    bool firing;
    int64_t since_ms, sent_ms;
};
struct accepted { /* A notification that the receiver accepts at a future time. */
    int64_t at_ms;
    size_t node, sent;
};
struct group { /* The receiver's view of a group. */
    struct str key;
    size_t node, sent; /* The replica and attempt of the last accepted notification. */
    bool any, unknown; /* `unknown`: the sender may not know that its last attempt was accepted. */
    unsigned count, refused;
    int64_t accepted_ms;
};
enum kind { MILD, BROKEN, WILD, TIMED };
enum { FIRST_PAGE = SENDERS + FINAL + 1 };
struct sim {
    struct gossip_sim *world;
    struct rng rng;
    uint64_t seed;
    enum kind kind;
    bool mild; /* not wild */
    const char *config;
    size_t survivor;
    struct replica_node nodes[NODES];
    struct sender senders[SENDERS + FINAL + 1 + PAGES];
    unsigned refusals; /* How many attempts for a new group the receiver rejects. */
    struct accepted accepted[ACCEPTED_MAX];
    size_t accepted_count;
    struct group groups[GROUPS_MAX];
    size_t groups_count;
    char silences[SILENCES_MAX][SILENCE_ID_TEXT];
    size_t silences_count;
    bool silenced[TEAMS];
    int64_t broken_until, broken_last;
    size_t broken_node; /* NODES means all replicas. */
    int64_t ready_ms;   /* The time from which the surviving replica can send. */
    int64_t cut_until;
    bool verbose;
    size_t attempts;
    const char *failure;
    char detail[256];
    struct arena arena;
};

static int64_t now_ms(const struct sim *s)
{
    return gossip_sim_now(s->world);
}

static void fail(struct sim *s, const char *what, struct str detail)
{
    if (s->failure)
        return;
    s->failure = what;
    (void)snprintf(s->detail, sizeof s->detail, "at %lld ms: %.*s", (long long)now_ms(s),
                   STR_ARG(detail));
}

/* Prints one line of the trace when a single seed is replayed. */
static void tell(const struct sim *s, const char *what, size_t i, struct str detail)
{
    if (s->verbose)
        printf("%9lld %zu %s %.*s\n", (long long)now_ms(s), i, what, STR_ARG(detail));
}

static void tell_claim(const struct sim *s, size_t i, const char *what, uint64_t key, struct str to)
{
    if (s->verbose)
        printf("%9lld %zu %s %llx %.*s\n", (long long)now_ms(s), i, what, (unsigned long long)key,
               STR_ARG(to));
}

static struct sim *current; /* Replica callbacks receive only the replica's index. */

/* ---- A replica, wired as in server/alertmanager/alert_thread.c ---- */

static bool awake(const struct sim *s, size_t i)
{
    return s->nodes[i].alive && now_ms(s) >= s->nodes[i].paused_until;
}

static void set_clock(struct sim *s, size_t i)
{
    struct replica_node *n = &s->nodes[i];
    mono_ms now = { ALERT_FIXTURE_START + SKEW_MS + n->skew_ms + now_ms(s) };
    if (mono_before(n->a.now, now))
        n->a.now = now;
    if (!n->alive)
        return;

    /* These steps stand in for the startup sequence of the server. */
    if (n->woken) {
        n->woken = false;
        n->sync_id = ++n->last_sync_id;
        n->held_until = now_ms(s) + STARTUP_SYNC_MS;
        alert_fixture_step(&n->a,
                           &(struct dispatch_event){ .kind = DISPATCH_PAUSED, .hold = true });
    } else if (n->held_until && now_ms(s) >= n->held_until) {
        n->held_until = 0;
        alert_fixture_step(&n->a, &(struct dispatch_event){ .kind = DISPATCH_HOLD });
    }
}

/* Queues a message until the replica's step ends. Sending can fire gossip timers that report
 * membership changes, which must not happen inside a step. */
static void say_later(struct sim *s, size_t i, struct str to, struct str key, struct str bytes)
{
    struct buf *said = &s->nodes[i].said;
    buf_str(said, to);
    buf_byte(said, 0);
    buf_str(said, key);
    buf_byte(said, 0);
    buf_le32(said, u32_from_size(bytes.n));
    buf_str(said, bytes);
}

static void say_now(struct sim *s, size_t i)
{
    struct buf said = s->nodes[i].said;
    struct str rest = buf_view(&said);
    s->nodes[i].said = (struct buf){ 0 };
    while (rest.n) {
        struct str to = str_sub(rest, 0, str_find_byte(rest, 0));
        rest = str_from(rest, to.n + 1);
        struct str key = str_sub(rest, 0, str_find_byte(rest, 0));
        rest = str_from(rest, key.n + 1);
        struct str bytes = str_sub(rest, 4, get_le32(rest.p));
        rest = str_from(rest, 4 + bytes.n);
        if (to.n)
            gossip_sim_send(s->world, i, to, key, bytes);
        else
            gossip_sim_broadcast(s->world, i, key, bytes);
    }
    buf_deinit(&said);
    if (s->nodes[i].sync_id)
        gossip_sim_compare(s->world, i, s->nodes[i].sync_id);
    s->nodes[i].sync_id = 0;
}

static void on_record(void *arg, struct str bytes)
{
    say_later(current, (size_t)(uintptr_t)arg, STR_EMPTY, STR("nfl"), bytes);
}

static void on_lease_message(void *arg, struct str to, struct str bytes)
{
    static const char *const words[] = { [LEASE_RELEASE] = "fails",
                                         [LEASE_REQUEST_EARLY] = "asks",
                                         [LEASE_REQUEST] = "is due",
                                         [LEASE_GRANT] = "says yes",
                                         [LEASE_DENY] = "is busy" };
    struct lease_message m;
    struct lease_reader r;
    for (lease_reader_init(&r, bytes); lease_reader_next(&r, &m);)
        tell_claim(current, (size_t)(uintptr_t)arg, words[m.kind], m.key, to);
    say_later(current, (size_t)(uintptr_t)arg, to, STR(LEASE_GOSSIP_KEY), bytes);
}

static void compared(void *arg, struct gossip_sim *w, size_t i, uint64_t tag)
{
    struct sim *s = arg;
    (void)w;
    if (s->nodes[i].held_until && tag == s->nodes[i].last_sync_id)
        s->nodes[i].held_until = now_ms(s);
    set_clock(s, i);
    tell(s, "has heard the others", i, STR_EMPTY);
}

static void ignore_record(void *arg, struct str record)
{
    bool *news = arg;
    (void)record;
    *news = true;
}

static void merge(struct sim *s, size_t i, const struct replicated_state *r, struct str bytes)
{
    struct str rest = bytes;
    struct err err;
    bool news = false;
    if (!r->check(bytes, &err)) {
        fail(s, "a peer's records do not decode", err_text(&err));
        return;
    }
    while (rest.n)
        rest = str_from(rest, r->merge(r->state, alert_fixture_wall(&s->nodes[i].a), rest, 500,
                                       ignore_record, &news));
    if (news && bytes.n <= GOSSIP_RELAY_BYTES_MAX)
        gossip_sim_relay(s->world, i, r->key, bytes);
    alert_fixture_step(&s->nodes[i].a, NULL);
}

static void deliver(void *arg, struct gossip_sim *w, size_t i, struct str key, struct str bytes,
                    bool full)
{
    struct sim *s = arg;
    struct replica_node *n = &s->nodes[i];
    struct lease_message claim;
    struct lease_reader r;
    (void)w;
    (void)full;
    set_clock(s, i);
    for (size_t k = 0; k < ARRAY_LEN(n->states); k++)
        if (str_eq(n->states[k].key, key))
            merge(s, i, &n->states[k], bytes);
    if (!str_eq(key, STR(LEASE_GOSSIP_KEY)))
        return;
    for (lease_reader_init(&r, bytes); lease_reader_next(&r, &claim);)
        alert_fixture_step(&n->a, &(struct dispatch_event){ .kind = DISPATCH_LEASES,
                                                            .leases = &claim,
                                                            .leases_count = 1 });
}

static void state(void *arg, struct gossip_sim *w, size_t i, bool own, struct buf *out)
{
    struct sim *s = arg;
    struct buf data = { 0 };
    (void)w;
    (void)own;
    for (size_t k = 0; k < ARRAY_LEN(s->nodes[i].states); k++) {
        buf_reset(&data);
        replica_encode_all(&s->nodes[i].states[k], &data);
        gossip_full_state_add(out, s->nodes[i].states[k].key, buf_view(&data));
    }
    buf_deinit(&data);
}

/* Describes a peer as server/alertmanager/gossip_thread.c does: a recently failed peer is still in
 * the view but is not a member. */
static struct lease_member claims_as(struct sim *s, size_t i, struct str name)
{
    struct gossip *g = gossip_sim_gossip(s->world, i);
    struct gossip_member m;
    for (size_t k = 0; k < gossip_nodes_count(g); k++) {
        gossip_node_at(g, k, &m);
        bool member = m.state == GOSSIP_ALIVE || m.state == GOSSIP_SUSPECT;
        if (str_eq(m.name, name))
            return (struct lease_member){ name, m.tocsin && member, m.tocsin && !member };
    }
    return (struct lease_member){ .name = name };
}

/* Reduces the view to that of Alertmanager, which knows neither leases nor failed peers. */
static size_t as_upstream(struct lease_members *m, struct lease_member *v)
{
    size_t n = 0, self = m->self;
    for (size_t k = 0; k < m->n; k++) {
        if (v[k].absent)
            continue;
        if (k == self)
            m->self = n;
        v[n++] = (struct lease_member){ .name = v[k].name };
    }
    return n;
}

static void tell_members(struct sim *s, size_t i)
{
    struct peer_view v;
    struct lease_member members[NODES * 4];
    peer_view_get(gossip_sim_peer(s->world, i), &v);
    size_t n = v.send_order_count < ARRAY_LEN(members) ? v.send_order_count : ARRAY_LEN(members);
    for (size_t k = 0; k < n; k++)
        members[k] = claims_as(s, i, v.send_order[k]);
    struct lease_members all = { members, n, v.send_position };
    if (gossip_sim_is_upstream(s->world, i))
        all.n = as_upstream(&all, members);
    s->nodes[i].ready = v.ready;
    char text[60];
    size_t absent = 0;
    for (size_t k = 0; k < all.n; k++)
        absent += members[k].absent;
    (void)snprintf(text, sizeof text, "is %zu of %zu, %zu absent, %s", all.self, all.n, absent,
                   v.ready ? "settled" : "settling");
    tell(s, text, i, STR_EMPTY);
    s->nodes[i].turns_count = v.send_order_count;
    s->nodes[i].absent = absent;
    set_clock(s, i);
    if (n && v.send_position < n)
        alert_fixture_peers(&s->nodes[i].a, &all, v.ready);
}

static void member(void *arg, struct gossip_sim *w, size_t i, const struct gossip_effect *e)
{
    (void)w;
    tell(arg,
         e->kind != GOSSIP_MEMBER_LEFT ? "hears of"
         : e->dead                     ? "misses"
                                       : "hears the good-bye of",
         i, e->name);
    tell_members(arg, i);
}

static void crashed(void *arg, struct gossip_sim *w, size_t i)
{
    struct sim *s = arg;
    struct replica_node *n = &s->nodes[i];
    size_t cursor = 0;
    (void)w;
    n->alive = n->ready = false;
    tell(s, "dies", i, STR_EMPTY);
    buf_reset(&n->timers);
    if (rng_below(&s->rng, 2))
        (void)dispatch_snapshot_timers(n->a.d, n->a.now, alert_fixture_wall(&n->a), &cursor,
                                       SIZE_MAX, &n->timers);
    alert_fixture_stop_dispatch(&n->a);
    buf_reset(&n->said);
    n->sync_id = 0;
    n->held_until = 0;
}

#define CONFIG(interval)                                                                           \
    "route:\n"                                                                                     \
    "  receiver: r\n"                                                                              \
    "  group_by: [alertname]\n"                                                                    \
    "  group_wait: 2s\n"                                                                           \
    "  group_interval: " interval "\n"                                                             \
    "  repeat_interval: 4h\n"                                                                      \
    "inhibit_rules:\n"                                                                             \
    "- source_matchers: ['alertname=\"A0\"']\n"                                                    \
    "  target_matchers: ['alertname=\"A1\"']\n"                                                    \
    "  equal: [team]\n"                                                                            \
    "receivers:\n"                                                                                 \
    "- name: r\n"                                                                                  \
    "  webhook_configs:\n"                                                                         \
    "  - url: http://x/\n"
static const char config_usual[] = CONFIG("20s"),
                  /* The interval is shorter than the peer timeout. */
    config_short[] = CONFIG("8s");
enum { GROUP_WAIT_MS = 2000, GROUP_INTERVAL_MS = 20000 };

static void start(struct sim *s, size_t i, bool new_name)
{
    struct replica_node *n = &s->nodes[i];
    struct wire_time stopped = alert_fixture_wall(&n->a);
    struct str rest = buf_view(&n->timers), record;
    struct arena arena;
    set_clock(s, i);
    alert_fixture_init_dispatch(&n->a);
    (void)alert_store_restored(n->a.alerts, stopped, alert_fixture_wall(&n->a));
    arena_init(&arena, ARENA_NO_LIMIT);
    while (alert_snapshot_next(&rest, &record)) {
        struct alert_record r;
        struct err err;
        if (alert_record_parse(&arena, record, &r, &err))
            dispatch_restore_timer(n->a.d, &r.timer);
    }
    arena_deinit(&arena);
    alert_fixture_configure(&n->a, s->config);
    n->alive = true;
    n->woken = false;
    n->paused_until = 0;
    n->generation += new_name;
    tell(s, "starts", i, STR_EMPTY);
    gossip_sim_start(s->world, i, n->generation);
    if (i == s->survivor)
        s->ready_ms = INT64_MAX;
}

/* ---- The receiver ---- */

static struct group *group_of(struct sim *s, struct str key)
{
    for (size_t i = 0; i < s->groups_count; i++)
        if (str_eq(s->groups[i].key, key))
            return &s->groups[i];
    ASSERT(s->groups_count < GROUPS_MAX);
    struct group *g = &s->groups[s->groups_count++];
    *g = (struct group){ .key = arena_str(&s->arena, key) };
    return g;
}

static enum send_outcome respond(void *arg, struct alert_fixture_sent *sent, int64_t *delay_ms)
{
    struct sim *s = current;
    size_t i = (size_t)(uintptr_t)arg;
    *delay_ms =
        1 + (int64_t)rng_below(&s->rng, rng_below(&s->rng, 10) || s->kind == TIMED ? 100 : 2000);
    s->attempts++;
    tell(s, sent->firing_count ? "tries firing" : "tries resolved", i, sent->group_key);
    tell(s, "   what", (size_t)sent->reason, sent->alerts);
    if (now_ms(s) < s->broken_until && (s->broken_node == NODES || s->broken_node == i))
        return SEND_RETRY;
    if (s->nodes[i].hangs) {
        if (!s->nodes[i].hangs_since)
            s->nodes[i].hangs_since = now_ms(s);
        *delay_ms = INT32_MAX;
        return SEND_RETRY;
    }
    if (s->refusals && group_of(s, sent->group_key)->refused++ < s->refusals) {
        *delay_ms = 5;
        return SEND_RETRY;
    }
    s->nodes[i].doubts = false;
    if (s->accepted_count == ACCEPTED_MAX)
        fail(s, "too many notifications under way", sent->group_key);
    else
        s->accepted[s->accepted_count++] =
            (struct accepted){ now_ms(s) + *delay_ms, i, (size_t)(sent - s->nodes[i].a.sent) };
    return SEND_DONE;
}

static bool has(const uint64_t *v, size_t n, uint64_t x)
{
    for (size_t i = 0; i < n; i++)
        if (v[i] == x)
            return true;
    return false;
}

static bool is_subset(const uint64_t *a, size_t a_count, const uint64_t *b, size_t b_count)
{
    for (size_t i = 0; i < a_count; i++)
        if (!has(b, b_count, a[i]))
            return false;
    return true;
}

static bool any_has_just_woken(const struct sim *s)
{
    for (size_t i = 0; i < NODES; i++) {
        int64_t since = now_ms(s) - s->nodes[i].paused_until;
        if (s->nodes[i].paused_until > 0 && since >= 0 && since < CROSSED_MS)
            return true;
    }
    return false;
}

static void accept_one(struct sim *s, const struct accepted *x)
{
    const struct alert_fixture_sent *a = &s->nodes[x->node].a.sent[x->sent];
    struct group *g = group_of(s, a->group_key);
    tell(s, "is accepted:", x->node, a->group_key);
    bool in_any_order = false;
    if (g->any) {
        const struct alert_fixture_sent *last = &s->nodes[g->node].a.sent[g->sent];
        bool news = !is_subset(a->firing_hashes, a->firing_count, last->firing_hashes,
                               last->firing_count) ||
                    (a->firing_count == 0 && last->firing_count) ||
                    !is_subset(a->resolved_hashes, a->resolved_count, last->resolved_hashes,
                               last->resolved_count);
        bool must_be = s->mild || str_find(g->key, STR("Final")) != STR_NPOS;

        /* A duplicate is unavoidable in three cases. An Alertmanager node and another node do not
         * know of each other's attempts until the log entry arrives. With packet loss, a replica
         * that resumes during another's attempt may send or grant a lease. A replica may wrongly
         * consider a peer dead. */
        bool with_upstream = gossip_sim_is_upstream(s->world, x->node) ||
                             gossip_sim_is_upstream(s->world, g->node) || any_has_just_woken(s) ||
                             s->nodes[x->node].absent || s->nodes[g->node].absent;
        bool crossed = with_upstream && now_ms(s) - g->accepted_ms < CROSSED_MS;
        bool given_up =
            crossed || g->unknown ||
            a->cancelled; /* It was accepted after the flush timed out, so no replica knows. */
        if (!news && must_be && !given_up) {
            char text[200];
            int n = snprintf(text, sizeof text, "%.*s by %zu at %lld, before by %zu at %lld",
                             STR_ARG(g->key), x->node, (long long)a->at_ms, g->node,
                             (long long)last->at_ms);
            fail(s, "twice", str_of(text, (size_t)n < sizeof text ? (size_t)n : sizeof text - 1));
        }
        bool same =
            a->firing_count == last->firing_count &&
            is_subset(a->firing_hashes, a->firing_count, last->firing_hashes, last->firing_count);
        in_any_order = !same && crossed;
    }
    g->any = true;
    g->unknown = a->cancelled || !awake(s, x->node) ||
                 in_any_order; /* No replica learns of it or knows which came last. */
    g->node = x->node;
    g->sent = x->sent;
    g->accepted_ms = now_ms(s);
    g->count++;
}

static void accept_due(struct sim *s)
{
    for (;;) {
        size_t first = s->accepted_count;
        for (size_t i = 0; i < s->accepted_count; i++)
            if (s->accepted[i].at_ms <= now_ms(s) &&
                (first == s->accepted_count || s->accepted[i].at_ms < s->accepted[first].at_ms))
                first = i;
        if (first == s->accepted_count)
            return;
        struct accepted x = s->accepted[first];
        memmove(&s->accepted[first], &s->accepted[first + 1],
                (s->accepted_count - first - 1) * sizeof x);
        s->accepted_count--;
        accept_one(s, &x);
    }
}

/* ---- Time ---- */

static int64_t to_world(const struct sim *s, size_t i, mono_ms at)
{
    return at.ms == INT64_MAX ? INT64_MAX
                              : at.ms - ALERT_FIXTURE_START - SKEW_MS - s->nodes[i].skew_ms;
}

static int64_t turn_due(const struct sim *s, size_t i)
{
    const struct replica_node *n = &s->nodes[i];
    int64_t turn = to_world(s, i, dispatch_next_dedup_time(n->a.d));
    if (turn == INT64_MAX)
        return turn;
    turn -= TURN_LEAD_MS;
    return turn < n->turn_reported + TURN_EVERY_MS ? n->turn_reported + TURN_EVERY_MS : turn;
}

static int64_t app_next(const struct sim *s, size_t i)
{
    const struct replica_node *n = &s->nodes[i];
    if (!n->alive)
        return INT64_MAX;
    mono_ms next = dispatch_deadline(n->a.d);
    for (size_t k = 0; k < n->a.pending_count; k++)
        next = mono_min(next, n->a.pending[k].at);
    int64_t t = to_world(s, i, next), turn = turn_due(s, i);
    t = turn < t ? turn : t;
    t = t < n->paused_until ? n->paused_until : t;
    return t < now_ms(s) ? now_ms(s) : t;
}

static void post(struct sim *s, size_t i, const struct sender *x)
{
    set_clock(s, i);
    int64_t ago = x->since_ms - now_ms(s);
    if (x->firing)
        (void)alert_fixture_post_at(&s->nodes[i].a, x->labels, ago, LIFE_MS);
    else
        (void)alert_fixture_post_at(&s->nodes[i].a, x->labels, ago - 1, ago);
}

static void run_app(struct sim *s, size_t i)
{
    struct replica_node *n = &s->nodes[i];
    set_clock(s, i);
    for (size_t k = 0; k < ARRAY_LEN(n->due); k++)
        if (n->due[k]) {
            n->due[k] = false;
            post(s, i, &s->senders[k]);
        }
    alert_fixture_run(&n->a, 0);
    if (now_ms(s) >= turn_due(s, i)) {
        n->turn_reported = now_ms(s);
        gossip_sim_compare(s->world, i, 0);
    }
}

static void note_readiness(struct sim *s)
{
    for (size_t i = 0; i < NODES; i++) {
        struct peer_view v;
        if (!awake(s, i))
            continue;
        peer_view_get(gossip_sim_peer(s->world, i), &v);
        if (v.ready == s->nodes[i].ready && v.send_order_count == s->nodes[i].turns_count)
            continue;
        tell_members(s, i);
        if (i == s->survivor && v.ready)
            s->ready_ms = now_ms(s);
    }
}

static void run(struct sim *s, int64_t ms)
{
    int64_t end = now_ms(s) + ms;
    note_readiness(s);
    while (now_ms(s) < end && !s->failure) {
        int64_t t = gossip_sim_next(s->world);
        for (size_t i = 0; i < NODES; i++) {
            int64_t next = app_next(s, i);
            t = next < t ? next : t;
        }
        t = t < end ? t : end;
        gossip_sim_run(s->world, t > now_ms(s) ? t - now_ms(s) : 0);
        for (size_t i = 0; i < NODES; i++)
            if (awake(s, i) && app_next(s, i) <= now_ms(s))
                run_app(s, i);
        for (size_t i = 0; i < NODES; i++)
            say_now(s, i);
        accept_due(s);
    }
}

/* ---- Events and faults ---- */

static void send(struct sim *s, size_t k)
{
    struct sender *x = &s->senders[k];
    x->sent_ms = now_ms(s);
    for (size_t i = 0; i < NODES; i++) {
        if (awake(s, i))
            post(s, i, x);
        else if (s->nodes[i].alive)
            s->nodes[i].due[k] = true;
    }
}

static void set_firing(struct sim *s, size_t k, bool firing)
{
    s->senders[k].firing = firing;
    s->senders[k].since_ms = now_ms(s);
    tell(s, firing ? "fires" : "resolves", k, str_c(s->senders[k].labels));
    send(s, k);
}

static void make_silence(struct sim *s, size_t i, int team)
{
    char value[8], id[SILENCE_ID_TEXT];
    if (s->silences_count == SILENCES_MAX || !awake(s, i))
        return;
    (void)snprintf(value, sizeof value, "t%d", team);
    struct replica_node *n = &s->nodes[i];
    set_clock(s, i);
    const struct matcher m = { .op = MATCH_EQ, .name = STR("team"), .value = str_c(value) };
    const struct matchers set = { (struct matcher *)(uintptr_t)&m, 1 };
    struct silence_spec spec = { .id = STR_EMPTY,
                                 .sets = &set,
                                 .sets_count = 1,
                                 .starts_at = alert_fixture_at(&n->a, 0),
                                 .ends_at = alert_fixture_at(&n->a, 7200000),
                                 .created_by = STR("me"),
                                 .comment = STR("c") };
    struct silence_changes changes;
    struct err err;
    struct buf record = { 0 };
    if (!silence_store_set(n->a.silences, alert_fixture_wall(&n->a), &spec, &n->a.rng, id, &changes,
                           &err)) {
        fail(s, "a silence is refused", err_text(&err));
        return;
    }
    for (size_t k = 0; k < changes.n; k++) {
        buf_reset(&record);
        silence_record_append(&record, changes.v[k].silence);
        gossip_sim_broadcast(s->world, i, STR("sil"), buf_view(&record));
    }
    buf_deinit(&record);
    silence_store_apply(n->a.silences, &changes);
    silence_changes_deinit(&changes);
    memcpy(s->silences[s->silences_count++], id, sizeof id);
    s->silenced[team] = true;
    alert_fixture_step(&n->a, NULL);
}

static void break_receiver(struct sim *s)
{
    if (now_ms(s) < s->broken_until)
        return;
    s->broken_until = now_ms(s) + (int64_t)rng_below(&s->rng, s->mild ? 20000 : 60000);
    s->broken_node = rng_below(&s->rng, 2) ? NODES : (size_t)rng_below(&s->rng, NODES);
    tell(s, "cannot reach the receiver", s->broken_node, STR_EMPTY);
}

static void pause_node(struct sim *s, size_t i, int64_t ms)
{
    if (!awake(s, i))
        return;
    s->nodes[i].paused_until = now_ms(s) + ms;
    s->nodes[i].woken = ms > 1000;
    tell(s, "pauses", i, STR_EMPTY);
    gossip_sim_pause(s->world, i, ms);
}

/* Creates a random partition. In mild runs it is short and leaves every node reachable indirectly.
 */
static void cut(struct sim *s)
{
    if (s->mild) {
        size_t a = (size_t)rng_below(&s->rng, NODES),
               detour = (a + 1 + (size_t)rng_below(&s->rng, NODES - 1)) % NODES;
        for (size_t b = 0; b < NODES; b++)
            if (a != b && b != detour && rng_below(&s->rng, 2))
                gossip_sim_cut(s->world, a, b, true);
        s->cut_until = now_ms(s) + (int64_t)rng_below(&s->rng, MILD_CUT_MS);
        tell(s, "is not heard by some", a, STR_EMPTY);
        return;
    }
    uint64_t side = rng_u64(&s->rng), kind = rng_below(&s->rng, 3);
    for (size_t a = 0; a < NODES; a++)
        for (size_t b = 0; b < NODES; b++) {
            bool apart = ((side >> a) & 1) != ((side >> b) & 1);
            if (a != b && (kind == 0   ? apart
                           : kind == 1 ? apart && a < b
                                       : rng_below(&s->rng, 4) == 0))
                gossip_sim_cut(s->world, a, b, true);
        }
    s->cut_until = now_ms(s) + 1000 + (int64_t)rng_below(&s->rng, 60000);
}

static void join_cuts(struct sim *s)
{
    for (size_t a = 0; a < NODES; a++)
        for (size_t b = 0; b < NODES; b++)
            gossip_sim_cut(s->world, a, b, false);
    s->cut_until = 0;
}

static void trouble(struct sim *s)
{
    size_t i = (size_t)rng_below(&s->rng, NODES);
    switch (rng_below(&s->rng, s->mild ? 12 : 24)) {
    case 0:
        if (s->kind != MILD)
            break_receiver(s);
        break;
    case 1:
    case 2:
        if (s->cut_until == 0)
            cut(s);
        break;
    case 3:
        if (s->mild)
            pause_node(s, i, (int64_t)rng_below(&s->rng, MILD_PAUSE_MS));
        else if (i != s->survivor)
            pause_node(s, i, (int64_t)rng_below(&s->rng, 60000));
        break;
    case 4:
        make_silence(s, i, (int)rng_below(&s->rng, 2));
        break;
    case 12:
    case 13:
        if (i != s->survivor && s->nodes[i].alive)
            gossip_sim_crash(s->world, i);
        break;
    case 14:
        if (i != s->survivor && awake(s, i))
            gossip_sim_leave(s->world, i);
        break;
    case 15:
    case 16:
    case 17:
        if (!s->nodes[i].alive)
            start(s, i, rng_below(&s->rng, 2));
        break;
    default:
        break;
    }
}

/* ---- Checks ---- */

static bool is_muted(const struct sim *s, const struct sender *x)
{
    return s->silenced[x->team] || strncmp(x->labels, "alertname=A1,", 13) == 0;
}

static void check_said(struct sim *s)
{
    /* The bound adds up the peer wait, a lease that expires, a repeated flush and one attempt. */
    const int64_t bound_ms =
        GROUP_WAIT_MS + (NODES - 1) * PEER_TIMEOUT_MS + CLAIM_MS + 2 * GROUP_INTERVAL_MS + 20000;
    if (now_ms(s) < s->broken_until)
        s->broken_last = now_ms(s);
    for (size_t k = 0; k < ARRAY_LEN(s->senders); k++) {
        const struct sender *x = &s->senders[k];
        int64_t since = x->since_ms > s->broken_last ? x->since_ms : s->broken_last;
        since = since > s->ready_ms ? since : s->ready_ms;
        if (!x->firing || is_muted(s, x) || s->ready_ms == INT64_MAX ||
            now_ms(s) - since < bound_ms)
            continue;
        bool said = false;
        for (size_t g = 0; g < s->groups_count; g++) {
            const struct alert_fixture_sent *a =
                &s->nodes[s->groups[g].node].a.sent[s->groups[g].sent];
            said = said || has(a->firing_hashes, a->firing_count, x->hash);
        }
        if (!said)
            fail(s, "unsaid", str_c(x->labels));
    }
}

static void tick(struct sim *s, bool calm)
{
    if (!calm && s->kind != TIMED)
        trouble(s);
    if (s->cut_until && now_ms(s) >= s->cut_until)
        join_cuts(s);
    for (size_t k = 0; k < SENDERS; k++) {
        if (!calm && rng_below(&s->rng, 40) == 0)
            set_firing(s, k, !s->senders[k].firing);
        else if (s->senders[k].sent_ms && now_ms(s) - s->senders[k].sent_ms >= RESEND_MS)
            send(s, k);
    }
    run(s, 1000);
    check_said(s);
}

static bool silences_everywhere(const struct sim *s)
{
    for (size_t i = 0; i < NODES; i++)
        for (size_t k = 0; k < s->silences_count; k++)
            if (!silence_store_get(s->nodes[i].a.silences, str_of(s->silences[k], SILENCE_ID_TEXT)))
                return false;
    return true;
}

static bool settled(struct sim *s)
{
    for (size_t i = 0; i < NODES; i++)
        if (!s->nodes[i].ready)
            return false;
    return gossip_sim_converged(s->world) && silences_everywhere(s);
}

static void heal(struct sim *s)
{
    join_cuts(s);
    gossip_sim_heal(s->world);
    s->broken_until = 0;
    for (size_t i = 0; i < NODES; i++) {
        s->nodes[i].paused_until = 0;
        if (!s->nodes[i].alive)
            start(s, i, rng_below(&s->rng, 2));
    }
    int64_t begun = now_ms(s);
    while (!settled(s) && !s->failure && now_ms(s) - begun < SETTLE_MAX_MS)
        tick(s, true);
    if (!gossip_sim_converged(s->world))
        fail(s, "members", STR("they do not agree after everything healed"));
    else if (!silences_everywhere(s))
        fail(s, "silence", STR("one has not reached everybody"));
    else if (!settled(s))
        fail(s, "members", STR("a node never settles"));
}

static void last_groups(struct sim *s)
{
    size_t muted = SENDERS + FINAL;
    size_t at = (size_t)rng_below(&s->rng, NODES);
    make_silence(s, at, 2);
    bool is_silenced = s->silenced[2];
    for (int i = 0; i < 3; i++)
        tick(s, true);
    for (int i = 0; i < 12;
         i++) /* clocks differ: it is active everywhere only when the last of them says so */
        tick(s, true);
    if (!silences_everywhere(s))
        fail(s, "silence", STR("not heard within 15 s of calm"));
    for (size_t k = SENDERS; k < SENDERS + FINAL; k++)
        set_firing(s, k, true);
    if (is_silenced)
        set_firing(s, muted, true);
    for (int i = 0; i < 70 && !s->failure; i++)
        tick(s, true);
    for (size_t k = SENDERS; k < SENDERS + FINAL && !s->failure; k++) {
        bool said = false;
        for (size_t g = 0; g < s->groups_count; g++) {
            const struct alert_fixture_sent *a =
                &s->nodes[s->groups[g].node].a.sent[s->groups[g].sent];
            said = said || has(a->firing_hashes, a->firing_count, s->senders[k].hash);
        }
        if (!said)
            fail(s, "unsaid", str_c(s->senders[k].labels));
    }
    for (size_t g = 0; g < s->groups_count; g++)
        if (str_find(s->groups[g].key, STR("FinalMuted")) != STR_NPOS && s->groups[g].count)
            fail(s, "muted", s->groups[g].key);
}

/* ---- Timed runs ---- */

enum wrong { NOTHING, HANGS, REFUSES, VANISHES, SLEEPS_OVER_SILENCE, RELOADS, WRONGS };

static size_t pick_awake(struct sim *s)
{
    for (;;) {
        size_t i = (size_t)rng_below(&s->rng, NODES);
        if (awake(s, i) && !gossip_sim_is_upstream(s->world, i))
            return i;
    }
}

static size_t count_good(const struct sim *s)
{
    size_t n = 0;
    for (size_t i = 0; i < NODES; i++)
        n += awake(s, i) && !s->nodes[i].hangs;
    return n;
}

/* Returns the latest allowed notification time: one peer timeout for each replica before the first
 * healthy one. A tocsin replica that is known to hang adds no delay, unless the cluster has an
 * Alertmanager node, which cannot know that. A replica not yet known to hang may be granted the
 * lease by a coordinator whose own requests hang or did so until now. */
static int64_t allowed_ms(const struct sim *s, size_t vanishes)
{
    int64_t ms = GROUP_WAIT_MS + PAGE_SLACK_MS + s->refusals * 1200;
    bool mixed = false, found = false, lost = false, lends = s->refusals > 0;
    for (size_t i = 0; i < NODES; i++)
        mixed = mixed || gossip_sim_is_upstream(s->world, i);
    for (size_t i = 0; i < NODES; i++) {
        const struct replica_node *n = &s->nodes[i];
        bool known = n->hangs_since && now_ms(s) - n->hangs_since > PEER_TIMEOUT_MS;
        bool good = awake(s, i) && i != vanishes && !n->hangs;
        found = found || good;
        lends = lends || known || n->doubts || (!found && n->hangs);
        lost = lost || i == vanishes; /* The lease coordinator is lost with it. */
        if (!found && (!known || mixed || lost))
            ms += PEER_TIMEOUT_MS;
        else if (found && lends && n->hangs && !known)
            ms += PEER_TIMEOUT_MS;
    }
    return ms;
}

static struct group *find_group(struct sim *s, const struct sender *x)
{
    for (size_t g = 0; g < s->groups_count; g++) {
        const struct alert_fixture_sent *a = &s->nodes[s->groups[g].node].a.sent[s->groups[g].sent];
        if (s->groups[g].any && has(a->firing_hashes, a->firing_count, x->hash))
            return &s->groups[g];
    }
    return NULL;
}

static void page(struct sim *s, size_t k)
{
    struct sender *x = &s->senders[FIRST_PAGE + k];
    enum wrong wrong = (enum wrong)rng_below(&s->rng, WRONGS);
    size_t who = pick_awake(s), vanishes = NODES;
    bool muted = false;
    size_t heals = (size_t)rng_below(&s->rng, 2 * NODES);
    if (heals < NODES && s->nodes[heals].hangs) {
        tell(s, "has a way out again", heals, STR_EMPTY);
        s->nodes[heals].hangs = false;
        s->nodes[heals].doubts = s->nodes[heals].hangs_since != 0;
        s->nodes[heals].hangs_since = 0;
    }
    s->refusals = wrong == REFUSES || wrong == VANISHES ? 1 + (unsigned)rng_below(&s->rng, 2) : 0;
    if (wrong == HANGS && count_good(s) > 2)
        s->nodes[who].hangs = true;
    if (wrong == VANISHES || wrong == SLEEPS_OVER_SILENCE)
        vanishes = who;
    if (count_good(s) < 3 && !s->nodes[who].hangs)
        vanishes = NODES;
    if (wrong == RELOADS)
        alert_fixture_configure(&s->nodes[who].a, s->config);
    int64_t allowed = allowed_ms(s, vanishes);
    set_firing(s, FIRST_PAGE + k, true);
    run(s, GROUP_WAIT_MS / 2);
    if (vanishes < NODES) {
        pause_node(s, vanishes, 3000 + (int64_t)rng_below(&s->rng, 40000));
        if (wrong == SLEEPS_OVER_SILENCE) {
            make_silence(s, pick_awake(s), x->team);
            muted = s->silenced[x->team];
        }
    }
    for (int i = 0; i < 50 && !s->failure; i++) {
        tick(s, false);
        const struct group *g = find_group(s, x);
        if (g && muted)
            fail(s, "muted", str_c(x->labels));
        if (!g && !muted && now_ms(s) - x->since_ms > allowed)
            fail(s, "late", str_c(x->labels));
    }
    set_firing(s, FIRST_PAGE + k, false);
}

/* ---- Running one seed ---- */

static void make_senders(struct sim *s)
{
    for (size_t k = 0; k < ARRAY_LEN(s->senders); k++) {
        struct sender *x = &s->senders[k];
        char name[24];
        x->team = k < SENDERS           ? (int)rng_below(&s->rng, 2)
                  : k < SENDERS + FINAL ? 0
                                        : (int)(k - SENDERS - FINAL) + 2;
        if (k < SENDERS)
            (void)snprintf(name, sizeof name, "A%zu", k % 8);
        else if (k < SENDERS + FINAL)
            (void)snprintf(name, sizeof name, "Final%zu", k);
        else if (k == SENDERS + FINAL)
            (void)snprintf(name, sizeof name, "FinalMuted");
        else
            (void)snprintf(name, sizeof name, "Page%zu", k - FIRST_PAGE);
        const char *team = k < SENDERS || k >= SENDERS + FINAL ? "t" : "free";
        (void)snprintf(x->labels, sizeof x->labels, "alertname=%s,instance=i%zu,team=%s%d", name, k,
                       team, x->team);
        x->set = alert_fixture_labels(&s->nodes[0].a, x->labels);
        x->hash = labels_nflog_hash(x->set);
    }
}

static void make_world(struct sim *s)
{
    struct gossip_sim_config config = {
        .seed = s->seed,
        .nodes = NODES,
        .loss_permille = (unsigned)rng_below(&s->rng, s->kind == TIMED ? 10
                                                      : s->mild        ? 200
                                                                       : 300),
        .duplicate_permille = (unsigned)rng_below(&s->rng, 100),
        .delay_min_ms = (int64_t)rng_below(&s->rng, 20),
        .upstream = s->mild || rng_below(&s->rng, 2) ? 0 : (size_t)rng_below(&s->rng, NODES),
        .peers = true,
        .peer_timeout_ms = PEER_TIMEOUT_MS,
        .app = { s, deliver, state, member, crashed, compared },
    };
    config.delay_max_ms =
        config.delay_min_ms + (int64_t)rng_below(&s->rng, s->kind == WILD ? 200 : 100);
    if (s->kind == TIMED) {
        config.upstream = (size_t)rng_below(&s->rng, 3);
        config.upstream_from = (size_t)rng_below(&s->rng, NODES);
        config.delay_max_ms = config.delay_min_ms + 10;
    }
    s->world = gossip_sim_new(&config);
    for (size_t i = 0; i < NODES; i++) {
        struct replica_node *n = &s->nodes[i];
        alert_fixture_init_stores(&n->a, s->seed * NODES + i);
        n->a.options.peer_timeout_ms = PEER_TIMEOUT_MS;
        n->a.respond = respond;
        n->a.respond_arg = n->a.peer_arg = (void *)(uintptr_t)i;
        n->a.on_lease_message = on_lease_message;
        n->a.on_record = on_record;
        n->states[0] = silence_store_replica(n->a.silences);
        n->states[1] = nflog_replica(n->a.log);
        n->skew_ms = s->kind == TIMED ? 0 : (int64_t)rng_below(&s->rng, 2 * SKEW_MS + 1) - SKEW_MS;
    }
    make_senders(s);
}

static void drop_world(struct sim *s)
{
    gossip_sim_free(s->world);
    for (size_t i = 0; i < NODES; i++) {
        alert_fixture_deinit(&s->nodes[i].a);
        buf_deinit(&s->nodes[i].timers);
        buf_deinit(&s->nodes[i].said);
    }
    arena_deinit(&s->arena);
}

static bool simulate(uint64_t seed, bool verbose)
{
    static const char *const kinds[] = {
        [MILD] = "mild", [BROKEN] = "broken", [WILD] = "wild", [TIMED] = "timed"
    };
    static struct sim sim; /* Too large for the stack. */
    struct sim *s = current = &sim;
    memset(s, 0, sizeof *s);
    s->seed = seed;
    rng_seed(&s->rng, seed);
    arena_init(&s->arena, ARENA_NO_LIMIT);
    s->verbose = verbose;
    s->kind = (enum kind)rng_below(&s->rng, 4);
    s->mild = s->kind != WILD;
    s->survivor = (size_t)rng_below(&s->rng, NODES);
    s->config = s->kind == TIMED && rng_below(&s->rng, 2) ? config_short : config_usual;
    make_world(s);
    for (size_t i = 0; i < NODES; i++) {
        start(s, i, false);
        run(s, (int64_t)rng_below(&s->rng, 500));
    }
    for (int64_t i = 0; i < 14; i++)
        tick(s, true);
    if (s->kind == TIMED) {
        for (size_t k = 0; k < PAGES && !s->failure; k++)
            page(s, k);
    } else {
        int64_t ticks = 30 + (int64_t)rng_below(&s->rng, 120);
        for (int64_t i = 0; i < ticks && !s->failure; i++)
            tick(s, false);
        if (!s->failure)
            heal(s);
        if (!s->failure)
            last_groups(s);
    }
    size_t said = 0;
    for (size_t g = 0; g < s->groups_count; g++)
        said += s->groups[g].count;
    if (s->failure || verbose)
        printf("seed=0x%llx %s %s %s (%zu attempts, %zu accepted, %zu silences, %.0f s)\n",
               (unsigned long long)seed, kinds[s->kind], s->failure ? s->failure : "passed",
               s->detail, s->attempts, said, s->silences_count, (double)now_ms(s) / 1000);
    bool ok = !s->failure;
    drop_world(s);
    return ok;
}

int main(int argc, char **argv)
{
    crypto_init();
    log_configure(LOG_ERROR, LOG_LOGFMT);
    return seeds_main(argc, argv, "cluster_sim", 200, simulate);
}
