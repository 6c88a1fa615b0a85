/* Converts socket addresses to and from struct sockaddr and text. */
#include "io/net/addr.h"

#include "base/num.h"

#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

unsigned addr_to_sockaddr(const struct addr *address, void *storage)
{
    memset(storage, 0, sizeof(struct sockaddr_storage));
    if (address->ip.n == 4) {
        struct sockaddr_in *in = storage;
        in->sin_family = AF_INET;
        in->sin_port = htons(address->port);
        memcpy(&in->sin_addr, address->ip.b, 4);
        return sizeof *in;
    }

    ASSERT(address->ip.n == 16);
    struct sockaddr_in6 *in6 = storage;
    in6->sin6_family = AF_INET6;
    in6->sin6_port = htons(address->port);
    in6->sin6_scope_id = address->scope;
    memcpy(&in6->sin6_addr, address->ip.b, 16);
    return sizeof *in6;
}

bool addr_from_sockaddr(struct addr *address, const struct sockaddr *sa)
{
    *address = (struct addr){ 0 };
    if (sa->sa_family == AF_INET) {
        struct sockaddr_in in;
        memcpy(&in, sa, sizeof in);
        address->ip.n = 4;
        memcpy(address->ip.b, &in.sin_addr, 4);
        address->port = ntohs(in.sin_port);
        return true;
    }

    if (sa->sa_family == AF_INET6) {
        struct sockaddr_in6 in6;
        memcpy(&in6, sa, sizeof in6);
        address->ip.n = 16;
        memcpy(address->ip.b, &in6.sin6_addr, 16);
        address->ip = ip_unmap(&address->ip);
        address->port = ntohs(in6.sin6_port);
        address->scope = in6.sin6_scope_id;
        return true;
    }

    return false;
}

bool addr_eq(const struct addr *a, const struct addr *b)
{
    return a->port == b->port && ip_eq(&a->ip, &b->ip) && a->scope == b->scope;
}

void addr_write(struct buf *out, const struct addr *address)
{
    buf_c(out, address->ip.n == 16 ? "[" : "");
    ip_write(out, &address->ip);
    if (address->scope)
        buf_printf(out, "%%%u", (unsigned)address->scope);
    buf_printf(out, "%s:%u", address->ip.n == 16 ? "]" : "", (unsigned)address->port);
}

bool addr_parse(struct addr *address, struct str text)
{
    struct str host, port;
    const char *why;
    uint64_t number;
    struct addr parsed = { 0 };
    if (!host_port_split(text, &host, &port, &why) || !ip_parse(host, &parsed.ip) || port.n == 0 ||
        !ascii_is_digit(port.p[0]) || !num_parse_u64(port, 10, &number) || number > UINT16_MAX)
        return false;
    parsed.ip = ip_unmap(&parsed.ip);
    parsed.port = (uint16_t)number;
    *address = parsed;
    return true;
}
