/* Tests the notification log: queries, expiry, merging and the record format. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/pb.h"
#include "base/wire/pb_time.h"
#include "dispatch/nflog/nflog.h"
#include "lib/pb_literal.h"

static const int64_t RETENTION_MS = 120 * 3600 * 1000LL;

static struct wire_time at(int64_t s)
{
    return (struct wire_time){ 1767225600 + s, 0 };
}

static struct nflog_entry entry_of(const uint64_t *firing, size_t n)
{
    return (struct nflog_entry){
        .group_key = STR("{}:{alertname=\"A\"}"),
        .receiver = { STR("r"), STR("webhook"), 1 },
        .firing = firing,
        .firing_count = n,
    };
}

static bool query(struct nflog *l, struct arena *a, struct nflog_entry *e)
{
    return nflog_query(l, a, STR("{}:{alertname=\"A\"}:r/webhook/1"), e);
}

static void logged_entry_is_returned_with_all_fields(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct arena a;
    struct buf record = { 0 };
    const uint64_t firing[] = { 1, 1u << 20, UINT64_MAX }, resolved[] = { 7 };
    const struct nflog_value data[] = {
        { STR("ts"), NFLOG_STR, STR("123.4"), 0, 0 },
        { STR("n"), NFLOG_INT, STR_EMPTY, -3, 0 },
        { STR("f"), NFLOG_DOUBLE, STR_EMPTY, 0, 0.5 },
    };
    struct nflog_entry e = entry_of(firing, 3), got;
    e.resolved = resolved;
    e.resolved_count = 1;
    e.data = data;
    e.data_count = 3;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_false(query(l, &a, &got));
    nflog_log(l, at(5), &e, 3600 * 1000, &record);
    assert_true(query(l, &a, &got));
    assert_int_equal(wire_time_cmp(got.timestamp, at(5)), 0);
    assert_int_equal(wire_time_cmp(got.expires_at, at(5 + 7200)), 0);
    assert_int_equal(got.firing_count, 3);
    assert_memory_equal(got.firing, firing, sizeof firing);
    assert_int_equal(got.resolved_count, 1);
    assert_int_equal(got.data_count, 3);
    assert_true(str_eq(got.data[0].s, STR("123.4")));
    assert_int_equal(got.data[1].i, -3);
    assert_true(got.data[2].d == 0.5);
    assert_int_equal(counter_get(&nflog_stats(l)->queries), 2);
    assert_int_equal(counter_get(&nflog_stats(l)->query_errors), 1);

    struct nflog *other = nflog_new(RETENTION_MS); /* A peer reads back what was written. */
    struct err err;
    struct replicated_state row = nflog_replica(other);
    assert_true(row.check(buf_view(&record), &err));
    assert_int_equal(row.merge(other, at(6), buf_view(&record), 10, NULL, NULL), record.n);
    assert_true(query(other, &a, &got));
    assert_memory_equal(got.firing, firing, sizeof firing);
    nflog_free(other);
    nflog_free(l);
    buf_deinit(&record);
    arena_deinit(&a);
}

/* Merges a peer's notification of the n alerts, which it logged at `timestamp`. */
static void merge_from_peer(struct nflog *l, struct wire_time now, struct wire_time timestamp,
                            const uint64_t *firing, size_t n)
{
    struct nflog *peer = nflog_new(RETENTION_MS);
    struct buf record = { 0 };
    const struct nflog_entry e = entry_of(firing, n);
    nflog_log(peer, timestamp, &e, 3600 * 1000, &record);
    nflog_replica(l).merge(l, now, buf_view(&record), 1, NULL, NULL);
    buf_deinit(&record);
    nflog_free(peer);
}

/* Found by the chaos test: during a partition, a peer whose clock was ahead sent "resolved", and
 * this replica then sent "firing". The peer's entry won, so the receiver never got a resolution. */
static void future_entry_does_not_suppress_after_own_notification(void **state)
{
    (void)state;
    static const uint64_t own[] = { 1, 2 }, reordered[] = { 2, 1 };
    static const struct {
        bool has_notified;
        int64_t peer_ahead_s;
        size_t peer_firing;
        bool unordered;
    } cases[] = {
        { true, 30, 0, true }, { true, 30, 1, true },   { true, 30, 2, false },
        { true, 1, 0, false }, { false, 30, 0, false },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct nflog *l = nflog_new(RETENTION_MS);
        struct nflog_entry e = entry_of(own, 2), got;
        struct buf record = { 0 };
        struct arena a;
        arena_init(&a, ARENA_NO_LIMIT);
        if (cases[i].has_notified)
            nflog_log(l, at(5), &e, 3600 * 1000, &record);
        else
            merge_from_peer(l, at(5), at(5), own, 2);

        merge_from_peer(l, at(10), at(10 + cases[i].peer_ahead_s), reordered, cases[i].peer_firing);
        assert_true(query(l, &a, &got));
        assert_int_equal(got.firing_count, cases[i].unordered ? 1 : cases[i].peer_firing);
        assert_int_equal(got.firing_count && got.firing[0] == nflog_no_alert, cases[i].unordered);

        /* The replica's next notification settles the order. */
        nflog_log(l, at(11), &e, 3600 * 1000, &record);
        assert_true(query(l, &a, &got));
        assert_int_equal(got.firing_count, 2);

        arena_deinit(&a);
        buf_deinit(&record);
        nflog_free(l);
    }
}

static void record_of_an_entry_is_found_by_key(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct buf record = { 0 }, again = { 0 }, key = { 0 };
    struct nflog_entry e = entry_of(NULL, 0);
    nflog_key_write(&key, e.group_key, &e.receiver);
    assert_false(nflog_record(l, buf_view(&key), &again));
    nflog_log(l, at(5), &e, 3600 * 1000, &record);
    assert_true(nflog_record(l, buf_view(&key), &again));
    assert_true(str_eq(buf_view(&again), buf_view(&record)));
    size_t cursor = 0;
    nflog_gc(l, at(RETENTION_MS), &cursor, 10);
    assert_false(nflog_record(l, buf_view(&key), &again));
    nflog_free(l);
    buf_deinit(&record);
    buf_deinit(&again);
    buf_deinit(&key);
}

static void retention_limits_entry_lifetime(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(1000 * 1000);
    struct arena a;
    struct buf record = { 0 };
    struct nflog_entry e = entry_of(NULL, 0), got;
    arena_init(&a, ARENA_NO_LIMIT);
    nflog_log(l, at(0), &e, 3600 * 1000, &record);
    assert_true(query(l, &a, &got));
    assert_int_equal(wire_time_cmp(got.expires_at, at(1000)), 0);
    size_t cursor = 0;
    nflog_gc(l, at(999), &cursor, 10);
    assert_int_equal(nflog_count(l), 1);
    cursor = 0;
    nflog_gc(l, at(1000), &cursor, 10);
    assert_int_equal(nflog_count(l), 0);
    nflog_free(l);
    buf_deinit(&record);
    arena_deinit(&a);
}

static void local_entry_supersedes_entry_from_fast_clock(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct buf record = { 0 };
    const uint64_t one[] = { 1 }, two[] = { 2 };
    struct nflog_entry ahead = entry_of(one, 1), own = entry_of(two, 1), got;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    nflog_log(l, at(100), &ahead, 3600 * 1000, &record);
    nflog_log(l, at(50), &own, 3600 * 1000, &record);
    assert_true(query(l, &a, &got));
    assert_int_equal(got.firing[0], 2);
    assert_int_equal(wire_time_sub_ns(got.timestamp, at(100)), 1);
    nflog_free(l);
    buf_deinit(&record);
    arena_deinit(&a);
}

static void count_changed(void *arg, struct str record)
{
    (void)record;
    ++*(size_t *)arg;
}

static void merge_accepts_newer_rejects_older_and_expired(void **state)
{
    (void)state;
    struct nflog *a = nflog_new(RETENTION_MS), *b = nflog_new(RETENTION_MS);
    struct buf old = { 0 }, fresh = { 0 };
    struct nflog_entry e = entry_of(NULL, 0);
    struct replicated_state row = nflog_replica(b);
    size_t changed = 0;
    nflog_log(a, at(1), &e, 1000, &old);
    nflog_log(a, at(5), &e, 3600 * 1000, &fresh);
    row.merge(b, at(2), buf_view(&fresh), 10, count_changed, &changed);
    assert_int_equal(changed, 1);
    row.merge(b, at(2), buf_view(&fresh), 10, count_changed, &changed);
    row.merge(b, at(2), buf_view(&old), 10, count_changed, &changed);
    assert_int_equal(changed, 1);
    struct nflog *c = nflog_new(RETENTION_MS);
    row = nflog_replica(c);
    row.merge(c, at(100), buf_view(&old), 10, count_changed, &changed); /* expired at 3 */
    assert_int_equal(nflog_count(c), 0);
    nflog_free(a);
    nflog_free(b);
    nflog_free(c);
    buf_deinit(&old);
    buf_deinit(&fresh);
}

static void unknown_fields_survive_and_slices_lose_nothing(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct buf in = { 0 }, out = { 0 };
    for (unsigned i = 0; i < 50; i++) {
        size_t record = pb_begin_delimited(&in), entry = pb_begin(&in, 1);
        pb_write_str(&in, 1, STR("g"));
        size_t receiver = pb_begin(&in, 2);
        pb_write_str(&in, 1, STR("r"));
        pb_write_u64(&in, 3, i + 1);
        pb_end(&in, receiver);
        pb_write_time(&in, 5, at(1));
        pb_write_u64(&in, 6, 99); /* not packed */
        pb_write_str(&in, 77, STR("from the future"));
        pb_end(&in, entry);
        pb_write_time(&in, 2, at(1000));
        pb_write_u64(&in, 78, 5);
        pb_end(&in, record);
    }
    struct err err;
    struct replicated_state row = nflog_replica(l);
    assert_true(row.check(buf_view(&in), &err));
    size_t done = 0;
    while (done < in.n)
        done += row.merge(l, at(2), str_from(buf_view(&in), done), 7, NULL, NULL);
    assert_int_equal(done, in.n);
    uint64_t cursor = 0;
    while (row.encode(l, &cursor, 100, &out))
        continue;
    assert_true(str_eq(buf_view(&in), buf_view(&out)));
    struct nflog_entry e;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(nflog_query(l, &a, STR("g:r//1"), &e));
    assert_int_equal(e.firing_count, 1);
    assert_int_equal(e.firing[0], 99);
    arena_deinit(&a);
    nflog_free(l);
    buf_deinit(&in);
    buf_deinit(&out);
}

static void one_invalid_record_rejects_whole_message(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct buf b = { 0 };
    struct nflog_entry e = entry_of(NULL, 0);
    struct err err;
    struct replicated_state row = nflog_replica(l);
    nflog_log(l, at(1), &e, 3600 * 1000, &b);
    assert_false(row.check(str_of(b.p, b.n - 1), &err));
    size_t record = pb_begin_delimited(&b);
    pb_write_time(&b, 2, at(1)); /* no entry */
    pb_end(&b, record);
    assert_false(row.check(buf_view(&b), &err));
    assert_int_equal(err.code, ERR_CORRUPT);
    assert_false(nflog_load(l, buf_view(&b), &err));
    nflog_free(l);
    buf_deinit(&b);
}

static void oversized_entry_stays_in_memory_only(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS);
    struct arena a;
    struct buf group = { 0 }, key = { 0 }, out = { 0 };
    struct nflog_entry e = entry_of((const uint64_t[]){ 7 }, 1), got;
    struct replicated_state row = nflog_replica(l);
    arena_init(&a, ARENA_NO_LIMIT);
    buf_fill(&group, 'x', NFLOG_RECORD_BYTES_MAX);
    e.group_key = buf_view(&group);
    nflog_key_write(&key, e.group_key, &e.receiver);
    nflog_log(l, at(1), &e, 3600 * 1000, &out);
    assert_true(nflog_query(l, &a, buf_view(&key), &got));
    assert_int_equal(got.firing[0], 7);
    assert_false(nflog_record(l, buf_view(&key), &out));
    replica_encode_all(&row, &out);
    assert_int_equal(out.n, 0);
    arena_deinit(&a);
    buf_deinit(&group);
    buf_deinit(&key);
    nflog_free(l);
}

/* ---- Encoding ---- */

struct fixture {
    struct nflog *l;
    struct replicated_state row;
    struct arena arena;
    struct buf bytes;
    struct err err;
};

static void begin(struct fixture *w)
{
    *w = (struct fixture){ .l = nflog_new(100000) };
    w->row = nflog_replica(w->l);
    arena_init(&w->arena, ARENA_NO_LIMIT);
}

static void end(struct fixture *w)
{
    nflog_free(w->l);
    arena_deinit(&w->arena);
    buf_deinit(&w->bytes);
}

static void expect_bytes(struct buf *got, struct str want)
{
    assert_int_equal(got->n, want.n);
    assert_memory_equal(got->p, want.p, want.n);
    buf_reset(got);
}

static void entry_encoding_matches_alertmanager(void **state)
{
    (void)state;
    const struct nflog_value data[] = { { STR("s"), NFLOG_STR, STR("x"), 0, 0 },
                                        { STR("i"), NFLOG_INT, STR_EMPTY, 3, 0 },
                                        { STR("d"), NFLOG_DOUBLE, STR_EMPTY, 0, 2 } };
    const struct wire_time now = { 10, 0 };
    struct fixture w;
    begin(&w);
    nflog_log(w.l, now,
              &(struct nflog_entry){ STR("g"),
                                     { STR("r"), STR("w"), 2 },
                                     .firing = (uint64_t[]){ 127, 128 },
                                     .firing_count = 2,
                                     .resolved = (uint64_t[]){ 1 },
                                     .resolved_count = 1,
                                     .data = data,
                                     .data_count = 3 },
              5000, &w.bytes);
    expect_bytes(
        &w.bytes,
        pb_literal(
            &w.arena,
            "{1{1'g' 2{1'r' 2'w' 3=2} 5{1=10} 6{!7f !80 !01} 7{!01} 8{1's' 2{1'x'}} 8{1'i' 2{2=3}} "
            "8{1'd' 2{3#4611686018427387904}}} 2{1=20}}"));
    nflog_log(w.l, now, &(struct nflog_entry){ 0 }, 0, &w.bytes);
    nflog_log(w.l, now, &(struct nflog_entry){ 0 }, INT64_MAX, &w.bytes);
    expect_bytes(
        &w.bytes,
        pb_literal(&w.arena, "{1{2{} 5{1=10}} 2{1=110}} {1{2{} 5{1=10 2=1}} 2{1=110 2=1}}"));
    end(&w);
}

static void entry_decodes_from_all_protobuf_forms(void **state)
{
    (void)state;
    struct fixture w;
    struct nflog_entry e;
    begin(&w);
    assert_true(
        nflog_load(w.l,
                   pb_literal(&w.arena, "{2{1=99} 1{1'first' 2{} 5{1=5}} 1=1 2=1 1{1'g' 1=1 2=1 "
                                        "2{1'r' 1=1 2'w' 2=1 3=2 3'x'} 5=1 6=1 7{!05} "
                                        "6{!02 !03} 7=6 "
                                        "8=1 8{1'a' 1=1 2=1 2{1'x'}} 8{1'b' 2{1=1 2'x' 3=1}} "
                                        "8{1'a' 2{1'\xff' 2=7}} 8{1'c' 2{3#0}}}}"),
                   &w.err));
    assert_true(nflog_query(w.l, &w.arena, STR("g:r/w/2"), &e));
    assert_true(e.timestamp.s == 0 && e.expires_at.s == 99 && e.firing_count == 3 &&
                e.resolved_count == 2 && e.data_count == 3);
    assert_memory_equal(e.firing, ((uint64_t[]){ 1, 2, 3 }), 24);
    assert_memory_equal(e.resolved, ((uint64_t[]){ 5, 6 }), 16);
    assert_true(e.data[0].kind == NFLOG_INT && e.data[0].i == 7 && e.data[1].kind == NFLOG_STR &&
                e.data[1].s.n == 0 && e.data[2].kind == NFLOG_DOUBLE);
    end(&w);
}

static void corruption_anywhere_rejects_entry(void **state)
{
    (void)state;
    static const char *const corrupted[] = { "2{!ff} 5{}",    "2{1'\xff'}",    "2{2'\xff'}",
                                             "5{!ff}",        "6{!ff}",        "7{!01 !ff}",
                                             "6#1",           "8{!ff}",        "8{1'\xff'}",
                                             "8{2{!ff} 2{}}", "8{2{1'\xff'}}", "!ff",
                                             "} 2{!ff} 2{",   "} !ff 3{" };
    struct fixture w;
    begin(&w);
    for (size_t i = 0; i < ARRAY_LEN(corrupted); i++) {
        if (w.row.check(pb_literal(&w.arena, "{1{2{}}} {1{2{} %s}}", corrupted[i]), &w.err))
            fail_msg("taken: %s", corrupted[i]);
        assert_string_equal(w.err.text, "notification log entry: corrupt message");
    }
    assert_false(w.row.check(pb_literal(&w.arena, "{1{2{}} 1{1'g'}}"), &w.err));
    assert_string_equal(w.err.text, "notification log entry without receiver");
    assert_false(w.row.check(pb_literal(&w.arena, "{}"), &w.err));
    assert_string_equal(w.err.text, "notification log entry without entry");
    for (size_t n = 1; n <= NFLOG_DATA_MAX + 1; n++) {
        buf_c(&w.bytes, "8{}");
        if (n >= NFLOG_DATA_MAX)
            assert_int_equal(w.row.check(pb_literal(&w.arena, "{1{2{} %s}}", w.bytes.p), &w.err),
                             n == NFLOG_DATA_MAX);
    }
    struct str largest = pb_literal(&w.arena, "{1{2{}} 3'%*s'}", NFLOG_RECORD_BYTES_MAX - 9, "");
    assert_true(nflog_load(w.l, largest, &w.err));
    buf_reset(&w.bytes);
    replica_encode_all(&w.row, &w.bytes);
    expect_bytes(&w.bytes, largest);
    assert_false(w.row.check(
        pb_literal(&w.arena, "{1{2{}} 3'%*s'}", NFLOG_RECORD_BYTES_MAX - 8, ""), &w.err));
    assert_string_equal(w.err.text, "notification log entry too large: 4194305 bytes");
    end(&w);
}

static void note_bytes(void *arg, struct str bytes)
{
    buf_str(arg, bytes);
}

static void merge_callback_skips_expired_and_loaded_entries(void **state)
{
    (void)state;
    static const struct {
        long long written_s, expires_s;
        int bytes;
        bool merged;
    } cases[] = { { 1, 20, 700, true },
                  { 1, 20, 701, true },
                  { 1, 19, 700, false },
                  { 253370764799, 20, 705, true },
                  { 253370764800, 20, 705, false } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        begin(&w);
        nflog_on_merge(w.l, note_bytes, &w.bytes);
        struct str record =
            pb_literal(&w.arena, "{1{2{} 5{1=%lld}} 2{1=%lld} 3'%*s'}", cases[i].written_s,
                       cases[i].expires_s, cases[i].bytes == 701 ? 684 : 683, "");
        assert_int_equal(record.n, cases[i].bytes);
        assert_int_equal(
            w.row.merge(w.l, (struct wire_time){ 20, 0 }, record, 1, note_bytes, &w.bytes),
            record.n);
        assert_int_equal(counter_get(&nflog_stats(w.l)->propagated),
                         cases[i].merged && record.n <= 700);
        assert_true(nflog_load(w.l, record, &w.err));
        assert_int_equal(nflog_count(w.l), 1);
        assert_int_equal(w.bytes.n, cases[i].merged ? STR("://0").n + record.n : 0);
        end(&w);
    }
}

static void entries_keep_slots_during_incremental_scans(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct str first =
        pb_literal(&w.arena, "{1{1'a' 2{}} 2{1=9}} {1{1'b' 2{}} 2{1=5}} {1{1'c' 2{}} 2{1=9}}");
    assert_int_equal(w.row.merge(w.l, (struct wire_time){ 0, 0 }, first, 2, NULL, NULL),
                     first.n / 3 * 2);
    assert_true(nflog_load(w.l, first, &w.err));
    size_t at = 0;
    assert_true(nflog_gc(w.l, (struct wire_time){ 5, 0 }, &at, 1));
    assert_int_equal(nflog_count(w.l), 3);
    assert_false(nflog_gc(w.l, (struct wire_time){ 5, 0 }, &at, 2));
    assert_true(
        nflog_load(w.l, pb_literal(&w.arena, "{1{1'a' 2{} 5{1=1}}} {1{1'd' 2{}} 2{1=9}}"), &w.err));
    uint64_t cursor = 0;
    buf_c(&w.bytes, "x");
    assert_true(w.row.encode(w.l, &cursor, 2 * (first.n / 3), &w.bytes));
    assert_int_equal(cursor, 2);
    assert_false(w.row.encode(w.l, &cursor, 1, &w.bytes));
    expect_bytes(
        &w.bytes,
        pb_literal(&w.arena, "!78 {1{1'a' 2{} 5{1=1}}} {1{1'd' 2{}} 2{1=9}} {1{1'c' 2{}} 2{1=9}}"));
    end(&w);
}

static void receiver_name_with_invalid_utf8_is_sanitized(void **state)
{
    (void)state;
    struct nflog *l = nflog_new(RETENTION_MS), *peer = nflog_new(RETENTION_MS);
    struct nflog_entry e = entry_of(NULL, 0), found;
    struct buf record = { 0 }, key = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    e.receiver.name = STR("r\xff");
    nflog_key_write(&key, e.group_key, &e.receiver);
    nflog_log(l, at(0), &e, 1000, &record);
    assert_true(nflog_query(l, &a, buf_view(&key), &found));
    const struct replicated_state r = nflog_replica(peer);
    r.merge(r.state, at(0), buf_view(&record), 1, NULL, NULL);
    assert_true(nflog_query(peer, &a, buf_view(&key), &found));
    arena_deinit(&a);
    buf_deinit(&record);
    buf_deinit(&key);
    nflog_free(l);
    nflog_free(peer);
}

static void query_duration_uses_alertmanager_buckets(void **state)
{
    (void)state;
    struct fixture w;
    struct nflog_entry e;
    uint64_t timed = 0;
    begin(&w);
    nflog_log(w.l, at(0), &(struct nflog_entry){ 0 }, 0, &w.bytes);
    assert_true(nflog_query(w.l, &w.arena, STR("://0"), &e) &&
                !nflog_query(w.l, &w.arena, STR("other"), &e));
    const struct histogram *h = &nflog_stats(w.l)->query_duration;
    for (size_t i = 0; i <= h->bounds_count; i++)
        timed += h->buckets[i];
    assert_true(timed == 2 && h->bounds[0] == .005);
    end(&w);
    nflog_free(NULL);
}

static void freed_slots_are_reused(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    for (uint32_t round = 0; round < 3; round++) {
        for (uint32_t i = 0; i < 20; i++)
            nflog_log(w.l, at(0), &(struct nflog_entry){ .receiver.idx = 20 * round + i }, 0,
                      &w.bytes);
        assert_false(nflog_gc(w.l, at(100), &(size_t){ 0 }, 20));
        assert_int_equal(nflog_count(w.l), 0);
    }
    end(&w);
}

static void local_time_allows_for_clock_lag_up_to_the_receipt(void **state)
{
    (void)state;
    struct nflog_entry e = { .timestamp = wire_time_from_ms(1000), .received_at = 1500 };
    assert_int_equal(nflog_entry_local_time(&e, 0), 1000);
    assert_int_equal(nflog_entry_local_time(&e, 200), 1200);
    assert_int_equal(nflog_entry_local_time(&e, 900), 1500);
    e.received_at = 400;
    assert_int_equal(nflog_entry_local_time(&e, 0), 400);
    e.received_at = INT64_MAX;
    assert_int_equal(nflog_entry_local_time(&e, 200), 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(logged_entry_is_returned_with_all_fields),
        cmocka_unit_test(retention_limits_entry_lifetime),
        cmocka_unit_test(local_entry_supersedes_entry_from_fast_clock),
        cmocka_unit_test(merge_accepts_newer_rejects_older_and_expired),
        cmocka_unit_test(unknown_fields_survive_and_slices_lose_nothing),
        cmocka_unit_test(one_invalid_record_rejects_whole_message),
        cmocka_unit_test(oversized_entry_stays_in_memory_only),
        cmocka_unit_test(entry_encoding_matches_alertmanager),
        cmocka_unit_test(entry_decodes_from_all_protobuf_forms),
        cmocka_unit_test(corruption_anywhere_rejects_entry),
        cmocka_unit_test(merge_callback_skips_expired_and_loaded_entries),
        cmocka_unit_test(entries_keep_slots_during_incremental_scans),
        cmocka_unit_test(receiver_name_with_invalid_utf8_is_sanitized),
        cmocka_unit_test(query_duration_uses_alertmanager_buckets),
        cmocka_unit_test(future_entry_does_not_suppress_after_own_notification),
        cmocka_unit_test(record_of_an_entry_is_found_by_key),
        cmocka_unit_test(freed_slots_are_reused),
        cmocka_unit_test(local_time_allows_for_clock_lag_up_to_the_receipt),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
