/* Builds TLS contexts by translating credentials, versions and cipher suites for GnuTLS. After a
 * successful load, a context's settings never change.
 *
 * Go names complete cipher suites, whereas GnuTLS accepts sets of key exchanges, ciphers and MACs.
 * The sets can allow a combination that was not listed, but only from the listed components. */
#include "io/net/tls.h"

#include "base/map.h"
#include "base/mem.h"
#include "io/net/tls_backend.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"

#include <gnutls/x509.h>
#include <string.h>

/* ---- Files ---- */

/* A typical distribution's CA bundle is 0.2 MB. */
static const size_t BUNDLE_BYTES_MAX = (size_t)16 << 20;
static const int64_t READ_EVERY_MS = 1000;

/* Appends the file's content to out and records its state in w. */
static bool watched_file_read(struct watched_file *w, struct fs *fs, struct str path,
                              struct buf *out, struct err *err)
{
    struct fs_stat st;
    size_t start = out->n;
    int64_t now = clock_mono().ms;
    if (!fs_read_file(fs, path, WATCHED_FILE_BYTES_MAX, out, err) || !fs->stat(fs, path, &st, err))
        return false;
    w->fs = fs;
    w->path = str_of(mem_dup(path.p, path.n), path.n);
    w->size_bytes = st.size_bytes;
    w->mtime_ms = st.mtime_ms;
    w->read_at_ms = now;
    hash_sha256(str_from(buf_view(out), start), w->digest);
    return true;
}

static bool watched_file_changed(struct watched_file *w)
{
    struct fs_stat st;
    struct err ignored;
    if (w->path.n == 0)
        return false;
    if (!w->fs->stat(w->fs, w->path, &st, &ignored))
        return true;

    int64_t now = clock_mono().ms;
    if (st.size_bytes == w->size_bytes && st.mtime_ms == w->mtime_ms &&
        now - atomic_load(&w->read_at_ms) < READ_EVERY_MS)
        return false;

    atomic_store(&w->read_at_ms, now);
    struct buf b = { 0 };
    uint8_t digest[SHA256_BYTES];
    bool same = fs_read_file(w->fs, w->path, WATCHED_FILE_BYTES_MAX, &b, &ignored);
    if (same) {
        hash_sha256(buf_view(&b), digest);
        same = memcmp(digest, w->digest, sizeof digest) == 0;
    }

    tls_wipe(&b);
    return !same;
}

static void watched_file_deinit(struct watched_file *w)
{
    mem_free((void *)(uintptr_t)w->path.p);
    *w = (struct watched_file){ 0 };
}

/* Appends inline_text to out if it is set, and otherwise the content of the file, if there is one.
 */
static bool load_pem(struct str inline_text, struct str path, struct fs *fs, struct watched_file *w,
                     struct buf *out, struct err *err)
{
    if (inline_text.n) {
        buf_str(out, inline_text);
        return true;
    }
    return path.n == 0 || watched_file_read(w, fs, path, out, err);
}

/* ---- Versions, ciphers, curves ---- */

static const char *const version_names[] = {
    [HTTP_TLS_10] = "VERS-TLS1.0",
    [HTTP_TLS_11] = "VERS-TLS1.1",
    [HTTP_TLS_12] = "VERS-TLS1.2",
    [HTTP_TLS_13] = "VERS-TLS1.3",
};

struct name {
    const char *go, *gnutls;
};

static const struct name suites[] = {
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

static const struct name curves[] = {
    { "CurveP256", "+GROUP-SECP256R1" },
    { "CurveP384", "+GROUP-SECP384R1" },
    { "CurveP521", "+GROUP-SECP521R1" },
    { "X25519", "+GROUP-X25519" },
};

static bool add_names(struct buf *b, struct str_list wanted, const struct name *known,
                      size_t known_count, const char *what, struct err *err)
{
    for (size_t i = 0; i < wanted.n; i++) {
        size_t k = 0;
        while (k < known_count && !str_eq(wanted.v[i], str_c(known[k].go)))
            k++;
        if (k == known_count)
            return err_set(err, ERR_INVALID, "unknown %s: %.*s", what, STR_ARG(wanted.v[i]));
        buf_printf(b, ":%s", known[k].gnutls);
    }
    return true;
}

static bool add_choices(struct buf *b, const struct tls_server_spec *spec, bool with_13,
                        struct err *err)
{
    struct str_list ciphers = { spec->cipher_suites, spec->cipher_suites_count },
                    groups = { spec->curves, spec->curves_count };
    buf_c(b, ciphers.n ? ":-CIPHER-ALL:-KX-ALL:-MAC-ALL" : "");
    if (!add_names(b, ciphers, suites, ARRAY_LEN(suites), "cipher", err))
        return false;
    buf_c(b, ciphers.n && with_13 ? ":+AES-128-GCM:+AES-256-GCM:+CHACHA20-POLY1305:+AEAD" : "");
    buf_c(b, groups.n ? ":-GROUP-ALL" : "");
    return add_names(b, groups, curves, ARRAY_LEN(curves), "curve", err);
}

/* Builds the GnuTLS priorities from the version range and, if spec is set, its cipher suites and
 * curves. */
static bool make_priority(gnutls_priority_t *out, int min, int max,
                          const struct tls_server_spec *spec, struct err *err)
{
    struct buf b = { 0 };
    min = min == HTTP_TLS_DEFAULT ? HTTP_TLS_12 : min;
    max = max == HTTP_TLS_DEFAULT ? HTTP_TLS_13 : max;
    buf_c(&b, "NORMAL" TLS_IGNORE_OWN_KEY_USAGE ":-VERS-ALL");

    for (int v = HTTP_TLS_13; v >= HTTP_TLS_10; v--)
        if (v >= min && v <= max)
            buf_printf(&b, ":+%s", version_names[v]);

    bool ok = !spec || add_choices(&b, spec, max == HTTP_TLS_13, err);
    if (ok && min > max)
        ok = err_set(err, ERR_INVALID,
                     "tls_config.max_version must be greater than or equal to "
                     "tls_config.min_version if both are specified");

    if (ok) {
        const char *at;
        int rc = gnutls_priority_init(out, b.p, &at);
        if (rc != 0)
            ok = err_set(err, ERR_INVALID, "TLS versions or ciphers: %s", gnutls_strerror(rc));
    }

    buf_deinit(&b);
    return ok;
}

/* ---- Credentials ---- */

static gnutls_datum_t datum(const struct buf *b)
{
    return (gnutls_datum_t){ .data = (unsigned char *)b->p, .size = u32_from_size(b->n) };
}

static bool set_pair(gnutls_certificate_credentials_t cred, const struct buf *cert,
                     const struct buf *key, struct err *err)
{
    if (cert->n == 0 && key->n == 0)
        return true;
    gnutls_datum_t c = datum(cert), k = datum(key);
    int rc = gnutls_certificate_set_x509_key_mem2(cred, &c, &k, GNUTLS_X509_FMT_PEM, NULL, 0);
    if (rc == GNUTLS_E_CERTIFICATE_KEY_MISMATCH)
        return err_set(err, ERR_INVALID, "tls: private key does not match public key");
    if (rc < 0 && (cert->n == 0 || !memmem(cert->p, cert->n, "-----BEGIN", 10)))
        return err_set(err, ERR_INVALID, "tls: failed to find any PEM data in certificate input");
    if (rc < 0 && (key->n == 0 || !memmem(key->p, key->n, "-----BEGIN", 10)))
        return err_set(err, ERR_INVALID, "tls: failed to find any PEM data in key input");
    return rc >= 0 || err_set(err, ERR_INVALID, "tls: %s", gnutls_strerror(rc));
}

/* Removes the first certificate from pem and returns it, or an empty string if there is none. */
static struct str next_certificate(struct str *pem)
{
    const struct str end = STR("-----END CERTIFICATE-----");
    size_t at = str_find(*pem, end);
    if (at == STR_NPOS)
        return STR_EMPTY;

    struct str one = str_sub(*pem, 0, at + end.n);
    *pem = str_from(*pem, one.n);
    return str_trim(one);
}

bool tls_add_authorities(gnutls_x509_trust_list_t list, struct str pem, struct err *err)
{
    struct buf one = { 0 };
    bool any = false;
    for (struct str text; (text = next_certificate(&pem)).n > 0;) {
        buf_reset(&one);
        buf_str(&one, text);
        const gnutls_datum_t d = datum(&one);
        any |= gnutls_x509_trust_list_add_trust_mem(list, &d, NULL, GNUTLS_X509_FMT_PEM,
                                                    GNUTLS_TL_USE_IN_TLS, 0) > 0;
    }
    buf_deinit(&one);
    return any || err_set(err, ERR_INVALID, "unable to use specified CA cert");
}

/* Bundle paths of Debian, Fedora, SUSE, OpenELEC, CentOS and Alpine. The first readable one is
 * used. */
#define SYSTEM_BUNDLES                                                                             \
    "/etc/ssl/certs/ca-certificates.crt:/etc/pki/tls/certs/ca-bundle.crt:/etc/ssl/ca-bundle.pem:/" \
    "etc/pki/tls/cacert.pem:"                                                                      \
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem:/etc/ssl/cert.pem"
#define SYSTEM_CERT_DIRS "/etc/ssl/certs:/etc/pki/tls/certs"

/* Appends the certificates of a file that are not in seen. A system typically has each certificate
 * three times (in the bundle and through two links), and parsing is expensive. */
static bool add_file(struct buf *out, struct str path, struct map64 *seen)
{
    struct buf text = { 0 };
    struct err ignored = { 0 };
    bool read = fs_read_file(fs_posix(), path, BUNDLE_BYTES_MAX, &text, &ignored);
    for (struct str rest = buf_view(&text), one; (one = next_certificate(&rest)).n > 0;)
        if (!map64_put(seen, str_hash(one, 0), seen))
            buf_printf(out, "%.*s\n", STR_ARG(one));
    buf_deinit(&text);
    return read;
}

static void add_dir(struct buf *out, struct str dir, struct map64 *seen)
{
    struct fs *fs = fs_posix();
    struct buf names = { 0 }, path = { 0 };
    struct err ignored = { 0 };
    struct str rest = fs->list(fs, dir, &names, &ignored) ? buf_view(&names) : STR_EMPTY, name;
    while (rest.n && str_split(&rest, 0, &name)) {
        buf_reset(&path);
        buf_printf(&path, "%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
        add_file(out, buf_view(&path), seen);
    }
    buf_deinit(&path);
    buf_deinit(&names);
}

static void read_system_authorities(struct buf *out)
{
    struct str file = env_get("SSL_CERT_FILE"), dirs = env_get("SSL_CERT_DIR"), one;
    struct map64 seen = { 0 };
    if (file.n)
        add_file(out, file, &seen);
    for (struct str rest = STR(SYSTEM_BUNDLES); file.n == 0 && str_split(&rest, ':', &one);)
        if (add_file(out, one, &seen))
            break;
    for (struct str rest = dirs.n ? dirs : STR(SYSTEM_CERT_DIRS); str_split(&rest, ':', &one);)
        add_dir(out, one, &seen);
    map64_deinit(&seen);

    /* Empty text would mean that no CAs are configured. */
    buf_byte(out, '\n');
}

const struct file_source tls_system_authorities = { STR_INIT("the system's CA certificates"),
                                                    read_system_authorities };

static gnutls_x509_trust_list_t trust_list_of(gnutls_certificate_credentials_t cred)
{
    gnutls_x509_trust_list_t list;
    gnutls_certificate_get_trust_list(cred, &list);
    return list;
}

static bool set_trust(gnutls_certificate_credentials_t cred, const struct buf *ca, struct err *err)
{
    return tls_add_authorities(trust_list_of(cred), buf_view(ca), err);
}

static bool needs_system_authorities(const struct http_tls_config *config)
{
    return config->ca.n == 0 && config->ca_file.n == 0 && !config->insecure_skip_verify;
}

static void digest_clients(struct tls_server *s, struct str ca)
{
    struct buf b = { 0 };
    buf_printf(&b, "%d %zu ", (int)s->client_auth, ca.n);
    buf_str(&b, ca);
    for (size_t i = 0; i < s->allowed_sans_count; i++)
        buf_printf(&b, "%zu %.*s", s->allowed_sans[i].n, STR_ARG(s->allowed_sans[i]));
    hash_sha256(buf_view(&b), s->clients);
    buf_deinit(&b);
}

bool tls_server_same_clients(const struct tls_server *a, const struct tls_server *b)
{
    return memcmp(a->clients, b->clients, sizeof a->clients) == 0;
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
    struct tls_server *s = MEM_NEW(struct tls_server);
    struct buf ca = { 0 }, cert = { 0 }, key = { 0 };
    atomic_init(&s->refs, 1);
    arena_init(&s->arena, ARENA_NO_LIMIT);
    s->client_auth = spec->client_auth;
    int rc = gnutls_certificate_allocate_credentials(&s->cred);
    ASSERT(rc == 0);

    bool ok = load_pem(spec->client_ca, spec->client_ca_file, fs, &s->files[0], &ca, err) &&
              load_pem(spec->cert, spec->cert_file, fs, &s->files[1], &cert, err) &&
              load_pem(spec->key, spec->key_file, fs, &s->files[2], &key, err) &&
              set_pair(s->cred, &cert, &key, err) && (ca.n == 0 || set_trust(s->cred, &ca, err)) &&
              make_priority(&s->priority, spec->min_version, spec->max_version, spec, err);

    if (ok && spec->allowed_sans_count) {
        struct str *sans = arena_alloc_array(&s->arena, spec->allowed_sans_count, sizeof *sans);
        for (size_t i = 0; i < spec->allowed_sans_count; i++)
            sans[i] = arena_str(&s->arena, spec->allowed_sans[i]);
        s->allowed_sans = sans;
        s->allowed_sans_count = spec->allowed_sans_count;
    }

    digest_clients(s, buf_view(&ca));
    tls_wipe(&key);
    buf_deinit(&cert);
    buf_deinit(&ca);
    if (ok)
        return s;

    tls_server_release(s);
    return NULL;
}

struct tls_server *tls_server_retain(struct tls_server *s)
{
    atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
    return s;
}

void tls_server_release(struct tls_server *s)
{
    if (!s || atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) != 1)
        return;
    gnutls_certificate_free_credentials(s->cred);
    if (s->priority)
        gnutls_priority_deinit(s->priority);
    for (size_t i = 0; i < TLS_FILES; i++)
        watched_file_deinit(&s->files[i]);
    arena_deinit(&s->arena);
    mem_free(s);
}

bool tls_server_changed(struct tls_server *s)
{
    for (size_t i = 0; i < TLS_FILES; i++)
        if (watched_file_changed(&s->files[i]))
            return true;
    return false;
}

static int retrieve_client_cert(gnutls_session_t session, const gnutls_datum_t *req_ca_dn,
                                int nreqs, const gnutls_pk_algorithm_t *pk_algos,
                                int pk_algos_length, gnutls_pcert_st **pcert,
                                unsigned int *pcert_length, gnutls_privkey_t *privkey)
{
    (void)req_ca_dn, (void)nreqs, (void)pk_algos, (void)pk_algos_length;
    struct tls_client *c = tls_client_of(session);
    *pcert = c->own;
    *pcert_length = c->own_count;
    *privkey = c->own_key;
    return 0;
}

/* Extracts the certificate chain and key from the credentials, in the form that the retrieve
 * callback must return. */
static void extract_client_cert(struct tls_client *c)
{
    gnutls_x509_crt_t *crts;
    gnutls_x509_privkey_t key;
    unsigned count;
    if (gnutls_certificate_get_x509_crt(c->cred, 0, &crts, &count) != 0)
        return;

    c->own = mem_alloc_array(count, sizeof *c->own);
    bool ok = gnutls_certificate_get_x509_key(c->cred, 0, &key) == 0;
    if (ok) {
        ok = gnutls_privkey_init(&c->own_key) == 0 &&
             gnutls_privkey_import_x509(c->own_key, key, GNUTLS_PRIVKEY_IMPORT_COPY) == 0;
        gnutls_x509_privkey_deinit(key);
    }

    for (unsigned i = 0; i < count; i++) {
        ok = ok && gnutls_pcert_import_x509(&c->own[i], crts[i], 0) == 0;
        c->own_count += ok;
        gnutls_x509_crt_deinit(crts[i]);
    }

    gnutls_free(crts);
    if (ok)
        gnutls_certificate_set_retrieve_function2(c->cred, retrieve_client_cert);
}

/* Builds a client context from PEM texts. ca holds the system's CAs if the configuration needs them.
 */
static struct tls_client *client_new(const struct http_tls_config *config, const struct buf *ca,
                                     const struct buf *cert, const struct buf *key, struct err *err)
{
    struct tls_client *c = MEM_NEW(struct tls_client);
    atomic_init(&c->refs, 1);
    c->insecure = config->insecure_skip_verify;
    c->server_name =
        str_of(mem_dup(config->server_name.p, config->server_name.n), config->server_name.n);
    int rc = gnutls_certificate_allocate_credentials(&c->cred);
    ASSERT(rc == 0);

    /* A system without CAs is not an error until a certificate has to be verified. */
    bool configured = config->ca.n > 0 || config->ca_file.n > 0;
    if (!configured)
        (void)set_trust(c->cred, ca, &(struct err){ 0 });

    if (!set_pair(c->cred, cert, key, err) || (configured && !set_trust(c->cred, ca, err)) ||
        !make_priority(&c->priority, config->min_version, config->max_version, NULL, err)) {
        tls_client_release(c);
        return NULL;
    }
    if (cert->n)
        extract_client_cert(c);
    return c;
}

void tls_client_sources(const struct http_tls_config *config,
                        struct file_source sources[TLS_CLIENT_SOURCES])
{
    sources[0] = (struct file_source){ .path = config->ca.n ? STR_EMPTY : config->ca_file };
    sources[1] = (struct file_source){ .path = config->cert.n ? STR_EMPTY : config->cert_file };
    sources[2] = (struct file_source){ .path = config->key.n ? STR_EMPTY : config->key_file };
    if (needs_system_authorities(config))
        sources[0] = tls_system_authorities;
}

/* Appends the content of a source to out. It comes from files, or from fs if that is not NULL. */
static bool append_source(const struct file_source *source, struct fs *fs,
                          const struct file_set *files, struct buf *out, struct err *err)
{
    struct str text = STR_EMPTY;
    if (source->path.n == 0)
        return true;
    if (fs && !source->collect)
        return fs_read_file(fs, source->path, FILE_SET_BYTES_MAX, out, err);

    if (fs)
        source->collect(out);
    else if (!file_set_get(files, source->path, &text, err))
        return false;
    buf_str(out, text);
    return true;
}

static struct tls_client *load_client(const struct http_tls_config *config, struct fs *fs,
                                      const struct file_set *files, struct err *err)
{
    const struct str given[TLS_CLIENT_SOURCES] = { config->ca, config->cert, config->key };
    struct file_source sources[TLS_CLIENT_SOURCES];
    struct buf pem[TLS_CLIENT_SOURCES] = { 0 };
    tls_client_sources(config, sources);

    bool ok = true;
    for (size_t i = 0; ok && i < TLS_CLIENT_SOURCES; i++) {
        buf_str(&pem[i], given[i]);
        ok = append_source(&sources[i], fs, files, &pem[i], err);
    }

    struct tls_client *c = ok ? client_new(config, &pem[0], &pem[1], &pem[2], err) : NULL;
    for (size_t i = 0; i < TLS_CLIENT_SOURCES; i++)
        tls_wipe(&pem[i]);
    return c;
}

struct tls_client *tls_client_load(const struct http_tls_config *config, struct fs *fs,
                                   struct err *err)
{
    return load_client(config, fs, NULL, err);
}

struct tls_client *tls_client_from_files(const struct http_tls_config *config,
                                         const struct file_set *files, struct err *err)
{
    return load_client(config, NULL, files, err);
}

bool tls_check_client_config(const struct http_client_config *config, struct fs *fs,
                             struct err *err)
{
    struct http_tls_config own = config->tls_config;
    if (!http_client_config_check_build(config, err))
        return false;
    if (own.ca.n + own.ca_file.n + own.cert.n + own.cert_file.n + own.key.n + own.key_file.n == 0)
        return true;

    /* Skip loading the system CAs, which is slow and cannot reveal a configuration error. */
    own.insecure_skip_verify = true;
    struct tls_client *c = tls_client_load(&own, fs, err);
    tls_client_release(c);
    return c != NULL;
}

struct tls_client *tls_client_retain(struct tls_client *c)
{
    atomic_fetch_add_explicit(&c->refs, 1, memory_order_relaxed);
    return c;
}

void tls_client_release(struct tls_client *c)
{
    if (!c || atomic_fetch_sub_explicit(&c->refs, 1, memory_order_acq_rel) != 1)
        return;
    gnutls_certificate_free_credentials(c->cred);

    for (unsigned i = 0; i < c->own_count; i++)
        gnutls_pcert_deinit(&c->own[i]);
    mem_free(c->own);
    if (c->own_key)
        gnutls_privkey_deinit(c->own_key);
    if (c->priority)
        gnutls_priority_deinit(c->priority);
    mem_free((void *)(uintptr_t)c->server_name.p);
    mem_free(c);
}
