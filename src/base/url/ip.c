/* IP addresses, CIDR prefixes and "host:port" strings.
 *
 * inet_pton(3) and inet_ntop(3) convert between text and bytes. The address classes are tables of
 * prefixes from the IANA special-purpose address registries (RFC 6890). */
#include "base/url/ip.h"

#include "base/num.h"

#include <arpa/inet.h>

#define IPV4(bits, ...) { { { __VA_ARGS__ }, 4 }, bits }
#define IPV6(bits, ...) { { { __VA_ARGS__ }, 16 }, bits }

static const struct ip_prefix ipv4_mapped = IPV6(96, [10] = 0xff, [11] = 0xff);
static const struct ip_prefix ipv4_compatible = IPV6(96, 0);

static const struct ip_prefix loopback[] = { IPV4(8, 127), IPV6(128, [15] = 1) };
static const struct ip_prefix unspecified[] = { IPV4(32, 0), IPV6(128, 0) };
static const struct ip_prefix link_local[] = { IPV4(16, 169, 254), IPV6(10, 0xfe, 0x80) };
static const struct ip_prefix private_use[] = { IPV4(8, 10), IPV4(12, 172, 16), IPV4(16, 192, 168),
                                                IPV6(7, 0xfc) };

bool ip_parse(struct str s, struct ip *ip)
{
    char text[INET6_ADDRSTRLEN] = { 0 };
    if (s.n == 0 || s.n >= sizeof text || memchr(s.p, '\0', s.n))
        return false;
    memcpy(text, s.p, s.n);

    bool is_ipv6 = memchr(s.p, ':', s.n) != NULL;
    struct ip parsed = { .n = is_ipv6 ? 16 : 4 };
    if (inet_pton(is_ipv6 ? AF_INET6 : AF_INET, text, parsed.b) != 1)
        return false;
    *ip = parsed;
    return true;
}

bool ip_prefix_parse(struct str s, struct ip_prefix *prefix)
{
    struct str length = s, address;
    uint64_t bits;
    if (!str_split(&length, '/', &address) || !ip_parse(address, &prefix->ip))
        return false;

    bool has_leading_zero = length.n > 1 && length.p[0] == '0';
    if (has_leading_zero || !num_parse_u64(length, 10, &bits) || bits > prefix->ip.n * 8u)
        return false;
    prefix->bits = (unsigned)bits;
    return true;
}

void ip_write(struct buf *b, const struct ip *ip)
{
    ASSERT(ip->n == 4 || ip->n == 16);

    /* glibc writes the deprecated IPv4-compatible range as ::1.2.3.4. Addresses end up in target
     * labels, so they must have the same hexadecimal form as in Prometheus. */
    if (ip_prefix_contains(&ipv4_compatible, ip) && (ip->b[12] || ip->b[13])) {
        buf_printf(b, "::%x:%x", ip->b[12] * 256u + ip->b[13], ip->b[14] * 256u + ip->b[15]);
        return;
    }

    char text[INET6_ADDRSTRLEN];
    buf_c(b, inet_ntop(ip->n == 4 ? AF_INET : AF_INET6, ip->b, text, sizeof text));
}

struct ip ip_unmap(const struct ip *ip)
{
    if (!ip_prefix_contains(&ipv4_mapped, ip))
        return *ip;
    return (struct ip){ { ip->b[12], ip->b[13], ip->b[14], ip->b[15] }, 4 };
}

bool ip_eq(const struct ip *a, const struct ip *b)
{
    return a->n == b->n && memcmp(a->b, b->b, a->n) == 0;
}

bool ip_prefix_contains(const struct ip_prefix *prefix, const struct ip *ip)
{
    size_t whole_bytes = prefix->bits / 8;
    unsigned extra_bits = prefix->bits % 8;
    if (ip->n != prefix->ip.n || memcmp(ip->b, prefix->ip.b, whole_bytes) != 0)
        return false;
    return extra_bits == 0 ||
           (ip->b[whole_bytes] ^ prefix->ip.b[whole_bytes]) >> (8 - extra_bits) == 0;
}

static bool in_any_prefix(const struct ip *ip, const struct ip_prefix *prefixes, size_t count)
{
    struct ip unmapped = ip_unmap(ip);
    for (size_t i = 0; i < count; i++) {
        if (ip_prefix_contains(&prefixes[i], &unmapped))
            return true;
    }
    return false;
}

bool ip_is_loopback(const struct ip *ip)
{
    return in_any_prefix(ip, loopback, ARRAY_LEN(loopback));
}

bool ip_is_unspecified(const struct ip *ip)
{
    return in_any_prefix(ip, unspecified, ARRAY_LEN(unspecified));
}

bool ip_is_private(const struct ip *ip)
{
    return in_any_prefix(ip, private_use, ARRAY_LEN(private_use));
}

bool ip_is_link_local(const struct ip *ip)
{
    return in_any_prefix(ip, link_local, ARRAY_LEN(link_local));
}

static bool either_contains(struct str a, struct str b, char c)
{
    return str_find_byte(a, c) != STR_NPOS || str_find_byte(b, c) != STR_NPOS;
}

bool host_port_split(struct str s, struct str *host, struct str *port, const char **why)
{
    /* The host extends to the closing bracket or, without brackets, to the first colon. */
    size_t brackets = str_starts(s, STR("[")) ? 1 : 0;
    size_t end = str_find_byte(s, brackets ? ']' : ':');
    struct str name = str_sub(s, brackets, end - brackets);
    struct str suffix = str_from(s, name.n + 2 * brackets);

    if (brackets && end == STR_NPOS) {
        *why = "missing ']' in address";
    } else if (!str_starts(suffix, STR(":"))) {
        *why = "missing port in address";
    } else if (str_rfind_byte(suffix, ':') != 0) {
        *why = "too many colons in address";
    } else if (either_contains(name, suffix, '[')) {
        *why = "unexpected '[' in address";
    } else if (either_contains(name, suffix, ']')) {
        *why = "unexpected ']' in address";
    } else {
        *host = name;
        *port = str_from(suffix, 1);
        return true;
    }
    return false;
}

void host_port_join(struct buf *b, struct str host, struct str port)
{
    bool is_ipv6 = str_find_byte(host, ':') != STR_NPOS;
    buf_c(b, is_ipv6 ? "[" : "");
    buf_str(b, host);
    buf_c(b, is_ipv6 ? "]:" : ":");
    buf_str(b, port);
}
