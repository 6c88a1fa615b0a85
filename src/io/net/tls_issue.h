/* Creates the private certificate authority (CA) of a cluster, and the certificate of its replicas.
 *
 * Browsers and phones are asked to trust the CA, so it has name constraints (RFC 5280, 4.2.1.10).
 * A verifier may ignore those of a trust anchor (6.2), as Java and Android do. The anchor therefore
 * signs only one intermediate with the same constraints, and its key is discarded.
 *
 * A name is a DNS name or an IP address. The results are in the arena, and any thread may call the
 * functions. They fail with ERR_UNAVAILABLE if OpenSSL does. */
#ifndef TOCSIN_IO_NET_TLS_ISSUE_H
#define TOCSIN_IO_NET_TLS_ISSUE_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

/* Apple's systems reject a server certificate that is valid for more than 825 days. */
enum { TLS_ISSUE_DAYS = 730, TLS_ISSUE_CA_DAYS = 3650 };

/* PEM texts. The key is not encrypted. */
struct tls_pair {
    struct str cert, key;
};

/* Returns the part of a DNS name below which the CA may sign: example.com for a.example.com, so
 * that replicas can be added. That is the name itself if its parent looks like a public suffix. */
struct str tls_issue_domain(struct str name);

/* Creates a CA that can sign only for the domains of `names`, and for the addresses among them.
 * *anchor is the certificate that clients trust, and *ca is the intermediate. */
[[nodiscard]] bool tls_issue_ca(struct arena *arena, struct str_list names, struct str *anchor,
                                struct tls_pair *ca, struct err *err);

/* Creates a key, and a certificate for both servers and clients that is valid for all `names`.
 * The certificate of the CA follows it, unless that is self-signed.
 * ca->cert may also contain other certificates. Fails with ERR_INVALID if none belongs to ca->key,
 * if the CA expires too soon, or if it may not sign for one of the names. */
[[nodiscard]] bool tls_issue(struct arena *arena, const struct tls_pair *ca, struct str_list names,
                             struct tls_pair *issued, struct err *err);

struct tls_issued_facts {
    struct str_list names;
    bool is_from_ca;    /* The given key has signed the certificate, and the anchors trust that. */
    struct tls_pair ca; /* The argument for tls_issue(). This and the next need is_from_ca. */
    bool is_ca_limited; /* The CA has name constraints, and is not itself an anchor. */
};

/* Reads the first certificate of a PEM text. The certificate of ca_key may follow it, or be among
 * the anchors. Both may be empty or invalid. Fails with ERR_INVALID if there is no certificate. */
[[nodiscard]] bool tls_issued_read(struct arena *arena, struct str text, struct str anchors,
                                   struct str ca_key, struct tls_issued_facts *facts,
                                   struct err *err);

#endif
