/* Remembers the lines of a target's previous response, so that a scrape need not parse them again.
 * While a response matches the previous one, a round touches only the cache entries: it records no
 * order, builds no index and needs no search for stale series. At the first unexpected line it
 * builds a hash index of all entries and starts recording the order of the lines. */
#include "scrape/cache_int.h"

#include "base/mem.h"

/* Allows for a target whose first scrapes all fail. The value is the same as in Prometheus. */
#define GROWTH_ALLOWED 1000

/* In a response with repeated lines, how far to search ahead for the current position. */
#define LOOK_AHEAD 16

/* The memory of a family without its text: the struct, its map entry and allocator overhead. */
#define FAMILY_BYTES 128

void cache_init(struct scrape_cache *c)
{
    *c = (struct scrape_cache){ .round = 2 };
    mutex_init(&c->families_lock);
}

static void family_free(struct scrape_cache *c, struct family *f)
{
    c->families_text_bytes -= f->name.n + f->help.n + f->unit.n;
    mem_free((void *)(uintptr_t)f->name.p);
    mem_free((void *)(uintptr_t)f->help.p);
    mem_free((void *)(uintptr_t)f->unit.p);
    *f = (struct family){ 0 };
}

void cache_clear(struct scrape_cache *c)
{
    mutex_lock(&c->families_lock);
    for (size_t i = 0; i < c->families_count; i++)
        family_free(c, &c->families[i]);
    mem_free(c->families);
    map_deinit(&c->families_by_name);
    c->families = NULL;
    c->families_count = c->families_capacity = c->families_first_free = 0;
    mutex_unlock(&c->families_lock);

    mem_free(c->v);
    mem_free(c->order);
    c->v = NULL;
    c->order = NULL;
    c->n = c->capacity = c->order_n = c->series = c->good_count = 0;
}

void cache_deinit(struct scrape_cache *c)
{
    cache_clear(c);
    mutex_deinit(&c->families_lock);
}

size_t cache_bytes(const struct scrape_cache *c)
{
    return (c->n - c->series) * sizeof *c->v + (c->order ? c->order_n * sizeof *c->order : 0) +
           c->families_by_name.count * FAMILY_BYTES + c->families_text_bytes;
}

/* ---- Metadata ---- */

static void set_text(struct scrape_cache *c, struct str *to, struct str s)
{
    if (str_eq(*to, s))
        return;
    c->families_text_bytes = c->families_text_bytes - to->n + s.n;
    mem_free((void *)(uintptr_t)to->p);
    *to = str_of(mem_dup(s.p, s.n), s.n);
}

/* Returns the index of a family, and creates the family if necessary. */
static size_t family_slot(struct scrape_cache *c, struct str name)
{
    uintptr_t known = (uintptr_t)map_get(&c->families_by_name, name);
    size_t i = c->families_first_free;
    ASSERT(name.n > 0); /* An empty name marks a free slot. */
    ASSERT(i <= c->families_count);
    if (known)
        return known - 1;

    while (i < c->families_count && c->families[i].name.n)
        i++;
    if (i == c->families_count) {
        MEM_RESERVE(c->families, c->families_capacity, i + 1);
        c->families_count++;
    }

    c->families_first_free = i + 1;
    c->families_text_bytes += name.n;
    c->families[i] = (struct family){ .name = { mem_dup(name.p, name.n), name.n } };
    map_put(&c->families_by_name, c->families[i].name, (void *)(uintptr_t)(i + 1));
    return i;
}

size_t cache_set_metadata(struct scrape_cache *c, enum expfmt_entry entry,
                          const struct expfmt_parser *p)
{
    mutex_lock(&c->families_lock);
    size_t position = family_slot(c, p->family);
    ASSERT(entry == EXPFMT_TYPE || entry == EXPFMT_HELP || entry == EXPFMT_UNIT);
    struct family *f = &c->families[position];
    if (entry == EXPFMT_TYPE)
        f->type = p->type;
    if (entry == EXPFMT_HELP)
        set_text(c, &f->help, p->meta);
    if (entry == EXPFMT_UNIT)
        set_text(c, &f->unit, p->meta);
    f->seen = c->round;
    mutex_unlock(&c->families_lock);

    return position;
}

void cache_read_metadata(struct scrape_cache *c, struct str only, target_metadata_visit *visit,
                         void *arg)
{
    mutex_lock(&c->families_lock);
    for (size_t i = 0; i < c->families_count; i++) {
        const struct family *f = &c->families[i];
        if (f->name.n == 0 || (only.n && !str_eq(only, f->name)))
            continue;
        const struct target_metadata m = {
            .family = f->name, .help = f->help, .unit = f->unit, .type = (enum series_type)f->type
        }; /* The two type enums have the same values. */
        visit(arg, &m);
    }
    mutex_unlock(&c->families_lock);
}

/* Copies the last-seen round from cached metadata lines to their families. The fast path does not
 * update the families. */
static void families_update_seen(struct scrape_cache *c)
{
    for (size_t i = 0; i < c->n; i++) {
        const struct scrape_cache_entry *k = &c->v[i];
        ASSERT_SLOW(k->kind != CACHE_ENTRY_COMMENT || k->ref <= c->families_count);
        if (k->kind == CACHE_ENTRY_COMMENT && k->ref && c->families[k->ref - 1].seen < k->seen)
            c->families[k->ref - 1].seen = k->seen;
    }
}

/* Removes the families that have been missing for more than FAMILY_ROUNDS. */
static void families_expire(struct scrape_cache *c)
{
    c->families_expiring = false;
    mutex_lock(&c->families_lock);
    for (size_t i = 0; i < c->families_count; i++) {
        struct family *f = &c->families[i];
        if (f->name.n == 0 || f->seen == c->round)
            continue;
        if (c->round - f->seen > FAMILY_ROUNDS) {
            map_remove(&c->families_by_name, f->name);
            family_free(c, f);
            c->families_first_free = i < c->families_first_free ? i : c->families_first_free;
        } else {
            c->families_expiring = true;
        }
    }
    mutex_unlock(&c->families_lock);
}

/* ---- Hash index ---- */

static size_t index_bucket(const struct cache_walk *walk, uint64_t hash)
{
    return (size_t)(hash >> 7) & (walk->index_size - 1);
}

static void index_put(struct cache_walk *walk, size_t position)
{
    size_t i = index_bucket(walk, walk->c->v[position].hash);
    while (walk->index[i])
        i = (i + 1) & (walk->index_size - 1);
    walk->index[i] = u32_from_size(position + 1);
}

static void index_build(struct cache_walk *walk)
{
    size_t size = 64;
    while (size < 2 * (walk->c->n + 1))
        size *= 2;
    MEM_RESERVE(walk->index, walk->index_capacity, size);
    memset(walk->index, 0, size * sizeof *walk->index);
    walk->index_size = size;
    for (size_t i = 0; i < walk->c->n; i++)
        index_put(walk, i);
}

static struct scrape_cache_entry *index_get(const struct cache_walk *walk, struct expfmt_mark mark,
                                            bool comment)
{
    for (size_t i = index_bucket(walk, mark.hash); walk->index[i];
         i = (i + 1) & (walk->index_size - 1)) {
        struct scrape_cache_entry *k = &walk->c->v[walk->index[i] - 1];
        if (k->hash == mark.hash && k->n == mark.n && (k->kind == CACHE_ENTRY_COMMENT) == comment)
            return k;
    }
    return NULL;
}

/* ---- Reading a response ---- */

void cache_walk_begin(struct cache_walk *walk, struct scrape_cache *c)
{
    walk->c = c;
    walk->at = walk->order_n = 0;
    walk->differs = walk->check_stale = false;
}

void cache_walk_deinit(struct cache_walk *walk)
{
    mem_free(walk->order);
    mem_free(walk->index);
    mem_free(walk->moved);
    mem_free(walk->new_positions);
    map64_deinit(&walk->ended);
    *walk = (struct cache_walk){ 0 };
}

static void push_order(struct cache_walk *walk, uint32_t position)
{
    MEM_RESERVE(walk->order, walk->order_capacity, walk->order_n + 1);
    walk->order[walk->order_n++] = position;
}

static void leave_fast_path(struct cache_walk *walk)
{
    const struct scrape_cache *c = walk->c;

    /* C1: so far the response has matched the previous one. */
    ASSERT(walk->order_n == 0 && walk->at <= c->order_n);
    walk->differs = true;
    for (size_t i = 0; i < walk->at; i++)
        push_order(walk, c->order ? c->order[i] : u32_from_size(i));
    index_build(walk);
}

void cache_record_order(struct cache_walk *walk, const struct scrape_cache_entry *k)
{
    const struct scrape_cache *c = walk->c;
    uint32_t position = u32_from_size((size_t)(k - c->v));
    ASSERT_SLOW(walk->differs && position < c->n);
    push_order(walk, position);

    /* Expect the line that followed this one last time. */
    if (!c->order) {
        walk->at = position + 1;
        return;
    }
    for (size_t i = walk->at; i < c->order_n && i < walk->at + LOOK_AHEAD; i++) {
        if (c->order[i] == position) {
            walk->at = i + 1;
            return;
        }
    }
}

struct scrape_cache_entry *cache_find(struct cache_walk *walk, struct expfmt_mark mark,
                                      bool comment)
{
    if (!walk->differs)
        leave_fast_path(walk);
    return index_get(walk, mark, comment);
}

struct scrape_cache_entry *cache_add(struct cache_walk *walk, struct expfmt_mark mark,
                                     enum scrape_cache_entry_kind kind)
{
    struct scrape_cache *c = walk->c;
    ASSERT(walk->differs);
    MEM_RESERVE(c->v, c->capacity, c->n + 1);
    struct scrape_cache_entry *k = &c->v[c->n++];
    c->series += kind == CACHE_ENTRY_SERIES;
    *k = (struct scrape_cache_entry){
        .hash = mark.hash, .n = mark.n, .kind = (uint8_t)kind, .seen = c->round
    };
    push_order(walk, u32_from_size(c->n - 1));
    if (walk->index_size < 2 * c->n)
        index_build(walk); /* This doubles the index and includes the new entry. */
    else
        index_put(walk, c->n - 1);
    return k;
}

/* ---- End of a round ---- */

/* Two lines can be the same series, because of label order or relabeling. The series is stale only
 * if neither has a sample. */
void cache_each_stale(struct cache_walk *walk, cache_stale_visit *ended, void *arg)
{
    struct scrape_cache *c = walk->c;
    if (!walk->differs && !walk->check_stale && walk->at == c->order_n)
        return;

    map64_reset(&walk->ended);
    for (size_t i = 0; i < c->n; i++) {
        if (c->v[i].kind == CACHE_ENTRY_SERIES && c->v[i].tracked + 1 == c->round)
            map64_put(&walk->ended, c->v[i].ref, walk);
    }
    for (size_t i = 0; i < c->n && walk->ended.count; i++) {
        if (c->v[i].kind == CACHE_ENTRY_SERIES && c->v[i].tracked == c->round)
            map64_remove(&walk->ended, c->v[i].ref);
    }

    /* Report each series once, in response order. */
    for (size_t i = 0; i < c->n && walk->ended.count; i++) {
        if (c->v[i].kind == CACHE_ENTRY_SERIES && c->v[i].tracked + 1 == c->round &&
            map64_remove(&walk->ended, c->v[i].ref))
            ended(arg, c->v[i].ref);
    }
    ASSERT(walk->ended.count == 0); /* C2 */
}

static void count_series(struct scrape_cache *c)
{
    c->series = 0;
    for (size_t i = 0; i < c->n; i++)
        c->series += c->v[i].kind == CACHE_ENTRY_SERIES;
}

static void keep_order(struct scrape_cache *c, const uint32_t *order, size_t n)
{
    /* C1: every remaining entry occurs in the response, and entries are in order of first
     * occurrence. */
    ASSERT(n >= c->n);
    mem_free(c->order);
    c->order = n == c->n ? NULL : mem_dup(order, n * sizeof *order);
    c->order_n = n;
}

/* Keeps only the entries of this round, sorted into response order. */
static void reorder_entries(struct cache_walk *walk)
{
    struct scrape_cache *c = walk->c;
    size_t n = 0;
    ASSERT(walk->differs); /* Otherwise no order was recorded. */
    MEM_RESERVE(walk->new_positions, walk->new_positions_capacity, c->n);
    MEM_RESERVE(walk->moved, walk->moved_capacity, c->n);
    if (c->n)
        memset(walk->new_positions, 0, c->n * sizeof *walk->new_positions);

    for (size_t i = 0; i < walk->order_n; i++) {
        uint32_t from = walk->order[i];
        if (walk->new_positions[from] == 0) {
            walk->moved[n++] = c->v[from];
            walk->new_positions[from] = u32_from_size(n);
        }
        walk->order[i] = walk->new_positions[from] - 1;
    }

    if (n)
        memcpy(c->v, walk->moved, n * sizeof *c->v);
    c->n = n;
    if (c->capacity > n + n / 8 + 8) {
        c->capacity = n ? n : 1;
        c->v = mem_realloc_array(c->v, c->capacity, sizeof *c->v);
    }

    keep_order(c, walk->order, walk->order_n);
    count_series(c);
}

/* Removes the entries that did not appear in this round. */
static void prune_unseen(struct scrape_cache *c)
{
    size_t n = 0;
    for (size_t i = 0; i < c->n; i++) {
        if (c->v[i].seen == c->round)
            c->v[n++] = c->v[i];
    }
    c->n = n;
    count_series(c);
}

bool cache_round_end(struct cache_walk *walk, bool complete)
{
    struct scrape_cache *c = walk->c;
    bool unchanged = !walk->differs && walk->at == c->order_n, forced = false;

    if (complete && !unchanged) {
        if (!walk->differs)
            leave_fast_path(walk); /* The response ended earlier than the previous one. */
        families_update_seen(c);
        reorder_entries(walk);
        c->families_expiring = true;
    }

    if (complete && c->families_expiring) {
        families_update_seen(c);
        families_expire(c);
    }

    size_t count = c->n + c->families_by_name.count;
    if (complete) {
        c->good_count = count;
    } else if (count > 2 * c->good_count + GROWTH_ALLOWED) {
        forced = true;
        families_update_seen(c);
        prune_unseen(c);
        families_expire(c);
    }

    if (!complete &&
        (forced ||
         c->order_n < c->n)) { /* Lines that a failed scrape added are expected after the others. */
        mem_free(c->order);
        c->order = NULL;
        c->order_n = c->n;
    }

    c->round++;
    return forced;
}
