/* The initialization of libcurl, and its TLS options. */
#ifndef TOCSIN_IO_HTTP_CLIENT_LIBCURL_H
#define TOCSIN_IO_HTTP_CLIENT_LIBCURL_H

#include "base/err.h"
#include "base/str.h"

#include <curl/curl.h>
#include <stdbool.h>

/* Initializes libcurl and OpenSSL at the first call. May be called on any thread. */
void libcurl_start(void);

/* Makes libcurl call configure(easy, SSL_CTX *, arg) before each TLS handshake with a server or a
 * proxy. configure must call tls_handshake_new(). Fails with ERR_IO if the libcurl that was loaded
 * does not use OpenSSL. */
MUST_CHECK bool libcurl_set_tls(CURL *easy, curl_ssl_ctx_callback configure, void *arg,
                                struct err *err);

/* Returns whether a server name can be the host of a URL, from which libcurl takes the SNI name.
 * Other names, such as "*.example", are verified but not sent. */
bool libcurl_is_url_host(struct str name);

#endif
