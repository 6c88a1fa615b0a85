/* Remembers the latest clients that posted to Alertmanager's removed API v1, for the Status page.
 * Their alerts and silences are lost, and few senders report that themselves.
 *
 * The functions may be called on any thread and cannot fail. */
#ifndef TOCSIN_API_V1_CLIENTS_H
#define TOCSIN_API_V1_CLIENTS_H

#include "base/clock.h"
#include "base/json/writer.h"
#include "base/lock.h"
#include "io/http/message.h"

/* A further client replaces the one whose last post is the oldest. The log has all of them. */
#define V1_CLIENTS_MAX 8

struct v1_client {
    char name[160]; /* The address and the user agent, truncated. */
    struct wire_time posted_at;
};

/* To create an empty list, zero it and initialize the lock. */
struct v1_clients {
    struct mutex lock;                  /* Protects the other members. Rank 9. */
    struct v1_client v[V1_CLIENTS_MAX]; /* The most recent one is first. */
    size_t n;
};

/* Records the client of a request that arrived at `now`. Keeps no pointer to the request. */
void v1_clients_add(struct v1_clients *clients, const struct http_request *req,
                    struct wire_time now);

/* Writes the member "v1Clients" of a JSON object, unless the list is empty. */
void v1_clients_write(struct v1_clients *clients, struct json_writer *writer);

#endif
