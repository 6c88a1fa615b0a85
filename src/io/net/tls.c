/* Builds TLS server contexts by translating credentials, versions and cipher suites for GnuTLS.
 * After a successful load, a context's settings never change.
 *
 * Go names complete cipher suites, whereas GnuTLS accepts sets of key exchanges, ciphers and MACs.
 * The sets can allow a combination that was not listed, but only from the listed components. */
#include "io/net/tls.h"

#include "base/mem.h"
#include "io/net/tls_backend.h"
#include "io/net/tls_pem.h"

#include <gnutls/x509.h>
#include <string.h>

/* ---- Versions, ciphers, curves ---- */

static const char *const version_names[] = {
    [HTTP_TLS_10] = "VERS-TLS1.0",
    [HTTP_TLS_11] = "VERS-TLS1.1",
    [HTTP_TLS_12] = "VERS-TLS1.2",
    [HTTP_TLS_13] = "VERS-TLS1.3",
};

struct translation {
    const char *go, *gnutls;
};

static const struct translation suites[] = {
    { "TLS_RSA_WITH_3DES_EDE_CBC_SHA", "+RSA:+3DES-CBC:+SHA1" },
    { "TLS_RSA_WITH_AES_128_CBC_SHA", "+RSA:+AES-128-CBC:+SHA1" },
    { "TLS_RSA_WITH_AES_256_CBC_SHA", "+RSA:+AES-256-CBC:+SHA1" },
    { "TLS_RSA_WITH_AES_128_CBC_SHA256", "+RSA:+AES-128-CBC:+SHA256" },
    { "TLS_RSA_WITH_AES_128_GCM_SHA256", "+RSA:+AES-128-GCM:+AEAD" },
    { "TLS_RSA_WITH_AES_256_GCM_SHA384", "+RSA:+AES-256-GCM:+AEAD" },
    { "TLS_RSA_WITH_RC4_128_SHA", "+RSA:+ARCFOUR-128:+SHA1" },
    { "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "+ECDHE-ECDSA:+ARCFOUR-128:+SHA1" },
    { "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "+ECDHE-ECDSA:+AES-128-CBC:+SHA1" },
    { "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "+ECDHE-ECDSA:+AES-256-CBC:+SHA1" },
    { "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "+ECDHE-ECDSA:+AES-128-CBC:+SHA256" },
    { "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "+ECDHE-ECDSA:+AES-128-GCM:+AEAD" },
    { "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "+ECDHE-ECDSA:+AES-256-GCM:+AEAD" },
    { "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "+ECDHE-ECDSA:+CHACHA20-POLY1305:+AEAD" },
    { "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "+ECDHE-ECDSA:+CHACHA20-POLY1305:+AEAD" },
    { "TLS_ECDHE_RSA_WITH_RC4_128_SHA", "+ECDHE-RSA:+ARCFOUR-128:+SHA1" },
    { "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "+ECDHE-RSA:+3DES-CBC:+SHA1" },
    { "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "+ECDHE-RSA:+AES-128-CBC:+SHA1" },
    { "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "+ECDHE-RSA:+AES-256-CBC:+SHA1" },
    { "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", "+ECDHE-RSA:+AES-128-CBC:+SHA256" },
    { "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "+ECDHE-RSA:+AES-128-GCM:+AEAD" },
    { "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "+ECDHE-RSA:+AES-256-GCM:+AEAD" },
    { "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "+ECDHE-RSA:+CHACHA20-POLY1305:+AEAD" },
    { "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "+ECDHE-RSA:+CHACHA20-POLY1305:+AEAD" },
    /* TLS 1.3 suites are always enabled, as in Go. */
    { "TLS_AES_128_GCM_SHA256", "+AES-128-GCM:+AEAD" },
    { "TLS_AES_256_GCM_SHA384", "+AES-256-GCM:+AEAD" },
    { "TLS_CHACHA20_POLY1305_SHA256", "+CHACHA20-POLY1305:+AEAD" },
};

static const struct translation curves[] = {
    { "CurveP256", "+GROUP-SECP256R1" },
    { "CurveP384", "+GROUP-SECP384R1" },
    { "CurveP521", "+GROUP-SECP521R1" },
    { "X25519", "+GROUP-X25519" },
};

static bool add_names(struct buf *priorities, struct str_list wanted,
                      const struct translation *known, size_t known_count, const char *what,
                      struct err *err)
{
    for (size_t i = 0; i < wanted.n; i++) {
        size_t k = 0;
        while (k < known_count && !str_eq(wanted.v[i], str_c(known[k].go)))
            k++;
        if (k == known_count)
            return err_set(err, ERR_INVALID, "unknown %s: %.*s", what, STR_ARG(wanted.v[i]));
        buf_printf(priorities, ":%s", known[k].gnutls);
    }
    return true;
}

/* Restricts the priority string to the configured cipher suites and curves, if there are any. */
static bool add_choices(struct buf *priorities, const struct tls_server_spec *spec, bool with_13,
                        struct err *err)
{
    struct str_list ciphers = { spec->cipher_suites, spec->cipher_suites_count },
                    groups = { spec->curves, spec->curves_count };
    buf_c(priorities, ciphers.n ? ":-CIPHER-ALL:-KX-ALL:-MAC-ALL" : "");
    if (!add_names(priorities, ciphers, suites, ARRAY_LEN(suites), "cipher", err))
        return false;
    buf_c(priorities,
          ciphers.n && with_13 ? ":+AES-128-GCM:+AES-256-GCM:+CHACHA20-POLY1305:+AEAD" : "");
    buf_c(priorities, groups.n ? ":-GROUP-ALL" : "");
    return add_names(priorities, groups, curves, ARRAY_LEN(curves), "curve", err);
}

/* Builds the GnuTLS priorities from the versions, cipher suites and curves. */
static bool make_priority(gnutls_priority_t *out, const struct tls_server_spec *spec,
                          struct err *err)
{
    struct buf priorities = { 0 };
    int min = spec->min_version == HTTP_TLS_DEFAULT ? HTTP_TLS_12 : spec->min_version;
    int max = spec->max_version == HTTP_TLS_DEFAULT ? HTTP_TLS_13 : spec->max_version;

    /* Go ignores the key usage of its own certificate, and many deployed certificates lack the
     * signing usage that modern TLS needs. */
    buf_c(&priorities, "NORMAL:%DEBUG_ALLOW_KEY_USAGE_VIOLATIONS:-VERS-ALL");

    /* A client could otherwise choose a finite field whose key exchange takes a hundred times as
     * long as that of a curve. Go offers none either. */
    buf_c(&priorities, ":-GROUP-DH-ALL:-DHE-RSA");

    for (int version = HTTP_TLS_13; version >= HTTP_TLS_10; version--)
        if (version >= min && version <= max)
            buf_printf(&priorities, ":+%s", version_names[version]);

    bool ok = add_choices(&priorities, spec, max == HTTP_TLS_13, err);
    if (ok && min > max)
        ok = err_set(err, ERR_INVALID,
                     "tls_config.max_version must be greater than or equal to "
                     "tls_config.min_version if both are specified");

    if (ok) {
        const char *error_position;
        int rc = gnutls_priority_init(out, priorities.p, &error_position);
        if (rc != 0)
            ok = err_set(err, ERR_INVALID, "TLS versions or ciphers: %s", gnutls_strerror(rc));
    }

    buf_deinit(&priorities);
    return ok;
}

/* ---- Credentials ---- */

static gnutls_datum_t datum(struct str text)
{
    return (gnutls_datum_t){ .data = discard_const(text.p), .size = u32_from_size(text.n) };
}

/* Gives GnuTLS the certificates in the order of the file. Its own loader would drop those that do
 * not form a single chain, such as the alternatives that are sent during a CA rotation. Returns a
 * GnuTLS error code. */
static int import_pair(gnutls_certificate_credentials_t cred, const struct tls_key_pair *pair)
{
    struct buf cert = { 0 }, key = { 0 };
    tls_key_pair_write(pair, &cert, &key);
    const gnutls_datum_t cert_text = datum(buf_view(&cert)), key_text = datum(buf_view(&key));

    unsigned count = (unsigned)sk_X509_num(pair->intermediates) + 1;
    gnutls_pcert_st *chain = mem_alloc_array(count, sizeof *chain);
    gnutls_privkey_t private_key;
    int rc = gnutls_privkey_init(&private_key);
    ASSERT(rc == 0);

    rc = gnutls_privkey_import_x509_raw(private_key, &key_text, GNUTLS_X509_FMT_PEM, NULL, 0);
    if (rc >= 0)
        rc = gnutls_pcert_list_import_x509_raw(chain, &count, &cert_text, GNUTLS_X509_FMT_PEM, 0);

    /* The credentials take over the key and the elements of the array. */
    if (rc >= 0)
        rc = gnutls_certificate_set_key(cred, NULL, 0, chain, (int)count, private_key);
    else
        gnutls_privkey_deinit(private_key);

    mem_free(chain);
    buf_deinit(&cert);
    tls_wipe(&key);
    return rc;
}

static bool set_pair(gnutls_certificate_credentials_t cred, const struct buf *cert,
                     const struct buf *key, struct err *err)
{
    struct tls_key_pair pair;
    if (!tls_key_pair_init(&pair, buf_view(cert), buf_view(key), err))
        return false;

    int rc = pair.leaf ? import_pair(cred, &pair) : 0;
    tls_key_pair_deinit(&pair);
    return rc >= 0 || err_set(err, ERR_INVALID, "tls: %s", gnutls_strerror(rc));
}

/* Loads the CAs for client certificates. GnuTLS gets a copy only so that it names them in its
 * certificate requests. */
static bool set_client_authorities(struct tls_server *server, struct str pem, struct err *err)
{
    server->client_authorities = tls_trust_load(pem, err);
    if (!server->client_authorities)
        return false;

    struct str der;
    for (size_t i = 0; tls_trust_get(server->client_authorities, i, &der); i++) {
        const gnutls_datum_t authority = datum(der);
        (void)gnutls_certificate_set_x509_trust_mem(server->cred, &authority, GNUTLS_X509_FMT_DER);
    }
    return true;
}

static void digest_clients(struct tls_server *server, struct str ca)
{
    struct buf text = { 0 };
    buf_printf(&text, "%d %zu ", (int)server->client_auth, ca.n);
    buf_str(&text, ca);
    for (size_t i = 0; i < server->allowed_sans_count; i++)
        buf_printf(&text, "%zu %.*s", server->allowed_sans[i].n, STR_ARG(server->allowed_sans[i]));
    hash_sha256(buf_view(&text), server->clients_digest);
    buf_deinit(&text);
}

bool tls_server_same_clients(const struct tls_server *a, const struct tls_server *b)
{
    return memcmp(a->clients_digest, b->clients_digest, sizeof a->clients_digest) == 0;
}

void tls_wipe(struct buf *b)
{
    if (b->p)
        explicit_bzero(b->p, b->n);
    buf_deinit(b);
}

struct tls_server *tls_server_load(const struct tls_server_spec *spec, struct fs *fs,
                                   struct err *err)
{
    struct tls_server *server = MEM_NEW(struct tls_server);
    struct buf ca = { 0 }, cert = { 0 }, key = { 0 };
    refcount_init(&server->refs);
    arena_init(&server->arena, ARENA_NO_LIMIT);
    server->client_auth = spec->client_auth;
    int rc = gnutls_certificate_allocate_credentials(&server->cred);
    ASSERT(rc == 0);

    bool ok =
        tls_file_read(spec->client_ca, spec->client_ca_file, fs, &server->files[TLS_FILE_CA], &ca,
                      err) &&
        tls_file_read(spec->cert, spec->cert_file, fs, &server->files[TLS_FILE_CERT], &cert, err) &&
        tls_file_read(spec->key, spec->key_file, fs, &server->files[TLS_FILE_KEY], &key, err) &&
        set_pair(server->cred, &cert, &key, err) &&
        (ca.n == 0 || set_client_authorities(server, buf_view(&ca), err)) &&
        make_priority(&server->priority, spec, err);

    if (ok && spec->allowed_sans_count) {
        server->allowed_sans =
            arena_strs(&server->arena, spec->allowed_sans, spec->allowed_sans_count);
        server->allowed_sans_count = spec->allowed_sans_count;
    }

    digest_clients(server, buf_view(&ca));
    tls_wipe(&key);
    buf_deinit(&cert);
    buf_deinit(&ca);
    if (ok)
        return server;

    tls_server_release(server);
    return NULL;
}

struct tls_server *tls_server_retain(struct tls_server *server)
{
    refcount_retain(&server->refs);
    return server;
}

void tls_server_release(struct tls_server *server)
{
    if (!server || !refcount_release(&server->refs))
        return;
    gnutls_certificate_free_credentials(server->cred);
    tls_trust_release(server->client_authorities);
    if (server->priority)
        gnutls_priority_deinit(server->priority);
    tls_files_deinit(server->files);
    arena_deinit(&server->arena);
    mem_free(server);
}

bool tls_server_changed(struct tls_server *server)
{
    return tls_files_changed(server->files);
}
