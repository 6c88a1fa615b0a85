/* The state machine of the peer layer, which corresponds to Alertmanager's cluster/cluster.go.
 *
 *   RESOLVING --all names resolved, or timeout--> JOINING --all initial joins ended--> RUNNING
 *
 * Startup fails if a name still resolves to no address at the timeout. Settling may begin in
 * JOINING and ends in RUNNING, which also reconnects to failed peers and resolves the names again
 * periodically. PEER_STOP leads to STOPPED.
 *
 * - L1: `members` is sorted by name and has no duplicates. `position` is the local node's index in
 *   it, or 0 if it is absent.
 * - L2: `failed` holds each address at most once, and never the address of a member.
 * - L3: A join stays in `joins` until its result arrives. Joins beyond JOINS_MAX are postponed to
 *   the next round of their task.
 * - L4: At most FAILED_MAX failed peers are kept, and the oldest is evicted first. This prevents a
 *   large DNS answer from causing six hours of connection attempts.
 * - L6: Every failed address is in the last answer for a target. Any other address may have passed to
 *   another cluster, which a reconnection would merge with this one. */
#include "gossip/peer.h"

#include "base/crypto/ids.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/url/ip.h"
#include "gossip/gossip_int.h"

#include <stdio.h>

#define RESOLVE_RETRY_MS 2000
#define FORGET_EVERY_MS  (5 * 60 * 1000)
#define SETTLE_OKAY      3
#define SETTLE_INTERVALS 10 /* Gossip intervals between two settle polls. */
#define JOINS_MAX        256
#define FAILED_MAX       1024
#define RECONNECTS_MAX   128 /* The limit per round. */

enum phase { PEER_NEW, PEER_RESOLVING, PEER_JOINING, PEER_RUNNING, PEER_STOPPED };
enum join_kind { JOIN_FIRST, JOIN_RECONNECT, JOIN_REFRESH };

struct target { /* One --cluster.peer value. */
    struct str text, host;
    uint16_t port;
    uint64_t tag;              /* Identifies the lookup in progress, or is 0. */
    bool lookup_done;          /* The initial lookup has finished. */
    bool empty;                /* The lookup returned no address and will be retried. */
    bool join_by_name;         /* The lookup failed, so the peer is joined by name. */
    struct gossip_addr *addrs; /* The last answer, which is kept while lookups fail. Owned. */
    size_t addrs_count;
};

#define HOSTNAME_BYTES_MAX 64

struct join {
    uint64_t tag;
    enum join_kind kind;
    struct gossip_addr addr; /* ip_bytes is 0 for a join by name. */
};

struct member {
    struct str name;
    struct gossip_addr addr;
    char address[GOSSIP_ADDR_TEXT_MAX];
    char host[HOSTNAME_BYTES_MAX + GOSSIP_ADDR_TEXT_MAX + 3]; /* "name (address)" or the address. */
};

struct failed_peer {
    struct gossip_addr addr;
    mono_ms since;
    bool was_member; /* Otherwise it is a configured address that has not been reached yet. */
};

struct peer {
    struct peer_config config;
    struct peer_stats *stats;
    struct arena arena; /* Holds the name and the targets. */
    struct str name;
    enum phase phase;
    struct target *targets;
    size_t targets_count;
    uint64_t next_tag;
    struct join joins[JOINS_MAX];
    size_t joins_count;

    struct member **members;
    size_t members_count, members_capacity, position;
    struct failed_peer *failed;
    size_t failed_count, failed_capacity, reconnect_at;

    mono_ms now, started_at, settle_start;
    mono_ms retry_at, reconnect_next, forget_next, refresh_next, settle_next, settle_end;
    size_t settle_peers;
    unsigned settle_okay;
    bool started, ready;

    struct peer_member *view;
    struct str *display_names;
    size_t view_capacity, display_names_capacity;
    struct peer_out *out;
};

struct peer_config peer_config_default(void)
{
    return (struct peer_config){
        .resolve_timeout_ms = 15000,
        .gossip_interval_ms = 200,
        .settle_timeout_ms = 60000,
        .reconnect_interval_ms = 10000,
        .reconnect_timeout_ms = 6 * 3600 * 1000,
        .refresh_interval_ms = 15000,
    };
}

/* ---- effects ------------------------------------------------------------------------------------------------------- */

void peer_out_reset(struct peer_out *out)
{
    out->count = 0;
    arena_deinit(&out->texts);
}

void peer_out_deinit(struct peer_out *out)
{
    mem_free(out->effects);
    arena_deinit(&out->texts);
    *out = (struct peer_out){ 0 };
}

static struct peer_effect *add_effect(struct peer *p, enum peer_effect_kind kind)
{
    struct peer_out *out = p->out;
    MEM_RESERVE(out->effects, out->capacity, out->count + 1);
    struct peer_effect *e = &out->effects[out->count++];
    *e = (struct peer_effect){ .kind = kind, .host = STR_EMPTY, .bytes = STR_EMPTY };
    return e;
}

/* Adds an effect with a formatted message. */
static void PRINTF_LIKE(4, 5) add_message(struct peer *p, enum peer_effect_kind kind,
                                          enum log_level level, const char *fmt, ...)
{
    struct peer_effect *e = add_effect(p, kind);
    va_list ap;
    if (p->out->texts.limit_bytes == 0) /* The caller's struct is initially zeroed. */
        arena_init(&p->out->texts, ARENA_NO_LIMIT);
    va_start(ap, fmt);
    e->level = level;
    e->bytes = arena_vprintf(&p->out->texts, fmt, ap);
    va_end(ap);
}

/* ---- life cycle ------------------------------------------------------------------------------------------------------ */

static bool target_init(struct target *t, struct str text, struct err *err)
{
    const char *why;
    struct str port;
    uint64_t n;
    t->text = text;
    if (!host_port_split(text, &t->host, &port, &why))
        return err_set(err, ERR_INVALID, "split host/port for peer %.*s: address %.*s: %s",
                       STR_ARG(text), STR_ARG(text), why);
    if (!num_parse_u64(port, 10, &n) || n == 0 || n > 65535)
        return err_set(err, ERR_INVALID, "peer %.*s: invalid port \"%.*s\"", STR_ARG(text),
                       STR_ARG(port));
    t->port = (uint16_t)n;
    return true;
}

struct peer *peer_new(const struct peer_config *config, struct peer_stats *stats, struct err *err)
{
    struct peer *p = MEM_NEW(struct peer);
    arena_init(&p->arena, ARENA_NO_LIMIT);
    p->config = *config;
    p->config.peers = NULL;
    p->stats = stats;
    p->name = arena_str(&p->arena, config->name);

    p->targets = arena_alloc_array(&p->arena, config->peers_count, sizeof *p->targets);
    p->targets_count = config->peers_count;
    for (size_t i = 0; i < config->peers_count; i++) {
        if (!target_init(&p->targets[i], arena_str(&p->arena, config->peers[i]), err)) {
            peer_free(p);
            return NULL;
        }
    }

    p->retry_at = p->reconnect_next = p->forget_next = p->refresh_next = p->settle_next =
        p->settle_end = MONO_NEVER;
    return p;
}

void peer_free(struct peer *p)
{
    if (!p)
        return;
    for (size_t i = 0; i < p->members_count; i++)
        mem_free(p->members[i]);

    for (size_t i = 0; i < p->targets_count; i++)
        mem_free(p->targets[i].addrs);

    arena_deinit(&p->arena);
    mem_free(p->members);
    mem_free(p->failed);
    mem_free(p->view);
    mem_free(p->display_names);
    mem_free(p);
}

/* ---- members and failed peers ------------------------------------------------------------------------------------------ */

/* Returns the index at which `name` is, or would be inserted, in the sorted members. */
static size_t member_search(const struct peer *p, struct str name, bool *found)
{
    size_t lo = 0, hi = p->members_count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (str_cmp(p->members[mid]->name, name) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    *found = lo < p->members_count && str_eq(p->members[lo]->name, name);
    return lo;
}

static bool has_member_at(const struct peer *p, struct gossip_addr addr)
{
    for (size_t i = 0; i < p->members_count; i++)
        if (gossip_addr_eq(p->members[i]->addr, addr))
            return true;
    return false;
}

static bool is_configured(const struct peer *p, struct gossip_addr addr)
{
    for (size_t i = 0; i < p->targets_count; i++)
        for (size_t k = 0; k < p->targets[i].addrs_count; k++)
            if (gossip_addr_eq(p->targets[i].addrs[k], addr))
                return true;
    return false;
}

static void failed_remove_at(struct peer *p, size_t i)
{
    ASSERT(i < p->failed_count);
    memmove(p->failed + i, p->failed + i + 1, (p->failed_count - i - 1) * sizeof *p->failed);
    p->failed_count--;
    gauge_set(&p->stats->failed_peers, (double)p->failed_count);
}

/* Removes an address from the failed peers. Returns whether a member used to have it. */
static bool failed_remove(struct peer *p, struct gossip_addr addr)
{
    for (size_t i = 0; i < p->failed_count; i++)
        if (gossip_addr_eq(p->failed[i].addr, addr)) {
            bool was_member = p->failed[i].was_member;
            failed_remove_at(p, i);
            return was_member;
        }
    return false;
}

/* Adds an address to reconnect to. `former` is the member that had it, or NULL. */
static void failed_add(struct peer *p, struct gossip_addr addr, const struct member *former)
{
    if (gossip_addr_eq(addr, p->config.advertise) || has_member_at(p, addr))
        return; /* L2 */
    if (!is_configured(p, addr))
        return; /* L6 */
    (void)failed_remove(p, addr);
    if (p->failed_count == FAILED_MAX)
        failed_remove_at(p, 0); /* L4 */
    MEM_RESERVE(p->failed, p->failed_capacity, p->failed_count + 1);
    p->failed[p->failed_count++] = (struct failed_peer){ addr, p->now, former != NULL };
    ASSERT(p->failed_count <= FAILED_MAX); /* L4 */
    gauge_set(&p->stats->failed_peers, (double)p->failed_count);
}

/* Recomputes the local position and reports a changed view. */
static void view_changed(struct peer *p)
{
    bool found;
    size_t at = member_search(p, p->name, &found);
    p->position = found ? at : 0; /* L1 */
    for (size_t i = 1; i < p->members_count; i++)
        ASSERT_SLOW(str_cmp(p->members[i - 1]->name, p->members[i]->name) < 0); /* L1 */
    gauge_set(&p->stats->position, (double)p->position);
    add_effect(p, PEER_CHANGED);
}

/* Returns whether a host name that a peer sent is safe to show. */
static bool hostname_is_valid(struct str hostname)
{
    for (size_t i = 0; i < hostname.n; i++)
        if (!ascii_is_alnum(hostname.p[i]) && str_find_byte(STR("-._"), hostname.p[i]) == STR_NPOS)
            return false;
    return hostname.n > 0 && hostname.n <= HOSTNAME_BYTES_MAX;
}

/* A generated name is a ULID, which means nothing to a reader, so the host is shown instead. */
static struct str display_name(const struct member *m)
{
    bool generated = m->name.n == ULID_TEXT_BYTES;
    for (size_t i = 0; generated && i < m->name.n; i++)
        generated = ascii_is_digit(m->name.p[i]) || (m->name.p[i] >= 'A' && m->name.p[i] <= 'Z');
    return generated ? str_c(m->host) : m->name;
}

static void member_joined(struct peer *p, struct str name, struct str hostname,
                          struct gossip_addr addr)
{
    bool found;
    size_t at = member_search(p, name, &found);
    if (!found) {
        struct member *m = mem_alloc(sizeof *m + name.n);
        memcpy(m + 1, name.p, name.n);
        m->name = str_of((const char *)(m + 1), name.n);
        MEM_RESERVE(p->members, p->members_capacity, p->members_count + 1);
        memmove(p->members + at + 1, p->members + at,
                (p->members_count - at) * sizeof(struct member *));
        p->members[at] = m;
        p->members_count++;
    }

    struct member *m = p->members[at];
    m->addr = addr;
    (void)gossip_addr_text(addr, m->address);
    if (hostname_is_valid(hostname))
        snprintf(m->host, sizeof m->host, "%.*s (%s)", STR_ARG(hostname), m->address);
    else
        snprintf(m->host, sizeof m->host, "%s", m->address);

    if (failed_remove(p, addr))
        add_message(p, PEER_LOG, LOG_INFO, "Peer %.*s has rejoined the cluster",
                    STR_ARG(display_name(m)));
    else if (!found && !str_eq(name, p->name))
        add_message(p, PEER_LOG, LOG_INFO, "Peer %.*s has joined the cluster",
                    STR_ARG(display_name(m)));
    view_changed(p);
}

static void member_left(struct peer *p, struct str name, bool dead)
{
    bool found;
    size_t at = member_search(p, name, &found);
    if (!found)
        return;

    struct member *m = p->members[at];
    memmove(p->members + at, p->members + at + 1,
            (p->members_count - at - 1) * sizeof(struct member *));
    p->members_count--;

    add_message(p, PEER_LOG, dead ? LOG_WARN : LOG_INFO,
                dead ? "Peer %.*s is missing: it stopped responding"
                     : "Peer %.*s has left the cluster",
                STR_ARG(display_name(m)));
    failed_add(p, m->addr, m);

    mem_free(m);
    view_changed(p);
}

/* ---- joins -------------------------------------------------------------------------------------------------------------- */

static bool joining(const struct peer *p, struct gossip_addr addr)
{
    for (size_t i = 0; i < p->joins_count; i++)
        if (p->joins[i].addr.ip_bytes != 0 && gossip_addr_eq(p->joins[i].addr, addr))
            return true;
    return false;
}

/* Registers a join and adds its effect. Returns NULL if too many joins are in progress. */
static struct peer_effect *join_begin(struct peer *p, enum peer_effect_kind effect,
                                      enum join_kind kind, struct gossip_addr addr)
{
    if (p->joins_count == JOINS_MAX)
        return NULL; /* L3 */
    ASSERT(p->phase == (kind == JOIN_FIRST ? PEER_JOINING : PEER_RUNNING));
    p->joins[p->joins_count++] = (struct join){ .tag = ++p->next_tag, .kind = kind, .addr = addr };
    struct peer_effect *e = add_effect(p, effect);
    e->tag = p->next_tag;
    e->addr = addr;
    return e;
}

static void join_addr(struct peer *p, enum join_kind kind, struct gossip_addr addr)
{
    if (!joining(p, addr))
        (void)join_begin(p, PEER_JOIN, kind, addr);
}

static void join_name(struct peer *p, enum join_kind kind, const struct target *t)
{
    struct peer_effect *e = join_begin(p, PEER_JOIN_NAME, kind, (struct gossip_addr){ 0 });
    if (e) {
        e->host = t->host;
        e->port = t->port;
    }
}

/* Starts the settle timers, unless they are running. Settling begins at the first successful join,
 * because a join to an unreachable host takes ten seconds and no notification is sent before
 * settling ends. */
static void begin_settling(struct peer *p)
{
    if (mono_before(p->settle_next, MONO_NEVER))
        return;
    p->settle_start = p->now;
    p->settle_next = mono_add(p->now, SETTLE_INTERVALS * p->config.gossip_interval_ms);
    p->settle_end = mono_add(p->now, p->config.settle_timeout_ms);
}

static void report_started(struct peer *p)
{
    if (!p->started)
        add_effect(p, PEER_STARTED);
    p->started = true;
}

/* Enters RUNNING and schedules the periodic tasks. */
static void enter_running(struct peer *p)
{
    ASSERT(p->phase == PEER_JOINING && p->joins_count == 0);
    p->phase = PEER_RUNNING;
    if (p->config.reconnect_interval_ms > 0)
        p->reconnect_next = mono_add(p->now, p->config.reconnect_interval_ms);
    if (p->config.reconnect_timeout_ms > 0)
        p->forget_next = mono_add(p->now, FORGET_EVERY_MS);
    if (p->config.refresh_interval_ms > 0)
        p->refresh_next = mono_add(p->now, p->config.refresh_interval_ms);

    begin_settling(p);
    report_started(p);
    add_message(p, PEER_LOG, LOG_INFO, "Waiting for gossip to settle...");
}

static void join_result(struct peer *p, uint64_t tag, bool ok, struct str why)
{
    size_t i = 0;
    while (i < p->joins_count && p->joins[i].tag != tag)
        i++;
    if (i == p->joins_count)
        return;

    struct join j = p->joins[i];
    ASSERT(p->phase == PEER_STOPPED ||
           p->phase == (j.kind == JOIN_FIRST ? PEER_JOINING : PEER_RUNNING));
    p->joins[i] = p->joins[--p->joins_count];

    char text[GOSSIP_ADDR_TEXT_MAX] = "";
    if (j.addr.ip_bytes != 0)
        (void)gossip_addr_text(j.addr, text);
    const char *peer = text[0] ? text : "a configured peer";
    switch (j.kind) {
    case JOIN_FIRST:
        if (!ok)
            add_message(p, PEER_LOG, LOG_WARN, "Failed to join the cluster through %s: %.*s", peer,
                        STR_ARG(why));
        else
            begin_settling(p);

        /* A join with the local node's own address succeeds too, but fetches no state. */
        if (ok && p->members_count > 1)
            report_started(p);
        if (p->phase == PEER_JOINING && p->joins_count == 0)
            enter_running(p);
        break;
    case JOIN_RECONNECT:
        counter_add(ok ? &p->stats->reconnections : &p->stats->reconnections_failed, 1);
        if (ok)
            add_message(p, PEER_LOG, LOG_DEBUG, "Reconnected to peer %s", peer);
        else
            add_message(p, PEER_LOG, LOG_DEBUG, "Failed to reconnect to peer %s: %.*s", peer,
                        STR_ARG(why));
        break;
    case JOIN_REFRESH:
        counter_add(ok ? &p->stats->refresh_join : &p->stats->refresh_join_failed, 1);
        if (ok)
            add_message(p, PEER_LOG, LOG_DEBUG, "Joined the cluster through %s", peer);
        else
            add_message(p, PEER_LOG, LOG_WARN, "Failed to join the cluster through %s: %.*s", peer,
                        STR_ARG(why));
        break;
    }
}

/* ---- resolution ------------------------------------------------------------------------------------------------------------ */

static void resolve(struct peer *p, struct target *t)
{
    ASSERT(t->tag == 0); /* A target has one lookup at a time. */
    t->tag = ++p->next_tag;
    struct peer_effect *e = add_effect(p, PEER_RESOLVE);
    e->tag = t->tag;
    e->host = t->host;
    e->port = t->port;
}

/* Starts the initial joins after all lookups have finished or timed out. Each address counts as
 * failed until a member has it, so that it is retried. */
static void first_joins(struct peer *p)
{
    ASSERT(p->phase == PEER_RESOLVING && p->joins_count == 0);
    p->phase = PEER_JOINING;

    for (size_t i = 0; i < p->targets_count; i++) {
        struct target *t = &p->targets[i];
        for (size_t k = 0; k < t->addrs_count; k++)
            failed_add(p, t->addrs[k], NULL);
    }

    for (size_t i = 0; i < p->targets_count; i++) {
        struct target *t = &p->targets[i];
        if (t->join_by_name)
            join_name(p, JOIN_FIRST, t);
        for (size_t k = 0; k < t->addrs_count; k++)
            join_addr(p, JOIN_FIRST, t->addrs[k]);
    }

    if (p->joins_count == 0)
        enter_running(p);
}

/* Ends the resolving phase. A name without addresses is fatal, and a name whose lookup is still
 * pending is joined by name. */
static void resolve_timeout(struct peer *p)
{
    for (size_t i = 0; i < p->targets_count; i++) {
        struct target *t = &p->targets[i];
        if (t->lookup_done)
            continue;
        if (t->empty) {
            p->phase = PEER_STOPPED;
            add_message(p, PEER_FATAL, LOG_ERROR,
                        "unable to initialize gossip mesh: no address for peer %.*s",
                        STR_ARG(t->text));
            return;
        }
        t->join_by_name = t->lookup_done = true;
        t->tag = 0;
    }

    first_joins(p);
}

/* Replaces the target's addresses with those of a successful lookup. */
static void store_answer(struct peer *p, struct target *t, const struct peer_event *ev)
{
    const size_t count = ev->addrs_count < PEER_ADDRS_MAX ? ev->addrs_count : PEER_ADDRS_MAX;
    mem_free(t->addrs);
    t->addrs = mem_alloc_array(count, sizeof *t->addrs);
    t->addrs_count = 0;

    for (size_t i = 0; i < count; i++) {
        struct gossip_addr a = ev->addrs[i];
        a.port = t->port;

        /* Like Alertmanager, skip the local address only after an empty result at startup. */
        if (!t->empty || !gossip_addr_eq(a, p->config.advertise))
            t->addrs[t->addrs_count++] = a;
    }
}

/* Removes the failed peers whose address no target resolves to any more (L6). */
static void forget_unconfigured(struct peer *p)
{
    const size_t before = p->failed_count;
    for (size_t i = p->failed_count; i-- > 0;)
        if (!is_configured(p, p->failed[i].addr))
            failed_remove_at(p, i);
    if (p->failed_count < before)
        view_changed(p);
}

static void resolved_at_start(struct peer *p, struct target *t, const struct peer_event *ev)
{
    ASSERT(t->addrs_count == 0); /* Only a target without addresses is resolved again. */
    if (!ev->ok) {
        t->join_by_name = t->lookup_done = true;
    } else {
        store_answer(p, t, ev);
        t->lookup_done = t->addrs_count > 0;
        t->empty = !t->lookup_done;
    }

    bool all = true;
    for (size_t i = 0; i < p->targets_count; i++)
        all = all && p->targets[i].lookup_done;
    if (all)
        first_joins(p);
    else if (t->empty)
        p->retry_at = mono_min(p->retry_at, mono_add(p->now, RESOLVE_RETRY_MS));
}

/* Handles a lookup result. After startup, it joins the addresses that no member has. */
static void resolved(struct peer *p, const struct peer_event *ev)
{
    struct target *t = NULL;
    for (size_t i = 0; i < p->targets_count; i++)
        if (p->targets[i].tag == ev->tag && ev->tag != 0)
            t = &p->targets[i];
    if (!t)
        return;

    t->tag = 0;
    if (p->phase == PEER_RESOLVING) {
        resolved_at_start(p, t, ev);
        return;
    }

    if (p->phase != PEER_RUNNING)
        return;
    if (!ev->ok) {
        join_name(p, JOIN_REFRESH, t);
        return;
    }

    store_answer(p, t, ev);
    forget_unconfigured(p);
    for (size_t i = 0; i < t->addrs_count; i++)
        if (!has_member_at(p, t->addrs[i]))
            join_addr(p, JOIN_REFRESH, t->addrs[i]);
}

/* ---- tasks --------------------------------------------------------------------------------------------------------------------- */

/* Returns whether a task is due, and if so reschedules it. An interval of 0 disables it. */
static bool due(struct peer *p, mono_ms *next, int64_t interval_ms)
{
    if (mono_before(p->now, *next))
        return false;
    *next = interval_ms > 0 ? mono_add(p->now, interval_ms) : MONO_NEVER;
    return true;
}

static void reconnect(struct peer *p)
{
    size_t n = p->failed_count < RECONNECTS_MAX ? p->failed_count : RECONNECTS_MAX;
    for (size_t i = 0; i < n; i++)
        join_addr(p, JOIN_RECONNECT, p->failed[p->reconnect_at++ % p->failed_count].addr);
}

static void expire_failed(struct peer *p)
{
    for (size_t i = p->failed_count; i-- > 0;)
        if (p->now.ms - p->failed[i].since.ms >= p->config.reconnect_timeout_ms) {
            char text[GOSSIP_ADDR_TEXT_MAX];
            add_message(p, PEER_LOG, LOG_DEBUG, "failed peer has timed out: %.*s",
                        STR_ARG(gossip_addr_text(p->failed[i].addr, text)));
            failed_remove_at(p, i);
        }
}

static void become_ready(struct peer *p, const char *how)
{
    ASSERT(!p->ready); /* Readiness is reported once. */
    p->ready = true;
    add_message(p, PEER_LOG, LOG_INFO, "%s elapsed=%.3fs", how,
                (double)(p->now.ms - p->settle_start.ms) / 1000.0);
    add_effect(p, PEER_READY);
}

/* Declares the cluster settled after SETTLE_OKAY consecutive polls with the same number of members,
 * or at the settle timeout. */
static void settle(struct peer *p)
{
    bool joined = p->phase == PEER_RUNNING;
    if (joined && !mono_before(p->now, p->settle_end)) {
        become_ready(p, "gossip not settled but continuing anyway");
        return;
    }

    if (!due(p, &p->settle_next, SETTLE_INTERVALS * p->config.gossip_interval_ms))
        return;
    if (joined && p->settle_okay >= SETTLE_OKAY) {
        become_ready(p, "gossip settled; proceeding");
        return;
    }

    p->settle_okay = p->members_count == p->settle_peers ? p->settle_okay + 1 : 0;
    p->settle_peers = p->members_count;
}

static void run_tasks(struct peer *p)
{
    if (p->phase == PEER_RESOLVING) {
        if (p->now.ms - p->started_at.ms >= p->config.resolve_timeout_ms) {
            resolve_timeout(p);
        } else if (due(p, &p->retry_at, 0)) {
            for (size_t i = 0; i < p->targets_count; i++)
                if (p->targets[i].empty && p->targets[i].tag == 0)
                    resolve(p, &p->targets[i]);
        }
    }

    if (p->phase == PEER_JOINING)
        settle(p);
    if (p->phase != PEER_RUNNING)
        return;

    if (due(p, &p->reconnect_next, p->config.reconnect_interval_ms))
        reconnect(p);
    if (due(p, &p->forget_next, FORGET_EVERY_MS))
        expire_failed(p);
    if (due(p, &p->refresh_next, p->config.refresh_interval_ms))
        for (size_t i = 0; i < p->targets_count; i++)
            if (p->targets[i].tag == 0)
                resolve(p, &p->targets[i]);
    if (!p->ready)
        settle(p);
}

static void start(struct peer *p)
{
    if (p->phase != PEER_NEW)
        return;
    p->phase = PEER_RESOLVING;
    p->started_at = p->now;
    for (size_t i = 0; i < p->targets_count; i++)
        resolve(p, &p->targets[i]);
    if (p->targets_count == 0)
        first_joins(p);
}

void peer_step(struct peer *p, mono_ms now, const struct peer_event *ev, struct peer_out *out)
{
    ASSERT(!mono_before(now, p->now));
    ASSERT(p->out == NULL);
    p->now = now;
    p->out = out;

    switch (ev->kind) {
    case PEER_START:
        start(p);
        break;
    case PEER_TIMER:
        break;
    case PEER_RESOLVED:
        resolved(p, ev);
        break;
    case PEER_JOIN_RESULT:
        join_result(p, ev->tag, ev->ok, ev->bytes);
        break;
    case PEER_MEMBER_JOINED:
    case PEER_MEMBER_UPDATED:
        counter_add(ev->kind == PEER_MEMBER_JOINED ? &p->stats->joined : &p->stats->updated, 1);
        member_joined(p, ev->name, ev->hostname, ev->addr);
        break;
    case PEER_MEMBER_LEFT:
        counter_add(&p->stats->left, 1);
        member_left(p, ev->name, ev->dead);
        break;
    case PEER_STOP:
        p->phase = PEER_STOPPED;
        break;
    }

    run_tasks(p);
    p->out = NULL;
}

mono_ms peer_deadline(const struct peer *p)
{
    mono_ms next = MONO_NEVER;

    if (p->phase == PEER_RESOLVING)
        next = mono_min(
            next, mono_min(p->retry_at, mono_add(p->started_at, p->config.resolve_timeout_ms)));
    if (p->phase == PEER_JOINING)
        next = mono_min(next, p->settle_next);

    if (p->phase != PEER_RUNNING)
        return next;
    next = mono_min(next, mono_min(mono_min(p->reconnect_next, p->forget_next), p->refresh_next));
    return p->ready ? next : mono_min(next, mono_min(p->settle_next, p->settle_end));
}

void peer_view_get(struct peer *p, struct peer_view *view)
{
    MEM_RESERVE(p->view, p->view_capacity, p->members_count);
    for (size_t i = 0; i < p->members_count; i++)
        p->view[i] = (struct peer_member){ .name = p->members[i]->name,
                                           .address = str_c(p->members[i]->address) };

    MEM_RESERVE(p->display_names, p->display_names_capacity, p->members_count);
    for (size_t i = 0; i < p->members_count; i++)
        p->display_names[i] = display_name(p->members[i]);

    *view = (struct peer_view){
        .name = p->name,
        .ready = p->ready,
        .position = p->position,
        .members = p->view,
        .members_count = p->members_count,
        .failed_count = p->failed_count,
    };
    view->display_names = p->display_names;
}
