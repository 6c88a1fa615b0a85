/* Fetches OAuth tokens. A token is shared by all calls with the same configuration and is cached
 * until shortly before it expires.
 *
 * - O1: The cache key is a digest of all inputs to the token request, including the secret. A
 *   changed secret therefore gets a new token.
 * - O2: Calls that need a token wait for the same fetch. If it fails, they all fail, and the next
 *   call tries again.
 * - O3: A fetch copies all settings that it uses, because the configuration may be reloaded while
 *   it runs. */
#include "base/crypto/ids.h"
#include "base/mem.h"
#include "io/auth/oauth.h"
#include "io/http_client/http_client_int.h"
#include "io/os/clock_io.h"

#include <string.h>
#include <sys/random.h>

enum { TOKENS_MAX = 1024, FETCH_TIMEOUT_MS = 30 * 1000 };

struct token {
    struct http_client *client;
    struct arena arena; /* Owns all strings. */
    struct str key, secret, authorization;
    mono_ms expires; /* When the token is no longer used. */
    bool fetching;
    uint64_t owner; /* The owner of the call that caused the fetch. */
    TAILQ_HEAD(, http_call_state) waiters;

    struct http_call call;

    /* The TLS and proxy settings of the oauth2 block, for the fetch. */
    struct http_client_config config;
    struct http_oauth2_config oauth;
    struct http_header headers[2];
    bool in_params;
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

/* Copies the fields that a retry needs. The other fields are used only before the first request. */
static void copy_oauth(struct arena *a, struct http_oauth2_config *o)
{
    copy_str(a, &o->client_id);
    copy_str(a, &o->token_url);
    copy_str(a, &o->grant_type);
    o->scopes = copy_list(a, &o->scopes);
    struct str_pair *v = arena_alloc_array(a, o->endpoint_params.n, sizeof *v);
    for (size_t i = 0; i < o->endpoint_params.n; i++)
        v[i] = (struct str_pair){ arena_str(a, o->endpoint_params.v[i].key),
                                  arena_str(a, o->endpoint_params.v[i].value) };
    o->endpoint_params.v = v;
    o->claims = NULL;
}

/* ---- Cache ---- */

static void token_free(struct token *t)
{
    if (t->fetching)
        http_client_cancel(t->client, &t->call);
    map_remove(&t->client->tokens, t->key);
    arena_deinit(&t->arena);
    mem_free(t);
}

void tokens_free(struct http_client *c)
{
    struct token *t;
    for (size_t i = 0; (t = map_next(&c->tokens, &i)) != NULL; i = 0) {
        ASSERT(TAILQ_EMPTY(&t->waiters));
        token_free(t);
    }
    map_deinit(&c->tokens);
}

static void evict_one_token(struct http_client *c, mono_ms now)
{
    struct token *oldest = NULL, *t;
    for (size_t i = 0; (t = map_next(&c->tokens, &i)) != NULL;)
        if (!t->fetching && (!oldest || mono_before(t->expires, oldest->expires)))
            oldest = t;
    if (oldest && (mono_before(oldest->expires, now) || c->tokens.count >= TOKENS_MAX))
        token_free(oldest);
}

/* ---- Fetching ---- */

static void complete_waiters(struct token *t, const struct err *err)
{
    for (struct http_call_state *s; (s = TAILQ_FIRST(&t->waiters)) != NULL;) {
        token_remove_waiter(s);
        if (!err)
            s->authorization = arena_str(&s->arena, t->authorization);
        call_token_done(s, err);
    }
}

static void on_token_response(void *arg, const struct http_result *r);

static void fetch(struct token *t, struct str form)
{
    size_t n = 0;
    t->headers[n++] =
        (struct http_header){ STR("Content-Type"), STR("application/x-www-form-urlencoded") };
    if (!oauth_is_jwt(&t->oauth) && !t->in_params)
        t->headers[n++] =
            (struct http_header){ STR("Authorization"),
                                  oauth_authorization(&t->arena, &t->oauth, t->secret) };

    t->call = (struct http_call){
        .method = STR("POST"),
        .url = t->oauth.token_url,
        .headers = t->headers,
        .headers_count = n,
        .body = form,
        .secrets = { t->secret },
        .config = &t->config,
        .owner = t->owner,
        .timeout_ms = FETCH_TIMEOUT_MS,
        .response_bytes_max = OAUTH_RESPONSE_BYTES_MAX,
        .done = on_token_response,
        .arg = t,
    };
    t->fetching = true;
    http_client_send(t->client, &t->call);
}

static void on_token_response(void *arg, const struct http_result *r)
{
    struct token *t = arg;
    struct oauth_token token;
    struct err err = r->err;
    t->fetching = false;
    bool ok = r->arrived && r->err.code == ERR_NONE &&
              oauth_parse(&t->arena, r->status,
                          http_header_get(r->headers, r->headers_count, STR("Content-Type")),
                          r->body, &token, &err);

    /* Some servers expect the credentials in the form instead of the header, so retry once that
     * way. */
    if (!ok && r->arrived && !t->in_params && !oauth_is_jwt(&t->oauth)) {
        t->in_params = true;
        fetch(t, oauth_client_form(&t->arena, &t->oauth, t->secret, true));
        return;
    }

    if (!ok) {
        complete_waiters(t, &err);
        token_free(t);
        return;
    }

    t->authorization = token.authorization;
    t->expires = MONO_NEVER;
    if (token.lifetime_ms != INT64_MAX)
        t->expires = mono_add(clock_mono(), token.lifetime_ms - OAUTH_EXPIRY_DELTA_MS);
    complete_waiters(t, NULL);
}

static bool make_form(struct token *t, const struct http_oauth2_config *o, struct str *form,
                      struct err *err)
{
    if (!oauth_is_jwt(o)) {
        *form = oauth_client_form(&t->arena, o, t->secret, false);
        return true;
    }

    uint8_t random[16];
    char id[UUID_TEXT_BYTES + 1];
    ssize_t got = getrandom(random, sizeof random, 0);
    ASSERT(got == sizeof random);
    uuid_v4_text(random, id);
    return oauth_jwt_form(&t->arena, o, t->secret, clock_wall(), str_c(id), form, err);
}

static struct token *token_new(const struct http_call_state *s, struct str key, struct str secret,
                               struct err *err)
{
    struct http_client *c = s->client;
    const struct http_oauth2_config *o = s->call->config->oauth2;
    struct token *t = MEM_NEW(struct token);
    struct str form;
    t->client = c;
    t->owner = s->call->owner;
    arena_init(&t->arena, ARENA_NO_LIMIT);
    t->key = arena_str(&t->arena, key);
    t->secret = arena_str(&t->arena, secret);
    TAILQ_INIT(&t->waiters);

    t->oauth = *o;
    t->config = (struct http_client_config){ .follow_redirects = true,
                                             .enable_http2 = true,
                                             .tls_config = o->tls_config,
                                             .proxy = o->proxy };
    copy_tls(&t->arena, &t->config.tls_config);
    copy_proxy(&t->arena, &t->config.proxy);

    bool ok = make_form(t, o, &form, err);
    copy_oauth(&t->arena, &t->oauth);
    if (!ok) {
        arena_deinit(&t->arena);
        mem_free(t);
        return NULL;
    }
    map_put(&c->tokens, t->key, t);
    fetch(t, form);
    return t;
}

enum token_result token_get(struct http_call_state *s, struct err *err)
{
    struct http_client *c = s->client;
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

    struct str key = oauth_cache_key(&s->arena, o, secret);
    mono_ms now = clock_mono();
    struct token *t = map_get(&c->tokens, key);
    if (t && !t->fetching && mono_before(now, t->expires)) {
        s->authorization = arena_str(&s->arena, t->authorization);
        return TOKEN_READY;
    }

    if (t && !t->fetching) {
        token_free(t);
        t = NULL;
    }
    if (!t) {
        evict_one_token(c, now);
        t = token_new(s, key, secret, err);
        if (!t)
            return TOKEN_FAIL;
    }

    s->token = t;
    TAILQ_INSERT_TAIL(&t->waiters, s, in_queue);
    return TOKEN_WAIT;
}

void token_remove_waiter(struct http_call_state *s)
{
    if (s->token)
        TAILQ_REMOVE(&s->token->waiters, s, in_queue);
    s->token = NULL;
}
