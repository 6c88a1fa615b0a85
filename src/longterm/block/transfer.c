/* Uploads, downloads, removes and marks blocks, following rules O1 to O4 in bucketblocks.h. */
#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "longterm/block/bucketblocks.h"
#include "tsdb/block/file.h"

#define READ_BUFFER_BYTES ((size_t)128 << 10)

const char *const block_mark_names[BLOCK_MARKS] = {
    [MARK_DELETION] = "deletion-mark.json",
    [MARK_NO_COMPACT] = "no-compact-mark.json",
    [MARK_NO_DOWNSAMPLE] = "no-downsample-mark.json",
};

/* ---- upload ---- */

struct upload {
    struct bucket *bucket;
    struct fs *fs;
    struct str dir;
    const struct ulid *ulid;
    bool hashes;
    struct arena arena;
    struct thanos_meta thanos; /* The metadata to be uploaded. */
    size_t files_capacity;
};

static bool hash_file(struct upload *upload, struct str path, struct str *hex, struct err *err)
{
    struct fs_file *file;
    struct buf text = { 0 };
    uint8_t sum[SHA256_BYTES];
    if (!upload->fs->open(upload->fs, path, FS_READ, &file, err))
        return false;

    struct hash_stream *hash = hash_sha256_start();
    char *buffer = mem_alloc(READ_BUFFER_BYTES);
    uint64_t offset = 0;
    bool ok;
    for (;;) {
        size_t got;
        ok = upload->fs->read(upload->fs, file, offset, buffer, READ_BUFFER_BYTES, &got, err);
        if (!ok || got == 0)
            break;
        hash_add(hash, str_of(buffer, got));
        offset += got;
    }

    hash_end(hash, sum);
    hex_encode(str_of((const char *)sum, sizeof sum), &text);
    *hex = arena_str_take(&upload->arena, &text);
    mem_free(buffer);
    upload->fs->close(upload->fs, file);
    return ok;
}

static struct thanos_file *add_file(struct upload *upload, struct str name)
{
    struct thanos_meta *thanos = &upload->thanos;
    ARENA_RESERVE(&upload->arena, thanos->files, upload->files_capacity, thanos->files_count + 1);
    thanos->files[thanos->files_count] =
        (struct thanos_file){ .name = arena_str(&upload->arena, name), .sha256 = STR_EMPTY };
    return &thanos->files[thanos->files_count++];
}

static bool upload_file(struct upload *upload, struct str name, struct err *err)
{
    struct fs_stat st;
    struct thanos_file *file = add_file(upload, name);
    struct str path = PATH("%.*s/%.*s", STR_ARG(upload->dir), STR_ARG(name));
    if (!upload->fs->stat(upload->fs, path, &st, err) ||
        (upload->hashes && !hash_file(upload, path, &file->sha256, err)))
        return false;
    file->size_bytes = st.size_bytes;
    return bucket_put_file(upload->bucket, PATH("%s/%.*s", upload->ulid->text, STR_ARG(name)),
                           upload->fs, path, err) ||
           err_wrap(err, "upload %.*s", STR_ARG(name));
}

static bool upload_chunks(struct upload *upload, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    bool ok =
        upload->fs->list(upload->fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(upload->dir)), &names, err);
    rest = buf_view(&names);
    while (ok && file_names_next(&rest, &name))
        ok = upload_file(upload, PATH(NAME_CHUNKS "/%.*s", STR_ARG(name)), err);
    buf_deinit(&names);
    return ok;
}

bool bucket_block_put_meta(struct bucket *bucket, struct block_meta *meta,
                           const struct thanos_meta *thanos, struct err *err)
{
    struct buf json = { 0 };
    thanos_meta_write(meta, thanos);
    block_meta_encode(meta, &json);
    buf_byte(&json, '\n');
    bool ok = bucket_put(bucket, PATH("%s/" NAME_META, meta->ulid.text), buf_view(&json), err);
    buf_deinit(&json);
    return ok;
}

bool bucket_block_upload(struct bucket *bucket, struct fs *fs, struct str dir,
                         const struct thanos_meta *thanos, bool hashes, wall_ms now,
                         struct err *err)
{
    struct block_meta meta;
    struct err ignored;
    if (!block_meta_read(fs, dir, &meta, err))
        return false;

    /* A compactor would delete a block without sources as a duplicate. */
    if (block_meta_is_copied(&meta))
        block_meta_add_source(&meta, &meta.ulid);

    struct upload upload = { .bucket = bucket,
                             .fs = fs,
                             .dir = dir,
                             .ulid = &meta.ulid,
                             .hashes = hashes,
                             .thanos = *thanos };
    upload.thanos.files = NULL;
    upload.thanos.files_count = 0;
    arena_init(&upload.arena, ARENA_NO_LIMIT);

    bool has_labels =
        thanos->labels.n > 0 ||
        err_set(err, ERR_INVALID, "empty external labels are not allowed for Thanos block");
    bool data_uploaded =
        has_labels && upload_chunks(&upload, err) && upload_file(&upload, STR(NAME_INDEX), err);
    add_file(&upload, STR(NAME_META));
    upload.thanos.uploaded = wire_time_from_ms(now);

    /* meta.json may exist even if its upload reports a failure. The block is then complete, so it
     * is not removed. */
    bool ok = data_uploaded && (bucket_block_put_meta(bucket, &meta, &upload.thanos, err) ||
                                err_wrap(err, "upload meta.json"));
    if (!ok)
        err_wrap(err, "block %s", meta.ulid.text);

    /* If this removal fails, the compactor later removes the partial block. */
    if (has_labels && !data_uploaded)
        (void)!bucket_remove_dir(bucket, ulid_str(&meta.ulid), &ignored);

    arena_deinit(&upload.arena);
    block_meta_deinit(&meta);
    return ok;
}

/* ---- download ---- */

struct download {
    struct bucket *bucket;
    struct fs *fs;
    struct str dir;
};

/* Accepts only the file names of a block, so that an object name cannot escape the download
 * directory. */
static bool is_file_of_block(struct str name)
{
    if (str_eq(name, STR(NAME_INDEX)) || str_eq(name, STR(NAME_TOMBSTONES)))
        return true;
    uint32_t number;
    return str_starts(name, STR(NAME_CHUNKS "/")) &&
           file_name_number(str_from(name, strlen(NAME_CHUNKS "/")), &number);
}

static bool fetch_object(void *arg, const struct bucket_object *object, struct err *err)
{
    struct download *download = arg;
    /* Remove the leading "<ULID>/". */
    struct str name = str_from(object->name, ULID_TEXT + 1);
    return !is_file_of_block(name) ||
           bucket_get_file(download->bucket, object->name, download->fs,
                           PATH("%.*s/%.*s", STR_ARG(download->dir), STR_ARG(name)), err);
}

static bool write_file(struct fs *fs, struct str path, struct str bytes, struct err *err)
{
    struct fs_file *file;
    if (!fs->open(fs, path, FS_WRITE | FS_CREATE | FS_TRUNCATE, &file, err))
        return false;
    bool ok = fs->write(fs, file, 0, bytes.p, bytes.n, err);
    fs->close(fs, file);
    return ok;
}

bool bucket_block_download(struct bucket *bucket, const struct ulid *ulid, struct fs *fs,
                           struct str dir, struct err *err)
{
    struct download download = { .bucket = bucket, .fs = fs, .dir = dir };
    struct buf meta = { 0 };

    /* meta.json is fetched first, because the block does not exist without it. */
    bool ok =
        bucket_get(bucket, PATH("%s/" NAME_META, ulid->text), /*offset=*/0, META_BYTES_MAX, &meta,
                   err) &&
        fs_mkdir_all(fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(dir)), err) &&
        bucket_list(bucket, ulid_str(ulid), /*recursive=*/true, fetch_object, &download, err) &&
        write_file(fs, PATH("%.*s/" NAME_META, STR_ARG(dir)), buf_view(&meta), err);
    buf_deinit(&meta);
    return ok || err_wrap(err, "block %s", ulid->text);
}

/* ---- removal ---- */

struct removal {
    struct bucket *bucket;
    struct str deletion_mark;
};

/* Removes a listed object unless it is the deletion mark, which must be removed last (O2). */
static bool remove_object(void *arg, const struct bucket_object *object, struct err *err)
{
    struct removal *removal = arg;
    return str_eq(object->name, removal->deletion_mark) ||
           bucket_remove(removal->bucket, object->name, err);
}

bool bucket_block_remove(struct bucket *bucket, const struct ulid *ulid, struct err *err)
{
    struct removal removal = { .bucket = bucket,
                               .deletion_mark =
                                   PATH("%s/%s", ulid->text, block_mark_names[MARK_DELETION]) };
    bool ok =
        bucket_remove(bucket, PATH("%s/" NAME_META, ulid->text), err) &&
        bucket_list(bucket, ulid_str(ulid), /*recursive=*/true, remove_object, &removal, err) &&
        bucket_remove(bucket, removal.deletion_mark, err);
    return ok || err_wrap(err, "remove block %s", ulid->text);
}

/* ---- marks ---- */

static void mark_encode(const struct ulid *ulid, enum block_mark mark, struct str reason,
                        struct str details, wall_ms now, struct buf *out)
{
    static const char *const times[BLOCK_MARKS] = { "deletion_time", "no_compact_time",
                                                    "no_downsample_time" };
    struct json_writer writer;
    json_writer_init(&writer, out);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), ulid_str(ulid));
    jw_kv_i64(&writer, STR("version"), 1);
    if (details.n)
        jw_kv(&writer, STR("details"), details);
    jw_kv_i64(&writer, str_c(times[mark]), now / 1000);
    if (mark != MARK_DELETION)
        jw_kv(&writer, STR("reason"), reason);
    jw_object_end(&writer);
}

bool bucket_block_mark(struct bucket *bucket, const struct ulid *ulid, enum block_mark mark,
                       struct str reason, struct str details, wall_ms now, bool *added,
                       struct err *err)
{
    ASSERT(mark < BLOCK_MARKS);
    struct buf json = { 0 };
    bool exists;
    struct str name = PATH("%s/%s", ulid->text, block_mark_names[mark]);

    bool ok = bucket_exists(bucket, name, &exists, err);
    if (ok && !exists) {
        mark_encode(ulid, mark, reason, details, now, &json);
        ok = bucket_put(bucket, name, buf_view(&json), err);
    }

    if (ok && added)
        *added = !exists;
    buf_deinit(&json);
    return ok || err_wrap(err, "mark block %s", ulid->text);
}

bool bucket_block_unmark(struct bucket *bucket, const struct ulid *ulid, enum block_mark mark,
                         struct err *err)
{
    ASSERT(mark < BLOCK_MARKS);
    bool ok = bucket_remove(bucket, PATH("%s/%s", ulid->text, block_mark_names[mark]), err);
    return ok || err_wrap(err, "remove mark from block %s", ulid->text);
}
