/* The round of a page that is the last one again touches nothing but its lines: no order is written, no index made, nothing
 * looked for at its end. The first line that is not the expected one changes that: everything known goes into an index, and
 * the order is written from there on. */
#include "scrape/cache_int.h"

#include "base/mem.h"

#define GROWTH_ALLOWED 1000 /* upstream's: for first pages that all fail */
#define LOOK_AHEAD                                                                                 \
    16 /* lines that may have gone from a page with repeated lines, before the rest is looked for */

void cache_init(struct scrape_cache *c)
{
    *c = (struct scrape_cache){ .round = 2 };
    lock_init(&c->families_lock);
}

static void family_free(struct family *f)
{
    mem_free((void *)(uintptr_t)f->name.p);
    mem_free((void *)(uintptr_t)f->help.p);
    mem_free((void *)(uintptr_t)f->unit.p);
    *f = (struct family){ 0 };
}

void cache_deinit(struct scrape_cache *c)
{
    for (size_t i = 0; i < c->families_count; i++)
        family_free(&c->families[i]);
    mem_free(c->families);
    map_deinit(&c->families_by_name);
    mem_free(c->v);
    mem_free(c->order);
    lock_deinit(&c->families_lock);
}

/* ---- metadata ---- */

static void set_text(struct str *to, struct str s)
{
    if (str_eq(*to, s))
        return;
    mem_free((void *)(uintptr_t)to->p);
    *to = str_of(mem_dup(s.p, s.n), s.n);
}

static size_t family_place(struct scrape_cache *c, struct str name)
{
    uintptr_t known = (uintptr_t)map_get(&c->families_by_name, name);
    size_t i = c->families_taken;
    ASSERT(name.n > 0); /* else its place would seem free */
    ASSERT(i <= c->families_count);
    if (known)
        return known - 1;
    while (i < c->families_count && c->families[i].name.n)
        i++;
    if (i == c->families_count) {
        MEM_RESERVE(c->families, c->families_capacity, i + 1);
        c->families_count++;
    }
    c->families_taken = i + 1;
    c->families[i] = (struct family){ .name = { mem_dup(name.p, name.n), name.n } };
    map_put(&c->families_by_name, c->families[i].name, (void *)(uintptr_t)(i + 1));
    return i;
}

size_t cache_set_metadata(struct scrape_cache *c, enum expfmt_entry entry,
                          const struct expfmt_parser *p)
{
    lock_take(&c->families_lock);
    size_t place = family_place(c, p->family);
    ASSERT(entry == EXPFMT_TYPE || entry == EXPFMT_HELP || entry == EXPFMT_UNIT);
    struct family *f = &c->families[place];
    if (entry == EXPFMT_TYPE)
        f->type = p->type;
    if (entry == EXPFMT_HELP)
        set_text(&f->help, p->meta);
    if (entry == EXPFMT_UNIT)
        set_text(&f->unit, p->meta);
    f->seen = c->round;
    lock_give(&c->families_lock);
    return place;
}

void cache_read_metadata(struct scrape_cache *c, struct str only, target_metadata_visit *visit,
                         void *arg)
{
    lock_take(&c->families_lock);
    for (size_t i = 0; i < c->families_count; i++) {
        const struct family *f = &c->families[i];
        if (f->name.n == 0 || (only.n && !str_eq(only, f->name)))
            continue;
        const struct target_metadata m = {
            .family = f->name, .help = f->help, .unit = f->unit, .type = (enum series_type)f->type
        }; /* the same numbers */
        visit(arg, &m);
    }
    lock_give(&c->families_lock);
}

/* What steady pages did not write down: the families whose lines are known were there in the last round. */
static void families_catch_up(struct scrape_cache *c)
{
    for (size_t i = 0; i < c->n; i++) {
        const struct known *k = &c->v[i];
        ASSERT_SLOW(k->kind != KNOWN_COMMENT || k->ref <= c->families_count);
        if (k->kind == KNOWN_COMMENT && k->ref && c->families[k->ref - 1].seen < k->seen)
            c->families[k->ref - 1].seen = k->seen;
    }
}

static void families_forget(struct scrape_cache *c)
{
    c->families_leave = false;
    lock_take(&c->families_lock);
    for (size_t i = 0; i < c->families_count; i++) {
        struct family *f = &c->families[i];
        if (f->name.n == 0 || f->seen == c->round)
            continue;
        if (c->round - f->seen > FAMILY_ROUNDS) {
            map_remove(&c->families_by_name, f->name);
            family_free(f);
            c->families_taken = i < c->families_taken ? i : c->families_taken;
        } else {
            c->families_leave = true;
        }
    }
    lock_give(&c->families_lock);
}

/* ---- the index ---- */

static size_t index_place(const struct cache_walk *w, uint64_t hash)
{
    return (size_t)(hash >> 7) & (w->index_size - 1);
}

static void index_put(struct cache_walk *w, size_t place)
{
    size_t i = index_place(w, w->c->v[place].hash);
    while (w->index[i])
        i = (i + 1) & (w->index_size - 1);
    w->index[i] = u32_from_size(place + 1);
}

static void index_make(struct cache_walk *w)
{
    size_t size = 64;
    while (size < 2 * (w->c->n + 1))
        size *= 2;
    MEM_RESERVE(w->index, w->index_capacity, size);
    memset(w->index, 0, size * sizeof *w->index);
    w->index_size = size;
    for (size_t i = 0; i < w->c->n; i++)
        index_put(w, i);
}

static struct known *index_get(const struct cache_walk *w, struct expfmt_mark mark, bool comment)
{
    for (size_t i = index_place(w, mark.hash); w->index[i]; i = (i + 1) & (w->index_size - 1)) {
        struct known *k = &w->c->v[w->index[i] - 1];
        if (k->hash == mark.hash && k->n == mark.n && (k->kind == KNOWN_COMMENT) == comment)
            return k;
    }
    return NULL;
}

/* ---- the walk ---- */

void cache_walk_begin(struct cache_walk *w, struct scrape_cache *c)
{
    w->c = c;
    w->at = w->order_n = 0;
    w->differs = w->look_for_ended = false;
}

void cache_walk_deinit(struct cache_walk *w)
{
    mem_free(w->order);
    mem_free(w->index);
    mem_free(w->moved);
    mem_free(w->places);
    map64_deinit(&w->ended);
    *w = (struct cache_walk){ 0 };
}

static void push_order(struct cache_walk *w, uint32_t place)
{
    MEM_RESERVE(w->order, w->order_capacity, w->order_n + 1);
    w->order[w->order_n++] = place;
}

static void begin_to_differ(struct cache_walk *w)
{
    const struct scrape_cache *c = w->c;
    ASSERT(w->order_n == 0 && w->at <= c->order_n); /* C1: so far the page was the last one */
    w->differs = true;
    for (size_t i = 0; i < w->at; i++)
        push_order(w, c->order ? c->order[i] : u32_from_size(i));
    index_make(w);
}

void cache_note(struct cache_walk *w, const struct known *k)
{
    const struct scrape_cache *c = w->c;
    uint32_t place = u32_from_size((size_t)(k - c->v));
    ASSERT_SLOW(w->differs && place < c->n);
    push_order(w, place);
    /* What followed this line last time is expected next. */
    if (!c->order) {
        w->at = place + 1;
        return;
    }
    for (size_t i = w->at; i < c->order_n && i < w->at + LOOK_AHEAD; i++) {
        if (c->order[i] == place) {
            w->at = i + 1;
            return;
        }
    }
}

struct known *cache_find(struct cache_walk *w, struct expfmt_mark mark, bool comment)
{
    if (!w->differs)
        begin_to_differ(w);
    return index_get(w, mark, comment);
}

struct known *cache_add(struct cache_walk *w, struct expfmt_mark mark, enum known_kind kind)
{
    struct scrape_cache *c = w->c;
    ASSERT(w->differs);
    MEM_RESERVE(c->v, c->capacity, c->n + 1);
    struct known *k = &c->v[c->n++];
    c->series += kind == KNOWN_SERIES;
    *k = (struct known){ .hash = mark.hash, .n = mark.n, .kind = (uint8_t)kind, .seen = c->round };
    push_order(w, u32_from_size(c->n - 1));
    if (w->index_size < 2 * c->n)
        index_make(w); /* twice the size, the new one included */
    else
        index_put(w, c->n - 1);
    return k;
}

/* ---- the end of a round ---- */

/* Two lines may be one series (labels in another order, or made equal by relabeling): it has ended when none of them has a
 * sample. */
void cache_each_ended(struct cache_walk *w, cache_ended *ended, void *arg)
{
    struct scrape_cache *c = w->c;
    if (!w->differs && !w->look_for_ended && w->at == c->order_n)
        return;
    map64_reset(&w->ended);
    for (size_t i = 0; i < c->n; i++) {
        if (c->v[i].kind == KNOWN_SERIES && c->v[i].tracked + 1 == c->round)
            map64_put(&w->ended, c->v[i].ref, w);
    }
    for (size_t i = 0; i < c->n && w->ended.count; i++) {
        if (c->v[i].kind == KNOWN_SERIES && c->v[i].tracked == c->round)
            map64_remove(&w->ended, c->v[i].ref);
    }
    for (size_t i = 0; i < c->n && w->ended.count; i++) { /* in the order of the page, each once */
        if (c->v[i].kind == KNOWN_SERIES && c->v[i].tracked + 1 == c->round &&
            map64_remove(&w->ended, c->v[i].ref))
            ended(arg, c->v[i].ref);
    }
    ASSERT(w->ended.count == 0); /* C2 */
}

static void count_series(struct scrape_cache *c)
{
    c->series = 0;
    for (size_t i = 0; i < c->n; i++)
        c->series += c->v[i].kind == KNOWN_SERIES;
}

static void keep_order(struct scrape_cache *c, const uint32_t *order, size_t n)
{
    ASSERT(n >=
           c->n); /* C1: each line that stays is in the page, and they stand as they first came */
    mem_free(c->order);
    c->order = n == c->n ? NULL : mem_dup(order, n * sizeof *order);
    c->order_n = n;
}

/* Lines of this round only, in the order of the page. */
static void settle(struct cache_walk *w)
{
    struct scrape_cache *c = w->c;
    size_t n = 0;
    ASSERT(w->differs); /* else no order was written */
    MEM_RESERVE(w->places, w->places_capacity, c->n);
    MEM_RESERVE(w->moved, w->moved_capacity, c->n);
    if (c->n)
        memset(w->places, 0, c->n * sizeof *w->places);
    for (size_t i = 0; i < w->order_n; i++) {
        uint32_t from = w->order[i];
        if (w->places[from] == 0) {
            w->moved[n++] = c->v[from];
            w->places[from] = u32_from_size(n);
        }
        w->order[i] = w->places[from] - 1;
    }
    if (n)
        memcpy(c->v, w->moved, n * sizeof *c->v);
    c->n = n;
    if (c->capacity > n + n / 8 + 8) {
        c->capacity = n ? n : 1;
        c->v = mem_realloc_array(c->v, c->capacity, sizeof *c->v);
    }
    keep_order(c, w->order, w->order_n);
    count_series(c);
}

/* Nothing was read whole: what is known stays, in no order but that of the places. */
static void forget_old(struct scrape_cache *c)
{
    size_t n = 0;
    for (size_t i = 0; i < c->n; i++) {
        if (c->v[i].seen == c->round)
            c->v[n++] = c->v[i];
    }
    c->n = n;
    count_series(c);
}

bool cache_round_end(struct cache_walk *w, bool whole)
{
    struct scrape_cache *c = w->c;
    bool steady = !w->differs && w->at == c->order_n, forced = false;
    if (whole && !steady) {
        if (!w->differs)
            begin_to_differ(w); /* the page ended early */
        families_catch_up(c);
        settle(w);
        c->families_leave = true;
    }
    if (whole && c->families_leave) {
        families_catch_up(c);
        families_forget(c);
    }
    size_t count = c->n + c->families_by_name.count;
    if (whole) {
        c->good_count = count;
    } else if (count > 2 * c->good_count + GROWTH_ALLOWED) {
        forced = true;
        families_catch_up(c);
        forget_old(c);
        families_forget(c);
    }
    if (!whole &&
        (forced ||
         c->order_n <
             c->n)) { /* lines that a page that failed has added are expected behind the others */
        mem_free(c->order);
        c->order = NULL;
        c->order_n = c->n;
    }
    c->round++;
    return forced;
}
