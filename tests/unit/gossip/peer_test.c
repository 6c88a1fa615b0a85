/* Tests the peer layer: resolving, joining, settling, reconnecting and the send order. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "gossip/peer.h"

#include <stdio.h>
#include <string.h>

static struct peer *p;
static struct peer_stats stats;
static struct peer_out out;
static mono_ms now;

static void step(const struct peer_event *ev)
{
    peer_out_reset(&out);
    peer_step(p, now, ev, &out);
}

static struct gossip_addr addr(unsigned n)
{
    return gossip_addr_v4(0x0a000000u + n, 9094);
}

static void begin(const char *const *peers, size_t count)
{
    struct err err;
    struct str texts[8];
    struct peer_config config = peer_config_default();
    for (size_t i = 0; i < count; i++)
        texts[i] = str_c(peers[i]);
    config.name = STR("m");
    config.advertise = addr(1);
    config.peers = texts;
    config.peers_count = count;
    memset(&stats, 0, sizeof stats);
    now.ms = 5000;
    p = peer_new(&config, &stats, &err);
    assert_non_null(p);
    struct peer_event ev = { .kind = PEER_MEMBER_JOINED, .name = STR("m"), .addr = addr(1) };
    step(&ev);
    ev.kind = PEER_START;
    step(&ev);
}

static int stop(void **state)
{
    (void)state;
    peer_free(p);
    p = NULL;
    peer_out_deinit(&out);
    return 0;
}

static size_t count(enum peer_effect_kind kind)
{
    size_t n = 0;
    for (size_t i = 0; i < out.count; i++)
        n += out.effects[i].kind == kind;
    return n;
}
static const struct peer_effect *first(enum peer_effect_kind kind)
{
    for (size_t i = 0; i < out.count; i++)
        if (out.effects[i].kind == kind)
            return &out.effects[i];
    return NULL;
}

static void resolved(uint64_t tag, bool ok, size_t n, ...)
{
    struct gossip_addr addrs[8];
    va_list ap;
    va_start(ap, n);
    for (size_t i = 0; i < n; i++)
        addrs[i] = addr(va_arg(ap, unsigned));
    va_end(ap);
    struct peer_event ev = { .kind = PEER_RESOLVED,
                             .tag = tag,
                             .ok = ok,
                             .addrs = addrs,
                             .addrs_count = n,
                             .bytes = STR("no such host") };
    step(&ev);
}

static void member(enum peer_event_kind kind, const char *name, unsigned n)
{
    struct peer_event ev = { .kind = kind, .name = str_c(name), .addr = addr(n) };
    step(&ev);
}

static void join_result(uint64_t tag, bool ok)
{
    struct peer_event ev = { .kind = PEER_JOIN_RESULT, .tag = tag, .ok = ok, .bytes = STR("why") };
    step(&ev);
}

/* Advances the clock and returns the number of effects of one kind on the way. */
static size_t pass(int64_t ms, enum peer_effect_kind kind)
{
    mono_ms end = mono_add(now, ms);
    struct peer_event ev = { .kind = PEER_TIMER };
    size_t n = 0;
    while (!mono_before(end, peer_deadline(p))) {
        now = mono_before(peer_deadline(p), now) ? now : peer_deadline(p);
        step(&ev);
        n += count(kind);
    }
    now = end;
    peer_out_reset(&out);
    return n;
}

static void started_with(const char *peer)
{
    begin(&peer, 1);
    resolved(first(PEER_RESOLVE)->tag, true, 1, 2u);
    join_result(first(PEER_JOIN)->tag, true);
    assert_int_equal(count(PEER_STARTED), 1);
}

/* Starts with names that resolve to `total` addresses from addr(from) on. No join succeeds. */
static void started_with_range(unsigned from, unsigned total)
{
    const unsigned names = (total + PEER_ADDRS_MAX - 1) / PEER_ADDRS_MAX;
    begin((const char *[]){ "a:9094", "b:9094", "c:9094", "d:9094", "e:9094" }, names);
    const uint64_t tag = first(PEER_RESOLVE)->tag;
    for (unsigned name = 0, done = 0; name < names; name++) {
        struct gossip_addr addrs[PEER_ADDRS_MAX];
        size_t n = 0;
        while (n < PEER_ADDRS_MAX && done < total)
            addrs[n++] = addr(from + done++);
        step(&(struct peer_event){ .kind = PEER_RESOLVED,
                                   .tag = tag + name,
                                   .ok = true,
                                   .addrs = addrs,
                                   .addrs_count = n });
    }

    for (size_t joins = count(PEER_JOIN), i = 0; i < joins; i++)
        join_result(tag + names + i, false);
    assert_int_equal(count(PEER_STARTED), 1);
}

static void node_without_peers_starts_and_settles_after_10s(void **state)
{
    (void)state;
    struct peer_view view;
    begin(NULL, 0);
    assert_int_equal(count(PEER_STARTED), 1);
    assert_int_equal(pass(9999, PEER_READY), 0);
    peer_view_get(p, &view);
    assert_false(view.ready);
    assert_int_equal(pass(1, PEER_READY), 1);
    peer_view_get(p, &view);
    assert_true(view.ready);
    assert_int_equal(pass(600000, PEER_READY), 0);
}

static void membership_change_restarts_settling(void **state)
{
    (void)state;
    begin(NULL, 0);
    (void)pass(7000, PEER_READY);
    member(PEER_MEMBER_JOINED, "a", 2);
    assert_int_equal(pass(7999, PEER_READY), 0); /* polls at 8 (changed), 10, 12, 14, ready at 16 */
    assert_int_equal(pass(1100, PEER_READY), 1);
}

static void settling_ends_with_its_timeout(void **state)
{
    (void)state;
    begin(NULL, 0);
    size_t ready = 0;
    for (unsigned i = 0; i < 29; i++) {
        ready += pass(2000, PEER_READY);
        member(PEER_MEMBER_JOINED, (char[]){ 'a', (char)('a' + i % 26), (char)('a' + i / 26), 0 },
               i + 2);
    }
    assert_int_equal(ready, 0);
    assert_int_equal(pass(2000, PEER_READY), 1); /* 60 s */
}

static void settling_begins_with_the_first_join_and_ends_after_the_last(void **state)
{
    static const char *const peers[] = { "am.example:9094" };
    static const struct {
        bool first_ok;
        int64_t last_ms, then_ms;
    } cases[] = {
        { true, 7000, 3000 }, { true, 11000, 1000 }, { true, 61000, 0 }, { false, 7000, 10000 }
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        if (i)
            stop(state);
        begin(peers, 1);
        resolved(first(PEER_RESOLVE)->tag, true, 2, 2u, 3u);
        uint64_t tag = first(PEER_JOIN)->tag;
        join_result(tag, cases[i].first_ok);
        assert_int_equal(pass(cases[i].last_ms, PEER_READY), 0);
        join_result(tag + 1, false);
        assert_int_equal(count(PEER_READY), cases[i].then_ms == 0);
        assert_int_equal(pass(cases[i].then_ms - 1, PEER_READY), 0);
        assert_int_equal(pass(1, PEER_READY), cases[i].then_ms != 0);
    }
}

static void peer_failure_and_recovery_are_logged_once(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    member(PEER_MEMBER_JOINED, "b", 2);
    assert_true(str_eq(first(PEER_LOG)->bytes, STR("Peer b has joined the cluster")));
    step(&(struct peer_event){
        .kind = PEER_MEMBER_LEFT, .name = STR("b"), .addr = addr(2), .dead = true });
    assert_int_equal(count(PEER_LOG), 1);
    assert_int_equal(first(PEER_LOG)->level, LOG_WARN);
    assert_true(str_starts(first(PEER_LOG)->bytes, STR("Peer b is missing")));
    member(PEER_MEMBER_JOINED, "b", 2);
    assert_int_equal(count(PEER_LOG), 1);
    assert_true(str_eq(first(PEER_LOG)->bytes, STR("Peer b has rejoined the cluster")));
}

static void names_are_resolved_and_all_addresses_joined(void **state)
{
    (void)state;
    static const char *const peers[] = { "am.example:9094", "10.0.0.3:9095" };
    begin(peers, 2);
    assert_int_equal(count(PEER_RESOLVE), 2);
    assert_true(str_eq(first(PEER_RESOLVE)->host, STR("am.example")));
    uint64_t tag = first(PEER_RESOLVE)->tag;
    resolved(tag + 1, true, 1, 3u);
    assert_int_equal(count(PEER_JOIN), 0); /* The other lookup is still pending. */
    resolved(tag, true, 3, 1u, 2u, 4u);
    assert_int_equal(count(PEER_JOIN), 4); /* The local address is joined too. */
    struct peer_view view;
    peer_view_get(p, &view);
    assert_int_equal(view.failed_count, 3); /* The local address does not count as failed. */
    uint64_t tags[4];
    for (size_t i = 0, k = 0; i < out.count; i++)
        if (out.effects[i].kind == PEER_JOIN)
            tags[k++] = out.effects[i].tag;
    for (size_t i = 0; i < 4; i++) {
        join_result(tags[i], i != 1);
        assert_int_equal(count(PEER_STARTED), i == 3);
    }
}

static void startup_completes_at_first_join_with_another_member(void **state)
{
    (void)state;
    begin((const char *[]){ "all:9094" }, 1);
    resolved(first(PEER_RESOLVE)->tag, true, 4, 1u, 2u, 3u, 4u);
    const uint64_t tag = first(PEER_JOIN)->tag;
    join_result(tag, true); /* This is the join with the local node. */
    assert_int_equal(count(PEER_STARTED), 0);
    member(PEER_MEMBER_JOINED, "b", 3);
    for (uint64_t i = 1; i < 4; i++) {
        join_result(tag + i, i != 1);
        assert_int_equal(count(PEER_STARTED), i == 2);
    }
}

static void unresolvable_peer_is_joined_by_name(void **state)
{
    (void)state;
    static const char *const peers[] = { "nope.example:9094" };
    begin(peers, 1);
    resolved(first(PEER_RESOLVE)->tag, false, 0);
    const struct peer_effect *e = first(PEER_JOIN_NAME);
    assert_non_null(e);
    assert_true(str_eq(e->host, STR("nope.example")));
    assert_int_equal(e->port, 9094);
    join_result(e->tag, false); /* a failure is only a warning */
    assert_int_equal(count(PEER_STARTED), 1);
    assert_non_null(first(PEER_LOG));
}

static void stalled_lookup_ends_at_resolve_timeout(void **state)
{
    (void)state;
    static const char *const peers[] = { "slow.example:9094" };
    begin(peers, 1);
    assert_int_equal(pass(14999, PEER_JOIN_NAME), 0);
    assert_int_equal(pass(1, PEER_JOIN_NAME), 1);
}

static void empty_lookup_is_retried_every_2s_then_fatal(void **state)
{
    (void)state;
    static const char *const peers[] = { "empty.example:9094" };
    begin(peers, 1);
    resolved(first(PEER_RESOLVE)->tag, true, 0);
    size_t requested = 0, fatal = 0;
    struct peer_event ev = { .kind = PEER_TIMER };
    for (int64_t t = 0; t < 20000; t += 100) {
        now.ms += 100;
        step(&ev);
        requested += count(PEER_RESOLVE);
        fatal += count(PEER_FATAL);
        if (count(PEER_RESOLVE))
            /* A result with only the local address counts as empty. */
            resolved(first(PEER_RESOLVE)->tag, true, 1, 1u);
    }
    assert_int_equal(requested, 7);
    assert_int_equal(fatal, 1);
}

static void failed_peers_are_retried_every_10s_until_expiry(void **state)
{
    (void)state;
    started_with_range(2, 2);
    member(PEER_MEMBER_JOINED, "a", 2);
    member(PEER_MEMBER_JOINED, "b", 3);
    assert_int_equal(gauge_get(&stats.failed_peers), 0);
    member(PEER_MEMBER_LEFT, "b", 3);
    assert_int_equal(gauge_get(&stats.failed_peers), 1);
    size_t joins = 0;
    struct peer_event ev = { .kind = PEER_TIMER };
    for (int64_t s = 0; s < 100; s++) {
        now.ms += 1000;
        step(&ev);
        uint64_t tag = first(PEER_JOIN) ? first(PEER_JOIN)->tag : 0;
        for (size_t i = 0; i < out.count; i++)
            if (out.effects[i].kind == PEER_JOIN)
                assert_true(gossip_addr_eq(out.effects[i].addr, addr(3)));
        joins += count(PEER_JOIN);
        if (tag)
            join_result(tag, joins == 10);
    }
    assert_int_equal(joins, 10);
    assert_int_equal(counter_get(&stats.reconnections), 1);
    assert_int_equal(counter_get(&stats.reconnections_failed), 9);
    now.ms += 6 * 3600 * 1000;
    step(&ev);
    now.ms += 300 * 1000;
    step(&ev);
    assert_int_equal(gauge_get(&stats.failed_peers), 0);
    assert_int_equal(counter_get(&stats.joined), 3);
    assert_int_equal(counter_get(&stats.left), 1);
}

static void only_currently_configured_addresses_are_retried(void **state)
{
    (void)state;
    for (int dead = 0; dead < 2; dead++) {
        started_with_range(2, 1);
        for (unsigned n = 2; n <= 3; n++) {
            member(PEER_MEMBER_JOINED, "b", n);
            step(&(struct peer_event){ .kind = PEER_MEMBER_LEFT, .name = STR("b"), .dead = dead });
        }
        assert_int_equal(gauge_get(&stats.failed_peers), 1);

        /* The last answer stays in force while lookups fail. */
        for (int ok = 0; ok < 2; ok++) {
            now.ms += 15000;
            step(&(struct peer_event){ .kind = PEER_TIMER });
            const uint64_t lookup = first(PEER_RESOLVE)->tag;
            assert_true(count(PEER_JOIN) == 1 && gossip_addr_eq(first(PEER_JOIN)->addr, addr(2)));
            join_result(first(PEER_JOIN)->tag, false);
            resolved(lookup, ok, 0);
            assert_int_equal(gauge_get(&stats.failed_peers), !ok);
        }
        assert_int_equal(pass(60000, PEER_JOIN), 0);
        stop(NULL);
    }
}

static void new_name_at_failed_address_clears_failed_peer(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    member(PEER_MEMBER_JOINED, "old", 2);
    member(PEER_MEMBER_JOINED, "new", 2);
    member(PEER_MEMBER_LEFT, "old", 2);
    assert_int_equal(gauge_get(&stats.failed_peers), 0);
}

static void refresh_joins_addresses_without_member(void **state)
{
    (void)state;
    started_with("am.example:9094");
    member(PEER_MEMBER_JOINED, "a", 2);
    struct peer_event ev = { .kind = PEER_TIMER };
    now.ms += 15000;
    step(&ev);
    const struct peer_effect *e = first(PEER_RESOLVE);
    assert_non_null(e);
    resolved(e->tag, true, 3, 1u, 2u, 7u);
    assert_int_equal(count(PEER_JOIN), 1);
    assert_true(gossip_addr_eq(first(PEER_JOIN)->addr, addr(7)));
    join_result(first(PEER_JOIN)->tag, true);
    assert_int_equal(counter_get(&stats.refresh_join), 1);

    /* A pending lookup is not repeated. */
    assert_int_equal(pass(15000, PEER_RESOLVE), 1);
    assert_int_equal(pass(60000, PEER_RESOLVE), 0);
}

static void position_is_index_among_sorted_names(void **state)
{
    (void)state;
    struct peer_view view;
    started_with("10.0.0.2:9094");
    member(PEER_MEMBER_JOINED, "z", 2);
    member(PEER_MEMBER_JOINED, "a", 3);
    assert_int_equal(count(PEER_CHANGED), 1);
    member(PEER_MEMBER_JOINED, "aa", 4);
    peer_view_get(p, &view);
    assert_int_equal(view.position, 2);
    assert_int_equal(view.members_count, 4);
    assert_true(str_eq(view.members[0].name, STR("a")) && str_eq(view.members[1].name, STR("aa")));
    assert_true(str_eq(view.members[0].address, STR("10.0.0.3:9094")));
    assert_true(str_eq(view.name, STR("m")));
    member(PEER_MEMBER_LEFT, "a", 3);
    peer_view_get(p, &view);
    assert_int_equal(view.position, 1);
    assert_int_equal(gauge_get(&stats.position), 1);
}

static void failed_peer_list_is_bounded(void **state)
{
    (void)state;
    started_with_range(100, 5 * PEER_ADDRS_MAX);
    char name[32];
    for (unsigned i = 0; i < 5000; i++) {
        snprintf(name, sizeof name, "f%u", i);
        member(PEER_MEMBER_JOINED, name, 100 + i);
        member(PEER_MEMBER_LEFT, name, 100 + i);
    }
    assert_int_equal(gauge_get(&stats.failed_peers), 1024);
    assert_true(pass(10000, PEER_JOIN) <= 128);
}

static void stop_ends_all_connection_attempts(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    struct peer_event ev = { .kind = PEER_STOP };
    step(&ev);
    assert_int_equal(peer_deadline(p).ms, INT64_MAX);
}

static void peer_without_port_is_rejected(void **state)
{
    (void)state;
    static const char *const bad[] = { "host",    "host:", "host:0",    "host:x",
                                       "1.2.3.4", "::1",   "host:70000" };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct err err;
        struct str text = str_c(bad[i]);
        struct peer_config config = peer_config_default();
        config.name = STR("m");
        config.peers = &text;
        config.peers_count = 1;
        assert_null(peer_new(&config, &stats, &err));
    }
}

/* ---- send order: a failed peer may only be suspended ---- */

static void leave(const char *name, bool dead)
{
    struct peer_event ev = { .kind = PEER_MEMBER_LEFT, .name = str_c(name), .dead = dead };
    step(&ev);
}

static struct peer_view expect_members(size_t count, size_t own)
{
    struct peer_view view;
    peer_view_get(p, &view);
    assert_int_equal(view.members_count, count);
    assert_int_equal(view.position, own);
    return view;
}

static void graceful_leave_frees_position(void **state)
{
    (void)state;
    begin(NULL, 0);
    member(PEER_MEMBER_JOINED, "a", 2);
    leave("a", false);
    expect_members(1, 0);
}

static void rejoined_peer_is_listed_once(void **state)
{
    (void)state;
    begin(NULL, 0);
    member(PEER_MEMBER_JOINED, "a", 2);
    leave("a", true);
    member(PEER_MEMBER_JOINED, "a", 2);
    expect_members(2, 1);
    (void)pass(20000, PEER_CHANGED);
    expect_members(2, 1);
}

static void expect_log(enum log_level level, const char *text)
{
    const struct peer_effect *e = first(PEER_LOG);
    if (!e || e->level != level || !str_eq(e->bytes, str_c(text)))
        fail_msg("%.*s instead of %s", STR_ARG(e ? e->bytes : STR_EMPTY), text);
}

static void generated_name_is_shown_as_host(void **state)
{
    (void)state;
    const char *name = "01J9ZQ3V7K8M2N4P6R8T0W2Y4A";
    struct peer_event joined = {
        .kind = PEER_MEMBER_JOINED, .name = str_c(name), .addr = addr(2), .hostname = STR("web-2")
    };
    started_with("10.0.0.2:9094");
    step(&joined);
    expect_log(LOG_INFO, "Peer web-2 (10.0.0.2:9094) has joined the cluster");
    leave(name, false);
    expect_log(LOG_INFO, "Peer web-2 (10.0.0.2:9094) has left the cluster");

    joined.hostname = STR("web\033[2J"); /* A peer must not be able to control a terminal. */
    step(&joined);
    expect_log(LOG_INFO, "Peer 10.0.0.2:9094 has rejoined the cluster");
}

/* Advances to the next deadline, which must be `ms` away. */
static void wake_after(int64_t ms)
{
    assert_int_equal(peer_deadline(p).ms - now.ms, ms);
    now.ms += ms;
    step(&(struct peer_event){ .kind = PEER_TIMER });
}

static void joins_are_logged_and_counted_by_kind(void **state)
{
    (void)state;
    begin((const char *[]){ "am:9094" }, 1);
    assert_int_equal(first(PEER_RESOLVE)->port, 9094);
    resolved(first(PEER_RESOLVE)->tag, true, 2, 2u, 2u);
    assert_int_equal(count(PEER_JOIN), 1);
    const uint64_t tag = first(PEER_JOIN)->tag;
    join_result(tag + 1, true);
    resolved(0, true, 1, 3u);
    step(&(struct peer_event){ .kind = PEER_START });
    assert_int_equal(out.count, 0);
    join_result(tag, false);
    expect_log(LOG_WARN, "Failed to join the cluster through 10.0.0.2:9094: why");
    assert_true(str_eq(out.effects[2].bytes, STR("Waiting for gossip to settle...")));
    (void)pass(8000, PEER_LOG);
    wake_after(2000);
    expect_log(LOG_INFO, "gossip settled; proceeding elapsed=10.000s");
    join_result(first(PEER_JOIN)->tag, false);
    expect_log(LOG_DEBUG, "Failed to reconnect to peer 10.0.0.2:9094: why");
    wake_after(5000);
    resolved(first(PEER_RESOLVE)->tag, false, 0);
    join_result(first(PEER_JOIN_NAME)->tag, false);
    expect_log(LOG_WARN, "Failed to join the cluster through a configured peer: why");
    assert_true(counter_get(&stats.refresh_join_failed) == 1 &&
                counter_get(&stats.refresh_join) == 0);
    wake_after(5000);
    assert_int_equal(count(PEER_JOIN), 1);
    wake_after(10000);
    assert_int_equal(count(PEER_JOIN), 0); /* That join is still in progress. */
    const uint64_t look_up = first(PEER_RESOLVE)->tag;
    step(&(struct peer_event){ .kind = PEER_STOP });
    resolved(look_up, true, 1, 7u);
    assert_int_equal(out.count, 0);
}

static void only_empty_name_is_retried_and_named_in_error(void **state)
{
    (void)state;
    begin((const char *[]){ "full:1", "slow:2", "empty:3" }, 3);
    const uint64_t tag = first(PEER_RESOLVE)->tag;
    resolved(tag, true, 1, 2u);
    resolved(tag + 2, true, 0);
    wake_after(2000);
    assert_true(count(PEER_RESOLVE) == 1 && first(PEER_RESOLVE)->port == 3);
    wake_after(13000);
    assert_true(out.count == 1 && out.effects[0].kind == PEER_FATAL);
    assert_true(str_eq(out.effects[0].bytes,
                       STR("unable to initialize gossip mesh: no address for peer empty:3")));
    assert_int_equal(peer_deadline(p).ms, MONO_NEVER.ms);
}

static void resolved_addresses_get_port_and_are_bounded(void **state)
{
    (void)state;
    struct gossip_addr addrs[PEER_ADDRS_MAX + 1];
    for (unsigned i = 0; i < ARRAY_LEN(addrs); i++)
        addrs[i] = addr(100 + i);
    begin((const char *[]){ "a:65535", "b:2" }, 2);
    const uint64_t tag = first(PEER_RESOLVE)->tag;
    resolved(tag + 1, true, 1, 2u);
    step(&(struct peer_event){ .kind = PEER_RESOLVED,
                               .tag = tag,
                               .ok = true,
                               .addrs = addrs,
                               .addrs_count = ARRAY_LEN(addrs) });
    assert_true(count(PEER_JOIN) == 256 && first(PEER_JOIN)->addr.port == 65535 &&
                gauge_get(&stats.failed_peers) == PEER_ADDRS_MAX + 1);
    for (uint64_t i = 0; i < 256; i++)
        join_result(tag + 2 + i, false);
    assert_int_equal(pass(10000, PEER_JOIN), 128);
    wake_after(5000);
    resolved(first(PEER_RESOLVE)->tag, true, 1, 7u);
    assert_int_equal(first(PEER_JOIN)->addr.port, 65535);

    /* The addresses of the previous answer are gone, and that of the other name remains. */
    assert_int_equal(gauge_get(&stats.failed_peers), 1);
}

static void failed_address_expires_6h_after_last_failure(void **state)
{
    (void)state;
    started_with_range(2, 2);
    for (unsigned i = 0; i < 2; i++) {
        member(PEER_MEMBER_JOINED, i ? "b" : "a", 2 + i);
        leave(i ? "b" : "a", false);
        expect_log(LOG_INFO, i ? "Peer b has left the cluster" : "Peer a has left the cluster");
        (void)pass(1, PEER_LOG);
    }
    leave("unknown", true);
    assert_int_equal(out.count, 0);
    (void)pass(6 * 3600 * 1000 - 3, PEER_LOG);
    wake_after(1);
    expect_log(LOG_DEBUG, "failed peer has timed out: 10.0.0.2:9094");
    assert_int_equal(pass(299999, PEER_LOG), 0);
    wake_after(1);
    expect_log(LOG_DEBUG, "failed peer has timed out: 10.0.0.3:9094");
}

static void zero_intervals_disable_their_tasks(void **state)
{
    (void)state;
    struct err err;
    p = peer_new(&(struct peer_config){ .name = STR("m"),
                                        .gossip_interval_ms = 200,
                                        .settle_timeout_ms = 500 },
                 &stats, &err);
    step(&(struct peer_event){ .kind = PEER_START });
    wake_after(500);
    expect_log(LOG_INFO, "gossip not settled but continuing anyway elapsed=0.500s");
    assert_int_equal(peer_deadline(p).ms, MONO_NEVER.ms);
    member(PEER_MEMBER_JOINED, "a", 2);

    /* The local node is not a member yet. */
    expect_members(1, 0);
}

static void members_are_sorted_and_updated(void **state)
{
    (void)state;
    begin(NULL, 0);
    for (unsigned i = 0; i < 66; i++)
        member(PEER_MEMBER_JOINED, (char[]){ i % 2 ? 'a' : 'z', (char)('0' + i * 29 % 66), 0 },
               2 + i);
    const struct peer_view view = expect_members(67, 33);
    for (size_t i = 1; i < view.members_count; i++)
        assert_true(str_cmp(view.members[i - 1].name, view.members[i].name) < 0);
    for (unsigned i = 0; i < 65; i++)
        leave((char[]){ i % 2 ? 'a' : 'z', (char)('0' + i * 29 % 66), 0 }, true);
    member(PEER_MEMBER_UPDATED, "m", 200);
    assert_true(counter_get(&stats.updated) == 1 &&
                str_eq(expect_members(2, 1).members[1].address, STR("10.0.0.200:9094")));
    member(PEER_MEMBER_JOINED, "z0", 201);
    expect_log(LOG_INFO, "Peer z0 has joined the cluster");
    for (int i = 0; i < 100; i++) /* Log messages stay valid until the reset. */
        peer_step(p, now,
                  &(struct peer_event){ .kind = i % 2 ? PEER_MEMBER_LEFT : PEER_MEMBER_JOINED,
                                        .name = STR("x"),
                                        .addr = addr(9) },
                  &out);
    expect_log(LOG_INFO, "Peer z0 has joined the cluster");
}

static void late_lookup_result_is_ignored_and_repeated(void **state)
{
    (void)state;
    begin((const char *[]){ "slow:1" }, 1);
    const uint64_t tag = first(PEER_RESOLVE)->tag;
    wake_after(15000);
    assert_int_equal(first(PEER_JOIN_NAME)->addr.ip_bytes, 0);
    join_result(first(PEER_JOIN_NAME)->tag, true);
    assert_true(count(PEER_STARTED) == 1 && count(PEER_LOG) == 1);
    resolved(tag, true, 1, 2u);
    assert_int_equal(out.count, 0);
    assert_int_equal(pass(15000, PEER_RESOLVE), 1);
}

static void empty_names_retry_after_2s_without_overlap(void **state)
{
    (void)state;
    begin((const char *[]){ "a:1", "b:2" }, 2);
    const uint64_t tag = first(PEER_RESOLVE)->tag;
    resolved(tag, true, 0);
    now.ms += 500;
    resolved(tag + 1, true, 0);
    wake_after(1500);
    assert_int_equal(count(PEER_RESOLVE), 2);
    resolved(tag + 3, true, 0);
    wake_after(2000);
    assert_true(count(PEER_RESOLVE) == 1 && first(PEER_RESOLVE)->port == 2);
    resolved(tag + 2, true, 1, 2u);
    resolved(tag + 4, false, 0);
    assert_true(count(PEER_JOIN) == 1 && count(PEER_JOIN_NAME) == 1);
}

static void failed_list_evicts_oldest_and_retries_round_robin(void **state)
{
    (void)state;
    started_with_range(100, 1025);
    member(PEER_MEMBER_JOINED, "a", 1124);
    leave("a", true);

    assert_int_equal(expect_members(1, 0).failed_count, 1024);
    for (unsigned round = 0; round < 2; round++) {
        (void)pass(9999, PEER_JOIN);
        wake_after(1);
        for (unsigned i = 0; i < 128; i++)
            assert_true(out.effects[i].kind == PEER_JOIN &&
                        gossip_addr_eq(out.effects[i].addr, addr(101 + 128 * round + i)));
    }
}

static void refresh_uses_256_addresses_per_name(void **state)
{
    (void)state;
    struct gossip_addr addrs[PEER_ADDRS_MAX + 1];
    for (unsigned i = 0; i < ARRAY_LEN(addrs); i++)
        addrs[i] = addr(i < PEER_ADDRS_MAX - 1 ? 2 : i);
    started_with("am:9094");
    member(PEER_MEMBER_JOINED, "a", 2);
    (void)pass(14999, PEER_JOIN);
    wake_after(1);
    step(&(struct peer_event){ .kind = PEER_RESOLVED,
                               .tag = first(PEER_RESOLVE)->tag,
                               .ok = true,
                               .addrs = addrs,
                               .addrs_count = ARRAY_LEN(addrs) });
    assert_true(count(PEER_JOIN) == 1 &&
                gossip_addr_eq(first(PEER_JOIN)->addr, addr(PEER_ADDRS_MAX - 1)));
    join_result(first(PEER_JOIN)->tag, true);
    expect_log(LOG_DEBUG, "Joined the cluster through 10.0.0.255:9094");
}

static void resolve_timeout_joins_only_pending_peers_by_name(void **state)
{
    (void)state;
    begin((const char *[]){ "quick:1", "slow:2" }, 2);
    resolved(first(PEER_RESOLVE)->tag, true, 1, 2u);
    wake_after(15000);
    assert_true(count(PEER_JOIN) == 1 && count(PEER_JOIN_NAME) == 1 &&
                first(PEER_JOIN_NAME)->port == 2);
}

#define T(f) cmocka_unit_test_teardown(f, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(node_without_peers_starts_and_settles_after_10s),
        T(membership_change_restarts_settling),
        T(settling_ends_with_its_timeout),
        T(settling_begins_with_the_first_join_and_ends_after_the_last),
        T(peer_failure_and_recovery_are_logged_once),
        T(names_are_resolved_and_all_addresses_joined),
        T(startup_completes_at_first_join_with_another_member),
        T(unresolvable_peer_is_joined_by_name),
        T(stalled_lookup_ends_at_resolve_timeout),
        T(empty_lookup_is_retried_every_2s_then_fatal),
        T(failed_peers_are_retried_every_10s_until_expiry),
        T(new_name_at_failed_address_clears_failed_peer),
        T(refresh_joins_addresses_without_member),
        T(position_is_index_among_sorted_names),
        T(failed_peer_list_is_bounded),
        T(stop_ends_all_connection_attempts),
        T(peer_without_port_is_rejected),
        T(graceful_leave_frees_position),
        T(rejoined_peer_is_listed_once),
        T(generated_name_is_shown_as_host),
        T(joins_are_logged_and_counted_by_kind),
        T(only_empty_name_is_retried_and_named_in_error),
        T(resolved_addresses_get_port_and_are_bounded),
        T(failed_address_expires_6h_after_last_failure),
        T(zero_intervals_disable_their_tasks),
        T(members_are_sorted_and_updated),
        T(late_lookup_result_is_ignored_and_repeated),
        T(empty_names_retry_after_2s_without_overlap),
        T(failed_list_evicts_oldest_and_retries_round_robin),
        T(refresh_uses_256_addresses_per_name),
        T(resolve_timeout_joins_only_pending_peers_by_name),
        T(only_currently_configured_addresses_are_retried),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
