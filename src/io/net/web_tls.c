/* Maps the web TLS configuration to struct tls_server_spec. */
#include "io/net/web_tls.h"

struct tls_server *web_tls_load(struct fs *fs, const struct web_tls_config *c, struct err *err)
{
    static const enum tls_client_auth auth[] = {
        [WEB_CLIENT_AUTH_NONE] = TLS_CLIENT_AUTH_NONE,
        [WEB_CLIENT_AUTH_REQUEST] = TLS_CLIENT_AUTH_REQUEST,
        [WEB_CLIENT_AUTH_REQUIRE_ANY] = TLS_CLIENT_AUTH_REQUIRE_ANY,
        [WEB_CLIENT_AUTH_VERIFY_IF_GIVEN] = TLS_CLIENT_AUTH_VERIFY_IF_GIVEN,
        [WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY] = TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY,
    };
    static const struct str no_name = STR_INIT("");

    /* An explicitly empty list of SANs must reject all clients, so it is replaced by one empty
     * name. */
    const struct str_list *given = &c->client_allowed_sans,
                          sans =
                              given->v && given->n == 0 ? (struct str_list){ &no_name, 1 } : *given;
    const struct tls_server_spec spec = {
        .cert = c->cert,
        .key = c->key,
        .client_ca = c->client_ca,
        .cert_file = c->cert_file,
        .key_file = c->key_file,
        .client_ca_file = c->client_ca_file,
        .client_auth = auth[c->client_auth],
        .allowed_sans = sans.v,
        .allowed_sans_count = sans.n,
        .min_version = c->min_version,
        .max_version = c->max_version,
        .cipher_suites = c->cipher_suites.v,
        .cipher_suites_count = c->cipher_suites.n,
        .curves = c->curve_preferences.v,
        .curves_count = c->curve_preferences.n,
    };
    return tls_server_load(&spec, fs, err);
}
