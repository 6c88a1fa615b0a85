/* The in-memory index of the head (see memindex_int.h).
 *
 * - X1: Ids are assigned in ascending order, so adding to a postings list is an append and no list
 *   needs sorting.
 * - X2: The id of a removed series stays in the lists until memindex_sweep(). Readers skip ids that
 *   map to no slot.
 * - X3: The hash table uses linear probing. It stores a 32-bit hash of the labels with each slot,
 *   so a lookup touches a series struct only if the hashes match. The load factor is at most 3/4,
 *   and removal shifts entries back instead of leaving tombstones.
 *
 * A process can assign 2^32 - 2 ids in total. Symbols and lists are freed with the last series that
 * uses them. */
#include "tsdb/head/memindex_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "model/storage/interrupt.h"

#include <stdlib.h>

#define PAGE_IDS 4096

/* The memory of a symbol without its text, and of the entry of a label pair without its postings.
 * Both include the allocator's overhead and the unused capacity of tables. */
#define SYMBOL_BYTES 64
#define ENTRY_BYTES  96

/* ---- lists ---- */

static uint32_t *words_of(struct id_list *l)
{
    return l->capacity ? l->u.many : l->u.few;
}

static void push_word(struct id_list *l, uint32_t word)
{
    if (l->words_count >= (l->capacity ? l->capacity : ARRAY_LEN(l->u.few))) {
        /* Large lists grow by only a quarter, because most lists of a stable head do not grow
         * again. */
        const uint32_t n = l->words_count, capacity = n < 16 ? n * 2 : n + n / 4;
        uint32_t *v = mem_realloc_array(l->capacity ? l->u.many : NULL, capacity, sizeof *v);
        if (l->capacity == 0)
            memcpy(v, l->u.few, sizeof l->u.few);
        l->u.many = v;
        l->capacity = capacity;
    }
    words_of(l)[l->words_count++] = word;
}

static void id_list_push(struct id_list *l, uint32_t id)
{
    uint32_t *words = words_of(l);
    const size_t end = l->words_count;
    const uint32_t last = end ? postings_run_last(words, end - 1) : 0;

    /* Ids ascend (X1). They can repeat, because a corrupt WAL may give a series the same label pair
     * twice. */
    ASSERT(last <= id);
    if (end && last == id)
        return;

    l->n++;
    if (end == 0 || id != last + 1) {
        push_word(l, id);
    } else if (last != words[end - 1]) { /* The list ends with a run. */
        words[end - 2] = id;
    } else {
        words[end - 1] = id;
        push_word(l, last);
    }
}

static void id_list_deinit(struct id_list *l)
{
    if (l->capacity)
        mem_free(l->u.many);
    *l = (struct id_list){ 0 };
}

/* Removes the ids of deleted series. That can split runs, so the list is built again. */
static void id_list_filter(const struct memindex *ix, struct id_list *l)
{
    const uint32_t *words = words_of(l);
    struct id_list kept = { 0 };
    for (size_t i = 0; i < l->words_count; i++) {
        const uint32_t last = words[i];
        i += i + 1 < l->words_count && words[i + 1] < last;
        for (uint32_t id = words[i]; id <= last; id++)
            if (memindex_slot(ix, id))
                id_list_push(&kept, id);
    }

    id_list_deinit(l);
    *l = kept;
}

/* ---- lifecycle ---- */

static const struct postings_source_ops source_ops;

void memindex_init(struct memindex *ix)
{
    *ix = (struct memindex){ .source = { .ops = &source_ops }, .symbols = symtab_new() };
    mutex_init(&ix->values_lock);
}

static void name_free(struct name_entry *n)
{
    mem_free(n->values);
    mem_free(n->sorted);
    mem_free(n);
}

void memindex_deinit(struct memindex *ix)
{
    struct index_entry *e;
    struct name_entry *n;
    for (size_t i = 0; (e = map64_next(&ix->entries, &i)) != NULL;) {
        id_list_deinit(&e->ids);
        mem_free(e);
    }
    for (size_t i = 0; (n = map64_next(&ix->names, &i)) != NULL;)
        name_free(n);
    for (size_t i = 0; i < ix->pages_count; i++)
        mem_free(ix->pages[i]);
    mem_free(ix->pages);
    mem_free(ix->page_used);
    mem_free(ix->table);
    mem_free(ix->numbered);
    id_list_deinit(&ix->all);
    map64_deinit(&ix->entries);
    map64_deinit(&ix->names);
    symtab_free(ix->symbols);
    mutex_deinit(&ix->values_lock);
}

/* ---- label sets ---- */

uint32_t labels_hash32(struct labels ls)
{
    uint64_t h = 0x9E3779B97F4A7C15u;
    for (size_t i = 0; i < ls.n; i++) {
        h = str_hash(ls.v[i].name, h);
        h = str_hash(ls.v[i].value, h);
    }
    return (uint32_t)(h ^ h >> 32);
}

static size_t home_bucket(const struct memindex *ix, uint32_t hash)
{
    return (hash * 0x9E3779B1u) & (ix->table_capacity - 1);
}

uint32_t memindex_candidate(const struct memindex *ix, uint32_t hash, size_t *cursor)
{
    if (ix->table_count == 0)
        return 0;
    size_t mask = ix->table_capacity - 1;
    for (size_t at = home_bucket(ix, hash) + *cursor;; at++) {
        const struct hash_slot *s = &ix->table[at & mask];
        ++*cursor;
        if (s->slot == 0)
            return 0;
        if (s->hash == hash)
            return s->slot;
    }
}

static void table_put(struct memindex *ix, uint32_t hash, uint32_t slot)
{
    ASSERT(slot != 0); /* Slot 0 marks an empty bucket. */
    size_t mask = ix->table_capacity - 1, at = home_bucket(ix, hash);
    while (ix->table[at].slot)
        at = (at + 1) & mask;
    ix->table[at] = (struct hash_slot){ hash, slot };
}

static void table_add(struct memindex *ix, uint32_t hash, uint32_t slot)
{
    if (4 * (ix->table_count + 1) > 3 * ix->table_capacity) {
        struct hash_slot *old = ix->table;
        size_t old_capacity = ix->table_capacity;
        ix->table_capacity = old_capacity ? 2 * old_capacity : 1024;
        ix->table = mem_alloc_array(ix->table_capacity, sizeof *ix->table);
        for (size_t i = 0; i < old_capacity; i++) {
            if (old[i].slot)
                table_put(ix, old[i].hash, old[i].slot);
        }
        mem_free(old);
    }

    table_put(ix, hash, slot);
    ix->table_count++;

    /* An empty bucket always exists, so every probe terminates (X3). */
    ASSERT(4 * ix->table_count <= 3 * ix->table_capacity);
}

static void table_remove(struct memindex *ix, uint32_t hash, uint32_t slot)
{
    size_t mask = ix->table_capacity - 1, at = home_bucket(ix, hash);
    while (ix->table[at].slot != slot) {
        ASSERT(ix->table[at].slot != 0);
        at = (at + 1) & mask;
    }

    /* Move later entries into the gap if it lies on their probe path. */
    for (size_t i = (at + 1) & mask; ix->table[i].slot; i = (i + 1) & mask) {
        size_t h = home_bucket(ix, ix->table[i].hash);
        if (((i - h) & mask) >= ((i - at) & mask)) {
            ix->table[at] = ix->table[i];
            at = i;
        }
    }

    ix->table[at] = (struct hash_slot){ 0 };
    ix->table_count--;
}

static void page_set(struct memindex *ix, uint32_t id, uint32_t slot)
{
    size_t page = id / PAGE_IDS;
    if (page >= ix->pages_count) {
        size_t n = mem_grow(ix->pages_count, page + 1);
        ix->pages = mem_realloc_array(ix->pages, n, sizeof(uint32_t *));
        ix->page_used = mem_realloc_array(ix->page_used, n, sizeof *ix->page_used);
        for (size_t i = ix->pages_count; i < n; i++) {
            ix->pages[i] = NULL;
            ix->page_used[i] = 0;
        }
        ix->pages_count = n;
    }

    if (!ix->pages[page])
        ix->pages[page] = mem_alloc_array(PAGE_IDS, sizeof(uint32_t));
    ASSERT(ix->pages[page][id % PAGE_IDS] == 0); /* No id is assigned twice (X1). */
    ix->pages[page][id % PAGE_IDS] = slot;
    ix->page_used[page]++;
}

static void page_clear(struct memindex *ix, uint32_t id)
{
    size_t page = id / PAGE_IDS;
    ASSERT(ix->page_used[page] > 0);
    ix->pages[page][id % PAGE_IDS] = 0;
    if (--ix->page_used[page] == 0 && page != ix->next_id / PAGE_IDS) {
        mem_free(ix->pages[page]);
        ix->pages[page] = NULL;
    }
}

/* ---- adding ---- */

static void clear_recent(struct memindex *ix)
{
    memset(ix->recent, 0, sizeof ix->recent);
}

/* Reuses the symbols of the previous series if it had the same label at this position. */
static bool intern_recent(struct memindex *ix, size_t position, const struct label *l,
                          struct sym_pair *pair)
{
    if (position >= RECENT_PAIRS || !ix->recent[position].known)
        return false;
    *pair = ix->recent[position].pair;
    if (!str_eq(memindex_text(ix, pair->value), l->value) ||
        !str_eq(memindex_text(ix, pair->name), l->name))
        return false;
    symtab_retain(ix->symbols, pair->name);
    symtab_retain(ix->symbols, pair->value);
    return true;
}

/* Returns the memory of a symbol if it has a single reference, and otherwise 0. */
static uint64_t unshared_bytes(const struct memindex *ix, sym s)
{
    const struct symtab_entry *e = &symtab_entries(ix->symbols)[s];
    return s != 0 && e->count == 1 ? SYMBOL_BYTES + (uint64_t)e->n : 0;
}

static sym intern_symbol(struct memindex *ix, struct str text)
{
    const sym s = symtab_intern(ix->symbols, text);
    ix->bytes += unshared_bytes(ix, s);
    return s;
}

static void release_symbol(struct memindex *ix, sym s)
{
    ix->bytes -= unshared_bytes(ix, s);
    symtab_release(ix->symbols, s);
}

void memindex_intern(struct memindex *ix, struct labels ls, struct sym_pair *pairs)
{
    for (size_t i = 0; i < ls.n; i++) {
        if (intern_recent(ix, i, &ls.v[i], &pairs[i]))
            continue;
        pairs[i].name = intern_symbol(ix, ls.v[i].name);
        pairs[i].value = intern_symbol(ix, ls.v[i].value);
        if (i < RECENT_PAIRS)
            ix->recent[i] = (struct recent_pair){ .pair = pairs[i], .known = true };
    }
}

void memindex_release_symbols(struct memindex *ix, const struct sym_pair *pairs, size_t n)
{
    clear_recent(ix);
    for (size_t i = 0; i < n; i++) {
        release_symbol(ix, pairs[i].name);
        release_symbol(ix, pairs[i].value);
    }
}

static uint64_t pair_key(sym name, sym value)
{
    return (uint64_t)name << 32 | value;
}

/* Assigns an unused number to the pair of a new entry, which holds it. */
static pair_id assign_number(struct memindex *ix, struct sym_pair pair)
{
    pair_id number = ix->first_free_number;
    if (number) {
        ix->first_free_number = ix->numbered[number].next_free;
    } else {
        number = ix->last_number = u32_from_size((size_t)ix->last_number + 1);
        MEM_RESERVE(ix->numbered, ix->numbered_capacity, (size_t)number + 1);
    }
    ix->numbered[number] = (struct numbered_pair){ .pair = pair, .holders = 1 };
    return number;
}

void memindex_release_numbers(struct memindex *ix, const pair_id *numbers, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct numbered_pair *p = &ix->numbered[numbers[i]];
        ASSERT(p->holders > 0);
        if (--p->holders == 0) {
            *p = (struct numbered_pair){ .next_free = ix->first_free_number };
            ix->first_free_number = numbers[i];
        }
    }
}

static struct index_entry *entry_get(struct memindex *ix, sym name, sym value)
{
    struct index_entry *e = map64_get(&ix->entries, pair_key(name, value));
    if (e)
        return e;

    struct name_entry *n = map64_get(&ix->names, name);
    if (!n) {
        n = MEM_NEW(struct name_entry);
        n->name = name;
        map64_put(&ix->names, name, n);
    }

    ix->bytes += ENTRY_BYTES;
    e = MEM_NEW(struct index_entry);
    e->name = name;
    e->value = value;
    e->number = assign_number(ix, (struct sym_pair){ name, value });
    map64_put(&ix->entries, pair_key(name, value), e);
    MEM_RESERVE(n->values, n->capacity, n->count + 1);
    n->values[n->count++] = e;
    return e;
}

/* Like entry_get(), but reuses the entry of the previous series if it had the same label at this
 * position. */
static struct index_entry *entry_at(struct memindex *ix, size_t position, struct sym_pair pair)
{
    struct recent_pair *r = position < RECENT_PAIRS ? &ix->recent[position] : NULL;
    if (!r || !r->known || r->pair.name != pair.name || r->pair.value != pair.value)
        return entry_get(ix, pair.name, pair.value);
    if (!r->entry)
        r->entry = entry_get(ix, pair.name, pair.value);
    return r->entry;
}

uint32_t memindex_add(struct memindex *ix, uint32_t slot, uint32_t hash,
                      const struct sym_pair *pairs, size_t n)
{
    ASSERT(ix->next_id < UINT32_MAX); /* X1 */
    uint32_t id = ix->next_id++;
    table_add(ix, hash, slot + 1);
    page_set(ix, id, slot + 1);
    id_list_push(&ix->all, id);

    for (size_t i = 0; i < n; i++)
        id_list_push(&entry_at(ix, i, pairs[i])->ids, id);
    return id;
}

void memindex_hold_numbers(struct memindex *ix, const struct sym_pair *pairs, size_t n,
                           pair_id *numbers)
{
    for (size_t i = 0; i < n; i++) {
        numbers[i] = entry_at(ix, i, pairs[i])->number;
        ix->numbered[numbers[i]].holders++;
    }
}

/* ---- removing ---- */

void memindex_remove(struct memindex *ix, uint32_t id, uint32_t slot, uint32_t hash,
                     const struct sym_pair *pairs, size_t n)
{
    ASSERT(memindex_slot(ix, id) == slot + 1);
    table_remove(ix, hash, slot + 1);
    page_clear(ix, id);
    for (size_t i = 0; i < n; i++) {
        struct index_entry *e = map64_get(&ix->entries, pair_key(pairs[i].name, pairs[i].value));
        ASSERT(e != NULL);
        ix->dirty_count += !e->dirty;
        e->dirty = true;
    }
}

/* Sweeps the postings lists of one label name and frees the entries that became empty. `sorted` is
 * filtered first, because it points to those entries. */
static void sweep_name(struct memindex *ix, struct name_entry *n)
{
    size_t kept = 0, merged = 0, sorted = 0, dead = 0;
    for (size_t i = 0; i < n->count; i++) {
        struct index_entry *e = n->values[i];
        if (e->dirty)
            id_list_filter(ix, &e->ids);
        e->dirty = false;
        dead += e->ids.n == 0;
    }
    if (dead == 0)
        return;

    for (size_t i = 0; i < n->merged; i++) {
        if (n->sorted[i]->ids.n)
            n->sorted[sorted++] = n->sorted[i];
    }

    for (size_t i = 0; i < n->count; i++) {
        struct index_entry *e = n->values[i];
        if (e->ids.n) {
            merged += i < n->merged;
            n->values[kept++] = e;
        } else {
            map64_remove(&ix->entries, pair_key(e->name, e->value));
            memindex_release_numbers(ix, &e->number, 1);
            id_list_deinit(&e->ids);
            mem_free(e);
            ix->bytes -= ENTRY_BYTES;
        }
    }

    ASSERT(merged == sorted);
    n->merged = merged;
    n->count = kept;
}

void memindex_sweep(struct memindex *ix)
{
    struct name_entry *n, *empty;
    if (ix->dirty_count == 0)
        return;
    clear_recent(ix);

    for (size_t i = 0; (n = map64_next(&ix->names, &i)) != NULL;)
        sweep_name(ix, n);

    do {
        empty = NULL;
        for (size_t i = 0; !empty && (n = map64_next(&ix->names, &i)) != NULL;)
            empty = n->count == 0 ? n : NULL;
        if (empty) {
            map64_remove(&ix->names, empty->name);
            name_free(empty);
        }
    } while (empty);

    id_list_filter(ix, &ix->all);
    ASSERT(ix->all.n == ix->table_count); /* X2 */
    ix->dirty_count = 0;
}

/* ---- values ---- */

static int by_value(const void *x, const void *y, void *arg)
{
    const struct memindex *ix = arg;
    const struct index_entry *const *a = x, *const *b = y;
    return str_cmp(memindex_text(ix, (*a)->value), memindex_text(ix, (*b)->value));
}

/* Sorts the values that were added since the last call and merges them into `sorted`. */
static void merge_values(struct memindex *ix, struct name_entry *n)
{
    ASSERT(n->merged <= n->count);
    size_t fresh = n->count - n->merged, i = 0, j = 0, k = 0;
    if (fresh == 0)
        return;

    struct index_entry **tail =
        mem_dup(n->values + n->merged, fresh * sizeof(struct index_entry *));
    struct index_entry **out = mem_alloc_array(n->count, sizeof(struct index_entry *));
    qsort_r(tail, fresh, sizeof(struct index_entry *), by_value, ix);

    while (i < n->merged || j < fresh) {
        bool from_old = j == fresh || (i < n->merged && by_value(&n->sorted[i], &tail[j], ix) < 0);
        out[k++] = from_old ? n->sorted[i++] : tail[j++];
    }

    mem_free(tail);
    mem_free(n->sorted);
    n->sorted = out;
    n->merged = n->count;
}

struct index_entry **memindex_values(struct memindex *ix, struct str name, size_t *n)
{
    mutex_lock(&ix->values_lock);
    sym s = symtab_find(ix->symbols, name);
    struct name_entry *e = s == UINT32_MAX ? NULL : map64_get(&ix->names, s);
    *n = 0;
    if (!e)
        return NULL;
    merge_values(ix, e);
    *n = e->merged;
    return e->sorted;
}

void memindex_values_done(struct memindex *ix)
{
    mutex_unlock(&ix->values_lock);
}

const struct index_entry *memindex_entry(const struct memindex *ix, struct str name,
                                         struct str value)
{
    sym n = symtab_find(ix->symbols, name), v = symtab_find(ix->symbols, value);
    if (n == UINT32_MAX || v == UINT32_MAX)
        return NULL;
    return map64_get(&ix->entries, pair_key(n, v));
}

/* ---- postings source; the caller holds the index lock for reading ---- */

static struct memindex *index_of(struct postings_source *s)
{
    return container_of(s, struct memindex, source);
}

static struct postings *source_equal(struct postings_source *s, struct arena *a, struct str name,
                                     struct str value, struct err *err)
{
    (void)err;
    const struct index_entry *e = memindex_entry(index_of(s), name, value);
    return e ? id_list_postings(a, &e->ids) : postings_empty(a);
}

static struct postings *source_all(struct postings_source *s, struct arena *a, struct err *err)
{
    (void)err;
    return id_list_postings(a, &index_of(s)->all);
}

static size_t first_with_prefix(const struct memindex *ix, struct index_entry **v, size_t n,
                                struct str prefix)
{
    size_t low = 0, high = n;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (str_cmp(memindex_text(ix, v[mid]->value), prefix) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

/* Returns the symbols of the *count values of a label that start with the prefix. The caller frees
 * the array. */
static sym *copy_values(struct memindex *ix, const struct name_entry *label, struct str prefix,
                        size_t *count)
{
    struct index_entry **entries = label->values;
    size_t first = 0, end = label->count;

    /* The values with a common prefix are a contiguous range of the sorted list. */
    if (prefix.n) {
        size_t total;
        entries = memindex_values(ix, memindex_text(ix, label->name), &total);
        first = first_with_prefix(ix, entries, total, prefix);
        end = first;
        while (end < total && str_starts(memindex_text(ix, entries[end]->value), prefix))
            end++;
    }

    *count = end - first;
    sym *values = mem_alloc_array(*count, sizeof *values);
    for (size_t i = 0; i < *count; i++)
        values[i] = entries[first + i]->value;
    if (prefix.n)
        memindex_values_done(ix);
    return values;
}

/* Keeps the values that `wanted` accepts, and updates *count. A client controls the cost of that test,
 * so it runs without the index lock. The symbols stay valid, because the caller is a registered
 * reader of the head. */
static bool filter_values(struct memindex *ix, value_wanted *wanted, const void *arg, sym *values,
                          size_t *count, struct err *err)
{
    struct str texts[256];
    size_t kept = 0;
    bool ok = true;
    for (size_t first = 0; ok && first < *count; first += ARRAY_LEN(texts)) {
        const size_t batch_count = min_size(*count - first, ARRAY_LEN(texts));
        for (size_t i = 0; i < batch_count; i++)
            texts[i] = memindex_text(ix, values[first + i]);

        postings_source_unlock(&ix->source);
        for (size_t i = 0; ok && i < batch_count; i++) {
            if (wanted(arg, texts[i]))
                values[kept++] = values[first + i];
            ok = storage_may_continue(err);
        }
        postings_source_lock(&ix->source);
    }
    *count = kept;
    return ok;
}

static bool source_values(struct postings_source *s, struct str name, struct str prefix,
                          value_wanted *wanted, const void *arg, struct value_list *out,
                          struct err *err)
{
    struct memindex *ix = index_of(s);
    const sym name_symbol = symtab_find(ix->symbols, name);
    const struct name_entry *label =
        name_symbol == UINT32_MAX ? NULL : map64_get(&ix->names, name_symbol);
    if (!label)
        return true;

    size_t count;
    sym *values = copy_values(ix, label, prefix, &count);
    bool ok = !wanted || filter_values(ix, wanted, arg, values, &count, err);
    for (size_t i = 0; ok && i < count; i++) {
        /* The entry may have been swept while the lock was released. */
        const struct index_entry *entry = map64_get(&ix->entries, pair_key(name_symbol, values[i]));
        if (entry)
            ok = value_list_add(out, id_list_postings(out->arena, &entry->ids), err);
    }
    mem_free(values);
    return ok;
}

static const struct postings_source_ops source_ops = {
    .equal = source_equal,
    .all = source_all,
    .values = source_values,
};
