/* Creates listening sockets with the behaviour of Go's net.Listen("tcp", address). */
#include "base/num.h"
#include "io/net/listen_backend.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Returns a listening socket. On failure, returns -1 and sets errno and *step, the name of the
 * failed call. */
static int try_listen(const struct addr *address, bool dual_stack, const char **step)
{
    struct sockaddr_storage storage;
    socklen_t size = addr_to_sockaddr(address, &storage);
    int on = 1, v6only = !dual_stack;
    *step = "socket";
    int fd = socket(storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return -1;

    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (storage.ss_family == AF_INET6)
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &v6only, sizeof v6only);
    *step = "bind";
    int rc = bind(fd, (struct sockaddr *)&storage, size);

    if (rc == 0) {
        *step = "listen";
        rc = listen(fd, SOMAXCONN);
    }

    if (rc == 0)
        return fd;
    int errnum = errno;
    close(fd);
    errno = errnum;
    return -1;
}

/* As in Go, a wildcard address of either family listens on both families, or only on IPv4 if IPv6
 * is unavailable. */
static int listen_at(const struct addr *address, const char **step)
{
    if (!ip_is_unspecified(&address->ip))
        return try_listen(address, /*dual_stack=*/false, step);
    struct addr wildcard = { .ip.n = 16, .port = address->port };
    int fd = try_listen(&wildcard, /*dual_stack=*/true, step);
    if (fd < 0 && (errno == EAFNOSUPPORT || errno == EADDRNOTAVAIL)) {
        wildcard.ip.n = 4;
        fd = try_listen(&wildcard, /*dual_stack=*/false, step);
    }
    return fd;
}

int listen_tcp_addr(const struct addr *address, struct err *err)
{
    const char *step;
    int fd = listen_at(address, &step);
    if (fd < 0) {
        int errnum = errno;
        struct buf text = { 0 };
        addr_write(&text, address);
        err_errno(err, errnum, "listen tcp %.*s: %s", STR_ARG(buf_view(&text)), step);
        buf_deinit(&text);
    }
    return fd;
}

/* Parses a number or a service name. An empty text gives port 0. */
static bool parse_port(struct str text, uint16_t *port)
{
    uint64_t number;
    if (text.n == 0) {
        *port = 0;
        return true;
    }

    if (num_parse_u64(text, 10, &number) && number <= UINT16_MAX) {
        *port = (uint16_t)number;
        return true;
    }

    char name[64], storage[1024];
    struct servent entry, *service = NULL;
    snprintf(name, sizeof name, "%.*s", STR_ARG(text));
    getservbyname_r(name, "tcp", &entry, storage, sizeof storage, &service);
    if (service)
        *port = ntohs((uint16_t)service->s_port);
    return service != NULL;
}

/* Resolves host to its first IPv4 address or, if it has none, to its first address. */
static bool resolve(struct str host, struct addr *address)
{
    char name[256];
    if (host.n >= sizeof name)
        return false;

    memcpy(name, host.p, host.n);
    name[host.n] = 0;
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *list = NULL;
    if (getaddrinfo(name, NULL, &hints, &list) != 0)
        return false;

    bool found = false;
    uint16_t port = address->port;
    for (struct addrinfo *info = list; info; info = info->ai_next) {
        struct addr candidate;
        if (addr_from_sockaddr(&candidate, info->ai_addr) &&
            (!found || (address->ip.n == 16 && candidate.ip.n == 4))) {
            *address = candidate;
            address->port = port;
            found = true;
        }
    }

    freeaddrinfo(list);
    return found;
}

int listen_tcp(struct str address, struct err *err)
{
    struct str host, port;
    const char *why, *step;
    struct addr local = { 0 };
    if (str_starts(address, STR("vsock://"))) {
        err_set(err, ERR_INVALID, "listen vsock: address %.*s: not available", STR_ARG(address));
        return -1;
    }

    if (!host_port_split(address, &host, &port, &why)) {
        err_set(err, ERR_INVALID, "listen tcp: address %.*s: %s", STR_ARG(address), why);
        return -1;
    }

    if (!parse_port(port, &local.port)) {
        err_set(err, ERR_INVALID, "listen tcp: lookup tcp/%.*s: unknown port", STR_ARG(port));
        return -1;
    }

    if (host.n == 0) {
        local.ip.n = 16; /* The IPv6 wildcard, which listens on both families. */
    } else if (!ip_parse(host, &local.ip) && !resolve(host, &local)) {
        err_set(err, ERR_NOT_FOUND, "listen tcp: lookup %.*s: no such host", STR_ARG(host));
        return -1;
    }

    local.ip = ip_unmap(&local.ip);
    int fd = listen_at(&local, &step);
    if (fd < 0)
        err_errno(err, errno, "listen tcp %.*s: %s", STR_ARG(address), step);
    return fd;
}
