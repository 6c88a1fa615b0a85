/* Encodes DNS queries and decodes DNS responses (RFC 1035, 2782 and 6891) for dns_sd. A query has
 * one question, and only the answer section of a response is decoded.
 *
 * Decoded names use zone file syntax: they end with a dot, and special bytes are escaped as \. or
 * \DDD. The functions perform no I/O and may be called on any thread. */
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
    struct ip ip;    /* Set for A and AAAA records. */
    struct str name; /* Set for NS, MX and SRV records. */
    uint16_t port;   /* Set for SRV records. */
};
struct dns_reply {
    /* The RCODE field. See enum dns_code. */
    int code;
    bool truncated;

    /* The A, AAAA, NS, MX and SRV records. Other types are skipped. */
    const struct dns_record *records;
    size_t records_count;
};

/* Appends a recursive query to b. If edns is true, the query allows UDP responses of up to 4096
 * bytes. Fails with ERR_INVALID "bad domain name" if name is invalid; Prometheus uses other texts,
 * such as "dns: bad rdata". */
MUST_CHECK bool dns_question_write(struct buf *b, uint16_t id, struct str name, enum dns_type type,
                                   bool edns, struct err *err);

/* Decodes the response to the query with the given id. The records are allocated in the arena. A
 * truncated response yields no records. Fails with ERR_INVALID if the message is malformed or has
 * another id. */
MUST_CHECK bool dns_reply_parse(struct arena *a, struct str message, uint16_t id,
                                struct dns_reply *out, struct err *err);

#endif
