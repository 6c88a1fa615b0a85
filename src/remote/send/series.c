/* The table from WAL series references to the series that are sent.
 *
 * Invariants:
 * - SE1: A series dropped by relabeling is stored as its segment number. It needs a slot but no
 *   allocation.
 * - SE2: A series is freed only when no item refers to it. If the WAL drops it earlier, a later
 *   truncation removes it.
 * - SE3: If a reference is reassigned, the previous series moves to a page beyond the range of WAL
 *   references until it is collected. */
#include "remote/send/series_int.h"

#include "base/mem.h"
#include "base/wire/varint.h"
#include "remote/external_int.h"
#include "remote/prompb_int.h"
#include "remote/send/classic_int.h"

/* ---- labels ---- */

void out_label_write(struct buf *b, struct str name, struct str value)
{
    labels_write_pb(b, PROMPB_SERIES_LABELS, (struct labels){ &(struct label){ name, value }, 1 });
}

/* Removes one length-delimited field with a one-byte tag from *rest and returns its contents. */
static struct str read_field(struct str *rest)
{
    struct str text;
    *rest = str_from(*rest, 1);
    bool ok = uvarint_take_str(rest, &text);
    ASSERT(ok);
    return text;
}

void out_label_split(struct str label, struct str *name, struct str *value)
{
    struct str inner = read_field(&label);
    *name = read_field(&inner);
    *value = read_field(&inner);
    ASSERT(label.n == 0 && inner.n == 0);
}

struct str out_series_name(const struct symtab *texts, const struct out_series *series)
{
    for (size_t i = 0; i < series->labels_count; i++) {
        struct str name, value;
        out_label_split(symtab_str(texts, series->labels[i]), &name, &value);
        if (str_eq(name, STR("__name__")))
            return value;
    }
    return STR_EMPTY;
}

sym out_metadata_intern(struct symtab *texts, const struct series_metadata *metadata)
{
    struct buf text = { 0 };
    if (metadata->type == SERIES_UNKNOWN && metadata->help.n == 0 && metadata->unit.n == 0)
        return 0;
    /* The type byte is followed by the unit and the help, encoded like a label's name and value. */
    buf_byte(&text, (char)metadata->type);
    out_label_write(&text, metadata->unit, metadata->help);
    sym interned = symtab_intern(texts, buf_view(&text));
    buf_deinit(&text);
    return interned;
}

struct series_metadata out_metadata_of(const struct symtab *texts, sym metadata)
{
    struct series_metadata m = { SERIES_UNKNOWN, STR_EMPTY, STR_EMPTY };
    struct str text = symtab_str(texts, metadata);
    if (text.n) {
        m.type = (enum series_type)(uint8_t)text.p[0];
        out_label_split(str_from(text, 1), &m.unit, &m.help);
    }
    return m;
}

/* ---- one series ---- */

struct out_series *out_series_new(struct symtab *texts, struct labels labels, uint64_t hash)
{
    struct buf label = { 0 };
    struct out_series *series = mem_alloc(sizeof *series + labels.n * sizeof *series->labels);
    series->hash = hash;
    series->labels_count = (uint16_t)labels.n;
    for (size_t i = 0; i < labels.n; i++) {
        buf_reset(&label);
        out_label_write(&label, labels.v[i].name, labels.v[i].value);
        series->labels[i] = symtab_intern(texts, buf_view(&label));
        series->labels_bytes += u32_from_size(label.n);
    }

    buf_deinit(&label);
    return series;
}

/* Applies external labels and relabeling. Returns NULL if the series is dropped. */
static struct out_series *relabeled_series(struct series_table *table, struct labels labels)
{
    enum { LABELS_MAX = UINT16_MAX - 1 }; /* A classic bucket needs one more label. */
    struct labels relabeled;
    arena_reset(&table->scratch);
    if (!relabel_apply(table->rules, table->rules_count,
                       remote_add_external_labels(&table->scratch, labels, table->external),
                       &table->scratch, &relabeled) ||
        relabeled.n == 0 || relabeled.n > LABELS_MAX)
        return NULL;
    return out_series_new(table->texts, relabeled, labels_fingerprint(labels));
}

void out_series_free(struct series_table *table, struct out_series *series)
{
    series_table_set_deferred(table, series, NULL);
    for (size_t i = 0; i < series->labels_count; i++)
        symtab_release(table->texts, series->labels[i]);
    symtab_release(table->texts, series->metadata);
    mem_free(series);
}

/* ---- the table ---- */

/* Stores a series in a slot. NULL frees the slot. */
static void set_series(struct series_page *page, size_t slot, struct out_series *series)
{
    page->dropped &= ~(UINT32_C(1) << slot);
    page->slots[slot].series = series;
}

/* Records that relabeling has dropped the series of a slot (SE1). */
static void set_dropped(struct series_page *page, size_t slot, uint32_t segment)
{
    page->dropped |= UINT32_C(1) << slot;
    page->slots[slot].segment = segment;
}

void series_table_init(struct series_table *table, struct symtab *texts)
{
    *table = (struct series_table){ .texts = texts, .page_key = UINT64_MAX };
    arena_init(&table->scratch, ARENA_NO_LIMIT);
}

bool series_table_select_page(struct series_table *table, uint64_t page_key)
{
    table->page = map64_get(&table->pages, page_key);
    table->page_key = table->page ? page_key : UINT64_MAX;
    return table->page != NULL;
}

static struct series_page *find_or_add_page(struct series_table *table, uint64_t page_key)
{
    struct series_page *page = map64_get(&table->pages, page_key);
    if (!page) {
        page = MEM_NEW(struct series_page);
        map64_put(&table->pages, page_key, page);
    }
    return page;
}

void series_table_put(struct series_table *table, const struct tail_series *record,
                      uint32_t segment)
{
    struct series_page *page = find_or_add_page(table, record->ref / SERIES_PAGE);
    const size_t slot = record->ref % SERIES_PAGE;
    struct out_series *series = series_page_get(page, slot);
    if (series && series->hash == labels_fingerprint(record->labels)) {
        series->segment = segment;
        return;
    }

    /* The reference now denotes other labels, but batches may still point to the old series. Move
     * it to a page whose key no reference can have (SE3). */
    if (series) {
        struct series_page *spare =
            find_or_add_page(table, UINT64_MAX / SERIES_PAGE + 1 + table->displaced / SERIES_PAGE);
        ASSERT(!series_page_get(spare, table->displaced % SERIES_PAGE));
        set_series(spare, table->displaced % SERIES_PAGE, series);
        table->displaced++;
    }

    series = relabeled_series(table, record->labels);
    if (series) {
        series->segment = segment;
        set_series(page, slot, series);
    } else {
        set_dropped(page, slot, segment);
    }
}

void series_table_set_deferred(struct series_table *table, struct out_series *series,
                               struct buf *encoded)
{
    if (series->has_deferred) {
        struct buf *was = map64_remove(&table->deferred, (uintptr_t)series);
        buf_deinit(was);
        mem_free(was);
    }
    series->has_deferred = encoded != NULL;
    if (encoded)
        map64_put(&table->deferred, (uintptr_t)series, mem_dup(encoded, sizeof *encoded));
}

struct str series_table_deferred(const struct series_table *table, const struct out_series *series)
{
    ASSERT(series->has_deferred);
    return buf_view(map64_get(&table->deferred, (uintptr_t)series));
}

void series_table_describe(struct series_table *table, const struct tail_metadata *record)
{
    bool dropped;
    struct out_series *series = series_table_get(table, record->ref, &dropped);
    if (!series)
        return;
    const sym interned = out_metadata_intern(table->texts, &record->m);
    symtab_release(table->texts, series->metadata);
    series->metadata = interned;
    series->metadata_generation = OUT_METADATA_FROM_WAL;
}

/* Frees the old series of a page and returns the number of slots still in use. */
static size_t collect_page(struct series_table *table, struct series_page *page, uint64_t before)
{
    size_t kept = 0;
    for (size_t i = 0; i < SERIES_PAGE; i++) {
        struct out_series *series = series_page_get(page, i);
        if (!series && !series_page_is_dropped(page, i))
            continue;

        const uint32_t segment = series ? series->segment : page->slots[i].segment; /* SE1 */
        const bool has_classic = series && out_classic_collect(table, series, before);
        if (has_classic || segment >= before) {
            kept++;
            continue;
        }
        set_series(page, i, NULL);
        if (series)
            out_series_free(table, series);
    }
    return kept;
}

void series_table_collect(struct series_table *table, uint64_t before)
{
    uint64_t *empty = mem_alloc_array(table->pages.count, sizeof *empty);
    size_t n = 0;
    struct series_page *page;

    for (size_t i = 0; (page = map64_next(&table->pages, &i)) != NULL;)
        if (collect_page(table, page, before) == 0)
            empty[n++] = map64_key_at(&table->pages, i);

    while (n > 0)
        mem_free(map64_remove(&table->pages, empty[--n]));
    mem_free(empty);
    table->page_key = UINT64_MAX;
}

void series_table_deinit(struct series_table *table)
{
    series_table_collect(table, UINT64_MAX);
    ASSERT(table->pages.count == 0 && table->deferred.count == 0);
    map64_deinit(&table->pages);
    map64_deinit(&table->deferred);
    map64_deinit(&table->classic);
    arena_deinit(&table->scratch);
}
