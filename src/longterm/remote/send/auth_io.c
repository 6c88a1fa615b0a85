/* Describes the identity of a remote write endpoint to a credential fetcher, and turns the
 * credentials into request headers. */
#include "longterm/remote/send/auth_io.h"

#include "base/mem.h"
#include "io/os/clock_io.h"

/* Identity services do not use the endpoint's CA, server name, client certificate, headers or
 * proxy. */
static const struct http_client_config identity_service = { .proxy.proxy_from_environment = true };

struct remote_auth {
    struct credential_fetcher *fetcher;
    struct credential_source source;
    struct google_identity google;
};

struct remote_auth *remote_auth_new(struct http_client *client, struct fs *fs,
                                    const struct remote_write_config *c)
{
    if (!c->sigv4 && !c->azuread && !c->google_iam)
        return NULL;

    struct remote_auth *s = MEM_NEW(struct remote_auth);
    s->fetcher = credential_fetcher_new(client, fs);
    s->source = (struct credential_source){ .aws = c->sigv4,
                                            .azure = c->azuread,
                                            .http = &identity_service };
    if (c->google_iam) {
        s->google.scope = STR("https://www.googleapis.com/auth/monitoring.write");
        s->google.credentials_file = c->google_iam->credentials_file;
        s->source.google = &s->google;
    }
    return s;
}

void remote_auth_free(struct remote_auth *s)
{
    if (!s)
        return;
    credential_fetcher_free(s->fetcher);
    mem_free(s);
}

bool remote_auth_ready(struct remote_auth *s, struct credential_waiter *w)
{
    return credential_fetcher_ready(s->fetcher, &s->source, w);
}

size_t remote_auth_headers(struct remote_auth *s, struct arena *a, struct str url, struct str body,
                           const struct http_header *headers, size_t headers_count,
                           struct http_header out[REMOTE_AUTH_HEADERS_MAX])
{
    struct http_url u;
    struct err ignored;

    /* A renewal can replace the credentials while the request is in flight. */
    const struct credentials c =
        credentials_copy(a, credential_provider_value(credential_fetcher_provider(s->fetcher)));
    if (!s->source.aws) {
        out[0] = (struct http_header){ STR("Authorization"), c.authorization };
        return 1;
    }
    if (!http_url_parse(a, url, &u, &ignored))
        return 0; /* Sending the request will report the invalid URL. */

    struct str service = s->source.aws->service_name;
    const struct sigv4_request q = { .method = STR("POST"),
                                     .url = &u,
                                     .headers = headers,
                                     .headers_count = headers_count,
                                     .body = body,
                                     .region = c.aws_region,
                                     .service = service.n ? service : STR("aps"),
                                     .now = clock_wall() };
    return sigv4_sign(a, &q, &c.aws, out);
}
