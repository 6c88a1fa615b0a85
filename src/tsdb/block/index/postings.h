/* Postings, which are ascending lists of 32-bit series references, and iterators that combine them.
 *
 * Intersections and differences are evaluated lazily. The lists of a block are read in place from
 * the mapped index, and those of the head are run-length encoded. A union is materialized as an
 * array or a bitmap.
 *
 * An iterator tree is allocated in an arena, borrows the underlying lists and belongs to one
 * thread. Iterators take no locks, so the caller must hold the head's lock while it reads the
 * head's lists. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_POSTINGS_H
#define TOCSIN_TSDB_BLOCK_INDEX_POSTINGS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/lock.h"
#include "model/matcher.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum postings_kind {
    POSTINGS_EMPTY,
    POSTINGS_BE,   /* A mapped big-endian list. */
    POSTINGS_LIST, /* An array. */
    POSTINGS_RUNS, /* An array with runs; see postings_runs(). It uses u.list. */
    POSTINGS_BITS, /* A bitmap. */
    POSTINGS_AND,
    POSTINGS_WITHOUT, /* The first operand minus the second. */
};
struct postings {
    enum postings_kind kind;
    bool started;

    /* The current reference, after postings_next() or postings_seek() returned true. */
    uint32_t at;
    size_t estimate; /* An upper bound for the number of remaining references. */
    union {
        struct {
            const uint8_t *p;
            size_t i, n;
        } be;
        struct {
            const uint32_t *v;
            size_t i, n;
        } list;
        struct {
            const uint64_t *words;
            uint32_t base; /* The reference that bit 0 represents. */
            size_t i, n;   /* The index of the current word, and the number of words. */
            uint64_t rest; /* The bits of word i that have not been consumed. */
        } bits;
        struct {
            struct postings **v;
            size_t n;
        } many;
    } u;
};

struct postings *postings_empty(struct arena *arena);

/* Return an iterator over n borrowed references, which are big-endian or in host order. */
struct postings *postings_be(struct arena *arena, const uint8_t *p, size_t n);
struct postings *postings_list(struct arena *arena, const uint32_t *v, size_t n);

/* Returns an iterator over n references that are encoded in `words_count` borrowed words. The words
 * ascend, except that a run of consecutive references is stored as its last reference followed by
 * its first. For example, the words 2, 9, 5, 12 stand for 2, 5, 6, 7, 8, 9 and 12. */
struct postings *postings_runs(struct arena *arena, const uint32_t *words, size_t words_count,
                               size_t n);

/* Returns the highest reference of the run or the single reference to which words[i] belongs. */
static inline uint32_t postings_run_last(const uint32_t *words, size_t i)
{
    return i > 0 && words[i - 1] > words[i] ? words[i - 1] : words[i];
}

/* Returns the intersection of n > 0 iterators. It reorders the array v and keeps using it. */
struct postings *postings_and(struct arena *arena, struct postings **v, size_t n);

/* Returns the union of n plain lists that have not been advanced, and overwrites the array v.
 * Returns NULL with ERR_LIMIT if the arena is full. */
MUST_CHECK struct postings *postings_union(struct arena *arena, struct postings **v, size_t n,
                                           struct err *err);

/* Returns the references in `from` that are not in `drop`. */
struct postings *postings_without(struct arena *arena, struct postings *from,
                                  struct postings *drop);

/* Advances to the next reference. Returns false at the end. */
bool postings_next(struct postings *p);

/* Advances to the first reference that is at least v, and never moves back. Returns false if there
 * is none. */
bool postings_seek(struct postings *p, uint32_t v);

/* ---- Sources of postings: the index of a block, or the head ---- */

struct value_list { /* The postings lists that are collected for a union. */
    struct arena *arena;
    struct postings **v;
    size_t n, capacity;
};

/* Returns true if the postings of this label value should be included. */
typedef bool value_wanted(const void *arg, struct str value);

struct postings_source {
    const struct postings_source_ops *ops;

    /* Protects the lists of a source that changes, or is NULL. The operations are called with it
     * held for reading. `values` releases it while `wanted` runs, which invalidates earlier
     * results. */
    struct rwlock *lock;
};

/* Acquire and release the source's lock for reading, if it has one. */
void postings_source_lock(struct postings_source *source);
void postings_source_unlock(struct postings_source *source);

struct postings_source_ops {
    /* Returns the postings of one label pair, which are empty if it does not exist, or NULL on
     * failure. */
    struct postings *(*equal)(struct postings_source *s, struct arena *a, struct str name,
                              struct str value, struct err *err);

    /* Returns the postings of all series, or NULL on failure. */
    struct postings *(*all)(struct postings_source *s, struct arena *a, struct err *err);

    /* Adds to `out` the postings of each value of the label that starts with `prefix` and that
     * `wanted` accepts. A NULL `wanted` accepts all values. */
    bool (*values)(struct postings_source *s, struct str name, struct str prefix,
                   value_wanted *wanted, const void *arg, struct value_list *out, struct err *err);
};

/* Adds p unless it is empty. Returns false if p is NULL, leaving `err` unchanged, or with ERR_LIMIT
 * if the arena is full. */
MUST_CHECK bool value_list_add(struct value_list *list, struct postings *p, struct err *err);

/* Returns the series that satisfy all matchers, or NULL on failure. A missing label counts as the
 * empty value. The call can be interrupted (resource/query_context.h).
 *
 * The caller must not hold the source's lock, and does not need it for the result. The result is
 * unspecified for series that are added during the call. */
MUST_CHECK struct postings *postings_for_matchers(struct postings_source *source,
                                                  struct arena *arena,
                                                  const struct matchers *matchers, struct err *err);

#endif
