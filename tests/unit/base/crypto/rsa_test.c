/* Tests RSA signatures by verifying them with the public key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/crypto/rsa.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>

static struct buf pkcs1, pkcs8, public_pem, ec_pem;

static void move_datum_to_buf(struct buf *b, gnutls_datum_t *d)
{
    buf_append(b, d->data, d->size);
    gnutls_free(d->data);
}

/* Generates a 2048-bit RSA key and exports it as PKCS #1, PKCS #8 and public PEM. Also generates an
 * elliptic-curve key, which the signer must reject. */
static int setup(void **state)
{
    (void)state;
    gnutls_x509_privkey_t key, ec;
    gnutls_privkey_t private;
    gnutls_pubkey_t public;
    gnutls_datum_t d;
    assert_int_equal(gnutls_x509_privkey_init(&key), 0);
    assert_int_equal(gnutls_x509_privkey_generate(key, GNUTLS_PK_RSA, 2048, 0), 0);
    assert_int_equal(gnutls_x509_privkey_export2(key, GNUTLS_X509_FMT_PEM, &d), 0);
    move_datum_to_buf(&pkcs1, &d);
    assert_int_equal(
        gnutls_x509_privkey_export2_pkcs8(key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN, &d),
        0);
    move_datum_to_buf(&pkcs8, &d);
    assert_int_equal(gnutls_privkey_init(&private), 0);
    assert_int_equal(gnutls_pubkey_init(&public), 0);
    assert_int_equal(gnutls_privkey_import_x509(private, key, 0), 0);
    assert_int_equal(gnutls_pubkey_import_privkey(public, private, 0, 0), 0);
    assert_int_equal(gnutls_pubkey_export2(public, GNUTLS_X509_FMT_PEM, &d), 0);
    move_datum_to_buf(&public_pem, &d);
    assert_int_equal(gnutls_x509_privkey_init(&ec), 0);
    assert_int_equal(gnutls_x509_privkey_generate(
                         ec, GNUTLS_PK_EC, GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0),
                     0);
    assert_int_equal(gnutls_x509_privkey_export2(ec, GNUTLS_X509_FMT_PEM, &d), 0);
    move_datum_to_buf(&ec_pem, &d);
    gnutls_x509_privkey_deinit(key);
    gnutls_x509_privkey_deinit(ec);
    gnutls_privkey_deinit(private);
    gnutls_pubkey_deinit(public);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    buf_deinit(&pkcs1);
    buf_deinit(&pkcs8);
    buf_deinit(&public_pem);
    buf_deinit(&ec_pem);
    return 0;
}

static gnutls_datum_t datum_of(struct str s)
{
    return (gnutls_datum_t){ discard_const(s.p), (unsigned)s.n };
}

static bool verifies(gnutls_sign_algorithm_t scheme, struct str message, struct str signature)
{
    gnutls_datum_t pem = datum_of(buf_view(&public_pem)), data = datum_of(message),
                   sig = datum_of(signature);
    gnutls_pubkey_t key;
    assert_int_equal(gnutls_pubkey_init(&key), 0);
    assert_int_equal(gnutls_pubkey_import(key, &pem, GNUTLS_X509_FMT_PEM), 0);
    int rc = gnutls_pubkey_verify_data2(key, scheme, 0, &data, &sig);
    gnutls_pubkey_deinit(key);
    return rc >= 0;
}

/* pkcs1 and pkcs8 are encodings of the same 2048-bit key, so they give the same 256-byte signature.
 * It must not verify for another message or another hash function. */
static void rsa_signatures_verify_with_the_public_key(void **state)
{
    static const gnutls_sign_algorithm_t schemes[] = { GNUTLS_SIGN_RSA_SHA256,
                                                       GNUTLS_SIGN_RSA_SHA384,
                                                       GNUTLS_SIGN_RSA_SHA512 };
    (void)state;
    for (int hash = RSA_SHA256; hash <= RSA_SHA512; hash++) {
        struct buf a = { 0 }, b = { 0 };
        struct err err;
        assert_true(
            rsa_sign(buf_view(&pkcs1), (enum rsa_hash)hash, STR("header.payload"), &a, &err));
        assert_true(
            rsa_sign(buf_view(&pkcs8), (enum rsa_hash)hash, STR("header.payload"), &b, &err));
        assert_int_equal(a.n, 256);
        assert_true(str_eq(buf_view(&a), buf_view(&b))); /* the scheme is deterministic */
        assert_true(verifies(schemes[hash], STR("header.payload"), buf_view(&a)));
        assert_false(verifies(schemes[hash], STR("header.payloae"), buf_view(&a)));
        assert_false(verifies(schemes[(hash + 1) % 3], STR("header.payload"), buf_view(&a)));
        buf_deinit(&a);
        buf_deinit(&b);
    }
}

static void unsupported_rsa_keys_are_rejected(void **state)
{
    (void)state;
    struct buf out = { 0 };
    struct err err;
    const struct str bad[] = {
        STR(""), STR("no key"), buf_view(&public_pem), buf_view(&ec_pem),
        STR("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n")
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        err.code = ERR_NONE;
        assert_false(rsa_sign(bad[i], RSA_SHA256, STR("x"), &out, &err));
        assert_int_equal(err.code, ERR_INVALID);
        assert_true(str_starts(err_text(&err), STR("private key: ")));
    }
    assert_int_equal(out.n, 0);
}

/* Pads a valid PEM key with newlines: 65,535 bytes are accepted, and one more is not. */
static void rsa_key_size_is_limited_to_64_kib(void **state)
{
    (void)state;
    struct buf key = { 0 }, out = { 0 };
    struct err err;
    buf_str(&key, buf_view(&pkcs1));
    buf_fill(&key, '\n', UINT16_MAX - key.n);
    assert_true(rsa_sign(buf_view(&key), RSA_SHA256, STR_EMPTY, &out, &err));
    buf_byte(&key, '\n');
    assert_false(rsa_sign(buf_view(&key), RSA_SHA256, STR_EMPTY, &out, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    buf_deinit(&key);
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rsa_signatures_verify_with_the_public_key),
        cmocka_unit_test(unsupported_rsa_keys_are_rejected),
        cmocka_unit_test(rsa_key_size_is_limited_to_64_kib),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
