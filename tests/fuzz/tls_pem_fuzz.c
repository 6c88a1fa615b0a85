/* Fuzzes the PEM reader and certificate verification. The input serves as a key pair, as a list of
 * trusted CAs, and as the certificates of a server. */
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
