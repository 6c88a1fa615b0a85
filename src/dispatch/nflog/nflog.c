/* Implements the notification log. Each entry is one allocation: header, key and encoded record.
 *
 * Invariants:
 * - N1: An entry keeps its index in `slots` for its lifetime, even when it is replaced. A snapshot
 *   that is encoded incrementally therefore includes every entry that existed throughout.
 * - N2: Keys are unique and have the form "<group key>:<receiver>/<integration>/<idx>".
 * - N3: Records are stored as received or written, which preserves unknown fields. Only
 *   nflog_query() decodes the lists.
 * - N4: A local entry larger than NFLOG_RECORD_BYTES_MAX stays in memory only. Peers would reject
 *   the whole message, and Alertmanager the whole file.
 * - N5: The later timestamp wins a merge, but a timestamp from the future does not show that the
 *   notification was sent later. If such a record replaces a different notification of this replica,
 *   the receiver may have got either one last. The entry then suppresses nothing on this replica. */
#include "dispatch/nflog/nflog.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"

enum entry_origin {
    ORIGIN_OTHER,     /* A peer or a file. */
    ORIGIN_LOCAL,     /* This process has sent the notification. */
    ORIGIN_UNORDERED, /* See N5. */
};

struct stored_entry {
    size_t at; /* Index in nflog.slots. */
    struct str key, record;
    struct wire_time timestamp, expires_at;
    wall_ms received_at;
    bool unverified;
    enum entry_origin origin;
};
struct nflog {
    int64_t retention_ms;
    struct map by_key;
    struct stored_entry **slots;
    size_t slots_count, slots_capacity;
    size_t *free;
    size_t free_count, free_capacity;
    size_t text_bytes; /* The total size of the keys and records. */
    struct buf scratch;
    void (*merged)(void *arg, struct str key);
    void *merged_arg;
    struct nflog_stats stats;
};

static const double query_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };
const struct metric_desc nflog_metrics[] = {
    METRIC(SUMMARY, struct nflog_stats, gc_duration, "alertmanager_nflog_gc_duration_seconds",
           "Time spent removing expired entries from the notification log."),
    METRIC(SUMMARY, struct nflog_stats, snapshot_duration,
           "alertmanager_nflog_snapshot_duration_seconds",
           "Time spent encoding and writing the nflog file."),
    METRIC(GAUGE, struct nflog_stats, snapshot_size, "alertmanager_nflog_snapshot_size_bytes",
           "Length of the nflog file when it was last written."),
    METRIC(COUNTER, struct nflog_stats, maintenance, "alertmanager_nflog_maintenance_total",
           "Maintenance runs, each of which prunes the notification log and writes it to disk."),
    METRIC(COUNTER, struct nflog_stats, maintenance_errors,
           "alertmanager_nflog_maintenance_errors_total",
           "Maintenance runs that could not write the notification log to disk."),
    METRIC(COUNTER, struct nflog_stats, queries, "alertmanager_nflog_queries_total",
           "Lookups of a group's last notification in the notification log."),
    METRIC(COUNTER, struct nflog_stats, query_errors, "alertmanager_nflog_query_errors_total",
           "Lookups in the notification log that found no entry."),
    METRIC(HISTOGRAM, struct nflog_stats, query_duration,
           "alertmanager_nflog_query_duration_seconds",
           "Time that a lookup in the notification log took."),
    METRIC(COUNTER, struct nflog_stats, propagated,
           "alertmanager_nflog_gossip_messages_propagated_total",
           "Notification log updates from peers that were new here and were broadcast again."),
};
const size_t nflog_metrics_count = ARRAY_LEN(nflog_metrics);

/* Peers forward only records up to this size, which is half a packet. */
static const size_t GOSSIP_BYTES_MAX = 700;

/* A timestamp counts as being in the future only beyond the difference of synchronized clocks. */
static const int64_t CLOCK_TOLERANCE_MS = 1000;

const uint64_t nflog_no_alert = 0;

/* ---- Records: reading ---- */

struct parsed {
    struct nflog_entry entry; /* The lists are not decoded. */
    struct str body;          /* The encoded Entry message. */
    bool has_entry, has_receiver;
};

static bool parse_receiver(struct str message, struct nflog_receiver *r)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field f;
    *r = (struct nflog_receiver){ .name = STR_EMPTY, .integration = STR_EMPTY };
    while (pb_next(&reader, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            r->name = f.bytes;
        else if (f.number == 2 && f.type == PB_LEN)
            r->integration = f.bytes;
        else if (f.number == 3 && f.type == PB_VARINT)
            r->idx = (uint32_t)pb_u64(&f);
    }
    return !reader.failed && utf8_valid(r->name) && utf8_valid(r->integration);
}

static bool parse_value(struct str message, struct nflog_value *v)
{
    struct pb_reader r = { .rest = message };
    struct pb_field f;
    while (pb_next(&r, &f)) {
        if (f.number == 1 && f.type == PB_LEN) {
            v->kind = NFLOG_STR;
            v->s = f.bytes;
        } else if (f.number == 2 && f.type == PB_VARINT) {
            v->kind = NFLOG_INT;
            v->i = pb_i64(&f);
        } else if (f.number == 3 && f.type == PB_I64) {
            v->kind = NFLOG_DOUBLE;
            v->d = pb_f64(&f);
        }
    }
    return !r.failed && (v->kind != NFLOG_STR || utf8_valid(v->s));
}

static bool parse_data(struct str message, struct nflog_value *v)
{
    struct pb_reader r = { .rest = message };
    struct pb_field f;
    *v = (struct nflog_value){ .key = STR_EMPTY, .s = STR_EMPTY };
    bool ok = true;
    while (ok && pb_next(&r, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            v->key = f.bytes;
        else if (f.number == 2 && f.type == PB_LEN)
            ok = parse_value(f.bytes, v);
    }
    return ok && !r.failed && utf8_valid(v->key);
}

/* Returns true if f is a single varint or a well-formed packed list of varints. */
static bool list_valid(const struct pb_field *f)
{
    uint64_t v;
    struct str packed = f->bytes;
    while (f->type == PB_LEN && uvarint_take(&packed, &v))
        continue;
    return f->type == PB_VARINT || (f->type == PB_LEN && packed.n == 0);
}

/* Parses the Entry message and validates every field that nflog_query() will read. */
static bool parse_body(struct parsed *p)
{
    struct nflog_entry *e = &p->entry;
    struct pb_reader r = { .rest = p->body };
    struct pb_field f;
    size_t data_count = 0;
    bool ok = true;

    while (ok && pb_next(&r, &f)) {
        struct nflog_value v;
        if (f.number == 1 && f.type == PB_LEN) {
            e->group_key = f.bytes;
        } else if (f.number == 2 && f.type == PB_LEN) {
            p->has_receiver = true;
            ok = parse_receiver(f.bytes, &e->receiver);
        } else if (f.number == 5 && f.type == PB_LEN) {
            ok = pb_read_time(f.bytes, &e->timestamp);
        } else if (f.number == 6 || f.number == 7) {
            ok = list_valid(&f);
        } else if (f.number == 8 && f.type == PB_LEN) {
            ok = ++data_count <= NFLOG_DATA_MAX && parse_data(f.bytes, &v);
        }
    }

    return ok && !r.failed;
}

static bool parse_record(struct str record, struct parsed *p, struct err *err)
{
    struct pb_reader r = { .rest = record };
    struct pb_field f;
    *p = (struct parsed){ 0 };
    bool ok = true;

    while (ok && pb_next(&r, &f)) {
        if (f.number == 1 && f.type == PB_LEN) {
            *p = (struct parsed){ { .group_key = STR_EMPTY, .expires_at = p->entry.expires_at },
                                  f.bytes,
                                  .has_entry = true };
            ok = parse_body(p);
        } else if (f.number == 2 && f.type == PB_LEN) {
            ok = pb_read_time(f.bytes, &p->entry.expires_at);
        }
    }

    if (!ok || r.failed)
        return err_set(err, ERR_CORRUPT, "notification log entry: corrupt message");
    if (!p->has_receiver)
        return err_set(err, ERR_CORRUPT, "notification log entry without %s",
                       p->has_entry ? "receiver" : "entry");
    return true;
}

/* Returns the number of values in the repeated field `number`, packed or not. Stores them in `into`
 * unless it is NULL. */
static size_t walk_list(struct str body, uint32_t number, uint64_t *into)
{
    struct pb_reader r = { .rest = body };
    struct pb_field f;
    size_t n = 0;
    while (pb_next(&r, &f)) {
        if (f.number != number)
            continue;
        if (f.type == PB_VARINT && into)
            into[n] = f.value;
        n += f.type == PB_VARINT;
        while (f.type == PB_LEN && uvarint_take(&f.bytes, into ? &into[n] : &f.value))
            n++;
    }

    ASSERT(!r.failed); /* parse_body() has validated the message. */
    return n;
}

static const uint64_t *read_list(struct arena *a, struct str body, uint32_t number, size_t *count)
{
    uint64_t *list = arena_alloc_array(a, walk_list(body, number, NULL), sizeof *list);
    *count = walk_list(body, number, list);
    return list;
}

static const struct nflog_value *read_data(struct arena *a, struct str body, size_t *count)
{
    struct pb_reader r = { .rest = body };
    struct nflog_value *v = arena_alloc_array(a, pb_count(body, 8), sizeof *v), value;
    *count = 0;
    for (struct str message; pb_next_bytes(&r, 8, &message) && parse_data(message, &value);) {
        size_t at = 0; /* The field is a map, so the last duplicate key wins. */
        while (at < *count && !str_eq(v[at].key, value.key))
            at++;
        v[at] = value;
        *count += at == *count;
    }
    return v;
}

/* ---- Records: writing ---- */

static void write_list(struct buf *out, uint32_t number, const uint64_t *v, size_t n)
{
    if (n == 0)
        return;
    size_t mark = pb_begin(out, number);
    for (size_t i = 0; i < n; i++)
        uvarint_write(out, v[i]);
    pb_end(out, mark);
}

static void write_data(struct buf *out, const struct nflog_value *v)
{
    size_t entry = pb_begin(out, 8);
    pb_write_str(out, 1, v->key);
    size_t value = pb_begin(out, 2);
    switch (v->kind) {
    case NFLOG_STR:
        pb_write_str(out, 1, v->s);
        break;
    case NFLOG_INT:
        pb_write_i64(out, 2, v->i);
        break;
    case NFLOG_DOUBLE:
        pb_write_f64(out, 3, v->d);
        break;
    }
    pb_end(out, value);
    pb_end(out, entry);
}

static void write_record(struct buf *out, const struct nflog_entry *e)
{
    size_t entry = pb_begin(out, 1);
    if (e->group_key.n)
        pb_write_str(out, 1, e->group_key);

    size_t receiver = pb_begin(out, 2);

    /* YAML's !!binary allows any bytes in a receiver name, but protobuf readers reject invalid
     * UTF-8. */
    if (e->receiver.name.n) {
        size_t name = pb_begin(out, 1);
        utf8_append_valid(out, e->receiver.name);
        pb_end(out, name);
    }
    if (e->receiver.integration.n)
        pb_write_str(out, 2, e->receiver.integration);
    if (e->receiver.idx)
        pb_write_u64(out, 3, e->receiver.idx);
    pb_end(out, receiver);

    pb_write_time(out, 5, e->timestamp);
    write_list(out, 6, e->firing, e->firing_count);
    write_list(out, 7, e->resolved, e->resolved_count);
    for (size_t i = 0; i < e->data_count; i++)
        write_data(out, &e->data[i]);
    pb_end(out, entry);

    pb_write_time(out, 2, e->expires_at);
}

void nflog_key_write(struct buf *out, struct str group_key, const struct nflog_receiver *r)
{
    buf_str(out, group_key);
    buf_byte(out, ':');
    utf8_append_valid(out, r->name); /* Sanitize the name as write_record() does. */
    buf_byte(out, '/');
    buf_str(out, r->integration);
    buf_byte(out, '/');
    buf_u64(out, r->idx);
}

/* ---- The log ---- */

struct nflog *nflog_new(int64_t retention_ms)
{
    struct nflog *l = MEM_NEW(struct nflog);
    l->retention_ms = retention_ms;
    histogram_init(&l->stats.query_duration, query_bounds, ARRAY_LEN(query_bounds));
    return l;
}

void nflog_free(struct nflog *l)
{
    if (!l)
        return;
    for (size_t i = 0; i < l->slots_count; i++)
        mem_free(l->slots[i]);
    mem_free(l->slots);
    mem_free(l->free);
    map_deinit(&l->by_key);
    buf_deinit(&l->scratch);
    mem_free(l);
}

struct nflog_stats *nflog_stats(struct nflog *l)
{
    return &l->stats;
}

size_t nflog_count(const struct nflog *l)
{
    return l->by_key.count;
}

void nflog_on_merge(struct nflog *l, void (*merged)(void *arg, struct str key), void *arg)
{
    l->merged = merged;
    l->merged_arg = arg;
}

static size_t allocate_slot(struct nflog *l)
{
    ASSERT(l->free_count == 0 || !l->slots[l->free[l->free_count - 1]]); /* N1 */
    if (l->free_count)
        return l->free[--l->free_count];
    MEM_RESERVE(l->slots, l->slots_capacity, l->slots_count + 1);
    return l->slots_count++;
}

static void remove_entry(struct nflog *l, struct stored_entry *p)
{
    const struct stored_entry *keyed = map_remove(&l->by_key, p->key);
    ASSERT(keyed == p && l->slots[p->at] == p); /* N1, N2 */
    l->slots[p->at] = NULL;
    MEM_RESERVE(l->free, l->free_capacity, l->free_count + 1);
    l->free[l->free_count++] = p->at;
    l->text_bytes -= p->key.n + p->record.n;
    mem_free(p);
}

size_t nflog_peak_bytes(const struct nflog *l)
{
    /* An entry has a header and three table slots. A snapshot or a state exchange copies its text,
     * and the exchange also holds the peer's copy. */
    const size_t entry_bytes = 192, text_copies = 3;
    return l->by_key.count * entry_bytes + l->text_bytes * text_copies;
}

/* Stores a copy of record under key, replacing any existing entry. */
static void store_record(struct nflog *l, struct str key, struct str record,
                         const struct nflog_entry *times, enum entry_origin origin)
{
    struct stored_entry *p = mem_alloc(sizeof *p + key.n + record.n);
    char *text = (char *)(p + 1);
    memcpy(text, key.p, key.n);
    memcpy(text + key.n, record.p, record.n);
    p->key = str_of(text, key.n);
    p->record = str_of(text + key.n, record.n);
    p->timestamp = times->timestamp;
    p->expires_at = times->expires_at;
    p->received_at = times->received_at;
    p->unverified = false;
    p->origin = origin;

    struct stored_entry *before = map_put(&l->by_key, p->key, p);
    ASSERT(!before || l->slots[before->at] == before); /* N1 */

    /* Otherwise peers would keep the previous record. */
    ASSERT(!before || before->unverified || wire_time_cmp(before->timestamp, p->timestamp) < 0);

    p->at = before ? before->at : allocate_slot(l);
    l->slots[p->at] = p;
    ASSERT(l->by_key.count + l->free_count == l->slots_count); /* N2 */
    l->text_bytes += key.n + record.n;
    l->text_bytes -= before ? before->key.n + before->record.n : 0;
    mem_free(before);
}

bool nflog_timestamp(const struct nflog *l, struct str key, struct wire_time *timestamp)
{
    const struct stored_entry *p = map_get(&l->by_key, key);
    if (!p)
        return false;
    *timestamp = p->timestamp;
    return true;
}

static bool append_record(struct str record, struct buf *out)
{
    if (record.n > NFLOG_RECORD_BYTES_MAX) /* N4 */
        return false;
    uvarint_write(out, record.n);
    buf_str(out, record);
    return true;
}

bool nflog_record(const struct nflog *l, struct str key, struct buf *record)
{
    const struct stored_entry *p = map_get(&l->by_key, key);
    return p && append_record(p->record, record);
}

wall_ms nflog_entry_local_time(const struct nflog_entry *e, int64_t clock_lag_ms)
{
    const wall_ms written_at = wire_time_to_ms(e->timestamp);
    if (e->received_at == INT64_MAX)
        return written_at;
    return written_at + clock_lag_ms < e->received_at ? written_at + clock_lag_ms : e->received_at;
}

void nflog_entry_set_unordered(struct nflog_entry *e)
{
    e->firing = &nflog_no_alert;
    e->firing_count = 1;
    e->resolved_count = 0;
}

bool nflog_query(struct nflog *l, struct arena *a, struct str key, struct nflog_entry *e)
{
    struct stopwatch watch = stopwatch_start();
    counter_add(&l->stats.queries, 1);

    const struct stored_entry *p = map_get(&l->by_key, key);
    if (p) {
        struct parsed parsed;
        struct err err;
        bool ok = parse_record(p->record, &parsed, &err);
        ASSERT(ok); /* The record was validated before it was stored. */
        *e = parsed.entry;
        e->received_at = p->received_at;
        e->firing = read_list(a, parsed.body, 6, &e->firing_count);
        e->resolved = read_list(a, parsed.body, 7, &e->resolved_count);
        e->data = read_data(a, parsed.body, &e->data_count);
        if (p->origin == ORIGIN_UNORDERED)
            nflog_entry_set_unordered(e);
    } else {
        counter_add(&l->stats.query_errors, 1);
    }

    histogram_observe(&l->stats.query_duration, stopwatch_seconds(watch));
    return p != NULL;
}

void nflog_log(struct nflog *l, struct wire_time now, const struct nflog_entry *entry,
               int64_t repeat_interval_ms, struct buf *record)
{
    struct buf key = { 0 };
    nflog_key_write(&key, entry->group_key, &entry->receiver);

    struct nflog_entry e = *entry;
    e.timestamp = now;
    e.received_at = wire_time_to_ms(now);
    struct wire_time stored;
    if (nflog_timestamp(l, buf_view(&key), &stored) && wire_time_cmp(stored, now) >= 0)
        e.timestamp = wire_time_add_ns(stored, 1);

    int64_t life_ms = l->retention_ms, twice_ms;
    if (!__builtin_mul_overflow(repeat_interval_ms, INT64_C(2), &twice_ms) && twice_ms > 0 &&
        twice_ms < life_ms)
        life_ms = twice_ms;
    e.expires_at = wire_time_add_ms(e.timestamp, life_ms);
    if (wire_time_cmp(e.expires_at, entry->expires_at) < 0)
        e.expires_at = entry->expires_at;

    buf_reset(&l->scratch);
    write_record(&l->scratch, &e);
    append_record(buf_view(&l->scratch), record);
    store_record(l, buf_view(&key), buf_view(&l->scratch), &e, ORIGIN_LOCAL);
    buf_deinit(&key);
}

void nflog_extend(struct nflog *l, struct wire_time now, const struct nflog_entry *entry,
                  int64_t min_life_ms, struct buf *record)
{
    const int64_t life_ms = l->retention_ms > min_life_ms ? l->retention_ms : min_life_ms;
    if (wire_time_cmp(entry->expires_at, wire_time_add_ms(now, life_ms / 2)) > 0)
        return;

    struct nflog_entry e = *entry;
    e.timestamp = wire_time_add_ns(entry->timestamp, 1);
    e.expires_at = wire_time_add_ms(now, life_ms);

    struct buf key = { 0 };
    nflog_key_write(&key, e.group_key, &e.receiver);
    buf_reset(&l->scratch);
    write_record(&l->scratch, &e);
    append_record(buf_view(&l->scratch), record);
    const struct stored_entry *stored = map_get(&l->by_key, buf_view(&key));
    store_record(l, buf_view(&key), buf_view(&l->scratch), &e,
                 stored ? stored->origin : ORIGIN_OTHER);
    buf_deinit(&key);
}

bool nflog_gc(struct nflog *l, struct wire_time now, size_t *cursor, size_t count_max)
{
    for (size_t seen = 0; *cursor < l->slots_count && seen < count_max; seen++) {
        struct stored_entry *p = l->slots[(*cursor)++];
        if (p && wire_time_cmp(p->expires_at, now) <= 0)
            remove_entry(l, p);
    }
    return *cursor < l->slots_count;
}

/* ---- Replication and files ---- */

/* Validates a sequence of length-prefixed records without applying them. */
static bool check_records(struct str bytes, struct err *err)
{
    struct str record;
    struct parsed p;
    while (uvarint_take_str(&bytes, &record)) {
        if (record.n > NFLOG_RECORD_BYTES_MAX)
            return err_set(err, ERR_CORRUPT, "notification log entry too large: %zu bytes",
                           record.n);
        if (!parse_record(record, &p, err))
            return false;
    }
    return bytes.n == 0 || err_set(err, ERR_CORRUPT, "notification log: truncated message");
}

/* Returns true if record replaces the stored entry p, which may be NULL. As in Alertmanager, the
 * newer timestamp wins. On a tie, a different record replaces an unverified one. */
static bool supersedes(const struct stored_entry *p, struct wire_time timestamp, struct str record)
{
    int order = p ? wire_time_cmp(p->timestamp, timestamp) : -1;
    return order < 0 || (order == 0 && p->unverified && !str_eq(p->record, record));
}

/* Returns a hash of the firing alerts in an Entry message that does not depend on their order. */
static uint64_t firing_digest(struct str body)
{
    const size_t n = walk_list(body, 6, NULL);
    uint64_t *hashes = mem_alloc_array(n, sizeof *hashes), digest = n;
    walk_list(body, 6, hashes);
    for (size_t i = 0; i < n; i++)
        digest += hashes[i];
    mem_free(hashes);
    return digest;
}

/* Returns the origin of a peer's record that replaces `stored`, which may be NULL (N5). */
static enum entry_origin origin_after_merge(const struct stored_entry *stored,
                                            const struct parsed *record, struct wire_time now)
{
    if (!stored || stored->origin == ORIGIN_OTHER ||
        wire_time_cmp(record->entry.timestamp, wire_time_add_ms(now, CLOCK_TOLERANCE_MS)) <= 0)
        return ORIGIN_OTHER;

    struct parsed own;
    struct err err;
    bool ok = parse_record(stored->record, &own, &err);
    ASSERT(ok); /* The record was validated before it was stored. */
    return firing_digest(own.body) == firing_digest(record->body) ? stored->origin
                                                                  : ORIGIN_UNORDERED;
}

/* Merges one record and returns true if the log changed. Unless a snapshot is being loaded, records
 * that have expired or have an out-of-range timestamp are ignored. */
static bool merge_record(struct nflog *l, struct str record, bool loading, struct wire_time now)
{
    struct parsed p;
    struct err err;
    if (!parse_record(record, &p, &err))
        return false;

    const struct nflog_entry *e = &p.entry;
    if (!loading &&
        (wire_time_cmp(e->expires_at, now) < 0 || e->timestamp.s >= PB_TIME_UPDATED_MAX))
        return false;

    buf_reset(&l->scratch);
    nflog_key_write(&l->scratch, e->group_key, &e->receiver);
    const struct stored_entry *stored = map_get(&l->by_key, buf_view(&l->scratch));
    if (!supersedes(stored, e->timestamp, record))
        return false;

    p.entry.received_at = loading ? INT64_MAX : wire_time_to_ms(now);
    store_record(l, buf_view(&l->scratch), record, e,
                 loading ? ORIGIN_OTHER : origin_after_merge(stored, &p, now));
    if (l->merged && !loading)
        l->merged(l->merged_arg, buf_view(&l->scratch));
    return true;
}

static size_t merge_records(void *state, struct wire_time now, struct str bytes, size_t records_max,
                            replica_changed *changed, void *arg)
{
    struct nflog *l = state;
    struct str rest = bytes, record;
    for (size_t n = 0; n < records_max; n++) {
        const char *begin = rest.p;
        if (!uvarint_take_str(&rest, &record))
            return bytes.n;
        if (!merge_record(l, record, false, now))
            continue;

        struct str whole = str_of(begin, (size_t)(rest.p - begin));
        if (whole.n <= GOSSIP_BYTES_MAX)
            counter_add(&l->stats.propagated, 1);
        if (changed)
            changed(arg, whole);
    }

    return bytes.n - rest.n;
}

static bool encode_records(const void *state, uint64_t *cursor, size_t bytes_max, struct buf *out)
{
    const struct nflog *l = state;
    size_t begin = out->n;
    while (*cursor < l->slots_count && out->n - begin < bytes_max) {
        const struct stored_entry *p = l->slots[(*cursor)++];
        if (p)
            append_record(p->record, out);
    }
    return *cursor < l->slots_count;
}

struct replicated_state nflog_replica(struct nflog *l)
{
    return (struct replicated_state){ .key = STR("nfl"),
                                      .state = l,
                                      .check = check_records,
                                      .merge = merge_records,
                                      .encode = encode_records };
}

void nflog_mark_unverified(struct nflog *l)
{
    for (size_t i = 0; i < l->slots_count; i++)
        if (l->slots[i])
            l->slots[i]->unverified = true;
}

bool nflog_load(struct nflog *l, struct str bytes, struct err *err)
{
    if (!check_records(bytes, err))
        return false;
    struct str record;
    while (uvarint_take_str(&bytes, &record))
        merge_record(l, record, true, WIRE_TIME_ZERO);
    ASSERT(bytes.n == 0); /* check_records() has validated the framing. */
    return true;
}
