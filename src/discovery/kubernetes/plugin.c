/* Requests runs of a credential plugin and parses the ExecCredential objects that it prints. Error
 * messages never quote the output, because it contains secrets. */
#include "discovery/kubernetes/plugin.h"

#include "base/json/tree.h"
#include "io/http/header.h"

/* Credentials are used at least this long, even if they have expired according to the local clock.
 * Otherwise the requests that waited for them would start the plugin again. */
#define LIFETIME_MS_MIN 1000

bool k8s_plugin_ready(struct k8s_plugin *p, struct mechanism *m)
{
    if (p->run)
        return false;
    if (mono_before(m->now, p->expires))
        return true;

    p->run = mechanism_request(m, SD_REQUEST_COMMAND, p->arguments.v[0]);
    p->run->command.arguments = p->arguments;
    p->run->command.environment = p->environment;
    p->run->timeout_ms = K8S_PLUGIN_TIMEOUT_MS;
    return false;
}

static void set_text(struct buf *b, struct str text)
{
    buf_reset(b);
    buf_str(b, text);
}

static bool store_credentials(struct k8s_plugin *p, const struct mechanism *m, const json_t *output,
                              struct err *err)
{
    const json_t *status = json_object_get(output, "status");
    const struct str token = js_str(status, "token"), key = js_str(status, "clientKeyData"),
                     certificate = js_str(status, "clientCertificateData"),
                     expiry = js_str(status, "expirationTimestamp");
    struct wire_time end = m->wall;

    if (!str_eq(js_str(output, "kind"), STR("ExecCredential")))
        return err_set(err, ERR_INVALID, "the output is not an ExecCredential object in JSON");
    if (!str_eq(js_str(output, "apiVersion"), p->api_version))
        return err_set(err, ERR_INVALID, "the output does not have the configured apiVersion %.*s",
                       STR_ARG(p->api_version));
    if ((certificate.n == 0) != (key.n == 0) || (token.n == 0 && key.n == 0))
        return err_set(err, ERR_INVALID,
                       "status needs a token, or both clientCertificateData and clientKeyData");
    if (!http_header_value_valid(token))
        return err_set(err, ERR_INVALID, "status.token contains control characters");
    if (expiry.n && !rfc3339_parse(expiry, &end, NULL))
        return err_set(err, ERR_INVALID, "status.expirationTimestamp is not an RFC 3339 time");

    const int64_t lifetime_ms = wire_time_to_ms(end) - wire_time_to_ms(m->wall);
    p->expires =
        expiry.n ? mono_add(m->now, lifetime_ms > LIFETIME_MS_MIN ? lifetime_ms : LIFETIME_MS_MIN)
                 : MONO_NEVER;
    p->generation++;
    set_text(&p->token, token);
    set_text(&p->certificate, certificate);
    set_text(&p->key, key);
    return true;
}

bool k8s_plugin_finish(struct k8s_plugin *p, const struct mechanism *m, struct err *err)
{
    const struct sd_response *r = &p->run->response;
    bool ok = false;

    if (r->arrived) {
        json_t *output = js_parse(buf_view(&r->body), &(struct err){ 0 });
        ok = store_credentials(p, m, output, err);
        json_decref(output);
    } else if (r->err.code == ERR_NOT_FOUND && p->install_hint.n) {
        err_set(err, ERR_NOT_FOUND, "%s (%.*s)", r->err.text, STR_ARG(str_trim(p->install_hint)));
    } else {
        err_copy(err, &r->err);
    }

    sd_request_free(p->run);
    p->run = NULL;
    return ok || err_wrap(err, "credential plugin");
}

void k8s_plugin_authorize(const struct k8s_plugin *p, struct sd_request *request)
{
    struct arena *a = &request->arena;
    struct http_client_config *http = ARENA_NEW(a, struct http_client_config);
    *http = *request->http;
    request->http = http;

    if (p->token.n) {
        http->authorization = ARENA_NEW(a, struct http_authorization);
        http->authorization->type = STR("Bearer");
        http->authorization->credentials = arena_str(a, buf_view(&p->token));
    }
    if (p->key.n) {
        http->tls_config.cert = arena_str(a, buf_view(&p->certificate));
        http->tls_config.key = arena_str(a, buf_view(&p->key));
    }
}

void k8s_plugin_invalidate(struct k8s_plugin *p, uint64_t generation)
{
    if (generation == p->generation)
        p->expires = (mono_ms){ 0 };
}

void k8s_plugin_stop(struct k8s_plugin *p, struct mechanism *m)
{
    if (p->run)
        mechanism_cancel_request(m, p->run);
    buf_deinit(&p->token);
    buf_deinit(&p->certificate);
    buf_deinit(&p->key);
}
