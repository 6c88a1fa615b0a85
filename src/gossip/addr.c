/* Conversion, parsing and formatting of gossip addresses. The text form matches Go's
 * net.IP.String() and net.JoinHostPort(), because it appears in the status API. */
#include "gossip/gossip.h"

#include "base/bytes.h"
#include "base/num.h"

bool gossip_addr_eq(struct gossip_addr a, struct gossip_addr b)
{
    return a.port == b.port && gossip_addr_same_host(a, b);
}

bool gossip_addr_same_host(struct gossip_addr a, struct gossip_addr b)
{
    return a.ip_bytes == b.ip_bytes && memcmp(a.ip, b.ip, a.ip_bytes) == 0;
}

struct gossip_addr gossip_addr_of(struct ip ip, uint16_t port)
{
    ASSERT(ip.n <= sizeof ip.b);
    struct gossip_addr a = { .ip_bytes = ip.n, .port = port };
    memcpy(a.ip, ip.b, ip.n);
    return a;
}

struct ip gossip_addr_ip(struct gossip_addr a)
{
    ASSERT(a.ip_bytes <= sizeof a.ip);
    struct ip ip = { .n = a.ip_bytes };
    memcpy(ip.b, a.ip, a.ip_bytes);
    return ip;
}

struct gossip_addr gossip_addr_v4(uint32_t ip, uint16_t port)
{
    struct gossip_addr a = { .ip_bytes = 4, .port = port };
    put_be32(a.ip, ip);
    return a;
}

bool gossip_addr_parse(struct str text, struct gossip_addr *addr)
{
    struct str host, port;
    const char *why;
    struct ip ip;
    uint64_t port_number;
    if (!host_port_split(text, &host, &port, &why) || !ip_parse(host, &ip) ||
        !num_parse_u64(port, 10, &port_number) || port_number > UINT16_MAX)
        return false;
    *addr = gossip_addr_of(ip_unmap(&ip), (uint16_t)port_number);
    return true;
}

struct str gossip_addr_text(struct gossip_addr addr, char text[GOSSIP_ADDR_TEXT_MAX])
{
    struct ip ip = gossip_addr_ip(addr);
    struct buf host = { 0 }, port = { 0 }, joined = { 0 };
    if (ip.n != 0) {
        ip = ip_unmap(&ip);
        ip_write(&host, &ip);
    }

    buf_u64(&port, addr.port);
    host_port_join(&joined, buf_view(&host), buf_view(&port));

    size_t length = joined.n;

    /* The address has at most 39 bytes, the brackets and colon 3, and the port 5. */
    ASSERT(length < GOSSIP_ADDR_TEXT_MAX);
    memcpy(text, joined.p, length + 1);

    buf_deinit(&host);
    buf_deinit(&port);
    buf_deinit(&joined);
    return str_of(text, length);
}
