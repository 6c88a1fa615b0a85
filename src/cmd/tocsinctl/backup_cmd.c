/* The subcommands `backup` and `restore`.
 *
 * A backup requests one archive from each component of the server, verifies both, and writes them as
 * one. The merged manifest must be written first, so the small archive of the Alertmanager component
 * is held in memory. The archive of the Prometheus component, which can have the TSDB, is passed on
 * in chunks. The output lacks its checksums until every input has been verified, so that a failed
 * backup to a pipe is never a valid archive.
 *
 * Both subcommands catch SIGINT, SIGTERM and SIGHUP in order to remove their incomplete files. */
#include "cmd/tocsinctl/ctl.h"

#include "backup/unpack.h"
#include "io/os/clock_io.h"
#include "io/os/disk_space.h"
#include "io/os/fs_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    READ_BYTES = 256 * 1024,
    INTERRUPT_POLL_MS = 100,
    PROGRESS_LINE_INTERVAL_MS = 5000,

    /* The server responds only after it has waited for a compaction and written the head. */
    TSDB_SNAPSHOT_TIMEOUT_MS = 60 * 60 * 1000,
};

#define HELD_BYTES_MAX ((uint64_t)1 << 30)

/* ---- Interruption ---- */

static atomic_bool interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = true;
}

static void catch_signals(void)
{
    /* Without SA_RESTART, a blocked write to a pipe returns. */
    const struct sigaction stop = { .sa_handler = on_signal }, ignore = { .sa_handler = SIG_IGN };
    sigaction(SIGINT, &stop, NULL);
    sigaction(SIGTERM, &stop, NULL);
    sigaction(SIGXFSZ, &ignore, NULL);

    /* A command that was started with nohup continues to ignore SIGHUP. */
    struct sigaction before;
    if (sigaction(SIGHUP, NULL, &before) == 0 && before.sa_handler != SIG_IGN)
        sigaction(SIGHUP, &stop, NULL);
}

static bool check_interrupted(struct err *err)
{
    return !interrupted || err_set(err, ERR_CANCELLED, "interrupted by a signal");
}

/* ---- Reporting ---- */

static struct str size_text(struct ctl *c, uint64_t bytes)
{
    static const char *const units[] = { "KiB", "MiB", "GiB", "TiB" };
    if (bytes < 1024)
        return arena_printf(c->arena, "%u B", (unsigned)bytes);

    size_t unit = 0;
    uint64_t tenths = bytes * 10 / 1024;
    for (; tenths >= 10240 && unit + 1 < ARRAY_LEN(units); unit++)
        tenths /= 1024;
    return arena_printf(c->arena, "%llu.%u %s", (unsigned long long)(tenths / 10),
                        (unsigned)(tenths % 10), units[unit]);
}

struct progress {
    const char *what;
    uint64_t done_bytes, total_bytes;
    mono_ms line_at; /* The earliest time for the next line in a log. */
};

static struct progress progress_start(const char *what, uint64_t total_bytes)
{
    return (struct progress){ .what = what,
                              .total_bytes = total_bytes,
                              .line_at = mono_add(clock_mono(), PROGRESS_LINE_INTERVAL_MS) };
}

/* Redraws the progress line on a terminal. Otherwise it prints a line now and then, because backups
 * often run in a job or through `kubectl exec`. */
static void progress_add(struct ctl *c, struct progress *p, size_t bytes)
{
    p->done_bytes += bytes;
    const double part = (double)p->done_bytes / (double)p->total_bytes;
    ctl_progress(c, p->what, part);
    if (mono_before(clock_mono(), p->line_at) || c->f.quiet || isatty(STDERR_FILENO))
        return;

    p->line_at = mono_add(clock_mono(), PROGRESS_LINE_INTERVAL_MS);
    (void)ctl_write(stderr, arena_printf(c->arena, "%s: %d%% of %.*s\n", p->what, (int)(part * 100),
                                         STR_ARG(size_text(c, p->total_bytes))));
}

/* Appends the result of a subcommand: the manifest for -o json, and otherwise the headline and a line
 * for each part. `notes` holds a text for the end of each line, and may be NULL. */
static void write_summary(struct ctl *c, const struct backup_manifest *m, const char *headline,
                          const struct str *notes, struct buf *out)
{
    if (c->f.quiet)
        return;
    if (str_eq(c->f.output, STR("json"))) {
        backup_manifest_encode(m, out);
        return;
    }

    buf_printf(out, "%s the backup of ", headline);
    rfc3339_write_ms(out, wire_time_from_ms(m->created_at));
    buf_c(out, ":\n");
    for (enum backup_part part = 0; part < BACKUP_PARTS; part++) {
        uint64_t bytes;
        const size_t count = backup_manifest_measure(m, part, &bytes);
        const struct str note = notes ? notes[part] : STR_EMPTY;
        if (count)
            buf_printf(out, "  %.*s: %zu file%s, %.*s%.*s\n", STR_ARG(backup_part_name(part)),
                       count, count == 1 ? "" : "s", STR_ARG(size_text(c, bytes)), STR_ARG(note));
    }
}

static bool is_standard_stream(struct str path)
{
    return str_eq(path, STR("-"));
}

/* ---- The output of a backup ---- */

struct output {
    int fd;
    const char *path;      /* The destination, or a description of standard output. */
    const char *temporary; /* The file that is written, or NULL for standard output. */
};

static bool output_open(struct ctl *c, struct output *o)
{
    if (is_standard_stream(c->f.backup_file)) {
        *o = (struct output){ .fd = STDOUT_FILENO, .path = "standard output" };
        return !isatty(STDOUT_FILENO) ||
               err_set(&c->err, ERR_INVALID, "cannot write an archive to a terminal");
    }

    /* The final rename would replace a device or a link, such as /dev/stdout. */
    struct stat st;
    *o = (struct output){ .path = arena_cstr(c->arena, c->f.backup_file) };
    if (lstat(o->path, &st) == 0 && !S_ISREG(st.st_mode))
        return err_set(&c->err, ERR_INVALID,
                       "%s is not a regular file; use - to write to standard output", o->path);

    /* mkstemp() makes the file readable only by its owner. */
    struct buf name = { 0 };
    buf_printf(&name, "%s.tmp-XXXXXX", o->path);
    o->fd = mkstemp(name.p);
    bool ok = o->fd >= 0 || err_errno(&c->err, errno, "create %s", o->path);
    o->temporary = arena_str_take(c->arena, &name).p;
    return ok;
}

static bool output_write(const struct output *o, struct str bytes, struct err *err)
{
    while (bytes.n) {
        if (!check_interrupted(err))
            return false;
        const ssize_t n = write(o->fd, bytes.p, bytes.n);
        if (n >= 0)
            bytes = str_from(bytes, (size_t)n);
        else if (errno == EAGAIN)
            (void)poll(&(struct pollfd){ .fd = o->fd, .events = POLLOUT }, 1, INTERRUPT_POLL_MS);
        else if (errno != EINTR)
            return err_errno(err, errno, "write %s", o->path);
    }
    return true;
}

/* Replaces the destination durably with the temporary file. */
static bool output_commit(const struct output *o, struct err *err)
{
    if (!o->temporary)
        return true;
    if (fsync(o->fd) != 0)
        return err_errno(err, errno, "sync %s", o->path);

    struct fs *fs = fs_posix();
    return fs->rename(fs, str_c(o->temporary), str_c(o->path), err) &&
           fs->sync_dir(fs, fs_dir_of(str_c(o->path)), err);
}

/* Closes the temporary file, and removes it unless it was renamed. */
static void output_close(const struct output *o)
{
    if (o->temporary) {
        close(o->fd);
        unlink(o->temporary);
    }
}

/* ---- backup ---- */

struct backup {
    struct ctl *c;
    struct output output;
    struct backup_manifest manifest; /* The merged manifest. */
    struct backup_writer writer;
    struct buf unwritten; /* Bytes that the writer has produced. */
    struct progress progress;

    bool is_last_archive; /* The archive that is being read completes the manifest. */
    struct buf held;      /* The contents of the files of the earlier archive. */
};

/* Appends the contents of consecutive files to the output. */
static bool write_contents(struct backup *b, struct str bytes, struct err *err)
{
    while (bytes.n) {
        const uint64_t left = b->writer.left_bytes;
        const struct str chunk = str_sub(bytes, 0, left < READ_BYTES ? (size_t)left : READ_BYTES);
        bytes = str_from(bytes, chunk.n);
        backup_writer_add(&b->writer, chunk, &b->unwritten);

        /* The last chunk and the checksums wait until the input has been verified. */
        if (b->writer.left_bytes) {
            if (!output_write(&b->output, buf_view(&b->unwritten), err))
                return false;
            buf_reset(&b->unwritten);
        }
        progress_add(b->c, &b->progress, chunk.n);
    }
    return true;
}

static bool merge_manifest(void *arg, const struct backup_manifest *m, struct err *err)
{
    struct backup *b = arg;
    if (!b->manifest.tocsin_version.p) {
        b->manifest.created_at = m->created_at;
        b->manifest.tocsin_version = arena_str(b->c->arena, m->tocsin_version);
    }
    for (const struct backup_file *f = m->files; f && f < m->files + m->files_count; f++)
        if (!backup_manifest_add(&b->manifest, b->c->arena, f->name, f->size_bytes, err))
            return false;

    if (!b->is_last_archive)
        return m->total_bytes <= HELD_BYTES_MAX ||
               err_set(err, ERR_LIMIT, "the alerting data exceeds 1 GiB");
    if (b->manifest.files_count == 0)
        return err_set(err, ERR_NOT_FOUND, "the server has no data to back up%s",
                       b->c->f.backup_tsdb ? "" : " other than its samples, which need --tsdb");

    b->progress = progress_start("Backing up", b->manifest.total_bytes);
    backup_writer_init(&b->writer, &b->manifest, &b->unwritten);
    bool ok = write_contents(b, buf_view(&b->held), err);
    buf_deinit(&b->held);
    return ok;
}

static bool merge_contents(void *arg, const struct backup_file *file, uint64_t offset,
                           struct str bytes, struct err *err)
{
    struct backup *b = arg;
    (void)file;
    (void)offset;
    if (b->is_last_archive)
        return write_contents(b, bytes, err);
    buf_str(&b->held, bytes);
    return true;
}

static bool feed_reader(void *reader, struct str bytes, struct err *err)
{
    return backup_reader_feed(reader, bytes, err);
}

/* Requests the archive of one component, verifies it, and adds it to the backup. */
static bool fetch_archive(struct backup *b, struct str path, int64_t first_byte_ms)
{
    struct backup_reader *reader =
        backup_reader_new(&(struct backup_visitor){ merge_manifest, merge_contents, b });
    const struct ctl_download download = { .path = path,
                                           .first_byte_ms = first_byte_ms,
                                           .cancelled = &interrupted,
                                           .receive = feed_reader,
                                           .arg = reader };
    bool ok = ctl_download(b->c, &download) && backup_reader_finish(reader, &b->c->err);
    backup_reader_free(reader);
    return ok;
}

static bool fetch_archives(struct backup *b)
{
    struct ctl *c = b->c;
    struct str body;
    if (!ctl_api_ok(c, "GET", STR("/tocsin/session"), STR_EMPTY, "/tocsin/session", "getSession",
                    &body))
        return false;
    json_t *session = ctl_json_parse(body, &c->err);
    if (!session)
        return false;
    const bool has_alerts = js_bool(session, "alerts"), has_metrics = js_bool(session, "metrics");
    json_decref(session);

    if (!has_alerts && !has_metrics)
        return err_set(&c->err, ERR_INVALID, "the server has no component with data to back up");
    if (c->f.backup_tsdb && !has_metrics)
        return err_set(&c->err, ERR_INVALID, "--tsdb: the server has no TSDB");

    b->is_last_archive = !has_metrics;
    if (has_alerts && !fetch_archive(b, STR("/api/v2/tocsin/backup"), 0))
        return false;

    b->is_last_archive = true;
    if (!c->f.backup_tsdb)
        return !has_metrics || fetch_archive(b, STR("/api/v1/admin/backup"), 0);
    ctl_progress(c, "Waiting for a snapshot of the TSDB", 0);
    return fetch_archive(b, STR("/api/v1/admin/backup?tsdb=true"), TSDB_SNAPSHOT_TIMEOUT_MS);
}

int ctl_backup(struct ctl *c)
{
    struct backup b = { .c = c };
    if (!ctl_connect(c))
        return ctl_fail(c);
    catch_signals();
    if (!output_open(c, &b.output))
        return ctl_fail(c);

    bool ok = fetch_archives(&b) && output_write(&b.output, buf_view(&b.unwritten), &c->err) &&
              output_commit(&b.output, &c->err);
    ctl_progress_erase(c);
    output_close(&b.output);
    backup_writer_deinit(&b.writer);
    buf_deinit(&b.unwritten);
    buf_deinit(&b.held);
    if (!ok)
        return ctl_fail(c);

    struct buf aside = { 0 }; /* The summary must not follow an archive on standard output. */
    write_summary(c, &b.manifest, "Saved", NULL, b.output.temporary ? &c->out : &aside);
    (void)ctl_write(stderr, buf_view(&aside));
    buf_deinit(&aside);
    return 0;
}

/* ---- restore ---- */

struct restore {
    struct ctl *c;
    struct str dirs[BACKUP_PARTS]; /* Empty for a part that is not written. */
    bool skips[BACKUP_PARTS];
    const struct backup_manifest *manifest;
    struct backup_unpacker *unpacker;
    struct progress progress;
};

/* Sets the destination of each part from the flags. */
static bool choose_destinations(struct ctl *c, struct restore *r)
{
    const struct ctl_flags *f = &c->f;
    r->dirs[BACKUP_PART_ALERTING] = f->storage_path.n ? f->storage_path : f->tsdb_path;
    r->dirs[BACKUP_PART_RULES] = f->ruler_path;
    r->dirs[BACKUP_PART_TSDB] = f->tsdb_path.n ? f->tsdb_path : f->storage_path;

    for (size_t i = 0; i < f->skipped_parts.n; i++) {
        enum backup_part part = 0;
        while (part < BACKUP_PARTS && !str_eq(backup_part_name(part), f->skipped_parts.v[i]))
            part++;
        if (part == BACKUP_PARTS)
            return err_set(&c->err, ERR_INVALID,
                           "--skip: expected alerting, rules or tsdb, got \"%.*s\"",
                           STR_ARG(f->skipped_parts.v[i]));
        r->skips[part] = true;
    }

    for (size_t part = 0; part < BACKUP_PARTS; part++) {
        r->skips[part] |= f->verify_only;
        if (r->skips[part])
            r->dirs[part] = STR_EMPTY;
    }
    return true;
}

/* Fails if the file system that will hold dir has fewer than needed_bytes available. */
static bool check_space(struct ctl *c, struct str dir, uint64_t needed_bytes, struct err *err)
{
    struct disk_space space;
    struct str existing = dir;
    while (!disk_space_measure(existing, &space)) {
        if (str_eq(existing, fs_dir_of(existing)))
            return true;
        existing = fs_dir_of(existing);
    }

    /* Some network file systems report no size. */
    if (space.total_bytes == 0 || space.available_bytes >= needed_bytes)
        return true;
    return err_set(err, ERR_LIMIT, "directory \"%.*s\" needs %.*s, but only %.*s is available",
                   STR_ARG(dir), STR_ARG(size_text(c, needed_bytes)),
                   STR_ARG(size_text(c, space.available_bytes)));
}

static bool begin_restore(void *arg, const struct backup_manifest *m, struct err *err)
{
    static const char *const flags[BACKUP_PARTS] = { [BACKUP_PART_ALERTING] = "--storage.path",
                                                     [BACKUP_PART_RULES] = "--ruler.path",
                                                     [BACKUP_PART_TSDB] = "--storage.tsdb.path" };
    struct restore *r = arg;
    for (enum backup_part part = 0; part < BACKUP_PARTS; part++) {
        const struct str name = backup_part_name(part);
        uint64_t bytes;
        if (r->skips[part] || backup_manifest_measure(m, part, &bytes) == 0)
            continue;
        if (r->dirs[part].n == 0)
            return err_set(err, ERR_INVALID,
                           "the backup has the part \"%.*s\"; set %s, or use --skip=%.*s",
                           STR_ARG(name), flags[part], STR_ARG(name));
        if (!check_space(r->c, r->dirs[part], bytes, err))
            return false;
    }

    r->manifest = m;
    r->progress = progress_start(r->c->f.verify_only ? "Verifying" : "Restoring", m->total_bytes);
    return backup_unpacker_begin(r->unpacker, m, err);
}

static bool restore_contents(void *arg, const struct backup_file *file, uint64_t offset,
                             struct str bytes, struct err *err)
{
    struct restore *r = arg;
    progress_add(r->c, &r->progress, bytes.n);
    return backup_unpacker_write(r->unpacker, file, offset, bytes, err);
}

/* Passes the whole input to the reader. Returns true if it was a valid archive. */
static bool read_archive(struct ctl *c, int fd, struct backup_reader *reader)
{
    char *chunk = arena_alloc(c->arena, READ_BYTES);
    while (check_interrupted(&c->err)) {
        /* The timeout covers a signal that arrives just before the wait begins. */
        if (poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, INTERRUPT_POLL_MS) <= 0)
            continue;

        const ssize_t n = read(fd, chunk, READ_BYTES);
        if (n == 0)
            return backup_reader_finish(reader, &c->err);
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return err_errno(&c->err, errno, "read");
        if (n > 0 && !backup_reader_feed(reader, str_of(chunk, (size_t)n), &c->err))
            return false;
    }
    return false;
}

static void write_restore_summary(struct ctl *c, const struct restore *r)
{
    struct str notes[BACKUP_PARTS];
    for (size_t part = 0; part < BACKUP_PARTS; part++)
        notes[part] = r->skips[part] ? STR(", skipped")
                                     : arena_printf(c->arena, ", in %.*s", STR_ARG(r->dirs[part]));
    if (c->f.verify_only)
        write_summary(c, r->manifest, "Verified", NULL, &c->out);
    else
        write_summary(c, r->manifest, "Restored", notes, &c->out);
}

int ctl_restore(struct ctl *c)
{
    struct restore r = { .c = c };
    if (!choose_destinations(c, &r))
        return ctl_fail(c);

    const bool is_stdin = is_standard_stream(c->f.backup_file);
    const char *path = is_stdin ? "standard input" : arena_cstr(c->arena, c->f.backup_file);
    const int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        err_errno(&c->err, errno, "open %s", path);
        return ctl_fail(c);
    }

    catch_signals();
    r.unpacker = backup_unpacker_new(fs_posix(), r.dirs);
    struct backup_reader *reader =
        backup_reader_new(&(struct backup_visitor){ begin_restore, restore_contents, &r });
    bool ok = read_archive(c, fd, reader) && backup_unpacker_commit(r.unpacker, &c->err);
    ctl_progress_erase(c);
    if (ok)
        write_restore_summary(c, &r);

    struct err left = { 0 };
    if (!backup_unpacker_close(r.unpacker, &left))
        ctl_warn(c, arena_printf(c->arena, "failed to remove the incomplete files: %s", left.text));
    backup_reader_free(reader);
    if (!is_stdin)
        close(fd);
    return ok ? 0 : ctl_fail_in(c, path);
}
