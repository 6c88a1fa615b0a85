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
#include "base/minmax.h"
#include "io/http_client/http_client_int.h"

#include <string.h>

enum {
    POOL_IDLE_MS = (CONNECTION_IDLE_S + 2) * 1000,
    MULTI_DESCRIPTORS = 2, /* libcurl opens a socket pair for each multi handle. */
};

static void on_curl_timer(void *arg)
{
    http_client_socket_action(arg, CURL_SOCKET_TIMEOUT, 0);
}

static int on_timer_change(CURLM *multi, long timeout_ms, void *arg)
{
    struct connection_pool *pool = arg;
    (void)multi;
    if (timeout_ms < 0)
        loop_timer_stop(pool->client->loop, &pool->curl_timer);
    else
        loop_timer_in(pool->client->loop, &pool->curl_timer, timeout_ms);
    return 0;
}

/* Frees a pool that has no users, and closes its connections. */
static void close_pool(void *arg)
{
    struct connection_pool *pool = arg;
    struct http_client *client = pool->client;
    ASSERT(pool->users == 0);
    TAILQ_REMOVE(&client->idle_pools, pool, idle_link);
    map_remove(&client->pools, buf_view(&pool->key));

    curl_multi_cleanup(pool->multi);
    http_watches_remove(pool);
    loop_timer_stop(client->loop, &pool->curl_timer);
    loop_timer_stop(client->loop, &pool->idle_timer);

    tls_session_cache_free(pool->sessions);
    tls_client_release(pool->tls);
    tls_wipe(&pool->key);
    mem_free(pool);
}

/* Creates an idle pool, which takes over the reference to tls. */
static struct connection_pool *open_pool(struct http_client *client, struct str key,
                                         struct tls_client *tls)
{
    struct connection_pool *pool = MEM_NEW(struct connection_pool);
    pool->client = client;
    pool->tls = tls;
    pool->sessions = tls ? tls_session_cache_new() : NULL;
    pool->curl_timer = (struct loop_timer){ .fire = on_curl_timer, .arg = pool };
    pool->idle_timer = (struct loop_timer){ .fire = close_pool, .arg = pool };
    buf_str(&pool->key, key);
    map_put(&client->pools, buf_view(&pool->key), pool);
    TAILQ_INSERT_TAIL(&client->idle_pools, pool, idle_link);

    pool->multi = curl_multi_init();
    ASSERT(pool->multi != NULL);
    curl_multi_setopt(pool->multi, CURLMOPT_SOCKETFUNCTION, http_watch_change);
    curl_multi_setopt(pool->multi, CURLMOPT_SOCKETDATA, pool);
    curl_multi_setopt(pool->multi, CURLMOPT_TIMERFUNCTION, on_timer_change);
    curl_multi_setopt(pool->multi, CURLMOPT_TIMERDATA, pool);
    return pool;
}

/* Returns the number of descriptors that all dials, and all other pools, hold. */
static size_t descriptors_of_others(const struct connection_pool *pool)
{
    const struct http_client *client = pool->client;
    return client->sockets - pool->sockets + (client->pools.count - 1) * MULTI_DESCRIPTORS;
}

/* Limits libcurl's connections in the pool to the descriptors that dials and other pools leave.
 * Every transfer that has a slot may connect, even if busy pools hold idle connections. */
static void limit_connections(struct connection_pool *pool)
{
    const struct http_client *client = pool->client;
    size_t others = descriptors_of_others(pool), transfers = pool->users - pool->dials;
    size_t left = others < client->connections_max ? client->connections_max - others : 1;
    curl_multi_setopt(pool->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)max_size(left, transfers));

    /* This limit includes the connections that are in use. */
    curl_multi_setopt(pool->multi, CURLMOPT_MAXCONNECTS,
                      (long)min_size(left, transfers + client->idle_connections_max));
}

/* Makes room for one more connection in the pool. */
static void share_descriptors(struct connection_pool *pool)
{
    struct http_client *client = pool->client;
    while (descriptors_of_others(pool) + pool->sockets >= client->connections_max &&
           !TAILQ_EMPTY(&client->idle_pools))
        close_pool(TAILQ_FIRST(&client->idle_pools));
    limit_connections(pool);
}

void http_pool_count_dial(struct connection_pool *pool, int change)
{
    pool->dials += (size_t)change;
    pool->client->sockets += (size_t)change;
    limit_connections(pool);
}

static void write_key_field(struct buf *key, struct str field)
{
    buf_be64(key, field.n);
    buf_str(key, field);
}

struct connection_pool *http_pool_get(struct http_client *client,
                                      const struct pool_settings *settings, struct err *err)
{
    const struct http_tls_config *config = settings->tls;
    struct buf *key = &client->key;
    buf_reset(key);
    buf_be64(key, client->resets);
    write_key_field(key, settings->tunnel);
    if (config) {
        buf_printf(key, "%d %d %d %d", config->insecure_skip_verify, config->min_version,
                   config->max_version, config->ca_file.n > 0);
        write_key_field(key, config->server_name);
        write_key_field(key, settings->texts.ca);
        write_key_field(key, settings->texts.cert);
        write_key_field(key, settings->texts.key);
    }

    struct connection_pool *pool = map_get(&client->pools, buf_view(key));
    if (!pool) {
        struct tls_client *tls = NULL;
        if (config)
            tls = tls_client_new(config, &settings->texts, client->system_authorities, err);
        if (tls || !config)
            pool = open_pool(client, buf_view(key), tls);
    }
    explicit_bzero(key->p, key->n); /* It may contain a private key. */
    if (!pool)
        return NULL;

    http_pool_retain(pool);
    share_descriptors(pool);
    return pool;
}

void http_pool_retain(struct connection_pool *pool)
{
    pool->users++;
    if (pool->users > 1)
        return;
    TAILQ_REMOVE(&pool->client->idle_pools, pool, idle_link);
    loop_timer_stop(pool->client->loop, &pool->idle_timer);
}

void http_pool_release(struct connection_pool *pool)
{
    ASSERT(pool->users > 0);
    pool->users--;
    limit_connections(pool);
    if (pool->users > 0)
        return;
    TAILQ_INSERT_TAIL(&pool->client->idle_pools, pool, idle_link);
    loop_timer_in(pool->client->loop, &pool->idle_timer, POOL_IDLE_MS);
}

void http_pools_close_idle(struct http_client *client)
{
    while (!TAILQ_EMPTY(&client->idle_pools))
        close_pool(TAILQ_FIRST(&client->idle_pools));
}

void http_pools_free(struct http_client *client)
{
    http_pools_close_idle(client);
    ASSERT(client->pools.count == 0);
    map_deinit(&client->pools);
}
