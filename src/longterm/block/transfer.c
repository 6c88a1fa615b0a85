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
    size_t capacity;
};

static bool hash_file(struct upload *u, struct str path, struct str *hex, struct err *err)
{
    struct fs_file *file;
    struct buf text = { 0 };
    uint8_t sum[SHA256_BYTES];
    if (!u->fs->open(u->fs, path, FS_READ, &file, err))
        return false;

    struct hash_stream *h = hash_sha256_start();
    char *buffer = mem_alloc(READ_BUFFER_BYTES);
    size_t got;
    bool ok;
    for (uint64_t at = 0;
         (ok = u->fs->read(u->fs, file, at, buffer, READ_BUFFER_BYTES, &got, err)) && got;
         at += got)
        hash_add(h, str_of(buffer, got));

    hash_end(h, sum);
    hex_encode(str_of((const char *)sum, sizeof sum), &text);
    *hex = arena_str_take(&u->arena, &text);
    mem_free(buffer);
    u->fs->close(u->fs, file);
    return ok;
}

static struct thanos_file *add_file(struct upload *u, struct str name)
{
    struct thanos_meta *t = &u->thanos;
    ARENA_RESERVE(&u->arena, t->files, u->capacity, t->files_count + 1);
    t->files[t->files_count] =
        (struct thanos_file){ .name = arena_str(&u->arena, name), .sha256 = STR_EMPTY };
    return &t->files[t->files_count++];
}

static bool upload_file(struct upload *u, struct str name, struct err *err)
{
    struct fs_stat st;
    struct thanos_file *f = add_file(u, name);
    struct str path = PATH("%.*s/%.*s", STR_ARG(u->dir), STR_ARG(name));
    if (!u->fs->stat(u->fs, path, &st, err) || (u->hashes && !hash_file(u, path, &f->sha256, err)))
        return false;
    f->size_bytes = st.size_bytes;
    return bucket_put_file(u->bucket, PATH("%s/%.*s", u->ulid->text, STR_ARG(name)), u->fs, path,
                           err) ||
           err_wrap(err, "upload %.*s", STR_ARG(name));
}

static bool upload_chunks(struct upload *u, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    bool ok = u->fs->list(u->fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(u->dir)), &names, err);
    for (rest = buf_view(&names); ok && names_next(&rest, &name);)
        ok = upload_file(u, PATH(NAME_CHUNKS "/%.*s", STR_ARG(name)), err);
    buf_deinit(&names);
    return ok;
}

bool bucket_block_put_meta(struct bucket *b, struct block_meta *m, const struct thanos_meta *t,
                           struct err *err)
{
    struct buf json = { 0 };
    thanos_meta_write(m, t);
    block_meta_encode(m, &json);
    buf_byte(&json, '\n');
    bool ok = bucket_put(b, PATH("%s/" NAME_META, m->ulid.text), buf_view(&json), err);
    buf_deinit(&json);
    return ok;
}

bool bucket_block_upload(struct bucket *b, struct fs *fs, struct str dir,
                         const struct thanos_meta *t, bool hashes, wall_ms now, struct err *err)
{
    struct block_meta m;
    struct err ignored;
    if (!block_meta_read(fs, dir, &m, err))
        return false;

    struct upload u = {
        .bucket = b, .fs = fs, .dir = dir, .ulid = &m.ulid, .hashes = hashes, .thanos = *t
    };
    u.thanos.files = NULL;
    u.thanos.files_count = 0;
    arena_init(&u.arena, ARENA_NO_LIMIT);

    bool labelled =
        t->labels.n > 0 ||
        err_set(err, ERR_INVALID, "empty external labels are not allowed for Thanos block");
    bool sent = labelled && upload_chunks(&u, err) && upload_file(&u, STR(NAME_INDEX), err);
    add_file(&u, STR(NAME_META));
    u.thanos.uploaded = wire_time_from_ms(now);

    /* meta.json may exist even if its upload reports a failure. The block is then complete, so it
     * is not removed. */
    bool ok =
        sent && (bucket_block_put_meta(b, &m, &u.thanos, err) || err_wrap(err, "upload meta.json"));
    if (!ok)
        err_wrap(err, "block %s", m.ulid.text);

    /* If this removal fails, the compactor later removes the partial block. */
    if (labelled && !sent)
        (void)!bucket_remove_dir(b, ulid_str(&m.ulid), &ignored);

    arena_deinit(&u.arena);
    block_meta_deinit(&m);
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
           name_number(str_from(name, strlen(NAME_CHUNKS "/")), &number);
}

static bool fetch_object(void *arg, const struct bucket_object *o, struct err *err)
{
    struct download *d = arg;
    struct str name = str_from(o->name, ULID_TEXT + 1);
    return !is_file_of_block(name) ||
           bucket_get_file(d->bucket, o->name, d->fs,
                           PATH("%.*s/%.*s", STR_ARG(d->dir), STR_ARG(name)), err);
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

bool bucket_block_download(struct bucket *b, const struct ulid *u, struct fs *fs, struct str dir,
                           struct err *err)
{
    struct download d = { .bucket = b, .fs = fs, .dir = dir };
    struct buf meta = { 0 };

    /* meta.json is fetched first, because the block does not exist without it. */
    bool ok = bucket_get(b, PATH("%s/" NAME_META, u->text), 0, META_BYTES_MAX, &meta, err) &&
              fs_mkdir_all(fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(dir)), err) &&
              bucket_list(b, ulid_str(u), true, fetch_object, &d, err) &&
              write_file(fs, PATH("%.*s/" NAME_META, STR_ARG(dir)), buf_view(&meta), err);
    buf_deinit(&meta);
    return ok || err_wrap(err, "block %s", u->text);
}

/* ---- removal ---- */

struct removal {
    struct bucket *bucket;
    struct str last;
};

static bool remove_object(void *arg, const struct bucket_object *o, struct err *err)
{
    struct removal *r = arg;
    return str_eq(o->name, r->last) || bucket_remove(r->bucket, o->name, err);
}

bool bucket_block_remove(struct bucket *b, const struct ulid *u, struct err *err)
{
    struct removal r = { .bucket = b,
                         .last = PATH("%s/%s", u->text, block_mark_names[MARK_DELETION]) };
    bool ok = bucket_remove(b, PATH("%s/" NAME_META, u->text), err) &&
              bucket_list(b, ulid_str(u), true, remove_object, &r, err) &&
              bucket_remove(b, r.last, err);
    return ok || err_wrap(err, "remove block %s", u->text);
}

/* ---- marks ---- */

static void mark_encode(const struct ulid *u, enum block_mark mark, struct str reason,
                        struct str details, wall_ms now, struct buf *out)
{
    static const char *const times[BLOCK_MARKS] = { "deletion_time", "no_compact_time",
                                                    "no_downsample_time" };
    struct json_writer w;
    json_writer_init(&w, out);
    jw_object(&w);
    jw_kv(&w, STR("id"), ulid_str(u));
    jw_kv_i64(&w, STR("version"), 1);
    if (details.n)
        jw_kv(&w, STR("details"), details);
    jw_kv_i64(&w, str_c(times[mark]), now / 1000);
    if (mark != MARK_DELETION)
        jw_kv(&w, STR("reason"), reason);
    jw_object_end(&w);
}

bool bucket_block_mark(struct bucket *b, const struct ulid *u, enum block_mark mark,
                       struct str reason, struct str details, wall_ms now, bool *added,
                       struct err *err)
{
    ASSERT(mark < BLOCK_MARKS);
    struct buf json = { 0 };
    bool exists;
    struct str name = PATH("%s/%s", u->text, block_mark_names[mark]);

    bool ok = bucket_exists(b, name, &exists, err);
    if (ok && !exists) {
        mark_encode(u, mark, reason, details, now, &json);
        ok = bucket_put(b, name, buf_view(&json), err);
    }

    if (ok && added)
        *added = !exists;
    buf_deinit(&json);
    return ok || err_wrap(err, "mark block %s", u->text);
}

bool bucket_block_unmark(struct bucket *b, const struct ulid *u, enum block_mark mark,
                         struct err *err)
{
    ASSERT(mark < BLOCK_MARKS);
    bool ok = bucket_remove(b, PATH("%s/%s", u->text, block_mark_names[mark]), err);
    return ok || err_wrap(err, "remove mark from block %s", u->text);
}
