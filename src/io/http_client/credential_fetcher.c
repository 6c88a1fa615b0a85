/* Sends the requests of a credential provider and calls the waiting requests in order of arrival. */
#include "io/http_client/credential_fetcher.h"

#include "base/crypto/aead.h"
#include "base/mem.h"
#include "io/os/clock_io.h"

#include <unistd.h>

#define TIMEOUT_MS 30000

struct credential_fetcher {
    struct http_client *client;
    struct fs *fs;
    struct credential_provider *provider;
    TAILQ_HEAD(, credential_waiter) waiters;
    uint64_t exchange; /* The number of the most recent exchange. */
    bool in_flight, calling_waiters;
    uint64_t owner;
    struct auth_request request;
    struct http_call call;
};

struct credential_system credential_system_now(struct fs *fs)
{
    struct credential_system system = {
        .fs = fs, .environ = (const char *const *)environ, .now = clock_mono(), .wall = clock_wall()
    };
    crypto_random(system.random, sizeof system.random);
    return system;
}

struct http_call credential_http_call(const struct auth_request *q, int64_t timeout_ms)
{
    static const struct http_client_config direct = { 0 }; /* No proxy and no redirects. */
    return (struct http_call){ .method = q->method,
                               .url = q->url,
                               .headers = q->headers,
                               .headers_count = q->headers_count,
                               .body = q->body,
                               .secrets = { q->secret },
                               .config = q->http ? q->http : &direct,
                               .timeout_ms = q->timeout_ms ? q->timeout_ms : timeout_ms,
                               .response_bytes_max = AUTH_DOCUMENT_BYTES_MAX };
}

/* A callback may start another exchange and wait again. Such a waiter stays in the list. */
static void call_waiters(struct credential_fetcher *f, const struct err *err)
{
    const uint64_t ended = f->exchange;
    f->calling_waiters = true;
    for (struct credential_waiter *w; (w = TAILQ_FIRST(&f->waiters)) && w->exchange == ended;) {
        credential_waiter_cancel(w);
        w->ready(w->arg, err);
    }
    f->calling_waiters = false;
}

static void on_response(void *arg, const struct http_result *r);

static void send_request(struct credential_fetcher *f)
{
    f->call = credential_http_call(&f->request, TIMEOUT_MS);
    f->call.owner = f->owner;
    f->call.done = on_response;
    f->call.arg = f;
    f->in_flight = true;
    http_client_send(f->client, &f->call);
}

static void on_response(void *arg, const struct http_result *r)
{
    struct credential_fetcher *f = arg;
    const struct credential_system system = credential_system_now(f->fs);
    const struct auth_response response = {
        .arrived = r->arrived && r->err.code == ERR_NONE,
        .status = r->status,
        .body = r->body,
        .err = r->err,
        .content_type = http_header_get(r->headers, r->headers_count, STR("Content-Type")),
    };
    struct err err = r->err;
    f->in_flight = false;

    /* A call is cancelled when the client is being freed, so no further one may be sent. */
    const enum auth_step step =
        r->err.code == ERR_CANCELLED
            ? AUTH_FAILED
            : credential_provider_resume(f->provider, &system, &response, &f->request, &err);
    if (step == AUTH_SEND_REQUEST)
        send_request(f);
    else
        call_waiters(f, step == AUTH_DONE ? NULL : &err);
}

bool credential_fetcher_ready(struct credential_fetcher *f, const struct credential_source *source,
                              struct credential_waiter *w)
{
    const enum credential_state state = credential_provider_state(f->provider, clock_mono());

    if (state != CREDENTIALS_FRESH && !f->in_flight) {
        const struct credential_system system = credential_system_now(f->fs);
        struct err err = { 0 };
        f->exchange++;
        f->owner = w->owner;

        const enum auth_step step =
            credential_provider_start(f->provider, source, &system, &f->request, &err);
        if (step == AUTH_FAILED)
            w->ready(w->arg, &err);
        if (step != AUTH_SEND_REQUEST)
            return step == AUTH_DONE;
        send_request(f);
    }
    if (state != CREDENTIALS_MISSING)
        return true;

    ASSERT(!w->fetcher);
    w->fetcher = f;
    w->exchange = f->exchange;
    TAILQ_INSERT_TAIL(&f->waiters, w, link);
    return false;
}

void credential_waiter_cancel(struct credential_waiter *w)
{
    if (w->fetcher)
        TAILQ_REMOVE(&w->fetcher->waiters, w, link);
    w->fetcher = NULL;
}

const struct credential_provider *credential_fetcher_provider(const struct credential_fetcher *f)
{
    return f->provider;
}

bool credential_fetcher_is_busy(const struct credential_fetcher *f)
{
    return f->in_flight || f->calling_waiters;
}

struct credential_fetcher *credential_fetcher_new(struct http_client *client, struct fs *fs)
{
    struct credential_fetcher *f = MEM_NEW(struct credential_fetcher);
    f->client = client;
    f->fs = fs;
    f->provider = credential_provider_new();
    TAILQ_INIT(&f->waiters);
    return f;
}

void credential_fetcher_free(struct credential_fetcher *f)
{
    if (!f)
        return;
    while (!TAILQ_EMPTY(&f->waiters))
        credential_waiter_cancel(TAILQ_FIRST(&f->waiters));
    http_client_cancel(f->client, &f->call);
    credential_provider_free(f->provider);
    mem_free(f);
}
