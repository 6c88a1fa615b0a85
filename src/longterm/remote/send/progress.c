/* Saves the WAL position of remote write, so that sending resumes there after a restart. Reads and
 * writes the progress file. Each shard has its own checksummed entry, which is smaller than a page,
 * so an update is a single write that affects no other shard. */
#include "longterm/remote/send/progress_int.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/crc.h"

#define HEADER_BYTES 32
#define SHARD_BYTES  56
#define VERSION      1

void progress_deinit(struct progress *p)
{
    mem_free(p->v);
    *p = (struct progress){ 0 };
}

static void put_position(struct buf *b, const struct item_position *p)
{
    buf_le32(b, p->record.segment);
    buf_le32(b, p->index);
    buf_le64(b, p->record.offset);
}

static void put_crc(struct buf *b, size_t from)
{
    buf_le32(b, crc32c(0, b->p + from, b->n - from));
}

static void put_shard(struct buf *b, const struct shard_progress *s)
{
    size_t from = b->n;
    put_position(b, &s->done);
    put_position(b, &s->in_flight_end);
    buf_le64(b, (uint64_t)s->newest_t);
    put_crc(b, from);
    buf_fill(b, 0, SHARD_BYTES - (b->n - from));
}

static struct item_position get_position(const char *p)
{
    return (struct item_position){ .record = { .segment = get_le32(p), .offset = get_le64(p + 8) },
                                   .index = get_le32(p + 4) };
}

static bool crc_matches(struct str all, size_t n)
{
    return crc32c(0, all.p, n) == get_le32(all.p + n);
}

static bool parse(struct str s, struct progress *p)
{
    if (s.n < HEADER_BYTES || !str_starts(s, STR("tocsinRW")) || !crc_matches(s, HEADER_BYTES - 4))
        return false;

    uint64_t version = get_le32(s.p + 8), shards = get_le32(s.p + 12);
    if (version != VERSION || shards > PROGRESS_SHARDS_MAX ||
        s.n < HEADER_BYTES + shards * SHARD_BYTES)
        return false;

    *p = (struct progress){ (size_t)shards, mem_alloc_array((size_t)shards, sizeof *p->v) };
    for (size_t i = 0; i < shards; i++) {
        struct str one = str_sub(s, HEADER_BYTES + i * SHARD_BYTES, SHARD_BYTES);
        if (!crc_matches(one, SHARD_BYTES - 16)) {
            progress_deinit(p);
            return false;
        }
        p->v[i].done = get_position(one.p);
        p->v[i].in_flight_end = get_position(one.p + 16);
        p->v[i].newest_t = (int64_t)get_le64(one.p + 32);
    }
    return true;
}

void progress_open(struct progress_file *f, struct fs *fs, struct str path)
{
    *f = (struct progress_file){ .fs = fs, .path = { mem_dup(path.p, path.n), path.n } };
}

void progress_read(struct fs *fs, struct str path, struct progress *p)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    *p = (struct progress){ 0 };

    if (fs_read_file(fs, path, HEADER_BYTES + (size_t)PROGRESS_SHARDS_MAX * SHARD_BYTES, &b,
                     &err)) {
        if (!parse(buf_view(&b), p))
            log_warn("Failed to read remote write progress, starting at the end of the WAL",
                     LOG_STR("file", path));
    } else if (err.code != ERR_NOT_FOUND) {
        log_warn("Failed to read remote write progress, starting at the end of the WAL",
                 LOG_ERR(&err));
    }
    buf_deinit(&b);
}

static void close_file(struct progress_file *f)
{
    if (f->file)
        f->fs->close(f->fs, f->file);
    f->file = NULL;
}

void progress_close(struct progress_file *f)
{
    close_file(f);
    mem_free((void *)(uintptr_t)f->path.p);
    *f = (struct progress_file){ 0 };
}

bool progress_save(struct progress_file *f, const struct progress *p, struct err *err)
{
    struct buf b = { 0 };
    ASSERT(p->shards > 0); /* A file without shards would mean that no progress is known. */

    buf_c(&b, "tocsinRW");
    buf_le32(&b, VERSION);
    buf_le32(&b, u32_from_size(p->shards));
    buf_fill(&b, 0, HEADER_BYTES - 4 - b.n);
    put_crc(&b, 0);

    for (size_t i = 0; i < p->shards; i++)
        put_shard(&b, &p->v[i]);

    /* Updates of single shards depend on these offsets. */
    ASSERT(b.n == HEADER_BYTES + p->shards * SHARD_BYTES);

    close_file(f);
    bool ok = fs_replace_file(f->fs, f->path, buf_view(&b), err) &&
              f->fs->open(f->fs, f->path, FS_WRITE, &f->file, err);
    buf_deinit(&b);
    return ok;
}

bool progress_update(struct progress_file *f, size_t shard, const struct shard_progress *s,
                     struct err *err)
{
    struct buf b = { 0 };
    if (!f->file)
        return true; /* The last progress_save() failed, and a later one will create the file. */
    put_shard(&b, s);
    bool ok = f->fs->write(f->fs, f->file, HEADER_BYTES + shard * SHARD_BYTES, b.p, b.n, err);
    buf_deinit(&b);
    return ok;
}
