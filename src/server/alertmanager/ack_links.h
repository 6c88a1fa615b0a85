/* The server's part in the links that acknowledge without a login (notify/ack_link.h). */
#ifndef TOCSIN_SERVER_ALERTMANAGER_ACK_LINKS_H
#define TOCSIN_SERVER_ALERTMANAGER_ACK_LINKS_H

#include "notify/ack_link.h"
#include "server/alertmanager/alert_thread.h"

/* Replaces *keys with those that the configuration needs, which are none without ack_link_url.
 * Fails if the flags name no usable key file. It reads that file, and can block. */
[[nodiscard]] bool ack_links_load_keys(const struct config *config, const struct options *flags,
                                       struct fs *fs, struct guarded *keys, struct err *err);

/* Adds the link to the notification of an attempt, if its receiver uses links and it has a firing
 * alert. Must be called on the alert thread, before the attempt is passed on. */
void ack_links_add(struct alert_thread *thread, const struct notify_attempt *attempt);

/* Serves API_ACK_LINK. Must be called on the alert thread. */
void ack_links_serve(struct alert_thread *thread, struct api_op *op);

#endif
