/* What a target's last page was, line by line, in the page's own order: so the next page, which is nearly always the same
 * lines with other numbers, is read by comparing each line with the one that followed last time. Only a line that is not the
 * expected one is looked for (by hash), and only a line that is nowhere is new: decoded, relabeled, found in the store.
 *
 * Of a line its length and a 64-bit hash are kept, not its text: 32 bytes a series in all.
 *
 * C1  `order` is the page: places in `v`; NULL means 0, 1, 2 .. n-1, which it is for pages without repeated lines.
 * C2  A round is one attempt to read a page, or its absence. `seen` is the round in which a line was there, `tracked` the one
 *     in which its series had a sample whose end must be marked. What was tracked in the round before and is not in this one
 *     has ended (upstream's seriesPrev and seriesCur).
 * C3  The lines of a page that could not be read stay known; they go when a page was read whole, or when they have become
 *     too many.
 *
 * Thread: the one that scrapes the target; metadata is read by others under its lock.
 * Upstream: prometheus scrape/scrape.go (scrapeCache). */
#ifndef TOCSIN_SCRAPE_CACHE_INT_H
#define TOCSIN_SCRAPE_CACHE_INT_H

#include "base/lock.h"
#include "base/map.h"
#include "model/expfmt/parse.h"
#include "model/storage/storage.h"
#include "scrape/scrape.h"

enum known_kind {
    KNOWN_SERIES,
    KNOWN_DROPPED, /* by relabeling */
    KNOWN_COMMENT, /* or metadata */
};
struct known {
    uint64_t hash;
    series_ref ref; /* KNOWN_COMMENT: 1 + place of its family; 0: it is about none */
    uint32_t n;     /* length of the series, or of the whole comment */
    uint32_t seen, tracked;
    uint8_t kind; /* enum known_kind */
    uint8_t type; /* what a TYPE line sets: 1 + enum expfmt_type; else 0 */
};
_Static_assert(sizeof(struct known) == 32, "a million of them");

/* Metadata of a family, kept for FAMILY_ROUNDS after its last line was there. */
#define FAMILY_ROUNDS 10
struct family {
    struct str name; /* one heap block for each text; name.n == 0: a free place */
    struct str help, unit;
    enum expfmt_type type;
    uint32_t seen; /* up to date after a page that differed from the one before */
};

struct scrape_cache {
    struct known *v;
    size_t n, capacity;
    uint32_t *order;
    size_t order_n;
    uint32_t round;    /* from 2 on, so that 0 is long ago */
    size_t series;     /* of kind KNOWN_SERIES */
    size_t good_count; /* lines known after the last page that was read whole */
    /* Guards the families against readers on other threads; the scraping thread takes it to write only. Taken alone. */
    struct lock families_lock;
    struct family *families;
    size_t families_count, families_capacity;
    size_t families_taken;       /* no place before this one is free */
    struct map families_by_name; /* to 1 + place, as a pointer */
    bool families_leave;         /* some were not in the last page */
};
void cache_init(struct scrape_cache *c);
void cache_deinit(struct scrape_cache *c);
void cache_read_metadata(struct scrape_cache *c, struct str only, target_metadata_visit *visit,
                         void *arg); /* any thread */
/* The family has a name. Texts are copied. Returns the family's place. */
size_t cache_set_metadata(struct scrape_cache *c, enum expfmt_entry entry,
                          const struct expfmt_parser *p);

/* The walk over one page. Its memory is the thread's, and used for one target after the other. */
struct cache_walk {
    struct scrape_cache *c;
    size_t at;           /* next expected place in the page's order */
    bool differs;        /* the page is not the last one: `order` is written and `index` is there */
    bool look_for_ended; /* a series was there, but without a sample that is tracked */
    uint32_t *order;
    size_t order_n, order_capacity;
    uint32_t *index; /* open addressing by hash: 1 + place in c->v; 0: free */
    size_t index_size, index_capacity;
    struct known *moved; /* for putting c->v into the page's order */
    uint32_t *places;
    size_t moved_capacity, places_capacity;
    struct map64 ended;
};
void cache_walk_begin(struct cache_walk *w, struct scrape_cache *c);
void cache_walk_deinit(struct cache_walk *w);

/* The line that is expected next; NULL: none. */
static inline struct known *cache_expected(const struct cache_walk *w)
{
    const struct scrape_cache *c = w->c;
    if (UNLIKELY(w->at >= c->order_n))
        return NULL;
    return &c->v[c->order ? c->order[w->at] : w->at];
}
void cache_note(struct cache_walk *w,
                const struct known *k); /* the page has k next, though not as expected */
/* The page went on with k. */
static inline void cache_pass(struct cache_walk *w, const struct known *k)
{
    if (UNLIKELY(w->differs))
        cache_note(w, k);
    else
        w->at++;
}
/* The page went on with a line that was not expected: where it is known, or NULL. The caller passes what it takes. */
struct known *cache_find(struct cache_walk *w, struct expfmt_mark mark, bool comment);
/* A new line, next in the page, that cache_find() has not found. Valid until the next one is added. */
struct known *cache_add(struct cache_walk *w, struct expfmt_mark mark, enum known_kind kind);
static inline void cache_track(struct cache_walk *w, struct known *k, bool tracked)
{
    if (tracked)
        k->tracked = w->c->round;
    else if (UNLIKELY(k->tracked + 1 == w->c->round))
        w->look_for_ended = true;
}

/* Calls `ended` for each series that ended in this round. */
typedef void cache_ended(void *arg, series_ref ref);
void cache_each_ended(struct cache_walk *w, cache_ended *ended, void *arg);
/* Ends the round. whole: the page was read to its end; what was not in it is forgotten. Returns true if the cache had grown
 * so much without a whole page that it was emptied of what the last one had not. */
bool cache_round_end(struct cache_walk *w, bool whole);

#endif
