/* Buffered output and mapped input on top of struct fs. The output buffer is large enough to make
 * the cost of system calls negligible, and small enough to stay in the CPU cache. */
#include "tsdb/block/file.h"

#include "base/num.h"

#include <stdarg.h>
#include <stdio.h>

/* The kernel may also map this much before a page that is read, so eviction starts earlier. */
#define FAULT_AROUND_BYTES (256u << 10)

struct str path_print(char out[PATH_BYTES], const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(out, PATH_BYTES, fmt, ap);
    va_end(ap);
    return str_c(out);
}

struct str path_set(struct path *p, const char *fmt, ...)
{
    va_list ap;
    buf_reset(&p->text);
    va_start(ap, fmt);
    buf_vprintf(&p->text, fmt, ap);
    va_end(ap);
    return buf_view(&p->text);
}

void path_deinit(struct path *p)
{
    buf_deinit(&p->text);
}

bool file_out_open(struct file_out *o, struct fs *fs, struct str path, struct err *err)
{
    *o = (struct file_out){ .fs = fs, .buffer_bytes = FILE_OUT_BUFFER };
    return fs->open(fs, path, FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE, &o->file, err);
}

static void file_out_flush(struct file_out *o)
{
    ASSERT(o->file != NULL);
    if (o->pending.n && o->err.code == ERR_NONE &&
        o->fs->write(o->fs, o->file, o->at, o->pending.p, o->pending.n, &o->err))
        o->at += o->pending.n;
    buf_reset(&o->pending);
}

void file_out_append(struct file_out *o, const void *p, size_t n)
{
    if (o->pending.n + n > o->buffer_bytes)
        file_out_flush(o);
    buf_append(&o->pending, p, n);
}

struct str file_out_read(struct file_out *o, uint64_t at, void *p, size_t n)
{
    size_t got = 0;
    if (at + n > o->at)
        file_out_flush(o);
    if (o->err.code == ERR_NONE && o->fs->read(o->fs, o->file, at, p, n, &got, &o->err) &&
        got < n && at + got < o->at)
        err_set(&o->err, ERR_IO, "file is shorter than the data written to it");
    return o->err.code == ERR_NONE ? str_of(p, got) : STR_EMPTY;
}

bool file_out_finish(struct file_out *o, struct err *err)
{
    file_out_flush(o);
    bool ok = o->err.code == ERR_NONE ? o->fs->sync(o->fs, o->file, err) : err_copy(err, &o->err);
    file_out_abandon(o);
    return ok;
}

void file_out_abandon(struct file_out *o)
{
    if (o->file)
        o->fs->close(o->fs, o->file);
    buf_deinit(&o->pending);
    *o = (struct file_out){ 0 };
}

bool file_map_open(struct file_map *m, struct fs *fs, struct str path, struct err *err)
{
    uint64_t size = 0;
    *m = (struct file_map){ .fs = fs };
    bool ok = fs->open(fs, path, FS_READ, &m->file, err) && fs->size(fs, m->file, &size, err) &&
              (size == 0 || fs->map(fs, m->file, &m->map, err));
    if (!ok)
        file_map_close(m);
    return ok;
}

void file_map_evict(const struct file_map *m, uint64_t from, uint64_t upto)
{
    from = from > FAULT_AROUND_BYTES ? from - FAULT_AROUND_BYTES : 0;
    upto = upto < m->map.n ? upto : m->map.n;
    if (m->fs->forget && from < upto)
        m->fs->forget(m->fs, &m->map, (size_t)from, (size_t)(upto - from));
}

void file_map_detach(struct file_map *m)
{
    if (m->file)
        m->fs->close(m->fs, m->file);
    m->file = NULL;
}

void file_map_close(struct file_map *m)
{
    if (m->map.p)
        m->fs->unmap(m->fs, &m->map);
    file_map_detach(m);
    *m = (struct file_map){ 0 };
}

bool names_next(struct str *rest, struct str *name)
{
    return rest->n > 0 && str_split(rest, '\0', name);
}

bool name_number(struct str name, uint32_t *n)
{
    uint64_t v;
    if (name.n > 20 || !num_parse_u64(name, 10, &v) || v > INT32_MAX)
        return false;
    *n = (uint32_t)v;
    return true;
}
