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

static void begin_lingering(const char *const *peers, size_t count, int64_t linger_ms)
{
    struct err err;
    struct str texts[8];
    struct peer_config config = peer_config_default();
    config.linger_ms = linger_ms;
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

static void begin(const char *const *peers, size_t count)
{
    begin_lingering(peers, count, 0);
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

/* Time passes; counts effects of one kind on the way. */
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

static void without_peers_it_starts_at_once_and_settles_after_ten_seconds(void **state)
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

static void a_change_of_members_starts_the_count_again(void **state)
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

static void who_is_missing_is_told_once_and_so_is_the_return(void **state)
{
    (void)state;
    begin(NULL, 0);
    member(PEER_MEMBER_JOINED, "b", 2);
    assert_int_equal(count(PEER_LOG), 0);
    step(&(struct peer_event){
        .kind = PEER_MEMBER_LEFT, .name = STR("b"), .addr = addr(2), .dead = true });
    assert_int_equal(count(PEER_LOG), 1);
    assert_int_equal(first(PEER_LOG)->level, LOG_WARN);
    assert_true(str_starts(first(PEER_LOG)->bytes, STR("b is missing")));
    member(PEER_MEMBER_JOINED, "b", 2);
    assert_int_equal(count(PEER_LOG), 1);
    assert_true(str_eq(first(PEER_LOG)->bytes, STR("b is back")));
}

static void names_are_looked_up_and_every_address_is_joined(void **state)
{
    (void)state;
    static const char *const peers[] = { "am.example:9094", "10.0.0.3:9095" };
    begin(peers, 2);
    assert_int_equal(count(PEER_RESOLVE), 2);
    assert_true(str_eq(first(PEER_RESOLVE)->host, STR("am.example")));
    uint64_t tag = first(PEER_RESOLVE)->tag;
    resolved(tag + 1, true, 1, 3u);
    assert_int_equal(count(PEER_JOIN), 0); /* still waits for the other */
    resolved(tag, true, 3, 1u, 2u, 4u);
    assert_int_equal(count(PEER_JOIN), 4); /* the own address is no exception */
    struct peer_view view;
    peer_view_get(p, &view);
    assert_int_equal(view.failed_count, 3); /* but it has not failed */
    uint64_t tags[4];
    for (size_t i = 0, k = 0; i < out.count; i++)
        if (out.effects[i].kind == PEER_JOIN)
            tags[k++] = out.effects[i].tag;
    for (size_t i = 0; i < 4; i++) {
        join_result(tags[i], i != 1);
        assert_int_equal(count(PEER_STARTED), i == 3);
    }
}

static void it_has_started_when_another_member_has_answered_whatever_hangs(void **state)
{
    (void)state;
    begin((const char *[]){ "all:9094" }, 1);
    resolved(first(PEER_RESOLVE)->tag, true, 4, 1u, 2u, 3u, 4u);
    const uint64_t tag = first(PEER_JOIN)->tag;
    join_result(tag, true); /* itself */
    assert_int_equal(count(PEER_STARTED), 0);
    member(PEER_MEMBER_JOINED, "b", 3);
    for (uint64_t i = 1; i < 4; i++) {
        join_result(tag + i, i != 1);
        assert_int_equal(count(PEER_STARTED), i == 2);
    }
}

static void what_cannot_be_looked_up_is_joined_by_name(void **state)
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

static void a_look_up_that_hangs_ends_with_the_resolve_timeout(void **state)
{
    (void)state;
    static const char *const peers[] = { "slow.example:9094" };
    begin(peers, 1);
    assert_int_equal(pass(14999, PEER_JOIN_NAME), 0);
    assert_int_equal(pass(1, PEER_JOIN_NAME), 1);
}

static void an_empty_answer_is_asked_again_every_two_seconds_and_then_fatal(void **state)
{
    (void)state;
    static const char *const peers[] = { "empty.example:9094" };
    begin(peers, 1);
    resolved(first(PEER_RESOLVE)->tag, true, 0);
    size_t asked = 0, fatal = 0;
    struct peer_event ev = { .kind = PEER_TIMER };
    for (int64_t t = 0; t < 20000; t += 100) {
        now.ms += 100;
        step(&ev);
        asked += count(PEER_RESOLVE);
        fatal += count(PEER_FATAL);
        if (count(PEER_RESOLVE))
            resolved(first(PEER_RESOLVE)->tag, true, 1, 1u); /* only ourselves: as good as none */
    }
    assert_int_equal(asked, 7);
    assert_int_equal(fatal, 1);
}

static void failed_peers_are_tried_every_ten_seconds_until_forgotten(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    member(PEER_MEMBER_JOINED, "a", 2);
    assert_int_equal(gauge_get(&stats.failed_peers), 0);
    member(PEER_MEMBER_JOINED, "b", 3);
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
        if (count(PEER_RESOLVE))
            resolved(first(PEER_RESOLVE)->tag, true, 1, 2u);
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

static void a_new_name_at_an_old_address_leaves_no_ghost(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    member(PEER_MEMBER_JOINED, "old", 2);
    member(PEER_MEMBER_JOINED, "new", 2);
    member(PEER_MEMBER_LEFT, "old", 2);
    assert_int_equal(gauge_get(&stats.failed_peers), 0);
}

static void refresh_joins_addresses_that_nobody_has(void **state)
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
    /* A look-up that does not come back is not asked again meanwhile. */
    assert_int_equal(pass(15000, PEER_RESOLVE), 1);
    assert_int_equal(pass(60000, PEER_RESOLVE), 0);
}

static void position_is_the_place_among_sorted_names(void **state)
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

static void forged_members_do_not_become_an_endless_list(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    char name[32];
    for (unsigned i = 0; i < 5000; i++) {
        snprintf(name, sizeof name, "f%u", i);
        member(PEER_MEMBER_JOINED, name, 100 + i);
        member(PEER_MEMBER_LEFT, name, 100 + i);
    }
    assert_int_equal(gauge_get(&stats.failed_peers), 1024);
    assert_true(pass(10000, PEER_JOIN) <= 128);
}

static void after_stop_nothing_is_tried(void **state)
{
    (void)state;
    started_with("10.0.0.2:9094");
    struct peer_event ev = { .kind = PEER_STOP };
    step(&ev);
    assert_int_equal(peer_deadline(p).ms, INT64_MAX);
}

static void peers_without_a_port_are_refused(void **state)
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

/* ---- turns: who failed may only pause ---- */

static void leave(const char *name, bool dead)
{
    struct peer_event ev = { .kind = PEER_MEMBER_LEFT, .name = str_c(name), .dead = dead };
    step(&ev);
}

static struct peer_view turns(size_t count, size_t own)
{
    struct peer_view view;
    peer_view_get(p, &view);
    assert_int_equal(view.turns_count, count);
    assert_int_equal(view.turn, own);
    return view;
}

static void who_failed_keeps_its_turn_for_the_linger_time(void **state)
{
    (void)state;
    begin_lingering(NULL, 0, 11000);
    member(PEER_MEMBER_JOINED, "a", 2);
    leave("a", true);
    struct peer_view view = turns(2, 1);
    assert_true(str_eq(view.turns[0], STR("a")));
    assert_int_equal(view.members_count, 1); /* but it is no member */
    assert_int_equal(view.position, 0);
    (void)pass(10999, PEER_CHANGED);
    turns(2, 1);
    assert_int_equal(pass(1, PEER_CHANGED), 1);
    turns(1, 0);
}

static void who_says_good_bye_gives_its_turn_up(void **state)
{
    (void)state;
    begin_lingering(NULL, 0, 11000);
    member(PEER_MEMBER_JOINED, "a", 2);
    leave("a", false);
    turns(1, 0);
}

static void who_is_known_to_have_ended_gives_its_turn_up(void **state)
{
    (void)state;
    begin_lingering(NULL, 0, 11000);
    member(PEER_MEMBER_JOINED, "a", 2);
    member(PEER_MEMBER_JOINED, "b", 3);
    leave("a", true);
    leave("b", true);
    turns(3, 2);
    struct peer_event ev = { .kind = PEER_MEMBER_ENDED, .name = STR("a") };
    step(&ev);
    assert_int_equal(count(PEER_CHANGED), 1);
    struct peer_view view = turns(2, 1);
    assert_true(str_eq(view.turns[0], STR("b")));
    step(&ev); /* is known already */
    assert_int_equal(count(PEER_CHANGED), 0);
}

static void who_comes_back_has_one_turn(void **state)
{
    (void)state;
    begin_lingering(NULL, 0, 11000);
    member(PEER_MEMBER_JOINED, "a", 2);
    leave("a", true);
    member(PEER_MEMBER_JOINED, "a", 2);
    turns(2, 1);
    (void)pass(20000, PEER_CHANGED);
    turns(2, 1);
}

static void silence_before_the_verdict_counts(void **state)
{
    (void)state;
    assert_int_equal(peer_linger_ms(15000, 1000),
                     11000); /* upstream's defaults: four intervals of suspicion */
    assert_int_equal(peer_linger_ms(3000, 1000), 0);
}

static void expect_log(enum log_level level, const char *text)
{
    const struct peer_effect *e = first(PEER_LOG);
    if (!e || e->level != level || !str_eq(e->bytes, str_c(text)))
        fail_msg("%.*s instead of %s", STR_ARG(e ? e->bytes : STR_EMPTY), text);
}

/* To the next deadline, which is so far away. */
static void wake_after(int64_t ms)
{
    assert_int_equal(peer_deadline(p).ms - now.ms, ms);
    now.ms += ms;
    step(&(struct peer_event){ .kind = PEER_TIMER });
}

static void joins_are_logged_and_counted_by_what_they_were_for(void **state)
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
    expect_log(LOG_WARN, "failed to join cluster 10.0.0.2:9094: why");
    assert_true(str_eq(out.effects[2].bytes, STR("Waiting for gossip to settle...")));
    (void)pass(8000, PEER_LOG);
    wake_after(2000);
    expect_log(LOG_INFO, "gossip settled; proceeding elapsed=10.000s");
    join_result(first(PEER_JOIN)->tag, false);
    expect_log(LOG_DEBUG, "reconnect failure to 10.0.0.2:9094 why");
    wake_after(5000);
    resolved(first(PEER_RESOLVE)->tag, false, 0);
    join_result(first(PEER_JOIN_NAME)->tag, false);
    expect_log(LOG_WARN, "refresh failure for  why");
    assert_true(counter_get(&stats.refresh_join_failed) == 1 &&
                counter_get(&stats.refresh_join) == 0);
    wake_after(5000);
    assert_int_equal(count(PEER_JOIN), 1);
    wake_after(10000);
    assert_int_equal(count(PEER_JOIN), 0); /* that one is under way */
    const uint64_t look_up = first(PEER_RESOLVE)->tag;
    step(&(struct peer_event){ .kind = PEER_STOP });
    resolved(look_up, true, 1, 7u);
    assert_int_equal(out.count, 0);
}

static void an_empty_name_is_asked_again_alone_and_named_when_it_stays_empty(void **state)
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

static void addresses_get_the_port_of_their_name_and_are_bounded_as_are_joins(void **state)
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
    assert_int_equal(pass(5000, PEER_JOIN), 127); /* the next ones, as far as there is room */
}

static void a_failed_address_is_forgotten_six_hours_after_it_failed_last(void **state)
{
    (void)state;
    begin(NULL, 0);
    for (unsigned i = 0; i < 2; i++) {
        member(PEER_MEMBER_JOINED, i ? "b" : "a", 2 + i);
        leave(i ? "b" : "a", false);
        expect_log(LOG_INFO, i ? "b has left" : "a has left");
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

static void intervals_of_zero_switch_their_tasks_off(void **state)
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
    assert_int_equal(turns(1, 0).position, 0); /* it is not among them itself */
}

static void turns_are_in_the_order_of_names_with_64_ghosts_at_most(void **state)
{
    (void)state;
    begin_lingering(NULL, 0, 11000);
    for (unsigned i = 0; i < 66; i++)
        member(PEER_MEMBER_JOINED, (char[]){ i % 2 ? 'a' : 'z', (char)('0' + i * 29 % 66), 0 },
               2 + i);
    for (unsigned i = 0; i < 65; i++)
        leave((char[]){ i % 2 ? 'a' : 'z', (char)('0' + i * 29 % 66), 0 }, true);
    const struct peer_view view = turns(66, 33);
    for (size_t i = 1; i < view.turns_count; i++)
        assert_true(str_cmp(view.turns[i - 1], view.turns[i]) < 0);
    member(PEER_MEMBER_UPDATED, "m", 200);
    assert_true(counter_get(&stats.updated) == 1 &&
                str_eq(turns(66, 33).members[1].address, STR("10.0.0.200:9094")));
    member(PEER_MEMBER_JOINED, "z0", 201);
    expect_log(LOG_INFO, "z0 is back");
    for (int i = 0; i < 100; i++) /* lines stay until the reset */
        peer_step(p, now,
                  &(struct peer_event){ .kind = i % 2 ? PEER_MEMBER_LEFT : PEER_MEMBER_JOINED,
                                        .name = STR("x"),
                                        .addr = addr(9) },
                  &out);
    expect_log(LOG_INFO, "z0 is back");
}

static void a_look_up_that_ends_after_the_timeout_is_not_taken_and_is_made_again(void **state)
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

static void empty_names_are_asked_again_two_seconds_after_the_first_and_not_while_they_are(
    void **state)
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

static void of_too_many_failed_peers_the_first_goes_and_the_others_are_tried_in_turn(void **state)
{
    (void)state;
    begin(NULL, 0);
    for (unsigned i = 0; i <= 1024; i++) {
        member(PEER_MEMBER_JOINED, "a", 100 + i);
        leave("a", true);
    }
    assert_int_equal(turns(1, 0).failed_count, 1024); /* without a linger time no turn is kept */
    for (unsigned round = 0; round < 2; round++) {
        (void)pass(9999, PEER_JOIN);
        wake_after(1);
        for (unsigned i = 0; i < 128; i++)
            assert_true(out.effects[i].kind == PEER_JOIN &&
                        gossip_addr_eq(out.effects[i].addr, addr(101 + 128 * round + i)));
    }
}

static void a_refresh_takes_256_addresses_of_a_name(void **state)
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
    expect_log(LOG_DEBUG, "refresh success for 10.0.0.255:9094 why");
}

static void at_the_resolve_timeout_only_who_has_not_answered_is_joined_by_name(void **state)
{
    (void)state;
    begin((const char *[]){ "quick:1", "slow:2" }, 2);
    resolved(first(PEER_RESOLVE)->tag, true, 1, 2u);
    wake_after(15000);
    assert_true(count(PEER_JOIN) == 1 && count(PEER_JOIN_NAME) == 1 &&
                first(PEER_JOIN_NAME)->port == 2);
}

static void the_end_of_one_that_is_a_member_changes_nothing(void **state)
{
    (void)state;
    begin(NULL, 0);
    member(PEER_MEMBER_JOINED, "a", 2);
    member(PEER_MEMBER_ENDED, "a", 2);
    assert_true(counter_get(&stats.left) == 0 && turns(2, 1).members_count == 2);
    assert_int_equal(pass(10000, PEER_READY), 1);
}

#define T(f) cmocka_unit_test_teardown(f, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(without_peers_it_starts_at_once_and_settles_after_ten_seconds),
        T(a_change_of_members_starts_the_count_again),
        T(settling_ends_with_its_timeout),
        T(settling_begins_with_the_first_join_and_ends_after_the_last),
        T(who_is_missing_is_told_once_and_so_is_the_return),
        T(names_are_looked_up_and_every_address_is_joined),
        T(it_has_started_when_another_member_has_answered_whatever_hangs),
        T(what_cannot_be_looked_up_is_joined_by_name),
        T(a_look_up_that_hangs_ends_with_the_resolve_timeout),
        T(an_empty_answer_is_asked_again_every_two_seconds_and_then_fatal),
        T(failed_peers_are_tried_every_ten_seconds_until_forgotten),
        T(a_new_name_at_an_old_address_leaves_no_ghost),
        T(refresh_joins_addresses_that_nobody_has),
        T(position_is_the_place_among_sorted_names),
        T(forged_members_do_not_become_an_endless_list),
        T(after_stop_nothing_is_tried),
        T(peers_without_a_port_are_refused),
        T(who_failed_keeps_its_turn_for_the_linger_time),
        T(who_says_good_bye_gives_its_turn_up),
        T(who_is_known_to_have_ended_gives_its_turn_up),
        T(who_comes_back_has_one_turn),
        T(silence_before_the_verdict_counts),
        T(joins_are_logged_and_counted_by_what_they_were_for),
        T(an_empty_name_is_asked_again_alone_and_named_when_it_stays_empty),
        T(addresses_get_the_port_of_their_name_and_are_bounded_as_are_joins),
        T(a_failed_address_is_forgotten_six_hours_after_it_failed_last),
        T(intervals_of_zero_switch_their_tasks_off),
        T(turns_are_in_the_order_of_names_with_64_ghosts_at_most),
        T(a_look_up_that_ends_after_the_timeout_is_not_taken_and_is_made_again),
        T(empty_names_are_asked_again_two_seconds_after_the_first_and_not_while_they_are),
        T(of_too_many_failed_peers_the_first_goes_and_the_others_are_tried_in_turn),
        T(a_refresh_takes_256_addresses_of_a_name),
        T(at_the_resolve_timeout_only_who_has_not_answered_is_joined_by_name),
        T(the_end_of_one_that_is_a_member_changes_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
