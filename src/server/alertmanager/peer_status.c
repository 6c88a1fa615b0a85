/* Encodes and stores peer status messages. A message consists of:
 *
 * 1. Varints: version (1), config, silences, silences_count, alerts_count, clock (zigzag) and
 *    leaving.
 * 2. Length-prefixed strings: name, address, version and the current problem.
 * 3. A byte with the value 1, present only if the clock matches the cluster time. */
#include "server/alertmanager/peer_status.h"

#include "base/mem.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"

#include <stdlib.h>

#define STATUS_VERSION 1
#define TEXT_MAX       512

/* Two readings of a clock that has not jumped differ by less than this. */
#define SAME_MS 2000

/* Messages that were queued during a suspension are processed within this time. */
#define BACKLOG_MS 5000

/* The clock of a peer that has not been seen for this long is ignored. */
#define CLOCK_AGE_MS (4 * PEER_STATUS_INTERVAL_MS)

struct peer_entry {
    struct buf texts;
    struct api_node n; /* Its strings point into `texts`. */
    mono_ms last_seen;
    bool has_clock, agreed;
    wall_ms clock; /* The peer's accepted wall time at local monotonic time 0. */

    /* The same value according to the latest message, which may have been delayed. */
    wall_ms clock_new;
    mono_ms new_since;
};
struct peer_status_table {
    int64_t missing_ms;
    mono_ms backlog_until;
    struct peer_entry **v;
    size_t n;
};

static void encode_text(struct buf *out, struct str s)
{
    s = str_sub(s, 0, s.n < TEXT_MAX ? s.n : TEXT_MAX);
    uvarint_write(out, s.n);
    buf_str(out, s);
}

void peer_status_encode(struct buf *out, const struct api_node *n, wall_ms now, bool agreed,
                        bool leaving)
{
    const uint64_t numbers[] = { STATUS_VERSION,  n->config,
                                 n->silences,     n->silences_count,
                                 n->alerts_count, zigzag_encode(now),
                                 leaving };
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        uvarint_write(out, numbers[i]);
    encode_text(out, n->name);
    encode_text(out, n->address);
    encode_text(out, n->version);
    encode_text(out, n->problem);
    if (agreed)
        buf_byte(out, 1);
}

static bool decode_text(struct str *s, struct str *text)
{
    return uvarint_take_str(s, text) && text->n <= TEXT_MAX;
}

static bool decode_status(struct str s, struct api_node *n, wall_ms *clock, bool *agreed,
                          bool *leaving)
{
    uint64_t v[7];
    *n = (struct api_node){ .tocsin = true };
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
    *agreed = s.n && s.p[0] == 1;
    return ok;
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
static void store_status(struct peer_entry *entry, struct api_node n)
{
    struct str *texts[] = { &n.name, &n.address, &n.version, &n.problem };
    size_t at = 0;
    buf_reset(&entry->texts);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        buf_str(&entry->texts, *texts[i]);
    for (size_t i = 0; i < ARRAY_LEN(texts); at += texts[i]->n, i++)
        *texts[i] = str_of(entry->texts.p + at, texts[i]->n);
    entry->n = n;
}

static bool clocks_match(wall_ms a, wall_ms b)
{
    return a - b < SAME_MS && b - a < SAME_MS;
}

/* Updates a peer's clock. A delayed message looks like one from a clock that is behind. A jump is
 * therefore accepted only if a message at least BACKLOG_MS later confirms it, or if it matches the
 * local clock. */
static void update_clock(const struct peer_status_table *table, struct peer_entry *entry,
                         wall_ms at_zero, wall_ms own)
{
    const mono_ms now = entry->last_seen;
    if (!clocks_match(at_zero, entry->clock_new))
        entry->new_since = now;
    entry->clock_new = at_zero;
    bool confirmed = entry->has_clock ? now.ms - entry->new_since.ms >= BACKLOG_MS
                                      : !mono_before(now, table->backlog_until);
    if (confirmed || clocks_match(at_zero, own)) {
        entry->clock = at_zero;
        entry->has_clock = true;
    }
}

void peer_status_paused(struct peer_status_table *table, mono_ms now)
{
    table->backlog_until = mono_add(now, BACKLOG_MS);
}

void peer_status_receive(struct peer_status_table *table, mono_ms now, wall_ms wall,
                         struct str self, struct str text)
{
    struct api_node n;
    wall_ms clock;
    bool agreed, leaving;
    if (!decode_status(text, &n, &clock, &agreed, &leaving) || str_eq(n.name, self))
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

    n.clock_ms = clock - wall;
    store_status(table->v[i], n);
    table->v[i]->last_seen = now;
    update_clock(table, table->v[i], clock - now.ms, wall - now.ms);
    table->v[i]->agreed = agreed && clocks_match(table->v[i]->clock, clock - now.ms);
}

static int by_value(const void *a, const void *b)
{
    wall_ms x = *(const wall_ms *)a, y = *(const wall_ms *)b;
    return x < y ? -1 : x > y;
}

static bool has_recent_clock(const struct peer_entry *entry, mono_ms now)
{
    return entry->has_clock && now.ms - entry->last_seen.ms < CLOCK_AGE_MS;
}

bool peer_status_majority_clock(const struct peer_status_table *table, mono_ms now, wall_ms wall,
                                int64_t apart_ms, wall_ms *at_zero)
{
    wall_ms *v = mem_alloc_array(table->n + 1, sizeof *v);
    size_t n = 0, same = 0;
    v[n++] = wall - now.ms;
    for (size_t i = 0; i < table->n; i++)
        if (has_recent_clock(table->v[i], now))
            v[n++] = table->v[i]->clock;

    qsort(v, n, sizeof *v, by_value);
    *at_zero = v[n / 2]; /* If a majority agrees, the median belongs to it. */
    for (size_t i = 0; i < n; i++)
        same += v[i] - *at_zero < apart_ms && *at_zero - v[i] < apart_ms;
    mem_free(v);
    return n > 1 && same > n / 2;
}

bool peer_status_cluster_time(const struct peer_status_table *table, mono_ms now, wall_ms *at_zero)
{
    for (size_t i = 0; i < table->n; i++) {
        if (table->v[i]->agreed && has_recent_clock(table->v[i], now)) {
            *at_zero = table->v[i]->clock;
            return true;
        }
    }
    return false;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct api_node *)a)->name, ((const struct api_node *)b)->name);
}

static struct api_node copy_of(struct arena *a, const struct peer_entry *entry, mono_ms now)
{
    struct api_node n = entry->n;
    n.name = arena_str(a, n.name);
    n.address = arena_str(a, n.address);
    n.version = arena_str(a, n.version);
    n.problem = arena_str(a, n.problem);
    n.last_seen_age_ms = now.ms - entry->last_seen.ms;
    return n;
}

/* Returns true if a member has the node's name, or has its address because it restarted under a new
 * name. */
static bool is_replaced(const struct api_cluster *members, const struct api_node *n)
{
    for (size_t i = 0; i < members->peers_count; i++)
        if (str_eq(members->peers[i].name, n->name) ||
            (n->address.n && str_eq(members->peers[i].address, n->address)))
            return true;
    return false;
}

static struct api_node node_of(struct peer_status_table *table, struct arena *a, mono_ms now,
                               const struct api_peer *peer, const struct api_node *self)
{
    size_t at = find_entry(table, peer->name);
    struct api_node n = str_eq(peer->name, self->name) ? *self
                        : at < table->n                ? copy_of(a, table->v[at], now)
                                                       : (struct api_node){ .name = peer->name };
    n.address = peer->address;
    n.up = true;
    return n;
}

void peer_status_list(struct peer_status_table *table, struct arena *a, mono_ms now,
                      const struct api_cluster *members, const struct api_node *self,
                      struct api_op *q)
{
    struct api_node *v = arena_alloc_array(a, members->peers_count + table->n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < members->peers_count; i++)
        v[n++] = node_of(table, a, now, &members->peers[i], self);
    if (!is_replaced(members, self)) { /* Clustering is disabled or has not started yet. */
        v[n] = *self;
        v[n++].up = true;
    }

    for (size_t i = 0; i < table->n;) {
        const struct peer_entry *entry = table->v[i];
        if (now.ms - entry->last_seen.ms > table->missing_ms) {
            remove_entry(table, i);
            continue;
        }
        if (!is_replaced(members, &entry->n))
            v[n++] = copy_of(a, entry, now);
        i++;
    }

    qsort(v, n, sizeof *v, by_name);
    q->nodes = v;
    q->nodes_count = n;
}
