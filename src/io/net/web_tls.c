/* Maps the web TLS configuration to struct tls_server_spec. */
#include "io/net/web_tls.h"

struct tls_server *web_tls_load(struct fs *fs, const struct web_tls_config *config, struct err *err)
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
    struct str_list sans = config->client_allowed_sans;
    if (sans.v && sans.n == 0)
        sans = (struct str_list){ &no_name, 1 };

    const struct tls_server_spec spec = {
        .cert = config->cert,
        .key = config->key,
        .client_ca = config->client_ca,
        .cert_file = config->cert_file,
        .key_file = config->key_file,
        .client_ca_file = config->client_ca_file,
        .client_auth = auth[config->client_auth],
        .allowed_sans = sans.v,
        .allowed_sans_count = sans.n,
        .min_version = config->min_version,
        .max_version = config->max_version,
        .cipher_suites = config->cipher_suites.v,
        .cipher_suites_count = config->cipher_suites.n,
        .curves = config->curve_preferences.v,
        .curves_count = config->curve_preferences.n,
    };
    return tls_server_load(&spec, fs, err);
}
