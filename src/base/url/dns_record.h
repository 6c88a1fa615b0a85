/* The DNS records that io/net/dns.h can query, for code that performs no I/O. */
#ifndef TOCSIN_BASE_URL_DNS_RECORD_H
#define TOCSIN_BASE_URL_DNS_RECORD_H

#include "base/str.h"
#include "base/url/ip.h"

#include <stdint.h>

/* The values are the TYPE codes of RFC 1035, 2782 and 3596. */
enum dns_type { DNS_A = 1, DNS_NS = 2, DNS_MX = 15, DNS_AAAA = 28, DNS_SRV = 33 };

struct dns_record {
    struct ip ip;    /* The address of an A or AAAA record. */
    struct str name; /* The target of an NS, MX or SRV record, without the final dot. */
    uint16_t port;   /* The port of an SRV record. */
};

#endif
