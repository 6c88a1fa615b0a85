/* Fuzzes the PEM reader and certificate verification. The input serves as a key pair, as a list of
 * trusted CAs, as the certificates of a server, and as the Certificate message of a client. */
#include "io/net/tls_accept.h"
#include "io/net/tls_pem.h"
#include "io/net/tls_verify.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str text = str_of((const char *)data, size);
    struct tls_key_pair pair;
    struct err err = { 0 };
    if (tls_key_pair_init(&pair, text, text, &err))
        tls_key_pair_deinit(&pair);

    struct str split[TLS_PEER_CERTIFICATES_MAX];
    size_t count;
    if (tls_certificate_message_split(text, size % 2 ? TLS_CERTIFICATES_12 : TLS_CERTIFICATES_13,
                                      split, &count))
        ASSERT(!tls_verify_der(NULL, &(struct tls_peer){ .role = TLS_PEER_CLIENT }, split, count,
                               &err));

    /* Use the input's certificates as a server's chain. It may verify against those in the second
     * half of the input, but never without trusted CAs. */
    struct tls_trust *all = tls_trust_new(text), *later = tls_trust_new(str_from(text, size / 2));
    struct str sent[8];
    size_t n = 0;
    while (n < ARRAY_LEN(sent) && tls_trust_get(all, n, &sent[n]))
        n++;

    const struct tls_peer server = { TLS_PEER_SERVER, STR("localhost") };
    ASSERT(tls_verify_der(later, &server, sent, n, &err) || err.code == ERR_IO);
    ASSERT(!tls_verify_der(NULL, &server, sent, n, &err));
    tls_trust_release(all);
    tls_trust_release(later);
    return 0;
}
