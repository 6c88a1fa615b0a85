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
 *   notification was sent later. If such a record replaces a different notification of this
 *   replica, the receiver may have got either one last. The entry then suppresses nothing on this
 *   replica. */
#include "nflog/nflog.h"

#include "base/dropped.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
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
    size_t index; /* Index in nflog.slots. */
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
    size_t key_bytes, record_bytes; /* The totals of all entries. */
    enum nflog_peers peers;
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

/* The protobuf field numbers of a record and its nested messages (formats/snapshots.md). */
enum { RECORD_ENTRY = 1, RECORD_EXPIRES_AT = 2 };
enum {
    ENTRY_GROUP_KEY = 1,
    ENTRY_RECEIVER = 2,
    ENTRY_TIMESTAMP = 5,
    ENTRY_FIRING = 6,
    ENTRY_RESOLVED = 7,
    ENTRY_DATA = 8
};
enum { RECEIVER_NAME = 1, RECEIVER_INTEGRATION = 2, RECEIVER_INDEX = 3 };
enum { DATA_KEY = 1, DATA_VALUE = 2 };
enum { VALUE_STRING = 1, VALUE_INT = 2, VALUE_DOUBLE = 3 };

/* Alertmanager copies receiver data to its next entry. The values that describe one notification
 * therefore count only if STAMP_KEY has the time of that notification, in milliseconds. */
#define STAMP_KEY   "tocsin.stamp"
#define REACHED_KEY "tocsin.reached"

/* The lists that are stored as receiver data, as hexadecimal hashes. Their limits keep a record
 * small enough to replicate. */
enum { HASH_DIGITS = 16 };
static const struct own_list {
    struct str key;
    size_t offset, count_max;
} own_lists[] = {
    { STR_INIT("tocsin.unresolved"), offsetof(struct nflog_entry, unresolved), 50000 },
    { STR_INIT("tocsin.crossed"), offsetof(struct nflog_entry, crossed), 10000 },
    { STR_INIT("tocsin.attempted"), offsetof(struct nflog_entry, attempted), 50000 },
    { STR_INIT("tocsin.ended"), offsetof(struct nflog_entry, ended), 50000 },
};

/* ---- Records: reading ---- */

struct parsed {
    struct nflog_entry entry; /* The lists are not decoded. */
    struct str body;          /* The encoded Entry message. */
    bool has_entry, has_receiver;
};

static bool parse_receiver(struct str message, struct nflog_receiver *receiver)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    *receiver = (struct nflog_receiver){ .name = STR_EMPTY, .integration = STR_EMPTY };
    while (pb_next(&reader, &field)) {
        if (field.number == RECEIVER_NAME && field.type == PB_LEN)
            receiver->name = field.bytes;
        else if (field.number == RECEIVER_INTEGRATION && field.type == PB_LEN)
            receiver->integration = field.bytes;
        else if (field.number == RECEIVER_INDEX && field.type == PB_VARINT)
            receiver->idx = (uint32_t)pb_u64(&field);
    }
    return !reader.failed && utf8_valid(receiver->name) && utf8_valid(receiver->integration);
}

static bool parse_value(struct str message, struct nflog_value *value)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    while (pb_next(&reader, &field)) {
        if (field.number == VALUE_STRING && field.type == PB_LEN) {
            value->kind = NFLOG_STR;
            value->s = field.bytes;
        } else if (field.number == VALUE_INT && field.type == PB_VARINT) {
            value->kind = NFLOG_INT;
            value->i = pb_i64(&field);
        } else if (field.number == VALUE_DOUBLE && field.type == PB_I64) {
            value->kind = NFLOG_DOUBLE;
            value->d = pb_f64(&field);
        }
    }
    return !reader.failed && (value->kind != NFLOG_STR || utf8_valid(value->s));
}

static bool parse_data(struct str message, struct nflog_value *value)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    *value = (struct nflog_value){ .key = STR_EMPTY, .s = STR_EMPTY };
    bool ok = true;
    while (ok && pb_next(&reader, &field)) {
        if (field.number == DATA_KEY && field.type == PB_LEN)
            value->key = field.bytes;
        else if (field.number == DATA_VALUE && field.type == PB_LEN)
            ok = parse_value(field.bytes, value);
    }
    return ok && !reader.failed && utf8_valid(value->key);
}

/* Returns true if field is a single varint or a well-formed packed list of varints. */
static bool list_valid(const struct pb_field *field)
{
    uint64_t v;
    struct str packed = field->bytes;
    while (field->type == PB_LEN && uvarint_take(&packed, &v))
        continue;
    return field->type == PB_VARINT || (field->type == PB_LEN && packed.n == 0);
}

/* Parses the Entry message and validates every field that nflog_query() will read. */
static bool parse_body(struct parsed *parsed)
{
    struct nflog_entry *entry = &parsed->entry;
    struct pb_reader reader = { .rest = parsed->body };
    struct pb_field field;
    size_t data_count = 0;
    bool ok = true;

    while (ok && pb_next(&reader, &field)) {
        struct nflog_value value;
        if (field.number == ENTRY_GROUP_KEY && field.type == PB_LEN) {
            entry->group_key = field.bytes;
        } else if (field.number == ENTRY_RECEIVER && field.type == PB_LEN) {
            parsed->has_receiver = true;
            ok = parse_receiver(field.bytes, &entry->receiver);
        } else if (field.number == ENTRY_TIMESTAMP && field.type == PB_LEN) {
            ok = pb_read_time(field.bytes, &entry->timestamp);
        } else if (field.number == ENTRY_FIRING || field.number == ENTRY_RESOLVED) {
            ok = list_valid(&field);
        } else if (field.number == ENTRY_DATA && field.type == PB_LEN) {
            data_count++;
            ok = data_count <= NFLOG_DATA_MAX && parse_data(field.bytes, &value);
        }
    }

    return ok && !reader.failed;
}

static bool parse_record(struct str record, struct parsed *parsed, struct err *err)
{
    struct pb_reader reader = { .rest = record };
    struct pb_field field;
    *parsed = (struct parsed){ 0 };
    bool ok = true;

    while (ok && pb_next(&reader, &field)) {
        if (field.number == RECORD_ENTRY && field.type == PB_LEN) {
            /* A repeated Entry replaces the earlier one. The expiry is outside of it and is
             * kept. */
            *parsed =
                (struct parsed){ { .group_key = STR_EMPTY, .expires_at = parsed->entry.expires_at },
                                 field.bytes,
                                 .has_entry = true };
            ok = parse_body(parsed);
        } else if (field.number == RECORD_EXPIRES_AT && field.type == PB_LEN) {
            ok = pb_read_time(field.bytes, &parsed->entry.expires_at);
        }
    }

    if (!ok || reader.failed)
        return err_set(err, ERR_CORRUPT, "notification log entry: corrupt message");
    if (!parsed->has_receiver)
        return err_set(err, ERR_CORRUPT, "notification log entry without %s",
                       parsed->has_entry ? "receiver" : "entry");
    return true;
}

/* Returns the number of values in the repeated field `number`, packed or not. Stores them in `into`
 * unless it is NULL. */
static size_t walk_list(struct str body, uint32_t number, uint64_t *into)
{
    struct pb_reader reader = { .rest = body };
    struct pb_field field;
    size_t n = 0;
    while (pb_next(&reader, &field)) {
        if (field.number != number)
            continue;
        if (field.type == PB_VARINT && into)
            into[n] = field.value;
        if (field.type == PB_VARINT)
            n++;
        while (field.type == PB_LEN && uvarint_take(&field.bytes, into ? &into[n] : &field.value))
            n++;
    }

    ASSERT(!reader.failed); /* parse_body() has validated the message. */
    return n;
}

static const uint64_t *read_list(struct arena *arena, struct str body, uint32_t number,
                                 size_t *count)
{
    uint64_t *list = arena_alloc_array(arena, walk_list(body, number, /*into=*/NULL), sizeof *list);
    *count = walk_list(body, number, list);
    return list;
}

/* Decodes a value if it is one of own_lists, and skips what is not a hash. */
static bool read_own_list(struct arena *arena, const struct nflog_value *value,
                          struct nflog_entry *entry)
{
    for (const struct own_list *list = own_lists; list < own_lists + ARRAY_LEN(own_lists); list++) {
        if (!str_eq(value->key, list->key))
            continue;
        uint64_t *v = arena_alloc_array(arena, value->s.n / HASH_DIGITS, sizeof *v);
        struct nflog_hashes hashes = { .v = v };
        for (size_t at = 0; at + HASH_DIGITS <= value->s.n; at += HASH_DIGITS)
            hashes.n += num_parse_u64(str_of(value->s.p + at, HASH_DIGITS), 16, &v[hashes.n]);
        memcpy((char *)entry + list->offset, &hashes, sizeof hashes);
        return true;
    }
    return false;
}

static void read_data(struct arena *arena, struct str body, struct nflog_entry *entry)
{
    struct pb_reader reader = { .rest = body };
    struct nflog_value *values =
                           arena_alloc_array(arena, pb_count(body, ENTRY_DATA), sizeof *values),
                       value;
    entry->data = values;
    entry->data_count = 0;
    bool is_stamped = false;
    for (struct str message;
         pb_next_bytes(&reader, ENTRY_DATA, &message) && parse_data(message, &value);) {
        if (read_own_list(arena, &value, entry))
            continue;
        if (str_eq(value.key, STR(REACHED_KEY))) {
            entry->reached = value.s;
            continue;
        }
        if (str_eq(value.key, STR(STAMP_KEY))) {
            is_stamped = value.i == wire_time_to_ms(entry->timestamp);
            continue;
        }

        size_t at = 0; /* The field is a map, so the last duplicate key wins. */
        while (at < entry->data_count && !str_eq(values[at].key, value.key))
            at++;
        values[at] = value;
        if (at == entry->data_count)
            entry->data_count++;
    }

    if (!is_stamped) {
        entry->reached = STR_EMPTY;
        entry->ended.n = entry->attempted.n = 0;
    }
}

/* ---- Records: writing ---- */

static void write_list(struct buf *out, uint32_t number, const uint64_t *values, size_t n)
{
    if (n == 0)
        return;
    size_t mark = pb_begin(out, number);
    for (size_t i = 0; i < n; i++)
        uvarint_write(out, values[i]);
    pb_end(out, mark);
}

static void write_data(struct buf *out, const struct nflog_value *item)
{
    size_t entry = pb_begin(out, ENTRY_DATA);
    pb_write_str(out, DATA_KEY, item->key);
    size_t value = pb_begin(out, DATA_VALUE);
    switch (item->kind) {
    case NFLOG_STR:
        pb_write_str(out, VALUE_STRING, item->s);
        break;
    case NFLOG_INT:
        pb_write_i64(out, VALUE_INT, item->i);
        break;
    case NFLOG_DOUBLE:
        pb_write_f64(out, VALUE_DOUBLE, item->d);
        break;
    }
    pb_end(out, value);
    pb_end(out, entry);
}

/* Writes a value of tocsin's own into the receiver data, of which *data_count have been written. */
static void write_own_value(struct buf *out, struct nflog_value item, size_t *data_count)
{
    if (*data_count >= NFLOG_DATA_MAX) {
        dropped_count(DROPPED_NFLOG_ENTRY);
        return;
    }
    write_data(out, &item);
    (*data_count)++;
}

static void write_own_data(struct buf *out, const struct nflog_entry *entry)
{
    size_t data_count = entry->data_count;
    const struct nflog_value stamp = { .key = STR(STAMP_KEY),
                                       .kind = NFLOG_INT,
                                       .i = wire_time_to_ms(entry->timestamp) };
    if (entry->reached.n > 0 || entry->ended.n > 0 || entry->attempted.n > 0)
        write_own_value(out, stamp, &data_count);
    if (entry->reached.n > 0)
        write_own_value(out, (struct nflog_value){ .key = STR(REACHED_KEY), .s = entry->reached },
                        &data_count);

    for (const struct own_list *list = own_lists; list < own_lists + ARRAY_LEN(own_lists); list++) {
        struct nflog_hashes hashes;
        memcpy(&hashes, (const char *)entry + list->offset, sizeof hashes);
        struct buf text = { 0 };
        for (size_t i = 0; i < min_size(hashes.n, list->count_max); i++)
            buf_printf(&text, "%0*llx", HASH_DIGITS, (unsigned long long)hashes.v[i]);
        if (hashes.n > 0)
            write_own_value(out, (struct nflog_value){ .key = list->key, .s = buf_view(&text) },
                            &data_count);
        buf_deinit(&text);
    }
}

static void write_record(struct buf *out, const struct nflog_entry *entry)
{
    size_t entry_mark = pb_begin(out, RECORD_ENTRY);
    if (entry->group_key.n)
        pb_write_str(out, ENTRY_GROUP_KEY, entry->group_key);

    size_t receiver_mark = pb_begin(out, ENTRY_RECEIVER);

    /* YAML's !!binary allows any bytes in a receiver name, but protobuf readers reject invalid
     * UTF-8. */
    if (entry->receiver.name.n) {
        size_t name_mark = pb_begin(out, RECEIVER_NAME);
        utf8_append_valid(out, entry->receiver.name);
        pb_end(out, name_mark);
    }
    if (entry->receiver.integration.n)
        pb_write_str(out, RECEIVER_INTEGRATION, entry->receiver.integration);
    if (entry->receiver.idx)
        pb_write_u64(out, RECEIVER_INDEX, entry->receiver.idx);
    pb_end(out, receiver_mark);

    pb_write_time(out, ENTRY_TIMESTAMP, entry->timestamp);
    write_list(out, ENTRY_FIRING, entry->firing, entry->firing_count);
    write_list(out, ENTRY_RESOLVED, entry->resolved, entry->resolved_count);
    for (size_t i = 0; i < entry->data_count; i++)
        write_data(out, &entry->data[i]);
    write_own_data(out, entry);
    pb_end(out, entry_mark);

    pb_write_time(out, RECORD_EXPIRES_AT, entry->expires_at);
}

void nflog_key_write(struct buf *out, struct str group_key, const struct nflog_receiver *receiver)
{
    buf_str(out, group_key);
    buf_byte(out, ':');
    utf8_append_valid(out, receiver->name); /* Sanitize the name as write_record() does. */
    buf_byte(out, '/');
    buf_str(out, receiver->integration);
    buf_byte(out, '/');
    buf_u64(out, receiver->idx);
}

/* ---- The log ---- */

struct nflog *nflog_new(int64_t retention_ms)
{
    struct nflog *log = MEM_NEW(struct nflog);
    log->retention_ms = retention_ms;
    histogram_init(&log->stats.query_duration, query_bounds, ARRAY_LEN(query_bounds));
    return log;
}

void nflog_free(struct nflog *log)
{
    if (!log)
        return;
    for (size_t i = 0; i < log->slots_count; i++)
        mem_free(log->slots[i]);
    mem_free(log->slots);
    mem_free(log->free);
    map_deinit(&log->by_key);
    buf_deinit(&log->scratch);
    mem_free(log);
}

struct nflog_stats *nflog_stats(struct nflog *log)
{
    return &log->stats;
}

size_t nflog_count(const struct nflog *log)
{
    return log->by_key.count;
}

int64_t nflog_retention_ms(const struct nflog *log)
{
    return log->retention_ms;
}

void nflog_on_merge(struct nflog *log, void (*merged)(void *arg, struct str key), void *arg)
{
    log->merged = merged;
    log->merged_arg = arg;
}

static size_t allocate_slot(struct nflog *log)
{
    ASSERT(log->free_count == 0 || !log->slots[log->free[log->free_count - 1]]); /* N1 */
    if (log->free_count)
        return log->free[--log->free_count];
    MEM_RESERVE(log->slots, log->slots_capacity, log->slots_count + 1);
    return log->slots_count++;
}

static void remove_entry(struct nflog *log, struct stored_entry *stored)
{
    const struct stored_entry *keyed = map_remove(&log->by_key, stored->key);
    ASSERT(keyed == stored && log->slots[stored->index] == stored); /* N1, N2 */
    log->slots[stored->index] = NULL;
    MEM_RESERVE(log->free, log->free_capacity, log->free_count + 1);
    log->free[log->free_count++] = stored->index;
    log->key_bytes -= stored->key.n;
    log->record_bytes -= stored->record.n;
    mem_free(stored);
}

size_t nflog_stored_bytes(const struct nflog *log)
{
    const size_t entry_bytes = 192; /* A header and three table slots. */
    return log->by_key.count * entry_bytes + log->key_bytes + log->record_bytes;
}

void nflog_set_peers(struct nflog *log, enum nflog_peers peers)
{
    log->peers = peers;
}

size_t nflog_reserve_bytes(const struct nflog *log)
{
    /* A snapshot needs one copy of the records. The other figures were measured with three replicas
     * and logs of 1 to 12 MiB. tocsin peers exchange pages, but Alertmanager sends its whole
     * state. */
    const size_t paged_bytes_max = 12 << 20;
    if (log->peers == NFLOG_PEERS_ALERTMANAGER)
        return 5 * log->record_bytes;
    if (log->peers == NFLOG_PEERS_TOCSIN)
        return log->record_bytes + min_size(2 * log->record_bytes, paged_bytes_max);
    return log->record_bytes;
}

/* Stores a copy of record under key, replacing any existing entry. */
static void store_record(struct nflog *log, struct str key, struct str record,
                         const struct nflog_entry *times, enum entry_origin origin)
{
    struct stored_entry *stored = mem_alloc(sizeof *stored + key.n + record.n);
    char *text = (char *)(stored + 1);
    memcpy(text, key.p, key.n);
    memcpy(text + key.n, record.p, record.n);
    stored->key = str_of(text, key.n);
    stored->record = str_of(text + key.n, record.n);
    stored->timestamp = times->timestamp;
    stored->expires_at = times->expires_at;
    stored->received_at = times->received_at;
    stored->unverified = false;
    stored->origin = origin;

    struct stored_entry *before = map_put(&log->by_key, stored->key, stored);
    ASSERT(!before || log->slots[before->index] == before); /* N1 */

    /* Otherwise peers would keep the previous record. */
    ASSERT(!before || before->unverified ||
           wire_time_cmp(before->timestamp, stored->timestamp) < 0);

    stored->index = before ? before->index : allocate_slot(log);
    log->slots[stored->index] = stored;
    ASSERT(log->by_key.count + log->free_count == log->slots_count); /* N2 */
    log->key_bytes += before ? 0 : key.n;
    log->record_bytes += record.n;
    log->record_bytes -= before ? before->record.n : 0;
    mem_free(before);
}

bool nflog_timestamp(const struct nflog *log, struct str key, struct wire_time *timestamp)
{
    const struct stored_entry *stored = map_get(&log->by_key, key);
    if (!stored)
        return false;
    *timestamp = stored->timestamp;
    return true;
}

static bool append_record(struct str record, struct buf *out)
{
    if (record.n > NFLOG_RECORD_BYTES_MAX) { /* N4 */
        dropped_count(DROPPED_NFLOG_ENTRY);
        return false;
    }
    uvarint_write(out, record.n);
    buf_str(out, record);
    return true;
}

bool nflog_record(const struct nflog *log, struct str key, struct buf *record)
{
    const struct stored_entry *stored = map_get(&log->by_key, key);
    return stored && append_record(stored->record, record);
}

wall_ms nflog_entry_local_time(const struct nflog_entry *entry, int64_t clock_lag_ms)
{
    const wall_ms written_at = wire_time_to_ms(entry->timestamp);

    /* An entry that was loaded from the disk has no time of receipt. */
    if (entry->received_at == INT64_MAX)
        return written_at;
    return min_i64(written_at + clock_lag_ms, entry->received_at);
}

bool nflog_entry_is_unordered(const struct nflog_entry *entry)
{
    return entry->firing_count == 1 && entry->firing[0] == nflog_no_alert;
}

void nflog_entry_set_unordered(struct nflog_entry *entry)
{
    if (!nflog_entry_is_unordered(entry))
        entry->crossed = (struct nflog_hashes){ entry->firing, entry->firing_count };
    entry->firing = &nflog_no_alert;
    entry->firing_count = 1;
    entry->resolved_count = 0;
}

struct nflog_hashes nflog_entry_notified(const struct nflog_entry *entry)
{
    return nflog_entry_is_unordered(entry)
               ? entry->crossed
               : (struct nflog_hashes){ entry->firing, entry->firing_count };
}

static void add_firing_to_unresolved(struct arena *arena, struct nflog_entry *entry)
{
    uint64_t *hashes =
        arena_alloc_array(arena, entry->unresolved.n + entry->firing_count, sizeof *hashes);
    for (size_t i = 0; i < entry->unresolved.n; i++)
        hashes[i] = entry->unresolved.v[i];
    for (size_t i = 0; i < entry->firing_count; i++)
        if (entry->firing[i] != nflog_no_alert)
            hashes[entry->unresolved.n++] = entry->firing[i];
    entry->unresolved.v = hashes;
}

bool nflog_read(struct nflog *log, struct arena *arena, struct str key, struct nflog_entry *entry)
{
    const struct stored_entry *stored = map_get(&log->by_key, key);
    if (!stored)
        return false;

    struct parsed parsed;
    struct err err;
    bool ok = parse_record(stored->record, &parsed, &err);
    ASSERT(ok); /* The record was validated before it was stored. */
    *entry = parsed.entry;
    entry->received_at = stored->received_at;
    entry->firing = read_list(arena, parsed.body, ENTRY_FIRING, &entry->firing_count);
    entry->resolved = read_list(arena, parsed.body, ENTRY_RESOLVED, &entry->resolved_count);
    read_data(arena, parsed.body, entry);
    if (stored->origin == ORIGIN_UNORDERED) {
        add_firing_to_unresolved(arena, entry);
        nflog_entry_set_unordered(entry);
    }
    return true;
}

bool nflog_next(struct nflog *log, struct arena *arena, size_t *cursor, struct nflog_entry *entry)
{
    while (*cursor < log->slots_count) {
        const struct stored_entry *stored = log->slots[(*cursor)++];
        if (stored)
            return nflog_read(log, arena, stored->key, entry);
    }
    return false;
}

bool nflog_query(struct nflog *log, struct arena *arena, struct str key, struct nflog_entry *entry)
{
    struct stopwatch watch = stopwatch_start();
    counter_add(&log->stats.queries, 1);
    const bool found = nflog_read(log, arena, key, entry);
    if (!found)
        counter_add(&log->stats.query_errors, 1);
    histogram_observe(&log->stats.query_duration, stopwatch_seconds(watch));
    return found;
}

void nflog_log(struct nflog *log, struct wire_time now, const struct nflog_entry *entry,
               int64_t repeat_interval_ms, struct buf *record)
{
    struct buf key = { 0 };
    nflog_key_write(&key, entry->group_key, &entry->receiver);

    struct nflog_entry updated = *entry;
    updated.timestamp = now;
    updated.received_at = wire_time_to_ms(now);
    struct wire_time stored;
    if (nflog_timestamp(log, buf_view(&key), &stored) && wire_time_cmp(stored, now) >= 0)
        updated.timestamp = wire_time_add_ns(stored, 1);

    int64_t life_ms = log->retention_ms, twice_ms;
    if (!__builtin_mul_overflow(repeat_interval_ms, INT64_C(2), &twice_ms) && twice_ms > 0 &&
        twice_ms < life_ms)
        life_ms = twice_ms;
    updated.expires_at = wire_time_add_ms(updated.timestamp, life_ms);
    if (wire_time_cmp(updated.expires_at, entry->expires_at) < 0)
        updated.expires_at = entry->expires_at;

    buf_reset(&log->scratch);
    write_record(&log->scratch, &updated);
    append_record(buf_view(&log->scratch), record);
    store_record(log, buf_view(&key), buf_view(&log->scratch), &updated, ORIGIN_LOCAL);
    buf_deinit(&key);
}

void nflog_amend(struct nflog *log, const struct nflog_entry *entry, struct buf *record)
{
    struct nflog_entry updated = *entry;
    updated.timestamp = wire_time_add_ns(entry->timestamp, 1);

    struct buf key = { 0 };
    nflog_key_write(&key, updated.group_key, &updated.receiver);
    buf_reset(&log->scratch);
    write_record(&log->scratch, &updated);
    append_record(buf_view(&log->scratch), record);
    const struct stored_entry *stored = map_get(&log->by_key, buf_view(&key));
    store_record(log, buf_view(&key), buf_view(&log->scratch), &updated,
                 stored ? stored->origin : ORIGIN_OTHER);
    buf_deinit(&key);
}

bool nflog_is_same_notification(struct wire_time timestamp, struct wire_time original)
{
    return wire_time_cmp(timestamp, original) >= 0 &&
           wire_time_cmp(timestamp, wire_time_add_ms(original, 1)) < 0;
}

bool nflog_entry_has_notification(const struct nflog_entry *entry)
{
    return !nflog_is_same_notification(entry->timestamp, WIRE_TIME_ZERO);
}

bool nflog_extend(struct nflog *log, struct wire_time now, const struct nflog_entry *entry,
                  int64_t min_life_ms, struct buf *record)
{
    const int64_t life_ms = max_i64(log->retention_ms, min_life_ms);
    if (wire_time_cmp(entry->expires_at, wire_time_add_ms(now, life_ms / 2)) > 0)
        return false;

    struct nflog_entry extended = *entry;
    extended.expires_at = wire_time_add_ms(now, life_ms);
    nflog_amend(log, &extended, record);
    return true;
}

bool nflog_next_key(const struct nflog *log, size_t *cursor, struct str *key)
{
    while (*cursor < log->slots_count) {
        const struct stored_entry *stored = log->slots[(*cursor)++];
        if (stored) {
            *key = stored->key;
            return true;
        }
    }
    return false;
}

bool nflog_gc(struct nflog *log, struct wire_time now, size_t *cursor, size_t count_max)
{
    for (size_t seen = 0; *cursor < log->slots_count && seen < count_max; seen++) {
        struct stored_entry *stored = log->slots[(*cursor)++];
        if (stored && wire_time_cmp(stored->expires_at, now) <= 0)
            remove_entry(log, stored);
    }
    return *cursor < log->slots_count;
}

/* ---- Replication and files ---- */

/* Validates a sequence of length-prefixed records without applying them. */
static bool check_records(struct str bytes, struct err *err)
{
    struct str record;
    struct parsed parsed;
    while (uvarint_take_str(&bytes, &record)) {
        if (record.n > NFLOG_RECORD_BYTES_MAX)
            return err_set(err, ERR_CORRUPT, "notification log entry too large: %zu bytes",
                           record.n);
        if (!parse_record(record, &parsed, err))
            return false;
    }
    return bytes.n == 0 || err_set(err, ERR_CORRUPT, "notification log: truncated message");
}

/* Returns true if record replaces the stored entry, which may be NULL. As in Alertmanager, the
 * newer timestamp wins. On a tie, a different record replaces an unverified one. */
static bool supersedes(const struct stored_entry *stored, struct wire_time timestamp,
                       struct str record)
{
    int order = stored ? wire_time_cmp(stored->timestamp, timestamp) : -1;
    return order < 0 || (order == 0 && stored->unverified && !str_eq(stored->record, record));
}

/* Returns a hash of the firing alerts in an Entry message that does not depend on their order. */
static uint64_t firing_digest(struct str body)
{
    const size_t n = walk_list(body, ENTRY_FIRING, /*into=*/NULL);
    uint64_t *hashes = mem_alloc_array(n, sizeof *hashes), digest = n;
    walk_list(body, ENTRY_FIRING, hashes);
    for (size_t i = 0; i < n; i++)
        digest += hashes[i];
    mem_free(hashes);
    return digest;
}

static bool has_same_firing(const struct stored_entry *stored, const struct parsed *record)
{
    struct parsed replaced;
    struct err err;
    bool ok = parse_record(stored->record, &replaced, &err);
    ASSERT(ok); /* The record was validated before it was stored. */
    return firing_digest(replaced.body) == firing_digest(record->body);
}

/* Returns true if a record has no notification that `stored` lacks, which may be NULL. The
 * notification of a slow clock also advances the timestamp by one nanosecond. */
static bool is_amendment(const struct stored_entry *stored, const struct parsed *record)
{
    return !nflog_entry_has_notification(&record->entry) ||
           (stored && nflog_is_same_notification(record->entry.timestamp, stored->timestamp) &&
            has_same_firing(stored, record));
}

/* Returns the origin of a peer's record that replaces `stored`, which may be NULL (N5). */
static enum entry_origin origin_after_merge(const struct stored_entry *stored,
                                            const struct parsed *record, struct wire_time now)
{
    if (!stored || stored->origin == ORIGIN_OTHER ||
        wire_time_cmp(record->entry.timestamp, wire_time_add_ms(now, CLOCK_TOLERANCE_MS)) <= 0)
        return ORIGIN_OTHER;
    return has_same_firing(stored, record) ? stored->origin : ORIGIN_UNORDERED;
}

/* Merges one record and returns true if the log changed. A record with an out-of-range timestamp is
 * ignored, and so is an expired one unless a snapshot is being loaded. */
static bool merge_record(struct nflog *log, struct str record, bool loading, struct wire_time now)
{
    struct parsed parsed;
    struct err err;
    if (!parse_record(record, &parsed, &err))
        return false;

    const struct nflog_entry *entry = &parsed.entry;
    if (entry->timestamp.s >= PB_TIME_UPDATED_MAX ||
        (!loading && wire_time_cmp(entry->expires_at, now) < 0))
        return false;

    buf_reset(&log->scratch);
    nflog_key_write(&log->scratch, entry->group_key, &entry->receiver);
    const struct stored_entry *stored = map_get(&log->by_key, buf_view(&log->scratch));
    if (!supersedes(stored, entry->timestamp, record))
        return false;

    const bool is_news = log->merged && !loading && !is_amendment(stored, &parsed);
    parsed.entry.received_at = loading ? INT64_MAX : wire_time_to_ms(now);
    store_record(log, buf_view(&log->scratch), record, entry,
                 loading ? ORIGIN_OTHER : origin_after_merge(stored, &parsed, now));
    if (is_news)
        log->merged(log->merged_arg, buf_view(&log->scratch));
    return true;
}

static size_t merge_records(void *state, struct wire_time now, struct str bytes, size_t records_max,
                            replica_changed *changed, void *arg)
{
    struct nflog *log = state;
    struct str rest = bytes, record;
    for (size_t n = 0; n < records_max; n++) {
        const char *begin = rest.p;
        if (!uvarint_take_str(&rest, &record))
            return bytes.n;
        if (!merge_record(log, record, /*loading=*/false, now))
            continue;

        struct str whole = str_of(begin, (size_t)(rest.p - begin));

        /* The caller gets every change for the journal. The metric counts only the records that are
         * small enough to be relayed to peers. */
        if (whole.n <= GOSSIP_BYTES_MAX)
            counter_add(&log->stats.propagated, 1);
        if (changed)
            changed(arg, whole);
    }

    return bytes.n - rest.n;
}

static bool encode_records(const void *state, uint64_t *cursor, size_t bytes_max, struct buf *out)
{
    const struct nflog *log = state;
    size_t begin = out->n;
    while (*cursor < log->slots_count && out->n - begin < bytes_max) {
        const struct stored_entry *stored = log->slots[(*cursor)++];
        if (stored)
            append_record(stored->record, out);
    }
    return *cursor < log->slots_count;
}

struct replicated_state nflog_replica(struct nflog *log)
{
    return (struct replicated_state){ .key = STR("nfl"),
                                      .state = log,
                                      .check = check_records,
                                      .merge = merge_records,
                                      .encode = encode_records };
}

void nflog_mark_unverified(struct nflog *log)
{
    for (size_t i = 0; i < log->slots_count; i++)
        if (log->slots[i])
            log->slots[i]->unverified = true;
}

bool nflog_load(struct nflog *log, struct str bytes, struct err *err)
{
    if (!check_records(bytes, err))
        return false;
    struct str record;
    while (uvarint_take_str(&bytes, &record))
        merge_record(log, record, /*loading=*/true, WIRE_TIME_ZERO);
    ASSERT(bytes.n == 0); /* check_records() has validated the framing. */
    return true;
}
