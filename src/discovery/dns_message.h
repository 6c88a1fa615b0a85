/* DNS messages (RFC 1035, 2782, 6891), as far as dns_sd asks: one question, the records of the answer section.
 * Pure. Names are in the form of zone files with a dot at the end, odd bytes as \. or \DDD. */
#ifndef TOCSIN_DISCOVERY_DNS_MESSAGE_H
#define TOCSIN_DISCOVERY_DNS_MESSAGE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/url/ip.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum dns_type { DNS_A = 1, DNS_NS = 2, DNS_CNAME = 5, DNS_MX = 15, DNS_AAAA = 28, DNS_SRV = 33 };
enum dns_code { DNS_SUCCESS = 0, DNS_NO_SUCH_NAME = 3 };

struct dns_record {
    uint16_t type;
    struct ip ip;    /* A, AAAA */
    struct str name; /* NS, MX, SRV */
    uint16_t port;   /* SRV */
};
struct dns_reply {
    int code;
    bool truncated;
    const struct dns_record *records; /* of the types above */
    size_t records_count;
};
/* False: the name is none ("dns: bad rdata" and the like are upstream's; here "bad domain name"). */
MUST_CHECK bool dns_question_write(struct buf *b, uint16_t id, struct str name, enum dns_type type,
                                   bool edns, struct err *err);
MUST_CHECK bool dns_reply_parse(struct arena *a, struct str message, uint16_t id,
                                struct dns_reply *out, struct err *err);

#endif
