/* Buffered output and mapped input on top of struct fs. The output buffer is large enough to make
 * the cost of system calls negligible, and small enough to stay in the CPU cache. */
#include "tsdb/block/file.h"

#include "base/minmax.h"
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

bool file_out_open(struct file_out *out, struct fs *fs, struct str path, struct err *err)
{
    *out = (struct file_out){ .fs = fs, .buffer_bytes = FILE_OUT_BUFFER };
    return fs->open(fs, path, FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE, &out->file, err);
}

static void file_out_flush(struct file_out *out)
{
    ASSERT(out->file != NULL);
    if (out->pending.n && out->err.code == ERR_NONE &&
        out->fs->write(out->fs, out->file, out->at, out->pending.p, out->pending.n, &out->err))
        out->at += out->pending.n;
    buf_reset(&out->pending);
}

void file_out_append(struct file_out *out, const void *p, size_t n)
{
    if (out->pending.n + n > out->buffer_bytes)
        file_out_flush(out);
    buf_append(&out->pending, p, n);
}

struct str file_out_read(struct file_out *out, uint64_t at, void *p, size_t n)
{
    size_t got = 0;
    if (at + n > out->at)
        file_out_flush(out);
    if (out->err.code == ERR_NONE && out->fs->read(out->fs, out->file, at, p, n, &got, &out->err) &&
        got < n && at + got < out->at)
        err_set(&out->err, ERR_IO, "file is shorter than the data written to it");
    return out->err.code == ERR_NONE ? str_of(p, got) : STR_EMPTY;
}

bool file_out_finish(struct file_out *out, struct err *err)
{
    file_out_flush(out);
    bool ok = out->err.code == ERR_NONE ? out->fs->sync(out->fs, out->file, err)
                                        : err_copy(err, &out->err);
    file_out_abandon(out);
    return ok;
}

void file_out_abandon(struct file_out *out)
{
    if (out->file)
        out->fs->close(out->fs, out->file);
    buf_deinit(&out->pending);
    *out = (struct file_out){ 0 };
}

bool file_map_open(struct file_map *mapping, struct fs *fs, struct str path, struct err *err)
{
    uint64_t size = 0;
    *mapping = (struct file_map){ .fs = fs };
    bool ok = fs->open(fs, path, FS_READ, &mapping->file, err) &&
              fs->size(fs, mapping->file, &size, err) &&
              (size == 0 || fs->map(fs, mapping->file, &mapping->map, err));
    if (!ok)
        file_map_close(mapping);
    return ok;
}

void file_map_evict(const struct file_map *mapping, uint64_t from, uint64_t upto)
{
    from = from > FAULT_AROUND_BYTES ? from - FAULT_AROUND_BYTES : 0;
    upto = min_u64(upto, mapping->map.n);
    if (mapping->fs->forget && from < upto)
        mapping->fs->forget(mapping->fs, &mapping->map, (size_t)from, (size_t)(upto - from));
}

void file_map_detach(struct file_map *mapping)
{
    if (mapping->file)
        mapping->fs->close(mapping->fs, mapping->file);
    mapping->file = NULL;
}

void file_map_close(struct file_map *mapping)
{
    if (mapping->map.p)
        mapping->fs->unmap(mapping->fs, &mapping->map);
    file_map_detach(mapping);
    *mapping = (struct file_map){ 0 };
}

bool file_names_next(struct str *rest, struct str *name)
{
    return rest->n > 0 && str_split(rest, '\0', name);
}

bool file_name_number(struct str name, uint32_t *n)
{
    uint64_t v;
    if (name.n > 20 || !num_parse_u64(name, 10, &v) || v > INT32_MAX)
        return false;
    *n = (uint32_t)v;
    return true;
}
