/* The page of an acknowledgement link (notify/ack_link.h). GET and HEAD show the name and the
 * number of its alerts with a button, and POST acknowledges them. The functions may be called on
 * any thread. */
#ifndef TOCSIN_API_WEB_ACK_PAGE_H
#define TOCSIN_API_WEB_ACK_PAGE_H

#include "api/api.h"
#include "notify/ack_link.h"

/* Sets *claim and returns true if the query of the request has a token that is valid at `now`. */
[[nodiscard]] bool ack_page_verify(const struct http_request *req, struct ack_link_keys *keys,
                                   wall_ms now, struct ack_link_claim *claim);

/* Writes the response to a wrong or expired link, which is the same for all of them. */
void ack_page_refuse(struct http_response *res);

/* Handles a request for the page, and ends the call. */
void ack_page_serve(struct api_call *call, struct ack_link_keys *keys);

#endif
