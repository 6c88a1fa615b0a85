/* Basic authentication, the rate limit and the extra headers of the web configuration.
 *
 * - G1: A snapshot is immutable except for its rate limiter and its password cache. Each has its
 *   own lock, under which no other lock is acquired.
 * - G2: The cache stores SHA-256 over a random salt, the user's hash and the password. It holds no
 *   password and no digest that could be found in a precomputed table.
 * - G3: The password worker runs one check at a time, which slows guessing down. It alternates
 *   between addresses, so that an attacker delays other clients very little.
 * - G4: A cached password gets an immediate response, which distinguishes it from a wrong one.
 *   While an address has to wait for the worker, the cache therefore accepts only passwords with
 *   which that address has already authenticated. */
#include "io/http_server/basic_auth.h"

#include "base/arena.h"
#include "base/crypto/bcrypt.h"
#include "base/lock.h"
#include "base/mem.h"
#include "io/auth/auth.h"
#include "io/http_server/basic_auth_int.h"
#include "io/os/thread.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/random.h>

/* The bcrypt hash of "fakepassword" at cost 10, as in exporter-toolkit. The password of an unknown
 * user is checked against it, so that the response takes equally long. */
static const struct str FAKE_HASH =
    STR_INIT("$2y$10$QOauhQNbBCuQDKes6eFzPeMqBSjb7Mr5DUmpZ/VcEd00UAV/LDeSi");

enum { SALT_BYTES = 16 };

struct digests { /* A ring buffer of the most recent digests. */
    uint8_t v[HTTP_AUTH_CACHE_MAX][SHA256_BYTES];
    size_t count, next;
};

struct http_auth {
    atomic_uint refs;
    struct arena arena; /* Owns all strings. */
    struct http_auth_user *users;
    size_t users_count;
    struct http_header *headers;
    size_t headers_count;
    struct access_policy policy;
    struct str broken;

    struct mutex rate_lock; /* Protects rate_tokens and rate_at_ns. */
    double rate_tokens;
    int64_t rate_at_ns;
    int64_t rate_interval_ns;
    uint64_t rate_burst;

    struct mutex cache_lock; /* Protects good and good_at. */
    struct digests good;     /* Verified passwords. */
    struct digests good_at;  /* Verified passwords combined with the address that sent them. */
    uint8_t salt[SALT_BYTES];
};

struct http_auth *http_auth_new(const struct http_auth_spec *spec)
{
    struct http_auth *auth = MEM_NEW(struct http_auth);
    atomic_init(&auth->refs, 1);
    arena_init(&auth->arena, ARENA_NO_LIMIT);
    mutex_init(&auth->rate_lock);
    mutex_init(&auth->cache_lock);

    auth->users = arena_alloc_array(&auth->arena, spec->users_count, sizeof *auth->users);
    auth->users_count = spec->users_count;
    for (size_t i = 0; i < spec->users_count; i++)
        auth->users[i] = (struct http_auth_user){ arena_str(&auth->arena, spec->users[i].name),
                                                  arena_str(&auth->arena, spec->users[i].hash) };
    auth->headers = arena_alloc_array(&auth->arena, spec->headers_count, sizeof *auth->headers);
    auth->headers_count = spec->headers_count;
    for (size_t i = 0; i < spec->headers_count; i++)
        auth->headers[i] = (struct http_header){ arena_str(&auth->arena, spec->headers[i].name),
                                                 arena_str(&auth->arena, spec->headers[i].value) };

    auth->policy = access_policy_copy(&auth->arena, &spec->policy);
    auth->broken = arena_str(&auth->arena, spec->broken);
    auth->rate_interval_ns = spec->rate_interval_ns;
    auth->rate_burst = spec->rate_burst;
    auth->rate_tokens = (double)spec->rate_burst;
    auth->rate_at_ns = INT64_MIN;

    ssize_t got = getrandom(auth->salt, sizeof auth->salt, 0);
    ASSERT(got == SALT_BYTES);
    return auth;
}

struct http_auth *http_auth_retain(struct http_auth *auth)
{
    atomic_fetch_add_explicit(&auth->refs, 1, memory_order_relaxed);
    return auth;
}

void http_auth_release(struct http_auth *auth)
{
    if (!auth || atomic_fetch_sub_explicit(&auth->refs, 1, memory_order_acq_rel) != 1)
        return;
    arena_deinit(&auth->arena);
    mutex_deinit(&auth->rate_lock);
    mutex_deinit(&auth->cache_lock);
    mem_free(auth);
}

/* Implements a token bucket that gains one token per interval and holds at most rate_burst. */
static bool rate_allows(struct http_auth *auth, int64_t now_ns)
{
    if (auth->rate_interval_ns <= 0)
        return true;

    mutex_lock(&auth->rate_lock);
    if (auth->rate_at_ns != INT64_MIN && now_ns > auth->rate_at_ns)
        auth->rate_tokens += (double)(now_ns - auth->rate_at_ns) / (double)auth->rate_interval_ns;
    if (auth->rate_tokens > (double)auth->rate_burst)
        auth->rate_tokens = (double)auth->rate_burst;
    auth->rate_at_ns = now_ns;

    bool allowed = auth->rate_tokens >= 1;
    if (allowed)
        auth->rate_tokens -= 1;
    mutex_unlock(&auth->rate_lock);
    return allowed;
}

static bool cache_has(struct http_auth *auth, const struct digests *d,
                      const uint8_t digest[SHA256_BYTES])
{
    bool found = false;
    mutex_lock(&auth->cache_lock);
    for (size_t i = 0; i < d->count && !found; i++)
        found = memcmp(d->v[i], digest, SHA256_BYTES) == 0;
    mutex_unlock(&auth->cache_lock);
    return found;
}

static void cache_put(struct http_auth *auth, struct digests *d, const uint8_t digest[SHA256_BYTES])
{
    mutex_lock(&auth->cache_lock);
    memcpy(d->v[d->next], digest, SHA256_BYTES);
    d->next = (d->next + 1) % HTTP_AUTH_CACHE_MAX;
    if (d->count < HTTP_AUTH_CACHE_MAX)
        d->count++;
    mutex_unlock(&auth->cache_lock);
}

static void salted_digest(struct http_auth *auth, struct str hash, struct str password,
                          uint8_t out[SHA256_BYTES])
{
    struct buf b = { 0 };
    buf_append(&b, auth->salt, sizeof auth->salt);
    buf_str(&b, hash);
    buf_byte(&b, 0);
    buf_str(&b, password);
    hash_sha256(buf_view(&b), out);
    explicit_bzero(b.p, b.n);
    buf_deinit(&b);
}

static enum basic_auth_result check_password(struct http_auth *auth, const struct http_request *req,
                                             struct password_check *t)
{
    struct str user, password;
    if (auth->users_count == 0 ||
        !http_basic_parse(req->arena, http_request_header(req, STR("Authorization")), &user,
                          &password))
        return BASIC_AUTH_UNAUTHORIZED;

    *t = (struct password_check){ .auth = auth, .hash = FAKE_HASH, .password = password };
    for (size_t i = 0; i < auth->users_count; i++) {
        if (str_eq(auth->users[i].name, user)) {
            t->known_user = true;
            t->hash = auth->users[i].hash;
            t->identity = access_identify_user(&auth->policy, auth->users[i].name);
        }
    }

    salted_digest(auth, t->hash, password, t->digest);
    return t->known_user && cache_has(auth, &auth->good, t->digest) ? BASIC_AUTH_PASS
                                                                    : BASIC_AUTH_VERIFY_PASSWORD;
}

const struct access_policy *http_auth_policy(const struct http_auth *auth)
{
    return &auth->policy;
}

enum basic_auth_result basic_auth_check(struct http_auth *auth, const struct http_request *req,
                                        const struct request_facts *facts, int64_t now_ns,
                                        struct password_check *t)
{
    const struct access_policy *policy = &auth->policy;
    if (auth->broken.n)
        return BASIC_AUTH_CONFIG_ERROR;
    if (!rate_allows(auth, now_ns))
        return BASIC_AUTH_RATE_LIMITED;
    if (!policy->control && auth->users_count == 0) {
        t->identity = (struct access_identity){ .roles = ACCESS_ALL_ROLES | ACCESS_PROBE };
        return BASIC_AUTH_PASS;
    }

    enum access_result result = ACCESS_NO_CREDENTIALS;
    if (policy->control)
        result = access_identify(policy, req, facts->certificate_names, &t->identity);
    else if (http_request_has_header(req, STR("Authorization")))
        result = ACCESS_CHECK_PASSWORD;

    switch (result) {
    case ACCESS_IDENTIFIED:
        return BASIC_AUTH_PASS;
    case ACCESS_CHECK_PASSWORD:
        return check_password(auth, req, t);
    case ACCESS_NO_CREDENTIALS:
        /* The router rejects this identity unless the route really is a health check. */
        t->identity = access_identify_anonymous(policy);
        return t->identity.roles && facts->may_be_probe ? BASIC_AUTH_PASS : BASIC_AUTH_UNAUTHORIZED;
    case ACCESS_WRONG_CREDENTIALS:
        break;
    }
    return BASIC_AUTH_UNAUTHORIZED;
}

void basic_auth_add_headers(const struct http_auth *auth, struct http_response *res)
{
    for (size_t i = 0; i < auth->headers_count && res->headers_count < HTTP_RESPONSE_HEADERS_MAX;
         i++)
        http_response_header(res, auth->headers[i].name, auth->headers[i].value);
}

/* ---- Password worker ---- */

struct password_worker {
    pthread_mutex_t m; /* Protects all fields below. No other lock is acquired under it. */
    pthread_cond_t more;
    struct password_check *head, **tail;
    size_t waiting;
    struct ip last; /* The address that was served last. */
    bool stop;
    struct thread thread;
};

/* Removes the first check from an address other than the one served last, or else the first check.
 */
static struct password_check *dequeue_check(struct password_worker *c)
{
    struct password_check **at = &c->head;
    while (*at && ip_eq(&(*at)->client_ip, &c->last))
        at = &(*at)->next;
    if (!*at)
        at = &c->head;

    struct password_check *t = *at;
    if (!t)
        return NULL;

    *at = t->next;
    if (!t->next)
        c->tail = at;
    c->waiting--;
    c->last = t->client_ip;
    return t;
}

static size_t count_queued_for(const struct password_worker *c, const struct ip *client_ip)
{
    size_t n = 0;
    for (const struct password_check *t = c->head; t; t = t->next)
        n += ip_eq(&t->client_ip, client_ip);
    return n;
}

static void digest_with_address(const struct password_check *t, uint8_t out[SHA256_BYTES])
{
    salted_digest(t->auth, str_of((const char *)t->digest, SHA256_BYTES),
                  str_of((const char *)t->client_ip.b, t->client_ip.n), out);
}

bool password_worker_may_use_cache(struct password_worker *c, const struct password_check *t)
{
    uint8_t at[SHA256_BYTES];
    digest_with_address(t, at);
    if (cache_has(t->auth, &t->auth->good_at, at))
        return true;

    pthread_mutex_lock(&c->m);
    bool uncontended = c->waiting < HTTP_AUTH_QUEUE_MAX && count_queued_for(c, &t->client_ip) == 0;
    pthread_mutex_unlock(&c->m);
    if (uncontended)
        cache_put(t->auth, &t->auth->good_at, at);
    return uncontended;
}

static void password_worker_main(void *arg)
{
    struct password_worker *c = arg;
    pthread_mutex_lock(&c->m);
    while (!c->stop) {
        struct password_check *t = dequeue_check(c);
        if (!t) {
            pthread_cond_wait(&c->more, &c->m);
            continue;
        }

        pthread_mutex_unlock(&c->m);
        bool same = bcrypt_check(t->hash, t->password);
        t->matched = same && t->known_user;
        if (t->matched) {
            uint8_t at[SHA256_BYTES];
            digest_with_address(t, at);
            cache_put(t->auth, &t->auth->good, t->digest);
            cache_put(t->auth, &t->auth->good_at, at);
        }
        t->done(t);

        pthread_mutex_lock(&c->m);
    }
    pthread_mutex_unlock(&c->m);
}

struct password_worker *password_worker_new(void)
{
    struct password_worker *c = MEM_NEW(struct password_worker);
    int rc = pthread_mutex_init(&c->m, NULL) | pthread_cond_init(&c->more, NULL);
    ASSERT(rc == 0);
    c->tail = &c->head;
    return c;
}

bool password_worker_submit(struct password_worker *c, struct password_check *t)
{
    struct err err;
    pthread_mutex_lock(&c->m);
    bool ok =
        !c->stop && c->waiting < HTTP_AUTH_QUEUE_MAX &&
        count_queued_for(c, &t->client_ip) < HTTP_AUTH_QUEUE_MAX / 4 &&
        (c->thread.started || thread_start(&c->thread, "http-auth", password_worker_main, c, &err));

    if (ok) {
        t->next = NULL;
        *c->tail = t;
        c->tail = &t->next;
        c->waiting++;
        pthread_cond_signal(&c->more);
    }
    pthread_mutex_unlock(&c->m);
    return ok;
}

void password_worker_free(struct password_worker *c)
{
    if (!c)
        return;

    pthread_mutex_lock(&c->m);
    c->stop = true;
    pthread_cond_signal(&c->more);
    pthread_mutex_unlock(&c->m);
    thread_join(&c->thread);

    while (c->head) {
        struct password_check *t = c->head;
        c->head = t->next;
        t->matched = false;
        t->done(t);
    }

    pthread_mutex_destroy(&c->m);
    pthread_cond_destroy(&c->more);
    mem_free(c);
}
