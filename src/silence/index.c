/* The index from labels to silences. The code maintains these invariants:
 *
 * - X1: Each matcher set of an indexed entry is filed under the value of one exact matcher, under
 *   each literal of one finite regular expression, under a literal affix of another one, or in
 *   `unkeyed`. Among several candidates, the matcher with the shortest lists is used.
 * - X2: Lists are keyed by a hash of name and value, so a lookup must verify each set that it
 *   finds.
 * - X3: Empty lists are removed.
 * - X4: An entry knows its positions, so removal takes constant time. A client that creates the
 *   same silence repeatedly can produce a list of 100,000 entries.
 * - X5: A list can hold many sets that another of their equalities rules out. A Bloom filter in
 *   each element lets a lookup skip most of them without reading the silence. */
#include "silence/store_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"

static uint64_t key_of(struct str name, struct str value)
{
    return str_hash(value, str_hash(name, 0));
}

/* Returns a Bloom filter with three bits for each label (X5). */
static uint64_t filter_of(const struct label *labels, size_t count)
{
    uint64_t filter = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t hash = key_of(labels[i].name, labels[i].value);
        for (int bit = 0; bit < 3; bit++, hash /= 64)
            filter |= UINT64_C(1) << (hash % 64);
    }
    return filter;
}

static uint64_t affix_key(enum affix_kind kind, struct str name, struct str text)
{
    return key_of(name, text) + kind;
}

static struct str last_bytes(struct str text, size_t bytes_max)
{
    return str_from(text, text.n - min_size(text.n, bytes_max));
}

/* Returns the start of a text in lower case, up to a letter that has no case in ASCII. */
static struct str fold_start(struct str text, char space[static MATCHER_PREFIX_BYTES_MAX])
{
    constexpr rune KELVIN_SIGN = 0x212A;
    constexpr rune LONG_S = 0x17F;
    size_t n = 0;
    for (size_t size; text.n > 0 && n < MATCHER_PREFIX_BYTES_MAX; text = str_from(text, size)) {
        const rune r = utf8_decode(text, &size);
        if (r == KELVIN_SIGN)
            space[n++] = 'k';
        else if (r == LONG_S)
            space[n++] = 's';
        else if (r < 0x80)
            space[n++] = ascii_lower((char)r);
        else
            break;
    }
    return str_of(space, n);
}

/* The texts under which a matcher can be filed: its values, one affix, or none. */
struct filing {
    const struct str *texts;
    size_t count;
    enum affix_kind kind;
    struct str affix;
    char folded[MATCHER_PREFIX_BYTES_MAX];
};

static void filing_init(struct filing *filing, const struct matcher *matcher)
{
    const struct matcher_keys keys = matcher_keys_of(matcher);
    *filing = (struct filing){ .texts = keys.values, .count = keys.values_count };
    if (keys.values_count > 0 || matcher->op != MATCH_RE || !matcher->re)
        return;

    const struct str affixes[AFFIX_KINDS] = {
        [AFFIX_PREFIX] = keys.prefix,
        [AFFIX_SUFFIX] = last_bytes(regex_suffix(matcher->re), MATCHER_PREFIX_BYTES_MAX),
        [AFFIX_CASELESS_PREFIX] = fold_start(regex_caseless_prefix(matcher->re), filing->folded),
    };
    for (enum affix_kind kind = 0; kind < AFFIX_KINDS; kind++) {
        if (affixes[kind].n > filing->affix.n) {
            filing->kind = kind;
            filing->affix = affixes[kind];
            filing->texts = &filing->affix;
            filing->count = 1;
        }
    }
}

void silence_index_deinit(struct index *index)
{
    ASSERT(index->lists.count == 0 && index->unkeyed.n == 0); /* X3 */
    map64_deinit(&index->lists);
    mem_free(index->unkeyed.v);
}

static void list_add(struct index_list *list, struct index_ref ref)
{
    if (list->n == list->capacity) {
        list->capacity = list->capacity ? mem_grow(list->capacity, list->n + 1) : 1;
        list->v = mem_realloc_array(list->v, list->capacity, sizeof *list->v);
    }
    ref.entry->positions[ref.position] = (struct index_position){ list, list->n };
    list->v[list->n++] = ref;
}

/* Removes an element by moving the last one into its position. */
static void list_remove(struct index_list *list, size_t at)
{
    ASSERT(at < list->n); /* X4 */
    struct index_ref last = list->v[--list->n];
    list->v[at] = last;
    last.entry->positions[last.position].at = at;
}

/* Returns the indexable matcher with the shortest lists, or NULL if the set has none. */
static const struct matcher *best_matcher(const struct index *index, const struct matchers *set)
{
    const struct matcher *best = NULL;
    size_t best_size = SIZE_MAX;
    for (size_t i = 0; i < set->n; i++) {
        struct filing filing;
        filing_init(&filing, &set->v[i]);
        size_t size = 0;
        for (size_t k = 0; k < filing.count; k++) {
            const struct index_list *list =
                map64_get(&index->lists, affix_key(filing.kind, set->v[i].name, filing.texts[k]));
            size += 1 + (list ? list->n : 0);
        }
        if (filing.count && size < best_size) {
            best_size = size;
            best = &set->v[i];
        }
    }
    return best;
}

/* Returns the list for one of the texts of a filing, creating it if necessary. */
static struct index_list *list_get(struct index *index, struct str name,
                                   const struct filing *filing, size_t at)
{
    const uint64_t key = affix_key(filing->kind, name, filing->texts[at]);
    struct index_list *list = map64_get(&index->lists, key);
    if (!list) {
        list = MEM_NEW(struct index_list);
        list->key = key;
        list->kind = filing->kind;
        map64_put(&index->lists, key, list);
    }

    if (filing->affix.n && !list->affix_bytes) {
        list->affix_bytes = filing->affix.n;
        index->affixes[list->kind].lists[list->affix_bytes]++;
        index->affixes[list->kind].lengths |= UINT64_C(1) << list->affix_bytes;
    }
    return list;
}

static void list_free(struct index *index, struct index_list *list)
{
    struct index_affixes *affixes = &index->affixes[list->kind];
    if (list->affix_bytes && --affixes->lists[list->affix_bytes] == 0)
        affixes->lengths &= ~(UINT64_C(1) << list->affix_bytes);
    map64_remove(&index->lists, list->key);
    mem_free(list->v);
    mem_free(list);
}

void silence_index_add(struct index *index, struct entry *entry)
{
    if (entry->positions_count || entry->value->inert)
        return;

    index->version++;
    for (size_t set = 0; set < entry->value->sets_count; set++) {
        const struct matcher *matcher = best_matcher(index, silence_selector(entry->value, set));
        struct filing filing = { .count = 1 };
        if (matcher)
            filing_init(&filing, matcher);
        const struct silence_equalities *required = &entry->value->equalities[set];
        const uint64_t filter = filter_of(required->v, required->n);
        entry->positions = mem_realloc_array(
            entry->positions, entry->positions_count + filing.count, sizeof *entry->positions);
        for (size_t i = 0; i < filing.count; i++) {
            struct index_list *list =
                matcher ? list_get(index, matcher->name, &filing, i) : &index->unkeyed;
            list_add(list, (struct index_ref){ entry, set, entry->positions_count++, filter });
        }
    }
    ASSERT(entry->positions_count >= entry->value->sets_count &&
           entry->positions_count > 0); /* X1 */
}

void silence_index_remove(struct index *index, struct entry *entry)
{
    for (size_t i = 0; i < entry->positions_count; i++) {
        struct index_list *list = entry->positions[i].list;
        ASSERT(list->v[entry->positions[i].at].entry == entry); /* X4 */
        list_remove(list, entry->positions[i].at);
        index->version++;
        if (list->n == 0 && list != &index->unkeyed)
            list_free(index, list);
    }

    mem_free(entry->positions);
    entry->positions = NULL;
    entry->positions_count = 0;
}

struct lookup {
    uint64_t filter; /* Of the alert's labels. */
    bool (*visit)(void *arg, struct entry *entry, size_t set);
    void *arg;
    size_t start, passed; /* Numbers of sets, over all lists. */
    bool stopped;
};

/* Visits the sets of a list, which may be NULL. */
static void visit_list(const struct index_list *list, struct lookup *lookup)
{
    if (!list || lookup->stopped)
        return;

    size_t i =
        lookup->start > lookup->passed ? min_size(lookup->start - lookup->passed, list->n) : 0;
    for (; i < list->n; i++) {
        if (list->v[i].filter & ~lookup->filter)
            continue;
        lookup->stopped = !lookup->visit(lookup->arg, list->v[i].entry, list->v[i].set);
        if (lookup->stopped)
            break;
    }
    lookup->passed += i;
}

/* Looks up each affix of a value whose length is indexed, shortest first. */
static void visit_affixes(const struct index *index, enum affix_kind kind, struct label label,
                          struct lookup *lookup)
{
    uint64_t lengths = index->affixes[kind].lengths;
    char folded[MATCHER_PREFIX_BYTES_MAX];
    const struct str value =
        lengths && kind == AFFIX_CASELESS_PREFIX ? fold_start(label.value, folded) : label.value;

    /* A prefix that equals the whole value shares the list of that value. */
    for (; lengths; lengths &= lengths - 1) {
        const size_t bytes = (size_t)__builtin_ctzll(lengths);
        if (bytes + (kind == AFFIX_PREFIX) > value.n)
            break;
        const struct str text =
            kind == AFFIX_SUFFIX ? last_bytes(value, bytes) : str_sub(value, 0, bytes);
        const struct index_list *list = map64_get(&index->lists, affix_key(kind, label.name, text));
        if (list && list->affix_bytes)
            visit_list(list, lookup);
    }
}

size_t silence_index_visit(const struct index *index, struct labels labels, size_t start,
                           bool (*visit)(void *arg, struct entry *entry, size_t set), void *arg)
{
    if (index->lists.count == 0 && index->unkeyed.n == 0)
        return 0;

    struct lookup lookup = {
        .filter = filter_of(labels.v, labels.n), .visit = visit, .arg = arg, .start = start
    };
    visit_list(&index->unkeyed, &lookup);
    for (size_t i = 0; index->lists.count && i < labels.n; i++) {
        visit_list(map64_get(&index->lists, key_of(labels.v[i].name, labels.v[i].value)), &lookup);
        for (enum affix_kind kind = 0; kind < AFFIX_KINDS; kind++)
            visit_affixes(index, kind, labels.v[i], &lookup);
    }
    return lookup.passed;
}
