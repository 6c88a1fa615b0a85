/* Issues the certificates with OpenSSL. All keys are ECDSA keys on P-256, which browsers, phones
 * and Go accept. */
#include "io/net/tls_issue.h"

#include "base/buf.h"
#include "base/url/ip.h"

#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

/* A certificate is valid at once on a host whose clock is behind. */
enum { BACKDATED_DAYS = 1, SERIAL_BITS = 127 };

/* Returns an unsigned certificate without extensions, or NULL. A NULL issuer means itself. The
 * subject has one field. */
static X509 *certificate_new(const char *field, const char *subject, EVP_PKEY *key,
                             const X509 *issuer, int days)
{
    X509 *cert = X509_new();
    BIGNUM *serial = BN_new();
    const bool ok = cert && serial && X509_set_version(cert, X509_VERSION_3) &&
                    BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
                    BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) &&
                    X509_time_adj_ex(X509_getm_notBefore(cert), -BACKDATED_DAYS, 0, NULL) &&
                    X509_time_adj_ex(X509_getm_notAfter(cert), days, 0, NULL) &&
                    X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), field, MBSTRING_ASC,
                                               (const unsigned char *)subject, -1, -1, 0) &&
                    X509_set_issuer_name(cert, X509_get_subject_name(issuer ? issuer : cert)) &&
                    X509_set_pubkey(cert, key);
    BN_free(serial);
    if (ok)
        return cert;
    X509_free(cert);
    return NULL;
}

/* `value` has the syntax of x509v3_config(5). */
static bool add_extension(X509 *cert, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context = { 0 };
    X509V3_set_ctx(&context, issuer, cert, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, nid, value);
    const bool ok = extension && X509_add_ext(cert, extension, -1);
    X509_EXTENSION_free(extension);
    return ok;
}

static const char *alternative_names(struct arena *arena, struct str_list names)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < names.n; i++) {
        struct ip ip;
        buf_printf(&text, "%s%s:%.*s", i ? "," : "", ip_parse(names.v[i], &ip) ? "IP" : "DNS",
                   STR_ARG(names.v[i]));
    }
    return arena_cstr(arena, arena_str_take(arena, &text));
}

struct str tls_issue_domain(struct str name)
{
    struct str parent = name, label;
    if (!str_split(&parent, '.', &label))
        return name;
    const size_t dot = str_find_byte(parent, '.');
    if (dot == STR_NPOS)
        return name;

    /* Many countries register names below a short second label, such as co.uk or gouv.fr. */
    const bool is_registry = dot <= 4 && parent.n - dot - 1 == 2;
    return is_registry ? name : parent;
}

/* A kind of name without a constraint is unlimited, so an unused kind permits only a name that no
 * server has. */
static const char *name_constraints(struct arena *arena, struct str_list names)
{
    struct str *subtrees = arena_alloc_array(arena, names.n + 2, sizeof *subtrees);
    size_t count = 0, addresses = 0;
    for (size_t i = 0; i < names.n; i++) {
        struct ip ip;
        if (!ip_parse(names.v[i], &ip)) {
            subtrees[count++] =
                arena_printf(arena, "DNS:%.*s", STR_ARG(tls_issue_domain(names.v[i])));
            continue;
        }
        const char *mask =
            ip.n == 4 ? "255.255.255.255" : "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff";
        subtrees[count++] = arena_printf(arena, "IP:%.*s/%s", STR_ARG(names.v[i]), mask);
        addresses++;
    }
    if (addresses == 0)
        subtrees[count++] = STR("IP:0.0.0.0/255.255.255.255");
    if (addresses == names.n)
        subtrees[count++] = STR("DNS:invalid");

    const struct str_list unique = { subtrees, str_sort_unique(subtrees, count, /*limit=*/0) };
    return arena_printf(arena, "critical,permitted;%.*s",
                        STR_ARG(arena_join(arena, unique, ",permitted;")))
        .p;
}

/* Moves the content of a memory BIO to the arena. */
static struct str take_text(struct arena *arena, BIO *bio)
{
    char *bytes;
    const long size = BIO_get_mem_data(bio, &bytes);
    const struct str text = arena_str(arena, str_of(bytes, (size_t)size));
    (void)BIO_reset(bio);
    return text;
}

/* Writes a certificate, followed by that of its issuer unless that is NULL. */
static bool write_chain(struct arena *arena, const X509 *cert, const X509 *issuer, struct str *text)
{
    BIO *bio = BIO_new(BIO_s_mem());
    const bool ok =
        bio && PEM_write_bio_X509(bio, cert) && (!issuer || PEM_write_bio_X509(bio, issuer));
    if (ok)
        *text = take_text(arena, bio);
    BIO_free(bio);
    return ok;
}

static bool write_key(struct arena *arena, const EVP_PKEY *key, struct str *text)
{
    BIO *bio = BIO_new(BIO_s_mem());
    const bool ok = bio && PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL);
    if (ok)
        *text = take_text(arena, bio);
    BIO_free(bio);
    return ok;
}

static bool fail_in_openssl(struct err *err)
{
    char reason[256];
    ERR_error_string_n(ERR_get_error(), reason, sizeof reason);
    ERR_clear_error();
    return err_set(err, ERR_UNAVAILABLE, "failed to create a certificate: %s", reason);
}

struct authority {
    X509 *cert; /* NULL unless the key exists and belongs to a certificate. */
    EVP_PKEY *key;
};

static void authority_deinit(struct authority *ca)
{
    X509_free(ca->cert);
    EVP_PKEY_free(ca->key);
}

/* Creates an intermediate below `anchor`, or an anchor if that is NULL. The caller releases *ca,
 * also after a failure. */
static bool authority_create(struct authority *ca, const struct authority *anchor,
                             const char *subject, const char *constraints)
{
    ca->key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    if (!ca->key)
        return false;
    X509 *cert = ca->cert =
        certificate_new("CN", subject, ca->key, anchor ? anchor->cert : NULL, TLS_ISSUE_CA_DAYS);
    const struct authority *issuer = anchor ? anchor : ca;
    const char *basic = anchor ? "critical,CA:TRUE,pathlen:0" : "critical,CA:TRUE,pathlen:1";

    /* The extended key usage keeps the CA from vouching for mail and programs. */
    return cert && add_extension(cert, issuer->cert, NID_basic_constraints, basic) &&
           add_extension(cert, issuer->cert, NID_key_usage, "critical,keyCertSign,cRLSign") &&
           add_extension(cert, issuer->cert, NID_ext_key_usage, "serverAuth,clientAuth") &&
           add_extension(cert, issuer->cert, NID_subject_key_identifier, "hash") &&
           (!anchor || add_extension(cert, issuer->cert, NID_authority_key_identifier, "keyid")) &&
           add_extension(cert, issuer->cert, NID_name_constraints, constraints) &&
           X509_sign(cert, issuer->key, EVP_sha256());
}

bool tls_issue_ca(struct arena *arena, struct str_list names, struct str *anchor,
                  struct tls_pair *ca, struct err *err)
{
    /* The number tells a CA from the one that it replaces in a browser's list. */
    uint32_t number = 0;
    if (RAND_bytes((unsigned char *)&number, sizeof number) != 1)
        return fail_in_openssl(err);

    const char *constraints = name_constraints(arena, names);
    const char *root_name = arena_printf(arena, "tocsin CA %08x", number).p;
    const char *issuer_name = arena_printf(arena, "tocsin issuer %08x", number).p;
    struct authority root = {}, issuer = {};
    const bool ok = authority_create(&root, /*anchor=*/NULL, root_name, constraints) &&
                    authority_create(&issuer, &root, issuer_name, constraints) &&
                    write_chain(arena, root.cert, /*issuer=*/NULL, anchor) &&
                    write_chain(arena, issuer.cert, /*issuer=*/NULL, &ca->cert) &&
                    write_key(arena, issuer.key, &ca->key);
    authority_deinit(&root);
    authority_deinit(&issuer);
    return ok || fail_in_openssl(err);
}

/* ---- Signing with an existing CA ---- */

static BIO *reader_new(struct str text)
{
    return text.n && text.n <= INT_MAX ? BIO_new_mem_buf(text.p, (int)text.n) : NULL;
}

static struct authority authority_read(const struct tls_pair *pair)
{
    struct authority ca = {};
    char no_passphrase[] = ""; /* Without one, OpenSSL would prompt for it. */
    BIO *keys = reader_new(pair->key), *certs = reader_new(pair->cert);
    if (keys && certs)
        ca.key = PEM_read_bio_PrivateKey(keys, NULL, NULL, no_passphrase);
    while (ca.key && (ca.cert = PEM_read_bio_X509(certs, NULL, NULL, no_passphrase)) &&
           X509_check_private_key(ca.cert, ca.key) != 1)
        X509_free(ca.cert);
    BIO_free(keys);
    BIO_free(certs);
    ERR_clear_error();
    return ca;
}

/* Returns a signed certificate, or NULL. It has no common name, because some clients would compare
 * that with the constraints if all names are addresses. */
static X509 *sign(struct arena *arena, const struct authority *ca, EVP_PKEY *key,
                  struct str_list names)
{
    X509 *cert = certificate_new("O", "tocsin", key, ca->cert, TLS_ISSUE_DAYS);
    if (cert && add_extension(cert, ca->cert, NID_basic_constraints, "critical,CA:FALSE") &&
        add_extension(cert, ca->cert, NID_key_usage, "critical,digitalSignature") &&
        add_extension(cert, ca->cert, NID_ext_key_usage, "serverAuth,clientAuth") &&
        add_extension(cert, ca->cert, NID_subject_key_identifier, "hash") &&
        add_extension(cert, ca->cert, NID_authority_key_identifier, "keyid") &&
        add_extension(cert, ca->cert, NID_subject_alt_name, alternative_names(arena, names)) &&
        X509_sign(cert, ca->key, EVP_sha256()))
        return cert;
    X509_free(cert);
    return NULL;
}

/* OpenSSL applies constraints only to a whole certificate, so each name gets one of its own. */
static bool check_names(struct arena *arena, const struct authority *ca, EVP_PKEY *key,
                        struct str_list names, struct err *err)
{
    NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(ca->cert, NID_name_constraints, NULL, NULL);
    bool ok = true;
    for (size_t i = 0; ok && constraints && i < names.n; i++) {
        X509 *cert = sign(arena, ca, key, (struct str_list){ &names.v[i], 1 });

        /* X509_check_purpose() decodes the extensions, which NAME_CONSTRAINTS_check() needs. */
        if (!cert || X509_check_purpose(cert, -1, 0) != 1)
            ok = fail_in_openssl(err);
        else if (NAME_CONSTRAINTS_check(cert, constraints) != X509_V_OK)
            ok = err_set(err, ERR_INVALID, "the CA may not sign for %.*s", STR_ARG(names.v[i]));
        X509_free(cert);
    }
    NAME_CONSTRAINTS_free(constraints);
    return ok;
}

static bool issue(struct arena *arena, const struct authority *ca, struct str_list names,
                  struct tls_pair *issued, struct err *err)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *cert = key ? sign(arena, ca, key, names) : NULL;
    const X509 *intermediate = X509_self_signed(ca->cert, 0) == 1 ? NULL : ca->cert;
    bool ok = (cert && write_chain(arena, cert, intermediate, &issued->cert) &&
               write_key(arena, key, &issued->key)) ||
              fail_in_openssl(err);
    if (ok && ASN1_TIME_compare(X509_get0_notAfter(ca->cert), X509_get0_notAfter(cert)) < 0)
        ok = err_set(err, ERR_INVALID, "the CA would expire before the new certificate");
    ok = ok && check_names(arena, ca, key, names, err);
    X509_free(cert);
    EVP_PKEY_free(key);
    return ok;
}

bool tls_issue(struct arena *arena, const struct tls_pair *ca, struct str_list names,
               struct tls_pair *issued, struct err *err)
{
    struct authority authority = authority_read(ca);
    const bool ok = authority.cert ? issue(arena, &authority, names, issued, err)
                                   : err_set(err, ERR_INVALID, "the key does not belong to the CA");
    authority_deinit(&authority);
    return ok;
}

static struct str_list read_names(struct arena *arena, const X509 *cert)
{
    GENERAL_NAMES *all = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    struct str *names = NULL;
    size_t count = 0, capacity = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(all); i++) {
        int type;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(all, i), &type);
        if (type != GEN_DNS && type != GEN_IPADD)
            continue;
        const struct str bytes =
            str_of((const char *)ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value));
        struct buf text = {};
        if (type == GEN_DNS) {
            buf_str(&text, bytes);
        } else if (bytes.n == 4 || bytes.n == 16) {
            struct ip ip = { .n = (uint8_t)bytes.n };
            memcpy(ip.b, bytes.p, bytes.n);
            ip_write(&text, &ip);
        }
        ARENA_RESERVE(arena, names, capacity, count + 1);
        names[count++] = arena_str_take(arena, &text);
    }
    GENERAL_NAMES_free(all);
    return (struct str_list){ names, count };
}

/* Returns true if one of the certificates in a PEM text has signed cert. */
static bool is_signed_by(X509 *cert, struct str anchors)
{
    char no_passphrase[] = "";
    BIO *bio = reader_new(anchors);
    bool is_signed = false;
    X509 *anchor;
    while (bio && !is_signed && (anchor = PEM_read_bio_X509(bio, NULL, NULL, no_passphrase))) {
        is_signed = X509_verify(cert, X509_get0_pubkey(anchor)) == 1;
        X509_free(anchor);
    }
    BIO_free(bio);
    return is_signed;
}

bool tls_issued_read(struct arena *arena, struct str text, struct str anchors, struct str ca_key,
                     struct tls_issued_facts *facts, struct err *err)
{
    char no_passphrase[] = "";
    BIO *bio = reader_new(text);
    X509 *cert = bio ? PEM_read_bio_X509(bio, NULL, NULL, no_passphrase) : NULL;
    BIO_free(bio);
    ERR_clear_error();
    if (!cert)
        return err_set(err, ERR_INVALID, "expected a certificate in PEM format");

    *facts =
        (struct tls_issued_facts){ .names = read_names(arena, cert), .ca = { anchors, ca_key } };
    struct authority authority = authority_read(&facts->ca);
    const bool is_anchor = authority.cert != NULL;
    if (!is_anchor) {
        authority_deinit(&authority);
        facts->ca.cert = text;
        authority = authority_read(&facts->ca);
    }

    facts->is_from_ca = authority.cert && X509_verify(cert, authority.key) == 1 &&
                        (is_anchor || is_signed_by(authority.cert, anchors));
    facts->is_ca_limited = facts->is_from_ca && !is_anchor &&
                           X509_get_ext_by_NID(authority.cert, NID_name_constraints, -1) >= 0;
    authority_deinit(&authority);
    X509_free(cert);
    ERR_clear_error();
    return true;
}
