/* Parses and formats the "thanos" member of meta.json. The output has the member order of Thanos
 * and the indentation of the rest of the file, and omits empty optional members. */
#include "longterm/block/thanos_meta.h"

#include "base/json/reader.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "io/auth/json_members.h"

#define FILES_MAX 1000000

/* ---- reading ---- */

/* The destination of parsed values. Strings from the JSON reader are temporary and are copied to
 * the arena. */
struct parse_target {
    struct arena *arena;
    struct thanos_meta *t;
};

static struct thanos_file read_file(struct json_reader *r, struct arena *a)
{
    struct str name = STR_EMPTY, function = STR_EMPTY, sum = STR_EMPTY;
    int64_t size = 0;
    const struct json_member hash[] = { { "hashFunc", .text = &function },
                                        { "value", .text = &sum },
                                        { 0 } };
    const struct json_member members[] = {
        { "rel_path", .text = &name },
        { "size_bytes", .number = &size },
        { "hash", .inner = hash, .how = MEMBERS_LENIENT },
        { 0 },
    };

    members_read(r, members, 0);
    return (struct thanos_file){ .name = arena_str(a, name),
                                 .size_bytes = size > 0 ? (uint64_t)size : 0,
                                 .sha256 = str_eq(function, STR("SHA256")) ? arena_str(a, sum)
                                                                           : STR_EMPTY };
}

static bool read_files(struct json_reader *r, void *into)
{
    struct parse_target *to = into;
    struct thanos_meta *t = to->t;
    if (jr_take_null(r))
        return true;

    size_t capacity = t->files_count = 0;
    jr_array(r);
    while (jr_element(r) &&
           (t->files_count < FILES_MAX || jr_fail(r, "more than %d files", FILES_MAX))) {
        ARENA_RESERVE(to->arena, t->files, capacity, t->files_count + 1);
        t->files[t->files_count++] = read_file(r, to->arena);
    }
    return !r->failed;
}

static bool read_labels(struct json_reader *r, void *into)
{
    struct parse_target *to = into;
    if (!jr_take_null(r))
        labels_read_json(r, to->arena, &to->t->labels);
    return !r->failed;
}

static bool read_time(struct json_reader *r, void *into)
{
    struct str s;
    int32_t offset;
    return jr_take_null(r) ||
           (jr_str(r, &s) && (rfc3339_parse(s, into, &offset) ||
                              jr_fail(r, "\"%.*s\" is not a valid timestamp", STR_ARG(s))));
}

static bool read_raw(struct json_reader *r, void *into)
{
    return jr_take_null(r) || jr_raw(r, into);
}

bool thanos_meta_read(const struct block_meta *m, struct arena *a, struct thanos_meta *t,
                      bool *present, struct err *err)
{
    struct parse_target to = { .arena = a, .t = t };
    struct arena scratch;
    struct str json;
    int64_t version = 0;
    const struct json_member downsample[] = { { "resolution", .number = &t->resolution_ms },
                                              { 0 } };
    const struct json_member index_stats[] = {
        { "series_max_size", .number = &t->series_max_bytes },
        { "chunk_max_size", .number = &t->chunk_max_bytes },
        { 0 },
    };
    const struct json_member members[] = {
        { "version", .number = &version, .how = MEMBERS_OR_NULL },
        { "labels", .read = read_labels, .into = &to },
        { "downsample", .inner = downsample, .how = MEMBERS_OR_NULL },
        { "source", .text = &t->source, .how = MEMBERS_OR_NULL },
        { "files", .read = read_files, .into = &to },
        { "rewrites", .read = read_raw, .into = &t->rewrites },
        { "extensions", .read = read_raw, .into = &t->extensions },
        { "index_stats", .inner = index_stats, .how = MEMBERS_OR_NULL },
        { "upload_time", .read = read_time, .into = &t->uploaded },
        { 0 },
    };

    *t = (struct thanos_meta){ .source = STR_EMPTY,
                               .rewrites = STR_EMPTY,
                               .extensions = STR_EMPTY,
                               .uploaded = WIRE_TIME_ZERO };
    *present = block_meta_extra(m, STR("thanos"), &json);
    if (!*present)
        return true;

    arena_init(&scratch, ARENA_NO_LIMIT);
    bool ok = members_parse(&scratch, json, members, 0, err);
    if (ok && version != 0 && version != 1)
        ok = err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version);

    t->source = arena_str(a, t->source);
    t->rewrites = arena_str(a, t->rewrites);
    t->extensions = arena_str(a, t->extensions);
    arena_deinit(&scratch);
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
