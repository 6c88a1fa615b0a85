/* Configuration helpers that all providers share: defaults, recording the YAML source, and
 * validation with Prometheus's error texts. */
#include "discovery/provider.h"

void provider_config_init(void *object)
{
    struct provider_config *config = object;
    http_client_config_init(&config->http);
}

enum bind_result provider_record_node(struct binding *binding, const struct yaml_node *node,
                                      void *object, bool *taken)
{
    struct provider_config *config = object;
    (void)binding;
    config->written = node;
    *taken = false;
    return BIND_OK;
}

bool provider_check_http(struct binding *binding, void *object, struct err *err)
{
    struct provider_config *config = object;
    return http_client_config_check(binding, &config->http, err);
}

bool provider_parse_url(struct binding *binding, struct str url, struct http_url *u,
                        struct err *err)
{
    *u = (struct http_url){ 0 };
    return http_url_parse(binding->arena, url, u, err);
}

bool provider_check_url(struct binding *binding, struct str url, struct err *err)
{
    struct http_url u;
    if (url.n == 0)
        return err_set(err, ERR_INVALID, "URL is missing");
    if (!provider_parse_url(binding, url, &u, err))
        return err_add_key(err, "url");
    if (!str_eq(u.scheme, STR("http")) && !str_eq(u.scheme, STR("https")))
        return err_set_key(err, "url", "URL scheme must be 'http' or 'https'");
    if (u.host.n == 0)
        return err_set_key(err, "url", "host is missing in URL");
    return true;
}

/* ---- Enumerations ---- */

bool provider_parse_enum(struct str text, const char *const *names, const char *error_prefix,
                         struct str *out, struct err *err)
{
    if (!str_is_one_of(text, names))
        return err_set(err, ERR_INVALID, "%s %s", error_prefix, bind_quote(text).text);
    *out = text;
    return true;
}
