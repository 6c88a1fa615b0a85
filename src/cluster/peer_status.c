/* Encodes and stores peer status messages. A message consists of:
 *
 * 1. Varints: version (1), config, silences, silences_count, alerts_count, clock (zigzag) and
 *    leaving.
 * 2. Length-prefixed strings: name, address, version and the current problem.
 * 3. A byte that is written as 0 and ignored.
 * 4. The phase as a length-prefixed string.
 * 5. Varints: the replica ID, the hash and the number of rules, reload_failed and the shard.
 *
 * Parts 3 to 5 are optional, and anything after them is ignored. */
#include "cluster/peer_status.h"

#include "base/mem.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"

#include <stdlib.h>

#define STATUS_VERSION 1
#define TEXT_MAX       512

/* The clock of a peer that has not been seen for this long is ignored. */
#define CLOCK_AGE_MS (4 * PEER_STATUS_INTERVAL_MS)

struct peer_entry {
    struct buf texts;
    struct replica_status n; /* Its strings point into `texts`. */
    mono_ms last_seen;
    wall_ms clock; /* The peer's wall time at local monotonic time 0. */
};
struct peer_status_table {
    int64_t missing_ms;
    struct peer_entry **v;
    size_t n;
};

static void encode_text(struct buf *out, struct str s)
{
    s = str_sub(s, 0, s.n < TEXT_MAX ? s.n : TEXT_MAX);
    uvarint_write(out, s.n);
    buf_str(out, s);
}

void peer_status_encode(struct buf *out, const struct replica_status *n, wall_ms now,
                        enum peer_status_intent intent)
{
    const uint64_t numbers[] = { STATUS_VERSION,
                                 n->config,
                                 n->silences,
                                 n->silences_count,
                                 n->alerts_count,
                                 zigzag_encode(now),
                                 intent == PEER_STATUS_LEAVING };
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        uvarint_write(out, numbers[i]);
    encode_text(out, n->name);
    encode_text(out, n->address);
    encode_text(out, n->version);
    encode_text(out, n->problem);
    buf_byte(out, 0);
    encode_text(out, n->phase);
    uvarint_write(out, n->replica_id);
    uvarint_write(out, n->rules.hash);
    uvarint_write(out, n->rules.count);
    uvarint_write(out, n->reload_failed);
    uvarint_write(out, n->shard);
}

static bool decode_text(struct str *s, struct str *text)
{
    return uvarint_take_str(s, text) && text->n <= TEXT_MAX;
}

/* Decodes the varints after the phase. A field that is missing stays 0. */
static void decode_optional_numbers(struct str s, struct replica_status *n)
{
    uint64_t reload_failed = 0, value;
    uint64_t *const fields[] = { &n->replica_id, &n->rules.hash, &n->rules.count, &reload_failed,
                                 &n->shard };
    for (size_t i = 0; i < ARRAY_LEN(fields) && uvarint_take(&s, &value); i++)
        *fields[i] = value;
    n->reload_failed = reload_failed != 0;
}

static bool decode_status(struct str s, struct replica_status *n, wall_ms *clock, bool *leaving)
{
    uint64_t v[7];
    *n = (struct replica_status){ .tocsin = true };
    for (size_t i = 0; i < ARRAY_LEN(v); i++)
        if (!uvarint_take(&s, &v[i]))
            return false;

    n->config = v[1];
    n->silences = v[2];
    n->silences_count = v[3];
    n->alerts_count = v[4];
    *clock = zigzag_decode(v[5]);
    *leaving = v[6] != 0;
    if (*clock < 0 || *clock / 1000 >= PB_TIME_UPDATED_MAX)
        return false;

    bool ok = v[0] == STATUS_VERSION && decode_text(&s, &n->name) && decode_text(&s, &n->address) &&
              decode_text(&s, &n->version) && decode_text(&s, &n->problem) && n->name.n;

    s = str_from(s, s.n ? 1 : 0);
    if (decode_text(&s, &n->phase))
        decode_optional_numbers(s, n);
    else
        n->phase = STR_EMPTY;
    return ok;
}

bool peer_status_decode(struct str message, struct replica_status *status)
{
    return decode_status(message, status, &(wall_ms){ 0 }, &(bool){ false });
}

struct peer_status_table *peer_status_table_new(int64_t missing_ms)
{
    struct peer_status_table *table = MEM_NEW(struct peer_status_table);
    table->missing_ms = missing_ms;
    return table;
}

static void remove_entry(struct peer_status_table *table, size_t i)
{
    buf_deinit(&table->v[i]->texts);
    mem_free(table->v[i]);
    table->v[i] = table->v[--table->n];
}

void peer_status_table_free(struct peer_status_table *table)
{
    while (table && table->n)
        remove_entry(table, 0);
    if (table)
        mem_free(table->v);
    mem_free(table);
}

static size_t find_entry(const struct peer_status_table *table, struct str name)
{
    size_t i = 0;
    while (i < table->n && !str_eq(table->v[i]->n.name, name))
        i++;
    return i;
}

static size_t least_recently_seen(const struct peer_status_table *table)
{
    size_t at = 0;
    for (size_t i = 1; i < table->n; i++)
        if (mono_before(table->v[i]->last_seen, table->v[at]->last_seen))
            at = i;
    return at;
}

/* Stores n in the entry and copies its strings. */
static void store_status(struct peer_entry *entry, struct replica_status n)
{
    struct str *texts[] = { &n.name, &n.address, &n.version, &n.problem, &n.phase };
    size_t at = 0;
    buf_reset(&entry->texts);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        buf_str(&entry->texts, *texts[i]);
    for (size_t i = 0; i < ARRAY_LEN(texts); at += texts[i]->n, i++)
        *texts[i] = str_of(entry->texts.p + at, texts[i]->n);
    entry->n = n;
}

void peer_status_receive(struct peer_status_table *table, mono_ms now, struct str self,
                         struct str text)
{
    struct replica_status n;
    wall_ms clock;
    bool leaving;
    if (!decode_status(text, &n, &clock, &leaving) || str_eq(n.name, self))
        return;

    for (size_t k = table->n; k-- > 0;)
        if (n.address.n && str_eq(table->v[k]->n.address, n.address) &&
            !str_eq(table->v[k]->n.name, n.name))
            remove_entry(table, k);

    size_t i = find_entry(table, n.name);
    if (leaving) {
        if (i < table->n)
            remove_entry(table, i);
        return;
    }

    if (i == table->n && table->n == PEER_STATUS_PEERS_MAX)
        remove_entry(table, least_recently_seen(table));
    if (i >= table->n) {
        i = table->n;
        table->v = mem_realloc_array(table->v, ++table->n, sizeof *table->v);
        table->v[i] = MEM_NEW(struct peer_entry);
    }

    store_status(table->v[i], n);
    table->v[i]->last_seen = now;
    table->v[i]->clock = clock - now.ms;
}

/* Returns how far the peer's clock is ahead. A step of the local clock shows immediately. */
static int64_t clock_ahead_ms(const struct peer_entry *entry, mono_ms now, wall_ms wall)
{
    return entry->clock + now.ms - wall;
}

int64_t peer_status_skew_ms(const struct peer_status_table *table, mono_ms now, wall_ms wall)
{
    int64_t largest_ms = 0;
    for (size_t i = 0; i < table->n; i++) {
        const int64_t ms = llabs(clock_ahead_ms(table->v[i], now, wall));
        if (now.ms - table->v[i]->last_seen.ms < CLOCK_AGE_MS && ms > largest_ms)
            largest_ms = ms;
    }
    return largest_ms;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct replica_status *)a)->name,
                   ((const struct replica_status *)b)->name);
}

static struct replica_status status_of(const struct peer_entry *entry, mono_ms now, wall_ms wall)
{
    struct replica_status n = entry->n;
    n.last_seen_age_ms = now.ms - entry->last_seen.ms;
    n.clock_ms = clock_ahead_ms(entry, now, wall);
    return n;
}

static void copy_strings(struct arena *a, struct replica_status *n)
{
    struct str *texts[] = { &n->name, &n->address, &n->version, &n->problem, &n->phase };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        *texts[i] = arena_str(a, *texts[i]);
}

/* Returns true if a member has the node's name, or has its address because it restarted under a new
 * name. */
static bool is_replaced(const struct replica_view *view, const struct replica_status *n)
{
    for (size_t i = 0; i < view->members_count; i++)
        if (str_eq(view->members[i].name, n->name) ||
            (n->address.n && str_eq(view->members[i].address, n->address)))
            return true;
    return false;
}

struct replica_status *peer_status_list(struct peer_status_table *table, struct arena *a,
                                        mono_ms now, wall_ms wall, const struct replica_view *view,
                                        const struct replica_status *self, size_t *count)
{
    struct replica_status *v = arena_alloc_array(a, view->members_count + table->n + 1, sizeof *v);
    size_t n = 0;
    for (; n < view->members_count; n++) {
        const struct replica_member *member = &view->members[n];
        const size_t at = find_entry(table, member->name);
        v[n] = str_eq(member->name, self->name) ? *self
               : at < table->n                  ? status_of(table->v[at], now, wall)
                                                : (struct replica_status){ .name = member->name };
        v[n].address = member->address;
        v[n].up = true;
    }
    if (!is_replaced(view, self)) { /* Clustering is disabled or has not started yet. */
        v[n] = *self;
        v[n++].up = true;
    }
    for (size_t i = 0; i < n; i++)
        copy_strings(a, &v[i]);

    for (size_t i = 0; i < table->n;) {
        const struct peer_entry *entry = table->v[i];
        if (now.ms - entry->last_seen.ms > table->missing_ms) {
            remove_entry(table, i);
            continue;
        }
        if (!is_replaced(view, &entry->n)) {
            v[n] = status_of(entry, now, wall);
            copy_strings(a, &v[n++]);
        }
        i++;
    }

    qsort(v, n, sizeof *v, by_name);
    *count = n;
    return v;
}
