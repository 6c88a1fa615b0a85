/* Describes the identity of a remote write endpoint to a credential fetcher, and turns the
 * credentials into request headers. */
#include "remote/send/auth_io.h"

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
                                    const struct remote_write_config *config)
{
    if (!config->sigv4 && !config->azuread && !config->google_iam)
        return NULL;

    struct remote_auth *auth = MEM_NEW(struct remote_auth);
    auth->fetcher = credential_fetcher_new(client, fs);
    auth->source = (struct credential_source){ .aws = config->sigv4,
                                               .azure = config->azuread,
                                               .http = &identity_service };
    if (config->google_iam) {
        auth->google.scope = STR("https://www.googleapis.com/auth/monitoring.write");
        auth->google.credentials_file = config->google_iam->credentials_file;
        auth->source.google = &auth->google;
    }
    return auth;
}

void remote_auth_free(struct remote_auth *auth)
{
    if (!auth)
        return;
    credential_fetcher_free(auth->fetcher);
    mem_free(auth);
}

bool remote_auth_ready(struct remote_auth *auth, struct credential_waiter *waiter)
{
    return credential_fetcher_ready(auth->fetcher, &auth->source, waiter);
}

size_t remote_auth_headers(struct remote_auth *auth, struct arena *arena, struct str url,
                           struct str body, const struct http_header *headers, size_t headers_count,
                           struct http_header out[REMOTE_AUTH_HEADERS_MAX])
{
    struct http_url parsed;
    struct err ignored;

    /* A renewal can replace the credentials while the request is in flight. */
    const struct credentials credentials = credentials_copy(
        arena, credential_provider_value(credential_fetcher_provider(auth->fetcher)));
    if (!auth->source.aws) {
        out[0] = (struct http_header){ STR("Authorization"), credentials.authorization };
        return 1;
    }
    if (!http_url_parse(arena, url, &parsed, &ignored))
        return 0; /* Sending the request will report the invalid URL. */

    struct str service = auth->source.aws->service_name;
    const struct sigv4_request request = { .method = STR("POST"),
                                           .url = &parsed,
                                           .headers = headers,
                                           .headers_count = headers_count,
                                           .body = body,
                                           .region = credentials.aws_region,
                                           .service = service.n ? service : STR("aps"),
                                           .now = clock_wall() };
    return sigv4_sign(arena, &request, &credentials.aws, out);
}
