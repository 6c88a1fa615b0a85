/* The folder at start: it is taken, so that no second process writes to it; the snapshots are read, the journal is replayed over
 * them, and a first record says that the disk can be written.
 *
 * R1  The lock is the open file `tocsin.lock`; its text names the owner for whoever comes second.
 * R2  `silences` and `nflog` are Alertmanager's files and have no checksum; theirs stand in `alerts`. One that does not fit may be damaged,
 *     or as well written by Alertmanager or taken from a backup. So it is in force, but each record in it gives way to a copy that differs.
 *     One that is the same proves nothing: a replica that is among its own peers hears itself. */
#include "cluster/engine_int.h"

#include "alert/record.h"
#include "base/wire/crc.h"
#include "base/wire/varint.h"

static const size_t SNAPSHOT_BYTES_MAX = (size_t)4 << 30, OWNER_BYTES_MAX = 256;

struct restoring {
    struct keeper *k;
    struct wire_time alive, now;
    struct arena arena;
    bool has_sums;
    struct alert_sums sums;
};

/* ---- Records ---- */

static void restore_alert_record(struct restoring *r, const struct alert_record *rec)
{
    struct alert_store *alerts = r->k->alerts;
    struct alert_slot *slot;
    switch (rec->kind) {
    case ALERT_RECORD_WHOLE:
        (void)alert_store_merge(alerts, r->now, &rec->alert, &slot);
        return;
    case ALERT_RECORD_TIMES:
        for (size_t i = 0; i < alert_times_count(rec); i++) {
            struct alert_times at = alert_times_at(rec, i);
            (void)alert_store_merge_times(alerts, r->now, at.fp, at.ends_at, at.updated_at, &slot);
        }
        return;
    case ALERT_RECORD_TIMER:
        dispatch_restore_timer(r->k->dispatch, &rec->timer);
        return;
    case ALERT_RECORD_SAVED:
        if (wire_time_cmp(rec->saved_at, r->alive) > 0)
            r->alive = rec->saved_at;
        return;
    case ALERT_RECORD_TOLD:
        alert_store_restore_told(alerts, rec->told);
        return;
    case ALERT_RECORD_SUMS:
        r->has_sums = true;
        r->sums = rec->sums;
        return;
    case ALERT_RECORD_VOICES: /* of peers, to peers */
        return;
    }
}

static void leave_out(struct keeper *k, const char *what, const struct err *why)
{
    KEEPER_TELL(k, LOG_WARN, "A record of the journal is left out", LOG_CSTR("of", what),
                LOG_ERR(why));
}

static void restore_alert(struct restoring *r, struct str record)
{
    struct alert_record rec;
    struct err err = { 0 };
    arena_reset(&r->arena);
    if (alert_record_parse(&r->arena, record, &rec, &err))
        restore_alert_record(r, &rec);
    else
        leave_out(r->k, "alerts", &err);
}

static void bad_silence(void *arg, struct str id, const struct err *why)
{
    KEEPER_TELL((struct keeper *)arg, LOG_ERROR,
                "Failed to compile silence matchers, it will be ignored",
                LOG_STR("component", STR("silences")), LOG_STR("silence_id", id), LOG_ERR(why));
}

/* The record is whole, by a checksum: what an older version took in and we would not, must not end the start. */
static bool replay(void *arg, uint8_t type, struct str payload, struct err *err)
{
    struct restoring *r = arg;
    struct str record;
    struct err why = { 0 };
    (void)err;
    switch (type) {
    case JOURNAL_SILENCE:
        if (!silence_store_load(r->k->silences, payload, bad_silence, r->k, &why))
            leave_out(r->k, "silences", &why);
        return true;
    case JOURNAL_NFLOG:
        if (!nflog_load(r->k->nflog, payload, &why))
            leave_out(r->k, "the notification log", &why);
        return true;
    case JOURNAL_ALERT:
        restore_alert(r, payload);
        return true;
    case JOURNAL_ALERTS:
        while (alert_snapshot_next(&payload, &record))
            restore_alert(r, record);
        return true;
    default:
        return true; /* a trial; or of a newer version: not ours to understand */
    }
}

/* ---- Files ---- */

static bool read_optional(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return !fs_exists(fs, path) || fs_read_file(fs, path, SNAPSHOT_BYTES_MAX, out, err);
}

static void restore_alerts_file(struct restoring *r, struct str file)
{
    struct str records, record;
    struct err err = { 0 };
    if (!alert_snapshot_open(file, &records, &err)) {
        KEEPER_TELL(
            r->k, LOG_ERROR,
            "The alerts' snapshot is damaged and left out; senders will repeat what still fires",
            LOG_ERR(&err));
        return;
    }
    while (alert_snapshot_next(&records, &record))
        restore_alert(r, record);
}

static bool load_nflog(struct keeper *k, struct str bytes, struct err *err)
{
    return nflog_load(k->nflog, bytes, err);
}

static bool load_silences(struct keeper *k, struct str bytes, struct err *err)
{
    return silence_store_load(k->silences, bytes, bad_silence, k, err);
}

typedef bool load_fn(struct keeper *k, struct str bytes, struct err *err);

/* Record by record, as far as their lengths lead. */
static size_t load_what_is_whole(struct keeper *k, struct str file, load_fn *load)
{
    size_t loaded = 0;
    struct str rest = file, record;
    struct err ignored;
    while (uvarint_take_str(&rest, &record)) {
        size_t n = file.n - rest.n;
        loaded += load(k, str_sub(file, 0, n), &ignored);
        file = str_from(file, n);
    }
    return loaded;
}

/* A damaged one costs what is damaged in it: the other replicas have the rest, and somebody must be told what fires. */
static bool restore_file(struct keeper *k, enum keeper_file_kind which, const char *name,
                         load_fn *load, uint32_t *sum, struct err *err)
{
    struct str path = k->jobs[KEEPER_SNAPSHOT].files[which].path;
    struct buf file = { 0 };
    struct err damage = { 0 };
    bool ok = read_optional(k->fs, path, &file, err);
    if (ok && !load(k, buf_view(&file), &damage)) {
        size_t loaded = load_what_is_whole(k, buf_view(&file), load);
        struct str copy = arena_printf(&k->arena, "%.*s.damaged", STR_ARG(path));
        struct err unkept = { 0 };
        if (!fs_replace_file(k->fs, copy, buf_view(&file), &unkept))
            copy = arena_printf(&k->arena, "nowhere: %.*s", STR_ARG(err_text(&unkept)));
        KEEPER_TELL(k, LOG_ERROR,
                    "A snapshot is damaged; what is whole in it is in force, the rest comes from "
                    "the other replicas",
                    LOG_CSTR("snapshot", name), LOG_INT("records", loaded), LOG_STR("kept", copy),
                    LOG_ERR(&damage));
    }
    *sum = crc32c(0, file.p, file.n);
    buf_deinit(&file);
    return ok || err_wrap(err, "error loading %s snapshot", name);
}

/* R2. An empty one has nothing to doubt. */
static bool is_doubted(const struct restoring *r, const char *name, uint32_t written, uint32_t read)
{
    bool doubted = r->has_sums && read != 0 && read != written;
    if (doubted)
        KEEPER_TELL(r->k, LOG_WARN,
                    "A snapshot is not as tocsin wrote it; it is in force, but where the other "
                    "replicas differ, they count",
                    LOG_CSTR("snapshot", name));
    return doubted;
}

static bool read_snapshots(struct restoring *r, struct err *err)
{
    struct keeper *k = r->k;
    struct buf file = { 0 };
    struct alert_sums read = { 0 };
    bool ok =
        restore_file(k, KEEPER_FILE_NFLOG, "notification log", load_nflog, &read.nflog, err) &&
        restore_file(k, KEEPER_FILE_SILENCES, "silences", load_silences, &read.silences, err) &&
        read_optional(k->fs, k->jobs[KEEPER_SNAPSHOT].files[KEEPER_FILE_ALERTS].path, &file, err);
    if (ok && file.n)
        restore_alerts_file(r, buf_view(&file));
    if (ok && is_doubted(r, "notification log", r->sums.nflog, read.nflog))
        nflog_doubt(k->nflog);
    if (ok && is_doubted(r, "silences", r->sums.silences, read.silences))
        silence_store_doubt(k->silences);
    buf_deinit(&file);
    return ok;
}

/* ---- The folder ---- */

static bool in_use(struct keeper *k, struct str dir, struct str path, struct err *err)
{
    struct buf owner = { 0 };
    struct err unread;
    if (!fs_read_file(k->fs, path, OWNER_BYTES_MAX, &owner, &unread) || owner.n == 0)
        buf_c(&owner, "another process");
    err_set(err, ERR_CONFLICT,
            "storage path \"%.*s\" is in use by %.*s; each process needs one of its own",
            STR_ARG(dir), STR_ARG(str_trim_set(buf_view(&owner), STR("\n"))));
    buf_deinit(&owner);
    return false;
}

/* A folder whose name is not on the disk takes all that is in it along when the power fails. Names above it that we may not open
 * were there before us. */
static void sync_names(struct fs *fs, struct str dir)
{
    struct err ignored;
    while (dir.n && dir.p[dir.n - 1] == '/')
        dir.n--;
    while (dir.n && fs->sync_dir(fs, fs_dir_of(dir), &ignored)) {
        size_t slash = str_rfind_byte(dir, '/');
        dir = slash == STR_NPOS ? STR_EMPTY : str_sub(dir, 0, slash);
    }
}

static bool take_folder(struct keeper *k, struct str dir, struct str owner, struct err *err)
{
    struct fs *fs = k->fs;
    struct str path = arena_printf(&k->arena, "%.*s/tocsin.lock", STR_ARG(dir));
    struct err why = { 0 };
    /* One that another user left, root who tried it once, can be locked all the same. */
    if (!fs_mkdir_all(fs, dir, &why) ||
        (!fs->open(fs, path, FS_READ | FS_WRITE | FS_CREATE, &k->lock, &why) &&
         !fs->open(fs, path, FS_READ, &k->lock, &(struct err){ 0 }))) {
        k->lock = NULL;
        *err = why;
        return err_wrap(err, "storage path \"%.*s\" cannot be written", STR_ARG(dir));
    }
    sync_names(fs, dir);
    if (!fs->lock(fs, k->lock, &why)) {
        if (why.code == ERR_CONFLICT)
            return in_use(k, dir, path, err);
        KEEPER_TELL(
            k, LOG_WARN,
            "The file system has no locks: nothing keeps a second process out of the storage path",
            LOG_ERR(&why));
    }
    struct err unnamed; /* a full disk: the lock holds without the name */
    if (!fs->truncate(fs, k->lock, 0, &unnamed) ||
        !fs->write(fs, k->lock, 0, owner.p, owner.n, &unnamed))
        ASSERT(unnamed.code != ERR_NONE);
    return true;
}

/* The first record. A disk that is full now may have room later; a folder that is not ours to write to never will. */
static bool begin_journal(struct keeper *k, struct keeper_now now, struct str dir, struct err *err)
{
    struct journal_batch batch;
    struct err full = { 0 };
    keeper_note(k, JOURNAL_ALERT, keeper_saved_record(k, now));
    bool taken = journal_take(k->journal, &batch);
    ASSERT(taken); /* nothing else waits, and there is no trouble yet */
    bool ok = journal_write(k->journal, &batch, true, &full);
    journal_done(k->journal, &batch);
    if (!ok && full.code != ERR_LIMIT) {
        *err = full;
        return err_wrap(err, "storage path \"%.*s\" cannot be written", STR_ARG(dir));
    }
    if (!ok)
        keeper_disk_failed(k, &full, 1);
    return true;
}

static void tell_restored(struct keeper *k, const struct journal_stats *stats, size_t held)
{
    if (stats->lost_bytes)
        KEEPER_TELL(k, LOG_WARN, "The journal was torn or damaged; a part of it is lost",
                    LOG_INT("lost_bytes", stats->lost_bytes), LOG_INT("records", stats->records));
    if (alert_store_count(k->alerts))
        KEEPER_TELL(k, LOG_INFO, "Restored alerts", LOG_INT("alerts", alert_store_count(k->alerts)),
                    LOG_INT("held", held));
}

bool keeper_open(struct keeper *k, struct fs *fs, struct str dir, struct str owner,
                 struct keeper_now now, struct err *err)
{
    static const char *const names[KEEPER_FILES] = { [KEEPER_FILE_SILENCES] = "silences",
                                                     [KEEPER_FILE_NFLOG] = "nflog",
                                                     [KEEPER_FILE_ALERTS] = "alerts" };
    struct restoring r = { .k = k, .alive = WIRE_TIME_ZERO, .now = now.wall };
    struct journal_stats stats = { 0 };
    ASSERT(!k->fs && !k->failing); /* once, before the first event */
    k->fs = fs;
    for (size_t i = 0; i < KEEPER_FILES; i++)
        k->jobs[KEEPER_SNAPSHOT].files[i].path =
            arena_printf(&k->arena, "%.*s/%s", STR_ARG(dir), names[i]);
    arena_init(&r.arena, ARENA_NO_LIMIT);
    bool ok = take_folder(k, dir, owner, err) && read_snapshots(&r, err) &&
              journal_open(&k->journal, fs, dir, NULL, replay, &r, &stats, err);
    arena_deinit(&r.arena);
    if (!ok)
        return false;
    tell_restored(k, &stats, alert_store_restored(k->alerts, r.alive, now.wall));
    return begin_journal(k, now, dir, err);
}
