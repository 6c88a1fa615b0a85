/* Keeps glibc and OpenSSL from loading the host's plugins. A release bundles both libraries, and a
 * plugin that was built for another version of them can crash the process. */
#ifndef TOCSIN_IO_NET_HOST_PLUGINS_H
#define TOCSIN_IO_NET_HOST_PLUGINS_H

/* Restricts name lookups to the sources that glibc has built in, which are also the only ones that
 * the upstream binaries use, and makes OpenSSL ignore openssl.cnf. Reads /etc/nsswitch.conf for the
 * order of /etc/hosts and DNS. Call it at startup, before other threads exist. */
void host_plugins_disable(void);

#endif
