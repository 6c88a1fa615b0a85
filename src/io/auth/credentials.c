/* Runs the exchange for each kind of identity, and applies one policy for expiry and renewal to the
 * result. The running exchange and the stored credentials have separate arenas, so the credentials
 * remain usable during a renewal. */
#include "io/auth/credentials.h"

#include "base/crypto/ids.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/auth/oauth.h"

/* A token counts as expired this long before it does, to allow for the request's time in transit. */
#define EXPIRY_MARGIN_MS 10000
#define RENEW_BEFORE_MS  (5 * 60 * 1000)

/* The AWS chain is run again every minute, because its files can change. That seldom needs a
 * request: the chain caches temporary keys until five minutes before they expire. */
#define AWS_VALID_MS (2 * 60 * 1000)

/* The chain has at most two entries in use: the source of its keys and an assumed role. */
#define AWS_CACHE_ENTRIES 8

enum exchange_kind { EXCHANGE_OAUTH2, EXCHANGE_AZURE, EXCHANGE_GOOGLE, EXCHANGE_AWS };

struct credential_provider {
    struct arena value_arena;
    struct credentials value;
    mono_ms renew_at, valid_until;

    /* The current exchange. `system` is valid only during a call. */
    struct arena arena;
    const struct credential_system *system;
    enum exchange_kind kind;
    struct auth_request oauth2_retry; /* Its URL is empty if there is nothing more to try. */
    struct google_exchange google;
    struct aws_credentials aws;

    struct {
        struct buf key, value;
    } aws_cache[AWS_CACHE_ENTRIES];
    size_t aws_cache_next; /* The entry that the next new key replaces. */
};

/* ---- System access ---- */

static struct str environment(void *arg, const char *name)
{
    const struct credential_provider *p = arg;
    const size_t length = strlen(name);
    for (const char *const *entry = p->system->environ; entry && *entry; entry++)
        if (strncmp(*entry, name, length) == 0 && (*entry)[length] == '=')
            return str_c(*entry + length + 1);
    return STR_EMPTY;
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    struct credential_provider *p = arg;
    struct buf content = { 0 };
    bool ok = fs_read_file(p->system->fs, path, AUTH_DOCUMENT_BYTES_MAX, &content, err);
    *text = str_trim(arena_str_take(&p->arena, &content));
    return ok;
}

/* Returns the index of a cache entry, or AWS_CACHE_ENTRIES if there is none. */
static size_t find_cached(const struct credential_provider *p, struct str key)
{
    size_t i = 0;
    while (i < AWS_CACHE_ENTRIES && !str_eq(buf_view(&p->aws_cache[i].key), key))
        i++;
    return i;
}

static struct str recall(void *arg, struct str key)
{
    const struct credential_provider *p = arg;
    const size_t i = find_cached(p, key);
    return i < AWS_CACHE_ENTRIES ? buf_view(&p->aws_cache[i].value) : STR_EMPTY;
}

static void remember(void *arg, struct str key, struct str value)
{
    struct credential_provider *p = arg;
    size_t i = find_cached(p, key);
    if (i == AWS_CACHE_ENTRIES)
        i = p->aws_cache_next++ % AWS_CACHE_ENTRIES;

    buf_reset(&p->aws_cache[i].key);
    buf_str(&p->aws_cache[i].key, key);
    buf_reset(&p->aws_cache[i].value);
    buf_str(&p->aws_cache[i].value, value);
}

static struct auth_env enter(struct credential_provider *p, const struct credential_system *system)
{
    char id[UUID_TEXT_BYTES + 1];
    uuid_v4_text(system->random, id);
    p->system = system;
    return (struct auth_env){ .arena = &p->arena,
                              .now = system->wall,
                              .arg = p,
                              .environment = environment,
                              .read_file = read_file,
                              .recall = recall,
                              .remember = remember,
                              .id = arena_str(&p->arena, str_c(id)) };
}

/* ---- Results ---- */

struct credentials credentials_copy(struct arena *a, const struct credentials *c)
{
    return (struct credentials){
        .authorization = arena_str(a, c->authorization),
        .aws = { arena_str(a, c->aws.access_key), arena_str(a, c->aws.secret_key),
                 arena_str(a, c->aws.session_token) },
        .aws_region = arena_str(a, c->aws_region),
    };
}

static enum auth_step store(struct credential_provider *p, struct credentials c, int64_t valid_ms)
{
    arena_reset(&p->value_arena);
    p->value = credentials_copy(&p->value_arena, &c);

    p->valid_until = valid_ms == INT64_MAX ? MONO_NEVER : mono_add(p->system->now, valid_ms);
    p->renew_at =
        mono_add(p->valid_until, valid_ms / 2 < RENEW_BEFORE_MS ? -valid_ms / 2 : -RENEW_BEFORE_MS);
    return AUTH_DONE;
}

static enum auth_step store_token(struct credential_provider *p, const struct oauth_token *token)
{
    const int64_t ms = token->lifetime_ms;
    return store(p, (struct credentials){ .authorization = token->authorization },
                 ms == INT64_MAX ? ms : ms - EXPIRY_MARGIN_MS);
}

/* Turns a failed renewal into a success if the old credentials are still valid. The next attempt is
 * due after half of their remaining lifetime. */
static enum auth_step tolerate_failure(struct credential_provider *p, enum auth_step step,
                                       const struct err *cause, struct err *err)
{
    const mono_ms now = p->system->now;
    if (step != AUTH_FAILED)
        return step;
    if (!mono_before(now, p->valid_until)) {
        err_copy(err, cause);
        return AUTH_FAILED;
    }

    log_warn("Failed to renew credentials, using the current ones until they expire",
             LOG_ERR(cause));
    p->renew_at = mono_add(now, (p->valid_until.ms - now.ms) / 2);
    return AUTH_DONE;
}

/* ---- OAuth 2.0 and Azure ---- */

static bool start_oauth2(struct credential_provider *p, const struct auth_env *env,
                         const struct credential_source *s, struct auth_request *next,
                         struct err *err)
{
    struct arena *a = env->arena;
    const struct http_oauth2_config *c = s->oauth2;
    const struct str secret = arena_str(a, s->oauth2_secret);
    *next = auth_post_form(s->http, arena_str(a, c->token_url), STR_EMPTY);
    next->secret = secret;
    if (oauth_is_jwt(c))
        return oauth_jwt_form(a, c, secret, env->now, env->id, &next->body, err);

    /* Some servers expect the client credentials in the form instead of the header. */
    p->oauth2_retry = *next;
    p->oauth2_retry.body = oauth_client_form(a, c, secret, true);
    next->body = oauth_client_form(a, c, secret, false);
    auth_add_header(next, STR("Authorization"), oauth_authorization(a, c, secret));
    return true;
}

static enum auth_step resume_token(struct credential_provider *p, const struct auth_response *r,
                                   struct auth_request *next, struct err *err)
{
    struct oauth_token token;
    if (!r->arrived) {
        err_copy(err, &r->err);
        return AUTH_FAILED;
    }

    /* Entra always sends JSON, whereas other servers may send a form. */
    const struct str type = p->kind == EXCHANGE_OAUTH2 ? r->content_type : STR_EMPTY;
    if (oauth_parse(&p->arena, r->status, type, r->body, &token, err))
        return store_token(p, &token);
    if (p->oauth2_retry.url.n == 0)
        return AUTH_FAILED;

    *next = p->oauth2_retry;
    p->oauth2_retry.url = STR_EMPTY;
    return AUTH_SEND_REQUEST;
}

/* ---- Google and AWS ---- */

static enum auth_step after_google_step(struct credential_provider *p, enum auth_step step)
{
    return step == AUTH_DONE ? store_token(p, &p->google.token) : step;
}

static enum auth_step after_aws_step(struct credential_provider *p, enum auth_step step,
                                     struct err *err)
{
    if (step == AUTH_DONE)
        return store(p, (struct credentials){ .aws = p->aws.value, .aws_region = p->aws.region },
                     AWS_VALID_MS);

    /* Once there have been keys, their absence is an outage of their source. */
    if (step == AUTH_FAILED && p->aws.found_no_source && p->aws.options.allows_anonymous &&
        p->value.aws.access_key.n == 0) {
        if (p->value.aws_region.n == 0)
            log_warn("No AWS credentials were found, sending unsigned requests", LOG_ERR(err));
        return store(p, (struct credentials){ .aws_region = p->aws.region }, AWS_VALID_MS);
    }
    if (step != AUTH_REJECTED)
        return step;

    err_wrap(err, "could not get SigV4 credentials from STS");
    return AUTH_FAILED;
}

static enum auth_step start_aws(struct credential_provider *p, const struct auth_env *env,
                                const struct credential_source *s, struct auth_request *next,
                                struct err *err)
{
    const struct str region = aws_region(env, s->aws->region);
    p->aws = (struct aws_credentials){ .config = s->aws,
                                       .options = s->aws_options,
                                       .http = s->http,
                                       .region = region.n ? region : s->aws_options.region };
    if (p->aws.region.n == 0) {
        err_set(err, ERR_INVALID, "region not configured in sigv4 or in default credentials chain");
        return AUTH_FAILED;
    }
    return after_aws_step(p, aws_credentials_start(&p->aws, env, next, err), err);
}

/* ---- Public functions ---- */

struct credential_provider *credential_provider_new(void)
{
    struct credential_provider *p = MEM_NEW(struct credential_provider);
    arena_init(&p->value_arena, ARENA_NO_LIMIT);
    arena_init(&p->arena, ARENA_NO_LIMIT);
    return p;
}

void credential_provider_free(struct credential_provider *p)
{
    if (!p)
        return;
    for (size_t i = 0; i < AWS_CACHE_ENTRIES; i++) {
        buf_deinit(&p->aws_cache[i].key);
        buf_deinit(&p->aws_cache[i].value);
    }
    arena_deinit(&p->value_arena);
    arena_deinit(&p->arena);
    mem_free(p);
}

enum credential_state credential_provider_state(const struct credential_provider *p, mono_ms now)
{
    if (!mono_before(now, p->valid_until))
        return CREDENTIALS_MISSING;
    return mono_before(now, p->renew_at) ? CREDENTIALS_FRESH : CREDENTIALS_DUE;
}

const struct credentials *credential_provider_value(const struct credential_provider *p)
{
    return &p->value;
}

void credential_provider_invalidate(struct credential_provider *p)
{
    p->valid_until = (mono_ms){ 0 };
}

enum auth_step credential_provider_start(struct credential_provider *p,
                                         const struct credential_source *source,
                                         const struct credential_system *system,
                                         struct auth_request *next, struct err *err)
{
    arena_reset(&p->arena);
    p->oauth2_retry.url = STR_EMPTY;
    const struct auth_env env = enter(p, system);
    struct err cause = { 0 };
    enum auth_step step;

    if (source->oauth2) {
        p->kind = EXCHANGE_OAUTH2;
        step = start_oauth2(p, &env, source, next, &cause) ? AUTH_SEND_REQUEST : AUTH_FAILED;
    } else if (source->azure) {
        p->kind = EXCHANGE_AZURE;
        step = azure_token_request(&env, source->azure, source->http, next, &cause)
                   ? AUTH_SEND_REQUEST
                   : AUTH_FAILED;
    } else if (source->google) {
        p->kind = EXCHANGE_GOOGLE;
        step = after_google_step(
            p, google_token_start(&p->google, &env, source->google, source->http, next, &cause));
    } else {
        p->kind = EXCHANGE_AWS;
        step = start_aws(p, &env, source, next, &cause);
    }
    return tolerate_failure(p, step, &cause, err);
}

enum auth_step credential_provider_resume(struct credential_provider *p,
                                          const struct credential_system *system,
                                          const struct auth_response *response,
                                          struct auth_request *next, struct err *err)
{
    const struct auth_env env = enter(p, system);
    struct err cause = { 0 };
    enum auth_step step;

    /* Later requests of the exchange may point into the body. */
    struct auth_response r = *response;
    r.body = arena_str(&p->arena, r.body);

    if (p->kind == EXCHANGE_GOOGLE)
        step = after_google_step(p, google_token_resume(&p->google, &env, &r, next, &cause));
    else if (p->kind == EXCHANGE_AWS)
        step = after_aws_step(p, aws_credentials_resume(&p->aws, &env, &r, next, &cause), &cause);
    else
        step = resume_token(p, &r, next, &cause);
    return tolerate_failure(p, step, &cause, err);
}
