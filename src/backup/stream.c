/* Feeds the archive writer from memory and from block files. At most one file is open at a time. */
#include "backup/stream.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"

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
    struct backup_stream *stream = MEM_NEW(struct backup_stream);
    arena_init(&stream->arena, ARENA_NO_LIMIT);
    stream->manifest.created_at = created_at;
    stream->manifest.tocsin_version = arena_str(&stream->arena, tocsin_version);
    return stream;
}

void backup_stream_free(struct backup_stream *stream)
{
    struct err err = { 0 };
    if (stream->file)
        stream->fs->close(stream->fs, stream->file);
    if (stream->fs && !fs_remove_tree(stream->fs, stream->blocks_dir, &err))
        log_warn("Failed to remove the temporary directory of a backup", LOG_ERR(&err));

    for (size_t i = 0; i < stream->manifest.files_count; i++)
        buf_deinit(&stream->sources[i].bytes);
    backup_writer_deinit(&stream->writer);
    arena_deinit(&stream->arena);
    mem_free(stream);
}

static bool add_source(struct backup_stream *stream, struct str name, uint64_t size_bytes,
                       struct source source, struct err *err)
{
    if (!backup_manifest_add(&stream->manifest, &stream->arena, name, size_bytes, err))
        return false;
    ARENA_RESERVE(&stream->arena, stream->sources, stream->sources_capacity,
                  stream->manifest.files_count);
    stream->sources[stream->manifest.files_count - 1] = source;
    return true;
}

bool backup_stream_add_bytes(struct backup_stream *stream, struct str name, struct buf *bytes,
                             struct err *err)
{
    bool ok = add_source(stream, name, bytes->n, (struct source){ .bytes = *bytes }, err);
    if (!ok)
        buf_deinit(bytes);
    *bytes = (struct buf){ 0 };
    return ok;
}

/* Adds the files below dir under the name `prefix`. Other files that a tool has left in a block are
 * omitted, because the TSDB does not read them. */
static bool add_directory(struct backup_stream *stream, struct str dir, struct str prefix,
                          struct err *err)
{
    struct buf entries = { 0 };
    struct str entry;
    bool ok = stream->fs->list(stream->fs, dir, &entries, err);

    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);) {
        const struct str path =
            arena_printf(&stream->arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(entry));
        const struct str name =
            arena_printf(&stream->arena, "%.*s/%.*s", STR_ARG(prefix), STR_ARG(entry));
        struct fs_stat status;
        ok = stream->fs->stat(stream->fs, path, &status, err);
        if (ok && status.is_dir)
            ok = add_directory(stream, path, name, err);
        else if (ok && backup_is_block_file(name))
            ok = add_source(stream, name, status.size_bytes, (struct source){ .path = path }, err);
    }

    buf_deinit(&entries);
    return ok;
}

bool backup_stream_add_blocks(struct backup_stream *stream, struct fs *fs, struct str dir,
                              struct err *err)
{
    ASSERT(!stream->fs);
    stream->fs = fs;
    stream->blocks_dir = arena_str(&stream->arena, dir);
    return add_directory(stream, stream->blocks_dir, backup_part_name(BACKUP_PART_TSDB), err);
}

/* Reads the next chunk of the writer's current file. */
static bool read_chunk(struct backup_stream *stream, struct str *chunk, struct err *err)
{
    const struct backup_writer *writer = &stream->writer;
    const struct source *source = &stream->sources[writer->file];
    const uint64_t offset = stream->manifest.files[writer->file].size_bytes - writer->left_bytes;
    const size_t wanted_bytes = (size_t)min_u64(writer->left_bytes, CHUNK_BYTES);
    if (source->path.n == 0) {
        *chunk = str_sub(buf_view(&source->bytes), (size_t)offset, wanted_bytes);
        return true;
    }

    size_t read_bytes;
    if ((!stream->file &&
         !stream->fs->open(stream->fs, source->path, FS_READ, &stream->file, err)) ||
        !stream->fs->read(stream->fs, stream->file, offset, stream->chunk, wanted_bytes,
                          &read_bytes, err))
        return false;
    if (read_bytes < wanted_bytes)
        return err_set(err, ERR_CORRUPT, "%.*s was truncated during the backup",
                       STR_ARG(source->path));

    if (read_bytes == writer->left_bytes) {
        stream->fs->close(stream->fs, stream->file);
        stream->file = NULL;
    }
    *chunk = str_of(stream->chunk, read_bytes);
    return true;
}

bool backup_stream_next(struct backup_stream *stream, struct buf *out, bool *done, struct err *err)
{
    struct str chunk = STR_EMPTY;
    if (!stream->writer.manifest) /* This is the first call. */
        backup_writer_init(&stream->writer, &stream->manifest, out);
    else if (read_chunk(stream, &chunk, err))
        backup_writer_add(&stream->writer, chunk, out);
    else
        return false;

    *done = stream->writer.left_bytes == 0;
    return true;
}
