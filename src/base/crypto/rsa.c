/* Implements RSA signatures with GnuTLS. The key is parsed on every call, which is acceptable
 * because a token is signed only every few minutes. */
#include "base/crypto/rsa.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>

static const gnutls_digest_algorithm_t digests[] = {
    [RSA_SHA256] = GNUTLS_DIG_SHA256,
    [RSA_SHA384] = GNUTLS_DIG_SHA384,
    [RSA_SHA512] = GNUTLS_DIG_SHA512,
};

/* Casts away const, which gnutls_datum_t lacks. GnuTLS only reads the data. */
static gnutls_datum_t datum_of(struct str s)
{
    return (gnutls_datum_t){ discard_const(s.n ? s.p : ""), (unsigned)s.n };
}

static bool failed(struct err *err, const char *what, int rc)
{
    return err_set(err, ERR_INVALID, "%s: %s", what, gnutls_strerror(rc));
}

static bool load_private(struct str pem, const char *passphrase, gnutls_privkey_t *key,
                         struct err *err)
{
    gnutls_datum_t data = datum_of(pem);
    int rc = gnutls_privkey_init(key);
    ASSERT(rc == 0);
    rc = gnutls_privkey_import_x509_raw(*key, &data, GNUTLS_X509_FMT_PEM, passphrase,
                                        passphrase ? 0 : GNUTLS_PKCS_PLAIN);

    if (rc != 0)
        return failed(err, "private key", rc);
    if (gnutls_privkey_get_pk_algorithm(*key, NULL) != GNUTLS_PK_RSA)
        return err_set(err, ERR_INVALID, "private key: not an RSA key");
    return true;
}

bool rsa_sign_with_passphrase(struct str key_pem, const char *passphrase, enum rsa_hash hash,
                              struct str message, struct buf *signature, struct err *err)
{
    ASSERT((size_t)hash < ARRAY_LEN(digests));
    if (key_pem.n > UINT16_MAX || message.n > UINT32_MAX)
        return err_set(err, ERR_LIMIT, "key or message is too long");

    gnutls_privkey_t key = NULL;
    gnutls_datum_t data = datum_of(message), out = { 0 };
    bool ok = load_private(key_pem, passphrase, &key, err);
    if (ok) {
        int rc = gnutls_privkey_sign_data(key, digests[hash], 0, &data, &out);
        ok = rc == 0 || failed(err, "sign", rc);
    }
    if (ok)
        buf_append(signature, out.data, out.size);

    gnutls_free(out.data);
    gnutls_privkey_deinit(key);
    return ok;
}

bool rsa_sign(struct str key_pem, enum rsa_hash hash, struct str message, struct buf *signature,
              struct err *err)
{
    return rsa_sign_with_passphrase(key_pem, /*passphrase=*/NULL, hash, message, signature, err);
}
