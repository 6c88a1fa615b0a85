/* Requests runs of a credential plugin and parses the ExecCredential objects that it prints. Error
 * messages never quote the output, because it contains secrets. */
#include "discovery/kubernetes/plugin.h"

#include "base/json/tree.h"
#include "base/minmax.h"
#include "io/http/header.h"

/* Credentials are used at least this long, even if they have expired according to the local clock.
 * Otherwise the requests that waited for them would start the plugin again. */
#define LIFETIME_MS_MIN 1000

bool k8s_plugin_ready(struct k8s_plugin *plugin, struct mechanism *mechanism)
{
    if (plugin->run)
        return false;
    if (mono_before(mechanism->now, plugin->expires))
        return true;

    plugin->run = mechanism_request(mechanism, SD_REQUEST_COMMAND, plugin->arguments.v[0]);
    plugin->run->command.arguments = plugin->arguments;
    plugin->run->command.environment = plugin->environment;
    plugin->run->timeout_ms = K8S_PLUGIN_TIMEOUT_MS;
    return false;
}

static void set_text(struct buf *b, struct str text)
{
    buf_reset(b);
    buf_str(b, text);
}

static bool store_credentials(struct k8s_plugin *plugin, const struct mechanism *mechanism,
                              const json_t *output, struct err *err)
{
    const json_t *status = json_object_get(output, "status");
    const struct str token = js_str(status, "token");
    const struct str key = js_str(status, "clientKeyData");
    const struct str certificate = js_str(status, "clientCertificateData");
    const struct str expiry = js_str(status, "expirationTimestamp");
    struct wire_time end = mechanism->wall;

    if (!str_eq(js_str(output, "kind"), STR("ExecCredential")))
        return err_set(err, ERR_INVALID, "the output is not an ExecCredential object in JSON");
    if (!str_eq(js_str(output, "apiVersion"), plugin->api_version))
        return err_set(err, ERR_INVALID, "the output does not have the configured apiVersion %.*s",
                       STR_ARG(plugin->api_version));
    if ((certificate.n == 0) != (key.n == 0) || (token.n == 0 && key.n == 0))
        return err_set(err, ERR_INVALID,
                       "status needs a token, or both clientCertificateData and clientKeyData");
    if (!http_header_value_valid(token))
        return err_set(err, ERR_INVALID, "status.token contains control characters");
    if (expiry.n && !rfc3339_parse(expiry, &end, /*offset_s=*/NULL))
        return err_set(err, ERR_INVALID, "status.expirationTimestamp is not an RFC 3339 time");

    const int64_t lifetime_ms = wire_time_to_ms(end) - wire_time_to_ms(mechanism->wall);
    plugin->expires =
        expiry.n ? mono_add(mechanism->now, max_i64(lifetime_ms, LIFETIME_MS_MIN)) : MONO_NEVER;
    plugin->generation++;
    set_text(&plugin->token, token);
    set_text(&plugin->certificate, certificate);
    set_text(&plugin->key, key);
    return true;
}

bool k8s_plugin_finish(struct k8s_plugin *plugin, const struct mechanism *mechanism,
                       struct err *err)
{
    const struct sd_response *response = &plugin->run->response;
    bool ok = false;

    if (response->arrived) {
        json_t *output = js_parse(buf_view(&response->body), &(struct err){ 0 });
        ok = store_credentials(plugin, mechanism, output, err);
        json_decref(output);
    } else if (response->err.code == ERR_NOT_FOUND && plugin->install_hint.n) {
        err_set(err, ERR_NOT_FOUND, "%s (%.*s)", response->err.text,
                STR_ARG(str_trim(plugin->install_hint)));
    } else {
        err_copy(err, &response->err);
    }

    sd_request_free(plugin->run);
    plugin->run = NULL;
    return ok || err_wrap(err, "credential plugin");
}

void k8s_plugin_authorize(const struct k8s_plugin *plugin, struct sd_request *request)
{
    struct arena *arena = &request->arena;
    struct http_client_config *http = ARENA_NEW(arena, struct http_client_config);
    *http = *request->http;
    request->http = http;

    if (plugin->token.n) {
        http->authorization = ARENA_NEW(arena, struct http_authorization);
        http->authorization->type = STR("Bearer");
        http->authorization->credentials = arena_str(arena, buf_view(&plugin->token));
    }
    if (plugin->key.n) {
        http->tls_config.cert = arena_str(arena, buf_view(&plugin->certificate));
        http->tls_config.key = arena_str(arena, buf_view(&plugin->key));
    }
}

void k8s_plugin_invalidate(struct k8s_plugin *plugin, uint64_t generation)
{
    if (generation == plugin->generation)
        plugin->expires = (mono_ms){ 0 };
}

void k8s_plugin_stop(struct k8s_plugin *plugin, struct mechanism *mechanism)
{
    if (plugin->run)
        mechanism_cancel_request(mechanism, plugin->run);
    buf_deinit(&plugin->token);
    buf_deinit(&plugin->certificate);
    buf_deinit(&plugin->key);
}
