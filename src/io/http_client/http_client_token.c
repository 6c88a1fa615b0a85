/* Keeps one credential fetcher for each OAuth 2.0 configuration, so that all calls with the same
 * configuration share a token.
 *
 * - O1: The cache key is a digest of all inputs to the token request, including the secret. A
 *   changed secret therefore gets a new token.
 * - O2: An exchange uses a copy of the TLS and proxy settings, because the configuration may be
 *   reloaded while it runs. */
#include "base/mem.h"
#include "io/auth/oauth.h"
#include "io/http_client/http_client_int.h"
#include "io/os/clock_io.h"

enum { TOKENS_MAX = 1024 };

struct token {
    struct buf key;
    struct credential_fetcher *fetcher;

    /* The TLS and proxy settings of the oauth2 block. The arena holds their strings. */
    struct http_client_config config;
    struct arena arena;
};

/* ---- Copies ---- */

static void copy_str(struct arena *a, struct str *s)
{
    *s = arena_str(a, *s);
}

static struct str_list copy_list(struct arena *a, const struct str_list *l)
{
    struct str *v = arena_alloc_array(a, l->n, sizeof *v);
    for (size_t i = 0; i < l->n; i++)
        v[i] = arena_str(a, l->v[i]);
    return (struct str_list){ v, l->n };
}

static void copy_tls(struct arena *a, struct http_tls_config *t)
{
    struct str *const texts[] = { &t->ca,        &t->cert,     &t->key,        &t->ca_file,
                                  &t->cert_file, &t->key_file, &t->server_name };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        copy_str(a, texts[i]);
}

static void copy_proxy(struct arena *a, struct http_proxy_config *p)
{
    copy_str(a, &p->proxy_url);
    copy_str(a, &p->no_proxy);
    struct str_lists_entry *v = arena_alloc_array(a, p->proxy_connect_header.n, sizeof *v);
    for (size_t i = 0; i < p->proxy_connect_header.n; i++) {
        v[i].key = arena_str(a, p->proxy_connect_header.v[i].key);
        v[i].values = copy_list(a, &p->proxy_connect_header.v[i].values);
    }
    p->proxy_connect_header.v = v;
}

static void copy_settings(struct token *t, const struct http_oauth2_config *o)
{
    arena_reset(&t->arena);
    t->config = (struct http_client_config){ .follow_redirects = true,
                                             .enable_http2 = true,
                                             .tls_config = o->tls_config,
                                             .proxy = o->proxy };
    copy_tls(&t->arena, &t->config.tls_config);
    copy_proxy(&t->arena, &t->config.proxy);
}

/* ---- Cache ---- */

static enum credential_state token_state(const struct token *t)
{
    return credential_provider_state(credential_fetcher_provider(t->fetcher), clock_mono());
}

static void token_free(struct http_client *c, struct token *t)
{
    map_remove(&c->tokens, buf_view(&t->key));
    credential_fetcher_free(t->fetcher);
    arena_deinit(&t->arena);
    buf_deinit(&t->key);
    mem_free(t);
}

void tokens_free(struct http_client *c)
{
    struct token *t;
    for (size_t i = 0; (t = map_next(&c->tokens, &i)) != NULL; i = 0)
        token_free(c, t);
    map_deinit(&c->tokens);
}

/* Removes an idle entry without a valid token, or any idle entry if the cache is full. */
static void evict_one_token(struct http_client *c)
{
    struct token *victim = NULL, *t;
    for (size_t i = 0; (t = map_next(&c->tokens, &i)) != NULL;)
        if (!credential_fetcher_is_busy(t->fetcher) &&
            (token_state(t) == CREDENTIALS_MISSING || (!victim && c->tokens.count >= TOKENS_MAX)))
            victim = t;
    if (victim)
        token_free(c, victim);
}

static struct token *find_or_add_token(struct http_client *c, struct str key)
{
    struct token *t = map_get(&c->tokens, key);
    if (t)
        return t;

    evict_one_token(c);
    t = MEM_NEW(struct token);
    buf_str(&t->key, key);
    t->fetcher = credential_fetcher_new(c, NULL);
    arena_init(&t->arena, ARENA_NO_LIMIT);
    map_put(&c->tokens, buf_view(&t->key), t);
    return t;
}

/* ---- Calls ---- */

static void authorize(struct http_call_state *s)
{
    const struct credential_provider *p = credential_fetcher_provider(s->token->fetcher);
    s->authorization = arena_str(&s->arena, credential_provider_value(p)->authorization);
}

static void on_token_ready(void *arg, const struct err *err)
{
    if (!err)
        authorize(arg);
    call_token_done(arg, err);
}

enum token_result token_get(struct http_call_state *s, struct err *err)
{
    const struct http_oauth2_config *o = s->call->config->oauth2;
    struct str secret;
    bool jwt = oauth_is_jwt(o), ok;
    if (jwt)
        ok = read_credential(s, o->client_certificate_key, o->client_certificate_key_file, &secret,
                             err);
    else
        ok = read_credential(s, o->client_secret, o->client_secret_file, &secret, err);
    if (!ok) {
        err_wrap(err, "unable to read oauth2 client secret");
        return TOKEN_FAIL;
    }

    /* Only the JWT grant needs a secret. Other clients may be public or identified by a
     * certificate. */
    if (jwt && secret.n == 0) {
        err_set(err, ERR_INVALID, "oauth2 client certificate key is required");
        return TOKEN_FAIL;
    }

    struct token *t = s->token =
        find_or_add_token(s->client, oauth_cache_key(&s->arena, o, secret));
    if (token_state(t) != CREDENTIALS_FRESH && !credential_fetcher_is_busy(t->fetcher))
        copy_settings(t, o);

    const struct credential_source source = { .oauth2 = o,
                                              .oauth2_secret = secret,
                                              .http = &t->config };
    s->token_waiter =
        (struct credential_waiter){ .ready = on_token_ready, .arg = s, .owner = s->call->owner };
    if (!credential_fetcher_ready(t->fetcher, &source, &s->token_waiter))
        return TOKEN_WAIT;
    authorize(s);
    return TOKEN_READY;
}

void token_remove_waiter(struct http_call_state *s)
{
    credential_waiter_cancel(&s->token_waiter);
}
