/* Stores the alert history: when alerts fired and resolved, and how they were notified. An event is
 * encoded as varints and strings followed by its length, so that a block can be read backwards. The
 * code maintains these invariants:
 *
 * - B1: Only the newest block changes, and only after `used`. A view remembers the value of `used`
 *   at its creation.
 * - B2: The total size stays within the limit, because starting a new block drops the oldest if
 *   necessary. The texts get the room that is left.
 * - B3: Local events are appended, and the events of peers are inserted by time. An insertion
 *   replaces the affected block with a copy, so its cost does not depend on the age of the event.
 * - B4: Older blocks are replaced with compressed copies. The limit applies to their original
 *   size, which determines the size of the file and the time that reading takes.
 * - B5: A compressed block has a sorted list of the keys of its events: hashes of their alerts,
 *   alert names and groups. A view that selects other keys does not decompress it, and neither
 *   does one that needs other kinds or later times. */
#include "alert/history/history.h"

#include "alert/history/error_text.h"
#include "alert/history/texts.h"
#include "base/bytes.h"
#include "base/dropped.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "base/wire/varint.h"
#include "base/wire/zstd.h"

#include <stdatomic.h>
#include <stdlib.h>

#define BLOCK_BYTES  ((size_t)128 << 10)
#define EVENT_MAX    ((size_t)64 << 10)
#define LENGTH_BYTES 4 /* The length that follows each event in a block. */
#define ITEM_BYTES   9 /* A list item is a fingerprint and a byte for the resolved flag. */

/* The newest blocks are not compressed, because the events of peers are inserted there. */
#define PLAIN_BLOCKS      4
#define COMPRESSION_LEVEL 1

/* The key of the HISTORY_DROPPED events, which can concern any alert. */
#define DROPPED_KEY 1

/* The key of the events that do not list all of their alerts. */
#define INCOMPLETE_KEY 2

/* The kinds after HISTORY_OUTCOME are encoded as this one, with their own number as the count. */
#define EXTENDED_KIND 9

struct block {
    struct refcount refs;
    size_t used, capacity;   /* In bytes, without compression. */
    size_t compressed_bytes; /* The size of `bytes` if it is compressed, and otherwise 0. */

    /* The range of the events' times, and the latest origin_time(). A view may read them and
     * `kinds` only in a compressed block, which never changes. */
    wall_ms oldest, newest, newest_origin;
    uint32_t kinds;       /* The stored_kind_bit() of each event. */
    bool has_corrections; /* The origin_time() of some event is not its time. */

    uint32_t *keys; /* See B5. */
    size_t keys_count;
    uint8_t bytes[];
};
struct history {
    struct block **blocks; /* Ordered oldest first. */
    size_t count, capacity;
    size_t bytes, bytes_max; /* The total capacity of the blocks, and its limit. */
    bool is_full, is_catching_up;
    wall_ms damaged_until;
    wall_ms first_run_at; /* The start of the run that added the oldest block, or INT64_MAX. */
    wall_ms gap_since;    /* According to the last HISTORY_GAP, or INT64_MAX. */
    struct buf gap_event; /* It is saved with the next event, so an idle server writes no file. */
    struct buf unsaved, scratch;
    struct int_map64 firing; /* Maps each unresolved alert to the result of state_after(). */
    struct history_texts *texts;
    history_event_fn *merged;
    void *merged_arg;
};
struct history_view {
    struct block **blocks;
    size_t retained_count; /* All blocks are kept for history_view_rewind(). */
    size_t count;          /* The blocks up to the one that is being read. */
    size_t at;             /* The number of unread bytes in blocks[count - 1]. */
    size_t newest_used;    /* The initial value of `at`. */
    struct history_extent extent;
    struct history_texts_view *texts;

    /* The contents of `current`, the block that was read last. They may be in `decompressed`. */
    const struct block *current;
    const char *current_bytes;
    struct buf decompressed;

    struct map64 selected;      /* A set of keys. If it is empty, all events are selected. */
    struct history_needs needs; /* Its `kinds` are stored kinds, and never 0. */
    struct arena scratch;
};

/* An encoded event with the times by which it is stored and found. */
struct entry {
    struct str encoded;
    wall_ms at, origin;
    size_t order; /* The position in its list, which keeps sorting stable. */
};
struct entry_list {
    struct entry *v;
    size_t n, capacity;
};

/* Returns the time of the event on the clock of the replica that recorded it. */
static wall_ms origin_time(const struct history_event *event)
{
    return (wall_ms)((uint64_t)event->at + event->ahead_ms);
}

/* Returns the bit of the kind as it is encoded, so all extended kinds have the same. */
static uint32_t stored_kind_bit(struct str encoded)
{
    uint64_t kind;
    const bool ok = uvarint_take(&encoded, &kind);
    ASSERT(ok && kind <= HISTORY_OUTCOME);
    return HISTORY_KIND_BIT(kind);
}

static struct entry entry_of(const struct history_event *event, struct str encoded)
{
    return (struct entry){ .encoded = encoded, .at = event->at, .origin = origin_time(event) };
}

static void entry_list_add(struct entry_list *list, struct arena *arena, struct entry entry)
{
    ARENA_RESERVE(arena, list->v, list->capacity, list->n + 1);
    entry.order = list->n;
    list->v[list->n++] = entry;
}

static void release_block(struct block *block)
{
    if (!refcount_release(&block->refs))
        return;
    mem_free(block->keys);
    mem_free(block);
}

struct history *history_new(size_t bytes_max)
{
    struct history *history = MEM_NEW(struct history);
    history->bytes_max = bytes_max ? bytes_max : HISTORY_BYTES_MAX;
    history->texts = history_texts_new();
    history->first_run_at = history->gap_since = INT64_MAX;
    return history;
}

struct history_texts *history_texts_of(const struct history *history)
{
    return history->texts;
}

void history_free(struct history *history)
{
    if (!history)
        return;
    for (size_t i = 0; i < history->count; i++)
        release_block(history->blocks[i]);
    mem_free(history->blocks);
    history_texts_free(history->texts);
    int_map64_deinit(&history->firing);
    buf_deinit(&history->unsaved);
    buf_deinit(&history->scratch);
    buf_deinit(&history->gap_event);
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

/* ---- keys (B5) ---- */

static uint32_t key_of_alert(fingerprint fp)
{
    return (uint32_t)(fp ^ fp >> 32);
}

/* Hashes a name up to its first character that quoting could change. A name that is quoted in a
 * group key then has the same key without being parsed. */
static uint32_t key_of_name(struct str text)
{
    size_t n = 0;
    while (n < text.n && text.p[n] >= ' ' && text.p[n] <= '~' && text.p[n] != '"' &&
           text.p[n] != '\\')
        n++;
    return (uint32_t)str_hash(str_sub(text, 0, n), 1);
}

/* Calls `test` with the keys of an event. Stops and returns true as soon as it does. */
static bool any_key(const struct history_event *event, bool (*test)(void *arg, uint32_t key),
                    void *arg)
{
    if (event->kind == HISTORY_DROPPED)
        return test(arg, DROPPED_KEY);
    if (!history_list_is_complete(event) && test(arg, INCOMPLETE_KEY))
        return true;
    if (event->labels.n && (test(arg, key_of_name(labels_get(event->labels, STR("alertname")))) ||
                            test(arg, key_of_alert(labels_fingerprint(event->labels)))))
        return true;

    /* The list of an outcome has its own format, which begins with the fingerprint. */
    const size_t step = event->kind == HISTORY_OUTCOME ? event->list.n : ITEM_BYTES;
    for (size_t at = 0; at + sizeof(fingerprint) <= event->list.n; at += step)
        if (test(arg, key_of_alert(get_be64(event->list.p + at))))
            return true;

    struct str rest = event->group, head;
    while (rest.n && str_split(&rest, '"', &head))
        if (str_ends(head, STR("alertname=")) && test(arg, key_of_name(rest)))
            return true;
    return false;
}

static bool add_key(void *set, uint32_t key)
{
    map64_put(set, key, set);
    return false;
}

static bool add_keys(void *set, const struct history_event *event)
{
    any_key(event, add_key, set);
    return true;
}

static bool visit_block(const struct block *block, size_t used, const struct history_needs *needs,
                        history_event_fn *visit, void *arg);

/* Gives the compressed copy of a block its keys. */
static void index_block(struct block *copy, const struct block *plain)
{
    struct map64 keys = { 0 };
    visit_block(plain, plain->used, /*needs=*/NULL, add_keys, &keys);
    copy->keys = mem_alloc_array(keys.count, sizeof *copy->keys);
    for (size_t cursor = 0; map64_next(&keys, &cursor);)
        copy->keys[copy->keys_count++] = (uint32_t)map64_key_at(&keys, cursor);
    mem_sort(copy->keys, copy->keys_count, sizeof *copy->keys, mem_compare_u32);
    map64_deinit(&keys);
}

/* ---- writing ---- */

/* Appends a length-prefixed string, truncated so that the event stays within about EVENT_MAX. */
static void encode_text(struct buf *out, struct str s)
{
    s = str_sub(s, 0, out->n < EVENT_MAX ? EVENT_MAX - out->n : 0);
    uvarint_write(out, s.n);
    buf_str(out, s);
}

/* Rounds the duration, so that a decoded event encodes to the same value again. */
static uint64_t duration_ms(const struct history_event *event)
{
    const double seconds_max = 1e12;
    if (event->seconds > seconds_max)
        return (uint64_t)(seconds_max * 1000);
    return event->seconds > 0 ? (uint64_t)(event->seconds * 1000 + 0.5) : 0;
}

static void encode(struct buf *out, const struct history_event *event)
{
    ASSERT(event->kind < HISTORY_KINDS); /* decode() would reject any other kind. */
    const bool is_extended = event->kind > HISTORY_OUTCOME;
    uvarint_write(out, is_extended ? EXTENDED_KIND : (uint64_t)event->kind);
    varint_write(out, event->at);
    uvarint_write(out, is_extended ? (uint64_t)event->kind : event->count);
    uvarint_write(out, duration_ms(event));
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
    const bool has_host = event->host.n || event->ahead_ms;
    const bool has_list = event->list.n || has_host;
    if (event->node.n || has_list)
        encode_text(out, event->node);
    if (has_list) {
        uvarint_write(out, event->resolved);
        uvarint_write(out, event->truncated);
        encode_text(out, event->list);
    }
    if (has_host)
        encode_text(out, event->host);
    if (event->ahead_ms)
        uvarint_write(out, event->ahead_ms);
}

static void remove_block(struct history *history, size_t index)
{
    ASSERT(index < history->count);
    history->bytes -= history->blocks[index]->capacity;
    release_block(history->blocks[index]);
    history->count--;
    memmove(history->blocks + index, history->blocks + index + 1,
            (history->count - index) * sizeof *history->blocks);
}

static struct block *insert_block(struct history *history, size_t index, size_t capacity)
{
    struct block *block = mem_alloc_array(1, sizeof *block + capacity);
    *block = (struct block){ .capacity = capacity, .oldest = INT64_MAX };
    refcount_init(&block->refs);

    MEM_RESERVE(history->blocks, history->capacity, history->count + 1);
    memmove(history->blocks + index + 1, history->blocks + index,
            (history->count - index) * sizeof *history->blocks);
    history->blocks[index] = block;
    history->count++;
    history->bytes += capacity;
    return block;
}

/* Establishes B4 and B5. Views keep the blocks that are replaced. */
static void compress_old_blocks(struct history *history)
{
    struct buf frame = { 0 };
    for (size_t i = 0; i + PLAIN_BLOCKS < history->count; i++) {
        struct block *plain = history->blocks[i];
        if (plain->compressed_bytes)
            continue;
        buf_reset(&frame);
        zstd_encode(str_of((const char *)plain->bytes, plain->used), COMPRESSION_LEVEL, &frame);

        struct block *copy = mem_alloc_array(1, sizeof *copy + frame.n);
        *copy = (struct block){ .used = plain->used,
                                .capacity = plain->capacity,
                                .compressed_bytes = frame.n,
                                .oldest = plain->oldest,
                                .newest = plain->newest,
                                .newest_origin = plain->newest_origin,
                                .kinds = plain->kinds,
                                .has_corrections = plain->has_corrections };
        refcount_init(&copy->refs);
        memcpy(copy->bytes, frame.p, frame.n);
        index_block(copy, plain);
        history->blocks[i] = copy;
        release_block(plain);
    }
    buf_deinit(&frame);
}

void history_drop_before(struct history *history, wall_ms before)
{
    while (history->count && history->blocks[0]->newest < before) {
        remove_block(history, 0);
        history->is_full = false;
        history->first_run_at = INT64_MAX;
    }
    if (history->damaged_until < before)
        history->damaged_until = 0;
    history_texts_drop_before(history->texts, before);
}

static void shrink_texts(struct history *history)
{
    history_texts_shrink(history->texts,
                         history->bytes_max - min_size(history->bytes, history->bytes_max));
}

/* Restores B2. The block that is being filled does not count. */
static void enforce_size_limit(struct history *history)
{
    shrink_texts(history);
    while (history->bytes > history->bytes_max + BLOCK_BYTES) {
        remove_block(history, 0);
        history->is_full = true;
        history->first_run_at = INT64_MAX;
        dropped_count(DROPPED_HISTORY_BLOCK);
    }
}

static size_t stored_bytes(struct entry entry)
{
    return entry.encoded.n + LENGTH_BYTES;
}

static void block_append(struct block *block, struct entry entry)
{
    ASSERT(block->used + stored_bytes(entry) <= block->capacity);
    memcpy(block->bytes + block->used, entry.encoded.p, entry.encoded.n);
    put_be32(block->bytes + block->used + entry.encoded.n, u32_from_size(entry.encoded.n));
    block->used += stored_bytes(entry);
    block->oldest = min_i64(block->oldest, entry.at);
    block->newest = max_i64(block->newest, entry.at);
    block->newest_origin = max_i64(block->newest_origin, entry.origin);
    block->kinds |= stored_kind_bit(entry.encoded);
    block->has_corrections |= entry.origin != entry.at;
}

static void append(struct history *history, struct entry entry)
{
    struct block *last = history->count ? history->blocks[history->count - 1] : NULL;
    if (!last || last->used + stored_bytes(entry) > last->capacity) {
        last = insert_block(history, history->count, BLOCK_BYTES);
        compress_old_blocks(history);
    }
    block_append(last, entry);
    enforce_size_limit(history);
}

static void queue_gap_event(struct history *history)
{
    buf_str(&history->unsaved, buf_view(&history->gap_event));
    buf_reset(&history->gap_event);
}

static void queue_for_file(struct history *history, struct str encoded)
{
    queue_gap_event(history);
    uvarint_write(&history->unsaved, encoded.n);
    buf_str(&history->unsaved, encoded);
}

void history_add(struct history *history, const struct history_event *event)
{
    buf_reset(&history->scratch);
    encode(&history->scratch, event);

    /* An event can exceed a block if it has very many labels. */
    if (history->scratch.n + LENGTH_BYTES > BLOCK_BYTES) {
        dropped_count(DROPPED_HISTORY_EVENT);
        return;
    }

    append(history, entry_of(event, buf_view(&history->scratch)));
    queue_for_file(history, buf_view(&history->scratch));
}

/* The recorded state of an alert. Any other value is the result of muted_state(). */
enum { STATE_RESOLVED, STATE_FIRING };

static uint64_t muted_state(struct str cause)
{
    return str_hash(cause, 0) | (STATE_FIRING + 1);
}

static uint64_t state_after(const struct history_event *event)
{
    if (event->kind == HISTORY_MUTED)
        return muted_state(event->text);
    ASSERT(event->kind == HISTORY_FIRING || event->kind == HISTORY_UNMUTED ||
           event->kind == HISTORY_RESOLVED);
    return event->kind == HISTORY_RESOLVED ? STATE_RESOLVED : STATE_FIRING;
}

static void set_state(struct history *history, fingerprint fp, uint64_t state)
{
    if (state == STATE_RESOLVED)
        int_map64_remove(&history->firing, fp);
    else
        int_map64_put(&history->firing, fp, state);
}

enum history_kind history_last_of(const struct history *history, fingerprint fp)
{
    const uint64_t state = int_map64_get(&history->firing, fp);
    if (state == STATE_RESOLVED)
        return HISTORY_RESOLVED;
    return state == STATE_FIRING ? HISTORY_FIRING : HISTORY_MUTED;
}

bool history_is_muted_by(const struct history *history, fingerprint fp, struct str cause)
{
    return int_map64_get(&history->firing, fp) == muted_state(cause);
}

void history_add_alert(struct history *history, fingerprint fp, const struct history_event *event)
{
    const uint64_t state = state_after(event);
    const bool is_muted = history_last_of(history, fp) == HISTORY_MUTED;
    if (state == int_map64_get(&history->firing, fp) ||
        (event->kind == HISTORY_FIRING && is_muted) ||
        (event->kind == HISTORY_UNMUTED && !is_muted))
        return;
    set_state(history, fp, state);
    history_add(history, event);
}

bool history_has_unsaved(const struct history *history)
{
    return history->unsaved.n > 0 || history_texts_has_work(history->texts);
}

void history_drain(struct history *history, struct buf *out)
{
    shrink_texts(history); /* Texts may have been added without any other event. */
    buf_str(out, buf_view(&history->unsaved));
    buf_deinit(&history->unsaved); /* A catch-up can make it as large as the whole history. */
}

/* ---- gaps ---- */

void history_note_damage(struct history *history, wall_ms until)
{
    history->damaged_until = max_i64(history->damaged_until, until);
}

static void restore_gap(struct history *history, const struct history_event *event)
{
    history->gap_since = INT64_MAX;
    if (event->seconds == 0)
        return;
    history->gap_since = max_i64(event->at, 0) - (wall_ms)duration_ms(event);
    if (history->count == 0)
        history->first_run_at = event->at;
}

wall_ms history_open_gap(struct history *history, wall_ms now)
{
    /* A damaged part may have had events of any time, because those of peers are appended. */
    const wall_ms since =
        history->damaged_until
            ? 0
            : max_i64(min_i64(history->gap_since, history_extent(history).newest), 0);
    const struct history_event event = { .kind = HISTORY_GAP,
                                         .at = now,
                                         .seconds = (double)max_i64(now - since, 1) / 1000 };
    history_write(&history->gap_event, &event);
    return since;
}

void history_close_gap(struct history *history, wall_ms now)
{
    history_write(&history->gap_event, &(struct history_event){ .kind = HISTORY_GAP, .at = now });
    queue_gap_event(history);
    history->damaged_until = 0;
}

/* ---- reading ---- */

static bool decode(struct str rest, struct arena *arena, struct history_event *event)
{
    uint64_t kind, ms, labels_count;
    *event = (struct history_event){ 0 };
    if (!uvarint_take(&rest, &kind) || kind > HISTORY_OUTCOME || !varint_take(&rest, &event->at) ||
        !uvarint_take(&rest, &event->count) || !uvarint_take(&rest, &ms) ||
        !uvarint_take_str(&rest, &event->group) || !uvarint_take_str(&rest, &event->receiver) ||
        !uvarint_take_str(&rest, &event->text) || !uvarint_take(&rest, &labels_count) ||
        labels_count > rest.n)
        return false;

    struct label *labels = arena_alloc_array(arena, (size_t)labels_count, sizeof *labels);
    for (uint64_t i = 0; i < labels_count; i++)
        if (!uvarint_take_str(&rest, &labels[i].name) || !uvarint_take_str(&rest, &labels[i].value))
            return false;

    if (kind == EXTENDED_KIND && event->count > HISTORY_OUTCOME && event->count < HISTORY_KINDS) {
        kind = event->count;
        event->count = 0;
    }
    event->kind = (enum history_kind)kind;
    if (kind == HISTORY_SENT || kind == HISTORY_FAILED)
        event->text = error_text_without_body(event->text);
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
    if (rest.n && !uvarint_take(&rest, &event->ahead_ms))
        return false;
    return rest.n == 0 && event->truncated <= event->count;
}

/* Earlier versions stored changed annotations as kind 9 without a count, and flushes as kind 10
 * with a receiver. The extended kinds of later versions are skipped too. */
static bool is_obsolete(const struct history_event *event)
{
    return event->kind == EXTENDED_KIND || (event->kind == HISTORY_DROPPED && event->receiver.n);
}

/* Decodes an event of a block, which contains only events that were encoded or validated here. */
static struct history_event decode_stored(struct str encoded, struct arena *arena)
{
    struct history_event event;
    const bool ok = decode(encoded, arena, &event);
    ASSERT(ok);
    return event;
}

/* Returns the entry for an event of a block, for which it usually decodes only the time. */
static struct entry stored_entry(const struct block *block, struct str encoded, struct arena *arena)
{
    if (block->has_corrections) {
        const struct history_event event = decode_stored(encoded, arena);
        return entry_of(&event, encoded);
    }
    struct str rest = encoded;
    uint64_t kind;
    wall_ms at;
    const bool ok = uvarint_take(&rest, &kind) && varint_take(&rest, &at);
    ASSERT(ok);
    return (struct entry){ .encoded = encoded, .at = at, .origin = at };
}

/* Returns the encoded events of a block. If it is compressed, they replace the contents of
 * `space`. */
static const char *plain_bytes(const struct block *block, struct buf *space)
{
    if (!block->compressed_bytes)
        return (const char *)block->bytes;

    struct err err = { 0 };
    buf_reset(space);
    const bool ok = zstd_decode(str_of((const char *)block->bytes, block->compressed_bytes),
                                BLOCK_BYTES, space, &err);
    ASSERT(ok && space->n == block->used);
    return space->p;
}

/* Returns the event that ends at the offset *end, and moves *end to its start. */
static struct str take_last(const char *bytes, size_t *end)
{
    const size_t n = get_be32(bytes + *end - LENGTH_BYTES);
    ASSERT(n + LENGTH_BYTES <= *end);
    *end -= n + LENGTH_BYTES;
    return str_of(bytes + *end, n);
}

/* Lists the encoded events in the first `used` bytes of a block, oldest first. They are valid as
 * long as both the block and the arena. */
static struct str_list list_events(const struct block *block, size_t used, struct arena *arena)
{
    struct buf space = { 0 };
    const char *bytes = plain_bytes(block, &space);
    if (space.n)
        bytes = arena_str_take(arena, &space).p;

    size_t count = 0;
    for (size_t end = used; end; count++)
        take_last(bytes, &end);

    struct str *events = arena_alloc_array(arena, count, sizeof *events);
    for (size_t i = count; i > 0; i--)
        events[i - 1] = take_last(bytes, &used);
    return (struct str_list){ events, count };
}

/* Returns false if the encoding shows that a view with these needs may skip the event. */
static bool may_be_needed(const struct history_needs *needs, struct str encoded)
{
    const uint32_t kind = stored_kind_bit(encoded);
    if (kind == HISTORY_KIND_BIT(HISTORY_DROPPED))
        return true;
    return (kind & needs->kinds) &&
           (needs->label_value.n == 0 || str_contains(encoded, needs->label_value));
}

/* Visits the events of a block. `needs` may be NULL. Returns false as soon as visit does. */
static bool visit_block(const struct block *block, size_t used, const struct history_needs *needs,
                        history_event_fn *visit, void *arg)
{
    struct arena list_arena, event_arena;
    arena_init(&list_arena, ARENA_NO_LIMIT);
    arena_init(&event_arena, ARENA_NO_LIMIT);

    const struct str_list events = list_events(block, used, &list_arena);
    bool more = true;
    for (size_t i = 0; more && i < events.n; i++) {
        if (needs && !may_be_needed(needs, events.v[i]))
            continue;

        /* With this copy, sanitizers find a visitor that keeps a string of the event. */
        const struct str encoded = arena_str(&event_arena, events.v[i]);
        const struct history_event event = decode_stored(encoded, &event_arena);
        more = visit(arg, &event);
        arena_reset(&event_arena);
    }

    arena_deinit(&event_arena);
    arena_deinit(&list_arena);
    return more;
}

/* ---- inserting by time ---- */

static int by_time(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    if (x->at != y->at)
        return x->at < y->at ? -1 : 1;
    return x->order < y->order ? -1 : 1;
}

/* Stores the entries in new blocks from the index on. The blocks get similar sizes, so that
 * repeated insertions into a full block do not produce tiny ones. */
static void build_blocks(struct history *history, size_t index, struct entry_list entries)
{
    size_t total_bytes = 0;
    for (size_t i = 0; i < entries.n; i++)
        total_bytes += stored_bytes(entries.v[i]);
    const size_t target_bytes = total_bytes / (total_bytes / BLOCK_BYTES + 1);

    for (size_t next = 0; next < entries.n; index++) {
        size_t end = next, bytes = 0;
        while (end < entries.n && bytes <= target_bytes &&
               bytes + stored_bytes(entries.v[end]) <= BLOCK_BYTES) {
            bytes += stored_bytes(entries.v[end]);
            end++;
        }

        const bool is_newest = end == entries.n && index == history->count;
        struct block *block = insert_block(history, index, is_newest ? BLOCK_BYTES : bytes);
        for (; next < end; next++)
            block_append(block, entries.v[next]);
    }
}

/* Replaces a block with copies that also contain the sorted entries. Views keep the old one
 * (B1). */
static void rewrite_block(struct history *history, size_t index, const struct entry *added,
                          size_t n)
{
    const struct block *block = history->blocks[index];
    struct entry_list merged = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    const struct str_list stored = list_events(block, block->used, &arena);
    size_t next = 0;
    for (size_t i = 0; i < stored.n; i++) {
        const struct entry entry = stored_entry(block, stored.v[i], &arena);
        for (; next < n && added[next].at < entry.at; next++)
            entry_list_add(&merged, &arena, added[next]);
        entry_list_add(&merged, &arena, entry);
    }
    for (; next < n; next++)
        entry_list_add(&merged, &arena, added[next]);

    build_blocks(history, index + 1, merged);
    remove_block(history, index);
    arena_deinit(&arena);
}

static bool is_late(const struct history *history, wall_ms at)
{
    return history->count && at < history->blocks[history->count - 1]->newest;
}

/* Sorts the entries and stores each at the position of its time (B3). */
static void insert_by_time(struct history *history, struct entry_list entries)
{
    if (entries.n == 0)
        return;
    qsort(entries.v, entries.n, sizeof *entries.v, by_time);

    size_t late_count = 0;
    while (late_count < entries.n && is_late(history, entries.v[late_count].at))
        late_count++;

    /* Going backwards keeps the remaining indexes valid when a block is split. */
    size_t index = history->count;
    for (size_t end = late_count; end > 0;) {
        index--;
        const wall_ms block_start = index ? history->blocks[index]->oldest : INT64_MIN;
        size_t start = end;
        while (start > 0 && entries.v[start - 1].at >= block_start)
            start--;
        if (start < end)
            rewrite_block(history, index, entries.v + start, end - start);
        end = start;
    }
    enforce_size_limit(history);
    compress_old_blocks(history);

    for (size_t i = late_count; i < entries.n; i++)
        append(history, entries.v[i]);
}

size_t history_restore(struct history *history, struct str bytes)
{
    size_t all = bytes.n, valid_bytes = 0;
    struct entry_list late = { 0 };
    struct arena arena;
    struct history_event event;
    struct str encoded;

    arena_init(&arena, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &encoded) && encoded.n + LENGTH_BYTES <= BLOCK_BYTES &&
           decode(encoded, &arena, &event)) {
        valid_bytes = all - bytes.n;
        if (is_obsolete(&event))
            continue;
        if (event.kind == HISTORY_GAP) {
            restore_gap(history, &event);
            continue;
        }
        if (event.kind == HISTORY_TEXT) {
            history_texts_restore(history->texts, &event);
            shrink_texts(history);
            continue;
        }

        if (event.node.n && is_late(history, event.at))
            entry_list_add(&late, &arena, entry_of(&event, encoded));
        else
            append(history, entry_of(&event, encoded));

        /* The recorded state of an alert follows only the observations of this replica. */
        if (!event.node.n && (event.kind == HISTORY_FIRING || event.kind == HISTORY_MUTED ||
                              event.kind == HISTORY_UNMUTED || event.kind == HISTORY_RESOLVED))
            set_state(history, labels_fingerprint(event.labels), state_after(&event));
    }

    insert_by_time(history, late);
    arena_deinit(&arena);
    return valid_bytes;
}

/* ---- the exchange with peers ---- */

void history_write(struct buf *out, const struct history_event *event)
{
    struct buf encoded = { 0 };
    encode(&encoded, event);
    uvarint_write(out, encoded.n);
    buf_str(out, buf_view(&encoded));
    buf_deinit(&encoded);
}

/* Returns a hash that is equal for all copies of an event, if they are attributed to `node`. */
static uint64_t identity_of(const struct history_event *event, struct str node)
{
    const uint64_t numbers[] = { (uint64_t)event->kind, (uint64_t)origin_time(event), event->count,
                                 labels_fingerprint(event->labels) };
    const struct str texts[] = { event->group, event->receiver, event->text, event->list, node };
    uint64_t hash = str_hash(str_of((const char *)numbers, sizeof numbers), 0);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (texts[i].n)
            hash = str_hash(texts[i], hash + i);
    return hash;
}

static void add_identity(struct map64 *identities, const struct history_event *event)
{
    map64_put(identities, identity_of(event, event->node), identities);
}

static bool may_contain_any(const struct block *block, struct entry_list entries)
{
    for (size_t i = 0; i < entries.n; i++)
        if (entries.v[i].origin >= block->oldest && entries.v[i].origin <= block->newest_origin)
            return true;
    return false;
}

/* Collects the identities of the stored events that have the origin_time() of an entry. */
static void collect_identities(const struct history *history, struct entry_list entries,
                               struct map64 *identities)
{
    struct map64 origins = { 0 };
    for (size_t i = 0; i < entries.n; i++)
        map64_put(&origins, (uint64_t)entries.v[i].origin, &origins);

    struct buf space = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < history->count; i++) {
        const struct block *block = history->blocks[i];
        if (!may_contain_any(block, entries))
            continue;
        const char *bytes = plain_bytes(block, &space);
        for (size_t end = block->used; end > 0;) {
            const struct entry entry = stored_entry(block, take_last(bytes, &end), &arena);
            if (!map64_get(&origins, (uint64_t)entry.origin))
                continue;
            const struct history_event event = decode_stored(entry.encoded, &arena);
            add_identity(identities, &event);
        }
        arena_reset(&arena);
    }
    arena_deinit(&arena);
    buf_deinit(&space);
    map64_deinit(&origins);
}

void history_on_merge(struct history *history, history_event_fn *merged, void *arg)
{
    history->merged = merged;
    history->merged_arg = arg;
}

void history_merge(struct history *history, wall_ms now, struct str bytes, history_event_fn *accept,
                   void *arg)
{
    struct entry_list received = { 0 }, missing = { 0 };
    struct map64 known = { 0 };
    struct arena arena;
    struct history_event event;
    struct str encoded;

    arena_init(&arena, ARENA_NO_LIMIT);
    while (uvarint_take_str(&bytes, &encoded) && encoded.n <= BLOCK_BYTES &&
           decode(encoded, &arena, &event)) {
        if (encoded.n > EVENT_MAX || !event.node.n || event.at <= 0 || is_obsolete(&event))
            continue;
        if (history_kind_is_broadcast(event.kind) || (accept && accept(arg, &event)))
            entry_list_add(&received, &arena, entry_of(&event, encoded));
    }

    collect_identities(history, received, &known);
    for (size_t i = 0; i < received.n; i++) {
        event = decode_stored(received.v[i].encoded, &arena);

        /* A local event can be stored without a node name, and return from a peer with one. */
        if (map64_get(&known, identity_of(&event, event.node)) ||
            map64_get(&known, identity_of(&event, STR_EMPTY)))
            continue;
        add_identity(&known, &event);

        if (event.at > now) {
            event.ahead_ms += (uint64_t)(event.at - now);
            event.at = now;
        }
        buf_reset(&history->scratch);
        encode(&history->scratch, &event);
        encoded = arena_str(&arena, buf_view(&history->scratch));
        entry_list_add(&missing, &arena, entry_of(&event, encoded));
        queue_for_file(history, encoded);
        if (history->merged)
            history->merged(history->merged_arg, &event);
    }

    insert_by_time(history, missing);
    map64_deinit(&known);
    arena_deinit(&arena);
}

/* A callback for the events after `since` and up to `until`. */
struct page {
    wall_ms since, until;
    history_event_fn *visit;
    void *arg;
};

static bool visit_in_page(void *arg, const struct history_event *event)
{
    const struct page *page = arg;
    return event->at <= page->since || event->at > page->until || page->visit(page->arg, event);
}

wall_ms history_visit_page(const struct history *history, wall_ms since, wall_ms until,
                           history_event_fn *visit, void *arg)
{
    /* A page is a range of times, because insertions change the positions of events. */
    for (size_t i = 0; i + 1 < history->count; i++)
        if (history->blocks[i]->newest > since)
            until = min_i64(until, history->blocks[i]->newest);

    struct page page = { since, until, visit, arg };
    for (size_t i = 0; i < history->count; i++) {
        const struct block *block = history->blocks[i];
        if (block->newest > since && block->oldest <= until &&
            !visit_block(block, block->used, /*needs=*/NULL, visit_in_page, &page))
            break;
    }
    return until;
}

/* ---- views ---- */

struct history_extent history_extent(const struct history *history)
{
    struct history_extent extent = { .oldest = INT64_MAX,
                                     .bytes_max = history->bytes_max,
                                     .is_full = history->is_full,
                                     .is_catching_up = history->is_catching_up,
                                     .damaged_until = history->damaged_until };
    if (history->count) {
        extent.oldest = history->blocks[0]->oldest;
        extent.newest = history->blocks[history->count - 1]->newest;
    }
    extent.recorded_since = min_i64(extent.oldest, history->first_run_at);
    for (size_t i = 0; i < history->count; i++)
        extent.bytes += history->blocks[i]->used;
    return extent;
}

void history_set_catching_up(struct history *history, bool is_catching_up)
{
    history->is_catching_up = is_catching_up;
}

struct history_view *history_view(struct history *history)
{
    struct history_view *view = MEM_NEW(struct history_view);
    view->blocks = mem_alloc_array(history->count, sizeof *view->blocks);
    arena_init(&view->scratch, ARENA_NO_LIMIT);
    history_view_narrow(view, (struct history_needs){ 0 });
    view->retained_count = history->count;
    view->count = history->count;
    view->extent = history_extent(history);
    view->texts = history_texts_view(history->texts);
    for (size_t i = 0; i < history->count; i++) {
        view->blocks[i] = history->blocks[i];
        refcount_retain(&view->blocks[i]->refs);
    }
    view->at = history->count ? history->blocks[history->count - 1]->used : 0;
    view->newest_used = view->at;
    ASSERT((view->at > 0) == (view->count > 0)); /* Blocks are never empty. */
    return view;
}

void history_view_free(struct history_view *view)
{
    if (!view)
        return;
    for (size_t i = 0; i < view->retained_count; i++)
        release_block(view->blocks[i]);
    mem_free(view->blocks);
    history_texts_view_free(view->texts);
    buf_deinit(&view->decompressed);
    map64_deinit(&view->selected);
    arena_deinit(&view->scratch);
    mem_free(view);
}

void history_view_select_alert(struct history_view *view, fingerprint fp)
{
    add_key(&view->selected, key_of_alert(fp));
    add_key(&view->selected, DROPPED_KEY);
}

void history_view_select_name(struct history_view *view, struct str alertname)
{
    add_key(&view->selected, key_of_name(alertname));
    add_key(&view->selected, DROPPED_KEY);
}

void history_view_select_incomplete(struct history_view *view)
{
    add_key(&view->selected, INCOMPLETE_KEY);
}

void history_view_select_all(struct history_view *view)
{
    map64_deinit(&view->selected);
}

void history_view_narrow(struct history_view *view, struct history_needs needs)
{
    if (needs.kinds == 0)
        needs.kinds = UINT32_MAX;
    if (needs.kinds >= HISTORY_KIND_BIT(HISTORY_OUTCOME + 1))
        needs.kinds |= HISTORY_KIND_BIT(EXTENDED_KIND);
    needs.kinds |= HISTORY_KIND_BIT(HISTORY_DROPPED);
    if (needs.since == 0)
        needs.since = INT64_MIN;
    view->needs = needs;
}

const struct history_texts_view *history_view_texts(const struct history_view *view)
{
    return view->texts;
}

static bool selects_block(const struct history_view *view, const struct block *block)
{
    if (!block->compressed_bytes)
        return true;
    if (!(block->kinds & view->needs.kinds) || block->newest < view->needs.since)
        return false;
    if (view->selected.count == 0)
        return true;

    /* The smaller of the two sets determines the cost. */
    if (view->selected.count > block->keys_count) {
        for (size_t i = 0; i < block->keys_count; i++)
            if (map64_get(&view->selected, block->keys[i]))
                return true;
        return false;
    }
    for (size_t cursor = 0; map64_next(&view->selected, &cursor);) {
        const uint32_t key = (uint32_t)map64_key_at(&view->selected, cursor);
        if (bsearch(&key, block->keys, block->keys_count, sizeof key, mem_compare_u32))
            return true;
    }
    return false;
}

/* The keys that a view selects, and optionally a callback for their events. */
struct selection {
    const struct map64 *keys;
    history_event_fn *visit;
    void *arg;
};

static bool is_selected(void *arg, uint32_t key)
{
    const struct selection *selection = arg;
    return map64_get(selection->keys, key) != NULL;
}

static bool visit_selected(void *arg, const struct history_event *event)
{
    struct selection *selection = arg;
    if (selection->keys->count > 0 && !any_key(event, is_selected, selection))
        return true;
    return selection->visit(selection->arg, event);
}

static bool selects_event(struct history_view *view, struct str encoded)
{
    if (!may_be_needed(&view->needs, encoded))
        return false;
    if (view->selected.count == 0)
        return true;
    arena_reset(&view->scratch);
    const struct history_event event = decode_stored(encoded, &view->scratch);
    return any_key(&event, is_selected, &(struct selection){ .keys = &view->selected });
}

bool history_view_next(struct history_view *view, struct arena *arena, struct history_event *event)
{
    while (view->count) {
        const struct block *block = view->blocks[view->count - 1];
        if (view->at == 0 || (view->current != block && !selects_block(view, block))) {
            view->count--;
            view->at = view->count ? view->blocks[view->count - 1]->used : 0;
            continue;
        }

        if (view->current != block) {
            view->current = block;
            view->current_bytes = plain_bytes(block, &view->decompressed);
        }
        const struct str encoded = take_last(view->current_bytes, &view->at);
        if (selects_event(view, encoded)) {
            *event = decode_stored(arena_str(arena, encoded), arena);
            return true;
        }
    }
    return false;
}

void history_view_rewind(struct history_view *view)
{
    view->count = view->retained_count;
    view->at = view->newest_used;
}

struct history_extent history_view_extent(const struct history_view *view)
{
    return view->extent;
}

void history_view_visit(const struct history_view *view, history_event_fn *visit, void *arg)
{
    struct selection selection = { &view->selected, visit, arg };
    for (size_t i = 0; i < view->count; i++) {
        const size_t used = i + 1 < view->count ? view->blocks[i]->used : view->at;
        if (selects_block(view, view->blocks[i]) &&
            !visit_block(view->blocks[i], used, &view->needs, visit_selected, &selection))
            break;
    }
}
