/* The silence store. The code maintains these invariants:
 *
 * - S1: An ID has one live entry. A dead entry is neither in the array nor in the index, and only
 *   the silencer still refers to it.
 * - S2: Live entries that can mute are in the index until a query or garbage collection finds them
 *   expired. A record with a later end, or a clock that is set back, indexes them again.
 * - S3: Every change to the set of values increments `version`, which readers rely on.
 * - S4: A local change has an updated_at at least one nanosecond after the version that it
 *   replaces, so it wins on every peer despite clock skew.
 * - S5: Commands only plan changes. silence_store_apply() applies them.
 * - S6: A local change is stored for as long as an earlier version of the silence could mute, so
 *   that a replica which missed the change cannot bring that version back. After the retention
 *   period, such an entry is a tombstone: it is replicated and persisted, but queries and limits
 *   ignore it.
 * - S7: When memory is short, expired silences are stripped of their content, oldest first, and
 *   become tombstones early. The update time stays, so the result supersedes the same versions as
 *   before, and a peer that has the complete record keeps it. Only if these tombstones fill their
 *   own share are the oldest dropped. */
#include "silence/store_int.h"

#include "alert/page.h"
#include "base/crypto/ids.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/regex/effort.h"
#include "base/stopwatch.h"
#include "base/utf8.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"
#include "model/interval_config.h"
#include "silence/ack.h"
#include "silence/conflict.h"
#include "silence/override.h"
#include "silence/recurring.h"

/* The longest time that S6 keeps a change. Some silences are created to last for centuries. */
#define TOMBSTONE_MS_MAX (INT64_C(30) * 24 * 3600 * 1000)

/* The approximate memory that one step of garbage collection frees by stripping silences (S7). */
static const size_t STRIP_SLICE_BYTES = 8 << 20;

/* A silence that uses more memory than this is large, and is rejected sooner when memory is
 * short. */
static const size_t SMALL_SILENCE_BYTES = 16 * 1024;

/* If compiling the patterns of a silence needs at most this much memory, it is always allowed. */
static const size_t SMALL_COMPILATION_BYTES = 512 * 1024;

/* The memory limit divided by this number is available to silences even if no memory is free. */
static const size_t GUARANTEED_DIVISOR = 32;

/* Peers relay records up to this size, which is half a packet. */
static const size_t GOSSIP_BYTES_MAX = 700;
static const double query_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };

#define SIL(kind, field, name, help, ...)                                                          \
    METRIC(kind, struct silence_stats, field, "alertmanager_silences" name, help, __VA_ARGS__)
const struct metric_desc silence_metrics[] = {
    SIL(GAUGE, active, "", "Stored silences, by whether they are pending, active or expired.",
        "state=active"),
    SIL(GAUGE, pending, "", "Stored silences, by whether they are pending, active or expired.",
        "state=pending"),
    SIL(GAUGE, expired, "", "Stored silences, by whether they are pending, active or expired.",
        "state=expired"),
    METRIC(
        GAUGE, struct silence_stats, too_costly, "tocsin_silences_too_costly",
        "Unexpired silences that mute nothing because their regular expressions are too costly."),
    METRIC(GAUGE, struct silence_stats, unknown_interval, "tocsin_silences_unknown_interval",
           "Unexpired recurring silences that mute nothing because their time interval is not "
           "configured."),
    METRIC(COUNTER, struct silence_stats, stripped, "tocsin_silences_stripped_total",
           "Expired silences that lost their content before the end of their retention, to free "
           "memory."),
    METRIC(COUNTER, struct silence_stats, tombstones_dropped,
           "tocsin_silences_tombstones_dropped_total",
           "Stripped silences whose ID was dropped as well, because there were too many."),
    SIL(SUMMARY, gc_duration, "_gc_duration_seconds",
        "Time spent removing silences that have passed their retention.", ""),
    SIL(SUMMARY, snapshot_duration, "_snapshot_duration_seconds",
        "Time spent encoding and writing the silences file.", ""),
    SIL(GAUGE, snapshot_size, "_snapshot_size_bytes",
        "Length of the silences file when it was last written.", ""),
    SIL(GAUGE, state_size, "_state_size", "Silences held in memory, including expired ones.", ""),
    SIL(GAUGE, matcher_index_size, "_matcher_index_size",
        "Silences whose matchers are compiled and ready for matching.", ""),
    SIL(GAUGE, version_index_size, "_version_index_size",
        "Silences in the index that orders them by their last change.", ""),
    SIL(COUNTER, gc_errors, "_gc_errors_total",
        "Always 0, because removing old silences cannot fail in tocsin.", ""),
    SIL(COUNTER, maintenance, "_maintenance_total",
        "Maintenance runs, each of which prunes the silences and writes them to disk.", ""),
    SIL(COUNTER, maintenance_errors, "_maintenance_errors_total",
        "Maintenance runs that could not write the silences to disk.", ""),
    SIL(COUNTER, queries, "_queries_total", "Searches of the silence store.", ""),
    SIL(COUNTER, query_errors, "_query_errors_total",
        "Searches of the silence store that ended in an error.", ""),
    SIL(COUNTER, scanned, "_query_silences_scanned_total", "Silences that searches had to examine.",
        ""),
    SIL(COUNTER, skipped, "_query_silences_skipped_total",
        "Silences that searches did not have to examine because an index ruled them out.", ""),
    SIL(COUNTER, propagated, "_gossip_messages_propagated_total",
        "Silence updates from peers that were new here and were broadcast again.", ""),
    SIL(COUNTER, compile_errors_index, "_matcher_compile_errors_total",
        "Silences with a matcher that could not be compiled, by where they were encountered.",
        "stage=index"),
    SIL(COUNTER, compile_errors_load, "_matcher_compile_errors_total",
        "Silences with a matcher that could not be compiled, by where they were encountered.",
        "stage=load_snapshot"),
    SIL(HISTOGRAM, query_duration, "_query_duration_seconds",
        "Time that a search of the silence store took.", ""),
};
const size_t silence_metrics_count = ARRAY_LEN(silence_metrics);

/* ---- Entries ---- */

void silence_entry_release(struct entry *entry)
{
    ASSERT(entry->refs > 0);
    if (--entry->refs)
        return;
    ASSERT(entry->dead);
    ASSERT(entry->positions_count == 0 && !entry->queued); /* S1 */
    silence_release(entry->value);
    mem_free(entry);
}

static size_t allocate_position(struct silence_store *store)
{
    ASSERT(store->free_count == 0 || !store->entries[store->free_positions[store->free_count - 1]]);
    if (store->free_count)
        return store->free_positions[--store->free_count];
    MEM_RESERVE(store->entries, store->entries_capacity, store->entries_count + 1);
    return store->entries_count++;
}

/* Adds an entry to the totals and to future views, if it is visible. */
static void publish_entry(struct silence_store *store, struct entry *entry)
{
    if (!silence_entry_is_visible(entry))
        return;
    silence_tally_add(&store->tally, entry);
    silence_view_set(&store->visible, entry->at, entry->value);
}

/* Undoes publish_entry(). It must precede a change of the entry's value or visibility. */
static void withdraw_entry(struct silence_store *store, struct entry *entry)
{
    if (!silence_entry_is_visible(entry))
        return;
    silence_tally_remove(&store->tally, entry);
    silence_view_set(&store->visible, entry->at, NULL);
}

static void set_tombstone(struct silence_store *store, struct entry *entry, bool tombstone)
{
    if (entry->tombstone == tombstone)
        return;
    entry->tombstone = tombstone;
    store->tombstones_count = tombstone ? store->tombstones_count + 1 : store->tombstones_count - 1;
    store->version++;
}

static size_t author_bytes(const struct silence_store *store, const struct silence *silence)
{
    return (size_t)silence_sum_get(&store->author_bytes, silence->created_by);
}

/* Counts the memory of a stored silence. */
static void add_bytes(struct silence_store *store, const struct silence *silence)
{
    store->record_bytes += silence->record.n;
    if (silence->stripped) {
        store->stripped_bytes += silence->bytes;
        return;
    }
    store->bytes += silence->bytes;
    if (silence->bytes <= SMALL_SILENCE_BYTES)
        store->small_bytes += silence->bytes;
    silence_sum_add(&store->author_bytes, silence->created_by, (int64_t)silence->bytes);
}

static void subtract_bytes(struct silence_store *store, const struct silence *silence)
{
    store->record_bytes -= silence->record.n;
    if (silence->stripped) {
        store->stripped_bytes -= silence->bytes;
        return;
    }
    store->bytes -= silence->bytes;
    if (silence->bytes <= SMALL_SILENCE_BYTES)
        store->small_bytes -= silence->bytes;
    silence_sum_add(&store->author_bytes, silence->created_by, -(int64_t)silence->bytes);
}

static struct heap *heap_of(struct silence_store *store, const struct entry *entry)
{
    return entry->value->stripped ? &store->stripped_by_end : &store->complete_by_end;
}

/* Adds an entry to the indexes. An acknowledgement stays after its end, for its comment. */
static void index_entry(struct silence_store *store, struct entry *entry)
{
    silence_index_add(&store->index, entry);
    if (!entry->value->uncompiled)
        ack_index_add(store->acks, entry->value);
    override_list_add(&store->overrides, entry->value);
    page_list_add(&store->pages, entry->value);
}

/* Removes the value of an entry from the lists of the records that are not ordinary silences. */
static void unlist_value(struct silence_store *store, const struct silence *value)
{
    ack_index_remove(store->acks, value);
    override_list_remove(&store->overrides, value);
    page_list_remove(&store->pages, value);
}

static void entry_remove(struct silence_store *store, struct entry *entry)
{
    ASSERT(!entry->dead);
    withdraw_entry(store, entry);
    set_tombstone(store, entry, /*tombstone=*/false);
    silence_index_remove(&store->index, entry);
    unlist_value(store, entry->value);
    const struct entry *live = map_remove(&store->by_id, entry->value->id);
    ASSERT(live == entry && store->entries[entry->at] == entry); /* S1 */

    subtract_bytes(store, entry->value);
    heap_remove(heap_of(store, entry), &entry->by_end);
    store->entries[entry->at] = NULL;
    silence_view_set(&store->stored, entry->at, NULL);
    MEM_RESERVE(store->free_positions, store->free_capacity, store->free_count + 1);
    store->free_positions[store->free_count++] = entry->at;
    entry->dead = true;
    silence_entry_release(entry);
}

/* Queues an entry for the silencer to match against the alerts. */
static void enqueue_for_matching(struct silence_store *store, struct entry *entry)
{
    if (!store->has_silencer || entry->queued || entry->value->inert)
        return;

    /* Reuse the space of dequeued entries before growing the array. */
    if (store->unmatched_first &&
        store->unmatched_first + store->unmatched_count == store->unmatched_capacity) {
        memmove(store->unmatched, store->unmatched + store->unmatched_first,
                store->unmatched_count * sizeof *store->unmatched);
        store->unmatched_first = 0;
    }

    MEM_RESERVE(store->unmatched, store->unmatched_capacity,
                store->unmatched_first + store->unmatched_count + 1);

    /* Alerts that are first queried later find the entry in the index. */
    ASSERT(!entry->dead && entry->positions_count > 0);
    entry->queued = true;
    entry->refs++;
    store->unmatched[store->unmatched_first + store->unmatched_count++] = entry;
}

struct entry *silence_store_peek_unmatched(const struct silence_store *store)
{
    return store->unmatched_count ? store->unmatched[store->unmatched_first] : NULL;
}

void silence_store_pop_unmatched(struct silence_store *store)
{
    struct entry *entry = silence_store_peek_unmatched(store);
    ASSERT(entry && entry->queued);
    entry->queued = false;
    store->unmatched_first++;
    store->unmatched_count--;
    silence_entry_release(entry);
}

/* Makes value the current version of its ID, and takes over the reference. */
static struct entry *store_value(struct silence_store *store, const struct silence *value,
                                 struct wire_time expires_at)
{
    struct entry *entry = map_get(&store->by_id, value->id);

    /* The silence must be matched against the alerts if it is new, had expired or now ends later.
     * An alert that was queried while it was expired has not cached it. */
    bool mutes_more = true;
    store->version++;

    /* Different matchers need a new entry. `uncompiled` is compared too, because a matcher of an
     * unknown type decodes like `=`. */
    if (entry && (entry->value->uncompiled != value->uncompiled ||
                  entry->value->stripped != value->stripped ||
                  entry->value->too_costly != value->too_costly ||
                  !silence_sets_eq(entry->value->sets, entry->value->sets_count, value->sets,
                                   value->sets_count))) {
        entry_remove(store, entry);
        entry = NULL;
    }

    if (!entry) {
        entry = MEM_NEW(struct entry);
        entry->refs = 1;
        entry->at = allocate_position(store);
        store->entries[entry->at] = entry;
    } else {
        /* The map's key points into the value that is about to be released. */
        map_remove(&store->by_id, value->id);

        /* An expired silence may have left the index. If a client expired it, its end equals its
         * update time. */
        mutes_more = entry->positions_count == 0 ||
                     wire_time_cmp(entry->value->ends_at, entry->value->updated_at) == 0 ||
                     wire_time_cmp(entry->value->ends_at, value->ends_at) < 0;
        withdraw_entry(store, entry);
        unlist_value(store, entry->value);
        subtract_bytes(store, entry->value);
        silence_release(entry->value);
    }

    add_bytes(store, value);
    entry->value = value;
    silence_view_set(&store->stored, entry->at, value);
    entry->expires_at = expires_at;
    entry->unverified = false;
    set_tombstone(store, entry, value->stripped);
    publish_entry(store, entry);
    heap_put(heap_of(store, entry), &entry->by_end, wire_time_to_ms(value->ends_at));
    const struct entry *previous = map_put(&store->by_id, value->id, entry);
    ASSERT(!previous); /* S1 */
    ASSERT(store->by_id.count + store->free_count == store->entries_count);

    index_entry(store, entry);
    ASSERT(value->inert == (entry->positions_count == 0)); /* S2 */
    if (mutes_more)
        enqueue_for_matching(store, entry);
    return entry;
}

/* Returns true if silence supersedes the entry. The later update wins, and then the later end. An
 * unverified entry loses to any different record with the same update time. */
static bool supersedes(const struct entry *entry, const struct silence *silence)
{
    if (!entry)
        return true;
    int order = wire_time_cmp(entry->value->updated_at, silence->updated_at);
    if (order != 0)
        return order < 0;
    return entry->unverified ? !str_eq(entry->value->record, silence->record)
                             : wire_time_cmp(entry->value->ends_at, silence->ends_at) < 0;
}

/* ---- Stripping (S7) ---- */

static bool tombstones_are_full(const struct silence_store *store)
{
    const struct memory_policy *memory = store->options.memory;
    return memory && store->stripped_bytes >= memory_limit_bytes(memory) / 8;
}

/* Strips the silence that expired first. Returns false if none has expired. */
static bool strip_oldest(struct silence_store *store, struct wire_time now)
{
    struct heap_entry *oldest = heap_pop(&store->complete_by_end, wire_time_to_ms(now));
    if (!oldest)
        return false;

    /* The keys have only millisecond resolution. */
    const struct entry *entry = container_of(oldest, struct entry, by_end);
    if (silence_state_at(entry->value, now) != SILENCE_EXPIRED) {
        heap_put(&store->complete_by_end, oldest, oldest->key);
        return false;
    }

    if (tombstones_are_full(store)) {
        struct heap_entry *dropped = heap_pop(&store->stripped_by_end, INT64_MAX);
        entry_remove(store, container_of(dropped, struct entry, by_end));
        counter_add(&store->stats.tombstones_dropped, 1);
    }

    struct wire_time expires_at = entry->expires_at;
    struct buf record = { 0 };
    silence_record_write_stripped(&record, entry->value, expires_at);
    const struct silence *stripped =
        silence_from_record(buf_view(&record), &store->scratch, &expires_at, &(struct err){ 0 });
    buf_deinit(&record);
    store_value(store, stripped, expires_at);
    counter_add(&store->stats.stripped, 1);
    return true;
}

/* Returns the number of bytes that must remain free when a silence is added. This headroom is
 * needed to write a snapshot, for the caches of regular expressions, which grow during matching,
 * and for other work. It is the size of a snapshot, plus the memory of the large silences, plus
 * half the memory of the small ones. */
static size_t headroom_bytes(const struct silence_store *store)
{
    return store->record_bytes + store->bytes - store->small_bytes / 2;
}

/* Strips expired silences (S7) until headroom_bytes() are free or about `bytes` have been released.
 * The headroom can be missing because silences from peers and from disk are stored without the
 * check in make_room(). */
static void strip_excess(struct silence_store *store, struct wire_time now, size_t bytes)
{
    struct memory_policy *memory = store->options.memory;
    const size_t bytes_before = store->bytes;
    while (memory && store->bytes > memory_limit_bytes(memory) / GUARANTEED_DIVISOR &&
           bytes_before - store->bytes < bytes &&
           headroom_bytes(store) > memory_room_bytes(MEMORY_ALERTS, memory_get_usage(memory)))
        if (!strip_oldest(store, now))
            return;
}

/* ---- Recurring silences ---- */

void silence_store_set_intervals(struct silence_store *store, const struct map *intervals)
{
    store->intervals = intervals;
    store->intervals_version++;
}

static const struct named_interval_config *interval_of(const struct silence_store *store,
                                                       const struct silence *silence)
{
    return store->intervals ? map_get(store->intervals, silence->during) : NULL;
}

enum silence_state silence_entry_state(const struct silence_store *store, struct entry *entry,
                                       struct wire_time now)
{
    const enum silence_state state = silence_state_at(entry->value, now);
    if (state != SILENCE_ACTIVE || entry->value->during.n == 0)
        return state;

    /* A flush asks once for each alert, and a time zone conversion costs more than the rest. */
    if (entry->interval_checked_s != now.s ||
        entry->intervals_version != store->intervals_version) {
        const struct named_interval_config *interval = interval_of(store, entry->value);
        entry->is_in_interval =
            interval &&
            time_intervals_contain(interval->compiled, interval->intervals_count, now.s);
        entry->interval_checked_s = now.s;
        entry->intervals_version = store->intervals_version;
    }
    return entry->is_in_interval ? SILENCE_ACTIVE : SILENCE_PENDING;
}

wall_ms silence_entry_next_change(const struct silence_store *store, const struct entry *entry,
                                  struct wire_time at)
{
    const struct silence *silence = entry->value;
    const enum silence_state state = silence_state_at(silence, at);
    if (state != SILENCE_ACTIVE)
        return state == SILENCE_PENDING ? wire_time_to_ms(silence->starts_at) : INT64_MAX;

    const wall_ms expired_at = wire_time_to_ms(silence->ends_at) + 1;
    const struct named_interval_config *interval =
        silence->during.n ? interval_of(store, silence) : nullptr;
    int64_t change_s;
    return interval && time_intervals_next_change(interval->compiled, interval->intervals_count,
                                                  at.s, &change_s)
               ? min_i64(change_s * 1000, expired_at)
               : expired_at;
}

/* ---- Life cycle ---- */

struct silence_store *silence_store_new(const struct silence_options *options)
{
    struct silence_store *store = MEM_NEW(struct silence_store);
    store->options = *options;
    store->acks = ack_index_new(&(struct silence_view){ 0 }, WIRE_TIME_ZERO);
    histogram_init(&store->stats.query_duration, query_bounds, ARRAY_LEN(query_bounds));
    return store;
}

void silence_store_free(struct silence_store *store)
{
    if (!store)
        return;
    ASSERT(!store->has_silencer && store->unmatched_count == 0);
    for (size_t i = 0; i < store->entries_count; i++)
        if (store->entries[i])
            entry_remove(store, store->entries[i]);
    ASSERT(store->by_id.count == 0); /* S1 */

    silence_view_deinit(&store->stored);
    silence_view_deinit(&store->visible);
    silence_tally_deinit(&store->tally);
    mem_free(store->entries);
    mem_free(store->free_positions);
    mem_free(store->unmatched);
    map_deinit(&store->by_id);
    int_map64_deinit(&store->author_bytes);
    heap_deinit(&store->complete_by_end);
    heap_deinit(&store->stripped_by_end);
    silence_index_deinit(&store->index);
    ack_index_free(store->acks);
    mem_free(store->overrides.v);
    mem_free(store->pages.v);
    buf_deinit(&store->scratch);
    mem_free(store);
}

struct silence_stats *silence_store_stats(struct silence_store *store)
{
    return &store->stats;
}

/* ---- Commands ---- */

void silence_changes_deinit(struct silence_changes *changes)
{
    for (size_t i = 0; i < changes->n; i++)
        silence_release(changes->v[i].silence);
    changes->n = 0;
}

void silence_record_append(struct buf *out, const struct silence *silence)
{
    /* A longer record would make the whole file unreadable. can_be_expired() prevents it. */
    ASSERT(silence->record.n <= SILENCE_RECORD_BYTES_MAX);
    uvarint_write(out, silence->record.n);
    buf_str(out, silence->record);
}

/* Quotes the start of a client's text for an error message. */
static struct go_quoted quoted(struct str s)
{
    return go_quoted(str_sub(s, 0, 256));
}

/* Checks the label name and the value or regular expression of one matcher.
 *
 * Sets *matches_empty to whether the operator is = or =~ and the matcher accepts an empty value.
 * *effort is the total cost of compiling the silence's regular expressions so far. The function
 * adds the cost of this matcher, and fails if the total exceeds the limit of regex_spend(). */
static bool validate_matcher(enum matcher_mode mode, const struct matcher *matcher,
                             bool *matches_empty, size_t *effort, struct err *err)
{
    bool name_ok = mode == MATCHER_CLASSIC ? label_name_is_classic(matcher->name)
                                           : label_name_is_utf8(matcher->name);
    if (!name_ok)
        return err_set(err, ERR_INVALID, "invalid label name %s", quoted(matcher->name).text);

    struct regex *re = NULL;
    if (matcher->op == MATCH_RE || matcher->op == MATCH_NRE) {
        re = regex_compile(matcher->value, REGEX_ANCHORED | REGEX_ALONE, err);
        if (!re)
            return err_wrap(err, "invalid regular expression %s", quoted(matcher->value).text);
    } else if (!utf8_valid(matcher->value)) {
        return err_set(err, ERR_INVALID, "invalid label value %s", quoted(matcher->value).text);
    }

    *matches_empty = (matcher->op == MATCH_EQ && matcher->value.n == 0) ||
                     (matcher->op == MATCH_RE && regex_match(re, STR_EMPTY));
    bool affordable = regex_spend(effort, re, err);
    regex_release(re);
    return affordable;
}

/* Validates the matcher set with this index, and adds the cost of its patterns to *effort. */
static bool validate_set(enum matcher_mode mode, const struct matchers *set, size_t number,
                         size_t *effort, struct err *err)
{
    if (set->n == 0)
        return err_set(err, ERR_INVALID, "matcher set %zu is empty", number);
    const bool is_recurring = recurring_interval(set).n > 0;
    bool all_empty = true;
    for (size_t i = 0; i < set->n; i++) {
        bool matches_empty = false;
        if (!validate_matcher(mode, &set->v[i], &matches_empty, effort, err))
            return err_wrap(err, "invalid label matcher %zu in set %zu", i, number);
        if (!is_recurring || !recurring_is_marker(&set->v[i]))
            all_empty = all_empty && matches_empty;
    }

    if (all_empty)
        return err_set(err, ERR_INVALID,
                       "matcher set %zu: at least one matcher must not match the empty string",
                       number);
    return true;
}

/* Validates all matchers. The patterns are compiled only after their cost has been checked and
 * their memory has been added to the reservation. */
static bool validate_sets(enum matcher_mode mode, const struct silence_spec *spec,
                          struct memory_reservation *reservation, struct err *err)
{
    size_t matchers = 0, effort = 0;
    for (size_t i = 0; i < spec->sets_count; i++)
        matchers += spec->sets[i].n;
    if (spec->sets_count == 0)
        return err_set(err, ERR_INVALID, "at least one matcher set required");

    /* A record contains its first set twice, so only half of its matchers are available. */
    if (spec->sets_count > SILENCE_SETS_MAX || matchers > SILENCE_MATCHERS_MAX / 2 ||
        spec->annotations.n > SILENCE_ANNOTATIONS_MAX)
        return err_set(err, ERR_INVALID, "too many matchers or annotations");

    if (!silence_check_cost(matchers_cost(spec->sets, spec->sets_count), err))
        return false;

    size_t bytes = 0;
    for (const struct matchers *set = spec->sets; set < spec->sets + spec->sets_count; set++)
        for (size_t i = 0; i < set->n; i++)
            if (set->v[i].op == MATCH_RE || set->v[i].op == MATCH_NRE)
                bytes += regex_compile_bytes(set->v[i].value);
    if (bytes > SMALL_COMPILATION_BYTES && !memory_reserve(reservation, bytes))
        return memory_reject(reservation, "compiling the matchers", err);

    for (size_t i = 0; i < spec->sets_count; i++)
        if (!validate_set(mode, &spec->sets[i], i, &effort, err))
            return false;
    return true;
}

bool silence_spec_compile(struct silence_spec *spec, enum matcher_mode mode,
                          struct memory_policy *memory, struct err *err)
{
    struct memory_reservation reservation = { .policy = memory, .class = MEMORY_WRITES };
    size_t effort = 0;
    bool ok = validate_sets(mode, spec, &reservation, err);
    for (size_t i = 0; ok && i < spec->sets_count; i++)
        ok = silence_compile_set(&spec->sets[i], /*known=*/NULL, &effort, err);
    memory_release(&reservation, 0);
    spec->compiled = ok;
    return ok || err_wrap(err, "invalid silence");
}

void silence_spec_deinit(struct silence_spec *spec)
{
    for (size_t i = 0; i < spec->sets_count; i++)
        for (size_t k = 0; k < spec->sets[i].n; k++)
            matcher_deinit(&spec->sets[i].v[k]);
}

static bool validate_spec(const struct silence_store *store, const struct silence_spec *spec,
                          struct wire_time starts_at, struct err *err)
{
    if (!spec->compiled &&
        !validate_sets(store->options.mode, spec, &(struct memory_reservation){ 0 }, err))
        return false;
    if (wire_time_is_zero(spec->ends_at))
        return err_set(err, ERR_INVALID, "invalid zero end timestamp");
    return wire_time_cmp(spec->ends_at, starts_at) >= 0 ||
           err_set(err, ERR_INVALID, "end time must not be before start time");
}

/* Returns true if the silence can be updated in place rather than replaced. */
static bool can_update(const struct silence *prev, const struct silence_spec *spec,
                       struct wire_time starts_at, struct wire_time now)
{
    if (!silence_sets_eq(prev->sets, prev->sets_count, spec->sets, spec->sets_count))
        return false;

    /* An active silence must keep its start, to the second, and must not end in the past. A pending
     * one must not start in the past. */
    enum silence_state state = silence_state_at(prev, now);
    if (state == SILENCE_ACTIVE)
        return starts_at.s == prev->starts_at.s && wire_time_cmp(spec->ends_at, now) >= 0;
    return state == SILENCE_PENDING && wire_time_cmp(starts_at, now) >= 0;
}

/* Returns the update time for a change to prev (S4). */
static struct wire_time newer_than(struct wire_time now, const struct silence *prev)
{
    struct wire_time t =
        wire_time_cmp(prev->updated_at, now) < 0 ? now : wire_time_add_ns(prev->updated_at, 1);
    ASSERT(wire_time_cmp(t, prev->updated_at) > 0); /* S4 */
    return t;
}

static struct silence_parts parts_of(const struct silence *silence)
{
    return (struct silence_parts){ .id = silence->id,
                                   .sets = silence->sets,
                                   .sets_count = silence->sets_count,
                                   .created_by = silence->created_by,
                                   .comment = silence->comment,
                                   .annotations = silence->annotations,
                                   .base = silence->record };
}

/* Returns true if the ID can appear in a request path. */
static bool is_valid_id(struct str id)
{
    return id.n > 0 && id.n <= 2 * SILENCE_ID_TEXT && !str_eq(id, STR(".")) &&
           !str_eq(id, STR(".."));
}

/* Returns true if the record stays within the limits when it is rewritten for expiry. Rewriting may
 * duplicate the first matcher set and lengthen the times. An oversized result could be neither
 * written nor loaded. */
static bool can_be_expired(const struct silence *silence, struct err *err)
{
    /* Negative seconds have the longest varint. */
    static const struct wire_time longest = { -1, 999999999 };

    /* A matcher takes at least one byte, so a short record cannot reach a limit. */
    if (silence->record.n < SILENCE_MATCHERS_MAX / 2)
        return true;

    struct buf ended = { 0 };
    struct silence_parts parts = parts_of(silence);
    parts.starts_at = longest;
    parts.ends_at = longest;
    parts.updated_at = longest;
    parts.expires_at = longest;
    silence_record_write(&ended, &parts);
    bool ok =
        silence_record_check(silence->record, err) && silence_record_check(buf_view(&ended), err);
    buf_deinit(&ended);
    return ok;
}

/* Returns the time until which a local change to the silence `id` is stored (S6). */
static struct wire_time expiry_of_change(const struct silence_store *store, struct str id,
                                         struct wire_time updated_at, struct wire_time ends_at)
{
    const struct wire_time retained = wire_time_add_ms(ends_at, store->options.retention_ms);
    const struct entry *entry = map_get(&store->by_id, id);
    if (!entry)
        return retained;

    /* The change must outlast every version that it replaces. If the entry is already kept beyond
     * its retention, that is because a still earlier version ends then. */
    struct wire_time needed = entry->value->ends_at;
    if (wire_time_cmp(entry->expires_at, wire_time_add_ms(needed, store->options.retention_ms)) > 0)
        needed = entry->expires_at;

    const struct wire_time limit = wire_time_add_ms(updated_at, TOMBSTONE_MS_MAX);
    if (wire_time_cmp(needed, limit) > 0)
        needed = limit;
    return wire_time_cmp(needed, retained) > 0 ? needed : retained;
}

/* Builds a silence from its parts and sets parts->expires_at. Returns NULL with err set if it is
 * too large. The configured size limit applies only if `limited` is set. */
static struct silence *build_silence(struct silence_store *store, struct silence_parts *parts,
                                     bool limited, struct err *err)
{
    parts->expires_at = expiry_of_change(store, parts->id, parts->updated_at, parts->ends_at);
    struct buf record = { 0 };
    silence_record_write(&record, parts);

    struct silence *silence = NULL;
    struct wire_time expires_at;
    struct err why = { 0 };
    size_t size = silence_record_limited_bytes(buf_view(&record));
    if (limited && store->options.size_bytes_max > 0 &&
        size > (uint64_t)store->options.size_bytes_max)
        err_set(err, ERR_LIMIT, "silence exceeded maximum size: %zu bytes (limit: %lld bytes)",
                size, (long long)store->options.size_bytes_max);
    else if (silence_record_check(buf_view(&record), err))
        silence = silence_from_record(buf_view(&record), &store->scratch, &expires_at, &why);
    if (silence)
        silence_compile(silence, parts->sets, &why);
    buf_deinit(&record);
    return silence;
}

/* Appends a planned change and takes over the reference to silence. */
static void plan_change(struct silence_store *store, struct silence_changes *changes, int kind,
                        const struct silence *silence)
{
    ASSERT(changes->n < ARRAY_LEN(changes->v));

    /* Only a replacement has two changes. */
    ASSERT(changes->n == 0 ||
           (changes->v[0].kind == SILENCE_EXPIRED_NOW && kind == SILENCE_CREATED));
    changes->v[changes->n].kind = kind;
    changes->v[changes->n].expires_at =
        expiry_of_change(store, silence->id, silence->updated_at, silence->ends_at);
    changes->v[changes->n++].silence = silence;
}

/* Returns sorted annotations in which one is added or replaced. */
static struct labels with_annotation(struct arena *arena, struct labels old, struct label added)
{
    struct label *all = arena_alloc_array(arena, old.n + 1, sizeof *all);
    size_t count = 0;
    for (size_t i = 0; i < old.n && str_cmp(old.v[i].name, added.name) < 0; i++)
        all[count++] = old.v[i];
    all[count++] = added;
    for (size_t i = 0; i < old.n; i++)
        if (str_cmp(old.v[i].name, added.name) > 0)
            all[count++] = old.v[i];
    return (struct labels){ all, count };
}

static struct label planned_times(struct arena *arena, const struct silence *silence)
{
    struct buf times = { 0 };
    rfc3339_write_ms(&times, silence->starts_at);
    buf_byte(&times, '/');
    rfc3339_write_ms(&times, silence->ends_at);
    return (struct label){ SILENCE_PLANNED_ANNOTATION, arena_str_take(arena, &times) };
}

/* Returns the version of a silence that ends now. `successor` is the ID of the silence that
 * replaces it, or empty. The caller owns the reference. */
static struct silence *build_expired(struct silence_store *store, const struct silence *prev,
                                     struct str successor, struct wire_time now)
{
    /* The decoded parts of an uncompiled silence do not represent its record. */
    ASSERT(!prev->uncompiled);
    struct silence_parts parts = parts_of(prev);
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const bool is_pending = silence_state_at(prev, now) == SILENCE_PENDING;
    parts.starts_at = is_pending ? now : prev->starts_at;

    /* A huge silence gets no further annotations, because it could then exceed a limit. */
    const bool has_room = prev->record.n < SILENCE_RECORD_BYTES_MAX / 8 &&
                          prev->annotations.n + 2 <= SILENCE_ANNOTATIONS_MAX;
    if (has_room && (is_pending || (prev->sets_count > 0 && recurring_interval(prev->sets).n > 0)))
        parts.annotations = with_annotation(&arena, parts.annotations, planned_times(&arena, prev));
    if (has_room && successor.n)
        parts.annotations = with_annotation(
            &arena, parts.annotations, (struct label){ SILENCE_REPLACED_ANNOTATION, successor });

    parts.ends_at = now;
    parts.updated_at = newer_than(now, prev);
    struct err err;
    struct silence *silence = build_silence(store, &parts, /*limited=*/false, &err);
    ASSERT(silence); /* can_be_expired() has guaranteed success. */
    arena_deinit(&arena);
    return silence;
}

/* Returns the length of the texts that an update can change. */
static size_t free_text_bytes(const struct silence *silence)
{
    size_t bytes = silence->comment.n + silence->created_by.n;
    for (size_t i = 0; i < silence->annotations.n; i++)
        bytes += sizeof(struct label) + silence->annotations.v[i].name.n +
                 silence->annotations.v[i].value.n;
    return bytes;
}

/* Returns whether there is enough memory to store a silence from a client. The memory policy treats
 * all silences of one author as one consumer, so the author who uses the most memory is rejected
 * first. */
static bool fits(const struct silence_store *store, const struct silence_spec *spec,
                 const struct silence *silence)
{
    /* An acknowledgement needs the room for its alerts, so only its comment can make it large. */
    const bool is_small =
        (spec->uses_reserve ? silence->comment.n : silence->bytes) <= SMALL_SILENCE_BYTES;
    enum memory_class class = MEMORY_QUERIES;
    if (is_small)
        class = spec->uses_reserve ? MEMORY_ALERTS : MEMORY_SMALL;

    /* Try the guaranteed share first, so that users can still silence an alert flood that has used
     * up the free memory. */
    const size_t own_bytes = author_bytes(store, silence);
    const struct memory_usage guaranteed = {
        .limit_bytes = memory_limit_bytes(store->options.memory) / GUARANTEED_DIVISOR,
        .used_bytes = silence->bytes <= SMALL_SILENCE_BYTES ? store->small_bytes : store->bytes,
    };
    if ((is_small || silence->record.n <= SMALL_SILENCE_BYTES) &&
        memory_decide(class, min_u64(own_bytes, guaranteed.used_bytes), silence->bytes,
                      guaranteed) == MEMORY_GRANT)
        return true;
    return memory_check(store->options.memory, class, own_bytes,
                        silence->bytes + headroom_bytes(store)) == MEMORY_GRANT;
}

/* Ensures that there is memory for a silence from a client, and strips expired silences (S7) if
 * necessary. If the expired silences together are smaller than the new one, it fails with ERR_LIMIT
 * and strips none. */
static bool make_room(struct silence_store *store, struct wire_time now,
                      const struct silence_spec *spec, const struct silence *silence,
                      struct err *err)
{
    if (!store->options.memory || fits(store, spec, silence))
        return true;

    (void)silence_store_advance(store, now);
    if (size_from_i64(store->tally.bytes[SILENCE_EXPIRED]) < silence->bytes) {
        memory_count_rejection(store->options.memory, MEMORY_WRITES);
        return err_set(err, ERR_LIMIT,
                       "no memory for a silence of %zu bytes: the silences use %zu bytes, and "
                       "those of this author %zu; expire some or raise TOCSIN_MEMORY_LIMIT",
                       silence->bytes, store->bytes, author_bytes(store, silence));
    }

    /* Free up to twice the required size, because each stripped silence leaves a tombstone. */
    const size_t bytes_before = store->bytes;
    while (bytes_before - store->bytes < 2 * silence->bytes && strip_oldest(store, now))
        continue;
    return true;
}

/* Checks that the total cost of matching stays within its limits if `silence` is stored. prev is
 * the silence that it replaces, or NULL. */
static bool check_total_cost(struct silence_store *store, struct wire_time now,
                             const struct silence *silence, const struct silence *prev,
                             struct err *err)
{
    if (silence->match_steps <= SILENCE_COMPLEX_STEPS)
        return true;

    (void)silence_store_advance(store, now);
    uint64_t steps = silence->match_steps;
    uint64_t own_steps = steps;
    steps += (uint64_t)store->tally.complex_steps;
    own_steps +=
        (uint64_t)silence_sum_get(&store->tally.complex_steps_by_author, silence->created_by);
    if (prev && prev->match_steps > SILENCE_COMPLEX_STEPS) {
        steps -= min_u64(prev->match_steps, steps);
        if (str_eq(prev->created_by, silence->created_by))
            own_steps -= min_u64(prev->match_steps, own_steps);
    }
    steps += own_steps / 4;
    return steps <= SILENCE_COMPLEX_STEPS_TOTAL ||
           err_set(err, ERR_LIMIT,
                   "the regular expressions of all silences are too costly: %llu steps (limit: "
                   "%d); expire a silence with complex ones",
                   (unsigned long long)steps, SILENCE_COMPLEX_STEPS_TOTAL);
}

static void uuid_v4(struct rng *rng, char out[SILENCE_ID_TEXT])
{
    uint8_t random[16];
    char text[UUID_TEXT_BYTES + 1];
    rng_bytes(rng, random, sizeof random);
    uuid_v4_text(random, text);
    memcpy(out, text, SILENCE_ID_TEXT);
}

static const struct silence *lookup(const void *store, struct str id)
{
    return silence_store_get(store, id);
}

/* Returns true if both sets mark an acknowledgement, an override or a recurring silence. */
static bool have_same_markers(const struct matchers *a, const struct matchers *b)
{
    struct rotation_override override;
    return (ack_is_marker_set(a) && ack_is_marker_set(b)) ||
           (override_decode_matchers(a, &override) && override_decode_matchers(b, &override)) ||
           (recurring_interval(a).n > 0 && recurring_interval(b).n > 0);
}

bool silence_store_set(struct silence_store *store, struct wire_time now,
                       const struct silence_spec *spec, struct rng *rng,
                       char id_out[SILENCE_ID_TEXT], struct silence_changes *changes,
                       struct err *err)
{
    *changes = (struct silence_changes){ 0 };
    struct silence_parts parts = {
        .id = spec->id,
        .sets = spec->sets,
        .sets_count = spec->sets_count,
        .starts_at = wire_time_is_zero(spec->starts_at) ? now : spec->starts_at,
        .ends_at = spec->ends_at,
        .updated_at = now,
        .created_by = spec->created_by,
        .comment = spec->comment,
        .annotations = spec->annotations,
    };

    if (!validate_spec(store, spec, parts.starts_at, err))
        return err_wrap(err, "invalid silence");
    const struct silence *prev = spec->id.n ? silence_store_get(store, spec->id) : NULL;
    if (spec->id.n && !prev)
        return err_set(err, ERR_NOT_FOUND, "silence not found");

    /* The result of an earlier attempt takes the place of the silence that the request names. */
    char unused_id[SILENCE_ID_TEXT];
    const struct silence *earlier = silence_find_attempt(spec->new_id, lookup, store, unused_id);
    if (earlier) {
        if (!silence_check_attempt(earlier, spec->created_by, now, err))
            return false;
        const enum silence_state state = silence_state_at(earlier, now);
        if (state == SILENCE_ACTIVE && wire_time_cmp(parts.starts_at, now) <= 0)
            parts.starts_at = earlier->starts_at;
        prev = earlier;
        parts.id = earlier->id;
    } else if (prev && spec->seen_updated_at && !silence_check_unchanged(prev, spec, now, err)) {
        return false;
    }

    /* An expired silence needs no change, and may be stripped below. */
    if (prev && silence_state_at(prev, now) == SILENCE_EXPIRED)
        prev = NULL;

    /* Clients such as karma do not know annotations, which hold the data of an acknowledgement. */
    if (prev && spec->annotations.n == 0 && prev->sets_count == 1 && spec->sets_count == 1 &&
        have_same_markers(prev->sets, spec->sets))
        parts.annotations = prev->annotations;

    bool in_place = prev && can_update(prev, spec, parts.starts_at, now);
    if (in_place) {
        parts.updated_at = newer_than(now, prev);
        ASSERT(is_valid_id(prev->id));
        memcpy(id_out, prev->id.p, min_size(prev->id.n, SILENCE_ID_TEXT));
    } else {
        size_t count = silence_store_count(store);
        if (page_is_marker_set(spec->sets) &&
            !page_list_admit(&store->pages, spec->created_by, now, err))
            return false;
        if (!spec->uses_reserve && store->options.silences_max > 0 &&
            count + 1 > (uint64_t)store->options.silences_max)
            return err_set(err, ERR_LIMIT, "exceeded maximum number of silences: %zu (limit: %lld)",
                           count, (long long)store->options.silences_max);
        if (spec->new_id.n == SILENCE_ID_TEXT)
            memcpy(id_out, unused_id, SILENCE_ID_TEXT);
        else
            uuid_v4(rng, id_out);
        parts.id = str_of(id_out, SILENCE_ID_TEXT);
        if (wire_time_cmp(parts.starts_at, now) < 0)
            parts.starts_at = now;
    }

    struct silence *silence = build_silence(store, &parts, /*limited=*/true, err);
    if (!silence)
        return false;
    const bool grows = !in_place || free_text_bytes(silence) > free_text_bytes(prev);
    if (!can_be_expired(silence, err) ||
        (!in_place && !check_total_cost(store, now, silence, prev, err)) ||
        (grows && !make_room(store, now, spec, silence, err))) {
        silence_release(silence);
        return false;
    }

    if (!in_place && prev)
        plan_change(store, changes, SILENCE_EXPIRED_NOW,
                    build_expired(store, prev, silence->id, now));
    plan_change(store, changes, in_place ? SILENCE_UPDATED : SILENCE_CREATED, silence);
    return true;
}

bool silence_store_expire(struct silence_store *store, struct wire_time now, struct str id,
                          struct silence_changes *changes, struct err *err)
{
    *changes = (struct silence_changes){ 0 };
    const struct silence *prev = silence_store_get(store, id);
    if (!prev)
        return err_set(err, ERR_NOT_FOUND, "silence not found");
    if (silence_state_at(prev, now) != SILENCE_EXPIRED)
        plan_change(store, changes, SILENCE_EXPIRED_NOW,
                    build_expired(store, prev, /*successor=*/STR_EMPTY, now));
    return true;
}

void silence_store_apply(struct silence_store *store, struct silence_changes *changes)
{
    for (size_t i = 0; i < changes->n; i++) {
        const struct silence_change *change = &changes->v[i];
        if (supersedes(map_get(&store->by_id, change->silence->id), change->silence))
            store_value(store, silence_retain(change->silence), change->expires_at);
    }
}

void silence_store_clock_set_back(struct silence_store *store, struct wire_time now)
{
    store->version++;

    /* An entry that is still indexed is matched again too, because the alerts that were first
     * queried while it appeared expired have not cached it. */
    for (size_t i = 0; i < store->entries_count; i++) {
        struct entry *entry = store->entries[i];
        if (!entry || silence_state_at(entry->value, now) == SILENCE_EXPIRED)
            continue;
        silence_index_add(&store->index, entry);
        enqueue_for_matching(store, entry);
    }
}

bool silence_store_gc(struct silence_store *store, struct wire_time now, size_t *cursor,
                      size_t count_max)
{
    strip_excess(store, now, STRIP_SLICE_BYTES);
    for (size_t seen = 0; *cursor < store->entries_count && seen < count_max; seen++) {
        struct entry *entry = store->entries[(*cursor)++];
        if (!entry)
            continue;
        seen += entry->value->bytes / SMALL_SILENCE_BYTES;
        if (wire_time_cmp(entry->expires_at, now) <= 0) {
            entry_remove(store, entry);
            store->version++;
            continue;
        }

        const struct wire_time retained =
            wire_time_add_ms(entry->value->ends_at, store->options.retention_ms);
        const bool tombstone = entry->value->stripped || wire_time_cmp(retained, now) <= 0;
        if (tombstone != entry->tombstone) {
            withdraw_entry(store, entry);
            set_tombstone(store, entry, tombstone);
            publish_entry(store, entry);
        }
        if (silence_state_at(entry->value, now) == SILENCE_EXPIRED)
            silence_index_remove(&store->index, entry);
    }
    return *cursor < store->entries_count;
}

/* ---- Replication and files ---- */

static bool check_records(struct str bytes, struct err *err)
{
    struct str record;
    while (uvarint_take_str(&bytes, &record))
        if (!silence_record_check(record, err))
            return false;
    return bytes.n == 0 || err_set(err, ERR_CORRUPT, "silences: truncated message");
}

/* Returns the cost of merging a silence, in units of an ordinary silence. */
static size_t merge_cost(const struct silence *silence)
{
    enum { RECORD_BYTES_PER_EFFORT = 4, ORDINARY_EFFORT = 128 };
    size_t effort = silence->record.n / RECORD_BYTES_PER_EFFORT +
                    (silence->uncompiled || silence->too_costly ? REGEX_EFFORT_MAX : 0);
    for (size_t i = 0; i < silence->sets_count; i++)
        for (size_t k = 0; k < silence->sets[i].n; k++)
            effort += regex_effort(silence->sets[i].v[k].re);
    return 1 + effort / ORDINARY_EFFORT;
}

/* Returns whether to store a record from a peer or a file, given the entry for its ID or NULL. */
static bool accepts_record(const struct silence_store *store, struct wire_time now,
                           const struct entry *known, const struct silence *silence)
{
    const bool is_expired = silence_state_at(silence, now) == SILENCE_EXPIRED;

    /* Otherwise replicas would relay the tombstones that they have dropped to each other for
     * ever. */
    if (!known)
        return !is_expired || !tombstones_are_full(store);

    /* A replica whose clock was ahead may have stripped a silence that is still in effect. */
    if (known->value->stripped != silence->stripped &&
        wire_time_cmp(known->value->updated_at, silence->updated_at) == 0)
        return known->value->stripped && !is_expired;
    return supersedes(known, silence);
}

/* Merges one record, adds its merge_cost() to *cost and returns its entry, or NULL if it was
 * ignored. Records past their retention are accepted only when loading from the disk. */
static struct entry *merge_record(struct silence_store *store, struct str record, bool loading,
                                  struct wire_time now, size_t *cost, struct err *why)
{
    struct err err;
    struct wire_time expires_at;
    if (!silence_record_check(record, &err))
        return NULL;

    struct silence *silence = silence_from_record(record, &store->scratch, &expires_at, why);
    bool rejected = !loading && (wire_time_cmp(expires_at, now) < 0 ||
                                 silence->updated_at.s >= PB_TIME_UPDATED_MAX);
    const struct entry *known = map_get(&store->by_id, silence->id);
    if (rejected || !is_valid_id(silence->id) || !accepts_record(store, now, known, silence) ||
        !can_be_expired(silence, &err)) {
        *cost += merge_cost(silence);
        silence_release(silence);
        return NULL;
    }

    const bool same_matchers =
        known && silence_sets_eq(known->value->sets, known->value->sets_count, silence->sets,
                                 silence->sets_count);
    silence_compile(silence, same_matchers ? known->value->sets : NULL, why);
    *cost += merge_cost(silence);
    if (silence->too_costly && silence_state_at(silence, now) != SILENCE_EXPIRED)
        log_warn("Silence is too costly to evaluate and mutes no alerts",
                 LOG_STR("component", STR("silences")), LOG_STR("id", silence->id), LOG_ERR(why));
    strip_excess(store, now, 2 * silence->bytes);
    return store_value(store, silence, expires_at);
}

/* Implements the merge operation of struct replicated_state. A costly record counts as several
 * towards records_max. Returns the number of bytes consumed. */
static size_t merge(void *state, struct wire_time now, struct str bytes, size_t records_max,
                    replica_changed *changed, void *arg)
{
    struct silence_store *store = state;
    struct str rest = bytes, record;
    struct buf framed = { 0 };
    for (size_t cost = 0; cost < records_max;) {
        if (!uvarint_take_str(&rest, &record)) {
            rest = STR_EMPTY;
            break;
        }

        struct err why = { 0 };
        const struct entry *entry =
            merge_record(store, record, /*loading=*/false, now, &cost, &why);
        if (!entry)
            continue;
        if (entry->value->uncompiled)
            counter_add(&store->stats.compile_errors_index, 1);
        if (entry->value->unsendable)
            continue;

        buf_reset(&framed);
        silence_record_append(&framed, entry->value);

        /* The caller gets every change for the journal. The metric counts only the records that are
         * small enough to be relayed to peers. */
        if (framed.n <= GOSSIP_BYTES_MAX)
            counter_add(&store->stats.propagated, 1);
        if (changed)
            changed(arg, buf_view(&framed));
    }
    buf_deinit(&framed);
    return bytes.n - rest.n;
}

static bool encode(const void *state, uint64_t *cursor, size_t bytes_max, struct buf *out)
{
    const struct silence_store *store = state;
    size_t begin = out->n;
    while (*cursor < store->entries_count && out->n - begin < bytes_max) {
        const struct entry *entry = store->entries[(*cursor)++];
        if (entry && !entry->value->unsendable)
            silence_record_append(out, entry->value);
    }
    return *cursor < store->entries_count;
}

struct replicated_state silence_store_replica(struct silence_store *store)
{
    return (struct replicated_state){
        .key = STR("sil"), .state = store, .check = check_records, .merge = merge, .encode = encode
    };
}

void silence_store_mark_unverified(struct silence_store *store)
{
    for (size_t i = 0; i < store->entries_count; i++)
        if (store->entries[i])
            store->entries[i]->unverified = true;
}

bool silence_store_load(struct silence_store *store, struct str bytes,
                        void (*bad)(void *arg, struct str id, const struct err *why), void *arg,
                        struct err *err)
{
    if (!check_records(bytes, err))
        return false;

    struct str record;
    while (uvarint_take_str(&bytes, &record)) {
        struct err why = { 0 };
        size_t cost = 0;
        const struct entry *entry =
            merge_record(store, record, /*loading=*/true, WIRE_TIME_ZERO, &cost, &why);
        if (!entry || !entry->value->uncompiled)
            continue;
        counter_add(&store->stats.compile_errors_load, 1);
        if (bad)
            bad(arg, entry->value->id, &why);
    }
    ASSERT(bytes.n == 0); /* check_records() has verified the framing. */
    return true;
}

/* ---- Queries ---- */

const struct silence *silence_store_get(const struct silence_store *store, struct str id)
{
    const struct entry *entry = map_get(&store->by_id, id);
    return silence_entry_is_visible(entry) ? entry->value : NULL;
}

const struct override_list *silence_store_overrides(const struct silence_store *store)
{
    return &store->overrides;
}

const struct page_list *silence_store_pages(const struct silence_store *store)
{
    return &store->pages;
}

size_t silence_store_count(const struct silence_store *store)
{
    return store->by_id.count - store->tombstones_count;
}

uint64_t silence_store_version(const struct silence_store *store)
{
    return store->version;
}

bool silence_store_match_set(struct silence_store *store, const struct silence *silence, size_t set,
                             struct labels labels)
{
    if (!silence_has_equalities(silence, set, labels, &store->steps))
        return false;

    uint64_t steps = 0;
    const bool matches =
        matchers_match_counted(silence_selector(silence, set), labels, silence->sets_count, &steps);

    /* `steps` assumes that every regex instruction runs for every byte, which is far too high for a
     * pattern such as a|b|c with many alternatives. Cap it at the silence's cost for a value of
     * REGEX_COST_VALUE_BYTES, scaled to the longest label. */
    if (steps > silence->match_steps + MATCHER_STEPS_PER_ALERT) {
        size_t longest = 0;
        for (size_t i = 0; i < labels.n; i++)
            longest = max_size(longest, labels.v[i].value.n);
        const uint64_t bound =
            (silence->match_steps + silence->sets[set].n * REGEX_COST_VALUE_BYTES) *
            (1 + longest / REGEX_COST_VALUE_BYTES);
        steps = min_u64(steps, bound);
    }
    store->steps += steps;
    return matches && !page_is_alert(labels);
}

struct match_walk {
    struct labels labels;
    uint64_t steps_end;
    bool stopped;
    struct silence_store *store;
    struct wire_time now;
    void (*visit)(void *arg, struct entry *e);
    void *arg;

    /* An expired entry that the query found. Removing one per query is enough. */
    struct entry *stale;
};

static bool match_visit(void *arg, struct entry *entry, size_t set)
{
    struct match_walk *walk = arg;
    ASSERT(!entry->dead); /* S1 */
    walk->stopped = walk->store->steps >= walk->steps_end;
    if (walk->stopped)
        return false;
    walk->store->steps += LOOKUP_STEPS;

    /* Skip an entry of which another matcher set has already matched in this query. */
    if (entry->seen == walk->store->queries)
        return true;
    if (silence_state_at(entry->value, walk->now) == SILENCE_EXPIRED) {
        walk->stale = entry;
    } else if (silence_store_match_set(walk->store, entry->value, set, walk->labels)) {
        entry->seen = walk->store->queries;
        walk->visit(walk->arg, entry);
    }
    return true;
}

bool silence_store_visit(struct silence_store *store, uint64_t steps_end, size_t *position,
                         struct wire_time now, struct labels labels,
                         void (*visit)(void *arg, struct entry *entry), void *arg)
{
    struct match_walk walk = { .labels = labels,
                               .steps_end = steps_end,
                               .store = store,
                               .now = now,
                               .visit = visit,
                               .arg = arg };
    struct stopwatch watch = stopwatch_start();
    store->queries++;
    const size_t start = *position;
    *position = silence_index_visit(&store->index, labels, start, match_visit, &walk);
    if (walk.stale)
        silence_index_remove(&store->index, walk.stale);

    counter_add(&store->stats.scanned, *position - start);
    if (start > 0)
        return !walk.stopped;

    counter_add(&store->stats.queries, 1);
    counter_add(&store->stats.skipped,
                store->by_id.count > *position ? store->by_id.count - *position : 0);
    histogram_observe(&store->stats.query_duration, stopwatch_seconds(watch));
    return !walk.stopped;
}
