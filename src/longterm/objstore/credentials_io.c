/* Runs the credential provider of a bucket with blocking HTTP requests. */
#include "longterm/objstore/sending_int.h"

#include "base/lock.h"
#include "base/mem.h"
#include "io/http_client/credential_fetcher.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "resource/query_context.h"

#define TIMEOUT_MS 10000

struct bucket_credentials {
    struct credential_source source;
    struct http_blocking *blocking;
    struct fs *fs;

    /* Protects the provider and is held during an exchange. Rank 3. */
    struct mutex lock;
    struct credential_provider *provider;
};

static bool run_exchange(struct bucket_credentials *credentials, struct arena *arena,
                         const _Atomic bool *stop, struct err *err)
{
    struct credential_system system = credential_system_now(credentials->fs);
    struct auth_request request;
    enum auth_step step = credential_provider_start(credentials->provider, &credentials->source,
                                                    &system, &request, err);

    while (step == AUTH_SEND_REQUEST) {
        struct buf body = { 0 };
        struct http_blocking_result result;
        struct http_call call = credential_http_call(&request, TIMEOUT_MS);
        call.body_into = &body;
        const bool ended = http_blocking_request(credentials->blocking, &call, stop, &result);
        const struct str text = arena_str_take(arena, &body);
        if (!ended)
            return query_context_interrupted(err);

        struct auth_response response = { .arrived = result.arrived,
                                          .status = result.status,
                                          .body = text };
        if (!result.arrived)
            err_set(&response.err, ERR_UNAVAILABLE, "%s", result.err.text);
        system = credential_system_now(credentials->fs);
        step = credential_provider_resume(credentials->provider, &system, &response, &request, err);
    }
    return step == AUTH_DONE;
}

bool bucket_credentials_get(struct bucket_credentials *credentials, struct arena *arena,
                            const _Atomic bool *stop, struct credentials *out, struct err *err)
{
    if (!query_context_lock(&credentials->lock, err))
        return false;
    const bool ok =
        credential_provider_state(credentials->provider, clock_mono()) == CREDENTIALS_FRESH ||
        run_exchange(credentials, arena, stop, err);
    if (ok)
        *out = credentials_copy(arena, credential_provider_value(credentials->provider));
    mutex_unlock(&credentials->lock);
    return ok;
}

struct bucket_credentials *bucket_credentials_new(struct credential_source source,
                                                  struct http_blocking *blocking, struct fs *fs)
{
    static const struct http_client_config identity_service = { .proxy.proxy_from_environment =
                                                                    true };
    struct bucket_credentials *credentials = MEM_NEW(struct bucket_credentials);
    credentials->source = source;
    credentials->source.http = source.http ? source.http : &identity_service;
    credentials->blocking = blocking;
    credentials->fs = fs;
    credentials->provider = credential_provider_new();
    mutex_init(&credentials->lock);
    return credentials;
}

void bucket_credentials_free(struct bucket_credentials *credentials)
{
    if (!credentials)
        return;
    credential_provider_free(credentials->provider);
    mutex_deinit(&credentials->lock);
    mem_free(credentials);
}
