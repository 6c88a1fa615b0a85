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
#include "base/minmax.h"
#include "base/refcount.h"
#include "base/wire/varint.h"

#include <stdatomic.h>
#include <stdlib.h>

#define BLOCK_BYTES  ((size_t)128 << 10)
#define EVENT_MAX    ((size_t)64 << 10)
#define LENGTH_BYTES 4 /* The length that follows each event in a block. */
#define LATE_MS      30000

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
    struct refcount refs;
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

static void release_block(struct block *block)
{
    if (refcount_release(&block->refs))
        mem_free(block);
}

struct history *history_new(size_t bytes_max)
{
    struct history *history = MEM_NEW(struct history);
    history->blocks_max = (bytes_max ? bytes_max : HISTORY_BYTES_MAX) / BLOCK_BYTES + 1;
    history->credit = CREDIT_MAX;
    return history;
}

void history_free(struct history *history)
{
    if (!history)
        return;
    for (size_t i = 0; i < history->count; i++)
        release_block(history->blocks[i]);
    mem_free(history->blocks);
    map64_deinit(&history->firing);
    buf_deinit(&history->unsaved);
    buf_deinit(&history->scratch);
    mem_free(history);
}

/* ---- the alerts of a notification ---- */

void history_list_add(struct buf *list, fingerprint fp, bool resolved)
{
    buf_be64(list, fp);
    buf_byte(list, (char)resolved);
}

size_t history_list_count(const struct history_event *event)
{
    return event->list.n / ITEM_BYTES;
}

enum history_part history_list_at(const struct history_event *event, size_t i, fingerprint *fp)
{
    ASSERT(i < history_list_count(event));
    const char *item = event->list.p + i * ITEM_BYTES;
    bool resolved = item[ITEM_BYTES - 1] != 0;
    *fp = get_be64(item);

    /* max_alerts has removed the alerts from this position on, so they were not sent. */
    if (i >= event->count - event->truncated)
        return resolved ? HISTORY_PART_NONE : HISTORY_PART_TRUNCATED;
    return resolved ? HISTORY_PART_RESOLVED : HISTORY_PART_FIRING;
}

bool history_list_is_complete(const struct history_event *event)
{
    return history_list_count(event) >= event->count - event->truncated;
}

enum history_part history_part_of(const struct history_event *event, fingerprint fp)
{
    for (size_t i = 0; i < history_list_count(event); i++) {
        fingerprint listed;
        enum history_part part = history_list_at(event, i, &listed);
        if (listed == fp)
            return part;
    }
    return history_list_is_complete(event) ? HISTORY_PART_NONE : HISTORY_PART_UNKNOWN;
}

/* ---- writing ---- */

/* Appends a length-prefixed string, truncated so that the event stays within about EVENT_MAX. */
static void encode_text(struct buf *out, struct str s)
{
    s = str_sub(s, 0, out->n < EVENT_MAX ? EVENT_MAX - out->n : 0);
    uvarint_write(out, s.n);
    buf_str(out, s);
}

static void encode(struct buf *out, const struct history_event *event)
{
    ASSERT(event->kind < HISTORY_KINDS); /* decode() would reject any other kind. */
    uvarint_write(out, (uint64_t)event->kind);
    varint_write(out, event->at);
    uvarint_write(out, event->count);
    uvarint_write(out, (uint64_t)(event->seconds > 0 ? event->seconds * 1000 : 0));
    encode_text(out, event->group);
    encode_text(out, event->receiver);
    encode_text(out, event->text);

    uvarint_write(out, event->labels.n);
    for (size_t i = 0; i < event->labels.n; i++) {
        encode_text(out, event->labels.v[i].name);
        encode_text(out, event->labels.v[i].value);
    }

    /* The remaining fields are optional and positional. Each is written if it or a later one is
     * set. */
    if (event->node.n || event->list.n || event->host.n)
        encode_text(out, event->node);
    if (event->list.n || event->host.n) {
        uvarint_write(out, event->resolved);
        uvarint_write(out, event->truncated);
        encode_text(out, event->list);
    }
    if (event->host.n)
        encode_text(out, event->host);
}

static void drop_oldest(struct history *history)
{
    ASSERT(history->count > 0);
    release_block(history->blocks[0]);
    history->count--;
    memmove(history->blocks, history->blocks + 1, history->count * sizeof *history->blocks);
}

void history_drop_before(struct history *history, wall_ms before)
{
    while (history->count && history->blocks[0]->newest < before)
        drop_oldest(history);
}

static struct block *block_with_room(struct history *history, size_t n)
{
    struct block *last = history->count ? history->blocks[history->count - 1] : NULL;
    if (last && last->used + n <= BLOCK_BYTES)
        return last;

    if (history->count == history->blocks_max)
        drop_oldest(history);
    ASSERT(history->count < history->blocks_max); /* B2 */
    MEM_RESERVE(history->blocks, history->capacity, history->count + 1);
    last = MEM_NEW(struct block);
    history->blocks[history->count++] = last;
    refcount_init(&last->refs);
    return last;
}

static void append(struct history *history, wall_ms at, struct str encoded)
{
    struct block *block = block_with_room(history, encoded.n + LENGTH_BYTES);
    ASSERT(block == history->blocks[history->count - 1] &&
           block->used + encoded.n + LENGTH_BYTES <= BLOCK_BYTES); /* B1 */
    memcpy(block->bytes + block->used, encoded.p, encoded.n);
    put_be32(block->bytes + block->used + encoded.n, u32_from_size(encoded.n));
    block->used += encoded.n + LENGTH_BYTES;
    block->newest = max_i64(at, block->newest);
    block->events++;
    history->newest = max_i64(at, history->newest);
}

/* Earns or spends credit for an event, and returns false if it must be dropped (B4). Annotation
 * changes leave half of the credit for HISTORY_DUE. */
static bool charge_credit(struct history *history, enum history_kind kind, size_t bytes)
{
    ASSERT(history->credit <= CREDIT_MAX); /* B4 */
    if (kind != HISTORY_CHANGED && kind != HISTORY_DUE)
        history->credit = min_size(history->credit + bytes / 3, CREDIT_MAX);
    else if (history->credit >= bytes + (kind == HISTORY_CHANGED ? CREDIT_MAX / 2 : 0))
        history->credit -= bytes;
    else
        return false;
    return true;
}

void history_add(struct history *history, const struct history_event *event)
{
    buf_reset(&history->scratch);
    encode(&history->scratch, event);

    /* An event can exceed a block if it has very many labels. */
    if (history->scratch.n + LENGTH_BYTES > BLOCK_BYTES ||
        !charge_credit(history, event->kind, history->scratch.n + LENGTH_BYTES))
        return;

    append(history, event->at, buf_view(&history->scratch));
    uvarint_write(&history->unsaved, history->scratch.n);
    buf_str(&history->unsaved, buf_view(&history->scratch));
}

enum history_kind history_last_of(const struct history *history, fingerprint fp)
{
    union alert_status status = { .word = map64_get(&history->firing, fp) };
    return status.last ? (enum history_kind)(status.last - 1) : HISTORY_RESOLVED;
}

static void set_last(struct history *history, fingerprint fp, enum history_kind kind)
{
    ASSERT(kind == HISTORY_FIRING || kind == HISTORY_MUTED || kind == HISTORY_RESOLVED);
    union alert_status status = { .word = map64_get(&history->firing, fp) };
    status.last = (uint8_t)(kind + 1);
    if (kind == HISTORY_RESOLVED)
        map64_remove(&history->firing, fp);
    else
        map64_put(&history->firing, fp, status.word);
}

void history_add_alert(struct history *history, fingerprint fp, const struct history_event *event)
{
    enum history_kind last = history_last_of(history, fp);
    if (last == event->kind || (last == HISTORY_MUTED && event->kind == HISTORY_FIRING))
        return;
    set_last(history, fp, event->kind);
    history_add(history, event);
}

bool history_note_annotations(struct history *history, fingerprint fp, uint64_t hash)
{
    union alert_status status = { .word = map64_get(&history->firing, fp) };
    ASSERT(status.versions <= VERSIONS_MAX);
    if (!status.last || status.versions == VERSIONS_MAX ||
        (status.versions && status.annotations == (uint32_t)hash))
        return false;
    status.versions++;
    status.annotations = (uint32_t)hash;
    map64_put(&history->firing, fp, status.word);

    /* The first annotations of a firing are not a change. */
    return status.versions > 1;
}

bool history_has_unsaved(const struct history *history)
{
    return history->unsaved.n > 0;
}

void history_drain(struct history *history, struct buf *out)
{
    buf_str(out, buf_view(&history->unsaved));
    buf_reset(&history->unsaved);
}

/* ---- reading ---- */

static bool decode(struct str rest, struct arena *arena, struct history_event *event)
{
    uint64_t kind, ms, labels_count;
    *event = (struct history_event){ 0 };
    if (!uvarint_take(&rest, &kind) || kind >= HISTORY_KINDS || !varint_take(&rest, &event->at) ||
        !uvarint_take(&rest, &event->count) || !uvarint_take(&rest, &ms) ||
        !uvarint_take_str(&rest, &event->group) || !uvarint_take_str(&rest, &event->receiver) ||
        !uvarint_take_str(&rest, &event->text) || !uvarint_take(&rest, &labels_count) ||
        labels_count > rest.n)
        return false;

    struct label *labels = arena_alloc_array(arena, (size_t)labels_count, sizeof *labels);
    for (uint64_t i = 0; i < labels_count; i++)
        if (!uvarint_take_str(&rest, &labels[i].name) || !uvarint_take_str(&rest, &labels[i].value))
            return false;

    event->kind = (enum history_kind)kind;
    event->seconds = (double)ms / 1000;
    event->labels = (struct labels){ labels, (size_t)labels_count };

    if (rest.n && !uvarint_take_str(&rest, &event->node))
        return false;
    if (rest.n &&
        !(uvarint_take(&rest, &event->resolved) && uvarint_take(&rest, &event->truncated) &&
          uvarint_take_str(&rest, &event->list)))
        return false;
    if (rest.n && !uvarint_take_str(&rest, &event->host))
        return false;
    return rest.n == 0 && event->truncated <= event->count;
}

struct entry {
    wall_ms at;
    const uint8_t *bytes;
    uint32_t n, order;
};

static int by_time(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    if (x->at != y->at)
        return x->at < y->at ? -1 : 1;
    return x->order < y->order ? -1 : 1;
}

/* Lists the events of a block, last first, and returns their number. They are numbered downwards
 * from `order`, so that sorting keeps the sequence of events with equal times. */
static size_t list_entries(const struct block *block, struct entry *out, uint32_t order)
{
    size_t n = 0;
    for (size_t at = block->used; at; n++) {
        uint32_t size = get_be32(block->bytes + at - LENGTH_BYTES);
        ASSERT(n < block->events && size + LENGTH_BYTES <= at);
        at -= size + LENGTH_BYTES;
        struct str s = str_of((const char *)block->bytes + at, size);
        uint64_t kind;
        out[n] =
            (struct entry){ .bytes = block->bytes + at, .n = size, .order = order - (uint32_t)n };
        bool ok = uvarint_take(&s, &kind) && varint_take(&s, &out[n].at);
        ASSERT(ok);
    }
    return n;
}

/* Sorts the events from the given time onwards (B3). It builds new blocks, because views may hold
 * the old ones (B1). */
static void sort_from(struct history *history, wall_ms from)
{
    size_t first = history->count, events = 0, n = 0;
    while (first && history->blocks[first - 1]->newest >= from)
        events += history->blocks[--first]->events;

    size_t old_count = history->count - first;
    struct block **old = mem_alloc_array(old_count, sizeof(struct block *));
    struct entry *entries = mem_alloc_array(events, sizeof *entries);
    for (size_t i = old_count; i-- > 0;) {
        old[i] = history->blocks[first + i];
        n += list_entries(old[i], entries + n, UINT32_MAX - (uint32_t)n);
    }
    ASSERT(n == events);

    qsort(entries, n, sizeof *entries, by_time);
    history->count = first;
    for (size_t i = 0; i < n; i++)
        append(history, entries[i].at, str_of((const char *)entries[i].bytes, entries[i].n));

    for (size_t i = 0; i < old_count; i++)
        release_block(old[i]);
    mem_free(old);
    mem_free(entries);
}

size_t history_restore(struct history *history, struct str bytes)
{
    size_t all = bytes.n, valid_bytes = 0;
    wall_ms unsorted_from = INT64_MAX;
    struct arena arena;
    struct history_event event;
    struct str encoded;

    arena_init(&arena, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &encoded) && encoded.n + LENGTH_BYTES <= BLOCK_BYTES &&
           decode(encoded, &arena, &event)) {
        if (event.at < history->newest - LATE_MS)
            unsorted_from = min_i64(unsorted_from, event.at);
        append(history, event.at, encoded);
        if (event.kind == HISTORY_FIRING || event.kind == HISTORY_MUTED ||
            event.kind == HISTORY_RESOLVED) {
            fingerprint fp = labels_fingerprint(event.labels);
            set_last(history, fp, event.kind);

            /* The annotations are not persisted, so the next ones count as a change. */
            history_note_annotations(history, fp, /*hash=*/0);
        }
        valid_bytes = all - bytes.n;
        arena_reset(&arena);
    }

    if (unsorted_from != INT64_MAX)
        sort_from(history, unsorted_from);
    arena_deinit(&arena);
    return valid_bytes;
}

void history_write(struct buf *out, const struct history_event *event)
{
    struct buf encoded = { 0 };
    encode(&encoded, event);
    uvarint_write(out, encoded.n);
    buf_str(out, buf_view(&encoded));
    buf_deinit(&encoded);
}

/* Returns true if a peer's event has not been received recently. An event can arrive both in a
 * broadcast and in responses to requests. */
static bool is_first_receipt(struct history *history, struct str encoded)
{
    uint64_t hash = hash_xxh64(encoded);
    for (size_t i = 0; i < RECEIVED_HASHES_MAX; i++)
        if (history->received[i] == hash)
            return false;
    history->received[history->received_next++ % RECEIVED_HASHES_MAX] = hash;
    return true;
}

void history_merge(struct history *history, wall_ms now, struct str bytes)
{
    struct arena arena;
    struct history_event event;
    struct str encoded;
    wall_ms unsorted_from = INT64_MAX, last = 0;

    arena_init(&arena, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &encoded) && encoded.n <= EVENT_MAX &&
           decode(encoded, &arena, &event)) {
        event.at = min_i64(event.at, now);

        /* This range of kinds consists of the notification and silence events. */
        if (event.kind >= HISTORY_SENT && event.kind <= HISTORY_SILENCE_EXPIRED && event.node.n &&
            event.at > 0 && is_first_receipt(history, encoded)) {
            bool disorder = event.at < last || event.at < history->newest - LATE_MS;
            if (disorder)
                unsorted_from = min_i64(unsorted_from, event.at);
            last = event.at;
            history_add(history, &event);
        }
        arena_reset(&arena);
    }

    if (unsorted_from != INT64_MAX)
        sort_from(history, unsorted_from);
    arena_deinit(&arena);
}

void history_latest_by_peer(struct history *history, const struct str *names, size_t n,
                            wall_ms *since)
{
    struct history_view *view = history_view(history);
    struct history_event event = { 0 };
    struct arena arena;
    size_t missing = n, scanned = 0;
    bool more = true;

    arena_init(&arena, ARENA_NO_LIMIT);
    memset(since, 0, n * sizeof *since);
    for (; missing && scanned < SCAN_EVENTS_MAX; scanned++) {
        more = history_view_next(view, &arena, &event);
        if (!more)
            break;
        for (size_t i = 0; i < n && event.node.n; i++)
            if (!since[i] && str_eq(names[i], event.node)) {
                since[i] = event.at;
                missing--;
            }
        arena_reset(&arena);
    }

    /* If the scan stopped at its limit, events before that point are assumed to be known. */
    for (size_t i = 0; i < n && more; i++)
        since[i] = since[i] ? since[i] : event.at;

    history_view_free(view);
    arena_deinit(&arena);
}

void history_encode_since(struct history *history, struct str self, wall_ms since, struct buf *out)
{
    struct history_view *view = history_view(history);
    struct history_event event;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < SCAN_EVENTS_MAX && out->n < RESPONSE_BYTES_MAX; i++) {
        /* Events are ordered only within LATE_MS (B3). */
        if (!history_view_next(view, &arena, &event) || event.at + LATE_MS < since)
            break;
        if (event.at > since && str_eq(event.node, self))
            history_write(out, &event);
        arena_reset(&arena);
    }
    history_view_free(view);
    arena_deinit(&arena);
}

struct history_view *history_view(struct history *history)
{
    struct history_view *view = MEM_NEW(struct history_view);
    view->blocks = mem_alloc_array(history->count, sizeof *view->blocks);
    view->count = history->count;
    for (size_t i = 0; i < history->count; i++) {
        view->blocks[i] = history->blocks[i];
        refcount_retain(&view->blocks[i]->refs);
    }
    view->at = history->count ? history->blocks[history->count - 1]->used : 0;
    ASSERT((view->at > 0) == (view->count > 0)); /* Blocks are never empty. */
    return view;
}

void history_view_free(struct history_view *view)
{
    if (!view)
        return;
    for (size_t i = 0; i < view->count; i++)
        release_block(view->blocks[i]);
    mem_free(view->blocks);
    mem_free(view);
}

bool history_view_next(struct history_view *view, struct arena *arena, struct history_event *event)
{
    while (view->count && view->at == 0) {
        release_block(view->blocks[--view->count]);
        view->at = view->count ? view->blocks[view->count - 1]->used : 0;
    }
    if (view->count == 0)
        return false;

    const uint8_t *bytes = view->blocks[view->count - 1]->bytes;
    size_t n = get_be32(bytes + view->at - LENGTH_BYTES);
    ASSERT(n + LENGTH_BYTES <= view->at);
    view->at -= n + LENGTH_BYTES;
    bool ok = decode(str_of((const char *)bytes + view->at, n), arena, event);
    ASSERT(ok); /* A block contains only events that were encoded or validated here. */
    return true;
}
