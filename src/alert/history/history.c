/* Stores the alert history: when alerts fired and resolved, and how they were notified. An event is
 * encoded as varints and strings followed by its length, so that a block can be read backwards. The
 * code maintains these invariants:
 *
 * - B1: Only the newest block changes, and only after `used`. A view remembers the value of `used`
 *   at its creation.
 * - B2: The total size stays within the limit, because starting a new block drops the oldest if
 *   necessary.
 * - B3: Events are ordered by time, with a tolerance of LATE_MS. An event that arrives later than
 *   that is sorted into position.
 * - B4: HISTORY_CHANGED and HISTORY_DUE events spend a credit that the other events earn, so they
 *   cannot displace them. */
#include "alert/history/history.h"

#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/wire/varint.h"

#include <stdatomic.h>
#include <stdlib.h>

#define BLOCK_BYTES ((size_t)128 << 10)
#define EVENT_MAX   ((size_t)64 << 10)
#define LATE_MS     30000

/* The most events that one call scans, which takes a few milliseconds. */
#define SCAN_EVENTS_MAX    20000
#define RESPONSE_BYTES_MAX ((size_t)256 << 10)
/* The size of the deduplication ring, which covers one response. */
#define RECEIVED_HASHES_MAX 4096
#define ITEM_BYTES          9 /* A list item is a fingerprint and a byte for the resolved flag. */
#define CREDIT_MAX          BLOCK_BYTES

/* The most versions of an alert's annotations that are recorded, including the first. */
#define VERSIONS_MAX 5

/* The state of an unresolved alert, packed into a map value. It is never all zero. */
union alert_status {
    struct {
        uint8_t last; /* The kind of its last event plus 1. */
        uint8_t versions;
        uint32_t annotations; /* The hash of the annotations. */
    };
    void *word;
};
_Static_assert(sizeof(union alert_status) == sizeof(void *), "it is the value of a map");

struct block {
    atomic_uint refs;
    size_t used;
    wall_ms newest; /* Only the owner uses newest and events. */
    size_t events;
    uint8_t bytes[BLOCK_BYTES];
};
struct history {
    struct block **blocks; /* Ordered oldest first. */
    size_t count, capacity, blocks_max;
    struct buf unsaved, scratch;
    wall_ms newest;
    size_t credit;       /* The remaining credit in bytes (B4). */
    struct map64 firing; /* Maps fingerprints to union alert_status. */

    /* A ring of hashes of the events that were last received from peers. */
    uint64_t received[RECEIVED_HASHES_MAX];
    size_t received_next;
};
struct history_view {
    struct block **blocks;
    size_t count;
    size_t at; /* The number of unread bytes in blocks[count - 1]. */
};

static void block_release(struct block *b)
{
    unsigned before = atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1)
        mem_free(b);
}

struct history *history_new(size_t bytes_max)
{
    struct history *h = MEM_NEW(struct history);
    h->blocks_max = (bytes_max ? bytes_max : HISTORY_BYTES_MAX) / BLOCK_BYTES + 1;
    h->credit = CREDIT_MAX;
    return h;
}

void history_free(struct history *h)
{
    if (!h)
        return;
    for (size_t i = 0; i < h->count; i++)
        block_release(h->blocks[i]);
    mem_free(h->blocks);
    map64_deinit(&h->firing);
    buf_deinit(&h->unsaved);
    buf_deinit(&h->scratch);
    mem_free(h);
}

/* ---- the alerts of a notification ---- */

void history_list_add(struct buf *list, fingerprint fp, bool resolved)
{
    buf_be64(list, fp);
    buf_byte(list, (char)resolved);
}

size_t history_list_count(const struct history_event *e)
{
    return e->list.n / ITEM_BYTES;
}

enum history_part history_list_at(const struct history_event *e, size_t i, fingerprint *fp)
{
    ASSERT(i < history_list_count(e));
    const char *item = e->list.p + i * ITEM_BYTES;
    bool resolved = item[ITEM_BYTES - 1] != 0;
    *fp = get_be64(item);
    if (i >= e->count - e->truncated)
        return resolved ? HISTORY_PART_NONE : HISTORY_PART_TRUNCATED;
    return resolved ? HISTORY_PART_RESOLVED : HISTORY_PART_FIRING;
}

bool history_list_is_complete(const struct history_event *e)
{
    return history_list_count(e) >= e->count - e->truncated;
}

enum history_part history_part_of(const struct history_event *e, fingerprint fp)
{
    for (size_t i = 0; i < history_list_count(e); i++) {
        fingerprint listed;
        enum history_part part = history_list_at(e, i, &listed);
        if (listed == fp)
            return part;
    }
    return history_list_is_complete(e) ? HISTORY_PART_NONE : HISTORY_PART_UNKNOWN;
}

/* ---- writing ---- */

static void encode_text(struct buf *b, struct str s)
{
    s = str_sub(s, 0, b->n < EVENT_MAX ? EVENT_MAX - b->n : 0);
    uvarint_write(b, s.n);
    buf_str(b, s);
}

static void encode(struct buf *b, const struct history_event *e)
{
    ASSERT(e->kind < HISTORY_KINDS); /* decode() would reject any other kind. */
    uvarint_write(b, (uint64_t)e->kind);
    varint_write(b, e->at);
    uvarint_write(b, e->count);
    uvarint_write(b, (uint64_t)(e->seconds > 0 ? e->seconds * 1000 : 0));
    encode_text(b, e->group);
    encode_text(b, e->receiver);
    encode_text(b, e->text);

    uvarint_write(b, e->labels.n);
    for (size_t i = 0; i < e->labels.n; i++) {
        encode_text(b, e->labels.v[i].name);
        encode_text(b, e->labels.v[i].value);
    }

    if (e->node.n || e->list.n || e->host.n)
        encode_text(b, e->node);
    if (e->list.n || e->host.n) {
        uvarint_write(b, e->resolved);
        uvarint_write(b, e->truncated);
        encode_text(b, e->list);
    }
    if (e->host.n)
        encode_text(b, e->host);
}

static void drop_oldest(struct history *h)
{
    ASSERT(h->count > 0);
    block_release(h->blocks[0]);
    memmove(h->blocks, h->blocks + 1, --h->count * sizeof *h->blocks);
}

void history_drop_before(struct history *h, wall_ms before)
{
    while (h->count && h->blocks[0]->newest < before)
        drop_oldest(h);
}

static struct block *block_with_room(struct history *h, size_t n)
{
    struct block *last = h->count ? h->blocks[h->count - 1] : NULL;
    if (last && last->used + n <= BLOCK_BYTES)
        return last;

    if (h->count == h->blocks_max)
        drop_oldest(h);
    ASSERT(h->count < h->blocks_max); /* B2 */
    MEM_RESERVE(h->blocks, h->capacity, h->count + 1);
    last = h->blocks[h->count++] = MEM_NEW(struct block);
    atomic_init(&last->refs, 1);
    return last;
}

static void append(struct history *h, wall_ms at, struct str event)
{
    struct block *b = block_with_room(h, event.n + 4);
    ASSERT(b == h->blocks[h->count - 1] && b->used + event.n + 4 <= BLOCK_BYTES); /* B1 */
    memcpy(b->bytes + b->used, event.p, event.n);
    put_be32(b->bytes + b->used + event.n, u32_from_size(event.n));
    b->used += event.n + 4;
    b->newest = at > b->newest ? at : b->newest;
    b->events++;
    h->newest = at > h->newest ? at : h->newest;
}

/* Earns or spends credit for an event, and returns false if it must be dropped (B4). Annotation
 * changes leave half of the credit for HISTORY_DUE. */
static bool charge_credit(struct history *h, enum history_kind kind, size_t bytes)
{
    ASSERT(h->credit <= CREDIT_MAX); /* B4 */
    if (kind != HISTORY_CHANGED && kind != HISTORY_DUE)
        h->credit = h->credit + bytes / 3 < CREDIT_MAX ? h->credit + bytes / 3 : CREDIT_MAX;
    else if (h->credit >= bytes + (kind == HISTORY_CHANGED ? CREDIT_MAX / 2 : 0))
        h->credit -= bytes;
    else
        return false;
    return true;
}

void history_add(struct history *h, const struct history_event *e)
{
    buf_reset(&h->scratch);
    encode(&h->scratch, e);

    /* An event can exceed a block if it has very many labels. */
    if (h->scratch.n + 4 > BLOCK_BYTES || !charge_credit(h, e->kind, h->scratch.n + 4))
        return;

    append(h, e->at, buf_view(&h->scratch));
    uvarint_write(&h->unsaved, h->scratch.n);
    buf_str(&h->unsaved, buf_view(&h->scratch));
}

enum history_kind history_last_of(const struct history *h, fingerprint fp)
{
    union alert_status status = { .word = map64_get(&h->firing, fp) };
    return status.last ? (enum history_kind)(status.last - 1) : HISTORY_RESOLVED;
}

static void set_last(struct history *h, fingerprint fp, enum history_kind kind)
{
    ASSERT(kind == HISTORY_FIRING || kind == HISTORY_MUTED || kind == HISTORY_RESOLVED);
    union alert_status status = { .word = map64_get(&h->firing, fp) };
    status.last = (uint8_t)(kind + 1);
    if (kind == HISTORY_RESOLVED)
        map64_remove(&h->firing, fp);
    else
        map64_put(&h->firing, fp, status.word);
}

void history_add_alert(struct history *h, fingerprint fp, const struct history_event *e)
{
    enum history_kind last = history_last_of(h, fp);
    if (last == e->kind || (last == HISTORY_MUTED && e->kind == HISTORY_FIRING))
        return;
    set_last(h, fp, e->kind);
    history_add(h, e);
}

bool history_note_annotations(struct history *h, fingerprint fp, uint64_t hash)
{
    union alert_status status = { .word = map64_get(&h->firing, fp) };
    ASSERT(status.versions <= VERSIONS_MAX);
    if (!status.last || status.versions == VERSIONS_MAX ||
        (status.versions && status.annotations == (uint32_t)hash))
        return false;
    status.versions++;
    status.annotations = (uint32_t)hash;
    map64_put(&h->firing, fp, status.word);
    return status.versions > 1;
}

bool history_has_unsaved(const struct history *h)
{
    return h->unsaved.n > 0;
}

void history_drain(struct history *h, struct buf *out)
{
    buf_str(out, buf_view(&h->unsaved));
    buf_reset(&h->unsaved);
}

/* ---- reading ---- */

static bool decode(struct str s, struct arena *a, struct history_event *e)
{
    uint64_t kind, ms, labels;
    *e = (struct history_event){ 0 };
    if (!uvarint_take(&s, &kind) || kind >= HISTORY_KINDS || !varint_take(&s, &e->at) ||
        !uvarint_take(&s, &e->count) || !uvarint_take(&s, &ms) ||
        !uvarint_take_str(&s, &e->group) || !uvarint_take_str(&s, &e->receiver) ||
        !uvarint_take_str(&s, &e->text) || !uvarint_take(&s, &labels) || labels > s.n)
        return false;

    struct label *v = arena_alloc_array(a, (size_t)labels, sizeof *v);
    for (uint64_t i = 0; i < labels; i++)
        if (!uvarint_take_str(&s, &v[i].name) || !uvarint_take_str(&s, &v[i].value))
            return false;

    e->kind = (enum history_kind)kind;
    e->seconds = (double)ms / 1000;
    e->labels = (struct labels){ v, (size_t)labels };

    if (s.n && !uvarint_take_str(&s, &e->node))
        return false;
    if (s.n && !(uvarint_take(&s, &e->resolved) && uvarint_take(&s, &e->truncated) &&
                 uvarint_take_str(&s, &e->list)))
        return false;
    if (s.n && !uvarint_take_str(&s, &e->host))
        return false;
    return s.n == 0 && e->truncated <= e->count;
}

struct entry {
    wall_ms at;
    const uint8_t *bytes;
    uint32_t n, order;
};

static int by_time(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    return x->at != y->at ? (x->at < y->at ? -1 : 1) : x->order < y->order ? -1 : 1;
}

/* Lists the events of a block, last first, and returns their number. */
static size_t list_entries(const struct block *b, struct entry *out, uint32_t order)
{
    size_t n = 0;
    for (size_t at = b->used; at; n++) {
        uint32_t size = get_be32(b->bytes + at - 4);
        ASSERT(n < b->events && size + 4 <= at);
        at -= size + 4;
        struct str s = str_of((const char *)b->bytes + at, size);
        uint64_t kind;
        out[n] = (struct entry){ .bytes = b->bytes + at, .n = size, .order = order - (uint32_t)n };
        bool ok = uvarint_take(&s, &kind) && varint_take(&s, &out[n].at);
        ASSERT(ok);
    }
    return n;
}

/* Sorts the events from the given time onwards (B3). It builds new blocks, because views may hold
 * the old ones (B1). */
static void sort_from(struct history *h, wall_ms from)
{
    size_t first = h->count, events = 0, n = 0;
    while (first && h->blocks[first - 1]->newest >= from)
        events += h->blocks[--first]->events;

    size_t old_count = h->count - first;
    struct block **old = mem_alloc_array(old_count, sizeof(struct block *));
    struct entry *v = mem_alloc_array(events, sizeof *v);
    for (size_t i = old_count; i-- > 0;) {
        old[i] = h->blocks[first + i];
        n += list_entries(old[i], v + n, UINT32_MAX - (uint32_t)n);
    }
    ASSERT(n == events);

    qsort(v, n, sizeof *v, by_time);
    h->count = first;
    for (size_t i = 0; i < n; i++)
        append(h, v[i].at, str_of((const char *)v[i].bytes, v[i].n));

    for (size_t i = 0; i < old_count; i++)
        block_release(old[i]);
    mem_free(old);
    mem_free(v);
}

size_t history_restore(struct history *h, struct str bytes)
{
    size_t all = bytes.n, good = 0;
    wall_ms late = INT64_MAX;
    struct arena a;
    struct history_event e;
    struct str one;

    arena_init(&a, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &one) && one.n + 4 <= BLOCK_BYTES && decode(one, &a, &e)) {
        late = e.at < h->newest - LATE_MS && e.at < late ? e.at : late;
        append(h, e.at, one);
        if (e.kind == HISTORY_FIRING || e.kind == HISTORY_MUTED || e.kind == HISTORY_RESOLVED) {
            fingerprint fp = labels_fingerprint(e.labels);
            set_last(h, fp, e.kind);

            /* The annotations are not persisted, so the next ones count as a change. */
            history_note_annotations(h, fp, 0);
        }
        good = all - bytes.n;
        arena_reset(&a);
    }

    if (late != INT64_MAX)
        sort_from(h, late);
    arena_deinit(&a);
    return good;
}

void history_write(struct buf *out, const struct history_event *e)
{
    struct buf one = { 0 };
    encode(&one, e);
    uvarint_write(out, one.n);
    buf_str(out, buf_view(&one));
    buf_deinit(&one);
}

/* Returns true if a peer's event has not been received recently. An event can arrive both in a
 * broadcast and in responses to requests. */
static bool is_first_receipt(struct history *h, struct str event)
{
    uint64_t hash = hash_xxh64(event);
    for (size_t i = 0; i < RECEIVED_HASHES_MAX; i++)
        if (h->received[i] == hash)
            return false;
    h->received[h->received_next++ % RECEIVED_HASHES_MAX] = hash;
    return true;
}

void history_merge(struct history *h, wall_ms now, struct str bytes)
{
    struct arena a;
    struct history_event e;
    struct str one;
    wall_ms late = INT64_MAX, last = 0;

    arena_init(&a, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &one) && one.n <= EVENT_MAX && decode(one, &a, &e)) {
        e.at = e.at < now ? e.at : now;
        if (e.kind >= HISTORY_SENT && e.kind <= HISTORY_SILENCE_EXPIRED && e.node.n && e.at > 0 &&
            is_first_receipt(h, one)) {
            bool disorder = e.at < last || e.at < h->newest - LATE_MS;
            late = disorder && e.at < late ? e.at : late;
            last = e.at;
            history_add(h, &e);
        }
        arena_reset(&a);
    }

    if (late != INT64_MAX)
        sort_from(h, late);
    arena_deinit(&a);
}

void history_latest_by_peer(struct history *h, const struct str *names, size_t n, wall_ms *since)
{
    struct history_view *v = history_view(h);
    struct history_event e = { 0 };
    struct arena a;
    size_t open = n, scanned = 0;
    bool more = true;

    arena_init(&a, ARENA_NO_LIMIT);
    memset(since, 0, n * sizeof *since);
    for (; open && scanned < SCAN_EVENTS_MAX && (more = history_view_next(v, &a, &e));
         scanned++, arena_reset(&a))
        for (size_t i = 0; i < n && e.node.n; i++)
            if (!since[i] && str_eq(names[i], e.node)) {
                since[i] = e.at;
                open--;
            }

    /* If the scan stopped at its limit, events before that point are assumed to be known. */
    for (size_t i = 0; i < n && more; i++)
        since[i] = since[i] ? since[i] : e.at;

    history_view_free(v);
    arena_deinit(&a);
}

void history_encode_since(struct history *h, struct str self, wall_ms since, struct buf *out)
{
    struct history_view *v = history_view(h);
    struct history_event e;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < SCAN_EVENTS_MAX && out->n < RESPONSE_BYTES_MAX &&
                       history_view_next(v, &a, &e) && e.at + LATE_MS >= since;
         i++) {
        if (e.at > since && str_eq(e.node, self))
            history_write(out, &e);
        arena_reset(&a);
    }
    history_view_free(v);
    arena_deinit(&a);
}

struct history_view *history_view(struct history *h)
{
    struct history_view *v = MEM_NEW(struct history_view);
    v->blocks = mem_alloc_array(h->count, sizeof *v->blocks);
    v->count = h->count;
    for (size_t i = 0; i < h->count; i++) {
        v->blocks[i] = h->blocks[i];
        atomic_fetch_add_explicit(&v->blocks[i]->refs, 1, memory_order_relaxed);
    }
    v->at = h->count ? h->blocks[h->count - 1]->used : 0;
    ASSERT((v->at > 0) == (v->count > 0)); /* Blocks are never empty. */
    return v;
}

void history_view_free(struct history_view *v)
{
    if (!v)
        return;
    for (size_t i = 0; i < v->count; i++)
        block_release(v->blocks[i]);
    mem_free(v->blocks);
    mem_free(v);
}

bool history_view_next(struct history_view *v, struct arena *a, struct history_event *e)
{
    while (v->count && v->at == 0) {
        block_release(v->blocks[--v->count]);
        v->at = v->count ? v->blocks[v->count - 1]->used : 0;
    }
    if (v->count == 0)
        return false;

    const uint8_t *bytes = v->blocks[v->count - 1]->bytes;
    size_t n = get_be32(bytes + v->at - 4);
    ASSERT(n + 4 <= v->at);
    v->at -= n + 4;
    bool ok = decode(str_of((const char *)bytes + v->at, n), a, e);
    ASSERT(ok); /* A block contains only events that were encoded or validated here. */
    return true;
}
