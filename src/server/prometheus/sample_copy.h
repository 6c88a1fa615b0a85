/* Copies the samples that this server has missed from its replicas, and serves their requests for
 * the same. The design is in docs/developers/internals/sample-copy.md.
 *
 * In combined mode, the Alertmanager component provides the members of the shard, and each is
 * contacted at the port of the local --grpc-address. Otherwise --storage.tsdb.peer names the peers.
 *
 * The copy runs on a thread of its own. Open, start, stop and free must be called on the main
 * thread, and the other functions may be called on any. */
#ifndef TOCSIN_SERVER_PROMETHEUS_SAMPLE_COPY_H
#define TOCSIN_SERVER_PROMETHEUS_SAMPLE_COPY_H

#include "longterm/copy/plan.h"
#include "longterm/storeapi/serve.h"
#include "server/prometheus/staleness_service.h"
#include "server/runtime/process.h"
#include "server/services/rules_thread.h"
#include "tsdb/tsdb.h"

struct sample_copy;
struct sample_copy_options {
    const struct process *process;
    const struct config *config; /* The first configuration. It is used only during the start. */
    struct tsdb *db;             /* Nothing may have been appended since it was opened. */
    struct storage *queried;     /* What the API's queries read. */

    const atomic_bool *is_ready;         /* See struct prometheus_options. */
    const _Atomic int64_t *retention_ms; /* 0 means no limit. */
    _Atomic int64_t *remaining_ms;       /* Receives the length of the periods left to copy. */
};

/* Returns whether the flags and the mode of the server turn copying on. */
bool sample_copy_is_enabled(const struct process *process);

/* Records the period that the server has just missed. Fails if the TLS files cannot be loaded. The
 * caller frees *out in any case. */
MUST_CHECK bool sample_copy_open(const struct sample_copy_options *options,
                                 struct sample_copy **out, struct err *err);

/* Starts to copy, and borrows the services until sample_copy_stop(). Peers may be served only in
 * between. Fails if the thread cannot be created. */
MUST_CHECK bool sample_copy_start(struct sample_copy *copy, struct rules_thread *rules,
                                  struct staleness_service *staleness, struct err *err);

/* Returns options.queried, with a warning for each query of a period that is left to copy. */
struct storage *sample_copy_storage(struct sample_copy *copy);

/* Returns the current decisions about waiting. It does not wait for the copy's thread. */
struct copy_status sample_copy_status(struct sample_copy *copy);

/* Returns a description of a lasting failure in the arena, or an empty string. */
struct str sample_copy_describe_failure(struct sample_copy *copy, struct arena *arena);

/* Returns true if the peers have been asked, and nothing remains to be copied from them. */
bool sample_copy_is_complete(struct sample_copy *copy);

/* Responds to a peer's call of COPY_METHOD. Fails if the request is invalid, memory is short, a
 * block is corrupt or the peer has gone. */
MUST_CHECK bool sample_copy_serve(struct sample_copy *copy, struct str request, store_send *send,
                                  void *arg, struct err *err);

/* End the copy in progress, and then free `copy`. Both accept NULL. */
void sample_copy_stop(struct sample_copy *copy);
void sample_copy_free(struct sample_copy *copy);

#endif
