/* SE1  A reference that relabeling dropped stands in the table as its segment and a low bit: it costs a slot and no memory.
 * SE2  A series is freed only when no item names it; one that the log dropped meanwhile goes with a later cut.
 * SE3  `follower` and `last` name series of the table: before some of them go, all are forgotten.
 * SE4  A series whose reference is given to another one stays under a key that no log has, until it is collected. */
#include "remote/send/series_int.h"

#include "base/mem.h"
#include "remote/external_int.h"
#include "wire/varint.h"

/* ---- labels ---- */

void out_label_write(struct buf *b, struct str name, struct str value)
{
    size_t n = 2 + uvarint_size(name.n) + name.n + uvarint_size(value.n) + value.n;
    buf_byte(b, 1 << 3 | 2);
    uvarint_write(b, n);
    buf_byte(b, 1 << 3 | 2);
    uvarint_write(b, name.n);
    buf_str(b, name);
    buf_byte(b, 2 << 3 | 2);
    uvarint_write(b, value.n);
    buf_str(b, value);
}

/* One text with its tag off the front. */
static struct str take_text(struct str *rest)
{
    uint64_t n = 0;
    *rest = str_from(*rest, 1);
    bool ok = uvarint_take(rest, &n);
    ASSERT(ok && n <= rest->n);
    struct str text = str_sub(*rest, 0, (size_t)n);
    *rest = str_from(*rest, (size_t)n);
    return text;
}

void out_label_split(struct str label, struct str *name, struct str *value)
{
    struct str inner = take_text(&label);
    *name = take_text(&inner);
    *value = take_text(&inner);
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

/* ---- one series ---- */

struct out_series *out_series_new(struct series_table *t, struct labels ls)
{
    struct labels told;
    struct buf label = { 0 };
    uint64_t hash = labels_fingerprint(ls);
    arena_reset(&t->scratch);
    if (!relabel_apply(t->rules, t->rules_count, labels_with_external(&t->scratch, ls, t->external), &t->scratch, &told) ||
        told.n == 0 || told.n > UINT16_MAX)
        return NULL;
    struct out_series *s = mem_alloc(sizeof *s + told.n * sizeof *s->labels);
    s->hash = hash;
    s->labels_count = (uint16_t)told.n;
    for (size_t i = 0; i < told.n; i++) {
        buf_reset(&label);
        out_label_write(&label, told.v[i].name, told.v[i].value);
        s->labels[i] = symtab_intern(t->texts, buf_view(&label));
        s->labels_bytes += u32_from_size(label.n);
    }
    buf_deinit(&label);
    return s;
}

static void forget_metadata(struct symtab *texts, struct out_series *s)
{
    symtab_release(texts, s->metadata.help);
    symtab_release(texts, s->metadata.unit);
}

void out_series_forget_late(struct out_series *s)
{
    if (s->late)
        buf_deinit(s->late);
    mem_free(s->late);
    s->late = NULL;
}

void out_series_free(struct symtab *texts, struct out_series *s)
{
    for (size_t i = 0; i < s->labels_count; i++)
        symtab_release(texts, s->labels[i]);
    forget_metadata(texts, s);
    out_series_forget_late(s);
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
    *t = (struct series_table){ .texts = texts };
    arena_init(&t->scratch, ARENA_NO_LIMIT);
}

void series_table_deinit(struct series_table *t)
{
    void *value;
    for (size_t i = 0; (value = map64_next(&t->by_ref, &i)) != NULL;)
        if (!is_mark(value))
            out_series_free(t->texts, value);
    map64_deinit(&t->by_ref);
    arena_deinit(&t->scratch);
}

void series_table_put(struct series_table *t, const struct tail_series *told, uint32_t segment)
{
    void *known = map64_get(&t->by_ref, told->ref);
    struct out_series *s = is_mark(known) ? NULL : known;
    if (s && s->hash == labels_fingerprint(told->labels)) {
        s->segment = segment;
        return;
    }
    if (s) { /* SE4 */
        s->ref = ~(uint64_t)(uintptr_t)s;
        map64_put(&t->by_ref, s->ref, s);
    }
    s = out_series_new(t, told->labels);
    if (s) {
        s->segment = segment;
        s->ref = told->ref;
    }
    map64_put(&t->by_ref, told->ref, s ? s : drop_mark(segment));
}

struct out_series *series_table_search(struct series_table *t, uint64_t ref, bool *dropped)
{
    void *value = map64_get(&t->by_ref, ref);
    *dropped = is_mark(value);
    struct out_series *s = *dropped ? NULL : value;
    if (s && t->last)
        t->last->follower = s;
    t->last = s ? s : t->last;
    return s;
}

void series_table_describe(struct series_table *t, const struct tail_metadata *m)
{
    bool dropped;
    struct out_series *s = series_table_get(t, m->ref, &dropped);
    if (!s)
        return;
    const struct out_metadata news = { m->m.type, symtab_intern(t->texts, m->m.help), symtab_intern(t->texts, m->m.unit) };
    forget_metadata(t->texts, s);
    s->metadata = news;
    s->looked_up = OUT_TOLD;
}

static void forget_order(struct series_table *t)
{
    void *value;
    t->last = NULL;
    for (size_t i = 0; (value = map64_next(&t->by_ref, &i)) != NULL;)
        if (!is_mark(value))
            ((struct out_series *)value)->follower = NULL;
}

void series_table_collect(struct series_table *t, uint32_t before)
{
    uint64_t *gone = NULL;
    size_t n = 0, capacity = 0;
    void *value;
    for (size_t i = 0; (value = map64_next(&t->by_ref, &i)) != NULL;) {
        const struct out_series *s = value;
        if (is_mark(value) ? (uintptr_t)value >> 1 >= before : s->segment >= before)
            continue;
        if (n == capacity) {
            capacity = mem_grow(capacity, n + 1);
            gone = mem_realloc_array(gone, capacity, sizeof *gone);
        }
        gone[n++] = map64_key_at(&t->by_ref, i);
    }
    if (n)
        forget_order(t);
    for (size_t i = 0; i < n; i++) {
        value = map64_remove(&t->by_ref, gone[i]);
        if (!is_mark(value))
            out_series_free(t->texts, value);
    }
    mem_free(gone);
}
