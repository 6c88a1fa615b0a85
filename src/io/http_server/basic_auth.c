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
#include "base/refcount.h"
#include "io/auth/auth.h"
#include "io/http_server/basic_auth_int.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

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

struct rate_bucket {
    double tokens;
    int64_t at_ns; /* INT64_MIN before the first request. */
};

struct http_auth {
    struct refcount refs;
    struct arena arena; /* Owns all strings. */
    struct http_auth_user *users;
    size_t users_count;
    struct http_header *headers;
    size_t headers_count;
    struct access_policy policy;
    struct str broken; /* See struct http_auth_spec. */

    struct mutex rate_lock; /* Protects the two buckets. Rank 9. */
    struct rate_bucket requests, wrong_urls;
    int64_t rate_interval_ns;
    uint64_t rate_burst;

    struct mutex cache_lock; /* Protects the two caches. Rank 9. */
    struct digests verified; /* Verified passwords. */
    struct digests
        verified_by_address; /* Verified passwords combined with the address that sent them. */
    uint8_t salt[SALT_BYTES];
};

struct http_auth *http_auth_new(const struct http_auth_spec *spec)
{
    struct http_auth *auth = MEM_NEW(struct http_auth);
    refcount_init(&auth->refs);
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
    auth->requests = (struct rate_bucket){ (double)spec->rate_burst, INT64_MIN };
    auth->wrong_urls = auth->requests;

    ssize_t got = getrandom(auth->salt, sizeof auth->salt, 0);
    ASSERT(got == SALT_BYTES);
    return auth;
}

struct http_auth *http_auth_retain(struct http_auth *auth)
{
    refcount_retain(&auth->refs);
    return auth;
}

void http_auth_release(struct http_auth *auth)
{
    if (!auth || !refcount_release(&auth->refs))
        return;
    arena_deinit(&auth->arena);
    mutex_deinit(&auth->rate_lock);
    mutex_deinit(&auth->cache_lock);
    mem_free(auth);
}

/* Implements a token bucket that gains one token per interval and holds at most rate_burst. */
static bool rate_allows(struct http_auth *auth, struct rate_bucket *bucket, int64_t now_ns)
{
    if (auth->rate_interval_ns <= 0)
        return true;

    mutex_lock(&auth->rate_lock);
    if (bucket->at_ns != INT64_MIN && now_ns > bucket->at_ns)
        bucket->tokens += (double)(now_ns - bucket->at_ns) / (double)auth->rate_interval_ns;
    if (bucket->tokens > (double)auth->rate_burst)
        bucket->tokens = (double)auth->rate_burst;
    bucket->at_ns = now_ns;

    bool allowed = bucket->tokens >= 1;
    if (allowed)
        bucket->tokens -= 1;
    mutex_unlock(&auth->rate_lock);
    return allowed;
}

static bool cache_has(struct http_auth *auth, const struct digests *cache,
                      const uint8_t digest[SHA256_BYTES])
{
    bool found = false;
    mutex_lock(&auth->cache_lock);
    for (size_t i = 0; i < cache->count && !found; i++)
        found = memcmp(cache->v[i], digest, SHA256_BYTES) == 0;
    mutex_unlock(&auth->cache_lock);
    return found;
}

static void cache_put(struct http_auth *auth, struct digests *cache,
                      const uint8_t digest[SHA256_BYTES])
{
    mutex_lock(&auth->cache_lock);
    memcpy(cache->v[cache->next], digest, SHA256_BYTES);
    cache->next = (cache->next + 1) % HTTP_AUTH_CACHE_MAX;
    if (cache->count < HTTP_AUTH_CACHE_MAX)
        cache->count++;
    mutex_unlock(&auth->cache_lock);
}

static void salted_digest(struct http_auth *auth, struct str hash, struct str password,
                          uint8_t out[SHA256_BYTES])
{
    struct buf input = { 0 };
    buf_append(&input, auth->salt, sizeof auth->salt);
    buf_str(&input, hash);
    buf_byte(&input, 0);
    buf_str(&input, password);
    hash_sha256(buf_view(&input), out);
    explicit_bzero(input.p, input.n);
    buf_deinit(&input);
}

/* Fills in the check from the Authorization header. Only a cached password passes at once. */
static enum basic_auth_result check_password(struct http_auth *auth, const struct http_request *req,
                                             struct password_check *check)
{
    struct str user, password;
    if (auth->users_count == 0 ||
        !http_basic_parse(req->arena, http_request_header(req, STR("Authorization")), &user,
                          &password))
        return BASIC_AUTH_UNAUTHORIZED;

    *check = (struct password_check){ .auth = auth, .hash = FAKE_HASH, .password = password };
    for (size_t i = 0; i < auth->users_count; i++) {
        if (str_eq(auth->users[i].name, user)) {
            check->known_user = true;
            check->hash = auth->users[i].hash;
            check->identity = access_identify_user(&auth->policy, auth->users[i].name);
        }
    }

    salted_digest(auth, check->hash, password, check->digest);
    return check->known_user && cache_has(auth, &auth->verified, check->digest)
               ? BASIC_AUTH_PASS
               : BASIC_AUTH_VERIFY_PASSWORD;
}

const struct access_policy *http_auth_policy(const struct http_auth *auth)
{
    return &auth->policy;
}

enum basic_auth_result basic_auth_check(struct http_auth *auth, const struct http_request *req,
                                        const struct request_facts *facts, int64_t now_ns,
                                        struct password_check *check)
{
    const struct access_policy *policy = &auth->policy;
    if (auth->broken.n)
        return BASIC_AUTH_CONFIG_ERROR;

    /* Wrong links arrive from the Internet, and must not use up the rate of other requests. */
    if (facts->url_identity) {
        if (!facts->url_identity->roles && !rate_allows(auth, &auth->wrong_urls, now_ns))
            return BASIC_AUTH_RATE_LIMITED;
        check->identity = *facts->url_identity;
        return BASIC_AUTH_PASS;
    }
    if (!rate_allows(auth, &auth->requests, now_ns))
        return BASIC_AUTH_RATE_LIMITED;
    if (!policy->control && auth->users_count == 0) {
        check->identity = (struct access_identity){ .roles = ACCESS_ALL_ROLES | ACCESS_PROBE };
        return BASIC_AUTH_PASS;
    }

    enum access_result result = ACCESS_NO_CREDENTIALS;
    if (policy->control)
        result = access_identify(policy, req, facts->certificate_names, &check->identity);
    else if (http_request_has_header(req, STR("Authorization")))
        result = ACCESS_CHECK_PASSWORD;

    switch (result) {
    case ACCESS_IDENTIFIED:
        return BASIC_AUTH_PASS;
    case ACCESS_CHECK_PASSWORD:
        return check_password(auth, req, check);
    case ACCESS_NO_CREDENTIALS:
        /* The router rejects this identity unless the route is exempt. */
        check->identity = access_identify_anonymous(policy, req);
        return check->identity.roles && facts->may_be_exempt ? BASIC_AUTH_PASS
                                                             : BASIC_AUTH_UNAUTHORIZED;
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
    struct mutex lock; /* Protects all fields below. Rank 9. */
    struct cond changed;
    struct password_check *head, **tail;
    size_t waiting_count;
    struct ip last_served;
    bool stop;
    struct thread thread;
};

/* Removes the first check from an address other than the one served last, or else the first check.
 */
static struct password_check *dequeue_check(struct password_worker *worker)
{
    struct password_check **link = &worker->head;
    while (*link && ip_eq(&(*link)->client_ip, &worker->last_served))
        link = &(*link)->next;
    if (!*link)
        link = &worker->head;

    struct password_check *check = *link;
    if (!check)
        return NULL;

    *link = check->next;
    if (!check->next)
        worker->tail = link;
    worker->waiting_count--;
    worker->last_served = check->client_ip;
    return check;
}

static size_t count_queued_for(const struct password_worker *worker, const struct ip *client_ip)
{
    size_t n = 0;
    for (const struct password_check *check = worker->head; check; check = check->next)
        if (ip_eq(&check->client_ip, client_ip))
            n++;
    return n;
}

static void digest_with_address(const struct password_check *check, uint8_t out[SHA256_BYTES])
{
    salted_digest(check->auth, str_of((const char *)check->digest, SHA256_BYTES),
                  str_of((const char *)check->client_ip.b, check->client_ip.n), out);
}

bool password_worker_may_use_cache(struct password_worker *worker,
                                   const struct password_check *check)
{
    uint8_t address_digest[SHA256_BYTES];
    digest_with_address(check, address_digest);
    if (cache_has(check->auth, &check->auth->verified_by_address, address_digest))
        return true;

    /* The password is new for this address. If its checks are waiting or being rejected, an
     * immediate success would let it test guesses without waiting for bcrypt (G4). */
    mutex_lock(&worker->lock);
    bool uncontended = worker->waiting_count < HTTP_AUTH_QUEUE_MAX &&
                       count_queued_for(worker, &check->client_ip) == 0;
    mutex_unlock(&worker->lock);
    if (uncontended)
        cache_put(check->auth, &check->auth->verified_by_address, address_digest);
    return uncontended;
}

static void password_worker_main(void *arg)
{
    struct password_worker *worker = arg;
    mutex_lock(&worker->lock);
    while (!worker->stop) {
        struct password_check *check = dequeue_check(worker);
        if (!check) {
            cond_wait(&worker->changed, &worker->lock);
            continue;
        }

        mutex_unlock(&worker->lock);
        bool same = bcrypt_check(check->hash, check->password);
        check->matched = same && check->known_user;
        if (check->matched) {
            uint8_t address_digest[SHA256_BYTES];
            digest_with_address(check, address_digest);
            cache_put(check->auth, &check->auth->verified, check->digest);
            cache_put(check->auth, &check->auth->verified_by_address, address_digest);
        }
        check->done(check);

        mutex_lock(&worker->lock);
    }
    mutex_unlock(&worker->lock);
}

struct password_worker *password_worker_new(void)
{
    struct password_worker *worker = MEM_NEW(struct password_worker);
    mutex_init(&worker->lock);
    cond_init(&worker->changed);
    worker->tail = &worker->head;
    return worker;
}

bool password_worker_submit(struct password_worker *worker, struct password_check *check)
{
    struct err err;
    mutex_lock(&worker->lock);
    bool ok = !worker->stop && worker->waiting_count < HTTP_AUTH_QUEUE_MAX &&
              count_queued_for(worker, &check->client_ip) < HTTP_AUTH_QUEUE_MAX / 4;
    if (ok && !worker->thread.started)
        ok = thread_start(&worker->thread, "http-auth", password_worker_main, worker, &err);

    if (ok) {
        check->next = NULL;
        *worker->tail = check;
        worker->tail = &check->next;
        worker->waiting_count++;
        cond_signal(&worker->changed);
    }
    mutex_unlock(&worker->lock);
    return ok;
}

void password_worker_free(struct password_worker *worker)
{
    if (!worker)
        return;

    mutex_lock(&worker->lock);
    worker->stop = true;
    cond_signal(&worker->changed);
    mutex_unlock(&worker->lock);
    thread_join(&worker->thread);

    while (worker->head) {
        struct password_check *check = worker->head;
        worker->head = check->next;
        check->matched = false;
        check->done(check);
    }

    mutex_deinit(&worker->lock);
    cond_deinit(&worker->changed);
    mem_free(worker);
}
