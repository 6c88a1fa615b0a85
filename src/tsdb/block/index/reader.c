/* Reads an index in place.
 *
 * - I1: The file is untrusted. Every offset and length is checked against the mapping, and every
 *   section against its checksum.
 * - I2: Symbols are sorted and unique, and there are at most UINT32_MAX. A lookup scans from the
 *   nearest preceding offset that is kept in memory.
 * - I3: The postings offset table is sorted by name and then by value. A lookup does a binary
 *   search over the sampled entries of the name and scans at most TABLE_STEP entries. */
#include "tsdb/block/index/reader.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "model/storage/interrupt.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/index/format_int.h"

#define SYMBOL_STEP 4
#define TABLE_STEP  32

static bool corrupt_error(struct err *err, const char *what)
{
    return err_set(err, ERR_CORRUPT, "index: %s", what);
}

/* Sets *out to the body of the section at offset `at`. A section is a 32-bit big-endian length, the
 * body and a CRC-32C, which is verified if `check` is true. */
static bool open_section(const struct index_reader *r, uint64_t at, bool check, struct cursor *out,
                         struct err *err)
{
    if (at > r->n || r->n - at < 8)
        return corrupt_error(err, "a section starts past the end");
    size_t n = get_be32(r->p + at);
    if (r->n - at - 8 < n)
        return corrupt_error(err, "a section ends past the end");
    if (check && crc32c(0, r->p + at + 4, n) != get_be32(r->p + at + 4 + n))
        return corrupt_error(err, "invalid checksum");
    *out = cursor_of(r->p + at + 4, n);
    return true;
}

/* Validates the header and reads the section offsets from the table of contents. */
static bool open_toc(struct index_reader *r, struct err *err)
{
    if (r->n < INDEX_HEADER_BYTES + INDEX_TOC_BYTES)
        return corrupt_error(err, "invalid size");
    if (get_be32(r->p) != INDEX_MAGIC)
        return err_set(err, ERR_CORRUPT, "invalid magic number %x", get_be32(r->p));
    r->version = r->p[4];
    if (r->version < 1 || r->version > 3)
        return err_set(err, ERR_INVALID, "unknown index file version %u", r->version);

    const uint8_t *toc = r->p + r->n - INDEX_TOC_BYTES;
    if (crc32c(0, toc, INDEX_TOC_BYTES - 4) != get_be32(toc + INDEX_TOC_BYTES - 4))
        return corrupt_error(err, "read TOC: invalid checksum");

    r->symbols_at = get_be64(toc);
    r->series_at = get_be64(toc + 8);
    r->series_end = get_be64(toc + 16);
    r->table_at = get_be64(toc + 40);
    if (r->series_end > r->n)
        return corrupt_error(err, "series end past the end");
    uint64_t postings_at = get_be64(toc + 32);
    r->postings_bytes = r->table_at > postings_at ? r->table_at - postings_at : 0;
    return true;
}

/* ---- symbols ----
 *
 * The section holds a count and that many length-prefixed strings. The reader divides the strings
 * into groups of SYMBOL_STEP and records where each group starts. A section has a 32-bit length, so
 * these positions take one byte of memory per symbol. */

/* Consumes n strings, at least one, and returns the last of them. */
static struct str read_symbols(struct cursor *c, uint32_t n)
{
    while (--n > 0)
        (void)take_str(c);
    return take_str(c);
}

/* Verifies the symbol section and fills r->symbol_groups. */
static bool open_symbols(struct index_reader *r, struct err *err)
{
    struct cursor c;
    if (!open_section(r, r->symbols_at, true, &c, err))
        return err_wrap(err, "read symbols");
    const uint8_t *body = c.p;
    r->symbols_end = (size_t)(c.end - r->p);

    /* A string takes at least one byte, which bounds the allocation by the size of the file. */
    r->symbols_count = take_be32(&c);
    if (c.bad || r->symbols_count > cursor_left(&c))
        return corrupt_error(err, "more symbols than bytes");
    r->symbol_groups =
        mem_realloc_array(NULL, r->symbols_count / SYMBOL_STEP + 1, sizeof(uint32_t));

    uint32_t *group = r->symbol_groups;
    for (uint32_t left = r->symbols_count, n; left > 0; left -= n) {
        n = left < SYMBOL_STEP ? left : SYMBOL_STEP;
        *group++ = (uint32_t)(c.p - body);
        (void)read_symbols(&c, n);
    }
    return !c.bad || corrupt_error(err, "symbols end inside one");
}

bool index_symbol(const struct index_reader *r, uint32_t symbol, struct str *out, struct err *err)
{
    /* A reference is a file offset in version 1 of the format, and an ordinal in later versions. */
    uint64_t offset = symbol;
    uint32_t strings = 1;
    if (r->version > 1) {
        if (symbol >= r->symbols_count)
            return corrupt_error(err, "unknown symbol");
        offset = r->symbols_at + 4 + r->symbol_groups[symbol / SYMBOL_STEP];
        strings += symbol % SYMBOL_STEP;
    }
    if (offset < r->symbols_at || offset >= r->symbols_end)
        return corrupt_error(err, "unknown symbol offset");

    struct cursor c = { .p = r->p + offset, .end = r->p + r->symbols_end };
    *out = read_symbols(&c, strings);
    return !c.bad || corrupt_error(err, "symbols end inside one");
}

struct str index_symbol_after(const struct index_reader *r, uint32_t i, struct str before)
{
    struct cursor c = { .p = i ? (const uint8_t *)before.p + before.n : r->p + r->symbols_at + 8,
                        .end = r->p + r->symbols_end };
    return i < r->symbols_count ? take_str(&c)
                                /* open_symbols() has verified that the strings are complete. */
                                : (struct str){ NULL, 0 };
}

/* ---- The postings offset table ---- */

struct table_entry {
    uint32_t at; /* Relative to the start of the table. */
    struct str name, value;
    uint64_t list_at;
};

static bool read_table_entry(const struct index_reader *r, struct cursor *c, struct table_entry *e)
{
    if (!cursor_more(c))
        return false;
    e->at = (uint32_t)(c->p - (r->p + r->table_at));
    if (take_uvarint(c) != 2)
        cursor_fail(c);
    e->name = take_str(c);
    e->value = take_str(c);
    e->list_at = take_uvarint(c);
    return !c->bad;
}

static void sample_push(struct index_name *n, size_t *capacity, const struct table_entry *e)
{
    MEM_RESERVE(n->samples, *capacity, n->samples_count + 1);
    n->samples[n->samples_count++] = (struct index_sample){ .value = e->value, .at = e->at };
}

static void name_finish(struct index_name *n, size_t *capacity, const struct table_entry *last,
                        uint32_t end)
{
    if (n->samples[n->samples_count - 1].at != last->at)
        sample_push(n, capacity, last);
    n->end = end;
}

/* Verifies the postings offset table and builds the sampled entries of each label name. */
static bool open_table(struct index_reader *r, struct err *err)
{
    struct cursor c;
    if (!open_section(r, r->table_at, true, &c, err))
        return err_wrap(err, "read postings table");
    uint32_t count = take_be32(&c);
    struct table_entry e, last = { 0 };
    size_t capacity = 0, names_capacity = 0;
    struct index_name *n = NULL;
    r->table_end = (size_t)(c.end - r->p);

    for (uint32_t i = 0; i < count && read_table_entry(r, &c, &e); i++) {
        if (e.name.n == 0 && e.value.n == 0) {
            r->all_at = e.list_at;
            continue;
        }

        if (!n || !str_eq(n->name, e.name)) {
            if (n)
                name_finish(n, &capacity, &last, e.at);
            if (n && str_cmp(n->name, e.name) > 0)
                return corrupt_error(err, "postings table is not sorted");
            MEM_RESERVE(r->names, names_capacity, r->names_count + 1);
            n = &r->names[r->names_count++];
            *n = (struct index_name){ .name = e.name };
            capacity = 0;
        }

        if (n->values_count++ % TABLE_STEP == 0)
            sample_push(n, &capacity, &e);
        last = e;
    }

    if (c.bad)
        return corrupt_error(err, "postings table ends inside an entry");
    if (n)
        name_finish(n, &capacity, &last, (uint32_t)(c.p - (r->p + r->table_at)));
    return true;
}

static const struct postings_source_ops source_ops;

bool index_reader_open(struct index_reader *r, const uint8_t *p, size_t n, struct err *err)
{
    *r = (struct index_reader){ .source = { .ops = &source_ops }, .p = p, .n = n };
    if (open_toc(r, err) && open_symbols(r, err) && open_table(r, err))
        return true;
    index_reader_close(r);
    return false;
}

void index_reader_close(struct index_reader *r)
{
    for (size_t i = 0; i < r->names_count; i++)
        mem_free(r->names[i].samples);
    mem_free(r->names);
    mem_free(r->symbol_groups);
    *r = (struct index_reader){ 0 };
}

/* ---- Series ---- */

void index_series_deinit(struct index_series *s)
{
    mem_free(s->symbols);
    mem_free(s->chunks);
    mem_free(s->texts.v);
    *s = (struct index_series){ 0 };
}

static void reserve_labels(struct index_series *s, size_t n)
{
    if (n > s->labels_capacity) {
        s->labels_capacity = mem_grow(s->labels_capacity, n);
        s->symbols = mem_realloc_array(s->symbols, 2 * s->labels_capacity, sizeof *s->symbols);
    }
}

/* Decodes the chunk metadata of a series. After the first chunk, times and references are deltas.
 */
static void read_chunk_metas(struct cursor *c, struct index_series *s)
{
    uint64_t n = take_uvarint(c);
    if (n > cursor_left(c)) { /* Each chunk takes at least three bytes. */
        cursor_fail(c);
        return;
    }

    MEM_RESERVE(s->chunks, s->chunks_capacity, (size_t)n + 1);
    int64_t last_maxt = 0;
    uint64_t last_ref = 0;
    for (uint64_t i = 0; i < n && !c->bad; i++) {
        struct index_chunk *k = &s->chunks[i];
        k->mint = i == 0 ? take_varint(c) : (int64_t)((uint64_t)last_maxt + take_uvarint(c));
        k->maxt = (int64_t)((uint64_t)k->mint + take_uvarint(c));
        k->ref = i == 0 ? take_uvarint(c) : last_ref + (uint64_t)take_varint(c);
        last_maxt = k->maxt;
        last_ref = k->ref;
    }
    s->chunks_count = c->bad ? 0 : (size_t)n;
}

uint64_t index_series_offset(const struct index_reader *r, uint32_t ref)
{
    return r->version == 1 ? ref : (uint64_t)ref * INDEX_SERIES_ALIGN;
}

bool index_series_read(const struct index_reader *r, uint32_t ref, struct index_series *out,
                       struct err *err)
{
    uint64_t at = index_series_offset(r, ref);
    out->labels_count = out->chunks_count = 0;
    if (at >= r->series_end)
        return corrupt_error(err, "series reference past the series");

    struct cursor c = cursor_of(r->p + at, r->n - at);
    uint64_t n = take_uvarint(&c);
    const uint8_t *body = c.p;
    if (c.bad || cursor_left(&c) < 4 || n > cursor_left(&c) - 4)
        return corrupt_error(err, "series ends past the end");
    if (crc32c(0, body, (size_t)n) != get_be32(body + n))
        return corrupt_error(err, "read series: invalid checksum");

    c = cursor_of(body, (size_t)n);
    uint64_t labels = take_uvarint(&c);
    if (labels > n)
        return corrupt_error(err, "series has more labels than bytes");
    reserve_labels(out, (size_t)labels + 1);
    for (uint64_t i = 0; i < 2 * labels; i++) {
        uint64_t symbol = take_uvarint(&c);
        if (symbol > UINT32_MAX)
            return corrupt_error(err, "unknown symbol");
        out->symbols[i] = (uint32_t)symbol;
    }
    out->labels_count = (size_t)labels;

    read_chunk_metas(&c, out);
    return !c.bad || corrupt_error(err, "series ends inside");
}

/* Gives the string cache n slots, and empties it if it was filled from another index. */
static void reserve_text_cache(struct index_texts *x, const struct index_reader *r, size_t n)
{
    if (x->of != r) {
        x->of = r;
        mem_free(x->v);
        x->v = NULL;
        x->capacity = 0;
    }

    if (n <= x->capacity)
        return;
    size_t capacity = mem_grow(x->capacity, n);
    x->v = mem_realloc_array(x->v, capacity, sizeof *x->v);
    memset(x->v + x->capacity, 0, (capacity - x->capacity) * sizeof *x->v);
    x->capacity = capacity;
}

bool index_series_labels(const struct index_reader *r, struct index_series *s, struct label *v,
                         struct err *err)
{
    reserve_text_cache(&s->texts, r, 2 * s->labels_count);
    struct index_text *x = s->texts.v;

    for (size_t i = 0, n = 2 * s->labels_count; i < n; i++) {
        if (x[i].symbol == s->symbols[i] && x[i].text.p)
            continue;
        x[i].symbol = s->symbols[i];
        if (!index_symbol(r, s->symbols[i], &x[i].text, err)) {
            x[i].text = (struct str){ NULL, 0 };
            return false;
        }
    }

    for (size_t i = 0, n = s->labels_count; i < n; i++)
        v[i] = (struct label){ x[2 * i].text, x[2 * i + 1].text };
    return true;
}

/* ---- Label values and postings lists ---- */

static const struct index_name *find_name(const struct index_reader *r, struct str name)
{
    size_t low = 0, high = r->names_count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        int c = str_cmp(r->names[mid].name, name);
        if (c == 0)
            return &r->names[mid];
        if (c < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return NULL;
}

/* Returns a cursor at the last sampled entry that is not after `value`, or at the first entry. No
 * match can precede it. */
static struct cursor seek_table(const struct index_reader *r, const struct index_name *n,
                                struct str value)
{
    size_t low = 0, high = n->samples_count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (str_cmp(n->samples[mid].value, value) <= 0)
            low = mid + 1;
        else
            high = mid;
    }

    const uint8_t *table = r->p + r->table_at;
    return (struct cursor){ .p = table + n->samples[low ? low - 1 : 0].at, .end = table + n->end };
}

bool index_values(const struct index_reader *r, struct str name, struct str prefix,
                  index_value_visit *visit, void *arg, struct err *err)
{
    const struct index_name *n = find_name(r, name);
    struct table_entry e;
    if (!n)
        return true;

    struct cursor c = seek_table(r, n, prefix);
    while (read_table_entry(r, &c, &e)) {
        if (prefix.n && !str_starts(e.value, prefix)) {
            if (str_cmp(e.value, prefix) > 0)
                break;
            continue;
        }
        if (!visit(arg, e.value, e.list_at))
            break;
    }
    return !c.bad || corrupt_error(err, "postings table ends inside an entry");
}

bool index_list(const struct index_reader *r, uint64_t at, const uint8_t **list, size_t *n,
                struct err *err)
{
    struct cursor c;
    if (!open_section(r, at, true, &c, err))
        return err_wrap(err, "read postings");
    *n = take_be32(&c);
    if (c.bad || *n > cursor_left(&c) / 4)
        return corrupt_error(err, "postings end inside");
    *list = c.p;
    return true;
}

static struct postings *list_of(const struct index_reader *r, struct arena *a, uint64_t at,
                                struct err *err)
{
    const uint8_t *list;
    size_t n;
    return index_list(r, at, &list, &n, err) ? postings_be(a, list, n) : NULL;
}

/* ---- The postings_source interface ---- */

static const struct index_reader *reader_of(struct postings_source *s)
{
    return container_of(s, struct index_reader, source);
}

static struct postings *source_equal(struct postings_source *s, struct arena *a, struct str name,
                                     struct str value, struct err *err)
{
    const struct index_reader *r = reader_of(s);
    const struct index_name *n = find_name(r, name);
    struct table_entry e;
    if (!n)
        return postings_empty(a);

    struct cursor c = seek_table(r, n, value);
    int order = -1;
    while (order < 0 && read_table_entry(r, &c, &e))
        order = str_cmp(e.value, value);

    if (c.bad) {
        corrupt_error(err, "postings table ends inside an entry");
        return NULL;
    }
    return order == 0 && e.list_at ? list_of(r, a, e.list_at, err) : postings_empty(a);
}

static struct postings *source_all(struct postings_source *s, struct arena *a, struct err *err)
{
    const struct index_reader *r = reader_of(s);
    return r->all_at ? list_of(r, a, r->all_at, err) : postings_empty(a);
}

struct gather {
    const struct index_reader *r;
    value_wanted *wanted;
    const void *arg;
    struct value_list *out;
    struct err err;
};

static bool gather_visit(void *arg, struct str value, uint64_t list_at)
{
    struct gather *g = arg;
    if (!storage_may_continue(&g->err))
        return false;
    if (g->wanted && !g->wanted(g->arg, value))
        return true;
    return value_list_add(g->out, list_of(g->r, g->out->arena, list_at, &g->err), &g->err);
}

static bool source_values(struct postings_source *s, struct str name, struct str prefix,
                          value_wanted *wanted_value, const void *arg, struct value_list *out,
                          struct err *err)
{
    struct gather g = { .r = reader_of(s), .wanted = wanted_value, .arg = arg, .out = out };
    if (!index_values(g.r, name, prefix, gather_visit, &g, err))
        return false;
    return g.err.code == ERR_NONE || err_copy(err, &g.err);
}

static const struct postings_source_ops source_ops = {
    .equal = source_equal,
    .all = source_all,
    .values = source_values,
};
