/* Encodes and decodes meta.json. The output matches Prometheus: it is indented with tabs, has the
 * same member order, omits statistics that are 0, and has no final newline. */
#include "tsdb/block/meta.h"

#include "base/json/reader.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "tsdb/block/file.h"

#include <stdlib.h>

static const struct {
    const char *name;
    size_t offset;
} stats[] = {
    { "numSamples", offsetof(struct block_stats, samples) },
    { "numFloatSamples", offsetof(struct block_stats, float_samples) },
    { "numHistogramSamples", offsetof(struct block_stats, histogram_samples) },
    { "numSeries", offsetof(struct block_stats, series) },
    { "numChunks", offsetof(struct block_stats, chunks) },
    { "numTombstones", offsetof(struct block_stats, tombstones) },
};

struct block_meta block_meta_first(struct ulid u, int64_t mint, int64_t maxt)
{
    return (struct block_meta){ .ulid = u,
                                .mint = mint,
                                .maxt = maxt,
                                .level = 1,
                                .sources = mem_dup(&u, sizeof u),
                                .sources_count = 1 };
}

void block_meta_deinit(struct block_meta *m)
{
    mem_free(m->sources);
    mem_free(m->parents);
    buf_deinit(&m->extra);
    *m = (struct block_meta){ 0 };
}

void block_meta_copy(const struct block_meta *m, struct block_meta *out)
{
    *out = *m;
    out->sources = mem_dup(m->sources, m->sources_count * sizeof *m->sources);
    out->parents = mem_dup(m->parents, m->parents_count * sizeof *m->parents);
    out->extra = (struct buf){ 0 };
    buf_str(&out->extra, buf_view(&m->extra));
}

void block_meta_add_source(struct block_meta *m, const struct ulid *u)
{
    size_t at = m->sources_count;
    while (at > 0 && memcmp(m->sources[at - 1].text, u->text, ULID_TEXT) > 0)
        at--;
    if (at > 0 && ulid_eq(&m->sources[at - 1], u))
        return;

    m->sources = mem_realloc_array(m->sources, m->sources_count + 1, sizeof *m->sources);
    memmove(m->sources + at + 1, m->sources + at, (m->sources_count - at) * sizeof *m->sources);
    m->sources[at] = *u;
    m->sources_count++;
}

bool block_meta_has_source(const struct block_meta *m, const struct ulid *u)
{
    return m->sources_count && bsearch(u, m->sources, m->sources_count, sizeof *u, ulid_cmp);
}

int block_meta_cmp(const void *x, const void *y)
{
    const struct block_meta *a = x, *b = y;
    return a->mint != b->mint ? (a->mint < b->mint ? -1 : 1) : ulid_cmp(&a->ulid, &b->ulid);
}

void block_meta_add_parent(struct block_meta *m, const struct block_meta *parent)
{
    m->parents = mem_realloc_array(m->parents, m->parents_count + 1, sizeof *m->parents);
    m->parents[m->parents_count++] =
        (struct block_parent){ .ulid = parent->ulid, .mint = parent->mint, .maxt = parent->maxt };
}

/* ---- Encoding ---- */

static void encode_stats(struct buf *b, const struct block_stats *s)
{
    bool any = false;
    buf_c(b, "\t\"stats\": {");
    for (size_t i = 0; i < ARRAY_LEN(stats); i++) {
        const uint64_t *v = (const void *)((const char *)s + stats[i].offset);
        if (*v)
            buf_printf(b, "%s\n\t\t\"%s\": %llu", any ? "," : "", stats[i].name,
                       (unsigned long long)*v);
        any |= *v != 0;
    }
    buf_c(b, any ? "\n\t},\n" : "},\n");
}

static void encode_hints(struct buf *b, const struct block_meta *m)
{
    const char *names[3];
    size_t n = 0;
    if (m->from_out_of_order)
        names[n++] = "from-out-of-order";
    if (m->from_selected_series)
        names[n++] = "from-selected-series";
    if (m->from_stale_series)
        names[n++] = "from-stale-series";

    if (n == 0)
        return;

    buf_c(b, ",\n\t\t\"hints\": [");
    for (size_t i = 0; i < n; i++)
        buf_printf(b, "%s\n\t\t\t\"%s\"", i ? "," : "", names[i]);
    buf_c(b, "\n\t\t]");
}

static void encode_parents(struct buf *b, const struct block_meta *m)
{
    if (m->parents_count == 0)
        return;
    buf_c(b, ",\n\t\t\"parents\": [");
    for (size_t i = 0; i < m->parents_count; i++) {
        const struct block_parent *p = &m->parents[i];
        buf_printf(b,
                   "%s\n\t\t\t{\n\t\t\t\t\"ulid\": \"%s\",\n\t\t\t\t\"minTime\": "
                   "%lld,\n\t\t\t\t\"maxTime\": %lld\n\t\t\t}",
                   i ? "," : "", p->ulid.text, (long long)p->mint, (long long)p->maxt);
    }
    buf_c(b, "\n\t\t]");
}

void block_meta_encode(const struct block_meta *m, struct buf *b)
{
    buf_printf(b, "{\n\t\"ulid\": \"%s\",\n\t\"minTime\": %lld,\n\t\"maxTime\": %lld,\n",
               m->ulid.text, (long long)m->mint, (long long)m->maxt);
    encode_stats(b, &m->stats);

    buf_printf(b, "\t\"compaction\": {\n\t\t\"level\": %d", m->level);
    if (m->sources_count) {
        buf_c(b, ",\n\t\t\"sources\": [");
        for (size_t i = 0; i < m->sources_count; i++)
            buf_printf(b, "%s\n\t\t\t\"%s\"", i ? "," : "", m->sources[i].text);
        buf_c(b, "\n\t\t]");
    }

    if (m->deletable)
        buf_c(b, ",\n\t\t\"deletable\": true");
    encode_parents(b, m);
    if (m->failed)
        buf_c(b, ",\n\t\t\"failed\": true");
    encode_hints(b, m);

    buf_c(b, "\n\t},\n\t\"version\": 1");
    buf_str(b, buf_view(&m->extra));
    buf_c(b, "\n}");
}

/* ---- Decoding ---- */

static void read_stats(struct json_reader *r, struct block_stats *s)
{
    struct str key;
    jr_object(r);
    while (jr_member(r, &key)) {
        size_t i = 0;
        int64_t v;
        while (i < ARRAY_LEN(stats) && !str_eq(key, str_c(stats[i].name)))
            i++;
        if (i == ARRAY_LEN(stats))
            jr_skip(r);
        else if (jr_i64(r, &v))
            *(uint64_t *)(void *)((char *)s + stats[i].offset) = v < 0 ? 0 : (uint64_t)v;
    }
}

static void read_ulid(struct json_reader *r, struct ulid *u)
{
    struct str s;
    if (jr_str(r, &s) && !ulid_parse(s, u))
        jr_fail(r, "invalid ULID \"%.*s\"", STR_ARG(s));
}

static void read_sources(struct json_reader *r, struct block_meta *m)
{
    if (jr_take_null(r) || !jr_array(r))
        return;
    while (jr_element(r) && m->sources_count < META_SOURCES_MAX) {
        struct ulid u;
        read_ulid(r, &u);
        if (!r->failed)
            block_meta_add_source(m, &u);
    }
}

static void read_parents(struct json_reader *r, struct block_meta *m)
{
    struct str key;
    if (jr_take_null(r) || !jr_array(r))
        return;
    while (jr_element(r) && m->parents_count < META_SOURCES_MAX) {
        struct block_meta p = {
            .ulid = { "00000000000000000000000000" }
        }; /* Prometheus reads a missing ULID as all zeros. */

        jr_object(r);
        while (jr_member(r, &key)) {
            if (str_eq(key, STR("ulid")))
                read_ulid(r, &p.ulid);
            else if (str_eq(key, STR("minTime")))
                jr_i64(r, &p.mint);
            else if (str_eq(key, STR("maxTime")))
                jr_i64(r, &p.maxt);
            else
                jr_skip(r);
        }
        if (!r->failed)
            block_meta_add_parent(m, &p);
    }
}

static void read_hints(struct json_reader *r, struct block_meta *m)
{
    struct str s;
    if (jr_take_null(r) || !jr_array(r))
        return;
    while (jr_element(r) && jr_str(r, &s)) {
        m->from_out_of_order |= str_eq(s, STR("from-out-of-order"));
        m->from_stale_series |= str_eq(s, STR("from-stale-series"));
        m->from_selected_series |= str_eq(s, STR("from-selected-series"));
    }
}

static void read_compaction(struct json_reader *r, struct block_meta *m)
{
    struct str key;
    int64_t level = 0;
    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("level"))) {
            jr_i64(r, &level);
            m->level = level < 0 || level > 1000 ? 1 : (int)level;
        } else if (str_eq(key, STR("sources"))) {
            read_sources(r, m);
        } else if (str_eq(key, STR("deletable"))) {
            jr_bool(r, &m->deletable);
        } else if (str_eq(key, STR("parents"))) {
            read_parents(r, m);
        } else if (str_eq(key, STR("failed"))) {
            jr_bool(r, &m->failed);
        } else if (str_eq(key, STR("hints"))) {
            read_hints(r, m);
        } else {
            jr_skip(r);
        }
    }
}

static void append_extra(struct buf *extra, struct str name, struct str json)
{
    buf_c(extra, ",\n\t\"");
    json_escape(extra, name, false);
    buf_c(extra, "\": ");
    buf_str(extra, json);
}

/* Finds the value of the unknown member `name`. If `others` is not NULL, the remaining members are
 * appended to it. */
static bool split_extra(const struct block_meta *m, struct str name, struct str *json,
                        struct buf *others)
{
    struct arena a;
    struct json_reader r;
    struct str key, raw;
    bool found = false;
    if (m->extra.n == 0)
        return false;

    arena_init(&a, ARENA_NO_LIMIT);
    struct str text = arena_printf(&a, "{%s}", m->extra.p + 1); /* Skip the leading comma. */
    json_reader_init(&r, text, &a);
    jr_object(&r);

    while (jr_member(&r, &key) && jr_raw(&r, &raw)) {
        found |= str_eq(key, name);
        if (str_eq(key, name))
            *json = str_of(m->extra.p + (raw.p - text.p), raw.n);
        else if (others)
            append_extra(others, key, raw);
    }

    arena_deinit(&a);
    return found;
}

bool block_meta_extra(const struct block_meta *m, struct str name, struct str *json)
{
    return split_extra(m, name, json, NULL);
}

void block_meta_set_extra(struct block_meta *m, struct str name, struct str json)
{
    struct buf extra = { 0 };
    struct str before;
    split_extra(m, name, &before, &extra);
    append_extra(&extra, name, json);
    buf_deinit(&m->extra);
    m->extra = extra;
}

bool block_meta_decode(struct str json, struct block_meta *m, struct err *err)
{
    struct json_reader r;
    struct arena a;
    struct str key, raw;
    int64_t version = 0;
    *m = (struct block_meta){ 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    json_reader_init(&r, json, &a);

    jr_object(&r);
    while (jr_member(&r, &key)) {
        if (str_eq(key, STR("ulid")))
            read_ulid(&r, &m->ulid);
        else if (str_eq(key, STR("minTime")))
            jr_i64(&r, &m->mint);
        else if (str_eq(key, STR("maxTime")))
            jr_i64(&r, &m->maxt);
        else if (str_eq(key, STR("stats")))
            read_stats(&r, &m->stats);
        else if (str_eq(key, STR("compaction")))
            read_compaction(&r, m);
        else if (str_eq(key, STR("version")))
            jr_i64(&r, &version);
        else if (jr_raw(&r, &raw))
            append_extra(&m->extra, key, raw);
    }

    bool ok = jr_finish(&r, err);
    if (ok && version != 1)
        ok = err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version);
    if (ok && m->ulid.text[0] == '\0')
        ok = err_set(err, ERR_INVALID, "no ulid");

    arena_deinit(&a);
    if (!ok)
        block_meta_deinit(m);
    return ok;
}

bool block_meta_read(struct fs *fs, struct str dir, struct block_meta *m, struct err *err)
{
    struct buf json = { 0 };
    struct str p = PATH("%.*s/" NAME_META, STR_ARG(dir));
    bool ok = fs_read_file(fs, p, META_BYTES_MAX, &json, err) &&
              block_meta_decode(buf_view(&json), m, err);
    if (!ok)
        err_wrap(err, "read %.*s", STR_ARG(p));
    buf_deinit(&json);
    return ok;
}

bool block_meta_write(struct fs *fs, struct str dir, const struct block_meta *m, struct err *err)
{
    struct buf json = { 0 };
    block_meta_encode(m, &json);
    bool ok = fs_replace_file(fs, PATH("%.*s/" NAME_META, STR_ARG(dir)), buf_view(&json), err);
    buf_deinit(&json);
    return ok;
}
