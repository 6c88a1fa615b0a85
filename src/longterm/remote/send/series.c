/* The table from WAL series references to the series that are sent.
 *
 * Invariants:
 * - SE1: A series dropped by relabeling is stored as its segment number with the low bit set. It
 *   needs a slot but no allocation.
 * - SE2: A series is freed only when no item refers to it. If the WAL drops it earlier, a later
 *   truncation removes it.
 * - SE3: If a reference is reassigned, the previous series moves to a page beyond the range of WAL
 *   references until it is collected. */
#include "longterm/remote/send/series_int.h"

#include "base/mem.h"
#include "base/wire/varint.h"
#include "longterm/remote/external_int.h"

/* ---- labels ---- */

void out_label_write(struct buf *b, struct str name, struct str value)
{
    labels_write_pb(b, 1, (struct labels){ &(struct label){ name, value }, 1 });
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

struct str out_series_name(const struct symtab *texts, const struct out_series *s)
{
    for (size_t i = 0; i < s->labels_count; i++) {
        struct str name, value;
        out_label_split(symtab_str(texts, s->labels[i]), &name, &value);
        if (str_eq(name, STR("__name__")))
            return value;
    }
    return STR_EMPTY;
}

sym out_metadata_intern(struct symtab *texts, const struct series_metadata *m)
{
    struct buf text = { 0 };
    if (m->type == SERIES_UNKNOWN && m->help.n == 0 && m->unit.n == 0)
        return 0;
    buf_byte(&text, (char)m->type);
    out_label_write(&text, m->unit, m->help);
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

/* Applies external labels and relabeling. Returns NULL if the series is dropped. */
static struct out_series *out_series_new(struct series_table *t, struct labels ls)
{
    struct labels relabeled;
    struct buf label = { 0 };

    arena_reset(&t->scratch);
    if (!relabel_apply(t->rules, t->rules_count, labels_with_external(&t->scratch, ls, t->external),
                       &t->scratch, &relabeled) ||
        relabeled.n == 0 || relabeled.n > UINT16_MAX)
        return NULL;

    struct out_series *s = mem_alloc(sizeof *s + relabeled.n * sizeof *s->labels);
    s->hash = labels_fingerprint(ls);
    s->labels_count = (uint16_t)relabeled.n;
    for (size_t i = 0; i < relabeled.n; i++) {
        buf_reset(&label);
        out_label_write(&label, relabeled.v[i].name, relabeled.v[i].value);
        s->labels[i] = symtab_intern(t->texts, buf_view(&label));
        s->labels_bytes += u32_from_size(label.n);
    }

    buf_deinit(&label);
    return s;
}

static void out_series_free(struct symtab *texts, struct out_series *s)
{
    ASSERT(!s->is_late); /* The map of deferred exemplars would keep a dangling address. */
    for (size_t i = 0; i < s->labels_count; i++)
        symtab_release(texts, s->labels[i]);
    symtab_release(texts, s->metadata);
    mem_free(s);
}

/* ---- the table ---- */

static void *drop_mark(uint32_t segment)
{
    return (void *)((uintptr_t)segment << 1 | 1);
}

static bool is_mark(const void *value)
{
    return (uintptr_t)value & 1;
}

void series_table_init(struct series_table *t, struct symtab *texts)
{
    *t = (struct series_table){ .texts = texts, .page_key = UINT64_MAX };
    arena_init(&t->scratch, ARENA_NO_LIMIT);
}

bool series_table_select_page(struct series_table *t, uint64_t page_key)
{
    t->page = map64_get(&t->pages, page_key);
    t->page_key = t->page ? page_key : UINT64_MAX;
    return t->page != NULL;
}

static void **get_slot(struct series_table *t, uint64_t page_key, size_t i)
{
    struct series_page *page = map64_get(&t->pages, page_key);
    if (!page) {
        page = MEM_NEW(struct series_page);
        map64_put(&t->pages, page_key, page);
    }
    return &page->v[i];
}

void series_table_put(struct series_table *t, const struct tail_series *record, uint32_t segment)
{
    void **slot = get_slot(t, record->ref / SERIES_PAGE, record->ref % SERIES_PAGE);
    struct out_series *s = is_mark(*slot) ? NULL : *slot;
    if (s && s->hash == labels_fingerprint(record->labels)) {
        s->segment = segment;
        return;
    }

    if (s) { /* SE3 */
        void **spare_slot = get_slot(t, UINT64_MAX / SERIES_PAGE + 1 + t->displaced / SERIES_PAGE,
                                     t->displaced % SERIES_PAGE);
        ASSERT(!*spare_slot);
        *spare_slot = s;
        t->displaced++;
    }

    s = out_series_new(t, record->labels);
    ASSERT(!is_mark(s)); /* SE1 */
    if (s)
        s->segment = segment;
    *slot = s ? s : drop_mark(segment);
}

void series_table_set_late(struct series_table *t, struct out_series *s, struct buf *encoded)
{
    if (s->is_late) {
        struct buf *was = map64_remove(&t->late, (uintptr_t)s);
        buf_deinit(was);
        mem_free(was);
    }
    s->is_late = encoded != NULL;
    if (encoded)
        map64_put(&t->late, (uintptr_t)s, mem_dup(encoded, sizeof *encoded));
}

struct str series_table_late(const struct series_table *t, const struct out_series *s)
{
    ASSERT(s->is_late);
    return buf_view(map64_get(&t->late, (uintptr_t)s));
}

void series_table_describe(struct series_table *t, const struct tail_metadata *m)
{
    bool dropped;
    struct out_series *s = series_table_get(t, m->ref, &dropped);
    if (!s)
        return;
    const sym interned = out_metadata_intern(t->texts, &m->m);
    symtab_release(t->texts, s->metadata);
    s->metadata = interned;
    s->looked_up = OUT_METADATA_FROM_WAL;
}

/* Frees the old series of a page and returns the number of slots still in use. */
static size_t collect_page(struct series_table *t, struct series_page *page, uint64_t before)
{
    size_t kept = 0;
    for (size_t i = 0; i < SERIES_PAGE; i++) {
        struct out_series *s = is_mark(page->v[i]) ? NULL : page->v[i];
        if (page->v[i] && (s ? s->segment : (uintptr_t)page->v[i] >> 1) >= before) {
            kept++;
            continue;
        }
        page->v[i] = NULL;
        if (s) {
            series_table_set_late(t, s, NULL);
            out_series_free(t->texts, s);
        }
    }
    return kept;
}

void series_table_collect(struct series_table *t, uint64_t before)
{
    uint64_t *empty = mem_alloc_array(t->pages.count, sizeof *empty);
    size_t n = 0;
    struct series_page *page;

    for (size_t i = 0; (page = map64_next(&t->pages, &i)) != NULL;)
        if (collect_page(t, page, before) == 0)
            empty[n++] = map64_key_at(&t->pages, i);

    while (n > 0)
        mem_free(map64_remove(&t->pages, empty[--n]));
    mem_free(empty);
    t->page_key = UINT64_MAX;
}

void series_table_deinit(struct series_table *t)
{
    series_table_collect(t, UINT64_MAX);
    ASSERT(t->pages.count == 0 && t->late.count == 0);
    map64_deinit(&t->pages);
    map64_deinit(&t->late);
    arena_deinit(&t->scratch);
}
