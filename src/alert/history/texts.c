/* Stores the texts of incidents (texts.h). A block holds the time and the list of each event. The
 * code maintains these invariants:
 *
 * - T1: Only the newest block changes, and only after `used`. The others are compressed, and have a
 *   sorted list of the keys of their alerts.
 * - T2: A hash refers to a value of the same block. The first event of a block says that it is the
 *   first, so that the blocks are the same after a restart.
 * - T3: That value was written at most one period earlier, because files expire one at a time.
 * - T4: The text of an incident was last stored at most one period before the incident's end. With
 *   T3, keeping texts two periods longer than records therefore suffices. */
#include "alert/history/texts.h"

#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/dropped.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "base/wire/varint.h"
#include "base/wire/zstd.h"

#include <stdlib.h>

enum {
    BLOCK_BYTES = 128 << 10,
    COMPRESSION_LEVEL = 1,
    NAME_BYTES_MAX = 64,
    HASH_BYTES = 8,            /* A value up to this size is not worth replacing. */
    HEADER_BYTES_MAX = 2 * 10, /* The time of an event in a block, and the length of its list. */
    FIRST_FLAG_OFFSET = sizeof(fingerprint),

    PERIODS = 32,       /* The periods in the retention (T3, T4). */
    REVIEW_PERIODS = 4, /* The interval at which the open incidents are checked. */
    RENEWALS_MAX = 100000,
    BATCH_RENEWALS = 500,
    STEP_BLOCKS = 2,
};

struct block {
    struct refcount refs;
    size_t used;             /* In bytes, without compression. */
    size_t compressed_bytes; /* The size of `bytes` if it is compressed, and otherwise 0. */
    wall_ms oldest, newest;  /* Only the owner uses these while the block changes. */
    uint32_t *keys;
    size_t keys_count;
    char bytes[];
};

struct history_texts_view {
    struct block **blocks; /* Ordered oldest first. */
    size_t count;
    size_t newest_used;
};

/* Queries that are answered one block at a time. */
struct search {
    struct map64 by_alert; /* Maps a fingerprint to a list of queries. */
    wall_ms from;          /* The earliest `from` of all queries. */
    struct arena *arena;
};

struct renewal {
    struct history_text_query query;
    wall_ms outdated_before; /* A text that was stored before this time is stored again. */
};

struct history_texts {
    struct block **blocks; /* Ordered oldest first. */
    size_t count, capacity;
    size_t bytes;
    int64_t period_ms; /* 0 if the retention is not set. */
    struct buf unsaved, list;

    /* The keys of the newest block, and the hashes of its values since values_since. */
    uint32_t *keys;
    size_t keys_count, keys_capacity;
    struct map64 values;
    wall_ms values_since;

    wall_ms review_at;
    struct renewal *waiting;
    size_t waiting_count, waiting_capacity;

    /* The renewals in progress, if `view` is not NULL. */
    struct {
        struct renewal *v;
        size_t n;
        struct history_texts_view *view;
        size_t next_block;
        struct search search;
        struct arena arena;
    } batch;
};

static uint32_t key_of_alert(fingerprint fp)
{
    return (uint32_t)(fp ^ fp >> 32);
}

/* ---- Selecting annotations ---- */

/* Returns true for the annotations that messages and the web UI show as the text or as links. */
static bool is_preferred(struct str name)
{
    static const struct str names[] = { STR_INIT("summary"), STR_INIT("description"),
                                        STR_INIT("message"), STR_INIT("title") };
    char bytes[NAME_BYTES_MAX];
    if (name.n > sizeof bytes)
        return false;
    for (size_t i = 0; i < name.n; i++)
        bytes[i] = ascii_lower(name.p[i]);
    const struct str lower = str_of(bytes, name.n);
    return str_among(names, ARRAY_LEN(names), name) || str_contains(lower, STR("runbook")) ||
           str_contains(lower, STR("playbook")) || str_contains(lower, STR("dashboard"));
}

/* Applies the size limit. A URL that is cut would lead to the wrong place, so it becomes empty. */
static struct str limit_value(struct arena *arena, struct str value)
{
    const struct str ellipsis = STR("\xE2\x80\xA6");
    if (value.n <= HISTORY_TEXT_VALUE_BYTES_MAX)
        return value;
    if (str_starts(value, STR("http://")) || str_starts(value, STR("https://")))
        return STR_EMPTY;

    size_t length = HISTORY_TEXT_VALUE_BYTES_MAX - ellipsis.n;
    while (length > 0 && (value.p[length] & 0xC0) == 0x80) /* Inside a UTF-8 sequence. */
        length--;
    return arena_printf(arena, "%.*s%.*s", (int)length, value.p, STR_ARG(ellipsis));
}

/* The annotations that a text keeps, in any order. */
struct selection {
    struct label pairs[HISTORY_TEXT_ANNOTATIONS_MAX];
    size_t count, bytes;
    uint32_t omitted_count;
};

static void select_pair(struct selection *selection, struct arena *arena, struct label pair)
{
    if (pair.value.n == 0)
        return;
    pair.value = limit_value(arena, pair.value);
    const size_t bytes = selection->bytes + pair.name.n + pair.value.n;
    if (pair.value.n == 0 || bytes > HISTORY_TEXT_BYTES_MAX ||
        selection->count == ARRAY_LEN(selection->pairs)) {
        selection->omitted_count++;
        return;
    }
    selection->pairs[selection->count++] = pair;
    selection->bytes = bytes;
}

/* Fills the selection, and returns its annotations in the order of their names. */
static struct labels select_annotations(struct selection *selection, struct arena *arena,
                                        struct labels all)
{
    selection->count = selection->bytes = selection->omitted_count = 0;
    for (size_t i = 0; i < all.n; i++)
        select_pair(selection, arena, all.v[i]);
    if (selection->omitted_count == 0)
        return (struct labels){ selection->pairs, selection->count };

    /* Going backwards keeps `summary` in preference to a long list of dashboards. */
    selection->count = selection->bytes = selection->omitted_count = 0;
    for (size_t i = all.n; i-- > 0;)
        if (is_preferred(all.v[i].name))
            select_pair(selection, arena, all.v[i]);
    for (size_t i = 0; i < all.n; i++)
        if (!is_preferred(all.v[i].name))
            select_pair(selection, arena, all.v[i]);
    return labels_normalize(selection->pairs, selection->count);
}

/* ---- Encoding ---- */

static void write_value(struct buf *list, struct map64 *values, struct str value)
{
    const uint64_t hash = value.n > HASH_BYTES ? hash_xxh64(value) : 0;
    if (hash && map64_put(values, hash, values)) {
        uvarint_write(list, 0);
        buf_be64(list, hash);
    } else {
        uvarint_write(list, value.n + 1);
        buf_str(list, value);
    }
}

/* Replaces the contents of `list` with a text. `values` has the hashes that it may refer to. */
static void encode(struct buf *list, struct map64 *values, const struct history_text *text)
{
    buf_reset(list);
    buf_be64(list, text->fp);
    buf_byte(list, 0);
    varint_write(list, text->incident_at);
    varint_write(list, text->captured_at);
    write_value(list, values, text->generator_url);
    for (size_t i = 0; i < text->annotations.n; i++) {
        uvarint_write(list, text->annotations.v[i].name.n);
        buf_str(list, text->annotations.v[i].name);
        write_value(list, values, text->annotations.v[i].value);
    }
    if (text->omitted_count) {
        uvarint_write(list, sizeof text->omitted_count);
        buf_be32(list, text->omitted_count);
        write_value(list, values, STR_EMPTY);
    }
}

void history_text_reader_init(struct history_text_reader *reader)
{
    *reader = (struct history_text_reader){ 0 };
    arena_init(&reader->arena, ARENA_NO_LIMIT);
}

void history_text_reader_deinit(struct history_text_reader *reader)
{
    map64_deinit(&reader->values);
    arena_deinit(&reader->arena);
}

/* Returns false if the value is malformed, and sets *is_lost if its hash is unknown. */
static bool take_value(struct history_text_reader *reader, struct str *rest, struct str *value,
                       bool *is_lost)
{
    uint64_t prefix;
    if (!uvarint_take(rest, &prefix))
        return false;
    const uint64_t length = prefix ? prefix - 1 : HASH_BYTES;
    if (length > rest->n || length > HISTORY_TEXT_VALUE_BYTES_MAX)
        return false;
    *value = str_sub(*rest, 0, (size_t)length);
    *rest = str_from(*rest, (size_t)length);

    if (prefix == 0) {
        const struct str *known = map64_get(&reader->values, get_be64(value->p));
        *is_lost |= !known;
        *value = known ? *known : STR_EMPTY;
    } else if (length > HASH_BYTES) {
        struct str *known = ARENA_NEW(&reader->arena, struct str);
        *known = *value;
        map64_put(&reader->values, hash_xxh64(*value), known);
    }
    return true;
}

bool history_text_read(struct history_text_reader *reader, const struct history_event *event,
                       struct history_text *text)
{
    if (event->list.n <= FIRST_FLAG_OFFSET)
        return false;
    *text = (struct history_text){ .fp = get_be64(event->list.p) };
    struct str rest = str_from(event->list, FIRST_FLAG_OFFSET + 1);
    if (!varint_take(&rest, &text->incident_at) || !varint_take(&rest, &text->captured_at) ||
        !take_value(reader, &rest, &text->generator_url, &text->is_partial))
        return false;

    struct label pairs[HISTORY_TEXT_ANNOTATIONS_MAX];
    size_t count = 0;
    while (rest.n) {
        struct label pair;
        bool is_lost = false;
        if (!uvarint_take_str(&rest, &pair.name) ||
            !take_value(reader, &rest, &pair.value, &is_lost) ||
            (pair.value.n && count == ARRAY_LEN(pairs)))
            return false;

        /* Only the count of the omitted annotations is written with an empty value. */
        text->is_partial |= is_lost;
        if (pair.value.n)
            pairs[count++] = pair;
        else if (!is_lost && pair.name.n == sizeof text->omitted_count)
            text->omitted_count = get_be32(pair.name.p);
    }

    struct label *annotations = arena_alloc_array(&reader->arena, count, sizeof *annotations);
    for (size_t i = 0; i < count; i++)
        annotations[i] = pairs[i];
    text->annotations = (struct labels){ annotations, count };
    return true;
}

/* ---- Blocks ---- */

static void release_block(struct block *block)
{
    if (!refcount_release(&block->refs))
        return;
    mem_free(block->keys);
    mem_free(block);
}

/* Replaces the newest block with a compressed copy (T1). Views keep the original. */
static void complete_block(struct history_texts *texts)
{
    struct block *plain = texts->blocks[texts->count - 1];
    struct buf frame = { 0 };
    zstd_encode(str_of(plain->bytes, plain->used), COMPRESSION_LEVEL, &frame);

    struct block *copy = mem_alloc_array(1, sizeof *copy + frame.n);
    *copy = (struct block){ .used = plain->used,
                            .compressed_bytes = frame.n,
                            .oldest = plain->oldest,
                            .newest = plain->newest,
                            .keys = mem_alloc_array(texts->keys_count, sizeof *copy->keys),
                            .keys_count = texts->keys_count };
    refcount_init(&copy->refs);
    memcpy(copy->bytes, frame.p, frame.n);
    memcpy(copy->keys, texts->keys, copy->keys_count * sizeof *copy->keys);
    mem_sort(copy->keys, copy->keys_count, sizeof *copy->keys, mem_compare_u32);

    texts->blocks[texts->count - 1] = copy;
    texts->bytes += copy->used;
    release_block(plain);
    buf_deinit(&frame);
}

static void start_block(struct history_texts *texts)
{
    if (texts->count)
        complete_block(texts);
    struct block *block = mem_alloc_array(1, sizeof *block + BLOCK_BYTES);
    *block = (struct block){ .oldest = INT64_MAX };
    refcount_init(&block->refs);
    MEM_RESERVE(texts->blocks, texts->capacity, texts->count + 1);
    texts->blocks[texts->count++] = block;
    texts->keys_count = 0;
}

static bool has_room(const struct history_texts *texts, size_t list_bytes)
{
    return texts->count &&
           texts->blocks[texts->count - 1]->used + HEADER_BYTES_MAX + list_bytes <= BLOCK_BYTES;
}

void history_texts_restore(struct history_texts *texts, const struct history_event *event)
{
    const struct str list = event->list;
    if (list.n <= FIRST_FLAG_OFFSET || HEADER_BYTES_MAX + list.n > BLOCK_BYTES)
        return;
    if (list.p[FIRST_FLAG_OFFSET] || !has_room(texts, list.n))
        start_block(texts);

    struct buf header = { 0 };
    varint_write(&header, event->at);
    uvarint_write(&header, list.n);
    struct block *block = texts->blocks[texts->count - 1];
    memcpy(block->bytes + block->used, header.p, header.n);
    memcpy(block->bytes + block->used + header.n, list.p, list.n);
    block->used += header.n + list.n;
    block->oldest = min_i64(block->oldest, event->at);
    block->newest = max_i64(block->newest, event->at);
    buf_deinit(&header);

    MEM_RESERVE(texts->keys, texts->keys_capacity, texts->keys_count + 1);
    texts->keys[texts->keys_count++] = key_of_alert(get_be64(list.p));
}

/* Stores a text that is within the limits. */
static void append(struct history_texts *texts, wall_ms at, const struct history_text *text)
{
    if (texts->period_ms && at - texts->values_since >= texts->period_ms) { /* T3 */
        map64_reset(&texts->values);
        texts->values_since = at;
    }
    encode(&texts->list, &texts->values, text);
    if (!has_room(texts, texts->list.n)) { /* T2 */
        map64_reset(&texts->values);
        encode(&texts->list, &texts->values, text);
        texts->list.p[FIRST_FLAG_OFFSET] = 1;
    }

    const struct history_event event = { .kind = HISTORY_TEXT,
                                         .at = at,
                                         .list = buf_view(&texts->list) };
    history_texts_restore(texts, &event);
    history_write(&texts->unsaved, &event);
}

void history_texts_add(struct history_texts *texts, wall_ms at, const struct history_text *text)
{
    struct selection selection;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    struct history_text kept = *text;
    kept.annotations = select_annotations(&selection, &arena, text->annotations);
    kept.omitted_count += selection.omitted_count;
    kept.generator_url = limit_value(&arena, text->generator_url);
    if (kept.annotations.n || kept.omitted_count || kept.generator_url.n)
        append(texts, at, &kept);
    arena_deinit(&arena);
}

static void remove_oldest_block(struct history_texts *texts)
{
    if (texts->blocks[0]->compressed_bytes)
        texts->bytes -= texts->blocks[0]->used;
    else
        texts->keys_count = 0;
    release_block(texts->blocks[0]);
    texts->count--;
    memmove(texts->blocks, texts->blocks + 1, texts->count * sizeof *texts->blocks);
}

size_t history_texts_bytes(const struct history_texts *texts)
{
    return texts->bytes;
}

void history_texts_shrink(struct history_texts *texts, size_t bytes_max)
{
    while (texts->bytes > bytes_max) {
        remove_oldest_block(texts);
        dropped_count(DROPPED_HISTORY_TEXTS);
    }
}

void history_texts_drop_before(struct history_texts *texts, wall_ms before)
{
    while (texts->count && texts->blocks[0]->newest < before - texts->period_ms) /* T4 */
        remove_oldest_block(texts);
}

void history_texts_drain(struct history_texts *texts, struct buf *out)
{
    buf_str(out, buf_view(&texts->unsaved));
    buf_deinit(&texts->unsaved);
}

/* ---- Reading ---- */

struct history_texts_view *history_texts_view(const struct history_texts *texts)
{
    struct history_texts_view *view = MEM_NEW(struct history_texts_view);
    view->blocks = mem_alloc_array(texts->count, sizeof *view->blocks);
    view->count = texts->count;
    view->newest_used = texts->count ? texts->blocks[texts->count - 1]->used : 0;
    for (size_t i = 0; i < texts->count; i++) {
        view->blocks[i] = texts->blocks[i];
        refcount_retain(&view->blocks[i]->refs);
    }
    return view;
}

void history_texts_view_free(struct history_texts_view *view)
{
    if (!view)
        return;
    for (size_t i = 0; i < view->count; i++)
        release_block(view->blocks[i]);
    mem_free(view->blocks);
    mem_free(view);
}

/* Returns the contents of a block. If it is compressed, they replace the contents of `space`. */
static struct str contents_of(const struct block *block, size_t newest_used, struct buf *space)
{
    if (!block->compressed_bytes)
        return str_of(block->bytes, newest_used);
    buf_reset(space);
    const bool ok = zstd_decode(str_of(block->bytes, block->compressed_bytes), BLOCK_BYTES, space,
                                &(struct err){ 0 });
    ASSERT(ok);
    return buf_view(space);
}

static bool take_event(struct str *rest, struct history_event *event)
{
    *event = (struct history_event){ .kind = HISTORY_TEXT };
    return varint_take(rest, &event->at) && uvarint_take_str(rest, &event->list);
}

/* Calls `visit` with each readable text of a block, and the time at which it was stored. */
static void visit_block(const struct block *block, size_t newest_used, history_text_fn *visit,
                        void *arg)
{
    struct buf space = { 0 };
    struct history_text_reader reader;
    struct history_event event;
    struct history_text text;
    history_text_reader_init(&reader);
    for (struct str rest = contents_of(block, newest_used, &space); take_event(&rest, &event);)
        if (history_text_read(&reader, &event, &text))
            visit(arg, event.at, &text);
    history_text_reader_deinit(&reader);
    buf_deinit(&space);
}

bool history_texts_visit_next(const struct history_texts_view *view, size_t *cursor, wall_ms after,
                              history_text_fn *visit, void *arg)
{
    if (*cursor == view->count)
        return false;
    const struct block *block = view->blocks[(*cursor)++];
    if (!block->compressed_bytes || block->newest > after)
        visit_block(block, view->newest_used, visit, arg);
    return true;
}

static bool has_key(const struct block *block, uint32_t key)
{
    return bsearch(&key, block->keys, block->keys_count, sizeof key, mem_compare_u32) != NULL;
}

bool history_texts_may_have(const struct history_texts *texts, fingerprint fp, wall_ms since)
{
    const uint32_t key = key_of_alert(fp);
    for (size_t i = 0; i + 1 < texts->count; i++)
        if (texts->blocks[i]->newest >= since && has_key(texts->blocks[i], key))
            return true;
    for (size_t i = 0; i < texts->keys_count; i++)
        if (texts->keys[i] == key)
            return texts->blocks[texts->count - 1]->newest >= since;
    return false;
}

static void search_add(struct search *search, struct history_text_query *query)
{
    search->from = search->by_alert.count ? min_i64(search->from, query->from) : query->from;
    query->next = map64_put(&search->by_alert, query->fp, query);
}

/* Returns true if a text answers the query better than the one that it has. */
static bool is_better(const struct history_text_query *query, const struct history_text *text)
{
    const wall_ms found_at = query->text.captured_at, captured_at = text->captured_at;
    if (!query->written_at)
        return true;
    if (text->is_partial != query->text.is_partial)
        return query->text.is_partial;
    if (captured_at <= query->notified_at)
        return found_at > query->notified_at || captured_at > found_at;
    return captured_at < found_at;
}

static void search_text(void *arg, wall_ms at, const struct history_text *text)
{
    struct search *search = arg;
    for (struct history_text_query *query = map64_get(&search->by_alert, text->fp); query;
         query = query->next) {
        if (text->incident_at < query->from || text->incident_at > query->to)
            continue;
        if (is_better(query, text)) {
            query->text = *text;
            query->text.annotations = labels_copy(search->arena, text->annotations);
            query->text.generator_url = arena_str(search->arena, text->generator_url);
            query->written_at = at;
        } else if (text->captured_at == query->text.captured_at) {
            query->written_at = max_i64(query->written_at, at);
        }
    }
}

/* Applies a block to the queries. Returns false if it did not have to be read. */
static bool search_block(struct search *search, const struct history_texts_view *view, size_t index)
{
    const struct block *block = view->blocks[index];
    bool is_needed = !block->compressed_bytes;
    for (size_t cursor = 0;
         !is_needed && block->newest >= search->from && map64_next(&search->by_alert, &cursor);)
        is_needed = has_key(block, key_of_alert(map64_key_at(&search->by_alert, cursor)));
    if (is_needed)
        visit_block(block, view->newest_used, search_text, search);
    return is_needed;
}

void history_texts_find(const struct history_texts_view *view, struct arena *arena,
                        struct history_text_query *queries, size_t count)
{
    struct search search = { .arena = arena };
    for (size_t i = 0; i < count; i++)
        search_add(&search, &queries[i]);
    for (size_t i = 0; count > 0 && i < view->count; i++)
        search_block(&search, view, i);
    map64_deinit(&search.by_alert);
}

void history_texts_export(const struct history_texts_view *view, struct buf *out)
{
    struct buf space = { 0 };
    struct history_event event;
    for (size_t i = 0; i < view->count; i++)
        for (struct str rest = contents_of(view->blocks[i], view->newest_used, &space);
             take_event(&rest, &event);)
            history_write(out, &event);
    buf_deinit(&space);
}

/* ---- Renewals (T4) ---- */

static void request_renewal(struct history_texts *texts, struct history_text_query query,
                            wall_ms outdated_before)
{
    if (!texts->period_ms || !texts->count || query.from >= outdated_before)
        return;
    if (texts->waiting_count == RENEWALS_MAX) {
        dropped_count(DROPPED_HISTORY_EVENT);
        return;
    }
    MEM_RESERVE(texts->waiting, texts->waiting_capacity, texts->waiting_count + 1);
    texts->waiting[texts->waiting_count++] = (struct renewal){ query, outdated_before };
}

void history_texts_renew_ended(struct history_texts *texts, wall_ms now,
                               struct history_text_query query)
{
    request_renewal(texts, query, now - texts->period_ms);
}

void history_texts_renew_open(struct history_texts *texts, wall_ms now,
                              struct history_text_query query)
{
    request_renewal(texts, query, now - PERIODS / 2 * texts->period_ms);
}

bool history_texts_take_review(struct history_texts *texts, wall_ms now)
{
    if (!texts->period_ms || now < texts->review_at)
        return false;
    texts->review_at = now + REVIEW_PERIODS * texts->period_ms;
    return true;
}

static void start_batch(struct history_texts *texts)
{
    arena_init(&texts->batch.arena, ARENA_NO_LIMIT);
    texts->batch.search = (struct search){ .arena = &texts->batch.arena };
    texts->batch.view = history_texts_view(texts);
    texts->batch.next_block = 0;
    texts->batch.n = min_size(texts->waiting_count, BATCH_RENEWALS);
    texts->batch.v = arena_alloc_array(&texts->batch.arena, texts->batch.n, sizeof *texts->batch.v);
    for (size_t i = 0; i < texts->batch.n; i++) {
        texts->batch.v[i] = texts->waiting[--texts->waiting_count];
        search_add(&texts->batch.search, &texts->batch.v[i].query);
    }

    if (texts->waiting_count == 0) {
        mem_free(texts->waiting);
        texts->waiting = NULL;
        texts->waiting_capacity = 0;
    }
}

static void end_batch(struct history_texts *texts)
{
    history_texts_view_free(texts->batch.view);
    texts->batch.view = NULL;
    map64_deinit(&texts->batch.search.by_alert);
    arena_deinit(&texts->batch.arena);
}

void history_texts_step(struct history_texts *texts, wall_ms now)
{
    if (!texts->batch.view && texts->waiting_count == 0)
        return;
    if (!texts->batch.view)
        start_batch(texts);

    for (size_t read_count = 0; texts->batch.next_block < texts->batch.view->count;) {
        if (read_count == STEP_BLOCKS)
            return;
        if (search_block(&texts->batch.search, texts->batch.view, texts->batch.next_block++))
            read_count++;
    }

    for (const struct renewal *r = texts->batch.v; r < texts->batch.v + texts->batch.n; r++)
        if (r->query.written_at && r->query.written_at < r->outdated_before)
            append(texts, now, &r->query.text);
    end_batch(texts);
}

bool history_texts_has_work(const struct history_texts *texts)
{
    return texts->unsaved.n > 0 || texts->waiting_count > 0 || texts->batch.view;
}

/* ---- The exchange with peers ---- */

wall_ms history_texts_page_end(const struct history_texts *texts, wall_ms after)
{
    wall_ms end = INT64_MAX;
    for (size_t i = 0; i + 1 < texts->count; i++)
        if (texts->blocks[i]->newest > after)
            end = min_i64(end, texts->blocks[i]->newest);
    return end;
}

bool history_page_part_takes(struct history_page_part *part)
{
    part->is_full = part->events.n >= part->bytes_max;
    if (part->is_full)
        return false;
    part->next++;
    return part->next > part->first;
}

struct page {
    wall_ms after, until;
    struct str node;
    struct history_page_part *part;
    struct buf list;
    struct map64 values;
};

static void add_to_page(void *arg, wall_ms at, const struct history_text *text)
{
    struct page *page = arg;
    if (at <= page->after || at > page->until || text->is_partial ||
        !history_page_part_takes(page->part))
        return;
    encode(&page->list, &page->values, text);
    history_write(&page->part->events, &(struct history_event){ .kind = HISTORY_TEXT,
                                                                .at = at,
                                                                .node = page->node,
                                                                .list = buf_view(&page->list) });
}

void history_texts_write_page(const struct history_texts *texts, wall_ms after, wall_ms until,
                              struct str node, struct history_page_part *part)
{
    struct page page = { .after = after, .until = until, .node = node, .part = part };
    for (size_t i = 0; after < until && i < texts->count && !part->is_full; i++) {
        const struct block *block = texts->blocks[i];
        if (block->newest > after && block->oldest <= until)
            visit_block(block, block->used, add_to_page, &page);
    }
    buf_deinit(&page.list);
    map64_deinit(&page.values);
}

/* ---- Lifecycle ---- */

int64_t history_texts_retention_ms(int64_t retention_ms)
{
    return retention_ms + 2 * (retention_ms / PERIODS); /* T4 */
}

void history_texts_set_retention(struct history_texts *texts, int64_t retention_ms)
{
    texts->period_ms = retention_ms / PERIODS;
}

struct history_texts *history_texts_new(void)
{
    return MEM_NEW(struct history_texts);
}

void history_texts_free(struct history_texts *texts)
{
    if (texts->batch.view)
        end_batch(texts);
    for (size_t i = 0; i < texts->count; i++)
        release_block(texts->blocks[i]);
    mem_free(texts->blocks);
    mem_free(texts->keys);
    mem_free(texts->waiting);
    map64_deinit(&texts->values);
    buf_deinit(&texts->unsaved);
    buf_deinit(&texts->list);
    mem_free(texts);
}
