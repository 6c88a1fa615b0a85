/* The metrics process's connection to the main process. A thread exchanges the messages of
 * protocol.h and sends the heartbeats, so that neither depends on the main thread, which is busy
 * during WAL replay and reloads.
 *
 * The functions must be called on the main thread, in the order in which they are declared. */
#ifndef TOCSIN_SERVER_SUPERVISOR_PARENT_LINK_H
#define TOCSIN_SERVER_SUPERVISOR_PARENT_LINK_H

#include "server/child/file_snapshot.h"
#include "server/child/policy.h"
#include "server/runtime/process.h"
#include "server/runtime/runtime.h"

struct parent_link;

/* Starts the thread and waits for the parent's first message. It sets the external URL, the listen
 * addresses, `alerting` and `config_fs` in *process. *out must be freed even after a failure.
 *
 * Until parent_link_ready(), the heartbeats report a stall if the main thread stays blocked. */
MUST_CHECK bool parent_link_start(struct runtime *runtime, struct process *process, int channel_fd,
                                  struct parent_link **out, struct err *err);

/* Puts the files of a configuration that no process has loaded yet behind config_fs. Returns false
 * if there is none. Otherwise parent_link_report_load() must follow, with NULL if they are
 * valid. */
bool parent_link_use_proposed(struct parent_link *link);
void parent_link_report_load(struct parent_link *link, const struct err *error);

/* Test for the last configuration that an earlier process accepted, and put it behind config_fs. */
bool parent_link_has_accepted(const struct parent_link *link);
void parent_link_use_accepted(struct parent_link *link);

/* Sets the function that receives gossip messages on the link's thread. Messages are dropped while
 * it is NULL. When this function returns, the previous receiver is no longer running. */
void parent_link_set_gossip_receiver(struct parent_link *link,
                                     void (*receive)(void *arg, struct str key, struct str bytes),
                                     void *arg);

/* Registers for the results of reloads. All other participants must have been added. */
void parent_link_join_reloads(struct parent_link *link);

/* Reports the fields is_copying, invalid_files and missing_files of `state`. */
void parent_link_set_readiness(struct parent_link *link, const struct startup_state *state);

/* Reports that the first configuration is applied. The rules will have fresh samples after
 * settle_ms. */
void parent_link_ready(struct parent_link *link, int64_t settle_ms);

/* Puts the files of the reload that the parent has requested behind config_fs. The reload's load
 * callback calls this first. */
void parent_link_begin_reload(struct parent_link *link);

/* Returns the snapshot behind config_fs, which the link owns. */
struct file_snapshot *parent_link_files(struct parent_link *link);

/* Fills `out` with the files of the Alertmanager component's active configuration. May be called on
 * any thread. */
void parent_link_get_alerting_files(struct parent_link *link, struct file_snapshot *out);

/* Reports that no more alerts will be published. */
void parent_link_drained(struct parent_link *link);

/* Sends the queued messages, stops the thread and frees link, which may be NULL. */
void parent_link_free(struct parent_link *link);

#endif
