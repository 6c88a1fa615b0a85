/* Keeps the connections of different TLS configurations apart.
 *
 * libcurl reuses a connection if its own options match. It knows nothing about the settings that
 * tls_handshake_new() makes, and it does not compare CONNECT headers. Each distinct combination of
 * these therefore has a pool with its own multi handle, connections and TLS sessions. Plain
 * connections share one pool. A pool is identified by the content of the certificate files, so a
 * changed file leads to a new pool, and an old connection is never used with new settings.
 *
 * All pools share the client's limit on descriptors. A pool without transfers is closed when that
 * limit is reached, or when libcurl would no longer reuse its connections. */
#include "base/mem.h"
#include "io/http_client/http_client_int.h"

#include <string.h>

enum {
    POOL_IDLE_MS = 120 * 1000, /* Slightly more than the default of CURLOPT_MAXAGE_CONN. */
    MULTI_DESCRIPTORS = 2,     /* libcurl opens a socket pair for each multi handle. */
};

static void on_curl_timer(void *arg)
{
    http_client_socket_action(arg, CURL_SOCKET_TIMEOUT, 0);
}

static int on_timer_change(CURLM *multi, long timeout_ms, void *arg)
{
    struct connection_pool *p = arg;
    (void)multi;
    if (timeout_ms < 0)
        loop_timer_stop(p->client->loop, &p->curl_timer);
    else
        loop_timer_in(p->client->loop, &p->curl_timer, timeout_ms);
    return 0;
}

/* Frees a pool that has no users, and closes its connections. */
static void pool_free(void *arg)
{
    struct connection_pool *p = arg;
    struct http_client *c = p->client;
    ASSERT(p->users == 0);
    TAILQ_REMOVE(&c->idle_pools, p, idle_link);
    map_remove(&c->pools, buf_view(&p->key));

    curl_multi_cleanup(p->multi);
    http_watches_remove(p);
    loop_timer_stop(c->loop, &p->curl_timer);
    loop_timer_stop(c->loop, &p->idle_timer);

    tls_session_cache_free(p->sessions);
    tls_client_release(p->tls);
    tls_wipe(&p->key);
    mem_free(p);
}

/* Creates an idle pool, which takes over the reference to tls. */
static struct connection_pool *pool_new(struct http_client *c, struct str key,
                                        struct tls_client *tls)
{
    struct connection_pool *p = MEM_NEW(struct connection_pool);
    p->client = c;
    p->tls = tls;
    p->sessions = tls ? tls_session_cache_new() : NULL;
    p->curl_timer = (struct loop_timer){ .fire = on_curl_timer, .arg = p };
    p->idle_timer = (struct loop_timer){ .fire = pool_free, .arg = p };
    buf_str(&p->key, key);
    map_put(&c->pools, buf_view(&p->key), p);
    TAILQ_INSERT_TAIL(&c->idle_pools, p, idle_link);

    p->multi = curl_multi_init();
    ASSERT(p->multi != NULL);
    curl_multi_setopt(p->multi, CURLMOPT_SOCKETFUNCTION, http_watch_change);
    curl_multi_setopt(p->multi, CURLMOPT_SOCKETDATA, p);
    curl_multi_setopt(p->multi, CURLMOPT_TIMERFUNCTION, on_timer_change);
    curl_multi_setopt(p->multi, CURLMOPT_TIMERDATA, p);
    return p;
}

/* Returns the number of descriptors that all dials, and all pools except p, hold. */
static size_t descriptors_of_others(const struct connection_pool *p)
{
    const struct http_client *c = p->client;
    return c->sockets - p->sockets + (c->pools.count - 1) * MULTI_DESCRIPTORS;
}

/* Limits libcurl's connections in p to the descriptors that dials and other pools leave. Every
 * transfer that has a slot may connect, even if busy pools hold idle connections. */
static void limit_connections(struct connection_pool *p)
{
    const struct http_client *c = p->client;
    size_t others = descriptors_of_others(p), transfers = p->users - p->dials;
    size_t left = others < c->connections_max ? c->connections_max - others : 1;
    curl_multi_setopt(p->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS,
                      (long)(left > transfers ? left : transfers));
    curl_multi_setopt(p->multi, CURLMOPT_MAXCONNECTS,
                      (long)(left < c->idle_connections_max ? left : c->idle_connections_max));
}

/* Makes room for one more connection in p. */
static void share_descriptors(struct connection_pool *p)
{
    struct http_client *c = p->client;
    while (descriptors_of_others(p) + p->sockets >= c->connections_max &&
           !TAILQ_EMPTY(&c->idle_pools))
        pool_free(TAILQ_FIRST(&c->idle_pools));
    limit_connections(p);
}

void pool_count_dial(struct connection_pool *p, int change)
{
    p->dials += (size_t)change;
    p->client->sockets += (size_t)change;
    limit_connections(p);
}

static void write_key_field(struct buf *key, struct str field)
{
    buf_be64(key, field.n);
    buf_str(key, field);
}

struct connection_pool *pool_get(struct http_client *c, const struct pool_settings *settings,
                                 struct err *err)
{
    const struct http_tls_config *config = settings->tls;
    struct buf *key = &c->key;
    buf_reset(key);
    write_key_field(key, settings->tunnel);
    if (config) {
        buf_printf(key, "%d %d %d %d", config->insecure_skip_verify, config->min_version,
                   config->max_version, config->ca_file.n > 0);
        write_key_field(key, config->server_name);
        write_key_field(key, settings->texts.ca);
        write_key_field(key, settings->texts.cert);
        write_key_field(key, settings->texts.key);
    }

    struct connection_pool *p = map_get(&c->pools, buf_view(key));
    struct tls_client *tls = NULL;
    if (!p &&
        (!config || (tls = tls_client_new(config, &settings->texts, c->system_authorities, err))))
        p = pool_new(c, buf_view(key), tls);
    explicit_bzero(key->p, key->n);
    if (!p)
        return NULL;

    pool_retain(p);
    share_descriptors(p);
    return p;
}

void pool_retain(struct connection_pool *p)
{
    if (p->users++ > 0)
        return;
    TAILQ_REMOVE(&p->client->idle_pools, p, idle_link);
    loop_timer_stop(p->client->loop, &p->idle_timer);
}

void pool_release(struct connection_pool *p)
{
    ASSERT(p->users > 0);
    if (--p->users > 0)
        return;
    TAILQ_INSERT_TAIL(&p->client->idle_pools, p, idle_link);
    loop_timer_in(p->client->loop, &p->idle_timer, POOL_IDLE_MS);
}

void pools_free(struct http_client *c)
{
    while (!TAILQ_EMPTY(&c->idle_pools))
        pool_free(TAILQ_FIRST(&c->idle_pools));
    ASSERT(c->pools.count == 0);
    map_deinit(&c->pools);
}
