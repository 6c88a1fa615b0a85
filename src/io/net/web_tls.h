/* Builds a TLS server context from a section of the web configuration or the cluster TLS
 * configuration. */
#ifndef TOCSIN_IO_NET_WEB_TLS_H
#define TOCSIN_IO_NET_WEB_TLS_H

#include "base/err.h"
#include "base/fs.h"
#include "io/http/web_config.h"
#include "io/net/tls.h"

/* Converts config and calls tls_server_load(), with the same ownership and errors. */
MUST_CHECK struct tls_server *web_tls_load(struct fs *fs, const struct web_tls_config *config,
                                           struct err *err);

#endif
