/* The member "thanos" of meta.json: members in upstream's order, indented as the rest of the file, what is empty left out. */
#include "bucketblocks/thanos_meta.h"

#include "base/mem.h"
#include "http/json_members.h"
#include "json/reader.h"
#include "json/writer.h"

#define FILES_MAX 1000000

/* ---- reading ---- */

static void read_downsample(struct json_reader *r, struct thanos_meta *t)
{
    members_read(r, (const struct json_member[]){ { "resolution", .number = &t->resolution_ms }, { 0 } }, 0);
}

static void read_hash(struct json_reader *r, struct arena *a, struct thanos_file *f)
{
    struct str function = STR_EMPTY, value = STR_EMPTY;
    const struct json_member members[] = { { "hashFunc", .text = &function }, { "value", .text = &value }, { 0 } };
    members_read(r, members, 0);
    if (str_eq(function, STR("SHA256")))
        f->sha256 = arena_str(a, value);
}

static void read_file(struct json_reader *r, struct arena *a, struct thanos_file *f)
{
    struct str key, s = STR_EMPTY;
    int64_t size = 0;
    f->sha256 = STR_EMPTY;
    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("rel_path")))
            jr_str(r, &s);
        else if (str_eq(key, STR("size_bytes")))
            jr_i64(r, &size);
        else if (str_eq(key, STR("hash")) && jr_peek(r) == JR_OBJECT)
            read_hash(r, a, f);
        else
            jr_skip(r);
    }
    f->name = arena_str(a, s);
    f->size_bytes = size > 0 ? (uint64_t)size : 0;
}

static void read_files(struct json_reader *r, struct arena *a, struct thanos_meta *t)
{
    size_t capacity = t->files_count = 0;
    jr_array(r);
    while (jr_element(r) && (t->files_count < FILES_MAX || jr_fail(r, "more than %d files", FILES_MAX))) {
        ARENA_RESERVE(a, t->files, capacity, t->files_count + 1);
        read_file(r, a, &t->files[t->files_count++]);
    }
}

static void read_index_stats(struct json_reader *r, struct thanos_meta *t)
{
    const struct json_member members[] = {
        { "series_max_size", .number = &t->series_max_bytes },
        { "chunk_max_size", .number = &t->chunk_max_bytes },
        { 0 },
    };
    members_read(r, members, 0);
}

static void read_upload_time(struct json_reader *r, struct thanos_meta *t)
{
    struct str s;
    int32_t offset;
    if (jr_str(r, &s) && !rfc3339_parse(s, &t->uploaded, &offset))
        jr_fail(r, "\"%.*s\" is no time", STR_ARG(s));
}

static void read_raw(struct json_reader *r, struct arena *a, struct str *out)
{
    struct str raw;
    if (jr_raw(r, &raw))
        *out = arena_str(a, raw);
}

static void read_member(struct json_reader *r, struct arena *a, struct str key, struct thanos_meta *t, int64_t *version)
{
    struct str s;
    if (jr_peek(r) == JR_NULL)
        jr_skip(r);
    else if (str_eq(key, STR("version")))
        jr_i64(r, version);
    else if (str_eq(key, STR("labels")))
        labels_read_json(r, a, &t->labels);
    else if (str_eq(key, STR("downsample")))
        read_downsample(r, t);
    else if (str_eq(key, STR("source")))
        t->source = jr_str(r, &s) ? arena_str(a, s) : STR_EMPTY;
    else if (str_eq(key, STR("files")))
        read_files(r, a, t);
    else if (str_eq(key, STR("rewrites")))
        read_raw(r, a, &t->rewrites);
    else if (str_eq(key, STR("extensions")))
        read_raw(r, a, &t->extensions);
    else if (str_eq(key, STR("index_stats")))
        read_index_stats(r, t);
    else if (str_eq(key, STR("upload_time")))
        read_upload_time(r, t);
    else
        jr_skip(r);
}

bool thanos_meta_read(const struct block_meta *m, struct arena *a, struct thanos_meta *t, bool *present, struct err *err)
{
    struct json_reader r;
    struct arena scratch;
    struct str json, key;
    int64_t version = 0;
    *t = (struct thanos_meta){ .source = STR_EMPTY, .rewrites = STR_EMPTY, .extensions = STR_EMPTY, .uploaded = WIRE_TIME_ZERO };
    *present = block_meta_extra(m, STR("thanos"), &json);
    if (!*present)
        return true;
    arena_init(&scratch, ARENA_NO_LIMIT);
    json_reader_init(&r, json, &scratch);
    jr_object(&r);
    while (jr_member(&r, &key))
        read_member(&r, a, key, t, &version);
    bool ok = jr_finish(&r, err);
    if (ok && version != 0 && version != 1)
        ok = err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version);
    arena_deinit(&scratch);
    return ok || err_wrap(err, "thanos");
}

/* ---- writing ---- */

static void put_text(struct buf *b, struct str s)
{
    buf_byte(b, '"');
    json_escape(b, s, true);
    buf_byte(b, '"');
}

static void put_labels(struct buf *b, struct labels ls)
{
    buf_c(b, "{\n\t\t\"labels\": {");
    for (size_t i = 0; i < ls.n; i++) {
        buf_printf(b, "%s\n\t\t\t", i ? "," : "");
        put_text(b, ls.v[i].name);
        buf_c(b, ": ");
        put_text(b, ls.v[i].value);
    }
    buf_c(b, ls.n ? "\n\t\t}" : "}");
}

static void put_segments(struct buf *b, const struct thanos_meta *t)
{
    size_t n = 0;
    for (size_t i = 0; i < t->files_count; i++) {
        if (!str_starts(t->files[i].name, STR("chunks/")))
            continue;
        buf_c(b, n++ ? ",\n\t\t\t" : ",\n\t\t\"segment_files\": [\n\t\t\t");
        put_text(b, str_from(t->files[i].name, strlen("chunks/")));
    }
    if (n)
        buf_c(b, "\n\t\t]");
}

static void put_files(struct buf *b, const struct thanos_meta *t)
{
    for (size_t i = 0; i < t->files_count; i++) {
        const struct thanos_file *f = &t->files[i];
        buf_c(b, i ? ",\n\t\t\t{\n\t\t\t\t\"rel_path\": " : ",\n\t\t\"files\": [\n\t\t\t{\n\t\t\t\t\"rel_path\": ");
        put_text(b, f->name);
        if (f->size_bytes)
            buf_printf(b, ",\n\t\t\t\t\"size_bytes\": %llu", (unsigned long long)f->size_bytes);
        if (f->sha256.n)
            buf_printf(b, ",\n\t\t\t\t\"hash\": {\n\t\t\t\t\t\"hashFunc\": \"SHA256\",\n\t\t\t\t\t\"value\": \"%.*s\"\n\t\t\t\t}",
                       STR_ARG(f->sha256));
        buf_c(b, "\n\t\t\t}");
    }
    if (t->files_count)
        buf_c(b, "\n\t\t]");
}

static void put_index_stats(struct buf *b, const struct thanos_meta *t)
{
    const char *between = "";
    buf_c(b, ",\n\t\t\"index_stats\": {");
    if (t->series_max_bytes) {
        buf_printf(b, "\n\t\t\t\"series_max_size\": %lld", (long long)t->series_max_bytes);
        between = ",";
    }
    if (t->chunk_max_bytes)
        buf_printf(b, "%s\n\t\t\t\"chunk_max_size\": %lld", between, (long long)t->chunk_max_bytes);
    buf_c(b, t->series_max_bytes || t->chunk_max_bytes ? "\n\t\t}" : "}");
}

void thanos_meta_write(struct block_meta *m, const struct thanos_meta *t)
{
    struct buf b = { 0 };
    put_labels(&b, t->labels);
    buf_printf(&b, ",\n\t\t\"downsample\": {\n\t\t\t\"resolution\": %lld\n\t\t},\n\t\t\"source\": ", (long long)t->resolution_ms);
    put_text(&b, t->source);
    put_segments(&b, t);
    put_files(&b, t);
    if (t->rewrites.n)
        buf_printf(&b, ",\n\t\t\"rewrites\": %.*s", STR_ARG(t->rewrites));
    put_index_stats(&b, t);
    if (t->extensions.n)
        buf_printf(&b, ",\n\t\t\"extensions\": %.*s", STR_ARG(t->extensions));
    buf_c(&b, ",\n\t\t\"upload_time\": \"");
    rfc3339_write_nano(&b, t->uploaded, 0);
    buf_c(&b, "\"\n\t}");
    block_meta_set_extra(m, STR("thanos"), buf_view(&b));
    buf_deinit(&b);
}

void thanos_group_key(const struct thanos_meta *t, struct buf *out)
{
    buf_printf(out, "%lld@%llu", (long long)t->resolution_ms, (unsigned long long)labels_nflog_hash(t->labels));
}
