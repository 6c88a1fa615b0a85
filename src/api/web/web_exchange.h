/* Connects an HTTP server to the router (web.h). The functions run on the server's threads. */
#ifndef TOCSIN_API_WEB_WEB_EXCHANGE_H
#define TOCSIN_API_WEB_WEB_EXCHANGE_H

#include "io/http_server/http_server.h"

/* The `admit` and `handle` callbacks of an HTTP server. web is a struct web. */
enum request_class web_exchange_admit(void *web, struct http_exchange *exchange);
void web_exchange_serve(void *web, struct http_exchange *exchange);

/* Passes a request that the HTTP server has rejected to the audit log of the same router. */
void web_exchange_rejected(void *web, struct http_exchange *exchange);

#endif
