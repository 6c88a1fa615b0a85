/* Fetches and caches bearer tokens by sending the requests of io/auth/cloud_token.h with blocking
 * HTTP calls.
 *
 * A token is renewed after half of its remaining lifetime and stays in use if renewal fails, so a
 * short outage of the token service has no effect. */
#include "longterm/objstore/sending_int.h"

#include "base/crypto/aead.h"
#include "base/lock.h"
#include "base/mem.h"
#include "io/auth/oauth.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"

#define FILE_BYTES_MAX  ((size_t)1 << 20)
#define TIMEOUT_MS      10000
#define LIFETIME_MAX_MS 86400000

struct bearer {
    const struct azuread_config *entra;
    const struct google_identity *google;
    struct http_blocking *blocking;
    struct fs *fs;

    /* Protects the following fields and is held while a token is fetched. Lock rank: 0. */
    struct mutex lock;
    struct buf authorization;
    mono_ms renew_at, until;
};

struct machine {
    struct fs *fs;
    struct arena *arena;
};

static struct str environment(void *arg, const char *name)
{
    (void)arg;
    return env_get(name);
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    const struct machine *m = arg;
    struct buf b = { 0 };
    bool ok = fs_read_file(m->fs, path, FILE_BYTES_MAX, &b, err);
    *text = str_trim(arena_str_take(m->arena, &b));
    return ok;
}

static bool fetch_token(struct bearer *t, struct arena *a, const struct token_request *q,
                        const _Atomic bool *stop, struct oauth_token *token, struct err *err)
{
    const struct http_header form = { STR("Content-Type"),
                                      STR("application/x-www-form-urlencoded") };
    const struct http_client_config http = { .proxy.proxy_from_environment = !q->machine };
    struct buf body = { 0 };
    struct http_blocking_result end;
    struct http_call call = { .method = q->form.n ? STR("POST") : STR("GET"),
                              .url = q->url,
                              .body = q->form,
                              .headers = q->machine ? &q->more : &form,
                              .headers_count = 1,
                              .config = &http,
                              .timeout_ms = TIMEOUT_MS,
                              .response_bytes_max = OAUTH_RESPONSE_BYTES_MAX,
                              .body_into = &body };
    const bool ended = http_blocking_request(t->blocking, &call, stop, &end);
    const struct str response = arena_str_take(a, &body);
    if (!ended)
        return err_set(err, ERR_CANCELLED, "stopped");
    if (!end.arrived)
        return err_set(err, ERR_UNAVAILABLE, "%s", end.err.text);

    return oauth_parse(a, end.status, STR("application/json"), response, token, err);
}

static bool renew(struct bearer *t, struct arena *a, const _Atomic bool *stop, struct err *err)
{
    uint8_t id[18];
    struct machine machine = { t->fs, a };
    struct token_request q;
    struct oauth_token token = { 0 };
    crypto_random(id, sizeof id);
    const struct token_env w = {
        a,        clock_wall(), rest_base64(a, str_of((const char *)id, sizeof id)),
        &machine, environment,  read_file
    };
    if (!(t->entra ? token_request_azure(&w, t->entra, &q, err)
                   : token_request_google(&w, t->google, &q, err)) ||
        !fetch_token(t, a, &q, stop, &token, err))
        return false;

    buf_reset(&t->authorization);
    buf_str(&t->authorization, token.authorization);
    t->until = mono_add(
        clock_mono(), (token.lifetime_ms < LIFETIME_MAX_MS ? token.lifetime_ms : LIFETIME_MAX_MS) -
                          OAUTH_EXPIRY_DELTA_MS);
    return true;
}

bool bearer_get(struct bearer *t, struct arena *a, const _Atomic bool *stop,
                struct str *authorization, struct err *err)
{
    struct err why = { 0 };
    bool ok = true;
    mutex_lock(&t->lock);
    if (!mono_before(clock_mono(), t->renew_at)) {
        ok = renew(t, a, stop, &why) || mono_before(clock_mono(), t->until);
        const mono_ms now = clock_mono();
        t->renew_at = mono_add(now, (t->until.ms - now.ms) / 2);
    }
    *authorization = arena_str(a, buf_view(&t->authorization));
    mutex_unlock(&t->lock);
    return ok || err_set(err, why.code, "could not get a token: %s", why.text);
}

struct bearer *bearer_new(const struct azuread_config *entra, const struct google_identity *google,
                          struct http_blocking *blocking, struct fs *fs)
{
    struct bearer *t = MEM_NEW(struct bearer);
    *t = (struct bearer){ .entra = entra, .google = google, .blocking = blocking, .fs = fs };
    mutex_init(&t->lock);
    return t;
}

void bearer_free(struct bearer *t)
{
    if (!t)
        return;
    buf_deinit(&t->authorization);
    mutex_deinit(&t->lock);
    mem_free(t);
}
