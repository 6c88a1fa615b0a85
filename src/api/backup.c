/* The backup endpoints, POST /api/v2/tocsin/backup and POST /api/v1/admin/backup. Each component
 * responds with an archive of the data that it owns (backup/archive.h). In combined mode, the
 * metrics process therefore reads its own files, and the main process forwards that response like
 * any other.
 *
 * The alerting data is copied from memory, so a backup has every confirmed silence and does not
 * depend on the state of the disk. The silences come from one immutable view. Encoding them in
 * slices could miss both halves of an update that expires one silence and creates another.
 *
 * A backup holds a copy of the alerting data, or links to the TSDB blocks, until its response ends.
 * Each component therefore limits the number of backups in progress. */
#include "alert/history/texts.h"
#include "api/prometheus/v1_int.h"
#include "backup/stream.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/num.h"

enum { BACKUPS_MAX = 2 };

static struct counter started, failed;
METRIC_GLOBAL(COUNTER, started, "tocsin_backup_archives_total",
              "Backup archives that a component began to produce. A backup of a server in combined "
              "mode consists of two.");
METRIC_GLOBAL(
    COUNTER, failed, "tocsin_backup_archives_failed_total",
    "Backup archives that ended early, because of an error or a client that disconnected.");

/* A backup in progress. */
struct backup {
    struct backup_stream *stream;
    atomic_int *running;              /* The component's number of backups in progress. */
    struct memory_reservation memory; /* For the copy of the silences. */
    bool complete;
};

/* ---- The response ---- */

/* Starts a backup. If too many are in progress, it responds with 503 and returns NULL. */
static struct backup *backup_begin(struct api_call *call, atomic_int *running)
{
    if (atomic_fetch_add(running, 1) >= BACKUPS_MAX) {
        atomic_fetch_sub(running, 1);
        api_respond_error(call, 503, STR("too many backups are in progress"));
        return NULL;
    }

    struct backup *backup = MEM_NEW(struct backup);
    backup->stream = backup_stream_new(wire_time_to_ms(call->now), STR(TOCSIN_VERSION));
    backup->running = running;
    counter_add_shared(&started, 1);
    return backup;
}

static void backup_end(void *arg)
{
    struct backup *backup = arg;
    if (!backup->complete)
        counter_add_shared(&failed, 1);
    backup_stream_free(backup->stream);
    memory_release(&backup->memory, 0);
    atomic_fetch_sub(backup->running, 1);
    mem_free(backup);
}

static bool pull_archive(void *arg, struct buf *out, bool *done)
{
    struct backup *backup = arg;
    struct err err = { 0 };
    if (!backup_stream_next(backup->stream, out, done, &err)) {
        log_error("Failed to stream a backup", LOG_ERR(&err));
        return false;
    }
    backup->complete = *done;
    return true;
}

static void respond_with_archive(struct api_call *call, struct backup *backup)
{
    http_response_set_header(call->res, STR("Content-Type"), STR("application/x-tar"));
    api_respond_stream(call, pull_archive, backup, backup_end);
}

static void respond_with_error(struct api_call *call, struct backup *backup, const struct err *err)
{
    log_error("Failed to create a backup", LOG_ERR(err));
    backup_end(backup);
    api_respond_error(call, err->code == ERR_UNAVAILABLE ? 503 : 500, err_text(err));
}

/* ---- The Alertmanager component ---- */

static void reverse(char *bytes, size_t n)
{
    for (size_t i = 0; i < n / 2; i++) {
        const char first = bytes[i];
        bytes[i] = bytes[n - 1 - i];
        bytes[n - 1 - i] = first;
    }
}

/* Encodes the newest events that fit into a history file. The view yields the newest event first,
 * and the file starts with the oldest. Reversing each event and then the whole buffer changes the
 * order without a second copy. The texts follow if they fit too. */
static void encode_history(struct history_view *view, struct buf *out)
{
    struct arena arena;
    struct history_event event;
    arena_init(&arena, ARENA_NO_LIMIT);

    while (history_view_next(view, &arena, &event)) {
        const size_t start = out->n;
        history_write(out, &event);
        if (out->n > HISTORY_BYTES_MAX) {
            buf_truncate(out, start);
            break;
        }
        reverse(out->p + start, out->n - start);
        arena_reset(&arena);
    }

    reverse(out->p, out->n);

    const size_t events_bytes = out->n;
    history_texts_export(history_view_texts(view), out);
    if (out->n > HISTORY_BYTES_MAX)
        buf_truncate(out, events_bytes);
    arena_deinit(&arena);
}

/* Adds the result of an operation to the backup, and takes the bytes. If the operation or the
 * addition failed, it responds and returns false. */
static bool add_result(struct api_op *op, struct str name, struct buf *bytes)
{
    struct backup *backup = op->state;
    if (op->ok && backup_stream_add_bytes(backup->stream, name, bytes, &op->err))
        return true;
    buf_deinit(bytes);
    respond_with_error(op->user, backup, &op->err);
    return false;
}

/* Reserves the memory for a copy of the silences, which displaces readers if necessary. */
static bool reserve_silences(struct backup *backup, const struct silence_view *view,
                             struct err *err)
{
    size_t bytes = 0;
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(view, &cursor)) != NULL;)
        bytes += silence->record.n;
    if (memory_reserve(&backup->memory, bytes))
        return true;

    memory_reject(&backup->memory, "the backup", err);
    err->code = ERR_UNAVAILABLE;
    return false;
}

static void on_silences(struct api_op *op)
{
    struct buf bytes = { 0 };
    if (op->ok) {
        op->ok = reserve_silences(op->state, op->silences, &op->err);
        if (op->ok)
            silence_view_encode(op->silences, &(size_t){ 0 }, SIZE_MAX, &bytes);
        silence_view_release(op->silences);
    }
    if (add_result(op, STR(BACKUP_SILENCES), &bytes))
        respond_with_archive(op->user, op->state);
}

static void on_nflog(struct api_op *op)
{
    if (add_result(op, STR(BACKUP_NFLOG), &op->snapshot))
        api_submit(op->user, API_SILENCES, on_silences);
}

static void on_history(struct api_op *op)
{
    struct buf bytes = { 0 };
    if (op->ok) {
        encode_history(op->history, &bytes);
        history_view_free(op->history);
    }
    if (add_result(op, STR(BACKUP_HISTORY), &bytes))
        api_submit(op->user, API_NFLOG, on_nflog);
}

static void on_alerts(struct api_op *op)
{
    if (add_result(op, STR(BACKUP_ALERTS), &op->snapshot))
        api_submit(op->user, API_HISTORY, on_history);
}

void api_post_backup(struct api_call *call)
{
    struct backup *backup = backup_begin(call, &call->api->backups_running);
    if (!backup)
        return;
    backup->memory =
        (struct memory_reservation){ .policy = call->api->memory, .class = MEMORY_WRITES };
    call->op.state = backup;
    api_submit(call, API_ALERT_SNAPSHOT, on_alerts);
}

/* ---- The Prometheus component ---- */

static bool add_rules(const struct api_v1 *v1, struct backup *backup, struct err *err)
{
    const struct api_v1_ruler_request request = { .action = RULER_EXPORT };
    struct buf bytes = { 0 };
    bool ok = v1->rules.configure(v1->rules.configure_arg, &request, &bytes, err) &&
              backup_stream_add_bytes(backup->stream, STR(BACKUP_RULES), &bytes, err);
    buf_deinit(&bytes);
    return ok;
}

static bool add_tsdb(const struct api_call *call, struct backup *backup, struct err *err)
{
    struct fs *fs;
    struct buf dir = { 0 };
    bool ok = storage_temporary_snapshot(call->v1->tsdb.storage, wire_time_to_ms(call->now), &fs,
                                         &dir, err) &&
              backup_stream_add_blocks(backup->stream, fs, buf_view(&dir), err);
    buf_deinit(&dir);
    return ok;
}

/* Reads the parameter `tsdb`. Returns false if it is invalid. */
static bool read_tsdb_param(const struct api_call *call, bool *with_tsdb)
{
    const struct str text = v1_param(call, "tsdb");
    *with_tsdb = false;
    return text.n == 0 || num_parse_bool(text, with_tsdb);
}

static void back_up_metrics(struct api_call *call)
{
    struct err err = { 0 };
    bool with_tsdb;
    (void)read_tsdb_param(call, &with_tsdb); /* v1_backup() has validated it. */

    struct backup *backup = backup_begin(call, &call->v1->tsdb.backups_running);
    if (!backup)
        return;
    if ((!call->v1->rules.configure || add_rules(call->v1, backup, &err)) &&
        (!with_tsdb || add_tsdb(call, backup, &err)))
        respond_with_archive(call, backup);
    else
        respond_with_error(call, backup, &err);
}

void v1_backup(struct api_call *call)
{
    bool with_tsdb;
    if (!read_tsdb_param(call, &with_tsdb))
        api_respond_error(call, 400, STR("invalid parameter \"tsdb\": expected true or false"));
    else if (with_tsdb && call->v1->is_agent)
        api_respond_error(call, 400, STR("a server in agent mode has no TSDB"));
    else if (with_tsdb && !call->v1->tsdb.admin_enabled)
        api_respond_error(call, 403, STR("a backup of the TSDB needs --web.enable-admin-api"));
    else
        v1_run_on(call, API_V1_READS, back_up_metrics);
}
