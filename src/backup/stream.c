/* Feeds the archive writer from memory and from block files. At most one file is open at a time. */
#include "backup/stream.h"

#include "base/log.h"
#include "base/mem.h"

enum { CHUNK_BYTES = 64 * 1024 };

/* The contents of one file of the manifest. */
struct source {
    struct str path; /* The file to read, or empty if `bytes` holds the contents. */
    struct buf bytes;
};

struct backup_stream {
    struct arena arena;
    struct backup_manifest manifest;
    struct source *sources; /* One for each file of the manifest. */
    size_t sources_capacity;
    struct backup_writer writer;

    struct fs *fs; /* NULL unless the stream has blocks. */
    struct str blocks_dir;
    struct fs_file *file; /* The open source of the writer's current file, or NULL. */
    char chunk[CHUNK_BYTES];
};

struct backup_stream *backup_stream_new(wall_ms created_at, struct str tocsin_version)
{
    struct backup_stream *s = MEM_NEW(struct backup_stream);
    arena_init(&s->arena, ARENA_NO_LIMIT);
    s->manifest.created_at = created_at;
    s->manifest.tocsin_version = arena_str(&s->arena, tocsin_version);
    return s;
}

void backup_stream_free(struct backup_stream *s)
{
    struct err err = { 0 };
    if (s->file)
        s->fs->close(s->fs, s->file);
    if (s->fs && !fs_remove_tree(s->fs, s->blocks_dir, &err))
        log_warn("Failed to remove the temporary directory of a backup", LOG_ERR(&err));

    for (size_t i = 0; i < s->manifest.files_count; i++)
        buf_deinit(&s->sources[i].bytes);
    backup_writer_deinit(&s->writer);
    arena_deinit(&s->arena);
    mem_free(s);
}

static bool add_source(struct backup_stream *s, struct str name, uint64_t size_bytes,
                       struct source source, struct err *err)
{
    if (!backup_manifest_add(&s->manifest, &s->arena, name, size_bytes, err))
        return false;
    ARENA_RESERVE(&s->arena, s->sources, s->sources_capacity, s->manifest.files_count);
    s->sources[s->manifest.files_count - 1] = source;
    return true;
}

bool backup_stream_add_bytes(struct backup_stream *s, struct str name, struct buf *bytes,
                             struct err *err)
{
    bool ok = add_source(s, name, bytes->n, (struct source){ .bytes = *bytes }, err);
    if (!ok)
        buf_deinit(bytes);
    *bytes = (struct buf){ 0 };
    return ok;
}

/* Adds the files below dir under the name `prefix`. Other files that a tool has left in a block are
 * omitted, because the TSDB does not read them. */
static bool add_directory(struct backup_stream *s, struct str dir, struct str prefix,
                          struct err *err)
{
    struct buf entries = { 0 };
    struct str entry;
    bool ok = s->fs->list(s->fs, dir, &entries, err);

    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);) {
        const struct str path = arena_printf(&s->arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(entry));
        const struct str name =
            arena_printf(&s->arena, "%.*s/%.*s", STR_ARG(prefix), STR_ARG(entry));
        struct fs_stat st;
        ok = s->fs->stat(s->fs, path, &st, err);
        if (ok && st.is_dir)
            ok = add_directory(s, path, name, err);
        else if (ok && backup_is_block_file(name))
            ok = add_source(s, name, st.size_bytes, (struct source){ .path = path }, err);
    }

    buf_deinit(&entries);
    return ok;
}

bool backup_stream_add_blocks(struct backup_stream *s, struct fs *fs, struct str dir,
                              struct err *err)
{
    ASSERT(!s->fs);
    s->fs = fs;
    s->blocks_dir = arena_str(&s->arena, dir);
    return add_directory(s, s->blocks_dir, backup_part_name(BACKUP_PART_TSDB), err);
}

/* Reads the next chunk of the writer's current file. */
static bool read_chunk(struct backup_stream *s, struct str *chunk, struct err *err)
{
    const struct backup_writer *w = &s->writer;
    const struct source *source = &s->sources[w->file];
    const uint64_t offset = s->manifest.files[w->file].size_bytes - w->left_bytes;
    const size_t wanted = w->left_bytes < CHUNK_BYTES ? (size_t)w->left_bytes : CHUNK_BYTES;
    if (source->path.n == 0) {
        *chunk = str_sub(buf_view(&source->bytes), (size_t)offset, wanted);
        return true;
    }

    size_t got;
    if ((!s->file && !s->fs->open(s->fs, source->path, FS_READ, &s->file, err)) ||
        !s->fs->read(s->fs, s->file, offset, s->chunk, wanted, &got, err))
        return false;
    if (got < wanted)
        return err_set(err, ERR_CORRUPT, "%.*s was truncated during the backup",
                       STR_ARG(source->path));

    if (got == w->left_bytes) {
        s->fs->close(s->fs, s->file);
        s->file = NULL;
    }
    *chunk = str_of(s->chunk, got);
    return true;
}

bool backup_stream_next(struct backup_stream *s, struct buf *out, bool *done, struct err *err)
{
    struct str chunk = STR_EMPTY;
    if (!s->writer.manifest)
        backup_writer_init(&s->writer, &s->manifest, out);
    else if (read_chunk(s, &chunk, err))
        backup_writer_add(&s->writer, chunk, out);
    else
        return false;

    *done = s->writer.left_bytes == 0;
    return true;
}
