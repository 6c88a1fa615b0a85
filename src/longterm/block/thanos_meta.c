/* Parses and formats the "thanos" member of meta.json. The output has the member order of Thanos
 * and the indentation of the rest of the file, and omits empty optional members. */
#include "longterm/block/thanos_meta.h"

#include "base/json/tree.h"
#include "base/json/writer.h"
#include "base/mem.h"

#define LABELS_MAX 10000

/* ---- reading ---- */

static bool read_files(const json_t *root, struct arena *a, struct thanos_meta *t, struct err *err)
{
    const json_t *files;
    if (!js_member(root, "files", JSON_ARRAY, &files, err))
        return false;

    t->files = arena_alloc_array(a, json_array_size(files), sizeof *t->files);
    for (size_t i = 0; i < json_array_size(files); i++) {
        const json_t *file = json_array_get(files, i), *hash = js_at(file, "hash"), *name;
        int64_t size;
        if (!js_expect(file, JSON_OBJECT, err) ||
            !js_member(file, "rel_path", JSON_STRING, &name, err) ||
            !js_read_i64(file, "size_bytes", &size, err))
            return err_wrap(err, "files[%zu]", i);

        bool is_sha256 = str_eq(js_str(hash, "hashFunc"), STR("SHA256"));
        t->files[t->files_count++] =
            (struct thanos_file){ .name = arena_str(a, js_text(name)),
                                  .size_bytes = size > 0 ? (uint64_t)size : 0,
                                  .sha256 = is_sha256 ? js_copy(a, hash, "value") : STR_EMPTY };
    }
    return true;
}

static bool read_labels(const json_t *root, struct arena *a, struct labels *out, struct err *err)
{
    const json_t *map;
    if (!js_member(root, "labels", JSON_OBJECT, &map, err))
        return false;
    if (json_object_size(map) > LABELS_MAX)
        return err_set(err, ERR_INVALID, "more than %d labels", LABELS_MAX);

    struct label *v = arena_alloc_array(a, json_object_size(map), sizeof *v);
    size_t n = 0;
    for (struct js_cursor c = { .object = map }; js_next(&c);) {
        if (!json_is_string(c.value))
            return err_set(err, ERR_INVALID, "labels.%s: expected a string", c.name.p);
        v[n++] = (struct label){ c.name, js_text(c.value) };
    }

    *out = labels_copy(a, labels_normalize(v, n));
    return true;
}

static bool read_members(const json_t *root, struct arena *a, struct thanos_meta *t,
                         struct err *err)
{
    const json_t *downsample, *stats, *source, *uploaded;
    int64_t version;
    int32_t offset_s;
    if (!js_read_i64(root, "version", &version, err) || !read_labels(root, a, &t->labels, err) ||
        !js_member(root, "downsample", JSON_OBJECT, &downsample, err) ||
        !js_read_i64(downsample, "resolution", &t->resolution_ms, err) ||
        !js_member(root, "source", JSON_STRING, &source, err) || !read_files(root, a, t, err) ||
        !js_member(root, "index_stats", JSON_OBJECT, &stats, err) ||
        !js_read_i64(stats, "series_max_size", &t->series_max_bytes, err) ||
        !js_read_i64(stats, "chunk_max_size", &t->chunk_max_bytes, err) ||
        !js_member(root, "upload_time", JSON_STRING, &uploaded, err))
        return false;
    if (version != 0 && version != 1)
        return err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version);
    if (uploaded && !rfc3339_parse(js_text(uploaded), &t->uploaded, &offset_s))
        return err_set(err, ERR_INVALID, "upload_time: \"%.*s\" is not a valid timestamp",
                       STR_ARG(js_text(uploaded)));

    t->source = arena_str(a, js_text(source));
    t->rewrites = js_format(a, js_at(root, "rewrites"));
    t->extensions = js_format(a, js_at(root, "extensions"));
    return true;
}

bool thanos_meta_read(const struct block_meta *m, struct arena *a, struct thanos_meta *t,
                      bool *present, struct err *err)
{
    struct str json;
    *t = (struct thanos_meta){ .source = STR_EMPTY,
                               .rewrites = STR_EMPTY,
                               .extensions = STR_EMPTY,
                               .uploaded = WIRE_TIME_ZERO };
    *present = block_meta_extra(m, STR("thanos"), &json);
    if (!*present)
        return true;

    json_t *root = js_parse_object(json, err);
    bool ok = root && read_members(root, a, t, err);
    json_decref(root);
    return ok || err_wrap(err, "thanos");
}

/* ---- writing ---- */

static void write_string(struct buf *b, struct str s)
{
    buf_byte(b, '"');
    json_escape(b, s, true);
    buf_byte(b, '"');
}

static void write_labels(struct buf *b, struct labels ls)
{
    buf_c(b, "{\n\t\t\"labels\": {");
    for (size_t i = 0; i < ls.n; i++) {
        buf_printf(b, "%s\n\t\t\t", i ? "," : "");
        write_string(b, ls.v[i].name);
        buf_c(b, ": ");
        write_string(b, ls.v[i].value);
    }
    buf_c(b, ls.n ? "\n\t\t}" : "}");
}

static void write_segments(struct buf *b, const struct thanos_meta *t)
{
    size_t n = 0;
    for (size_t i = 0; i < t->files_count; i++) {
        if (!str_starts(t->files[i].name, STR("chunks/")))
            continue;
        buf_c(b, n++ ? ",\n\t\t\t" : ",\n\t\t\"segment_files\": [\n\t\t\t");
        write_string(b, str_from(t->files[i].name, strlen("chunks/")));
    }
    if (n)
        buf_c(b, "\n\t\t]");
}

static void write_files(struct buf *b, const struct thanos_meta *t)
{
    for (size_t i = 0; i < t->files_count; i++) {
        const struct thanos_file *f = &t->files[i];
        buf_c(b, i ? ",\n\t\t\t{\n\t\t\t\t\"rel_path\": "
                   : ",\n\t\t\"files\": [\n\t\t\t{\n\t\t\t\t\"rel_path\": ");
        write_string(b, f->name);
        if (f->size_bytes)
            buf_printf(b, ",\n\t\t\t\t\"size_bytes\": %llu", (unsigned long long)f->size_bytes);
        if (f->sha256.n) {
            buf_c(b, ",\n\t\t\t\t\"hash\": {\n\t\t\t\t\t\"hashFunc\": "
                     "\"SHA256\",\n\t\t\t\t\t\"value\": ");
            write_string(b, f->sha256);
            buf_c(b, "\n\t\t\t\t}");
        }
        buf_c(b, "\n\t\t\t}");
    }
    if (t->files_count)
        buf_c(b, "\n\t\t]");
}

static void write_index_stats(struct buf *b, const struct thanos_meta *t)
{
    const char *separator = "";
    buf_c(b, ",\n\t\t\"index_stats\": {");
    if (t->series_max_bytes) {
        buf_printf(b, "\n\t\t\t\"series_max_size\": %lld", (long long)t->series_max_bytes);
        separator = ",";
    }
    if (t->chunk_max_bytes)
        buf_printf(b, "%s\n\t\t\t\"chunk_max_size\": %lld", separator,
                   (long long)t->chunk_max_bytes);
    buf_c(b, t->series_max_bytes || t->chunk_max_bytes ? "\n\t\t}" : "}");
}

void thanos_meta_write(struct block_meta *m, const struct thanos_meta *t)
{
    struct buf b = { 0 };
    write_labels(&b, t->labels);
    buf_printf(&b, ",\n\t\t\"downsample\": {\n\t\t\t\"resolution\": %lld\n\t\t},\n\t\t\"source\": ",
               (long long)t->resolution_ms);
    write_string(&b, t->source);

    write_segments(&b, t);
    write_files(&b, t);
    if (t->rewrites.n)
        buf_printf(&b, ",\n\t\t\"rewrites\": %.*s", STR_ARG(t->rewrites));
    write_index_stats(&b, t);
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
    buf_printf(out, "%lld@%llu", (long long)t->resolution_ms,
               (unsigned long long)labels_nflog_hash(t->labels));
}
