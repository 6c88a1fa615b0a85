/* Keeps the clients of API v1 in the order of their last post. */
#include "api/v1_clients.h"

#include "api/api.h"

#include <stdio.h>

void v1_clients_add(struct v1_clients *clients, const struct http_request *req,
                    struct wire_time now)
{
    /* The port changes with each connection. Behind a proxy, only the user agent differs. */
    const struct str address = str_sub(req->peer, 0, str_rfind_byte(req->peer, ':'));
    const struct str agent = http_request_header(req, STR("User-Agent"));
    struct v1_client client = { .posted_at = now };
    snprintf(client.name, sizeof client.name, "%.*s%s%.*s", STR_ARG(address), agent.n ? " " : "",
             STR_ARG(agent));

    mutex_lock(&clients->lock);
    size_t replaced = 0;
    while (replaced < clients->n && strcmp(clients->v[replaced].name, client.name) != 0)
        replaced++;
    if (replaced == V1_CLIENTS_MAX)
        replaced--;
    else if (replaced == clients->n)
        clients->n++;
    memmove(&clients->v[1], &clients->v[0], replaced * sizeof client);
    clients->v[0] = client;
    mutex_unlock(&clients->lock);
}

void v1_clients_write(struct v1_clients *clients, struct json_writer *writer)
{
    struct v1_client copy[V1_CLIENTS_MAX];
    mutex_lock(&clients->lock);
    const size_t count = clients->n;
    memcpy(copy, clients->v, sizeof copy);
    mutex_unlock(&clients->lock);
    if (count == 0)
        return;

    jw_key_array(writer, STR("v1Clients"));
    for (size_t i = 0; i < count; i++) {
        jw_object(writer);
        jw_kv(writer, STR("client"), str_c(copy[i].name));
        api_write_time(writer, STR("at"), copy[i].posted_at);
        jw_object_end(writer);
    }
    jw_array_end(writer);
}
