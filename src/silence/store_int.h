/* The internals of the silence store, its index and the silencer. Everything must be used on the
 * alert thread. */
#ifndef TOCSIN_SILENCE_STORE_INT_H
#define TOCSIN_SILENCE_STORE_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "model/matcher_effort.h"
#include "silence/override.h"
#include "silence/page.h"
#include "silence/record_int.h"
#include "silence/silence.h"

/* The position of an entry in one list of the index. */
struct index_position {
    struct index_list *list;
    size_t at;
};

/* The store's entry for one silence ID. It lives while the store or an alert's cache refers to it.
 * Its matchers never change, so a record with different matchers gets a new entry. */
struct entry {
    const struct silence *value;
    struct wire_time expires_at;
    uint32_t refs;   /* Not atomic, because only the alert thread has references. */
    bool dead;       /* It has been removed from the store. */
    bool tombstone;  /* It is stripped or past its retention, and kept only for replication. */
    bool unverified; /* See silence_store_mark_unverified(). */
    struct index_position *positions; /* The positions of all references to it in the index. */
    size_t positions_count;           /* 0 if it is not indexed. */
    bool queued;                      /* It is waiting to be matched against the alerts. */
    size_t at;                        /* Its position in the store's array. */
    uint64_t seen;                    /* The number of the last query that visited it. */
    struct heap_entry by_end;         /* Its position in one of the store's two heaps. */

    /* While it is visible, the state in which it is counted, and the bounds of that (tally.c). */
    enum silence_state tallied_state;
    struct heap_entry state_beginning, state_end;

    /* For a recurring silence, whether its interval contains the Unix time interval_checked_s,
     * according to the intervals of this version. */
    bool is_in_interval;
    uint64_t intervals_version;
    int64_t interval_checked_s;
};

/* Returns whether queries see the entry, which may be NULL. */
static inline bool silence_entry_is_visible(const struct entry *entry)
{
    return entry && !entry->tombstone && !entry->value->uncompiled;
}

/* A reference from the index to one matcher set of an entry. */
struct index_ref {
    struct entry *entry;
    size_t set;
    size_t position; /* The index of the entry's position record that points back here. */
    uint64_t filter; /* A Bloom filter of the equalities of the set (X5 in index.c). */
};

/* The parts of a value by which a regular expression can be filed. */
enum affix_kind { AFFIX_PREFIX, AFFIX_SUFFIX, AFFIX_CASELESS_PREFIX, AFFIX_KINDS };

struct index_list {
    uint64_t key;
    enum affix_kind kind;
    size_t affix_bytes; /* The length of the key's text if it is used as an affix, or 0. */
    struct index_ref *v;
    size_t n, capacity;
};
struct index {
    struct map64 lists;
    struct index_list unkeyed; /* The sets in which no matcher has index keys. */
    struct index_affixes {
        size_t lists[MATCHER_PREFIX_BYTES_MAX + 1]; /* The number of lists by affix_bytes. */
        uint64_t lengths;                           /* Bit n is set if lists[n] is not 0. */
    } affixes[AFFIX_KINDS];
    uint32_t version; /* Changes whenever a list does. */
};

/* Frees the index, from which all entries must have been removed. */
void silence_index_deinit(struct index *index);
/* Add and remove an entry. A repeated call has no effect, and an inert entry is never added. */
void silence_index_add(struct index *index, struct entry *entry);
void silence_index_remove(struct index *index, struct entry *entry);

/* Calls visit for each matcher set that can match the labels, so an entry may be visited more than
 * once, until visit returns false. It skips the first `start` sets. Returns the number of sets that
 * it has passed, which is the `start` for resuming with the same version of the index. */
size_t silence_index_visit(const struct index *index, struct labels labels, size_t start,
                           bool (*visit)(void *arg, struct entry *entry, size_t set), void *arg);

/* The totals over the visible entries. Only `counts` and `bytes` include expired silences. */
struct silence_tally {
    struct wire_time now; /* The time of the last silence_store_advance(). */
    struct heap beginnings, ends;
    int64_t counts[SILENCE_EXPIRED + 1], bytes[SILENCE_EXPIRED + 1];
    int64_t recurring[SILENCE_EXPIRED], too_costly;
    int64_t complex_steps; /* The match_steps of those above SILENCE_COMPLEX_STEPS. */
    struct int_map64 complex_steps_by_author, recurring_by_interval; /* See silence_sum_get(). */
    uint64_t unexpired_hash;
    silence_changed_fn *changed; /* May be NULL. */
    void *changed_arg;
};

/* Add and remove a visible entry, whose value must not change in between. */
void silence_tally_add(struct silence_tally *tally, struct entry *entry);
void silence_tally_remove(struct silence_tally *tally, struct entry *entry);
void silence_tally_deinit(struct silence_tally *tally);

/* Read and change an integer in a map that has one for each name. A missing one is 0. */
int64_t silence_sum_get(const struct int_map64 *sums, struct str name);
void silence_sum_add(struct int_map64 *sums, struct str name, int64_t amount);

/* Retains a silence at a position of the store's own view, or clears that if silence is NULL. */
void silence_view_set(struct silence_view *view, size_t at, const struct silence *silence);
void silence_view_deinit(struct silence_view *view);

struct silence_store {
    struct silence_options options;
    struct map by_id;            /* Maps IDs to struct entry. */
    const struct map *intervals; /* See silence_store_set_intervals(). */
    uint64_t intervals_version;

    /* An entry never moves, so encoding in slices misses none. */
    struct entry **entries;
    size_t entries_count, entries_capacity;
    size_t *free_positions; /* The unused positions of `entries`. */
    size_t free_count, free_capacity;
    struct index index;
    struct ack_index *acks;
    struct page_list pages;
    struct override_list overrides;
    uint64_t version, queries;
    uint64_t steps;     /* See silencer_steps(). */
    size_t bytes;       /* The memory of the silences that are not stripped. */
    size_t small_bytes; /* The part of `bytes` in silences of up to SMALL_SILENCE_BYTES. */
    size_t stripped_bytes;
    size_t record_bytes;           /* The size of a snapshot. */
    struct int_map64 author_bytes; /* The shares of `bytes`. See silence_sum_get(). */

    /* The entries by their ends, as Unix time in milliseconds. */
    struct heap complete_by_end, stripped_by_end;
    size_t tombstones_count;
    bool has_silencer;

    /* A FIFO queue of retained entries that must be matched against the alerts. */
    struct entry **unmatched;
    size_t unmatched_first, unmatched_count, unmatched_capacity;

    struct silence_view stored, visible; /* The values of all entries, and of the visible ones. */
    struct silence_tally tally;
    struct buf scratch;
    struct silence_stats stats;
};
/* Drops a reference. The entry must be dead before the last one is dropped. */
void silence_entry_release(struct entry *entry);

/* Like silence_state_at(), but a recurring silence is pending outside its time interval. */
enum silence_state silence_entry_state(const struct silence_store *store, struct entry *entry,
                                       struct wire_time now);

/* Returns the first time after `at` at which that state can change, or INT64_MAX. */
wall_ms silence_entry_next_change(const struct silence_store *store, const struct entry *entry,
                                  struct wire_time at);

/* Returns whether one matcher set of a silence matches, and adds the cost to store->steps. */
bool silence_store_match_set(struct silence_store *store, const struct silence *silence, size_t set,
                             struct labels labels);

/* Calls visit once for each unexpired entry that matches the labels. It also removes one expired
 * entry from the index if it finds any. Returns false if it had to stop because store->steps
 * reached steps_end. *position is 0 at first. A further call resumes there, which is valid only
 * while the index has the version that it had before the first call. */
MUST_CHECK bool silence_store_visit(struct silence_store *store, uint64_t steps_end,
                                    size_t *position, struct wire_time now, struct labels labels,
                                    void (*visit)(void *arg, struct entry *entry), void *arg);

/* Returns the oldest queued entry, or NULL. silence_store_pop_unmatched() dequeues it. */
struct entry *silence_store_peek_unmatched(const struct silence_store *store);
void silence_store_pop_unmatched(struct silence_store *store);

#endif
