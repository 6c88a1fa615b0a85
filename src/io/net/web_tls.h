/* The server side of a TLS section: of the web configuration, and of the mesh's file. */
#ifndef TOCSIN_IO_NET_WEB_TLS_H
#define TOCSIN_IO_NET_WEB_TLS_H

#include "base/err.h"
#include "base/fs.h"
#include "io/http/web_config.h"
#include "io/net/tls.h"

/* As tls_server_load(). */
MUST_CHECK struct tls_server *web_tls_load(struct fs *fs, const struct web_tls_config *c,
                                           struct err *err);

#endif
