/* TLS for libcurl: client certificates as files, and the verification of servers, which is ours.
 *
 * libcurl opens files: its *_BLOB options are refused or ignored in the GnuTLS flavour. Each content gets a memfd,
 * reachable as /proc/self/fd/N.
 *
 * libcurl 7.88 parses the authorities anew for each connection and keeps them with it: 5 to 8 ms and 4 MiB a piece for
 * the system's. So it is told to verify nothing, and before each request is sent (CURLOPT_PREREQFUNCTION) the chain of
 * its session is checked against a list that all connections share.
 *
 * H1  One content, one path, as long as anyone uses it: libcurl compares paths when it looks for a connection to
 *     reuse, so a changed certificate never travels on an old connection.
 * H2  A descriptor number that is used again gets another path: "./" in it counts the generations.
 * H3  A session that was checked carries the address of its trust. A connection is only reused by calls with the same
 *     trust: CURLOPT_CAPATH, of no other use here, holds a label of it that libcurl compares. So a call that verifies
 *     never rides on a connection of one that does not, nor on one that failed. The label of a call through a tunnel also
 *     tells what the tunnel was asked for with: libcurl does not compare that. It has the configured name, too, which the URL may lack. */
#include "base/mem.h"
#include "io/http_client/http_client_int.h"

#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { IDLE_MAX = 64, GENERATIONS = 32, FILES_MAX = 256, TRUSTS_MAX = 64 };

/* What materials and trusts begin with: both are kept by their content, and counted. */
struct item {
    uint8_t digest[SHA256_BYTES];
    unsigned refs;
    struct item *next;
};

struct shelf {
    struct item *first; /* most recently used first */
    size_t count;
    void (*destroy)(struct item *item);
};

struct material {
    struct item item;
    int fd;
    char path[128];
};

/* Authorities, parsed. */
struct trust {
    struct item item; /* the digest is of the PEM text; zero: the system's */
    gnutls_x509_trust_list_t list;
    char label[16 + 2 * SHA256_BYTES];
};

struct material_cache {
    struct fs *fs;
    struct shelf materials, trusts;
    unsigned generation;
    struct map files; /* path -> struct watched_file: what it held when it was last looked at */
};

static void *shelve(struct shelf *s, struct item *item)
{
    item->refs++;
    item->next = s->first;
    s->first = item;
    s->count++;
    return item;
}

static struct item *unshelve(struct shelf *s, struct item **at)
{
    struct item *item = *at;
    *at = item->next;
    s->count--;
    return item;
}

/* A reference; NULL if it is not there. */
static void *find(struct shelf *s, const uint8_t digest[SHA256_BYTES])
{
    for (struct item **at = &s->first; *at; at = &(*at)->next)
        if (memcmp((*at)->digest, digest, SHA256_BYTES) == 0)
            return shelve(s, unshelve(s, at));
    return NULL;
}

/* Drops the longest unused one; false if all are in use. */
static bool evict(struct shelf *s)
{
    struct item **oldest = NULL;
    for (struct item **at = &s->first; *at; at = &(*at)->next)
        if ((*at)->refs == 0)
            oldest = at;
    if (oldest)
        s->destroy(unshelve(s, oldest));
    return oldest != NULL;
}

static void evict_material(struct material_cache *c)
{
    c->generation = (c->generation + evict(&c->materials)) % GENERATIONS;
}

static void destroy_material(struct item *item)
{
    close(((struct material *)item)->fd);
    mem_free(item);
}

static void destroy_trust(struct item *item)
{
    gnutls_x509_trust_list_deinit(((struct trust *)item)->list, 1);
    mem_free(item);
}

struct material_cache *material_cache_new(struct fs *fs)
{
    struct material_cache *c = MEM_NEW(struct material_cache);
    *c = (struct material_cache){ fs, .materials.destroy = destroy_material,
                                  .trusts.destroy = destroy_trust };
    return c;
}

static void free_file(struct watched_file *f)
{
    if (f)
        watched_file_deinit(f);
    mem_free(f);
}

static void forget_files(struct material_cache *c)
{
    struct watched_file *f;
    for (size_t i = 0; (f = map_next(&c->files, &i)) != NULL;)
        free_file(f);
    map_deinit(&c->files);
}

void material_cache_free(struct material_cache *c)
{
    while (evict(&c->materials) || evict(&c->trusts))
        continue;
    ASSERT(c->materials.count == 0 && c->trusts.count == 0);
    forget_files(c);
    mem_free(c);
}

static struct material *add(struct material_cache *c, struct str text,
                            const uint8_t digest[SHA256_BYTES], struct err *err)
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
    memcpy(m->item.digest, digest, SHA256_BYTES);
    m->fd = fd;
    size_t n = (size_t)snprintf(m->path, sizeof m->path, "/proc/self/fd/");
    for (unsigned i = 0; i < c->generation; i++, n += 2)
        memcpy(m->path + n, "./", 2);
    snprintf(m->path + n, sizeof m->path - n, "%d", fd);
    return shelve(&c->materials, &m->item);
}

static bool get_text(struct material_cache *c, struct str text, struct material **out,
                     struct err *err)
{
    uint8_t digest[SHA256_BYTES];
    hash_sha256(text, digest);
    *out = find(&c->materials, digest);
    if (!*out)
        *out = add(c, text, digest, err);
    return *out != NULL;
}

/* What the file held when it was last read, if that is still so and on the shelf. */
static void *find_file(struct material_cache *c, struct shelf *s, struct str path)
{
    struct watched_file *known = map_get(&c->files, path);
    if (known && !watched_file_changed(known))
        return find(s, known->digest);
    free_file(map_remove(&c->files, path));
    return NULL;
}

static bool read_file(struct material_cache *c, struct str path, struct buf *out, struct err *err)
{
    struct watched_file *known = MEM_NEW(struct watched_file);
    if (!watched_file_read(known, c->fs, path, out, err)) {
        mem_free(known);
        return false;
    }
    if (c->files.count >= FILES_MAX)
        forget_files(c);
    free_file(map_remove(&c->files, path));
    map_put(&c->files, known->path, known);
    return true;
}

bool material_get(struct material_cache *c, struct str text, struct str file, struct material **out,
                  struct err *err)
{
    if (text.n)
        return get_text(c, text, out, err);
    if (file.n == 0 || (*out = find_file(c, &c->materials, file)) != NULL)
        return true;
    struct buf b = { 0 };
    bool ok = read_file(c, file, &b, err) && get_text(c, buf_view(&b), out, err);
    tls_wipe(&b);
    return ok;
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

/* libcurl gives nobody its session before the handshake, and takes no priority string. This is what it calls with both, once for each
 * connection; the program's definition goes before the library's, and does the same and a little more. */
int gnutls_priority_set_direct(gnutls_session_t session, const char *priorities,
                               const char **err_pos)
{
    gnutls_priority_t parsed;
    struct buf text = { 0 };
    if (priorities) /* else GnuTLS itself asks, for its defaults */
        buf_printf(&text, "%s%s", priorities, TLS_OVERLOOK_OWN_KEY_USAGE);
    int rc = gnutls_priority_init(&parsed, text.p, NULL);
    buf_deinit(&text);
    if (err_pos)
        *err_pos = priorities;
    if (rc != 0)
        return rc;
    tls_overlook_peers_key_usage(session);
    rc = gnutls_priority_set(session, parsed);
    gnutls_priority_deinit(parsed);
    return rc;
}

/* ---- Trust ---- */

static struct trust *add_trust(struct material_cache *c, struct str pem,
                               const uint8_t digest[SHA256_BYTES], struct err *err)
{
    struct trust *t = MEM_NEW(struct trust);
    int rc = gnutls_x509_trust_list_init(&t->list, 0);
    ASSERT(rc == 0);
    if (pem.n == 0) {
        tls_add_system_authorities(t->list);
    } else if (!tls_add_authorities(t->list, pem, err)) {
        destroy_trust(&t->item);
        return NULL;
    }
    if (c->trusts.count >= TRUSTS_MAX)
        evict(&c->trusts);
    memcpy(t->item.digest, digest, SHA256_BYTES);
    size_t n = (size_t)snprintf(t->label, sizeof t->label, "/verify/");
    for (size_t i = 0; i < SHA256_BYTES; i++, n += 2)
        snprintf(t->label + n, sizeof t->label - n, "%02x", digest[i]);
    return shelve(&c->trusts, &t->item);
}

bool trust_get(struct material_cache *c, struct str text, struct str file, struct trust **out,
               struct err *err)
{
    uint8_t digest[SHA256_BYTES] = { 0 };
    struct buf b = { 0 };
    if (text.n == 0 && file.n && (*out = find_file(c, &c->trusts, file)) != NULL)
        return true;
    if (text.n == 0 && file.n && !read_file(c, file, &b, err))
        return false;
    if (b.p)
        text = buf_view(&b);
    if (text.n || file.n)
        hash_sha256(text, digest);
    *out = find(&c->trusts, digest);
    if (!*out && file.n && text.n == 0)
        err_set(err, ERR_INVALID, "unable to use specified CA cert");
    else if (!*out)
        *out = add_trust(c, text, digest, err);
    buf_deinit(&b);
    return *out != NULL;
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
    return tls_judge_server(session, status, name, err);
}

/* A connection is verified once. The mark is in the pointer meant for a server's store of sessions, which a client does not have:
 * the session's own pointer is libcurl's, whose version 8 follows it when a ticket arrives. */
bool trust_verify(const struct trust *t, gnutls_session_t session, struct str name, struct err *err)
{
    if (gnutls_db_get_ptr(session) == t)
        return true;
    if (!verify_chain(t, session, name, err))
        return false;
    gnutls_db_set_ptr(session, (void *)(uintptr_t)t);
    return true;
}
