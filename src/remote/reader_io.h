/* The remote read client: a storage that merges local storage with all remote_read endpoints. If an
 * endpoint fails, the query gets a warning and lacks that endpoint's data.
 *
 * Any thread may query the storage, and it blocks during the requests. Calls of
 * remote_reader_apply() must be serialized. The corresponding upstream code is
 * storage/remote/read.go and client.go. */
#ifndef TOCSIN_REMOTE_READER_IO_H
#define TOCSIN_REMOTE_READER_IO_H

#include "base/clock.h"
#include "model/storage/storage.h"
#include "remote/remote_config.h"

struct remote_reader;
struct remote_reader_options {
    /* Local storage is assumed to be incomplete for this long after its oldest sample. */
    int64_t margin_ms;
    struct str user_agent;
    const _Atomic bool *stop; /* When this becomes true, queries that wait for an endpoint fail. */
    void (*retain)(void *owner);
    void (*release)(void *owner);
};
struct remote_reader *remote_reader_new(const struct remote_reader_options *options);

/* Frees reader, which may be NULL. No querier may be open. */
void remote_reader_free(struct remote_reader *reader);

/* Returns a storage in the arena that merges `local` with the endpoints. Appends go to `local`. */
struct storage *remote_reader_storage(struct remote_reader *reader, struct arena *arena,
                                      struct storage *local);

/* Applies n remote_read entries. They are borrowed from `owner`, which the reader retains. Open
 * queriers keep their previous configuration. */
void remote_reader_apply(struct remote_reader *reader, const struct remote_read_config *configs,
                         size_t n, struct labels external, void *owner);

#endif
