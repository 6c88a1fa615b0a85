/* POST /api/v1/admin/backup, which has the rule groups of the ruler API and the TSDB. */
#include "api/backup.h"

#include "api/prometheus/v1_int.h"
#include "base/num.h"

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

    struct backup *backup = api_backup_begin(call, &call->v1->tsdb.backups_running);
    if (!backup)
        return;
    if ((!call->v1->rules.configure || add_rules(call->v1, backup, &err)) &&
        (!with_tsdb || add_tsdb(call, backup, &err)))
        api_backup_respond(call, backup);
    else
        api_backup_fail(call, backup, &err);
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
