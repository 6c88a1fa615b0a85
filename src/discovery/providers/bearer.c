/* Runs the exchange of a credential provider in the first rounds of a refresh. */
#include "discovery/providers/bearer.h"

const struct http_client_config bearer_http = { .follow_redirects = true,
                                                .proxy = { .proxy_from_environment = true } };

void bearer_send(struct refresh *r, const struct auth_request *q)
{
    static const struct http_client_config direct = { 0 };
    struct sd_request *a = refresh_get(r, q->url);
    a->method = q->method;
    a->body = q->body;
    a->http = q->http ? q->http : &direct;
    if (q->timeout_ms)
        a->timeout_ms = q->timeout_ms;
    for (size_t i = 0; i < q->headers_count; i++)
        sd_request_add_header(a, arena_cstr(r->arena, q->headers[i].name), q->headers[i].value);
}

struct auth_response bearer_response(const struct refresh *r)
{
    const struct sd_response *a = &r->completed[0]->response;
    return (struct auth_response){ .arrived = a->arrived,
                                   .status = a->status,
                                   .body = buf_view(&a->body),
                                   .err = a->err,
                                   .content_type = sd_response_header(a, STR("Content-Type")) };
}

/* Starts the exchange in the first round, and resumes it in later ones. */
static enum auth_step advance_exchange(struct refresh *r, bearer_identity *identity,
                                       struct auth_request *next, struct err *err)
{
    struct mechanism *m = r->m;
    struct credential_provider *provider = refresh_credentials(r);
    struct credential_system system = {
        .fs = m->env->fs, .environ = m->env->environ, .now = m->now, .wall = m->wall
    };

    if (r->round > 0) {
        const struct auth_response response = bearer_response(r);
        return credential_provider_resume(provider, &system, &response, next, err);
    }
    if (credential_provider_state(provider, m->now) == CREDENTIALS_FRESH)
        return AUTH_DONE;

    const uint64_t random[] = { rng_u64(&m->rng), rng_u64(&m->rng) };
    struct credential_source source = { .http = &bearer_http };
    memcpy(system.random, random, sizeof system.random);
    return identity(r, &source, &system, err)
               ? credential_provider_start(provider, &source, &system, next, err)
               : AUTH_FAILED;
}

enum refresh_next bearer_refresh(struct refresh *r, bearer_identity *identity,
                                 enum refresh_next (*step)(struct refresh *r, struct err *err),
                                 struct err *err)
{
    struct credential_provider *provider = refresh_credentials(r);

    /* Adding the header creates r->lists, which therefore marks the end of the exchange. */
    if (!r->lists) {
        struct auth_request request;
        const enum auth_step result = advance_exchange(r, identity, &request, err);
        if (result == AUTH_SEND_REQUEST)
            bearer_send(r, &request);
        if (result != AUTH_DONE)
            return result == AUTH_SEND_REQUEST ? REFRESH_PENDING : REFRESH_FAILED;
        pagination_add_header(r, "Authorization",
                              credential_provider_value(provider)->authorization);
    }

    enum refresh_next next = step(r, err);
    for (size_t i = 0; next == REFRESH_FAILED && i < r->completed_count; i++)
        if (r->completed[i]->response.status == 401)
            credential_provider_invalidate(provider);
    return next;
}

struct str bearer_environment(void *context, const char *name)
{
    const struct refresh *r = context;
    return mechanism_getenv(r->m->env, name);
}

bool bearer_file(void *context, struct str path, struct str *text, struct err *err)
{
    const struct refresh *r = context;
    return mechanism_read_file(r->m->env, r->arena, path, AUTH_DOCUMENT_BYTES_MAX, text, err);
}
