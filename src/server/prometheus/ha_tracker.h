/* Runs the HA tracker in the server. The service checks remote write requests, broadcasts elections
 * to peers and saves them in a file, so that a restart does not change them. It uses the gossip
 * cluster of the Alertmanager component or, if that does not run, starts its own with the same
 * flags.
 *
 * Start and stop must be called on the main thread. The other functions may be called on any
 * thread. */
#ifndef TOCSIN_SERVER_PROMETHEUS_HA_TRACKER_H
#define TOCSIN_SERVER_PROMETHEUS_HA_TRACKER_H

#include "remote/receive.h"
#include "server/runtime/process.h"

#define HA_SERVICE_GOSSIP_KEY "tocsin.ha"

struct ha_service;

/* Loads the saved elections and starts the service's thread. *out must be stopped even after a
 * failure. */
MUST_CHECK bool ha_service_start(const struct process *process, struct ha_service **out,
                                 struct err *err);

/* Saves the elections and frees service, which may be NULL. */
void ha_service_stop(struct ha_service *service);

/* Merges elections received from a peer. */
void ha_service_receive(struct ha_service *service, struct str bytes);

/* Sets the fields of *receiver that make a receiver consult this tracker. */
void ha_service_attach(struct ha_service *service, struct receiver_options *receiver);

#endif
