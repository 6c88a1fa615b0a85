/* Configuration helpers that all providers share: defaults, recording the YAML source, and
 * validation with Prometheus's error texts. */
#include "discovery/provider.h"

void provider_config_init(void *config)
{
    struct provider_config *c = config;
    http_client_config_init(&c->http);
}

enum bind_result provider_record_node(struct binding *b, const struct yaml_node *node, void *config,
                                      bool *taken)
{
    struct provider_config *c = config;
    (void)b;
    c->written = node;
    *taken = false;
    return BIND_OK;
}

bool provider_check_http(struct binding *b, void *config, struct err *err)
{
    struct provider_config *c = config;
    return http_client_config_check(b, &c->http, err);
}

bool provider_parse_url(struct binding *b, struct str url, struct http_url *u, struct err *err)
{
    *u = (struct http_url){ 0 };
    return http_url_parse(b->arena, url, u, err);
}

bool provider_check_url(struct binding *b, struct str url, struct err *err)
{
    struct http_url u;
    if (url.n == 0)
        return err_set(err, ERR_INVALID, "URL is missing");
    if (!provider_parse_url(b, url, &u, err))
        return false;
    if (!str_eq(u.scheme, STR("http")) && !str_eq(u.scheme, STR("https")))
        return err_set(err, ERR_INVALID, "URL scheme must be 'http' or 'https'");
    if (u.host.n == 0)
        return err_set(err, ERR_INVALID, "host is missing in URL");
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
