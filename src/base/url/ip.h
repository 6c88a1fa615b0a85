/* IP addresses, CIDR prefixes and "host:port" strings.
 *
 * No function resolves names or keeps state. All may be called on any thread. */
#ifndef TOCSIN_BASE_URL_IP_H
#define TOCSIN_BASE_URL_IP_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

struct ip {
    uint8_t b[16]; /* in network byte order; only the first n bytes are used */
    uint8_t n;     /* 4 for IPv4, 16 for IPv6, 0 for no address */
};
struct ip_prefix {
    struct ip ip;
    unsigned bits;
};

/* Parses an IPv4 or IPv6 address. "::ffff:1.2.3.4" yields 16 bytes. Returns false and leaves *ip
 * unchanged for any other text, including IPv4 with leading zeros and IPv6 with a zone. */
MUST_CHECK bool ip_parse(struct str s, struct ip *ip);

/* Parses CIDR notation such as "10.0.0.0/8". The host bits need not be zero. */
MUST_CHECK bool ip_prefix_parse(struct str s, struct ip_prefix *prefix);

/* Appends the canonical text of an address (RFC 5952). ip->n must not be 0. */
void ip_write(struct buf *b, const struct ip *ip);

/* Converts an IPv4-mapped address such as ::ffff:1.2.3.4 to IPv4. Returns others unchanged. */
struct ip ip_unmap(const struct ip *ip);

/* These comparisons treat an IPv4 address and its IPv4-mapped form as different. */
bool ip_eq(const struct ip *a, const struct ip *b);
bool ip_prefix_contains(const struct ip_prefix *prefix, const struct ip *ip);

/* These tests classify an IPv4-mapped address like the IPv4 address that it contains. */
bool ip_is_loopback(const struct ip *ip);
bool ip_is_unspecified(const struct ip *ip);
bool ip_is_private(const struct ip *ip); /* RFC 1918, RFC 4193 */
bool ip_is_link_local(const struct ip *ip);

/* Splits "host:port" or "[host]:port" into slices of s, without the brackets. Either part may be
 * empty, and the port need not be a number. On failure, sets only *why, to a static message such
 * as "missing port in address". */
MUST_CHECK bool host_port_split(struct str s, struct str *host, struct str *port, const char **why);

/* Appends "host:port", with brackets around a host that contains a colon. */
void host_port_join(struct buf *b, struct str host, struct str port);

#endif
