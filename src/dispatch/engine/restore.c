/* Restores the engine's state at startup. The code locks the storage directory, loads the
 * snapshots, replays the journal over them, and writes a first record to check that the disk is
 * writable.
 *
 * - R1: The lock is held on the open file `tocsin.lock`. Its content identifies the owner to a
 *   second process. The directory itself is locked too, because it may be impossible to create
 *   that file.
 * - R2: `silences` and `nflog` use Alertmanager's format, which has no checksum, so their checksums
 *   are stored in `alerts`. A file that does not match may be corrupt, but it may also come from
 *   Alertmanager or from a backup. It is therefore loaded, and each record is marked unverified, so
 *   that a differing copy from a peer replaces it. An identical copy verifies nothing, because a
 *   replica that lists itself as a peer receives its own state.
 * - R3: Restored alerts pass the same memory budget as new ones, and the files that hold them are
 *   mapped, not copied. The journal also holds alerts that the previous process had freed, so the
 *   replay frees them too when the budget is tight. It judges expiry by the time of the records,
 *   because a later record may extend an alert that looks expired now.
 * - R4: A file of a newer format version is preserved as <name>.newer, because the next snapshot
 *   would replace or remove it. If an earlier downgrade has used that name, a number is appended.
 *   Silences and the notification log have the same encoding in every version, so they are loaded
 *   from a newer journal too. */
#include "dispatch/engine/engine_int.h"

#include "alert/record.h"
#include "base/wire/crc.h"
#include "base/wire/varint.h"

static const size_t SNAPSHOT_BYTES_MAX = (size_t)4 << 30, OWNER_BYTES_MAX = 256;

/* An alert is not restored if it had ended this long before the previous process stopped. */
static const int64_t LONG_EXPIRED_MS = 60 * 60 * 1000;

/* The least time between two collections during the replay, by the time of the records. */
static const int64_t REPLAY_GC_INTERVAL_MS = 5000;

struct restoring {
    struct alert_engine *engine;
    struct wire_time alive, now; /* The previous process is known to have run until `alive`. */
    wall_ms next_gc_at; /* The time of the records from which the replay may collect again. */
    struct arena arena;
    bool skips_alerts; /* The alerts of the current journal segment are not loaded. */
    bool has_sums;
    struct alert_sums sums;
};

/* ---- Records ---- */

static void drop_alerts_ended_by(struct restoring *restore, struct wire_time t)
{
    (void)alert_store_gc(restore->engine->alerts, ALERT_GC_EARLY, t, &(uint32_t){ 0 }, SIZE_MAX);
}

/* Frees the alerts that had ended when a journal record was written, if room is needed (R3). */
static void make_room(struct restoring *restore, struct wire_time written)
{
    wall_ms written_ms = wire_time_to_ms(written);
    if (written_ms < restore->next_gc_at || wire_time_cmp(written, restore->now) > 0 ||
        !alert_budget_is_tight(alert_store_budget(restore->engine->alerts)))
        return;
    restore->next_gc_at = written_ms + REPLAY_GC_INTERVAL_MS;
    drop_alerts_ended_by(restore, wire_time_add_ms(written, -ALERT_RECENT_MS));
}

/* Frees the alerts for which no resolved notification can be expected any more: those that ended
 * long before the previous process stopped, and those that the notification log has forgotten. */
static void drop_long_expired(struct restoring *restore)
{
    drop_alerts_ended_by(
        restore,
        wire_time_add_ms(restore->now, -restore->engine->options.retention_ms - LONG_EXPIRED_MS));
    if (!wire_time_is_zero(restore->alive) && wire_time_cmp(restore->alive, restore->now) <= 0)
        drop_alerts_ended_by(restore, wire_time_add_ms(restore->alive, -LONG_EXPIRED_MS));
}

static void restore_update(struct restoring *restore, const struct alert_update *update)
{
    struct alert_slot *slot;
    make_room(restore, alert_reports_newest(update->reports)->updated_at);
    dispatch_update_budget(restore->engine->dispatch);
    (void)alert_store_merge(restore->engine->alerts, restore->now, update, ALERT_FROM_DISK, &slot);
}

static void restore_alert_record(struct restoring *restore, const struct alert_record *decoded)
{
    struct alert_store *alerts = restore->engine->alerts;
    switch (decoded->kind) {
    case ALERT_RECORD_REPORTS:
        restore_update(restore, &decoded->update);
        return;
    case ALERT_RECORD_TIMER:
        dispatch_restore_timer(restore->engine->dispatch, &decoded->timer);
        return;
    case ALERT_RECORD_SAVED:
        if (wire_time_cmp(decoded->saved_at, restore->alive) > 0)
            restore->alive = decoded->saved_at;
        return;
    case ALERT_RECORD_NOTIFIED:
        alert_store_restore_notified(alerts, decoded->notified);
        return;
    case ALERT_RECORD_SUMS:
        restore->has_sums = true;
        restore->sums = decoded->sums;
        return;
    case ALERT_RECORD_UNKNOWN:
        return;
    }
}

static void log_skipped_record(struct alert_engine *engine, const char *what, const struct err *why)
{
    ENGINE_LOG(engine, LOG_WARN, "Skipping invalid journal record", LOG_CSTR("of", what),
               LOG_ERR(why));
}

static void restore_alert(struct restoring *restore, struct str record)
{
    struct alert_record decoded;
    struct err err = { 0 };
    arena_reset(&restore->arena);
    if (alert_record_parse(&restore->arena, record, &decoded, &err))
        restore_alert_record(restore, &decoded);
    else
        log_skipped_record(restore->engine, "alerts", &err);
}

static void bad_silence(void *arg, struct str id, const struct err *why)
{
    ENGINE_LOG((struct alert_engine *)arg, LOG_ERROR,
               "Failed to compile silence matchers, it will be ignored",
               LOG_STR("component", STR("silences")), LOG_STR("silence_id", id), LOG_ERR(why));
}

static bool file_equals(struct fs *fs, struct str path, struct str bytes)
{
    struct buf stored = { 0 };
    const bool equal = fs_read_file(fs, path, bytes.n, &stored, &(struct err){ 0 }) &&
                       str_eq(buf_view(&stored), bytes);
    buf_deinit(&stored);
    return equal;
}

/* Copies a file of a newer format version and reports it (R4). An identical copy is reused, so that
 * a server that restarts repeatedly does not fill the disk. */
static void preserve_newer(struct alert_engine *engine, struct str path, struct str bytes,
                           unsigned version)
{
    struct str copy = arena_printf(&engine->paths, "%.*s.newer", STR_ARG(path));
    for (unsigned n = 2; fs_exists(engine->fs, copy) && !file_equals(engine->fs, copy, bytes); n++)
        copy = arena_printf(&engine->paths, "%.*s.newer.%u", STR_ARG(path), n);

    struct err err = { 0 };
    if (!fs_exists(engine->fs, copy) && !fs_replace_file(engine->fs, copy, bytes, &err))
        copy = arena_printf(&engine->paths, "nowhere: %.*s", STR_ARG(err_text(&err)));
    ENGINE_LOG(engine, LOG_WARN,
               "File was written by a newer version of tocsin; its alerts were not loaded, and "
               "senders will re-send those that are firing",
               LOG_STR("file", path), LOG_INT("format_version", version),
               LOG_INT("supported_version", ALERT_FORMAT_VERSION), LOG_STR("kept", copy));
}

static void begin_segment(void *arg, struct str path, struct str bytes, unsigned version)
{
    struct restoring *restore = arg;
    const bool is_newer = version > ALERT_FORMAT_VERSION;
    restore->skips_alerts = is_newer || restore->engine->options.discards_stored_alerts;
    if (is_newer)
        preserve_newer(restore->engine, path, bytes, version);
}

/* Applies one journal record. Its checksum is valid, so a record that fails to load was probably
 * accepted by an older version. It is skipped and does not prevent the start. */
static bool replay(void *arg, uint8_t type, struct str payload, struct err *err)
{
    struct restoring *restore = arg;
    struct str record;
    struct err why = { 0 };
    (void)err;
    if (restore->skips_alerts && type != JOURNAL_SILENCE && type != JOURNAL_NFLOG)
        return true;

    switch (type) {
    case JOURNAL_SILENCE:
        if (!silence_store_load(restore->engine->silences, payload, bad_silence, restore->engine,
                                &why))
            log_skipped_record(restore->engine, "silences", &why);
        return true;
    case JOURNAL_NFLOG:
        if (!nflog_load(restore->engine->nflog, payload, &why))
            log_skipped_record(restore->engine, "the notification log", &why);
        return true;
    case JOURNAL_ALERT:
        restore_alert(restore, payload);
        return true;
    case JOURNAL_ALERTS:
    case JOURNAL_SOURCES:
        while (alert_snapshot_next(&payload, &record))
            restore_alert(restore, record);
        return true;
    default:
        return true; /* Test writes and record types of newer versions are ignored. */
    }
}

/* ---- Files ---- */

static bool read_optional(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return !fs_exists(fs, path) || fs_read_file(fs, path, SNAPSHOT_BYTES_MAX, out, err);
}

static void restore_alerts_file(struct restoring *restore, struct str path, struct str file)
{
    struct str records, record;
    struct err err = { 0 };
    if (alert_snapshot_version(file) > ALERT_FORMAT_VERSION) {
        preserve_newer(restore->engine, path, file, alert_snapshot_version(file));
        return;
    }
    if (!alert_snapshot_open(file, &records, &err)) {
        ENGINE_LOG(restore->engine, LOG_ERROR,
                   "Alert snapshot is corrupt and was skipped; senders will re-send firing alerts",
                   LOG_ERR(&err));
        return;
    }

    /* The timers go first, because they tell the budget how many groups the alerts will form. */
    for (int pass = 0; pass < 2; pass++)
        for (struct str rest = records; alert_snapshot_next(&rest, &record);)
            if ((record.n && record.p[0] == ALERT_RECORD_TIMER) == (pass == 0))
                restore_alert(restore, record);
}

static bool read_alerts_file(struct restoring *restore, struct err *err)
{
    struct fs *fs = restore->engine->fs;
    struct str path =
        restore->engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files[ENGINE_FILE_ALERTS].path;
    struct fs_file *file;
    struct fs_map map;
    if (restore->engine->options.discards_stored_alerts || !fs_exists(fs, path))
        return true;
    if (!fs->open(fs, path, FS_READ, &file, err))
        return false;

    bool ok = fs->map(fs, file, &map, err);
    if (ok && map.n)
        restore_alerts_file(restore, path, str_of((const char *)map.p, map.n));
    if (ok)
        fs->unmap(fs, &map);
    fs->close(fs, file);
    return ok;
}

static bool load_nflog(struct alert_engine *engine, struct str bytes, struct err *err)
{
    return nflog_load(engine->nflog, bytes, err);
}

static bool load_silences(struct alert_engine *engine, struct str bytes, struct err *err)
{
    return silence_store_load(engine->silences, bytes, bad_silence, engine, err);
}

typedef bool load_fn(struct alert_engine *engine, struct str bytes, struct err *err);

/* Loads a corrupt file record by record, as far as the length prefixes are usable. Returns the
 * number of records loaded. */
static size_t load_valid_records(struct alert_engine *engine, struct str file, load_fn *load)
{
    size_t loaded = 0;
    struct str rest = file, record;
    struct err ignored;
    while (uvarint_take_str(&rest, &record)) {
        size_t n = file.n - rest.n;
        if (load(engine, str_sub(file, 0, n), &ignored))
            loaded++;
        file = str_from(file, n);
    }
    return loaded;
}

/* Loads a snapshot file and sets *sum to its CRC-32C. If it is corrupt, the valid records are
 * loaded and a copy is saved as <path>.damaged. The start continues, because peers have the rest
 * and notifications must still be sent. Only a read error fails. */
static bool restore_file(struct alert_engine *engine, enum engine_file_kind which, const char *name,
                         load_fn *load, uint32_t *sum, struct err *err)
{
    struct str path = engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files[which].path;
    struct buf file = { 0 };
    struct err load_err = { 0 };
    bool ok = read_optional(engine->fs, path, &file, err);
    if (ok && !load(engine, buf_view(&file), &load_err)) {
        size_t loaded = load_valid_records(engine, buf_view(&file), load);
        struct str copy = arena_printf(&engine->paths, "%.*s.damaged", STR_ARG(path));
        struct err copy_err = { 0 };
        if (!fs_replace_file(engine->fs, copy, buf_view(&file), &copy_err))
            copy = arena_printf(&engine->paths, "nowhere: %.*s", STR_ARG(err_text(&copy_err)));
        ENGINE_LOG(engine, LOG_ERROR,
                   "Snapshot is corrupt; valid records were loaded and the rest will be restored "
                   "from peers",
                   LOG_CSTR("snapshot", name), LOG_INT("records", loaded), LOG_STR("kept", copy),
                   LOG_ERR(&load_err));
    }

    *sum = crc32c(0, file.p, file.n);
    buf_deinit(&file);
    return ok || err_wrap(err, "error loading %s snapshot", name);
}

/* Returns true if a file was written after `alerts`, which tocsin writes last. */
static bool is_newer_than_checksums(struct alert_engine *engine, enum engine_file_kind which)
{
    const struct engine_file *files = engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files;
    struct fs_stat snapshot, checksums;
    struct err ignored;
    return engine->fs->stat(engine->fs, files[which].path, &snapshot, &ignored) &&
           engine->fs->stat(engine->fs, files[ENGINE_FILE_ALERTS].path, &checksums, &ignored) &&
           snapshot.mtime_ms > checksums.mtime_ms;
}

/* Returns true if a file's checksum differs from the recorded one (R2). That suggests damage only
 * if the file has not been written since. An empty file has no records to verify. */
static bool checksum_mismatch(const struct restoring *restore, enum engine_file_kind which,
                              const char *name, uint32_t written, uint32_t read)
{
    if (!restore->has_sums || read == 0 || read == written)
        return false;

    if (is_newer_than_checksums(restore->engine, which))
        ENGINE_LOG(restore->engine, LOG_INFO,
                   "Loaded a snapshot that was written after tocsin last saved its state, for "
                   "example by Alertmanager",
                   LOG_CSTR("snapshot", name));
    else
        ENGINE_LOG(restore->engine, LOG_WARN,
                   "Snapshot checksum does not match; it was loaded, but differing records from "
                   "peers take precedence",
                   LOG_CSTR("snapshot", name));
    return true;
}

static bool read_snapshots(struct restoring *restore, struct err *err)
{
    struct alert_engine *engine = restore->engine;
    struct alert_sums read = { 0 };
    bool ok =
        restore_file(engine, ENGINE_FILE_NFLOG, "notification log", load_nflog, &read.nflog, err) &&
        restore_file(engine, ENGINE_FILE_SILENCES, "silences", load_silences, &read.silences,
                     err) &&
        read_alerts_file(restore, err);

    if (ok && checksum_mismatch(restore, ENGINE_FILE_NFLOG, "notification log", restore->sums.nflog,
                                read.nflog))
        nflog_mark_unverified(engine->nflog);
    if (ok && checksum_mismatch(restore, ENGINE_FILE_SILENCES, "silences", restore->sums.silences,
                                read.silences))
        silence_store_mark_unverified(engine->silences);
    return ok;
}

/* ---- Storage directory ---- */

/* Sets an error that names the process holding the lock, and returns false. */
static bool report_in_use(struct alert_engine *engine, struct str dir, struct str path,
                          struct err *err)
{
    struct buf owner = { 0 };
    struct err unread;
    if (!fs_read_file(engine->fs, path, OWNER_BYTES_MAX, &owner, &unread) || owner.n == 0)
        buf_c(&owner, "another process");
    err_set(err, ERR_CONFLICT,
            "storage path \"%.*s\" is in use by %.*s; each process needs one of its own",
            STR_ARG(dir), STR_ARG(str_trim_set(buf_view(&owner), STR("\n"))));
    buf_deinit(&owner);
    return false;
}

/* Syncs the parent directories of dir, because a power failure could otherwise lose its entry and
 * all of its content. It stops at the first parent that cannot be synced, which tocsin cannot have
 * created. */
static void sync_parent_dirs(struct fs *fs, struct str dir)
{
    struct err ignored;
    while (dir.n && dir.p[dir.n - 1] == '/')
        dir.n--;
    while (dir.n && fs->sync_dir(fs, fs_dir_of(dir), &ignored)) {
        size_t slash = str_rfind_byte(dir, '/');
        dir = slash == STR_NPOS ? STR_EMPTY : str_sub(dir, 0, slash);
    }
}

static bool lock_directory(struct alert_engine *engine, struct str dir, struct str owner,
                           struct err *err)
{
    struct fs *fs = engine->fs;
    struct str path = arena_printf(&engine->paths, "%.*s/tocsin.lock", STR_ARG(dir));
    struct err why = { 0 }, read_err = { 0 };

    if (!fs_mkdir_all(fs, dir, err))
        return err_wrap(err, "storage path \"%.*s\" cannot be written", STR_ARG(dir));
    sync_parent_dirs(fs, dir);

    /* Some file systems, such as NFS, lock only files. */
    if (fs->open(fs, dir, FS_READ, &engine->dir_lock, &why) &&
        !fs->lock(fs, engine->dir_lock, &why) && why.code == ERR_CONFLICT)
        return report_in_use(engine, dir, path, err);

    /* A lock file that another user created, for example root, can still be locked if it is opened
     * read-only. begin_journal() reports a directory in which no file can be created. */
    if (!fs->open(fs, path, FS_READ | FS_WRITE | FS_CREATE, &engine->lock, &why) &&
        !fs->open(fs, path, FS_READ, &engine->lock, &read_err)) {
        engine->lock = NULL;
        if (read_err.code == ERR_NOT_FOUND)
            return true;
        *err = why;
        return err_wrap(err, "storage path \"%.*s\" cannot be written", STR_ARG(dir));
    }

    if (!fs->lock(fs, engine->lock, &why)) {
        if (why.code == ERR_CONFLICT)
            return report_in_use(engine, dir, path, err);
        ENGINE_LOG(engine, LOG_WARN,
                   "File system does not support locks, the storage path is not protected from a "
                   "second process",
                   LOG_ERR(&why));
    }

    /* The lock holds even if a full disk prevents writing the owner's name. */
    struct err write_err;
    if (!fs->truncate(fs, engine->lock, 0, &write_err) ||
        !fs->write(fs, engine->lock, 0, owner.p, owner.n, &write_err))
        ASSERT(write_err.code != ERR_NONE);
    return true;
}

/* Frees the space of an interrupted snapshot and of excess history, and sets the budget. */
static void open_volume(struct alert_engine *engine, struct str dir)
{
    struct engine_job *job = &engine->disk.jobs[ENGINE_JOB_SNAPSHOT];
    engine->volume = (struct volume){ .fs = engine->fs,
                                      .dir = arena_str(&engine->paths, dir),
                                      .reserve_bytes = engine->options.reserve_bytes,
                                      .measure_free = engine->options.measure_free };
    job->temp_path = arena_printf(&engine->paths, "%.*s/alerts.tmp", STR_ARG(dir));
    engine_job_discard_pieces(job);

    struct volume_usage usage;
    if (!volume_measure_and_trim(&engine->volume, /*next_state_bytes=*/0, &usage))
        return;
    engine_space_set_usage(engine, &usage);
    engine->space.needed_bytes = usage.alerts_bytes;
}

/* Writes the buffered records on the calling thread. */
static bool write_buffered(struct alert_engine *engine, bool sync, struct err *err)
{
    struct journal_batch batch;
    bool ok = true;
    while (ok && journal_next_batch(engine->journal, &batch)) {
        ok = journal_write(engine->journal, &batch, sync, err);
        if (ok)
            engine->space.journal_bytes += batch.bytes.n;
        journal_done(engine->journal, &batch);
    }
    return ok;
}

/* Writes the first records. If that fails, the engine starts with a failing disk. */
static void begin_journal(struct alert_engine *engine, struct engine_time now)
{
    struct err write_err = { 0 };
    engine_journal_append(engine, JOURNAL_ALERT, engine_saved_record(engine, now));
    if (engine->space.storage != ALERTS_STORED)
        engine_journal_append(engine, JOURNAL_TEST_WRITE, STR_EMPTY);
    if (write_buffered(engine, /*sync=*/true, &write_err))
        return;

    /* A full disk has the reserve for silences. */
    engine->disk.is_memory_only = write_err.code != ERR_LIMIT;
    gauge_set(&engine->stats.memory_only, engine->disk.is_memory_only);
    engine_disk_failed(engine, &write_err, /*bytes=*/1);
}

static void log_restored(struct alert_engine *engine, const struct journal_stats *stats)
{
    if (stats->lost_bytes)
        ENGINE_LOG(engine, LOG_WARN, "Journal is truncated or corrupt, some records were lost",
                   LOG_INT("lost_bytes", stats->lost_bytes), LOG_INT("records", stats->records));
    if (alert_store_count(engine->alerts))
        ENGINE_LOG(engine, LOG_INFO, "Restored alerts",
                   LOG_INT("alerts", alert_store_count(engine->alerts)));
}

bool alert_engine_open(struct alert_engine *engine, struct fs *fs, struct str dir, struct str owner,
                       struct engine_time now, struct err *err)
{
    static const char *const names[ENGINE_FILES] = { [ENGINE_FILE_SILENCES] = "silences",
                                                     [ENGINE_FILE_NFLOG] = "nflog",
                                                     [ENGINE_FILE_ALERTS] = "alerts" };
    struct restoring restore = { .engine = engine, .alive = WIRE_TIME_ZERO, .now = now.wall };
    const struct journal_options options = { .reserve_bytes = engine->options.reserve_bytes,
                                             .reserve_type = JOURNAL_SILENCE,
                                             .version = ALERT_FORMAT_VERSION,
                                             .begin_segment = begin_segment };
    struct journal_stats stats = { 0 };
    ASSERT(!engine->fs &&
           !engine->disk.failing); /* The engine is opened once, before the first event. */

    engine->fs = fs;
    for (size_t i = 0; i < ENGINE_FILES; i++)
        engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files[i].path =
            arena_printf(&engine->paths, "%.*s/%s", STR_ARG(dir), names[i]);

    arena_init(&restore.arena, ARENA_NO_LIMIT);
    bool ok = lock_directory(engine, dir, owner, err) && read_snapshots(&restore, err) &&
              journal_open(&engine->journal, fs, dir, &options, replay, &restore, &stats, err);
    arena_deinit(&restore.arena);
    if (!ok)
        return false;

    open_volume(engine, dir);

    /* A snapshot removes the discarded alerts from the disk. */
    if (engine->options.discards_stored_alerts)
        engine->snapshot.next_at = now.mono;

    drop_long_expired(&restore);
    alert_store_restored(engine->alerts, restore.alive, now.wall);
    log_restored(engine, &stats);

    /* Journal the alerts that the downtime has made stale before begin_journal() records the
     * current time. After another crash, the downtime could no longer be derived from that time. */
    engine_scan_alerts(engine, now);
    for (bool is_writable = true; engine->saving.scan_cursor;) {
        is_writable = is_writable && write_buffered(engine, /*sync=*/false, &(struct err){ 0 });
        engine_scan_alerts(engine, now);
    }
    begin_journal(engine, now);
    return true;
}
