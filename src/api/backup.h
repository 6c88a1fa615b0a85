/* The backup endpoints, POST /api/v2/tocsin/backup and POST /api/v1/admin/backup. Each component
 * responds with an archive of the data that it owns (backup/archive.h). In combined mode, the
 * metrics process therefore reads its own files, and the main process forwards that response like
 * any other.
 *
 * A backup holds a copy of the alerting data, or links to the TSDB blocks, until its response ends.
 * Each component therefore limits the number of backups in progress. */
#ifndef TOCSIN_API_BACKUP_H
#define TOCSIN_API_BACKUP_H

#include "api/api.h"
#include "backup/stream.h"

/* A backup in progress. */
struct backup {
    struct backup_stream *stream;
    atomic_int *running;              /* The component's number of backups in progress. */
    struct memory_reservation memory; /* For the copy of the silences. */
    bool complete;
};

/* Starts a backup and counts it in *running. If too many are in progress, it responds with 503 and
 * returns NULL. */
struct backup *api_backup_begin(struct api_call *call, atomic_int *running);

/* End the call with the archive or with an error, and take over the backup. */
void api_backup_respond(struct api_call *call, struct backup *backup);
void api_backup_fail(struct api_call *call, struct backup *backup, const struct err *err);

#endif
