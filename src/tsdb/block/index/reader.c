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
#include "base/minmax.h"
#include "base/wire/crc.h"
#include "resource/query_context.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/index/format_int.h"

#define SYMBOL_STEP 4
#define TABLE_STEP  32

static bool corrupt_error(struct err *err, const char *what)
{
    return err_set(err, ERR_CORRUPT, "index: %s", what);
}

/* Sets *out to the body of the section at offset `at`. A section is a 32-bit big-endian length, the
 * body and a CRC-32C, which is verified. */
static bool open_section(const struct index_reader *reader, uint64_t at, struct cursor *out,
                         struct err *err)
{
    if (at > reader->size || reader->size - at < 8)
        return corrupt_error(err, "a section starts past the end");
    size_t n = get_be32(reader->data + at);
    if (reader->size - at - 8 < n)
        return corrupt_error(err, "a section ends past the end");
    if (crc32c(0, reader->data + at + 4, n) != get_be32(reader->data + at + 4 + n))
        return corrupt_error(err, "invalid checksum");
    *out = cursor_of(reader->data + at + 4, n);
    return true;
}

/* Validates the header and reads the section offsets from the table of contents. */
static bool open_toc(struct index_reader *reader, struct err *err)
{
    if (reader->size < INDEX_HEADER_BYTES + INDEX_TOC_BYTES)
        return corrupt_error(err, "invalid size");
    if (get_be32(reader->data) != INDEX_MAGIC)
        return err_set(err, ERR_CORRUPT, "invalid magic number %x", get_be32(reader->data));
    reader->version = reader->data[4];
    if (reader->version < 1 || reader->version > 3)
        return err_set(err, ERR_INVALID, "unknown index file version %u", reader->version);

    const uint8_t *toc = reader->data + reader->size - INDEX_TOC_BYTES;
    if (crc32c(0, toc, TOC_CHECKSUM) != get_be32(toc + TOC_CHECKSUM))
        return corrupt_error(err, "read TOC: invalid checksum");

    reader->symbols_at = get_be64(toc + TOC_SYMBOLS);
    reader->series_end = get_be64(toc + TOC_LABEL_INDICES);
    reader->table_at = get_be64(toc + TOC_POSTINGS_TABLE);
    if (reader->series_end > reader->size)
        return corrupt_error(err, "series end past the end");
    return true;
}

/* ---- symbols ----
 *
 * The section holds a count and that many length-prefixed strings. The reader divides the strings
 * into groups of SYMBOL_STEP and records where each group starts. A section has a 32-bit length, so
 * a position fits into four bytes. */

/* Consumes n strings, at least one, and returns the last of them. */
static struct str read_symbols(struct cursor *c, uint32_t n)
{
    for (uint32_t i = 1; i < n; i++)
        (void)take_str(c);
    return take_str(c);
}

/* Verifies the symbol section and fills reader->symbol_groups. */
static bool open_symbols(struct index_reader *reader, struct err *err)
{
    struct cursor c;
    if (!open_section(reader, reader->symbols_at, &c, err))
        return err_wrap(err, "read symbols");
    const uint8_t *body = c.p;
    reader->symbols_end = (size_t)(c.end - reader->data);

    /* A string takes at least one byte, which bounds the allocation by the size of the file. */
    reader->symbols_count = take_be32(&c);
    if (c.bad || reader->symbols_count > cursor_left(&c))
        return corrupt_error(err, "more symbols than bytes");
    reader->symbol_groups =
        mem_realloc_array(NULL, reader->symbols_count / SYMBOL_STEP + 1, sizeof(uint32_t));

    uint32_t *group = reader->symbol_groups;
    for (uint32_t left = reader->symbols_count, n; left > 0; left -= n) {
        n = min_u32(left, SYMBOL_STEP);
        *group++ = (uint32_t)(c.p - body);
        (void)read_symbols(&c, n);
    }
    return !c.bad || corrupt_error(err, "symbols end inside one");
}

bool index_symbol(const struct index_reader *reader, uint32_t symbol, struct str *out,
                  struct err *err)
{
    /* A reference is a file offset in version 1 of the format, and an ordinal in later versions. */
    uint64_t offset = symbol;
    uint32_t strings = 1;
    if (reader->version > 1) {
        if (symbol >= reader->symbols_count)
            return corrupt_error(err, "unknown symbol");
        offset = reader->symbols_at + 4 + reader->symbol_groups[symbol / SYMBOL_STEP];
        strings += symbol % SYMBOL_STEP;
    }
    if (offset < reader->symbols_at || offset >= reader->symbols_end)
        return corrupt_error(err, "unknown symbol offset");

    struct cursor c = { .p = reader->data + offset, .end = reader->data + reader->symbols_end };
    *out = read_symbols(&c, strings);
    return !c.bad || corrupt_error(err, "symbols end inside one");
}

struct str index_symbol_after(const struct index_reader *reader, uint32_t i, struct str before)
{
    /* The first symbol follows the section's length and count, which take 4 bytes each. */
    struct cursor c = { .p = i ? (const uint8_t *)before.p + before.n
                               : reader->data + reader->symbols_at + 8,
                        .end = reader->data + reader->symbols_end };
    /* open_symbols() has verified that the strings are complete. */
    return i < reader->symbols_count ? take_str(&c) : (struct str){ NULL, 0 };
}

/* ---- The postings offset table ---- */

struct table_entry {
    uint32_t at; /* Relative to the start of the table. */
    struct str name, value;
    uint64_t list_at;
};

static bool read_table_entry(const struct index_reader *reader, struct cursor *c,
                             struct table_entry *entry)
{
    if (!cursor_more(c))
        return false;
    entry->at = (uint32_t)(c->p - (reader->data + reader->table_at));
    if (take_uvarint(c) != INDEX_TABLE_ENTRY_STRINGS)
        cursor_fail(c);
    entry->name = take_str(c);
    entry->value = take_str(c);
    entry->list_at = take_uvarint(c);
    return !c->bad;
}

static void sample_push(struct index_name *label, size_t *capacity, const struct table_entry *entry)
{
    MEM_RESERVE(label->samples, *capacity, label->samples_count + 1);
    label->samples[label->samples_count++] =
        (struct index_sample){ .value = entry->value, .at = entry->at };
}

/* Ends the entries of a label name at the table offset `end`. Its last entry is always sampled. */
static void name_finish(struct index_name *label, size_t *capacity, const struct table_entry *last,
                        uint32_t end)
{
    if (label->samples[label->samples_count - 1].at != last->at)
        sample_push(label, capacity, last);
    label->end = end;
}

/* Verifies the postings offset table and builds the sampled entries of each label name. */
static bool open_table(struct index_reader *reader, struct err *err)
{
    struct cursor c;
    if (!open_section(reader, reader->table_at, &c, err))
        return err_wrap(err, "read postings table");
    uint32_t count = take_be32(&c);
    struct table_entry entry, last = { 0 };
    size_t capacity = 0, names_capacity = 0;
    struct index_name *label = NULL;

    for (uint32_t i = 0; i < count && read_table_entry(reader, &c, &entry); i++) {
        /* The empty label pair stands for the list of all series. */
        if (entry.name.n == 0 && entry.value.n == 0) {
            reader->all_at = entry.list_at;
            continue;
        }

        if (!label || !str_eq(label->name, entry.name)) {
            if (label)
                name_finish(label, &capacity, &last, entry.at);
            if (label && str_cmp(label->name, entry.name) > 0)
                return corrupt_error(err, "postings table is not sorted");
            MEM_RESERVE(reader->names, names_capacity, reader->names_count + 1);
            label = &reader->names[reader->names_count++];
            *label = (struct index_name){ .name = entry.name };
            capacity = 0;
        }

        if (label->values_count % TABLE_STEP == 0)
            sample_push(label, &capacity, &entry);
        label->values_count++;
        last = entry;
    }

    if (c.bad)
        return corrupt_error(err, "postings table ends inside an entry");
    if (label)
        name_finish(label, &capacity, &last, (uint32_t)(c.p - (reader->data + reader->table_at)));
    return true;
}

static const struct postings_source_ops source_ops;

bool index_reader_open(struct index_reader *reader, const uint8_t *p, size_t n, struct err *err)
{
    *reader = (struct index_reader){ .source = { .ops = &source_ops }, .data = p, .size = n };
    if (open_toc(reader, err) && open_symbols(reader, err) && open_table(reader, err))
        return true;
    index_reader_close(reader);
    return false;
}

void index_reader_close(struct index_reader *reader)
{
    for (size_t i = 0; i < reader->names_count; i++)
        mem_free(reader->names[i].samples);
    mem_free(reader->names);
    mem_free(reader->symbol_groups);
    *reader = (struct index_reader){ 0 };
}

/* ---- Series ---- */

void index_series_deinit(struct index_series *series)
{
    mem_free(series->symbols);
    mem_free(series->chunks);
    mem_free(series->texts.v);
    *series = (struct index_series){ 0 };
}

static void reserve_labels(struct index_series *series, size_t n)
{
    if (n > series->labels_capacity) {
        series->labels_capacity = mem_grow(series->labels_capacity, n);
        series->symbols = mem_realloc_array(series->symbols, 2 * series->labels_capacity,
                                            sizeof *series->symbols);
    }
}

/* Decodes the chunk metadata of a series. After the first chunk, times and references are
 * deltas. */
static void read_chunk_metas(struct cursor *c, struct index_series *series)
{
    uint64_t n = take_uvarint(c);
    if (n > cursor_left(c)) { /* Each chunk takes at least three bytes. */
        cursor_fail(c);
        return;
    }

    MEM_RESERVE(series->chunks, series->chunks_capacity, (size_t)n + 1);
    int64_t last_maxt = 0;
    uint64_t last_ref = 0;
    for (uint64_t i = 0; i < n && !c->bad; i++) {
        struct index_chunk *chunk = &series->chunks[i];
        chunk->mint = i == 0 ? take_varint(c) : (int64_t)((uint64_t)last_maxt + take_uvarint(c));
        chunk->maxt = (int64_t)((uint64_t)chunk->mint + take_uvarint(c));
        chunk->ref = i == 0 ? take_uvarint(c) : last_ref + (uint64_t)take_varint(c);
        last_maxt = chunk->maxt;
        last_ref = chunk->ref;
    }
    series->chunks_count = c->bad ? 0 : (size_t)n;
}

uint64_t index_series_offset(const struct index_reader *reader, uint32_t ref)
{
    return reader->version == 1 ? ref : (uint64_t)ref * INDEX_SERIES_ALIGN;
}

bool index_series_read(const struct index_reader *reader, uint32_t ref, struct index_series *out,
                       struct err *err)
{
    uint64_t at = index_series_offset(reader, ref);
    out->labels_count = 0;
    out->chunks_count = 0;
    if (at >= reader->series_end)
        return corrupt_error(err, "series reference past the series");

    struct cursor c = cursor_of(reader->data + at, reader->size - at);
    uint64_t length = take_uvarint(&c);
    const uint8_t *body = c.p;
    if (c.bad || cursor_left(&c) < 4 || length > cursor_left(&c) - 4)
        return corrupt_error(err, "series ends past the end");
    if (crc32c(0, body, (size_t)length) != get_be32(body + length))
        return corrupt_error(err, "read series: invalid checksum");

    c = cursor_of(body, (size_t)length);
    uint64_t labels = take_uvarint(&c);
    if (labels > length)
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
static void reserve_text_cache(struct index_texts *cache, const struct index_reader *reader,
                               size_t n)
{
    if (cache->reader != reader) {
        cache->reader = reader;
        mem_free(cache->v);
        cache->v = NULL;
        cache->capacity = 0;
    }

    if (n <= cache->capacity)
        return;
    size_t capacity = mem_grow(cache->capacity, n);
    cache->v = mem_realloc_array(cache->v, capacity, sizeof *cache->v);
    memset(cache->v + cache->capacity, 0, (capacity - cache->capacity) * sizeof *cache->v);
    cache->capacity = capacity;
}

bool index_series_labels(const struct index_reader *reader, struct index_series *series,
                         struct label *v, struct err *err)
{
    reserve_text_cache(&series->texts, reader, 2 * series->labels_count);
    struct index_text *cached = series->texts.v;

    for (size_t i = 0, n = 2 * series->labels_count; i < n; i++) {
        if (cached[i].symbol == series->symbols[i] && cached[i].text.p)
            continue;
        cached[i].symbol = series->symbols[i];
        if (!index_symbol(reader, series->symbols[i], &cached[i].text, err)) {
            cached[i].text = (struct str){ NULL, 0 };
            return false;
        }
    }

    for (size_t i = 0, n = series->labels_count; i < n; i++)
        v[i] = (struct label){ cached[2 * i].text, cached[2 * i + 1].text };
    return true;
}

/* ---- Label values and postings lists ---- */

static const struct index_name *find_name(const struct index_reader *reader, struct str name)
{
    size_t low = 0, high = reader->names_count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        int order = str_cmp(reader->names[mid].name, name);
        if (order == 0)
            return &reader->names[mid];
        if (order < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return NULL;
}

/* Returns a cursor at the last sampled entry that is not after `value`, or at the first entry. No
 * match can precede it. */
static struct cursor seek_table(const struct index_reader *reader, const struct index_name *label,
                                struct str value)
{
    size_t low = 0, high = label->samples_count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (str_cmp(label->samples[mid].value, value) <= 0)
            low = mid + 1;
        else
            high = mid;
    }

    const uint8_t *table = reader->data + reader->table_at;
    return (struct cursor){ .p = table + label->samples[low ? low - 1 : 0].at,
                            .end = table + label->end };
}

bool index_values(const struct index_reader *reader, struct str name, struct str prefix,
                  index_value_visit *visit, void *arg, struct err *err)
{
    const struct index_name *label = find_name(reader, name);
    struct table_entry entry;
    if (!label)
        return true;

    struct cursor c = seek_table(reader, label, prefix);
    while (read_table_entry(reader, &c, &entry)) {
        if (prefix.n && !str_starts(entry.value, prefix)) {
            if (str_cmp(entry.value, prefix) > 0)
                break;
            continue;
        }
        if (!visit(arg, entry.value, entry.list_at))
            break;
    }
    return !c.bad || corrupt_error(err, "postings table ends inside an entry");
}

bool index_list(const struct index_reader *reader, uint64_t at, const uint8_t **list, size_t *n,
                struct err *err)
{
    struct cursor c;
    if (!open_section(reader, at, &c, err))
        return err_wrap(err, "read postings");
    *n = take_be32(&c);
    if (c.bad || *n > cursor_left(&c) / 4)
        return corrupt_error(err, "postings end inside");
    *list = c.p;
    return true;
}

static struct postings *list_of(const struct index_reader *reader, struct arena *arena, uint64_t at,
                                struct err *err)
{
    const uint8_t *list;
    size_t n;
    return index_list(reader, at, &list, &n, err) ? postings_be(arena, list, n) : NULL;
}

/* ---- The postings_source interface ---- */

static const struct index_reader *reader_of(struct postings_source *s)
{
    return container_of(s, struct index_reader, source);
}

static struct postings *source_equal(struct postings_source *source, struct arena *arena,
                                     struct str name, struct str value, struct err *err)
{
    const struct index_reader *reader = reader_of(source);
    const struct index_name *label = find_name(reader, name);
    struct table_entry entry;
    if (!label)
        return postings_empty(arena);

    struct cursor c = seek_table(reader, label, value);
    int order = -1;
    while (order < 0 && read_table_entry(reader, &c, &entry))
        order = str_cmp(entry.value, value);

    if (c.bad) {
        corrupt_error(err, "postings table ends inside an entry");
        return NULL;
    }
    return order == 0 && entry.list_at ? list_of(reader, arena, entry.list_at, err)
                                       : postings_empty(arena);
}

static struct postings *source_all(struct postings_source *source, struct arena *arena,
                                   struct err *err)
{
    const struct index_reader *reader = reader_of(source);
    return reader->all_at ? list_of(reader, arena, reader->all_at, err) : postings_empty(arena);
}

struct gather {
    const struct index_reader *reader;
    value_wanted *wanted;
    const void *arg;
    struct value_list *out;
    struct err err;
};

static bool gather_visit(void *arg, struct str value, uint64_t list_at)
{
    struct gather *gather = arg;
    if (!query_context_check(&gather->err))
        return false;
    if (gather->wanted && !gather->wanted(gather->arg, value))
        return true;
    return value_list_add(gather->out,
                          list_of(gather->reader, gather->out->arena, list_at, &gather->err),
                          &gather->err);
}

static bool source_values(struct postings_source *source, struct str name, struct str prefix,
                          value_wanted *wanted_value, const void *arg, struct value_list *out,
                          struct err *err)
{
    struct gather gather = {
        .reader = reader_of(source), .wanted = wanted_value, .arg = arg, .out = out
    };
    if (!index_values(gather.reader, name, prefix, gather_visit, &gather, err))
        return false;
    return gather.err.code == ERR_NONE || err_copy(err, &gather.err);
}

static const struct postings_source_ops source_ops = {
    .equal = source_equal,
    .all = source_all,
    .values = source_values,
};
