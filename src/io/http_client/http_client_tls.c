/* Provides client certificates to libcurl and verifies server certificates.
 *
 * libcurl's GnuTLS backend rejects or ignores the _BLOB options, so it needs files. Each distinct
 * PEM text is written to a memfd and passed as /proc/self/fd/N.
 *
 * libcurl 7.88 parses the CA list for every connection and keeps a copy with it, which costs 5 to 8
 * ms and 4 MiB for the system's list. Its verification is therefore disabled. Instead, the
 * session's chain is checked against a shared list before each request is sent
 * (CURLOPT_PREREQFUNCTION).
 *
 * - H1: A PEM text keeps the same path while it is in use. libcurl compares paths when it reuses
 *   connections, so a changed certificate is never used with an old connection.
 * - H2: A reused descriptor number gets a different path. The number of "./" components counts the
 *   generations.
 * - H3: A verified session stores the address of its CA list. CURLOPT_CAPATH holds a label for that
 *   list, which libcurl compares, so only calls with the same list reuse a connection. A verifying
 *   call never reuses an unverified or failed connection. The label also covers the tunnel's
 *   CONNECT parameters and the configured server name, which libcurl would not otherwise compare.
 */
#include "base/mem.h"
#include "io/http_client/http_client_int.h"

#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { IDLE_MAX = 64, GENERATIONS = 32, TRUSTS_MAX = 64 };

/* The first member of materials and CA lists. Both are keyed by content and reference-counted. */
struct lru_item {
    struct buf pem;
    unsigned refs;
    struct lru_item *next;
};

struct lru_list {
    struct lru_item *first; /* most recently used first */
    size_t count;
    void (*destroy)(struct lru_item *item);
};

struct material {
    struct lru_item item;
    int fd;
    char path[128];
};

/* A parsed list of CAs. */
struct trust {
    struct lru_item item;
    gnutls_x509_trust_list_t list;
    char label[16 + 2 * SHA256_BYTES];
};

struct material_cache {
    struct lru_list materials, trusts;
    unsigned generation;
    struct buf system_pem;
    struct trust *system; /* Parsed at its first use, and never evicted. */
};

static void *lru_insert(struct lru_list *s, struct lru_item *item)
{
    item->refs++;
    item->next = s->first;
    s->first = item;
    s->count++;
    return item;
}

static struct lru_item *lru_remove(struct lru_list *s, struct lru_item **at)
{
    struct lru_item *item = *at;
    *at = item->next;
    s->count--;
    return item;
}

/* Returns a new reference to the item and moves it to the front, or returns NULL. */
static void *lru_find(struct lru_list *s, struct str pem)
{
    for (struct lru_item **at = &s->first; *at; at = &(*at)->next)
        if (str_eq(buf_view(&(*at)->pem), pem))
            return lru_insert(s, lru_remove(s, at));
    return NULL;
}

/* Destroys the least recently used item without references. Returns false if there is none. */
static bool lru_evict(struct lru_list *s)
{
    struct lru_item **oldest = NULL;
    for (struct lru_item **at = &s->first; *at; at = &(*at)->next)
        if ((*at)->refs == 0)
            oldest = at;
    if (oldest)
        s->destroy(lru_remove(s, oldest));
    return oldest != NULL;
}

static void evict_material(struct material_cache *c)
{
    c->generation = (c->generation + lru_evict(&c->materials)) % GENERATIONS;
}

static void destroy_material(struct lru_item *item)
{
    close(((struct material *)item)->fd);
    tls_wipe(&item->pem);
    mem_free(item);
}

static void destroy_trust(struct lru_item *item)
{
    gnutls_x509_trust_list_deinit(((struct trust *)item)->list, 1);
    buf_deinit(&item->pem);
    mem_free(item);
}

struct material_cache *material_cache_new(void)
{
    struct material_cache *c = MEM_NEW(struct material_cache);
    *c = (struct material_cache){ .materials.destroy = destroy_material,
                                  .trusts.destroy = destroy_trust };
    return c;
}

void material_cache_free(struct material_cache *c)
{
    if (c->system)
        destroy_trust(&c->system->item);
    while (lru_evict(&c->materials) || lru_evict(&c->trusts))
        continue;
    ASSERT(c->materials.count == 0 && c->trusts.count == 0);
    buf_deinit(&c->system_pem);
    mem_free(c);
}

static struct material *add_material(struct material_cache *c, struct str text, struct err *err)
{
    if (c->materials.count >= IDLE_MAX)
        evict_material(c);
    int fd = memfd_create("tls", MFD_CLOEXEC);
    if (fd < 0 || write(fd, text.p, text.n) != (ssize_t)text.n) {
        if (fd >= 0)
            close(fd);
        err_set(err, ERR_IO, "cannot keep TLS material in memory");
        return NULL;
    }

    struct material *m = MEM_NEW(struct material);
    buf_str(&m->item.pem, text);
    m->fd = fd;
    size_t n = (size_t)snprintf(m->path, sizeof m->path, "/proc/self/fd/");
    for (unsigned i = 0; i < c->generation; i++, n += 2)
        memcpy(m->path + n, "./", 2);
    snprintf(m->path + n, sizeof m->path - n, "%d", fd);
    return lru_insert(&c->materials, &m->item);
}

bool material_get(struct material_cache *c, struct str pem, struct material **out, struct err *err)
{
    *out = lru_find(&c->materials, pem);
    if (!*out)
        *out = add_material(c, pem, err);
    return *out != NULL;
}

const char *material_path(const struct material *m)
{
    return m->path;
}

void material_release(struct material_cache *c, struct material *m)
{
    if (!m)
        return;
    ASSERT(m->item.refs > 0);
    if (--m->item.refs == 0 && c->materials.count > IDLE_MAX)
        evict_material(c);
}

/* ---- Key usage ---- */

/* Replaces the GnuTLS function of the same name, in order to relax the key usage checks. libcurl
 * offers no access to the session before the handshake and accepts no priority string, but it calls
 * this function once per connection. */
int gnutls_priority_set_direct(gnutls_session_t session, const char *priorities,
                               const char **err_pos)
{
    gnutls_priority_t parsed;
    struct buf text = { 0 };
    if (priorities) /* GnuTLS itself passes NULL to get its defaults. */
        buf_printf(&text, "%s%s", priorities, TLS_IGNORE_OWN_KEY_USAGE);
    int rc = gnutls_priority_init(&parsed, text.p, NULL);
    buf_deinit(&text);
    if (err_pos)
        *err_pos = priorities;
    if (rc != 0)
        return rc;

    tls_ignore_peer_key_usage(session);
    rc = gnutls_priority_set(session, parsed);
    gnutls_priority_deinit(parsed);
    return rc;
}

/* ---- Trust ---- */

static struct trust *trust_new(void)
{
    struct trust *t = MEM_NEW(struct trust);
    int rc = gnutls_x509_trust_list_init(&t->list, 0);
    ASSERT(rc == 0);
    return t;
}

bool trust_get(struct material_cache *c, struct str pem, struct trust **out, struct err *err)
{
    if ((*out = lru_find(&c->trusts, pem)) != NULL)
        return true;

    struct trust *t = trust_new();
    if (!tls_add_authorities(t->list, pem, err)) {
        destroy_trust(&t->item);
        return false;
    }

    struct buf digest = { 0 };
    hash_sha256_hex(pem, &digest);
    snprintf(t->label, sizeof t->label, "/verify/%s", digest.p);
    buf_deinit(&digest);
    buf_str(&t->item.pem, pem);

    if (c->trusts.count >= TRUSTS_MAX)
        lru_evict(&c->trusts);
    *out = lru_insert(&c->trusts, &t->item);
    return true;
}

void trust_set_system(struct material_cache *c, struct str pem)
{
    if (c->system_pem.n == 0)
        buf_str(&c->system_pem, pem);
}

struct str trust_system_pem(const struct material_cache *c)
{
    return buf_view(&c->system_pem);
}

struct trust *trust_get_system(struct material_cache *c)
{
    ASSERT(c->system_pem.n > 0);
    if (!c->system) {
        c->system = trust_new();
        snprintf(c->system->label, sizeof c->system->label, "/verify/system");

        /* Without CAs, each verification fails with an error. */
        (void)!tls_add_authorities(c->system->list, trust_system_pem(c), &(struct err){ 0 });
    }
    c->system->item.refs++;
    return c->system;
}

const char *trust_label(const struct trust *t)
{
    return t->label;
}

void trust_release(struct trust *t)
{
    if (!t)
        return;
    ASSERT(t->item.refs > 0);
    t->item.refs--;
}

enum { CHAIN_MAX = 16 };

static bool verify_chain(const struct trust *t, gnutls_session_t session, struct str name,
                         struct err *err)
{
    unsigned count = 0, status = 0, imported = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(session, &count);
    gnutls_x509_crt_t crts[CHAIN_MAX];
    char purpose[] = GNUTLS_KP_TLS_WWW_SERVER;
    gnutls_typed_vdata_st data = { .type = GNUTLS_DT_KEY_PURPOSE_OID,
                                   .data = (unsigned char *)purpose };

    bool ok = chain && count > 0 && count <= CHAIN_MAX;
    for (; ok && imported < count; imported++) {
        ok = gnutls_x509_crt_init(&crts[imported]) == 0;
        if (ok &&
            gnutls_x509_crt_import(crts[imported], &chain[imported], GNUTLS_X509_FMT_DER) != 0) {
            gnutls_x509_crt_deinit(crts[imported]);
            ok = false;
            break;
        }
    }

    ok = ok && gnutls_x509_trust_list_verify_crt2(t->list, crts, imported, &data, 1, 0, &status,
                                                  NULL) == 0;
    while (imported > 0)
        gnutls_x509_crt_deinit(crts[--imported]);

    if (!ok)
        return err_set(err, ERR_IO,
                       "tls: failed to verify certificate: x509: certificate is not valid");
    return tls_verify_server(session, status, name, err);
}

/* Verifies each connection once. The result is recorded in the session database pointer, which
 * clients do not use. The session's user pointer is not available, because libcurl 8 dereferences
 * it when a ticket arrives. */
bool trust_verify(const struct trust *t, gnutls_session_t session, struct str name, struct err *err)
{
    if (gnutls_db_get_ptr(session) == t)
        return true;
    if (!verify_chain(t, session, name, err))
        return false;
    gnutls_db_set_ptr(session, (void *)(uintptr_t)t);
    return true;
}
