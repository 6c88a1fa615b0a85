/* Creates RSASSA-PKCS1-v1_5 signatures for the OAuth 2.0 JWT bearer grant (RS256, RS384 and RS512).
 * The functions may be called concurrently on any thread. */
#ifndef TOCSIN_BASE_CRYPTO_RSA_H
#define TOCSIN_BASE_CRYPTO_RSA_H

#include "base/buf.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

enum rsa_hash { RSA_SHA256, RSA_SHA384, RSA_SHA512 };

/* Appends the signature of the message. key_pem is an unencrypted PKCS#1 or PKCS#8 private key.
 * Fails with ERR_INVALID and GnuTLS's reason, or with ERR_LIMIT if the key or message is too long.
 */
MUST_CHECK bool rsa_sign(struct str key_pem, enum rsa_hash hash, struct str message,
                         struct buf *signature, struct err *err);

/* Like rsa_sign(), but the key may be encrypted with the passphrase, as PKCS#8 or in OpenSSL's
 * traditional PEM format. The passphrase of an unencrypted key is ignored. */
MUST_CHECK bool rsa_sign_with_passphrase(struct str key_pem, const char *passphrase,
                                         enum rsa_hash hash, struct str message,
                                         struct buf *signature, struct err *err);

#endif
