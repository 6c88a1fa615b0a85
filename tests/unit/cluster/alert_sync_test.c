/* Tests the alert sync with replicas that are connected by queues. Every replica must obtain every
 * alert without unnecessary messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bytes.h"
#include "base/map.h"
#include "base/mem.h"
#include "cluster/alert_sync.h"

#include <stdio.h>
#include <string.h>

#define REPLICAS_MAX 5
#define REJECTED     0xbad /* The fingerprint that a limit has rejected. */

/* An alert with one record. */
struct stored {
    uint64_t fp;
    wall_ms ends_at, updated_at;
};

struct replica_side {
    char name[32];
    struct alert_sync *sync;
    struct alert_sync_stats stats;
    struct alert_sync_out out;
    struct map64 alerts; /* fp -> struct stored * */
    bool up;
};

struct mailbox_message {
    size_t to;
    struct str key, bytes;
};

static struct replica_side sides[REPLICAS_MAX];
static size_t count;
static mono_ms now;
static wall_ms wall;
static struct mailbox_message mails[100000];
static size_t mails_count;
static size_t bytes_sent, steps;

static bool resolved(const struct stored *e)
{
    return e->ends_at <= wall;
}
static bool counted(const struct stored *e)
{
    return !resolved(e) || e->ends_at > wall - 4 * ALERT_SYNC_INTERVAL_MS;
}

static struct alert_sync_entry entry_of(const struct stored *e)
{
    bool recent = e->ends_at > wall - ALERT_RECENT_MS;
    return (struct alert_sync_entry){ e->fp, e->ends_at, !recent ? 0 : resolved(e) ? 2 : 1, false };
}

static void bucket_hashes(void *arg, wall_ms t, uint64_t out[ALERT_SYNC_BUCKETS])
{
    struct replica_side *r = arg;
    struct stored *e;
    assert_int_equal(t, wall);
    for (size_t at = 0; (e = map64_next(&r->alerts, &at)) != NULL;)
        if (counted(e))
            out[e->fp >> 56] ^= alert_sync_mix(e->fp, entry_of(e).hash);
}
static void bucket_list(void *arg, wall_ms t, unsigned bucket,
                        void (*visit)(void *, struct alert_sync_entry), void *visit_arg)
{
    struct replica_side *r = arg;
    struct stored *e;
    (void)t;
    for (size_t at = 0; (e = map64_next(&r->alerts, &at)) != NULL;)
        if (e->fp >> 56 == bucket)
            visit(visit_arg, entry_of(e));
}
static void expiring(void *arg, wall_ms t, wall_ms before, size_t max,
                     void (*visit)(void *, struct alert_sync_entry), void *visit_arg)
{
    struct replica_side *r = arg;
    struct stored *e;
    size_t n = 0;
    (void)t;
    for (size_t at = 0; (e = map64_next(&r->alerts, &at)) != NULL && n < max;)
        if (!resolved(e) && e->ends_at <= before) {
            visit(visit_arg, entry_of(e));
            n++;
        }
}
static bool lookup(void *arg, uint64_t fp, struct stored *e)
{
    struct replica_side *r = arg;
    struct stored *have = map64_get(&r->alerts, fp);
    if (have)
        *e = *have;
    return have != NULL;
}
static bool lookup_entry(void *arg, wall_ms t, uint64_t fp, struct alert_sync_entry *out)
{
    struct stored e;
    (void)t;
    if (!lookup(arg, fp, &e))
        return false;
    *out = entry_of(&e);
    return true;
}
static bool was_rejected(void *arg, uint64_t fp)
{
    (void)arg;
    return fp == REJECTED;
}
static bool encode(void *arg, uint64_t fp, struct buf *out)
{
    struct stored e;
    if (!lookup(arg, fp, &e))
        return false;
    buf_le64(out, e.fp);
    buf_le64(out, (uint64_t)e.ends_at);
    buf_le64(out, (uint64_t)e.updated_at);
    return true;
}

static void put(size_t i, uint64_t fp, wall_ms ends_at, wall_ms updated_at)
{
    struct stored *e = map64_get(&sides[i].alerts, fp);
    if (!e) {
        e = MEM_NEW(struct stored);
        map64_put(&sides[i].alerts, fp, e);
    } else if (e->updated_at >= updated_at) {
        return;
    }
    *e = (struct stored){ fp, ends_at, updated_at };
}

static void drop_all(size_t i)
{
    struct stored *e;
    for (size_t at = 0; (e = map64_next(&sides[i].alerts, &at)) != NULL;)
        mem_free(e);
    map64_deinit(&sides[i].alerts);
    sides[i].alerts = (struct map64){ 0 };
}

static void step(size_t i, const struct alert_sync_event *ev)
{
    struct replica_side *r = &sides[i];
    alert_sync_out_reset(&r->out);
    alert_sync_step(r->sync, now, wall, ev, &r->out);
    steps++;
    for (size_t k = 0; k < r->out.count; k++) {
        struct mailbox_message m = { .key = r->out.msgs[k].key };
        for (m.to = 0; m.to < count && !str_eq(str_c(sides[m.to].name), r->out.msgs[k].to);)
            m.to++;
        assert_true(m.to < count && m.to != i);
        assert_true(mails_count < ARRAY_LEN(mails));
        struct str bytes = r->out.msgs[k].bytes;
        bytes_sent += bytes.n;
        m.bytes = str_of(mem_dup(bytes.p, bytes.n), bytes.n);
        mails[mails_count++] = m;
    }
}

static void records(size_t i, struct str bytes)
{
    for (size_t at = 0; at + 24 <= bytes.n; at += 24)
        put(i, get_le64(bytes.p + at), (wall_ms)get_le64(bytes.p + at + 8),
            (wall_ms)get_le64(bytes.p + at + 16));
}

static void envelope_free(struct mailbox_message *m)
{
    union {
        const char *in;
        char *out;
    } u = { .in = m->bytes.p };
    mem_free(u.out);
}

/* Advances time in steps of 100 ms. Messages arrive in the following step. */
static void pass(int64_t ms)
{
    for (int64_t t = 0; t < ms; t += 100) {
        now.ms += 100;
        wall += 100;
        size_t n = mails_count;
        for (size_t k = 0; k < n; k++) {
            struct mailbox_message m = mails[k];
            if (sides[m.to].up && str_eq(m.key, STR(ALERT_SYNC_RECORDS))) {
                records(m.to, m.bytes);
            } else if (sides[m.to].up) {
                assert_true(alert_sync_key(m.key));
                struct alert_sync_event ev = { .kind = ALERT_SYNC_MESSAGE,
                                               .key = m.key,
                                               .bytes = m.bytes };
                step(m.to, &ev);
            }
            envelope_free(&m);
        }
        memmove(mails, mails + n, (mails_count - n) * sizeof *mails);
        mails_count -= n;
        for (size_t i = 0; i < count; i++) {
            struct alert_sync_event ev = { .kind = ALERT_SYNC_TIMER };
            for (unsigned k = 0;
                 k < 1000 && sides[i].up && !mono_before(now, alert_sync_deadline(sides[i].sync));
                 k++)
                step(i, &ev);
        }
    }
}

static void meet(size_t i, size_t k, enum alert_sync_event_kind kind)
{
    struct alert_sync_event ev = { .kind = kind, .name = str_c(sides[k].name) };
    step(i, &ev);
}

static void begin(size_t replicas)
{
    count = replicas;
    now.ms = 1000;
    wall = 1700000000000;
    bytes_sent = steps = 0;
    for (size_t i = 0; i < count; i++) {
        struct replica_side *r = &sides[i];
        memset(r, 0, sizeof *r);
        snprintf(r->name, sizeof r->name, "r%zu", i);
        struct alert_sync_config config = { .name = str_c(r->name),
                                            .seed = i + 1,
                                            .store = { r, bucket_hashes, bucket_list, expiring,
                                                       lookup_entry, was_rejected, encode } };
        r->sync = alert_sync_new(&config, &r->stats);
        r->up = true;
    }
    for (size_t i = 0; i < count; i++)
        for (size_t k = 0; k < count; k++)
            if (i != k)
                meet(i, k, ALERT_SYNC_PEER_UP);
}

static int stop(void **state)
{
    (void)state;
    for (size_t k = 0; k < mails_count; k++)
        envelope_free(&mails[k]);
    mails_count = 0;
    for (size_t i = 0; i < count; i++) {
        drop_all(i);
        alert_sync_free(sides[i].sync);
        alert_sync_out_deinit(&sides[i].out);
    }
    count = 0;
    return 0;
}

static uint64_t fp(unsigned i)
{
    return (uint64_t)i * 0x9e3779b97f4a7c15u;
}

static void alerts_of_one_replica_reach_all(void **state)
{
    (void)state;
    begin(3);
    for (unsigned i = 0; i < 1000; i++)
        put(i % 3, fp(i), wall + 300000, wall);
    pass(2 * ALERT_SYNC_INTERVAL_MS);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(sides[i].alerts.count, 1000);
}

static void equal_replicas_exchange_digests_only(void **state)
{
    (void)state;
    begin(2);
    for (unsigned i = 0; i < 5000; i++) {
        put(0, fp(i), wall + 3000000, wall);

        /* Different times alone cause no traffic. */
        put(1, fp(i), wall + 3000000 + i, wall + 1 + i);
    }
    pass(10 * ALERT_SYNC_INTERVAL_MS);
    assert_int_equal(
        counter_get(&sides[0].stats.lists_sent) + counter_get(&sides[1].stats.lists_sent), 0);
    assert_in_range(counter_get(&sides[0].stats.digests_sent), 9, 12);
    assert_true(bytes_sent < 24 * 2200);
}

static void only_buckets_that_differ_are_listed(void **state)
{
    (void)state;
    begin(2);
    for (unsigned i = 0; i < 20000; i++) {
        put(0, fp(i), wall + 3000000, wall);
        put(1, fp(i), wall + 3000000, wall);
    }
    put(0, fp(77777), wall + 300000, wall);
    pass(2 * ALERT_SYNC_INTERVAL_MS);
    assert_int_equal(sides[1].alerts.count, 20001);
    assert_int_equal(counter_get(&sides[1].stats.alerts_fetched), 1);
    assert_int_equal(counter_get(&sides[0].stats.alerts_served), 1);
    assert_true(bytes_sent < 30000); /* 20001 entries would be 480 kB */
}

static void a_missed_resolution_is_fetched(void **state)
{
    (void)state;
    begin(2);
    put(0, fp(1), wall + 300000, wall);
    put(1, fp(1), wall + 300000, wall);
    pass(ALERT_SYNC_INTERVAL_MS);
    put(0, fp(1), wall, wall + 5); /* The alert resolves now, and the broadcast is lost. */
    pass(2 * ALERT_SYNC_INTERVAL_MS);
    struct stored e = { 0 };
    assert_true(lookup(&sides[1], fp(1), &e));
    assert_true(resolved(&e));
}

static void resend_to_one_replica_prevents_expiry_on_others(void **state)
{
    (void)state;
    begin(3);
    for (unsigned i = 0; i < 50; i++)
        for (size_t k = 0; k < 3; k++)
            put(k, fp(i), wall + 240000, wall);
    for (unsigned minute = 0; minute < 20; minute++) { /* re-sends reach replica 0 only */
        pass(60000);
        for (unsigned i = 0; i < 50; i++)
            put(0, fp(i), wall + 240000, wall);
        struct stored e;
        for (size_t k = 0; k < 3; k++)
            for (unsigned i = 0; i < 50; i++) {
                assert_true(lookup(&sides[k], fp(i), &e));
                assert_false(resolved(&e));
            }
    }
    /* Fetched when it was needed, every 3.5 minutes or so, not with every digest. */
    assert_in_range(counter_get(&sides[1].stats.alerts_fetched), 50 * 4, 50 * 9);
}

static void alert_is_fetched_from_only_one_peer(void **state)
{
    (void)state;
    begin(3);
    for (unsigned i = 0; i < 500; i++) {
        put(0, fp(i), wall + 300000, wall);
        put(1, fp(i), wall + 300000, wall);
    }
    pass(3000);
    assert_int_equal(sides[2].alerts.count, 500);
    assert_int_equal(counter_get(&sides[2].stats.alerts_fetched), 500);
}

static void new_peer_syncs_immediately_in_slices(void **state)
{
    (void)state;
    begin(2);
    pass(3 * ALERT_SYNC_INTERVAL_MS);
    meet(1, 0, ALERT_SYNC_PEER_DOWN);
    meet(0, 1, ALERT_SYNC_PEER_DOWN);
    for (unsigned i = 0; i < 20000; i++)
        put(0, fp(i), wall + 300000, wall);
    meet(1, 0, ALERT_SYNC_PEER_UP);
    meet(0, 1, ALERT_SYNC_PEER_UP);
    steps = 0;
    pass(3000);
    assert_int_equal(sides[1].alerts.count, 20000);
    assert_true(steps > 20000 / 256); /* no step served more than a slice */
}

/* A node that rejoins under its old name sees its peers slightly before they see it. */
static void dropped_digest_is_resent_once_peer_knows_sender(void **state)
{
    (void)state;
    begin(2);
    pass(3 * ALERT_SYNC_INTERVAL_MS);
    meet(0, 1, ALERT_SYNC_PEER_DOWN);
    meet(1, 0, ALERT_SYNC_PEER_DOWN);
    put(1, fp(1), wall + 300000, wall - 5000);
    put(0, fp(1), wall, wall);
    meet(1, 0, ALERT_SYNC_PEER_UP);
    pass(1500);
    assert_int_equal(counter_get(&sides[0].stats.rejected), 1);
    const uint64_t sent = counter_get(&sides[1].stats.digests_sent);
    meet(0, 1, ALERT_SYNC_PEER_UP);
    pass(2000);
    struct stored e = { 0 };
    assert_true(lookup(&sides[1], fp(1), &e) && resolved(&e));
    put(0, fp(2), wall + 300000, wall);
    step(0, &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED });
    pass(2000);
    assert_int_equal(counter_get(&sides[1].stats.digests_sent),
                     sent + 2); /* The digest is repeated only until a response arrives. */
}

/* The suspended node never saw its peer leave, and the messages that were queued for it are stale.
 */
static void digest_is_resent_after_suspension(void **state)
{
    (void)state;
    begin(2);
    put(0, fp(1), wall + 300000, wall);
    pass(ALERT_SYNC_INTERVAL_MS + 2000);
    put(0, fp(2), wall + 300000, wall);
    step(1, &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED });
    pass(100); /* the list is on its way */
    meet(0, 1, ALERT_SYNC_PEER_DOWN);
    put(0, fp(3), wall + 300000, wall);
    step(1, &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED });
    pass(500);
    assert_null(map64_get(&sides[1].alerts, fp(3)));
    meet(0, 1, ALERT_SYNC_PEER_UP);
    pass(1000);
    assert_non_null(map64_get(&sides[1].alerts, fp(3)));
    pass(1000);
    assert_int_equal(mails_count, 0);
}

static void unknown_senders_and_malformed_messages_are_rejected(void **state)
{
    (void)state;
    begin(2);
    static const char *const bad[] = { "",
                                       "\2",
                                       "\1\2r1\0\0\0\0",
                                       "\2\2r0",
                                       "\2\377r0\0\0\0\0",
                                       "\2\2xx\0\0\0\0",
                                       "\2\2r1\0\0\0\0abc" };
    static const size_t n[] = { 0, 1, 8, 4, 8, 8, 11 };
    static const char *const keys[] = { ALERT_SYNC_DIGEST, ALERT_SYNC_LIST, ALERT_SYNC_FETCH };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        for (size_t k = 0; k < ARRAY_LEN(keys); k++) {
            struct alert_sync_event ev = { .kind = ALERT_SYNC_MESSAGE,
                                           .key = str_c(keys[k]),
                                           .bytes = str_of(bad[i], n[i]) };
            step(0, &ev);
        }
    assert_int_equal(counter_get(&sides[0].stats.rejected), ARRAY_LEN(bad) * ARRAY_LEN(keys));
}

static void single_node_sends_no_digest(void **state)
{
    (void)state;
    begin(2);
    meet(0, 1, ALERT_SYNC_PEER_DOWN);
    sides[1].up = false;
    pass(ALERT_SYNC_INTERVAL_MS);
    assert_int_equal(alert_sync_deadline(sides[0].sync).ms, INT64_MAX);
    assert_int_equal(counter_get(&sides[0].stats.digests_sent), 0);
}

/* ---- One replica, r0, and messages by hand ---- */

/* Delivers a message from r1 for round 9, which consists of `hashes` zero words followed by
 * `words`. */
static void deliver_message(const char *key, size_t hashes, const uint64_t *words, size_t n)
{
    struct buf b = { 0 };
    buf_str(&b, STR("\2\2r1\x09\0\0\0"));
    buf_fill(&b, 0, 8 * hashes);
    for (size_t i = 0; i < n; i++)
        buf_le64(&b, words[i]);
    step(0, &(struct alert_sync_event){
                .kind = ALERT_SYNC_MESSAGE, .key = str_c(key), .bytes = buf_view(&b) });
    buf_deinit(&b);
}

/* Runs a step and returns its only message, or an empty string if there is none. */
static struct str next_message(enum alert_sync_event_kind kind, const char *key)
{
    step(0, &(struct alert_sync_event){ .kind = kind });
    assert_true(sides[0].out.count <= 1);
    assert_true(!sides[0].out.count || str_eq(sides[0].out.msgs[0].key, str_c(key)));
    return sides[0].out.count ? sides[0].out.msgs[0].bytes : STR_EMPTY;
}

static void the_mix_is_splitmix64(void **state)
{
    (void)state;
    assert_int_equal(alert_sync_mix(0, 0), 0xe220a8397b1dcdaf);
    assert_int_equal(alert_sync_mix(1, 0x9e3779b97f4a7c14), 0x6e789e6aa1b965f4);
    assert_false(alert_sync_key(STR(ALERT_SYNC_RECORDS)));
}

static void unknown_changed_or_expiring_alert_is_fetched(void **state)
{
    (void)state;
    enum { UNKNOWN = INT32_MIN, SOON = 2 * ALERT_SYNC_INTERVAL_MS, OLD = -ALERT_RECENT_MS };
    static const struct {
        int64_t ours, theirs; /* ends, from now */
        uint64_t hash;        /* The local hash is 1 for a firing alert and 2 for a resolved one. */
        bool asked;
    } cases[] = {
        { UNKNOWN, OLD + 1, 2, true }, { UNKNOWN, OLD, 0, false },    { 1, 0, 2, true },
        { 99999, 99999, 7, true },     { 99999, OLD, 0, true },       { 0, 1, 1, true },
        { SOON, SOON + 1, 1, true },   { SOON + 1, 99999, 1, false }, { SOON, SOON, 1, false },
        { -2, -1, 2, false },          { OLD - 9, OLD, 0, false },    { OLD, OLD + 1, 2, true }
    };
    begin(2);
    for (uint64_t i = 0; i < ARRAY_LEN(cases); i++) {
        const uint64_t fp = i << 8;
        if (cases[i].ours != UNKNOWN)
            put(0, fp, wall + cases[i].ours, 100);
        for (int again = 0; again < 3; again++) { /* once in a round */
            if (again == 2)
                (void)next_message(ALERT_SYNC_RESUMED, ALERT_SYNC_DIGEST);
            deliver_message(ALERT_SYNC_LIST, 0,
                            (uint64_t[]){ fp, (uint64_t)(wall + cases[i].theirs), cases[i].hash },
                            3);
            assert_int_equal(sides[0].out.count, cases[i].asked && again != 1);
        }
        assert_true(!cases[i].asked || (sides[0].out.msgs[0].bytes.n == 16 &&
                                        get_le64(sides[0].out.msgs[0].bytes.p + 8) == fp));
    }
    deliver_message(ALERT_SYNC_LIST, 0, (uint64_t[]){ REJECTED, (uint64_t)wall + 99999, 1 }, 3);
    assert_true(counter_get(&sides[0].stats.fetches_sent) == 14 &&
                counter_get(&sides[0].stats.rejected) == 0);
}

static void digest_lists_alerts_expiring_within_two_or_six_rounds(void **state)
{
    (void)state;
    struct alert_sync_out out = { 0 };
    begin(1);
    for (uint64_t i = 0; i < 4; i++)
        put(0, i, wall + (i < 2 ? 2 : 6) * ALERT_SYNC_INTERVAL_MS + (wall_ms)(i % 2), 5);
    for (size_t peers = 1; peers <= 17; peers++, alert_sync_out_reset(&out)) {
        for (int twice = 0; twice < 2; twice++)
            alert_sync_step(
                sides[0].sync, now, wall,
                &(struct alert_sync_event){ ALERT_SYNC_PEER_UP,
                                            .name = { (char[]){ (char)('a' + peers) }, 1 } },
                &out);
        alert_sync_out_reset(&out);
        alert_sync_step(sides[0].sync, now, wall,
                        &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED }, &out);
        alert_sync_step(sides[0].sync, now, wall,
                        &(struct alert_sync_event){ .kind = ALERT_SYNC_TIMER }, &out);
        assert_int_equal(out.count, peers < 16 ? peers : 16);
        assert_int_equal(out.msgs[0].bytes.n, 8 + 8 * ALERT_SYNC_BUCKETS + (peers <= 16 ? 24 : 72));
        assert_true(str_starts(out.msgs[0].bytes, STR("\2\2r0")) &&
                    get_le32(out.msgs[0].bytes.p + 4) == peers);
        for (size_t i = 1; i < out.count; i++)
            assert_true(str_eq(out.msgs[i].bytes, out.msgs[0].bytes) &&
                        !str_eq(out.msgs[i].to, out.msgs[i - 1].to));
        assert_int_equal(alert_sync_deadline(sides[0].sync).ms, now.ms + ALERT_SYNC_INTERVAL_MS);
    }
    alert_sync_out_deinit(&out);
}

static void expiring_alert_is_listed_only_if_it_lasts_longer(void **state)
{
    (void)state;
    begin(2);
    for (uint64_t i = 1; i <= 3; i++)
        put(0, i, 50, 50); /* These resolved too long ago to be in any hash. */
    put(0, UINT64_MAX, wall + 1000, 50);
    deliver_message(ALERT_SYNC_DIGEST, ALERT_SYNC_BUCKETS,
                    (uint64_t[]){ 1, 50, 0, 2, 51, 0, 3, 49, 0, 4, 1, 1, UINT64_MAX, 1, 1 }, 15);
    const struct str list = next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST);
    assert_true(list.n == 8 + 48 && get_le32(list.p + 4) == 9 &&
                get_le64(list.p + 8) == UINT64_MAX && get_le64(list.p + 32) == 3);
    assert_true(counter_get(&sides[0].stats.digests_received) == 1 &&
                counter_get(&sides[0].stats.lists_sent) == 1);
    assert_true(mono_before(now, alert_sync_deadline(sides[0].sync)));
}

static void lists_are_sliced_and_huge_buckets_truncated(void **state)
{
    (void)state;
    begin(2);
    for (uint64_t i = 0; i < 4096 + 8193; i++)
        put(0, (uint64_t)(i >= 4096) << 56 | i, wall + 99999, 50);
    for (int twice = 0; twice < 2; twice++) { /* A newer digest restarts the job. */
        deliver_message(ALERT_SYNC_DIGEST, ALERT_SYNC_BUCKETS, NULL, 0);
        assert_int_equal(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST).n, 8 + 24 * 4096);
    }
    assert_int_equal(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST).n, 8 + 24 * 8192);
    assert_int_equal(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST).n, 0);
    assert_true(mono_before(now, alert_sync_deadline(sides[0].sync)));
}

static void message_limits_hold_and_fetches_are_served_in_order(void **state)
{
    (void)state;
    static const struct {
        const char *key;
        size_t most, each; /* words */
    } bounds[] = { { ALERT_SYNC_DIGEST, ALERT_SYNC_BUCKETS + 3 * 32768, 3 },
                   { ALERT_SYNC_LIST, 3 * 8192, 3 },
                   { ALERT_SYNC_FETCH, 8192, 1 } };
    begin(2);
    const struct counter *refused = &sides[0].stats.rejected;
    for (size_t i = 0; i < ARRAY_LEN(bounds); i++)
        for (size_t more = 0; more < 2; more++) {
            deliver_message(bounds[i].key, bounds[i].most + more * bounds[i].each, NULL, 0);
            assert_int_equal(counter_get(refused), i + more);
        }
    meet(0, 1, ALERT_SYNC_PEER_DOWN); /* with its jobs */
    meet(0, 1, ALERT_SYNC_PEER_UP);
    deliver_message(ALERT_SYNC_FETCH, 0, NULL, 0);
    for (uint64_t round = 0; round < 2; round++) {
        for (uint64_t i = 1; i <= 9; i++) {
            put(0, i, wall + 99999, 50);
            deliver_message(ALERT_SYNC_FETCH, 256, &i, 1);
        }
        for (uint64_t i = 1; i <= 8; i++) {
            assert_int_equal(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_RECORDS).n,
                             0); /* This slice contains only alerts that the replica lacks. */
            assert_int_equal(get_le64(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_RECORDS).p), i);
        }
        assert_int_equal(counter_get(refused), 5 + round);
    }
}

static void peers_are_served_round_robin(void **state)
{
    (void)state;
    char fetch[] = "\2\2r?\0\0\0\0\7\0\0\0\0\0\0";
    struct buf order = { 0 };
    begin(4);
    put(0, 7, wall + 99999, 50);
    for (const char *who = "1112233"; *who; who++) {
        fetch[3] = *who;
        step(0, &(struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE,
                                            .key = STR(ALERT_SYNC_FETCH),
                                            .bytes = str_of(fetch, sizeof fetch) });
    }
    while (next_message(ALERT_SYNC_TIMER, ALERT_SYNC_RECORDS).n)
        buf_str(&order, sides[0].out.msgs[0].to);
    assert_string_equal(order.p, "r1r2r3r1r2r3r1");
    assert_int_equal(counter_get(&sides[0].stats.alerts_served), 7);
    buf_deinit(&order);
}

static void expiring_alerts_are_checked_4096_per_step(void **state)
{
    (void)state;
    static uint64_t entries[3 * 4097];
    begin(2);
    for (uint64_t i = 0; i < 4097; i++) {
        put(0, i + 1, 50, 50);
        entries[3 * i] = i + 1;
    }
    deliver_message(ALERT_SYNC_DIGEST, ALERT_SYNC_BUCKETS, entries, ARRAY_LEN(entries));
    assert_int_equal(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST).n, 8 + 24 * 4096);
    assert_int_equal(get_le64(next_message(ALERT_SYNC_TIMER, ALERT_SYNC_LIST).p + 8), 4097);
}

static void peers_are_sampled_evenly_and_names_are_limited(void **state)
{
    (void)state;
    enum { PEERS = 32, ROUNDS = 400 };
    static const char name[256];
    struct alert_sync_out out = { 0 };
    unsigned times[PEERS] = { 0 };
    begin(1);
    for (size_t n = 0; n <= 256; n = n ? n + 1 : 256 - PEERS)
        alert_sync_step(sides[0].sync, now, wall,
                        &(struct alert_sync_event){ ALERT_SYNC_PEER_UP, .name = { name, n } },
                        &out);
    for (unsigned round = 0; round < ROUNDS; round++) {
        alert_sync_out_reset(&out);
        alert_sync_step(sides[0].sync, now, wall,
                        &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED }, &out);
        for (size_t i = 0; i < out.count; i++) {
            assert_in_range(out.msgs[i].to.n, 256 - PEERS, 255);
            times[255 - out.msgs[i].to.n]++;
        }
    }
    for (size_t i = 0; i < PEERS; i++)
        assert_in_range(times[i], ROUNDS / 2 - 40, ROUNDS / 2 + 40);
    assert_true(alert_sync_key(STR(ALERT_SYNC_DIGEST)) && alert_sync_key(STR(ALERT_SYNC_LIST)) &&
                alert_sync_key(STR(ALERT_SYNC_FETCH)));
    alert_sync_out_deinit(&out);
}

static bool encode_long(void *arg, uint64_t size, struct buf *out)
{
    (void)arg;
    buf_fill(out, 'x', (size_t)size);
    return true;
}

static void record_messages_are_split_at_128_kib(void **state)
{
    (void)state;
    static const uint64_t sizes[] = { (128 << 10) - 1, 1, 5 };
    struct alert_sync_stats stats = { 0 };
    struct alert_sync_out out = { 0 };
    struct buf fetch = { 0 };
    char name[] = "r0";
    struct alert_sync *s =
        alert_sync_new(&(struct alert_sync_config){ str_c(name),
                                                    1,
                                                    { sides, bucket_hashes, bucket_list, expiring,
                                                      lookup_entry, NULL, encode_long } },
                       &stats);
    name[0] = '?'; /* it was copied */
    buf_str(&fetch, STR("\2\2r1\0\0\0\0"));
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++)
        buf_le64(&fetch, sizes[i]);
    const struct alert_sync_event events[] = {
        { ALERT_SYNC_PEER_UP, .name = STR("r1") },
        { .kind = ALERT_SYNC_RESUMED },
        { ALERT_SYNC_MESSAGE, .key = STR(ALERT_SYNC_FETCH), .bytes = buf_view(&fetch) },
        { ALERT_SYNC_MESSAGE, .key = STR(ALERT_SYNC_RECORDS), .bytes = buf_view(&fetch) },
        { ALERT_SYNC_PEER_DOWN, .name = STR("unknown") },
        { .kind = ALERT_SYNC_TIMER },
        { .kind = ALERT_SYNC_TIMER },
    };
    for (size_t i = 0; i < ARRAY_LEN(events); i++)
        alert_sync_step(s, now, wall, &events[i], &out);
    assert_true(out.count == 3 && out.msgs[1].bytes.n == 128 << 10 &&
                str_eq(out.msgs[2].bytes, STR("xxxxx")));
    assert_true(str_starts(out.msgs[0].bytes, STR("\2\2r0")) && counter_get(&stats.rejected) == 1);
    alert_sync_free(s);
    alert_sync_free(NULL);
    alert_sync_out_deinit(&out);
    alert_sync_out_deinit(&out);
    buf_deinit(&fetch);
}

#define T(f) cmocka_unit_test_teardown(f, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(alerts_of_one_replica_reach_all),
        T(equal_replicas_exchange_digests_only),
        T(only_buckets_that_differ_are_listed),
        T(a_missed_resolution_is_fetched),
        T(resend_to_one_replica_prevents_expiry_on_others),
        T(alert_is_fetched_from_only_one_peer),
        T(new_peer_syncs_immediately_in_slices),
        T(dropped_digest_is_resent_once_peer_knows_sender),
        T(digest_is_resent_after_suspension),
        T(unknown_senders_and_malformed_messages_are_rejected),
        T(single_node_sends_no_digest),
        T(the_mix_is_splitmix64),
        T(unknown_changed_or_expiring_alert_is_fetched),
        T(digest_lists_alerts_expiring_within_two_or_six_rounds),
        T(expiring_alert_is_listed_only_if_it_lasts_longer),
        T(lists_are_sliced_and_huge_buckets_truncated),
        T(message_limits_hold_and_fetches_are_served_in_order),
        T(peers_are_served_round_robin),
        T(expiring_alerts_are_checked_4096_per_step),
        T(peers_are_sampled_evenly_and_names_are_limited),
        T(record_messages_are_split_at_128_kib),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
